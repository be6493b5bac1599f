//! The route that encrypts a job's private output to its recipient's public key.

use std::{
    io::{self, Write},
    sync::Arc,
};

use axum::{
    Extension, Router,
    body::{Body, BodyDataStream, HttpBody as _},
    http::{StatusCode, header},
    response::IntoResponse as _,
    routing::post,
};
use crypto::age::{Encryptor, Recipient, encrypted_length};
use futures_util::{StreamExt as _, stream::try_unfold};
use limiter::{Limit, Limiter, Permit};
use parking_lot::Mutex;
use serde::Deserialize;

use super::{Params, REQUEST_TIMEOUT, Reply, refuse};
use crate::{CleanRoom, SidecarError};

/// Limit on concurrent encryptions. The limit on requests does not cover a response that is being streamed.
const ENCRYPTIONS: Limit = Limit::slots("encryptions", 16);

/// Maximum size of a file in bytes, which is that of the largest output archive.
const MAX_FILE_BYTES: u64 = 1 << 30;

pub(super) fn router() -> Router<CleanRoom> {
    Router::new().route("/encrypt", post(encrypt)).layer(Extension(Arc::new(Limiter::new(ENCRYPTIONS))))
}

#[derive(Deserialize)]
struct EncryptionQuery {
    recipient: String,
}

async fn encrypt(
    Params(query): Params<EncryptionQuery>,
    Extension(limiter): Extension<Arc<Limiter>>,
    body: Body,
) -> Reply {
    // The message must not quote the value, which could be a private key.
    let invalid =
        || SidecarError::input("InvalidInput", "recipient must be an age public key, which starts with age1.");
    let recipient: Recipient = query.recipient.parse().map_err(|_| invalid())?;
    let Some(size) = body.size_hint().exact().filter(|size| *size <= MAX_FILE_BYTES) else {
        let message = format!("A file needs a Content-Length header, and can have at most {MAX_FILE_BYTES} bytes.");
        return Err(SidecarError::input("InvalidInput", message));
    };
    let permit = match limiter.admit() {
        Ok(permit) => permit,
        Err(why) => {
            let message = format!("The file was not encrypted: {why}. Try again.");
            return Ok(refuse(StatusCode::SERVICE_UNAVAILABLE, "TooManyRequests", &message));
        }
    };
    let pending = PendingBytes::default();
    let encryption = Encryption {
        plain: body.into_data_stream(),
        encryptor: Some(Encryptor::new(&[recipient], pending.clone()).map_err(|_| invalid())?),
        pending,
        _permit: permit,
    };
    let headers = [
        (header::CONTENT_TYPE, "application/octet-stream".to_owned()),
        (header::CONTENT_LENGTH, encrypted_length(size).to_string()),
    ];
    Ok((headers, Body::from_stream(try_unfold(encryption, Encryption::next_piece))).into_response())
}

/// Reads the request only as fast as the workload reads the response, so memory use does not depend on the file.
struct Encryption {
    plain: BodyDataStream,
    /// `None` after the final chunk.
    encryptor: Option<Encryptor<PendingBytes>>,
    pending: PendingBytes,
    _permit: Permit,
}

impl Encryption {
    /// An incomplete request is an error, so a truncated file never gets a valid final chunk.
    async fn next_piece(mut self) -> io::Result<Option<(Vec<u8>, Self)>> {
        let Some(mut encryptor) = self.encryptor.take() else {
            return Ok(None);
        };
        if let Some(piece) = tokio::time::timeout(REQUEST_TIMEOUT, self.plain.next()).await? {
            encryptor.write_all(&piece.map_err(io::Error::other)?)?;
            self.encryptor = Some(encryptor);
        } else {
            encryptor.finish()?;
        }
        Ok(Some((self.pending.take(), self)))
    }
}

/// The ciphertext that has not been sent yet.
#[derive(Clone, Default)]
struct PendingBytes(Arc<Mutex<Vec<u8>>>);

impl PendingBytes {
    fn take(&self) -> Vec<u8> {
        std::mem::take(&mut self.0.lock())
    }
}

impl Write for PendingBytes {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
