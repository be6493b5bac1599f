//! Signatures for two people of one company, as the pages of its member show them.

use super::{Act, Person, present};

/// How far a signature for two people has come, for one of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Stage {
    /// This person can confirm it.
    Confirm,
    /// It waits for a colleague.
    Asked,
    /// It has ended without a signature, which this person has asked for and not read yet.
    Ended,
    /// It is signed, which this person has asked for and not read yet.
    Signed,
}

/// A signature for two people.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Errand {
    /// How far it has come.
    pub stage: Stage,
    /// Who wants what, or what became of it, as a text without the full stop: `Lea wants to approve trial`.
    pub words: String,
    /// Address of its own page.
    pub address: String,
    /// Address of the page on which its form stands.
    pub page: String,
    /// In seconds since 1970.
    pub since: i64,
}

impl Person {
    /// Returns what the roles of the person allow, after "You may".
    #[must_use]
    pub fn may(&self) -> &'static str {
        let may = |act| self.acts.contains(&act);
        // Who signs may ask as well.
        match (may(Act::Draft), may(Act::Votes), may(Act::Ask)) {
            (true, true, _) => "write drafts and sign",
            (true, false, true) => "write drafts and ask questions",
            (true, false, false) => "write drafts",
            (false, true, _) => "sign",
            (false, false, true) => "ask questions",
            (false, false, false) => "read",
        }
    }

    /// Returns the signature for two people whose form stands on a page.
    #[must_use]
    pub fn errand_on(&self, page: &str) -> Option<&Errand> {
        let mut errands = self.errands.iter();
        errands.find(|errand| matches!(errand.stage, Stage::Confirm | Stage::Asked) && errand.page == page)
    }
}

/// Returns the signatures for two people of the present person that are at a stage.
pub(crate) fn errands(stage: Stage) -> Vec<Errand> {
    let person = present();
    let errands = person.iter().flat_map(|person| &person.errands);
    errands.filter(|errand| errand.stage == stage).cloned().collect()
}

/// Returns how many signatures for two people the present person should look at. They count as items of the inbox.
pub(crate) fn awaiting() -> usize {
    present().map_or(0, |person| {
        let stages = person.errands.iter().map(|errand| errand.stage);
        stages
            .filter(|stage| matches!(stage, Stage::Confirm | Stage::Ended))
            .count()
    })
}

/// Returns whether the form of a page was sent already, and waits for a second person.
pub(crate) fn is_held(page: &str) -> bool {
    present().is_some_and(|person| person.errand_on(page).is_some())
}
