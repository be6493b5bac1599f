//! A row in one of the inbox's lists.

use workflows::checklist::Reminder;

use crate::{
    checklist::task_url,
    text::{escape, name},
};

/// An inbox row: a link whose text and status are both HTML.
#[derive(Debug)]
pub(super) struct InboxRow {
    pub(super) address: String,
    pub(super) text: String,
    pub(super) state: String,
    /// End of the day by which a response is due, if a deadline is set.
    pub(super) answer_by: Option<i64>,
}

impl From<&Reminder> for InboxRow {
    fn from(Reminder { contract, task }: &Reminder) -> Self {
        let text = match contract {
            // A headline can wrap after a name, so keep the colon inside it.
            Some(contract) => format!(
                "Your turn in {} {}",
                name(&format!("{contract}:")),
                escape(task.action.instruction())
            ),
            None => format!(
                "{} has not joined yet. Check that it has its invitation",
                name(&task.who)
            ),
        };
        Self {
            address: task_url(task, contract.as_deref().unwrap_or_default()),
            text,
            state: String::new(),
            answer_by: None,
        }
    }
}
