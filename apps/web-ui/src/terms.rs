//! Renders contract terms as readable sentences.

use askama::{Template, filters::Safe};
use client::{Names, Service, TermsStatus};
use itertools::Itertools;
use protocol::terms::{Budget, BudgetUnit, Terms, TermsDocument};
use serde_json::Value;
use tasks::{
    Phrase,
    agreement::{
        purpose::Purpose,
        terms::{
            comparison::overview,
            label::{BUDGETS, END, PURPOSE, REPLACES},
        },
    },
};

use crate::{
    assessment::protection_warning,
    state::Site,
    text::{escape, phrase, segment},
};

const SECONDS_PER_DAY: i64 = 86_400;

/// Returns a contract's terms, or `None` if it has not been accepted.
pub(crate) async fn status(service: &Service, contract: &str) -> client::Result<Option<TermsStatus>> {
    tasks::if_found(service.contract_terms(contract).await)
}

/// Replaces the members' IDs in the reason why a contract is blocked with their names.
pub(crate) fn with_names(mut status: TermsStatus, names: &client::Names) -> TermsStatus {
    if let Some(reason) = &mut status.reason {
        reason.message = tasks::jobs::name_members(&reason.message, names);
    }
    status
}

/// One contract term for display: a label, and a description of what the service enforces.
pub(crate) struct Fact {
    pub(crate) label: String,
    pub(crate) text: Safe<String>,
}

#[derive(Template)]
#[template(path = "terms.html")]
pub(crate) struct Facts {
    pub(crate) facts: Vec<Fact>,
}

/// Renders a contract's purpose and terms as a list of facts. `status` is given for an accepted contract, whose terms may have been
/// extended since.
pub(crate) fn html(
    purpose: Option<Purpose>,
    terms: Option<&Value>,
    status: Option<&TermsStatus>,
    privacy_budgets: &[&str],
    names: &Names,
) -> askama::Result<Safe<String>> {
    Facts { facts: purpose.map(purpose_fact).into_iter().chain(facts(terms, status, privacy_budgets, names)).collect() }
        .render()
        .map(Safe)
}

pub(crate) fn purpose_fact(purpose: Purpose) -> Fact {
    fact(PURPOSE, escape(&text_diff::sentence(purpose.meaning())))
}

/// Converts a contract's terms into labelled, readable facts.
pub(crate) fn facts(
    terms: Option<&Value>,
    status: Option<&TermsStatus>,
    privacy_budgets: &[&str],
    names: &Names,
) -> Vec<Fact> {
    let in_force = status.and_then(|status| status.terms.clone());
    let read = in_force.or_else(|| match terms {
        Some(terms) => TermsDocument::read(terms),
        None => Some(TermsDocument::default()),
    });
    let Some(terms) = read else {
        // Terms that cannot be parsed, such as those from a newer version, are shown as raw JSON rather than omitted.
        let text = terms.map(Value::to_string).unwrap_or_default();
        return vec![fact("Terms", format!("<code>{}</code>", escape(&text)))];
    };
    let shown = |term: tasks::agreement::terms::TermDescription| match (term.label.as_str(), &terms.known.replaces) {
        (END, _) => fact(END, describe_end(&terms)),
        (REPLACES, Some(replaced)) => fact(
            REPLACES,
            format!(
                "{}. If that contract is still in force, it ends when this contract is signed. Its secrets and keys \
                 carry over, as does the spending against budgets with the same name.",
                link_to(replaced)
            ),
        ),
        (BUDGETS, _) if term.value.is_none() => fact(BUDGETS, budgets(&terms.known, term.phrases, privacy_budgets)),
        (label, _) => match &term.value {
            Some(value) => fact(label, format!("<code>{}</code>", escape(value))),
            None => {
                let sentences = term.phrases.into_iter().map(sentence).join("<br>");
                fact(label, sentences)
            }
        },
    };
    overview(&terms, status, names).into_iter().map(shown).collect()
}

/// Describes each budget. A budget without a unit can measure anything, so only the budgets in `privacy_budgets` are
/// known to be measured in epsilon.
fn budgets(terms: &Terms, phrases: Vec<Phrase>, privacy_budgets: &[&str]) -> String {
    const KNOWN: &str = "This is a privacy budget, measured in epsilon (ε, differential privacy).";
    const RHO: &str = "<details class=\"exact\"><summary>Unit of this privacy budget</summary>The amounts are \
         measured in rho (zero-concentrated differential privacy).</details>";
    const GENERAL: &str = "Workloads must charge a budget before they compute. Privacy budgets for tables are \
         measured in epsilon (ε, differential privacy), unless they specify a unit.";
    let is_rho = |budget: &Budget| budget.unit == Some(BudgetUnit::Rho);
    let is_epsilon = |budget: &Budget| budget.unit.is_none() && privacy_budgets.contains(&budget.name.as_str());
    let is_privacy = |budget: &Budget| is_rho(budget) || is_epsilon(budget);
    let line = |(budget, words): (&Budget, Phrase)| {
        if is_rho(budget) {
            format!("{} {RHO}", sentence(words))
        } else if is_epsilon(budget) {
            format!("{} {KNOWN}", sentence(words))
        } else {
            sentence(words)
        }
    };
    let mut lines: Vec<String> = terms.budgets.iter().zip(phrases).map(line).collect();
    if !terms.budgets.iter().any(is_privacy) {
        lines.push(GENERAL.to_owned());
    }
    lines.join("<br>")
}

/// Describes a contract's risks: that any party can stop it, and whether the host may be able to read its keys.
pub(crate) async fn risks(site: &Site, service: &Service) -> client::Result<Safe<String>> {
    const STOP: &str =
        "Any party can stop this contract at any time, which prevents its clean rooms from receiving keys.";
    Ok(Safe(match protection_warning(site.protection(service).await?) {
        Some(warning) => format!("{STOP} {warning}"),
        None => STOP.to_owned(),
    }))
}

/// Renders an HTML link to a contract's page.
pub(crate) fn link_to(contract: &str) -> String {
    format!("<a href=\"/ui/contracts/{}\"><bdi>{}</bdi></a>", segment(contract), escape(contract))
}

fn fact(label: &str, text: String) -> Fact {
    Fact { label: label.to_owned(), text: Safe(text) }
}

/// Renders a phrase as HTML, capitalised and with a full stop.
pub(crate) fn sentence(words: Phrase) -> String {
    phrase(&words.capitalized()).0 + "."
}

fn describe_end(terms: &TermsDocument) -> String {
    let Some(text) = terms.expiry_text() else {
        return "The contract has no end date. It remains in force until the parties replace it.".to_owned();
    };
    let Some(at) = crate::text::parse(text) else {
        return escape(text);
    };
    let day = crate::text::last_day(at).0;
    let is_whole = crate::text::whole_day_before(at).is_some();
    let left = at - client::now();
    match (is_whole, left) {
        (true, ..0) => format!("The contract's last day was {day} (UTC). Clean rooms no longer receive keys."),
        (false, ..0) => format!("The contract expired on {day}. Clean rooms no longer receive keys."),
        (true, _) => format!(
            "The last day is {day} ({}). The contract expires at midnight UTC, after which clean rooms no longer \
             receive keys.",
            relative_day(at - 1)
        ),
        (false, _) => format!(
            "The contract expires on {day} ({}), after which clean rooms no longer receive keys.",
            relative_day(at)
        ),
    }
}

/// Describes a time as "today", "tomorrow" or "in N days", using UTC dates.
fn relative_day(seconds: i64) -> String {
    days_after(client::now(), seconds)
}

fn days_after(now: i64, seconds: i64) -> String {
    match seconds.div_euclid(SECONDS_PER_DAY) - now.div_euclid(SECONDS_PER_DAY) {
        ..=0 => "today".to_owned(),
        1 => "tomorrow".to_owned(),
        days => format!("in {days} days"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn shown(terms: &Value, status: Option<&TermsStatus>) -> String {
        let facts = facts(Some(terms), status, &[], &Names::default());
        facts.into_iter().map(|fact| format!("{}: {}\n", fact.label, fact.text.0)).collect()
    }

    #[test]
    fn terms_are_rendered_as_sentences() {
        let id = "ab".repeat(32);
        let terms = json!({
            "parties": ["ada", "birch", "cedar"],
            "validUntil": "2000-01-01T00:00:00Z",
            "limits": [
                {"kind": "secret", "item": format!("{id}_key"), "most": 20},
                {"kind": "token", "most": 1, "perSeconds": 3600},
                {"kind": "signature", "most": 5, "perSeconds": 600},
            ],
            "sealed": true,
            "moon": "<full>",
            "results": {"reviewers": ["ada", "birch"], "needs": 1, "recipients": [{"id": "cedar", "idType": "member"}]},
            "replaces": "old",
        });
        let text = shown(&terms, None);
        for line in [
            "Parties: <bdi>ada</bdi>, <bdi>birch</bdi> and <bdi>cedar</bdi> (only they vote",
            "31 December 1999</time> (UTC). Clean rooms no longer receive keys.",
            "20 releases of secret <bdi>key</bdi> of <bdi>abababababab</bdi>.<br>",
            "<br>1 token an hour.<br>5 signatures per 10 minutes.",
            "Text: Sealed",
            "moon: <code>&#34;&#60;full&#62;&#34;</code>",
            "Each result is released only after 1 of <bdi>ada</bdi> and <bdi>birch</bdi> has approved it; results \
             go to <bdi>cedar</bdi>.",
            "Replaces: <a href=\"/ui/contracts/old\">",
        ] {
            assert!(text.contains(line), "{line}\n{text}");
        }
    }

    #[test]
    fn relative_days_use_utc_dates() {
        let now = crate::text::parse("2027-06-28T10:00:00Z").unwrap();
        for (time, expected) in [
            ("2027-06-28T23:59:59Z", "today"),
            ("2027-06-29T00:00:00Z", "tomorrow"),
            ("2027-06-29T23:59:59Z", "tomorrow"),
            // This time is less than 48 hours after `now`, but two calendar days later.
            ("2027-06-30T09:00:00Z", "in 2 days"),
        ] {
            assert_eq!(days_after(now, crate::text::parse(time).unwrap()), expected, "{time}");
        }
    }

    #[test]
    fn terms_in_force_are_shown_with_remaining_usage() {
        let status = json!({
            "time": "2026-01-01T00:00:00Z", "live": true, "left": [13],
            "terms": {"limits": [{"kind": "secret", "most": 20}], "budgets": [{"name": "privacy", "most": 8000, "warnAt": 80}]},
            "budgets": [{"name": "privacy", "most": 8000, "left": 1500, "warnAt": 80}],
        });
        let text =
            shown(&json!({"limits": [{"kind": "secret", "most": 7}]}), serde_json::from_value(status).ok().as_ref());
        assert!(text.contains("20 secrets, 13 left."), "{text}");
        assert!(text.contains("<bdi>privacy</bdi>: 8, 1.5 left; warning at 80% (reached)."), "{text}");
        assert!(shown(&json!({}), None).contains("All voting members"));
        assert!(shown(&json!({"parties": 7}), None).starts_with("Terms: <code>"), "terms of an unknown form");
    }

    #[test]
    fn only_table_budgets_are_labelled_privacy_budgets() {
        let terms = json!({"budgets": [{"name": "people", "most": 8000}, {"name": "hours", "most": 2000}]});
        let budgets = |privacy_budgets: &[&str]| {
            let facts = facts(Some(&terms), None, privacy_budgets, &Names::default());
            facts.into_iter().find(|fact| fact.label == BUDGETS).unwrap().text.0
        };
        assert_eq!(
            budgets(&["people"]),
            "<bdi>people</bdi>: 8. This is a privacy budget, measured in epsilon (ε, differential \
             privacy).<br><bdi>hours</bdi>: 2."
        );
        let unknown = budgets(&[]);
        assert!(!unknown.contains("This is a privacy budget"), "{unknown}");
        assert!(unknown.contains("for tables are measured in epsilon"), "{unknown}");
    }
}
