use base64::prelude::*;
use crypto::{Certificate, Zeroizing};
use kv::TxId;
use ledger::continuity::Continuity;
use serde::{Deserialize, Serialize};

use super::{
    Predecessor, Recoveries, RollbackReport,
    successor::{Candidate, recoveries},
};
use crate::{
    API_VERSION, Body, ClientError, PinPolicy, Profile, Profiles, Result, Service,
    endpoint::base_url,
    error::Failures,
    pin::{Fork, Pin, PinFile},
    rollback_file::RollbackFile,
};

/// A service that its members are recovering, for a member with a profile.
///
/// Its new identity is not proven: that takes the members' signatures. The member can still check that the recovered
/// ledger continues its pin, and gives its recovery share to no other one.
#[derive(Debug)]
pub struct Recovering {
    service: Service,
    earlier: Certificate,
    pin: Option<Pin>,
    stored: PinFile,
    rollback_file: RollbackFile,
}

/// Answer to a submitted recovery share.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct ShareReceipt {
    /// Text of the service.
    pub message: String,
    /// Number of submitted shares.
    #[serde(default)]
    pub submitted_count: u64,
    /// Number of shares that are needed.
    #[serde(default)]
    pub recovery_threshold: u64,
    /// Whether the share was the whole key.
    #[serde(default)]
    pub full_key_submitted: bool,
}

impl Recovering {
    /// Connects to the service at the addresses of a profile, with the member's key. The node is attested first where
    /// the profile demands it. Also succeeds if the service is open; see [`Service::network`].
    ///
    /// # Errors
    /// Errors of the profile, [`ClientError::NotProven`], and connection errors; [`ClientError::ServiceLives`] if this is a copy of
    /// the service in the profile, and that one still answers with a majority of its nodes.
    pub async fn connect(profiles: &Profiles, name: &str) -> Result<Self> {
        let predecessor = Predecessor::known_to(profiles, profiles.load(name)?.service()?)?;
        Self::connect_after(profiles, name, &predecessor).await
    }

    /// As [`Self::connect`]. `known` is the service of the profile.
    pub(crate) async fn connect_after(profiles: &Profiles, name: &str, known: &Predecessor) -> Result<Self> {
        let profile = profiles.load(name)?;
        let service = profiles.known_service(name, &profile)?;
        let others = service
            .addresses
            .iter()
            .filter(|other| base_url(&profile.url).ok().as_ref() != Some(*other));
        let urls = std::iter::once(&profile.url).chain(others).cloned().collect();
        Self::find(profiles, name, &profile, urls, known).await
    }

    /// As [`Self::connect`], at another address, which the profile keeps. After an error the profile is as before.
    ///
    /// # Errors
    /// As [`Self::connect`]; [`ClientError::Url`].
    pub async fn connect_at(profiles: &Profiles, name: &str, url: &str) -> Result<Self> {
        let profile = profiles.load(name)?;
        let known = Predecessor::known_to(profiles, profile.service()?)?;
        let found = Self::find(profiles, name, &profile, vec![base_url(url)?], &known).await?;
        profiles.set_address(name, url)?;
        Ok(found)
    }

    /// Connects to the first of several addresses that answers.
    async fn find(
        profiles: &Profiles,
        name: &str,
        profile: &Profile,
        urls: Vec<String>,
        known: &Predecessor,
    ) -> Result<Self> {
        let mut failures = Failures::default();
        for url in urls {
            let candidate = match Candidate::at(&url, profile.nodes.as_ref()).await {
                Ok(candidate) => candidate,
                Err(error) => {
                    failures.add(error);
                    continue;
                }
            };
            let earlier = profile.service()?;
            let is_same = candidate.certificate.spki_der() == earlier.spki_der();
            let found = Profile {
                url: candidate.url,
                service_certificate: candidate.certificate.to_pem(),
                ..profile.clone()
            };
            let service = Service::without_pin(found.connection()?);
            let predecessor = if is_same {
                service.find_predecessor(profiles).await?
            } else {
                Some(known.clone())
            };
            if let Some(predecessor) = &predecessor {
                predecessor.check_ended().await?;
            }
            let stored = profiles.pin_file(name)?;
            let rollback_file = profiles.rollback_file(name)?;
            return Ok(Self {
                service: service.replacing(predecessor).with_rollback_file(rollback_file.clone()),
                earlier,
                pin: stored.read()?,
                stored,
                rollback_file,
            });
        }
        Err(failures.into_error())
    }

    /// Returns the service under its new identity, for requests to the governance API.
    #[must_use]
    pub fn service(&self) -> &Service {
        &self.service
    }

    /// Returns the certificate in the profile: that of the earlier service, unless the profile has moved already.
    #[must_use]
    pub fn earlier(&self) -> &Certificate {
        &self.earlier
    }

    /// Returns the recoveries of the service; the last one is in progress.
    ///
    /// # Errors
    /// Errors of the request.
    pub async fn recoveries(&self) -> Result<Recoveries> {
        recoveries(self.service.connection()).await
    }

    /// Checks that the recovered ledger contains the pinned transaction, and returns its id; `None` without a pin.
    ///
    /// # Errors
    /// [`ClientError::Forked`] with the transaction if it does not.
    pub async fn check_pin(&self) -> Result<Option<TxId>> {
        let Some(pin) = &self.pin else { return Ok(None) };
        let tx_id = pin.tx_id().unwrap_or_default();
        let path = format!("/node/service/continuity?transaction_id={tx_id}");
        let answer = match self
            .service
            .get_when_available(&path, &format!("the continuity proof for {tx_id}"))
            .await
        {
            Err(ClientError::Refused { status: 404, code, .. }) if code.starts_with("Transaction") => {
                return Err(ClientError::Forked {
                    fork: Fork::Missing { tx_id, code },
                });
            }
            answer => answer?,
        };
        let continuity: Continuity = answer.json("the continuity proof")?;
        let verified = continuity.verify(&pin.receipt, self.service.connection().service());
        verified.map_err(|why| ClientError::Forked {
            fork: Fork::NotContinued {
                tx_id,
                why: why.to_string(),
            },
        })?;
        Ok(Some(tx_id))
    }

    /// Tells the service that the caller accepts the loss of transactions. Call it before voting to open the service without a
    /// [check of the pin](Self::check_pin).
    ///
    /// # Errors
    /// As [`Service::report_rollback`].
    pub async fn accept_rollback(&self) -> Result<RollbackReport> {
        self.rollback_file.note_in_recovery()?;
        self.service.report_rollback().await
    }

    /// Removes the stored pin, because the caller has accepted that the recovered ledger lacks its transaction. Otherwise the
    /// profile would not follow the service after it was opened.
    ///
    /// # Errors
    /// [`ClientError::File`].
    pub fn forget_pin(&self) -> Result<()> {
        self.rollback_file.note_in_recovery()?;
        self.stored.forget()
    }

    /// Returns the caller's recovery share, encrypted to its key: base64.
    ///
    /// # Errors
    /// [`ClientError::NoIdentity`]; [`ClientError::Refused`] if the member has no share.
    pub async fn encrypted_share(&self) -> Result<String> {
        self.service.encrypted_recovery_share().await
    }

    /// Submits the caller's decrypted recovery share. With [`PinPolicy::Enforce`], it is sent only if the ledger
    /// continues the pin: enough shares open the private data of any copy of the ledger, also of an older one.
    ///
    /// # Errors
    /// As [`Self::check_pin`]; [`ClientError::ServiceLives`] if the earlier service answers again; [`ClientError::Refused`] for a
    /// wrong share, or if the service does not wait for any.
    pub async fn submit_share(&self, share: &[u8], policy: PinPolicy) -> Result<ShareReceipt> {
        self.service.check_predecessor().await?;
        if policy == PinPolicy::Enforce {
            self.check_pin().await?;
            self.service.report_rollback().await?;
        } else {
            self.accept_rollback().await?;
        }
        let identity = self.service.connection().identity()?;
        let share = Zeroizing::new(BASE64_STANDARD.encode(share));
        let payload = Zeroizing::new(format!(r#"{{"share":"{}"}}"#, share.as_str()));
        let message = identity
            .sign_request("recovery_share", None, payload.as_bytes())
            .await?;
        let path = format!("/gov/recovery/members/{}:recover?{API_VERSION}", identity.id());
        self.service
            .connection()
            .post(&path, Body::Cose(message))
            .await?
            .json("the response to the recovery share submission")
    }
}
