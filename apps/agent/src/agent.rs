use std::{
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
    time::Duration,
};

use client::{Identity, InboxItem, News, NewsReader, Profiles};
use supervisor::Mutex;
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
    upstream::{Session, Upstream},
    watcher::{
        pending::{EndedSignature, HeldSignatures},
        receivers::Reminding,
        reminders::Reminders,
    },
    workspace::{Workspace, set_identity},
};

/// Default directory of the token cache of a Microsoft sign-in, as in the image of cgs-client.
const TOKEN_CACHE: &str = "/app/token_cache";
/// Default time between two checks of the service.
const WATCH_INTERVAL: Duration = Duration::from_secs(60);
/// Longest time for which a page waits for news.
const NEWS_PATIENCE: Duration = Duration::from_secs(1);
/// Shortest token for other machines, in characters.
const MIN_TOKEN_CHARS: usize = 16;

/// Settings of an agent.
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
    data_store: Option<PathBuf>,
}

impl Settings {
    /// Creates the settings of an agent that is configured by `POST /configure`. It remembers its identity and its
    /// services in `directory`, which no other agent may use.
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
            data_store: None,
        }
    }

    /// Speaks for a profile that `cgs login` has created, and refuses `POST /configure`.
    pub fn for_profile(self, profiles: Profiles, name: String) -> Self {
        Self {
            profile: Some((profiles, name)),
            ..self
        }
    }

    /// Lets a member without a profile begin: with a key, and with an invitation to a service. The profile is stored under this
    /// name, or under one after that of the member.
    pub fn for_newcomer(self, profiles: Profiles, name: Option<String>) -> Self {
        Self {
            newcomer: Some(Newcomer { profiles, name }),
            ..self
        }
    }

    /// Serves pages only, and only to browsers that have opened an address from [`page_address`](crate::page_address). Other
    /// users of this machine are refused, as far as the system tells them apart.
    pub fn for_pages_only(mut self) -> Self {
        self.guard = self.guard.for_pages_only();
        self
    }

    /// Also answers browsers of other users of this machine, or of unknown ones: the connections of Windows are not listed on WSL.
    pub fn for_any_user(mut self) -> Self {
        self.guard = self.guard.for_any_user();
        self
    }

    /// Sets the URL that returns a token for users with the authentication mode `LocalIdp`.
    pub fn with_local_idp(self, url: String) -> Self {
        Self {
            local_idp: Some(url),
            ..self
        }
    }

    /// Sets the directory with the token cache for users with the authentication mode `MsLogin`.
    pub fn with_token_cache(self, directory: PathBuf) -> Self {
        Self {
            token_cache: directory,
            ..self
        }
    }

    /// Accepts requests from other machines if they have this token.
    ///
    /// # Errors
    /// [`AgentError::Setting`] for a token that is too short or cannot be sent in a header.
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

    /// Requires the token of requests from this machine too.
    pub fn requiring_token_of_all(mut self) -> Self {
        self.guard = self.guard.requiring_token_of_all();
        self
    }

    /// Sends new items of the inbox to this URL.
    pub fn with_webhook(self, url: String) -> Self {
        Self {
            webhook: Some(url),
            ..self
        }
    }

    /// Tells people what awaits the member, and by when to answer.
    pub fn with_reminders(self, reminders: Reminders) -> Self {
        Self { reminders, ..self }
    }

    /// Sets the address of the page, which messages name.
    pub fn with_page(self, url: String) -> Self {
        Self {
            page: Some(url),
            ..self
        }
    }

    /// Sets the time between two checks of the service; one minute by default.
    pub fn with_watch_interval(self, interval: Duration) -> Self {
        Self {
            watch_interval: interval,
            ..self
        }
    }

    /// Sets the folder from which clean rooms read encrypted data. The page puts tables there.
    pub fn with_data_store(self, folder: PathBuf) -> Self {
        Self {
            data_store: Some(folder),
            ..self
        }
    }
}

/// The place of the profile that a newcomer will get.
#[derive(Debug, Clone)]
pub(crate) struct Newcomer {
    pub(crate) profiles: Profiles,
    /// Name of the profile; `None` for one after the name of the member.
    pub(crate) name: Option<String>,
}

/// A member's or user's agent. Clones share its state.
#[derive(Debug, Clone)]
pub struct Agent(pub(crate) Arc<Inner>);

#[derive(Debug)]
pub(crate) struct Inner {
    pub(crate) home: Home,
    /// Name of the profile that the agent speaks for.
    pub(crate) profile: Option<String>,
    pub(crate) newcomer: Option<Newcomer>,
    local_idp: Option<String>,
    pub(crate) token_cache: PathBuf,
    pub(crate) guard: Guard,
    pub(crate) metrics: Metrics,
    pub(crate) reminding: Reminding,
    pub(crate) news: NewsReader,
    pub(crate) openings: Openings,
    /// The news that pages have shown last.
    latest_news: Mutex<Vec<News>>,
    /// Signatures that wait for a second person, if somebody keeps such.
    pub(crate) held_signatures: OnceLock<Arc<dyn HeldSignatures>>,
    pub(crate) watch_interval: Duration,
    pub(crate) data_store: Option<PathBuf>,
    pub(crate) watched: Watched,
    pub(crate) restarts: Restarts,
    /// When the agent has signed the state of the service.
    pub(crate) last_signature: LastSignature,
    /// Notified when the workspace changes.
    pub(crate) reconfigured: Notify,
    workspace: Mutex<Arc<Workspace>>,
    /// Held by the one request that configures the agent.
    pub(crate) configuring: tokio::sync::Mutex<()>,
}

impl Agent {
    /// Opens an agent with the identity of its profile, or with that of the last `POST /configure`. Nothing is sent.
    ///
    /// # Errors
    /// See [`AgentError`].
    pub async fn open(settings: Settings) -> Result<Self> {
        let reminding = Reminding::new(settings.reminders, settings.webhook.as_deref(), settings.page)?;
        if let Some((profiles, name)) = &settings.profile {
            // Before the agent creates its directory, which can be in that of the profile.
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
            data_store: settings.data_store,
            watched: Watched::default(),
            restarts: Restarts::default(),
            last_signature: LastSignature::default(),
            reconfigured: Notify::new(),
            workspace: Mutex::default(),
            configuring: tokio::sync::Mutex::default(),
        };
        let workspace = match &settings.profile {
            Some((profiles, name)) => Workspace::of_profile(profiles, name).await?,
            None => inner.stored().await?,
        };
        inner.replace(workspace);
        Ok(Self(Arc::new(inner)))
    }

    /// Returns whether requests with a token are accepted, so that the agent may listen for other machines.
    #[must_use]
    pub fn has_token(&self) -> bool {
        self.0.guard.has_token()
    }

    /// Returns whether the agent has an identity. Otherwise `POST /configure` gives it one.
    #[must_use]
    pub fn is_configured(&self) -> bool {
        self.0.workspace().caller.is_some()
    }

    /// Opens the configured service, unless it is open. It must have all that this agent has seen.
    ///
    /// # Errors
    /// `Exception` for an agent without identity or service, `ServiceRolledBack`, `ServiceNotProven`, and other errors of
    /// the connection.
    pub async fn session(&self) -> Result<Session, Failure> {
        let workspace = self.0.workspace();
        let upstream = Upstream::new(workspace.service.clone(), workspace.caller.clone(), None);
        let service = upstream.service().await?;
        Ok(Session {
            upstream,
            service,
            guard: None,
        })
    }

    /// Returns the problem that the last check of the service has found.
    #[must_use]
    pub fn problem(&self) -> Option<String> {
        self.0.watched.problem()
    }

    /// Returns the end of the day by which to answer an item of the inbox, in seconds since 1970; `None` if nobody has set days for
    /// it.
    #[must_use]
    pub fn answer_by(&self, item: &InboxItem) -> Option<i64> {
        let workspace = self.0.workspace();
        let me = workspace.member().map(|member| member.id.as_str());
        self.0.reminding.answer_by(workspace.service.as_ref()?.url(), me, item)
    }

    /// Returns what the member may want to know, and what awaits no signature of it. A page does not wait until the service has named the
    /// ends of thousands of contracts: it gets the earlier news then, and the next one the present ones.
    pub async fn news(&self) -> Vec<News> {
        let agent = self.clone();
        let reading = tokio::spawn(async move {
            let session = agent.session().await?;
            let news = agent.0.news.read(&session.service).await?;
            agent.0.latest_news.lock().clone_from(&news);
            Ok::<_, Failure>(news)
        });
        match tokio::time::timeout(NEWS_PATIENCE, reading).await {
            Ok(Ok(Ok(news))) => return news,
            Ok(Ok(Err(why))) => tracing::warn!(why = why.message(), "updates are temporarily unavailable"),
            Ok(Err(why)) => tracing::error!(%why, "failed to read updates"),
            Err(_) => {}
        }
        self.0.latest_news.lock().clone()
    }

    /// Returns the signatures of the last days that no second person has confirmed.
    pub async fn ended_signatures(&self) -> Vec<EndedSignature> {
        self.0.ended_signatures().await
    }

    /// Has people also told of signatures that wait for a second person. Only the first call has an effect.
    pub fn tell_of(&self, held: Arc<dyn HeldSignatures>) {
        let _ = self.0.held_signatures.set(held);
    }

    /// Signs a statement of the member for others than the service. `kind` must be none of the types of governance requests. It
    /// can take a while: a token may need a touch.
    ///
    /// # Errors
    /// 500 for a user, who has no key; errors of the key.
    pub async fn sign_statement(&self, kind: &'static str, statement: &[u8]) -> Result<Vec<u8>, Failure> {
        let workspace = self.0.workspace();
        let member = workspace.member().cloned().ok_or_else(Failure::not_configured)?;
        let reading = spawn_blocking(move || Identity::read(&member.certificate_file, &member.key_file));
        let identity = reading
            .await
            .map_err(|why| Failure::new(500, "AgentSettings", why.to_string()))??;
        Ok(identity.sign_request(kind, None, statement).await?)
    }
}

impl Inner {
    /// As [`Agent::ended_signatures`].
    pub(crate) async fn ended_signatures(&self) -> Vec<EndedSignature> {
        let Some(held) = self.held_signatures.get().cloned() else {
            return Vec::new();
        };
        spawn_blocking(move || held.ended()).await.unwrap_or_default()
    }

    /// Returns the present workspace.
    pub(crate) fn workspace(&self) -> Arc<Workspace> {
        self.workspace.lock().clone()
    }

    /// Replaces the workspace. Requests in progress keep the earlier one.
    pub(crate) fn replace(&self, workspace: Workspace) {
        *self.workspace.lock() = Arc::new(workspace);
        self.latest_news.lock().clear();
        self.reconfigured.notify_one();
    }

    /// Restores the workspace of the last `POST /configure`. If its key cannot be read, the agent is not configured: the
    /// passphrase may be lost with a restart of the machine.
    async fn stored(&self) -> Result<Workspace> {
        let Some(stored) = self.home.workspace()? else {
            return Ok(Workspace::default());
        };
        let (caller, signing_cert_id) = match stored.caller {
            StoredCaller::User { auth_mode } => match self.token_source(auth_mode) {
                Ok(source) => (Caller::User(source), None),
                Err(why) => return Ok(not_restored(&why)),
            },
            StoredCaller::Member {
                certificate,
                key,
                signing_cert_id,
            } => match self.stored_member(certificate, key, signing_cert_id.is_some()).await {
                Ok(member) => (Caller::Member(member), signing_cert_id),
                Err(why) => return Ok(not_restored(&why)),
            },
            StoredCaller::Own { certificate, key } => {
                return Workspace::of_own_key(certificate, key)
                    .await
                    .or_else(|why| Ok(not_restored(&why.to_string())));
            }
            StoredCaller::Profile { name } => {
                let Some(newcomer) = &self.newcomer else {
                    return Ok(not_restored("the stored identity belongs to a profile"));
                };
                return Workspace::of_profile(&newcomer.profiles, &name)
                    .await
                    .or_else(|why| Ok(not_restored(&why.to_string())));
            }
        };
        let services = self.home.services();
        if let Some(name) = &stored.service {
            // The process may have ended while it was configured again.
            set_identity(&services, name, Some(&caller))?;
        }
        let service = stored
            .service
            .map(|name| ServiceLink::new(&services, &name, Owner::Agent, stored.discovery));
        Ok(Workspace::new(
            Arc::new(caller),
            service.transpose()?.map(Arc::new),
            signing_cert_id,
        ))
    }

    async fn stored_member(&self, certificate: PathBuf, key: PathBuf, is_in_vault: bool) -> Result<Member, String> {
        if !is_in_vault {
            self.unlock(&key)?;
        }
        Member::read(certificate, key).await.map_err(|why| why.to_string())
    }

    /// Provides the passphrase of a stored key to the connections that read it.
    fn unlock(&self, key: &Path) -> Result<(), String> {
        let passphrase = passphrase_for_stored_key(key, self.home.directory())?;
        let passphrase = passphrase.ok_or("its passphrase was kept only in memory, and the machine has restarted")?;
        client::keep_passphrase(key, passphrase);
        Ok(())
    }

    /// Returns the source of tokens for a user.
    ///
    /// # Errors
    /// A text that names the missing setting.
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

/// Outcome of the last check of the service.
#[derive(Debug, Default)]
pub(crate) struct Watched(Mutex<Option<String>>);

impl Watched {
    /// Returns the problem that the last check has found.
    pub(crate) fn problem(&self) -> Option<String> {
        self.0.lock().clone()
    }

    pub(crate) fn set(&self, problem: Option<String>) {
        *self.0.lock() = problem;
    }
}

fn not_restored(why: &str) -> Workspace {
    tracing::warn!(%why, "failed to restore the stored identity: configure the agent again (POST /configure)");
    Workspace::default()
}
