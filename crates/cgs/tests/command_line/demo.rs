//! Command-line tests for `cgs demo`.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    net::TcpStream,
    os::unix::fs::symlink,
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use crate::{
    deployment,
    support::{CGS, TestUser, free_port, shell::project},
    ui::Browser,
};
use rustix::process::{Pid, Signal, kill_process};

/// Several times the demo's duration on an idle machine, to allow for tests running in parallel.
const DEMO_TIMEOUT: Duration = Duration::from_secs(40);
const INSTALL_FULL: &str = "cargo install --locked --path crates/cgs";

#[test]
fn dev_exits_with_workload_exit_code() {
    let scratch = tempfile::tempdir().unwrap();
    let person = TestUser::new(scratch.path(), "profiles");
    let said = person.paste("cgs dev -- sh -c 'exit 7'").expect_exit(7);
    assert!(said.contains("sh failed (exit status: 7)"), "{said}");
}

#[test]
fn demo_leaves_a_protected_service() {
    let scratch = tempfile::tempdir().unwrap();
    run_demo(scratch.path(), &["demo", "--dir", "kept"]);
    let configuration = fs::read(scratch.path().join("kept/node/node.json")).unwrap();
    let configuration: serde_json::Value = serde_json::from_slice(&configuration).unwrap();
    assert_eq!(configuration["command"]["start"]["strict"], true);
}

#[test]
fn dev_parties_deposit_without_warnings() {
    let scratch = tempfile::tempdir().unwrap();
    let person = TestUser::new(scratch.path(), "profiles");
    let put = "cgs --profile-dir \"$HERE/dev/profiles\" secret put trial key --file \"$HERE/value\"";
    fs::write(scratch.path().join("value"), "synthetic").unwrap();
    let said = person.paste(&format!("HERE=$PWD cgs dev --dir dev -- sh -c '{put}'")).expect_exit(0);
    assert!(said.contains("stored in trial"), "{said}");
    assert!(!said.to_lowercase().contains("warn"), "{said}");
}

/// Runs the demo to completion with its temporary files under `scratch`, and returns its output.
fn run_demo(scratch: &Path, arguments: &[&str]) -> String {
    let person = TestUser::new(scratch, "profiles");
    let output = person.command(arguments).env("TMPDIR", scratch).output().unwrap();
    let said = String::from_utf8(output.stdout).unwrap();
    assert!(output.status.success(), "{said}\n{}", String::from_utf8_lossy(&output.stderr));
    said
}

#[track_caller]
fn assert_in_order(said: &str, parts: &[&str]) {
    parts.iter().fold(0, |at, part| {
        let found = said[at..].find(part);
        assert!(found.is_some(), "{part:?} is missing or out of order:\n{said}");
        at + found.unwrap_or_default() + part.len()
    });
}

/// Returns a user who can start `program` as `./cgs`.
fn user_of(program: &Path, scratch: &Path) -> TestUser {
    symlink(program, scratch.join("cgs")).unwrap();
    TestUser::new(scratch, "profiles")
}

/// Returns a user whose `./cgs` has the features of `cargo demo`.
fn user_of_demo_build(scratch: &Path) -> TestUser {
    let program = std::env::var_os("CGS_DEMO_BIN").unwrap();
    user_of(&fs::canonicalize(program).unwrap(), scratch)
}

/// Makes a command line find no program on the PATH, and keep its temporary files in the working directory.
fn isolated(line: &str) -> String {
    format!("PATH=/nonexistent TMPDIR=$PWD {line}")
}

#[test]
#[ignore = "needs CGS_DEMO_BIN"]
fn demo_build_runs_the_demo_and_its_suggestions() {
    let scratch = tempfile::tempdir().unwrap();
    let person = user_of_demo_build(scratch.path());
    let said = person.paste(&isolated("./cgs demo")).expect_exit(0);
    assert_in_order(&said, &["Ledger verified", "To see more", "Run a pilot", INSTALL_FULL]);
    let (_, closing) = said.split_once("To see more").unwrap();
    let commands = closing.lines().filter_map(|line| line.strip_prefix("  "));
    let suggestions: Vec<_> = commands.filter(|line| *line != INSTALL_FULL).collect();
    assert!(!suggestions.is_empty(), "{said}");
    for line in suggestions {
        person.paste(&isolated(line)).expect_exit(0);
    }
}

#[test]
#[ignore = "needs CGS_DEMO_BIN"]
fn demo_build_refuses_what_it_omits() {
    let (scratch, _node, owner) = crate::support::open_service();
    let person = user_of_demo_build(scratch.path());
    let parquet = project().join("apps/tabular/tests/files/parquet/snappy.parquet");
    fs::create_dir(scratch.path().join("parts")).unwrap();
    for name in ["parts/a.parquet", "a.dat"] {
        fs::copy(&parquet, scratch.path().join(name)).unwrap();
    }
    fs::write(scratch.path().join("a.xlsx"), b"PK\x03\x04\x14\0").unwrap();
    let phones = "phone,visits\n+1 202 555 0100,1\n202 555 0101,2\n";
    fs::write(scratch.path().join("phones.csv"), phones).unwrap();
    let describe_phones = "table describe phones.csv --data member0/phones --person phone";
    person.write("phones.json", &person.run_line(describe_phones).json(0));

    for (line, code, omitted) in [
        ("demo --keep", 1, "the web UI"),
        ("table describe parts/a.parquet", 1, "omits Parquet"),
        ("table describe - <parts/a.parquet", 1, "omits Parquet"),
        ("table describe parts", 1, "omits Parquet"),
        ("table describe a.xlsx", 1, "omits Excel"),
        ("result open study answer --export answer.xlsx", 2, "omits Excel"),
        (describe_phones, 1, "omits phone numbers"),
    ] {
        let said = person.paste(&format!("./cgs {line}")).expect_exit(code);
        assert_in_order(&said, &[omitted, INSTALL_FULL]);
    }

    owner.write("text.json", &"Counts of people.".into());
    let terms = "--party member0 --reviewer member0 --recipient member0 --budget 'privacy of people: rho 8'";
    owner.paste(&format!("cgs contract create study --file text.json {terms}")).expect_exit(0);
    owner.decide("contract propose study");
    // A pasted command accepts no risks, so the first deposit is made here.
    owner.run_line("secret put study password --value synthetic").expect_exit(0);
    fs::create_dir(scratch.path().join("out")).unwrap();
    let provide = |source: &str| owner.paste(&format!("./cgs data provide study {source} --to out"));
    let said = provide("phones.csv --description phones.json --leave-out --publish-values").expect_exit(1);
    assert_in_order(&said, &["omits phone numbers", INSTALL_FULL]);
    assert_eq!(fs::read_dir(scratch.path().join("out")).unwrap().count(), 0);

    // Any file can be encrypted as it is, but the full build would have checked this file's columns.
    let said = provide("a.dat --raw").expect_exit(0);
    assert_in_order(&said, &["warning: could not check the columns", "omits Parquet"]);
}

#[test]
#[ignore = "needs CGS_DEMO_BIN"]
fn demo_build_describes_other_keys_like_the_full_build() {
    let scratch = tempfile::tempdir().unwrap();
    let person = user_of_demo_build(scratch.path());
    let mut rows = vec!["email,phone,phone_hash".to_owned()];
    rows.extend((10..50).map(|row| format!("p{row}@ada.example,+1 202 555 01{row},{row:a>64}")));
    fs::write(scratch.path().join("people.csv"), rows.join("\n")).unwrap();
    for (key, code) in [("email", 0), ("phone_hash --region US", 0), ("phone_hash --region XX", 1)] {
        let line = format!("table describe people.csv --data ada/people --person {key}");
        let described = person.paste(&format!("./cgs {line}")).expect_exit(code);
        assert_eq!(described, person.run_line(&line).expect_exit(code));
    }
}

#[test]
fn demo_summary_fits_on_one_screen() {
    let scratch = tempfile::tempdir().unwrap();
    let person = user_of(Path::new(CGS), scratch.path());
    let output = person.paste(&isolated("./cgs demo"));
    let said = output.out.clone();
    output.expect_exit(0);
    let story = [
        "without a trusted execution environment",
        "starts a service",
        "Contract accepted",
        "Keys released",
        "15 of 20 sepsis cases",
        "Consent withdrawn",
        "Request refused",
        "403 ContractDisabled",
        "Ledger verified",
        "To see more",
        "./cgs demo --keep",
        "Next, follow \"Run a pilot\"",
        "The manual is ",
    ];
    assert_in_order(&said, &story);
    assert!(said.lines().count() < 50, "{said}");
    assert!(said.lines().all(|line| line.chars().count() <= 100), "{said}");
}

#[test]
fn the_verbose_demo_prints_all_steps_and_removes_its_files() {
    let scratch = tempfile::tempdir().unwrap();
    let started = Instant::now();
    let said = run_demo(scratch.path(), &["demo", "--verbose"]);
    let elapsed = started.elapsed();
    let story = [
        "without a trusted execution environment",
        "verifies the service before joining",
        "identical to the default constitution",
        "NOT verifiable",
        "acknowledging the verified state",
        "recovery threshold of 2; all vote yes",
        "412 PreconditionFailed",
        "votes yes: Open",
        "votes yes: Accepted",
        "generates a deployment from the contract",
        "SHA-256 hash of the container policy",
        "sees a warning about the deployment",
        "container policy: ",
        "3 votes are needed",
        "vote to accept the deployment",
        "encrypts vitals-2025",
        "recorded AMD SEV-SNP evidence",
        "every party consents: enabled",
        "the key for vitals-2025 and decrypts 240 rows",
        "verifies both",
        "after        15 of 20 cases detected",
        "verifies the receipt for each entry",
        "key released for vitals-2025",
        "withdraws consent",
        "403 ContractDisabled, withdrawn by Ada Hospital",
        "receipt verify",
        "signatures are valid",
    ];
    assert_in_order(&said, &story);
    let left: Vec<_> = fs::read_dir(scratch.path()).unwrap().map(|entry| entry.unwrap().path()).collect();
    assert!(left.is_empty(), "{left:?}");
    assert!(elapsed < DEMO_TIMEOUT, "{elapsed:?}");
}

#[test]
fn three_node_demo_survives_primary_failure() {
    let scratch = tempfile::tempdir().unwrap();
    let said = run_demo(scratch.path(), &["demo", "--nodes", "3", "--fast"]);
    let story = ["Two more nodes join", "is killed during the vote", "Contract accepted", "Ledger verified"];
    assert_in_order(&said, &story);
    assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 0);
}

#[test]
fn ctrl_c_stops_the_node_and_removes_all_files() {
    let scratch = tempfile::tempdir().unwrap();
    let person = TestUser::new(scratch.path(), "profiles");
    let mut command = person.command(&["demo", "--output", "json"]);
    let mut child = command.env("TMPDIR", scratch.path()).stdout(Stdio::piped()).spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
    let first = lines.find(|line| line.as_ref().unwrap().contains("is listening on")).unwrap().unwrap();
    let address = first.split("https://").nth(1).unwrap().split(';').next().unwrap().to_owned();
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    let status = child.wait().unwrap();
    assert_eq!(status.code(), Some(130), "{status}");
    assert!(TcpStream::connect(&address).is_err(), "the node still listens at {address}");
    assert_eq!(fs::read_dir(scratch.path()).unwrap().count(), 0);
}

/// Runs the sidecar command that the demo printed, on a different port, and requests a consent check from it.
fn ask_printed_sidecar(said: &str) -> String {
    let port = free_port();
    let before = said[..said.find(" sidecar --endpoint").unwrap()].rfind('\n').unwrap();
    let printed = said[before..].split("\n  curl").next().unwrap().trim();
    let mut shell = Command::new("sh");
    let mut sidecar =
        shell.arg("-c").arg(format!("exec {printed} --port {port}")).stdout(Stdio::null()).spawn().unwrap();
    let started = Instant::now();
    let mut stream = loop {
        match TcpStream::connect(("127.0.0.1", port)) {
            Err(_) if started.elapsed() < DEMO_TIMEOUT => std::thread::sleep(Duration::from_millis(10)),
            stream => break stream,
        }
    };
    let answer = stream.as_mut().map(|stream| {
        let request = "POST /consentcheck/execution HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\r\n";
        stream.write_all(request.as_bytes()).and_then(|()| std::io::read_to_string(stream))
    });
    sidecar.kill().unwrap();
    sidecar.wait().unwrap();
    answer.unwrap().unwrap()
}

#[test]
fn printed_commands_work_against_kept_node() {
    let scratch = tempfile::tempdir().unwrap();
    let person = TestUser::new(scratch.path(), "unused");
    let said = person.run_line("demo --dir demo --keep --fast").expect_exit(0);
    let pid: i32 = said.split("(process ").nth(1).unwrap().split(')').next().unwrap().parse().unwrap();
    let answers = || {
        for name in ["Helio Insights", "Ada Hospital", "Birch Models"] {
            let line = said.lines().find(|line| line.contains(name) && line.contains("/ui/open?key=")).unwrap();
            let page = Browser::open(line.split_whitespace().last().unwrap()).get("/ui");
            assert!(page.starts_with("HTTP/1.1 200") && page.contains(&format!("<bdi>{name}</bdi>")), "{page}");
        }
        person
            .run_line("--profile-dir demo/profiles --profile ada-hospital contract show sepsis-early-warning")
            .expect_exit(0);
        person.run_line("--profile-dir demo/profiles --profile birch service verify").expect_exit(12);
        let verify = "--profile birch service verify --accept virtual-platform";
        assert!(said.contains(verify), "{said}");
        person.run_line(&format!("--profile-dir demo/profiles {verify}")).expect_exit(0);
        person
            .run_line("--profile-dir demo/profiles --profile ada-hospital consent give sepsis-early-warning")
            .expect_exit(0);
        let generate = "--profile-dir demo/profiles --profile helio deployment generate sepsis-early-warning";
        person
            .run_line(&format!("{generate} --to made --sidecars {}", deployment::locate_fixture("release").display()))
            .expect_exit(0);
        assert!(ask_printed_sidecar(&said).contains(r#"{"status":"enabled"}"#));
        person.run_line("--profile-dir demo/profiles --profile helio proposal list --output json").json(0)
    };
    let outcome = std::panic::catch_unwind(std::panic::AssertUnwindSafe(answers));
    kill_process(Pid::from_raw(pid).unwrap(), Signal::TERM).unwrap();
    assert_eq!(outcome.unwrap().as_array().unwrap().len(), 6);
    assert!(scratch.path().join("demo/receipt.json").exists());
    let again = person.run_line("demo --dir demo").expect_exit(1);
    assert!(again.contains("not empty"), "{again}");
}
