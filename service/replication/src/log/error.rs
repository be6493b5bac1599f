use std::path::PathBuf;

use disk::DiskError;

pub(crate) type Result<T = (), E = LogError> = std::result::Result<T, E>;

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LogError {
    /// A file system operation failed.
    #[error("Raft log: {0}")]
    Disk(#[from] DiskError),
    /// Data that was already durable has been damaged.
    #[error(
        "{} is damaged at byte {offset}, after {}: {fault}. Nothing was changed. Check the disk, then restore the \
         ledger and state directories from the same backup",
        file.display(), describe_position(*index)
    )]
    Damaged {
        /// The segment file.
        file: PathBuf,
        /// Offset of the damage in the file, in bytes.
        offset: u64,
        /// Index of the last log entry before the damage.
        index: Option<u64>,
        /// Description of the damage, such as "frames were removed, repeated or reordered".
        fault: &'static str,
    },
    /// The first frame is complete, but was authenticated with a different key.
    #[error(
        "{} (byte {offset}) was authenticated with a different key. Either the file belongs to another node, or this \
         node's keys were replaced. Nothing was changed. Restore the ledger and state directories from the same \
         backup",
        file.display()
    )]
    WrongKey {
        /// The segment file.
        file: PathBuf,
        /// Byte offset of the segment's first frame.
        offset: u64,
    },
    /// The segment has an unsupported format version.
    #[error(
        "{} uses Raft log format version {version}, but this cgs version supports format version {known}. Nothing \
         was changed. Start the node with the cgs version that wrote the file",
        file.display()
    )]
    UnknownVersion {
        /// The segment file.
        file: PathBuf,
        /// The segment's format version.
        version: u32,
        /// The format version that this build supports.
        known: u32,
    },
    /// A segment file is missing.
    #[error(
        "{} is missing after {}, but a later segment exists. Nothing was changed. Restore the missing file. If it is \
         lost, restore the ledger and state directories from the same backup",
        file.display(), describe_position(*index)
    )]
    MissingSegment {
        /// The missing segment file.
        file: PathBuf,
        /// Index of the last log entry before the missing segment.
        index: Option<u64>,
    },
    /// The oldest segments are missing although their entries have not been purged.
    #[error(
        "log entries {first} to {last} are missing because the segment files before {} were removed. Nothing was \
         changed. Restore those files. If they are lost, restore the ledger and state directories from the same \
         backup",
        file.display()
    )]
    MissingEntries {
        /// The first existing segment file.
        file: PathBuf,
        /// Index of the first missing entry.
        first: u64,
        /// Index of the last missing entry.
        last: u64,
    },
    /// An appended entry's index does not directly follow the previous entry's index.
    #[error("internal error: got log entry {found}, but expected entry {expected}. Nothing was written")]
    IndexGap {
        /// The expected index.
        expected: u64,
        /// The index of the appended entry.
        found: u64,
    },
    /// A truncation would remove purged entries, which are committed.
    #[error("cannot truncate the log at entry {since}: entries up to {purged} are already committed and purged")]
    TruncatesPurged {
        /// First index to truncate.
        since: u64,
        /// Last purged index.
        purged: u64,
    },
    /// A frame exceeds the maximum size.
    #[error("a log frame of {bytes} bytes exceeds the limit of {limit} bytes")]
    FrameTooLong {
        /// Total size of the frame's records.
        bytes: usize,
        /// Maximum frame size in bytes.
        limit: usize,
    },
    /// A membership cannot be encoded as JSON.
    #[error("cannot encode the membership in log entry {index}: {reason}")]
    Membership {
        /// Index of the entry.
        index: u64,
        reason: String,
    },
    /// The log is unusable because a previous write or sync failed.
    #[error(
        "cannot write to the Raft log after a previous failure, so the process must stop. The first failure was: \
         {first}"
    )]
    Poisoned {
        /// The error message from the first failure.
        first: String,
    },
}

fn describe_position(index: Option<u64>) -> String {
    index.map_or_else(|| "the start of the log".to_owned(), |index| format!("log entry {index}"))
}

impl LogError {
    pub(super) fn panicked() -> Self {
        Self::Poisoned { first: "the thread that writes the Raft log panicked".into() }
    }
}
