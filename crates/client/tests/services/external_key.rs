//! Tests for members whose signing key is in a slow external device.

use std::{
    sync::Arc,
    thread,
    time::{Duration, Instant},
};

use client::{ClientError, Connection, Identity};
use crypto::{Certificate, Curve, PublicKey, SigningKey, cose::Sign1, issue::self_signed};
use signer::{ExternalKey, SignerError};
use test_support::service::{CannedResponses, Keys, MockServer, validity};

const DELAY: Duration = Duration::from_millis(400);

/// A mock external key that signs after a delay, or fails after the delay if `broken` is set.
#[derive(Debug)]
struct SlowKey {
    key: SigningKey,
    broken: bool,
}

impl ExternalKey for SlowKey {
    fn public(&self) -> &PublicKey {
        self.key.public()
    }

    fn sign(&self, message: &[u8]) -> signer::Result<Vec<u8>> {
        thread::sleep(DELAY);
        if self.broken {
            return Err(SignerError::Unreachable { key: "the token".into(), why: "it was unplugged".into() });
        }
        Ok(self.key.sign(message).unwrap())
    }
}

fn member(curve: Curve, broken: bool) -> (Certificate, Identity) {
    let key = SigningKey::generate(curve).unwrap();
    let certificate = self_signed(&key, "member", &[], validity()).unwrap();
    let identity = Identity::with_external_key(certificate.clone(), Arc::new(SlowKey { key, broken })).unwrap();
    (certificate, identity)
}

fn responses() -> CannedResponses {
    [("/x".into(), ("200 OK", "", "{}".into()))].into()
}

/// Runs `work` and counts how often a timer on the same thread fires in the meantime.
async fn count_ticks<T>(work: impl Future<Output = T>) -> (T, u32) {
    let mut count = 0;
    let mut work = std::pin::pin!(work);
    loop {
        tokio::select! {
            done = &mut work => return (done, count),
            () = tokio::time::sleep(DELAY / 20) => count += 1,
        }
    }
}

#[tokio::test(flavor = "current_thread")]
async fn slow_key_authenticates_tls_without_blocking_runtime() {
    let keys = Keys::generate();
    for curve in [Curve::P256, Curve::P384, Curve::P521] {
        let (certificate, identity) = member(curve, false);
        // The server and client share one thread, so a handshake that blocked the thread would never complete.
        let server = MockServer::for_member(&keys, responses(), &certificate).await;
        let connection = Connection::new(&server.url, keys.service.clone(), Some(identity)).unwrap();
        let (answer, ticks) = count_ticks(connection.get("/x")).await;
        assert_eq!(answer.unwrap().status, 200, "{curve:?}");
        assert!(ticks >= 2, "the timer fired {ticks} times");
    }
}

#[tokio::test(flavor = "current_thread")]
async fn slow_key_signs_requests_without_blocking_runtime() {
    let (certificate, identity) = member(Curve::P384, false);
    let (message, ticks) = count_ticks(identity.sign_request("ballot", Some("p"), b"{}")).await;
    let message = Sign1::from_bytes(&message.unwrap()).unwrap();
    message.verify(&certificate.public_key().unwrap()).unwrap();
    assert_eq!(message.text_header("ccf.gov.msg.proposal_id"), Some("p"));
    assert!(ticks >= 2, "the timer fired {ticks} times");
}

#[tokio::test]
async fn signer_error_is_returned_from_request() {
    let keys = Keys::generate();
    let (certificate, identity) = member(Curve::P384, true);
    let server = MockServer::for_member(&keys, responses(), &certificate).await;
    let connection = Connection::new(&server.url, keys.service.clone(), Some(identity)).unwrap();
    let started = Instant::now();
    let error = connection.get("/x").await.unwrap_err();
    assert!(matches!(error, ClientError::Signer(_)), "{error:?}");
    assert_eq!(error.to_string(), "the token did not respond: it was unplugged");
    assert!(started.elapsed() < 30 * DELAY);
    assert!(server.take_requested_paths().is_empty());
}

#[test]
fn external_key_must_match_certificate() {
    let (certificate, _) = member(Curve::P384, false);
    let key = SigningKey::generate(Curve::P384).unwrap();
    assert!(Identity::with_external_key(certificate, Arc::new(SlowKey { key, broken: false })).is_err());
}
