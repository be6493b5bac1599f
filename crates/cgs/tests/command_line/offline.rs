//! Tests commands that need no service, and their errors.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::os::unix::fs::PermissionsExt;

use crate::support::{TestUser, free_port};

fn person() -> (tempfile::TempDir, TestUser) {
    let scratch = tempfile::tempdir().unwrap();
    let person = TestUser::new(scratch.path(), "config");
    (scratch, person)
}

#[test]
fn help_includes_tutorial_and_exit_codes() {
    let (_scratch, person) = person();
    let help = person.run_line("--help").expect_exit(0) + &person.run_line("help exit-codes").expect_exit(0);
    for part in ["cgs demo", "Run a pilot", "Exit codes:", "rolled back or forked", "not verifiable"] {
        assert!(help.contains(part), "{part}: {help}");
    }
    let help = person.run_line("contract update --help").expect_exit(0);
    assert!(help.contains("--version 2.31"), "{help}");
    assert!(person.run_line("contract").expect_exit(2).contains("propose"));
}

/// System services start without `HOME`.
#[test]
fn profileless_commands_work_without_home_directory() {
    let (_scratch, person) = person();
    let say = |arguments: &[&str]| {
        let mut command = person.command(arguments);
        let output = command.env_clear().output().unwrap();
        String::from_utf8(output.stderr).unwrap()
    };
    for arguments in [&["node", "--config", "none.json"][..], &["ledger", "verify", "none"]] {
        let error = say(arguments);
        assert!(error.contains("none") && !error.contains("HOME"), "{error}");
    }
    assert!(say(&["profile", "list"]).contains("--profile-dir"));
}

#[test]
fn submit_checks_sidecar_before_reading_file() {
    let (_scratch, person) = person();
    let address = format!("127.0.0.1:{}", free_port());
    let submit = "cgs result submit /dev/zero --name zeros --summary none --to zeros.encrypted";
    let error = person.paste(&format!("timeout 20 {submit} --sidecar {address}")).expect_exit(1);
    assert!(error.contains("Is a sidecar running there?"), "{error}");
}

#[test]
fn completions_include_all_commands() {
    let (_scratch, person) = person();
    for (shell, part) in
        [("bash", "complete --"), ("zsh", "complete --"), ("fish", "complete --"), ("elvish", "activate")]
    {
        let script = person.run_line(&format!("completions {shell}")).expect_exit(0);
        assert!(script.contains(part) && !script.contains("No such"), "{shell}");
    }
    assert!(person.cgs(&["complete", "--", ""]).expect_exit(0).contains("contract\t"));
    assert!(person.cgs(&["complete", "--", "member", "a"]).expect_exit(0).contains("activate\t"));
    person.run_line("completions tcl").expect_exit(2);
}

#[test]
fn every_command_has_man_page() {
    let (scratch, person) = person();
    person.run_line("man --dir manual").expect_exit(0);
    let page = |name: &str| std::fs::read_to_string(scratch.path().join(format!("manual/{name}.1"))).unwrap();
    let commands = person.run_line("reference commands").expect_exit(0);
    let mut count = 0;
    let titles = commands.lines().filter_map(|line| line.trim_start_matches('#').strip_prefix(" cgs "));
    let listed = commands.lines().filter_map(|line| Some(line.strip_prefix("- `cgs ")?.split_once("`: ")?.0));
    for command in titles.chain(listed) {
        let page = page(&format!("cgs-{}", command.replace(' ', "-")));
        assert!(page.contains(".SH DESCRIPTION"), "{command}: {page}");
        count += 1;
    }
    assert!(count > 100, "{count}");
    assert_eq!(std::fs::read_dir(scratch.path().join("manual")).unwrap().count(), count + 1, "and one for all");
    assert!(page("cgs-contract-propose").contains("\n  cgs contract propose trial"), "examples keep their lines");
}

#[test]
fn reference_pages_are_up_to_date() {
    let (_scratch, person) = person();
    for (page, file) in
        [("commands", "commands"), ("firmware", "firmware"), ("limits", "limits"), ("routes", "http-api")]
    {
        let file = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("../../docs/reference/{file}.md"));
        let is = std::fs::read_to_string(file).unwrap();
        let ought = person.run_line(&format!("reference {page}")).expect_exit(0);
        assert!(is == ought, "the page of {page} is stale: cargo xtask docs");
    }
}

#[test]
fn profiles_are_private_and_unreachable_service_is_reported() {
    let (scratch, person) = person();
    person.run_line("member keygen ada").expect_exit(0);
    person.run_line("member keygen srv").expect_exit(0);
    assert!(person.run_line("service info").expect_exit(1).contains("cgs login"));
    let login =
        "login ada --url 127.0.0.1:9 --service-cert srv_cert.pem --member-cert ada_cert.pem --member-key ada_privk.pem";
    let said = person.run_line(login).expect_exit(3);
    assert!(said.contains("no profile was saved") && !scratch.path().join("config/cgs/ada").exists(), "{said}");
    person.store_profile("ada", "127.0.0.1:9", "ada");
    let mode = |path: &str| std::fs::metadata(scratch.path().join(path)).unwrap().permissions().mode() & 0o777;
    assert_eq!((mode("config/cgs"), mode("config/cgs/ada")), (0o700, 0o700));
    assert_eq!((mode("config/cgs/ada/profile.json"), mode("ada_privk.pem")), (0o600, 0o600));
    let stored = std::fs::read_to_string(scratch.path().join("config/cgs/ada/profile.json")).unwrap();
    assert!(!stored.contains("PRIVATE KEY"), "the key stays in its file");
    let said = person.run_line("service info").expect_exit(3);
    assert!(said.contains("https://127.0.0.1:9 is unreachable"), "{said}");
    assert!(person.run_line("--profile nobody service info").expect_exit(1).contains("nobody"));
    person.run_line("login x --url http://h:1 --service-cert ada_cert.pem").expect_exit(2);
    let said = person.run_line("login x --url https://h:1").expect_exit(2);
    assert!(said.contains("To create it, also pass --service-cert"), "{said}");
}

#[test]
fn readable_private_key_triggers_warning() {
    let (scratch, person) = person();
    person.run_line("member keygen ada").expect_exit(0);
    person.run_line("member keygen srv").expect_exit(0);
    let key = scratch.path().join("ada_privk.pem");
    std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o644)).unwrap();
    let login =
        "login ada --url 127.0.0.1:9 --service-cert srv_cert.pem --member-cert ada_cert.pem --member-key ada_privk.pem";
    assert!(person.run_line(login).expect_exit(3).contains("chmod 600"));
}

/// Runs `cgs node init` in a new directory. Returns the configuration and the command's output.
fn init_node(options: &str) -> (serde_json::Value, String) {
    let (scratch, person) = person();
    let said = person.run_line(format!("node init here {options}").trim_end()).expect_exit(0);
    let text = std::fs::read_to_string(scratch.path().join("here/node.json")).unwrap();
    (serde_json::from_str(&text).unwrap(), said)
}

#[test]
fn d230_new_service_has_every_protection_unless_it_is_for_azure_containers() {
    let (config, said) = init_node("");
    let start = &config["command"]["start"];
    assert!(start["strict"] == true && start["members_only_governance"] == true && start["resume"].is_null());
    assert!(said.contains("service key will be bound"), "{said}");

    let (config, said) = init_node("--azure-containers");
    let start = &config["command"]["start"];
    assert!(start["strict"].is_null() && start["members_only_governance"].is_null() && start["resume"] == "auto");
    assert!(said.contains("can read its contracts"), "{said}");
    let (_scratch, person) = person();
    let refused = person.run_line("node init here --azure-containers --join 127.0.0.1:1").expect_exit(2);
    assert!(refused.contains("--azure-containers"), "{refused}");
}

#[test]
fn d230_node_that_other_machines_can_reach_requires_a_tee_unless_the_risk_is_accepted() {
    for (options, is_required) in [
        ("--address 0.0.0.0:8080 --published-address localhost:8080", true),
        ("--published-address cgs.example:8080", true),
        ("--published-address cgs.example:8080 --accept virtual-platform", false),
        ("--service-name cgs.example", true),
        ("--published-address localhost:8080", false),
    ] {
        let (config, said) = init_node(options);
        assert_eq!(config["attestation"]["require_tee"] == true, is_required, "{options}");
        assert_eq!(said.contains("--accept virtual-platform"), is_required, "{said}");
    }
    let (scratch, person) = person();
    let refused = person.run_line("node init here --published-address cgs.example:8080 --file-store").expect_exit(2);
    assert!(refused.contains("--accept virtual-platform") && !scratch.path().join("here").exists(), "{refused}");
}

#[test]
fn invalid_node_config_is_explained() {
    let (scratch, person) = person();
    person.run_line("node init here").expect_exit(0);
    assert!(person.run_line("node init here").expect_exit(1).contains("node.json"), "nothing is overwritten");
    let file = scratch.path().join("here/node.json");
    let text = std::fs::read_to_string(&file).unwrap().replacen("\"logging\"", "\"loging\"", 1);
    std::fs::write(&file, text).unwrap();
    let said = person.run_line("node --config here/node.json").expect_exit(1);
    assert!(said.contains("loging"), "{said}");
    assert!(person.run_line("node --config nowhere.json").expect_exit(1).contains("nowhere.json"));
}

#[test]
fn untrusted_config_check_accepts_generated_file_and_names_refused_setting() {
    let (scratch, person) = person();
    person.run_line("node init here").expect_exit(0);
    person.run_line("member keygen member0 --dir here").expect_exit(0);
    // The member's files are found beside the configuration, not in the working directory.
    let check = "node check here/node.json --untrusted-config";
    assert!(person.run_line(check).expect_exit(0).contains("create a new service"));
    let file = scratch.path().join("here/node.json");
    let text = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, text.replacen("\"nodecert.pem\"", "\"../nodecert.pem\"", 1)).unwrap();
    let said = person.run_line(check).expect_exit(1);
    assert!(said.contains("output_files.node_certificate_file is not allowed"), "{said}");
}

#[test]
fn d03_invalid_constitution_prevents_service_start() {
    let (scratch, person) = person();
    person.run_line("node init . --address 127.0.0.1:0").expect_exit(0);
    person.run_line("member keygen member0 --encryption-key").expect_exit(0);
    let text = std::fs::read_to_string(scratch.path().join("node.json")).unwrap();
    let mut config: serde_json::Value = serde_json::from_str(&text).unwrap();
    config["command"]["start"]["constitution_files"] = serde_json::json!(["rules.js"]);
    std::fs::write(scratch.path().join("node.json"), config.to_string()).unwrap();
    for rules in ["", "not JavaScript", "export function validate(input) {}"] {
        std::fs::write(scratch.path().join("rules.js"), rules).unwrap();
        let said = person.run_line("node --config node.json").expect_exit(1);
        assert!(said.contains("command.start.constitution_files"), "{said}");
    }
    assert!(!scratch.path().join("ledger").exists() && !scratch.path().join("ledger.state").exists());
}

/// A node reserves file descriptors for its ledger. Otherwise, clients with many connections could prevent it from
/// opening its next ledger file.
#[test]
#[ignore = "slow"]
fn node_reserves_file_descriptors_for_ledger() {
    let (scratch, person) = person();
    person.run_line("node init . --address 127.0.0.1:0").expect_exit(0);
    person.run_line("member keygen member0 --encryption-key").expect_exit(0);
    let node = |limit: &str| {
        let line = format!(
            "ulimit {limit} && exec timeout --preserve-status 3 {} node --config node.json",
            crate::support::CGS
        );
        let output = std::process::Command::new("sh").args(["-c", &line]).current_dir(scratch.path()).output().unwrap();
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    };
    let (code, said) = node("-n 1024");
    assert_eq!(code, Some(1), "{said}");
    assert!(said.contains("primary_rpc_interface.max_open_sessions_hard requires 1138 open files"), "{said}");
    let (code, said) = node("-Sn 256");
    assert_eq!(code, Some(0), "the limit is raised where that is allowed: {said}");
}
