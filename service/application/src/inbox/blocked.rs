//! Inbox items for contracts whose clean rooms another party has blocked, or deprived of a secret.

use std::collections::{BTreeMap, BTreeSet};

use handler::{Result, Table};
use kv::{Tx, TxId, lossy};
use protocol::{
    api::{InboxEntry, InboxKind},
    codes, json_record,
};
use serde_json::Value;
use strict_input::visible::shorten;

use super::stops::{self, Stop};
use crate::{
    option_status::{self, EXECUTION, OptionStatus},
    principal::owner_of,
    records::{CHARGES, DELETED_SECRETS, RELEASES, RecordedRelease},
    secrets, software,
    terms::{self, EffectiveTerms, WARNING_SECONDS},
};

/// Maximum length of a secret's ID in an item, in characters.
const MAX_NAME_CHARS: usize = 200;

/// Maximum number of one owner's deletions that are listed for a contract, so that it cannot flood the inboxes.
const MAX_DELETIONS: usize = 10;

/// The last recorded request of a contract's clean rooms.
struct Activity {
    transaction: TxId,
    software: Option<Value>,
}

/// Returns the items for the contracts of the voting member `me`. `has_own_task` indicates that the member must
/// itself confirm the service state or correct a date, which its inbox already asks for.
pub(super) fn member_items(tx: &mut Tx, me: &str, clock: u64, has_own_task: bool) -> Vec<InboxEntry> {
    let mut items = Vec::new();
    for (contract, activity) in active_contracts(tx, clock) {
        // Skip a contract that cannot be read. It releases nothing, and must not hide the other contracts.
        items.extend(contract_items(tx, &contract, &activity, (me, has_own_task), clock).unwrap_or_default());
    }
    let key = |item: &InboxEntry| (item.contract_id.clone(), item.id.clone(), item.by.clone(), item.name.clone());
    let blocks = items.iter().filter(|item| item.kind == InboxKind::Blocked);
    let mut listed: BTreeSet<_> = blocks.map(key).collect();
    let mut deletions: BTreeMap<_, usize> = BTreeMap::new();
    for stop in stops::recent(tx, clock) {
        let Some(item) = stop_item(tx, &stop, me, clock).unwrap_or_default() else { continue };
        // Only deletions that are still in force count, because others could otherwise displace them.
        let count = deletions.entry((item.contract_id.clone(), item.by.clone())).or_default();
        *count += usize::from(stop.secret.is_some());
        if (stop.secret.is_none() || *count <= MAX_DELETIONS) && listed.insert(key(&item)) {
            items.push(item);
        }
    }
    items
}

/// Returns the item for a stop that is still in force.
fn stop_item(tx: &mut Tx, stop: &Stop, me: &str, clock: u64) -> Result<Option<InboxEntry>> {
    let contract = terms::latest(tx, &stop.contract)?;
    if !expects_runs(tx, &contract, me, clock)? {
        return Ok(None);
    }
    match &stop.secret {
        Some(secret) if EffectiveTerms::read(tx, &contract)?.terms.has_party(owner_of(secret)) == Some(false) => {
            Ok(None)
        }
        Some(secret) => deleted_secret_item(tx, &contract, secret, owner_of(secret), me),
        None => Ok(suspension_item(&contract, &option_status::consent_status(tx, &contract, EXECUTION, clock)?)),
    }
}

/// A party that has withdrawn its own consent does not expect the clean rooms to run.
fn expects_runs(tx: &mut Tx, contract: &str, me: &str, clock: u64) -> Result<bool> {
    let in_force = EffectiveTerms::read(tx, contract)?;
    let has_expired = in_force.terms.valid_until.is_some_and(|end| terms::moment_from_clock(clock) >= end);
    Ok(!has_expired && option_status::member_consents(tx, contract, me)?)
}

fn suspension_item(contract: &str, status: &OptionStatus) -> Option<InboxEntry> {
    let code = status.reason_code().filter(|code| *code == codes::CONTRACT_DISABLED)?;
    let by = status.first_disabler().map(str::to_owned);
    Some(InboxEntry { by, ..InboxEntry::in_contract(InboxKind::Blocked, code, contract) })
}

/// Returns the contracts whose clean rooms have recently received a key, charged a budget or run a new software
/// version. The records of a contract without terms have no date, so such a contract never becomes idle.
fn active_contracts(tx: &mut Tx, clock: u64) -> BTreeMap<String, Activity> {
    let from = terms::moment_from_clock(clock).0.saturating_sub(WARNING_SECONDS);
    let mut active: BTreeMap<String, Activity> = BTreeMap::new();
    for table in [software::CURRENT, RELEASES, CHARGES] {
        for (key, record) in tx.entries(table) {
            let (time, software) = match Table::<Value>::new(table).parse(&record).unwrap_or_default() {
                Value::Array(mut versions) => {
                    let newest = versions.pop();
                    (newest.as_ref().and_then(|version| version.get("since")?.as_i64()), newest)
                }
                record => (
                    terms::recorded_time(&record).0.map(|time| time.0),
                    RecordedRelease::new(&record).software.cloned(),
                ),
            };
            let Some(transaction) = tx.written(table, &key).filter(|_| time.is_none_or(|time| time > from)) else {
                continue;
            };
            let Ok(contract) = terms::latest(tx, &lossy(&key)) else {
                continue;
            };
            if active.get(&contract).is_none_or(|known| known.transaction < transaction) {
                active.insert(contract, Activity { transaction, software });
            }
        }
    }
    active
}

fn contract_items(
    tx: &mut Tx,
    contract: &str,
    activity: &Activity,
    (me, has_own_task): (&str, bool),
    clock: u64,
) -> Result<Vec<InboxEntry>> {
    if !expects_runs(tx, contract, me, clock)? {
        return Ok(Vec::new());
    }
    let mut items = Vec::new();
    let status = option_status::consent_status(tx, contract, EXECUTION, clock)?;
    match status.reason_code() {
        Some(codes::CONTRACT_DISABLED) => items.extend(suspension_item(contract, &status)),
        Some(code) if code == codes::PARTY_MISSING || !has_own_task => {
            items.push(InboxEntry::in_contract(InboxKind::Blocked, code, contract));
        }
        _ => {}
    }
    items.extend(deleted_secret_items(tx, contract, activity, me)?);
    let withdrawals = software::blocking_withdrawals(tx, contract, activity.transaction, activity.software.as_ref())?;
    for withdrawal in withdrawals.into_iter().filter(|withdrawal| withdrawal.by.as_deref() != Some(me)) {
        items.push(InboxEntry {
            version: withdrawal.version,
            by: withdrawal.by,
            ..InboxEntry::in_contract(InboxKind::Withdrawal, withdrawal.subject, contract)
        });
    }
    Ok(items)
}

json_record! {
    /// A contract's latest secret deletion.
    struct DeletionRecord<'a> {
        secret_id: Option<&'a str> = "secretId",
        deleted_by: Option<&'a str> = "id",
    }
}

/// Returns an item for each secret that someone else has deleted since the clean rooms last received something. A
/// contract inherits the secrets of the contracts that it replaced, and the state holds the last deletion under each.
fn deleted_secret_items(tx: &mut Tx, contract: &str, activity: &Activity, me: &str) -> Result<Vec<InboxEntry>> {
    let lineage = terms::lineage(tx, contract)?;
    let mut items = Vec::new();
    for key in lineage.iter().map(String::as_bytes) {
        if tx.written(DELETED_SECRETS, key) <= Some(activity.transaction) {
            continue;
        }
        let record = Table::<Value>::new(DELETED_SECRETS).get_or_default(tx, key)?;
        let deletion = DeletionRecord::new(&record);
        let (Some(secret), Some(by)) = (deletion.secret_id, deletion.deleted_by) else {
            continue;
        };
        items.extend(deleted_secret_item(tx, contract, secret, by, me)?);
    }
    Ok(items)
}

/// Returns the item for a secret that `by` has deleted, unless it has been stored again.
fn deleted_secret_item(tx: &mut Tx, contract: &str, secret: &str, by: &str, me: &str) -> Result<Option<InboxEntry>> {
    let is_stored = terms::lineage(tx, contract)?.iter().any(|holder| secrets::table(holder).has(tx, secret));
    let item = || InboxEntry {
        by: Some(by.to_owned()),
        name: Some(shorten(secret, MAX_NAME_CHARS)),
        ..InboxEntry::in_contract(InboxKind::Blocked, codes::SECRET_NOT_FOUND, contract)
    };
    Ok((by != me && !is_stored).then(item))
}

#[cfg(test)]
mod tests {
    use handler::Input;
    use protocol::{JsonFields, LEVEL_9, tables::FORMAT};
    use serde_json::json;

    use super::*;
    use crate::{
        authorisation::Principal,
        records::{MEMBERS_INFO, UNCONFIRMED_RECOVERY},
        runtime_options::disable_contract,
        terms::CONTRACT_TERMS,
        testing::{NOW, commit, member, sign_at, with_policy},
    };

    /// Returns a contract between `active` and `other`, whose clean rooms last wrote `record` to `table`.
    fn running(table: &str, record: &Value) -> Tx {
        let mut tx = with_policy();
        tx.put(MEMBERS_INFO, "other", r#"{"status":"Active"}"#);
        tx.put(table, "c", record.to_string());
        commit(tx)
    }

    fn shown(tx: &Tx, me: &str) -> Vec<String> {
        let items = member_items(&mut commit(tx.clone()), me, NOW, false);
        let describe = |item: &Value| ["kind", "id", "by"].map(|name| item.text(name).unwrap_or("-")).join(" ");
        items.iter().map(|item| describe(&json!(item))).collect()
    }

    fn withdraw(tx: &mut Tx, withdrawals: &[(&str, &str)]) {
        let entry = |(digest, by): &(&str, &str)| json!({"digest": digest, "proposalId": "p", "proposer": by});
        let withdrawn: Vec<Value> = withdrawals.iter().map(entry).collect();
        tx.put(software::RULES, "c", json!({ "withdrawn": withdrawn }).to_string());
    }

    #[test]
    fn withdrawal_of_running_software_is_shown_after_any_recent_activity() {
        let now = terms::moment_from_clock(NOW);
        let version = json!({"issuer": "i", "feed": "f", "svn": 1, "digest": "aa", "ledgers": "l", "since": now.0});
        for (table, record) in [
            (CHARGES, json!({"time": now.to_string(), "software": {"digest": "aa"}})),
            (RELEASES, json!({"software": {"digest": "aa"}})),
            (software::CURRENT, json!([version])),
        ] {
            let mut tx = running(table, &record);
            withdraw(&mut tx, &[("aa", "other"), ("bb", "other"), ("cc", "active")]);
            assert_eq!(shown(&tx, "active"), ["withdrawal aa other"], "{table}");
            assert_eq!(shown(&tx, "other"), [""; 0], "{table}");
        }
        let mut idle = running(RELEASES, &json!({"time": "1970-01-02T00:00:00Z"}));
        withdraw(&mut idle, &[("aa", "other")]);
        assert_eq!(shown(&idle, "active"), [""; 0]);
    }

    #[test]
    fn withdrawal_is_shown_until_other_software_runs() {
        let mut tx = running(RELEASES, &json!({}));
        withdraw(&mut tx, &[("aa", "other")]);
        assert_eq!(shown(&tx, "active"), ["withdrawal aa other"]);
        let mut tx = commit(tx);
        tx.put(RELEASES, "c", r#"{"software":{"digest":"bb"}}"#);
        assert_eq!(shown(&tx, "active"), [""; 0]);
    }

    #[test]
    fn withdrawn_consent_is_shown_to_parties_that_still_consent() {
        let mut tx = running(RELEASES, &json!({}));
        assert_eq!(shown(&tx, "active"), [""; 0]);
        option_status::set_execution_consent(&mut tx, "c", Principal::member("other"), false).unwrap();
        assert_eq!(shown(&tx, "active"), ["blocked ContractDisabled other"]);
        assert_eq!(shown(&tx, "other"), [""; 0]);
        tx.put(CONTRACT_TERMS, "c", r#"{"terms":{"parties":["other"]}}"#);
        assert_eq!(shown(&tx, "active"), [""; 0]);
    }

    #[test]
    fn deleted_secret_is_shown_until_it_is_stored_again() {
        let mut tx = running(RELEASES, &json!({}));
        tx.put(DELETED_SECRETS, "c", r#"{"secretId":"other_key","id":"other","idType":"member"}"#);
        assert_eq!(shown(&tx, "active"), ["blocked SecretNotFound other"]);
        assert_eq!(shown(&tx, "other"), [""; 0]);
        tx.put("secrets-c", "other_key", r#"{"value":"v"}"#);
        assert_eq!(shown(&tx, "active"), [""; 0]);
    }

    fn idle_at_level_9() -> Tx {
        let mut tx = running(RELEASES, &json!({"time": "1970-01-02T00:00:00Z"}));
        tx.put(FORMAT, kv::UNIT_KEY.to_vec(), LEVEL_9.to_string());
        commit(tx)
    }

    fn request(parameter: &'static str, value: &str) -> Input {
        let params = vec![("contractId", "c".to_owned()), (parameter, value.to_owned())];
        Input { params, now: NOW, ..Input::default() }
    }

    #[test]
    fn suspension_of_idle_contract_is_shown_for_a_month() {
        let mut tx = idle_at_level_9();
        disable_contract(&mut tx, &member("other"), &request("option", EXECUTION)).unwrap();
        assert_eq!(shown(&tx, "active"), ["blocked ContractDisabled other"]);
        assert_eq!(shown(&tx, "other"), [""; 0]);
        assert!(member_items(&mut commit(tx.clone()), "active", NOW + 31 * 86_400_000, false).is_empty());
        tx.put(RELEASES, "c", "{}");
        assert_eq!(shown(&tx, "active"), ["blocked ContractDisabled other"], "an active contract is listed once");
        option_status::set_execution_consent(&mut tx, "c", Principal::member("other"), true).unwrap();
        assert_eq!(shown(&tx, "active"), [""; 0]);
    }

    #[test]
    fn every_removal_is_shown_although_clean_rooms_continue_with_other_data() {
        let mut tx = idle_at_level_9();
        for name in ["patients", "visits"] {
            tx.put("secrets-c", format!("other_{name}"), r#"{"value":"v"}"#);
            secrets::delete_secret(&mut tx, &member("other"), &request("secretName", name)).unwrap();
        }
        let mut tx = commit(tx);
        tx.put(RELEASES, "c", "{}");
        assert_eq!(shown(&tx, "active"), ["blocked SecretNotFound other"; 2]);
        assert_eq!(shown(&tx, "other"), [""; 0]);
        tx.put("secrets-c", "other_visits", r#"{"value":"v"}"#);
        assert_eq!(shown(&tx, "active"), ["blocked SecretNotFound other"]);
    }

    #[test]
    fn removals_cannot_flood_an_inbox() {
        let mut tx = idle_at_level_9();
        for name in (0..50).map(|at| format!("{at}{}", "x".repeat(500))) {
            stops::record(&mut tx, "c", Some(&format!("other_{name}")), NOW);
        }
        let items = member_items(&mut commit(tx.clone()), "active", NOW, false);
        let lengths: Vec<usize> = items.iter().map(|item| item.name.as_ref().unwrap().chars().count()).collect();
        assert_eq!(lengths, [MAX_NAME_CHARS + 1; 10]);
        tx.put(CONTRACT_TERMS, "c", r#"{"terms":{"parties":["active"]}}"#);
        assert_eq!(shown(&tx, "active"), [""; 0], "the owner is no party");
    }

    #[test]
    fn restored_secrets_and_invented_contracts_displace_no_removal() {
        let mut tx = idle_at_level_9();
        stops::record(&mut tx, "c", Some("other_patients"), NOW - 1000);
        for at in 0..20 {
            stops::record(&mut tx, &format!("invented{at}"), Some("other_key"), NOW);
            stops::record(&mut tx, "c", Some(&format!("other_{at}")), NOW);
            tx.put("secrets-c", format!("other_{at}"), r#"{"value":"v"}"#);
        }
        let items = member_items(&mut commit(tx), "active", NOW, false);
        assert_eq!(items.iter().map(|item| item.name.as_deref()).collect::<Vec<_>>(), [Some("other_patients")]);
    }

    #[test]
    fn deletion_of_inherited_secret_is_shown() {
        let mut tx = running(RELEASES, &json!({}));
        tx.put(CONTRACT_TERMS, "old", r#"{"terms":{},"replacedBy":"c"}"#);
        tx.put(CONTRACT_TERMS, "c", r#"{"terms":{"replaces":"old"}}"#);
        tx.put(DELETED_SECRETS, "old", r#"{"secretId":"other_key","id":"other"}"#);
        assert_eq!(shown(&tx, "active"), ["blocked SecretNotFound other"]);
        tx.put("secrets-c", "other_key", r#"{"value":"v"}"#);
        assert_eq!(shown(&tx, "active"), [""; 0]);
    }

    #[test]
    fn own_task_does_not_hide_missing_party() {
        let mut tx = running(RELEASES, &json!({}));
        tx.put(CONTRACT_TERMS, "c", r#"{"terms":{"parties":["active","gone"]}}"#);
        let items = member_items(&mut commit(tx), "active", NOW, true);
        assert_eq!(json!(items), json!([{"kind": "blocked", "id": "PartyMissing", "contractId": "c"}]));
    }

    #[test]
    fn absent_party_and_its_wrong_date_are_shown() {
        let end = terms::moment_from_clock(NOW + 1_000_000).to_string();
        let with = |change: &dyn Fn(&mut Tx)| {
            let mut tx = running(RELEASES, &json!({}));
            let terms = json!({"terms": {"parties": ["active", "other"], "validUntil": end}});
            tx.put(CONTRACT_TERMS, "c", terms.to_string());
            change(&mut tx);
            shown(&tx, "active")
        };
        assert_eq!(with(&|tx| sign_at(tx, "other", NOW + 2_000_000)), ["blocked ContractEnded -"]);
        assert_eq!(with(&|tx| tx.remove(MEMBERS_INFO, "other")), ["blocked PartyMissing -"]);
        let absent = with(&|tx| tx.put(UNCONFIRMED_RECOVERY, "other", r#"{"recovery":1}"#));
        assert_eq!(absent, ["blocked RecoveryNotConfirmed -"]);
    }
}
