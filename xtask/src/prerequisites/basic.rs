//! The ordinary programs that a complete run expects on `PATH`. The suites use them without declaring them.

use std::path::Path;
use std::process::Command;

use crate::places::{command_output, on_path};
use crate::{Result, debian};

pub(super) struct BasicProgram {
    /// The name by which a test declares the program as a prerequisite.
    pub(super) name: &'static str,
    /// The Debian package, if Debian 12 has a suitable one.
    package: Option<&'static str>,
    pub(super) is_present: fn() -> bool,
}

pub(super) const PROGRAMS: [BasicProgram; 9] = [
    BasicProgram {
        name: "ca-certificates",
        package: Some("ca-certificates"),
        is_present: || Path::new("/usr/share/ca-certificates/mozilla").exists(),
    },
    BasicProgram { name: "curl", package: Some("curl"), is_present: || on_path("curl").is_some() },
    BasicProgram { name: "git", package: Some("git"), is_present: || on_path("git").is_some() },
    BasicProgram { name: "ip", package: Some("iproute2"), is_present: || on_path("ip").is_some() },
    BasicProgram { name: "jq", package: Some("jq"), is_present: || on_path("jq").is_some() },
    BasicProgram { name: "openssl", package: Some("openssl"), is_present: || on_path("openssl").is_some() },
    BasicProgram { name: "ps", package: Some("procps"), is_present: || on_path("ps").is_some() },
    BasicProgram {
        name: "Python",
        package: Some("python3-venv"),
        is_present: || command_output(Command::new("python3").args(["-c", "import ensurepip"])).is_ok(),
    },
    BasicProgram {
        name: "Node.js",
        package: None,
        is_present: || {
            command_output(Command::new("node").args(["-e", "assert(parseInt(process.versions.node) >= 20)"])).is_ok()
        },
    },
];

/// Fails with one message that names all missing programs, unless they can and may be installed.
pub(crate) fn require() -> Result<()> {
    let missing = || PROGRAMS.iter().filter(|program| !(program.is_present)());
    let packages: Vec<&str> = missing().filter_map(|program| program.package).collect();
    let mut advice = Vec::new();
    if missing().any(|program| program.package.is_none()) {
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
