//! Nodes on a network that breaks, each a real process on a machine of its own: the scripts of `tests/cluster`.

mod operator;

use std::process::Command;

use suites::{Result, python, repository, run};

fn script(words: &[&str]) -> Result<String> {
    let mut command = Command::new(python());
    command.current_dir(repository().join("tests/cluster")).args(words);
    // Plugins of other packages would only cost time.
    command
        .env("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")
        .env("PYTHONDONTWRITEBYTECODE", "1");
    let said = run(&mut command)?.succeeded(&words.join(" "))?;
    print!("{said}");
    Ok(said)
}

#[test]
fn each_check_finds_its_fault() -> Result<()> {
    script(&["-m", "pytest", "-q", "--tb=short", "-p", "no:cacheprovider"]).map(drop)
}

/// Writers, readers, clean rooms, a sidecar and command lines are at work meanwhile.
#[test]
#[ignore = "needs user namespaces, /dev/net/tun, libfaketime, strace"]
fn clients_lose_nothing_and_suspect_nobody_while_nodes_fail() -> Result<()> {
    script(&["run.py", "--each", "15s"]).map(drop)
}

/// Reboots, power cuts, full disks, and a disk that was put back: the same nodes come back each time, without a vote.
#[test]
#[ignore = "needs user namespaces, /dev/net/tun"]
fn clients_lose_nothing_and_suspect_nobody_while_nodes_start_again() -> Result<()> {
    script(&["run.py", "--once", "restarts"]).map(drop)
}

/// CCF's Python package reads the ledgers of all nodes.
#[test]
#[ignore = "needs user namespaces, /dev/net/tun"]
fn a_service_outlives_all_its_nodes_twice() -> Result<()> {
    script(&["recoveries.py"]).map(drop)
}

#[test]
#[ignore = "needs user namespaces, /dev/net/tun"]
fn the_guide_for_several_nodes_works_as_written() -> Result<()> {
    script(&["guide.py"]).map(drop)
}

/// Three nodes of b4d24f8 at once. `upgrade.py --earlier` upgrades them one after the other, for which it needs the earlier program.
#[test]
#[ignore = "needs user namespaces, /dev/net/tun"]
fn nodes_of_an_earlier_release_go_on_with_this_one() -> Result<()> {
    script(&["upgrade.py"]).map(drop)
}
