//! Types a pilot with a custom workload, whose contract uses no preset. The tutorial
//! itself is typed by `tests/packages/test_pilot.py`.
//!
//! Every typed command counts, and so does the workload's call of cgs. A file counts when it is copied between two
//! home directories. A wait is a change of turn between the provider and the partners. The partners do not wait for
//! each other, which a second run with their roles exchanged confirms.

use std::{collections::BTreeMap, fs, path::Path};

use super::organisation::Organisation;
use crate::support::free_port;

const PROVIDER: &str = "helio";

#[derive(Default)]
struct Pilot {
    homes: BTreeMap<&'static str, Organisation>,
    /// The codes that the partners read out by telephone, by request file.
    codes: BTreeMap<String, String>,
    commands: usize,
    files: usize,
    waits: usize,
    /// Each command with its output.
    transcript: Vec<(String, String)>,
}

impl Pilot {
    fn follow(page: &str) -> Self {
        let mut pilot = Self {
            homes: [PROVIDER, "ada", "birch"].map(|name| (name, Organisation::new())).into(),
            ..Self::default()
        };
        let page = page.replace("10.0.0.5:8080", &format!("127.0.0.1:{}", free_port()));
        let mut is_providers_turn = false;
        for block in page.split("```").skip(1).step_by(2) {
            let (info, text) = block.split_once('\n').unwrap();
            match info.split(' ').collect::<Vec<_>>()[..] {
                [_, who, file] => {
                    fs::write(pilot.homes[who].directory.join(file.strip_prefix("file=").unwrap()), text).unwrap();
                    pilot.commands += text.matches("cgs ").count();
                }
                ["sh", who] => {
                    pilot.waits += usize::from(is_providers_turn != (who == PROVIDER));
                    is_providers_turn = who == PROVIDER;
                    for command in text.replace("\\\n", "").lines() {
                        pilot.fetch_files(who, command);
                        pilot.type_command(who, command);
                    }
                }
                _ => assert_eq!(info, "text"),
            }
        }
        pilot
    }

    /// Copies the files that a command needs from the other organisations.
    fn fetch_files(&mut self, who: &str, command: &str) {
        for (_, sender) in self.homes.iter().filter(|(name, _)| **name != who) {
            for file in sender.files() {
                let is_data = command.contains("--data-dir")
                    && Path::new(&file).extension().is_some_and(|ending| ending == "age");
                // A result's name is also the name of a file on the provider's machine.
                let is_argument = !command.contains("count.txt") && command.split(' ').any(|word| word == file);
                if is_data || is_argument {
                    sender.send(&file, &self.homes[who]);
                    self.files += 1;
                }
            }
        }
    }

    fn type_command(&mut self, who: &str, command: &str) {
        assert!(!command.contains([';', '&', '|', '$']), "more than one command: {command}");
        let words: Vec<&str> = command.split_whitespace().collect();
        let answers = match words[1..] {
            ["member", "invite", ..] => words[3..].iter().map(|file| self.codes[*file].as_str()).collect(),
            ["join", first, ..] if first != "--name" => vec!["y", "y", ""],
            ["review", ..] => vec!["approve"],
            _ => Vec::new(),
        };
        let said = self.homes[who].answer(command, &answers).expect_exit(0);
        println!("{who}$ {command}\n{said}");
        if let Some(code) = said.lines().find_map(|line| line.strip_prefix("code:")?.split_whitespace().next()) {
            self.codes.insert(format!("{who}.pem"), code.to_owned());
        }
        self.commands += 1;
        self.transcript.push((command.to_owned(), said));
    }

    #[track_caller]
    fn expect(&self, command: &str, part: &str) {
        let (_, said) = self.transcript.iter().find(|(typed, _)| typed.contains(command)).unwrap();
        assert!(said.contains(part), "{said}");
    }
}

fn page() -> String {
    include_str!("own_workload.txt").to_owned()
}

#[test]
#[ignore = "needs curl"]
fn pilot_takes_20_commands_6_files_and_4_waits() {
    let pilot = Pilot::follow(&page());
    let Pilot { commands, files, waits, .. } = pilot;
    assert!(commands <= 20 && files <= 6 && waits <= 4, "{commands} commands, {files} files, {waits} waits");
    pilot.expect("join ada-invitation.json", &pilot.codes["birch.pem"]);
    pilot.expect("review pilot", "Only that count leaves the clean room.");
    pilot.expect("review pilot", "has no TEE, and can read the data");
    pilot.expect("review pilot", "waiting for birch to join and vote");
    pilot.expect("review pilot count.txt", "patients in both data sets: 2");
    pilot.expect("result open", "patients in both data sets: 2");
    pilot.expect("review pilot count.txt", "recipients also see the name: count.txt");
    pilot.expect("audit report", "no inconsistencies found");
    let run = "room run pilot --trusted-host-key operator.key --data-dir . -- true";
    pilot.homes[PROVIDER].expect(run, 13, "✗ consent");
    pilot.homes[PROVIDER].expect("result open pilot count.txt", 4, "ContractDisabled");
    assert!(!pilot.homes[PROVIDER].run_json("result show pilot count.txt").to_string().contains("patients"));
    assert_eq!(pilot.homes["ada"].run_line("audit report --output json").json(0)["agrees"], true);
}

#[test]
#[ignore = "needs curl"]
fn partners_can_act_in_the_other_order() {
    let page = page();
    let (before, rest) = page.split_once("## 3.").unwrap();
    let exchanged = rest.replace("ada", "\0").replace("birch", "ada").replace('\0', "birch");
    Pilot::follow(&format!("{before}{exchanged}")).expect("result open", "patients in both data sets: 2");
}

#[test]
#[ignore = "needs curl"]
fn inline_result_is_withheld_until_approved_and_can_be_rejected() {
    let pilot = Pilot::follow(page().split_once("## 5.").unwrap().0);
    let [helio, ada, birch] = [PROVIDER, "ada", "birch"].map(|name| &pilot.homes[name]);
    let id = helio.run_json("result list pilot")[0]["id"].as_str().unwrap().to_owned();
    helio.expect(&format!("result open pilot {id}"), 2, "you cannot read");
    assert!(!helio.run_json(&format!("result show pilot {id}")).to_string().contains("patients"));
    ada.expect("result open pilot count.txt", 1, "still pending");
    let review = "cgs review pilot count.txt";
    let postponed = ada.answer(review, &["no"]).expect_exit(0);
    assert!(postponed.contains("neither approve nor reject"), "{postponed}");
    ada.expect("result show pilot count.txt", 0, "Pending, 0 of 2");
    ada.approve("pilot count.txt --to copy.txt").expect_exit(0);
    ada.expect("result show pilot count.txt", 0, "Pending, 1 of 2");
    assert_eq!(ada.paste("cat copy.txt").out, "patients in both data sets: 2\n");
    birch.answer(review, &["reject", "too few", ""]).expect_exit(0);
    helio.expect(&format!("result open pilot {id}"), 1, "Rejected");
    helio.expect("result submit /dev/zero --inline", 2, "--to FILE");
}

#[test]
#[ignore = "slow"]
fn approval_of_a_contract_covers_its_policy() {
    let page = page();
    let pilot = Pilot::follow(page.split_once("cgs review pilot\n").unwrap().0);
    let ada = &pilot.homes["ada"];
    let digest = ada.run_json("review pilot")[0]["digest"].as_str().unwrap().to_owned();
    ada.answer("cgs review pilot", &["reject", ""]).expect_exit(0);
    assert_eq!(ada.run_json("contract show pilot")["state"], "Draft");
    pilot.homes[PROVIDER].run_json("contract propose pilot --trusted-host operator.key.pub --operator Other");
    ada.expect(&format!("review pilot --approve --digest {digest}"), 5, "does not have this digest");
    assert!(ada.approve("pilot").expect_exit(0).contains("Other"));
}
