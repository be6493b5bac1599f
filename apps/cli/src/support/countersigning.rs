//! What the commands do and say about countersigning.

use std::time::{Duration, Instant};

use client::{
    PinPolicy,
    countersigning::{ChainStatus, Role, Verdict},
};
use tasks::{error::Result, members::directory::MemberDirectory};

use crate::{
    context::{Context, Results, Session},
    hints,
    output::one_line,
};

/// How long `cgs review` waits for a clean room's next request after it has signed one.
const QUIET_TIME: Duration = Duration::from_secs(7);

/// Maximum time for which `cgs review` keeps countersigning.
const MAX_TIME: Duration = Duration::from_secs(60);

/// How often a command that waits for a clean room checks whether that waits for an owner.
const WATCH_INTERVAL: Duration = Duration::from_secs(8);

/// How often a server checks whether its profile has locked data.
const LOCK_INTERVAL: Duration = Duration::from_secs(1);

/// Countersigns what waits for the profile, and the requests that follow from it. A refusal is only a warning.
pub(crate) async fn sign_waiting(session: &Session, context: &Context) -> Result {
    let started = Instant::now();
    let mut last_signed = None;
    let mut after = None;
    let mut reported = Vec::new();
    loop {
        let round = session.countersign(after).await?;
        after = round.read_at;
        let accepts = context.pin == PinPolicy::Forget && reported.is_empty();
        let is_accepted = session.review_lost_disclosures(&round, accepts)?;
        for (contract, verdict) in round.verdicts {
            if reported.contains(&(contract.clone(), verdict)) {
                last_signed = last_signed.max((verdict == Verdict::Signed).then(Instant::now));
                continue;
            }
            let name = one_line(&contract);
            match verdict {
                Verdict::Signed => {
                    context.note(format!("countersigning the key releases, runs and results of {name}"));
                    last_signed = Some(Instant::now());
                }
                Verdict::Diverged { lost } if is_accepted => {
                    context.note(format!(
                        "warning: up to {lost} key releases, charges and results of {name} were lost, and no longer \
                         count towards your limits and budgets. Repeat any withdrawal that you made on another machine, and \
                         check that no amendment is missing"
                    ));
                    last_signed = Some(Instant::now());
                    after = None;
                }
                _ => {
                    context.remark(&hints::finding(format!("warning: {name} is {verdict}"), verdict.hint().as_slice()))
                }
            }
            reported.push((contract, verdict));
        }
        if last_signed.is_none_or(|signed| signed.elapsed() >= QUIET_TIME) || started.elapsed() >= MAX_TIME {
            return Ok(());
        }
    }
}

/// Gives the countersignature for which a command would otherwise wait. `cgs review` explains why one fails.
pub(crate) async fn sign_own(session: &Session) -> Result {
    if session.is_countersigner()? {
        drop(Box::pin(session.countersign(None)).await);
    }
    Ok(())
}

/// Starts the selected profile's background countersigner if it is needed. A failure is only a warning.
pub(crate) fn keep_running(context: &Context) {
    let Ok(profile) = context.active_profile() else { return };
    if let Err(why) = hosting::countersigner::ensure(&profile, crate::passphrase::typed_passphrase()) {
        context.note(format!("warning: could not set up the countersigner, for which clean rooms wait: {why}"));
    }
}

/// Starts the background countersigner of the profile that a server has `chosen`, once that locks data, so that the data
/// stays available after the server has stopped. Never returns.
pub(crate) async fn outlast_server(chosen: impl Fn() -> Option<String>, context: &Context) -> Result {
    let profiles = context.profiles()?;
    loop {
        if let Some(name) =
            chosen().filter(|name| profiles.countersigned_contracts(name).is_ok_and(|all| !all.is_empty()))
        {
            keep_running(&context.for_step(&name, Results::Hidden));
            return std::future::pending().await;
        }
        tokio::time::sleep(LOCK_INTERVAL).await;
    }
}

/// Destroys the salts from which the keys of a directory's files derive. A failure is only a warning.
pub(crate) fn destroy_salts(contract: &str, name: Option<&str>, context: &Context) {
    let Ok(profile) = context.active_profile() else { return };
    if profile.profiles.load(&profile.name).is_ok()
        && let Err(why) = tasks::data::provide::destroy_salts(profile.profiles, &profile.name, contract, name)
    {
        context.note(format!("warning: could not destroy this machine's keys of uploaded files: {why}"));
    }
}

/// Says whose countersignature a contract waits for, and returns whether it waits for any.
pub(crate) async fn note_waiting(
    contract: &str,
    mut chains: Vec<ChainStatus>,
    session: &Session,
    context: &Context,
) -> Result<bool> {
    chains.retain(|chain| chain.awaited().next().is_some() && chain.contracts().any(|id| id == contract));
    if !chains.is_empty() {
        let people = session.people().await?;
        context.remark_each(describe_waiting(&chains, &people, session, context)?);
    }
    Ok(!chains.is_empty())
}

/// Countersigns for somebody who waits for a run or an answer, and says once that an owner has yet to do so.
pub(crate) struct OwnerWatch {
    checked: Instant,
    pub(crate) has_told: bool,
}

impl OwnerWatch {
    pub(crate) fn start() -> Self {
        Self { checked: Instant::now(), has_told: false }
    }

    pub(crate) async fn poll(&mut self, contract: &str, session: &Session, context: &Context) -> Result {
        sign_own(session).await?;
        if !self.has_told && self.checked.elapsed() >= WATCH_INTERVAL {
            self.checked = Instant::now();
            let noting = async { note_waiting(contract, session.countersigners().await?, session, context).await };
            self.has_told = Box::pin(noting).await.unwrap_or(false);
        }
        Ok(())
    }
}

/// Returns a line for each contract whose clean rooms or results wait for a countersignature.
pub(crate) fn describe_waiting(
    chains: &[ChainStatus],
    people: &MemberDirectory,
    session: &Session,
    context: &Context,
) -> Result<Vec<String>> {
    let mut lines = Vec::new();
    for chain in chains {
        let contract = one_line(chain.latest_contract());
        let role = session.countersigning_role(&chain.contract_id)?;
        lines.extend(chain.awaited().map(|member| {
            if session.me() != Some(member) {
                format!("{contract} waits for {}'s machine to countersign", one_line(people.name(member)))
            } else if role == Some(Role::Left) {
                let leave = context.command(&format!("consent leave {}", crypto::shell_word(chain.latest_contract())));
                format!(
                    "{contract} waits, because the service has not recorded your departure. Run `{}`",
                    one_line(&leave)
                )
            } else if matches!(role, Some(Role::Countersigner | Role::Successor)) {
                format!(
                    "{contract} waits for your countersignature. If that lasts, run `{}`, which says why this \
                     profile does not sign",
                    context.command("review")
                )
            } else {
                format!(
                    "{contract} waits for the profile that countersigns for you, so run `cgs review` there. If that \
                     profile is lost, run `cgs consent successor` with your spare key"
                )
            }
        }));
    }
    Ok(lines)
}
