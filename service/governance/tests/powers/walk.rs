//! Checks each row of `powers.tsv`. The constitution's functions are evaluated for every proposer. The complete
//! procedure of proposal, ballots and `apply` runs for an operator and, in rotation, one of the other proposers.

use serde_json::Value;

use crate::{
    people::people,
    phases::{enable, phases},
    runs::{ProposalQuery, Votes, ask},
    search::is_complete,
    service::{ProposalOutcome, Service, in_parallel},
    table::{NoVoteEffect, PROPOSERS, RequiredVotes, Row, fill, rows},
};

/// A set of votes and the proposal state that it should produce.
struct Case {
    when: &'static str,
    votes: Votes,
    expected: &'static str,
}

impl Case {
    fn new(when: &'static str, votes: Votes, expected: &'static str) -> Self {
        Self { when, votes, expected }
    }
}

/// One row of `powers.tsv`, evaluated in one service phase.
struct RowInPhase<'a> {
    row: &'a Row,
    actions: Value,
    phase: usize,
    service: Service,
}

/// Checks every row of `powers.tsv` in every phase for every proposer.
pub(crate) fn d32_voting_rights_match_powers_table() {
    phases();
    let rows = rows();
    let places: Vec<(usize, usize)> = (0..rows.len()).flat_map(|row| (0..4).map(move |phase| (row, phase))).collect();
    let mut findings = in_parallel(&places, |(row, phase)| {
        let place = RowInPhase {
            row: &rows[*row],
            actions: fill(&rows[*row].actions, &people().values),
            phase: *phase,
            service: enable(&phases()[*phase], &rows[*row].options),
        };
        place.check((row + phase) % 20)
    });
    findings.sort();
    assert!(findings.is_empty(), "{} findings:\n{}", findings.len(), findings.join("\n"));
}

impl RowInPhase<'_> {
    /// Checks this row of `powers.tsv` and returns any deviations from it. `turn` selects the proposers for which the
    /// complete procedure of proposal, ballots and `apply` runs. The operator is selected on every turn in a complete
    /// run (`is_complete`), and otherwise on every fourth turn, which is one phase of each row.
    fn check(&self, turn: usize) -> Vec<String> {
        let is_removal = self.actions.to_string().contains("remove_member");
        let stages: &[&str] = if is_removal { &["before", "running", "over", "ended"] } else { &["over"] };
        let mut findings = self.deviations(stages);
        for (column, proposer) in PROPOSERS.into_iter().enumerate() {
            let who = self.row.who[column][self.phase];
            let checked = match who {
                RequiredVotes::MayNotPropose | RequiredVotes::NoSuchProposer => {
                    expect(!self.service.may_propose(proposer, &self.actions), || "may propose".into())
                }
                _ if column == 0 && (turn.is_multiple_of(4) || is_complete()) || turn == 4 * column => {
                    self.run_procedure(proposer, who)
                }
                _ => Ok(()),
            };
            findings.extend(checked.err().map(|why| self.finding(proposer, who, &why)));
        }
        findings
    }

    fn finding(&self, proposer: &str, who: RequiredVotes, why: &str) -> String {
        format!("{} [{proposer}, phase {}]: {who:?}, but {why}", self.row.name, self.phase + 1)
    }

    /// Returns the constitution's deviations from the table for each proposer and set of votes. It tries a service that
    /// does not support waiting periods, and each of these `stages` of the decision's waiting period.
    fn deviations(&self, stages: &[&'static str]) -> Vec<String> {
        let stages = [None].into_iter().chain(stages.iter().copied().map(Some));
        let proposers = PROPOSERS.iter().enumerate().map(|(column, name)| (*name, self.row.who[column][self.phase]));
        let each: Vec<_> = proposers
            .flat_map(|(name, who)| stages.clone().map(move |waiting| (name, who, waiting, self.cases(who, waiting))))
            .collect();
        let question = |(proposer, _, waiting, cases): &(&'static str, _, _, Vec<Case>)| ProposalQuery {
            actions: &self.actions,
            proposer,
            votes: cases.iter().map(|case| case.votes.clone()).collect(),
            id: None,
            waiting: *waiting,
        };
        let questions: Vec<ProposalQuery<'_>> = each.iter().map(question).collect();
        let mut findings = Vec::new();
        for ((proposer, who, waiting, cases), answers) in each.iter().zip(ask(&self.service.state, &questions)) {
            for (case, answer) in cases.iter().zip(answers).filter(|(case, answer)| !answer.starts_with(case.expected))
            {
                findings.push(self.finding(
                    proposer,
                    *who,
                    &format!("{} ({waiting:?}): {}", case.when, first_line(&answer)),
                ));
            }
        }
        findings
    }

    /// Returns the sets of votes to try, each with the expected proposal state.
    fn cases(&self, who: RequiredVotes, waiting: Option<&'static str>) -> Vec<Case> {
        let non_voting = self.service.non_voting();
        let counted = self.service.active(&["alice", "bob"]);
        let yes = |counted: &[&'static str]| -> Votes {
            non_voting.iter().chain(counted).map(|name| (*name, true)).collect()
        };
        let all_but_one = yes(&counted[..counted.len().saturating_sub(1)]);
        let against = if self.row.no == NoVoteEffect::Ends { "Rejected" } else { "Open" };
        // A member that has cancelled its own removal during the waiting period must agree to the proposal, even while
        // the member is not active.
        let bob = people().values["bob"].as_str().unwrap_or_default();
        let stays = waiting == Some("ended") && !counted.contains(&"bob") && self.actions.to_string().contains(bob);
        let enough = match who {
            _ if stays => false,
            RequiredVotes::All | RequiredVotes::AllOthers => !counted.is_empty(),
            // A proposal waits for an invited member only until the waiting period is over.
            RequiredVotes::AllAndInvited if waiting == Some("over") => !counted.is_empty(),
            _ => counted.len() == 2,
        };
        // In `AllOthers` rows, the proposal removes the last voting member in the list, so it can pass without that
        // member's vote.
        let without_the_last = match (who, waiting) {
            (RequiredVotes::AllOthers, Some("before" | "running")) => "Waits 30 days",
            (RequiredVotes::AllOthers, Some("over")) => "Accepted",
            _ => "Open",
        };
        match who {
            RequiredVotes::NoOne => vec![Case::new("without votes", Vec::new(), "Accepted")],
            RequiredVotes::Rejected => vec![
                Case::new("without votes", Vec::new(), "Rejected"),
                Case::new("with all votes", yes(&counted), "Rejected"),
            ],
            RequiredVotes::Refused => vec![Case::new("when proposed", Vec::new(), "Refused")],
            RequiredVotes::All | RequiredVotes::AllOthers | RequiredVotes::AllAndInvited => vec![
                Case::new("without votes", Vec::new(), "Open"),
                Case::new("with a vote against it", vec![("boss", false)], against),
                Case::new("with one vote missing", all_but_one, without_the_last),
                Case::new("with all votes", yes(&counted), if enough { "Accepted" } else { "Open" }),
            ],
            RequiredVotes::MayNotPropose | RequiredVotes::NoSuchProposer => Vec::new(),
        }
    }

    /// Runs the complete procedure of proposal, ballots and `apply` for one proposer.
    fn run_procedure(&self, proposer: &str, who: RequiredVotes) -> Result<(), String> {
        let mut service = self.service.clone();
        match (service.propose(proposer, &self.actions), who) {
            (Err(error), RequiredVotes::Refused) => {
                let refused = (error.status, error.code) == (400, "ProposalFailedToValidate");
                expect(refused, || format!("refused otherwise: {error}"))
            }
            (Err(error), _) => Err(format!("refused: {}", first_line(&error.message))),
            (Ok(proposed), RequiredVotes::NoOne) => self.check_accepted(&proposed),
            (Ok(proposed), RequiredVotes::Rejected) => expect_state(&proposed, "Rejected"),
            (Ok(proposed), RequiredVotes::All | RequiredVotes::AllOthers) => {
                self.walk_all(&mut service, &proposed, false)
            }
            (Ok(proposed), RequiredVotes::AllAndInvited) => self.walk_all(&mut service, &proposed, true),
            (Ok(proposed), _) => Err(format!("{proposed:?}")),
        }
    }

    /// Checks that the proposal was applied, or that it failed if the table expects a failure in this phase.
    fn check_accepted(&self, proposed: &ProposalOutcome) -> Result<(), String> {
        let state = if self.row.fails.contains(&self.phase) { "Failed" } else { "Accepted" };
        expect_state(proposed, state)
    }

    fn walk_all(&self, service: &mut Service, proposed: &ProposalOutcome, invited_too: bool) -> Result<(), String> {
        expect_state(proposed, "Open")?;
        if self.phase == 0 {
            let voters = service.non_voting();
            expect_state(&service.vote_all(&voters, true, &proposed.id), "Open")?;
            activate(service, "alice")?;
        }
        let counted = service.active(&["alice", "bob"]);
        let (last, others) = counted.split_last().ok_or("no active voting member")?;
        let voters = [&service.non_voting()[..], others].concat();
        service.record_votes(&voters, true, &proposed.id);
        let mut decided = service.accept(last, &proposed.id);
        if invited_too && counted.len() < 2 {
            expect_state(&decided, "Open")?;
            activate(service, "bob")?;
            decided = service.accept("bob", &proposed.id);
        }
        self.check_accepted(&decided)
    }
}

/// Activates a member that has not voted, and checks that the activation does not decide any proposal.
fn activate(service: &mut Service, name: &str) -> Result<(), String> {
    let settled = service.activate(name);
    let early = settled.iter().find(|proposed| proposed.state != "Open");
    expect(early.is_none(), || format!("decided by activating {name} without a vote: {early:?}"))
}

fn expect_state(proposed: &ProposalOutcome, state: &str) -> Result<(), String> {
    let failure = first_line(&proposed.failure);
    expect(proposed.state == state, || format!("{} instead of {state} {failure}", proposed.state))
}

fn expect(holds: bool, why: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(why()) }
}

fn first_line(text: &str) -> &str {
    text.lines().next().unwrap_or_default()
}
