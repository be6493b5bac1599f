//! Builds the Debian and Ubuntu package: the binary, the manual, man pages, shell completions and a systemd unit.

use std::{fs, path::Path};

use super::{
    Release,
    archive::Tree,
    elf::ElfRequirements,
    notices, output,
    release_images::{self, ReleaseImages},
};
use crate::{Result, binaries::Binary, book, places::repository};

const CONTROL: &str = include_str!("../../../deploy/debian/control");
/// Files in `deploy/debian` and their installation paths.
const FILES: [(&str, &str); 9] = [
    ("cgs@.service", "usr/lib/systemd/system/cgs@.service"),
    ("file-store.conf", "usr/lib/systemd/system/cgs@file-store.service.d/file-store.conf"),
    ("cgs-agent@.service", "usr/lib/systemd/user/cgs-agent@.service"),
    ("cgs-room@.service", "usr/lib/systemd/user/cgs-room@.service"),
    ("cgs-rooms.service", "usr/lib/systemd/user/cgs-rooms.service"),
    ("cgs.sysusers", "usr/lib/sysusers.d/cgs.conf"),
    ("../prometheus/cgs.rules.yml", "usr/share/cgs/prometheus/cgs.rules.yml"),
    ("cgs.default", CONFIGURATION),
    // Loading this profile relaxes Ubuntu's policy for every local user, so that is left to the administrator.
    ("../apparmor/cgs-bwrap", "usr/share/cgs/apparmor/cgs-bwrap"),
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

/// The manual's directory, where `cgs --help` looks for it.
const MANUAL_PATH: &str = "usr/share/doc/cgs/html";

/// Writes a package with the full binary, the `node` binary for the systemd unit, the release's image digests and the
/// manual.
pub(super) fn write(
    binary: &Path,
    node: &Path,
    images: &ReleaseImages,
    manual: Option<&Path>,
    to: &Path,
    release: &Release,
) -> Result<()> {
    archive(contents(binary, node, images, manual)?, binary, to, release, "xz")
}

/// Adds the dpkg control files and maintainer scripts to `tree`, and writes the package.
fn archive(mut tree: Tree, binary: &Path, to: &Path, release: &Release, compression: &str) -> Result<()> {
    let control = CONTROL
        .replace("@version@", &release.version)
        .replace("@architecture@", release.architecture)
        .replace("@maintainer@", &release.maintainer)
        .replace("@size@", &tree.size(1)?.div_ceil(1024).to_string())
        .replace("@depends@", &ElfRequirements::from_binary(binary)?.debian()?);
    tree.text("DEBIAN/control", control);
    tree.text("DEBIAN/conffiles", format!("/{CONFIGURATION}\n"));
    for script in SCRIPTS {
        tree.copy(&format!("DEBIAN/{script}"), &repository().join("deploy/debian").join(script), 0o755);
    }
    let scratch = tempfile::tempdir_in(to.parent().unwrap_or(to))?;
    let (root, epoch) = (scratch.path(), release.epoch.to_string());
    tree.unpack(root)?;
    // `SOURCE_DATE_EPOCH` clamps later timestamps. Use one thread, because the compressed output depends on the number
    // of threads.
    output!(
        "env SOURCE_DATE_EPOCH={epoch} DPKG_DEB_THREADS_MAX=1
         dpkg-deb --build --root-owner-group -Z{compression} {root} {to}"
    )?;
    Ok(())
}

/// Returns the files that the package installs.
fn contents(binary: &Path, node: &Path, images: &ReleaseImages, manual: Option<&Path>) -> Result<Tree> {
    let mut tree = Tree::default();
    tree.copy("usr/bin/cgs", binary, 0o755);
    tree.copy("usr/bin/cgs-node", node, 0o755);
    tree.text(release_images::PATH, images.text());
    for (file, to) in FILES {
        tree.copy(to, &repository().join("deploy/debian").join(file), 0o644);
    }
    // The licence notices of the full `cgs` binary also cover `cgs-node`, because `cgs` links every crate that
    // `cgs-node` does.
    let mut copyright = notices::notices(Binary::Full)?;
    if let Some(manual) = manual {
        tree.copy_directory(MANUAL_PATH, manual)?;
        copyright.extend([notices::RULE, book::NOTICES]);
    }
    tree.text("usr/share/doc/cgs/copyright", copyright);
    for (shell, to) in COMPLETIONS {
        tree.text(to, output!("{binary} completions {shell}")? + "\n");
    }
    let scratch = tempfile::tempdir()?;
    let pages = scratch.path();
    output!("{binary} man --dir {pages}")?;
    output!("gzip -9 --no-name --recursive {pages}")?;
    for page in fs::read_dir(pages)? {
        let page = page?;
        tree.text(&format!("usr/share/man/man1/{}", page.file_name().display()), fs::read(page.path())?);
    }
    Ok(tree)
}

#[cfg(test)]
mod tests {
    use tempfile::tempdir;

    use super::*;
    use crate::dist::{
        set_mode,
        shell::command,
        testing::{assert_has_sample_images, assert_same_content, program, sample_images, sample_manual},
    };

    fn read(name: &str) -> String {
        fs::read_to_string(repository().join("deploy/debian").join(name)).unwrap()
    }

    #[test]
    #[ignore = "needs CGS_BIN, dpkg-deb, git"]
    fn package_contains_binary_manual_completions_and_unit() {
        let (binary, node) = (program("CGS_BIN"), Path::new("/bin/true"));
        let folder = tempdir().unwrap();
        let [package, again, root] = ["cgs.deb", "again.deb", "root"].map(|name| folder.path().join(name));
        let release = Release::from_working_tree().unwrap();
        let book = sample_manual();
        let tree = contents(&binary, node, &sample_images(), Some(book.path())).unwrap();
        for file in [&package, &again] {
            archive(tree.clone(), &binary, file, &release, "none").unwrap();
        }
        assert_same_content(&package, &again);
        let list = output!("dpkg-deb --contents {package}").unwrap();
        let has =
            |line: &str, end: &str| line.starts_with("-rw") && line.contains(" root/root ") && line.ends_with(end);
        let manual =
            ["usr/share/man/man1/cgs.1.gz", "usr/share/man/man1/cgs-contract-propose.1.gz", "doc/cgs/copyright"];
        for file in
            FILES.iter().chain(&COMPLETIONS).map(|(_, to)| *to).chain(manual).chain(["usr/bin/cgs", "usr/bin/cgs-node"])
        {
            assert!(list.lines().any(|line| has(line, file)), "{file} is missing in {list}");
        }
        let control = output!("dpkg-deb --field {package}").unwrap();
        assert!(control.contains("\nDepends: libc6 (>= 2.") && !control.contains("@depends@"), "{control}");
        output!("dpkg-deb --extract {package} {root}").unwrap();
        assert_same_content(&root.join("usr/bin/cgs"), &binary);
        assert_same_content(&root.join("usr/bin/cgs-node"), node);
        assert_has_sample_images(&root.join("usr/bin/cgs"));
        let index = root.canonicalize().unwrap().join(MANUAL_PATH).join("index.html");
        let help = output!("{root}/usr/bin/cgs --help").unwrap();
        assert!(help.contains(index.to_str().unwrap()), "{help}");
    }

    /// An upgrade must not wait for the nodes, because dpkg holds its lock meanwhile and a node may read its whole
    /// ledger before it is ready.
    #[test]
    fn upgrade_starts_stopped_nodes_without_waiting() {
        let temporary = tempdir().unwrap();
        let folder = temporary.path();
        let [run, log] = ["run", "log"].map(|name| folder.join(name));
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
            let text = read(name).replace("/run/", &format!("{}/", run.display()));
            let path = program("PATH");
            output!("env PATH={folder}:{path} sh -c {text} {name} {argument}").unwrap();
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
        let unit = read("cgs@.service");
        let value = |setting: &str| unit.lines().find_map(|line| line.strip_prefix(setting)).unwrap();
        let user = format!("u {} ", value("User="));
        assert!(read("cgs.sysusers").lines().any(|line| line.starts_with(&user)), "{user}");
        assert!(value("ExecStart=").starts_with("/usr/bin/cgs-node "));
        assert_eq!(value("EnvironmentFile="), format!("-/{CONFIGURATION}"));
        // `cgs node init` creates the service's directory, and systemd transfers its ownership to the service user.
        assert_eq!((value("WorkingDirectory="), value("StateDirectory=")), ("/var/lib/cgs/%i", "cgs/%i"));
    }

    /// Checks confinement with systemd's exposure score, which rates what a service can do on a scale from 0 to 100.
    #[test]
    #[ignore = "needs systemd-analyze"]
    fn units_are_valid_and_node_unit_is_confined() {
        let (mut tree, deploy) = (Tree::default(), repository().join("deploy"));
        let units = [
            ("systemd", "cgs-agent.service"),
            ("systemd", "cgs-desk.service"),
            ("debian", "cgs@.service"),
            ("debian", "cgs-room@.service"),
            ("debian", "cgs-rooms.service"),
        ];
        for (directory, unit) in units {
            tree.copy(&format!("usr/lib/systemd/system/{unit}"), &deploy.join(directory).join(unit), 0o644);
        }
        // Any executable can serve as a placeholder for the `cgs` binary.
        for program in ["usr/bin/cgs", "usr/bin/cgs-node", "root/.cargo/bin/cgs"] {
            tree.copy(program, Path::new("/bin/true"), 0o755);
        }
        let temporary = tempdir().unwrap();
        let root = temporary.path();
        tree.unpack(root).unwrap();
        let analyze = |words: &[&str], unit: &str| {
            let command = command!(
                "systemd-analyze --root={root} --man=no --no-pager {words...} {root}/usr/lib/systemd/system/{unit}"
            );
            command.unwrap().env("HOME", "/root").output().unwrap()
        };
        for (_, unit) in units {
            let verified = analyze(&["--recursive-errors=no", "verify"], unit);
            assert!(verified.status.success() && verified.stderr.is_empty(), "{verified:?}");
        }
        let confined = analyze(&["--offline=true", "--threshold=13", "security"], "cgs@.service");
        assert!(confined.status.success(), "{}", String::from_utf8_lossy(&confined.stdout));
    }
}
