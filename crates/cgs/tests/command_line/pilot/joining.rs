//! Tests mistakes and interruptions in `cgs service create`, `cgs member invite` and `cgs join`.

use std::net::TcpListener;

use serde_json::json;

use super::organisation::Organisation;
use crate::{
    guest_image::write_images,
    support::{Node, free_port},
};

const TRUST: &str = "--accept virtual-platform";

fn create_command(port: u16) -> String {
    format!("service create --name helio --address 127.0.0.1:{port}")
}

fn wait_until_free(port: u16) {
    let is_free = (0..1000).any(|_| {
        std::thread::sleep(std::time::Duration::from_millis(10));
        TcpListener::bind(("127.0.0.1", port)).is_ok()
    });
    assert!(is_free);
}

fn from_the_call(created: &serde_json::Value) -> String {
    let [fingerprint, code] = ["fingerprint", "code"].map(|field| created[field].as_str().unwrap());
    format!("--fingerprint {fingerprint} --code helio={code}")
}

/// Returns a founder, and the options with which others join its service.
fn founder() -> (Organisation, String) {
    let helio = Organisation::new();
    let created = helio.run_json(&format!("{} {TRUST}", create_command(free_port())));
    (helio, format!("{TRUST} {}", from_the_call(&created)))
}

/// Returns a partner that has sent its request, and the request's code.
fn partner(name: &str, inviter: &Organisation) -> (Organisation, String) {
    let partner = Organisation::new();
    let request = partner.run_json(&format!("join --name {name}"));
    partner.send(&format!("{name}.pem"), inviter);
    (partner, request["code"].as_str().unwrap().to_owned())
}

#[test]
#[ignore = "slow"]
fn creation_checks_its_options_first_and_resumes() {
    let helio = Organisation::new();
    let port = free_port();
    let create = format!("{} {TRUST}", create_command(port));
    helio.expect(&create_command(port), 2, TRUST);
    let listener = TcpListener::bind(("127.0.0.1", port)).unwrap();
    helio.expect(&create, 1, "another --address");
    drop(listener);
    assert!(helio.files().is_empty());

    // A directory in place of the log stops the command between the configuration and the node's start.
    helio.paste("mkdir -p service/node.log").expect_exit(0);
    helio.expect(&create, 1, "node.log");
    helio.paste("rmdir service/node.log").expect_exit(0);
    let created = helio.run_json(&create);
    assert_eq!(helio.run_json(&create), created);
    helio.kill_node();
    wait_until_free(port);
    assert_eq!(helio.run_json(&create), created);
    helio.paste("grep -l PRIVATE service/*.pem").expect_exit(1);

    let elsewhere = format!("{} {TRUST}", create_command(free_port()));
    helio.expect(&elsewhere, 1, "Repeat the original options");
    helio.expect(&format!("{elsewhere} second"), 1, "--profile");
    helio.expect(&create.replace("helio", "other"), 1, "another directory");
    assert!(!helio.directory.join("second").exists());

    helio.paste("mv .config/cgs/.keys moved").expect_exit(0);
    helio.expect("member list", 1, "If you moved it, run `cgs login helio");
}

#[test]
#[ignore = "slow"]
fn node_is_stopped_without_privileges_and_only_from_its_own_directory() {
    let (helio, _) = founder();
    // Root could inspect the node's process, which its owner otherwise cannot.
    let run = |line: &str| {
        let unprivileged = "$([ $(id -u) != 0 ] || echo setpriv --bounding-set -sys_ptrace --inh-caps -sys_ptrace)";
        helio.paste(&format!("{unprivileged} cgs service {line} --output json"))
    };
    helio.paste("mkdir copy && cp service/node.json service/node.pid copy").expect_exit(0);
    run("stop copy").expect_exit(1);
    for (command, outcome) in [("start", r#""started": false"#), ("stop", r#""stopped": true"#)] {
        let said = run(command).expect_exit(0);
        assert!(said.contains(outcome), "{said}");
    }
}

#[test]
#[ignore = "slow"]
fn wrong_requests_codes_and_invitations_change_nothing() {
    let (helio, options) = founder();
    let (ada, code) = partner("ada", &helio);
    let (birch, other_code) = partner("birch", &helio);
    let proposals = helio.run_json("proposal list");
    let mix = "sed '/END CERT/q' ada.pem > bare.pem && sed '1,/END CERT/d' birch.pem | cat bare.pem - > mixed.pem";
    helio.paste(&format!("{mix} && cp ada.pem helio.pem")).expect_exit(0);
    for (arguments, exit, fix) in [
        ("ada.pem".to_owned(), 2, "--code"),
        ("ada".to_owned(), 2, "--file"),
        ("ada.pem --file x.json".to_owned(), 1, "omit --file"),
        ("ada.pem ada.pem".to_owned(), 2, "one file for each"),
        (format!("ada.pem birch.pem --code {code}"), 2, "one --code for each"),
        (format!("ada.pem birch.pem --code {code} --code {code}"), 13, "send it again"),
        (format!("mixed.pem --code {code}"), 13, "send it again"),
        (format!("bare.pem --code {code}"), 1, "no recovery key"),
        (format!("helio.pem --code {code}"), 1, "Rename the request file"),
    ] {
        helio.expect(&format!("member invite {arguments}"), exit, fix);
    }
    helio.answer("cgs member invite ada.pem", &[&other_code]).expect_exit(13);
    assert_eq!(helio.run_json("proposal list"), proposals);

    // The inviter registers Birch's recovery key for Ada.
    helio.run_json("member add ada --cert mixed.pem --vote");
    helio.expect(&format!("member invite ada.pem --code {code}"), 1, "other keys");
    helio.expect("member invite ada --file ada.json", 0, "only this machine can reach");
    helio.send("ada.json", &ada);
    helio.send("ada.json", &birch);
    birch.expect(&format!("join ada.json {options}"), 1, "your own invitation");
    ada.expect("join ada.pem", 1, "cgs member invite");
    ada.expect("join ada.json", 2, TRUST);
    ada.expect(&format!("join ada.json {TRUST}"), 2, "--fingerprint");
    ada.expect(&format!("join ada.json {TRUST} --fingerprint {}", "0".repeat(64)), 13, "Call the member");
    ada.expect(&format!("join ada.json {options}"), 13, "recovery key");
    assert!(!ada.profiles.join("ada").exists());
    helio.expect("service info", 0, "1 of 2 active");
}

#[test]
#[ignore = "slow"]
fn joining_resumes_and_later_members_wait_for_the_vote() {
    let (helio, options) = founder();
    let (ada, code) = partner("ada", &helio);
    assert_eq!(ada.run_json("join --name ada")["code"], code);
    // An interrupted invitation can leave a proposal without its author's vote.
    helio.run_json("member add ada --cert ada.pem");
    helio.run_json(&format!("member invite ada.pem --code {code}"));
    assert_eq!(helio.run_json("proposal list").as_array().unwrap().len(), 2);
    helio.send("ada-invitation.json", &ada);
    ada.answer(&format!("cgs join ada-invitation.json {TRUST}"), &["y", "n"]).expect_exit(1);
    assert!(!ada.profiles.join("ada").exists());

    // This is the state after an interruption that follows the activation.
    let keys = "--member-cert .config/cgs/.keys/ada_cert.pem --member-key .config/cgs/.keys/ada_privk.pem";
    ada.run_json(&format!("login ada --invitation ada-invitation.json {keys}"));
    ada.run_json(&format!("service verify {TRUST}"));
    ada.run_json("member activate");
    let join = format!("join ada-invitation.json {options}");
    let joined = ada.run_json(&join);
    assert_eq!(ada.run_json(&join), joined);
    assert_eq!(ada.paste("ls .config/cgs/.keys/*spare*").out.lines().count(), 1);
    assert_eq!(ada.online("ada", async |service| service.recoveries().await).rehearsals.len(), 2);

    let (birch, own_code) = partner("birch", &helio);
    let invite = format!("member invite birch.pem --code {own_code}");
    let waiting = helio.run_json(&invite);
    assert_eq!(waiting["invitations"], json!([]));
    assert_eq!(waiting["openProposals"][0]["waitingFor"], json!(["ada"]));
    helio.expect(&invite, 0, "run this command again");
    helio.expect("member invite birch --file birch.json", 1, "still open");
    ada.approve("").expect_exit(0);
    helio.run_json("member invite birch.pem");
    helio.send("birch-invitation.json", &birch);
    let join = format!("join birch-invitation.json {options}");
    birch.expect(join.split_once(" --code").unwrap().0, 2, "--code");
    birch.expect(&join, 13, "matches the member ada");
    // The inviter must be unable to take a partner's name, or to leave a partner out.
    let swapped = format!("{} --code helio={code}", join.replace("helio=", "ada="));
    birch.expect(&swapped, 13, "no --code matches");
    birch.expect(&format!("{join} --code ada={code} --code cedar={code}"), 13, "no member cedar");
    assert!(!birch.profiles.join("birch").exists());
    birch.expect(&format!("{join} --verbose"), 13, "can be read, by any 2 of");
    for _ in 0..2 {
        birch.run_line(&format!("{join} --code ada={code}")).expect_exit(0);
    }
    let report = birch.run_json(&format!("service verify {TRUST}"));
    assert_eq!(report["quorums"]["current"]["threshold"], 2);
    helio.expect("service info", 0, "3 of 3 active");

    let (second, options) = founder();
    ada.expect("join --name ada", 0, "--profile with a new name");
    ada.send("ada.pem", &second);
    second.run_json(&format!("member invite ada.pem --code {code}"));
    second.send("ada-invitation.json", &ada);
    ada.expect(&format!("--profile second join ada-invitation.json {options}"), 13, "Use new keys");
    assert!(!ada.profiles.join("second").exists());
}

#[test]
#[ignore = "slow"]
fn d191_each_service_on_a_machine_gets_its_own_keys() {
    let (helio, options) = founder();
    assert!(!helio.directory.join("service/README.md").exists());
    let create = format!("{} {TRUST} --profile real", create_command(free_port()));
    helio.expect(&create, 1, "another directory");
    let second = helio.run_json(&format!("{create} second"));
    assert_eq!(helio.run_json(&format!("{create} second")), second);
    assert!(!options.contains(second["code"].as_str().unwrap()));

    let birch = Organisation::new();
    for (profile, options) in [("helio", options), ("real", format!("{TRUST} {}", from_the_call(&second)))] {
        let request = birch.paste(&format!("cgs --profile {profile} join --name 'Birch Media' --output json"));
        let request: serde_json::Value = serde_json::from_str(&request.out).unwrap();
        if profile == "helio" {
            birch.expect("status", 1, "you have keys");
        }
        birch.send("birch-media.pem", &helio);
        birch.paste("rm birch-media.pem").expect_exit(0);
        let code = request["code"].as_str().unwrap();
        helio.run_json(&format!("--profile {profile} member invite birch-media.pem --code {code}"));
        helio.send("birch-media-invitation.json", &birch);
        birch.run_json(&format!("join birch-media-invitation.json {options}"));
        helio.expect(&format!("--profile {profile} service info"), 0, "2 of 2 active");
    }
    // The profile `real` is selected, and knows its node's directory.
    helio.expect("service start", 0, "the node in service at https://");
    helio.expect("service start", 0, "note: the selected profile, real, uses the service at");
    let stopped = helio.paste("mkdir elsewhere && cd elsewhere && cgs service stop").expect_exit(0);
    assert!(stopped.contains("/second at https://") && !stopped.contains("note:"), "{stopped}");
}

#[test]
#[ignore = "slow"]
fn mistakes_with_an_accepted_contract_lead_to_the_right_command() {
    let (helio, _) = founder();
    helio.paste("echo Totals only. > study.md && echo 'SELECT count(*) FROM patients' > all.sql").expect_exit(0);
    let propose = "contract propose study --file study.md --for jobs --owner helio --host-here --vote";
    helio.run_json(propose);
    for (line, hint) in [
        (propose, "cgs contract amend study"),
        ("contract propose study", "cgs contract amend study"),
        ("query propose study all.sql", "is for jobs"),
        ("audit report study", "--contract"),
    ] {
        let refused = helio.paste(&format!("! cgs {line}")).expect_exit(0);
        assert!(refused.contains(hint), "{line}: {refused}");
    }
    assert_eq!(helio.run_json("log study"), helio.run_json("log --contract study"));
    helio.run_json("service stop");
    helio.expect("service recover service", 0, "`cgs service start`");
}

/// Gives an organisation a node image that contains this build, and returns its launch measurement.
fn install_image(organisation: &Organisation) -> String {
    write_images(organisation);
    let digest = "$(openssl dgst -sha256 -r \"$(command -v cgs)\" | cut -c 1-64)";
    organisation.paste(&format!("sed -i s/{}/{digest}/ node.guest.json", "ab".repeat(32))).expect_exit(0);
    organisation.run_json("deployment guest node.guest.json")["measurement"].as_str().unwrap().to_owned()
}

#[test]
#[ignore = "needs CGS_SIMULATED_GUEST_BIN, user namespaces, /dev/fuse, openssl"]
fn only_the_start_of_the_node_differs_in_a_tee() {
    let helio = Organisation::new();
    let measurement = install_image(&helio);
    let port = free_port();
    let create = format!("{} --image node.guest.json", create_command(port));
    assert_eq!(helio.run_json(&create)["status"], "Configured");
    helio.run_line("node check service/node.json --untrusted-config").expect_exit(0);
    helio.expect(&create, 3, "run this command again");
    let start = |copy: &str, is_strict: bool| {
        helio.paste(&format!("cp -r service {copy}")).expect_exit(0);
        let mut node = Node::in_directory(helio.directory.join(copy), &format!("127.0.0.1:{port}"));
        node.configure(|node| node["command"]["start"]["strict"] = is_strict.into());
        node.install_genoa();
        node.start_in_guest_with(&["--measurement", &measurement]);
        node
    };
    let altered = start("altered", false);
    helio.expect(&format!("{create} --accept unproven-custody"), 13, "unchanged configuration");
    drop(altered);
    wait_until_free(port);

    let _node = start("host", true);
    let options = from_the_call(&helio.run_json(&create));
    let (ada, code) = partner("ada", &helio);
    install_image(&ada);
    helio.run_json(&format!("member invite ada.pem --code {code}"));
    helio.send("ada-invitation.json", &ada);
    let join = format!("join ada-invitation.json --image node.guest.json {options}");
    ada.expect(&join, 0, "protection: program attested");
}

#[test]
#[ignore = "needs CGS_SIMULATED_GUEST_BIN, user namespaces, /dev/fuse, openssl"]
fn d156_machine_below_the_baseline_creates_no_key_until_the_risk_is_accepted() {
    let helio = Organisation::new();
    let measurement = install_image(&helio);
    let port = free_port();
    let create = format!("{} --image node.guest.json", create_command(port));
    helio.run_json(&create);
    let mut node = Node::in_directory(helio.directory.join("service"), &format!("127.0.0.1:{port}"));
    let chip = node.install_genoa();
    chip.install_firmware([10, 0, 0, 0, 0, 0, 0x1b, 0x58]).unwrap();
    node.spawn_in_guest(&["--measurement", &measurement]);
    assert_ne!(node.exit_code(), Some(0));
    let log = node.log();
    assert!(log.contains("AMD-SB-3059 (SNP firmware 27") && log.contains("--accept forgeable-evidence"), "{log}");
    assert!(!node.directory.join("service_cert.pem").exists());

    let accepting = format!("{create} --accept forgeable-evidence");
    helio.expect(&accepting, 3, "start it again");
    node.start_in_guest_with(&["--measurement", &measurement]);
    assert_eq!(helio.run_json(&accepting)["status"], "Open");
    helio.expect("service verify", 0, "exposed to AMD-SB-3059");
}
