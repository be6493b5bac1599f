//! Checks the steps of a disaster recovery that are not decided by vote: the first transaction, the submitted recovery
//! shares and the final transaction. The vote in between is replayed like any other.
//!
//! The first and final transactions are rebuilt from the preceding state, as the service builds them. Random and
//! encrypted values are not compared. The endorsement of the previous service identity is verified along with the
//! ledger's signatures.

use crypto::{AesKey, Certificate, Curve, SigningKey};
use governance::{
    GovernanceError,
    recovery::{self, BeginInput, CompleteInput},
    service::{self, ServiceInfo},
};
use itertools::Itertools;
use kv::{State, Tx, UNIT_KEY, WriteSet};
use ledger::{entry::Entry, secrets::LedgerSecrets, shares::RecoveryShares, tables};
use protocol::api::ServiceStatus;
use serde_json::Value;

use crate::{
    compare::{Difference, differences, key_text},
    decision::ReplayBase,
    genesis,
    narrative::Members,
    records::{is_active, json_or_null, stored_json, table_writes, text, utf8, writes_to, written_value},
    report::{Fact, Kind},
    service_keys,
    timeline::Description,
};

const SUBMITTED: &str = tables::ENCRYPTED_SUBMITTED_SHARES;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RecoveryStep {
    /// The first transaction of the recovery, which introduces a new service identity.
    Begin,
    /// A successor continues without the vote that a recovery needs.
    SkipVote,
    /// A member submits a recovery share, or all submitted shares are discarded because one is wrong.
    Share,
    /// The opening of the recovered service.
    End,
}

/// Classifies a transaction that is not a governance decision as a recovery step, based on the records that only a
/// recovery writes.
pub(crate) fn step(entry: &Entry<'_>) -> Option<RecoveryStep> {
    let info = written_value(entry, tables::SERVICE_INFO, &UNIT_KEY);
    let record = json_or_null(info);
    let status = text(&record, "status");
    if writes_to(entry, recovery::RECOVERIES) || status == "Recovering" {
        Some(RecoveryStep::Begin)
    } else if status == "WaitingForRecoveryShares" {
        Some(RecoveryStep::SkipVote)
    } else if info.is_some() {
        Some(RecoveryStep::End)
    } else {
        entry.public.map(SUBMITTED).map(|_| RecoveryStep::Share)
    }
}

pub(crate) fn describe(base: ReplayBase<'_>, entry: &Entry<'_>, step: RecoveryStep, members: &Members) -> Description {
    let mut description = match step {
        RecoveryStep::Begin => describe_begin(base, entry),
        RecoveryStep::SkipVote => {
            let mut description = Description::new(Kind::Recovery, "The successor began to read the private tables.");
            description.differences = compare(base, entry, recovery::skip_vote);
            description
        }
        RecoveryStep::Share => describe_share(base, entry, members),
        RecoveryStep::End => describe_end(base, entry, members),
    };
    if !entry.private.is_empty() {
        description.contradict("private tables in a recovery step", "none", "some");
    }
    description.is_important = true;
    description
}

/// Compares a transaction with the writes that the service should have made, which `write` produces.
fn compare(
    base: ReplayBase<'_>,
    entry: &Entry<'_>,
    write: impl FnOnce(&mut Tx) -> Result<(), GovernanceError>,
) -> Vec<Difference> {
    let mut tx = base.tx();
    match write(&mut tx) {
        Ok(()) => differences(tx.writes(), &entry.public),
        Err(why) => vec![disallowed_step(&why.to_string())],
    }
}

fn disallowed_step(why: &str) -> Difference {
    Difference::new("recovery step", "a step that the service allows at this point", why)
}

fn describe_begin(base: ReplayBase<'_>, entry: &Entry<'_>) -> Description {
    let last = base.state.tx_id();
    let origin = service_keys::recorded_origin(entry);
    let title = if origin.as_ref().is_some_and(|attested| attested.origin.is_handover()) {
        format!("The successor continued the ledger after transaction {last}, with a new service identity.")
    } else {
        format!("The service was recovered from its ledger up to transaction {last}, with a new service identity.")
    };
    let mut description = Description::new(Kind::Recovery, title);
    let service: Option<ServiceInfo> = genesis::single(entry, tables::SERVICE_INFO).ok();
    let earlier = service::record(&mut base.tx()).map(|info| info.cert).unwrap_or_default();
    let recorded = service.as_ref().map(|info| info.cert.clone()).unwrap_or_default();
    description.facts = vec![
        Fact::new("Previous service identity", certificate_id(&earlier)),
        Fact::new("New service identity", certificate_id(&recorded)),
    ];
    description.facts.extend(join_policy_additions(&entry.public));
    description.differences = match (service, genesis::node(entry)) {
        (Some(info), Ok(node)) => {
            let service_certificate = info.cert;
            let service_data = Some(info.service_data);
            let input = BeginInput { node, service_certificate, service_data, tx_id: entry.tx_id, origin };
            compare(base, entry, |tx| recovery::begin(tx, &input))
        }
        (None, _) => vec![disallowed_step("there is no valid service record")],
        (_, Err(table)) => vec![disallowed_step(&format!("there is no valid record in {table}"))],
    };
    description.confirm_if_consistent(
        "The recovery continues from the previous service's last signed transaction, and changed only the \
             identities of the service and its nodes.",
    );
    description
}

fn certificate_id(pem: &str) -> String {
    Certificate::from_pem(pem).map_or_else(|_| "unreadable".into(), |certificate| certificate.id())
}

/// Lists the claims that the recovering node added to the node join policy.
fn join_policy_additions(writes: &WriteSet) -> Option<Fact> {
    let tables = genesis::JOIN_POLICY.into_iter().filter_map(|table| Some((table, writes.map(table)?)));
    let added: Vec<String> = tables
        .flat_map(|(table, entries)| entries.keys().map(move |key| (table, key)))
        .map(|(table, key)| format!("{} {}", table.trim_start_matches("public:ccf.gov."), key_text(key)))
        .collect();
    (!added.is_empty()).then(|| Fact::new("Added to the node join policy", added.join(", ")))
}

/// The recovery threshold and the members that were issued a share.
struct ShareHolders {
    needed: u64,
    issued: Vec<String>,
}

impl ShareHolders {
    fn from_state(state: &State) -> Self {
        let mut tx = Tx::new(state.clone());
        let needed = service::configuration(&mut tx).map_or(0, |configuration| configuration.recovery_threshold);
        let issued = tx.get(tables::RECOVERY_SHARES, &UNIT_KEY).and_then(|json| RecoveryShares::from_json(&json).ok());
        let issued = issued.map(|issued| issued.encrypted_shares.into_keys().collect()).unwrap_or_default();
        Self { needed: needed.max(1), issued }
    }
}

fn member(state: &State, id: &str) -> Value {
    stored_json(state, tables::MEMBERS_INFO, id)
}

/// Returns the IDs of the members that have submitted their recovery shares.
fn submitters(state: &State) -> Vec<String> {
    state.iter(SUBMITTED).map(|(id, _)| utf8(id)).collect()
}

fn describe_share(base: ReplayBase<'_>, entry: &Entry<'_>, members: &Members) -> Description {
    let mut tx = base.tx();
    let earlier = submitters(base.state);
    let holders = ShareHolders::from_state(base.state);
    let written: Vec<_> = table_writes(entry, SUBMITTED).collect();
    let mut description;
    if let [(id, Some(_))] = written[..] {
        let id = utf8(id);
        let count = earlier.iter().filter(|other| **other != id).count() + 1;
        let how = match text(&member(base.state, &id), "recovery_role") {
            "Owner" => "which is sufficient on its own".to_owned(),
            _ => format!("{count} of {}", holders.needed),
        };
        let title = format!("{} submitted a recovery share ({how}).", members.display_name(&id));
        description = Description::new(Kind::Recovery, title);
        description.unchecked.push(
            "The member’s signature cannot be verified, because the request contains the share and is therefore not \
             stored in the ledger."
                .into(),
        );
        let is_holder = holders.issued.contains(&id) && is_active(base.state, &id);
        if !is_holder {
            let expected = "a share from an active member who holds one";
            description.contradict("submitted recovery share", expected, id);
        }
    } else {
        let title = "The submitted recovery shares were discarded because at least one was invalid.";
        description = Description::new(Kind::Recovery, title);
        let removed: Vec<_> = written.iter().map(|(id, _)| utf8(id)).collect();
        if written.iter().any(|(_, value)| value.is_some()) || removed != earlier {
            let found = Difference::new(
                "submitted recovery shares",
                "a single member's share, or the removal of all shares",
                "other writes",
            );
            description.differences.push(found);
        }
    }
    if service::status(&mut tx) != Ok(ServiceStatus::WaitingForRecoveryShares) {
        description.differences.push(disallowed_step("the service is not waiting for recovery shares"));
    }
    let others = entry.public.maps().filter(|(table, _)| *table != SUBMITTED);
    let others = others.map(|(table, _)| Difference::new(table, "no writes other than the recovery share", "a write"));
    description.differences.extend(others);
    description
}

fn describe_end(base: ReplayBase<'_>, entry: &Entry<'_>, members: &Members) -> Description {
    let submitters = submitters(base.state);
    let holders = ShareHolders::from_state(base.state);
    let names = submitters.iter().map(|id| members.display_name(id)).join(", ");
    let origin = governance::binding::origin(&mut base.tx()).ok().flatten();
    let is_handover = origin.is_some_and(|attested| attested.origin.is_handover());
    let title = if is_handover {
        "The successor opened the service.".to_owned()
    } else {
        format!("The recovery was completed with shares from {names}, and the service was opened.")
    };
    let mut description = Description::new(Kind::Recovery, title);
    let is_owner = |id: &String| text(&member(base.state, id), "recovery_role") == "Owner";
    let is_enough = is_handover || submitters.len() as u64 >= holders.needed || submitters.iter().any(is_owner);
    description.differences = match dummy_secrets(entry) {
        Some((secrets, service_key)) => {
            let input = CompleteInput { secrets: &secrets, service_key: &service_key, share_seed: &[1; 32], now: 0 };
            compare(base, entry, |tx| recovery::complete(tx, &input))
        }
        None => vec![disallowed_step("the previous ledger secret cannot be replaced at this point")],
    };
    if !is_enough {
        let expected = format!("at least {}", holders.needed);
        let found = submitters.len().to_string();
        description.contradict("number of submitted recovery shares", expected, found);
    }
    description.confirm_if_consistent(if is_handover {
        "New recovery shares were issued."
    } else {
        "Enough members submitted their shares, and new shares were issued."
    });
    description
}

/// Returns dummy ledger secrets and a dummy service key for the replay. Values derived from them are not compared.
fn dummy_secrets(entry: &Entry<'_>) -> Option<(LedgerSecrets, SigningKey)> {
    let info: ServiceInfo = genesis::single(entry, tables::SERVICE_INFO).ok()?;
    let created = info.current_service_create_txid?.parse::<kv::TxId>().ok()?;
    let key = |byte: u8| AesKey::from_bytes([byte; 32]).ok();
    let secrets = LedgerSecrets::from_keys([(1, key(1)?), (created.seqno, key(2)?)]).ok()?;
    Some((secrets, SigningKey::generate(Curve::P384).ok()?))
}

#[cfg(test)]
mod tests;
