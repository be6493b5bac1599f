//! Who is signed in. Sessions are in memory only: after a restart of the desk people sign in again, which the provider mostly does
//! without a question.

use std::{
    collections::{BTreeSet, HashMap, VecDeque},
    sync::Arc,
    time::{Duration, Instant},
};

use crypto::{Digest, Zeroizing, hmac_sha256, random_bytes, sha256};
use http::{HeaderMap, HeaderValue, header};
use serde::{Deserialize, Serialize};
use supervisor::Mutex;
use tokio::{sync::Notify, time::timeout};

use crate::{
    config::{Secret, SessionSettings},
    provider::{Begun, Grant, SignedIn, SignedOut},
    roles::{Claims, Roles},
    token::text,
};

/// Cookie of a session. With this prefix no other host can set it, and it is sent over TLS only (RFC 6265bis section 4.1.3.2).
const SESSION: &str = "__Host-cgs-desk";
/// Cookie of the browser that has begun to sign in.
const BROWSER: &str = "__Host-cgs-sign-in";
/// Time for a sign-in at the provider.
const SIGN_IN_TIME: Duration = Duration::from_secs(900);
/// Most sign-ins of which something is kept: the page that was asked for, and that they are completed. A further one replaces the oldest,
/// which then leads to the first page. The provider refuses a second use of its code in any case.
const MAX_SIGN_INS: usize = 10_000;
/// Longest address of a page that is kept, in bytes.
const MAX_PAGE_BYTES: usize = 1000;
/// Length of what is new in each state: its time in seconds, and 16 random bytes, in hexadecimal.
const STATE_CHARS: usize = 48;
/// Most sessions. A further one replaces that which was not used for the longest time.
const MAX_SESSIONS: usize = 2000;
/// Time after which it is looked again whether the sessions of a person have ended by themselves.
const LOOK_TIME: Duration = Duration::from_secs(60);
/// Time for which forms count.
const FORMS_TIME: Duration = Duration::from_secs(300);
/// Forms of that time for each of which the provider is asked. It is also asked each minute about a reader.
const FREE_FORMS: usize = 7;
/// Most results of which a session knows that they were opened.
const MAX_OPENED: usize = 1000;
/// Most logout tokens that are remembered.
const MAX_NOTICES: usize = 1000;

/// A person, as the record names it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Who {
    /// Subject at the provider.
    pub(crate) id: String,
    pub(crate) name: String,
}

/// Claims besides the subject that only one person has. They recognize a person whose subject has changed: it can differ between
/// clients of a provider (OpenID Connect Core 1.0, section 8), and an account that was deleted and made anew has another one.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub(crate) struct Account(BTreeSet<String>);

impl Account {
    pub(crate) fn of(claims: &Claims) -> Self {
        let value = |name: &str| text(claims, name).map(|value| value.trim().to_lowercase());
        // Entra ID has the same `oid` for all applications of a tenant.
        let object = value("oid")
            .zip(value("tid"))
            .map(|(object, tenant)| format!("{tenant}/{object}"));
        let addresses = ["email", "preferred_username", "upn"].into_iter().filter_map(value);
        let names = addresses.chain(object);
        Self(names.filter(|name| !name.is_empty()).collect())
    }

    /// Returns whether nothing is known.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns whether both are of one person.
    pub(crate) fn is_same(&self, other: &Self) -> bool {
        !self.0.is_disjoint(&other.0)
    }
}

/// What the provider has said last about a person.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Standing {
    pub(crate) roles: Roles,
    /// Time of the last answer.
    pub(crate) at: Instant,
    /// End of the pause after a question without an answer.
    pub(crate) silent_until: Option<Instant>,
}

/// A browser in which somebody is signed in.
#[derive(Debug)]
pub(crate) struct Session {
    key: Digest,
    pub(crate) who: Who,
    pub(crate) account: Account,
    sid: Option<String>,
    /// Names the session at the provider.
    pub(crate) id_token: Secret,
    began: Instant,
    /// Time at which the person has proven who they are, in seconds since 1970.
    proven: i64,
    used: Mutex<Instant>,
    standing: Mutex<Standing>,
    /// Held by the one request that asks the provider: it replaces refresh tokens, and takes a second use of one for theft.
    pub(crate) grant: tokio::sync::Mutex<Grant>,
    /// Number of refusals in the record.
    refusals: Mutex<usize>,
    /// Times at which the person has signed or saved something lately.
    forms: Mutex<VecDeque<Instant>>,
    /// Addresses of the forms that have opened results for this person.
    opened: Mutex<BTreeSet<String>>,
}

impl Session {
    fn is_over(&self, limits: SessionSettings) -> bool {
        self.used.lock().elapsed() > limits.idle() || self.began.elapsed() > limits.longest()
    }

    /// Returns whether a person is that of this session, under the same subject or another one.
    pub(crate) fn is_of(&self, who: &Who, account: &Account) -> bool {
        who.id == self.who.id || account.is_same(&self.account)
    }

    /// Notes that the person signs or saves something, and returns whether that is frequent. A provider may stop answering then: Entra ID
    /// refuses the 15th equal request of five minutes (Microsoft identity platform, breaking changes, AADSTS50196).
    pub(crate) fn note_form(&self) -> bool {
        let mut forms = self.forms.lock();
        forms.retain(|at| at.elapsed() < FORMS_TIME);
        forms.push_back(Instant::now());
        forms.len() > FREE_FORMS
    }

    /// Returns the time at which the person has last proven who they are, in seconds since 1970.
    pub(crate) fn proven(&self) -> i64 {
        self.proven
    }

    /// Returns whether the person has proven who they are within this time, in seconds.
    pub(crate) fn is_proven_within(&self, seconds: i64) -> bool {
        client::now() - self.proven < seconds
    }

    /// Says that the person is there, and writes.
    pub(crate) fn note_use(&self) {
        *self.used.lock() = Instant::now();
    }

    /// Notes that a form has opened a result.
    pub(crate) fn note_opened(&self, form: &str) {
        let mut opened = self.opened.lock();
        if opened.len() >= MAX_OPENED {
            // Who has opened so many can open one again.
            opened.clear();
        }
        opened.insert(form.to_owned());
    }

    /// Returns whether a form has opened a result for this person.
    pub(crate) fn has_opened(&self, form: &str) -> bool {
        self.opened.lock().contains(form)
    }

    /// Makes it look as if nobody had used it for a time.
    #[cfg(test)]
    pub(crate) fn rest(&self, time: Duration) {
        let mut used = self.used.lock();
        if let Some(earlier) = used.checked_sub(time) {
            *used = earlier;
        }
    }

    pub(crate) fn standing(&self) -> Standing {
        *self.standing.lock()
    }

    pub(crate) fn set_standing(&self, standing: Standing) {
        *self.standing.lock() = standing;
    }

    /// Counts a refusal, and returns how many there were before.
    pub(crate) fn count_refusal(&self) -> usize {
        let mut refusals = self.refusals.lock();
        *refusals += 1;
        *refusals - 1
    }
}

/// All sessions, and the sign-ins that become some.
#[derive(Debug)]
pub(crate) struct Sessions {
    limits: SessionSettings,
    /// The values of a sign-in follow from this key and the cookie of its browser. They are not stored, so a flood of sign-ins keeps
    /// nobody out.
    key: Secret,
    started: Instant,
    /// Pages that were asked for, by the digest of the state, the oldest first.
    pages: Mutex<VecDeque<(Digest, String)>>,
    /// Digests of the states that were used.
    completed: Mutex<VecDeque<Digest>>,
    open: Mutex<HashMap<Digest, Arc<Session>>>,
    /// Wakes those who wait for the end of a session.
    ended: Notify,
    notices: Mutex<Vec<String>>,
    /// Ids of people whose session the provider has ended without saying whether they are still colleagues.
    unconfirmed: Mutex<BTreeSet<String>>,
}

impl Sessions {
    /// Creates the list.
    ///
    /// # Errors
    /// The system has no random numbers.
    pub(crate) fn new(limits: SessionSettings) -> crypto::Result<Self> {
        Ok(Self {
            limits,
            key: Secret(secret()?),
            started: Instant::now(),
            pages: Mutex::default(),
            completed: Mutex::default(),
            open: Mutex::default(),
            ended: Notify::new(),
            notices: Mutex::default(),
            unconfirmed: Mutex::default(),
        })
    }

    /// Begins a sign-in that leads to the page `to`. Returns its values, and the cookie that binds it to this browser, which keeps one that
    /// it has: a person can open several pages at once.
    ///
    /// # Errors
    /// The system has no random numbers.
    pub(crate) fn begin(&self, to: String, headers: &HeaderMap) -> crypto::Result<(Begun, HeaderValue)> {
        let browser = match cookie(headers, BROWSER) {
            Some(known) if known.len() == 64 => Zeroizing::new(known.to_owned()),
            _ => secret()?,
        };
        let random = hex::encode(random_bytes::<16>()?);
        let begun = self.begun(&format!("{:016x}{random}", self.started.elapsed().as_secs()), &browser);
        if to.len() <= MAX_PAGE_BYTES {
            let mut pages = self.pages.lock();
            if pages.len() >= MAX_SIGN_INS {
                pages.pop_front();
            }
            pages.push_back((sha256(begun.state.as_bytes()), to));
        }
        Ok((begun, set_cookie(BROWSER, &browser, Some(SIGN_IN_TIME))))
    }

    /// Returns the values of the sign-in of a browser whose state begins with `made`.
    fn begun(&self, made: &str, browser: &str) -> Begun {
        let value = |name: &str| {
            let message = Zeroizing::new(format!("{name} {made} {browser}"));
            hex::encode(hmac_sha256(self.key.as_bytes(), message.as_bytes()))
        };
        Begun {
            state: made.to_owned() + &value("state"),
            nonce: value("nonce"),
            verifier: value("verifier").into(),
        }
    }

    /// Returns the sign-in that a browser completes, and the page that was asked for. Each is returned once.
    pub(crate) fn take(&self, state: &str, headers: &HeaderMap) -> Option<(Begun, String)> {
        let made = state.get(..STATE_CHARS)?;
        let begun = self.begun(made, cookie(headers, BROWSER)?);
        // Digests, so that the time of the comparison tells nothing.
        let digest = sha256(state.as_bytes());
        if digest != sha256(begun.state.as_bytes()) {
            return None;
        }
        let began = u64::from_str_radix(made.get(..16)?, 16).ok()?;
        let age = self.started.elapsed().as_secs().saturating_sub(began);
        let mut completed = self.completed.lock();
        if age >= SIGN_IN_TIME.as_secs() || completed.contains(&digest) {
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

    /// Opens a session in place of the one that the browser has. Returns it with its cookie.
    ///
    /// # Errors
    /// The system has no random numbers.
    pub(crate) fn open(
        &self,
        signed_in: SignedIn,
        roles: Roles,
        headers: &HeaderMap,
    ) -> crypto::Result<(Arc<Session>, HeaderValue)> {
        if let Some(earlier) = self.of(headers) {
            self.end(&earlier);
        }
        self.unconfirmed.lock().remove(&signed_in.subject);
        let secret = secret()?;
        let now = Instant::now();
        let session = Arc::new(Session {
            account: Account::of(&signed_in.claims),
            key: sha256(secret.as_bytes()),
            who: Who {
                id: signed_in.subject,
                name: signed_in.name,
            },
            sid: signed_in.sid,
            id_token: signed_in.id_token,
            began: now,
            proven: signed_in.proven,
            used: Mutex::new(now),
            standing: Mutex::new(Standing {
                roles,
                at: now,
                silent_until: None,
            }),
            grant: tokio::sync::Mutex::new(signed_in.grant),
            refusals: Mutex::default(),
            opened: Mutex::default(),
            forms: Mutex::default(),
        });
        let mut open = self.open.lock();
        if open.len() >= MAX_SESSIONS {
            let idle = open.values().min_by_key(|one| *one.used.lock()).map(|one| one.key);
            idle.and_then(|idle| open.remove(&idle));
        }
        open.insert(session.key, session.clone());
        Ok((session, set_cookie(SESSION, &secret, None)))
    }

    /// Returns the session of a request, unless it has ended. Parts of a page that ask for themselves do not prolong it.
    pub(crate) fn of(&self, headers: &HeaderMap) -> Option<Arc<Session>> {
        let key = sha256(cookie(headers, SESSION)?.as_bytes());
        let mut open = self.open.lock();
        let session = open.get(&key)?.clone();
        if session.is_over(self.limits) {
            open.remove(&key);
            return None;
        }
        if !headers.contains_key("hx-request") {
            session.note_use();
        }
        Some(session)
    }

    /// Returns whether a session has not ended.
    pub(crate) fn is_open(&self, session: &Session) -> bool {
        self.open.lock().contains_key(&session.key)
    }

    /// Returns the session of a person that was used last. Ended ones are removed, since their browsers may never come back.
    pub(crate) fn of_person(&self, person: &str) -> Option<Arc<Session>> {
        let mut open = self.open.lock();
        open.retain(|_, session| !session.is_over(self.limits));
        let own = open.values().filter(|session| session.who.id == person);
        own.max_by_key(|session| *session.used.lock()).cloned()
    }

    /// Ends a session. Its cookie is worth nothing from now on.
    pub(crate) fn end(&self, session: &Session) {
        self.open.lock().remove(&session.key);
        self.ended.notify_waiters();
    }

    /// Notes that the provider has ended a session, and does not say whether the person is still a colleague.
    pub(crate) fn doubt(&self, person: &str) {
        let mut unconfirmed = self.unconfirmed.lock();
        if unconfirmed.len() >= MAX_SESSIONS {
            unconfirmed.pop_first();
        }
        unconfirmed.insert(person.to_owned());
    }

    /// Returns whether nobody knows if a person is still a colleague: the provider has ended a session, and there is no other.
    pub(crate) fn is_unconfirmed(&self, person: &str) -> bool {
        self.unconfirmed.lock().contains(person) && self.of_person(person).is_none()
    }

    /// Waits until a person is signed in nowhere.
    pub(crate) async fn wait_for_last(&self, person: &str) {
        loop {
            let ended = self.ended.notified();
            if self.of_person(person).is_none() {
                return;
            }
            let _ = timeout(LOOK_TIME, ended).await;
        }
    }

    /// Ends the sessions that the provider has ended, and returns their people. A repeated message has no effect.
    pub(crate) fn end_signed_out(&self, signed_out: &SignedOut) -> Vec<Who> {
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
            // Nothing tells the sessions of the person apart.
            _ => signed_out.subject.as_ref() == Some(&session.who.id),
        };
        let mut open = self.open.lock();
        let ended: Vec<Who> = open
            .values()
            .filter(|session| is_meant(session))
            .map(|session| session.who.clone())
            .collect();
        open.retain(|_, session| !is_meant(session));
        self.ended.notify_waiters();
        ended
    }
}

/// Returns the header that removes the cookie of a session.
pub(crate) fn forget_cookie() -> HeaderValue {
    set_cookie(SESSION, "", Some(Duration::ZERO))
}

fn secret() -> crypto::Result<Zeroizing<String>> {
    Ok(Zeroizing::new(hex::encode(random_bytes::<32>()?)))
}

/// Returns the header for a cookie. `Lax` lets links in messages lead to a page, and nothing else.
fn set_cookie(name: &str, value: &str, age: Option<Duration>) -> HeaderValue {
    let age = age.map_or_else(String::new, |age| format!("; Max-Age={}", age.as_secs()));
    let cookie = format!("{name}={value}; Path=/; Secure; HttpOnly; SameSite=Lax{age}");
    // Names and values are ASCII.
    let mut cookie = HeaderValue::from_str(&cookie).unwrap_or(HeaderValue::from_static(""));
    cookie.set_sensitive(true);
    cookie
}

fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    let cookies = headers
        .get_all(header::COOKIE)
        .iter()
        .filter_map(|value| value.to_str().ok());
    let mut cookies = cookies.flat_map(|cookies| cookies.split(';'));
    cookies.find_map(|one| one.trim().strip_prefix(name)?.strip_prefix('='))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn browser(cookie: &HeaderValue) -> HeaderMap {
        let cookie = cookie.to_str().unwrap().split(';').next().unwrap();
        HeaderMap::from_iter([(header::COOKIE, cookie.parse().unwrap())])
    }

    #[test]
    fn a_flood_of_sign_ins_keeps_nobody_out() {
        let sessions = Sessions::new(SessionSettings::default()).unwrap();
        let begin = |to: &str| sessions.begin(to.into(), &HeaderMap::new()).unwrap();
        let (early, early_cookie) = begin("/ui/contracts");
        for _ in 0..MAX_SIGN_INS {
            begin("/ui/members");
        }
        let (late, late_cookie) = begin("/ui/contracts");
        assert!(sessions.take(&late.state, &browser(&early_cookie)).is_none());
        let (taken, to) = sessions.take(&late.state, &browser(&late_cookie)).unwrap();
        assert_eq!((&taken.nonce, to.as_str()), (&late.nonce, "/ui/contracts"));
        let (taken, to) = sessions.take(&early.state, &browser(&early_cookie)).unwrap();
        assert_eq!((&*taken.verifier, to.as_str()), (&*early.verifier, "/ui"));
        assert!(sessions.take(&early.state, &browser(&early_cookie)).is_none(), "twice");
    }
}
