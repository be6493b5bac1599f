//! The HTTP transport through which `object_store` uploads a file, in place of its own client.

use async_trait::async_trait;
use http::{HeaderValue, Method, header::AUTHORIZATION};
use http_body_util::BodyExt as _;
use object_store::{
    ClientOptions,
    client::{HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService},
};

use super::{Store, access::StoreAccess, credential::Credential, refusal::Caller};
use crate::{OwnerError, Step, request};

const ENCRYPTION_HEADER: &str = "x-amz-server-side-encryption";
const KMS_KEY_HEADER: &str = "x-amz-server-side-encryption-aws-kms-key-id";

/// Sends the requests of one file's upload.
#[derive(Clone, derive_more::Debug)]
#[debug("UploadTransport({})", self.access.store)]
pub(super) struct UploadTransport {
    pub(super) access: StoreAccess,
    pub(super) credential: Credential,
    pub(super) caller: Caller,
    pub(super) name: String,
}

impl UploadTransport {
    /// Returns the error of a failed upload, which is normally one that this transport has returned.
    pub(super) fn explain(&self, error: &object_store::Error) -> OwnerError {
        let error: &(dyn std::error::Error + 'static) = error;
        let mut causes = std::iter::successors(Some(error), |error| error.source());
        causes.find_map(|cause| cause.downcast_ref().cloned()).unwrap_or_else(|| {
            let why = request::redact(&net::http::root_cause(error), &self.credential.secrets());
            let detail = format!("{} did not accept {}: {why}", self.access.store, self.name);
            let fix = "Check the storage's address, and upload the file again.";
            OwnerError::new(Step::Upload, crate::Cause::Refused, detail, fix)
        })
    }

    /// Corrects a request that continues a multipart upload. AWS takes the encryption headers only at the start, but
    /// `object_store` also sends them to abort. MinIO evaluates its policies for each part, so it always needs them.
    fn correct_encryption_headers(&self, request: &mut HttpRequest) -> object_store::Result<()> {
        let Store::S3(s3) = &self.access.store else {
            return Ok(());
        };
        let continues = request.uri().query().is_some_and(|query| query.contains("uploadId="));
        if s3.encryption.is_none() || !continues || !(s3.is_minio() || request.method() == Method::DELETE) {
            return Ok(());
        }
        let kind = s3.kms_key().and(Some("aws:kms")).or(s3.encryption.as_deref());
        let headers = request.headers_mut();
        for (name, value) in [(ENCRYPTION_HEADER, kind), (KMS_KEY_HEADER, s3.kms_key())] {
            match value.filter(|_| s3.is_minio()).and_then(|value| HeaderValue::from_str(value).ok()) {
                Some(value) => headers.insert(name, value),
                None => headers.remove(name),
            };
        }
        headers.remove(AUTHORIZATION);
        self.credential.authorise(request)
    }
}

impl HttpConnector for UploadTransport {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[async_trait]
impl HttpService for UploadTransport {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        let StoreAccess { store, endpoint, http, .. } = &self.access;
        // `object_store` does not retry this kind of error. Its own retries would ignore `Retry-After`.
        let failed = |why: OwnerError| HttpError::new(HttpErrorKind::Unknown, why);
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let mut request = HttpRequest::from_parts(head, body.clone().into());
        self.correct_encryption_headers(&mut request).map_err(|why| failed(self.explain(&why)))?;
        let (head, _) = request.into_parts();
        let build = || {
            let request = http.request(head.method.clone(), head.uri.to_string());
            Ok(request.headers(head.headers.clone()).body(body.clone()))
        };
        let response = self.access.send_with_retries(Step::Upload, build).await.map_err(failed)?;
        if !response.status().is_success() {
            let refusal = self.access.refusal(&self.credential, &head.headers, response).await;
            return Err(failed(refusal.explain(Step::Upload, self.caller, store, &self.name)));
        }
        let (status, headers) = (response.status(), response.headers().clone());
        let body = request::body(Step::Upload, endpoint, response).await.map_err(failed)?;
        let mut response = HttpResponse::new(body.to_vec().into());
        (*response.status_mut(), *response.headers_mut()) = (status, headers);
        Ok(response)
    }
}
