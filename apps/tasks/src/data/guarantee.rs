//! Tells an owner whether the guarantee holds for its data, after a deposit or a withdrawal.

use client::{AccessWithdrawal, ClientError, Service, custody::Guarantee};
use text_diff::one_line;

use super::data_sets::other_contracts_note;
use crate::{hint::Note, reporter::Reporter};

/// What can undo a withdrawal that no countersigning profile has.
const HIDDEN_COPY: &str =
    "note: a host that controls most nodes can keep a hidden copy of the service, which ignores this withdrawal";

/// What an owner is told if the service does not respond after a withdrawal.
pub const UNCHECKED_WITHDRAWAL: &str = "warning: the service has stopped responding. Unless this profile countersigns, \
    a host that controls most nodes can keep a hidden copy of the service, which ignores this withdrawal";

/// Returns `None` if the caller has no data in the contract. A failure is only a warning.
pub async fn read(contract: &str, service: &Service, reporter: &Reporter) -> Option<Guarantee> {
    match Box::pin(service.guarantee(contract)).await {
        Ok(guarantee) => guarantee,
        // The caller is not a member, or the service is not open.
        Err(ClientError::Refused { .. }) => None,
        Err(why) => {
            reporter.note(format!("warning: could not check the guarantee: {}", one_line(&why.to_string())));
            None
        }
    }
}

pub fn line(guarantee: &Guarantee) -> Note {
    Note::stating(one_line(&guarantee.to_string()), guarantee.hints())
}

/// Reports the line after a deposit, unless the owner has just been told that the service has no TEE.
pub async fn report_deposit(contract: &str, service: &Service, reporter: &Reporter) {
    if let Some(guarantee) = read(contract, service, reporter).await.filter(Guarantee::has_tee) {
        reporter.advise(&Note::new("note: ").join(line(&guarantee)));
    }
}

/// Like [`report_copies`], and also names the contracts that the withdrawals do not reach.
pub async fn report_withdrawals(contract: &str, sent: &[AccessWithdrawal], service: &Service, reporter: &Reporter) {
    let ((), others) =
        tokio::join!(report_copies(contract, sent, service, reporter), other_contracts_note(service, contract));
    if let Some(others) = others {
        reporter.note(format!("note: {}", one_line(&others)));
    }
}

/// Reports whether withdrawals that have just succeeded also hold in copies of the service.
pub async fn report_copies(contract: &str, sent: &[AccessWithdrawal], service: &Service, reporter: &Reporter) {
    let is_countersigned = sent.iter().all(|withdrawal| service.holds_everywhere(withdrawal));
    let guarantee = read(contract, service, reporter).await;
    // Without a TEE, the host needs no copy to read the data.
    if !is_countersigned && guarantee.as_ref().is_none_or(Guarantee::has_tee) {
        reporter.note(HIDDEN_COPY);
    }
    match guarantee {
        Some(found) if !found.holds() && (is_countersigned || found.has_tee()) => {
            reporter.advise(&Note::new("note: ").join(line(&found)));
        }
        Some(_) if is_countersigned => reporter.note("note: this withdrawal holds in every copy of the service"),
        _ => {}
    }
}
