//! The Debian packages that the guest images are built from, pinned by digest in `guest-packages.lock`.
//!
//! Members compare a guest's launch measurement with the measurement of an image that they built themselves, so no file
//! in the image may depend on the build machine's patch level.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use super::{command_output, digest};
use crate::{
    Result,
    places::{repository, succeed, target},
};

const LOCK_FILE: &str = "xtask/src/dist/guest-packages.lock";

const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";

/// The release number of each Debian suite that a pin can follow.
const RELEASES: [(&str, &str); 3] = [("bookworm", "12"), ("trixie", "13"), ("forky", "14")];

/// One version of a Debian package.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Pin {
    pub(super) name: String,
    /// The suite from which updates are taken, such as `trixie` or `trixie-security`.
    suite: String,
    /// The metapackage that depends on the current version, for packages whose name changes with each version.
    pub(super) follows: Option<String>,
    pub(super) version: String,
    pub(super) architecture: String,
    /// The source package's name and version.
    pub(super) source: (String, String),
    /// The path in Debian's archive.
    pool_path: String,
    pub(super) sha256: String,
    /// The key under which snapshot.debian.org stores the file. Only `sha256` is used for verification.
    sha1: String,
}

/// Returns the committed pins.
pub(super) fn read() -> Result<Vec<Pin>> {
    parse(&fs::read_to_string(repository().join(LOCK_FILE))?).map_err(|why| format!("{LOCK_FILE}: {why}").into())
}

/// Returns the directory that contains the downloaded packages.
pub(super) fn directory() -> PathBuf {
    target().join("guest-packages")
}

/// Pins the current version of each package in its suite, and rewrites the lock file. apt verifies the archive's
/// signatures.
pub(super) fn update() -> Result<bool> {
    let text = fs::read_to_string(repository().join(LOCK_FILE))?;
    let wanted = stanzas(&text)
        .map(|stanza| Ok((field(stanza, "Package")?, field(stanza, "Suite")?, field(stanza, "Follows").ok())))
        .collect::<Result<Vec<_>>>()?;
    let state = directory().join("apt");
    fetch_package_lists(&state, wanted.iter().map(|(_, suite, _)| *suite))?;
    let mut updated: String =
        text.lines().take_while(|line| line.starts_with('#')).flat_map(|line| [line, "\n"]).collect();
    for (name, suite, follows) in wanted {
        let pin = current_pin(&state, name, suite, follows)?;
        println!("{} {}", pin.name, pin.version);
        updated += &format!("\n{}", pin.stanza());
    }
    fs::write(repository().join(LOCK_FILE), updated)?;
    fs::remove_dir_all(state)?;
    Ok(true)
}

impl Pin {
    /// Returns the number of the Debian release that the package belongs to.
    pub(super) fn release(&self) -> Result<&'static str> {
        let codename = self.suite.split('-').next().unwrap_or_default();
        let found = RELEASES.iter().find(|(name, _)| *name == codename);
        let (_, number) =
            found.ok_or_else(|| format!("unknown suite {}: add it to RELEASES in pins.rs", self.suite))?;
        Ok(number)
    }

    /// Returns the verified package file, and downloads it if necessary.
    pub(super) fn download(&self) -> Result<PathBuf> {
        // The archive drops a version soon after it is superseded, whereas snapshot.debian.org keeps every version.
        let snapshot = format!("https://snapshot.debian.org/file/{}", self.sha1);
        self.download_from(&[self.archive_url(), snapshot], &directory())
    }

    fn archive_url(&self) -> String {
        format!("{}/{}", archive(&self.suite), self.pool_path)
    }

    fn download_from(&self, urls: &[String], directory: &Path) -> Result<PathBuf> {
        let file = directory.join(self.pool_path.rsplit('/').next().unwrap_or_default());
        if file.exists() && digest(&file)? == self.sha256 {
            return Ok(file);
        }
        fs::create_dir_all(directory)?;
        let mut failures = String::new();
        for url in urls {
            if file.exists() {
                fs::remove_file(&file)?;
            }
            // apt's downloader uses the machine's proxy settings, and fails unless the file has the given digest.
            let mut apt = Command::new("/usr/lib/apt/apt-helper");
            apt.args(["-o", "APT::Sandbox::User=", "download-file", url]);
            match command_output(apt.arg(&file).arg(format!("SHA256:{}", self.sha256))) {
                Ok(_) => return Ok(file),
                Err(why) => failures += &format!("\n{why}"),
            }
        }
        Err(format!(
            "cannot download {} {} with SHA-256 {}. Copy the package to {}, or pin the current versions with \
             `cargo xtask dist --update-pins`{failures}",
            self.name,
            self.version,
            self.sha256,
            file.display()
        )
        .into())
    }

    /// Parses a stanza of the lock file, whose fields are named as in Debian's package lists.
    fn parse(stanza: &str) -> Result<Self> {
        let text = |name: &str| field(stanza, name).map(str::to_owned);
        let name = text("Package")?;
        let version = text("Version")?;
        // Debian omits the source's name and version where they equal the package's.
        let source = field(stanza, "Source").unwrap_or(&name);
        let (source_name, source_version) = source.split_once(" (").unwrap_or((source, &version));
        let source = (source_name.to_owned(), source_version.trim_end_matches(')').to_owned());
        let sha256 = text("SHA256")?;
        if sha256.len() != 64 || !sha256.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Err(format!("the SHA256 of {name} must be 64 hexadecimal digits, but is {sha256}").into());
        }
        Ok(Self {
            name,
            suite: text("Suite")?,
            follows: text("Follows").ok(),
            version,
            architecture: text("Architecture")?,
            source,
            pool_path: text("Filename")?,
            sha256,
            sha1: text("SHA1")?,
        })
    }

    fn stanza(&self) -> String {
        let source = format!("{} ({})", self.source.0, self.source.1);
        let fields = [
            ("Package", Some(&self.name)),
            ("Suite", Some(&self.suite)),
            ("Follows", self.follows.as_ref()),
            ("Version", Some(&self.version)),
            ("Architecture", Some(&self.architecture)),
            ("Source", Some(&source)),
            ("Filename", Some(&self.pool_path)),
            ("SHA256", Some(&self.sha256)),
            ("SHA1", Some(&self.sha1)),
        ];
        let line = |(name, value): (&str, Option<&String>)| Some(format!("{name}: {}\n", value?));
        fields.into_iter().filter_map(line).collect()
    }
}

fn parse(text: &str) -> Result<Vec<Pin>> {
    stanzas(text).map(Pin::parse).collect()
}

fn stanzas(text: &str) -> impl Iterator<Item = &str> {
    let has_fields = |stanza: &&str| stanza.lines().any(|line| !line.is_empty() && !line.starts_with('#'));
    text.split("\n\n").filter(has_fields)
}

fn field<'a>(stanza: &'a str, name: &str) -> Result<&'a str> {
    let value = stanza.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    value.ok_or_else(|| format!("the field {name} is missing in:\n{stanza}").into())
}

fn archive(suite: &str) -> &'static str {
    if suite.ends_with("-security") { "http://deb.debian.org/debian-security" } else { "http://deb.debian.org/debian" }
}

/// Downloads the package lists of `suites` into `state`, leaving the machine's own lists unchanged.
fn fetch_package_lists<'a>(state: &Path, suites: impl Iterator<Item = &'a str>) -> Result<()> {
    fs::create_dir_all(state.join("lists/partial"))?;
    let mut sources: Vec<String> =
        suites.map(|suite| format!("deb [arch=amd64 signed-by={KEYRING}] {} {suite} main\n", archive(suite))).collect();
    sources.sort();
    sources.dedup();
    fs::write(state.join("sources.list"), sources.concat())?;
    succeed(apt("apt-get", state).args(["-qq", "--error-on=any", "update"]))
}

/// Looks up and downloads the current version of a package.
fn current_pin(state: &Path, name: &str, suite: &str, follows: Option<&str>) -> Result<Pin> {
    let show = |name: &str| -> Result<String> {
        let records = command_output(apt("apt-cache", state).arg("show").arg(format!("{name}/{suite}")))?;
        let newest = stanzas(&records).next();
        Ok(newest.ok_or_else(|| format!("{suite} has no package {name}"))?.to_owned())
    };
    let record = match follows {
        Some(metapackage) => {
            let record = show(metapackage)?;
            show(field(&record, "Depends")?.split([' ', ',']).next().unwrap_or_default())?
        }
        None => show(name)?,
    };
    // The package lists contain no SHA-1, so it is computed from the verified file.
    let mut pin = Pin::parse(&format!("{record}\nSuite: {suite}\nSHA1: unknown"))?;
    pin.follows = follows.map(str::to_owned);
    let file = pin.download_from(&[pin.archive_url()], &directory())?;
    let line = command_output(Command::new("sha1sum").arg(file))?;
    line.split(' ').next().unwrap_or_default().clone_into(&mut pin.sha1);
    Ok(pin)
}

fn apt(program: &str, state: &Path) -> Command {
    let state = state.display();
    let options = [
        format!("Dir::State={state}"),
        format!("Dir::Cache={state}"),
        format!("Dir::Etc::SourceList={state}/sources.list"),
        "Dir::Etc::SourceParts=-".into(),
        "Dir::State::status=/dev/null".into(),
        "APT::Architecture=amd64".into(),
        // When run as root, apt switches to a sandbox user that cannot write to this directory.
        "APT::Sandbox::User=".into(),
        "Debug::NoLocking=1".into(),
    ];
    let mut command = Command::new(program);
    command.args(options.iter().flat_map(|option| ["-o", option]));
    command
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The digest is the SHA-256 of `abc`.
    const STANZA: &str = "Package: libabc1\nSuite: trixie-security\nVersion: 1:2-3+b1\nArchitecture: amd64\n\
        Filename: pool/updates/main/a/abc/libabc1.deb\nSHA1: a9993e364706816aba3e25717850c26c9cd0d89d\n\
        SHA256: ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad\n";

    #[test]
    fn committed_lock_file_is_as_the_update_writes_it() {
        let text = fs::read_to_string(repository().join(LOCK_FILE)).unwrap();
        let pins = read().unwrap();
        let written: Vec<String> = pins.iter().map(Pin::stanza).collect();
        assert_eq!(text.split_once("\n\n").unwrap().1, written.join("\n"));
        assert!(pins.iter().all(|pin| pin.release().is_ok() && pin.sha1.len() == 40));
    }

    #[test]
    fn source_defaults_to_the_package_name_and_version() {
        let source = |line: &str| Pin::parse(&format!("{STANZA}{line}")).unwrap().source;
        assert_eq!(source(""), ("libabc1".into(), "1:2-3+b1".into()));
        assert_eq!(source("Source: abc"), ("abc".into(), "1:2-3+b1".into()));
        assert_eq!(source("Source: abc (1:2-3)"), ("abc".into(), "1:2-3".into()));
    }

    #[test]
    fn security_suites_use_their_own_archive() {
        let pin = Pin::parse(STANZA).unwrap();
        let expected = "http://deb.debian.org/debian-security/pool/updates/main/a/abc/libabc1.deb";
        assert_eq!((pin.archive_url().as_str(), pin.release().unwrap()), (expected, "13"));
    }

    #[test]
    fn pin_without_a_complete_digest_is_rejected() {
        for damaged in [STANZA.replace("SHA256", "SHA512"), STANZA.replace("ba7816", "")] {
            assert!(parse(&damaged).unwrap_err().to_string().contains("SHA256"));
        }
    }

    #[test]
    #[ignore = "needs dpkg-deb"]
    fn download_accepts_only_the_pinned_content() {
        let directory = std::env::temp_dir().join(format!("xtask-pins-{}", std::process::id()));
        let downloads = directory.join("downloads");
        fs::create_dir_all(&directory).unwrap();
        fs::write(directory.join("genuine"), "abc").unwrap();
        fs::write(directory.join("altered"), "abd").unwrap();
        let pin = Pin::parse(STANZA).unwrap();
        let download = |names: &[&str]| {
            let url = |name: &&str| format!("copy:{}", directory.join(name).display());
            pin.download_from(&names.iter().map(url).collect::<Vec<_>>(), &downloads)
        };
        let refused = download(&["missing", "altered"]).unwrap_err().to_string();
        assert!(refused.contains("cannot download libabc1"), "{refused}");
        let file = download(&["missing", "altered", "genuine"]).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), "abc");
        assert_eq!(download(&[]).unwrap(), file, "a verified copy needs no download");
        fs::write(&file, "abd").unwrap();
        assert!(download(&[]).is_err());
        fs::remove_dir_all(directory).unwrap();
    }
}
