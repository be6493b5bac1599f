//! Decrypts a result file locally, and sends it to the browser only if it matches the clean room's announcement.

use std::{
    io::{self, Read},
    time::Duration,
};

use agent::Session;
use axum::{
    body::Bytes,
    extract::{Multipart, Path, State, multipart::Field},
};
use client::{CleanRoomResult, ResultState};
use http::StatusCode;
use tasks::{
    jobs::output::is_run,
    results::{OpenError, UnlockedResult, VerifiedResult},
};
use tokio::sync::{Semaphore, SemaphorePermit, mpsc};

use super::size;
use crate::{
    error_page::{Refusal, Result},
    page::download,
    state::Site,
    text::attachment,
    uploads::check_leading_token,
};

/// Maximum size of a file that is decrypted in memory.
pub(super) const MAX_FILE_BYTES: u64 = 256 << 20;
/// Maximum upload size, which allows for an authentication tag per encrypted segment and for the form's other fields.
pub(super) const MAX_UPLOAD_BYTES: usize = (257 << 20) + (64 << 10);
/// Limits the number of files decrypted concurrently.
static DECRYPTION_PERMITS: Semaphore = Semaphore::const_new(2);
const MAX_PERMIT_WAIT: Duration = Duration::from_secs(20);
/// Number of uploaded chunks buffered while waiting for decryption.
const CHUNK_QUEUE_LEN: usize = 4;

/// Decrypts an uploaded result file and serves it as a download.
pub(super) async fn open(
    State(site): State<Site>,
    Path((contract, id)): Path<(String, String)>,
    mut form: Multipart,
) -> Result {
    check_leading_token(&site, &mut form, upload_error).await?;
    let file = form.next_field().await.map_err(|why| upload_error(&why))?;
    let file =
        file.filter(|field| field.name() == Some("file") && field.file_name().is_some_and(|name| !name.is_empty()));
    let file =
        file.ok_or_else(|| Refusal::invalid("The result could not be opened.", "Choose the encrypted file first."))?;
    let _slot = decryption_permit()?;
    let session = site.session().await?;
    let (verified, content) = decrypt(file, unlock(&session, &contract, &id).await?).await?;
    verified.record_review(session.service())?;
    let name = verified.result.name.as_deref().unwrap_or(&id);
    Ok(download("application/octet-stream", attachment(name), content))
}

/// Reserves the memory for decrypting one file.
pub(super) fn decryption_permit() -> Result<SemaphorePermit<'static>> {
    DECRYPTION_PERMITS.try_acquire().map_err(|_| {
        let why = "Too many files are being opened right now. Try again in a moment.";
        Refusal::new(StatusCode::SERVICE_UNAVAILABLE, "The result could not be opened.", why)
    })
}

/// Like [`decryption_permit`], but waits for its turn, because a browser requests a page's images concurrently.
pub(super) async fn wait_for_decryption_permit() -> Result<SemaphorePermit<'static>> {
    match tokio::time::timeout(MAX_PERMIT_WAIT, DECRYPTION_PERMITS.acquire()).await {
        Ok(Ok(permit)) => Ok(permit),
        _ => decryption_permit(),
    }
}

/// Fetches a result's key, and the description that the decrypted content must match.
pub(super) async fn unlock(session: &Session, contract: &str, id: &str) -> Result<UnlockedResult> {
    unlock_found(session, contract, find_unrejected(session, contract, id).await?).await
}

pub(super) async fn find_unrejected(session: &Session, contract: &str, id: &str) -> Result<CleanRoomResult> {
    let result = session.service().result(contract, id).await?;
    if result.state == ResultState::Rejected {
        return Err(Refusal::invalid(
            "The result could not be opened.",
            "A reviewer rejected this result, and its key has been deleted.",
        ));
    }
    Ok(result)
}

/// Like [`unlock`], for a result from [`find_unrejected`].
pub(super) async fn unlock_found(session: &Session, contract: &str, result: CleanRoomResult) -> Result<UnlockedResult> {
    let unlocking = session.signed(|service| async move {
        match UnlockedResult::fetch(&service, contract, &result).await {
            Err(OpenError::Service(why)) => Err(why),
            unlocked => Ok(unlocked.ok()),
        }
    });
    let Some(unlocked) = unlocking.await? else {
        let why = "The file cannot be verified, because the service did not provide the result's description.";
        return Err(Refusal::invalid("The result could not be opened.", why));
    };
    let description = unlocked.description();
    // Decrypting a run's answer shows none of its files, so it must not count as a review.
    if is_run(unlocked.result()) {
        let why = "This result is the output of a job. Open it on the run's page.";
        return Err(Refusal::invalid("The result could not be opened.", why));
    }
    if description.size > MAX_FILE_BYTES {
        let has = size(description.size);
        let most = size(MAX_FILE_BYTES);
        let why = format!(
            "The file is {has}, but the web UI can only open files of up to {most}. Use the command line for \
                 larger files."
        );
        return Err(Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, "The result could not be opened.", why));
    }
    Ok(unlocked)
}

/// Decrypts the file as it is uploaded.
async fn decrypt(mut file: Field<'_>, unlocked: UnlockedResult) -> Result<(VerifiedResult, Bytes)> {
    let (sender, receiver) = mpsc::channel(CHUNK_QUEUE_LEN);
    let wrong_file = wrong_file_error(unlocked.result());
    let decrypting = tokio::task::spawn_blocking(move || {
        let mut content = BoundedBuffer::for_result(&unlocked);
        let part = Bytes::new();
        let verified = unlocked.decrypt(ChunkReader { receiver, part }, &mut content)?;
        Ok::<_, OpenError>((verified, content.bytes))
    });
    // Read the whole upload even if decryption has already failed, because browsers show no response until the upload
    // finishes.
    while let Some(part) = file.chunk().await.map_err(|why| upload_error(&why))? {
        let _ = sender.send(part).await;
    }
    drop(sender);
    let decrypted = decrypting.await.map_err(|why| decryption_task_error(&why))?;
    let (verified, content) = decrypted.map_err(|_| wrong_file)?;
    Ok((verified, content.into()))
}

pub(super) fn wrong_file_error(result: &CleanRoomResult) -> Refusal {
    let name = result.name.as_deref().unwrap_or(&result.id);
    let why = format!(
        "The file is damaged, incomplete or belongs to a different result. Request a new copy of the encrypted file \
         for {name}."
    );
    Refusal::invalid("This file does not match the result that the clean room submitted.", why)
}

fn upload_error(why: &axum::extract::multipart::MultipartError) -> Refusal {
    if why.status() == StatusCode::PAYLOAD_TOO_LARGE {
        let why = format!("The web UI can only open files of up to {}.", size(MAX_FILE_BYTES));
        return Refusal::new(StatusCode::PAYLOAD_TOO_LARGE, "The result could not be opened.", why);
    }
    Refusal::invalid("The result could not be opened.", format!("The upload was incomplete: {}.", why.body_text()))
}

fn decryption_task_error(why: &tokio::task::JoinError) -> Refusal {
    Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, "The result could not be opened.", why.to_string())
}

/// Adapts the channel of uploaded chunks to a blocking reader.
struct ChunkReader {
    receiver: mpsc::Receiver<Bytes>,
    part: Bytes,
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.part.is_empty() {
            match self.receiver.blocking_recv() {
                Some(part) => self.part = part,
                None => return Ok(0),
            }
        }
        let length = self.part.len().min(buffer.len());
        let part = self.part.split_to(length);
        if let Some(start) = buffer.get_mut(..length) {
            start.copy_from_slice(&part);
        }
        Ok(length)
    }
}

/// A buffer that rejects content longer than the announced size.
pub(super) struct BoundedBuffer {
    pub(super) bytes: Vec<u8>,
    most: u64,
}

impl BoundedBuffer {
    pub(super) fn for_result(unlocked: &UnlockedResult) -> Self {
        Self { bytes: Vec::new(), most: unlocked.description().size }
    }
}

impl io::Write for BoundedBuffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if (self.bytes.len() + bytes.len()) as u64 > self.most {
            return Err(io::Error::other("the content is longer than its declared size"));
        }
        self.bytes.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn download_name_cannot_inject_path_or_header() {
        assert_eq!(attachment("a b.csv"), "attachment; filename=\"a b.csv\"; filename*=UTF-8''a%20b%2Ecsv");
        let hostile = attachment("../x\"\r\nset-cookie: a;é\u{202e}");
        assert!(hostile.starts_with("attachment; filename=\".._x___set-cookie_ a___\"; "), "{hostile}");
        assert!(hostile.is_ascii() && !hostile.contains(['\r', '\n', '/']), "{hostile}");
    }

    #[test]
    fn chunk_reader_concatenates_chunks() {
        let (sender, receiver) = mpsc::channel(CHUNK_QUEUE_LEN);
        for part in [&b"ab"[..], b"", b"cde"] {
            sender.try_send(Bytes::copy_from_slice(part)).unwrap();
        }
        drop(sender);
        let mut text = String::new();
        ChunkReader { receiver, part: Bytes::new() }.read_to_string(&mut text).unwrap();
        assert_eq!(text, "abcde");
    }

    #[test]
    fn content_longer_than_announced_is_rejected() {
        let mut content = BoundedBuffer { bytes: Vec::new(), most: 3 };
        io::Write::write_all(&mut content, b"abc").unwrap();
        assert!(io::Write::write_all(&mut content, b"d").is_err());
        assert_eq!(content.bytes, b"abc");
    }
}
