//! The analysis builder, where a party chooses a template, and adjusts it with a form or in the editor.

use askama::{Template, filters::Safe};
use axum::extract::{Path, Query};
use http::StatusCode;
use workflows::{TextKind, analyses::AvailableTables};

use super::{
    analysis_view::AnalysisView,
    budgets::Budgets,
    catalog,
    compose::compose,
    editor::{self, EditorPage},
    fields::{PrivacyFields, QueryFields},
    new_analysis_url,
    parameters::Choices,
    propose::SignForm,
    selection::Selection,
    stages::Stage,
    templates::{AnalysisTemplate, in_editor, templates},
    title::Title,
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
    tables: &'a AvailableTables,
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
    fields: QueryFields,
    privacy: Safe<String>,
    /// The query string that opens the current analysis in the text editor.
    as_text: Option<String>,
    title: Title<'a>,
    /// Why the current choices do not form an analysis yet.
    problem: Option<String>,
    /// What the analysis counts and costs.
    shown: Option<Safe<String>>,
    /// The line that the query engine refuses, in its context.
    refused: Option<Safe<String>>,
    sign: Option<Safe<String>>,
}

/// Shows the templates or, once the query string holds any choices, the form or the editor.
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
        return Err(Refusal::new(StatusCode::CONFLICT, "This contract has no tables yet.", why));
    };
    if choices.all("text").next().is_some() {
        return Ok(page(&EditorPage::load(&visit, &contract, &choices, &tables, &budgets).await?));
    }
    if choices.0.is_empty() {
        let blank = Choices::new(&[("table", &first.name)]);
        let in_language = || Choices::new(&[("text", &format!("people in {}", first.name))]);
        return Ok(page(&TemplatesPage {
            frame: visit.frame(Section::Contracts),
            contract: &contract,
            back: TextKind::Contract.address(&contract),
            address: new_analysis_url(&contract),
            templates: templates(&tables, visit.session.member_id()),
            tables: &tables,
            blank: blank.to_query(),
            blank_text: in_editor(&blank, &tables).unwrap_or_else(in_language).to_query(),
        }));
    }
    Ok(page(&BuilderPage::new(&visit, &contract, &choices, &tables, &budgets).await?))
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
        let language = composed.as_ref().map_or(selection.language, |analysis| analysis.language);
        let mut builder = Self {
            frame: visit.frame(Section::Contracts),
            contract,
            back: TextKind::Contract.address(contract),
            address: new_analysis_url(contract),
            fields: QueryFields::new(&selection),
            privacy: Safe(render(&PrivacyFields::new(choices, language))?),
            as_text: None,
            title: Title::new(choices),
            problem: composed.as_ref().err().cloned(),
            shown: None,
            refused: None,
            sign: None,
        };
        let Ok(mut analysis) = composed else {
            return Ok(builder);
        };
        builder.as_text = Some(editor::choices_for(&analysis, choices).to_query());
        builder.title.apply(&mut analysis);
        let back = format!("{}?{}", builder.address, choices.to_query());
        let view = AnalysisView::load(visit, contract, &analysis, tables.all.clone(), budgets, back).await?;
        if view.facts.accuracy.refusal.is_some() {
            builder.refused = Some(Safe(render(&view.listing)?));
        } else {
            builder.shown = Some(Safe(render(&view)?));
            builder.sign = Some(SignForm::html(visit, contract, &analysis, None).await?);
        }
        Ok(builder)
    }
}
