//! URLs of the pages that show contracts and documents.

use tasks::{CurrentText, TextKind};

use crate::text::segment;

/// Page URLs for a kind of text (contract, member document or user document).
pub(crate) trait TextPages {
    /// Returns the path prefix for this kind, such as `/ui/contracts`.
    fn collection(self) -> &'static str;

    /// Returns the page URL for the contract or document `id`.
    fn address(self, id: &str) -> String;
}

impl TextPages for TextKind {
    fn collection(self) -> &'static str {
        match self {
            Self::Contract => "/ui/contracts",
            Self::Document => "/ui/documents",
            Self::UserDocument => "/ui/user-documents",
        }
    }

    fn address(self, id: &str) -> String {
        format!("{}/{}", self.collection(), segment(id))
    }
}

/// Provides the page URL of a contract or document.
pub(crate) trait TextPage {
    fn address(&self) -> String;
}

impl TextPage for CurrentText {
    fn address(&self) -> String {
        self.kind.address(&self.id)
    }
}
