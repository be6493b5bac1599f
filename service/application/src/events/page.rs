//! Writes a page of events as JSON. The result equals the serialised [`HistoryPage`](crate::history::HistoryPage) of
//! [`Event`]s, but serde would escape the same field names, ID and scope again for each of up to 2,000 events.

use std::fmt::Write as _;

use serde_json::Value;

use super::Event;

/// A JSON page under construction. All of its events have the same scope and ID.
pub(super) struct PageWriter {
    text: String,
    /// The start of every event, up to the value of `seqno`.
    event_start: String,
    is_empty: bool,
}

impl PageWriter {
    /// Starts a page, and reserves `capacity` bytes for it.
    pub(super) fn new(scope: &str, id: &str, capacity: usize) -> Self {
        let mut text = String::with_capacity(capacity);
        text.push_str(r#"{"value":["#);
        Self {
            text,
            event_start: format!(r#"{{"scope":{},"id":{},"seqno":"#, Value::from(scope), Value::from(id)),
            is_empty: true,
        }
    }

    pub(super) fn push(&mut self, event: &Event<'_>) {
        if !std::mem::take(&mut self.is_empty) {
            self.text.push(',');
        }
        self.text.push_str(&self.event_start);
        // Writing to a `String` cannot fail.
        let _ = write!(self.text, "{}", event.seqno);
        // The timestamp needs no escaping, because it has been parsed as an integer.
        let time = event.timestamp_iso.as_str();
        self.text.extend([r#","timestamp":""#, &event.timestamp]);
        self.text.extend([r#"","timestamp_iso":""#, time, r#"","timestampIso":""#, time, "\""]);
        if let Some(data) = &event.data {
            self.text.extend([r#","data":"#, data.get()]);
        }
        self.text.push('}');
    }

    pub(super) fn finish(mut self, next_link: Option<String>) -> String {
        self.text.push(']');
        if let Some(link) = next_link {
            self.text.extend([r#","nextLink":"#, &Value::from(link).to_string()]);
        }
        self.text.push('}');
        self.text
    }
}

#[cfg(test)]
mod tests {
    use std::borrow::Cow;

    use serde_json::value::RawValue;

    use super::*;
    use crate::{events::IsoTime, history::HistoryPage};

    #[test]
    fn page_equals_its_serialised_form() {
        let scope = "a \"scope\"\\\n";
        let id = "événement\u{1}";
        let time = IsoTime::from_millis("0000000001234").unwrap();
        let event = |seqno, data: Option<&str>| Event {
            scope,
            id,
            seqno,
            timestamp: "0000000001234".into(),
            timestamp_iso: time,
            camel_case_timestamp_iso: time,
            data: data.map(|data| Cow::Owned(RawValue::from_string(data.to_owned()).unwrap())),
        };
        for (count, next_link) in [(0, None), (1, None), (3, Some("/events?id=\"x\"".to_owned()))] {
            let mut value = vec![event(7, Some(r#"{"a":"\""}"#)), event(8, None), event(90, Some("null"))];
            value.truncate(count);
            let mut writer = PageWriter::new(scope, id, 0);
            value.iter().for_each(|event| writer.push(event));
            let written = writer.finish(next_link.clone());
            let page = HistoryPage { value, next_link };
            assert_eq!(written, serde_json::to_string(&page).unwrap());
        }
    }
}
