//! The agent's connection to one service, and the pinned receipt for that service.

use std::{sync::Arc, time::Duration};

use client::{
    AccessWithdrawal, Answer, Body, ClientError, LiveService, PinPolicy, Profile, ProfileWatch, Profiles, Service,
    ServiceSource, TRUST_INTERVAL, Token, TrustWatch as _, pin::Pin, trust_on_first_use,
};
use http::Method;
use parking_lot::Mutex;
use serde_json::Value;

use crate::{discovery::Discovery, reply::Failure};

/// Name of the profile file that holds the pinned receipt.
const PIN_FILE: &str = "pin.json";

/// Indicates who manages a profile.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Owner {
    /// The agent created the profile in its own directory, and fills in the remaining settings when it first connects
    /// to the service.
    Agent,
    /// The user created the profile with `cgs login`.
    User,
}

/// A successful check that the service's ledger contains every transaction that this agent has seen.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PinCheck {
    /// ID of the last transaction that the check covers.
    pub transaction: String,
    /// Time of the check, in seconds since the Unix epoch.
    pub at: i64,
}

/// A service that the agent knows: its profile, and a connection that is opened on the first request. Opening verifies
/// that the service's history extends the pinned receipt.
#[derive(Debug)]
pub(crate) struct ServiceLink {
    live: LiveService<AgentProfile>,
    /// The connected service client, paired with a cached copy that does not use the agent's identity. Requests that
    /// authenticate with a bearer token use the copy.
    anonymous: Mutex<Option<(Arc<Service>, Arc<Service>)>>,
}

impl ServiceLink {
    /// Creates a link from an existing profile, without contacting the service.
    pub(crate) fn new(
        profiles: &Profiles,
        name: &str,
        owner: Owner,
        discovery: Option<Discovery>,
    ) -> client::Result<Self> {
        let live = LiveService::new(AgentProfile {
            url: profiles.load(name)?.url,
            profiles: profiles.clone(),
            name: name.to_owned(),
            owner,
            discovery,
            pinned: Mutex::default(),
            watch: ProfileWatch::new(profiles, name)?,
            changes: Mutex::default(),
        });
        Ok(Self { live, anonymous: Mutex::default() })
    }

    pub(crate) fn url(&self) -> &str {
        &self.live.source().url
    }

    /// Returns the location and name of the profile, if the user created it with `cgs login`.
    pub(crate) fn user_profile(&self) -> Option<(Profiles, String)> {
        let source = self.live.source();
        matches!(source.owner, Owner::User).then(|| (source.profiles.clone(), source.name.clone()))
    }

    /// Returns the service certificate discovery settings, if any.
    pub(crate) fn discovery(&self) -> Option<&Discovery> {
        self.live.source().discovery.as_ref()
    }

    /// Loads the service's profile as it is now. After a disaster recovery, the profile holds the new service
    /// certificate rather than the certificate that the agent was configured with.
    pub(crate) fn profile(&self) -> client::Result<Profile> {
        self.live.source().profile()
    }

    /// Returns the name of the service's profile.
    pub(crate) fn name(&self) -> &str {
        &self.live.source().name
    }

    /// Keeps a member's withdrawal in the profile. A failure must not stop the withdrawal from being sent.
    pub(crate) fn keep_withdrawal(&self, member: &str, withdrawal: &AccessWithdrawal) {
        let source = self.live.source();
        if let Err(why) = source.profiles.keep_withdrawal(&source.name, Some(member), withdrawal) {
            tracing::warn!(%why, "the withdrawal could not be kept in the profile");
        }
    }

    /// Returns whether the profile will send any of these withdrawals again.
    pub(crate) fn is_any_pending(&self, withdrawals: &[AccessWithdrawal]) -> bool {
        let source = self.live.source();
        let pending = source.profiles.pending_withdrawals(&source.name).unwrap_or_default();
        withdrawals.iter().any(|withdrawal| pending.contains(withdrawal))
    }

    /// Moves to the service's successor, if there is one. Only a request sent through the link notices the new key.
    pub(crate) async fn follow(&self) -> Result<(), Failure> {
        self.send(Method::GET, "/node/commit", Body::Empty, None).await.map(drop)
    }

    /// Returns the open service. Fails if the service has lost transactions that it previously reported.
    pub(crate) async fn service(&self) -> Result<Arc<Service>, Failure> {
        Ok(self.live.service().await?)
    }

    /// Sends a request, authenticated with `token` if given and otherwise with the member's key. Retries as
    /// [`LiveService::send`] does.
    pub(crate) async fn send(
        &self,
        method: Method,
        path: &str,
        body: Body,
        token: Option<&str>,
    ) -> Result<Answer, Failure> {
        let request = |service: Arc<Service>| {
            let method = method.clone();
            let body = body.clone();
            async move {
                match token {
                    Some(token) => {
                        let anonymous = self.anonymous(&service)?;
                        anonymous.connection().send_as(token, method, path, body).await
                    }
                    None => service.connection().send(method, path, body).await,
                }
            }
        };
        Ok(self.live.send(method == Method::GET, request).await?)
    }

    /// Like [`Self::send`], for a request that the typed client builds, such as a deposit or a change of consent.
    pub(crate) async fn send_with<F>(
        &self,
        token: Option<&str>,
        request: impl Fn(Arc<Service>) -> F,
    ) -> Result<Answer, Failure>
    where
        F: Future<Output = client::Result<Answer>>,
    {
        let request = &request;
        let attempt = |service: Arc<Service>| async move {
            match token {
                Some(token) => request(with_token(&service, token)?).await,
                None => request(service).await,
            }
        };
        Ok(self.live.send(false, attempt).await?)
    }

    /// Sends a request that has no side effects, regardless of its HTTP method. If a node does not respond, the next
    /// node is tried.
    pub(crate) async fn read(&self, method: Method, path: &str, token: Option<&str>) -> Result<Answer, Failure> {
        let request = |service: Arc<Service>| {
            let method = method.clone();
            async move {
                match token {
                    Some(token) => {
                        let anonymous = self.anonymous(&service)?;
                        let connection = anonymous.connection();
                        connection.send_repeatable_as(token, method, path, Body::Empty).await
                    }
                    None => service.connection().send_idempotent(method, path, Body::Empty).await,
                }
            }
        };
        Ok(self.live.send(true, request).await?)
    }

    /// Advances the pinned receipt to the latest response.
    ///
    /// # Errors
    /// Returns 502 `ServiceRolledBack` if the service's history does not extend the pinned receipt.
    pub(crate) async fn keep_pin(&self) -> Result<(), Failure> {
        if self.live.opened().is_some() && self.live.source().has_changed() {
            // The old connection could store a receipt whose loss the profile has accepted.
            self.live.service().await?;
        }
        Ok(self.live.keep_pin().await?)
    }

    /// Like [`Self::keep_pin`], but only logs a failure.
    pub(crate) async fn keep_pin_or_warn(&self) {
        if let Err(why) = self.keep_pin().await {
            tracing::warn!(url = self.url(), why = why.message(), "failed to update the pinned receipt");
        }
    }

    /// Returns the last successful check of the pinned receipt.
    pub(crate) fn pinned(&self) -> Option<PinCheck> {
        self.live.source().pinned.lock().clone()
    }

    /// Returns a copy of `service` that does not authenticate with the agent's identity.
    fn anonymous(&self, service: &Arc<Service>) -> client::Result<Arc<Service>> {
        let mut known = self.anonymous.lock();
        if let Some((_, anonymous)) = known.as_ref().filter(|(of, _)| Arc::ptr_eq(of, service)) {
            return Ok(anonymous.clone());
        }
        let anonymous = Arc::new(Service::without_pin(service.connection().without_identity()?));
        *known = Some((service.clone(), anonymous.clone()));
        Ok(anonymous)
    }

    /// Returns an unauthenticated handle to the service, for when using the agent's key might need user interaction.
    /// The service need not be open and the pinned receipt is not checked, so use this only for public information.
    pub(crate) fn without_identity(&self) -> client::Result<Arc<Service>> {
        if let Some(service) = self.live.opened().filter(|_| !self.live.source().has_changed()) {
            return self.anonymous(&service);
        }
        let nobody =
            Profile { member_certificate_file: None, member_key_file: None, token_file: None, ..self.profile()? };
        Ok(Arc::new(Service::without_pin(nobody.connection()?)))
    }

    /// Returns a typed service client that authenticates with `token`.
    pub(crate) async fn service_as(&self, token: &str) -> Result<Arc<Service>, Failure> {
        Ok(with_token(self.service().await?.as_ref(), token)?)
    }
}

/// Returns a client that authenticates with `token`, and whose deposits pass the gate of `service`'s profile.
fn with_token(service: &Service, token: &str) -> client::Result<Arc<Service>> {
    let connection = service.connection().without_identity()?;
    Ok(Arc::new(service.with_connection(connection.with_token(Token::from_text(token)?))))
}

/// The profile that an agent acts for, from which connections to the service are opened.
#[derive(Debug)]
struct AgentProfile {
    profiles: Profiles,
    name: String,
    url: String,
    owner: Owner,
    discovery: Option<Discovery>,
    /// The last successful check of the pinned receipt.
    pinned: Mutex<Option<PinCheck>>,
    watch: ProfileWatch,
    changes: Mutex<ProfileChanges>,
}

/// Numbers the profile's changes, so that an interrupted attempt to open the service loses none.
#[derive(Debug, Clone, Copy, Default)]
struct ProfileChanges {
    latest: u64,
    /// The latest change that accepted the loss of transactions.
    rollback: u64,
    /// The latest change before the service was opened.
    applied: u64,
}

impl ServiceSource for AgentProfile {
    type Service = Service;
    type Error = ClientError;

    async fn open(&self, earlier: Option<Arc<Service>>) -> client::Result<Service> {
        let changes = self.poll_profile(Duration::ZERO);
        let earlier = earlier.filter(|_| changes.rollback <= changes.applied);
        let opened = self.open_pinned(earlier).await;
        match &opened {
            Ok(_) => self.changes.lock().applied = changes.latest,
            Err(why) => tracing::warn!(url = self.url, %why, "the service is unavailable"),
        }
        opened
    }

    fn admits(&self) -> client::Result<bool> {
        Ok(!self.has_changed())
    }

    async fn keep_pin(&self, service: &Service) -> client::Result<()> {
        service.keep_pin().await?;
        let pin: Option<Pin> = self.profiles.recall(&self.name, PIN_FILE).ok().flatten();
        *self.pinned.lock() = pin.map(|pin| PinCheck { transaction: pin.transaction_id, at: client::now() });
        Ok(())
    }
}

impl AgentProfile {
    /// Returns whether another command has changed the profile, or accepted a rollback, since the service was opened.
    fn has_changed(&self) -> bool {
        let changes = self.poll_profile(TRUST_INTERVAL);
        changes.applied < changes.latest
    }

    fn poll_profile(&self, interval: Duration) -> ProfileChanges {
        let mut changes = self.changes.lock();
        if self.owner == Owner::User
            && let Some(change) = self.watch.poll(interval)
        {
            changes.latest += 1;
            if change.has_accepted_rollback {
                changes.rollback = changes.latest;
            }
        }
        *changes
    }

    fn profile(&self) -> client::Result<Profile> {
        self.profiles.load(&self.name)
    }

    /// Opens the service, which must still have all that the `earlier` connection saw.
    async fn open_pinned(&self, earlier: Option<Arc<Service>>) -> client::Result<Service> {
        let is_new = self.owner == Owner::Agent && self.profiles.recall::<Value>(&self.name, PIN_FILE)?.is_none();
        if is_new {
            self.record_node_policy().await?;
        }
        let mut service = match self.open_profile().await {
            Err(why @ ClientError::ServiceChanged { .. }) if is_new => {
                let Some(discovery) = &self.discovery else {
                    return Err(why);
                };
                let certificate = discovery.certificate().await.map_err(|told| changed(&self.url, &told))?;
                self.update(|profile| profile.service_certificate = certificate.to_pem())?;
                self.open_profile().await?
            }
            service => service?,
        };
        // Only a user's profile has commands that can accept the rollback in a recovery.
        let key = |service: &Service| service.connection().service().spki_der().to_vec();
        if let Some(earlier) = earlier.filter(|earlier| self.owner == Owner::User || key(earlier) == key(&service)) {
            service = service.continuing(&earlier);
            service.check_seen().await?;
        }
        for recovered in service.recovered() {
            tracing::warn!(
                url = self.url,
                last_transaction = recovered.last_transaction_id,
                handover = recovered.is_handover,
                opened_by = recovered.opened_by.join(", "),
                "the service was recovered and has a new certificate"
            );
        }
        self.keep_pin(&service).await?;
        Ok(service)
    }

    /// Records the node policy of a service that this agent is contacting for the first time (trust on first use).
    async fn record_node_policy(&self) -> client::Result<()> {
        let profile = self.profile()?;
        if profile.nodes.is_some() {
            return Ok(());
        }
        match trust_on_first_use(&profile.url, &profile.service()?).await {
            // Ignore a changed service certificate here. It is handled later, when the profile is used to connect to
            // the service.
            Err(ClientError::ServiceChanged { .. }) | Ok(None) => Ok(()),
            Ok(policy) => self.update(|profile| profile.nodes = policy),
            Err(why) => Err(why),
        }
    }

    fn update(&self, change: impl FnOnce(&mut Profile)) -> client::Result<()> {
        let mut profile = self.profile()?;
        change(&mut profile);
        self.profiles.save(&self.name, &profile)
    }

    /// Opens the profile on a blocking thread, because reading a key from a hardware token or vault can block.
    async fn open_profile(&self) -> client::Result<Service> {
        let profiles = self.profiles.clone();
        let name = self.name.clone();
        let runtime = tokio::runtime::Handle::current();
        let opening =
            tokio::task::spawn_blocking(move || runtime.block_on(Service::open(&profiles, &name, PinPolicy::Enforce)));
        let stopped =
            |why: tokio::task::JoinError| ClientError::Unreachable { url: self.url.clone(), why: why.to_string() };
        opening.await.map_err(stopped)?
    }
}

fn changed(url: &str, why: &Failure) -> ClientError {
    ClientError::ServiceChanged { url: url.to_owned(), why: why.message() }
}
