//! The page on which an owner describes a table and signs the description. If the submitted description differs from
//! the preview that was shown, the form is displayed again instead of being signed.

use std::{io, sync::Arc};

use askama::Template;
use axum::{
    Extension,
    extract::{Multipart, Path, State},
    response::{Html, IntoResponse as _},
};
use protocol::terms::Budget;
use tabular::{ConversionSummary, Guess, KeyShape, Table, convert_leaving_out};
use tasks::data::{
    provide::{Destination, KnownExclusions},
    table::{self, Publication},
};
use tokio::task::spawn_blocking;

use super::{
    delivery::{self, UPLOAD_FAILED},
    fields::{ColumnFieldKind, TableFields},
    new_table_url,
    problem::Problem,
    sign::{NewVersion, check_file, known_shapes},
    structure::infer_structure,
    summary, table_url,
};
use crate::{
    context::PageContext,
    contract_tabs::Tab,
    error_page::{Refusal, Result, stop_if_blocked, user_message as words_of},
    form::{Form, seen, value_of},
    host_permission::{self, HostPermission},
    own_grant::own_grant,
    owner::{AgentOwner, failed},
    page::{PageLayout, Section, redirect_to},
    rich_text::RichText,
    state::Site,
    text::{count, escape, list, name},
    text_pages::TextPages as _,
    uploads::{Attempt, LEAVE_OUT, PendingUpload, PendingUploads, disk_refusal},
    user::{ApprovalPage, FormAction, approval_page},
};

const KEY_IS_IN_KEY_SERVICE: &str = "Your key service holds the key for a table with this name. Choose a different \
     name, or replace the file on that table's page.";

/// The table description form, with a preview of what would be signed.
#[derive(Template)]
#[template(path = "tables/describe.html")]
struct DescribePage<'a> {
    frame: PageLayout,
    contract: &'a str,
    /// URL of the contract page.
    address: String,
    /// URL of this page.
    here: String,
    file: &'a str,
    /// The existing table of which the file looks like a new version.
    refreshed: Option<String>,
    rows: String,
    fields: &'a TableFields,
    budgets: &'a [Budget],
    destination: &'a Destination,
    host: &'a HostPermission,
    /// The risks that apply to the table's key, as HTML.
    risks: askama::filters::Safe<String>,
    /// Preview of the description that the fields specify, or a validation error.
    described: Result<DescriptionPreview, String>,
    problem: Option<Problem>,
}

impl DescribePage<'_> {
    fn headline(&self) -> RichText {
        RichText::from_text("Describe the data in ").add_name(self.file).add_text(".")
    }
}

impl ApprovalPage for DescribePage<'_> {
    fn plain_headline(&self) -> String {
        self.headline().plain().to_owned()
    }

    fn actions(&self) -> Vec<FormAction> {
        let Ok(sheet) = &self.described else {
            return Vec::new();
        };
        let wants = format!(
            "publish the table {} in {}{}{}",
            self.fields.name,
            self.contract,
            delivery::intent_suffix(self.destination),
            self.host.intent_suffix()
        );
        vec![FormAction::new(format!("{}/describe", self.here), &wants).with_digest(&sheet.seen)]
    }
}

pub(super) struct DescriptionPreview {
    pub(super) people: String,
    pub(super) columns: Vec<summary::ColumnPreview>,
    /// The document as it will be signed.
    pub(super) document: String,
    pub(super) seen: String,
    /// Warnings about the form's settings.
    pub(super) doubts: Vec<String>,
    pub(super) report: ConversionSummary,
    /// The shape of the IDs that the parties will see, and the choice that prevents this.
    pub(super) shape: Option<(KeyShape, String)>,
}

impl DescriptionPreview {
    pub(super) fn new(table: &Table, seen: String, doubts: Vec<String>, report: ConversionSummary) -> Self {
        let document = table.to_document();
        Self {
            people: summary::people(table),
            columns: summary::columns(table),
            shape: table
                .shared_shape(&report)
                .map(|shape| (shape.clone(), format!("{}=no-shape", table.person.header()))),
            seen,
            doubts,
            report,
            document: serde_json::to_string_pretty(&document).unwrap_or_default(),
        }
    }
}

/// Accepts an uploaded file and redirects to the form for describing it.
pub(super) async fn upload(
    State(site): State<Site>,
    Extension(files): Extension<PendingUploads>,
    Path(contract): Path<String>,
    form: Multipart,
) -> Result {
    let again = |why: Refusal| {
        let tables = Tab::Data.url(&contract);
        why.with_next_step(tables, "Choose another file")
    };
    let file = files.receive(&site, &contract, None, form).await.map_err(again)?;
    // Check now that the file can be parsed as a table, so that the error appears on upload rather than on the
    // description form.
    if let Err(why) = infer_structure(&file, &[], None).await {
        files.remove(&file.id);
        return Err(again(why));
    }
    Ok(redirect_to(&new_table_url(&contract, &file.id)))
}

/// Does a dry run of converting the file with the given description, and returns the import report or the reason
/// for failure. The last conversion is cached.
pub(super) async fn dry_run_conversion(
    visit: &PageContext,
    file: &Arc<PendingUpload>,
    table: &Table,
) -> Result<Result<ConversionSummary, String>> {
    let key = Table { data: String::new(), ..table.clone() };
    let cached = file.report.lock().clone().filter(|(known, _)| *known == key);
    let (source, described) = (Arc::clone(file), table.clone());
    let convert = move || match cached {
        Some((_, report)) => Ok(report),
        None => convert_leaving_out(&described, source.table_source()?, io::sink()),
    };
    let (converted, known) = tokio::join!(spawn_blocking(convert), known_shapes(visit, file, table));
    match converted.map_err(|why| disk_refusal(&io::Error::other(why)))? {
        Ok(mut report) => {
            *file.report.lock() = Some((key, report.clone()));
            table.compare_shape(&known?, &mut report);
            Ok(Ok(report))
        }
        Err(why) => Ok(Err(Problem::from_file_error(why, &file.name)?.text)),
    }
}

/// Serves an HTML fragment for the contract page that links to the user's unsigned uploads, in case the user closed the
/// description form, and to the uploads that colleagues have left for a signer.
pub(super) async fn unsigned_uploads(
    Extension(files): Extension<PendingUploads>,
    Path(contract): Path<String>,
) -> Html<String> {
    let link = |file: &Arc<PendingUpload>| {
        let address = escape(&new_table_url(&contract, &file.id));
        let state = if file.attempt() == Attempt::Running { " (being published)" } else { "" };
        format!(r#"<a href="{address}">{}</a>{state}"#, name(&file.name))
    };
    let paragraph = |uploads: Vec<Arc<PendingUpload>>, subject: &str, rest: &str| match uploads.is_empty() {
        true => String::new(),
        false => format!("<p>{subject} uploaded {}{rest}</p>", list(&Vec::from_iter(uploads.iter().map(link)))),
    };
    let own =
        paragraph(files.for_current_user(&contract, None), "You have", " but have not signed the description yet.");
    let others = paragraph(files.awaiting_signer(&contract), "A colleague has", " for you to describe and sign.");
    Html(own + &others)
}

/// The uploaded file, contract and field values that the description form operates on.
struct DescriptionDraft<'a> {
    visit: &'a PageContext,
    contract: &'a str,
    file: Arc<PendingUpload>,
    guess: Arc<Guess>,
    budgets: Vec<Budget>,
    fields: TableFields,
    /// Whether the typed name has left out columns that the submitted form included.
    has_new_exclusions: bool,
    destination: Destination,
    host: HostPermission,
    /// Why the submitted permission for trusted hosts does not apply, if it does not.
    host_problem: Option<&'static str>,
}

impl<'a> DescriptionDraft<'a> {
    async fn read(
        visit: &'a PageContext,
        files: &PendingUploads,
        contract: &'a str,
        file: &str,
        form: &[(String, String)],
    ) -> Result<Self> {
        crate::proposals::create::require_membership(visit)?;
        let file = files.get(contract, None, file)?;
        let declared = tasks::data::tables::contract_key(visit.service(), contract).await?;
        let guess = infer_structure(&file, form, declared.clone()).await?;
        let budgets = own_budgets(visit, contract).await?;
        let mut fields = TableFields::new(&guess, &file.name, &budgets);
        fields.key.declared = declared;
        let has_new_exclusions = Box::pin(fill_after_exclusions(&mut fields, form, contract, visit)).await?;
        let mut host = HostPermission::read(visit.service(), contract).await?;
        let choice = value_of(form, host_permission::FIELD);
        let host_problem = host.choose_explicitly(choice.unwrap_or_default()).err();
        let destination = delivery::for_new_table(visit, contract, file.fields.delivers).await?;
        Ok(Self { visit, contract, file, guess, budgets, fields, has_new_exclusions, destination, host, host_problem })
    }

    /// Returns the digest of what the page shows for signing. It covers the trusted hosts that the form lists, but
    /// not the answer about them or the table's name, which the browser shows without a new preview.
    fn digest(&self, table: &Table) -> String {
        let unnamed = Table { data: owner_name(self.visit), ..table.clone() };
        seen(&(unnamed.to_document(), self.destination.address(), self.host.digest()))
    }

    fn table(&self) -> Result<Table, String> {
        self.fields.table(&owner_name(self.visit))
    }

    async fn page(&self, problem: Option<Problem>) -> Result {
        let described = match self.table() {
            Ok(table) => {
                let report = dry_run_conversion(self.visit, &self.file, &table).await?;
                let inherited = table::inherited_note(self.contract, &self.fields.name, self.visit.service()).await?;
                let mut doubts = self.fields.doubts();
                doubts.extend(inherited.map(|note| format!("{note} on the contract's Data tab.")));
                report.map(|report| DescriptionPreview::new(&table, self.digest(&table), doubts, report))
            }
            Err(why) => Err(why),
        };
        let refreshed = Box::pin(crate::provide::table_to_refresh(self.visit, &self.file, &self.fields.name)).await;
        Ok(approval_page(&DescribePage {
            frame: self.visit.frame(Section::Contracts),
            contract: self.contract,
            here: new_table_url(self.contract, &self.file.id),
            address: tasks::TextKind::Contract.address(self.contract),
            file: &self.file.name,
            refreshed,
            rows: count(self.guess.rows),
            fields: &self.fields,
            budgets: &self.budgets,
            destination: &self.destination,
            host: &self.host,
            risks: crate::risks::deposit_notice(self.visit, self.contract).await?,
            described,
            problem,
        }))
    }
}

/// Fills in the form, which starts without the columns that the owner has left out of an earlier table with the same
/// name. If the name was typed after the form was rendered, the submitted fields cannot have chosen to restore them.
/// Returns whether that has overridden a submitted field.
async fn fill_after_exclusions(
    fields: &mut TableFields,
    form: &[(String, String)],
    contract: &str,
    visit: &PageContext,
) -> Result<bool> {
    if value_of(form, "rendered-for").is_some_and(|rendered| Some(rendered) != value_of(form, "name")) {
        fields.fill(form);
        return preset_exclusions(fields, form, contract, visit).await;
    }
    preset_exclusions(fields, form, contract, visit).await?;
    fields.fill(form);
    Ok(false)
}

/// Returns whether it has left out a column, or the shape of the IDs.
async fn preset_exclusions(
    fields: &mut TableFields,
    form: &[(String, String)],
    contract: &str,
    visit: &PageContext,
) -> Result<bool> {
    let name = value_of(form, "name").unwrap_or(&fields.name).trim().to_owned();
    if !tabular::is_name(&name) {
        return Ok(false);
    }
    let agent_owner = AgentOwner::new(&visit.site.agent);
    let owner = agent_owner.on(visit.service());
    let (earlier, known) = tokio::join!(
        table::latest_description(contract, &name, owner.service),
        KnownExclusions::read(contract, &name, &owner)
    );
    let earlier = earlier?;
    let exclusions = known.map_err(failed)?.all;
    let mut is_changed = false;
    for (number, column) in fields.columns.iter_mut().enumerate() {
        if fields.person != Some(number) && table::stays_out(&column.header, earlier.as_ref(), &exclusions) {
            is_changed |= column.kind != ColumnFieldKind::LeftOut;
            column.kind = ColumnFieldKind::LeftOut;
            if fields.rows == number.to_string() {
                fields.rows = "several".to_owned();
            }
        }
    }
    let person = fields.person.and_then(|number| fields.columns.get(number));
    if let Some((person, refusal)) = person.zip(earlier.as_ref().and_then(Table::shape_refusal)) {
        fields.answers = format!("{}\n{}={refusal}", fields.answers, person.header).trim_start().to_owned();
        is_changed = true;
    }
    Ok(is_changed)
}

fn owner_name(visit: &PageContext) -> String {
    table::owner_name(&visit.members, visit.session.member_id().unwrap_or_default())
}

/// Returns the budgets that protect the current member's data, of which a table needs one.
async fn own_budgets(visit: &PageContext, contract: &str) -> Result<Vec<Budget>> {
    let me = visit.session.member_id().unwrap_or_default();
    let budgets = table::own_budgets(visit.service(), contract, me).await?;
    if budgets.is_empty() {
        let why = "The terms of this contract do not include a privacy budget for your data. You can add one in the \
             next version of the contract.";
        return Err(Refusal::conflict("Your data cannot be used for queries under this contract.", why));
    }
    Ok(budgets)
}

pub(super) async fn show(
    visit: PageContext,
    Extension(files): Extension<PendingUploads>,
    Path((contract, file)): Path<(String, String)>,
) -> Result {
    let described = DescriptionDraft::read(&visit, &files, &contract, &file, &[]).await?;
    let problem = match described.file.attempt() {
        Attempt::Failed(why) => Some(Problem::new(why)),
        _ => None,
    };
    described.page(problem).await
}

/// Shows the form again, with a preview of the submitted field values.
pub(super) async fn preview(
    visit: PageContext,
    Extension(files): Extension<PendingUploads>,
    Path((contract, file)): Path<(String, String)>,
    Form(form): Form<Vec<(String, String)>>,
) -> Result {
    let described = DescriptionDraft::read(&visit, &files, &contract, &file, &form).await?;
    let page = described.page(None).await?;
    // A preview normally replaces only the text to sign, which the column list would then contradict.
    let whole_form = [("hx-retarget", "form.describe"), ("hx-reselect", "form.describe")];
    Ok((described.has_new_exclusions.then_some(whole_form), page).into_response())
}

/// Validates, encrypts and uploads the rows, then signs the table description.
pub(super) async fn sign_for(
    visit: PageContext,
    Extension(files): Extension<PendingUploads>,
    Path((contract, file)): Path<(String, String)>,
    Form(form): Form<Vec<(String, String)>>,
) -> Result {
    let described = DescriptionDraft::read(&visit, &files, &contract, &file, &form).await?;
    let again = |text: String| described.page(Some(Problem::new(text)));
    let table = match described.table() {
        Ok(table) => table,
        Err(why) => return again(why).await,
    };
    if let Some(why) = described.host_problem {
        return again(why.into()).await;
    }
    if value_of(&form, "seen") != Some(&described.digest(&table)) {
        return again(
            "The description has changed since the last preview. Review the updated version below before you sign."
                .into(),
        )
        .await;
    }
    let pending = Arc::clone(&described.file);
    let attempt = pending.begin_attempt();
    let _one = files.changing.lock().await;
    let name = described.fields.name.clone();
    let read_at = visit.service().precondition(&contract).await?;
    let published = tasks::data::table::own_table(&contract, &name, visit.service()).await?;
    if published.is_some_and(|published| published.newest().table != table) {
        let why =
            "A table with this name already exists. Change its description on its own page, or choose another name.";
        return again(why.into()).await;
    }
    if let Err(why) = Publication::plan(&contract, &name, &table, false, visit.service()).await? {
        return again(format!("{why} Choose a different name for the table.")).await;
    }
    if own_grant(visit.service(), &contract, &name).await?.has_key_service {
        return again(KEY_IS_IN_KEY_SERVICE.into()).await;
    }
    let checked = match check_file(&visit, table, &described.file, value_of(&form, LEAVE_OUT).is_some()).await? {
        Ok(checked) => checked,
        Err(problem) => return described.page(Some(problem)).await,
    };
    let version = NewVersion {
        contract: &contract,
        name: &name,
        destination: &described.destination,
        delivers: described.file.fields.delivers,
        trusted_host: described.host.choice(),
        moves_key: false,
        read_at,
    };
    if let Err(why) = version.sign(checked, &visit).await {
        stop_if_blocked(&why, &contract)?;
        let mut text = words_of(&why);
        if why.code().as_deref() == Some(UPLOAD_FAILED) {
            text += " Then sign again. Your file is kept for two hours, or until the web UI restarts.";
            attempt.end(Some(text.clone()));
        }
        return again(text).await;
    }
    files.finish(&described.file.id);
    Ok(redirect_to(&match described.destination {
        Destination::SharedFolder(_) => Tab::Data.url(&contract),
        _ => table_url(&contract, &name),
    }))
}

#[cfg(test)]
mod tests {
    use tabular::guess;
    use tasks::data::owner_store::ProfileStore;

    use super::*;
    use crate::{
        host_permission::tests::trusted_host_of,
        user::{ApprovalView, request_view},
    };

    fn approval_view(destination: &Destination, host: &HostPermission) -> ApprovalView {
        let rows: Vec<String> = (0..60).map(|number| format!("p{number}@ada.example,heart")).collect();
        let file = format!("email,ward\n{}\n", rows.join("\n"));
        let budgets = [serde_json::from_value(serde_json::json!({"name": "privacy", "most": 8000})).unwrap()];
        let fields = TableFields::new(&guess(file.as_bytes(), u64::MAX, None).unwrap(), "wards.csv", &budgets);
        let table = fields.table("ada").unwrap();
        let report = tabular::convert(&table, file.as_bytes(), io::sink()).unwrap();
        let page = DescribePage {
            frame: PageLayout::bare(""),
            contract: "trial",
            address: String::new(),
            here: "/ui/t".into(),
            file: "wards.csv",
            refreshed: None,
            rows: "60".into(),
            fields: &fields,
            budgets: &budgets,
            destination,
            host,
            risks: askama::filters::Safe(String::new()),
            described: Ok(DescriptionPreview::new(&table, "ab12".into(), Vec::new(), report)),
            problem: None,
        };
        request_view(|| approval_page(&page)).unwrap()
    }

    #[test]
    fn approval_view_shows_description_without_its_fields() {
        let view = approval_view(&Destination::ByHand, &HostPermission::default());
        assert_eq!(view.headline, "Describe the data in wards.csv.");
        assert!(view.has_digest("ab12"));
        let intent = view.intent("/ui/t/describe", &[]).unwrap();
        assert_eq!(intent.wants, "publish the table wards in trial");
        assert!(view.content.contains("<bdi>wards</bdi> contains"), "{}", view.content);
        assert!(view.content.contains("60 rows read and 0 dropped, which leaves 60 rows for 60 people."));
        assert!(!view.content.contains("<form") && !view.content.contains("<input"), "{}", view.content);
    }

    #[test]
    fn approval_view_shows_store_and_trusted_host_choice() {
        let store = Destination::Store(ProfileStore::Folder("/srv/tables".into()));
        let mut host = trusted_host_of("Uni Lab");
        let withheld = approval_view(&store, &host);
        let wants = "publish the table wards in trial, upload it to /srv/tables";
        assert_eq!(withheld.intent("/ui/t/describe", &[]).unwrap().wants, wants);
        assert!(withheld.content.contains("will not receive the key"));

        host.is_allowed = true;
        let allowed = approval_view(&store, &host);
        assert_eq!(
            allowed.intent("/ui/t/describe", &[]).unwrap().wants,
            format!("{wants}, and allow the trusted host of Uni Lab to read the data")
        );
        assert!(allowed.content.contains("No hardware protects the data"));
        assert!(allowed.content.contains("<code>/srv/tables</code>") && !allowed.content.contains("<input"));
    }
}
