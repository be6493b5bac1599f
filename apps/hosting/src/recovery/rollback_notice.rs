//! Tells a member how the service has responded to the report of a rollback.

use client::{PinPolicy, Service, recovery::RollbackReport};
use tasks::{hint::Hint, hint::Note, note, reporter::Reporter};

use crate::ActiveProfile;

/// File in the profile that stores the permissions that `cgs member review` last showed.
pub const REVIEWED_FILE: &str = "reviewed.json";

const DATA_WITHHELD_NOTICE: &str = "transactions may have been rolled back, so none of your data will be released until you \
     confirm your consents";

/// Reports whether the service is withholding the member's data after a rollback.
pub fn print_report(report: RollbackReport, profile: &ActiveProfile<'_>) {
    match report {
        RollbackReport::Held => {
            // Discard the permissions that `cgs member review` saved for a previous rollback. A failure can be ignored,
            // because `cgs member confirm` is still limited to the permissions in that file.
            let _ = profile.profiles.forget(&profile.name, REVIEWED_FILE);
            profile.reporter.advise(&Note::new(DATA_WITHHELD_NOTICE).then(Hint::ReviewOnceOpen));
        }
        RollbackReport::NotHeld if profile.pin == PinPolicy::Forget => profile.reporter.advise(
            &note!(
                "warning: the service is not waiting for your confirmation. If you withdrew consent in a lost \
             transaction, that consent is back in force"
            )
            .then(Hint::CheckConsents),
        ),
        _ => {}
    }
}

/// Reminds a member that accepted a rollback that its data is still withheld. Call this after a command whose signature
/// would normally make the service release the member's data again.
pub async fn remind(service: &Service, reporter: &Reporter) {
    // Ignore a failure to query the service here. The member's signature is already recorded, so the command must not
    // fail.
    if service.awaits_consent_review().await.unwrap_or_default() {
        reporter.advise(&note!("your data is still being withheld after the rollback").then(Hint::ReviewConsents));
    }
}
