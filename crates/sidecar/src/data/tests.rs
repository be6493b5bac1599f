mod lengths;
mod stored;

use std::{
    fs::{self, File},
    io::Write as _,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use axum::{
    Router,
    body::{Body, Bytes},
    extract::{Request, State},
    http::{HeaderMap, StatusCode, header},
    response::{IntoResponse as _, Response},
};
use crypto::{
    age::Encryptor,
    dataset::{DataLabel, InputVersion},
};
use futures_util::StreamExt as _;
use tempfile::TempDir;
use tokio::net::TcpListener;

use super::*;

#[test]
fn data_key_parses_from_key_file_or_base64() {
    let key = Identity::generate().unwrap();
    let file = key.to_key_file().unwrap();
    for secret in [file.to_string(), BASE64_STANDARD.encode(&*file), BASE64_STANDARD.encode(&*file) + "\n"] {
        assert_eq!(data_keys(&secret).unwrap()[0].recipient(), key.recipient());
    }
    for other in ["hunter2", "", "aHVudGVyMg=="] {
        let said = data_keys(other).unwrap_err().to_string();
        assert!(said.contains("not an age key") && !said.contains("unter"), "{said}");
    }
    assert_eq!(code(data_keys("cgs-key: {}\n")), "GrantNeedsKeyService");
}

/// A temporary directory of files that are all encrypted to one key.
struct Store {
    folder: TempDir,
    key: Identity,
}

impl Store {
    fn new() -> Self {
        Self { folder: tempfile::tempdir().unwrap(), key: Identity::generate().unwrap() }
    }

    /// Encrypts `data` into the directory, with a label.
    fn put(&self, name: &str, number: u64, data: &[u8]) -> PathBuf {
        let label = DataLabel::new(name, number);
        let mut file = Encryptor::labelled(&[self.key.recipient()], &label.to_bytes(), Vec::new()).unwrap();
        file.write_all(data).unwrap();
        let path = self.folder.path().join(format!("{name}.age"));
        fs::write(&path, file.finish().unwrap()).unwrap();
        path
    }

    /// Returns the secret value that grants access to `files`.
    fn grant(&self, files: &GrantedFiles) -> String {
        DataGrant::write(&self.key.to_key_file().unwrap(), files).to_string()
    }
}

async fn open(secret: &str, found: CandidateFiles) -> Result<OpenData> {
    open_version(secret, found, None).await
}

async fn read(secret: &str, files: &[&Path]) -> Result<Vec<u8>> {
    read_version(secret, files, None).await
}

async fn read_version(secret: &str, files: &[&Path], version: Option<&str>) -> Result<Vec<u8>> {
    let version = version.map(RequestedVersion::parse).transpose()?;
    let found = CandidateFiles {
        files: files.iter().map(|file| EncryptedFile::Local(file.to_path_buf())).collect(),
        has_exact: files.len() == 1,
    };
    let mut data = open_version(secret, found, version.as_ref()).await?;
    let mut whole = Vec::new();
    data.read_to_end(&mut whole).map_err(|why| read_error("the file", &why))?;
    Ok(whole)
}

/// Returns the machine-readable code of an input error, or an empty string otherwise.
fn code<T>(outcome: Result<T>) -> &'static str {
    match outcome {
        Err(SidecarError::Input { code, .. }) => code,
        _ => "",
    }
}

#[tokio::test]
async fn only_granted_version_is_opened() {
    let store = Store::new();
    let adults = store.put("adults", 10, b"adults");
    let children = store.put("children", 11, b"children");
    let version = DataVersion::of(File::open(&adults).unwrap(), fs::metadata(&adults).unwrap().len()).unwrap();
    let only = store.grant(&GrantedFiles::Only(Arc::new(version)));
    let since = store.grant(&GrantedFiles::Since { first: DataLabel::new("adults", 10), is_asked: false });
    for secret in [&only, &since, &store.grant(&GrantedFiles::Any)] {
        assert_eq!(read(secret, &[&adults]).await.unwrap(), b"adults");
    }
    // The storage provider swaps the two files.
    let away = store.folder.path().join("away");
    fs::rename(&adults, &away).unwrap();
    fs::rename(&children, &adults).unwrap();
    for secret in [&only, &since] {
        assert_eq!(code(read(secret, &[&adults]).await), "DataExchanged");
    }
    assert_eq!(read(&store.grant(&GrantedFiles::Any), &[&adults]).await.unwrap(), b"children");
}

#[tokio::test]
async fn requested_version_opens_only_the_file_that_was_granted_last() {
    let store = Store::new();
    let granted = store.put("adults.1", 10, b"granted");
    let later = store.put("adults.2", 11, b"altered");
    let version = DataVersion::of(File::open(&granted).unwrap(), fs::metadata(&granted).unwrap().len()).unwrap();
    let input = InputVersion { version: Arc::new(version), format: "csv".into() };
    let since = GrantedFiles::Since { first: DataLabel::new("adults", 10), is_asked: true };
    let with_input = |files: &GrantedFiles| Grant::with_input(&store.grant(files), files, &input).unwrap();
    let root = input.root();
    for secret in [with_input(&since), with_input(&GrantedFiles::Only(input.version.clone()))] {
        for version in [root.as_str(), "granted"] {
            let found = read_version(&secret, &[&later, &granted], Some(version)).await;
            assert_eq!(found.unwrap(), b"granted");
            assert_eq!(code(read_version(&secret, &[&later], Some(version)).await), "DataExchanged");
        }
        let other = read_version(&secret, &[&granted], Some(&"0".repeat(64))).await;
        assert_eq!(code(other), "DataVersionNotGranted");
        assert_eq!(code(read_version(&secret, &[&granted], Some("")).await), "InvalidInput");
    }
    assert_eq!(read(&with_input(&since), &[&later]).await.unwrap(), b"altered");
    let unversioned = read_version(&store.grant(&since), &[&granted], Some("granted")).await;
    assert_eq!(code(unversioned), "DataVersionNotGranted");
    assert!(data_keys(&with_input(&GrantedFiles::Any)).is_ok());
    assert!(Grant::with_input(&"#".repeat(25_500), &since, &input).is_none());
}

#[tokio::test]
async fn outdated_files_are_all_named_with_advice() {
    let earlier = Store::new();
    let files = [earlier.put("one", 1, b"a"), earlier.put("two", 2, b"b")];
    let grant = Store::new().grant(&GrantedFiles::Any);
    for count in [1, 2] {
        let given: Vec<&Path> = files.iter().take(count).map(PathBuf::as_path).collect();
        let why = read(&grant, &given).await.unwrap_err().to_string();
        assert!(why.contains(ASK_FOR_LATEST), "{why}");
        assert!(given.iter().all(|file| why.contains(file.to_str().unwrap())), "{why}");
    }
}

#[tokio::test]
async fn damaged_file_is_reported_as_damaged() {
    let store = Store::new();
    let file = store.put("t", 1, &vec![7; 300_000]);
    let secret = store.grant(&GrantedFiles::Any);
    let whole = fs::read(&file).unwrap();
    fs::write(&file, &whole[..150_000]).unwrap();
    assert_eq!(code(read(&secret, &[&file]).await), "DataDamaged");
    let mut changed = whole.clone();
    changed[150_000] ^= 1;
    fs::write(&file, changed).unwrap();
    assert_eq!(code(read(&secret, &[&file]).await), "DataDamaged");
    fs::write(&file, "other").unwrap();
    assert_eq!(code(read(&secret, &[&file]).await), "DataInvalid");
    assert_eq!(code(read(&secret, &[&store.folder.path().join("none")]).await), "DataNotFound");
}

#[tokio::test]
async fn key_selects_between_same_named_files_of_two_parties() {
    let [ada, birch] = [(); 2].map(|()| Store::new());
    let files = [ada.put("people.a", 1, b"ada"), birch.put("people.b", 1, b"birch")];
    let files = files.each_ref().map(PathBuf::as_path);
    assert_eq!(read(&ada.grant(&GrantedFiles::Any), &files).await.unwrap(), b"ada");
    assert_eq!(read(&birch.grant(&GrantedFiles::Any), &files).await.unwrap(), b"birch");
    let second = ada.put("people.c", 1, b"ada too");
    let why = read(&ada.grant(&GrantedFiles::Any), &[files[0], &second]).await.unwrap_err();
    assert!(why.to_string().contains("?file="), "{why}");
}

// Files in HTTP storage.

/// A mock storage server. It supports `Range` requests with 206 and `Content-Range`, ETags, and 412 for a mismatched
/// `If-Match` (RFC 9110, sections 13.1.1 and 14).
///
/// Like Azure Blob Storage for anonymous requests, it ignores a range that has no end. It can be configured to cut each
/// transfer short, or to ignore all ranges, which servers are allowed to do.
#[derive(Default)]
struct MockStorage {
    folder: PathBuf,
    ends_early: AtomicBool,
    has_no_parts: AtomicBool,
    requests: AtomicUsize,
}

async fn serve(State(shop): State<Arc<MockStorage>>, request: Request) -> Response {
    shop.requests.fetch_add(1, Relaxed);
    if request.uri().query() != Some("sig=hunter2") {
        return StatusCode::FORBIDDEN.into_response();
    }
    let Ok(file) = fs::read(shop.folder.join(request.uri().path().trim_start_matches("/claims/"))) else {
        return StatusCode::NOT_FOUND.into_response();
    };
    let tag = format!("\"{}\"", hex::encode(crypto::sha256(&file)));
    let headers = request.headers();
    let given = |name: header::HeaderName| headers.get(name).and_then(|value| value.to_str().ok());
    if given(header::IF_MATCH).is_some_and(|wanted| wanted != tag) {
        return StatusCode::PRECONDITION_FAILED.into_response();
    }
    let asked = given(header::RANGE).filter(|range| !range.ends_with('-') && !shop.has_no_parts.load(Relaxed));
    let Some(asked) = asked else {
        return ([(header::ETAG, tag)], file).into_response();
    };
    let (first, last) = asked.trim_start_matches("bytes=").split_once('-').unwrap();
    let first: usize = first.parse().unwrap();
    let end = (last.parse::<usize>().unwrap() + 1).min(file.len());
    let part = Bytes::copy_from_slice(&file[first..end]);
    let mut answer = HeaderMap::new();
    answer.insert(header::ETAG, tag.parse().unwrap());
    let range = format!("bytes {first}-{}/{}", end - 1, file.len());
    answer.insert(header::CONTENT_RANGE, range.parse().unwrap());
    answer.insert(header::CONTENT_LENGTH, part.len().into());
    let body = if shop.ends_early.load(Relaxed) && part.len() > 100_000 {
        let pieces = futures_util::stream::iter([Ok(part.slice(..100_000)), Err(std::io::Error::other("lost"))]);
        // Delay the simulated failure, so that the bytes already sent reach the client.
        Body::from_stream(pieces.then(async |piece| {
            tokio::time::sleep(Duration::from_millis(u64::from(piece.is_err()) * 10)).await;
            piece
        }))
    } else {
        Body::from(part)
    };
    (StatusCode::PARTIAL_CONTENT, answer, body).into_response()
}

async fn start_mock_storage(folder: &Path) -> (Arc<MockStorage>, DataPlaces) {
    let shop = Arc::new(MockStorage { folder: folder.to_owned(), ..MockStorage::default() });
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/claims?sig=hunter2", listener.local_addr().unwrap());
    let app = Router::new().fallback(serve).with_state(shop.clone());
    tokio::spawn(async move { axum::serve(listener, app).await });
    // The first location denies every request, as S3 does for a missing file.
    let denied = url.replace("hunter2", "other");
    (shop, DataPlaces::new([denied, url].map(DataPlace::Url).into()).unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn remote_data_is_read_in_ranges() {
    let store = Store::new();
    let data: Vec<u8> = (0..251).cycle().take(1_000_000).collect();
    store.put("claims.tar", 1, &data);
    let secret = store.grant(&GrantedFiles::Any);
    let (shop, places) = start_mock_storage(store.folder.path()).await;
    let places = Arc::new(places);
    let find = |name: &'static str| {
        let places = places.clone();
        async move { spawn_blocking(move || places.find(name)).await.unwrap() }
    };
    let denied = find("missing").await.unwrap_err();
    assert!(denied.to_string().contains("403 Forbidden"), "{denied}");
    let by_path = places.clone();
    assert!(spawn_blocking(move || by_path.file("claims.tar.age")).await.unwrap().is_ok());
    for ends_early in [false, true] {
        shop.ends_early.store(ends_early, Relaxed);
        let mut opened = open(&secret, find("claims").await.unwrap()).await.unwrap();
        assert_eq!(opened.length(), Some(1_000_000));
        let expected = data.clone();
        let parts = spawn_blocking(move || {
            let mut whole = Vec::new();
            opened.read_to_end(&mut whole).unwrap();
            assert!(whole == expected, "{}", whole.len());
            let mut part = opened.opened().unwrap().read_from(700_000, Some(700_010)).unwrap();
            part.read_chunk(10).unwrap()
        });
        assert_eq!(parts.await.unwrap(), data[700_000..700_010]);
    }
    assert!(shop.requests.load(Relaxed) < 80, "{}", shop.requests.load(Relaxed));
    // If the file at the URL is replaced, reading must fail rather than continue from the new file.
    shop.ends_early.store(false, Relaxed);
    let opened = open(&secret, find("claims").await.unwrap()).await.unwrap();
    store.put("claims.tar", 2, &data);
    let later = spawn_blocking(move || opened.opened().unwrap().read_from(0, None)).await.unwrap();
    assert!(later.unwrap_err().to_string().contains("changed while it was being read"));
}

#[tokio::test(flavor = "multi_thread")]
async fn d193_url_is_asked_for_the_file_that_the_grant_states() {
    const SENT: &str = "claims.study.2-ab.age";
    let store = Store::new();
    store.put("claims.study.1-cd", 1, b"previous");
    let (shop, places) = start_mock_storage(store.folder.path()).await;
    let places = Arc::new(places);
    let find = async |sent: &'static str, is_exact: bool| {
        let places = places.clone();
        let found = spawn_blocking(move || places.find_sent("claims", sent, is_exact)).await.unwrap();
        found.map(|found| found.files.iter().map(ToString::to_string).collect::<Vec<_>>())
    };
    assert!(find(SENT, true).await.unwrap_err().to_string().contains(SENT));
    assert_eq!(code(find("../claims/claims.study.1-cd.age", true).await), "DataNotFound");

    store.put("claims", 2, b"renamed, or refreshed with the same key");
    assert_eq!(find(SENT, true).await.unwrap(), ["claims.age"]);

    store.put("claims.study.2-ab", 2, b"granted");
    shop.requests.store(0, Relaxed);
    assert_eq!(find(SENT, true).await.unwrap(), [SENT]);
    assert_eq!(shop.requests.load(Relaxed), 2, "one request to each location");
    assert_eq!(find(SENT, false).await.unwrap(), ["claims.age", SENT]);
}

#[tokio::test]
async fn file_that_no_url_has_is_not_found() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = DataPlace::Url(format!("http://{}", listener.local_addr().unwrap()));
    tokio::spawn(async move { axum::serve(listener, Router::new()).await });
    let places = DataPlaces::new(vec![url]).unwrap();
    assert_eq!(code(spawn_blocking(move || places.find("missing")).await.unwrap()), "DataNotFound");
}

#[tokio::test(flavor = "multi_thread")]
async fn server_without_range_support_serves_whole_file() {
    let store = Store::new();
    store.put("claims", 1, &vec![5; 200_000]);
    let (shop, places) = start_mock_storage(store.folder.path()).await;
    shop.has_no_parts.store(true, Relaxed);
    let files = spawn_blocking(move || places.find("claims")).await.unwrap().unwrap();
    let mut opened = open(&store.grant(&GrantedFiles::Any), files).await.unwrap();
    assert!(opened.opened().is_none());
    let whole = spawn_blocking(move || {
        let mut whole = Vec::new();
        opened.read_to_end(&mut whole).map(|_| whole)
    });
    assert_eq!(whole.await.unwrap().unwrap(), vec![5; 200_000]);
}
