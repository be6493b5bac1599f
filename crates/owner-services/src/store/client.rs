//! A clean room's access to an owner's store.

use std::{sync::Arc, time::Duration};

use reqwest::{Method, Response, header::HeaderMap};
use tokio::{sync::Mutex, time::Instant};

use super::{
    OUTPUT_FOLDER, Store,
    access::StoreAccess,
    blob,
    credential::Credential,
    output::{self, OutputSource},
    refusal::Caller,
    sts,
    transport::UploadTransport,
    upload::READ_TIMEOUT,
};
use crate::{Cause, IdTokenSource, Network, OwnerError, Result, Step};

/// A session is renewed this long before it expires, or half-way through a shorter session.
const RENEWAL_MARGIN: Duration = Duration::from_secs(60);

/// Each sign-in adds a ledger record, and the owner's server decides when one is needed. An open file can therefore
/// sign in only this many times, and once more for each [`SIGN_IN_INTERVAL`] that it has been open.
const INITIAL_SIGN_INS: u64 = 8;
const SIGN_IN_INTERVAL: Duration = Duration::from_secs(60);

/// Reads files from an owner's store with the clean room's identity. Clones share one session.
#[derive(Clone, derive_more::Debug)]
#[debug("StoreClient({})", self.store())]
pub struct StoreClient(Arc<Shared>);

struct Shared {
    access: StoreAccess,
    network: Network,
    tokens: Arc<dyn IdTokenSource>,
    created: Instant,
    /// Held during a sign-in, so that concurrent reads wait for one new session.
    sessions: Mutex<Sessions>,
}

#[derive(Default)]
struct Sessions {
    current: Option<Arc<Session>>,
    sign_ins: u64,
}

struct Session {
    credential: Credential,
    started: Instant,
    usable_for: Duration,
}

impl Store {
    /// Returns a client for a clean room. It signs in at its first request, and uses no credential other than the ID
    /// tokens from `tokens`.
    ///
    /// # Errors
    /// Fails if a setting is malformed, or if an address is not allowed.
    pub fn connect(&self, network: &Network, tokens: Arc<dyn IdTokenSource>) -> Result<StoreClient> {
        Ok(StoreClient(Arc::new(Shared {
            access: StoreAccess::new(self, network)?,
            network: network.clone(),
            tokens,
            created: Instant::now(),
            sessions: Mutex::default(),
        })))
    }
}

impl StoreClient {
    /// Returns the store that this client reads.
    pub fn store(&self) -> &Store {
        &self.0.access.store
    }

    /// Requests the file `name`, with `Range` and `If-Match` headers if given. The response is successful, or has the
    /// status 412 or 416. An expired session is renewed.
    ///
    /// # Errors
    /// Fails if the sign-in or the request is refused, or if a server remains unavailable after some retries.
    pub async fn get(&self, name: &str, headers: HeaderMap) -> Result<Response> {
        let access = &self.0.access;
        // Check the name first, so that an invalid grant causes no sign-in.
        access.store.url_of(&access.endpoint, name)?;
        let mut rejected = None;
        loop {
            let (session, is_new) = self.session(rejected.as_ref()).await?;
            let sent = access.send(Step::Read, &session.credential, Method::GET, name, headers.clone());
            let refusal = match sent.await? {
                Ok(response) => return Ok(response),
                Err(refusal) => refusal,
            };
            // A session that is rejected as soon as it starts has not expired, so another would be rejected too.
            let can_renew = !is_new && rejected.is_none() && access.store.audience().is_some();
            if !(can_renew && refusal.rejects_credentials()) {
                return Err(refusal.explain(Step::Read, Caller::CleanRoom, &access.store, name));
            }
            rejected = Some(session);
        }
    }

    /// Writes `size` bytes from `source` as the file `name` in the store's [`OUTPUT_FOLDER`]. The upload must end within
    /// one session.
    ///
    /// # Errors
    /// Fails if `name` contains a folder, `source` fails, or the sign-in or the upload is refused.
    pub async fn put_output(&self, name: &str, size: u64, source: &mut impl OutputSource) -> Result<()> {
        let Shared { access, network, .. } = &*self.0;
        access.store.require_writable()?;
        output::check_name(name)?;
        let (session, _) = self.session(None).await?;
        let transport = UploadTransport {
            access: access.with_network(&network.clone().with_read_timeout(READ_TIMEOUT))?,
            credential: session.credential.clone(),
            caller: Caller::CleanRoom,
            name: format!("{OUTPUT_FOLDER}/{name}"),
        };
        output::upload(&transport, size, source).await
    }

    /// Returns a session other than `rejected`, and whether this call has started it.
    async fn session(&self, rejected: Option<&Arc<Session>>) -> Result<(Arc<Session>, bool)> {
        let mut sessions = self.0.sessions.lock().await;
        sessions.current.take_if(|session| {
            session.started.elapsed() >= session.usable_for || rejected.is_some_and(|old| Arc::ptr_eq(old, session))
        });
        if let Some(session) = &sessions.current {
            return Ok((session.clone(), false));
        }
        if sessions.sign_ins >= INITIAL_SIGN_INS + self.0.created.elapsed().as_secs() / SIGN_IN_INTERVAL.as_secs() {
            let detail = format!("reading from {} has already needed {} sign-ins", self.store(), sessions.sign_ins);
            let fix = "Check that the storage accepts a session for at least a minute.";
            return Err(OwnerError::new(Step::StoreSignIn, Cause::Refused, detail, fix));
        }
        let session = self.sign_in().await;
        // A token that the service has refused adds no record.
        sessions.sign_ins += u64::from(!session.as_ref().is_err_and(|why| why.step == Step::Token));
        let session = Arc::new(session?);
        sessions.current = Some(session.clone());
        Ok((session, true))
    }

    async fn sign_in(&self) -> Result<Session> {
        let Shared { network, tokens, .. } = &*self.0;
        // An ID token can wait a long time for a countersignature, which must not count against the session.
        let mut started = Instant::now();
        let (credential, lifetime) = match self.store() {
            Store::S3(s3) => {
                let id_token = tokens.id_token().await?;
                started = Instant::now();
                let key = Arc::new(sts::assume_role(s3, network, &id_token).await?);
                let region = s3.region.clone();
                (Credential::Aws { key, region }, sts::SESSION_LIFETIME)
            }
            Store::AzureBlob(store) => {
                let id_token = tokens.id_token().await?;
                started = Instant::now();
                let application = &store.application;
                let token = application.access_token(network, Step::StoreSignIn, &id_token, blob::SCOPE);
                let token = token.await?;
                (Credential::Azure(token.text), token.lifetime)
            }
            Store::Https { .. } => (Credential::None, Duration::MAX),
        };
        Ok(Session { credential, started, usable_for: lifetime - RENEWAL_MARGIN.min(lifetime / 2) })
    }
}
