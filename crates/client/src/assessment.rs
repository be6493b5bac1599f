//! Assesses a service before a member acknowledges its state (D32, D42). The assessment covers the members, the
//! constitution, the attested software, and what each party can do unilaterally.

mod custody;
mod expiry;
mod finding;
mod findings;
mod judged;
mod powers;
mod protection;
mod shares;
mod verification;
mod verifiers;

pub use custody::EARLIER_HOLDERS;
pub use expiry::expiry;
pub use finding::{
    ACPI, CUSTODY, DEPOSITS, EARLIER_CONSTITUTIONS, EVIDENCE, Finding, IMAGE, IMAGE_BUILD, LAUNCH_MEASUREMENT, LIMITS,
    Level, NO_PROTECTION, PRIVATE_KEYS, PROGRAM_ATTESTED, PROGRAM_NOT_ATTESTED, QUORUMS, RECOVERY_DRILLS, RECOVERY_KEY,
    REMOVED_NODES, RESUME, RISK, SERVICE_CERTIFICATE, SERVICE_KEY, TOKEN_AUDIENCE,
};
pub use judged::{Judged, JudgedMember};
pub use powers::{ALL_BUT_ONE, ANY_PARTY, EACH_MEMBER, HOST_OPERATOR, Power, powers};
pub use verifiers::{TrustedVerifiers, trusted_verifiers};

use crypto::Certificate;

use crate::{
    Invitation, Member, Names, NodePolicy, NodeState, Quote, Result, Service, ServiceInfo,
    custody::{Acknowledge, Acknowledged, CustodyReport},
    invitation::join_policy,
    protection::{Protection, ServiceProtection, TrustedPrograms},
};

/// Expected properties of the service.
#[derive(Debug, Clone, Copy)]
pub struct Expectations<'a> {
    /// The constitution bundled with this client.
    pub constitution: &'a str,
    /// The member's invitation. Without it, the invitation that the profile keeps is used until the member is active.
    pub invitation: Option<&'a Invitation>,
    /// Hex-encoded SHA-256 hash of the only executable to accept.
    pub build: Option<&'a str>,
}

/// The overall outcome of an assessment.
#[derive(Debug, Clone, Copy, PartialEq, Eq, derive_more::Display)]
pub enum Verdict {
    /// All findings match the expectations, and the attestation evidence contains the expected values. Whether
    /// those values prove which software is running depends on [`Assessment::protection`].
    #[display("verified")]
    Verified,
    /// No finding contradicts the expectations, but there is no evidence of which software is running.
    #[display("application NOT verifiable")]
    NotVerifiable,
    /// At least one finding contradicts the expectations.
    #[display("NOT AS EXPECTED: do not accept")]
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
    pub fn has_bare_measurement(&self) -> bool {
        self.findings.iter().any(|finding| finding.what == LAUNCH_MEASUREMENT)
    }

    fn has_compared_invitation(&self) -> bool {
        self.findings.iter().any(|finding| finding.what == finding::INVITED_SERVICE)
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
        let outcome = self.activate_with(judged, &Acknowledge::default()).await?;
        Ok(outcome.map(|acknowledged| acknowledged.state_digest))
    }

    /// Like [`Self::activate`], with the member's choices, and with a result that includes the gate's warnings.
    ///
    /// # Errors
    /// See [`Self::activate`] and [`Self::acknowledge_confirming`]. The profile must first have
    /// [recorded](Self::record_verification) the verification of `judged`.
    pub async fn activate_with(
        &self,
        judged: &Judged,
        options: &Acknowledge,
    ) -> Result<Result<Acknowledged, Vec<String>>> {
        let is_verified = (self.verified_state()?).is_some_and(|verified| verified.changes(judged).is_empty());
        let prepared = self.prepare_acknowledgement(options, is_verified).await?;
        let digest = self.update_state_digest().await?;
        let AssessedState { judged: mut later, .. } = AssessedState::read(self).await?;
        // The threshold rises when another invited member becomes active. Any other cause is an accepted proposal,
        // which is reported itself.
        if later.accepted_proposals == judged.accepted_proposals {
            later.recovery_threshold = later.recovery_threshold.min(judged.recovery_threshold);
        }
        let changes = judged.changes(&later);
        if !changes.is_empty() {
            return Ok(Err(changes));
        }
        self.send_acknowledgement(&digest, prepared).await.map(Ok)
    }

    /// Determines the service's protection from the given programs.
    pub(crate) async fn protection_trusting(&self, trusted: &TrustedPrograms) -> Result<ServiceProtection> {
        let (facts, application, cluster) =
            tokio::try_join!(fetch_facts(self), self.application(), protection::ClusterFacts::read(self))?;
        let protection = protection::evaluate(self, &facts, cluster, trusted).await?;
        Ok(protection::check_image_build(protection, &application).0)
    }
}

/// The part of a service's state that a member acknowledges.
struct AssessedState {
    facts: ServiceFacts,
    constitution: String,
    members: Vec<Member>,
    judged: Judged,
}

impl AssessedState {
    async fn read(service: &Service) -> Result<Self> {
        let (facts, constitution, members, application, proposals) = tokio::try_join!(
            Box::pin(fetch_facts(service)),
            service.constitution(),
            service.members(),
            service.application(),
            service.proposals()
        )?;
        let judged = Judged::new(service, &facts, &constitution, application, &members, proposals);
        Ok(Self { facts, constitution, members, judged })
    }
}

async fn fetch_facts(service: &Service) -> Result<ServiceFacts> {
    let (quote, info, node) = tokio::try_join!(service.quote(), service.service_info(), service.node_state())?;
    let join_policy = if quote.is_virtual() { None } else { Some(join_policy(service.connection()).await?) };
    Ok(ServiceFacts {
        info,
        node,
        join_program: join_policy.as_ref().and_then(|policy| policy.join_program.clone()),
        voted_policy: join_policy.map(NodePolicy::from_join_policy),
        quote,
        tls: service.connection().peer(),
    })
}

/// Reads a service's state and compares it with the expectations. The connected node must also satisfy the
/// [policy](TrustedPrograms::node_policy) of `required`, whose programs are trusted in addition to the profile's.
///
/// # Errors
/// Fails if a request fails. An unexpected response is reported as a finding, not an error.
pub async fn assess(
    service: &Service,
    expectations: Expectations<'_>,
    required: &TrustedPrograms,
) -> Result<(Assessment, ServiceProtection, CustodyReport)> {
    let assessing = Box::pin(assess_without_verifiers(service, expectations, required));
    let (assessed, verifiers) = tokio::join!(assessing, trusted_verifiers(service));
    let (mut assessment, protection, report) = assessed?;
    assessment.findings.extend(verifiers?);
    assessment.findings.sort_by_key(|finding| std::cmp::Reverse(finding.level));
    Ok((assessment, protection, report))
}

/// Determines only the service's protection, from the programs that its profile trusts.
pub async fn assess_protection(service: &Service) -> Result<ServiceProtection> {
    service.protection_trusting(&service.trusted_programs()?).await
}

/// Like [`assess`], but skips [`trusted_verifiers`], which needs one request per contract.
///
/// # Errors
/// See [`assess`].
pub async fn assess_state(service: &Service, expectations: Expectations<'_>) -> Result<Assessment> {
    Ok(assess_without_verifiers(service, expectations, &TrustedPrograms::default()).await?.0)
}

/// In a strict service, a member that can decrypt the ledger alone can be removed only with its own vote.
fn restrict_removals(powers: &mut Vec<Power>, members: &[Member], threshold: u64) {
    let names = Names::new(members);
    let is_quorum = |member: &&Member| member.holds_recovery_secret() || (member.holds_share() && threshold <= 1);
    powers::restrict_removals(powers, |name| {
        members.iter().filter(is_quorum).any(|member| names.of(&member.id) == name)
    });
}

async fn assess_without_verifiers(
    service: &Service,
    expectations: Expectations<'_>,
    required: &TrustedPrograms,
) -> Result<(Assessment, ServiceProtection, CustodyReport)> {
    let trusted = service.trusted_programs()?.union(required);
    let strangers = service.connection().without_identity()?;
    let (state, cluster, report, exposed, recoveries, audiences, anonymous_access) = tokio::join!(
        Box::pin(AssessedState::read(service)),
        protection::ClusterFacts::read(service),
        Box::pin(service.custody_report(&trusted)),
        service.exposed_records(),
        service.recoveries(),
        service.token_audiences(),
        findings::check_anonymous_access(&strangers),
    );
    let AssessedState { facts, constitution, members, judged } = state?;
    let report = report?;
    let shipped = constitution == expectations.constitution;
    let is_active =
        (members.iter()).any(|member| Some(member.id.as_str()) == service.calling_member() && member.is_active());
    let kept = (service.gate_state()?.invitation).filter(|_| expectations.invitation.is_none() && !is_active);
    let expectations = Expectations { invitation: expectations.invitation.or(kept.as_ref()), ..expectations };
    let mut findings = findings::run_checks(
        service.connection(),
        &facts,
        &judged,
        expectations,
        required.node_policy().as_ref(),
        &trusted,
        crate::now(),
    )?;
    let names = Names::new(&members);
    findings.extend(custody::findings(&report, &names));
    let upcoming = report.quorums.after_activation.as_ref();
    let threshold = upcoming.map_or(judged.recovery_threshold, |quorum| quorum.threshold);
    findings.push(shares::check_recovery_threshold(&Judged { recovery_threshold: threshold, ..judged.clone() }));
    let protection = protection::evaluate(service, &facts, cluster?, &trusted).await?;
    let (protection, image_build) = protection::check_image_build(protection, &judged.application);
    findings.extend(image_build);
    findings.extend(protection::findings(&protection, &facts, &trusted, report.custody.service_key));
    findings.extend(findings::check_private_keys(exposed)?);
    let mut holders =
        shares::share_holders(&members, judged.recovery_threshold, &constitution, expectations.constitution);
    if upcoming.is_some() && report.quorums.current.is_some() {
        holders.text.insert_str(0, "until you are active, ");
    }
    findings.push(holders);
    let rehearsals = recoveries?.rehearsals;
    findings.extend(shares::check_recovery_drills(&members, &rehearsals, crate::now()));
    findings.extend(findings::check_audiences(&audiences?));
    findings.push(anonymous_access);
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.level));
    let is_virtual = facts.quote.format == findings::VIRTUAL_EVIDENCE_FORMAT;
    let mut powers = powers(&members, threshold, shipped, is_virtual);
    if report.custody.is_strict {
        restrict_removals(&mut powers, &members, threshold);
    }
    powers.extend(powers::merge(custody::powers(&report, &names)));
    let mut assessment = Assessment { judged, constitution, members, findings, powers };
    if protection.level < Protection::ProgramAttested
        && !facts.quote.is_virtual()
        && let Some(host) = assessment.powers.iter_mut().find(|power| power.who == HOST_OPERATOR)
    {
        host.what += "; read all secrets and modify anything, if a node runs a program other than cgs";
    }
    Ok((assessment, protection, report))
}
