//! Traces of an earlier service. If there are any, a new service is created only on request: otherwise a node that
//! starts in another directory, or without its volume, would replace the old service with an empty one.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use crypto::{Certificate, shell_path};
use disk::Disk;
use ledger::{LedgerError, chunk::Selection, entry, files, snapshot::SnapshotName, tables};
use serde_json::{Value, json};

use super::{directories::has_ledger, files::absolute, join::protocol::Addresses};
use crate::{
    NodeError, Result,
    config::{CommandKind, Config, Start, read_text},
    keys::keystore::Keystore,
};

/// Checks that relative paths lead to the service of this configuration, if it exists. `here` is the working directory.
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
            let next = format!(
                "cd {} && cgs node --config {}",
                shell_path(&folder),
                shell_path(&from(&folder, &here.join(file)))
            );
            return Err(NodeError::OtherFolder {
                found,
                folder,
                here: here.to_owned(),
                next,
                anew: anew(config),
            });
        }
    }
    Ok(())
}

/// Returns the path of a file as seen from a directory.
fn from(folder: &Path, file: &Path) -> PathBuf {
    let name = file.file_name().map_or_else(|| file.to_owned(), PathBuf::from);
    if folder.join(&name).canonicalize().ok() == file.canonicalize().ok() {
        name
    } else {
        absolute(file)
    }
}

/// Refuses to create a service over the files of an earlier one: a ledger without its keys, or keys of the ledger
/// without those of the service. Weaker traces can be overridden with `--new-service`.
pub(crate) fn refuse_leftovers(disk: &dyn Disk, config: &Config) -> Result {
    let state = &config.state_directory;
    if Keystore::exists(disk, state)? {
        return Ok(());
    }
    let ledger = &config.ledger.directory;
    if has_ledger(disk, ledger)? {
        return Err(NodeError::NoState {
            ledger: ledger.clone(),
            state: state.clone(),
        });
    }
    let names = if disk.exists(state)? {
        disk.list(state)?
    } else {
        Vec::new()
    };
    if let Some(name) = names.iter().find(|name| Keystore::comes_after_identity(name)) {
        return Err(NodeError::NoIdentity { left: state.join(name) });
    }
    if let Some(file) = snapshot(disk, config) {
        return Err(NodeError::OldSnapshot {
            file,
            ledger: absolute(ledger),
            state: absolute(state),
        });
    }
    match certificate(config).filter(|_| !config.new_service) {
        None => Ok(()),
        Some(certificate) => Err(NodeError::Emptied {
            certificate: absolute(&certificate),
            ledger: absolute(ledger),
            state: absolute(state),
            anew: anew(config),
        }),
    }
}

/// Finds a snapshot that a start would load, which only works with the keys of its service.
fn snapshot(disk: &dyn Disk, config: &Config) -> Option<PathBuf> {
    let snapshots = &config.snapshots;
    let is_complete = |name: &String| name.parse::<SnapshotName>().is_ok_and(|name| name.committed);
    [Some(&snapshots.directory), snapshots.read_only_directory.as_ref()]
        .into_iter()
        .flatten()
        .find_map(|directory| {
            let name = disk.list(directory).unwrap_or_default().into_iter().find(is_complete)?;
            Some(directory.join(name))
        })
}

/// Finds the service certificate that an earlier node has written, in the working directory or beside the
/// configuration. An empty file is ignored: it is often created as a mount point for a container.
fn certificate(config: &Config) -> Option<PathBuf> {
    let file = &config.command.service_certificate_file;
    let folder = config.file.as_deref().and_then(Path::parent);
    let files = [Some(file.clone()), folder.map(|folder| folder.join(file))];
    let is_certificate = |file: &PathBuf| read_text(file).is_ok_and(|text| Certificate::from_pem(&text).is_ok());
    files.into_iter().flatten().find(is_certificate)
}

/// Returns the command that creates a new service anyway.
fn anew(config: &Config) -> String {
    let file = config.file.as_deref().unwrap_or(Path::new("node.json"));
    format!("cgs node --config {} --new-service", shell_path(file))
}

// Directories other than the working directory where the service of a configuration may be.

/// Returns the candidates: the directory of the configuration file, which may be a link; and directories of absolute
/// paths in the configuration, if the ledger there was created with the addresses of this configuration. Returns none
/// for a process that runs beside its configuration.
fn other_directories(config: &Config, file: &Path, here: &Path) -> Vec<PathBuf> {
    let here_itself = here.canonicalize().ok();
    let file = here.join(file);
    let given = file.parent().and_then(|folder| folder.canonicalize().ok());
    let real = file
        .canonicalize()
        .ok()
        .and_then(|file| file.parent().map(Path::to_owned));
    let mut folders: Vec<PathBuf> = [given, real].into_iter().flatten().collect();
    folders.dedup();
    folders.retain(|folder| Some(folder) != here_itself.as_ref());
    if !folders.is_empty() {
        let is_at =
            |folder: &PathBuf| is_at_same_address(config, &folder.join(&config.ledger.directory)).unwrap_or(false);
        folders.extend(of_named_files(config).into_iter().filter(is_at));
    }
    folders
}

/// Returns the directories of the absolute file names in the configuration.
fn of_named_files(config: &Config) -> BTreeSet<PathBuf> {
    let CommandKind::Start(start) = &config.command.kind else {
        return BTreeSet::new();
    };
    let Start {
        constitution_files,
        members,
        ..
    } = &**start;
    let of_members = members.iter().flat_map(|member| {
        [
            Some(&member.certificate_file),
            member.encryption_public_key_file.as_ref(),
            member.data_json_file.as_ref(),
        ]
    });
    let files = [
        Some(&config.command.service_certificate_file),
        Some(&config.output_files.node_certificate_file),
        config.node_data_json_file.as_ref(),
        config.service_data_json_file.as_ref(),
    ];
    let files = files.into_iter().chain(of_members).flatten().chain(constitution_files);
    files
        .filter(|file| file.is_absolute())
        .filter_map(|file| file.parent().map(Path::to_owned))
        .collect()
}

/// Returns whether a ledger was created by a node with the addresses of this configuration. Other services may have
/// been created with the same member files.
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
    let own = json!(Addresses::of(&config.network).rpc_interfaces);
    Ok(records.any(|record| record.get("rpc_interfaces") == Some(&own)))
}

#[cfg(test)]
mod tests;
