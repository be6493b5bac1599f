//! Webhook payload formats for different chat services.

use serde::Deserialize;
use serde_json::{Value, json};

use super::text::{Line, Message};
use crate::json::{with_field, with_optional_field};

/// Maximum number of inbox items, and of news items, on a card. Teams limits cards to 28 KB.
const MAX_ON_CARD: usize = 10;

/// Domains of Power Automate, whose flows Teams calls Workflows. Older webhook URLs use the first domain.
const WORKFLOW_DOMAINS: [&str; 2] = [".logic.azure.com", ".api.powerplatform.com"];

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WebhookFormat {
    /// A JSON object with all details, including a `text` field that Slack, Mattermost and Rocket.Chat display.
    Json,
    /// The JSON payload plus an Adaptive Card, for a Microsoft Teams Workflow.
    Teams,
    /// Only the `text` field, for Google Chat, which rejects any other field.
    GoogleChat,
}

impl WebhookFormat {
    /// Infers the payload format from the host of the webhook URL.
    pub(super) fn from_url(url: &str) -> Self {
        let url = url.parse::<http::Uri>().ok();
        let host = url.as_ref().and_then(http::Uri::host).unwrap_or_default().to_lowercase();
        if WORKFLOW_DOMAINS.iter().any(|domain| host.ends_with(domain)) {
            Self::Teams
        } else if host == "chat.googleapis.com" {
            Self::GoogleChat
        } else {
            Self::Json
        }
    }

    /// Builds the JSON payload for a message.
    pub(super) fn document(self, message: &Message<'_>, id: &str, member: Option<&str>) -> Value {
        match self {
            Self::Json => message.for_webhook(id, member),
            Self::GoogleChat => json!({ "text": message.for_chat() }),
            Self::Teams => {
                // Add the Adaptive Card to the plain JSON payload rather than replacing it, so that Teams Workflows
                // built for the plain payload keep working.
                let document = with_field(message.for_webhook(id, member), "type", "message");
                with_field(document, "attachments", json!([attachment(message)]))
            }
        }
    }

    pub(super) fn description(self) -> &'static str {
        match self {
            Self::Json => "an application or chat service that accepts JSON with a text field",
            Self::Teams => "a Microsoft Teams workflow",
            Self::GoogleChat => "Google Chat",
        }
    }
}

/// Builds the Adaptive Card that a Teams Workflow posts. It uses only version 1.2 features, the latest that Teams
/// supports on phones.
fn attachment(message: &Message<'_>) -> Value {
    let text = |text: &str| json!({ "type": "TextBlock", "text": text, "wrap": true });
    let row = |line: Line| {
        let row = json!({ "type": "Container", "items": [text(&line.text)] });
        with_optional_field(row, "selectAction", line.page.map(|page| open("Open", &page)))
    };
    let title = json!({ "type": "TextBlock", "text": message.title(), "weight": "Bolder", "wrap": true });
    let mut body = vec![title];
    body.extend(message.items(MAX_ON_CARD).into_iter().map(row));
    let news = message.reports(MAX_ON_CARD);
    if !message.notices.is_empty() && !news.is_empty() {
        body.push(text("Other updates:"));
    }
    body.extend(news.into_iter().map(row));
    let is_about_one = message.notices.len() + message.told.len() == 1;
    let button = if is_about_one { "View details" } else { "Open the inbox" };
    let actions: Vec<Value> = message.next_page().iter().map(|page| open(button, page)).collect();
    json!({
        "contentType": "application/vnd.microsoft.card.adaptive",
        "content": {
            "$schema": "http://adaptivecards.io/schemas/adaptive-card.json",
            "type": "AdaptiveCard",
            "version": "1.2",
            "body": body,
            "actions": actions,
            "msteams": { "width": "Full" },
        },
    })
}

fn open(title: &str, url: &str) -> Value {
    json!({ "type": "Action.OpenUrl", "title": title, "url": url })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::watcher::{pending::PendingItem, text::Notice};

    #[test]
    fn webhook_format_is_inferred_from_host() {
        for (url, format) in [
            (
                "https://prod-05.westeurope.logic.azure.com:443/workflows/a/triggers/manual/paths/invoke?sig=b",
                WebhookFormat::Teams,
            ),
            (
                "https://ab.09.environment.api.powerplatform.com:443/powerautomate/automations/direct/workflows/a",
                WebhookFormat::Teams,
            ),
            ("https://chat.googleapis.com/v1/spaces/a/messages?key=b", WebhookFormat::GoogleChat),
            ("https://hooks.slack.com/services/a", WebhookFormat::Json),
            ("https://logic.azure.com.example/a", WebhookFormat::Json),
            ("http://127.0.0.1:9/teams", WebhookFormat::Json),
        ] {
            assert_eq!(WebhookFormat::from_url(url), format, "{url}");
        }
    }

    #[test]
    fn each_format_produces_expected_payload() {
        let item = json!({"kind": "proposal", "id": "ab", "summary": "**x** [y](https://z.example)", "byName": "ada"});
        let item = PendingItem::Item(serde_json::from_value(item).unwrap());
        let notices = [Notice { item: &item, request: None, answer_by: None, is_again: false }];
        let message = Message {
            service: "https://a:1",
            page: Some("https://desk.example/ui"),
            notices: &notices,
            told: &[],
            now: 0,
        };
        let document = |format: WebhookFormat| format.document(&message, "1", None);
        // Google Chat rejects a message with unknown fields.
        let members: Vec<String> = document(WebhookFormat::GoogleChat).as_object().unwrap().keys().cloned().collect();
        assert_eq!(members, ["text"]);

        // A Teams Workflow posts each entry of `attachments`, and posts nothing if there are none.
        let card = &document(WebhookFormat::Teams)["attachments"][0]["content"];
        let line = card["body"][1]["items"][0]["text"].as_str().unwrap();
        assert_eq!(line, "proposal: ＊＊x＊＊ ［y］(https：／／z․example), by ada");
        assert_eq!(card["actions"][0]["url"], "https://desk.example/ui/proposals/ab");
        assert_eq!(document(WebhookFormat::Json)["items"][0]["page"], card["actions"][0]["url"]);
    }
}
