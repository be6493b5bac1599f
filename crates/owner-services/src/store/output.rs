//! Uploads a job's output from a clean room, one part at a time.

use std::io;

use object_store::{MultipartUpload, ObjectStoreExt as _, PutPayload};

use super::{
    transport::UploadTransport,
    upload::{PART_BYTES, open_object_store},
};
use crate::{Cause, OwnerError, Result, Step};

/// Maximum length of an output's name, in bytes.
const MAX_NAME_BYTES: usize = 255;

/// The content of an output, which arrives as a stream.
pub trait OutputSource: Send {
    /// Returns exactly the next `length` bytes.
    fn read(&mut self, length: usize) -> impl Future<Output = io::Result<Vec<u8>>> + Send;
}

/// Checks that `name` stays within the output folder.
pub(super) fn check_name(name: &str) -> Result<()> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    if (1..=MAX_NAME_BYTES).contains(&name.len()) && name.bytes().all(is_allowed) && !name.starts_with('.') {
        return Ok(());
    }
    Err(OwnerError::invalid(
        format!("{name:?} is not a valid name for an output"),
        "Use only letters, digits, hyphens, underscores and dots.",
    ))
}

/// The object appears only once all of its bytes have arrived.
pub(super) async fn upload(transport: &UploadTransport, size: u64, source: &mut impl OutputSource) -> Result<()> {
    let (objects, path) = open_object_store(transport)?;
    let failed = |why| transport.explain(&why);
    if size <= PART_BYTES {
        let content = read_part(source, size).await?;
        return objects.put(&path, content).await.map(drop).map_err(failed);
    }
    let mut upload = objects.put_multipart(&path).await.map_err(failed)?;
    let outcome = upload_parts(upload.as_mut(), transport, size, source).await;
    if outcome.is_err() {
        // S3 charges for the parts of an unfinished upload. The first error is the one worth reporting.
        let _ = upload.abort().await;
    }
    outcome
}

async fn upload_parts(
    upload: &mut dyn MultipartUpload,
    transport: &UploadTransport,
    size: u64,
    source: &mut impl OutputSource,
) -> Result<()> {
    let failed = |why| transport.explain(&why);
    let mut unread = size;
    while unread > 0 {
        let length = PART_BYTES.min(unread);
        let part = read_part(source, length).await?;
        upload.put_part(part).await.map_err(failed)?;
        unread -= length;
    }
    upload.complete().await.map(drop).map_err(failed)
}

async fn read_part(source: &mut impl OutputSource, length: u64) -> Result<PutPayload> {
    let part = source.read(usize::try_from(length).unwrap_or(usize::MAX)).await;
    part.map(Into::into).map_err(|why| {
        let detail = format!("the output cannot be read: {why}");
        OwnerError::new(Step::Upload, Cause::Invalid, detail, "Send the whole output again.")
    })
}
