//! The task of moving a spare key away from the signing key that it would replace.

use super::{InboxItem, InboxKind};
use crate::Profiles;

/// Returns an item for each spare key in the folder where `cgs join` and `cgs service create` keep the signing keys.
pub(super) fn items(profiles: &Profiles) -> Vec<InboxItem> {
    let entries = std::fs::read_dir(profiles.directory().join(".keys")).into_iter().flatten().flatten();
    let mut files: Vec<String> = entries.map(|entry| entry.path().display().to_string()).collect();
    files.retain(|file| file.ends_with("_spare_privk.pem"));
    files.sort();
    let item = |file: String| InboxItem {
        advice: Some(format!("One theft or lost disk would take both keys. Move {file} to offline storage.")),
        ..InboxItem::new(InboxKind::SpareKeyInProfile, file, "your spare key, which is beside your signing key".into())
    };
    files.into_iter().map(item).collect()
}
