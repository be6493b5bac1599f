//! The commands that run a node: `node --config`, `node check` and `script-host`. Both `cgs-node` and `cgs` call them.

mod host_directory;

use std::{
    io::ErrorKind,
    path::{Path, PathBuf},
    process::ExitCode,
    sync::Arc,
};

use node::{
    FileStore, NodeError, StartEffect,
    config::{Config, ConfigError, FileStoreSettings, LogFormat},
};
use process::{environment::variable, logging, output::Printer};
use rustix::process::{Signal, set_parent_process_death_signal};
use serde_json::json;

type Result<T = ()> = std::result::Result<T, CommandError>;

#[derive(Debug, thiserror::Error)]
pub enum CommandError {
    /// The configuration is invalid or cannot be read.
    #[error("{0}")]
    Config(String),
    /// The configuration file does not exist.
    #[error("{0} does not exist")]
    NoConfig(PathBuf),
    /// The node failed to start, or stopped with an error.
    #[error(transparent)]
    Node(Box<NodeError>),
    /// A check found that the node would refuse to start.
    #[error("{file}: the node would refuse to start: {why}")]
    Check { file: PathBuf, why: Box<NodeError> },
    /// A system call failed.
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

/// Path to the running executable, which stays valid even if its file has been replaced or deleted since startup.
pub const THIS_PROGRAM: &str = "/proc/self/exe";

/// The sole argument that starts `cgs` as a script host process.
const SCRIPT_HOST: &str = "script-host";

/// Returns the options for a pool of script host processes that run this executable.
pub fn script_hosts() -> sandbox::PoolOptions {
    sandbox::PoolOptions::new(THIS_PROGRAM, [SCRIPT_HOST.into()])
}

/// If this process was started as a script host, the sandboxed child process that runs governance scripts for a node,
/// serves scripts and returns the exit code. Returns `None` for every other command line.
pub fn run_if_script_host() -> Option<ExitCode> {
    // A node starts a script host process for each ballot that has a custom script, so startup must be fast. Inspect
    // the arguments directly, because building the CLI's argument parser takes longer than running most scripts.
    std::env::args_os().skip(1).eq([SCRIPT_HOST]).then(sandbox::script_host_main)
}

/// Options for running a node.
#[derive(Debug, clap::Args)]
pub struct RunArgs {
    /// The configuration file. Relative paths in it are resolved against the working directory
    #[arg(long, short, value_name = "FILE", required = true)]
    pub config: Option<PathBuf>,
    /// Create a new service despite leftovers from a previous one. Fails if the directories still contain a service
    #[arg(long)]
    new_service: bool,
    /// Treat the configuration as written by an untrusted host: accept only harmless settings, keep all files in its
    /// directory, and require a TEE
    #[arg(long)]
    untrusted_config: bool,
    /// Stop the node when its parent process exits
    #[arg(long, hide = true)]
    stop_with_parent: bool,
}

/// Check a node configuration without starting the node
///
/// This command reads every file that the configuration refers to and checks the directories. It also
/// performs a dry run of creating a new service, without writing anything. It does not open any ports
/// or request attestation evidence. Relative paths are resolved against the working directory. The
/// command exits with code 1 if the node would refuse to start.
///
///   cgs node check node.json
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub struct CheckArgs {
    /// The configuration file to check
    #[arg(value_name = "FILE")]
    pub config: PathBuf,
    /// Check whether a new service can be created despite leftovers from a previous one
    #[arg(long)]
    new_service: bool,
    /// Check the settings as a node with --untrusted-config does. This also works on a machine without a TEE
    #[arg(long)]
    untrusted_config: bool,
}

/// Creates the file store that a configuration enables. `cgs-node` has none.
pub type OpenFileStore = fn(&FileStoreSettings) -> Arc<dyn FileStore>;

/// Runs a node until it is stopped or removed from the service.
pub fn run(args: &RunArgs, open_file_store: Option<OpenFileStore>) -> Result {
    if args.stop_with_parent {
        set_parent_process_death_signal(Some(Signal::TERM)).map_err(std::io::Error::from)?;
    }
    let file = args
        .config
        .as_deref()
        .ok_or_else(|| CommandError::Config("no configuration file was given. Pass --config FILE".into()))?;
    let confined = args.untrusted_config.then(|| confine_to_directory_of(file)).transpose()?;
    logging::detach();
    let loaded = confined.map_or_else(|| Config::load(file), load_from_host);
    let config = Config { new_service: args.new_service, ..loaded.map_err(|error| load_error(file, error))? };
    let format = match config.log_format {
        LogFormat::Text => logging::LogFormat::Text,
        LogFormat::Json => logging::LogFormat::Json,
    };
    logging::start(format, logging::from_environment());
    let file_store = config.file_store.as_ref().zip(open_file_store).map(|(settings, open)| open(settings));
    if config.file_store.is_some() && file_store.is_none() {
        tracing::warn!("file_store has no effect in cgs-node. Only the full cgs binary stores files");
    }
    match node::run(config, THIS_PROGRAM.into(), file_store) {
        // Exit successfully, so that a service manager does not restart a removed node.
        Err(NodeError::Removed { why }) => {
            tracing::info!("{why}");
            Ok(())
        }
        ended => ended.map_err(|error| CommandError::Node(error.into())),
    }
}

/// Confines the node to the directory of `file`, and returns the file's name. No other thread may be running yet.
fn confine_to_directory_of(file: &Path) -> Result<&Path> {
    let name = enter_directory_of(file)?;
    host_directory::confine().map_err(|why| {
        CommandError::Config(format!(
            "--untrusted-config: failed to disable symbolic links in the directory of {}: {why}. Mount the directory \
             with nosymfollow,nodev,noexec (Linux 5.10 or later), or give the node CAP_SYS_ADMIN so that it can do so",
            file.display()
        ))
    })?;
    Ok(name)
}

/// Loads a configuration that the host wrote, and adds the settings that the host must not choose.
fn load_from_host(file: &Path) -> std::result::Result<Config, ConfigError> {
    let mut config = Config::load_untrusted(file)?;
    config.attestation.require_tee = true;
    // The evidence source already reads the other files in an Azure container's security context.
    config.attestation.snp_security_policy_file = variable("UVM_SECURITY_CONTEXT_DIR")
        .map(|directory| Path::new(&directory).join("security-policy-base64"))
        .filter(|policy| policy.exists());
    Ok(config)
}

/// Makes the directory of `file` the working directory, and returns the file's name.
fn enter_directory_of(file: &Path) -> Result<&Path> {
    if let Some(directory) = file.parent().filter(|directory| !directory.as_os_str().is_empty()) {
        std::env::set_current_dir(directory)
            .map_err(|why| CommandError::Config(format!("{}: {why}", directory.display())))?;
    }
    Ok(file.file_name().map_or(file, Path::new))
}

fn load_error(file: &Path, error: ConfigError) -> CommandError {
    match error {
        ConfigError::Read { why, .. } if why.kind() == ErrorKind::NotFound => CommandError::NoConfig(file.to_owned()),
        ConfigError::Read { .. } => CommandError::Config(error.to_string()),
        other => CommandError::Config(format!("{}: {other}", file.display())),
    }
}

/// Prints what the node would do if it were started with the configuration.
pub fn check(args: &CheckArgs, output: Printer) -> Result {
    let file = args.config.display();
    let loaded = if args.untrusted_config {
        Config::load_untrusted(enter_directory_of(&args.config)?)
    } else {
        Config::load(&args.config)
    };
    let config = Config { new_service: args.new_service, ..loaded.map_err(|error| load_error(&args.config, error))? };
    let warnings: Vec<String> = config.warnings.iter().cloned().chain(config.unverifiable_addresses()).collect();
    let effect = node::check(config, THIS_PROGRAM.into())
        .map_err(|why| CommandError::Check { file: args.config.clone(), why: why.into() })?;
    let (name, effect) = match effect {
        StartEffect::Create => ("create", "create a new service"),
        StartEffect::Resume => ("resume", "resume the service in these directories (their contents were not checked)"),
        StartEffect::Recover => ("recover", "recover the service from its ledger (the ledger was not checked)"),
        StartEffect::Join => ("join", "join the service (the service was not contacted)"),
        StartEffect::Return => ("return", "rejoin the other nodes of its service (they were not contacted)"),
        _ => ("other", "start"),
    };
    let value = json!({ "config": args.config, "start": name, "warnings": warnings });
    output.show(&value, || format!("{file} is valid: the node would {effect}"))?;
    for warning in &warnings {
        output.remark(format!("warning: {warning}"));
    }
    Ok(())
}
