//! Links debug builds of `cgs` at a fixed address.
//!
//! The test suites start this program thousands of times. With address randomisation, the dynamic linker must first
//! relocate four megabytes of pointers, which takes a quarter of a short command's run time. Release builds keep
//! address randomisation.

use std::env;

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let is = |variable: &str, value: &str| env::var(variable).is_ok_and(|found| found == value);
    if is("PROFILE", "debug") && is("CARGO_CFG_TARGET_OS", "linux") {
        println!("cargo::rustc-link-arg-bins=-no-pie");
    }
}
