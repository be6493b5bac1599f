//! The audit report, which is also its JSON form. Times are RFC 3339 in UTC.

use serde::Serialize;

use crate::checklist_answers::Answers;

/// An audit report.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Report {
    /// Overall result.
    pub verdict: Verdict,
    /// Whether everything was checked without a contradiction.
    pub agrees: bool,
    /// Contradictions in ledger order; at most the first 500.
    pub contradictions: Vec<Contradiction>,
    /// Number of further contradictions.
    pub more_contradictions: u64,
    /// The requested contract.
    pub contract: Option<ContractSummary>,
    /// The budgets of the contract, or of all.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub budgets: Vec<Budget>,
    /// Evidence of clean rooms that was given, and checked.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub evidence: Option<EvidenceChecked>,
    /// The checklists that were asked for, with their answers.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub checklists: Vec<Answers>,
    /// The service that the ledger belongs to.
    pub service: Service,
    /// Extent of the ledger, and of the service's signatures over it.
    pub ledger: LedgerCoverage,
    /// Current and former members in order of joining.
    pub members: Vec<Member>,
    /// Numbers of recomputed decisions.
    pub recomputed: Recomputed,
    /// Events in ledger order. If there are many of one kind, the first and last ones.
    pub timeline: Vec<TimelineEntry>,
    /// Number of omitted events.
    pub left_out: u64,
    /// Limitations of this report.
    pub remarks: Vec<Remark>,
    /// The signatures of the service over the ledger.
    pub signatures: Signatures,
}

/// Overall result of an audit.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Verdict {
    /// No contradictions. [`Recomputed::limited`] is the number of decisions that are partly unverified.
    Agrees,
    /// No contradictions, but some decisions could not be recomputed on this machine: see [`Recomputed::failed`].
    NotFullyChecked,
    /// The ledger contains contradictions.
    Contradicts,
}

/// A contradiction between the ledger and its recomputation or signatures.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Contradiction {
    /// The transaction, `view.seqno`; none if it concerns the whole ledger.
    pub transaction: Option<String>,
    /// The transaction's seqno.
    pub seqno: Option<u64>,
    /// The subject, such as `final_votes of proposal …`.
    pub what: String,
    /// Expected content.
    pub expected: String,
    /// Recorded content.
    pub found: String,
}

/// A limitation or other remark.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Remark {
    /// The transaction, if the remark concerns one.
    pub transaction: Option<String>,
    /// The text.
    pub text: String,
}

/// A contract and its decision.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ContractSummary {
    /// Contract id.
    pub id: String,
    /// `Accepted`, or `Draft` if it was never accepted.
    pub state: String,
    /// The accepted text, otherwise the last draft.
    pub text: String,
    /// SHA-256 of the recorded text, hex.
    pub digest: String,
    /// What the service enforces beside the text, as extended; `None` without terms.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub terms: Option<String>,
    /// The accepted proposal.
    pub proposal: Option<String>,
    /// The transaction of the acceptance.
    pub transaction: Option<String>,
    /// Time of the acceptance.
    pub time: Option<String>,
    /// Votes by member.
    pub votes: Vec<ContractVote>,
}

/// A member's final vote on a contract.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ContractVote {
    /// Display name of the member.
    pub name: String,
    /// How the member voted.
    pub value: VoteChoice,
}

/// Whether a member approved a proposal.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum VoteChoice {
    /// The member approved.
    For,
    /// The member did not approve.
    Against,
}

/// Numbers of checks of evidence.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct EvidenceChecked {
    /// Pieces of evidence that are genuine.
    pub verified: u64,
    /// Releases and charges whose evidence was compared with the policy of that moment.
    pub records: u64,
    /// Releases and charges whose evidence was not given.
    pub without: u64,
}

/// A budget of a contract, and what is spent of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Budget {
    /// Contract id.
    pub contract: String,
    /// Name.
    pub name: String,
    /// The whole amount, such as `9.000`.
    pub agreed: String,
    /// What is spent.
    pub spent: String,
    /// What is left.
    pub left: String,
    /// Number of charges under this contract.
    pub charges: u64,
    /// What was spent under the contracts that this one has replaced.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub before: Option<String>,
    /// Who has spent it under this contract.
    pub by: Vec<Spender>,
}

/// What one analysis, or one program, has charged to a budget.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Spender {
    /// The approved analysis; `None` if the program has charged by itself.
    pub analysis: Option<String>,
    /// The software that ran, as far as its evidence tells.
    pub program: String,
    /// The sum.
    pub spent: String,
    /// Number of charges.
    pub charges: u64,
}

/// The service.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Service {
    /// SHA-256 of the service certificate, hex.
    pub id: String,
    /// Subject of the certificate.
    pub name: String,
    /// Name, version and build of the application when the service was created.
    pub application: Option<String>,
}

/// Extent of the ledger and of its valid signatures.
#[derive(Debug, Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct LedgerCoverage {
    /// The last transaction.
    pub last: Option<String>,
    /// The last valid signature of the service.
    pub covered: Option<String>,
    /// Time of that signature.
    pub time: Option<String>,
    /// Number of transactions after it.
    pub uncovered: u64,
}

/// A member, with the status at the end of the ledger.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Member {
    /// SHA-256 of the certificate, hex.
    pub id: String,
    /// Name recorded by the consortium.
    pub name: Option<String>,
    /// `Accepted`, `Active`, or `Removed`.
    pub status: String,
    /// The transaction that added the member.
    pub since: String,
    /// The part of the ledger confirmed by the member's own signatures.
    pub witness: Option<Witness>,
}

/// A member's signature that covers a Merkle root.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Witness {
    /// The last transaction covered.
    pub up_to: u64,
    /// The transaction that contains the signature.
    pub by: String,
}

/// Numbers of recomputed decisions.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Recomputed {
    /// Proposals.
    pub proposals: u64,
    /// Ballots.
    pub ballots: u64,
    /// Withdrawals.
    pub withdrawals: u64,
    /// Acknowledgements of the state by members.
    pub acknowledgements: u64,
    /// Proposals resolved again after a change of members or rules.
    pub reconsidered: u64,
    /// Releases to clean rooms, whose consent and policy were checked.
    pub releases: u64,
    /// Charges to budgets, whose approval and sums were checked.
    pub charges: u64,
    /// Partly unverified decisions: the ledger records that a script exceeded a time or memory limit, so it was not run
    /// again. A holder of the service's keys could record that falsely to suppress a vote.
    pub limited: u64,
    /// Decisions not included above because this machine could not recompute them: it was too busy, or could not run
    /// scripts.
    pub failed: u64,
}

/// Kind of a timeline entry.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "camelCase")]
pub enum Kind {
    /// Creation of the service.
    Founding,
    /// Restart of the service.
    Restart,
    /// Step of a recovery with a new service identity.
    Recovery,
    /// Rehearsal of a recovery by a member.
    Rehearsal,
    /// Acknowledgement of the state by a member.
    Acknowledgement,
    /// Renewed certificate or new spare key of a member.
    KeyChange,
    /// Proposal.
    Proposal,
    /// Ballot.
    Vote,
    /// Withdrawal of a proposal.
    Withdrawal,
    /// Draft of a contract or document.
    Draft,
    /// Consent given or withdrawn.
    Consent,
    /// Release to a clean room.
    Release,
    /// Amounts that a clean room has charged to budgets.
    Charge,
    /// Step of a question to clean rooms: asked, begun, answered or failed.
    Question,
    /// Step of a result: announcement, review, decision, release to a recipient.
    Result,
    /// Event reported by a clean room.
    Event,
    /// Access granted by a clean room to others.
    Delegation,
    /// Registration of a signed statement.
    Statement,
    /// Omitted entries of one kind, with their number.
    Many,
    /// Other transaction, listed because of a contradiction.
    #[default]
    Other,
}

/// A transaction in the timeline.
#[derive(Debug, Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct TimelineEntry {
    /// `view.seqno`
    pub transaction: String,
    /// The transaction's seqno.
    pub seqno: u64,
    /// Signing time by the service's clock.
    pub time: Option<String>,
    /// The valid signature of the service that covers it, if any.
    pub covered_by: Option<String>,
    /// Kind.
    pub kind: Kind,
    /// Summary in one sentence.
    pub title: String,
    /// Display name of the member who cast the ballot, if the entry is a vote.
    #[serde(skip)]
    pub voter: Option<String>,
    /// Further facts.
    pub facts: Vec<Fact>,
    /// Checks that succeeded, besides the service's signature.
    pub checked: Vec<String>,
    /// Recorded content that could not be verified.
    pub unchecked: Vec<String>,
    /// Long texts.
    pub details: Vec<Detail>,
    /// Contradictions in this transaction.
    pub contradictions: Vec<Contradiction>,
}

/// A label with a value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Fact {
    /// Label.
    pub name: String,
    /// Value.
    pub value: String,
}

/// A long text.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Detail {
    /// Label.
    pub name: String,
    /// The text, unchanged.
    pub text: String,
}

/// The signatures of the service over the ledger.
#[derive(Debug, Clone, Default, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Signatures {
    /// Total number.
    pub total: u64,
    /// Number of valid ones.
    pub good: u64,
    /// All signatures; for a long ledger, those that cover the timeline.
    pub listed: Vec<Signature>,
}

/// A signature of the service over all earlier transactions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct Signature {
    /// `view.seqno`
    pub transaction: String,
    /// The transaction's seqno.
    pub seqno: u64,
    /// Signing time by the service's clock.
    pub time: Option<String>,
    /// The signed Merkle root, hex.
    pub root: String,
    /// Whether it is valid.
    pub good: bool,
}

impl Report {
    /// Returns the last transaction that members have signed themselves, so that no key of the service can change what is before it.
    #[must_use]
    pub fn vouched(&self) -> u64 {
        let witnesses = self.members.iter().filter_map(|member| member.witness.as_ref());
        witnesses.map(|witness| witness.up_to).max().unwrap_or_default()
    }

    /// Returns the number of transactions.
    #[must_use]
    pub fn transactions(&self) -> u64 {
        let last = self.ledger.last.as_deref().and_then(|last| last.split_once('.'));
        last.and_then(|(_, seqno)| seqno.parse().ok()).unwrap_or_default()
    }
}

impl TimelineEntry {
    pub(crate) fn new(transaction: String, seqno: u64, kind: Kind, title: String) -> Self {
        Self {
            transaction,
            seqno,
            kind,
            title,
            ..Self::default()
        }
    }
}

impl Fact {
    pub(crate) fn new(name: &str, value: impl Into<String>) -> Self {
        Self {
            name: name.to_owned(),
            value: value.into(),
        }
    }
}

impl Detail {
    pub(crate) fn new(name: &str, text: impl Into<String>) -> Self {
        Self {
            name: name.to_owned(),
            text: text.into(),
        }
    }
}
