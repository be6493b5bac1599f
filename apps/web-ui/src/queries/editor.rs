//! The editor, where an author writes an analysis in SQL or in the query language.
//!
//! The signing form contains the analysis that the page shows, so nothing is translated again before it is signed.

mod bounds;
mod columns;
mod examples;
mod excerpt;
mod parameter_fields;
mod privacy_fields;

use std::collections::BTreeMap;

use askama::{Template, filters::Safe};
use serde_json::{Map, Value};
use tasks::{
    TextKind,
    queries::{AvailableTables, Draft, SqlQuery, SqlSource, Translation, is_sql},
};

use super::{
    budgets::Budgets,
    dry_run::{TranslationOutcome, translate},
    new_query_url,
    parameters::Choices,
    propose::SignForm,
    query::QueryDefinition,
    query_view::QueryView,
    reference,
    stages::Stage,
    title::Title,
};
use crate::{
    context::PageContext,
    error_page::Result,
    page::{PageLayout, Section, render_part},
    state::Site,
    text_pages::TextPages as _,
};
use bounds::SqlFields;
use columns::TableList;
use examples::{Example, examples};
use excerpt::Excerpt;
use parameter_fields::ParameterFields;
use privacy_fields::PrivacyFields;

#[derive(Template)]
#[template(path = "queries/editor.html")]
pub(super) struct EditorPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    /// URL of the contract page.
    back: String,
    /// URL of this page, without its query string.
    address: String,
    /// The query as it was typed, so that positions refer to the text box.
    text: &'a str,
    is_sql: bool,
    /// The entries of a forwarded form that the query does not include.
    unused: &'a str,
    title: Title<'a>,
    tables: TableList<'a>,
    examples: Vec<Example>,
    parameters: ParameterFields<'a>,
    sql_fields: SqlFields<'a>,
    privacy: PrivacyFields,
    /// The translator's remarks on how the answer can differ from the result of the SQL.
    notes: Vec<String>,
    sql: Option<SqlSource>,
    state: State<'a>,
}

/// The outcome of checking the query.
enum State<'a> {
    /// The translator is being installed. The sentence describes the progress.
    Installing(String),
    /// A problem that has no position in the query.
    Problem(String),
    Mistake(Box<Excerpt<'a>>),
    NeedsBounds,
    /// The listing of a translation that the query engine refuses with these settings.
    RefusedTranslation(Safe<String>),
    Ready(CheckedSections),
}

struct CheckedSections {
    shown: Safe<String>,
    preview: Option<Safe<String>>,
    sign: Safe<String>,
    /// The query string that opens the translation in the editor.
    as_text: String,
}

impl<'a> EditorPage<'a> {
    pub(super) async fn load(
        visit: &PageContext,
        contract: &'a str,
        choices: &'a Choices,
        tables: &'a AvailableTables,
        budgets: &Budgets,
    ) -> Result<Self> {
        let text = choices.untrimmed("text").unwrap_or_default();
        let mut editor = Self {
            frame: visit.frame(Section::Contracts),
            contract,
            back: TextKind::Contract.address(contract),
            address: new_query_url(contract),
            text,
            is_sql: is_sql(text),
            unused: choices.value("unused"),
            title: Title::new(choices),
            tables: TableList::new(&tables.all, &visit.names, text),
            examples: examples(tables),
            parameters: ParameterFields::new(text, choices),
            sql_fields: SqlFields::hidden(choices),
            privacy: PrivacyFields::new(choices),
            notes: Vec::new(),
            sql: None,
            state: State::NeedsBounds,
        };
        let mut analysis = match editor.compose(&visit.site, choices, tables).await {
            Ok(analysis) => analysis,
            Err(state) => return Ok(Self { state, ..editor }),
        };
        editor.title.apply(&mut analysis);
        let back = format!("{}?{}", editor.address, choices.to_query());
        let mut view = QueryView::load(visit, contract, &analysis, tables.all.clone(), budgets, back).await?;
        let preview = view.preview.take();
        editor.state = match &view.facts.accuracy.refusal {
            Some(_) if editor.is_sql => State::RefusedTranslation(render_part(&view.listing)?),
            Some(mistake) => State::Mistake(Excerpt::in_query_text(text, &analysis, mistake.clone()).into()),
            None => State::Ready(CheckedSections {
                shown: render_part(&view)?,
                preview,
                sign: SignForm::html(visit, contract, &analysis, editor.sql.as_ref()).await?,
                as_text: choices_for(&analysis, choices).to_query(),
            }),
        };
        Ok(editor)
    }

    async fn compose(
        &mut self,
        site: &Site,
        choices: &'a Choices,
        tables: &AvailableTables,
    ) -> std::result::Result<QueryDefinition, State<'a>> {
        let parameters = self.parameters.definitions().map_err(State::Problem)?;
        let text = if self.is_sql {
            self.translate(site, choices, tables, &parameters).await?
        } else {
            self.text.trim().to_owned()
        };
        let (amount, smallest_group) = (choices.value("amount"), choices.value("smallest"));
        tables.compose(Draft { text, parameters, title: None, amount, smallest_group }).map_err(State::Problem)
    }

    /// Translates the SQL, at first without any bounds or units to learn which of them it takes. The fields therefore
    /// stay on the page if one of their values is refused, and the values for an earlier query are not passed on.
    async fn translate(
        &mut self,
        site: &Site,
        choices: &'a Choices,
        tables: &AvailableTables,
        parameters: &Map<String, Value>,
    ) -> std::result::Result<String, State<'a>> {
        let none = BTreeMap::new();
        let mut query = SqlQuery { sql: self.text, bounds: &none, units: &none, parameters };
        let outcome = translate(site, tables, &query).await;
        let mut translation = self.accept(outcome)?;
        self.sql_fields = SqlFields::new(&translation, choices);
        let bounds = self.sql_fields.bounds().ok_or(State::NeedsBounds)?;
        let units = self.sql_fields.units();
        if !bounds.is_empty() || !units.is_empty() {
            query.bounds = &bounds;
            query.units = &units;
            let outcome = translate(site, tables, &query).await;
            translation = self.accept(outcome)?;
        }
        self.notes = translation.notes;
        self.sql = Some(SqlSource::from(&query));
        translation.text.ok_or(State::NeedsBounds)
    }

    fn accept(&self, outcome: TranslationOutcome) -> std::result::Result<Translation, State<'a>> {
        match outcome {
            TranslationOutcome::Translated(translation) => Ok(translation),
            TranslationOutcome::Refused(mistake) => Err(State::Mistake(Excerpt::in_sql(self.text, mistake).into())),
            TranslationOutcome::Installing(progress) => Err(State::Installing(progress)),
            TranslationOutcome::Missing(why) => Err(State::Problem(why)),
        }
    }

    /// Returns the events on which the browser checks the query again.
    fn triggers(&self) -> &'static str {
        match self.state {
            State::Installing(_) => "change, submit, load delay:2s",
            _ => "change, submit",
        }
    }

    fn is_ready(&self) -> bool {
        matches!(self.state, State::Ready(_))
    }
}

/// Returns the fields that open an analysis in the editor, with the settings from `choices`.
fn choices_for(analysis: &QueryDefinition, choices: &Choices) -> Choices {
    let mut fields = Title::with_query(analysis.title.as_deref().unwrap_or_default(), &analysis.text);
    fields.add("title", Title::new(choices).own.unwrap_or_default());
    if !analysis.parameters.is_empty() {
        fields.add("parameters", &Value::from(analysis.parameters.clone()).to_string());
    }
    for name in ["amount", "smallest"] {
        fields.add(name, choices.value(name));
    }
    fields
}
