use base64::prelude::*;
use connection::{
    endpoint::base_url,
    error::combine_failures,
    recovery::{CandidateService, fetch_recoveries, link_recoveries},
    witnesses::key_id,
};
use crypto::{Certificate, Zeroizing};
use kv::TxId;
use ledger::continuity::Continuity;
use protocol::{
    api::ShareReceipt,
    custody::{Origin, Risk},
    handover::KeyApproval,
};
use text_diff::one_line;

use super::{Predecessor, Recoveries, RollbackReport, new_key::KeyRequirements};
use crate::{
    API_VERSION, Body, ClientError, PinPolicy, Profile, Profiles, Result, Service,
    custody::{KeyHistory, Refusal, RequiredProof, find_retirement, regression_findings},
    pin::{Fork, Pin, PinFile},
    rollback_file::RollbackFile,
};

const OUTDATED_BACKUP: &str = "A backup from before the last handover or recovery has this effect, so ask the operator \
     to recover from a later one. If the successor was lost before its first backup, see \"If a handover fails\" in \
     the manual: each member must then log in again with --replace, --member-cert and --member-key";

/// A member's connection to a service that is being recovered.
///
/// The new service identity is not yet verified, since that requires the members' signatures. The member can still
/// check that the recovered ledger extends its pinned receipt, and by default submits its recovery share only to a
/// ledger that does.
#[derive(Debug)]
pub struct Recovering {
    service: Service,
    earlier: Certificate,
    pin: Option<Pin>,
    stored: PinFile,
    rollback_file: RollbackFile,
    profiles: Profiles,
    name: String,
    accepted: Vec<Risk>,
}

impl Recovering {
    /// Connects to the profile's URLs with the member's key, first attesting the node if the profile requires it. This
    /// also succeeds if the service is already open (see [`crate::Connection::network`]).
    ///
    /// # Errors
    /// Profile errors, connection errors or [`ClientError::NotProven`]. Returns [`ClientError::ServiceLives`] if this
    /// is a copy of the profile's service and the original still responds with a quorum.
    pub async fn connect(profiles: &Profiles, name: &str) -> Result<Self> {
        let predecessor = Predecessor::from_profiles(profiles, profiles.load(name)?.service()?)?;
        Self::connect_with_predecessor(profiles, name, &predecessor).await
    }

    /// Like [`Self::connect`], with the profile's original service already given as `known`.
    pub(crate) async fn connect_with_predecessor(profiles: &Profiles, name: &str, known: &Predecessor) -> Result<Self> {
        let profile = profiles.load(name)?;
        let service = profiles.known_service(name, &profile)?;
        let others = service.addresses.iter().filter(|other| base_url(&profile.url).ok().as_ref() != Some(*other));
        let urls = std::iter::once(&profile.url).chain(others).cloned().collect();
        Self::connect_to_first(profiles, name, &profile, urls, known).await
    }

    /// Like [`Self::connect`], but connects to a new URL and saves it in the profile. The profile is unchanged if an
    /// error occurs.
    ///
    /// # Errors
    /// See [`Self::connect`]. Can also return [`ClientError::Url`].
    pub async fn connect_at(profiles: &Profiles, name: &str, url: &str) -> Result<Self> {
        let profile = profiles.load(name)?;
        let known = Predecessor::from_profiles(profiles, profile.service()?)?;
        let found = Self::connect_to_first(profiles, name, &profile, vec![base_url(url)?], &known).await?;
        profiles.set_address(name, url)?;
        Ok(found)
    }

    /// Connects to the first of `urls` that responds.
    async fn connect_to_first(
        profiles: &Profiles,
        name: &str,
        profile: &Profile,
        urls: Vec<String>,
        known: &Predecessor,
    ) -> Result<Self> {
        let mut failures = Vec::new();
        for url in urls {
            let candidate = match CandidateService::fetch(&url, profile.nodes.as_ref()).await {
                Ok(candidate) => candidate,
                Err(error) => {
                    failures.push(error);
                    continue;
                }
            };
            let earlier = profile.service()?;
            let is_same = candidate.certificate.spki_der() == earlier.spki_der();
            let found =
                Profile { url: candidate.url, service_certificate: candidate.certificate.to_pem(), ..profile.clone() };
            let service = Service::without_pin(found.connection()?);
            let predecessor = if is_same { service.find_predecessor(profiles).await? } else { Some(known.clone()) };
            if let Some(predecessor) = &predecessor {
                predecessor.check_ended().await?;
            }
            let stored = profiles.pin_file(name)?;
            let rollback_file = profiles.rollback_file(name)?;
            return Ok(Self {
                service: service.with_predecessor(predecessor).with_rollback_file(rollback_file.clone()),
                earlier,
                pin: stored.read()?,
                stored,
                rollback_file,
                profiles: profiles.clone(),
                name: name.to_owned(),
                accepted: Vec::new(),
            });
        }
        Err(combine_failures(failures))
    }

    /// Accepts these risks for this recovery, in addition to those that the profile has accepted.
    #[must_use]
    pub fn accepting(self, risks: &[Risk]) -> Self {
        Self { accepted: risks.to_vec(), ..self }
    }

    /// Returns the service under its new identity, for governance API requests.
    pub fn service(&self) -> &Service {
        &self.service
    }

    /// Returns the service certificate stored in the profile. This is the pre-recovery certificate unless the profile
    /// has already switched.
    pub fn earlier(&self) -> &Certificate {
        &self.earlier
    }

    /// Returns the service's recoveries, the last of which is in progress.
    pub async fn recoveries(&self) -> Result<Recoveries> {
        fetch_recoveries(self.service.connection()).await
    }

    /// Checks that the recovered ledger contains the pinned transaction, and returns its ID. Returns `None` if the
    /// profile has no pinned receipt.
    ///
    /// # Errors
    /// [`ClientError::Forked`] if the ledger does not contain the transaction.
    pub async fn check_pin(&self) -> Result<Option<TxId>> {
        let Some(pin) = &self.pin else { return Ok(None) };
        let tx_id = pin.tx_id().unwrap_or_default();
        let path = format!("/node/service/continuity?transaction_id={tx_id}");
        let answer = match self.service.get_when_available(&path, &format!("the continuity proof for {tx_id}")).await {
            Err(ClientError::Refused { status: 404, code, .. }) if code.starts_with("Transaction") => {
                return Err(ClientError::Forked { fork: Fork::Missing { tx_id, code } });
            }
            answer => answer?,
        };
        let continuity: Continuity = answer.json("the continuity proof")?;
        let verified = continuity.verify(&pin.receipt, self.service.connection().service());
        verified.map_err(|why| ClientError::Forked { fork: Fork::NotContinued { tx_id, why: why.to_string() } })?;
        Ok(Some(tx_id))
    }

    /// Checks that only programs which the profile trusts hold the new key, if that key or the profile's key is bound.
    /// Returns the new key's origin, if it has one. Accepting a rollback does not skip this check.
    ///
    /// # Errors
    /// [`ClientError::NotProven`]
    pub async fn check_key(&self) -> Result<Option<Origin>> {
        let connection = self.service.connection();
        let refusal = |why: String| ClientError::NotProven { url: connection.url().to_owned(), why };
        let profile = self.profiles.load(&self.name)?;
        let known = self.profiles.known_service(&self.name, &profile)?;
        let pinned = self.profiles.pinned_binding(&self.name, &known)?;
        let requirements = KeyRequirements {
            pinned: pinned.as_ref(),
            chain: &self.profiles.verified_chain(&self.name)?,
            pinned_key: &known.service_key,
            trusted: &self.profiles.trusted_programs(&self.name)?,
            policy: profile.nodes.as_ref(),
            proof: self.profiles.required_proof(&self.name, pinned.as_ref(), &self.accepted)?,
        };
        let recoveries = self.recoveries().await?;
        let last = recoveries.recoveries.last().cloned();
        if requirements.pinned.is_some() {
            let linked = link_recoveries(recoveries, &known.service_key, connection.service());
            for recovery in linked.map_err(|why| refusal(format!("{why}. {OUTDATED_BACKUP}")))? {
                recovery.linked_key().and_then(|key| requirements.check(key)).map_err(refusal)?;
            }
        }
        let Some(key) = last.as_ref().map_or(Ok(None), |last| last.linked_key()).map_err(refusal)? else {
            return Ok(None);
        };
        if key.origin.service_key != key_id(connection.service())? {
            return Err(refusal("the origin of its last recovery describes another key".into()));
        }
        requirements.check(Some(key)).map_err(refusal)?;
        Ok(Some(key.origin.clone()))
    }

    /// Runs every check of the programs that would receive the member's share: [`Self::check_key`], that the service has
    /// not returned to a program that it replaced, that all its keys were bound (D96) and
    /// excluded Milan (D114), and that its firmware is no weaker than that of the profile's earlier keys (D113).
    ///
    /// # Errors
    /// [`ClientError::NotProven`], or [`ClientError::Blocked`] for a risk that can be [accepted](Self::accepting).
    pub async fn check_recipient(&self) -> Result<()> {
        let mut binding = self.check_key().await?.and_then(|origin| origin.binding);
        let known = self.profiles.known_service(&self.name, &self.profiles.load(&self.name)?)?;
        let pinned = self.profiles.pinned_binding(&self.name, &known)?;
        let proof = self.profiles.required_proof(&self.name, pinned.as_ref(), &self.accepted)?;
        let needs_history = proof == RequiredProof::WholeHistory;
        let current = key_id(self.service.connection().service())?;
        let mut findings = Vec::new();
        let mut regressions = Vec::new();
        if binding.is_some() || needs_history {
            let chain = self.service.custody().await?.chain;
            if needs_history {
                // The ledger of a service that has had a key outside the trusted programs may be a forgery that
                // contains the member's encrypted share from the real service.
                let history = KeyHistory::verify(&chain, &current, &self.profiles.trusted_programs(&self.name)?);
                findings = self.profiles.history_findings(&self.name, &chain, &history, &self.accepted)?;
                // The node can omit the key from its list of recoveries, but not from a history of bound keys.
                binding = history.keys().last().and_then(|key| key.binding.clone()).or(binding);
            }
            if let Some(binding) = &binding {
                // A profile that is new or has accepted a rollback has no chain of its own.
                let chains = [chain, self.profiles.verified_chain(&self.name)?];
                regressions.extend(chains.iter().find_map(|known| find_retirement(known, &binding.program)));
            }
        }
        if proof != RequiredProof::Pinned {
            let reach = self.profiles.find_downgrade(&self.name, &current, binding.as_ref())?;
            regressions.extend(reach.map(|reach| format!("the recovering node's key can reach {}", one_line(&reach))));
        }
        findings.extend(regression_findings(regressions, &self.accepted));
        // One acceptance covers all these findings, so the member must see them together.
        Refusal::from_findings(&findings).map_or(Ok(()), |refusal| Err(ClientError::Blocked { refusal }))
    }

    /// Approves the recovered service's key, if it has an origin and the caller is a voting member. Clients follow the
    /// recovery of a bound key only once a majority has done so. Returns the approved origin.
    ///
    /// # Errors
    /// See [`Self::check_recipient`] and, with [`PinPolicy::Enforce`], [`Self::check_pin`].
    pub async fn approve_key(&self, policy: PinPolicy) -> Result<Option<Origin>> {
        let Some(origin) = self.check_key().await?.filter(|origin| !origin.is_handover()) else {
            return Ok(None);
        };
        let me = self.service.connection().identity()?.id();
        if !self.service.members().await?.iter().any(|member| member.id == me && member.decides()) {
            return Ok(None);
        }
        self.service.check_predecessor().await?;
        self.check_recipient().await?;
        if policy == PinPolicy::Enforce {
            self.check_pin().await?;
        }
        let approval = KeyApproval { origin, custody: None };
        self.service.send_approval(&approval, None).await?;
        Ok(Some(approval.origin))
    }

    /// Reports to the service that the caller accepts the loss of transactions. Call this before voting to open the
    /// service without [checking the pinned receipt](Self::check_pin).
    ///
    /// # Errors
    /// See [`Service::report_rollback`].
    pub async fn accept_rollback(&self) -> Result<RollbackReport> {
        self.rollback_file.record_in_recovery()?;
        self.service.report_rollback().await
    }

    /// Removes the pinned receipt, once the caller has accepted that the recovered ledger lacks that transaction.
    /// Otherwise the profile would reject the service after it opens.
    pub fn forget_pin(&self) -> Result<()> {
        self.rollback_file.record_in_recovery()?;
        if let Some(pin) = &self.pin {
            let mut known = self.profiles.known_service(&self.name, &self.profiles.load(&self.name)?)?;
            known.discarded_pin = Some(Box::new(pin.clone()));
            self.profiles.save_known_service(&self.name, &known)?;
        }
        self.stored.forget()
    }

    /// Returns the caller's recovery share, encrypted to its key and base64-encoded.
    ///
    /// # Errors
    /// [`ClientError::NoIdentity`], or [`ClientError::Refused`] if the member has no share.
    pub async fn encrypted_share(&self) -> Result<String> {
        self.service.encrypted_recovery_share().await
    }

    /// Submits the caller's decrypted recovery share. With [`PinPolicy::Enforce`], the share is sent only if the ledger
    /// extends the pinned receipt. This matters because enough shares decrypt the private data in any copy of the
    /// ledger, including an older one.
    ///
    /// # Errors
    /// See [`Self::check_recipient`] and [`Self::check_pin`].
    /// Returns [`ClientError::ServiceLives`] if the original service is responding again, or
    /// [`ClientError::Refused`] if the share is wrong or the service is not waiting for shares.
    pub async fn submit_share(&self, share: &[u8], policy: PinPolicy) -> Result<ShareReceipt> {
        self.service.check_predecessor().await?;
        self.check_recipient().await?;
        if policy == PinPolicy::Enforce {
            self.check_pin().await?;
            self.service.record_withdrawals_lost_in_recovery().await?;
            self.service.report_rollback().await?;
        } else {
            self.accept_rollback().await?;
        }
        let identity = self.service.connection().identity()?;
        let share = Zeroizing::new(BASE64_STANDARD.encode(share));
        let payload = Zeroizing::new(format!(r#"{{"share":"{}"}}"#, share.as_str()));
        let message = identity.sign_request("recovery_share", None, payload.as_bytes()).await?;
        let path = format!("/gov/recovery/members/{}:recover?{API_VERSION}", identity.id());
        self.service
            .connection()
            .post(&path, Body::Cose(message))
            .await?
            .json("the response to the recovery share submission")
    }
}

impl Service {
    /// Approves the key of the latest recovery if the caller was absent from it, because anchored clean rooms wait for
    /// that. They report a missing approval themselves, so a failure is only logged.
    pub(crate) async fn approve_missed_recovery(&self) {
        let Some(((profiles, name), me)) = self.gate_profile().zip(self.calling_member()) else {
            return;
        };
        let approving = async {
            if profiles.earlier_services(name)?.is_empty() {
                return Ok(None);
            }
            match self.recoveries().await?.recoveries.pop() {
                Some(last) if last.key.is_some() && !last.approvals.contains_key(me) => {
                    let recovering = Recovering::connect(profiles, name).await?;
                    // That connection accepts any certificate, and the host could present a further recovery.
                    if recovering.service.connection().service().spki_der() != self.connection().service().spki_der() {
                        return Ok(None);
                    }
                    recovering.approve_key(PinPolicy::Enforce).await
                }
                _ => Ok(None),
            }
        };
        if let Err(why) = Box::pin(approving).await {
            tracing::warn!(%why, "the recovered service's key was not approved; take part in the recovery again");
        }
    }
}
