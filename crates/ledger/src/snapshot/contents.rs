//! Serialises and encrypts the key-value state as a snapshot.

use std::{fmt, io::Write};

use crypto::{AesKey, Digest, Hasher};
use kv::{State, TxId};

use super::{
    layout::{BlockWriter, MapRecord},
    restored::frontier,
    views::ViewHistory,
};
use crate::{
    LedgerError, Result,
    entry::{EntryType, HEADER_LEN, Header, snapshot_iv},
    secrets::LedgerSecrets,
};

/// Number of bytes between the header and the public domain: GCM tag, IV and public domain length.
const PREFIX_LEN: u64 = 16 + 12 + 8;

/// Size in bytes of the public domain's fields before the view history: entry type, seqno, max conflict version, leaf
/// length, leaf and view history length.
const FIXED_FIELDS_LEN: u64 = 1 + 8 + 8 + 8 + 32 + 8;

/// The contents of a snapshot.
#[derive(Clone, Copy)]
pub struct Contents<'a> {
    /// The state to snapshot. Its last transaction must be a signature transaction.
    pub state: &'a State,
    /// Merkle leaf of the last transaction in `state`.
    pub leaf: Digest,
    /// The first transaction of each view, oldest first. The list may include empty views, and views later than the
    /// state's view.
    pub view_history: &'a [TxId],
}

impl fmt::Debug for Contents<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Contents").field("state", &self.state.tx_id()).finish_non_exhaustive()
    }
}

impl<'a> Contents<'a> {
    /// Runs the first of the snapshot's two serialisation passes, which computes the lengths and GCM tag for the
    /// header. [`Sealed::write`] runs the second. This pass writes nothing and holds only one block in memory at a
    /// time.
    ///
    /// # Errors
    /// Fails if the state does not end with a signature transaction, does not match the view history, has no ledger
    /// secret, or is too large for the file format.
    pub fn seal(self, secrets: &LedgerSecrets) -> Result<Sealed<'a>> {
        let tx_id = self.state.tx_id();
        frontier(self.state, self.leaf)?;
        let views = ViewHistory::up_to(tx_id, self.view_history)?;
        check_views(self.state, &views)?;
        let maps: Vec<_> = self.state.maps().map(|(name, map)| MapRecord::new(name, map)).collect();
        let len = |public| maps.iter().filter(|map| map.is_public() == public).map(MapRecord::len).sum::<u64>();
        let public_len = FIXED_FIELDS_LEN + 8 * views.starts().count() as u64 + len(true);
        let size = PREFIX_LEN + public_len + len(false);
        Header { flags: 0, size }.to_bytes()?;
        let mut sealed = Sealed {
            seqno: tx_id.seqno,
            leaf: self.leaf,
            views,
            maps,
            key: secrets.require(tx_id.seqno)?.key().clone(),
            public_len,
            size,
            tag: [0; 16],
        };
        sealed.tag = sealed.stream_domains(&mut |_| Ok(()))?;
        Ok(sealed)
    }
}

/// Checks that every transaction ID in the state agrees with the view history. A snapshot stores only seqnos, so
/// readers derive the views from that history.
fn check_views(state: &State, views: &ViewHistory) -> Result {
    let check = |tx_id: TxId| match views.tx_id_at(tx_id.seqno)? {
        expected if expected == tx_id => Ok(()),
        expected => Err(LedgerError::differs("transaction in the state", expected, tx_id)),
    };
    state.maps().try_for_each(|(_, map)| {
        check(map.changed())?;
        map.iter().try_for_each(|(_, versioned)| check(versioned.written))
    })
}

/// A snapshot whose lengths and GCM tag have been computed, ready to be written.
pub struct Sealed<'a> {
    seqno: u64,
    leaf: Digest,
    views: ViewHistory,
    maps: Vec<MapRecord<'a>>,
    key: AesKey,
    public_len: u64,
    /// Size of the entry in bytes, excluding the header.
    size: u64,
    tag: [u8; 16],
}

impl fmt::Debug for Sealed<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Sealed").field("seqno", &self.seqno).field("size", &self.size).finish_non_exhaustive()
    }
}

impl Sealed<'_> {
    /// Returns the size of the snapshot entry in bytes, which is the file size without the receipt.
    pub fn size(&self) -> u64 {
        self.size + HEADER_LEN as u64
    }

    /// Runs the second serialisation pass, which writes the entry in 64 KiB blocks. Returns the entry's SHA-256 digest,
    /// computed while writing rather than by reading the file back.
    pub fn write(&self, out: &mut impl Write) -> Result<Digest> {
        let mut hasher = Hasher::default();
        let mut put = |piece: &[u8]| {
            hasher.update(piece);
            out.write_all(piece).map_err(|error| LedgerError::io(format_args!("snapshot at {}", self.seqno), error))
        };
        let header = Header { flags: 0, size: self.size }.to_bytes()?;
        let length = self.public_len.to_le_bytes();
        put(&[&header[..], &self.tag, &snapshot_iv(self.seqno), &length].concat())?;
        let tag = self.stream_domains(&mut put)?;
        if tag != self.tag {
            return Err(LedgerError::differs("GCM tag of the second pass", hex::encode(self.tag), hex::encode(tag)));
        }
        Ok(hasher.finish())
    }

    /// Streams the public domain and the encrypted private domain to `out`, and returns the GCM tag.
    fn stream_domains(&self, out: &mut dyn FnMut(&[u8]) -> Result) -> Result<[u8; 16]> {
        let mut pieces = BlockWriter::new(self.key.gcm_stream(&snapshot_iv(self.seqno))?, out);
        pieces.put(&[EntryType::Snapshot as u8])?;
        pieces.put_number(self.seqno)?;
        pieces.put_number(0)?;
        pieces.put_number(self.leaf.len() as u64)?;
        pieces.put(&self.leaf)?;
        pieces.put_number(8 * self.views.starts().count() as u64)?;
        self.views.starts().try_for_each(|start| pieces.put_number(start))?;
        self.maps.iter().filter(|map| map.is_public()).try_for_each(|map| map.put(&mut pieces))?;
        pieces.begin_private()?;
        self.maps.iter().filter(|map| !map.is_public()).try_for_each(|map| map.put(&mut pieces))?;
        pieces.finish()
    }
}
