use std::sync::LazyLock;

use base64::prelude::*;
use crypto::{RsaKey, rsa_numbers};
use serde_json::{Value, json};
use test_support::{
    azure::{
        entra::now,
        federation::{CLIENT, Entra, PRINCIPAL, TENANT},
        key_vault::KeyVault,
        skr::{ATTESTATION_URL, Skr},
        vault::error,
    },
    http::Server,
    tls::Tls,
};

use super::*;
use crate::{Endpoint, EntraApplication, Grant};

const SUBJECT: &str = "urn:cgs:owner:ada:trial";
const HOST_DATA: &str = "aa";

static ISSUER_KEY: LazyLock<RsaKey> = LazyLock::new(|| RsaKey::generate().unwrap());

/// An owner's Azure tenant, configured as `cgs data setup` describes, and a clean room that it admits.
struct Fixture {
    tls: Tls,
    issuer: Server,
    entra: Entra,
    vault: KeyVault,
    skr: Skr,
}

fn release_policy(authority: &str) -> Option<Value> {
    let conditions = json!([{ "claim": "x-ms-sevsnpvm-hostdata", "equals": HOST_DATA }]);
    Some(json!({ "version": "1.0.0", "anyOf": [{ "authority": authority, "allOf": conditions }] }))
}

impl Fixture {
    fn new() -> Self {
        let tls = Tls::generate();
        let issuer = tls.serve(|request| {
            let url = format!("https://{}", request.header("host"));
            let (n, e) = rsa_numbers(&ISSUER_KEY.public_pem().unwrap()).unwrap();
            let [n, e] = [n, e].map(|number| BASE64_URL_SAFE_NO_PAD.encode(number));
            match request.line.as_str() {
                "GET /keys" => (200, json!({ "keys": [{ "kty": "RSA", "kid": "1", "n": n, "e": e }] })),
                _ => (200, json!({ "issuer": url, "jwks_uri": format!("{url}/keys") })),
            }
        });
        let entra = Entra::start(&tls, &tls.ca);
        entra.trust(&issuer.url, SUBJECT);
        let vault = KeyVault::start(&tls);
        vault.add_key("kek", release_policy(ATTESTATION_URL));
        vault.assign_role(PRINCIPAL, "Key Vault Crypto Service Release User", "keys/kek");
        vault.assign_role(PRINCIPAL, "Key Vault Secrets User", "secrets/kek-data-keys");
        let skr = Skr::start(&vault, HOST_DATA);
        Self { tls, issuer, entra, vault, skr }
    }

    fn key(&self, name: &str) -> ReleasableKey {
        let ca = Some(self.tls.ca.as_str());
        ReleasableKey {
            key: Endpoint::new(&format!("{}/keys/{name}", self.vault.server.url), ca).unwrap(),
            secret_vault: None,
            attestation: Endpoint::new(ATTESTATION_URL, None).unwrap(),
            application: EntraApplication::new(TENANT, CLIENT, Some(&self.entra.server.url), ca).unwrap(),
        }
    }

    async fn wrap(&self, name: &str, key_file: &str) -> Result<KeyService> {
        Kek::Azure(self.key(name)).wrap(&Network::for_owner(), key_file).await
    }

    fn id_token(&self, subject: &str) -> String {
        let claims = json!({ "iss": self.issuer.url, "sub": subject, "aud": AZURE_AUDIENCE, "exp": now() + 300 });
        let parts = [json!({ "alg": "RS256", "kid": "1" }), claims];
        let signed = parts.map(|part| BASE64_URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = ISSUER_KEY.sign_pkcs1(signed.as_bytes()).unwrap();
        format!("{signed}.{}", BASE64_URL_SAFE_NO_PAD.encode(signature))
    }

    fn network(&self) -> Network {
        Network::for_clean_room(true).with_skr_port(self.skr.port())
    }

    async fn unwrap(&self, service: &KeyService) -> Result<Zeroizing<String>> {
        service.unwrap(&self.network(), &self.id_token(SUBJECT)).await
    }
}

#[tokio::test]
async fn grant_keeps_its_key_and_secret_versions_after_rotation() {
    let azure = Fixture::new();
    let (first, first_keys) = key_file();
    let grant = Grant { key: Some(azure.wrap("kek", &first).await.unwrap()), stored: None };
    let text = grant.write(&first, &crypto::dataset::GrantedFiles::Any).unwrap();
    assert!(!text.contains("AGE-SECRET-KEY"), "{}", *text);
    azure.vault.add_key("kek", release_policy(ATTESTATION_URL));
    let (second, second_keys) = key_file();
    let later = azure.wrap("kek", &second).await.unwrap();

    let earlier = Grant::read(&text).unwrap().key.unwrap();
    assert_eq!(*azure.unwrap(&earlier).await.unwrap(), first_keys);
    assert_eq!(*azure.unwrap(&later).await.unwrap(), second_keys);
}

#[tokio::test]
async fn secret_can_be_in_another_vault_and_must_be_for_a_managed_hsm() {
    let azure = Fixture::new();
    let secrets = KeyVault::start(&azure.tls);
    secrets.assign_role(PRINCIPAL, "Key Vault Secrets User", "secrets/kek-data-keys");
    let mut key = azure.key("kek");
    key.secret_vault = Some(Endpoint::new(&secrets.server.url, Some(&azure.tls.ca)).unwrap());
    let (file, keys) = key_file();
    let service = Kek::Azure(key.clone()).wrap(&Network::for_owner(), &file).await;
    assert_eq!(*azure.unwrap(&service.unwrap()).await.unwrap(), keys);
    assert!(azure.vault.state().secrets.is_empty());

    key.key = Endpoint::new("https://ada.managedhsm.azure.net/keys/kek", None).unwrap();
    key.check().unwrap();
    key.secret_vault = None;
    assert_fails(key.check(), Step::Settings, Cause::Invalid, "--secret-vault");
}

#[tokio::test]
async fn wrap_refuses_a_key_that_a_clean_room_could_not_obtain() {
    let azure = Fixture::new();
    azure.vault.add_key("fixed", None);
    azure.vault.add_key("elsewhere", release_policy("https://attest.example"));
    azure.vault.state().keys.get_mut("kek").unwrap()[0].is_enabled = false;
    for (name, words) in [
        ("fixed", "not exportable"),
        ("elsewhere", "does not list the authority"),
        ("kek", "is disabled"),
        ("missing", "create the key"),
    ] {
        assert_fails(azure.wrap(name, &key_file().0).await, Step::Wrap, Cause::Refused, words);
    }
    assert!(azure.vault.state().secrets.is_empty());
}

#[tokio::test]
async fn other_subjects_and_altered_tokens_reach_no_vault() {
    let azure = Fixture::new();
    let service = azure.wrap("kek", &key_file().0).await.unwrap();
    azure.vault.server.requests();
    let (own, other) = (azure.id_token(SUBJECT), azure.id_token("urn:cgs:owner:birch:trial"));
    let altered = format!("{}.{}", own.rsplit_once('.').unwrap().0, other.rsplit_once('.').unwrap().1);
    for (token, code) in [(other, "AADSTS70021"), (altered, "AADSTS700027")] {
        let result = service.unwrap(&azure.network(), &token).await;
        assert_fails(result, Step::KeySignIn, Cause::Refused, code);
    }
    azure.entra.server.requests();
    let in_tee = Network::for_clean_room(false).with_skr_port(azure.skr.port());
    assert_fails(service.unwrap(&in_tee, &own).await, Step::Settings, Cause::Invalid, "loopback");
    for server in [&azure.entra.server, &azure.vault.server, &azure.skr.server] {
        assert!(server.requests().is_empty());
    }
}

#[tokio::test]
async fn each_refusal_reports_its_step_and_fix() {
    let mut azure = Fixture::new();
    let service = azure.wrap("kek", &key_file().0).await.unwrap();
    let refused = async |azure: &Fixture, step, words| {
        assert_fails(azure.unwrap(&service).await, step, Cause::Refused, words);
    };
    azure.skr = Skr::start(&azure.vault, "bb");
    refused(&azure, Step::KeyRelease, "does not meet key release requirements").await;
    azure.vault.state().keys.get_mut("kek").unwrap()[0].is_enabled = false;
    refused(&azure, Step::KeyRelease, "disabled key. To allow access, enable the key").await;
    azure.vault.state().keys.clear();
    refused(&azure, Step::KeyRelease, "az keyvault key recover").await;
    azure.vault.state().roles.retain(|[_, _, scope]| scope != "keys/kek");
    refused(&azure, Step::KeyRelease, "Key Vault Crypto Service Release User").await;
    azure.vault.state().secrets.clear();
    refused(&azure, Step::WrappedKey, "Recover the secret").await;
    azure.vault.state().roles.clear();
    refused(&azure, Step::WrappedKey, "Key Vault Secrets User").await;
}

#[tokio::test]
async fn outages_behind_skr_are_retried_and_are_not_refusals() {
    let mut azure = Fixture::new();
    let (file, keys) = key_file();
    let mut service = azure.wrap("kek", &file).await.unwrap();
    let secret = json!({ "value": azure.vault.state().secrets["kek-data-keys"][0] });
    let outage = error(503, "ServiceUnavailable", "Try again.", None);
    let replies = [(200, secret).into(), outage];
    azure.vault.state().refusals.extend(replies);
    assert_eq!(*azure.unwrap(&service).await.unwrap(), keys);
    assert_eq!(azure.skr.server.requests().len(), 2);

    service.kek = Kek::Azure(ReleasableKey {
        attestation: Endpoint::new("https://127.0.0.1:2", None).unwrap(),
        ..azure.key("kek")
    });
    let words = "skr cannot reach https://127.0.0.1:2";
    assert_fails(azure.unwrap(&service).await, Step::KeyRelease, Cause::Unavailable, words);

    azure.skr.server = Server::start(|_| (404, json!({})));
    assert_fails(azure.unwrap(&service).await, Step::KeyRelease, Cause::Refused, "SKR_PORT");
}
