//! Node images for the simulated processor, and a copy of the independent audit that accepts its evidence.

use std::{fs, path::Path, process::Command};

use attestation::snp::Family;
use serde_json::{Value, json};
use suites::{Node, Processor, Result, copy_directory, repository, run};

/// Digest of the public key of the simulated processor's root.
const SIMULATED_ROOT: &str = "3f5140c972bc2fca2ff1be122c8f8df4e28041ef5a623abd0ac700fd536e3082";

/// A node image with a tiny firmware, launched with four vCPUs.
pub(crate) struct Image {
    pub(crate) manifest: String,
    pub(crate) contents: Value,
    /// The independent audit computes this value, so `cgs` accepts the node only if both implementations agree.
    pub(crate) measurement: String,
}

impl Image {
    pub(crate) fn create(directory: &Path, version: &str) -> Result<Self> {
        let firmware = fs::read(repository().join("tests/data/deployment/launch/firmware.bin"))?;
        let part = |name: &str, bytes: &[u8]| -> Result<Value> {
            let file = format!("{name}-{version}");
            fs::write(directory.join(&file), bytes)?;
            Ok(json!({"file": file, "sha256": hex::encode(crypto::sha256(bytes))}))
        };
        let contents = json!({
            "format": 1, "role": "node", "version": version, "commandLine": "console=ttyS0",
            "firmware": part("firmware", &firmware)?, "kernel": part("kernel", b"kernel")?,
            "initrd": part("initrd", version.as_bytes())?, "programs": {"cgs-node": "00".repeat(32)},
        });
        let manifest = directory.join(format!("node-{version}.guest.json")).display().to_string();
        fs::write(&manifest, contents.to_string())?;
        let script = "import { readNodeImage } from './node-image.mjs'; \
                      console.log(readNodeImage(process.argv[1], [4])[0].measurement)";
        let mut node = Command::new("node");
        node.args(["--input-type=module", "--eval", script, &manifest]);
        let printed = run(node.current_dir(repository().join("tools/audit")))?.expect_success("node-image.mjs")?;
        Ok(Self { manifest, contents, measurement: printed.trim().to_owned() })
    }

    /// Returns the `attestation` settings of a node that has booted this image.
    pub(crate) fn boot(&self) -> Result<Value> {
        let measurement = hex::decode(&self.measurement)?.as_slice().try_into()?;
        Ok(Processor::for_guest(measurement, [0; 32])?.settings())
    }

    /// Lists the binary that `node` runs in the manifest.
    pub(crate) async fn list_binary_of(&mut self, node: &Node) -> Result<()> {
        let version = node.api(None)?.get("/app/version").await?.json()?;
        self.contents["programs"]["cgs-node"] = version["buildDigest"].clone();
        Ok(fs::write(&self.manifest, self.contents.to_string())?)
    }

    pub(crate) fn options(&self) -> [&str; 4] {
        ["--image", &self.manifest, "--processors", "4"]
    }
}

/// Copies the independent audit into `copy`, and makes it trust a simulated processor of this family.
pub(crate) fn copy_independent_audit(copy: &Path, family: Family) -> Result<()> {
    copy_directory(&repository().join("tools/audit"), copy)?;
    let roots = copy.join("evidence-report.mjs");
    Ok(fs::write(&roots, fs::read_to_string(&roots)?.replace(family.root(), SIMULATED_ROOT))?)
}
