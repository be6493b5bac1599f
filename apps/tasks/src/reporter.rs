//! Delivers the notes of a running operation to the front end that started it.

use std::fmt;

use crate::suggested_commands::FollowUp;

/// The destination for progress notes and warnings, together with the options that suggested commands must repeat.
pub struct Reporter {
    follow_up: FollowUp,
    deliver: Box<dyn Fn(&str) + Send + Sync>,
}

impl Reporter {
    /// Creates a reporter that passes each note to `deliver`. Notes can contain text from other members, which
    /// `deliver` must escape.
    pub fn new(follow_up: FollowUp, deliver: impl Fn(&str) + Send + Sync + 'static) -> Self {
        Self { follow_up, deliver: Box::new(deliver) }
    }

    /// Creates a reporter that discards all notes.
    pub fn silent() -> Self {
        Self::new(FollowUp::default(), |_| ())
    }

    pub fn follow_up(&self) -> &FollowUp {
        &self.follow_up
    }

    /// Delivers a note unchanged.
    pub fn note(&self, text: impl fmt::Display) {
        (self.deliver)(&text.to_string());
    }

    /// Delivers a note after adding the caller's global options to the commands that it suggests.
    pub fn remark(&self, text: &str) {
        self.note(self.complete(text));
    }

    /// Returns the full command line for `words`, with the caller's global options.
    pub fn command(&self, words: &str) -> String {
        self.follow_up.command(words)
    }

    /// Adds the caller's global options to the commands that `text` suggests.
    pub fn complete(&self, text: &str) -> String {
        self.follow_up.complete(text)
    }
}

impl fmt::Debug for Reporter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reporter").field("follow_up", &self.follow_up).finish_non_exhaustive()
    }
}
