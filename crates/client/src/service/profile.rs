//! The service of a profile: how it is opened, also after a recovery or with a renewed certificate, and how its pin is kept.

use crypto::Certificate;

use super::{Service, StoredProfile};
use crate::{
    ClientError, PinPolicy, Profile, Profiles, Result, Witnesses,
    known_service::KnownService,
    now,
    pin::Pin,
    recovery::{Predecessor, Recovering, successor},
};

impl Service {
    /// Opens the service of a profile and checks that it continues the pinned history. If the service was recovered and
    /// has a new identity, the profile moves to it, provided that it [proves](crate::recovery) to continue the old one.
    ///
    /// # Errors
    /// [`ClientError::Forked`] or [`ClientError::ServiceChanged`] if it does not; [`ClientError::Recovering`] while the
    /// members recover it; [`ClientError::ServiceLives`] if there is a recovered copy beside the service of the profile; errors of
    /// the profile and of the requests.
    pub async fn open(profiles: &Profiles, name: &str, policy: PinPolicy) -> Result<Self> {
        let profile = profiles.load(name)?;
        let known = profiles.known_service(name, &profile)?;
        let service = Self::of_profile(profiles, name, &profile, &known)?;
        match service.apply(policy).await {
            Err(ClientError::ServiceChanged { .. }) => {}
            Ok(()) => return service.with_renewed_certificate(profile).await,
            Err(why) => return Err(why),
        }
        let current = profiles.load(name)?;
        if current.service_certificate == profile.service_certificate {
            return follow(profiles, name, &profile, known, policy).await;
        }
        // Another process has moved the profile in the meantime.
        let known = profiles.known_service(name, &current)?;
        let service = Self::of_profile(profiles, name, &current, &known)?;
        service.apply(policy).await.map(|()| service)
    }

    /// Has the profile follow a vote that has renewed the certificate of the service, once the known one ends soon. The key is the
    /// same, so nothing changes in what the profile trusts.
    async fn with_renewed_certificate(self, profile: Profile) -> Result<Self> {
        let known = self.connection.service();
        let Some(stored) = self.stored.as_ref().filter(|_| now() >= known.expiry_warning_from()) else {
            return Ok(self);
        };
        let shown = match self.service_info().await {
            Ok(info) => Certificate::from_pem(&info.certificate)?,
            // The known one still proves the service.
            Err(_) => return Ok(self),
        };
        if shown.spki_der() != known.spki_der() || shown.not_after() <= known.not_after() {
            return Ok(self);
        }
        let profile = Profile {
            service_certificate: shown.to_pem(),
            ..profile
        };
        stored.profiles.replace(&stored.name, &profile)?;
        Self::of_profile(&stored.profiles, &stored.name, &profile, &stored.known)
    }

    /// Opens the service of a profile for somebody without its key, who can read what is public. The profile stays as it is.
    ///
    /// # Errors
    /// As [`Self::open`]; [`ClientError::ServiceChanged`] also if the service was recovered.
    pub async fn open_without_identity(profiles: &Profiles, name: &str, policy: PinPolicy) -> Result<Self> {
        let profile = Profile {
            member_certificate_file: None,
            member_key_file: None,
            ..profiles.load(name)?
        };
        let known = profiles.known_service(name, &profile)?;
        let service = Self::of_profile(profiles, name, &profile, &known)?;
        service.apply(policy).await.map(|()| service)
    }

    /// Creates the service of a profile without sending anything.
    pub(crate) fn of_profile(profiles: &Profiles, name: &str, profile: &Profile, known: &KnownService) -> Result<Self> {
        let stored = StoredProfile {
            profiles: profiles.clone(),
            name: name.to_owned(),
            pin: profiles.pin_file(name)?,
            known: known.clone(),
        };
        let connection = profile.connection()?.also_at(&known.addresses)?;
        known.preferred.iter().for_each(|url| connection.prefer(url));
        Ok(Self {
            stored: Some(stored),
            rollback_file: Some(profiles.rollback_file(name)?),
            ..Self::without_pin(connection)
        })
    }

    async fn apply(&self, policy: PinPolicy) -> Result<()> {
        let Some(stored) = &self.stored else { return Ok(()) };
        if policy == PinPolicy::Forget {
            // Keep the pin until the service answers: if it does not, the pin still protects the next call.
            self.network().await?;
            stored.profiles.rollback_file(&stored.name)?.note(false)?;
            return stored.pin.forget();
        }
        match stored.pin.read()? {
            Some(pin) => self.check_pin(&pin).await,
            None if stored.known.witnesses.is_none() => Ok(()),
            // Shows whether the service has a new identity, which the known members may have signed.
            None => self.network().await.map(drop),
        }
    }

    /// Stores the highest transaction in the responses and its receipt as the new pin. Call it after the last request.
    ///
    /// # Errors
    /// As [`Self::check_pin`] and [`Self::check_seen`], and [`ClientError::File`].
    pub async fn keep_pin(&self) -> Result<()> {
        let Some(stored) = &self.stored else { return Ok(()) };
        match self.advance(stored).await {
            // The old pin remains valid.
            Err(ClientError::NotYet { .. }) => Ok(()),
            done => done,
        }
    }

    async fn advance(&self, stored: &StoredProfile) -> Result<()> {
        if self.connection.is_doubtful() {
            // The new pin would replace the evidence of a loss.
            self.check_seen().await?;
            self.check_stored_pin().await?;
        }
        let Some(tx_id) = self.connection.highest_seen() else {
            return Ok(());
        };
        let is_newer = stored.pin.read()?.and_then(|kept| kept.tx_id()) < Some(tx_id);
        if !is_newer && stored.known.witnesses.is_some() {
            let preferred = self.connection.preferred();
            if stored.known.preferred.as_deref() != preferred {
                let known = KnownService {
                    preferred: preferred.map(str::to_owned),
                    ..stored.known.clone()
                };
                stored.profiles.keep_known_service(&stored.name, &known)?;
            }
            return Ok(());
        }
        let known = self.refreshed(stored.known.clone());
        let known = if is_newer {
            let (receipt, known) = tokio::join!(self.shown_receipt(tx_id), known);
            stored.pin.advance(&Pin::new(tx_id, receipt?))?;
            known
        } else {
            known.await
        };
        if known == stored.known || self.connection.is_doubtful() {
            return Ok(());
        }
        stored.profiles.keep_known_service(&stored.name, &known)
    }

    /// Reads the data about this service, whose pin must be checked.
    async fn refreshed(&self, known: KnownService) -> KnownService {
        let (addresses, witnesses) = tokio::join!(self.addresses(), Witnesses::of(self));
        known.refreshed(addresses, witnesses, self.connection.preferred())
    }
}

/// Opens the recovered service of a profile, and moves the profile to its certificate.
///
/// # Errors
/// As [`successor()`]; [`ClientError::ServiceLives`] if the earlier service still answers with a majority of its nodes;
/// [`ClientError::Forked`] if the recovered ledger does not contain the pinned transaction.
async fn follow(
    profiles: &Profiles,
    name: &str,
    profile: &Profile,
    known: KnownService,
    policy: PinPolicy,
) -> Result<Service> {
    let urls: Vec<&str> = std::iter::once(&profile.url)
        .chain(&known.addresses)
        .map(String::as_str)
        .collect();
    let predecessor = Predecessor::known_to(profiles, profile.service()?)?;
    let (ended, found) = tokio::join!(
        predecessor.check_ended(),
        successor(&urls, profile.nodes.as_ref(), known.witnesses.as_ref())
    );
    // A service that does not continue this one is refused as such, whether or not this one lives.
    if matches!(found, Ok(_) | Err(ClientError::Recovering { .. })) {
        ended?;
    }
    let found = match found {
        Err(recovering @ ClientError::Recovering { .. }) if policy == PinPolicy::Enforce => {
            // An older ledger is reported before the members open it.
            let checked = Recovering::connect_after(profiles, name, &predecessor)
                .await?
                .check_pin()
                .await;
            return Err(checked
                .err()
                .filter(|why| matches!(why, ClientError::Forked { .. }))
                .unwrap_or(recovering));
        }
        found => found?,
    };
    let moved = Profile {
        service_certificate: found.certificate.to_pem(),
        ..profile.clone()
    };
    let known = KnownService {
        service_key: found.witnesses.service_key.clone(),
        witnesses: Some(found.witnesses),
        addresses: known.addresses,
        left: Vec::new(),
        preferred: None,
    };
    let service = Service::of_profile(profiles, name, &moved, &known)?.after(found.recoveries);
    if policy == PinPolicy::Enforce {
        service.check_stored_pin().await?;
    } else {
        profiles.rollback_file(name)?.note(true)?;
    }
    profiles.move_to(name, &moved, &known)?;
    if policy == PinPolicy::Forget {
        profiles.pin_file(name)?.forget()?;
    }
    Ok(service)
}
