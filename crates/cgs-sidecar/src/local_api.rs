//! The sidecar's local API: its port, its data locations and its token files.

use std::{net::SocketAddr, path::PathBuf};

use clap::builder::BoolishValueParser;
use sidecar::{CleanRoom, DataPlace, TokenFile, callers::Callers, keep_fresh};
use tokio::net::TcpSocket;

use crate::{
    error::{CommandError, Result, argument},
    machine, unless_empty,
};

const BACKLOG: u32 = 1024;

/// Options for what the sidecar provides to its workloads.
#[derive(Debug, Clone, clap::Args)]
#[command(mut_args(unless_empty))]
pub struct LocalApiArgs {
    #[command(flatten)]
    token_files: machine::TokenFiles,
    /// Directory of files encrypted by `cgs data provide`, which workloads can read in decrypted form at
    /// /data/OWNER/NAME
    #[arg(long, env = "ccrgovDataDir", value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// URL from which to stream encrypted files; can be repeated. The file name replaces `{file}` in the URL, or is
    /// appended to the path if there is no placeholder
    #[arg(long, env = "ccrgovDataUrl", value_name = "URL", hide_env_values = true)]
    data_url: Vec<String>,
    /// Outside a TEE, also serve other users and their containers. Every program that can reach the port then obtains
    /// the data and secrets
    #[arg(long, env = "ccrgovAnyUser", value_parser = BoolishValueParser::new())]
    any_user: bool,
}

/// A local API whose port is bound, but does not accept connections yet.
pub struct LocalApi {
    room: CleanRoom,
    socket: TcpSocket,
    address: SocketAddr,
    files: Vec<TokenFile>,
    places: Vec<DataPlace>,
    callers: Callers,
}

impl LocalApi {
    /// Validates the options and binds the port. If the port in `address` is 0, the operating system chooses a port.
    pub fn reserve(args: &LocalApiArgs, room: &CleanRoom, address: SocketAddr) -> Result<Self> {
        if let Some(folder) = args.data_dir.as_ref().filter(|folder| !folder.is_dir()) {
            return Err(argument!("--data-dir: {} is not a directory", folder.display()));
        }
        let mut places: Vec<DataPlace> = args.data_dir.iter().cloned().map(DataPlace::Folder).collect();
        for url in &args.data_url {
            places.push(DataPlace::at(url)?);
        }
        let files = args.token_files.prepare(room)?;
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        // Set `SO_REUSEADDR`, as listeners normally do, so that a previous process's closed connections do not block
        // the port.
        socket.set_reuseaddr(true)?;
        socket.bind(address).map_err(|why| cannot_listen(address, &why))?;
        let callers = if args.any_user { Callers::AnyUser } else { Callers::OwnUser }.unless_in_tee(room);
        Ok(Self { room: room.clone(), address: socket.local_addr()?, socket, files, places, callers })
    }

    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the locations of encrypted files whose grants specify no store.
    pub fn places(&self) -> &[DataPlace] {
        &self.places
    }

    /// Adds a location of encrypted files.
    pub fn add_place(&mut self, place: DataPlace) {
        self.places.push(place);
    }

    /// Writes each token file's first token, which a workload expects to find when it starts.
    pub async fn write_first_tokens(&mut self) {
        machine::write_first_tokens(&mut self.files, &self.room).await;
    }

    /// Opens the port immediately, and returns a future that serves requests. Once `stop` completes, the future drains
    /// in-flight responses.
    pub fn listen(self, stop: impl Future<Output = ()> + Send + 'static) -> Result<impl Future<Output = Result>> {
        let Self { room, socket, address, files, places, callers } = self;
        let listener = socket.listen(BACKLOG).map_err(|why| cannot_listen(address, &why))?;
        if !address.ip().is_loopback() && callers != Callers::OwnUser {
            tracing::warn!(%address, "anyone who can reach this address can obtain the clean room's secrets");
        }
        tracing::info!("the local API is at http://{address}");
        Ok(async move {
            tokio::select! {
                served = sidecar::serve(listener, room.clone(), places, callers, stop) => Ok(served?),
                never = keep_fresh(files, &room) => match never {},
            }
        })
    }
}

fn cannot_listen(address: SocketAddr, why: &std::io::Error) -> CommandError {
    CommandError::Usage(format!(
        "cannot listen on {address}: {why}. Check whether another sidecar is running, or choose a different --port"
    ))
}
