//! Storing a job's output in its owner's storage, and reading the exact version of a job's input.

use std::fs;

use serde_json::Value;
use suites::{Minio, Result, http_client};

use super::isolation::{last_sign_in, request_status};
use super::owner::{BUCKET, Owner, text};
use super::scene::Scene;
use super::service::CONTRACT;
use crate::sidecar::place::Sidecar;

/// One byte more than fits into a single part.
const TWO_PARTS_BYTES: usize = (8 << 20) + 1;

/// Posts an output for the grant `name`, and returns the response body.
pub async fn store_output(room: &Sidecar, name: &str, location: &str, content: &[u8]) -> Result<Value> {
    let mut url: reqwest::Url = format!("http://127.0.0.1:{}/outputs/{name}", room.port()).parse()?;
    url.query_pairs_mut().extend_pairs([("location", location), ("name", "run-1")]);
    let request = http_client().no_proxy().tls_certs_only([]).build()?.post(url);
    let response = request.body(content.to_vec()).send().await?;
    Ok(serde_json::from_slice(&response.bytes().await?)?)
}

pub async fn job_outputs_reach_only_the_allowed_folder(scene: &Scene) -> Result<()> {
    let Scene { service, ada, birch, room } = scene;
    let folder = |owner: &Owner| format!("{}/{BUCKET}/{CONTRACT}/job-outputs", owner.store_proxy.url);
    let location = folder(ada);
    let large: Vec<u8> = (0..251).cycle().take(TWO_PARTS_BYTES).collect();
    let code = async |location: &str, content: &[u8]| -> Result<Value> {
        let before = ada.store_proxy.count();
        let refused = store_output(room, "ada/patients", location, content).await?;
        assert_eq!(ada.store_proxy.count(), before, "{refused}");
        Ok(refused["error"]["code"].clone())
    };
    assert_eq!(code(&location, &large).await?, "OutputsNotAllowed");

    // The second grant keeps the permission, and both keep the version.
    for options in [&["--job-outputs"][..], &[]] {
        ada.cgs(service, &[&["data", "grant", CONTRACT, "patients", "--since", "patients.csv.age"], options].concat())?;
    }
    assert!(scene.read("ada/patients?version=granted").await? == ada.data);
    assert_eq!(code(&folder(birch), b"output").await?, "OutputStoreChanged");
    let charged = service.charged().await?;
    let mut names = Vec::new();
    for content in [&b"output"[..], &large] {
        let stored = store_output(room, "ada/patients", &location, content).await?;
        let name = stored["file"].as_str().ok_or_else(|| stored.to_string())?;
        let object = format!("{}/{BUCKET}/{CONTRACT}/job-outputs/{name}", Minio::ALIAS);
        let copy = ada.home.join(name);
        ada.minio.mc(&["cp", &object, text(&copy)])?;
        assert!(fs::read(&copy)? == content);
        names.push(name.to_owned());
    }
    assert!(names[0] != names[1] && names[0].len() == names[1].len(), "{names:?}");
    assert_eq!(service.charged().await?, charged);
    let releases = service.releases().await?;
    assert_eq!(releases.last().ok_or("there is no record")?["access"], "outputs");
    let (_, sign_in) = last_sign_in(&ada.store_proxy)?;
    assert_eq!(request_status(ada, &sign_in, &["--request", "PUT", "--data", "x"]).await?, "403");

    service.cgs("birch", &["consent", "withdraw", CONTRACT])?;
    assert_eq!(code(&location, b"output").await?, "ContractDisabled");
    service.cgs("birch", &["consent", "give", CONTRACT])?;
    ada.cgs(service, &["data", "grant", CONTRACT, "patients", "--since", "patients.csv.age", "--no-job-outputs"])?;
    assert_eq!(code(&location, b"output").await?, "OutputsNotAllowed");

    birch.cgs(service, &["data", "grant", CONTRACT, "patients", "--since", "patients.csv.age", "--job-outputs"])?;
    let refused = store_output(room, "birch/patients", &folder(birch), b"output").await?;
    let message = refused["error"]["message"].as_str().unwrap_or_default();
    assert_eq!(refused["error"]["code"], "OwnerServiceRefused");
    assert!(message.contains("birch") && message.contains("permissions for job outputs"), "{message}");
    Ok(())
}
