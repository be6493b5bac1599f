//! A report of who can decrypt what, for `cgs service verify` and the web UI.

use std::collections::BTreeSet;

use connection::finding::{Concern, RiskFinding};
use protocol::{consent::DepositState, custody::CustodyHead, stale_keys::StaleKey};
use serde::Serialize;

use super::{
    acceptance::Acceptance,
    constitutions::is_released_constitution,
    keys::{KeyCustody, KeyHistory},
    quorum::Quorum,
    recovery_key::RecoveryKeyStatus,
    risks::check_recovery_key,
    survey::{Refusals, Survey},
};
use crate::{Member, Result, Service, application::stale_keys, protection::TrustedPrograms};

/// The custody of the caller's secrets. For an invited member, the report anticipates its activation.
#[derive(Debug, Clone, Serialize)]
#[non_exhaustive]
pub struct CustodyReport {
    /// The service's keys and the history of its rules.
    pub custody: CustodySummary,
    /// The groups that can decrypt.
    pub quorums: Quorums,
    /// What the gate finds, apart from the findings about individual contracts.
    pub risks: Vec<RiskFinding>,
}

/// A service's keys and the history of its rules.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct CustodySummary {
    /// The custody chain that was verified, or `None` below format level 3.
    pub head: Option<CustodyHead>,
    /// Whether the service was created as a strict service.
    #[serde(rename = "strict")]
    pub is_strict: bool,
    /// Whether the chain covers the service's whole history.
    #[serde(rename = "complete")]
    pub is_complete: bool,
    /// Which programs can have received the least protected of the service's keys.
    pub service_key: KeyCustody,
    /// Every key that the service has had.
    pub keys: KeyHistory,
    /// Every known constitution. Those in the chain come last, in the order in which they took effect.
    pub constitutions: Vec<ConstitutionRecord>,
    /// The keys that a group which is no longer a quorum could read.
    pub stale_keys: Vec<StaleKey>,
    /// How the caller's registered recovery key compares with its own.
    pub recovery_key: RecoveryKeyStatus,
}

/// A constitution that is or was in force.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct ConstitutionRecord {
    /// The hex-encoded SHA-256 of its source code.
    pub digest: String,
    /// The sequence number at which it took effect, or `None` if that was before the chain began.
    pub seqno: Option<u64>,
    /// Whether it is the default constitution of a cgs release.
    #[serde(rename = "released")]
    pub is_released: bool,
}

/// The groups that can decrypt a copy of the ledger.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct Quorums {
    /// The groups that can decrypt everything stored so far, or `None` if the chain has no epoch.
    pub current: Option<Quorum>,
    /// The groups that will be able to decrypt once the caller is active, or `None` if it is not an invited member or
    /// the service keeps no chain.
    pub after_activation: Option<Quorum>,
    /// The groups that can decrypt each of the caller's deposits that is not locked.
    pub deposits: Vec<DepositReaders>,
}

/// The groups that can decrypt one of the caller's deposits.
#[derive(Debug, Clone, Serialize)]
#[serde(rename_all = "camelCase")]
#[non_exhaustive]
pub struct DepositReaders {
    /// The contract under which the deposit was stored.
    pub contract: String,
    /// The deposit's name.
    pub name: String,
    /// Whether this is the stored value, or a replaced or deleted value, which stays in the ledger.
    pub state: DepositState,
    /// Whether the deposit is older than the chain, so that the founder may be able to decrypt it alone.
    #[serde(rename = "unrecorded")]
    pub is_unrecorded: bool,
    /// The quorums of the epoch in which the deposit was stored and of all later epochs, without duplicates.
    pub quorums: Vec<Quorum>,
    /// The IDs of the other members that can decrypt the deposit alone, with their own key or as the only voter.
    pub sole_readers: Vec<String>,
    /// The IDs of further members that can decrypt it alone if they hold recovery keys that have never been confirmed.
    pub possible_readers: Vec<String>,
}

type Reporting<'a> = std::pin::Pin<Box<dyn Future<Output = Result<CustodyReport>> + Send + 'a>>;

impl Service {
    /// Reports the custody of the caller's secrets, trusting `programs` in addition to the profile's. The future is boxed
    /// to limit the nesting depth of its callers' types.
    pub(crate) fn custody_report<'a>(&'a self, programs: &'a TrustedPrograms) -> Reporting<'a> {
        Box::pin(async move {
            let custody = self.custody().await?;
            let has_keys =
                custody.head().is_some() && (self.calling_member().is_some() || self.connection().has_token());
            let stale = async { if has_keys { self.stale_keys().await } else { Ok(Vec::new()) } };
            let (survey, stale) = tokio::join!(self.survey_trusting(custody, Refusals::Report, programs), stale);
            let survey = survey?;
            let mut key = RecoveryKeyStatus::NoShare;
            if let Some(caller) = &survey.caller {
                let confirmation = survey.custody.confirmations.get(&caller.id);
                key = self.recovery_key_status(caller, confirmation, None, false)?;
            }
            let mut risks = survey.findings();
            // This report is part of the next verification, which replaces the result of the last one.
            risks.retain(|finding| finding.concern != Concern::FailedVerification);
            let has_chain = survey.custody.head().is_some();
            risks.extend(check_recovery_key(key).filter(|_| has_chain || key == RecoveryKeyStatus::Mismatch));
            Acceptance::default().mark(&mut risks, &self.accepted_risks(&survey)?.causes);
            let mut deposits = Vec::new();
            let mut stale_keys = Vec::new();
            if survey.is_open && (self.connection().has_token() || survey.caller.is_some()) {
                if survey.caller.as_ref().is_none_or(Member::is_active) {
                    deposits =
                        Refusals::Report.apply(self.deposit_readers(&survey).await, "your deposits", &mut risks)?;
                }
                stale_keys = Refusals::Report.apply(stale, "the service's keys", &mut risks)?;
            }
            risks.extend(stale_keys.iter().map(describe_stale_key));
            let invited = survey.caller.as_ref().filter(|caller| has_chain && !caller.is_active());
            let quorums = Quorums {
                current: survey.custody.chain.current_epoch().map(Quorum::from),
                after_activation: invited.map(|caller| Quorum::after_activation(&survey, caller)),
                deposits,
            };
            Ok(CustodyReport { quorums, custody: summarise(survey, key, stale_keys), risks })
        })
    }

    async fn deposit_readers(&self, survey: &Survey) -> Result<Vec<DepositReaders>> {
        let mut all = Vec::new();
        for deposit in self.deposits().await?.into_iter().filter(|deposit| !deposit.locked) {
            let readers = survey.custody.chain.readers(deposit.seqno);
            let mut quorums: Vec<Quorum> = Vec::new();
            for quorum in readers.epochs.iter().map(|epoch| Quorum::from(*epoch)) {
                if !quorums.contains(&quorum) {
                    quorums.push(quorum);
                }
            }
            let certain = readers.sole_readers();
            let possible =
                &readers.possible_sole_readers(|holder| holder.is_confirmed(&survey.custody.confirmations)) - &certain;
            let others = |ids: BTreeSet<&str>| {
                let others = ids.into_iter().filter(|id| Some(*id) != survey.caller_id());
                others.map(str::to_owned).collect()
            };
            all.push(DepositReaders {
                contract: deposit.contract,
                name: deposit.name,
                state: deposit.state,
                is_unrecorded: readers.is_unrecorded,
                quorums,
                sole_readers: others(certain),
                possible_readers: others(possible),
            });
        }
        Ok(all)
    }
}

fn describe_stale_key(key: &StaleKey) -> RiskFinding {
    let (remedy, hint) = stale_keys::remedy(key);
    let text = format!("{key} is stale: a group that is no longer a recovery quorum could read it. {remedy}");
    RiskFinding::new(Concern::StaleKey, text).stating(hint)
}

fn summarise(survey: Survey, recovery_key: RecoveryKeyStatus, stale_keys: Vec<StaleKey>) -> CustodySummary {
    let chain = &survey.custody.chain;
    let record = |seqno, digest: &str| ConstitutionRecord {
        digest: digest.to_owned(),
        seqno,
        is_released: is_released_constitution(digest),
    };
    let mut unrecorded = survey.proposed_constitutions;
    unrecorded.retain(|digest| chain.constitutions().all(|(_, recorded)| recorded != digest));
    unrecorded.sort();
    unrecorded.dedup();
    let unrecorded = unrecorded.iter().map(|digest| record(None, digest));
    let recorded = chain.constitutions().map(|(seqno, digest)| record(Some(seqno), digest));
    CustodySummary {
        head: survey.custody.head(),
        is_strict: chain.is_strict(),
        is_complete: chain.is_complete(),
        service_key: survey.keys.custody(),
        keys: survey.keys,
        constitutions: unrecorded.chain(recorded).collect(),
        stale_keys,
        recovery_key,
    }
}
