//! The ordinary programs that a complete run expects on `PATH`. The suites use them without declaring them.

use std::path::Path;
use std::process::Command;

use super::succeeds;
use crate::places::on_path;
use crate::{Result, debian};

/// The name by which a test declares each program, and its Debian package if Debian 12 has a suitable one.
const PROGRAMS: [(&str, Option<&str>); 9] = [
    ("ca-certificates", Some("ca-certificates")),
    ("curl", Some("curl")),
    ("git", Some("git")),
    ("ip", Some("iproute2")),
    ("jq", Some("jq")),
    ("openssl", Some("openssl")),
    ("ps", Some("procps")),
    ("Python", Some("python3-venv")),
    ("Node.js", None),
];

pub(super) fn is_listed(name: &str) -> bool {
    PROGRAMS.iter().any(|(program, _)| *program == name)
}

pub(super) fn is_present(name: &str) -> bool {
    match name {
        "ca-certificates" => Path::new("/usr/share/ca-certificates/mozilla").exists(),
        "Python" => succeeds(Command::new("python3").args(["-c", "import ensurepip"])),
        "Node.js" => succeeds(Command::new("node").args(["-e", "assert(parseInt(process.versions.node) >= 20)"])),
        _ => on_path(name).is_some(),
    }
}

/// Fails with one message that names all missing programs, unless they can and may be installed.
pub(crate) fn require() -> Result<()> {
    let missing = || PROGRAMS.iter().filter(|(name, _)| !is_present(name)).map(|(_, package)| *package);
    let packages: Vec<&str> = missing().flatten().collect();
    let mut advice = Vec::new();
    if missing().any(|package| package.is_none()) {
        advice.push("install Node.js 20 or later from https://nodejs.org".to_owned());
    }
    if !packages.is_empty()
        && let Err(why) = debian::install(&packages)
    {
        advice.push(why.to_string());
    }
    if advice.is_empty() {
        return Ok(());
    }
    Err(format!(
        "The complete run needs programs that are missing. `cargo test` works without them. To get them:\n- {}",
        advice.join("\n- ")
    )
    .into())
}
