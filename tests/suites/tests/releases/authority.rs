//! Checks certificates from a contract's CA with strict X.509 verifiers.

use std::process::Command;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use rustls::RootCertStore;
use rustls::client::WebPkiServerVerifier;
use rustls::client::danger::ServerCertVerifier;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use serde_json::{Value, json};
use suites::{Result, evidence, python, repository, run};

use crate::releases::{CONTRACT, ReleaseFixture};

/// OpenSSL and Python can enforce RFC 5280 strictly. Python does so by default since version 3.13.
#[tokio::test]
async fn strict_verifiers_accept_clean_room_certificates() -> Result<()> {
    let stage = ReleaseFixture::prepare("releases-authority").await?;
    stage.vote("enable_ca", &json!({"contractId": CONTRACT})).await?;
    let path = |rest: &str| format!("/app/contracts/{CONTRACT}/ca/{rest}");
    let member = stage.node.api(Some(stage.consortium.first()))?;
    member.post(&path("generateSigningKey")).await?.expect_status(200)?;
    let authority = member.post(&path("status")).await?.json()?["caCert"].take();
    let authority = authority.as_str().ok_or("there is no authority")?.to_owned();
    let wanted = json!({
        "publicKey": std::fs::read_to_string(evidence().join("pub_key.pem"))?,
        "subjectName": "CN=room", "subjectAlternateNames": ["dNSName:room.example.com"],
    });
    let answer =
        stage.node.api(None)?.post_json(&path("generateEndorsedCert"), &stage.room.full_request(&wanted)?).await?;
    let issued: Value = serde_json::from_str(&stage.room.unwrap(&answer.expect_status(200)?)?)?;
    let leaf = issued["cert"].as_str().ok_or("there is no certificate")?;

    let folder = stage.node.directory();
    let [ca, room] = ["ca.pem", "room.pem"].map(|name| folder.join(name));
    std::fs::write(&ca, &authority)?;
    std::fs::write(&room, leaf)?;
    for purpose in ["sslserver", "sslclient"] {
        let mut openssl = Command::new("openssl");
        openssl.args(["verify", "-x509_strict", "-purpose", purpose, "-CAfile"]).arg(&ca).arg(&room);
        run(&mut openssl)?.expect_success("openssl verify")?;
    }
    let mut strict = Command::new(python());
    strict.arg(repository().join("tests/interop/strict_tls.py")).arg(&ca).arg(&room);
    strict.arg(evidence().join("priv_key.pem")).arg("room.example.com");
    run(&mut strict)?.expect_success("strict_tls.py")?;
    webpki_accepts(&authority, leaf)
}

fn webpki_accepts(authority: &str, leaf: &str) -> Result<()> {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_slice(authority.as_bytes())?)?;
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    let verifier = WebPkiServerVerifier::builder_with_provider(Arc::new(roots), provider).build()?;
    let now = UnixTime::since_unix_epoch(SystemTime::now().duration_since(UNIX_EPOCH)?);
    let leaf = CertificateDer::from_pem_slice(leaf.as_bytes())?;
    let name = ServerName::try_from("room.example.com")?;
    verifier.verify_server_cert(&leaf, &[], &name, &[], now)?;
    Ok(())
}
