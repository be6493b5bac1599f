//! Sends withdrawals, and keeps them in the profile until they are final (D124).
//!
//! A withdrawal is *final* once a service that awaits no restart confirmation has recorded or refused it, and the
//! profile has pinned that state. Until then, the host can block the request or route it to a decoy copy. The profile
//! therefore sends it again before every signature that would reopen key releases.

mod file;
mod successors;

use std::{collections::VecDeque, pin::Pin};

use http::Method;
use protocol::{
    codes,
    consent::{ConsentAction, ConsentItem},
};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    Answer, Body, ClientError, Profiles, Result, Service, TxId,
    recovery::{Permission, PermissionKind},
};
pub use file::AccessWithdrawal;
use file::{PendingWithdrawal, WithdrawalFile};

/// Maximum number of contract replacements that a pending withdrawal follows.
const MAX_REPLACEMENTS: usize = 64;

/// A rarely needed future, which is boxed because every signed request would otherwise embed it.
type Boxed<'a, T> = Pin<Box<dyn Future<Output = Result<T>> + Send + 'a>>;

impl Profiles {
    /// Returns the withdrawals that a profile will send again, because they are not final.
    ///
    /// # Errors
    /// [`ClientError::Name`], [`ClientError::File`] or [`ClientError::Content`].
    pub fn pending_withdrawals(&self, name: &str) -> Result<Vec<AccessWithdrawal>> {
        let pending = self.withdrawal_file(name)?.pending()?;
        Ok(pending.into_iter().map(|entry| entry.withdrawal).collect())
    }

    /// Keeps a withdrawal in a profile. Call this before [`Service::open`], which fails if the host blocks the service.
    /// If `member` is given, only that member will send the withdrawal. A profile without credentials keeps nothing. A
    /// deletion destroys the secret's lock keys at once.
    ///
    /// # Errors
    /// See [`Self::load`]. Also fails if an ID is invalid.
    pub fn keep_withdrawal(&self, name: &str, member: Option<&str>, withdrawal: &AccessWithdrawal) -> Result<()> {
        let profile = self.load(name)?;
        if profile.member_key_file.is_none() && profile.token_file.is_none() {
            return Ok(());
        }
        let pending = PendingWithdrawal::new(withdrawal, member)?;
        let enforced = self.countersigning_file(name)?.withdraw(withdrawal);
        self.withdrawal_file(name)?.add(&pending).and(enforced)
    }

    /// Undoes [`Self::keep_withdrawal`], for a task that turns out to be invalid before it sends the withdrawal.
    ///
    /// # Errors
    /// See [`Self::pending_withdrawals`].
    pub fn discard_withdrawal(&self, name: &str, withdrawal: &AccessWithdrawal) -> Result<()> {
        self.countersigning_file(name)?.discard(withdrawal)?;
        self.withdrawal_file(name)?.remove(|kept| kept.withdrawal == *withdrawal)
    }

    fn withdrawal_file(&self, name: &str) -> Result<WithdrawalFile> {
        Ok(WithdrawalFile::in_directory(self.rollback_file(name)?.directory()))
    }
}

impl Service {
    /// Sends withdrawals that belong together, even if one of them fails. A secret that does not exist is no error.
    ///
    /// # Errors
    /// The first error of [`Self::set_consent`], [`Self::set_document_option`] or [`Self::delete_secret`].
    pub async fn withdraw_access(&self, withdrawals: &[AccessWithdrawal]) -> Result<()> {
        let entries: Vec<_> = withdrawals.iter().map(|withdrawal| self.keep_withdrawal(withdrawal)).collect();
        let mut outcome = Ok(());
        for entry in entries {
            let sent = async { self.send_new_withdrawal(entry?, true).await?.success() };
            match sent.await {
                Err(why) if why.code() != Some(codes::SECRET_NOT_FOUND) => outcome = outcome.and(Err(why)),
                _ => {}
            }
        }
        outcome.and(withdrawals.iter().try_for_each(|withdrawal| self.check_key_destroyed(withdrawal)))
    }

    /// Destroys the profile's lock key for a secret, if it knows `contract` as a version of a contract that it countersigns.
    ///
    /// # Errors
    /// [`ClientError::Local`] if the key may remain.
    pub fn destroy_lock_key(&self, contract: &str, name: &str) -> Result<()> {
        let deletion = AccessWithdrawal::secret(contract, name);
        match self.countersigning_file().map(|file| file.destroy_locks(&deletion)) {
            Some(Err(_)) => self.check_key_destroyed(&deletion),
            _ => Ok(()),
        }
    }

    /// Fails if the profile may still have a lock key for a secret that `withdrawal` deletes (D243).
    fn check_key_destroyed(&self, withdrawal: &AccessWithdrawal) -> Result<()> {
        let Some((file, (contract, name))) = self.countersigning_file().zip(withdrawal.deleted_secret()) else {
            return Ok(());
        };
        if file.locked_secrets(contract).is_ok_and(|names| names.iter().all(|locked| locked != name)) {
            return Ok(());
        }
        let message =
            format!("the lock key of {name} could not be destroyed. Check your profile's files, and remove it again");
        Err(ClientError::Local { code: "LockKeyKept", message })
    }

    /// Sends the profile's pending withdrawals again, and calls `report` for each one that is now in force, or
    /// with the service's refusal, which is `AwaitingOwner` if the caller's countersigning profile has not seen it. A refusal is reported even during an unconfirmed restart, so that the member can
    /// correct a misspelt name before it confirms. A withdrawal also reaches the contracts that have replaced its own.
    /// Sends nothing if none is pending.
    ///
    /// # Errors
    /// The reason why a withdrawal is still pending.
    pub async fn resend_withdrawals(
        &self,
        mut report: impl FnMut(&AccessWithdrawal, Option<ClientError>) + Send,
    ) -> Result<()> {
        let Some(file) = self.file_with_pending_withdrawals()? else {
            return Ok(());
        };
        let _turn = file.take_turn().await?;
        let mut outcome = Ok(());
        let entries = self.own_withdrawals(&file)?;
        let mut queue = VecDeque::from(entries.clone());
        while let Some(mut entry) = queue.pop_front() {
            let answer = self.resend_withdrawal(&file, &mut entry).await?;
            let is_first = entries.contains(&entry);
            // If the successors cannot be read, this withdrawal stays pending, and the others are still sent.
            let finishing = async {
                if is_first {
                    queue.extend(Box::pin(self.keep_for_successors(&entry.withdrawal, &answer)).await?);
                }
                self.finish_withdrawal(&file, &entry, &answer).await
            };
            let finished = finishing.await;
            let withdrawal = &entry.withdrawal;
            let is_refused = match refusal_code(&answer).as_deref() {
                _ if !is_first && successors::is_needless(&answer) => None,
                // Data that is removed offline need not be a table, and the deletion of its key has its own report.
                Some(codes::USER_DOCUMENT_NOT_ACCEPTED)
                    if entries.iter().any(|other| withdrawal.is_for_table_of(&other.withdrawal)) =>
                {
                    None
                }
                Some(codes::SECRET_NOT_FOUND) => Some(!file.is_unreported(&entry)?),
                code => Some(code.is_some()),
            };
            match is_refused {
                Some(true) => report(withdrawal, Some(answer.refusal())),
                Some(false) if finished.is_ok() => {
                    report(withdrawal, Box::pin(self.confirm_withdrawal(withdrawal, &answer)).await.err());
                }
                _ => {}
            }
            outcome = outcome.and(finished);
        }
        outcome
    }

    /// Like [`Self::resend_withdrawals`], without a report.
    pub(crate) fn deliver_withdrawals(&self) -> Boxed<'_, ()> {
        Box::pin(self.resend_withdrawals(|_, _| {}))
    }

    /// Keeps and sends a withdrawal, and returns the response whatever its status. If the withdrawal also applies to a
    /// successor of the contract, the response is the successor's.
    pub(crate) async fn send_withdrawal(&self, withdrawal: &AccessWithdrawal) -> Result<Answer> {
        let answer = self.send_new_withdrawal(self.keep_withdrawal(withdrawal)?, true).await?;
        self.check_key_destroyed(withdrawal).map(|()| answer)
    }

    /// Sends a request that gives consent or stores a secret. Its success cancels an earlier, pending `withdrawal`.
    pub(crate) async fn superseding(
        &self,
        withdrawal: AccessWithdrawal,
        grant: impl Future<Output = Result<Answer>>,
    ) -> Result<Answer> {
        let grant = async {
            let Some(file) = self.countersigning_file() else {
                return grant.await;
            };
            let decisions = Box::pin(self.decisions_before_grant(&file, &withdrawal)).await?;
            let answer = grant.await?;
            if answer.status < 300 && decisions > 0 {
                Box::pin(self.lift_withdrawal(&file, &withdrawal, decisions, &answer)).await;
            }
            Ok(answer)
        };
        let Some(file) = self.withdrawal_file() else {
            return grant.await;
        };
        let mut earlier = self.own_withdrawals(&file)?;
        earlier.retain(|entry| entry.withdrawal.has_subject_of(&withdrawal));
        if earlier.is_empty() {
            return grant.await;
        }
        let _turn = file.take_turn().await?;
        let answer = grant.await?;
        if answer.status < 300 {
            file.remove(|kept| earlier.contains(kept))?;
        }
        Ok(answer)
    }

    /// Makes sure that the copy of the service whose restart has this `nonce` has processed every pending withdrawal.
    pub(crate) async fn deliver_withdrawals_to_restart(&self, nonce: &str) -> Result<()> {
        let Some(file) = self.file_with_pending_withdrawals()? else {
            return Ok(());
        };
        let _turn = file.take_turn().await?;
        let mut needs_hold = false;
        for mut entry in self.own_withdrawals(&file)? {
            let answer = self.resend_withdrawal(&file, &mut entry).await?;
            match ProvisionalOutcome::from_answer(&answer) {
                Some(outcome) if outcome.restart_nonce == nonce => {}
                // An older node accepts withdrawals only after the confirmation, so have it withhold the data meanwhile.
                None if has_code(&answer, codes::SERVICE_RESUMING) => needs_hold = true,
                None if !is_conclusive(&answer) => return Err(answer.refusal()),
                _ => {
                    return Err(ClientError::Refused {
                        status: 400,
                        code: codes::RESUME_MISMATCH.into(),
                        message: format!(
                            "Nothing was signed, because the pending {} reached a service that is not waiting for this \
                             restart. If this happens again, the host may be running two copies.",
                            entry.withdrawal
                        ),
                    });
                }
            }
        }
        self.rollback_file().filter(|_| needs_hold).map_or(Ok(()), |file| file.record())
    }

    /// Sends pending withdrawals before an acknowledgement. A failure blocks it only if it would confirm a recovery,
    /// because a new member can withdraw nothing until it has acknowledged.
    pub(crate) fn deliver_withdrawals_before_ack(&self) -> Boxed<'_, ()> {
        Box::pin(async {
            match self.deliver_withdrawals().await {
                Err(why) if self.awaits_recovery_confirmation().await? => Err(why),
                _ => Ok(()),
            }
        })
    }

    /// A recovering service accepts no withdrawal, but counts a vote or a share as the member's confirmation. A pending
    /// withdrawal is therefore treated as a lost transaction, for which [`Self::report_rollback`] requests a hold.
    pub(crate) async fn record_withdrawals_lost_in_recovery(&self) -> Result<()> {
        let (Some(rollback), Some(_)) = (self.rollback_file(), self.file_with_pending_withdrawals()?) else {
            return Ok(());
        };
        // Only `Recovering` has a rollback file without a profile.
        if self.profile().is_none() || self.network().await?.is_recovering() {
            rollback.record_in_recovery()?;
        }
        Ok(())
    }

    fn withdrawal_file(&self) -> Option<WithdrawalFile> {
        let has_caller = self.connection().has_token() || self.calling_member().is_some();
        let rollback = self.rollback_file().filter(|_| has_caller)?;
        Some(WithdrawalFile::in_directory(rollback.directory()))
    }

    fn file_with_pending_withdrawals(&self) -> Result<Option<WithdrawalFile>> {
        let Some(file) = self.withdrawal_file() else {
            return Ok(None);
        };
        Ok((!self.own_withdrawals(&file)?.is_empty()).then_some(file))
    }

    fn own_withdrawals(&self, file: &WithdrawalFile) -> Result<Vec<PendingWithdrawal>> {
        let mut pending = file.pending()?;
        pending.retain(|entry| entry.belongs_to(self.calling_member()));
        Ok(pending)
    }

    /// A profile that cannot be written must not stop a withdrawal, so only an invalid ID is an error.
    fn keep_withdrawal(&self, withdrawal: &AccessWithdrawal) -> Result<PendingWithdrawal> {
        let entry = PendingWithdrawal::new(withdrawal, self.calling_member())?;
        self.countersigned_withdrawals().retain(|earlier| earlier != withdrawal);
        let enforced = self.countersigning_file().map(|file| file.withdraw(withdrawal));
        let kept = self.withdrawal_file().map(|file| file.add(&entry));
        if let Some(why) = enforced.into_iter().chain(kept).find_map(Result::err) {
            tracing::warn!(%why, "the withdrawal could not be kept in the profile");
        }
        Ok(entry)
    }

    fn send_new_withdrawal(&self, entry: PendingWithdrawal, is_first: bool) -> Boxed<'_, Answer> {
        Box::pin(async move {
            let file = self.withdrawal_file();
            // A new withdrawal is sent even if another process hangs.
            let turn = match &file {
                Some(file) => file.take_turn().await.ok(),
                None => None,
            };
            let answer = self.post_withdrawal(&entry.withdrawal, true).await?;
            let later = if is_first { self.keep_for_successors(&entry.withdrawal, &answer).await? } else { Vec::new() };
            if let Some(file) = &file
                && let Err(why) = self.finish_withdrawal(file, &entry, &answer).await
            {
                tracing::debug!(%why, "the withdrawal stays pending");
            }
            drop(turn);
            let mut last = None;
            for next in later {
                match self.send_new_withdrawal(next, false).await? {
                    next if successors::is_needless(&next) => {}
                    next if next.status >= 300 => return Ok(next),
                    next => last = Some(next),
                }
            }
            // A countersigner that has confirmed the last withdrawal has also seen the earlier ones.
            match (last, file) {
                (None, Some(file)) => {
                    self.confirm_withdrawal(&entry.withdrawal, &answer).await?;
                    Ok(self.resolve_retried_deletion(&file, &entry, answer))
                }
                (last, _) => Ok(last.unwrap_or(answer)),
            }
        })
    }

    /// Lets the first retry of a deletion succeed if the secret is missing only because the attempt that reported a
    /// failure has since taken effect.
    fn resolve_retried_deletion(&self, file: &WithdrawalFile, entry: &PendingWithdrawal, answer: Answer) -> Answer {
        let ConsentItem::Secret { name } = &entry.withdrawal.item else {
            return answer;
        };
        let is_missing = has_code(&answer, codes::SECRET_NOT_FOUND);
        if !is_missing && !is_recorded(&answer) {
            return answer;
        }
        let was_unreported = file.set_unreported(entry, !is_conclusive(&answer)).unwrap_or(false);
        match self.calling_member().filter(|_| is_missing && was_unreported) {
            Some(me) => {
                Answer { status: 200, body: json!({ "secretId": format!("{me}_{name}") }).to_string().into(), ..answer }
            }
            None => answer,
        }
    }

    /// Sends a kept withdrawal. If its contract has been replaced meanwhile, the withdrawal moves to the successor, as
    /// it would have if it had arrived in time.
    fn resend_withdrawal<'a>(
        &'a self,
        file: &'a WithdrawalFile,
        entry: &'a mut PendingWithdrawal,
    ) -> Boxed<'a, Answer> {
        Box::pin(async move {
            // The profile may only now know that the contract replaces one with locks.
            if let Some(Err(why)) = self.countersigning_file().map(|file| file.destroy_locks(&entry.withdrawal)) {
                tracing::warn!(%why, "the lock key could not be destroyed");
            }
            let signs = !self.connection().may_need_user_interaction();
            for _ in 0..MAX_REPLACEMENTS {
                let answer = self.post_withdrawal(&entry.withdrawal, signs).await?;
                if entry.withdrawal.is_deletion() && is_recorded(&answer) {
                    file.set_unreported(entry, true)?;
                }
                if refusal_code(&answer).as_deref() != Some(codes::CONTRACT_ENDED) {
                    return Ok(answer);
                }
                let terms = self.contract_terms(&entry.withdrawal.contract).await?;
                let successor = terms.replaced_by.ok_or_else(|| answer.refusal())?;
                let moved = PendingWithdrawal::new(&AccessWithdrawal::contract(&successor), self.calling_member())?;
                file.add(&moved)?;
                // A decoy may have a replacement that the real service lacks.
                if let Err(why) = self.finish_withdrawal(file, entry, &answer).await {
                    tracing::debug!(%why, "the withdrawal from the replaced contract stays pending");
                }
                *entry = moved;
            }
            Err(ClientError::malformed("the contract's successor", "it was replaced too many times"))
        })
    }

    async fn post_withdrawal(&self, withdrawal: &AccessWithdrawal, signs: bool) -> Result<Answer> {
        let path = withdrawal.path()?;
        let action = if withdrawal.is_deletion() { ConsentAction::Delete } else { ConsentAction::Disable };
        let body = match signs {
            true => self.withdrawal_body(&withdrawal.contract, withdrawal.item.clone(), action).await,
            false => Body::Empty,
        };
        if withdrawal.is_deletion() {
            self.connection().send(Method::POST, &path, body).await
        } else {
            self.connection().send_repeatable(Method::POST, &path, body).await
        }
    }

    /// Returns a transaction, no older than the pin, at which the caller has nothing to withdraw. A refusal has no
    /// transaction ID, so it could come from another copy than the pinned one.
    async fn corroborate_refusal(&self, withdrawal: &AccessWithdrawal) -> Result<Option<TxId>> {
        let pinned = self.pins()?.last().and_then(crate::pin::Pin::tx_id);
        let answer = self.connection().get("/app/permissions").await?;
        let permissions: Vec<Permission> = answer.list("the list of consents and secrets")?;
        let is_granted = permissions.iter().any(|Permission { contract, kind, name }| {
            withdrawal.has_subject_of(&match kind {
                PermissionKind::Contract => AccessWithdrawal::contract(contract),
                PermissionKind::Document => AccessWithdrawal::document(contract, name, "execution"),
                PermissionKind::Secret => AccessWithdrawal::secret(contract, name),
            })
        });
        Ok(answer.tx_id.filter(|read| !is_granted && Some(*read) >= pinned))
    }

    /// Removes a withdrawal from the profile if `answer` is conclusive, once a pinned receipt protects the outcome.
    fn finish_withdrawal<'a>(
        &'a self,
        file: &'a WithdrawalFile,
        entry: &'a PendingWithdrawal,
        answer: &'a Answer,
    ) -> Boxed<'a, ()> {
        Box::pin(async move {
            if !is_conclusive(answer) {
                return Err(answer.refusal());
            }
            let decided =
                if answer.status < 300 { answer.tx_id } else { self.corroborate_refusal(&entry.withdrawal).await? };
            self.keep_pin().await?;
            // A pin from a later view may belong to a copy that was restarted without the withdrawal.
            let is_pinned = self
                .pins()?
                .iter()
                .filter_map(|pin| pin.tx_id().zip(decided))
                .any(|(pinned, decided)| pinned.view == decided.view && pinned >= decided);
            if !is_pinned {
                return Err(ClientError::NotYet { what: format!("the receipt for the {}", entry.withdrawal) });
            }
            file.remove(|kept| kept == entry)
        })
    }
}

/// What a service whose restart is unconfirmed did with a withdrawal.
#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ProvisionalOutcome {
    restart_nonce: String,
    /// The error code, if the withdrawal was not recorded.
    refusal: Option<String>,
}

impl ProvisionalOutcome {
    fn from_answer(answer: &Answer) -> Option<Self> {
        let body: Value = serde_json::from_slice(&answer.body).ok()?;
        Self::deserialize(body.pointer("/error/withdrawal")?).ok()
    }
}

fn has_code(answer: &Answer, code: &str) -> bool {
    answer.refusal().code() == Some(code)
}

/// Returns the code with which the service has refused a withdrawal, whether or not its restart is confirmed.
fn refusal_code(answer: &Answer) -> Option<String> {
    match ProvisionalOutcome::from_answer(answer) {
        Some(outcome) => outcome.refusal,
        None if answer.status >= 300 && is_conclusive(answer) => answer.refusal().code().map(str::to_owned),
        None => None,
    }
}

fn is_recorded(answer: &Answer) -> bool {
    answer.status < 300 || ProvisionalOutcome::from_answer(answer).is_some_and(|outcome| outcome.refusal.is_none())
}

/// Returns whether sending the withdrawal again would achieve nothing. A refusal of the caller is never conclusive,
/// because the host can run a disk from before the member joined, whose restart does not wait for that member.
fn is_conclusive(answer: &Answer) -> bool {
    let is_too_early = has_code(answer, codes::FRONTEND_NOT_OPEN) || has_code(answer, codes::CALLER_NOT_AUTHORIZED);
    matches!(answer.status, 200..300 | 400 | 403 | 404 | 405 | 414) && !is_too_early
}
