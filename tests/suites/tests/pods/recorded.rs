//! Replays recorded exchanges from the Confidential Containers client, substituting the node's nonces and tokens.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use serde_json::{Value, json};
use suites::{CleanRoom, Node, Result, action, open_service, python, repository, run};

use crate::pods::client::{KbsClient, binding_digest};

/// Responses that deliberately differ from the recording, as (recording name, recorded status, expected status,
/// reason).
const INTENDED_DIFFERENCES: [(&str, u16, u16, &str); 3] = [
    ("policy-refused", 401, 403, "the client logs the reason at once, and does not attest three times more"),
    ("resource-missing", 401, 404, "as above"),
    ("illegal-name", 401, 404, "as above"),
];

/// Recordings in which the contract's policy rejects the pod.
const REFUSED: [&str; 2] = ["policy-refused", "refused-with-403"];

/// The version of the `jose` npm package, which is used as a second implementation to decrypt responses.
const JOSE: &str = "jose@6.3.1";

/// Replays one recording against a node.
struct Player<'a> {
    name: &'a str,
    recording: &'a Value,
    wire: &'a KbsClient,
    /// Maps each value issued by the recorded server to the corresponding value issued by the node.
    given: BTreeMap<String, String>,
    /// The private key of the current session, if the recording includes it.
    key: Option<String>,
    opened: Vec<Value>,
}

impl Player<'_> {
    async fn play(&mut self) -> Result<()> {
        for exchange in self.recording["exchanges"].as_array().ok_or("no exchanges")? {
            let Some(expected) = exchange["response"]["status"].as_u64() else {
                continue;
            };
            // Skip redirects from the recorded proxy. The next exchange repeats the request at the new URL.
            if !(300..400).contains(&expected) {
                self.exchange(exchange, u16::try_from(expected)?).await?;
            }
        }
        Ok(())
    }

    async fn exchange(&mut self, exchange: &Value, expected: u16) -> Result<()> {
        let request = &exchange["request"];
        let header = |name: &str| request["headers"][name].as_str().map(|value| self.substitute(value));
        let cookie = header("cookie");
        let token = header("authorization").map(|value| value.trim_start_matches("Bearer ").to_owned());
        let text = |name: &str| request[name].as_str().unwrap_or_default();
        let path = text("path");
        let body = match path {
            "/kbs/v0/attest" => self.attestation(text("body"))?,
            _ => text("body").to_owned(),
        };
        let answer = self.wire.send(text("method"), path, cookie.as_deref(), token.as_deref(), body).await?;
        let better = INTENDED_DIFFERENCES.iter().find(|(name, status, ..)| *name == self.name && *status == expected);
        let expected = better.map_or(expected, |(_, _, status, _)| *status);
        if answer.status != expected {
            return Err(
                format!("{}: {path}: {} instead of {expected}: {}", self.name, answer.status, answer.body).into()
            );
        }
        if answer.status != 200 {
            let is_error = answer.body["type"].is_string() && answer.body["detail"].is_string();
            assert!(is_error, "{}: the client cannot read {}", self.name, answer.body);
            return Ok(());
        }
        let recorded: Value = serde_json::from_str(exchange["response"]["body"].as_str().unwrap_or_default())?;
        for name in ["nonce", "token"] {
            if let (Some(theirs), Some(ours)) = (recorded[name].as_str(), answer.body[name].as_str()) {
                self.given.insert(theirs.to_owned(), ours.to_owned());
            }
        }
        let theirs = exchange["response"]["headers"]["set-cookie"].as_str().and_then(|value| value.split(';').next());
        if let (Some(theirs), Some(ours)) = (theirs, &answer.cookie) {
            assert_eq!(theirs.len(), ours.len(), "{}: {ours}", self.name);
            self.given.insert(theirs.to_owned(), ours.clone());
        }
        if let Some(resource) = path.strip_prefix("/kbs/v0/resource/") {
            let content = &self.recording["resources"][resource];
            self.opened.push(json!({ "jwe": answer.body, "key": self.key, "content": content }));
        }
        Ok(())
    }

    /// Replaces the recorded server's values in `value` with the values that the node issued.
    fn substitute(&self, value: &str) -> String {
        self.given.iter().fold(value.to_owned(), |value, (theirs, ours)| value.replace(theirs, ours))
    }

    /// Rebinds a recorded attestation request to the node's nonce. Evidence that was invalid in the recording stays
    /// invalid.
    fn attestation(&mut self, body: &str) -> Result<String> {
        let recorded: Value = serde_json::from_str(body)?;
        let pointer = "/tee-evidence/primary_evidence/report_data";
        let was_bound = recorded.pointer(pointer) == Some(&STANDARD.encode(binding_digest(&recorded)).into());
        let mut sent: Value = serde_json::from_str(&self.substitute(body))?;
        if was_bound {
            let again = STANDARD.encode(binding_digest(&sent));
            *sent.pointer_mut(pointer).ok_or("no report data")? = again.into();
        }
        self.key = self.private_key(&recorded["runtime-data"]["tee-pubkey"])?;
        Ok(sent.to_string())
    }

    /// Returns the recorded private session key that matches a public JWK.
    fn private_key(&self, public: &Value) -> Result<Option<String>> {
        let keys = self.recording["session_keys"].as_array().into_iter().flatten();
        let mut keys = keys.filter_map(Value::as_str).map(str::to_owned);
        if public["kty"] == "RSA" {
            return Ok(keys.next());
        }
        let x = base64::engine::general_purpose::URL_SAFE_NO_PAD.decode(public["x"].as_str().ok_or("no x")?)?;
        let is_its =
            |pem: &String| crypto::SigningKey::from_pem(pem).is_ok_and(|key| key.public().point()[1..].starts_with(&x));
        Ok(keys.find(is_its))
    }
}

/// Loads all recorded KBS exchanges from `$CGS_SAMPLES/key-broker`, keyed by file name without the extension.
fn recordings() -> Result<BTreeMap<String, Value>> {
    let mut found = BTreeMap::new();
    let folder = outside_samples::path("key-broker");
    for entry in std::fs::read_dir(&folder)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "json") {
            let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            found.insert(name, serde_json::from_slice(&std::fs::read(path)?)?);
        }
    }
    Ok(found)
}

async fn play(node: &Node, recordings: &BTreeMap<String, Value>, refused: bool) -> Result<Vec<Value>> {
    let wire = KbsClient::for_node(node)?;
    let mut opened = Vec::new();
    for (name, recording) in recordings {
        if REFUSED.contains(&name.as_str()) != refused {
            continue;
        }
        let mut player = Player { name, recording, wire: &wire, given: BTreeMap::new(), key: None, opened: Vec::new() };
        player.play().await?;
        opened.append(&mut player.opened);
    }
    Ok(opened)
}

#[tokio::test]
#[ignore = "needs $CGS_SAMPLES/key-broker"]
async fn responses_match_recordings_except_intended_differences() -> Result<()> {
    let recordings = recordings()?;
    let (directory, node, consortium) = open_service("pods-recorded").await?;
    // Initially, the policy admits only a different kind of clean room.
    CleanRoom::genuine()?.admit(&consortium, &node, "default").await?;
    let member = node.api(Some(consortium.first()))?;
    for (name, content) in recordings["resource-pod"]["resources"].as_object().ok_or("no resources")? {
        let content = STANDARD.decode(content.as_str().ok_or("no content")?)?;
        let path = format!("/kbs/v0/resource/{name}");
        member.send(reqwest::Method::POST, &path, "application/octet-stream", content).await?.expect_status(200)?;
    }
    play(&node, &recordings, true).await?;
    let policy = json!({"contractId": "default", "type": "add", "policyType": "sample", "claims": {"sample-svn": "1"}});
    consortium.pass(&node.api(None)?, &[action("set_clean_room_policy", &policy)]).await?;
    let opened = play(&node, &recordings, false).await?;
    assert!(opened.len() >= 8, "{}", opened.len());
    decrypt_responses(&directory, &opened)
}

/// Decrypts the node's JWE responses twice: in the same way as the Confidential Containers client, and with the npm
/// package `jose`.
pub fn decrypt_responses(directory: &Path, answers: &[Value]) -> Result<()> {
    let file = directory.join("answers.json");
    std::fs::write(&file, json!(answers).to_string())?;
    run(Command::new(python()).arg(repository().join("tests/interop/open_jwe.py")).arg(&file))?
        .expect_success("open_jwe.py")?;
    let jose = install_jose()?;
    let script = repository().join("tests/interop/open_jwe.mjs");
    run(Command::new("node").arg(script).arg(jose).arg(&file))?.expect_success("open_jwe.mjs")?;
    Ok(())
}

/// Installs the `jose` npm package under `target/`, unless it is already there.
fn install_jose() -> Result<std::path::PathBuf> {
    let folder = python()
        .ancestors()
        .find(|folder| folder.ends_with("target"))
        .map_or_else(|| repository().join("target"), Path::to_path_buf)
        .join("jose");
    let package = folder.join("node_modules/jose");
    if !package.exists() {
        let folder = folder.display().to_string();
        let install = ["install", "--prefix", &folder, "--no-save", "--no-audit", "--no-fund", JOSE];
        run(Command::new("npm").args(install))?.expect_success("npm install")?;
    }
    Ok(package)
}
