//! Reads from a mock of S3 and STS, whose sessions and connections can fail on demand.

use std::sync::Mutex;

use axum::middleware::{Next, from_fn_with_state};
use futures_util::future::BoxFuture;
use owner_services::{Cause, IdTokenSource, Network, OwnerError, Step, StoreOptions};
use rustls::{ServerConfig, pki_types::PrivateKeyDer};
use tokio::net::TcpStream;

use super::*;

const ID_TOKEN: &str = "header.short-payload.signature";

/// The sign-in of [`MockStorage`], and the source of its ID tokens.
#[derive(Default)]
struct MockSts {
    id_tokens: AtomicUsize,
    is_withdrawn: AtomicBool,
    /// The number of the only valid session, if any.
    session: Mutex<Option<usize>>,
    /// Responses to send instead of serving the next requests.
    errors: Mutex<Vec<(u16, &'static str)>>,
}

impl MockSts {
    fn expire_session(&self) {
        self.session.lock().unwrap().take();
    }
}

impl IdTokenSource for MockSts {
    fn id_token(&self) -> BoxFuture<'_, owner_services::Result<Zeroizing<String>>> {
        Box::pin(async {
            if self.is_withdrawn.load(Relaxed) {
                return Err(OwnerError::new(Step::Token, Cause::Refused, "withdrawn", "Stop."));
            }
            self.id_tokens.fetch_add(1, Relaxed);
            Ok(ID_TOKEN.to_owned().into())
        })
    }
}

/// Follows `AssumeRoleWithWebIdentity` in the STS API reference and "Error responses" in the S3 API reference. Each
/// error echoes the request's credentials.
async fn sign_in_or_authorise(State(sts): State<Arc<MockSts>>, request: Request, next: Next) -> Response {
    let (head, body) = request.into_parts();
    let form = String::from_utf8(axum::body::to_bytes(body, 4096).await.unwrap().into()).unwrap();
    let header = |name| head.headers.get(name).map_or("", |value| value.to_str().unwrap());
    let error = |(status, code): (u16, &str)| {
        let signature = header("authorization").rsplit('=').next().unwrap();
        let echo = [form.rsplit('=').next().unwrap(), header("x-amz-security-token"), signature].join(" ");
        let body = format!("<Error><Code>{code}</Code><Message>You sent {echo}</Message></Error>");
        (StatusCode::from_u16(status).unwrap(), [(header::RETRY_AFTER, "0")], body).into_response()
    };
    if let Some(planned) = sts.errors.lock().unwrap().pop() {
        return error(planned);
    }
    if head.method == "POST" {
        assert!(form.contains("&DurationSeconds=900&") && form.ends_with(ID_TOKEN), "{form}");
        let number = *sts.session.lock().unwrap().insert(sts.id_tokens.load(Relaxed));
        let key = "<AccessKeyId>ASIA</AccessKeyId><SecretAccessKey>hunter2</SecretAccessKey>";
        return format!("<Credentials>{key}<SessionToken>session-{number}</SessionToken></Credentials>")
            .into_response();
    }
    let valid = sts.session.lock().unwrap().map(|number| format!("session-{number}"));
    if valid.as_deref() != Some(header("x-amz-security-token")) {
        return error((400, "ExpiredToken"));
    }
    let mut request = Request::from_parts(head, Body::empty());
    *request.uri_mut() = format!("{}?sig=hunter2", request.uri().path()).parse().unwrap();
    next.run(request).await
}

/// Serves `app` over TLS. Returns its URL and its certificate.
async fn serve_with_tls(app: Router) -> (String, String) {
    let plain = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let inner = plain.local_addr().unwrap();
    tokio::spawn(async move { axum::serve(plain, app).await });
    let identity = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()]).unwrap();
    let key = PrivateKeyDer::Pkcs8(identity.signing_key.serialize_der().into());
    let config = ServerConfig::builder().with_no_client_auth();
    let config = config.with_single_cert(vec![identity.cert.der().clone()], key);
    let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(config.unwrap()));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        loop {
            let handshake = acceptor.accept(listener.accept().await.unwrap().0);
            tokio::spawn(async move {
                tokio::io::copy_bidirectional(&mut handshake.await?, &mut TcpStream::connect(inner).await?).await
            });
        }
    });
    (url, identity.cert.pem())
}

/// Ada's bucket, which contains `claims.age`.
struct Bucket {
    files: Store,
    data: Vec<u8>,
    storage: Arc<MockStorage>,
    sts: Arc<MockSts>,
    store: owner_services::Store,
}

impl Bucket {
    async fn start() -> Self {
        let files = Store::new();
        let data: Vec<u8> = (0..251).cycle().take(600_000).collect();
        files.put("claims", 1, &data);
        let storage = Arc::new(MockStorage { folder: files.folder.path().to_owned(), ..MockStorage::default() });
        let sts = Arc::new(MockSts::default());
        let app = Router::new().fallback(serve).with_state(storage.clone());
        let (url, ca) = serve_with_tls(app.layer(from_fn_with_state(sts.clone(), sign_in_or_authorise))).await;
        let options = StoreOptions {
            region: Some("home".into()),
            role: Some("arn:aws:iam::1:role/room".into()),
            endpoint: Some(url),
            ca: Some(ca),
            ..StoreOptions::default()
        };
        let store = owner_services::Store::from_url("s3://claims", &options).unwrap();
        Self { files, data, storage, sts, store }
    }

    async fn open(&self, path: &str, granted: &GrantedFiles) -> Result<OpenData> {
        let client = self.store.connect(&Network::for_clean_room(true), self.sts.clone());
        let file = crate::data::stored::find(client.unwrap(), "ada", path).await?;
        open(&self.files.grant(granted), file.into()).await
    }
}

async fn read_rest(mut data: OpenData) -> Result<Vec<u8>> {
    let read = spawn_blocking(move || {
        let mut whole = Vec::new();
        let read = data.read_to_end(&mut whole);
        read.map(|_| whole).map_err(|why| read_error(data.name(), &why))
    });
    read.await.unwrap()
}

async fn read_from(file: &OpenedFile, offset: u64) -> Result<Vec<u8>> {
    let file = file.clone();
    read_rest(spawn_blocking(move || file.read_from(offset, None)).await.unwrap()?).await
}

fn owner_error<T>(outcome: Result<T>) -> OwnerError {
    match outcome.err() {
        Some(SidecarError::Owner { owner, source }) if owner == "ada" => source,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn read_survives_lost_connections_an_expired_session_and_throttling() {
    let bucket = Bucket::start().await;
    bucket.storage.ends_early.store(true, Relaxed);
    let data = bucket.open("claims.age", &GrantedFiles::Any).await.unwrap();
    assert_eq!(bucket.sts.id_tokens.load(Relaxed), 1);
    bucket.sts.expire_session();
    bucket.sts.errors.lock().unwrap().push((503, "SlowDown"));
    assert!(read_rest(data).await.unwrap() == bucket.data);
    assert_eq!(bucket.sts.id_tokens.load(Relaxed), 2);
}

#[tokio::test]
async fn read_stops_when_its_session_expires_after_a_withdrawal() {
    let bucket = Bucket::start().await;
    bucket.storage.ends_early.store(true, Relaxed);
    let data = bucket.open("claims.age", &GrantedFiles::Any).await.unwrap();
    bucket.sts.is_withdrawn.store(true, Relaxed);
    assert!(read_from(data.opened().unwrap(), 550_000).await.unwrap() == bucket.data[550_000..]);
    bucket.sts.expire_session();
    assert_eq!(owner_error(read_rest(data).await).step, Step::Token);
}

#[tokio::test]
async fn store_cannot_cause_unlimited_sign_ins() {
    let bucket = Bucket::start().await;
    let data = bucket.open("claims.age", &GrantedFiles::Any).await.unwrap();
    let mut last = Ok(Vec::new());
    for _ in 0..20 {
        bucket.sts.expire_session();
        last = read_from(data.opened().unwrap(), 599_999).await;
    }
    assert_eq!(owner_error(last).step, Step::StoreSignIn);
}

#[tokio::test]
async fn replaced_file_is_neither_continued_nor_taken_for_the_granted_version() {
    let bucket = Bucket::start().await;
    let file = fs::read(bucket.files.folder.path().join("claims.age")).unwrap();
    let only = GrantedFiles::Only(Arc::new(DataVersion::of(&file[..], file.len() as u64).unwrap()));
    let data = bucket.open("claims.age", &GrantedFiles::Any).await.unwrap();
    bucket.files.put("claims", 2, &bucket.data);
    let why = owner_error(read_from(data.opened().unwrap(), 0).await);
    assert!(why.to_string().contains("changed while it was being read"), "{why}");
    assert_eq!(code(bucket.open("claims.age", &only).await), "DataExchanged");
}

#[tokio::test]
async fn errors_name_the_step_and_omit_echoed_credentials() {
    use Cause::{Invalid, NotFound, Refused};
    let bucket = Bucket::start().await;
    let outside = owner_error(bucket.open("../claims.age", &GrantedFiles::Any).await);
    assert_eq!((outside.cause, bucket.sts.id_tokens.load(Relaxed)), (Invalid, 0));
    let missing = owner_error(bucket.open("other.age", &GrantedFiles::Any).await);
    assert_eq!((missing.step, missing.cause), (Step::Read, NotFound));

    bucket.sts.errors.lock().unwrap().push((403, "AccessDenied"));
    let role = owner_error(bucket.open("claims.age", &GrantedFiles::Any).await);
    assert_eq!((role.step, role.cause), (Step::StoreSignIn, Refused));
    assert!(role.to_string().contains("AccessDenied: You sent …. Check that the role arn:"), "{role}");

    let data = bucket.open("claims.age", &GrantedFiles::Any).await.unwrap();
    let sign_ins = bucket.sts.id_tokens.load(Relaxed);
    bucket.sts.errors.lock().unwrap().push((403, "AccessDenied"));
    let denied = owner_error(read_from(data.opened().unwrap(), 0).await);
    assert_eq!((denied.step, denied.cause), (Step::Read, Refused));
    let expected = "… …. Check that the file has been uploaded";
    assert!(denied.to_string().contains(expected), "{denied}");
    assert_eq!(bucket.sts.id_tokens.load(Relaxed), sign_ins);
}
