//! Renders the change that a proposal makes as page sections: text, terms and policies in plain language, followed by
//! any other changed records.

mod policies;
mod previous;
mod records;
mod text;

use askama::{Template, filters::Safe};
use client::{ClientError, Names, Service, Write};
use protocol::tables::CONTRACT_TERMS;
use serde_json::Value;
use workflows::terms::{amendment::admits_only_trusted_hosts, comparison::TermChange};
use workflows::{check::ProposalFinding, decisions::ProposalDecision, purpose::Purpose, terms::comparison::pair_up};

use super::details::ProposalDetails;
use crate::{
    context::PageContext,
    document_view::TimeLimit,
    error_page::Result,
    findings,
    proposals::create::render_description,
    read_marks::sealed::SealedClauses,
    terms::{Fact, facts, risks},
    text::{escape, phrase, segment},
};
pub(crate) use policies::{policy_part, proposed_policy_part};
use text::ProposedText;

/// Maximum length of a change that can be voted on directly in the inbox, which is about one screenful.
const MAX_SHORT_CHARS: usize = 1200;

/// A page section that describes part of a change.
pub(crate) struct ChangeSection {
    pub(crate) title: String,
    /// A short note shown next to the title.
    pub(crate) note: String,
    pub(crate) body: Safe<String>,
    /// The unchanged content, as `(heading, HTML)`.
    pub(crate) rest: Option<(String, Safe<String>)>,
    /// The sealed clauses that this section shows.
    pub(crate) sealed: Option<SealedClauses>,
}

impl ChangeSection {
    pub(crate) fn new(title: &str, note: impl Into<String>, body: Safe<String>) -> Self {
        Self { title: title.to_owned(), note: note.into(), body, rest: None, sealed: None }
    }
}

/// Builds the page sections that describe a proposal's change.
pub(crate) async fn parts(details: &ProposalDetails, visit: &PageContext) -> Result<Vec<ChangeSection>> {
    let service = visit.service();
    let names = &visit.names;
    let limit = TimeLimit::new();
    let (earlier, texts, policies, deployments, meaning, risks, decision) = tokio::join!(
        previous::parts(details, visit, limit),
        text::load(details, &visit.site, service),
        policies::load(details, service),
        deployments(details, service),
        render_description(details, visit),
        risks(&visit.site, service),
        Box::pin(decision(details, visit))
    );
    let texts = texts?;
    let risks = risks?;
    let policies = policies?;
    let deployments = deployments?;
    let meaning = meaning?;
    let is_explained = meaning.as_ref().is_some_and(|meaning| meaning.is_complete);
    let decision = decision?;
    let mut parts: Vec<ChangeSection> = decision.iter().flat_map(changed_terms).collect();
    parts.extend(meaning.map(|meant| ChangeSection::new(meant.title, "", meant.html)));
    parts.extend(departures(details, service, names).await?);
    for text in &texts {
        parts.extend(text.deployment_warning(details.proposal.is_open()));
        // Show the terms first: the parties, the expiry date and who receives results.
        let mut terms = text.terms(details, names)?;
        if let Some((first, brief)) = terms.first_mut().zip(text.brief(&risks)) {
            first.body.0 += &brief;
        }
        parts.extend(terms);
        parts.extend(text.parts(limit));
    }
    parts.extend(decision.as_ref().and_then(renewed_budgets));
    parts.extend(extensions(details, &texts, names)?);
    parts.extend(policies.iter().filter_map(|policy| policy.part(&[])));
    parts.extend(policies::without_effect(details, &policies)?);
    parts.extend(earlier?);
    parts.extend(deployments);
    parts.extend(records::part(details, &texts, &policies, names, (parts.is_empty(), is_explained), limit)?);
    parts.extend(decision.as_ref().and_then(warnings));
    Ok(parts)
}

/// Describes the decision, unless it has been made.
async fn decision(details: &ProposalDetails, visit: &PageContext) -> Result<Option<ProposalDecision>> {
    if !details.proposal.is_open() {
        return Ok(None);
    }
    Ok(Some(ProposalDecision::read(&details.actions, visit.service(), &visit.members).await?))
}

/// Returns a section with the provisions that a replacement removes, and one with those that it adds.
fn changed_terms(decision: &ProposalDecision) -> Vec<ChangeSection> {
    let replacements = &decision.changes.replacements;
    let section = |title, provisions: fn(&TermChange) -> &[workflows::Phrase]| {
        let changes = replacements.iter().flat_map(|replacement| replacement.changes.iter().flatten());
        let items = changes.flat_map(|change| {
            let item = |provision| format!("<li>{}: {}</li>", escape(&change.label), crate::text::phrase(provision).0);
            provisions(change).iter().map(item).collect::<Vec<_>>()
        });
        let items: String = items.collect();
        (!items.is_empty()).then(|| ChangeSection::new(title, "", Safe(format!("<ul>{items}</ul>"))))
    };
    let removed = section("No longer applies", |change| &change.removed);
    let added = section("Newly applies", |change| &change.added);
    removed.into_iter().chain(added).collect()
}

/// Returns a section with the warnings about a proposal's actions, if there are any.
fn warnings(decision: &ProposalDecision) -> Option<ChangeSection> {
    let paragraph =
        |finding: &ProposalFinding| format!("<p class=\"no\">{}</p>", escape(&findings::finding_sentence(finding)));
    let body: String = decision.findings.iter().map(paragraph).collect();
    (!body.is_empty()).then(|| ChangeSection::new("Before you sign", "", Safe(body)))
}

/// Records that the viewer has been shown the proposal's full text in these sections.
pub(crate) fn mark_shown(details: &ProposalDetails, parts: &[ChangeSection], visit: &PageContext) {
    if !details.proposal.is_open() {
        return;
    }
    let service = visit.service();
    text::mark_shown(details, &visit.site, service);
    for sealed in parts.iter().filter_map(|part| part.sealed.as_ref()) {
        sealed.mark_shown(visit.site.agent(), service);
    }
}

/// Describes the consequences of the member removals in an open proposal, starting with the affected contracts.
async fn departures(details: &ProposalDetails, service: &Service, names: &Names) -> Result<Vec<ChangeSection>> {
    let is_about_members = |name: &str| ["remove_member", "set_member_data"].contains(&name);
    if !details.proposal.is_open() || !details.actions.iter().any(|action| is_about_members(&action.name)) {
        return Ok(Vec::new());
    }
    let members = service.members().await?;
    let removed = details.actions.iter().any(|action| action.name == "remove_member");
    let mut lines = Vec::new();
    for id in workflows::departing_voters(&details.actions, members.iter()) {
        let contracts = service.contracts_of_member(id).await?;
        lines.extend(workflows::Departure { name: names.of(id), contracts: &contracts, removed }.lines());
    }
    let mut items: String = lines.iter().map(|line| format!("<li>{}</li>", escape(line))).collect();
    for (id, removal) in service.removals().await? {
        if removal.proposal_id == details.proposal.id {
            let name = escape(names.of(&id));
            let end = crate::text::moment(removal.until).0;
            items += &format!(
                "<li>All other members have agreed. Unless {name} signs a request first, the removal takes \
                     effect: {end}</li>"
            );
        }
    }
    let part = ChangeSection::new("Consequences", "", Safe(format!("<ul>{items}</ul>")));
    Ok(if items.is_empty() { Vec::new() } else { vec![part] })
}

/// For a contract that would replace another, describes whether each budget carries over or is reset.
fn renewed_budgets(decision: &ProposalDecision) -> Option<ChangeSection> {
    let budgets = decision.contracts.iter().flat_map(|contract| &contract.renewed_budgets);
    let items: String = budgets.map(|budget| format!("<li>{}</li>", phrase(budget).0)).collect();
    (!items.is_empty()).then(|| ChangeSection::new("Budgets", "", Safe(format!("<ul>{items}</ul>"))))
}

/// Checks the deployments that an open proposal would create.
async fn deployments(details: &ProposalDetails, service: &Service) -> Result<Vec<ChangeSection>> {
    if !details.proposal.is_open() {
        return Ok(Vec::new());
    }
    let checking = workflows::deployments::check_proposal(&details.proposal.id, &details.actions, &[], service);
    let plans = match Box::pin(checking).await {
        Err(ClientError::Refused { .. }) => {
            let note = Safe(r#"<p class="unsure">The deployment could not be checked.</p>"#.to_owned());
            return Ok(vec![ChangeSection::new("Deployment", "", note)]);
        }
        plans => plans?,
    };
    // A trusted host runs without a deployment, so the check could only report that there is none.
    let needs_deployment = |plan: &deployment::Plan| plan.has_template() || !admits_only_trusted_hosts(&plan.policy);
    let is_wrong = |finding: &deployment::DeploymentFinding| finding.level == deployment::Level::Wrong;
    let part = |(_, found): (deployment::Plan, Vec<deployment::DeploymentFinding>)| {
        Ok(ChangeSection::new("Deployment", findings::verdict(&found), findings::html(&found)?))
    };
    plans
        .into_iter()
        .filter(|(plan, found)| !plan.is_empty() && (needs_deployment(plan) || found.iter().any(is_wrong)))
        .map(part)
        .collect()
}

/// Returns whether a change is short enough to be voted on directly in the inbox.
pub(crate) fn is_short(parts: &[ChangeSection]) -> bool {
    parts.iter().map(|part| visible_chars(&part.body.0)).sum::<usize>() <= MAX_SHORT_CHARS
}

impl ChangeSection {
    /// Returns whether this section is short enough to show alongside others, such as a contract's terms above a link
    /// to its text.
    pub(crate) fn is_brief(&self) -> bool {
        visible_chars(&self.body.0) <= MAX_SHORT_CHARS
    }
}

/// Counts the characters outside HTML tags.
fn visible_chars(html: &str) -> usize {
    html.split('<').map(|piece| piece.split_once('>').map_or(piece, |(_, text)| text).chars().count()).sum()
}

pub(crate) fn proposal_url(proposal: &str) -> String {
    format!("/ui/proposals/{}", segment(proposal))
}

#[derive(Template)]
#[template(path = "terms.html")]
struct TermsView {
    facts: Vec<Fact>,
}

/// Wraps the old HTML in `<del>` and the new HTML in `<ins>`.
fn mark_change(before: Option<&str>, after: Option<&str>) -> String {
    let before = before.map(|before| format!("<del>{before}</del>"));
    let after = after.map(|after| format!("<ins>{after}</ins>"));
    before.into_iter().chain(after).collect::<Vec<_>>().join(" ")
}

/// Returns a section that shows a contract's terms with any changes highlighted.
pub(crate) fn terms_section(
    title: &str,
    before: Option<&Value>,
    after: Option<&Value>,
    names: &Names,
) -> Result<ChangeSection> {
    contract_section(title, before.map(|before| (None, before)), (None, after), names)
}

/// Like [`terms_section`], but also compares the contracts' purposes.
pub(crate) fn contract_section(
    title: &str,
    before: Option<(Option<Purpose>, &Value)>,
    after: (Option<Purpose>, Option<&Value>),
    names: &Names,
) -> Result<ChangeSection> {
    let describe = |(purpose, terms): (Option<Purpose>, Option<&Value>)| -> Vec<Fact> {
        let purpose = purpose.map(crate::terms::purpose_fact);
        purpose.into_iter().chain(facts(terms, None, &[], names)).collect()
    };
    let old = before.map(|(purpose, terms)| describe((purpose, Some(terms))));
    let pairs = pair_up(old.unwrap_or_default(), describe(after), |old, new| old.label == new.label);
    let mut changes = 0;
    let mut shown = Vec::new();
    for (earlier, now) in pairs {
        let text = |fact: &Option<Fact>| fact.as_ref().map(|fact| fact.text.0.clone());
        let was = text(&earlier);
        let is = text(&now);
        // Without previous terms, everything is new, so nothing is highlighted.
        let is_marked = before.is_some() && was != is;
        changes += usize::from(is_marked);
        shown.extend(now.or(earlier).map(|fact| Fact {
            text: if is_marked { Safe(mark_change(was.as_deref(), is.as_deref())) } else { fact.text },
            ..fact
        }));
    }
    let note = match (before, changes) {
        (None, _) => "",
        (_, 0) => "No changes.",
        _ => "Changes are highlighted.",
    };
    Ok(ChangeSection::new(title, note, Safe(TermsView { facts: shown }.render()?)))
}

/// Returns a written record's key if it is a string.
fn key(write: &Write) -> Option<&str> {
    write.key.as_ref().and_then(Value::as_str)
}

/// Returns sections for the contracts whose terms the proposal extends.
fn extensions(details: &ProposalDetails, texts: &[ProposedText], names: &Names) -> Result<Vec<ChangeSection>> {
    let writes = details.writes().iter().filter(|write| write.table == CONTRACT_TERMS && write.after.is_some());
    let extended = writes.filter(|write| !texts.iter().any(|text| text.covers(write)));
    let terms = |value: &Option<Value>| value.as_ref().and_then(|value| value.get("terms")).cloned();
    extended
        .map(|write| {
            let title = format!("Terms of {}", key(write).unwrap_or_default());
            terms_section(&title, terms(&write.before).as_ref(), terms(&write.after).as_ref(), names)
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn length_counts_only_visible_characters() {
        assert_eq!(visible_chars("<p class=\"x\">ab<b>ü</b></p> d"), 5);
        let part = |chars: usize| ChangeSection::new("", "", Safe(format!("<p>{}</p>", "x".repeat(chars))));
        assert!(is_short(&[part(600), part(600)]) && !is_short(&[part(600), part(601)]));
    }

    #[test]
    fn changed_terms_are_marked() {
        let [old, new] = ["2100-06-30T00:00:00Z", "2100-12-31T00:00:00Z"].map(|end| json!({ "validUntil": end }));
        let part = |before: Option<&Value>| terms_section("", before, Some(&new), &Names::default()).ok().unwrap();
        let changed = part(Some(&old));
        assert!(changed.body.0.contains("<del>") && changed.body.0.contains("<ins>"), "{}", changed.body.0);
        assert_eq!(changed.body.0.matches("<ins>").count(), 1);
        assert_eq!(part(Some(&new)).note, "No changes.");
        assert!(!part(None).body.0.contains("<ins>"));
    }
}
