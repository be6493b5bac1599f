//! Describes budgets and charges in plain language.

use client::{BudgetStatus, Charge, Names, Service};
use protocol::terms::{Budget, BudgetUnit, Terms, TermsDocument, as_rho};
use serde_json::{Map, Value};
use strict_input::{amount::Amount, json::unquoted};

use super::sorted_names;
use crate::{Phrase, amount, queries::privacy};

/// Describes a budget and, if known, how much of it remains, such as `privacy of vitals-2025: 8, 1.5 left; protects
/// ada`. A budget in rho is also shown as epsilon, with the risk that it permits.
pub fn budget(budget: &Budget, status: Option<&BudgetStatus>, names: &Names) -> Phrase {
    let description = privacy::describe(budget.total(), budget.unit.as_ref());
    let epsilon = description.epsilon.map(|epsilon| format!(" ({epsilon})"));
    let left = status.map(|status| format!(", {} left", amount(status.left, status.exact_left.as_deref())));
    let phrase = name_and_total(budget).text(&epsilon.unwrap_or_default()).text(&left.unwrap_or_default());
    let phrase = with_conditions(phrase, budget, status.is_some_and(BudgetStatus::is_low), names);
    match description.risk {
        Some(risk) => phrase.text(&format!("; {risk}")),
        None => phrase,
    }
}

/// Formats a budget in the syntax that the CLI accepts, such as `privacy of vitals-2025: rho 1; protects ada`.
pub fn budget_option(budget: &Budget, names: &Names) -> String {
    with_conditions(name_and_total(budget), budget, false, names).to_string()
}

fn name_and_total(budget: &Budget) -> Phrase {
    Phrase::default().name(&budget.name).text(": ").amount(budget.total(), budget.unit.as_ref())
}

fn with_conditions(mut phrase: Phrase, budget: &Budget, is_low: bool, names: &Names) -> Phrase {
    let Budget { name: _, most: _, exact_most: _, unit: _, warn_at, owners, only_approved } = budget;
    if let Some(share) = warn_at {
        let reached = if is_low { " (reached)" } else { "" };
        phrase = phrase.text(&format!("; warning at {share}%{reached}"));
    }
    if let Some(owners) = owners {
        phrase = phrase.text("; protects ").names(sorted_names(owners, names).into_iter());
    }
    phrase.text(if *only_approved { "; only approved analyses" } else { "" })
}

impl Phrase {
    /// Appends an amount with its unit. An unrecognised unit is treated as party-supplied text.
    pub(crate) fn amount(self, amount: Amount, unit: Option<&BudgetUnit>) -> Self {
        let text = privacy::describe(amount, unit).amount;
        match unit {
            Some(BudgetUnit::Unknown(_)) => self.name(&text),
            Some(BudgetUnit::Rho) => self.jargon("rho ").text(&privacy::format_amount(amount)),
            _ => self.text(&text),
        }
    }
}

/// The total spent from a budget under the contracts that a new contract replaces.
struct PreviousSpending {
    name: String,
    unit: Option<BudgetUnit>,
    spent: Amount,
}

/// Describes how each budget relates to the spending under the contracts that `terms` replace. Returns nothing if the
/// terms are unreadable or replace no accepted contract.
///
/// # Errors
/// Fails if the terms of a replaced contract cannot be fetched.
pub async fn fetch_renewed_budgets(service: &Service, terms: &Value) -> client::Result<Vec<Phrase>> {
    let Some(terms) = TermsDocument::read(terms) else {
        return Ok(Vec::new());
    };
    let Some(budgets) = service.budgets_before(&terms.known).await? else {
        return Ok(Vec::new());
    };
    let spending = |budget: &BudgetStatus| PreviousSpending {
        name: budget.name.clone(),
        unit: privacy::unit_of(budget),
        spent: Amount::from_record(budget.most, budget.exact_most.as_deref())
            .minus(Amount::from_record(budget.left, budget.exact_left.as_deref())),
    };
    let previous: Vec<_> = budgets.iter().map(spending).collect();
    Ok(renewed_budgets(&terms.known, &previous))
}

/// Describes whether each budget carries over its previous spending or starts from zero. Names must match exactly, so a
/// lookalike name starts from zero.
///
/// The spending from budgets that the terms drop is listed too, because a new budget, such as one in another unit,
/// adds to what previous answers have revealed.
fn renewed_budgets(terms: &Terms, previous: &[PreviousSpending]) -> Vec<Phrase> {
    let renewed = |budget: &Budget| {
        let phrase = Phrase::default().name(&budget.name);
        match previous.iter().find(|previous| previous.name == budget.name) {
            Some(previous) if previous.unit.is_none() && budget.unit == Some(BudgetUnit::Rho) => {
                let phrase = phrase.text(" carries over, with ").amount(as_rho(previous.spent), budget.unit.as_ref());
                phrase.text(" already spent, converted from epsilon ").amount(previous.spent, None)
            }
            Some(previous) => {
                let phrase = phrase.text(" carries over, with ");
                phrase.amount(previous.spent, previous.unit.as_ref()).text(" already spent")
            }
            None => phrase.text(" starts from zero, because no previous contract has a budget with exactly this name"),
        }
    };
    let is_dropped = |previous: &&PreviousSpending| terms.budget(&previous.name).is_none() && !previous.spent.is_zero();
    let dropped = |previous: &PreviousSpending| {
        let phrase = Phrase::default().name(&previous.name).text(" does not continue, but the ");
        let phrase = phrase.amount(previous.spent, previous.unit.as_ref());
        phrase.text(" already spent from it comes on top of these budgets")
    };
    let dropped = previous.iter().filter(is_dropped).map(dropped);
    terms.budgets.iter().map(renewed).chain(dropped).collect()
}

/// Describes a clean room's budget charge, such as `0.5 of privacy of vitals-2025 (1.5 left), by the analysis monthly`.
/// `budgets` supplies the units.
pub fn charge(charge: &Charge, budgets: &[BudgetStatus]) -> Phrase {
    let mut phrase = Phrase::default();
    for (at, (name, charged)) in charge.amounts.iter().enumerate() {
        let before = if at == 0 { "" } else { ", " };
        let charged = Amount::from_record(*charged, charge.exact_amounts.get(name).map(String::as_str));
        let unit = budgets.iter().find(|budget| budget.name == *name).and_then(privacy::unit_of);
        phrase = phrase.text(before).amount(charged, unit.as_ref()).text(" of ").name(name);
        if let Some(left) = charge.left.get(name) {
            let left = amount(*left, charge.exact_left.get(name).map(String::as_str));
            phrase = phrase.text(&format!(" ({left} left)"));
        }
    }
    if charge.amounts.is_empty() {
        phrase = phrase.text("nothing");
    }
    let phrase = match (&charge.analysis, &charge.purpose) {
        (Some(analysis), _) => {
            let phrase = phrase.text(", by the analysis ").name(analysis);
            with_parameters(phrase, charge.parameters.as_ref())
        }
        (None, Some(purpose)) => phrase.text(", for ").name(purpose),
        (None, None) => phrase,
    };
    match &charge.contract_id {
        Some(contract) => phrase.text(", under the contract ").name(contract),
        None => phrase,
    }
}

/// Appends the parameter values of an analysis run, such as ` (since 2025-06-01, top 5)`.
fn with_parameters(mut phrase: Phrase, parameters: Option<&Map<String, Value>>) -> Phrase {
    let Some(parameters) = parameters.filter(|parameters| !parameters.is_empty()) else {
        return phrase;
    };
    for (at, (name, value)) in parameters.iter().enumerate() {
        let value = unquoted(value);
        let before = if at == 0 { " (" } else { ", " };
        phrase = phrase.text(before).name(&format!("{name} {value}"));
    }
    phrase.text(")")
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn charge_description_includes_purpose_and_previous_contract() {
        let said = |more: Value| {
            let mut record = json!({
                "transactionId": "2.9", "time": "2027-06-30T00:00:00Z", "amounts": { "privacy": 500 }, "left": { "privacy": 1500 },
                "evidenceDigest": "", "policy": "", "policyVersion": "",
            });
            record.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            charge(&serde_json::from_value(record).unwrap(), &[]).to_string()
        };
        assert_eq!(
            said(json!({ "analysis": "monthly", "parameters": { "top": 5 } })),
            "0.5 of privacy (1.5 left), by the analysis monthly (top 5)"
        );
        assert_eq!(
            said(json!({ "purpose": "a report", "contractId": "trial-2026" })),
            "0.5 of privacy (1.5 left), for a report, under the contract trial-2026"
        );
    }

    #[test]
    fn budget_description_shows_remainder_and_owners() {
        let mut one = Budget::new("privacy of vitals-2025", Amount::from_thousandths(8000));
        assert_eq!(budget(&one, None, &Names::default()).to_string(), "privacy of vitals-2025: 8");
        let finer: Budget =
            serde_json::from_value(json!({"name": "delta", "most": 1, "exactMost": "0.000010"})).unwrap();
        assert_eq!(budget(&finer, None, &Names::default()).to_string(), "delta: 0.00001");
        one.owners = Some(vec!["birch".into(), "ada".into()]);
        one.warn_at = Some(80);
        one.only_approved = true;
        let status = json!({"name": one.name, "most": 8000, "left": 1500, "warnAt": 80});
        let status: BudgetStatus = serde_json::from_value(status).unwrap();
        assert_eq!(
            budget(&one, Some(&status), &Names::default()).to_string(),
            "privacy of vitals-2025: 8, 1.5 left; warning at 80% (reached); protects ada and birch; only \
             approved analyses"
        );
    }

    #[test]
    fn rho_budget_is_explained_but_its_option_is_not() {
        let term = json!({"name": "privacy", "most": 1000, "unit": "rho", "onlyApproved": true});
        let term: Budget = serde_json::from_value(term).unwrap();
        let status = json!({"name": "privacy", "most": 1000, "left": 980, "unit": "rho"});
        let status: BudgetStatus = serde_json::from_value(status).unwrap();
        assert_eq!(
            budget(&term, Some(&status), &Names::default()).to_string(),
            "privacy: rho 1 (epsilon 7.8 at delta 10⁻⁶), 0.98 left; only approved analyses; an attacker who spends all \
             of it on one yes-or-no fact about one person, starting from even odds, guesses right 76% of the time"
        );
        assert_eq!(budget_option(&term, &Names::default()), "privacy: rho 1; only approved analyses");
        let record = json!({
            "transactionId": "2.9", "time": "", "amounts": {"privacy": 20}, "left": {"privacy": 980},
            "evidenceDigest": "", "policy": "", "policyVersion": "",
        });
        let said = charge(&serde_json::from_value(record).unwrap(), &[status]);
        assert_eq!(said.to_string(), "rho 0.02 of privacy (0.98 left)");
    }

    #[test]
    fn budget_that_moves_to_rho_shows_the_converted_spending() {
        let terms = Terms::from_json_lossy(&json!({"budgets": [{"name": "privacy", "most": 1000, "unit": "rho"}]}));
        let previous = PreviousSpending { name: "privacy".into(), unit: None, spent: Amount::from_thousandths(1000) };
        assert_eq!(
            renewed_budgets(&terms, &[previous])[0].to_string(),
            "privacy carries over, with rho 0.5 already spent, converted from epsilon 1"
        );
    }

    #[test]
    fn new_budget_starts_from_zero_beside_previous_spending() {
        // The second budget's name only looks like the first: it contains a Cyrillic "а".
        let terms =
            json!({"budgets": [{"name": "data", "most": 8000}, {"name": "d\u{430}ta", "most": 1, "unit": "rho"}]});
        let previous = [("data", 6000), ("privacy", 2500), ("unused", 0)].map(|(name, spent)| PreviousSpending {
            name: name.to_owned(),
            unit: None,
            spent: Amount::from_thousandths(spent),
        });
        let said = renewed_budgets(&Terms::from_json_lossy(&terms), &previous);
        assert_eq!(
            Vec::from_iter(said.iter().map(ToString::to_string)),
            [
                "data carries over, with 6 already spent",
                "d\u{430}ta starts from zero, because no previous contract has a budget with exactly this name",
                "privacy does not continue, but the 2.5 already spent from it comes on top of these budgets",
            ]
        );
    }
}
