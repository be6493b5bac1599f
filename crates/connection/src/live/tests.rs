use std::{
    cell::{Cell, RefCell},
    rc::Rc,
};

use tokio::task::{LocalSet, spawn_local};

use super::*;

const ATTEMPT_DURATION: Duration = Duration::from_millis(20);

fn unreachable_error() -> ClientError {
    ClientError::Unreachable { url: "https://service".into(), why: "silence".into() }
}

/// Runs ten concurrent callers, and returns their results and the number of attempts made.
async fn run_ten_callers(outcome: impl Fn() -> Result<u8> + 'static) -> (Vec<Result<u8>>, u32) {
    let turn = SingleFlight::default();
    let ready = RefCell::new(None);
    let attempts = Cell::new(0);
    let shared = Rc::new((turn, ready, attempts, outcome));
    let all = LocalSet::new();
    let waiting = all.run_until(async {
        let one = |_| {
            let shared = shared.clone();
            spawn_local(async move {
                let (turn, ready, attempts, outcome) = &*shared;
                let attempt = async {
                    attempts.set(attempts.get() + 1);
                    tokio::time::sleep(ATTEMPT_DURATION).await;
                    let outcome = outcome()?;
                    ready.replace(Some(outcome));
                    Ok(outcome)
                };
                turn.run(|| Ok(*ready.borrow()), attempt).await
            })
        };
        let mut got = Vec::new();
        for task in (0..10).map(one).collect::<Vec<_>>() {
            got.push(task.await.unwrap());
        }
        got
    });
    (waiting.await, shared.2.get())
}

#[tokio::test]
async fn concurrent_callers_share_one_failed_attempt() {
    let (got, attempts) = run_ten_callers(|| Err(unreachable_error())).await;
    assert_eq!(attempts, 1);
    for error in got {
        let error = error.unwrap_err();
        assert!(matches!(error, ClientError::Unreachable { .. }), "{error}");
        assert!(error.to_string().contains("silence"), "{error}");
    }
}

#[tokio::test]
async fn concurrent_callers_share_success_but_not_fast_errors() {
    let (got, attempts) = run_ten_callers(|| Ok(7)).await;
    assert!(got.iter().all(|got| matches!(got, Ok(7))), "{got:?}");
    assert_eq!(attempts, 1);
    let (got, attempts) = run_ten_callers(|| Err(ClientError::NoIdentity)).await;
    assert!(got.iter().all(Result::is_err));
    assert_eq!(attempts, 10);
}

#[tokio::test]
async fn concurrent_callers_share_one_hardware_token_timeout() {
    let untouched = || signer::SignerError::Unreachable { key: "card".into(), why: "nobody has touched it".into() };
    let (got, attempts) = run_ten_callers(move || Err(untouched().into())).await;
    assert!(got.iter().all(|got| matches!(got, Err(ClientError::Signer(_)))), "{got:?}");
    assert_eq!(attempts, 1);
}

#[tokio::test]
async fn later_caller_starts_new_attempt() {
    let turn = SingleFlight::default();
    let silent = async { Err::<u8, _>(unreachable_error()) };
    assert!(turn.run(|| Ok(None), silent).await.is_err());
    let answered = async { Ok::<_, ClientError>(1) };
    assert_eq!(turn.run(|| Ok(None), answered).await.unwrap(), 1);
}

/// A mock source whose service reports a changed certificate on every check.
struct ChangingCertificateSource;

impl ServiceSource for ChangingCertificateSource {
    type Service = Connection;
    type Error = ClientError;

    async fn open(&self, _: Option<Arc<Connection>>) -> Result<Connection> {
        let key = crypto::SigningKey::generate(crypto::Curve::P256)?;
        let validity = crypto::issue::Validity { from: 1_700_000_000, days: 9 };
        let certificate = crypto::issue::self_signed(&key, "service", &[], validity)?;
        Connection::new("https://service.example", certificate, None)
    }

    async fn keep_pin(&self, _: &Connection) -> Result<()> {
        tokio::time::sleep(ATTEMPT_DURATION).await;
        Err(ClientError::ServiceChanged { url: "https://service.example".into(), why: "another certificate".into() })
    }
}

#[tokio::test]
async fn waiting_request_uses_new_service_after_certificate_change() {
    let live = LiveService::new(ChangingCertificateSource);
    let answered = |service: Arc<Connection>| async move {
        let detector = service.connection().rollback_detector();
        detector.record(kv::TxId::new(2, 1), Some(kv::TxId::new(2, 9)));
        Ok(Answer::new(200, ""))
    };
    let waiting = async {
        tokio::time::sleep(ATTEMPT_DURATION / 4).await;
        live.service().await
    };
    let (first, waiting) = tokio::join!(live.send(false, answered), waiting);
    assert!(matches!(first, Err(ClientError::OutcomeUnknown { .. })), "{first:?}");
    assert!(!waiting.unwrap().connection().is_doubtful());
}

#[test]
fn only_idempotent_requests_retry_after_unknown_outcome() {
    let answer = |status, code: &str| Answer {
        custody: Default::default(),
        status,
        tx_id: None,
        retry_after: None,
        body: format!(r#"{{"error":{{"code":"{code}","message":""}}}}"#).into(),
    };
    for (status, code, once, repeatable) in [
        (503, "TooManyRequests", true, true),
        (503, "TransactionReplicationFailed", false, true),
        (500, "InternalError", false, false),
        (200, "", false, false),
    ] {
        let answer = answer(status, code);
        assert_eq!((is_busy(&answer, false), is_busy(&answer, true)), (once, repeatable), "{code}");
    }
}
