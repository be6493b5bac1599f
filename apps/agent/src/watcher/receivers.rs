//! Notifies recipients of what is waiting for the member and when a response is due. Each item is announced once, with
//! one reminder before the deadline.

use std::{
    collections::{BTreeMap, BTreeSet, HashMap},
    time::{Duration, Instant},
};

use client::{InboxItem, Names, Service};
use crypto::sha256_parts;
use lettre::message::Mailbox;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tasks::Phrase;

use super::{
    contract_expiry::ContractEnds,
    mail::{Mail, MailError, read_secret_file},
    news::NewsHistory,
    pending::{InboxSnapshot, PendingItem, Report, key},
    records::{ItemRecords, WEBHOOK},
    reminders::Reminders,
    text::{Message, Notice, ReportNotice},
    webhook::Webhook,
};
use crate::{AgentError, error::Result, home::Home, metrics::Metrics};

const MAX_ITEMS: usize = 100;

/// Back-off after the first delivery failure. It doubles with each further failure.
const MIN_PAUSE: Duration = Duration::from_secs(60);

const MAX_PAUSE: Duration = Duration::from_secs(3600);

const DAY: i64 = 86_400;

/// Key under which the back-off for mail server failures is stored. Such failures affect all email addresses, so the
/// server is tracked as if it were a recipient.
const MAIL_SERVER: &str = "mail server";

impl Reminders {
    /// Checks the reminder settings by reading the files that they refer to and, unless `is_offline` is set,
    /// authenticating to the mail server. Returns one sentence per finding.
    ///
    /// # Errors
    /// Returns [`AgentError::Setting`] if a setting is invalid or the mail server is unusable.
    pub async fn test(&self, is_offline: bool) -> Result<Vec<String>> {
        let reminding = Notifier::new(self.clone(), None, None)?;
        let mut found = Vec::new();
        if let Some(webhook) = &reminding.webhook {
            let receiver = webhook.format.description();
            found.push(format!("the webhook URL is valid and uses the format for {receiver}; no message was sent"));
        }
        if let (Some(mail), false) = (&reminding.mail, is_offline) {
            let server = self.mail.as_ref().map_or("", |mail| &mail.server);
            match mail.test().await {
                Ok(()) => found.push(format!("the mail server {server} accepted the agent's connection")),
                Err(MailError::Refused(why) | MailError::Unusable(why)) => {
                    return Err(AgentError::Setting(format!("mail server {server}: {why}")));
                }
            }
        }
        Ok(found)
    }
}

/// Readable descriptions of what each proposal requests, keyed by proposal ID.
type Requests = BTreeMap<String, Phrase>;

#[derive(Debug)]
struct OutgoingMessage<'a> {
    id: String,
    notices: Vec<Notice<'a>>,
    told: Vec<ReportNotice<'a>>,
    now: i64,
}

/// Rate-limit state of a recipient: the earliest time for the next message, after a delivery or a failure.
#[derive(Debug, Clone, Copy)]
struct RecipientBackoff {
    until: Instant,
    failures: u32,
}

/// Sends notifications, and tracks what each recipient has already been sent.
#[derive(Debug)]
pub(crate) struct Notifier {
    answer_within: Option<i64>,
    webhook: Option<Webhook>,
    mail: Option<Mail>,
    /// URL of the web UI, if it is reachable from other machines.
    page: Option<String>,
    records: ItemRecords,
    hearings: NewsHistory,
    ends: ContractEnds,
    paces: Mutex<HashMap<String, RecipientBackoff>>,
    min_pause: Duration,
}

impl Notifier {
    /// Validates the settings without sending anything. `webhook` is a URL given on the command line.
    ///
    /// # Errors
    /// Returns [`AgentError::Setting`] if a setting is invalid.
    pub(crate) fn new(settings: Reminders, webhook: Option<&str>, page: Option<String>) -> Result<Self> {
        settings.check().map_err(|(field, why)| AgentError::Setting(format!("{field} {why}")))?;
        let webhook = match (webhook, &settings.webhook_file) {
            (Some(_), Some(_)) => {
                let why = "two webhooks are configured: one in webhook_file, and one in the environment or on the \
                     command line";
                return Err(AgentError::Setting(why.into()));
            }
            (Some(url), None) => Some(Webhook::new(url, settings.webhook_format)?),
            (None, Some(file)) => {
                let url =
                    read_secret_file(file).map_err(|why| AgentError::Setting(format!("{}: {why}", file.display())))?;
                Some(Webhook::new(&url, settings.webhook_format)?)
            }
            (None, None) if settings.webhook_format.is_some() => {
                let why = "webhook_format requires a webhook: add webhook_file, or start the agent with --webhook";
                return Err(AgentError::Setting(why.into()));
            }
            (None, None) => None,
        };
        Ok(Self {
            answer_within: settings.answer_within_days.map(i64::from),
            webhook,
            mail: settings.mail.map(Mail::new).transpose()?,
            page,
            records: ItemRecords::default(),
            hearings: NewsHistory::default(),
            ends: ContractEnds::default(),
            paces: Mutex::default(),
            min_pause: MIN_PAUSE,
        })
    }

    pub(super) fn has_receivers(&self) -> bool {
        self.webhook.is_some() || self.mail.is_some()
    }

    /// Returns the deadline for responding to an item, as the end of a day in seconds since the Unix epoch.
    pub(crate) fn answer_by(&self, url: &str, me: Option<&str>, item: &InboxItem) -> Option<i64> {
        self.deadline(&key(url, me, item), item.since, Some(&item.id))
    }

    /// Like [`Self::answer_by`], for the item recorded under `key` that has been waiting since `since`, if known. For a
    /// proposal, the deadline is capped at the end of the contract that it concerns.
    fn deadline(&self, key: &str, since: Option<i64>, proposal: Option<&str>) -> Option<i64> {
        let days = self.answer_within?;
        let since = since.or_else(|| self.records.seen(key))?;
        let end = (since.div_euclid(DAY) + days + 1) * DAY;
        let of_contract = proposal.and_then(|proposal| self.ends.for_proposal(proposal));
        Some(of_contract.map_or(end, |last| last.min(end)))
    }

    /// Fetches the end dates of the contracts that the proposals in `items` concern, because a response deadline cannot
    /// be later than the contract's end. Does nothing if no response period is configured.
    pub(super) async fn read_ends(&self, service: &Service, items: &[PendingItem]) {
        if self.answer_within.is_some() {
            self.ends.read(service, items).await;
        }
    }

    /// Returns the names of all recipients: the webhook and each email address.
    fn receivers(&self) -> impl Iterator<Item = &str> {
        let addresses = self.mail.iter().flat_map(Mail::to).map(address);
        self.webhook.iter().map(|_| WEBHOOK).chain(addresses)
    }

    /// Records new items, and drops those that are no longer pending.
    pub(super) fn sync_items(&self, home: &Home, seen: &InboxSnapshot, now: i64) {
        if !self.has_receivers() && self.answer_within.is_none() {
            return;
        }
        self.hearings.sync_recipients(home, seen, self.receivers());
        self.records.sync_items(home, seen, now);
    }

    /// Sends each recipient any notifications that are due. Webhook and email deliveries run concurrently, so a slow
    /// webhook does not delay email.
    pub(super) async fn notify(&self, home: &Home, metrics: &Metrics, seen: &InboxSnapshot) {
        let requests = self.requests(seen).await;
        tokio::join!(
            self.notify_webhook(home, metrics, seen, &requests),
            self.notify_by_mail(home, metrics, seen, &requests),
        );
    }

    /// Fetches and describes the proposals that are about to be announced, once for all recipients. If a proposal
    /// cannot be fetched, the message uses its summary instead.
    async fn requests(&self, seen: &InboxSnapshot) -> Requests {
        let now = client::now();
        let is_ready = |receiver: &&str| {
            let is_mail = *receiver != WEBHOOK;
            self.is_ready(receiver) && (!is_mail || self.is_ready(MAIL_SERVER))
        };
        let mut proposals: BTreeSet<&str> = BTreeSet::new();
        for receiver in self.receivers().filter(is_ready) {
            let notices = self.due(seen, receiver, now);
            proposals.extend(notices.iter().filter_map(|notice| notice.item.proposal()));
            let reports = self.hearings.due(seen, receiver, now);
            proposals.extend(reports.iter().filter_map(|report| report.proposal()));
        }
        let mut requests = Requests::new();
        if proposals.is_empty() {
            return requests;
        }
        let Ok(members) = seen.service.members().await else {
            return requests;
        };
        let names = Names::new(&members);
        for id in proposals {
            if let Ok(actions) = seen.service.proposal_actions(id).await {
                requests.insert(id.to_owned(), tasks::request(&actions, &names));
            }
        }
        requests
    }

    async fn notify_webhook(&self, home: &Home, metrics: &Metrics, seen: &InboxSnapshot, requests: &Requests) {
        let Some(webhook) = &self.webhook else { return };
        let Some(outgoing) = self.outgoing(seen, requests, WEBHOOK) else {
            return;
        };
        let message = self.message(seen, &outgoing);
        let is_accepted = webhook.send(&message, &outgoing.id, seen.me.as_deref()).await;
        metrics.count_message(is_accepted);
        if is_accepted {
            self.succeeded(WEBHOOK, Duration::ZERO);
            self.remember(home, seen, WEBHOOK, &outgoing);
        } else {
            self.failed(WEBHOOK);
        }
    }

    /// Sends a separate email to each address, so that an invalid address does not block the others.
    async fn notify_by_mail(&self, home: &Home, metrics: &Metrics, seen: &InboxSnapshot, requests: &Requests) {
        let Some(mail) = &self.mail else { return };
        for (at, to) in mail.to().iter().enumerate() {
            let receiver = address(to);
            if !self.is_ready(MAIL_SERVER) {
                return;
            }
            let Some(outgoing) = self.outgoing(seen, requests, receiver) else {
                continue;
            };
            let message = self.message(seen, &outgoing);
            let sent = mail.send(to, &outgoing.id, message.subject(), message.for_mail()).await;
            metrics.count_mail(sent.is_ok());
            match sent {
                Ok(()) => {
                    self.succeeded(MAIL_SERVER, Duration::ZERO);
                    self.succeeded(receiver, mail.pause());
                    self.remember(home, seen, receiver, &outgoing);
                }
                Err(MailError::Refused(why)) => {
                    let number = at + 1;
                    tracing::warn!(%why, number, "the mail server rejected a message to a recipient in mail.to");
                    self.failed(receiver);
                }
                Err(MailError::Unusable(why)) => {
                    tracing::warn!(%why, "failed to send mail through the mail server");
                    self.failed(MAIL_SERVER);
                }
            }
        }
    }

    /// Returns the next message for a recipient, or `None` if nothing is due or the recipient is rate-limited.
    fn outgoing<'a>(
        &self,
        seen: &'a InboxSnapshot,
        requests: &'a Requests,
        receiver: &str,
    ) -> Option<OutgoingMessage<'a>> {
        if !self.is_ready(receiver) {
            return None;
        }
        let now = client::now();
        let mut notices = self.due(seen, receiver, now);
        let reports = self.hearings.due(seen, receiver, now);
        if notices.is_empty() && reports.is_empty() {
            return None;
        }
        let told =
            |report: &'a Report| ReportNotice { report, request: report.proposal().and_then(|id| requests.get(id)) };
        let told: Vec<ReportNotice<'a>> = reports.into_iter().take(MAX_ITEMS).map(told).collect();
        for notice in &mut notices {
            notice.request = notice.item.proposal().and_then(|id| requests.get(id));
        }
        let id = message_id(&self.records, seen, receiver, &notices, &told);
        Some(OutgoingMessage { id, notices, told, now })
    }

    fn message<'a>(&'a self, seen: &'a InboxSnapshot, outgoing: &'a OutgoingMessage<'a>) -> Message<'a> {
        Message {
            service: &seen.url,
            page: self.page.as_deref(),
            notices: &outgoing.notices,
            told: &outgoing.told,
            now: outgoing.now,
        }
    }

    /// Records that a recipient accepted a message.
    fn remember(&self, home: &Home, seen: &InboxSnapshot, receiver: &str, outgoing: &OutgoingMessage<'_>) {
        let reports = outgoing.told.iter().map(|told| told.report);
        self.hearings.remember(home, seen, receiver, reports, outgoing.now);
        let told = outgoing.notices.iter().map(|notice| {
            // A first notification that is already close to the deadline also counts as the reminder.
            let is_last =
                notice.is_again || notice.answer_by.is_some_and(|end| self.is_near_deadline(end, outgoing.now));
            (seen.key(notice.item), if is_last { 2 } else { 1 })
        });
        self.records.remember(home, receiver, told);
    }

    /// Returns the items for which a recipient is due a first notification or a reminder.
    fn due<'a>(&self, seen: &'a InboxSnapshot, receiver: &str, now: i64) -> Vec<Notice<'a>> {
        let notice = |item: &'a PendingItem| {
            let key = seen.key(item);
            let answer_by =
                [self.deadline(&key, item.since(), item.proposal()), item.until()].into_iter().flatten().min();
            let times = self.records.message_count(&key, receiver)?;
            let is_due = match times {
                0 => true,
                1 => answer_by.is_some_and(|end| self.is_near_deadline(end, now)),
                _ => false,
            };
            is_due.then_some(Notice { item, request: None, answer_by, is_again: times > 0 })
        };
        seen.items.iter().filter_map(notice).take(MAX_ITEMS).collect()
    }

    /// Returns `true` from the start of the day before the deadline day. If the response period is a single day,
    /// returns `true` from the start of the deadline day.
    fn is_near_deadline(&self, end: i64, now: i64) -> bool {
        let days = if self.answer_within == Some(1) { 1 } else { 2 };
        now >= end - days * DAY
    }

    // Rate limiting. This state resets when the agent restarts, whereas the history of sent messages is stored on disk.

    fn is_ready(&self, receiver: &str) -> bool {
        let paces = self.paces.lock();
        paces.get(receiver).is_none_or(|pace| pace.until <= Instant::now())
    }

    fn succeeded(&self, receiver: &str, pause: Duration) {
        let mut paces = self.paces.lock();
        let until = Instant::now() + pause;
        paces.insert(receiver.to_owned(), RecipientBackoff { until, failures: 0 });
    }

    fn failed(&self, receiver: &str) {
        let mut paces = self.paces.lock();
        let failures = paces.get(receiver).map_or(0, |pace| pace.failures);
        let pause = (self.min_pause * (1 << failures.min(6))).min(MAX_PAUSE);
        let pace = RecipientBackoff { until: Instant::now() + pause, failures: failures + 1 };
        paces.insert(receiver.to_owned(), pace);
    }
}

/// Derives a message ID that stays the same when a message is resent because its delivery was uncertain. An item that
/// reappears, such as a budget that is nearly exhausted again, produces a different ID.
fn message_id(
    records: &ItemRecords,
    seen: &InboxSnapshot,
    receiver: &str,
    due: &[Notice<'_>],
    told: &[ReportNotice<'_>],
) -> String {
    let items = due.iter().map(|notice| {
        let key = seen.key(notice.item);
        let since = records.seen(&key);
        json!([key, since, notice.is_again])
    });
    let events = told.iter().map(|told| told.report.id());
    let text = json!([receiver, items.chain(events).collect::<Value>()]).to_string();
    let digest = sha256_parts(&[text.as_bytes()]);
    hex::encode(digest.get(..16).unwrap_or_default())
}

/// Returns the recipient name for a mailbox, which is its bare email address.
fn address(to: &Mailbox) -> &str {
    to.email.as_ref()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use client::Connection;
    use crypto::{
        Curve, SigningKey,
        issue::{Validity, self_signed},
    };
    use tokio::net::TcpListener;

    use super::*;
    use crate::watcher::pending::HeldSignature;
    use test_support::smtp::MailServer;

    const URL: &str = "https://service.example";

    fn release() -> PendingItem {
        let item = json!({"kind": "software", "id": "vantage", "contract": "trial", "summary": "version 5 of vantage"});
        PendingItem::Item(serde_json::from_value(item).unwrap())
    }

    /// Creates an inbox snapshot with one item, for a service that is unreachable.
    fn seen(item: PendingItem) -> InboxSnapshot {
        let key = SigningKey::generate(Curve::P256).unwrap();
        let validity = Validity { from: client::now(), days: 1 };
        let certificate = self_signed(&key, "CN=service", &[], validity).unwrap();
        let connection = Connection::new("https://127.0.0.1:1", certificate, None).unwrap();
        InboxSnapshot {
            url: URL.into(),
            me: None,
            service: Arc::new(Service::without_pin(connection)),
            items: vec![item],
            from: 0,
            reports: Vec::new(),
        }
    }

    #[tokio::test]
    async fn pending_approval_gets_reminder_before_expiry() {
        let since = 20_000 * DAY + 3600;
        let until = since + 14 * DAY;
        let seen = seen(PendingItem::Signature(HeldSignature {
            id: "4f".into(),
            summary: "a vote (yes)".into(),
            by_name: "lea".into(),
            since,
            until,
            page: "https://desk.ada.example/desk/requests/4f".into(),
        }));
        let directory = tempfile::tempdir().unwrap();
        let home = Home::open(directory.path().to_path_buf()).unwrap();
        let reminding = Notifier::new(Reminders::default(), Some("https://chat.example/hook"), None).unwrap();
        reminding.sync_items(&home, &seen, since);
        for (now, is_again) in
            [(since, Some(false)), (since + DAY, None), (until - 2 * DAY, Some(true)), (until - 1, None)]
        {
            let notices = reminding.due(&seen, WEBHOOK, now);
            let told: Vec<_> = notices.iter().map(|notice| (notice.is_again, notice.answer_by)).collect();
            let expected: Vec<_> = is_again.map(|is_again| (is_again, Some(until))).into_iter().collect();
            assert_eq!(told, expected, "{now}");
            let id = String::new();
            reminding.remember(&home, &seen, WEBHOOK, &OutgoingMessage { id, notices, told: Vec::new(), now });
        }
    }

    #[test]
    fn news_is_sent_once_and_draft_news_at_most_hourly() {
        let directory = tempfile::tempdir().unwrap();
        let home = Home::open(directory.path().to_path_buf()).unwrap();
        let seen_with = |event: &str| {
            let news = json!({"kind": "draft", "contract": "study", "event": event});
            InboxSnapshot {
                from: 10,
                reports: vec![Report::News(serde_json::from_value(news).unwrap())],
                ..seen(release())
            }
        };
        let told = |hearings: &NewsHistory, event: &str, now: i64| {
            let seen = seen_with(event);
            hearings.sync_recipients(&home, &seen, std::iter::once(WEBHOOK));
            let due = hearings.due(&seen, WEBHOOK, now);
            let count = due.len();
            hearings.remember(&home, &seen, WEBHOOK, due.into_iter(), now);
            count
        };
        let hearings = NewsHistory::default();
        assert_eq!(told(&hearings, "2.10", DAY), 0, "it was there before the agent");
        assert_eq!(told(&hearings, "2.11", DAY), 1);
        assert_eq!(told(&hearings, "2.12", DAY + 60), 0, "people save often");
        let after_a_restart = NewsHistory::default();
        assert_eq!(told(&after_a_restart, "2.11", DAY + 3600), 0);
        assert_eq!(told(&after_a_restart, "2.12", DAY + 3600), 1);
    }

    #[test]
    fn reappearing_item_gets_new_message_id() {
        let seen = seen(release());
        let item = &seen.items[0];
        let id = |since: i64| {
            let directory = tempfile::tempdir().unwrap();
            let home = Home::open(directory.path().to_path_buf()).unwrap();
            let records = ItemRecords::default();
            records.sync_items(&home, &seen, since);
            let notice = Notice { item, request: None, answer_by: None, is_again: false };
            message_id(&records, &seen, "lea@ada.example", &[notice], &[])
        };
        assert_eq!(id(1), id(1));
        assert_ne!(id(1), id(2));
    }

    #[tokio::test]
    async fn slow_webhook_does_not_delay_mail() {
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let webhook = format!("http://{}/", silent.local_addr().unwrap());
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let post = MailServer::default();
        let server = post.clone();
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                server.run_session(stream, false, true).await.unwrap();
            }
        });
        let mail = json!({"server": "127.0.0.1", "security": "none", "port": port, "from": "cgs@ada.example", "to": ["lea@ada.example"]});
        let settings = serde_json::from_value(json!({ "mail": mail })).unwrap();
        let reminding = Notifier::new(settings, Some(&webhook), None).unwrap();

        let seen = seen(release());
        let directory = tempfile::tempdir().unwrap();
        let home = Home::open(directory.path().to_path_buf()).unwrap();
        let metrics = Metrics::default();
        reminding.sync_items(&home, &seen, client::now());
        let mailed = async {
            while post.state().mails.is_empty() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        let first = async {
            tokio::select! {
                () = reminding.notify(&home, &metrics, &seen) => "the webhook has answered",
                () = mailed => "a mail has arrived",
            }
        };
        let first = tokio::time::timeout(Duration::from_secs(5), first).await;
        assert_eq!(first, Ok("a mail has arrived"));
    }
}
