//! The pinned receipt: the receipt for the highest transaction that the service has reported (D31).
//!
//! Encryption at rest provides confidentiality but not freshness, since the host can restore an older disk or run two
//! copies of the service. However, no copy can produce a receipt for a transaction that is missing from its ledger,
//! because the commit evidence is derived from a ledger secret and the Merkle root covers all previous transactions. A
//! client therefore stores one receipt and requests it again before trusting the service.

use std::{collections::BTreeMap, path::PathBuf};

use kv::TxId;
use ledger::receipt::{LeafComponents, Receipt};
use locks::Mutex;
use serde::{Deserialize, Serialize};

pub use crate::error::Fork;

/// The file next to the pin that stores the head of the custody chain that the profile has verified.
pub(crate) const CUSTODY_HEAD_FILE: &str = "custody.json";
use crate::{
    Result,
    file_identity::{self, FileIdentity, SelfIdentifying},
    files,
};

/// The file next to the pin that stores the ID with which the profile registers itself.
const PROFILE_ID_FILE: &str = "profile-id.json";

const PIN_DESCRIPTION: &str = "a pinned receipt";

/// Maximum number of previous pins retained in a pin file.
const MAX_PREVIOUS_PINS: usize = 4;

/// Maximum number of Raft views to track. A view change triggers a check of the previous views, so there are rarely
/// more than two.
const MAX_VIEWS: usize = 32;

/// A pinned transaction and its receipt, as stored by a client.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pin {
    /// Transaction ID, written as `view.seqno`.
    pub transaction_id: String,
    /// The transaction's receipt, which was verified before it was stored.
    pub receipt: Receipt,
}

impl Pin {
    /// Creates a pin from a verified receipt.
    pub fn new(tx_id: TxId, receipt: Receipt) -> Self {
        Self { transaction_id: tx_id.to_string(), receipt }
    }

    /// Returns the pinned transaction ID, or `None` if `transaction_id` is malformed.
    pub fn tx_id(&self) -> Option<TxId> {
        self.transaction_id.parse().ok()
    }

    /// Compares the pinned receipt with a freshly fetched receipt.
    ///
    /// The node certificate and the endorsements of previous service identities are ignored, because they change on
    /// renewal or recovery. All other fields are determined by the ledger.
    ///
    /// # Errors
    /// Reports the first field that differs.
    pub fn compare(&self, got: &Receipt) -> Result<(), Fork> {
        let tx_id = self.tx_id().unwrap_or_default();
        let fields = ledger_fields(&self.receipt).into_iter().zip(ledger_fields(got));
        for ((field, pinned), (_, got)) in fields {
            if pinned != got {
                return Err(Fork::Differs { tx_id, field, pinned, got });
            }
        }
        Ok(())
    }
}

fn ledger_fields(receipt: &Receipt) -> [(&'static str, String); 7] {
    let absent = || String::from("absent");
    let part = |read: fn(&LeafComponents) -> Option<&String>| {
        receipt.leaf_components.as_ref().and_then(read).cloned().unwrap_or_else(absent)
    };
    let proof: Vec<String> = receipt.proof.iter().map(|step| format!("{step:?}")).collect();
    [
        ("write_set_digest", part(|parts| Some(&parts.write_set_digest))),
        ("commit_evidence", part(|parts| Some(&parts.commit_evidence))),
        ("claims_digest", part(|parts| parts.claims_digest.as_ref())),
        ("leaf", receipt.leaf.clone().unwrap_or_else(absent)),
        ("proof", proof.join(" ")),
        ("node_id", receipt.node_id.clone()),
        ("signature", receipt.signature.clone()),
    ]
}

/// The contents of a pin file.
#[derive(Debug, Serialize, Deserialize)]
struct PinFileContents {
    #[serde(flatten)]
    pin: Pin,
    /// The last pin from each previous Raft view since the caller last [confirmed](crate::resume) a restart. Each
    /// restart starts a new view, and the current pin may come from a copy of the service that lacks a transaction that
    /// a previous pin proves.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    earlier: Vec<Pin>,
    #[serde(default)]
    notes: RestartNotes,
    file: Option<FileIdentity>,
}

/// What a profile remembers in order to confirm restarts automatically.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct RestartNotes {
    /// The last Raft view in which the profile was registered, and no restart awaited its member.
    pub(crate) checked_view: Option<u64>,
    /// Whether the pin file is a copy, and the profile has confirmed no restart since.
    pub(crate) is_restored: bool,
}

impl SelfIdentifying for PinFileContents {
    const DESCRIPTION: &'static str = PIN_DESCRIPTION;

    fn identity(&mut self) -> &mut Option<FileIdentity> {
        &mut self.file
    }
}

impl PinFileContents {
    /// Returns the pin file's contents with `pin` as the current pin. The replaced pin joins the previous pins if it is
    /// from a different Raft view. If there are too many previous pins, the oldest ones and the newest one are
    /// retained.
    fn advance_to(self, pin: &Pin) -> Self {
        let view = |pin: &Pin| pin.tx_id().map(|tx_id| tx_id.view);
        let mut earlier = self.earlier;
        if view(&self.pin) != view(pin) {
            earlier.truncate(MAX_PREVIOUS_PINS - 1);
            earlier.push(self.pin);
        }
        Self { pin: pin.clone(), earlier, ..self }
    }
}

/// The file that stores a profile's pinned receipt.
#[derive(Debug)]
pub(crate) struct PinFile {
    path: PathBuf,
}

impl PinFile {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self { path }
    }

    pub(crate) fn read(&self) -> Result<Option<Pin>> {
        Ok(self.read_contents()?.map(|stored| stored.pin))
    }

    /// Returns the previous pins, followed by the current pin.
    pub(crate) fn all(&self) -> Result<Vec<Pin>> {
        Ok(self
            .read_contents()?
            .map_or(Vec::new(), |PinFileContents { pin, earlier, .. }| earlier.into_iter().chain([pin]).collect()))
    }

    fn read_contents(&self) -> Result<Option<PinFileContents>> {
        let stored: Option<PinFileContents> = files::read_optional_json(&self.path, PIN_DESCRIPTION)?;
        for pin in stored.iter().flat_map(|stored| stored.earlier.iter().chain([&stored.pin])) {
            if pin.tx_id().is_none() {
                let why = format!("transaction_id is {:?}", pin.transaction_id);
                return Err(crate::ClientError::Content { path: self.path.clone(), what: PIN_DESCRIPTION, why });
            }
        }
        Ok(stored)
    }

    /// Locks the file and returns its contents. A copy is marked as restored and loses its profile ID, because the
    /// original may still be in use.
    fn lock(&self) -> Result<(std::fs::File, Option<PinFileContents>)> {
        let lock = files::lock(&self.path.with_extension("lock"))?;
        if let Some((copy, true)) = file_identity::read::<PinFileContents>(&self.path)? {
            files::remove(&self.path.with_file_name(PROFILE_ID_FILE))?;
            self.write(PinFileContents { notes: RestartNotes { checked_view: None, is_restored: true }, ..copy })?;
        }
        Ok((lock, self.read_contents()?))
    }

    /// Returns the random ID that distinguishes this profile from the member's others.
    pub(crate) fn profile_id(&self) -> Result<String> {
        let _lock = self.lock()?;
        let path = self.path.with_file_name(PROFILE_ID_FILE);
        if let Some(id) = files::read_optional_json(&path, "a profile ID")? {
            return Ok(id);
        }
        let id = hex::encode(crypto::random_bytes::<16>()?);
        files::replace(&path, serde_json::json!(id).to_string().as_bytes())?;
        Ok(id)
    }

    pub(crate) fn notes(&self) -> Result<RestartNotes> {
        Ok(self.lock()?.1.map(|kept| kept.notes).unwrap_or_default())
    }

    /// Changes the notes, unless there is no pin to keep them with.
    pub(crate) fn update_notes(&self, change: impl FnOnce(&mut RestartNotes)) -> Result<()> {
        let (_lock, kept) = self.lock()?;
        let Some(mut kept) = kept else { return Ok(()) };
        change(&mut kept.notes);
        self.write(kept)
    }

    /// Stores a pin, unless another process has already stored a higher one.
    pub(crate) fn advance(&self, pin: &Pin) -> Result<()> {
        let (_lock, kept) = self.lock()?;
        match kept {
            Some(kept) if pin.tx_id() <= kept.pin.tx_id() => Ok(()),
            Some(kept) => self.write(kept.advance_to(pin)),
            None => self.write(PinFileContents {
                pin: pin.clone(),
                earlier: Vec::new(),
                notes: RestartNotes::default(),
                file: None,
            }),
        }
    }

    /// Keeps only the current pin, once the member has confirmed a restart and so vouches for everything before it.
    pub(crate) fn forget_earlier(&self) -> Result<()> {
        let (_lock, kept) = self.lock()?;
        let Some(kept) = kept else { return Ok(()) };
        self.write(PinFileContents { earlier: Vec::new(), notes: RestartNotes::default(), ..kept })
    }

    /// Removes the stored pin, and the custody head that pins the same history.
    pub(crate) fn forget(&self) -> Result<()> {
        // A copy must still lose its profile ID, but an unreadable pin must not prevent its own removal.
        let _lock = self.lock();
        files::remove(&self.path.with_file_name(CUSTODY_HEAD_FILE))?;
        files::remove(&self.path)?;
        let resets = self.resets().unwrap_or_default().wrapping_add(1);
        files::replace(&self.path.with_extension("resets"), resets.to_string().as_bytes())
    }

    /// Returns how often the pin has been [removed](Self::forget), from which a running program learns of a rollback
    /// that the profile has accepted.
    pub(crate) fn resets(&self) -> Result<u64> {
        Ok(files::read_optional_json(&self.path.with_extension("resets"), "a number")?.unwrap_or_default())
    }

    fn write(&self, stored: PinFileContents) -> Result<()> {
        file_identity::write(&self.path, stored)
    }
}

// Tracking the transactions seen since the pin was last advanced.

/// Tracks the transactions seen in responses until the service proves that it still has them (D31).
///
/// A service that restarts from an older disk continues in a new Raft view. Its new transaction IDs then sort above the
/// lost transactions, so tracking only the highest ID would not detect the rollback.
#[derive(Debug, Default)]
pub(crate) struct RollbackDetector(Mutex<SeenViews>);

#[derive(Debug, Default)]
struct SeenViews {
    /// The highest sequence number seen in each Raft view.
    highest: BTreeMap<u64, u64>,
    /// Whether a response was older than a transaction that was already known when its request was sent.
    went_back: bool,
}

impl RollbackDetector {
    /// Records a response's transaction ID. `before` is the highest ID that was known when the request was sent.
    pub(crate) fn record(&self, tx_id: TxId, before: Option<TxId>) {
        let mut views = self.0.lock();
        views.went_back |= Some(tx_id) < before;
        let highest = views.highest.entry(tx_id.view).or_default();
        *highest = tx_id.seqno.max(*highest);
        if views.highest.len() > MAX_VIEWS {
            let last_but_one = views.highest.keys().nth_back(1).copied();
            last_but_one.map(|view| views.highest.remove(&view));
        }
    }

    /// Returns the highest transaction ID seen so far.
    pub(crate) fn highest(&self) -> Option<TxId> {
        self.0.lock().highest.last_key_value().map(|(view, seqno)| TxId::new(*view, *seqno))
    }

    /// Returns whether a rollback is possible, so that the recorded transactions need to be checked.
    pub(crate) fn is_doubtful(&self) -> bool {
        let views = self.0.lock();
        views.went_back || views.highest.len() > 1
    }

    /// Returns the highest transaction ID seen in each Raft view.
    pub(crate) fn highest_per_view(&self) -> Vec<TxId> {
        self.0.lock().highest.iter().map(|(view, seqno)| TxId::new(*view, *seqno)).collect()
    }

    /// Stops tracking the transactions that the service has confirmed it still has, except in the latest view.
    pub(crate) fn confirm(&self, there: &[TxId]) {
        let mut views = self.0.lock();
        let last = views.highest.last_key_value().map(|(view, _)| *view);
        views.highest.retain(|view, seqno| Some(*view) == last || !there.contains(&TxId::new(*view, *seqno)));
        views.went_back = false;
    }
}

#[cfg(test)]
mod tests {
    use ledger::receipt::ProofStep;

    use super::*;

    fn receipt(evidence: &str) -> Receipt {
        Receipt {
            cert: "node certificate".into(),
            leaf: None,
            leaf_components: Some(LeafComponents {
                claims_digest: Some("00".repeat(32)),
                commit_evidence: evidence.into(),
                write_set_digest: "11".repeat(32),
            }),
            node_id: "22".repeat(32),
            proof: vec![ProofStep::Left("33".repeat(32))],
            service_endorsements: Vec::new(),
            signature: "c2ln".into(),
        }
    }

    fn pin() -> Pin {
        Pin::new(TxId::new(3, 41), receipt("ce:3.41:aa"))
    }

    #[test]
    fn d31_pinned_receipt_matches_after_certificate_renewal() {
        let mut again = receipt("ce:3.41:aa");
        assert_eq!(pin().compare(&again), Ok(()));
        again.cert = "renewed".into();
        again.service_endorsements.push("endorsement".into());
        assert_eq!(pin().compare(&again), Ok(()));
    }

    #[test]
    fn d31_receipt_mismatch_reports_transaction_and_field() {
        let fork = pin().compare(&receipt("ce:3.41:bb")).unwrap_err();
        let text = fork.to_string();
        assert!(
            text.contains("commit_evidence in the receipt for transaction 3.41 changed from ce:3.41:aa to ce:3.41:bb"),
            "{text}"
        );
        let change = |change: fn(&mut Receipt)| {
            let mut changed = receipt("ce:3.41:aa");
            change(&mut changed);
            match pin().compare(&changed) {
                Err(Fork::Differs { field, .. }) => field,
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(change(|receipt| receipt.proof.clear()), "proof");
        assert_eq!(change(|receipt| receipt.signature.clear()), "signature");
        assert_eq!(change(|receipt| receipt.node_id.clear()), "node_id");
        assert_eq!(change(|receipt| receipt.leaf_components = None), "write_set_digest");
    }

    #[test]
    fn stored_pin_is_replaced_only_by_higher_pin() {
        let directory = tempfile::tempdir().unwrap();
        let file = PinFile::new(directory.path().join("pin.json"));
        assert_eq!(file.read().unwrap(), None);
        file.advance(&pin()).unwrap();
        file.advance(&Pin::new(TxId::new(3, 40), receipt("ce:3.40:aa"))).unwrap();
        assert_eq!(file.read().unwrap(), Some(pin()));
        let higher = Pin::new(TxId::new(4, 2), receipt("ce:4.2:aa"));
        file.advance(&higher).unwrap();
        assert_eq!(file.read().unwrap(), Some(higher));
        file.forget().unwrap();
        file.forget().unwrap();
        assert_eq!(file.read().unwrap(), None);
    }

    #[test]
    fn last_pin_per_view_is_kept_until_restart_is_confirmed() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("pin.json");
        let file = PinFile::new(path.clone());
        let kept = || file.all().unwrap().iter().map(|pin| pin.transaction_id.clone()).collect::<Vec<_>>();
        let advance = |view, seqno| file.advance(&Pin::new(TxId::new(view, seqno), receipt("ce"))).unwrap();
        assert!(kept().is_empty());
        // Write the pin in the format that older versions used.
        std::fs::write(&path, serde_json::json!(pin()).to_string()).unwrap();
        for (view, seqno) in [(3, 42), (4, 43), (4, 50)] {
            advance(view, seqno);
        }
        assert_eq!(kept(), ["3.42", "4.50"]);
        (5..12).for_each(|view| advance(view, 100 + view));
        assert_eq!(kept(), ["3.42", "4.50", "5.105", "10.110", "11.111"]);
        file.forget_earlier().unwrap();
        assert_eq!(kept(), ["11.111"]);
        assert_eq!(serde_json::from_slice::<Pin>(&std::fs::read(&path).unwrap()).unwrap().transaction_id, "11.111");
    }

    #[test]
    fn d216_restored_pin_file_stays_marked_until_a_confirmation() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("pin.json");
        let file = PinFile::new(path.clone());
        let advance = |seqno| file.advance(&Pin::new(TxId::new(3, seqno), receipt("ce"))).unwrap();
        advance(1);
        let id = file.profile_id().unwrap();
        file.update_notes(|notes| notes.checked_view = Some(3)).unwrap();
        let backup = std::fs::read(&path).unwrap();
        advance(2);
        assert_eq!(file.notes().unwrap(), RestartNotes { checked_view: Some(3), is_restored: false });
        assert_eq!(file.profile_id().unwrap(), id);

        std::fs::write(&path, backup).unwrap();
        advance(3);
        assert_eq!(file.notes().unwrap(), RestartNotes { checked_view: None, is_restored: true });
        assert_ne!(file.profile_id().unwrap(), id);
        file.forget_earlier().unwrap();
        assert!(!file.notes().unwrap().is_restored);
    }

    #[test]
    fn corrupt_pin_file_error_includes_path() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("pin.json");
        for text in ["{", r#"{"transaction_id":"x","receipt":{"cert":"","node_id":"","proof":[],"signature":""}}"#] {
            std::fs::write(&path, text).unwrap();
            let error = PinFile::new(path.clone()).read().unwrap_err().to_string();
            assert!(error.contains("pin.json"), "{error}");
        }
    }

    fn detector_with(tx_ids: &[(u64, u64)]) -> RollbackDetector {
        let seen = RollbackDetector::default();
        tx_ids.iter().for_each(|(view, seqno)| seen.record(TxId::new(*view, *seqno), None));
        seen
    }

    #[test]
    fn d31_previous_views_are_tracked_until_confirmed() {
        let seen = detector_with(&[(2, 150), (2, 149)]);
        assert_eq!((seen.highest(), seen.is_doubtful()), (Some(TxId::new(2, 150)), false));
        seen.record(TxId::new(3, 121), seen.highest());
        assert_eq!((seen.highest(), seen.is_doubtful()), (Some(TxId::new(3, 121)), true));
        let all = seen.highest_per_view();
        assert_eq!(all, [TxId::new(2, 150), TxId::new(3, 121)]);
        // A transaction that is seen after a rollback check began is not covered by that check, and must stay tracked.
        seen.record(TxId::new(2, 151), None);
        seen.confirm(&all);
        assert_eq!(seen.highest_per_view(), [TxId::new(2, 151), TxId::new(3, 121)]);
        seen.confirm(&seen.highest_per_view());
        assert_eq!((seen.highest_per_view(), seen.is_doubtful()), (vec![TxId::new(3, 121)], false));
    }

    #[test]
    fn d31_response_older_than_known_transaction_is_doubtful() {
        let seen = detector_with(&[(2, 150)]);
        // An older response is fine if its request was sent before the newer response arrived.
        seen.record(TxId::new(2, 120), Some(TxId::new(2, 119)));
        assert!(!seen.is_doubtful());
        seen.record(TxId::new(2, 121), Some(TxId::new(2, 150)));
        assert!(seen.is_doubtful());
        seen.confirm(&seen.highest_per_view());
        assert_eq!((seen.highest(), seen.is_doubtful()), (Some(TxId::new(2, 150)), false));
    }

    #[test]
    fn tracked_views_are_bounded_and_oldest_are_kept() {
        let seen = detector_with(&(2..100).map(|view| (view, 10 * view)).collect::<Vec<_>>());
        let all = seen.highest_per_view();
        assert_eq!((all.len(), all[0], seen.highest()), (MAX_VIEWS, TxId::new(2, 20), Some(TxId::new(99, 990))));
    }
}
