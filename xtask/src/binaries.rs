//! `cargo xtask binaries`: describes the released binaries, and checks which crates and features the attested binaries,
//! `cgs-node`, `cgs-sidecar` and `cgs-init`, may contain.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::places::{cargo, command_output, repository};
use crate::{Result, line_count};

/// The feature that selects the allocator of the release builds.
pub(crate) const RELEASE_FEATURE: &str = "jemalloc";

/// The target for which each binary's `dependencies.txt` is generated. It is fixed to the platform that supports
/// SEV-SNP, so that the lists are the same on every machine.
const TARGET: &str = "x86_64-unknown-linux-gnu";

/// The options of `cargo tree` whose output [`parse_dependencies`] reads.
const LIST_OPTIONS: [&str; 3] = ["--target", TARGET, "--prefix=none"];

/// The format that [`Dependency::parse`] reads: package, features, licence and repository. The space separates the
/// package from any prefix.
const FORMAT: &str = "--format= {p}|{f}|{l}|{r}";

/// Test-only features, as (crate, feature). They add trust anchors or deliberate faults, so released binaries must not
/// enable them.
const TEST_FEATURES: [(&str, &str); 4] = [
    ("attestation", "simulated-roots"),
    ("attestation", "simulated-processor"),
    ("disk", "simulation"),
    ("replication", "failpoints"),
];

/// The crate that loads a hardware token's library, whose code no measurement covers.
const PKCS11_CRATE: &str = "cryptoki";

/// Selects the attested binaries. They share one build, which must exclude `cgs` and the tests, because Cargo unifies the
/// features of all selected packages. `cgs-init` allocates little, and uses the system's allocator.
pub(crate) const ATTESTED_SELECTION: &[&str] = &[
    "--package=features",
    "--package=cgs-node",
    "--package=cgs-sidecar",
    "--package=cgs-init",
    "--features=cgs-node/jemalloc,cgs-sidecar/jemalloc",
];

/// A released binary.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Binary {
    Full,
    Node,
    Sidecar,
    /// The init program of the guest images.
    Init,
}

impl Binary {
    pub(crate) const ALL: [Self; 4] = [Self::Full, Self::Node, Self::Sidecar, Self::Init];
    pub(crate) const ATTESTED: [Self; 3] = [Self::Node, Self::Sidecar, Self::Init];

    /// Returns the name of the executable, which is also the name of its package and of any container image.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Full => "cgs",
            Self::Node => "cgs-node",
            Self::Sidecar => "cgs-sidecar",
            Self::Init => "cgs-init",
        }
    }

    pub(crate) fn description(self) -> &'static str {
        match self {
            Self::Full => "Clean Room Governance Service",
            Self::Node => "Clean Room Governance Service node",
            Self::Sidecar => "Clean Room Governance Service sidecar",
            Self::Init => "Clean Room Governance Service guest init",
        }
    }

    /// Returns the Cargo arguments that select the packages and features of a release build.
    pub(crate) fn selection(self) -> &'static [&'static str] {
        match self {
            Self::Full => &["--package=cgs", "--features", RELEASE_FEATURE],
            Self::Node | Self::Sidecar | Self::Init => ATTESTED_SELECTION,
        }
    }

    /// Returns this binary's part of the output of `cargo tree` for its release build.
    pub(crate) fn tree(self, options: &[&str]) -> Result<String> {
        // Cargo would otherwise omit the dependencies that it has printed for another selected package.
        let repeat: &[&str] = if self == Self::Full { &[] } else { &["--no-dedupe"] };
        let trees = cargo_tree(&[self.selection(), repeat, options].concat())?;
        let is_own = |tree: &&str| tree.split_whitespace().take(2).any(|word| word == self.name());
        let own = trees.split("\n\n").find(is_own);
        Ok(own.ok_or_else(|| format!("cargo tree did not list {}", self.name()))?.to_owned())
    }

    /// Returns the directories whose crates the binary must not link.
    fn forbidden_directories(self) -> &'static [&'static str] {
        match self {
            Self::Full => &[],
            Self::Node => &["apps", "crates/client", "crates/connection", "crates/signer"],
            Self::Sidecar | Self::Init => &["apps", "service", "crates/client", "crates/text-diff"],
        }
    }

    fn dependency_file(self) -> Result<PathBuf> {
        let directory = crate::places::package_directory(self.name());
        Ok(directory.ok_or("the binary's package is missing")?.join("dependencies.txt"))
    }

    fn dependencies(self) -> Result<BTreeSet<Dependency>> {
        parse_dependencies(&self.tree(&LIST_OPTIONS)?)
    }
}

/// A crate that is linked into a binary.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Dependency {
    /// The path relative to the repository, or `None` for a third-party crate.
    pub(crate) directory: Option<PathBuf>,
    pub(crate) name: String,
    pub(crate) version: String,
    features: Vec<String>,
    pub(crate) licence: String,
    pub(crate) repository: String,
}

impl Dependency {
    /// Parses a line of `cargo tree`. Unlike `cargo metadata`, it resolves the features of only the selected packages.
    pub(crate) fn parse(line: &str, root: &Path) -> Option<Self> {
        let mut fields = line.trim_start().trim_end_matches(" (*)").split('|');
        let mut words = fields.next()?.splitn(3, ' ');
        let name = words.next()?.to_owned();
        let version = words.next()?.trim_start_matches('v').to_owned();
        let source = words.next().map(|source| Path::new(source.trim_matches(['(', ')'])));
        Some(Self {
            directory: source.and_then(|source| source.strip_prefix(root).ok()).map(Path::to_path_buf),
            name,
            version,
            features: fields.next()?.split_terminator(',').map(str::to_owned).collect(),
            licence: fields.next().unwrap_or_default().to_owned(),
            repository: fields.next().unwrap_or_default().to_owned(),
        })
    }

    fn is_in(&self, parent: &str) -> bool {
        self.directory.as_ref().is_some_and(|directory| directory.starts_with(parent))
    }
}

/// Regenerates `dependencies.txt` for the attested binaries, and prints each binary's number of crates and
/// source lines. Returns whether the binaries are free of forbidden dependencies and features.
pub(crate) fn run() -> Result<bool> {
    println!("{:<14}{:>12}{:>12}{:>20}", "binary", "own crates", "own lines", "third-party crates");
    for binary in Binary::ALL {
        let dependencies = binary.dependencies()?;
        if Binary::ATTESTED.contains(&binary) {
            std::fs::write(binary.dependency_file()?, list(binary, &dependencies))?;
        }
        let (mut own, mut lines) = (0, 0);
        for Dependency { directory, features, .. } in &dependencies {
            if let Some(directory) = directory {
                own += 1;
                lines += line_count::lines_with_comments(&repository().join(directory), features)?;
            }
        }
        println!("{:<14}{own:>12}{lines:>12}{:>20}", binary.name(), dependencies.len() - own);
    }
    let complaints = complaints()?;
    for complaint in &complaints {
        eprintln!("{complaint}");
    }
    Ok(complaints.is_empty())
}

/// Returns a line for each outdated dependency list, forbidden dependency and forbidden feature.
pub(crate) fn complaints() -> Result<Vec<String>> {
    let mut complaints = service_layer_violations()?;
    for binary in Binary::ATTESTED {
        let dependencies = binary.dependencies()?;
        complaints.extend(violations(binary, &dependencies));
        let committed = std::fs::read_to_string(binary.dependency_file()?).unwrap_or_default();
        complaints.extend(list_changes(binary, &committed, &list(binary, &dependencies)));
    }
    Ok(complaints)
}

/// Returns a message for each workspace crate outside `service/` and `crates/` that a crate in `service/` depends on.
/// Covers every crate in `service/`, including any that `cgs-node` does not link.
fn service_layer_violations() -> Result<Vec<String>> {
    let mut selection = Vec::new();
    for entry in std::fs::read_dir(repository().join("service"))? {
        let entry = entry?;
        if entry.path().join("Cargo.toml").exists() {
            selection.push(format!("--package={}", entry.file_name().display()));
        }
    }
    let arguments: Vec<&str> = selection.iter().map(String::as_str).chain(LIST_OPTIONS).collect();
    let dependencies = parse_dependencies(&cargo_tree(&arguments)?)?;
    let outside = dependencies.iter().filter(|dependency| {
        dependency.directory.is_some() && !dependency.is_in("service") && !dependency.is_in("crates")
    });
    Ok(outside
        .map(|dependency| format!("service/ may depend only on service/ and crates/, but uses {}", dependency.name))
        .collect())
}

fn violations(binary: Binary, dependencies: &BTreeSet<Dependency>) -> Vec<String> {
    let mut violations = Vec::new();
    for dependency in dependencies {
        let name = dependency.name.as_str();
        if binary.forbidden_directories().iter().any(|directory| dependency.is_in(directory)) {
            violations.push(format!("{} must not depend on {name}", binary.name()));
        }
        if binary != Binary::Full && name == PKCS11_CRATE {
            violations.push(format!("{} must not load PKCS#11 modules", binary.name()));
        }
        for feature in &dependency.features {
            if TEST_FEATURES.contains(&(name, feature)) {
                violations.push(format!("{} must not enable the feature {name}/{feature}", binary.name()));
            }
        }
    }
    violations
}

fn list(binary: Binary, dependencies: &BTreeSet<Dependency>) -> String {
    let mut list =
        format!("# The crates in a release build of {}. Generated by `cargo xtask binaries`.\n", binary.name());
    for dependency in dependencies {
        list += &match &dependency.directory {
            Some(directory) => format!("{}\n", directory.display()),
            None => format!("{} {}\n", dependency.name, dependency.version),
        };
    }
    list
}

fn list_changes(binary: Binary, committed: &str, current: &str) -> Vec<String> {
    let [committed, current] = [committed, current].map(|list| list.lines().collect::<BTreeSet<_>>());
    let added = current.difference(&committed).map(|line| ("now", line));
    let removed = committed.difference(&current).map(|line| ("no longer", line));
    let describe = |(change, line)| {
        format!("{} {change} links {line}. If this is intended, run `cargo xtask binaries`", binary.name())
    };
    added.chain(removed).map(describe).collect()
}

/// Lists the crates that the selected packages link.
fn cargo_tree(arguments: &[&str]) -> Result<String> {
    command_output(
        cargo()
            .env_remove("CARGO_RESOLVER_FEATURE_UNIFICATION")
            .args(["tree", "--locked", "--color=never", "--edges=normal,no-proc-macro", FORMAT])
            .args(arguments),
    )
}

fn parse_dependencies(tree: &str) -> Result<BTreeSet<Dependency>> {
    let root = repository();
    let lines = tree.lines().filter(|line| !line.is_empty());
    lines
        .map(|line| {
            Dependency::parse(line, &root).ok_or_else(|| format!("unexpected cargo tree output: {line}").into())
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn dependencies(lines: &[&str]) -> BTreeSet<Dependency> {
        lines.iter().map(|line| Dependency::parse(line, Path::new("/src")).unwrap()).collect()
    }

    #[test]
    fn each_binary_has_its_own_forbidden_crates() {
        let linked = dependencies(&[
            "audit v0.1.0 (/src/apps/audit)|",
            "client v0.1.0 (/src/crates/client)| (*)",
            "node v0.1.0 (/src/service/node)|",
            "hex v0.4.3|alloc,std",
        ]);
        assert_eq!(
            violations(Binary::Node, &linked),
            ["cgs-node must not depend on audit", "cgs-node must not depend on client"]
        );
        assert_eq!(
            violations(Binary::Sidecar, &linked),
            [
                "cgs-sidecar must not depend on audit",
                "cgs-sidecar must not depend on client",
                "cgs-sidecar must not depend on node"
            ]
        );
        assert_eq!(
            violations(Binary::Sidecar, &dependencies(&["cryptoki v0.12.1|"])),
            ["cgs-sidecar must not load PKCS#11 modules"]
        );
    }

    #[test]
    #[ignore = "needs cargo fetch"]
    fn trust_anchor_feature_is_detected_in_the_resolved_features() {
        let full = Binary::Full.dependencies().unwrap();
        let expected = "cgs-node must not enable the feature attestation/simulated-roots".to_owned();
        assert!(violations(Binary::Node, &full).contains(&expected));
    }

    /// If this test fails, find the dependency that enables the feature (`cargo tree -e features -i CRATE`), and add it
    /// to `xtask/features/Cargo.toml`.
    #[test]
    #[ignore = "needs cargo fetch"]
    fn d129_attested_binaries_share_third_party_features_with_cgs() {
        let full = Binary::Full.dependencies().unwrap();
        for binary in Binary::ATTESTED {
            let linked = binary.dependencies().unwrap();
            let separate = linked.difference(&full).filter(|linked| linked.directory.is_none());
            let names: Vec<&str> = separate.map(|linked| linked.name.as_str()).collect();
            assert_eq!(names, ["sev"], "{binary:?}");
        }
    }

    /// `cargo build` and `cargo run` unify the features of all default members.
    #[test]
    #[ignore = "needs cargo fetch"]
    fn d119_default_members_add_no_test_feature_and_omit_no_library() {
        let linked = parse_dependencies(&cargo_tree(&LIST_OPTIONS).unwrap()).unwrap();
        let full = Binary::Full.dependencies().unwrap();
        assert_eq!(violations(Binary::Full, &linked), violations(Binary::Full, &full));

        let members = |selection: &[&str]| -> BTreeSet<String> {
            let roots = cargo_tree(&[&LIST_OPTIONS, selection, &["--depth=0"]].concat()).unwrap();
            parse_dependencies(&roots).unwrap().into_iter().map(|member| member.name).collect()
        };
        let omitted = Vec::from_iter(&members(&["--workspace"]) - &members(&[]));
        assert_eq!(
            omitted,
            ["bench", "cgs-init", "cgs-node", "cgs-sidecar", "fuzz", "outside-samples", "suites", "test-support"]
        );
    }

    #[test]
    fn version_change_makes_the_list_outdated() {
        let [old, new] = ["hex v0.4.2|", "hex v0.4.3|"].map(|line| list(Binary::Node, &dependencies(&[line])));
        assert!(list_changes(Binary::Node, &old, &old).is_empty());
        let changes = list_changes(Binary::Node, &old, &new);
        assert!(changes[0].contains("now links hex 0.4.3") && changes[1].contains("no longer links hex 0.4.2"));
    }
}
