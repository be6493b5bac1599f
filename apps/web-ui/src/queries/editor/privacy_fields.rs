//! The fields for the charge per answer and the minimum group size.

use askama::{Template, filters::Safe};
use strict_input::amount::Amount;
use tasks::queries::{DEFAULT_AMOUNT, DEFAULT_SMALLEST_GROUP, privacy::format_amount};

use crate::queries::parameters::{Choices, SelectOption, select};

/// The charges per answer that are offered, in thousandths of rho.
const RHOS: [u64; 6] = [5, 10, 20, 50, 100, 200];

#[derive(Template)]
#[template(path = "queries/privacy_fields.html")]
pub(super) struct PrivacyFields {
    amount: Safe<String>,
    smallest: String,
}

impl PrivacyFields {
    pub(super) fn new(choices: &Choices) -> Self {
        let mut amounts: Vec<Amount> = RHOS.into_iter().map(Amount::from_thousandths).collect();
        // Always offer the current amount, so that the list shows what the analysis charges.
        let chosen = Amount::parse(&choices.value_or("amount", DEFAULT_AMOUNT));
        amounts.extend(chosen.filter(|chosen| !amounts.contains(chosen)));
        let option = |amount: &Amount| SelectOption::new(amount.to_string(), format_amount(*amount));
        let options: Vec<SelectOption> = amounts.iter().map(option).collect();
        let chosen = chosen.map(|amount| amount.to_string()).unwrap_or_default();
        Self {
            amount: select("amount", "Privacy budget used by each answer", &options, &chosen),
            smallest: choices.value_or("smallest", DEFAULT_SMALLEST_GROUP),
        }
    }
}
