//! Proposes a later end, higher limits or larger budgets for an accepted contract, which keeps its ID.

use askama::Template;
use axum::extract::Query;
use client::Action;
use http::StatusCode;
use jiff::civil::Date;
use protocol::terms::{Budget, Limit, MAX_NUMBER, Terms};
use strict_input::amount::Amount;
use tasks::{
    agreement::{
        amendment::Amendable,
        terms::{budget_option, extension::ContractExtension, limit_option, parse::parse_moment},
    },
    queries::privacy::format_amount,
};

use super::{ProposeError, fields::ProposalFields, require_membership};
use crate::{
    context::PageContext,
    error_page::Result,
    page::{PageLayout, Section, page_with},
};

#[derive(Template)]
#[template(path = "propose/extension.html")]
struct ExtensionPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    fields: &'a ProposalFields,
    /// When the contract expires, if it does.
    end: Option<i64>,
    /// The field name and the current term of each limit and budget.
    amounts: Vec<(String, String)>,
    problem: Option<String>,
}

pub(super) async fn form(visit: PageContext, Query(texts): Query<Vec<(String, String)>>) -> Result {
    require_membership(&visit)?;
    page(&visit, &texts.into(), None).await
}

/// Shows the form, with what was typed if there is a `problem`.
pub(super) async fn page(visit: &PageContext, fields: &ProposalFields, problem: Option<String>) -> Result {
    let contract = fields.text("of");
    let terms = current_terms(contract, visit).await?;
    let limits = release_limits(&terms);
    let limits = limits.map(|(at, limit)| (format!("limit-{at}"), limit_option(limit, &visit.names)));
    let budgets = terms.budgets.iter().enumerate();
    let budgets = budgets.map(|(at, budget)| (format!("budget-{at}"), budget_option(budget, &visit.names)));
    let status = if problem.is_some() { StatusCode::BAD_REQUEST } else { StatusCode::OK };
    let page = ExtensionPage {
        frame: visit.frame(Section::Contracts),
        contract,
        fields,
        end: terms.valid_until.map(|end| end.0),
        amounts: limits.chain(budgets).collect(),
        problem,
    };
    Ok(page_with(status, &page))
}

pub(super) async fn actions(fields: &ProposalFields, visit: &PageContext) -> Result<Vec<Action>, ProposeError> {
    let contract = fields.text("of");
    let terms = current_terms(contract, visit).await?;
    let extension = ContractExtension::new(contract, read(fields, &terms).map_err(ProposeError::Input)?, &terms);
    if extension.is_empty() {
        return Err(ProposeError::input("Enter a later last day, a higher limit or a larger budget."));
    }
    Ok(vec![extension.to_action()])
}

async fn current_terms(contract: &str, visit: &PageContext) -> Result<Terms> {
    Ok(Amendable::read(contract, visit.service()).await??.in_force().clone())
}

/// Returns the limits with their positions, apart from those that only name a countersigner.
fn release_limits(terms: &Terms) -> impl Iterator<Item = (usize, &Limit)> {
    terms.limits.iter().enumerate().filter(|(_, limit)| limit.countersigner().is_none())
}

/// Returns the terms that the fields raise. A blank field changes nothing.
fn read(fields: &ProposalFields, terms: &Terms) -> Result<Terms, String> {
    let typed = |name: String| Some(fields.text(&name)).filter(|text| !text.is_empty());
    let mut more = Terms::default();
    if let Some(day) = typed("until".into()) {
        let end = day.parse::<Date>().and_then(Date::tomorrow).ok().and_then(|end| parse_moment(&end.to_string()).ok());
        let end = end.filter(|end| end.0 > client::now() && terms.valid_until.is_some_and(|before| end.0 > before.0));
        more.valid_until = Some(end.ok_or("Enter a last day that is later than the current one and than today.")?);
    }
    for (at, limit) in release_limits(terms) {
        let Some(text) = typed(format!("limit-{at}")) else { continue };
        let most = text.parse().ok().filter(|most| *most > limit.most && *most <= MAX_NUMBER);
        let most = most.ok_or_else(|| format!("The new limit must be a whole number above {}.", limit.most))?;
        more.limits.push(Limit { most, ..limit.clone() });
    }
    for (at, budget) in terms.budgets.iter().enumerate() {
        let Some(text) = typed(format!("budget-{at}")) else { continue };
        let total = Amount::parse(text).filter(|total| *total > budget.total());
        let total =
            total.ok_or_else(|| format!("The new budget must be a number above {}.", format_amount(budget.total())))?;
        more.budgets.push(Budget::new(&budget.name, total));
    }
    Ok(more)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn extend(typed: &[(&str, &str)]) -> Result<serde_json::Value, String> {
        let terms = Terms::from_json_lossy(&json!({
            "validUntil": "2090-01-01T00:00:00Z",
            "limits": [{"kind": "secret", "most": 5}],
            "budgets": [{"name": "privacy", "most": 1000, "unit": "rho"}],
        }));
        let fields: Vec<_> = typed.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        Ok(json!(ContractExtension::new("study", read(&fields.into(), &terms)?, &terms)))
    }

    #[test]
    fn only_typed_fields_change_and_the_last_day_is_included() {
        let later = extend(&[("until", "2090-06-30"), ("limit-0", " ")]).unwrap();
        assert_eq!(later, json!({"contractId": "study", "validUntil": "2090-07-01T00:00:00Z"}));
        let larger = extend(&[("limit-0", "6"), ("budget-0", "1.5")]).unwrap();
        assert_eq!(larger["limits"][0]["most"], 6);
        assert_eq!(larger["budgets"], json!([{"name": "privacy", "most": 1500, "unit": "rho"}]));
    }

    #[test]
    fn values_that_are_no_increase_are_refused() {
        for typed in
            [("until", "2089-12-31"), ("until", "soon"), ("limit-0", "5"), ("budget-0", "1"), ("budget-0", "1,5")]
        {
            assert!(extend(&[typed]).is_err(), "{typed:?}");
        }
    }
}
