//! Tests `cgs data provide` with a folder, and with a clean room on a trusted host.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{fs, path::PathBuf};

use serde_json::json;
use tabular::typed;
use tempfile::TempDir;

use crate::support::{CGS, Node, TestUser, open_service};

/// An owner whose store is the directory `store`, and whose contracts admit only its own trusted host.
pub(crate) struct Site {
    pub(crate) owner: TestUser,
    _node: Node,
    _scratch: TempDir,
}

impl Site {
    /// Each contract's ID can be followed by options for `cgs contract create`.
    pub(crate) fn new(contracts: &[&str]) -> Self {
        let (scratch, node, owner) = open_service();
        owner.write("text.json", &json!("Counts of people."));
        fs::create_dir(owner.directory.join("store")).unwrap();
        for line in ["room keygen operator.key", "data store store"] {
            owner.run_line(line).expect_exit(0);
        }
        for contract in contracts {
            owner.run_json(&format!("contract create {contract} --file text.json"));
            let contract = contract.split(' ').next().unwrap();
            owner.decide(&format!("contract propose {contract}"));
            owner.decide(&format!("policy propose {contract} --trusted-host operator.key.pub --operator Elm"));
        }
        Self { owner, _node: node, _scratch: scratch }
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.owner.directory.join(name)
    }

    pub(crate) fn write(&self, name: &str, content: &str) {
        fs::create_dir_all(self.path(name).parent().unwrap()).unwrap();
        fs::write(self.path(name), content).unwrap();
    }

    /// Returns the entries of a folder in the store.
    pub(crate) fn objects(&self, folder: &str) -> Vec<PathBuf> {
        fs::read_dir(self.path("store").join(folder)).unwrap().map(|entry| entry.unwrap().path()).collect()
    }

    /// Returns a data set as a workload reads it, or the error message.
    pub(crate) fn read(&self, contract: &str, name: &str) -> Result<String, String> {
        self.run(contract, &format!("{CGS} data open member0/{name} --to -"))
    }

    /// Returns the columns and the number of rows of an imported table as a workload reads it.
    pub(crate) fn read_table(&self, contract: &str, name: &str) -> Option<typed::Plan> {
        let open = format!("{CGS} data open member0/{name} --to $CGS_WORK_DIR/table");
        let script = format!("rm -rf read.parquet; {open}; cp -r $CGS_WORK_DIR/table read.parquet");
        self.run(contract, &script).ok()?;
        let input = typed::Input::path(&self.path("read.parquet"), false);
        let plan = typed::inspect(&input, &typed::Options::default(), &mut |_| Ok(())).unwrap();
        assert!(plan.parts().iter().all(|part| part.is_unchanged), "the data is not consistent Parquet");
        Some(plan)
    }

    pub(crate) fn run(&self, contract: &str, script: &str) -> Result<String, String> {
        let room = format!("room run {contract} --trusted-host-key operator.key --data-dir store -- sh -ec");
        let output = self.owner.cgs(&room.split(' ').chain([script]).collect::<Vec<_>>());
        if output.code == 0 { Ok(output.out) } else { Err(output.err) }
    }
}

#[test]
#[ignore = "slow"]
fn d94_host_cannot_omit_swap_or_roll_back_a_part() {
    let site = Site::new(&["trial"]);
    let provide = || site.owner.run_json("data provide trial claims --allow-trusted-host")["parts"]["uploaded"].take();
    let compare =
        || site.run("trial", &format!("C=$CGS_WORK_DIR/c; {CGS} data open member0/claims --to $C; diff -r claims $C"));
    let long = format!("claims/year=2026/{} ü#.csv", "x".repeat(150));
    for (name, content) in [("claims/_SUCCESS", ""), ("claims/a.csv", "first"), (&long, "other")] {
        site.write(name, content);
    }
    assert_eq!(provide(), 3);
    compare().unwrap();
    let earlier = site.objects("claims.trial.parts");

    site.write("claims/a.csv", "later");
    // A store that is set for another contract does not move this data.
    site.owner.run_json("data store .");
    assert_eq!(provide(), 1);
    compare().unwrap();
    let changed = site.objects("claims.trial.parts").into_iter().find(|part| !earlier.contains(part)).unwrap();
    for other in earlier {
        fs::copy(other, &changed).unwrap();
        let said = compare().unwrap_err();
        assert!(said.contains("DataExchanged") && !site.path("copy").exists(), "{said}");
    }
    fs::remove_file(&changed).unwrap();
    assert!(compare().unwrap_err().contains("must be beside it"));

    assert_eq!(provide(), 1);
    compare().unwrap();
    assert_eq!(site.owner.run_json("data provide trial claims --replace --to store")["parts"]["uploaded"], 3);
    site.owner.run_json("data remove trial member0/claims");
    assert!(site.objects("").is_empty());
}

#[test]
#[ignore = "slow"]
fn d243_every_deletion_destroys_the_salt_of_a_folders_keys() {
    let site = Site::new(&["trial"]);
    site.write("claims/a.csv", "first");
    let salts = || {
        let files = fs::read_dir(site.owner.profiles.join("me")).unwrap().map(|entry| entry.unwrap().path());
        let records = files.filter_map(|file| serde_json::from_slice::<serde_json::Value>(&fs::read(file).ok()?).ok());
        records.filter(|record| record["salt"].is_array() && record["salt"] != json!(vec![0; 32])).count()
    };
    for deletion in ["secret delete trial claims", "secret delete trial claims --yes", "data remove trial claims"] {
        site.owner.run_json("data provide trial claims --replace --allow-trusted-host");
        assert_eq!(salts(), 1);
        site.owner.run_json(deletion);
        assert_eq!(salts(), 0, "{deletion}");
    }
}

#[test]
#[ignore = "slow"]
fn d120_imported_folder_uploads_changed_parts_and_lists_the_jobs_that_it_stops() {
    let site = Site::new(&["trial --party member0 --reviewer member0 --recipient member0"]);
    let provide = |options: &str| site.owner.run_json(&format!("data provide trial claims {options}"));
    let rows = || json!(site.read_table("trial", "claims").unwrap().report())["rows"].take();
    site.write("claims/year=2025/a.csv", "person,amount\n007,1\n008,2\n");
    site.write("claims/year=2026/a.csv", "person,amount\n009,2.5\n");
    let first = provide("--table --allow-trusted-host");
    assert_eq!(first["parts"]["uploaded"], 2);
    assert_eq!(first["table"]["columns"][1]["type"], "decimal(19,1)");
    let listed = site.owner.online("me", async |service| service.described_inputs("trial").await);
    assert_eq!((&*listed[0].input.format, &listed[0].columns), ("table.parquet.parts", &None));

    site.write("count.py", "print(1)\n");
    site.owner.run_json("job propose trial count.py --input member0/claims");
    // A refresh stays a table without the option.
    site.write("claims/year=2027/a.csv", "person,amount\n010,4\n");
    let second = provide("");
    assert_eq!(second["parts"]["uploaded"], 1);
    assert_eq!(second["stoppedJobs"][0]["name"], "count");
    assert_eq!(rows(), 4);

    site.write("claims/year=2027/a.csv", "person,amount\n010,4.125\n");
    let refusal = site.owner.run_line("data provide trial claims").expect_exit(1);
    assert!(refusal.contains("--column amount=") && !refusal.contains("4.125"), "{refusal}");
    // Every part has to be converted to the new type.
    assert_eq!(provide("--column amount=decimal(18,3)")["parts"]["uploaded"], 3);
    assert_eq!(rows(), 4);
}

#[test]
#[ignore = "slow"]
fn replacement_contract_refreshes_and_removes_inherited_data() {
    let site = Site::new(&["trial"]);
    site.write("rows.csv", "first");
    site.owner.run_json("data provide trial rows.csv --allow-trusted-host");
    site.owner.run_json("contract create next --file text.json --replaces trial");
    site.owner.decide("contract propose next");
    site.owner.decide("policy propose next --trusted-host operator.key.pub --operator Elm");
    site.owner.run_json("data store .");
    assert_eq!(site.read("next", "rows").unwrap(), "first");

    for (contract, content) in [("next", "second"), ("trial", "third")] {
        site.write("rows.csv", content);
        site.owner.run_json(&format!("data provide {contract} rows.csv"));
        assert_eq!(site.read("next", "rows").unwrap(), content);
        assert_eq!(site.objects("").len(), 2);
    }
    site.owner.run_json("data remove next rows");
    assert!(site.read("next", "rows").is_err() && site.objects("").is_empty());
}

#[test]
#[ignore = "slow"]
fn wrong_input_is_refused_and_changes_nothing() {
    let site = Site::new(&["trial"]);
    site.write("claims/a.csv", "rows");
    fs::create_dir(site.path("empty")).unwrap();
    site.write("keys/copy", &fs::read_to_string(site.path("operator.key")).unwrap());
    for (arguments, fix) in [
        ("trial operator.key", "private key"),
        ("trial keys", "private key"),
        ("trial /dev/null", "is empty"),
        ("trial empty", "0 files"),
        ("trial claims --name a/b", "--name"),
        ("trial claims --to claims/out", "Keep it outside"),
        ("trial . --name all", "Keep it outside"),
        ("trail claims", "trial"),
    ] {
        let output = site.owner.run_line(&format!("data provide {arguments} --allow-trusted-host"));
        assert!(output.code != 0 && output.err.contains(fix), "{arguments}: {output:#?}");
    }
    assert!(site.objects("").is_empty() && !site.path("claims/out").exists());
    assert_eq!(site.owner.run_json("secret list trial"), json!([]));

    for year in [2025, 2026] {
        site.write(&format!("rows.{year}.csv"), "rows");
    }
    for (line, code) in [
        ("data provide trial rows.2025.csv --allow-trusted-host", 0),
        ("data provide trial rows.2026.csv", 5),
        ("data provide trial rows.2026.csv --name rows", 0),
        ("secret put trial password --value synthetic", 0),
        ("data remove trial password", 1),
    ] {
        site.owner.run_line(line).expect_exit(code);
    }
}

#[test]
fn grant_reports_a_missing_permission_and_refuses_a_truncated_file() {
    let site = Site::new(&["trial"]);
    site.write("rows.csv", &"row\n".repeat(50_000));
    site.owner.write_data_key("data.key");
    site.owner.encrypt("data.key", "rows.csv", "rows.csv.age");
    let said = site.owner.run_line("data grant trial rows --only rows.csv.age").expect_exit(0);
    assert!(said.contains("--allow-trusted-host"), "{said}");
    fs::File::options().write(true).open(site.path("rows.csv.age")).unwrap().set_len(150_000).unwrap();
    site.owner.run_line("data grant trial rows --since rows.csv.age").expect_exit(13);
}
