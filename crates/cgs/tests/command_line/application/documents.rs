//! Member documents and user documents, from the command line.

use super::*;

#[test]
#[ignore = "slow"]
fn documents_follow_contract_workflow() {
    let (_scratch, _node, person) = with_contract();
    person.write("terms.json", &json!({"price": 1}));
    let first = person.run_json("document create terms --contract trial --file terms.json");
    person.run_line("document create terms --contract trial --file terms.json").expect_exit(5);
    let version = first["version"].as_str().unwrap();
    person.write("terms.json", &json!({"price": 2}));
    person.run_line(&format!("document update terms --file terms.json --version {version}")).expect_exit(0);
    let conflict =
        person.run_line(&format!("document update terms --file terms.json --version {version}")).expect_exit(5);
    assert!(conflict.contains("cgs document update terms"), "{conflict}");
    assert_eq!(person.run_json("review trial"), json!([]));
    person.run_line(&format!("document propose terms --version {version}")).expect_exit(5);
    person.run_json("document propose terms");
    person.approve("trial").expect_exit(0);
    let shown = person.run_line("document show terms --to out.json").expect_exit(0);
    assert!(shown.contains("Accepted") && shown.contains("member0:"), "{shown}");
    assert_eq!(fs::read_to_string(person.directory.join("out.json")).unwrap(), "{\n  \"price\": 2\n}\n");
    assert_eq!(person.run_json("document list")[0]["id"], "terms");
}

#[test]
#[ignore = "slow"]
fn user_documents_have_their_own_approvers() {
    let (_scratch, _node, person) = with_contract();
    person.write("sales.json", &json!({"rows": 1}));
    let create =
        "user-document create sales --contract trial --file sales.json --label type:dataset --approver member0";
    let first = person.run_json(create);
    let update =
        format!("user-document update sales --file sales.json --version {}", first["version"].as_str().unwrap());
    person.run_line(&update).expect_exit(0);
    let shown = person.run_json("user-document show sales");
    assert_eq!(
        (&shown["labels"], &shown["approvers"][0]["approverIdType"]),
        (&json!({"type": "dataset"}), &json!("member"))
    );
    assert_eq!(person.run_json("user-document list --label type:dataset")[0]["id"], "sales");
    assert_eq!(person.run_json("user-document list --label type:other"), json!([]));
    assert!(person.run_line("user-document list --label type").expect_exit(2).contains("NAME:VALUE"));
    assert_eq!(person.run_json("user-document propose sales")["state"], "Open");
    assert_eq!(person.run_json("user-document withdraw sales")["state"], "Withdrawn");
    person.run_json("user-document propose sales");
    let voted = person.approve("trial sales").expect_exit(0);
    assert!(voted.contains("\"rows\": 1") && voted.contains("is accepted"), "{voted}");
    assert!(person.run_line("user-document show sales").expect_exit(0).contains("member0:     yes (signed)"));
    let accepted = person.run_json("user-document show sales");
    assert_eq!(accepted["signedBy"], json!([accepted["finalVotes"][0]["approverId"]]));
    person.run_line("consent withdraw trial --document sales").expect_exit(0);
    assert_eq!(person.run_json("consent show trial --document sales")["consent"], false);
}
