//! Runs a member's web UI, team portal and agent, and sends requests to them with curl.

#[path = "../../../../../../apps/web-desk/src/tests/company.rs"]
#[expect(dead_code, reason = "the unit tests of the desk use all of it")]
mod company;

use std::{
    fs::{self, File},
    os::unix::process::CommandExt,
    path::PathBuf,
    process::{Child, Command},
    time::{Duration, Instant},
};

use company::{CLIENT_ID, MockProvider};
use serde_json::json;
use tokio::runtime::Runtime;

use crate::support::{TestUser, free_port};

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
    origin: String,
    directory: PathBuf,
    process: Child,
    provider: Option<(MockProvider, Runtime)>,
}

/// A client of a server, with its own cookies.
pub(super) struct Client {
    origin: String,
    cookies: PathBuf,
    /// The operating system user that sends the requests, if it differs from the server's.
    user: Option<u32>,
}

#[derive(Debug)]
pub(super) struct Response {
    pub(super) status: u16,
    pub(super) location: String,
    pub(super) text: String,
}

impl Server {
    /// Starts an interface for the member's current profile. The portal's lawyers are `lea` and `lou`, who must approve
    /// confirmations and consent together, and `kim` can only store keys.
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
                let people: [(&str, &[&str]); 3] = [("lea", &["legal"]), ("lou", &["legal"]), ("kim", &["data"])];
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
            _ => server
                .anonymous("nobody")
                .curl("/ready", &[])
                .is_some_and(|ready| ready.status == 200),
        });
        server
    }

    /// Returns a signed-in client. Only the portal distinguishes people, and the web UI signs in one client.
    pub(super) fn client(&self, person: &str) -> Client {
        let client = self.anonymous(person);
        if let Some((company, _)) = &self.provider {
            let back = company.sign_in(&client.get("/desk/sign-in?to=/ui").location, person);
            assert_eq!(client.get(&format!("/desk/callback?{back}")).location, "/ui");
        } else if let Some((_, key)) = self.log().split_once("/ui/open?key=") {
            client.get(&format!("/ui/open?key={}", key.split_whitespace().next().unwrap()));
        }
        client
    }

    /// Returns a client that runs as the user `nobody`. Only root can use it.
    pub(super) fn other_user(&self) -> Client {
        Client {
            user: Some(65_534),
            ..self.anonymous("nobody")
        }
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

    fn anonymous(&self, person: &str) -> Client {
        Client {
            origin: self.origin.clone(),
            cookies: self.directory.join(format!("{person}.cookies")),
            user: None,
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
        self.curl(path, &[]).unwrap()
    }

    /// Submits a form of the web UI or the portal.
    pub(super) fn post(&self, path: &str, fields: &[(&str, &str)]) -> Response {
        self.submit(path, "--data-urlencode", fields)
    }

    /// Submits a form that can contain files. A value that starts with `@` is a file's path.
    pub(super) fn upload(&self, path: &str, fields: &[(&str, &str)]) -> Response {
        self.submit(path, "--form", fields)
    }

    /// Calls the agent's API.
    pub(super) fn call(&self, method: &str, path: &str, body: &serde_json::Value, headers: &[&str]) -> Response {
        let body = body.to_string();
        let mut arguments = vec!["--request", method, "--data", &body];
        for header in ["content-type: application/json"].iter().chain(headers) {
            arguments.extend(["--header", header]);
        }
        self.curl(path, &arguments).unwrap()
    }

    fn submit(&self, path: &str, option: &str, fields: &[(&str, &str)]) -> Response {
        let origin = format!("origin: {}", self.origin);
        let fields: Vec<String> = fields.iter().map(|(name, value)| format!("{name}={value}")).collect();
        let mut arguments = vec!["--header", &origin, "--header", "expect:"];
        for field in &fields {
            arguments.extend([option, field]);
        }
        self.curl(path, &arguments).unwrap()
    }

    fn curl(&self, path: &str, arguments: &[&str]) -> Option<Response> {
        let mut curl = Command::new("curl");
        if let Some(user) = self.user {
            curl.uid(user);
        }
        curl.args(["--silent", "--insecure", "--include", "--globoff", "--max-time", "120"]);
        curl.arg("--cookie")
            .arg(&self.cookies)
            .arg("--cookie-jar")
            .arg(&self.cookies);
        let output = curl.arg(format!("{}{path}", self.origin)).args(arguments).output();
        let output = String::from_utf8(output.unwrap().stdout).unwrap();
        let (head, text) = output.split_once("\r\n\r\n")?;
        let location = head.lines().find_map(|line| line.strip_prefix("location: "));
        Some(Response {
            status: head.split(' ').nth(1)?.parse().ok()?,
            location: location.unwrap_or_default().to_owned(),
            text: text.to_owned(),
        })
    }
}

impl Response {
    /// Returns the value of the first form field called `name`.
    #[track_caller]
    pub(super) fn field(&self, name: &str) -> &str {
        let rest = self.text.split_once(&format!("name=\"{name}\" value=\""));
        let (_, rest) = rest.unwrap_or_else(|| panic!("no field {name} in {self:#?}"));
        rest.split('"').next().unwrap()
    }
}

fn write_certificate(member: &TestUser) {
    let key = crypto::SigningKey::generate(crypto::Curve::P256).unwrap();
    let validity = crypto::issue::Validity {
        from: client::now() - 60,
        days: 2,
    };
    let names = ["dNSName:localhost".to_owned()];
    let certificate = crypto::issue::self_signed(&key, "desk", &names, validity).unwrap();
    fs::write(member.directory.join("desk_cert.pem"), certificate.to_pem()).unwrap();
    fs::write(
        member.directory.join("desk_privk.pem"),
        key.to_pem().unwrap().as_bytes(),
    )
    .unwrap();
}
