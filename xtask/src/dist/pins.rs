//! The Debian packages that the guest images are built from, pinned by digest in `guest-packages.lock`.
//!
//! Members compare a guest's launch measurement with the measurement of an image that they built themselves, so no file
//! in the image may depend on the build machine's patch level.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{digest, output, read_text};
use crate::{
    Result, debian,
    places::{command_output, repository, succeed, target},
};

const LOCK_FILE: &str = "xtask/src/dist/guest-packages.lock";

const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";

/// The release number of each Debian suite that a pin can follow.
const RELEASES: [(&str, &str); 3] = [("bookworm", "12"), ("trixie", "13"), ("forky", "14")];

/// One version of a Debian package. The fields are named as in Debian's package lists.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase")]
pub(super) struct Pin {
    #[serde(rename = "Package")]
    pub(super) name: String,
    /// The suite from which updates are taken, such as `trixie` or `trixie-security`.
    suite: String,
    /// The metapackage that depends on the current version, for packages whose name changes with each version.
    pub(super) follows: Option<String>,
    pub(super) version: String,
    pub(super) architecture: String,
    /// The source package, as `NAME (VERSION)`.
    source: Option<String>,
    /// The path in Debian's archive.
    filename: String,
    #[serde(rename = "SHA256")]
    pub(super) sha256: String,
    /// The key under which snapshot.debian.org stores the file. Only `sha256` is used for verification.
    #[serde(rename = "SHA1")]
    sha1: String,
}

/// Returns the committed pins.
pub(super) fn read() -> Result<Vec<Pin>> {
    parse(&read_text(LOCK_FILE)?).map_err(|why| format!("{LOCK_FILE}: {why}").into())
}

/// Returns the directory that contains the downloaded packages.
pub(super) fn directory() -> PathBuf {
    target().join("guest-packages")
}

/// Pins the current version of each package in its suite, and rewrites the lock file. apt verifies the archive's
/// signatures.
pub(super) fn update() -> Result<bool> {
    let text = read_text(LOCK_FILE)?;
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

    /// Returns the source package's name and version. Debian omits them where they equal the package's.
    pub(super) fn source(&self) -> (String, String) {
        let source = self.source.as_ref().unwrap_or(&self.name);
        let (name, version) = source.split_once(" (").unwrap_or((source, &self.version));
        (name.into(), version.trim_end_matches(')').into())
    }

    /// Returns the verified package file, and downloads it if necessary.
    pub(super) fn download(&self) -> Result<PathBuf> {
        // The archive drops a version soon after it is superseded, whereas snapshot.debian.org keeps every version.
        let snapshot = format!("https://snapshot.debian.org/file/{}", self.sha1);
        self.download_from(&[self.archive_url(), snapshot], &directory())
    }

    fn archive_url(&self) -> String {
        format!("{}/{}", archive(&self.suite), self.filename)
    }

    fn download_from(&self, urls: &[String], directory: &Path) -> Result<PathBuf> {
        let Self { name, version, sha256, .. } = self;
        let file = directory.join(self.filename.rsplit('/').next().unwrap_or_default());
        if file.exists() && digest(&file)? == *sha256 {
            return Ok(file);
        }
        fs::create_dir_all(directory)?;
        let mut failures = String::new();
        for url in urls {
            if file.exists() {
                fs::remove_file(&file)?;
            }
            // apt's downloader uses the machine's proxy settings, and fails unless the file has the given digest.
            match output!("/usr/lib/apt/apt-helper -o APT::Sandbox::User= download-file {url} {file} SHA256:{sha256}") {
                Ok(_) => return Ok(file),
                Err(why) => failures += &format!("\n{why}"),
            }
        }
        Err(format!(
            "cannot download {name} {version} with SHA-256 {sha256}. Copy the package to {}, or pin the current versions \
             with `cargo xtask dist --update-pins`{failures}",
            file.display()
        )
        .into())
    }

    fn parse(stanza: &str) -> Result<Self> {
        let fields = Value::from_iter(stanza.lines().filter_map(|line| line.split_once(": ")));
        let pin = Self::deserialize(fields).map_err(|why| format!("{why} in:\n{stanza}"))?;
        let Self { name, sha256, .. } = &pin;
        if sha256.len() != 64 || !sha256.bytes().all(|digit| digit.is_ascii_hexdigit()) {
            return Err(format!("the SHA256 of {name} must be 64 hexadecimal digits, but is {sha256}").into());
        }
        Ok(pin)
    }

    fn stanza(&self) -> String {
        let fields = json!(self);
        let fields = fields.as_object().into_iter().flatten();
        fields.filter_map(|(name, value)| Some(format!("{name}: {}\n", value.as_str()?))).collect()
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
    let mut update = apt("apt-get", state)?;
    let source = |suite| format!("deb [arch=amd64 signed-by={KEYRING}] {} {suite} main\n", archive(suite));
    fs::write(state.join("sources.list"), String::from_iter(BTreeSet::from_iter(suites).into_iter().map(source)))?;
    succeed(update.args(["-qq", "--error-on=any", "update"]))
}

/// Looks up and downloads the current version of a package.
fn current_pin(state: &Path, name: &str, suite: &str, follows: Option<&str>) -> Result<Pin> {
    let show = |name: &str| -> Result<String> {
        let records = command_output(apt("apt-cache", state)?.arg("show").arg(format!("{name}/{suite}")))?;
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
    pin.sha1 = output!("sha1sum {file}")?.split(' ').next().unwrap_or_default().into();
    let (source, version) = pin.source();
    pin.source = Some(format!("{source} ({version})"));
    Ok(pin)
}

fn apt(program: &str, state: &Path) -> Result<Command> {
    let list = format!("Dir::Etc::SourceList={}/sources.list", state.display());
    let options = [&list, "Dir::Etc::SourceParts=-", "Dir::State::status=/dev/null", "APT::Architecture=amd64"];
    let mut command = debian::private_apt(program, state)?;
    command.args(options.iter().flat_map(|option| ["-o", option]));
    Ok(command)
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
        let text = read_text(LOCK_FILE).unwrap();
        let pins = read().unwrap();
        let written: Vec<String> = pins.iter().map(Pin::stanza).collect();
        assert_eq!(text.split_once("\n\n").unwrap().1, written.join("\n"));
        assert!(pins.iter().all(|pin| pin.release().is_ok() && pin.sha1.len() == 40));
    }

    #[test]
    fn source_defaults_to_the_package_name_and_version() {
        let source = |line: &str| Pin::parse(&format!("{STANZA}{line}")).unwrap().source();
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
        let temporary = tempfile::tempdir().unwrap();
        let directory = temporary.path();
        let downloads = directory.join("downloads");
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
    }
}
