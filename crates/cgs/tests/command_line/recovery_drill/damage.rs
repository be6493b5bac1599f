//! The ways in which a backup gets damaged.

use std::{
    fs,
    path::{Path, PathBuf},
};

use ledger::{chunk::ChunkName, entry, files, tables};

use crate::support::copy;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Damage {
    TruncateNewest,
    EmptyNewest,
    /// Deletes the newest chunk files, and possibly the snapshots.
    DeleteNewest,
    DeleteUpToSnapshot,
    /// This and the next three affect any chunk file or snapshot.
    Truncate,
    Empty,
    Delete,
    FlipByte,
    SwapContents,
    /// Copies a file to a name that file managers or an interrupted copy would leave.
    Duplicate,
    /// Adds a file from another history or service, replacing any file with the same name.
    ForeignFile,
    /// Replaces the ledger, and possibly the snapshots, with those of another history.
    ForeignLedger,
}

pub(super) const DAMAGES: [Damage; 12] = [
    Damage::TruncateNewest,
    Damage::EmptyNewest,
    Damage::DeleteNewest,
    Damage::DeleteUpToSnapshot,
    Damage::Truncate,
    Damage::Empty,
    Damage::Delete,
    Damage::FlipByte,
    Damage::SwapContents,
    Damage::Duplicate,
    Damage::ForeignFile,
    Damage::ForeignLedger,
];

/// A backup or node directory to damage. All choices follow from the seed.
pub(super) struct DamagedCopy {
    directory: PathBuf,
    /// Backups to take foreign files from. The first is of another history of the same service.
    pub(super) foreign: Vec<PathBuf>,
    has_manifest: bool,
    random: [u8; 32],
}

impl DamagedCopy {
    pub(super) fn new(directory: &Path, seed: u64) -> Self {
        Self {
            directory: directory.to_owned(),
            foreign: Vec::new(),
            has_manifest: true,
            random: crypto::sha256(&seed.to_le_bytes()),
        }
    }

    fn below(&mut self, bound: usize) -> usize {
        self.random = crypto::sha256(&self.random);
        usize::from_le_bytes(*self.random.first_chunk().unwrap()) % bound.max(1)
    }

    pub(super) fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.below(items.len())].clone()
    }

    /// Deletes, empties, modifies or truncates the manifest.
    pub(super) fn spoil_manifest(&mut self) {
        let manifest = self.directory.join("manifest.json");
        match self.below(4) {
            0 => fs::remove_file(manifest).unwrap(),
            1 => fs::write(manifest, "").unwrap(),
            2 => self.flip_byte(&manifest),
            _ => self.truncate(&manifest),
        }
        self.has_manifest = false;
    }

    pub(super) fn apply(&mut self, damage: Damage) {
        let (chunks, all) = (chunks(&self.directory), all_files(&self.directory));
        let Some(newest) = chunks.last() else { return };
        let any = self.pick(&all);
        match damage {
            Damage::TruncateNewest => self.truncate(newest),
            Damage::EmptyNewest => fs::write(newest, "").unwrap(),
            Damage::DeleteNewest => {
                let kept = self.below(chunks.len());
                let end = self.pick(&[chunks.len(), all.len()]);
                all[kept..end].iter().for_each(|file| fs::remove_file(file).unwrap());
            }
            Damage::DeleteUpToSnapshot => {
                let snapshots = files::snapshots(&self.directory.join("snapshots")).unwrap();
                let seqno = snapshots.last().map_or(1, |snapshot| snapshot.seqno);
                let early = chunks.iter().filter(|chunk| chunk_name(chunk).unwrap().start <= seqno);
                early.for_each(|chunk| fs::remove_file(chunk).unwrap());
            }
            Damage::Truncate => self.truncate(&any),
            Damage::Empty => fs::write(any, "").unwrap(),
            Damage::Delete => fs::remove_file(any).unwrap(),
            Damage::FlipByte => self.flip_byte(&any),
            Damage::SwapContents => {
                let other = self.pick(&all);
                let [first, second] = [&any, &other].map(|file| fs::read(file).unwrap());
                fs::write(any, second).unwrap();
                fs::write(other, first).unwrap();
            }
            Damage::Duplicate => self.duplicate(&any),
            Damage::ForeignFile => {
                let backup = self.pick(&self.foreign.clone());
                let file = self.pick(&all_files(&backup));
                fs::copy(&file, self.directory.join(file.strip_prefix(&backup).unwrap())).unwrap();
            }
            Damage::ForeignLedger => {
                for part in self.pick(&[&["ledger"][..], &["ledger", "snapshots"]]) {
                    fs::remove_dir_all(self.directory.join(part)).unwrap();
                    copy(&self.foreign[0].join(part), &self.directory.join(part));
                }
            }
        }
    }

    fn truncate(&mut self, file: &Path) {
        let bytes = fs::read(file).unwrap();
        fs::write(file, &bytes[..self.below(bytes.len())]).unwrap();
    }

    fn flip_byte(&mut self, file: &Path) {
        let mut bytes = fs::read(file).unwrap();
        if bytes.is_empty() {
            return;
        }
        let at = self.below(bytes.len());
        // No signature covers the ledger's last transaction, so only the manifest or the ledger secret reveals every
        // change to it. The manual states this limit.
        if !self.has_manifest && chunk_name(file).is_some() && at >= last_signature_offset(&bytes) {
            return;
        }
        bytes[at] ^= 1 << self.below(8);
        fs::write(file, bytes).unwrap();
    }

    fn duplicate(&mut self, file: &Path) {
        let name = file.file_name().unwrap().to_str().unwrap();
        let mut names = [" (copy)", ".bak", ".ignored", ".recovery"].map(|suffix| format!("{name}{suffix}")).to_vec();
        if let Some(chunk) = chunk_name(file) {
            let next = chunk.end.unwrap_or(chunk.start) + 1;
            names.extend([chunk.start, next].map(|start| ChunkName::open(start).to_string()));
        }
        let target = file.with_file_name(self.pick(&names));
        fs::write(target, fs::read(file).unwrap()).unwrap();
    }
}

/// Returns the offset of the last complete signature transaction in a chunk file, or 0 if there is none.
pub(super) fn last_signature_offset(chunk: &[u8]) -> usize {
    let mut rest = chunk.get(8..).unwrap_or_default();
    let mut offset = 0;
    while let Ok((found, remaining)) = entry::split_first(rest) {
        if entry::decode(found).is_ok_and(|entry| entry.public.map(tables::SIGNATURES).is_some()) {
            offset = chunk.len() - rest.len();
        }
        rest = remaining;
    }
    offset
}

fn chunk_name(file: &Path) -> Option<ChunkName> {
    file.file_name()?.to_str()?.parse().ok()
}

/// Returns the chunk files of a backup in ledger order.
pub(super) fn chunks(backup: &Path) -> Vec<PathBuf> {
    let files = fs::read_dir(backup.join("ledger")).unwrap();
    let mut chunks: Vec<_> = files.map(|file| file.unwrap().path()).collect();
    chunks.retain(|file| chunk_name(file).is_some());
    chunks.sort_by_key(|file| chunk_name(file));
    chunks
}

/// Returns the chunk files of a backup, followed by its snapshots.
fn all_files(backup: &Path) -> Vec<PathBuf> {
    let directory = backup.join("snapshots");
    let snapshots = files::snapshots(&directory).unwrap().into_iter();
    let snapshots = snapshots.map(|name| directory.join(name.to_string()));
    chunks(backup).into_iter().chain(snapshots).collect()
}
