//! What a proposal means: what is signed, what follows from it, and what may be a mistake.

mod members;
mod service;

use client::{Action, Member, Names, NodeRecord, UserIdentity};
use serde::Serialize;
use serde_json::Value;
use workflows::check::{Finding, check_actions};

use crate::{context::PageContext, error_page::Result, proposals::change::finding_sentence};

/// The meaning of a proposal.
#[derive(Debug, Default, PartialEq, Serialize)]
pub(super) struct Words {
    /// What follows when the members have agreed, in sentences.
    pub(super) follows: Vec<String>,
    /// What may be a mistake, in sentences.
    pub(super) warnings: Vec<String>,
    /// What is signed.
    pub(super) facts: Vec<(&'static str, SignedValue)>,
    /// A document that is replaced, before and after.
    pub(super) change: Option<(Value, Value)>,
    /// Names of the actions that have no words here.
    pub(super) untold: Vec<String>,
}

/// A value that is signed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) enum SignedValue {
    /// Text, also of other parties.
    Text(String),
    /// Digest, hex.
    Digest(String),
    /// Day until which a certificate is valid, in seconds since 1970.
    Until(i64),
}

/// Present records that the actions are about.
#[derive(Default)]
struct Records<'a> {
    me: Option<&'a str>,
    members: &'a [Member],
    names: Names,
    identities: Vec<UserIdentity>,
    nodes: Vec<NodeRecord>,
    recovery_threshold: u64,
}

impl<'a> Records<'a> {
    /// Requests the records that the actions need.
    async fn of(visit: &'a PageContext, actions: &[Action]) -> client::Result<Self> {
        let service = visit.service();
        let has = |names: &[&str]| actions.iter().any(|action| names.contains(&action.name.as_str()));
        let mut records = Self {
            me: visit.session.member_id(),
            members: &visit.members,
            names: visit.names.clone(),
            ..Self::default()
        };
        if has(&["remove_user_identity"]) {
            records.identities = service.user_identities().await?;
        }
        if has(&["transition_node_to_trusted", "remove_node"]) {
            records.nodes = service.nodes().await?;
        }
        if has(&["remove_member", "set_recovery_threshold"]) {
            records.recovery_threshold = service.service_info().await?.configuration.recovery_threshold;
        }
        Ok(records)
    }

    /// Returns the members who hold a recovery share.
    fn holders(&self) -> impl Iterator<Item = &Member> {
        self.members.iter().filter(|member| member.holds_share())
    }
}

impl Words {
    /// Describes actions.
    pub(super) async fn of(visit: &PageContext, actions: &[Action]) -> Result<Self> {
        let records = Records::of(visit, actions).await?;
        let mut words = Self::default();
        for action in actions {
            words.describe(action, &records);
        }
        Ok(words)
    }

    /// Describes and checks actions that the reader is about to propose. Also returns the error that prevents this, if any.
    pub(super) async fn checked(visit: &PageContext, actions: &[Action]) -> Result<(Self, Option<String>)> {
        let mut words = Self::of(visit, actions).await?;
        let findings = check_actions(actions, visit.service()).await?;
        let (errors, others): (Vec<_>, Vec<_>) = findings.into_iter().partition(Finding::is_error);
        words.warnings.extend(others.iter().map(finding_sentence));
        Ok((words, errors.first().map(finding_sentence)))
    }

    /// Describes an action, with each argument that its words leave out.
    fn describe(&mut self, action: &Action, records: &Records<'_>) {
        let arguments = action.args.as_ref().unwrap_or(&Value::Null);
        let known = workflows::consequences(&action.name).filter(|known| !known.is_shown_whole);
        self.of_members(&action.name, arguments, records);
        let Some(known) = known.filter(|_| self.of_service(&action.name, arguments, records)) else {
            self.untold.push(action.name.clone());
            return;
        };
        let argument = |name: &str| {
            protocol::argument(arguments, name)
                .and_then(Value::as_str)
                .unwrap_or_default()
        };
        for (label, name) in &known.digests {
            self.digest(label, argument(name));
        }
        for (label, name) in &known.facts {
            self.text(label, argument(name));
        }
        self.follows.extend(known.follows.iter().cloned());
        let given = arguments.as_object().into_iter().flatten();
        for (name, value) in given.filter(|(name, value)| !known.tell(name) && !value.is_null()) {
            self.text("Also", format!("{name}: {value}"));
        }
    }

    /// Returns whether there are no words for any action.
    pub(super) fn is_silent(&self) -> bool {
        self.follows.is_empty() && self.warnings.is_empty() && self.facts.is_empty() && self.change.is_none()
    }

    /// Keeps what was signed. What follows from a proposal, and what may be a mistake, depends on the time before its decision.
    pub(super) fn of_past(self) -> Self {
        let mut past = Self {
            facts: self.facts,
            untold: self.untold,
            ..Self::default()
        };
        if let Some((_, data)) = self.change {
            past.text("Data", data.to_string());
        }
        past
    }

    fn follows(&mut self, sentence: impl Into<String>) {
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

/// Returns an argument that is a text; empty without it.
fn text<'a>(arguments: &'a Value, name: &str) -> &'a str {
    arguments.get(name).and_then(Value::as_str).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    pub(super) fn member(id: &str, name: &str, certificate: &str) -> Member {
        let member = json!({
            "memberId": id, "certificate": certificate, "memberData": {"identifier": name}, "recoveryRole": "Participant",
            "status": "Active",
        });
        serde_json::from_value(member).unwrap()
    }

    pub(super) fn words(name: &str, arguments: &Value, members: &[Member]) -> Words {
        let records = Records {
            me: Some("a"),
            members,
            names: Names::new(members),
            recovery_threshold: 2,
            ..Records::default()
        };
        let mut words = Words::default();
        words.describe(&Action::new(name, arguments.clone()), &records);
        words
    }

    #[test]
    fn words_follow_the_arguments() {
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
    fn a_decided_proposal_keeps_what_was_signed() {
        let members = [member("a", "ada", "")];
        let data = json!({"member_id": "a", "member_data": {"identifier": "Ada Hospital"}});
        let past = words("set_member_data", &data, &members).of_past();
        assert!(past.follows.is_empty() && past.change.is_none());
        assert!(format!("{:?}", past.facts).contains("Ada Hospital"));
    }
}
