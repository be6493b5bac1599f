//! Tells a reviewer who can read a result, and the reason for a rejection.

use client::{CleanRoomResult, Names, ResultTerms};
use tasks::{
    data::tables::read_terms,
    error::Result,
    jobs::{
        Run,
        output::{ReaderGroup, describe_reason_readers, readers_after_approval},
    },
};

use crate::{
    context::{Context, Session},
    output::{one_line, paragraph},
};

pub(crate) async fn terms_and_names(contract: &str, session: &Session) -> Result<(ResultTerms, Names)> {
    let (terms, members) = tokio::try_join!(read_terms(session, contract), session.members())?;
    Ok((terms.results.unwrap_or_default(), Names::new(&members)))
}

/// Says who can read the result if the caller approves it.
pub(crate) async fn explain_approval(
    contract: &str,
    result: &CleanRoomResult,
    session: &Session,
    context: &Context,
) -> Result {
    let (terms, names) = terms_and_names(contract, session).await?;
    let run = match result.has_content {
        true => Run::read(session, contract, &result.id).await?,
        false => None,
    };
    let groups = readers_after_approval(&terms, result, run.as_ref(), session.me().unwrap_or_default(), &names);
    let sentences: Vec<String> = groups.iter().map(ReaderGroup::sentence).collect();
    if !sentences.is_empty() {
        let note = format!("note: {}", one_line(&sentences.join(" ")));
        let is_answer = result.has_content && run.is_none();
        context.note(if is_answer { paragraph(&note) } else { note });
    }
    Ok(())
}

pub(crate) async fn reason_note(contract: &str, result: &CleanRoomResult, session: &Session) -> Result<String> {
    let (terms, names) = terms_and_names(contract, session).await?;
    Ok(format!("note: {}", one_line(&describe_reason_readers(&terms, result, &names))))
}
