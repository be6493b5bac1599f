//! Has the service evaluate each entry of a plan, so that anything the service would refuse blocks the plan.
//!
//! An entry that waits for other entries is evaluated as if the members had accepted those entries first.

use std::collections::BTreeMap;

use client::{Action, ClientError, DryRunStep, Matter, Member, Service, plain_reason};
use serde_json::{Value, json};

use super::{Obstacle, PlannedEntry, Prerequisite, Step};
use crate::{
    consortium::{Consortium, CurrentState, EntryKind},
    status::caller,
    voting::check::{ProposalFinding, Severity},
};

/// Error code for a member who cannot write or propose a contract because it is not a party.
const NOT_PARTY: &str = "NotParty";

/// The result of evaluating one entry.
enum Verdict {
    /// The service would accept the entry. Holds all the steps that lead to its acceptance.
    Passed(Vec<DryRunStep>),
    /// The service or the client would refuse the entry, for this reason.
    Refused(String),
    /// The service would refuse the entry from this proposer, for this reason.
    NotParty(String),
    /// The service did not evaluate the entry, for this reason.
    Unchecked(&'static str),
}

/// The steps that must precede an entry.
#[derive(Default)]
struct Preparation {
    steps: Vec<DryRunStep>,
    /// IDs of the members that the steps activate.
    activated: Vec<String>,
}

struct Checker<'a> {
    wanted: &'a Consortium,
    present: &'a CurrentState,
    service: &'a Service,
    /// The steps that lead to the acceptance of each entry that has passed.
    passed: BTreeMap<(EntryKind, String), Vec<DryRunStep>>,
}

/// Blocks the entries that would be refused, and adds a note to the entries that cannot be evaluated. Returns whether
/// any entry would be refused.
pub(super) async fn check(
    entries: &mut [PlannedEntry],
    wanted: &Consortium,
    present: &CurrentState,
    service: &Service,
) -> client::Result<bool> {
    let mut checker = Checker { wanted, present, service, passed: BTreeMap::new() };
    let is_signed = |entry: &&mut PlannedEntry| entry.step.is_pending();
    let mut pending: Vec<&mut PlannedEntry> = entries.iter_mut().filter(is_signed).collect();
    let mut is_refused = false;
    loop {
        let count = pending.len();
        for entry in std::mem::take(&mut pending) {
            let prerequisites = match &entry.step {
                Step::Later(missing) => missing.as_slice(),
                _ => &[],
            };
            match checker.prepare(prerequisites) {
                Some(preparation) => {
                    let verdict = checker.evaluate(entry, &preparation).await?;
                    is_refused |= checker.record(entry, verdict);
                }
                None => pending.push(entry),
            }
        }
        if pending.len() == count {
            break;
        }
    }
    for entry in pending {
        let verdict = match DryRunStep::propose("", &entry.actions) {
            Ok(_) => Verdict::Unchecked("it waits for something that this plan does not provide"),
            Err(why) => Verdict::Refused(why.to_string()),
        };
        is_refused |= checker.record(entry, verdict);
    }
    Ok(is_refused)
}

impl Checker<'_> {
    /// Returns the steps that meet the prerequisites, or `None` if a prerequisite has not passed its own dry run.
    fn prepare(&self, prerequisites: &[Prerequisite]) -> Option<Preparation> {
        let mut preparation = Preparation::default();
        for prerequisite in prerequisites {
            let steps = match prerequisite {
                Prerequisite::Contract(id) => self.passed.get(&(EntryKind::Contract, id.clone()))?.clone(),
                Prerequisite::Member(name) => {
                    let id = self.member_id(name)?;
                    let mut steps = match self.present.member(id) {
                        Some(_) => Vec::new(),
                        None => self.passed.get(&(EntryKind::Member, name.clone()))?.clone(),
                    };
                    steps.push(DryRunStep::activate(id));
                    preparation.activated.push(id.to_owned());
                    steps
                }
            };
            for step in steps {
                if !preparation.steps.contains(&step) {
                    preparation.steps.push(step);
                }
            }
        }
        Some(preparation)
    }

    fn member_id(&self, name: &str) -> Option<&str> {
        let listed = self.wanted.members.iter().find(|member| member.name == name);
        let mut members = self.present.members.iter();
        let known = members.find(|member| member.id == name || member.name() == Some(name));
        let id = listed.map(|member| &member.id).or(known.map(|member| &member.id));
        id.map(String::as_str)
    }

    async fn evaluate(&self, entry: &mut PlannedEntry, preparation: &Preparation) -> client::Result<Verdict> {
        let verdict = self.find_proposer(entry, preparation).await?;
        if entry.kind != EntryKind::Service || !matches!(verdict, Verdict::Refused(_)) {
            return Ok(verdict);
        }
        // A recovery threshold can depend on members who are not active yet.
        let members = self.wanted.members.iter();
        let inactive = members.filter(|member| !self.present.member(&member.id).is_some_and(Member::is_active));
        let mut missing: Vec<_> = inactive.map(|member| Prerequisite::Member(member.name.clone())).collect();
        missing.retain(|member| self.prepare(std::slice::from_ref(member)).is_some());
        let Some(preparation) = self.prepare(&missing).filter(|_| !missing.is_empty()) else {
            return Ok(verdict);
        };
        let verdict = self.find_proposer(entry, &preparation).await?;
        entry.step = Step::Later(missing);
        Ok(verdict)
    }

    /// Evaluates an entry as the caller's proposal. If the caller cannot propose it, tries the other members.
    async fn find_proposer(&self, entry: &mut PlannedEntry, preparation: &Preparation) -> client::Result<Verdict> {
        let me = caller(self.service);
        let deciders = Matter::new(entry.actions.as_slice()).deciders(&BTreeMap::new());
        let members = self.present.members.iter();
        let active = members.filter(|member| member.decides() || (member.is_active() && me == Some(&member.id)));
        let active = active.map(|member| &member.id).chain(&preparation.activated);
        let mut proposers: Vec<&str> = active.map(String::as_str).collect();
        proposers.sort_by_key(|id| (me != Some(*id), !deciders.includes(id)));
        let mut verdict = Verdict::Unchecked("no active member can propose it");
        for proposer in proposers {
            verdict = self.run(entry, proposer, preparation).await?;
            if !matches!(verdict, Verdict::NotParty(_)) {
                break;
            }
            entry.needs_other_proposer |= me == Some(proposer);
        }
        Ok(verdict)
    }

    async fn run(&self, entry: &PlannedEntry, proposer: &str, preparation: &Preparation) -> client::Result<Verdict> {
        let steps = match entry_steps(entry, proposer) {
            Ok(steps) => [preparation.steps.clone(), steps].concat(),
            Err(why) => return Ok(Verdict::Refused(why.to_string())),
        };
        Ok(match self.service.dry_run(&steps).await {
            Ok(None) => Verdict::Passed(steps),
            Ok(Some(refusal)) if refusal.code == NOT_PARTY => Verdict::NotParty(refusal.message),
            Ok(Some(refusal)) => Verdict::Refused(plain_reason(&refusal.message)),
            Err(ClientError::Refused { status: 404 | 405, .. }) => {
                Verdict::Unchecked("its nodes run a cgs version without dry runs")
            }
            Err(ClientError::Refused { status, code, .. })
                if code == "TooManySteps" || (status == 413 && steps.len() > 1) =>
            {
                Verdict::Unchecked("the changes that it waits for do not fit in one dry run")
            }
            Err(ClientError::Refused { status: 400 | 413, message, .. }) => Verdict::Refused(message),
            Err(why) => return Err(why),
        })
    }

    /// Updates an entry with its verdict, and returns whether the entry would be refused.
    fn record(&mut self, entry: &mut PlannedEntry, verdict: Verdict) -> bool {
        let (severity, text) = match verdict {
            Verdict::Passed(steps) => {
                self.passed.insert((entry.kind, entry.name.clone()), steps);
                return false;
            }
            Verdict::Refused(why) | Verdict::NotParty(why) => {
                entry.step = Step::Blocked(Obstacle::Invalid);
                (Severity::Error, why)
            }
            Verdict::Unchecked(why) => {
                (Severity::Warning, format!("the service has not checked this entry, because {why}"))
            }
        };
        entry.findings.push(ProposalFinding::new(severity, text.trim_end_matches('.')));
        severity == Severity::Error
    }
}

/// Returns the steps in which `proposer` has an entry accepted.
fn entry_steps(entry: &PlannedEntry, proposer: &str) -> client::Result<Vec<DryRunStep>> {
    let mut steps = match &entry.step {
        Step::InVote(proposals) => proposals.iter().take(1).map(|id| DryRunStep::accept(id)).collect(),
        _ => {
            let actions: Vec<Action> = entry.actions.iter().map(as_stored).collect();
            vec![DryRunStep::propose(proposer, &actions)?]
        }
    };
    if !entry.deferred.is_empty() {
        steps.push(DryRunStep::propose(proposer, &entry.deferred)?);
    }
    Ok(steps)
}

/// Removes empty terms from a contract, because `cgs apply` proposes the stored draft, which has none.
fn as_stored(action: &Action) -> Action {
    let mut action = action.clone();
    let contract = action.args.as_mut().and_then(|args| args.get_mut("contract"));
    if let Some(contract) = contract.and_then(Value::as_object_mut) {
        contract.retain(|name, value| name != "terms" || *value != json!({}));
    }
    action
}
