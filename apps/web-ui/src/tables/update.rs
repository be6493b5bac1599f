//! The forms that replace a table's data and withdraw a table.

use std::sync::Arc;

use axum::{
    Extension,
    extract::{FromRequestParts as _, Multipart, Path, State},
};
use client::Precondition;
use futures_util::future::join;
use http::request::Parts;
use serde::Deserialize;
use tasks::{
    data::{
        provide::{Deleted, Destination, delete_withdrawn},
        table::report_undescribed,
        tables::{TableState, data_name, withdrawals},
    },
    error::TaskError,
};

use super::{
    LoadedTable, delivery,
    owner_view::needs_new_key,
    problem::Problem,
    sign::{NewVersion, check_file, recall_encoding, recall_hidden},
    table_url,
    wider::form_url,
};
use crate::{
    context::PageContext,
    error_page::{Result, stop_if_blocked, user_message},
    form::Form,
    host_permission::HostPermission,
    owner::{AgentOwner, failed},
    page::redirect_to,
    provide::after_removal,
    state::Site,
    uploads::{PendingUpload, PendingUploads},
};

/// Replaces a table's data with a newer file that has the same description. This also restores a withdrawn table.
pub(super) async fn replace(
    visit: PageContext,
    Extension(files): Extension<PendingUploads>,
    Path((contract, name)): Path<(String, String)>,
    form: Multipart,
) -> Result {
    let (file, found) =
        join(files.receive(&visit.site, &contract, Some(&name), form), LoadedTable::read_own(&visit, &contract, &name))
            .await;
    let file = file.map_err(|why| why.with_next_step(table_url(&contract, &name), "Choose another file"))?;
    let found = found.inspect_err(|_| files.remove(&file.id))?;
    use_file(&visit, &files, &found, &file, file.fields.read_at).await
}

#[derive(Debug, Deserialize)]
pub(super) struct RetryFields {
    /// ID of the pending upload.
    file: String,
    read_at: Precondition,
}

/// Repeats a replacement that failed, with the file that the browser has already sent.
pub(super) async fn retry(
    visit: PageContext,
    Extension(files): Extension<PendingUploads>,
    Path((contract, name)): Path<(String, String)>,
    Form(fields): Form<RetryFields>,
) -> Result {
    let found = LoadedTable::read_own(&visit, &contract, &name).await?;
    let file = files.get(&contract, Some(&name), &fields.file);
    let file = file.map_err(|why| why.with_next_step(table_url(&contract, &name), "Back to the table"))?;
    use_file(&visit, &files, &found, &file, Some(fields.read_at)).await
}

/// Makes `file` the table's current version. The file stays available for a retry unless it is unsuitable.
async fn use_file(
    visit: &PageContext,
    files: &PendingUploads,
    found: &LoadedTable,
    file: &Arc<PendingUpload>,
    read_at: Option<Precondition>,
) -> Result {
    let (contract, name) = (file.contract.as_str(), found.0.name.as_str());
    let attempt = file.begin_attempt();
    let reject = |problem: Problem| {
        files.remove(&file.id);
        found.page(visit, files, contract, Some(problem), None)
    };
    let mut host = HostPermission::read(visit.service(), contract).await?;
    if let Err(why) = host.choose(&file.fields.host_choice) {
        return reject(Problem::new(why)).await;
    }

    host.keep_earlier(visit.service(), contract, name).await?;
    recall_hidden(visit, file, name).await?;
    recall_encoding(visit, file, name, &found.0.table).await.inspect_err(|_| files.remove(&file.id))?;
    let changing = files.changing.lock().await;
    let mut table = match check_file(visit, found.0.table.clone(), file, file.fields.leaves_out).await? {
        Ok(table) => table,
        Err(problem) if problem.has_only_questions() && found.0.state.has_consent() => {
            return Ok(redirect_to(&form_url(contract, name, &file.id)));
        }
        Err(problem) => return reject(problem).await,
    };
    let destination = delivery::for_table(visit, contract, name).await?;
    let is_by_hand = matches!(destination, Destination::ByHand);
    table.keeps_key =
        is_by_hand && !file.fields.rotates_key && found.0.state == TableState::Available && !needs_new_key(visit, name);
    // Giving consent requires a different role and possibly a second approver, so the portal has a separate form for it.
    table.gives_consent = !found.0.state.has_consent() && crate::user::current_user().is_none();
    let report = table.report.clone();
    crate::user::describe_signature(&format!(
        "replace the file of the table {name} in {contract}{}{}",
        delivery::intent_suffix(&destination),
        host.intent_suffix()
    ));
    host.declare(visit.service(), contract, name).await?;
    let new = NewVersion {
        contract,
        name,
        destination: &destination,
        delivers: false,
        trusted_host: host.choice(),
        moves_key: file.fields.moves_key,
        read_at: read_at.unwrap_or(found.1),
    };
    let failure = new.sign(table, visit).await.err();
    let problem = failure.as_ref().map(user_message);
    if problem.is_none() {
        files.remove_replacements(contract, name);
        report_undescribed(&found.0.table, &file.original(), &visit.site.notices.reporter()).await;
    }
    attempt.end(problem.clone());
    drop(changing);
    if let Some(why) = &failure {
        stop_if_blocked(why, contract)?;
    }
    let report = problem.is_none().then_some(&report);
    let found = LoadedTable::read(visit, contract, name).await?;
    found.page(visit, files, contract, problem.map(Problem::new), report).await
}

#[derive(Debug, Deserialize)]
pub(super) struct WithdrawalFields {
    /// The name of the table's key, as the table's page has read it.
    key: Option<String>,
}

/// Withdraws a table, along with its key and its encrypted files.
pub(super) async fn take_back(
    State(site): State<Site>,
    mut request: Parts,
    Extension(files): Extension<PendingUploads>,
    Path((contract, name)): Path<(String, String)>,
    Form(fields): Form<WithdrawalFields>,
) -> Result {
    // The withdrawal must wait neither for a read, which the host could block, nor for an upload in progress, whose
    // precondition it invalidates.
    let key = fields.key.as_deref().unwrap_or(&name);
    site.withdraw(&contract, &withdrawals(&contract, &name, key)).await?;
    files.remove_replacements(&contract, &name);
    let visit = PageContext::from_request_parts(&mut request, &site).await?;
    let found = LoadedTable::read(&visit, &contract, &name).await?;
    let data = data_name(&found.0.table);
    if data != key {
        site.withdraw(&contract, &withdrawals(&contract, &name, data)).await?;
    }
    let _one = files.changing.lock().await;
    let owner = AgentOwner::new(&site.agent);
    let deleted = match delete_withdrawn(&contract, &name, &owner.on(visit.service())).await {
        Ok(deleted) => deleted,
        // The table's page lists the files that remain.
        Err(why) if matches!(why.kind(), TaskError::Done { .. }) => Deleted::default(),
        Err(why) => return Err(failed(why).into()),
    };
    Ok(after_removal(deleted, &table_url(&contract, &name)))
}
