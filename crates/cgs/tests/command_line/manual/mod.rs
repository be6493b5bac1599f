//! Types the code blocks of the manual, as the people do for whom its pages are written.
//!
//! Each page has a network of its own, in which the addresses of the guides belong to this machine, and each person a home. The
//! words after the language of a block say who types it, and what happens before (docs/internals/testing.md).

#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a panic is the failure report of a test"
)]

mod blocks;

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use crate::support::{CGS, write_keys};

/// Root of namespaces in which all processes end with the first one.
const UNSHARE: [&str; 7] = [
    "--user",
    "--map-root-user",
    "--net",
    "--pid",
    "--fork",
    "--kill-child",
    "--mount-proc",
];
/// Seconds for a page, on a busy machine.
const LIMIT: &str = "180";
/// Members of services that exist before a page begins.
const MEMBERS: [&str; 4] = ["ada", "birch", "cedar", "helio"];
/// Typed by `tests/cluster/guide.py`, which has a machine for each node, and by `tests/packages/test_guide.py`. The commands about
/// tables and questions are in `tests/packages/answers.sh`, beside a clean room that answers.
const ELSEWHERE: [&str; 6] = [
    "docs/tutorials/first-workload.md",
    "docs/tutorials/private-query.md",
    "docs/members/queries.md",
    "docs/operate/high-availability.md",
    "docs/workloads/write.md",
    "docs/members/tables.md",
];

/// Makes a test of each page, and the list of all.
macro_rules! pages {
    ($($name:ident: $file:literal),+ $(,)?) => {
        const PAGES: &[&str] = &[$($file),+];
        $(
            #[test]
            #[ignore = "needs user namespaces"]
            fn $name() {
                type_page($file);
            }
        )+
    };
}

pages! {
    quickstart: "docs/start/quickstart.md",
    tutorial: "docs/tutorials/three-organisations.md",
    agent: "docs/members/agent.md",
    auditor: "docs/operate/audit.md",
    clean_room: "docs/workloads/sidecar.md",
    consortium: "docs/members/contracts-as-code.md",
    contract: "docs/members/contracts.md",
    data: "docs/members/data.md",
    deployment: "docs/workloads/azure.md",
    desk: "docs/members/team-portal.md",
    identity: "docs/workloads/identity.md",
    install: "docs/start/install.md",
    keys: "docs/members/keys.md",
    member: "docs/members/join.md",
    operator: "docs/operate/service.md",
    upgrade: "docs/operate/upgrade.md",
    own_hosts: "docs/workloads/own-images.md",
    page: "docs/members/web-ui.md",
    pods: "docs/workloads/confidential-containers.md",
    recovery: "docs/operate/recovery.md",
    releases: "docs/workloads/signed-builds.md",
    users: "docs/members/users.md",
}

/// The folder of the project.
fn project() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("../..")
        .canonicalize()
        .unwrap()
}

/// Runs a script in namespaces of its own, and returns whether it succeeded.
fn run(script: &str, directory: &Path, said: &File) -> bool {
    let mut command = Command::new("unshare");
    command
        .args(UNSHARE)
        .args(["timeout", LIMIT, "bash", "-c", script])
        .current_dir(directory);
    let programs = Path::new(CGS).parent().unwrap().display();
    command.env("PATH", format!("{programs}:{}", std::env::var("PATH").unwrap()));
    command
        .env("project", project())
        .env("world", directory)
        .env("TMPDIR", directory);
    for variable in ["CGS_PROFILE", "CGS_PROFILE_DIR", "XDG_CONFIG_HOME", "XDG_RUNTIME_DIR"] {
        command.env_remove(variable);
    }
    command
        .stdin(Stdio::null())
        .stdout(said.try_clone().unwrap())
        .stderr(said.try_clone().unwrap());
    command.status().is_ok_and(|status| status.success())
}

/// Types a page. Panics with everything that was said if a block ends with an exit code that the page does not announce.
fn type_page(page: &str) {
    let scratch = tempfile::tempdir().unwrap();
    let log = scratch.path().join("said");
    let said = File::create(&log).unwrap();
    let keys = scratch.path().join("keys");
    fs::create_dir(&keys).unwrap();
    for member in MEMBERS {
        write_keys(member, &keys);
    }
    let text = fs::read_to_string(project().join(page)).unwrap();
    let world = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/command_line/manual/world.sh");
    let world = fs::read_to_string(world).unwrap();
    let script = format!("{world}\n{}\nat_the_end\n", blocks::script(page, &text));
    let has_succeeded = run(&script, scratch.path(), &said);
    let said = fs::read_to_string(log).unwrap();
    assert!(has_succeeded, "{said}");
    println!("{said}");
}

#[test]
fn every_page_with_commands_is_typed() {
    let mut pages = Vec::new();
    for section in ["start", "tutorials", "concepts", "members", "workloads", "operate"] {
        for entry in fs::read_dir(project().join("docs").join(section)).unwrap() {
            pages.push(format!("docs/{section}/{}", entry.unwrap().file_name().display()));
        }
    }
    let has_commands =
        |page: &String| fs::read_to_string(project().join(page)).is_ok_and(|text| text.contains("```sh"));
    pages.retain(|page| has_commands(page) && !ELSEWHERE.contains(&page.as_str()) && !PAGES.contains(&page.as_str()));
    assert!(pages.is_empty(), "not typed: {pages:?}");
}
