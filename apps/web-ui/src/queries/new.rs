//! The page where a party starts a new analysis, by choosing a template for the editor.

use askama::Template;
use axum::extract::{Path, Query};
use tasks::{TextKind, queries::AvailableTables};

use super::{
    budgets::Budgets,
    catalog::{self, DescribedTable},
    editor::EditorPage,
    new_query_url,
    parameters::Choices,
    stages::Stage,
    templates::{QueryTemplate, count, templates},
};
use crate::{
    context::PageContext,
    error_page::{Refusal, Result},
    page::{PageLayout, Section, page, redirect_to},
    text_pages::TextPages as _,
};

#[derive(Template)]
#[template(path = "queries/templates.html")]
struct TemplatesPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    /// URL of the contract page.
    back: String,
    /// URL of the editor, without its query string.
    address: String,
    templates: Vec<QueryTemplate>,
    /// The query string for a plain count.
    blank: String,
}

/// Shows the templates or, once the query string holds a query, the editor.
pub(super) async fn show(
    visit: PageContext,
    Path(contract): Path<String>,
    Query(chosen): Query<Vec<(String, String)>>,
) -> Result {
    let choices = Choices::from_query(chosen);
    let all = catalog::tables(visit.service(), &contract).await?;
    let budgets = Budgets::load(&visit, &contract, &all).await?;
    let tables = AvailableTables::new(visit.service(), &contract, all).await?;
    let Some(first) = tables.all.first() else {
        let why = "An analysis needs at least one table. Parties can add tables on the contract's Data tab.";
        return Err(Refusal::conflict("This contract has no tables yet.", why));
    };
    if choices.untrimmed("text").is_some() {
        return Ok(page(&EditorPage::load(&visit, &contract, &choices, &tables, &budgets).await?));
    }
    let address = new_query_url(&contract);
    if !choices.0.is_empty() {
        return Ok(redirect_to(&format!("{address}?{}", forward(&choices, &tables, first).to_query())));
    }
    Ok(page(&TemplatesPage {
        frame: visit.frame(Section::Contracts),
        contract: &contract,
        back: TextKind::Contract.address(&contract),
        address,
        templates: templates(&tables, visit.session.member_id()),
        blank: count(&tables, first).to_query(),
    }))
}

/// Converts the fields of the form that 0.3 had beside the editor to a plain count. The editor lists those that have no
/// equivalent.
fn forward(form: &Choices, tables: &AvailableTables, first: &DescribedTable) -> Choices {
    let table = tables.find(form.value("table")).unwrap_or(first);
    let mut fields = count(tables, table);
    let mut unused = Vec::new();
    for (name, value) in &form.0 {
        match name.as_str() {
            "title" | "suggested" | "amount" | "smallest" => fields.add(name, value),
            "table" if *value == table.name => {}
            // The form repeated each list's previous selection in a hidden field.
            _ if value.is_empty() || name.ends_with("_of") => {}
            _ => unused.push(format!("{name}={value}")),
        }
    }
    fields.add("unused", &unused.join(", "));
    fields
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::queries::{templates::tests::sample_tables, title::Title};

    #[test]
    fn forwarded_form_keeps_or_lists_every_entry() {
        let tables = sample_tables(&["claims", "patients"]);
        let forwarded = |query: &str| {
            forward(&Choices::from_query(serde_urlencoded::from_str(query).unwrap()), &tables, &tables.all[0])
        };
        let fields = forwarded(
            "table=patients&table=claims&by1=patients.ward&by1_of=patients.age&by2=&sum_to=99&amount=0.1&smallest=7\
             &title=Mine",
        );
        assert_eq!(
            ["text", "amount", "smallest", "unused"].map(|name| fields.value(name)),
            [
                "SELECT COUNT(DISTINCT person) AS people\nFROM patients",
                "0.1",
                "7",
                "table=claims, by1=patients.ward, sum_to=99"
            ]
        );
        assert_eq!(Title::new(&fields).heading(), "Mine");

        let fields = forwarded("table=gone&title=Old&suggested=Old");
        assert_eq!((Title::new(&fields).heading(), fields.value("unused")), ("People in claims", "table=gone"));
    }
}
