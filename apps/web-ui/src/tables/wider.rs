//! The page on which an owner widens a table's description for a new file, and signs the wider version.

use std::sync::Arc;

use askama::Template;
use axum::{
    Extension,
    extract::{Multipart, Path},
};
use client::Precondition;
use futures_util::future::join;
use tabular::Table;
use tasks::{
    data::{provide::Destination, table::Publication},
    queries::outdated::stopped_by,
};

use super::{
    LoadedTable, delivery,
    describe::{DescriptionPreview, dry_run_conversion},
    problem::Problem,
    sign::{NewVersion, check_file, recall_encoding, recall_hidden},
    structure::infer_for_table,
    table_url,
    wider_fields::{FieldValues, WiderFields},
};
use crate::{
    context::PageContext,
    error_page::{Refusal, Result, stop_if_blocked, user_message},
    form::{Form, seen, value_of},
    host_permission::{self, HostPermission},
    own_grant::own_grant,
    page::{PageLayout, Section, redirect_to},
    text::segment,
    uploads::{LEAVE_OUT, PendingUpload, PendingUploads},
    user::{ApprovalPage, FormAction, approval_page},
};

/// The contract's ID, the table's name and the upload's ID.
type UploadPath = Path<(String, String, String)>;
type Submitted = Form<Vec<(String, String)>>;

#[derive(Template)]
#[template(path = "tables/wider.html")]
struct WiderPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    /// URL of the table's page.
    back: String,
    /// URL of this page.
    here: String,
    file: &'a str,
    fields: &'a WiderFields,
    destination: &'a Destination,
    host: &'a HostPermission,
    /// The risks that apply to the table's key, as HTML.
    risks: askama::filters::Safe<String>,
    /// Preview of the description that the fields specify, or a validation error.
    described: Result<DescriptionPreview, String>,
    /// A sentence for each query that the description would stop.
    stopped: Vec<String>,
    problem: Option<Problem>,
}

impl ApprovalPage for WiderPage<'_> {
    fn plain_headline(&self) -> String {
        format!("Widen the description of {}.", self.fields.name)
    }

    fn actions(&self) -> Vec<FormAction> {
        let wants = format!(
            "publish a wider description of the table {} in {}{}{}",
            self.fields.name,
            self.contract,
            delivery::intent_suffix(self.destination),
            self.host.intent_suffix()
        );
        let action = |sheet: &DescriptionPreview| {
            FormAction::new(format!("{}/sign", self.here), &wants).with_digest(&sheet.seen)
        };
        self.described.iter().map(action).collect()
    }
}

/// Returns the label of the uploads for widening a table. It is no table's name, so such an upload is never offered as
/// a plain replacement.
fn upload_label(name: &str) -> String {
    format!("{name}/wider")
}

pub(super) fn form_url(contract: &str, name: &str, file: &str) -> String {
    format!("{}/wider/{}", table_url(contract, name), segment(file))
}

/// Accepts a file and redirects to the form for widening the description.
pub(super) async fn upload(
    visit: PageContext,
    Extension(files): Extension<PendingUploads>,
    Path((contract, name)): Path<(String, String)>,
    form: Multipart,
) -> Result {
    let label = upload_label(&name);
    let (file, found) = join(
        files.receive(&visit.site, &contract, Some(&label), form),
        LoadedTable::read_own(&visit, &contract, &name),
    )
    .await;
    let file = file.map_err(|why| why.with_next_step(table_url(&contract, &name), "Choose another file"))?;
    found.inspect_err(|_| files.remove(&file.id))?;
    Ok(redirect_to(&form_url(&contract, &name, &file.id)))
}

/// The table, the uploaded file and the field values that the form operates on.
struct WiderDraft<'a> {
    visit: &'a PageContext,
    contract: &'a str,
    read_at: Precondition,
    file: Arc<PendingUpload>,
    fields: WiderFields,
    destination: Destination,
    host: HostPermission,
    /// Why the submitted permission for trusted hosts does not apply, if it does not.
    host_problem: Option<&'static str>,
}

impl<'a> WiderDraft<'a> {
    async fn read(
        visit: &'a PageContext,
        files: &PendingUploads,
        (contract, name, file): &'a (String, String, String),
        form: &[(String, String)],
    ) -> Result<Self> {
        let back = |why: Refusal| why.with_next_step(table_url(contract, name), "Back to the table");
        let service = visit.service();
        let found = LoadedTable::read_own(visit, contract, name).await?;
        let refuse = |why: &str| Err(back(Refusal::conflict("The description cannot be widened here.", why)));
        if !found.0.state.has_consent() {
            return refuse("The table is paused or withdrawn. Restore it first.");
        }
        if own_grant(service, contract, name).await?.has_key_service {
            return refuse(
                "Your key service holds the table's key. To keep the key there, widen it at the command line.",
            );
        }
        // A plain replacement comes here if it raises a question.
        let file =
            files.get(contract, Some(&upload_label(name)), file).or_else(|_| files.get(contract, Some(name), file));
        let file = file.map_err(back)?;
        // The form shows the permission for trusted hosts as it is now, and must not override a later change.
        let read_at = *file.first_read_at.get_or_init(|| file.fields.read_at.unwrap_or(found.1));
        recall_hidden(visit, &file, name).await?;
        recall_encoding(visit, &file, name, &found.0.table).await.map_err(back)?;
        let proposed = propose_description(&file, &found.0.table).await.map_err(back)?;
        let mut host = HostPermission::read(service, contract).await?;
        let mut host_problem = None;
        if !form.is_empty() {
            host_problem = host.choose(value_of(form, host_permission::FIELD).unwrap_or_default()).err();
        }
        host.keep_earlier(service, contract, name).await?;
        Ok(Self {
            visit,
            contract,
            fields: WiderFields::new(name, &found.0.table, &proposed, form),
            read_at,
            file,
            destination: delivery::for_table(visit, contract, name).await?,
            host,
            host_problem,
        })
    }

    /// Returns the digest of what the page shows for signing.
    fn digest(&self, table: &Table) -> String {
        seen(&(table.to_document(), self.destination.address(), self.host.digest()))
    }

    async fn page(&self, problem: Option<Problem>) -> Result {
        let mut stopped = Vec::new();
        let described = match self.fields.table() {
            Ok(table) => {
                stopped = Box::pin(stopped_by(self.visit.service(), self.contract, &self.fields.name, &table)).await?;
                let report = dry_run_conversion(self.visit, &self.file, &table).await?.and_then(|report| {
                    // The answer to a question changes the description.
                    let changed = if report.questions.is_empty() { self.fields.check_changed(&table) } else { Ok(()) };
                    changed.map(|()| report)
                });
                report.map(|report| DescriptionPreview::new(&table, self.digest(&table), Vec::new(), report))
            }
            Err(why) => Err(why),
        };
        let page = WiderPage {
            frame: self.visit.frame(Section::Contracts),
            contract: self.contract,
            back: table_url(self.contract, &self.fields.name),
            here: form_url(self.contract, &self.fields.name, &self.file.id),
            file: &self.file.name,
            fields: &self.fields,
            destination: &self.destination,
            host: &self.host,
            risks: crate::risks::deposit_notice(self.visit, self.contract).await?,
            described,
            stopped,
            problem,
        };
        Ok(approval_page(&page))
    }
}

/// Returns the description that would be proposed for the file as a new table, with the person column of `current`.
async fn propose_description(file: &Arc<PendingUpload>, current: &Table) -> Result<Table> {
    let found = infer_for_table(file, current).await?;
    Ok(found.table(&current.data, &current.budget).unwrap_or_else(|| current.clone()))
}

pub(super) async fn show(
    visit: PageContext,
    Extension(files): Extension<PendingUploads>,
    Path(path): UploadPath,
) -> Result {
    WiderDraft::read(&visit, &files, &path, &[]).await?.page(None).await
}

/// Shows the form again, with a preview of the submitted field values.
pub(super) async fn preview(
    visit: PageContext,
    Extension(files): Extension<PendingUploads>,
    Path(path): UploadPath,
    Form(form): Submitted,
) -> Result {
    WiderDraft::read(&visit, &files, &path, &form).await?.page(None).await
}

/// Encrypts and uploads the rows, then signs the wider description. The file always gets a new key, because an analysis
/// of the wider version must never run on a file that lacks its new values.
pub(super) async fn sign(
    visit: PageContext,
    Extension(files): Extension<PendingUploads>,
    Path(path): UploadPath,
    Form(form): Submitted,
) -> Result {
    let draft = WiderDraft::read(&visit, &files, &path, &form).await?;
    let (contract, name, _) = &path;
    let again = |text: String| draft.page(Some(Problem::new(text)));
    let table = match draft.fields.table() {
        Ok(table) => table,
        Err(why) => return again(why).await,
    };
    if let Some(why) = draft.host_problem {
        return again(why.into()).await;
    }
    if value_of(&form, "seen") != Some(&draft.digest(&table)) {
        let why =
            "The description has changed since the last preview. Review the updated version below before you sign.";
        return again(why.into()).await;
    }
    let _one = files.changing.lock().await;
    if let Err(why) = Publication::plan(contract, name, &table, false, visit.service()).await? {
        return again(why).await;
    }
    let changed = draft.fields.check_changed(&table);
    let checked = match check_file(&visit, table, &draft.file, value_of(&form, LEAVE_OUT).is_some()).await? {
        Ok(checked) => checked,
        Err(problem) => return draft.page(Some(problem)).await,
    };
    if let Err(why) = changed {
        return again(why).await;
    }
    let version = NewVersion {
        contract,
        name,
        destination: &draft.destination,
        delivers: false,
        trusted_host: draft.host.choice(),
        moves_key: false,
        read_at: draft.read_at,
    };
    if let Err(why) = version.sign(checked, &visit).await {
        stop_if_blocked(&why, contract)?;
        return again(user_message(&why)).await;
    }
    files.finish(&draft.file.id);
    files.remove_replacements(contract, name);
    Ok(redirect_to(&table_url(contract, name)))
}
