//! Shows the most recent charges that clean rooms made to a contract's budgets.

use askama::{Template, filters::Safe};
use client::{Charge, ClientError, Service, TermsStatus};

use crate::{
    error_page::Result,
    page::render_part,
    text::{escape, moment, parse, phrase},
};

/// Maximum number of charges shown on the contract page. `cgs contract spending` lists them all.
const MAX_CHARGES: usize = 5;

#[derive(Template)]
#[template(path = "contracts/spending.html")]
struct SpendingSection {
    charges: Vec<ChargeRow>,
}

struct ChargeRow {
    text: Safe<String>,
    time: Safe<String>,
    transaction: String,
}

/// Renders a contract's most recent charges, or nothing if it has no budgets.
pub(super) async fn html(service: &Service, id: &str, status: Option<&TermsStatus>) -> Result<Safe<String>> {
    let Some(status) = status.filter(|status| !status.budgets.is_empty()) else {
        return Ok(Safe(String::new()));
    };
    let charges = match service.last_charges(id, MAX_CHARGES).await {
        // Show the page without charges while the service is still indexing its ledger.
        Err(ClientError::NotYet { .. }) => Vec::new(),
        charges => charges?,
    };
    let charges = charges.into_iter().map(|charge| ChargeRow::new(charge, status)).collect();
    render_part(&SpendingSection { charges })
}

impl ChargeRow {
    fn new(charge: Charge, status: &TermsStatus) -> Self {
        Self {
            text: phrase(&tasks::agreement::terms::charge(&charge, &status.budgets)),
            time: parse(&charge.time).map_or_else(|| Safe(escape(&charge.time)), moment),
            transaction: charge.transaction_id,
        }
    }
}
