//! Presents a custody report as the findings and powers of an assessment.

use std::collections::BTreeMap;

use protocol::{consent::DepositState, custody::Risk};

use super::{
    finding::{
        CUSTODY, DEPOSITS, EARLIER_CONSTITUTIONS, Finding, Level, QUORUMS, RECOVERY_KEY, RISK, SERVICE_KEY, risk_suffix,
    },
    powers::Power,
};
use crate::{
    Names,
    custody::{Concern, CustodyReport, DepositReaders, KeyCustody, KeyRecord, RecoveryKeyStatus, RiskFinding},
};

/// The [`Power`] holder label for the members that held enough shares before the service kept a custody chain.
pub const EARLIER_HOLDERS: &str = "earlier share holders such as the founder";

/// Returns the findings about custody. An invalid origin affects the verdict, and so do a wrong recovery key and
/// unproven custody.
pub(super) fn findings(report: &CustodyReport, names: &Names) -> Vec<Finding> {
    let is_refused = |risk: &RiskFinding| risk.risk == Some(Risk::UnprovenCustody) && risk.is_blocking();
    // Without an attested program, the caller has not asked for proof.
    let is_attested = report.risks.iter().all(|risk| risk.concern != Concern::UnattestedProgram);
    let needs_proof = is_attested && report.risks.iter().any(is_refused);
    let mut findings: Vec<Finding> =
        report.custody.keys.keys().iter().map(|key| describe_key(key, needs_proof)).collect();
    findings.extend(report.risks.iter().filter_map(describe_risk));
    if report.custody.is_strict {
        let text = "the service restricts the removal of members, and replaces its stale keys";
        findings.push(Finding::new(Level::Good, CUSTODY, text));
    } else {
        let text = "the service does not bind its key, restrict the removal of members or replace its stale keys. To \
                    add these protections, see \"Upgrade a service\" in the manual";
        findings.push(Finding::new(Level::Note, CUSTODY, text));
    }
    if report.custody.recovery_key == RecoveryKeyStatus::Confirmed {
        let text = "you hold the recovery key that is registered for you";
        findings.push(Finding::new(Level::Good, RECOVERY_KEY, text));
    }
    if report.custody.head.is_some() && !report.custody.is_complete {
        let text = "the service is older than its custody chain, so its first constitution and its earlier share \
                    holders are unknown. Whatever was stored before the upgrade may be readable by the founder alone";
        findings.push(Finding::new(Level::Warning, CUSTODY, text));
    }
    let quorums = &report.quorums;
    let upcoming = quorums.after_activation.as_ref();
    if let Some(quorum) = upcoming.or(quorums.current.as_ref()) {
        let when = if upcoming.is_some() { "once you are active, " } else { "" };
        let text = format!(
            "{when}the service can be recovered, and whatever is not locked can be read, by {}",
            quorum.describe(names)
        );
        findings.push(Finding::new(Level::Note, QUORUMS, text));
    }
    findings.extend(describe_deposits(&quorums.deposits, names));
    findings.extend(describe_constitutions(report));
    findings
}

/// Returns the powers to decrypt that do not follow from the current threshold.
pub(super) fn powers(report: &CustodyReport, names: &Names) -> Vec<Power> {
    let mut powers = Vec::new();
    if report.custody.head.is_none() {
        let what = "possibly decrypt all secrets from a copy of the ledger, because this service does not replace its \
                    ledger secret when members join";
        powers.push(Power::new(EARLIER_HOLDERS, what));
    } else if !report.custody.is_complete {
        let what = "possibly decrypt the secrets that were stored before the service was upgraded";
        powers.push(Power::new(EARLIER_HOLDERS, what));
    }
    let mut readable: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for deposit in &report.quorums.deposits {
        for reader in &deposit.sole_readers {
            readable.entry(reader).or_default().push(label(deposit));
        }
    }
    for (reader, deposits) in readable {
        let what = format!("decrypt these deposits of yours from a copy of the ledger: {}", deposits.join(", "));
        powers.push(Power::new(names.of(reader), what));
    }
    powers
}

fn describe_key(key: &KeyRecord, needs_proof: bool) -> Finding {
    let level = match key.custody {
        KeyCustody::Bound => Level::Good,
        KeyCustody::Invalid => Level::Failure,
        _ if needs_proof => Level::NotVerifiable,
        _ => Level::Warning,
    };
    Finding::new(level, SERVICE_KEY, &key.text)
}

fn describe_risk(risk: &RiskFinding) -> Option<Finding> {
    let (level, what) = match risk.concern {
        // Other findings report these.
        Concern::VirtualPlatform
        | Concern::UnattestedProgram
        | Concern::TransferableKey
        | Concern::UnprovenKey
        | Concern::InvalidOrigin
        | Concern::UnwitnessedRestarts => return None,
        Concern::WrongRecoveryKey => (Level::Failure, RECOVERY_KEY),
        Concern::UnconfirmedRecoveryKey => (Level::Warning, RECOVERY_KEY),
        Concern::OldService | Concern::Unchecked => (Level::Warning, CUSTODY),
        _ => (Level::Warning, RISK),
    };
    let accepted = if risk.is_accepted { ", which you have accepted" } else { "" };
    let name = risk.risk.map(risk_suffix).unwrap_or_default();
    Some(Finding { level, what, text: format!("{}{accepted}{name}", risk.text), hints: risk.hints.clone() })
}

/// Returns one finding for each set of deposits that the same groups can decrypt.
fn describe_deposits(deposits: &[DepositReaders], names: &Names) -> Vec<Finding> {
    let mut by_readers: BTreeMap<(Level, String), Vec<String>> = BTreeMap::new();
    for deposit in deposits {
        let recorded = deposit.quorums.iter().map(|quorum| quorum.describe(names));
        let unrecorded = deposit.is_unrecorded.then(|| "an earlier quorum, possibly the founder alone".to_owned());
        let readers = unrecorded.into_iter().chain(recorded).collect::<Vec<_>>().join(", or by ");
        let key = if deposit.is_unrecorded || !deposit.sole_readers.is_empty() {
            let (level, advice) = match deposit.state {
                DepositState::Stored => (
                    Level::Warning,
                    "A rekey cannot change this. Encrypt the data with a new key, and deposit that key",
                ),
                DepositState::Replaced | DepositState::Deleted => {
                    (Level::Note, "Previous and deleted values stay in the ledger")
                }
            };
            let alone = deposit.sole_readers.iter();
            let alone: Vec<String> = alone.map(|id| format!(". {} needs nobody else", names.of(id))).collect();
            (level, format!("{readers}{}. {advice}", alone.concat()))
        } else if deposit.possible_readers.is_empty() {
            (Level::Note, readers)
        } else {
            let possible: Vec<&str> = deposit.possible_readers.iter().map(|id| names.of(id)).collect();
            let text = format!(
                "{readers}. {} could do so alone by holding a recovery key that its member has never confirmed",
                possible.join(" or ")
            );
            (Level::Warning, text)
        };
        by_readers.entry(key).or_default().push(label(deposit));
    }
    let describe = |((level, readers), labels): ((Level, String), Vec<String>)| {
        Finding::new(level, DEPOSITS, format!("{} can be decrypted by {readers}", labels.join(", ")))
    };
    by_readers.into_iter().map(describe).collect()
}

fn describe_constitutions(report: &CustodyReport) -> Option<Finding> {
    let all = report.custody.constitutions.as_slice();
    let earlier = match all.split_last() {
        Some((current, earlier)) if current.seqno.is_some() => earlier,
        _ => all,
    };
    let described = earlier.iter().map(|constitution| {
        let kind = if constitution.is_released { "a default" } else { "NOT a default" };
        format!("{} ({kind} constitution)", constitution.digest)
    });
    let is_released = earlier.iter().all(|constitution| constitution.is_released);
    let level = if is_released { Level::Note } else { Level::Warning };
    let text = described.collect::<Vec<_>>().join(", ");
    (!earlier.is_empty()).then(|| Finding::new(level, EARLIER_CONSTITUTIONS, text))
}

fn label(deposit: &DepositReaders) -> String {
    let which = match deposit.state {
        DepositState::Stored => "",
        DepositState::Replaced => " (previous value)",
        DepositState::Deleted => " (deleted value)",
    };
    format!("{}/{}{which}", deposit.contract, deposit.name)
}
