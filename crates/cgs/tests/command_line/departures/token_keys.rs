//! Tests the token signing keys that `cgs data setup` gives to an owner's services. It contacts none of those services.

use super::*;

const SETUP: &str = "data setup trial --vault https://vault.example --transit-key trial";
const STORE: &str = "data store s3://ada-data/cgs --region eu-west-1 --role arn:aws:iam::111122223333:role/room";
const VIRTUAL: &str = "--accept virtual-platform";

fn with_issuer() -> (tempfile::TempDir, Node, TestUser) {
    let (scratch, node, owner) = with_policy();
    owner.decide("oidc enable");
    owner.decide("oidc issuer set https://tokens.example/cgs");
    (scratch, node, owner.wary())
}

fn published_keys(owner: &TestUser) -> Value {
    owner.online("me", async |service| service.issuer_keys().await)
}

fn outdated(owner: &TestUser) -> Vec<String> {
    let outdated = owner.online("me", async |service| service.outdated_token_keys().await);
    outdated.into_iter().map(|keys| keys.contract).collect()
}

#[test]
#[ignore = "slow"]
fn setup_stores_verified_keys_in_vault() {
    let (_scratch, _node, owner) = with_issuer();
    let pinned = || owner.run_json(&format!("{SETUP} {VIRTUAL}"))["vault"]["authConfig"].take();
    let expected = || {
        let key = crypto::KeyParts::from_jwk(&published_keys(&owner)["keys"][0]).unwrap();
        json!({
            "bound_issuer": "https://tokens.example/cgs",
            "jwt_supported_algs": ["RS256"],
            "jwt_validation_pubkeys": [key.to_pem().unwrap()],
        })
    };
    let first = pinned();
    assert_eq!((&first, outdated(&owner).len()), (&expected(), 0));

    owner.decide("oidc rotate --compromised");
    assert_eq!(outdated(&owner), ["trial"]);
    let second = pinned();
    assert_eq!((&second, outdated(&owner).len()), (&expected(), 0));
    assert_ne!(first, second);

    let from_issuer = format!("{SETUP} {VIRTUAL} --keys-from-issuer");
    owner.run_line(&from_issuer).expect_exit(13);
    let accepted = owner.run_json(&format!("{from_issuer} --accept unlocked-key"));
    assert_eq!(accepted["vault"]["authConfig"]["oidc_discovery_url"], "https://tokens.example/cgs");
}

#[test]
#[ignore = "slow"]
fn setup_lets_clouds_fetch_only_keys_that_owner_hosts() {
    let (_scratch, node, owner) = with_issuer();
    owner.run_json(STORE);
    let setup = format!("data setup trial {VIRTUAL}");
    let refused = owner.run_line(&setup).expect_exit(13);
    assert!(refused.contains("--host-keys") && !refused.contains("aws iam"), "{refused}");
    owner.run_json(&format!("{setup} --accept unlocked-key"));

    owner.run_json(&format!("{setup} --host-keys site"));
    let hosted: Value = serde_json::from_slice(&fs::read(owner.directory.join("site/keys")).unwrap()).unwrap();
    assert_eq!(hosted, published_keys(&owner));

    owner.decide(&format!("oidc issuer set {}/app/oidc", node.url));
    let refused = owner.run_line(&format!("{setup} --host-keys site")).expect_exit(1);
    assert!(refused.contains("is an address of the service"), "{refused}");
}

#[test]
#[ignore = "slow"]
fn old_disk_cannot_supply_its_token_key() {
    let (scratch, mut node, owner) = with_issuer();
    let old_key = published_keys(&owner)["keys"][0]["kid"].take();
    let old_disk = scratch.path().join("old");
    node.kill();
    crate::support::copy(&node.directory, &old_disk);
    node.start();
    owner.decide("oidc rotate --compromised");
    let setup = format!("{SETUP} {VIRTUAL}");
    assert_ne!(owner.run_json(&setup)["vault"]["keyIds"], json!([old_key]));

    node.kill();
    let mut copy = Node::in_directory(old_disk, node.url.trim_start_matches("https://"));
    copy.start();
    let founder = TestUser::new(scratch.path(), "fresh-profiles");
    founder.run_line(&crate::support::login("me", &copy)).expect_exit(0);
    assert_eq!(published_keys(&founder)["keys"][0]["kid"], old_key);
    let refused = owner.run_line(&setup).expect_exit(11);
    assert!(!refused.contains("jwt_validation_pubkeys"), "{refused}");
}
