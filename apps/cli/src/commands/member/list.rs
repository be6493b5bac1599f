use std::collections::BTreeMap;

use client::{ChangeKind, Member, MemberKeys, Removal, SigningRole};
use tasks::{
    error::{Result, bail},
    format_minute,
    members::directory::{MemberDirectory, member_json, roles},
};

use crate::{
    context::Context,
    output::{Table, date, name_in_column, pluralise, short},
    support::dates::ChangeDates,
};

/// Show a member
///
///   cgs member show ada
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ShowArgs {
    /// The member's name, ID or ID prefix [default: you]
    who: Option<String>,
}

pub(crate) async fn run(context: &Context) -> Result {
    context
        .online(async |session| {
            let (members, dates, keys) = tokio::join!(
                session.members(),
                ChangeDates::fetch(session, ChangeKind::Members),
                session.members_keys()
            );
            let mut members = members?;
            let dates = dates?;
            let keys = keys?.unwrap_or_default();
            dates.sort(&mut members, |member| &member.id);
            let removals: BTreeMap<String, Removal> =
                members.iter().filter_map(|member| Some((member.id.clone(), member.removal.clone()?))).collect();
            let value: Vec<_> =
                members.iter().map(|member| dates.with_change(&member_json(member), &member.id)).collect();
            let people = MemberDirectory::new(members);
            if !context.output.is_json() {
                for (id, removal) in &removals {
                    context
                        .note(tasks::voting::decisions::departures::describe_removal(people.name(id), removal.until));
                }
            }
            context.show(&value, || table(&people, &removals, &dates, &keys, session.me()).to_string())
        })
        .await
}

fn table(
    people: &MemberDirectory,
    removals: &BTreeMap<String, Removal>,
    dates: &ChangeDates,
    keys: &[MemberKeys],
    me: Option<&str>,
) -> Table {
    let mut table = Table::new(["MEMBER", "NAME", "STATUS", "CHANGED", "ROLES", "RECOVERY", "CERTIFICATE", ""]);
    for member in people.iter() {
        let pending = removals.get(&member.id).map_or("", |_| ", removal pending");
        table.row([
            short(&member.id).into(),
            name_in_column(member),
            format!("{}{pending}", member.status),
            dates.format_time(&member.id),
            roles(member),
            member.recovery_role.to_string(),
            certificate_summary(member, keys),
            if me == Some(&member.id) { "me".into() } else { String::new() },
        ]);
    }
    table
}

/// Describes when a member's certificate expires, whether it was renewed, and whether the member has a spare key.
fn certificate_summary(member: &Member, keys: &[MemberKeys]) -> String {
    let Ok(certificate) = crypto::Certificate::from_pem(&member.certificate) else {
        return "-".into();
    };
    let renewed = if certificate.id() == member.id { "" } else { ", renewed" };
    let has_spare = keys.iter().any(|keys| keys.member_id == member.id && keys.spare_key.is_some());
    let spare = if has_spare { ", spare key" } else { "" };
    format!("valid until {}{renewed}{spare}", date(certificate.not_after()))
}

pub(crate) async fn show(args: &ShowArgs, context: &Context) -> Result {
    context
        .online(async |session| {
            let (people, keys) = tokio::join!(session.people(), session.members_keys());
            let people = people?;
            let keys = keys?.unwrap_or_default();
            let member = match (&args.who, session.me()) {
                (Some(who), _) => people.find(who)?,
                (None, Some(me)) => people.find(me)?,
                (None, None) => bail!("this profile is not logged in as a member. Specify a member's name or ID"),
            };
            let certificate = crypto::Certificate::from_pem(&member.certificate).ok();
            let keys = keys.iter().find(|keys| keys.member_id == member.id);
            context.show(&member_json(member), || describe(member, certificate.as_ref(), keys))
        })
        .await
}

fn describe(member: &Member, certificate: Option<&crypto::Certificate>, keys: Option<&MemberKeys>) -> String {
    let mut table = Table::pairs();
    table.pair("member", &member.id);
    table.pair("name", member.name().unwrap_or("-"));
    table.pair("status", member.status);
    table.pair("roles", roles(member));
    table.pair("recovery", member.recovery_role.to_string());
    table.pair("data", &member.member_data);
    let shown = certificate.map_or_else(
        || "none (this member was admitted with only a public key)".to_owned(),
        |certificate| {
            let from = date(certificate.not_before());
            let to = date(certificate.not_after());
            format!("{}, {from} to {to}", certificate.subject())
        },
    );
    table.pair("certificate", shown);
    if let Some(keys) = keys.filter(|keys| keys.change > 0) {
        let signer =
            if keys.signed_by == Some(SigningRole::Spare) { "the spare key" } else { "the previous signing key" };
        let last = keys.transaction_id.as_deref().unwrap_or("-");
        table.pair(
            "keys changed",
            format!("{}, most recently in transaction {last}, signed with {signer}", pluralise(keys.change, "time")),
        );
        let spare = match (&keys.next_spare_key, &keys.spare_key) {
            (Some(next), _) => format!(
                "reported lost, and due to be replaced on {}. If someone did this with a stolen signing key, cancel \
                 it by running `cgs member renew --spare-key FILE`",
                format_minute(next.from)
            ),
            (None, Some(_)) => "yes".to_owned(),
            (None, None) => "none".to_owned(),
        };
        table.pair("spare key", spare);
    }
    table.to_string()
}
