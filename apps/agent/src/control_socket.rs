//! The Unix socket through which `cgs ui` obtains a one-time login link from a running agent. Only the OS user who runs
//! the agent can connect.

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

use crate::{browser_sessions::Browsers, private_files};

const SOCKET: &str = "page.sock";

/// Maximum length of a socket path that all systems accept, in bytes.
const MAX_PATH_BYTES: usize = 100;

const MAX_LINK_BYTES: u64 = 1024;

const TIMEOUT: Duration = Duration::from_secs(5);

const RETRY_PAUSE: Duration = Duration::from_millis(200);

/// The listening socket in an agent's directory. The socket file is deleted on drop.
#[derive(Debug)]
pub(crate) struct LoginSocket {
    listener: UnixListener,
    file: PathBuf,
}

impl Drop for LoginSocket {
    fn drop(&mut self) {
        // Ignore errors, because the socket file may already have been deleted along with its directory.
        let _ = fs::remove_file(&self.file);
    }
}

impl LoginSocket {
    /// Binds the socket in an agent's directory. The caller must hold the directory's lock, so any existing socket is
    /// left over from a previous agent.
    pub(crate) fn open(directory: &Path) -> io::Result<Self> {
        let file = directory.join(SOCKET);
        private_files::remove_file(&file)?;
        let (_open, path) = short_socket_path(directory)?;
        Ok(Self { listener: UnixListener::bind(path)?, file })
    }

    /// Sends a new login link to each client that runs as the same OS user. Never returns.
    pub(crate) async fn serve_links(&self, browsers: &Browsers) {
        let user = rustix::process::geteuid().as_raw();
        loop {
            let Ok((mut stream, _)) = self.listener.accept().await else {
                tokio::time::sleep(RETRY_PAUSE).await;
                continue;
            };
            if !stream.peer_cred().is_ok_and(|peer| peer.uid() == user) {
                continue;
            }
            let Ok(address) = browsers.new_login_link() else {
                continue;
            };
            // Ignore write errors, since a client that has disconnected needs no link.
            let _ = tokio::time::timeout(TIMEOUT, stream.write_all(address.as_bytes())).await;
        }
    }
}

/// Returns a one-time login link for the web UI of a running agent, or `None` if no agent with a web UI is using the
/// directory.
pub async fn login_link(directory: &Path) -> io::Result<Option<String>> {
    let connected = match short_socket_path(directory) {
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
    tokio::time::timeout(TIMEOUT, stream.take(MAX_LINK_BYTES).read_to_string(&mut address)).await??;
    if address.is_empty() { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(Some(address)) }
}

/// Returns a path to the socket that fits the length limit. If a directory handle is also returned, the path is valid
/// only while that handle is open.
fn short_socket_path(directory: &Path) -> io::Result<(Option<File>, PathBuf)> {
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
    async fn agent_issues_login_links_over_socket() {
        let base = tempfile::tempdir().unwrap();
        for name in ["short", &"long".repeat(30)] {
            let directory = base.path().join(name);
            assert_eq!(login_link(&directory).await.unwrap(), None, "no directory");
            fs::create_dir(&directory).unwrap();
            fs::write(directory.join(SOCKET), "").unwrap();
            let entrance = LoginSocket::open(&directory).unwrap();
            let browsers = Browsers::new(7);
            let ask = async { [login_link(&directory).await, login_link(&directory).await] };
            let [one, other] = tokio::select! {
                () = entrance.serve_links(&browsers) => unreachable!(),
                addresses = ask => addresses.map(|address| address.unwrap().unwrap()),
            };
            assert!(one.starts_with("http://127.0.0.1:7/ui/open?key=") && one != other, "{one}");
            drop(entrance);
            assert_eq!(login_link(&directory).await.unwrap(), None, "no agent");
        }
    }
}
