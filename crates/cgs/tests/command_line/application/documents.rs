//! Member documents and user documents, from the command line.

use super::*;

#[test]
fn documents_follow_contract_workflow() {
    let (_scratch, _node, person) = with_contract();
    person.write("terms.json", &json!({"price": 1}));
    let first = person.ask("document create terms --contract trial --file terms.json");
    person
        .say("document create terms --contract trial --file terms.json")
        .ended_with(5);
    let version = first["version"].as_str().unwrap();
    person.write("terms.json", &json!({"price": 2}));
    person
        .say(&format!("document update terms --file terms.json --version {version}"))
        .ended_with(0);
    let conflict = person
        .say(&format!("document update terms --file terms.json --version {version}"))
        .ended_with(5);
    assert!(conflict.contains("cgs document update terms"), "{conflict}");
    person.say("document vote terms --accept").ended_with(1);
    person
        .say(&format!("document propose terms --version {version}"))
        .ended_with(5);
    person.ask("document propose terms");
    let voted = person.ask("document vote terms --accept");
    assert_eq!(voted["proposal"]["proposalState"], "Accepted");
    let shown = person.say("document show terms --file out.json").ended_with(0);
    assert!(shown.contains("Accepted") && shown.contains("member0:"), "{shown}");
    assert_eq!(
        fs::read_to_string(person.directory.join("out.json")).unwrap(),
        "{\n  \"price\": 2\n}\n"
    );
    assert_eq!(person.ask("document list")[0]["id"], "terms");
}

#[test]
fn user_documents_have_their_own_approvers() {
    let (_scratch, _node, person) = with_contract();
    person.write("sales.json", &json!({"rows": 1}));
    let create =
        "user-document create sales --contract trial --file sales.json --label type:dataset --approver member0";
    let first = person.ask(create);
    let update = format!(
        "user-document update sales --file sales.json --version {}",
        first["version"].as_str().unwrap()
    );
    person.say(&update).ended_with(0);
    let shown = person.ask("user-document show sales");
    assert_eq!(
        (&shown["labels"], &shown["approvers"][0]["approverIdType"]),
        (&json!({"type": "dataset"}), &json!("member"))
    );
    assert_eq!(person.ask("user-document list --label type:dataset")[0]["id"], "sales");
    assert_eq!(person.ask("user-document list --label type:other"), json!([]));
    assert!(
        person
            .say("user-document list --label type")
            .ended_with(2)
            .contains("NAME:VALUE")
    );
    assert_eq!(person.ask("user-document propose sales")["state"], "Open");
    assert_eq!(person.ask("user-document withdraw sales")["state"], "Withdrawn");
    person.ask("user-document propose sales");
    assert_eq!(person.ask("user-document vote sales --accept")["state"], "Accepted");
    assert!(
        person
            .say("user-document show sales")
            .ended_with(0)
            .contains("member0:     yes")
    );
    person.say("consent withdraw trial --document sales").ended_with(0);
    assert_eq!(person.ask("consent show trial --document sales")["consent"], false);
}

#[test]
fn user_document_vote_repeats_the_content_only_with_verbose() {
    let (_scratch, _node, person) = with_contract();
    person.write("sales.json", &json!({"rows": 1}));
    for (id, option) in [("brief", ""), ("full", " --verbose")] {
        person.ask(&format!(
            "user-document create {id} --contract trial --file sales.json --approver member0"
        ));
        person.ask(&format!("user-document propose {id}"));
        let said = person
            .say(&format!("user-document vote {id} --accept{option}"))
            .ended_with(0);
        assert!(said.contains(&format!("voting on {id}")), "{said}");
        assert_eq!(said.contains("\"rows\": 1"), !option.is_empty(), "{said}");
    }
}
