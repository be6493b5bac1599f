use std::path::{Path, PathBuf};

use client::{EarlierKey, Identity, Member, MemberKeys, Profile, Service, SpareKey};
use crypto::{
    Certificate, Curve, SigningKey,
    issue::{Validity, member_certificate},
};
use serde_json::json;
use signer::KeyReference;
use tasks::{
    error::{Result, TaskError, bail, usage},
    members::{
        directory::file_name,
        key_files::{self, PlacedKey, has_passphrase},
        new_keys::MemberKeyFiles,
    },
    new_file::make_directory,
};

use super::spare::{find_change, find_owner, read_spare};
use crate::{
    context::{Context, Session},
    output::{Table, date},
    passphrase,
    support::renewed_certificates::{login_command, without_number},
};

/// Suffixes of a member's file names, as `cgs member keygen` writes them.
const FILE_SUFFIXES: [&str; 4] = ["cert", "privk", "enc_privk", "enc_pubk"];

/// Renew your certificate and signing key
///
/// Member certificates usually expire after a year. Renewal needs no vote, and you keep your member ID,
/// contracts, consents, proposals, votes and secrets. The service stops accepting the old certificate
/// immediately, and the change appears in `cgs log`.
///
///   cgs member renew
///
/// The new files are written next to the old ones, for example as ada-2_cert.pem and ada-2_privk.pem,
/// and your profile is updated to use them. If you hold a recovery share, your recovery key is also
/// renewed. Keep the old files for as long as older ledger backups exist, because you need them to
/// recover the service from such a backup.
///
/// Use --same-key to renew only the certificate. This is the default for a key in a PKCS#11 token or
/// Azure Key Vault. To switch to a different key in a token or vault, pass it with --key. The key is
/// generated if it does not exist.
///
///   cgs member renew --same-key
///   cgs member renew --key 'pkcs11:token=cgs;object=ada-2027'
///
/// If your signing key is lost or stolen, sign the renewal with your spare key (see `cgs member
/// spare-key`). On a new machine, first log in without a key.
///
///   cgs login ada --url https://10.0.0.5:8080 --service-cert service_cert.pem
///   cgs member renew --spare-key /media/safe/ada_spare_privk.pem
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct MemberRenewArgs {
    /// Keep the current key and renew only the certificate
    #[arg(long, conflicts_with_all = ["key", "spare_key"])]
    same_key: bool,
    /// Use a new key in a PKCS#11 token (pkcs11:…) or Azure Key Vault (https://…)
    #[arg(long, value_name = "REFERENCE")]
    key: Option<PathBuf>,
    /// Sign with this spare key (a file or key reference) if your signing key is lost or stolen
    #[arg(long, value_name = "FILE")]
    spare_key: Option<PathBuf>,
    /// The directory to write the new files to [default: the directory of the current files]
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Encrypt the new private keys with a passphrase, even if the current keys are unencrypted
    #[arg(long)]
    passphrase: bool,
    /// The certificate's validity period in days
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u32).range(1..=3650))]
    days: u32,
}

pub(crate) async fn run(args: &MemberRenewArgs, context: &Context) -> Result {
    let Some(spare) = &args.spare_key else {
        return context.online(async |session| renew(args, None, session, context).await).await;
    };
    let spare = read_spare(spare).await?;
    context.online_with_spare_key(&spare, async |session| renew(args, Some(&spare), session, context).await).await
}

async fn renew(args: &MemberRenewArgs, spare: Option<&SpareKey>, session: &Session, context: &Context) -> Result {
    let service = &session.service;
    let keys = service.members_keys().await?.ok_or_else(|| {
        usage!(
            "this service runs a cgs version that does not support certificate renewal. Propose the new certificate \
             with `cgs member add`, then run `cgs contract amend --new-id` for each contract"
        )
    })?;
    let me = match spare {
        Some(spare) => find_owner(&keys, spare)?.to_owned(),
        None => session.require_me()?.to_owned(),
    };
    let members = service.members().await?;
    let member = members
        .iter()
        .find(|member| member.id == me)
        .ok_or_else(|| usage!("{me} is not a member of this service. See `cgs member list`"))?;
    let profile = context.profiles()?.load(&session.profile)?;
    let mut files = choose_new_files(args, &profile, member)?;
    let made = write_credentials(&mut files, args, &profile, member).inspect_err(|_| files.remove())?;
    let sent = service.renew_certificate(&me, &made.identity, made.encryption_key.as_deref(), spare).await;
    if let Err(why) = sent {
        let fingerprint = made.identity.certificate().id();
        let is_taken =
            |keys: &MemberKeys| keys.member_id == me && keys.certificate.as_deref() == Some(fingerprint.as_str());
        let unknown = || {
            let login = made.login(&session.profile, service);
            format!(
                "could not determine whether the service accepted the new certificate ({why}). If it rejects the old \
                 certificate, log in with the new one: {login}"
            )
        };
        if find_change(service, &why, is_taken, unknown).await?.is_none() {
            files.remove();
            return Err(why.into());
        }
    }
    let moved = update_profiles(context, &session.profile, &profile, &made).map_err(|why| {
        let login = made.login(&session.profile, service);
        let text = format!(
            "the certificate was renewed and the old one is no longer accepted, but your profile could not be \
             updated: {why}. Fix the problem, then log in with the new files: {login}"
        );
        TaskError::done(text, &why)
    })?;
    let has_spare = keys.iter().any(|keys| keys.member_id == me && keys.spare_key.is_some());
    show(&me, &made, &moved, has_spare, context)?;
    advise(&profile, &made, has_spare, context);
    Ok(())
}

/// A renewed certificate and keys that have been written to disk.
struct RenewedCredentials {
    identity: Identity,
    certificate: PathBuf,
    key: PathBuf,
    /// The new public key for the recovery share, as PEM.
    encryption_key: Option<String>,
    /// The file with the private key that belongs to `encryption_key`.
    recovery_key: Option<PathBuf>,
}

impl RenewedCredentials {
    /// Returns the `cgs login` command that switches a profile to the new files.
    fn login(&self, profile: &str, service: &Service) -> String {
        login_command(profile, service.connection().url(), &self.certificate, &self.key)
    }
}

/// Chooses the first unused name for the new files by numbering the current name, for example `ada-2` after `ada`.
fn choose_new_files(args: &MemberRenewArgs, profile: &Profile, member: &Member) -> Result<MemberKeyFiles> {
    let files = [&profile.member_certificate_file, &profile.member_key_file];
    let earlier = files.into_iter().flatten().find(|file| KeyReference::parse(file).is_none());
    let directory = args.dir.clone().or_else(|| earlier?.parent().map(Path::to_path_buf));
    let directory =
        std::path::absolute(directory.unwrap_or_default().join(".")).map_err(TaskError::file(Path::new(".")))?;
    let directory = directory.components().collect();
    let name = earlier.and_then(|file| file.file_name()?.to_str());
    let name =
        name.and_then(|name| FILE_SUFFIXES.iter().find_map(|ending| name.strip_suffix(&format!("_{ending}.pem"))));
    let name = name.map_or_else(|| file_name(member.name().unwrap_or("member")), str::to_owned);
    let base = without_number(&name).to_owned();
    let mut files = MemberKeyFiles::new(directory, base.clone());
    // Encrypt the new keys if any existing key file has a passphrase. Check the recovery share's key too, which is in a
    // file even if the signing key is in a hardware token.
    let mut is_encrypted = profile.member_key_file.as_deref().and_then(has_passphrase) == Some(true);
    for number in 2.. {
        is_encrypted |= has_passphrase(&files.file("enc_privk")) == Some(true);
        files.name = format!("{base}-{number}");
        if !FILE_SUFFIXES.iter().any(|ending| files.file(ending).exists()) {
            break;
        }
    }
    let writes_key = !args.same_key && external_key_reference(args, profile).is_none();
    let writes_share_key = has_new_share_key(args, member);
    let private = if writes_key { "privk" } else { "enc_privk" };
    if args.passphrase && !writes_key && !writes_share_key {
        bail!(
            "--passphrase cannot be used here, because no private key file will be written. Omit --passphrase, or \
             renew the key as well as the certificate"
        );
    }
    if (writes_key || writes_share_key) && (args.passphrase || is_encrypted) {
        files.passphrase = Some(passphrase::new_passphrase(&files.file(private))?);
    }
    Ok(files)
}

fn write_credentials(
    files: &mut MemberKeyFiles,
    args: &MemberRenewArgs,
    profile: &Profile,
    member: &Member,
) -> Result<RenewedCredentials> {
    make_directory(&files.directory)?;
    let (identity, key) = make_identity(files, args, profile, member)?;
    files.write_public("cert", &identity.certificate().to_pem())?;
    let has_new_share_key = has_new_share_key(args, member);
    Ok(RenewedCredentials {
        identity,
        certificate: files.file("cert"),
        key,
        encryption_key: has_new_share_key.then(|| files.write_share_key()).transpose()?,
        recovery_key: has_new_share_key.then(|| files.file("enc_privk")),
    })
}

/// Creates the new certificate, and a new key unless the current key is reused. Also returns the key's path or
/// reference.
fn make_identity(
    files: &mut MemberKeyFiles,
    args: &MemberRenewArgs,
    profile: &Profile,
    member: &Member,
) -> Result<(Identity, PathBuf)> {
    let name = member.name().unwrap_or("member");
    let validity = Validity { from: client::now() - 3600, days: args.days };
    if let Some(place) = external_key_reference(args, profile) {
        let placed = PlacedKey::open_or_generate(place)?;
        let certificate = placed.certify(name, Some(&member.id), validity)?;
        return Ok((Identity::with_external_key(certificate, placed.key)?, placed.place));
    }
    let kept = profile.member_key_file.as_deref().filter(|_| args.same_key);
    let key = kept.map_or_else(|| Ok(SigningKey::generate(Curve::P384)?), key_files::read_signing_key)?;
    let sign = |data: &[u8]| key.sign(data).ok();
    let certificate = member_certificate(key.public(), name, Some(&member.id), validity, sign)?;
    if kept.is_none() {
        files.write_private("privk", &key.to_pem()?)?;
    }
    let file = kept.map_or_else(|| files.file("privk"), Path::to_path_buf);
    Ok((Identity::new(certificate, key)?, file))
}

/// Returns the key reference if the key is in a hardware token or vault. This is the `--key` value or, unless the
/// current key was lost, the current key's reference.
fn external_key_reference<'a>(args: &'a MemberRenewArgs, profile: &'a Profile) -> Option<&'a Path> {
    let present = profile.member_key_file.as_deref().filter(|_| args.spare_key.is_none());
    args.key.as_deref().or(present.filter(|file| is_key_reference(file)))
}

fn is_key_reference(key: &Path) -> bool {
    KeyReference::parse(key).is_some()
}

/// Returns whether the recovery share's key is also being renewed.
fn has_new_share_key(args: &MemberRenewArgs, member: &Member) -> bool {
    member.public_encryption_key.is_some() && !args.same_key
}

/// Switches the profile to the new files, along with every other profile for the same service that used the old files.
/// Returns the names of the updated profiles.
fn update_profiles(context: &Context, name: &str, before: &Profile, made: &RenewedCredentials) -> Result<Vec<String>> {
    let profiles = context.profiles()?;
    let mut moved = Vec::new();
    for other in profiles.names()? {
        let profile = profiles.load(&other)?;
        let is_same = before.member_certificate_file.is_some()
            && profile.member_certificate_file == before.member_certificate_file
            && profile.has_service_of(before)?;
        if other == name || is_same {
            let renewed = Profile {
                member_certificate_file: Some(made.certificate.clone()),
                member_key_file: Some(made.key.clone()),
                ..profile
            };
            EarlierKey::remember(profiles, &other)?;
            profiles.replace(&other, &renewed)?;
            moved.push(other);
        }
    }
    Ok(moved)
}

fn show(me: &str, made: &RenewedCredentials, profiles: &[String], has_spare: bool, context: &Context) -> Result {
    let certificate: &Certificate = made.identity.certificate();
    let value = json!({
        "memberId": me, "certificate": made.certificate, "key": made.key, "ends": date(certificate.not_after()),
        "profiles": profiles, "hasNewRecoveryKey": made.encryption_key.is_some(), "hasSpareKey": has_spare,
        "recoveryKeyFile": made.recovery_key,
    });
    context.show(&value, || {
        let mut table = Table::pairs();
        table.pair("member ID", format!("{me} (unchanged)"));
        table.pair(
            "certificate",
            format!("{}, valid until {}", made.certificate.display(), date(certificate.not_after())),
        );
        table.pair("private key", made.key.display());
        if let Some(file) = &made.recovery_key {
            table.pair("recovery key", file.display());
        }
        table.pair("profiles", profiles.join(", "));
        table.to_string()
    })
}

/// Prints the remaining manual steps after a renewal.
fn advise(before: &Profile, made: &RenewedCredentials, has_spare: bool, context: &Context) {
    let mut text =
        "the service no longer accepts the old certificate. Update any other programs that use it, such as `cgs \
         agent` with another profile"
            .to_owned();
    if before.member_key_file.as_ref() != Some(&made.key) {
        text += ". You still need the old key to open any existing results that await your review, and \
                 the private outputs of jobs that you have already signed";
    }
    context.note(text);
    if let Some(file) = &made.recovery_key {
        context.remark(&format!(
            "back up {}, because only this key can decrypt your recovery share from now on",
            file.display()
        ));
    }
    context.remark(
        "keep the old certificate and keys for as long as anyone keeps a ledger backup from before this renewal. A \
         service that is recovered from such a backup accepts only the old ones. Ask the operator to take a new backup",
    );
    if before.member_key_file.as_deref().is_some_and(is_key_reference) && !is_key_reference(&made.key) {
        context.remark(
            "unlike the old key, the new key is stored in a file. To switch back to a token or key vault, run `cgs \
             member renew --key REFERENCE`",
        );
    }
    if !has_spare {
        context.remark("next: cgs member spare-key (creates a second key in case you lose this one)");
    }
}
