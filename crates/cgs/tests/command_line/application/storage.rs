//! The commands for a data owner's own storage and key service, as far as they need no such server.

use super::*;

const AWS_STORE: &str =
    "data store s3://ada-data/cgs --region eu-west-1 --role arn:aws:iam::111122223333:role/data/room";
const KEY_VAULT: &str = "--key-vault https://ada.vault.azure.net/keys/kek --tenant ada.example --client-id c1 \
    --attestation-url https://ada.weu.attest.azure.net";

#[test]
fn only_encrypted_files_are_uploaded_and_grants_omit_a_folder() {
    let (_scratch, _node, person) = with_contract();
    let file = |name: &str| person.directory.join(name);
    fs::create_dir(file("share")).unwrap();
    fs::write(file("patients.csv"), "id\n1\n").unwrap();
    fs::write(file("forged.age"), "age-encryption.org/v1\nid\n1\n").unwrap();
    person.run_json("data keygen");
    person.run_json("data store share");
    let encrypted = person.run_line("data encrypt patients.csv").expect_exit(0);
    assert!(encrypted.contains("cgs data upload patients.csv.age"), "{encrypted}");
    for refused in [
        "patients.csv",
        "forged.age",
        "data.key",
        "patients.csv.age --object ../outside",
    ] {
        person.run_line(&format!("data upload {refused}")).expect_exit(1);
    }
    assert_eq!(fs::read_dir(file("share")).unwrap().count(), 0);
    person.run_json("data upload patients.csv.age");
    assert_eq!(
        fs::read(file("share/patients.csv.age")).unwrap(),
        fs::read(file("patients.csv.age")).unwrap()
    );

    let granted = person.run_json("data grant trial patients --allow-trusted-host");
    assert_eq!(
        (granted.get("store"), &granted["allowsTrustedHost"]),
        (None, &json!(true))
    );
    person.run_json("data encrypt patients.csv --to share/patients.tsv.age");
    let allowed = || person.online("me", async |service| service.trusted_host_secrets("trial").await);
    person.run_json("data grant trial patients");
    assert_eq!(allowed(), [granted["secretId"].as_str().unwrap()]);
    person.run_json("data grant trial patients --no-trusted-host");
    assert!(allowed().is_empty());
    assert_eq!(person.run_json("data store --remove")["store"], Value::Null);
    person.run_line("data upload patients.csv.age").expect_exit(1);
}

/// `cgs data setup` contacts none of the servers in these addresses.
#[test]
fn setup_binds_cloud_roles_to_the_owner_and_the_software() {
    let (_scratch, _node, person) = with_policy();
    person.run_json(AWS_STORE);
    let missing = person.run_line("data setup trial").expect_exit(1);
    assert!(
        missing.contains("cgs oidc enable --vote") && missing.contains("cgs oidc issuer set URL --vote"),
        "{missing}"
    );
    person.decide("oidc issuer set https://tokens.example/role_policy=consoleAdmin");
    let refused = person.run_line("data setup trial").expect_exit(1);
    assert!(refused.contains("cannot be used safely"), "{refused}");
    person.decide("oidc issuer set https://tokens.example/cgs");

    let setup = person.run_json(&format!("data setup trial --pin-software {KEY_VAULT}"));
    assert_eq!(setup["missing"][0]["fix"], "cgs oidc enable --vote");
    let member = person.online("me", async |service| Ok(service.members().await?.remove(0).id));
    let subject = format!("urn:cgs:owner:{member}:trial");
    assert_eq!(
        setup["aws"]["trustPolicy"]["Statement"],
        json!([{
            "Effect": "Allow",
            "Principal": { "Federated": "arn:aws:iam::111122223333:oidc-provider/tokens.example/cgs" },
            "Action": ["sts:AssumeRoleWithWebIdentity", "sts:TagSession"],
            "Condition": { "StringEquals": {
                "tokens.example/cgs:aud": "sts.amazonaws.com",
                "tokens.example/cgs:sub": [subject],
                "aws:RequestTag/cgs_platform": ["snp-caci"],
                "aws:RequestTag/cgs_host_data": [HOST_DATA],
            }},
        }])
    );
    assert_eq!(
        setup["aws"]["policy"]["Statement"][0]["Resource"],
        json!(["arn:aws:s3:::ada-data/cgs/*"])
    );
    let azure = &setup["azure"];
    assert_eq!(azure["federatedCredentials"][0]["credential"]["subject"], subject);
    let release = azure["releasePolicy"]["anyOf"][0]["allOf"].as_array().unwrap();
    assert!(release.contains(&json!({ "claim": "x-ms-sevsnpvm-hostdata", "equals": HOST_DATA })));
    assert_eq!(azure["roleAssignments"][1]["scope"], "/secrets/kek-data-keys");
    let lines: Vec<&str> = setup["script"].as_str().unwrap().lines().collect();
    // Only the commands within the here-document need a syntax check.
    fs::write(person.directory.join("setup.sh"), lines[2..lines.len() - 1].join("\n")).unwrap();
    person.paste("sh -n setup.sh").expect_exit(0);

    let policy_for = |key: &str| {
        let setup = format!("data setup trial --vault https://vault.example --transit-key {key} --vault-role {key}");
        person.run_json(&setup)["vault"]["role"]["token_policies"].take()
    };
    assert_ne!(policy_for("open"), policy_for("secret"));

    person.run_json("data store https://ada.blob.example/tables/cgs --tenant ada.example --client-id c1");
    let azure = person.run_json("data setup trial --allow-trusted-host")["azure"].take();
    assert_eq!(
        azure["federatedCredentials"][1]["credential"]["subject"],
        format!("urn:cgs:trusted-host:owner:{member}:trial")
    );
    assert_eq!(
        azure["roleAssignments"][0]["scope"],
        "/blobServices/default/containers/tables"
    );
    let setup = person.run_json("data setup trial --job-outputs");
    let lines: Vec<&str> = setup["script"].as_str().unwrap().lines().collect();
    // The shell assembles the role's definition, so run the commands with a function in place of `az`.
    let az =
        r#"az() { case "$2 $3" in "account show") echo /ada;; "definition create") echo "$5" > role.json;; esac; }"#;
    let script = [&[az], &lines[2..lines.len() - 1]].concat().join("\n");
    fs::write(person.directory.join("setup.sh"), script).unwrap();
    person.paste("sh -e setup.sh").expect_exit(0);
    let role: serde_json::Value =
        serde_json::from_slice(&fs::read(person.directory.join("role.json")).unwrap()).unwrap();
    assert_eq!(role["Name"], setup["azure"]["roleAssignments"][1]["role"]);
    assert_eq!(role["AssignableScopes"], json!(["/ada"]));

    person.run_json("data store s3://ada-data/cgs --endpoint https://minio.example:9000 --minio");
    let minio = person.run_json("data setup trial --allow-trusted-host")["minio"].take();
    assert_eq!(
        minio["policy"]["Statement"][1],
        json!({
            "Effect": "Deny",
            "Action": ["sts:AssumeRoleWithWebIdentity"],
            "Condition": { "NumericGreaterThan": { "sts:DurationSeconds": "3600" } },
        })
    );
}
