//! The file in which a profile keeps withdrawals until they are final.

use std::{
    fmt,
    fs::{File, TryLockError},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use connection::{files, path};
use protocol::consent::ConsentItem;
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::{ClientError, Result};

const FILE: &str = "withdrawals.json";

/// Maximum number of pending withdrawals in a profile, and of unreported deletions.
const MAX_ENTRIES: usize = 256;

/// How long to wait while another process sends the profile's withdrawals.
const TURN_TIMEOUT: Duration = Duration::from_secs(5);
const TURN_POLL_INTERVAL: Duration = Duration::from_millis(20);

/// A request that only restricts access: a withdrawal of consent, or the deletion of a secret.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessWithdrawal {
    #[serde(rename = "contractId")]
    pub(crate) contract: String,
    pub(crate) item: ConsentItem,
}

impl AccessWithdrawal {
    /// Returns the contract's ID and the secret's name, if this deletes a secret.
    #[must_use]
    pub fn deleted_secret(&self) -> Option<(&str, &str)> {
        match &self.item {
            ConsentItem::Secret { name } => Some((&self.contract, name)),
            _ => None,
        }
    }

    /// Withdraws consent to execute a contract.
    pub fn contract(contract: &str) -> Self {
        Self::new(contract, ConsentItem::Execution)
    }

    /// Withdraws consent to a user document's runtime option: `execution` or `telemetry`.
    pub fn document(contract: &str, document: &str, option: &str) -> Self {
        let (document_id, option) = (document.to_owned(), option.to_owned());
        Self::new(contract, ConsentItem::Document { document_id, option })
    }

    /// Deletes one of the caller's secrets.
    pub fn secret(contract: &str, name: &str) -> Self {
        Self::new(contract, ConsentItem::Secret { name: name.to_owned() })
    }

    pub(crate) fn new(contract: &str, item: ConsentItem) -> Self {
        Self { contract: contract.to_owned(), item }
    }

    /// Returns whether the withdrawal deletes a secret.
    pub fn is_deletion(&self) -> bool {
        matches!(self.item, ConsentItem::Secret { .. })
    }

    pub(super) fn path(&self) -> Result<String> {
        let route = match &self.item {
            ConsentItem::Execution => "runtimeoptions/execution/disable".to_owned(),
            ConsentItem::Document { document_id, option } => format!(
                "userdocuments/{}/runtimeoptions/{}/disable",
                path::stored_segment("document", document_id)?,
                path::segment("option", option)?
            ),
            ConsentItem::Secret { name } => format!("secrets/{}/delete", path::stored_segment("secret", name)?),
            ConsentItem::SealedText => return Err(ClientError::malformed(FILE, "a sealed text cannot be withdrawn")),
        };
        Ok(format!("{}/{route}", path::stored_contract(&self.contract)?))
    }

    /// Returns whether this withdraws consent to the table whose key `other` deletes.
    pub(super) fn is_for_table_of(&self, other: &Self) -> bool {
        matches!((&self.item, &other.item), (ConsentItem::Document { document_id, .. }, ConsentItem::Secret { name })
            if *document_id == protocol::table_documents::document_id(&other.contract, name, 1))
    }

    /// The service identifies a document by its ID alone, whichever contract the request specifies.
    pub(super) fn has_subject_of(&self, other: &Self) -> bool {
        self.item == other.item
            && (self.contract == other.contract || matches!(self.item, ConsentItem::Document { .. }))
    }
}

impl fmt::Display for AccessWithdrawal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let contract = &self.contract;
        f.write_str(&text_diff::one_line(&match &self.item {
            ConsentItem::Execution | ConsentItem::SealedText => format!("withdrawal of consent to {contract}"),
            ConsentItem::Document { document_id, option } => {
                format!("withdrawal of consent to {document_id} ({option})")
            }
            ConsentItem::Secret { name } => format!("withdrawal of the secret {name} from {contract}"),
        }))
    }
}

/// One decision to withdraw access.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct PendingWithdrawal {
    pub(super) withdrawal: AccessWithdrawal,
    /// The member that decided, if known. An agent's profiles are shared by the identities that it is configured with.
    member: Option<String>,
    /// A random value, so that finishing one decision does not remove a later decision on the same subject.
    id: String,
}

impl PendingWithdrawal {
    pub(super) fn new(withdrawal: &AccessWithdrawal, member: Option<&str>) -> Result<Self> {
        withdrawal.path()?;
        Ok(Self {
            withdrawal: withdrawal.clone(),
            member: member.map(str::to_owned),
            id: hex::encode(crypto::random_bytes::<8>()?),
        })
    }

    pub(super) fn belongs_to(&self, member: Option<&str>) -> bool {
        self.member.is_none() || self.member.as_deref() == member
    }

    fn is_repeated_by(&self, later: &Self) -> bool {
        self.withdrawal.has_subject_of(&later.withdrawal)
            && (later.member.is_none() || self.belongs_to(later.member.as_deref()))
    }
}

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Contents {
    pending: Vec<PendingWithdrawal>,
    /// Deletions that took effect although their caller saw a failure, and may therefore retry.
    unreported_deletions: Vec<PendingWithdrawal>,
}

#[derive(Debug)]
pub(super) struct WithdrawalFile(PathBuf);

impl WithdrawalFile {
    pub(super) fn in_directory(profile: &Path) -> Self {
        Self(profile.join(FILE))
    }

    pub(super) fn pending(&self) -> Result<Vec<PendingWithdrawal>> {
        Ok(self.read()?.pending)
    }

    pub(super) fn add(&self, entry: &PendingWithdrawal) -> Result<()> {
        self.update(|contents| {
            contents.pending.retain(|kept| !kept.is_repeated_by(entry));
            if contents.pending.len() >= MAX_ENTRIES {
                let full = std::io::Error::other(format!("{MAX_ENTRIES} withdrawals are already pending"));
                return Err(files::io_error(&self.0)(full));
            }
            contents.pending.push(entry.clone());
            Ok(())
        })?
    }

    pub(super) fn remove(&self, is_over: impl Fn(&PendingWithdrawal) -> bool) -> Result<()> {
        self.update(|contents| contents.pending.retain(|kept| !is_over(kept)))
    }

    /// Returns whether an earlier attempt at this deletion took effect.
    pub(super) fn is_unreported(&self, deletion: &PendingWithdrawal) -> Result<bool> {
        Ok(self.read()?.unreported_deletions.iter().any(|kept| kept.is_repeated_by(deletion)))
    }

    /// Sets whether a deletion took effect without its caller being told, and returns the previous value.
    pub(super) fn set_unreported(&self, deletion: &PendingWithdrawal, is_unreported: bool) -> Result<bool> {
        self.update(|contents| {
            let deletions = &mut contents.unreported_deletions;
            let was_unreported = deletions.iter().any(|kept| kept.is_repeated_by(deletion));
            deletions.retain(|kept| !kept.is_repeated_by(deletion));
            if is_unreported {
                deletions.insert(0, deletion.clone());
                deletions.truncate(MAX_ENTRIES);
            }
            was_unreported
        })
    }

    /// Stops other tasks and processes from sending kept withdrawals until the returned file is dropped, so that none
    /// arrives after the grant that supersedes it.
    pub(super) async fn take_turn(&self) -> Result<File> {
        let path = self.0.with_extension("turn");
        let file = files::open_lock(&path)?;
        let started = Instant::now();
        loop {
            match file.try_lock() {
                Ok(()) => return Ok(file),
                Err(TryLockError::Error(why)) => return Err(files::io_error(&path)(why)),
                Err(TryLockError::WouldBlock) if started.elapsed() >= TURN_TIMEOUT => {
                    let why = "another process is sending this profile's withdrawals. Try again";
                    return Err(files::io_error(&path)(std::io::Error::other(why)));
                }
                Err(TryLockError::WouldBlock) => tokio::time::sleep(TURN_POLL_INTERVAL).await,
            }
        }
    }

    fn read(&self) -> Result<Contents> {
        Ok(files::read_optional_json(&self.0, "a list of pending withdrawals")?.unwrap_or_default())
    }

    fn update<T>(&self, change: impl FnOnce(&mut Contents) -> T) -> Result<T> {
        let _lock = files::lock(&self.0.with_extension("lock"))?;
        let before = self.read()?;
        let mut contents = before.clone();
        let outcome = change(&mut contents);
        if contents != before {
            files::replace(&self.0, json!(contents).to_string().as_bytes())?;
        }
        Ok(outcome)
    }
}
