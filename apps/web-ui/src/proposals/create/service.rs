//! Builds proposals about the service: its nodes, certificates, recovery and token issuers.

use client::{Action, IssuerTrust, Validity};
use crypto::Certificate;
use serde_json::json;
use tasks::{
    agreement::versions::Versions,
    voting::{
        delegations::DELEGATIONS,
        service_keys::{KeyChange, SharedKey},
    },
};

use super::{ProposeError, fields::ProposalFields};
use crate::context::PageContext;

/// Returns the actions for the proposal form or link `what`, or `None` if this module does not handle it.
pub(super) async fn actions(
    what: &str,
    fields: &mut ProposalFields,
    visit: &PageContext,
) -> Result<Option<Vec<Action>>, ProposeError> {
    let service = visit.service();
    let of = fields.text("of").to_owned();
    let validity = Validity::starting_now(client::now(), None);
    let action = match what {
        "opening" => {
            let certificate = service.connection().service().to_pem();
            Action::transition_service_to_open(None, &certificate)
        }
        "service-certificate" => Action::set_service_certificate_validity(validity),
        "machine-certificates" => Action::set_all_nodes_certificate_validity(validity),
        "machine" | "machine-removal" => {
            if !service.nodes().await?.iter().any(|node| node.id == of) {
                return Err(ProposeError::input("This node does not exist."));
            }
            if what == "machine" { Action::transition_node_to_trusted(&of, validity) } else { Action::remove_node(&of) }
        }
        "recovery-threshold" => {
            let shares: u8 = fields
                .text("shares")
                .parse()
                .ok()
                .filter(|shares| (1..=254).contains(shares))
                .ok_or_else(|| ProposeError::input("The number of recovery shares must be between 1 and 254."))?;
            Action::set_recovery_threshold(shares.into())
        }
        "recovery-shares" => Action::trigger_recovery_shares_refresh(),
        "delegation-end" => {
            if !DELEGATIONS.iter().any(|delegation| delegation.option == of) {
                return Err(ProposeError::input("This option does not exist."));
            }
            Action::set_cgs_runtime_options(&of, false)
        }
        "software-withdrawal" => {
            let digest = fields.text("digest");
            let status = service.software(&of).await?;
            let release = status.releases.iter().find(|version| version.digest == digest);
            let release = release.ok_or_else(|| {
                ProposeError::input("None of this contract's clean rooms has run this software version.")
            })?;
            let of = Versions::read(service, &of).await?.latest().to_owned();
            let arguments = json!({
                "contractId": of, "digest": digest, "issuer": release.issuer, "feed": release.feed, "svn": release.svn,
            });
            Action::new("withdraw_software", arguments)
        }
        "software-hold" => {
            let versions = Versions::read(service, &of).await?;
            Action::hold_software(versions.latest())
        }
        "software-admission" => Action::admit_software(&of),
        "tokens" => {
            let action = SharedKey::Token.action(KeyChange::Enable, service).await?;
            action.ok_or_else(|| ProposeError::input("The service already issues tokens to clean rooms."))?
        }
        "token-key" => {
            let action = SharedKey::Token.action(KeyChange::Rotate, service).await?;
            action
                .ok_or_else(|| ProposeError::input("The service issues no tokens yet, so it has no key to rotate."))?
        }
        "token-address" => {
            let url = fields.text("url").trim_end_matches('/');
            issuer_host(url)?;
            Action::set_oidc_issuer_url(url)
        }
        "issuer" => return issuer_actions(fields, visit).await.map(Some),
        "audiences" | "issuer-removal" => {
            if !service.token_issuers().await?.issuers.contains_key(&of) {
                return Err(ProposeError::input("This issuer does not exist."));
            }
            match what {
                "audiences" => audiences(&of, &fields.required("audience", "an audience")?),
                _ => Action::remove_jwt_issuer(&of),
            }
        }
        _ => return Ok(None),
    };
    Ok(Some(vec![action]))
}

fn audiences(issuer: &str, list: &str) -> Action {
    let list: Vec<String> = list.split_whitespace().map(str::to_owned).collect();
    Action::set_jwt_issuer_audiences(issuer, &list)
}

/// Returns the actions that trust a token issuer whose keys the service fetches, including the CA certificates for the
/// issuer's server.
async fn issuer_actions(fields: &mut ProposalFields, visit: &PageContext) -> Result<Vec<Action>, ProposeError> {
    let files = fields.keys()?;
    let bundle: String = files.iter().flat_map(|file| file.certificates()).map(Certificate::to_pem).collect();
    if bundle.is_empty() {
        return Err(ProposeError::input("This file does not contain a certificate."));
    }
    fields.set("kept", bundle.clone());
    let issuer = fields.required("issuer", "the issuer URL")?;
    let audience = fields.required("audience", "an audience, so that tokens issued for other services are rejected")?;
    let host = issuer_host(&issuer)?;
    let known = visit.service().token_issuers().await?;
    if known.issuers.contains_key(&issuer) {
        return Err(ProposeError::input("This issuer is already trusted."));
    }
    if known.ca_cert_bundles.get(host).is_some_and(|other| *other != bundle) {
        return Err(ProposeError::input(format!(
            "Different CA certificates are already registered for {host}, and other issuers depend on them."
        )));
    }
    let trust = IssuerTrust { issuer: &issuer, auto_refresh: true, ca_bundle: Some(host), ..IssuerTrust::default() };
    Ok(vec![Action::set_ca_cert_bundle(host, &bundle), Action::set_jwt_issuer(trust), audiences(&issuer, &audience)])
}

/// Validates an issuer URL and returns its host.
fn issuer_host(issuer: &str) -> Result<&str, ProposeError> {
    let host = issuer.strip_prefix("https://").and_then(|rest| rest.split('/').next()).unwrap_or_default();
    if host.is_empty() || issuer.contains(['?', '#', '@']) || issuer.contains(char::is_whitespace) {
        return Err(ProposeError::input("The URL must start with https:// and must not contain a query string."));
    }
    Ok(host)
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn issuer_url_is_validated() {
        assert_eq!(issuer_host("https://login.example:8443/tenant").ok(), Some("login.example:8443"));
        for bad in ["http://a", "a", "https://", "https://a?b", "https://a b", "https://user@a", ""] {
            assert!(issuer_host(bad).is_err(), "{bad}");
        }
    }
}
