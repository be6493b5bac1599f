//! A KBS client that sends a pod's requests, with a session key and evidence that the test chooses.

use std::time::Duration;

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD},
};
use crypto::{Curve, SigningKey};
use reqwest::{Certificate, Client, Method};
use serde_json::{Value, json};
use suites::{Node, Result};

/// The same request timeout as the Confidential Containers client uses.
const TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug)]
pub struct Reply {
    pub status: u16,
    /// The cookie that the response sets, as `name=value`.
    pub cookie: Option<String>,
    pub body: Value,
}

impl Reply {
    /// Returns the response body, or an error if the status is not `status`.
    pub fn body(self, status: u16) -> Result<Value> {
        if self.status == status {
            return Ok(self.body);
        }
        Err(format!("{} instead of {status}: {}", self.status, self.body).into())
    }
}

/// Sends requests to a node as the Confidential Containers client does, with credentials in headers and no client
/// certificate.
#[derive(Clone)]
pub struct KbsClient {
    url: String,
    client: Client,
}

impl KbsClient {
    pub fn for_node(node: &Node) -> Result<Self> {
        Self::trusting(node, &std::fs::read_to_string(node.service_certificate())?)
    }

    /// Creates a client that trusts the given PEM CA certificate instead of the service certificate.
    pub fn trusting(node: &Node, certificate: &str) -> Result<Self> {
        let trusted = Certificate::from_pem(certificate.as_bytes())?;
        let client = suites::http_client().tls_certs_only([trusted]).timeout(TIMEOUT).http1_only().build()?;
        Ok(Self { url: node.url(), client })
    }

    /// Sends a request with an optional session cookie and bearer token.
    pub async fn send(
        &self,
        method: &str,
        path: &str,
        cookie: Option<&str>,
        token: Option<&str>,
        body: String,
    ) -> Result<Reply> {
        let method = Method::from_bytes(method.as_bytes())?;
        let mut request = self.client.request(method, format!("{}{path}", self.url));
        if let Some(cookie) = cookie {
            request = request.header("cookie", cookie);
        }
        if let Some(token) = token {
            request = request.bearer_auth(token);
        }
        let answer = request.header("content-type", "application/json").body(body).send().await?;
        let status = answer.status().as_u16();
        let cookie = answer.headers().get("set-cookie").and_then(|value| value.to_str().ok());
        let cookie = cookie.and_then(|value| value.split(';').next()).map(str::to_owned);
        let text = answer.text().await?;
        let body = serde_json::from_str(&text).map_err(|why| format!("{path}: {why}: {text}"))?;
        Ok(Reply { status, cookie, body })
    }
}

/// Returns the 48 bytes that evidence must bind: the SHA-384 hash of the canonical JSON of the nonce, the key and any
/// additional evidence.
pub fn binding_digest(attestation: &Value) -> Vec<u8> {
    let mut bound = attestation["runtime-data"].clone();
    bound["additional-evidence"] = attestation["tee-evidence"]["additional_evidence"].clone();
    bound.sort_all_objects();
    Curve::P384.hash(bound.to_string().as_bytes())
}

/// A function that produces evidence bound to the given bytes.
pub type Evidence<'a> = &'a (dyn Fn(&[u8]) -> Result<Value> + Sync);

/// Returns `sample` evidence, as sent by a pod without a TEE.
pub fn sample(bound: &[u8]) -> Result<Value> {
    Ok(json!({ "svn": "1", "report_data": STANDARD.encode(bound) }))
}

/// An attested pod with its session key and token.
pub struct Pod {
    pub key: SigningKey,
    pub token: String,
}

impl Pod {
    /// Performs KBS attestation, sending `auth` to the first node and `attest` to the second.
    pub async fn attest(nodes: [&KbsClient; 2], tee: &str, evidence: Evidence<'_>) -> Result<Self> {
        let key = SigningKey::generate(Curve::P256)?;
        let (x, y) = key.public().point()[1..].split_at(32);
        let jwk = json!({
            "kty": "EC", "crv": "P-256", "alg": "ECDH-ES+A256KW",
            "x": URL_SAFE_NO_PAD.encode(x), "y": URL_SAFE_NO_PAD.encode(y),
        });
        let [first, second] = nodes;
        let request = json!({ "version": "0.4.0", "tee": tee, "extra-params": {} });
        let begun = first.send("POST", "/kbs/v0/auth", None, None, request.to_string()).await?;
        let cookie = begun.cookie.clone().ok_or("a session without a cookie")?;
        let mut request = json!({
            "init-data": null,
            "runtime-data": { "nonce": begun.body(200)?["nonce"], "tee-pubkey": jwk },
            "tee-evidence": { "primary_evidence": null, "additional_evidence": "" },
        });
        request["tee-evidence"]["primary_evidence"] = evidence(&binding_digest(&request))?;
        let attested = second.send("POST", "/kbs/v0/attest", Some(&cookie), None, request.to_string());
        let token = attested.await?.body(200)?["token"].as_str().ok_or("no token")?.to_owned();
        Ok(Self { key, token })
    }

    /// Requests the resource at `CONTRACT/TYPE/TAG`.
    pub async fn get(&self, node: &KbsClient, resource: &str) -> Result<Reply> {
        let path = format!("/kbs/v0/resource/{resource}");
        node.send("GET", &path, None, Some(&self.token), String::new()).await
    }
}
