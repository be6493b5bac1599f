//! Builds the Debian and Ubuntu package: the binary, man pages, shell completions and a systemd unit.

use std::{fs, os::unix::fs::PermissionsExt, path::Path, process::Command};

use super::{Release, command_output, elf::ElfRequirements, set_mode};
use crate::{
    Result,
    binaries::Binary,
    dist::notices,
    places::{remove_directory, repository},
};

const CONTROL: &str = include_str!("../../../deploy/debian/control");
/// Files in `deploy/debian` and their installation paths.
const FILES: [(&str, &str); 4] = [
    ("cgs@.service", "usr/lib/systemd/system/cgs@.service"),
    ("cgs-room@.service", "usr/lib/systemd/user/cgs-room@.service"),
    ("cgs.sysusers", "usr/lib/sysusers.d/cgs.conf"),
    ("cgs.default", CONFIGURATION),
];
/// The conffile, whose local changes dpkg preserves.
const CONFIGURATION: &str = "etc/default/cgs";
/// The maintainer scripts that dpkg runs.
const SCRIPTS: [&str; 3] = ["prerm", "postinst", "postrm"];
/// Each shell and the installation path of its completion script.
const COMPLETIONS: [(&str, &str); 3] = [
    ("bash", "usr/share/bash-completion/completions/cgs"),
    ("zsh", "usr/share/zsh/vendor-completions/_cgs"),
    ("fish", "usr/share/fish/vendor_completions.d/cgs.fish"),
];

/// Installation path of the file with this version's image digests, from which `cgs` generates container policies for
/// clean rooms.
const IMAGES_PATH: &str = "usr/share/cgs/images.json";

/// Writes a package with the full binary, the `node` binary for the systemd unit, and the release's image digests.
pub(super) fn write(binary: &Path, node: &Path, images: Option<&Path>, to: &Path, release: &Release) -> Result<()> {
    let tree = to.with_extension("tree");
    remove_directory(&tree)?;
    fill(&tree, binary, node)?;
    if let Some(images) = images {
        let place = tree.join(IMAGES_PATH);
        place.parent().map(fs::create_dir_all).transpose()?;
        fs::copy(images, place)?;
    }
    archive(&tree, binary, to, release, "xz")?;
    fs::remove_dir_all(&tree)?;
    Ok(())
}

fn archive(tree: &Path, binary: &Path, to: &Path, release: &Release, compression: &str) -> Result<()> {
    let size = normalise_permissions(tree)?.div_ceil(1024);
    write_control_files(&tree.join("DEBIAN"), size, &ElfRequirements::from_binary(binary)?.debian()?, release)?;
    let mut command = Command::new("dpkg-deb");
    // `SOURCE_DATE_EPOCH` clamps later timestamps. Use one thread, because the compressed output depends on the number
    // of threads.
    command.env("SOURCE_DATE_EPOCH", release.epoch.to_string()).env("DPKG_DEB_THREADS_MAX", "1");
    command.args(["--build", "--root-owner-group"]).arg(format!("-Z{compression}"));
    command_output(command.arg(tree).arg(to)).map(drop)
}

/// Copies all of the package's files to their installation paths under `tree`.
fn fill(tree: &Path, binary: &Path, node: &Path) -> Result<()> {
    let place = |name: &str| {
        let path = tree.join(name);
        path.parent().map(fs::create_dir_all).transpose()?;
        Ok::<_, std::io::Error>(path)
    };
    fs::copy(binary, place("usr/bin/cgs")?)?;
    fs::copy(node, place("usr/bin/cgs-node")?)?;
    for (file, to) in FILES {
        fs::copy(repository().join("deploy/debian").join(file), place(to)?)?;
    }
    // The licence notices of the full `cgs` binary also cover `cgs-node`, because `cgs` links every crate that
    // `cgs-node` does.
    fs::write(place("usr/share/doc/cgs/copyright")?, notices::notices(Binary::Full)?)?;
    for (shell, to) in COMPLETIONS {
        fs::write(place(to)?, command_output(Command::new(binary).args(["completions", shell]))? + "\n")?;
    }
    let manual = tree.join("usr/share/man/man1");
    command_output(Command::new(binary).args(["man", "--dir"]).arg(&manual))?;
    let pages = fs::read_dir(&manual)?.map(|page| Ok(page?.path())).collect::<std::io::Result<Vec<_>>>()?;
    command_output(Command::new("gzip").args(["-9", "--no-name", "--"]).args(pages))?;
    Ok(())
}

/// Recursively normalises file permissions so that they do not depend on the umask. Returns the total file size in
/// bytes.
fn normalise_permissions(directory: &Path) -> Result<u64> {
    set_mode(directory, 0o755)?;
    let mut size = 0;
    for entry in fs::read_dir(directory)? {
        let (path, about) = entry.and_then(|entry| Ok((entry.path(), entry.metadata()?)))?;
        if about.is_dir() {
            size += normalise_permissions(&path)?;
        } else {
            let is_program = about.permissions().mode() & 0o100 != 0;
            set_mode(&path, if is_program { 0o755 } else { 0o644 })?;
            size += about.len();
        }
    }
    Ok(size)
}

/// Writes the dpkg control files and maintainer scripts. `size` is the installed size in KiB.
fn write_control_files(directory: &Path, size: u64, depends: &str, release: &Release) -> Result<()> {
    fs::create_dir(directory)?;
    let control = CONTROL
        .replace("@version@", &release.version)
        .replace("@architecture@", release.architecture)
        .replace("@maintainer@", &release.maintainer)
        .replace("@size@", &size.to_string())
        .replace("@depends@", depends);
    fs::write(directory.join("control"), control)?;
    fs::write(directory.join("conffiles"), format!("/{CONFIGURATION}\n"))?;
    for script in SCRIPTS {
        fs::copy(repository().join("deploy/debian").join(script), directory.join(script))?;
        set_mode(&directory.join(script), 0o755)?;
    }
    for file in ["control", "conffiles"] {
        set_mode(&directory.join(file), 0o644)?;
    }
    set_mode(directory, 0o755)
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;
    use crate::dist::testing::{TemporaryDirectory, assert_same_content};

    #[test]
    #[ignore = "needs CGS_BIN, dpkg-deb, git"]
    fn package_contains_binary_manual_completions_and_unit() {
        let binary = PathBuf::from(std::env::var_os("CGS_BIN").expect("CGS_BIN is not set"));
        let folder = TemporaryDirectory::new("package");
        let tree = folder.0.join("tree");
        let package = folder.0.join("cgs.deb");
        let again = folder.0.join("again.deb");
        let release = Release::from_working_tree().unwrap();
        let node = Path::new("/bin/true");
        fill(&tree, &binary, node).unwrap();
        archive(&tree, &binary, &package, &release, "none").unwrap();
        fs::remove_dir_all(tree.join("DEBIAN")).unwrap();
        archive(&tree, &binary, &again, &release, "none").unwrap();
        assert_same_content(&package, &again);
        let list = command_output(Command::new("dpkg-deb").arg("--contents").arg(&package)).unwrap();
        let has =
            |line: &str, end: &str| line.starts_with("-rw") && line.contains(" root/root ") && line.ends_with(end);
        let manual =
            ["usr/share/man/man1/cgs.1.gz", "usr/share/man/man1/cgs-contract-propose.1.gz", "doc/cgs/copyright"];
        for file in
            FILES.iter().chain(&COMPLETIONS).map(|(_, to)| *to).chain(manual).chain(["usr/bin/cgs", "usr/bin/cgs-node"])
        {
            assert!(list.lines().any(|line| has(line, file)), "{file} is missing in {list}");
        }
        let control = command_output(Command::new("dpkg-deb").arg("--field").arg(&package)).unwrap();
        assert!(control.contains("\nDepends: libc6 (>= 2.") && !control.contains("@depends@"), "{control}");
        assert_same_content(&tree.join("usr/bin/cgs"), &binary);
        assert_same_content(&tree.join("usr/bin/cgs-node"), node);
    }

    /// An upgrade must not wait for the nodes, because dpkg holds its lock meanwhile and a node may read its whole
    /// ledger before it is ready.
    #[test]
    fn upgrade_starts_stopped_nodes_without_waiting() {
        let TemporaryDirectory(folder) = &TemporaryDirectory::new("scripts");
        let run = folder.join("run");
        let log = folder.join("log");
        fs::create_dir_all(run.join("systemd/system")).unwrap();
        let stub = |name: &str, ending: &str| {
            let program = folder.join(name);
            let text = format!("#!/bin/sh\necho {name} \"$@\" >>{}\n{ending}\n", log.display());
            fs::write(&program, text).unwrap();
            set_mode(&program, 0o755).unwrap();
        };
        stub("systemctl", "[ \"$1\" != list-units ] || echo cgs@one.service loaded active running");
        stub("deb-systemd-invoke", "[ \"$1\" != start ] || exec sleep 5");
        stub("systemd-sysusers", "");
        let script = |name: &str, argument: &str| {
            let text = fs::read_to_string(repository().join("deploy/debian").join(name)).unwrap();
            let text = text.replace("/run/", &format!("{}/", run.display()));
            let path = format!("{}:{}", folder.display(), std::env::var("PATH").unwrap());
            let mut shell = Command::new("sh");
            let status = shell.args(["-c", &text, name, argument]).env("PATH", path).output().unwrap().status;
            assert!(status.success(), "{name}");
        };
        script("prerm", "upgrade");
        let begin = std::time::Instant::now();
        script("postinst", "configure");
        assert!(begin.elapsed().as_secs() < 4, "it waits");
        let called = || fs::read_to_string(&log).unwrap();
        while !called().contains("deb-systemd-invoke start cgs@one.service") {
            assert!(begin.elapsed().as_secs() < 4, "{}", called());
        }
        assert!(called().contains("deb-systemd-invoke stop cgs@one.service"), "{}", called());
        assert!(!run.join("cgs.stopped").exists());
    }

    #[test]
    fn package_provides_user_and_files_required_by_unit() {
        let text = |name: &str| fs::read_to_string(repository().join("deploy/debian").join(name)).unwrap();
        let unit = text("cgs@.service");
        let value = |setting: &str| unit.lines().find_map(|line| line.strip_prefix(setting)).unwrap();
        let user = format!("u {} ", value("User="));
        assert!(text("cgs.sysusers").lines().any(|line| line.starts_with(&user)), "{user}");
        assert!(value("ExecStart=").starts_with("/usr/bin/cgs-node "));
        assert_eq!(value("EnvironmentFile="), format!("-/{CONFIGURATION}"));
        // `cgs node init` creates the service's directory, and systemd transfers its ownership to the service user.
        assert_eq!((value("WorkingDirectory="), value("StateDirectory=")), ("/var/lib/cgs/%i", "cgs/%i"));
    }

    /// Checks confinement with systemd's exposure score, which rates what a service can do on a scale from 0 to 100.
    #[test]
    #[ignore = "needs systemd-analyze"]
    fn units_are_valid_and_node_unit_is_confined() {
        let TemporaryDirectory(tree) = &TemporaryDirectory::new("unit");
        let units = [
            "systemd/cgs-agent.service",
            "systemd/cgs-desk.service",
            "debian/cgs@.service",
            "debian/cgs-room@.service",
        ];
        let place = |unit: &str| {
            let name = Path::new(unit).file_name().unwrap();
            tree.join("usr/lib/systemd/system").join(name)
        };
        // Any executable can serve as a placeholder for the `cgs` binary.
        let programs = ["usr/bin/cgs", "usr/bin/cgs-node", "root/.cargo/bin/cgs"]
            .map(|program| ("debian/prerm", tree.join(program)));
        for (file, to) in units.map(|unit| (unit, place(unit))).into_iter().chain(programs) {
            fs::create_dir_all(to.parent().unwrap()).unwrap();
            fs::copy(repository().join("deploy").join(file), to).unwrap();
        }
        let analyze = |words: &[&str], unit: &str| {
            let mut command = Command::new("systemd-analyze");
            command
                .arg(format!("--root={}", tree.display()))
                .args(["--man=no", "--no-pager"])
                .args(words)
                .env("HOME", "/root");
            command.arg(place(unit)).output()
        };
        for unit in units {
            let verified = analyze(&["--recursive-errors=no", "verify"], unit).unwrap();
            assert!(verified.status.success() && verified.stderr.is_empty(), "{verified:?}");
        }
        let confined = analyze(&["--offline=true", "--threshold=13", "security"], "debian/cgs@.service").unwrap();
        assert!(confined.status.success(), "{}", String::from_utf8_lossy(&confined.stdout));
    }
}
