//! Composes the text of notifications. Other members choose the names that appear in a message, so names are sanitised
//! to stop chat and mail clients from turning them into links, mentions or markup.

use client::{InboxItem, InboxKind, News, NewsKind};
use serde_json::{Value, json};
use tasks::Phrase;
use time::OffsetDateTime;

use super::pending::{PendingItem, Report};
use crate::{
    json::with_optional_field,
    pages::{item_page, news_page},
};

/// Maximum number of items, and of news entries, listed in a chat message.
const MAX_IN_CHAT: usize = 10;

/// Maximum length of text chosen by another member, in characters.
const MAX_NAME_CHARS: usize = 80;

/// Punctuation that chat services do not interpret.
const SAFE_PUNCTUATION: &str = " -,;()+=%?'";

/// A pending item as it appears in a message.
#[derive(Debug)]
pub(super) struct Notice<'a> {
    pub(super) item: &'a PendingItem,
    /// Description of what the proposal requests, if the item is a proposal.
    pub(super) request: Option<&'a Phrase>,
    /// Response deadline, as the end of a day in seconds since the Unix epoch.
    pub(super) answer_by: Option<i64>,
    /// Whether this is a reminder about an item that was already announced.
    pub(super) is_again: bool,
}

/// A one-off report as it appears in a message.
#[derive(Debug)]
pub(super) struct ReportNotice<'a> {
    pub(super) report: &'a Report,
    /// Description of what the proposal requested, if the report is about a decided proposal.
    pub(super) request: Option<&'a Phrase>,
}

/// A notification about the pending items and news of one service.
#[derive(Debug)]
pub(super) struct Message<'a> {
    pub(super) service: &'a str,
    /// URL of the inbox in the web UI.
    pub(super) page: Option<&'a str>,
    pub(super) notices: &'a [Notice<'a>],
    pub(super) told: &'a [ReportNotice<'a>],
    /// The current time, in seconds since the Unix epoch.
    pub(super) now: i64,
}

/// One line of a message, with the URL of the page that has the details.
#[derive(Debug)]
pub(super) struct Line {
    pub(super) text: String,
    pub(super) page: Option<String>,
}

impl Message<'_> {
    /// Returns the email subject. It never contains text chosen by a member.
    pub(super) fn subject(&self) -> String {
        if let ([], [one]) = (self.notices, self.told) {
            return generic_summary(one.report).to_owned();
        }
        let first = self.notices.iter().filter_map(|notice| notice.answer_by).min();
        let until = match first {
            Some(end) if end > self.now => format!(" by {}", last_day(end)),
            Some(end) => format!(" (overdue since {})", last_day(end)),
            None => String::new(),
        };
        self.headline() + &until
    }

    /// Returns the chat text, which lists only the first few items and news entries.
    pub(super) fn for_chat(&self) -> String {
        self.text(MAX_IN_CHAT, false)
    }

    /// Returns the email body, which lists every item with its URL.
    pub(super) fn for_mail(&self) -> String {
        self.text(usize::MAX, true) + "\n"
    }

    /// Returns the JSON payload for a webhook. Only the `text` field, which chats display, is sanitised. The other
    /// fields contain members' text verbatim.
    pub(super) fn for_webhook(&self, id: &str, member: Option<&str>) -> Value {
        let described = self.notices.iter().map(|notice| {
            let described = with_optional_field(notice.item.describe(), "page", self.page_of(notice.item));
            let described = with_optional_field(described, "answerBy", notice.answer_by);
            with_optional_field(described, "reminder", notice.is_again.then_some(true))
        });
        let described: Vec<Value> = described.collect();
        let document = json!({
            "id": id, "text": self.for_chat(), "service": self.service, "memberId": member, "items": described,
        });
        let news = self
            .told
            .iter()
            .map(|told| with_optional_field(told.report.describe(), "page", self.page_of_report(told.report)));
        let news: Vec<Value> = news.collect();
        with_optional_field(document, "news", (!news.is_empty()).then_some(news))
    }

    /// Returns the lines for up to `most` pending items.
    pub(super) fn items(&self, most: usize) -> Vec<Line> {
        let line = |notice: &Notice<'_>| Line { text: self.line(notice), page: self.page_of(notice.item) };
        let lines = self.notices.iter().map(line);
        with_rest(lines, self.notices.len(), most)
    }

    /// Returns the lines for up to `most` reports.
    pub(super) fn reports(&self, most: usize) -> Vec<Line> {
        let line = |told: &ReportNotice<'_>| Line { text: report_line(told), page: self.page_of_report(told.report) };
        with_rest(self.told.iter().map(line), self.told.len(), most)
    }

    /// Returns the message's first line, which includes the service's address.
    pub(super) fn title(&self) -> String {
        let service = self.service.strip_prefix("https://").unwrap_or(self.service);
        format!("{} at {service}", self.headline())
    }

    /// Returns the URL to open: the page of the message's only item or report, or otherwise the inbox.
    pub(super) fn next_page(&self) -> Option<String> {
        let only = match (self.notices, self.told) {
            ([one], []) => self.page_of(one.item),
            ([], [one]) => self.page_of_report(one.report),
            _ => None,
        };
        only.or_else(|| self.page.map(str::to_owned))
    }

    fn text(&self, most: usize, has_addresses: bool) -> String {
        let is_about_one = self.notices.len() + self.told.len() == 1;
        let write = |lines: Vec<Line>| {
            let mut text = String::new();
            for Line { text: line, page } in lines {
                text += &format!("\n• {line}");
                // A message about a single item already ends with that item's URL.
                if let Some(page) = page.filter(|_| has_addresses && !is_about_one) {
                    text += &format!("\n  {page}");
                }
            }
            text
        };
        let mut text = self.title() + ":" + &write(self.items(most));
        if !self.notices.is_empty() && !self.told.is_empty() {
            text += "\nOther updates:";
        }
        text += &write(self.reports(most));
        let them = if is_about_one { "it" } else { "them" };
        match self.next_page() {
            Some(page) if self.notices.is_empty() => text + &format!("\nView {them} here: {page}"),
            Some(page) => text + &format!("\nReview {them} and respond here: {page}"),
            None if self.notices.is_empty() => text + "\nFor details, run: cgs ui",
            None => text + "\nTo view your inbox, run: cgs status",
        }
    }

    /// Returns the absolute URL of a web UI path, if the web UI is reachable from other machines.
    fn page_url(&self, path: &str) -> Option<String> {
        let inbox = self.page?;
        Some(inbox.strip_suffix("/ui").unwrap_or(inbox).to_owned() + path)
    }

    fn page_of(&self, item: &PendingItem) -> Option<String> {
        match item {
            PendingItem::Item(item) => self.page_url(&item_page(item)),
            PendingItem::Signature(one) => Some(one.page.clone()),
        }
    }

    fn page_of_report(&self, report: &Report) -> Option<String> {
        match report {
            Report::News(news) => self.page_url(&news_page(news)),
            Report::Ended(one) => Some(one.page.clone()),
        }
    }

    fn headline(&self) -> String {
        let count = self.notices.len();
        let again = self.notices.iter().filter(|notice| notice.is_again).count();
        let items = if count == 1 { "item" } else { "items" };
        let awaits = if count == 1 { "awaits" } else { "await" };
        match again {
            _ if count == 0 && self.told.len() == 1 => "1 update".to_owned(),
            _ if count == 0 => format!("{} updates", self.told.len()),
            0 => format!("{count} new {items} {awaits} your decision"),
            _ if again == count => format!("{count} {items} still {awaits} your decision"),
            _ => format!("{count} {items} {awaits} your decision"),
        }
    }

    fn line(&self, notice: &Notice<'_>) -> String {
        let mut line = match (notice.item, notice.request) {
            // Do not add the contract's name, because the description of what the proposal requests already mentions
            // it.
            (PendingItem::Item(item), Some(request)) => {
                format!("{}: {}", kind_label(item), sanitise_phrase(request))
            }
            (PendingItem::Signature(one), _) => format!("second signature: {}", without_markup(&one.summary)),
            (PendingItem::Item(item), None) => {
                let contract = item.contract.as_deref().map(without_markup);
                let contract = contract.map(|contract| format!(", contract {contract}"));
                format!("{}: {}{}", kind_label(item), without_markup(&item.summary), contract.unwrap_or_default())
            }
        };
        let by = match notice.item {
            PendingItem::Item(item) => item.by_name.as_ref().or(item.by.as_ref()),
            PendingItem::Signature(one) => Some(&one.by_name),
        };
        if let Some(by) = by {
            line += &format!(", by {}", without_markup(by));
        }
        match notice.answer_by {
            Some(end) if end > self.now => line += &format!("; respond by {}", last_day(end)),
            Some(end) => line += &format!("; your response was due on {}", last_day(end)),
            None => {}
        }
        line
    }
}

/// Returns the first `most` lines, followed by "and N more" if any were omitted.
fn with_rest(lines: impl Iterator<Item = Line>, count: usize, most: usize) -> Vec<Line> {
    let mut first: Vec<Line> = lines.take(most).collect();
    if let Some(more) = count.checked_sub(most).filter(|more| *more > 0) {
        first.push(Line { text: format!("and {more} more"), page: None });
    }
    first
}

/// Describes a report in one line. The line starts with fixed text, because a chat could interpret the start of a name
/// as a list marker.
fn report_line(told: &ReportNotice<'_>) -> String {
    match told.report {
        Report::News(news) => news_line(news, told.request),
        Report::Ended(one) => {
            let how = match &one.declined_by_name {
                Some(colleague) => format!("declined by {}", without_markup(colleague)),
                None => "closed without a second signature".to_owned(),
            };
            let summary = without_markup(&one.summary);
            format!("{how}: {summary}, requested by {}", without_markup(&one.asked_by_name))
        }
    }
}

fn news_line(news: &News, request: Option<&Phrase>) -> String {
    let News { kind, contract, document, by, by_name, ends, .. } = news;
    let contract = contract.as_deref().map(without_markup).unwrap_or_default();
    let by = by_name.as_ref().or(by.as_ref());
    let by = by.map(|by| format!(", by {}", without_markup(by))).unwrap_or_default();
    match kind {
        NewsKind::Draft => format!("new version of the draft {contract}{by}"),
        NewsKind::Document => {
            let document = document.as_deref().map(without_markup).unwrap_or_default();
            format!("document for {contract}: {document}{by}")
        }
        NewsKind::Comment => format!("comment on the draft {contract}{by}"),
        NewsKind::Ending => {
            let day = ends.map(last_day).unwrap_or_default();
            format!("contract {contract} expires on {day}")
        }
        NewsKind::Accepted => {
            format!("contract {contract} has been agreed: you can print or save the signed copy from the contract page")
        }
        _ => decision_line(news, request),
    }
}

/// Describes the outcome of one of the member's proposals.
fn decision_line(news: &News, request: Option<&Phrase>) -> String {
    let state = news.state.map_or_else(|| "decided".to_owned(), client::ProposalState::lowercase_name);
    let state = without_markup(&state);
    match request {
        Some(request) => format!("{state}: your request to {}", sanitise_phrase(request)),
        None => {
            let summary = news.summary.as_deref().map(without_markup).unwrap_or_default();
            format!("{state}: your proposal {summary}")
        }
    }
}

/// Summarises a report without mentioning any names.
fn generic_summary(report: &Report) -> &'static str {
    let Report::News(news) = report else {
        return "A request did not receive a second signature";
    };
    match news.kind {
        NewsKind::Draft => "A draft contract has been updated",
        NewsKind::Document => "A document has been added to a contract",
        NewsKind::Comment => "There is a new comment on a draft contract",
        NewsKind::Ending => "A contract expires soon",
        NewsKind::Accepted => "A contract has been agreed",
        NewsKind::Decision => "Your proposal has been decided",
        _ => "1 update",
    }
}

/// Formats the UTC day that ends at the given midnight, such as `29 December 2026`.
fn last_day(end: i64) -> String {
    let day = OffsetDateTime::from_unix_timestamp(end - 1).map(OffsetDateTime::date);
    day.map_or_else(|_| end.to_string(), |day| format!("{} {} {}", day.day(), day.month(), day.year()))
}

fn kind_label(item: &InboxItem) -> &'static str {
    match item.kind {
        InboxKind::Membership => "membership",
        InboxKind::Invitation => "invitation",
        InboxKind::Proposal => "proposal",
        InboxKind::UserDocument if item.job().is_some() => "approval",
        InboxKind::UserDocument => "document",
        InboxKind::JobRejection | InboxKind::ProposalRejection | InboxKind::ResultRejection => "rejection",
        InboxKind::Review => "review",
        InboxKind::Result => "result",
        InboxKind::Resume => "restart",
        InboxKind::Certificate => "your certificate",
        InboxKind::ServiceCertificate => "service certificate",
        InboxKind::CaBundle => "token issuer certificates",
        InboxKind::OwnRemoval => "your removal",
        InboxKind::Removal => "removal",
        InboxKind::SpareKey | InboxKind::SpareKeyInProfile => "your spare key",
        InboxKind::Recovery => "recovery",
        InboxKind::Rollback => "your consent after a rollback",
        InboxKind::Pause => "paused data",
        InboxKind::Budget => "budget",
        InboxKind::Limit => "key release limit",
        InboxKind::Software => "new software version",
        InboxKind::Withdrawal => "withdrawn software",
        InboxKind::MissingKey => "missing key",
        InboxKind::Blocked if item.is_data_removal() => "removed data",
        InboxKind::Blocked => "blocked clean rooms",
        InboxKind::TokenIssuer => "token issuer",
        InboxKind::Date => "date of your last signature",
        InboxKind::Rules => "service rules",
        InboxKind::Rehearsal => "recovery drill",
        InboxKind::ExposedDeposit => "secret to replace",
        InboxKind::WithheldDeposit => "withheld secret",
        InboxKind::StaleKey => "stale key",
        InboxKind::TokenKeys => "token keys",
        InboxKind::Upgrade => "an upgrade of the service",
        InboxKind::RecoveryKey => "your recovery key",
        InboxKind::Custody => "failed check",
    }
}

/// Renders a phrase as plain text with its names sanitised.
fn sanitise_phrase(phrase: &Phrase) -> String {
    phrase.format_names(without_markup)
}

/// Sanitises untrusted text so that no chat or mail client interprets it. Special characters are replaced by their
/// full-width look-alikes, and invisible characters such as line breaks by a middle dot.
fn without_markup(text: &str) -> String {
    let mut characters = text.chars().peekable();
    let mut plain = String::new();
    for _ in 0..MAX_NAME_CHARS {
        let Some(character) = characters.next() else {
            return plain;
        };
        let is_followed = characters.peek().is_some_and(|next| next.is_alphanumeric());
        plain.push(match character {
            // Chats turn `host.example` into a link, but a full stop at the end of a sentence is safe.
            '.' if is_followed => '\u{2024}',
            '.' => '.',
            character if character.is_ascii_alphanumeric() || SAFE_PUNCTUATION.contains(character) => character,
            '!'..='~' => char::from_u32(u32::from(character) + 0xfee0).unwrap_or('·'),
            character if character.escape_debug().count() == 1 => character,
            _ => '·',
        });
    }
    if characters.peek().is_some() {
        plain.push('…');
    }
    plain
}

#[cfg(test)]
mod tests {
    use client::{Action, Names};

    use super::*;
    use crate::watcher::pending::HeldSignature;

    const DAY: i64 = 86_400;

    fn item(summary: &str, by: &str) -> PendingItem {
        let item = json!({"kind": "proposal", "id": "ab", "summary": summary, "byName": by});
        PendingItem::Item(serde_json::from_value(item).unwrap())
    }

    fn notice(item: &PendingItem) -> Notice<'_> {
        Notice { item, request: None, answer_by: None, is_again: false }
    }

    fn message<'a>(notices: &'a [Notice<'a>]) -> Message<'a> {
        Message { service: "https://a:1", page: None, notices, told: &[], now: 20_000 * DAY }
    }

    #[test]
    fn member_text_cannot_inject_links_mentions_or_markup() {
        for (typed, shown) in [
            ("<!channel> @all @here", "＜！channel＞ ＠all ＠here"),
            ("[vote](https://evil.example/x)", "［vote］(https：／／evil․example／x)"),
            ("evil.example. `a` *b* _c_ ~d~ #e :f: $g$", "evil․example. ｀a｀ ＊b＊ ＿c＿ ～d～ ＃e ：f： ＄g＄"),
            ("a\nTo view your inbox, run: x\u{202e}\u{200b}", "a·To view your inbox, run： x··"),
            ("Größe 銀行 &amp;", "Größe 銀行 ＆amp;"),
        ] {
            assert_eq!(without_markup(typed), shown);
            let item = item(typed, typed);
            let action = Action::new("remove_jwt_issuer", json!({ "issuer": typed }));
            let request = tasks::request(&[action], &Names::default());
            let notices = [Notice { request: Some(&request), ..notice(&item) }];
            assert_eq!(message(&[notice(&item)]).for_chat().lines().count(), 3);
            let mail = message(&notices);
            assert_eq!(mail.for_mail().lines().count(), 3);
            assert!(mail.for_mail().contains(shown), "{}", mail.for_mail());
            assert_eq!(mail.subject(), "1 new item awaits your decision");
        }
        assert_eq!(without_markup(&"a".repeat(100)).chars().count(), MAX_NAME_CHARS + 1);
    }

    #[test]
    fn chat_lists_first_items_and_mail_lists_all() {
        let one = item("accept contract trial", "ada");
        let text_of_one = "1 new item awaits your decision at a:1:\n• proposal: accept contract trial, by ada\n\
                       To view your inbox, run: cgs status";
        assert_eq!(message(&[notice(&one)]).for_chat(), text_of_one);
        let twelve: Vec<Notice> = (0..12).map(|_| notice(&one)).collect();
        assert!(message(&twelve).for_chat().contains("\n• and 2 more\n"));
        assert_eq!(message(&twelve).for_mail().matches("accept contract trial").count(), 12);
    }

    #[test]
    fn pending_approval_is_listed_with_link() {
        let item = PendingItem::Signature(HeldSignature {
            id: "4f".into(),
            summary: "a vote (yes), Remove @birch".into(),
            by_name: "lea".into(),
            since: 1,
            until: 2,
            page: "https://desk.ada.example/desk/requests/4f".into(),
        });
        let document = message(&[notice(&item)]).for_webhook("1", None);
        let text = document["text"].as_str().unwrap();
        assert!(text.contains("\n• second signature: a vote (yes), Remove ＠birch, by lea\n"), "{text}");
        let described = &document["items"][0];
        assert_eq!(
            (&described["kind"], &described["page"]),
            (&json!("secondSignature"), &json!("https://desk.ada.example/desk/requests/4f"))
        );
    }

    #[test]
    fn news_links_to_its_page_and_is_sanitised() {
        let news = |kind: &str| {
            let news =
                json!({"kind": kind, "contract": "study*", "byName": "[x](y)", "ends": 20_001 * DAY, "event": "2.3"});
            Report::News(serde_json::from_value(news).unwrap())
        };
        let comment = news("comment");
        let agreed = news("accepted");
        let told = |report| ReportNotice { report, request: None };
        let both = [told(&comment), told(&agreed)];
        let page = Some("https://desk.example/ui");
        let message = Message { page, told: &both, ..message(&[]) };
        let expected = "2 updates at a:1:\n• comment on the draft study＊, by ［x］(y)\n  \
                        https://desk.example/ui/contracts/study%2A#comments\n• contract study＊ has been agreed: \
                        you can print or save the signed copy from the contract page\n  \
                        https://desk.example/ui/contracts/study%2A\n\
                        View them here: https://desk.example/ui\n";
        assert_eq!(message.for_mail(), expected);
        let one = Message { told: &both[1..], ..message };
        assert_eq!(one.subject(), "A contract has been agreed");
        assert!(one.for_chat().ends_with("\nView it here: https://desk.example/ui/contracts/study%2A"));
        assert_eq!(one.for_webhook("1", None)["news"][0]["kind"], "accepted");
    }

    #[test]
    fn message_states_response_deadline() {
        let item = item("x", "ada");
        let until = |days: i64, is_again| Notice { answer_by: Some((20_000 + days) * DAY), is_again, ..notice(&item) };
        let notices = [until(3, false), until(2, true)];
        let mixed = message(&notices);
        assert_eq!(mixed.subject(), "2 items await your decision by 5 October 2024");
        assert!(mixed.for_chat().contains(", by ada; respond by 6 October 2024\n"), "{}", mixed.for_chat());
        let late = [until(0, true)];
        assert_eq!(message(&late).subject(), "1 item still awaits your decision (overdue since 3 October 2024)");
        assert!(message(&late).for_chat().contains("; your response was due on 3 October 2024\n"));
    }
}
