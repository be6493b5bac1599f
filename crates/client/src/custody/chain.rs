//! Fetches and verifies a service's custody chain.

use std::collections::BTreeMap;

use protocol::custody::{CustodyChain, CustodyHead, CustodyPage, MemberConfirmation, PageEntry};

use super::{recovery_key::registered_key, state::CHAIN_FILE};
use crate::{ClientError, Member, Profiles, Result, Service, pin::Fork};

const WHAT: &str = "the custody chain";

/// Maximum number of pages to read, which is enough for a million entries.
const MAX_PAGES: usize = 4096;

/// A service's verified custody chain.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Custody {
    /// The chain, which is empty below format level 3.
    pub chain: CustodyChain,
    /// The members' confirmations by member ID.
    pub confirmations: BTreeMap<String, MemberConfirmation>,
    /// Whether the recovery threshold follows the majority of the shares, because nobody has set it.
    pub threshold_follows: bool,
}

impl Custody {
    /// Returns whether the member receives a recovery share under a key that it has not confirmed as its own.
    pub(crate) fn lacks_key_confirmation(&self, member: &Member) -> bool {
        let confirmed = self.confirmations.get(&member.id).and_then(|confirmation| confirmation.recovery_key.as_ref());
        registered_key(member).is_some_and(|key| confirmed != Some(&key))
    }

    /// Returns the chain's head, or `None` if the service keeps no chain.
    pub fn head(&self) -> Option<CustodyHead> {
        Some(self.chain.head()).filter(|head| head.length > 0)
    }
}

impl Profiles {
    /// Returns the cached chain that ends at the verified `head`, or an empty chain if the cache does not contain it.
    fn cached_chain(&self, name: &str, head: &CustodyHead) -> CustodyChain {
        let mut chain = CustodyChain::default();
        for entry in self.cached_entries(name) {
            if chain.head().length == head.length || chain.push(&entry).is_err() {
                break;
            }
        }
        if chain.head() == *head { chain } else { CustodyChain::default() }
    }

    /// Returns the chain that a profile last verified, as far as it is cached.
    pub(crate) fn verified_chain(&self, name: &str) -> Result<CustodyChain> {
        Ok(self.cached_chain(name, &self.custody_head(name)?))
    }

    fn cached_entries(&self, name: &str) -> Vec<PageEntry> {
        self.recall(name, CHAIN_FILE).ok().flatten().unwrap_or_default()
    }

    /// Replaces the cached entries from the number `from` onwards. A failure only means that they are fetched again.
    fn cache_entries(&self, name: &str, from: usize, new: Vec<PageEntry>) {
        let mut entries = self.cached_entries(name);
        entries.truncate(from);
        entries.extend(new);
        if let Err(why) = self.remember(name, CHAIN_FILE, &entries) {
            tracing::debug!(%why, "failed to cache the custody chain");
        }
    }
}

impl Service {
    /// Returns the custody chain (`GET /node/custody`), after checking that it extends every chain that the profile has
    /// seen since it last accepted a rollback. Entries that the profile has already verified are not fetched again.
    ///
    /// # Errors
    /// [`ClientError::Forked`] if the service has an older or a different chain, or [`ClientError::Malformed`] if the
    /// chain is invalid or withheld from the caller.
    pub async fn custody(&self) -> Result<Custody> {
        let stored = self.gate_profile().map(|(profiles, name)| profiles.custody_head(name));
        let stored = stored.transpose()?.unwrap_or_default();
        let mut known = self.gate_cache().chain.clone();
        if let Some((profiles, name)) = self.gate_profile().filter(|_| known.entries().is_empty()) {
            known = profiles.cached_chain(name, &stored);
        }
        let seen = std::cmp::max_by_key(stored, known.head(), |head| head.length);
        let mut lag = self.lag();
        let (custody, fetched) = loop {
            let mut fetched = Vec::new();
            let (custody, reported) = self.extend_chain(known.clone(), &mut fetched).await?;
            if custody.chain.head() == reported && custody.chain.up_to(&stored).is_some() {
                break (custody, fetched);
            }
            if seen.length == 0 {
                return Err(ClientError::malformed(WHAT, "its entries do not lead to its head"));
            }
            if reported.length >= seen.length || !lag.wait(self.connection()).await {
                let fork = Fork::OtherCopy { known: seen, reported };
                return Err(ClientError::Forked { fork });
            }
        };
        let head = custody.chain.head();
        if let Some((profiles, name)) = self.gate_profile().filter(|_| head != stored) {
            profiles.advance_custody_head(name, head)?;
        }
        if let Some((profiles, name)) = self.gate_profile().filter(|_| !fetched.is_empty()) {
            profiles.cache_entries(name, known.entries().len(), fetched);
        }
        let mut cache = self.gate_cache();
        if cache.chain.head().length < head.length {
            cache.chain = custody.chain.clone();
        }
        Ok(custody)
    }

    /// Appends the service's further entries to `chain` and `fetched`. Also returns the head that the service reports.
    async fn extend_chain(&self, chain: CustodyChain, fetched: &mut Vec<PageEntry>) -> Result<(Custody, CustodyHead)> {
        let mut custody = Custody { chain, ..Custody::default() };
        for _ in 0..MAX_PAGES {
            let path = format!("/node/custody?from={}", custody.chain.head().length);
            let page: CustodyPage = match self.connection().get(&path).await {
                Err(ClientError::Refused { status: 404, .. }) => return Ok((custody, CustodyHead::default())),
                answer => answer?.json(WHAT)?,
            };
            for entry in &page.entries {
                (custody.chain.push(entry)).map_err(|why| ClientError::malformed(WHAT, why))?;
            }
            let is_last = page.entries.is_empty();
            fetched.extend(page.entries);
            if is_last || custody.chain.head().length >= page.head.length {
                custody.confirmations = page.confirmations;
                custody.threshold_follows = page.threshold_follows;
                return Ok((custody, page.head));
            }
        }
        Err(ClientError::malformed(WHAT, format!("it has more than {MAX_PAGES} pages")))
    }
}
