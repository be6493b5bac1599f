//! Tests the path of data from its owner to a workload in a clean room, through `cgs data`, the service and the
//! sidecar.

use std::{fs, path::Path, process::Command};

use serde_json::{Value, json};
use suites::{Result, World, action, age_files, cgs, run};

use crate::sidecar::place::Sidecar;

/// Runs a command that must succeed, and returns its JSON output.
fn run_json(profiles: &Path, arguments: &[&str]) -> Result<Value> {
    let said = cgs(profiles, &[arguments, &["--output", "json"]].concat())?.expect_success(&arguments.join(" "))?;
    Ok(serde_json::from_str(&said)?)
}

#[tokio::test]
async fn clean_room_opens_member_data_by_name() -> Result<()> {
    let world = World::start("sidecar-data").await?;
    let home = world.node.directory().join("owner");
    fs::create_dir_all(home.join("patients/2025"))?;
    let path = |name: &str| home.join(name).display().to_string();
    let profiles = home.join("profiles");
    let key = path("data.key");
    let folder = path("patients");
    fs::write(home.join("patients/2025/vitals.csv"), "72;98.6\n".repeat(100_000))?;
    fs::write(home.join("patients/readme"), "é")?;
    world.node.log_in(&profiles, "owner", &world.consortium.members[0], &[])?.expect_success("cgs login")?;

    age_files::write_key(&key);
    fs::create_dir(home.join("store"))?;
    let encrypted = path("store/patients.tar.age");
    age_files::encrypt(&key, &folder, &encrypted);
    let grant = ["data", "grant", "c", "patients", "--key", &key, "--since", &encrypted];
    let granted = run_json(&profiles, &grant)?;
    let id = granted["secretId"].as_str().ok_or("no id")?;
    run_json(&profiles, &grant)?;
    // The general-purpose `cgs secret put` can also store a data key. A stored key is not overwritten without
    // `--replace`.
    run_json(&profiles, &["secret", "put", "c", "encoded", "--file", &key, "--base64"])?;
    let other = path("other.key");
    age_files::write_key(&other);
    let refused = cgs(&profiles, &["data", "grant", "c", "patients", "--key", &other, "--any"])?;
    assert!(refused.code == 5 && refused.stderr.contains("--replace"), "{refused:?}");

    let sidecar = Sidecar::start(&world.node, "sidecar", &["--contract", "c", "--data-dir", &path("store")])?;
    let address = format!("localhost:{}", sidecar.port());
    let owner = &world.consortium.members[0].id;
    for (at, name) in [format!("{owner}/patients"), id.to_owned(), format!("{owner}/encoded")].iter().enumerate() {
        let to = path(&format!("opened-{at}"));
        let opened = ["data", "open", name, &encrypted, "--to", &to, "--sidecar", &address];
        let mut command = Command::new(suites::cgs_binary());
        run(command.args(opened).env("CGS_WORK_DIR", &home))?.expect_success("cgs data open")?;
        run(Command::new("diff").args(["-r", &folder, &to]))?.expect_success("diff")?;
    }
    // Workloads can read the data as a plain HTTP stream, without any cgs library.
    for name in [format!("{owner}/patients"), id.to_owned(), format!("{owner}/encoded?file=patients.tar.age")] {
        let archive = path("stream.tar");
        let url = format!("http://{address}/data/{name}");
        run(Command::new("curl").args(["--fail", "--silent", "--show-error", "--output", &archive, &url]))?
            .expect_success("curl")?;
        let to = home.join("streamed");
        fs::create_dir(&to)?;
        run(Command::new("tar").args(["-xf", &archive, "-C"]).arg(&to))?.expect_success("tar")?;
        run(Command::new("diff").args(["-r", &folder]).arg(to.join("patients")))?.expect_success("diff")?;
        fs::remove_dir_all(to)?;
    }
    for (name, status, code) in [
        ("patients?file=../data.key", 404, "DataNotFound"),
        ("other", 404, "DataNotFound"),
        ("missing?file=patients.tar.age", 404, "SecretNotFound"),
    ] {
        let refused = sidecar.curl(&[&format!("/data/{owner}/{name}"), "--path-as-is"])?.json(status)?;
        assert_eq!(refused["error"]["code"], code, "{name}");
    }
    // A truncated file must cause an error instead of being served as shorter data.
    let whole = fs::read(&encrypted)?;
    fs::write(&encrypted, &whole[..whole.len() - 300_000])?;
    let url = format!("http://{address}/data/{owner}/patients");
    let cut = run(Command::new("curl").args(["--fail", "--silent", "--output", "/dev/null", &url]))?;
    assert!(cut.code != 0, "{cut:?}");
    let key = fs::read_to_string(home.join("data.key"))?;
    let secret = key.lines().last().ok_or("a key")?;
    assert!(!sidecar.log().contains(secret), "the key is in the log");
    Ok(())
}

/// Sends a range request with curl, and returns the response's status, `Content-Range` header and body.
fn get_range(sidecar: &Sidecar, path: &str, range: &str) -> Result<(u16, Option<String>, String)> {
    let got = sidecar.curl(&[path, "--header", &format!("range: {range}")])?;
    let range = got.headers.lines().find_map(|line| line.strip_prefix("content-range: "));
    Ok((got.status, range.map(|range| range.trim().to_owned()), got.body))
}

#[tokio::test]
async fn d52_sidecar_serves_granted_version_in_ranges_or_explains_mismatch() -> Result<()> {
    let world = World::start("sidecar-versions").await?;
    let home = world.node.directory().join("owner");
    fs::create_dir_all(home.join("store"))?;
    let path = |name: &str| home.join(name).display().to_string();
    let profiles = home.join("profiles");
    let owner = &world.consortium.members[0];
    world.node.log_in(&profiles, "owner", owner, &[])?.expect_success("cgs login")?;
    let key = path("data.key");
    age_files::write_key(&key);
    let encrypt = |name: &str, data: &str| -> Result<String> {
        let to = path(&format!("store/{name}.age"));
        fs::write(home.join("plain"), data)?;
        age_files::encrypt(&key, path("plain"), &to);
        Ok(to)
    };
    let grant =
        |name: &str, more: &[&str]| run_json(&profiles, &[&["data", "grant", "c", name, "--key", &key], more].concat());
    let adults = encrypt("adults", &"adult;36\n".repeat(100_000))?;
    let children = encrypt("children", "child;6\n")?;
    assert_eq!(grant("adults", &["--since", &adults])?["files"]["name"], "adults");
    grant("children", &["--only", &children])?;
    let sidecar = Sidecar::start(&world.node, "sidecar", &["--contract", "c", "--data-dir", &path("store")])?;
    let data = format!("/data/{}", owner.id);

    // Reading several ranges of one open file needs only one key release.
    let releases = async || -> Result<usize> {
        let listed = world.member()?.get("/app/contracts/c/releases").await?.json()?;
        Ok(listed["value"].as_array().ok_or("no releases")?.len())
    };
    let before = releases().await?;
    let open = format!("{data}/adults?open=table-1");
    let expected = |range: &str, text: &str| (206, Some(format!("bytes {range}/900000")), text.to_owned());
    assert_eq!(get_range(&sidecar, &open, "bytes=0-8")?, expected("0-8", "adult;36\n"));
    assert_eq!(get_range(&sidecar, &open, "bytes=700002-700007")?, expected("700002-700007", "adult;"));
    assert_eq!(get_range(&sidecar, &open, "bytes=-3")?, expected("899997-899999", "36\n"));
    assert_eq!(get_range(&sidecar, &open, "bytes=900000-")?.0, 416);
    assert_eq!(releases().await?, before + 1);
    assert_eq!(sidecar.curl(&[&open, "--request", "DELETE"])?.status, 200);

    // A newer version of the file needs no new grant, unless the grant is for one specific version.
    let last_year = fs::read(&adults)?;
    encrypt("adults", "adult;37\n")?;
    assert_eq!(sidecar.curl(&[&format!("{data}/adults")])?.body, "adult;37\n");
    grant("adults", &["--since", &adults, "--replace"])?;
    fs::write(&adults, last_year)?;
    let refused = |name: &str| -> Result<String> {
        let refused = sidecar.curl(&[&format!("{data}/{name}")])?.json(400)?;
        assert_eq!(refused["error"]["code"], "DataExchanged", "{name}: {refused}");
        Ok(refused["error"]["message"].as_str().unwrap_or_default().to_owned())
    };
    let said = refused("adults")?;
    assert!(said.contains("\"adults\" on 20") && said.contains("or later"), "{said}");
    // Simulate the storage provider swapping two files.
    fs::rename(&adults, home.join("away"))?;
    fs::rename(&children, &adults)?;
    fs::rename(home.join("away"), &children)?;
    let said = refused("adults")?;
    assert!(said.contains("encrypted as \"children\""), "{said}");
    let said = refused("children")?;
    assert!(said.contains("the granted version"), "{said}");
    let address = format!("localhost:{}", sidecar.port());
    let open = ["data", "open", &format!("{}/adults", owner.id), &adults, "--to", "-", "--sidecar", &address];
    let refused = cgs(Path::new("none"), &open)?;
    assert!(refused.code != 0 && refused.stdout.is_empty() && refused.stderr.contains("children"), "{refused:?}");
    // With `--any`, the owner grants any file that the key decrypts, as older software versions did.
    grant("adults", &["--any", "--replace"])?;
    assert_eq!(sidecar.curl(&[&format!("{data}/adults")])?.body, "child;6\n");
    Ok(())
}

/// Has the members accept contracts that have a budget and admit the clean room with real evidence.
async fn accept_contracts(world: &World, ids: &[&str]) -> Result<()> {
    let api = world.member()?;
    for id in ids {
        let path = format!("/app/contracts/{id}");
        let parties = [&world.consortium.members[0].id];
        let terms = json!({"parties": parties, "budgets": [{"name": "privacy of people", "most": 5000}]});
        let draft = json!({"data": "study", "terms": terms});
        api.put(&path, &draft).await?.expect_status(200)?;
        let contract = api.post(&path).await?.expect_status(200)?.json()?;
        world.pass(&[action("set_contract", &json!({"contractId": id, "contract": contract}))]).await?;
        let claims = json!({"x-ms-sevsnpvm-hostdata": world.room.host_data});
        let policy = json!({"contractId": id, "type": "add", "policyType": "snp-caci", "claims": claims});
        world.pass(&[action("set_clean_room_policy", &policy)]).await?;
    }
    Ok(())
}

#[tokio::test]
async fn table_file_is_bound_to_its_contract_and_description() -> Result<()> {
    let world = World::start("sidecar-tables").await?;
    accept_contracts(&world, &["study"]).await?;
    let home = world.node.directory().join("owner");
    fs::create_dir_all(home.join("store"))?;
    let path = |name: &str| home.join(name).display().to_string();
    let profiles = home.join("profiles");
    let owner = &world.consortium.members[0];
    world.node.log_in(&profiles, "owner", owner, &[])?.expect_success("cgs login")?;
    let (key, table, rows) = (path("data.key"), path("patients.json"), path("rows.csv"));
    let description = json!({"table": {
        "data": format!("{}/patients", owner.id), "budget": "privacy of people",
        "person": {"column": "id", "kind": "id"}, "rows": "one", "columns": {},
    }});
    fs::write(&table, description.to_string())?;
    fs::write(&rows, "id\nprovided\n")?;
    let provide = ["data", "provide", "study", &rows, "--description", &table, "--to", &path("")];
    let signed = cgs(&profiles, &provide)?;
    assert!(signed.code == 0 && signed.stderr.contains("can never be changed or removed"), "{signed:?}");

    // Each file has a single row, whose person ID is the file name.
    age_files::write_key(&key);
    let encrypt = |name: &str, description: Option<&str>, contract: Option<&str>| {
        let mut label = age_files::next_label("patients");
        label.description = description.map(str::to_owned);
        label.contract = contract.map(str::to_owned);
        age_files::encrypt_labelled(&key, &label, format!("id\n{name}\n").as_bytes(), path(name));
    };
    let grant = |name: &str| {
        let since = ["--since", &path(name), "--replace", "--output", "json"];
        cgs(&profiles, &[&["data", "grant", "study", "patients", "--key", &key][..], &since].concat())
    };
    let sidecar = Sidecar::start(&world.node, "sidecar", &["--contract", "study", "--data-dir", &path("store")])?;
    let readable = |names: &[&'static str]| -> Result<Vec<&'static str>> {
        let mut read = Vec::new();
        for name in names {
            fs::copy(path(name), path("store/patients.age"))?;
            let got = sidecar.curl(&[&format!("/data/{}/patients", owner.id)])?;
            if got.body == format!("id\n{name}\n") {
                read.push(*name);
            } else {
                assert_eq!(got.json(400)?["error"]["code"], "DataExchanged", "{name}");
            }
        }
        Ok(read)
    };

    encrypt("plain", None, None);
    let granted: Value = serde_json::from_str(&grant("plain")?.expect_success("cgs data grant")?)?;
    let digest = Some(granted["files"]["description"].as_str().ok_or("the grant is not for a table")?);
    for name in ["earlier", "first", "unsigned"] {
        encrypt(name, digest, None);
    }
    encrypt("foreign", digest, Some("other"));
    encrypt("changed", Some("another description"), Some("study"));
    encrypt("nightly", digest, Some("study"));
    let files = ["earlier", "first", "unsigned", "foreign", "changed", "nightly"];
    grant("first")?.expect_success("cgs data grant")?;
    assert_eq!(readable(&files)?, ["first", "nightly"]);

    for (name, why) in [("foreign", "for a different contract"), ("changed", "with a different description")] {
        let refused = grant(name)?;
        assert!(refused.code == 1 && refused.stderr.contains(why), "{refused:?}");
    }
    grant("unsigned")?.expect_success("cgs data grant")?;
    assert_eq!(readable(&files)?, ["unsigned", "nightly"]);

    encrypt("refreshed", digest, Some("study"));
    grant("refreshed")?.expect_success("cgs data grant")?;
    assert_eq!(readable(&["unsigned", "nightly", "refreshed"])?, ["refreshed"]);
    Ok(())
}
