//! An in-memory cache of decrypted answers, kept separately for each user.

use std::{collections::VecDeque, fmt, sync::Arc};

use client::{CleanRoomResult, ResultState};
use supervisor::Mutex;
use workflows::answers::Answer;

use crate::user;

/// Maximum number of decrypted answers held in memory. Each is at most 512 KiB before it is parsed.
const MAX_OPENED: usize = 64;

/// Decrypted answers, held only in memory. Users can see only the answers that they opened themselves.
#[derive(Debug, Default)]
pub(crate) struct OpenedAnswers(Mutex<VecDeque<OpenedAnswer>>);

struct OpenedAnswer {
    /// ID of the portal user who opened the answer. Empty in a single-user web UI.
    person: String,
    /// The commitment to the result's announcement, which uniquely identifies the result.
    commitment: String,
    answer: Arc<Answer>,
}

impl fmt::Debug for OpenedAnswer {
    /// Formats the cache entry for debugging without revealing the decrypted answer.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("OpenedAnswer")
    }
}

impl OpenedAnswers {
    pub(crate) fn insert(&self, result: &CleanRoomResult, answer: Answer) {
        let opened = OpenedAnswer {
            person: current_user_id(),
            commitment: result.commitment.clone(),
            answer: Arc::new(answer),
        };
        let mut all = self.0.lock();
        all.retain(|entry| entry.person != opened.person || entry.commitment != opened.commitment);
        if all.len() >= MAX_OPENED {
            all.pop_front();
        }
        all.push_back(opened);
    }

    /// Returns the answer if the viewer has opened it and is still allowed to. The service omits a result's description
    /// while consent to its analysis or to any of its tables is withdrawn.
    pub(crate) fn get(&self, result: &CleanRoomResult) -> Option<Arc<Answer>> {
        if result.state == ResultState::Rejected
            || result.description.is_none()
            || !user::has_permission(crate::FormPermission::Prepare)
        {
            return None;
        }
        let person = current_user_id();
        let all = self.0.lock();
        let found = all
            .iter()
            .find(|entry| entry.person == person && entry.commitment == result.commitment);
        found.map(|entry| Arc::clone(&entry.answer))
    }
}

fn current_user_id() -> String {
    user::current_user().map(|person| person.id.clone()).unwrap_or_default()
}
