use std::path::{Path, PathBuf};

use disk::{Disk, DiskFile};

use super::{CHUNK_HEADER_LEN, ChunkName};
use crate::{LedgerError, Result, entry::split_first};

/// The header of a chunk that has no position table yet.
const EMPTY_HEADER: [u8; CHUNK_HEADER_LEN as usize] = [0; CHUNK_HEADER_LEN as usize];

/// Writes one chunk of committed entries.
///
/// Appending does not sync. Until a chunk is complete, its entries must be durable elsewhere, and after a crash the
/// open chunk is truncated or rewritten from that copy. [`ChunkWriter::complete`] makes the chunk itself durable, so a
/// `.committed` file is complete after any crash.
pub struct ChunkWriter {
    file: Box<dyn DiskFile>,
    directory: PathBuf,
    name: ChunkName,
    positions: Vec<u32>,
    len: u64,
}

impl std::fmt::Debug for ChunkWriter {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ChunkWriter").field("name", &self.name).field("len", &self.len).finish_non_exhaustive()
    }
}

impl ChunkWriter {
    /// Creates the file `ledger_<start>` with an empty header, for the chunk that starts at seqno `start`.
    ///
    /// # Errors
    /// Fails if the file already exists or cannot be written.
    pub fn create(disk: &dyn Disk, directory: &Path, start: u64) -> Result<Self> {
        Self::create_as(disk, directory, ChunkName::open(start))
    }

    /// Creates the file `ledger_<start>.recovery`, for a chunk that starts at seqno `start` during disaster recovery.
    /// The suffix remains when the chunk is completed, until [`ChunkWriter::end_recovery`] or a rename removes it.
    ///
    /// # Errors
    /// Fails in the same cases as [`ChunkWriter::create`].
    pub fn create_in_recovery(disk: &dyn Disk, directory: &Path, start: u64) -> Result<Self> {
        Self::create_as(disk, directory, ChunkName { recovery: true, ..ChunkName::open(start) })
    }

    fn create_as(disk: &dyn Disk, directory: &Path, name: ChunkName) -> Result<Self> {
        let mut file = disk.create_new(&directory.join(name.to_string()))?;
        file.append(&EMPTY_HEADER)?;
        Ok(Self { file, directory: directory.to_owned(), name, positions: Vec::new(), len: CHUNK_HEADER_LEN })
    }

    /// Reopens `ledger_<start>` for appending after the entries at `positions`, which end at offset `len`. The rest of
    /// the file, including any position table, is truncated.
    ///
    /// # Errors
    /// Fails if the file does not exist or cannot be written.
    pub fn resume(disk: &dyn Disk, directory: &Path, start: u64, positions: Vec<u32>, len: u64) -> Result<Self> {
        let name = ChunkName::open(start);
        let mut file = disk.open(&directory.join(name.to_string()))?;
        file.write_at(0, &EMPTY_HEADER)?;
        file.set_len(len)?;
        Ok(Self { file, directory: directory.to_owned(), name, positions, len })
    }

    /// Removes the `.recovery` suffix from the file name, if present. The caller must sync the directory.
    ///
    /// # Errors
    /// Fails if the file cannot be renamed.
    pub fn end_recovery(&mut self, disk: &dyn Disk) -> Result<ChunkName> {
        let name = ChunkName { recovery: false, ..self.name };
        if name != self.name {
            disk.rename(&self.directory.join(self.name.to_string()), &self.directory.join(name.to_string()))?;
            self.name = name;
        }
        Ok(name)
    }

    /// Returns the chunk's current file name.
    pub fn name(&self) -> ChunkName {
        self.name
    }

    /// Returns the seqno of the first entry.
    pub fn start(&self) -> u64 {
        self.name.start
    }

    /// Returns the seqno of the next entry.
    pub fn next_seqno(&self) -> u64 {
        self.name.start + self.positions.len() as u64
    }

    /// Returns the number of bytes written, including the header. Once this reaches the configured chunk size, the
    /// chunk ends at the next signature transaction.
    pub fn len(&self) -> u64 {
        self.len
    }

    /// Returns whether the chunk has no entries yet.
    pub fn is_empty(&self) -> bool {
        self.positions.is_empty()
    }

    /// Appends one or more complete entries in a single write, and returns their offsets.
    ///
    /// # Errors
    /// Fails without writing anything if the entries are malformed or the chunk would exceed 4 GiB. After an I/O error,
    /// the file may contain some of the bytes.
    pub fn append(&mut self, entries: &[u8]) -> Result<&[u32]> {
        let positions = positions(entries, self.len)?;
        self.file.write_at(self.len, entries)?;
        self.len += entries.len() as u64;
        let known = self.positions.len();
        self.positions.extend(positions);
        Ok(self.positions.get(known..).unwrap_or_default())
    }

    /// Makes the appended entries durable, for an orderly shutdown.
    ///
    /// # Errors
    /// Fails if the file cannot be synced.
    pub fn sync(&mut self) -> Result {
        Ok(self.file.sync_all("entries of the open chunk")?)
    }

    /// Completes the chunk, whose last entry must be a signature.
    ///
    /// This writes the position table and stores its offset in the header, syncs the file, renames it to
    /// `ledger_<start>-<end>.committed` (with `.recovery` during a recovery), and syncs the directory.
    ///
    /// # Errors
    /// Fails if the chunk has no entries, or on a file system error.
    pub fn complete(mut self, disk: &dyn Disk) -> Result<ChunkName> {
        if self.is_empty() {
            return Err(LedgerError::differs("number of entries in a complete chunk", "at least one", 0));
        }
        let done =
            ChunkName { recovery: self.name.recovery, ..ChunkName::committed(self.start(), self.next_seqno() - 1) };
        let table: Vec<u8> = self.positions.iter().flat_map(|position| position.to_le_bytes()).collect();
        self.file.write_at(self.len, &table)?;
        self.file.write_at(0, &self.len.to_le_bytes())?;
        // Sync before the rename, so that no crash leaves an incomplete file under a committed name.
        self.file.sync_all("entries and positions of a complete chunk")?;
        disk.rename(&self.directory.join(self.name.to_string()), &self.directory.join(done.to_string()))?;
        disk.sync_dir(&self.directory, "name of a complete chunk")?;
        Ok(done)
    }
}

/// Returns each entry's file offset, given that the first entry starts at offset `at`.
fn positions(entries: &[u8], at: u64) -> Result<Vec<u32>> {
    let mut rest = entries;
    let mut at = at;
    let mut positions = Vec::new();
    while !rest.is_empty() {
        let too_large =
            |_| LedgerError::TooLarge { field: "entry offset in the chunk", value: at, max: u64::from(u32::MAX) };
        positions.push(u32::try_from(at).map_err(too_large)?);
        let (entry, behind) = split_first(rest)?;
        at += entry.len() as u64;
        rest = behind;
    }
    Ok(positions)
}

#[cfg(test)]
mod tests {
    use std::io::Cursor;

    use disk::SimDisk;

    use super::*;
    use crate::chunk::ChunkReader;

    const ENTRIES: [&[u8]; 3] =
        [&[1, 0, 3, 0, 0, 0, 0, 0, 7, 7, 7], &[1, 0, 0, 0, 0, 0, 0, 0], &[1, 0, 1, 0, 0, 0, 0, 0, 9]];

    fn root() -> &'static Path {
        Path::new("/")
    }

    fn write(disk: &SimDisk) -> Result<ChunkName, LedgerError> {
        let mut writer = ChunkWriter::create(disk, root(), 5)?;
        assert_eq!(writer.append(ENTRIES[0])?, [8]);
        assert_eq!(writer.append(&ENTRIES[1..].concat())?, [19, 27]);
        writer.complete(disk)
    }

    fn read(disk: &SimDisk, name: ChunkName) -> Result<Vec<Vec<u8>>, LedgerError> {
        let mut reader = ChunkReader::open(name, Cursor::new(disk.read(&root().join(name.to_string()))?))?;
        let mut entries = Vec::new();
        while let Some(entry) = reader.next_entry()? {
            entries.push(entry.bytes);
        }
        Ok(entries)
    }

    #[test]
    fn written_chunk_round_trips() {
        let disk = SimDisk::new();
        let name = write(&disk).unwrap();
        assert_eq!(name.to_string(), "ledger_5-7.committed");
        assert_eq!(read(&disk, name).unwrap(), ENTRIES);
        assert_eq!(disk.list(root()).unwrap(), ["ledger_5-7.committed"]);
    }

    #[test]
    fn open_chunk_is_truncated_and_resumed() {
        let disk = SimDisk::new();
        let mut writer = ChunkWriter::create(&disk, root(), 5).unwrap();
        writer.append(&ENTRIES.concat()).unwrap();
        writer.append(&[2; 9]).unwrap_err();
        drop(writer);
        let mut file = disk.open(&root().join("ledger_5")).unwrap();
        file.append(&[1, 0, 3, 0]).unwrap();

        let mut reader =
            ChunkReader::open(ChunkName::open(5), Cursor::new(disk.read(&root().join("ledger_5")).unwrap())).unwrap();
        let mut positions = Vec::new();
        let cut = loop {
            match reader.next_entry() {
                Ok(Some(entry)) => positions.push(entry.offset as u32),
                Ok(None) => unreachable!(),
                Err(LedgerError::IncompleteTail { offset, bytes }) => break (offset, bytes),
                Err(error) => panic!("{error}"),
            }
        };
        assert_eq!((cut, reader.offset()), ((36, 4), 36));
        let mut writer = ChunkWriter::resume(&disk, root(), 5, positions, reader.offset()).unwrap();
        assert_eq!(writer.next_seqno(), 8);
        writer.append(ENTRIES[1]).unwrap();
        let name = writer.complete(&disk).unwrap();
        assert_eq!(read(&disk, name).unwrap(), [&ENTRIES[..], &ENTRIES[1..2]].concat());
    }

    #[test]
    fn empty_chunk_cannot_be_completed() {
        let disk = SimDisk::new();
        assert!(ChunkWriter::create(&disk, root(), 1).unwrap().complete(&disk).is_err());
        assert!(ChunkWriter::create(&disk, root(), 1).is_err(), "it exists");
    }

    /// Writes a chunk on a simulated disk that fails after a few operations and then crashes. Syncs with the purpose
    /// `ignored` are skipped. Returns whether the outcome is valid: a committed chunk file must be complete, and must
    /// exist if the write succeeded.
    fn survives(seed: u64, ignored: Option<&'static str>) -> bool {
        let disk = SimDisk::new();
        if let Some(what) = ignored {
            disk.ignore_syncs(what);
        }
        disk.fail_after(seed % 10);
        let written = write(&disk);
        let disk = disk.crash(seed);
        let name = ChunkName::committed(5, 7);
        let exists = disk.exists(&root().join(name.to_string())).unwrap();
        (exists || written.is_err()) && (!exists || read(&disk, name).is_ok_and(|entries| entries == ENTRIES))
    }

    #[test]
    fn committed_chunk_is_complete_after_any_crash() {
        for seed in 0..400 {
            assert!(survives(seed, None), "seed {seed}");
        }
    }

    #[test]
    fn every_sync_is_needed() {
        let disk = SimDisk::new();
        write(&disk).unwrap();
        let syncs = disk.syncs_seen();
        assert_eq!(syncs.len(), 2);
        for what in syncs {
            assert!((0..400).any(|seed| !survives(seed, Some(what))), "no test fails without this sync: {what}");
        }
    }
}
