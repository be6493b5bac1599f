//! Tests for keys in Azure Key Vault, using a local mock vault.

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a panic is the failure report of a test"
)]

use std::{path::Path, time::Duration};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use crypto::{Curve, SigningKey};
use serde_json::json;
use signer::{KeyReference, OpenKey, Result, SignerError};
use test_support::{
    azure::vault::{Vault, error, throttled},
    http::{Reply, Server},
};

fn reference(url: &str) -> KeyReference {
    KeyReference::parse(Path::new(url)).unwrap().unwrap()
}

fn open(url: &str) -> Result<OpenKey> {
    signer::open(&reference(url), &|| panic!("a vault has no PIN"))
}

#[test]
fn vault_signs_without_exporting_key() {
    for curve in [Curve::P256, Curve::P384, Curve::P521] {
        let vault = Vault::start();
        let version = vault.add_key("ada", curve);
        for path in ["keys/ada", &format!("keys/ada/{version}")] {
            let opened = open(&vault.url(path)).unwrap();
            assert_eq!((opened.key.public(), opened.certificate), (&vault.public_key("ada"), None));
            vault.public_key("ada").verify(b"message", &opened.key.sign(b"message").unwrap()).unwrap();
            let requests = vault.requests();
            assert_eq!(requests.len(), 2);
            for request in requests {
                assert!(!request.line.contains("secrets") && !request.line.contains("backup"), "{request:?}");
                assert_eq!(request.header("authorization"), "Bearer emulator", "no token of Azure: {request:?}");
            }
        }
    }
}

#[test]
fn certificate_reference_opens_its_key() {
    let vault = Vault::start();
    let version = vault.add_certificate("ada");
    for path in ["certificates/ada", &format!("certificates/ada/{version}")] {
        let opened = open(&vault.url(path)).unwrap();
        assert_eq!(opened.certificate, Some(vault.certificate("ada")));
        vault.public_key("ada").verify(b"message", &opened.key.sign(b"message").unwrap()).unwrap();
        assert_eq!(signer::certificate(&reference(&vault.url(path))).unwrap(), vault.certificate("ada"));
    }
    let text = signer::certificate(&reference(&vault.url("keys/ada"))).unwrap_err().to_string();
    assert!(text.contains("has no certificate in the vault"), "{text}");
}

#[test]
fn resolved_reference_survives_key_rotation() {
    let vault = Vault::start();
    vault.add_certificate("ada");
    let known = vault.public_key("ada");
    for path in ["keys/ada", "certificates/ada"] {
        let reference = reference(&vault.url(path));
        let lasting = signer::resolve(&reference).unwrap();
        assert!(reference.follows_versions() && !lasting.follows_versions());
        assert_eq!(open(&vault.url(path)).unwrap().reference, lasting);
        let before = vault.public_key("ada");
        let newer = vault.add_certificate("ada");
        assert_eq!(open(&lasting.to_string()).unwrap().key.public(), &before);
        assert_eq!(open(&vault.url(path)).unwrap().key.public(), &vault.public_key("ada"));
        let versions = signer::versions(&lasting).unwrap();
        assert_eq!(versions[0].to_string(), vault.url(&format!("{path}/{newer}")));
        assert_eq!(open(&versions.last().unwrap().to_string()).unwrap().key.public(), &known);
    }
}

#[test]
fn newest_versions_are_found_across_pages() {
    let vault = Vault::start();
    let versions: Vec<String> = (0..60).map(|_| vault.add_key("ada", Curve::P256)).collect();
    let found = signer::versions(&reference(&vault.url("keys/ada"))).unwrap();
    let newest = versions.iter().rev().take(16);
    let newest: Vec<String> = newest.map(|id| vault.url(&format!("keys/ada/{id}"))).collect();
    assert_eq!(found.iter().map(ToString::to_string).collect::<Vec<_>>(), newest);
    assert_eq!(vault.requests().len(), 3, "a page has 25 versions");
}

#[test]
fn error_advice_matches_cause_of_rejection() {
    let vault = Vault::start();
    vault.add_key("ada", Curve::P384);
    let error_of = |refusal: Reply| {
        vault.refuse_next([refusal]);
        open(&vault.url("keys/ada")).unwrap_err().to_string()
    };
    let role = "This operation requires the role Key Vault Crypto User";
    // The mock error messages and codes in this test match the output of Azure's tools.
    let missing =
        "Caller is not authorized to perform action on resource.\r\nIf role assignments were changed recently, wait.";
    let text = error_of(error(403, "Forbidden", missing, Some("ForbiddenByRbac")));
    assert!(text.ends_with(role) && !text.contains('\n'), "{text}");
    let policy = "The user, group or application 'x' does not have keys get permission on key vault 'ada'.";
    let text = error_of(error(403, "Forbidden", policy, Some("AccessDenied")));
    assert!(text.ends_with(role), "{text}");
    let firewall = "Client address is not authorized and caller is not a trusted service.\r\nClient address: 192.0.2.1\r\nVault: a";
    let text = error_of(error(403, "Forbidden", firewall, Some("ForbiddenByFirewall")));
    assert!(
        text.ends_with("through the vault's firewall. Client address: 192.0.2.1") && !text.contains("role"),
        "{text}"
    );

    let opened = open(&vault.url("keys/ada")).unwrap();
    vault.disable("ada");
    let text = opened.key.sign(b"message").unwrap_err().to_string();
    assert!(text.contains("not allowed on a disabled key. To change a key's state"), "{text}");
    assert!(!text.contains("role"), "{text}");
    vault.forbid_signing("ada");
    let text = opened.key.sign(b"message").unwrap_err().to_string();
    assert!(text.contains("not permitted on this key. To change a key's permitted operations"), "{text}");
    let missing = open(&vault.url("keys/bob")).unwrap_err();
    assert!(matches!(missing, SignerError::NotFound(_)), "{missing:?}");
    let text = missing.to_string();
    assert!(text.contains("keys/bob does not exist: 404 KeyNotFound: A key with") && !text.contains('\n'), "{text}");
}

#[test]
fn unusable_keys_and_wrong_signatures_are_refused() {
    let point = |key: &SigningKey| {
        let (x, y) = key.public().point()[1..].split_at(48);
        [x, y].map(|number| URL_SAFE_NO_PAD.encode(number))
    };
    let [x, y] = point(&SigningKey::generate(Curve::P384).unwrap());
    let server = Server::start(move |request| {
        let kid = "https://ada.vault.azure.net/keys/ada/1";
        let mut jwk = json!({ "kid": kid, "kty": "EC", "crv": "P-384", "key_ops": ["sign"], "x": x, "y": y });
        match request.line.split(['/', '?']).nth(2) {
            Some("rsa") => jwk = json!({ "kty": "RSA", "kid": "x" }),
            Some("koblitz") => jwk["crv"] = "P-256K".into(),
            Some("encrypting") => jwk["key_ops"] = json!(["wrapKey"]),
            Some("off") => jwk["x"] = "AA".into(),
            Some("elsewhere") => jwk["kid"] = "https://ada.vault.azure.net/secrets/ada/1".into(),
            _ if request.line.starts_with("POST") => {
                let other = SigningKey::generate(Curve::P384).unwrap().sign(b"message").unwrap();
                return (200, json!({ "value": URL_SAFE_NO_PAD.encode(other) }));
            }
            _ => {}
        }
        (200, json!({ "key": jwk }))
    });
    let open = |path: &str| open(&format!("{}/keys/{path}", server.url));
    for (path, why) in [
        ("rsa", "the key type is RSA"),
        ("koblitz", "the key type is EC"),
        ("encrypting", "do not include sign"),
        ("off", "did not return a valid public key"),
        ("elsewhere", "did not return the key version"),
    ] {
        let text = open(path).unwrap_err().to_string();
        assert!(text.contains(why), "{text}");
    }
    let error = open("ada").unwrap().key.sign(b"message").unwrap_err().to_string();
    assert!(error.contains("does not match the public key"), "{error}");
}

#[test]
fn throttled_request_is_retried_with_backoff() {
    let vault = Vault::start();
    vault.add_key("ada", Curve::P384);
    vault.refuse_next([throttled(), throttled()]);
    open(&vault.url("keys/ada")).unwrap();
    let times: Vec<_> = vault.requests().into_iter().map(|request| request.time).collect();
    let pauses: Vec<u64> = times.windows(2).map(|pair| pair[1].duration_since(pair[0]).as_secs()).collect();
    assert_eq!(pauses, [1, 2]);
}

#[test]
fn excessive_retry_after_is_reported_without_waiting() {
    let vault = Vault::start();
    vault.add_key("ada", Curve::P384);
    let key = open(&vault.url("keys/ada")).unwrap().key;
    vault.requests();
    vault.refuse_next([throttled().with_header("Retry-After", "16")]);
    let error = key.sign(b"message").unwrap_err();
    assert!(matches!(error, SignerError::Overloaded { seconds: 16, .. }), "{error:?}");
    assert!(
        error.to_string().contains("is overloaded (429 Throttled")
            && error.to_string().ends_with("Try again in 16 seconds"),
        "{error}"
    );
    // `sign_within` uses a shorter limit, because a server waiting for a TLS handshake signature times out sooner.
    let dated = throttled().with_header("Date", "Mon, 05 Jan 2026 07:00:00 GMT");
    vault.refuse_next([dated.with_header("Retry-After", "Mon, 05 Jan 2026 07:00:06 GMT")]);
    let error = key.sign_within(b"message", Duration::from_secs(5)).unwrap_err();
    assert!(matches!(error, SignerError::Overloaded { seconds: 6, .. }), "{error:?}");
    assert_eq!(vault.requests().len(), 2);
}

#[test]
fn generate_creates_vault_key_and_never_replaces_one() {
    let vault = Vault::start();
    let generate = |path| signer::generate(&reference(&vault.url(path)), &|| panic!("a vault has no PIN"));
    let new = generate("keys/new").unwrap();
    assert_eq!((new.key.public(), new.key.public().curve()), (&vault.public_key("new"), Curve::P384));
    assert!(!new.reference.follows_versions());
    let error = generate("keys/new").unwrap_err().to_string();
    assert!(error.contains("existing keys are never replaced"), "{error}");
    vault.delete("new");
    let error = generate("keys/new").unwrap_err().to_string();
    assert!(
        error.contains("its name cannot be reused; in this state, the key can only be recovered or purged"),
        "{error}"
    );
    assert!(generate("certificates/new").is_err() && generate("keys/new/1").is_err());
}
