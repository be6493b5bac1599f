//! Answers to questions: results whose encrypted content the service keeps, so that readers need no file.

use std::{collections::VecDeque, fmt, sync::Arc};

use axum::extract::{Path, State};
use client::{CleanRoomResult, ResultState};
use crypto::streaming_aead;
use supervisor::Mutex;
use workflows::{answers::Answer, results::note_read};

use super::{
    decide::address,
    open::{Limited, other_file, prepare},
};
use crate::{
    context::PartContext,
    error_page::{Refusal, Result},
    form::{Form, Nothing},
    page::{download, lead_to},
    questions,
    state::Site,
    text::attachment,
    user,
};

/// Most answers in memory. Each has at most 64 KiB.
const MAX_OPENED: usize = 256;

/// Answers that readers have opened, in memory only. Each sees those that it has opened itself.
#[derive(Debug, Default)]
pub(crate) struct OpenedAnswers(Mutex<VecDeque<OpenedAnswer>>);

struct OpenedAnswer {
    /// Id of the reader; empty where the pages belong to one.
    person: String,
    /// Commitment to the announcement, which no other result has.
    commitment: String,
    answer: Arc<Answer>,
}

impl fmt::Debug for OpenedAnswer {
    /// Leaves out the answer.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OpenedAnswer")
    }
}

impl OpenedAnswers {
    fn keep(&self, result: &CleanRoomResult, answer: Answer) {
        let opened = OpenedAnswer {
            person: reader(),
            commitment: result.commitment.clone(),
            answer: Arc::new(answer),
        };
        let mut all = self.0.lock();
        all.retain(|one| one.person != opened.person || one.commitment != opened.commitment);
        if all.len() >= MAX_OPENED {
            all.pop_front();
        }
        all.push_back(opened);
    }

    /// Returns the answer if the reader has opened it, and may still open it. The service omits the description of a result while
    /// consent to its analysis or to one of its tables is withdrawn.
    pub(super) fn get(&self, result: &CleanRoomResult) -> Option<Arc<Answer>> {
        if result.state == ResultState::Rejected
            || result.description.is_none()
            || !user::has_permission(crate::Act::Prepare)
        {
            return None;
        }
        let person = reader();
        let all = self.0.lock();
        let found = all
            .iter()
            .find(|one| one.person == person && one.commitment == result.commitment);
        found.map(|one| Arc::clone(&one.answer))
    }
}

fn reader() -> String {
    user::present().map(|person| person.id.clone()).unwrap_or_default()
}

/// Opens an answer, and shows it on its page.
pub(super) async fn open(
    State(site): State<Site>,
    Path((contract, id)): Path<(String, String)>,
    Form(Nothing {}): Form<Nothing>,
) -> Result {
    let session = site.session().await?;
    let (result, key) = prepare(&session, &contract, &id).await?;
    let encrypted = session.service().result_content(&contract, &id).await?;
    let mut content = Limited {
        bytes: Vec::new(),
        most: result.description.as_ref().map_or(0, |description| description.size),
    };
    let read = streaming_aead::decrypt(&key, encrypted.as_slice(), &mut content).map_err(|_| other_file(&result))?;
    if !note_read(session.service(), &contract, &result, &read)? {
        return Err(other_file(&result));
    }
    let Some(answer) = Answer::parse(&content.bytes) else {
        let why = "The answer is in a format that this version of cgs does not support.";
        return Err(Refusal::invalid("The answer cannot be shown.", why));
    };
    site.opened_answers().keep(&result, answer);
    Ok(lead_to(&address(&contract, &id)))
}

/// Answers with an opened answer for spreadsheets.
pub(super) async fn csv(context: PartContext, Path((contract, id)): Path<(String, String)>) -> Result {
    let result = context.service().result(&contract, &id).await?;
    let question = questions::answered(&context, &contract, &id).await?;
    match context.site.opened_answers().get(&result).zip(question) {
        // The asker chooses the id, so the name of the file says nothing about the question.
        Some((answer, question)) => Ok(download(
            "text/csv; charset=utf-8",
            attachment(&format!("{id}.csv")),
            questions::csv(&answer, &format!("{}. {}", question.title, question.asked)),
        )),
        None => Ok(lead_to(&address(&contract, &id))),
    }
}
