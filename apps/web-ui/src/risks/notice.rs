//! The notice beside a form that sends a key or a sealed text.

use askama::{Template, filters::Safe};
use client::{PolicyStatus, custody::RiskFinding};
use protocol::terms::key;
use tasks::CurrentText;

use super::risks_url;
use crate::{context::PartContext, user};

#[derive(Template)]
#[template(path = "risks/notice.html")]
struct DepositNotice {
    address: String,
    /// The blocking findings, or the reason why they could not be determined.
    outcome: Result<Vec<RiskFinding>, String>,
    /// The findings that stop no deposit and have no risk to accept.
    advice: Vec<RiskFinding>,
}

/// Renders the risks that the gate would report for a deposit under `contract`, or nothing if there are none.
///
/// A failed check is part of the notice, because the same page must still let the member withdraw consent.
pub(crate) async fn deposit_notice(context: &PartContext, contract: &str) -> askama::Result<Safe<String>> {
    // The pages of a simulation already say that it protects nothing.
    if context.site.tools.simulation.is_some() {
        return Ok(Safe(String::new()));
    }
    let service = context.service();
    let findings = Box::pin(service.deposit_risks(Some(contract))).await;
    let is_advice = |finding: &&RiskFinding| !finding.is_blocking() && !finding.is_accepted;
    let advice = findings.iter().flatten().filter(is_advice).cloned().collect();
    let blocking = findings.map(|findings| findings.into_iter().filter(RiskFinding::is_blocking).collect());
    let notice =
        DepositNotice { address: risks_url(Some(contract)), outcome: blocking.map_err(|why| why.to_string()), advice };
    notice.render().map(Safe)
}

/// Tells the gate that the owner has been shown a contract and its policy.
///
/// This does not apply to a team portal, where any reader could otherwise accept a policy by loading its page. Its users
/// accept the risk with a signature instead.
pub(crate) fn record_shown(context: &PartContext, contract: &CurrentText, policy: &PolicyStatus) {
    if user::current_user().is_some() {
        return;
    }
    let service = context.service();
    let parties = contract.terms.as_ref().and_then(|terms| terms.get(key::PARTIES));
    let parties: Option<Vec<String>> = parties.and_then(|parties| serde_json::from_value(parties.clone()).ok());
    let recorded = service
        .record_contract_shown(&contract.id, contract.recorded(), parties.as_deref())
        .and_then(|()| service.record_policy_shown(&contract.id, policy));
    if let Err(why) = recorded {
        tracing::warn!(%why, "failed to record that a contract was shown");
    }
}
