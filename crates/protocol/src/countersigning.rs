//! Countersigning, with which an owner's limits and withdrawals hold in every copy of the service (D118, D153).
//!
//! A contract and its replacements share a hash chain, to which the service appends a [`Link`] for each disclosure. It
//! discloses nothing until each countersigner has signed a [`Checkpoint`] at or after that link. A countersigner signs only
//! chains that extend the last [`Position`] that it signed, so all of its signatures belong to one history.

use crypto::{PublicKey, SigningKey, sha256_parts};
use serde::{Deserialize, Serialize};

use crate::{consent::ConsentItem, locks::LockStatus};

pub const LEVEL: u64 = 7;
/// The format level from which a countersigner can move or leave, and the custody chain records each new one.
pub const LAST_LINK_LEVEL: u64 = 8;

/// Maps the ID of a lineage's first contract to its [`Countersigner`]s by member ID. Only a [`LastLink`] changes one.
pub const COUNTERSIGNERS: &str = "public:cgs.countersigners";
/// Maps the ID of a lineage's first contract to each countersigner's latest [`LastLink`] by member ID.
pub const LAST_LINKS: &str = "public:cgs.last_links";
/// Maps the ID of a lineage's first contract to each countersigner's latest [`Checkpoint`] by member ID.
pub const CHECKPOINTS: &str = "public:cgs.checkpoints";
/// Maps the ID of a lineage's first contract to the length of its chain.
pub const CHAIN_LENGTHS: &str = "public:cgs.disclosure_counts";
/// With the ID of a lineage's first contract, the table that maps a decimal count to its [`Link`]. The links before the
/// oldest checkpoint are removed.
pub const CHAIN: &str = "public:cgs.disclosures-";

/// Maximum size of a successor's key and state, in bytes.
pub const MAX_SUCCESSOR_BYTES: usize = 256 << 10;

/// The type of the signed message in which a member names its countersigning key.
pub const MESSAGE_TYPE: &str = "countersigner";

/// The payload of that message.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct Nomination {
    /// The ID of the lineage's first contract.
    pub contract_id: String,
    /// A PEM-encoded ECDSA key.
    pub public_key: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct Countersigner {
    pub public_key: String,
    /// The member's signed [`Nomination`], as a base64-encoded COSE_Sign1 message.
    pub request: String,
}

/// A point in a chain.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Position {
    /// The number of links up to this point.
    pub count: u64,
    /// The hex-encoded digest of those links.
    pub digest: String,
}

/// An event that the countersigners must see.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
#[cfg_attr(feature = "schema", schemars(rename = "DisclosureLink"))]
pub struct Link {
    #[serde(flatten)]
    pub position: Position,
    /// The node's clock in milliseconds since the Unix epoch, if a request waits for this link.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub held_since: Option<u64>,
    /// The IDs of the contract and the result, if the event stored a result.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub result: Option<Vec<String>>,
    /// The countersigner's member ID, if the event is its withdrawal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub withdrawn_by: Option<String>,
}

/// A countersigner's signature for a chain up to a position.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct Checkpoint {
    #[serde(flatten)]
    pub position: Position,
    /// The hex-encoded signature, r ‖ s, over the lines `cgs checkpoint`, the count, the digest and the first contract's ID.
    pub signature: String,
}

/// The statement with which a countersigner moves or leaves (D176).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct LastLink {
    /// The member's present ID.
    pub member_id: String,
    /// Absent if the member leaves.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub successor: Option<Successor>,
    /// The hex-encoded signature, r ‖ s, of the countersigning key. The spare key can sign a departure, and from format
    /// level 9 the successor of a lost profile.
    pub signature: String,
}

/// The key that replaces a countersigning key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "NextCountersigner"))]
#[serde(rename_all = "camelCase")]
pub struct Successor {
    /// The last position that the old key may have signed.
    pub position: Position,
    /// The old profile's state and withdrawals, encrypted with HPKE, in hex. If that profile is lost, the PEM-encoded
    /// key for which results are locked from now on.
    pub state: String,
    /// A PEM-encoded ECDSA key.
    pub public_key: String,
}

/// A consent or secret that the caller has withdrawn.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct WithdrawnItem {
    /// Any contract of the lineage. It is ignored for a document.
    pub contract_id: String,
    /// The item, as in a signed consent.
    #[cfg_attr(feature = "schema", schemars(with = "serde_json::Map<String, serde_json::Value>"))]
    pub item: ConsentItem,
}

/// A request for the state of all chains.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(default)]
pub struct ChainQuery {
    /// The items that the caller wants to have withdrawn.
    pub withdrawals: Vec<WithdrawnItem>,
    /// A transaction whose receipt the response must include.
    pub seen: Option<String>,
    /// Waits up to four seconds until a chain has changed after the transaction with this sequence number.
    pub after: Option<u64>,
    /// A contract, for whose lineage the response must list the caller's keys.
    pub keys: Option<String>,
}

/// The current values of one of the caller's secrets, or all of its replaced and deleted values.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct KeyStatus {
    pub name: String,
    /// The sequence number at which the oldest value was first stored.
    pub seqno: u64,
    #[serde(rename = "current")]
    pub is_current: bool,
    /// Whether the values have only ever been stored under this lineage, by its countersigning profile.
    #[serde(rename = "countersigned")]
    pub is_countersigned: bool,
    /// Whether the values have only ever been stored under a lock.
    #[serde(default, rename = "locked")]
    pub is_locked: bool,
    /// Whether the values have always been tied to a policy, and withheld from trusted hosts.
    #[serde(rename = "tied")]
    pub is_tied: bool,
}

/// The state of one lineage's chain.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct ChainStatus {
    /// The ID of the lineage's first contract.
    pub contract_id: String,
    /// The contracts that have replaced it, oldest first.
    pub successors: Vec<String>,
    /// The end of the latest contract, in Unix seconds.
    pub valid_until: Option<i64>,
    /// The length of the chain.
    pub count: u64,
    pub countersigners: Vec<CountersignerStatus>,
    /// The links from the caller's checkpoint to the end, if the caller countersigns.
    pub links: Vec<Link>,
    /// Whether this state still grants one of the query's `withdrawals` under the lineage.
    pub lacks_withdrawal: bool,
    /// Present if the caller has locked a deposit under the lineage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub locks: Option<LockStatus>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase")]
pub struct CountersignerStatus {
    /// The ID that the member now has as a party.
    pub member_id: String,
    /// The hex-encoded SHA-256 of the countersigning key.
    pub key_id: String,
    /// The count of its latest checkpoint, or 0.
    pub count: u64,
    /// The link of its latest withdrawal.
    pub last_withdrawal: Option<Position>,
}

impl Position {
    /// Returns the next position. An `event` that occurs in two copies must have the same effect in both.
    #[must_use]
    pub fn extended(&self, event: &[u8]) -> Self {
        Self { count: self.count + 1, digest: hex::encode(sha256_parts(&[self.digest.as_bytes(), event])) }
    }

    fn statement(&self, contract: &str) -> String {
        format!("cgs checkpoint\n{}\n{}\n{contract}", self.count, self.digest)
    }
}

impl Checkpoint {
    /// Signs a position in the chain of the lineage that starts with `contract`.
    pub fn sign(key: &SigningKey, contract: &str, position: Position) -> crypto::Result<Self> {
        let signature = hex::encode(key.sign(position.statement(contract).as_bytes())?);
        Ok(Self { position, signature })
    }

    #[must_use]
    pub fn is_signed_by(&self, countersigner: &Countersigner, contract: &str) -> bool {
        is_signature(&self.signature, &self.position.statement(contract), &countersigner.public_key)
    }
}

impl Successor {
    /// Returns whether the successor inherits nothing, so that its member's secrets are removed.
    #[must_use]
    pub fn replaces_lost_profile(&self) -> bool {
        self.state.starts_with("-----BEGIN PUBLIC KEY-----")
    }
}

impl LastLink {
    /// Returns the signed text. `service` is the service key's digest, and `contract` the lineage's first contract.
    #[must_use]
    pub fn statement(&self, service: &str, contract: &str) -> String {
        let successor = self.successor.as_ref().map(|Successor { position, state, public_key }| {
            format!("\n{}\n{}\n{state}\n{public_key}", position.count, position.digest)
        });
        format!("cgs last link\n{service}\n{}\n{contract}{}", self.member_id, successor.unwrap_or_default())
    }
}

/// Verifies a hex-encoded signature with a PEM-encoded key.
#[must_use]
pub fn is_signature(signature: &str, statement: &str, key: &str) -> bool {
    let signature = hex::decode(signature).unwrap_or_default();
    PublicKey::from_pem(key).and_then(|key| key.verify(statement.as_bytes(), &signature)).is_ok()
}

impl ChainStatus {
    /// Returns the IDs of the lineage's contracts, oldest first.
    pub fn contracts(&self) -> impl Iterator<Item = &String> {
        std::iter::once(&self.contract_id).chain(&self.successors)
    }

    pub fn latest_contract(&self) -> &str {
        self.successors.last().unwrap_or(&self.contract_id)
    }

    pub fn countersigner(&self, member: &str) -> Option<&CountersignerStatus> {
        self.countersigners.iter().find(|signer| signer.member_id == member)
    }

    /// Returns the IDs of the members that have not signed the end of the chain.
    pub fn awaited(&self) -> impl Iterator<Item = &String> {
        let late = self.countersigners.iter().filter(|signer| signer.count < self.count);
        late.map(|signer| &signer.member_id)
    }

    /// Returns whether a link or a locked result waits for the caller, who is `member`.
    pub fn waits_for(&self, member: &str) -> bool {
        self.unsigned_links(member).next().is_some() || self.locks.as_ref().is_some_and(|own| !own.results.is_empty())
    }

    /// Returns the links that the caller, who is `member`, has not signed.
    pub fn unsigned_links(&self, member: &str) -> impl Iterator<Item = &Link> {
        let signed = self.countersigner(member).map_or(0, |signer| signer.count);
        self.links.iter().filter(move |link| link.position.count > signed)
    }
}
