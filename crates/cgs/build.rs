//! Lists the Python sources that `cgs` embeds, and links debug builds at a fixed address.

mod python_sources;

use std::{env, fs, io, path::PathBuf};

fn main() -> io::Result<()> {
    let directory = |variable| env::var(variable).map(PathBuf::from).map_err(io::Error::other);
    let checkout = directory("CARGO_MANIFEST_DIR")?.join("../..").canonicalize()?;
    for (root, module) in python_sources::MODULES {
        println!("cargo::rerun-if-changed={}", checkout.join(root).join(module).display());
    }
    fs::write(directory("OUT_DIR")?.join("python_sources.rs"), python_sources::expression(&checkout)?)?;

    // The test suites start this program thousands of times. With address randomisation, the dynamic linker must first
    // relocate four megabytes of pointers, which takes a quarter of a short command's run time. Release builds keep
    // address randomisation.
    let is = |variable: &str, value: &str| env::var(variable).is_ok_and(|found| found == value);
    if is("PROFILE", "debug") && is("CARGO_CFG_TARGET_OS", "linux") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
    Ok(())
}
