//! Collects the facts that checklists require. This happens during the single pass over the ledger, because the
//! timeline is truncated afterwards.
//!
//! Key releases, results and questions have already been checked against the rules in force when they are counted here.
//! Any mismatch is a contradiction, and after a contradiction no fact counts as shown.

mod consent;
mod reviews;

use std::collections::BTreeMap;

use application::{CHARGES, QUESTIONS, RELEASES, RESULT_STEPS};
use kv::{State, Tx, TxId, UNIT_KEY};
use ledger::{entry::Entry, tables};
use protocol::{SecretId, api::ProposalState, tables::EXECUTION_CONSENT};
use serde_json::Value;

use crate::{
    AuditInput, approvals,
    consent_changes::StatusChange,
    decision::{Decision, ReplayBase},
    findings::{
        ChecklistAnswer, ChecklistFinding, CommandPaths, FindingList, TableFinding, TransactionTally, how_often,
        pluralise,
    },
    formatting::{display_time, quoted, utc},
    jobs,
    narrative::{Members, describe_proposal, proposal_text, voters, written_proposal_info},
    people::SignerAttribution,
    protection::AttestationFindings,
    records::{ANALYSES, AuditScope, EVENTS, contract_of, contract_records, json, table_writes, text, utf8},
    report::Signature,
};
use consent::ConsentWithdrawals;
use reviews::ResultReviews;

/// Table names in the form that `cgs ledger show --table` accepts.
const RELEASES_TABLE_ARG: &str = "cgs.releases";
const CHARGES_TABLE_ARG: &str = "cgs.charges";
const EVENTS_TABLE_ARG: &str = "events-";
const QUESTIONS_TABLE_ARG: &str = "cgs.questions-";
const PROPOSALS_TABLE_ARG: &str = "proposals_info";
const USER_DOCUMENTS_TABLE_ARG: &str = "accepted_user_documents";
const DRILLS_TABLE_ARG: &str = "cgs.recovery_rehearsals";
const SHARES_TABLE_ARG: &str = "recovery_shares";

/// Kinds of key release record in which the service only reported consent, and released nothing.
const CONSENT_CHECKS: [&str; 2] = ["consent", "document-consent"];

const SECONDS_PER_DAY: i64 = 86_400;

/// Identifies a released item by contract, kind and item name.
type ReleaseKey = (String, String, String);

/// Accumulates checklist facts over the transactions read so far.
#[derive(Debug, Default)]
pub(crate) struct FactCollector<'a> {
    protection: AttestationFindings,
    /// Attributes the members' actions to team portal users.
    pub(crate) people: SignerAttribution<'a>,
    /// For each contract, the first transaction that admitted a clean room, if only to check consent.
    admitted: BTreeMap<String, TxId>,
    /// Key releases, counted by contract, kind and item.
    released: BTreeMap<ReleaseKey, TransactionTally>,
    /// Clean room events, counted by contract.
    reported: BTreeMap<String, TransactionTally>,
    stopped: ConsentWithdrawals,
    decided: FindingList,
    reviewed: ResultReviews,
    answered: TransactionTally,
    /// Questions that a clean room started without charging any budget.
    uncharged: TransactionTally,
    /// Runs of jobs that a clean room started.
    runs: TransactionTally,
    /// Timestamps of the first and last valid signatures.
    kept: Option<[String; 2]>,
}

impl<'a> FactCollector<'a> {
    pub(crate) fn new(input: &AuditInput<'a>) -> Self {
        Self { people: SignerAttribution::new(input.portal_records), ..Self::default() }
    }

    /// Records a service signature, which covers all transactions since the previous signature.
    pub(crate) fn record_signature(&mut self, signature: &Signature) {
        self.people.resolve_pending(signature.time.as_deref());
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
        self.people.record_transaction(base, entry, scope, members);
        let at = entry.tx_id;
        for (document, record) in table_writes(entry, ANALYSES) {
            if let Some(record) = record.as_ref().filter(|record| scope.has(&contract_of(record))) {
                self.record_accepted_document(at, &utf8(document), &json(record), members);
            }
        }
        for (_, record) in contract_records(entry, &[CHARGES], scope) {
            self.record_charge(base.state, at, &record);
        }
        for change in StatusChange::all(base, &entry.public) {
            if change.table == EXECUTION_CONSENT && scope.has(&change.key) {
                for switch in change.switches() {
                    self.record_consent(at, &change.key, switch, members);
                }
            }
        }
        for (contract, record) in contract_records(entry, &[RELEASES], scope) {
            self.record_release(base, at, &contract, &record);
        }
        for (contract, record) in contract_records(entry, &[RESULT_STEPS], scope) {
            self.reviewed.record_step(base.state, at, &contract, &record, members);
        }
        for (table, writes) in entry.public.maps() {
            if let Some(contract) = EVENTS.iter().find_map(|prefix| table.strip_prefix(prefix))
                && scope.has(contract)
            {
                self.reported.entry(contract.to_owned()).or_default().note(at);
            }
            let of_questions = scope.contract_in(table, QUESTIONS);
            for question in writes.values().flatten().filter(|_| of_questions.is_some()) {
                if text(&json(question), "state") == "Answered" {
                    self.answered.note(at);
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
        let record = written_proposal_info(entry, &decision.proposal);
        let Some(record) = record.filter(|record| record.state == ProposalState::Accepted) else {
            return;
        };
        let words = describe_proposal(&proposal_text(base, entry, &decision.proposal), members);
        let names: Vec<String> = voters(&record, true).map(|member| members.display_name(member)).collect();
        let signed = if names.is_empty() {
            "was signed by its proposer, and the constitution required no vote".to_owned()
        } else {
            format!("was signed by {}", names.join(", "))
        };
        let (answer, text) = if decision.is_confirmed() && decision.notes.limits.is_empty() {
            (ChecklistAnswer::Shown, format!("the decision to {words} {signed}"))
        } else {
            (ChecklistAnswer::NotShown, format!("the decision to {words} {signed}, but could only be partly verified"))
        };
        self.decided.add(TableFinding::new(answer, text, PROPOSALS_TABLE_ARG, at));
    }

    fn record_accepted_document(&mut self, at: TxId, document: &str, record: &Value, members: &Members) {
        let signers = jobs::signers(record, members);
        let document = quoted(document);
        let (answer, text) = if approvals::is_signed(record) {
            let text = format!("the approval of user document {document} was signed by {}", signers.join(", "));
            (ChecklistAnswer::Shown, text)
        } else {
            let text = format!("user document {document} has unsigned approvals, for which only the service vouches");
            (ChecklistAnswer::NotShown, text)
        };
        self.decided.add(TableFinding::new(answer, text, USER_DOCUMENTS_TABLE_ARG, at));
    }

    fn record_charge(&mut self, state: &State, at: TxId, record: &Value) {
        let amounts = record.get("amounts").and_then(Value::as_object);
        if jobs::is_job(state, text(record, "analysis")) {
            self.runs.note(at);
        } else if !text(record, "question").is_empty() && amounts.is_none_or(serde_json::Map::is_empty) {
            self.uncharged.note(at);
        }
    }

    fn record_consent(&mut self, at: TxId, contract: &str, (member, is_enabled): (&str, bool), members: &Members) {
        if is_enabled {
            self.stopped.restore(contract, member);
        } else {
            let had_run = self.released.keys().any(|(released, ..)| released == contract);
            self.stopped.withdraw(contract, member, members.display_name(member), at, had_run);
        }
    }

    fn record_release(&mut self, base: ReplayBase<'_>, at: TxId, contract: &str, record: &Value) {
        if !self.admitted.contains_key(contract) {
            self.admitted.insert(contract.to_owned(), at);
            self.reviewed.record_first_run(base.state, contract, at);
        }
        let kind = text(record, "kind");
        if CONSENT_CHECKS.contains(&kind) {
            return;
        }
        self.stopped.record_release(contract, at);
        // Count releases of secrets and documents per item name. Count all other kinds without the name, because their
        // item name differs in every release.
        let item = if ["secret", "document"].contains(&kind) { text(record, "item") } else { "" };
        let released = [contract, kind, item].map(str::to_owned).into();
        self.released.entry(released).or_default().note(at);
    }

    /// Finishes the pass and returns the collected findings. `state` is the state after the last transaction, and
    /// `protected` holds the findings about the nodes.
    pub(crate) fn into_evidence(
        self,
        state: &State,
        protected: FindingList,
        members: &Members,
        names: CommandPaths<'_>,
    ) -> ChecklistEvidence {
        let released = release_findings(&self.released, members);
        let reported = event_findings(&self.admitted, &self.reported);
        let questions = run_findings(self.answered, self.uncharged, self.runs);
        let mut found = BTreeMap::new();
        let protection = self.protection;
        for (fact, findings) in [
            ("protected", protected),
            ("program", protection.program),
            ("fresh", protection.fresh),
            ("released", released),
            ("reported", reported),
            ("stopped", self.stopped.into_findings()),
            ("reviewed", self.reviewed.into_findings()),
            ("decided", self.decided),
            ("questions", questions),
        ] {
            found.insert(fact, findings.into_findings(fact, names));
        }
        let people = self.people.into_findings(members);
        let people = people.map(|people| people.into_findings("people", names));
        ChecklistEvidence { found, people, kept: self.kept, shares: share_holders(state, members) }
    }
}

/// The checklist findings collected from a whole ledger.
#[derive(Debug, Default)]
pub(crate) struct ChecklistEvidence {
    /// The evidence collected for each checklist fact, keyed by the fact's name.
    pub(crate) found: BTreeMap<&'static str, Vec<ChecklistFinding>>,
    /// Findings about which people acted for members, or `None` if no team portal audit log was supplied.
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
    /// Returns a finding on whether the member completed a recovery drill in the `days` before `end`, which is the Unix
    /// time of the ledger's last signature, if known.
    pub(crate) fn finding(&self, end: Option<i64>, days: u32, names: CommandPaths<'_>) -> ChecklistFinding {
        let who = &self.who;
        let one = match self.rehearsed {
            Some((time, at)) => {
                let date = utc(time).map(|time| display_time(&time)).unwrap_or_default();
                let (answer, recency) = match end {
                    Some(end) if time >= end - i64::from(days) * SECONDS_PER_DAY => (ChecklistAnswer::Shown, "is"),
                    Some(_) => (ChecklistAnswer::NotShown, "is not"),
                    None => (ChecklistAnswer::NotShown, "may not be"),
                };
                let text = format!(
                    "{who} last proved on {date} that it can decrypt its recovery share, which {recency} within {} of \
                     the end of this ledger",
                    pluralise(days.into(), "day", "days")
                );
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
            rehearsed: rehearsal.ok().flatten().zip(record).map(|(one, record)| (one.at, record.written)),
            issued: issued.written,
        }
    };
    holders.into_iter().flat_map(|holders| holders.keys()).map(share).collect()
}

/// Summarises the answered questions. The ledger orders a charge and an answer, but a workload that already holds the
/// data key can read the data at any time.
fn run_findings(answered: TransactionTally, uncharged: TransactionTally, runs: TransactionTally) -> FindingList {
    let mut findings = FindingList::default();
    if runs.count > 0 {
        let text = format!(
            "{} started. Jobs read raw rows and charge no privacy budget, so only the owners' approval of the script \
             and their review of the output protect the data",
            pluralise(runs.count, "run of a job was", "runs of jobs were")
        );
        findings.add(TableFinding::for_tally(ChecklistAnswer::NotShown, text, CHARGES_TABLE_ARG, runs));
    }
    if uncharged.count > 0 {
        let text = format!(
            "{} started at no cost to any budget, because the analysis specifies no amounts",
            pluralise(uncharged.count, "query was", "queries were")
        );
        findings.add(TableFinding::for_tally(ChecklistAnswer::NotShown, text, CHARGES_TABLE_ARG, uncharged));
    }
    if answered.count > 0 {
        let budgets = match uncharged.count + runs.count {
            0 => " Each answer was recorded after a charge to a budget.",
            _ => "",
        };
        let text = format!(
            "{} answered. Each was signed by the member that asked it, and used an analysis that the service had \
             recorded as approved.{budgets} The ledger does not show when the workload read the data",
            pluralise(answered.count, "query was", "queries were")
        );
        findings.add(TableFinding::for_tally(ChecklistAnswer::Shown, text, QUESTIONS_TABLE_ARG, answered));
    }
    findings
}

/// Summarises each contract's key releases. Secrets and documents are listed by name, and all other kinds are combined
/// into one finding.
fn release_findings(released: &BTreeMap<ReleaseKey, TransactionTally>, members: &Members) -> FindingList {
    const ALLOWED: &str = "with consent, within the terms and citing a policy that was in force at the time";
    let mut findings = FindingList::default();
    let mut others: BTreeMap<&String, TransactionTally> = BTreeMap::new();
    for ((contract, kind, item), many) in released {
        let what = match (kind.as_str(), SecretId::parse(item)) {
            ("secret", Some(SecretId { owner, name })) => {
                format!("the key {} from {}", quoted(name), members.display_name(owner))
            }
            ("secret" | "document", _) => format!("the {kind} {}", quoted(item)),
            _ => {
                others.entry(contract).or_default().merge(*many);
                continue;
            }
        };
        let often = how_often(many.count);
        let text = format!("clean rooms under {} were granted {what} {often}, {ALLOWED}", quoted(contract));
        findings.add(TableFinding::for_tally(ChecklistAnswer::Shown, text, RELEASES_TABLE_ARG, *many));
    }
    for (contract, many) in others {
        let text = format!(
            "clean rooms under {} were granted {}, such as tokens, certificates or result keys, {ALLOWED}",
            quoted(contract),
            pluralise(many.count, "other item", "other items")
        );
        findings.add(TableFinding::for_tally(ChecklistAnswer::Shown, text, RELEASES_TABLE_ARG, many));
    }
    findings
}

/// For each contract that admitted a clean room, returns a finding on whether any events were reported.
fn event_findings(admitted: &BTreeMap<String, TxId>, reported: &BTreeMap<String, TransactionTally>) -> FindingList {
    let mut findings = FindingList::default();
    for (contract, first) in admitted {
        let name = quoted(contract);
        findings.add(match reported.get(contract).copied() {
            Some(many) => {
                let text = format!(
                    "{} reported under {name}. Workloads choose what they report, so events may not cover all activity",
                    pluralise(many.count, "event was", "events were")
                );
                TableFinding::for_tally(ChecklistAnswer::Shown, text, EVENTS_TABLE_ARG, many)
            }
            None => {
                let text = format!("clean rooms under {name} were admitted but reported no events");
                TableFinding::new(ChecklistAnswer::NotShown, text, RELEASES_TABLE_ARG, *first)
            }
        });
    }
    findings
}

#[cfg(test)]
mod tests;
