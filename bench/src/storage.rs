//! Compares reading a large file from MinIO through the sidecar with downloading the file and then decrypting it.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Instant;

use suites::{
    ChildGuard, Minio, Node, Result, age_files, cgs_binary, evidence, reserve_port, run_accepting, sidecar_binary,
};

use crate::machine::memory_mebibytes;
use crate::service::{Bench, ROOM_CONTRACT, Service};
use crate::statistics::{medians, time};
use crate::table::{Rows, row};

const BUCKET: &str = "records";
const FILE: &str = "records.age";
const BYTES: u64 = 2_000_000_000;
const QUICK_BYTES: u64 = 50_000_000;
/// The names of the grants that accept the file and its later versions, and that accept only this exact file.
const GRANTS: [&str; 2] = ["records", "exact"];

/// Uploads and grants a file, then alternates between the baseline and the sidecar.
pub async fn measure(bench: &Bench) -> Result<Rows> {
    let directory = bench.directory.join("storage");
    let service = bench.open("storage/node").await?;
    let (_, issuer) = service.admit_clean_room().await?;
    let owner = Owner::start(&directory, &service, &issuer)?;
    let Service { mut node, consortium } = service;
    let bytes = if bench.options.quick { QUICK_BYTES } else { BYTES };
    owner.publish(bytes)?;
    let (sidecar, url) = start_sidecar(&node, &directory)?;
    let read = |grant: &str| read_from_sidecar(&format!("{url}/data/{}_{grant}", consortium.first().id), bytes);
    let mut rounds = Vec::new();
    for round in 1..=bench.options.rounds {
        let [download, decrypt] = owner.download_and_decrypt()?;
        let [latest, exact] = [read(GRANTS[0])?, read(GRANTS[1])?];
        println!(
            "round {round}: download {download:.2} s, decrypt {decrypt:.2} s, sidecar {latest:.2} s, sidecar with a \
             grant of one exact file {exact:.2} s"
        );
        let baseline = download + decrypt;
        rounds.push([download, decrypt, latest, latest / baseline, exact / baseline]);
    }
    let peak_memory = memory_mebibytes(Some(sidecar.0.id()), "VmHWM:")?;
    drop((sidecar, owner));
    node.stop().await?;
    // The files are too large to leave behind.
    fs::remove_dir_all(&directory)?;
    let [download, decrypt, sidecar, ratio, exact_ratio] = medians(&rounds);
    Ok(vec![
        row(&format!("Time to download {} MB from MinIO with `curl` (s)", bytes / 1_000_000), download, 2),
        row("Time to decrypt that file (s)", decrypt, 2),
        row("Time to read that file through the sidecar (s)", sidecar, 2),
        row("Ratio of reading to downloading and decrypting", ratio, 2),
        // For such a grant, the sidecar also hashes the file.
        row("The same ratio with a grant of one exact file (`--only`)", exact_ratio, 2),
        row("Peak memory of the sidecar (MiB)", peak_memory, 1),
    ])
}

/// A member with a MinIO server that trusts the service's tokens.
struct Owner {
    minio: Minio,
    home: PathBuf,
}

impl Owner {
    fn start(directory: &Path, Service { node, consortium }: &Service, issuer: &str) -> Result<Self> {
        let discovery = format!("{issuer}/.well-known/openid-configuration");
        let settings = [
            ("MINIO_IDENTITY_OPENID_CONFIG_URL", discovery.as_str()),
            ("MINIO_IDENTITY_OPENID_CLIENT_ID", "sts.amazonaws.com"),
            ("MINIO_IDENTITY_OPENID_CLIENT_SECRET", "unused"),
            ("MINIO_IDENTITY_OPENID_ROLE_POLICY", "readonly"),
        ];
        let minio = Minio::start(&directory.join("minio"), &[&node.service_certificate()], &settings)?;
        minio.mc(&["mb", &format!("{}/{BUCKET}", Minio::ALIAS)])?;
        let home = directory.join("owner");
        fs::create_dir_all(&home)?;
        node.log_in(&home.join("profiles"), "owner", consortium.first(), &[])?.expect_success("cgs login")?;
        Ok(Self { minio, home })
    }

    fn cgs(&self, arguments: &[&str]) -> Command {
        let mut command = Command::new(cgs_binary());
        command.args(arguments).current_dir(&self.home).env_clear();
        command.env("HOME", &self.home);
        command.env("CGS_PROFILE_DIR", self.home.join("profiles"));
        command.env("AWS_ACCESS_KEY_ID", Minio::ACCESS_KEY);
        command.env("AWS_SECRET_ACCESS_KEY", Minio::SECRET_KEY);
        command
    }

    /// Encrypts, uploads and grants a file of `bytes` zeros. The content affects no timing, since it is encrypted.
    fn publish(&self, bytes: u64) -> Result<()> {
        File::create(self.home.join("records"))?.set_len(bytes)?;
        let (key, file) = (self.home.join("data.key"), self.home.join(FILE));
        age_files::write_key(&key);
        age_files::encrypt(&key, self.home.join("records"), &file);
        self.minio.mc(&["cp", "--quiet", &file.display().to_string(), &format!("{}/{BUCKET}/{FILE}", Minio::ALIAS)])?;
        let (bucket, ca) = (format!("s3://{BUCKET}"), self.minio.ca_file.display().to_string());
        for arguments in [
            &["store", &bucket, "--minio", "--endpoint", &self.minio.url, "--ca", &ca][..],
            &["grant", ROOM_CONTRACT, GRANTS[0], "--since", FILE],
            &["grant", ROOM_CONTRACT, GRANTS[1], "--only", FILE, "--object", FILE],
        ] {
            run_accepting(self.cgs(&["data"]).args(arguments))?.expect_success(&arguments.join(" "))?;
        }
        Ok(fs::remove_file(file)?)
    }

    /// Returns the seconds that each of the baseline's two steps takes.
    fn download_and_decrypt(&self) -> Result<[f64; 2]> {
        let file = self.home.join(FILE);
        let mut download = curl(&format!("{}/{BUCKET}/{FILE}", self.minio.url));
        download
            .args(["--aws-sigv4", &format!("aws:amz:{}:s3", Minio::REGION)])
            .args(["--user", &format!("{}:{}", Minio::ACCESS_KEY, Minio::SECRET_KEY)])
            .args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--cacert"])
            .arg(&self.minio.ca_file)
            .arg("--output")
            .arg(&file);
        let download = time(&mut download)?.0;
        let started = Instant::now();
        std::io::copy(&mut age_files::decrypt(&self.home.join("data.key"), &file), &mut std::io::sink())?;
        let seconds = [download, started.elapsed().as_secs_f64()];
        fs::remove_file(file)?;
        Ok(seconds)
    }
}

/// Starts a sidecar and waits until it is ready. Returns the process and its URL.
fn start_sidecar(node: &Node, directory: &Path) -> Result<(ChildGuard, String)> {
    let port = reserve_port()?.to_string();
    let mut command = Command::new(sidecar_binary());
    command
        .args(["sidecar", "--contract", ROOM_CONTRACT, "--port", &port, "--endpoint", &node.url()])
        .arg("--service-cert")
        .arg(node.service_certificate())
        .arg("--attestation-report")
        .arg(evidence().join("attestation.json"))
        .env_clear()
        .stdout(Stdio::null())
        .stderr(File::create(directory.join("sidecar.log"))?);
    let sidecar = ChildGuard(command.spawn()?);
    let url = format!("http://127.0.0.1:{port}");
    time(curl(&format!("{url}/ready")).args(["--retry", "30", "--retry-delay", "1", "--retry-connrefused"]))?;
    Ok((sidecar, url))
}

/// Returns the seconds for a whole read, including the key release and the sign-in.
fn read_from_sidecar(url: &str, bytes: u64) -> Result<f64> {
    let (seconds, received) = time(curl(url).args(["--output", "/dev/null", "--write-out", "%{size_download}"]))?;
    if received.parse() != Ok(bytes) {
        return Err(format!("the sidecar sent {received} of {bytes} bytes").into());
    }
    Ok(seconds)
}

fn curl(url: &str) -> Command {
    let mut command = Command::new("curl");
    command.args(["--silent", "--show-error", "--fail", "--noproxy", "*", url]);
    command
}
