//! Checks actions that change token issuers and their CA bundles.

use std::collections::BTreeSet;

use client::Action;
use crypto::{Certificate, certificates_from_pem};
use protocol::JsonFields as _;
use serde_json::Value;

use super::{ProposalFinding, ServiceState, arguments_of};

const SET_AUDIENCES: &str = "set_jwt_issuer_audiences";

/// Warns if a bundle contains a certificate that is both a server certificate and a CA certificate. The service would
/// trust it as a CA, but reject any server that presents it.
fn unusable_authority(bundle: &str) -> Option<ProposalFinding> {
    let certificates = certificates_from_pem(bundle).unwrap_or_default();
    let servers = certificates.iter().filter(|certificate| certificate.is_server_and_authority());
    let names: Vec<&str> = servers.map(Certificate::subject).collect();
    (!names.is_empty()).then(|| {
        ProposalFinding::warning(format!(
            "{} is both a server certificate and a CA certificate, which is what `openssl req -x509` creates. The \
             service rejects servers that present such a certificate. Create a separate CA, use it to issue the \
             server certificate, and put only the CA in the bundle",
            names.join("; ")
        ))
    })
}

pub(super) fn check(actions: &[Action], state: &ServiceState) -> Vec<ProposalFinding> {
    let mut findings = unrestricted_audiences(actions, state);
    let new_bundles = || arguments_of(actions, "set_ca_cert_bundle");
    findings.extend(new_bundles().filter_map(|args| unusable_authority(args.text("cert_bundle")?)));
    for args in arguments_of(actions, "set_jwt_issuer") {
        let Some(bundle) = args.text("ca_cert_bundle_name") else {
            continue;
        };
        if !new_bundles().any(|new| new.text("name") == Some(bundle)) {
            let stored = state.issuers.as_ref().and_then(|known| known.ca_cert_bundles.get(bundle));
            findings.extend(stored.and_then(|certificates| unusable_authority(certificates)));
        }
        if args.get("auto_refresh") != Some(&Value::Bool(true)) {
            findings.push(ProposalFinding::warning(format!(
                "without automatic refresh, the service does not use the bundle {bundle} to fetch new keys, so tokens \
                 will be rejected once the issuer rotates its keys"
            )));
        }
    }
    for bundle in arguments_of(actions, "remove_ca_cert_bundle").filter_map(|args| args.text("name")) {
        let issuers = state.issuers.iter().flat_map(|known| &known.issuers);
        let users = issuers.filter(|(_, issuer)| issuer.ca_cert_bundle_name.as_deref() == Some(bundle));
        findings.extend(users.map(|(url, _)| {
            ProposalFinding::warning(format!("without {bundle}, the keys for {url} will no longer be refreshed"))
        }));
    }
    findings
}

/// Warns about each issuer in the actions that would be left without an audience list.
fn unrestricted_audiences(actions: &[Action], state: &ServiceState) -> Vec<ProposalFinding> {
    let changed = arguments_of(actions, "set_jwt_issuer").chain(arguments_of(actions, SET_AUDIENCES));
    let issuers: BTreeSet<&str> = changed.filter_map(|args| args.text("issuer")).collect();
    let is_unrestricted = |issuer: &&str| {
        let proposed = arguments_of(actions, SET_AUDIENCES).filter(|args| args.text("issuer") == Some(issuer));
        match proposed.last() {
            Some(args) => args.list("audiences").is_empty(),
            None => state.audiences.get(*issuer).is_none_or(Vec::is_empty),
        }
    };
    let unrestricted = issuers.into_iter().filter(is_unrestricted);
    unrestricted
        .map(|issuer| {
            ProposalFinding::warning(format!(
                "tokens from {issuer} are accepted for any audience, so another service that receives a user's token \
                 could use it here"
            ))
        })
        .collect()
}
