//! Command-line tests for `cgs ui`.

#![allow(clippy::unwrap_used, reason = "a panic is the failure report of a test")]

mod amendments;

use std::{
    io::{BufRead, BufReader, Read, Write},
    net::TcpStream,
    panic::{AssertUnwindSafe, catch_unwind, resume_unwind},
    process::Stdio,
};

use serde_json::json;

use crate::support::{TestUser, open_service, write_keys};

const URL_ENCODED: &str = "application/x-www-form-urlencoded";

/// A minimal HTTP client that acts as a browser without scripts and stores one cookie.
pub(crate) struct Browser {
    host: String,
    cookie: String,
}

impl Browser {
    /// Opens a single-use login link and stores the session cookie.
    pub(crate) fn open(address: &str) -> Self {
        let (host, path) = address.strip_prefix("http://").unwrap().split_once('/').unwrap();
        let mut browser = Self { host: host.to_owned(), cookie: String::new() };
        let opened = browser.get(&format!("/{path}"));
        let cookie = opened.lines().find_map(|line| line.strip_prefix("set-cookie: "));
        browser.cookie = cookie.unwrap_or_default().split(';').next().unwrap().to_owned();
        browser
    }

    /// Sends a GET request, and returns the raw response including its headers.
    pub(crate) fn get(&self, path: &str) -> String {
        self.send("GET", path, URL_ENCODED, "")
    }

    /// Submits a form to `path`, using the form token found in the HTML `page`.
    pub(crate) fn post(&self, page: &str, path: &str, fields: &str) -> String {
        let body = format!("form_token={}&{fields}", form_token(page));
        self.send("POST", path, URL_ENCODED, &body)
    }

    /// Like [`Self::post`], for a form that contains only a file.
    pub(crate) fn upload(&self, page: &str, path: &str, name: &str, content: &str) -> String {
        self.upload_with(page, path, &[], name, content)
    }

    /// Like [`Self::upload`], with additional text fields.
    pub(crate) fn upload_with(
        &self,
        page: &str,
        path: &str,
        fields: &[(&str, &str)],
        name: &str,
        content: &str,
    ) -> String {
        let part = "--part\r\ncontent-disposition: form-data; name=";
        let mut texts = String::new();
        for (field, value) in [("form_token", form_token(page))].iter().chain(fields) {
            texts += &format!("{part}\"{field}\"\r\n\r\n{value}\r\n");
        }
        let body = format!("{texts}{part}\"file\"; filename=\"{name}\"\r\n\r\n{content}\r\n--part--\r\n");
        self.send("POST", path, "multipart/form-data; boundary=part", &body)
    }

    fn send(&self, method: &str, path: &str, content_type: &str, body: &str) -> String {
        let Self { host, cookie } = self;
        let mut stream = TcpStream::connect(host).unwrap();
        let length = body.len();
        write!(
            stream,
            "{method} {path} HTTP/1.1\r\nhost: {host}\r\ncookie: {cookie}\r\nconnection: close\r\n\
             content-type: {content_type}\r\ncontent-length: {length}\r\n\r\n{body}"
        )
        .unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response
    }
}

fn form_token(page: &str) -> &str {
    let rest = page.split("name=\"form_token\" value=\"").nth(1).unwrap_or_default();
    rest.split('"').next().unwrap()
}

/// Runs `cgs ui` for the duration of `work`, which receives the single-use login link.
pub(crate) fn with_web_ui<T>(person: &TestUser, arguments: &[&str], work: impl FnOnce(&str) -> T) -> T {
    let log = tempfile::NamedTempFile::new().unwrap();
    let mut serving = person
        .command(&[&["ui", "--no-browser"], arguments].concat())
        .stdout(Stdio::piped())
        .stderr(log.reopen().unwrap())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(serving.stdout.take().unwrap()).lines().map(Result::unwrap);
    let outcome = catch_unwind(AssertUnwindSafe(|| {
        let address = lines.find(|line| line.contains("/ui/open?key=")).unwrap();
        work(address.trim())
    }));
    serving.kill().unwrap();
    serving.wait().unwrap();
    // The test harness shows this only if the test fails.
    eprint!("{}", std::fs::read_to_string(log).unwrap());
    outcome.unwrap_or_else(|panic| resume_unwind(panic))
}

#[test]
fn mistyped_profile_does_not_create_new_member() {
    let scratch = tempfile::tempdir().unwrap();
    let person = TestUser::new(scratch.path(), "profiles");
    let refused = person.run_line("--profile adda ui --no-browser").expect_exit(1);
    assert!(refused.contains("profile \"adda\" was not found") && refused.contains("--new NAME"), "{refused}");
    assert!(!person.profiles.join("adda").exists());

    let page = with_web_ui(&person, &["--new", "ada"], |address| Browser::open(address).get("/ui/start"));
    assert!(page.contains("Create the key"));
}

#[test]
#[ignore = "slow"]
fn contract_page_lists_outputs_that_can_be_exported() {
    let (_scratch, _node, me) = open_service();
    me.write("trial.json", &json!({"purpose": "test"}));
    me.run_line("contract create trial --file trial.json").expect_exit(0);
    me.decide("contract propose trial");
    with_web_ui(&me, &[], |address| {
        let browser = Browser::open(address);
        assert!(!browser.get("/ui/contracts/trial/agreement").contains("can be exported"));
        for (option, outputs) in [("logging", "logs"), ("telemetry", "logs and telemetry")] {
            me.decide(&format!("option enable {option} --contract trial"));
            let page = browser.get("/ui/contracts/trial/agreement");
            assert!(page.contains(&format!("that {outputs} can be exported")), "{page}");
        }
    });
}

#[test]
#[ignore = "slow"]
fn contract_page_lists_first_page_of_secrets() {
    let (_scratch, _node, me) = open_service();
    me.write("trial.json", &json!({"purpose": "test"}));
    me.run_line("contract create trial --file trial.json").expect_exit(0);
    me.decide("contract propose trial");
    for number in 10..40 {
        me.run_line(&format!("secret put trial key{number} --value x")).expect_exit(0);
    }
    let [page, last, found] = with_web_ui(&me, &[], |address| {
        let browser = Browser::open(address);
        ["/ui/contracts/trial/data", "/ui/contracts/trial/secrets?page=2", "/ui/contracts/trial/secrets?find=key25"]
            .map(|path| browser.get(path))
    });
    let all = "<a href=\"/ui/contracts/trial/secrets\">All 30 keys</a>";
    assert!(page.contains("<bdi>key29</bdi>") && page.contains(all) && !page.contains("key30"), "{page}");
    assert!(last.contains("key39") && !last.contains("key34"), "{last}");
    assert!(found.contains("key25") && found.contains("1 of 30"), "{found}");
}

/// The spare key is registered only after its file has been downloaded, and can then be used to renew the certificate.
#[test]
fn spare_key_is_created_in_web_ui() {
    let (_scratch, _node, me) = open_service();
    let file = with_web_ui(&me, &[], |address| {
        let browser = Browser::open(address);
        let members = browser.get("/ui/members");
        let own = members.split("href=\"/ui/members/").nth(1).unwrap();
        let own = format!("/ui/members/{}", own.split('"').next().unwrap());
        let page = browser.get(&own);
        assert!(page.contains("You do not have a spare key."), "{page}");
        let early = browser.post(&page, "/ui/spare-key/name", "");
        assert!(early.contains("No spare key has been created"), "{early}");
        let differ = browser.post(&page, "/ui/spare-key", "passphrase=a&again=b");
        assert!(differ.starts_with("HTTP/1.1 400"), "{differ}");
        let file = browser.post(&page, "/ui/spare-key", "passphrase=&again=");
        assert!(file.contains("_spare_privk.pem") && file.contains("no-store"), "{file}");
        assert!(browser.get(&own).contains("You do not have a spare key."), "the file may not be saved yet");
        assert!(browser.post(&page, "/ui/spare-key/name", "").starts_with("HTTP/1.1 303"));
        assert!(browser.get(&own).contains("You have a spare key."));
        let begin = file.find("-----BEGIN").unwrap();
        file[begin..].to_owned()
    });
    std::fs::write(me.directory.join("spare.pem"), file).unwrap();
    me.run_line("member renew --spare-key spare.pem").expect_exit(0);
}

#[test]
fn login_link_is_single_use_and_starts_with_key_creation() {
    let scratch = tempfile::tempdir().unwrap();
    let person = TestUser::new(scratch.path(), "profiles");
    with_web_ui(&person, &[], |address| {
        let browser = Browser::open(address);
        let page = browser.get("/ui/start");
        assert!(page.contains("Create the key"), "{page}");
        assert!(browser.post("", "/ui/start/key", "name=Ada").starts_with("HTTP/1.1 403"), "a form of another site");
        let differ = browser.post(&page, "/ui/start/key", "name=Ada+%3Cb%3E&passphrase=a&again=b");
        assert!(differ.starts_with("HTTP/1.1 400") && differ.contains("value=\"Ada &#60;b&#62;\""), "{differ}");
        assert!(browser.post(&page, "/ui/start/key", "name=Ada+Hospital").starts_with("HTTP/1.1 303"));
        assert!(browser.get("/ui/start").contains("once you receive it"));
        let public = browser.get("/ui/start/certificate");
        assert!(public.contains("filename=\"ada-hospital.pem\"") && public.contains("BEGIN PUBLIC KEY"), "{public}");
        assert!(!public.contains("PRIVATE KEY"));
        assert!(browser.get("/show").starts_with("HTTP/1.1 403"), "the API is closed");
        let other = Browser::open(address);
        assert!(other.get("/ui/start").starts_with("HTTP/1.1 401"), "a second browser");
        // A second `cgs ui` finds the running web UI instead of serving its own.
        let again = person.run_line("ui --no-browser --output json").json(0);
        assert_eq!(again["serving"], false);
        assert!(Browser::open(again["url"].as_str().unwrap()).get("/ui/start").starts_with("HTTP/1.1 200"));
    });
}

#[test]
#[ignore = "slow"]
fn inbox_lists_exposed_deposit_until_it_has_a_new_value() {
    let (_scratch, _node, me) = open_service();
    me.write("trial.json", &json!({"purpose": "test"}));
    me.run_line("contract create trial --file trial.json").expect_exit(0);
    let put = |owner: &TestUser, value: &str| {
        let line = format!("secret put trial key --value {value} --replace");
        owner.run_line(&line).expect_exit(0);
    };
    write_keys("birch", &me.directory);
    me.decide("member add birch --cert birch_cert.pem --no-recovery-share");
    let birch = me.welcome("birch");
    put(&birch, "old");
    put(&me, "own");
    std::fs::write(birch.directory.join("weather.csv"), "day,rain\n1,0\n").unwrap();
    birch.write_data_key("data.key");
    birch.encrypt("data.key", "weather.csv", "weather.csv.age");
    birch.run_line("data grant trial weather --only weather.csv.age").expect_exit(0);
    // With a second share holder, the founder can no longer decrypt new deposits alone.
    write_keys("cedar", &me.directory);
    me.run_line("member add cedar --cert cedar_cert.pem --encryption-key cedar_enc_pubk.pem --vote").expect_exit(0);
    birch.run_line("proposal show").expect_exit(0);
    birch.approve("").expect_exit(0);
    me.welcome("cedar");

    let exposed =
        |owner: &TestUser| owner.run_line("status --verbose").expect_exit(0).contains("replace: your secret key");
    let inbox = birch.run_line("status --verbose").expect_exit(0);
    let page = with_web_ui(&birch, &[], |address| Browser::open(address).get("/ui/risks"));
    for (text, remedy) in [(inbox, "--replace"), (page, "provide the data again with a new key")] {
        for words in ["member0 can decrypt alone", "A rekey cannot protect it", remedy] {
            assert!(text.contains(words), "{words}: {text}");
        }
    }
    assert!(!exposed(&me));
    put(&birch, "old");
    assert!(exposed(&birch), "the same value is still exposed");
    put(&birch, "new");
    assert!(!exposed(&birch));

    // Follow the item's advice for a data key whose encrypted file still exists.
    let inbox = birch.inbox();
    let item = inbox.as_array().unwrap().iter().find(|item| item["id"] == "weather");
    let command = item.unwrap()["next"][0].as_str().unwrap();
    let granted = birch.paste(&command.replace("PATH", "weather.csv")).expect_exit(0);
    assert!(granted.contains("provided birch/weather"), "{granted}");
    assert!(!birch.run_line("status --verbose").expect_exit(0).contains("weather"));
}

#[test]
#[ignore = "slow"]
fn inbox_asks_to_update_pinned_token_keys_after_rotation() {
    let (_scratch, _node, me) = open_service();
    me.decide("oidc enable");
    me.run_line("oidc generate-key").expect_exit(0);
    let pin = || {
        me.online("me", async |service| {
            service.record_pinned_token_keys("trial", &service.verified_token_keys("trial").await?)
        });
    };
    pin();
    assert_eq!(me.inbox(), json!([]));
    me.decide("oidc rotate");
    me.run_line("oidc generate-key").expect_exit(0);
    let inbox = me.run_line("status --verbose").expect_exit(0);
    assert!(inbox.contains("update: the token keys") && inbox.contains("data setup trial"), "{inbox}");
    pin();
    assert_eq!(me.inbox(), json!([]));
}
