//! Where a table's encrypted file goes, and where its current file is.

use agent::Agent;
use client::ClientError;
use protocol::owner_access::OwnGrant;
use tasks::data::{
    owner_store::ProfileStore,
    provide::{Destination, ProvidedData, RecordedData, Relocation},
};

use crate::{
    context::PageContext,
    owner::{AgentOwner, failed},
    provide::delivery::{INTENT_SUFFIX, answered, is_delivered},
};

/// The error code of a file that did not reach the owner's store.
pub(super) const UPLOAD_FAILED: &str = "TableUploadFailed";

/// Returns where the profile's settings send a new file, whatever the contract. It reads the current setting.
pub(super) fn for_profile(visit: &PageContext) -> Destination {
    Destination::for_new_data(None, &AgentOwner::new(&visit.site.agent).on(visit.service()))
}

/// Returns the destination of a new table's file. `delivers` is the upload form's box.
pub(super) async fn for_new_table(visit: &PageContext, contract: &str, delivers: bool) -> client::Result<Destination> {
    let offer = answered(visit, contract, delivers).await?;
    Ok(Destination::for_new_data(offer, &AgentOwner::new(&visit.site.agent).on(visit.service())))
}

/// Returns the destination of an existing table's next file.
pub(super) async fn for_table(visit: &PageContext, contract: &str, name: &str) -> client::Result<Destination> {
    let offer = answered(visit, contract, false).await?;
    let owner = AgentOwner::new(&visit.site.agent);
    let owner = owner.on(visit.service());
    Box::pin(Destination::plan((contract, name), offer, Relocation::FromFolder, &owner)).await.map_err(failed)
}

/// Returns the words that extend a description of a signature, such as `publish the table`, with the upload.
pub(super) fn intent_suffix(destination: &Destination) -> String {
    match destination {
        Destination::Store(store) => format!(", upload it to {store}"),
        Destination::Service(_) => INTENT_SUFFIX.to_owned(),
        _ => String::new(),
    }
}

/// The location of a table's current file, as its owner sees it. Times are in seconds since the Unix epoch.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum FileStatus {
    /// Clean rooms read the file from the folder in which it was encrypted.
    InSharedFolder { time: i64 },
    /// The file was uploaded to `address`.
    Uploaded { time: i64, address: String },
    /// The file goes through the service's machine.
    ThroughService { time: i64 },
    /// The grant specifies a file that was not uploaded from this machine.
    GrantedElsewhere { file: String },
    /// The owner is responsible for delivering the file.
    DeliveredByOwner { time: i64, file: String },
}

impl FileStatus {
    /// Returns the location of a table's current file, or `None` if it is unknown. `grant` describes the current grant,
    /// which the owner may have replaced from another machine.
    pub(super) fn new(recorded: Option<&ProvidedData>, grant: &OwnGrant, agent: &Agent) -> Option<Self> {
        let is_granted = |data: &&ProvidedData| {
            let named = matches!(data.store, ProfileStore::Remote(_)).then_some(&data.object);
            let has_key_service = data.table.as_ref().map(|table| table.has_key_service);
            grant.file.as_ref() == named && has_key_service == Some(grant.has_key_service)
        };
        let Some(data) = recorded.filter(is_granted) else {
            return grant.file.clone().map(|file| Self::GrantedElsewhere { file });
        };
        let time = data.time();
        Some(match &data.store {
            ProfileStore::Folder(folder) if agent.data_store() == Some(folder) => Self::InSharedFolder { time },
            _ if is_delivered_by_owner(data, agent) => Self::DeliveredByOwner { time, file: data.file_name() },
            _ if is_delivered(data, agent) => Self::ThroughService { time },
            _ => Self::Uploaded { time, address: data.address() },
        })
    }
}

/// Returns whether the file is in the agent's own folder, which no clean room reads.
pub(super) fn is_delivered_by_owner(data: &ProvidedData, agent: &Agent) -> bool {
    agent.page_files().is_ok_and(|own| data.store == ProfileStore::Folder(own))
}

/// Returns what this machine has recorded about the member's table `name`.
pub(super) async fn recorded(visit: &PageContext, contract: &str, name: &str) -> Result<RecordedData, ClientError> {
    let owner = AgentOwner::new(&visit.site.agent);
    let read = RecordedData::read(contract, name, &owner.on(visit.service())).await;
    read.map_err(failed)
}

#[cfg(test)]
mod tests {
    use agent::Settings;
    use owner_services::{Store, StoreOptions};
    use serde_json::json;

    use super::*;

    #[tokio::test]
    async fn status_follows_the_grant_in_the_service() {
        let directory = tempfile::tempdir().unwrap();
        let agent = Agent::open(Settings::new(directory.path().join("agent"))).await.unwrap();
        let status = |store: &ProfileStore, has_key_service, file: Option<&str>| {
            let data = json!({
                "name": "patients", "store": store, "object": "patients.1.age", "parts": [], "source": "", "number": 7000,
                "table": {"sharesKey": false, "hasKeyService": false},
            });
            let grant = OwnGrant { name: "patients".into(), has_key_service, file: file.map(str::to_owned) };
            FileStatus::new(Some(&serde_json::from_value(data).unwrap()), &grant, &agent)
        };
        let own = crate::provide::delivery::store(&Destination::ByHand, &agent).unwrap();
        assert_eq!(
            status(&own, false, None),
            Some(FileStatus::DeliveredByOwner { time: 7, file: "patients.1.age".into() })
        );
        assert_eq!(status(&own, true, None), None);

        let remote = Store::from_url("https://data.ada.example/tables", &StoreOptions::default()).unwrap();
        let remote = ProfileStore::Remote(remote);
        let address = "https://data.ada.example/tables/patients.1.age".to_owned();
        let uploaded = FileStatus::Uploaded { time: 7, address };
        assert_eq!(status(&remote, false, Some("patients.1.age")), Some(uploaded));
        assert_eq!(status(&remote, false, None), None);
        let file = "patients.age".to_owned();
        assert_eq!(status(&remote, false, Some(&file)), Some(FileStatus::GrantedElsewhere { file }));
    }
}
