//! Resources of pods, `kbs:///CONTRACT/TYPE/TAG`: documents and secrets of the contract.
//!
//! | URI | Resource |
//! |---|---|
//! | `kbs:///CONTRACT/TYPE/TAG` | the accepted document `CONTRACT.TYPE.TAG`, else the secret `TYPE.TAG` of a party |
//! | `kbs:///CONTRACT/OWNER/NAME` | the secret `NAME` of the member or user whose certificate has this fingerprint |
//!
//! A document is what the members have voted, so no secret takes its place. Anybody can store secrets under any contract, so one
//! without its owner is that of a party ([`Owners`]). If two parties have a secret of the same name, neither is released: the
//! pod would get the signature policy or the key of the one who happens to be first.

use std::collections::{BTreeMap, BTreeSet};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::Zeroizing;
use handler::{ApiError, Result, to_js_text};
use kv::{Tx, TxId};
use serde_json::{Value, json};

use crate::{
    attested::matching::DelegateName,
    drafts::MEMBER_DOCUMENT,
    records::{self, JsonFields},
    secrets,
    terms::{self, Owners},
};

/// Where a resource is.
pub(super) enum Located {
    /// An accepted document, by its id.
    Document(String),
    /// A secret, by its id.
    Secret(String),
    /// Secrets of several parties, by their ids.
    Ambiguous(String, Vec<String>),
    /// Neither a document nor a party has this name.
    Nowhere {
        name: String,
        /// Members and users who have a secret of this name, and are no parties.
        others: BTreeSet<String>,
    },
}

/// A secret of a party.
struct Candidate {
    id: String,
    /// Whether it was stored under the present id of the party.
    is_present: bool,
    written: Option<TxId>,
}

/// A resource to release.
pub(super) struct Found {
    /// Kind in the release record.
    pub(super) kind: &'static str,
    pub(super) id: String,
    /// What distinguishes it from other versions.
    pub(super) content: String,
    pub(super) bytes: Zeroizing<Vec<u8>>,
}

/// Returns the name of the secret that holds a resource. `a.b/c` and `a/b.c` have the same one; they are in the same contract.
pub(super) fn name(kind: &str, tag: &str) -> String {
    format!("{kind}.{tag}")
}

/// Returns the record of a secret with these bytes. Other clean rooms receive bytes that are not text in base64.
///
/// # Errors
/// 400 `ValueMissing` or `ValueTooLarge`.
pub(super) fn record(bytes: &[u8]) -> Result<Value> {
    if bytes.is_empty() {
        return Err(ApiError::bad_request(
            "ValueMissing",
            "The request body is empty. It must contain the resource.",
        ));
    }
    let text = std::str::from_utf8(bytes).ok();
    let value = text.map_or_else(|| STANDARD.encode(bytes), str::to_owned);
    let units = value.encode_utf16().count();
    if units > secrets::MAX_UNITS {
        let message = format!(
            "A resource must not exceed {} characters, counted after base64 encoding if it is binary. This resource \
             has {units} characters.",
            secrets::MAX_UNITS
        );
        return Err(ApiError::bad_request("ValueTooLarge", message));
    }
    Ok(match text {
        Some(_) => json!({ "value": value }),
        None => json!({ "value": value, "encoding": secrets::BASE64 }),
    })
}

impl Located {
    /// Looks for a resource by the parts of its name.
    ///
    /// # Errors
    /// 500 if a record is invalid.
    pub(super) fn find(tx: &mut Tx, contract: &str, kind: &str, tag: &str) -> Result<Self> {
        let name = name(kind, tag);
        let document = format!("{contract}.{name}");
        let voted = records::get(tx, MEMBER_DOCUMENT.accepted, document.as_bytes())?;
        if voted.is_some_and(|record| record.text("contractId") == Some(contract)) {
            return Ok(Self::Document(document));
        }
        // Issuers of tokens choose the ids of their users, which could be the usual type of a resource. Fingerprints are safe.
        let of_owner = crypto::is_sha256(kind).then(|| format!("{kind}_{tag}"));
        let owners = Owners::read(tx, contract)?;
        let mut of_parties: BTreeMap<String, Candidate> = BTreeMap::new();
        let mut others = BTreeSet::new();
        for contract in terms::lineage(tx, contract)? {
            let table = secrets::table(&contract);
            for (id, _) in tx.entries(&table) {
                let id = records::lossy(&id);
                if of_owner.as_ref() == Some(&id) {
                    return Ok(Self::Secret(id));
                }
                let owner = id.strip_suffix(&name).and_then(|owner| owner.strip_suffix('_'));
                // Any clean room can store a secret, and pods must not take their signature policy from one.
                let Some(owner) = owner.filter(|owner| !owner.contains('_') && *owner != secrets::CLEAN_ROOM) else {
                    continue;
                };
                let written = tx.written(&table, id.as_bytes());
                let Some(party) = owners.party(owner, written) else {
                    others.insert(owner.to_owned());
                    continue;
                };
                let found = Candidate {
                    is_present: party == owner,
                    written,
                    id: id.clone(),
                };
                let known = of_parties.get(party);
                if known.is_none_or(|known| found.replaces(known)) {
                    of_parties.insert(party.to_owned(), found);
                }
            }
        }
        let mut found: Vec<String> = of_parties.into_values().map(|found| found.id).collect();
        if found.len() > 1 {
            // What the terms keep from clean rooms does not block the others.
            found.retain(|id| !matches!(secrets::find(tx, contract, id), Err(why) if why.code == "NotParty"));
        }
        Ok(match found.len() {
            0 => Self::Nowhere { name, others },
            1 => Self::Secret(found.remove(0)),
            _ => Self::Ambiguous(name, found),
        })
    }

    /// Returns the delegate whose policy admits other clean rooms to a secret.
    pub(super) fn delegate(&self) -> Option<DelegateName<'_>> {
        match self {
            Self::Secret(id) => Some(DelegateName { kind: "secrets", id }),
            _ => None,
        }
    }

    /// Reads the resource.
    ///
    /// # Errors
    /// 404 `ResourceNotFound`; 409 `ResourceAmbiguous`; those of secrets.
    pub(super) fn read(&self, tx: &mut Tx, contract: &str) -> Result<Found> {
        match self {
            Self::Document(id) => document(tx, id),
            Self::Secret(id) => secret(tx, contract, id),
            Self::Nowhere { name, others } => {
                let mut message = format!(
                    "Contract '{contract}' has no accepted document named '{contract}.{name}', and none of its \
                     parties has stored a secret named '{name}'."
                );
                if !others.is_empty() {
                    message += &remedy(contract, name, others);
                }
                Err(ApiError::not_found("ResourceNotFound", message))
            }
            Self::Ambiguous(name, ids) => {
                let owners = ids.iter().filter_map(|id| id.strip_suffix(name)?.strip_suffix('_'));
                let uris: Vec<String> = owners
                    .map(|owner| format!("kbs:///{contract}/{owner}/{name}"))
                    .collect();
                let message = format!(
                    "More than one owner has stored a secret named '{name}'. Specify the owner in the resource URI \
                     ({}), or ask the other owners to delete their secrets.",
                    uris.join(" or ")
                );
                Err(ApiError::new(409, "ResourceAmbiguous", message))
            }
        }
    }
}

impl Candidate {
    /// Returns whether this is the secret of a party that has another one under another id, or under an earlier contract.
    fn replaces(&self, known: &Self) -> bool {
        let rank = |one: &Self| (one.is_present, one.written.map(|written| written.seqno));
        rank(self) > rank(known)
    }
}

/// Says how a pod gets a secret of somebody who is no party. Those who have one of the same name do not change the status.
fn remedy(contract: &str, name: &str, others: &BTreeSet<String>) -> String {
    const MOST: usize = 3;
    let mut shown: Vec<&str> = others.iter().map(String::as_str).take(MOST).collect();
    if others.len() > MOST {
        shown.push("…");
    }
    format!(
        " Secrets stored by non-parties are ignored: {}. Ask a party to store the secret (cgs secret put {contract} \
         {name}), or specify its owner in the resource URI (kbs:///{contract}/OWNER/{name}).",
        shown.join(", ")
    )
}

fn document(tx: &mut Tx, id: &str) -> Result<Found> {
    let record = records::get(tx, MEMBER_DOCUMENT.accepted, id.as_bytes())?.unwrap_or_default();
    let text = match record.get("data").unwrap_or(&Value::Null) {
        Value::String(text) => text.clone(),
        other => to_js_text(other),
    };
    let version = records::version(tx, MEMBER_DOCUMENT.accepted, id).unwrap_or_default();
    Ok(Found {
        kind: "document",
        id: id.to_owned(),
        content: format!("{version} {id}"),
        bytes: Zeroizing::new(text.into_bytes()),
    })
}

fn secret(tx: &mut Tx, contract: &str, id: &str) -> Result<Found> {
    let (table, record) = secrets::find(tx, contract, id)?;
    let value = record.text("value");
    let value = value.ok_or_else(|| records::invalid_record(&table, "value is missing"))?;
    let is_encoded = record.text("encoding") == Some(secrets::BASE64);
    let bytes = if is_encoded {
        STANDARD
            .decode(value)
            .map_err(|why| records::invalid_record(&table, why))?
    } else {
        value.as_bytes().to_vec()
    };
    let version = tx.written(&table, id.as_bytes()).unwrap_or_default();
    Ok(Found {
        kind: "secret",
        id: id.to_owned(),
        content: format!("{table} {version} {id}"),
        bytes: Zeroizing::new(bytes),
    })
}
