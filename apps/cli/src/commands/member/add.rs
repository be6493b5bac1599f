use std::path::Path;

use clap::builder::NonEmptyStringValueParser;
use crypto::Certificate;
use tasks::{
    error::{Result, bail},
    members::{
        directory::{self, MemberDirectory, file_name},
        key_files,
        member_entry::MemberEntry,
    },
};

use crate::{
    context::Context,
    support::{
        gate::AcceptArgs,
        voting::{self, ProposeOptions},
    },
};

/// Propose adding a member
///
/// Once the proposal is accepted, create an invitation with `cgs member invite`.
///
/// The member receives a recovery share if it has a recovery key. Pass the key with
/// --encryption-key, or place NAME_enc_pubk.pem next to NAME_cert.pem, as `cgs member keygen` does. If
/// the certificate file itself contains the key, as the web UI's file does, that key is used.
///
/// The certificate must contain an EC key on P-256, P-384 or P-521. You can generate a suitable
/// certificate with `cgs member keygen` or request one from a key vault. If the file also contains a
/// private key, only the certificate is sent.
///
///   cgs member add ada --cert ada_cert.pem --vote
///   cgs member add ops --cert ops_cert.pem --operator
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct MemberAddArgs {
    /// The member's name in the consortium
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    name: String,
    #[command(flatten)]
    entry: MemberEntry,
    #[command(flatten)]
    proposing: ProposeOptions,
    #[command(flatten)]
    accept: AcceptArgs,
}

pub(crate) async fn run(args: &MemberAddArgs, context: &Context) -> Result {
    let certificate = key_files::read_member_certificate(&args.entry.cert, context.reporter())?;
    let share_file = args.entry.share_file()?;
    let action = args.entry.admission(&args.name, share_file.as_deref(), &certificate, context.reporter())?;
    let share_key = action.args.as_ref().and_then(|arguments| arguments.get("encryption_pub_key"));
    if share_key.is_none() && !args.entry.operator && !args.entry.no_recovery_share {
        context.note(format!(
            "note: {} will not receive a recovery share, because it has no recovery key. `cgs member keygen` \
             generates one",
            args.name
        ));
    }
    if let Some(file) = share_file.as_ref().filter(|_| args.entry.encryption_key.is_none()) {
        context.note(format!(
            "note: found {} {}, so {} will receive a recovery share",
            if *file == args.entry.cert { "a recovery key in" } else { "the recovery key" },
            file.display(),
            args.name
        ));
    }
    context
        .online(async |session| {
            let people = session.people().await?;
            let with_share = share_file.is_some();
            context.remark_each(check_existing(&args.name, &args.entry.cert, with_share, &certificate, &people)?);
            let known = people.iter().find(|member| member.id == certificate.member_id());
            let new = action.args.as_ref().and_then(|args| args.get("member_data")?.as_object());
            context
                .note_each(known.zip(new).and_then(|(known, new)| directory::removed_fields(&known.member_data, new)));
            voting::propose_accepting(session, context, &[action], args.proposing, &args.accept).await
        })
        .await
}

/// Checks whether `certificate` already identifies a member, to guard against changing that member by mistake.
/// Returns an error for an apparent mistake, or a note if the proposal would replace the member's record.
fn check_existing(
    name: &str,
    file: &Path,
    with_share: bool,
    certificate: &Certificate,
    people: &MemberDirectory,
) -> Result<Option<String>> {
    let id = certificate.member_id();
    let Some(member) = people.iter().find(|member| member.id == id) else { return Ok(None) };
    let (known, file) = (people.name(&id), file.display());
    if member.name().is_some_and(|known| known != name) {
        bail!(
            "nothing was proposed, because {file} belongs to {known}, who is already a member. To generate a \
             separate certificate for {name}, run `cgs member keygen {0}`. To rename {known}, see `cgs member \
             set-data --help`",
            file_name(name)
        );
    }
    if member.public_encryption_key.is_some() && !with_share {
        bail!(
            "nothing was proposed, because {known} is already a member and would lose its recovery share. To \
             keep the share, pass --encryption-key. To change other data, see `cgs member set-data --help`"
        );
    }
    Ok(Some(format!(
        "{known} is already a member. This proposal replaces its record, so it will have to run `cgs member \
         activate` again"
    )))
}

#[cfg(test)]
mod tests {
    use client::Member;
    use crypto::{
        Curve, SigningKey,
        issue::{Validity, self_signed},
    };
    use serde_json::json;

    use super::*;

    #[test]
    fn existing_member_certificate_is_recognised() {
        let key = SigningKey::generate(Curve::P256).unwrap();
        let certificate = |from| self_signed(&key, "uni", &[], Validity { from, days: 1 }).unwrap();
        let known = certificate(0);
        let renewed = certificate(86_400);
        let people = |share: Option<&str>| {
            let member = json!({
                "memberId": known.id(), "certificate": known.to_pem(), "memberData": {"identifier": "uni"},
                "publicEncryptionKey": share, "recoveryRole": "Participant", "status": "Active",
            });
            MemberDirectory::new(vec![serde_json::from_value::<Member>(member).unwrap()])
        };
        let check = |name, with_share, certificate, share| {
            check_existing(name, Path::new("x.pem"), with_share, certificate, &people(share))
                .map_err(|why| why.to_string())
        };
        let taken = check("bank", false, &known, None).unwrap_err();
        assert!(taken.contains("x.pem belongs to uni") && taken.contains("keygen bank"), "{taken}");
        for (name, command) in [("Öko Bank", "keygen ko-Bank`"), ("銀行", "keygen member`")] {
            assert!(check(name, false, &known, None).unwrap_err().contains(command), "{name}");
        }
        assert!(check("uni", false, &known, Some("key")).unwrap_err().contains("recovery share"));
        assert!(check("uni", true, &known, Some("key")).unwrap().unwrap().contains("replaces its record"));
        assert_eq!(check("uni", false, &renewed, None), Ok(None));
        let other =
            self_signed(&SigningKey::generate(Curve::P256).unwrap(), "bank", &[], Validity { from: 0, days: 1 });
        assert_eq!(check("bank", false, &other.unwrap(), Some("key")), Ok(None));
    }
}
