//! The risks that an owner accepts: for one request, in its profile, or with its signature.

use std::collections::BTreeSet;

use base64::prelude::*;
use connection::{
    finding::{Concern, RiskFinding},
    witnesses::key_id,
};
use crypto::{Certificate, PublicKey, cose::Sign1};
use protocol::custody::{Confirmation, CustodyChain, Risk};
use serde::{Deserialize, Serialize};

use super::{
    state::AcceptedRisks,
    survey::{Refusals, Survey},
};
use crate::{ContractState, Result, Service};

/// The findings that an owner accepts now. The default accepts nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Acceptance {
    risks: BTreeSet<Risk>,
    causes: BTreeSet<String>,
}

impl Acceptance {
    /// Accepts whatever is currently found under these risks.
    pub fn from_risks(risks: &[Risk]) -> Self {
        Self { risks: risks.iter().copied().collect(), ..Self::default() }
    }

    /// Accepts only these [causes](RiskFinding::causes), for example those that a form has displayed.
    pub fn from_causes(causes: impl IntoIterator<Item = String>) -> Self {
        Self { causes: causes.into_iter().collect(), ..Self::default() }
    }

    /// Returns whether this acceptance, together with the `earlier` accepted causes, covers a finding.
    pub(super) fn covers(&self, finding: &RiskFinding, earlier: &BTreeSet<String>) -> bool {
        let is_known = |cause| self.causes.contains(cause) || earlier.contains(cause);
        let is_named = self.risks.iter().any(|risk| finding.concern.is_covered_by(*risk));
        // See `extend_accepted_risks`.
        let was_named = finding.concern == Concern::UnlockedKey
            && finding.concern.cause().is_some_and(|cause| earlier.contains(&cause));
        finding.risk.is_some() && (is_named || was_named || finding.causes.iter().all(is_known))
    }

    /// Marks the findings that this acceptance or the `earlier` accepted causes cover.
    pub(super) fn mark(&self, findings: &mut [RiskFinding], earlier: &BTreeSet<String>) {
        for finding in findings {
            finding.is_accepted = self.covers(finding, earlier);
        }
    }

    /// Returns whether the owner chooses to leave its secrets unlocked.
    pub(super) fn opts_out_of_locks(&self) -> bool {
        self.risks.contains(&Risk::UnlockedKey)
    }

    fn may_concern_contracts(&self) -> bool {
        self.risks.contains(&Risk::ExistingContract)
            || self.risks.contains(&Risk::UnrestrictedVerifier)
            || self.risks.contains(&Risk::UnidentifiedCleanRoom)
            || !self.causes.is_empty()
    }
}

/// The fields of an acknowledgement's signed payload, other than the state digest.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct SignedFields {
    #[serde(flatten)]
    pub(super) confirmation: Confirmation,
    /// The accepted causes. Only clients interpret them.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    accepted_findings: BTreeSet<String>,
}

impl SignedFields {
    pub(super) fn from_accepted(accepted: &AcceptedRisks) -> Self {
        if accepted.risks.is_empty() {
            return Self::default();
        }
        Self {
            confirmation: Confirmation {
                accepted_risks: accepted.risks.iter().cloned().collect(),
                service_key: Some(accepted.service_key.clone()),
                custody: Some(accepted.custody),
                ..Confirmation::default()
            },
            accepted_findings: accepted.causes.clone(),
        }
    }
}

impl AcceptedRisks {
    /// Returns the acceptances in a base64-encoded acknowledgement, provided that `key` has signed it. The signature of
    /// a key that the member has since replaced accepts nothing.
    fn from_request(request: &str, key: &PublicKey) -> Option<Self> {
        let message = Sign1::from_bytes(&BASE64_STANDARD.decode(request).ok()?).ok()?;
        message.verify(key).ok()?;
        (message.text_header("ccf.gov.msg.type") == Some("ack")).then_some(())?;
        let fields: SignedFields = serde_json::from_slice(message.payload()?).ok()?;
        Some(Self {
            service_key: fields.confirmation.service_key?,
            custody: fields.confirmation.custody?,
            risks: fields.confirmation.accepted_risks.into_iter().collect(),
            causes: fields.accepted_findings,
        })
    }

    fn applies_to(&self, service_keys: &[String], chain: &CustodyChain) -> bool {
        service_keys.contains(&self.service_key) && chain.up_to(&self.custody).is_some()
    }
}

impl Service {
    /// Returns what the caller has accepted for this service and its history, in this profile or with its signature.
    pub(super) fn accepted_risks(&self, survey: &Survey) -> Result<AcceptedRisks> {
        let service_key = key_id(self.connection().service())?;
        let mut keys = vec![service_key.clone()];
        if let Some((profiles, name)) = self.gate_profile() {
            for earlier in profiles.earlier_services(name)? {
                keys.push(key_id(&Certificate::from_pem(&earlier.service_certificate)?)?);
            }
        }
        let confirmation = survey.caller_id().and_then(|id| survey.custody.confirmations.get(id));
        let signed = match confirmation.and_then(|confirmation| confirmation.request.as_deref()) {
            Some(request) => AcceptedRisks::from_request(request, self.connection().identity()?.key().public()),
            None => None,
        };
        let mut all = AcceptedRisks { service_key, custody: survey.custody.chain.head(), ..AcceptedRisks::default() };
        let sources = signed.into_iter().chain(survey.state.accepted.clone());
        for accepted in sources.filter(|accepted| accepted.applies_to(&keys, &survey.custody.chain)) {
            all.risks.extend(accepted.risks);
            all.causes.extend(accepted.causes);
        }
        Ok(all)
    }

    /// Returns the caller's earlier acceptances, extended by those of `findings` that `acceptance` covers.
    pub(super) async fn extend_accepted_risks(
        &self,
        survey: &Survey,
        findings: &[RiskFinding],
        acceptance: &Acceptance,
    ) -> Result<AcceptedRisks> {
        let mut findings = findings.to_vec();
        if acceptance.may_concern_contracts() && survey.is_open {
            for contract in self.contracts(Some(ContractState::Accepted)).await? {
                let checked = self.check_contract(survey, &contract).await?;
                findings.extend(checked.findings.into_iter().chain(checked.lock_finding));
            }
        }
        let mut accepted = self.accepted_risks(survey)?;
        findings.retain(|finding| acceptance.covers(finding, &accepted.causes));
        for finding in findings {
            let is_new = finding.causes.iter().any(|cause| !accepted.causes.contains(cause));
            let named = acceptance.risks.iter().find(|risk| finding.concern.is_covered_by(**risk));
            let risk = named.copied().or(finding.risk).filter(|_| is_new);
            accepted.risks.extend(risk.map(|risk| risk.name().to_owned()));
            accepted.causes.extend(finding.causes);
        }
        // A user's agent cannot be asked at each deposit, so naming this risk also covers later contracts.
        if acceptance.opts_out_of_locks() {
            accepted.risks.insert(Risk::UnlockedKey.name().to_owned());
            accepted.causes.extend(Concern::UnlockedKey.cause());
        }
        Ok(accepted)
    }

    /// Stores in the profile that the owner accepts those of the reported `findings` that `acceptance` covers.
    pub(crate) async fn accept_in_profile(&self, findings: &[RiskFinding], acceptance: &Acceptance) -> Result<()> {
        if *acceptance == Acceptance::default() {
            return Ok(());
        }
        let survey = self.survey(self.custody().await?, Refusals::Report).await?;
        let accepted = self.extend_accepted_risks(&survey, findings, acceptance).await?;
        self.update_gate_state(|state| state.accepted = Some(accepted))
    }
}

#[cfg(test)]
mod tests {
    use crypto::{Curve, SigningKey, cose::GovernanceHeader};
    use protocol::custody::CustodyHead;

    use super::*;
    use crate::custody::{Concern, Refusal};

    #[test]
    fn d243_accepted_reason_for_an_unlocked_key_covers_no_other_reason_or_contract() {
        let finding = |contract, why| crate::custody::Locking::Waived(why).finding(contract, true).unwrap();
        let accepted = BTreeSet::from_iter(finding("x", "no party").causes);
        let covers = |finding, earlier| Acceptance::default().covers(&finding, earlier);
        assert!(covers(finding("x", "no party"), &accepted));
        assert!(!covers(finding("y", "no party"), &accepted) && !covers(finding("x", "draft"), &accepted));
        assert!(covers(finding("y", "draft"), &BTreeSet::from_iter(Concern::UnlockedKey.cause())));
    }

    #[test]
    fn virtual_platform_includes_only_the_risks_that_follow_from_it() {
        let acceptance = Acceptance::from_risks(&[Risk::VirtualPlatform]);
        for (concern, is_covered) in [
            (Concern::VirtualPlatform, true),
            (Concern::UnattestedProgram, true),
            (Concern::TransferableKey, true),
            (Concern::UnwitnessedRestarts, true),
            (Concern::UnlockedKey, false),
            (Concern::StaleKey, false),
            (Concern::CustomConstitution, false),
            (Concern::AutomaticApproval, false),
            (Concern::ExistingContract, false),
            (Concern::UnrestrictedVerifier, false),
        ] {
            let finding = RiskFinding::new(concern, "");
            assert_eq!(acceptance.covers(&finding, &BTreeSet::new()), is_covered, "{concern:?}");
        }
    }

    #[test]
    fn mismatch_and_old_service_cannot_be_accepted() {
        let mut findings = [Concern::FailedVerification, Concern::OldService].map(|kind| RiskFinding::new(kind, "x"));
        Acceptance::from_risks(&Risk::ALL).mark(&mut findings, &BTreeSet::new());
        let refusal = Refusal::from_findings(&findings).unwrap();
        assert_eq!(refusal.findings, findings);
        assert!(!refusal.to_string().contains("--accept"), "{refusal}");
    }

    #[test]
    fn new_cause_needs_a_new_acceptance() {
        let earlier = BTreeSet::from(["ada".to_owned()]);
        let covers = |causes: &[&str]| {
            let causes = causes.iter().map(|cause| (*cause).to_owned());
            Acceptance::default().covers(&RiskFinding::caused_by(Concern::CustomConstitution, "", causes), &earlier)
        };
        assert!(covers(&["ada"]));
        assert!(!covers(&["ada", "cedar"]));
    }

    #[test]
    fn signed_acceptance_needs_the_members_key_service_and_history() {
        let [own, other] = [(); 2].map(|()| SigningKey::generate(Curve::P256).unwrap());
        let accepted = AcceptedRisks {
            service_key: "service".into(),
            custody: CustodyHead::default(),
            risks: ["sole-decryptor".to_owned()].into(),
            causes: ["sole-decryptor:ada".to_owned()].into(),
        };
        let read = |kind, signer: &SigningKey| {
            let header = GovernanceHeader {
                kid: "me",
                kind,
                created_at: 1,
                proposal_id: None,
                reason: None,
                service_key: None,
                upgrade: None,
            };
            let payload = serde_json::to_vec(&SignedFields::from_accepted(&accepted)).unwrap();
            let message = header.sign(Curve::P256, &payload, |data| signer.sign(data)).unwrap();
            AcceptedRisks::from_request(&BASE64_STANDARD.encode(message), own.public())
        };
        assert_eq!(read("ack", &own).as_ref(), Some(&accepted));
        assert_eq!((read("ack", &other), read("proposal", &own)), (None, None));

        let chain = CustodyChain::default();
        assert!(accepted.applies_to(&["service".into()], &chain));
        assert!(!accepted.applies_to(&["other".into()], &chain));
        let elsewhere = AcceptedRisks { custody: CustodyHead::default().extended(&[1; 32]), ..accepted };
        assert!(!elsewhere.applies_to(&["service".into()], &chain));
    }
}
