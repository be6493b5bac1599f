//! Personal data in proposals. The signed actions contain only digests of these values.

use client::{Action, PrivateActions};
use serde_json::Value;
use tasks::error::Result;

/// Option of the commands that propose people.
#[derive(Debug, Clone, Copy, clap::Args)]
pub(crate) struct PublishPersonalDataArgs {
    /// Record names and claims in plaintext, where anyone with a copy of the ledger can read them permanently
    #[arg(long)]
    pub(crate) public: bool,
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
