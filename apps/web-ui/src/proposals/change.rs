//! Renders the sections of a decision as HTML, and adds what has changed since the viewer last read its subject.

mod previous;
mod text;

use askama::{Template, filters::Safe};
use client::Names;
use itertools::Itertools;
use serde_json::{Map, Value};
use tasks::{
    Phrase,
    agreement::{purpose::Purpose, terms::comparison::pair_up},
    voting::{
        decisions::{ChangedRecord, Content, ProposalDecision, Section},
        description::{ProposalDescription, SignedValue},
    },
};

use crate::{
    assessment::warning,
    context::PageContext,
    document_view::{self, TimeLimit},
    error_page::Result,
    findings, policy,
    read_marks::sealed::SealedClauses,
    service::rules::Difference,
    terms::{Fact, Facts, facts},
    text::{escape, list, mark_change, name, phrase, segment},
};

/// Maximum size of a record's diff that is shown expanded.
const MAX_RECORD_BYTES: usize = 6000;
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

#[derive(Template)]
#[template(path = "propose/meaning.html")]
struct DescriptionView<'a> {
    words: &'a ProposalDescription,
    limit: TimeLimit,
}

#[derive(Template)]
#[template(path = "records.html")]
struct RecordsView<'a> {
    records: &'a [ChangedRecord],
    limit: TimeLimit,
}

/// Builds the page sections that describe a proposal.
pub(crate) async fn parts(decision: &ProposalDecision, visit: &PageContext) -> Result<Vec<ChangeSection>> {
    let limit = TimeLimit::start();
    let mut parts = Vec::new();
    for section in &decision.sections {
        match &section.content {
            Content::Text(text) => {
                parts.extend(text::parts(section, text, decision.details.proposal.is_open(), visit, limit).await?)
            }
            Content::Deployment(..) if section.is_detail => {}
            _ => parts.push(render(section, limit)?),
        }
    }
    parts.extend(previous::parts(&decision.details, visit, limit).await?);
    let warnings = decision
        .findings
        .iter()
        .map(|finding| format!("<p class=\"no\">{}</p>", escape(&findings::finding_sentence(finding))));
    let warnings: String = warnings.collect();
    parts.extend((!warnings.is_empty()).then(|| ChangeSection::new("Before you sign", "", Safe(warnings))));
    Ok(parts)
}

pub(crate) fn render(section: &Section, limit: TimeLimit) -> askama::Result<ChangeSection> {
    let mut note = section.note.clone();
    let terms = |facts: Vec<Fact>| Facts { facts }.render();
    let body = match &section.content {
        Content::Description(words) => DescriptionView { words, limit }.render()?,
        Content::List(items) => {
            let items = items.iter().map(|item| phrase(&item.clone().capitalized()).0);
            format!("<ul><li>{}</li></ul>", items.format("</li><li>"))
        }
        Content::Facts(facts) => {
            terms(facts.iter().map(|(label, text)| Fact { label: label.clone(), text: Safe(name(text)) }).collect())?
        }
        Content::TermChanges(changes) => {
            let marked = changes.iter().map(|change| {
                let [before, after] = change.texts(Phrase::plain);
                Fact { label: change.label.clone(), text: document_view::words(&before, &after, limit) }
            });
            terms(marked.collect())?
        }
        Content::TextChanges([Value::String(before), Value::String(after)]) => {
            let (changed, total) = text_diff::excerpts(before, after, limit);
            note = match changed.len() {
                0 => "Only the spacing or the form of the numbers differs.".to_owned(),
                count => format!("{count} of {total} clauses changed. {note}"),
            };
            document_view::excerpt_list(after, changed)
        }
        Content::TextChanges([before, after]) => document_view::difference(Some(before), Some(after), limit).changed.0,
        Content::Text(text) => text.readable().map(|data| document_view::document(data).0).unwrap_or_default(),
        Content::Rules([before, after]) => render_rules(&Difference::new(before, after)),
        Content::Policy(groups) => policy::comparison_html(groups)?.0,
        Content::Deployment(_, found) => {
            note = findings::verdict(found);
            findings::html(found)?.0
        }
        Content::Records(records) => RecordsView { records, limit }.render()?,
    };
    let mut part = ChangeSection::new(&section.title, note, Safe(body));
    if section.is_detail {
        part.rest = Some(("Show the details".to_owned(), std::mem::replace(&mut part.body, Safe(String::new()))));
    }
    Ok(part)
}

/// A constitution is source code, so it is compared line by line.
fn render_rules(difference: &Difference) -> String {
    let more = if difference.more == 0 { String::new() } else { format!(" ({} not shown)", difference.more) };
    let mut body = format!(
        "<p>Lines added: {}, removed: {}{more}.</p><pre class=\"sheet\" lang=\"\" translate=\"no\">{}</pre>",
        difference.added_lines, difference.removed_lines, difference.lines.0
    );
    for (what, names) in [
        ("can be proposed under the new rules", &difference.further),
        ("can no longer be proposed", &difference.missing),
    ] {
        let names: Vec<String> = names.iter().map(|name| format!("<code>{}</code>", escape(name))).collect();
        if !names.is_empty() {
            body += &format!("<p>{} {what}.</p>", list(&names));
        }
    }
    body
}

/// Describes the difference between two policies for a contract. Returns `None` if they are identical.
pub(crate) fn proposed_policy_part(
    contract: &str,
    before: Map<String, Value>,
    after: Map<String, Value>,
) -> Option<ChangeSection> {
    // Rendering a policy cannot fail.
    render(&Section::of_policy(contract, &before, &after)?, TimeLimit::start()).ok()
}

/// Like [`proposed_policy_part`], but also warns of mistakes in the new policy, for pages without a proposal's findings.
pub(crate) fn policy_part(
    contract: &str,
    before: Map<String, Value>,
    after: Map<String, Value>,
) -> Option<ChangeSection> {
    let mistakes = tasks::policies::lint::check_policy(&after);
    let mut part = proposed_policy_part(contract, before, after)?;
    part.body.0.extend(mistakes.iter().map(|mistake| format!("<p class=\"no\">{}</p>", escape(&warning(mistake)))));
    Some(part)
}

/// Records that the viewer has been shown the proposal's full text in these sections.
pub(crate) fn mark_shown(decision: &ProposalDecision, parts: &[ChangeSection], visit: &PageContext) {
    if !decision.details.proposal.is_open() {
        return;
    }
    for text in decision.texts() {
        if let Some(version) = &text.version {
            visit.read_state(text.draft()).mark_shown(version);
        }
    }
    for sealed in parts.iter().filter_map(|part| part.sealed.as_ref()) {
        sealed.mark_shown(visit);
    }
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

/// The purpose and terms of one version of a contract.
#[derive(PartialEq)]
pub(crate) struct StatedTerms {
    purpose: Option<Purpose>,
    terms: Value,
}

impl StatedTerms {
    /// A version without terms is equal to a version with empty terms.
    pub(crate) fn new(purpose: Option<Purpose>, terms: Option<&Value>) -> Self {
        Self { purpose, terms: terms.filter(|terms| !terms.is_null()).cloned().unwrap_or_else(|| Map::new().into()) }
    }
}

/// Returns a section that shows a contract's purpose and terms with any changes highlighted.
pub(crate) fn terms_section(before: Option<&StatedTerms>, after: &StatedTerms, names: &Names) -> Result<ChangeSection> {
    let describe = |stated: &StatedTerms| -> Vec<Fact> {
        let purpose = stated.purpose.map(crate::terms::purpose_fact);
        purpose.into_iter().chain(facts(Some(&stated.terms), None, &[], names)).collect()
    };
    let pairs = pair_up(before.map(describe).unwrap_or_default(), describe(after), |old, new| old.label == new.label);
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
    Ok(ChangeSection::new("Terms", note, Safe(Facts { facts: shown }.render()?)))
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

    fn policy(before: &Value, after: &Value) -> Option<ChangeSection> {
        let claims = |value: &Value| value.as_object().unwrap().clone();
        policy_part("trial", claims(before), claims(after))
    }

    #[test]
    fn changed_claim_is_marked_in_its_line() {
        let [one, other] = ["ab", "cd"].map(|digits| json!([digits.repeat(32)]));
        let claims =
            |host_data: &Value| json!({"x-ms-sevsnpvm-hostdata": host_data, "x-ms-sevsnpvm-is-debuggable": false});
        let changed = policy(&claims(&one), &claims(&other)).unwrap();
        assert!(changed.note.starts_with("This changes 1 of 2 requirements."), "{}", changed.note);
        let count = |mark: &str| changed.body.0.matches(mark).count();
        assert_eq!((count("<del>"), count("<ins>"), count("class=\"same\"")), (1, 1, 1));
        assert!(policy(&claims(&one), &claims(&one)).is_none());
    }

    #[test]
    fn first_policy_is_unmarked_and_removed_claim_is_marked() {
        let claims = json!({"x-ms-sevsnpvm-is-debuggable": false});
        let first = policy(&json!({}), &claims).unwrap();
        assert!(!first.body.0.contains("<ins>") && first.note.starts_with("A clean room for trial"), "{}", first.note);
        let last = policy(&claims, &json!({})).unwrap();
        assert!(
            last.body.0.contains("<del>") && last.note.ends_with("Clean rooms for trial will no longer receive keys.")
        );
    }

    #[test]
    fn added_evidence_kind_is_shown_as_alternative() {
        let before = json!({"x-ms-sevsnpvm-hostdata": ["ab".repeat(32)]});
        let mut after = before.clone();
        after["oid"] = json!(["u"]);
        let part = policy(&before, &after).unwrap();
        assert!(part.note.contains("at least one of these 2 lists"), "{}", part.note);
        let (_, added) = part.body.0.split_once("a token must meet these requirements").unwrap();
        assert!(added.contains("<ins>The token identifies this workload.</ins>"), "{}", part.body.0);
    }

    #[test]
    fn changed_terms_are_marked() {
        let [old, new] = ["2100-06-30T00:00:00Z", "2100-12-31T00:00:00Z"].map(|end| json!({ "validUntil": end }));
        let [old, new] = [old, new].map(|terms| StatedTerms::new(None, Some(&terms)));
        let part = |before: Option<&StatedTerms>| terms_section(before, &new, &Names::default()).ok().unwrap();
        let changed = part(Some(&old));
        assert!(changed.body.0.contains("<del>") && changed.body.0.contains("<ins>"), "{}", changed.body.0);
        assert_eq!(changed.body.0.matches("<ins>").count(), 1);
        assert_eq!(part(Some(&new)).note, "No changes.");
        assert!(!part(None).body.0.contains("<ins>"));
    }
}
