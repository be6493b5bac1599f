//! The service, the two owners and the clean room that the cases share.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use serde_json::Value;
use suites::{Minio, Result, Vault, http_client};
use tokio::runtime::Handle;

use super::owner::Owner;
use super::service::{APPROVED, Service};
use crate::sidecar::place::Sidecar;

/// The beginnings of JSON web tokens (which include MinIO's session tokens), Vault's tokens and data keys, followed by
/// the owners' own credentials.
const SECRET_MARKS: [&str; 5] = ["eyJhbGci", "hvs.", "AGE-SECRET-KEY", Vault::ROOT_TOKEN, Minio::SECRET_KEY];

pub struct Scene {
    pub service: Service,
    pub ada: Owner,
    pub birch: Owner,
    pub room: Sidecar,
}

/// The error with which a sidecar refused to open data.
#[derive(Debug)]
pub struct Refusal {
    pub status: u16,
    pub code: String,
    pub step: String,
    pub message: String,
}

impl Scene {
    pub async fn start() -> Result<Self> {
        let service = Service::start("owners").await?;
        // Each owner mostly waits for its servers, in blocking calls.
        let runtime = Handle::current();
        let [ada, birch] = std::thread::scope(|scope| {
            let (runtime, service) = (&runtime, &service);
            let threads =
                ["ada", "birch"].map(|name| scope.spawn(move || runtime.block_on(Owner::start(service, name))));
            threads.map(|thread| thread.join().expect("the owner's setup does not panic"))
        });
        Ok(Self { ada: ada?, birch: birch?, room: service.start_room("room", APPROVED, &[])?, service })
    }

    /// Reads `OWNER/NAME`, which must succeed.
    pub async fn read(&self, name: &str) -> Result<String> {
        read(&self.room, name).await
    }

    /// Reads `OWNER/NAME`, which must fail.
    pub async fn refusal(&self, name: &str) -> Result<Refusal> {
        refusal(&self.room, name).await
    }

    /// Asserts that `text` contains no key, and no credential that either owner's servers have seen.
    pub fn assert_free_of_secrets(&self, what: &str, text: &str) {
        assert_no_secret_marks(what, text);
        for request in [self.ada.requests(), self.birch.requests()].concat() {
            let headers = ["x-vault-token", "x-amz-security-token"].map(|name| request.header(name).map(str::to_owned));
            for token in headers.into_iter().chain([request.id_token()]).flatten() {
                // The end of a token is unique, and shows even a token whose beginning was removed.
                assert!(!text.contains(&token[token.len() - 20..]), "{what} contains a token");
            }
        }
    }
}

impl Refusal {
    /// Asserts that the error has this code and step, and that its message names the step, the owner and the fix.
    #[track_caller]
    pub fn assert_is(&self, code: &str, step: &str, owner: &str, fix: &str) {
        assert_eq!((self.code.as_str(), self.step.as_str()), (code, step), "{self:?}");
        for part in [step, owner, fix] {
            assert!(self.message.contains(part), "{part:?} is missing from {self:?}");
        }
    }
}

pub async fn get(room: &Sidecar, name: &str, range: Option<&str>) -> Result<(u16, String)> {
    let url = format!("http://127.0.0.1:{}/data/{name}", room.port());
    let mut request = http_client().no_proxy().tls_certs_only([]).build()?.get(url);
    if let Some(range) = range {
        request = request.header("range", format!("bytes={range}"));
    }
    let response = request.send().await?;
    Ok((response.status().as_u16(), response.text().await?))
}

pub async fn read(room: &Sidecar, name: &str) -> Result<String> {
    match get(room, name, None).await? {
        (200, data) => Ok(data),
        (status, error) => Err(format!("{name}: {status} {error}").into()),
    }
}

pub async fn refusal(room: &Sidecar, name: &str) -> Result<Refusal> {
    let (status, body) = get(room, name, None).await?;
    assert!(status >= 400, "{name} was opened");
    assert_no_secret_marks("an error", &body);
    let body: Value = serde_json::from_str(&body)?;
    let field = |name: &str| body["error"][name].as_str().unwrap_or_default().to_owned();
    Ok(Refusal { status, code: field("code"), step: field("step"), message: field("message") })
}

pub fn claims_of(token: &str) -> Result<Value> {
    let payload = token.split('.').nth(1).ok_or("the token has no payload")?;
    Ok(serde_json::from_slice(&URL_SAFE_NO_PAD.decode(payload)?)?)
}

fn assert_no_secret_marks(what: &str, text: &str) {
    for mark in SECRET_MARKS {
        assert!(!text.contains(mark), "{what} contains {mark}:\n{text}");
    }
}
