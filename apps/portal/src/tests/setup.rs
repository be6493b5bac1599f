//! Tests for the check of a configuration against the identity provider.

use super::TestPortal;
use crate::check;

#[tokio::test]
async fn check_tests_the_client_secret_unless_offline() {
    let (config, _agent, company, _folder) = TestPortal::prepare().await;
    for has_secret_in_form in [false, true] {
        company.behaviour().has_secret_in_form = has_secret_in_form;
        let found = check(&config, true).await.unwrap().join("\n");
        assert!(found.contains("did not reject the client") && !found.contains("warning"), "{found}");
    }
    company.behaviour().secret = Some("another one");
    let why = check(&config, true).await.unwrap_err().to_string();
    assert!(why.contains("invalid_client") && why.contains("client secret") && !why.contains("first"), "{why}");
    check(&config, false).await.unwrap();
}

#[tokio::test]
async fn check_warns_about_dual_approval_without_signers() {
    let (mut config, _agent, _company, _folder) = TestPortal::prepare().await;
    config.roles.sign.clear();
    let found = check(&config, false).await.unwrap();
    assert!(found.iter().any(|line| line.starts_with("warning: two_people")), "{found:?}");
}
