//! Decides where a new version's encrypted file goes.

use std::path::PathBuf;

use super::{Delivery, RecordedData, is_outbox};
use crate::{
    data::{owner::Owner, owner_store::ProfileStore, setups},
    error::{Result, TaskError},
    hint::{Hint, Note},
    note,
};

/// The way in which a new encrypted file reaches the clean rooms.
#[derive(Debug, Clone)]
pub enum Destination {
    /// Clean rooms read the folder in which the file is encrypted, as they do in a simulation.
    SharedFolder(PathBuf),
    Store(ProfileStore),
    /// The file is encrypted in this outbox, and uploaded to the service's machine.
    Service(ProfileStore),
    /// The owner must deliver the file.
    ByHand,
    /// The profile's store setting cannot be read.
    Unreadable(Note),
}

/// When a data set leaves the location of its previous version for the profile's store, which may have been set for
/// another contract.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Relocation {
    Never,
    /// Only from a folder to another or to none. This suits a page that both sets the folder and shows the destination.
    FromFolder,
    /// Whenever the profile has a store.
    Always,
}

impl Destination {
    /// Returns the destination of data without a previous version. `offer` includes the owner's answer.
    pub fn for_new_data(offer: Option<Delivery>, owner: &Owner<'_>) -> Self {
        if let Some(shared) = owner.agent.and_then(|agent| agent.shared.clone()) {
            return Self::SharedFolder(shared);
        }
        if let Some(outbox) = offer.and_then(Delivery::into_store) {
            return Self::Service(outbox);
        }
        match owner.store() {
            Ok(store) => store.map_or(Self::ByHand, Self::Store),
            Err(why) => Self::Unreadable(
                note!("your profile's store setting cannot be read: {why}").then(Hint::ChooseStoreAgain),
            ),
        }
    }

    /// Returns the destination of the next version of the data `name`.
    pub async fn plan(
        (contract, name): (&str, &str),
        offer: Option<Delivery>,
        relocation: Relocation,
        owner: &Owner<'_>,
    ) -> Result<Self> {
        let current = Self::for_new_data(offer, owner);
        let own = match &current {
            Self::Store(store) => Some(store),
            Self::ByHand => None,
            _ => return Ok(current),
        };
        let previous = Box::pin(RecordedData::read(contract, name, owner)).await?.granted.map(|data| data.store);
        // Only the owner's current choice sends a file through the service, or leaves it in the agent for downloading.
        let downloads = owner.agent.map(|agent| ProfileStore::Folder(agent.own.clone()));
        let Some(previous) =
            previous.filter(|store| !is_outbox(store, owner.profile) && Some(store) != downloads.as_ref())
        else {
            return Ok(current);
        };
        let moves = match (own, &previous) {
            (Some(_), _) if relocation == Relocation::Always => true,
            // The profile has the server's current certificate, but its role may trust only another contract.
            (Some(ProfileStore::Remote(own)), ProfileStore::Remote(previous)) => {
                own.has_same_location(previous)
                    && (own.has_same_identity(previous) || setups::includes(own, contract, owner).await?)
            }
            (Some(ProfileStore::Folder(_)) | None, ProfileStore::Folder(_)) => relocation == Relocation::FromFolder,
            _ => false,
        };
        Ok(if moves { current } else { Self::Store(previous) })
    }

    /// Returns the store to which the file is written. `by_hand` returns the folder for a file that the owner delivers.
    pub fn store(&self, by_hand: impl FnOnce() -> Result<PathBuf>) -> Result<ProfileStore> {
        match self {
            Self::SharedFolder(folder) => Ok(ProfileStore::Folder(folder.clone())),
            Self::Store(store) | Self::Service(store) => Ok(store.clone()),
            Self::ByHand => by_hand().map(ProfileStore::Folder),
            Self::Unreadable(why) => Err(TaskError::noted(TaskError::Usage, why.clone())),
        }
    }

    /// Returns the store's address, if files are uploaded.
    pub fn address(&self) -> Option<String> {
        match self {
            Self::Store(store) | Self::Service(store) => Some(store.to_string()),
            _ => None,
        }
    }

    pub fn is_service(&self) -> bool {
        matches!(self, Self::Service(_))
    }
}
