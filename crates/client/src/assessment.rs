//! Assesses a service before a member acknowledges its state (D32, D42). The assessment covers the members, the
//! constitution, the attested software, and what each party can do unilaterally.

mod expiry;
mod finding;
mod findings;
mod judged;
mod powers;
mod protection;
mod shares;
mod verifiers;

pub use expiry::expiry;
pub use finding::{
    ACPI, EVIDENCE, Finding, IMAGE, IMAGE_BUILD, LAUNCH_MEASUREMENT, Level, NO_PROTECTION, PRIVATE_KEYS,
    PROGRAM_ATTESTED, PROGRAM_NOT_ATTESTED, RECOVERY_DRILLS, REMOVED_NODES, SERVICE_CERTIFICATE, TOKEN_AUDIENCE,
};
pub use judged::{Judged, JudgedMember};
pub use powers::{ALL_BUT_ONE, ANY_PARTY, EACH_MEMBER, HOST_OPERATOR, Power, powers};
pub use verifiers::{TrustedVerifiers, trusted_verifiers};

use crypto::Certificate;

use crate::{
    Invitation, Member, NodePolicy, NodeState, Quote, Result, Service, ServiceInfo,
    invitation::join_policy,
    protection::{Protection, ServiceProtection, TrustedPrograms},
};

/// Expected properties of the service.
#[derive(Debug, Clone, Copy)]
pub struct Expectations<'a> {
    /// The constitution bundled with this client.
    pub constitution: &'a str,
    /// The member's invitation, if it has one.
    pub invitation: Option<&'a Invitation>,
    /// Hex-encoded SHA-256 hash of the only executable to accept.
    pub build: Option<&'a str>,
}

/// The overall outcome of an assessment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// All findings match the expectations, and the attestation evidence contains the expected values. Whether
    /// those values prove which software is running depends on [`Assessment::protection`].
    Verified,
    /// No finding contradicts the expectations, but there is no evidence of which software is running.
    NotVerifiable,
    /// At least one finding contradicts the expectations.
    NotAsExpected,
}

/// The findings from assessing a service.
#[derive(Debug)]
pub struct Assessment {
    /// The assessed state, to pass to [`Service::activate`].
    pub judged: Judged,
    /// Source code of the service's constitution.
    pub constitution: String,
    /// The service's members.
    pub members: Vec<Member>,
    /// The findings, most severe first.
    pub findings: Vec<Finding>,
    /// The actions that each party can take unilaterally.
    pub powers: Vec<Power>,
}

impl Assessment {
    /// Returns the service's protection level.
    #[must_use]
    pub fn protection(&self) -> Protection {
        let is_reported = |level: &Protection| {
            let name = protection::finding_name(*level);
            self.findings.iter().any(|finding| finding.what == name)
        };
        let levels = [Protection::MemoryEncrypted, Protection::ProgramAttested];
        levels.into_iter().find(is_reported).unwrap_or(Protection::None)
    }

    /// Returns whether the node's attestation evidence identifies its software by a launch measurement alone, and that
    /// measurement was not computed from a node image. Such a measurement may not cover cgs.
    #[must_use]
    pub fn has_bare_measurement(&self) -> bool {
        self.findings.iter().any(|finding| finding.what == LAUNCH_MEASUREMENT)
    }

    /// Returns the overall outcome, which is determined by the most severe finding.
    #[must_use]
    pub fn verdict(&self) -> Verdict {
        let worst = self.findings.iter().map(|finding| finding.level).max();
        match worst {
            Some(Level::Failure) => Verdict::NotAsExpected,
            Some(Level::NotVerifiable) => Verdict::NotVerifiable,
            _ => Verdict::Verified,
        }
    }
}

/// The service responses on which an assessment is based.
pub(crate) struct ServiceFacts {
    pub(crate) info: ServiceInfo,
    pub(crate) node: NodeState,
    pub(crate) quote: Quote,
    /// The join policy that the members accepted. `None` on the `virtual` platform.
    pub(crate) voted_policy: Option<NodePolicy>,
    /// The members' join program, which admits nodes based on signed statements about their software.
    pub(crate) join_program: Option<String>,
    /// The certificate that the node presented in the TLS handshake.
    pub(crate) tls: Option<Certificate>,
}

impl Service {
    /// Acknowledges the service state, provided that it still matches the assessed state (D42).
    ///
    /// The service computes the state digest first, and only then is the state read again. The state that is read is
    /// therefore at least as recent as the digest. If it equals the assessed state, no decision was made between the
    /// assessment and the digest either.
    ///
    /// # Errors
    /// The outer error reports a failed request. The inner error lists the differences from the assessed state.
    pub async fn activate(&self, judged: &Judged) -> Result<Result<String, Vec<String>>> {
        let digest = self.update_state_digest().await?;
        let constitution = self.constitution().await?;
        let members = self.members().await?;
        let application = self.application().await?;
        let later = Judged::new(self, &fetch_facts(self).await?, &constitution, application, &members).await?;
        let changes = judged.changes(&later);
        if !changes.is_empty() {
            return Ok(Err(changes));
        }
        self.acknowledge(&digest).await?;
        Ok(Ok(digest))
    }
}

async fn fetch_facts(service: &Service) -> Result<ServiceFacts> {
    let quote = service.quote().await?;
    let join_policy = if quote.is_virtual() {
        None
    } else {
        Some(join_policy(service.connection()).await?)
    };
    Ok(ServiceFacts {
        info: service.service_info().await?,
        node: service.node_state().await?,
        join_program: join_policy.as_ref().and_then(|policy| policy.join_program.clone()),
        voted_policy: join_policy.map(NodePolicy::from_join_policy),
        quote,
        tls: service.connection().peer(),
    })
}

/// Reads a service's state and compares it with the expectations.
///
/// # Errors
/// Fails if a request fails. An unexpected response is reported as a finding, not an error.
pub async fn assess(service: &Service, expectations: Expectations<'_>) -> Result<Assessment> {
    Ok(assess_requiring(service, expectations, &TrustedPrograms::default())
        .await?
        .0)
}

/// Like [`assess`], but the connected node must also satisfy the [policy](TrustedPrograms::node_policy) of `required`.
/// These programs are trusted in addition to the profile's. Also returns the details behind the protection level.
///
/// # Errors
/// See [`assess`].
pub async fn assess_requiring(
    service: &Service,
    expectations: Expectations<'_>,
    required: &TrustedPrograms,
) -> Result<(Assessment, ServiceProtection)> {
    let (mut assessment, protection) = assess_without_verifiers(service, expectations, required).await?;
    assessment.findings.extend(trusted_verifiers(service).await?);
    assessment
        .findings
        .sort_by_key(|finding| std::cmp::Reverse(finding.level));
    Ok((assessment, protection))
}

/// Determines only the service's protection, from the programs that its profile trusts.
///
/// # Errors
/// Fails if a request fails.
pub async fn assess_protection(service: &Service) -> Result<ServiceProtection> {
    let facts = fetch_facts(service).await?;
    let protection = protection::evaluate(service, &facts, &service.trusted_programs()?).await?;
    Ok(protection::check_image_build(protection, &service.application().await?).0)
}

/// Like [`assess`], but skips [`trusted_verifiers`], which needs one request per contract.
///
/// # Errors
/// See [`assess`].
pub async fn assess_state(service: &Service, expectations: Expectations<'_>) -> Result<Assessment> {
    Ok(
        assess_without_verifiers(service, expectations, &TrustedPrograms::default())
            .await?
            .0,
    )
}

async fn assess_without_verifiers(
    service: &Service,
    expectations: Expectations<'_>,
    required: &TrustedPrograms,
) -> Result<(Assessment, ServiceProtection)> {
    let trusted = service.trusted_programs()?.union(required);
    let facts = fetch_facts(service).await?;
    let constitution = service.constitution().await?;
    let members = service.members().await?;
    let application = service.application().await?;
    let judged = Judged::new(service, &facts, &constitution, application, &members).await?;
    let shipped = constitution == expectations.constitution;
    let mut findings = findings::run_checks(
        service.connection(),
        &facts,
        &judged,
        expectations,
        required.node_policy().as_ref(),
        &trusted,
        crate::now(),
    )?;
    let protection = protection::evaluate(service, &facts, &trusted).await?;
    let (protection, image_build) = protection::check_image_build(protection, &judged.application);
    findings.extend(image_build);
    findings.extend(protection::findings(&protection, &facts, &trusted));
    findings.extend(findings::check_private_keys(service.exposed_records().await)?);
    findings.push(shares::share_holders(
        &members,
        facts.info.configuration.recovery_threshold,
        &constitution,
        expectations.constitution,
    ));
    let rehearsals = service.recoveries().await?.rehearsals;
    findings.extend(shares::check_recovery_drills(&members, &rehearsals, crate::now()));
    findings.extend(findings::check_audiences(&service.token_audiences().await?));
    let strangers = service.connection().without_identity()?;
    findings.push(findings::check_anonymous_access(&strangers).await);
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.level));
    let threshold = facts.info.configuration.recovery_threshold;
    let powers = powers(
        &members,
        threshold,
        shipped,
        facts.quote.format == findings::VIRTUAL_EVIDENCE_FORMAT,
    );
    let mut assessment = Assessment {
        judged,
        constitution,
        members,
        findings,
        powers,
    };
    if protection.level < Protection::ProgramAttested
        && !facts.quote.is_virtual()
        && let Some(host) = assessment.powers.iter_mut().find(|power| power.who == HOST_OPERATOR)
    {
        host.what += "; read all secrets and modify anything, if a node runs a program other than cgs";
    }
    Ok((assessment, protection))
}
