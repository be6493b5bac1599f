//! A row in one of the inbox's lists.

use tasks::status::{ListedTask, TaskAction};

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

impl From<&ListedTask> for InboxRow {
    fn from(ListedTask { contract, task }: &ListedTask) -> Self {
        let text = match contract {
            // A headline can wrap after a name, so keep the colon inside it.
            Some(contract) if task.action == TaskAction::GiveConsent => {
                format!("You have suspended {} {}", name(&format!("{contract}:")), escape(&task.action.instruction()))
            }
            Some(contract) => {
                format!("Your turn in {} {}", name(&format!("{contract}:")), escape(&task.action.instruction()))
            }
            None if !matches!(task.action, TaskAction::Join { .. }) => {
                format!("Your turn: {}", escape(&task.action.instruction()))
            }
            None => format!("{} has not joined yet. Check that it has its invitation", name(&task.who)),
        };
        Self {
            address: task_url(task, contract.as_deref().unwrap_or_default()),
            text,
            state: String::new(),
            answer_by: None,
        }
    }
}
