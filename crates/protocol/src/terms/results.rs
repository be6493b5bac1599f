//! Contract terms that specify who reviews and who receives clean room results.

use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::{JsonFields as _, Principal, PrincipalKind, add_some, terms::key};

/// Maximum number of reviewers, and separately of recipients.
pub const MAX_READERS: usize = 64;

/// The location in the description of a result that the clean room submitted inline, and that the service stores (D95).
pub const INLINE_LOCATION: &str = "cgs:service";

/// Maximum length of an inline result's text.
pub const MAX_INLINE_BYTES: usize = 8192;

/// The contract terms that govern the approval of results.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct ResultTerms {
    /// IDs of the members that review results. Each must be a party.
    #[cfg_attr(feature = "schema", schemars(length(min = 1, max = MAX_READERS)))]
    pub reviewers: Vec<String>,
    /// Number of approvals that a result needs.
    #[cfg_attr(feature = "schema", schemars(range(min = 1)))]
    pub needs: u64,
    /// Members and users who can open approved results.
    #[cfg_attr(feature = "schema", schemars(length(min = 1, max = MAX_READERS)))]
    pub recipients: Vec<Principal>,
    /// IDs of the reviewers that can view a result before others have approved it, even though they are also
    /// recipients. Terms under which no reviewer could go first are rejected.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(length(min = 1, max = MAX_READERS)))]
    pub first_reviewers: Option<Vec<String>>,
}

impl ResultTerms {
    /// Reads the contract's `results` term and skips anything that is unknown or malformed. Returns `None` if `json` is
    /// not an object.
    pub(crate) fn from_json_lossy(json: &Value) -> Option<Self> {
        let json = json.as_object()?;
        let ids = |name: &str| -> Option<Vec<String>> {
            let ids = json.get(name)?.as_array()?.iter().filter_map(Value::as_str);
            Some(ids.map(str::to_owned).collect())
        };
        let reviewers = ids("reviewers").unwrap_or_default();
        let recipient = |record| Principal::from_record(record, "id", "idType");
        Some(Self {
            needs: json.number("needs").unwrap_or(reviewers.len() as u64),
            reviewers,
            recipients: json.list(key::RECIPIENTS).iter().filter_map(recipient).collect(),
            first_reviewers: ids(key::FIRST_REVIEWERS),
        })
    }

    /// Returns the term as JSON, without the fields that are not set.
    pub fn to_json(&self) -> Value {
        let Self { reviewers, needs, recipients, first_reviewers } = self;
        let mut json = Map::new();
        json.insert("reviewers".into(), json!(reviewers));
        json.insert("needs".into(), json!(needs));
        json.insert(key::RECIPIENTS.into(), json!(recipients));
        add_some(&mut json, key::FIRST_REVIEWERS, first_reviewers.clone());
        json.into()
    }

    /// Returns the required number of approvals as a `usize`, for comparison with an approval count.
    pub fn needed(&self) -> usize {
        usize::try_from(self.needs).unwrap_or(usize::MAX)
    }

    pub fn is_reviewer(&self, principal: &Principal) -> bool {
        principal.kind == PrincipalKind::Member && self.reviewers.contains(&principal.id)
    }

    /// Returns whether a reviewer can view a result before others have approved it. This applies to reviewers that are
    /// not recipients, and to those listed in `first_reviewers`. Other reviewers must wait, because as recipients they
    /// could otherwise keep the result without ever approving it.
    pub fn looks_early(&self, principal: &Principal) -> bool {
        let is_first = self.first_reviewers.iter().flatten().any(|id| *id == principal.id);
        self.is_reviewer(principal) && (is_first || !self.recipients.contains(principal))
    }

    /// Returns whether a result can ever collect enough approvals. A reviewer that is also a recipient can view a
    /// result only when its own approval is the last one missing, so all other approvals must come from reviewers with
    /// early access.
    pub fn is_reviewable(&self) -> bool {
        let reviewers = self.reviewers.iter().map(Principal::member);
        let early = reviewers.filter(|reviewer| self.looks_early(reviewer)).count();
        early + 1 >= self.needed()
    }

    /// Returns the terms of one result, which the reviewer `requester` can view only once no other approval is missing.
    /// Any reviewer can open an approved result, so listing it as a recipient gives it no further access.
    #[must_use]
    pub fn with_last_reader(&self, requester: Option<&str>) -> Self {
        let mut terms = self.clone();
        if let Some(requester) = requester.map(Principal::member).filter(|requester| self.looks_early(requester)) {
            terms.first_reviewers.iter_mut().for_each(|first| first.retain(|id| *id != requester.id));
            if !terms.recipients.contains(&requester) {
                terms.recipients.push(requester);
            }
        }
        terms
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d44_result_terms_need_reviewer_who_can_go_first() {
        let terms = |reviewers: &[&str], needs: u64, recipients: &[&str], first: &[&str]| {
            let recipients: Vec<_> = recipients.iter().map(|id| json!({"id": id, "idType": "member"})).collect();
            let terms =
                json!({"reviewers": reviewers, "needs": needs, "recipients": recipients, "firstReviewers": first});
            ResultTerms::deserialize(terms).unwrap().is_reviewable()
        };
        let both = ["ada", "birch"];
        let all = ["ada", "birch", "cedar"];
        assert!(!terms(&both, 2, &both, &[]));
        assert!(terms(&both, 2, &both, &["ada"]));
        assert!(terms(&both, 2, &["ada"], &[]));
        assert!(terms(&both, 1, &both, &[]));
        assert!(!terms(&all, 3, &all, &["ada"]));
        assert!(terms(&all, 3, &all, &["ada", "cedar"]));
    }

    #[test]
    fn d201_requester_loses_early_access_whatever_gave_it() {
        let ada = Principal::member("ada");
        let terms = ResultTerms {
            reviewers: vec!["ada".into(), "birch".into()],
            needs: 2,
            recipients: vec![ada],
            first_reviewers: Some(vec!["ada".into()]),
        };
        let early = |requester| {
            let terms = terms.with_last_reader(requester);
            ["ada", "birch"].map(|id| terms.looks_early(&Principal::member(id)))
        };
        assert_eq!([Some("ada"), Some("birch"), None].map(early), [[false, true], [true, false], [true, true]]);
        assert_eq!(terms.with_last_reader(Some("helio")), terms);
    }

    #[test]
    fn user_with_member_id_is_distinct_principal() {
        let user = json!({"reviewers": ["ada", "birch"], "needs": 2, "recipients": [{"id": "ada", "idType": "user"}]});
        let terms = ResultTerms::deserialize(user).unwrap();
        assert!(terms.looks_early(&Principal::member("ada")) && terms.is_reviewable());
    }
}
