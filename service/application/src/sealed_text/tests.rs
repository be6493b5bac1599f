use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::sha256;
use kv::UNIT_KEY;

use super::*;
use crate::{
    attested::AttestedOutput,
    contracts::{get_contract, put_contract},
    records::{CONSTITUTION, CONTRACTS},
    testing::{body, commit, container, input, member, propose, refused, run_attested, user, with_policy},
};

const TEXT: &str = "a very confidential purpose";

type HandlerResult = Result<AttestedOutput>;

fn world() -> Tx {
    let mut tx = with_policy();
    for id in ["ada", "birch", "mallory"] {
        tx.put("public:ccf.gov.members.info", id, r#"{"status":"Active"}"#);
    }
    tx.put(CONSTITUTION, UNIT_KEY.to_vec(), r#""export function features () {}""#);
    commit(tx)
}

fn terms() -> Value {
    json!({"parties": ["ada", "birch"], "sealed": true})
}

fn request(id: &str, body: &Value) -> Input {
    input("contractId", id, "", body.to_string().as_bytes())
}

fn put(tx: &mut Tx, by: &str, id: &str, draft: &Value) -> HandlerResult {
    let answer = run_attested(tx, |tx, context| put_text(tx, &member(by), (&request(id, draft)).into(), context))?;
    *tx = commit(tx.clone());
    Ok(answer)
}

fn read(tx: &mut Tx, caller: &Caller, id: &str, body: &Value) -> HandlerResult {
    run_attested(tx, |tx, context| get_text(tx, caller, &request(id, body), context))
}

/// Writes a draft in plaintext, as a client that does not support sealed text would.
fn put_plain(tx: &mut Tx, by: &str, id: &str, draft: &Value) -> Result {
    put_contract(tx, &member(by), (&request(id, draft)).into()).map(drop)
}

fn version(tx: &mut Tx, id: &str) -> Value {
    records::version(tx, &CONTRACT.drafts, id).into()
}

#[test]
fn parties_see_sealed_text_and_others_only_commitment() {
    let mut tx = world();
    let written = put(&mut tx, "ada", "x", &json!({"data": TEXT, "terms": terms()})).unwrap();
    let commitment = body(written.output())["commitment"].clone();
    let told = body(read(&mut tx, &member("birch"), "x", &json!({})).unwrap().output());
    let document = told["document"].as_str().unwrap();
    let salt = hex::decode(told["salt"].as_str().unwrap()).unwrap();
    assert_eq!(commitment, hex::encode(hmac_sha256(&salt, document.as_bytes())));
    let opened: Value = serde_json::from_str(document).unwrap();
    assert_eq!(opened, json!({"contractId": "x", "terms": terms(), "data": TEXT}));
    for caller in [member("mallory"), user("ada")] {
        assert_eq!(refused(read(&mut tx, &caller, "x", &json!({}))), (403, "NotParty"));
    }
    let shown = body(&get_contract(&mut tx, &member("ada"), &request("x", &json!({}))).unwrap());
    assert_eq!(shown["data"], json!({"sealed": commitment}));
    assert_eq!(refused(read(&mut tx, &member("ada"), "c", &json!({}))), (404, "ContractNotSealed"));
}

#[test]
fn sealed_text_appears_in_no_public_table() {
    let mut tx = world();
    put(&mut tx, "ada", "x", &json!({"data": TEXT, "terms": terms()})).unwrap();
    let state = tx.base();
    let with_text: Vec<&str> = state
        .map_names()
        .filter(|map| state.iter(map).any(|(_, stored)| String::from_utf8_lossy(&stored.value).contains(TEXT)))
        .collect();
    assert_eq!(with_text, [TEXTS]);
    assert_eq!(
        state.get(TEXTS, b"x").unwrap().value.len() % PADDING_BLOCK_BYTES,
        0,
        "the ledger shows a rounded length"
    );
}

/// A short text could be guessed if the ledger contained an unkeyed digest of it.
#[test]
fn short_sealed_text_cannot_be_guessed_from_public_tables() {
    let mut tx = world();
    put(&mut tx, "ada", "x", &json!({"data": "yes", "terms": terms()})).unwrap();
    let told = body(read(&mut tx, &member("ada"), "x", &json!({})).unwrap().output());
    let state = tx.base();
    let public = state.map_names().filter(|map| kv::is_public(map)).flat_map(|map| state.iter(map));
    let public: String = public.map(|(_, stored)| String::from_utf8_lossy(&stored.value).into_owned()).collect();
    for guess in ["yes", "\"yes\"", told["document"].as_str().unwrap()] {
        for digest in
            [sha256(guess.as_bytes()), hmac_sha256(b"", guess.as_bytes()), hmac_sha256(b"x", guess.as_bytes())]
        {
            assert!(!public.contains(&hex::encode(digest)) && !public.contains(&STANDARD.encode(digest)), "{guess}");
        }
    }
}

#[test]
fn commitment_cannot_be_reused_with_other_parties() {
    let mut tx = world();
    put(&mut tx, "ada", "x", &json!({"data": TEXT, "terms": terms()})).unwrap();
    let data = body(&get_contract(&mut tx, &member("mallory"), &request("x", &json!({}))).unwrap())["data"].clone();
    let hers = json!({"parties": ["mallory"], "sealed": true});
    let drafted = json!({"data": data, "terms": hers});
    assert_eq!(refused(put_plain(&mut tx, "mallory", "y", &drafted)), (400, "TextNotSealed"));
    // Sealing a copied commitment as the text of another contract does not reveal the original text.
    put(&mut tx, "mallory", "y", &drafted).unwrap();
    let told = body(read(&mut tx, &member("mallory"), "y", &json!({})).unwrap().output());
    assert!(!told["document"].as_str().unwrap().contains(TEXT));
    let joins = json!({"data": data, "terms": {"parties": ["ada", "mallory"], "sealed": true}, "version": version(&mut tx, "x")});
    assert_eq!(refused(put_plain(&mut tx, "mallory", "x", &joins)), (403, "NotParty"));
    assert_eq!(refused(put_plain(&mut tx, "ada", "x", &joins)), (400, "TextNotSealed"));
}

#[test]
fn resubmitting_unchanged_draft_keeps_sealed_text() {
    let mut tx = world();
    put(&mut tx, "ada", "x", &json!({"data": TEXT, "terms": terms()})).unwrap();
    let shown = body(&get_contract(&mut tx, &member("ada"), &request("x", &json!({}))).unwrap());
    put_plain(&mut tx, "birch", "x", &shown).unwrap();
    let mut tx = commit(tx);
    assert!(read(&mut tx, &member("ada"), "x", &json!({})).is_ok());
    let plain = json!({"data": TEXT, "terms": terms(), "version": version(&mut tx, "x")});
    let why = put_plain(&mut tx, "ada", "x", &plain).unwrap_err();
    assert_eq!((why.status, why.code), (400, "TextNotSealed"));
    assert!(!why.message.contains(TEXT));
    let opened = json!({"data": "public", "terms": {"parties": ["ada", "birch"]}, "version": version(&mut tx, "x")});
    put_plain(&mut tx, "ada", "x", &opened).unwrap();
    assert!(!tx.has(TEXTS, b"x"), "the text of a draft that is not sealed any more is deleted");
}

#[test]
fn sealed_text_cannot_change_while_proposed() {
    let mut tx = world();
    put(&mut tx, "ada", "x", &json!({"data": TEXT, "terms": terms()})).unwrap();
    let shown = body(&get_contract(&mut tx, &member("ada"), &request("x", &json!({}))).unwrap());
    let action = json!({"name": "set_contract", "args": {"contractId": "x", "contract": shown}});
    propose(&mut tx, "p", "Open", &json!({"actions": [action]}).to_string());
    let mut tx = commit(tx);
    let other = json!({"data": "another", "terms": terms(), "version": version(&mut tx, "x")});
    assert_eq!(refused(put(&mut tx, "birch", "x", &other)), (409, "ContractProposed"));
    let opened = json!({"data": "public", "terms": {"parties": ["ada", "birch"]}, "version": version(&mut tx, "x")});
    assert_eq!(refused(put_plain(&mut tx, "ada", "x", &opened)), (409, "ContractProposed"));
}

#[test]
fn clean_rooms_receive_sealed_text_once_contract_is_accepted() {
    let mut tx = world();
    tx.remove("public:ccf.gov.accepted_contracts", "c");
    let mut tx = commit(tx);
    let draft = json!({"data": TEXT, "terms": terms(), "version": version(&mut tx, "c")});
    tx.remove(CONTRACTS, "c");
    let mut tx = commit(tx);
    put(&mut tx, "ada", "c", &draft).unwrap();
    let ask = |tx: &mut Tx| read(tx, &Caller::anonymous(), "c", &container().request());
    assert_eq!(refused(ask(&mut tx)), (403, "ContractNotAccepted"));
    tx.put("public:ccf.gov.accepted_contracts", "c", r#"{"data":{"sealed":"…"}}"#);
    let told = container().unwrap_response(ask(&mut tx).unwrap());
    assert!(told.contains(TEXT));
    let record = String::from_utf8(tx.get("public:cgs.releases", b"c").unwrap().to_vec()).unwrap();
    assert!(record.contains(r#""kind":"text""#) && !record.contains(TEXT));
}
