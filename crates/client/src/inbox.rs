//! The caller's inbox, which lists the items that need its attention.

mod custody;
mod items;
mod rejections;
mod spare_key;

use connection::{concurrent::join_all, names::abbreviate_id};
use crypto::shell_word;
use protocol::{JsonFields, codes};
use serde::{Deserialize, Serialize};
use strict_input::visible::shorten;

use crate::{Action, Hint, Member, Names, Proposal, Result, Service};
pub use protocol::api::InboxKind;

/// Summary line for an [`InboxKind::Membership`] item.
const MEMBERSHIP_SUMMARY: &str = "membership in the consortium";

/// Summary line for an [`InboxKind::Resume`] item.
const RESUME_SUMMARY: &str = "service restart";

/// Length of an abbreviated proposal ID in a suggested command.
const SHORT_ID_CHARS: usize = 12;

/// Maximum number of actions listed in a proposal summary.
const MAX_SUMMARY_ACTIONS: usize = 3;

/// Maximum length of an action's subject in a summary, in characters.
const MAX_SUBJECT_CHARS: usize = 40;

/// The action arguments that identify what an action applies to.
const SUBJECT_ARGUMENTS: [&str; 4] = ["contractId", "documentId", "member_id", "option"];

/// Everything that awaits the caller's decision, newest first.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Inbox {
    /// The pending items.
    pub items: Vec<InboxItem>,
}

/// An item in an [`Inbox`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct InboxItem {
    /// The kind of item.
    pub kind: InboxKind,
    /// Identifies the item. The meaning depends on the kind:
    ///
    /// - a proposal, document, result or invitation: its ID
    /// - [`InboxKind::Membership`]: the member ID
    /// - [`InboxKind::Resume`]: the restart number
    /// - a certificate: its SHA-256 hash
    /// - a CA bundle, budget or software product line: its name
    /// - a key release limit: the item that the limit counts
    /// - [`InboxKind::Blocked`]: the error code that the clean rooms receive
    /// - a deposit or a profile: its name
    /// - [`InboxKind::RecoveryKey`]: the caller's member ID
    /// - [`InboxKind::SpareKeyInProfile`]: the path of the key file
    /// - [`InboxKind::Upgrade`]: the successor's node ID
    /// - [`InboxKind::StaleKey`] and [`InboxKind::MissingKey`]: the kind of key
    /// - [`InboxKind::TokenKeys`]: the IDs of the current keys, separated by commas
    pub id: String,
    /// ID of the contract that the item belongs to, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub contract: Option<String>,
    /// A short description of the item. It can contain text written by other members, so escape it before showing it in
    /// a terminal or web page.
    pub summary: String,
    /// ID of the member or user that caused the item, or `None` if a clean room did.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// Display name of the member identified by `by`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by_name: Option<String>,
    /// Unix time, in seconds, since which the item has been pending, according to the service's clock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<i64>,
    /// Sentences that explain how to resolve the item, if one step is not enough. Escape them as for `summary`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub advice: Option<String>,
    /// The hints that `advice` states.
    #[serde(skip)]
    pub hints: Vec<Hint>,
    /// The name of the result, if the caller can read it, or of the deleted secret. Escape it as for `summary`.
    #[serde(default, skip_serializing)]
    pub name: Option<String>,
    /// Unix time, in seconds, at which a member's removal or the replacement of a spare key takes effect.
    #[serde(default, skip_serializing)]
    pub until: Option<i64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    awaits_others: bool,
}

impl InboxItem {
    /// Creates an item with no author or timestamp.
    fn new(kind: InboxKind, id: String, summary: String) -> Self {
        Self {
            kind,
            id,
            contract: None,
            summary,
            by: None,
            by_name: None,
            since: None,
            advice: None,
            hints: Vec::new(),
            name: None,
            until: None,
            awaits_others: false,
        }
    }

    /// Sets the advice to an explanation, followed by a hint.
    fn advising(self, explanation: &str, hint: Hint) -> Self {
        Self { advice: Some(format!("{explanation}. {hint}.")), hints: vec![hint], ..self }
    }

    /// Returns whether the caller cannot act on the item yet, because it is a result that the caller can read only
    /// after other reviewers have approved it.
    pub fn awaits_others(&self) -> bool {
        self.awaits_others
    }

    /// Returns whether the item reports that another party has withdrawn its consent to the contract.
    pub fn is_suspension(&self) -> bool {
        self.kind == InboxKind::Blocked && self.id == codes::CONTRACT_DISABLED
    }

    /// Returns whether the item reports that an owner has removed data or another secret. Work that does not read that
    /// secret continues.
    pub fn is_data_removal(&self) -> bool {
        self.kind == InboxKind::Blocked && self.id == codes::SECRET_NOT_FOUND
    }

    /// Makes the public reason for a rejection the item's advice.
    pub fn set_reason(&mut self, reason: Option<&str>) {
        // In advice, backticks mark a command that cgs recommends.
        self.advice = reason.map(|reason| format!("Reason: {:?}", reason.replace('`', "'")));
    }

    /// Returns the job's name and version number, if the item is a job that awaits approval or was rejected.
    pub fn job(&self) -> Option<(&str, u32)> {
        let is_document = matches!(self.kind, InboxKind::UserDocument | InboxKind::JobRejection);
        let contract = self.contract.as_ref().filter(|_| is_document);
        protocol::jobs::parse_document_id(contract?, &self.id)
    }

    /// Returns the `cgs` arguments that show the item, such as `proposal show 4f2a91c07d55`. IDs are shell-quoted.
    pub fn command(&self) -> String {
        let id = shell_word(&self.id);
        let contract = shell_word(self.contract.as_deref().unwrap_or_default());
        match self.kind {
            InboxKind::Membership | InboxKind::Recovery | InboxKind::Date => "service verify".into(),
            InboxKind::Invitation => format!("user invitation show {id}"),
            InboxKind::Proposal | InboxKind::ProposalRejection | InboxKind::Removal => {
                format!("proposal show {}", id.get(..SHORT_ID_CHARS).unwrap_or(&id))
            }
            InboxKind::UserDocument | InboxKind::JobRejection => match self.job() {
                Some((name, version)) => format!("job show {contract} {name} --version {version}"),
                None => format!("user-document show {id}"),
            },
            InboxKind::Review | InboxKind::Result | InboxKind::ResultRejection => {
                format!("result show {contract} {id}")
            }
            InboxKind::Upgrade => format!("review {}", id.get(..SHORT_ID_CHARS).unwrap_or(&id)),
            InboxKind::Resume => "member confirm-restart".into(),
            InboxKind::Certificate => "member renew".into(),
            InboxKind::ServiceCertificate => "service set certificate-validity --vote".into(),
            InboxKind::CaBundle => format!("ca-bundle set {id} --file FILE --vote"),
            InboxKind::OwnRemoval => "member contest-removal".into(),
            InboxKind::SpareKey | InboxKind::SpareKeyInProfile => "member show".into(),
            InboxKind::Budget => format!("contract spending {contract}"),
            InboxKind::Limit => format!("key-release list {contract}"),
            InboxKind::Software | InboxKind::Withdrawal => format!("software list {contract}"),
            InboxKind::Blocked if self.is_data_removal() => format!("secret list {contract}"),
            InboxKind::Blocked => format!("consent show {contract}"),
            InboxKind::TokenIssuer => "jwt-issuer list".into(),
            InboxKind::Rules => "constitution diff".into(),
            InboxKind::Rehearsal => "member rehearse".into(),
            InboxKind::Rollback => "member review".into(),
            InboxKind::StaleKey | InboxKind::Custody | InboxKind::RecoveryKey => "service verify".into(),
            InboxKind::ExposedDeposit => format!("data provide {contract} PATH --name {id} --replace"),
            InboxKind::WithheldDeposit => format!("policy show {contract}"),
            InboxKind::Pause => format!("data remove {contract} {id}"),
            InboxKind::TokenKeys => format!("data setup {contract}"),
            InboxKind::MissingKey if self.contract.is_some() => format!("{id} generate-key {contract}"),
            InboxKind::MissingKey => format!("{id} generate-key"),
        }
    }
}

// Proposal summaries.

/// Summarises a proposal by the names and subjects of its first few actions, such as `set_contract trial`. The subjects
/// are strings supplied by the proposer.
pub fn summarize_actions(actions: &[Action]) -> String {
    summarize_first_actions(actions, actions.len())
}

/// Like [`summarize_actions`], where `actions` holds only the first actions of a proposal that has `count` in total.
fn summarize_first_actions(actions: &[Action], count: usize) -> String {
    let words = actions.iter().map(|action| match subject(action) {
        Some(subject) => format!("{} {}", action.name, abbreviate_subject(subject)),
        None => action.name.clone(),
    });
    let named: Vec<String> = words.take(MAX_SUMMARY_ACTIONS).collect();
    match count.saturating_sub(named.len()) {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

/// Returns the ID of the contract that an action applies to.
pub(crate) fn action_contract_id(action: &Action) -> Option<&str> {
    let args = action.args.as_ref()?;
    args.get("contractId").or_else(|| args.get("document")?.get("contractId"))?.as_str()
}

fn subject(action: &Action) -> Option<&str> {
    let args = action.args.as_ref()?;
    let named = SUBJECT_ARGUMENTS.into_iter().find_map(|name| args.text(name));
    named.or_else(|| args.get("member_data")?.text("identifier"))
}

fn abbreviate_subject(subject: &str) -> String {
    if crypto::is_sha256(subject) {
        return abbreviate_id(subject).to_owned();
    }
    shorten(subject, MAX_SUBJECT_CHARS)
}

// Fallback inbox, built by the client when the service is not open yet.

impl Service {
    /// Builds the caller's inbox on the client. For an active voting member, it lists the open proposals that the
    /// member has not voted on and any restart that it has not confirmed. For an inactive member, it lists only the
    /// pending activation.
    async fn fallback_inbox_items(&self, members: &[Member]) -> Result<Vec<InboxItem>> {
        let me = self.connection().identity()?.id();
        let Some(member) = members.iter().find(|member| member.id == me) else {
            return Ok(Vec::new());
        };
        if !member.is_active() {
            return Ok(vec![InboxItem::new(InboxKind::Membership, me.to_owned(), MEMBERSHIP_SUMMARY.into())]);
        }
        if !member.is_counted() {
            return Ok(Vec::new());
        }
        let names = Names::new(members);
        let open = self.proposals().await?.into_iter().filter(Proposal::is_open);
        let items = join_all(open.map(|proposal| self.pending_proposal_item(proposal, me, &names)).collect()).await;
        let resume = self.resume_status().await?.filter(|status| status.awaits(me));
        let resume =
            resume.map(|status| InboxItem::new(InboxKind::Resume, status.counter.to_string(), RESUME_SUMMARY.into()));
        resume.map(Ok).into_iter().chain(items.into_iter().filter_map(Result::transpose)).collect()
    }

    async fn pending_proposal_item(&self, proposal: Proposal, me: &str, names: &Names) -> Result<Option<InboxItem>> {
        if self.ballot(&proposal.id, me).await?.is_some() {
            return Ok(None);
        }
        let actions = self.proposal_actions(&proposal.id).await?;
        if !self.deciders(&actions).await?.includes(me) {
            return Ok(None);
        }
        Ok(Some(InboxItem {
            contract: actions.iter().find_map(action_contract_id).map(str::to_owned),
            by_name: Some(names.of(&proposal.proposer_id).to_owned()),
            by: Some(proposal.proposer_id),
            ..InboxItem::new(InboxKind::Proposal, proposal.id, summarize_actions(&actions))
        }))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn inbox_items_map_to_cli_commands() {
        let item = |kind, id: &str| InboxItem {
            contract: Some("a b".into()),
            ..InboxItem::new(kind, id.into(), String::new())
        };
        assert_eq!(item(InboxKind::Proposal, &"ab".repeat(32)).command(), "proposal show abababababab");
        assert_eq!(item(InboxKind::Review, "5d;0e").command(), "result show 'a b' '5d;0e'");
        let document = |id| item(InboxKind::UserDocument, id).command();
        assert_eq!(document("a b.train.job-2"), "job show 'a b' train --version 2");
        assert_eq!(document("c.train.job-2"), "user-document show c.train.job-2");
        assert_eq!(item(InboxKind::Resume, "3").command(), "member confirm-restart");
        assert_eq!(item(InboxKind::Certificate, "ab").command(), "member renew");
    }

    #[test]
    fn actions_are_summarized() {
        let contract = Action::new("set_contract", json!({"contractId": "trial", "contract": {}}));
        let member = Action::new("set_member", json!({"cert": "…", "member_data": {"identifier": "ada"}}));
        let open = Action::new("transition_service_to_open", json!({}));
        assert_eq!(summarize_actions(std::slice::from_ref(&contract)), "set_contract trial");
        assert_eq!(
            summarize_actions(&[member, open, contract.clone(), contract]),
            "set_member ada, transition_service_to_open, set_contract trial and 1 more"
        );
        let long = Action::new("set_contract", json!({"contractId": "ü".repeat(50)}));
        assert_eq!(summarize_actions(&[long]), format!("set_contract {}…", "ü".repeat(40)));
    }
}
