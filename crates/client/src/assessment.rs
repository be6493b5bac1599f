//! Assessment of a service before a member acknowledges its state (D32, D42): the members, the constitution, the
//! attested software, and the powers of each single party.

mod expiry;
mod finding;
mod findings;
mod judged;
mod powers;
mod shares;
mod verifiers;

pub use expiry::expiry;
pub use finding::{
    EVIDENCE, Finding, LAUNCH_MEASUREMENT, Level, PRIVATE_KEYS, RECOVERY_DRILLS, SERVICE_CERTIFICATE, TOKEN_AUDIENCE,
};
pub use judged::{Judged, JudgedMember};
pub use powers::{ALL_BUT_ONE, ANY_PARTY, EACH_MEMBER, HOST_OPERATOR, Power, powers};
pub use verifiers::{TrustedVerifiers, trusted_verifiers};

use crypto::Certificate;

use crate::{Invitation, Member, NodePolicy, NodeState, Quote, Result, Service, ServiceInfo, invitation::join_policy};

/// Expected properties of the service.
#[derive(Debug, Clone, Copy)]
pub struct Expectations<'a> {
    /// Constitution that ships with this client.
    pub constitution: &'a str,
    /// Invitation of the member.
    pub invitation: Option<&'a Invitation>,
    /// SHA-256 of the only accepted executable, hex.
    pub build: Option<&'a str>,
}

/// Result of an assessment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// All findings are as expected, and the attestation evidence has the expected values. These prove the software unless
    /// [`Assessment::has_bare_measurement`] is true.
    Verified,
    /// No finding contradicts the expectations, but no evidence proves the software.
    NotVerifiable,
    /// At least one finding contradicts the expectations.
    NotAsExpected,
}

/// Findings about a service.
#[derive(Debug)]
pub struct Assessment {
    /// The assessed state, for [`Service::activate`].
    pub judged: Judged,
    /// Text of the constitution.
    pub constitution: String,
    /// Members.
    pub members: Vec<Member>,
    /// Findings, the most important first.
    pub findings: Vec<Finding>,
    /// Powers of each single party.
    pub powers: Vec<Power>,
}

impl Assessment {
    /// Returns whether the evidence rests on a launch measurement alone, which covers cgs only if it was computed from an image that
    /// contains cgs.
    #[must_use]
    pub fn has_bare_measurement(&self) -> bool {
        self.findings.iter().any(|finding| finding.what == LAUNCH_MEASUREMENT)
    }

    /// Returns the result.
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

/// Responses of the service that an assessment is based on.
pub(crate) struct Facts {
    pub(crate) info: ServiceInfo,
    pub(crate) node: NodeState,
    pub(crate) quote: Quote,
    /// Accepted join policy; `None` on the platform `virtual`.
    pub(crate) voted_policy: Option<NodePolicy>,
    /// Program of the members that admits nodes by signed statements about their software.
    pub(crate) join_program: Option<String>,
    /// Certificate of the TLS connection.
    pub(crate) tls: Option<Certificate>,
}

impl Service {
    /// Acknowledges the state of the service unless it differs from the assessed one (D42).
    ///
    /// The service first computes the digest, then the state is read again. That state is at or after the digest, so
    /// if it equals the assessed one, no decision was made before the digest either.
    ///
    /// # Errors
    /// Errors of the requests. The inner error lists the differences.
    pub async fn activate(&self, judged: &Judged) -> Result<Result<String, Vec<String>>> {
        let digest = self.update_state_digest().await?;
        let constitution = self.constitution().await?;
        let members = self.members().await?;
        let application = self.application().await?;
        let later = Judged::new(self, &facts(self).await?, &constitution, application, &members).await?;
        let changes = judged.changes(&later);
        if !changes.is_empty() {
            return Ok(Err(changes));
        }
        self.acknowledge(&digest).await?;
        Ok(Ok(digest))
    }
}

async fn facts(service: &Service) -> Result<Facts> {
    let quote = service.quote().await?;
    let join_policy = if quote.is_virtual() {
        None
    } else {
        Some(join_policy(service.connection()).await?)
    };
    Ok(Facts {
        info: service.service_info().await?,
        node: service.node_state().await?,
        join_program: join_policy.as_ref().and_then(|policy| policy.join_program.clone()),
        voted_policy: join_policy.map(NodePolicy::from_join_policy),
        quote,
        tls: service.connection().peer(),
    })
}

/// Reads the state of a service and compares it with the expectations.
///
/// # Errors
/// Errors of the requests. An unexpected response is a finding, not an error.
pub async fn assess(service: &Service, expectations: Expectations<'_>) -> Result<Assessment> {
    let mut assessment = assess_state(service, expectations).await?;
    assessment.findings.extend(trusted_verifiers(service).await?);
    assessment
        .findings
        .sort_by_key(|finding| std::cmp::Reverse(finding.level));
    Ok(assessment)
}

/// As [`assess`], without the [`trusted_verifiers`], which take a request for each contract.
///
/// # Errors
/// As [`assess`].
pub async fn assess_state(service: &Service, expectations: Expectations<'_>) -> Result<Assessment> {
    let facts = facts(service).await?;
    let constitution = service.constitution().await?;
    let members = service.members().await?;
    let application = service.application().await?;
    let judged = Judged::new(service, &facts, &constitution, application, &members).await?;
    let shipped = constitution == expectations.constitution;
    let mut findings = findings::all(service.connection(), &facts, &judged, expectations, crate::now())?;
    findings.extend(findings::private_keys(service.exposed_records().await)?);
    findings.push(shares::share_holders(
        &members,
        facts.info.configuration.recovery_threshold,
        &constitution,
        expectations.constitution,
    ));
    let rehearsals = service.recoveries().await?.rehearsals;
    findings.extend(shares::rehearsed(&members, &rehearsals, crate::now()));
    findings.extend(findings::audiences(&service.token_audiences().await?));
    let strangers = service.connection().without_identity()?;
    findings.push(findings::strangers(&strangers).await);
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.level));
    let threshold = facts.info.configuration.recovery_threshold;
    let powers = powers(&members, threshold, shipped, facts.quote.format == findings::VIRTUAL);
    let mut assessment = Assessment {
        judged,
        constitution,
        members,
        findings,
        powers,
    };
    if assessment.has_bare_measurement()
        && let Some(host) = assessment.powers.iter_mut().find(|power| power.who == HOST_OPERATOR)
    {
        host.what += "; read all secrets and modify anything, if the launch measurement does not cover cgs";
    }
    Ok(assessment)
}
