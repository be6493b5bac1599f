//! Passes a table's file and description to [`tasks::data::provide`].
//!
//! The upload is part of the signed action, so a team portal authorises and logs it before the organisation's storage
//! credentials are used.

use std::sync::Arc;

use agent::Failure;
use client::Precondition;
use tabular::{Table, typed::KnownShapes};
use tasks::{
    data::{
        key_shapes::SharedShapes,
        provide::{self, Content, Destination, KnownExclusions, RecordedData, Request},
        services::KeyChoices,
        table::CheckedTable,
        tables::data_name,
    },
    error::{TaskError, usage},
};

use super::{delivery::UPLOAD_FAILED, problem::Problem};
use crate::{
    context::PageContext,
    error_page::{Refusal, Result},
    owner::{AgentOwner, failed, to_client_error},
    uploads::PendingUpload,
};

/// The owner's choices for a new version of a table.
#[derive(Debug)]
pub(super) struct NewVersion<'a> {
    pub(super) contract: &'a str,
    pub(super) name: &'a str,
    /// The destination that the page showed, even if the setting has changed since.
    pub(super) destination: &'a Destination,
    /// Whether the upload form agreed to delivery through the service's machine.
    pub(super) delivers: bool,
    pub(super) trusted_host: Option<bool>,
    /// Whether the owner has agreed that the service holds the key instead of its key service.
    pub(super) moves_key: bool,
    pub(super) read_at: Precondition,
}

impl NewVersion<'_> {
    /// Encrypts and uploads the file, stores its key and signs its description if that is new.
    ///
    /// # Errors
    /// Returns [`UPLOAD_FAILED`], or the error of a request to the service.
    pub(super) async fn sign(&self, table: CheckedTable, visit: &PageContext) -> Result<(), Failure> {
        let store = crate::provide::delivery::store(self.destination, &visit.site.agent);
        let store = &store.map_err(|why| to_client_error(why, UPLOAD_FAILED))?;
        let request = Request {
            contract: self.contract,
            name: self.name,
            is_named: true,
            store: store.clone(),
            delivers: (self.delivers && self.destination.is_service()).then_some(true),
            key: KeyChoices { trusted_host: self.trusted_host, in_service: self.moves_key, kek: None },
            job_outputs: None,
            is_replacing: false,
            read_at: self.read_at,
        };
        let explain = move |why| match why {
            TaskError::File { .. } => usage!(
                "The encrypted file did not reach {store}. Writing or reading failed: {why}. Check that the folder is \
                 mounted and writable, or choose another store."
            ),
            why => why,
        };
        let owner = &AgentOwner::reporting(&visit.site);
        let signing = visit.session.signed(|service| async move {
            let provided = provide::provide(request, Content::Table(Box::new(table)), &owner.on(&service)).await;
            provided.map(drop).map_err(|why| to_client_error(explain(why), UPLOAD_FAILED))
        });
        signing.await
    }
}

/// Applies the owner's earlier decision about hidden cells to a new file for the table `name`.
pub(super) async fn recall_hidden(visit: &PageContext, file: &PendingUpload, name: &str) -> Result<()> {
    if file.earlier_hidden.get().is_none() {
        let owner = AgentOwner::new(&visit.site.agent);
        let known = Box::pin(KnownExclusions::read(&file.contract, name, &owner.on(visit.service()))).await;
        let _ = file.earlier_hidden.set(known.map_err(failed)?.all.hidden);
    }
    Ok(())
}

/// Applies the remembered encoding to a new file for the table `name`, unless the owner or its description names one.
pub(super) async fn recall_encoding(
    visit: &PageContext,
    file: &Arc<PendingUpload>,
    name: &str,
    description: &Table,
) -> Result<()> {
    match (&file.fields.encoding, &description.encoding) {
        (Some(chosen), Some(described)) if chosen != described => {
            let why = format!(
                "The table's description specifies the encoding {described}. Save the file in that encoding, or as \
                 \"CSV UTF-8\" in Excel, and upload it without choosing an encoding. Only the command line can \
                 change a description's encoding."
            );
            return Err(Refusal::invalid("The table has another encoding.", why));
        }
        (None, None) if file.earlier_encoding.get().is_none() => {
            let owner = AgentOwner::new(&visit.site.agent);
            let recorded = Box::pin(RecordedData::read(&file.contract, name, &owner.on(visit.service()))).await;
            if let Some(granted) = recorded.map_err(failed)?.granted {
                let original = file.original();
                let encoding = granted.encoding_of(&original).await.map_err(failed)?;
                let _ = file.earlier_encoding.set(encoding);
            }
        }
        _ => {}
    }
    Ok(())
}

/// Returns what the IDs in an uploaded file are compared with.
pub(super) async fn known_shapes(visit: &PageContext, file: &PendingUpload, table: &Table) -> Result<KnownShapes> {
    let shared = SharedShapes::read(visit.service(), &file.contract).await?;
    Ok(shared.for_people(visit.session.member_id().unwrap_or_default(), data_name(table)))
}

/// Checks the rows of a file against a description.
pub(super) async fn check_file(
    visit: &PageContext,
    table: Table,
    file: &Arc<PendingUpload>,
    leaves_out: bool,
) -> Result<Result<CheckedTable, Problem>> {
    let known = known_shapes(visit, file, &table).await?;
    let checked = CheckedTable::new(table, file.original(), known, leaves_out).await;
    match checked.map_err(failed)? {
        Ok(table) => Ok(Ok(table)),
        Err(why) => Problem::from_file_error(why, &file.name).map(Err),
    }
}
