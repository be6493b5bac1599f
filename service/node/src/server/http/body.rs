use std::{pin::Pin, time::Duration};

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt;
use hyper::body::{Body, Incoming};

use limiter::{Exceeded, Limiter, Permit};

/// Timeout for receiving a request body.
const BODY_TIMEOUT: Duration = Duration::from_secs(60);

/// An error in receiving a request body.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum NoBody {
    /// The body exceeds the limit.
    TooLarge,
    /// The body did not arrive in time.
    Late,
    /// The connection was closed, or the body is malformed.
    Broken,
    /// Other requests hold the memory of the interface.
    NoMemory(Exceeded),
}

impl From<Exceeded> for NoBody {
    fn from(why: Exceeded) -> Self {
        Self::NoMemory(why)
    }
}

/// Reads a body of at most `limit` bytes. The permit stands for its memory until the request is answered.
pub(super) async fn read(mut body: Incoming, limit: u64, memory: &Limiter) -> Result<(Bytes, Option<Permit>), NoBody> {
    if body.is_end_stream() {
        return Ok((Bytes::new(), None));
    }
    // Refuses a body by its `content-length`, before a client with `expect: 100-continue` sends it.
    if body.size_hint().lower() > limit {
        return Err(NoBody::TooLarge);
    }
    tokio::time::timeout(BODY_TIMEOUT, collect(Pin::new(&mut body), limit, memory))
        .await
        .unwrap_or(Err(NoBody::Late))
}

async fn collect(
    mut body: Pin<&mut Incoming>,
    limit: u64,
    memory: &Limiter,
) -> Result<(Bytes, Option<Permit>), NoBody> {
    let mut held = BodyMemory {
        limiter: memory,
        permit: None,
    };
    let Some(first) = next(&mut body).await? else {
        return Ok((Bytes::new(), None));
    };
    if body.is_end_stream() {
        within(first.len(), limit)?;
        held.grow_to(first.len())?;
        return Ok((first, held.permit));
    }
    let mut whole = BytesMut::with_capacity(capacity(&body, first.len()));
    whole.extend_from_slice(&first);
    while let Some(data) = next(&mut body).await? {
        within(whole.len() + data.len(), limit)?;
        held.grow_to(whole.len() + data.len())?;
        whole.extend_from_slice(&data);
    }
    Ok((whole.freeze(), held.permit))
}

/// Returns the next data frame; trailers are skipped.
async fn next(body: &mut Pin<&mut Incoming>) -> Result<Option<Bytes>, NoBody> {
    while let Some(frame) = body.frame().await {
        if let Ok(data) = frame.map_err(|_| NoBody::Broken)?.into_data() {
            return Ok(Some(data));
        }
    }
    Ok(None)
}

fn within(bytes: usize, limit: u64) -> Result<(), NoBody> {
    if u64::try_from(bytes).unwrap_or(u64::MAX) > limit {
        Err(NoBody::TooLarge)
    } else {
        Ok(())
    }
}

/// Returns the announced length, at most what needs no permit.
fn capacity(body: &Pin<&mut Incoming>, first: usize) -> usize {
    first
        + usize::try_from(body.size_hint().lower())
            .unwrap_or(0)
            .min(BodyMemory::STEP)
}

/// Memory of a body, which grows with what has arrived: a client that announces much and sends little holds little.
struct BodyMemory<'a> {
    limiter: &'a Limiter,
    permit: Option<Permit>,
}

impl BodyMemory<'_> {
    /// Bytes by which it grows. The first ones need no permit, so small bodies find their way beside large ones.
    const STEP: usize = 16 << 10;

    fn grow_to(&mut self, bytes: usize) -> Result<(), Exceeded> {
        if bytes <= Self::STEP {
            return Ok(());
        }
        let bytes = u64::try_from(bytes.next_multiple_of(Self::STEP)).unwrap_or(u64::MAX);
        match &mut self.permit {
            Some(permit) => permit.grow_to(bytes),
            None => self.limiter.admit_bytes(bytes).map(|permit| self.permit = Some(permit)),
        }
    }
}

#[cfg(test)]
mod tests {
    use limiter::Limit;

    use super::*;

    #[test]
    fn a_body_holds_memory_for_the_bytes_that_have_arrived() {
        let limiter = Limiter::new(Limit::bytes("bodies", 64 << 10));
        let mut body = BodyMemory {
            limiter: &limiter,
            permit: None,
        };
        body.grow_to(16 << 10).unwrap();
        drop(limiter.admit_bytes(64 << 10).expect("a small body holds none"));
        body.grow_to((16 << 10) + 1).unwrap();
        assert!(limiter.admit_bytes(33 << 10).is_err());
        let other = limiter.admit_bytes(32 << 10).unwrap();
        body.grow_to(32 << 10).unwrap();
        assert!(body.grow_to((32 << 10) + 1).is_err());
        drop(other);
        body.grow_to(64 << 10).unwrap();
    }
}
