//! Runs the commands that withdraw something, and reports the withdrawals that are pending.

use client::{AccessWithdrawal, ClientError, ProfileSource, Service};
use tasks::error::{Result, TaskError};

use super::{Context, Session};
use crate::{hints, output::one_line, support::countersigning};

impl Context {
    /// Like [`Self::online`], for `work` that sends `withdrawals`. The profile keeps them before it connects, so that
    /// they are sent later if the command fails or is interrupted.
    ///
    /// Confirming a restart sends them too, so `work` that deletes a secret must call [`Self::confirm_restart`] itself,
    /// once it has checked the deletion.
    pub(crate) async fn withdrawing(
        &self,
        withdrawals: &[AccessWithdrawal],
        work: impl AsyncFnOnce(&Session) -> Result,
    ) -> Result {
        let (profiles, profile) = (self.profiles()?, self.profile()?);
        let _held = hosting::countersigner::hold_withdrawals(&self.active_profile()?);
        let earlier = profiles.pending_withdrawals(&profile).unwrap_or_default();
        let deleted = withdrawals.iter().find_map(AccessWithdrawal::deleted_secret);
        let read_locks = || deleted.and_then(|(contract, _)| profiles.locked_secrets(&profile, contract).ok());
        let has_deleted = |names: &[String]| deleted.is_some_and(|(_, name)| names.iter().any(|other| other == name));
        let may_have_key = || deleted.is_some() && read_locks().is_none_or(|names| has_deleted(&names));
        let locked = read_locks().unwrap_or_default();
        let destroys = may_have_key();
        for withdrawal in withdrawals {
            // The command itself reports a missing profile.
            if let Err(why) = profiles.keep_withdrawal(&profile, None, withdrawal)
                && profiles.load(&profile).is_ok()
            {
                self.note(format!("warning: could not keep the {withdrawal}, so repeat it if it fails: {why}"));
            }
            if let Some((contract, name)) = withdrawal.deleted_secret() {
                countersigning::destroy_salts(contract, Some(name), self);
            }
        }
        let work = async |session: &Session| {
            if !withdrawals.iter().any(AccessWithdrawal::is_deletion) {
                self.confirm_restart(session).await?;
            }
            let outcome = work(session).await;
            if let Err(TaskError::Usage(_) | TaskError::Argument(_)) = outcome.as_ref().map_err(TaskError::kind) {
                for withdrawal in withdrawals.iter().filter(|withdrawal| !earlier.contains(withdrawal)) {
                    profiles.discard_withdrawal(&profile, withdrawal)?;
                }
            } else if outcome.is_ok() {
                self.resend_withdrawals(session, withdrawals).await;
            }
            outcome
        };
        let source = ProfileSource::new(profiles, &profile, self.pin);
        let outcome = self.run(source, profile.clone(), false, work).await;
        let pending = profiles.pending_withdrawals(&profile).unwrap_or_default();
        countersigning::keep_running(self);
        let is_enforced = |withdrawal| profiles.enforces_withdrawal(&profile, withdrawal).unwrap_or(false);
        if let Some(why) = outcome.as_ref().err().and_then(TaskError::client_error)
            && withdrawals.iter().all(is_enforced)
            && withdrawals.iter().any(|withdrawal| pending.contains(withdrawal))
        {
            if may_have_key() {
                self.note("warning: the lock key could not be destroyed, so repeat this command");
                return outcome;
            }
            if !destroys && !locked.is_empty() && withdrawals.iter().any(|withdrawal| !earlier.contains(withdrawal)) {
                self.note(format!(
                    "warning: no key was destroyed, because this profile has locked only {locked:?}. It will still send the \
                     deletion"
                ));
                return outcome;
            }
            let unchecked =
                if destroys { "" } else { ". Any name after the contract's is unchecked, so check its spelling" };
            self.note(format!(
                "warning: the service has not confirmed this, so your profile will send it again{unchecked}: {}",
                one_line(&hints::client_message(why))
            ));
            return self.show(&serde_json::json!({ "withdrawn": withdrawals, "recorded": false }), || match destroys {
                true => "withdrawn: the lock key is destroyed. To delete any encrypted files, repeat this when online"
                    .into(),
                false => {
                    "withdrawn: this profile countersigns for no copy of the service that lacks the withdrawal".into()
                }
            });
        }
        self.warn_of_pending_withdrawals(&profile);
        outcome
    }

    /// Sends the pending withdrawals, and reports those that are now final, except for the command's `own`.
    pub(super) async fn resend_withdrawals(&self, service: &Service, own: &[AccessWithdrawal]) {
        let output = self.output;
        let resending = service.resend_withdrawals(|withdrawal, refusal| match refusal {
            _ if own.contains(withdrawal) => {}
            None => output.remark(format!("note: your earlier {withdrawal} is now in force")),
            Some(why) if why.code() == Some(protocol::codes::AWAITING_OWNER) => {
                output.remark(format!("warning: {}", one_line(&hints::client_message(&why))));
            }
            Some(why) => output.remark(format!(
                "warning: your earlier {withdrawal} was refused. Unless it had already taken effect, check its \
                 spelling: {}",
                one_line(&hints::client_message(&why))
            )),
        });
        // A failure leaves the withdrawal pending, which is reported when the command ends.
        let _ = resending.await;
    }

    pub(super) fn warn_of_pending_withdrawals(&self, profile: &str) {
        let Some(profiles) = &self.profiles else { return };
        match profiles.pending_withdrawals(profile) {
            Ok(pending) => {
                for withdrawal in &pending {
                    match profiles.enforces_withdrawal(profile, withdrawal) {
                        Ok(true) => continue,
                        Ok(false) => {}
                        Err(why) => self.note(format!("warning: {why}")),
                    }
                    self.note(format!(
                        "warning: your {withdrawal} is pending, so do not rely on it yet. This profile sends it again \
                         with each command, and before it confirms a restart"
                    ));
                }
            }
            Err(ClientError::Name { .. }) => {}
            Err(why) => self.note(format!("warning: could not read your pending withdrawals: {why}")),
        }
    }
}
