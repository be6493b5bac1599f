use std::path::{Path, PathBuf};

use client::{ClientError, MemberKeys, Service, SpareKey};
use crypto::{Curve, SigningKey, shell_path};
use serde_json::json;
use signer::KeyReference;
use tasks::{
    error::{Result, TaskError, bail, usage},
    format_minute,
    members::{
        directory::file_name,
        key_files::{self, PlacedKey},
    },
    new_file::make_directory,
};

use crate::{
    context::{Context, Session},
    output::{Table, confirmation},
    passphrase,
};

/// Create a spare key that can replace your signing key if it is lost or stolen
///
/// No one else can sign for you, so without a spare key, losing your signing key ends your membership.
/// A spare key can only end your countersigning, or renew your certificate with
/// `cgs member renew --spare-key`. A renewal takes effect immediately, needs no vote, and locks out
/// anyone who has stolen your signing key.
///
///   cgs member spare-key
///
/// The command writes NAME_spare_privk.pem and registers the key with the service. Move the file off
/// this machine. For example, store it in a password manager or on a drive in a safe, or give it to a
/// trusted colleague. Alternatively, generate the key in a second hardware token.
///
///   cgs member spare-key --key 'pkcs11:token=safe;object=ada'
///
/// To replace a spare key, you must sign with the current spare key.
///
///   cgs member spare-key --spare-key /media/safe/ada_spare_privk.pem
///
/// If you have lost the spare key, use --lost to register a new one with your signing key. The new key
/// takes effect after 30 days, unless the old spare key signs a request first. This delay prevents
/// someone who steals your signing key from locking you out.
///
///   cgs member spare-key --lost
#[derive(Debug, Default, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct MemberSpareArgs {
    /// Use a key in a PKCS#11 token (pkcs11:…), Azure Key Vault (https://…) or an existing file
    #[arg(long, value_name = "KEY")]
    key: Option<PathBuf>,
    /// The current spare key to replace (a file or key reference)
    #[arg(long, value_name = "FILE")]
    spare_key: Option<PathBuf>,
    /// Replace a lost spare key. The new key takes effect after 30 days
    #[arg(long, conflicts_with = "spare_key")]
    lost: bool,
    /// The directory to write the key file to
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    /// Encrypt the key file with a passphrase
    #[arg(long, conflicts_with = "key")]
    passphrase: bool,
    /// The key file whose passphrase also protects the new key.
    #[arg(skip)]
    passphrase_of: Option<PathBuf>,
}

impl MemberSpareArgs {
    /// Returns the arguments for creating a spare key file in the current directory.
    pub(super) fn in_file(passphrase: bool) -> Self {
        Self { passphrase, ..Self::default() }
    }

    /// Returns the arguments for creating a spare key without a prompt. If the signing key is in a file, the spare key
    /// goes next to it and gets the same passphrase, which this command has already obtained.
    pub(crate) fn beside(signing_key: Option<&Path>) -> Self {
        let file = signing_key.filter(|key| KeyReference::parse(key).is_none());
        Self {
            dir: file.and_then(Path::parent).map(Path::to_owned).unwrap_or_default(),
            passphrase_of: file.filter(|file| key_files::has_passphrase(file) == Some(true)).map(Path::to_owned),
            ..Self::default()
        }
    }

    /// Lets a person at a terminal choose another folder, so that the key is never written to the signing key's disk.
    pub(super) fn ask_for_folder(mut self, context: &Context) -> Result<Self> {
        let question = "Removable drive for your spare key (Enter skips):";
        while !context.output.is_json()
            && let Some(answer) = confirmation::ask_line(question)?.filter(|answer| !answer.is_empty())
        {
            let in_home = answer.strip_prefix("~/").zip(std::env::home_dir()).map(|(rest, home)| home.join(rest));
            // The folder is not created, because the path of a drive that is not mounted would lead to this disk.
            let folder = in_home.unwrap_or_else(|| answer.into()).canonicalize().ok();
            let profiles = context.profiles()?.directory().canonicalize()?;
            match folder.filter(|folder| folder.is_dir() && !folder.starts_with(profiles)) {
                Some(folder) => {
                    self.dir = folder;
                    break;
                }
                None => context.note("enter an existing folder outside your profile directory"),
            }
        }
        Ok(self)
    }
}

pub(crate) async fn run(args: &MemberSpareArgs, context: &Context) -> Result {
    let Some(earlier) = &args.spare_key else {
        return context.online(async |session| register_and_report(args, None, session, context).await).await;
    };
    let earlier = read_spare(earlier).await?;
    context
        .online_with_spare_key(&earlier, async |session| {
            register_and_report(args, Some(&earlier), session, context).await
        })
        .await
}

pub(crate) struct RegisteredSpareKey {
    pub(super) keys: MemberKeys,
    pub(super) file: PathBuf,
    is_new: bool,
}

impl RegisteredSpareKey {
    /// Returns notes for the user: where to store a newly written key file, and when the key takes effect if it
    /// replaces a lost spare key.
    pub(super) fn remarks(&self) -> impl Iterator<Item = String> {
        let file = self.file.display();
        let place = format!("keep {file} offline");
        let from = self.keys.next_spare_key.as_ref().map(|next| {
            format!(
                "the new spare key will replace the lost one on {}, unless the lost key signs a request first",
                format_minute(next.from)
            )
        });
        self.is_new.then_some(place).into_iter().chain(from)
    }
}

async fn register_and_report(
    args: &MemberSpareArgs,
    earlier: Option<&SpareKey>,
    session: &Session,
    context: &Context,
) -> Result {
    let named = create_and_register(args, earlier, session).await?;
    let next = named.keys.next_spare_key.as_ref().map(|next| &next.spare_key);
    let public = next.or(named.keys.spare_key.as_ref());
    let key = if named.is_new { "FILE".into() } else { shell_path(&named.file) };
    let value = json!({ "memberId": named.keys.member_id, "spareKey": named.file, "publicKey": public });
    context.show(&value, || {
        let mut table = Table::pairs();
        table.pair("spare key", named.file.display());
        table.pair("use", format!("cgs member renew --spare-key {key}"));
        table.to_string()
    })?;
    context.note_each(named.remarks());
    Ok(())
}

/// Generates a spare key, or opens the specified key, and registers it with the service.
pub(crate) async fn create_and_register(
    args: &MemberSpareArgs,
    earlier: Option<&SpareKey>,
    service: &Service,
) -> Result<RegisteredSpareKey> {
    let keys = service.members_keys().await?;
    let keys = keys.ok_or_else(|| usage!("this service runs a cgs version that does not support spare keys"))?;
    let me = match earlier {
        Some(earlier) => find_owner(&keys, earlier)?.to_owned(),
        None => service.connection().identity()?.id().to_owned(),
    };
    let has_spare = keys.iter().any(|keys| keys.member_id == me && keys.spare_key.is_some());
    if has_spare && earlier.is_none() && !args.lost {
        bail!(
            "you already have a spare key. To replace it, pass it with --spare-key, or use --lost if you have lost \
             it. This requirement prevents someone who steals your signing key from locking you out"
        );
    }
    let members = service.members().await?;
    let member = members.iter().find(|member| member.id == me);
    let name = file_name(member.and_then(|member| member.name()).unwrap_or("member"));
    let (spare, file, is_new) = open_or_generate_spare(args, &name)?;
    let named = match args.lost {
        true => service.replace_lost_spare_key(&me, &spare).await,
        false => service.name_spare_key(&me, &spare, earlier).await,
    };
    let why = match named {
        Ok(keys) => return Ok(RegisteredSpareKey { keys, file, is_new }),
        Err(why) => why,
    };
    let public = spare.public().to_pem();
    let is_named = |keys: &MemberKeys| {
        let next = keys.next_spare_key.as_ref().map(|next| &next.spare_key);
        keys.member_id == me && [keys.spare_key.as_ref(), next].contains(&Some(&public))
    };
    let unknown = || {
        format!(
            "could not determine whether the service registered {} as your spare key ({why}). Check with `cgs member \
             show`. If you have no spare key, that file was not registered, and you should run this command again",
            file.display()
        )
    };
    if let Some(keys) = find_change(service, &why, is_named, unknown).await? {
        return Ok(RegisteredSpareKey { keys, file, is_new });
    }
    if is_new {
        std::fs::remove_file(&file).map_err(TaskError::file(&file))?;
    }
    Err(why.into())
}

/// Determines whether a key change took effect even though its request failed with `why`. Returns the member keys for
/// which `is_changed` holds, or `None` if nothing changed and the new files can be discarded.
///
/// # Errors
/// Returns the message from `unknown` if the outcome cannot be determined. The new files must be kept in that case.
pub(super) async fn find_change(
    service: &Service,
    why: &ClientError,
    is_changed: impl Fn(&MemberKeys) -> bool,
    unknown: impl FnOnce() -> String,
) -> Result<Option<MemberKeys>> {
    if is_without_effect(why) {
        return Ok(None);
    }
    let keys = service.members_keys().await;
    match keys.map(|keys| keys.into_iter().flatten().find(is_changed)) {
        Ok(found) if found.is_some() || !is_undecided(why) => Ok(found),
        _ => Err(TaskError::usage(unknown())),
    }
}

/// Returns whether a failed key change definitely had no effect: the service refused it with a 4xx status, or the node
/// was unreachable. The request is never retried, so no earlier attempt can have arrived.
fn is_without_effect(why: &ClientError) -> bool {
    matches!(why, ClientError::Refused { status: 400..500, .. } | ClientError::Unreachable { .. })
}

/// Returns whether a failed request may still take effect, in which case its absence from the service's records proves
/// nothing.
fn is_undecided(why: &ClientError) -> bool {
    !matches!(why, ClientError::Refused { .. }) || why.is_outcome_unknown()
}

/// Opens or generates the spare key. Returns the key, its path or reference, and whether a new file was written.
fn open_or_generate_spare(args: &MemberSpareArgs, name: &str) -> Result<(SpareKey, PathBuf, bool)> {
    if let Some(place) = &args.key {
        if KeyReference::parse(place).is_none() {
            return Ok((SpareKey::read(place)?, place.clone(), false));
        }
        let placed = PlacedKey::open_or_generate(place)?;
        return Ok((SpareKey::external(placed.key), placed.place, false));
    }
    let key = SigningKey::generate(Curve::P384)?;
    let names = (1..).map(|number| if number == 1 { String::new() } else { format!("-{number}") });
    let mut files = names.map(|number| args.dir.join(format!("{name}{number}_spare_privk.pem")));
    let file = files.find(|file| !file.exists()).unwrap_or_default();
    let passphrase = match &args.passphrase_of {
        Some(signing_key) => Some(client::passphrase_for(signing_key).map_err(TaskError::usage)?),
        None => args.passphrase.then(|| passphrase::new_passphrase(&file)).transpose()?,
    };
    make_directory(&args.dir)?;
    key_files::write_private(&file, &key.to_pem()?, passphrase.as_deref().map(String::as_str))?;
    Ok((SpareKey::new(key), file, true))
}

/// Reads a spare key on a blocking thread, because a hardware token may wait for the user to touch it.
pub(crate) async fn read_spare(file: &Path) -> Result<SpareKey> {
    let file = file.to_owned();
    let read = tokio::task::spawn_blocking(move || SpareKey::read(&file)).await;
    Ok(read.map_err(|why| usage!("{why}"))??)
}

/// Returns the ID of the member that owns this spare key.
pub(super) fn find_owner<'a>(keys: &'a [MemberKeys], spare: &SpareKey) -> Result<&'a str> {
    let public = spare.public().to_pem();
    let owner = keys.iter().find(|keys| keys.spare_key.as_deref() == Some(public.as_str()));
    owner.map(|owner| owner.member_id.as_str()).ok_or_else(|| {
        usage!(
            "this spare key does not belong to any member of this service. To see which members have a spare key, \
             run `cgs member list`"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn new_key_is_discarded_only_after_definite_failure() {
        let refused = |status, code: &str| ClientError::Refused { status, code: code.into(), message: String::new() };
        let lost = ClientError::OutcomeUnknown { url: String::new(), request: String::new(), why: String::new() };
        for (why, is_certain, is_open) in [
            (refused(409, "KeyChangeMismatch"), true, false),
            (refused(503, "ServiceResuming"), false, false),
            (refused(503, "TransactionReplicationFailed"), false, true),
            (lost, false, true),
        ] {
            assert_eq!((is_without_effect(&why), is_undecided(&why)), (is_certain, is_open), "{why}");
        }
    }
}
