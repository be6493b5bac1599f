//! The key with which a member runs clean rooms on its own machine, without a TEE. It is kept beside the profiles.

use std::{fs, os::unix::fs::DirBuilderExt as _, path::PathBuf};

use attestation::TrustedOperator;
use client::Service;
use crypto::{Curve, PublicKey, SigningKey};
use tasks::{
    error::{Result, TaskError},
    files,
    members::key_files,
};

use crate::context::Context;

/// The directory among the profiles in which the web UI also keeps keys.
const KEYS_DIR: &str = ".keys";

pub(crate) struct OperatorKey {
    pub(crate) file: PathBuf,
    public: PublicKey,
}

impl OperatorKey {
    /// Returns the profile's key, if it has one.
    pub(crate) fn find(profile: &str, context: &Context) -> Result<Option<Self>> {
        let file = file_of(profile, context)?;
        if !file.exists() {
            return Ok(None);
        }
        let pem = crypto::Zeroizing::new(files::text(&file)?);
        let public = SigningKey::from_pem(&pem)?.public().clone();
        Ok(Some(Self { file, public }))
    }

    pub(crate) fn find_or_create(profile: &str, context: &Context) -> Result<Self> {
        if let Some(found) = Self::find(profile, context)? {
            return Ok(found);
        }
        let directory = keys_directory(context)?;
        let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(&directory);
        created.map_err(TaskError::file(&directory))?;
        let key = SigningKey::generate(Curve::P256)?;
        let file = file_of(profile, context)?;
        key_files::write_private(&file, &key.to_pem()?, None)?;
        Ok(Self { file, public: key.public().clone() })
    }

    pub(crate) fn operator(&self, name: &str) -> TrustedOperator {
        TrustedOperator::new(&self.public, name)
    }

    /// Returns whether the contract admits this key, and nothing but trusted hosts. A machine must otherwise present its
    /// hardware evidence, unless its operator asks for the key.
    pub(crate) async fn is_needed(&self, contract: &str, service: &Service) -> client::Result<bool> {
        let claims = service.policy(contract).await?.claims;
        let is_listed =
            TrustedOperator::listed_in(&claims).iter().any(|operator| *operator == self.operator(&operator.name));
        Ok(is_listed && claims.len() == 1)
    }
}

pub(crate) fn keys_directory(context: &Context) -> Result<PathBuf> {
    let directory = context.profiles()?.directory().join(KEYS_DIR);
    std::path::absolute(&directory).map_err(TaskError::file(&directory))
}

fn file_of(profile: &str, context: &Context) -> Result<PathBuf> {
    Ok(keys_directory(context)?.join(format!("{profile}_operator.key")))
}
