//! The page for a single result, and the handlers for a reviewer's signed decision.

use askama::{Template, filters::Safe};
use axum::{
    extract::{Path, Query},
    response::IntoResponse as _,
};
use client::{ChangeKind, CleanRoomResult, ResultState, ReviewNotes};
use http::StatusCode;
use protocol::jobs::OutputStore;
use serde::Deserialize;
use tasks::{
    jobs::output::readers_after_approval,
    results::{ResultVerdict, is_opened_by_approval},
};

use super::{
    ResultView, closed,
    open::MAX_FILE_BYTES,
    result_url,
    run::{OutputView, RunDetails},
};
use crate::{
    context::{ContractContext, PageContext, PartContext},
    error_page::Result,
    form::Form,
    jobs::summary::JobStep,
    page::{PageLayout, Section, page_with, redirect_to, render, render_part},
    polling::{self, PollQuery},
    queries::{
        AnsweredRun, SqlView,
        answer::{AnswerOptions, interactive_html},
        run_for_result,
    },
    rich_text::RichText,
    text::segment,
    user::{ApprovalPage, FormAction, FormSection, approval_page},
};

/// A decision that could not be signed, used to refill the form.
struct FailedDecision {
    decision: ResultVerdict,
    reason: String,
    message: String,
    why: String,
}

/// A result's description, the form for opening it, and the forms for approving or rejecting it.
#[derive(Template)]
#[template(path = "results/answers.html")]
struct ReviewPanel<'a> {
    shown: &'a ResultView,
    /// URL of the result's page.
    address: String,
    form_token: &'a str,
    /// The other reviewers' decisions, as a live fragment.
    decided: Safe<String>,
    /// The decrypted answer or job output, if the viewer has opened it.
    answer: Option<Safe<String>>,
    /// The SQL of an opened answer.
    sql: Option<SqlView>,
    attempt: Option<FailedDecision>,
}

#[derive(Template)]
#[template(path = "results/decided.html")]
struct DecidedResult<'a> {
    shown: &'a ResultView,
    /// URL of the result's page, offered as a reload link if the actions available to the member have changed since the
    /// page was rendered.
    changed: Option<String>,
}

#[derive(Template)]
#[template(path = "results/one.html")]
struct OneResultPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    shown: &'a ResultView,
    /// The question that the result answers.
    question: Option<AnsweredRun>,
    /// Whether the page shows checked SQL in place of the signed query.
    has_sql: bool,
    /// The URL under which the exports are served, if the viewer has opened the answer.
    exports: Option<String>,
    answers: FormSection,
    open_form: Option<String>,
    /// Whether the viewer's decision failed to be signed.
    is_refused: bool,
    /// The reviewer's tables whose latest file no clean room has read, or `None` if that could not be checked.
    undelivered: Option<Vec<String>>,
}

impl<'a> ReviewPanel<'a> {
    async fn new(view: ContractContext<'a>, shown: &'a ResultView, options: AnswerOptions) -> Result<Self> {
        let address = result_url(view.contract, &shown.result.id);
        let decided = polling::part(&poll_url(&address, &shown.choices()), &DecidedResult { shown, changed: None })?;
        let site = &view.context.site;
        let opened_answer = site.opened_answers.get(&shown.result);
        let sql = match opened_answer {
            Some(_) => SqlView::for_answer(view.context, view.contract, &shown.result.id, address.clone()).await?,
            None => None,
        };
        let selected = sql.as_ref().and_then(SqlView::sql).map_or(0, |sql| sql.selected);
        let options = options.for_review(shown.may_reject).with_selection(selected);
        // A first reviewer must open a released output again. Only then does the service record that it has the output.
        let stays_open = is_opened_by_approval(&shown.result, view.session.member_id());
        let output = site.opened_outputs.get(&shown.result);
        let answer = match output.filter(|opened| stays_open || opened.answer.result.state == shown.result.state) {
            Some(opened) => Some(render_part(&OutputView::new(&view, &shown.result, &opened, &address))?),
            None => opened_answer.map(|answer| interactive_html(&answer, &address, options)).transpose()?,
        };
        Ok(Self { answer, sql, shown, address, form_token: view.context.site.form_token(), decided, attempt: None })
    }

    /// Returns the URL of the form that opens the result, or `None` if it is already shown or cannot be opened here.
    fn open_form(&self) -> Option<String> {
        let (step, is_offered) = if let Some(run) = &self.shown.run {
            ("output", self.answer.is_none() && !run.is_too_large())
        } else if self.shown.result.has_content || tasks::results::is_inline(&self.shown.result) {
            ("content", self.answer.is_none())
        } else {
            ("file", !self.shown.is_too_large())
        };
        (is_offered && self.shown.can_open()).then(|| format!("{}/{step}", self.address))
    }

    fn actions(&self) -> Vec<FormAction> {
        let of_run = self.shown.run.as_ref().map(|run| format!(" of the run {}", run.heading.id));
        let action = |step: &str, verb: &str, consequence: &str| {
            FormAction::new(
                format!("{}/{step}", self.address),
                &format!("{verb} {}{}", self.shown.noun(), of_run.as_deref().unwrap_or_default()),
            )
            .with_digest(&self.shown.result.commitment)
            .with_consequence(consequence)
        };
        let mut actions = Vec::new();
        if self.shown.may_reject {
            if self.shown.can_open() {
                actions.push(action("approve", "release", self.approval_consequence().plain()));
            }
            actions.push(action("reject", "permanently reject", &self.rejection_consequence()));
        }
        actions
    }

    fn approval_consequence(&self) -> RichText {
        let mut text = RichText::from_text("");
        for group in &self.shown.readers {
            text = text
                .append(&RichText::from_names(&group.names, "/ui/members"))
                .add_text(&format!(" {} ", group.predicate));
        }
        text.add_text("An approval cannot be undone.")
    }

    fn rejection_consequence(&self) -> String {
        let noun = if self.shown.run.is_some() {
            "output"
        } else if self.shown.result.has_content {
            "answer"
        } else {
            "file"
        };
        format!("The {noun} will be locked permanently, and no one will be able to open it.")
    }

    fn is_open(&self, approve: bool) -> bool {
        self.attempt.as_ref().is_some_and(|attempt| (attempt.decision == ResultVerdict::Approve) == approve)
    }

    /// Returns the reason that the user entered in the failed submission.
    fn reason(&self, approve: bool) -> &str {
        self.attempt.as_ref().filter(|_| self.is_open(approve)).map_or("", |attempt| &attempt.reason)
    }

    fn message(&self) -> &str {
        self.attempt.as_ref().map_or("", |attempt| &attempt.message)
    }
}

fn poll_url(address: &str, choices: &str) -> String {
    format!("{address}/live?choices={}", segment(choices))
}

/// Fetches a result, including its description if the member is allowed to read it.
async fn load_result(view: ContractContext<'_>, id: &str) -> Result<ResultView> {
    let service = view.service();
    let contract = view.contract;
    let (kind, ids) = (ChangeKind::Results(contract.to_owned()), [id]);
    let (result, terms, changes) = tokio::join!(
        Box::pin(tasks::results::read_for_opening(contract, id, service)),
        service.contract_terms(contract),
        service.changes_to(&kind, &ids)
    );
    let terms = tasks::agreement::terms::in_force(&terms?).results.unwrap_or_default();
    let change = changes?.pop();
    let time = change.as_ref().and_then(|change| change.time);
    let result = result?;
    let run = match can_be_answer(&result) {
        true => RunDetails::load(view, id).await?,
        false => None,
    };
    let me = view.session.member_id().unwrap_or_default();
    Ok(ResultView {
        transaction: change.map(|change| change.transaction_id),
        readers: readers_after_approval(&terms, &result, run.as_ref().map(|details| &details.run), me, &view.names),
        run,
        ..ResultView::new(view, result, &terms, time)
    })
}

pub(super) async fn show(
    visit: PageContext,
    Path((contract, id)): Path<(String, String)>,
    Query(options): Query<AnswerOptions>,
) -> Result {
    let view = ContractContext::new(&visit, &contract);
    let shown = load_result(view, &id).await?;
    if let Some(why) = closed::explain(&visit, &contract, &shown).await? {
        return closed::show(&visit, &contract, &shown, why).await;
    }
    let answers = ReviewPanel::new(view, &shown, options).await?;
    let page = OneResultPage::new(&visit, view, &shown, answers).await?;
    Ok(approval_page(&page))
}

/// Returns whether a result can belong to a query or a run. A rejection deletes the content that would show this.
fn can_be_answer(result: &client::CleanRoomResult) -> bool {
    result.has_content || result.state == ResultState::Rejected
}

impl<'a> OneResultPage<'a> {
    async fn new(
        visit: &PageContext,
        view: ContractContext<'a>,
        shown: &'a ResultView,
        answers: ReviewPanel<'_>,
    ) -> Result<Self> {
        let question = if can_be_answer(&shown.result) && shown.run.is_none() {
            run_for_result(visit, view.contract, &shown.result.id).await?
        } else {
            None
        };
        let undelivered = match question.is_some() && shown.awaits_me {
            true => crate::tables::undelivered_tables(visit, view.contract).await.ok(),
            false => Some(Vec::new()),
        };
        Ok(Self {
            frame: visit.frame(Section::Contracts),
            contract: view.contract,
            undelivered,
            question,
            has_sql: answers.sql.as_ref().and_then(SqlView::sql).is_some(),
            exports: answers.answer.as_ref().map(|_| answers.address.clone()),
            is_refused: answers.attempt.is_some(),
            open_form: answers.open_form(),
            answers: FormSection::new(render(&answers)?, answers.actions()),
            shown,
        })
    }

    fn headline(&self) -> RichText {
        if let Some(run) = &self.shown.run {
            return run.heading.headline.clone();
        }
        if let Some(question) = &self.question {
            return question.headline.clone();
        }
        RichText::from_name(&self.shown.name).add_text(match self.shown.result.state {
            _ if self.shown.awaits_me => " is waiting for your review.",
            ResultState::Approved => " has been approved for release.",
            ResultState::Rejected => " was rejected and cannot be opened.",
            _ => " is waiting for review by other parties.",
        })
    }
}

impl ApprovalPage for OneResultPage<'_> {
    fn plain_headline(&self) -> String {
        self.headline().plain().to_owned()
    }

    fn actions(&self) -> Vec<FormAction> {
        self.answers.actions.clone()
    }

    fn open_form(&self) -> Option<String> {
        self.open_form.clone()
    }
}

/// Query parameter with which a result's page reports, when it polls, which actions it currently offers to the member.
#[derive(Debug, Deserialize)]
pub(super) struct AvailableActionsQuery {
    #[serde(default)]
    choices: String,
}

/// Responds to a poll with the reviewers' decisions if they have changed.
pub(super) async fn poll_decisions(
    context: PartContext,
    Path((contract, id)): Path<(String, String)>,
    Query(AvailableActionsQuery { choices }): Query<AvailableActionsQuery>,
    Query(known): Query<PollQuery>,
) -> Result {
    let view = ContractContext::new(&context, &contract);
    let shown = load_result(view, &id).await?;
    let address = result_url(&contract, &id);
    let changed = (shown.choices() != choices).then(|| address.clone());
    if changed.is_some() && (shown.has_ended() || (shown.result.has_content && !shown.may_reject)) {
        // The actions available to the member have changed. Reload the whole page, which is safe because none of its
        // forms can be signed any more.
        return Ok((StatusCode::OK, [("hx-refresh", "true")]).into_response());
    }
    polling::respond_to_poll(&poll_url(&address, &choices), &known, &DecidedResult { shown: &shown, changed })
}

#[derive(Debug, Deserialize)]
pub(super) struct DecisionFields {
    /// The commitment to the result announcement that the page showed.
    seen: String,
    #[serde(default)]
    reason: String,
    #[serde(default)]
    message: String,
}

impl DecisionFields {
    fn notes(&self) -> ReviewNotes<'_> {
        let [reason, message] =
            [&self.reason, &self.message].map(|text| Some(text.trim()).filter(|text| !text.is_empty()));
        ReviewNotes { reason, message }
    }
}

pub(super) async fn approve(visit: PageContext, path: Path<(String, String)>, form: Form<DecisionFields>) -> Result {
    decide(visit, path, form, ResultVerdict::Approve).await
}

pub(super) async fn reject(visit: PageContext, path: Path<(String, String)>, form: Form<DecisionFields>) -> Result {
    decide(visit, path, form, ResultVerdict::Reject).await
}

async fn decide(
    visit: PageContext,
    Path((contract, id)): Path<(String, String)>,
    Form(fields): Form<DecisionFields>,
    decision: ResultVerdict,
) -> Result {
    let view = ContractContext::new(&visit, &contract);
    let shown = load_result(view, &id).await?;
    if decision.is_signed(&shown.result, view.session.member_id()) {
        // The decision is already recorded, so the form was submitted twice.
        return Ok(redirect_to(&result_url(&contract, &id)));
    }
    let notes = fields.notes();
    let why = match obstacle(view, &shown, &fields.seen, decision)? {
        Some(why) => why,
        None => match sign(&visit, &contract, &shown.result, decision, notes).await {
            Ok(()) => return Ok(redirect_to(&result_url(&contract, &id))),
            Err(why) => why.message(),
        },
    };
    let attempt = Some(FailedDecision { decision, reason: fields.reason, message: fields.message, why });
    let answers = ReviewPanel { attempt, ..ReviewPanel::new(view, &shown, AnswerOptions::default()).await? };
    let refused = OneResultPage::new(&visit, view, &shown, answers).await?;
    Ok(page_with(StatusCode::CONFLICT, &refused))
}

/// Returns the reason, if any, why a decision cannot be signed: the result has changed or has not been reviewed.
fn obstacle(
    view: ContractContext<'_>,
    shown: &ResultView,
    seen: &str,
    decision: ResultVerdict,
) -> Result<Option<String>> {
    let result = &shown.result;
    let name = shown.noun();
    if result.commitment != seen {
        return Ok(Some(format!(
            "The clean room submitted a new version of {name} while you were reviewing it. The new version is shown \
             here."
        )));
    }
    if decision == ResultVerdict::Reject {
        return Ok(None);
    }
    let has_reviewed = view.service().has_reviewed(view.contract, result)?;
    let how = if result.has_content || tasks::results::is_inline(result) {
        "Open and review it before you approve it."
    } else {
        "Choose the encrypted file below and review it before you approve it."
    };
    Ok((!has_reviewed).then(|| format!("You have not opened {name} yet. {how}")))
}

async fn sign(
    context: &PartContext,
    contract: &str,
    result: &CleanRoomResult,
    decision: ResultVerdict,
    notes: ReviewNotes<'_>,
) -> Result<(), agent::Failure> {
    let signing =
        context.session.signed(|service| async move { decision.sign(&service, contract, result, notes).await });
    signing.await.map(drop)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::user::request_view;

    #[test]
    fn rejection_changes_the_choices_of_a_reviewer_that_could_not_read_yet() {
        let view = |state: ResultState| {
            let result = json!({
                "id": "r", "state": state, "commitment": "ab12", "needs": 2, "approvals": [], "message": "<b>Group",
            });
            let is_pending = state == ResultState::Pending;
            ResultView {
                result: serde_json::from_value(result).unwrap(),
                name: "r".into(),
                changed: None,
                recipients: Vec::new(),
                readers: Vec::new(),
                reason_readers: String::new(),
                approved: Vec::new(),
                rejected: (!is_pending).then(|| ("ada".into(), Some("Too detailed".into()))),
                missing: Vec::new(),
                awaits_me: false,
                may_reject: is_pending,
                transaction: None,
                run: None,
            }
        };
        let rejected = view(ResultState::Rejected);
        assert!(rejected.has_ended() && rejected.choices() != view(ResultState::Pending).choices());
        let html = render(&DecidedResult { shown: &rejected, changed: None }).unwrap();
        assert!(html.contains("Too detailed</q></p>") && html.contains("Group</q>") && !html.contains("<b>"), "{html}");
    }

    #[test]
    fn approval_view_lists_decisions_and_keeps_form_that_opens_result() {
        let result =
            json!({"id": "r", "state": ResultState::Pending, "commitment": "ab12", "needs": 2, "approvals": []});
        let mut result: CleanRoomResult = serde_json::from_value(result).unwrap();
        let description = json!({"name": "model", "digest": "cd34", "size": 1, "summary": ""});
        result.description = Some(serde_json::from_value(description).unwrap());
        let terms = json!({"reviewers": ["a", "b"], "needs": 2, "recipients": [{"id": "c", "idType": "member"}]});
        let names = client::Names::chosen([("c".into(), "R&D".into())].into());
        let shown = ResultView {
            readers: readers_after_approval(&serde_json::from_value(terms).unwrap(), &result, None, "a", &names),
            reason_readers: String::new(),
            result,
            name: "model".into(),
            changed: None,
            recipients: vec!["R&D".into()],
            approved: Vec::new(),
            rejected: None,
            missing: Vec::new(),
            awaits_me: true,
            may_reject: true,
            transaction: None,
            run: None,
        };
        let answers = ReviewPanel {
            shown: &shown,
            address: "/ui/r".into(),
            form_token: "",
            decided: Safe(String::new()),
            answer: None,
            sql: None,
            attempt: None,
        };
        let view = request_view(|| {
            let page = OneResultPage {
                frame: PageLayout::bare(""),
                contract: "trial",
                shown: &shown,
                question: None,
                exports: None,
                has_sql: false,
                answers: FormSection::new(render(&answers).unwrap(), answers.actions()),
                open_form: answers.open_form(),
                is_refused: false,
                undelivered: Some(Vec::new()),
            };
            approval_page(&page)
        });
        let view = view.unwrap();
        assert_eq!(view.headline, "model is waiting for your review.");
        assert!(view.has_digest("ab12"));
        let approval = view.intent("/ui/r/approve", &[]).unwrap();
        assert_eq!(approval.wants, "release model");
        assert_eq!(
            approval.follows,
            "R&D can open the file once you and 1 more reviewer approve. An approval cannot be undone."
        );
        assert_eq!(view.intent("/ui/r/reject", &[]).unwrap().wants, "permanently reject model");
        assert_eq!(view.open_form.as_deref(), Some("/ui/r/file"));
        assert_eq!(view.content.matches("<form ").count(), 1, "{}", view.content);
        assert!(view.content.contains(r#"action="/ui/r/file""#), "{}", view.content);
    }
}
