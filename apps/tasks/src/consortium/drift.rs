//! Lists the values that differ between two descriptions of a consortium.
//!
//! `cgs export` writes a [`Consortium`] and nothing else, and `cgs plan --check` compares the consortium file with that
//! same value. The functions here name every field, so a field that is added for the export does not compile until it
//! is compared too.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::{Value, json};

use super::{Consortium, EntryKind, WantedContract, WantedDocument, WantedIssuer, WantedMember, same};

/// An item or a value that differs between the service and the consortium file.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Drift {
    pub kind: EntryKind,
    pub name: String,
    /// The name of the value that differs, or `None` if one side lacks the whole item.
    pub of: Option<&'static str>,
    pub change: DriftKind,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum DriftKind {
    OnlyInService,
    OnlyInFile,
    Different,
}

/// An item's values in canonical form, by name. Values that are not set are omitted.
pub(super) type ItemValues = BTreeMap<&'static str, Value>;

/// The value that holds a member's name. Members are identified by ID, because a vote can rename them.
const MEMBER_NAME: &str = "name";

/// Compares what the members have agreed on with a consortium file. Formatting, file names and the order of lists are
/// ignored.
pub fn drift(agreed: &Consortium, file: &Consortium) -> Vec<Drift> {
    let [agreed, file] = [agreed, file].map(items);
    let mut found = Vec::new();
    for key in agreed.keys().chain(file.keys()).collect::<BTreeSet<_>>() {
        let (in_service, in_file) = (agreed.get(key), file.get(key));
        let name = in_service.or(in_file).and_then(|values| values.get(MEMBER_NAME)?.as_str());
        let mut add = |of, change| {
            found.push(Drift { kind: key.0, name: name.unwrap_or(&key.1).to_owned(), of, change });
        };
        match (in_service, in_file) {
            (Some(in_service), Some(in_file)) => {
                for of in in_service.keys().chain(in_file.keys()).collect::<BTreeSet<_>>() {
                    let [one, other] = [in_service, in_file].map(|values| values.get(of).map(same::canonical_json));
                    match (one, other) {
                        (Some(one), Some(other)) if one == other => {}
                        (Some(_), Some(_)) => add(Some(*of), DriftKind::Different),
                        (Some(_), None) => add(Some(*of), DriftKind::OnlyInService),
                        (None, _) => add(Some(*of), DriftKind::OnlyInFile),
                    }
                }
            }
            (Some(_), None) => add(None, DriftKind::OnlyInService),
            (None, _) => add(None, DriftKind::OnlyInFile),
        }
    }
    found
}

/// Returns every item of a consortium with its values, by kind and ID.
pub(super) fn items(consortium: &Consortium) -> BTreeMap<(EntryKind, String), ItemValues> {
    let Consortium { members, issuers, contracts, documents, recovery_threshold } = consortium;
    let mut items = BTreeMap::new();
    let mut add = |kind, id: &str, values: Vec<(&'static str, Value)>| {
        let is_set = |value: &Value| !value.is_null() && *value != json!({}) && *value != json!([]);
        let values: ItemValues = values.into_iter().filter(|(_, value)| is_set(value)).collect();
        items.insert((kind, id.to_owned()), values);
    };
    // An admission only says how to reach the state in which the member exists.
    for WantedMember { name, id, admission: _ } in members {
        add(EntryKind::Member, id, vec![(MEMBER_NAME, json!(name))]);
    }
    for issuer in issuers {
        add(EntryKind::Issuer, &issuer.url, issuer_values(issuer));
    }
    for contract in contracts {
        let WantedContract { id, data, purpose, terms, allows_unreviewed: _, policy: _, next_policy, options } =
            contract;
        let values = vec![
            ("text", json!([same::data(data)])),
            ("purpose", json!(purpose)),
            ("terms", json!(terms.as_ref().map(same::terms))),
            ("policy", same::claims(&contract.claims().into())),
        ];
        add(EntryKind::Contract, id, values);
        if let Some(next) = next_policy {
            let claims = same::claims(&next.claims.clone().into());
            let values = vec![("date", json!(next.from)), ("claims", claims)];
            add(EntryKind::Policy, &format!("{id}/next-policy"), values);
        }
        for option in options {
            add(EntryKind::Option, &format!("{id}/{option}"), Vec::new());
        }
    }
    for WantedDocument { id, contract, data } in documents {
        let values = vec![("contract", json!(contract)), ("text", json!([same::data(data)]))];
        add(EntryKind::Document, id, values);
    }
    if let Some(threshold) = recovery_threshold {
        add(EntryKind::Service, "recovery-threshold", vec![("value", json!(threshold))]);
    }
    items
}

fn issuer_values(issuer: &WantedIssuer) -> Vec<(&'static str, Value)> {
    let WantedIssuer { url: _, bundle, auto_refresh, keys, audiences } = issuer;
    let bundle = bundle.as_ref().map(|(_, content)| same::certificates(&json!(content)));
    // Automatically refreshed keys change without a vote.
    let keys = keys.as_ref().filter(|_| !auto_refresh).map(same::key_set);
    let audiences: BTreeSet<&String> = audiences.iter().flatten().collect();
    vec![
        ("CA bundle", json!(bundle)),
        ("auto-refresh setting", json!(auto_refresh)),
        ("key set", json!(keys)),
        ("audience list", json!(audiences)),
    ]
}
