//! Acknowledgements in which a member confirms its recovery key and signs the risks that it accepts.

use connection::finding::{Concern, Refusal, RiskFinding};
use protocol::custody::Risk;
use serde::Serialize;
use serde_json::json;

use super::{
    acceptance::{Acceptance, SignedFields},
    recovery_key::{RecoveryKey, RecoveryKeyStatus, registered_key},
    risks::{check_recovery_key, failed_verification},
    state::{AcceptedRisks, Verification},
    survey::Refusals,
};
use crate::{ClientError, Hint, Member, MemberKeys, MemberRequest, Result, Service, protection::TrustedPrograms};

/// What a member adds to an acknowledgement. By default, it confirms only the recovery key next to its signing key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Acknowledge {
    acceptance: Acceptance,
    recovery_key: Option<RecoveryKey>,
}

impl Acknowledge {
    /// Accepts risks, in addition to those that the member has already accepted.
    #[must_use]
    pub fn accept(self, acceptance: Acceptance) -> Self {
        Self { acceptance, ..self }
    }

    /// Compares the registered recovery key with this key, instead of the [profile's](crate::Profile::recovery_key_file).
    #[must_use]
    pub fn recovery_key(self, key: RecoveryKey) -> Self {
        Self { recovery_key: Some(key), ..self }
    }
}

/// The result of an acknowledgement.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Acknowledged {
    /// The state digest that the member signed.
    pub state_digest: String,
    /// How the registered recovery key compares with the member's own.
    pub recovery_key: RecoveryKeyStatus,
    /// The findings that the member has not accepted. The [blocking](RiskFinding::is_blocking) ones will stop its
    /// deposits.
    pub warnings: Vec<RiskFinding>,
    /// Whether the member has no spare key. The caller must then create and register one, because the other members
    /// may be unable to replace a member whose key is lost.
    pub needs_spare_key: bool,
}

/// An acknowledgement that has passed the profile's checks.
#[derive(Debug)]
pub(crate) struct PreparedAcknowledgement {
    fields: SignedFields,
    /// All that the member has accepted.
    accepted: AcceptedRisks,
    outcome: Acknowledged,
}

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Payload<'a> {
    state_digest: &'a str,
    #[serde(flatten)]
    fields: &'a SignedFields,
}

type Preparation<'a> = std::pin::Pin<Box<dyn Future<Output = Result<PreparedAcknowledgement>> + Send + 'a>>;

impl Service {
    /// Like [`Self::acknowledge`], but also confirms the member's recovery key and signs the risks that it accepts.
    ///
    /// # Errors
    /// [`ClientError::Blocked`] if the profile holds another recovery key, or would activate the member without a
    /// passed verification.
    pub async fn acknowledge_confirming(&self, state_digest: &str, options: &Acknowledge) -> Result<Acknowledged> {
        self.check_not_activating().await?;
        let prepared = self.prepare_acknowledgement(options, false).await?;
        self.send_acknowledgement(state_digest, prepared).await
    }

    /// Accepts current findings for all later deposits. An active member signs the acceptance, so that its other
    /// profiles inherit it. For any other caller, only this profile stores it.
    ///
    /// # Errors
    /// See [`Self::acknowledge_confirming`].
    pub async fn accept_risks(&self, acceptance: &Acceptance) -> Result<()> {
        if !self.is_active_member().await? {
            let findings = self.custody_report(&TrustedPrograms::default()).await?.risks;
            return self.accept_in_profile(&findings, acceptance).await;
        }
        let options = Acknowledge::default().accept(acceptance.clone());
        let prepared = self.prepare_acknowledgement(&options, false).await?;
        let digest = self.update_state_digest().await?;
        self.send_acknowledgement(&digest, prepared).await.map(drop)
    }

    /// Refuses an acknowledgement that would activate the member without [`Self::activate_with`].
    pub(crate) async fn check_not_activating(&self) -> Result<()> {
        if !self.is_active_member().await? {
            return block(&[not_verified()]);
        }
        Ok(())
    }

    async fn is_active_member(&self) -> Result<bool> {
        let members = self.members().await?;
        Ok((members.iter()).any(|member| Some(member.id.as_str()) == self.calling_member() && member.is_active()))
    }

    /// Runs the checks for an acknowledgement. `is_verified` says whether it concerns the state that the profile's
    /// last verification assessed. The future is boxed to limit the nesting depth of its callers' types.
    pub(crate) fn prepare_acknowledgement<'a>(
        &'a self,
        options: &'a Acknowledge,
        is_verified: bool,
    ) -> Preparation<'a> {
        Box::pin(async move {
            let id = self.connection().identity()?.id();
            let surveying = async { self.survey(self.custody().await?, Refusals::Report).await };
            let (survey, keys) = tokio::join!(surveying, self.members_keys());
            let survey = survey?;
            let is_joining = !survey.caller.as_ref().is_some_and(Member::is_active);
            if is_joining {
                self.check_recovery_key_is_unshared(survey.caller.as_ref())?;
                let verification = survey.state.verification;
                block(check_verification(verification, is_verified, &options.acceptance).as_slice())?;
            }
            let key = match &survey.caller {
                Some(caller) => {
                    let confirmation = survey.custody.confirmations.get(id);
                    let given = options.recovery_key.as_ref();
                    self.recovery_key_status(caller, confirmation, given, is_joining)?
                }
                None => RecoveryKeyStatus::NoShare,
            };
            let key_finding = check_recovery_key(key);
            block(key_finding.as_slice())?;

            let mut warnings = survey.findings();
            let accepted = (self.extend_accepted_risks(&survey, &warnings, &options.acceptance)).await?;
            warnings.retain(|finding| !Acceptance::default().covers(finding, &accepted.causes));
            warnings.extend(key_finding);

            let mut fields = SignedFields::from_accepted(&accepted);
            let registered = survey.caller.as_ref().and_then(registered_key);
            fields.confirmation.recovery_key = registered.filter(|_| key == RecoveryKeyStatus::Confirmed);
            let lacks_spare = |keys: &MemberKeys| keys.member_id == id && keys.spare_key.is_none();
            let outcome = Acknowledged {
                state_digest: String::new(),
                recovery_key: key,
                warnings,
                needs_spare_key: keys?.iter().flatten().any(lacks_spare),
            };
            Ok(PreparedAcknowledgement { fields, accepted, outcome })
        })
    }

    pub(crate) async fn send_acknowledgement(
        &self,
        state_digest: &str,
        prepared: PreparedAcknowledgement,
    ) -> Result<Acknowledged> {
        let fields = &prepared.fields;
        let payload = json!(Payload { state_digest, fields }).to_string();
        self.submit(MemberRequest::Acknowledgement(&payload)).await?;
        self.reserve_recovery_key(fields.confirmation.recovery_key.as_ref())?;
        let PreparedAcknowledgement { accepted, outcome, .. } = prepared;
        self.update_gate_state(|state| {
            // From now on, the member votes on the changes that would contradict its invitation.
            state.invitation = None;
            state.accepted = Some(accepted);
        })?;
        Ok(Acknowledged { state_digest: state_digest.to_owned(), ..outcome })
    }
}

fn block(findings: &[RiskFinding]) -> Result<()> {
    Refusal::from_findings(findings).map_or(Ok(()), |refusal| Err(ClientError::Blocked { refusal }))
}

fn not_verified() -> RiskFinding {
    let text = "a member becomes active only after a passed verification";
    RiskFinding::new(Concern::NotVerified, text).then(Hint::VerifyAndActivate)
}

fn check_verification(verification: Verification, is_verified: bool, acceptance: &Acceptance) -> Option<RiskFinding> {
    let unproven = |concern| {
        let finding = RiskFinding::new(concern, "the last verification could not prove which software is running");
        Some(finding).filter(|finding| !acceptance.covers(finding, &std::collections::BTreeSet::new()))
    };
    match verification {
        Verification::Mismatch => Some(failed_verification()),
        _ if !is_verified => Some(not_verified()),
        Verification::Passed => None,
        Verification::Unproven(Some(Risk::VirtualPlatform)) => unproven(Concern::VirtualPlatform),
        Verification::Unproven(Some(_)) => unproven(Concern::UnattestedProgram),
        Verification::Unproven(None) | Verification::Missing => Some(not_verified()),
    }
}
