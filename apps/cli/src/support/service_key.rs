//! Commands for the keys that the service holds on behalf of clean rooms.

use client::{Action, GeneratedKey};
use serde_json::json;
use tasks::{
    error::{Result, bail},
    files::extend,
    format_minute,
    voting::service_keys::{KeyChange, KeyGeneration, NewKey, ServiceKey, SharedKey},
};

use crate::{
    context::{Context, Session},
    support::voting::ProposeOptions,
};

fn noun(key: SharedKey) -> &'static str {
    match key {
        SharedKey::Token => "oidc",
        SharedKey::Signing => "signing",
    }
}

/// Proposes enabling a key, and generates the key if the proposal is accepted immediately.
pub(crate) async fn enable(kind: SharedKey, how: ProposeOptions, session: &Session, context: &Context) -> Result {
    let noun = noun(kind);
    let Some(action) = kind.action(KeyChange::Enable, session).await? else {
        bail!(
            "this feature is already enabled. Run `cgs {noun} generate-key` to generate its key, or `cgs {noun} \
             rotate` to propose a new key"
        );
    };
    propose(action, how, session, context).await
}

/// Proposes rotating a key, or the action `instead`, and generates the new key if the proposal is accepted immediately.
pub(crate) async fn rotate(
    kind: SharedKey,
    instead: Option<&str>,
    how: ProposeOptions,
    session: &Session,
    context: &Context,
) -> Result {
    let Some(rotation) = kind.action(KeyChange::Rotate, session).await? else {
        bail!("there is no key to rotate. Run `cgs {} enable` first", noun(kind));
    };
    propose(instead.map_or(rotation, |name| Action::new(name, json!({}))), how, session, context).await
}

/// Proposes an action that approves a key, and reports the key if the proposal is accepted immediately.
pub(crate) async fn propose(action: Action, how: ProposeOptions, session: &Session, context: &Context) -> Result {
    let actions = [action];
    let made = session.propose(&actions).await?;
    let mut outcome = how.vote_if_asked(session, made, &actions).await?;
    let key = outcome.keys.pop().map(|generation| generation.outcome).transpose()?;
    let mut value = outcome.value();
    if let Some(key) = &key {
        extend(&mut value, "", json!({ "key": key }));
    }
    context.show(&value, || match &key {
        Some(key) => {
            format!("{}\nthe service generated key {}", outcome.text(context), context.complete(&describe(key)))
        }
        None => outcome.text(context),
    })?;
    outcome.check()
}

/// Reports the keys that a deciding vote has generated, and how to generate any that failed.
pub(crate) fn report(keys: &[KeyGeneration], context: &Context) {
    for KeyGeneration { key, outcome } in keys {
        let next = match key {
            ServiceKey::Token => "oidc generate-key".to_owned(),
            ServiceKey::Signing => "signing generate-key".to_owned(),
            ServiceKey::Authority(contract) => format!("ca generate-key {}", crypto::shell_word(contract)),
        };
        context.remark(&match outcome {
            Ok(key) => format!("the service generated key {}", describe(key)),
            Err(why) => format!("the service has not generated the key yet ({why})\nnext: cgs {next}"),
        });
    }
}

/// Formats a key's ID and, if the key is not active yet, the step to take before it starts signing.
fn describe(key: &NewKey) -> String {
    match key {
        NewKey::Token(GeneratedKey { kid, signs_from: Some(from), .. }) => format!(
            "{kid}, which becomes active at {} UTC\nnext: cgs oidc export DIR, and publish the result before then \
             so that verifiers have the new key",
            format_minute(from.cast_signed())
        ),
        NewKey::Token(GeneratedKey { kid, .. }) | NewKey::Signing(GeneratedKey { kid, .. }) => kid.clone(),
        NewKey::Authority { request_id } => request_id.clone(),
    }
}

/// Generates a key after its proposal was accepted.
pub(crate) async fn generate(kind: SharedKey, session: &Session, context: &Context) -> Result {
    let key = ServiceKey::from(kind).generate(session).await?;
    context.show(&key, || context.complete(&format!("the service has key {}", describe(&key))))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn delayed_key_advises_publishing_first() {
        let token = |key| describe(&NewKey::Token(serde_json::from_value(key).unwrap()));
        assert_eq!(token(json!({"reqId": "1", "kid": "k-1"})), "k-1");
        let authority = NewKey::Authority { request_id: "2".into() };
        assert_eq!((describe(&authority).as_str(), json!(authority)), ("2", json!({"requestId": "2"})));
        let waits = token(json!({"reqId": "2", "kid": "k-2", "signsFrom": 1_700_000_000}));
        assert!(
            waits.starts_with("k-2, which becomes active at 2023-11-14 22:13 UTC") && waits.contains("cgs oidc export"),
            "{waits}"
        );
    }
}
