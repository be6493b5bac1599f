//! Audits the custody chain, and collects its epochs and the ledger's constitutions for the report.
//!
//! A replay shows which events a transaction must append, but each entry also contains a random nonce. The comparison
//! with a replay therefore ignores the nonces and the chain's hash, and this module verifies the hash links instead.

use application::countersigning::audit::{Coverage, coverage};
use client::custody::KeyHistory;
use governance::{resume::RESUMES, running_time::RUNNING_TIME, service};
use kv::{State, Tx, UNIT_KEY};
use ledger::{entry::Entry, tables};
use protocol::{
    api::ServiceStatus,
    countersigning::{COUNTERSIGNERS, LAST_LINKS},
    custody::{self, CustodyEvent, CustodyHead, CustodyRecord, CustodyTip, Epoch},
    tables::{CUSTODY, CUSTODY_TIP, FORMAT},
};

use crate::{
    compare::{Difference, differences_in, key_text},
    custody_report::{ConstitutionSummary, CountersignerSummary, CustodySummary, EpochSummary, ShareHolder},
    decision::{self, ReplayBase},
    narrative::Members,
    records::{json, table_writes, utf8, writes_to, written_records, written_value},
    report::Kind,
    request::refusal,
    timeline::Description,
};

/// The tables that hold the custody chain.
const CHAIN_TABLES: [&str; 2] = [CUSTODY, CUSTODY_TIP];

/// Returns whether a service's first transaction records that the service is strict.
pub(crate) fn starts_strict_service(entry: &Entry<'_>) -> bool {
    let first = written_value(entry, CUSTODY, b"0");
    let first = first.and_then(|record| serde_json::from_slice::<CustodyRecord>(record).ok());
    first.is_some_and(|record| matches!(record.event, CustodyEvent::Start { strict: true, .. }))
}

/// The custody chain and the constitutions of the transactions so far.
#[derive(Debug, Default)]
pub(crate) struct CustodyHistory(CustodySummary);

impl CustodyHistory {
    /// Records a transaction of any kind, and returns the ways in which it breaks the chain.
    pub(crate) fn record_transaction(
        &mut self,
        state: &State,
        entry: &Entry<'_>,
        members: &Members,
    ) -> Vec<Difference> {
        let transaction = || entry.tx_id.to_string();
        if let Some(source) = written_value(entry, tables::CONSTITUTION, &UNIT_KEY) {
            self.record_constitution(json(source).as_str().unwrap_or_default(), transaction());
        }
        let (events, mut found) = follow_links(state, entry);
        for event in events {
            match event {
                CustodyEvent::Start { strict, upgraded } => (self.0.strict, self.0.complete) = (strict, !upgraded),
                CustodyEvent::Origin(_) => self.0.strict = true,
                CustodyEvent::Epoch(epoch) => self.0.epochs.push(summarise(&epoch, transaction(), members)),
                _ => {}
            }
        }
        found.extend(check_level(state, entry));
        found
    }

    /// Returns the summary. `state` is the state at the end of the ledger.
    pub(crate) fn into_summary(self, state: &State, keys: KeyHistory, members: &Members) -> CustodySummary {
        let mut tx = Tx::new(state.clone());
        let is_open = service::status(&mut tx) == Ok(ServiceStatus::Open);
        let is_settled = custody::tip(&mut tx).is_ok_and(|tip| tip.is_settled());
        let named =
            |coverage: Coverage| CountersignerSummary { name: members.display_name(&coverage.member), coverage };
        CustodySummary {
            countersigners: coverage(state).into_iter().map(named).collect(),
            rekey_due: is_open && custody::has_level(&mut tx) && !is_settled,
            service_key: keys.custody(),
            keys,
            ..self.0
        }
    }

    fn record_constitution(&mut self, source: &str, transaction: String) {
        let digest = crypto::sha256_hex(source);
        if self.0.constitutions.last().is_none_or(|last| last.digest != digest) {
            self.0.constitutions.push(ConstitutionSummary {
                transaction,
                released: client::custody::is_released_constitution(&digest),
                digest,
                source: source.to_owned(),
            });
        }
    }
}

/// Returns whether a transaction without a member's request extends the chain for a reason other than a restart,
/// a new primary or a new countersigner.
pub(crate) fn is_automatic_rekey(entry: &Entry<'_>) -> bool {
    writes_to(entry, CUSTODY) && !writes_to(entry, RESUMES) && !records_term(entry) && !adds_countersigner(entry)
}

fn adds_countersigner(entry: &Entry<'_>) -> bool {
    writes_to(entry, COUNTERSIGNERS) && !writes_to(entry, LAST_LINKS)
}

fn records_term(entry: &Entry<'_>) -> bool {
    written_records::<CustodyRecord>(entry, CUSTODY).any(|record| record.event == CustodyEvent::Term)
}

/// Describes and replays the transaction with which the primary starts the chain after an upgrade, or replaces the
/// ledger secret because an earlier transaction made a rekey due.
pub(crate) fn describe_automatic_rekey(base: ReplayBase<'_>, entry: &Entry<'_>) -> Description {
    let title = if base.record(CUSTODY_TIP, &UNIT_KEY).is_none() {
        "The service started its custody chain after an upgrade."
    } else {
        "The service replaced its ledger secret, which a recovery or a closed proposal had made necessary."
    };
    let mut description = Description::new(Kind::Custody, title);
    description.is_important = true;
    description.differences = decision::replay(base, entry, |tx| {
        decision::with_context(entry, |context| Ok(governance::custody::settle(tx, context)?))
    });
    description.confirm_if_consistent("The transaction was due, and its entries match the service's state.");
    description
}

/// Checks that a transaction without a member's request extends the chain only to record a restart, a new primary or
/// a new countersigner. A new format level or the end of a waiting period can also make a rekey due.
pub(crate) fn check_restart(base: ReplayBase<'_>, entry: &Entry<'_>) -> Vec<Difference> {
    let mut tx = base.tx();
    let writes = |table: &str| writes_to(entry, table);
    let replayed = if writes(RESUMES) {
        governance::custody::record_restart(&mut tx, &[0; 32])
    } else if records_term(entry) && writes(tables::HISTORICAL_ENCRYPTED_LEDGER_SECRET) {
        governance::custody::record_term(&mut tx, &[0; 32])
    } else if writes(CUSTODY_TIP) && (writes(FORMAT) || writes(RUNNING_TIME)) {
        governance::custody::require_rekey(&mut tx)
    } else if adds_countersigner(entry) {
        custody::record_countersigner(&mut tx, "").map_err(Into::into)
    } else {
        Ok(())
    };
    if let Err(error) = replayed {
        return vec![refusal(&error.into())];
    }
    differences_in(&CHAIN_TABLES, tx.writes(), &entry.public)
}

/// Returns the events that a transaction appends. Also returns a difference for every other write to the chain, and for
/// a head that does not follow from the previous head and the appended entries.
fn follow_links(state: &State, entry: &Entry<'_>) -> (Vec<CustodyEvent>, Vec<Difference>) {
    if CHAIN_TABLES.iter().all(|table| !writes_to(entry, table)) {
        return (Vec::new(), Vec::new());
    }
    let head_in = |tip: &[u8]| serde_json::from_slice::<CustodyTip>(tip).ok().map(|tip| tip.head);
    // The transaction that wrote an unreadable tip has already been reported.
    let before = state.get(CUSTODY_TIP, &UNIT_KEY).and_then(|tip| head_in(&tip.value));
    let before: CustodyHead = before.unwrap_or_default();
    let mut head = before;
    let mut events = Vec::new();
    let mut found = Vec::new();
    while let Some(Some(text)) = entry.public.get(CUSTODY, head.length.to_string().as_bytes()) {
        match serde_json::from_slice::<CustodyRecord>(text) {
            Ok(record) => events.push(record.event),
            Err(_) => {
                found.push(Difference::new(format!("{CUSTODY}[{}]", head.length), "a custody record", utf8(text)))
            }
        }
        head = head.extended(&crypto::sha256(text));
    }
    let is_appended = |key: &[u8]| (before.length..head.length).any(|number| number.to_string().as_bytes() == key);
    for (key, _) in table_writes(entry, CUSTODY).filter(|(key, _)| !is_appended(key)) {
        found.push(Difference::new(
            format!("{CUSTODY}[{}]", key_text(key)),
            "only new entries, at the end of the custody chain",
            "another write",
        ));
    }
    let recorded = match entry.public.get(CUSTODY_TIP, &UNIT_KEY) {
        Some(tip) => tip.and_then(|tip| head_in(tip)),
        None => Some(before),
    };
    if recorded != Some(head) {
        let recorded = recorded.map_or_else(|| "no valid record".into(), |head| head.to_string());
        found.push(Difference::new("head of the custody chain", head.to_string(), recorded));
    }
    (events, found)
}

/// Returns a difference if a transaction lowers the format level, which would switch off the rules of the higher level.
fn check_level(state: &State, entry: &Entry<'_>) -> Option<Difference> {
    let written = entry.public.get(FORMAT, &UNIT_KEY)?;
    let level = |text: &[u8]| std::str::from_utf8(text).ok()?.parse::<u64>().ok();
    let before = state.get(FORMAT, &UNIT_KEY).and_then(|stored| level(&stored.value));
    (written.and_then(|text| level(text)) < before).then(|| {
        let found = written.map_or_else(|| "a removal".into(), |text| utf8(text));
        Difference::new("format level", format!("at least {}", before.unwrap_or_default()), found)
    })
}

fn summarise(epoch: &Epoch, transaction: String, members: &Members) -> EpochSummary {
    let holders = epoch.holders.iter().map(|holder| ShareHolder {
        member: holder.member.clone(),
        name: members.display_name(&holder.member),
        key: holder.key.clone(),
        owner: holder.owner,
        alone: epoch.is_quorum(|other| other.key == holder.key),
    });
    EpochSummary {
        transaction,
        threshold: epoch.threshold,
        holders: holders.collect(),
        voters: epoch.voters.clone(),
        voter_names: epoch.voters.iter().map(|id| members.display_name(id)).collect(),
    }
}

#[cfg(test)]
mod tests;
