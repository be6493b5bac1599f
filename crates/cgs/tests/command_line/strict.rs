//! Tests the deposit gate and activation against real nodes.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::panic,
    clippy::indexing_slicing,
    reason = "a panic is the failure report of a test"
)]

mod drills;
mod gate;
mod interfaces;
mod joining;
mod proposals;

use client::custody::Risk;
use serde_json::json;
use tempfile::TempDir;

use crate::support::{Node, TestUser, open_service_by, recorder::Recorder, write_keys};

const BIRCH_KEYS: &str = "--member-cert birch_cert.pem --member-key birch_privk.pem";

/// A service whose founder has the profile `me`. Birch reaches it through a recorder.
struct Consortium {
    founder: TestUser,
    birch: TestUser,
    recorder: Recorder,
    node: Node,
    _scratch: TempDir,
}

impl Consortium {
    fn found() -> Self {
        Self::found_by(Node::start, Risk::VirtualPlatform)
    }

    /// Founds a service whose memory is encrypted, but whose program is not attested.
    fn found_in_guest() -> Self {
        Self::found_by(Node::start_in_guest, Risk::UnattestedProgram)
    }

    /// Founds a service whose node `start` starts, and whose founder accepts the `risk` of that node's platform.
    fn found_by(start: fn(&mut Node), risk: Risk) -> Self {
        let (scratch, node, founder) = open_service_by(|node| {
            node.configure(|node| node["command"]["start"]["strict"] = true.into());
            start(node);
        });
        succeed(&founder, &[&format!("service verify --accept {risk}"), "service acknowledge"]);
        write_keys("birch", scratch.path());
        let [certificate, key] = ["birch_cert.pem", "birch_privk.pem"].map(|file| scratch.path().join(file));
        founder.write("text.json", &json!("Counts of people."));
        Self {
            recorder: Recorder::start(&node.directory, &node.url, &certificate, &key),
            birch: TestUser::new(scratch.path(), "profiles-birch").wary(),
            founder,
            node,
            _scratch: scratch,
        }
    }

    /// Adds Birch with the `options` of `cgs member add`, and writes its invitation.
    fn invite(&self, options: &str) {
        self.founder.decide(&format!("member add birch --cert birch_cert.pem {options}"));
        let invite = format!("member invite birch --file birch.json --url {}", self.recorder.url);
        let said = self.founder.run_line(&invite).expect_exit(0);
        assert!(said.contains("login NAME --invitation birch.json"), "{said}");
    }

    fn log_in(&self) {
        let login = format!("login birch --invitation birch.json {BIRCH_KEYS}");
        succeed(&self.birch, &[&login]);
    }

    /// Has Birch join, and accept only that the node has no TEE.
    fn join(&self, options: &str) {
        self.invite(options);
        self.log_in();
        succeed(&self.birch, &["service verify --accept virtual-platform", "member activate"]);
    }

    /// Gives Birch the state of a profile that version 0.4 activated without the acceptance of any risk.
    fn join_unverified(&self, options: &str) {
        self.invite(options);
        self.log_in();
        self.birch.run_line("service verify").expect_exit(12);
        self.birch.online("birch", async |service| {
            let payload = json!({ "stateDigest": service.update_state_digest().await? }).to_string();
            let (path, body) = service.sign(client::MemberRequest::Acknowledgement(&payload)).await?;
            service.connection().post(&path, body).await
        });
    }

    /// Has the founder, while it is the only member, put a constitution in force that cgs never released.
    fn amend_constitution(&self) {
        let amended = format!("{}\n// amended\n", sandbox::DEFAULT_CONSTITUTION);
        std::fs::write(self.founder.directory.join("amended.js"), amended).unwrap();
        self.founder.decide("constitution propose amended.js");
    }
}

#[track_caller]
fn succeed(person: &TestUser, lines: &[&str]) {
    for line in lines {
        let output = person.run_line(line);
        assert_eq!(output.code, 0, "{line}: {output:#?}");
    }
}
