//! Describes a proposal to its voters.

use attestation::TrustedOperator;
use client::{Action, ClientError, PersonalValue, PersonalValueState, Service};
use deployment::{DeploymentFinding, Level, MeasuredGuest, Plan};
use protocol::{
    JsonFields as _,
    terms::{Terms, TermsDocument},
};
use serde_json::{Value, json};

use super::{
    Content, OwnCopy, ProposalDetails, ProposedText, Section, SignedFile, Viewer, departures, policies, records,
    signed_file, signing, succession, text::draft_in,
};
use crate::{
    Phrase,
    agreement::{amendment::admits_only_trusted_hosts, terms::fetch_renewed_budgets},
    policies::change::PolicyChange,
    voting::{
        check::{ProposalFinding, arguments_of, check_deployable, check_proposal, has_action},
        description::{ProposalDescription, SignedValue},
    },
};

/// The fields of a proposed contract that [`ProposedText`] shows, or that only identify its draft.
const CONTRACT_FIELDS: [&str; 6] = ["data", "terms", "id", "state", "version", "proposalId"];
/// The arguments of an admission that [`ProposalDescription`] shows.
const MEMBER_FIELDS: [&str; 4] = ["cert", "encryption_pub_key", "member_data", "recovery_role"];
/// Number of actions that a proposal's one-line summary is guaranteed to mention.
const MAX_SUMMARISED: usize = 2;

/// What a voter has supplied itself, for comparison with a proposal.
#[derive(Default, Clone, Copy)]
pub struct OwnFiles<'a> {
    /// The clean room images that a proposed policy must admit.
    pub images: &'a [MeasuredGuest],
    pub copy: Option<&'a OwnCopy>,
}

/// A proposal with what a voter must know about it.
pub struct ProposalDecision {
    pub details: ProposalDetails,
    /// What the proposer asks for, for use after "proposes to".
    pub request: Phrase,
    /// Identifies the signed actions.
    pub digest: String,
    /// The description, which starts with what an amendment changes.
    pub sections: Vec<Section>,
    pub findings: Vec<ProposalFinding>,
    /// What follows for the members that leave. A section repeats it.
    pub departures: Vec<String>,
    /// Whether the sections cover everything that is signed. Otherwise, a voter must also see the actions.
    pub is_complete: bool,
    /// Whether the voter has yet to supply a copy of a proposed file.
    pub needs_copy: bool,
    /// Whether the voter's copy has been compared with a text or a file.
    pub is_copy_compared: bool,
    /// Why the voter's copy, or the lack of one, prevents an approval.
    pub(super) copy_obstacle: Option<String>,
    /// The contract whose sealed text a public reason could reveal.
    pub sealed_contract: Option<String>,
    /// Why the proposal could not be checked. It can still be read and rejected.
    pub check_failure: Option<String>,
    /// The first way in which a proposed policy contradicts the voter's images.
    pub(super) mismatch: Option<String>,
    /// What the service should have shown to this member, but has not.
    pub(super) withheld: Option<String>,
}

impl ProposalDecision {
    pub async fn load(id: &str, own: OwnFiles<'_>, viewer: Viewer<'_>) -> client::Result<Self> {
        let viewer = Viewer { service: &viewer.service.sharing_reads(), ..viewer };
        let loading = async { Self::read(ProposalDetails::load(id, viewer).await?, own, viewer).await };
        Box::pin(loading).await
    }

    async fn read(details: ProposalDetails, own: OwnFiles<'_>, viewer: Viewer<'_>) -> client::Result<Self> {
        let Viewer { service, names, .. } = viewer;
        let actions = &details.actions;
        let texts = ProposedText::read_all(actions, service).await?;
        let hosts: Vec<TrustedOperator> = actions.iter().filter_map(|action| trusted_host(action, &texts)).collect();
        // The description does not say which hosts belong to which of several contracts.
        let is_complete =
            viewer.has_shipped_rules && texts.len() <= 1 && actions.iter().all(|action| is_covered(action, &texts));
        let checking = async {
            if !details.proposal.is_open() {
                return Ok((OpenChecks::default(), None));
            }
            let running = OpenChecks::run(&details, &texts, own, is_complete, viewer);
            let (checks, sealed_contract) = tokio::join!(running, signing::sealed_contract(actions, service));
            let failed = |why| OpenChecks {
                failure: Some(format!("the proposal could not be checked: {why}")),
                ..OpenChecks::default()
            };
            Ok((checks.unwrap_or_else(failed), sealed_contract?))
        };
        let (mut sections, description, mut policies, (checks, sealed_contract)) = tokio::try_join!(
            Box::pin(text_sections(&texts, &details, own, viewer)),
            Box::pin(describe(&details, viewer)),
            Box::pin(policies::sections(&details, service)),
            Box::pin(checking)
        )?;
        let OpenChecks { findings, departures, rules, deployments, failure } = checks;
        let is_shown = |name: &String| crate::consequences(name).is_some_and(|known| known.is_shown_whole);
        let is_explained = viewer.has_shipped_rules && description.untold.iter().all(is_shown);
        let requests = actions.chunks(1).map(|action| crate::request(action, names));
        sections.extend(Section::list("Actions", requests.filter(|_| actions.len() > MAX_SUMMARISED).collect()));
        let title = if details.proposal.is_open() { "What this means" } else { "What was signed" };
        sections.extend((!description.is_empty()).then(|| Section::new(title, Content::Description(description))));
        sections.extend(Section::list("Consequences", departures.iter().map(|line| Phrase::new(line)).collect()));
        sections.extend(rules);
        let is_warned = |host: &TrustedOperator| findings.iter().any(|finding| finding.text.contains(&host.key));
        policies.iter_mut().for_each(|policy| policy.is_detail = is_complete && hosts.iter().all(is_warned));
        sections.extend(policies);
        sections.extend(records::sections(&details, &texts, (is_explained, &findings), viewer));
        let checked = deployments.iter().flat_map(|(_, findings)| findings);
        let mismatch = checked.filter(|_| !own.images.is_empty()).find(|finding| finding.level == Level::Wrong);
        let mismatch = mismatch.map(|finding| finding.text.clone());
        sections.extend(deployments.into_iter().map(deployment_section));
        sections.extend(personal_section(&details.personal));
        sections.extend(
            details.hides_personal_data.then(|| Section::statement("Personal data", "only members can view it")),
        );
        Ok(Self {
            request: crate::request(actions, names),
            digest: super::digest(&json!(actions)),
            withheld: withheld(&details, &texts, viewer),
            needs_copy: signed_file::missing_copy(&texts, own.copy).is_some(),
            is_copy_compared: own.copy.is_some() && !texts.is_empty(),
            copy_obstacle: signed_file::copy_obstacle(&texts, own.copy.filter(|_| !texts.is_empty())),
            details,
            sections,
            findings,
            departures,
            is_complete,
            sealed_contract,
            check_failure: failure,
            mismatch,
        })
    }

    /// Returns the contracts and documents in the proposal.
    pub fn texts(&self) -> impl Iterator<Item = &ProposedText> {
        self.sections.iter().filter_map(|section| match &section.content {
            Content::Text(text) => Some(text),
            _ => None,
        })
    }
}

/// Returns what a proposer cannot read from its own actions: what a replacement changes and drops, and a newcomer's
/// code. Makes no request for other actions. `proposal` is the ID of the open proposal, if there is one.
pub async fn describe_changes(
    actions: &[Action],
    proposal: Option<&str>,
    service: &Service,
) -> client::Result<Vec<Section>> {
    let mut texts = ProposedText::read_all(actions, service).await?;
    texts.retain(|text| text.terms.get("replaces").is_some());
    if texts.is_empty() && !has_action(actions, &["set_member"]) {
        return Ok(Vec::new());
    }
    let members = service.members().await?;
    let names = client::Names::new(&members);
    let mut sections = Vec::new();
    for text in texts {
        let succession = Box::pin(succession::sections(&text, actions, proposal, service, &names));
        let (replacement, succession) = tokio::try_join!(text.replacement(service, &names), succession)?;
        sections.extend(replacement.into_iter().flat_map(Section::of_replacement).chain(succession));
    }
    let newcomers = ProposalDescription::of_newcomers(actions, &members).into_iter();
    sections.extend(newcomers.map(|newcomer| Section::new("Proposed member", Content::Description(newcomer))));
    Ok(sections)
}

/// What depends on the state before the decision, and so is known only while a proposal is open.
#[derive(Default)]
struct OpenChecks {
    findings: Vec<ProposalFinding>,
    departures: Vec<String>,
    rules: Vec<Section>,
    deployments: Vec<(Plan, Vec<DeploymentFinding>)>,
    failure: Option<String>,
}

impl OpenChecks {
    async fn run(
        details: &ProposalDetails,
        texts: &[ProposedText],
        own: OwnFiles<'_>,
        is_complete: bool,
        viewer: Viewer<'_>,
    ) -> client::Result<Self> {
        let service = viewer.service;
        let actions = &details.actions;
        let deployments = async {
            // A trusted host runs without a deployment.
            if is_complete && own.images.is_empty() {
                return Ok(Vec::new());
            }
            crate::policies::deployments::check_proposal(&details.proposal.id, actions, own.images, service).await
        };
        let (findings, departures, deployments) = tokio::join!(
            Box::pin(check_proposal(Some(details.proposal.id.as_str()), actions, service)),
            Box::pin(departures::describe(details, viewer)),
            Box::pin(deployments)
        );
        let mut checks = Self { findings: findings?, departures: departures?, ..Self::default() };
        match deployments {
            Err(why @ ClientError::Refused { .. }) if own.images.is_empty() => {
                checks.findings.push(ProposalFinding::note(format!("the deployment could not be checked: {why}")));
            }
            deployments => checks.deployments = deployments?,
        }
        // The checks of the actions see only the commitment to a sealed text.
        checks.findings.extend(texts.iter().filter(|text| text.is_sealed).filter_map(|text| match text.data() {
            Some(data) => check_deployable(&text.id, data),
            None => Some(ProposalFinding::warning(format!(
                "you cannot read the sealed text of {} that this proposal contains",
                text.id
            ))),
        }));
        for proposed in arguments_of(actions, "set_constitution").filter_map(|args| args.text("constitution")) {
            let section =
                Section::new("The rules", Content::Rules([service.constitution().await?, proposed.to_owned()]));
            let digest = crypto::sha256_hex(proposed);
            checks
                .rules
                .push(section.with_note(format!("The constitution determines who can do what. SHA-256 {digest}")));
        }
        Ok(checks)
    }
}

async fn describe(details: &ProposalDetails, viewer: Viewer<'_>) -> client::Result<ProposalDescription> {
    let Viewer { service, me, members, names, .. } = viewer;
    let mut description = ProposalDescription::fetch(&details.actions, service, me, members, names).await?;
    if !details.proposal.is_open() {
        description = description.into_signed_values();
    }
    // Another section shows the personal values instead of their digests.
    let is_digest = |text: &str| details.personal.iter().any(|value| value.digest == text);
    description.facts.retain(|(_, shown)| !matches!(shown, SignedValue::Text(text) if is_digest(text)));
    Ok(description)
}

async fn text_sections(
    texts: &[ProposedText],
    details: &ProposalDetails,
    own: OwnFiles<'_>,
    viewer: Viewer<'_>,
) -> client::Result<Vec<Section>> {
    let Viewer { service, names, .. } = viewer;
    let is_open = details.proposal.is_open();
    let mut sections = Vec::new();
    for text in texts {
        let budgets =
            async { if is_open { fetch_renewed_budgets(service, &text.terms).await } else { Ok(Vec::new()) } };
        let succession = Box::pin(async {
            if is_open {
                succession::sections(text, &details.actions, Some(&details.proposal.id), service, names).await
            } else {
                Ok(Vec::new())
            }
        });
        let (replacement, budgets, succession) =
            tokio::try_join!(text.replacement(service, names), budgets, succession)?;
        let is_displayed = |texts: &[Value; 2]| texts.iter().all(|text| SignedFile::from_data(text).is_none());
        let compared = replacement.as_ref().filter(|replacement| replacement.texts.as_ref().is_some_and(is_displayed));
        let compared_with = compared.map(|compared| (compared.replaced.clone(), compared.recorded.clone()));
        sections.extend(replacement.into_iter().flat_map(Section::of_replacement).chain(succession));
        let title = match &text.contract {
            Some(contract) => format!("The document {} of {contract}", text.id),
            None => format!("The {} {}", text.kind.noun(), text.id),
        };
        let section = Section::new(title, Content::Text(ProposedText { compared_with, ..text.clone() }));
        sections.push(section.with_note(if text.is_sealed { "Sealed" } else { "" }));
        sections.extend(copy_section(text, own.copy));
        sections.extend(Section::list("Budgets", budgets));
    }
    Ok(sections)
}

fn copy_section(text: &ProposedText, copy: Option<&OwnCopy>) -> Option<Section> {
    let verdict = copy.map(|copy| if copy.matches(text) { "is identical" } else { "is DIFFERENT" });
    let Some(file) = text.file() else {
        return Some(Section::statement("Your copy", verdict?));
    };
    let verdict = verdict.unwrap_or("has not been compared").to_owned();
    let facts = [("Name", file.name), ("SHA-256", file.sha256), ("Your copy", verdict)];
    let facts = Content::Facts(facts.map(|(label, value)| (label.to_owned(), value)).into());
    Some(
        Section::new("File", facts)
            .with_note("The parties agree to this file, which cgs has neither stored nor displayed."),
    )
}

/// A party to the replaced contract also votes, but cannot read the sealed text of a replacement that excludes it.
fn withheld(details: &ProposalDetails, texts: &[ProposedText], viewer: Viewer<'_>) -> Option<String> {
    let me = viewer.me?;
    let is_party = |text: &&ProposedText| Terms::from_json_lossy(&text.terms).has_party(me) != Some(false);
    let unread = texts.iter().filter(is_party).find(|text| text.text.is_none());
    let what = unread.map(|text| format!("the sealed text of {}", text.id));
    let what = what.or(details.hides_personal_data.then(|| "the personal data".to_owned()))?;
    Some(format!("the service has not supplied {what} that this proposal contains"))
}

fn deployment_section((plan, findings): (Plan, Vec<DeploymentFinding>)) -> Section {
    let needs_deployment = plan.has_template() || !admits_only_trusted_hosts(&plan.policy);
    let is_wrong = findings.iter().any(|finding| finding.level == Level::Wrong);
    let is_detail = plan.is_empty() || !(needs_deployment || is_wrong);
    Section { is_detail, ..Section::new("Deployment", Content::Deployment(Box::new(plan), findings)) }
}

fn personal_section(values: &[PersonalValue]) -> Option<Section> {
    let fact = |value: &PersonalValue| {
        let text = match (value.state, &value.value) {
            (PersonalValueState::Verified, Some(value)) => Value::from(value.as_str()).to_string(),
            (PersonalValueState::Forged, _) => {
                "UNKNOWN: the service returned a value that does not match the signed digest".into()
            }
            _ => "unknown: the value has been deleted or has not been recovered yet".into(),
        };
        (crate::field_of(value), text)
    };
    let section = Section::new("Personal data", Content::Facts(values.iter().map(fact).collect()));
    (!values.is_empty()).then(|| section.with_note("The ledger stores only the digests of these values."))
}

fn is_covered(action: &Action, texts: &[ProposedText]) -> bool {
    match action.name.as_str() {
        "set_contract" => is_plain_contract(action),
        "set_member" => is_plain_admission(action),
        "assert_service_identity" => true,
        _ => trusted_host(action, texts).is_some(),
    }
}

fn trusted_host(action: &Action, texts: &[ProposedText]) -> Option<TrustedOperator> {
    texts.iter().find_map(|text| admitted_host(action, &text.id))
}

fn field<'a>(object: &'a Value, name: &str) -> &'a Value {
    object.get(name).unwrap_or(&Value::Null)
}

fn has_only(object: &Value, allowed: &[&str]) -> bool {
    let fields = object.as_object();
    fields.is_some_and(|fields| fields.keys().all(|name| allowed.contains(&name.as_str())))
}

fn is_plain_contract(action: &Action) -> bool {
    let (Some(args), Some((_, _, contract))) = (&action.args, draft_in(action)) else {
        return false;
    };
    let terms = field(contract, "terms");
    has_only(args, &["contractId", "contract"])
        && has_only(contract, &CONTRACT_FIELDS)
        && (terms.is_null() || TermsDocument::read(terms).is_some())
}

fn is_plain_admission(action: &Action) -> bool {
    let is_plain =
        |args: &Value| has_only(args, &MEMBER_FIELDS) && has_only(field(args, "member_data"), &["identifier"]);
    action.args.as_ref().is_some_and(is_plain)
}

/// Returns the operator if the action does nothing but admit one trusted host to the contract.
fn admitted_host(action: &Action, contract: &str) -> Option<TrustedOperator> {
    let claims = action.args.as_ref()?.get("claims")?.as_object()?;
    let operator = TrustedOperator::listed_in(claims).into_iter().next()?;
    (PolicyChange::for_trusted_host(&operator).action(contract) == *action).then_some(operator)
}

#[cfg(test)]
mod tests {
    use crypto::{Curve, SigningKey};

    use super::*;

    #[test]
    fn personal_values_are_quoted_or_reported_as_unknown() {
        let value = |(state, value): (&str, Option<&str>)| {
            let found = json!({"digest": "d", "kind": "invitation", "id": "analyst", "field": "email", "state": state, "value": value});
            serde_json::from_value(found).unwrap()
        };
        let values = [("verified", Some("ana@mail.example\nstate: Accepted")), ("missing", None)].map(value);
        let Content::Facts(facts) = personal_section(&values).unwrap().content else { unreachable!() };
        assert_eq!(facts[0], ("email of invitation analyst".into(), r#""ana@mail.example\nstate: Accepted""#.into()));
        assert!(facts[1].1.starts_with("unknown: the value has been deleted") && personal_section(&[]).is_none());
    }

    #[test]
    fn anything_beyond_the_described_fields_makes_a_description_incomplete() {
        let contract = |contract: Value| Action::new("set_contract", json!({"contractId": "c", "contract": contract}));
        assert!(is_plain_contract(&contract(json!({"data": "text", "terms": {"parties": []}}))));
        assert!(!is_plain_contract(&contract(json!({"data": "text", "other": 1}))));
        assert!(!is_plain_contract(&contract(json!({"data": "text", "terms": "none"}))));

        let member = |data: Value| Action::new("set_member", json!({"cert": "", "member_data": data}));
        assert!(is_plain_admission(&member(json!({"identifier": "ada"}))));
        assert!(!is_plain_admission(&member(json!({"identifier": "ada", "isOperator": true}))));

        let key = SigningKey::generate(Curve::P256).unwrap();
        let mut policy = PolicyChange::for_trusted_host(&TrustedOperator::new(key.public(), "helio"));
        assert!(admitted_host(&policy.clone().action("c"), "c").is_some());
        assert!(admitted_host(&policy.clone().action("other"), "c").is_none());
        policy.claims.insert("x-ms-sevsnpvm-hostdata".into(), json!(["00"]));
        assert!(admitted_host(&policy.action("c"), "c").is_none());
    }
}
