//! Explains a storage server's error responses.

use reqwest::{Response, StatusCode};

use super::{Store, xml};
use crate::{Cause, Endpoint, OwnerError, Step, request, retry::Outlook};

/// The error codes for credentials that are no longer valid, or never were. AWS reports an expired session as
/// `ExpiredToken`. MinIO deletes an expired session, and then no longer knows its access key.
const CREDENTIAL_CODES: [&str; 8] = [
    "AuthenticationFailed",
    "ExpiredToken",
    "InvalidAccessKeyId",
    "InvalidAuthenticationInfo",
    "InvalidToken",
    "InvalidTokenId",
    "SignatureDoesNotMatch",
    "TokenRefreshRequired",
];

const MISSING_STORE_CODES: [&str; 2] = ["ContainerNotFound", "NoSuchBucket"];

/// The error codes for a request that was signed for, or sent to, the wrong region.
const REGION_CODES: [&str; 3] = ["AuthorizationHeaderMalformed", "InvalidRegion", "PermanentRedirect"];

/// Whose credentials a request carries, which determines the fix if it is refused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Caller {
    CleanRoom,
    Owner,
    /// A member that downloads a job's output, possibly from another member's store.
    Reader,
}

/// An error response from a storage server.
pub(super) struct Refusal {
    status: StatusCode,
    outlook: Outlook,
    code: String,
    /// The server's code and message, without credentials.
    message: String,
}

impl Refusal {
    /// Reads an error response to a request that contained `secrets`.
    pub(super) async fn read(server: &Endpoint, response: Response, secrets: &[&str]) -> Self {
        let status = response.status();
        // The status is still worth reporting if the body is unusable.
        let body = request::body(Step::Read, server, response).await.unwrap_or_default();
        // A server can echo the token in a folder's URL in any encoding, so only its error code is shown.
        let code = xml::element(&body, "Code").filter(|code| code.chars().all(|c| c.is_ascii_alphabetic()));
        let message = match server.url().query() {
            Some(_) => code.iter().flat_map(|code| [": ", code]).collect(),
            None => xml::describe_error(&body),
        };
        let secrets = [secrets, server.url().query().as_slice()].concat();
        Self {
            status,
            outlook: Outlook::from_response(status, &body),
            code: code.unwrap_or_default(),
            message: request::redact(&message, &secrets),
        }
    }

    /// Returns whether the server rejected the credentials themselves, so that a new session can succeed.
    pub(super) fn rejects_credentials(&self) -> bool {
        self.status == StatusCode::UNAUTHORIZED || CREDENTIAL_CODES.contains(&self.code.as_str())
    }

    /// Returns the error for a refused request for the file `name`.
    pub(super) fn explain(&self, step: Step, caller: Caller, store: &Store, name: &str) -> OwnerError {
        let Self { status, outlook, code, message } = self;
        let (cause, fix) = if *outlook == Outlook::Temporary {
            (Cause::Unavailable, "Try again later.")
        } else if caller == Caller::Reader {
            (Cause::Refused, READER_FIX)
        } else if MISSING_STORE_CODES.contains(&code.as_str()) {
            (Cause::Refused, "Create the bucket or container, or correct its name.")
        } else if REGION_CODES.contains(&code.as_str()) {
            (Cause::Refused, "Specify the bucket's region with --region.")
        } else if status.is_redirection() {
            let fix =
                "Redirects to other servers are not followed, so use the address of the server that has the file.";
            (Cause::Refused, fix)
        } else if self.is_missing_file() && step == Step::Read {
            (Cause::NotFound, "Upload the file, or grant a file that exists.")
        } else if self.rejects_credentials() {
            (Cause::Refused, credentials_fix(caller, store))
        } else if *status == StatusCode::FORBIDDEN && caller == Caller::CleanRoom && step == Step::Upload {
            let fix = "Run the contract's setup script with the permissions for job outputs.";
            (Cause::Refused, fix)
        } else if *status == StatusCode::FORBIDDEN {
            (Cause::Refused, permissions_fix(caller, store))
        } else {
            (Cause::Refused, "Check the storage's address and settings.")
        };
        let detail = format!("{store} responded to the request for {name} with {status}{message}");
        OwnerError::new(step, cause, detail, fix)
    }

    /// Returns whether the bucket, container or folder exists but has no such file.
    pub(super) fn is_missing_file(&self) -> bool {
        matches!(self.status, StatusCode::NOT_FOUND | StatusCode::GONE)
            && !MISSING_STORE_CODES.contains(&self.code.as_str())
    }
}

pub(super) const READER_FIX: &str = "Ask the store's owner for read access, or for a copy of the encrypted file.";

const URL_FIX: &str =
    "Check that the file exists, and that the URL is public or contains a token that has not expired.";

fn credentials_fix(caller: Caller, store: &Store) -> &'static str {
    match (store, caller) {
        (Store::S3(_), Caller::CleanRoom) => "Check that the STS server issues credentials for this S3 server.",
        (Store::S3(_), _) => {
            "Check your AWS access key. If you use SSO or a role, renew it with \
             `eval \"$(aws configure export-credentials --format env)\"`."
        }
        (Store::AzureBlob(_), Caller::CleanRoom) => "Check that the storage account belongs to the specified tenant.",
        (Store::AzureBlob(_), _) => "Sign in to the storage account's tenant with `az login --tenant`.",
        (Store::Https { .. }, _) => URL_FIX,
    }
}

fn permissions_fix(caller: Caller, store: &Store) -> &'static str {
    match (store, caller) {
        (Store::S3(_), Caller::CleanRoom) => {
            "Check that the file has been uploaded, since S3 also denies access to a missing file. Then check that the \
             role has the policy from this contract's setup script, which allows s3:GetObject and must allow any \
             trusted host. If the bucket uses your own KMS key, first add \
             ?sse=KEY_ARN to the store's address."
        }
        (Store::S3(_), _) => {
            "Check that your credentials allow s3:PutObject, s3:GetObject, s3:AbortMultipartUpload and \
             s3:DeleteObject. Without s3:ListBucket, S3 also denies access to a missing file. If a policy requires \
             server-side encryption, add ?sse=AES256 or ?sse=KEY_ARN to the store's address."
        }
        (Store::AzureBlob(_), Caller::CleanRoom) => {
            "Assign the role Storage Blob Data Reader to the application, and check the account's firewall."
        }
        (Store::AzureBlob(_), _) => {
            "Check that you have the role Storage Blob Data Contributor, and check the account's firewall."
        }
        (Store::Https { .. }, _) => URL_FIX,
    }
}
