//! `cgs member invite`: admits the senders of requests, and writes invitations.

use std::{
    net::IpAddr,
    path::{Path, PathBuf},
    time::Duration,
};

use client::{Action, Connection, Invitation, Proposal, ProposalState};
use hosting::proposals;
use serde_json::json;
use tasks::{
    error::{Result, TaskError, argument, bail},
    files,
    members::{
        admission::{self, JoinRequest},
        join_request::RequestCode,
    },
};

use crate::{
    context::{Context, Session},
    output::{confirmation, short},
    support::{gate::AcceptArgs, outage::despite_outage, voting::ProposalOutcome},
};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Admit new members from their requests, and write their invitations
///
/// A request is the file NAME.pem from `cgs join --name NAME` or the web UI. The file's name becomes
/// the member's name. Call each sender, enter the code that they read to you, and read them the
/// service's fingerprint. The command then proposes the members, votes for them and writes
/// NAME-invitation.json for each. If other members must vote too, pass --wait, or run it again after
/// they have.
///
///   cgs member invite ada.pem birch.pem
///   cgs member invite ada.pem --code 3b66-1790-7387-9f23-3c86-0749
///
/// With --file, it only writes the invitation for a member that has already been added:
///
///   cgs member invite ada --file ada-invitation.json
///
/// An invitation contains the service's URL and certificate, the constitution's digest, the cgs version
/// and build, and the resume mode. The new member checks the service against these values. A modified
/// file could point to a different service, which the fingerprint reveals.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct InviteArgs {
    /// The request files. With --file, one member's name, ID or ID prefix
    #[arg(required = true, value_name = "REQUEST")]
    who: Vec<String>,
    /// The code that a sender gave you, instead of a prompt. Repeat it for each request, in the same order
    #[arg(long, conflicts_with = "file")]
    code: Vec<RequestCode>,
    /// Write an existing member's invitation to this file
    #[arg(long, short, value_name = "FILE")]
    file: Option<PathBuf>,
    /// The service URL that the new member should use [default: the URL in your profile]
    #[arg(long)]
    url: Option<String>,
    /// If other members must vote on the admission, wait until they have
    #[arg(long, conflicts_with = "file")]
    wait: bool,
    #[command(flatten)]
    risks: AcceptArgs,
}

pub(super) async fn run(args: &InviteArgs, context: &Context) -> Result {
    match (&args.file, args.who.as_slice()) {
        (Some(file), [who]) => {
            context.online(async |session| invite_member(who, file, args, session, context).await).await
        }
        (Some(_), _) => Err(argument!("--file takes one member. To admit the senders of requests, omit --file")),
        (None, _) => {
            let requests = read_requests(args, context)?;
            let invite = async |session: &Session| invite_senders(&requests, args, session, context).await;
            context.online(async |session| args.risks.deposit(session, context, invite).await).await
        }
    }
}

fn read_requests(args: &InviteArgs, context: &Context) -> Result<Vec<JoinRequest>> {
    if !args.code.is_empty() && args.code.len() != args.who.len() {
        return Err(argument!("pass one --code for each request, in the same order"));
    }
    let mut requests: Vec<JoinRequest> = Vec::new();
    for file in &args.who {
        if !Path::new(file).is_file() {
            return Err(argument!(
                "there is no request file {file}. To write the invitation for an existing member, add --file FILE"
            ));
        }
        let request = JoinRequest::read(Path::new(file), context.reporter())?;
        if requests.iter().any(|other| other.name == request.name || other.member_id == request.member_id) {
            return Err(argument!("{file} repeats the name or key of another request. Pass one file for each member"));
        }
        files::refuse_key(&invitation_file(&request))?;
        requests.push(request);
    }
    for (request, code) in requests.iter().zip(&args.code) {
        request.check_code(code)?;
    }
    Ok(requests)
}

fn invitation_file(request: &JoinRequest) -> PathBuf {
    format!("{}-invitation.json", request.name).into()
}

async fn invite_senders(requests: &[JoinRequest], args: &InviteArgs, session: &Session, context: &Context) -> Result {
    let url = service_url(args, session, context)?;
    let people = session.people().await?;
    let mut new = Vec::new();
    for request in requests {
        if !request.is_admitted(&people)? {
            new.push(request);
        }
    }
    let fingerprint = session.connection().service().id();
    context.note(format!("read this service fingerprint to each new member: {fingerprint}"));
    if args.code.is_empty() {
        new.iter().try_for_each(|request| ask_for_code(request))?;
    }
    let mut open = admission::admit(&new, session, context.reporter()).await?;
    if args.wait {
        for proposal in std::mem::take(&mut open) {
            wait_for_votes(proposal, session, context).await?;
        }
    }

    let people = session.people().await?;
    let mut lines = Vec::new();
    let mut invitations = Vec::new();
    for request in requests {
        if request.is_admitted(&people)? {
            let file = invitation_file(request);
            write(&request.member_id, &url, &file, session).await?;
            let name = people.name(&request.member_id);
            lines.push(format!("send {} to {name}", file.display()));
            invitations.push(json!({ "name": name, "memberId": request.member_id, "file": file }));
        }
    }
    let mut waiting = Vec::new();
    for proposal in open {
        let outcome = ProposalOutcome::fetch(session, proposal).await?;
        lines.push(outcome.text(context) + "\nonce it is accepted, run this command again to write the invitations");
        waiting.push(outcome.value());
    }
    let value = json!({ "fingerprint": fingerprint, "invitations": invitations, "openProposals": waiting });
    context.show(&value, || lines.join("\n"))
}

/// Waits until an admission is decided, and fails unless it is accepted.
async fn wait_for_votes(mut proposal: Proposal, session: &Session, context: &Context) -> Result {
    context.note(ProposalOutcome::fetch(session, proposal.clone()).await?.text(context));
    let id = proposal.id.clone();
    while proposal.is_open() {
        tokio::time::sleep(POLL_INTERVAL).await;
        proposal = despite_outage(Duration::MAX, context, || session.proposal(&id)).await?;
    }
    if proposal.state != ProposalState::Accepted {
        return Err(TaskError::NotAsExpected(format!("the proposal to admit the member is {}", proposal.state)));
    }
    Ok(())
}

fn ask_for_code(request: &JoinRequest) -> Result {
    let name = &request.name;
    let Some(heard) = confirmation::ask_line(&format!("The code that {name} reads to you:"))? else {
        return Err(argument!("there is no terminal to ask on. Pass the code that {name} gave you with --code"));
    };
    let heard = heard.parse::<RequestCode>();
    request.check_code(&heard.map_err(|why| argument!("nothing was proposed: {why}. Run the command again"))?)
}

async fn invite_member(who: &str, file: &Path, args: &InviteArgs, session: &Session, context: &Context) -> Result {
    let people = session.people().await?;
    let member = people.find(who);
    if member.is_err() {
        let admits = |actions: &[Action]| actions.iter().any(|action| admission::admits(action, who));
        if let Some(proposal) = proposals::find_open(session, admits).await? {
            bail!(
                "the vote to admit {who} is still open. To see who has yet to vote, run `cgs proposal show {}`",
                short(&proposal.id)
            );
        }
        if Path::new(who).is_file() {
            bail!("{who} is a file, not a member. To admit the sender of a request, omit --file");
        }
    }
    let id = &member?.id;
    let invitation = write(id, &service_url(args, session, context)?, file, session).await?;
    context.show(&invitation, || format!("wrote the invitation for {} to {}", people.name(id), file.display()))?;
    context.note(format!(
        "service fingerprint: {}\na member that asked with `cgs join --name` accepts it with `cgs join`. Any other logs in with: cgs login NAME --invitation {} --member-cert \
         FILE --member-key FILE",
        session.connection().service().id(),
        crypto::shell_path(file.file_name().map_or(file, Path::new))
    ));
    Ok(())
}

async fn write(member_id: &str, url: &str, file: &Path, session: &Session) -> Result<Invitation> {
    let mut invitation = Invitation::of(session, member_id).await?;
    url.clone_into(&mut invitation.url);
    files::write(file, &json!(invitation))?;
    Ok(invitation)
}

/// Returns the URL for the invitations. It is validated here, because the invited party cannot correct it later.
fn service_url(args: &InviteArgs, session: &Session, context: &Context) -> Result<String> {
    let own = session.connection();
    if let Some(url) = &args.url {
        // Creating the connection sends nothing.
        return Ok(Connection::new(url, own.service().clone(), None)?.url().to_owned());
    }
    let url = own.url();
    let address = url.trim_start_matches("https://");
    let host = address.rsplit_once(':').map_or(address, |(host, _)| host);
    if host == "localhost" || host.trim_matches(['[', ']']).parse().is_ok_and(|ip: IpAddr| ip.is_loopback()) {
        context.note(format!("warning: only this machine can reach {url}. For a member elsewhere, pass --url"));
    }
    Ok(url.to_owned())
}
