//! Confirms a change of terms that discloses a sealed text.

use itertools::Itertools;
use serde_json::Value;
use tasks::{
    agreement::readers::NewReaders,
    error::{Result, bail},
};

use crate::{
    context::{Context, Session},
    output::{confirmation, one_line},
};

/// Warns if more members could read the text under the terms `after`, and asks on a terminal.
pub(crate) async fn confirm_new_readers(
    before: Option<&Value>,
    after: Option<&Value>,
    session: &Session,
    context: &Context,
) -> Result {
    let readers = match NewReaders::from_terms_change(before, after) {
        None => return Ok(()),
        Some(NewReaders::All) => "every member".to_owned(),
        Some(NewReaders::Parties(added)) => {
            let people = session.people().await?;
            added.iter().map(|id| one_line(people.name(id))).join(", ")
        }
    };
    context.note(format!("warning: {readers} can read the sealed text as soon as the draft exists, before any vote"));
    if context.is_interactive() && confirmation::ask("disclose the text?")? != Some(true) {
        bail!("nothing was saved");
    }
    Ok(())
}
