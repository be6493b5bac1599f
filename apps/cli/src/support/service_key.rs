//! Keys that the service holds on behalf of clean rooms. Members vote to enable or rotate a key, and any member can
//! then ask the service to generate it.

use client::Action;
use protocol::JsonFields as _;
use serde_json::{Value, json};
use toolkit::{
    error::{CliError, Result, bail},
    files::extend,
    time_format::format_minute,
};

use crate::{
    context::{Context, Session},
    support::voting::ProposeOptions,
};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ServiceKeyKind {
    /// The key that signs ID tokens.
    Issuer,
    /// The key that signs payloads for clean rooms.
    Signing,
}

impl ServiceKeyKind {
    fn noun(self) -> &'static str {
        match self {
            Self::Issuer => "oidc",
            Self::Signing => "signing",
        }
    }

    fn enable_action(self) -> Result<Action> {
        let kid = hex::encode(crypto::random_bytes::<16>()?);
        let name = match self {
            Self::Issuer => "enable_oidc_issuer",
            Self::Signing => "enable_signing",
        };
        Ok(Action::new(name, json!({ "kid": kid })))
    }

    async fn is_enabled(self, session: &Session) -> Result<bool> {
        Ok(match self {
            Self::Issuer => session.issuer().await?.enabled,
            Self::Signing => session.signing().await?.enabled,
        })
    }

    /// Asks the service to generate the key. Returns `{reqId, kid}`, plus `signsFrom` if the key becomes active only
    /// later.
    async fn generate(self, session: &Session) -> Result<Value> {
        Ok(match self {
            Self::Issuer => json!(session.make_issuer_key().await?),
            Self::Signing => json!(session.generate_signing_key().await?),
        })
    }
}

/// Proposes enabling a key, and generates the key if the proposal is accepted immediately.
pub(crate) async fn enable(kind: ServiceKeyKind, how: ProposeOptions, session: &Session, context: &Context) -> Result {
    let noun = kind.noun();
    if kind.is_enabled(session).await? {
        bail!(
            "this feature is already enabled. Run `cgs {noun} generate-key` to generate its key, or `cgs {noun} \
             rotate` to propose a new key"
        );
    }
    propose(kind, kind.enable_action()?, how, session, context).await
}

/// Proposes the named action, which rotates or replaces a key, and generates the new key if the proposal is accepted
/// immediately.
pub(crate) async fn rotate(
    kind: ServiceKeyKind,
    action: &str,
    how: ProposeOptions,
    session: &Session,
    context: &Context,
) -> Result {
    if !kind.is_enabled(session).await? {
        bail!("there is no key to rotate. Run `cgs {} enable` first", kind.noun());
    }
    propose(kind, Action::new(action, json!({})), how, session, context).await
}

async fn propose(
    kind: ServiceKeyKind,
    action: Action,
    how: ProposeOptions,
    session: &Session,
    context: &Context,
) -> Result {
    let make = async || kind.generate(session).await;
    let next = format!("cgs {} generate-key", kind.noun());
    propose_and_generate(action, how, make, &next, session, context).await
}

/// Submits a proposal, and runs `make` to generate the key if the proposal is accepted immediately. Otherwise prints
/// `next`, the command that generates the key later.
pub(crate) async fn propose_and_generate(
    action: Action,
    how: ProposeOptions,
    make: impl AsyncFnOnce() -> Result<Value>,
    next: &str,
    session: &Session,
    context: &Context,
) -> Result {
    let actions = [action];
    let made = session.propose(&actions).await?;
    let outcome = how.vote_if_asked(session, made, &actions).await?;
    let is_accepted = outcome.proposal.state == "Accepted";
    let key = if is_accepted { Some(make().await?) } else { None };
    let mut value = outcome.value();
    if let Some(key) = &key {
        extend(&mut value, "", json!({ "key": key }));
    }
    context.show(&value, || match &key {
        Some(key) => {
            format!("{}\nthe service generated key {}", outcome.text(context), context.complete(&describe(key)))
        }
        None => format!(
            "{}\n{}",
            outcome.text(context),
            context.complete(&format!("once the proposal is accepted, run: {next}"))
        ),
    })?;
    outcome.check()
}

/// Generates and reports any keys that an accepted proposal calls for. The command that casts the deciding vote does
/// this, so that no member has to run a separate command afterwards.
pub(crate) async fn generate_accepted_keys(actions: &[Action], session: &Session, context: &Context) {
    for action in actions {
        let contract = action.args.as_ref().and_then(|args| args.text("contractId")).unwrap_or_default();
        let (made, next) = match action.name.as_str() {
            "enable_oidc_issuer"
            | "oidc_issuer_enable_rotate_signing_key"
            | "oidc_issuer_replace_compromised_signing_key" => {
                (ServiceKeyKind::Issuer.generate(session).await, "oidc generate-key".to_owned())
            }
            "enable_signing" | "signing_enable_rotate_signing_key" => {
                (ServiceKeyKind::Signing.generate(session).await, "signing generate-key".to_owned())
            }
            "enable_ca" | "ca_enable_rotate_signing_key" | "ca_replace_compromised_signing_key" => {
                let made = session.generate_authority_key(contract).await;
                let key = made.map(|request| json!({ "requestId": request })).map_err(CliError::from);
                (key, format!("ca generate-key {}", crypto::shell_word(contract)))
            }
            _ => continue,
        };
        context.remark(&match made {
            Ok(key) => format!("the service generated key {}", describe(&key)),
            Err(why) => format!("the service has not generated the key yet ({why})\nnext: cgs {next}"),
        });
    }
}

/// Formats a key's ID and, if the key is not active yet, the step to take before it starts signing.
pub(crate) fn describe(key: &Value) -> String {
    let name = key.get("kid").or_else(|| key.get("requestId")).and_then(Value::as_str).unwrap_or_default();
    match key.get("signsFrom").and_then(Value::as_i64) {
        None => name.to_owned(),
        Some(from) => format!(
            "{name}, which becomes active at {} UTC\nnext: cgs oidc export DIR, and publish the result before then \
             so that verifiers have the new key",
            format_minute(from)
        ),
    }
}

/// Generates a key after its proposal was accepted.
pub(crate) async fn generate(kind: ServiceKeyKind, session: &Session, context: &Context) -> Result {
    let key = kind.generate(session).await?;
    context.show(&key, || context.complete(&format!("the service has key {}", describe(&key))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delayed_key_advises_publishing_first() {
        assert_eq!(describe(&json!({"reqId": "1", "kid": "k-1"})), "k-1");
        assert_eq!(describe(&json!({"requestId": "2"})), "2");
        let waits = describe(&json!({"reqId": "2", "kid": "k-2", "signsFrom": 1_700_000_000}));
        assert!(
            waits.starts_with("k-2, which becomes active at 2023-11-14 22:13 UTC") && waits.contains("cgs oidc export"),
            "{waits}"
        );
    }
}
