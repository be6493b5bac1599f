//! The state that all pages share.

use std::{
    collections::VecDeque,
    fmt,
    sync::{Arc, OnceLock},
    time::{Duration, Instant},
};

use agent::{Agent, Failure, Session};
use client::{ClientError, Service, SpareKey};
use crypto::{Zeroizing, random_bytes};
use supervisor::Mutex;

use crate::{
    AnalysisTrial, Auditor, Colleagues, Founder, Tools,
    opened_answers::OpenedAnswers,
    read_marks::Readings,
    user::{self, Nobody},
};

/// Time for which the comparison of the constitution, which is longer than all other answers together, and the kind of machine are kept.
const RULES_AGE: Duration = Duration::from_secs(60);

/// Most texts of actions that are kept before one person signs them.
const MAX_ACTIONS: usize = 8;
/// Most that are kept for all people together. Each can have some megabytes.
const MAX_ACTIONS_OF_ALL: usize = 64;

/// Most forms whose proposals are remembered.
const MAX_SENT: usize = 64;

/// The proposal that a form has made. Who sends the form again waits for the first answer.
pub(crate) type Sent = Arc<tokio::sync::Mutex<Option<String>>>;

/// What all pages share.
#[derive(Debug, Clone)]
pub(crate) struct Site(Arc<Shared>);

#[derive(Debug)]
struct Shared {
    agent: Agent,
    /// Whether several people use the pages. Then nothing is signed without one of them.
    is_for_several: bool,
    /// Name of the member, as the service said it last.
    member: Mutex<Option<String>>,
    form_token: String,
    /// Whether the constitution is the shipped one.
    rules: KeptAnswer,
    /// Whether the service runs on a machine that proves nothing.
    in_the_clear: KeptAnswer,
    confirmed: Mutex<Option<i64>>,
    auditor: Option<Arc<dyn Auditor>>,
    founder: Option<Arc<dyn Founder>>,
    trial: Option<Arc<dyn AnalysisTrial>>,
    readings: Readings,
    /// Knows who of the company has written what; empty where the pages belong to one person.
    colleagues: OnceLock<Arc<dyn Colleagues>>,
    /// Long actions that a page has shown before they are signed.
    actions: Mutex<KeptActions>,
    /// What the latest forms have proposed, by their numbers.
    sent: Mutex<VecDeque<(String, Sent)>>,
    /// Answers that readers have opened.
    answers: OpenedAnswers,
    /// The spare key whose file the member is saving.
    spare_key: Mutex<Option<Arc<UnnamedKey>>>,
}

/// A spare key that the service does not know yet, with the text of its file.
pub(crate) struct UnnamedKey {
    pub(crate) key: SpareKey,
    pub(crate) pem: Zeroizing<String>,
}

impl fmt::Debug for UnnamedKey {
    /// Leaves out the key.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UnnamedKey")
    }
}

impl Site {
    /// Creates the state of the pages. Those for several people sign nothing without a [`Person`](crate::Person), whom each request
    /// names.
    pub(crate) fn new(agent: Agent, tools: Tools, is_for_several: bool) -> client::Result<Self> {
        let form_token = hex::encode(random_bytes::<16>().map_err(ClientError::from)?);
        let shared = Shared {
            readings: Readings::new(agent.clone()),
            colleagues: OnceLock::new(),
            agent,
            is_for_several,
            member: Mutex::default(),
            form_token,
            rules: KeptAnswer::default(),
            in_the_clear: KeptAnswer::default(),
            confirmed: Mutex::default(),
            auditor: tools.auditor,
            founder: tools.founder,
            trial: tools.trial,
            actions: Mutex::default(),
            sent: Mutex::default(),
            answers: OpenedAnswers::default(),
            spare_key: Mutex::default(),
        };
        Ok(Self(Arc::new(shared)))
    }

    /// Returns the agent.
    pub(crate) fn agent(&self) -> &Agent {
        &self.0.agent
    }

    /// Opens the service for a request.
    pub(crate) async fn session(&self) -> Result<Session, Failure> {
        let session = self.0.agent.session().await?;
        Ok(match user::present() {
            Some(person) => session.with_guard(person.guard.clone()),
            None if self.0.is_for_several => session.with_guard(Arc::new(Nobody)),
            None => session,
        })
    }

    /// Returns the name of the member; `None` before the first page.
    pub(crate) fn member(&self) -> Option<String> {
        self.0.member.lock().clone()
    }

    /// Notes the name of the member.
    pub(crate) fn note_member(&self, name: &str) {
        *self.0.member.lock() = Some(name.to_owned());
    }

    /// Returns what makes audit reports; `None` if this program cannot.
    pub(crate) fn auditor(&self) -> Option<Arc<dyn Auditor>> {
        self.0.auditor.clone()
    }

    /// Returns what starts a service; `None` if this program cannot.
    pub(crate) fn founder(&self) -> Option<Arc<dyn Founder>> {
        self.0.founder.clone()
    }

    /// Returns what tries analyses on made-up rows; `None` if this program cannot.
    pub(crate) fn trial(&self) -> Option<Arc<dyn AnalysisTrial>> {
        self.0.trial.clone()
    }

    /// Takes what knows who of the company has written what. Only the first one counts.
    pub(crate) fn introduce(&self, colleagues: Arc<dyn Colleagues>) {
        let _ = self.0.colleagues.set(colleagues);
    }

    /// Returns what knows who of the company has written what; `None` where the pages belong to one person.
    pub(crate) fn colleagues(&self) -> Option<&Arc<dyn Colleagues>> {
        self.0.colleagues.get()
    }

    /// Returns the versions of texts that pages have shown.
    pub(crate) fn readings(&self) -> &Readings {
        &self.0.readings
    }

    /// Returns the secret in each form, which pages of other sites do not know.
    pub(crate) fn form_token(&self) -> &str {
        &self.0.form_token
    }

    /// Returns whether the constitution is the shipped one, word for word.
    pub(crate) async fn has_shipped_rules(&self, service: &Service) -> client::Result<bool> {
        let comparing = async { Ok(service.constitution().await? == sandbox::DEFAULT_CONSTITUTION) };
        self.0.rules.or(comparing).await
    }

    /// Returns whether the service runs on a machine that proves nothing, so that its operator can read everything.
    pub(crate) async fn is_in_the_clear(&self, service: &Service) -> client::Result<bool> {
        let asking = async { Ok(service.quote().await?.is_virtual()) };
        self.0.in_the_clear.or(asking).await
    }

    /// Remembers that the member has signed the present state of the service.
    pub(crate) fn remember_confirmation(&self) {
        *self.0.confirmed.lock() = Some(client::now());
    }

    /// Returns the time of the member's last signature of the state, in seconds since 1970; `None` since the agent was started.
    pub(crate) fn confirmed(&self) -> Option<i64> {
        *self.0.confirmed.lock()
    }

    /// Keeps the text of actions until they are signed, or others of the same person take their place. Returns its digest.
    pub(crate) fn keep_actions(&self, text: String) -> String {
        let person = user::present().map(|person| person.id.clone());
        let mut kept = self.0.actions.lock();
        kept.keep(person.unwrap_or_default(), text)
    }

    /// Returns the text of actions that were kept.
    pub(crate) fn kept_actions(&self, digest: &str) -> Option<String> {
        let kept = self.0.actions.lock();
        kept.text(digest).map(str::to_owned)
    }

    /// Returns what the form with this number has proposed, or will have.
    pub(crate) fn sent(&self, form: &str) -> Sent {
        let mut all = self.0.sent.lock();
        if let Some((_, sent)) = all.iter().find(|(known, _)| known == form) {
            return Arc::clone(sent);
        }
        if all.len() >= MAX_SENT {
            all.pop_front();
        }
        let sent = Sent::default();
        all.push_back((form.to_owned(), Arc::clone(&sent)));
        sent
    }

    /// Returns the answers that readers have opened.
    pub(crate) fn opened_answers(&self) -> &OpenedAnswers {
        &self.0.answers
    }

    /// Returns the spare key that is not named yet, or keeps this one until it is, or the agent ends: each file that the member
    /// saves has the same key.
    pub(crate) fn spare_key_or(&self, new: UnnamedKey) -> Arc<UnnamedKey> {
        let mut kept = self.0.spare_key.lock();
        Arc::clone(kept.get_or_insert_with(|| Arc::new(new)))
    }

    /// Returns the spare key that is not named yet.
    pub(crate) fn spare_key(&self) -> Option<Arc<UnnamedKey>> {
        self.0.spare_key.lock().clone()
    }

    /// Forgets the spare key, which only its file has then.
    pub(crate) fn forget_spare_key(&self) {
        *self.0.spare_key.lock() = None;
    }

    /// Forgets the comparison of the constitution, after a vote that can change it.
    pub(crate) fn forget_rules(&self) {
        *self.0.rules.0.lock() = None;
    }
}

/// An answer of the service, which is asked again after [`RULES_AGE`].
#[derive(Debug, Default)]
struct KeptAnswer(Mutex<Option<(Instant, bool)>>);

impl KeptAnswer {
    async fn or(&self, asking: impl Future<Output = client::Result<bool>>) -> client::Result<bool> {
        let kept = *self.0.lock();
        if let Some((_, answer)) = kept.filter(|(at, _)| at.elapsed() < RULES_AGE) {
            return Ok(answer);
        }
        let answer = asking.await?;
        *self.0.lock() = Some((Instant::now(), answer));
        Ok(answer)
    }
}

/// Texts of actions, the latest last.
#[derive(Debug, Default)]
struct KeptActions(VecDeque<KeptText>);

#[derive(Debug)]
struct KeptText {
    /// Id of the reader; empty where the pages belong to one.
    person: String,
    digest: String,
    text: String,
}

impl KeptActions {
    /// Keeps a text in place of the person's oldest one, if there are too many. Returns its digest.
    fn keep(&mut self, person: String, text: String) -> String {
        let digest = hex::encode(crypto::sha256(text.as_bytes()));
        self.0.retain(|one| one.person != person || one.digest != digest);
        let mut own = self.0.iter().enumerate().filter(|(_, one)| one.person == person);
        let oldest = own.next().map(|(place, _)| place);
        let has_too_many = own.count() + 1 >= MAX_ACTIONS;
        if let Some(oldest) = oldest.filter(|_| has_too_many) {
            self.0.remove(oldest);
        }
        if self.0.len() >= MAX_ACTIONS_OF_ALL {
            self.0.pop_front();
        }
        self.0.push_back(KeptText {
            person,
            digest: digest.clone(),
            text,
        });
        digest
    }

    fn text(&self, digest: &str) -> Option<&str> {
        let found = self.0.iter().find(|one| one.digest == digest);
        found.map(|one| one.text.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_actions_of_colleagues_do_not_push_each_other_out() {
        let mut kept = KeptActions::default();
        let lea = kept.keep("lea".into(), "remove birch".into());
        for number in 0..=MAX_ACTIONS {
            kept.keep("lou".into(), number.to_string());
        }
        assert_eq!(kept.text(&lea), Some("remove birch"));
        assert_eq!(kept.0.len(), 1 + MAX_ACTIONS);
        // Who reads the same again keeps it once.
        kept.keep("lea".into(), "remove birch".into());
        assert_eq!(kept.0.len(), 1 + MAX_ACTIONS);
    }
}
