use std::{collections::HashMap, sync::Arc, time::Duration};

use bytes::{Bytes, BytesMut};
use crypto::{Certificate, SigningKey};
use http::{Request, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};
use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    time::{Instant, timeout_at},
};

use crate::{
    Directory, PeerError, SetupError,
    link::{Connection, Dialer, PeerLink},
    tls::Credentials,
};

/// Maximum size of a response, in bytes.
const MAX_RESPONSE_BYTES: usize = 256 << 20;
/// Maximum length of a peer's rejection message that is quoted in an error, in bytes.
const MAX_REASON_BYTES: usize = 1024;
/// Maximum number of connections that a call tries when they turn out to be closed before the request is sent.
const MAX_ATTEMPTS: usize = 3;

/// This node's connections to the other nodes of the service. Clones share the same connections.
#[derive(Clone)]
pub struct Peers {
    pub(crate) dialer: Arc<Dialer>,
    links: Arc<Mutex<HashMap<String, Arc<PeerLink>>>>,
}

impl Peers {
    /// Creates the connection pool for the node with the given key and certificate. Connections are opened on first use
    /// and run on the current Tokio runtime.
    ///
    /// # Errors
    /// Returns [`SetupError`] if the certificate does not match the key.
    ///
    /// # Panics
    /// Panics if called outside a Tokio runtime.
    pub fn new(key: &SigningKey, certificate: &Certificate, directory: Arc<dyn Directory>) -> Result<Self, SetupError> {
        let dialer = Dialer { credentials: Credentials::new(key, certificate)?, directory, runtime: Handle::current() };
        Ok(Self { dialer: Arc::new(dialer), links: Arc::default() })
    }

    /// Calls a node and returns its response. The timeout `limit` includes the time to connect. After a connection
    /// attempt fails, further calls to that node fail immediately for a few hundred milliseconds.
    ///
    /// # Errors
    /// Returns [`PeerError`]. Use [`PeerError::is_undelivered`] to find out whether the call may have reached the node.
    pub async fn call(
        &self,
        node_id: &str,
        kind: &'static str,
        body: Bytes,
        limit: Duration,
    ) -> Result<Bytes, PeerError> {
        let deadline = Instant::now() + limit;
        let Some(address) = self.dialer.directory.addresses(node_id).into_iter().next() else {
            self.forget(node_id);
            return Err(PeerError::Unknown { node: node_id.into() });
        };
        let unreachable = |why: String| PeerError::Unreachable { node: node_id.into(), address: address.clone(), why };
        let link = self.link(node_id);
        for _ in 0..MAX_ATTEMPTS {
            let connection = timeout_at(deadline, link.connection(&self.dialer)).await;
            let connection = connection.map_err(|_| unreachable(format!("connection timed out after {limit:?}")))??;
            let exchange = timeout_at(deadline, exchange(&connection, node_id, kind, body.clone())).await;
            match exchange {
                Ok(Some(outcome)) => return outcome,
                // The connection was closed before the call was sent.
                Ok(None) => link.discard(&connection),
                Err(_) => {
                    return Err(PeerError::Unanswered {
                        node: node_id.into(),
                        why: format!("no response within {limit:?}"),
                    });
                }
            }
        }
        Err(unreachable("the node closes connections immediately".into()))
    }

    fn link(&self, node: &str) -> Arc<PeerLink> {
        let mut links = self.links.lock();
        if let Some(link) = links.get(node) {
            return link.clone();
        }
        // Before adding a link, drop the links to nodes for which the directory no longer has an address, such as
        // replaced nodes.
        links.retain(|node, _| !self.dialer.directory.addresses(node).is_empty());
        links.entry(node.to_owned()).or_insert_with(|| PeerLink::new(node.to_owned())).clone()
    }

    /// Returns the number of connections opened to a node so far.
    #[cfg(test)]
    pub(crate) fn connections_opened(&self, node: &str) -> u64 {
        self.link(node).opened_count()
    }

    fn forget(&self, node: &str) {
        self.links.lock().remove(node);
    }
}

/// Sends a request and waits for the response. Returns `None` if the connection was closed before the request was sent.
async fn exchange(
    connection: &Connection,
    node: &str,
    kind: &'static str,
    body: Bytes,
) -> Option<Result<Bytes, PeerError>> {
    let unanswered = |why: String| PeerError::Unanswered { node: node.into(), why };
    let request = match Request::post(format!("https://node/{kind}")).body(Full::new(body)) {
        Ok(request) => request,
        Err(why) => {
            return Some(Err(PeerError::Refused { node: node.into(), why: why.to_string() }));
        }
    };
    let response = match connection.requests.clone().try_send_request(request).await {
        Ok(response) => response,
        Err(error) if error.message().is_some() => return None,
        Err(error) => return Some(Err(unanswered(error.into_error().to_string()))),
    };
    let status = response.status();
    let limit = if status == StatusCode::OK { MAX_RESPONSE_BYTES } else { MAX_REASON_BYTES };
    Some(match receive(response.into_body(), limit).await {
        Ok(answer) if status == StatusCode::OK => Ok(answer),
        Ok(reason) => Err(PeerError::Refused { node: node.into(), why: String::from_utf8_lossy(&reason).into_owned() }),
        Err(why) => Err(unanswered(why)),
    })
}

/// Reads a body with a declared length of at most `limit` bytes.
pub(crate) async fn receive(mut body: Incoming, limit: usize) -> Result<Bytes, String> {
    let announced = usize::try_from(body.size_hint().lower()).unwrap_or(usize::MAX);
    if announced > limit {
        return Err(format!("the message size of {announced} bytes exceeds the limit of {limit} bytes"));
    }
    let mut whole = BytesMut::with_capacity(announced);
    while let Some(frame) = body.frame().await {
        if let Ok(data) = frame.map_err(|why| why.to_string())?.into_data() {
            if whole.len() + data.len() > announced {
                return Err("received more bytes than the sender declared".into());
            }
            whole.extend_from_slice(&data);
        }
    }
    Ok(whole.freeze())
}
