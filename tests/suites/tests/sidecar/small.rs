//! Runs a small generated clean room from the deployment files that Azure would receive. The test acts as the guest VM:
//! it checks layers, commands and environment variables against the container policy, and starts the containers with
//! bubblewrap. Only the evidence comes from a recording.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use serde_json::{Value, json};
use suites::{ChildGuard, CleanRoom, Result, action, cgs, evidence, open_service, run, sidecar_binary};

const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// A workload that calls the sidecar using only shell builtins.
const PROGRAM: &str = r#"
ask() {
    exec 3<>"/dev/tcp/127.0.0.1/$PORT" && printf '%s %s HTTP/1.0\r\nHost: 127.0.0.1\r\nContent-Length: %s\r\n\r\n%s' "$1" "$2" "${#3}" "$3" >&3
    while read -r line <&3 || [ -n "$line" ]; do echo "$line"; line=; done
}
ask PUT /secrets/note '{"value": "kept in the clean room"}'
ask POST /secrets/cleanroom_note ''
"#;

/// A directory of container images in OCI layout format.
struct Images(PathBuf);

impl Images {
    /// Builds an image that contains `programs` and their shared libraries, and returns the image reference.
    fn build(&self, name: &str, programs: &[(&Path, &str)], command: &[&str]) -> Result<String> {
        let root = self.0.with_file_name(format!("{name}.files"));
        let mut files: Vec<(PathBuf, String)> = Vec::new();
        for (from, to) in programs {
            let libraries = run(Command::new("ldd").arg(from))?.stdout;
            let libraries = libraries.split_whitespace().filter(|word| word.starts_with('/'));
            files.extend(libraries.map(|library| (library.into(), library.to_owned())));
            files.push((from.to_path_buf(), (*to).to_owned()));
        }
        for (from, to) in files {
            let to = root.join(to.trim_start_matches('/'));
            fs::create_dir_all(to.parent().ok_or("a directory")?)?;
            fs::copy(from, to)?;
        }
        let layout = self.0.join(name);
        fs::create_dir_all(layout.join("blobs/sha256"))?;
        let archive = layout.join("layer");
        run(Command::new("tar").arg("-cf").arg(&archive).arg("-C").arg(&root).arg("."))?.expect_success("tar")?;
        fs::remove_dir_all(root)?;
        let digest = hex::encode(crypto::sha256(&fs::read(&archive)?));
        fs::rename(archive, layout.join("blobs/sha256").join(&digest))?;
        let blob = |content: &Value| -> Result<Value> {
            let content = content.to_string();
            let digest = hex::encode(crypto::sha256(content.as_bytes()));
            fs::write(layout.join("blobs/sha256").join(&digest), &content)?;
            Ok(json!({"digest": format!("sha256:{digest}"), "size": content.len()}))
        };
        let layer = format!("sha256:{digest}");
        let config = blob(&json!({
            "architecture": "amd64", "os": "linux", "rootfs": {"type": "layers", "diff_ids": [layer]},
            "config": {"Cmd": command, "Env": ["PATH=/bin"]},
        }))?;
        let manifest = blob(&json!({"config": config, "layers": [{"digest": layer}]}))?;
        fs::write(layout.join("index.json"), json!({"manifests": [manifest]}).to_string())?;
        Ok(format!("registry.example.com/{name}@{}", manifest["digest"].as_str().unwrap_or_default()))
    }

    /// Unpacks a container image into the root file system that the guest would mount.
    fn unpack(&self, reference: &str) -> Result<PathBuf> {
        let name = reference.split(['/', '@']).nth(1).ok_or("a name")?;
        let layout = self.0.join(name);
        let read = |digest: &Value| -> Result<Value> {
            let file = layout.join("blobs").join(digest.as_str().ok_or("a digest")?.replace(':', "/"));
            Ok(serde_json::from_slice(&fs::read(file)?)?)
        };
        let index: Value = serde_json::from_slice(&fs::read(layout.join("index.json"))?)?;
        let manifest = read(&index["manifests"][0]["digest"])?;
        let layer = manifest["layers"][0]["digest"].as_str().ok_or("a layer")?.replace(':', "/");
        let root = self.0.with_file_name(format!("{name}.root"));
        fs::create_dir_all(&root)?;
        run(Command::new("tar").arg("-xf").arg(layout.join("blobs").join(layer)).arg("-C").arg(&root))?
            .expect_success("tar")?;
        Ok(root)
    }
}

fn contract(image: &str, port: u16) -> Value {
    let resource = json!({
        "name": "program", "type": "AzureContainerRegistry", "id": image,
        "provider": {"protocol": "AzureContainerRegistry", "url": "registry.example.com"},
    });
    json!({
        "identities": [], "datasources": [], "datasinks": [],
        "applications": [{
            "name": "program", "startType": "Auto", "command": ["/bin/bash", "-c", PROGRAM],
            "image": {
                "executable": {"documentType": "OCI", "authenticityReceipt": "", "backingResource": resource},
                "enforcementPolicy": {},
            },
            "environmentVariables": {"PORT": port.to_string()},
            "runtimeSettings": {"ports": [], "resource": {"requests": {"cpu": 1, "memoryInGB": 1}}},
        }],
        "network": {"http": {"outbound": {"enabled": true}}},
    })
}

/// Returns the container entries of a container policy, keyed by container name.
fn entries(policy: &str) -> Result<BTreeMap<String, Value>> {
    let (_, list) = policy.split_once("\ncontainers := ").ok_or("a list of containers")?;
    let list = serde_json::Deserializer::from_str(list).into_iter::<Vec<Value>>().next().ok_or("a list")??;
    Ok(list.into_iter().filter_map(|entry| Some((entry["name"].as_str()?.to_owned(), entry))).collect())
}

/// Builds the command that starts a container, allowing only what the container policy admits, as the guest would.
fn container(bwrap: &Path, images: &Images, template: &Value, entry: &Value) -> Result<Command> {
    let properties = &template["properties"];
    assert_eq!(properties["command"], entry["command"]);
    let image = properties["image"].as_str().ok_or("an image")?;
    let layout = images.0.join(image.split(['/', '@']).nth(1).ok_or("a name")?);
    let measured = cgs(&images.0, &["deployment", "layers", &layout.display().to_string(), "--output", "json"])?;
    let measured: Value = serde_json::from_str(&measured.expect_success("cgs deployment layers")?)?;
    assert_eq!(measured["layers"], entry["layers"], "the image is the measured one");
    let mut command = Command::new(bwrap);
    command.arg("--bind").arg(images.unpack(image)?).arg("/");
    command.args([
        "--proc",
        "/proc",
        "--dev",
        "/dev",
        "--unshare-pid",
        "--unshare-ipc",
        "--die-with-parent",
        "--clearenv",
    ]);
    let variables = properties["environmentVariables"].as_array().ok_or("variables")?;
    let variables = variables.iter().map(|variable| (variable["name"].as_str(), variable["value"].as_str()));
    for (name, value) in variables.chain([(Some("PATH"), Some("/bin"))]) {
        let name = name.unwrap_or_default();
        let value = value.unwrap_or_default();
        let rules = entry["env_rules"].as_array().ok_or("rules")?;
        assert!(rules.iter().any(|rule| rule["pattern"] == format!("{name}={value}")), "{name} is admitted");
        command.args(["--setenv", name, value]);
    }
    Ok(command)
}

fn words(entry: &Value) -> impl Iterator<Item = &str> {
    entry["command"].as_array().into_iter().flatten().filter_map(Value::as_str)
}

#[tokio::test]
#[ignore = "needs bubblewrap, user namespaces"]
async fn generated_clean_room_runs_from_its_deployment_files() -> Result<()> {
    let bwrap = PathBuf::from(std::env::var_os("CGS_BWRAP").ok_or("CGS_BWRAP is not set")?);
    let (directory, node, consortium) = open_service("sidecar-small").await?;
    let place = directory.join("room");
    let port = suites::reserve_port()?;
    let images = Images(place.join("images"));
    let shell = Path::new("/bin/bash");
    let program = images.build("program", &[(shell, "/bin/bash")], &["/bin/bash"])?;
    let sidecar = images.build("cgs", &[(&sidecar_binary(), "/bin/cgs")], &["cgs"])?;
    // This attestation agent image is only a placeholder, because the test uses recorded evidence.
    let agent = images.build("skr", &[(shell, "/skr.sh")], &["/skr.sh"])?;

    let data = contract(&program, port);
    let set = json!({"contractId": "room", "contract": {"data": data}});
    let claims = json!({"x-ms-sevsnpvm-hostdata": CleanRoom::genuine()?.host_data});
    let policy = json!({"contractId": "room", "type": "add", "claims": claims});
    let draft = json!({"data": set["contract"]["data"]});
    node.api(Some(consortium.first()))?.put("/app/contracts/room", &draft).await?.expect_status(200)?;
    consortium.pass(&node.api(None)?, &[action("set_contract", &set)]).await?;
    consortium.pass(&node.api(None)?, &[action("set_clean_room_policy", &policy)]).await?;
    let profiles = place.join("profiles");
    let out = place.join("deployment");
    let first = consortium.first();
    let text = |path: &Path| path.display().to_string();
    let certificate = text(&node.service_certificate());
    let member = text(&first.certificate_file);
    let key = text(&first.key_file);
    let login = ["login", "first", "--url", &node.url(), "--service-cert", &certificate];
    cgs(&profiles, &[&login[..], &["--member-cert", &member, "--member-key", &key]].concat())?
        .expect_success("cgs login")?;
    let folder = text(&images.0);
    let to = text(&out);
    let made = ["deployment", "generate", "room", "--images", &folder, "--to", &to];
    let made = [&made[..], &["--sidecar-image", &sidecar, "--evidence-image", &agent]].concat();
    cgs(&profiles, &made)?.expect_success("cgs deployment generate")?;

    let template: Value = serde_json::from_slice(&fs::read(out.join("cleanroom-arm-template.json"))?)?;
    let containers = &template["resources"][0]["properties"]["containers"];
    let entries = entries(&fs::read_to_string(out.join("cleanroom-policy.rego"))?)?;
    let mut beside = container(&bwrap, &images, &containers[1], &entries["cgs-sidecar"])?;
    let recorded = evidence().join("attestation.json");
    beside.arg("--ro-bind").arg(recorded).args(["/evidence.json", "--setenv", "attestationReport", "/evidence.json"]);
    beside.args(["--setenv", "GOVERNANCE_PORT", &port.to_string()]).args(words(&entries["cgs-sidecar"]));
    let log = place.join("sidecar.log");
    let _running = ChildGuard(beside.stdin(Stdio::null()).stdout(Stdio::null()).stderr(File::create(&log)?).spawn()?);
    // The port opens when the sidecar is ready.
    let started = Instant::now();
    while std::net::TcpStream::connect(("127.0.0.1", port)).is_err() {
        assert!(started.elapsed() < READY_TIMEOUT, "{}", fs::read_to_string(&log)?);
        std::thread::sleep(Duration::from_millis(20));
    }
    let said = run(container(&bwrap, &images, &containers[0], &entries["program"])?.args(words(&entries["program"])))?;
    let said = said.expect_success("the program")?;
    assert!(said.contains("kept in the clean room"), "{said}\n{}", fs::read_to_string(&log)?);
    Ok(())
}
