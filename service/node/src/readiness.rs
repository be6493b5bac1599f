//! Reports this process's status to the service manager (sd_notify(3)) and to health probes.

use std::{
    ffi::OsStr,
    io,
    os::{
        linux::net::SocketAddrExt,
        unix::{
            ffi::OsStrExt,
            net::{SocketAddr, UnixDatagram},
        },
    },
    time::Duration,
};

use parking_lot::Mutex;
/// Environment variable that holds the service manager's socket path.
const NOTIFY_SOCKET_VAR: &str = "NOTIFY_SOCKET";
const SEND_TIMEOUT: Duration = Duration::from_secs(1);

/// The most recently announced human-readable status.
static STATUS: Mutex<String> = Mutex::new(String::new());

/// Reports `status` to the service manager, if there is one, and marks the node as ready. A node also reports ready
/// while it waits for others, because that may take days and nothing should block on it.
pub(crate) fn announce(status: &str) {
    notify("READY=1", status);
}

/// Notifies the service manager, if there is one, that this node is stopping.
pub(crate) fn announce_stop() {
    notify("STOPPING=1", "stopping");
}

/// Returns the most recently announced status.
pub(crate) fn status() -> String {
    let status = STATUS.lock();
    if status.is_empty() { "starting up".to_owned() } else { status.clone() }
}

fn notify(state: &str, status: &str) {
    status.clone_into(&mut STATUS.lock());
    if let Some(Err(why)) = std::env::var_os(NOTIFY_SOCKET_VAR).map(|socket| send(&socket, state, status)) {
        tracing::warn!(%why, "{NOTIFY_SOCKET_VAR}: failed to report this node's status to the service manager");
    }
}

fn send(socket: &OsStr, state: &str, status: &str) -> io::Result<()> {
    let address = match socket.as_bytes().strip_prefix(b"@") {
        Some(name) => SocketAddr::from_abstract_name(name)?,
        None => SocketAddr::from_pathname(socket)?,
    };
    // Strip newlines, which would start a new variable in the sd_notify message.
    let message = format!("{state}\nSTATUS={}", status.replace('\n', " "));
    let sender = UnixDatagram::unbound()?;
    // Set a timeout so that an unresponsive service manager cannot block the node.
    sender.set_write_timeout(Some(SEND_TIMEOUT))?;
    sender.send_to_addr(message.as_bytes(), &address).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn notification_reaches_path_and_abstract_sockets() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notify");
        let name = format!("cgs-readiness-{}", std::process::id());
        let sockets = [
            (UnixDatagram::bind(&path).unwrap(), path.clone().into_os_string()),
            (
                UnixDatagram::bind_addr(&SocketAddr::from_abstract_name(&name).unwrap()).unwrap(),
                format!("@{name}").into(),
            ),
        ];
        for (socket, address) in sockets {
            send(&address, "READY=1", "serves\nwell").unwrap();
            let mut message = [0; 64];
            let length = socket.recv(&mut message).unwrap();
            assert_eq!(&message[..length], b"READY=1\nSTATUS=serves well");
        }
        assert!(send(folder.path().join("absent").as_os_str(), "", "").is_err());
    }
}
