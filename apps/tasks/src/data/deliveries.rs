//! The files that are on their way to a trusted host's clean room, and the outputs that come back from it (D186).

use std::{fs::File, time::Duration};

use client::Service;
use crypto::streaming_aead::encrypted_length;
use protocol::{
    SecretId,
    delivery::{DeliveredFile, FileList},
};
use serde::{Deserialize, Serialize};

use crate::{
    jobs::{
        output::{OutputError, StoredArchive},
        runner_events,
    },
    voting::check::unless_refused,
};

/// Number of seconds for which a reader waits for an output, which is uploaded only after its run has been answered.
const OUTPUT_WAIT_SECONDS: usize = 10;

/// The slowest rate, in bytes per second, at which a clean room is expected to download the delivered files.
const DOWNLOAD_RATE: u64 = 10 << 20;

/// A clean room's report on the granted files that their owners send themselves.
#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingFiles {
    /// The names of the files that the clean room lacks.
    pub files: Vec<String>,
}

impl MissingFiles {
    /// The ID of the event that holds the report.
    pub const EVENT: &str = "data-missing";

    /// Returns the latest report, or an empty one.
    pub async fn reported(service: &Service, contract: &str) -> Self {
        runner_events(service, contract, Self::EVENT).await.pop().unwrap_or_default()
    }
}

/// A granted file that its owner must still send.
#[derive(Debug)]
pub(crate) struct UndeliveredFile {
    /// The owner's member ID.
    pub(crate) owner: String,
    pub(crate) name: String,
    /// Whether the file goes to the clean room's operator, and not to the service's machine.
    pub(crate) is_by_hand: bool,
}

/// The granted files for which a contract's clean room may be waiting.
#[derive(Debug, Default)]
pub(crate) struct Deliveries {
    pub(crate) undelivered: Vec<UndeliveredFile>,
    /// The seconds that a clean room may need to download the data on the service's machine.
    pub(crate) download_seconds: i64,
}

impl Deliveries {
    pub(crate) async fn read(service: &Service, contract: &str) -> client::Result<Self> {
        let (list, inputs, missing) = tokio::join!(
            Box::pin(service.connection().delivered_files(contract)),
            service.described_inputs(contract),
            Box::pin(MissingFiles::reported(service, contract))
        );
        // The store is on one node, whose outage must not hide the contract's other tasks.
        let list = list.ok().flatten();
        let files = list.iter().flat_map(|list| &list.files);
        let stored = files.filter(|listed| listed.is_stored && listed.file.secret_id.is_some());
        let bytes = stored.map(|listed| listed.file.size).fold(0, u64::saturating_add);
        let download_seconds = (bytes / DOWNLOAD_RATE).cast_signed();
        let unstored = unstored_files(list).into_iter();
        let unstored = unstored.map(|(owner, file)| UndeliveredFile { owner, name: file.name, is_by_hand: false });
        let unsent = unless_refused(inputs)?.into_iter().flatten().filter_map(|granted| {
            let name = granted.file.filter(|name| missing.files.contains(name))?;
            Some(UndeliveredFile { owner: granted.input.owner, name, is_by_hand: true })
        });
        Ok(Self { undelivered: unstored.chain(unsent).collect(), download_seconds })
    }
}

/// Returns the granted files that the service's machine has lost or not fully received, each with its owner's ID.
pub fn unstored_files(list: Option<FileList>) -> Vec<(String, DeliveredFile)> {
    let unstored = list.into_iter().flat_map(|list| list.files).filter(|listed| !listed.is_stored);
    let with_owner = |file: DeliveredFile| {
        let owner = SecretId::parse(file.secret_id.as_deref()?)?.owner.to_owned();
        Some((owner, file))
    };
    unstored.map(|listed| listed.file).filter_map(with_owner).collect()
}

/// Downloads a run's encrypted archive to a temporary file. Returns `None` if the service's machine does not have it.
pub async fn fetch_output(
    service: &Service,
    contract: &str,
    stored: &StoredArchive,
    progress: impl FnMut(u64) + Send,
) -> Result<Option<File>, OutputError> {
    let connection = service.connection();
    // The approved job fixes the size, so the host cannot fill the reader's disk.
    let is_wanted = |file: &DeliveredFile| {
        file.secret_id.is_none() && file.name == stored.file && file.size == encrypted_length(stored.size)
    };
    for _ in 0..OUTPUT_WAIT_SECONDS {
        let list = unless_refused(connection.delivered_files(contract).await)?;
        let Some(list) = list.flatten() else { break };
        if let Some(listed) = list.files.iter().find(|listed| listed.is_stored && is_wanted(&listed.file)) {
            let directory = tempfile::tempdir()?;
            let path = directory.path().join("archive");
            Box::pin(connection.download_file(contract, &listed.file, &path, progress)).await?;
            return Ok(Some(File::open(path)?));
        }
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
    Ok(None)
}
