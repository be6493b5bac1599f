//! The keys and the profile of a member that `cgs join` or `cgs service create` sets up.

use std::{
    fs,
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf},
};

use client::{
    ClientError, Profile,
    custody::{RecoveryKey, Risk},
};
use itertools::Itertools as _;
use tasks::{
    data::risks::RiskQuestion,
    error::{Result, TaskError, argument, usage},
    files,
    members::{
        join_request::RequestCode,
        key_store,
        new_keys::{MemberKeyFiles, check_name},
    },
};

use super::keygen;
use crate::{
    context::Context,
    support::gate::{self, StandingRisks},
};

/// A member whose keys are kept beside the profiles, away from the files that it sends to others.
#[derive(Debug)]
pub(crate) struct Newcomer {
    files: MemberKeyFiles,
    pub(crate) profile: String,
}

impl Newcomer {
    /// Selects the keys `name`, or else `name_2` and so on, because a recovery key serves only one service (D92).
    pub(crate) fn new(name: &str, context: &Context) -> Result<Self> {
        let mut me = Self::with_keys(name, context)?;
        let profiles = context.profiles()?;
        let mut number = 1;
        while let Ok(pem) = files::text(&me.files.file("enc_pubk"))
            && profiles.check_recovery_key_is_unshared(&me.profile, &RecoveryKey::from_public_pem(&pem)?).is_err()
        {
            number += 1;
            me.files.name = format!("{name}_{number}");
        }
        Ok(me)
    }

    fn with_keys(name: &str, context: &Context) -> Result<Self> {
        check_name(name)?;
        Ok(Self {
            files: MemberKeyFiles::new(key_store::directory(context.profiles()?)?, name.to_owned()),
            profile: context.chosen_profile().unwrap_or(name).to_owned(),
        })
    }

    /// Finds the keys of the member with this ID.
    pub(crate) fn find(member_id: &str, context: &Context) -> Result<Option<Self>> {
        let directory = key_store::directory(context.profiles()?)?;
        let name = key_store::names(&directory).into_iter().find(|name| {
            let [certificate, _] = key_store::credentials(&directory, name);
            key_store::member_id(&certificate).is_some_and(|id| id == member_id)
        });
        name.map(|name| Self::with_keys(&name, context)).transpose()
    }

    pub(crate) fn directory(&self) -> &Path {
        &self.files.directory
    }

    /// Returns the paths of the certificate and the signing key.
    pub(crate) fn credentials(&self) -> [PathBuf; 2] {
        key_store::credentials(&self.files.directory, &self.files.name)
    }

    /// Generates the keys that do not exist yet.
    pub(crate) fn generate_keys(&self, with_passphrase: bool) -> Result {
        let directory = self.directory();
        let created = fs::DirBuilder::new().recursive(true).mode(0o700).create(directory);
        created.map_err(TaskError::file(directory))?;
        keygen::complete_files(&self.files.name, directory, with_passphrase)
    }

    /// Returns the certificate and the public recovery key, which together are a request to join.
    pub(crate) fn public_keys(&self) -> Result<[String; 2]> {
        Ok([files::text(&self.files.file("cert"))?, files::text(&self.files.file("enc_pubk"))?])
    }

    pub(crate) fn code(&self) -> Result<RequestCode> {
        Ok(RequestCode::from_pem(&self.public_keys()?.concat())?)
    }

    /// Returns whether an earlier attempt has saved the profile. Fails if the profile is for another member or service.
    pub(crate) fn has_profile(
        &self,
        is_same_service: impl FnOnce(&Profile) -> bool,
        context: &Context,
    ) -> Result<bool> {
        let profile = match context.profiles()?.load(&self.profile) {
            Err(ClientError::NoProfile { .. }) => return Ok(false),
            profile => profile?,
        };
        if profile.member_key_file == Some(self.files.file("privk")) && is_same_service(&profile) {
            return Ok(true);
        }
        Err(usage!(
            "profile {} already exists for another service or key, at {}. Pass --profile with a new name",
            self.profile,
            profile.url
        ))
    }

    /// Runs `checks`, which log in and verify. If they fail, a profile that they created is removed again.
    pub(crate) async fn keep_profile_if(&self, checks: impl Future<Output = Result>, context: &Context) -> Result {
        let profiles = context.profiles()?;
        let existed = profiles.names()?.contains(&self.profile);
        let selected = profiles.current()?;
        let outcome = checks.await;
        if outcome.is_err() && !existed && profiles.load(&self.profile).is_ok() {
            profiles.remove(&self.profile)?;
            if let Some(selected) = selected
                && let Ok(profile) = profiles.load(&selected)
            {
                profiles.save(&selected, &profile)?;
            }
            context.note("nothing was signed, and the new profile was not kept");
        }
        outcome
    }
}

/// Parses a member's name. Like the web UI, it joins several words into one that commands accept.
pub(crate) fn parse_name(name: &str) -> Result<String> {
    let name = if name.contains(' ') { name.split_whitespace().join("-").to_lowercase() } else { name.to_owned() };
    check_name(&name).map(|()| name)
}

/// Fails unless the caller trusts the host of a node without a TEE (D69). Returns the accepted risks, with that one.
pub(crate) fn require_trusted_host(accepted: &StandingRisks, context: &Context) -> Result<StandingRisks> {
    const CAUSE: &str = "without a TEE, whoever controls the node's machine can read all data and change everything";
    let mut accepted = accepted.clone();
    if !accepted.accept.contains(&Risk::VirtualPlatform) {
        if !gate::ask(RiskQuestion::ServiceHosts, &[CAUSE.into()], context.output)? {
            return Err(argument!(
                "{CAUSE}. To trust them, add --accept virtual-platform. To require a TEE, pass --image or --expect-host-data"
            ));
        }
        accepted.accept.push(Risk::VirtualPlatform);
    }
    Ok(accepted)
}
