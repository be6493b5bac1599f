//! A clean room's sign-in to S3, with `AssumeRoleWithWebIdentity` from the AWS STS API.

use std::time::Duration;

use base64::prelude::*;
use object_store::aws::AwsCredential;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use protocol::owner_access::claim;
use reqwest::header::CONTENT_TYPE;

use super::{aws_credentials, s3::S3Store, xml};
use crate::{Cause, Network, OwnerError, Result, Step, request, retry::Outlook};

/// The shortest session that STS allows.
pub(super) const SESSION_LIFETIME: Duration = Duration::from_secs(900);

/// The start of the name under which the session appears in the owner's logs.
const SESSION_NAME: &str = "cgs-clean-room";

/// STS limits a session name to this many characters.
const MAX_SESSION_NAME_CHARS: usize = 64;

/// Exchanges an ID token for temporary credentials of the store's role.
pub(super) async fn assume_role(store: &S3Store, network: &Network, id_token: &str) -> Result<AwsCredential> {
    const STEP: Step = Step::StoreSignIn;
    let server = store.sts_server()?;
    let http = network.client(&server)?;
    let session = session_name(id_token).unwrap_or_else(|| SESSION_NAME.to_owned());
    // The parameters go in the body, because servers and proxies log query strings.
    let build = || {
        let form = format!(
            "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&DurationSeconds={}&RoleSessionName={session}\
             &RoleArn={}&WebIdentityToken={}",
            SESSION_LIFETIME.as_secs(),
            utf8_percent_encode(&store.role, NON_ALPHANUMERIC),
            utf8_percent_encode(id_token, super::IN_PATH),
        );
        let post = http.post(server.url().clone());
        Ok(post.header(CONTENT_TYPE, "application/x-www-form-urlencoded").body(form))
    };
    let (status, body) = request::exchange(STEP, &server, build).await?;
    if status.is_success() {
        return credential_in(&body).ok_or_else(|| {
            let fix = "Check that this is the address of an STS server (--sts-endpoint).";
            OwnerError::new(STEP, Cause::Refused, format!("{server} returned no credentials"), fix)
        });
    }

    let (cause, fix) = if Outlook::from_response(status, &body) == Outlook::Temporary {
        let fix = "Try again later. If the error persists, check that the server can reach the service's issuer URL.";
        (Cause::Unavailable, fix.to_owned())
    } else {
        (Cause::Refused, role_fix(store))
    };
    let message = request::redact(&xml::describe_error(&body), &[id_token]);
    let detail = format!("{server} responded with {status}{message}");
    Err(OwnerError::new(STEP, cause, detail, fix))
}

/// Names a session after the transaction that recorded the access, so that the owner can match its log with the ledger.
fn session_name(id_token: &str) -> Option<String> {
    let claims = BASE64_URL_SAFE_NO_PAD.decode(id_token.split('.').nth(1)?).ok()?;
    let claims: serde_json::Value = serde_json::from_slice(&claims).ok()?;
    let transaction = claims.get(claim::TRANSACTION)?.as_str()?;
    let name = format!("{SESSION_NAME}-{transaction}");
    let is_id = transaction.chars().all(|c| c.is_ascii_digit() || c == '.');
    (is_id && name.len() <= MAX_SESSION_NAME_CHARS).then_some(name)
}

fn role_fix(store: &S3Store) -> String {
    let role = &store.role;
    let advice = if store.is_minio() {
        "If MinIO started while the issuer URL was unreachable, restart MinIO. If the token is expired or not valid \
         yet, synchronise the clocks of MinIO and the service. If MinIO has a region, give the store that region."
    } else {
        "That script must allow any trusted host."
    };
    format!(
        "Check that the role {role} exists, and that it trusts the issuer and subject in the contract's setup script. \
         {advice}"
    )
}

fn credential_in(response: &[u8]) -> Option<AwsCredential> {
    let element = |name| xml::element(response, name);
    let token = element("SessionToken")?;
    aws_credentials::credential(element("AccessKeyId")?, element("SecretAccessKey")?, Some(token))
}

#[cfg(test)]
mod tests {
    use super::{S3Store, role_fix};

    fn store(role: &str) -> S3Store {
        let store = serde_json::json!({"bucket": "records", "region": "eu-west-1", "role": role});
        serde_json::from_value(store).unwrap()
    }

    #[test]
    fn refused_role_names_the_likely_cause() {
        assert!(role_fix(&store("arn:minio:iam:home::role/x")).contains("give the store that region"));
        assert!(role_fix(&store("arn:aws:iam::1:role/room")).contains("must allow any trusted host"));
    }
}
