//! Contract secrets, from the command line.

use super::*;

#[test]
#[ignore = "slow"]
fn invisible_characters_in_secrets_are_reported() {
    let (_scratch, node, person) = with_contract();
    for (content, code, says) in [
        (&b"\xef\xbb\xbfhunter2"[..], 0, "byte order mark"),
        (b"hunter2\n", 0, "ends with a newline"),
        (b"\xff\xfeh\0", 1, "UTF-16"),
    ] {
        fs::write(person.directory.join("password.txt"), content).unwrap();
        let told = person.run_line("secret put trial password --replace --file password.txt").expect_exit(code);
        assert!(told.contains(says), "{told}");
    }
    // Simulates `openssl rand -base64 32 | cgs secret put trial key --base64`, which encodes the key twice.
    fs::write(person.directory.join("key.txt"), "q83vASNFZ4mrze8BI0VniavN7wEjRWeJq83vASNFZ4k=\n").unwrap();
    let told = person.run_line("secret put trial key --base64 --file key.txt").expect_exit(0);
    assert!(told.contains("45 characters instead of the 32 bytes"), "{told}");
    drop(node);
}

#[test]
#[ignore = "slow"]
fn secret_is_replaced_only_with_replace_flag() {
    let (_scratch, node, person) = with_contract();
    person.run_line("secret put trial key --value one").expect_exit(0);
    assert!(person.run_line("secret put trial key --value one").expect_exit(0).contains("(value unchanged)"));
    let refused = person.run_line("secret put trial key --value two").expect_exit(5);
    assert!(refused.contains("--replace") && refused.contains("nothing was stored"), "{refused}");
    assert!(
        person
            .run_line("secret put trial key --value two --replace")
            .expect_exit(0)
            .contains("previous value of this secret was replaced")
    );
    let again = person.run_line("secret put trial key --value two --replace").expect_exit(0);
    assert!(again.contains("already had the same value") && !again.contains("was replaced"), "{again}");
    person.run_line("secret put trial key --value one").expect_exit(5);
    person.run_line("secret put trial key --value two").expect_exit(0);
    person.run_line("secret delete trial key").expect_exit(0);
    person.run_line("secret put trial key --value one").expect_exit(0);
    drop(node);
}

#[test]
#[ignore = "slow"]
fn secrets_are_read_from_file_or_stdin_and_never_shown() {
    let (_scratch, node, person) = with_policy();
    // Without this acceptance, the command would warn that the node has no TEE.
    person.run_line("service verify --accept virtual-platform").expect_exit(0);
    let mut command = person.command(&["secret", "put", "trial", "piped", "--output", "json"]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    child.stdin.take().unwrap().write_all(b"very-secret").unwrap();
    let output = child.wait_with_output().unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    let id = serde_json::from_slice::<Value>(&output.stdout).unwrap()["secretId"].as_str().unwrap().to_owned();
    fs::write(person.directory.join("key.bin"), [0, 255, 1]).unwrap();
    assert!(person.run_line("secret put trial key --file key.bin").expect_exit(1).contains("--base64"));
    let put = person.run_line("secret put trial key --file key.bin --base64").expect_exit(0);
    assert!(put.contains("cgs policy show trial") && put.contains("acting as member0 on "), "{put}");
    let typed = person.run_line("secret put trial typed --value very-secret").expect_exit(0);
    assert!(
        typed.contains("warning: the value is now in your shell history") && !typed.contains("very-secret"),
        "{typed}"
    );
    assert!(person.run_line("secret put trail key --value=x").expect_exit(4).contains("cgs contract list"));
    assert!(person.run_line("secret put trial empty --value=").expect_exit(1).contains("nothing was stored"));
    for misspelt in ["secret list trail", "policy show trail"] {
        assert!(person.run_line(misspelt).expect_exit(0).contains("contract trail does not exist"), "{misspelt}");
    }
    let listed = person.run_line("secret list trial").expect_exit(0);
    assert!(listed.lines().count() == 3 && listed.contains(&id) && !listed.contains("very-secret"), "{listed}");

    let room = CleanRoom::connect(&node);
    assert_eq!(room.request_status(&format!("/app/contracts/trial/secrets/{id}")), 200);
    let released = person.run_json("key-release list trial");
    assert_eq!((&released[0]["kind"], &released[0]["item"]), (&json!("secret"), &json!(id)));
    let transaction = released[0]["transactionId"].as_str().unwrap();
    person.run_line(&format!("receipt get {transaction} --file receipt.json")).expect_exit(0);
}
