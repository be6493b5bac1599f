//! The inbox page: the first pending proposal in full with its voting form, followed by the other items and recent
//! decisions.

mod news;
mod pending;
mod row;

use askama::{Template, filters::Safe};
use axum::{Extension, extract::Query};
use client::{ClientError, InboxItem, InboxKind, Member, Names, Proposal, ProposalState, Service, Switch};
use futures_util::future::join_all;
use itertools::Itertools;
use jiff::Timestamp;
use protocol::terms::key::REPLACES;
use serde::Deserialize;
use serde_json::Value;
use tasks::{
    status::{Agenda, ListedTask, is_notice},
    voting::decisions::{CarryOffer, ProposalDetails, Subject},
};

use crate::{
    checklist::AgendaCache,
    context::{PageContext, PartContext, actionable_inbox},
    error_page::Result,
    page::{PageLayout, Section, page},
    polling::{self, PollQuery},
    proposals::{
        self, carry_over,
        change::{self, ChangeSection, proposal_url},
        lead,
        show::headline,
        vote_form::{VoteDraft, VoteForm},
    },
    queries,
    risks::VoteRisks,
    routes::Routes,
    text::{escape, list, name, phrase, segment},
    user::{self, ApprovalStage},
};
use row::InboxRow;

pub(crate) fn routes() -> Routes {
    Routes::new()
        .page("/ui", inbox)
        .page("/ui/inbox/lists", poll_lists)
        .page("/ui/inbox/waiting", pending::page)
        .with_extension(AgendaCache::default())
}

#[derive(Template)]
#[template(path = "inbox.html")]
struct InboxPage {
    frame: PageLayout,
    request: Option<FeaturedProposal>,
    /// What the member chose to carry over to the replacements that have since been accepted.
    due: Vec<CarryOffer>,
    lists: Safe<String>,
}

async fn inbox(visit: PageContext, Extension(agenda): Extension<AgendaCache>) -> Result {
    let request = FeaturedProposal::load(&visit).await?;
    let shown = request.as_ref().map(|request| request.details.proposal.id.as_str());
    let lists = InboxLists::load(&visit, &visit.inbox.items, shown).await?;
    let lists = lists.with_reminders(&agenda.read(&visit).await, &visit.inbox);
    let due = Box::pin(carry_over::due(&visit)).await;
    Ok(page(&InboxPage { frame: visit.frame(Section::Inbox), lists: lists.part(shown)?.html(), request, due }))
}

// The inbox's lists, which appear below the proposal that is shown in full and poll for updates.

const MAX_ROWS: usize = 3;

const MAX_WAITING: usize = 20;

/// Maximum number of the member's own open proposals shown with their missing votes.
const MAX_OWN_PROPOSALS: usize = 5;

/// A service with at most this many decisions counts as new, and the inbox suggests its next setup step.
const NEW_SERVICE_DECISIONS: usize = 30;

/// The largest page of proposals that the service returns.
const MAX_RECENT_PROPOSALS: usize = 1000;

#[derive(Template)]
#[template(path = "lists.html")]
struct InboxLists {
    /// The introduction shown when no proposal is displayed at the top of the inbox.
    headline: Option<Headline>,
    /// Whether the headline only informs the viewer, as a released result does.
    is_notice_first: bool,
    /// Whether the viewer has a vote, without which its agenda is always empty.
    has_agenda: bool,
    /// Pending items other than the proposal shown at the top.
    waiting: Vec<InboxRow>,
    /// Number of pending items omitted from the list.
    more: usize,
    /// Requests that need a second person's approval in the team portal, and are either waiting for a colleague or were
    /// just approved by one.
    asked: Vec<InboxRow>,
    /// The next steps from the contracts' checklists.
    steps: Vec<InboxRow>,
    news: Safe<String>,
    mine: Vec<InboxRow>,
    /// Number of the member's open proposals omitted from the list.
    more_mine: usize,
    decided: Vec<InboxRow>,
    /// Total number of decided proposals.
    decisions: usize,
    /// Total number of inbox items, shown in the page title.
    count: usize,
    /// The viewer's name, shown in the page title.
    me: String,
}

/// The introduction shown when no proposal is at the top of the inbox: either the first pending item or a new service's
/// next setup step.
enum Headline {
    First(InboxRow),
    /// The viewer founded the service, so there is no invitation to accept.
    Founder,
    Nothing,
    /// Nothing was found, but not every contract has been examined.
    Unchecked,
    /// The service is not yet open, and the member has proposed opening it.
    Opening,
    Closed,
    /// Some invited members have not joined and may not have received their invitation files. Holds their names as
    /// HTML, and the member ID if there is only one such member.
    Invited(String, Option<String>),
    /// The viewer is the only member.
    Alone,
    NoContract,
}

/// Query parameter with the ID of the proposal shown above the lists, which the lists omit.
#[derive(Debug, Default, Deserialize)]
struct ExcludeQuery {
    #[serde(default)]
    but: String,
}

/// Serves the inbox lists to a page that is polling for updates.
async fn poll_lists(
    context: PartContext,
    Extension(agenda): Extension<AgendaCache>,
    Query(ExcludeQuery { but }): Query<ExcludeQuery>,
    Query(known): Query<PollQuery>,
) -> Result {
    let inbox = actionable_inbox(context.service()).await?;
    let shown = Some(but.as_str()).filter(|but| !but.is_empty());
    let lists = InboxLists::load(&context, &inbox.items, shown).await?;
    let lists = lists.with_reminders(&agenda.read(&context).await, &inbox);
    Ok(lists.part(shown)?.respond(&known))
}

impl InboxLists {
    /// Adds the reminders. The next step in a contract heads an inbox that has nothing else to ask for, and a
    /// carry-over comes before a notice.
    fn with_reminders(mut self, agenda: &Agenda, inbox: &client::Inbox) -> Self {
        // The inbox has its own rows for these decisions, and a portal leaves out those that wait for a colleague.
        let is_reminder =
            |listed: &&ListedTask| matches!(listed.task.action.subject(), None | Some(Subject::CarryOver(..)));
        let reminders: Vec<&ListedTask> = agenda.reminders(inbox).filter(is_reminder).collect();
        let lists_invited = matches!(self.headline, Some(Headline::Invited(..)));
        let unlisted = reminders.iter().filter(|next| next.contract.is_some() || !lists_invited);
        self.steps = unlisted.take(MAX_WAITING).map(|listed| InboxRow::from(*listed)).collect();
        if matches!(self.headline, Some(Headline::Nothing)) && reminders.iter().any(|next| next.contract.is_some()) {
            self.headline = Some(Headline::First(self.steps.remove(0)));
        }
        if matches!(self.headline, Some(Headline::Nothing)) && self.has_agenda && !agenda.is_complete {
            self.headline = Some(Headline::Unchecked);
        }
        let is_carry_over = |listed: &&ListedTask| matches!(listed.task.action.subject(), Some(Subject::CarryOver(..)));
        if let Some(Headline::First(first)) = &mut self.headline
            && self.is_notice_first
            && let Some(at) = reminders.iter().take(self.steps.len()).position(is_carry_over)
        {
            self.waiting.insert(0, std::mem::replace(first, self.steps.remove(at)));
        }
        self
    }

    /// Returns the lists as a live fragment, which also updates the inbox count in the navigation and page title.
    fn part(&self, shown: Option<&str>) -> Result<polling::LiveFragment> {
        let address = format!("/ui/inbox/lists?but={}", segment(shown.unwrap_or_default()));
        let count = if self.count > 0 { format!(" <b>{}</b>", self.count) } else { String::new() };
        let beside = format!(
            "<span id=\"inbox-count\" hx-swap-oob=\"innerHTML\">{count}</span><title>{} · {}</title>",
            title(self.count),
            escape(&self.me)
        );
        Ok(polling::LiveFragment::new(&address, self)?.with_out_of_band(beside))
    }

    /// Fetches the data for the lists. `shown` is the proposal displayed in full at the top of the page, even if it is
    /// no longer pending.
    async fn load(context: &PartContext, items: &[InboxItem], shown: Option<&str>) -> Result<Self, ClientError> {
        let service = context.service();
        let names = &context.names;
        let me = context.session.member_id();
        let (proposals, decisions) = recent_proposals(service).await?;
        let (mut open, mut closed): (Vec<Proposal>, Vec<Proposal>) = proposals.into_iter().partition(Proposal::is_open);
        let is_rejected =
            |id: &str| items.iter().any(|item| item.kind == InboxKind::ProposalRejection && item.id == id);
        open.retain(|proposal| Some(proposal.proposer_id.as_str()) == me && !is_rejected(&proposal.id));
        let accepted: Vec<String> = closed
            .iter()
            .filter(|proposal| Some(proposal.proposer_id.as_str()) == me && proposal.state == ProposalState::Accepted)
            .map(|proposal| proposal.id.clone())
            .collect();
        let more_mine = open.len().saturating_sub(MAX_OWN_PROPOSALS);
        open.truncate(MAX_OWN_PROPOSALS);
        closed.truncate(MAX_ROWS);
        let loaded = proposals::load_details([open, closed].concat(), context.fetch_viewer().await?).await?;
        let (open, closed): (Vec<ProposalDetails>, Vec<ProposalDetails>) =
            loaded.into_iter().partition(|details| details.proposal.is_open());
        let others: Vec<&InboxItem> = items
            .iter()
            .filter(|item| item.kind != InboxKind::Proposal || Some(item.id.as_str()) != shown)
            .sorted_by_key(|item| is_notice(item))
            .collect();
        let more = others.len().saturating_sub(MAX_WAITING);
        let listed = others.into_iter().take(MAX_WAITING).collect::<Vec<_>>();
        let mut waiting: Vec<InboxRow> =
            [ApprovalStage::Confirm, ApprovalStage::Ended].into_iter().flat_map(dual_approval_rows).collect();
        let errands = waiting.len();
        waiting.extend(rows(&listed, context).await);
        let headline = match shown {
            Some(_) => None,
            None if waiting.is_empty() => Some(next_step(context, &open, decisions, &accepted).await?),
            None => {
                let first = waiting.remove(0);
                let item = listed.first().filter(|_| errands == 0);
                let is_founder = item.is_some_and(|item| item.kind == InboxKind::Membership)
                    && !context.members.iter().any(Member::is_active);
                Some(if is_founder { Headline::Founder } else { Headline::First(first) })
            }
        };
        Ok(Self {
            headline,
            has_agenda: context.my_record().is_some_and(Member::decides),
            is_notice_first: shown.is_none() && errands == 0 && listed.first().is_some_and(|item| is_notice(item)),
            waiting,
            more,
            asked: [ApprovalStage::Signed, ApprovalStage::Asked].into_iter().flat_map(dual_approval_rows).collect(),
            steps: Vec::new(),
            news: news::section(context).await,
            mine: open.iter().map(|details| row(details, names, describe_missing_votes(details, context))).collect(),
            more_mine,
            decided: closed.iter().map(|details| row(details, names, proposals::summary(details, names))).collect(),
            decisions,
            count: items.len() + errands,
            me: context.me().to_owned(),
        })
    }
}

/// Returns all open proposals and the most recent decisions, most recently changed first, with the total number of
/// decisions. A new service's decisions are all included.
async fn recent_proposals(service: &Service) -> client::Result<(Vec<Proposal>, usize)> {
    let mut open = service.open_proposals().await?;
    let limit = (open.len() + NEW_SERVICE_DECISIONS).min(MAX_RECENT_PROPOSALS);
    let mut page = service.newest_proposals(limit, None).await?;
    open.retain(|proposal| page.items.iter().all(|listed| listed.id != proposal.id));
    page.items.extend(open);
    let open_count = page.items.iter().filter(|proposal| proposal.is_open()).count();
    Ok((page.items, page.total.saturating_sub(open_count)))
}

/// Returns the inbox page title, without the viewer's name.
fn title(count: usize) -> String {
    if count > 0 { format!("Inbox ({count})") } else { "Inbox".to_owned() }
}

/// Returns inbox rows for the user's requests that need a second person's approval in the team portal and are at the
/// given stage.
fn dual_approval_rows(stage: ApprovalStage) -> Vec<InboxRow> {
    let rows = user::approvals_at_stage(stage).into_iter().map(|errand| InboxRow {
        text: escape(&errand.words),
        state: crate::text::moment(errand.since).0,
        address: errand.address,
        answer_by: None,
    });
    rows.collect()
}

/// Builds rows for inbox items, fetching a description of what each proposal asks for.
async fn rows(items: &[&InboxItem], context: &PartContext) -> Vec<InboxRow> {
    let service = context.service();
    let names = &context.names;
    let requests = items.iter().map(|item| describe_proposal(item, service, names));
    let (requests, sentences) =
        tokio::join!(join_all(requests.collect::<Vec<_>>()), queries::sentences(service, items));
    let rows = items.iter().zip(requests.into_iter().zip(sentences));
    rows.map(|(item, (request, sentence))| InboxRow {
        answer_by: context.site.agent.answer_by(item),
        ..waiting_row(item, request.or(sentence.map(|sentence| sentence.html().0)), names)
    })
    .collect()
}

/// Returns the next setup step for a new service, or `Headline::Nothing` for an established one. `mine` lists the
/// viewer's open proposals, and `accepted` the IDs of the viewer's accepted proposals.
async fn next_step(
    context: &PartContext,
    mine: &[ProposalDetails],
    decisions: usize,
    accepted: &[String],
) -> client::Result<Headline> {
    let service = context.service();
    let members = &context.members;
    let may_propose = context.my_record().is_some_and(|me| me.decides());
    if !may_propose || decisions > NEW_SERVICE_DECISIONS {
        return Ok(Headline::Nothing);
    }
    let asks = |action: &str| mine.iter().any(|details| details.actions.iter().any(|proposed| proposed.name == action));
    if !service.is_open().await? {
        let is_asked = asks("transition_service_to_open");
        return Ok(if is_asked { Headline::Opening } else { Headline::Closed });
    }
    let invited: Vec<&Member> = members.iter().filter(|member| !member.is_active()).collect();
    // Only remind the member that issued the invitations, since others cannot know whether the invitation file was
    // sent.
    if !invited.is_empty() && has_invited(service, accepted).await {
        let names: Vec<String> = invited.iter().map(|member| name(context.names.of(&member.id))).collect();
        let single = invited.first().filter(|_| invited.len() == 1);
        return Ok(Headline::Invited(list(&names), single.map(|member| member.id.clone())));
    }
    if members.len() == 1 && !asks("set_member") {
        return Ok(Headline::Alone);
    }
    if members.len() > 1 && service.contracts(None).await?.is_empty() {
        return Ok(Headline::NoContract);
    }
    Ok(Headline::Nothing)
}

/// Returns whether any of the `accepted` proposals invited a member. A new service has few proposals to check.
async fn has_invited(service: &Service, accepted: &[String]) -> bool {
    let actions = accepted.iter().map(|id| service.proposal_actions(id));
    let actions = join_all(actions.collect::<Vec<_>>()).await;
    let mut actions = actions.into_iter().flatten().flatten();
    actions.any(|action| action.name == "set_member")
}

fn row(details: &ProposalDetails, names: &Names, state: String) -> InboxRow {
    let request = tasks::request(&details.actions, names).capitalized();
    InboxRow { address: proposal_url(&details.proposal.id), text: phrase(&request).0, state, answer_by: None }
}

/// Describes whose votes an open proposal is waiting for.
fn describe_missing_votes(details: &ProposalDetails, context: &PartContext) -> String {
    match proposals::list_with_viewer(&details.missing_voters().unwrap_or_default(), context) {
        Some(missing) if details.is_majority_enough() => format!("Waiting for enough of {missing}"),
        Some(missing) => format!("Waiting for {missing}"),
        None => proposals::summary(details, &context.names),
    }
}

/// Describes what a proposal asks for. Returns `None` if the proposal has been decided and removed.
async fn describe_proposal(item: &InboxItem, service: &Service, names: &Names) -> Option<String> {
    let actions = match item.kind {
        InboxKind::Proposal | InboxKind::ProposalRejection => service.proposal_actions(&item.id).await.ok()?,
        _ => return None,
    };
    let request = tasks::request(&actions, names);
    Some(phrase(&if item.kind == InboxKind::Proposal { request.capitalized() } else { request }).0)
}

/// Builds the row for a pending item. `request` describes a proposal, analysis, job or answer. Placeholders in braces
/// are replaced with HTML.
fn waiting_row(item: &InboxItem, request: Option<String>, names: &Names) -> InboxRow {
    let contract = item.contract.as_deref().unwrap_or_default();
    let by = item.by.as_deref().map(|by| name(names.of(by)));
    let template = match item.kind {
        InboxKind::Membership => "Verify the service and accept your invitation to become a member",
        InboxKind::Invitation => "You have been invited as a user: {id}",
        InboxKind::UserDocument | InboxKind::Review | InboxKind::Result | InboxKind::ResultRejection
            if request.is_some() =>
        {
            "{request}"
        }
        InboxKind::ResultRejection => "{by} rejected the result {id} in {contract}",
        InboxKind::ProposalRejection if request.is_some() => "{by} rejected your proposal to {request}. Withdraw it",
        InboxKind::ProposalRejection => "{by} rejected your proposal. Withdraw it",
        InboxKind::JobRejection => "{by} rejected {summary}",
        InboxKind::UserDocument => "The document {id} needs your approval",
        InboxKind::Review => "A result from {contract} needs your review: {name}",
        InboxKind::Result => "A result from {contract} is ready: {name}",
        InboxKind::Resume => "The service has restarted. Confirm that nothing is missing from the ledger",
        InboxKind::Rollback => {
            "Review your consents after the rollback. None of your data will be released until you confirm them"
        }
        InboxKind::Certificate => "Run cgs member renew to renew {summary}",
        InboxKind::ServiceCertificate => "Vote to renew {summary}. Note: {pods}",
        InboxKind::CaBundle => "Vote to renew {summary}",
        InboxKind::Recovery if item.contract.is_none() => {
            "The service was recovered without you. Verify and sign its state before any of your data can be released"
        }
        InboxKind::Recovery => "Verify and sign the service state to resume {summary}",
        InboxKind::Date => "Sign the service state again to correct the {summary}",
        InboxKind::Withdrawal => {
            "Clean rooms for {contract} that run the withdrawn software are blocked following the {summary}"
        }
        InboxKind::Blocked if item.is_suspension() => "{by} withdrew consent, which suspends {contract}",
        InboxKind::Blocked if item.is_data_removal() => {
            "{by} removed {name} from {contract}. Only work that does not read it can continue"
        }
        InboxKind::Blocked => "Clean rooms for {contract} are blocked following the {summary}",
        InboxKind::TokenIssuer => "Fix {summary}. Its users will be locked out when the keys change",
        InboxKind::Rules => "Vote to adopt the {summary}",
        InboxKind::Rehearsal => "Run cgs member rehearse to check that your key can decrypt your recovery share",
        InboxKind::OwnRemoval => {
            "All other members have voted to remove you{ on }. Sign any request to cancel the removal"
        }
        InboxKind::SpareKey => {
            "Your spare key will be replaced{ on }. If you did not request this, run cgs member show"
        }
        InboxKind::Budget | InboxKind::Limit => "Usage alert for {contract}: {summary}",
        InboxKind::Software => "Clean rooms for {contract} are running {summary}",
        InboxKind::ExposedDeposit => "In {contract}, replace {summary}",
        InboxKind::WithheldDeposit => "Review the policy of {contract} to release {summary}",
        InboxKind::StaleKey => "Replace {summary}",
        InboxKind::TokenKeys => "Update {summary}",
        InboxKind::Upgrade => "Approve {summary}",
        InboxKind::SpareKeyInProfile => "Move {summary}",
        InboxKind::Pause => {
            "Nobody can use {summary} in {contract}. Start its removal again, and then remove or keep it"
        }
        InboxKind::RecoveryKey => "Confirm {summary}",
        InboxKind::Custody => "Review {summary}",
        InboxKind::Removal => "All other members have voted to remove a member ({summary})",
        InboxKind::MissingKey => "Run cgs {command} to generate {summary}",
        _ => "{request}",
    };
    let field = |field: &str| match field {
        "by" => by.clone().unwrap_or_default(),
        "id" => name(&item.id),
        "contract" => name(contract),
        "name" => name(item.name.as_ref().unwrap_or(&item.id)),
        "command" => escape(&item.command()),
        "pods" => escape(tasks::PODS_AFTER_RENEWAL),
        " on " => {
            let until = item.until.and_then(|until| Timestamp::from_second(until).ok());
            until.map_or_else(String::new, |until| format!("{field}{}", until.strftime("%-d %B %Y")))
        }
        "request" if request.is_some() => request.clone().unwrap_or_default(),
        _ => escape(&item.summary),
    };
    let parts = template.split(['{', '}']).enumerate();
    let text = parts.map(|(at, part)| if at % 2 == 0 { part.to_owned() } else { field(part) });
    let since = item.since.map(|at| crate::text::moment(at).0);
    InboxRow {
        address: agent::item_page(item),
        text: text.collect(),
        state: [by, since].into_iter().flatten().join(", "),
        answer_by: None,
    }
}

/// The first pending proposal, shown in full with its voting form.
struct FeaturedProposal {
    address: String,
    headline: Safe<String>,
    lead: Safe<String>,
    answer_by: Option<i64>,
    details: ProposalDetails,
    parts: Vec<ChangeSection>,
    /// Whether the change is short enough to show in full in the inbox.
    is_short: bool,
    answer: Option<VoteForm>,
    /// The ID of the accepted contract that the proposal concerns and the URL of its consent form, if the member can
    /// stop that contract by withdrawing consent.
    stop: Option<(String, String)>,
}

impl FeaturedProposal {
    /// Loads the first proposal in the inbox, unless it has been decided in the meantime.
    async fn load(visit: &PageContext) -> Result<Option<Self>> {
        if user::approvals_needing_attention() > 0 {
            // Do not feature a proposal while a dual approval (a request that needs a second person's approval) awaits
            // this user's attention.
            return Ok(None);
        }
        let Some(item) = visit.inbox.items.iter().find(|item| item.kind == InboxKind::Proposal) else {
            return Ok(None);
        };
        let service = visit.service();
        let decision = proposals::load_decision(&item.id, visit).await?;
        let details = &decision.details;
        if !details.proposal.is_open() {
            return Ok(None);
        }
        let (parts, stop) = tokio::join!(change::parts(&decision, visit), stoppable_contract(details, service));
        let parts = parts?;
        let stop = stop?;
        let risks = VoteRisks::read(service, &details.actions).await?;
        let is_short = change::is_short(&parts)
            && details.personal.is_empty()
            && !decision.needs_copy
            && risks.is_empty()
            && carry_over::offer(&details.proposal.id, &details.actions, visit).await?.is_none();
        if is_short {
            change::mark_shown(&decision, &parts, visit);
        }
        let answer = visit
            .my_record()
            .filter(|_| is_short)
            .and_then(|me| VoteForm::new(&decision, visit, me, &VoteDraft::default()));
        Ok(Some(Self {
            address: proposal_url(&details.proposal.id),
            headline: headline(&decision, visit).html(),
            lead: Safe(lead(details, visit.viewer())),
            answer_by: visit.site.agent.answer_by(item),
            parts,
            is_short,
            answer,
            stop,
            details: decision.details,
        }))
    }
}

/// Returns the accepted contract that a proposal concerns and its consent URL, if all parties currently consent to its
/// execution.
async fn stoppable_contract(
    details: &ProposalDetails,
    service: &Service,
) -> Result<Option<(String, String)>, ClientError> {
    let contract = details.actions.iter().find_map(|action| {
        let args = action.args.as_ref()?;
        let replaced = args.get("contract").and_then(|contract| contract.get("terms")?.get(REPLACES));
        replaced.or_else(|| args.get("contractId")).and_then(Value::as_str)
    });
    let Some(contract) = contract else { return Ok(None) };
    match service.contract_option(contract, "execution").await {
        Ok(status) if status.status == Switch::Enabled => {
            Ok(Some((contract.to_owned(), format!("/ui/contracts/{}/consent", segment(contract)))))
        }
        Ok(_) | Err(ClientError::Refused { .. }) => Ok(None),
        Err(other) => Err(other),
    }
}

#[cfg(test)]
mod tests;
