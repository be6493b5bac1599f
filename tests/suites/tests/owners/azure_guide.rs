//! The data steps of `docs/operate/azure.md`, with Azurite as the storage account of the clean room's template.

use std::fs;
use std::path::Path;

use reqwest::StatusCode;
use serde_json::Value;
use suites::{Azurite, Result, http_client, repository};

use super::scene::{read, refusal};
use super::service::{APPROVED, CONTRACT, Service};

const CONTAINER: &str = "tables";

/// Returns the container's URL with the permissions of the template's variable `read` or `write`.
fn template_url(azurite: &Azurite, variable: &str) -> Result<String> {
    let template = fs::read(repository().join("apps/deployment/src/built_in/template.json"))?;
    let template: Value = serde_json::from_slice(&template)?;
    let permissions = template["variables"][variable]["signedPermission"].as_str().ok_or("no permissions")?;
    Ok(azurite.signed_url(CONTAINER, permissions))
}

/// Uploads a directory as `az storage blob upload-batch` does: under relative paths, and without replacing a blob.
async fn upload_batch(source: &Path, url: &str) -> Result<()> {
    let (container, token) = url.split_once('?').ok_or("the URL has no token")?;
    let client = http_client().no_proxy().tls_certs_only([]).build()?;
    let mut paths = vec![source.to_owned()];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(fs::read_dir(&path)?.flatten().map(|entry| entry.path()));
            continue;
        }
        let request = client.put(format!("{container}/{}?{token}", path.strip_prefix(source)?.display()));
        let request = request.header("x-ms-blob-type", "BlockBlob").header("if-none-match", "*");
        let status = request.body(fs::read(&path)?).send().await?.status();
        assert!([StatusCode::CREATED, StatusCode::CONFLICT].contains(&status), "{}: {status}", path.display());
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Azurite"]
async fn d193_clean_room_finds_each_version_that_the_azure_guide_uploads() -> Result<()> {
    let guide = fs::read_to_string(repository().join("docs/operate/azure.md"))?;
    for step in ["cgs data provide study patients.csv --to tables", "--destination tables --source tables\n"] {
        assert!(guide.contains(step), "the guide no longer has the step {step:?}");
    }
    let service = Service::start("owners-azure-guide").await?;
    let azurite = Azurite::start_with_shared_key(&service.directory.join("azurite"), CONTAINER).await?;
    let read_url = template_url(&azurite, "read")?;
    let upload_url = template_url(&azurite, "write")?;
    let room = service.start_room("room", APPROVED, &["--data-url", &read_url])?;
    let home = service.home("ada");
    fs::create_dir(home.join("scans"))?;
    fs::write(home.join("scans/first.bin"), "unchanged")?;

    for ward in ["heart", "lungs"] {
        let table = format!("patient,ward\np1,{ward}\n");
        fs::write(home.join("patients.csv"), &table)?;
        fs::write(home.join("scans/second.bin"), ward)?;
        for data in ["patients.csv", "scans"] {
            service.cgs("ada", &["data", "provide", CONTRACT, data, "--to", "tables"])?;
        }

        let charged = service.charged().await?;
        let missing = refusal(&room, "ada/patients?version=granted").await?;
        assert!(missing.code == "DataNotFound" && missing.message.contains("patients.trial."), "{missing:?}");
        assert_eq!(service.charged().await?, charged, "a missing file has cost a key release");

        upload_batch(&home.join("tables"), &upload_url).await?;
        // A job requests the exact version, and a query does not.
        assert_eq!(read(&room, "ada/patients?version=granted").await?, table);
        assert_eq!(read(&room, "ada/patients").await?, table);
        assert_eq!(read(&room, "ada/scans?version=granted&part=0").await?, "unchanged");
        assert_eq!(read(&room, "ada/scans?version=granted&part=1").await?, ward);
    }

    // This grant states no file name, like those of version 0.3.
    let table = "claim,amount\n1,120\n";
    fs::write(home.join("claims.csv"), table)?;
    suites::age_files::write_key(home.join("data.key"));
    suites::age_files::encrypt(home.join("data.key"), home.join("claims.csv"), home.join("tables/claims.csv.age"));
    service.run_line("ada", &format!("data grant {CONTRACT} claims --since tables/claims.csv.age"))?;
    upload_batch(&home.join("tables"), &upload_url).await?;
    assert_eq!(read(&room, "ada/claims").await?, table);
    Ok(())
}
