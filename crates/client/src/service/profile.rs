//! Opens a profile's service, following recoveries and certificate renewals, and maintains its pinned receipt.

use std::sync::Arc;

use crypto::Certificate;

use super::{Service, StoredProfile};
use crate::{
    ClientError, Connection, PinPolicy, Profile, Profiles, Result, SpareKey, Witnesses,
    known_service::KnownService,
    now,
    pin::Pin,
    recovery::{Predecessor, Recovering, successor_of_profile},
};

impl Service {
    /// Opens a profile's service and checks that its ledger extends the pinned history. If the service was recovered
    /// and has a new identity, the profile switches to that identity, provided that the service
    /// [proves](crate::recovery) that it is the successor.
    ///
    /// # Errors
    /// [`ClientError::Forked`] or [`ClientError::ServiceChanged`] if these checks fail, [`ClientError::Recovering`]
    /// while the members are recovering the service, or [`ClientError::ServiceLives`] if a recovered copy is running
    /// alongside the original. Also returns profile and request errors.
    pub async fn open(profiles: &Profiles, name: &str, policy: PinPolicy) -> Result<Self> {
        let profile = profiles.load(name)?;
        let known = profiles.known_service(name, &profile)?;
        let service = Self::from_profile(profiles, name, &profile, &known)?;
        match service.apply_pin_policy(policy).await {
            Err(ClientError::ServiceChanged { .. }) => {}
            Ok(()) => return service.with_renewed_certificate(profile).await,
            Err(why) => return Err(why),
        }
        let current = profiles.load(name)?;
        if current.service_certificate == profile.service_certificate {
            return follow_recovery(profiles, name, &profile, known, policy).await;
        }
        // Another process has stored a new service certificate in the profile since it was loaded, so try again with
        // that certificate.
        let known = profiles.known_service(name, &current)?;
        let service = Self::from_profile(profiles, name, &current, &known)?;
        service.apply_pin_policy(policy).await.map(|()| service)
    }

    /// Updates the profile with a renewed service certificate once the known certificate is close to expiry. The key
    /// must be the same, so the profile's trust anchor does not change.
    async fn with_renewed_certificate(self, profile: Profile) -> Result<Self> {
        let known = self.connection.service();
        let Some(stored) = self.stored.as_ref().filter(|_| now() >= known.expiry_warning_from()) else {
            return Ok(self);
        };
        let shown = match self.service_info().await {
            Ok(info) => Certificate::from_pem(&info.certificate)?,
            // If the renewed certificate cannot be fetched, continue with the stored certificate, which still
            // authenticates the service.
            Err(_) => return Ok(self),
        };
        if shown.spki_der() != known.spki_der() || shown.not_after() <= known.not_after() {
            return Ok(self);
        }
        let profile = Profile { service_certificate: shown.to_pem(), ..profile };
        stored.profiles.replace(&stored.name, &profile)?;
        Self::from_profile(&stored.profiles, &stored.name, &profile, &stored.known)
    }

    /// Opens a profile's service anonymously, for reading public data. The profile is not modified.
    ///
    /// # Errors
    /// See [`Self::open`]. Also returns [`ClientError::ServiceChanged`] if the service was recovered.
    pub async fn open_without_identity(profiles: &Profiles, name: &str, policy: PinPolicy) -> Result<Self> {
        let profile = Profile { member_certificate_file: None, member_key_file: None, ..profiles.load(name)? };
        let known = profiles.known_service(name, &profile)?;
        let service = Self::from_profile(profiles, name, &profile, &known)?;
        service.apply_pin_policy(policy).await.map(|()| service)
    }

    /// Like [`Self::open_without_identity`], but presents a member's spare key, which members-only governance admits.
    pub(crate) async fn open_with_spare_key(
        profiles: &Profiles,
        name: &str,
        policy: PinPolicy,
        spare: &SpareKey,
    ) -> Result<Self> {
        let profile = profiles.load(name)?;
        let known = profiles.known_service(name, &profile)?;
        let connection = Connection::new(&profile.url, profile.service()?, Some(spare.tls_identity().await?))?;
        let connection = connection.requiring_if_given(profile.nodes.as_ref())?;
        let service = Self::from_connection(profiles, name, connection.with_identity_for_tls_only(), &known)?;
        service.apply_pin_policy(policy).await.map(|()| service)
    }

    /// Creates the service client for a profile without sending any request.
    pub(crate) fn from_profile(
        profiles: &Profiles,
        name: &str,
        profile: &Profile,
        known: &KnownService,
    ) -> Result<Self> {
        Self::from_connection(profiles, name, profile.connection()?, known)
    }

    fn from_connection(profiles: &Profiles, name: &str, connection: Connection, known: &KnownService) -> Result<Self> {
        let stored = StoredProfile {
            profiles: profiles.clone(),
            name: name.to_owned(),
            pin: profiles.pin_file(name)?,
            known: known.clone(),
        };
        let connection = connection.also_at(&known.addresses)?;
        known.preferred.iter().for_each(|url| connection.prefer(url));
        Ok(Self {
            stored: Some(Arc::new(stored)),
            rollback_file: Some(profiles.rollback_file(name)?),
            ..Self::without_pin(connection)
        })
    }

    async fn apply_pin_policy(&self, policy: PinPolicy) -> Result<()> {
        let Some(stored) = &self.stored else { return Ok(()) };
        if policy == PinPolicy::Forget {
            self.check_version_once().await?;
            // Discard the pinned receipt only after the service has responded, so that it still protects the next call
            // if the service is unreachable.
            self.network().await?;
            stored.profiles.rollback_file(&stored.name)?.record()?;
            return stored.pin.forget();
        }
        let checking = async {
            match stored.pin.read()? {
                Some(pin) => self.check_pin(&pin).await,
                None if stored.known.witnesses.is_none() => Ok(()),
                // Without a pinned receipt, still send a request to find out whether the service has a new identity.
                None => self.network().await.map(drop),
            }
        };
        let (version, pin) = tokio::join!(self.check_version_once(), checking);
        version.and(pin)
    }

    /// Pins the receipt for the highest transaction seen in any response. Call this after the last request.
    ///
    /// # Errors
    /// Any error from [`crate::Connection::check_pin`] or [`crate::Connection::check_seen`], or [`ClientError::File`].
    pub async fn keep_pin(&self) -> Result<()> {
        let Some(stored) = &self.stored else { return Ok(()) };
        match self.advance_pin(stored).await {
            // The receipt for the latest transaction is not available yet. This is not an error, because the existing
            // pinned receipt remains valid.
            Err(ClientError::NotYet { .. }) => Ok(()),
            done => done,
        }
    }

    async fn advance_pin(&self, stored: &StoredProfile) -> Result<()> {
        if self.connection.is_doubtful() {
            // Check for a rollback first, because the new pinned receipt would overwrite the evidence of lost
            // transactions.
            self.check_seen().await?;
            self.check_stored_pin().await?;
        }
        let Some(tx_id) = self.connection.highest_seen() else {
            return Ok(());
        };
        let kept = stored.pin.read()?;
        if kept.is_none() {
            // Only the member can find out whether it has yet to confirm this ledger, so leave the first pin to it (D88).
            if self.calling_member().is_none() {
                let profile = stored.profiles.load(&stored.name)?;
                if profile.member_key_file.is_some() && profile.token_file.is_none() {
                    return Ok(());
                }
            }
            self.record_unchecked_ledger().await?;
        }
        let is_newer = kept.and_then(|kept| kept.tx_id()) < Some(tx_id);
        if !is_newer && stored.known.witnesses.is_some() {
            let preferred = self.connection.preferred();
            if stored.known.preferred.as_deref() != preferred {
                let known = KnownService { preferred: preferred.map(str::to_owned), ..stored.known.clone() };
                stored.profiles.save_known_service(&stored.name, &known)?;
            }
            return Ok(());
        }
        let known = self.refresh_known_service(stored.known.clone());
        let known = if is_newer {
            let (receipt, known) = tokio::join!(self.known_receipt(tx_id), known);
            stored.pin.advance(&Pin::new(tx_id, receipt?))?;
            known
        } else {
            known.await
        };
        if known == stored.known || self.connection.is_doubtful() {
            return Ok(());
        }
        stored.profiles.save_known_service(&stored.name, &known)
    }

    /// Refreshes the profile's cached node URLs and member list from the service. The caller must already have checked
    /// the service against the pinned receipt.
    async fn refresh_known_service(&self, known: KnownService) -> KnownService {
        let (addresses, witnesses) = tokio::join!(self.addresses(), Witnesses::of(self));
        let url = self.connection.urls().next().unwrap_or_default();
        known.with_refreshed(url, addresses, witnesses, self.connection.preferred())
    }
}

/// Opens a profile's recovered service and switches the profile to its certificate.
///
/// # Errors
/// See [`successor()`](crate::recovery::successor). Returns [`ClientError::ServiceLives`] if the original service still
/// responds with a quorum, or [`ClientError::Forked`] if the recovered ledger does not contain the pinned transaction.
async fn follow_recovery(
    profiles: &Profiles,
    name: &str,
    profile: &Profile,
    known: KnownService,
    policy: PinPolicy,
) -> Result<Service> {
    let urls: Vec<&str> = std::iter::once(&profile.url).chain(&known.addresses).map(String::as_str).collect();
    let predecessor = Predecessor::from_profiles(profiles, profile.service()?)?;
    let pin = profiles.pin_file(name)?.read();
    // `PinPolicy::Forget` must also get past a pin file that cannot be read. Otherwise, the pin check below reports it.
    let pin = pin.ok().flatten().or_else(|| known.discarded_pin.as_deref().cloned());
    let (ended, found) = tokio::join!(
        predecessor.check_ended(),
        successor_of_profile(&urls, profile, known.witnesses.as_ref(), pin.as_ref())
    );
    // Report that the original service is still running only if the new service is its successor or is still
    // recovering. Otherwise, the error to report is that the new service is not a successor.
    if matches!(found, Ok(_) | Err(ClientError::Recovering { .. })) {
        ended?;
    }
    let found = match found {
        Err(recovering @ ClientError::Recovering { .. }) if policy == PinPolicy::Enforce => {
            // Report a rolled-back ledger now, before the members open the recovered service.
            let checked = Recovering::connect_with_predecessor(profiles, name, &predecessor).await?.check_pin().await;
            return Err(checked.err().filter(|why| matches!(why, ClientError::Forked { .. })).unwrap_or(recovering));
        }
        found => found?,
    };
    let moved = Profile {
        url: found.moved_to.unwrap_or_else(|| profile.url.clone()),
        service_certificate: found.certificate.to_pem(),
        ..profile.clone()
    };
    let known = KnownService {
        service_key: found.witnesses.service_key.clone(),
        witnesses: Some(found.witnesses),
        discarded_pin: None,
        addresses: known.addresses,
        left: Vec::new(),
        preferred: None,
    };
    let service = Service::from_profile(profiles, name, &moved, &known)?.with_recoveries(found.recoveries);
    service.check_version_once().await?;
    if policy == PinPolicy::Enforce {
        service.check_stored_pin().await?;
    } else {
        profiles.rollback_file(name)?.record()?;
    }
    profiles.switch_to_successor(name, &moved, &known)?;
    if policy == PinPolicy::Forget {
        profiles.pin_file(name)?.forget()?;
    }
    Ok(service)
}
