//! The waiting nodes of one program, on which each voting member decides at once (D150).

use std::cmp::Reverse;

use connection::recovery::verify_evidence;
use protocol::{
    custody::{Binding, Program},
    handover::{ListedSuccessor, Offer, UpgradeStatus, UpgradeTerms, WaitingSuccessor},
};
use text_diff::one_line;

use crate::{
    ClientError, Member, NodePolicy, Profile, Result, Service, custody::is_trusted, protection::TrustedPrograms,
};

/// A successor, with the other waiting nodes that run its program. Their evidence has not been verified.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Upgrade {
    /// The node that will take over.
    pub successor: WaitingSuccessor,
    /// The nodes that will join it without a vote.
    pub joining: Vec<Offer>,
    /// The nodes that the approval cannot cover, because of their processors or the service's version.
    pub excluded: Vec<Offer>,
    status: Option<UpgradeStatus>,
}

impl Upgrade {
    /// Groups the waiting nodes by program. All members choose the same successor: the node with the most approvals, and
    /// then the one whose key admits the most others.
    fn group(mut listed: Vec<ListedSuccessor>) -> Vec<Self> {
        let offers: Vec<Offer> = listed.iter().map(|listed| listed.waiting.offer.clone()).collect();
        listed.sort_by_cached_key(|ListedSuccessor { waiting, .. }| {
            let admitted = offers.iter().filter(|other| admits(&waiting.offer, other)).count();
            (waiting.awaited.len(), Reverse(admitted), waiting.offer.key.origin.node.clone())
        });
        let mut upgrades: Vec<Self> = Vec::new();
        for ListedSuccessor { waiting, upgrade: status } in listed {
            let identity = program_identity(&waiting.offer);
            match upgrades.iter_mut().find(|upgrade| program_identity(&upgrade.successor.offer) == identity) {
                Some(upgrade) if upgrade.takes_terms() && admits(&upgrade.successor.offer, &waiting.offer) => {
                    upgrade.joining.push(waiting.offer)
                }
                Some(upgrade) => upgrade.excluded.push(waiting.offer),
                None => upgrades.push(Self { successor: waiting, joining: Vec::new(), excluded: Vec::new(), status }),
            }
        }
        upgrades
    }

    /// Returns the successor's node ID.
    pub fn id(&self) -> &str {
        &self.successor.offer.key.origin.node
    }

    /// Returns the new program, unless the successor has no TEE.
    pub fn program(&self) -> Option<&Program> {
        binding(&self.successor.offer).map(|binding| &binding.program)
    }

    /// Returns whether an approval also updates the join policy, admits other nodes and can retire the anchors.
    pub fn takes_terms(&self) -> bool {
        self.status.is_some()
    }

    /// Returns whether a member has asked to retire the anchors.
    pub fn retires_anchors(&self) -> bool {
        self.status.is_some_and(|status| status.retires_anchors)
    }

    /// Returns whether the member has yet to approve.
    pub fn awaits(&self, member: &str) -> bool {
        self.successor.awaited.iter().any(|awaited| awaited == member)
    }

    /// Returns whether the new program is one of `programs`.
    pub fn runs(&self, programs: &TrustedPrograms) -> bool {
        self.program().is_some_and(|program| is_trusted(program, programs))
    }

    /// Returns whether to bring the upgrade to a member's attention. An outsider can offer any other program.
    pub(crate) fn is_credible(&self, members: &[Member], trusted: &TrustedPrograms) -> bool {
        let is_admitted = self.program().is_some() && self.status.is_none_or(|status| status.is_admitted);
        is_admitted || self.runs(trusted) || members.iter().any(|member| member.decides() && !self.awaits(&member.id))
    }
}

impl Service {
    /// Returns the upgrades that consist of the waiting nodes for which `is_wanted` is true.
    ///
    /// # Errors
    /// See [`Self::successors`].
    pub async fn upgrades(&self, is_wanted: impl Fn(&Offer) -> bool) -> Result<Vec<Upgrade>> {
        let mut listed = self.listed_successors().await?;
        listed.retain(|listed| is_wanted(&listed.waiting.offer));
        Ok(Upgrade::group(listed))
    }

    /// Runs the checks of [`Self::approve_upgrade`], and changes nothing.
    ///
    /// # Errors
    /// [`ClientError::NotProven`] if the evidence is invalid, or the program is neither trusted nor `given`.
    pub async fn check_upgrade(&self, upgrade: &Upgrade, given: &TrustedPrograms) -> Result<()> {
        self.trust_for(upgrade, given).await.map(drop)
    }

    /// Adds the `given` programs to the profile, and approves an upgrade. `retire_anchors` needs
    /// [`Upgrade::takes_terms`].
    ///
    /// # Errors
    /// See [`Self::check_upgrade`] and [`Self::approve_successor`].
    pub async fn approve_upgrade(
        &self,
        upgrade: &Upgrade,
        given: &TrustedPrograms,
        retire_anchors: bool,
    ) -> Result<()> {
        let (trusted, nodes) = self.trust_for(upgrade, given).await?;
        // The service can hand over as soon as it has the signature, so the profile must be ready first.
        if let Some((profiles, name)) = self.gate_profile() {
            profiles.set_trusted_programs(name, &trusted)?;
            profiles.replace(name, &Profile { nodes, ..profiles.load(name)? })?;
        }
        let terms = upgrade.takes_terms().then(|| UpgradeTerms {
            nodes: upgrade.joining.iter().map(|offer| offer.key.origin.node.clone()).collect(),
            retire_anchors,
        });
        self.sign_successor(&upgrade.successor.offer, terms.as_ref()).await
    }

    /// Returns the programs and the node policy with which the profile accepts the upgrade, after checking that it does.
    async fn trust_for(
        &self,
        upgrade: &Upgrade,
        given: &TrustedPrograms,
    ) -> Result<(TrustedPrograms, Option<NodePolicy>)> {
        let mut trusted = self.gate_programs()?;
        if !given.is_empty() && upgrade.runs(given) {
            // A profile that lists any program no longer trusts the installed releases, which earlier keys may have run.
            let chain = self.custody().await?.chain;
            let earlier = chain
                .origins()
                .filter_map(|(_, origin)| trusted.image(origin.binding.as_ref()?.program.measurement()?));
            let earlier: Vec<_> = earlier.cloned().collect();
            trusted.images.extend(earlier);
            trusted = trusted.union(given);
        }
        let mut nodes = self.connection().required().cloned();
        if let Some((policy, program)) = nodes.as_mut().zip(upgrade.program()).filter(|_| upgrade.runs(&trusted)) {
            let exact = NodePolicy::promised(program.measurement(), Some(program.host_data()));
            let mut added = exact.map(|exact| exact.any_of).unwrap_or_default();
            added.retain(|claims| !policy.any_of.contains(claims));
            policy.any_of.extend(added);
        }
        self.check_successor(&upgrade.successor.offer, &trusted, nodes.as_ref()).await?;
        for offer in &upgrade.joining {
            verify_evidence(&offer.key)
                .map_err(|why| ClientError::NotProven { url: one_line(&offer.url).into_owned(), why })?;
        }
        Ok((trusted, nodes))
    }
}

fn binding(offer: &Offer) -> Option<&Binding> {
    offer.key.origin.binding.as_ref()
}

fn program_identity(offer: &Offer) -> Option<(Option<&str>, &str)> {
    binding(offer).map(|binding| (binding.program.measurement(), binding.program.host_data()))
}

fn admits(successor: &Offer, other: &Offer) -> bool {
    binding(successor).zip(binding(other)).is_some_and(|(own, other)| own.admits(other).is_ok())
}
