//! Exposes pending dual approvals to the team portal's member agent, which sends reminders about them and reports those
//! that ended without a signature.

use std::sync::Arc;

use agent::{EndedSignature, HeldSignature, HeldSignatures};

use crate::{
    outcomes::{End, Outcomes},
    pending_approvals::{REQUESTS, Requests},
};

/// Supplies pending approvals and their outcomes to the member agent for notifications.
#[derive(Debug)]
pub(crate) struct Announced {
    pub(crate) requests: Arc<Requests>,
    pub(crate) outcomes: Arc<Outcomes>,
    /// The portal's origin, `https://HOST`.
    pub(crate) origin: String,
}

impl HeldSignatures for Announced {
    fn all(&self) -> Vec<HeldSignature> {
        let now = client::now();
        let waiting = self.requests.all().into_iter().filter(|request| !request.is_old(now));
        let held = waiting.map(|request| HeldSignature {
            until: request.end(),
            summary: request.wants(),
            page: format!("{}{REQUESTS}/{}", self.origin, request.id),
            id: request.id,
            by_name: request.by.name,
            since: request.at,
        });
        held.collect()
    }

    fn ended(&self) -> Vec<EndedSignature> {
        let unsigned = self.outcomes.unsigned();
        let ended = unsigned.into_iter().map(|outcome| EndedSignature {
            page: format!("{}{REQUESTS}/{}", self.origin, outcome.id),
            asked_by_name: outcome.asked_by.name,
            declined_by_name: match outcome.end {
                End::Declined { by, .. } => Some(by),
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
    use web_ui::Act;

    use super::*;
    use crate::{
        pending_approvals::{About, Asking},
        session::{Account, Who},
    };

    #[test]
    fn feed_lists_pending_approvals_with_links() {
        let folder = tempfile::tempdir().unwrap();
        let requests = Arc::new(Requests::open(folder.path().join("requests.json"), String::new()).unwrap());
        let fields = vec![("vote".to_owned(), "yes".to_owned())];
        let who = Who {
            id: "ada".into(),
            name: "Ada".into(),
        };
        let about = About {
            headline: "Birch asks".into(),
            wants: "approve R&D".into(),
        };
        let one = requests
            .add(
                Act::Votes,
                "/ui/proposals/1/vote",
                about,
                fields,
                &Asking {
                    by: &who,
                    account: &Account::default(),
                    is_signatory: true,
                },
            )
            .unwrap();
        let announced = Announced {
            requests,
            outcomes: Arc::new(Outcomes::open(folder.path().join("outcomes.json")).unwrap()),
            origin: "https://desk.ada.example".into(),
        };
        let held = announced.all();
        assert_eq!(held[0].summary, "approve R&D");
        assert_eq!(
            held[0].page,
            format!("https://desk.ada.example/desk/requests/{}", one.id)
        );
    }
}
