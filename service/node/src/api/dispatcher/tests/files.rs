//! Tests for ledger file downloads.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use ledger::chunk::{ChunkName, ChunkReader};

use super::*;

impl World {
    /// Sends a request as a member and returns the response status, headers and body.
    async fn fetch(&self, method: &str, path: &str, header: Option<(&'static str, &str)>) -> (u16, HeaderMap, Bytes) {
        let headers = header.map(|(name, value)| (name.parse().unwrap(), HeaderValue::from_str(value).unwrap()));
        let certificate = Some(ClientCertificate::from_der(self.member.der()).unwrap());
        let request = HttpRequest {
            method: method.parse().unwrap(),
            uri: path.parse().unwrap(),
            headers: headers.into_iter().collect(),
            body: Bytes::new(),
            peer: Arc::new(Peer { certificate, interface: self.interface.clone() }),
        };
        let (parts, body) = self.dispatcher.answer(request).await.into_parts();
        (parts.status.as_u16(), parts.headers, body.collect().await.unwrap().to_bytes())
    }

    /// Returns the download path of the ledger chunk that is still being written.
    async fn open_chunk_path(&self) -> String {
        let path = "/node/ledger_chunk?since=1&include_committed_prefix=true";
        let (status, headers, _) = self.fetch("GET", path, None).await;
        assert_eq!((status, &headers["cache-control"]), (307, &HeaderValue::from_static("no-store")));
        let location = headers["location"].to_str().unwrap();
        location.strip_prefix("https://127.0.0.1:8080").unwrap().to_owned()
    }
}

#[tokio::test]
async fn members_can_read_committed_prefix_of_open_chunk() {
    let world = world().await;
    let last = world.dispatcher.context.service.last_signature();
    let path = world.open_chunk_path().await;
    assert_eq!(path, format!("/node/ledger_chunk/committed_prefix/ledger_1-{last}.committed_prefix"));
    let (status, headers, whole) = world.fetch("GET", &path, None).await;
    assert_eq!((status, headers["content-length"].to_str().unwrap()), (200, whole.len().to_string().as_str()));
    assert_eq!(headers["x-ms-ccf-ledger-chunk-name"], path.rsplit_once('/').unwrap().1);
    let mut reader = ChunkReader::open(ChunkName::open(1), std::io::Cursor::new(&whole)).unwrap();
    let mut read = 0;
    while reader.next_entry().unwrap().is_some() {
        read += 1;
    }
    assert_eq!(read, last);
    // The download path of a committed prefix returns the same transactions even after the ledger chunk has grown.
    world.open().await;
    assert_eq!(world.fetch("GET", &path, None).await.2, whole);
    let later = path.replace(&format!("-{last}."), "-999999.");
    assert_eq!(world.fetch("GET", &later, None).await.0, 404, "not committed");
    assert_eq!(world.request_as_member("GET", "/node/ledger_chunk?since=1", "").await.code(), "ResourceNotFound");
}

#[tokio::test]
async fn downloads_can_be_resumed_and_compared() {
    let world = world().await;
    let path = world.open_chunk_path().await;
    let (_, headers, whole) = world.fetch("HEAD", &path, None).await;
    let length: usize = headers["content-length"].to_str().unwrap().parse().unwrap();
    assert!(length > 100 && whole.is_empty());
    let (_, _, whole) = world.fetch("GET", &path, None).await;
    let (status, headers, rest) = world.fetch("GET", &path, Some(("range", "bytes=100-"))).await;
    assert_eq!((status, &rest[..]), (206, &whole[100..]));
    assert_eq!(headers["content-range"], format!("bytes 100-{}/{length}", length - 1));
    let (status, headers, _) = world.fetch("GET", &path, Some(("range", "bytes=100-99"))).await;
    assert_eq!((status, headers.get("content-range")), (400, None));
    let (_, headers, _) = world.fetch("HEAD", &path, Some(("want-repr-digest", "sha-256=1"))).await;
    let digest = headers["repr-digest"].to_str().unwrap().to_owned();
    let (status, _, body) = world.fetch("GET", &path, Some(("if-none-match", &format!("\"{digest}\"")))).await;
    assert_eq!((status, body.len()), (304, 0));
}

/// CCF renamed the ledger chunk paths in version 7.0.
#[tokio::test]
async fn ledger_chunks_are_served_under_both_path_spellings() {
    let world = world().await;
    for path in ["ledger_chunk", "ledger-chunk"] {
        let find = format!("/node/{path}?since=1&include_committed_prefix=true");
        let (_, headers, _) = world.fetch("GET", &find, None).await;
        let location = headers["location"].to_str().unwrap().strip_prefix("https://127.0.0.1:8080").unwrap().to_owned();
        assert!(location.starts_with(&format!("/node/{path}/committed_prefix/")), "{location}");
        assert_eq!(world.fetch("GET", &location, None).await.0, 200);
    }
}

#[tokio::test]
async fn download_etag_is_sha256_of_body() {
    let world = world().await;
    let path = world.open_chunk_path().await;
    for range in [None, Some(("range", "bytes=0-99"))] {
        let (_, headers, body) = world.fetch("GET", &path, range).await;
        let digest = BASE64_STANDARD.encode(crypto::sha256(&body));
        assert_eq!(headers["etag"], format!("\"sha-256=:{digest}:\""));
    }
}

#[tokio::test]
async fn ledger_files_require_membership() {
    let world = world().await;
    for method in ["GET", "HEAD"] {
        for path in [
            "/node/snapshot",
            "/node/snapshot/snapshot_1_2.committed",
            "/node/ledger_chunk?since=1",
            "/node/ledger_chunk/ledger_1-2.committed",
            "/node/ledger_chunk/committed_prefix/ledger_1-2.committed_prefix",
        ] {
            let refused = world.request(method, path).await;
            assert_eq!((refused.status, refused.code()), (401, "InvalidAuthenticationInfo"), "{method} {path}");
        }
    }
    let none = world.request_as_member("GET", "/node/snapshot?since=5", "").await;
    assert_eq!(none.body["error"]["message"], "This node has no committed snapshots since 5");
    let none = world.request_as_member("GET", "/node/snapshot/..%2Fledger%2Fledger_1", "").await;
    assert_eq!((none.status, none.code()), (404, "ResourceNotFound"));
}

#[tokio::test]
async fn large_files_are_sent_in_chunks() {
    let world = world().await;
    let content: Vec<u8> = (0u32..250_000).flat_map(u32::to_le_bytes).collect();
    let name = "ledger_8000-9000.committed";
    let file = world.dispatcher.context.service.node().config.ledger.directory.join(name);
    std::fs::write(&file, &content).unwrap();
    let path = format!("/node/ledger_chunk/{name}");
    let (status, _, whole) = world.fetch("GET", &path, None).await;
    assert!(status == 200 && whole == content, "{status}, {} bytes", whole.len());
    let (status, headers, part) = world.fetch("GET", &path, Some(("range", "bytes=300000-900000"))).await;
    assert!(status == 206 && part == content[300_000..=900_000], "{status}, {} bytes", part.len());
    assert_eq!(headers["content-length"], "600001");
    std::fs::write(&file, "").unwrap();
    let (status, _, body) = world.fetch("GET", &path, None).await;
    assert!(status == 500 && !String::from_utf8_lossy(&body).contains("/tmp"), "a damaged file names no path");
    std::fs::remove_file(&file).unwrap();
    assert_eq!(world.fetch("GET", &path, None).await.0, 404);
}
