//! An owner's Vault and MinIO from the setup to its removal, with brief outages in between.

use std::fs;
use std::time::{Duration, Instant};
use test_support::review::approval;

use serde_json::json;
use suites::{Minio, Result};

use super::owner::{Owner, text};
use super::proxy::{Request, Treatment};
use super::scene::read;
use super::service::{APPROVED, Service};

/// Longer than the retries of a first request.
const OUTAGE: Duration = Duration::from_secs(4);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Vault, MinIO"]
async fn setup_survives_outages_and_can_be_undone() -> Result<()> {
    let service = Service::start("owners-lifecycle").await?;
    let ada = Owner::start(&service, "ada").await?;
    logs_show_the_transaction_despite_a_failed_sign_in(&service, &ada).await?;
    check_waits_without_another_charge(&service, &ada).await?;
    upload_has_checksums_and_outlasts_an_outage(&service, &ada)?;
    upload_requests_encryption(&service, &ada)?;
    removal_keeps_other_roles_and_the_key(&service, &ada).await
}

/// Makes the store unavailable for a while, from the first request that `starts` selects.
fn interrupt_store(owner: &Owner, starts: fn(&Request) -> bool) {
    let mut start = None;
    owner.store_proxy.set_rule(move |request| {
        start = start.or_else(|| starts(request).then(Instant::now));
        match start {
            Some(start) if start.elapsed() < OUTAGE => Treatment::Respond(503, "<Error><Code>SlowDown</Code></Error>"),
            _ => Treatment::Forward,
        }
    });
}

async fn logs_show_the_transaction_despite_a_failed_sign_in(service: &Service, ada: &Owner) -> Result<()> {
    let log = ada.home.join("audit.log");
    ada.write_vault("sys/audit/file", &json!({"type": "file", "options": {"file_path": log}})).await?;
    let mut refusal = Some(Treatment::Respond(400, "<Error><Code>IDPCommunicationError</Code></Error>"));
    ada.store_proxy.set_rule(move |_| refusal.take().unwrap_or(Treatment::Forward));
    let room = service.start_room("room", APPROVED, &[])?;
    assert!(read(&room, "ada/patients").await? == ada.data);

    let releases = service.releases().await?;
    let transaction = releases[0]["transactionId"].as_str().ok_or("no transaction")?;
    let field = format!(r#""cgs_transaction":"{transaction}""#);
    assert!(fs::read_to_string(log)?.lines().any(|line| line.contains("transit/decrypt/") && line.contains(&field)));
    let name = format!("RoleSessionName=cgs-clean-room-{transaction}&");
    assert!(ada.requests().iter().any(|request| String::from_utf8_lossy(&request.body).contains(&name)));

    interrupt_store(ada, |request| request.range_length() > 1 << 20);
    assert!(read(&room, "ada/patients").await? == ada.data);
    ada.store_proxy.set_rule(|_| Treatment::Forward);
    Ok(())
}

async fn check_waits_without_another_charge(service: &Service, ada: &Owner) -> Result<()> {
    service.run_line("cedar", "room keygen operator.key")?;
    service.run_line("cedar", "policy propose trial --trusted-host operator.key.pub --operator Cedar --vote")?;
    for member in ["ada", "birch"] {
        service.cgs(member, &approval(&service.run_line(member, "review trial")?))?;
    }
    ada.run_script(&ada.cgs(service, &ada.setup_arguments(&["--allow-trusted-host"]))?)?;
    ada.grant(service, "patients", &ada.vault_proxy, &["--allow-trusted-host"])?;

    let charged = service.charged().await?;
    interrupt_store(ada, |_| true);
    let workload = "curl -sSf 127.0.0.1:$GOVERNANCE_PORT/data/ada/patients";
    let arguments = ["room", "run", "trial", "--trusted-host-key", "operator.key", "--", "/bin/sh", "-c", workload];
    assert!(service.cgs("cedar", &arguments)? == ada.data);
    assert_eq!(service.charged().await?, charged + 1);
    Ok(())
}

fn upload_has_checksums_and_outlasts_an_outage(service: &Service, ada: &Owner) -> Result<()> {
    interrupt_store(ada, |request| request.method == "PUT");
    // A file of this size is uploaded in several parts.
    fs::write(ada.home.join("large.bin"), ada.data.repeat(4))?;
    ada.cgs(service, &["data", "provide", "trial", "large.bin", "--allow-trusted-host"])?;
    let requests = ada.store_proxy.requests();
    assert!(requests.iter().any(|request| request.target.contains("partNumber=2")));
    let mut uploads = requests.iter().filter(|request| request.method == "PUT");
    assert!(uploads.all(|request| request.header("x-amz-checksum-sha256").is_some()));
    Ok(())
}

/// This MinIO has no KMS, so the proxy starts the upload and refuses its parts.
fn upload_requests_encryption(service: &Service, ada: &Owner) -> Result<()> {
    let proxy = &ada.store_proxy;
    proxy.set_rule(|request| match request.method.as_str() {
        "POST" => Treatment::Respond(200, "<Result><UploadId>1</UploadId></Result>"),
        "PUT" => Treatment::Respond(403, "<Error><Code>AccessDenied</Code></Error>"),
        _ => Treatment::Forward,
    });
    let aws = ["--region", Minio::REGION, "--role", "arn:aws:iam::111122223333:role/room"];
    for (server, value, kind, has_key) in
        [(&["--minio"][..], "AES256", "AES256", false), (&aws, "arn:aws:kms:data", "aws:kms", true)]
    {
        let address = format!("s3://records/trial?sse={value}");
        let store = ["data", "store", &address, "--endpoint", &proxy.url, "--ca", text(&proxy.ca_file)];
        ada.cgs(service, &[&store, server].concat())?;
        let before = proxy.count();
        let provide =
            ["data", "provide", "trial", "large.bin", "--name", "refused", "--replace", "--allow-trusted-host"];
        assert!(ada.cgs(service, &provide).is_err());
        let mut requests = proxy.requests().split_off(before);
        requests.retain(|request| request.target.contains("upload"));
        let find = |method| requests.iter().rev().find(|request| request.method == method).ok_or(method);
        assert_eq!(find("POST")?.header("x-amz-server-side-encryption"), Some(kind));
        assert_eq!(find("POST")?.header("x-amz-server-side-encryption-aws-kms-key-id"), has_key.then_some(value));
        for method in ["PUT", "DELETE"] {
            let expected = (server != aws).then_some(kind);
            assert_eq!(find(method)?.header("x-amz-server-side-encryption"), expected);
        }
        assert!(matches!(find("DELETE")?.status, Some(204 | 404)), "the signature is refused");
    }
    proxy.set_rule(|_| Treatment::Forward);
    ada.use_store(service, "ada", proxy)
}

/// Birch's subject takes the place of a second contract on the same servers.
async fn removal_keeps_other_roles_and_the_key(service: &Service, ada: &Owner) -> Result<()> {
    ada.use_store(service, "birch", &ada.store_proxy)?;
    let setup =
        format!("data setup trial --minio-alias {} --vault {} --transit-key kek", Minio::ALIAS, ada.vault_proxy.url);
    ada.run_script(&service.run_line("birch", &setup)?)?;
    ada.run_script(&service.run_line("birch", "data setup trial --remove")?)?;
    service.run_line("cedar", "room run trial --trusted-host-key operator.key -- /bin/true")?;

    for _ in 0..2 {
        ada.run_script(&service.run_line("ada", "data setup trial --remove")?)?;
    }
    let vault = ada.vault.api()?;
    vault.get("/v1/transit/keys/kek").await?.expect_status(200)?;
    ada.minio.mc(&["stat", &Owner::object("patients")])?;
    for left in [
        vault.get("/v1/sys/auth").await?.json()?.to_string(),
        vault.get("/v1/sys/policy").await?.json()?.to_string(),
        ada.minio.mc(&["admin", "config", "get", Minio::ALIAS, "identity_openid"])?,
        ada.minio.mc(&["admin", "policy", "list", Minio::ALIAS])?,
    ] {
        assert!(!left.contains("cgs"), "{left}");
    }
    Ok(())
}
