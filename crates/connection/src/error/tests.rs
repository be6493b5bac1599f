use super::{plain_reason, *};

fn unreachable(url: &str) -> ClientError {
    ClientError::Unreachable { url: url.into(), why: "silence".into() }
}

#[test]
fn unknown_outcome_suggests_status_command() {
    for (path, command) in [
        ("/app/contracts/c/secrets/s", Some("cgs secret list")),
        ("/app/contracts/c?x=/secrets/", Some("cgs contract show")),
        ("/app/other", None),
        ("/gov/members/keys/ab:renew", Some("cgs member list")),
    ] {
        match unknown_outcome(unreachable("https://a"), &Method::PUT, path) {
            ClientError::OutcomeUnknown { request, look, .. } => {
                assert_eq!(look, command);
                assert!(request.starts_with("PUT /") && !request.contains('?'), "{request}");
            }
            other => panic!("{other}"),
        }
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
