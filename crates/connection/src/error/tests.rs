use super::{plain_reason, *};

fn unreachable(url: &str) -> ClientError {
    ClientError::Unreachable { url: url.into(), why: "silence".into() }
}

#[test]
fn unknown_outcome_names_the_request_without_its_query() {
    let error = unknown_outcome(unreachable("https://a"), &Method::PUT, "/app/contracts/c?x=/secrets/");
    assert_eq!(error.hints(), [Hint::CheckOutcome { request: "PUT /app/contracts/c".into() }]);
}

#[test]
fn message_states_its_hint() {
    let text = || "text".to_owned();
    for error in [
        unreachable("https://a"),
        ClientError::OutcomeUnknown { url: text(), request: text(), why: text() },
        ClientError::Recovering { url: text(), status: protocol::api::ServiceStatus::Recovering },
        ClientError::ServiceChanged { url: text(), why: text() },
        ClientError::ServiceLives { url: text() },
        ClientError::NotProven { url: text(), why: text() },
        ClientError::Forked { fork: Fork::Alternates },
        ClientError::NothingSeen { transaction: text() },
        ClientError::NoIdentity,
        ClientError::NoProfile { name: text(), directory: text().into() },
        ClientError::MemberKey { owner: text() },
        ClientError::ResultKeyLost { contract: text(), id: text() },
    ] {
        assert!(error.to_string().contains(&error.hints()[0].to_string()), "{error}");
    }
}

#[test]
fn combine_keeps_most_informative_error() {
    let changed = || ClientError::ServiceChanged { url: "https://b".into(), why: "key".into() };
    for (first, second) in [(unreachable("https://a"), changed()), (changed(), unreachable("https://a"))] {
        assert!(matches!(combine(first, second), ClientError::ServiceChanged { .. }));
    }
    let text = combine(unreachable("https://a"), unreachable("https://b")).to_string();
    assert!(text.contains("https://a is unreachable: silence; https://b is also unreachable: silence"), "{text}");
}

#[test]
fn plain_reason_strips_stack_trace_and_boilerplate() {
    let trace = "\n    at check (public:ccf.gov.constitution[0]:101:21)\n    at <anonymous> (native)\n";
    for (text, plain) in [
        (
            format!(
                "Proposal failed to validate: set_contract at position 0 failed validation: Error: terms: no{trace}"
            ),
            "set_contract: terms: no",
        ),
        (
            format!(
                "a at position 0 failed validation: Error: x{trace}, b at position 1 failed validation: Error: y{trace}"
            ),
            "a: x, b (action 2): y",
        ),
        (format!("Failed to apply(): Error: no such member{trace}"), "no such member"),
        ("Proposal failed to validate: ".to_owned(), "Proposal failed to validate: "),
        (
            "It stands at position 7 of the list\nand goes on".to_owned(),
            "It stands at position 7 of the list\nand goes on",
        ),
        ("TypeError: x is not a function".to_owned(), "TypeError: x is not a function"),
    ] {
        assert_eq!(plain_reason(&text), plain);
    }
}
