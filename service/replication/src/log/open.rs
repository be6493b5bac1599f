use std::{
    collections::VecDeque,
    path::{Path, PathBuf},
    sync::Arc,
};

use disk::Disk;

use super::{
    LogEntry, LogError, LogId, LogOptions, RecoveryReport, Result, SegmentLog, TornFrame,
    frame::{self, ChainPosition, Fault, FrameKeys},
    memory::LogMemory,
    record::{self, Record},
    segment::{self, ActiveSegment, ClosedSegment, PREAMBLE, VERSION, Writer},
    segment_reader::SegmentReader,
};
use crate::failpoints::{self, Failpoint};

/// Reads and verifies all segments without modifying them. Returns `None` if there are no segments.
pub(super) fn read(disk: Arc<dyn Disk>, dir: PathBuf, options: &LogOptions) -> Result<Option<ScannedLog>> {
    let names = if disk.exists(&dir)? { disk.list(&dir)? } else { Vec::new() };
    let numbers: Vec<u64> = names.iter().filter_map(|name| segment::number(name)).collect();
    if numbers.is_empty() {
        return Ok(None);
    }
    let keys = FrameKeys::new(&options.mac_key);
    let replayed = Replay::new(&*disk, &dir, &keys).run(&numbers)?;
    Ok(Some(ScannedLog { disk, dir, keys, segment_bytes: options.segment_bytes, replayed }))
}

/// Entries read from a Raft log whose authentication key is lost.
pub(crate) struct UnauthenticatedLog {
    /// The entries up to the first damage. They are unauthenticated, so anyone could have written them.
    pub(crate) entries: Vec<LogEntry>,
    /// The damage that stopped reading, if any. A torn last frame does not count as damage.
    pub(crate) damage: Option<LogError>,
}

/// Reads a log's entries without its key. Checksums detect accidental damage but not tampering.
pub(super) fn read_unauthenticated(disk: &dyn Disk, dir: &Path) -> Result<UnauthenticatedLog> {
    let names = if disk.exists(dir)? { disk.list(dir)? } else { Vec::new() };
    let numbers: Vec<u64> = names.iter().filter_map(|name| segment::number(name)).collect();
    let keys = FrameKeys::any();
    let mut replay = Replay::new(disk, dir, &keys);
    let damage = match replay.segments(&numbers) {
        Err(LogError::Disk(why)) => return Err(why.into()),
        result => result.err(),
    };
    Ok(UnauthenticatedLog { entries: replay.memory.range(&(..)), damage })
}

pub(super) fn create(disk: Arc<dyn Disk>, dir: PathBuf, options: &LogOptions) -> Result<(LogMemory, Writer)> {
    make_directory(&*disk, &dir)?;
    let memory = LogMemory::default();
    let keys = FrameKeys::new(&options.mac_key);
    let writer = Writer::create(disk, dir, keys, options.segment_bytes, memory.summary())?;
    Ok((memory, writer))
}

/// Creates the log directory if needed. The parent directory is always synced, because a previous process may have been
/// killed between creating and syncing the directory.
fn make_directory(disk: &dyn Disk, dir: &Path) -> Result {
    if !disk.exists(dir)? {
        disk.create_dir(dir)?;
    }
    sync_parent_dir(disk, dir)
}

fn sync_parent_dir(disk: &dyn Disk, dir: &Path) -> Result {
    Ok(disk.sync_dir(disk::parent(dir), "directory of the raft log")?)
}

/// A Raft log that has been read and verified. Its files are not modified until [`ScannedLog::resume`] is called.
pub struct ScannedLog {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    keys: FrameKeys,
    segment_bytes: u64,
    replayed: ReplayOutcome,
}

impl ScannedLog {
    /// Iterates over the unpurged entries.
    pub fn entries(&self) -> impl Iterator<Item = LogEntry> + use<> {
        self.replayed.memory.range(&(..)).into_iter()
    }

    /// Returns the ID of the last entry, purged or not.
    pub fn last_log_id(&self) -> Option<LogId> {
        self.replayed.memory.last()
    }

    /// Returns the ID of the last purged entry.
    pub fn purged(&self) -> Option<LogId> {
        self.replayed.memory.purged()
    }

    /// Returns the torn frame that a crash left at the end, if any. [`ScannedLog::resume`] removes it.
    pub fn torn_frame(&self) -> Option<&TornFrame> {
        self.replayed.torn_frame.as_ref()
    }

    /// Removes any torn frame, makes all entries durable, and opens the log for writing.
    pub fn resume(self) -> Result<(SegmentLog, RecoveryReport)> {
        let Self { disk, dir, keys, segment_bytes, replayed } = self;
        sync_parent_dir(&*disk, &dir)?;
        let (memory, mut writer, cut) = replayed.resume(disk, dir, keys, segment_bytes)?;
        writer.remove_purged(memory.purged().map(|purged| purged.index))?;
        Ok(SegmentLog::new(memory, writer, cut))
    }
}

/// Replays the segments, oldest first.
struct Replay<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    keys: &'a FrameKeys,
    chain: ChainPosition,
    memory: LogMemory,
    segments: Vec<ClosedSegment>,
    /// Offset at which the last segment's valid frames end. A torn frame, if any, starts here.
    end: u64,
    torn_frame: Option<TornFrame>,
    /// Offset and contents of the last segment's final frame, which is rewritten when the log is opened for writing in
    /// case its sync failed. `None` if that frame is the segment header.
    last_frame: Option<(u64, Vec<u8>)>,
}

impl<'a> Replay<'a> {
    fn new(disk: &'a dyn Disk, dir: &'a Path, keys: &'a FrameKeys) -> Self {
        Self {
            disk,
            dir,
            keys,
            chain: ChainPosition::START,
            memory: LogMemory::default(),
            segments: Vec::new(),
            end: 0,
            torn_frame: None,
            last_frame: None,
        }
    }

    fn run(mut self, numbers: &[u64]) -> Result<ReplayOutcome> {
        self.segments(numbers)?;
        let last = numbers.last().copied().unwrap_or(0);
        let Self { chain, memory, segments, end, torn_frame, last_frame, .. } = self;
        Ok(ReplayOutcome { number: last, chain, memory, segments, end, torn_frame, last_frame })
    }

    fn segments(&mut self, numbers: &[u64]) -> Result {
        let (Some(first), Some(last)) = (numbers.first().copied(), numbers.last().copied()) else {
            return Ok(());
        };
        for number in first..=last {
            let path = segment::path(self.dir, number);
            if numbers.binary_search(&number).is_err() {
                return Err(LogError::MissingSegment { file: path, index: self.memory.last_index() });
            }
            let reader = SegmentReader::open(self.disk, path.clone())?;
            self.segments.push(ClosedSegment { path, last: None });
            self.segment(reader, number, number == last)?;
        }
        if let Some((first, last)) = self.memory.missing() {
            let file = self.segments.first().map(|segment| segment.path.clone()).unwrap_or_default();
            return Err(LogError::MissingEntries { file, first, last });
        }
        Ok(())
    }

    fn segment(&mut self, mut here: SegmentReader, number: u64, is_last: bool) -> Result {
        match segment::version(&here.peek(PREAMBLE)?) {
            Some(VERSION) => {}
            Some(version) => {
                return Err(LogError::UnknownVersion { file: here.path, version, known: VERSION });
            }
            None => return Err(self.damaged(&here, "invalid file header")),
        }
        here.at = PREAMBLE as u64;
        self.first_frame(&mut here, number)?;
        self.last_frame = None;
        while self.next_frame(&mut here, is_last)? {}
        self.end = here.at;
        Ok(())
    }

    fn first_frame(&mut self, here: &mut SegmentReader, number: u64) -> Result {
        let is_first = self.segments.len() == 1;
        let bytes = here.peek_frame()?;
        let frame = match frame::read(self.keys, &bytes) {
            Ok(frame) => frame,
            Err(Fault::Unauthentic) if is_first => {
                return Err(LogError::WrongKey { file: here.path.clone(), offset: here.at });
            }
            Err(_) => return Err(self.damaged(here, "the first frame is incomplete")),
        };
        let records = record::decode(frame.body).unwrap_or_default();
        let [Record::Segment { number: written, summary }] = records.as_slice() else {
            return Err(self.damaged(here, "the first frame is not a segment header"));
        };
        if *written != number {
            return Err(self.damaged(here, "the segment was renamed"));
        }
        if is_first {
            self.chain = frame.after;
            self.memory = LogMemory::at_segment(*summary);
        } else if *summary != self.memory.summary() {
            return Err(self.damaged(here, "the segment does not follow the previous segment"));
        }
        self.link(here, &frame)
    }

    /// Reads one frame. Returns `false` at the end of the segment.
    fn next_frame(&mut self, here: &mut SegmentReader, is_last: bool) -> Result<bool> {
        let bytes = here.peek_frame()?;
        let frame = match frame::read(self.keys, &bytes) {
            Ok(frame) => frame,
            Err(Fault::Unauthentic) => return Err(self.damaged(here, "a frame failed authentication")),
            Err(Fault::Incomplete(fault)) => return self.check_segment_end(here, is_last, fault).map(|()| false),
        };
        if is_last
            && failpoints::active(Failpoint::ValidFrameTruncated)
            && here.written_from(here.at + frame.len as u64)? == 0
        {
            self.torn_frame = Some(TornFrame { file: here.path.clone(), offset: here.at, bytes: frame.len as u64 });
            return Ok(false);
        }
        let Some(records) = record::decode(frame.body) else {
            return Err(self.damaged(here, "a frame contains unknown records"));
        };
        for record in records {
            self.memory.check(&record).map_err(|fault| self.damaged(here, fault))?;
            if let Some((newest, older)) = self.segments.split_last_mut() {
                segment::account(older.iter_mut().map(|segment| &mut segment.last), &mut newest.last, &record);
            }
            self.memory.apply(record);
        }
        let offset = here.at;
        self.link(here, &frame)?;
        self.last_frame = Some((offset, bytes));
        Ok(true)
    }

    /// Advances past a frame after checking that it refers to the previous frame's number and MAC.
    fn link(&mut self, here: &mut SegmentReader, frame: &frame::Frame<'_>) -> Result {
        if frame.after != self.chain {
            return Err(self.damaged(here, "frames were removed, repeated or reordered"));
        }
        self.chain = frame.chain();
        here.at += frame.len as u64;
        Ok(())
    }

    /// Checks what follows a segment's last complete frame. Zeros are the normal end of a segment. Other bytes are
    /// accepted as a frame torn by a crash only at the end of the log, and only if no complete frame follows them.
    fn check_segment_end(&mut self, here: &SegmentReader, is_last: bool, fault: &'static str) -> Result {
        let written = here.written_from(here.at)?;
        if written == 0 {
            return Ok(());
        }
        if !is_last || frame::find(self.keys, &here.peek(usize::MAX)?, self.chain).is_some() {
            return Err(self.damaged(here, fault));
        }
        self.torn_frame = Some(TornFrame { file: here.path.clone(), offset: here.at, bytes: written });
        Ok(())
    }

    fn damaged(&self, here: &SegmentReader, fault: &'static str) -> LogError {
        LogError::Damaged { file: here.path.clone(), offset: here.at, index: self.memory.last_index(), fault }
    }
}

/// Result of replaying all segments.
struct ReplayOutcome {
    number: u64,
    chain: ChainPosition,
    memory: LogMemory,
    segments: Vec<ClosedSegment>,
    end: u64,
    torn_frame: Option<TornFrame>,
    last_frame: Option<(u64, Vec<u8>)>,
}

impl ReplayOutcome {
    /// Opens the last segment for writing.
    ///
    /// If the previous process was killed before a sync, its entries may exist only in the page cache, so they are
    /// synced before anything depends on them. If a sync failed in that process, the kernel may have marked the pages
    /// clean, and another sync would not write them. This can only affect the last frame, so that frame is rewritten
    /// first.
    fn resume(
        mut self,
        disk: Arc<dyn Disk>,
        dir: PathBuf,
        keys: FrameKeys,
        segment_bytes: u64,
    ) -> Result<(LogMemory, Writer, Option<TornFrame>)> {
        let last = self.segments.pop();
        let path = segment::path(&dir, self.number);
        let mut file = disk.open(&path)?;
        if let Some(cut) = self.torn_frame.as_ref().filter(|_| !failpoints::active(Failpoint::TornFrameNotErased)) {
            erase(&mut *file, cut)?;
        }
        if let Some((offset, bytes)) = &self.last_frame {
            file.write_at(*offset, bytes)?;
        }
        file.sync_data("reopened segment of the raft log")?;
        disk.sync_dir(&dir, "reopened directory of the raft log")?;
        let size = file.len()?;
        let active = ActiveSegment {
            file,
            path,
            number: self.number,
            offset: self.end,
            size,
            last: last.and_then(|segment| segment.last),
        };
        let writer = Writer {
            disk,
            dir,
            keys,
            segment_bytes,
            chain: self.chain,
            closed: VecDeque::from(self.segments),
            active,
            next: None,
            buffer: Vec::new(),
            poisoned: None,
        };
        Ok((self.memory, writer, self.torn_frame))
    }
}

fn erase(file: &mut dyn disk::DiskFile, torn_frame: &TornFrame) -> Result {
    let zeros = vec![0; usize::try_from(torn_frame.bytes).unwrap_or_default()];
    Ok(file.write_at(torn_frame.offset, &zeros)?)
}
