//! State shared by all pages of the web UI.

use std::{
    collections::VecDeque,
    ops::Deref,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use agent::{Agent, Failure, Session, SigningGuard};
use client::{AccessWithdrawal, Service, SpareKey, assessment::assess_protection, protection::Protection};
use crypto::Zeroizing;
use parking_lot::Mutex;
use tasks::{data::guarantee, queries::answers::Answer};

use crate::{
    AuthorLookup, Tools,
    notices::Notices,
    opened_answers::{OpenedOutput, OpenedResults},
    read_marks::ReadTracker,
    user::{self, DenyAllGuard},
};

/// How long the constitution comparison and the service's platform are cached. The constitution is larger than all
/// other responses combined.
const SERVICE_CACHE_TTL: Duration = Duration::from_secs(60);

/// How long a withdrawal's response waits for the reads behind its notes, which a host can block.
const WITHDRAWAL_NOTES_TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum number of unsigned action lists cached for one user.
const MAX_ACTIONS_PER_USER: usize = 8;
/// Maximum number of unsigned action lists cached across all users. Each can be several megabytes.
const MAX_ACTIONS_TOTAL: usize = 64;

/// Maximum number of submitted forms whose proposals are remembered.
const MAX_SUBMITTED_FORMS: usize = 64;

/// The proposal created by a submitted form. A duplicate submission waits on the lock for the outcome of the first.
pub(crate) type SubmittedProposal = Arc<tokio::sync::Mutex<Option<String>>>;

/// Handle to the state shared by all pages.
#[derive(Debug, Clone)]
pub(crate) struct Site(Arc<SiteState>);

impl Deref for Site {
    type Target = SiteState;

    fn deref(&self) -> &SiteState {
        &self.0
    }
}

#[derive(Debug)]
pub(crate) struct SiteState {
    pub(crate) agent: Agent,
    /// Whether the web UI serves multiple users, as in a team portal. If so, nothing is signed unless the request
    /// identifies its user.
    is_for_several: bool,
    /// The member's name, as last reported by the service.
    member: Mutex<Option<String>>,
    form_token: String,
    /// Cached check of whether the service uses the default constitution.
    rules: CachedValue<bool>,
    /// Cached check of whether the service runs without a TEE.
    in_the_clear: CachedValue<bool>,
    protection: CachedValue<Protection>,
    confirmed: Mutex<Option<i64>>,
    pub(crate) tools: Tools,
    pub(crate) notices: Notices,
    /// Which document versions the web UI has displayed.
    pub(crate) readings: ReadTracker,
    /// Tracks which of the organisation's users wrote what. Unset in single-user mode.
    pub(crate) colleagues: OnceLock<Arc<dyn AuthorLookup>>,
    /// The actions of unsigned proposals that are too long to fit in a form. They are kept here between being displayed
    /// and being signed.
    actions: Mutex<ActionCache>,
    /// Proposals created by recently submitted forms, keyed by form ID.
    sent: Mutex<VecDeque<(String, SubmittedProposal)>>,
    /// Answers to data questions that users have opened.
    pub(crate) opened_answers: OpenedResults<Answer>,
    /// Job outputs that users have opened.
    pub(crate) opened_outputs: OpenedResults<OpenedOutput>,
    /// The new spare key whose file the member is downloading.
    spare_key: Mutex<Option<Arc<PendingSpareKey>>>,
}

/// A spare key that is not yet registered with the service, and the PEM contents of its file.
#[derive(derive_more::Debug)]
#[debug("UnnamedKey")]
pub(crate) struct PendingSpareKey {
    pub(crate) key: SpareKey,
    pub(crate) pem: Zeroizing<String>,
}

impl Site {
    /// Creates the shared state. In multi-user mode, nothing is signed unless the request identifies a
    /// [`PortalUser`](crate::PortalUser).
    pub(crate) fn new(agent: Agent, tools: Tools, is_for_several: bool) -> client::Result<Self> {
        let form_token = agent::random_id::<16>()?;
        let shared = SiteState {
            readings: ReadTracker::new(agent.clone()),
            colleagues: OnceLock::new(),
            agent,
            is_for_several,
            member: Mutex::default(),
            form_token,
            rules: CachedValue::default(),
            in_the_clear: CachedValue::default(),
            protection: CachedValue::default(),
            confirmed: Mutex::default(),
            tools,
            notices: Notices::default(),
            actions: Mutex::default(),
            sent: Mutex::default(),
            opened_answers: OpenedResults::default(),
            opened_outputs: OpenedResults::default(),
            spare_key: Mutex::default(),
        };
        Ok(Self(Arc::new(shared)))
    }

    /// Opens a session with the service for the current request, restricted by the current user's signing guard.
    pub(crate) async fn session(&self) -> Result<Session, Failure> {
        self.agent.session(self.signing_guard()).await
    }

    /// Sends withdrawals for the current user. They are kept even if the service is unreachable.
    pub(crate) async fn withdraw(&self, contract: &str, withdrawals: &[AccessWithdrawal]) -> Result<(), Failure> {
        self.agent.withdraw(withdrawals, self.signing_guard()).await?;
        let reporter = self.notices.reporter();
        let reporting = async {
            let session = self.session().await.ok()?;
            guarantee::report_copies(contract, withdrawals, session.service(), &reporter).await;
            Some(())
        };
        if !matches!(tokio::time::timeout(WITHDRAWAL_NOTES_TIMEOUT, Box::pin(reporting)).await, Ok(Some(()))) {
            reporter.note(guarantee::UNCHECKED_WITHDRAWAL);
        }
        Ok(())
    }

    pub(crate) fn signing_guard(&self) -> Option<Arc<dyn SigningGuard>> {
        match user::current_user() {
            Some(person) => Some(person.guard.clone()),
            None if self.is_for_several => Some(Arc::new(DenyAllGuard)),
            None => None,
        }
    }

    /// Returns the member's name, or `None` until the first page has loaded.
    pub(crate) fn member(&self) -> Option<String> {
        self.member.lock().clone()
    }

    pub(crate) fn set_member_name(&self, name: &str) {
        *self.member.lock() = Some(name.to_owned());
    }

    /// Returns the CSRF token that is embedded in every form.
    pub(crate) fn form_token(&self) -> &str {
        &self.form_token
    }

    /// Returns `true` if the service's constitution is identical to the default constitution.
    pub(crate) async fn has_default_constitution(&self, service: &Service) -> client::Result<bool> {
        let comparing = async { Ok(service.constitution().await? == sandbox::DEFAULT_CONSTITUTION) };
        self.rules.get_or_fetch(comparing).await
    }

    /// Returns `true` if the service runs without a TEE, in which case its operator can read everything.
    pub(crate) async fn runs_without_tee(&self, service: &Service) -> client::Result<bool> {
        let asking = async { Ok(service.quote().await?.is_virtual()) };
        self.in_the_clear.get_or_fetch(asking).await
    }

    /// Returns how well the service is protected from its hosts.
    pub(crate) async fn protection(&self, service: &Service) -> client::Result<Protection> {
        let assessing = async { Ok(assess_protection(service).await?.level) };
        self.protection.get_or_fetch(assessing).await
    }

    /// Records that the member has just acknowledged the current service state.
    pub(crate) fn remember_confirmation(&self) {
        *self.confirmed.lock() = Some(client::now());
    }

    /// Returns the time of the member's last acknowledgement, in seconds since the Unix epoch, or `None` if there has
    /// been none since the member agent started.
    pub(crate) fn last_confirmation(&self) -> Option<i64> {
        *self.confirmed.lock()
    }

    /// Caches the actions of an unsigned proposal and returns their digest. The actions stay cached until they are
    /// signed, or evicted by newer actions from the same user.
    pub(crate) fn cache_actions(&self, text: String) -> String {
        self.actions.lock().keep(user::current_user_id(), text)
    }

    /// Returns the cached action list with the given digest.
    pub(crate) fn cached_actions(&self, digest: &str) -> Option<String> {
        let kept = self.actions.lock();
        kept.text(digest).map(str::to_owned)
    }

    /// Returns the slot that holds the proposal created by the form with this ID, so that a duplicate submission can
    /// reuse that proposal. The slot is created empty on first use.
    pub(crate) fn submitted_proposal(&self, form: &str) -> SubmittedProposal {
        let mut all = self.sent.lock();
        if let Some((_, sent)) = all.iter().find(|(known, _)| known == form) {
            return Arc::clone(sent);
        }
        if all.len() >= MAX_SUBMITTED_FORMS {
            all.pop_front();
        }
        let sent = SubmittedProposal::default();
        all.push_back((form.to_owned(), Arc::clone(&sent)));
        sent
    }

    /// Returns the pending spare key, storing `new` if there is none. The key is retained until it is registered or the
    /// member agent exits, so every download contains the same key.
    pub(crate) fn spare_key_or(&self, new: PendingSpareKey) -> Arc<PendingSpareKey> {
        let mut kept = self.spare_key.lock();
        Arc::clone(kept.get_or_insert_with(|| Arc::new(new)))
    }

    /// Returns the spare key that is not yet registered with the service.
    pub(crate) fn spare_key(&self) -> Option<Arc<PendingSpareKey>> {
        self.spare_key.lock().clone()
    }

    /// Drops the pending spare key, leaving the downloaded file as the only copy.
    pub(crate) fn forget_spare_key(&self) {
        *self.spare_key.lock() = None;
    }

    /// Invalidates the cached constitution comparison. Call this after a vote that may change the constitution.
    pub(crate) fn forget_rules(&self) {
        *self.rules.0.lock() = None;
    }
}

/// A cached value from the service, which is fetched again after [`SERVICE_CACHE_TTL`].
#[derive(Debug, Default)]
struct CachedValue<T>(Mutex<Option<(Instant, T)>>);

impl<T: Copy> CachedValue<T> {
    async fn get_or_fetch(&self, asking: impl Future<Output = client::Result<T>>) -> client::Result<T> {
        let kept = *self.0.lock();
        if let Some((_, answer)) = kept.filter(|(at, _)| at.elapsed() < SERVICE_CACHE_TTL) {
            return Ok(answer);
        }
        let answer = asking.await?;
        *self.0.lock() = Some((Instant::now(), answer));
        Ok(answer)
    }
}

/// Cache of unsigned action lists, oldest first.
#[derive(Debug, Default)]
struct ActionCache(VecDeque<CachedActions>);

#[derive(Debug)]
struct CachedActions {
    /// ID of the user who viewed the actions. Empty in single-user mode.
    person: String,
    digest: String,
    text: String,
}

impl ActionCache {
    /// Caches an action list and returns its digest. If the user has reached the limit, their oldest list is evicted.
    fn keep(&mut self, person: String, text: String) -> String {
        let digest = crypto::sha256_hex(&text);
        self.0.retain(|entry| entry.person != person || entry.digest != digest);
        let mut own = self.0.iter().enumerate().filter(|(_, one)| one.person == person);
        let oldest = own.next().map(|(place, _)| place);
        let has_too_many = own.count() + 1 >= MAX_ACTIONS_PER_USER;
        if let Some(oldest) = oldest.filter(|_| has_too_many) {
            self.0.remove(oldest);
        }
        if self.0.len() >= MAX_ACTIONS_TOTAL {
            self.0.pop_front();
        }
        self.0.push_back(CachedActions { person, digest: digest.clone(), text });
        digest
    }

    fn text(&self, digest: &str) -> Option<&str> {
        let found = self.0.iter().find(|entry| entry.digest == digest);
        found.map(|entry| entry.text.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn action_cache_evicts_per_user() {
        let mut kept = ActionCache::default();
        let lea = kept.keep("lea".into(), "remove birch".into());
        for number in 0..=MAX_ACTIONS_PER_USER {
            kept.keep("lou".into(), number.to_string());
        }
        assert_eq!(kept.text(&lea), Some("remove birch"));
        assert_eq!(kept.0.len(), 1 + MAX_ACTIONS_PER_USER);
        // Viewing the same actions again does not add a second entry.
        kept.keep("lea".into(), "remove birch".into());
        assert_eq!(kept.0.len(), 1 + MAX_ACTIONS_PER_USER);
    }
}
