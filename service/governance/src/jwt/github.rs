//! Token subjects of GitHub workflows (docs.github.com, "OpenID Connect reference").

use protocol::JsonFields;
use serde_json::{Map, Value};

use super::constraint::host;

const GITHUB_ACTIONS_HOST: &str = "token.actions.githubusercontent.com";

/// Returns whether an issuer is GitHub Actions, on github.com or on GitHub Enterprise Cloud (`ghe.com`).
pub fn is_github(issuer: &str) -> bool {
    host(issuer).is_some_and(|host| {
        host == GITHUB_ACTIONS_HOST || (host.starts_with("token.actions.") && host.ends_with(".ghe.com"))
    })
}

/// Returns `OWNER/REPOSITORY` if `subject` is a GitHub subject that identifies its repository by name only.
pub fn repository_without_ids(subject: &str) -> Option<&str> {
    let (repository, _) = subject.strip_prefix("repo:")?.split_once(':')?;
    (repository.contains('/') && !repository.contains('@')).then_some(repository)
}

/// Builds the ID-based subject for a GitHub token whose `sub` claim contains only names, using the IDs in the token's
/// other claims.
pub fn subject_with_ids(issuer: &str, claims: &Map<String, Value>) -> Option<String> {
    let text = |name: &str| claims.text(name);
    let id = |name: &str| text(name).filter(|id| !id.is_empty() && id.bytes().all(|digit| digit.is_ascii_digit()));
    let subject = text("sub").filter(|_| is_github(issuer))?;
    let repository = repository_without_ids(subject).filter(|named| text("repository") == Some(*named))?;
    let (owner, name) = repository.split_once('/')?;
    let context = subject.strip_prefix("repo:")?.strip_prefix(repository)?;
    Some(format!("repo:{owner}@{}/{name}@{}{context}", id("repository_owner_id")?, id("repository_id")?))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const GITHUB_ISSUER: &str = "https://token.actions.githubusercontent.com";

    fn with_ids(issuer: &str, change: &[(&str, Value)]) -> Option<String> {
        let mut claims = json!({
            "sub": "repo:ada/trial:environment:a:b", "repository": "ada/trial",
            "repository_id": "456789", "repository_owner_id": "123456",
        });
        for (name, value) in change {
            claims[*name] = value.clone();
        }
        subject_with_ids(issuer, claims.as_object()?)
    }

    #[test]
    fn github_subject_is_completed_with_ids_from_claims() {
        let complete = "repo:ada@123456/trial@456789:environment:a:b";
        assert_eq!(with_ids(GITHUB_ISSUER, &[]).unwrap(), complete);
        assert_eq!(with_ids("https://token.actions.ada.ghe.com", &[]).unwrap(), complete);
        assert_eq!(with_ids("https://login.example", &[]), None);
        for (name, value) in [
            ("sub", json!(complete)),
            ("sub", json!("repository_owner_id:123456:ref:refs/heads/main")),
            ("sub", json!("repo:ada/trial")),
            ("repository", json!("ada/other")),
            ("repository_id", json!("")),
            ("repository_id", json!("1:environment:b")),
            ("repository_owner_id", Value::Null),
        ] {
            assert_eq!(with_ids(GITHUB_ISSUER, &[(name, value.clone())]), None, "{name} {value}");
        }
    }

    #[test]
    fn github_subjects_without_ids_are_detected() {
        assert_eq!(repository_without_ids("repo:ada/trial:ref:refs/heads/main"), Some("ada/trial"));
        for other in ["repo:ada@1/trial@2:ref:refs/heads/a@b", "repo:ada/trial", "actor:ada/trial:x", "s1"] {
            assert_eq!(repository_without_ids(other), None, "{other}");
        }
    }
}
