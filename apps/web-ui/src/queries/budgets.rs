//! A contract's budgets: how much each member has spent, how much pending questions reserve, and how many answers
//! remain.

use std::collections::BTreeMap;

use askama::{Template, filters::Safe};
use client::{BudgetStatus, ChargedRuns, Names, RunState, RunStatus};
use strict_input::amount::Amount;
use tasks::queries::{
    cost::{BudgetTotal, describe_charge},
    privacy,
};

use super::{
    catalog::{self, ApprovedQuery, DescribedTable},
    default_if_missing,
    query::QueryDefinition,
};
use crate::{context::PageContext, error_page::Result, page::render_part};

/// Width of a budget bar in its own coordinate units.
const BAR_WIDTH: u64 = 1000;

#[derive(Debug, Clone, Default)]
pub(super) struct Budgets(Vec<Budget>);

#[derive(Debug, Clone)]
struct Budget {
    total: BudgetTotal,
    left: Amount,
    /// The amount that pending questions will charge.
    reserved: Amount,
    /// The amount that each member has spent on questions, by member name.
    spent: BTreeMap<String, Amount>,
}

#[derive(Template)]
#[template(path = "queries/budgets.html")]
struct BudgetBars {
    budgets: Vec<BudgetBar>,
}

struct BudgetBar {
    name: String,
    is_privacy: bool,
    /// The total with its unit.
    most: String,
    /// The amount that is neither spent nor reserved, with its unit.
    left: String,
    /// What the total permits an attacker to learn.
    risk: Option<String>,
    cuts: Vec<BarSegment>,
}

struct BarSegment {
    words: String,
    amount: Amount,
    from: u64,
    width: u64,
}

/// Multiplies an amount by repeated doubling, which keeps the sum exact.
fn times(amount: Amount, count: usize) -> Amount {
    if count == 0 {
        return Amount::default();
    }
    let half = times(amount, count / 2);
    let even = half.plus(half);
    if count % 2 == 1 { even.plus(amount) } else { even }
}

impl Budgets {
    /// Loads a contract's budgets and their usage. `tables` are all of the contract's tables.
    pub(super) async fn load(visit: &PageContext, contract: &str, tables: &[DescribedTable]) -> Result<Self> {
        let service = visit.service();
        let (budgets, charged, open, approved) = tokio::join!(
            service.budgets(contract),
            service.charged_runs(contract),
            service.open_runs(contract),
            catalog::queries(service, contract)
        );
        let privacy_budgets: Vec<&str> = tables.iter().map(|described| described.table.budget.as_str()).collect();
        Ok(Self::new(
            default_if_missing(budgets)?,
            &privacy_budgets,
            &default_if_missing(charged)?,
            &default_if_missing(open)?,
            &approved?,
            &visit.names,
        ))
    }

    /// Totals what a contract's questions have charged to each budget, and what its `open` questions reserve.
    fn new(
        budgets: Vec<BudgetStatus>,
        privacy_budgets: &[&str],
        charged: &[ChargedRuns],
        open: &[RunStatus],
        approved: &[ApprovedQuery],
        names: &Names,
    ) -> Self {
        let all = budgets.into_iter().map(|status| Budget::new(status, privacy_budgets));
        let mut all: Vec<Budget> = all.collect();
        for budget in &mut all {
            let amount_of = |analysis: &str| {
                let document = approved.iter().find(|entry| entry.document == analysis)?;
                document.analysis.amounts.get(&budget.total.name).copied()
            };
            for questions in charged {
                let Some(amount) = amount_of(&questions.analysis) else {
                    continue;
                };
                let spent = budget.spent.entry(names.of(&questions.by).to_owned()).or_default();
                *spent = spent.plus(times(amount, questions.count));
            }
            let waiting = open.iter().filter(|question| question.state == RunState::Asked);
            let amounts = waiting.filter_map(|question| amount_of(&question.analysis));
            budget.reserved = amounts.fold(budget.reserved, Amount::plus);
        }
        Self(all)
    }

    /// Returns how many more answers to `analysis` the budgets allow, or `None` if it charges nothing.
    pub(super) fn answers_left(&self, analysis: &QueryDefinition) -> Option<u64> {
        let fitting = analysis.amounts.iter().map(|(name, amount)| {
            let budget = self.0.iter().find(|budget| budget.total.name == *name);
            let left = budget.map_or(0, |budget| budget.left.minus(budget.reserved).thousandths());
            left / amount.thousandths_up().max(1)
        });
        fitting.min()
    }

    pub(super) fn describe_charge(&self, analysis: &QueryDefinition) -> String {
        let totals: Vec<_> = self.0.iter().map(|budget| budget.total.clone()).collect();
        describe_charge(&analysis.amounts, &totals)
    }

    /// Renders a bar for each budget, segmented by which member spent it.
    pub(super) fn html(&self) -> Result<Safe<String>> {
        let budgets = self.0.iter().map(Budget::bar).collect();
        render_part(&BudgetBars { budgets })
    }
}

impl Budget {
    fn new(status: BudgetStatus, privacy_budgets: &[&str]) -> Self {
        Self {
            total: BudgetTotal::new(&status, privacy_budgets).without_rho(),
            left: Amount::from_record(status.left, status.exact_left.as_deref()),
            reserved: Amount::default(),
            spent: BTreeMap::new(),
        }
    }

    fn bar(&self) -> BudgetBar {
        let by_questions = self.spent.values().fold(Amount::default(), |sum, one| sum.plus(*one));
        let others = self.total.most.minus(self.left).minus(by_questions);
        let mut parts: Vec<(String, Amount)> = self.spent.clone().into_iter().collect();
        parts.push(("workloads".into(), others));
        parts.push(("pending queries".into(), self.reserved));
        let whole = self.total.most.thousandths_up().max(1);
        let place = |amount: Amount| amount.thousandths().min(whole).saturating_mul(BAR_WIDTH) / whole;
        let mut end = Amount::default();
        let mut cuts = Vec::new();
        for (words, amount) in parts {
            if amount.is_zero() {
                continue;
            }
            let from = place(end);
            end = end.plus(amount);
            cuts.push(BarSegment { words, amount, from, width: place(end).saturating_sub(from) });
        }
        BudgetBar {
            name: self.total.name.clone(),
            is_privacy: self.total.is_privacy,
            most: self.total.describe(self.total.most),
            risk: privacy::describe(self.total.most, self.total.unit.as_ref()).risk,
            left: self.total.with_unit(self.left.minus(self.reserved)),
            cuts,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn budget_bar_is_segmented_by_spender() {
        let status = json!([{"name": "privacy", "most": 8000, "left": 6500}]);
        let charged = json!({"by": "ada", "analysis": "wards", "count": 2});
        let waiting = json!({
            "id": "3", "state": "Asked", "by": "birch", "analysis": "wards", "digest": "ab", "parameters": {},
            "time": "2027-06-30T00:00:00Z",
        });
        let data = json!({"analysis": {"language": "people_1", "text": "people in a", "amounts": {"privacy": 500}}});
        let analysis = QueryDefinition::from_document(&data).unwrap();
        let approved = [ApprovedQuery { document: "wards".into(), approvers: Vec::new(), analysis: analysis.clone() }];
        let names = crate::names::display_names(&[]);
        let budgets = Budgets::new(
            serde_json::from_value(status).unwrap(),
            &["privacy"],
            &[serde_json::from_value(charged).unwrap()],
            &[serde_json::from_value(waiting).unwrap()],
            &approved,
            &names,
        );
        assert_eq!(budgets.answers_left(&analysis), Some(12));
        let ruler = budgets.0[0].bar();
        let cuts: Vec<String> =
            ruler.cuts.iter().map(|cut| format!("{} {} {}+{}", cut.words, cut.amount, cut.from, cut.width)).collect();
        assert_eq!(cuts, ["ada 1.000 0+125", "workloads 0.500 125+62", "pending queries 0.500 187+63"]);
        assert_eq!(ruler.left, "epsilon 6");
    }

    #[test]
    fn charge_description_includes_unit_and_total() {
        let status = json!([{"name": "people", "most": 8000, "left": 10},
                   {"name": "euros", "most": 100_000, "left": 10},
                   {"name": "visits", "most": 1000, "left": 980, "unit": "rho"}]);
        let names = crate::names::display_names(&[]);
        let budgets = Budgets::new(serde_json::from_value(status).unwrap(), &["people"], &[], &[], &[], &names);
        let amounts = json!({"people": 500, "euros": 5000});
        let data = json!({"analysis": {"language": "people_1", "text": "people in a", "amounts": amounts}});
        assert_eq!(
            budgets.describe_charge(&QueryDefinition::from_document(&data).unwrap()),
            "5 of the budget “euros”, whose total is 100, and epsilon 0.5 of the privacy budget “people”, whose total \
             is epsilon 8"
        );
        let data = json!({"analysis": {"language": "people_2", "text": "people in a", "amounts": {"visits": 20}}});
        assert_eq!(
            budgets.describe_charge(&QueryDefinition::from_document(&data).unwrap()),
            "0.02 of the privacy budget “visits”, whose total is 1 (epsilon 7.8 at delta 10⁻⁶)"
        );
        let html = budgets.html().unwrap().0;
        assert!(html.contains("<b>0.98 left</b> of 1 (epsilon 7.8") && html.contains("right 76%"), "{html}");
    }
}
