use std::{fs, os::unix::fs::symlink};

use disk::RealDisk;
use serde_json::{Value, json};

use super::*;
use crate::config;

/// A temporary directory tree as it looks after `cgs node init s` and a first start. It has a directory `s` with a
/// service, and a directory `other` without one.
struct Machine(tempfile::TempDir);

impl Machine {
    fn new(left: &str) -> Self {
        let root = tempfile::tempdir().unwrap();
        let machine = Self(root);
        fs::create_dir(machine.path("other")).unwrap();
        let file = machine.path("s").join(left);
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        fs::write(file, "").unwrap();
        fs::write(machine.path("s/node.json"), "").unwrap();
        machine
    }

    fn path(&self, name: &str) -> PathBuf {
        self.0.path().canonicalize().unwrap().join(name)
    }

    /// Runs `check_working_directory` as if the process's working directory were `here`.
    fn check(&self, here: &str, file: &str, change: impl FnOnce(&mut Value, &mut bool)) -> Result<(), String> {
        let mut text = config::example("127.0.0.1:1", &[]);
        let mut new_service = false;
        change(&mut text, &mut new_service);
        let config = Config { file: Some(file.into()), new_service, ..Config::parse(&text.to_string()).unwrap() };
        check_working_directory(&RealDisk, &config, &self.path(here)).map_err(|why| why.to_string())
    }
}

const KEYS: &str = "ledger.state/identity.sealed";

const LEDGER: &str = "ledger/ledger_1";

#[test]
fn wrong_working_directory_for_existing_service_is_rejected() {
    for left in [KEYS, LEDGER] {
        let machine = Machine::new(left);
        let why = machine.check("other", "../s/node.json", |_, _| ()).unwrap_err();
        let folder = machine.path("s").display().to_string();
        for part in ["`--config node.json`".into(), format!("WorkingDirectory={folder}"), "`--new-service`".into()] {
            assert!(why.contains(&part), "{part} is not in: {why}");
        }
        let absolute = machine.path("s/node.json");
        assert!(machine.check("", absolute.to_str().unwrap(), |_, _| ()).is_err());
        symlink(&absolute, machine.path("other/node.json")).unwrap();
        assert!(machine.check("other", "node.json", |_, _| ()).is_err(), "the configuration is a link");
    }
}

#[test]
fn first_start_allowed_from_any_directory() {
    let machine = Machine::new("ledger/lost+found/x");
    for (here, file) in [("s", "node.json"), ("other", "../s/node.json"), ("", "s/node.json"), ("", "/dev/stdin")] {
        machine.check(here, file, |_, _| ()).unwrap();
    }
    let machine = Machine::new(KEYS);
    machine.check("s", "node.json", |_, _| ()).unwrap();
    machine.check("s", "./node.json", |_, _| ()).unwrap();
    machine.check("s", "../s/node.json", |_, _| ()).unwrap();
    machine.check("other", "../s/node.json", |_, new_service| *new_service = true).unwrap();
    // Absolute paths do not depend on the working directory.
    let directory = |name: &str| json!({ "directory": machine.path("data").join(name) });
    machine
        .check("other", "../s/node.json", |config, _| {
            config["ledger"] = directory("ledger");
            config["node_state"] = directory("state");
        })
        .unwrap();
    // One configuration can be shared by several services, each in its own directory.
    fs::create_dir(machine.path("other/ledger.state")).unwrap();
    fs::write(machine.path("other").join(KEYS), "").unwrap();
    machine.check("other", "../s/node.json", |_, _| ()).unwrap();
}

#[test]
fn directory_with_space_is_reported() {
    let machine = Machine::new(KEYS);
    fs::rename(machine.path("s"), machine.path("my service")).unwrap();
    let why = machine.check("other", "../my service/node.json", |_, _| ()).unwrap_err();
    assert!(why.contains(&format!("WorkingDirectory={})", machine.path("my service").display())), "{why}");
}
