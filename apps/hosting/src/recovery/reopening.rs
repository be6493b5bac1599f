//! Tracks and advances a service's disaster recovery on behalf of operators and members.

use std::time::{Duration, Instant};

use client::{
    Action, Ballot, ClientError, PinPolicy, Proposal, Service, ServiceStatus, TxId,
    custody::Risk,
    recovery::{Progress, Recovering, Shares, votes_to_reopen},
};
use crypto::Certificate;
use protocol::action_names::TRANSITION_SERVICE_TO_OPEN;
use serde_json::{Value, json};
use tasks::{
    error::{Exit, Result, TaskError, usage},
    hint::{Hint, Note},
    members::directory::MemberDirectory,
    note, pluralise,
};
use text_diff::one_line;

use super::{renewed_keys, rollback_notice};
use crate::{ActiveProfile, proposals};

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long to tolerate an unreachable service while following a recovery.
const UNREACHABLE_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Recovery<'a> {
    pub recovering: Recovering,
    profile: ActiveProfile<'a>,
}

#[derive(Debug, Clone, PartialEq)]
pub struct RecoveryState {
    /// `Recovering`, `WaitingForRecoveryShares` or `Open`.
    pub status: ServiceStatus,
    /// The last recovered transaction, or `None` if the service has never been recovered.
    pub last: Option<String>,
    /// The service certificates from before and after the recovery, as PEM.
    identities: Option<(String, String)>,
    /// The proposal to open the service.
    pub proposal: Option<Proposal>,
    /// Names of the members that have yet to vote on the proposal.
    pub votes: Vec<String>,
    /// The number of votes that the proposal still needs.
    missing_votes: usize,
    /// Whether the proposal awaits the caller's vote.
    awaits_me: bool,
    /// Progress of recovery share submission, while the service is waiting for shares.
    pub shares: Option<Shares>,
    /// Names of the members that can submit a recovery share.
    pub holders: Vec<String>,
    private: Option<Progress>,
    url: String,
}

impl<'a> Recovery<'a> {
    /// Connects to the profile's service, at `url` if one is given. The `accepted` risks apply to this recovery only.
    pub async fn connect(profile: ActiveProfile<'a>, url: Option<&str>, accepted: &[Risk]) -> Result<Self> {
        let recovering = match url {
            Some(url) => Recovering::connect_at(profile.profiles, &profile.name, url).await?,
            None => Recovering::connect(profile.profiles, &profile.name).await?,
        };
        if let Some(note) = renewed_keys::explain_to_member(recovering.service(), &profile).await {
            if profile.pin == PinPolicy::Forget {
                // The service would refuse every signed request, so stop before the profile records a rollback.
                return Err(TaskError::noted(|text| TaskError::Done { text, exit: Exit::Refused }, note));
            }
            // Continue, so that the check of the pinned receipt reports the missing transactions.
            profile.reporter.advise(&note!("warning: ").join(note));
        }
        Ok(Self { recovering: recovering.accepting(accepted), profile })
    }

    fn service(&self) -> &Service {
        self.recovering.service()
    }

    pub fn me(&self) -> Result<&str> {
        Ok(self.service().connection().identity()?.id())
    }

    /// Returns a member's display name, escaped to a single line.
    pub async fn name_of(&self, member: &str) -> Result<String> {
        let people = MemberDirectory::new(self.service().members().await?);
        Ok(one_line(people.name(member)).into_owned())
    }

    /// Checks the new key, and that the recovered ledger contains the profile's pinned transaction, whose ID it returns.
    pub async fn check_pin(&self) -> Result<Option<TxId>> {
        self.recovering.check_key().await?;
        if self.profile.pin == PinPolicy::Forget {
            self.profile.reporter.note("warning: skipped the check for missing transactions (--accept-rollback)");
            rollback_notice::print_report(self.recovering.accept_rollback().await?, &self.profile);
            return Ok(None);
        }
        let pin = self.recovering.check_pin().await.inspect_err(|why| {
            if matches!(why, ClientError::Forked { .. }) {
                self.profile.reporter.note(
                    "the service was recovered from an incomplete ledger, so nothing was sent to it. Ask the other \
                     members whether they have a newer backup",
                );
            }
        })?;
        // A profile that logged in during the recovery has pinned a receipt of the very ledger that is in question.
        let is_circular = self.recovering.earlier().spki_der() == self.service().connection().service().spki_der();
        let unchecked = "cannot check for missing transactions, because this profile had never connected to the service \
                         before the recovery, or has already accepted a rollback";
        match pin {
            Some(_) if !is_circular => Ok(pin),
            _ => Err(TaskError::usage(format!(
                "{unchecked}. Use a different profile, or compare the last transaction with another member and then \
                 pass --accept-rollback"
            ))),
        }
    }

    /// If the caller passed `--accept-rollback`, switches the profile to the recovered service, so that later commands
    /// do not report the lost transactions again.
    pub async fn accept_loss(&self, state: &RecoveryState) -> Result {
        if self.profile.pin != PinPolicy::Forget {
            return Ok(());
        }
        if state.is_open() {
            // The recovered service is already open, so the members' signatures prove its new identity and the profile
            // can switch to it now.
            let service = Service::open(self.profile.profiles, &self.profile.name, PinPolicy::Forget).await?;
            rollback_notice::print_report(service.report_rollback().await?, &self.profile);
            service.keep_pin().await?;
        } else {
            self.recovering.forget_pin()?;
        }
        Ok(())
    }

    pub async fn state(&self) -> Result<RecoveryState> {
        let service = self.service();
        let status = service.network().await?.service_status;
        let recoveries = self.recovering.recoveries().await?;
        let last = recoveries.recoveries.last();
        let mut state = RecoveryState {
            last: last.map(|last| last.last_transaction_id.clone()),
            identities: last.map(|last| (last.previous_service_identity.clone(), last.service_identity.clone())),
            proposal: None,
            votes: Vec::new(),
            missing_votes: 0,
            awaits_me: false,
            shares: last
                .and_then(|last| last.shares.clone())
                .filter(|_| status == ServiceStatus::WaitingForRecoveryShares),
            holders: Vec::new(),
            private: recoveries.private,
            url: service.connection().url().to_owned(),
            status,
        };
        if state.is_open() {
            return Ok(state);
        }
        let people = MemberDirectory::new(service.members().await?);
        if let Some(shares) = &state.shares {
            let name = |id: &str| match shares.owners.iter().any(|owner| owner == id) {
                true => format!("{} (can recover alone)", people.name(id)),
                false => people.name(id).to_owned(),
            };
            state.holders = shares.missing().map(name).collect();
        } else if let Some(proposal) = self.find_opening_proposal(&state).await? {
            let threshold = service.service_info().await?.configuration.recovery_threshold;
            let needed = votes_to_reopen(people.members(), threshold, &service.constitution().await?);
            let mut given = 0;
            for member in people.iter().filter(|member| member.decides()) {
                if service.ballot(&proposal.id, &member.id).await?.is_none() {
                    state.votes.push(people.name(&member.id).to_owned());
                    state.awaits_me |= member.id == self.me()?;
                } else {
                    given += 1;
                }
            }
            state.missing_votes = needed.saturating_sub(given);
            state.proposal = Some(proposal);
        }
        Ok(state)
    }

    /// Finds the pending proposal to open the recovered service.
    async fn find_opening_proposal(&self, state: &RecoveryState) -> Result<Option<Proposal>> {
        let is_opening = |open: &[Action]| matches!(open, [only] if state.is_opened_by(only));
        proposals::find_open(self.service(), is_opening).await
    }

    /// Votes to open the recovered service, creating the proposal if it does not exist. Errors are ignored if other
    /// members decide the proposal concurrently.
    pub async fn vote_to_open(&self, state: &RecoveryState) -> Result {
        let outcome = self.try_vote_to_open(state).await;
        if outcome.is_err() && self.service().network().await?.service_status != ServiceStatus::Recovering {
            return Ok(());
        }
        outcome
    }

    async fn try_vote_to_open(&self, state: &RecoveryState) -> Result {
        let service = self.service();
        let proposal = match &state.proposal {
            Some(proposal) => proposal.clone(),
            None => {
                let action = state
                    .action()
                    .ok_or_else(|| TaskError::usage("the service does not report a recovery in progress"))?;
                service.propose(&[action]).await?
            }
        };
        let voted = match proposal.is_open() && service.ballot(&proposal.id, self.me()?).await?.is_none() {
            true => service.vote(&proposal.id, &Ballot::Accept).await?,
            false => proposal,
        };
        match voted.failure {
            Some(why) => {
                Err(usage!("the service cannot be opened: {}", tasks::voting::decisions::failure_reason(&why)))
            }
            None => Ok(()),
        }
    }

    /// Withdraws the caller's redundant proposals to open the service after another proposal was accepted. Members that
    /// start the recovery at the same time each create their own proposal.
    pub async fn withdraw_surplus(&self, state: &RecoveryState) -> Result {
        let service = self.service();
        let me = self.me()?;
        let is_mine = |proposal: &Proposal| proposal.is_open() && proposal.proposer_id == me;
        for proposal in service.proposals().await?.into_iter().filter(is_mine) {
            if let [only] = service.proposal_actions(&proposal.id).await?.as_slice()
                && state.is_opened_by(only)
            {
                service.withdraw(&proposal.id).await?;
            }
        }
        Ok(())
    }

    /// Checks the recovered ledger against the profile, and votes to open the service unless that vote is over. If
    /// `waits` is set, then waits until the service is open. Returns the latest state.
    pub async fn reopen(&self, waits: bool) -> Result<RecoveryState> {
        let mut state = self.state().await?;
        if !state.is_open() {
            self.check_pin().await?;
            if state.awaits_votes() {
                self.vote_to_open(&state).await?;
                state = self.state().await?;
            }
        }
        self.accept_loss(&state).await?;
        if !state.is_open() && waits {
            state = self.follow(RecoveryState::is_open).await?;
        }
        Ok(state)
    }

    /// Polls the recovery, reporting each change of state, until `is_done` returns true.
    pub async fn follow(&self, is_done: impl Fn(&RecoveryState) -> bool) -> Result<RecoveryState> {
        let mut shown = Note::default();
        let mut seen = Instant::now();
        loop {
            match self.state().await {
                Ok(state) if is_done(&state) => return Ok(state),
                // Members that start the recovery at the same time each create a proposal to open the service. All of
                // them vote for the first proposal, so vote whenever it awaits the caller.
                Ok(state) if state.awaits_me => self.vote_to_open(&state).await?,
                Ok(state) => {
                    seen = Instant::now();
                    let text = state.text(&self.profile);
                    if text != shown {
                        self.profile.reporter.advise(&text);
                        shown = text;
                    }
                }
                Err(TaskError::Client(ClientError::Unreachable { .. })) if seen.elapsed() < UNREACHABLE_TIMEOUT => {}
                Err(why) => return Err(why),
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

impl RecoveryState {
    pub fn is_open(&self) -> bool {
        self.status == ServiceStatus::Open
    }

    /// Whether the members still have to vote to open the service.
    pub fn awaits_votes(&self) -> bool {
        self.status == ServiceStatus::Recovering
    }

    /// Whether enough shares have been submitted for the service to complete the recovery automatically.
    pub fn has_enough_shares(&self) -> bool {
        // The status is read first, so the recovery can have finished by the time that its progress is read.
        self.private.is_some() || (self.status == ServiceStatus::WaitingForRecoveryShares && self.shares.is_none())
    }

    /// Whether the members have voted to open the service and it is accepting recovery shares.
    pub fn takes_shares(&self) -> bool {
        self.shares.is_some() && self.private.is_none()
    }

    /// Returns the action that opens the service, which specifies its previous and next identities.
    fn action(&self) -> Option<Action> {
        let (previous, next) = self.identities.as_ref()?;
        Some(Action::transition_service_to_open(Some(previous), next))
    }

    fn is_opened_by(&self, action: &Action) -> bool {
        let named = |name: &str| action.args.as_ref()?.get(name)?.as_str();
        let same = |name: &str, pem: &str| {
            let certificate = |pem: &str| Certificate::from_pem(pem).ok();
            named(name).and_then(certificate).is_some_and(|named| Some(named) == certificate(pem))
        };
        let Some((previous, next)) = &self.identities else { return false };
        action.name == TRANSITION_SERVICE_TO_OPEN
            && same("previous_service_identity", previous)
            && same("next_service_identity", next)
    }

    /// Describes the recovery's progress and the next step for the members that still need to act.
    pub fn text(&self, profile: &ActiveProfile<'_>) -> Note {
        let names = |names: &[String]| one_line(&names.join(", ")).into_owned();
        let mut typed = Note::default().hint(Hint::AwaitShares { url: self.url.clone() });
        if profile.pin == PinPolicy::Forget {
            typed = typed.text("\n").hint(Hint::AcceptRollbackAgain { url: self.url.clone() });
        }
        match (self.status, &self.shares, self.private) {
            (ServiceStatus::Open, ..) => match &self.last {
                Some(last) => note!("the service is open. It was recovered up to transaction {last}"),
                None => note!("the service is open and has never been recovered"),
            },
            (_, _, Some(Progress { done, total, .. })) => {
                note!("reading the private data: {}%", done.saturating_mul(100) / total.max(1))
            }
            (_, Some(shares), None) => {
                let needed = shares.needed;
                let given = shares.submitted.len();
                let holders = names(&self.holders);
                note!(
                    "{given} of {needed} recovery shares submitted. Waiting for {holders} (starting the recovery \
                     does not submit a share)\n"
                )
                .join(typed)
            }
            (ServiceStatus::Recovering, None, None) if self.proposal.is_some() => {
                let missing = self.missing_votes;
                let whose = if missing < self.votes.len() {
                    format!("{} from any of", pluralise(missing as u64, "more vote"))
                } else {
                    "a vote from".to_owned()
                };
                note!("opening the service requires {whose} {}\n", names(&self.votes)).join(typed)
            }
            (ServiceStatus::Recovering, None, None) => {
                note!("no one has proposed opening the service yet\n").hint(Hint::ProposeOpening)
            }
            (other, ..) => note!("the service is {other}"),
        }
    }

    pub fn value(&self) -> Value {
        json!({
            "status": self.status,
            "lastTransactionId": self.last,
            "proposal": self.proposal.as_ref().map(|proposal| &proposal.id),
            "waitingForVotes": self.votes,
            "missingVotes": self.missing_votes,
            "shares": self.shares,
            "waitingForShares": self.holders,
            "private": self.private,
        })
    }
}
