//! Plans token issuers, together with their CA bundles and audiences.

use std::collections::BTreeSet;

use client::{Action, IssuerTrust};
use crypto::PeerPublicKey;
use protocol::JsonFields as _;
use serde_json::{Value, json};

use super::PlannedEntry;
use crate::consortium::{CurrentState, EntryKind, WantedIssuer, same};

/// A token signing key's ID, its public key and the `iss` claim to which it is restricted.
type IssuerKey = (String, String, Option<String>);

pub(super) fn plan_issuer(wanted: &WantedIssuer, present: &CurrentState) -> PlannedEntry {
    let url = &wanted.url;
    let mut entry = PlannedEntry::new(EntryKind::Issuer, url);
    let known = present.issuers.issuers.get(url);
    let bundles = &present.issuers.ca_cert_bundles;
    let used = known.and_then(|known| known.ca_cert_bundle_name.as_ref());
    let used_content = used.and_then(|name| bundles.get(name));

    // Keep the name of the issuer's existing CA bundle, unless another issuer also uses that bundle.
    let mut bundle_name = used.cloned();
    if let Some((name, content)) = &wanted.bundle {
        let certificates = |content: &str| same::certificates(&content.into());
        let is_same = |known: &String| certificates(known) == certificates(content);
        let users = |name: &String| {
            let all = present.issuers.issuers.values();
            all.filter(|issuer| issuer.ca_cert_bundle_name.as_ref() == Some(name)).count()
        };
        let name = used.filter(|used| used_content.is_some_and(is_same) || users(used) == 1).unwrap_or(name);
        bundle_name = Some(name.clone());
        let action = Action::set_ca_cert_bundle(name, content);
        if bundles.get(name).is_some_and(is_same) {
            entry.also.push(action);
        } else {
            entry.replaced.extend(bundles.get(name).map(|known| certificates(known)));
            entry.actions.push(action);
        }
    }

    let keys = wanted.keys.as_ref().filter(|_| !wanted.auto_refresh);
    let has_keys = keys.is_none_or(|keys| public_keys(keys) == known_keys(url, present));
    let is_same = known.is_some_and(|known| known.auto_refresh == wanted.auto_refresh) && used == bundle_name.as_ref();
    let accepts_any_audience = wanted.audiences.as_ref().is_some_and(Vec::is_empty);
    let action = Action::set_jwt_issuer(IssuerTrust {
        issuer: url,
        auto_refresh: wanted.auto_refresh,
        ca_bundle: bundle_name.as_deref(),
        keys: wanted.keys.as_ref(),
        any_audience: known.is_none() && accepts_any_audience,
    });
    if is_same && has_keys {
        entry.also.push(action);
    } else {
        // Include the issuer's current keys in the replaced values only if members vote on them. Automatically
        // refreshed keys change without a vote.
        let voted_keys = known.filter(|known| !known.auto_refresh).map(|_| known_keys(url, present));
        entry.replaced.extend(known.map(|known| json!([known, voted_keys])));
        entry.actions.push(action);
    }

    if let Some(audiences) = &wanted.audiences {
        let voted = present.audiences.get(url).into_iter().flatten().collect::<BTreeSet<_>>();
        let action = Action::set_jwt_issuer_audiences(url, audiences);
        if voted == audiences.iter().collect() {
            entry.also.push(action);
        } else {
            entry.add_difference("audiences", json!(voted), json!(audiences.iter().collect::<BTreeSet<_>>()));
            entry.replaced.extend(known.map(|_| json!(voted)));
            entry.actions.push(action);
        }
    }
    if known.is_none() {
        entry.undone_by = Some(Action::remove_jwt_issuer(url));
    }
    entry
}

/// Returns the keys in a JSON Web Key Set.
fn public_keys(set: &Value) -> BTreeSet<IssuerKey> {
    let keys = set.list("keys").iter();
    let named = keys.map(|key| {
        let id = key.text("kid").unwrap_or_default();
        let constraint = key.text("issuer").map(str::to_owned);
        (id.to_owned(), same::public_key(key).unwrap_or_default(), constraint)
    });
    named.collect()
}

/// Returns the keys that the service currently holds for `issuer`.
fn known_keys(issuer: &str, present: &CurrentState) -> BTreeSet<IssuerKey> {
    let all = present.issuers.keys.iter().flat_map(|(id, keys)| keys.iter().map(move |key| (id, key)));
    let own = all.filter(|(_, key)| key.issuer.as_deref() == Some(issuer));
    let named = own.map(|(id, key)| {
        let public = key.public_key.as_deref().and_then(|pem| PeerPublicKey::from_pem(pem).ok());
        (id.clone(), public.map(|key| hex::encode(key.spki_der())).unwrap_or_default(), key.constraint.clone())
    });
    named.collect()
}
