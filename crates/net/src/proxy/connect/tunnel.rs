//! A tunnel to one server, exposed as a local socket that the HTTP client connects to.

use std::{
    io,
    os::{linux::net::SocketAddrExt, unix::net as std_unix},
    sync::{Arc, LazyLock, Mutex, PoisonError},
};

use tokio::{
    io::copy_bidirectional,
    net::{UnixListener, UnixStream},
    runtime::{Builder, Runtime},
    task::AbortHandle,
};

use crate::proxy::{Proxy, settings::Target};

/// Carries the bytes of all tunnels, also for callers that use a runtime for one request only. `None` if the system gave no
/// thread.
static RUNTIME: LazyLock<Option<Runtime>> = LazyLock::new(|| {
    Builder::new_multi_thread()
        .worker_threads(1)
        .thread_name("cgs-proxy")
        .enable_all()
        .build()
        .ok()
});

/// A tunnel to a server. Each connection to its socket is one through the proxy.
#[derive(Debug)]
pub(crate) struct Tunnel {
    /// Name of the socket in Linux's abstract namespace, which no file stands for.
    socket: String,
    accepting: AbortHandle,
    problem: Arc<Mutex<Option<String>>>,
}

impl Tunnel {
    /// Opens the socket. Nothing is sent before a connection is made to it.
    pub(crate) fn open(proxy: Proxy, target: Target) -> io::Result<Self> {
        let runtime = RUNTIME
            .as_ref()
            .ok_or_else(|| io::Error::other("failed to start a thread"))?;
        let random = crypto::random_bytes::<16>().map_err(io::Error::other)?;
        let name = format!("cgs-proxy-{}", hex::encode(random));
        let listener = std_unix::UnixListener::bind_addr(&std_unix::SocketAddr::from_abstract_name(&name)?)?;
        listener.set_nonblocking(true)?;
        let entered = runtime.enter();
        let listener = UnixListener::from_std(listener)?;
        drop(entered);
        let problem = Arc::new(Mutex::new(None));
        let accepting = runtime
            .spawn(accept(listener, Arc::new((proxy, target)), problem.clone()))
            .abort_handle();
        Ok(Self {
            socket: format!("\0{name}"),
            accepting,
            problem,
        })
    }

    /// Returns the path of the socket for the HTTP client.
    pub(crate) fn socket(&self) -> &str {
        &self.socket
    }

    /// Returns why the last connection through the proxy failed, once.
    pub(crate) fn problem(&self) -> Option<String> {
        self.problem.lock().unwrap_or_else(PoisonError::into_inner).take()
    }
}

impl Drop for Tunnel {
    /// Ends the socket. Open connections go on until the client or the server closes them.
    fn drop(&mut self) {
        self.accepting.abort();
    }
}

async fn accept(listener: UnixListener, way: Arc<(Proxy, Target)>, problem: Arc<Mutex<Option<String>>>) {
    while let Ok((client, _)) = listener.accept().await {
        // Other programs must not use the password for the proxy.
        let peer = client.peer_cred().ok().and_then(|peer| peer.pid());
        if peer.and_then(|pid| u32::try_from(pid).ok()) == Some(std::process::id()) {
            tokio::spawn(carry(client, way.clone(), problem.clone()));
        }
    }
}

async fn carry(mut client: UnixStream, way: Arc<(Proxy, Target)>, problem: Arc<Mutex<Option<String>>>) {
    let (proxy, target) = &*way;
    match proxy.connect(&target.host, target.port).await {
        Ok(mut server) => {
            *problem.lock().unwrap_or_else(PoisonError::into_inner) = None;
            // An end of either side reaches the other one, which judges it.
            let _ = copy_bidirectional(&mut client, &mut server).await;
        }
        // Recorded before the client sees the end of its connection.
        Err(why) => *problem.lock().unwrap_or_else(PoisonError::into_inner) = Some(why),
    }
}
