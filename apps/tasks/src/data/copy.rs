//! Copies data in chunks and reports progress. Errors include the file name, and a signal interrupts the copy.

use std::{
    io::{self, Read, Write},
    path::{Path, PathBuf},
};

use crypto::{Zeroizing, age::AgeError};

use crate::{
    error::{Result, TaskError},
    new_file::InterruptibleWork,
    progress::ProgressLine,
};

const CHUNK_BYTES: usize = 256 << 10;

/// The source or destination of a copy: a file or a standard stream.
#[derive(Debug, Clone, derive_more::Display)]
pub enum IoLocation {
    Stream(&'static str),
    #[display("{}", _0.display())]
    File(PathBuf),
}

impl IoLocation {
    /// Interprets a path argument, where `-` means the standard stream called `stream`.
    pub fn from_path(path: &Path, stream: &'static str) -> Self {
        if path == Path::new("-") { Self::Stream(stream) } else { Self::File(path.to_owned()) }
    }

    /// Returns a function that converts an I/O error at this location into a CLI error.
    pub fn error_mapper(&self) -> impl Fn(io::Error) -> TaskError {
        move |why| match self {
            // A broken pipe only means that the process reading the output has stopped. Keep it as a plain I/O error,
            // which the command does not report as a failure.
            Self::Stream(_) if why.kind() == io::ErrorKind::BrokenPipe => TaskError::Io(why),
            _ => match why.get_ref().and_then(|inner| inner.downcast_ref::<AgeError>()) {
                Some(fault) => TaskError::NotAsExpected(format!("{self} cannot be decrypted: {fault}")),
                None => TaskError::file(self.to_string())(why),
            },
        }
    }
}

/// Tracks and displays how many of the expected bytes have been copied.
pub struct Progress<'a> {
    pub work: &'a InterruptibleWork,
    total: u64,
    done: u64,
    line: ProgressLine,
    buffer: Zeroizing<Vec<u8>>,
}

impl<'a> Progress<'a> {
    /// Starts tracking progress. Nothing is displayed if `total` is unknown, as for a stream.
    pub fn new(total: Option<u64>, work: &'a InterruptibleWork) -> Self {
        let total = total.unwrap_or(u64::MAX);
        Self {
            work,
            total,
            done: 0,
            line: ProgressLine::for_bytes(total),
            buffer: Zeroizing::new(vec![0; CHUNK_BYTES]),
        }
    }

    /// Copies a source to its end, and returns the number of bytes copied.
    pub fn copy(
        &mut self,
        (source, from): (&mut impl Read, &IoLocation),
        (target, to): (&mut impl Write, &IoLocation),
    ) -> Result<u64> {
        let start = self.done;
        loop {
            let read = match source.read(&mut self.buffer) {
                Err(why) if why.kind() == io::ErrorKind::Interrupted => continue,
                read => read.map_err(from.error_mapper())?,
            };
            if read == 0 {
                return Ok(self.done - start);
            }
            target.write_all(self.buffer.get(..read).unwrap_or_default()).map_err(to.error_mapper())?;
            self.add(read)?;
        }
    }

    /// Adds to the byte count and updates the progress line. Fails if the command has been interrupted.
    pub fn add(&mut self, bytes: usize) -> Result {
        self.work.check()?;
        self.done += bytes as u64;
        if self.total < u64::MAX {
            self.line.show_bytes(self.done);
        }
        Ok(())
    }

    /// Like [`Self::add`], for a reader that reports its own progress.
    pub fn add_or_stop(&mut self, bytes: usize) -> io::Result<()> {
        self.add(bytes).map_err(|_| io::Error::other("the command was interrupted"))
    }

    /// Clears the progress line.
    pub fn end(self) {
        self.line.end();
    }
}
