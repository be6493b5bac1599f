//! The commands for a data owner's own storage and key service, as far as they need no such server.

use super::*;

const AWS_STORE: &str =
    "data store s3://ada-data/cgs --region eu-west-1 --role arn:aws:iam::111122223333:role/data/room";
const KEY_VAULT: &str = "--key-vault https://ada.vault.azure.net/keys/kek --tenant ada.example --client-id c1 \
    --attestation-url https://ada.weu.attest.azure.net";

#[test]
#[ignore = "slow"]
fn grants_omit_a_folder_and_keep_the_permission_for_trusted_hosts() {
    let (_scratch, _node, person) = with_contract();
    fs::create_dir(person.directory.join("share")).unwrap();
    fs::write(person.directory.join("patients.csv"), "id\n1\n").unwrap();
    person.write_data_key("data.key");
    person.run_json("data store share");
    let encrypt = || person.encrypt("data.key", "patients.csv", "share/patients.csv.age");
    let grant = "data grant trial patients --since share/patients.csv.age";

    encrypt();
    let granted = person.run_json(&format!("{grant} --allow-trusted-host"));
    assert_eq!((granted.get("store"), &granted["allowsTrustedHost"]), (None, &json!(true)));
    encrypt();
    let allowed = || person.online("me", async |service| service.trusted_host_secrets("trial").await);
    person.run_json(grant);
    assert_eq!(allowed(), [granted["secretId"].as_str().unwrap()]);
    person.run_json(&format!("{grant} --no-trusted-host"));
    assert!(allowed().is_empty());
    assert_eq!(person.run_json("data store --remove")["store"], Value::Null);
}

/// `cgs data setup` contacts none of the servers in these addresses.
#[test]
#[ignore = "slow"]
fn setup_binds_cloud_roles_to_the_owner_and_the_software() {
    let (_scratch, _node, person) = with_policy();
    person.run_json(AWS_STORE);
    let missing = person.run_line("data setup trial").expect_exit(1);
    assert!(
        missing.contains("cgs oidc enable --vote") && missing.contains("cgs oidc issuer set URL --vote"),
        "{missing}"
    );
    person.decide("oidc enable");
    person.decide("oidc issuer set https://tokens.example/role_policy=consoleAdmin");
    let refused = person.run_line("data setup trial").expect_exit(1);
    assert!(refused.contains("cannot be used safely"), "{refused}");
    person.decide("oidc issuer set https://tokens.example/cgs");

    let setup = person.run_json(&format!("data setup trial --pin-software {KEY_VAULT}"));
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
    assert_eq!(setup["aws"]["policy"]["Statement"][0]["Resource"], json!(["arn:aws:s3:::ada-data/cgs/*"]));
    let azure = &setup["azure"];
    assert_eq!(azure["federatedCredentials"][0]["credential"]["subject"], subject);
    let release = azure["releasePolicy"]["anyOf"][0]["allOf"].as_array().unwrap();
    assert!(release.contains(&json!({ "claim": "x-ms-sevsnpvm-hostdata", "equals": HOST_DATA })));
    assert!(release.contains(&json!({ "claim": "x-ms-sevsnpvm-microcode-svn", "greaterOrEquals": 91 })));
    let lenient = person.run_json(&format!("data setup trial --pin-software {KEY_VAULT} --accept forgeable-evidence"));
    assert_eq!(lenient["azure"]["releasePolicy"]["anyOf"][0]["allOf"], json!(release[..release.len() - 3]));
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
    assert_eq!(azure["roleAssignments"][0]["scope"], "/blobServices/default/containers/tables");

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

#[test]
#[ignore = "slow"]
fn setup_remembers_its_key_service_and_is_undone_without_the_service() {
    let (_scratch, mut node, person) = with_policy();
    person.decide("oidc enable");
    person.decide("oidc issuer set https://tokens.example/cgs");
    let profiles = client::Profiles::in_directory(person.profiles.clone());
    let remembered = || json!(tasks::data::key_services::remembered(&profiles, "me", "trial").unwrap());
    let unknown = person.run_line("data setup trial --remove").expect_exit(2);
    assert!(unknown.contains("knows of no setup"), "{unknown}");

    let ca = profiles.load("me").unwrap().service_certificate;
    fs::write(person.directory.join("ca.pem"), &ca).unwrap();
    let setup = "cgs data setup trial --vault https://vault.example --transit-key kek";
    for (address, file, options, namespace, has_ca) in [
        ("https://other.example", "ca.pem", "", None, false),
        ("https://vault.example/", "ca.pem", "", Some("ward"), true),
        ("", "missing.pem", "--vault-namespace lab", Some("lab"), false),
        ("", "ca.pem", "", Some("ward"), true),
    ] {
        let line = format!("VAULT_ADDR={address} VAULT_CACERT={file} VAULT_NAMESPACE=ward/ {setup} {options}");
        person.paste(&line).expect_exit(0);
        assert_eq!(remembered()["namespace"].as_str(), namespace, "{line}");
        assert_eq!(remembered()["vault"]["ca"].is_string(), has_ca, "{line}");
    }
    let saved = remembered();
    person.run_json("data store s3://ada-data/cgs --endpoint https://minio.example --minio");
    let said = person.run_line("data setup trial --minio-alias ward").expect_exit(0);
    assert!(said.contains("warning: MinIO will need"), "{said}");
    person.run_line("data setup trial --remove --pin-software").expect_exit(2);
    person.run_json("data setup trial --remove --vault https://vault.example --transit-key other");
    assert_eq!(remembered(), saved);

    node.kill();
    person.run_json(AWS_STORE);
    let script = person.run_line("data setup trial --remove").expect_exit(0);
    assert!(script.contains("vault policy delete") && script.contains("config reset ward"), "{script}");
    assert_eq!(remembered(), Value::Null);
    assert_eq!(person.run_line("data setup trial --remove").expect_exit(0), script);
}

#[test]
#[ignore = "slow"]
fn setup_warns_of_an_issuer_that_aws_cannot_use() {
    let (_scratch, _node, person) = with_policy();
    person.decide("oidc enable");
    person.run_json(AWS_STORE);
    for (host, is_usable) in [("127.0.0.1", false), ("tokens.example:8443", false), ("tokens.example", true)] {
        person.decide(&format!("oidc issuer set https://{host}/cgs"));
        let said = person.run_line("data setup trial").expect_exit(0);
        assert_ne!(said.contains("AWS cannot use the issuer URL"), is_usable, "{said}");
    }
}

#[test]
fn role_can_use_only_the_kms_key_of_the_store() {
    let (_scratch, _node, person) = with_policy();
    person.decide("oidc enable");
    person.decide("oidc issuer set https://tokens.example/cgs");
    let store = |value: &str| person.run_line(&AWS_STORE.replace("/cgs", &format!("/cgs?sse={value}")));
    for invalid in ["", "aes", "arn:aws:kms:eu-west-1:1:key/*", "arn:aws:kms:eu-west-1:1:alias/data"] {
        assert!(store(invalid).expect_exit(2).contains("?sse=AES256"));
    }
    let key = "arn:aws:kms:eu-west-1:111122223333:key/1234";
    store(key).expect_exit(0);
    let statements = person.run_json("data setup trial")["aws"]["policy"]["Statement"].take();
    assert_eq!(statements[0]["Resource"], json!(["arn:aws:s3:::ada-data/cgs/*"]));
    assert_eq!(statements[1]["Action"], json!(["kms:Decrypt"]));
    assert_eq!(statements[1]["Resource"], json!([key]));
}
