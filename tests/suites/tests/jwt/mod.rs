//! Tests for token issuers: trusting an issuer by vote, refreshing its keys, and authenticating with its tokens.

use std::time::{Duration, Instant};

use reqwest::Certificate;
use serde_json::{Value, json};
use suites::{
    API_VERSION, Api, Consortium, Group, Idp, IssuerBehaviour, KeyFolder, Node, Result, Settings, TokenKey, action,
    scratch,
};

/// A timeout longer than any key refresh takes.
const REFRESH_TIMEOUT: Duration = Duration::from_secs(60);
const TENANT: &str = "t1";

struct World {
    node: Node,
    consortium: Consortium,
    api: Api,
    idp: Idp,
}

impl World {
    /// Starts and opens a service with the given JWT key refresh interval.
    async fn start(name: &str, interval: &str) -> Result<Self> {
        let directory = scratch(name)?;
        let keys = KeyFolder::generate(&directory.join("keys"))?;
        let consortium = Consortium::from_keys(&keys)?;
        let settings = Settings { jwt_key_refresh_interval: Some(interval.to_owned()), ..Settings::on_free_port()? };
        let mut node = Node::prepare(&directory.join("node"), keys.path(), settings)?;
        node.start().await?;
        consortium.activate_and_open(&node).await?;
        let api = node.api(None)?;
        Ok(Self { node, consortium, api, idp: Idp::start().await? })
    }

    async fn pass(&self, actions: &[Value]) -> Result<()> {
        self.consortium.pass(&self.api, actions).await.map(|_| ())
    }

    /// Votes to trust the mock issuer, with `authority` as the CA bundle for fetching its keys.
    async fn trust(&self, authority: &str) -> Result<()> {
        let bundle = json!({"name": "idp", "cert_bundle": authority});
        let issuer = json!({"issuer": self.idp.issuer, "auto_refresh": true, "ca_cert_bundle_name": "idp", "any_audience": true});
        self.pass(&[action("set_ca_cert_bundle", &bundle), action("set_jwt_issuer", &issuer)]).await
    }

    async fn get(&self, path: &str) -> Result<Value> {
        self.api.get(path).await?.expect_status(200)?.json()
    }

    /// Returns the number of successful and failed key refreshes.
    async fn refresh_counts(&self) -> Result<(u64, u64)> {
        let counts = self.get("/node/jwt_keys/refresh/metrics").await?;
        let number = |name: &str| counts[name].as_u64().ok_or_else(|| format!("{name} in {counts}"));
        assert_eq!(number("attempts")?, number("successes")? + number("failures")?);
        Ok((number("successes")?, number("failures")?))
    }

    /// Waits until the (successful, failed) key refresh counts satisfy `enough`.
    async fn wait_for_counts(&self, what: &str, enough: impl Fn((u64, u64)) -> bool) -> Result<(u64, u64)> {
        let asked = Instant::now();
        loop {
            let counts = self.refresh_counts().await?;
            if enough(counts) {
                return Ok(counts);
            }
            if asked.elapsed() > REFRESH_TIMEOUT {
                return Err(
                    format!("{what}: still {counts:?} after {REFRESH_TIMEOUT:?}:\n{}", self.node.log_tail()).into()
                );
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Waits for a successful key refresh that started after this call.
    async fn wait_for_refresh(&self) -> Result<()> {
        let (before, _) = self.refresh_counts().await?;
        // Wait for two successes, because a refresh may already be in progress.
        self.wait_for_counts("a refresh", |(successes, _)| successes >= before + 2).await.map(|_| ())
    }

    /// Returns the IDs of all issuer keys that the service has stored.
    async fn key_ids(&self) -> Result<Vec<String>> {
        let shown = self.get(&format!("/gov/service/jwk?{API_VERSION}")).await?;
        Ok(shown["keys"].as_object().ok_or("keys")?.keys().cloned().collect())
    }

    /// Lists contracts, authenticating with `token`.
    async fn list_contracts(&self, token: &str) -> Result<TokenAuthResponse> {
        self.list_contracts_on(&self.node, token).await
    }

    /// Lists contracts on the given node, authenticating with `token`.
    async fn list_contracts_on(&self, node: &Node, token: &str) -> Result<TokenAuthResponse> {
        let trusted = Certificate::from_pem(&std::fs::read(self.node.service_certificate())?)?;
        let client = suites::http_client().tls_certs_only([trusted]).build()?;
        let request = client.get(format!("{}/app/contracts", node.url())).bearer_auth(token);
        let response = request.send().await?;
        let challenge = response.headers().get("www-authenticate").and_then(|value| value.to_str().ok());
        let challenge = challenge.map(str::to_owned);
        Ok(TokenAuthResponse {
            status: response.status().as_u16(),
            challenge,
            body: serde_json::from_slice(&response.bytes().await?)?,
        })
    }

    /// Asserts that the service rejects `token`, and returns the reason.
    async fn rejection_reason(&self, token: &str) -> Result<String> {
        let told = self.list_contracts(token).await?;
        assert_eq!(told.status, 401, "{}", told.body);
        Ok(told.body["error"]["details"][2]["message"].as_str().unwrap_or_default().to_owned())
    }
}

struct TokenAuthResponse {
    status: u16,
    challenge: Option<String>,
    body: Value,
}

fn claims() -> Value {
    json!({"oid": "o1", "tid": TENANT})
}

#[tokio::test]
async fn fetched_keys_validate_tokens_and_responses_match_recording() -> Result<()> {
    let world = World::start("jwt-tokens", "1h").await?;
    let key = TokenKey::rsa()?;
    let stranger = TokenKey::rsa()?;
    let issuer = world.idp.issuer.clone();
    let token = key.token("one", &issuer, &claims())?;
    assert_eq!(world.rejection_reason(&token).await?, "JWT signing key not found for kid one");
    world.idp.publish("one", &key);
    world.trust(&world.idp.authority).await?;
    world.wait_for_counts("the issuer was voted", |counts| counts == (1, 0)).await?;
    let shown = world.get(&format!("/gov/service/jwk?{API_VERSION}")).await?;
    assert_eq!(shown["issuers"][&issuer], json!({"autoRefresh": true, "caCertBundleName": "idp"}));
    assert_eq!(shown["caCertBundles"]["idp"], world.idp.authority.as_str());
    assert_eq!(shown["keys"]["one"][0]["issuer"], issuer.as_str());
    assert_eq!(shown["keys"]["one"][0]["discoveredIssuer"], issuer.as_str());

    let unknown = world.list_contracts(&token).await?;
    let text = "User o1 is not authorized to invoke this endpoint.";
    assert_eq!(unknown.body, json!({"error": {"code": "CallerNotAuthorized", "message": text}}));
    assert_eq!(unknown.status, 403);
    let identity = json!({"id": "o1", "accountType": "microsoft", "data": {"tenantId": TENANT}});
    world.pass(&[action("set_user_identity", &identity)]).await?;
    assert_eq!(world.list_contracts(&token).await?.status, 200);

    let told = world.list_contracts(&stranger.token("one", &issuer, &claims())?).await?;
    let detail = |policy: &str, message: &str| json!({"auth_policy": policy, "code": "InvalidAuthenticationInfo", "message": message});
    let expected = json!({"error": {
        "code": "InvalidAuthenticationInfo",
        "details": [
            detail("member_cert", "No caller member certificate"),
            detail("user_cert", "No caller user certificate"),
            detail("jwt", "Signature verification failed"),
        ],
        "message": "Invalid authentication credentials.",
    }});
    assert_eq!((told.status, told.body), (401, expected));
    assert_eq!(told.challenge.as_deref(), Some("Bearer realm=\"JWT bearer token access\", error=\"invalid_token\""));
    let expired = world.rejection_reason(&key.token("one", &issuer, &json!({"exp": 1}))?).await?;
    assert!(expired.ends_with("is after token's Expiration Time (exp) claim 1"), "{expired}");
    let other = world.rejection_reason(&key.token("one", "https://localhost/other", &claims())?).await?;
    assert_eq!(other, format!("Kid one failed issuer constraint validation {issuer}"));
    Ok(())
}

#[tokio::test]
async fn rotation_replaces_keys_and_issuer_removal_stops_refresh() -> Result<()> {
    let world = World::start("jwt-rotation", "1s").await?;
    let one = TokenKey::rsa()?;
    let two = TokenKey::ec()?;
    let issuer = world.idp.issuer.clone();
    world.idp.publish("one", &one);
    world.trust(&world.idp.authority).await?;
    world.wait_for_refresh().await?;
    assert_eq!(world.key_ids().await?, ["one"]);

    let before = world.get("/node/commit").await?;
    world.wait_for_refresh().await?;
    assert_eq!(world.get("/node/commit").await?, before, "keys that are the same are not written again");

    world.idp.announce("two", &two);
    world.wait_for_refresh().await?;
    assert_eq!(world.key_ids().await?, ["one", "two"]);
    assert_eq!(world.list_contracts(&one.token("one", &issuer, &claims())?).await?.status, 403);
    world.idp.publish("two", &two);
    world.wait_for_refresh().await?;
    assert_eq!(world.key_ids().await?, ["two"]);
    let old = world.rejection_reason(&one.token("one", &issuer, &claims())?).await?;
    assert_eq!(old, "JWT signing key not found for kid one");
    assert_eq!(world.list_contracts(&two.token("two", &issuer, &claims())?).await?.status, 403);

    world.pass(&[action("remove_jwt_issuer", &json!({"issuer": issuer}))]).await?;
    assert_eq!(world.key_ids().await?, [""; 0]);
    let gone = world.rejection_reason(&two.token("two", &issuer, &claims())?).await?;
    assert_eq!(gone, "JWT signing key not found for kid two");
    // Allow any key refresh that is already in progress to finish. The issuer has been removed, so no further refresh
    // may start after that.
    tokio::time::sleep(Duration::from_millis(500)).await;
    let asked = world.idp.requests();
    let counts = world.refresh_counts().await?;
    tokio::time::sleep(Duration::from_millis(2500)).await;
    assert_eq!((world.idp.requests(), world.refresh_counts().await?), (asked, counts));
    assert_eq!(world.key_ids().await?, [""; 0]);
    Ok(())
}

#[tokio::test]
async fn any_node_accepts_new_issuer_key_immediately() -> Result<()> {
    let directory = scratch("jwt-new-key")?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let mut group = Group::create(&directory, &keys).await?;
    group.join().await?;
    let (_, backup) = group.nodes.remove(1);
    let (_, node) = group.nodes.remove(0);
    let world =
        World { api: node.api(None)?, node, consortium: Consortium::from_keys(&keys)?, idp: Idp::start().await? };
    world.idp.publish("one", &TokenKey::ec()?);
    world.trust(&world.idp.authority).await?;
    world.wait_for_counts("the issuer was voted", |counts| counts == (1, 0)).await?;

    let new = TokenKey::ec()?;
    world.idp.publish("two", &new);
    let token = new.token("two", &world.idp.issuer, &claims())?;
    let told = world.list_contracts_on(&backup, &token).await?;
    assert_eq!(told.status, 403, "{}", told.body);
    assert_eq!(world.list_contracts(&token).await?.status, 403);
    assert_eq!(world.refresh_counts().await?, (2, 0));

    for kid in ["invented", "by", "anybody"] {
        let token = new.token(kid, &world.idp.issuer, &claims())?;
        for node in [&backup, &world.node] {
            assert_eq!(world.list_contracts_on(node, &token).await?.status, 401);
        }
    }
    assert_eq!(world.refresh_counts().await?, (2, 0), "the issuer is asked once a minute");
    Ok(())
}

#[tokio::test]
async fn failed_refresh_keeps_existing_issuer_keys() -> Result<()> {
    let world = World::start("jwt-failures", "1s").await?;
    let one = TokenKey::ec()?;
    let two = TokenKey::ec()?;
    world.idp.publish("one", &one);
    world.trust(&world.idp.authority).await?;
    world.wait_for_refresh().await?;
    let token = one.token("one", &world.idp.issuer, &claims())?;
    for (manner, reason) in [
        (IssuerBehaviour::Redirects, "status 307 Temporary Redirect; redirects are not followed"),
        (IssuerBehaviour::PlainKeys, "jwks_uri in the discovery document is not an https URL"),
        (IssuerBehaviour::OtherIssuer, "the discovery document is for a different issuer"),
        (IssuerBehaviour::Huge, "the response exceeds the limit of 1048576 bytes"),
        (IssuerBehaviour::NoJson, "the response is not valid JSON"),
        (IssuerBehaviour::NoKeys, "jwks.keys has no key that tokens are signed with"),
        (IssuerBehaviour::NoTenant, "status 400 Bad Request"),
        (IssuerBehaviour::Throttles, "status 429 Too Many Requests"),
        (IssuerBehaviour::Slow, "no complete response within 5s"),
    ] {
        // Switch to the next fault now. A key refresh has just finished, so the next attempt is about a second away and
        // will see both changes.
        world.idp.publish("two", &two);
        world.idp.set_behaviour(manner);
        let (_, before) = world.refresh_counts().await?;
        world.wait_for_counts(reason, |(_, failures)| failures > before).await?;
        assert_eq!(world.key_ids().await?, ["one"], "{manner:?}");
        assert_eq!(world.list_contracts(&token).await?.status, 403, "{manner:?}");
        world.node.wait_for_log(reason)?;
    }
    world.idp.set_behaviour(IssuerBehaviour::Good);
    world.wait_for_refresh().await?;
    assert_eq!(world.key_ids().await?, ["two"]);
    Ok(())
}

#[tokio::test]
async fn d32_issuer_tls_trusts_only_approved_ca() -> Result<()> {
    let world = World::start("jwt-authority", "1h").await?;
    world.idp.publish("one", &TokenKey::ec()?);
    let other = Idp::start().await?;
    world.trust(&other.authority).await?;
    let (successes, _) = world.wait_for_counts("the wrong authority", |(_, failures)| failures >= 1).await?;
    assert_eq!((successes, world.idp.requests(), world.key_ids().await?), (0, 0, Vec::new()));
    world.node.wait_for_log("invalid peer certificate")?;

    let bundle = json!({"name": "idp", "cert_bundle": world.idp.authority});
    world.pass(&[action("set_ca_cert_bundle", &bundle)]).await?;
    world.wait_for_counts("the right authority", |(successes, _)| successes >= 1).await?;
    assert_eq!(world.key_ids().await?, ["one"]);

    let (_, before) = world.refresh_counts().await?;
    world.pass(&[action("remove_ca_cert_bundle", &json!({"name": "idp"}))]).await?;
    world.wait_for_counts("no authority", |(_, failures)| failures > before).await?;
    world.node.wait_for_log("which does not exist")?;
    assert_eq!(world.key_ids().await?, ["one"]);
    Ok(())
}
