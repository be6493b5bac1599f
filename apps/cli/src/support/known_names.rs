//! A cache of contract, member and proposal names, stored with the profile and used for shell completion and
//! confirmations.

use std::time::Duration;

use client::{Member, Names, Profile, Profiles, Proposal, Service, summarize_actions};
use serde::{Deserialize, Serialize};

use crate::output::short;

const FILE: &str = "names.json";

const MAX_NAMES: usize = 2000;

/// How long cached member names are used before they are fetched again.
const MEMBERS_LIFETIME: Duration = Duration::from_secs(24 * 3600);

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct CachedName {
    pub(crate) id: String,
    /// A member's display name or a proposal's summary. Empty if unknown.
    #[serde(default)]
    pub(crate) name: String,
}

/// A service's names, cached from the last time they were fetched.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct NameCache {
    /// ID of the service certificate. A cache for a different service is ignored.
    service: String,
    /// Time of the last refresh attempt, in Unix seconds.
    asked_at: i64,
    /// Time at which the members were last fetched, in Unix seconds.
    members_at: i64,
    /// The caller's entry, if the caller is a member.
    pub(crate) me: Option<CachedName>,
    pub(crate) members: Vec<CachedName>,
    pub(crate) contracts: Vec<CachedName>,
    pub(crate) proposals: Vec<CachedName>,
}

impl NameCache {
    /// Loads a profile's name cache. Returns an empty cache if it is missing or unreadable.
    pub(crate) fn read(profiles: &Profiles, name: &str, profile: &Profile) -> Self {
        let service = profile.service().map(|certificate| certificate.id()).unwrap_or_default();
        let kept: Option<Self> = profiles.recall(name, FILE).ok().flatten();
        kept.filter(|kept| kept.service == service).unwrap_or_else(|| Self { service, ..Self::default() })
    }

    /// Saves the cache. Errors are ignored, because they only make completion slower.
    pub(crate) fn save(&self, profiles: &Profiles, name: &str) {
        let _ = profiles.remember(name, FILE, self);
    }

    /// Records a refresh attempt, so that an unresponsive service does not delay every completion.
    pub(crate) fn note_attempt(&mut self) {
        self.asked_at = client::now();
    }

    pub(crate) fn is_recent(&self, within: Duration) -> bool {
        is_recent(self.asked_at, within)
    }

    /// Marks the cache as stale after a change to the service, so that the next completion refreshes it.
    pub(crate) fn expire(&mut self) {
        self.asked_at = 0;
    }

    /// Fetches the current names. Any list that the service does not return, for example to a caller without a key,
    /// keeps its cached value.
    pub(crate) async fn refresh(&mut self, service: &Service) {
        let (members, contracts, proposals) =
            tokio::join!(service.members(), service.contracts(None), service.open_proposals());
        if let Ok(members) = members {
            self.set_members(&members, service);
        }
        if let Ok(contracts) = contracts {
            let known = contracts.into_iter().map(|id| CachedName { id, name: String::new() });
            self.contracts = known.take(MAX_NAMES).collect();
        }
        if let Ok(proposals) = proposals {
            self.set_proposals(&proposals);
        }
    }

    fn set_members(&mut self, members: &[Member], service: &Service) {
        let names = Names::new(members);
        let known =
            members.iter().map(|member| CachedName { id: member.id.clone(), name: names.of(&member.id).to_owned() });
        self.members = known.take(MAX_NAMES).collect();
        self.members_at = client::now();
        let me = service.connection().identity().ok().map(client::Identity::id);
        self.me = me.and_then(|me| self.members.iter().find(|member| member.id == me)).cloned();
    }

    fn set_proposals(&mut self, proposals: &[Proposal]) {
        let open = proposals.iter().filter(|proposal| proposal.is_open());
        let known = open.map(|proposal| {
            let before = self.proposals.iter().find(|before| before.id == proposal.id);
            before.cloned().unwrap_or_else(|| CachedName { id: proposal.id.clone(), name: String::new() })
        });
        self.proposals = known.take(MAX_NAMES).collect();
    }

    /// Fills in missing proposal summaries by fetching each proposal's actions.
    pub(crate) async fn describe_proposals(&mut self, service: &Service) {
        for proposal in self.proposals.iter_mut().filter(|proposal| proposal.name.is_empty()) {
            let Ok(actions) = service.proposal_actions(&proposal.id).await else {
                return;
            };
            proposal.name = summarize_actions(&actions);
        }
    }

    /// Returns the caller's display name, which is fetched once a day.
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
