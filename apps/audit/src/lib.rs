//! Audits a contract's history offline, from the ledger files.
//!
//! [`ledger::verify`] checks the ledger's structure, its Merkle tree and all service signatures. Meanwhile, this crate
//! checks each transaction against the state before it. Governance decisions are replayed from the members' signed
//! requests under the constitution in force at the time, and compared with the recorded result. Other writes are
//! checked against the rules that apply to them.
//!
//! The audit of a contract also covers the contracts that replaced it. The [`Report`] starts with the [`Position`] of
//! each, lists every [`Approval`], and describes their transactions in a timeline. [`page()`] renders it as a printable
//! HTML file. If the ledger fails verification, it is read again, because only then is it known which transactions valid
//! signatures cover.
//!
//! An attacker who holds the service keys could sign a different history, but cannot forge the members' signatures,
//! which also commit to the history. A ballot contains a proposal ID, which depends on the Merkle root before the
//! proposal, and an acknowledgement contains a root. The report gives the last transaction that each member's
//! signatures confirm.
//!
//! An audit covers only the copy of the ledger that it reads. A founder that was once the only member can restart an old
//! disk and decide alone there, and no trace of that reaches this copy.
//!
//! All ledger content is treated as untrusted. Content that cannot be verified produces a [`Remark`] and is reflected
//! in the [`Verdict`].
//!
//! Memory use depends on the governance tables, the contract's records and the report, not on the size of the ledger.
//! For a long ledger, the timeline keeps only the first and last entries of each kind.
//!
//! # Invariants
//!
//! - A forged ledger produces a report that locates the forgery. Only an unreadable ledger is an error.
//! - Another service's certificate or directory is a wrong argument (`ledger::verify::WrongService`), not an
//!   inconsistency. A certificate from before a recovery is accepted if the members voted for every later identity.
//! - A position comes from the checks that block key releases, never from a second rule (D167).
//! - The short HTML report omits only a released constitution, valid signatures and routine detail. It always shows
//!   inconsistencies, whatever could not be verified, a custom constitution and every limit of the protection.
//! - The audit deliberately shares its handlers with the service, and `tools/audit` is the independent implementation.
//!   A test suite checks that both agree on which tables can change without a vote (`ungoverned_writes`).

mod acknowledgement;
mod agreement;
mod application_writes;
mod approvals;
mod attested_records;
mod charges;
mod checklist;
mod checklist_answers;
mod compare;
mod consent_changes;
mod custody;
mod custody_report;
mod decision;
mod document_ballots;
mod earlier_rules;
mod entries;
mod evidence;
mod facts;
mod findings;
mod formatting;
mod genesis;
mod groups;
mod jobs;
mod narrative;
mod node_protection;
mod overview;
mod page;
mod people;
mod position;
mod protection;
mod records;
mod recovery;
mod rehearsals;
pub mod rendering;
mod replacements;
mod replay;
mod report;
mod request;
mod result_steps;
mod resumes;
mod runs;
mod service_keys;
mod signed_consent;
mod spending;
mod statements;
mod steps;
mod summary;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod time_zone;
mod timeline;
mod trusted_hosts;
mod ungoverned_writes;
mod vouched;
mod walk;

use std::path::Path;

use client::protection::TrustedPrograms;
use crypto::Certificate;
use ledger::{
    LedgerError,
    chunk::Selection,
    files,
    verify::{Options, VerifyError, WrongService, verify_and_read},
};
use sandbox::Engine;

use records::AuditScope;
use walk::AuditWalk;

pub use approvals::{Approval, ApprovalKind, Occasion, Party};
pub use checklist::{Checklist, ChecklistError, MAX_BYTES as MAX_CHECKLIST_BYTES};
pub use checklist_answers::{AnsweredRow, ChecklistAnswers};
pub use custody_report::{ConstitutionSummary, CountersignerSummary, CustodySummary, EpochSummary, ShareHolder};
pub use findings::{ChecklistAnswer, ChecklistFinding, CommandPaths};
pub use page::{PageOptions, page};
pub use people::{PortalAuditLog, PortalSigner};
pub use position::{Blocker, BlockerCause, ContractState, Position};
pub use report::{
    Budget, ConsentCounts, ContractSummary, ContractVote, Contradiction, Detail, EvidenceCounts, Fact, JobSummary,
    Kind, LedgerCoverage, Member, Remark, ReplayCounts, Report, Service, Signature, Signatures, Spender, TimelineEntry,
    TrustedHost, Verdict, VoteChoice, Witness,
};
pub use time_zone::{TimeZone, UnknownTimeZone};
pub use vouched::AcknowledgedHistory;

/// The ledger and contract to audit.
#[derive(Debug, Clone, Copy)]
pub struct AuditInput<'a> {
    pub directory: &'a Path,
    /// The certificate of the service that must have signed the ledger.
    pub service: &'a Certificate,
    /// ID of the contract to audit together with its replacements, or `None` to audit the whole consortium.
    pub contract: Option<&'a str>,
    /// The Unix time with which the contracts' end dates are compared.
    pub now: i64,
    /// A directory of clean room attestation evidence, exported by a party.
    pub evidence: Option<&'a Path>,
    /// The node programs that the auditor trusts.
    pub programs: Option<&'a TrustedPrograms>,
    /// The compliance checklists to answer in the report.
    pub checklists: &'a [Checklist],
    /// Audit logs from the members' team portals, which identify the user behind each signature.
    pub portal_records: &'a [PortalAuditLog],
    /// A file to receive the full timeline as JSON Lines. An existing file is replaced.
    pub entries: Option<&'a Path>,
    /// The paths to use in the commands that the report suggests.
    pub names: CommandPaths<'a>,
}

impl<'a> AuditInput<'a> {
    /// Creates the input for an audit of the whole consortium, using only the ledger and this machine's clock.
    pub fn new(directory: &'a Path, service: &'a Certificate) -> Self {
        Self {
            directory,
            service,
            contract: None,
            now: client::now(),
            evidence: None,
            programs: None,
            checklists: &[],
            portal_records: &[],
            entries: None,
            names: CommandPaths::default(),
        }
    }
}

/// An error that prevents an audit report from being produced. A forged ledger is not an error: it appears as
/// contradictions in the report.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AuditError {
    /// The ledger files cannot be read.
    #[error("cannot read the ledger: {0}")]
    Unreadable(#[from] LedgerError),
    /// The requested contract is not in the ledger.
    #[error("contract {id:?} was not found in this ledger. {}", describe_known_contracts(known))]
    UnknownContract {
        id: String,
        /// IDs of the contracts that the ledger does contain.
        known: Vec<String>,
    },
    /// The directory is missing the start of the ledger, on which every later decision depends.
    #[error(
        "an audit requires the complete ledger, but this copy starts at transaction {first}, probably because it \
         came from a node that joined later. A member can download a complete copy"
    )]
    Incomplete {
        /// Seqno of the first available transaction.
        first: u64,
    },
    #[error(
        "the audit log belongs to member {member}, who is not in this ledger. Use the audit log from a portal \
         that is connected to this service"
    )]
    OtherPortal {
        /// The member ID found in the audit log.
        member: String,
    },
    /// The JSON Lines timeline file cannot be written.
    #[error("cannot write the entries: {0}")]
    Entries(std::io::Error),
    /// The certificate does not match the service identity at the end of the ledger. This says nothing about whether
    /// the ledger is valid.
    #[error("the certificate does not match this ledger: {0}")]
    WrongService(#[from] WrongService),
}

fn describe_known_contracts(known: &[String]) -> String {
    if known.is_empty() {
        "The ledger contains no contracts".into()
    } else {
        format!("Available contracts: {}", known.join(", "))
    }
}

/// Audits a ledger.
///
/// `engine` runs the constitution and ballots. `progress` is called with the number of bytes checked.
///
/// # Errors
/// See [`AuditError`]. A forgery is not an error. It is reported as a contradiction, whichever service certificate is
/// supplied.
pub fn audit(input: &AuditInput<'_>, engine: &dyn Engine, progress: &mut dyn FnMut(u64)) -> Result<Report, AuditError> {
    let chunks = files::chunks(input.directory, Selection::default())?;
    let first = chunks.first().map_or(1, |chunk| chunk.start);
    if first > 1 {
        return Err(AuditError::Incomplete { first });
    }
    let options = Options { incomplete_tail: true, ..Options::default() };
    let contracts = input.contract.map(|contract| replacements::follow(input.directory, &chunks, contract));
    let scope = AuditScope(contracts.as_deref());
    let mut walk = AuditWalk::new(input, scope, engine, None)?;
    let verified = verify_and_read(input.directory, options, &mut |entries| walk.take(entries, progress));
    let verified = match verified.and_then(|report| report.check_signers().map(|()| report)) {
        Ok(verified) => verified,
        Err(VerifyError { source: source @ (LedgerError::Io { .. } | LedgerError::NoTransaction { .. }), .. }) => {
            return Err(source.into());
        }
        Err(fault) => {
            // A ledger that fails verification is audited again from the start, so free the memory of the first pass.
            drop(walk);
            return walk::audit_unverified(input, scope, fault, engine, progress);
        }
    };
    let mut report = walk.finish(input, verified.incomplete_tail)?;
    let Err(wrong) = verified.check_service(input.service) else {
        return Ok(report);
    };
    // The supplied certificate does not match the ledger, but the report may still be useful. Anyone with a copy of the
    // ledger can modify it or extend it under another service identity, but cannot forge the members' votes.
    let is_open = verified.services.last().is_some_and(|last| last.status == "Open");
    let text = match &wrong {
        _ if report.verdict == Verdict::Contradicts => format!("The certificate does not match this ledger: {wrong}."),
        WrongService::Earlier { recovered, present } if is_open => format!(
            "The certificate predates the recovery at {recovered}. The members voted to accept the current service \
             identity, {present}."
        ),
        _ => return Err(wrong.into()),
    };
    report.remarks.push(Remark { transaction: None, text });
    Ok(report)
}
