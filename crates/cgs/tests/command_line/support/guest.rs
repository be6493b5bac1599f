//! Runs a node in a simulated SEV-SNP guest whose measurement identifies no known program.

use std::{fs, path::Path, process::Command};

use attestation::snp::{ChipKey, Family};
use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::AesKey;
use serde_json::{Value, json};
use simulated_guest::{ChipDirectory, Claims, KeyRequest};

use super::{CGS, Node, free_port};

const CHIP: &str = "chip";
const SEALED_KEY: &str = "sealing_key.sealed";

impl Node {
    /// Starts the node in a guest, and waits until it responds.
    pub fn start_in_guest(&mut self) {
        self.start_in_guest_with(&[]);
    }

    /// Like [`Self::start_in_guest`], with more options for the simulated guest.
    pub fn start_in_guest_with(&mut self, options: &[&str]) {
        self.spawn_in_guest(options);
        self.wait_until_open();
    }

    /// Gives the node a processor that meets the firmware baseline, in place of Milan.
    pub fn install_genoa(&self) -> ChipDirectory {
        let chip = ChipDirectory::open(&self.directory.join(CHIP)).unwrap();
        chip.set_family(Family::Genoa).unwrap();
        chip
    }

    pub fn spawn_in_guest(&mut self, options: &[&str]) {
        // The host supplies the certificates. This setting only keeps the node away from AMD's server in any case.
        let server = json!({"type": "AMD", "url": format!("127.0.0.1:{}", free_port()), "max_retries_count": 0});
        self.configure(|node| node["attestation"]["snp_endorsements_servers"] = json!([server]));
        let mut guest = Command::new(std::env::var_os("CGS_SIMULATED_GUEST_BIN").unwrap());
        guest.args(options);
        guest.args(["--profile", "kvm", "--certificates", "chain", "--chip", CHIP, "--", CGS]);
        self.spawn_with(guest);
    }
}

/// Returns the sealing key in `state`, if the node in `directory` runs in a guest. A simulated chip's secret is a file.
pub(super) fn unseal(directory: &Path, state: &Path) -> Option<Vec<u8>> {
    let stored: Value = serde_json::from_slice(&fs::read(state.join(SEALED_KEY)).ok()?).unwrap();
    let chip = ChipDirectory::open(&directory.join(CHIP)).unwrap();
    let tcb = chip.firmware().unwrap();
    let chip = chip.chip(tcb, ChipKey::Vcek).unwrap();
    let kvm_guest = Claims { host_data: [0; 32], policy: 0x3_0000, committed: tcb, ..Claims::default() };
    let request = KeyRequest {
        root: None,
        fields: KeyRequest::POLICY | KeyRequest::MEASUREMENT | KeyRequest::TCB,
        vmpl: 0,
        guest_svn: 0,
        tcb,
    };
    let wrapping = AesKey::from_bytes(chip.derive_key(&kvm_guest, &request).unwrap()).unwrap();
    let sealed = STANDARD.decode(stored["sealing_key"].as_str().unwrap()).unwrap();
    Some(wrapping.open_blob(SEALED_KEY.as_bytes(), &sealed).unwrap().to_vec())
}
