//! Admits the members that have sent requests to join.

use std::path::Path;

use client::{Action, Ballot, Member, Proposal, ProposalState, Service};
use crypto::Certificate;

use crate::{
    error::{Result, TaskError, usage},
    hint::Hint,
    members::{
        directory::{MemberDirectory, file_name},
        join_request::RequestCode,
        key_files,
        member_entry::MemberEntry,
    },
    reporter::Reporter,
    short,
    voting::{check::check_actions, proposing::ProposalPlan},
};

/// A request file, as `cgs join --name` and the web UI write it.
#[derive(Debug)]
pub struct JoinRequest {
    /// The new member's name, which the inviter chooses by naming the file.
    pub name: String,
    pub member_id: String,
    /// The code of exactly the keys in `action`.
    pub code: RequestCode,
    action: Action,
}

impl JoinRequest {
    /// Reads a request, which must contain both public keys.
    pub fn read(file: &Path, reporter: &Reporter) -> Result<Self> {
        let name = file_name(&file.file_stem().unwrap_or_default().to_string_lossy());
        let certificate = key_files::read_member_certificate(file, reporter)?;
        let entry = MemberEntry::from_request(file);
        let action = entry.admission(&name, entry.given_share_file()?, &certificate, reporter)?;
        let Some(recovery_key) = argument(&action, "encryption_pub_key") else {
            let error = usage!("{} is not a request to join, because it has no recovery key", file.display());
            return Err(error.then(Hint::AskForRequest { file: file.to_owned() }));
        };
        Ok(Self {
            name,
            member_id: certificate.member_id(),
            code: RequestCode::new(&certificate, Some(recovery_key))?,
            action,
        })
    }

    /// Fails unless `heard` is this request's code. The error omits the right code, which must come from its owner.
    pub fn check_code(&self, heard: &RequestCode) -> Result {
        if *heard == self.code {
            return Ok(());
        }
        Err(TaskError::NotAsExpected(format!(
            "nothing was proposed, because {heard} is not the code of the request from {0}. Check the code with {0}. \
             If it is right, the file was replaced, so ask {0} to send it again",
            self.name
        )))
    }

    /// Returns whether the sender is already a member. Fails if admitting it would clash with an existing member.
    pub fn is_admitted(&self, people: &MemberDirectory) -> Result<bool> {
        let name = &self.name;
        match people.iter().find(|member| member.id == self.member_id) {
            Some(member) if registered_code(member).as_ref() == Some(&self.code) => Ok(true),
            Some(_) => Err(usage!(
                "nothing was proposed, because {name} is already a member with other keys than those in its request"
            )
            .then(Hint::ReplaceMemberKeys)),
            None if people.iter().any(|member| member.name() == Some(name.as_str())) => {
                let error = usage!("nothing was proposed, because another member is called {name}");
                Err(error.then(Hint::FreeName { name: name.clone() }))
            }
            None => Ok(false),
        }
    }
}

/// Returns the code of the keys that the service has registered for a member.
pub fn registered_code(member: &Member) -> Option<RequestCode> {
    let certificate = Certificate::from_pem(&member.certificate).ok()?;
    RequestCode::new(&certificate, member.public_encryption_key.as_deref()).ok()
}

/// Returns whether an action admits a member with this name.
pub fn admits(action: &Action, name: &str) -> bool {
    action.name == "set_member" && argument(action, "member_data/identifier") == Some(name)
}

/// Proposes the new members together and votes for them. A proposal from an earlier attempt is reused. Returns the
/// proposals that still need votes.
pub async fn admit(requests: &[&JoinRequest], service: &Service, reporter: &Reporter) -> Result<Vec<Proposal>> {
    let is_requested = |action: &Action| requests.iter().any(|request| request.action == *action);
    let mut unproposed: Vec<Action> = requests.iter().map(|request| request.action.clone()).collect();
    let me = service.connection().identity()?.id();
    let mut proposals = Vec::new();
    for proposal in service.open_proposals().await? {
        let mut actions = service.proposal_actions(&proposal.id).await?;
        actions.retain(|action| action.name != "assert_service_identity");
        if actions.iter().any(is_requested) {
            unproposed.retain(|action| !actions.contains(action));
            // The caller has checked only the requests, so it must not vote for anything else.
            let needs_vote = actions.iter().all(is_requested) && service.ballot(&proposal.id, me).await?.is_none();
            if needs_vote {
                for finding in check_actions(&actions, service).await? {
                    reporter.advise(&finding.note_for_signer());
                }
            }
            proposals.push((proposal, needs_vote));
        }
    }
    if !unproposed.is_empty() {
        let plan = ProposalPlan::read(&unproposed, service).await?;
        plan.require_valid()?;
        plan.findings.iter().for_each(|finding| reporter.advise(&finding.note_for_signer()));
        service.check_vote_for(&unproposed).await?;
        proposals.push((service.propose(&unproposed).await?, true));
    }
    let mut open = Vec::new();
    for (mut proposal, needs_vote) in proposals {
        if needs_vote && proposal.is_open() {
            proposal = service.vote(&proposal.id, &Ballot::Accept).await?;
        }
        if proposal.is_open() {
            open.push(proposal);
        } else if proposal.state != ProposalState::Accepted {
            let why = proposal
                .failure
                .as_ref()
                .map_or_else(|| proposal.state.to_string(), crate::voting::decisions::failure_reason);
            let id = short(&proposal.id).to_owned();
            return Err(usage!("the admission failed: {why}").then(Hint::ShowProposal { id }));
        }
    }
    Ok(open)
}

fn argument<'a>(action: &'a Action, path: &str) -> Option<&'a str> {
    action.args.as_ref()?.pointer(&format!("/{path}"))?.as_str()
}
