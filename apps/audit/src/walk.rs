//! Audits a ledger one transaction at a time and builds the report.

use std::collections::BTreeSet;

use application::{ACCEPTED_CONTRACTS, CHARGES, CONTRACTS, RELEASES, terms::Moment};
use client::protection::{Protection, ProtectionLimit};
use crypto::{Digest, cose::Sign1};
use governance::{envelope::MessageType, member_keys::find_spare_key};
use kv::{State, UNIT_KEY};
use ledger::{
    chunk::Selection,
    entry::Entry,
    files,
    signature::{NodeSignature, cose_bytes},
    tables,
    verify::{EntrySeen, VerifyError},
};
use sandbox::Engine;

use crate::{
    AuditError, AuditInput,
    acknowledgement::{self, SignedRoots},
    application_writes,
    approvals::ApprovalLog,
    compare::Difference,
    custody::{self, CustodyHistory},
    decision::{Decision, DecisionTrigger, ReplayBase},
    document_ballots,
    earlier_rules::LegacyRuleRemarks,
    entries::TimelineExport,
    evidence::EvidenceChecker,
    facts::FactCollector,
    formatting::utc,
    genesis, jobs,
    narrative::{self, Members},
    node_protection::{self, NodeHistory},
    position::{LedgerEnd, WithdrawalLog},
    records::{AuditScope, utf8, writes_to, written_keys, written_value},
    recovery::{self, RecoveryStep},
    rehearsals,
    report::{Remark, ReplayCounts, Report, Signature, Verdict},
    resumes::{self, RestartConfirmation},
    service_keys,
    signed_consent::ConsentSignatures,
    spending::BudgetSpending,
    steps::{self, BATCH_ENTRIES, ReplayState, WalkStep},
    summary::ReportBuilder,
    timeline::Description,
    trusted_hosts::TrustedHosts,
    ungoverned_writes,
};

/// Audits a ledger's transactions, which must be supplied in order.
pub(crate) struct AuditWalk<'a> {
    history: ReplayState<'a>,
    audit: AuditState<'a>,
    /// Total size of the transactions processed so far, in bytes.
    bytes: u64,
}

impl<'a> AuditWalk<'a> {
    /// Starts an audit at the beginning of the ledger. `fault` is the error from a previous verification pass, if that
    /// pass failed.
    pub(crate) fn new(
        input: &AuditInput<'a>,
        scope: AuditScope<'a>,
        engine: &'a dyn Engine,
        fault: Option<VerifyError>,
    ) -> Result<Self, AuditError> {
        let lines = input.entries.map(TimelineExport::create).transpose();
        let lines = lines.map_err(AuditError::Entries)?;
        let audit = AuditState {
            scope,
            engine,
            roots: SignedRoots::default(),
            members: Members::default(),
            recomputed: ReplayCounts::default(),
            contracts: BTreeSet::new(),
            application: None,
            lacks_attestation: false,
            verified_ids: BTreeSet::new(),
            restarts: Vec::new(),
            spending: BudgetSpending::default(),
            trusted_hosts: TrustedHosts::default(),
            evidence: input.evidence.map(EvidenceChecker::new),
            earlier_rules: LegacyRuleRemarks::default(),
            facts: FactCollector::new(input),
            nodes: NodeHistory::new(input.programs),
            custody: CustodyHistory::default(),
            consent: ConsentSignatures::default(),
            approvals: ApprovalLog::default(),
            withdrawals: WithdrawalLog::default(),
            report: ReportBuilder::new(fault, lines),
        };
        Ok(Self { history: ReplayState::new(scope), audit, bytes: 0 })
    }

    /// Audits the next transactions. `progress` is called with the total number of bytes processed so far.
    pub(crate) fn take(&mut self, entries: &[EntrySeen<'_>], progress: &mut dyn FnMut(u64)) {
        for batch in entries.chunks(BATCH_ENTRIES) {
            let steps: Vec<WalkStep<'_>> = batch.iter().map(|seen| self.history.step(seen)).collect();
            steps::replay_decisions(&steps, self.audit.engine, |step, decision| {
                self.bytes += step.entry.bytes().len() as u64;
                self.audit.take(step, decision);
                progress(self.bytes);
            });
        }
    }

    /// Builds the report. `incomplete_tail` is the size in bytes of any incomplete transaction at the end of the
    /// ledger.
    pub(crate) fn finish(self, input: &AuditInput<'_>, incomplete_tail: u64) -> Result<Report, AuditError> {
        self.audit.finish(input, self.history.state(), incomplete_tail)
    }
}

/// Audits as much as can be read of a ledger that failed verification.
pub(crate) fn audit_unverified(
    input: &AuditInput<'_>,
    scope: AuditScope<'_>,
    fault: VerifyError,
    engine: &dyn Engine,
    progress: &mut dyn FnMut(u64),
) -> Result<Report, AuditError> {
    let mut walk = AuditWalk::new(input, scope, engine, Some(fault))?;
    for name in files::chunks(input.directory, Selection::default())? {
        let mut reader = files::open(input.directory, name)?;
        loop {
            let (batch, unreadable) = steps::read_batch(&mut reader);
            let (entries, undecodable) = steps::decode(&batch);
            walk.take(&entries, progress);
            if let Some(error) = undecodable.or(unreadable) {
                let text = format!("The ledger could not be read beyond this point: {name}: {error}.");
                walk.audit.report.remark(None, text);
                return walk.finish(input, 0);
            }
            if batch.is_empty() {
                break;
            }
        }
    }
    walk.finish(input, 0)
}

/// The audit state accumulated over the transactions so far.
struct AuditState<'a> {
    scope: AuditScope<'a>,
    engine: &'a dyn Engine,
    roots: SignedRoots,
    members: Members,
    recomputed: ReplayCounts,
    /// IDs of all contracts seen so far.
    contracts: BTreeSet<String>,
    application: Option<String>,
    /// Whether any node so far has lacked hardware attestation.
    lacks_attestation: bool,
    /// Proposals whose IDs have been verified against the preceding Merkle root.
    verified_ids: BTreeSet<String>,
    /// Counters of the restarts whose recorded Merkle root matched the preceding ledger.
    restarts: Vec<u64>,
    spending: BudgetSpending,
    trusted_hosts: TrustedHosts,
    evidence: Option<EvidenceChecker<'a>>,
    earlier_rules: LegacyRuleRemarks,
    facts: FactCollector<'a>,
    nodes: NodeHistory,
    custody: CustodyHistory,
    consent: ConsentSignatures,
    approvals: ApprovalLog,
    withdrawals: WithdrawalLog,
    report: ReportBuilder,
}

impl AuditState<'_> {
    fn take(&mut self, step: &WalkStep<'_>, decision: Option<steps::RecomputedDecision>) {
        let entry = step.entry;
        self.members.update(entry.tx_id, &entry.public);
        self.nodes.record_transaction(entry);
        for table in [CONTRACTS, ACCEPTED_CONTRACTS] {
            self.contracts.extend(written_keys(entry, table));
        }
        if writes_to(entry, tables::SIGNATURES) {
            self.audit_signature(entry, &step.root);
        } else {
            self.audit_transaction(step, decision);
        }
        let broken_links = self.custody.record_transaction(&step.state, entry, &self.members);
        self.report.contradict(entry.tx_id, broken_links);
        self.report.contradict(entry.tx_id, service_keys::check(&step.state, entry));
    }

    fn audit_signature(&mut self, entry: &Entry<'_>, root: &Digest) {
        let value = |table: &str| written_value(entry, table, &UNIT_KEY);
        let signed = value(tables::SIGNATURES).and_then(|json| NodeSignature::from_json(json).ok());
        let signed = signed.map(|signature| signature.root).unwrap_or_default();
        let cose = value(tables::COSE_SIGNATURES).and_then(|json| cose_bytes(json).ok());
        if cose.is_none() {
            // CCF accepts a node's signature alone, but cgs always adds a service signature, so require it.
            let what = "service signature accompanying the node's signature";
            self.report.contradict(entry.tx_id, vec![Difference::new(what, "a signature by the service key", "none")]);
        }
        let good = cose.is_some() && self.report.is_covered(entry.tx_id.seqno);
        let time = cose.and_then(|cose| Sign1::from_bytes(&cose).ok()?.issued_at()).and_then(utc);
        self.roots.push(signed.clone(), entry.tx_id.seqno.saturating_sub(1));
        let signature =
            Signature { transaction: entry.tx_id.to_string(), seqno: entry.tx_id.seqno, time, good, root: signed };
        self.facts.record_signature(&signature);
        self.approvals.record_signature(&signature);
        self.withdrawals.record_signature(&signature);
        self.report.add_signature(signature, &hex::encode(root));
    }

    fn audit_transaction(&mut self, step: &WalkStep<'_>, decision: Option<steps::RecomputedDecision>) {
        let entry = step.entry;
        let base = ReplayBase { state: &step.state, root: &step.root, engine: self.engine };
        self.facts.record_transaction(base, entry, self.scope, &self.members);
        self.approvals.record_transaction(base.state, entry, self.scope, &self.members);
        self.withdrawals.record_transaction(base, entry);
        let descriptions = if step.is_first {
            Ok(self.audit_genesis(entry))
        } else if let Some(decision) = decision {
            decision.map(|decision| self.audit_decision(base, entry, decision))
        } else if writes_to(entry, tables::MEMBERS_ACKS) {
            Ok(self.audit_acknowledgement(base, entry))
        } else if let Some(step) = recovery::step(entry) {
            Ok(self.audit_recovery_step(base, entry, step))
        } else if acknowledgement::is_key_change(entry) {
            acknowledgement::describe(base, entry, &self.members).map(|description| vec![description])
        } else if let Some(described) = service_keys::describe(base, entry, &self.members) {
            described.map(|description| vec![description])
        } else if rehearsals::is_recovery_drill(entry) {
            rehearsals::describe(base, entry, &self.members).map(|description| vec![description])
        } else if resumes::is_confirmation(entry) {
            resumes::check_confirmation(base, entry)
                .map(|confirmation| vec![self.audit_confirmation(entry, confirmation)])
        } else if custody::is_automatic_rekey(entry) {
            Ok(vec![custody::describe_automatic_rekey(base, entry)])
        } else {
            self.restarts.extend(resumes::verified_restart_counter(base, entry));
            self.recomputed.releases += self.count_writes_in_scope(entry, RELEASES);
            self.recomputed.charges += self.count_writes_in_scope(entry, CHARGES);
            self.spending.add(entry, self.scope);
            self.trusted_hosts.add(entry, self.scope);
            if let Some(evidence) = &mut self.evidence {
                self.report.contradict(entry.tx_id, evidence.check(base, entry, self.scope));
            }
            for remark in self.earlier_rules.remarks(base, entry, self.scope, self.evidence.as_mut()) {
                self.report.remark(Some(entry.tx_id), remark);
            }
            self.report.contradict(entry.tx_id, ungoverned_writes::check(base, entry));
            let mut descriptions = application_writes::describe(base, entry, self.scope, &self.members);
            let forged_consent = self.consent.check(base, entry, &mut descriptions);
            self.report.contradict(entry.tx_id, forged_consent);
            Ok(descriptions)
        };
        // These checks apply to every kind of transaction, so that a forged approval cannot hide in another step.
        let uncountersigned =
            application::countersigning::audit::inconsistency(base.state, &entry.public, find_spare_key);
        let uncountersigned = uncountersigned.map(|why| Difference::new("countersigning", "consistent records", why));
        self.report.contradict(entry.tx_id, Vec::from_iter(uncountersigned));
        let ballots = document_ballots::describe(base, entry, self.scope, &self.members);
        match descriptions {
            Ok(descriptions) => {
                for mut description in descriptions.into_iter().chain(ballots) {
                    description.facts.extend(self.facts.people.fact(entry.tx_id));
                    self.report.add(entry.tx_id, description);
                }
            }
            Err(difference) => self.report.contradict(entry.tx_id, vec![difference]),
        }
    }

    /// Counts a transaction's writes to `table` that concern contracts in the audit's scope.
    fn count_writes_in_scope(&self, entry: &Entry<'_>, table: &str) -> u64 {
        written_keys(entry, table).filter(|id| self.scope.has(id)).count() as u64
    }

    fn audit_genesis(&mut self, entry: &Entry<'_>) -> Vec<Description> {
        self.application = genesis::application(entry);
        self.lacks_attestation = genesis::lacks_attestation(entry);
        if self.lacks_attestation {
            let text = "The service runs without hardware attestation, so its host could obtain the service keys and \
                 use them to sign false records. The host cannot forge members' signatures, so check how much of the \
                 history the members have signed.";
            self.report.remark(None, text);
        }
        vec![genesis::describe(entry, &self.members)]
    }

    fn audit_recovery_step(&mut self, base: ReplayBase<'_>, entry: &Entry<'_>, step: RecoveryStep) -> Vec<Description> {
        if step == RecoveryStep::Begin && genesis::lacks_attestation(entry) && !self.lacks_attestation {
            self.lacks_attestation = true;
            let text = "The node that recovered the service has no hardware attestation, so its host could obtain the \
                 new keys and everything that was decrypted with the members’ recovery shares.";
            self.report.remark(Some(entry.tx_id), text);
        }
        vec![recovery::describe(base, entry, step, &self.members)]
    }

    fn audit_decision(&mut self, base: ReplayBase<'_>, entry: &Entry<'_>, decision: Decision) -> Vec<Description> {
        self.count(base, entry, &decision);
        let contracts = narrative::concerned_contracts(&narrative::proposal_text(base, entry, &decision.proposal));
        if self.scope.has_any(&contracts) {
            self.facts.record_decision(base, entry, &decision, &self.members);
            self.approvals.record_decision(base, entry, &decision.proposal, self.scope, &self.members);
            let mut audited = self.scope.0.into_iter().flatten();
            let is_important = audited.any(|id| entry.public.get(ACCEPTED_CONTRACTS, id.as_bytes()).is_some());
            return vec![Description {
                is_important,
                ..narrative::describe_decision(base, entry, &decision, &self.members)
            }];
        }
        self.report.contradict(entry.tx_id, decision.differences);
        Vec::new()
    }

    /// Adds a replayed decision to the report's counts. Also records the parts of the decision that could not be
    /// verified, and how much of the ledger's history the member's signature vouches for.
    fn count(&mut self, base: ReplayBase<'_>, entry: &Entry<'_>, decision: &Decision) {
        for text in decision.unchecked() {
            self.report.remark(Some(entry.tx_id), text);
        }
        let recomputed = &mut self.recomputed;
        if decision.notes.unable.is_some() {
            recomputed.failed += 1;
            return;
        }
        recomputed.limited += u64::from(!decision.notes.limits.is_empty());
        if decision.reason != DecisionTrigger::Requested {
            recomputed.reconsidered += 1;
            return;
        }
        let count = match decision.request.kind {
            MessageType::Proposal => &mut recomputed.proposals,
            MessageType::Ballot => &mut recomputed.ballots,
            MessageType::Withdrawal => &mut recomputed.withdrawals,
            _ => return,
        };
        *count += 1;
        self.facts.people.record_signed_request(&decision.request.member, entry.tx_id, &self.members);
        if decision.is_confirmed() {
            self.witness(base, entry, decision);
        }
    }

    /// Records how much of the ledger's history a member vouches for with a ballot or withdrawal. The member's
    /// signature covers the proposal ID, which depends on all transactions before the proposal.
    fn witness(&mut self, base: ReplayBase<'_>, entry: &Entry<'_>, decision: &Decision) {
        if decision.request.kind == MessageType::Proposal {
            self.verified_ids.insert(decision.proposal.clone());
            return;
        }
        let created =
            base.state.get(tables::PROPOSALS, decision.proposal.as_bytes()).map(|stored| stored.written.seqno);
        if let Some(created) = created.filter(|_| self.verified_ids.contains(&decision.proposal)) {
            self.members.witness(&decision.request.member, created.saturating_sub(1), entry.tx_id);
        }
    }

    fn audit_acknowledgement(&mut self, base: ReplayBase<'_>, entry: &Entry<'_>) -> Vec<Description> {
        let (ack, differences) = acknowledgement::check(base, entry, &self.roots);
        let Some(ack) = ack else {
            self.report.contradict(entry.tx_id, differences);
            return Vec::new();
        };
        self.recomputed.acknowledgements += 1;
        let mut description = ack.describe(entry, &self.members);
        if let (Some(up_to), true) = (ack.up_to, differences.is_empty()) {
            self.members.witness(&ack.request.member, up_to, entry.tx_id);
            description.confirm("The member signed a Merkle root that the service had previously signed.");
        }
        description.differences = differences;
        vec![description]
    }

    fn audit_confirmation(&mut self, entry: &Entry<'_>, confirmation: RestartConfirmation) -> Description {
        self.recomputed.acknowledgements += 1;
        let covered = confirmation.covers(&self.restarts);
        if let Some((member, up_to)) = covered {
            self.members.witness(member, up_to, entry.tx_id);
        }
        let is_covering = covered.is_some();
        confirmation.describe(is_covering, &self.members)
    }

    fn finish(self, input: &AuditInput<'_>, state: &State, incomplete_tail: u64) -> Result<Report, AuditError> {
        if let Some(id) = input.contract.filter(|id| !self.contracts.contains(*id)) {
            return Err(AuditError::UnknownContract { id: id.into(), known: self.contracts.into_iter().collect() });
        }
        let members = self.members;
        let mut strangers = input.portal_records.iter().flat_map(|record| &record.members);
        if let Some(member) = strangers.find(|id| !members.has(id)) {
            return Err(AuditError::OtherPortal { member: member.clone() });
        }
        let (mut protection, protected) = self.nodes.finish(state);
        let shown = self.facts.into_evidence(state, protected, &members, input.names);
        let application = self.application;
        let approvals = self.approvals.rows;
        let now = Moment(input.now);
        let end = LedgerEnd { state, now, members: &members, approvals: &approvals, withdrawals: &self.withdrawals };
        let positions = match self.scope.0 {
            Some(audited) => audited.iter().map(|id| end.position(id)).collect(),
            None => state.iter(ACCEPTED_CONTRACTS).map(|(id, _)| end.position(&utf8(id))).collect(),
        };
        // Scripts that audit one contract expect its own budgets and jobs first.
        let mut budgets = self.spending.into_budgets(state, self.scope);
        budgets.sort_by_key(|budget| input.contract != Some(budget.contract.as_str()));
        let mut jobs = jobs::summarise(state, self.scope, &members);
        jobs.sort_by_key(|job| input.contract != Some(job.contract.as_str()));
        let trusted_hosts = self.trusted_hosts.into_report(state, self.scope);
        let evidence = self.evidence.map(|evidence| evidence.checked);
        let keys = service_keys::history(state, &input.programs.cloned().unwrap_or_default());
        let custody = self.custody.into_summary(state, keys, &members);
        let mut report =
            self.report.into_report(input, state, incomplete_tail, members, self.recomputed, application)?;
        if report.verdict == Verdict::Contradicts {
            let reason = "the ledger contains inconsistencies, so its node records cannot be relied on";
            protection = protection.with_limit(ProtectionLimit::new(Protection::None, reason));
        }
        let caveats = node_protection::caveats(&protection).into_iter();
        report.remarks.extend(caveats.map(|text| Remark { transaction: None, text }));
        let report = Report {
            positions,
            approvals,
            protection,
            budgets,
            jobs,
            evidence,
            trusted_hosts,
            custody,
            consent_changes: self.consent.counts,
            ..report
        };
        let checklists = input.checklists.iter();
        let checklists = checklists.map(|list| list.answer(&shown, &report, input.names));
        Ok(Report { checklists: checklists.collect(), ..report })
    }
}
