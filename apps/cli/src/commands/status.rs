use std::time::Duration;

use client::{AccessWithdrawal, Inbox, InboxKind, Member, Network, ServiceStatus, assessment::expiry, resume};
use crypto::Certificate;
use hosting::{nodes::health::ClusterStatus, rooms::hosted::HostedRooms};
use serde_json::{Value, json};
use tasks::{
    error::Result,
    members::directory::{MemberDirectory, roles},
    status::{Agenda, ListedTask},
};

use crate::{
    context::{Context, Session},
    output::{Table, pluralise, short},
    support::{
        countersigning, hosted_rooms, inbox,
        next_steps::{self, Suggestion},
        restart,
        voting::carry_over,
    },
};

const MAX_ITEMS: usize = 5;

/// Show what you need to do, and whom the collaboration is waiting for
///
/// Each of your tasks is followed by its command. The list covers the ten most recent contracts, and
/// your decisions in all others. With a contract, the command shows its checklist (members, text,
/// policy, data, clean room and review), whether the guarantee holds for your data, and every open
/// task. For a replaced contract, the text describes the latest version that you voted for.
///
/// Unopened results are counted among each contract's 50 newest. To include all, add --verbose.
///
///   cgs status
///   cgs status trial
///   cgs status --profile birch
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct StatusArgs {
    /// Contract whose checklist to show
    contract: Option<String>,
}

pub(crate) async fn run(args: &StatusArgs, context: &Context) -> Result {
    context
        .online(async |session| {
            if let Some(contract) = &args.contract {
                let showing = next_steps::show_checklist(contract, session, context);
                let (shown, chains) = tokio::join!(Box::pin(showing), session.countersigners());
                countersigning::note_waiting(
                    contract,
                    tasks::voting::check::unless_refused(chains)?.unwrap_or_default(),
                    session,
                    context,
                )
                .await?;
                return shown;
            }
            let (network, people, inbox, resume, nodes, agenda, chains) = {
                let session = &session.sharing_reads();
                let service = &session.service;
                tokio::join!(
                    service.network(),
                    session.people(),
                    Box::pin(inbox::read(session, most_items(context))),
                    service.resume_status(),
                    Box::pin(ClusterStatus::read(service, Duration::ZERO)),
                    Box::pin(next_steps::agenda(session, context)),
                    Box::pin(service.countersigners())
                )
            };
            let inbox = match inbox {
                // Show an empty inbox instead of failing if the caller has no member key, because an anonymous caller
                // has no inbox.
                Err(_) if session.me().is_none() => Inbox::default(),
                inbox => inbox?,
            };
            let status = Status {
                session,
                network: network?,
                people: people?,
                resume: resume?,
                nodes: nodes?,
                inbox,
                agenda,
                chains: tasks::voting::check::unless_refused(chains)?.unwrap_or_default(),
                hosted: hosted_rooms::read(context),
                chosen: Box::pin(carry_over::describe_due(None, session, context)).await,
                withdrawals: context.profiles()?.pending_withdrawals(&session.profile)?,
            };
            context.show(&status.value(context), || status.text(context))?;
            context.remark_each(countersigning::describe_waiting(&status.chains, &status.people, session, context)?);
            context.advise_each(status.nodes.faults());
            let is_told = |kind| status.inbox.items.iter().any(|item| item.kind == kind);
            if !is_told(InboxKind::Certificate) && !is_told(InboxKind::ServiceCertificate) {
                for warning in status.warnings() {
                    context.remark(&format!("warning: {warning}"));
                }
            }
            Ok(())
        })
        .await
}

fn most_items(context: &Context) -> usize {
    if context.verbose || context.output.is_json() { usize::MAX } else { MAX_ITEMS }
}

struct Status<'a> {
    session: &'a Session,
    network: Network,
    people: MemberDirectory,
    nodes: ClusterStatus,
    inbox: Inbox,
    agenda: Agenda,
    /// Status of the members' confirmation of the last restart.
    resume: Option<resume::Status>,
    /// The contracts that have countersigners.
    chains: Vec<client::countersigning::ChainStatus>,
    hosted: Option<HostedRooms>,
    /// The reminder to sign what the caller has already chosen to carry over.
    chosen: String,
    /// The profile's pending withdrawals.
    withdrawals: Vec<AccessWithdrawal>,
}

impl Status<'_> {
    fn me(&self) -> Option<&Member> {
        let me = self.session.me()?;
        self.people.iter().find(|member| member.id == me)
    }

    /// Returns the IDs of the members that have yet to confirm the last restart.
    fn awaited(&self) -> Vec<&String> {
        self.resume.iter().flat_map(resume::Status::waits_for).collect()
    }

    /// Returns whether it is certain that nobody needs to act.
    fn is_settled(&self) -> bool {
        let is_running = self.network.service_status == ServiceStatus::Open && self.awaited().is_empty();
        let is_signed = self.chains.iter().all(|chain| chain.awaited().next().is_none());
        let is_hosting = self.hosted.as_ref().is_none_or(HostedRooms::is_healthy);
        is_running && is_signed && is_hosting && self.withdrawals.is_empty() && self.agenda.is_settled(&self.inbox)
    }

    /// Briefly describes the caller's identity, status and roles.
    fn describe_caller(&self) -> String {
        let has_token = || self.session.connection().has_token();
        match (self.me(), self.session.me()) {
            (Some(me), _) => {
                let roles = roles(me);
                let roles = if roles.is_empty() { String::new() } else { format!(", {roles}") };
                format!("{}, {}{roles}", self.people.name(&me.id), me.status)
            }
            (None, Some(id)) => format!("{}, not a member of this service", short(id)),
            (None, None) if has_token() => "a user with a token".into(),
            (None, None) => "anonymous, with no key or token".into(),
        }
    }

    fn value(&self, context: &Context) -> Value {
        let active = self.people.iter().filter(|member| member.is_active()).count();
        let suggest = |ListedTask { contract, task }: &ListedTask| {
            Suggestion::new(task, contract.as_deref(), self.session, context).to_json()
        };
        json!({
            "service": {
                "url": self.session.connection().url(),
                "status": self.network.service_status,
                "members": self.people.iter().count(),
                "activeMembers": active,
                "nodes": self.nodes.members().count(),
                "silentNodes": self.nodes.unresponsive().collect::<Vec<_>>(),
                "awaitedAfterRestart": self.awaited(),
            },
            "me": {
                "profile": self.session.profile,
                "memberId": self.session.me(),
                "name": self.me().map(|me| self.people.name(&me.id)),
                "status": self.me().map(|me| &me.status),
            },
            "inbox": self.inbox.items.iter().map(|item| inbox::item_json(item, context)).collect::<Vec<_>>(),
            "tasks": self.agenda.tasks.iter().map(suggest).collect::<Vec<_>>(),
            "hostedRooms": self.hosted,
            "settled": self.is_settled(),
            "pendingWithdrawals": self.withdrawals,
            "awaitedCountersignatures": self.chains.iter().flat_map(|chain| {
                chain.awaited().map(|member| json!({ "contractId": chain.latest_contract(), "memberId": member }))
            }).collect::<Vec<_>>(),
            "warnings": self.warnings(),
        })
    }

    fn text(&self, context: &Context) -> String {
        let active = self.people.iter().filter(|member| member.is_active()).count();
        let mut table = Table::pairs();
        let url = self.session.connection().url();
        let members = match self.people.iter().count() {
            1 => "1 member".to_owned(),
            all if all == active => format!("{all} members"),
            all => format!("{active} of {all} members active"),
        };
        table.pair("service", format!("{url}, {}, {members}", self.network.service_status));
        if let Some(nodes) = self.nodes.summary() {
            table.pair("nodes", nodes);
        }
        if let Some(awaited) =
            self.resume.as_ref().and_then(|resume| restart::describe_pending_confirmations(resume, &self.people))
        {
            table.pair("restart", awaited);
        }
        table.pair("you", format!("{} (profile {})", self.describe_caller(), self.session.profile));
        for withdrawal in &self.withdrawals {
            table.pair("pending", withdrawal);
        }
        let awaiting = match self.inbox.items.len() {
            // The summary does not read older results, which can still be unopened.
            0 if most_items(context) == MAX_ITEMS => "nothing recent".to_owned(),
            0 => "empty".to_owned(),
            count => inbox::at_least(&self.inbox, most_items(context)).to_owned() + &pluralise(count as u64, "item"),
        };
        table.pair("inbox", awaiting);
        let mut text = table.to_string();
        let mut open = self.hosted.as_ref().map(|hosted| hosted_rooms::text(hosted, None, context)).unwrap_or_default();
        open += &self.chosen;
        open += &next_steps::reminders(&self.agenda, &self.inbox, self.people.names(), self.session, context);
        open += &inbox::text(&self.inbox, most_items(context), context);
        open += &next_steps::awaited(&self.agenda, self.people.names(), self.session, context);
        if self.is_settled() {
            open += next_steps::SETTLED;
        }
        if !open.is_empty() {
            text += &format!("\n{open}");
        }
        if self.network.service_status == ServiceStatus::Opening && self.me().is_some_and(Member::is_active) {
            text += &format!("\nThe service is not open yet. Next: {}\n", context.command("service open"));
        }
        text
    }

    /// Returns a warning if the service certificate or the caller's certificate expires soon.
    fn warnings(&self) -> Vec<String> {
        let now = client::now();
        let service = expiry(self.session.connection().service(), now).map(|ends| {
            format!("the service certificate {ends}. To propose a renewal, run: cgs service set certificate-validity")
        });
        let mine = self.me().and_then(|me| Certificate::from_pem(&me.certificate).ok());
        let mine = mine.and_then(|mine| expiry(&mine, now)).map(|ends| {
            format!("your certificate {ends}. To renew it and keep your membership, run: cgs member renew")
        });
        service.into_iter().chain(mine).collect()
    }
}
