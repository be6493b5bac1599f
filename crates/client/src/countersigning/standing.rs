//! Reads how far an owner's keys under a contract are protected from copies of the service.

use std::collections::BTreeSet;

use protocol::countersigning::{ChainQuery, ChainStatus, KeyStatus};

use super::Role;
use crate::{Result, Service, custody::Exposure};

/// Who countersigns for an owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Signer {
    ThisProfile,
    /// This profile, but for another history than the service's.
    OtherCopy,
    /// This profile, once its owner gives consent again.
    Restored,
    /// This profile, once its owner approves a change of the service.
    Unapproved,
    OtherProfile,
    Left,
    Nobody,
}

pub(crate) struct Standing {
    /// The ID of the lineage's latest contract.
    pub(crate) latest: String,
    pub(crate) signer: Signer,
    pub(crate) limits_lost_until: Option<u64>,
    /// The conditions that this profile or its predecessors have broken.
    pub(crate) exposures: BTreeSet<Exposure>,
    /// `None` if the node is too old to report them.
    pub(crate) keys: Option<Vec<KeyStatus>>,
}

impl Service {
    /// Reads the keys and the chain from one copy that has the pinned transaction. Returns `None` if the caller has no key.
    pub(crate) async fn standing(&self, contract: &str) -> Result<Option<Standing>> {
        let Some(file) = self.countersigning_file() else {
            return Ok(None);
        };
        let query = ChainQuery { keys: Some(contract.to_owned()), ..ChainQuery::default() };
        let (state, chains) = self.poll_with(&file, query).await?;
        let has_keys = match &chains.keys {
            Some(keys) => !keys.is_empty(),
            None => self.deposits().await?.iter().any(|deposit| deposit.contract == contract),
        };
        if !has_keys {
            return Ok(None);
        }
        let member = self.calling_member().unwrap_or_default();
        let chain = chains.value.iter().find(|chain| chain.contracts().any(|id| id == contract));
        let first = chain.map_or(contract, |chain| &chain.contract_id);
        let last_link = chains.last_links.as_ref().and_then(|links| links.get(first));
        let own = state.lineage(first);
        let is_listed = chain.is_some_and(|chain| chain.countersigner(member).is_some());
        let signer = match own {
            _ if last_link.is_some_and(|link| link.successor.is_none()) => Signer::Left,
            Some(own) if own.role == Role::Left => Signer::Left,
            Some(own) if own.awaits_consent() => Signer::Restored,
            Some(own) if own.is_active() => match chain {
                Some(chain) if own.follows(chain, member) => match self.is_unapproved(&file, &chains, first).await? {
                    true => Signer::Unapproved,
                    false => Signer::ThisProfile,
                },
                _ => Signer::OtherCopy,
            },
            _ if is_listed => Signer::OtherProfile,
            _ => Signer::Nobody,
        };
        // The profile also knows the versions that only another copy has shown it.
        let known = own.iter().flat_map(|own| &own.contracts);
        let mut exposures = self.exposures(chain.into_iter().flat_map(ChainStatus::contracts).chain(known))?;
        exposures.extend(own.iter().flat_map(|own| &own.exposures));
        Ok(Some(Standing {
            latest: chain.map_or(contract, ChainStatus::latest_contract).to_owned(),
            signer,
            limits_lost_until: own.and_then(|own| own.limits_lost_until),
            exposures,
            keys: chains.keys,
        }))
    }
}
