//! Tests ID tokens against relying parties.

use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::json;
use suites::Result;

use crate::releases::relying_parties::{Verdict, verify_token};
use crate::releases::{CONTRACT, ReleaseFixture};

const AUDIENCE: &str = "api://AzureADTokenExchange";

impl ReleaseFixture {
    /// Returns the URL at which the node serves the OIDC issuer documents.
    fn issuer(&self) -> String {
        format!("{}/app/oidc", self.node.url())
    }

    /// Requests a token that is valid from `from` until `to`, both in seconds relative to now.
    async fn token(&self, from: i64, to: i64) -> Result<String> {
        let now = i64::try_from(SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs())?;
        let times = format!("iat={0}&nbf={0}&exp={1}", now + from, now + to);
        let path = format!("/app/contracts/{CONTRACT}/oauth/token?{times}&jti=1&sub={CONTRACT}&tid=t&aud={AUDIENCE}");
        let answer = self.node.api(None)?.post_json(&path, &self.room.request()).await?.expect_status(200)?;
        self.room.unwrap(&answer)
    }

    fn verify(&self, audience: &str, token: &str) -> Result<Verdict> {
        verify_token(&self.issuer(), &self.node.service_certificate(), audience, token)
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
    let stage = ReleaseFixture::prepare("releases-tokens").await?;
    stage.vote("enable_oidc_issuer", &json!({"kid": "key"})).await?;
    stage.vote("set_oidc_issuer_url", &json!({"issuer_url": stage.issuer()})).await?;
    stage.generate_issuer_key().await?;
    let before = stage.token(0, 300).await?;
    let first = stage.signing_key_id(&before)?;

    // The new key is approved but not yet generated, so the old key remains in use.
    stage.vote("oidc_issuer_enable_rotate_signing_key", &json!({})).await?;
    assert_eq!(stage.signing_key_id(&before)?, first);
    let meanwhile = stage.token(0, 300).await?;
    assert_eq!(stage.signing_key_id(&meanwhile)?, first);

    stage.generate_issuer_key().await?;
    let after = stage.token(0, 300).await?;
    let second = stage.signing_key_id(&after)?;
    assert_ne!(second, first);
    assert_eq!(stage.signing_key_id(&before)?, first, "a token outlives the key that has signed it");
    assert_eq!(stage.signing_key_id(&meanwhile)?, first);

    assert_invalid_tokens_are_rejected(&stage, &after).await
}

async fn assert_invalid_tokens_are_rejected(stage: &ReleaseFixture, token: &str) -> Result<()> {
    let refused = |verdict: Verdict| matches!(verdict, Verdict::Refused(_));
    assert!(refused(stage.verify("another-audience", token)?));
    let (signed, signature) = token.rsplit_once('.').ok_or("a token has three parts")?;
    let first = if signature.starts_with('A') { "B" } else { "A" };
    let changed = format!("{first}{}", signature.get(1..).unwrap_or_default());
    assert!(refused(stage.verify(AUDIENCE, &format!("{signed}.{changed}"))?));
    let ended = stage.token(-7300, -7200).await?;
    assert!(refused(stage.verify(AUDIENCE, &ended)?));
    Ok(())
}

/// A maximum token lifetime set by vote applies from the next token onwards (D24).
#[tokio::test]
async fn d24_vote_limits_token_lifetime() -> Result<()> {
    let stage = ReleaseFixture::prepare("releases-lifetime").await?;
    stage.vote("enable_oidc_issuer", &json!({"kid": "key"})).await?;
    stage.vote("set_oidc_issuer_url", &json!({"issuer_url": stage.issuer()})).await?;
    stage.generate_issuer_key().await?;
    stage.token(0, 300).await?;
    stage.vote("set_oidc_token_lifetime", &json!({"maximum_seconds": 120})).await?;
    let refused = stage.token(0, 300).await.err().ok_or("five minutes are still valid")?.to_string();
    assert!(refused.contains("400") && refused.contains("120 seconds"), "{refused}");
    stage.token(0, 120).await?;
    Ok(())
}
