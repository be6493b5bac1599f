//! An owner's servers admit only that owner's grants, only the software that the owner pins, and only with consent.

use std::process::Command;

use suites::{Api, Minio, Result, run, run_accepting};

use super::owner::{BUCKET, Owner, text, vault_options};
use super::proxy::{Proxy, Request};
use super::scene::{Scene, read, refusal};
use super::service::{APPROVED, CONTRACT, OTHER, measurement};

pub async fn token_captured_by_ada_is_refused_by_birch(scene: &Scene) -> Result<()> {
    let Scene { ada, birch, .. } = scene;
    scene.read("ada/patients").await?;
    let (vault_token, _) = last_sign_in(&ada.vault_proxy)?;
    let (store_token, sign_in) = last_sign_in(&ada.store_proxy)?;

    // Ada's own servers accept the tokens again, so Birch's servers refuse them only because they are Ada's.
    let (status, response) = ada.sign_in_to_vault(&vault_token).await?;
    assert_eq!((status, response["auth"]["lease_duration"].as_u64()), (200, Some(300)));
    assert_eq!(request_status(ada, &sign_in, &[]).await?, "200");
    for token in [&vault_token, &store_token] {
        assert_eq!(birch.sign_in_to_vault(token).await?.0, 400);
    }
    assert_eq!(request_status(birch, &sign_in, &[]).await?, "403");
    let claimed = format!("Sub: urn:cgs:owner:{}:{CONTRACT}", scene.service.member_id("birch"));
    assert_eq!(request_status(birch, &sign_in, &["--header", &claimed]).await?, "403");

    let [key, secret, token] = start_session(ada, &sign_in).await?;
    let as_session = ada.minio.url.replacen("://", &format!("://{key}:{secret}:{token}@"), 1);
    let mut mc = ada.minio.command()?;
    mc.env("MC_HOST_session", as_session);
    let created = run(mc.args(["admin", "accesskey", "create", "session"]))?.expect_success("mc");
    let refused = created.expect_err("a session created a permanent key").to_string();
    assert!(refused.contains("Access Denied"), "{refused}");
    Ok(())
}

/// Returns the ID token and the request of the most recent sign-in.
pub fn last_sign_in(proxy: &Proxy) -> Result<(String, Request)> {
    let mut requests = proxy.requests().into_iter().rev();
    let found = requests.find_map(|request| Some((request.id_token()?, request)));
    Ok(found.ok_or("there was no sign-in")?)
}

/// Repeats a sign-in at `owner`'s MinIO, and returns the session's access key, secret key and token. MinIO gives a
/// session to any of the issuer's tokens, and checks the subject for each request.
async fn start_session(owner: &Owner, sign_in: &Request) -> Result<[String; 3]> {
    let api = Api::new(&owner.minio.url, &owner.minio.ca_file, None)?;
    let form = "application/x-www-form-urlencoded";
    let session = api.send(reqwest::Method::POST, "/", form, sign_in.body.to_vec()).await?;
    let session = String::from_utf8(session.expect_status(200)?.body.into())?;
    let element = |name: &str| {
        let (_, rest) = session.split_once(&format!("<{name}>")).unwrap_or_default();
        rest.split('<').next().unwrap_or_default().to_owned()
    };
    Ok(["AccessKeyId", "SecretAccessKey", "SessionToken"].map(element))
}

/// Returns the status code of a request for the granted file with a new session. `more` has further options for `curl`.
pub async fn request_status(owner: &Owner, sign_in: &Request, more: &[&str]) -> Result<String> {
    let [key, secret, token] = start_session(owner, sign_in).await?;
    let mut curl = Command::new("curl");
    curl.args(["--silent", "--noproxy", "*", "--cacert", text(&owner.minio.ca_file)])
        .args(["--aws-sigv4", &format!("aws:amz:{}:s3", Minio::REGION)])
        .args(["--user", &format!("{key}:{secret}")])
        .args(["--header", &format!("x-amz-security-token: {token}")])
        .args(more)
        .args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"])
        .args(["--output", "/dev/null", "--write-out", "%{http_code}"])
        .arg(format!("{}/{BUCKET}/{CONTRACT}/patients.csv.age", owner.minio.url));
    run(&mut curl)?.expect_success("curl")
}

/// Ada makes grants with Birch's settings. She is given Birch's data key and credentials to do so, so that her grants
/// differ from Birch's only in their owner.
pub async fn grant_of_ada_opens_nothing_at_birch(scene: &Scene) -> Result<()> {
    let Scene { service, ada, birch, .. } = scene;
    service.log_in("impostor", "ada")?;
    let grant = |name: &str, store: &Owner, object: &str| -> Result<String> {
        store.use_store(service, "impostor", &store.store_proxy)?;
        let mut command = birch.command(service, "impostor");
        command.current_dir(&birch.home).args(["data", "grant", CONTRACT, name]);
        command.args(["--only", "patients.csv.age", "--object", object]);
        run_accepting(command.args(vault_options(&birch.vault_proxy)))?.expect_success("cgs data grant")
    };
    grant("all-of-birch", birch, "patients.csv.age")?;
    // The sidecar contacts the vault only after it has found the file, so this grant names a copy in Ada's bucket.
    let file = birch.home.join("patients.csv.age");
    ada.minio.mc(&["cp", "--quiet", text(&file), &Owner::object("copy")])?;
    grant("key-of-birch", ada, "copy.csv.age")?;
    let before = [birch.vault_proxy.count(), birch.store_proxy.count()];

    let refused = scene.refusal("ada/all-of-birch").await?;
    refused.assert_is("OwnerServiceRefused", "reading the encrypted file", "ada", "setup script");
    let refused = scene.refusal("ada/key-of-birch").await?;
    refused.assert_is("OwnerServiceRefused", "signing in to the key service", "ada", "claim \"sub\"");

    let at_vault = birch.vault_proxy.requests().split_off(before[0]);
    let mut downloads = birch.store_proxy.requests().split_off(before[1]);
    downloads.retain(|request| request.id_token().is_none());
    let statuses = |requests: &[Request]| requests.iter().map(|request| request.status).collect::<Vec<_>>();
    assert_eq!([statuses(&at_vault), statuses(&downloads)], [[Some(400)], [Some(403)]]);
    Ok(())
}

pub async fn pinned_role_refuses_other_software(scene: &Scene) -> Result<()> {
    let Scene { service, ada, birch, .. } = scene;
    let other = service.start_room("other-room", OTHER, &[])?;
    assert!(read(&other, "ada/patients").await? == ada.data);

    ada.write_vault_role(service, &["--pin-measurement", &measurement(APPROVED)]).await?;
    let refused = refusal(&other, "ada/patients").await?;
    refused.assert_is("OwnerServiceRefused", "signing in to the key service", "ada", "cgs_measurement");
    assert!(scene.read("ada/patients").await? == ada.data);
    assert!(read(&other, "birch/patients").await? == birch.data);
    Ok(())
}

pub async fn withdrawal_stops_all_sign_ins(scene: &Scene) -> Result<()> {
    let Scene { service, ada, birch, .. } = scene;
    service.cgs("cedar", &["consent", "withdraw", CONTRACT])?;
    let observe = async || -> Result<_> {
        let releases = service.releases().await?.len();
        Ok((ada.requests().len(), birch.requests().len(), releases))
    };
    let before = observe().await?;
    for name in ["ada/patients", "birch/patients"] {
        let refused = scene.refusal(name).await?;
        assert_eq!((refused.status, refused.code.as_str()), (403, "ContractDisabled"));
    }
    assert_eq!(observe().await?, before);
    service.cgs("cedar", &["consent", "give", CONTRACT])?;
    assert!(scene.read("ada/patients").await? == ada.data);
    Ok(())
}
