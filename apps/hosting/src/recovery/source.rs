//! The ledger copy from which a service is recovered. A recovery and a recovery drill check it in the same way.

use std::{
    fs,
    path::{Path, PathBuf},
};

use client::backup::{RecordedEnd, ledger_in};
use crypto::Certificate;
use ledger::files;
use node::RecoveryFiles;
use tasks::{
    error::{Result, TaskError, bail},
    new_file::make_directory,
    reporter::Reporter,
};

use super::{
    ledger_copy::{ExternalPaths, LedgerCopy},
    remains::RecoverableState,
};

/// The files that a node on the `virtual` platform needs to unseal its keys.
const SEALED_KEY_FILES: [&str; 2] = ["identity.sealed", "sealing.key"];

/// The directories of the node that will perform the recovery.
pub struct NodeDirectories {
    pub ledger: PathBuf,
    pub snapshots: PathBuf,
    pub read_only_snapshots: Option<PathBuf>,
    pub state: PathBuf,
}

impl NodeDirectories {
    pub fn files(&self) -> RecoveryFiles<'_> {
        RecoveryFiles {
            ledger: &self.ledger,
            snapshots: &self.snapshots,
            read_only_snapshots: self.read_only_snapshots.as_deref(),
            state: Some(&self.state),
        }
    }
}

/// The files from which a recovery node gets its ledger.
pub struct LedgerSource {
    ledger: PathBuf,
    /// The directory next to the ledger that may contain snapshots.
    snapshots: PathBuf,
    /// A stopped node's state directory. Its Raft log may contain acknowledged transactions that are not yet in any
    /// ledger file.
    state: Option<PathBuf>,
    /// The directory of a backup, and the end of the ledger according to the backup's manifest.
    backup: Option<(PathBuf, RecordedEnd)>,
    /// The stopped node's lock, held until the copy is complete.
    _lock: Option<fs::File>,
}

impl LedgerSource {
    /// Locates the ledger files in a ledger copy, a backup or a stopped node's directory. Changes nothing.
    pub fn open(from: &Path, external: ExternalPaths, reporter: &Reporter) -> Result<Self> {
        let LedgerCopy { ledger, snapshots, node, notes } = LedgerCopy::locate(from, external)?;
        for note in notes {
            reporter.note(format!("note: {note}"));
        }
        let lock = node.as_ref().map(|node| lock_stopped_node(node, reporter)).transpose()?;
        let state = node.map(|node| node.state_directory);
        Ok(Self {
            // Read the manifest before the ledger, because a concurrent backup extends the ledger first.
            backup: read_manifest(&ledger, reporter)?,
            ledger,
            snapshots,
            state: state.filter(|state| state.join("log").exists()),
            _lock: lock.flatten(),
        })
    }

    /// Verifies the copy, and reads it as the node in `target` would after [`Self::copy_to`]. Without a target, the
    /// node is a new one. `expected` is the expected service certificate and the file that it came from.
    pub fn check(
        &self,
        target: Option<&NodeDirectories>,
        expected: Option<(&Path, &Certificate)>,
    ) -> Result<RecoverableState> {
        if let Err(why) = files::check_ledger(&self.ledger) {
            return Err(match &self.backup {
                Some((backup, recorded)) => TaskError::DamagedCopy(format!(
                    "the backup in {} is damaged: it reached transaction {}, but has no ledger files now. Use \
                     another copy, or take a new backup if the service is running",
                    backup.display(),
                    recorded.last
                )),
                None => why.into(),
            });
        }
        let snapshots = match target.filter(|node| node.snapshots.exists()) {
            Some(node) => &node.snapshots,
            None => self.snapshots_to_copy()?.unwrap_or(&self.snapshots),
        };
        let files = RecoveryFiles {
            ledger: &self.ledger,
            snapshots,
            read_only_snapshots: target.and_then(|node| node.read_only_snapshots.as_deref()),
            state: self.state.as_deref().or(target.map(|node| node.state.as_path())),
        };
        let remains = RecoverableState::read(files, &self.snapshots, expected)?;
        match &self.backup {
            Some((backup, recorded)) if recorded.is_contradicted_by(remains.last, &remains.root) => {
                Err(contradiction(backup, recorded, &remains))
            }
            _ => Ok(remains),
        }
    }

    /// Returns what the backup's manifest records about the end of the ledger, if it describes this ledger.
    pub fn recorded_end(&self, remains: &RecoverableState) -> Option<&RecordedEnd> {
        let (_, recorded) = self.backup.as_ref()?;
        // If the ledger is longer, nothing shows that the manifest describes this ledger.
        (recorded.last == remains.last).then_some(recorded)
    }

    /// Returns the directory whose snapshots a new node gets, if the copy has any.
    fn snapshots_to_copy(&self) -> Result<Option<&PathBuf>> {
        for directory in [&self.ledger, &self.snapshots] {
            if directory.exists() && files::names(directory)?.iter().any(|name| is_snapshot(name)) {
                return Ok(Some(directory));
            }
        }
        Ok(None)
    }

    /// Copies the files to a node's directories, and removes them again on failure. Otherwise, rerunning the command
    /// would mistake a partial copy for a complete one.
    pub fn copy_to(&self, node: &NodeDirectories) -> Result {
        let mut made = Vec::new();
        let copied = self.copy_parts(node, &mut made);
        if copied.is_err() {
            for directory in &made {
                // Ignore a cleanup failure, because the copy error is more informative.
                let _ = fs::remove_dir_all(directory);
            }
        }
        copied
    }

    /// Copies the Raft log, snapshots and ledger, adding each new directory to `made`. The ledger goes last, because a
    /// node that has a ledger is considered ready.
    fn copy_parts(&self, node: &NodeDirectories, made: &mut Vec<PathBuf>) -> Result {
        if let Some(state) = &self.state {
            make_directory(&node.state)?;
            let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
            fs::set_permissions(&node.state, private).map_err(TaskError::file(&node.state))?;
            let to = node.state.join("log");
            copy(&state.join("log"), &to, |name| name.starts_with("segment-"))?;
            made.push(to);
        }
        if let Some(directory) = self.snapshots_to_copy()?.filter(|_| !node.snapshots.exists()) {
            copy(directory, &node.snapshots, is_snapshot)?;
            made.push(node.snapshots.clone());
        }
        copy(&self.ledger, &node.ledger, |name| name.starts_with("ledger_"))
    }
}

/// Takes a stopped node's lock, if its lock file can be opened. Fails if the node is running.
fn lock_stopped_node(node: &node::config::Config, reporter: &Reporter) -> Result<Option<fs::File>> {
    let state = &node.state_directory;
    let lock = fs::OpenOptions::new().write(true).open(state.join("lock")).ok();
    if lock.as_ref().is_some_and(|file| matches!(file.try_lock(), Err(fs::TryLockError::WouldBlock))) {
        bail!("{} is in use. Stop that node first", state.display());
    }
    if SEALED_KEY_FILES.iter().all(|file| state.join(file).exists()) && !node::returns_to_others(node) {
        reporter.note(format!(
            "note: {} still contains the service keys. If that node can start, no recovery or vote is needed",
            state.display()
        ));
    }
    if node::lacks_sealing_device(state) {
        reporter.note(format!(
            "{}. On this machine, a recovered node would run without a TEE, unless it uses an attestation agent. To \
             prevent that, set attestation.require_tee in its configuration",
            missing_device_warning(state)
        ));
    }
    Ok(lock)
}

/// Returns the warning for a state directory whose keys may be intact, and only lack the device that unseals them.
pub fn missing_device_warning(state: &Path) -> String {
    format!(
        "warning: the keys in {} are sealed by an SEV-SNP processor, but /dev/sev-guest does not exist here. If this \
         is the node's own machine and it has not handed over, no recovery is needed: run `modprobe sev-guest` and \
         start the node",
        state.display()
    )
}

/// Reads the manifest of the backup that `ledger` belongs to, if it belongs to one.
fn read_manifest(ledger: &Path, reporter: &Reporter) -> Result<Option<(PathBuf, RecordedEnd)>> {
    // Resolve `.` and similar paths, so that the manifest is found however the user refers to the ledger.
    let ledger = match ledger.file_name() {
        Some(_) => ledger.to_owned(),
        None => ledger.canonicalize().map_err(TaskError::file(ledger))?,
    };
    let Some(backup) = ledger.parent().filter(|_| ledger.ends_with("ledger")) else {
        return Ok(None);
    };
    let recorded = RecordedEnd::read(backup)?;
    if recorded.is_none() && ledger_in(backup) == ledger {
        reporter.note(
            "warning: the backup's manifest.json is missing or unreadable, so damage to the end of the ledger may go \
             unnoticed",
        );
    }
    Ok(recorded.map(|recorded| (backup.to_owned(), recorded)))
}

/// Returns the error for a backup whose ledger is not the one that its manifest describes.
fn contradiction(backup: &Path, recorded: &RecordedEnd, remains: &RecoverableState) -> TaskError {
    let manifest = backup.join("manifest.json");
    let (found, remedy) = if remains.last.seqno < recorded.last.seqno {
        (
            format!("the ledger files end at transaction {}", remains.last),
            "Use another copy, or take a new backup if the service is running",
        )
    } else {
        (
            "the ledger files have changed since then".to_owned(),
            "Use another copy, or start a new backup in another directory if the service is running",
        )
    };
    TaskError::DamagedCopy(format!(
        "the backup is damaged: according to {}, it was verified up to transaction {}, but {found}. {remedy}. If \
         this is the only copy, remove the manifest to recover what is left",
        manifest.display(),
        recorded.last
    ))
}

fn is_snapshot(name: &str) -> bool {
    name.starts_with("snapshot_") && name.ends_with(".committed")
}

/// Copies the wanted files to a new private directory, which gets its final name only once it is complete.
fn copy(from: &Path, to: &Path, is_wanted: impl Fn(&str) -> bool) -> Result {
    if to.exists() && fs::read_dir(to).map_err(TaskError::file(to))?.next().is_some() {
        bail!("{} is not empty. Move its files elsewhere", to.display());
    }
    let parent = to.parent().unwrap_or(Path::new("."));
    make_directory(parent)?;
    let private = std::os::unix::fs::PermissionsExt::from_mode(0o700);
    let partial = tempfile::Builder::new().prefix(".copy").permissions(private).tempdir_in(parent);
    let partial = partial.map_err(TaskError::file(parent))?;
    for name in files::names(from)?.iter().filter(|name| is_wanted(name)) {
        let target = partial.path().join(name);
        fs::copy(from.join(name), &target).map_err(TaskError::file(&target))?;
        fs::File::open(&target).and_then(|file| file.sync_all()).map_err(TaskError::file(&target))?;
    }
    // Remove the target if it is an empty directory, so that the rename can succeed.
    let _ = fs::remove_dir(to);
    let partial = partial.keep();
    fs::rename(&partial, to).map_err(TaskError::file(to))
}
