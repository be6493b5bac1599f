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
    catalog::{self, Described},
    compose::{USUAL_AMOUNT, USUAL_SMALLEST, chosen_tables, compose},
    dry_run::{Tried, try_out},
    new_address,
    parameters::{
        ASKER, Choice, Choices, MAX_CONDITIONS, MAX_GROUPINGS, MAX_STEPS, Source, input, round_width, select,
    },
};
use crate::{
    context::PageContext,
    drafts::{TextPages as _, free_name},
    error_page::{Refusal, Result},
    form::Form,
    page::{Frame, Section, lead_to, page},
    text::first_names,
};

/// The epsilon values offered as the charge per answer, in thousandths.
const AMOUNTS: [u64; 5] = [100, 250, 500, 1000, 2000];

/// Maximum number of a column's values that are shown as individual checkboxes.
const MAX_BOXES: usize = 12;

#[derive(Template)]
#[template(path = "questions/new.html")]
struct NewAnalysisPage<'a> {
    frame: Frame,
    contract: &'a str,
    /// URL of the contract page.
    back: String,
    /// URL of this page.
    address: String,
    /// The sentence builder's fields, or `None` if the user is writing the analysis by hand.
    gaps: Option<Gaps>,
    typed: &'a str,
    typed_parameters: &'a str,
    /// Why the current choices do not form an analysis yet.
    problem: Option<String>,
    made: Option<Made>,
}

/// A complete analysis that is ready to be signed.
struct Made {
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
struct Gaps {
    tables: Vec<Tick>,
    /// The selector for whether to count people who are in all the tables or in any of them.
    link: Option<Safe<String>>,
    conditions: Vec<Condition>,
    steps: Vec<Step>,
    groupings: Vec<Grouping>,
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

struct Tick {
    value: String,
    is_on: bool,
}

struct Condition {
    number: usize,
    column: Safe<String>,
    /// The inputs for a range's lower and upper bounds.
    range: Option<(Safe<String>, Safe<String>)>,
    /// The string values to choose from.
    texts: Vec<Tick>,
    /// Whether there are too many values for checkboxes, so a list is shown instead.
    has_list: bool,
    is_open: bool,
}

struct Step {
    table: Safe<String>,
    days: Option<Safe<String>>,
}

struct Grouping {
    number: usize,
    column: Safe<String>,
    /// The input for the width of numeric bands.
    width: Option<Safe<String>>,
    /// The groupings from which the asker can choose.
    among: Vec<Tick>,
}

/// Shows the sentence builder with the choices made so far.
pub(super) async fn show(
    visit: PageContext,
    Path(contract): Path<String>,
    Query(chosen): Query<Vec<(String, String)>>,
) -> Result {
    let service = visit.service();
    let choices = Choices::of_query(chosen);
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
        Ok(analysis) => Some(Made::new(&visit, &contract, analysis).await?),
        Err(_) => None,
    };
    let is_typed = !choices.one("text").is_empty();
    let text = match &composed {
        Ok(analysis) => analysis.text.clone(),
        Err(_) => choices.one("text").to_owned(),
    };
    let parameters = match &composed {
        Ok(analysis) if !analysis.parameters.is_empty() => {
            serde_json::to_string_pretty(&analysis.parameters).unwrap_or_default()
        }
        _ => choices.one("parameters").to_owned(),
    };
    Ok(page(&NewAnalysisPage {
        frame: visit.frame(Section::Contracts),
        contract: &contract,
        back,
        address: new_address(&contract),
        gaps: (!is_typed).then(|| Gaps::new(&choices, &tables)),
        typed: &text,
        typed_parameters: &parameters,
        problem: composed.err(),
        made,
    }))
}

impl Made {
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
            is_for_several: crate::user::present().is_some(),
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

impl Gaps {
    fn new(choices: &Choices, tables: &[Described]) -> Self {
        let chosen = chosen_tables(choices, tables);
        let sources = Source::all(&chosen);
        let link = [
            Choice::new("and", "all of these tables"),
            Choice::new("or", "at least one of these tables"),
        ];
        let has_several = chosen.len() > 1;
        let sum = columns(&sources, "nothing", |source| source.bounds().is_some());
        let summed = sources.iter().find(|source| source.full_name() == choices.one("sum"));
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
        let amount = choices.or("amount", USUAL_AMOUNT);
        Self {
            tables: tables
                .iter()
                .map(|table| Tick {
                    value: table.name.clone(),
                    is_on: chosen.iter().any(|selected| selected.name == table.name),
                })
                .collect(),
            link: has_several.then(|| select("join", "People to count", &link, choices.one("join"))),
            conditions: conditions(choices, &sources),
            steps: steps(choices, &chosen, tables),
            groupings: groupings(choices, &sources, &chosen, tables),
            sum: (sum.len() > 1).then(|| select("sum", "Column to add up", &sum, choices.one("sum"))),
            epsilon: select("amount", "Privacy budget used by each answer", &epsilons(), &amount),
            smallest: input(
                "smallest",
                "Minimum group size",
                "number",
                &choices.or("smallest", USUAL_SMALLEST),
            ),
            bounds,
        }
    }
}

/// Returns the options for the epsilon charged per answer.
fn epsilons() -> [Choice; AMOUNTS.len()] {
    let amounts = AMOUNTS.map(strict_input::amount::Amount::of_thousandths);
    amounts.map(|amount| Choice::new(amount.to_string(), format!("ε = {}", decimal(amount))))
}

/// Returns the column options, preceded by an empty option labelled `none`.
fn columns(sources: &[Source<'_>], none: &str, is_wanted: impl Fn(&Source<'_>) -> bool) -> Vec<Choice> {
    let wanted = sources.iter().filter(|source| is_wanted(source));
    let names = wanted.map(|source| Choice::new(source.full_name(), source.full_name()));
    std::iter::once(Choice::new("", none)).chain(names).collect()
}

/// Returns how many fields of a kind to show: all that are filled in, plus one empty field.
fn shown_gaps(choices: &Choices, name: &str, most: usize) -> usize {
    let is_chosen = |number: &usize| !choices.one(&format!("{name}{number}")).is_empty();
    let last = (1..=most).rev().find(is_chosen).unwrap_or_default();
    (last + 1).min(most)
}

fn conditions(choices: &Choices, sources: &[Source<'_>]) -> Vec<Condition> {
    let condition = |number: usize| {
        let field = format!("where{number}");
        let source = sources.iter().find(|source| source.full_name() == choices.one(&field));
        let range = source.map(|source| source.range());
        let value = format!("value{number}");
        let (ends, texts) = match &range {
            Some(ValueRange::Text { choices: all }) => (None, all.as_slice()),
            Some(range) => (Some(range.ends()), &[][..]),
            None => (None, &[][..]),
        };
        let kind = if matches!(range, Some(ValueRange::Date { .. })) {
            "date"
        } else {
            "number"
        };
        let end = |name: &str, label: &str, usual: &str| {
            let field = format!("{name}{number}");
            input(&field, label, kind, &choices.or(&field, usual))
        };
        let is_any = texts.iter().all(|text| !choices.has(&value, text));
        Condition {
            column: select(
                &field,
                "Column to filter by",
                &columns(sources, "any values", |_| true),
                choices.one(&field),
            ),
            range: ends.map(|(least, most)| (end("from", "From", &least), end("to", "To", &most))),
            has_list: texts.len() > MAX_BOXES,
            texts: texts
                .iter()
                .map(|text| Tick {
                    value: text.clone(),
                    is_on: is_any || choices.has(&value, text),
                })
                .collect(),
            is_open: !choices.one(&format!("open{number}")).is_empty(),
            number,
        }
    };
    (1..=shown_gaps(choices, "where", MAX_CONDITIONS))
        .map(condition)
        .collect()
}

/// Returns the fields for steps after the first. Only tables with ordered rows can be steps.
fn steps(choices: &Choices, chosen: &[&Described], tables: &[Described]) -> Vec<Step> {
    let has_order = |table: &Described| matches!(table.table.rows, Rows::Several(Some(_)));
    let [first] = chosen else {
        return Vec::new();
    };
    let others: Vec<&Described> = tables
        .iter()
        .filter(|table| table.name != first.name && has_order(table))
        .collect();
    if !has_order(first) || others.is_empty() {
        return Vec::new();
    }
    let names = others.iter().map(|table| Choice::new(&table.name, &table.name));
    let names: Vec<Choice> = std::iter::once(Choice::new("", "no more steps")).chain(names).collect();
    let step = |number: usize| {
        let field = format!("then{number}");
        let days = format!("days{number}");
        let table = choices.one(&field);
        Step {
            table: select(&field, "Next step", &names, table),
            days: (!table.is_empty()).then(|| {
                input(
                    &days,
                    "Maximum number of days between steps",
                    "number",
                    &choices.or(&days, 30),
                )
            }),
        }
    };
    let most = others.len().min(MAX_STEPS);
    (1..=shown_gaps(choices, "then", most)).map(step).collect()
}

fn groupings(choices: &Choices, sources: &[Source<'_>], chosen: &[&Described], tables: &[Described]) -> Vec<Grouping> {
    let mut names = columns(sources, "no grouping", |_| true);
    let has_all = choices.one("join") != "or" || chosen.len() < 2;
    // Grouping by presence in a table is pointless if every counted person must be in that table.
    let is_open = |table: &&Described| !has_all || chosen.iter().all(|selected| selected.name != table.name);
    let others = tables.iter().filter(is_open);
    names.extend(others.map(|table| Choice::new(&table.name, format!("in {} or not", table.name))));
    names.push(Choice::new(ASKER, "a column chosen when asking"));
    let grouping = |number: usize| {
        let field = format!("by{number}");
        let among = format!("among{number}");
        let width = format!("each{number}");
        let column = choices.one(&field);
        let source = sources.iter().find(|source| source.full_name() == column);
        let bands = source.and_then(|source| source.bounds());
        let possible = names.iter().filter(|name| !["", ASKER].contains(&name.value.as_str()));
        let tick = |name: &Choice| Tick {
            value: name.value.clone(),
            is_on: choices.has(&among, &name.value),
        };
        Grouping {
            column: select(
                &field,
                if number == 1 { "Group by" } else { "Then group by" },
                &names,
                column,
            ),
            width: bands.map(|(least, most)| {
                let usual = round_width(least, most);
                input(&width, "Group width", "number", &choices.or(&width, usual))
            }),
            among: if column == ASKER {
                possible.map(tick).collect()
            } else {
                Vec::new()
            },
            number,
        }
    };
    (1..=shown_gaps(choices, "by", MAX_GROUPINGS)).map(grouping).collect()
}

// Saving and proposing analyses.

/// The form that saves or proposes an analysis.
#[derive(Debug, Deserialize)]
pub(super) struct NewAnalysis {
    /// The name for the analysis document.
    name: String,
    /// The analysis document as the page showed it.
    analysis: String,
}

/// Proposes an analysis to its approvers, and approves it on the member's behalf if the member is one of them.
pub(super) async fn propose(visit: PageContext, Path(contract): Path<String>, Form(new): Form<NewAnalysis>) -> Result {
    if crate::user::present().is_some() {
        let why = "Save the analysis as a draft first, so that a colleague can review it before it is signed.";
        return Err(Refusal::new(StatusCode::CONFLICT, "Nothing was signed.", why));
    }
    let Some(data) = checked(&visit, &contract, &new).await? else {
        return Ok(lead_to(&TextKind::UserDocument.address(new.name.trim())));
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
    Ok(lead_to(&TextKind::UserDocument.address(&name)))
}

/// Saves an analysis as a draft, which can then be proposed from its own page.
pub(super) async fn save(visit: PageContext, Path(contract): Path<String>, Form(new): Form<NewAnalysis>) -> Result {
    if let Some(data) = checked(&visit, &contract, &new).await? {
        let name = new.name.trim().to_owned();
        let saving = visit
            .session
            .signed(|service| async move { write(&service, &contract, &name, &data).await });
        saving.await?;
    }
    Ok(lead_to(&TextKind::UserDocument.address(new.name.trim())))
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
async fn checked(visit: &PageContext, contract: &str, new: &NewAnalysis) -> Result<Option<Value>> {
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
    match try_out(&visit.site, &tables, &analysis, &analysis.usual_values()).await {
        Tried::Refused(mistake) => {
            let why = format!("Line {}: {} {}", mistake.line, mistake.text, mistake.way_out);
            Err(Refusal::invalid("Nothing was signed.", why))
        }
        Tried::Answer(_) | Tried::Missing(_) => Ok(Some(data)),
    }
}
