//! Exports the full audit timeline as JSON Lines. The report omits entries for a long ledger, but auditors need to
//! sample from all of them.

use std::{
    fs::{File, Permissions},
    io::{self, BufWriter, Write as _},
    os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _},
    path::Path,
};

use text_diff::visible_in_json;

use crate::report::{Contradiction, Signature, TimelineEntry};

/// Writes timeline entries to a JSON Lines file once a signature covers them.
#[derive(Debug)]
pub(crate) struct TimelineExport {
    file: BufWriter<File>,
    /// Entries since the last signature, not yet written.
    pending: Vec<TimelineEntry>,
    /// The first write error, which `finish` returns.
    failure: Option<io::Error>,
}

impl TimelineExport {
    /// Creates the output file, which only its owner can read, replacing any existing file.
    pub(crate) fn create(path: &Path) -> io::Result<Self> {
        let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
        if file.metadata()?.is_file() {
            // An existing file has kept its mode. Removable disks and network shares can lack permissions.
            let _ = file.set_permissions(Permissions::from_mode(0o600));
        }
        Ok(Self { file: BufWriter::new(file), pending: Vec::new(), failure: None })
    }

    pub(crate) fn push(&mut self, entry: &TimelineEntry) {
        self.pending.push(entry.clone());
    }

    /// Attaches a contradiction to its transaction's timeline entry, creating the entry if needed.
    pub(crate) fn contradict(&mut self, contradiction: &Contradiction) {
        let seqno = contradiction.seqno.unwrap_or_default();
        if !self.pending.iter().any(|entry| entry.seqno == seqno) {
            self.pending.push(TimelineEntry::from_contradiction(contradiction));
        }
        let entry = self.pending.iter_mut().find(|entry| entry.seqno == seqno);
        entry.into_iter().for_each(|entry| entry.contradictions.push(contradiction.clone()));
    }

    /// Writes the pending entries, marked as covered by `signature`. Pass `None` for entries that no signature covers.
    pub(crate) fn write_pending(&mut self, signature: Option<&Signature>) {
        for mut entry in std::mem::take(&mut self.pending) {
            entry.time = signature.and_then(|signature| signature.time.clone());
            let good = signature.filter(|signature| signature.good);
            entry.covered_by = good.map(|signature| signature.transaction.clone());
            let written = to_json_line(&entry).and_then(|line| writeln!(self.file, "{line}"));
            if let Err(why) = written {
                self.failure.get_or_insert(why);
            }
        }
    }

    /// Writes any remaining entries and flushes the file.
    ///
    /// # Errors
    /// Returns the first write error since the file was created.
    pub(crate) fn finish(mut self) -> io::Result<()> {
        self.write_pending(None);
        match self.failure {
            Some(why) => Err(why),
            None => self.file.flush(),
        }
    }
}

fn to_json_line(entry: &TimelineEntry) -> io::Result<String> {
    let json = serde_json::to_string(entry)?;
    Ok(visible_in_json(&json).into_owned())
}
