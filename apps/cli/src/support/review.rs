//! Records which texts a profile has been shown or has written.
//!
//! Members propose only texts that they have read, because a draft may change in the meantime and a dishonest service
//! may show different texts.

use client::{Action, ClientError};
use serde_json::{Value, json};
use tasks::error::{Result, TaskError, usage};

use crate::{
    context::{Context, Session},
    support::terms,
};

/// A contract, or a document with its contract ID, that must be read before it is proposed.
pub(crate) struct ReviewText<'a> {
    /// The command group: `contract`, `document` or `user-document`.
    pub(crate) noun: &'static str,
    pub(crate) id: &'a str,
    pub(crate) contract: Option<&'a str>,
    pub(crate) data: &'a Value,
    /// The contract's terms, if it has any.
    pub(crate) terms: Option<&'a Value>,
}

/// JSON key under which a contract's terms are stored next to its data, in the profile's record of the reviewed text. A
/// contract without terms whose data contains this key is wrapped in the same way, so that it can never be mistaken for
/// a contract with terms.
const TERMS_KEY: &str = "terms of the contract";

impl<'a> ReviewText<'a> {
    /// Extracts the contract or document that an action proposes, if there is one.
    fn from_action(action: &'a Action) -> Option<Self> {
        let args = action.args.as_ref()?;
        let (noun, key) = match action.name.as_str() {
            "set_contract" => ("contract", "contractId"),
            "set_member_document" => ("document", "documentId"),
            _ => return None,
        };
        let text = args.get(noun)?;
        let contract = text.get("contractId").and_then(Value::as_str).filter(|_| noun == "document");
        let terms = terms::from_contract(text).filter(|_| noun == "contract");
        Some(Self { noun, id: args.get(key)?.as_str()?, contract, data: text.get("data")?, terms })
    }

    /// Records that this text was shown to, or written by, the profile's user.
    pub(crate) fn record_read(&self, session: &Session, context: &Context) -> Result {
        Ok(context.profiles()?.remember(&session.profile, &self.file("read"), &self.value()?)?)
    }

    /// Like [`Self::record_read`], but also saves this version's text as the base for merging later changes.
    pub(crate) fn record_version(&self, version: &str, session: &Session, context: &Context) -> Result {
        let value = json!({ "version": version, "data": self.data });
        context.profiles()?.remember(&session.profile, &self.file("version"), &value)?;
        self.record_read(session, context)
    }

    /// Checks that this text matches the text that the profile was last shown or last wrote.
    ///
    /// # Errors
    /// Returns [`TaskError::Usage`] if the text was never reviewed, or [`TaskError::Conflict`] if it has changed since.
    pub(crate) fn check(&self, session: &Session, context: &Context) -> Result {
        let now = self.value()?;
        let id = self.id;
        let show = context.command(&format!("{} show {id}", self.noun));
        let Some(read) = context.profiles()?.recall::<Value>(&session.profile, &self.file("read"))? else {
            return Err(usage!("nothing was signed: you have not read {id} yet. Read it before you continue: {show}"));
        };
        if now == read {
            return Ok(());
        }
        let difference = text_diff::documents("the version you read", "the current version", &read, &now);
        Err(TaskError::Conflict(format!(
            "nothing was signed: {id} has changed since you last read or edited it.\n\n{difference}\nRead it again \
             before you continue: {show}"
        )))
    }

    /// Returns whether the profile was last shown, or last wrote, these terms.
    pub(crate) fn has_read_terms(&self, session: &Session, context: &Context) -> Result<bool> {
        let read = context.profiles()?.recall::<Value>(&session.profile, &self.file("read"))?;
        Ok(read.unwrap_or_default().get(TERMS_KEY) == self.value()?.get(TERMS_KEY))
    }

    /// Returns the normalised value to record and compare. Numbers are written as the service writes them, for example
    /// `1` for `1.0`.
    fn value(&self) -> Result<Value> {
        let whole = match self.noun {
            "contract" if self.terms.is_some() || self.data.get(TERMS_KEY).is_some() => {
                json!({ TERMS_KEY: self.terms, "data": self.data })
            }
            "contract" => self.data.clone(),
            _ => json!({ "contractId": self.contract, "data": self.data }),
        };
        let malformed = |why: serde_json::Error| ClientError::Malformed { what: "the text", why: why.to_string() };
        Ok(serde_json::from_str(&handler::to_js_text(&whole)).map_err(malformed)?)
    }

    fn file(&self, how: &str) -> String {
        record_file_name(how, self.noun, self.id)
    }
}

/// Returns whether the profile was last shown, or last wrote, this data of a contract.
pub(crate) fn has_read(contract: &str, data: &Value, session: &Session, context: &Context) -> bool {
    let file = record_file_name("read", "contract", contract);
    let read = context.profiles().ok().and_then(|profiles| profiles.recall::<Value>(&session.profile, &file).ok()?);
    read.is_some_and(|read| read.get(TERMS_KEY).and(read.get("data")).unwrap_or(&read) == data)
}

/// Returns the saved text of `version`, if that is the version that the profile last read or wrote.
pub(crate) fn saved_version(
    noun: &str,
    id: &str,
    version: &str,
    session: &Session,
    context: &Context,
) -> Result<Option<Value>> {
    let kept: Option<Value> = context.profiles()?.recall(&session.profile, &record_file_name("version", noun, id))?;
    let kept = kept.filter(|kept| kept.get("version").is_some_and(|kept| kept == version));
    Ok(kept.and_then(|mut kept| kept.get_mut("data").map(Value::take)))
}

fn record_file_name(how: &str, noun: &str, id: &str) -> String {
    super::records::record_file(how, &format!("{noun} {id}"))
}

/// Records that the profile's user has been shown the texts in a proposal.
pub(crate) fn record_proposal(actions: &[Action], session: &Session, context: &Context) -> Result {
    let mut texts = actions.iter().filter_map(ReviewText::from_action);
    texts.try_for_each(|text| text.record_read(session, context))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contracts_and_documents_are_found_in_actions() {
        let of = |name: &str, args: Value| {
            let action = Action::new(name, args);
            ReviewText::from_action(&action).map(|text| (text.noun, text.id.to_owned(), text.value().unwrap()))
        };
        let contract = json!({"contractId": "c", "contract": {"data": {"epsilon": 1.0}, "version": "2.1"}});
        assert_eq!(of("set_contract", contract), Some(("contract", "c".into(), json!({"epsilon": 1}))));
        let with = |contract: Value| of("set_contract", json!({"contractId": "c", "contract": contract})).unwrap().2;
        let [ends, open] =
            [json!({"validUntil": "x"}), json!({})].map(|terms| with(json!({"data": 1, "terms": terms})));
        assert!(ends != open && open == json!(1), "terms are part of the text");
        assert_ne!(with(json!({ "data": ends })), ends, "a text that looks like terms");
        let document = |contract: &str| json!({"documentId": "d", "document": {"data": 1, "contractId": contract}});
        let [one, other] = ["a", "b"].map(|contract| of("set_member_document", document(contract)).unwrap());
        assert_eq!((one.0, &*one.1, &one.2), ("document", "d", &json!({"contractId": "a", "data": 1})));
        assert_ne!(one, other, "the same text for another contract");
        let hidden = of("set_member_document", json!({"documentId": "d", "document": {"data": one.2}})).unwrap();
        assert_ne!(one, hidden, "one that looks like it, and belongs to none");
        assert_eq!(of("remove_member", json!({"member_id": "m"})), None);
    }
}
