//! Countersigns the disclosures under a contract, so that the owner's limits and withdrawals hold in every copy of the
//! service (D153).
//!
//! On an attested service, a party's deposit names this profile's countersigning key, and is locked (D243). From then on,
//! the service discloses nothing under that contract or its replacements until [`Service::countersign`] has signed for it.

mod approval;
mod last_link;
mod offer;
mod rounds;
mod standing;
mod state;

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use connection::{path, restart::SeenTransaction};
use futures_util::future::try_join_all;
use kv::TxId;
use protocol::{
    codes,
    countersigning::{ChainQuery, KeyStatus, LastLink, MESSAGE_TYPE, Nomination, Position},
    custody::CustodyHead,
    locks::{DepositLock, KeyedCheckpoint},
};
use serde::Deserialize;
use serde_json::json;

use crate::{
    AccessWithdrawal, Answer, Body, ClientError, Profiles, Result, Service, Switch,
    custody::{Exposure, Locking},
    pin::{Fork, Pin},
};
use approval::Approvals;
pub use offer::SuccessorOffer;
pub use protocol::countersigning::{ChainStatus, CountersignerStatus};
pub use rounds::Rounds;
pub(crate) use standing::{Signer, Standing};
use state::Divergence;
pub use state::{Role, Verdict};
pub(crate) use state::{State, StateFile};

const STATUS_PATH: &str = "/app/countersigners";

/// Maximum number of contracts in a lineage that a deposit follows.
const MAX_LINEAGE: usize = 1024;

/// How often the chains are read if copies with different pinned receipts disagree. Another process of the profile can
/// have signed between two responses.
const MAX_POLL_ATTEMPTS: usize = 3;

/// How long a withdrawal from another profile waits for the countersigning profile.
const WITHDRAWAL_WAIT: Duration = Duration::from_secs(10);
const WITHDRAWAL_POLL_INTERVAL: Duration = Duration::from_millis(200);

/// Maximum number of such withdrawals that a client remembers.
const MAX_CONFIRMED: usize = 256;

/// The outcome of [`Service::countersign`].
#[derive(Debug, Clone, Default)]
#[non_exhaustive]
pub struct Round {
    /// The latest contract of each lineage that waited for this profile, with what the profile did.
    pub verdicts: Vec<(String, Verdict)>,
    /// The transaction at which the service was read.
    pub read_at: Option<TxId>,
    diverged: Vec<Divergence>,
}

/// The response to a countersigner's deposit or withdrawal.
#[derive(Deserialize)]
struct RecordedLink {
    link: Position,
}

#[derive(Deserialize)]
struct Chains {
    value: Vec<ChainStatus>,
    /// Absent if the node is too old for locks.
    custody: Option<CustodyHead>,
    seen: Option<SeenTransaction>,
    /// The caller's, by each lineage's first contract. Absent while a node is too old for them.
    #[serde(rename = "lastLinks")]
    last_links: Option<BTreeMap<String, LastLink>>,
    /// The caller's, if it has asked for them and the node records them.
    keys: Option<Vec<KeyStatus>>,
    #[serde(default)]
    departed: Vec<String>,
    #[serde(skip)]
    read_at: Option<TxId>,
}

impl Chains {
    fn seqno(&self) -> u64 {
        self.read_at.map_or(u64::MAX, |read_at| read_at.seqno)
    }
}

/// A lineage for which the profile signs nothing until its owner acts, as a copy has reported it at `seqno`.
struct Stop {
    verdict: Verdict,
    file: StateFile,
    chain: ChainStatus,
    seqno: u64,
}

/// A signed nomination, and the lineage that it is for.
pub(crate) struct PreparedNomination {
    pub(crate) request: String,
    file: StateFile,
    /// The lineage's first contract.
    first: String,
    /// Whether the profile did not countersign the lineage before.
    is_new: bool,
}

impl PreparedNomination {
    /// Forgets a first nomination that the service has refused, unless the profile has countersigned meanwhile.
    pub(crate) fn withdraw(&self) -> Result<()> {
        if self.is_new { self.file.forget_unused(&self.first) } else { Ok(()) }
    }

    /// See [`StateFile::lock`].
    pub(crate) fn lock(&self, secret: (&str, &str), value: &str, custody: CustodyHead) -> Result<DepositLock> {
        self.file.lock(&self.first, secret, value, custody)
    }
}

impl Profiles {
    /// Returns the IDs of the contracts that a profile countersigns, including replaced ones.
    ///
    /// # Errors
    /// [`ClientError::Name`], [`ClientError::File`] or [`ClientError::Content`].
    pub fn countersigned_contracts(&self, name: &str) -> Result<Vec<String>> {
        Ok(self.countersigning_file(name)?.read()?.contracts().cloned().collect())
    }

    /// Returns whether a profile has kept a withdrawal for a contract that it countersigns. The withdrawal then holds in
    /// every copy of the service, even if none has received it.
    ///
    /// # Errors
    /// See [`Self::countersigned_contracts`].
    pub fn enforces_withdrawal(&self, name: &str, withdrawal: &AccessWithdrawal) -> Result<bool> {
        Ok(self.countersigning_file(name)?.read()?.enforces(withdrawal))
    }

    /// Returns the IDs of the versions of a contract that a profile has countersigned, or else only `contract`.
    ///
    /// # Errors
    /// See [`Self::countersigned_contracts`].
    pub fn countersigned_versions(&self, name: &str, contract: &str) -> Result<Vec<String>> {
        let state = self.countersigning_file(name)?.read()?;
        Ok(state
            .lineage(contract)
            .map_or_else(|| vec![contract.to_owned()], |own| own.contracts.iter().cloned().collect()))
    }

    /// Returns the names of the secrets that a profile has locked under a contract's lineage.
    ///
    /// # Errors
    /// See [`Self::countersigned_contracts`].
    pub fn locked_secrets(&self, name: &str, contract: &str) -> Result<Vec<String>> {
        self.countersigning_file(name)?.locked_secrets(contract)
    }

    /// Stops signing for a contract under which a profile has locked data, and destroys its keys. Call this before
    /// [`Service::leave_countersigning`], because the host can stall even the connection. Returns whether it had any.
    ///
    /// # Errors
    /// See [`Self::countersigned_contracts`].
    pub fn leave_locked(&self, name: &str, contract: &str) -> Result<bool> {
        let file = self.countersigning_file(name)?;
        match file.read()?.first_contract(contract) {
            Some(first) if file.keyrings()?.contains_key(first) => file.leave(first).map(|()| true),
            _ => Ok(false),
        }
    }

    pub(crate) fn countersigning_file(&self, name: &str) -> Result<StateFile> {
        Ok(StateFile::in_directory(self.rollback_file(name)?.directory()))
    }
}

impl Service {
    /// Returns the state of each contract that has countersigners.
    pub async fn countersigners(&self) -> Result<Vec<ChainStatus>> {
        Ok(self.chains(&ChainQuery::default()).await?.value)
    }

    /// Returns the IDs of the members that have [left](Self::leave_countersigning) a contract's lineage.
    pub async fn departed_countersigners(&self, contract: &str) -> Result<Vec<String>> {
        let query = ChainQuery { keys: Some(contract.to_owned()), ..ChainQuery::default() };
        Ok(self.chains(&query).await?.departed)
    }

    /// Returns what this profile does for a contract, or `None` if it has never countersigned it.
    ///
    /// # Errors
    /// [`ClientError::File`] or [`ClientError::Content`].
    pub fn countersigning_role(&self, contract: &str) -> Result<Option<Role>> {
        Ok(self.countersigning_state()?.lineage(contract).map(|own| own.role.clone()))
    }

    /// Returns whether this profile countersigns any contract.
    ///
    /// # Errors
    /// [`ClientError::File`] or [`ClientError::Content`].
    pub fn is_countersigner(&self) -> Result<bool> {
        Ok(self.countersigning_state()?.contracts().next().is_some())
    }

    /// Returns whether this profile countersigns a contract.
    ///
    /// # Errors
    /// [`ClientError::File`] or [`ClientError::Content`].
    pub fn countersigns(&self, contract: &str) -> Result<bool> {
        Ok(self.countersigning_state()?.first_contract(contract).is_some())
    }

    /// Countersigns whatever waits for this profile, and sends no request if it countersigns no contract. With `after`,
    /// first waits a few seconds for a disclosure after that transaction.
    ///
    /// # Errors
    /// [`ClientError::Forked`] if the service lacks the pinned transaction, or a file or request error.
    pub async fn countersign(&self, after: Option<TxId>) -> Result<Round> {
        let Some((file, member)) = self.countersigning_file().zip(self.calling_member()) else {
            return Ok(Round::default());
        };
        if file.read()?.contracts().next().is_none() {
            return Ok(Round::default());
        }
        let (before, chains) = self.poll(&file, after).await?;
        let mut round = Round { read_at: chains.read_at, ..Round::default() };
        let mut sent = Ok(());
        let is_waiting =
            |first: &str| chains.value.iter().any(|chain| chain.contract_id == first && chain.waits_for(member));
        let approvals = Box::pin(self.approvals(&file, &chains, is_waiting)).await?;
        for (chain, verdict, checkpoint) in file.sign(&before, &chains.value, (member, &approvals), crate::now())? {
            if let Some(checkpoint) = checkpoint {
                sent = sent.and(self.send_checkpoint(&chain.contract_id, &checkpoint).await);
            }
            if let (Verdict::Diverged { lost }, Some(end)) = (verdict, chain.links.last()) {
                round.diverged.push(Divergence {
                    contract: chain.contract_id.clone(),
                    end: end.position.clone(),
                    contracts: chain.contracts().cloned().collect(),
                    lost,
                    seqno: chains.seqno(),
                });
            }
            round.verdicts.push((chain.latest_contract().to_owned(), verdict));
        }
        sent.map(|()| round)
    }

    /// Returns the profile's state, and the chains that a copy with the pinned transaction has reported for that state.
    async fn poll(&self, file: &StateFile, after: Option<TxId>) -> Result<(State, Chains)> {
        self.poll_with(file, ChainQuery { after: after.map(|after| after.seqno), ..ChainQuery::default() }).await
    }

    async fn poll_with(&self, file: &StateFile, mut query: ChainQuery) -> Result<(State, Chains)> {
        let mut attempts = 0;
        while attempts < MAX_POLL_ATTEMPTS {
            let before = file.read()?;
            let mut pins = self.pins()?;
            query.withdrawals = before.withdrawn_items();
            let chains = self.chains_with(pins.pop().as_ref(), &query).await?;
            query.after = None;
            let mut has_adopted = false;
            for (first, link) in chains.last_links.iter().flatten() {
                has_adopted |= file.receive(first, link.successor.as_ref())?;
            }
            if has_adopted {
                continue;
            }
            // An idle countersigner decides nothing, so it need not check its previous receipts.
            let member = self.calling_member().unwrap_or_default();
            let is_needed = |chain: &&ChainStatus| {
                before.lineage(&chain.contract_id).is_some() && (query.keys.is_some() || chain.waits_for(member))
            };
            let needed: Vec<_> = chains.value.iter().filter(is_needed).collect();
            if needed.is_empty() || Box::pin(self.share_history(&needed, &pins)).await? {
                return Ok((before, chains));
            }
            attempts += 1;
        }
        Err(ClientError::Forked { fork: Fork::Alternates })
    }

    /// Returns whether, for each of the `pins`, a copy that has its transaction also has the end of each chain. That copy
    /// has then admitted and counted whatever the profile signs, whichever copy reported the chains (D241).
    async fn share_history(&self, chains: &[&ChainStatus], pins: &[Pin]) -> Result<bool> {
        let query = ChainQuery::default();
        let copies = try_join_all(pins.iter().map(|pin| self.chains_with(Some(pin), &query))).await?;
        let has_end = |copy: &Chains, chain: &ChainStatus| {
            let same = copy.value.iter().find(|other| other.contract_id == chain.contract_id);
            chain.links.last().is_none_or(|end| same.is_some_and(|same| state::contains(same, &end.position)))
        };
        Ok(copies.iter().all(|copy| chains.iter().all(|chain| has_end(copy, chain))))
    }

    /// Reads the chains in one response with the proof that the copy has the pinned transaction.
    async fn chains_with(&self, pin: Option<&Pin>, query: &ChainQuery) -> Result<Chains> {
        let query = ChainQuery { seen: pin.map(|pin| pin.transaction_id.clone()), ..query.clone() };
        let mut chains = self.chains(&query).await;
        let Some(pin) = pin else { return chains };
        if matches!(chains, Err(ClientError::Refused { status: 404, .. })) {
            // This tells a lost transaction from a node that is behind.
            self.check_pin(pin).await?;
            chains = self.chains(&query).await;
        }
        let mut chains = chains?;
        self.check_seen_transaction(pin, chains.seen.take())?;
        Ok(chains)
    }

    /// Returns [`Verdict::Restored`] or [`Verdict::Unapproved`] if this profile signs nothing under a contract until its
    /// owner [resumes](Self::resume_countersigning).
    pub async fn countersigning_stop(&self, contract: &str) -> Result<Option<Verdict>> {
        Ok(Box::pin(self.stopped_chain(contract)).await?.map(|stop| stop.verdict))
    }

    /// Gives consent to a contract, and lifts the stop that the owner has read as `shown`. A restored profile then signs for
    /// the copy that has recorded the consent, and the keys that have been deposited until then lose their limits. A change
    /// of the service must pass the [gate](Self::check_deposit) first.
    ///
    /// # Errors
    /// See [`Self::set_consent`], [`Self::check_deposit`] and [`Self::countersign`].
    pub async fn resume_countersigning(&self, contract: &str, shown: Verdict) -> Result<()> {
        let Some(Stop { file, chain, .. }) =
            Box::pin(self.stopped_chain(contract)).await?.filter(|stop| stop.verdict == shown)
        else {
            return Box::pin(self.set_consent(contract, Switch::Enabled)).await;
        };
        let approved = file.keyrings()?.remove(&chain.contract_id).and_then(|keyring| keyring.approved);
        let mut checked = None;
        // The successor of a lost profile has approved nothing yet.
        if shown == Verdict::Unapproved || approved == Some(CustodyHead::default()) {
            let clearance = self.check_deposit(contract).await?;
            clearance.broken.iter().try_for_each(|broken| self.note_exposure(contract, *broken))?;
            checked = clearance.head();
        }
        Box::pin(self.set_consent(contract, Switch::Enabled)).await?;
        Box::pin(self.keep_pin()).await?;
        checked.map_or(Ok(()), |head| file.note_custody(&chain.contract_id, head, true))?;
        match Box::pin(self.stopped_chain(contract)).await? {
            Some(Stop { verdict: Verdict::Restored, chain, seqno, .. }) if shown == Verdict::Restored => {
                file.resume(&chain, seqno)
            }
            _ => Ok(()),
        }
    }

    async fn stopped_chain(&self, contract: &str) -> Result<Option<Stop>> {
        let (file, member) = match self.countersigning_file().zip(self.calling_member()) {
            Some((file, member)) if file.read()?.has_restored() || !file.keyrings()?.is_empty() => (file, member),
            _ => return Ok(None),
        };
        let (state, chains) = self.poll(&file, None).await?;
        let chain = chains.value.iter().find(|chain| chain.contracts().any(|id| id == contract));
        let own = chain
            .and_then(|chain| state.lineage(&chain.contract_id).filter(|own| own.entry_in(chain, member).is_some()));
        let Some((chain, own)) = chain.zip(own) else {
            return Ok(None);
        };
        let verdict = if own.awaits_consent() {
            Verdict::Restored
        } else if self.is_unapproved(&file, &chains, &chain.contract_id).await? {
            Verdict::Unapproved
        } else {
            return Ok(None);
        };
        Ok(Some(Stop { verdict, file, chain: chain.clone(), seqno: chains.seqno() }))
    }

    /// Records that the owner is being shown the [diverged](Verdict::Diverged) copies in `round`. If it `accepts`, and they
    /// have lost no more than it was shown before, the profile follows them and this returns true. What they have lost
    /// then no longer counts towards any limit or budget.
    ///
    /// # Errors
    /// [`ClientError::File`] or [`ClientError::Content`].
    pub fn review_lost_disclosures(&self, round: &Round, accepts: bool) -> Result<bool> {
        let file = self.countersigning_file().filter(|_| !round.diverged.is_empty());
        file.map_or(Ok(false), |file| file.review(&round.diverged, accepts))
    }

    /// Returns whether this profile enforces a withdrawal or this client has seen the caller's countersignature for it,
    /// and the profile has sent no key without countersigning. It holds in every copy if the [`Self::guarantee`] holds too.
    pub fn holds_everywhere(&self, withdrawal: &AccessWithdrawal) -> bool {
        let exposures = self.exposures(std::iter::once(&withdrawal.contract));
        exposures.is_ok_and(|broken| !broken.contains(&Exposure::Countersigning))
            && (self.enforces(withdrawal) || self.countersigned_withdrawals().contains(withdrawal))
    }

    fn enforces(&self, withdrawal: &AccessWithdrawal) -> bool {
        self.countersigning_state().is_ok_and(|state| state.enforces(withdrawal))
    }

    /// Returns how often this profile has decided on a withdrawal that it is about to grant again.
    pub(crate) async fn decisions_before_grant(&self, file: &StateFile, withdrawal: &AccessWithdrawal) -> Result<u64> {
        let state = file.read()?;
        if state.first_contract(&withdrawal.contract).is_none() && !state.withdrawn_items().is_empty() {
            // The withdrawal may be kept under a contract that this one has replaced since the last round.
            drop(self.countersign(None).await);
        }
        // A withdrawal that was decided during that request is later than the grant.
        Ok(state.decisions_with_lineages_of(file.read()?, withdrawal))
    }

    /// Stops enforcing the first `decisions` to withdraw something, which `answer` has granted again. The grant has taken
    /// effect, so a failure is only a warning.
    pub(crate) async fn lift_withdrawal(
        &self,
        file: &StateFile,
        withdrawal: &AccessWithdrawal,
        decisions: u64,
        answer: &Answer,
    ) {
        let is_kept = || file.read().is_ok_and(|state| state.keeps(withdrawal));
        let lifting = async {
            match serde_json::from_slice(&answer.body) {
                Ok(RecordedLink { link }) if is_kept() => {
                    file.grant(withdrawal, decisions, Some((&link, &self.countersigners().await?)))?;
                    self.countersign(None).await.map(drop)
                }
                _ => file.grant(withdrawal, decisions, None),
            }
        };
        if let Err(why) = lifting.await {
            tracing::debug!(%why, "the grant has not been countersigned");
        }
        if is_kept() {
            tracing::warn!(
                "this profile still enforces your {withdrawal}. To let clean rooms continue, repeat the grant"
            );
        }
    }

    async fn send_checkpoint(&self, contract: &str, checkpoint: &KeyedCheckpoint) -> Result<()> {
        // A ledger that contains the pin then contains every signed link.
        if !self.pins()?.is_empty() {
            Box::pin(self.pin_all_seen()).await?;
        }
        let path = path::stored_contract(contract)? + "/checkpoints";
        let body = Body::Json(json!(checkpoint));
        let answer = self.connection().send_repeatable(http::Method::POST, &path, body).await?;
        answer.success().map(drop)
    }

    async fn chains(&self, query: &ChainQuery) -> Result<Chains> {
        let answer = self.connection().post_idempotent(STATUS_PATH, Body::Json(json!(query))).await?;
        if answer.status == 202 {
            return Err(ClientError::NotYet { what: "the pinned receipt".into() });
        }
        Ok(Chains { read_at: answer.tx_id, ..answer.json("the list of countersigners")? })
    }

    /// Returns the nomination that a secret for `contract` must carry, if any. The profile records it first, so that it
    /// countersigns even if the deposit's response is lost.
    pub(crate) async fn prepare_nomination(
        &self,
        contract: &str,
        locking: Locking,
    ) -> Result<Option<PreparedNomination>> {
        let is_required = locking == Locking::Required;
        // A profile that has handed over still nominates its key, which the service then refuses.
        let state = self.countersigning_state()?;
        if !is_required && state.is_unused() {
            return Ok(None);
        }
        let identity = self.connection().identity()?;
        let file = self.countersigning_file().ok_or(ClientError::NoIdentity)?;
        // A copy that does not know the contract must not make the profile drop its requirement.
        let known = state.first_contract(contract).cloned();
        let lineage = match known {
            Some(first) => vec![first],
            None => match self.lineage(contract).await {
                Err(ClientError::Refused { status: 404, .. }) if matches!(locking, Locking::Waived(_)) => {
                    return Ok(None);
                }
                // The host could be hiding that the contract replaces one which this profile countersigns.
                Err(ClientError::Refused { status: 404, code, .. }) if !is_required => {
                    return Err(ClientError::Refused {
                        status: 404,
                        code,
                        message: format!(
                            "Nothing was stored, because contract '{contract}' has not been accepted. A profile that \
                             countersigns stores secrets only under accepted contracts."
                        ),
                    });
                }
                lineage => lineage?,
            },
        };
        let first = lineage.last().map_or(contract, String::as_str);
        let is_known = file.read()?.first_contract(first).is_some();
        if !is_required && !is_known {
            return Ok(None);
        }
        let (_, key) = file.add_lineage(first, &lineage, Role::Countersigner)?;
        let nomination = Nomination { contract_id: first.to_owned(), public_key: key.to_pem() };
        let payload = json!(nomination).to_string();
        let signed = identity.sign_request(MESSAGE_TYPE, None, payload.as_bytes()).await;
        let mut prepared =
            PreparedNomination { request: String::new(), first: first.to_owned(), is_new: !is_known, file };
        prepared.request = STANDARD.encode(signed.inspect_err(|_| drop(prepared.withdraw()))?);
        Ok(Some(prepared))
    }

    /// Returns a contract's ID, followed by the IDs of the contracts that it has replaced.
    pub async fn lineage(&self, contract: &str) -> Result<Vec<String>> {
        let mut lineage = Vec::new();
        let mut next = Some(contract.to_owned());
        while let Some(contract) = next.filter(|_| lineage.len() < MAX_LINEAGE) {
            next = self.contract_terms(&contract).await?.terms.and_then(|terms| terms.known.replaces);
            lineage.push(contract);
        }
        Ok(lineage)
    }

    /// If the caller countersigns, waits until the withdrawal that `answer` records holds in every copy.
    ///
    /// # Errors
    /// 503 `AwaitingOwner` if the caller countersigns from another profile, which has not signed the withdrawal.
    pub(crate) async fn confirm_withdrawal(&self, withdrawal: &AccessWithdrawal, answer: &Answer) -> Result<()> {
        let Ok(RecordedLink { link }) = serde_json::from_slice(&answer.body) else {
            return Ok(());
        };
        let state = self.countersigning_state().unwrap_or_default();
        // A restored profile will enforce the withdrawal before it signs again.
        if state.enforces(withdrawal) || state.lineage(&withdrawal.contract).is_some_and(|own| own.awaits_consent()) {
            // This only tells the caller's other profiles.
            if let Err(why) = self.countersign(None).await {
                tracing::debug!(%why, "the withdrawal has not been countersigned");
            }
            return Ok(());
        }
        // Only a copy that contains the withdrawal knows its link.
        let has_signed =
            |signer: &CountersignerStatus| signer.last_withdrawal.as_ref() == Some(&link) && signer.count >= link.count;
        let started = Instant::now();
        while started.elapsed() < WITHDRAWAL_WAIT {
            let chains = self.countersigners().await.unwrap_or_default();
            if chains.iter().flat_map(|chain| &chain.countersigners).any(has_signed) {
                let mut confirmed = self.countersigned_withdrawals();
                confirmed.truncate(MAX_CONFIRMED - 1);
                confirmed.insert(0, withdrawal.clone());
                return Ok(());
            }
            tokio::time::sleep(WITHDRAWAL_POLL_INTERVAL).await;
        }
        Err(ClientError::Refused {
            status: 503,
            code: codes::AWAITING_OWNER.into(),
            message: format!(
                "The service has recorded your {withdrawal}, but the profile that countersigns for you has not seen it, \
                 so a copy of the service could ignore it. Repeat this on that machine. If that profile is lost, \
                 name a successor with your spare key."
            ),
        })
    }

    /// Reads the profile's state, which is empty if there is no profile.
    fn countersigning_state(&self) -> Result<State> {
        self.countersigning_file().map_or_else(|| Ok(State::default()), |file| file.read())
    }

    pub(crate) fn countersigning_file(&self) -> Option<StateFile> {
        let mut file = StateFile::in_directory(self.rollback_file()?.directory());
        file.member_key = self.profile().and_then(|(profiles, name)| profiles.load(name).ok()?.member_key_file);
        Some(file)
    }
}
