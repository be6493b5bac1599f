//! Runs, repeats and undoes the scripts for Azure and AWS. Ada and Birch have different subjects, as two contracts do.

use serde_json::json;
use suites::Result;

use super::cloud_account::{CloudAccount, values};
use super::service::Service;

const BLOB_STORE: &str = "data store https://ada.blob.example/tables/cgs --tenant ada.example --client-id c1";
const AWS_STORE: &str = "data store s3://ada-data/cgs --region eu-west-1 --role arn:aws:iam::111122223333:role/room";
const HSM: &str = "--key-vault https://ada.managedhsm.azure.net/keys/kek --secret-vault https://ada.vault.azure.net \
                   --tenant ada.example --client-id c1 --attestation-url https://ada.weu.attest.azure.net";

/// Nothing contacts the servers in these addresses.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn azure_scripts_serve_both_kinds_of_identity() -> Result<()> {
    let service = Service::start("owners-azure-scripts").await?;
    for member in ["ada", "birch"] {
        service.run_line(member, BLOB_STORE)?;
    }
    let first = service.run_line("ada", "data setup trial --allow-trusted-host")?;
    service.set_issuer("https://tokens.example").await?;
    let host_data = "ab".repeat(32);
    let second =
        service.run_line("ada", &format!("data setup trial --job-outputs {HSM} --pin-host-data {host_data}"))?;
    let account = |kind: &str, has_rbac: bool| {
        let state = json!({"client": "c1", "principal": "p1", "kind": kind, "rbac": has_rbac});
        CloudAccount::new(&service.directory.join("cloud"), &state)
    };
    for kind in ["ManagedIdentity", "Application"] {
        let account = account(kind, true)?;
        assert_eq!(values(&account.apply(&first)?["credentials"]).len(), 2);
        let state = account.apply(&second)?;
        assert!(matches!(values(&state["credentials"])[..], [only] if only["issuer"] == "https://tokens.example"));
        let assignments = values(&state["assignments"]);
        let principals: Vec<_> = assignments.iter().map(|role| &role["principalId"]).collect();
        assert_eq!(principals, ["p1"; 4]);
        assert_eq!(account.apply(&second)?, state);

        account.apply(&service.run_line("birch", "data setup trial")?)?;
        assert_eq!(account.apply(&service.run_line("birch", "data setup trial --remove")?)?, state);
        for _ in 0..2 {
            let left = account.apply(&service.run_line("ada", "data setup trial --remove")?)?;
            assert_eq!([&left["credentials"], &left["assignments"]], [&json!({}); 2]);
            assert_eq!(left["keys"], state["keys"]);
        }
    }
    for (kind, has_rbac, fix) in
        [("ApplicationWithoutPrincipal", true, "az ad sp create"), ("Application", false, "Azure RBAC")]
    {
        let account = account(kind, has_rbac)?;
        let refused = account.run(&second)?;
        assert!(refused.code != 0 && refused.stderr.contains(fix), "{}", refused.stderr);
        assert_eq!(account.state()?["credentials"], json!({}));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn aws_scripts_change_only_their_own_part_of_a_role() -> Result<()> {
    let service = Service::start("owners-aws-scripts").await?;
    service.set_issuer("https://tokens.example/cgs").await?;
    for member in ["ada", "birch"] {
        service.run_line(member, AWS_STORE)?;
    }
    let account = CloudAccount::new(&service.directory.join("cloud"), &json!({}))?;
    let apply =
        |member: &str, options: &str| account.apply(&service.run_line(member, &format!("data setup trial {options}"))?);
    let only_birch = apply("birch", "")?;
    let both = apply("ada", "")?;
    let widened = apply("ada", "--job-outputs --allow-trusted-host")?.to_string();
    assert!(widened.contains("s3:PutObject") && widened.contains("trusted-host"));
    assert_eq!(apply("ada", "")?, both);
    assert_eq!(apply("ada", "--remove")?, only_birch);
    for _ in 0..2 {
        assert_eq!(apply("birch", "--remove")?, json!({"providers": {}, "roles": {}}));
    }

    let roles = json!({"room": {"AssumeRolePolicyDocument": {"Statement": [{"Principal": {"AWS": "111122223333"}}]}}});
    let account = CloudAccount::new(&service.directory.join("cloud"), &json!({"roles": roles}))?;
    let refused = account.run(&service.run_line("ada", "data setup trial")?)?;
    assert!(refused.code != 0 && refused.stderr.contains("is not for clean rooms"));
    assert_eq!(account.state()?["roles"], roles);
    Ok(())
}
