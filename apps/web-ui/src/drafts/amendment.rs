//! Shows what a draft would change in the contract that it replaces, as its voters will see it.

use client::{Action, ContractState};
use protocol::consent::PolicyEdit;
use serde_json::Map;
use tasks::{CurrentText, agreement::amendment, voting::decisions::describe_changes};

use crate::{
    context::PageContext,
    document_view::TimeLimit,
    error_page::Result,
    proposals::change::{self, ChangeSection},
};

/// Describes what the draft's proposal would change and drop. The list is empty unless the draft is a replacement.
pub(crate) async fn changes(now: &CurrentText, visit: &PageContext) -> Result<Vec<ChangeSection>> {
    if now.state != ContractState::Draft || now.known_terms().replaces.is_none() {
        return Ok(Vec::new());
    }
    let actions = amendment::actions(now, visit.service()).await?;
    let sections = Box::pin(describe_changes(&actions, None, visit.service())).await?;
    let limit = TimeLimit::start();
    sections.iter().map(|section| Ok(change::render(section, limit)?)).collect()
}

/// Describes the attestation policy that the actions give to a draft, if there is one.
pub(super) fn policy(now: &CurrentText, actions: &[Action]) -> Option<ChangeSection> {
    change::proposed_policy_part(&now.id, Map::new(), PolicyEdit::new(&now.id, actions).apply(&Map::new()))
}
