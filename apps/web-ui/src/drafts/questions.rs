//! The choice "this contract is for questions about tables", which adds a privacy budget to a draft's terms.

use askama::Template;
use axum::{extract::Query, response::Html};
use client::Service;
use protocol::{
    JsonFields as _,
    terms::{Budget, BudgetUnit, Terms, key},
};
use serde_json::{Map, Value};
use strict_input::amount::Amount;
use workflows::{
    privacy::{describe, format_amount},
    tables::{DEFAULT_BUDGET, read_terms, replaced_contracts},
};

use crate::{error_page::Result, form::value_of, page::render};

/// The proposed total of a new budget, in rho.
const DEFAULT_TOTAL: &str = "1";

/// The form's fields for the budget that table descriptions name by default. Other budgets have no fields.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct BudgetFields {
    /// Whether the submitted form had these fields. If not, the budgets stay as they are.
    is_shown: bool,
    pub(super) is_chosen: bool,
    total: String,
    /// Whether the budget is known to be in epsilon, which is the unit of a budget that specifies none.
    is_epsilon: bool,
    /// The names of the other budgets in the terms.
    pub(super) others: Vec<String>,
}

/// Says what a budget's total permits.
#[derive(Template)]
#[template(path = "drafts/budget.html")]
struct BudgetMeaning<'a> {
    fields: &'a BudgetFields,
}

impl BudgetFields {
    pub(super) fn from_form(form: &[(String, String)]) -> Self {
        let field = |name: &str| value_of(form, name).map(str::trim);
        let others = form.iter().filter(|(field, _)| field == "other-budget");
        Self {
            is_shown: field("budget").or(field("questions")).is_some(),
            is_chosen: field("questions").is_some(),
            total: field("budget").unwrap_or_default().to_owned(),
            is_epsilon: field("budget-unit") == Some("epsilon"),
            others: others.map(|(_, name)| name.clone()).collect(),
        }
    }

    pub(super) fn from_terms(terms: &Terms) -> Self {
        let (own, others): (Vec<_>, Vec<_>) = terms.budgets.iter().partition(|budget| budget.name == DEFAULT_BUDGET);
        let own = own.first();
        Self {
            is_shown: true,
            is_chosen: is_for_questions(terms),
            total: own.map(|budget| format_amount(budget.total())).unwrap_or_default(),
            is_epsilon: own.is_some_and(|budget| budget.unit.is_none()),
            others: others.iter().map(|budget| budget.name.clone()).collect(),
        }
    }

    /// Takes the unit from the contracts that the draft replaces. Their charges carry over to a budget with the same
    /// name, so that budget must keep its unit.
    ///
    /// # Errors
    /// Fails if a request to the service fails.
    pub(super) async fn inherit_unit(&mut self, replaces: &str, service: &Service) -> client::Result<()> {
        if !self.is_chosen || replaces.is_empty() {
            return Ok(());
        }
        let earlier = match replaced_contracts(service, replaces).await {
            // The draft's page reports a contract that cannot be replaced.
            Err(client::ClientError::Name { .. } | client::ClientError::Refused { .. }) => return Ok(()),
            earlier => earlier?,
        };
        for contract in std::iter::once(replaces).chain(earlier.iter().map(String::as_str)) {
            if let Some(budget) = read_terms(service, contract).await?.budget(DEFAULT_BUDGET) {
                self.is_epsilon = budget.unit.is_none();
                break;
            }
        }
        Ok(())
    }

    pub(super) fn total(&self) -> &str {
        if self.total.is_empty() {
            DEFAULT_TOTAL
        } else {
            &self.total
        }
    }

    pub(super) fn unit_name(&self) -> &'static str {
        if self.is_epsilon { "epsilon" } else { "rho" }
    }

    fn unit(&self) -> Option<BudgetUnit> {
        (!self.is_epsilon).then_some(BudgetUnit::Rho)
    }

    fn amount(&self) -> Result<Amount, String> {
        let total = self.total();
        let amount = Amount::parse(total).filter(|amount| !amount.is_zero());
        amount.ok_or_else(|| {
            format!("{total:?} is not a valid privacy budget. Enter a number above 0, such as 1 or 0.5.")
        })
    }

    /// Says what the total permits, or why it is invalid.
    pub(super) fn meaning(&self) -> Result<String, String> {
        let described = describe(self.amount()?, self.unit().as_ref());
        Ok(match &described.risk {
            Some(risk) => format!("All answers together use at most {described}. For example, {risk}."),
            None => format!(
                "All answers together use at most epsilon {described}. This budget stays in epsilon, because an \
                 existing budget keeps its unit."
            ),
        })
    }

    /// Returns the budgets of the terms `old` with these fields applied. Only the total of an existing budget changes.
    ///
    /// # Errors
    /// Returns a user-facing message if the total is invalid.
    pub(super) fn apply(&self, old: &Map<String, Value>) -> Result<Option<Value>, String> {
        let mut budgets = old.list(key::BUDGETS).to_vec();
        let position = budgets
            .iter()
            .position(|budget| budget.text("name") == Some(DEFAULT_BUDGET));
        let known = Terms::from_json_lossy(&old.clone().into());
        if !self.is_shown || !(self.is_chosen || is_for_questions(&known)) {
            return Ok(old.get(key::BUDGETS).cloned());
        }
        if !self.is_chosen {
            position.map(|position| budgets.remove(position));
            return Ok((!budgets.is_empty()).then(|| budgets.into()));
        }
        let new = Budget {
            unit: self.unit(),
            ..Budget::new(DEFAULT_BUDGET, self.amount()?)
        };
        match position.and_then(|position| budgets.get_mut(position)?.as_object_mut()) {
            None => budgets.push(new.to_json()),
            Some(_) if known.budget(DEFAULT_BUDGET).map(Budget::total) == Some(new.total()) => {}
            Some(existing) => {
                let new = new.to_json();
                for field in ["most", key::EXACT_MOST] {
                    match new.get(field) {
                        Some(value) => existing.insert(field.to_owned(), value.clone()),
                        None => existing.shift_remove(field),
                    };
                }
            }
        }
        Ok(Some(budgets.into()))
    }
}

fn is_for_questions(terms: &Terms) -> bool {
    terms.budget(DEFAULT_BUDGET).is_some() && terms.results.is_some()
}

/// Serves the explanation of the total that the user is typing.
pub(super) async fn explain(Query(form): Query<Vec<(String, String)>>) -> Result<Html<String>> {
    let fields = &BudgetFields::from_form(&form);
    Ok(Html(render(&BudgetMeaning { fields })?))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn applied(form: &[(&str, &str)], budgets: &Value) -> Result<Value, String> {
        let form: Vec<_> = form
            .iter()
            .map(|(name, value)| (name.to_string(), value.to_string()))
            .collect();
        let old = json!({ "budgets": budgets, "results": {"reviewers": ["ada"], "needs": 1, "recipients": []} });
        let new = BudgetFields::from_form(&form).apply(old.as_object().unwrap());
        new.map(Option::unwrap_or_default)
    }

    #[test]
    fn choice_adds_a_rho_budget_beside_the_others() {
        let money = json!({"name": "money", "most": 5000, "moon": 1});
        assert_eq!(
            applied(&[("questions", "yes"), ("budget", "")], &json!([money])),
            Ok(json!([money, {"name": "privacy of people", "most": 1000, "unit": "rho"}]))
        );
        assert_eq!(applied(&[("budget", "1")], &json!([money])), Ok(json!([money])));
        let refused = applied(&[("questions", "yes"), ("budget", "0")], &json!([]));
        assert!(refused.unwrap_err().contains("\"0\" is not a valid privacy budget"));
    }

    #[test]
    fn existing_budget_keeps_everything_but_its_total() {
        let old =
            json!([{"name": "privacy of people", "most": 1, "exactMost": "0.0005", "warnAt": 50, "owners": ["ada"]}]);
        let with_total = |total| applied(&[("questions", "yes"), ("budget", total), ("budget-unit", "rho")], &old);
        assert_eq!(with_total("0.00050"), Ok(old.clone()));
        assert_eq!(
            with_total("16"),
            Ok(json!([{"name": "privacy of people", "most": 16000, "warnAt": 50, "owners": ["ada"]}]))
        );
        assert_eq!(applied(&[("budget", "8")], &old), Ok(Value::Null));
        assert_eq!(applied(&[], &old), Ok(old.clone()));
    }

    #[test]
    fn default_total_is_explained() {
        let meaning = BudgetFields::default().meaning().unwrap();
        assert!(
            meaning.contains("rho 1 (epsilon 7.8") && meaning.contains("76%"),
            "{meaning}"
        );
    }
}
