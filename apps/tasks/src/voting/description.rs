//! Describes a proposal in plain language: what is signed, its consequences and possible mistakes.

mod members;
mod service;

use client::{Action, Member, Names, NodeRecord, Service, UserIdentity};
use protocol::JsonFields as _;
use serde::Serialize;
use serde_json::Value;

use crate::voting::check::has_action;
pub use members::{duties, recovery_shares};

/// What a member must know about a proposal's actions. Any of its strings can contain text written by members.
#[derive(Debug, Default, PartialEq, Serialize)]
pub struct ProposalDescription {
    /// The consequences of acceptance, one sentence each.
    pub follows: Vec<String>,
    /// Possible mistakes, one sentence each.
    pub warnings: Vec<String>,
    /// The signed values, with their labels.
    pub facts: Vec<(&'static str, SignedValue)>,
    /// The old and new content of a document that the proposal replaces.
    pub change: Option<(Value, Value)>,
    /// Names of the actions that this module cannot describe.
    pub untold: Vec<String>,
}

/// A value that is signed as part of a proposal.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub enum SignedValue {
    /// Plain text, which may come from another party.
    Text(String),
    /// A hex-encoded digest.
    Digest(String),
    /// A newcomer's code, computed from the proposed keys.
    Code(String),
    /// A certificate's expiry date, in Unix seconds.
    Until(i64),
}

/// The current service state that a proposal's actions refer to.
#[derive(Default)]
struct CurrentRecords<'a> {
    me: Option<&'a str>,
    members: &'a [Member],
    names: Names,
    identities: Vec<UserIdentity>,
    nodes: Vec<NodeRecord>,
    recovery_threshold: u64,
}

impl CurrentRecords<'_> {
    /// Returns the members that hold a recovery share.
    fn holders(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.holds_share())
    }
}

impl ProposalDescription {
    /// Describes `actions` for the member `me`.
    pub async fn fetch(
        actions: &[Action],
        service: &Service,
        me: Option<&str>,
        members: &[Member],
        names: &Names,
    ) -> client::Result<Self> {
        // Fetch only the records that are needed to describe `actions`.
        let mut records = CurrentRecords { me, members, names: names.clone(), ..CurrentRecords::default() };
        if has_action(actions, &["remove_user_identity"]) {
            records.identities = service.user_identities().await?;
        }
        if has_action(actions, &["transition_node_to_trusted", "remove_node"]) {
            records.nodes = service.nodes().await?;
        }
        if has_action(actions, &["remove_member", "set_recovery_threshold"]) {
            records.recovery_threshold = service.service_info().await?.configuration.recovery_threshold;
        }
        let mut words = Self::default();
        for action in actions {
            words.describe(action, &records);
        }
        Ok(words)
    }

    /// Describes an action, listing any arguments that the description does not otherwise cover.
    fn describe(&mut self, action: &Action, records: &CurrentRecords<'_>) {
        let arguments = action.args.as_ref().unwrap_or(&Value::Null);
        let known = crate::consequences(&action.name).filter(|known| !known.is_shown_whole);
        self.describe_member_action(&action.name, arguments, records);
        let Some(known) = known.filter(|_| self.describe_service_action(&action.name, arguments, records)) else {
            self.untold.push(action.name.clone());
            return;
        };
        let argument = |name: &str| protocol::argument(arguments, name).and_then(Value::as_str).unwrap_or_default();
        for (label, name) in &known.digests {
            self.digest(label, argument(name));
        }
        for (label, name) in &known.facts {
            self.text(label, argument(name));
        }
        self.follows.extend(known.follows.iter().cloned());
        let given = arguments.as_object().into_iter().flatten();
        for (name, value) in given.filter(|(name, value)| !known.covers_argument(name) && !value.is_null()) {
            self.text("Also", format!("{name}: {value}"));
        }
    }

    /// Returns whether none of the actions has a description.
    pub fn is_empty(&self) -> bool {
        self.follows.is_empty() && self.warnings.is_empty() && self.facts.is_empty() && self.change.is_none()
    }

    /// Keeps only the signed values, for a decided proposal. Consequences and warnings depend on the state before the
    /// decision, so they are dropped.
    pub fn into_signed_values(self) -> Self {
        let mut past = Self { facts: self.facts, untold: self.untold, ..Self::default() };
        if let Some((_, data)) = self.change {
            past.text("Data", data.to_string());
        }
        past
    }

    fn add_consequence(&mut self, sentence: impl Into<String>) {
        self.follows.push(sentence.into());
    }

    fn warn(&mut self, sentence: impl Into<String>) {
        self.warnings.push(sentence.into());
    }

    fn text(&mut self, label: &'static str, text: impl Into<String>) {
        self.facts.push((label, SignedValue::Text(text.into())));
    }

    fn digest(&mut self, label: &'static str, digest: impl Into<String>) {
        self.facts.push((label, SignedValue::Digest(digest.into())));
    }
}

/// Returns a string argument, or an empty string if it is missing.
fn string_argument<'a>(arguments: &'a Value, name: &str) -> &'a str {
    arguments.text(name).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    pub(crate) fn member(id: &str, name: &str, certificate: &str) -> Member {
        let member = json!({
            "memberId": id, "certificate": certificate, "memberData": {"identifier": name}, "recoveryRole": "Participant",
            "status": "Active",
        });
        serde_json::from_value(member).unwrap()
    }

    pub(crate) fn words(name: &str, arguments: &Value, members: &[Member]) -> ProposalDescription {
        let records = CurrentRecords {
            me: Some("a"),
            members,
            names: Names::new(members),
            recovery_threshold: 2,
            ..CurrentRecords::default()
        };
        let mut words = ProposalDescription::default();
        words.describe(&Action::new(name, arguments.clone()), &records);
        words
    }

    #[test]
    fn description_depends_on_arguments() {
        let all = |name: &str, arguments: Value| {
            let words = words(name, &arguments, &[]);
            format!("{:?} {:?} {:?}", words.follows, words.warnings, words.facts)
        };
        let audiences = |list: &[&str]| all("set_jwt_issuer_audiences", json!({"issuer": "i", "audiences": list}));
        assert!(!audiences(&[]).contains("will be rejected") && audiences(&["a"]).contains("will be rejected"));
        assert!(!all("set_jwt_issuer", json!({"issuer": "i", "jwks": {"keys": []}})).contains("fetches"));
        let invitation = |kind: &str, claims: Value| {
            all(
                "set_user_invitation_by_jwt_claims",
                json!({"invitationId": "i", "type": kind, "accountType": "microsoft", "claims": claims}),
            )
        };
        assert!(invitation("add", json!({"tid": ["t"]})).contains("Anyone in this organisation"));
        assert!(invitation("remove", json!({"email": ["a"]})).contains("no longer apply to this user"));
        let certificate = json!({"valid_from": "990101000000Z", "validity_period_days": 7});
        assert!(all("set_service_certificate_validity", certificate).contains("7 days"));
        let late = json!({"valid_from": "680101000000Z"});
        assert!(all("set_all_nodes_certificate_validity", late).contains("not valid until 1 January 2068"));
    }

    #[test]
    fn decided_proposal_keeps_only_signed_values() {
        let members = [member("a", "ada", "")];
        let data = json!({"member_id": "a", "member_data": {"identifier": "Ada Hospital"}});
        let past = words("set_member_data", &data, &members).into_signed_values();
        assert!(past.follows.is_empty() && past.change.is_none());
        assert!(format!("{:?}", past.facts).contains("Ada Hospital"));
    }
}
