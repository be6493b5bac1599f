//! The message protocol on the pipes between the service and a script host.
//!
//! Each frame is a four-byte big-endian length followed by that many bytes of JSON. A host sends [`FromHost::Hello`] at
//! startup. The service then sends the only module that this process will run ([`ToHost::Module`]), followed by calls
//! ([`ToHost::Run`]). During a call, the service responds to each [`FromHost::Ask`] with one of the other [`ToHost`]
//! variants, until the host sends [`FromHost::Done`] or [`FromHost::Failed`].

use std::io::{self, Read, Write};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use serde::{Deserialize, Deserializer, Serialize, Serializer, de::DeserializeOwned};

use crate::{Call, CertificateRequest, Effect, limits};

/// Protocol version. Both sides normally run the same binary, so a mismatch means that the script host is from a
/// different build.
pub(crate) const PROTOCOL: u32 = 4;

#[derive(Serialize, Deserialize)]
pub(crate) enum ToHost {
    /// The module source for all subsequent calls.
    Module(String),
    /// A call, without its module source.
    Run {
        call: Box<Call>,
        time_ms: u64,
        /// Prefetched responses to the requests that the call is likely to make.
        known: Vec<(HostRequest, ToHost)>,
    },
    Value(Option<Blob>),
    Entries {
        items: Vec<(Blob, Blob)>,
        more: bool,
    },
    Written(Option<u64>),
    /// A PEM certificate, or the reason why the request was rejected.
    Certificate(Result<String, String>),
    /// The call has exceeded its limit on table bytes read.
    TooMuch,
}

impl ToHost {
    /// Returns the size of the table data in a response, in bytes.
    pub(crate) fn table_bytes(&self) -> usize {
        match self {
            Self::Value(value) => value.as_ref().map_or(0, |value| value.0.len()),
            Self::Entries { items, .. } => items.iter().map(|(key, value)| key.0.len() + value.0.len()).sum(),
            _ => 0,
        }
    }
}

/// A borrowed form of [`ToHost::Run`], which lets the service serialise a call without cloning it.
#[derive(Serialize)]
pub(crate) enum CallToHost<'a> {
    Run { call: &'a Call, time_ms: u64, known: &'a [(&'a HostRequest, ToHost)] },
}

#[derive(Serialize, Deserialize)]
pub(crate) enum FromHost {
    Hello { protocol: u32 },
    Ask(HostRequest),
    Done(CallOutput),
    Failed(Failure),
}

#[derive(PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename = "Question")]
pub(crate) enum HostRequest {
    Get { table: String, key: Blob },
    Entries { table: String },
    Written { table: String, key: Blob },
    Certificate(CertificateRequest),
}

#[derive(Serialize, Deserialize)]
#[serde(rename = "Finished")]
pub(crate) struct CallOutput {
    pub(crate) value: serde_json::Value,
    pub(crate) writes: Vec<(String, Blob, Option<Blob>)>,
    pub(crate) effects: Vec<Effect>,
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) enum Failure {
    Threw { reason: String, trace: Option<String> },
    TimeLimit,
    MemoryLimit,
    Compile { reason: String },
    MissingExport { name: String },
}

impl Failure {
    pub(crate) fn threw(reason: impl Into<String>) -> Self {
        Self::Threw { reason: reason.into(), trace: None }
    }
}

/// Bytes, encoded as base64 in a frame.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Blob(pub(crate) Vec<u8>);

impl Serialize for Blob {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&BASE64_STANDARD.encode(&self.0))
    }
}

impl<'de> Deserialize<'de> for Blob {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = <std::borrow::Cow<'_, str>>::deserialize(deserializer)?;
        BASE64_STANDARD.decode(text.as_bytes()).map(Self).map_err(serde::de::Error::custom)
    }
}

pub(crate) fn send(pipe: &mut impl Write, message: &impl Serialize) -> io::Result<()> {
    let mut frame = vec![0; 4];
    serde_json::to_writer(&mut frame, message)?;
    let length = frame.len().saturating_sub(4);
    if length > limits::MAX_FRAME_BYTES {
        return Err(too_long(length));
    }
    let prefix = u32::try_from(length).map_err(|_| too_long(length))?.to_be_bytes();
    if let Some(head) = frame.get_mut(..4) {
        head.copy_from_slice(&prefix);
    }
    pipe.write_all(&frame)?;
    pipe.flush()
}

/// Reads one frame. Fails with `UnexpectedEof` if the pipe is closed.
pub(crate) fn receive<T: DeserializeOwned>(pipe: &mut impl Read) -> io::Result<T> {
    let mut prefix = [0; 4];
    pipe.read_exact(&mut prefix)?;
    let length = u32::from_be_bytes(prefix) as usize;
    if length > limits::MAX_FRAME_BYTES {
        return Err(too_long(length));
    }
    let mut frame = Vec::new();
    pipe.take(length as u64).read_to_end(&mut frame)?;
    if frame.len() != length {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(serde_json::from_slice(&frame)?)
}

fn too_long(length: usize) -> io::Error {
    let limit = limits::MAX_FRAME_BYTES;
    io::Error::new(io::ErrorKind::InvalidData, format!("a frame of {length} bytes exceeds the limit of {limit} bytes"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn frames_round_trip(key: Vec<u8>, table: String) {
            let mut pipe = Vec::new();
            send(&mut pipe, &FromHost::Ask(HostRequest::Get { table: table.clone(), key: Blob(key.clone()) })).unwrap();
            let back = receive(&mut pipe.as_slice()).unwrap();
            let FromHost::Ask(HostRequest::Get { table: t, key: k }) = back else { panic!("another variant") };
            prop_assert_eq!((t, k.0), (table, key));
        }

        #[test]
        fn truncated_frame_is_unexpected_eof(cut in 0_usize..10) {
            let mut pipe = Vec::new();
            send(&mut pipe, &FromHost::Hello { protocol: 1 }).unwrap();
            pipe.truncate(cut);
            let error = receive::<FromHost>(&mut pipe.as_slice()).err().unwrap();
            prop_assert_eq!(error.kind(), io::ErrorKind::UnexpectedEof);
        }
    }

    #[test]
    fn oversized_frame_is_rejected_before_reading() {
        let error = receive::<FromHost>(&mut [0xff; 8].as_slice()).err().unwrap();
        assert_eq!(error.to_string(), "a frame of 4294967295 bytes exceeds the limit of 25165824 bytes");
    }
}
