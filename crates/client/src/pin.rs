//! The pinned receipt, and the file in which a profile keeps it.

use std::path::PathBuf;

use connection::files;
use serde::{Deserialize, Serialize};

use crate::{
    Result,
    file_identity::{self, FileIdentity, SelfIdentifying},
};
pub use connection::pin::{Fork, Pin};

pub(crate) const PIN_FILE: &str = "pin.json";

/// The file next to the pin that stores the head of the custody chain that the profile has verified.
pub(crate) const CUSTODY_HEAD_FILE: &str = "custody.json";

/// The file next to the pin that stores the ID with which the profile registers itself.
const PROFILE_ID_FILE: &str = "profile-id.json";

const PIN_DESCRIPTION: &str = "a pinned receipt";

/// Maximum number of previous pins retained in a pin file.
const MAX_PREVIOUS_PINS: usize = 4;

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
    /// The pins of a countersigner's predecessor or of a removed profile. No later pin replaces them before a confirmed
    /// restart, because it may come from another copy (D241).
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    inherited: Vec<Pin>,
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

    /// Returns the inherited and the previous pins, followed by the current pin.
    pub(crate) fn all(&self) -> Result<Vec<Pin>> {
        let Some(PinFileContents { pin, earlier, mut inherited, .. }) = self.read_contents()? else {
            return Ok(Vec::new());
        };
        inherited.retain(|other| *other != pin && !earlier.contains(other));
        Ok(inherited.into_iter().chain(earlier).chain([pin]).collect())
    }

    fn read_contents(&self) -> Result<Option<PinFileContents>> {
        let stored: Option<PinFileContents> = files::read_optional_json(&self.path, PIN_DESCRIPTION)?;
        for pin in stored.iter().flat_map(|stored| stored.inherited.iter().chain(&stored.earlier).chain([&stored.pin]))
        {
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
                inherited: Vec::new(),
                notes: RestartNotes::default(),
                file: None,
            }),
        }
    }

    /// Adds another profile's `pins`, the latest of which is last.
    pub(crate) fn inherit(&self, pins: &[Pin]) -> Result<()> {
        let Some(latest) = pins.last() else { return Ok(()) };
        self.advance(latest)?;
        let (_lock, kept) = self.lock()?;
        let Some(mut kept) = kept else { return Ok(()) };
        kept.inherited.retain(|pin| !pins.contains(pin));
        kept.inherited.extend_from_slice(pins);
        self.write(kept)
    }

    /// Drops the `checked` pins but the current one, once the member has confirmed a restart that has their transactions.
    pub(crate) fn forget_checked(&self, checked: &[Pin]) -> Result<()> {
        let (_lock, kept) = self.lock()?;
        let Some(mut kept) = kept else { return Ok(()) };
        for pins in [&mut kept.earlier, &mut kept.inherited] {
            pins.retain(|pin| !checked.contains(pin));
        }
        self.write(PinFileContents { notes: RestartNotes::default(), ..kept })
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

#[cfg(test)]
mod tests {
    use kv::TxId;
    use serde_json::json;

    use super::*;

    fn receipt(evidence: &str) -> crate::Receipt {
        let digest = "00".repeat(32);
        let components = json!({ "write_set_digest": digest, "commit_evidence": evidence, "claims_digest": digest });
        let receipt =
            json!({ "leaf_components": components, "proof": [], "signature": "", "node_id": "n", "cert": "" });
        serde_json::from_value(receipt).unwrap()
    }

    fn pin() -> Pin {
        Pin::new(TxId::new(3, 41), receipt("ce:3.41:aa"))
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
        file.forget_checked(&file.all().unwrap()).unwrap();
        assert_eq!(kept(), ["11.111"]);
        assert_eq!(serde_json::from_slice::<Pin>(&std::fs::read(&path).unwrap()).unwrap().transaction_id, "11.111");
    }

    #[test]
    fn d241_inherited_pin_outlasts_later_pins_even_of_its_own_view() {
        let directory = tempfile::tempdir().unwrap();
        let file = PinFile::new(directory.path().join(PIN_FILE));
        file.advance(&Pin::new(TxId::new(3, 90), receipt("ce"))).unwrap();
        let inherited = [Pin::new(TxId::new(2, 7), receipt("ce")), pin()];
        for _ in 0..2 {
            file.inherit(&inherited).unwrap();
        }
        assert_eq!(file.all().unwrap().len(), 3);
        (4..12).for_each(|view| file.advance(&Pin::new(TxId::new(view, 100 + view), receipt("ce"))).unwrap());
        assert_eq!(file.all().unwrap()[..2], inherited);

        // The pins arrived while the member was confirming a restart.
        file.forget_checked(&file.all().unwrap()[2..]).unwrap();
        assert_eq!(file.all().unwrap()[..2], inherited);
        file.forget_checked(&inherited).unwrap();
        assert_eq!(file.all().unwrap().len(), 1);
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
        file.forget_checked(&file.all().unwrap()).unwrap();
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
}
