//! Writes the node configuration for a new service, or for an additional node of an existing service.

use std::{
    io::{self, BufRead, IsTerminal, Read},
    path::{Path, PathBuf},
};

use crypto::{Certificate, shell_path};
use operations::nodes::node_config::{DEFAULT_FOUNDER, data_file, make_strict, published_at, with_founder};
use serde_json::{Value, json};
use toolkit::{
    address::parse_address,
    error::{CliError, Result, bail, usage},
    files, key_files,
    members::file_name,
    new_file::make_directory,
};

use crate::context::Context;

/// Maximum length of a founding member's name read from the terminal, in bytes.
const MAX_NAME_BYTES: u64 = 256;

const README: &str = include_str!("init/new_service.md");

const CONFIG_FILE: &str = "node.json";

/// Name of the file that holds the pinned service certificate.
const SERVICE_CERT_FILE: &str = "service_cert.pem";

pub(crate) const TRANSFERABLE_KEY_WARNING: &str = "warning: the service key is transferable, even on a strict service. \
    A founder that keeps a disk from before the others joined can give the key to another program, and no audit can \
    detect this";

/// Create a configuration for a new service, or for a node that joins an existing service
///
/// Pass --strict for every new service, because it cannot be set later. A strict service hides its
/// governance from unauthenticated callers, replaces keys that too few members could read, and removes
/// a member without its vote only if the others can already decrypt the ledger.
///
/// In an interactive terminal, you are prompted for the founding member's name unless you pass
/// --founder.
///
///   cgs node init my-service --strict --founder ada --address 10.0.0.5:8080
///   cgs node init my-service --strict --address 0.0.0.0:8080 \
///       --published-address cgs.example.com:8080
///   cgs node init second-node --address 10.0.0.6:8080 --join 10.0.0.5:8080 \
///       --service-cert service_cert.pem
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct NodeInitArgs {
    /// The directory to write the configuration to
    #[arg(default_value = ".")]
    dir: PathBuf,
    /// The address for the node to listen on, as HOST:PORT
    #[arg(long, default_value = "127.0.0.1:8080", value_parser = parse_address)]
    address: String,
    /// The address that clients use to reach the node, as HOST:PORT [default: --address]
    #[arg(long, value_name = "ADDRESS", value_parser = parse_address)]
    published_address: Option<String>,
    /// The founding member's name [default: member0]
    #[arg(long, value_name = "NAME", value_parser = FounderName::parse)]
    founder: Option<FounderName>,
    /// Create a strict service, which implies --members-only
    #[arg(long, conflicts_with = "join")]
    strict: bool,
    /// Hide members, proposals and contracts from unauthenticated callers. They can still verify the service
    #[arg(long, conflicts_with = "join")]
    members_only: bool,
    /// Configure the node to join the service at this address (HOST:PORT or a URL)
    #[arg(long, value_name = "ADDRESS", conflicts_with = "founder")]
    join: Option<String>,
    /// The certificate of the service to join [default: the certificate in your profile]
    #[arg(long, value_name = "FILE", requires = "join")]
    service_cert: Option<PathBuf>,
    /// Make the node refuse to start outside an SEV-SNP guest
    #[arg(long)]
    require_tee: bool,
}

pub(super) fn run(args: &NodeInitArgs, context: &Context) -> Result {
    let node = NewNode {
        directory: &args.dir,
        address: &args.address,
        published_address: args.published_address.as_ref().unwrap_or(&args.address),
        require_tee: args.require_tee,
    };
    node.check_unconfigured()?;
    match &args.join {
        Some(target) => join(&node, target, args.service_cert.as_deref(), context),
        None => found(&node, args, context),
    }
}

fn found(node: &NewNode<'_>, args: &NodeInitArgs, context: &Context) -> Result {
    let founder = match &args.founder {
        Some(founder) => founder.clone(),
        None => prompt_for_founder(context)?,
    };
    let kind = match (args.strict, args.members_only) {
        (true, _) => ServiceKind::Strict,
        (false, true) => ServiceKind::MembersOnly,
        (false, false) => ServiceKind::Public,
    };
    let written = node.write_founding(&founder, kind)?;
    let directory = node.directory;
    let value = json!({ "directory": directory, "files": written.names, "founder": founder.as_str() });
    context.show(&value, || {
        format!(
            "created {0}/node.json (see {0}/README.md for details)\nnext: cd {1} && cgs member keygen {2} && cgs \
             node --config node.json\nif somebody else will host the node, generate the keys on the founder's own \
             machine instead, and copy only {2}_cert.pem and {2}_enc_pubk.pem into {0}",
            directory.display(),
            shell_path(directory),
            founder.file_stem(),
        )
    })?;
    context.note(if args.strict {
        TRANSFERABLE_KEY_WARNING
    } else {
        "note: this service will not be strict, which cannot be changed after its first start. To create a strict \
         service, pass --strict"
    });
    for warning in written.unverifiable_addresses {
        context.note(format!(
            "warning: {warning}. Use --published-address to set the address that clients connect to"
        ));
    }
    Ok(())
}

/// Prompts for the founder's name if there is a terminal, and otherwise returns the default founder.
fn prompt_for_founder(context: &Context) -> Result<FounderName> {
    let mut name = String::new();
    if io::stdin().is_terminal() && io::stderr().is_terminal() && !context.output.is_json() {
        eprint!("founding member's name, for example ada [{DEFAULT_FOUNDER}]: ");
        if io::stdin().lock().take(MAX_NAME_BYTES).read_line(&mut name)? == 0 {
            eprintln!();
        }
    }
    let name = if name.trim().is_empty() { DEFAULT_FOUNDER } else { &name };
    FounderName::parse(name).map_err(CliError::usage)
}

/// A node whose directory is about to be created.
#[derive(Debug)]
pub(crate) struct NewNode<'a> {
    pub(crate) directory: &'a Path,
    /// The address that the node listens on, as `HOST:PORT`.
    pub(crate) address: &'a str,
    /// The address at which clients reach the node.
    pub(crate) published_address: &'a str,
    /// Whether the node refuses to start outside an SEV-SNP guest.
    pub(crate) require_tee: bool,
}

/// The rules with which a new service starts.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ServiceKind {
    /// A strict service (D63), which also has members-only governance.
    Strict,
    /// Only authenticated callers can read members, proposals and contracts.
    MembersOnly,
    /// Anyone who can reach a node can read them.
    Public,
}

/// The name of a new service's first member.
#[derive(Debug, Clone)]
pub(crate) struct FounderName {
    name: String,
}

/// The files of a new service.
#[derive(Debug)]
pub(crate) struct FoundingFiles {
    pub(crate) names: Vec<String>,
    /// A warning for each address at which clients could not verify the node.
    pub(crate) unverifiable_addresses: Vec<String>,
}

impl NewNode<'_> {
    /// Fails if the directory already has a node configuration.
    pub(crate) fn check_unconfigured(&self) -> Result {
        let existing = self.directory.join(CONFIG_FILE);
        if existing.symlink_metadata().is_ok() {
            bail!("{} already exists, so nothing was written", existing.display());
        }
        Ok(())
    }

    /// Writes the files for a new service's first node, except for the founder's public keys.
    pub(crate) fn write_founding(&self, founder: &FounderName, kind: ServiceKind) -> Result<FoundingFiles> {
        let stem = founder.file_stem();
        let mut configuration = with_founder(published_at(self.address, self.published_address), &stem);
        if let Some(start) = configuration
            .pointer_mut("/command/start")
            .and_then(Value::as_object_mut)
        {
            start.insert("members_only_governance".into(), (kind != ServiceKind::Public).into());
        }
        if kind == ServiceKind::Strict {
            make_strict(&mut configuration);
        }
        let text = self.render(configuration);
        let readme = README
            .replace("ADDRESS", self.published_address)
            .replace("FOUNDER", &stem);
        let member = json!({ "identifier": founder.name }).to_string() + "\n";
        let data = data_file(&stem);
        let files = [
            (CONFIG_FILE, text.as_str()),
            ("constitution.js", sandbox::DEFAULT_CONSTITUTION),
            (data.as_str(), &member),
            ("README.md", &readme),
        ];
        write_files(self.directory, &files)?;
        let unverifiable = node::config::Config::parse(&text).map(|config| config.unverifiable_addresses());
        Ok(FoundingFiles {
            names: files.map(|(name, _)| name.to_owned()).into(),
            unverifiable_addresses: unverifiable.unwrap_or_default(),
        })
    }

    /// Writes the files for a node that joins the service at `target` (`HOST:PORT`), and returns their names.
    pub(crate) fn write_joining(&self, target: &str, service_certificate: &str) -> Result<Vec<&'static str>> {
        let text = self.render(joining_configuration(self.address, self.published_address, target));
        let readme = JOINING_README.replace("TARGET", target);
        let files = [
            (CONFIG_FILE, text.as_str()),
            (SERVICE_CERT_FILE, service_certificate),
            ("README.md", &readme),
        ];
        write_files(self.directory, &files)?;
        Ok(files.map(|(name, _)| name).into())
    }

    /// Adds the settings that every kind of node shares, and returns the contents of the configuration file.
    fn render(&self, mut configuration: Value) -> String {
        if let Some(settings) = configuration.as_object_mut().filter(|_| self.require_tee) {
            settings.insert("attestation".into(), json!({ "require_tee": true }));
        }
        format!("{configuration:#}\n")
    }
}

impl FounderName {
    /// Checks a name that a user has entered. The error is a message for that user.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        match text.trim() {
            "" => Err("the name must not be empty".into()),
            name if name.chars().any(char::is_control) => Err("the name must not contain control characters".into()),
            name => Ok(Self { name: name.to_owned() }),
        }
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.name
    }

    /// Returns the name in a form that is safe for file names.
    pub(crate) fn file_stem(&self) -> String {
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
    if let Some((name, _)) = files
        .iter()
        .find(|(name, content)| is_there(name) && !is_same(name, content))
    {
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

const JOINING_README: &str = include_str!("init/further_node.md");

fn join(node: &NewNode<'_>, target: &str, service_cert: Option<&Path>, context: &Context) -> Result {
    let target = target_address(target)?;
    let files = node.write_joining(&target, &certificate(service_cert, context)?)?;
    let directory = node.directory;
    let value = json!({ "directory": directory, "files": files, "joins": target });
    context.show(&value, || {
        format!(
            "created {0}/node.json (see {0}/README.md for details)\nnext: cd {1} && cgs node --config node.json",
            directory.display(),
            shell_path(directory),
        )
    })?;
    Ok(())
}

/// Parses the `--join` target, which is either `HOST:PORT` or a service URL as stored in a profile.
fn target_address(target: &str) -> Result<String> {
    let target = target.strip_prefix("https://").unwrap_or(target).trim_end_matches('/');
    let with_port = if target.rsplit_once(':').is_some() {
        target.to_owned()
    } else {
        format!("{target}:443")
    };
    parse_address(&with_port).map_err(|why| usage!("--join: {why}"))
}

/// Returns the service certificate as PEM, read from `file` or, by default, from the profile.
fn certificate(file: Option<&Path>, context: &Context) -> Result<String> {
    let Some(file) = file else {
        let missing = |why: &CliError| usage!("pass the service certificate with --service-cert FILE ({why})");
        let name = context.profile().map_err(|why| missing(&why))?;
        return Ok(context.profiles()?.load(&name)?.service_certificate);
    };
    key_files::read_service_certificate(file).map(|certificate| certificate.to_pem())
}

fn joining_configuration(bind: &str, published: &str, target: &str) -> Value {
    let mut configuration = published_at(bind, published);
    if let Some(members) = configuration.as_object_mut() {
        let join = json!({ "target_rpc_address": target });
        members.insert(
            "command".into(),
            json!({ "type": "Join", "service_certificate_file": SERVICE_CERT_FILE, "join": join }),
        );
    }
    configuration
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
        assert!(
            write()
                .unwrap_err()
                .contains("README.md already exists with different contents")
        );
        assert_eq!(std::fs::read_dir(scratch.path()).unwrap().count(), 1);
        std::fs::remove_file(scratch.path().join("README.md")).unwrap();
        // Add a byte order mark and CRLF, as a Windows editor would.
        std::fs::write(scratch.path().join("service_cert.pem"), "\u{feff}a\r\n").unwrap();
        assert_eq!((write(), write()), (Ok(()), Ok(())));
        assert_eq!(
            std::fs::read_to_string(scratch.path().join("node.json")).unwrap(),
            "{}\n"
        );
    }

    #[test]
    fn founder_files_are_named_after_founder() {
        assert!(FounderName::parse("a\u{1b}[2K").is_err() && FounderName::parse(" ").is_err());
        let founder = FounderName::parse("Öko Bank").unwrap();
        let configuration = with_founder(published_at("127.0.0.1:1", "127.0.0.1:1"), &founder.file_stem());
        assert_eq!(
            configuration["command"]["start"]["members"][0]["certificate_file"],
            "ko-Bank_cert.pem"
        );
    }

    #[test]
    fn join_configuration_points_to_target() {
        let text = joining_configuration("10.0.0.6:8080", "10.0.0.6:8080", "10.0.0.5:8080").to_string();
        let config = Config::parse(&text).unwrap();
        assert!(config.warnings.is_empty(), "{:?}", config.warnings);
        assert_eq!(
            config.command.service_certificate_file,
            PathBuf::from(SERVICE_CERT_FILE)
        );
        let CommandKind::Join(join) = config.command.kind else {
            panic!("not a join")
        };
        assert_eq!(join.target_rpc_address, "10.0.0.5:8080");
        assert_eq!(config.network.node_to_node.published, "10.0.0.6:8090");
    }

    #[test]
    fn join_target_accepts_address_or_url() {
        for (target, expected) in [
            ("h:1", "h:1"),
            ("https://h:1/", "h:1"),
            ("https://h", "h:443"),
            ("[::1]:8080", "[::1]:8080"),
        ] {
            assert_eq!(target_address(target).unwrap(), expected);
        }
        assert!(target_address("h:x").is_err());
    }
}
