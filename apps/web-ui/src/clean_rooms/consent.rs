//! The switch with which a member grants or withdraws consent to a contract. It updates live, because any party can
//! withdraw consent at any time.

use askama::{Template, filters::Safe};
use axum::extract::{Path, Query, State};
use client::{AccessWithdrawal, Consent, Policy, Precondition, TermsStatus, countersigning::Verdict};
use protocol::terms::TermsDocument;
use serde::Deserialize;
use tasks::{
    agreement::{consent::ConsentPlan, versions::Versions},
    data::data_sets::other_contracts_note,
};

use crate::{
    context::{ContractContext, PartContext},
    contract_tabs::Tab,
    error_page::{Refusal, Result},
    form::{Form, check_seen, seen},
    page::{redirect_to, render},
    polling::{self, PollQuery},
    proposals::list_with_viewer,
    state::Site,
    user::{FormAction, FormSection, is_approval},
};

const NOT_ACCEPTED: &str = "ContractNotAccepted";
const WITHDRAWN: &str = "ContractDisabled";

#[derive(Template)]
#[template(path = "rooms/consent.html")]
struct SwitchSection {
    switch: Safe<String>,
    is_panel: bool,
}

/// The member's consent switch. It is empty if the contract is not accepted.
#[derive(Default)]
pub(crate) struct ConsentSection {
    pub(crate) form: FormSection,
    /// The parties that have withdrawn consent, as HTML.
    pub(crate) withdrawn: Vec<String>,
}

#[derive(Template)]
#[template(path = "rooms/switch.html")]
struct ConsentSwitch {
    contract: String,
    action: String,
    form_token: String,
    /// Digest of the attestation policy and contract terms that the page shows. A request to grant consent must match
    /// this digest, but a request to withdraw consent need not. It is empty on a page that shows neither, where the
    /// switch can only withdraw consent.
    seen: String,
    /// The ledger position at which the page showed the consent switch as off. If consent is withdrawn after that
    /// position, this form can no longer grant it (D56).
    read_at: Option<Precondition>,
    /// Whether the member consents, or `None` if the contract does not need its consent.
    mine: Option<bool>,
    /// Present if the profile has stopped countersigning, which counts as a withdrawal.
    restored: Option<Verdict>,
    /// Names of the other parties that have withdrawn consent.
    others: Vec<String>,
    /// The service's reason for releasing nothing to clean rooms, regardless of the parties' consent.
    obstacle: Option<String>,
    /// Whether the members have accepted an attestation policy, without which clean rooms receive nothing.
    has_policy: bool,
    /// Number of secrets that the member has stored for the contract.
    secrets: usize,
    /// The names of the member's first few secrets.
    secret_names: Safe<String>,
    /// The other contracts that can still use the data of a member that has withdrawn consent.
    elsewhere: Option<String>,
    /// Present if the contract has been replaced. Consent passes to the replacement, so there is no switch.
    successor: Option<Successor>,
}

/// The latest version of a replaced contract.
struct Successor {
    id: String,
    /// The parties that have withdrawn consent to it, as HTML.
    suspended_by: Option<Safe<String>>,
}

impl Successor {
    async fn load(view: ContractContext<'_>, replacement: &str) -> client::Result<Self> {
        let id = Versions::read(view.service(), replacement).await?.latest().to_owned();
        let withdrawn = view.service().contract_consent(&id).await?.disabled_by;
        Ok(Self { id, suspended_by: list_with_viewer(&withdrawn, view.context).map(Safe) })
    }
}

/// Renders the switch for the Overview tab, which links to the Agreement tab for giving consent again.
pub(crate) async fn on_overview(view: ContractContext<'_>) -> Result<ConsentSection> {
    let Some(mut consent) = load(view).await? else {
        return Ok(ConsentSection::default());
    };
    consent.seen.clear();
    Ok(ConsentSection { withdrawn: consent.withdrawn(), form: consent.section(view).await? })
}

/// Renders the switch for the Agreement tab, if the member can give consent again or a second approver is reading.
pub(crate) async fn beside_agreement(view: ContractContext<'_>) -> Result<ConsentSection> {
    let Some(consent) = load(view).await? else {
        return Ok(ConsentSection::default());
    };
    Ok(ConsentSection {
        withdrawn: consent.withdrawn(),
        form: match consent.mine == Some(false) || is_approval() {
            true => consent.section(view).await?,
            false => FormSection::default(),
        },
    })
}

/// The parameters with which the consent switch polls for changes. They identify the state that the surrounding
/// contract page was rendered from.
#[derive(Debug, Deserialize)]
pub(super) struct ConsentBasis {
    #[serde(default)]
    seen: String,
    read_at: Option<Precondition>,
}

/// Responds to a poll with the consent switch if it has changed. The rest of the page is not refreshed, so the switch
/// stays bound to the policy and terms that the page shows.
pub(super) async fn poll(
    context: PartContext,
    Path(contract): Path<String>,
    Query(known): Query<PollQuery>,
    Query(shown): Query<ConsentBasis>,
) -> Result {
    let view = ContractContext::new(&context, &contract);
    let now = load(view).await?.ok_or_else(|| not_accepted(&contract))?;
    let consent = ConsentSwitch { seen: shown.seen, read_at: shown.read_at, ..now };
    // The form's precondition is a ledger position, which changes with every transaction. Compare using the page's old
    // precondition, and fetch a new one only if the switch has to be replaced anyway.
    let response = polling::respond_to_poll(&consent.poll_url(view), &known, &consent)?;
    if response.status() == http::StatusCode::NO_CONTENT {
        return Ok(response);
    }
    let consent = consent.with_current_precondition(view).await?;
    polling::respond_to_poll(&consent.poll_url(view), &known, &consent)
}

impl ConsentSwitch {
    async fn section(self, view: ContractContext<'_>) -> Result<FormSection> {
        let consent = self.with_current_precondition(view).await?;
        let section = SwitchSection {
            switch: polling::part(&consent.poll_url(view), &consent)?,
            is_panel: consent.seen.is_empty(),
        };
        Ok(FormSection::new(render(&section)?, consent.form_action()))
    }

    fn withdrawn(&self) -> Vec<String> {
        let others = self.others.iter().map(|name| crate::text::name(name));
        others.chain((self.mine == Some(false)).then(|| "you".to_owned())).collect()
    }

    /// Describes what submitting the consent switch signs, or returns `None` if the member's consent is not needed.
    /// Only giving consent is bound to the digest of the displayed policy and terms, because consent can be withdrawn
    /// whatever the terms are.
    fn form_action(&self) -> Option<FormAction> {
        let action = |verb: &str| FormAction::new(&self.action, &format!("{verb} consent for {}", self.contract));
        Some(if self.mine? {
            action("withdraw").with_button("to", "off")
        } else {
            action("give").with_button("to", "on").with_digest(&self.seen)
        })
    }

    /// Returns the URL that the switch polls for changes.
    fn poll_url(&self, view: ContractContext<'_>) -> String {
        let address = format!("{}?seen={}", view.part_url("consent"), crate::text::segment(&self.seen));
        match self.read_at {
            Some(read_at) => format!("{address}&read_at={read_at}"),
            None => address,
        }
    }

    /// Sets `read_at` to the current ledger position if the switch is off, so that the form cannot grant consent over a
    /// later withdrawal.
    async fn with_current_precondition(self, view: ContractContext<'_>) -> Result<Self> {
        let read_at = match self.mine {
            Some(false) if !self.seen.is_empty() => Some(view.service().precondition(view.contract).await?),
            _ => None,
        };
        Ok(Self { read_at, ..self })
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
enum SwitchPosition {
    On,
    Off,
}

#[derive(Debug, Deserialize)]
pub(super) struct ConsentForm {
    to: SwitchPosition,
    /// Digest of the policy and terms shown. Absent when withdrawing consent.
    #[serde(default)]
    seen: String,
    read_at: Option<Precondition>,
}

/// Grants or withdraws the member's consent.
pub(super) async fn switch(
    State(site): State<Site>,
    Path(contract): Path<String>,
    Form(fields): Form<ConsentForm>,
) -> Result {
    let back = format!("/ui/contracts/{}#consent", crate::text::segment(&contract));
    if fields.to == SwitchPosition::Off {
        site.withdraw(&contract, &[AccessWithdrawal::contract(&contract)]).await?;
        return Ok(redirect_to(&back));
    }
    let session = site.session().await?;
    let service = session.service();
    let (terms, policy) = tokio::join!(service.contract_terms(&contract), service.policy(&contract));
    let plan = ConsentPlan::read(&contract, None, service).await?;
    let basis = basis(terms_of(terms)?.as_ref(), policy.ok().as_ref(), plan.warning().is_some());
    check_seen("The attestation policy or the terms", &fields.seen, &basis)?;
    session.signed(|service| async move { plan.apply(&service.unchanged_since(fields.read_at)).await }).await?;
    Ok(redirect_to(&back))
}

async fn load(view: ContractContext<'_>) -> Result<Option<ConsentSwitch>> {
    let service = view.service();
    let contract = view.contract;
    let (consent, terms, secrets, policy) = tokio::join!(
        service.contract_consent(contract),
        service.contract_terms(contract),
        service.secrets(contract),
        service.policy(contract)
    );
    let Consent { status, disabled_by: withdrawn, .. } = consent?;
    if status.reason.as_ref().is_some_and(|reason| reason.code == NOT_ACCEPTED) {
        return Ok(None);
    }
    // If the later versions cannot be read, the switch remains, because a withdrawal still reaches the latest.
    let successor = match terms.as_ref().ok().and_then(|status| status.replaced_by.as_deref()) {
        Some(replacement) => Box::pin(Successor::load(view, replacement)).await.ok(),
        None => None,
    };
    // A withdrawal needs neither. Consent is refused if `seen` does not match the terms and the policy.
    let terms = terms_of(terms).unwrap_or_default();
    let policy = policy.ok();
    let restored = ConsentPlan::read(contract, None, service).await.ok().and_then(|plan| plan.warning());
    let is_restored = restored.is_some();
    let seen = seen(&basis(terms.as_ref(), policy.as_ref(), is_restored));
    let parties = terms.and_then(|terms| terms.known.parties);
    let me = view.my_record();
    let is_asked = me.filter(|me| parties.as_ref().map_or_else(|| me.is_counted(), |parties| parties.contains(&me.id)));
    let others = view.members.iter().map(|member| &member.id).filter(|id| !view.is_me(id));
    let prefix = me.map(|me| format!("{}_", me.id)).unwrap_or_default();
    // The switch works without the list of the member's secrets, so treat a failure to fetch that list as an empty
    // list.
    let secrets: Vec<String> =
        secrets.unwrap_or_default().iter().filter_map(|id| Some(id.strip_prefix(&prefix)?.to_owned())).collect();
    let has_withdrawn = me.is_some_and(|me| withdrawn.contains(&me.id));
    let elsewhere = if has_withdrawn { other_contracts_note(service, contract).await } else { None };
    Ok(Some(ConsentSwitch {
        elsewhere,
        contract: view.contract.to_owned(),
        action: view.part_url("consent"),
        form_token: view.site.form_token().to_owned(),
        seen,
        read_at: None,
        mine: is_asked.filter(|_| successor.is_none()).map(|me| !is_restored && !withdrawn.contains(&me.id)),
        successor,
        restored,
        others: view.names_of(others.filter(|id| withdrawn.contains(id))),
        obstacle: status
            .reason
            .filter(|reason| reason.code != WITHDRAWN)
            .map(|reason| tasks::jobs::name_members(&reason.message, &view.names)),
        // If the policy could not be read, do not claim that there is none.
        has_policy: policy.is_none_or(|policy| !policy.claims.is_empty()),
        secrets: secrets.len(),
        secret_names: crate::text::first_names(&secrets, &view.part_url("secrets")),
    }))
}

/// Returns the terms in force, or `None` if the contract has none.
fn terms_of(answer: client::Result<TermsStatus>) -> client::Result<Option<TermsDocument>> {
    Ok(tasks::if_found(answer)?.and_then(|status| status.terms.clone()))
}

/// Returns the terms and policy to which a member consents.
fn basis(terms: Option<&TermsDocument>, policy: Option<&Policy>, is_restored: bool) -> serde_json::Value {
    serde_json::json!([terms.map(TermsDocument::normalize), policy.map(|policy| &policy.claims), is_restored])
}

fn not_accepted(contract: &str) -> Refusal {
    Refusal::not_found(
        "This contract is not in force.",
        format!("Consent can be given or withdrawn only after {contract} has been accepted."),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    fn switch(is_on: bool) -> ConsentSwitch {
        ConsentSwitch {
            contract: "a".into(),
            action: "/ui/contracts/a/consent".into(),
            form_token: "t".into(),
            seen: "ab".into(),
            read_at: "2.17".parse().ok(),
            mine: Some(is_on),
            restored: None,
            others: Vec::new(),
            obstacle: None,
            has_policy: true,
            secrets: 0,
            secret_names: Safe(String::new()),
            elsewhere: None,
            successor: None,
        }
    }

    #[test]
    fn second_approver_is_never_shown_the_opposite_of_the_submitted_choice() {
        let describe = |is_on, choices: &[&str]| {
            let view = crate::ApprovalView {
                actions: switch(is_on).form_action().into_iter().collect(),
                ..Default::default()
            };
            let fields: Vec<_> = choices.iter().map(|to| ("to".to_owned(), (*to).to_owned())).collect();
            view.intent("/ui/contracts/a/consent", &fields).map(|intent| intent.wants.clone())
        };
        assert_eq!(describe(true, &["off"]).unwrap(), "withdraw consent for a");
        assert_eq!(describe(false, &["on"]).unwrap(), "give consent for a");
        for (is_on, choices) in [(true, &["on"][..]), (false, &["off"]), (true, &["on", "off"]), (true, &[])] {
            assert_eq!(describe(is_on, choices), None, "{is_on} {choices:?}");
        }
    }

    #[test]
    fn d177_restored_profile_is_warned_before_it_gives_consent() {
        let shown = render(&ConsentSwitch { restored: Some(Verdict::Restored), ..switch(false) }).unwrap();
        assert!(shown.contains("cannot know how much was disclosed") && shown.contains(r#"name="to" value="on""#));
    }

    #[test]
    fn d190_withdrawn_switch_lists_the_other_contracts() {
        for seen in ["", "ab"] {
            let elsewhere = Some("stats (<patients>)".to_owned());
            let shown = render(&ConsentSwitch { elsewhere, seen: seen.into(), ..switch(false) }).unwrap();
            assert!(shown.contains("stats (") && !shown.contains("<patients>"), "{shown}");
        }
    }

    #[test]
    fn granting_consent_is_bound_to_shown_state() {
        let form = |is_on| render(&switch(is_on)).unwrap();
        let given = form(false);
        assert!(given.contains(r#"name="to" value="on""#) && given.contains(r#"name="seen" value="ab""#));
        assert!(given.contains(r#"name="read_at" value="2.17""#));
        // The form that withdraws consent omits `seen`, the digest of the displayed policy and terms.
        let withdrawn = form(true);
        assert!(withdrawn.contains(r#"name="to" value="off""#) && !withdrawn.contains("seen"));
    }
}
