//! What a replacement keeps and drops besides its text and terms, according to the actions that propose it.

use client::{Action, Names, PolicyStatus, Service, Switch};
use protocol::{
    JsonFields as _,
    action_names::{SET_CLEAN_ROOM_POLICY, SET_DEPLOYMENT_SPEC},
    consent::PolicyEdit,
    terms::Terms,
};
use serde_json::Map;

use super::{ProposedText, Section};
use crate::{
    Phrase,
    agreement::{
        amendment::admits_only_trusted_hosts,
        annexes::{self, InheritedAnnex},
    },
    voting::check::{arguments_of, unless_refused},
};

const MEASURED_ID: &str = "a clean room whose measured configuration contains the contract's ID needs a new policy";
const AGREED_LATE: &str = ", because it was agreed after this proposal was made";

/// Something that the replaced contract has and its replacement lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Loss {
    /// The replacement has no attestation policy.
    Policy,
    /// The replacement has a different attestation policy.
    SamePolicy,
    ScheduledPolicy,
    Deployment,
    Logs,
    Telemetry,
    /// The service gives a clean room only the documents that are stored under its own contract.
    AnnexAccess,
}

impl Loss {
    fn describe(self) -> Phrase {
        Phrase::new(match self {
            Self::Policy => "the attestation policy, so clean rooms receive no keys until the parties agree on one",
            Self::SamePolicy => "the attestation policy, because this proposal sets a different one",
            Self::ScheduledPolicy => "the attestation policy that is scheduled for a later date",
            Self::Deployment => "the deployment",
            Self::Logs => "the permission for clean rooms to export logs",
            Self::Telemetry => "the permission for clean rooms to export telemetry",
            Self::AnnexAccess => "the ability of clean rooms to fetch the annexes from the service",
        })
    }
}

/// Describes what `text` drops from the contract that it replaces, the annexes that it keeps, and who has suspended it.
/// There is no section, and no request, unless it replaces a contract.
pub(super) async fn sections(
    text: &ProposedText,
    actions: &[Action],
    proposal: Option<&str>,
    service: &Service,
    names: &Names,
) -> client::Result<Vec<Section>> {
    let terms = Terms::from_json_lossy(&text.terms);
    let Some(replaced) = terms.replaces.as_deref() else { return Ok(Vec::new()) };
    let (policy, deployment, logs, telemetry, consent, annexes) = tokio::join!(
        service.policy_status(replaced),
        service.deployment_spec(replaced),
        service.contract_option(replaced, "logging"),
        service.contract_option(replaced, "telemetry"),
        service.contract_consent(replaced),
        Box::pin(annexes::inherited(service, proposal, replaced))
    );
    let policy = unless_refused(policy)?;
    let (late, annexes): (Vec<_>, Vec<_>) = annexes?.into_iter().partition(|annex| annex.is_late);
    let is_enabled = |option: Option<client::Status>| option.is_some_and(|option| option.status == Switch::Enabled);
    let is_deployed = unless_refused(deployment)?
        .is_some_and(|spec| !spec.data.is_null() && spec.data.as_object().is_none_or(|fields| !fields.is_empty()));
    let deploys = arguments_of(actions, SET_DEPLOYMENT_SPEC).any(|args| args.text("contractId") == Some(&text.id));
    let mut losses = policy.as_ref().map(|policy| policy_losses(policy, &text.id, actions)).unwrap_or_default();
    let is_measured = policy.is_some_and(|policy| !admits_only_trusted_hosts(&policy.present.claims))
        && !losses.iter().any(|loss| matches!(loss, Loss::Policy | Loss::SamePolicy));
    losses.extend((is_deployed && !deploys).then_some(Loss::Deployment));
    losses.extend(is_enabled(unless_refused(logs)?).then_some(Loss::Logs));
    losses.extend(is_enabled(unless_refused(telemetry)?).then_some(Loss::Telemetry));
    losses.extend((!annexes.is_empty()).then_some(Loss::AnnexAccess));
    let mut withdrawn = unless_refused(consent)?.map(|consent| consent.disabled_by).unwrap_or_default();
    withdrawn.retain(|id| terms.has_party(id) != Some(false));
    let suspension = |id: &String| {
        let party = Phrase::default().name(names.of(id));
        party.text(" has withdrawn consent, so ").name(&text.id).text(" starts suspended, even with its vote")
    };
    let late = late.into_iter().map(|annex| Phrase::new("the annex ").quote(annex.id).text(AGREED_LATE));
    let sections = [
        Section::list(
            &format!("Dropped from {replaced}"),
            losses.into_iter().map(Loss::describe).chain(late).collect(),
        ),
        is_measured.then(|| Section::statement("Copied attestation policy", MEASURED_ID)),
        Section::list("Annexes that carry over", annexes.into_iter().map(describe_annex).collect()),
        Section::list("Suspension", withdrawn.iter().map(suspension).collect()),
    ];
    Ok(sections.into_iter().flatten().collect())
}

/// Compares the replaced contract's policies with those that the actions give to `contract`.
fn policy_losses(replaced: &PolicyStatus, contract: &str, actions: &[Action]) -> Vec<Loss> {
    let is_immediate = |action: &&Action| {
        action.name == SET_CLEAN_ROOM_POLICY && action.args.as_ref().is_some_and(|args| args.text("from").is_none())
    };
    let claims = PolicyEdit::new(contract, actions.iter().filter(is_immediate)).apply(&Map::new());
    let is_lost = !replaced.present.claims.is_empty() && claims != replaced.present.claims;
    let current = is_lost.then_some(if claims.is_empty() { Loss::Policy } else { Loss::SamePolicy });
    let loses_next = replaced.next.is_some() && !PolicyEdit::new(contract, actions).is_scheduled();
    current.into_iter().chain(loses_next.then_some(Loss::ScheduledPolicy)).collect()
}

fn describe_annex(annex: InheritedAnnex) -> Phrase {
    Phrase::default().quote(annex.id).text(", agreed under ").quote(annex.contract)
}

#[cfg(test)]
mod tests {
    use attestation::TrustedOperator;
    use serde_json::json;

    use super::*;
    use crate::{agreement::amendment::copy_policy, policies::change::PolicyChange};

    #[test]
    fn policy_is_lost_unless_the_actions_give_it_to_the_replacement() {
        let key = crypto::SigningKey::generate(crypto::Curve::P256).unwrap();
        let host = PolicyChange::for_trusted_host(&TrustedOperator::new(key.public(), "helio"));
        let claims = PolicyChange::for_host_data(&"ab".repeat(32)).apply_to(host.apply_to(Map::new()));
        let copy =
            |contract| copy_policy(&claims).into_iter().map(|change| change.action(contract)).collect::<Vec<_>>();
        let losses =
            |status, actions: &[Action]| policy_losses(&serde_json::from_value(status).unwrap(), "new", actions);
        let in_force = || json!({"policy": claims});
        assert_eq!(losses(in_force(), &copy("new")), []);
        assert_eq!(losses(in_force(), &[]), [Loss::Policy]);
        assert_eq!(losses(in_force(), &copy("other")), [Loss::Policy]);
        assert_eq!(losses(in_force(), &[host.action("new")]), [Loss::SamePolicy]);
        assert_eq!(losses(json!({"policy": {}}), &[]), []);
        let scheduled = json!({"policy": claims, "next": {"from": "2099-01-01T00:00:00Z"}});
        assert_eq!(losses(scheduled, &copy("new")), [Loss::ScheduledPolicy]);
    }
}
