//! The software versions that a contract admits: the versions that its clean rooms have run, the versions that a party
//! has withdrawn, and the ledgers whose receipts are trusted.
//!
//! A policy can specify the software's publisher instead of its digest. `attested::statements` verifies the publisher's
//! signed statement. Whichever policy matches, `attested::admission` then calls [`check_admissible`] to check whether a party has
//! blocked that version. The constitution writes the rules (`constitution/software.js`).

use attestation::{Claims, EvidenceKind, did};
use handler::{Caller, Input, List, Output, Result, Table};
use kv::{Tx, TxId};
use protocol::api::{SoftwareRelease, SoftwareStatus, TrustedLedger, Withdrawal};
pub use protocol::tables::TRANSPARENCY_LEDGERS as LEDGERS;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::{
    attested::matching::{self, PolicyMismatch},
    authorisation::authorise,
    records::{JsonFields, RecordedRelease},
    terms::{self, EffectiveTerms},
};

/// Maps a contract ID to the software that its parties have withdrawn or put on hold, `{withdrawn?, heldBy?}`.
pub const RULES: &str = protocol::consent::SOFTWARE_RULES;

/// Maps a contract ID to the software versions that its clean rooms have run, in order of first use.
pub const CURRENT: &str = "public:cgs.current_software";

const VERSIONS: Table = Table::new(CURRENT);
const RULE_RECORDS: Table = Table::new(RULES);

/// Maximum number of software versions remembered per contract. While new versions are on hold pending a vote, an
/// evicted version counts as new.
const MAX_KNOWN_VERSIONS: usize = 100;

/// How long a newly used software version appears in the parties' inboxes, in seconds.
const NEWS_SECONDS: i64 = 30 * 86_400;

/// The fields of a publisher's signed statement about a software version that become attestation claims.
/// `EvidenceKind::release_claim` maps each field to its claim name.
const RELEASE_CLAIM_PARTS: [&str; 4] = ["issuer", "feed", "svn", "ledgers"];

/// The software that a clean room's evidence attests to. Key release records include it if the policy specifies a
/// publisher, or if a party has blocked any software.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ProvenSoftware {
    digest: String,
    /// The publisher's signed statement about the software, if the policy requires one.
    release: Option<SoftwareRelease>,
}

/// The software versions that a contract's parties have withdrawn, and whether new versions are on hold.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
pub(crate) struct SoftwareRules {
    withdrawn: Vec<Withdrawal>,
    held_by: Option<String>,
    /// The signed software versions that the contract's clean rooms have run, used to find the version that belongs to
    /// a software digest. Loaded only if a party has withdrawn any software.
    #[serde(skip)]
    known: Vec<SoftwareRelease>,
}

/// A software withdrawal that is locking out a contract's clean rooms.
pub(crate) struct BlockingWithdrawal {
    /// The withdrawn product line or digest.
    pub(crate) subject: String,
    pub(crate) version: Option<u64>,
    pub(crate) by: Option<String>,
}

/// `GET /app/contracts/{contractId}/software`: lists the software versions that the contract's clean rooms have run,
/// and the parties' withdrawals and holds.
///
/// # Errors
/// Any error from [`authorise`].
pub fn get_status(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<SoftwareStatus>> {
    authorise(tx, caller)?;
    let contract = input.param("contractId");
    let rules = SoftwareRules::read(tx, contract)?.unwrap_or_default();
    let mut releases = known_versions(tx, contract)?;
    releases.reverse();
    for release in &mut releases {
        release.withdrawn = rules.has_withdrawn(&ProvenSoftware::from(release.clone()));
    }
    Output::from_body(&SoftwareStatus { releases, withdrawn: rules.withdrawn, held_by: rules.held_by })
}

/// `GET /app/ledgers`: lists the ledgers whose receipts are trusted, with their keys.
///
/// # Errors
/// Any error from [`authorise`].
pub fn list_ledgers(tx: &mut Tx, caller: &Caller, _: &Input) -> Result<Output<List<TrustedLedger>>> {
    authorise(tx, caller)?;
    let mut value = Vec::new();
    for (name, record) in Table::<Value>::new(LEDGERS).iter(tx) {
        let record = record?;
        let keys = record.list("keys").iter();
        value.push(TrustedLedger { name, keys: keys.filter_map(Value::as_object).cloned().collect() });
    }
    Output::from_body(&List { value })
}

/// Checks the software of evidence that has already met a policy. Returns the software to include in the key release
/// record, or the reason that the software is blocked.
pub(crate) fn check_admissible(
    tx: &mut Tx,
    contract: &str,
    policy: &Map<String, Value>,
    (kind, claims): (&EvidenceKind, &Claims),
) -> Result<Result<Option<ProvenSoftware>, PolicyMismatch>> {
    let rules = SoftwareRules::read(tx, contract)?;
    let Some(software) = ProvenSoftware::from_claims(kind, claims) else {
        let names = kind.software_claims();
        let is_in_doubt = !names.is_empty() && rules.is_some_and(|rules| !rules.withdrawn.is_empty());
        return Ok(if is_in_doubt { Err(PolicyMismatch::NotIdentified(names)) } else { Ok(None) });
    };
    if rules.as_ref().is_some_and(|rules| rules.has_withdrawn(&software)) {
        return Ok(Err(PolicyMismatch::Withdrawn));
    }
    if !requires_signed_release(policy, kind) {
        return Ok(Ok(rules.map(|_| ProvenSoftware { release: None, ..software })));
    }
    if rules.is_some_and(|rules| rules.held_by.is_some()) && !was_current(tx, contract, &software)? {
        return Ok(Err(PolicyMismatch::Held));
    }
    Ok(Ok(Some(software)))
}

/// Returns whether a policy specifies the software's publisher, so that a clean room must present the publisher's
/// signed statement.
pub(crate) fn requires_signed_release(policy: &Map<String, Value>, kind: &EvidenceKind) -> bool {
    kind.release_claim("issuer").is_some_and(|claim| policy.contains_key(&claim))
}

/// Returns whether a policy written before transaction `seqno` admits software by its publisher's signature. If so,
/// recovering the service to that transaction would readmit any software that a party withdrew afterwards.
pub(crate) fn admitted_by_publisher_before(tx: &mut Tx, contract: &str, seqno: u64) -> Result<bool> {
    let makers: Vec<String> = EvidenceKind::of_policies().filter_map(|kind| kind.release_claim("issuer")).collect();
    let is_older = |written: Option<TxId>| written.is_some_and(|written| written.seqno < seqno);
    let table = matching::policy_table(contract);
    if makers.iter().any(|claim| is_older(tx.written(&table, claim))) {
        return Ok(true);
    }
    if !is_older(tx.written(matching::NEXT_POLICIES, contract)) {
        return Ok(false);
    }
    let next = matching::stored_next(tx, contract)?;
    Ok(next.is_some_and(|next| makers.iter().any(|claim| next.claims.contains_key(claim))))
}

/// Records the first use of a signed software version. `is_by_maker` indicates whether the policy admits the version by
/// its publisher. `clock` is the node's clock, in milliseconds since the Unix epoch.
///
/// Under other policies, only versions of already known product lines are recorded, because anyone can sign a statement
/// about the software. None are recorded while new versions are on hold, because that would bypass the vote.
pub(crate) fn record_first_use(
    tx: &mut Tx,
    contract: &str,
    (kind, claims): (&EvidenceKind, &Claims),
    is_by_maker: bool,
    clock: u64,
) -> Result {
    let Some(release) = ProvenSoftware::from_claims(kind, claims).and_then(|software| software.release) else {
        return Ok(());
    };
    let known = known_versions(tx, contract)?;
    if known.iter().any(|existing| existing.is_same_version(&release)) {
        return Ok(());
    }
    let is_of_known_line = known.iter().any(|existing| existing.is_same_product_line(&release));
    if !is_by_maker && (!is_of_known_line || is_held(tx, contract)?) {
        return Ok(());
    }
    let since = terms::moment_from_clock(clock).0;
    let mut noted = recorded_versions(tx, contract)?;
    noted.push(SoftwareRelease { since: Some(since), ..release });
    let forgotten = noted.len().saturating_sub(MAX_KNOWN_VERSIONS);
    noted.drain(..forgotten);
    VERSIONS.put(tx, contract, &json!(noted));
    Ok(())
}

/// Returns the software versions that clean rooms have recently run for the first time under a member's contracts, each
/// with its contract ID.
pub(crate) fn recently_used_versions(tx: &mut Tx, member: &str, clock: u64) -> Result<Vec<(String, SoftwareRelease)>> {
    let from = terms::moment_from_clock(clock).0 - NEWS_SECONDS;
    let mut news = Vec::new();
    for earlier in tx.text_keys(CURRENT) {
        // Skip a contract that cannot be read. It releases nothing, and must not hide the other contracts.
        let Ok(contract) = terms::latest(tx, &earlier) else {
            continue;
        };
        let Ok(in_force) = EffectiveTerms::read(tx, &contract) else {
            continue;
        };
        if !terms::effective_parties(tx, &in_force.terms)?.iter().any(|id| id == member) {
            continue;
        }
        let rules = SoftwareRules::read(tx, &contract)?.unwrap_or_default();
        for release in recorded_versions(tx, &earlier)?.into_iter().rev() {
            let is_new = release.since.is_some_and(|since| since >= from);
            if is_new && !rules.has_withdrawn(&ProvenSoftware::from(release.clone())) {
                news.push((contract.clone(), release));
            }
        }
    }
    Ok(news)
}

/// Returns the withdrawals that lock out a contract's clean rooms. `last_active` is the transaction in which a clean
/// room last received something, and `last_run` is the software that it ran, if that was recorded.
///
/// Clean rooms can run several versions at once. Until one of them receives something again, a withdrawal of any
/// version that has run therefore counts, and so does every withdrawal if the software is unknown.
pub(crate) fn blocking_withdrawals(
    tx: &mut Tx,
    contract: &str,
    last_active: TxId,
    last_run: Option<&Value>,
) -> Result<Vec<BlockingWithdrawal>> {
    let rules = SoftwareRules::read(tx, contract)?.unwrap_or_default();
    let is_quiet = RULE_RECORDS.written(tx, contract) > Some(last_active);
    let last_run = last_run.and_then(ProvenSoftware::from_json);
    let earlier = rules.known.iter().filter(|_| is_quiet).cloned().map(ProvenSoftware::from);
    let running: Vec<ProvenSoftware> = last_run.iter().cloned().chain(earlier).collect();
    let blocking = rules.withdrawn.iter().filter(|withdrawal| {
        (is_quiet && last_run.is_none()) || running.iter().any(|software| rules.applies_to(withdrawal, software))
    });
    let describe = |withdrawal: &Withdrawal| BlockingWithdrawal {
        subject: withdrawal.feed.clone().or(withdrawal.digest.clone()).unwrap_or_default(),
        version: withdrawal.svn,
        by: withdrawal.proposer.clone(),
    };
    Ok(blocking.map(describe).collect())
}

/// Checks the software in a key release record against the matched policy and the parties' withdrawals and holds.
/// Returns a description of any inconsistency.
pub(crate) fn difference(
    tx: &mut Tx,
    contract: &str,
    (kind, policy): (&EvidenceKind, &Map<String, Value>),
    record: &Value,
) -> Result<Option<String>> {
    let rules = SoftwareRules::read(tx, contract)?;
    let needs_release = requires_signed_release(policy, kind);
    if kind.software_claims().is_empty() || (rules.is_none() && !needs_release) {
        return Ok(None);
    }
    let Some(software) = RecordedRelease::new(record).software.and_then(ProvenSoftware::from_json) else {
        // Not all evidence identifies its software. That is acceptable unless the policy requires a signed statement or
        // a party has withdrawn something.
        let is_in_doubt = needs_release || rules.is_some_and(|rules| !rules.withdrawn.is_empty());
        return Ok(is_in_doubt.then(|| "the record does not identify the software that the clean room ran".into()));
    };
    if rules.as_ref().is_some_and(|rules| rules.has_withdrawn(&software)) {
        return Ok(Some("a party had withdrawn the clean room's software".into()));
    }
    if !needs_release {
        return Ok(None);
    }
    if !matching::for_kind(policy, kind)?.admits_release(kind, &software.claims(kind)) {
        return Ok(Some("the policy did not allow this software version".into()));
    }
    let is_held = rules.is_some_and(|rules| rules.held_by.is_some());
    let waits = is_held && !was_current(tx, contract, &software)?;
    Ok(waits.then(|| "this software version was still waiting for a vote".into()))
}

/// Returns whether new software versions are on hold pending a vote, so that none can come into use.
pub fn is_held(tx: &mut Tx, contract: &str) -> Result<bool> {
    Ok(SoftwareRules::read(tx, contract)?.is_some_and(|rules| rules.held_by.is_some()))
}

/// Returns the software versions that clean rooms have run under a contract or the contracts that it replaced, oldest
/// first.
fn known_versions(tx: &mut Tx, contract: &str) -> Result<Vec<SoftwareRelease>> {
    let mut known = Vec::new();
    for contract in terms::lineage(tx, contract)?.iter().rev() {
        known.extend(recorded_versions(tx, contract)?);
    }
    Ok(known)
}

/// Returns the software versions recorded for this contract only, excluding replaced contracts.
fn recorded_versions(tx: &mut Tx, contract: &str) -> Result<Vec<SoftwareRelease>> {
    let record = VERSIONS.get(tx, contract)?;
    let list = record.map(Vec::deserialize).transpose();
    list.map(Option::unwrap_or_default).map_err(|why| VERSIONS.invalid(why))
}

fn was_current(tx: &mut Tx, contract: &str, software: &ProvenSoftware) -> Result<bool> {
    let known = known_versions(tx, contract)?;
    Ok(software.release.as_ref().is_some_and(|release| known.iter().any(|existing| existing.is_same_version(release))))
}

impl ProvenSoftware {
    /// Extracts the attested software from evidence claims. Returns `None` for kinds of evidence that do not identify
    /// their software.
    fn from_claims(kind: &EvidenceKind, claims: &Claims) -> Option<Self> {
        let digest = hex::encode(kind.software_digest(claims)?);
        let claim = |part: &str| claims.get(&kind.release_claim(part)?);
        let text = |part: &str| Some(claim(part)?.as_str()?.to_owned());
        let release = || {
            Some(SoftwareRelease {
                issuer: text("issuer")?,
                feed: text("feed")?,
                svn: claim("svn")?.as_u64()?,
                digest: digest.clone(),
                ledgers: text("ledgers")?,
                since: None,
                withdrawn: false,
            })
        };
        Some(Self { release: release(), digest })
    }

    /// Returns whether the software comes with a publisher's signed statement that the policy requires.
    pub(crate) fn is_signed(&self) -> bool {
        self.release.is_some()
    }

    /// Returns the value of a record's `software` field.
    pub(crate) fn to_json(&self) -> Value {
        match &self.release {
            Some(release) => json!(release),
            None => json!({ "digest": self.digest }),
        }
    }

    fn from_json(json: &Value) -> Option<Self> {
        Some(Self { digest: json.text("digest")?.to_owned(), release: SoftwareRelease::deserialize(json).ok() })
    }

    /// Returns the claims derived from the publisher's signed statement.
    fn claims(&self, kind: &EvidenceKind) -> Claims {
        let release = self.release.as_ref().map(|release| json!(release)).unwrap_or_default();
        let claim = |part: &str| Some((kind.release_claim(part)?, release.get(part)?.clone()));
        RELEASE_CLAIM_PARTS.into_iter().filter_map(claim).collect()
    }
}

impl From<SoftwareRelease> for ProvenSoftware {
    fn from(release: SoftwareRelease) -> Self {
        Self { digest: release.digest.clone(), release: Some(release) }
    }
}

impl SoftwareRules {
    /// Reads a contract's software withdrawals and holds. Returns `None` if its parties have never made any.
    pub(crate) fn read(tx: &mut Tx, contract: &str) -> Result<Option<Self>> {
        let record = RULE_RECORDS.get(tx, contract)?;
        let rules = record.map(Self::deserialize).transpose();
        let mut rules = rules.map_err(|why| RULE_RECORDS.invalid(why))?;
        if let Some(rules) = rules.as_mut().filter(|rules| !rules.withdrawn.is_empty()) {
            rules.known = known_versions(tx, contract)?;
        }
        Ok(rules)
    }

    /// Returns whether a clean room with these claims runs withdrawn software, or might do so because the claims do not
    /// identify its software.
    pub(crate) fn blocks(&self, claims: &Claims) -> bool {
        let is_stopped = |kind: &EvidenceKind| match ProvenSoftware::from_claims(kind, claims) {
            Some(software) => self.has_withdrawn(&software),
            None => !kind.software_claims().is_empty() && claims.keys().all(|name| kind.has(name)),
        };
        !self.withdrawn.is_empty() && EvidenceKind::of_policies().any(is_stopped)
    }

    /// Returns whether a party has withdrawn the software, either by its digest or by withdrawing a publisher-signed
    /// version that has the same digest.
    fn has_withdrawn(&self, software: &ProvenSoftware) -> bool {
        self.withdrawn.iter().any(|withdrawal| self.applies_to(withdrawal, software))
    }

    fn applies_to(&self, withdrawal: &Withdrawal, software: &ProvenSoftware) -> bool {
        let same = self.known.iter().filter(|version| version.digest == software.digest);
        let mut releases = software.release.iter().chain(same);
        withdrawal.digest.as_ref() == Some(&software.digest) || releases.any(|release| covers(withdrawal, release))
    }
}

/// Returns whether a withdrawal covers `release` by its publisher, product line and version.
fn covers(withdrawal: &Withdrawal, release: &SoftwareRelease) -> bool {
    let is_earlier = |svn: u64| withdrawal.and_earlier == Some(true) && release.svn < svn;
    withdrawal.svn.is_some_and(|svn| release.svn == svn || is_earlier(svn))
        && withdrawal.feed.as_ref() == Some(&release.feed)
        && withdrawal.issuer.as_deref().is_some_and(|issuer| did::canonical(issuer) == release.issuer)
}

#[cfg(test)]
mod tests;
