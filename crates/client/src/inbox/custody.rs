//! Inbox items about who can decrypt the caller's deposits and the service's keys.

use std::collections::BTreeSet;

use protocol::{
    consent::{Deposit, DepositState},
    custody::{Holder, Readers},
    stale_keys::StaleKey,
};
use serde_json::json;

use super::{InboxItem, InboxKind};
use crate::{
    ClientError, Hint, Member, Names, OutdatedTokenKeys, Result, Service, application::stale_keys, custody::Custody,
    recovery::Upgrade,
};

const STAYS_READABLE: &str = "A rekey cannot protect it, because old copies of the ledger stay readable";

const UNCONFIRMED_KEY: &str = "Until you confirm it, the other members must assume that any member may hold it, \
     and their profiles can refuse deposits";

const RAISE_QUORUM_FIRST: &str = "One other member can still decrypt new deposits, so first agree on a recovery \
     threshold that needs at least two members.";

const REPEAT_DEPOSIT: &str = "The service releases it only under a policy that you approved. Even changes that you \
     voted for can together drop a requirement, so review the whole policy. If you accept it, store the secret or grant \
     the data again.";

const OUTDATED_TOKEN_KEYS: &str = "The service has rotated its token keys. Until you update your services, they can \
     reject clean rooms and still trust a retired key";

/// The responses from which the items about custody follow.
pub(super) struct CustodyFacts {
    custody: Result<Custody>,
    deposits: Result<Vec<Deposit>>,
    stale: Result<Vec<StaleKey>>,
    token_keys: Result<Vec<OutdatedTokenKeys>>,
    upgrades: Result<Vec<Upgrade>>,
}

impl Service {
    pub(super) async fn custody_facts(&self) -> CustodyFacts {
        let (custody, deposits, stale, token_keys, upgrades) = tokio::join!(
            self.custody(),
            self.deposits(),
            self.stale_keys(),
            self.outdated_token_keys(),
            self.upgrades(|_| true)
        );
        CustodyFacts { custody, deposits, stale, token_keys, upgrades }
    }

    /// Returns the items that follow from the custody chain, which is empty below format level 3.
    ///
    /// Every page of the web UI loads the inbox, and a member must always be able to withdraw consent. A failure is
    /// therefore reported as an item instead of an error.
    pub(super) fn custody_items(&self, facts: CustodyFacts, members: &[Member]) -> Vec<InboxItem> {
        self.check_custody(facts, members).unwrap_or_else(|why| {
            let summary = "the record of who can decrypt your deposits, which could not be checked";
            vec![InboxItem {
                advice: Some(format!("The check failed: {why}.")),
                ..InboxItem::new(InboxKind::Custody, "custody".into(), summary.into())
            }]
        })
    }

    fn check_custody(&self, facts: CustodyFacts, members: &[Member]) -> Result<Vec<InboxItem>> {
        let me = members.iter().find(|member| self.is_caller(&member.id));
        if me.is_some_and(|me| !me.is_active()) {
            return Ok(Vec::new());
        }
        let CustodyFacts { custody, deposits, stale, token_keys, upgrades } = facts;
        let custody = custody?;
        let chain = &custody.chain;
        if chain.current_epoch().is_none() {
            return Ok(Vec::new());
        }
        let names = Names::new(members);
        let owner = me.map(|me| me.id.as_str());
        let deposits = if_available(deposits)?;
        let stored = deposits.iter().filter(|deposit| deposit.state == DepositState::Stored);
        let mut items: Vec<InboxItem> = stored
            .flat_map(|deposit| [exposed_item(deposit, &custody, owner, &names), withheld_item(deposit)])
            .flatten()
            .collect();
        if me.is_some_and(Member::decides) {
            items.extend(if_available(stale)?.iter().map(stale_item));
            // Only the primary knows the waiting nodes, and an election must not hide the other items.
            for upgrade in upgrades.unwrap_or_default() {
                if owner.is_some_and(|me| upgrade.awaits(me)) && upgrade.is_credible(members, &self.gate_programs()?) {
                    let summary = "an upgrade of the service".into();
                    let item = InboxItem::new(InboxKind::Upgrade, upgrade.id().to_owned(), summary);
                    items.push(item.advising("New nodes wait to take over the service", Hint::ReviewUpgrade));
                }
            }
        }
        items.extend(if_available(token_keys)?.into_iter().map(token_keys_item));
        // The clients for which a service admits Azure's containers cannot confirm a key, so its members are not asked.
        let is_asked = chain.is_strict() || !chain.is_complete();
        if let Some(me) = me.filter(|me| is_asked && custody.lacks_key_confirmation(me)) {
            let summary = "your recovery key, which is unconfirmed";
            let item = InboxItem::new(InboxKind::RecoveryKey, me.id.clone(), summary.into());
            items.push(item.advising(UNCONFIRMED_KEY, Hint::VerifyAndConfirmKey));
        }
        Ok(items)
    }
}

/// Returns an empty list while the service cannot serve it, as during a restart that awaits confirmation.
fn if_available<T>(list: Result<Vec<T>>) -> Result<Vec<T>> {
    match list {
        Err(ClientError::Refused { status: 503, .. }) => Ok(Vec::new()),
        list => list,
    }
}

/// Returns an item if one member other than `owner` can decrypt the deposit, or if its readers were never recorded.
fn exposed_item(deposit: &Deposit, custody: &Custody, owner: Option<&str>, names: &Names) -> Option<InboxItem> {
    let others = |readers: BTreeSet<&str>| -> Vec<String> {
        let others = readers.into_iter().filter(|member| Some(*member) != owner);
        others.map(|member| names.of(member).to_owned()).collect()
    };
    // The owner's own unconfirmed key has an item of its own.
    let is_confirmed =
        |holder: &Holder| Some(holder.member.as_str()) == owner || holder.is_confirmed(&custody.confirmations);
    let possible = |readers: &Readers<'_>| others(readers.possible_sole_readers(is_confirmed));
    let readers = custody.chain.readers(deposit.seqno);
    let mut when_stored = readers.clone();
    when_stored.epochs.truncate(1);
    let can_be_protected = others(custody.chain.readers(u64::MAX).sole_readers()).is_empty();
    // The gate has already told the owner about a risk that existed at the time, and that a new deposit would have too.
    if custody.chain.is_complete() && !can_be_protected && !others(when_stored.sole_readers()).is_empty() {
        return None;
    }
    let has_become_possible = possible(&when_stored).is_empty() && !possible(&readers).is_empty();
    let who = match others(readers.sole_readers()).as_slice() {
        [] if readers.is_unrecorded => "one member may be able to decrypt alone".to_owned(),
        [] if has_become_possible => "one member may be able to decrypt with an unconfirmed recovery key".to_owned(),
        [] => return None,
        [one] => format!("{one} can decrypt alone"),
        several => format!("each of {} can decrypt alone", several.join(", ")),
    };
    let summary = format!("your secret {}, which {who}", deposit.name);
    let mut item =
        deposit_item(InboxKind::ExposedDeposit, deposit, summary).advising(STAYS_READABLE, Hint::ReplaceDeposit);
    if !can_be_protected {
        item.advice = item.advice.map(|advice| format!("{advice} {RAISE_QUORUM_FIRST}"));
    }
    Some(item)
}

fn withheld_item(deposit: &Deposit) -> Option<InboxItem> {
    deposit.withheld.as_ref()?;
    let summary = format!("your secret {}, which clean rooms do not receive", deposit.name);
    Some(InboxItem {
        advice: Some(REPEAT_DEPOSIT.into()),
        ..deposit_item(InboxKind::WithheldDeposit, deposit, summary)
    })
}

fn deposit_item(kind: InboxKind, deposit: &Deposit, summary: String) -> InboxItem {
    InboxItem { contract: Some(deposit.contract.clone()), ..InboxItem::new(kind, deposit.name.clone(), summary) }
}

fn stale_item(key: &StaleKey) -> InboxItem {
    let id = json!(key.kind).as_str().unwrap_or_default().to_owned();
    let summary = format!("{key}, which a group that is no longer a recovery quorum could read");
    let (remedy, hint) = stale_keys::remedy(key);
    InboxItem {
        contract: key.contract.clone(),
        advice: Some(remedy + "."),
        hints: Vec::from_iter(hint),
        ..InboxItem::new(InboxKind::StaleKey, id, summary)
    }
}

fn token_keys_item(keys: OutdatedTokenKeys) -> InboxItem {
    let summary = format!("the token keys that your services trust for contract {}", keys.contract);
    let item = InboxItem::new(InboxKind::TokenKeys, keys.current.join(","), summary);
    InboxItem { contract: Some(keys.contract), ..item.advising(OUTDATED_TOKEN_KEYS, Hint::UpdateTokenKeys) }
}

#[cfg(test)]
mod tests {
    use protocol::custody::{CustodyChain, CustodyEvent, CustodyRecord, Epoch, PageEntry};

    use super::*;

    /// Builds a chain whose epochs start at the sequence numbers 10, 20 and so on.
    fn chain(upgraded: bool, epochs: &[(u64, &[&str])]) -> CustodyChain {
        let holder =
            |member: &&str| Holder { member: (*member).to_owned(), key: format!("key of {member}"), owner: false };
        let epochs = epochs.iter().map(|(threshold, members)| {
            CustodyEvent::Epoch(Epoch {
                threshold: *threshold,
                holders: members.iter().map(holder).collect(),
                ..Epoch::default()
            })
        });
        let start = CustodyEvent::Start { strict: false, upgraded };
        let mut chain = CustodyChain::default();
        for (event, number) in std::iter::once(start).chain(epochs).zip(0..) {
            let nonce = String::new();
            let record = json!(CustodyRecord { event, nonce }).to_string();
            let entry = PageEntry { digest: crypto::sha256_hex(&record), seqno: number * 10, record: Some(record) };
            chain.push(&entry).unwrap();
        }
        chain
    }

    fn item(chain: &CustodyChain, owner: &str, seqno: u64) -> Option<InboxItem> {
        let deposit = json!({"contractId": "study", "name": "key", "seqno": seqno, "state": "stored"});
        let deposit = serde_json::from_value(deposit).unwrap();
        let custody = Custody { chain: chain.clone(), ..Custody::default() };
        exposed_item(&deposit, &custody, Some(owner), &Names::default())
    }

    #[test]
    fn deposit_from_before_upgrade_is_listed_until_it_is_replaced() {
        let chain = chain(true, &[(2, &["ada", "birch"])]);
        // The transaction that starts an epoch is still encrypted with the previous secret.
        for seqno in [5, 10] {
            let item = item(&chain, "birch", seqno).unwrap();
            assert_eq!(item.summary, "your secret key, which one member may be able to decrypt alone");
            assert_eq!(item.advice, Some(format!("{STAYS_READABLE}. {}.", Hint::ReplaceDeposit)));
        }
        assert_eq!(item(&chain, "birch", 11), None);
    }

    #[test]
    fn only_sole_readers_other_than_owner_are_reported() {
        let chain = chain(false, &[(1, &["ada"]), (2, &["ada", "birch"])]);
        let summary = item(&chain, "birch", 15).unwrap().summary;
        assert_eq!(summary, "your secret key, which ada can decrypt alone");
        assert_eq!((item(&chain, "ada", 15), item(&chain, "birch", 25)), (None, None));
    }

    #[test]
    fn exposure_that_began_after_the_deposit_is_listed() {
        let chain = chain(false, &[(2, &["ada", "birch"]), (1, &["ada", "birch"])]);
        let advice = item(&chain, "birch", 15).unwrap().advice.unwrap();
        assert!(advice.ends_with(RAISE_QUORUM_FIRST), "{advice}");
        assert_eq!(item(&chain, "birch", 25), None, "the gate has reported this deposit's risk");
    }

    #[test]
    fn replacement_that_would_not_help_needs_higher_threshold_first() {
        let epochs: &[(u64, &[&str])] = &[(1, &["ada"])];
        let advice = item(&chain(true, epochs), "birch", 15).unwrap().advice.unwrap();
        assert!(advice.ends_with(RAISE_QUORUM_FIRST), "{advice}");
        assert_eq!(item(&chain(false, epochs), "birch", 15), None);
    }
}
