//! The socket at which `cgs ui` gets a one-time address from a running agent. Only the user of the agent can connect.

use std::{
    fs::{self, File},
    io::{self, BufRead as _, BufReader},
    net::{IpAddr, SocketAddr},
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

/// Lists of sockets, in the format of proc(5).
const LISTS: [&str; 2] = ["/proc/net/tcp", "/proc/net/tcp6"];

/// State of an open connection. Closed sockets have no owner any more, and are listed as those of root.
const ESTABLISHED: &str = "01";

/// A list can miss a socket while others change.
const ATTEMPTS: usize = 3;

const ROOT: u32 = 0;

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

// The user at the other end of a connection on this machine, from the list of sockets that Linux keeps.

/// Returns whether the client of a connection is the user of this process, or root. Systems without a list of sockets cannot
/// tell: there it is true.
pub(crate) async fn is_own_user(client: SocketAddr, server: SocketAddr) -> bool {
    let user = rustix::process::geteuid().as_raw();
    let look = move || {
        if !LISTS.iter().any(|list| File::open(list).is_ok()) {
            return true;
        }
        let found = (0..ATTEMPTS).find_map(|_| {
            LISTS
                .iter()
                .find_map(|list| user_of(&File::open(list).ok()?, client, server))
        });
        found.is_some_and(|owner| owner == user || owner == ROOT)
    };
    tokio::task::spawn_blocking(look).await.unwrap_or(false)
}

fn user_of(list: &File, client: SocketAddr, server: SocketAddr) -> Option<u32> {
    let forms = [(listed(client), listed(server)), (mapped(client), mapped(server))];
    BufReader::new(list).lines().map_while(Result::ok).find_map(|line| {
        let fields: Vec<&str> = line.split_whitespace().take(8).collect();
        let [_, local, remote, state, _, _, _, user] = fields.as_slice() else {
            return None;
        };
        let is_it = forms.iter().any(|(client, server)| client == local && server == remote);
        if is_it && *state == ESTABLISHED {
            user.parse().ok()
        } else {
            None
        }
    })
}

/// Formats an address as the kernel does: 32-bit words in the byte order of the machine.
fn listed(address: SocketAddr) -> String {
    let bytes = match address.ip() {
        IpAddr::V4(ip) => ip.octets().to_vec(),
        IpAddr::V6(ip) => ip.octets().to_vec(),
    };
    let words = bytes
        .chunks_exact(4)
        .filter_map(|word| Some(u32::from_ne_bytes(word.try_into().ok()?)));
    let words: String = words.map(|word| format!("{word:08X}")).collect();
    format!("{words}:{:04X}", address.port())
}

/// As [`listed`], for a client with an IPv6 socket.
fn mapped(address: SocketAddr) -> String {
    match address.ip() {
        IpAddr::V4(ip) => listed(SocketAddr::new(ip.to_ipv6_mapped().into(), address.port())),
        IpAddr::V6(_) => listed(address),
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpStream};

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

    #[tokio::test]
    async fn the_owner_of_a_connection_is_found() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let server = listener.local_addr().unwrap();
        let client = TcpStream::connect(server).await.unwrap();
        let (_accepted, peer) = listener.accept().await.unwrap();
        assert!(is_own_user(peer, server).await);
        let user = LISTS
            .iter()
            .find_map(|list| user_of(&File::open(list).ok()?, peer, server));
        assert_eq!(user, Some(rustix::process::geteuid().as_raw()));
        drop(client);
        let unknown = SocketAddr::new(peer.ip(), 1);
        assert!(!is_own_user(unknown, server).await, "a connection that does not exist");
    }

    #[test]
    #[cfg(target_endian = "little")]
    fn addresses_are_written_as_the_kernel_lists_them() {
        assert_eq!(listed("127.0.0.1:8080".parse().unwrap()), "0100007F:1F90");
        assert_eq!(
            listed("[::1]:80".parse().unwrap()),
            "00000000000000000000000001000000:0050"
        );
        assert_eq!(
            mapped("127.0.0.1:80".parse().unwrap()),
            "0000000000000000FFFF00000100007F:0050"
        );
    }
}
