//! Tests editing drafts in an editor, merging concurrent changes, comparing versions and deleting drafts.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use crate::support::{CommandOutput, TestUser, open_service};
use serde_json::{Value, json};

/// Runs an edit command with a shell script as the editor. The script gets the file as `$1` and its invocation count as
/// `$run`.
fn edit(person: &TestUser, command: &str, script: &str) -> CommandOutput {
    let counted = format!("run=$(($(cat runs 2>/dev/null || echo 0) + 1)); echo $run > runs\n{script}\n");
    fs::write(person.directory.join("editor.sh"), counted).unwrap();
    let _ = fs::remove_file(person.directory.join("runs"));
    person.paste(&format!("EDITOR='sh -e editor.sh' cgs {command}"))
}

/// Returns a shell command that runs `cgs` as another user, for use in an editor script.
fn command_as(person: &TestUser, command: &str) -> String {
    format!("XDG_CONFIG_HOME={} cgs {command} > /dev/null", person.profiles.parent().unwrap().display())
}

fn version(person: &TestUser, id: &str) -> String {
    person.run_json(&format!("contract show {id}"))["version"].as_str().unwrap().to_owned()
}

/// Extracts the path of the saved edits from a command's output.
fn saved_edits_path(said: &str) -> PathBuf {
    let line = said.lines().find_map(|line| line.strip_prefix("your edits are kept in ")).unwrap();
    PathBuf::from(line.split(". The text is sealed").next().unwrap())
}

fn mode(path: &Path) -> u32 {
    path.metadata().unwrap().permissions().mode() & 0o777
}

#[test]
#[ignore = "slow"]
fn edited_draft_is_merged_with_concurrent_change() {
    let (_scratch, _node, founder) = open_service();
    let ada = founder.with_member("ada");
    founder.write("c.json", &json!({"purpose": "trial", "rows": 10, "until": 2030}));
    let first = founder.run_json("contract create trial --file c.json")["version"].as_str().unwrap().to_owned();

    let said = edit(&founder, "contract edit trial", "true").expect_exit(0);
    assert!(said.contains("no changes were made") && version(&founder, "trial") == first, "{said}");
    let said = edit(&founder, "contract edit trial", "sed -i s/10/11/ $1").expect_exit(0);
    assert!(said.contains("-  \"rows\": 10") && said.contains("+  \"rows\": 11"), "{said}");

    founder.write("hers.json", &json!({"purpose": "trial", "rows": 11, "until": 2040}));
    let hers =
        command_as(&ada, &format!("contract update trial --file hers.json --version {}", version(&founder, "trial")));
    let said = edit(&founder, "contract edit trial", &format!("sed -i s/11/12/ $1; {hers}")).expect_exit(0);
    assert!(said.contains("was changed while you were editing it") && said.contains("+  \"until\": 2040"), "{said}");
    assert_eq!(founder.run_json("contract show trial")["data"], json!({"purpose": "trial", "rows": 12, "until": 2040}));
    founder.decide_with(&ada, "trial");
    assert!(edit(&founder, "contract edit trial", "false").expect_exit(1).contains("can no longer be changed"));
}

#[test]
#[ignore = "slow"]
fn conflict_is_shown_in_editor_until_resolved() {
    let (_scratch, _node, founder) = open_service();
    let ada = founder.with_member("ada");
    let rows = |rows: u32| json!({"purpose": "trial", "rows": rows});
    founder.write("c.json", &rows(10));
    founder.write("hers.json", &rows(20));
    let first = founder.run_json("contract create trial --file c.json")["version"].as_str().unwrap().to_owned();
    let hers = command_as(&ada, &format!("contract update trial --file hers.json --version {first}"));
    let script = format!("[ $run = 1 ] && {{ sed -i s/10/30/ $1; {hers}; exit; }}; cp $1 shown; ");

    let said = edit(&founder, "contract edit trial", &(script.clone() + "true")).expect_exit(5);
    assert!(said.contains("still contains conflict markers"), "{said}");
    let shown = fs::read_to_string(founder.directory.join("shown")).unwrap();
    let both = "<<<<<<< your change\n  \"rows\": 30\n=======\n  \"rows\": 20\n>>>>>>> trial, version ";
    assert!(shown.contains(both), "{shown}");
    let file = saved_edits_path(&said);
    assert_eq!((fs::read_to_string(&file).unwrap(), mode(&file)), (shown, 0o600));
    assert_eq!(mode(file.parent().unwrap()), 0o700);
    fs::remove_dir_all(file.parent().unwrap()).unwrap();
    assert_eq!(founder.run_json("contract show trial")["data"], rows(20), "nothing was written");

    founder.write("hers.json", &rows(10));
    ada.run_line(&format!("contract update trial --file hers.json --version {}", version(&ada, "trial")))
        .expect_exit(0);
    founder.write("hers.json", &rows(20));
    let hers =
        command_as(&ada, &format!("contract update trial --file hers.json --version {}", version(&ada, "trial")));
    let resolve =
        format!("[ $run = 1 ] && {{ sed -i s/10/30/ $1; {hers}; exit; }}; sed -i -e '/^[<>=]/d' -e '/20/d' $1");
    edit(&founder, "contract edit trial", &resolve).expect_exit(0);
    assert_eq!(founder.run_json("contract show trial")["data"], rows(30));
}

#[test]
fn failed_edit_writes_nothing_and_keeps_text() {
    let (_scratch, _node, founder) = open_service();
    founder.write("c.json", &json!({"a": 1}));
    founder.run_line("contract create trial --file c.json").expect_exit(0);
    for (script, says) in [
        ("echo '{\"a\": 1,}' > $1", "trailing comma"),
        ("echo '{\"a\": 2}' > $1; exit 3", "the editor (sh -e editor.sh) failed"),
        (": > $1", "the file is empty"),
        ("echo '{\"a\": 1, \"a\": 2}' > $1", "duplicate member \"a\""),
    ] {
        let said = edit(&founder, "contract edit trial", script).expect_exit(1);
        assert!(said.contains(says), "{said}");
        fs::remove_dir_all(saved_edits_path(&said).parent().unwrap()).unwrap();
        assert_eq!(founder.run_json("contract show trial")["data"], json!({"a": 1}));
    }
    let said = founder.paste("env -u EDITOR -u VISUAL cgs contract edit trial").expect_exit(1);
    assert!(said.contains("Set the EDITOR") && !said.contains("kept in"), "{said}");
}

#[test]
#[ignore = "slow"]
fn versions_are_compared_and_listed_with_authors() {
    let (_scratch, _node, founder) = open_service();
    let ada = founder.with_member("ada");
    let mut versions = Vec::new();
    for (person, rows) in [(&founder, 10), (&ada, 20), (&founder, 30)] {
        person.write("c.json", &json!({"rows": rows}));
        let line = match versions.last() {
            None => "contract create trial --file c.json".to_owned(),
            Some(last) => format!("contract update trial --file c.json --version {last}"),
        };
        versions.push(person.run_json(&line)["version"].as_str().unwrap().to_owned());
    }
    let [first, second, third] = [0, 1, 2].map(|at: usize| versions[at].as_str());
    let list = founder.run_json("contract versions trial");
    let listed: Vec<&Value> = list.as_array().unwrap().iter().map(|entry| &entry["version"]).collect();
    assert_eq!(listed, [third, second, first], "newest first");
    let text = founder.run_line("contract versions trial").expect_exit(0);
    assert!(text.lines().any(|line| line.contains(second) && line.ends_with(" ada")), "{text}");
    assert!(list[0]["changedAt"].as_str().is_some_and(|time| time.ends_with('Z')), "{list}");

    assert_eq!(founder.run_json(&format!("contract show trial --version {first}"))["data"], json!({"rows": 10}));
    founder.run_line(&format!("contract show trial --version {second} --to old.json")).expect_exit(0);
    assert_eq!(fs::read_to_string(founder.directory.join("old.json")).unwrap(), "{\n  \"rows\": 20\n}\n");
    let diff = |options: &str| founder.run_line(&format!("contract diff trial {options}")).expect_exit(0);
    for (options, lines) in [
        (format!("--from {first} --to {second}"), ["-  \"rows\": 10", "+  \"rows\": 20"]),
        (format!("--from {second} --to {first}"), ["-  \"rows\": 20", "+  \"rows\": 10"]),
        (format!("--to {first}"), ["-  \"rows\": 30", "+  \"rows\": 10"]),
        (format!("--from {first}"), ["-  \"rows\": 10", "+  \"rows\": 30"]),
        (format!("--from {third} --file old.json"), ["-  \"rows\": 30", "+  \"rows\": 20"]),
    ] {
        let said = diff(&options);
        assert!(lines.iter().all(|line| said.contains(line)), "{options}: {said}");
    }
    founder.run_line("contract diff trial").expect_exit(2);
    assert!(diff("--file c.json").contains("no difference"));
    assert!(founder.run_line("contract show trial --version 2.1").expect_exit(4).contains("VersionNotFound"));
    assert!(founder.run_line("contract diff trial --from latest").expect_exit(2).contains("2.31"));

    // Accepting a contract gives it a new version, and its previous drafts stay readable.
    founder.decide_with(&ada, "trial");
    let accepted = version(&founder, "trial");
    assert!(diff(&format!("--from {first} --to {accepted}")).contains("+  \"rows\": 30"));
    let last = &founder.run_json("contract versions trial")[0];
    assert_eq!((&last["version"], &last["state"]), (&json!(accepted), &json!("Accepted")));
    assert!(last["changedAt"].is_string(), "{last}");
}

#[test]
#[ignore = "slow"]
fn non_overlapping_update_is_merged() {
    let (_scratch, _node, founder) = open_service();
    let ada = founder.with_member("ada");
    founder.write("c.json", &json!({"rows": 10, "until": 2030}));
    founder.run_line("contract create trial --file c.json").expect_exit(0);
    let base = version(&founder, "trial");
    founder.write("hers.json", &json!({"rows": 20, "until": 2030}));
    founder.write("mine.json", &json!({"rows": 10, "until": 2040}));
    ada.run_line(&format!("contract update trial --file hers.json --version {base}")).expect_exit(0);
    let said = founder.run_line(&format!("contract update trial --file mine.json --version {base}")).expect_exit(5);
    let again = said.lines().find_map(|line| line.split_once("To apply them to the current draft, run: ")).unwrap().1;
    let merged = founder.paste(again).expect_exit(0);
    assert!(merged.contains("-  \"rows\": 10") && merged.contains("+  \"rows\": 20"), "{merged}");
    assert_eq!(founder.run_json("contract show trial")["data"], json!({"rows": 20, "until": 2040}));
    let clash = founder.run_line(&format!("contract update trial --file hers.json --version {base} --merge"));
    assert!(clash.expect_exit(0).contains("saved trial as version"), "the same change twice is no conflict");
    founder.write("mine.json", &json!({"rows": 30, "until": 2030}));
    let clash = founder.run_line(&format!("contract update trial --file mine.json --version {base} --merge"));
    assert!(clash.expect_exit(5).contains("cannot be merged automatically"));
}

#[test]
fn yaml_keeps_its_comments() {
    let (_scratch, _node, person) = open_service();
    let text = "# price list\nitems:\n  - name: a   # the first\n    price: 1.50\n";
    fs::write(person.directory.join("c.yaml"), text).unwrap();
    person.run_line("contract create trial --file c.yaml").expect_exit(0);
    assert_eq!(person.run_json("contract show trial")["data"], text);
    assert!(person.run_line("contract show trial").expect_exit(0).contains("YAML"));
    edit(&person, "contract edit trial", "case $1 in *.yaml) sed -i 's/1.50/2.50/' $1;; esac").expect_exit(0);
    assert_eq!(person.run_json("contract show trial")["data"], text.replace("1.50", "2.50"));
    let said = edit(&person, "contract edit trial", "echo 'items: 2' >> $1").expect_exit(1);
    assert!(said.contains("line 5, column 1: duplicate key \"items\""), "{said}");
    fs::remove_dir_all(saved_edits_path(&said).parent().unwrap()).unwrap();
    edit(&person, "contract edit trial --text", "echo 'items: 2' >> $1").expect_exit(0);
}

#[test]
#[ignore = "slow"]
fn a_sealed_text_is_edited_in_private_files() {
    let (_scratch, _node, founder) = open_service();
    let ada = founder.with_member("ada");
    founder.write("c.json", &json!({"price": 10, "until": 2030}));
    ada.run_line("contract create trial --file c.json --party ada --party member0 --sealed").expect_exit(0);
    let first = version(&founder, "trial");

    founder.write("hers.json", &json!({"price": 10, "until": 2040}));
    let hers = command_as(&ada, &format!("contract update trial --file hers.json --version {first}"));
    let script = format!("ls -ld $1 $(dirname $1) > listed; sed -i s/10/12/ $1; {hers}");
    edit(&founder, "contract edit trial", &script).expect_exit(0);
    let listed = fs::read_to_string(founder.directory.join("listed")).unwrap();
    assert!(listed.lines().all(|line| line.get(4..10) == Some("------")), "{listed}");
    assert!(!Path::new(listed.split_whitespace().last().unwrap()).exists(), "{listed}");
    let both = json!({"price": 12, "until": 2040});
    for person in [&founder, &ada] {
        assert_eq!(person.run_json("contract show trial")["text"], both);
    }

    // Changing the terms must leave the contract's text sealed. Attaching a document must print a note about who can
    // read that document.
    let now = version(&founder, "trial");
    let said = founder
        .run_line(&format!(
            "contract update trial --file hers.json --party ada --party member0 --until 2100-01-01 --version {now}"
        ))
        .expect_exit(0);
    assert!(said.contains("remains sealed"), "{said}");
    let terms = founder.run_json("contract show trial")["terms"].clone();
    assert_eq!(terms["sealed"], true);
    let now = version(&founder, "trial");
    founder.run_json(&format!("contract update trial --file hers.json --until 2101-01-01 --version {now}"));
    assert_eq!(founder.run_json("contract show trial")["terms"]["parties"], terms["parties"]);
    let said = founder.run_line("document create prices --contract trial --text --file c.json").expect_exit(0);
    assert!(said.contains("all members can read this document"), "{said}");
    founder.run_line("document delete prices").expect_exit(0);

    founder.run_line("contract show trial --to mine.json").expect_exit(0);
    let current = version(&founder, "trial");
    founder.run_line(&format!("contract show trial --version {current} --to same.json")).expect_exit(0);
    let saved = founder.run_line("contract text trial --file proof.json").expect_exit(0);
    assert!(saved.contains("not been accepted yet") && !saved.contains("proves what was agreed"), "{saved}");
    for file in ["mine.json", "same.json", "proof.json"] {
        assert_eq!(mode(&founder.directory.join(file)), 0o600, "{file}");
    }
    let said = founder.run_line(&format!("contract diff trial --from {first}")).expect_exit(1);
    assert!(said.contains("keeps only the latest sealed text"), "{said}");
    // The sealed text must not appear in the ledger or in any profile.
    for needle in ["\"until\"", "\"price\""] {
        let found = founder.paste(&format!("grep -rl -e '{needle}' node/ledger profiles profiles-ada"));
        assert_eq!((found.code, found.out.as_str()), (1, ""), "{needle}");
    }
    founder.run_line("contract create mine --file c.json --party member0 --sealed").expect_exit(0);
    assert!(edit(&ada, "contract edit mine", "false").expect_exit(1).contains("only its parties can read it"));
    ada.run_line("contract delete mine").expect_exit(4);
    let said = founder.run_line("contract delete trial").expect_exit(0);
    assert!(said.contains("and its sealed text"), "{said}");
    founder.run_line("contract show trial").expect_exit(4);
}

#[test]
#[ignore = "slow"]
fn drafts_are_removed_unless_they_are_proposed_or_in_use() {
    let (_scratch, _node, person) = open_service();
    person.write("c.json", &json!({"a": 1}));
    person.run_line("contract create trial --file c.json").expect_exit(0);
    for noun in ["document", "user-document"] {
        person.run_line(&format!("{noun} create terms --contract trial --file c.json")).expect_exit(0);
        let said = person.run_line("contract delete trial").expect_exit(5);
        assert!(said.contains("document 'terms'"), "{said}");
        edit(&person, &format!("{noun} edit terms"), "sed -i s/1/2/ $1").expect_exit(0);
        let versions = person.run_json(&format!("{noun} versions terms"));
        let first = versions[1]["version"].as_str().unwrap();
        assert_eq!(person.run_json(&format!("{noun} show terms --version {first}"))["data"], json!({"a": 1}));
        person.run_line(&format!("{noun} propose terms")).expect_exit(0);
        assert!(person.run_line(&format!("{noun} delete terms")).expect_exit(5).contains("nothing was deleted"));
        let withdraw = match noun {
            "document" => {
                format!("proposal withdraw {}", person.run_json("document show terms")["proposalId"].as_str().unwrap())
            }
            _ => "user-document withdraw terms".to_owned(),
        };
        person.run_line(&withdraw).expect_exit(0);
        person.run_line(&format!("{noun} delete terms --version {first}")).expect_exit(5);
        person.run_line(&format!("{noun} delete terms")).expect_exit(0);
        person.run_line(&format!("{noun} show terms")).expect_exit(4);
        assert_eq!(person.run_json(&format!("{noun} versions terms")), versions);
        assert_eq!(person.run_json(&format!("{noun} show terms --version {first}"))["data"], json!({"a": 1}));
        person.run_line(&format!("{noun} versions other")).expect_exit(4);
    }
    person.run_line("secret put trial key --value one").expect_exit(0);
    assert!(person.run_line("contract delete trial").expect_exit(5).contains("_key'"));
    person.run_line("secret delete trial key").expect_exit(0);
    person.run_line("secret delete trial key").expect_exit(4);
    let said = person.run_line("contract delete trial").expect_exit(0);
    let show = said.lines().find_map(|line| line.split_once("To retrieve it, run: ")).unwrap().1;
    person.paste(&show.replace("FILE", "back.json")).expect_exit(0);
    assert_eq!(fs::read_to_string(person.directory.join("back.json")).unwrap(), "{\n  \"a\": 1\n}\n");
    person.run_line("contract create trial --file back.json").expect_exit(0);
}

#[test]
#[ignore = "slow"]
fn show_overwrites_a_file_only_if_it_has_no_local_edits() {
    let (_scratch, _node, founder) = open_service();
    let file = founder.directory.join("mine.json");
    let content = || serde_json::from_slice::<Value>(&fs::read(&file).unwrap()).unwrap();
    founder.write("c.json", &json!({"purpose": "test"}));
    founder.run_json("contract create study --file c.json");
    founder.decide("contract propose study");
    for (noun, options) in [("contract", ""), ("document", " --contract study"), ("user-document", " --contract study")]
    {
        let write = |verb: &str, rows: u32, options: &str| {
            founder.write("c.json", &json!({"rows": rows}));
            let written = founder.run_json(&format!("{noun} {verb} my-{noun} --file c.json{options}"));
            format!(" --version {}", written["version"].as_str().unwrap())
        };
        let show = |options: &str| founder.run_line(&format!("{noun} show my-{noun} {options}"));
        let first = write("create", 1, options);
        // An empty file, as mktemp creates it.
        fs::write(&file, "").unwrap();
        show("--to mine.json").expect_exit(0);
        let second = write("update", 2, &first);
        write("update", 3, &second);
        // The file can be overwritten whenever the service has its content. Here it holds a previous version, then the
        // current version, and then a version with different formatting.
        show("--to mine.json").expect_exit(0);
        assert_eq!(content(), json!({"rows": 3}), "{noun}");
        show(&format!("--to mine.json{first}")).expect_exit(0);
        assert_eq!(content(), json!({"rows": 1}), "{noun}");
        fs::write(&file, r#"{"rows":2}"#).unwrap();
        show("--to mine.json").expect_exit(0);

        fs::write(&file, r#"{"rows": 99}"#).unwrap();
        for options in ["--to mine.json", &format!("--to mine.json{first}")] {
            let refused = show(options).expect_exit(1);
            assert!(refused.contains("mine.json") && refused.contains("--force"), "{refused}");
            assert_eq!(content(), json!({"rows": 99}), "{noun} {options}");
        }
        show("--to mine.json --force").expect_exit(0);
        assert_eq!(content(), json!({"rows": 3}), "{noun}");
        show("--force").expect_exit(2);
    }
}

#[test]
fn show_keeps_an_edited_plain_text_file() {
    let (_scratch, _node, founder) = open_service();
    let file = founder.directory.join("terms.md");
    fs::write(&file, "# Terms\n").unwrap();
    founder.run_json("contract create trial --file terms.md");
    founder.run_line("contract show trial --to terms.md").expect_exit(0);
    fs::write(&file, "# Terms\n\nA new clause\n").unwrap();
    founder.run_line("contract show trial --to terms.md").expect_exit(1);
    assert!(fs::read_to_string(&file).unwrap().contains("A new clause"));
}
