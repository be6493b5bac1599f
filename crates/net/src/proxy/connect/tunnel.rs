//! A tunnel to one server, exposed as a local socket that the HTTP client connects to.
//!
//! reqwest's own tunnel uses the server's TLS configuration for an `https://` proxy too. It would check the proxy against
//! the pinned service certificate, and offer it the member's certificate.

use std::{
    io,
    os::{linux::net::SocketAddrExt, unix::net as std_unix},
    sync::{Arc, LazyLock},
};

use parking_lot::Mutex;
use tokio::{
    io::copy_bidirectional,
    net::{UnixListener, UnixStream},
    runtime::{Builder, Runtime},
    task::AbortHandle,
};

use crate::proxy::{Proxy, settings::Target};

/// Runtime that drives all tunnels, so that they also work for callers whose own runtime lasts for only one request.
/// `None` if its thread could not be spawned.
static RUNTIME: LazyLock<Option<Runtime>> =
    LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).thread_name("cgs-proxy").enable_all().build().ok());

/// A local socket that forwards each incoming connection through the proxy to a fixed server.
#[derive(Debug)]
pub(crate) struct Tunnel {
    /// Name of the socket in Linux's abstract namespace. The socket has no file system entry.
    socket: String,
    accepting: AbortHandle,
    problem: Arc<Mutex<Option<String>>>,
}

impl Tunnel {
    /// Binds the local socket. The proxy is not contacted until a client connects to the socket.
    pub(crate) fn open(proxy: Proxy, target: Target) -> io::Result<Self> {
        let runtime = RUNTIME.as_ref().ok_or_else(|| io::Error::other("failed to start a thread"))?;
        let random = crypto::random_bytes::<16>().map_err(io::Error::other)?;
        let name = format!("cgs-proxy-{}", hex::encode(random));
        let listener = std_unix::UnixListener::bind_addr(&std_unix::SocketAddr::from_abstract_name(&name)?)?;
        listener.set_nonblocking(true)?;
        let entered = runtime.enter();
        let listener = UnixListener::from_std(listener)?;
        drop(entered);
        let problem = Arc::new(Mutex::new(None));
        let accepting = runtime.spawn(accept(listener, Arc::new((proxy, target)), problem.clone())).abort_handle();
        Ok(Self { socket: format!("\0{name}"), accepting, problem })
    }

    /// Returns the socket path to configure in the HTTP client.
    pub(crate) fn socket(&self) -> &str {
        &self.socket
    }

    /// Returns and clears the error from the last failed connection through the proxy.
    pub(crate) fn take_error(&self) -> Option<String> {
        self.problem.lock().take()
    }
}

impl Drop for Tunnel {
    /// Stops accepting connections. Open connections continue until the client or the server closes them.
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

async fn accept(listener: UnixListener, way: Arc<(Proxy, Target)>, problem: Arc<Mutex<Option<String>>>) {
    while let Ok((client, _)) = listener.accept().await {
        // Accept connections from this process only, so that other programs cannot use the proxy credentials.
        let peer = client.peer_cred().ok().and_then(|peer| peer.pid());
        if peer.and_then(|pid| u32::try_from(pid).ok()) == Some(std::process::id()) {
            tokio::spawn(forward_connection(client, way.clone(), problem.clone()));
        }
    }
}

async fn forward_connection(mut client: UnixStream, way: Arc<(Proxy, Target)>, problem: Arc<Mutex<Option<String>>>) {
    let (proxy, target) = &*way;
    match proxy.connect(&target.host, target.port).await {
        Ok(mut server) => {
            *problem.lock() = None;
            // Ignore relay errors. When the client or the server closes the connection, the other side sees the close
            // and decides whether it is a failure.
            let _ = copy_bidirectional(&mut client, &mut server).await;
        }
        // Store the proxy connection error before the client's socket is closed, so that the client can retrieve it
        // with `take_error`.
        Err(why) => *problem.lock() = Some(why),
    }
}
