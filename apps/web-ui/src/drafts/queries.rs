//! The choice "this contract is for questions about tables", which adds a privacy budget to a draft's terms.

use askama::Template;
use axum::{extract::Query, response::Html};
use itertools::Itertools as _;
use protocol::{
    JsonFields as _,
    terms::{Budget, Terms, key},
};
use serde_json::{Map, Value};
use tasks::{
    agreement::{purpose::Purpose, terms::default_budget},
    data::tables::DEFAULT_BUDGET,
    queries::privacy::{describe, format_amount},
};

use crate::{error_page::Result, form::value_of, page::render};

/// The form's fields for the budget that table descriptions name by default. Other budgets have no fields.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct BudgetFields {
    /// Whether the submitted form had these fields. If not, the budgets stay as they are.
    is_shown: bool,
    /// Whether the form omits these fields, because they would change budgets that were chosen outside the web UI.
    pub(super) is_fixed: bool,
    pub(super) is_chosen: bool,
    total: String,
    /// The names of the other budgets in the terms.
    pub(super) others: Vec<String>,
}

/// Says what a budget's total permits.
#[derive(Template)]
#[template(path = "drafts/budget.html")]
struct BudgetMeaning<'a> {
    budget: &'a BudgetFields,
}

impl BudgetFields {
    pub(super) fn from_form(form: &[(String, String)]) -> Self {
        let field = |name: &str| value_of(form, name).map(str::trim);
        let others = form.iter().filter(|(field, _)| field == "other-budget");
        let is_chosen = field("purpose").and_then(Purpose::from_name) == Some(Purpose::Queries);
        Self {
            is_shown: is_chosen || field("budget").is_some(),
            is_fixed: field("fixed-budgets").is_some(),
            is_chosen,
            total: field("budget").unwrap_or_default().to_owned(),
            others: others.map(|(_, name)| name.clone()).collect(),
        }
    }

    pub(super) fn from_terms(terms: &Terms, purpose: Option<Purpose>) -> Self {
        let own = terms.budget(DEFAULT_BUDGET);
        let is_fixed = match purpose {
            Some(Purpose::Jobs) => own.is_some(),
            Some(Purpose::Queries) => own.is_none() && !terms.budgets.is_empty(),
            None => false,
        };
        let others = terms.budgets.iter().filter(|budget| is_fixed || budget.name != DEFAULT_BUDGET);
        Self {
            is_shown: true,
            is_fixed,
            is_chosen: purpose.map_or_else(|| is_for_queries(terms), |purpose| purpose == Purpose::Queries),
            // A total in epsilon would permit far more if it were read as rho.
            total: in_rho(terms).map(|budget| format_amount(budget.total())).unwrap_or_default(),
            others: others.map(|budget| budget.name.clone()).collect(),
        }
    }

    pub(super) fn total(&self) -> &str {
        if self.total.is_empty() { default_budget::TOTAL } else { &self.total }
    }

    fn budget(&self) -> Result<Budget, String> {
        let total = self.total();
        default_budget::with_total(total).ok_or_else(|| {
            format!("{total:?} is not a valid privacy budget. Enter a number above 0, such as 1 or 0.5.")
        })
    }

    /// Says what the total permits, or why it is invalid.
    pub(super) fn meaning(&self) -> Result<String, String> {
        let budget = self.budget()?;
        let described = describe(budget.total(), budget.unit.as_ref());
        Ok(format!(
            "All answers together use at most {} ({}). For example, {}.",
            format_amount(budget.total()),
            described.epsilon.unwrap_or_default(),
            described.risk.unwrap_or_default()
        ))
    }

    /// Returns the budgets of the terms `old` with these fields applied. An existing budget gets the total in rho, and
    /// keeps its other settings.
    ///
    /// # Errors
    /// Returns a user-facing message if the total is invalid.
    pub(super) fn apply(&self, old: &Map<String, Value>) -> Result<Option<Value>, String> {
        let mut budgets = old.list(key::BUDGETS).to_vec();
        let position = budgets.iter().position(|budget| budget.text("name") == Some(DEFAULT_BUDGET));
        let known = Terms::from_json_lossy(&old.clone().into());
        if !self.is_shown || self.is_fixed || !(self.is_chosen || is_for_queries(&known)) {
            return Ok(old.get(key::BUDGETS).cloned());
        }
        if !self.is_chosen {
            position.map(|position| budgets.remove(position));
            return Ok((!budgets.is_empty()).then(|| budgets.into()));
        }
        let new = self.budget()?;
        match position.and_then(|position| budgets.get_mut(position)?.as_object_mut()) {
            None => budgets.push(new.to_json()),
            Some(_) if in_rho(&known).map(Budget::total) == Some(new.total()) => {}
            Some(existing) => {
                let new = new.to_json();
                for field in ["most", key::EXACT_MOST, key::UNIT] {
                    match new.get(field) {
                        Some(value) => existing.insert(field.to_owned(), value.clone()),
                        None => existing.shift_remove(field),
                    };
                }
            }
        }
        Ok(Some(budgets.into()))
    }

    /// Updates the budgets that list their owners in the terms `new`, because the form has no field for them. A former
    /// party leaves each budget, unless it is the last owner, and a new reviewer joins the budget that the form edits.
    pub(super) fn update_owners(&self, old: &Map<String, Value>, new: &mut Map<String, Value>) {
        let [before, after] = [old, &*new].map(|terms| Terms::from_json_lossy(&terms.clone().into()));
        let [earlier, reviewers] = [&before, &after].map(|terms| terms.results.as_ref().map(|roles| &roles.reviewers));
        for json in new.get_mut(key::BUDGETS).and_then(Value::as_array_mut).into_iter().flatten() {
            let Some(budget) = json.text("name").and_then(|name| after.budget(name)) else { continue };
            let Some(owners) = &budget.owners else { continue };
            let is_edited = self.is_chosen && !self.is_fixed && budget.name == DEFAULT_BUDGET;
            let is_added = |id: &&String| is_edited && earlier.is_some_and(|earlier| !earlier.contains(id));
            let owners = owners.iter().chain(reviewers.into_iter().flatten().filter(is_added));
            let owners =
                owners.filter(|id| after.parties.iter().flatten().contains(id)).unique().cloned().collect_vec();
            if !owners.is_empty() {
                json["owners"] = owners.into();
            }
        }
    }
}

fn is_for_queries(terms: &Terms) -> bool {
    in_rho(terms).is_some() && terms.results.is_some()
}

/// Returns the default budget, unless it has no unit.
fn in_rho(terms: &Terms) -> Option<&Budget> {
    terms.budget(DEFAULT_BUDGET).filter(|budget| budget.unit.is_some())
}

/// Serves the explanation of the total that the user is typing.
pub(super) async fn explain(Query(form): Query<Vec<(String, String)>>) -> Result<Html<String>> {
    let budget = &BudgetFields::from_form(&form);
    Ok(Html(render(&BudgetMeaning { budget })?))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn applied(form: &[(&str, &str)], budgets: &Value) -> Result<Value, String> {
        let form: Vec<_> = form.iter().map(|(name, value)| (name.to_string(), value.to_string())).collect();
        let old = json!({ "budgets": budgets, "results": {"reviewers": ["ada"], "needs": 1, "recipients": []} });
        let new = BudgetFields::from_form(&form).apply(old.as_object().unwrap());
        new.map(Option::unwrap_or_default)
    }

    #[test]
    fn choice_adds_a_rho_budget_beside_the_others() {
        let money = json!({"name": "money", "most": 5000, "moon": 1});
        assert_eq!(
            applied(&[("purpose", "queries"), ("budget", "")], &json!([money])),
            Ok(json!([money, {"name": "privacy of people", "most": 1000, "unit": "rho"}]))
        );
        assert_eq!(applied(&[("budget", "1")], &json!([money])), Ok(json!([money])));
        let refused = applied(&[("purpose", "queries"), ("budget", "0")], &json!([]));
        assert!(refused.unwrap_err().contains("\"0\" is not a valid privacy budget"));
    }

    #[test]
    fn existing_budget_keeps_everything_but_its_total() {
        let old =
            json!([{"name": "privacy of people", "most": 1, "exactMost": "0.0005", "unit": "rho", "owners": ["ada"]}]);
        let with_total = |total| applied(&[("purpose", "queries"), ("budget", total)], &old);
        assert_eq!(with_total("0.00050"), Ok(old.clone()));
        assert_eq!(
            with_total("16"),
            Ok(json!([{"name": "privacy of people", "most": 16000, "unit": "rho", "owners": ["ada"]}]))
        );
        assert_eq!(applied(&[("budget", "8")], &old), Ok(Value::Null));
        assert_eq!(applied(&[], &old), Ok(old.clone()));
    }

    #[test]
    fn budget_in_epsilon_moves_to_rho_without_its_total() {
        let old = json!([{"name": "privacy of people", "most": 8000}]);
        let terms = Terms::from_json_lossy(&json!({ "budgets": old }));
        assert_eq!(BudgetFields::from_terms(&terms, Some(Purpose::Queries)).total(), default_budget::TOTAL);
        let moved = json!([{"name": "privacy of people", "most": 8000, "unit": "rho"}]);
        assert_eq!(applied(&[("purpose", "queries"), ("budget", "8")], &old), Ok(moved));
        assert_eq!(applied(&[("budget", "1")], &old), Ok(old.clone()));
    }

    #[test]
    fn default_total_is_explained() {
        let meaning = BudgetFields::default().meaning().unwrap();
        assert!(meaning.contains("at most 1 (epsilon 7.8") && meaning.contains("76%"), "{meaning}");
    }
}
