//! `cgs join`: asks to join a service, and accepts the invitation.

use std::{
    cell::Cell,
    path::{Path, PathBuf},
};

use client::{Member, Profile, custody::RecoveryKey};
use crypto::Certificate;
use serde_json::json;
use tasks::{
    error::{Result, TaskError, argument, bail},
    files,
    members::{
        admission::registered_code,
        join_request::{InvalidCode, RequestCode},
        key_files,
    },
};

use crate::{
    commands::{
        login::{self, LoginArgs},
        member::{
            activate,
            newcomer::{Newcomer, parse_name, require_trusted_host},
            rehearse,
        },
        review,
        service::verify,
    },
    context::{Context, Results, Session},
    output::{Table, confirmation, name_in_column, one_line},
    support::{expected_programs::ProgramArgs, gate::StandingRisks},
};

/// Ask to join a service, or accept your invitation
///
/// With --name, this command creates your keys, writes the request NAME.pem and prints its code. Send
/// the file to a member, and read the code to them by telephone. In the same call, note the service's
/// fingerprint and each member's code. The private keys stay in the .keys folder of your
/// profile directory.
///
///   cgs join --name ada
///
/// With the invitation that you receive, it creates a profile, verifies the service and your
/// recovery key, shows who could recover the service, and asks you to
/// confirm. It then activates your membership, creates a spare key and runs a recovery drill. If it is
/// interrupted, run it again.
///
///   cgs join ada-invitation.json --review
///   cgs join ada-invitation.json --image node-0.4.0-amd64.guest.json
///
/// The exit codes are those of `cgs service verify`.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct JoinArgs {
    /// The invitation file from `cgs member invite`
    #[arg(required_unless_present = "name")]
    invitation: Option<PathBuf>,
    /// Create keys and a request under this name
    #[arg(long, conflicts_with_all = ["invitation", "fingerprint", "code", "accept", "image", "expect_host_data"])]
    name: Option<String>,
    /// Encrypt the new private keys with a passphrase
    #[arg(long, conflicts_with = "invitation")]
    passphrase: bool,
    /// Require this service fingerprint instead of asking for confirmation
    #[arg(long, value_name = "HEX", value_parser = process::arguments::hex::<64>)]
    fingerprint: Option<String>,
    /// The name and code of another member, instead of asking for confirmation; repeat this for each of them
    #[arg(long, value_name = "NAME=CODE", value_parser = named_code)]
    code: Vec<NamedCode>,
    #[command(flatten)]
    programs: ProgramArgs,
    #[command(flatten)]
    risks: StandingRisks,
    /// After joining, review whatever waits for your decision
    #[arg(long, conflicts_with = "name")]
    review: bool,
}

/// A member's code, and the name under which contracts refer to that member.
#[derive(Debug, Clone)]
struct NamedCode {
    name: String,
    code: RequestCode,
}

impl NamedCode {
    fn identifies(&self, member: &Member) -> bool {
        member.name() == Some(&self.name) && registered_code(member).as_ref() == Some(&self.code)
    }
}

fn named_code(text: &str) -> Result<NamedCode, String> {
    let (name, code) = text.rsplit_once('=').ok_or("write the member's name, = and its code")?;
    Ok(NamedCode { name: name.to_owned(), code: code.parse().map_err(|why: InvalidCode| why.to_string())? })
}

pub(crate) async fn run(args: &JoinArgs, context: &Context) -> Result {
    match &args.invitation {
        Some(file) => accept(file, args, context).await,
        None => request(&parse_name(args.name.as_deref().unwrap_or_default())?, args.passphrase, context),
    }
}

fn request(name: &str, with_passphrase: bool, context: &Context) -> Result {
    let me = Newcomer::new(name, context)?;
    let file = PathBuf::from(format!("{name}.pem"));
    let is_own = |keys: [String; 2]| files::text(&file).is_ok_and(|text| text == keys.concat());
    if file.exists() && !me.public_keys().is_ok_and(is_own) {
        bail!("{name}.pem already exists and is not this request. Move it, or choose another --name");
    }
    me.generate_keys(with_passphrase)?;
    if let Ok(profile) = context.profiles()?.load(&me.profile) {
        context.note(format!(
            "warning: these keys belong to {}. For another service, pass --profile with a new name",
            one_line(&profile.url)
        ));
    }
    if !file.exists() {
        key_files::write_new(&file, me.public_keys()?.concat().as_bytes(), 0o644)?;
    }
    let code = me.code()?.to_string();
    context.show(&json!({ "request": file, "code": code, "keys": me.directory() }), || {
        let mut table = Table::pairs();
        table.pair("request", format!("{name}.pem (send this to your inviter)"));
        table.pair("code", format!("{code} (read it out by telephone)"));
        if context.verbose {
            table.pair("private keys", format!("{} (keep these secret)", me.directory().display()));
        }
        let next = context.command(&format!("join {name}-invitation.json"));
        format!("{table}next, once invited: {next}")
    })
}

async fn accept(file: &Path, args: &JoinArgs, context: &Context) -> Result {
    let invitation = crate::support::invitation::read(file)?;
    let service = Certificate::from_pem(&invitation.service_certificate)?;
    let Some(me) = Newcomer::find(&invitation.member_id, context)? else {
        bail!(
            "{} does not answer a request from this account. Ask for your own invitation, or start with `cgs join \
             --name NAME`. If you keep your keys elsewhere, see `cgs login --help`",
            file.display()
        );
    };
    let is_same = |profile: &Profile| profile.service().is_ok_and(|known| known.spki_der() == service.spki_der());
    me.has_profile(is_same, context)?;
    let expected = args.programs.load_with_clean_rooms()?;
    let risks = match invitation.nodes.is_none() && expected.trusted.is_empty() {
        true => require_trusted_host(&args.risks, context)?,
        false => args.risks.clone(),
    };
    check_fingerprint(&service.id(), args.fingerprint.as_deref(), context)?;

    let quiet = context.for_step(&me.profile, Results::Hidden);
    let is_checked = Cell::new(false);
    let joining = async |session: &Session| {
        let reporting = context.for_step(&me.profile, Results::AsNotes);
        let verifying = verify::accepting(&risks.accept, &expected, session, &reporting);
        let members = Box::pin(verifying).await?.0.members;
        context.note(codes(&members, &invitation.member_id).to_string().trim_end());
        check_members(&members, &invitation.member_id, &args.code)?;
        is_checked.set(true);
        activate::complete(&risks, &members, session).await?;
        let spare = activate::complete_spare_key(session, &quiet);
        let drill = rehearse::if_due(session, &quiet);
        // Neither is cancelled if the other fails, because each may already have been signed. On a terminal, the
        // question about the spare key would make the drill's requests time out.
        let (spare, drill) =
            if confirmation::has_terminal() { (spare.await, drill.await) } else { tokio::join!(spare, drill) };
        spare.and(drill)
    };
    let mut joined = Ok(());
    let checks = Box::pin(async {
        let login = LoginArgs::for_member(&me.profile, me.credentials(), &invitation.url, None);
        login::run_with(&login, Some(&invitation), &expected, &quiet).await?;
        let [_, recovery_key] = me.public_keys()?;
        context
            .profiles()?
            .check_recovery_key_is_unshared(&me.profile, &RecoveryKey::from_public_pem(&recovery_key)?)?;
        // No restart awaits a member that is not active yet.
        let outcome = quiet.without_automatic_confirmation()?.online(joining).await;
        // Once the checks have passed, something may have been signed, so the profile must stay.
        if !is_checked.get() {
            return outcome;
        }
        joined = outcome;
        Ok(())
    });
    me.keep_profile_if(checks, context).await?;
    joined.inspect_err(|_| context.note("joining is incomplete. To continue, run this command again"))?;
    let value = json!({ "profile": me.profile, "url": invitation.url, "memberId": invitation.member_id });
    context.show(&value, || {
        let next = format!("\nnext: {}", context.follow_up().command_as(&me.profile, "status"));
        format!(
            "you are an active member of {}, with the profile {}{}",
            one_line(&invitation.url),
            me.profile,
            if args.review { "" } else { &next }
        )
    })?;
    if args.review {
        let reviewing = quiet.online(async |session| review::continue_with(None, session, context).await);
        if !Box::pin(reviewing).await? {
            context.remark("nothing waits for your decision. To see who acts next, run `cgs status`");
        }
    }
    Ok(())
}

/// Authenticates the invitation, before anything is sent to the address in it.
fn check_fingerprint(found: &str, given: Option<&str>, context: &Context) -> Result {
    let matches = match given {
        Some(given) => given.eq_ignore_ascii_case(found),
        None if confirmation::has_terminal() => {
            context.note(format!("service fingerprint: {found}"));
            confirmation::ask("Were you given this fingerprint by telephone?")? == Some(true)
        }
        None => {
            return Err(argument!(
                "there is no terminal to confirm the service on. Pass --fingerprint with the value that the inviting \
                 member gave you"
            ));
        }
    };
    if matches {
        return Ok(());
    }
    Err(TaskError::NotAsExpected(
        "you have not joined, because the invitation does not have the fingerprint that you expect. Call the member \
         that invited you, and ask for the file again"
            .into(),
    ))
}

/// Authenticates the other members. The inviter could otherwise register its own keys under their names.
fn check_members(members: &[Member], me: &str, given: &[NamedCode]) -> Result {
    if given.is_empty() {
        if !confirmation::has_terminal() {
            return Err(argument!(
                "there is no terminal to confirm the members on. Pass --code NAME=CODE for each other member"
            ));
        }
        if confirmation::ask("Did the members read you these codes?")? != Some(true) {
            bail!("you have not joined. To join later, run this command again");
        }
        return Ok(());
    }
    let is_known = |member: &&Member| member.id == me || given.iter().any(|code| code.identifies(member));
    if let Some(other) = members.iter().find(|member| !is_known(member)) {
        return Err(TaskError::NotAsExpected(format!(
            "you have not joined, because no --code matches the member {}. Call that member, and compare its code",
            one_line(&name_in_column(other))
        )));
    }
    match given.iter().find(|code| !members.iter().any(|member| code.identifies(member))) {
        None => Ok(()),
        Some(absent) => Err(TaskError::NotAsExpected(format!(
            "you have not joined, because the service has no member {} with the given code. Ask your inviter to admit \
             that member first",
            one_line(&absent.name)
        ))),
    }
}

/// Lists the other members' codes, with which the members can recognise each other without relying on the inviter.
fn codes(members: &[Member], me: &str) -> Table {
    let mut table = Table::pairs();
    for member in members.iter().filter(|member| member.id != me) {
        let code = registered_code(member).map_or_else(|| "-".to_owned(), |code| code.to_string());
        table.pair(&format!("code of {}", name_in_column(member)), code);
    }
    table
}
