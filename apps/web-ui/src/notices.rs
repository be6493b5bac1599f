//! The notes of a task that a form has run, which the same user's next page shows.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;
use tasks::reporter::Reporter;

use crate::user;

/// Maximum number of notes that wait for one user. Older ones are dropped.
const MAX_WAITING: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct Notices(Arc<Mutex<HashMap<String, Vec<String>>>>);

impl Notices {
    /// Returns a reporter whose notes wait for the current user.
    pub(crate) fn reporter(&self) -> Reporter {
        let (all, person) = (Arc::clone(&self.0), user::current_user_id());
        Reporter::new(move |note| {
            let mut all = all.lock();
            let waiting = all.entry(person.clone()).or_default();
            let sentence = text_diff::sentence(note);
            waiting.retain(|earlier| *earlier != sentence);
            if waiting.len() >= MAX_WAITING {
                waiting.remove(0);
            }
            waiting.push(sentence);
        })
    }

    /// Returns the current user's notes, and forgets them. A view for a second approver does not show them.
    pub(crate) fn take(&self) -> Vec<String> {
        if user::is_approval() {
            return Vec::new();
        }
        self.0.lock().remove(&user::current_user_id()).unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_note_is_shown_once_and_the_oldest_are_dropped() {
        let notices = Notices::default();
        let reporter = notices.reporter();
        (0..=MAX_WAITING).chain([1]).for_each(|number| reporter.note(format!("note: number {number}")));
        let shown = notices.take();
        assert_eq!((shown.len(), shown[0].as_str()), (MAX_WAITING, "Note: number 2."));
        assert!(notices.take().is_empty());
    }
}
