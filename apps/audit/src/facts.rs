//! Collects the facts that checklists require. This happens during the single pass over the ledger, because the
//! timeline is truncated afterwards.
//!
//! Key releases, results and questions have already been checked against the rules in force when they are counted here.
//! Any mismatch is a contradiction, and after a contradiction no fact counts as shown.

use std::collections::{BTreeMap, BTreeSet};

use application::{QUESTIONS, RELEASES, RESULT_STEPS, terms::EffectiveTerms};
use governance::proposals::{ProposalInfo, ProposalState};
use kv::{State, Tx, TxId, UNIT_KEY};
use ledger::{entry::Entry, tables};
use protocol::{Principal, tables::EXECUTION_CONSENT};
use serde_json::Value;

use crate::{
    AuditInput,
    application_writes::parse_consent_statuses,
    decision::{Decision, ReplayBase},
    findings::{ChecklistAnswer, ChecklistFinding, CommandPaths, FindingList, TableFinding, TransactionTally},
    formatting::{display_time, quoted, utc},
    narrative::{ActionSummary, Members, proposal_text},
    people::SignerAttribution,
    protection::AttestationFindings,
    records::{AuditScope, EVENTS, json, table_writes, text, utf8},
    report::Signature,
};

/// Table names in the form that `cgs ledger show --table` accepts.
const RELEASES_TABLE_ARG: &str = "cgs.releases";
const CONSENT_TABLE_ARG: &str = "contracts_execution_status";
const EVENTS_TABLE_ARG: &str = "events-";
const RESULTS_TABLE_ARG: &str = "cgs.result_steps";
const QUESTIONS_TABLE_ARG: &str = "cgs.questions-";
const PROPOSALS_TABLE_ARG: &str = "proposals_info";
const REQUESTS_TABLE_ARG: &str = "cose_history";
const DRILLS_TABLE_ARG: &str = "cgs.recovery_rehearsals";
const SHARES_TABLE_ARG: &str = "recovery_shares";

/// Identifies a released item by contract, kind and item name.
type ReleaseKey = (String, String, String);

/// Accumulates checklist facts over the transactions read so far.
#[derive(Debug, Default)]
pub(crate) struct FactCollector<'a> {
    protection: AttestationFindings,
    people: SignerAttribution<'a>,
    /// Contracts with at least one key release to a clean room.
    ran: BTreeSet<String>,
    /// Key releases, counted by contract, kind and item.
    released: BTreeMap<ReleaseKey, TransactionTally>,
    /// Clean room events, counted by contract.
    reported: BTreeMap<String, TransactionTally>,
    stopped: FindingList,
    decided: FindingList,
    /// Number of approvals for each result that is still pending, by contract and result ID.
    approvals: BTreeMap<(String, String), usize>,
    announced: TransactionTally,
    reviewed: FindingList,
    answered: TransactionTally,
    /// Timestamps of the first and last valid signatures.
    kept: Option<[String; 2]>,
}

impl<'a> FactCollector<'a> {
    pub(crate) fn new(input: &AuditInput<'a>) -> Self {
        Self {
            people: SignerAttribution::new(input.desk_records),
            ..Self::default()
        }
    }

    /// Returns the tracker that attributes member signatures to team portal users.
    pub(crate) fn people(&self) -> &SignerAttribution<'a> {
        &self.people
    }

    /// Records a service signature, which covers all transactions since the previous signature.
    pub(crate) fn record_signature(&mut self, signature: &Signature, members: &Members) {
        self.people.resolve_pending(signature.time.as_deref(), members);
        let Some(time) = signature.time.as_ref().filter(|_| signature.good) else {
            return;
        };
        match &mut self.kept {
            Some([_, last]) => last.clone_from(time),
            None => self.kept = Some([time.clone(), time.clone()]),
        }
    }

    /// Records the next transaction, which must not be a signature transaction.
    pub(crate) fn record_transaction(
        &mut self,
        base: ReplayBase<'_>,
        entry: &Entry<'_>,
        scope: AuditScope<'_>,
        members: &Members,
    ) {
        self.protection.record_transaction(base, entry, scope);
        let at = entry.tx_id;
        for (contract, record) in table_writes(entry, EXECUTION_CONSENT) {
            let contract = utf8(contract);
            if let Some(record) = record.as_ref().filter(|_| scope.has(&contract)) {
                self.record_consent(base, at, &contract, record, members);
            }
        }
        for (contract, record) in table_writes(entry, RELEASES) {
            let contract = utf8(contract);
            if let Some(record) = record.as_ref().filter(|_| scope.has(&contract)) {
                self.record_release(base, at, &contract, &json(record));
            }
        }
        for (contract, record) in table_writes(entry, RESULT_STEPS) {
            let contract = utf8(contract);
            if let Some(record) = record.as_ref().filter(|_| scope.has(&contract)) {
                self.record_result_step(base, at, &contract, &json(record), members);
            }
        }
        for (table, writes) in entry.public.maps() {
            if let Some(contract) = EVENTS.iter().find_map(|prefix| table.strip_prefix(prefix))
                && scope.has(contract)
            {
                self.reported.entry(contract.to_owned()).or_default().note(at);
            }
            let of_questions = table.strip_prefix(QUESTIONS).filter(|contract| scope.has(contract));
            for question in writes.values().flatten().filter(|_| of_questions.is_some()) {
                let question = json(question);
                match text(&question, "state") {
                    "Asked" => self.people.signed(text(&question, "by"), at, QUESTIONS_TABLE_ARG),
                    "Answered" => self.answered.note(at),
                    _ => {}
                }
            }
        }
    }

    /// Records a governance decision, or a step towards one, that is within the audit's scope.
    pub(crate) fn record_decision(
        &mut self,
        base: ReplayBase<'_>,
        entry: &Entry<'_>,
        decision: &Decision,
        members: &Members,
    ) {
        let at = entry.tx_id;
        let record = entry
            .public
            .get(tables::PROPOSALS_INFO, decision.proposal.as_bytes())
            .flatten();
        let record: Option<ProposalInfo> = record.and_then(|record| serde_json::from_slice(record).ok());
        let Some(record) = record.filter(|record| record.state == ProposalState::Accepted) else {
            return;
        };
        let words = ActionSummary::from_proposal(&proposal_text(base, entry, &decision.proposal), members).words;
        let votes = record.final_votes.iter().flatten();
        let names: Vec<String> = votes
            .filter(|(_, vote)| **vote)
            .map(|(member, _)| members.display_name(member))
            .collect();
        let signed = if names.is_empty() {
            "did not require a vote".to_owned()
        } else {
            format!("was signed by {}", names.join(", "))
        };
        let (answer, text) = if decision.is_confirmed() && decision.notes.limits.is_empty() {
            (ChecklistAnswer::Shown, format!("the decision to {words} {signed}"))
        } else {
            (
                ChecklistAnswer::NotShown,
                format!("the decision to {words} {signed}, but could only be partly verified"),
            )
        };
        self.decided
            .add(TableFinding::new(answer, text, PROPOSALS_TABLE_ARG, at));
    }

    /// Records that a member signed a proposal, ballot or withdrawal.
    pub(crate) fn record_signed_request(&mut self, member: &str, at: TxId) {
        self.people.signed(member, at, REQUESTS_TABLE_ARG);
    }

    fn record_consent(&mut self, base: ReplayBase<'_>, at: TxId, contract: &str, record: &[u8], members: &Members) {
        let before = base.record(EXECUTION_CONSENT, contract.as_bytes());
        let before = before.map_or_else(Vec::new, |record| parse_consent_statuses(record));
        for switch in parse_consent_statuses(record) {
            let part = |at: usize| switch.get(at).and_then(Value::as_str).unwrap_or_default();
            if part(1) == "disabled" && !before.contains(&switch) {
                let who = members.display_name(part(0));
                let text = format!(
                    "{who} withdrew its consent to {}, and nothing was released until every party had consented again",
                    quoted(contract)
                );
                self.stopped
                    .add(TableFinding::new(ChecklistAnswer::Shown, text, CONSENT_TABLE_ARG, at));
            }
            if !before.contains(&switch) {
                self.people.signed(part(0), at, CONSENT_TABLE_ARG);
            }
        }
    }

    fn record_release(&mut self, base: ReplayBase<'_>, at: TxId, contract: &str, record: &Value) {
        let is_first = self.ran.insert(contract.to_owned());
        if is_first && terms_in_force(base.state, contract).is_some_and(|terms| terms.terms.results.is_none()) {
            let text = format!(
                "the terms of {} do not require results to be reviewed",
                quoted(contract)
            );
            self.reviewed.add(TableFinding::new(
                ChecklistAnswer::NotShown,
                text,
                RELEASES_TABLE_ARG,
                at,
            ));
        }
        let kind = text(record, "kind");
        // Count releases of secrets and documents per item name. Count all other kinds without the name, because their
        // item name differs in every release.
        let item = if ["secret", "document"].contains(&kind) {
            text(record, "item")
        } else {
            ""
        };
        let released = [contract, kind, item].map(str::to_owned).into();
        self.released.entry(released).or_default().note(at);
    }

    /// Records a step in a result's review. Counts the approvals, and flags recipients who opened the result before it
    /// was approved.
    fn record_result_step(
        &mut self,
        base: ReplayBase<'_>,
        at: TxId,
        contract: &str,
        record: &Value,
        members: &Members,
    ) {
        let result = (contract.to_owned(), text(record, "resultId").to_owned());
        let by = record
            .get("by")
            .and_then(|by| Principal::from_record(by, "id", "idType"));
        match text(record, "step") {
            "announced" => self.announced.note(at),
            step @ ("approved" | "rejected") => {
                if let Some(by) = &by {
                    self.people.signed(&by.id, at, RESULTS_TABLE_ARG);
                }
                if step == "approved" && text(record, "state") == "Pending" {
                    *self.approvals.entry(result).or_default() += 1;
                } else {
                    self.approvals.remove(&result);
                }
            }
            "opened" | "reviewed" if text(record, "state") == "Pending" => {
                let terms = terms_in_force(base.state, contract).and_then(|terms| terms.terms.results);
                let (Some(terms), Some(by)) = (terms, by) else { return };
                let approvals = self.approvals.get(&result).copied().unwrap_or_default();
                if terms.recipients.contains(&by) && approvals + 1 < terms.needed() {
                    let text = format!(
                        "{} is a recipient of result {} under {}, and could have opened it before the other \
                         reviewers approved it",
                        members.display_name(&by.id),
                        quoted(&result.1),
                        quoted(contract)
                    );
                    self.reviewed.add(TableFinding::new(
                        ChecklistAnswer::NotShown,
                        text,
                        RESULTS_TABLE_ARG,
                        at,
                    ));
                }
            }
            _ => {}
        }
    }

    /// Finishes the pass and returns the collected findings. `state` is the state after the last transaction.
    pub(crate) fn into_evidence(self, state: &State, members: &Members, names: CommandPaths<'_>) -> ChecklistEvidence {
        let released = release_findings(&self.released, members);
        let reported = event_findings(&self.released, &self.reported);
        let mut reviewed = self.reviewed;
        let announced = self.announced;
        if announced.count > 0 {
            let text = format!(
                "{} announced, and recipients had no access before approval",
                pluralise(announced.count, "result was", "results were")
            );
            reviewed.add(TableFinding::for_tally(
                ChecklistAnswer::Shown,
                text,
                RESULTS_TABLE_ARG,
                announced,
            ));
        }
        let mut questions = FindingList::default();
        let answered = self.answered;
        if answered.count > 0 {
            let text = format!(
                "{} answered. Each was signed by the requester, used an approved analysis and was charged before any \
                 rows were read",
                pluralise(answered.count, "question was", "questions were")
            );
            questions.add(TableFinding::for_tally(
                ChecklistAnswer::Shown,
                text,
                QUESTIONS_TABLE_ARG,
                answered,
            ));
        }
        let mut found = BTreeMap::new();
        let protection = self.protection;
        for (fact, findings) in [
            ("protected", protection.protected),
            ("program", protection.program),
            ("fresh", protection.fresh),
            ("released", released),
            ("reported", reported),
            ("stopped", self.stopped),
            ("reviewed", reviewed),
            ("decided", self.decided),
            ("questions", questions),
        ] {
            found.insert(fact, findings.into_findings(fact, names));
        }
        let people = self.people.into_findings(members);
        let people = people.map(|people| people.into_findings("people", names));
        ChecklistEvidence {
            found,
            people,
            kept: self.kept,
            shares: share_holders(state, members),
        }
    }
}

/// The checklist findings collected from a whole ledger.
#[derive(Debug, Default)]
pub(crate) struct ChecklistEvidence {
    /// The evidence collected for each checklist fact, keyed by the fact's name.
    pub(crate) found: BTreeMap<&'static str, Vec<ChecklistFinding>>,
    /// Findings about which users signed for members, or `None` if no team portal audit log was supplied.
    pub(crate) people: Option<Vec<ChecklistFinding>>,
    /// RFC 3339 timestamps of the first and last valid signatures.
    pub(crate) kept: Option<[String; 2]>,
    pub(crate) shares: Vec<ShareHolder>,
}

#[derive(Debug)]
pub(crate) struct ShareHolder {
    /// The member's display name.
    who: String,
    /// Time and transaction of the member's last recovery drill with its current key.
    rehearsed: Option<(i64, TxId)>,
    /// The transaction that issued the share.
    issued: TxId,
}

impl ShareHolder {
    /// Returns a finding on whether the member has completed a recovery drill since the Unix time `since`, in seconds.
    pub(crate) fn finding(&self, since: i64, names: CommandPaths<'_>) -> ChecklistFinding {
        let who = &self.who;
        let one = match self.rehearsed {
            Some((time, at)) => {
                let date = utc(time).map(|time| display_time(&time)).unwrap_or_default();
                let answer = if time >= since {
                    ChecklistAnswer::Shown
                } else {
                    ChecklistAnswer::NotShown
                };
                let text = format!("{who} last proved on {date} that it can decrypt its recovery share");
                TableFinding::new(answer, text, DRILLS_TABLE_ARG, at)
            }
            None => {
                let text = format!("{who} has never proved that its current key can decrypt its recovery share");
                TableFinding::new(ChecklistAnswer::NotShown, text, SHARES_TABLE_ARG, self.issued)
            }
        };
        one.into_finding("rehearsed", names)
    }
}

fn share_holders(state: &State, members: &Members) -> Vec<ShareHolder> {
    let Some(issued) = state.get(tables::RECOVERY_SHARES, &UNIT_KEY) else {
        return Vec::new();
    };
    let record = json(&issued.value);
    let holders = record.get("encrypted_shares").and_then(Value::as_object);
    let share = |member: &String| {
        let rehearsal = governance::recovery::valid_rehearsal(&mut Tx::new(state.clone()), member);
        let record = state.get(governance::recovery::REHEARSALS, member.as_bytes());
        ShareHolder {
            who: members.display_name(member),
            rehearsed: rehearsal
                .ok()
                .flatten()
                .zip(record)
                .map(|(one, record)| (one.at, record.written)),
            issued: issued.written,
        }
    };
    holders
        .into_iter()
        .flat_map(|holders| holders.keys())
        .map(share)
        .collect()
}

fn terms_in_force(state: &State, contract: &str) -> Option<EffectiveTerms> {
    EffectiveTerms::read(&mut Tx::new(state.clone()), contract).ok()
}

/// Summarises each contract's key releases. Secrets and documents are listed by name, and all other kinds are combined
/// into one finding.
fn release_findings(released: &BTreeMap<ReleaseKey, TransactionTally>, members: &Members) -> FindingList {
    const ALLOWED: &str = "as permitted by the policy, consent and terms in force at the time";
    let mut findings = FindingList::default();
    let mut others: BTreeMap<&String, TransactionTally> = BTreeMap::new();
    for ((contract, kind, item), many) in released {
        let what = match (kind.as_str(), item.split_once('_')) {
            ("secret", Some((owner, name))) => {
                format!("the key {} from {}", quoted(name), members.display_name(owner))
            }
            ("secret" | "document", _) => format!("the {kind} {}", quoted(item)),
            _ => {
                others.entry(contract).or_default().merge(*many);
                continue;
            }
        };
        let often = match many.count {
            1 => "once".to_owned(),
            count => format!("{count} times"),
        };
        let text = format!(
            "clean rooms under {} received {what} {often}, {ALLOWED}",
            quoted(contract)
        );
        findings.add(TableFinding::for_tally(
            ChecklistAnswer::Shown,
            text,
            RELEASES_TABLE_ARG,
            *many,
        ));
    }
    for (contract, many) in others {
        let text = format!(
            "clean rooms under {} received {} containing no data, such as tokens and consent checks, {ALLOWED}",
            quoted(contract),
            pluralise(many.count, "release", "releases")
        );
        findings.add(TableFinding::for_tally(
            ChecklistAnswer::Shown,
            text,
            RELEASES_TABLE_ARG,
            many,
        ));
    }
    findings
}

/// For each contract with a key release, returns a finding on whether its clean rooms reported any events.
fn event_findings(
    released: &BTreeMap<ReleaseKey, TransactionTally>,
    reported: &BTreeMap<String, TransactionTally>,
) -> FindingList {
    let mut findings = FindingList::default();
    let mut seen = BTreeSet::new();
    for ((contract, ..), first) in released {
        if !seen.insert(contract) {
            continue;
        }
        let name = quoted(contract);
        findings.add(match reported.get(contract).copied() {
            Some(many) => {
                let text = format!(
                    "clean rooms under {name} reported {}",
                    pluralise(many.count, "event", "events")
                );
                TableFinding::for_tally(ChecklistAnswer::Shown, text, EVENTS_TABLE_ARG, many)
            }
            None => {
                let text = format!("clean rooms under {name} received key releases but reported no events");
                TableFinding::new(ChecklistAnswer::NotShown, text, RELEASES_TABLE_ARG, first.first)
            }
        });
    }
    findings
}

/// Formats a count followed by the singular or plural noun.
pub(crate) fn pluralise(count: u64, one: &str, many: &str) -> String {
    format!("{count} {}", if count == 1 { one } else { many })
}

#[cfg(test)]
mod tests;
