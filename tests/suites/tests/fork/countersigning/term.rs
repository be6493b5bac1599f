//! Tests that countersigning can be a term, and that every party sees who countersigns (D182).

use super::*;

#[tokio::test]
async fn d182_term_covers_the_first_deposit_and_replacements_name_the_countersigner() -> Result<()> {
    let directory = scratch("countersigning-term")?;
    let keys = KeyFolder::generate(&directory.join("keys"))?;
    let consortium = Consortium::from_keys(&keys)?;
    let mut node = Node::prepare(&directory.join("node"), keys.path(), Settings::on_free_port()?)?;
    node.start().await?;
    consortium.activate_and_open(&node).await?;
    let asker = &consortium.members[0];
    let owner = &consortium.members[1];
    let own_api = node.api(Some(owner))?;
    let room_api = node.api(None)?;
    let value = json!({"value": "key"});
    own_api.put(&path("secrets/early"), &value).await?.expect_status(200)?;

    let room = CleanRoom::genuine()?;
    let mut terms = study::terms(&[asker, owner], 1);
    terms["limits"] = json!([study::countersigning_term(owner)]);
    study::agree(&node, &consortium, &room, &terms).await?;
    let release = room_api.post_json(&path(&format!("secrets/{}_early", owner.id)), &room.request()).await?;
    assert_eq!(release.json()?["error"]["code"], "PolicyNotApproved");
    let deposit = own_api.put(&path("secrets/late"), &value).await?;
    assert_eq!(deposit.json()?["error"]["code"], "PolicyNotApproved");
    node.api(Some(asker))?.put(&path("secrets/other"), &value).await?.expect_status(200)?;

    let own = directory.join("owner");
    let other = directory.join("asker");
    node.log_in(&own, "owner", owner, &[])?.expect_success("cgs login")?;
    node.log_in(&other, "asker", asker, &[])?.expect_success("cgs login")?;
    let show = |id: &str| cgs(&other, &["contract", "show", id])?.expect_success("cgs contract show");
    let before = show(CONTRACT)?;
    assert!(before.contains("countersigning:") && !before.contains("countersigner:"), "{before}");

    let [file, store] = ["rows.txt", "store"].map(|name| directory.join(name).display().to_string());
    std::fs::write(&file, "the rows")?;
    let provided = cgs(&own, &["data", "provide", CONTRACT, &file, "--raw", "--to", &store])?;
    assert!(provided.code == 0 && provided.stderr.contains("you need your spare key"), "{}", provided.stderr);
    assert_eq!(Profiles::in_directory(own).countersigned_contracts("owner")?, [CONTRACT]);
    assert!(show(CONTRACT)?.contains("countersigner:"));

    let terms = directory.join("terms.json").display().to_string();
    std::fs::write(&terms, json!({"parties": [asker.id], "replaces": CONTRACT}).to_string())?;
    let create = ["contract", "create", "next", "--file", &file, "--text", "--terms", &terms, "--allow-unreviewed"];
    cgs(&other, &create)?.expect_success("cgs contract create")?;
    let draft = show("next")?;
    let proposed = cgs(&other, &["contract", "propose", "next"])?.stderr;
    let review = cgs(&other, &["proposal", "show", "next"])?.expect_success("cgs proposal show")?;
    for text in [draft, proposed, review] {
        assert!(text.contains("is not a party") && text.contains("until it leaves the contract"), "{text}");
    }
    Ok(())
}
