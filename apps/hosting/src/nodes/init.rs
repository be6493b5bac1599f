//! Writes the node configuration for a new service, or for an additional node of an existing service.

use std::path::Path;

use crypto::Certificate;
use serde_json::{Value, json};
use tasks::{
    error::{Result, bail},
    files,
    members::{directory::file_name, key_files},
    new_file::make_directory,
};

use super::node_config::{
    add_name, certificate_file, data_file, encryption_key_file, host, is_dns_name, make_strict, published_at,
    replicate_at, with_founder,
};

const README: &str = include_str!("init/new_service.md");

pub const CONFIG_FILE: &str = "node.json";

/// Name of the file that holds the pinned service certificate.
pub const SERVICE_CERT_FILE: &str = "service_cert.pem";

const JOINING_README: &str = include_str!("init/further_node.md");

/// A node whose directory is about to be created.
#[derive(Debug)]
pub struct NewNode<'a> {
    pub directory: &'a Path,
    /// The address that the node listens on, as `HOST:PORT`.
    pub address: &'a str,
    /// The address at which clients reach the node.
    pub published_address: &'a str,
    /// Whether the node refuses to start outside an SEV-SNP guest.
    pub require_tee: bool,
}

/// The rules with which a new service starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ServiceKind {
    /// A service with every protection (D230).
    Standard,
    /// A service for Microsoft's own containers, which read its governance anonymously and cannot confirm a restart.
    AzureContainers,
}

/// The name of a new service's first member.
#[derive(Debug, Clone)]
pub struct FounderName {
    name: String,
}

/// The files of a new service.
#[derive(Debug)]
pub struct FoundingFiles {
    pub names: Vec<String>,
    /// A warning for each address at which clients could not verify the node.
    pub unverifiable_addresses: Vec<String>,
}

impl NewNode<'_> {
    /// Fails if the directory already has a node configuration.
    pub fn check_unconfigured(&self) -> Result {
        let existing = self.directory.join(CONFIG_FILE);
        if existing.symlink_metadata().is_ok() {
            bail!("{} already exists, so nothing was written", existing.display());
        }
        Ok(())
    }

    /// Writes the files for a new service's first node. `keys` are the founder's certificate and public recovery key, as
    /// PEM. Without them, a README explains how to create them and open the service.
    pub fn write_founding(
        &self,
        founder: &FounderName,
        kind: ServiceKind,
        keys: Option<[&str; 2]>,
    ) -> Result<FoundingFiles> {
        let stem = founder.file_stem();
        let mut configuration = with_founder(published_at(self.address, self.published_address), &stem);
        match kind {
            ServiceKind::Standard => make_strict(&mut configuration),
            ServiceKind::AzureContainers => {
                files::extend(&mut configuration, "/command/start", json!({ "resume": "auto" }));
            }
        }
        let text = self.render(configuration);
        let readme = README.replace("ADDRESS", self.published_address).replace("FOUNDER", &stem);
        let member = json!({ "identifier": founder.name }).to_string() + "\n";
        let data = data_file(&stem);
        let key_files = [certificate_file(&stem), encryption_key_file(&stem)];
        let mut files = vec![
            (CONFIG_FILE, text.as_str()),
            ("constitution.js", sandbox::DEFAULT_CONSTITUTION),
            (data.as_str(), &member),
        ];
        match keys {
            Some(keys) => files.extend(key_files.iter().map(String::as_str).zip(keys)),
            None => files.push(("README.md", readme.as_str())),
        }
        write_files(self.directory, &files)?;
        let unverifiable = node::config::Config::parse(&text).map(|config| config.unverifiable_addresses());
        Ok(FoundingFiles {
            names: files.into_iter().map(|(name, _)| name.to_owned()).collect(),
            unverifiable_addresses: unverifiable.unwrap_or_default(),
        })
    }

    /// Writes the files for a node that joins or takes over the service at `target` (`HOST:PORT`), and returns their names.
    pub fn write_joining(
        &self,
        target: &str,
        service_certificate: &str,
        is_successor: bool,
    ) -> Result<Vec<&'static str>> {
        let mut configuration = joining_configuration(self.address, self.published_address, target);
        if is_successor {
            files::extend(&mut configuration, "/command/join", json!({ "successor": true }));
        }
        let text = self.render(configuration);
        let readme = JOINING_README.replace("TARGET", target);
        let files = [(CONFIG_FILE, text.as_str()), (SERVICE_CERT_FILE, service_certificate), ("README.md", &readme)];
        write_files(self.directory, &files)?;
        Ok(files.map(|(name, _)| name).into())
    }

    /// Adds the settings that every kind of node shares, and returns the contents of the configuration file.
    fn render(&self, mut configuration: Value) -> String {
        if self.require_tee {
            files::extend(&mut configuration, "", json!({ "attestation": { "require_tee": true } }));
        }
        format!("{configuration:#}\n")
    }
}

impl FounderName {
    /// Checks a name that a user has entered. The error is a message for that user.
    pub fn parse(text: &str) -> Result<Self, String> {
        match text.trim() {
            "" => Err("the name must not be empty".into()),
            name if name.chars().any(char::is_control) => Err("the name must not contain control characters".into()),
            name => Ok(Self { name: name.to_owned() }),
        }
    }

    pub fn as_str(&self) -> &str {
        &self.name
    }

    /// Returns the name in a form that is safe for file names.
    pub fn file_stem(&self) -> String {
        file_name(&self.name)
    }
}

/// Writes all of `files`, or none of them if one already exists with different content.
///
/// Existing files with the same content are kept, so that an interrupted command can be rerun. The configuration is
/// first in the list and is written last.
fn write_files(directory: &Path, files: &[(&str, &str)]) -> Result {
    let is_there = |name: &str| directory.join(name).symlink_metadata().is_ok();
    let is_same = |name: &str, content: &str| {
        let found = files::text(&directory.join(name)).unwrap_or_default();
        let certificate = |text: &str| Certificate::from_pem(text).ok();
        found.trim_end() == content.trim_end()
            || certificate(&found).is_some_and(|found| Some(found) == certificate(content))
    };
    if let Some((name, _)) = files.iter().find(|(name, content)| is_there(name) && !is_same(name, content)) {
        bail!(
            "{} already exists with different contents, so nothing was written. Move the file or choose another \
             directory",
            directory.join(name).display()
        );
    }
    make_directory(directory)?;
    for (name, content) in files.iter().rev().filter(|(name, _)| !is_there(name)) {
        key_files::write_new(&directory.join(name), content.as_bytes(), 0o666)?;
    }
    Ok(())
}

fn joining_configuration(bind: &str, published: &str, target: &str) -> Value {
    let mut configuration = published_at(bind, published);
    // If this node has a DNS name of its own, the target may be another node's name, which is not inherited (D192).
    if is_dns_name(host(published)) && host(published) != host(target) {
        replicate_at(&mut configuration, published);
    } else if is_dns_name(host(target)) {
        add_name(&mut configuration, host(target));
    }
    set_join_command(&mut configuration, target);
    configuration
}

/// Makes the node join the service at `target`, instead of creating a service.
pub(crate) fn set_join_command(configuration: &mut Value, target: &str) {
    let join = json!({ "target_rpc_address": target });
    let command = json!({ "type": "Join", "service_certificate_file": SERVICE_CERT_FILE, "join": join });
    files::extend(configuration, "", json!({ "command": command }));
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use node::config::{CommandKind, Config};

    use super::*;

    #[test]
    fn files_are_written_together_or_not_at_all() {
        let scratch = tempfile::tempdir().unwrap();
        let files = [("node.json", "{}\n"), ("service_cert.pem", "a\n"), ("README.md", "b\n")];
        let write = || write_files(scratch.path(), &files).map_err(|why| why.to_string());
        std::fs::write(scratch.path().join("README.md"), "mine").unwrap();
        assert!(write().unwrap_err().contains("README.md already exists with different contents"));
        assert_eq!(std::fs::read_dir(scratch.path()).unwrap().count(), 1);
        std::fs::remove_file(scratch.path().join("README.md")).unwrap();
        // Add a byte order mark and CRLF, as a Windows editor would.
        std::fs::write(scratch.path().join("service_cert.pem"), "\u{feff}a\r\n").unwrap();
        assert_eq!((write(), write()), (Ok(()), Ok(())));
        assert_eq!(std::fs::read_to_string(scratch.path().join("node.json")).unwrap(), "{}\n");
    }

    #[test]
    fn founder_files_are_named_after_founder() {
        assert!(FounderName::parse("a\u{1b}[2K").is_err() && FounderName::parse(" ").is_err());
        let founder = FounderName::parse("Öko Bank").unwrap();
        let configuration = with_founder(published_at("127.0.0.1:1", "127.0.0.1:1"), &founder.file_stem());
        assert_eq!(configuration["command"]["start"]["members"][0]["certificate_file"], "ko-Bank_cert.pem");
    }

    #[test]
    fn d192_joining_node_inherits_the_service_name() {
        let joining = |published, target| {
            let config = Config::parse(&joining_configuration("10.0.0.6:8080", published, target).to_string()).unwrap();
            let name = format!("dNSName:{}", host(target));
            (config.node_certificate.subject_alt_names.contains(&name), config.network.node_to_node.published)
        };
        assert_eq!(joining("10.0.0.6:8080", "cgs.example:8080"), (true, "10.0.0.6:8090".into()));
        assert_eq!(joining("cgs.example:8080", "cgs.example:8080"), (true, "10.0.0.6:8090".into()));
        assert_eq!(joining("second.example:8080", "first.example:8080"), (false, "second.example:8090".into()));
    }

    #[test]
    fn join_configuration_points_to_target() {
        let text = joining_configuration("10.0.0.6:8080", "10.0.0.6:8080", "10.0.0.5:8080").to_string();
        let config = Config::parse(&text).unwrap();
        assert!(config.warnings.is_empty(), "{:?}", config.warnings);
        assert_eq!(config.command.service_certificate_file, PathBuf::from(SERVICE_CERT_FILE));
        let CommandKind::Join(join) = config.command.kind else { panic!("not a join") };
        assert_eq!(join.target_rpc_address, "10.0.0.5:8080");
        assert_eq!(config.network.node_to_node.published, "10.0.0.6:8090");
    }
}
