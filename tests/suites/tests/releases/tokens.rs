//! Tests ID tokens against relying parties.

use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::json;
use suites::Result;

use crate::releases::relying_parties::{Verdict, judge};
use crate::releases::{CONTRACT, Stage};

const AUDIENCE: &str = "api://AzureADTokenExchange";

impl Stage {
    /// Returns the URL at which the node serves the OIDC issuer documents.
    fn issuer(&self) -> String {
        format!("{}/app/oidc", self.node.url())
    }

    /// Requests a token that is valid from `from` until `to`, both in seconds relative to now.
    async fn token(&self, from: i64, to: i64) -> Result<String> {
        let now = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())?;
        let times = format!("iat={0}&nbf={0}&exp={1}", now + from, now + to);
        let path = format!("/app/contracts/{CONTRACT}/oauth/token?{times}&jti=1&sub={CONTRACT}&tid=t&aud={AUDIENCE}");
        let answer = self
            .node
            .api(None)?
            .post_json(&path, &self.room.request())
            .await?
            .expect_status(200)?;
        self.room.unwrap(&answer)
    }

    fn verify(&self, audience: &str, token: &str) -> Result<Verdict> {
        judge(&self.issuer(), &self.node.service_certificate(), audience, token)
    }

    fn signing_key_id(&self, token: &str) -> Result<String> {
        match self.verify(AUDIENCE, token)? {
            Verdict::Accepted { subject, key } if subject == CONTRACT => Ok(key),
            other => Err(format!("{other:?}").into()),
        }
    }
}

/// Checks discovery, keys and tokens from the relying parties' point of view before, during and after a key rotation.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn d23_relying_parties_verify_tokens_across_key_rotation() -> Result<()> {
    let stage = Stage::set("releases-tokens").await?;
    stage.vote("enable_oidc_issuer", &json!({"kid": "key"})).await?;
    stage
        .vote("set_oidc_issuer_url", &json!({"issuer_url": stage.issuer()}))
        .await?;
    stage.make_key().await?;
    let before = stage.token(0, 300).await?;
    let first = stage.key_of(&before)?;

    // The new key is approved but not yet generated, so the old key remains in use.
    stage.vote("oidc_issuer_enable_rotate_signing_key", &json!({})).await?;
    assert_eq!(stage.key_of(&before)?, first);
    let meanwhile = stage.token(0, 300).await?;
    assert_eq!(stage.key_of(&meanwhile)?, first);

    stage.make_key().await?;
    let after = stage.token(0, 300).await?;
    let second = stage.key_of(&after)?;
    assert_ne!(second, first);
    assert_eq!(
        stage.key_of(&before)?,
        first,
        "a token outlives the key that has signed it"
    );
    assert_eq!(stage.key_of(&meanwhile)?, first);

    refuse_what_is_not_theirs(&stage, &after).await
}

async fn assert_invalid_tokens_are_rejected(stage: &Stage, token: &str) -> Result<()> {
    let refused = |verdict: Verdict| matches!(verdict, Verdict::Refused(_));
    assert!(refused(stage.judged("another-audience", token)?));
    let (signed, signature) = token.rsplit_once('.').ok_or("a token has three parts")?;
    let first = if signature.starts_with('A') { "B" } else { "A" };
    let changed = format!("{first}{}", signature.get(1..).unwrap_or_default());
    assert!(refused(stage.judged(AUDIENCE, &format!("{signed}.{changed}"))?));
    let ended = stage.token(-7300, -7200).await?;
    assert!(refused(stage.judged(AUDIENCE, &ended)?));
    Ok(())
}

/// A maximum token lifetime set by vote applies from the next token onwards (D24).
#[tokio::test]
async fn d24_vote_limits_token_lifetime() -> Result<()> {
    let stage = Stage::set("releases-lifetime").await?;
    stage.vote("enable_oidc_issuer", &json!({"kid": "key"})).await?;
    stage
        .vote("set_oidc_issuer_url", &json!({"issuer_url": stage.issuer()}))
        .await?;
    stage.make_key().await?;
    stage.token(0, 300).await?;
    stage
        .vote("set_oidc_token_lifetime", &json!({"maximum_seconds": 120}))
        .await?;
    let refused = stage
        .token(0, 300)
        .await
        .err()
        .ok_or("five minutes are still valid")?
        .to_string();
    assert!(refused.contains("400") && refused.contains("120 seconds"), "{refused}");
    stage.token(0, 120).await?;
    Ok(())
}
