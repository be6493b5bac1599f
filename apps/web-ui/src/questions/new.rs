//! The analysis builder, where a party chooses a template, adjusts it with a form or as text, and checks the result.

use askama::{Template, filters::Safe};
use axum::extract::{Path, Query};
use http::StatusCode;
use workflows::TextKind;

use super::{
    analysis::Analysis,
    analysis_view::AnalysisView,
    budgets::Budgets,
    catalog,
    compose::{compose, is_typed},
    fields::{PrivacyFields, QueryFields},
    new_analysis_url,
    parameters::{AvailableTables, Choices},
    propose::SignForm,
    selection::Selection,
    stages::Stage,
    templates::{self, AnalysisTemplate, templates},
};
use crate::{
    context::PageContext,
    error_page::{Refusal, Result},
    page::{PageLayout, Section, page, render},
    text_pages::TextPages as _,
};

#[derive(Template)]
#[template(path = "questions/templates.html")]
struct TemplatesPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    /// URL of the contract page.
    back: String,
    /// URL of the builder.
    address: String,
    templates: Vec<AnalysisTemplate>,
    /// The query strings for a plain count in the form, and in the text editor.
    blank: String,
    blank_text: String,
}

#[derive(Template)]
#[template(path = "questions/new.html")]
struct BuilderPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    /// URL of the contract page.
    back: String,
    /// URL of this page, without its query string.
    address: String,
    /// The form's fields, or `None` if the author is writing the analysis as text.
    fields: Option<Safe<String>>,
    privacy: Safe<String>,
    choices: &'a Choices,
    /// The query string that opens the current analysis in the text editor.
    as_text: Option<String>,
    /// The title that the current choices suggest. The title follows the choices until the author changes it.
    suggested: String,
    /// Why the current choices do not form an analysis yet.
    problem: Option<String>,
    /// What the analysis counts and costs.
    shown: Option<Safe<String>>,
    /// The line that the query engine refuses, in its context.
    refused: Option<Safe<String>>,
    sign: Option<Safe<String>>,
}

/// Shows the templates or, once the query string holds any choices, the builder.
pub(super) async fn show(
    visit: PageContext,
    Path(contract): Path<String>,
    Query(chosen): Query<Vec<(String, String)>>,
) -> Result {
    let choices = Choices::from_query(chosen);
    let all = catalog::tables(visit.service(), &contract).await?;
    let budgets = Budgets::load(&visit, &contract, &all).await?;
    let tables = AvailableTables {
        all,
        rho_budgets: budgets.in_rho(),
    };
    let Some(first) = tables.all.first() else {
        let why = "An analysis needs at least one table. Parties can add tables on the contract page.";
        return Err(Refusal::new(
            StatusCode::CONFLICT,
            "This contract has no tables yet.",
            why,
        ));
    };
    if choices.0.is_empty() {
        return Ok(page(&TemplatesPage {
            frame: visit.frame(Section::Contracts),
            contract: &contract,
            back: TextKind::Contract.address(&contract),
            address: new_analysis_url(&contract),
            templates: templates(&tables, visit.session.member_id()),
            blank: templates::choices(&[("table", &first.name)]).to_query(),
            blank_text: templates::choices(&[("text", &format!("people in {}", first.name))]).to_query(),
        }));
    }
    Ok(page(
        &BuilderPage::new(&visit, &contract, &choices, &tables, &budgets).await?,
    ))
}

impl<'a> BuilderPage<'a> {
    async fn new(
        visit: &PageContext,
        contract: &'a str,
        choices: &'a Choices,
        tables: &AvailableTables,
        budgets: &Budgets,
    ) -> Result<Self> {
        let selection = Selection::new(choices, tables);
        let composed = compose(choices, tables);
        let language = composed
            .as_ref()
            .map_or(selection.language, |analysis| analysis.language);
        let fields = (!is_typed(choices)).then(|| render(&QueryFields::new(&selection)));
        let mut builder = Self {
            frame: visit.frame(Section::Contracts),
            contract,
            back: TextKind::Contract.address(contract),
            address: new_analysis_url(contract),
            fields: fields.transpose()?.map(Safe),
            privacy: Safe(render(&PrivacyFields::new(choices, language))?),
            choices,
            as_text: None,
            suggested: String::new(),
            problem: composed.as_ref().err().cloned(),
            shown: None,
            refused: None,
            sign: None,
        };
        let Ok(mut analysis) = composed else {
            return Ok(builder);
        };
        builder.suggested = analysis.title.clone().unwrap_or_default();
        if let Some(title) = builder.own_title() {
            analysis.title = Some(title.to_owned());
        }
        builder.as_text = builder.fields.is_some().then(|| as_text(&analysis, choices));
        let back = format!("{}?{}", builder.address, choices.to_query());
        let view = AnalysisView::load(visit, contract, &analysis, tables.all.clone(), budgets, back).await?;
        if view.facts.refusal.is_some() {
            builder.refused = Some(Safe(render(&view.listing)?));
        } else {
            builder.shown = Some(Safe(render(&view)?));
            builder.sign = Some(SignForm::html(visit, contract, &analysis).await?);
        }
        Ok(builder)
    }

    /// Returns the title, if the author has changed it from the previous suggestion.
    fn own_title(&self) -> Option<&'a str> {
        let title = self.choices.value("title");
        (!title.is_empty() && title != self.choices.value("suggested")).then_some(title)
    }
}

/// Returns the query string that opens an analysis in the text editor.
fn as_text(analysis: &Analysis, choices: &Choices) -> String {
    let parameters = if analysis.parameters.is_empty() {
        String::new()
    } else {
        serde_json::to_string_pretty(&analysis.parameters).unwrap_or_default()
    };
    let fields = [
        ("text", analysis.text.as_str()),
        ("parameters", &parameters),
        ("title", analysis.title.as_deref().unwrap_or_default()),
        ("amount", choices.value("amount")),
        ("smallest", choices.value("smallest")),
    ];
    templates::choices(&fields).to_query()
}
