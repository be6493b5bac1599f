//! Finds a binary's shared libraries and the Debian packages that provide them.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsStr,
    path::{Path, PathBuf},
};

use super::{output, shell::command};
use crate::Result;

/// A Debian package that provides required files.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Package {
    pub(super) name: String,
    pub(super) version: String,
    pub(super) architecture: String,
    /// The source package's name and version, which Debian's security advisories refer to.
    pub(super) source: (String, String),
    /// The distribution's name and release, such as `debian` and `12`.
    pub(super) distribution: (String, String),
    /// The files that are required from this package.
    pub(super) files: Vec<PathBuf>,
    /// The locally modified files to which `files` lead through a link, such as `/lib` or a link into `/etc`.
    pub(super) modified_targets: Vec<PathBuf>,
}

/// Returns the packages that provide the shared libraries of `binaries`, sorted by name.
pub(super) fn packages_of<'a>(binaries: impl IntoIterator<Item = &'a Path>) -> Result<Vec<Package>> {
    let binaries: Vec<&Path> = binaries.into_iter().collect();
    let bundled: BTreeSet<&OsStr> = binaries.iter().filter_map(|binary| binary.file_name()).collect();
    let mut libraries = BTreeSet::new();
    for binary in &binaries {
        libraries.extend(libraries_of(binary, &bundled)?);
    }
    let mut needed: BTreeMap<String, Vec<PathBuf>> = BTreeMap::new();
    for library in libraries {
        needed.entry(owner(&library)?).or_default().push(library.into());
    }
    needed.into_iter().map(|(name, files)| package(&name, files)).collect()
}

/// Returns the paths of the shared libraries that a binary loads, except those with a file name in `bundled`. Python
/// wheels bring such libraries with them.
fn libraries_of(binary: &Path, bundled: &BTreeSet<&OsStr>) -> Result<Vec<String>> {
    let listing = output!("env -u LD_LIBRARY_PATH -u LD_PRELOAD ldd {binary}")?;
    let is_bundled = |line: &str| line.split_whitespace().next().is_some_and(|name| bundled.contains(OsStr::new(name)));
    let lines: Vec<&str> = listing.lines().filter(|line| !is_bundled(line)).collect();
    if let Some(missing) = lines.iter().find(|line| line.contains("not found")) {
        return Err(format!("{} needs a library that is not installed: {}", binary.display(), missing.trim()).into());
    }
    let words = lines.iter().flat_map(|line| line.split_whitespace());
    Ok(words.filter(|word| word.starts_with('/')).map(str::to_owned).collect())
}

/// Returns the installed package `name` with the files for which `is_needed` returns `true`, sorted by path.
pub(super) fn package_with(name: &str, is_needed: impl Fn(&str) -> bool) -> Result<Package> {
    let files = dpkg_query(&["--listfiles", name])?;
    let needed = files.lines().filter(|file| is_needed(file)).map(PathBuf::from);
    let mut files: Vec<PathBuf> = needed.filter(|file| file.is_file()).collect();
    files.sort();
    package(name, files)
}

/// Returns the name of the package that a file belongs to.
fn owner(file: &str) -> Result<String> {
    // Try both paths: packages from before the `/usr` merge list the file under `/`, and later packages list it under
    // `/usr`.
    let found = dpkg_query(&["--search", file]).or_else(|_| dpkg_query(&["--search", &format!("/usr{file}")]));
    let found =
        found.map_err(|_| format!("{file} is in no package of Debian, from which the image takes libraries"))?;
    Ok(found.split(':').next().unwrap_or_default().to_owned())
}

fn package(name: &str, files: Vec<PathBuf>) -> Result<Package> {
    // `dpkg --verify` prints the files that differ from the package. Ignore its exit code, because only some versions
    // fail in that case.
    let changed = command!("dpkg --verify {name}")?.output()?.stdout;
    let changed = String::from_utf8_lossy(&changed);
    if let Some(file) = listed_files(&changed).find(|listed| files.iter().any(|file| file == listed)) {
        return Err(
            format!("{} is not the file of the package {name}: install the package again", file.display()).into()
        );
    }
    let format = "${Version} ${Architecture} ${source:Package} ${source:Version}\n";
    let fields = dpkg_query(&["--show", "--showformat", format, name])?;
    let mut fields = fields.lines().next().unwrap_or_default().split(' ').map(str::to_owned);
    let mut next = || fields.next().ok_or_else(|| format!("dpkg-query says too little about {name}"));
    Ok(Package {
        name: name.to_owned(),
        version: next()?,
        architecture: next()?,
        source: (next()?, next()?),
        distribution: distribution()?,
        modified_targets: listed_link_targets(&changed, &files),
        files,
    })
}

/// Returns the files in the output of `dpkg --verify`.
fn listed_files(changed: &str) -> impl Iterator<Item = &Path> {
    changed.lines().filter_map(|line| line.split(' ').next_back()).map(Path::new)
}

/// Resolves the links on both sides, because dpkg can list a file below `/lib`, which is itself a link to `/usr/lib`.
fn listed_link_targets(changed: &str, files: &[PathBuf]) -> Vec<PathBuf> {
    let listed: Vec<PathBuf> = listed_files(changed).filter_map(|file| file.canonicalize().ok()).collect();
    let targets = files.iter().filter_map(|file| file.canonicalize().ok());
    targets.filter(|target| listed.contains(target)).collect()
}

/// Returns the name and release of the build machine's distribution.
fn distribution() -> Result<(String, String)> {
    // The file's format is defined as shell assignments.
    let script = ". /etc/os-release && echo ${ID:?} ${VERSION_ID:?}";
    let fields = output!("env -u ID -u VERSION_ID sh -c {script}")?;
    let (name, release) = fields.split_once(' ').unwrap_or_default();
    Ok((name.into(), release.into()))
}

fn dpkg_query(arguments: &[&str]) -> Result<String> {
    output!("env LC_ALL=C dpkg-query {arguments...}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn edited_setting_is_found_behind_a_link() {
        let directory = tempfile::tempdir().unwrap();
        let link = directory.path().join("link");
        std::os::unix::fs::symlink("/etc/passwd", &link).unwrap();
        let changed = "??5?????? c /etc/passwd\n??5?????? c /etc/hosts\n";
        let found = listed_link_targets(changed, &[link, "/etc/group".into()]);
        assert_eq!(found, [Path::new("/etc/passwd")]);
    }

    #[test]
    fn modified_file_is_found_when_dpkg_lists_it_below_a_link() {
        let directory = tempfile::tempdir().unwrap();
        let link = directory.path().join("link");
        std::os::unix::fs::symlink("/etc", &link).unwrap();
        let changed = format!("??5??????   {}/passwd\n", link.display());
        let found = listed_link_targets(&changed, &["/etc/passwd".into(), "/etc/group".into()]);
        assert_eq!(found, [Path::new("/etc/passwd")]);
    }

    #[test]
    #[ignore = "needs dpkg-deb"]
    fn shared_libraries_resolve_to_debian_packages() {
        let packages = packages_of([std::env::current_exe().unwrap().as_path()]).unwrap();
        let libc = packages.iter().find(|package| package.name == "libc6").unwrap();
        assert!(libc.files.iter().any(|file| file.ends_with("libc.so.6")), "{libc:?}");
        assert_eq!(libc.source.0, "glibc");
        assert!(packages_of([Path::new("/nowhere/at/all")]).is_err());
        assert!(owner("/nowhere/at/all").unwrap_err().to_string().contains("no package"));
    }
}
