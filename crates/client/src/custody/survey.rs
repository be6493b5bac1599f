//! Reads everything about a service on which the gate's findings depend.

use connection::{
    concurrent::join_all,
    finding::{Concern, RiskFinding},
    witnesses::key_id,
};

use super::{
    cache::SetupVersion,
    chain::Custody,
    keys::KeyHistory,
    state::GateState,
    votes::{AUTOMATIC_CONSTITUTION, Supported, open_proposal_risks},
};
use crate::{
    ClientError, CopyWatch, Hint, Member, NodeState, Proposal, ProposalState, Result, Service, ServiceStatus, Switch,
    protection::{Protection, ServiceProtection, TrustedPrograms},
};

/// The options under which an operator's proposal needs no vote.
const AUTOMATIC_APPROVALS: [&str; 4] = [
    AUTOMATIC_CONSTITUTION,
    "autoapprove-cleanroompolicy-proposal",
    "autoapprove-deploymentspec-proposal",
    "autoapprove-deploymentinfo-proposal",
];

/// A service's state, as it concerns the caller's deposits.
#[derive(Debug)]
pub(super) struct Survey {
    pub(super) state: GateState,
    pub(super) custody: Custody,
    pub(super) keys: KeyHistory,
    pub(super) is_open: bool,
    pub(super) members: Vec<Member>,
    /// The caller, unless it is a user or anonymous.
    pub(super) caller: Option<Member>,
    pub(super) recovery_threshold: u64,
    /// The digests of the constitutions that proposals have set, if the chain does not cover the whole history.
    pub(super) proposed_constitutions: Vec<String>,
    pub(super) supported: Vec<Supported>,
    /// The findings about the nodes, the options and the open proposals for which the caller has voted, and about
    /// requests that the service refused.
    pub(super) setup: Vec<RiskFinding>,
}

/// The findings about the nodes and the options if they are cached, and otherwise the responses that they follow from.
enum Setup {
    Checked(Vec<RiskFinding>),
    Read(Box<SetupFacts>),
}

struct SetupFacts {
    protection: Result<ServiceProtection>,
    node: Result<NodeState>,
    approvals: Result<Vec<&'static str>>,
}

/// How to treat a refused request to the application, which a service that is restarting does not serve.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refusals {
    Fail,
    Report,
}

impl Refusals {
    /// Returns the result of a request. A refusal that is to be reported is added to `findings`.
    pub(super) fn apply<T: Default>(self, result: Result<T>, what: &str, findings: &mut Vec<RiskFinding>) -> Result<T> {
        match result {
            Err(why @ ClientError::Refused { .. }) if self == Self::Report => {
                findings.push(unchecked(what, &why));
                Ok(T::default())
            }
            result => result,
        }
    }
}

/// Reports that `what` could not be checked.
fn unchecked(what: &str, why: &ClientError) -> RiskFinding {
    let why = why.to_string();
    let text = format!("{what} could not be checked: {}", why.trim_end_matches('.'));
    RiskFinding::new(Concern::Unchecked, text)
}

impl Survey {
    pub(super) fn caller_id(&self) -> Option<&str> {
        self.caller.as_ref().map(|caller| caller.id.as_str())
    }
}

impl Service {
    /// Reads the rest of the state after `custody`. If the chain grows in between, the service refuses the deposit that
    /// names its previous head.
    pub(super) async fn survey(&self, custody: Custody, refusals: Refusals) -> Result<Survey> {
        self.survey_trusting(custody, refusals, &TrustedPrograms::default()).await
    }

    /// Like [`Self::survey`], but trusts `programs` in addition to the profile's.
    pub(super) async fn survey_trusting(
        &self,
        custody: Custody,
        refusals: Refusals,
        programs: &TrustedPrograms,
    ) -> Result<Survey> {
        let watch = CopyWatch::new(custody.chain.head());
        self.watched(&watch).read_survey(custody, refusals, programs).await
    }

    async fn read_survey(&self, custody: Custody, refusals: Refusals, programs: &TrustedPrograms) -> Result<Survey> {
        let state = self.gate_state()?;
        // The proposals are read first, so that one which is accepted meanwhile is not missed.
        let proposals = self.proposals().await?;
        let accepted: Vec<&Proposal> =
            (proposals.iter()).filter(|proposal| proposal.state == ProposalState::Accepted).collect();
        let trusted = self.gate_programs()?.union(programs);
        let version = SetupVersion {
            head: custody.chain.head(),
            accepted_proposals: accepted.len(),
            trusted: serde_json::json!(trusted),
            node: self.connection().peer().map(|certificate| certificate.id()),
        };
        let cached = self.gate_cache().setup.clone().filter(|(cached, _)| *cached == version);
        let unrecorded = if custody.chain.is_complete() { &[][..] } else { &accepted };
        // These requests do not wait for the service's status. A response that does not apply to it is ignored.
        let (info, members, setup, decisions, supported) = tokio::join!(
            self.service_info(),
            self.members(),
            Box::pin(async {
                match cached {
                    Some((_, findings)) => Setup::Checked(findings),
                    None => Setup::Read(Box::new(self.read_setup(&trusted).await)),
                }
            }),
            self.decisions(unrecorded),
            Box::pin(async {
                match self.calling_member().filter(|_| custody.head().is_some()) {
                    Some(me) => self.supported_proposals(me, &proposals).await,
                    None => Ok(Vec::new()),
                }
            }),
        );
        let info = info?;
        let members = members?;
        let is_open = info.status == ServiceStatus::Open;
        let mut setup = match setup {
            Setup::Checked(findings) => findings,
            Setup::Read(facts) => self.check_setup(*facts, version, is_open, refusals)?,
        };
        let decisions = decisions?;
        let caller = members.iter().find(|member| Some(member.id.as_str()) == self.calling_member());
        let supported = refusals.apply(caller.map_or(Ok(Vec::new()), |_| supported), "your votes", &mut setup)?;
        setup.extend(open_proposal_risks(&supported, &custody.chain));
        Ok(Survey {
            state,
            keys: KeyHistory::verify(&custody.chain, &key_id(self.connection().service())?, &trusted),
            is_open,
            caller: caller.cloned(),
            recovery_threshold: info.configuration.recovery_threshold,
            proposed_constitutions: decisions.into_iter().flat_map(|made| made.constitutions).collect(),
            supported,
            setup,
            members,
            custody,
        })
    }

    /// Returns the programs that the gate's profile trusts.
    pub(crate) fn gate_programs(&self) -> Result<TrustedPrograms> {
        let trusted = (self.gate_profile()).map(|(profiles, name)| profiles.trusted_programs(name));
        Ok(trusted.transpose()?.unwrap_or_default())
    }

    async fn read_setup(&self, trusted: &TrustedPrograms) -> SetupFacts {
        let (protection, node, approvals) =
            tokio::join!(self.protection_trusting(trusted), self.node_state(), self.automatic_approvals());
        SetupFacts { protection, node, approvals }
    }

    /// Checks the nodes, the resume mode and the automatic approvals.
    fn check_setup(
        &self,
        facts: SetupFacts,
        version: SetupVersion,
        is_open: bool,
        refusals: Refusals,
    ) -> Result<Vec<RiskFinding>> {
        let SetupFacts { protection, node, approvals } = facts;
        let approvals = if is_open { approvals } else { Ok(Vec::new()) };
        let protection = protection?;
        let mut findings = Vec::new();
        match protection.level {
            Protection::None => findings.push(RiskFinding::new(
                Concern::VirtualPlatform,
                format!("the service's host can read every secret ({})", protection.explanation()),
            )),
            Protection::MemoryEncrypted => findings.push(
                RiskFinding::new(
                    Concern::UnattestedProgram,
                    format!("the service's program is not attested ({})", protection.explanation()),
                )
                .then(Hint::NameProgram),
            ),
            Protection::ProgramAttested => {}
        }
        if !(node?.resume).is_some_and(|resume| matches!(resume.mode.as_str(), "witnessed" | "recovery")) {
            let text = "the host can restart the service from an older disk without the members' confirmation";
            findings.push(RiskFinding::new(Concern::UnwitnessedRestarts, text));
        }
        let is_complete = approvals.is_ok() && is_open && version.head.length > 0 && self.connection().is_on_one_copy();
        for option in refusals.apply(approvals, "the service's options", &mut findings)? {
            let text = format!("an operator can decide without a vote while {option} is enabled");
            let hint = Hint::DisableOption { option: option.to_owned() };
            findings.push(RiskFinding::caused_by(Concern::AutomaticApproval, text, [option.to_owned()]).then(hint));
        }
        if is_complete {
            self.gate_cache().setup = Some((version, findings.clone()));
        }
        Ok(findings)
    }

    async fn automatic_approvals(&self) -> Result<Vec<&'static str>> {
        let statuses = join_all(AUTOMATIC_APPROVALS.map(|option| self.service_option(option)).into()).await;
        let mut enabled = Vec::new();
        for (option, status) in AUTOMATIC_APPROVALS.into_iter().zip(statuses) {
            if status?.status == Switch::Enabled {
                enabled.push(option);
            }
        }
        Ok(enabled)
    }
}
