//! The forms with which a member provides a data set to a contract, refreshes it and removes it.

pub(crate) mod delivery;
mod import;

use std::{io, sync::Arc};

use askama::{Template, filters::Safe};
use axum::{
    Extension,
    extract::{Multipart, Path, State},
    response::Response,
};
use client::{AccessWithdrawal, Service};
use http::StatusCode;
use tasks::{
    TextKind,
    agreement::purpose::Purpose,
    data::{
        column_check,
        data_sets::other_contracts_note,
        provide::{
            self, Content, CurrentData, Deleted, Delivery, Destination, Handling, PendingFiles, ProvidedData,
            Relocation, Removal, Request, Source, Wish,
        },
        services::KeyChoices,
        tables::REMOVAL_EFFECT,
    },
    error::TaskError,
    jobs::AffectedJob,
};

use crate::{
    FormPermission,
    context::PageContext,
    contract_tabs::Tab,
    error_page::{Refusal, Result, stop_if_blocked, user_message},
    file_download::download_file,
    form::{EmptyForm, Form},
    host_permission::HostPermission,
    owner::{AgentOwner, FAILED, failed},
    page::{PageLayout, Section, page, page_with, redirect_to, render},
    risks::deposit_notice,
    routes::Routes,
    state::Site,
    text::segment,
    text_pages::TextPages as _,
    uploads::{MAX_UPLOAD_BYTES, PendingUpload, PendingUploads, disk_refusal},
    user::{FormAction, FormSection, describe_signature},
};

const FOR_QUERIES: &str = "Queries can use this file only as a table. Add or replace it on the contract's Data \
     tab. To store the file as it is instead, tick the box below and choose the file again.";

pub(crate) fn routes() -> Routes {
    Routes::new()
        .upload("/ui/contracts/{id}/data", FormPermission::Keys, MAX_UPLOAD_BYTES, receive)
        .page("/ui/contracts/{id}/import/{file}", import::show)
        .form("/ui/contracts/{id}/import/{file}/look", FormPermission::Look, import::preview)
        .form("/ui/contracts/{id}/import/{file}/provide-table", FormPermission::Keys, import::sign)
        .page("/ui/contracts/{id}/data/{name}/file", encrypted_file)
        .form("/ui/contracts/{id}/data/{name}/remove-data", FormPermission::Keys, remove)
        .form("/ui/contracts/{id}/deliver", FormPermission::Keys, delivery::choose)
        .with_extension(PendingUploads::default())
}

#[derive(Template)]
#[template(path = "contracts/own_data.html")]
struct OwnDataSection<'a> {
    /// URL of the contract's page.
    address: String,
    form_token: &'a str,
    /// Each data set, with the jobs that a refresh would stop.
    data_sets: Vec<(ProvidedData, Vec<AffectedJob>)>,
    /// The names and encoded names of the member's other secrets, if this profile countersigns.
    other_keys: Vec<(&'a str, String)>,
    agent: &'a agent::Agent,
    removal_effect: &'static str,
    /// The other contracts that can use the member's data, which a removal does not reach.
    elsewhere: Option<String>,
}

impl OwnDataSection<'_> {
    fn is_delivered(&self, data: &ProvidedData) -> bool {
        delivery::is_delivered(data, self.agent)
    }
}

/// Renders the data sets that the member has provided from this machine. `secrets` are the contract's secret IDs.
pub(crate) async fn own_data(
    visit: &PageContext,
    contract: &str,
    secrets: &[String],
    offer: Option<&Delivery>,
) -> Result<FormSection> {
    let Some(me) = visit.session.member_id() else {
        return Ok(FormSection::default());
    };
    let pending = async {
        offer?;
        let owner = AgentOwner::new(&visit.site.agent);
        Box::pin(PendingFiles::read(contract, &owner.on(visit.service()))).await.ok()
    };
    let (provided, pending) = tokio::join!(data_sets(visit, contract), pending);
    let provided = provided?;
    let mut other_keys = Vec::new();
    // A successor inherits the locks, but no record of the files.
    if visit.service().countersigns(contract)? {
        let own = secrets.iter().filter_map(|id| id.strip_prefix(me)?.strip_prefix('_'));
        let others = own.filter(|name| provided.iter().all(|data| data.name != *name));
        other_keys.extend(others.map(|name| (name, segment(name))));
    }
    let mut listed = Vec::new();
    for data in provided {
        // A table for queries has its own page.
        if data.table.is_none() && secrets.contains(&format!("{me}_{}", data.name)) {
            let stopped = provide::pinned_jobs(contract, &data.name, visit.service()).await?;
            listed.push((data, stopped));
        }
    }
    let section = OwnDataSection {
        address: TextKind::Contract.address(contract),
        form_token: visit.site.form_token(),
        removal_effect: REMOVAL_EFFECT,
        elsewhere: if listed.is_empty() { None } else { other_contracts_note(visit.service(), contract).await },
        data_sets: listed,
        other_keys,
        agent: &visit.site.agent,
    };
    let remove = |name: &str| {
        let form = format!("{}/{}/remove-data", page_url(contract), segment(name));
        FormAction::from_label(form, &format!("remove {name}"))
    };
    let mut html = render(&section)?;
    let names = section.data_sets.iter().map(|(data, _)| data.name.as_str());
    let mut actions: Vec<FormAction> =
        names.chain(section.other_keys.iter().map(|(name, _)| *name)).map(remove).collect();
    if let Some(offer) = offer {
        let form = delivery::DeliverySection {
            address: format!("{}/deliver", section.address),
            form_token: section.form_token,
            is_agreed: offer.choice == Some(true),
            pending: pending.unwrap_or_default(),
        };
        html += &render(&form)?;
        actions.push(FormAction::new(form.address, "deliver the encrypted files through the service's machine"));
    }
    Ok(FormSection::new(html, actions))
}

#[derive(Template)]
#[template(path = "contracts/not_provided.html")]
struct NotProvidedPage<'a> {
    frame: PageLayout,
    contract: &'a str,
    /// URL of the contract's page.
    address: String,
    name: &'a str,
    problem: String,
    /// Whether a secret that was stored in another way has the name.
    is_taken: bool,
    column_warnings: Vec<String>,
    /// The jobs that the file would make runnable again.
    resumed: Vec<AffectedJob>,
    risks: Safe<String>,
    host: HostPermission,
    asks_delivery: bool,
}

async fn receive(
    visit: PageContext,
    Extension(files): Extension<PendingUploads>,
    Path(contract): Path<String>,
    form: Multipart,
) -> Result {
    // A removal during a long upload must not be undone by it.
    let receiving = files.receive(&visit.site, &contract, None, form);
    let (read_at, file) = tokio::join!(visit.service().precondition(&contract), receiving);
    let file = file.map_err(|why| why.with_next_step(page_url(&contract), "Choose another file"))?;
    let read_at = read_at.inspect_err(|_| files.remove(&file.id))?;
    file.first_read_at.get_or_init(|| read_at);
    let mut host = HostPermission::read(visit.service(), &contract).await?;
    let mut prepared = match host.choose_for_upload(&file.fields.host_choice) {
        Ok(()) => read_current(&visit, &file).await,
        Err(why) => Err(TaskError::usage(why)),
    };
    if let Ok((current, _)) = &prepared {
        host.keep_earlier(visit.service(), &contract, &current.name).await?;
    }
    match prepared.as_ref().map(|(_, handling)| *handling) {
        Ok(Handling::Table(Purpose::Jobs)) => return Ok(redirect_to(&import::url(&contract, &file.id))),
        Ok(Handling::Table(Purpose::Queries)) => prepared = Err(TaskError::usage(FOR_QUERIES)),
        Ok(Handling::Raw) if !file.fields.is_raw => {
            if let Some(why) = check(&file, |name, content| column_check::check_hidden_cells(name, content)).await? {
                let cure = "Save it as CSV, or tick the box below to store it as it is, and choose the file again";
                prepared = Err(TaskError::usage(format!("Nothing was stored, because {why}. {cure}.")));
            }
        }
        _ => {}
    }
    files.remove(&file.id);
    let mut is_taken = file.fields.is_replacing;
    let column_warnings = match prepared {
        Ok(_) => check(&file, |name, content| column_check::warnings(name, content)).await?,
        Err(_) => Vec::new(),
    };
    let resumed = match &prepared {
        Ok((current, _)) => resumed_jobs(&visit, &file, current).await?,
        Err(_) => Vec::new(),
    };
    let problem = match prepared {
        Ok(_) if !column_warnings.is_empty() && !file.fields.accepts_warnings => {
            "Correct the file or tick the box below, and then choose the file again.".to_owned()
        }
        Ok(_) if !resumed.is_empty() && !file.fields.accepts_warnings => {
            "Jobs could read this file without a new approval. To allow that, tick the box below and choose the file \
             again."
                .to_owned()
        }
        Ok((current, _)) => {
            match send(&visit, &file, &current, Content::Raw(source(&file)?), &host, file.fields.is_replacing).await {
                Ok(()) => return Ok(redirect_to(&provided_url(&current))),
                Err(why) => {
                    stop_if_blocked(&why, &contract)?;
                    is_taken |= why.code().as_deref() == Some(provide::NAME_TAKEN);
                    user_message(&why)
                }
            }
        }
        Err(why) => user_message(&failed(why).into()),
    };
    let page = NotProvidedPage {
        frame: visit.frame(Section::Contracts),
        contract: &contract,
        address: TextKind::Contract.address(&contract),
        name: &file.fields.data_name,
        problem,
        is_taken,
        column_warnings,
        resumed,
        risks: deposit_notice(&visit, &contract).await?,
        host,
        asks_delivery: delivery::is_undecided(delivery::offered(&visit, &contract).await.ok().flatten().as_ref()),
    };
    Ok(page_with(StatusCode::UNPROCESSABLE_ENTITY, &page))
}

async fn resumed_jobs(visit: &PageContext, file: &PendingUpload, current: &CurrentData) -> Result<Vec<AffectedJob>> {
    let content = Content::Raw(source(file)?);
    let affected = current.affected_jobs(&content, visit.service(), &visit.site.notices.reporter()).await;
    let affected = affected.map_err(failed)?;
    Ok(affected.into_iter().filter(AffectedJob::is_resumed).collect())
}

/// Calls `inspect` with the file's name and content, on a thread that can block.
async fn check<T: Send + 'static>(file: &Arc<PendingUpload>, inspect: fn(&str, &mut dyn io::Read) -> T) -> Result<T> {
    let file = Arc::clone(file);
    let check = move || Ok(inspect(&file.name, &mut file.open()?));
    let checked = tokio::task::spawn_blocking(check).await;
    checked.unwrap_or_else(|why| Err(io::Error::other(why))).map_err(|why| disk_refusal(&why))
}

fn source(file: &PendingUpload) -> Result<Source> {
    let content = file.open().map_err(|why| disk_refusal(&why))?;
    Ok(Source::Stream(Box::new(content), file.name.clone()))
}

/// Returns the state of the data set for which a file is meant, and how the file is to be read.
async fn read_current(visit: &PageContext, file: &Arc<PendingUpload>) -> Result<(CurrentData, Handling), TaskError> {
    provide::check_content(file.open()?, &file.name)?;
    let name = provide::data_name(&file.name, Some(file.fields.data_name.trim()).filter(|name| !name.is_empty()))?;
    let owner = AgentOwner::new(&visit.site.agent);
    let mut current = CurrentData::read(&file.contract, &name, &owner.on(visit.service())).await?;
    current.read_at = *file.first_read_at.get_or_init(|| current.read_at);
    let is_table = file.original().is_table();
    // The form has a checkbox for raw files, and shows every import before it is signed.
    let wish = match current.purpose {
        _ if file.fields.is_raw => Wish::Raw,
        Some(_) if is_table => Wish::Table,
        _ => Wish::Default,
    };
    let handling = current.handling(wish, is_table)?;
    Ok((current, handling))
}

/// The upload is part of the signed action, so a team portal authorises and logs it before the organisation's storage
/// credentials are used.
async fn send(
    visit: &PageContext,
    file: &PendingUpload,
    current: &CurrentData,
    content: Content,
    host: &HostPermission,
    is_replacing: bool,
) -> Result<(), agent::Failure> {
    let owner = &AgentOwner::reporting(&visit.site);
    let CurrentData { contract, name, .. } = current;
    let offer = delivery::answered(visit, contract, file.fields.delivers).await?.filter(|_| !content.has_parts());
    let relocation = if is_replacing { Relocation::Always } else { Relocation::Never };
    let destination =
        Box::pin(Destination::plan((contract, name), offer, relocation, &owner.on(visit.service()))).await;
    let destination = destination.map_err(failed)?;
    let store = delivery::store(&destination, &visit.site.agent).map_err(failed)?;
    let delivery = if destination.is_service() { delivery::INTENT_SUFFIX } else { "" };
    describe_signature(&format!(
        "provide the data set {name} to {contract}, store it in {store}{delivery}{}",
        host.intent_suffix()
    ));
    host.declare(visit.service(), contract, name).await?;
    let request = Request {
        contract,
        name,
        is_named: !file.fields.data_name.trim().is_empty(),
        store,
        delivers: (file.fields.delivers && destination.is_service()).then_some(true),
        key: KeyChoices { trusted_host: host.choice(), ..KeyChoices::default() },
        job_outputs: None,
        is_replacing,
        read_at: current.read_at,
    };
    visit
        .session
        .signed(|service| async move {
            provide::provide(request, content, &owner.on(&service)).await.map(drop).map_err(failed)
        })
        .await
}

async fn remove(
    State(site): State<Site>,
    Path((contract, name)): Path<(String, String)>,
    _: Form<EmptyForm>,
) -> Result {
    let (contract, name) = (contract.as_str(), name.as_str());
    let owner = AgentOwner::reporting(&site);
    describe_signature(&format!("remove the data set {name} from {contract}"));
    if let Some(guard) = site.signing_guard() {
        guard.before().await?;
    }
    if let Some((profiles, profile)) = site.agent.profile()
        && let Err(why) = provide::destroy_keys(&profiles, &profile, contract, name)
    {
        tracing::warn!(%why, "could not destroy the data's keys");
    }
    let removal = |service: Arc<Service>| async move {
        let owner = owner.on(&service);
        let removed = async { Removal::plan(contract, name, &owner).await?.run().await };
        removed.await.map_err(failed)
    };
    match async { site.session().await?.signed(removal).await }.await {
        Ok(deleted) => Ok(after_removal(deleted, &format!("{}?removed={}", page_url(contract), segment(name)))),
        Err(why) => {
            if why.code().as_deref() != Some(FAILED) {
                // The host may have blocked a read before the profile kept the withdrawal.
                site.withdraw(contract, &[AccessWithdrawal::secret(contract, name)]).await?;
            }
            Err(why.into())
        }
    }
}

#[derive(Template)]
#[template(path = "contracts/versions_kept.html")]
struct VersionsKeptPage<'a> {
    frame: PageLayout,
    warning: String,
    address: &'a str,
}

/// Leads to the page at `address`, by way of a warning if the store keeps the deleted files.
pub(crate) fn after_removal(deleted: Deleted, address: &str) -> Response {
    match deleted.warning() {
        Some(warning) => page(&VersionsKeptPage { frame: PageLayout::with_navigation(), warning, address }),
        None => redirect_to(address),
    }
}

async fn encrypted_file(visit: PageContext, Path((contract, name)): Path<(String, String)>) -> Result {
    let data = data_sets(&visit, &contract).await?.into_iter().find(|data| data.name == name);
    let (path, object) = data.and_then(|data| Some((data.local_file()?, data.object))).ok_or_else(|| {
        Refusal::not_found("File not found.", "The encrypted file for this data set is not stored on this machine.")
    })?;
    download_file(&path, &object)
}

/// Returns the table of which a dated file looks like a new version. This is only a hint, so a failure is ignored.
pub(crate) async fn table_to_refresh(visit: &PageContext, file: &PendingUpload, name: &str) -> Option<String> {
    let owner = AgentOwner::new(&visit.site.agent);
    provide::table_to_refresh(&file.contract, &file.name, name, &owner.on(visit.service())).await.ok()?
}

async fn data_sets(visit: &PageContext, contract: &str) -> client::Result<Vec<ProvidedData>> {
    provide::provided(contract, &AgentOwner::new(&visit.site.agent).on(visit.service())).await.map_err(failed)
}

fn provided_url(current: &CurrentData) -> String {
    format!("{}?provided={}", page_url(&current.contract), segment(&current.name))
}

fn page_url(contract: &str) -> String {
    Tab::Data.url(contract)
}
