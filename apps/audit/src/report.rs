//! The audit report's data model, which also defines its JSON form. Times are RFC 3339 in UTC.

use client::protection::ServiceProtection;
use serde::Serialize;

use crate::{
    approvals::Approval, checklist_answers::ChecklistAnswers, custody_report::CustodySummary, position::Position,
};

#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// The position of the audited contract and then of each replacement, or of every accepted contract.
    pub positions: Vec<Position>,
    pub verdict: Verdict,
    /// Whether everything was checked and no contradiction was found.
    pub agrees: bool,
    /// The first contradictions in ledger order, up to 500.
    pub contradictions: Vec<Contradiction>,
    /// Number of contradictions omitted from `contradictions`.
    pub more_contradictions: u64,
    /// The audited contract, or `None` for an audit of the whole consortium.
    pub contract: Option<ContractSummary>,
    /// Who approved and who received what under the contracts in `positions`, in ledger order.
    pub approvals: Vec<Approval>,
    /// The budgets of the contracts in `positions`, starting with the audited contract.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub budgets: Vec<Budget>,
    /// The approved jobs of the contracts in `positions`, starting with the audited contract.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub jobs: Vec<JobSummary>,
    /// Statistics on the clean room attestation evidence, if any was supplied.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub evidence: Option<EvidenceCounts>,
    /// The clean rooms without a TEE that were used or are admitted.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub trusted_hosts: Vec<TrustedHost>,
    /// The requested checklists, with their answers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub checklists: Vec<ChecklistAnswers>,
    pub service: Service,
    /// The protection level of the service, and of every node that this copy of the ledger records.
    #[serde(flatten)]
    pub protection: ServiceProtection,
    /// Who could decrypt the ledger, and which constitutions were in force.
    pub custody: CustodySummary,
    /// Counts of the consent changes and deletions of secrets under the contracts in `positions`.
    pub consent_changes: ConsentCounts,
    /// The length of the ledger, and how much of it the service's signatures cover.
    pub ledger: LedgerCoverage,
    /// Current and former members, in the order in which they joined.
    pub members: Vec<Member>,
    /// Counts of the replayed decisions, by kind.
    pub recomputed: ReplayCounts,
    /// Timeline entries in ledger order. If one kind has many entries, only the first and last are included.
    pub timeline: Vec<TimelineEntry>,
    /// Number of entries omitted from the timeline.
    pub left_out: u64,
    /// Limitations of the audit, such as content that could not be verified, and other notes for the reader.
    pub remarks: Vec<Remark>,
    pub signatures: Signatures,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Verdict {
    /// No contradictions were found. [`ReplayCounts::limited`] counts any decisions that were only partly verified.
    Agrees,
    /// No contradictions were found, but the auditor's machine could not replay some decisions (see
    /// [`ReplayCounts::failed`]).
    NotFullyChecked,
    /// The ledger contains contradictions.
    Contradicts,
}

/// A point at which the ledger disagrees with the replayed result or with its own signatures.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Contradiction {
    /// The transaction ID (`view.seqno`), or `None` if the contradiction concerns the whole ledger.
    pub transaction: Option<String>,
    pub seqno: Option<u64>,
    /// The subject of the contradiction, such as `final_votes of proposal …`.
    pub what: String,
    /// The content that the audit expected.
    pub expected: String,
    /// The content that the ledger records.
    pub found: String,
}

/// A limitation of the audit, or another note for the report's reader.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Remark {
    /// ID of the transaction that the remark concerns, if any.
    pub transaction: Option<String>,
    pub text: String,
}

/// The audited contract and the vote on it.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ContractSummary {
    pub id: String,
    /// `Accepted`, or `Draft` if the contract was never accepted.
    pub state: String,
    /// The names of the members whose withdrawal of consent is in force at the end of the ledger.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub suspended_by: Vec<String>,
    /// The accepted contract text, or the last draft if none was accepted.
    pub text: String,
    /// Hex SHA-256 digest of the recorded contract text.
    pub digest: String,
    /// The terms that the service enforces, including any extensions. `None` if the contract has no terms.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub terms: Option<String>,
    /// ID of the proposal by which the contract was accepted.
    pub proposal: Option<String>,
    /// The transaction in which the contract was accepted.
    pub transaction: Option<String>,
    /// The time at which the contract was accepted.
    pub time: Option<String>,
    /// Each member's vote on the contract.
    pub votes: Vec<ContractVote>,
}

/// A member's final vote on a contract.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ContractVote {
    pub name: String,
    pub value: VoteChoice,
}

/// Whether a member approved a proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum VoteChoice {
    For,
    /// The member did not approve.
    Against,
}

/// A machine without a TEE that a contract's policy admits or has admitted as a clean room.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct TrustedHost {
    pub contract: String,
    /// The operator's name in the policy, as a member wrote it.
    pub operator: String,
    /// Number of key releases and charges for this operator.
    pub records: u64,
}

impl TrustedHost {
    /// States that no hardware protects the data, and names the operator.
    pub fn describe(&self) -> String {
        format!(
            "no hardware protects the data of contract {:?} on the trusted host run by {:?} (key releases and charges: \
             {})",
            self.contract, self.operator, self.records
        )
    }
}

/// Counts of consent changes, with and without a member's signature.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
pub struct ConsentCounts {
    pub signed: u64,
    /// Changes for which only the service vouches.
    pub unsigned: u64,
}

impl ConsentCounts {
    /// Describes the counts in one line, or returns `None` if consent never changed.
    pub fn describe(&self) -> Option<String> {
        let Self { signed, unsigned } = self;
        let caveat = if *unsigned == 0 { "" } else { ", for which only the service vouches" };
        (*self != Self::default()).then(|| format!("{signed} signed, {unsigned} unsigned{caveat}"))
    }
}

/// Counts from verifying the clean rooms' attestation evidence.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct EvidenceCounts {
    /// Number of evidence files that verified.
    pub verified: u64,
    /// Number of key releases and charges whose evidence was checked against the policy in force at the time.
    pub records: u64,
    /// Number of key releases and charges for which no evidence was supplied.
    pub without: u64,
}

/// One of a contract's budgets, and how much of it has been spent.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Budget {
    /// ID of the contract that defines the budget.
    pub contract: String,
    pub name: String,
    /// The unit of the amounts, such as `rho`, if the budget has one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unit: Option<String>,
    /// The total agreed amount, such as `9.000`.
    pub agreed: String,
    pub spent: String,
    pub left: String,
    /// Number of charges under this contract.
    pub charges: u64,
    /// The amount spent under the contracts that this contract replaced.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
    /// Spending under this contract, broken down by analysis or workload.
    pub by: Vec<Spender>,
}

impl Budget {
    /// Describes one of this budget's amounts for people.
    pub fn describe(&self, amount: &str) -> tasks::queries::privacy::AmountDescription {
        let amount = strict_input::amount::Amount::parse(amount).unwrap_or_default();
        let unit = self.unit.as_deref().map(protocol::terms::BudgetUnit::from_name);
        tasks::queries::privacy::describe(amount, unit.as_ref())
    }
}

/// The total that one analysis or workload has charged to a budget.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Spender {
    /// The approved analysis, or `None` if the workload made the charges without one.
    pub analysis: Option<String>,
    /// The workload that ran, as far as its attestation evidence identifies it.
    pub program: String,
    pub spent: String,
    pub charges: u64,
}

/// An approved job, and how many of its runs have been used.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct JobSummary {
    pub contract: String,
    /// ID of the job's document.
    pub id: String,
    /// The transaction that accepted the job.
    pub transaction: String,
    /// Display names of the members whose signed approvals the ledger records.
    pub signed_by: Vec<String>,
    /// A description of each input, with its owner and version.
    pub inputs: Vec<String>,
    pub approved_runs: u64,
    pub started_runs: u64,
    /// Number of runs whose output was submitted for review.
    pub answered_runs: u64,
}

impl JobSummary {
    /// Describes the job and its runs in one line.
    pub fn describe(&self) -> String {
        format!(
            "{:?} (runs approved: {}, started: {}, answered: {})",
            self.id, self.approved_runs, self.started_runs, self.answered_runs
        )
    }
}

/// The identity of the audited service.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Service {
    /// Hex SHA-256 digest of the service certificate.
    pub id: String,
    /// The service certificate's subject.
    pub name: String,
    /// Name, version and build of the application when the service was created.
    pub application: Option<String>,
}

/// The length of the ledger, and how much of it valid signatures cover.
#[derive(Debug, Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct LedgerCoverage {
    /// ID of the last transaction.
    pub last: Option<String>,
    /// Transaction ID of the last valid service signature.
    pub covered: Option<String>,
    /// Time of the last valid service signature.
    pub time: Option<String>,
    /// Number of transactions after the last valid service signature.
    pub uncovered: u64,
}

/// A member and its status at the end of the ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// The member ID: the hex SHA-256 digest of its certificate.
    pub id: String,
    /// The member's name, as recorded by the consortium.
    pub name: Option<String>,
    /// The member's status: `Accepted`, `Active` or `Removed`.
    pub status: String,
    /// The transaction that added the member.
    pub since: String,
    /// How much of the ledger's history this member has vouched for, by signing requests that commit to a Merkle root.
    pub witness: Option<Witness>,
}

/// A member's signature that commits to a Merkle root, and so confirms the ledger up to that point.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Witness {
    /// Seqno of the last transaction that the signature confirms.
    pub up_to: u64,
    /// The transaction that contains the signature.
    pub by: String,
}

/// Counts of the decisions and records that the audit replayed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ReplayCounts {
    pub proposals: u64,
    pub ballots: u64,
    pub withdrawals: u64,
    /// Members' acknowledgements of the service state.
    pub acknowledgements: u64,
    /// Proposals that were re-evaluated after the members or rules changed.
    pub reconsidered: u64,
    /// Key releases to clean rooms, checked against consent and policy.
    pub releases: u64,
    /// Budget charges, checked for approval and correct totals.
    pub charges: u64,
    /// Decisions that were only partly verified, because the ledger records that a script exceeded a time or memory
    /// limit and the script was not replayed.
    ///
    /// An attacker who holds the service keys could record such a failure falsely to suppress a vote.
    pub limited: u64,
    /// Decisions that the auditor's machine could not replay, because it was too busy or unable to run scripts. They
    /// are not included in the other counts.
    pub failed: u64,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Kind {
    /// The service was created.
    Founding,
    Restart,
    /// A step in a disaster recovery, which gives the service a new identity.
    Recovery,
    /// The service started its custody chain or replaced its ledger secret, without a member's request.
    Custody,
    /// A member's recovery drill.
    Rehearsal,
    /// A member acknowledged the service state.
    Acknowledgement,
    /// A member renewed its certificate or registered a spare key.
    KeyChange,
    Proposal,
    Vote,
    Withdrawal,
    /// A draft of a contract or document was changed.
    Draft,
    /// An approver voted on a user document.
    DocumentVote,
    /// A party gave or withdrew consent.
    Consent,
    /// A key release to a clean room.
    Release,
    /// A clean room charged a budget.
    Charge,
    /// A question to a clean room was asked, started, answered or failed.
    Question,
    /// A result was announced, reviewed, decided on or released to a recipient.
    Result,
    /// A clean room reported an event.
    Event,
    /// A clean room granted access to a delegate.
    Delegation,
    /// A signed statement was registered.
    Statement,
    /// A placeholder that gives the number of omitted entries of one kind.
    Many,
    /// Any other transaction, listed only because it contains a contradiction.
    #[default]
    Other,
}

#[derive(Debug, Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct TimelineEntry {
    /// The transaction ID, as `view.seqno`.
    pub transaction: String,
    pub seqno: u64,
    /// Time at which the service signed the transaction, by the service's clock.
    pub time: Option<String>,
    /// Transaction ID of the valid service signature that covers this entry, if any.
    pub covered_by: Option<String>,
    pub kind: Kind,
    /// A one-sentence summary.
    pub title: String,
    /// Display name of the member who cast the ballot, if the entry is a vote.
    #[serde(skip)]
    pub voter: Option<String>,
    /// Additional labelled values.
    pub facts: Vec<Fact>,
    /// The checks that passed, in addition to verifying the service signature.
    pub checked: Vec<String>,
    /// Recorded content that could not be verified.
    pub unchecked: Vec<String>,
    /// Long blocks of text, such as a draft or its diff.
    pub details: Vec<Detail>,
    /// Contradictions in this transaction.
    pub contradictions: Vec<Contradiction>,
}

/// A labelled value in the report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Fact {
    /// The label shown next to the value.
    pub name: String,
    pub value: String,
}

/// A labelled block of long text in the report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Detail {
    /// The label shown with the text.
    pub name: String,
    /// The text, verbatim.
    pub text: String,
}

#[derive(Debug, Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Signatures {
    pub total: u64,
    pub good: u64,
    /// All service signatures or, for a long ledger, only the signatures that cover timeline entries.
    pub listed: Vec<Signature>,
}

/// A service signature over all preceding transactions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Signature {
    /// ID of the signature transaction, as `view.seqno`.
    pub transaction: String,
    pub seqno: u64,
    /// Signing time by the service's clock.
    pub time: Option<String>,
    /// The signed Merkle root, hex-encoded.
    pub root: String,
    pub good: bool,
}

impl Report {
    /// Returns the seqno of the last transaction that any member's own signature confirms. The history up to that point
    /// cannot be rewritten, even with the service keys.
    pub fn vouched(&self) -> u64 {
        let witnesses = self.members.iter().filter_map(|member| member.witness.as_ref());
        witnesses.map(|witness| witness.up_to).max().unwrap_or_default()
    }

    pub fn transactions(&self) -> u64 {
        let last = self.ledger.last.as_deref().and_then(|last| last.split_once('.'));
        last.and_then(|(_, seqno)| seqno.parse().ok()).unwrap_or_default()
    }
}

impl TimelineEntry {
    pub(crate) fn new(transaction: String, seqno: u64, kind: Kind, title: String) -> Self {
        Self { transaction, seqno, kind, title, ..Self::default() }
    }

    /// Creates the entry for a transaction that the timeline would otherwise omit.
    pub(crate) fn from_contradiction(contradiction: &Contradiction) -> Self {
        let title = "This transaction is listed only because it contains an inconsistency.".to_owned();
        let transaction = contradiction.transaction.clone().unwrap_or_default();
        Self::new(transaction, contradiction.seqno.unwrap_or_default(), Kind::Other, title)
    }
}

impl Fact {
    pub(crate) fn new(name: &str, value: impl Into<String>) -> Self {
        Self { name: name.to_owned(), value: value.into() }
    }
}

impl Detail {
    pub(crate) fn new(name: &str, text: impl Into<String>) -> Self {
        Self { name: name.to_owned(), text: text.into() }
    }
}
