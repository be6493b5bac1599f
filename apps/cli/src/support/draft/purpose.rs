//! The purpose in a contract's text, and in a comparison of two versions.

use serde_json::Value;
use tasks::agreement::purpose::{Purpose, as_line};

use super::TextTarget;

/// Returns a diff between the purposes of two named versions, which is empty if they are equal.
pub(crate) fn purpose_diff(old: (&str, Option<Purpose>), new: (&str, Option<Purpose>)) -> String {
    let [old_name, new_name] = [old.0, new.0].map(|name| format!("purpose of {name}"));
    text_diff::texts(&old_name, &new_name, &as_line(old.1), &as_line(new.1))
}

impl TextTarget<'_> {
    /// Returns the text in data as the service stores it.
    pub(super) fn text_of(&self, mut data: Value) -> Value {
        self.kind.take_purpose(&mut data);
        data
    }
}
