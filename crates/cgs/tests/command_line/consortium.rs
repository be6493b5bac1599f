//! Tests `consortium.yaml` against one running service, with each member applying its own copy.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

mod drift;

use std::fs;

use client::ProposalState;
use serde_json::{Value, json};

use crate::{
    sign_in::Issuer,
    support::{Node, TestUser, open_service, write_keys},
};

const TERMS: &str = "party: [member0, ada], allow-unreviewed: true, until: 2099-06-30, limit: [\"tokens: 5 an hour\"]";

/// Host data of the allow-all container policy.
const ALLOW_ALL: &str = "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20";

/// Two members and the `consortium.yaml` that they both apply.
struct ConsortiumFixture {
    founder: TestUser,
    ada: TestUser,
    /// The YAML entries of the `members` section.
    members: String,
}

impl ConsortiumFixture {
    /// Writes `consortium.yaml` with `sections` after the members.
    fn write(&self, sections: &str) {
        let text = format!("cgs: 1\nmembers:\n{}{sections}", self.members);
        fs::write(self.founder.directory.join("consortium.yaml"), text).unwrap();
    }

    /// Runs `cgs apply --vote` as both members, and returns the second member's output.
    fn agree(&self) -> String {
        self.founder.run_line("apply . --vote").expect_exit(0);
        self.ada.run_line("apply . --vote").expect_exit(0)
    }

    /// Returns the name and detail of the step that the founder's plan has for the entry `name`.
    fn step(&self, name: &str) -> (String, Value) {
        let plan = self.founder.run_line("plan . --output json").out;
        let plan: Value = serde_json::from_str(&plan).unwrap();
        let entries = plan["entries"].as_array().unwrap();
        let entry = entries.iter().find(|entry| entry["name"] == name);
        let step = entry.map_or(Value::Null, |entry| entry["step"].clone());
        (step["name"].as_str().unwrap_or("nothing").to_owned(), step["detail"].clone())
    }

    fn proposal_count(&self) -> usize {
        self.founder.run_json("proposal list").as_array().unwrap().len()
    }
}

#[test]
#[ignore = "slow"]
fn members_apply_shared_consortium_file() {
    let (_scratch, node, founder) = open_service();
    let ada = founder.with_member("ada");
    let listed = founder.run_json("member list");
    let ids = listed.as_array().unwrap().iter().map(|member| {
        let name = member["memberData"]["identifier"].as_str().unwrap_or("member0");
        format!("  {name}: {}\n", member["memberId"].as_str().unwrap())
    });
    let members = ids.collect();
    let text = ConsortiumFixture { founder, ada, members };
    let issuer = Issuer::with_published_keys(&text.founder, &json!({}));
    let digests = ["aa", "bb"].map(|digits| json!({ "x-ms-sevsnpvm-hostdata": [digits.repeat(32)] }));
    text.founder.write("policy.json", &digests[0]);
    let file = |name: &str, content: &str| fs::write(text.founder.directory.join(name), content).unwrap();
    file("trial.md", "One\n\nAda counts.\n");
    file("annex.md", "Annex\n\nThe columns.\n");

    let issuers = "jwt-issuers:\n  https://login.example: {jwks: keys.json, audience: [api://cgs]}\n";
    let contracts = format!(
        "contracts:\n  trial: {{file: trial.md, {TERMS}, policy: policy.json, option: [logging]}}\n\
         documents:\n  annex: {{file: annex.md, contract: trial}}\n"
    );
    let all = format!("{issuers}{contracts}");
    text.write(&all);
    a_second_apply_proposes_nothing(&text);
    let ci = plan_works_with_a_token_and_signs_nothing(&text, &node, &issuer);
    plan_refuses_what_the_service_would_refuse(&text, &ci, &all);
    a_removed_entry_changes_nothing(&text, &all);
    disabled_option_stays_disabled(&text, &all);
    a_draft_of_another_party_is_not_overwritten(&text, &all);
    apply_votes_only_for_matching_text(&text);
    let all = all.replace("contracts:\n", &format!("contracts:\n  next: {{file: next.md, {TERMS}}}\n"));
    text.write(&all);

    every_way_to_sign_warns_of_an_open_policy(&text);
    a_scheduled_replacement_outdates_the_plan(&text, &digests[1]);
    only_a_voted_threshold_is_exported(&text);

    // Change `consortium.yaml` so that the plan extends the contract's terms and replaces its attestation policy, while
    // the accepted texts stay the same.
    text.founder.write("policy.json", &digests[1]);
    let all = all.replace("2099-06-30", "2099-12-31") + "service: {recovery-threshold: 1}\n";
    text.write(&all);
    let said = text.founder.run_line("plan .").expect_exit(0);
    for part in ["until 30 December 2099", "replace the attestation policy", "will lose access"] {
        assert!(said.contains(part), "{part}: {said}");
    }
    simultaneous_applies_leave_no_duplicates(&text);
    let all = a_scheduled_policy_is_proposed(&text, &all);
    a_duplicate_admission_is_withdrawn(&text, &all);
    text.write(&all);
    file("trial.md", "Two\n\nAda counts.\n");
    let blocked = text.founder.run_line("apply . --vote").expect_exit(5);
    assert!(blocked.contains("replaces: trial") && blocked.contains("-One\n+Two\n"), "{blocked}");
    file("trial.md", "One\n\nAda counts.\n");
    a_proposal_that_fails_at_the_last_vote_is_named(&text);
}

fn a_proposal_that_fails_at_the_last_vote_is_named(text: &ConsortiumFixture) {
    // The extension fails because the replacement is accepted first.
    let extended = TERMS.replace("2099-06-30", "2100-06-30");
    text.write(&format!(
        "contracts:\n  renewed: {{file: annex.md, {TERMS}, replaces: trial}}\n  trial: {{file: trial.md, {extended}}}\n"
    ));
    text.founder.run_line("apply . --vote").expect_exit(0);
    let said = text.ada.run_line("apply . --vote").expect_exit(1);
    assert!(said.contains("could not apply trial,"), "{said}");
}

fn a_second_apply_proposes_nothing(text: &ConsortiumFixture) {
    let before = text.proposal_count();
    text.founder.run_line("plan . --check").expect_exit(13);
    assert_eq!(text.step("annex").0, "later");
    let reviewed = text.founder.run_json("plan .")["number"].as_str().unwrap().to_owned();
    let said = text.founder.run_line("apply .").expect_exit(0);
    assert!(said.contains("trial: created proposal"), "{said}");
    let made = text.proposal_count();
    assert_eq!(made, before + 2, "an issuer, and a contract with its policy");
    text.founder.run_line("apply .").expect_exit(0);
    text.ada.run_line("apply .").expect_exit(0);
    assert_eq!((text.proposal_count(), text.step("trial").0.as_str()), (made, "inVote"));
    // The reviewed number also covers the document and the option, which wait for the contract.
    for member in [&text.founder, &text.ada, &text.founder, &text.ada] {
        member.run_line(&format!("apply . --expect {reviewed} --vote")).expect_exit(0);
    }
    text.founder.run_line("plan . --check").expect_exit(0);
    let decided = text.proposal_count();
    text.agree();
    assert_eq!(text.proposal_count(), decided);
    // Consent is each party's own decision, so withdrawing it does not affect the plan.
    text.ada.run_line("consent withdraw trial").expect_exit(0);
    text.founder.run_line("plan . --check").expect_exit(0);
}

fn plan_works_with_a_token_and_signs_nothing(text: &ConsortiumFixture, node: &Node, issuer: &Issuer) -> TestUser {
    let admit = "user identity add --issuer https://login.example --subject ci --vote";
    let made = text.founder.run_json(admit);
    let id = made["proposal"]["proposalId"].as_str().unwrap();
    text.ada.approve(id).expect_exit(0);
    let token = issuer.token(&json!({"iss": "https://login.example", "aud": "api://cgs", "sub": "ci"}));
    fs::write(text.founder.directory.join("token.jwt"), token).unwrap();
    let ci = TestUser::new(&text.founder.directory, "ci");
    let login = "--service-cert node/service_cert.pem --token-file token.jwt";
    ci.run_line(&format!("login ci --url {} {login}", node.url)).expect_exit(0);
    let before = text.proposal_count();
    let said = ci.run_line("plan . --check -o plan.md").expect_exit(0);
    assert!(said.contains("the service matches consortium.yaml"), "{said}");
    let report = fs::read_to_string(text.founder.directory.join("plan.md")).unwrap();
    assert!(report.starts_with("```diff\n"), "{report}");
    ci.run_line("apply . --vote").expect_exit(1);
    assert_eq!(text.proposal_count(), before);
    ci
}

fn plan_refuses_what_the_service_would_refuse(text: &ConsortiumFixture, ci: &TestUser, all: &str) {
    text.founder.write("misspelt.json", &json!({ "x-ms-sevsnpvm-hostdta": ["aa"] }));
    write_keys("birch", &text.founder.directory);
    let birch = "  birch: {cert: birch_cert.pem, encryption-key: birch_enc_pubk.pem}\n";
    let contracts = "contracts:
  valid: {file: annex.md, party: [ada, birch]}
  a b: {file: annex.md}
  past: {file: annex.md, until: 2020-01-01}
  waiting: {file: annex.md, party: [birch], until: 2020-01-01}
  misspelt: {file: annex.md, policy: misspelt.json}
  rival-1: {file: annex.md, replaces: trial}
  rival-2: {file: annex.md, replaces: trial}
  cycle-1: {file: annex.md, replaces: cycle-2}
  cycle-2: {file: annex.md, replaces: cycle-1}
  itself: {file: annex.md, replaces: itself}
";
    let documents =
        "documents:\n  annex-2: {file: annex.md, contract: valid}\n  a/b: {file: annex.md, contract: valid}\n";
    let contracts = contracts.replace("{file:", "{allow-unreviewed: true, file:");
    let rest = all.replace("contracts:\n", &contracts).replace("documents:\n", documents);
    text.write(&format!("{birch}{rest}service: {{recovery-threshold: 4}}\n"));
    let before = (text.proposal_count(), text.founder.run_json("contract list"));
    for (person, command) in [(ci, "plan ."), (&text.founder, "apply . --vote")] {
        let plan = person.run_line(&format!("{command} --output json")).json(5);
        for (name, step, says) in [
            ("birch", "propose", ""),
            ("valid", "later", ""),
            ("annex-2", "later", ""),
            ("a b", "blocked", "a b"),
            ("a/b", "blocked", "a/b"),
            ("past", "blocked", "is in the past"),
            ("waiting", "blocked", "is in the past"),
            ("misspelt", "blocked", "is not an allowed"),
            ("rival-1", "blocked", "rival-2 also replaces trial"),
            ("rival-2", "blocked", "rival-1 also replaces trial"),
            ("cycle-1", "blocked", "cycle-1 cannot replace cycle-2"),
            ("itself", "blocked", "cannot replace itself"),
            ("recovery-threshold", "blocked", "less than the recovery threshold (4)"),
        ] {
            let entries = plan["entries"].as_array().unwrap();
            let entry = entries.iter().find(|entry| entry["name"] == name).unwrap();
            let findings = entry["findings"].to_string();
            assert_eq!(entry["step"]["name"], step, "{name}: {findings}");
            assert!(findings.contains(says) && !findings.contains("not checked"), "{name}: {findings}");
        }
    }
    assert_eq!((text.proposal_count(), text.founder.run_json("contract list")), before);
    let too_many = vec![client::DryRunStep::activate("birch"); 33];
    let refused = text.founder.online("me", async |service| Ok(service.dry_run(&too_many).await));
    assert_eq!(refused.unwrap_err().code(), Some("TooManySteps"));
    // This threshold is possible once the new member is active.
    text.write(&format!("{birch}{all}service: {{recovery-threshold: 3}}\n"));
    assert_eq!(text.step("recovery-threshold"), ("later".into(), json!([{ "member": "birch" }])));
    text.write(all);
}

/// The outcome is the same however the two commands interleave.
fn simultaneous_applies_leave_no_duplicates(text: &ConsortiumFixture) {
    std::thread::scope(|scope| {
        for member in [&text.founder, &text.ada] {
            scope.spawn(|| {
                let said = member.run_line("apply . --vote").expect_exit(0);
                assert!(!said.contains("would not accept this proposal"), "{said}");
            });
        }
    });
    let proposals = text.founder.online("me", async |service| service.proposals().await);
    assert!(!proposals.iter().any(client::Proposal::is_open), "{proposals:#?}");
    text.founder.run_line("plan . --check").expect_exit(0);
}

/// Returns the sections with the scheduled policy.
fn a_scheduled_policy_is_proposed(text: &ConsortiumFixture, all: &str) -> String {
    text.founder.write("next-policy.json", &json!({ "x-ms-sevsnpvm-hostdata": ["dd".repeat(32)] }));
    let all = all.replace("option:", "next-policy: next-policy.json, next-policy-from: 2099-02-01, option:");
    text.write(&all);
    assert_eq!(text.step("trial/next-policy").0, "propose");
    text.agree();
    text.founder.run_line("plan . --check").expect_exit(0);
    text.ada.run_line("policy cancel-replacement trial").expect_exit(0);
    assert_eq!(text.step("trial/next-policy").0, "ended");
    all
}

fn a_duplicate_admission_is_withdrawn(text: &ConsortiumFixture, all: &str) {
    text.write(&format!("  birch: {{cert: birch_cert.pem, encryption-key: birch_enc_pubk.pem}}\n{all}"));
    let [first, second] = [&text.founder, &text.ada].map(|member| {
        let made = member.run_json("member add birch --cert birch_cert.pem --encryption-key birch_enc_pubk.pem");
        made["proposal"]["proposalId"].as_str().unwrap().to_owned()
    });
    text.agree();
    let states = text.founder.online("me", async |service| {
        Ok([service.proposal(&first).await?.state, service.proposal(&second).await?.state])
    });
    assert_eq!(states, [ProposalState::Accepted, ProposalState::Withdrawn]);
}

fn a_removed_entry_changes_nothing(text: &ConsortiumFixture, all: &str) {
    text.write("");
    let before = text.proposal_count();
    text.founder.run_line("apply . --vote").expect_exit(0);
    assert_eq!(text.proposal_count(), before);
    let said = text.founder.run_line("plan . --check").expect_exit(13);
    assert!(said.contains("the contract trial") && said.contains("the document annex"), "{said}");
    text.write(all);
}

fn disabled_option_stays_disabled(text: &ConsortiumFixture, all: &str) {
    text.ada.run_line("option disable logging --contract trial").expect_exit(0);
    text.write(&all.replace("contracts:\n", &format!("contracts:\n  pilot: {{file: annex.md, {TERMS}}}\n")));
    text.founder.run_line("apply .").expect_exit(0);
    let (_, proposals) = text.step("pilot");
    let pilot = proposals[0].as_str().unwrap();
    text.ada.cgs(&["review", pilot, "--reject", "--reason", "four weeks are too long"]).expect_exit(0);
    let before = text.proposal_count();
    let said = text.founder.run_line("apply . --vote").expect_exit(0);
    for part in ["disabled by ada", "rejected by ada", "four weeks are too long", "--again pilot"] {
        assert!(said.contains(part), "{part}: {said}");
    }
    assert_eq!(text.proposal_count(), before);
    let said = text.founder.run_line("plan . --again trial/logging").expect_exit(0);
    let next = said.lines().find_map(|line| line.strip_prefix("next: ")).unwrap();
    text.founder.paste(next).expect_exit(0);
    assert_eq!((text.proposal_count(), text.step("trial/logging").0.as_str()), (before + 1, "inVote"));
    text.ada.run_line("apply . --vote").expect_exit(0);
    text.write(all);
    text.founder.run_line("plan . --check").expect_exit(0);
}

fn a_draft_of_another_party_is_not_overwritten(text: &ConsortiumFixture, all: &str) {
    fs::write(text.founder.directory.join("next.md"), "Mine\n").unwrap();
    fs::write(text.founder.directory.join("hers.md"), "Hers\n").unwrap();
    let parties = "--party member0 --party ada --until 2099-06-30";
    text.ada.run_line(&format!("contract create next --file hers.md --text {parties}")).expect_exit(0);
    text.write(&all.replace("contracts:\n", &format!("contracts:\n  next: {{file: next.md, {TERMS}}}\n")));
    let before = text.proposal_count();
    let refused = text.founder.run_line("apply . --vote").expect_exit(5);
    assert!(refused.contains("-Hers\n+Mine\n") && refused.contains("that ada wrote"), "{refused}");
    text.founder.run_line("apply . --expect 0c14b1820991 --vote").expect_exit(5);
    assert_eq!(text.founder.run_json("contract show next")["data"], "Hers\n");
    assert_eq!(text.proposal_count(), before);
    let number = text.founder.run_json("plan .")["number"].as_str().unwrap().to_owned();
    text.founder.run_line(&format!("apply . --expect {number}")).expect_exit(0);
    assert_eq!(text.founder.run_json("contract show next")["data"], "Mine\n");
}

fn apply_votes_only_for_matching_text(text: &ConsortiumFixture) {
    fs::write(text.founder.directory.join("next.md"), "Other\n").unwrap();
    let blocked = text.ada.run_line("apply . --vote").expect_exit(5);
    assert!(blocked.contains("a conflicting proposal is open"), "{blocked}");
    assert_eq!(text.founder.run_json("contract show next")["state"], "Proposed");
    fs::write(text.founder.directory.join("next.md"), "Mine\r\n").unwrap();
    text.agree();
    assert_eq!(text.founder.run_json("contract show next")["state"], "Accepted");
}

fn every_way_to_sign_warns_of_an_open_policy(text: &ConsortiumFixture) {
    let warns = |person: &TestUser, command: &str| {
        let said = person.run_line(command).expect_exit(0);
        assert_eq!(said.matches("any program").count(), 1, "{command}: {said}");
    };
    text.founder.write("policy.json", &json!({ "x-ms-sevsnpvm-hostdata": [ALLOW_ALL] }));
    warns(&text.founder, "plan . -o plan.md");
    let report = fs::read_to_string(text.founder.directory.join("plan.md")).unwrap();
    assert!(report.contains("any program"), "{report}");
    warns(&text.founder, "plan . --output json");
    warns(&text.founder, "apply .");
    warns(&text.ada, "plan .");
    warns(&text.ada, "apply . --vote");
    let (_, proposals) = text.step("trial");
    let id = proposals[0].as_str().unwrap();
    warns(&text.founder, &format!("review {id}"));
    text.founder.approve(id).expect_exit(0);
}

fn a_scheduled_replacement_outdates_the_plan(text: &ConsortiumFixture, policy: &Value) {
    text.founder.write("policy.json", policy);
    let reviewed = text.founder.run_json("plan .")["number"].as_str().unwrap().to_owned();
    let replace = format!("policy replace trial --host-data {} --from 2099-01-01 --vote", "cc".repeat(32));
    let made = text.ada.run_json(&replace);
    let id = made["proposal"]["proposalId"].as_str().unwrap();
    text.founder.approve(id).expect_exit(0);
    text.founder.run_line(&format!("apply . --expect {reviewed} --vote")).expect_exit(5);
    let said = text.founder.run_line("plan .").expect_exit(0);
    assert!(said.contains("cancels the policy replacement"), "{said}");
}

fn only_a_voted_threshold_is_exported(text: &ConsortiumFixture) {
    let is_exported = || {
        text.founder.run_line("export exported --replace").expect_exit(0);
        let exported = fs::read_to_string(text.founder.directory.join("exported/consortium.yaml"));
        exported.unwrap().contains("recovery-threshold")
    };
    assert!(!is_exported());
    let made = text.ada.run_json("service set recovery-threshold 1 --vote");
    let id = made["proposal"]["proposalId"].as_str().unwrap();
    text.founder.approve(id).expect_exit(0);
    assert!(is_exported());
}
