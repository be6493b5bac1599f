//! The pace and the log of a process that countersigns in the background.

use std::time::Duration;

use kv::TxId;

use super::{Round, Verdict};
use crate::{Result, Service};

/// The pause after a failure, and between looks at a profile that countersigns nothing.
const PAUSE: Duration = Duration::from_secs(1);

/// What one [`Round`] passes on to the next.
#[derive(Debug, Default)]
pub struct Rounds {
    /// The argument for the next [`Service::countersign`].
    pub after: Option<TxId>,
    reported: Vec<String>,
}

impl Rounds {
    /// Logs a round's new problems, and pauses unless the next round can wait at the service.
    pub async fn finish(&mut self, outcome: std::result::Result<Round, String>) {
        self.after = outcome.as_ref().ok().and_then(|round| round.read_at);
        let problems = match outcome {
            Ok(round) => {
                let refused = round.verdicts.iter().filter(|(_, verdict)| *verdict != Verdict::Signed);
                refused.map(|(contract, verdict)| format!("{contract:?} is {verdict}")).collect()
            }
            Err(why) => vec![why],
        };
        for why in problems.iter().filter(|why| !self.reported.contains(why)) {
            tracing::warn!(%why, "clean rooms may be waiting for this profile");
        }
        self.reported = problems;
        if self.after.is_none() {
            tokio::time::sleep(PAUSE).await;
        }
    }
}

impl Service {
    /// Like [`Self::resend_withdrawals`], but logs the outcomes.
    ///
    /// # Errors
    /// The reason why a withdrawal is still pending.
    pub async fn resend_withdrawals_in_background(&self) -> Result<()> {
        let resending = self.resend_withdrawals(|withdrawal, refusal| match refusal {
            None => tracing::info!(%withdrawal, "a pending withdrawal is now in force"),
            Some(why) => tracing::warn!(%withdrawal, %why, "a pending withdrawal was refused, or is not countersigned"),
        });
        Box::pin(resending).await
    }
}
