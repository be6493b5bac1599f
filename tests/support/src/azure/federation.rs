//! A mock Microsoft Entra tenant that verifies federated assertions.
//!
//! In MicrosoftDocs/entra-docs, "federation" is `docs/workload-id/workload-identity-federation.md`, "considerations" is
//! `workload-identity-federation-considerations.md` beside it, and "error codes" is
//! `docs/identity-platform/reference-error-codes.md`.

use std::sync::{
    Arc, Mutex,
    atomic::{AtomicBool, Ordering},
};

use base64::prelude::*;
use crypto::{PeerPublicKey, Scheme};
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, pem::PemObject as _},
};
use serde_json::Value;

use super::entra::{claims, error_response, exchange, now};
use crate::{
    http::{Reply, Server},
    tls::Tls,
};

pub const TENANT: &str = "11111111-1111-1111-1111-111111111111";
pub const CLIENT: &str = "22222222-2222-2222-2222-222222222222";

/// The object ID of the service principal of [`CLIENT`].
pub const PRINCIPAL: &str = "33333333-3333-3333-3333-333333333333";

/// The audience of the mock's federated credentials, which is Microsoft's recommended value (considerations).
const AUDIENCE: &str = "api://AzureADTokenExchange";

/// The tenant [`TENANT`], which has the single application [`CLIENT`].
pub struct Entra {
    pub server: Server,
    is_lagging: Arc<AtomicBool>,
    credentials: Arc<Mutex<Vec<FederatedCredential>>>,
}

struct FederatedCredential {
    issuer: String,
    subject: String,
}

impl Entra {
    /// Starts the token endpoint. `issuer_ca` takes the place of the public roots when it fetches an issuer's keys.
    pub fn start(tls: &Tls, issuer_ca: &str) -> Self {
        let credentials: Arc<Mutex<Vec<FederatedCredential>>> = Arc::default();
        let (trusted, issuer_ca) = (credentials.clone(), issuer_ca.to_owned());
        let is_lagging = Arc::<AtomicBool>::default();
        let lags = is_lagging.clone();
        let server = tls.serve(move |request| {
            if lags.swap(false, Ordering::Relaxed) {
                return error_response(401, "invalid_client", 700_213, "No matching federated identity record.");
            }
            exchange(request, |tenant, client, assertion| {
                reject_application(tenant, client)
                    .or_else(|| reject_assertion(assertion, &trusted.lock().unwrap(), &issuer_ca))
            })
        });
        Self { server, is_lagging, credentials }
    }

    /// Sends the next request to a replica that does not have the credentials yet (considerations).
    pub fn lag_once(&self) {
        self.is_lagging.store(true, Ordering::Relaxed);
    }

    /// Adds a federated credential to the application.
    pub fn trust(&self, issuer: &str, subject: &str) {
        self.credentials
            .lock()
            .unwrap()
            .push(FederatedCredential { issuer: issuer.to_owned(), subject: subject.to_owned() });
    }
}

/// AADSTS90002 and AADSTS700016 report an unknown tenant and an unknown application (error codes).
fn reject_application(tenant: &str, client: &str) -> Option<Reply> {
    if tenant != TENANT {
        return Some(error_response(400, "invalid_request", 90_002, "Tenant not found."));
    }
    let message = "The application was not found in the directory.";
    (client != CLIENT).then(|| error_response(400, "unauthorized_client", 700_016, message))
}

fn reject_assertion(assertion: &str, credentials: &[FederatedCredential], issuer_ca: &str) -> Option<Reply> {
    let refuse = |code, message: &str| Some(error_response(401, "invalid_client", code, message));
    let claims = claims(assertion).unwrap_or_default();
    // Issuer, subject and audience must match exactly. No other claim is compared, and there are no wildcards
    // (considerations).
    let is_match = |known: &&FederatedCredential| claims["iss"] == *known.issuer && claims["sub"] == *known.subject;
    let Some(credential) = credentials.iter().find(is_match).filter(|_| claims["aud"] == AUDIENCE) else {
        return refuse(70_021, "No matching federated identity record found for presented assertion.");
    };
    // Entra downloads the keys from the issuer's OpenID Connect endpoint, and validates the token with them (federation).
    let Some(keys) = fetch_keys(&credential.issuer, issuer_ca) else {
        return refuse(50_166, "Request to External OIDC endpoint failed.");
    };
    if !is_signed_by(assertion, &keys).unwrap_or(false) {
        return refuse(700_027, "Client assertion failed signature validation.");
    }
    let time = |name: &str| claims[name].as_i64();
    if time("exp").is_none_or(|end| end <= now()) || time("nbf").is_some_and(|start| start > now() + 300) {
        return refuse(700_024, "Client assertion is not within its valid time range.");
    }
    None
}

/// Only RS256 is supported, and only an issuer's first 100 keys are stored (considerations, federation).
fn is_signed_by(assertion: &str, keys: &Value) -> Option<bool> {
    let (signed, signature) = assertion.rsplit_once('.')?;
    let header = BASE64_URL_SAFE_NO_PAD.decode(signed.split('.').next()?).ok()?;
    let header: Value = serde_json::from_slice(&header).ok()?;
    let mut keys = keys["keys"].as_array()?.iter().take(100);
    let key = PeerPublicKey::from_jwk(keys.find(|key| key["kid"] == header["kid"])?).ok()?;
    let signature = BASE64_URL_SAFE_NO_PAD.decode(signature).ok()?;
    Some(header["alg"] == "RS256" && key.verify(Scheme::RS256, signed.as_bytes(), &signature).is_ok())
}

/// Fetches an issuer's key set through its discovery document (OpenID Connect Discovery 1.0, section 4).
fn fetch_keys(issuer: &str, ca: &str) -> Option<Value> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_slice_iter(ca.as_bytes()).flatten());
    let tls = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_no_client_auth();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.unwrap().block_on(async {
        let client = reqwest::Client::builder().tls_backend_preconfigured(tls).no_proxy();
        let client = client.https_only(true).build().unwrap();
        let get = async |url: &str| client.get(url).send().await.ok()?.json::<Value>().await.ok();
        let discovery = get(&format!("{issuer}/.well-known/openid-configuration")).await?;
        get(discovery["jwks_uri"].as_str().filter(|_| discovery["issuer"] == issuer)?).await
    })
}
