use std::{
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    time::Duration,
};

use client::{AccessWithdrawal, InboxItem, News, NewsReader, Profiles};
use parking_lot::Mutex;
use tokio::{sync::Notify, task::spawn_blocking};

use crate::{
    AgentError,
    caller::{AuthMode, Caller, Member, MsLogin, TokenSource},
    daily_acknowledgement::LastSignature,
    error::Result,
    guard::Guard,
    home::{Home, StoredCaller, passphrase_for_stored_key},
    link::{Owner, ServiceLink},
    metrics::Metrics,
    reply::Failure,
    result_decryption::Openings,
    resume::Restarts,
    upstream::{Session, SigningGuard},
    watcher::{
        pending::{EndedSignature, HeldSignatures},
        receivers::Notifier,
        reminders::Reminders,
    },
    workspace::{Workspace, set_identity},
};

/// Default directory of the token cache for Microsoft sign-in. It matches the cgs-client container image.
const TOKEN_CACHE: &str = "/app/token_cache";
/// Default interval at which the agent polls the service to update the pinned receipts and look for items that await
/// the member's decision.
const WATCH_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum time that a web UI page waits for the service's news (updates that need no signature) before it shows the
/// previously fetched news.
const NEWS_TIMEOUT: Duration = Duration::from_secs(1);
/// Minimum length of the remote access token, in characters.
const MIN_TOKEN_CHARS: usize = 16;

#[derive(Debug)]
#[must_use]
pub struct Settings {
    directory: PathBuf,
    profile: Option<(Profiles, String)>,
    newcomer: Option<Newcomer>,
    local_idp: Option<String>,
    token_cache: PathBuf,
    guard: Guard,
    webhook: Option<String>,
    reminders: Reminders,
    page: Option<String>,
    watch_interval: Duration,
    confirms_restarts: bool,
    allows_discovery: bool,
    data_store: Option<PathBuf>,
}

impl Settings {
    /// Creates settings for an agent that is configured through `POST /configure`. The agent stores its identity and
    /// known services in `directory`, which must not be shared with another agent.
    pub fn new(directory: PathBuf) -> Self {
        Self {
            directory,
            profile: None,
            newcomer: None,
            local_idp: None,
            token_cache: TOKEN_CACHE.into(),
            guard: Guard::default(),
            webhook: None,
            reminders: Reminders::default(),
            page: None,
            watch_interval: WATCH_INTERVAL,
            confirms_restarts: true,
            allows_discovery: false,
            data_store: None,
        }
    }

    /// Makes the agent use a profile created by `cgs login`. `POST /configure` cannot change it.
    pub fn for_profile(self, profiles: Profiles, name: String) -> Self {
        Self { profile: Some((profiles, name)), ..self }
    }

    /// Lets a member without a profile get started by creating a key and accepting an invitation. The new profile is
    /// stored as `name`, or under a name derived from the member's name.
    pub fn for_newcomer(self, profiles: Profiles, name: Option<String>) -> Self {
        Self { newcomer: Some(Newcomer { profiles, name }), ..self }
    }

    /// Serves only the web UI, and only to browsers that have opened a login link from
    /// [`login_link`](crate::login_link). Other users of this machine are rejected, provided that the operating
    /// system can identify them.
    pub fn for_pages_only(mut self) -> Self {
        self.guard = self.guard.for_pages_only();
        self
    }

    /// Leaves the confirmation of every restart to the web UI's users.
    pub fn without_automatic_confirmation(self) -> Self {
        Self { confirms_restarts: false, ..self }
    }

    /// Lets callers name a discovery endpoint instead of the service certificate.
    pub fn allowing_discovery(self) -> Self {
        Self { allows_discovery: true, ..self }
    }

    /// Also serves browsers that belong to other or unidentified users of this machine. This is needed on WSL, which
    /// does not list connections from Windows.
    pub fn for_any_user(mut self) -> Self {
        self.guard = self.guard.for_any_user();
        self
    }

    /// Sets the URL that returns a token for users with the authentication mode `LocalIdp`.
    pub fn with_local_idp(self, url: String) -> Self {
        Self { local_idp: Some(url), ..self }
    }

    /// Sets the token cache directory for users with the authentication mode `MsLogin`.
    pub fn with_token_cache(self, directory: PathBuf) -> Self {
        Self { token_cache: directory, ..self }
    }

    /// Accepts requests from other machines if they present this token.
    ///
    /// # Errors
    /// Returns [`AgentError::Setting`] if the token is too short or cannot be sent in a header.
    pub fn with_token(mut self, token: &str) -> Result<Self> {
        let is_visible = token.bytes().all(|byte| byte.is_ascii_graphic());
        if token.len() < MIN_TOKEN_CHARS || !is_visible {
            let why = format!(
                "the token for remote access must be at least {MIN_TOKEN_CHARS} visible ASCII characters long: \
                 generate one with `openssl rand -hex 32`"
            );
            return Err(AgentError::Setting(why));
        }
        self.guard = self.guard.with_token(token);
        Ok(self)
    }

    /// Requires the token for requests from this machine as well.
    pub fn requiring_token_of_all(mut self) -> Self {
        self.guard = self.guard.requiring_token_of_all();
        self
    }

    /// Sends new inbox items to this webhook URL.
    pub fn with_webhook(self, url: String) -> Self {
        Self { webhook: Some(url), ..self }
    }

    /// Enables reminders about what is waiting for the member and when a response is due.
    pub fn with_reminders(self, reminders: Reminders) -> Self {
        Self { reminders, ..self }
    }

    /// Sets the web UI URL that notifications link to.
    pub fn with_page(self, url: String) -> Self {
        Self { page: Some(url), ..self }
    }

    /// Sets the interval between checks of the service. The default is one minute.
    pub fn with_watch_interval(self, interval: Duration) -> Self {
        Self { watch_interval: interval, ..self }
    }

    /// Sets the folder from which clean rooms read encrypted data. The web UI stores uploaded tables there.
    pub fn with_data_store(self, folder: PathBuf) -> Self {
        Self { data_store: Some(folder), ..self }
    }
}

/// Where to store the profile of a member who does not have one yet.
#[derive(Debug, Clone)]
pub(crate) struct Newcomer {
    pub(crate) profiles: Profiles,
    /// Profile name, or `None` to derive it from the member's name.
    pub(crate) name: Option<String>,
}

/// An agent that acts for a member or user. Clones share the same state.
#[derive(Debug, Clone)]
pub struct Agent(pub(crate) Arc<Inner>);

#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) home: Home,
    /// Name of the profile that the agent acts for.
    pub(crate) profile: Option<String>,
    pub(crate) newcomer: Option<Newcomer>,
    local_idp: Option<String>,
    pub(crate) token_cache: PathBuf,
    pub(crate) guard: Guard,
    pub(crate) metrics: Metrics,
    pub(crate) reminding: Notifier,
    pub(crate) news: NewsReader,
    pub(crate) openings: Openings,
    /// The most recently fetched news, shown when a new fetch fails or times out.
    latest_news: Mutex<Vec<News>>,
    /// Source of the signatures awaiting dual approval, if one has been registered.
    pub(crate) held_signatures: OnceLock<Arc<dyn HeldSignatures>>,
    pub(crate) watch_interval: Duration,
    pub(crate) confirms_restarts: bool,
    pub(crate) allows_discovery: bool,
    pub(crate) data_store: Option<PathBuf>,
    /// The problem that the last periodic check of the service found, if any.
    pub(crate) problem: Mutex<Option<String>>,
    pub(crate) restarts: Restarts,
    /// When the agent last signed its automatic daily acknowledgement of the service state.
    pub(crate) last_signature: LastSignature,
    /// Notified when the workspace changes.
    pub(crate) reconfigured: Notify,
    workspace: Mutex<Arc<Workspace>>,
    pub(crate) configuring: tokio::sync::Mutex<()>,
}

impl Agent {
    /// Opens an agent with the identity from its profile or from the last `POST /configure`. No requests are sent.
    pub async fn open(settings: Settings) -> Result<Self> {
        let reminding = Notifier::new(settings.reminders, settings.webhook.as_deref(), settings.page)?;
        if let Some((profiles, name)) = &settings.profile {
            // Load the profile first, because the agent's directory, created next, may be inside the profile's
            // directory.
            profiles.load(name)?;
        }
        let home = Home::open(settings.directory)?;
        let inner = Inner {
            home,
            profile: settings.profile.as_ref().map(|(_, name)| name.clone()),
            newcomer: settings.newcomer,
            local_idp: settings.local_idp,
            token_cache: settings.token_cache,
            guard: settings.guard,
            metrics: Metrics::default(),
            reminding,
            news: NewsReader::default(),
            openings: Openings::default(),
            latest_news: Mutex::default(),
            held_signatures: OnceLock::new(),
            watch_interval: settings.watch_interval,
            confirms_restarts: settings.confirms_restarts,
            allows_discovery: settings.allows_discovery,
            data_store: settings.data_store,
            problem: Mutex::default(),
            restarts: Restarts::default(),
            last_signature: LastSignature::default(),
            reconfigured: Notify::new(),
            workspace: Mutex::default(),
            configuring: tokio::sync::Mutex::default(),
        };
        let workspace = match &settings.profile {
            Some((profiles, name)) => Workspace::from_profile(profiles, name).await?,
            None => inner.restore_workspace().await?,
        };
        inner.replace(workspace);
        Ok(Self(Arc::new(inner)))
    }

    /// Returns `true` if a remote access token is set, which allows the agent to listen for other machines.
    pub fn has_token(&self) -> bool {
        self.0.guard.has_token()
    }

    /// Returns `true` if the agent has an identity. If not, `POST /configure` provides one.
    pub fn is_configured(&self) -> bool {
        self.0.workspace().caller.is_some()
    }

    /// Returns the location and name of the profile that the agent acts for, or `None` if the agent has no service or
    /// was configured through `POST /configure`.
    pub fn profile(&self) -> Option<(Profiles, String)> {
        self.0.workspace().service.as_ref()?.user_profile()
    }

    /// Returns a session with the configured service, connecting first if necessary. The service's ledger must contain
    /// every transaction that this agent has seen. `guard` applies to everything that the session sends.
    ///
    /// # Errors
    /// Returns `Exception` if the agent has no identity or service. Also returns `ServiceRolledBack`,
    /// `ServiceNotProven` and other connection errors.
    pub async fn session(&self, guard: Option<Arc<dyn SigningGuard>>) -> Result<Session, Failure> {
        let upstream = self.0.workspace().upstream().with_guard(guard);
        let service = upstream.service().await?;
        Ok(Session { upstream, service })
    }

    /// Sends withdrawals if `guard` allows it. This needs no session, so that they are kept while the service is down.
    ///
    /// # Errors
    /// Returns `WithdrawalPending` if the agent will send a withdrawal again. Otherwise, see [`Session::signed`].
    pub async fn withdraw(
        &self,
        withdrawals: &[AccessWithdrawal],
        guard: Option<Arc<dyn SigningGuard>>,
    ) -> Result<(), Failure> {
        let upstream = self.0.workspace().upstream().with_guard(guard);
        upstream.withdraw_access(withdrawals).await
    }

    /// Returns the problem that the agent found in its last periodic check of the service, if any.
    pub fn problem(&self) -> Option<String> {
        self.0.problem.lock().clone()
    }

    /// Returns the deadline for responding to an inbox item, as the end of a day in seconds since the Unix epoch.
    /// Returns `None` if no response period is configured for the item.
    pub fn answer_by(&self, item: &InboxItem) -> Option<i64> {
        let workspace = self.0.workspace();
        let me = workspace.member().map(|member| member.id.as_str());
        self.0.reminding.answer_by(workspace.service.as_ref()?.url(), me, item)
    }

    /// Returns news for the member: updates that may be of interest but need no signature.
    ///
    /// Fetching the end dates of thousands of contracts can be slow. On timeout, this method returns the previous news
    /// and lets the fetch finish in the background for the next call.
    pub async fn news(&self) -> Vec<News> {
        let agent = self.clone();
        let reading = tokio::spawn(async move {
            let session = agent.session(None).await?;
            let news = agent.0.news.read(&session.service).await?;
            agent.0.latest_news.lock().clone_from(&news);
            Ok::<_, Failure>(news)
        });
        match tokio::time::timeout(NEWS_TIMEOUT, reading).await {
            Ok(Ok(Ok(news))) => return news,
            Ok(Ok(Err(why))) => tracing::warn!(why = why.message(), "updates are temporarily unavailable"),
            Ok(Err(why)) => tracing::error!(%why, "failed to read updates"),
            Err(_) => {}
        }
        self.0.latest_news.lock().clone()
    }

    /// Returns the team portal's requests for a second user's approval (dual approval) that were declined or expired in
    /// the last few days.
    pub async fn ended_signatures(&self) -> Vec<EndedSignature> {
        self.0.ended_signatures().await
    }

    /// Registers a source of signatures awaiting dual approval, so that notifications include them. Only the first call
    /// has an effect.
    pub fn set_held_signatures(&self, held: Arc<dyn HeldSignatures>) {
        let _ = self.0.held_signatures.set(held);
    }

    /// Signs a statement by the member that is intended for recipients other than the service. `kind` must not be a
    /// governance request type. Signing can be slow, because a hardware token may need a touch.
    ///
    /// # Errors
    /// Returns 500 if the agent acts for a user, who has no key. Also fails if the key cannot be used.
    pub async fn sign_statement(&self, kind: &'static str, statement: &[u8]) -> Result<Vec<u8>, Failure> {
        let workspace = self.0.workspace();
        let member = workspace.member().cloned().ok_or_else(Failure::not_configured)?;
        let reading = spawn_blocking(move || client::read_identity(&member.certificate_file, &member.key_file));
        let identity = reading.await.map_err(|why| Failure::new(500, "AgentSettings", why.to_string()))??;
        Ok(identity.sign_request(kind, None, statement).await?)
    }
}

impl Inner {
    /// See [`Agent::ended_signatures`].
    pub(crate) async fn ended_signatures(&self) -> Vec<EndedSignature> {
        let Some(held) = self.held_signatures.get().cloned() else {
            return Vec::new();
        };
        spawn_blocking(move || held.ended()).await.unwrap_or_default()
    }

    pub(crate) fn workspace(&self) -> Arc<Workspace> {
        self.workspace.lock().clone()
    }

    /// Replaces the workspace. Requests in progress continue to use the previous workspace.
    pub(crate) fn replace(&self, workspace: Workspace) {
        *self.workspace.lock() = Arc::new(workspace);
        self.latest_news.lock().clear();
        self.reconfigured.notify_one();
    }

    /// Restores the workspace from the last `POST /configure`. If its key cannot be read, for example because a reboot
    /// lost the passphrase, the agent starts unconfigured.
    async fn restore_workspace(&self) -> Result<Workspace> {
        let Some(stored) = self.home.workspace()? else {
            return Ok(Workspace::default());
        };
        let (caller, signing_cert_id) = match stored.caller {
            StoredCaller::User { auth_mode } => match self.token_source(auth_mode) {
                Ok(source) => (Caller::User(source), None),
                Err(why) => return Ok(not_restored(&why)),
            },
            StoredCaller::Member { certificate, key, signing_cert_id } => {
                match self.stored_member(certificate, key, signing_cert_id.is_some()).await {
                    Ok(member) => (Caller::Member(member), signing_cert_id),
                    Err(why) => return Ok(not_restored(&why)),
                }
            }
            StoredCaller::Own { certificate, key } => {
                return Workspace::from_own_key(certificate, key)
                    .await
                    .or_else(|why| Ok(not_restored(&why.to_string())));
            }
            StoredCaller::Profile { name } => {
                let Some(newcomer) = &self.newcomer else {
                    return Ok(not_restored("the stored identity belongs to a profile"));
                };
                return Workspace::from_profile(&newcomer.profiles, &name)
                    .await
                    .or_else(|why| Ok(not_restored(&why.to_string())));
            }
        };
        let services = self.home.services();
        if let Some(name) = &stored.service {
            // Write the stored identity into the service's profile again, in case the process exited partway through
            // `POST /configure`.
            set_identity(&services, name, Some(&caller))?;
        }
        let discovery = stored.discovery.filter(|_| self.allows_discovery);
        let service = stored.service.map(|name| ServiceLink::new(&services, &name, Owner::Agent, discovery));
        Ok(Workspace::new(Arc::new(caller), service.transpose()?.map(Arc::new), signing_cert_id))
    }

    async fn stored_member(&self, certificate: PathBuf, key: PathBuf, is_in_vault: bool) -> Result<Member, String> {
        if !is_in_vault {
            self.unlock(&key)?;
        }
        Member::read(certificate, key).await.map_err(|why| why.to_string())
    }

    /// Looks up the passphrase of a stored key file and registers it with the `client` crate, which needs it whenever a
    /// connection reads the key.
    fn unlock(&self, key: &Path) -> Result<(), String> {
        let passphrase = passphrase_for_stored_key(key, self.home.directory())?;
        let passphrase = passphrase.ok_or("its passphrase was kept only in memory, and the machine has restarted")?;
        client::keep_passphrase(key, passphrase);
        Ok(())
    }

    /// Returns the token source for a user with the given authentication mode.
    ///
    /// # Errors
    /// Returns a message that identifies the missing setting.
    pub(crate) fn token_source(&self, mode: AuthMode) -> Result<TokenSource, String> {
        match mode {
            AuthMode::LocalIdp => self.local_idp.clone().map(TokenSource::LocalIdp).ok_or_else(|| {
                "AuthMode LocalIdp requires an identity provider: start the agent with LOCAL_IDP_ENDPOINT set.".into()
            }),
            AuthMode::MsLogin => Ok(TokenSource::MsLogin(Arc::new(MsLogin::in_directory(&self.token_cache)))),
            AuthMode::AzureLogin => Ok(TokenSource::AzureLogin),
        }
    }
}

fn not_restored(why: &str) -> Workspace {
    tracing::warn!(%why, "failed to restore the stored identity: configure the agent again (POST /configure)");
    Workspace::default()
}
