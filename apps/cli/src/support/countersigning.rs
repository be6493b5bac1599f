//! What the commands do and say about countersigning.

use std::time::{Duration, Instant};

use client::{
    AccessWithdrawal, PinPolicy,
    countersigning::{ChainStatus, Verdict},
};
use toolkit::{error::Result, members::MemberDirectory, output::one_line};

use crate::context::{Context, Session};

/// How long `cgs review` waits for a clean room's next request after it has signed one.
const QUIET_TIME: Duration = Duration::from_secs(7);

/// Maximum time for which `cgs review` keeps countersigning.
const MAX_TIME: Duration = Duration::from_secs(60);

/// What can undo a withdrawal by an owner that does not countersign.
const COPY_LIMITS: &str = "note: a host that controls most nodes can keep a hidden copy of the service, which ignores \
    this withdrawal. If you also use cgs or an agent on another machine, repeat this command there, or that machine could \
    confirm a restart that undoes the withdrawal";

/// What a withdrawal means for an owner that countersigns.
const HOLDS_EVERYWHERE: &str = "note: your countersigning profile has seen this withdrawal, so it holds in \
    every copy of the service";

/// Countersigns what waits for the profile, and the requests that follow from it. A refusal is only a warning.
pub(crate) async fn sign_waiting(session: &Session, context: &Context) -> Result {
    let started = Instant::now();
    let mut last_signed = None;
    let mut after = None;
    let mut reported = Vec::new();
    loop {
        let round = session.countersign(after).await?;
        after = round.read_at;
        let is_accepted = context.pin == PinPolicy::Forget && reported.is_empty();
        if is_accepted {
            session.accept_lost_disclosures(&round)?;
        }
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
                         count towards your limits and budgets. Repeat any withdrawal that you made on another machine"
                    ));
                    last_signed = Some(Instant::now());
                    after = None;
                }
                _ => context.remark(&format!("warning: {name} is {verdict}")),
            }
            reported.push((contract, verdict));
        }
        if last_signed.is_none_or(|signed| signed.elapsed() >= QUIET_TIME) || started.elapsed() >= MAX_TIME {
            return Ok(());
        }
    }
}

/// Says whether withdrawals that have just succeeded also hold in copies of the service.
pub(crate) fn note_copies(withdrawals: &[AccessWithdrawal], session: &Session, context: &Context) {
    let holds = withdrawals
        .iter()
        .all(|withdrawal| session.holds_everywhere(withdrawal));
    context.note(if holds { HOLDS_EVERYWHERE } else { COPY_LIMITS });
}

/// Returns a line for each contract whose clean rooms or results wait for a countersignature.
pub(crate) fn describe_waiting(chains: &[ChainStatus], people: &MemberDirectory, session: &Session) -> Vec<String> {
    let mut lines = Vec::new();
    for chain in chains {
        let contract = one_line(chain.latest_contract());
        lines.extend(chain.awaited().map(|member| {
            if session.me() != Some(member) {
                format!(
                    "{contract} waits for {}'s agent to countersign",
                    one_line(people.name(member))
                )
            } else if session.is_countersigner().unwrap_or(false) {
                format!("{contract} waits for your countersignature. Run `cgs review`, or start `cgs agent serve`")
            } else {
                format!(
                    "{contract} waits for the profile that countersigns for you. If that profile is lost, run `cgs \
                     consent withdraw {contract}`, and agree on a new contract that does not replace it"
                )
            }
        }));
    }
    lines
}
