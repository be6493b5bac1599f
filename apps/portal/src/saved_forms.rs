//! Forms that were submitted after the session expired, or when the signer's authentication was too old. They are held
//! in memory while the user signs in again.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use parking_lot::{Mutex, MutexGuard};

use crate::pending_approvals::Fields;

/// Path prefix of the page that restores a saved form. The form's ID is appended.
pub(crate) const SAVED_FORM_PATH: &str = "/desk/written";
/// Maximum number of saved forms. The oldest is evicted to make room.
const MAX_FORMS: usize = 200;
/// Maximum total size of all saved forms.
const MAX_BYTES: usize = 32 << 20;
/// How long a form is saved while the user signs in again.
const MAX_AGE: Duration = Duration::from_secs(3600);

/// A form that was not processed because the user first had to sign in again.
#[derive(Debug, Clone)]
pub(crate) struct SavedForm {
    /// Path to which the form was submitted.
    pub(crate) form: String,
    /// The form's fields, excluding the form token.
    pub(crate) fields: Fields,
    /// ID of the user who tried to sign the form, or `None` if it was submitted after the session expired.
    pub(crate) signer: Option<String>,
}

impl SavedForm {
    fn bytes(&self) -> usize {
        self.fields.iter().map(|(name, value)| name.len() + value.len()).sum()
    }
}

#[derive(Debug)]
struct SavedFormEntry {
    id: String,
    since: Instant,
    written: SavedForm,
}

/// The saved forms, oldest first.
#[derive(Debug, Default)]
pub(crate) struct SavedFormStore(Mutex<VecDeque<SavedFormEntry>>);

impl SavedFormStore {
    fn lock_unexpired(&self) -> MutexGuard<'_, VecDeque<SavedFormEntry>> {
        let mut kept = self.0.lock();
        kept.retain(|entry| entry.since.elapsed() < MAX_AGE);
        kept
    }

    /// Saves a form and returns the unguessable URL of the page that restores it. Returns `None` if the form is too
    /// large.
    pub(crate) fn save(&self, written: SavedForm) -> Option<String> {
        let bytes = written.bytes();
        let id = agent::random_id::<16>().ok()?;
        if bytes > MAX_BYTES {
            return None;
        }
        let mut kept = self.lock_unexpired();
        while kept.len() >= MAX_FORMS
            || kept.iter().map(|entry| entry.written.bytes()).sum::<usize>() + bytes > MAX_BYTES
        {
            kept.pop_front();
        }
        let address = format!("{SAVED_FORM_PATH}/{id}");
        kept.push_back(SavedFormEntry { id, since: Instant::now(), written });
        Some(address)
    }

    pub(crate) fn get(&self, id: &str) -> Option<SavedForm> {
        let kept = self.lock_unexpired();
        kept.iter().find(|entry| entry.id == id).map(|entry| entry.written.clone())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn saved_forms_are_bounded() {
        let forms = SavedFormStore::default();
        let keep = |bytes: usize| {
            forms.save(SavedForm {
                form: "/ui/drafts/new".into(),
                fields: vec![("text".into(), "a".repeat(bytes))],
                signer: None,
            })
        };
        let get = |address: &str| forms.get(address.strip_prefix("/desk/written/").unwrap());
        let first = keep(MAX_BYTES - 10).unwrap();
        assert_eq!(get(&first).unwrap().form, "/ui/drafts/new");
        let second = keep(10).unwrap();
        assert!(get(&first).is_none() && get(&second).is_some());
        assert!(keep(MAX_BYTES).is_none() && get(&second).is_some());
        for _ in 0..MAX_FORMS {
            keep(1).unwrap();
        }
        assert!(get(&second).is_none());
    }
}
