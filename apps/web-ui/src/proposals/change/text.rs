//! Shows the contracts, documents and constitution in a proposal, each compared with the text that it replaces.

use askama::filters::Safe;
use client::{Action, ClientError, DraftId, Names, Service, Write, sealed_commitment};
use protocol::{JsonFields as _, tables::CONTRACT_TERMS, terms::key::REPLACES};
use serde_json::{Value, json};
use workflows::{TextKind, check::unless_refused, draft_history::load_history, purpose::Purpose};

use super::{ChangeSection, key};
use crate::{
    document_view::{self, TimeLimit},
    error_page::Result,
    proposals::{change, details::ProposalDetails},
    read_marks::{
        LastRead,
        sealed::{SealedChanges, SealedClauses},
    },
    service::rules::Difference,
    state::Site,
    text::{escape, list, segment},
    text_pages::TextPages as _,
};

/// Maximum size of the unchanged clauses shown. For longer text, they are available on the contract's or document's own
/// page.
const MAX_REST_BYTES: usize = 40_000;

/// A contract, document or constitution contained in a proposal.
pub(super) struct ProposedText {
    title: &'static str,
    /// The table and key of the record that will hold the text once it is accepted.
    record: (&'static str, Option<String>),
    /// The accepted contract that this contract replaces.
    replaces: Option<String>,
    /// The terms in force for that contract, while the proposal is open. The dry run cannot supply them, because the
    /// proposer can make it fail.
    replaced_terms: Option<Value>,
    before: Option<Value>,
    /// The version that the viewer last read, if it differs from the proposed version.
    read: Option<LastRead>,
    /// For sealed text, its clauses and the changes since the viewer last saw it.
    sealed: Option<(SealedClauses, Option<SealedChanges>)>,
    /// The URL of the draft's page, and the proposed version.
    version: Option<(String, String)>,
    /// The proposed text, or `None` if it is sealed and the viewer is not a party.
    after: Option<Value>,
    terms: Option<Value>,
    purpose: Option<Purpose>,
    /// The purpose of the contract that this contract replaces.
    replaced_purpose: Option<Purpose>,
}

/// Loads the text in a proposal's actions, along with the text being replaced.
pub(super) async fn load(
    details: &ProposalDetails,
    site: &Site,
    service: &Service,
) -> Result<Vec<ProposedText>, ClientError> {
    let mut texts = Vec::new();
    for action in &details.actions {
        let Some(mut text) = read(action, details.proposal.is_open(), service).await? else {
            continue;
        };
        if let Some(draft) = draft(action).filter(|_| details.proposal.is_open()) {
            let past = load_history(draft.id, service).await?;
            text.read = site.readings().for_draft(draft.id, service).last_read(&past, draft.version).await?;
            text.sealed = sealed_contract_id(action).zip(text.after.as_ref()).map(|(contract, after)| {
                let sealed = SealedClauses::new(contract, after);
                let unread = sealed.unread(site.agent(), service, after);
                (sealed, unread)
            });
            text.version = Some((draft.address, draft.version.to_owned()));
        }
        texts.push(text);
    }
    Ok(texts)
}

/// The draft that an action proposes.
struct ProposedDraft<'a> {
    id: DraftId<'a>,
    version: &'a str,
    /// URL of the draft's page.
    address: String,
}

fn draft(action: &Action) -> Option<ProposedDraft<'_>> {
    let args = action.args.as_ref()?;
    let text = |value: &'static str| args.text(value);
    let (id, whole, address) = match action.name.as_str() {
        "set_contract" => {
            let id = text("contractId")?;
            (DraftId::Contract(id), args.get("contract")?, TextKind::Contract.address(id))
        }
        "set_member_document" => {
            let id = text("documentId")?;
            let whole = args.get("document")?;
            let contract = whole.text("contractId")?;
            (DraftId::MemberDocument { contract, id }, whole, TextKind::Document.address(id))
        }
        _ => return None,
    };
    Some(ProposedDraft { id, version: whole.text("version")?, address })
}

/// Returns the contract's name if the action proposes a sealed contract.
fn sealed_contract_id(action: &Action) -> Option<&str> {
    let args = action.args.as_ref().filter(|_| action.name == "set_contract")?;
    sealed_commitment(args.get("contract")?.get("data")?)?;
    args.text("contractId")
}

/// Records that the viewer has been shown the draft versions in a proposal.
pub(super) fn mark_shown(details: &ProposalDetails, site: &Site, service: &Service) {
    for draft in details.actions.iter().filter_map(draft) {
        site.readings().for_draft(draft.id, service).mark_shown(draft.version);
    }
}

/// Returns whether an action sets a contract, a member document or the constitution.
pub(super) fn has_text(action: &Action) -> bool {
    matches!(action.name.as_str(), "set_contract" | "set_member_document" | "set_constitution")
}

async fn read(action: &Action, is_open: bool, service: &Service) -> Result<Option<ProposedText>, ClientError> {
    let Some(args) = action.args.as_ref().filter(|_| has_text(action)) else {
        return Ok(None);
    };
    let id = |name: &str| args.text(name).map(str::to_owned);
    let data = |name: &str| args.get(name).and_then(|argument| argument.get("data")).cloned().unwrap_or_default();
    let text = |title, record, before, after| ProposedText {
        title,
        record,
        replaces: None,
        replaced_terms: None,
        before,
        read: None,
        sealed: None,
        version: None,
        after,
        terms: None,
        purpose: None,
        replaced_purpose: None,
    };
    Ok(Some(match action.name.as_str() {
        "set_contract" => {
            let id = id("contractId").unwrap_or_default();
            let terms = args.get("contract").and_then(|contract| contract.get("terms"));
            let replaces = terms.and_then(|terms| terms.text(REPLACES));
            let mut before = match replaces {
                Some(earlier) => unseal(earlier, service.contract(earlier).await?.data, service).await?,
                None => None,
            };
            let status = match replaces.filter(|_| is_open) {
                Some(earlier) => unless_refused(service.contract_terms(earlier).await)?,
                None => None,
            };
            let mut after = unseal(&id, data("contract"), service).await?;
            let take_purpose = |text: &mut Option<Value>| TextKind::Contract.take_purpose(text.as_mut()?);
            let purpose = take_purpose(&mut after);
            // A viewer who cannot read the new text cannot tell whether it drops the purpose.
            let replaced_purpose = take_purpose(&mut before).filter(|_| after.is_some());
            let record = ("accepted_contracts", Some(id));
            let terms = Some(terms.cloned().unwrap_or_default());
            let replaces = replaces.map(str::to_owned);
            ProposedText {
                replaces,
                replaced_terms: status.map(|status| status.terms.map_or_else(|| json!({}), |terms| json!(terms))),
                terms,
                purpose,
                replaced_purpose,
                ..text("The text", record, before, after)
            }
        }
        "set_member_document" => {
            text("The document", ("accepted_member_documents", id("documentId")), None, Some(data("document")))
        }
        // Skip a decided proposal that sets the constitution, because the constitution that it replaced is no longer
        // available for comparison.
        _ if !is_open => return Ok(None),
        _ => {
            let before = Some(Value::String(service.constitution().await?));
            text("The rules", ("constitution", None), before, args.get("constitution").cloned())
        }
    }))
}

/// Returns a contract's text. Sealed text is fetched and verified against the commitment in `data`, and is `None` if
/// the viewer is not a party.
async fn unseal(contract: &str, data: Value, service: &Service) -> Result<Option<Value>, ClientError> {
    if sealed_commitment(&data).is_none() {
        return Ok(Some(data));
    }
    match service.sealed_text(contract).await {
        Ok(text) => Ok(Some(text.open(contract, &data)?.data)),
        Err(ClientError::Refused { status: 401 | 403 | 404, .. }) => Ok(None),
        Err(other) => Err(other),
    }
}

/// Returns a section for a new constitution. It is source code, so it is compared line by line.
fn constitution_section(before: Option<&Value>, after: &Value) -> ChangeSection {
    let text = |value: Option<&Value>| value.and_then(Value::as_str).unwrap_or_default().to_owned();
    let difference = Difference::new(&text(before), &text(Some(after)));
    let mut body = format!("<pre class=\"sheet\" lang=\"\" translate=\"no\">{}</pre>", difference.lines.0);
    for (what, names) in [
        ("can be proposed under the new rules", &difference.further),
        ("can no longer be proposed", &difference.missing),
    ] {
        let names: Vec<String> = names.iter().map(|name| format!("<code>{}</code>", escape(name))).collect();
        if !names.is_empty() {
            body += &format!("<p>{} {what}.</p>", list(&names));
        }
    }
    let more = if difference.more == 0 { String::new() } else { format!(" ({} not shown)", difference.more) };
    let added = difference.added_lines;
    let removed = difference.removed_lines;
    let lines = if added == 1 { "line" } else { "lines" };
    let note = format!(
        "{added} {lines} added, {removed} removed{more}. The rules (the constitution) determine who can do what."
    );
    ChangeSection::new("The rules", note, Safe(body))
}

impl ProposedText {
    /// Returns the key of the record that will hold the text.
    pub(super) fn id(&self) -> Option<&str> {
        self.record.1.as_deref()
    }

    /// Returns the sections for this text: first the changes since the viewer last read it, then the differences from
    /// the text that it replaces.
    pub(super) fn parts(&self, limit: TimeLimit) -> Vec<ChangeSection> {
        let Some(after) = &self.after else {
            let body = Safe("<p>Only the parties and their clean rooms can read this text.</p>".to_owned());
            return vec![ChangeSection::new(self.title, "Sealed", body)];
        };
        let mut parts: Vec<ChangeSection> = self.since_read(after, limit).into_iter().collect();
        let has_read = !parts.is_empty();
        match &self.before {
            Some(before) if self.record.0 == "constitution" => parts.push(constitution_section(Some(before), after)),
            Some(before) if has_read => {
                let compared = self.part(before, after, "", limit);
                let title = format!("Compared with {}", self.replaces.as_deref().unwrap_or("the current text"));
                parts.push(ChangeSection { title, ..compared });
            }
            Some(before) => {
                let mut part = self.part(before, after, "", limit);
                // State which contract the highlighted changes are relative to.
                if let Some(replaced) = &self.replaces {
                    part.note = format!("Compared with {replaced}: {}", part.note);
                }
                parts.push(part);
            }
            None if has_read => {}
            None => parts.push(ChangeSection::new(self.title, "", document_view::document(after))),
        }
        if let Some(part) = parts.first_mut() {
            part.body.0 += &self.links().unwrap_or_default();
            part.sealed = self.sealed.as_ref().map(|(sealed, _)| sealed.clone());
        }
        parts
    }

    /// Highlights the changes since the viewer last read this text. Returns `None` on the first reading.
    fn since_read(&self, after: &Value, limit: TimeLimit) -> Option<ChangeSection> {
        if let Some(read) = self.read.as_ref().filter(|read| read.has_text()) {
            let since = format!(" since {}", read.since());
            return Some(self.part(&read.draft.data, after, &since, limit));
        }
        let (_, unread) = self.sealed.as_ref()?;
        let unread = unread.as_ref()?;
        Some(ChangeSection::new(self.title, unread.summary(), Safe(unread.text.html.0.clone())))
    }

    /// Returns links to the full text and to the draft's version comparison.
    fn links(&self) -> Option<String> {
        let (address, version) = self.version.as_ref()?;
        let right = segment(version);
        let left = self.read.as_ref().map(|read| format!("&amp;left={}", segment(&read.draft.version)));
        Some(format!(
            "<p class=\"note\"><a href=\"{address}\">Read the full text</a> · <a \
             href=\"{address}/versions?right={right}{}\">Compare versions</a></p>",
            left.unwrap_or_default()
        ))
    }

    /// Returns a section that compares two versions of the text. `since` is appended to the sentence that counts the
    /// changes.
    fn part(&self, before: &Value, after: &Value, since: &str, limit: TimeLimit) -> ChangeSection {
        let difference = document_view::difference(Some(before), Some(after), limit);
        let changes = difference.changes;
        let total = difference.total;
        let units = if after.is_string() { "clauses" } else { "lines" };
        let note = match (changes, since) {
            (0, "") => "No changes.".to_owned(),
            (0, since) => format!("Unchanged{since}"),
            (_, "") => difference.summary(after),
            (_, since) => document_view::format_change_count(changes, total, units) + since,
        };
        if changes == 0 {
            return ChangeSection::new(self.title, note, document_view::document(after));
        }
        let rest = difference.rest.filter(|rest| rest.0.len() <= MAX_REST_BYTES);
        let heading = match total.saturating_sub(changes) {
            1 => "Show the unchanged text".to_owned(),
            same => format!("Show {same} unchanged {units}"),
        };
        ChangeSection {
            rest: rest.map(|rest| (heading, rest)),
            ..ChangeSection::new(self.title, note, difference.changed)
        }
    }

    /// Returns a warning section if a sealed contract could not be deployed once accepted. The general action checks
    /// cover unsealed contracts, but see only the digest of sealed text.
    pub(super) fn deployment_warning(&self, is_open: bool) -> Option<ChangeSection> {
        let after = self.after.as_ref().filter(|_| is_open && self.sealed.is_some())?;
        let why = deployment::mistake(after)?;
        let body = format!("<p class=\"no\">{}.</p>", escape(&why));
        Some(ChangeSection::new(
            "This contract cannot be deployed",
            "The text cannot be changed once the contract is accepted",
            Safe(body),
        ))
    }

    /// Returns a short HTML overview of a proposed contract, shown next to its terms: a table of contents that links to
    /// the full text, followed by `risks`.
    pub(super) fn brief(&self, risks: &Safe<String>) -> Option<String> {
        let (address, _) = self.version.as_ref().filter(|_| self.terms.is_some())?;
        let text = self.after.as_ref().and_then(Value::as_str).unwrap_or_default();
        let headings = document_view::headings(text, address)
            .map(|Safe(headings)| format!("<nav class=\"about\" aria-label=\"Contents\">{headings}</nav>"));
        Some(headings.unwrap_or_default() + &format!("<p class=\"risks\">{risks}</p>"))
    }

    /// Returns the sections for a contract's terms: first the changes since the viewer last read them, then the
    /// differences from the contract being replaced.
    pub(super) fn terms(&self, details: &ProposalDetails, names: &Names) -> Result<Vec<ChangeSection>> {
        let Some(after) = &self.terms else {
            return Ok(Vec::new());
        };
        let after = Some(after).filter(|terms| !terms.is_null());
        let mut parts = Vec::new();
        if let Some(read) = &self.read {
            let none = Value::Object(serde_json::Map::new());
            let before = read.draft.terms.as_ref().unwrap_or(&none);
            let after = after.unwrap_or(&none);
            let mut part =
                change::contract_section("Terms", Some((read.purpose, before)), (self.purpose, Some(after)), names)?;
            part.note = if before == after && read.purpose == self.purpose {
                format!("Unchanged since {}", read.since())
            } else {
                format!("Changes since {} are highlighted", read.since())
            };
            parts.push(part);
        }
        let earlier = details.writes().iter().find(|write| {
            write.table == CONTRACT_TERMS && key(write).is_some() && key(write) == self.replaces.as_deref()
        });
        let recorded = earlier.and_then(|write| write.before.as_ref()?.get("terms"));
        let before = self.replaced_terms.as_ref().or(recorded);
        let title = match (&self.replaces, parts.is_empty()) {
            (Some(replaced), false) if before.is_some() => format!("Terms compared with {replaced}"),
            (_, false) => return Ok(parts),
            (_, true) if details.actions.len() == 1 => "Terms".to_owned(),
            (_, true) => "Contract terms".to_owned(),
        };
        let before = before.map(|before| (self.replaced_purpose, before));
        parts.push(change::contract_section(&title, before, (self.purpose, after), names)?);
        Ok(parts)
    }

    /// Returns whether a ledger write in the proposal's preview is already explained by this text's sections, because
    /// it stores the text or its terms, or ends the contract being replaced.
    pub(super) fn covers(&self, write: &Write) -> bool {
        let Some(table) = write.table.strip_prefix("public:ccf.gov.") else {
            return false;
        };
        let is_terms = write.table == CONTRACT_TERMS
            && key(write).is_some_and(|key| [self.id(), self.replaces.as_deref()].contains(&Some(key)));
        (table, key(write)) == (self.record.0, self.id()) || is_terms
    }
}
