//! Exposes pending dual approvals to the team portal's member agent, which sends reminders about them and reports those
//! that ended without a signature.

use std::sync::Arc;

use agent::{EndedSignature, HeldSignature, HeldSignatures};

use crate::{
    outcomes::{ApprovalResolution, OutcomeStore},
    pending_approvals::{APPROVALS_PATH, ApprovalRequestStore},
};

/// Supplies pending approvals and their outcomes to the member agent for notifications.
#[derive(Debug)]
pub(crate) struct PendingApprovalFeed {
    pub(crate) requests: Arc<ApprovalRequestStore>,
    pub(crate) outcomes: Arc<OutcomeStore>,
    /// The portal's origin, `https://HOST`.
    pub(crate) origin: String,
}

impl HeldSignatures for PendingApprovalFeed {
    fn all(&self) -> Vec<HeldSignature> {
        let now = client::now();
        let waiting = self.requests.all().into_iter().filter(|request| !request.is_expired(now));
        let held = waiting.map(|request| HeldSignature {
            until: request.expires_at(),
            summary: request.action_summary(),
            page: format!("{}{APPROVALS_PATH}/{}", self.origin, request.id),
            id: request.id,
            by_name: request.by.name,
            since: request.at,
        });
        held.collect()
    }

    fn ended(&self) -> Vec<EndedSignature> {
        let unsigned = self.outcomes.unsigned();
        let ended = unsigned.into_iter().map(|outcome| EndedSignature {
            page: format!("{}{APPROVALS_PATH}/{}", self.origin, outcome.id),
            asked_by_name: outcome.asked_by.name,
            declined_by_name: match outcome.end {
                ApprovalResolution::Declined { by, .. } => Some(by),
                _ => None,
            },
            summary: outcome.wants,
            at: outcome.at,
            id: outcome.id,
        });
        ended.collect()
    }
}

#[cfg(test)]
mod tests {
    use web_ui::FormPermission;

    use super::*;
    use crate::{
        pending_approvals::{ApprovalRequester, FormSummary},
        session::{AccountIdentifiers, UserIdentity},
    };

    #[test]
    fn feed_lists_pending_approvals_with_links() {
        let folder = tempfile::tempdir().unwrap();
        let requests =
            Arc::new(ApprovalRequestStore::open(folder.path().join("requests.json"), String::new()).unwrap());
        let fields = vec![("vote".to_owned(), "yes".to_owned())];
        let who = UserIdentity { id: "ada".into(), name: "Ada".into() };
        let about = FormSummary { headline: "Birch asks".into(), wants: "approve R&D".into() };
        let one = requests
            .add(
                FormPermission::Votes,
                "/ui/proposals/1/vote",
                about,
                fields,
                &ApprovalRequester { by: &who, account: &AccountIdentifiers::default(), is_signatory: true },
            )
            .unwrap();
        let announced = PendingApprovalFeed {
            requests,
            outcomes: Arc::new(OutcomeStore::open(folder.path().join("outcomes.json")).unwrap()),
            origin: "https://desk.ada.example".into(),
        };
        let held = announced.all();
        assert_eq!(held[0].summary, "approve R&D");
        assert_eq!(held[0].page, format!("https://desk.ada.example/desk/requests/{}", one.id));
    }
}
