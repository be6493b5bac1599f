//! Snapshots and ledger chunks for backups, with the paths, redirects and headers of CCF.
//!
//! Names in requests are parsed, and files are opened under the name of the parsed value.

mod headers;
mod transfer;

use std::{
    fs::File,
    io::ErrorKind,
    path::{Path, PathBuf},
    str::FromStr,
};

use handler::{ApiError, Body, Input, Output, Result};
use ledger::{
    LedgerError,
    chunk::{ChunkName, ChunkReader},
    files,
    snapshot::SnapshotName,
};

use self::transfer::Source;
use crate::{
    api::context::{NodeContext, not_found},
    config::OperatorFeature,
    server::http::{HttpRequest, HttpResponse, respond},
};
use headers::Conditions;
pub(crate) use transfer::{DOWNLOADS, Downloads};

/// The header with the name of a chunk.
const CHUNK_NAME: &str = "x-ms-ccf-ledger-chunk-name";

/// The header with the name of a snapshot.
const SNAPSHOT_NAME: &str = "x-ms-ccf-snapshot-name";

/// The suffix of the name for the committed transactions of a chunk that is being written.
const PREFIX_SUFFIX: &str = ".committed_prefix";

const PERMANENT: u16 = 308;

/// For the chunk that is being written, which has another name soon.
const TEMPORARY: u16 = 307;

/// The endpoints that serve files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FileEndpoint {
    /// `/node/snapshot?since=`
    LatestSnapshot,
    /// `/node/snapshot/{snapshot_name}`
    Snapshot,
    /// `/node/ledger_chunk?since=&include_committed_prefix=`
    FindChunk,
    /// `/node/ledger_chunk/{chunk_name}`
    Chunk,
    /// `/node/ledger_chunk/committed_prefix/{chunk_name}`
    ChunkPrefix,
}

impl FileEndpoint {
    /// Returns the setting that opens the endpoint to callers who are no members.
    pub(crate) const fn feature(self) -> OperatorFeature {
        match self {
            Self::LatestSnapshot | Self::Snapshot => OperatorFeature::SnapshotRead,
            Self::FindChunk | Self::Chunk | Self::ChunkPrefix => OperatorFeature::LedgerChunkRead,
        }
    }

    /// Returns whether the response is a file, not a redirect to one.
    fn has_content(self) -> bool {
        !matches!(self, Self::LatestSnapshot | Self::FindChunk)
    }
}

/// Answers a request for a file, or for the name of one. `caller` is the id of a member, or empty.
pub(crate) async fn file(
    context: &NodeContext,
    endpoint: FileEndpoint,
    caller: &str,
    input: Input,
    request: &HttpRequest,
) -> Result<HttpResponse> {
    let config = &context.service.node().config;
    let permit = if endpoint.has_content() {
        Some(context.downloads.admit(caller)?)
    } else {
        None
    };
    let conditions = Conditions::of(&request.method, &request.headers);
    let directories = Directories {
        ledger: config.ledger.directory.clone(),
        snapshots: config.snapshots.directory.clone(),
        committed: input.committed.seqno,
        chunks: chunk_path(request.uri.path()),
    };
    let find = move || match directories.find(endpoint, &input)? {
        Found::Name { status, path } => Ok(Found::Name { status, path }),
        Found::File(source) => conditions.apply(source).map(Found::File),
    };
    match context.service.read_files(find).await?? {
        Found::File(transfer) => Ok(transfer.respond(permit)),
        Found::Name { status, path } => {
            let interfaces = &config.network.rpc_interfaces;
            let own = interfaces
                .iter()
                .find(|interface| interface.name == request.peer.interface.name);
            let address = own.map_or("", |interface| interface.address.published.as_str());
            let mut output = Output::new(status, Body::Empty);
            if status == TEMPORARY {
                output = output.with_header("cache-control", "no-store");
            }
            Ok(respond(
                output.with_header("location", format!("https://{address}/node/{path}")),
                None,
            ))
        }
    }
}

/// The result of looking for a file.
enum Found<F> {
    /// Its path after `/node/`, for a redirect.
    Name { status: u16, path: String },
    /// Its content.
    File(F),
}

/// The directories of the node, and its last committed transaction.
struct Directories {
    ledger: PathBuf,
    snapshots: PathBuf,
    committed: u64,
    /// The path of chunks after `/node/`, for redirects.
    chunks: &'static str,
}

/// Returns the path of chunks as a request spells it: CCF has used a hyphen until 7.0.
fn chunk_path(path: &str) -> &'static str {
    if path.starts_with("/node/ledger-chunk") {
        "ledger-chunk"
    } else {
        "ledger_chunk"
    }
}

impl Directories {
    fn find(&self, endpoint: FileEndpoint, input: &Input) -> Result<Found<Source>> {
        match endpoint {
            FileEndpoint::LatestSnapshot => self.latest_snapshot(number(input, "since")?.unwrap_or_default()),
            FileEndpoint::Snapshot => self.snapshot(input.param("snapshot_name")),
            FileEndpoint::FindChunk => {
                let missing = || wrong_query("Missing required query parameter 'since'".into());
                let since = number(input, "since")?.ok_or_else(missing)?;
                self.find_chunk(since, flag(input, "include_committed_prefix")?)
            }
            FileEndpoint::Chunk => self.chunk(input.param("chunk_name")),
            FileEndpoint::ChunkPrefix => self.chunk_prefix(input.param("chunk_name")),
        }
    }

    fn latest_snapshot(&self, since: u64) -> Result<Found<Source>> {
        let snapshots = match files::snapshots(&self.snapshots) {
            // The directory is created with the first snapshot.
            Err(LedgerError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => Vec::new(),
            snapshots => snapshots.map_err(|why| unreadable(&self.snapshots, &why))?,
        };
        let latest = snapshots
            .into_iter()
            .rev()
            .find(|name| name.committed && name.seqno > since);
        let latest = latest.ok_or_else(|| not_found(format!("This node has no committed snapshots since {since}")))?;
        Ok(Found::Name {
            status: PERMANENT,
            path: format!("snapshot/{latest}"),
        })
    }

    fn snapshot(&self, text: &str) -> Result<Found<Source>> {
        let none = || not_found(format!("This node does not have a snapshot named {text}"));
        let name = parse::<SnapshotName>(text)
            .filter(|name| name.committed)
            .ok_or_else(none)?;
        let file = open(&self.snapshots, &name)?.ok_or_else(none)?;
        Source::whole(file, SNAPSHOT_NAME, &name).map(Found::File)
    }

    fn find_chunk(&self, since: u64, include_prefix: bool) -> Result<Found<Source>> {
        let names = files::names(&self.ledger).map_err(|why| unreadable(&self.ledger, &why))?;
        let holds = |name: &ChunkName| name.start <= since && name.end.is_none_or(|end| since <= end);
        let names: Vec<ChunkName> = names.iter().filter_map(|name| parse(name)).filter(holds).collect();
        if let Some(name) = names.iter().find(|name| is_complete(name)) {
            return Ok(Found::Name {
                status: PERMANENT,
                path: format!("{}/{name}", self.chunks),
            });
        }
        let written = names.iter().filter(|name| **name == ChunkName::open(name.start)).max();
        match written.filter(|_| include_prefix && since <= self.committed) {
            Some(name) => {
                let prefix = format!("ledger_{}-{}{PREFIX_SUFFIX}", name.start, self.committed);
                Ok(Found::Name {
                    status: TEMPORARY,
                    path: format!("{}/committed_prefix/{prefix}", self.chunks),
                })
            }
            None => Err(not_found(format!(
                "This node has no ledger chunk including index {since}"
            ))),
        }
    }

    fn chunk(&self, text: &str) -> Result<Found<Source>> {
        let none = || not_found(format!("This node does not have a ledger chunk named {text}"));
        let name = parse::<ChunkName>(text).filter(is_complete).ok_or_else(none)?;
        let file = open(&self.ledger, &name)?.ok_or_else(none)?;
        Source::whole(file, CHUNK_NAME, &name).map(Found::File)
    }

    /// Returns the first transactions of the chunk that is being written, up to a committed one: a chunk without
    /// position table.
    fn chunk_prefix(&self, text: &str) -> Result<Found<Source>> {
        let name = text.strip_suffix(PREFIX_SUFFIX).and_then(parse::<ChunkName>);
        let range = name.filter(|name| !name.committed && !name.recovery && !name.ignored);
        let range = range.and_then(|name| Some((name.start, name.end?)));
        let (start, last) = range.ok_or_else(|| {
            ApiError::bad_request(
                "InvalidResourceName",
                format!("{text} is not a valid committed ledger prefix name"),
            )
        })?;
        let none = || not_found(format!("This node cannot provide committed ledger prefix {text}"));
        let chunk = ChunkName::open(start);
        let file = open(&self.ledger, &chunk)?
            .filter(|_| last <= self.committed)
            .ok_or_else(none)?;
        let end = end_of(chunk, &file, last)
            .map_err(|why| unreadable(&self.ledger, &why))?
            .ok_or_else(none)?;
        Ok(Found::File(Source::new(file, end, CHUNK_NAME, text)))
    }
}

/// Returns the offset after a transaction in a chunk file.
fn end_of(name: ChunkName, file: &File, last: u64) -> Result<Option<u64>, LedgerError> {
    let mut reader = ChunkReader::open(name, file)?;
    while let Some(entry) = reader.next_entry()? {
        if entry.seqno == last {
            return Ok(Some(reader.offset()));
        }
    }
    Ok(None)
}

/// Returns whether a chunk is complete and committed, and no part of an unfinished recovery.
fn is_complete(name: &ChunkName) -> bool {
    *name == ChunkName::committed(name.start, name.end.unwrap_or_default())
}

/// Parses a name that is written in its only form.
fn parse<N: FromStr + ToString>(text: &str) -> Option<N> {
    text.parse::<N>().ok().filter(|name| name.to_string() == text)
}

/// Opens a file; `None` if it does not exist.
fn open(directory: &Path, name: &impl ToString) -> Result<Option<File>> {
    let path = directory.join(name.to_string());
    match File::open(&path) {
        Err(why) if why.kind() == ErrorKind::NotFound => Ok(None),
        file => file.map(Some).map_err(|why| unreadable(&path, &why)),
    }
}

/// Logs why the host's files cannot be read. The caller learns no paths.
fn unreadable(path: &Path, why: &dyn std::fmt::Display) -> ApiError {
    tracing::error!(path = %path.display(), error = %why, "failed to serve a file");
    ApiError::internal("The node cannot read its own files. See the node's log for details.")
}

fn number(input: &Input, name: &str) -> Result<Option<u64>> {
    let parse = |text: &str| text.parse().map_err(|_| unparsed(text, name));
    input.query.get(name).map(parse).transpose()
}

fn flag(input: &Input, name: &str) -> Result<bool> {
    input
        .query
        .get(name)
        .map_or(Ok(false), |text| text.parse().map_err(|_| unparsed(text, name)))
}

fn unparsed(text: &str, name: &str) -> ApiError {
    wrong_query(format!("Unable to parse value '{text}' in parameter '{name}'"))
}

fn wrong_query(text: String) -> ApiError {
    ApiError::bad_request("InvalidQueryParameterValue", text)
}

#[cfg(test)]
mod tests;
