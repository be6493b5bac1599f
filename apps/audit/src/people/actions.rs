//! Recognises the transactions in which a member or user acted, other than proposals, ballots and withdrawals, whose
//! signers are known from replaying them.
//!
//! A transaction that neither a clean room nor the service itself explains counts as an action even if it records no
//! caller, so that no way of acting is overlooked.

use std::collections::BTreeMap;

use application::{
    CHARGES, DELETED_SECRETS, GROUPS, LEASES, QUESTIONS, RELEASES, RESULT_STEPS, USER_IDENTITIES,
    statements::STATEMENTS,
    user_proposals::audit::{PROPOSALS as USER_PROPOSALS, PROPOSALS_INFO as USER_PROPOSALS_INFO},
};
use bytes::Bytes;
use governance::{
    member_keys::MEMBER_KEYS,
    recovery::REHEARSALS,
    resume::{RESUME_WITNESSES, RESUMES},
};
use kv::{UNIT_KEY, WriteSet};
use ledger::tables;
use protocol::JsonFields as _;
use serde_json::Value;

use crate::{
    consent_changes::StatusChange,
    decision::ReplayBase,
    records::{
        AUTHORS, AuditScope, DELEGATES, DOCUMENTS, EVENTS, EXECUTION, contract_of, json, json_or_null,
        proposed_contract, text, utf8,
    },
};

const INVITATION_ACCEPTANCES: &str = "public:user_invitations_info";

/// Tables of signed requests that are keyed by the ID of the member that signed.
const MEMBER_REQUESTS: [(&str, ActionKind); 4] = [
    (RESUME_WITNESSES, ActionKind::RestartConfirmation),
    (MEMBER_KEYS, ActionKind::KeyChange),
    (REHEARSALS, ActionKind::RecoveryDrill),
    (tables::ENCRYPTED_SUBMITTED_SHARES, ActionKind::RecoveryShare),
];

/// A way in which a member or user can change the ledger.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum ActionKind {
    Governance,
    DocumentProposal,
    DocumentBallot,
    SignedDocumentBallot,
    Consent,
    DocumentConsent,
    Question,
    Cancellation,
    Review,
    ResultAccess,
    SecretDeletion,
    Draft,
    Statement,
    Invitation,
    KeyChange,
    RecoveryShare,
    RecoveryDrill,
    RestartConfirmation,
    Acknowledgement,
    /// A write that is visible only as ciphertext, such as storing a secret.
    PrivateWrite,
    OtherWrite,
}

impl ActionKind {
    /// Returns a description of the action, and the `cgs ledger show --table` argument that selects its record.
    pub(super) fn description_and_table(self) -> (&'static str, Option<&'static str>) {
        let (description, table) = match self {
            Self::Governance => ("a proposal, vote or withdrawal", "cose_history"),
            Self::DocumentProposal => ("proposing or withdrawing a user document", "user_proposals_info"),
            Self::DocumentBallot | Self::SignedDocumentBallot => {
                ("a ballot on an analysis, table or other user document", "user_proposals_info")
            }
            Self::Consent => ("a change of consent to a contract", "contracts_execution_status"),
            Self::DocumentConsent => ("a change of consent to a user document", "runtime_option_status"),
            Self::Question => ("a query", "cgs.questions-"),
            Self::Cancellation => ("the cancellation of a run", "cgs.questions-"),
            Self::Review => ("a decision on a result", "cgs.result_steps"),
            Self::ResultAccess => ("access to a result", "cgs.result_steps"),
            Self::SecretDeletion => ("the deletion of a secret", "cgs.deleted_secrets"),
            Self::Draft => ("a change to a draft", "cgs.authors"),
            Self::Statement => ("the registration of a statement", "cgs.statements"),
            Self::Invitation => ("the acceptance of an invitation", "user_invitations_info"),
            Self::KeyChange => ("a change of keys", "cgs.member_keys"),
            Self::RecoveryShare => ("the submission of a recovery share", "submitted_shares"),
            Self::RecoveryDrill => ("a recovery drill", "cgs.recovery_rehearsals"),
            Self::RestartConfirmation => ("the confirmation of a restart", "cgs.resume_witnesses"),
            Self::Acknowledgement => ("an acknowledgement of the service state", "members.acks"),
            Self::PrivateWrite => return ("a write to a private table, such as storing a data key or secret", None),
            Self::OtherWrite => return ("a change to a setting", None),
        };
        (description, Some(table))
    }

    /// Returns whether the request carries the member's signature. Other requests are authenticated only by TLS.
    pub(super) fn is_signed(self) -> bool {
        matches!(
            self,
            Self::Governance
                | Self::SignedDocumentBallot
                | Self::Question
                | Self::Cancellation
                | Self::Review
                | Self::KeyChange
                | Self::RecoveryDrill
                | Self::RestartConfirmation
                | Self::Acknowledgement
        )
    }
}

/// What a member or user did in one transaction.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Action {
    /// ID of the member or user, or `None` if the public ledger does not record the caller.
    pub(super) actor: Option<String>,
    pub(super) kind: ActionKind,
}

impl Action {
    pub(super) fn new(kind: ActionKind, actor: &str) -> Self {
        Self { actor: (!actor.is_empty()).then(|| actor.to_owned()), kind }
    }
}

/// The cause of a transaction.
enum Cause {
    /// An action that the audit covers.
    Caller(Action),
    /// A clean room, the service itself, or an action under a contract that the audit does not cover.
    Other,
}

impl Cause {
    fn new(is_in_scope: bool, kind: ActionKind, actor: &str) -> Self {
        if is_in_scope { Self::Caller(Action::new(kind, actor)) } else { Self::Other }
    }
}

/// An open proposal for a user document.
#[derive(Debug)]
struct OpenProposal {
    ballots: usize,
    is_in_scope: bool,
}

/// Finds the action in each transaction. Transactions must be supplied in order.
#[derive(Debug, Default)]
pub(super) struct ActionReader {
    proposals: BTreeMap<Bytes, OpenProposal>,
}

impl ActionReader {
    /// Returns the action that made the public `writes`, and private writes too if `has_private` is set.
    pub(super) fn read(
        &mut self,
        base: ReplayBase<'_>,
        writes: &WriteSet,
        has_private: bool,
        scope: AuditScope<'_>,
    ) -> Option<Action> {
        // The first transaction, recoveries, decisions and restarts write to the members' records on their behalf.
        let by_service = [tables::SERVICE_INFO, tables::PROPOSALS_INFO, RESUMES];
        if by_service.iter().any(|table| writes.map(table).is_some()) {
            return None;
        }
        let cause = member_request(base, writes)
            .or_else(|| self.user_proposal(base, writes, scope))
            .or_else(|| consent(base, writes, scope))
            .or_else(|| draft(base, writes, scope))
            .or_else(|| run_or_result(writes, scope))
            .or_else(|| record_with_caller(writes, scope))
            .unwrap_or_else(|| unexplained(writes, has_private));
        match cause {
            Cause::Caller(action) => Some(action),
            Cause::Other => None,
        }
    }

    fn user_proposal(&mut self, base: ReplayBase<'_>, writes: &WriteSet, scope: AuditScope<'_>) -> Option<Cause> {
        let mut cause = Cause::Other;
        for (id, info) in writes.map(USER_PROPOSALS_INFO)? {
            let info = json_or_null(info.as_ref());
            let ballots = info.list("ballots");
            let before = self.proposals.remove(id);
            let is_in_scope = before.as_ref().map_or_else(
                || {
                    let proposal = writes.get(USER_PROPOSALS, id).flatten();
                    scope.has(&proposal.map(|proposal| proposed_contract(proposal)).unwrap_or_default())
                },
                |before| before.is_in_scope,
            );
            let proposer = text(&info, "proposerId");
            // Without a new ballot or a withdrawal, the service itself closed the proposal after a removal.
            let is_withdrawn = text(&info, "state") == "Withdrawn" && is_registered(base, proposer);
            if let Some(ballot) = before.as_ref().and_then(|before| ballots.get(before.ballots)) {
                let kind = match ballot.get("request") {
                    Some(_) => ActionKind::SignedDocumentBallot,
                    None => ActionKind::DocumentBallot,
                };
                cause = Cause::new(is_in_scope, kind, text(ballot, "approverId"));
            } else if before.is_none() || is_withdrawn {
                cause = Cause::new(is_in_scope, ActionKind::DocumentProposal, proposer);
            }
            if text(&info, "state") == "Open" {
                let ballots = ballots.len();
                self.proposals.insert(id.clone(), OpenProposal { ballots, is_in_scope });
            }
        }
        Some(cause)
    }
}

fn is_registered(base: ReplayBase<'_>, id: &str) -> bool {
    let registers = [tables::MEMBERS_INFO, tables::USERS_CERTS, USER_IDENTITIES];
    registers.iter().any(|table| base.record(table, id.as_bytes()).is_some())
}

/// Returns the first key that `writes` sets in `table`, with its parsed record.
fn first_record(writes: &WriteSet, table: &str) -> Option<(String, Value)> {
    let mut written = writes.map(table)?.iter();
    written.find_map(|(key, value)| Some((utf8(key), json(value.as_ref()?))))
}

fn member_request(base: ReplayBase<'_>, writes: &WriteSet) -> Option<Cause> {
    if let Some((member, ack)) = first_record(writes, tables::MEMBERS_ACKS) {
        // Fetching the digest to acknowledge writes the same record, but leaves the previous signature in it.
        let before = json_or_null(base.record(tables::MEMBERS_ACKS, member.as_bytes()));
        let is_new = text(&ack, "cose_sign1_req") != text(&before, "cose_sign1_req");
        return Some(Cause::new(is_new, ActionKind::Acknowledgement, &member));
    }
    MEMBER_REQUESTS.iter().find_map(|(table, kind)| {
        let (member, _) = first_record(writes, table)?;
        Some(Cause::new(true, *kind, &member))
    })
}

fn consent(base: ReplayBase<'_>, writes: &WriteSet, scope: AuditScope<'_>) -> Option<Cause> {
    let is_set = |change: &StatusChange| writes.get(change.table, change.key.as_bytes()).flatten().is_some();
    let change = StatusChange::all(base, writes).find(is_set)?;
    let kind = if change.table == EXECUTION { ActionKind::Consent } else { ActionKind::DocumentConsent };
    // A request that repeats the caller's current status changes no entry, so its caller is unknown.
    let (caller, _) = change.switches().next().unwrap_or_default();
    let contract = change.contract(base).unwrap_or_default();
    Some(Cause::new(scope.has(&contract), kind, caller))
}

fn draft(base: ReplayBase<'_>, writes: &WriteSet, scope: AuditScope<'_>) -> Option<Cause> {
    let author_in = |table: &str| writes.get(table, &UNIT_KEY).flatten().map(|record| json(record));
    if let Some(author) = author_in(AUTHORS) {
        let is_in_scope = scope.has(text(&author, "draftId"));
        return Some(Cause::new(is_in_scope, ActionKind::Draft, text(&author, "id")));
    }
    DOCUMENTS.iter().find_map(|(drafts, authors)| {
        let author = author_in(authors)?;
        let id = text(&author, "draftId").as_bytes();
        let document = writes.get(drafts, id).flatten().or_else(|| base.record(drafts, id));
        let contract = document.map(|record| contract_of(record)).unwrap_or_default();
        Some(Cause::new(scope.has(&contract), ActionKind::Draft, text(&author, "id")))
    })
}

fn run_or_result(writes: &WriteSet, scope: AuditScope<'_>) -> Option<Cause> {
    if let Some((contract, step)) = first_record(writes, RESULT_STEPS) {
        let kind = match text(&step, "step") {
            "announced" => return Some(Cause::Other),
            "approved" | "rejected" => ActionKind::Review,
            _ => ActionKind::ResultAccess,
        };
        let by = step.get("by").map(|by| text(by, "id"));
        return Some(Cause::new(scope.has(&contract), kind, by.unwrap_or_default()));
    }
    writes.maps().find_map(|(table, _)| {
        let contract = table.strip_prefix(QUESTIONS)?;
        let (_, question) = first_record(writes, table)?;
        Some(match text(&question, "state") {
            "Asked" => Cause::new(scope.has(contract), ActionKind::Question, text(&question, "by")),
            "Cancelled" => {
                let by = question.get("cancelled").map(|cancelled| text(cancelled, "by"));
                Cause::new(scope.has(contract), ActionKind::Cancellation, by.unwrap_or_default())
            }
            _ => Cause::Other,
        })
    })
}

fn record_with_caller(writes: &WriteSet, scope: AuditScope<'_>) -> Option<Cause> {
    if let Some((contract, deletion)) = first_record(writes, DELETED_SECRETS) {
        let owner = text(&deletion, "id");
        return Some(Cause::new(scope.has(&contract), ActionKind::SecretDeletion, owner));
    }
    if let Some((_, statement)) = first_record(writes, STATEMENTS) {
        return Some(Cause::new(true, ActionKind::Statement, text(&statement, "by")));
    }
    let (_, acceptance) = first_record(writes, INVITATION_ACCEPTANCES)?;
    let user = acceptance.pointer("/userInfo/userId").and_then(Value::as_str);
    Some(Cause::new(true, ActionKind::Invitation, user.unwrap_or_default()))
}

/// Classifies a transaction that records no caller.
fn unexplained(writes: &WriteSet, has_private: bool) -> Cause {
    let written = || writes.maps().map(|(table, _)| table);
    let is_from_clean_room = |table: &str| {
        let mut prefixes = EVENTS.iter().chain(&[DELEGATES, LEASES, GROUPS]);
        [RELEASES, CHARGES].contains(&table) || prefixes.any(|prefix| table.starts_with(prefix))
    };
    // Only decisions and the nodes themselves write the remaining `ccf` tables, which `ungoverned_writes` checks.
    if written().any(|table| is_from_clean_room(table) || table.starts_with("public:ccf.")) {
        Cause::Other
    } else if has_private {
        Cause::new(true, ActionKind::PrivateWrite, "")
    } else if written().all(|table| table.starts_with("public:cgs.")) {
        Cause::Other
    } else {
        Cause::new(true, ActionKind::OtherWrite, "")
    }
}
