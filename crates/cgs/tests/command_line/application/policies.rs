//! Clean room policies, from the command line.

use super::*;

#[test]
#[ignore = "slow"]
fn policy_is_tested_proposed_and_explained() {
    let (_scratch, _node, person) = with_contract();
    let evidence = genuine("caci/encryption/attestation.json");
    let machine = genuine("simulated/cvm/encryption/attestation.json");
    let none = person.run_line("policy show trial").expect_exit(0);
    assert!(none.contains("nothing is released") && none.contains("cgs policy propose trial"), "{none}");
    let explain = format!("policy explain trial --evidence {evidence}");
    assert!(person.run_line(&explain).expect_exit(13).contains("cgs policy propose trial"));

    person.write("other.json", &json!({"x-ms-sevsnpvm-hostdata": ["ab".repeat(32)]}));
    person.write("policy.json", &json!({"x-ms-sevsnpvm-hostdata": [HOST_DATA], "x-ms-sevsnpvm-vmpl": [0]}));
    let missed = person.run_line(&format!("policy test other.json --evidence {evidence}")).expect_exit(13);
    assert!(missed.contains("✗ x-ms-sevsnpvm-hostdata: expected") && missed.contains(HOST_DATA), "{missed}");
    person.run_line(&format!("policy test policy.json --evidence {evidence}")).expect_exit(0);

    let told = person.run_line("policy propose trial --file policy.json --vote").expect_exit(0);
    assert!(told.contains("is Accepted") && told.contains("note: a machine's owner"), "{told}");
    let explained = person.run_line(&explain).expect_exit(0);
    assert!(explained.contains("policy: met") && explained.contains("✓ x-ms-sevsnpvm-vmpl: 0"), "{explained}");
    let other = person.run_line(&format!("policy explain trial --evidence {machine}")).expect_exit(13);
    assert!(other.contains("snp-cvm"), "evidence of another kind: {other}");
    fs::write(person.directory.join("shown.json"), person.run_json("policy show trial").to_string()).unwrap();
    person.run_line(&format!("policy test shown.json --evidence {evidence}")).expect_exit(0);

    person.write("vmpl.json", &json!({"x-ms-sevsnpvm-vmpl": [0]}));
    person.decide("policy propose trial --file vmpl.json --remove");
    assert_eq!(person.run_json("policy show trial")["policy"], json!({"x-ms-sevsnpvm-hostdata": [HOST_DATA]}));

    person.write("registers.json", &json!({"pcr4": [HOST_DATA]}));
    let refused = person.run_line("policy propose trial --file registers.json --kind snp-cvm").expect_exit(1);
    assert!(refused.contains("paravisor-idkeydigest"), "{refused}");
}

#[test]
#[ignore = "slow"]
fn scheduled_policy_replacement_can_be_cancelled() {
    let (_scratch, node, person) = with_policy();
    let room = CleanRoom::connect(&node);
    let none = person.run_line("policy cancel-replacement trial").expect_exit(1);
    assert!(none.contains("nothing to cancel") && none.contains("cgs policy show trial"), "{none}");
    let next = "ab".repeat(32);
    let replace = format!("policy replace trial --host-data {next}");
    assert!(person.run_line(&format!("{replace} --from tomorrow")).expect_exit(2).contains("tomorrow"));
    person.decide(&format!("{replace} --from 2100-06-30"));
    for shown in ["policy show trial", "contract show trial"].map(|line| person.run_line(line).expect_exit(0)) {
        assert!(
            shown.contains("2100-06-30 00:00 UTC") && shown.contains("cgs policy cancel-replacement trial"),
            "{shown}"
        );
    }
    let policy = person.run_json("policy show trial");
    assert_eq!(policy["policy"]["x-ms-sevsnpvm-hostdata"], json!([HOST_DATA]));
    assert_eq!(policy["next"]["policy"]["x-ms-sevsnpvm-hostdata"], json!([next]));
    assert!(room.may_run("trial"), "the present policy is good until then");
    let second = person.run_line(&format!("{replace} --from 2100-07-30 --vote")).expect_exit(4);
    assert!(second.contains("cancel that first"), "{second}");

    assert!(person.run_line("policy cancel-replacement trial").expect_exit(0).contains("is Accepted"));
    assert_eq!(person.run_json("policy show trial")["next"], Value::Null);
    person.decide(&replace);
    assert!(person.run_line("policy show trial").expect_exit(0).contains(&next), "at once without a date");
}

#[test]
fn policy_can_be_proposed_from_container_policy() {
    let (_scratch, _node, person) = with_contract();
    let values = fs::read_to_string(genuine("caci/values.txt")).unwrap();
    let policy = values.lines().find_map(|line| line.strip_prefix("ccepolicy: ")).unwrap();
    fs::write(person.directory.join("policy.rego"), STANDARD.decode(policy.trim()).unwrap()).unwrap();
    person.decide("policy propose trial --container-policy policy.rego");
    assert_eq!(person.run_json("policy show trial")["policy"]["x-ms-sevsnpvm-hostdata"], json!([HOST_DATA]));
    assert!(person.run_line("policy propose trial --host-data 12").expect_exit(2).contains("64 hexadecimal digits"));
    person.run_line("policy propose trial").expect_exit(2);
}

#[test]
fn policy_review_reports_each_problem_once() {
    const ALLOW_ALL: &str = "73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20";
    let (_scratch, _node, person) = with_contract();
    let proposed = person.run_json(&format!("policy propose trial --host-data {ALLOW_ALL}"));
    let id = proposed["proposal"]["proposalId"].as_str().unwrap();
    for line in [format!("proposal show {id}"), format!("review {id}")] {
        let said = person.run_line(&line).expect_exit(0);
        for problem in ["allow-all container policy", "trial has no deployment template"] {
            assert_eq!(said.matches(problem).count(), 1, "{line}: {said}");
        }
        assert!(!said.contains("other finding"), "{line}: {said}");
    }
}
