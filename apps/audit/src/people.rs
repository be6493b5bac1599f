//! Attributes the members' actions to individual people, based on their team portal audit logs. The ledger itself
//! records at most the member.

mod actions;

use std::collections::BTreeMap;

use kv::TxId;
use ledger::entry::Entry;

use crate::{
    decision::ReplayBase,
    findings::{ChecklistAnswer, FindingList, TableFinding, TransactionTally, how_often},
    formatting::{display_time, quoted},
    narrative::Members,
    records::AuditScope,
    report::Fact,
};
use actions::{Action, ActionKind, ActionReader};

/// Maximum number of findings listed for each answer. Every member can have a finding for each kind of action.
const MAX_FINDINGS: usize = 100;

/// Maximum number of transaction IDs listed in one finding.
const MAX_TRANSACTIONS: usize = 10;

/// Label for the signing user in the timeline and among the contract's signatures.
pub(crate) const PERSON: &str = "Person (portal audit log)";

/// A verified audit log from a team portal.
#[derive(Debug, Clone, Default)]
pub struct PortalAuditLog {
    /// IDs of the members for which the portal signs. There is usually only one.
    pub members: Vec<String>,
    /// Time of the first log entry, as RFC 3339 in UTC.
    pub from: String,
    /// Time of the last log entry, as RFC 3339 in UTC.
    pub until: String,
    /// The user behind each action, by transaction ID.
    pub signers: BTreeMap<String, PortalSigner>,
}

/// A team portal user who acted on behalf of a member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct PortalSigner {
    pub name: String,
    /// The user's ID at the single sign-on provider.
    pub id: String,
    /// Name of the user who requested the signature, if it needed dual approval.
    pub asked_by: Option<String>,
    /// Time at which the user last authenticated, as RFC 3339 in UTC.
    pub proven: Option<String>,
}

impl PortalSigner {
    /// Describes the user, including who requested the signature and when the user last signed in.
    pub(crate) fn describe(&self) -> String {
        let asked_by = self.asked_by.as_ref();
        let asked_by = asked_by.map(|name| format!(", requested by {}", quoted(name)));
        let proven = self.proven.as_ref();
        let proven = proven.map(|time| format!(", signed in on {}", display_time(time)));
        format!(
            "{} ({}){}{}",
            quoted(&self.name),
            format_user_id(&self.id),
            asked_by.unwrap_or_default(),
            proven.unwrap_or_default()
        )
    }
}

/// Formats a user ID for use in a sentence, quoting it if it could be misread as part of the sentence.
fn format_user_id(id: &str) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.@".contains(&byte);
    if id.len() <= 100 && id.bytes().all(is_plain) { id.to_owned() } else { quoted(id) }
}

/// The reason why no person is known for an action, in the order in which the report lists the reasons.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum MissingPerson {
    /// One of the member's audit logs covers the time of the action, but does not list it.
    OutsidePortal,
    /// The ledger records no caller, and no audit log lists the transaction.
    UnknownCaller,
    /// None of the member's audit logs covers the time of the action.
    OutsideLogPeriod,
    /// No audit log was supplied for the member or user.
    NoLog,
}

/// The transactions in which one caller took one kind of action that no audit log lists.
#[derive(Debug, Default)]
struct UnattributedTransactions {
    tally: TransactionTally,
    listed: Vec<String>,
}

/// Matches the actions in the ledger against the members' team portal audit logs.
#[derive(Debug, Default)]
pub(crate) struct SignerAttribution<'a> {
    records: &'a [PortalAuditLog],
    reader: ActionReader,
    /// The most recent transaction that was attributed to a person.
    last: Option<(TxId, &'a PortalSigner)>,
    /// Unattributed actions whose time is not yet known, because no service signature has covered them.
    pending: Vec<(Action, TxId)>,
    unattributed: BTreeMap<(MissingPerson, Action), UnattributedTransactions>,
    findings: FindingList,
}

impl<'a> SignerAttribution<'a> {
    pub(crate) fn new(records: &'a [PortalAuditLog]) -> Self {
        Self { records, findings: FindingList::with_limit(MAX_FINDINGS), ..Self::default() }
    }

    /// Returns a timeline fact that identifies the person behind transaction `at`, which must be the current one.
    pub(crate) fn fact(&self, at: TxId) -> Option<Fact> {
        let (_, signer) = self.last.filter(|(last, _)| *last == at)?;
        Some(Fact::new(PERSON, signer.describe()))
    }

    /// Records the action in a transaction, unless it is a governance request.
    pub(crate) fn record_transaction(
        &mut self,
        base: ReplayBase<'_>,
        entry: &Entry<'_>,
        scope: AuditScope<'_>,
        members: &Members,
    ) {
        if self.records.is_empty() {
            return;
        }
        if let Some(action) = self.reader.read(base, &entry.public, !entry.private.is_empty(), scope) {
            self.attribute(action, entry.tx_id, members);
        }
    }

    /// Records that a member signed a proposal, ballot or withdrawal.
    pub(crate) fn record_signed_request(&mut self, member: &str, at: TxId, members: &Members) {
        self.attribute(Action::new(ActionKind::Governance, member), at, members);
    }

    /// Returns the audit logs that can account for an action. A member's log never accounts for another member's
    /// action, whichever transactions it lists.
    fn logs_for(&self, action: &Action) -> Vec<&'a PortalAuditLog> {
        let is_own = |log: &&PortalAuditLog| action.actor.as_ref().is_none_or(|actor| log.members.contains(actor));
        self.records.iter().filter(is_own).collect()
    }

    fn attribute(&mut self, action: Action, at: TxId, members: &Members) {
        let id = at.to_string();
        let mut logs = self.logs_for(&action).into_iter();
        let Some((log, signer)) = logs.find_map(|log| Some((log, log.signers.get(&id)?))) else {
            self.pending.push((action, at));
            return;
        };
        self.last = Some((at, signer));
        let member = action.actor.as_ref().or(log.members.last());
        let who = members.display_name(member.map_or("", String::as_str));
        let (what, table) = action.kind.description_and_table();
        let person = signer.describe();
        let text = match &action.actor {
            Some(_) if action.kind.is_signed() => format!("{person} signed on behalf of {who}: {what}"),
            Some(_) => format!("{person} acted on behalf of {who}: {what}. The ledger holds no signature for this"),
            None => format!("{person} acted on behalf of {who}: {what}. Only the audit log identifies the member"),
        };
        self.findings.add(TableFinding::new(ChecklistAnswer::Shown, text, table, at));
    }

    /// Determines why no person is known for the pending actions. `time` is the time of the service signature that
    /// covers them.
    pub(crate) fn resolve_pending(&mut self, time: Option<&str>) {
        let covers = |log: &&PortalAuditLog| time.is_some_and(|time| *log.from <= *time && *time <= *log.until);
        for (action, at) in std::mem::take(&mut self.pending) {
            let logs = self.logs_for(&action);
            let reason = if action.actor.is_none() {
                MissingPerson::UnknownCaller
            } else if logs.is_empty() {
                MissingPerson::NoLog
            } else if logs.iter().any(covers) {
                MissingPerson::OutsidePortal
            } else {
                MissingPerson::OutsideLogPeriod
            };
            let transactions = self.unattributed.entry((reason, action)).or_default();
            transactions.tally.note(at);
            if transactions.listed.len() < MAX_TRANSACTIONS {
                transactions.listed.push(at.to_string());
            }
        }
    }

    /// Returns the findings, or `None` if no audit log was supplied.
    pub(crate) fn into_findings(mut self, members: &Members) -> Option<FindingList> {
        if self.records.is_empty() {
            return None;
        }
        self.resolve_pending(None);
        for ((reason, action), UnattributedTransactions { tally, listed }) in self.unattributed {
            let who = members.display_name(action.actor.as_deref().unwrap_or_default());
            let often = how_often(tally.count);
            let why = match reason {
                MissingPerson::OutsidePortal => {
                    format!("{who} acted {often} outside its portal, so the person is unknown")
                }
                MissingPerson::UnknownCaller => {
                    format!("someone acted {often}, but neither the ledger nor a supplied audit log records who")
                }
                MissingPerson::OutsideLogPeriod => {
                    format!("{who} acted {often} at a time that its supplied audit logs do not cover")
                }
                MissingPerson::NoLog => format!("{who} acted {often}, but no audit log was supplied for it"),
            };
            let transactions = match tally.count {
                1 => String::new(),
                count if count > listed.len() as u64 => format!(" (transactions {}, …)", listed.join(", ")),
                _ => format!(" (transactions {})", listed.join(", ")),
            };
            let (what, table) = action.kind.description_and_table();
            let text = format!("{why}: {what}{transactions}");
            self.findings.add(TableFinding::for_tally(ChecklistAnswer::NotShown, text, table, tally));
        }
        Some(self.findings)
    }
}

#[cfg(test)]
mod tests;
