//! The page on which a party drafts an analysis by filling in the fields of a sentence.

use askama::{Template, filters::Safe};
use axum::extract::{Path, Query};
use client::{ApproverKind, ClientError, ContractState, UserBallot, UserDraft};
use http::StatusCode;
use serde::Deserialize;
use serde_json::{Value, json};
use tabular::Rows;
use workflows::TextKind;

use super::{
    analysis::{Analysis, ValueRange},
    analysis_view,
    budgets::decimal,
    catalog::{self, DescribedTable},
    compose::{DEFAULT_AMOUNT, DEFAULT_SMALLEST_GROUP, chosen_tables, compose},
    dry_run::{DryRun, dry_run},
    new_analysis_url,
    parameters::{
        ASKER_CHOICE, Choices, ColumnRef, MAX_CONDITIONS, MAX_GROUPINGS, MAX_STEPS, SelectOption, input, round_width,
        select,
    },
};
use crate::{
    context::PageContext,
    drafts::{TextPages as _, free_name},
    error_page::{Refusal, Result},
    form::Form,
    page::{PageLayout, Section, page, redirect_to},
    text::first_names,
};

/// The epsilon values offered as the charge per answer, in thousandths.
const AMOUNTS: [u64; 5] = [100, 250, 500, 1000, 2000];

/// Maximum number of a column's values that are shown as individual checkboxes.
const MAX_CHECKBOXES: usize = 12;

#[derive(Template)]
#[template(path = "questions/new.html")]
struct NewAnalysisPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    /// URL of the contract page.
    back: String,
    /// URL of this page.
    address: String,
    /// The sentence builder's fields, or `None` if the user is writing the analysis by hand.
    gaps: Option<SentenceFields>,
    typed: &'a str,
    typed_parameters: &'a str,
    /// Why the current choices do not form an analysis yet.
    problem: Option<String>,
    made: Option<ComposedAnalysis>,
}

/// A complete analysis that is ready to be signed.
struct ComposedAnalysis {
    sentence: Safe<String>,
    shown: Safe<String>,
    /// The analysis document as JSON.
    json: String,
    name: String,
    /// The other approvers, as HTML. Empty if the viewer is the only approver.
    others: Safe<String>,
    /// Whether the viewer is one of the approvers.
    decides: bool,
    /// Whether the page is served by a team portal, where a second approver may need to review the analysis.
    is_for_several: bool,
}

/// The sentence builder's fields, rendered as HTML.
struct SentenceFields {
    tables: Vec<CheckboxField>,
    /// The selector for whether to count people who are in all the tables or in any of them.
    link: Option<Safe<String>>,
    conditions: Vec<Condition>,
    steps: Vec<Step>,
    groupings: Vec<GroupingFields>,
    sum: Option<Safe<String>>,
    /// The bounds on each person's contribution to the sum.
    bounds: Option<BoundFields>,
    epsilon: Safe<String>,
    smallest: Safe<String>,
}

/// The form fields for the bounds of a sum.
struct BoundFields {
    /// The column to which the bounds apply.
    column: String,
    is_total: bool,
    /// A warning about the per-row limits on the summed column.
    row_cuts: Option<String>,
    from: Safe<String>,
    to: Safe<String>,
}

struct CheckboxField {
    value: String,
    is_on: bool,
}

struct Condition {
    number: usize,
    column: Safe<String>,
    /// The inputs for a range's lower and upper bounds.
    range: Option<(Safe<String>, Safe<String>)>,
    /// The string values to choose from.
    texts: Vec<CheckboxField>,
    /// Whether there are too many values for checkboxes, so a list is shown instead.
    has_list: bool,
    is_open: bool,
}

struct Step {
    table: Safe<String>,
    days: Option<Safe<String>>,
}

struct GroupingFields {
    number: usize,
    column: Safe<String>,
    /// The input for the width of numeric bands.
    width: Option<Safe<String>>,
    /// The groupings from which the asker can choose.
    among: Vec<CheckboxField>,
}

/// Shows the sentence builder with the choices made so far.
pub(super) async fn show(
    visit: PageContext,
    Path(contract): Path<String>,
    Query(chosen): Query<Vec<(String, String)>>,
) -> Result {
    let service = visit.service();
    let choices = Choices::from_query(chosen);
    let tables = catalog::tables(service, &contract).await?;
    let back = TextKind::Contract.address(&contract);
    if tables.is_empty() {
        let why = "An analysis needs at least one table. Parties can add tables on the contract page.";
        return Err(Refusal::new(
            StatusCode::CONFLICT,
            "This contract has no tables yet.",
            why,
        ));
    }
    let composed = compose(&choices, &tables);
    let made = match &composed {
        Ok(analysis) => Some(ComposedAnalysis::new(&visit, &contract, analysis).await?),
        Err(_) => None,
    };
    let is_typed = !choices.value("text").is_empty();
    let text = match &composed {
        Ok(analysis) => analysis.text.clone(),
        Err(_) => choices.value("text").to_owned(),
    };
    let parameters = match &composed {
        Ok(analysis) if !analysis.parameters.is_empty() => {
            serde_json::to_string_pretty(&analysis.parameters).unwrap_or_default()
        }
        _ => choices.value("parameters").to_owned(),
    };
    Ok(page(&NewAnalysisPage {
        frame: visit.frame(Section::Contracts),
        contract: &contract,
        back,
        address: new_analysis_url(&contract),
        gaps: (!is_typed).then(|| SentenceFields::new(&choices, &tables)),
        typed: &text,
        typed_parameters: &parameters,
        problem: composed.err(),
        made,
    }))
}

impl ComposedAnalysis {
    async fn new(visit: &PageContext, contract: &str, analysis: &Analysis) -> Result<Self> {
        let data = json!({ "analysis": analysis });
        let service = visit.service();
        let title = title(analysis);
        let (shown, name, approvers) = tokio::join!(
            analysis_view::html(visit, contract, analysis),
            free_name(TextKind::UserDocument, &title, &title, service),
            service.usual_approvers(contract, &data)
        );
        let approvers = approvers?;
        let me = visit.session.member_id();
        let is_me = |id: &str| me == Some(id);
        let others = approvers.iter().filter(|approver| !is_me(&approver.id));
        let others: Vec<String> = others.map(|approver| visit.names.of(&approver.id).to_owned()).collect();
        Ok(Self {
            sentence: analysis.sentence(&serde_json::Map::new()),
            shown: shown?,
            json: data.to_string(),
            name: name?,
            decides: approvers.iter().any(|approver| is_me(&approver.id)),
            others: first_names(&others, "/ui/members"),
            is_for_several: crate::user::current_user().is_some(),
        })
    }
}

/// Derives a title from an analysis's tables and groupings, for use in its suggested name.
fn title(analysis: &Analysis) -> String {
    let lines = analysis.text.lines().filter_map(|line| {
        let (first, rest) = line.split_once(' ')?;
        match first {
            "people" => rest.strip_prefix("in "),
            "by" => rest.rsplit('.').next(),
            _ => None,
        }
    });
    lines.collect::<Vec<_>>().join(" by ").replace('$', "")
}

impl SentenceFields {
    fn new(choices: &Choices, tables: &[DescribedTable]) -> Self {
        let chosen = chosen_tables(choices, tables);
        let sources = ColumnRef::all(&chosen);
        let link = [
            SelectOption::new("and", "all of these tables"),
            SelectOption::new("or", "at least one of these tables"),
        ];
        let has_several = chosen.len() > 1;
        let sum = columns(&sources, "nothing", |source| source.bounds().is_some());
        let summed = sources.iter().find(|source| source.full_name() == choices.value("sum"));
        let bounds = summed.filter(|source| source.bounds().is_some()).map(|source| {
            let (from, to) = source.sum_bounds(choices);
            BoundFields {
                column: source.full_name(),
                is_total: source.is_total(),
                row_cuts: source.row_cuts().warning(),
                from: input("sum_from", "Lower bound per person", "number", &from),
                to: input("sum_to", "Upper bound per person", "number", &to),
            }
        });
        let amount = choices.value_or("amount", DEFAULT_AMOUNT);
        Self {
            tables: tables
                .iter()
                .map(|table| CheckboxField {
                    value: table.name.clone(),
                    is_on: chosen.iter().any(|selected| selected.name == table.name),
                })
                .collect(),
            link: has_several.then(|| select("join", "People to count", &link, choices.value("join"))),
            conditions: conditions(choices, &sources),
            steps: steps(choices, &chosen, tables),
            groupings: groupings(choices, &sources, &chosen, tables),
            sum: (sum.len() > 1).then(|| select("sum", "Column to add up", &sum, choices.value("sum"))),
            epsilon: select("amount", "Privacy budget used by each answer", &epsilons(), &amount),
            smallest: input(
                "smallest",
                "Minimum group size",
                "number",
                &choices.value_or("smallest", DEFAULT_SMALLEST_GROUP),
            ),
            bounds,
        }
    }
}

/// Returns the options for the epsilon charged per answer.
fn epsilons() -> [SelectOption; AMOUNTS.len()] {
    let amounts = AMOUNTS.map(strict_input::amount::Amount::from_thousandths);
    amounts.map(|amount| SelectOption::new(amount.to_string(), format!("ε = {}", decimal(amount))))
}

/// Returns the column options, preceded by an empty option labelled `none`.
fn columns(sources: &[ColumnRef<'_>], none: &str, is_wanted: impl Fn(&ColumnRef<'_>) -> bool) -> Vec<SelectOption> {
    let wanted = sources.iter().filter(|source| is_wanted(source));
    let names = wanted.map(|source| SelectOption::new(source.full_name(), source.full_name()));
    std::iter::once(SelectOption::new("", none)).chain(names).collect()
}

/// Returns how many fields of a kind to show: all that are filled in, plus one empty field.
fn visible_field_count(choices: &Choices, name: &str, most: usize) -> usize {
    let is_chosen = |number: &usize| !choices.value(&format!("{name}{number}")).is_empty();
    let last = (1..=most).rev().find(is_chosen).unwrap_or_default();
    (last + 1).min(most)
}

fn conditions(choices: &Choices, sources: &[ColumnRef<'_>]) -> Vec<Condition> {
    let condition = |number: usize| {
        let field = format!("where{number}");
        let source = sources
            .iter()
            .find(|source| source.full_name() == choices.value(&field));
        let range = source.map(|source| source.range());
        let value = format!("value{number}");
        let (ends, texts) = match &range {
            Some(ValueRange::Text { choices: all }) => (None, all.as_slice()),
            Some(range) => (Some(range.bounds()), &[][..]),
            None => (None, &[][..]),
        };
        let kind = if matches!(range, Some(ValueRange::Date { .. })) {
            "date"
        } else {
            "number"
        };
        let end = |name: &str, label: &str, usual: &str| {
            let field = format!("{name}{number}");
            input(&field, label, kind, &choices.value_or(&field, usual))
        };
        let is_any = texts.iter().all(|text| !choices.has(&value, text));
        Condition {
            column: select(
                &field,
                "Column to filter by",
                &columns(sources, "any values", |_| true),
                choices.value(&field),
            ),
            range: ends.map(|(least, most)| (end("from", "From", &least), end("to", "To", &most))),
            has_list: texts.len() > MAX_CHECKBOXES,
            texts: texts
                .iter()
                .map(|text| CheckboxField {
                    value: text.clone(),
                    is_on: is_any || choices.has(&value, text),
                })
                .collect(),
            is_open: !choices.value(&format!("open{number}")).is_empty(),
            number,
        }
    };
    (1..=visible_field_count(choices, "where", MAX_CONDITIONS))
        .map(condition)
        .collect()
}

/// Returns the form fields for the follow-up steps of a funnel query. The result is empty unless exactly one table is
/// selected. Only tables whose rows are ordered can be steps.
fn steps(choices: &Choices, chosen: &[&DescribedTable], tables: &[DescribedTable]) -> Vec<Step> {
    let has_order = |table: &DescribedTable| matches!(table.table.rows, Rows::Several(Some(_)));
    let [first] = chosen else {
        return Vec::new();
    };
    let others: Vec<&DescribedTable> = tables
        .iter()
        .filter(|table| table.name != first.name && has_order(table))
        .collect();
    if !has_order(first) || others.is_empty() {
        return Vec::new();
    }
    let names = others.iter().map(|table| SelectOption::new(&table.name, &table.name));
    let names: Vec<SelectOption> = std::iter::once(SelectOption::new("", "no more steps"))
        .chain(names)
        .collect();
    let step = |number: usize| {
        let field = format!("then{number}");
        let days = format!("days{number}");
        let table = choices.value(&field);
        Step {
            table: select(&field, "Next step", &names, table),
            days: (!table.is_empty()).then(|| {
                input(
                    &days,
                    "Maximum number of days between steps",
                    "number",
                    &choices.value_or(&days, 30),
                )
            }),
        }
    };
    let most = others.len().min(MAX_STEPS);
    (1..=visible_field_count(choices, "then", most)).map(step).collect()
}

fn groupings(
    choices: &Choices,
    sources: &[ColumnRef<'_>],
    chosen: &[&DescribedTable],
    tables: &[DescribedTable],
) -> Vec<GroupingFields> {
    let mut names = columns(sources, "no grouping", |_| true);
    let has_all = choices.value("join") != "or" || chosen.len() < 2;
    // Grouping by presence in a table is pointless if every counted person must be in that table.
    let is_open = |table: &&DescribedTable| !has_all || chosen.iter().all(|selected| selected.name != table.name);
    let others = tables.iter().filter(is_open);
    names.extend(others.map(|table| SelectOption::new(&table.name, format!("in {} or not", table.name))));
    names.push(SelectOption::new(ASKER_CHOICE, "a column chosen when asking"));
    let grouping = |number: usize| {
        let field = format!("by{number}");
        let among = format!("among{number}");
        let width = format!("each{number}");
        let column = choices.value(&field);
        let source = sources.iter().find(|source| source.full_name() == column);
        let bands = source.and_then(|source| source.bounds());
        let possible = names
            .iter()
            .filter(|name| !["", ASKER_CHOICE].contains(&name.value.as_str()));
        let tick = |name: &SelectOption| CheckboxField {
            value: name.value.clone(),
            is_on: choices.has(&among, &name.value),
        };
        GroupingFields {
            column: select(
                &field,
                if number == 1 { "Group by" } else { "Then group by" },
                &names,
                column,
            ),
            width: bands.map(|(least, most)| {
                let usual = round_width(least, most);
                input(&width, "Group width", "number", &choices.value_or(&width, usual))
            }),
            among: if column == ASKER_CHOICE {
                possible.map(tick).collect()
            } else {
                Vec::new()
            },
            number,
        }
    };
    (1..=visible_field_count(choices, "by", MAX_GROUPINGS))
        .map(grouping)
        .collect()
}

// Saving and proposing analyses.

#[derive(Debug, Deserialize)]
pub(super) struct NewAnalysis {
    /// The name for the analysis document.
    name: String,
    /// The analysis document as the page showed it.
    analysis: String,
}

/// Proposes an analysis to its approvers, and approves it on the member's behalf if the member is one of them.
pub(super) async fn propose(visit: PageContext, Path(contract): Path<String>, Form(new): Form<NewAnalysis>) -> Result {
    if crate::user::current_user().is_some() {
        let why = "Save the analysis as a draft first, so that a colleague can review it before it is signed.";
        return Err(Refusal::new(StatusCode::CONFLICT, "Nothing was signed.", why));
    }
    let Some(data) = validate_new_analysis(&visit, &contract, &new).await? else {
        return Ok(redirect_to(&TextKind::UserDocument.address(new.name.trim())));
    };
    let name = new.name.trim().to_owned();
    let written = name.clone();
    let me = visit.session.member_id().map(str::to_owned);
    let signing = visit.session.signed(|service| async move {
        write(&service, &contract, &written, &data).await?;
        let document = service.user_document(&written).await?;
        let approvers = service.usual_approvers(&contract, &data).await?;
        let proposal = service.propose_user_document(&document, &approvers).await?;
        let decides = |id: &String| {
            approvers
                .iter()
                .any(|approver| approver.kind == ApproverKind::Member && approver.id == *id)
        };
        if me.as_ref().is_some_and(decides) {
            // The proposal exists even if this approval fails. Its page then prompts for the approval.
            let decided = service.decide_user_proposal(&proposal, UserBallot::Accepted).await;
            decided.map_or_else(
                |why| tracing::warn!(%why, "failed to record the proposer's approval"),
                drop,
            );
        }
        Ok(())
    });
    signing.await?;
    Ok(redirect_to(&TextKind::UserDocument.address(&name)))
}

/// Saves an analysis as a draft, which can then be proposed from its own page.
pub(super) async fn save(visit: PageContext, Path(contract): Path<String>, Form(new): Form<NewAnalysis>) -> Result {
    if let Some(data) = validate_new_analysis(&visit, &contract, &new).await? {
        let name = new.name.trim().to_owned();
        let saving = visit
            .session
            .signed(|service| async move { write(&service, &contract, &name, &data).await });
        saving.await?;
    }
    Ok(redirect_to(&TextKind::UserDocument.address(new.name.trim())))
}

/// Writes the draft, unless a previous attempt already did.
async fn write(service: &client::Service, contract: &str, name: &str, data: &Value) -> client::Result<()> {
    let is_written = match service.user_document(name).await {
        Ok(document) => document.data == *data && document.state == ContractState::Draft,
        Err(ClientError::Refused { status: 404, .. }) => false,
        Err(why) => return Err(why),
    };
    if is_written {
        return Ok(());
    }
    let draft = UserDraft {
        contract,
        data: data.clone(),
        ..UserDraft::default()
    };
    service.put_user_document(name, &draft).await.map(drop)
}

/// Validates a new analysis and returns its document data. Returns `None` if a duplicate submission has already
/// proposed it.
async fn validate_new_analysis(visit: &PageContext, contract: &str, new: &NewAnalysis) -> Result<Option<Value>> {
    let service = visit.service();
    let analysis = analysis_view::parse(&new.analysis)?;
    let data = json!({ "analysis": analysis });
    let name = new.name.trim();
    match service.user_document(name).await {
        Ok(document) if document.data == data && document.state != ContractState::Draft => return Ok(None),
        Ok(document) if document.data != data => {
            let why = format!(
                "A document named {name} already exists. Go back and choose a different name for the analysis."
            );
            return Err(Refusal::new(StatusCode::CONFLICT, "Nothing was signed.", why));
        }
        Ok(_) | Err(ClientError::Refused { status: 404, .. }) => {}
        Err(why) => return Err(why.into()),
    }
    let tables = catalog::tables(service, contract).await?;
    // Try the analysis on synthetic data now, because its text cannot be changed once it is accepted.
    match dry_run(&visit.site, &tables, &analysis, &analysis.default_values()).await {
        DryRun::Refused(mistake) => {
            let why = format!("Line {}: {} {}", mistake.line, mistake.text, mistake.way_out);
            Err(Refusal::invalid("Nothing was signed.", why))
        }
        DryRun::Answer(_) | DryRun::Missing(_) => Ok(Some(data)),
    }
}
