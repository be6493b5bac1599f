//! Checks, for each refusal of the deposit gate and each command that deposits, that the secret never leaves the client.

use std::fs;

use client::custody::Risk;
use serde_json::json;

use super::{BIRCH_KEYS, Consortium, succeed};
use crate::support::CommandOutput;

const SECRET: &str = "synthetic-secret-of-birch";

/// A command that sends `secret` to the service.
struct Deposit {
    command: String,
    secret: String,
}

impl Consortium {
    /// Has the founder create and accept the contract `study`, while it is the only member.
    pub(super) fn decide_study_alone(&self) {
        succeed(&self.founder, &["contract create study --file text.json --budget privacy:8"]);
        self.founder.decide("contract propose study");
    }

    /// Prepares every command that deposits into an existing contract or draft.
    fn deposits_into_contracts(&self) -> Vec<Deposit> {
        let Self { founder, birch, .. } = self;
        let file = |name: &str| birch.directory.join(name);
        let table = json!({
            "data": "birch/visits", "budget": "privacy", "person": {"column": "email", "kind": "email"},
            "rows": "one", "columns": {"ward": {"type": "text", "choices": ["heart"]}},
        });
        birch.write("visits.json", &json!({ "table": table }));
        birch.write("secret.json", &json!({ "purpose": SECRET }));
        fs::write(file("visits.csv"), "email,ward\np@mail.example,heart\n").unwrap();
        birch.write_data_key("data.key");
        let key_file = fs::read_to_string(file("data.key")).unwrap();
        let key = key_file.lines().find(|line| line.starts_with("AGE-SECRET-KEY")).unwrap();
        let sealed = "--file text.json --sealed --party member0 --party birch";
        let version = founder.run_json(&format!("contract create memo {sealed}"))["version"].clone();
        succeed(founder, &[&format!("contract create minutes {sealed}")]);
        let version = version.as_str().unwrap();
        let update = format!("cgs contract update memo --file secret.json --version {version}");
        [
            ("cgs secret put study plain --file secret.json", SECRET),
            ("cgs secret put study encoded --file secret.json --base64", SECRET),
            ("cgs data grant study patients --any", key),
            ("cgs data provide study visits.csv --description visits.json --publish-values", "AGE-SECRET-KEY-1"),
            (&update, SECRET),
            ("EDITOR='cp secret.json' cgs contract edit minutes", SECRET),
        ]
        .map(|(command, secret)| Deposit { command: command.to_owned(), secret: secret.to_owned() })
        .into()
    }

    /// Prepares every command that deposits.
    fn deposits(&self) -> Vec<Deposit> {
        let mut deposits = self.deposits_into_contracts();
        let terms = "--sealed --party member0 --party birch --allow-unreviewed";
        deposits.push(Deposit {
            command: format!("cgs contract create own --file secret.json {terms}"),
            secret: SECRET.to_owned(),
        });
        deposits
    }

    fn attempt(&self, deposit: &Deposit, accepted: &[Risk]) -> CommandOutput {
        let options: Vec<String> = accepted.iter().map(|risk| format!("--accept {risk}")).collect();
        self.recorder.clear();
        let output = self.birch.paste(&format!("{} {}", deposit.command, options.join(" ")));
        assert!(self.recorder.received() > 0, "{}: {output:#?}", deposit.command);
        output
    }

    /// Asserts that no deposit reaches the recorder, and that each refusal has this exit code and mentions `fix`.
    fn assert_refused(&self, deposits: &[Deposit], accepted: &[Risk], code: i32, fix: &str) {
        for deposit in deposits {
            let Deposit { command, secret } = deposit;
            let output = self.attempt(deposit, accepted);
            assert!(!self.recorder.has_seen(secret), "{command} sent the secret: {output:#?}");
            assert!(output.code == code && output.err.contains(fix), "{command}: {output:#?}");
            assert!(output.out.is_empty() && !output.err.contains(secret), "{output:#?}");
        }
        let documents = self.founder.run_json("user-document list");
        assert_eq!(documents, json!([]), "a refused table must not be proposed");
    }

    /// The control: the recorder does see each deposit that passes the gate.
    fn assert_sent(&self, deposits: &[Deposit], accepted: &[Risk]) {
        for deposit in deposits {
            let output = self.attempt(deposit, accepted);
            assert_eq!(output.code, 0, "{}: {output:#?}", deposit.command);
            assert!(self.recorder.has_seen(&deposit.secret), "{}", deposit.command);
        }
    }

    /// Asserts that accepting `risk` is necessary and, together with all other risks, sufficient.
    fn assert_only_acceptance_lifts(&self, deposits: &[Deposit], risk: Risk, code: i32) {
        let others: Vec<Risk> = Risk::ALL.into_iter().filter(|other| *other != risk).collect();
        self.assert_refused(deposits, &others, code, &format!("--accept {risk}"));
        self.assert_sent(deposits, &Risk::ALL);
    }
}

#[test]
#[ignore = "slow"]
fn failed_verification_stops_every_deposit_until_one_passes() {
    let consortium = Consortium::found();
    consortium.decide_study_alone();
    consortium.join("");
    let deposits = consortium.deposits();
    let other_build = format!("service verify --expect-build {}", "0".repeat(64));
    consortium.birch.run_line(&other_build).expect_exit(13);
    consortium.assert_refused(&deposits, &Risk::ALL, 13, "service verify");
    succeed(&consortium.birch, &["service verify --accept virtual-platform"]);
    consortium.assert_sent(&deposits, &[Risk::ExistingContract]);
}

#[test]
#[ignore = "slow"]
fn node_without_tee_stops_every_deposit_of_a_profile_that_has_not_accepted_it() {
    let consortium = Consortium::found();
    consortium.decide_study_alone();
    consortium.join_unverified("");
    let deposits = consortium.deposits();
    consortium.assert_refused(&deposits[..1], &[], 12, "`cgs service verify`, and then run `cgs service acknowledge`");
    consortium.assert_only_acceptance_lifts(&deposits, Risk::VirtualPlatform, 12);
    let verify = "service verify --accept virtual-platform";
    let steps = [verify, "service acknowledge", "contract show study"];
    succeed(&consortium.birch, &steps);
    succeed(&consortium.birch, &["secret put study later --file text.json"]);
}

#[test]
#[ignore = "needs CGS_SIMULATED_GUEST_BIN, user namespaces, /dev/fuse"]
fn unattested_program_stops_every_deposit() {
    let consortium = Consortium::found_in_guest();
    consortium.decide_study_alone();
    consortium.invite("");
    consortium.log_in();
    succeed(&consortium.birch, &["service verify", "member activate"]);
    let deposits = consortium.deposits();
    // Accepting a node without a TEE would include this risk.
    let mut others = Risk::ALL.to_vec();
    others.retain(|risk| ![Risk::UnattestedProgram, Risk::VirtualPlatform].contains(risk));
    consortium.assert_refused(&deposits, &others, 12, "--accept unattested-program");
    consortium.assert_sent(&deposits, &[Risk::UnattestedProgram, Risk::ExistingContract, Risk::UnlockedKey]);
}

#[test]
#[ignore = "slow"]
fn automatic_approval_stops_every_deposit() {
    let consortium = Consortium::found();
    consortium.decide_study_alone();
    consortium.founder.decide("option enable autoapprove-cleanroompolicy-proposal");
    consortium.join("");
    consortium.assert_only_acceptance_lifts(&consortium.deposits(), Risk::CustomRules, 13);
}

#[test]
#[ignore = "slow"]
fn earlier_constitution_stops_every_deposit() {
    let consortium = Consortium::found();
    consortium.amend_constitution();
    consortium.founder.decide("constitution propose node/constitution.js");
    consortium.decide_study_alone();
    consortium.join("");
    consortium.assert_only_acceptance_lifts(&consortium.deposits(), Risk::CustomRules, 13);
}

#[test]
#[ignore = "slow"]
fn unseen_contract_stops_deposits_until_it_and_its_policy_are_shown() {
    let consortium = Consortium::found();
    consortium.decide_study_alone();
    let policy = format!("policy propose study --host-data {}", "ab".repeat(32));
    consortium.founder.decide(&policy);
    consortium.join("");
    let mut deposits = consortium.deposits_into_contracts();
    deposits.retain(|deposit| deposit.command.contains(" study "));
    let fix = "--accept existing-contract";
    consortium.assert_refused(&deposits, &[], 13, fix);
    succeed(&consortium.birch, &["contract show study"]);
    consortium.assert_refused(&deposits[..1], &[], 13, fix);
    succeed(&consortium.birch, &["policy show study"]);
    consortium.assert_sent(&deposits, &[]);
}

#[test]
#[ignore = "slow"]
fn second_profile_inherits_only_signed_acceptances() {
    let consortium = Consortium::found();
    consortium.decide_study_alone();
    consortium.founder.decide("option enable autoapprove-cleanroompolicy-proposal");
    consortium.join("");
    let birch = &consortium.birch;
    let put = |profile: &str, options: &str| {
        birch.run_line(&format!(
            "--profile {profile} secret put study key --file text.json --accept existing-contract {options}"
        ))
    };
    succeed(birch, &[&format!("login laptop --invitation birch.json {BIRCH_KEYS}")]);
    put("birch", "--accept custom-rules").expect_exit(0);
    for profile in ["birch", "laptop"] {
        let said = put(profile, "").expect_exit(13);
        assert!(said.contains("--accept custom-rules"), "{said}");
        // A digest accepts exactly the causes that were listed with it.
        let digest = said.split_whitespace().last().unwrap();
        put(profile, &format!("--accept {}", "0".repeat(digest.len()))).expect_exit(13);
        put(profile, &format!("--accept {digest}")).expect_exit(0);
    }
    succeed(birch, &["--profile birch service acknowledge --accept custom-rules"]);
    put("laptop", "").expect_exit(0);
}
