//! Tests for JSON and COSE receipts, and for the ledger entries that they cover.

use application::statements::PUBLISHERS;
use attestation::simulated::{Publisher, Release};
use ledger::receipt::{Receipt, cose_components, verify_cose_receipt};

use super::*;

async fn fetch_bytes(world: &World, path: &str, member: bool) -> (Option<String>, Bytes) {
    let certificate = member.then(|| ClientCertificate::from_der(world.member.der()).unwrap());
    let peer = Arc::new(Peer { certificate, interface: world.interface.clone() });
    let method = Method::GET;
    let uri = path.parse().unwrap();
    let request = HttpRequest { method, uri, headers: HeaderMap::new(), body: Bytes::new(), peer };
    let (parts, body) = world.dispatcher.answer(request).await.into_parts();
    let kind = parts.headers.get("content-type").map(|kind| kind.to_str().unwrap().to_owned());
    (kind, body.collect().await.unwrap().to_bytes())
}

#[tokio::test]
async fn cose_receipt_is_public_and_entry_is_served_to_members() {
    let world = world().await;
    for actor in ["node", "gov"] {
        let (kind, receipt) = fetch_bytes(&world, &format!("/{actor}/receipt/cose?transaction_id=2.1"), false).await;
        assert_eq!(kind.as_deref(), Some("application/cose"));
        let verified = verify_cose_receipt(&receipt, &world.service).unwrap();
        let json = world.request("GET", "/node/receipt?transaction_id=2.1").await.body;
        let json: Receipt = serde_json::from_value(json).unwrap();
        assert_eq!((verified.tx_id, json.components().unwrap()), (TxId::new(2, 1), cose_components(&receipt).ok()));

        // Ledger entries are served even before the service opens, so that members can verify its genesis transaction.
        let (kind, entry) = fetch_bytes(&world, "/app/receipt/entry?transaction_id=2.1", true).await;
        assert_eq!(kind.as_deref(), Some("application/octet-stream"));
        let read = cose_components(&receipt).unwrap();
        let read = read.read_entry(&entry).unwrap();
        assert!(read.public.map(tables::SERVICE_INFO).is_some());
    }
    // The receipt of a signature transaction is the signature itself, as in CCF.
    let (_, signature) = fetch_bytes(&world, "/node/receipt/cose?transaction_id=2.2", false).await;
    crypto::cose::Sign1::from_bytes(&signature).unwrap();
    assert!(cose_components(&signature).is_err());
}

#[tokio::test]
async fn missing_receipts_return_specific_errors() {
    let world = world().await;
    assert_eq!(world.request("GET", "/app/receipt/entry?transaction_id=2.1").await.status, 401);
    for path in ["/node/receipt/cose", "/app/receipt/entry"] {
        assert_eq!(world.request_as_member("GET", path, "").await.code(), "TransactionInvalid", "{path}");
        let unknown = world.request_as_member("GET", &format!("{path}?transaction_id=2.99"), "").await;
        assert_eq!((unknown.status, unknown.code()), (404, "TransactionPendingOrUnknown"), "{path}");
    }
    let write = |tx: &mut Tx| {
        tx.put("secrets", "key", "value");
        Ok(Output::empty())
    };
    let private = world.dispatcher.context.service.write(write).await.unwrap().tx_id;
    let reply = world.request_as_member("GET", &format!("/app/receipt/entry?transaction_id={private}"), "").await;
    assert_eq!((reply.status, reply.code()), (403, "PrivateTransaction"));
    assert!(reply.body["error"]["message"].as_str().unwrap().contains(&private.to_string()));
    assert_eq!(world.request("GET", &format!("/node/receipt?transaction_id={private}")).await.status, 200);
}

/// Registration is limited because anyone can submit an admitted publisher's statements, and each statement stays in
/// the ledger.
#[tokio::test]
async fn statement_registration_is_limited_per_publisher() {
    let world = world().await;
    world.open().await;
    let publisher = Publisher::new(now()).unwrap();
    let admit = |tx: &mut Tx| {
        tx.put(PUBLISHERS, publisher.issuer(), r#"{"subjects":[]}"#);
        Ok(Output::empty())
    };
    world.dispatcher.context.service.write(admit).await.unwrap();
    let sign = |svn: u64| {
        let release = Release { feed: "helio/room", svn, digest: &[7; 32] };
        publisher.sign(release).unwrap()
    };
    let register = |statement: Vec<u8>, by_member: bool| {
        let headers =
            HeaderMap::from_iter([(http::header::CONTENT_TYPE, HeaderValue::from_static("application/cose"))]);
        world.send("POST", "/app/entries", headers, statement, by_member)
    };
    let first = sign(0);
    let mut count = 0;
    let refused = loop {
        let statement = if count == 0 { first.clone() } else { sign(count) };
        let reply = register(statement, false).await;
        if reply.status != 303 {
            break reply;
        }
        count += 1;
    };
    assert!((100..200).contains(&count), "{count}");
    assert_eq!((refused.status, refused.code()), (503, "TooManyRequests"));
    assert_eq!(refused.header("retry-after"), Some("1"));
    assert_eq!(register(first, false).await.status, 303, "it is registered already");
    world.activate().await;
    assert_eq!(register(sign(count), true).await.status, 303);
}
