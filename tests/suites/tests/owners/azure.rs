//! An owner whose key is in Azure Key Vault and whose file is in Blob Storage.
//!
//! Azurite serves the file. Entra, Key Vault and `skr` are mocks, which get the configuration that `cgs data setup`
//! prints.

use std::fs;

use serde_json::{Value, json};
use simulated_guest::Claims;
use suites::{Azurite, Result, age_files, run_accepting};
use test_support::azure::entra::start_app_service;
use test_support::azure::federation::{CLIENT, Entra, PRINCIPAL, TENANT};
use test_support::azure::key_vault::KeyVault;
use test_support::azure::skr::{ATTESTATION_URL, Skr};
use test_support::{http::Server, tls::Tls};

use super::cloud_account::{CloudAccount, values};
use super::outputs::store_output;
use super::owner::{data_key_in, text};
use super::scene::{read, refusal};
use super::service::{APPROVED, CONTRACT, Service};

const DATA: &str = "claim,amount\n1,120\n2,80\n";
const REFUSED: &str = "OwnerServiceRefused";
const KEY_RELEASE: &str = "releasing the key-encryption key";
const PLATFORM_SECRET: &str = "secret-of-the-platform";

/// Cedar's Azure tenant.
struct Tenant {
    entra: Entra,
    vault: KeyVault,
    azurite: Azurite,
    /// The managed identity with which an owner's commands sign in.
    identity: Server,
    ca_file: String,
}

impl Tenant {
    async fn start(service: &Service) -> Result<Self> {
        let tls = Tls::generate();
        let azurite = Azurite::start(&service.directory.join("azurite"))?;
        azurite.create_container("records").await?;
        let ca_file = service.directory.join("azure-ca.pem").display().to_string();
        fs::write(&ca_file, fs::read_to_string(&azurite.ca_file)? + &tls.ca)?;
        Ok(Self {
            entra: Entra::start(&tls, &fs::read_to_string(service.node.service_certificate())?),
            vault: KeyVault::start(&tls),
            azurite,
            identity: start_app_service(TENANT, PLATFORM_SECRET),
            ca_file,
        })
    }

    /// Runs a `cgs` command that must succeed, as `member` and with a sign-in to this tenant.
    fn cgs(&self, service: &Service, member: &str, arguments: &[&str]) -> Result<String> {
        let mut command = service.command(member);
        command.env("IDENTITY_ENDPOINT", &self.identity.url);
        command.env("IDENTITY_HEADER", PLATFORM_SECRET);
        run_accepting(command.args(arguments))?.expect_success(&arguments.join(" "))
    }

    /// Like [`Self::cgs`], but adds the options that specify the application.
    fn cgs_with_application(&self, service: &Service, member: &str, arguments: &[&str]) -> Result<String> {
        let application = ["--tenant", TENANT, "--client-id", CLIENT, "--authority", &self.entra.server.url];
        self.cgs(service, member, &[arguments, &application].concat())
    }

    /// Like [`Self::cgs`], but adds the options that specify the KEK.
    fn cgs_with_kek(&self, service: &Service, member: &str, arguments: &[&str]) -> Result<String> {
        let key = format!("{}/keys/kek", self.vault.server.url);
        let kek = ["--key-vault", &key, "--key-vault-ca", &self.ca_file, "--attestation-url", ATTESTATION_URL];
        self.cgs_with_application(service, member, &[arguments, &kek].concat())
    }

    fn use_store(&self, service: &Service, member: &str) -> Result<()> {
        let url = format!("{}/records/{CONTRACT}", self.azurite.url);
        let arguments = ["data", "store", &url, "--ca", &self.ca_file];
        self.cgs_with_application(service, member, &arguments).map(drop)
    }

    /// Applies the output of `cgs data setup` to the mocks.
    fn configure(&self, service: &Service, host_data: &str) -> Result<()> {
        let arguments = ["data", "setup", CONTRACT, "--pin-host-data", host_data, "--job-outputs", "--output", "json"];
        let setup: Value = serde_json::from_str(&self.cgs_with_kek(service, "cedar", &arguments)?)?;
        let listed = |name: &str| setup["azure"][name].as_array().cloned().unwrap_or_default();
        let string = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let assignments = listed("roleAssignments");
        let conditions: Vec<_> = assignments.iter().filter_map(|entry| entry["condition"].as_str()).collect();
        assert!(matches!(conditions[..], [only] if only.contains("StringStartsWith 'trial/job-outputs/'")));
        let identity = json!({"client": CLIENT, "principal": PRINCIPAL, "kind": "ManagedIdentity", "rbac": true});
        let state = CloudAccount::new(&service.directory.join("cloud"), &identity)?.apply(&string(&setup["script"]))?;
        self.vault.add_key("kek", Some(state["keys"]["kek"].clone()));
        for credential in values(&state["credentials"]) {
            self.entra.trust(&string(&credential["issuer"]), &string(&credential["subject"]));
        }
        for assignment in values(&state["assignments"]) {
            let [principal, role, scope] =
                ["principalId", "roleDefinitionName", "scope"].map(|name| string(&assignment[name]));
            self.vault.assign_role(&principal, &role, scope.trim_start_matches("/vaults/127/"));
        }
        Ok(())
    }

    fn set_kek_enabled(&self, is_enabled: bool) {
        self.vault.state().keys.get_mut("kek").expect("the key exists")[0].is_enabled = is_enabled;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs Azurite"]
async fn azure_owner_keeps_control_of_its_key_and_data() -> Result<()> {
    let service = Service::start("owners-azure").await?;
    let tenant = Tenant::start(&service).await?;
    let host_data = hex::encode(Claims::default().host_data);
    tenant.use_store(&service, "cedar")?;
    tenant.configure(&service, &host_data)?;
    let home = service.home("cedar");
    let file = "claims.csv.age";
    fs::write(home.join("claims.csv"), DATA)?;
    age_files::write_key(home.join("data.key"));
    age_files::encrypt(home.join("data.key"), home.join("claims.csv"), home.join(file));
    tenant.azurite.put_blob(&format!("records/{CONTRACT}/{file}"), fs::read(home.join(file))?).await?;
    tenant.cgs_with_kek(&service, "cedar", &["data", "grant", CONTRACT, "claims", "--since", file, "--job-outputs"])?;
    tenant.cgs_with_kek(&service, "cedar", &["data", "provide", CONTRACT, "claims.csv", "--name", "uploaded"])?;
    let skr = Skr::start(&tenant.vault, &host_data);
    let data_dir = service.directory.join("host-files");
    fs::create_dir_all(&data_dir)?;
    let options = ["--skr-port", &skr.port().to_string(), "--data-dir", text(&data_dir)];
    let room = service.start_room("room", APPROVED, &options)?;

    tenant.set_kek_enabled(false);
    let disabled = refusal(&room, "cedar/claims").await?;
    disabled.assert_is(REFUSED, KEY_RELEASE, "cedar", "enable the key");
    tenant.set_kek_enabled(true);
    tenant.entra.lag_once();
    assert_eq!(read(&room, "cedar/claims").await?, DATA);
    assert_eq!(service.charged().await?, 1, "the refused attempt was charged");
    assert_eq!(service.releases().await?[0]["access"], "wrapped-key kek data");

    let location = format!("{}/records/{CONTRACT}/job-outputs", tenant.azurite.url);
    let encrypted = fs::read(service.home("cedar").join("claims.csv.age"))?;
    let stored = store_output(&room, "cedar/claims", &location, &encrypted).await?;
    let name = stored["file"].as_str().ok_or_else(|| stored.to_string())?;
    // The sidecar can read the object back, because it is a copy of the granted file.
    let copy = format!("cedar/claims?version=granted&file=job-outputs/{name}");
    assert_eq!(read(&room, &copy).await?, DATA);
    assert_eq!(read(&room, "cedar/uploaded").await?, DATA);

    // Ada's grants name Cedar's application, file and KEK. The mock vault lets her wrap a key, which Azure would not.
    for name in [file, "data.key"] {
        fs::copy(service.home("cedar").join(name), service.home("ada").join(name))?;
    }
    tenant.use_store(&service, "ada")?;
    let grant = |name| ["data", "grant", CONTRACT, name, "--only", file];
    tenant.cgs_with_kek(&service, "ada", &grant("claims"))?;
    tenant.cgs_with_kek(&service, "ada", &[&grant("key-only")[..], &["--no-store"]].concat())?;
    fs::copy(service.home("ada").join(file), data_dir.join("key-only.csv.age"))?;
    let servers = [&tenant.vault.server, &skr.server];
    servers.iter().for_each(|server| drop(server.requests()));
    for (name, step) in [("ada/claims", "signing in to the storage"), ("ada/key-only", "signing in to the key service")]
    {
        let refused = refusal(&room, name).await?;
        refused.assert_is(REFUSED, step, "ada", "AADSTS70021");
    }
    assert!(servers.iter().all(|server| server.requests().is_empty()));

    service.cgs("cedar", &["consent", "withdraw", CONTRACT])?;
    tenant.entra.server.requests();
    assert_eq!(refusal(&room, "cedar/claims").await?.code, "ContractDisabled");
    assert!(tenant.entra.server.requests().is_empty());
    service.assert_ledger_lacks(&[&data_key_in(&service.home("cedar").join("data.key"))?])
}
