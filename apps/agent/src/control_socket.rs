//! The socket at which `cgs ui` gets a one-time address from a running agent. Only the user of the agent can connect.

use std::{
    fs::{self, File},
    io,
    os::{fd::AsRawFd as _, unix::ffi::OsStrExt as _},
    path::{Path, PathBuf},
    time::Duration,
};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{UnixListener, UnixStream},
};

use crate::browser_sessions::Browsers;

const SOCKET: &str = "page.sock";

/// Longest path of a socket that all systems accept, in bytes.
const MAX_PATH_BYTES: usize = 100;

const MAX_ADDRESS_BYTES: u64 = 1024;

const TIMEOUT: Duration = Duration::from_secs(5);

/// Pause after a connection could not be accepted.
const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The listening socket in the directory of an agent. Its file is removed with it.
#[derive(Debug)]
pub(crate) struct Entrance {
    listener: UnixListener,
    file: PathBuf,
}

impl Drop for Entrance {
    fn drop(&mut self) {
        // It may be gone already, with the directory.
        let _ = fs::remove_file(&self.file);
    }
}

impl Entrance {
    /// Listens in the directory of an agent, which must hold its lock: a socket there is that of an earlier agent.
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        let file = directory.join(SOCKET);
        match fs::remove_file(&file) {
            Err(why) if why.kind() != io::ErrorKind::NotFound => return Err(why),
            _ => {}
        }
        let (_open, path) = short(directory)?;
        Ok(Self {
            listener: UnixListener::bind(path)?,
            file,
        })
    }

    /// Gives an address to each client. Never returns.
    pub(crate) async fn answer(&self, browsers: &Browsers) {
        let user = rustix::process::geteuid().as_raw();
        loop {
            let Ok((mut stream, _)) = self.listener.accept().await else {
                tokio::time::sleep(RETRY_PAUSE).await;
                continue;
            };
            if !stream.peer_cred().is_ok_and(|peer| peer.uid() == user) {
                continue;
            }
            let Ok(address) = browsers.new_address() else { continue };
            // A client that has gone needs no address.
            let _ = tokio::time::timeout(TIMEOUT, stream.write_all(address.as_bytes())).await;
        }
    }
}

/// Returns an address that opens the pages of a running agent in one browser; `None` if no agent with pages uses the directory.
///
/// # Errors
/// Errors of the socket.
pub async fn page_address(directory: &Path) -> io::Result<Option<String>> {
    let connected = match short(directory) {
        Ok((_open, path)) => UnixStream::connect(path).await,
        Err(why) => Err(why),
    };
    let stream = match connected {
        Err(why) if matches!(why.kind(), io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused) => {
            return Ok(None);
        }
        stream => stream?,
    };
    let mut address = String::new();
    tokio::time::timeout(TIMEOUT, stream.take(MAX_ADDRESS_BYTES).read_to_string(&mut address)).await??;
    if address.is_empty() {
        Err(io::ErrorKind::UnexpectedEof.into())
    } else {
        Ok(Some(address))
    }
}

/// Returns a path of the socket that is short enough. It is valid as long as the file is open.
fn short(directory: &Path) -> io::Result<(Option<File>, PathBuf)> {
    let path = directory.join(SOCKET);
    if path.as_os_str().as_bytes().len() <= MAX_PATH_BYTES {
        return Ok((None, path));
    }
    let open = File::open(directory)?;
    let path = PathBuf::from(format!("/proc/self/fd/{}/{SOCKET}", open.as_raw_fd()));
    Ok((Some(open), path))
}

#[cfg(test)]
mod tests {

    use super::*;

    #[tokio::test]
    async fn an_agent_gives_addresses_of_its_pages() {
        let base = tempfile::tempdir().unwrap();
        for name in ["short", &"long".repeat(30)] {
            let directory = base.path().join(name);
            assert_eq!(page_address(&directory).await.unwrap(), None, "no directory");
            fs::create_dir(&directory).unwrap();
            fs::write(directory.join(SOCKET), "").unwrap();
            let entrance = Entrance::open(&directory).unwrap();
            let browsers = Browsers::new(7);
            let ask = async { [page_address(&directory).await, page_address(&directory).await] };
            let [one, other] = tokio::select! {
                () = entrance.answer(&browsers) => unreachable!(),
                addresses = ask => addresses.map(|address| address.unwrap().unwrap()),
            };
            assert!(
                one.starts_with("http://127.0.0.1:7/ui/open?key=") && one != other,
                "{one}"
            );
            drop(entrance);
            assert_eq!(page_address(&directory).await.unwrap(), None, "no agent");
        }
    }
}
