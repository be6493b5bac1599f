//! The prerequisites that a test can declare with `#[ignore = "needs A, B"]`, and how each one is detected.

pub(crate) mod basic;
mod job_sandbox;

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use crate::debian;
use crate::places::target;
use crate::tools::{SYSTEM_PROGRAMS, TOOLS};

/// The directory of sample data from other projects. A test can list any path below it as a prerequisite in
/// `#[ignore = "needs …"]`.
const SAMPLES: &str = "$CGS_SAMPLES/";

/// The reason to ignore a test that needs nothing, but takes too long for plain `cargo test`.
const SLOW: &str = "slow";

/// What `cargo xtask test` always provides: the crates of all features, the SDKs and environment variables.
const PROVIDED: [&str; 8] = [
    "cargo fetch",
    "the SDKs",
    "CGS_BIN",
    "CGS_DEMO_BIN",
    "CGS_NODE_BIN",
    "CGS_SIDECAR_BIN",
    "CGS_SIMULATED_GUEST_BIN",
    "CGS_PYTHON",
];

/// A property of the machine that cannot be installed.
struct HostFeature {
    name: &'static str,
    is_present: fn() -> bool,
}

const HOST_FEATURES: [HostFeature; 8] = [
    HostFeature { name: "a working job sandbox", is_present: job_sandbox::is_usable },
    HostFeature { name: "user namespaces", is_present: can_create_namespaces },
    HostFeature {
        name: "/dev/net/tun",
        is_present: || File::options().read(true).write(true).open("/dev/net/tun").is_ok(),
    },
    HostFeature { name: "/dev/fuse", is_present: can_mount_fuse },
    HostFeature { name: "root", is_present: debian::is_root },
    HostFeature { name: "a non-root user", is_present: || !debian::is_root() },
    HostFeature {
        name: "two processors",
        is_present: || std::thread::available_parallelism().is_ok_and(|count| count.get() > 1),
    },
    HostFeature { name: "a world-readable target directory", is_present: is_target_world_readable },
];

/// Splits an `#[ignore]` reason into prerequisites. Returns `None` if the reason lists anything that cannot be detected.
pub(crate) fn parse(reason: &str) -> Option<Vec<&str>> {
    if reason == SLOW {
        return Some(Vec::new());
    }
    let is_known = |name: &str| {
        name.starts_with(SAMPLES)
            || PROVIDED.contains(&name)
            || HOST_FEATURES.iter().any(|feature| feature.name == name)
            || basic::is_listed(name)
            || TOOLS.iter().any(|tool| tool.name == name)
            || SYSTEM_PROGRAMS.iter().any(|program| program.name == name)
    };
    let names = reason.strip_prefix("needs ")?.split(", ");
    names.map(|name| is_known(name).then_some(name)).collect()
}

/// Records which prerequisites this machine has. Each one is probed at most once.
#[derive(Default)]
pub(crate) struct Availability(BTreeMap<String, bool>);

impl Availability {
    /// Records that a tool could not be installed. All other tools are assumed to be present.
    pub(crate) fn mark_missing(&mut self, tool: &str) {
        self.0.insert(tool.to_owned(), false);
    }

    /// Returns the reason why a test with these prerequisites must be skipped, if any is missing.
    pub(crate) fn reason_to_skip(&mut self, prerequisites: &[impl AsRef<str>]) -> Option<String> {
        let missing: Vec<&str> = prerequisites.iter().map(AsRef::as_ref).filter(|name| !self.has(name)).collect();
        (!missing.is_empty()).then(|| format!("needs {}", missing.join(", ")))
    }

    pub(crate) fn has(&mut self, prerequisite: &str) -> bool {
        *self.0.entry(prerequisite.to_owned()).or_insert_with(|| {
            if let Some(sample) = prerequisite.strip_prefix(SAMPLES) {
                return outside_samples::has(sample);
            }
            if basic::is_listed(prerequisite) {
                return basic::is_present(prerequisite);
            }
            let feature = HOST_FEATURES.iter().find(|feature| feature.name == prerequisite);
            feature.is_none_or(|feature| (feature.is_present)())
        })
    }
}

fn succeeds(command: &mut Command) -> bool {
    command.output().is_ok_and(|output| output.status.success())
}

fn can_create_namespaces() -> bool {
    let namespaces = ["--user", "--map-root-user", "--net", "--mount", "--pid", "--fork"];
    succeeds(Command::new("unshare").args(namespaces).args(["--mount-proc", "true"]))
}

/// Tries a mount, because a container can expose the device and still forbid its use.
fn can_mount_fuse() -> bool {
    let script = "mount -i -c -t fuse -o fd=3,rootmode=40000,user_id=0,group_id=0 probe /sys/kernel 3<>/dev/fuse";
    Path::new("/dev/fuse").exists()
        && succeeds(Command::new("unshare").args(["--map-root-user", "--mount", "sh", "-c", script]))
}

fn is_target_world_readable() -> bool {
    let is_searchable = |directory: &Path| {
        let metadata = directory.metadata();
        metadata.is_ok_and(|metadata| metadata.permissions().mode() & 0o001 != 0)
    };
    let target = target().canonicalize();
    target.is_ok_and(|target| target.ancestors().all(is_searchable))
}

#[cfg(test)]
mod tests {
    use super::{Availability, parse};

    #[test]
    fn reasons_must_list_known_prerequisites() {
        assert_eq!(parse("needs age, root, $CGS_SAMPLES/age").unwrap(), ["age", "root", "$CGS_SAMPLES/age"]);
        assert!(parse("slow").unwrap().is_empty());
        for reason in ["", "flaky", "needs ", "needs luck", "needs age and root"] {
            assert_eq!(parse(reason), None, "{reason}");
        }
    }

    #[test]
    fn absent_samples_and_uninstalled_tools_are_unavailable() {
        let mut availability = Availability::default();
        availability.mark_missing("age");
        assert!(!availability.has("age") && availability.has("umoci"));
        assert!(!availability.has("$CGS_SAMPLES/no-such-sample"));
        assert_ne!(availability.has("root"), availability.has("a non-root user"));
    }
}
