use serde_json::json;

use super::*;

#[test]
fn removal_item_shows_date_and_affected_member() {
    let said = |kind: &str, summary: &str| {
        let item = json!({"kind": kind, "id": "a", "summary": summary, "until": 1_800_000_000});
        waiting_row(&serde_json::from_value(item).unwrap(), None, &Names::default()).text
    };
    assert_eq!(
        said("ownRemoval", "removal of ada on 2027-01-15"),
        "All other members have voted to remove you on 15 January 2027. Sign any request to cancel the removal"
    );
    assert!(
        said("spareKey", "replacement of my spare key on 2027-01-15").contains("will be replaced on 15 January 2027.")
    );
}

#[test]
fn stops_say_who_has_stopped_what() {
    for (code, words, address) in [
        ("ContractDisabled", "withdrew consent", "/ui/contracts/study"),
        ("SecretNotFound", "patients", "/ui/contracts/study/data"),
    ] {
        let item = json!({
            "kind": "blocked", "id": code, "contract": "study", "summary": "", "by": "ada", "name": "patients",
        });
        let row = waiting_row(&serde_json::from_value(item).unwrap(), None, &Names::default());
        assert!(row.text.contains("ada") && row.text.contains(words) && !row.text.contains("blocked"), "{row:?}");
        assert_eq!(row.address, address);
    }
}

#[test]
fn items_link_to_their_pages_and_escape_html() {
    let item = |kind: &str| {
        let item = json!({
            "kind": kind, "id": "a/b", "contract": "<i>", "summary": "result <b>", "name": "<b>", "by": "<u>",
        });
        waiting_row(&serde_json::from_value(item).unwrap(), None, &Names::default())
    };
    for (kind, address) in [
        ("membership", "/ui/start"),
        ("resume", "/ui/restart"),
        ("userDocument", "/ui/user-documents/a%2Fb"),
        ("review", "/ui/contracts/%3Ci%3E/results/a%2Fb"),
        ("result", "/ui/contracts/%3Ci%3E/results/a%2Fb"),
        ("resultRejection", "/ui/contracts/%3Ci%3E/results/a%2Fb"),
        ("proposal", "/ui/proposals/a%2Fb"),
        ("proposalRejection", "/ui/proposals/a%2Fb"),
    ] {
        let row = item(kind);
        assert_eq!(row.address, address);
        let html = row.text + &row.state;
        assert!(!["<i>", "<b>", "<u>"].iter().any(|markup| html.contains(markup)), "{kind}: {html}");
    }
}

#[test]
fn unread_agenda_is_not_an_all_clear() {
    for (has_agenda, is_complete, is_clear) in [(true, true, true), (true, false, false), (false, false, true)] {
        let lists = InboxLists {
            headline: Some(Headline::Nothing),
            is_notice_first: false,
            has_agenda,
            waiting: Vec::new(),
            more: 0,
            asked: Vec::new(),
            steps: Vec::new(),
            news: Safe(String::new()),
            mine: Vec::new(),
            more_mine: 0,
            decided: Vec::new(),
            decisions: 0,
            count: 0,
            me: "ada".into(),
        };
        let mut agenda = Agenda::default();
        agenda.is_complete = is_complete;
        let html = lists.with_reminders(&agenda, &client::Inbox::default()).render().unwrap();
        assert_eq!(html.contains("all caught up"), is_clear, "{html}");
    }
}
