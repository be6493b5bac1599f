//! Decrypts result files chunk by chunk for the member's programs. The plaintext is only returned in responses, and is
//! never written to disk.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use client::Service;
use crypto::{Zeroizing, streaming_aead::Decryption};
use parking_lot::Mutex;
use tasks::results::UnlockedResult;

use crate::reply::Failure;

/// Maximum number of result files open at the same time. Each holds one chunk in memory.
const MAX_OPENINGS: usize = 32;

/// Time without a new chunk after which an open file is closed.
const IDLE_TIMEOUT: Duration = Duration::from_secs(600);

/// The result files that are being decrypted, keyed by opening ID.
#[derive(Debug, Default)]
pub(crate) struct Openings(Mutex<BTreeMap<String, OpenFile>>);

/// Decryption state of one result file.
#[derive(derive_more::Debug)]
#[debug("OpenFile {{ unlocked: {unlocked:?}, next: {next}, .. }}")]
pub(crate) struct OpenFile {
    service: Arc<Service>,
    unlocked: UnlockedResult,
    /// The streaming decryptor, or `None` once the last chunk has arrived.
    decryption: Option<Decryption>,
    /// Index of the next expected chunk.
    next: u64,
    /// The previous decrypted chunk, retained for a retry in case its response was lost.
    latest: Zeroizing<Vec<u8>>,
    used: Instant,
}

impl Openings {
    /// Closes idle files and discards their keys.
    pub(crate) fn forget_idle(&self) {
        self.0.lock().retain(|_, file| file.used.elapsed() < IDLE_TIMEOUT);
    }

    /// Checks that another file can be opened.
    ///
    /// # Errors
    /// Returns 503 `TooManyRequests` if too many files are already open.
    pub(crate) fn check_capacity(&self) -> Result<(), Failure> {
        self.forget_idle();
        if self.0.lock().len() < MAX_OPENINGS {
            return Ok(());
        }
        let message = format!(
            "The result could not be opened, because {MAX_OPENINGS} result files are already being read. Try again \
             shortly."
        );
        Err(Failure::new(503, "TooManyRequests", message).retry_after(1))
    }

    /// Registers an open file and returns its unguessable ID.
    ///
    /// # Errors
    /// Fails if [`Self::check_capacity`] does. Returns 500 if the random number generator fails.
    pub(crate) fn add(&self, file: OpenFile) -> Result<String, Failure> {
        self.check_capacity()?;
        let id = crate::random_id::<16>()?;
        self.0.lock().insert(id.clone(), file);
        Ok(id)
    }

    /// Decrypts one chunk. The last chunk is returned only if the whole file matches what the clean room submitted.
    ///
    /// # Errors
    /// Returns 404 `OpeningNotFound` if the file is not open. Returns 400 `ResultFileInvalid` and closes the file if
    /// the data is invalid.
    pub(crate) fn decrypt(
        &self,
        id: &str,
        number: u64,
        piece: Vec<u8>,
        is_last: bool,
    ) -> Result<Zeroizing<Vec<u8>>, Failure> {
        // Take the file out of the map, so that other files can be decrypted concurrently.
        let mut file = self.0.lock().remove(id).ok_or_else(not_open)?;
        let content = file.decrypt(number, Zeroizing::new(piece), is_last)?;
        file.used = Instant::now();
        self.0.lock().insert(id.to_owned(), file);
        Ok(content)
    }

    /// Closes a file that has been read or abandoned.
    pub(crate) fn close(&self, id: &str) {
        self.0.lock().remove(id);
    }
}

impl OpenFile {
    pub(crate) fn new(service: Arc<Service>, unlocked: UnlockedResult) -> Self {
        Self {
            service,
            decryption: Some(unlocked.start()),
            unlocked,
            next: 0,
            latest: Zeroizing::default(),
            used: Instant::now(),
        }
    }

    fn decrypt(
        &mut self,
        number: u64,
        piece: Zeroizing<Vec<u8>>,
        is_last: bool,
    ) -> Result<Zeroizing<Vec<u8>>, Failure> {
        if number.checked_add(1) == Some(self.next) {
            return Ok(self.latest.clone());
        }
        let decryption = self.decryption.as_mut().filter(|_| number == self.next);
        let content = decryption.ok_or_else(not_open)?.open(piece, is_last);
        let content = content.map_err(|_| self.mismatch_error())?;
        if is_last {
            self.finish()?;
        }
        self.next += 1;
        self.latest.clone_from(&content);
        Ok(content)
    }

    /// Verifies the whole file against the result that the clean room submitted, and records that the member has read
    /// it.
    fn finish(&mut self) -> Result<(), Failure> {
        match self.decryption.take().map(|decryption| self.unlocked.finish(decryption)) {
            Some(Ok(verified)) => Ok(verified.record_review(&self.service)?),
            _ => Err(self.mismatch_error()),
        }
    }

    fn mismatch_error(&self) -> Failure {
        let name = &self.unlocked.description().name;
        let message = format!(
            "This file is damaged, incomplete or not the one that the clean room submitted as {name:?}. Discard any \
             data that you read from it, and download the file again."
        );
        Failure::invalid("ResultFileInvalid", message)
    }
}

fn not_open() -> Failure {
    let message =
        "The agent is no longer reading this file, or its pieces arrived out of order. Open the result again.";
    Failure::new(404, "OpeningNotFound", message)
}

#[cfg(test)]
mod tests {
    use crypto::{
        Curve, SigningKey,
        issue::{Validity, self_signed},
        sha256_hex,
        streaming_aead::{PIECE, encrypt},
    };
    use serde_json::json;

    use super::*;

    const KEY: [u8; 32] = [7; 32];

    /// Encrypts `content` and opens it as a result whose description commits to `announced`. Returns the encrypted
    /// chunks, the open files and the opening ID.
    fn opened(content: &[u8], announced: &[u8]) -> (Vec<Vec<u8>>, Openings, String) {
        let key = SigningKey::generate(Curve::P256).unwrap();
        let validity = Validity { from: client::now(), days: 1 };
        let certificate = self_signed(&key, "service", &[], validity).unwrap();
        let connection = client::Connection::new("https://service.example", certificate, None).unwrap();
        let service = Arc::new(Service::without_pin(connection));
        let listed = json!({"id": "r", "state": "Pending", "commitment": "ab", "needs": 1, "approvals": []});
        let mut result: client::CleanRoomResult = serde_json::from_value(listed).unwrap();
        let digest = sha256_hex(announced);
        let about = json!({"name": "weights", "digest": digest, "size": announced.len(), "summary": ""});
        result.description = serde_json::from_value(about).unwrap();
        let mut sealed = Vec::new();
        encrypt(&KEY, content, &mut sealed).unwrap();
        let openings = Openings::default();
        let id = openings
            .add(OpenFile::new(service, UnlockedResult::new("trial", result, Zeroizing::new(KEY)).unwrap()))
            .unwrap();
        (sealed.chunks(PIECE).map(<[u8]>::to_vec).collect(), openings, id)
    }

    fn code(answer: Result<Zeroizing<Vec<u8>>, Failure>) -> String {
        answer.unwrap_err().code().unwrap()
    }

    #[test]
    fn file_decrypts_in_chunks_and_latest_chunk_can_be_retried() {
        let content = vec![1; PIECE + 10];
        let (pieces, openings, id) = opened(&content, &content);
        let ask = |number: usize| openings.decrypt(&id, number as u64, pieces[number].clone(), number == 1);
        let first = ask(0).unwrap();
        assert_eq!(ask(0).unwrap(), first);
        let last = ask(1).unwrap();
        assert_eq!(ask(1).unwrap(), last);
        assert_eq!([&first[..], &last].concat(), content);
        openings.close(&id);
        assert_eq!(code(ask(1)), "OpeningNotFound");
    }

    #[test]
    fn last_chunk_fails_if_file_does_not_match_result() {
        let (pieces, openings, id) = opened(&vec![1; PIECE + 10], b"another");
        assert!(openings.decrypt(&id, 0, pieces[0].clone(), false).is_ok());
        assert_eq!(code(openings.decrypt(&id, 1, pieces[1].clone(), true)), "ResultFileInvalid");
        assert_eq!(code(openings.decrypt(&id, 1, pieces[1].clone(), true)), "OpeningNotFound");
    }

    #[test]
    fn open_files_are_bounded_and_idle_files_expire() {
        let (_, openings, id) = opened(b"", b"");
        let file = |openings: &Openings| openings.0.lock().remove(&id).unwrap();
        let open = file(&openings);
        for number in 0..MAX_OPENINGS {
            let copy = OpenFile::new(open.service.clone(), open.unlocked.clone());
            openings.0.lock().insert(number.to_string(), copy);
        }
        assert_eq!(openings.add(open).unwrap_err().status(), 503);
        openings.0.lock().values_mut().for_each(|file| {
            file.used = Instant::now().checked_sub(IDLE_TIMEOUT).unwrap();
        });
        openings.forget_idle();
        assert!(openings.0.lock().is_empty());
    }
}
