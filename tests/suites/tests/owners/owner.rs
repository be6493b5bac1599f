//! A member with its own Vault and MinIO, which it configures by running the script that `cgs data setup` prints.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use serde_json::{Value, json};
use suites::{Api, Minio, Result, Vault, age_files, run, run_accepting};

use super::proxy::{Proxy, Request};
use super::service::{CONTRACT, Service};

pub const BUCKET: &str = "records";
pub const AUTH_MOUNT: &str = "auth/cgs";
pub const TRANSIT_KEY: &str = "kek";
pub const VAULT_ROLE: &str = "clean-room";
/// The length of each row in [`Owner::data`].
pub const ROW_BYTES: usize = 16;
/// Enough rows for a file of many encrypted chunks.
const ROWS: usize = 150_000;
const RESTART_TIMEOUT: Duration = Duration::from_secs(60);

/// An owner that has granted the data `NAME/patients`. Its grants give the addresses of the proxies. Only Ada's
/// store lets clean rooms write job outputs.
pub struct Owner {
    pub name: &'static str,
    pub vault: Vault,
    pub minio: Minio,
    pub vault_proxy: Proxy,
    pub store_proxy: Proxy,
    /// The plaintext of `patients`.
    pub data: String,
    pub home: PathBuf,
}

impl Owner {
    pub async fn start(service: &Service, name: &'static str) -> Result<Self> {
        let home = service.home(name);
        let vault = Vault::start(&home.join("vault"))?;
        let minio = Minio::start(&home.join("minio"), &[&service.node.service_certificate()], &[])?;
        let owner = Self {
            name,
            vault_proxy: Proxy::start(&home.join("vault-proxy"), &vault.url, &vault.ca_file).await?,
            store_proxy: Proxy::start(&home.join("store-proxy"), &minio.url, &minio.ca_file).await?,
            vault,
            minio,
            data: (0..ROWS).map(|row| format!("{name:>6},{row:08}\n")).collect(),
            home,
        };
        owner.minio.mc(&["mb", &format!("{}/{BUCKET}", Minio::ALIAS)])?;
        owner.use_store(service, name, &owner.store_proxy)?;
        let permissions: &[&str] = if name == "ada" { &["--job-outputs"] } else { &[] };
        let script = owner.cgs(service, &owner.setup_arguments(permissions))?;
        owner.run_script(&script)?;
        owner.wait_for_sts().await?;
        age_files::write_key(owner.home.join("data.key"));
        owner.publish(service, "patients", &owner.data)?;
        Ok(owner)
    }

    /// Returns the `cgs` command with the profile in the directory `profile`, and with this owner's credentials.
    pub fn command(&self, service: &Service, profile: &str) -> Command {
        let mut command = service.command(profile);
        command.env("VAULT_TOKEN", Vault::ROOT_TOKEN);
        command.env("AWS_ACCESS_KEY_ID", Minio::ACCESS_KEY);
        command.env("AWS_SECRET_ACCESS_KEY", Minio::SECRET_KEY);
        command
    }

    /// Runs a `cgs` command that must succeed, and returns its output.
    pub fn cgs(&self, service: &Service, arguments: &[&str]) -> Result<String> {
        run_accepting(self.command(service, self.name).args(arguments))?.expect_success(&arguments.join(" "))
    }

    /// Makes this owner's bucket, reached through `proxy`, the store of a profile.
    pub fn use_store(&self, service: &Service, profile: &str, proxy: &Proxy) -> Result<()> {
        let mut command = self.command(service, profile);
        command.args(["data", "store", &format!("s3://{BUCKET}/{CONTRACT}"), "--minio"]);
        command.args(["--endpoint", &proxy.url, "--ca", text(&proxy.ca_file)]);
        run(&mut command)?.expect_success("cgs data store").map(drop)
    }

    pub fn setup_arguments<'a>(&'a self, more: &[&'a str]) -> Vec<&'a str> {
        let setup = ["data", "setup", CONTRACT, "--minio-alias", Minio::ALIAS];
        [&setup[..], &vault_options(&self.vault_proxy), more].concat()
    }

    /// Returns the JSON output of `cgs data setup`.
    pub fn setup(&self, service: &Service, more: &[&str]) -> Result<Value> {
        let arguments = self.setup_arguments(&[more, &["--output", "json"]].concat());
        Ok(serde_json::from_str(&self.cgs(service, &arguments)?)?)
    }

    /// Runs shell commands as the administrator of both servers.
    pub fn run_script(&self, script: &str) -> Result<()> {
        let vault = Vault::program()?;
        let own = [vault.with_file_name(""), Minio::programs()?];
        let path = std::env::var_os("PATH").unwrap_or_default();
        let path = std::env::join_paths(own.into_iter().chain(std::env::split_paths(&path)))?;
        let mut shell = Command::new("sh");
        shell.args(["-e", "-c", script]).current_dir(&self.home);
        shell.env_clear().env("PATH", path).env("HOME", &self.home);
        shell.env("VAULT_CACERT", &self.vault_proxy.ca_file);
        shell.env("VAULT_TOKEN", Vault::ROOT_TOKEN);
        shell.envs(self.minio.mc_environment());
        run(&mut shell)?.expect_success(script)?;
        self.wait_for_restarts()
    }

    /// `mc` can report a restart as complete while the old process is still shutting down.
    fn wait_for_restarts(&self) -> Result<()> {
        let started = Instant::now();
        loop {
            let log = self.minio.log();
            if log.matches("Docs: ").count() > log.matches("Restarting on service signal").count() {
                return self.minio.mc(&["ready", Minio::ALIAS]).map(drop);
            }
            if started.elapsed() > RESTART_TIMEOUT {
                return Err(format!("MinIO did not restart:\n{log}").into());
            }
            std::thread::sleep(Duration::from_millis(20));
        }
    }

    /// Waits until MinIO has restarted with an OpenID provider, and has loaded its policies.
    async fn wait_for_sts(&self) -> Result<()> {
        let api = Api::new(&self.minio.url, &self.minio.ca_file, None)?;
        let started = Instant::now();
        loop {
            let has_restarted = self.minio.log().matches("Docs: ").count() > 1;
            if has_restarted && api.get("/minio/health/cluster").await.is_ok_and(|got| got.status == 200) {
                return Ok(());
            }
            if started.elapsed() > RESTART_TIMEOUT {
                return Err(format!("MinIO did not restart:\n{}", self.minio.log()).into());
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Encrypts, uploads and grants `data` under `name`.
    pub fn publish(&self, service: &Service, name: &str, data: &str) -> Result<()> {
        self.upload(name, data, "data.key")?;
        self.grant(service, name, &self.vault_proxy, &[])
    }

    /// Encrypts `data` as `NAME.csv.age`.
    pub fn encrypt(&self, name: &str, data: &str, key: &str) -> Result<()> {
        let plain = self.home.join(format!("{name}.csv"));
        fs::write(&plain, data)?;
        age_files::encrypt(self.home.join(key), plain, self.home.join(format!("{name}.csv.age")));
        Ok(())
    }

    /// Copies `NAME.csv.age` to the bucket.
    pub fn copy_to_store(&self, name: &str) -> Result<()> {
        let file = self.home.join(format!("{name}.csv.age"));
        self.minio.mc(&["cp", "--quiet", text(&file), &Self::object(name)]).map(drop)
    }

    /// Encrypts `data` as `NAME.csv.age`, and copies it to the bucket.
    pub fn upload(&self, name: &str, data: &str, key: &str) -> Result<()> {
        self.encrypt(name, data, key)?;
        self.copy_to_store(name)
    }

    /// Grants `name` with a key that the vault behind `vault` wraps. Unless `more` has `--only`, the grant covers
    /// `NAME.csv.age` and its later versions.
    pub fn grant(&self, service: &Service, name: &str, vault: &Proxy, more: &[&str]) -> Result<()> {
        let file = format!("{name}.csv.age");
        let mut arguments = [&["data", "grant", CONTRACT, name][..], &vault_options(vault), more].concat();
        if !more.contains(&"--only") {
            arguments.extend(["--since", &file]);
        }
        self.cgs(service, &arguments).map(drop)
    }

    /// Returns the path by which `mc` refers to the encrypted file of `name`.
    pub fn object(name: &str) -> String {
        format!("{}/{BUCKET}/{CONTRACT}/{name}.csv.age", Minio::ALIAS)
    }

    pub fn data_key(&self) -> Result<String> {
        data_key_in(&self.home.join("data.key"))
    }

    /// Writes to a path of Vault's API as the administrator.
    pub async fn write_vault(&self, path: &str, body: &Value) -> Result<()> {
        let response = self.vault.api()?.post_json(&format!("/v1/{path}"), body).await?;
        assert!(response.status < 300, "{path}: {response:?}");
        Ok(())
    }

    /// Deletes a path of Vault's API as the administrator.
    pub async fn delete_in_vault(&self, path: &str) -> Result<()> {
        let (api, path) = (self.vault.api()?, format!("/v1/{path}"));
        let response = api.send(reqwest::Method::DELETE, &path, "application/json", Vec::new());
        response.await?.expect_status(204).map(drop)
    }

    /// Creates or replaces the Vault role as `cgs data setup` describes it with the options in `more`.
    pub async fn write_vault_role(&self, service: &Service, more: &[&str]) -> Result<()> {
        let setup = self.setup(service, more)?;
        let path = format!("{AUTH_MOUNT}/role/{VAULT_ROLE}");
        self.delete_in_vault(&path).await?;
        self.write_vault(&path, &setup["vault"]["role"]).await
    }

    /// Signs in to the vault with an ID token, and returns the status code and the response.
    pub async fn sign_in_to_vault(&self, id_token: &str) -> Result<(u16, Value)> {
        let api = Api::new(&self.vault.url, &self.vault.ca_file, None)?;
        let body = json!({"role": VAULT_ROLE, "jwt": id_token});
        let response = api.post_json(&format!("/v1/{AUTH_MOUNT}/login"), &body).await?;
        Ok((response.status, response.json()?))
    }

    /// Returns the requests that have reached either server.
    pub fn requests(&self) -> Vec<Request> {
        [self.vault_proxy.requests(), self.store_proxy.requests()].concat()
    }
}

/// Returns the options of `cgs data grant` and `cgs data setup` for the vault behind a proxy.
pub fn vault_options(proxy: &Proxy) -> [&str; 8] {
    let (url, ca) = (proxy.url.as_str(), text(&proxy.ca_file));
    ["--vault", url, "--vault-ca", ca, "--transit-key", TRANSIT_KEY, "--vault-role", VAULT_ROLE]
}

pub fn data_key_in(key_file: &Path) -> Result<String> {
    let text = fs::read_to_string(key_file)?;
    let key = text.lines().find(|line| line.starts_with("AGE-SECRET-KEY-"));
    Ok(key.ok_or("the file contains no key")?.to_owned())
}

pub fn text(path: &Path) -> &str {
    path.to_str().expect("the path is UTF-8")
}
