//! The key with which a member runs clean rooms on its own machine, without a TEE. It is kept beside the profiles.

use std::{fs, os::unix::fs::DirBuilderExt as _, path::PathBuf};

use attestation::TrustedOperator;
use client::Service;
use crypto::{Curve, PublicKey, SigningKey};
use tasks::{
    error::{Result, TaskError},
    files,
    members::{key_files, key_store},
};

use crate::ActiveProfile;

#[derive(Debug)]
pub struct OperatorKey {
    pub file: PathBuf,
    public: PublicKey,
}

impl OperatorKey {
    /// Returns the profile's key, if it has one.
    pub fn find(profile: &ActiveProfile<'_>) -> Result<Option<Self>> {
        let file = file_of(profile)?;
        if !file.exists() {
            return Ok(None);
        }
        let pem = crypto::Zeroizing::new(files::text(&file)?);
        let public = SigningKey::from_pem(&pem)?.public().clone();
        Ok(Some(Self { file, public }))
    }

    pub fn find_or_create(profile: &ActiveProfile<'_>) -> Result<Self> {
        if let Some(found) = Self::find(profile)? {
            return Ok(found);
        }
        let directory = key_store::directory(profile.profiles)?;
        let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(&directory);
        created.map_err(TaskError::file(&directory))?;
        let key = SigningKey::generate(Curve::P256)?;
        let file = file_of(profile)?;
        key_files::write_private(&file, &key.to_pem()?, None)?;
        Ok(Self { file, public: key.public().clone() })
    }

    pub fn operator(&self, name: &str) -> TrustedOperator {
        TrustedOperator::new(&self.public, name)
    }

    /// Returns whether the contract admits this key, and nothing but trusted hosts. A machine must otherwise present its
    /// hardware evidence, unless its operator asks for the key.
    pub async fn is_needed(&self, contract: &str, service: &Service) -> client::Result<bool> {
        let claims = service.policy(contract).await?.claims;
        let is_listed =
            TrustedOperator::listed_in(&claims).iter().any(|operator| *operator == self.operator(&operator.name));
        Ok(is_listed && claims.len() == 1)
    }
}

fn file_of(profile: &ActiveProfile<'_>) -> Result<PathBuf> {
    Ok(key_store::directory(profile.profiles)?.join(format!("{}_operator.key", profile.name)))
}
