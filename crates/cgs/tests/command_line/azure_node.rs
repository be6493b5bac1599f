//! Tests `cgs deployment node`.

#![allow(clippy::unwrap_used, clippy::indexing_slicing, reason = "a panic is the failure report of a test")]

use std::fs;

use serde_json::{Value, json};

use crate::support::{TestUser, shell::project};

#[test]
fn host_data_needs_only_the_images_file_and_invalid_input_writes_nothing() {
    let scratch = tempfile::tempdir().unwrap();
    let person = TestUser::new(scratch.path(), "config");
    let read = |name: &str| fs::read(person.directory.join(name)).unwrap();
    let recorded = fs::read(project().join("tests/data/deployment/node/images.json")).unwrap();
    let mut images: Value = serde_json::from_slice(&recorded).unwrap();
    person.write("images.json", &images);
    images["images"]["cgs-node"]["digests"] = json!(["latest"]);
    person.write("unpinned.json", &images);
    person.write("empty.json", &json!({"version": "1.0", "images": {}}));

    for (option, says) in [
        ("", "--release-images"),
        ("--release-images absent.json", "absent.json"),
        ("--release-images empty.json", "the image cgs-node is missing"),
        ("--release-images unpinned.json", "pinned by digest"),
    ] {
        let output = person.run_line(format!("deployment node --to azure {option}").trim_end());
        assert!(output.err.contains(says), "{output:?}");
        output.expect_exit(1);
        assert!(!person.directory.join("azure").exists(), "{option}");
    }

    let generated = person.run_json("deployment node --release-images images.json --to azure");
    let host_data = hex::encode(crypto::sha256(&read("azure/policy.rego")));
    assert_eq!(generated["hostData"], host_data);
    for file in generated["files"].as_array().unwrap() {
        assert!(!read(file.as_str().unwrap()).is_empty());
    }
    let printed = person.run_line("deployment node --release-images images.json");
    assert!(printed.out.contains(&format!("--expect-host-data {host_data}")), "{printed:?}");
    assert!(printed.err.contains("will be bound"), "{printed:?}");
}
