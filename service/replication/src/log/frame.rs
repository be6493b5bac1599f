use crypto::{Digest, Zeroizing, hmac_sha256};

use super::record::Reader;
use crate::failpoints::{self, Failpoint};

const MAGIC: [u8; 4] = *b"cgsF";
const TAGGED_LEN: usize = 16;
pub(super) const HEADER_LEN: usize = 56;
const CRC_LEN: usize = 4;
const OVERHEAD: usize = HEADER_LEN + 32 + CRC_LEN;
const ALIGN: usize = 8;

/// The keys that authenticate Raft log frames.
pub(super) struct FrameKeys {
    header: Zeroizing<Digest>,
    frame: Zeroizing<Digest>,
    /// Whether to skip authentication and accept frames written under any key.
    accepts_any: bool,
}

impl FrameKeys {
    pub(super) fn new(mac_key: &[u8; 32]) -> Self {
        Self {
            header: Zeroizing::new(hmac_sha256(mac_key, b"cgs raft log header")),
            frame: Zeroizing::new(hmac_sha256(mac_key, b"cgs raft log frame")),
            accepts_any: false,
        }
    }

    /// Returns keys that accept any frame without authenticating it. Only for reading a log whose key is lost.
    pub(super) fn any() -> Self {
        Self { accepts_any: true, ..Self::new(&[0; 32]) }
    }

    fn tag(&self, tagged: &[u8]) -> [u8; 8] {
        let [a, b, c, d, e, f, g, h, ..] = hmac_sha256(self.header.as_slice(), tagged);
        [a, b, c, d, e, f, g, h]
    }

    fn mac(&self, bytes: &[u8]) -> Digest {
        hmac_sha256(self.frame.as_slice(), bytes)
    }
}

/// A position in the frame chain, given by the last frame's number and MAC.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct ChainPosition {
    pub(super) number: u64,
    pub(super) mac: Digest,
}

impl ChainPosition {
    /// The position before a log's first frame.
    pub(super) const START: Self = Self { number: 0, mac: [0; 32] };
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Frame<'a> {
    /// The chain position that this frame claims to follow.
    pub(super) after: ChainPosition,
    pub(super) body: &'a [u8],
    pub(super) mac: Digest,
    /// Size of the whole frame, in bytes.
    pub(super) len: usize,
}

impl Frame<'_> {
    pub(super) fn chain(&self) -> ChainPosition {
        ChainPosition { number: self.after.number + 1, mac: self.mac }
    }
}

/// Reason why no valid frame starts at an offset.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// The frame is missing or incomplete, possibly because its write was interrupted.
    Incomplete(&'static str),
    /// The frame is complete but fails authentication with these keys.
    Unauthentic,
}

/// Returns the total size of a frame whose body is `body` bytes long.
pub(super) fn frame_len(body: usize) -> usize {
    (OVERHEAD + body).next_multiple_of(ALIGN)
}

/// Returns the total size that a frame's header declares, or `None` if `header` is not the start of a frame.
pub(super) fn declared_len(header: &[u8]) -> Option<usize> {
    let mut reader = Reader(header);
    reader.array().filter(|magic| *magic == MAGIC)?;
    usize::try_from(reader.u32()?).ok()?.checked_add(OVERHEAD)
}

/// Resets the buffer for a new frame and reserves space for the header. The caller then appends the body.
pub(super) fn start(frame: &mut Vec<u8>) {
    frame.clear();
    frame.resize(HEADER_LEN, 0);
}

/// Returns the body size of a frame that has not been sealed yet.
pub(super) fn body_len(frame: &[u8]) -> usize {
    frame.len().saturating_sub(HEADER_LEN)
}

/// Fills in the header, MAC and checksum of the frame that follows `after`, and returns the new chain position. The
/// body must be shorter than 4 GiB.
pub(super) fn seal(keys: &FrameKeys, after: ChainPosition, frame: &mut Vec<u8>) -> ChainPosition {
    let padded = frame_len(body_len(frame)) - OVERHEAD;
    frame.resize(HEADER_LEN + padded, 0);
    let number = after.number + 1;
    let mut tagged = [0; TAGGED_LEN];
    let len = u32::try_from(padded).unwrap_or(u32::MAX);
    fill(&mut tagged, &[&MAGIC, &len.to_le_bytes(), &number.to_le_bytes()]);
    fill(frame, &[&tagged, &keys.tag(&tagged), &after.mac]);
    let mac = keys.mac(frame);
    frame.extend(mac);
    let crc = crc32fast::hash(frame);
    frame.extend(crc.to_le_bytes());
    ChainPosition { number, mac }
}

/// Copies consecutive fields to the start of `out`.
fn fill(out: &mut [u8], fields: &[&[u8]]) {
    let bytes = fields.iter().flat_map(|field| field.iter());
    out.iter_mut().zip(bytes).for_each(|(to, from)| *to = *from);
}

/// Parses and authenticates the frame at the start of `bytes`.
pub(super) fn read<'a>(keys: &FrameKeys, bytes: &'a [u8]) -> Result<Frame<'a>, Fault> {
    let frame = parse_unauthenticated(bytes).map_err(Fault::Incomplete)?;
    if is_authentic(keys, bytes, &frame) || failpoints::active(Failpoint::TornFrameAccepted) {
        Ok(frame)
    } else {
        Err(Fault::Unauthentic)
    }
}

/// Returns whether `bytes` is empty or all zeros. This must be fast, because a segment's preallocated tail can be
/// several megabytes.
pub(crate) fn is_blank(bytes: &[u8]) -> bool {
    const ZEROS: [u8; 4096] = [0; 4096];
    bytes.chunks(ZEROS.len()).all(|chunk| ZEROS.starts_with(chunk))
}

/// Returns the offset of the first authentic frame in `bytes` whose frame number is higher than that of the chain
/// position `after`.
pub(super) fn find(keys: &FrameKeys, bytes: &[u8], after: ChainPosition) -> Option<usize> {
    let is_frame = |bytes: &[u8]| {
        bytes.starts_with(&MAGIC)
            && (keys.accepts_any || has_valid_tag(keys, bytes))
            && parse_unauthenticated(bytes)
                .is_ok_and(|frame| frame.after.number >= after.number && is_authentic(keys, bytes, &frame))
    };
    (0..bytes.len()).step_by(ALIGN).find(|at| bytes.get(*at..).is_some_and(is_frame))
}

fn is_authentic(keys: &FrameKeys, bytes: &[u8], frame: &Frame<'_>) -> bool {
    if keys.accepts_any {
        return true;
    }
    let signed = bytes.get(..HEADER_LEN + frame.body.len()).unwrap_or_default();
    has_valid_tag(keys, bytes) && constant_time_eq(&keys.mac(signed), &frame.mac)
}

fn has_valid_tag(keys: &FrameKeys, bytes: &[u8]) -> bool {
    let mut reader = Reader(bytes);
    match (reader.bytes(TAGGED_LEN), reader.array::<8>()) {
        (Some(head), Some(tag)) => constant_time_eq(&keys.tag(head), &tag),
        _ => false,
    }
}

/// Compares two byte slices in constant time.
fn constant_time_eq(a: &[u8], b: &[u8]) -> bool {
    a.len() == b.len() && a.iter().zip(b).fold(0, |differs, (a, b)| differs | (a ^ b)) == 0
}

/// Parses a frame and performs the checks that do not require a key.
fn parse_unauthenticated(bytes: &[u8]) -> Result<Frame<'_>, &'static str> {
    let mut reader = Reader(bytes);
    if reader.array() != Some(MAGIC) {
        return Err("expected the start of a frame");
    }
    let (frame, crc) = parse_fields(reader).ok_or("the file ends in the middle of a frame")?;
    let checked = bytes.get(..frame.len - CRC_LEN).unwrap_or_default();
    if failpoints::active(Failpoint::TornFrameAccepted) {
        return Ok(frame);
    }
    if crc32fast::hash(checked) != crc || !frame.len.is_multiple_of(ALIGN) {
        return Err("invalid frame checksum");
    }
    Ok(frame)
}

/// Parses the fields after the magic number without validating them. Returns the frame and its stored checksum.
fn parse_fields(mut reader: Reader<'_>) -> Option<(Frame<'_>, u32)> {
    let len = usize::try_from(reader.u32()?).ok()?;
    let number = reader.u64()?;
    let _tag: [u8; 8] = reader.array()?;
    let after = ChainPosition { number: number.saturating_sub(1), mac: reader.array()? };
    let body = reader.bytes(len)?;
    let mac = reader.array()?;
    Some((Frame { after, body, mac, len: OVERHEAD + len }, reader.u32()?))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn keys() -> FrameKeys {
        FrameKeys::new(&[7; 32])
    }

    fn sealed(body: &[u8]) -> Vec<u8> {
        let mut frame = Vec::new();
        start(&mut frame);
        frame.extend(body);
        let after = ChainPosition { number: 41, mac: [9; 32] };
        seal(&keys(), after, &mut frame);
        frame
    }

    #[test]
    fn every_flipped_bit_is_detected() {
        let good = sealed(b"some records of a frame");
        for bit in 0..good.len() * 8 {
            let mut bad = good.clone();
            bad[bit / 8] ^= 1 << (bit % 8);
            assert!(read(&keys(), &bad).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn is_blank_detects_single_set_bit() {
        let mut bytes = vec![0; 2 * 4096 + 5];
        assert!(is_blank(&bytes) && is_blank(&[]));
        for at in [0, 4095, 4096, 8191, 8192, 8196] {
            bytes[at] = 1;
            assert!(!is_blank(&bytes), "{at}");
            bytes[at] = 0;
        }
    }

    #[test]
    fn wrong_key_is_distinguished_from_damage() {
        let bytes = sealed(b"records");
        assert_eq!(read(&FrameKeys::new(&[8; 32]), &bytes), Err(Fault::Unauthentic));
        assert_eq!(find(&FrameKeys::new(&[8; 32]), &bytes, ChainPosition::START), None);
    }

    #[test]
    fn only_a_frame_header_declares_a_length() {
        let bytes = sealed(b"records");
        assert_eq!(declared_len(&bytes[..HEADER_LEN]), Some(bytes.len()));
        for other in [&[0; HEADER_LEN][..], &[], &bytes[..7], &bytes[1..]] {
            assert_eq!(declared_len(other), None);
        }
    }

    #[test]
    fn find_returns_only_newer_frames() {
        let mut bytes = vec![0xee; 64];
        bytes.extend(sealed(b"records")); // number 42
        let after = |number| ChainPosition { number, mac: [0; 32] };
        assert_eq!(find(&keys(), &bytes, after(40)), Some(64));
        assert_eq!(find(&keys(), &bytes, after(41)), Some(64));
        assert_eq!(find(&keys(), &bytes, after(42)), None);
    }

    proptest! {
        #[test]
        fn frame_round_trips(body in prop::collection::vec(any::<u8>(), 0..300), trailing in prop::collection::vec(any::<u8>(), 0..50)) {
            let mut bytes = sealed(&body);
            prop_assert_eq!(bytes.len(), frame_len(body.len()));
            let chain = ChainPosition { number: 42, mac: bytes[bytes.len() - 36..bytes.len() - 4].try_into().unwrap() };
            bytes.extend(trailing);
            let frame = read(&keys(), &bytes).unwrap();
            prop_assert_eq!(frame.chain(), chain);
            prop_assert_eq!(frame.after, ChainPosition { number: 41, mac: [9; 32] });
            prop_assert_eq!(&frame.body[..body.len()], &body[..]);
            prop_assert!(frame.body[body.len()..].iter().all(|byte| *byte == 0));
            prop_assert_eq!(frame.len % 8, 0);
        }

        #[test]
        fn truncated_frame_is_incomplete(body in prop::collection::vec(any::<u8>(), 0..300), keep in any::<prop::sample::Index>()) {
            let bytes = sealed(&body);
            let keep = keep.index(bytes.len() - 1) + 1;
            prop_assert!(matches!(read(&keys(), &bytes[..keep]), Err(Fault::Incomplete(_))));
            let mut zeroed = bytes.clone();
            zeroed[keep..].fill(0);
            if zeroed != bytes {
                prop_assert!(matches!(read(&keys(), &zeroed), Err(Fault::Incomplete(_))));
            }
        }
    }
}
