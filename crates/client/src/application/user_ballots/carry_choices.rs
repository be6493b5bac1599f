//! A member's choices of what an amendment carries over (D189). Each is good for one signature (D221).

use std::collections::BTreeMap;

use protocol::jobs;

use crate::{Result, Service};

const FILE: &str = "carry-over.json";

type Choices = BTreeMap<String, BTreeMap<String, bool>>;

impl Service {
    /// Returns the choices that the profile has yet to sign: for each proposal's ID, whether the item with each key is
    /// approved. A key starts with the item's [prefix](Self::carry_choice_prefix).
    pub fn carry_choices(&self) -> Result<Choices> {
        Ok(self.recall(FILE)?.unwrap_or_default())
    }

    /// Changes the stored choices durably. A service that was not opened from a profile stores none.
    pub fn update_carry_choices(&self, change: impl FnOnce(&mut Choices)) -> Result<()> {
        let before = self.carry_choices()?;
        let mut choices = before.clone();
        change(&mut choices);
        choices.retain(|_, chosen| !chosen.is_empty());
        match self.profile() {
            Some((profiles, name)) if choices != before => profiles.remember(name, FILE, &choices),
            _ => Ok(()),
        }
    }

    /// Returns how the key of the caller's choice for a document starts. All versions of a job have the same prefix.
    pub fn carry_choice_prefix(&self, contract: &str, document: &str) -> Result<String> {
        let job = jobs::parse_document_id(contract, document).map(|(name, _)| jobs::document_id(contract, name, 1));
        let member = self.connection().identity()?.id();
        Ok(crypto::sha256_hex(format!("{member} {}", job.as_deref().unwrap_or(document))))
    }

    /// Removes the choices for a document. This precedes every ballot, because the host could later deny the ballot.
    pub(super) fn spend_carry_choice(&self, contract: &str, document: &str) -> Result<()> {
        let prefix = self.carry_choice_prefix(contract, document)?;
        self.update_carry_choices(|choices| {
            for chosen in choices.values_mut() {
                chosen.retain(|key, _| !key.starts_with(&prefix));
            }
        })
    }
}
