//! Opens a node's listening sockets, which happens before anything else at startup, and raises the limit on open files.
//!
//! After a boot, an IP address may be assigned to the machine late (DHCP, VPN or a virtual address). The node waits for
//! the address.

mod open_files;

use std::{
    io::{self, ErrorKind},
    task::Poll,
    time::{Duration, Instant},
};

use tokio::{net::TcpListener, time::sleep};

use crate::{
    NodeError, Result,
    cluster::links::Socket,
    config::{Address, CommandKind, Config},
    readiness,
};
pub(crate) use open_files::raise_file_limit;

/// Maximum time to wait for an address that an exiting process still holds. Attempts are `BIND_RETRY_PAUSE` apart.
const BIND_TIMEOUT: Duration = Duration::from_secs(1);

const BIND_RETRY_PAUSE: Duration = Duration::from_millis(20);

/// Delay before retrying an address that is not assigned to this machine. The wait is logged every
/// `MISSING_LOG_INTERVAL`.
const MISSING_RETRY_PAUSE: Duration = Duration::from_millis(500);

const MISSING_LOG_INTERVAL: Duration = Duration::from_secs(60);

/// Binds all client-facing interfaces, and updates `config` with the ports that the operating system chose.
pub(super) async fn for_clients(config: &mut Config) -> Result<Vec<TcpListener>> {
    let mut listeners = Vec::new();
    for interface in &mut config.network.rpc_interfaces {
        listeners.push(listen(&mut interface.address).await?);
    }
    Ok(listeners)
}

/// Binds the node-to-node address. Only a joining node needs the address in order to start. Any other node starts
/// without it, and listens once the address is assigned to the machine and not in use.
pub(super) async fn for_nodes(config: &mut Config) -> Result<Option<Socket>> {
    let joins = matches!(config.command.kind, CommandKind::Join(_));
    let address = &mut config.network.node_to_node;
    if joins {
        let listener = listen(address).await?;
        return Ok(Some(Box::pin(async { listener })));
    }
    match bind(&address.bind).await.and_then(|listener| record_bound_address(listener, address)) {
        Ok(listener) => Ok(Some(Box::pin(async { listener }))),
        Err(why) if [ErrorKind::AddrNotAvailable, ErrorKind::AddrInUse].contains(&why.kind()) => {
            Ok(Some(Box::pin(listen_later(address.bind.clone()))))
        }
        Err(why) => {
            let error = NodeError::Listen { address: address.bind.clone(), why };
            tracing::warn!(%error, "network.node_to_node_interface: other nodes cannot reach this node");
            Ok(None)
        }
    }
}

/// Listens on the admin address, if one is configured.
pub(super) async fn for_admin(config: &Config) -> Result<Option<TcpListener>> {
    let Some(address) = &config.admin_address else {
        return Ok(None);
    };
    let failed = |why| NodeError::Listen { address: format!("{address} (admin.bind_address)"), why };
    let listener = bind_when_available(address, readiness::announce).await.map_err(failed)?;
    let bound = listener.local_addr().map_err(failed)?;
    tracing::info!(address = %bound, "started the admin listener for /metrics");
    if !bound.ip().is_loopback() {
        tracing::warn!(address = %bound, "admin.bind_address: anyone who can reach this address can read the metrics");
    }
    Ok(Some(listener))
}

/// Closes every incoming client connection while this node cannot serve requests, because a client left waiting would
/// not try another node. Never returns.
pub(super) async fn close_connections(listeners: &[TcpListener]) {
    std::future::poll_fn(|context| {
        for listener in listeners {
            while let Poll::Ready(Ok(connection)) = listener.poll_accept(context) {
                drop(connection);
            }
        }
        Poll::Pending
    })
    .await
}

/// Binds `address`, and updates it with the port that the operating system chose.
async fn listen(address: &mut Address) -> Result<TcpListener> {
    let listener = bind_when_available(&address.bind, readiness::announce).await;
    listener
        .and_then(|listener| record_bound_address(listener, address))
        .map_err(|why| NodeError::Listen { address: address.bind.clone(), why })
}

/// Updates `address` with the listener's actual local address, including the port that the operating system chose.
fn record_bound_address(listener: TcpListener, address: &mut Address) -> io::Result<TcpListener> {
    let bound = listener.local_addr()?.to_string();
    if address.published == address.bind {
        address.published.clone_from(&bound);
    }
    address.bind = bound;
    Ok(listener)
}

/// Binds the node-to-node address once it is assigned to this machine and no other program is using it.
async fn listen_later(address: String) -> TcpListener {
    let mut is_reported = false;
    loop {
        match bind_when_available(&address, |_| ()).await {
            Ok(listener) => {
                tracing::info!(address, "other nodes can now reach this node");
                return listener;
            }
            Err(error) if error.kind() == ErrorKind::AddrInUse => {
                if !is_reported {
                    tracing::warn!(
                        address,
                        "network.node_to_node_interface: other nodes cannot reach this node while another program is \
                         using the address"
                    );
                    is_reported = true;
                }
                sleep(MISSING_RETRY_PAUSE).await;
            }
            Err(error) => {
                tracing::error!(address, %error, "network.node_to_node_interface: other nodes cannot reach this node");
                return std::future::pending().await;
            }
        }
    }
}

/// Binds an address, waiting for it to be assigned to this machine if necessary. `report` is called with the reason for
/// the delay.
async fn bind_when_available(address: &str, report: impl Fn(&str)) -> io::Result<TcpListener> {
    let mut logged: Option<Instant> = None;
    loop {
        match bind(address).await {
            Err(why) if why.kind() == ErrorKind::AddrNotAvailable => {
                if logged.is_none_or(|at| at.elapsed() >= MISSING_LOG_INTERVAL) {
                    let status = format!("waiting for address {address} to be assigned to this machine: {why}");
                    tracing::warn!("{status}");
                    report(&status);
                    logged = Some(Instant::now());
                }
                sleep(MISSING_RETRY_PAUSE).await;
            }
            bound => return bound,
        }
    }
}

/// Binds an address, retrying briefly if it is in use. If a node is killed while spawning a script host, the child
/// process holds the node's sockets until it calls `exec`. That must not make an immediate restart fail.
async fn bind(address: &str) -> io::Result<TcpListener> {
    let started = Instant::now();
    loop {
        match TcpListener::bind(address).await {
            Err(why) if why.kind() == ErrorKind::AddrInUse && started.elapsed() < BIND_TIMEOUT => {
                sleep(BIND_RETRY_PAUSE).await;
            }
            bound => return bound,
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Mutex;

    use tokio::{io::AsyncReadExt, net::TcpStream};

    use super::*;

    #[tokio::test]
    async fn joining_node_closes_client_connections() {
        let listeners = [bind("127.0.0.1:0").await.unwrap(), bind("127.0.0.1:0").await.unwrap()];
        let addresses = listeners.each_ref().map(|listener| listener.local_addr().unwrap());
        let clients = async {
            for address in addresses.iter().chain(&addresses) {
                let mut client = TcpStream::connect(address).await.unwrap();
                assert_eq!(client.read(&mut [0]).await.unwrap_or_default(), 0);
            }
        };
        tokio::select! {
            () = close_connections(&listeners) => panic!("no address is served from then on"),
            served = tokio::time::timeout(Duration::from_secs(10), clients) => served.unwrap(),
        }
    }

    #[tokio::test]
    async fn address_released_in_time_is_bound() {
        let held = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = held.local_addr().unwrap().to_string();
        let bound = tokio::spawn(async move { bind(&address).await });
        sleep(BIND_RETRY_PAUSE * 3).await;
        assert!(!bound.is_finished(), "the address is still in use");
        drop(held);
        bound.await.unwrap().unwrap();
    }

    #[tokio::test]
    async fn address_that_stays_in_use_is_error() {
        let held = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = held.local_addr().unwrap().to_string();
        assert_eq!(bind_when_available(&address, |_| ()).await.unwrap_err().kind(), ErrorKind::AddrInUse);
    }

    /// If the node-to-node address is in use at startup, the node must bind it once it is free. Otherwise the cluster
    /// would continue without the node until its next restart.
    #[tokio::test]
    async fn node_to_node_address_is_bound_once_free() {
        let held = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let address = held.local_addr().unwrap();
        let example = crate::config::example("127.0.0.1:0", &["iPAddress:127.0.0.1"]);
        let mut config = Config::parse(&example.to_string()).unwrap();
        config.network.node_to_node.bind = address.to_string();
        let socket = for_nodes(&mut config).await.unwrap().unwrap();
        drop(held);
        let listener = tokio::time::timeout(Duration::from_secs(10), socket).await.unwrap();
        assert_eq!(listener.local_addr().unwrap(), address);
    }

    /// The test address is reserved for documentation (RFC 5737), so no machine has it. The test only binds the address
    /// and never connects to it.
    #[tokio::test]
    async fn bind_waits_for_unassigned_address() {
        let reported = Mutex::new(Vec::new());
        let report = |status: &str| reported.lock().unwrap().push(status.to_owned());
        let waiting = bind_when_available("192.0.2.1:24", report);
        assert!(tokio::time::timeout(MISSING_RETRY_PAUSE * 2, waiting).await.is_err());
        let reported = reported.lock().unwrap();
        assert!(reported.len() == 1 && reported[0].contains("waiting for address 192.0.2.1:24"), "{reported:?}");
    }
}
