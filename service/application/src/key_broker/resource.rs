//! Resolves pod resource URIs (`kbs:///CONTRACT/TYPE/TAG`) to a contract's documents and secrets.
//!
//! | URI | Resource |
//! |---|---|
//! | `kbs:///CONTRACT/TYPE/TAG` | the accepted document `CONTRACT.TYPE.TAG`, or else a party's secret `TYPE.TAG` |
//! | `kbs:///CONTRACT/OWNER/NAME` | the secret `NAME` of the member or user whose certificate fingerprint is `OWNER` |
//!
//! The members have voted on documents, so a secret never overrides one. Any member or user can store secrets under any
//! contract, so a URI without an owner matches only the parties' secrets ([`Owners`]). If two parties have a secret
//! with the same name, neither is released, because the pod would otherwise get the signature policy or key of
//! whichever party happened to come first.

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use handler::{ApiError, Result, to_js_text};
use kv::{Tx, TxId};
use protocol::{SecretId, codes};
use serde_json::{Value, json};

use crate::{
    attested::{AdmittedRequest, matching::DelegateName},
    drafts::MEMBER_DOCUMENT,
    records::{self, DocumentRecord, SecretRecord},
    secrets::{self, SecretValue},
    terms::{self, Owners},
};

pub(super) enum ResourceLocation {
    Document(String),
    Secret(String),
    /// Several parties have a matching secret. Holds the resource name and the secret IDs.
    Ambiguous(String, Vec<String>),
    /// No accepted document and no party's secret has this name.
    Nowhere {
        name: String,
        /// Members and users that have a secret with this name but are not parties.
        others: BTreeSet<String>,
    },
}

/// A party's secret that matches the requested resource name.
struct SecretCandidate {
    id: String,
    /// Whether the secret was stored under the party's current ID.
    is_present: bool,
    written: Option<TxId>,
}

pub(super) struct LoadedResource {
    /// The item kind for the key release record.
    pub(super) kind: &'static str,
    pub(super) id: String,
    /// A value that distinguishes this version of the resource from other versions.
    pub(super) content: String,
    pub(super) value: SecretValue,
    /// Whether the value is the resource in base64.
    pub(super) is_encoded: bool,
}

/// Returns the name of the secret that holds a resource. `a.b/c` and `a/b.c` map to the same name, but only within one
/// contract.
pub(super) fn secret_name(kind: &str, tag: &str) -> String {
    format!("{kind}.{tag}")
}

/// Builds the secret record for a resource's bytes. Bytes that are not valid UTF-8 are stored as base64, and non-KBS
/// clean rooms receive them in that form.
///
/// # Errors
/// 400 `ValueMissing` or `ValueTooLarge`.
pub(super) fn record(bytes: &[u8]) -> Result<Value> {
    if bytes.is_empty() {
        return Err(ApiError::bad_request(
            codes::VALUE_MISSING,
            "The request body is empty. It must contain the resource.",
        ));
    }
    let text = std::str::from_utf8(bytes).ok();
    let value = text.map_or_else(|| STANDARD.encode(bytes), str::to_owned);
    let units = value.encode_utf16().count();
    if units > secrets::MAX_UTF16_UNITS {
        let message = format!(
            "A resource must not exceed {} characters, counted after base64 encoding if it is binary. This resource \
             has {units} characters.",
            secrets::MAX_UTF16_UNITS
        );
        return Err(ApiError::bad_request(codes::VALUE_TOO_LARGE, message));
    }
    Ok(match text {
        Some(_) => json!({ "value": value }),
        None => json!({ "value": value, "encoding": secrets::BASE64 }),
    })
}

impl ResourceLocation {
    /// Resolves a resource from the components of its URI.
    pub(super) fn find(tx: &mut Tx, contract: &str, kind: &str, tag: &str) -> Result<Self> {
        let name = secret_name(kind, tag);
        let document = format!("{contract}.{name}");
        let voted = MEMBER_DOCUMENT.accepted.get(tx, &document)?;
        if voted.is_some_and(|record| DocumentRecord::new(&record).belongs_to(contract)) {
            return Ok(Self::Document(document));
        }
        // Treat the URI's second component (`kind`) as a secret's owner only if it is a certificate fingerprint. Token
        // issuers choose their users' IDs, and could pick one that equals a common resource type.
        let of_owner = crypto::is_sha256(kind).then(|| SecretId::new(kind, tag).to_string());
        let owners = Owners::read(tx, contract)?;
        let mut of_parties: BTreeMap<String, SecretCandidate> = BTreeMap::new();
        let mut others = BTreeSet::new();
        for contract in terms::lineage(tx, contract)? {
            let table = secrets::table(&contract);
            for id in tx.text_keys(&table.name) {
                if of_owner.as_ref() == Some(&id) {
                    return Ok(Self::Secret(id));
                }
                let owner = SecretId::parse(&id).filter(|id| id.name == name).map(|id| id.owner);
                // Skip secrets stored by clean rooms. Any of the contract's clean rooms can store one, and must not be
                // able to supply a pod's resources, such as its signature policy.
                let Some(owner) = owner.filter(|owner| *owner != secrets::CLEAN_ROOM) else {
                    continue;
                };
                let written = table.written(tx, &id);
                let Some(party) = owners.party(owner, written) else {
                    others.insert(owner.to_owned());
                    continue;
                };
                let found = SecretCandidate { is_present: party == owner, written, id: id.clone() };
                let known = of_parties.get(party);
                if known.is_none_or(|known| found.replaces(known)) {
                    of_parties.insert(party.to_owned(), found);
                }
            }
        }
        let mut found: Vec<String> = of_parties.into_values().map(|found| found.id).collect();
        if found.len() > 1 {
            // If several secrets match, drop those that the contract's terms withhold from clean rooms, so that they do
            // not make the URI ambiguous.
            found.retain(|id| !secrets::is_withheld(tx, contract, id));
        }
        Ok(match found.len() {
            0 => Self::Nowhere { name, others },
            1 => Self::Secret(found.remove(0)),
            _ => Self::Ambiguous(name, found),
        })
    }

    /// If the resource is a secret, returns the delegate whose policy can admit other clean rooms to it.
    pub(super) fn delegate(&self) -> Option<DelegateName<'_>> {
        match self {
            Self::Secret(id) => Some(DelegateName { kind: "secrets", id }),
            _ => None,
        }
    }

    /// Reads the resource.
    ///
    /// # Errors
    /// 404 `ResourceNotFound`; 409 `ResourceAmbiguous`; any error from reading the secret.
    pub(super) fn read(&self, tx: &mut Tx, request: &AdmittedRequest) -> Result<LoadedResource> {
        let contract = request.contract();
        match self {
            Self::Document(id) => read_document(tx, id),
            Self::Secret(id) => read_secret(tx, request, id),
            Self::Nowhere { name, others } => {
                let mut message = format!(
                    "Contract '{contract}' has no accepted document named '{contract}.{name}', and none of its \
                     parties has stored a secret named '{name}'."
                );
                if !others.is_empty() {
                    message += &non_party_hint(contract, name, others);
                }
                Err(ApiError::not_found(codes::RESOURCE_NOT_FOUND, message))
            }
            Self::Ambiguous(name, ids) => {
                let owners = ids.iter().filter_map(|id| SecretId::parse(id).map(|id| id.owner));
                let uris: Vec<String> = owners.map(|owner| format!("kbs:///{contract}/{owner}/{name}")).collect();
                let message = format!(
                    "More than one owner has stored a secret named '{name}'. Specify the owner in the resource URI \
                     ({}), or ask the other owners to delete their secrets.",
                    uris.join(" or ")
                );
                Err(ApiError::new(409, codes::RESOURCE_AMBIGUOUS, message))
            }
        }
    }
}

impl SecretCandidate {
    /// Returns whether this secret takes precedence over `known`, which the same party stored under another ID or under
    /// a previous contract. A secret under the party's current ID wins, and otherwise the more recently written secret.
    fn replaces(&self, known: &Self) -> bool {
        let rank = |candidate: &Self| (candidate.is_present, candidate.written.map(|written| written.seqno));
        rank(self) > rank(known)
    }
}

/// Returns a hint that explains how a pod can get a non-party's secret. Such secrets affect only the error message, not
/// the response status.
fn non_party_hint(contract: &str, name: &str, others: &BTreeSet<String>) -> String {
    const MAX_LISTED: usize = 3;
    let mut shown: Vec<&str> = others.iter().map(String::as_str).take(MAX_LISTED).collect();
    if others.len() > MAX_LISTED {
        shown.push("…");
    }
    format!(
        " Secrets stored by non-parties are ignored: {}. Ask a party to store the secret under contract {contract}, or \
         specify its owner in the resource URI (kbs:///{contract}/OWNER/{name}).",
        shown.join(", ")
    )
}

fn read_document(tx: &mut Tx, id: &str) -> Result<LoadedResource> {
    let record = MEMBER_DOCUMENT.accepted.get_or_default(tx, id)?;
    let text = match DocumentRecord::new(&record).data {
        Value::String(text) => text.clone(),
        other => to_js_text(other),
    };
    let version = records::version(tx, &MEMBER_DOCUMENT.accepted, id).unwrap_or_default();
    Ok(LoadedResource {
        kind: "document",
        id: id.to_owned(),
        content: format!("{version} {id}"),
        value: SecretValue::plain(text),
        is_encoded: false,
    })
}

fn read_secret(tx: &mut Tx, request: &AdmittedRequest, id: &str) -> Result<LoadedResource> {
    let (table, record) = secrets::find(tx, request, id)?;
    let value = SecretValue::read(&table, id, &record)?;
    secrets::grants::require_plain_secret(id, value.lines())?;
    let is_encoded = SecretRecord::new(&record).encoding.is_some_and(|encoding| encoding == secrets::BASE64);
    Ok(LoadedResource {
        kind: "secret",
        id: id.to_owned(),
        content: secrets::version_of(tx, &table, id),
        value,
        is_encoded,
    })
}
