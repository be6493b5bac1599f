//! A clean room's sign-in to S3, with `AssumeRoleWithWebIdentity` from the AWS STS API.

use std::time::Duration;

use object_store::aws::AwsCredential;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use reqwest::header::CONTENT_TYPE;

use super::{aws_credentials, s3::S3Store, xml};
use crate::{Cause, Network, OwnerError, Result, Step, request};

/// The shortest session that STS allows.
pub(super) const SESSION_LIFETIME: Duration = Duration::from_secs(900);

/// The name under which the session appears in the owner's logs.
const SESSION_NAME: &str = "cgs-clean-room";

/// The error codes that STS sends with status 400 although a later attempt can succeed.
const TRANSIENT_CODES: [&str; 2] = ["IDPCommunicationError", "Throttling"];

/// Exchanges an ID token for temporary credentials of the store's role.
pub(super) async fn assume_role(store: &S3Store, network: &Network, id_token: &str) -> Result<AwsCredential> {
    const STEP: Step = Step::StoreSignIn;
    let server = store.sts_server()?;
    let http = network.client(&server)?;
    // The parameters go in the body, because servers and proxies log query strings.
    let build = || {
        let form = format!(
            "Action=AssumeRoleWithWebIdentity&Version=2011-06-15&DurationSeconds={}&RoleSessionName={SESSION_NAME}\
             &RoleArn={}&WebIdentityToken={}",
            SESSION_LIFETIME.as_secs(),
            utf8_percent_encode(&store.role, NON_ALPHANUMERIC),
            utf8_percent_encode(id_token, super::IN_PATH),
        );
        let post = http.post(server.url().clone());
        Ok(post
            .header(CONTENT_TYPE, "application/x-www-form-urlencoded")
            .body(form))
    };
    let response = request::send(STEP, &server, build).await?;
    let status = response.status();
    let body = request::body(STEP, &server, response).await?;
    if status.is_success() {
        return credential_in(&body).ok_or_else(|| {
            let fix = "Check that this is the address of an STS server (--sts-endpoint).";
            OwnerError::new(STEP, Cause::Refused, format!("{server} returned no credentials"), fix)
        });
    }
    let code = xml::element(&body, "Code").unwrap_or_default();
    let (cause, fix) = if request::is_transient(status) || TRANSIENT_CODES.contains(&code.as_str()) {
        let fix = "Try again later. If the error persists, check that the server can reach the service's issuer URL.";
        (Cause::Unavailable, fix.to_owned())
    } else {
        (Cause::Refused, role_fix(&store.role))
    };
    let message = request::redact(&xml::describe_error(&body), &[id_token]);
    let detail = format!("{server} responded with {status}{message}");
    Err(OwnerError::new(STEP, cause, detail, fix))
}

fn role_fix(role: &str) -> String {
    let advice = if role.starts_with("arn:minio:") {
        "MinIO's role name includes the server's region, so also check the --region option of `cgs data store`."
    } else {
        "For a trusted host, that command needs --allow-trusted-host."
    };
    format!(
        "Check that the role {role} exists, and that it trusts the issuer and subject that `cgs data setup` prints. \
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
    use super::role_fix;

    #[test]
    fn refused_role_names_the_likely_option() {
        assert!(role_fix("arn:minio:iam:home::role/x").contains("--region"));
        assert!(role_fix("arn:aws:iam::1:role/room").contains("--allow-trusted-host"));
    }
}
