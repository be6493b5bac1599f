//! Audits the history of a contract, offline, from the files of a ledger.
//!
//! While [`ledger::verify`] checks the structure of the ledger, its Merkle tree and all signatures of the service, each
//! transaction is checked on the state before it. Members' decisions are recomputed from their signed requests with the
//! constitution in force at the time, and compared with the recorded result. Writes without a decision are checked
//! against the rules for them. Transactions that concern the contract are described in the timeline of the [`Report`],
//! which [`page()`] renders as a printable HTML file. A ledger that does not verify is read again, since only then it is
//! known which transactions are covered by valid signatures.
//!
//! A holder of the service's keys could sign a different history, but cannot forge members' signatures, which confirm
//! the history too: a ballot names a proposal, whose id depends on the Merkle root before it, and an acknowledgement
//! names a root. The report states the last transaction that each member's signatures confirm.
//!
//! Invariant: the content of a ledger is untrusted. Unverifiable content leads to a [`Remark`], and is reflected in the
//! [`Verdict`].
//!
//! Memory use is bounded by the governance tables, the contract's records and the report, not by the size of the
//! ledger. For a long ledger the timeline contains the first and last entries of each kind.

mod acknowledgement;
mod application_writes;
mod attested_records;
mod charges;
mod checklist;
mod checklist_answers;
mod compare;
mod decision;
mod earlier_rules;
mod entries;
mod evidence;
mod facts;
mod findings;
mod first_page;
mod formatting;
mod genesis;
mod narrative;
mod page;
mod people;
mod protection;
mod questions;
mod records;
mod recovery;
mod rehearsals;
mod replay;
mod report;
mod request;
mod result_steps;
mod resumes;
mod spending;
mod statements;
mod steps;
mod summary;
#[cfg(test)]
mod testing;
#[cfg(test)]
mod tests;
mod timeline;
mod ungoverned_writes;
mod vouched;
mod walk;

use std::path::Path;

use crypto::Certificate;
use ledger::{
    LedgerError,
    chunk::Selection,
    files,
    verify::{Options, VerifyError, WrongService, verify_and_read},
};
use sandbox::Engine;

use walk::Walk;

pub use checklist::{Checklist, ChecklistError, MAX_BYTES as MAX_CHECKLIST_BYTES};
pub use checklist_answers::{AnsweredRow, Answers};
pub use findings::{Answer, CommandNames, Finding};
pub use page::{TimeZone, UnknownTimeZone, page};
pub use people::{DeskRecord, Signer};
pub use report::{
    Budget, ContractSummary, ContractVote, Contradiction, Detail, EvidenceChecked, Fact, Kind, LedgerCoverage, Member,
    Recomputed, Remark, Report, Service, Signature, Signatures, Spender, TimelineEntry, Verdict, VoteChoice, Witness,
};
pub use vouched::Vouched;

/// The ledger and contract to audit.
#[derive(Debug, Clone, Copy)]
pub struct AuditInput<'a> {
    /// Ledger directory.
    pub directory: &'a Path,
    /// Certificate of the service that must have signed the ledger.
    pub service: &'a Certificate,
    /// Contract id; `None` for the whole consortium.
    pub contract: Option<&'a str>,
    /// Directory with evidence of clean rooms, as a party has exported it.
    pub evidence: Option<&'a Path>,
    /// Checklists that the report answers.
    pub checklists: &'a [Checklist],
    /// Records of the desks of members, which name the people who signed.
    pub desk_records: &'a [DeskRecord],
    /// File for all entries of the timeline, a line of JSON each. An earlier one is replaced.
    pub entries: Option<&'a Path>,
    /// Names in the commands that the report prints.
    pub names: CommandNames<'a>,
}

impl<'a> AuditInput<'a> {
    /// Creates the input for the whole consortium, without anything beside the ledger.
    #[must_use]
    pub fn new(directory: &'a Path, service: &'a Certificate) -> Self {
        Self {
            directory,
            service,
            contract: None,
            evidence: None,
            checklists: &[],
            desk_records: &[],
            entries: None,
            names: CommandNames::default(),
        }
    }
}

/// Failure to create a report. A forged ledger is no failure, but reported.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AuditError {
    /// The ledger files cannot be read.
    #[error("cannot read the ledger: {0}")]
    Unreadable(#[from] LedgerError),
    /// The ledger has no such contract.
    #[error("contract {id:?} was not found in this ledger. {}", listed(known))]
    UnknownContract {
        /// Requested contract id.
        id: String,
        /// Ids of existing contracts.
        known: Vec<String>,
    },
    /// The directory lacks the beginning of the ledger, which every later decision depends on.
    #[error(
        "an audit requires the complete ledger, but this copy starts at transaction {first}, probably because it \
         came from a node that joined later. A member can download a complete copy with `cgs ledger backup DIR`"
    )]
    Incomplete {
        /// The first transaction.
        first: u64,
    },
    /// The record of a desk is that of a member whom the ledger does not have.
    #[error(
        "the audit log belongs to member {member}, who is not in this ledger. Use the audit log from a team portal \
         that is connected to this service"
    )]
    OtherDesk {
        /// Id of the member.
        member: String,
    },
    /// The file for all entries cannot be written.
    #[error("cannot write the entries: {0}")]
    Entries(std::io::Error),
    /// The certificate is not that of the service at the end of the ledger. This is no verdict on the ledger.
    #[error("the certificate does not match this ledger: {0}")]
    WrongService(#[from] WrongService),
}

fn listed(known: &[String]) -> String {
    if known.is_empty() {
        "The ledger contains no contracts".into()
    } else {
        format!("Available contracts: {}", known.join(", "))
    }
}

/// Audits a ledger. `engine` runs the constitution and ballots. `progress` gets the number of bytes that are checked.
///
/// # Errors
/// [`AuditError`]. Forgeries are no errors, but contradictions in the report. They are reported whichever certificate is given.
pub fn audit(input: &AuditInput<'_>, engine: &dyn Engine, progress: &mut dyn FnMut(u64)) -> Result<Report, AuditError> {
    let first = files::chunks(input.directory, Selection::default())?
        .first()
        .map_or(1, |chunk| chunk.start);
    if first > 1 {
        return Err(AuditError::Incomplete { first });
    }
    let options = Options {
        incomplete_tail: true,
        ..Options::default()
    };
    let mut walk = Walk::new(input, engine, None)?;
    let verified = verify_and_read(input.directory, options, &mut |entries| walk.take(entries, progress));
    let verified = match verified.and_then(|report| report.check_signers().map(|()| report)) {
        Ok(verified) => verified,
        Err(VerifyError {
            source: source @ (LedgerError::Io { .. } | LedgerError::NoTransaction { .. }),
            ..
        }) => return Err(source.into()),
        Err(fault) => {
            // The ledger is read again, so these findings only take memory.
            drop(walk);
            return walk::with_fault(input, fault, engine, progress);
        }
    };
    let mut report = walk.finish(input, verified.incomplete_tail)?;
    let Err(wrong) = verified.check_service(input.service) else {
        return Ok(report);
    };
    // The holder of a copy of the ledger can change it or continue it with another identity, but not with the votes of its members.
    let is_open = verified.services.last().is_some_and(|last| last.status == "Open");
    let text = match &wrong {
        _ if report.verdict == Verdict::Contradicts => format!("The certificate does not match this ledger: {wrong}."),
        WrongService::Earlier { recovered, present } if is_open => format!(
            "The certificate predates the recovery at {recovered}. The members voted to accept the current service \
             identity, {present}."
        ),
        _ => return Err(wrong.into()),
    };
    report.remarks.push(Remark {
        transaction: None,
        text,
    });
    Ok(report)
}
