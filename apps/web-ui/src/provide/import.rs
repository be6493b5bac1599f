//! The page that shows what the importer has found in a table for jobs, before its owner signs for it.

use std::sync::Arc;

use askama::{Template, filters::Safe};
use axum::{Extension, extract::Path};
use itertools::Itertools;
use tabular::{
    HiddenCells, Setting,
    typed::{ImportError, Options, Question},
};
use tasks::{
    agreement::purpose::Purpose,
    data::{
        import::{describe_question, merge_choices, parse_choice},
        provide::{Content, CurrentData, Handling, NAME_TAKEN},
    },
    jobs::AffectedJob,
};

use super::{page_url, provided_url, read_current, send, table_to_refresh};
use crate::{
    context::PageContext,
    error_page::{Refusal, Result, stop_if_blocked, user_message},
    form::{Form, seen, value_of},
    host_permission::HostPermission,
    owner::failed,
    page::{PageLayout, Section, redirect_to},
    risks::deposit_notice,
    text::segment,
    uploads::{PendingUpload, PendingUploads},
    user::{ApprovalPage, FormAction, approval_page},
};

/// The contract's ID and the upload's ID.
type UploadPath = Path<(String, String)>;
type Submitted = Form<Vec<(String, String)>>;

pub(super) fn url(contract: &str, file: &str) -> String {
    format!("/ui/contracts/{}/import/{}", segment(contract), segment(file))
}

/// The owner's choices, as they are typed.
struct ImportFields {
    /// One `NAME=TYPE` on each line.
    columns: String,
    header: String,
    sheet: String,
    encoding: String,
    hidden: String,
    is_unquoted: bool,
    allows_empty: bool,
    shares_columns: bool,
    /// Whether to share which columns are complete, or `None` to keep the current list.
    completeness: Option<bool>,
    is_replacing: bool,
}

impl ImportFields {
    /// `form` is empty for a new form. The answers to questions become lines of `columns`.
    fn new(form: &[(String, String)], file: &PendingUpload) -> Self {
        let text = |name: &str| value_of(form, name).unwrap_or_default().trim().to_owned();
        Self {
            columns: crate::tables::answers::lines(form),
            header: text("header"),
            // A sheet's name can end with a space.
            sheet: value_of(form, "sheet").unwrap_or_default().to_owned(),
            encoding: text("encoding"),
            hidden: text("hidden-cells"),
            is_unquoted: value_of(form, "unquoted").is_some(),
            allows_empty: value_of(form, "allow-empty").is_some(),
            shares_columns: value_of(form, "share-columns").is_some(),
            completeness: match (value_of(form, "share-completeness"), value_of(form, "keep-completeness")) {
                (Some(_), _) => Some(true),
                (None, None) if !form.is_empty() => Some(false),
                _ => None,
            },
            is_replacing: file.fields.is_replacing || value_of(form, "replace").is_some(),
        }
    }

    fn has_encoding(&self, encoding: &str) -> bool {
        self.encoding == encoding
    }

    fn options(&self) -> Result<Options, String> {
        let given = |text: &String| Some(text.clone()).filter(|text| !text.is_empty());
        Ok(Options {
            columns: merge_choices(self.columns.lines().map(parse_choice).collect::<Result<Vec<_>, _>>()?),
            header: given(&self.header).map(|names| names.split(',').map(str::to_owned).collect()),
            sheet: given(&self.sheet),
            encoding: given(&self.encoding),
            hidden: self.hidden.parse().ok(),
            is_unquoted: self.is_unquoted,
            allows_empty: self.allows_empty,
            ..Options::default()
        })
    }
}

/// What the importer has found in a table that it can read.
struct Findings {
    report: String,
    /// Where the page has the settings that the report suggests.
    hints: Vec<&'static str>,
    changes: Vec<String>,
    /// The columns that the parties will see as complete.
    complete: Vec<String>,
    affected: Vec<AffectedJob>,
    /// The digest of the above, apart from what follows from the tick boxes.
    seen: String,
}

#[derive(Template)]
#[template(path = "contracts/import.html")]
struct ImportPage<'a> {
    frame: PageLayout,
    current: &'a CurrentData,
    /// URL of the page with the owner's data.
    back: String,
    /// URL of this page.
    here: String,
    file: &'a str,
    /// The existing table of which the file looks like a new version.
    refreshed: Option<String>,
    fields: &'a ImportFields,
    host: &'a HostPermission,
    risks: Safe<String>,
    findings: Option<&'a Findings>,
    questions: &'a [Question],
    sheets: &'a [String],
    undecided: Option<&'a HiddenCells>,
    problem: Option<&'a str>,
    /// Whether a secret that was stored in another way has the name.
    is_taken: bool,
}

impl ApprovalPage for ImportPage<'_> {
    fn plain_headline(&self) -> String {
        format!("Import {} as the table {}.", self.file, self.current.name)
    }

    fn actions(&self) -> Vec<FormAction> {
        let CurrentData { contract, name, .. } = self.current;
        let sharing = match self.findings {
            Some(found) if !found.complete.is_empty() => ", show its columns and which are complete to the parties",
            _ if self.fields.shares_columns => ", show its columns to the parties",
            _ => "",
        };
        let wants = format!("provide the table {name} to {contract}{sharing}{}", self.host.intent_suffix());
        let action =
            |found: &Findings| FormAction::new(format!("{}/provide-table", self.here), &wants).with_digest(&found.seen);
        self.findings.map(action).into_iter().collect()
    }
}

/// An upload that has been read with the submitted choices.
struct ImportDraft<'a> {
    visit: &'a PageContext,
    file: Arc<PendingUpload>,
    current: CurrentData,
    fields: ImportFields,
    host: HostPermission,
    content: Option<Content>,
    findings: Option<Findings>,
    questions: Vec<Question>,
    /// The sheets among which the owner has yet to choose.
    sheets: Vec<String>,
    /// The hidden cells about which the owner has yet to decide.
    undecided: Option<HiddenCells>,
    problem: Option<String>,
}

impl<'a> ImportDraft<'a> {
    async fn read(
        visit: &'a PageContext,
        files: &PendingUploads,
        (contract, file): &(String, String),
        form: &[(String, String)],
    ) -> Result<Self> {
        let back = |why: Refusal| why.with_next_step(page_url(contract), "Choose the file again");
        let refuse = |why: &str| back(Refusal::invalid("The data was not provided.", why));
        let file = files.get(contract, None, file).map_err(back)?;
        let read = read_current(visit, &file).await;
        let (current, handling) = read.map_err(failed)?;
        if handling != Handling::Table(Purpose::Jobs) {
            return Err(refuse("The data set has changed since you chose the file."));
        }
        let mut host = HostPermission::read(visit.service(), contract).await?;
        host.choose_for_upload(&file.fields.host_choice).map_err(refuse)?;
        host.keep_earlier(visit.service(), contract, &current.name).await?;
        let mut draft = Self {
            visit,
            fields: ImportFields::new(form, &file),
            file,
            current,
            host,
            content: None,
            findings: None,
            questions: Vec::new(),
            sheets: Vec::new(),
            undecided: None,
            problem: None,
        };
        match draft.fields.options() {
            Ok(options) => draft.inspect(options, form.is_empty()).await.map_err(failed)?,
            Err(why) => draft.problem = Some(text_diff::sentence(&why)),
        }
        Ok(draft)
    }

    async fn inspect(&mut self, options: Options, is_new_form: bool) -> tasks::error::Result {
        match self.current.inspect(self.file.original(), options).await? {
            Ok(mut table) => {
                if is_new_form {
                    self.fields.shares_columns = self.current.default_sharing(&table) == Some(true);
                }
                table.shares_columns = self.fields.shares_columns;
                if let Some(lost) = table.share_completeness(self.fields.completeness, &self.current.complete) {
                    let way_out = "Choose below what the parties see, and read the file again";
                    self.problem = Some(text_diff::sentence(&format!("{lost}. {way_out}")));
                    return Ok(());
                }
                let complete = table.complete.clone();
                let report = table.plan.report().to_string();
                let hints = table.plan.report().settings().into_iter().filter_map(locate).collect();
                let changes = table.plan.changes().to_vec();
                let content = Content::Imported(Box::new(table));
                let affected = self
                    .current
                    .affected_jobs(&content, self.visit.service(), &self.visit.site.notices.reporter())
                    .await?;
                self.findings = Some(Findings {
                    seen: seen(&(&report, &changes, &self.current.complete, &affected, self.host.digest())),
                    report,
                    hints,
                    changes,
                    complete,
                    affected,
                });
                self.content = Some(content);
            }
            Err(ImportError::Ambiguous(questions) | ImportError::Misfits(questions)) => self.questions = questions,
            Err(ImportError::HiddenCells(cells)) => self.undecided = Some(cells),
            Err(ImportError::SeveralSheets(sheets)) => self.sheets = sheets,
            Err(why) => self.problem = Some(explain(&why)),
        }
        Ok(())
    }

    async fn page(&self, is_taken: bool) -> Result {
        let contract = &self.current.contract;
        let refreshed = Box::pin(table_to_refresh(self.visit, &self.file, &self.current.name)).await;
        let page = ImportPage {
            frame: self.visit.frame(Section::Contracts),
            current: &self.current,
            back: page_url(contract),
            here: url(contract, &self.file.id),
            file: &self.file.name,
            refreshed,
            fields: &self.fields,
            host: &self.host,
            risks: deposit_notice(self.visit, contract).await?,
            findings: self.findings.as_ref(),
            questions: &self.questions,
            sheets: &self.sheets,
            undecided: self.undecided.as_ref(),
            problem: self.problem.as_deref(),
            is_taken: is_taken || self.fields.is_replacing,
        };
        Ok(approval_page(&page))
    }
}

pub(super) async fn show(
    visit: PageContext,
    Extension(files): Extension<PendingUploads>,
    Path(path): UploadPath,
) -> Result {
    ImportDraft::read(&visit, &files, &path, &[]).await?.page(false).await
}

/// Shows the form again, with what the importer finds under the submitted choices.
pub(super) async fn preview(
    visit: PageContext,
    Extension(files): Extension<PendingUploads>,
    Path(path): UploadPath,
    Form(form): Submitted,
) -> Result {
    ImportDraft::read(&visit, &files, &path, &form).await?.page(false).await
}

/// Provides the table, unless the findings differ from those that the owner has seen.
pub(super) async fn sign(
    visit: PageContext,
    Extension(files): Extension<PendingUploads>,
    Path(path): UploadPath,
    Form(form): Submitted,
) -> Result {
    let mut draft = ImportDraft::read(&visit, &files, &path, &form).await?;
    let (Some(content), Some(found)) = (draft.content.take(), &draft.findings) else {
        return draft.page(false).await;
    };
    if value_of(&form, "seen") != Some(&found.seen) {
        draft.problem = Some("The report has changed since the last preview. Review it before you sign.".into());
        return draft.page(false).await;
    }
    let is_replacing = draft.fields.is_replacing;
    if let Err(why) = send(&visit, &draft.file, &draft.current, content, &draft.host, is_replacing).await {
        stop_if_blocked(&why, &draft.current.contract)?;
        draft.problem = Some(user_message(&why));
        return draft.page(why.code().as_deref() == Some(NAME_TAKEN)).await;
    }
    files.finish(&draft.file.id);
    Ok(redirect_to(&provided_url(&draft.current)))
}

/// Says where this page has a setting.
fn locate(setting: Setting) -> Option<&'static str> {
    Some(match setting {
        Setting::Column => "Enter a column choice under “Column types”.",
        Setting::Header => "List the names under “Column names”.",
        Setting::Sheet => "Enter its name under “Sheet”.",
        Setting::Encoding => "Choose it under “Character encoding”.",
        Setting::Unquoted => "If the file never quotes its values, select “Quotation marks are ordinary characters”.",
        Setting::AllowEmpty => "For that, select “A file without rows empties the table”.",
        Setting::Raw => "To store the file without importing it, choose it again and see “More options”.",
        _ => return None,
    })
}

fn explain(why: &ImportError) -> String {
    let hints = why.settings().into_iter().filter_map(locate).map(str::to_owned);
    std::iter::once(text_diff::sentence(&why.to_string())).chain(hints).join(" ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn problem_names_the_fields_of_the_page() {
        let text = explain(&ImportError::ShortRow(3));
        assert!(text.contains("“Quotation marks are ordinary characters”") && !text.contains("--"), "{text}");
    }
}
