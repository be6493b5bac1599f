//! Describes a form by its path, for the audit log and for approval requests that have no description of their own.

use percent_encoding::percent_decode_str;
use strict_input::visible::visible;
use web_ui::FormPermission;

/// Returns a noun phrase for what the form at `path` submits, such as `a vote` or `the result count-1`. `act` is `None`
/// for a form that is not the web UI's.
pub(crate) fn form_subject(act: Option<FormPermission>, path: &str) -> Option<String> {
    let Some(act) = act else {
        let is_answer = matches!(segments(path)[..], ["desk", "requests", _, "confirm" | "decline"]);
        return is_answer.then(|| "an answer to a request for a second signature".to_owned());
    };
    let named = |phrase: &str, name: &str| format!("{phrase} {}", decode(name));
    let ["ui", "contracts", _, below_contract @ ..] = &segments(path)[..] else {
        return Some(general_subject(act).to_owned());
    };
    Some(match below_contract {
        ["results", result, "approve" | "reject"] => named("a decision on the result", result),
        ["results", result, _] => named("the result", result),
        ["jobs", job, "ask"] => named("a run of the job", job),
        ["analyses", analysis, "ask"] => named("a query of the analysis", analysis),
        ["questions", run, "cancel"] => named("the cancellation of the run", run),
        ["data" | "tables"] => "a file upload".to_owned(),
        ["data", name, _] => named("a change to the data set", name),
        ["tables", name, ..] if act != FormPermission::Consent => named("a change to the table", name),
        ["import" | "new-table", ..] => "a table".to_owned(),
        ["deliver"] => "the delivery of files".to_owned(),
        ["comments", ..] => "a comment".to_owned(),
        ["statement"] => "a statement".to_owned(),
        _ => general_subject(act).to_owned(),
    })
}

/// Returns the ID of the contract to which the form at `path` belongs.
pub(crate) fn form_contract(path: &str) -> Option<String> {
    match segments(path)[..] {
        ["ui", "contracts", contract, _, ..] => Some(decode(contract)),
        _ => None,
    }
}

fn general_subject(act: FormPermission) -> &'static str {
    match act {
        FormPermission::Look | FormPermission::Prepare => "a form",
        FormPermission::Draft => "a draft",
        FormPermission::Votes => "a vote",
        FormPermission::Proposals => "a proposal",
        FormPermission::Consent => "a change of consent",
        FormPermission::Results => "a decision on a result",
        FormPermission::Disclosures => "a disclosure of sealed text",
        FormPermission::Keys => "a data key",
        FormPermission::Ask => "a query or run",
        FormPermission::Confirmations => "an acknowledgement of the service state",
        FormPermission::MemberKey => "an action on the member's machine",
    }
}

fn segments(path: &str) -> Vec<&str> {
    path.split('/').skip(1).collect()
}

fn decode(segment: &str) -> String {
    visible(&percent_decode_str(segment).decode_utf8_lossy()).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn subject_follows_the_form_and_not_only_its_permission() {
        for (act, step, expected) in [
            (FormPermission::Keys, "secrets", "a data key"),
            (FormPermission::Keys, "data", "a file upload"),
            (FormPermission::Keys, "tables", "a file upload"),
            (FormPermission::Keys, "data/visits/remove-data", "a change to the data set visits"),
            (FormPermission::Keys, "tables/visits/newer", "a change to the table visits"),
            (FormPermission::Consent, "tables/visits/consent", "a change of consent"),
            (FormPermission::Ask, "jobs/a%2Ecount/ask", "a run of the job a.count"),
            (FormPermission::Ask, "analyses/a%2Ecount/ask", "a query of the analysis a.count"),
            (FormPermission::Prepare, "results/count-1/output", "the result count-1"),
            (FormPermission::Results, "results/count-1/reject", "a decision on the result count-1"),
        ] {
            let path = format!("/ui/contracts/a%2Eb/{step}");
            assert_eq!(form_subject(Some(act), &path).as_deref(), Some(expected));
            assert_eq!(form_contract(&path).as_deref(), Some("a.b"));
        }
        assert_eq!(form_subject(Some(FormPermission::Votes), "/ui/proposals/1/vote").as_deref(), Some("a vote"));
        assert_eq!(form_contract("/ui/proposals/1/vote"), None);
        assert!(form_subject(None, "/desk/requests/1/confirm").is_some());
        assert_eq!(form_subject(None, ""), None);
        assert!(!form_contract("/ui/contracts/a%E2%80%AEb/data").unwrap().contains('\u{202e}'));
    }
}
