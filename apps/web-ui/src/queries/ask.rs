//! The page for running an approved analysis, which shows its sentence with a form field for each parameter.

use std::collections::BTreeMap;

use askama::{Template, filters::Safe};
use axum::extract::{Path, Query, State};
use client::Consent;
use http::StatusCode;
use protocol::JsonFields as _;
use serde_json::{Map, Value};
use strict_input::json::unquoted;
use tasks::{
    TextKind,
    parameters::ParameterText,
    queries::run::{RunPlan, new_run_id},
};

use super::{
    accuracy::AccuracyFacts,
    ask_url,
    budgets::Budgets,
    catalog::{self, ApprovedQuery, DescribedTable},
    inbox_items::mark_approval_seen,
    parameters::Choices,
    query::{QueryDefinition, QueryHtml as _, range_field},
    query_run_url, query_view,
    stages::Stage,
};
use crate::{
    context::PageContext,
    document_consent::ConsentFields,
    error_page::Result,
    form::{Form, PARAMETER_PREFIX, check_seen, seen},
    page::{PageLayout, Section, page, page_with, redirect_to},
    proposals::list_with_viewer,
    rich_text::RichText,
    state::Site,
    terms,
    text::{list, name},
    text_pages::TextPages as _,
    user::{ApprovalPage, FormAction, approval_page},
};

#[derive(Template)]
#[template(path = "queries/ask.html")]
struct AskPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    /// URL of the contract page.
    back: String,
    /// URL of the analysis document.
    document: String,
    address: String,
    title: String,
    /// What the analysis counts, and its margins of error and bounds.
    facts: AccuracyFacts,
    /// The analysis sentence with its form fields.
    sentence: Safe<String>,
    /// The analysis sentence without form fields, for viewers who cannot run it and for a second approver.
    words: RichText,
    /// Digest of the analysis as the page shows it.
    seen: String,
    /// A pre-generated question ID, so that resubmitting the form asks the question only once.
    id: String,
    has_places: bool,
    /// The reviewers' names, as HTML.
    reviewers: Safe<String>,
    /// A description of what the answer charges to the budgets.
    charge: String,
    /// How many more answers the budgets allow after this one, or `None` if the analysis charges nothing.
    left_after: Option<u64>,
    /// Names of the members that may ask, as HTML. Set only if the viewer is not among them.
    askers: Option<Safe<String>>,
    /// Whether enough budget remains for the answer.
    fits: bool,
    /// The URL and asker of a previous question with the same parameter values.
    before: Option<(String, String)>,
    /// The tables that have been provided again since that question read them.
    refreshed: String,
    /// ID of a previous question with the same analysis and values. The form submits it to confirm that the user has
    /// seen that question and wants to ask again.
    again: String,
    problem: Option<String>,
    /// Why the analysis currently cannot be run, as HTML.
    stopped: Option<Safe<String>>,
    /// The tables used by the analysis whose owners have withdrawn consent, as HTML. Empty if there are none.
    taken_back: Safe<String>,
    /// Whether the viewer currently consents to the analysis, or `None` if the viewer's consent is not needed.
    mine: Option<bool>,
    /// The ledger position at which the page was loaded. If consent to the analysis is withdrawn after that position,
    /// the page's form can no longer grant it (D56).
    read_at: client::Precondition,
}

/// Shows the form for running an analysis. The query string can prefill parameter values, as links from a previous
/// question do.
pub(super) async fn show(
    visit: PageContext,
    Path((contract, document)): Path<(String, String)>,
    Query(given): Query<BTreeMap<String, String>>,
) -> Result {
    let approved = query_view::find_approved(&visit, &contract, &document).await?;
    let given: Map<String, Value> = given.into_iter().map(|(name, value)| (name, value.into())).collect();
    let asked = AskPage::new(&visit, &contract, &approved, &given).await?;
    mark_approval_seen(&visit, &document);
    Ok(approval_page(&asked))
}

impl ApprovalPage for AskPage<'_> {
    fn plain_headline(&self) -> String {
        self.title.clone()
    }

    fn actions(&self) -> Vec<FormAction> {
        let mut actions = Vec::new();
        if self.stopped.is_none() && self.askers.is_none() && self.fits {
            let ask = FormAction::new(format!("{}/ask", self.address), "run this query");
            actions.push(ask.with_digest(&self.seen));
        }
        if let Some(is_on) = self.mine {
            let (verb, to) = if is_on { ("pause", "off") } else { ("resume", "on") };
            let wants = format!("{verb} an analysis in {}", self.contract);
            actions.push(FormAction::new(format!("{}/consent", self.address), &wants).with_button("to", to));
        }
        actions
    }
}

/// Returns the URL of a question form's page, with the submitted parameter values in its query string.
pub fn prefilled_run_url(form: &str, fields: &[(String, String)]) -> String {
    let page = form.strip_suffix("/ask").unwrap_or(form);
    let places = fields.iter().filter_map(|(name, value)| Some((name.strip_prefix(PARAMETER_PREFIX)?, value)));
    let query = serde_urlencoded::to_string(places.collect::<Vec<_>>()).unwrap_or_default();
    if query.is_empty() { page.to_owned() } else { format!("{page}?{query}") }
}

impl<'a> AskPage<'a> {
    async fn new(
        visit: &PageContext,
        contract: &'a str,
        approved: &ApprovedQuery,
        given: &Map<String, Value>,
    ) -> Result<Self> {
        let ApprovedQuery { document, approvers, analysis } = approved;
        let service = visit.service();
        let read_at = service.precondition(contract).await?;
        let (all, consent, tables) = tokio::join!(
            service.contract_consent(contract),
            service.document_consent(contract, document),
            catalog::tables(service, contract)
        );
        let consent = consent?;
        let me = visit.session.member_id();
        let has_stopped = |id: &str| consent.disabled_by.iter().any(|member| member == id);
        let tables = tables?;
        let budgets = Budgets::load(visit, contract, &tables).await?;
        let terms = terms::status(service, contract).await?;
        let reviewers = query_view::reviewers(terms.as_ref());
        let left = budgets.answers_left(analysis);
        let is_asker = |ids: &&Vec<String>| ids.iter().any(|id| visit.is_me(id));
        let askers = analysis.askers.as_ref().filter(|ids| !is_asker(ids));
        let tables = catalog::as_pinned(tables, &analysis.tables);
        let prefilled = valid_values(analysis, given);
        let mut usual = analysis.default_values();
        usual.extend(prefilled.clone());
        let replaced = terms.and_then(|terms| terms.replaced_by).map(|next| describe_replacement(&next));
        let all = all?;
        let sentence = analysis.sentence_with_fields(|name, range| {
            let chosen = given.get(name).or_else(|| usual.get(name)).map(unquoted).unwrap_or_default();
            range_field(range, &format!("{PARAMETER_PREFIX}{name}"), &name.replace('_', " "), &chosen)
        });
        Ok(Self {
            frame: visit.frame(Section::Contracts),
            contract,
            back: TextKind::Contract.address(contract),
            document: TextKind::UserDocument.address(document),
            address: ask_url(contract, document),
            title: analysis.title_or(document).to_owned(),
            facts: AccuracyFacts::load(&visit.site, &tables, analysis, &usual).await,
            sentence,
            words: analysis.rich_sentence(&prefilled),
            seen: seen(analysis),
            id: new_run_id(document)?,
            has_places: !analysis.parameters.is_empty(),
            reviewers: visit.list_members(&reviewers),
            charge: budgets.describe_charge(analysis),
            left_after: left.map(|left| left.saturating_sub(1)),
            askers: askers.map(|ids| visit.list_members(ids)),
            fits: left != Some(0),
            before: None,
            refreshed: String::new(),
            again: String::new(),
            problem: None,
            stopped: replaced.or_else(|| describe_withdrawn_consent(visit, &all, &consent)),
            taken_back: withdrawn_tables(analysis, &tables),
            mine: me.filter(|me| approvers.iter().any(|id| id == me)).map(|me| !has_stopped(me)),
            read_at,
        })
    }
}

/// Returns those of the `given` values that are within their parameters' ranges.
fn valid_values(analysis: &QueryDefinition, given: &Map<String, Value>) -> Map<String, Value> {
    let valid = analysis.choices().into_iter().filter_map(|(name, range)| {
        let value = range.read_field(given.text(name)?).ok()?;
        Some((name.to_owned(), value))
    });
    valid.collect()
}

/// Explains, as HTML, that the contract has been replaced by the contract `next`.
fn describe_replacement(next: &str) -> Safe<String> {
    let link = terms::link_to(next);
    Safe(format!("No queries can be run in this contract, because it has been replaced by {link}"))
}

/// Explains, as HTML, who has withdrawn consent to the whole contract or else paused the analysis.
fn describe_withdrawn_consent(visit: &PageContext, contract: &Consent, analysis: &Consent) -> Option<Safe<String>> {
    let stoppers = |consent: &Consent| list_with_viewer(&consent.disabled_by, visit);
    let words = match (stoppers(contract), stoppers(analysis)) {
        (Some(people), _) => {
            format!(
                "No queries can be run, because {people} withdrew consent, which suspends the contract. Consent can \
                 be given again on the contract page"
            )
        }
        (None, Some(people)) => format!("This analysis cannot be run, because {people} paused it"),
        (None, None) => return None,
    };
    Some(Safe(words))
}

/// Lists, as HTML, the analysis's tables that clean rooms are currently not allowed to use.
fn withdrawn_tables(analysis: &QueryDefinition, tables: &[DescribedTable]) -> Safe<String> {
    let no_values = Map::new();
    let words = analysis.source().tables_of_run(&no_values);
    let missing = tables.iter().filter(|table| !table.state.has_consent() && words.contains(table.name.as_str()));
    let names: Vec<String> = missing.map(|table| name(&table.name)).collect();
    Safe(list(&names))
}

/// Signs and submits a question.
pub(super) async fn ask(
    visit: PageContext,
    Path((contract, document)): Path<(String, String)>,
    Form(fields): Form<Vec<(String, String)>>,
) -> Result {
    let approved = query_view::find_approved(&visit, &contract, &document).await?;
    let analysis = &approved.analysis;
    let fields = Choices(fields);
    check_seen("The analysis", fields.value("seen"), analysis)?;
    let id = fields.value("id").to_owned();
    let given = analysis.parameters.keys().map(|name| {
        let typed = fields.value(&format!("{PARAMETER_PREFIX}{name}"));
        (name.clone(), Value::from(typed))
    });
    let given: Map<String, Value> = given.collect();
    let problem = match parse_parameters(analysis, &fields) {
        Ok(parameters) => {
            let plan = RunPlan::new(visit.service(), &contract, &document, parameters, Some(&id)).await?;
            if let Some(before) = plan.earlier.as_ref().filter(|before| fields.value("again") != before.id) {
                let asked = AskPage {
                    before: Some((query_run_url(&contract, &before.id), visit.names.of(&before.by).to_owned())),
                    refreshed: tasks::format_list(&plan.refreshed),
                    again: before.id.clone(),
                    ..AskPage::new(&visit, &contract, &approved, &given).await?
                };
                return Ok(page(&asked));
            }
            // Resubmitting the form is safe. The service rejects a question ID that was already used with a different
            // asker, analysis or values, so on success the ID refers to this question.
            match visit.session.signed(|service| async move { plan.apply(&service).await }).await {
                Ok(_) => return Ok(redirect_to(&query_run_url(&contract, &id))),
                // Show an error page, rather than the form again, if it is unknown whether the question was stored or
                // the user must do something else first.
                Err(why) if why.status() >= 500 || why.code().is_none() => return Err(why.into()),
                Err(why) => crate::error_page::user_message(&why),
            }
        }
        Err(why) => text_diff::sentence(&why),
    };
    let refused = AskPage { problem: Some(problem), ..AskPage::new(&visit, &contract, &approved, &given).await? };
    Ok(page_with(StatusCode::CONFLICT, &refused))
}

/// Pauses or re-enables an analysis.
pub(super) async fn consent(
    State(site): State<Site>,
    Path((contract, document)): Path<(String, String)>,
    Form(fields): Form<ConsentFields>,
) -> Result {
    fields.submit(&site, &contract, &document).await?;
    Ok(redirect_to(&ask_url(&contract, &document)))
}

/// Parses and validates the submitted parameter values.
///
/// # Errors
/// Returns a user-facing message with the parameter's name and allowed range.
fn parse_parameters(analysis: &QueryDefinition, fields: &Choices) -> Result<Map<String, Value>, String> {
    let choices = analysis.choices().into_iter().map(|(name, range)| {
        let typed = fields.value(&format!("{PARAMETER_PREFIX}{name}"));
        let value = range.read_field(typed).map_err(|why| format!("{}: {why}.", name.replace('_', " ")))?;
        Ok((name.to_owned(), value))
    });
    choices.collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn parameter_values_are_validated_before_signing() {
        let data = json!({"analysis": {"language": "people_1", "text": "people in a\nwith a.age $age_from to 99", "parameters":
            {"age_from": {"type": "integer", "least": 40, "most": 70}}}});
        let analysis = QueryDefinition::from_document(&data).unwrap();
        let typed = |value: &str| Choices(vec![(format!("{PARAMETER_PREFIX}age_from"), value.into())]);
        assert_eq!(Value::from(parse_parameters(&analysis, &typed("60")).unwrap()), json!({"age_from": 60}));
        let why = parse_parameters(&analysis, &typed("7")).unwrap_err();
        assert_eq!(why, "age from: “7” is not a whole number from 40 to 70.");
        assert!(parse_parameters(&analysis, &Choices::default()).unwrap_err().starts_with("age from: choose "));
    }

    #[test]
    fn question_url_preserves_form_values() {
        let field = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let fields = [field("seen", "ab"), field("place.age_from", "60"), field("place.town", "A & B")];
        let page = "/ui/contracts/c/analyses/a";
        assert_eq!(prefilled_run_url(&format!("{page}/ask"), &fields), format!("{page}?age_from=60&town=A+%26+B"));
        assert_eq!(prefilled_run_url(&format!("{page}/ask"), &[]), page);
    }
}
