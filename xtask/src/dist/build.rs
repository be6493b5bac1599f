//! Builds the reproducible binary.
//!
//! Every input except the C compiler is fixed: local paths are remapped to constant names, dates come from the commit,
//! dependencies come from `Cargo.lock`, and rustc must have the release version. Both compilers' versions are printed
//! with the digest.

use std::path::{Path, PathBuf};

use super::{elf::ElfRequirements, output, read_text, shell::command};
use crate::{
    Result,
    binaries::{self, Binary},
    compiler,
    places::{cargo, repository, succeed},
};

/// Environment variables that are cleared because they would change the binary.
const CLEARED_VARIABLES: [&str; 13] = [
    "RUSTFLAGS",
    "CARGO_ENCODED_RUSTFLAGS",
    "CARGO_BUILD_RUSTFLAGS",
    "CARGO_BUILD_TARGET",
    "CARGO_BUILD_RUSTC_WRAPPER",
    "RUSTC_WRAPPER",
    "RUSTC_WORKSPACE_WRAPPER",
    "CFLAGS",
    "CXXFLAGS",
    "CPPFLAGS",
    "LDFLAGS",
    "CARGO_TARGET_DIR",
    "CARGO_RESOLVER_FEATURE_UNIFICATION",
];
/// Prefixes of further environment variables to clear: Cargo profile overrides and build settings for the C libraries.
const CLEARED_PREFIXES: [&str; 3] = ["CARGO_PROFILE_", "AWS_LC_SYS_", "JEMALLOC_SYS_"];

/// Name of the object file compiled from `baseline.c`.
const BASELINE: &str = "cgs-baseline.o";

/// Exit code of `cgs attestation verify` for rejected evidence.
const NOT_VERIFIED: i32 = 14;

/// The source file that defines the digest by which test builds recognise the simulated CPU's root key.
const SIMULATED_ROOT_SOURCE: &str = "crates/attestation/src/snp/processor.rs";

/// Exports the files of a commit to a new directory.
pub(super) fn export(commit: &str, place: &Path) -> Result<()> {
    let (root, archive) = (repository(), tempfile::NamedTempFile::new()?.into_temp_path());
    output!("git -C {root} archive --format=tar --output={archive} {commit}")?;
    Ok(tar::Archive::new(std::fs::File::open(&archive)?).unpack(place)?)
}

/// Builds `selected` from the sources in `source`. The stripped binaries are written to `target`, and the versions with
/// symbols to its `dist` subdirectory. `epoch` is the commit time. Returns the path of `cgs` in `target`.
pub(super) fn build(selected: &[Binary], source: &Path, target: &Path, epoch: u64) -> Result<PathBuf> {
    compiler::require_release_version(&rustc_version()?)?;
    let complaints = binaries::complaints()?;
    if !complaints.is_empty() {
        return Err(complaints.join("\n").into());
    }
    for group in selected.chunk_by(|one, other| one.selection() == other.selection()) {
        compile(group, source, target, epoch)?;
    }
    for &binary in selected {
        let [with_symbols, built] = [&target.join("dist"), target].map(|directory| directory.join(binary.name()));
        output!("strip --strip-all -o {built} {with_symbols}")?;
        ElfRequirements::from_binary(&built)?.check()?;
        check_omits_simulated_root(&built)?;
        if binary == Binary::Full {
            check_rejects_simulated_reports(&built)?;
        }
    }
    Ok(target.join(Binary::Full.name()))
}

/// Compiles binaries that have the same selection of packages.
fn compile(group: &[Binary], source: &Path, target: &Path, epoch: u64) -> Result<()> {
    let names = path_remappings(source, target)?;
    let rust: Vec<String> = names
        .iter()
        .map(|(path, name)| format!("--remap-path-prefix={path}={name}"))
        // Link the object file compiled from `baseline.c` by name, through `LIBRARY_PATH`. Its full path differs
        // between build directories, and must not affect the binary.
        .chain(["-Clink-arg=-Wl,--wrap=hypot".to_owned(), format!("-Clink-arg=-l:{BASELINE}")])
        .collect();
    let c: Vec<String> = names.iter().map(|(path, name)| format!("-ffile-prefix-map={path}={name}")).collect();
    let baseline = target.join("baseline");
    compile_baseline(&baseline)?;
    let mut command = cargo();
    let variables = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    for variable in variables.filter(|name| affects_binary(name)) {
        command.env_remove(variable);
    }
    command
        .current_dir(source)
        .args(["build", "--profile", "dist", "--locked"])
        .args(group.first().ok_or("no binary is selected")?.selection())
        .args(group.iter().flat_map(|binary| ["--bin", binary.name()]))
        .arg("--target-dir")
        .arg(target)
        .env("LIBRARY_PATH", baseline)
        .env("CARGO_ENCODED_RUSTFLAGS", rust.join("\u{1f}"))
        .env("CFLAGS", c.join(" "))
        .env("CXXFLAGS", c.join(" "))
        .env("SOURCE_DATE_EPOCH", epoch.to_string())
        .envs([("CARGO_INCREMENTAL", "0"), ("ZERO_AR_DATE", "1"), ("LC_ALL", "C"), ("TZ", "UTC")]);
    succeed(&mut command)
}

fn affects_binary(variable: &str) -> bool {
    CLEARED_VARIABLES.contains(&variable) || CLEARED_PREFIXES.iter().any(|family| variable.starts_with(family))
}

/// Compiles `baseline.c`, which selects older versions of glibc symbols.
fn compile_baseline(directory: &Path) -> Result<()> {
    std::fs::create_dir_all(directory)?;
    let sources = repository().join("xtask/src/dist");
    succeed(command!("cc -c -O2 baseline.c -o {directory}/{BASELINE}")?.current_dir(sources))
}

/// Fails if the binary contains the digest of the simulated CPU's root key, which the compiler keeps only in builds
/// that trust this key. This check also covers the binaries that have no command to verify a report.
fn check_omits_simulated_root(binary: &Path) -> Result<()> {
    let root = simulated_root()?;
    match command!("grep --quiet --fixed-strings {root} {binary}")?.status()?.code() {
        Some(1) => Ok(()),
        Some(0) => Err(format!("{} trusts the simulated processor's root key {root}", binary.display()).into()),
        _ => Err(format!("cannot search {}", binary.display()).into()),
    }
}

fn simulated_root() -> Result<String> {
    let source = read_text(SIMULATED_ROOT_SOURCE)?;
    let definition = source.split_once("const SIMULATED_ROOT: &str =");
    let digest = definition.and_then(|(_, rest)| rest.split('"').nth(1));
    Ok(digest.ok_or_else(|| format!("{SIMULATED_ROOT_SOURCE} does not define SIMULATED_ROOT"))?.to_owned())
}

/// Fails if the binary accepts an attestation report from the simulated CPU. Only test builds may accept such reports.
fn check_rejects_simulated_reports(binary: &Path) -> Result<()> {
    let sample = repository().join("tests/data/attestation/simulated");
    let mut verify =
        command!("{binary} attestation verify --output json {sample}/report.bin --chain {sample}/chain.pem")?;
    let output = verify.output()?;
    let verdict = String::from_utf8_lossy(&output.stdout);
    // Only the failed check of the root certificate reports the root key's digest as the value that it found.
    let untrusted_root = format!("\"found\": \"{}\"", simulated_root()?);
    if output.status.code() == Some(NOT_VERIFIED) && verdict.contains(&untrusted_root) {
        return Ok(());
    }
    Err(format!("{} does not reject the report of a simulated processor: {verdict}", binary.display()).into())
}

/// Returns pairs of a local directory and the constant name that replaces it in the binary. The last matching pair
/// applies, so inner directories must follow outer directories.
fn path_remappings(source: &Path, target: &Path) -> Result<Vec<(String, &'static str)>> {
    let named = [(cargo_home()?, "/cargo"), (source.into(), "/cgs"), (target.into(), "/target")];
    let mut names = Vec::new();
    for (path, name) in named {
        let path = path.into_os_string().into_string().map_err(|path| format!("{path:?} is not UTF-8"))?;
        if path.contains(char::is_whitespace) {
            return Err(format!("{path:?} has a space, which the flags of the C compiler cannot carry").into());
        }
        names.push((path, name));
    }
    Ok(names)
}

pub(super) fn cargo_home() -> Result<PathBuf> {
    let default = || Some(std::env::home_dir()?.join(".cargo"));
    Ok(std::env::var_os("CARGO_HOME").map(PathBuf::from).or_else(default).ok_or("HOME is not set")?)
}

pub(super) fn toolchain() -> Result<String> {
    Ok(format!("{}, {}", rustc_version()?, output!("cc --version")?.lines().next().unwrap_or_default()))
}

pub(super) fn rustc_version() -> Result<String> {
    let (root, rustc) = (repository(), std::env::var_os("RUSTC").unwrap_or_else(|| "rustc".into()));
    output!("env --chdir={root} {rustc} --version")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{dist::testing::program, places::command_output};

    #[test]
    fn local_paths_are_replaced() {
        let names = path_remappings(Path::new("/a/source"), Path::new("/a/source/target")).unwrap();
        let last = names.iter().rfind(|(path, _)| "/a/source/target/release/x.rs".starts_with(path.as_str()));
        assert_eq!(last.unwrap().1, "/target");
        assert!(names.iter().any(|(path, name)| path == "/a/source" && *name == "/cgs"));
        assert!(super::path_remappings(Path::new("/a b"), Path::new("/t")).is_err());
    }

    #[test]
    #[ignore = "needs CGS_NODE_BIN"]
    fn test_build_is_recognised_by_its_simulated_root() {
        let refused = check_omits_simulated_root(&program("CGS_NODE_BIN")).unwrap_err().to_string();
        assert!(refused.contains(&simulated_root().unwrap()), "{refused}");
        check_omits_simulated_root(Path::new("/bin/true")).unwrap();
    }

    #[test]
    #[ignore = "needs CGS_BIN"]
    fn test_build_is_recognised_by_accepting_a_simulated_report() {
        let refused = check_rejects_simulated_reports(&program("CGS_BIN")).unwrap_err().to_string();
        assert!(refused.contains("does not reject"), "{refused}");
    }

    #[test]
    fn build_affecting_environment_variables_are_recognised() {
        for variable in ["RUSTFLAGS", "CARGO_PROFILE_RELEASE_LTO", "AWS_LC_SYS_NO_JITTER_ENTROPY"] {
            assert!(affects_binary(variable), "{variable}");
        }
        assert!(!affects_binary("CARGO_HOME") && !affects_binary("PATH"));
    }

    /// Both profiles that produce binaries for users must be optimised. `cargo install` and `cargo build --release` use
    /// the `release` profile, and `cargo xtask dist` uses the `dist` profile.
    #[test]
    fn release_and_dist_profiles_are_optimised() {
        let manifest = read_text("Cargo.toml").unwrap();
        let profiles = &toml::from_str::<serde_json::Value>(&manifest).unwrap()["profile"];
        let [release, bench, dist] = ["release", "bench", "dist"].map(|name| &profiles[name]);
        // Only the shipped binaries and the benchmarks pay for link-time optimisation.
        assert_eq!([&release["lto"], &bench["lto"], &dist["inherits"]], ["off", "thin", "bench"]);
        assert!([release, bench, dist].iter().all(|profile| profile["opt-level"].is_null()));
        for fast in ["node", "application", "replication", "ledger", "kv", "attestation", "crypto", "sidecar"] {
            assert!(release["package"][fast].is_null(), "{fast} is built for speed");
        }
    }

    /// Checks that selecting only the `cgs` package does not enable the `simulated-processor` feature.
    /// `cargo build -p cgs`, `cargo install` and `cargo xtask dist` all use that selection.
    #[test]
    fn release_builds_exclude_simulated_processor() {
        let mut tree = cargo();
        tree.env_remove("CARGO_RESOLVER_FEATURE_UNIFICATION");
        tree.args(["tree", "--offline", "-p", "cgs", "-e", "normal,build", "--prefix", "none", "-f", "{p} {f}"]);
        let packages = command_output(&mut tree).unwrap();
        let attestation = packages.lines().find(|line| line.starts_with("attestation ")).unwrap();
        assert!(!attestation.contains("simulated-processor"), "{attestation}");
    }
}
