//! Writes a secret's record, with the conditions and safeguards that its owner has asked for.

use handler::{ApiError, Input, Result, to_js_text};
use kv::Tx;
use protocol::{consent::DepositConditions, custody::has_level, results::REMOVAL_LEVEL};
use serde_json::Value;

use super::{
    Attributes, grants,
    history::{self, Safeguard},
    is_data, is_data_record, is_withheld, table,
    tie::{self, Tie},
};
use crate::{
    attested::release,
    countersigning,
    deposit_request::check_custody,
    format_level,
    records::SecretRecord,
    run_consent::Removals,
    signed_consent::{self, SignedConsent},
    terms,
    withdrawals::{Grant, Precondition},
};

/// What accompanies a secret's record in a request.
#[derive(Default)]
pub(super) struct SecretWrite {
    pub(super) conditions: DepositConditions,
    pub(super) signed: Option<SignedConsent>,
    pub(super) is_countersigned: bool,
    /// The node's clock, in milliseconds since the Unix epoch.
    pub(super) clock: u64,
}

impl SecretWrite {
    /// Returns whether the request must be applied even if it repeats the stored record, because storing a secret again
    /// is how its owner approves the current policy, or allows a withheld secret's release.
    pub(super) fn renews(&self, tx: &mut Tx, contract: &str, id: &str) -> bool {
        self.conditions.policy.is_some() || (has_level(tx) && is_withheld(tx, contract, id))
    }

    /// Writes a secret's record, unless the secret was replaced or deleted after the caller last read the service state
    /// (D56). The request succeeds if the same value is already stored, so that a client can retry after a lost
    /// response.
    ///
    /// # Errors
    /// 400 `InvalidInput` for a malformed precondition; 409 `ConsentReplayed`; 412 `PreconditionFailed`,
    /// `CustodyChanged` or `PolicyChanged`; 503 `RekeyPending`.
    pub(super) fn apply(&self, tx: &mut Tx, input: &Input, id: &str, record: &Value) -> Result {
        let contract = input.param("contractId");
        countersigning::require_no_departure(tx, contract, Some(grants::owner_of(id)))?;
        countersigning::require_nomination(tx, contract, grants::owner_of(id))?;
        if record.get(super::LOCKED).is_none() {
            countersigning::unlocking::refuse_unlocked(tx, contract, grants::owner_of(id))?;
        }
        let table = table(contract).name;
        let text = to_js_text(record);
        let is_repeated = |tx: &mut Tx| {
            // Compare digests, so that timing reveals nothing about the stored value.
            let stored = tx.get(&table, id).map(|stored| crypto::sha256(&stored));
            stored == Some(crypto::sha256(text.as_bytes()))
        };
        let used = self.signed.as_ref().and_then(|signed| signed.used_in(tx));
        if used.is_some() && used == tx.written(&table, id) && is_repeated(tx) {
            return Ok(());
        }
        let stale = self.stale_precondition(tx, input, id)?;
        if let Some(stale) = stale.clone().filter(|_| !is_repeated(tx)) {
            return Err(stale);
        }
        if let Some(used) = used {
            return Err(signed_consent::replayed(used));
        }
        check_custody(tx, &self.conditions)?;
        if stale.is_some() && !self.renews(tx, contract, id) {
            return Ok(());
        }
        let policy = self.conditions.policy.as_deref();
        let tie = policy.map(|digest| Tie::new(tx, contract, id, digest, self.clock));
        tie::set(tx, contract, id, tie.transpose()?.as_ref());
        if is_data_record(id, record) {
            release::received::record_refresh(tx, contract, id)?;
        }
        // Overwriting a data grant with anything else removes the data, like a deletion.
        if !is_data_record(id, record) && format_level::has_level(tx, REMOVAL_LEVEL) && is_data(tx, contract, id)? {
            Removals::record(tx, contract, id, true)?;
        }
        let is_tied = policy.is_some() && !Attributes::of(record).allows_trusted_host;
        let safeguards = [
            self.is_countersigned.then_some(Safeguard::Countersigned),
            record.get(super::LOCKED).map(|_| Safeguard::Locked),
            is_tied.then_some(Safeguard::Tied),
        ];
        let safeguards = safeguards.into_iter().flatten().collect();
        history::record_change(tx, contract, id, SecretRecord::new(record).value, &safeguards)?;
        if let Some(signed) = &self.signed {
            signed.record(tx);
        }
        tx.put(&table, id.to_owned(), text);
        Ok(())
    }

    /// Returns the 412 error if the secret was stored or deleted after the caller read the service state.
    fn stale_precondition(&self, tx: &mut Tx, input: &Input, id: &str) -> Result<Option<ApiError>> {
        let precondition =
            Precondition::from_query(input)?.and_signed(self.signed.as_ref().map(SignedConsent::read_at));
        let mut last_change = None;
        for contract in &terms::lineage(tx, input.param("contractId"))? {
            last_change = last_change.max(Grant::Secret { contract, id }.last_withdrawal(tx));
            if precondition.is_given() {
                last_change = last_change.max(table(contract).written(tx, id));
            }
        }
        let what = format!("The secret '{id}' was stored or deleted");
        Ok(precondition.require_after(tx, last_change).and(precondition.check(last_change, &what)).err())
    }
}
