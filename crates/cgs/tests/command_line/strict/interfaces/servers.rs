//! Runs a member's web UI, team portal and agent, and sends requests to them.

use std::{
    cell::RefCell,
    collections::BTreeMap,
    fs::{self, File},
    path::PathBuf,
    process::Child,
    time::{Duration, Instant},
};

use serde_json::json;
use test_support::oidc::{CLIENT_ID, MockProvider};
use tokio::runtime::Runtime;

use crate::support::{
    TestUser, free_port,
    http::{self, Response},
};

const START_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Interface {
    WebUi,
    Portal,
    Agent,
}

/// A running interface, which is killed on drop.
pub(super) struct Server {
    pub(super) interface: Interface,
    pub(super) origin: String,
    directory: PathBuf,
    process: Child,
    provider: Option<(MockProvider, Runtime)>,
}

/// A client of a server, with its own cookies.
pub(super) struct Client {
    origin: String,
    cookies: RefCell<BTreeMap<String, String>>,
}

impl Server {
    /// Starts an interface for the member's current profile. The portal's lawyers are `lea` and `lou`, who must approve
    /// confirmations and consent together. `kim` can only store keys, and `sam` has both roles.
    pub(super) fn start(interface: Interface, member: &TestUser, profile: &str) -> Self {
        let port = free_port();
        let address = format!("127.0.0.1:{port}");
        let mut origin = format!("http://{address}");
        let mut provider = None;
        let line = match interface {
            Interface::WebUi => format!("--profile {profile} ui --no-browser --port {port}"),
            Interface::Agent => format!("--profile {profile} agent serve --address {address}"),
            Interface::Portal => {
                origin = format!("https://localhost:{port}");
                let runtime = Runtime::new().unwrap();
                let people: [(&str, &[&str]); 4] =
                    [("lea", &["legal"]), ("lou", &["legal"]), ("kim", &["data"]), ("sam", &["legal", "data"])];
                let company = runtime.block_on(MockProvider::start(&people));
                write_certificate(member);
                let configuration = json!({
                    "profile": profile,
                    "public_url": origin,
                    "listen": {"address": address, "certificate_file": "desk_cert.pem", "key_file": "desk_privk.pem"},
                    "provider": {"issuer": company.issuer, "client_id": CLIENT_ID},
                    "roles": {"draft": ["legal"], "sign": ["legal"], "keys": ["data"]},
                    "two_people": ["confirmations", "consent"],
                });
                member.write("desk.json", &configuration);
                provider = Some((company, runtime));
                "agent serve --config desk.json".to_owned()
            }
        };
        let log = File::create(member.directory.join("server.log")).unwrap();
        let mut command = member.command(&line.split(' ').collect::<Vec<_>>());
        command.stdout(log.try_clone().unwrap()).stderr(log);
        let server = Self {
            interface,
            origin,
            directory: member.directory.clone(),
            process: command.spawn().unwrap(),
            provider,
        };
        server.wait_until(|| match interface {
            Interface::WebUi => server.log().contains("/ui/open?key="),
            _ => http::get(&server.origin, "/ready").is_ok_and(|ready| ready.status == 200),
        });
        server
    }

    /// Returns a signed-in client. Only the portal distinguishes people, and the web UI signs in one client.
    pub(super) fn client(&self, person: &str) -> Client {
        let client = Client { origin: self.origin.clone(), cookies: RefCell::default() };
        if let Some((company, _)) = &self.provider {
            let back = company.sign_in(&client.get("/desk/sign-in?to=/ui").location, person);
            assert_eq!(client.get(&format!("/desk/callback?{back}")).location, "/ui");
        } else if let Some((_, key)) = self.log().split_once("/ui/open?key=") {
            client.get(&format!("/ui/open?key={}", key.split_whitespace().next().unwrap()));
        }
        client
    }

    pub(super) fn log(&self) -> String {
        fs::read_to_string(self.directory.join("server.log")).unwrap()
    }

    #[track_caller]
    pub(super) fn wait_until(&self, is_reached: impl Fn() -> bool) {
        let started = Instant::now();
        while !is_reached() {
            assert!(started.elapsed() < START_TIMEOUT, "{}", self.log());
            std::thread::sleep(Duration::from_millis(20));
        }
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.process.kill().unwrap();
        self.process.wait().unwrap();
    }
}

impl Client {
    pub(super) fn get(&self, path: &str) -> Response {
        self.send("GET", path, &[], "")
    }

    /// Submits a form of the web UI or the portal.
    pub(super) fn post(&self, path: &str, fields: &[(&str, &str)]) -> Response {
        let encode = |(name, value): &(&str, &str)| {
            let escapes: Vec<String> = value.bytes().map(|byte| format!("%{byte:02X}")).collect();
            format!("{name}={}", escapes.concat())
        };
        let pairs: Vec<String> = fields.iter().map(encode).collect();
        self.submit(path, "application/x-www-form-urlencoded", pairs.join("&"))
    }

    /// Submits a form that can contain files. A value that starts with `@` is a file's path.
    pub(super) fn upload(&self, path: &str, fields: &[(&str, &str)]) -> Response {
        let mut body = Vec::new();
        for (name, value) in fields {
            let (file_name, content) = match value.strip_prefix('@') {
                Some(file) => (format!("; filename=\"{}\"", file.rsplit('/').next().unwrap()), fs::read(file).unwrap()),
                None => (String::new(), value.as_bytes().to_vec()),
            };
            body.extend(
                format!("--part\r\ncontent-disposition: form-data; name=\"{name}\"{file_name}\r\n\r\n").bytes(),
            );
            body.extend(content);
            body.extend(b"\r\n");
        }
        body.extend(b"--part--\r\n");
        self.submit(path, "multipart/form-data; boundary=part", body)
    }

    /// Calls the agent's API.
    pub(super) fn call(&self, method: &str, path: &str, body: &serde_json::Value, headers: &[&str]) -> Response {
        let headers = [&["content-type: application/json"], headers].concat();
        self.send(method, path, &headers, body.to_string())
    }

    fn submit(&self, path: &str, content_type: &str, body: impl AsRef<[u8]>) -> Response {
        let origin = format!("origin: {}", self.origin);
        self.send("POST", path, &[&origin, &format!("content-type: {content_type}")], body)
    }

    fn send(&self, method: &str, path: &str, headers: &[&str], body: impl AsRef<[u8]>) -> Response {
        let mut cookies = self.cookies.borrow_mut();
        let pairs: Vec<String> = cookies.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let cookie = (!pairs.is_empty()).then(|| format!("cookie: {}", pairs.join("; ")));
        let headers = [headers, cookie.as_deref().as_slice()].concat();
        let response = http::send(&self.origin, method, path, &headers, body).unwrap();
        for (name, value) in response.cookies.iter().filter_map(|pair| pair.split_once('=')) {
            cookies.insert(name.to_owned(), value.to_owned());
        }
        cookies.retain(|_, value| !value.is_empty());
        response
    }
}

fn write_certificate(member: &TestUser) {
    let key = crypto::SigningKey::generate(crypto::Curve::P256).unwrap();
    let validity = crypto::issue::Validity { from: client::now() - 60, days: 2 };
    let names = ["dNSName:localhost".to_owned()];
    let certificate = crypto::issue::self_signed(&key, "desk", &names, validity).unwrap();
    fs::write(member.directory.join("desk_cert.pem"), certificate.to_pem()).unwrap();
    fs::write(member.directory.join("desk_privk.pem"), key.to_pem().unwrap().as_bytes()).unwrap();
}
