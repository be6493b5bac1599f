//! In-memory caches of decrypted answers and job outputs, kept separately for each user.

use std::{collections::VecDeque, sync::Arc};

use axum::body::Bytes;
use client::{CleanRoomResult, ResultState};
use parking_lot::Mutex;
use tasks::jobs::output::{Entry, EntryContents, RunAnswer, RunOutput};

use crate::{output_layout::Layout, user};

/// Maximum number of results in one cache. An answer is at most 512 KiB before it is parsed.
const MAX_OPENED: usize = 64;

/// Maximum total size of the job outputs in memory. It is enough for the largest archive that the web UI opens.
const MAX_OUTPUT_BYTES: usize = 320 << 20;

/// Decrypted results, held only in memory. Users can see only the results that they opened themselves.
#[derive(derive_more::Debug)]
#[debug("OpenedResults")]
pub(crate) struct OpenedResults<T>(Mutex<VecDeque<OpenedResult<T>>>);

struct OpenedResult<T> {
    /// ID of the portal user who opened the result. Empty in a single-user web UI.
    person: String,
    /// The commitment to the result's announcement, which uniquely identifies the result.
    commitment: String,
    /// The size that counts towards [`MAX_OUTPUT_BYTES`].
    bytes: usize,
    content: Arc<T>,
}

/// The verified output of a job's run.
pub(crate) struct OpenedOutput {
    pub(crate) answer: RunAnswer,
    pub(crate) output: RunOutput,
    /// The notes for reviewers, which cover each entry to its end.
    pub(crate) notes: Vec<String>,
    layouts: Vec<Layout>,
    /// The uploaded archive, still encrypted. It is kept only if it holds more than the entries' previews.
    pub(crate) encrypted: Option<Bytes>,
}

impl OpenedOutput {
    /// Examines the decrypted `contents`, and then discards them.
    pub(crate) fn new(
        answer: RunAnswer,
        output: RunOutput,
        mut contents: EntryContents,
        encrypted: Option<Bytes>,
    ) -> Self {
        let mut is_archive_needed = false;
        let mut layouts = Vec::new();
        let mut complete = |entry: &Entry| {
            is_archive_needed |= entry.is_cut();
            let whole = Entry { preview: contents.remove(&entry.path).unwrap_or_default(), ..entry.clone() };
            layouts.push(Layout::new(&whole));
            whole
        };
        let mut whole = output.clone();
        for entry in [&mut whole.stdout, &mut whole.stderr].into_iter().chain(&mut whole.files) {
            *entry = complete(entry);
        }
        for (_, entry) in output.decrypted() {
            complete(entry);
        }
        Self {
            notes: answer.notes(&whole),
            answer,
            output,
            layouts,
            encrypted: encrypted.filter(|_| is_archive_needed),
        }
    }

    /// Returns the two logs, followed by the reviewed files and the viewer's private files.
    pub(crate) fn entries(&self) -> impl Iterator<Item = (&Entry, &Layout)> {
        let logs = [&self.output.stdout, &self.output.stderr];
        let files = self.output.readable_files().map(|(_, entry)| entry);
        logs.into_iter().chain(files).zip(&self.layouts)
    }

    /// Returns the size of the previews, the lists of pages and the encrypted archive.
    pub(crate) fn bytes(&self) -> usize {
        let size = |(entry, layout): (&Entry, &Layout)| entry.preview.len() + size_of_val(layout.pages());
        self.entries().map(size).sum::<usize>() + self.encrypted.as_ref().map_or(0, Bytes::len)
    }
}

impl<T> Default for OpenedResults<T> {
    fn default() -> Self {
        Self(Mutex::default())
    }
}

impl<T> OpenedResults<T> {
    pub(crate) fn insert(&self, result: &CleanRoomResult, content: T) {
        self.insert_sized(result, content, 0);
    }

    /// Stores content that occupies `bytes`, and evicts the oldest results to make room.
    pub(crate) fn insert_sized(&self, result: &CleanRoomResult, content: T, bytes: usize) {
        let opened = OpenedResult {
            person: user::current_user_id(),
            commitment: result.commitment.clone(),
            bytes,
            content: Arc::new(content),
        };
        let mut all = self.0.lock();
        all.retain(|entry| entry.person != opened.person || entry.commitment != opened.commitment);
        let is_full = |all: &VecDeque<OpenedResult<T>>| {
            all.len() >= MAX_OPENED || all.iter().map(|entry| entry.bytes).sum::<usize>() + bytes > MAX_OUTPUT_BYTES
        };
        while is_full(&all) && all.pop_front().is_some() {}
        all.push_back(opened);
    }

    /// Returns the content if the viewer has opened it and is still allowed to. `result` comes from
    /// [`tasks::results::read_for_opening`], which omits the description while any consent that it needs is withdrawn.
    pub(crate) fn get(&self, result: &CleanRoomResult) -> Option<Arc<T>> {
        if result.state == ResultState::Rejected
            || result.description.is_none()
            || !user::has_permission(crate::FormPermission::Prepare)
        {
            return None;
        }
        let person = user::current_user_id();
        let all = self.0.lock();
        let found = all.iter().find(|entry| entry.person == person && entry.commitment == result.commitment);
        found.map(|entry| Arc::clone(&entry.content))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn large_output_evicts_the_oldest_outputs() {
        let results = ["a", "b", "c"].map(|commitment| {
            let description = json!({"name": "run", "digest": "", "size": 1, "summary": ""});
            let result = json!({"id": "r", "state": "Pending", "commitment": commitment, "needs": 1, "approvals": []});
            let mut result: CleanRoomResult = serde_json::from_value(result).unwrap();
            result.description = Some(serde_json::from_value(description).unwrap());
            result
        });
        let cache = OpenedResults::default();
        for result in &results {
            cache.insert_sized(result, (), MAX_OUTPUT_BYTES / 2);
        }
        assert_eq!(results.map(|result| cache.get(&result).is_some()), [false, true, true]);
    }
}
