//! Detects traces of a previous service. If there are any, a new service is created only on explicit request. Otherwise
//! a node that starts in the wrong directory, or without its volume, would replace the old service with an empty one.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use crypto::Certificate;
use disk::Disk;
use ledger::{LedgerError, chunk::Selection, entry, files, snapshot::SnapshotName, tables};
use protocol::nodes::NodeRecord;
use serde_json::{Value, json};

use super::{directories::has_ledger, files::absolute, join::protocol::Addresses};
use crate::{
    NodeError, Result,
    config::{CommandKind, Config, Start, read_text},
    keys::keystore::Keystore,
};

/// Checks that the configuration's relative paths resolve to its existing service, if there is one. `here` is the
/// working directory.
pub(crate) fn check_working_directory(disk: &dyn Disk, config: &Config, here: &Path) -> Result {
    let Some(file) = config.file.as_deref().filter(|_| !config.new_service) else {
        return Ok(());
    };
    for folder in other_directories(config, file, here) {
        let is_only_there = |path: &Path, is_found: &dyn Fn(&Path) -> bool| {
            let there = folder.join(path);
            (!is_found(&here.join(path)) && is_found(&there)).then_some(there)
        };
        let has_keys = |path: &Path| Keystore::exists(disk, path).unwrap_or(false);
        let has_ledger = |path: &Path| has_ledger(disk, path).unwrap_or(false);
        let found = is_only_there(&config.state_directory, &has_keys)
            .or_else(|| is_only_there(&config.ledger.directory, &has_ledger));
        if let Some(found) = found {
            let config = path_from(&folder, &here.join(file));
            return Err(NodeError::OtherFolder { found, folder, here: here.to_owned(), config });
        }
    }
    Ok(())
}

/// Returns a path to `file` that is valid from `folder`: just the file name if possible, and otherwise an absolute
/// path.
fn path_from(folder: &Path, file: &Path) -> PathBuf {
    let name = file.file_name().map_or_else(|| file.to_owned(), PathBuf::from);
    if folder.join(&name).canonicalize().ok() == file.canonicalize().ok() { name } else { absolute(file) }
}

/// Refuses to create a service on top of a previous service's files, such as a ledger without its keys, ledger secrets
/// without the service keys, or a snapshot. If only a service certificate is left, `--new-service` overrides the
/// refusal.
pub(crate) fn refuse_leftovers(disk: &dyn Disk, config: &Config) -> Result {
    let state = &config.state_directory;
    if Keystore::exists(disk, state)? {
        return Ok(());
    }
    let ledger = &config.ledger.directory;
    if has_ledger(disk, ledger)? {
        return Err(NodeError::NoState { ledger: ledger.clone(), state: state.clone() });
    }
    let names = if disk.exists(state)? { disk.list(state)? } else { Vec::new() };
    if let Some(name) = names.iter().find(|name| Keystore::comes_after_identity(name)) {
        return Err(NodeError::NoIdentity { left: state.join(name) });
    }
    if let Some(file) = snapshot(disk, config) {
        return Err(NodeError::OldSnapshot { file, ledger: absolute(ledger), state: absolute(state) });
    }
    match certificate(config).filter(|_| !config.new_service) {
        None => Ok(()),
        Some(certificate) => Err(NodeError::Emptied {
            certificate: absolute(&certificate),
            ledger: absolute(ledger),
            state: absolute(state),
            is_untrusted: config.is_untrusted,
        }),
    }
}

/// Finds a snapshot that startup would load. A snapshot can only be used with the keys of the service that wrote it.
fn snapshot(disk: &dyn Disk, config: &Config) -> Option<PathBuf> {
    let snapshots = &config.snapshots;
    let is_complete = |name: &String| name.parse::<SnapshotName>().is_ok_and(|name| name.committed);
    [Some(&snapshots.directory), snapshots.read_only_directory.as_ref()].into_iter().flatten().find_map(|directory| {
        let name = disk.list(directory).unwrap_or_default().into_iter().find(is_complete)?;
        Some(directory.join(name))
    })
}

/// Finds a service certificate written by a previous node, in the working directory or next to the configuration file.
/// An empty file is ignored, because it is often created as a mount point for a container.
fn certificate(config: &Config) -> Option<PathBuf> {
    let file = &config.command.service_certificate_file;
    let folder = config.file.as_deref().and_then(Path::parent);
    let files = [Some(file.clone()), folder.map(|folder| folder.join(file))];
    let is_certificate = |file: &PathBuf| read_text(file).is_ok_and(|text| Certificate::from_pem(&text).is_ok());
    files.into_iter().flatten().find(is_certificate)
}

// Search for a configuration's service outside the working directory.

/// Returns the directories, other than the working directory, that may hold this configuration's service:
///
/// - the directory of the configuration file, both as given and with symbolic links resolved
/// - the directories of absolute paths in the configuration, if the ledger there was created with this configuration's
///   addresses
///
/// Returns no directories if the process runs in the configuration file's directory.
fn other_directories(config: &Config, file: &Path, here: &Path) -> Vec<PathBuf> {
    let here_itself = here.canonicalize().ok();
    let file = here.join(file);
    let given = file.parent().and_then(|folder| folder.canonicalize().ok());
    let real = file.canonicalize().ok().and_then(|file| file.parent().map(Path::to_owned));
    let mut folders: Vec<PathBuf> = [given, real].into_iter().flatten().collect();
    folders.dedup();
    folders.retain(|folder| Some(folder) != here_itself.as_ref());
    if !folders.is_empty() {
        let is_at =
            |folder: &PathBuf| is_at_same_address(config, &folder.join(&config.ledger.directory)).unwrap_or(false);
        folders.extend(configured_file_directories(config).into_iter().filter(is_at));
    }
    folders
}

/// Returns the directories of the files that the configuration specifies by absolute path.
fn configured_file_directories(config: &Config) -> BTreeSet<PathBuf> {
    let CommandKind::Start(start) = &config.command.kind else {
        return BTreeSet::new();
    };
    let Start { constitution_files, members, .. } = &**start;
    let of_members = members.iter().flat_map(|member| {
        [Some(&member.certificate_file), member.encryption_public_key_file.as_ref(), member.data_json_file.as_ref()]
    });
    let files = [
        Some(&config.command.service_certificate_file),
        Some(&config.output_files.node_certificate_file),
        config.node_data_json_file.as_ref(),
        config.service_data_json_file.as_ref(),
    ];
    let files = files.into_iter().chain(of_members).flatten().chain(constitution_files);
    files.filter(|file| file.is_absolute()).filter_map(|file| file.parent().map(Path::to_owned)).collect()
}

/// Returns whether the ledger in `directory` was created by a node with this configuration's addresses. This
/// distinguishes it from other services created with the same member files.
fn is_at_same_address(config: &Config, directory: &Path) -> Result<bool, LedgerError> {
    let Some(first) = files::chunks(directory, Selection::default())?.into_iter().next() else {
        return Ok(false);
    };
    let Some(found) = files::open(directory, first)?.next_entry()? else {
        return Ok(false);
    };
    let founding = entry::decode(&found.bytes)?;
    let nodes = founding.public.map(tables::NODES_INFO).into_iter().flatten();
    let mut records = nodes.filter_map(|(_, record)| serde_json::from_slice::<Value>(record.as_ref()?).ok());
    let own = json!(Addresses::from_network(&config.network).rpc_interfaces);
    Ok(records.any(|record| NodeRecord::new(&record).rpc_interfaces == Some(&own)))
}

#[cfg(test)]
mod tests;
