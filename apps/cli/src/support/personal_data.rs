//! Personal data in proposals. The signed actions contain only digests of these values.

use client::{Action, ClientError, PersonalValue, PersonalValueState, PrivateActions};
use serde_json::Value;
use toolkit::{
    error::{CliError, Result},
    output::one_line,
};

use crate::context::Session;

/// Option of the commands that propose people.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct PublishPersonalDataArgs {
    /// Record names and claims in plaintext, where anyone with a copy of the ledger can read them permanently
    #[arg(long)]
    pub(crate) public: bool,
}

/// A proposal's personal values, checked against the digests that its proposer signed.
pub(crate) struct CheckedPersonalData {
    values: Vec<PersonalValue>,
    /// Whether the service refused to return the values because the caller is not a member.
    is_refused: bool,
}

impl CheckedPersonalData {
    /// Fetches a proposal's personal values. Makes no request if the proposal contains no digests.
    pub(crate) async fn fetch(proposal: &str, actions: &[Action], session: &Session) -> Result<Self> {
        match session.personal_data(proposal, actions).await {
            Ok(values) => Ok(Self { values, is_refused: false }),
            Err(ClientError::Refused { status: 401 | 403, .. }) => Ok(Self { values: Vec::new(), is_refused: true }),
            Err(other) => Err(other.into()),
        }
    }

    /// Returns the values as JSON, or `None` if the proposal contains no digests.
    pub(crate) fn value(&self) -> Option<Value> {
        (!self.values.is_empty()).then(|| serde_json::json!(self.values))
    }

    /// Formats the values one per line. Returns an empty string if the proposal contains no digests.
    pub(crate) fn text(&self) -> String {
        if self.is_refused {
            return "\nThis proposal refers to personal data that only members can view.\n".into();
        }
        if self.values.is_empty() {
            return String::new();
        }
        let lines = self.values.iter().map(|entry| {
            let value = match (entry.state, &entry.value) {
                (PersonalValueState::Verified, Some(value)) => Value::from(value.as_str()).to_string(),
                (PersonalValueState::Forged, _) => {
                    "UNKNOWN: the service returned a value that does not match the signed digest".into()
                }
                _ => "unknown: the value has been deleted or has not been recovered yet".into(),
            };
            format!("  {}: {value}\n", one_line(&workflows::field_of(entry)))
        });
        format!("\nPersonal data in this proposal (the ledger stores only digests):\n{}", lines.collect::<String>())
    }

    /// Checks that the service returned every value that the proposer signed.
    ///
    /// # Errors
    /// Returns [`CliError::NotAsExpected`], identifying the first field whose value is missing or does not match.
    pub(crate) fn require(&self) -> Result {
        match workflows::unverified_value_message(&self.values) {
            None => Ok(()),
            Some(why) => Err(CliError::NotAsExpected(one_line(&format!("nothing was signed: {why}")).into_owned())),
        }
    }
}

/// Returns a warning if the actions contain personal data in plaintext.
pub(crate) fn warning(actions: &[Action]) -> Result<Option<&'static str>> {
    // Remove each action's `type` argument, so that claims being removed from an invitation are checked too.
    // `PrivateActions` would skip those claims, which are signed in plaintext.
    let without_type = |mut action: Action| {
        if let Some(arguments) = action.args.as_mut().and_then(Value::as_object_mut) {
            arguments.remove("type");
        }
        action
    };
    let actions: Vec<Action> = actions.iter().cloned().map(without_type).collect();
    let is_public = PrivateActions::new(&actions)?.actions() != actions;
    Ok(is_public.then_some(
        "warning: this proposal contains people's names or claims in plaintext. Anyone with a copy of the ledger can \
         read them, and they cannot be removed. To propose digests instead, use `cgs user invitation create` or `cgs \
         user identity add`.",
    ))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn data(states: &[(&str, Option<&str>)]) -> CheckedPersonalData {
        let value = |(state, value): &(&str, Option<&str>)| {
            let found = json!({"digest": "hmac-sha256:ab", "kind": "invitation", "id": "analyst\nx", "field": "email",
                "state": state, "value": value});
            serde_json::from_value(found).unwrap()
        };
        CheckedPersonalData { values: states.iter().map(value).collect(), is_refused: false }
    }

    #[test]
    fn verified_values_are_shown_in_one_line_each() {
        let text = data(&[("verified", Some("ana@example.com\nstate: Accepted")), ("missing", None)]).text();
        assert!(text.contains("  email of invitation analyst\\nx: \"ana@example.com\\nstate: Accepted\"\n"), "{text}");
        assert!(text.contains("unknown: the value has been deleted"), "{text}");
        assert_eq!((data(&[]).text(), data(&[]).value()), (String::new(), None));
    }

    #[test]
    fn yes_vote_requires_every_personal_value() {
        assert!(data(&[]).require().is_ok() && data(&[("verified", Some("a"))]).require().is_ok());
        for (state, why) in [
            ("missing", "does not have the email of invitation"),
            ("forged", "does not match what the proposer signed"),
        ] {
            let error = data(&[("verified", Some("a")), (state, None)]).require().unwrap_err().to_string();
            assert!(error.contains(why) && !error.contains('\n'), "{error}");
        }
    }

    #[test]
    fn plaintext_personal_data_triggers_warning() {
        let invite = |value: &str| {
            let claims = json!({"email": [value]});
            vec![Action::new("set_user_invitation_by_jwt_claims", json!({"invitationId": "i", "claims": claims}))]
        };
        assert!(warning(&invite("ana@example.com")).unwrap().is_some());
        let mut removal = invite("ana@example.com");
        removal[0].args.as_mut().unwrap()["type"] = "remove".into();
        assert!(warning(&removal).unwrap().is_some());
        assert!(warning(&invite(&format!("hmac-sha256:{}", "ab".repeat(32)))).unwrap().is_none());
        assert!(warning(&[Action::new("set_member_data", json!({"member_data": {"name": "ada"}}))]).unwrap().is_none());
    }
}
