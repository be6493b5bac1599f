//! The Debian systems from which images take their files: the build machine, or the pinned packages.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    path::{Component, Path, PathBuf},
    process::Command,
    rc::Rc,
};

use super::{
    elf,
    libraries::{self, Package},
    output,
    pins::{self, Pin},
};
use crate::{
    Result,
    places::{install_once, remove_directory},
};

/// The dynamic loader's path in every x86-64 executable.
const LOADER: &str = "/lib64/ld-linux-x86-64.so.2";

const LIBRARY_DIRECTORIES: [&str; 2] = ["/lib/x86_64-linux-gnu", "/usr/lib/x86_64-linux-gnu"];

/// Maximum number of symbolic links in one path, as in Linux.
const MAX_LINKS: usize = 40;

#[derive(Clone, Default)]
pub(super) enum System {
    /// The packages that are installed on the build machine.
    #[default]
    Installed,
    Pinned(Rc<PinnedSystem>),
}

/// The pinned packages, unpacked into one directory.
pub(super) struct PinnedSystem {
    root: PathBuf,
    /// Each package with the absolute paths of its entries.
    packages: Vec<(Pin, BTreeSet<PathBuf>)>,
}

impl System {
    /// Returns where the build machine stores the file that has the absolute path `file` in this system.
    pub(super) fn locate(&self, file: &Path) -> PathBuf {
        match self {
            Self::Installed => file.to_path_buf(),
            Self::Pinned(system) => system.locate(file),
        }
    }

    /// Returns the package `name` with the files for which `is_needed` returns `true`, sorted by path.
    pub(super) fn package_with(&self, name: &str, is_needed: impl Fn(&str) -> bool) -> Result<Package> {
        match self {
            Self::Installed => libraries::package_with(name, is_needed),
            Self::Pinned(system) => system.package_with(name, is_needed),
        }
    }

    /// Returns the packages that provide the shared libraries of `binaries`, sorted by name.
    pub(super) fn libraries_of<'a>(&self, binaries: impl IntoIterator<Item = &'a Path>) -> Result<Vec<Package>> {
        match self {
            Self::Installed => libraries::packages_of(binaries),
            Self::Pinned(system) => system.libraries_of(binaries),
        }
    }

    /// Returns the package with the public CA certificates, which are needed to connect to key vaults and AMD's
    /// servers.
    pub(super) fn ca_certificates(&self) -> Result<Package> {
        // Exclude the example certificate in the package's documentation.
        self.package_with("ca-certificates", |file| {
            file.starts_with("/usr/share/ca-certificates/") && file.ends_with(".crt")
        })
    }

    /// Returns a command that runs this system's Python interpreter `program` on the build machine, without the caller's
    /// environment variables.
    pub(super) fn python(&self, program: &str) -> Result<Command> {
        let locate = |path: &str| self.locate(Path::new(path));
        let is_pinned = matches!(self, Self::Pinned(_));
        let mut command = Command::new(locate(if is_pinned { LOADER } else { program }));
        command.env_clear();
        if is_pinned {
            let libraries = std::env::join_paths(LIBRARY_DIRECTORIES.map(locate))?;
            command.arg("--library-path").arg(libraries).arg(locate(program));
            command.env("PYTHONHOME", locate("/usr"));
        }
        Ok(command)
    }

    /// Returns the version of Debian's Python, such as `3.11`.
    pub(super) fn python_version(&self) -> Result<String> {
        let version = match self {
            Self::Installed => fs::read_link("/usr/bin/python3")
                .ok()
                .and_then(|target| Some(target.to_str()?.strip_prefix("python")?.to_owned()))
                .ok_or("/usr/bin/python3 is not Debian's Python: install the package python3"),
            Self::Pinned(system) => system
                .pins()
                .find_map(|pin| Some(pin.name.strip_prefix("python")?.strip_suffix("-minimal")?.to_owned()))
                .ok_or("guest-packages.lock pins no Python interpreter"),
        };
        Ok(version?)
    }
}

impl PinnedSystem {
    /// Downloads and unpacks the pinned packages, unless an earlier build has done so.
    pub(super) fn unpack() -> Result<Self> {
        let pins = pins::read()?;
        let root = pins::directory().join("root");
        let listing = |pin: &Pin| root.join(format!("{}.list", pin.name));
        let content: Vec<String> =
            pins.iter().map(|pin| format!("{} {} ({})", pin.name, pin.version, pin.sha256)).collect();
        install_once(&root, &content.join("\n"), || {
            remove_directory(&root)?;
            for pin in &pins {
                let package = pin.download()?;
                fs::write(listing(pin), output!("env LC_ALL=C.UTF-8 dpkg-deb --vextract {package} {root}")?)?;
            }
            Ok(())
        })?;
        let mut packages = Vec::new();
        for pin in pins {
            let entries = fs::read_to_string(listing(&pin))?;
            let paths = entries.lines().filter_map(|line| line.strip_prefix('.'));
            packages.push((pin, paths.map(PathBuf::from).collect()));
        }
        Ok(Self { root, packages })
    }

    pub(super) fn pins(&self) -> impl Iterator<Item = &Pin> {
        self.packages.iter().map(|(pin, _)| pin)
    }

    /// Resolves symbolic links as if the unpacked packages were the root directory. Packages contain absolute links,
    /// which would otherwise lead to the build machine's files.
    fn locate(&self, file: &Path) -> PathBuf {
        let mut resolved = self.root.clone();
        let mut rest = file.to_path_buf();
        let mut links = 0;
        loop {
            let mut components = rest.components();
            match components.next() {
                None => return resolved,
                Some(Component::RootDir) => resolved.clone_from(&self.root),
                Some(Component::Normal(name)) => resolved.push(name),
                Some(Component::ParentDir) if resolved != self.root => drop(resolved.pop()),
                Some(_) => {}
            }
            rest = components.as_path().to_path_buf();
            if resolved != self.root
                && let Ok(target) = fs::read_link(&resolved)
            {
                links += 1;
                if links > MAX_LINKS {
                    // No file has the empty path.
                    return PathBuf::new();
                }
                resolved.pop();
                rest = target.join(rest);
            }
        }
    }

    fn package_with(&self, name: &str, is_needed: impl Fn(&str) -> bool) -> Result<Package> {
        let found = self.packages.iter().find(|(pin, _)| pin.name == name);
        let (pin, entries) = found.ok_or_else(|| format!("{name} is not pinned: add it to guest-packages.lock"))?;
        let files = entries.iter().filter(|file| file.to_str().is_some_and(&is_needed) && self.locate(file).is_file());
        describe(pin, files.cloned().collect())
    }

    /// Follows the binaries' `NEEDED` entries. `ldd` cannot be used, because it finds the build machine's libraries.
    fn libraries_of<'a>(&self, binaries: impl IntoIterator<Item = &'a Path>) -> Result<Vec<Package>> {
        let mut pending: Vec<PathBuf> = binaries.into_iter().map(Path::to_path_buf).collect();
        // Python wheels bring some of their libraries with them.
        let bundled = pending.clone();
        let mut libraries = BTreeSet::from([PathBuf::from(LOADER)]);
        while let Some(binary) = pending.pop() {
            for name in elf::needed_libraries(&binary)? {
                let mut candidates = LIBRARY_DIRECTORIES.iter().map(|place| Path::new(place).join(&name));
                let library = candidates.find(|file| self.locate(file).is_file());
                if library.is_none() && bundled.iter().any(|file| file.ends_with(&name)) {
                    continue;
                }
                let library = library.ok_or_else(|| {
                    format!("{} needs {name}: add its package to guest-packages.lock", binary.display())
                })?;
                if libraries.insert(library.clone()) {
                    pending.push(self.locate(&library));
                }
            }
        }
        let mut packages = BTreeMap::new();
        for (pin, entries) in &self.packages {
            let files: Vec<PathBuf> = entries.intersection(&libraries).cloned().collect();
            if !files.is_empty() {
                packages.insert(&pin.name, describe(pin, files)?);
            }
        }
        Ok(packages.into_values().collect())
    }
}

fn describe(pin: &Pin, files: Vec<PathBuf>) -> Result<Package> {
    Ok(Package {
        name: pin.name.clone(),
        version: pin.version.clone(),
        architecture: pin.architecture.clone(),
        source: pin.source(),
        distribution: ("debian".to_owned(), pin.release()?.to_owned()),
        files,
        modified_targets: Vec::new(),
    })
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use super::*;

    #[test]
    #[ignore = "needs ca-certificates"]
    fn ca_certificates_exclude_documentation_examples() {
        let authorities = System::Installed.ca_certificates().unwrap();
        assert!(authorities.files.len() > 50, "{}", authorities.files.len());
        assert!(!authorities.files.iter().any(|file| file.starts_with("/usr/share/doc")));
    }

    #[test]
    fn links_in_pinned_packages_never_lead_to_the_build_machine() {
        let temporary = tempfile::tempdir().unwrap();
        let root = temporary.path();
        fs::create_dir_all(root.join("usr/lib")).unwrap();
        for (link, target) in [
            ("usr/lib/absolute", "/etc/passwd"),
            ("usr/lib/relative", "../../../../../etc/passwd"),
            ("lib", "usr/lib"),
            ("loop", "/loop"),
        ] {
            symlink(target, root.join(link)).unwrap();
        }
        let system = PinnedSystem { root: root.into(), packages: Vec::new() };
        for file in ["/usr/lib/absolute", "/usr/lib/relative", "/lib/absolute"] {
            assert_eq!(system.locate(Path::new(file)), root.join("etc/passwd"), "{file}");
        }
        assert!(!system.locate(Path::new("/loop")).exists());
        let refused = system.libraries_of([Path::new("/bin/true")]).unwrap_err().to_string();
        assert!(refused.contains("needs libc.so.6"), "{refused}");
    }
}
