//! Delivers the notes of a running task to the front end that started it.

use std::fmt;

use crate::hint::Note;

/// The destination for progress notes and warnings.
pub struct Reporter(Box<dyn Fn(&Note) + Send + Sync>);

impl Reporter {
    /// Creates a reporter that passes each note to `deliver`. Notes can contain text from other members, which
    /// `deliver` must escape.
    pub fn new(deliver: impl Fn(&Note) + Send + Sync + 'static) -> Self {
        Self(Box::new(deliver))
    }

    /// Creates a reporter that discards all notes.
    pub fn silent() -> Self {
        Self::new(|_| ())
    }

    /// Delivers a note without hints.
    pub fn note(&self, text: impl fmt::Display) {
        self.advise(&Note::new(text));
    }

    pub fn advise(&self, note: &Note) {
        (self.0)(note);
    }
}

impl fmt::Debug for Reporter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reporter").finish_non_exhaustive()
    }
}
