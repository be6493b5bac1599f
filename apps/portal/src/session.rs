//! User sessions. Sessions are held only in memory, so users must sign in again after the portal restarts, which the
//! identity provider usually allows without prompting.
//!
//! An expired session serves no requests, but stays in the store until its user signs in again or signs out. Its tokens
//! are still needed to sign out at the identity provider, and to revalidate the requester of a pending approval.

use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    sync::Arc,
    time::{Duration, Instant},
};

use crypto::{Digest, Zeroizing, hmac_sha256, random_bytes, sha256};
use http::{HeaderMap, HeaderValue, header};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use tokio::{sync::Notify, time::timeout};

use crate::{
    config::{Secret, SessionSettings},
    provider::{AuthenticatedUser, Grant, LogoutNotice, PendingSignIn},
    roles::{Claims, Roles},
    token::string_claim,
};

/// Name of the session cookie. The `__Host-` prefix prevents other hosts from setting it and restricts it to TLS (RFC
/// 6265bis section 4.1.3.2).
const SESSION_COOKIE: &str = "__Host-cgs-desk";
/// Name of the cookie that binds a sign-in attempt to the browser that started it.
const SIGN_IN_COOKIE: &str = "__Host-cgs-sign-in";
/// Time allowed for signing in at the identity provider.
const SIGN_IN_TIMEOUT: Duration = Duration::from_secs(900);
/// Maximum number of sign-ins for which the return page and completion status are remembered. The oldest is evicted,
/// and then redirects to the home page instead. Eviction does not allow replay, because the provider rejects a reused
/// authorisation code.
const MAX_SIGN_INS: usize = 10_000;
/// Maximum length of the return URL stored for a sign-in.
const MAX_PAGE_BYTES: usize = 1000;
/// Length of the unique prefix of each OAuth `state`: a timestamp in seconds and 16 random bytes, hex-encoded.
const STATE_PREFIX_CHARS: usize = 48;
/// Maximum number of sessions. The least recently used session is evicted.
const MAX_SESSIONS: usize = 2000;
/// Interval for polling whether a user's sessions have expired.
const EXPIRY_POLL_INTERVAL: Duration = Duration::from_secs(60);
/// Sliding window over which a user's form submissions are counted.
const FORM_RATE_WINDOW: Duration = Duration::from_secs(300);
/// Maximum number of form submissions within `FORM_RATE_WINDOW` for which the user is revalidated with the identity
/// provider each time. Beyond this, a recent check is reused. These checks are in addition to the check made every
/// minute while the user browses.
const MAX_CHECKED_FORMS: usize = 7;
/// Maximum number of opened results that a session remembers.
const MAX_OPENED: usize = 1000;
/// Maximum number of logout token IDs remembered to detect replays.
const MAX_NOTICES: usize = 1000;

/// A user as identified in the audit log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct UserIdentity {
    /// The user's subject identifier at the identity provider.
    pub(crate) id: String,
    pub(crate) name: String,
}

/// Claims other than the subject that uniquely identify a user, so that the user is still recognised if the subject
/// changes. Subjects can differ between a provider's clients (OpenID Connect Core 1.0, section 8), and a deleted and
/// recreated account gets a new subject.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct AccountIdentifiers(BTreeSet<String>);

impl AccountIdentifiers {
    pub(crate) fn from_claims(claims: &Claims) -> Self {
        let value = |name: &str| string_claim(claims, name).map(|value| value.trim().to_lowercase());
        // Entra ID uses the same `oid` for a user across all of a tenant's applications.
        let object = value("oid").zip(value("tid")).map(|(object, tenant)| format!("{tenant}/{object}"));
        let addresses = ["email", "preferred_username", "upn"].into_iter().filter_map(value);
        let names = addresses.chain(object);
        Self(names.filter(|name| !name.is_empty()).collect())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether the two accounts share an identifier, and so belong to the same user.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        !self.0.is_disjoint(&other.0)
    }
}

/// The result of the identity provider's latest check of a user.
#[derive(Debug, Clone, Copy)]
pub(crate) struct UserStatus {
    pub(crate) roles: Roles,
    /// Time of the provider's last response.
    pub(crate) at: Instant,
    /// End of the back-off period after the provider failed to respond.
    pub(crate) silent_until: Option<Instant>,
}

/// A user's signed-in browser session.
#[derive(Debug)]
pub(crate) struct Session {
    key: Digest,
    pub(crate) who: UserIdentity,
    pub(crate) account: AccountIdentifiers,
    sid: Option<String>,
    /// Identifies this session to the identity provider at sign-out.
    pub(crate) id_token: Secret,
    began: Instant,
    /// When the user last authenticated, in Unix seconds.
    proven: i64,
    used: Mutex<Instant>,
    standing: Mutex<UserStatus>,
    /// Locked while a request contacts the identity provider, because the provider rotates refresh tokens and treats
    /// reuse as theft.
    pub(crate) grant: tokio::sync::Mutex<Grant>,
    /// Number of this session's requests that the portal has rejected, used to limit how many rejections are written to
    /// the audit log.
    refusals: Mutex<usize>,
    /// Times of the user's recent signatures and saves.
    forms: Mutex<VecDeque<Instant>>,
    /// Paths of the forms through which this user has opened results.
    opened: Mutex<BTreeSet<String>>,
}

impl Session {
    fn is_expired(&self, limits: SessionSettings) -> bool {
        self.used.lock().elapsed() > limits.idle_timeout() || self.began.elapsed() > limits.max_lifetime()
    }

    /// Returns whether this session belongs to the given user, even under a different subject identifier.
    pub(crate) fn belongs_to(&self, who: &UserIdentity, account: &AccountIdentifiers) -> bool {
        who.id == self.who.id || account.is_same(&self.account)
    }

    /// Records that the user is signing or saving, and returns whether the user is doing so frequently. Frequent checks
    /// risk throttling: Entra ID rejects the 15th identical request within five minutes (Microsoft identity platform,
    /// breaking changes, AADSTS50196).
    pub(crate) fn record_submission(&self) -> bool {
        let mut forms = self.forms.lock();
        forms.retain(|at| at.elapsed() < FORM_RATE_WINDOW);
        forms.push_back(Instant::now());
        forms.len() > MAX_CHECKED_FORMS
    }

    /// Returns when the user last authenticated, in Unix seconds.
    pub(crate) fn authenticated_at(&self) -> i64 {
        self.proven
    }

    /// Returns whether the user authenticated within the last `seconds`.
    pub(crate) fn is_authenticated_within(&self, seconds: i64) -> bool {
        client::now() - self.proven < seconds
    }

    /// Records user activity, which resets the idle timeout.
    pub(crate) fn touch(&self) {
        *self.used.lock() = Instant::now();
    }

    /// Records that the user opened a result through `form`.
    pub(crate) fn note_opened(&self, form: &str) {
        let mut opened = self.opened.lock();
        if opened.len() >= MAX_OPENED {
            // Forget all opened results when the limit is reached. This is harmless: at worst, the user has to open a
            // result again before approving it.
            opened.clear();
        }
        opened.insert(form.to_owned());
    }

    /// Returns whether the user has opened a result through `form`.
    pub(crate) fn has_opened(&self, form: &str) -> bool {
        self.opened.lock().contains(form)
    }

    /// Moves the last-use time back by `time` to simulate inactivity.
    #[cfg(test)]
    pub(crate) fn simulate_idle(&self, time: Duration) {
        let mut used = self.used.lock();
        if let Some(earlier) = used.checked_sub(time) {
            *used = earlier;
        }
    }

    pub(crate) fn status(&self) -> UserStatus {
        *self.standing.lock()
    }

    pub(crate) fn set_status(&self, standing: UserStatus) {
        *self.standing.lock() = standing;
    }

    /// Counts a rejected request and returns the previous count.
    pub(crate) fn count_refusal(&self) -> usize {
        let mut refusals = self.refusals.lock();
        *refusals += 1;
        *refusals - 1
    }
}

/// All sessions and in-progress sign-ins.
#[derive(Debug)]
pub(crate) struct SessionStore {
    limits: SessionSettings,
    /// The key from which a sign-in's state, nonce and PKCE verifier are derived, together with the browser's cookie.
    /// Those values are not stored, so a flood of sign-ins cannot lock users out.
    key: Secret,
    started: Instant,
    /// The page to return to after each sign-in, keyed by the digest of its `state`, oldest first.
    pages: Mutex<VecDeque<(Digest, String)>>,
    /// Digests of the `state` values that have already been used.
    completed: Mutex<VecDeque<Digest>>,
    open: Mutex<HashMap<Digest, Arc<Session>>>,
    /// Wakes tasks that are waiting for a session to end.
    ended: Notify,
    notices: Mutex<Vec<String>>,
}

impl SessionStore {
    /// Creates an empty session store.
    ///
    /// # Errors
    /// Fails if the system's random number generator is unavailable.
    pub(crate) fn new(limits: SessionSettings) -> crypto::Result<Self> {
        Ok(Self {
            limits,
            key: Secret(random_secret()?),
            started: Instant::now(),
            pages: Mutex::default(),
            completed: Mutex::default(),
            open: Mutex::default(),
            ended: Notify::new(),
            notices: Mutex::default(),
        })
    }

    /// Starts a sign-in that returns to the page `to`. Returns the sign-in values and a cookie that binds them to this
    /// browser. An existing cookie is reused, because a user may open several pages concurrently.
    ///
    /// # Errors
    /// Fails if the system's random number generator is unavailable.
    pub(crate) fn begin_sign_in(
        &self,
        to: String,
        headers: &HeaderMap,
    ) -> crypto::Result<(PendingSignIn, HeaderValue)> {
        let browser = match cookie(headers, SIGN_IN_COOKIE) {
            Some(known) if known.len() == 64 => Zeroizing::new(known.to_owned()),
            _ => random_secret()?,
        };
        let random = hex::encode(random_bytes::<16>()?);
        let begun = self.derive_sign_in(&format!("{:016x}{random}", self.started.elapsed().as_secs()), &browser);
        if to.len() <= MAX_PAGE_BYTES {
            let mut pages = self.pages.lock();
            if pages.len() >= MAX_SIGN_INS {
                pages.pop_front();
            }
            pages.push_back((sha256(begun.state.as_bytes()), to));
        }
        Ok((begun, set_cookie(SIGN_IN_COOKIE, &browser, Some(SIGN_IN_TIMEOUT))))
    }

    /// Derives the state, nonce and PKCE verifier from the state prefix `made` and the browser's cookie.
    fn derive_sign_in(&self, made: &str, browser: &str) -> PendingSignIn {
        let value = |name: &str| {
            let message = Zeroizing::new(format!("{name} {made} {browser}"));
            hex::encode(hmac_sha256(self.key.as_bytes(), message.as_bytes()))
        };
        PendingSignIn {
            state: made.to_owned() + &value("state"),
            nonce: value("nonce"),
            verifier: value("verifier").into(),
        }
    }

    /// Consumes the sign-in that this browser is completing, returning its values and the page to return to. Each
    /// sign-in can be consumed only once.
    pub(crate) fn take_sign_in(&self, state: &str, headers: &HeaderMap) -> Option<(PendingSignIn, String)> {
        let made = state.get(..STATE_PREFIX_CHARS)?;
        let begun = self.derive_sign_in(made, cookie(headers, SIGN_IN_COOKIE)?);
        // Compare digests so that the comparison's timing reveals nothing.
        let digest = sha256(state.as_bytes());
        if digest != sha256(begun.state.as_bytes()) {
            return None;
        }
        let began = u64::from_str_radix(made.get(..16)?, 16).ok()?;
        let age = self.started.elapsed().as_secs().saturating_sub(began);
        let mut completed = self.completed.lock();
        if age >= SIGN_IN_TIMEOUT.as_secs() || completed.contains(&digest) {
            return None;
        }
        if completed.len() >= MAX_SIGN_INS {
            completed.pop_front();
        }
        completed.push_back(digest);
        let mut pages = self.pages.lock();
        let place = pages.iter().position(|(state, _)| *state == digest);
        let page = place.and_then(|place| pages.remove(place));
        Some((begun, page.map_or_else(|| "/ui".to_owned(), |(_, to)| to)))
    }

    /// Creates a session, replacing any that the browser already has. Returns the session and its cookie.
    ///
    /// # Errors
    /// Fails if the system's random number generator is unavailable.
    pub(crate) fn open(
        &self,
        signed_in: AuthenticatedUser,
        roles: Roles,
        headers: &HeaderMap,
    ) -> crypto::Result<(Arc<Session>, HeaderValue)> {
        if let Some(earlier) = self.find_by_cookie(headers) {
            self.end(&earlier);
        }
        let secret = random_secret()?;
        let now = Instant::now();
        let session = Arc::new(Session {
            account: AccountIdentifiers::from_claims(&signed_in.claims),
            key: sha256(secret.as_bytes()),
            who: UserIdentity { id: signed_in.subject, name: signed_in.name },
            sid: signed_in.sid,
            id_token: signed_in.id_token,
            began: now,
            proven: signed_in.proven,
            used: Mutex::new(now),
            standing: Mutex::new(UserStatus { roles, at: now, silent_until: None }),
            grant: tokio::sync::Mutex::new(signed_in.grant),
            refusals: Mutex::default(),
            opened: Mutex::default(),
            forms: Mutex::default(),
        });
        let mut open = self.open.lock();
        open.retain(|_, earlier| earlier.who.id != session.who.id || !earlier.is_expired(self.limits));
        if open.len() >= MAX_SESSIONS {
            let idle = open.values().min_by_key(|candidate| *candidate.used.lock()).map(|candidate| candidate.key);
            idle.and_then(|idle| open.remove(&idle));
        }
        open.insert(session.key, session.clone());
        Ok((session, set_cookie(SESSION_COOKIE, &secret, None)))
    }

    /// Returns the request's session, which may have expired.
    pub(crate) fn find_by_cookie(&self, headers: &HeaderMap) -> Option<Arc<Session>> {
        let key = sha256(cookie(headers, SESSION_COOKIE)?.as_bytes());
        self.open.lock().get(&key).cloned()
    }

    /// Returns whether a session can still serve a request. Background htmx requests do not reset the idle timeout.
    pub(crate) fn resume(&self, session: &Session, headers: &HeaderMap) -> bool {
        let is_live = !session.is_expired(self.limits);
        if is_live && !headers.contains_key("hx-request") {
            session.touch();
        }
        is_live
    }

    pub(crate) fn is_open(&self, session: &Session) -> bool {
        self.open.lock().contains_key(&session.key)
    }

    /// Returns a user's most recently used session, which may have expired.
    pub(crate) fn latest_for_user(&self, person: &str) -> Option<Arc<Session>> {
        let open = self.open.lock();
        let own = open.values().filter(|session| session.who.id == person);
        own.max_by_key(|session| *session.used.lock()).cloned()
    }

    /// Ends a session, invalidating its cookie.
    pub(crate) fn end(&self, session: &Session) {
        self.open.lock().remove(&session.key);
        self.ended.notify_waiters();
    }

    /// Waits until the user has no unexpired sessions left.
    pub(crate) async fn wait_until_signed_out(&self, person: &str) {
        loop {
            let ended = self.ended.notified();
            if self.open.lock().values().all(|session| session.who.id != person || session.is_expired(self.limits)) {
                return;
            }
            let _ = timeout(EXPIRY_POLL_INTERVAL, ended).await;
        }
    }

    /// Ends the sessions identified by a back-channel logout token, and returns their users. A replayed token has no
    /// effect.
    pub(crate) fn end_signed_out(&self, signed_out: &LogoutNotice) -> Vec<UserIdentity> {
        let mut notices = self.notices.lock();
        if notices.contains(&signed_out.id) {
            return Vec::new();
        }
        if notices.len() >= MAX_NOTICES {
            notices.remove(0);
        }
        notices.push(signed_out.id.clone());
        let is_meant = |session: &Session| match (&signed_out.sid, &session.sid) {
            (Some(ended), Some(own)) => ended == own,
            // If the logout token or the portal session has no provider session ID (`sid`), match by subject instead,
            // which ends all of that user's sessions.
            _ => signed_out.subject.as_ref() == Some(&session.who.id),
        };
        let mut open = self.open.lock();
        let ended: Vec<UserIdentity> =
            open.values().filter(|session| is_meant(session)).map(|session| session.who.clone()).collect();
        open.retain(|_, session| !is_meant(session));
        self.ended.notify_waiters();
        ended
    }
}

pub(crate) fn has_session_cookie(headers: &HeaderMap) -> bool {
    cookie(headers, SESSION_COOKIE).is_some_and(|value| !value.is_empty())
}

pub(crate) fn clear_session_cookie() -> HeaderValue {
    set_cookie(SESSION_COOKIE, "", Some(Duration::ZERO))
}

fn random_secret() -> crypto::Result<Zeroizing<String>> {
    Ok(Zeroizing::new(hex::encode(random_bytes::<32>()?)))
}

/// Builds a `Set-Cookie` value. `SameSite=Lax` lets links in messages open a page, but withholds the cookie from other
/// cross-site requests.
fn set_cookie(name: &str, value: &str, age: Option<Duration>) -> HeaderValue {
    let age = age.map_or_else(String::new, |age| format!("; Max-Age={}", age.as_secs()));
    let cookie = format!("{name}={value}; Path=/; Secure; HttpOnly; SameSite=Lax{age}");
    // Cookie names and values are always ASCII, so this cannot fail.
    let mut cookie = HeaderValue::from_str(&cookie).unwrap_or(HeaderValue::from_static(""));
    cookie.set_sensitive(true);
    cookie
}

fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let cookies = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut cookies = cookies.flat_map(|cookies| cookies.split(';'));
    cookies.find_map(|pair| pair.trim().strip_prefix(name)?.strip_prefix('='))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn browser(cookie: &HeaderValue) -> HeaderMap {
        let cookie = cookie.to_str().unwrap().split(';').next().unwrap();
        HeaderMap::from_iter([(header::COOKIE, cookie.parse().unwrap())])
    }

    #[test]
    fn sign_in_flood_does_not_lock_out_users() {
        let sessions = SessionStore::new(SessionSettings::default()).unwrap();
        let begin = |to: &str| sessions.begin_sign_in(to.into(), &HeaderMap::new()).unwrap();
        let (early, early_cookie) = begin("/ui/contracts");
        for _ in 0..MAX_SIGN_INS {
            begin("/ui/members");
        }
        let (late, late_cookie) = begin("/ui/contracts");
        assert!(sessions.take_sign_in(&late.state, &browser(&early_cookie)).is_none());
        let (taken, to) = sessions.take_sign_in(&late.state, &browser(&late_cookie)).unwrap();
        assert_eq!((&taken.nonce, to.as_str()), (&late.nonce, "/ui/contracts"));
        let (taken, to) = sessions.take_sign_in(&early.state, &browser(&early_cookie)).unwrap();
        assert_eq!((&*taken.verifier, to.as_str()), (&*early.verifier, "/ui"));
        assert!(sessions.take_sign_in(&early.state, &browser(&early_cookie)).is_none(), "twice");
    }
}
