use std::fs;

use serde_json::{Value, json};

use super::*;

/// Writes an image with the test firmware and an empty kernel and initramfs, and returns the path of its manifest.
fn write_image(directory: &Path, edit: impl FnOnce(&mut Value)) -> PathBuf {
    let firmware = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../tests/data/deployment/launch/firmware.bin");
    let boot_file = |name: &str, content: &[u8]| {
        fs::write(directory.join(name), content).unwrap();
        json!({"file": name, "sha256": hex::encode(crypto::sha256(content))})
    };
    let mut manifest = json!({
        "format": 1,
        "role": "node",
        "version": "0.1.0",
        "firmware": boot_file("firmware.fd", &fs::read(firmware).unwrap()),
        "kernel": boot_file("vmlinuz", b""),
        "initrd": boot_file("node.cpio.gz", b""),
        "commandLine": "console=ttyS0 loglevel=7",
        "programs": {"cgs-node": "ab".repeat(32)},
    });
    edit(&mut manifest);
    let path = directory.join("node.guest.json");
    fs::write(&path, manifest.to_string()).unwrap();
    path
}

#[test]
fn measurement_matches_sev_snp_measure() {
    let directory = tempfile::tempdir().unwrap();
    let image = GuestImage::open(&write_image(directory.path(), |_| {})).unwrap();
    assert_eq!(
        image.measurement(1).unwrap(),
        "2524edec80b7db43bfb15e5a2080be45768e43b4446e8d44d62adf8d456d120fecda26b0908caa59229337bbb1a8d84d"
    );
    assert_ne!(image.measurement(2).unwrap(), image.measurement(1).unwrap());
    assert!(matches!(image.measurement(0), Err(Error::Setting(_))));
}

#[test]
fn modified_or_missing_boot_files_are_rejected() {
    for name in ["firmware.fd", "vmlinuz", "node.cpio.gz"] {
        let directory = tempfile::tempdir().unwrap();
        let manifest = write_image(directory.path(), |_| {});
        fs::write(directory.path().join(name), "x").unwrap();
        let refusal = GuestImage::open(&manifest).unwrap_err();
        assert!(matches!(&refusal, Error::Manifest { why, .. } if why.starts_with(name)), "{refusal}");
        fs::remove_file(directory.path().join(name)).unwrap();
        for path in [manifest.as_path(), directory.path()] {
            assert!(matches!(GuestImage::open(path), Err(Error::Manifest { .. })));
        }
    }
}

#[test]
fn invalid_manifests_are_rejected() {
    for (pointer, value) in [
        ("/format", json!(2)),
        ("/role", json!("router\u{1b}[2J")),
        ("/role", json!("clean-room")),
        ("/kernel", Value::Null),
        ("/kernel/file", json!("../vmlinuz")),
        ("/kernel/file", json!("/dev/zero")),
        ("/kernel/sha256", json!("\u{1b}[2J")),
        ("/version", json!("1\nprogram attested")),
        ("/commandLine", json!("")),
        ("/programs", json!({})),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let manifest = write_image(directory.path(), |manifest| *manifest.pointer_mut(pointer).unwrap() = value);
        let refusal = GuestImage::open(&manifest).unwrap_err();
        assert!(matches!(refusal, Error::Manifest { .. }), "{pointer}: {refusal}");
        assert!(!refusal.to_string().contains(char::is_control), "{refusal}");
    }
}

#[test]
fn job_runner_manifest_gives_the_environment_and_the_memory() {
    let open = |environment: Value, size: Value| {
        let directory = tempfile::tempdir().unwrap();
        GuestImage::open(&write_image(directory.path(), |manifest| {
            manifest["role"] = json!("jobs");
            manifest["programs"] = json!({"cgs-sidecar": "ab".repeat(32)});
            manifest["environment"] = environment;
            manifest["unpackedMiB"] = size;
        }))
    };
    let digest = "cd".repeat(32);
    for (size, memory) in [(1100, (4096, 8192)), (100, (2048, 6144)), (u32::MAX, (u32::MAX, u32::MAX))] {
        let image = open(json!(digest), json!(size)).unwrap();
        assert_eq!(image.environment(), Some(digest.as_str()));
        assert_eq!((image.min_memory(), image.default_memory()), memory);
    }
    assert!(open(json!(digest), Value::Null).is_err());
    assert!(open(Value::Null, json!(1100)).is_err());
    assert!(open(json!("ml\nreboot"), json!(1100)).is_err());
}

#[test]
fn aml_runs_unless_the_command_line_disables_it() {
    for (command_line, runs_aml) in [
        ("console=ttyS0", true),
        ("initcall_blacklist=acpi_init_other", true),
        ("quiet -- acpi=off", true),
        ("quiet acpi=off", false),
        ("initcall_blacklist=other,acpi_init quiet", false),
    ] {
        let directory = tempfile::tempdir().unwrap();
        let manifest = write_image(directory.path(), |manifest| manifest["commandLine"] = command_line.into());
        assert_eq!(GuestImage::open(&manifest).unwrap().runs_aml(), runs_aml, "{command_line}");
    }
}
