//! Tests that Microsoft Entra ID and GitHub users can sign in as described in `docs/reference/token-issuers.md`.
//!
//! The commands are run as written in that guide, except that the keys come from a file, so no test contacts a real
//! issuer.

#![allow(clippy::unwrap_used, reason = "a panic is the failure report of a test")]

use std::fs;

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use crypto::{Zeroizing, rsa_numbers, sign_rs256, wrap::generate_rsa_pair};
use serde_json::{Value, json};

use crate::support::{Node, TestUser, open_service, shell::project};

/// Returns the guide's commands for an issuer, in the order in which they are run.
fn guide(issuer: &str) -> Vec<String> {
    let page = fs::read_to_string(project().join("docs/reference/token-issuers.md")).unwrap();
    let section = page.split("\n## ").find(|section| section.starts_with(issuer)).unwrap().replace("\\\n", "");
    let is_vote = |line: &&str| line.starts_with("cgs ") && line.ends_with(" --vote");
    section
        .lines()
        .filter(is_vote)
        .map(|line| line.replace("--auto-refresh --ca-bundle roots", "--jwks keys.json"))
        .collect()
}

/// A mock token issuer that signs with RS256, like Entra and GitHub.
pub(crate) struct Issuer {
    private: Zeroizing<String>,
}

impl Issuer {
    /// Generates a key and writes the JWKS that the issuer would publish. `more` holds extra JWK parameters.
    pub(crate) fn with_published_keys(person: &TestUser, more: &Value) -> Self {
        let (public, private) = generate_rsa_pair().unwrap();
        let (n, e) = rsa_numbers(&public).unwrap();
        let number = |bytes: &[u8]| URL_SAFE_NO_PAD.encode(bytes);
        let mut key = json!({"kty": "RSA", "use": "sig", "kid": "k1", "n": number(&n), "e": number(&e)});
        key.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
        person.write("keys.json", &json!({ "keys": [key] }));
        Self { private }
    }

    pub(crate) fn token(&self, claims: &Value) -> String {
        let mut payload = json!({"exp": client::now() + 600, "nbf": client::now() - 10});
        payload.as_object_mut().unwrap().extend(claims.as_object().unwrap().clone());
        let part = |value: &Value| URL_SAFE_NO_PAD.encode(value.to_string());
        let signed = format!("{}.{}", part(&json!({"alg": "RS256", "kid": "k1", "typ": "JWT"})), part(&payload));
        format!("{signed}.{}", URL_SAFE_NO_PAD.encode(sign_rs256(&self.private, signed.as_bytes()).unwrap()))
    }
}

/// Runs the guide's commands for an issuer, and asserts that each proposal is accepted.
pub(crate) fn vote(founder: &TestUser, issuer: &str) {
    let commands = guide(issuer);
    assert_eq!(commands.len(), 2, "{commands:?}");
    for command in commands {
        assert!(founder.paste(&command).expect_exit(0).contains("Accepted"), "{command}");
    }
}

/// Logs in with a token, runs `cgs contract list`, asserts that it exits with `code` and returns its output.
fn contracts(node: &Node, founder: &TestUser, token: &str, code: i32) -> String {
    fs::write(founder.directory.join("token.jwt"), token).unwrap();
    let user = TestUser::new(&founder.directory, "release");
    let login = format!("login release --url {} --service-cert node/service_cert.pem --token-file token.jwt", node.url);
    user.run_line(&login).expect_exit(0);
    user.run_line("contract list").expect_exit(code)
}

/// In a default app registration, `requestedAccessTokenVersion` is null, which means version 1.0 tokens
/// (MicrosoftDocs/entra-docs, `docs/identity-platform/access-tokens.md`). Their audience is whatever the client
/// requested (`access-token-claims-reference.md`).
#[test]
#[ignore = "slow"]
fn default_entra_app_registration_works_as_documented() {
    let (_scratch, node, founder) = open_service();
    let entra =
        Issuer::with_published_keys(&founder, &json!({"issuer": "https://login.microsoftonline.com/{tenantid}/v2.0"}));
    vote(&founder, "Microsoft Entra ID");
    let first =
        json!({"iss": "https://sts.windows.net/72f98/", "aud": "4711a", "oid": "8a384", "tid": "72f98", "ver": "1.0"});
    let second = json!({"iss": "https://login.microsoftonline.com/72f98/v2.0", "ver": "2.0"});
    for change in [json!({}), json!({"aud": "api://4711a"}), second] {
        let mut claims = first.clone();
        claims.as_object_mut().unwrap().extend(change.as_object().unwrap().clone());
        let said = contracts(&node, &founder, &entra.token(&claims), 0);
        assert!(said.contains("no contracts found"), "{said}");
    }
    let mut other = first;
    other["aud"] = "https://graph.microsoft.com".into();
    let said = contracts(&node, &founder, &entra.token(&other), 4);
    assert!(said.contains("version 1.0 Microsoft Entra token") && said.contains("4711a, api://4711a"), "{said}");
}

/// The subject includes numeric IDs for repositories from July 2026 onwards, but not for older repositories
/// (docs.github.com, "OpenID Connect reference").
#[test]
fn github_workflow_signs_in_as_documented() {
    let (_scratch, node, founder) = open_service();
    let github = Issuer::with_published_keys(&founder, &json!({"alg": "RS256"}));
    vote(&founder, "GitHub Actions");
    let token = |subject: &str, repository: &str| {
        github.token(&json!({
            "iss": "https://token.actions.githubusercontent.com", "aud": "https://cgs.example", "sub": subject,
            "repository": "ada/trial", "repository_id": repository, "repository_owner_id": "123456",
        }))
    };
    let earlier = "repo:ada/trial:ref:refs/heads/main";
    for subject in ["repo:ada@123456/trial@456789:ref:refs/heads/main", earlier] {
        let said = contracts(&node, &founder, &token(subject, "456789"), 0);
        assert!(said.contains("no contracts found"), "{said}");
    }
    // A different repository has taken over the name.
    let said = contracts(&node, &founder, &token(earlier, "99"), 4);
    assert!(said.contains("CallerNotAuthorized"), "{said}");

    let add = "user identity add --issuer https://token.actions.githubusercontent.com --subject";
    let said = founder.run_line(&format!("{add} {earlier}")).expect_exit(0);
    assert!(
        said.contains("identifies ada/trial by name, without IDs") && said.contains("gh api repos/ada/trial --jq"),
        "{said}"
    );
    let said = founder.run_line(&format!("{add} repo:ada@1/trial@2:ref:refs/heads/main")).expect_exit(0);
    assert!(!said.contains("without IDs"), "{said}");
}
