//! The team portal's shared state, and revalidation of signed-in users with the identity provider.

mod signing_in;

use std::{
    ops::Deref,
    sync::Arc,
    time::{Duration, Instant},
};

use agent::{Agent, Failure};
use axum::response::Response;
use http::{HeaderValue, StatusCode, header};
use parking_lot::Mutex;
use web_ui::{FormPermission, Tools};

use crate::{
    Config, PortalError, Result,
    audit_log::{AuditEntry, AuditEvent, AuditLog, create_directory, format_timestamp},
    authors::AuthorIndex,
    config::RoleSettings,
    http_client::ProviderError,
    notifications::PendingApprovalFeed,
    outcomes::{ApprovalOutcome, ApprovalResolution, OutcomeStore},
    pages::ProblemPage,
    pending_approvals::{ApprovalRequest, ApprovalRequestStore},
    provider::IdentityProvider,
    roles::{Claims, Roles, claim, missing_groups},
    saved_forms::SavedFormStore,
    session::{Session, SessionStore, UserIdentity, UserStatus},
    tls::TlsIdentity,
};

pub(crate) const CALLBACK_PATH: &str = "/desk/callback";
pub(crate) const SIGNED_OUT_PATH: &str = "/desk/signed-out";
/// Endpoint that receives back-channel logout tokens from the identity provider.
pub(crate) const BACK_CHANNEL_LOGOUT_PATH: &str = "/desk/back-channel-logout";

/// Base back-off after the identity provider fails to respond. Twice the duration of the failed request is added. No
/// request waits for the provider during the back-off.
const PROVIDER_BACKOFF: Duration = Duration::from_secs(3);
/// How long the identity provider's last confirmation of a user's roles is reused if the user signs or saves
/// frequently, so that the provider does not throttle the portal.
const MAX_CONFIRMATION_AGE: Duration = Duration::from_secs(60);
/// Maximum length of a group list in the server log.
const MAX_LOGGED_CHARS: usize = 1000;
/// Maximum number of refused forms written to the audit log per session. The rest go only to the server log.
const MAX_AUDITED_REFUSALS: usize = 50;

/// The reason why a user could not be revalidated, and so cannot sign.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RevalidationFailure {
    SignedOut,
    /// The provider rejected the user, who has either left the organisation or must sign in again.
    Removed,
    /// The identity provider is not responding.
    Unanswered,
}

impl RevalidationFailure {
    /// Returns the cause, as the audit log states it.
    pub(crate) fn cause(self) -> &'static str {
        match self {
            Self::SignedOut => "the session had ended",
            Self::Removed => "the identity provider rejected the person",
            Self::Unanswered => "the identity provider did not respond",
        }
    }
}

/// A team portal. Clones share the same state.
#[derive(Debug, Clone)]
pub struct Portal(Arc<PortalState>);

impl Deref for Portal {
    type Target = PortalState;

    fn deref(&self) -> &PortalState {
        &self.0
    }
}

/// The state that the clones of a [`Portal`] share.
#[derive(Debug)]
pub struct PortalState {
    config: Config,
    /// `https://HOST`, as browsers send it in the `Origin` header.
    pub(crate) origin: String,
    pub(crate) agent: Agent,
    pub(crate) pages: web_ui::PortalUi,
    provider: IdentityProvider,
    pub(crate) sessions: SessionStore,
    pub(crate) record: AuditLog,
    pub(crate) requests: Arc<ApprovalRequestStore>,
    pub(crate) outcomes: Arc<OutcomeStore>,
    /// Forms that were submitted after their session ended.
    pub(crate) saved_forms: SavedFormStore,
    /// The start of the current one-hour window, and the number of sign-ins rejected in it.
    refusals: Mutex<(Instant, usize)>,
    /// The TLS certificate and key, or `None` behind a reverse proxy.
    pub(crate) identity: Option<Arc<TlsIdentity>>,
}

/// Checks the configured certificate, key, client secret and CA certificates, and also the identity provider if
/// `is_online` is set. Returns one message per finding.
///
/// # Errors
/// Returns an error for the first invalid setting.
pub async fn check(config: &Config, is_online: bool) -> Result<Vec<String>> {
    let mut found = Vec::new();
    match TlsIdentity::read(&config.listen)? {
        Some(identity) => {
            let end = identity.describe_expiry();
            found.push(format!("the certificate matches its key and {end}"));
            if identity.is_expired() {
                found.push("warning: browsers reject expired certificates".into());
            }
            found.extend(host_name_warning(config, &identity));
        }
        None => found.push("TLS is terminated by a reverse proxy".into()),
    }
    let provider = build_provider(config)?;
    if is_online {
        let asked = provider.check().await;
        asked.map_err(|why| PortalError::setting("provider.issuer", why))?;
        found.push(format!("the identity provider responded as {}", config.provider.issuer));
        found.push(match provider.check_client().await {
            Ok(()) => "the identity provider did not reject the client's credentials".into(),
            Err(ProviderError::Settings(why)) => return Err(PortalError::setting("provider", why)),
            Err(why) => format!("warning: the client's credentials could not be tested: {why}"),
        });
    }
    if !config.two_people.is_empty() && config.roles.sign.is_empty() {
        found.push("warning: two_people requires two signers, but no one can sign: add a group to roles.sign".into());
    }
    found.push(format!("redirect URI to register with the identity provider: {}{CALLBACK_PATH}", config.origin()));
    found.push(format!("post-logout redirect URI: {}{SIGNED_OUT_PATH}", config.origin()));
    found.push(format!("back-channel logout URI: {}{BACK_CHANNEL_LOGOUT_PATH}", config.origin()));
    Ok(found)
}

/// Returns a warning if the TLS certificate does not cover the portal's host name.
fn host_name_warning(config: &Config, identity: &TlsIdentity) -> Option<String> {
    let host = config.host();
    let is_wrong = !identity.covers_host(&host);
    is_wrong.then(|| {
        format!(
            "warning: browsers will reject the certificate, because {host} is not one of its subject alternative \
             names"
        )
    })
}

fn build_provider(config: &Config) -> Result<IdentityProvider> {
    IdentityProvider::new(
        &config.provider,
        &config.roles.claim,
        format!("{}{CALLBACK_PATH}", config.origin()),
        config.sessions.signing_seconds(),
    )
}

impl Portal {
    /// Opens a portal on top of a member agent, which acts for the member. The member signs the audit log's new key.
    pub async fn open(config: Config, agent: Agent, tools: Tools) -> Result<Self> {
        let identity = TlsIdentity::read(&config.listen)?;
        if let Some(why) = identity.as_ref().and_then(|identity| host_name_warning(&config, identity)) {
            tracing::warn!("{why}");
        }
        let provider = build_provider(&config)?;
        create_directory(&config.directory)?;
        let requests = Arc::new(ApprovalRequestStore::open(
            config.directory.join("requests.json"),
            config.provider.registration(),
        )?);
        let outcomes = Arc::new(OutcomeStore::open(config.directory.join("outcomes.json"))?);
        let pages = web_ui::portal_ui(agent.clone(), tools).map_err(|why| PortalError::Setting(why.to_string()))?;
        let sessions = SessionStore::new(config.sessions).map_err(|why| PortalError::Setting(why.to_string()))?;
        // Open the audit log last, because doing so requires a signature from the member.
        let record = AuditLog::open(config.directory.join("record.jsonl"), &agent).await?;
        pages.set_author_lookup(Arc::new(AuthorIndex::new(record.clone())));
        agent.set_held_signatures(Arc::new(PendingApprovalFeed {
            requests: requests.clone(),
            origin: config.origin(),
            outcomes: outcomes.clone(),
        }));
        let portal = Self(Arc::new(PortalState {
            origin: config.origin(),
            sessions,
            requests,
            outcomes,
            saved_forms: SavedFormStore::default(),
            refusals: Mutex::new((Instant::now(), 0)),
            config,
            agent,
            pages,
            provider,
            record,
            identity,
        }));
        for one in portal.requests.remove_from_other_registrations() {
            portal.report_expiry(&one, "the portal's registration with the identity provider changed").await;
        }
        Ok(portal)
    }

    /// Returns whether the user can sign without reauthenticating.
    pub(crate) fn has_recent_authentication(&self, session: &Session) -> bool {
        let seconds = self.config.sessions.signing_seconds();
        seconds.is_none_or(|seconds| session.is_authenticated_within(seconds))
    }

    /// Returns how many minutes after signing in a user can still sign, or 0 if there is no limit.
    pub(crate) fn signing_minutes(&self) -> u32 {
        self.config.sessions.sign_minutes.unwrap_or_default()
    }

    /// Formats the user's last authentication time for the audit log. Returns `None` if the portal does not request
    /// that time from the provider.
    pub(crate) fn authentication_timestamp(&self, session: &Session) -> Option<String> {
        self.config.sessions.signing_seconds()?;
        let time = jiff::Timestamp::from_second(session.authenticated_at()).ok()?;
        Some(format_timestamp(time))
    }

    pub(crate) fn needs_dual_approval(&self, act: FormPermission) -> bool {
        self.config.needs_dual_approval(act)
    }

    /// Returns a user's most recently used session, which may have expired.
    pub(crate) fn session_of(&self, person: &UserIdentity) -> Option<Arc<Session>> {
        self.sessions.latest_for_user(&person.id)
    }

    // Revalidation of users with the identity provider.

    /// Returns a user's roles, rechecking with the identity provider after `check_seconds`. A user without a role is
    /// rechecked every time, in case one has just been granted.
    pub(crate) async fn current_roles(&self, session: &Session) -> Result<Roles, RevalidationFailure> {
        let longest = self.config.sessions.check_interval();
        let is_new = |standing: &UserStatus| standing.roles.read && standing.at.elapsed() < longest;
        let standing = self.revalidate_session(session, is_new).await;
        self.close_approvals_if_removed(&session.who, standing).await
    }

    /// Returns a user's roles from a provider check made no earlier than `time`. A slightly older check is accepted for
    /// a user who signs or saves frequently.
    pub(crate) async fn roles_confirmed_since(
        &self,
        session: &Session,
        time: Instant,
    ) -> Result<Roles, RevalidationFailure> {
        let is_frequent = session.record_submission();
        let is_new =
            |standing: &UserStatus| standing.at >= time || is_frequent && standing.at.elapsed() < MAX_CONFIRMATION_AGE;
        let standing = self.revalidate_session(session, is_new).await;
        self.close_approvals_if_removed(&session.who, standing).await
    }

    /// Closes a user's pending approvals if the provider rejected this session and confirms none of the user's other
    /// sessions. One rejection is not conclusive, because providers also end valid users' sessions, for example on a
    /// timeout.
    async fn close_approvals_if_removed(
        &self,
        who: &UserIdentity,
        standing: Result<Roles, RevalidationFailure>,
    ) -> Result<Roles, RevalidationFailure> {
        if standing == Err(RevalidationFailure::Removed) {
            let others = self.revalidate_other_user(who).await;
            if others.is_none_or(|others| others == Err(RevalidationFailure::Removed)) {
                self.close_approvals_requested_by(who).await;
            }
        }
        standing
    }

    /// Returns another user's current roles, using any of that user's sessions that the provider still confirms.
    /// Returns `None` if the user has no session, because the provider cannot be queried without one.
    pub(crate) async fn revalidate_other_user(&self, who: &UserIdentity) -> Option<Result<Roles, RevalidationFailure>> {
        let time = Instant::now();
        let mut is_removed = false;
        // A rejected session is removed, so each iteration tries a different session.
        while let Some(session) = self.session_of(who) {
            match self.revalidate_session(&session, |standing| standing.at >= time).await {
                Err(RevalidationFailure::Removed) => is_removed = true,
                Err(RevalidationFailure::SignedOut) => {}
                standing => return Some(standing),
            }
        }
        is_removed.then_some(Err(RevalidationFailure::Removed))
    }

    async fn revalidate_session(
        &self,
        session: &Session,
        is_new: impl Fn(&UserStatus) -> bool,
    ) -> Result<Roles, RevalidationFailure> {
        let known = || {
            if !self.sessions.is_open(session) {
                return Some(Err(RevalidationFailure::SignedOut));
            }
            let standing = session.status();
            if is_new(&standing) {
                return Some(Ok(standing.roles));
            }
            let was_silent = standing.silent_until.is_some_and(|until| Instant::now() < until);
            was_silent.then_some(Err(RevalidationFailure::Unanswered))
        };
        if let Some(known) = known() {
            return known;
        }
        let mut grant = session.grant.lock().await;
        // A concurrent request may have checked with the provider in the meantime.
        if let Some(known) = known() {
            return known;
        }
        let before = session.status();
        let began = Instant::now();
        match self.provider.revalidate_user(&mut grant, &session.who.id).await {
            Ok(claims) => {
                let roles = Roles::from_claims(&claims, &self.config.roles);
                session.set_status(UserStatus { roles, at: began, silent_until: None });
                let removed = AuditEntry::new(AuditEvent::Removed, Some(&session.who));
                let lost = before.roles.lost_in(roles);
                if before.roles.read && !roles.read {
                    self.audit(removed.with_note(self.why_no_role(&claims))).await;
                } else if !lost.is_empty() {
                    self.audit(removed.with_note(format!("roles lost: {}", lost.join(", ")))).await;
                }
                if before.roles.sign && !roles.sign {
                    self.close_approvals_requested_by(&session.who).await;
                }
                Ok(roles)
            }
            Err(ProviderError::Refused(why)) => {
                self.sessions.end(session);
                self.audit(AuditEntry::new(AuditEvent::Removed, Some(&session.who)).with_note(why)).await;
                Err(RevalidationFailure::Removed)
            }
            Err(ProviderError::Ended(why)) => {
                self.sessions.end(session);
                self.audit(AuditEntry::new(AuditEvent::SessionEnded, Some(&session.who)).with_note(why)).await;
                Err(RevalidationFailure::SignedOut)
            }
            // Treat a misconfiguration, or a response that fails verification, like an unavailable identity provider:
            // the user's roles are not confirmed, so signing is disabled.
            Err(ProviderError::Unanswered(why) | ProviderError::Settings(why) | ProviderError::False(why)) => {
                tracing::warn!(%why, "failed to verify the user with the identity provider; signing is disabled");
                session.set_status(UserStatus {
                    silent_until: Some(Instant::now() + PROVIDER_BACKOFF + 2 * began.elapsed()),
                    ..before
                });
                Err(RevalidationFailure::Unanswered)
            }
        }
    }

    /// Explains why these claims grant no role. The user's groups, spelled as the provider sent them, appear only in
    /// the server log.
    fn why_no_role(&self, claims: &Claims) -> String {
        let settings = &self.config.roles;
        if let Some(why) = missing_groups(claims, settings) {
            tracing::warn!(%why, "user has no role");
            return why;
        }
        let groups = format_groups(claims, settings);
        tracing::warn!(claim = settings.claim, groups, "user has no role: none of their groups is assigned one");
        "none of the user's groups has a role".into()
    }

    /// Appends an audit log entry, ignoring failure so that users keep read access. A failure is logged, and signing is
    /// disabled until the audit log is writable again.
    pub(crate) async fn audit(&self, entry: AuditEntry) {
        let _ = self.record.append(entry).await;
    }

    /// Appends the audit log entry of an action that must not happen unless it is recorded.
    pub(crate) async fn audit_first(&self, entry: AuditEntry) -> Result<(), Failure> {
        let appended = self.record.append(entry).await;
        appended.map_err(|why| Failure::new(503, "NotRecorded", format!("{why} No changes were made.")))
    }

    /// Logs that the portal refused the action that `entry` describes.
    pub(crate) async fn audit_refusal(&self, session: &Session, entry: AuditEntry, why: &str) {
        if session.count_refusal() < MAX_AUDITED_REFUSALS {
            self.audit(AuditEntry { event: AuditEvent::Refused, ..entry }.with_note(why)).await;
        } else {
            tracing::warn!(person = session.who.id, form = entry.form, why, "refused a form");
        }
    }

    /// Logs that the portal refused the form at `path` without reading its fields.
    pub(crate) async fn audit_refused_form(&self, session: &Session, path: &str, why: &str) {
        let entry = AuditEntry {
            act: self.pages.forms.permission_for(path),
            form: Some(path.to_owned()),
            ..AuditEntry::new(AuditEvent::Refused, Some(&session.who))
        };
        self.audit_refusal(session, entry, why).await;
    }

    /// Closes the pending approvals requested by a user who is no longer allowed to sign.
    pub(crate) async fn close_approvals_requested_by(&self, who: &UserIdentity) {
        for one in self.requests.remove_where(|approval| approval.by.id == who.id) {
            self.report_expiry(&one, "the requester is no longer allowed to sign").await;
        }
    }

    /// Logs that a pending approval closed without a decision, and notifies the requester.
    pub(crate) async fn report_expiry(&self, one: &ApprovalRequest, why: &str) {
        self.outcomes.add(ApprovalOutcome::new(one, ApprovalResolution::Expired { why: why.to_owned() }));
        self.audit(expiry_entry(one, why)).await;
    }
}

/// Returns the audit log entry for a pending approval that closed without a decision.
pub(crate) fn expiry_entry(one: &ApprovalRequest, why: &str) -> AuditEntry {
    AuditEntry {
        request: Some(one.id.clone()),
        act: Some(one.act),
        about: Some(one.action_summary()),
        form: Some(one.form.clone()),
        choice: one.choice().map(str::to_owned),
        seen: one.field("seen").map(str::to_owned),
        ..AuditEntry::new(AuditEvent::Expired, Some(&one.by)).with_note(why)
    }
}

/// Formats a user's groups for the server log, spelled as the provider sent them.
fn format_groups(claims: &Claims, settings: &RoleSettings) -> String {
    let groups = claim(claims, &settings.claim).map(ToString::to_string).unwrap_or_default();
    groups.chars().take(MAX_LOGGED_CHARS).collect()
}

/// Returns the error page shown while the identity provider is unavailable. `typed` is the user's form input, which the
/// page shows again.
pub(crate) fn provider_unavailable_page(typed: Vec<String>) -> Response {
    let why = "Your organisation's sign-in service is not responding. Try again in a minute, and contact your \
         administrator if the problem continues.";
    let page = ProblemPage { typed, ..ProblemPage::new("Sign-in is temporarily unavailable.", why) };
    page.with_next("/ui", "Try again").page(None, StatusCode::SERVICE_UNAVAILABLE)
}

pub(crate) fn with_cookie(mut response: Response, cookie: HeaderValue) -> Response {
    response.headers_mut().append(header::SET_COOKIE, cookie);
    response
}
