//! Names of contracts, members and proposals, kept beside the profile for completion and confirmations.

use std::time::Duration;

use client::{Member, Names, Profile, Profiles, Proposal, Service, summarize_actions};
use serde::{Deserialize, Serialize};

use crate::output::short;

/// File in the profile.
const FILE: &str = "names.json";

/// Most names of a kind that are kept.
const MAX_NAMES: usize = 2000;

/// How long the names of members are used without requesting them again.
const MEMBERS_LIFETIME: Duration = Duration::from_secs(24 * 3600);

/// A name with a description.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Known {
    pub(crate) id: String,
    /// The display name of a member, or the subject of a proposal; empty if it is not known.
    #[serde(default)]
    pub(crate) name: String,
}

/// The names of a service, as they were when it was last asked.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct KnownNames {
    /// Id of the service certificate. Names of another service are ignored.
    service: String,
    /// Time of the last request or attempt, in seconds since 1970.
    asked_at: i64,
    /// Time of the last request for the members.
    members_at: i64,
    /// The caller, once it is a member.
    pub(crate) me: Option<Known>,
    pub(crate) members: Vec<Known>,
    pub(crate) contracts: Vec<Known>,
    /// Open proposals.
    pub(crate) proposals: Vec<Known>,
}

impl KnownNames {
    /// Reads the names of a profile; none if there are none, or if they cannot be read.
    pub(crate) fn read(profiles: &Profiles, name: &str, profile: &Profile) -> Self {
        let service = profile
            .service()
            .map(|certificate| certificate.id())
            .unwrap_or_default();
        let kept: Option<Self> = profiles.recall(name, FILE).ok().flatten();
        kept.filter(|kept| kept.service == service).unwrap_or_else(|| Self {
            service,
            ..Self::default()
        })
    }

    /// Stores the names. An error has no consequence but a slower completion.
    pub(crate) fn keep(&self, profiles: &Profiles, name: &str) {
        let _ = profiles.remember(name, FILE, self);
    }

    /// Records that the service is asked now, so that a silent one does not delay each completion.
    pub(crate) fn note_attempt(&mut self) {
        self.asked_at = client::now();
    }

    /// Whether the service was asked within this time.
    pub(crate) fn is_recent(&self, within: Duration) -> bool {
        is_recent(self.asked_at, within)
    }

    /// Records that the service has changed, so that the next completion asks it.
    pub(crate) fn expire(&mut self) {
        self.asked_at = 0;
    }

    /// Requests the current names. What the service does not show, for example to a caller without a key, stays as it is.
    pub(crate) async fn refresh(&mut self, service: &Service) {
        let (members, contracts, proposals) =
            tokio::join!(service.members(), service.contracts(None), service.proposals());
        if let Ok(members) = members {
            self.set_members(&members, service);
        }
        if let Ok(contracts) = contracts {
            let known = contracts.into_iter().map(|id| Known {
                id,
                name: String::new(),
            });
            self.contracts = known.take(MAX_NAMES).collect();
        }
        if let Ok(proposals) = proposals {
            self.set_proposals(&proposals);
        }
    }

    fn set_members(&mut self, members: &[Member], service: &Service) {
        let names = Names::new(members);
        let known = members.iter().map(|member| Known {
            id: member.id.clone(),
            name: names.of(&member.id).to_owned(),
        });
        self.members = known.take(MAX_NAMES).collect();
        self.members_at = client::now();
        let me = service.connection().identity().ok().map(client::Identity::id);
        self.me = me
            .and_then(|me| self.members.iter().find(|member| member.id == me))
            .cloned();
    }

    fn set_proposals(&mut self, proposals: &[Proposal]) {
        let open = proposals.iter().filter(|proposal| proposal.is_open());
        let known = open.map(|proposal| {
            let before = self.proposals.iter().find(|before| before.id == proposal.id);
            before.cloned().unwrap_or_else(|| Known {
                id: proposal.id.clone(),
                name: String::new(),
            })
        });
        self.proposals = known.take(MAX_NAMES).collect();
    }

    /// Requests the actions of the proposals that have no description yet.
    pub(crate) async fn describe_proposals(&mut self, service: &Service) {
        for proposal in self.proposals.iter_mut().filter(|proposal| proposal.name.is_empty()) {
            let Ok(actions) = service.proposal_actions(&proposal.id).await else {
                return;
            };
            proposal.name = summarize_actions(&actions);
        }
    }

    /// The display name of the caller. It is requested once a day.
    pub(crate) async fn caller(&mut self, service: &Service) -> Option<String> {
        let me = service.connection().identity().ok()?.id();
        let is_known = self.me.as_ref().is_some_and(|known| known.id == me);
        if !(is_known && is_recent(self.members_at, MEMBERS_LIFETIME))
            && let Ok(members) = service.members().await
        {
            self.set_members(&members, service);
        }
        let known = self.me.as_ref().filter(|known| known.id == me);
        Some(known.map_or_else(|| short(me).to_owned(), |known| known.name.clone()))
    }
}

fn is_recent(time: i64, within: Duration) -> bool {
    u64::try_from(client::now().saturating_sub(time)).is_ok_and(|age| age < within.as_secs())
}
