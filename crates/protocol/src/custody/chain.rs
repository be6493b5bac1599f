//! The whole custody chain, as nodes read it from their state and clients read it from `GET /node/custody`.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{AttestedBaseline, CustodyEvent, CustodyHead, Epoch, Holder, MemberConfirmation, Origin, StoredRecord};

/// Why a custody chain cannot be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum CustodyError {
    /// The text is not a [`CustodyHead`].
    #[error("a custody head must have the form LENGTH.HASH, with 64 hexadecimal digits")]
    InvalidHead,
    /// The entry with this number is missing, cannot be parsed or does not match its digest.
    #[error("entry {0} of the custody chain is missing or invalid")]
    InvalidEntry(u64),
    /// The service sent only the digests of the entries, because it did not authenticate the caller.
    #[error("the service shows its custody chain only to members and users")]
    Withheld,
    /// The record of the chain's end cannot be parsed.
    #[error("the record of the custody chain's end is invalid")]
    InvalidTip,
    /// The record that locates an origin cannot be parsed.
    #[error("the record that locates an origin in the custody chain is invalid")]
    InvalidOriginIndex,
}

/// Consecutive entries of the custody chain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct CustodyPage {
    /// The length and last hash of the whole chain, as `LENGTH.HASH`. The chain is empty below format level 3.
    #[cfg_attr(feature = "schema", schemars(with = "String"))]
    pub head: CustodyHead,
    /// The entries from the requested number onwards. If they end before the head, request the next page.
    pub entries: Vec<PageEntry>,
    /// The numbers of the page's entries that record a constitution, for callers from whom the records are withheld.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub constitutions: Vec<u64>,
    /// The members' confirmations by member ID. Empty if the records are withheld.
    #[serde(default)]
    pub confirmations: BTreeMap<String, MemberConfirmation>,
    /// Whether the recovery threshold follows the majority of the share holders. False if the records are withheld.
    #[serde(default)]
    pub threshold_follows: bool,
    /// The IDs of the open proposals that were created before the latest epoch started. A ballot on such a proposal is also
    /// valid on a copy of the service with the earlier members. Empty if the records are withheld.
    #[serde(default)]
    pub earlier_proposals: Vec<String>,
}

/// An entry of the custody chain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "CustodyEntry"))]
pub struct PageEntry {
    /// The hex-encoded SHA-256 of the record.
    pub digest: String,
    /// The sequence number of the transaction that wrote the entry.
    pub seqno: u64,
    /// The record as JSON text. Under members-only governance, it is withheld from unauthenticated callers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub record: Option<String>,
}

impl PageEntry {
    /// Returns the head of the chain that consists of the chain `previous` and this entry. This needs only the digest.
    ///
    /// # Errors
    /// [`CustodyError::InvalidEntry`] if the digest is malformed or does not match the record.
    pub fn link(&self, previous: &CustodyHead) -> Result<CustodyHead, CustodyError> {
        let mut digest = [0; 32];
        let is_valid = hex::decode_to_slice(&self.digest, &mut digest).is_ok()
            && (self.record.as_ref()).is_none_or(|record| crypto::sha256(record.as_bytes()) == digest);
        if is_valid { Ok(previous.extended(&digest)) } else { Err(CustodyError::InvalidEntry(previous.length)) }
    }
}

/// An entry whose link has been computed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChainEntry {
    pub event: CustodyEvent,
    /// The sequence number of the transaction that wrote the entry.
    pub seqno: u64,
    /// The head of the chain that ends with this entry.
    pub head: CustodyHead,
}

/// A custody chain from its first entry.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct CustodyChain {
    entries: Vec<ChainEntry>,
    /// The recorded firmware baselines, by the number of the origin's entry.
    baselines: BTreeMap<u64, AttestedBaseline>,
}

/// The groups that can decrypt a private record, given a copy of the ledger.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Readers<'a> {
    /// Whether the record is older than the chain's first epoch. Its readers are then unknown, and may include the
    /// founder alone.
    pub is_unrecorded: bool,
    /// The epochs whose quorums can decrypt the record, oldest first.
    pub epochs: Vec<&'a Epoch>,
}

impl<'a> Readers<'a> {
    /// Returns the IDs of the members that can decrypt the record alone, with their own share or as the only voter.
    pub fn sole_readers(&self) -> BTreeSet<&'a str> {
        let holders = self.epochs.iter().flat_map(|epoch| epoch.sole_readers());
        let alone = self.epochs.iter().filter(|epoch| epoch.voters.len() == 1);
        let voters = alone.flat_map(|epoch| &epoch.voters);
        holders.map(|holder| &holder.member).chain(voters).map(String::as_str).collect()
    }

    /// Like [`Self::sole_readers`], but assumes that any member holds the keys that have never been confirmed.
    pub fn possible_sole_readers(&self, is_confirmed_now: impl Fn(&Holder) -> bool) -> BTreeSet<&'a str> {
        let is_confirmed = |holder: &Holder| {
            let confirms = |epoch: &&Epoch| epoch.holders.contains(holder) && !epoch.unconfirmed.contains(&holder.key);
            is_confirmed_now(holder) || self.epochs.iter().any(confirms)
        };
        let mut readers = self.sole_readers();
        for epoch in &self.epochs {
            let members = epoch.holders.iter().map(|holder| holder.member.as_str());
            readers.extend(members.filter(|member| epoch.may_be_read_by(member, is_confirmed)));
        }
        readers
    }
}

impl CustodyChain {
    /// Appends the next entry. A client must afterwards compare [`Self::head`] with the head that the service reports.
    ///
    /// # Errors
    /// [`CustodyError::InvalidEntry`] or [`CustodyError::Withheld`]
    pub fn push(&mut self, entry: &PageEntry) -> Result<(), CustodyError> {
        let previous = self.head();
        let head = entry.link(&previous)?;
        let record = entry.record.as_deref().ok_or(CustodyError::Withheld)?;
        let StoredRecord { record, baseline } =
            serde_json::from_str(record).map_err(|_| CustodyError::InvalidEntry(previous.length))?;
        self.baselines.extend(baseline.map(|baseline| (previous.length, baseline)));
        self.entries.push(ChainEntry { event: record.event, seqno: entry.seqno, head });
        Ok(())
    }

    /// Returns the entries, oldest first.
    pub fn entries(&self) -> &[ChainEntry] {
        &self.entries
    }

    /// Returns the chain's length and last hash.
    pub fn head(&self) -> CustodyHead {
        self.entries.last().map(|entry| entry.head).unwrap_or_default()
    }

    /// Returns the chain as it was when `head` was its head, or `None` if this chain does not extend that chain.
    #[must_use]
    pub fn up_to(&self, head: &CustodyHead) -> Option<Self> {
        let entries = self.entries.get(..usize::try_from(head.length).ok()?)?.to_vec();
        let mut baselines = self.baselines.clone();
        baselines.retain(|entry, _| *entry < head.length);
        Some(Self { entries, baselines }).filter(|earlier| earlier.head() == *head)
    }

    /// Returns whether the service was created as a strict service, or has become one in a handover.
    pub fn is_strict(&self) -> bool {
        matches!(self.first_event(), Some(CustodyEvent::Start { strict: true, .. })) || self.origins().next().is_some()
    }

    /// Returns each origin with the sequence number of the transaction that recorded it, oldest first. Their evidence has
    /// not been verified.
    pub fn origins(&self) -> impl DoubleEndedIterator<Item = (u64, &Origin)> {
        self.entries.iter().filter_map(|entry| match &entry.event {
            CustodyEvent::Origin(attested) => Some((entry.seqno, &attested.origin)),
            _ => None,
        })
    }

    /// Returns the unverified baseline that is recorded with the origin in the entry `number`.
    pub fn baseline_at(&self, number: u64) -> Option<&AttestedBaseline> {
        self.baselines.get(&number)
    }

    /// Returns whether the chain covers the service's whole history.
    pub fn is_complete(&self) -> bool {
        matches!(self.first_event(), Some(CustodyEvent::Start { upgraded: false, .. }))
    }

    /// Returns the digest of each recorded constitution with the sequence number at which it took effect, oldest first.
    pub fn constitutions(&self) -> impl DoubleEndedIterator<Item = (u64, &str)> {
        self.entries.iter().filter_map(|entry| match &entry.event {
            CustodyEvent::Constitution { digest } => Some((entry.seqno, digest.as_str())),
            _ => None,
        })
    }

    /// Returns each epoch with the sequence number of the transaction that started it, oldest first. That transaction is
    /// itself still encrypted with the previous secret.
    pub fn epochs(&self) -> impl DoubleEndedIterator<Item = (u64, &Epoch)> {
        self.entries.iter().filter_map(|entry| match &entry.event {
            CustodyEvent::Epoch(epoch) => Some((entry.seqno, epoch)),
            _ => None,
        })
    }

    /// Returns the current epoch, or `None` if the service has not opened at format level 3.
    pub fn current_epoch(&self) -> Option<&Epoch> {
        self.epochs().next_back().map(|(_, epoch)| epoch)
    }

    /// Returns who can decrypt a private record that the transaction `seqno` wrote.
    pub fn readers(&self, seqno: u64) -> Readers<'_> {
        let started = self.epochs().filter(|(start, _)| *start < seqno).count();
        let epochs = self.epochs().skip(started.saturating_sub(1));
        Readers { is_unrecorded: started == 0 && !self.is_complete(), epochs: epochs.map(|(_, epoch)| epoch).collect() }
    }

    /// Returns whether a key that the transaction `seqno` wrote is stale: some group of recovery keys that could read it
    /// is no longer a quorum. No key is stale before the first epoch, because a replacement would be no safer.
    pub fn is_stale(&self, seqno: u64) -> bool {
        let Some((first, _)) = self.epochs().next() else {
            return false;
        };
        // Until the service key was bound, any program can have read the ledger.
        let bound = self.origins().find(|(_, origin)| origin.binding.is_some());
        if bound.is_some_and(|(since, _)| seqno < since) {
            return true;
        }
        // A copy of a service that has not opened yet can be opened for other holders.
        let epochs = self.readers(seqno).epochs;
        let current = self.current_epoch();
        seqno <= first || current.is_some_and(|current| !epochs.iter().all(|epoch| current.keeps_readers_of(epoch)))
    }

    fn first_event(&self) -> Option<&CustodyEvent> {
        self.entries.first().map(|entry| &entry.event)
    }
}
