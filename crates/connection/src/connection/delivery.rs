//! Transfers to and from the service's file store, which one of its nodes keeps (D185).

use std::{
    fs::{self, File},
    io::{Read as _, Seek as _, SeekFrom, Write as _},
    path::Path,
    time::Duration,
};

use bytes::Bytes;
use crypto::{SigningKey, issue};
use http::Method;
use protocol::{
    codes,
    delivery::{CHUNK_BYTES, DeliveredFile, FileList},
};
use serde::Deserialize;
use tokio::time::{Instant, sleep};

use super::{Connection, Exchange};
use crate::{
    Answer, Body, ClientError, Identity, Result,
    discovery::{DISCOVERY_TIMEOUT, NODES_PATH, NetworkNodes},
    endpoint::NodeRequest,
    files::{self, io_error},
    path,
};

/// Maximum time for which a transfer waits for a node that is down, busy or accepting nothing.
const PATIENCE: Duration = Duration::from_secs(60);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

#[derive(Deserialize)]
struct UploadProgress {
    received: u64,
}

impl Connection {
    /// Creates a connection to the same nodes that presents the key of a trusted host's operator.
    ///
    /// # Errors
    /// See [`Self::new`].
    pub fn for_operator(&self, key: SigningKey) -> Result<Self> {
        // The node uses only the certificate's key.
        let validity = issue::Validity { from: time::OffsetDateTime::now_utc().unix_timestamp(), days: 1 };
        self.with_other_identity(Some(Identity::new(issue::self_signed(&key, "operator", &[], validity)?, key)?))
    }

    /// Lists the files that a contract's grants name, and its outputs in the store. Returns `None` if no node has a store.
    ///
    /// # Errors
    /// 403 unless the caller is a party or an operator of the contract.
    pub async fn delivered_files(&self, contract: &str) -> Result<Option<FileList>> {
        let path = format!("{}/files", path::contract(contract)?);
        let list: FileList = match self.ask_store(&path, None).await {
            Err(why) if lacks_store(&why) => return Ok(None),
            answer => answer?.json("the files")?,
        };
        if list.files.iter().all(|listed| listed.file.is_valid()) {
            return Ok(Some(list));
        }
        Err(ClientError::malformed("the files", "a name or digest is invalid"))
    }

    /// Uploads the part of `file` that the store lacks. `progress` receives the number of bytes that the store has.
    ///
    /// # Errors
    /// 400 `FileDigestMismatch`, 403, 404 `FileStoreDisabled`, 409 `FileNotNamed` or 507 `FileStoreFull`.
    pub async fn upload_file(
        &self,
        contract: &str,
        file: &DeliveredFile,
        from: &Path,
        mut progress: impl FnMut(u64) + Send,
    ) -> Result<()> {
        let mut source = File::open(from).map_err(io_error(from))?;
        // If the store already has the first chunk, its response says where to continue.
        let mut offset = 0;
        let mut advanced = Instant::now();
        loop {
            let mut chunk = Vec::new();
            let mut part = (&source).take(CHUNK_BYTES.min(file.size - offset));
            if part.read_to_end(&mut chunk).map_err(io_error(from))? == 0 && offset < file.size {
                return Err(io_error(from)(std::io::ErrorKind::UnexpectedEof.into()));
            }
            let answer = self.transfer(contract, file, offset, Some(chunk.into())).await?;
            let UploadProgress { received } = answer.json("the upload's progress")?;
            progress(received.min(file.size));
            if received >= file.size {
                return Ok(());
            }
            if received != offset {
                advanced = Instant::now();
            } else if advanced.elapsed() > 2 * PATIENCE {
                return Err(ClientError::malformed("the upload's progress", "the node accepts no more bytes"));
            }
            offset = source.seek(SeekFrom::Start(received)).map_err(io_error(from))?;
        }
    }

    /// Downloads `file` to a hidden file beside `to`, which a later call continues, and renames it once its digest has been
    /// checked. `progress` receives the number of bytes on this machine.
    ///
    /// # Errors
    /// 403, 404 `FileNotStored` or `FileStoreDisabled`, 409 `FileNotNamed`, or [`ClientError::Malformed`] for other bytes.
    pub async fn download_file(
        &self,
        contract: &str,
        file: &DeliveredFile,
        to: &Path,
        mut progress: impl FnMut(u64) + Send,
    ) -> Result<()> {
        let path = to.with_file_name(format!(".{}.part", path::segment("digest", &file.sha256)?));
        let mut partial = File::options().append(true).create(true).open(&path).map_err(io_error(&path))?;
        partial.try_lock().map_err(|why| io_error(&path)(why.into()))?;
        let mut length = partial.metadata().map_err(io_error(&path))?.len();
        while length < file.size {
            let chunk = self.transfer(contract, file, length, None).await.inspect_err(|_| {
                if length == 0 {
                    // The transfer's error matters more than an empty file.
                    let _ = files::remove(&path);
                }
            })?;
            if chunk.body.is_empty() {
                break;
            }
            partial.write_all(&chunk.body).map_err(io_error(&path))?;
            length += chunk.body.len() as u64;
            progress(length.min(file.size));
        }
        let checked = path.clone();
        let checking = tokio::task::spawn_blocking(move || {
            partial.sync_all()?;
            crypto::sha256_of(File::open(checked)?).map(hex::encode)
        });
        if checking.await.unwrap_or_else(|why| Err(why.into())).map_err(io_error(&path))? != file.sha256 {
            files::remove(&path)?;
            return Err(ClientError::malformed("the file", format!("{} has the wrong digest", file.name)));
        }
        fs::rename(path, to).map_err(io_error(to))
    }

    /// Uploads or downloads one chunk, and repeats the request while the node is unavailable.
    async fn transfer(&self, contract: &str, file: &DeliveredFile, offset: u64, sent: Option<Bytes>) -> Result<Answer> {
        let query = path::query(&[("secret", file.secret_id.as_deref()), ("sha256", Some(file.sha256.as_str()))])?;
        let contract = path::contract(contract)?;
        let name = path::segment("file", &file.name)?;
        let path = format!("{contract}/files/{name}{query}&size={}&offset={offset}", file.size);
        let deadline = Instant::now() + PATIENCE;
        loop {
            match self.ask_store(&path, sent.clone()).await {
                Err(why) if why.is_transient() && Instant::now() < deadline => sleep(RETRY_PAUSE).await,
                outcome => return outcome,
            }
        }
    }

    /// Sends a request to the node that has the store. The service's name may lead only to other nodes (D192).
    fn ask_store<'a>(&'a self, path: &'a str, content: Option<Bytes>) -> Exchange<'a> {
        Box::pin(async move {
            let outcome = self.ask_known_nodes(path, content.clone()).await;
            if outcome.as_ref().is_err_and(lacks_store) && self.learn_own_addresses().await.is_some() {
                return self.ask_known_nodes(path, content).await;
            }
            outcome
        })
    }

    /// Learns the addresses of a cluster's nodes, but only if a new one responds, because they may be private.
    async fn learn_own_addresses(&self) -> Option<()> {
        let nodes: NetworkNodes = self.get(NODES_PATH).await.ok()?.json(NODES_PATH).ok()?;
        let urls = nodes.own_urls();
        let probe =
            NodeRequest { timeout: Some(DISCOVERY_TIMEOUT), ..self.request(Method::GET, NODES_PATH, Body::Empty) };
        for url in &urls {
            if urls.len() > 1 && self.index_of(url).is_none() {
                let endpoint = self.failover_endpoint(url).ok()?;
                if endpoint.send(&probe).await.is_ok() {
                    self.update_published_urls(&urls);
                    return Some(());
                }
            }
        }
        None
    }

    /// Tries each node until one has a store. A node that is down might have it, so its error takes precedence.
    fn ask_known_nodes<'a>(&'a self, path: &'a str, content: Option<Bytes>) -> Exchange<'a> {
        Box::pin(async move {
            let method = if content.is_some() { Method::PUT } else { Method::GET };
            self.scope.check(&method, path)?;
            let request = NodeRequest { content, ..self.request(method, path, Body::Empty) };
            let mut failure = None;
            for index in self.failover_order() {
                let endpoint = self.endpoint(index);
                let answer = match endpoint.send(&request).await {
                    Ok(response) => self.read_answer(endpoint, response, path).await.and_then(Answer::success),
                    Err(unsent) => Err(unsent.error),
                };
                match answer {
                    Err(why) if lacks_store(&why) => failure = failure.or(Some(why)),
                    Err(why) if why.is_transient() || why.code().is_none() => failure = Some(why),
                    answer => return answer.inspect(|_| self.record_responder(index)),
                }
            }
            Err(failure.unwrap_or_else(|| ClientError::malformed("the nodes' addresses", "there are none")))
        })
    }
}

/// Nodes of earlier versions do not know the routes.
fn lacks_store(error: &ClientError) -> bool {
    matches!(error.code(), Some(codes::FILE_STORE_DISABLED | codes::RESOURCE_NOT_FOUND))
}
