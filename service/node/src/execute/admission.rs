//! Admission checks for content that will be stored in public tables.
//!
//! The checks apply only to new requests and are kept out of the decision logic. An audit replays old decisions with
//! the current software, and must get the same results.

use crypto::{Certificate, ExposedKey, PeerPublicKey, check_member_key, key_kind};
use governance::{member_keys, members};
use handler::{ApiError, Result};
use kv::Tx;
use protocol::{action_names, actions_in, codes, given_name};
use serde_json::Value;

use crate::server::tls::check_client_certificate;

/// Rejects a request body that contains a private key, because anyone with a copy of the ledger can read its public
/// tables forever.
///
/// # Errors
/// Returns 400 `PrivateKeyNotAllowed`. The message gives the key's position but no part of the key.
pub(crate) fn check_public(body: &[u8]) -> Result {
    let Some(key) = ExposedKey::find(body) else {
        return Ok(());
    };
    let instead = if key.is_of_data() {
        "Store the key as a secret instead, because secrets are only released to clean rooms."
    } else {
        "Send only the certificate or the public key."
    };
    let mut message = format!(
        "The request contains {key}. Nothing was stored, because this data would be permanently public in the \
         ledger. {instead}"
    );
    if key.form == "PEM" {
        message += " If the key is only an example, remove the lines in the middle.";
    }
    Err(ApiError::bad_request(codes::PRIVATE_KEY_NOT_ALLOWED, message))
}

/// Checks a member's new certificate or spare key. A certificate that cannot be used for TLS would lock the member out.
///
/// # Errors
/// Returns the errors of [`check_public`], or 400 `InvalidInput`.
pub(crate) fn check_key_change(payload: &[u8]) -> Result {
    // A payload that cannot be parsed passes this check, and is rejected later when the governance request is
    // evaluated.
    let Some((statement, certificate)) = member_keys::statement(payload) else {
        return Ok(());
    };
    check_public(&statement)?;
    let checked = certificate.map_or(Ok(()), |certificate| check_client_certificate(&certificate));
    checked.map_err(|why| ApiError::bad_request(codes::INVALID_INPUT, format!("certificate: {why}")))
}

/// Checks the member and user certificates in a new proposal.
///
/// # Errors
/// Returns 400 `ProposalFailedToValidate` if a certificate could never be used, or if a new member has another member's
/// certificate.
pub(crate) fn check_proposal(tx: &mut Tx, proposal: &Value) -> Result {
    for (index, action) in actions_in(proposal).enumerate() {
        let Some(Ok(certificate)) = action.text("cert").map(Certificate::from_pem) else {
            continue;
        };
        let checked = match action.name {
            action_names::SET_MEMBER => check_member(tx, &certificate, action.arguments)?,
            action_names::SET_USER => check_user(&certificate),
            _ => Ok(()),
        };
        checked.map_err(|why| {
            let message = format!("Proposal failed to validate: actions[{index}].args.cert: {why}");
            ApiError::bad_request(codes::PROPOSAL_FAILED_TO_VALIDATE, message)
        })?;
    }
    Ok(())
}

/// Checks a new member's certificate. The inner error is the message to show to the proposer.
fn check_member(tx: &mut Tx, certificate: &Certificate, arguments: &Value) -> Result<Result<(), String>> {
    if let Err(why) = check_member_key(certificate) {
        return Ok(Err(format!("{why}. Create a suitable key and certificate")));
    }
    if let Err(why) = check_client_certificate(certificate) {
        return Ok(Err(why));
    }
    let id = certificate.id();
    if let Some(owner) = member_keys::replaced_by(tx, &id)? {
        return Ok(Err(format!(
            "member {owner} has replaced this certificate, possibly because its key was stolen. Use the member's \
             current certificate"
        )));
    }
    let id = member_keys::resolve_member_id(tx, &id);
    let Some(known) = members::info(tx, &id)? else {
        return Ok(Ok(()));
    };
    let known = known.name();
    let wanted = arguments.get("member_data").and_then(given_name);
    Ok(match (known, wanted) {
        (Some(known), Some(wanted)) if known != wanted => Err(format!(
            "this certificate belongs to the existing member {known:?} ({id}), so {wanted:?} needs a different \
             certificate. To rename a member, use set_member_data"
        )),
        _ => Ok(()),
    })
}

/// Checks a user's certificate. Users authenticate only through the TLS handshake, so more key types are accepted than
/// for members.
fn check_user(certificate: &Certificate) -> Result<(), String> {
    if PeerPublicKey::from_spki_der(certificate.spki_der()).is_err() {
        let kind = key_kind(certificate.spki_der());
        return Err(format!(
            "the certificate's key is {kind}, but users must have an RSA key of 2048 to 8192 bits, an EC key on \
             P-256, P-384 or P-521, or an Ed25519 key"
        ));
    }
    check_client_certificate(certificate)
}

#[cfg(test)]
mod tests {
    use crypto::{
        Curve, SigningKey,
        issue::{Validity, carrier, self_signed},
        wrap::generate_rsa_pair,
    };
    use kv::{State, TxId, WriteSet};
    use ledger::tables;
    use serde_json::json;

    use super::*;

    const VALIDITY: Validity = Validity { from: 1_700_000_000, days: 9 };

    fn certificate(name: &str) -> Certificate {
        self_signed(&SigningKey::generate(Curve::P256).unwrap(), name, &[], VALIDITY).unwrap()
    }

    /// Runs the admission checks on a proposal with the given action, and returns the error code and message if it is
    /// rejected.
    fn refusal(tx: &mut Tx, action: &str, arguments: &Value) -> Option<(String, String)> {
        let proposal = json!({"actions": [{"name": "trigger_snapshot"}, {"name": action, "args": arguments}]});
        let checked = check_public(proposal.to_string().as_bytes()).and_then(|()| check_proposal(tx, &proposal));
        checked.err().map(|error| (error.code.to_owned(), error.message))
    }

    #[test]
    fn private_keys_are_rejected_in_any_field() {
        let key = SigningKey::generate(Curve::P256).unwrap().to_pem().unwrap().to_string();
        let mut tx = Tx::new(State::default());
        let both = format!("{}{key}", certificate("x").to_pem());
        for (action, arguments, place) in [
            ("set_member", json!({"cert": both}), "args.cert"),
            ("set_ca_cert_bundle", json!({"name": "x", "cert_bundle": both}), "args.cert_bundle"),
            ("set_member_data", json!({"member_id": "x", "member_data": {"tls": [both]}}), "args.member_data.tls[0]"),
            ("of_another_constitution", json!({"x": {"kty": "EC", "d": "A".repeat(43)}}), "args.x"),
        ] {
            let (code, message) = refusal(&mut tx, action, &arguments).unwrap();
            assert_eq!(code, "PrivateKeyNotAllowed");
            assert!(message.contains(&format!("in actions[1].{place}.")), "{message}");
            assert!(!message.contains(key.lines().nth(1).unwrap()));
        }
        let ballot = json!({"ballot": format!("// {key}\nexport const vote = () => true")});
        assert!(check_public(ballot.to_string().as_bytes()).is_err());
        assert!(
            check_public(json!({"data": "-----BEGIN PRIVATE KEY----- is how it begins"}).to_string().as_bytes())
                .is_ok()
        );
    }

    #[test]
    fn member_and_user_certificates_need_usable_keys() {
        let mut tx = Tx::new(State::default());
        let rsa = PeerPublicKey::from_pem(&generate_rsa_pair().unwrap().0).unwrap();
        let rsa = carrier(rsa.spki_der(), "x", VALIDITY).unwrap().to_pem();
        let (code, message) = refusal(&mut tx, "set_member", &json!({"cert": rsa})).unwrap();
        assert_eq!(code, "ProposalFailedToValidate");
        assert!(
            message.contains("actions[1].args.cert: the key is RSA with 2048 bits, but members must sign"),
            "{message}"
        );
        assert_eq!(refusal(&mut tx, "set_user", &json!({"cert": rsa})), None);
        for action in ["set_member", "set_user"] {
            assert_eq!(refusal(&mut tx, action, &json!({"cert": certificate("x").to_pem()})), None);
            assert_eq!(refusal(&mut tx, action, &json!({"cert": "no certificate"})), None, "said by the constitution");
        }
    }

    #[test]
    fn set_member_rejects_existing_cert_under_new_name() {
        let uni = certificate("uni");
        let mut state = State::default();
        let mut writes = WriteSet::default();
        let record = json!({"status": "Active", "member_data": {"identifier": "uni"}});
        writes.put(tables::MEMBERS_INFO, uni.id(), record.to_string());
        state.apply(TxId::new(2, 1), &writes);
        let set = |data: Value| {
            refusal(&mut Tx::new(state.clone()), "set_member", &json!({"cert": uni.to_pem(), "member_data": data}))
        };
        let (_, message) = set(json!({"identifier": "bank"})).unwrap();
        assert!(message.contains("the existing member \"uni\"") && message.contains("set_member_data"), "{message}");
        assert_eq!((set(json!({"identifier": "uni"})), set(json!({}))), (None, None));
    }
}
