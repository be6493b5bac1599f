//! Classifies requests to the service by their effect, independently of the form that causes them.

use http::Method;
use web_ui::FormPermission;

/// Returns the permission that a request to the service requires, if the request binds the member and therefore needs
/// the `sign` or `keys` role and possibly dual approval.
///
/// Withdrawing consent or a proposal only stops processing, so the role required by the submitted form is sufficient
/// for those requests.
pub(crate) fn required_permission(method: &Method, path: &str) -> Option<FormPermission> {
    if matches!(*method, Method::GET | Method::HEAD) {
        return None;
    }
    let path = path.split_once('?').map_or(path, |(path, _)| path);
    let segments: Vec<&str> = path.trim_start_matches('/').split('/').collect();
    match segments.as_slice() {
        ["app", .., "runtimeoptions", _, "enable"] | ["app", "contracts", _, "enable"] => Some(FormPermission::Consent),
        ["app", "contracts", _, "secrets" | "files", _] if *method == Method::PUT => Some(FormPermission::Keys),
        ["app", "users", "proposals", _] if *method == Method::PUT => Some(FormPermission::Proposals),
        ["app", "users", "proposals", _, "ballots", ..] | ["gov", "members", "proposals", _, "ballots", ..] => {
            Some(FormPermission::Votes)
        }
        ["app", "contracts", _, "results", _, "approve" | "reject"] => Some(FormPermission::Results),
        ["gov", "members", "proposals", proposal] if proposal.ends_with(":withdraw") => None,
        ["gov", "members", verb] if verb.starts_with("proposals:") => Some(FormPermission::Proposals),
        ["gov", "members", "state-digests", _] | ["gov", "resume", ..] => Some(FormPermission::Confirmations),
        // No role allows the remaining governance requests, such as key changes and recovery shares.
        ["gov", ..] => Some(FormPermission::MemberKey),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_route_that_consents_votes_or_proposes_is_classified() {
        let mut classified = 0;
        for row in include_str!("../../../tests/data/access.tsv").lines() {
            let mut words = row.split_whitespace();
            let (Some(method @ ("POST" | "PUT")), Some(path)) = (words.next(), words.next()) else {
                continue;
            };
            let expected = if path.ends_with("/enable") {
                FormPermission::Consent
            } else if path.contains("/ballots/") {
                FormPermission::Votes
            } else if path.contains("proposals:create") || (method == "PUT" && path.contains("/proposals/")) {
                FormPermission::Proposals
            } else {
                continue;
            };
            let request = format!("{path}?api-version=2024-07-01");
            assert_eq!(required_permission(&method.parse().unwrap(), &request), Some(expected), "{path}");
            classified += 1;
        }
        assert!(classified >= 9, "{classified}");
    }

    #[test]
    fn storing_secret_needs_keys_role_whatever_its_name() {
        for name in ["key", "enable"] {
            let path = format!("/app/contracts/trial/secrets/{name}");
            assert_eq!(required_permission(&Method::PUT, &path), Some(FormPermission::Keys));
        }
    }

    #[test]
    fn d186_uploading_a_file_needs_keys_role() {
        let path = "/app/contracts/trial/files/visits.age?offset=0";
        assert_eq!(required_permission(&Method::PUT, path), Some(FormPermission::Keys));
    }

    #[test]
    fn reads_and_withdrawals_need_no_signer() {
        for (method, path) in [
            (Method::GET, "/gov/members/proposals/1/ballots/ada"),
            (Method::POST, "/app/users/proposals/1"),
            (Method::POST, "/app/contracts/enable"),
            (Method::POST, "/app/contracts/trial/secrets/enable/delete"),
            (Method::POST, "/app/contracts/trial/runtimeoptions/execution/disable"),
            (Method::POST, "/gov/members/proposals/1:withdraw?api-version=2024-07-01"),
        ] {
            assert_eq!(required_permission(&method, path), None, "{path}");
        }
    }
}
