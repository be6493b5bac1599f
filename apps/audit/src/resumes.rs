//! Audits service restarts and the members' signed confirmations of them (D31).

use governance::{
    RESUME_MODE,
    envelope::MessageType,
    genesis::ResumeMode,
    resume::{self, RESUME_WITNESSES, RESUMES, Witness, mode},
};
use kv::UNIT_KEY;
use ledger::entry::Entry;
use protocol::tables::FORMAT;

use crate::{
    compare::{Difference, differences, key_text},
    decision::{self, ReplayBase},
    narrative::{Members, signed_at},
    records::{json, select_tables, single_record, text, writes_to, written_value},
    report::{Fact, Kind},
    request::RecordedRequest,
    timeline::Description,
};

/// A member's signed confirmation of a restart.
pub(crate) struct RestartConfirmation {
    request: RecordedRequest,
    /// The restart counter, which identifies the confirmed restart.
    counter: u64,
    /// The transaction that recorded the restart.
    restart: Option<kv::TxId>,
    differences: Vec<Difference>,
}

/// Returns whether a transaction that is not a governance decision writes restart confirmations without recording a new
/// restart.
pub(crate) fn is_confirmation(entry: &Entry<'_>) -> bool {
    writes_to(entry, RESUME_WITNESSES) && !writes_to(entry, RESUMES)
}

/// If the transaction records a restart whose Merkle root matches the preceding ledger, returns the restart counter.
pub(crate) fn verified_restart_counter(base: ReplayBase<'_>, entry: &Entry<'_>) -> Option<u64> {
    let (counter, record) = entry.public.map(RESUMES)?.iter().next()?;
    let is_right = text(&json(record.as_ref()?), "previousRoot") == hex::encode(base.root);
    key_text(counter).parse().ok().filter(|_| is_right)
}

/// Describes and checks a restart.
///
/// The node records the Merkle root from which it continues, which reveals a truncated or replaced ledger. It also
/// records the members that must confirm that nothing is missing.
pub(crate) fn describe_restart(base: ReplayBase<'_>, entry: &Entry<'_>, counter: &[u8], value: &[u8]) -> Description {
    let record = json(value);
    let continued = text(&record, "previousRoot");
    let root = hex::encode(base.root);
    let mut description = Description::new(Kind::Restart, "The service was restarted.");
    description.facts = vec![Fact::new("Continues from transaction", text(&record, "previousTransactionId"))];
    if continued == root {
        description.confirm("The recorded Merkle root matches the ledger at this point.");
    } else {
        description.contradict("Merkle root recorded by the restarted node", root, continued);
    }
    description.differences.extend(check_required_witnesses(base, entry, &key_text(counter)));
    description
}

/// Checks that the members required to confirm a restart are exactly the voting members at the time.
fn check_required_witnesses(base: ReplayBase<'_>, entry: &Entry<'_>, counter: &str) -> Vec<Difference> {
    let mut tx = base.tx();
    // Until a service has switched, only the nodes that support the switch ask for confirmations.
    let is_early = matches!(mode::awaits_switch(&mut tx), Ok(true)) && writes_to(entry, RESUME_WITNESSES);
    if is_early || matches!(mode::recorded(&mut tx), Ok(Some(ResumeMode::Witnessed))) {
        let noted = counter.parse().map_err(|_| "an invalid counter".to_owned());
        let noted = noted.and_then(|counter| resume::begin(&mut tx, counter).map_err(|why| why.to_string()));
        if let Err(why) = noted {
            return vec![Difference::new("restart record", "a valid record", why)];
        }
    }
    differences(tx.writes(), &select_tables(&entry.public, |table| table == RESUME_WITNESSES))
}

/// Checks that the resume mode changes exactly if a stored service reaches format level 9 (D215).
pub(crate) fn check_mode(base: ReplayBase<'_>, entry: &Entry<'_>) -> Vec<Difference> {
    let mut tx = base.tx();
    if let Some(level) = written_value(entry, FORMAT, &UNIT_KEY) {
        tx.put(FORMAT, UNIT_KEY.to_vec(), level.clone());
        if let Err(why) = mode::switch(&mut tx) {
            return vec![Difference::new("format level and resume mode", "valid records", why.to_string())];
        }
    }
    let of_mode = |writes| select_tables(writes, |table| table == RESUME_MODE);
    differences(&of_mode(tx.writes()), &of_mode(&entry.public))
}

/// Checks a transaction that writes restart confirmations. It must contain exactly one member's signed confirmation.
pub(crate) fn check_confirmation(base: ReplayBase<'_>, entry: &Entry<'_>) -> Result<RestartConfirmation, Difference> {
    let one = single_record::<Witness>(entry, RESUME_WITNESSES);
    let Some((member, Witness { counter, request: Some(request), .. })) = one else {
        return Err(Difference::new(RESUME_WITNESSES, "a single member's signed confirmation", "other writes"));
    };
    let request = RecordedRequest::read(member, &request)?;
    let restart = base.state.get(RESUMES, counter.to_string().as_bytes()).map(|record| record.written);
    let differences = replay_confirmation(base, entry, &request);
    Ok(RestartConfirmation { request, counter, restart, differences })
}

/// Replays a restart confirmation and returns any differences from the recorded transaction.
fn replay_confirmation(base: ReplayBase<'_>, entry: &Entry<'_>, request: &RecordedRequest) -> Vec<Difference> {
    if request.kind != MessageType::Resume {
        return vec![Difference::new("signed request", "a restart confirmation", request.kind.as_str())];
    }
    decision::replay_request(base, entry, request, |tx, signed, _| resume::witness(tx, signed, &request.member))
}

/// Returns a difference if the service has not resumed after its last restart, or a party of the contract has not
/// confirmed it.
pub(crate) fn early_release(base: ReplayBase<'_>, contract: &str) -> Option<Difference> {
    let mut tx = base.tx();
    let error = match resume::check_caller(&mut tx, "") {
        Ok(false) => return None,
        Ok(true) => application::terms::check_parties_present(&mut tx, contract).err()?,
        Err(why) => why,
    };
    Some(Difference::new(
        "key release to a clean room",
        "no key release until the members have confirmed the restart",
        error.code,
    ))
}

impl RestartConfirmation {
    /// Returns the member who confirmed a restart, and the last seqno that the member's signature vouches for, which is
    /// the transaction before the restart.
    ///
    /// Returns `None` unless the confirmation is valid and `verified` contains the restart's counter. `verified` lists
    /// the restarts whose recorded Merkle root was correct.
    pub(crate) fn covers(&self, verified: &[u64]) -> Option<(&str, u64)> {
        let restart = self.restart.filter(|_| self.differences.is_empty() && verified.contains(&self.counter))?;
        Some((&self.request.member, restart.seqno.saturating_sub(1)))
    }

    pub(crate) fn describe(self, is_covering: bool, members: &Members) -> Description {
        let who = members.display_name(&self.request.member);
        let restart = self.restart.map_or_else(|| "an unknown transaction".into(), |restart| restart.to_string());
        let title = format!("{who} confirmed that nothing it had seen was missing after the restart in {restart}.");
        let mut description = Description::new(Kind::Acknowledgement, title);
        description.facts.extend(signed_at(&self.request));
        if is_covering {
            let text = "The member signed the ledger's Merkle root from before the restart.";
            description.confirm(text);
        }
        description.differences = self.differences;
        description
    }
}

#[cfg(test)]
mod tests;
