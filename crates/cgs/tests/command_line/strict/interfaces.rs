//! Checks, for each refusal of the deposit gate, that no secret leaves the web UI, the team portal or the agent.

mod defaults;
mod exclusions;
mod grants;
mod life_cycle;
mod other_users;
mod servers;

use std::fs;

use client::{ProposalState, custody::Risk};
use serde_json::{Value, json};

use super::{Consortium, succeed};
use crate::support::{Node, http::Response};
use servers::{Client, Interface, Server};

const SECRET: &str = "synthetic-secret-of-birch";

/// The start of the key that the web UI generates for a table.
const TABLE_KEY: &str = "AGE-SECRET-KEY-1";

const INTERFACES: [Interface; 3] = [Interface::WebUi, Interface::Portal, Interface::Agent];

const RISKS_PAGE: &str = "/ui/contracts/study/risks";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Deposit {
    Key,
    Table,
    Data,
    SealedText,
}

const ALL_DEPOSITS: &[Deposit] = &[Deposit::Key, Deposit::Table, Deposit::Data, Deposit::SealedText];

/// The deposits that go to the contract `study`.
const STUDY_DEPOSITS: &[Deposit] = &[Deposit::Key, Deposit::Table, Deposit::Data];

impl Consortium {
    fn serve(&self, interface: Interface) -> Server {
        Server::start(interface, &self.birch, "birch")
    }

    fn show_study(&self) {
        succeed(&self.birch, &["contract show study", "policy show study"]);
    }

    /// Attempts a deposit, and returns the response and whether the recorder saw the secret.
    fn send(&self, interface: Interface, client: &Client, deposit: Deposit) -> (Response, bool) {
        let name = format!("{interface:?}{deposit:?}").to_lowercase();
        let members = self.founder.online("me", async |service| service.members().await);
        self.recorder.clear();
        let response = match (interface, deposit) {
            (Interface::Agent, Deposit::Key) => {
                let path = format!("/contracts/study/secrets/{name}");
                client.call("PUT", &path, &json!({ "value": SECRET }), &[])
            }
            (Interface::Agent, _) => {
                let terms = json!({"sealed": true, "parties": [members[0].id, members[1].id]});
                let draft = json!({"data": SECRET, "terms": terms});
                client.call("PUT", &format!("/contracts/{name}"), &draft, &[])
            }
            _ => self.submit(client, deposit, &name, [&members[0].id, &members[1].id]),
        };
        assert!(self.recorder.received() > 0, "{name}: {response:#?}");
        let secret = if matches!(deposit, Deposit::Table | Deposit::Data) { TABLE_KEY } else { SECRET };
        (response, self.recorder.has_seen(secret))
    }

    fn submit(&self, client: &Client, deposit: Deposit, name: &str, parties: [&str; 2]) -> Response {
        let form = client.get("/ui/drafts/new");
        let token = ("form_token", form.field("form_token"));
        match deposit {
            Deposit::Key => client.upload("/ui/contracts/study/secrets", &[token, ("name", name), ("value", SECRET)]),
            Deposit::Data => {
                let file = format!("@{}", self.founder.directory.join("text.json").display());
                client.upload("/ui/contracts/study/data", &[token, ("name", name), ("file", &file)])
            }
            Deposit::SealedText => {
                let [first, second] = parties.map(|party| ("party", party));
                let [sealed, unreviewed] = ["sealed", "unreviewed"].map(|option| (option, "yes"));
                let fields = [token, ("id", name), ("text", SECRET), sealed, unreviewed, first, second];
                client.post("/ui/drafts/new", &fields)
            }
            Deposit::Table => {
                let rows =
                    (0..180).map(|number| format!("p{number}@mail.example,{}\n", ["heart", "lungs"][number % 2]));
                let file = self.birch.directory.join(format!("{name}.csv"));
                fs::write(&file, format!("email,ward\n{}", rows.collect::<String>())).unwrap();
                let file = format!("@{}", file.display());
                let here = client.upload("/ui/contracts/study/tables", &[token, ("file", &file)]).location;
                let page = client.get(&here);
                let preview = client.post(&format!("{here}/look"), &[token, ("seen", page.field("seen"))]);
                client.post(&format!("{here}/describe"), &[token, ("seen", preview.field("seen"))])
            }
        }
    }

    /// Calls `check` with the outcome of each deposit that each interface offers.
    fn for_each_deposit(&self, deposits: &[Deposit], check: impl Fn(&Server, &Client, Deposit, Response, bool)) {
        for interface in INTERFACES {
            let server = self.serve(interface);
            let client = server.client("lea");
            for &deposit in deposits {
                if !matches!((interface, deposit), (Interface::Agent, Deposit::Table | Deposit::Data)) {
                    let (response, is_seen) = self.send(interface, &client, deposit);
                    check(&server, &client, deposit, response, is_seen);
                }
            }
        }
    }

    /// Asserts that nothing reaches the recorder, and that each refusal leads to the one `risk` with this `label`.
    fn assert_stopped(&self, deposits: &[Deposit], risk: Option<&str>, label: &str) {
        self.for_each_deposit(deposits, |server, client, deposit, response, is_seen| {
            let case = format!("{:?}, {deposit:?}: {response:#?}", server.interface);
            assert!(!is_seen && response.status == 403, "{case}");
            assert!(!server.log().contains(SECRET), "{case}");
            if server.interface == Interface::Agent {
                let body: Value = serde_json::from_str(&response.text).unwrap();
                assert_eq!(body["error"]["code"], "RiskNotAccepted", "{case}");
                let risks = body["error"]["risks"].as_array().unwrap();
                assert!(risk.map_or(risks.is_empty(), |risk| risks.contains(&risk.into())), "{case}");
                return;
            }
            let link = response.text.split_once("\">Review the risks").expect(&case).0;
            let page = client.get(link.rsplit('"').next().unwrap()).text;
            assert!(page.contains(&format!("<dt>{label}</dt>")), "{page}");
            assert_eq!(page.contains("accepts these risks"), risk.is_some(), "{page}");
        });
        assert_eq!(self.founder.run_json("user-document list"), json!([]));
    }

    /// The control: the recorder does see each deposit that passes the gate, unless it is locked.
    fn assert_passed(&self, deposits: &[Deposit]) {
        let has_tee = !self.founder.online("me", async |service| service.quote().await).is_virtual();
        self.for_each_deposit(deposits, |server, _, deposit, response, is_seen| {
            let expected = match (server.interface, deposit) {
                // The service refuses a sealed text on the ordinary route, but it has received the text by then.
                (Interface::Agent, Deposit::SealedText) => 400,
                (Interface::Agent, _) => 200,
                _ => 303,
            };
            let case = format!("{:?}, {deposit:?}: {response:#?}", server.interface);
            let is_locked = has_tee && !matches!(deposit, Deposit::SealedText);
            assert!(is_seen != is_locked && response.status == expected, "{case}");
        });
    }

    fn accept_in_web_ui(&self) {
        let server = self.serve(Interface::WebUi);
        let client = server.client("lea");
        assert_eq!(accept(&client, "").status, 400);
        assert_eq!(accept(&client, "yes").location, RISKS_PAGE);
    }

    fn assert_only_acceptance_passes(&self, deposits: &[Deposit], risk: &str, label: &str) {
        self.assert_stopped(deposits, Some(risk), label);
        self.accept_in_web_ui();
        self.assert_passed(deposits);
    }
}

/// Submits the form that accepts the risks of the contract `study`.
fn accept(client: &Client, agreed: &str) -> Response {
    let page = client.get(RISKS_PAGE);
    let [token, seen] = ["form_token", "seen"].map(|name| (name, page.field(name)));
    client.post(&format!("{RISKS_PAGE}/acceptance"), &[token, seen, ("agreed", agreed)])
}

/// Returns a consortium with the contract `study`, which the founder decided alone.
fn with_study() -> Consortium {
    let consortium = Consortium::found();
    consortium.decide_study_alone();
    consortium
}

#[test]
#[ignore = "slow"]
fn failed_verification_stops_every_interface() {
    let consortium = with_study();
    consortium.join("");
    consortium.show_study();
    let other_build = format!("service verify --expect-build {}", "0".repeat(64));
    consortium.birch.run_line(&other_build).expect_exit(13);
    consortium.assert_stopped(ALL_DEPOSITS, None, "Failed check");
    succeed(&consortium.birch, &["service verify --accept virtual-platform"]);
    consortium.assert_passed(ALL_DEPOSITS);
}

#[test]
#[ignore = "slow"]
fn node_without_tee_stops_every_interface() {
    let consortium = with_study();
    consortium.join_unverified("");
    consortium.show_study();
    consortium.assert_only_acceptance_passes(ALL_DEPOSITS, "virtual-platform", "No TEE");
}

#[test]
#[ignore = "needs CGS_SIMULATED_GUEST_BIN, user namespaces, /dev/fuse"]
fn unattested_program_stops_every_interface() {
    let consortium = Consortium::found_in_guest();
    consortium.decide_study_alone();
    consortium.invite("");
    consortium.log_in();
    succeed(&consortium.birch, &["service verify", "member activate"]);
    consortium.show_study();
    consortium.assert_only_acceptance_passes(ALL_DEPOSITS, "unattested-program", "Unverified program");
}

#[test]
#[ignore = "needs CGS_SIMULATED_GUEST_BIN, user namespaces, /dev/fuse"]
fn d243_removal_in_a_browser_destroys_the_lock_key_while_the_host_stalls() {
    let consortium = Consortium::found_in_guest();
    let Consortium { founder, node, .. } = &consortium;
    consortium.decide_study_alone();
    let locks = || fs::read_to_string(founder.profiles.join("me/countersigning-locks.json")).unwrap();
    for interface in [Interface::WebUi, Interface::Portal] {
        succeed(founder, &["secret put study rows --value v"]);
        assert!(locks().contains("rows"));
        let server = Server::start(interface, founder, "me");
        let client = server.client("sam");
        let page = client.get("/ui/contracts/study/data");
        assert!(page.text.contains("/study/data/rows/pause-data"), "{page:#?}");
        let remove = move || {
            client.post("/ui/contracts/study/data/rows/remove-data", &[("form_token", page.field("form_token"))])
        };
        std::thread::scope(|scope| {
            let mut removal = None;
            node.stall(|| {
                removal = Some(scope.spawn(remove));
                server.wait_until(|| !locks().contains("rows"));
            });
            let response = removal.unwrap().join().unwrap();
            assert_eq!(response.status, 303, "{response:#?}");
        });
    }
}

#[test]
#[ignore = "needs CGS_SIMULATED_GUEST_BIN, user namespaces, /dev/fuse"]
fn transferable_key_stops_every_interface() {
    let start = |node: &mut Node| {
        // Only a strict service binds its key.
        node.configure(|node| node["command"]["start"]["strict"] = false.into());
        node.start_in_guest();
    };
    let consortium = Consortium::found_by(start, Risk::UnattestedProgram);
    consortium.decide_study_alone();
    consortium.invite("");
    consortium.log_in();
    succeed(&consortium.birch, &["service verify --accept unattested-program", "member activate"]);
    consortium.show_study();
    consortium.assert_only_acceptance_passes(ALL_DEPOSITS, "unproven-custody", "Service key");
}

#[test]
#[ignore = "slow"]
fn stale_key_is_in_the_inbox_and_the_verification() {
    let consortium = with_study();
    let founder = &consortium.founder;
    founder.decide("ca enable study");
    founder.online("me", async |service| service.generate_authority_key("study").await);
    consortium.join("");
    consortium.show_study();
    let inbox = consortium.birch.run_line("status --verbose").expect_exit(0);
    assert!(inbox.contains("replace: the CA key of contract study"), "{inbox}");
    assert!(inbox.contains("cgs ca rotate study --compromised"), "{inbox}");
    assert!(consortium.birch.run_line("service verify --accept virtual-platform").expect_exit(0).contains("is stale"));
}

#[test]
#[ignore = "slow"]
fn earlier_constitution_stops_every_interface() {
    let consortium = Consortium::found();
    consortium.amend_constitution();
    consortium.founder.decide("constitution propose node/constitution.js");
    consortium.decide_study_alone();
    consortium.join("");
    consortium.show_study();
    consortium.assert_only_acceptance_passes(ALL_DEPOSITS, "custom-rules", "Rules");
}

#[test]
#[ignore = "slow"]
fn unseen_contract_stops_every_interface_until_web_ui_shows_it() {
    let consortium = with_study();
    let policy = format!("policy propose study --host-data {}", "ab".repeat(32));
    consortium.founder.decide(&policy);
    consortium.join("");
    let show = |interface, path| {
        let server = consortium.serve(interface);
        assert_eq!(server.client("kim").get(path).status, 200);
    };
    // Loading the page in a team portal accepts nothing for the organisation.
    show(Interface::Portal, "/ui/contracts/study/agreement");
    // The overview shows neither the text nor the policy.
    show(Interface::WebUi, "/ui/contracts/study");
    consortium.assert_stopped(STUDY_DEPOSITS, Some("existing-contract"), "Contract");
    show(Interface::WebUi, "/ui/contracts/study/agreement");
    consortium.assert_passed(STUDY_DEPOSITS);
}

#[test]
#[ignore = "slow"]
fn deposit_forms_show_the_risks_and_the_advice() {
    let consortium = Consortium::found();
    succeed(&consortium.founder, &["contract create study --file text.json --party member0"]);
    consortium.founder.decide("contract propose study");
    consortium.join("");
    for interface in [Interface::WebUi, Interface::Portal] {
        let server = consortium.serve(interface);
        let client = server.client("lea");
        let data = client.get("/ui/contracts/study/data");
        assert!(data.text.contains("are not sent while") && data.text.contains("nor been shown"), "{data:#?}");
        let fields = [("form_token", data.field("form_token")), ("name", "empty")];
        let retry = client.upload("/ui/contracts/study/secrets", &fields);
        for page in [data.text, retry.text] {
            assert!(page.contains("You are not a party"), "{page}");
        }
    }
}

#[test]
#[ignore = "slow"]
fn portal_needs_two_signers_to_accept_risk_and_one_to_withdraw_consent() {
    let consortium = with_study();
    consortium.join("");
    let server = consortium.serve(Interface::Portal);
    let [lea, lou, kim] = ["lea", "lou", "kim"].map(|person| server.client(person));
    let page = lea.get(RISKS_PAGE);
    let [token, seen] = ["form_token", "seen"].map(|name| (name, page.field(name)));
    assert!(!kim.get(RISKS_PAGE).text.contains("/acceptance"));
    let refused = kim.post(&format!("{RISKS_PAGE}/acceptance"), &[token, seen, ("agreed", "yes")]);
    assert_eq!(refused.status, 403, "{refused:#?}");

    let asked = accept(&lea, "yes").location;
    assert!(asked.starts_with("/desk/requests/"), "{asked}");
    let request = lou.get(&asked);
    assert!(request.text.contains("existing-contract"), "{request:#?}");
    assert!(!consortium.recorder.has_seen(SECRET));
    assert!(!send_key(&consortium, &kim, token));
    let signed = lou.post(&format!("{asked}/confirm"), &[("digest", request.field("digest"))]);
    assert_eq!(signed.location, RISKS_PAGE, "{signed:#?}");
    assert!(send_key(&consortium, &kim, token));

    let withdrawn = lea.post("/ui/contracts/study/consent", &[token, ("to", "off")]);
    assert_eq!(withdrawn.location, "/ui/contracts/study#consent", "{withdrawn:#?}");
    let consent = consortium.founder.online("me", async |service| service.contract_consent("study").await);
    assert_eq!(consent.status.status, client::Switch::Disabled);
}

/// Submits the form for data keys, and returns whether the recorder saw the key.
fn send_key(consortium: &Consortium, client: &Client, token: (&str, &str)) -> bool {
    client.upload("/ui/contracts/study/secrets", &[token, ("name", "key"), ("value", SECRET)]);
    consortium.recorder.has_seen(SECRET)
}

#[test]
#[ignore = "slow"]
fn agent_applies_the_gate_to_service_in_request_headers() {
    let consortium = with_study();
    consortium.join("--no-recovery-share");
    let server = consortium.serve(Interface::Agent);
    let certificate = fs::read(consortium.founder.directory.join("node/service_cert.pem")).unwrap();
    let certificate = base64::Engine::encode(&base64::engine::general_purpose::STANDARD, certificate);
    let endpoint = format!("x-ms-ccf-endpoint: {}", consortium.recorder.url);
    let headers = [endpoint.as_str(), &format!("x-ms-service-cert: {certificate}")];
    let secret = json!({ "value": SECRET });
    let response = server.client("lea").call("PUT", "/contracts/study/secrets/key", &secret, &headers);
    assert!(response.text.contains("RiskNotAccepted"), "{response:#?}");
    assert!(!consortium.recorder.has_seen(SECRET));
}

#[test]
#[ignore = "slow"]
fn vote_for_custom_rules_needs_acceptance() {
    let consortium = with_study();
    consortium.join("");
    let proposed = consortium.founder.run_json("option enable autoapprove-constitution-proposal --vote");
    let id = proposed["proposal"]["proposalId"].as_str().unwrap();
    let ballot = format!("/proposals/{id}/ballots/vote_accept");
    let refused = consortium.serve(Interface::Agent).client("lea").call("POST", &ballot, &json!({}), &[]);
    assert!(refused.status == 403 && refused.text.contains("custom-rules"), "{refused:#?}");
    assert!(refused.text.contains(&format!("/ui/proposals/{id}")), "{refused:#?}");

    let server = consortium.serve(Interface::WebUi);
    let client = server.client("lea");
    let address = format!("/ui/proposals/{id}");
    assert!(!client.get("/ui").text.contains(&format!("{address}/vote")));
    let page = client.get(&address);
    let [token, seen, basis] = ["form_token", "seen", "basis"].map(|name| (name, page.field(name)));
    let vote =
        |accept| client.post(&format!("{address}/vote"), &[token, seen, basis, ("vote", "yes"), ("accept", accept)]);
    assert_eq!(vote("").status, 409);
    assert_eq!(vote(page.field("accept")).location, address);
    let decided = consortium.founder.online("me", async |service| service.proposal(id).await);
    assert_eq!(decided.state, ProposalState::Accepted);
}

#[test]
#[ignore = "slow"]
fn user_of_agent_reads_governance_and_passes_the_gate() {
    let consortium = with_study();
    let founder = &consortium.founder;
    founder.decide("option enable autoapprove-cleanroompolicy-proposal");
    let keys = json!({"issuer": "https://login.microsoftonline.com/{tenantid}/v2.0"});
    let issuer = crate::sign_in::Issuer::with_published_keys(founder, &keys);
    crate::sign_in::vote(founder, "Microsoft Entra ID");
    let claims =
        json!({"iss": "https://sts.windows.net/72f98/", "aud": "4711a", "oid": "8a384", "tid": "72f98", "ver": "1.0"});
    let bearer = format!("authorization: Bearer {}", issuer.token(&claims));
    let headers = ["x-ms-auth-mode: FromAuthHeader", &bearer];
    let server = Server::start(Interface::Agent, founder, "me");
    let client = server.client("user");
    let members = client.call("GET", "/members", &json!({}), &headers);
    assert_eq!(members.status, 200, "{members:#?}");
    let refused = client.call("PUT", "/contracts/study/secrets/key", &json!({ "value": SECRET }), &headers);
    assert!(refused.status == 403 && refused.text.contains("RiskNotAccepted"), "{refused:#?}");
    assert!(refused.text.contains(RISKS_PAGE), "{refused:#?}");
    assert!(!founder.run_line("secret list study").expect_exit(0).contains("_key"));
}
