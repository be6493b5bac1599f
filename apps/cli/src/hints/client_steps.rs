//! The terminal's wording of the client's hints.

use client::Hint;
use itertools::Itertools;

use super::word;

/// Parts of the paths of write requests, each with the command that shows whether the write took effect. The first match
/// wins.
const STATUS_COMMANDS: [(&str, &str); 9] = [
    ("/secrets/", "cgs secret list"),
    ("/events", "cgs event list"),
    ("/app/contracts/", "cgs contract show"),
    ("/app/memberdocuments/", "cgs document show"),
    ("/app/userdocuments/", "cgs user-document show"),
    ("/app/users/proposals/", "cgs user-document show"),
    ("/app/users/invitations/", "cgs user invitation show"),
    ("/gov/members/keys/", "cgs member list"),
    ("/gov/", "cgs proposal list"),
];

#[allow(clippy::too_many_lines, reason = "one arm for each hint")]
pub(super) fn sentence(hint: &Hint) -> String {
    match hint {
        Hint::CheckNode => {
            "Check that the node is running and that the address is correct. If its host used `cgs service create`, \
             the host starts it again with `cgs service start`"
                .into()
        }
        Hint::CheckOutcome { request } => match STATUS_COMMANDS.iter().find(|(part, _)| request.contains(part)) {
            Some((_, command)) => format!("Check with `{command}` before you retry"),
            None => hint.to_string(),
        },
        Hint::GetCertificate => {
            "Get the current certificate from another member over a trusted channel, then pass it to `cgs login`. \
             After a recovery, members approve the new key with `cgs member recover`"
                .into()
        }
        Hint::KeepOriginal { url } => {
            format!(
                "Keep using the original service. If your profile points to a different address, run `cgs login NAME \
             --url {}`",
                word(url)
            )
        }
        Hint::ExpectSoftware => {
            "If the members have agreed to different node software, for example in an upgrade or a recovery, run `cgs \
             login NAME --url URL` with the new --image, --expect-measurement or --expect-host-data. Your profile \
             keeps its pinned receipt. To recover a service whose program was never attested, add --accept \
             unattested-program"
                .into()
        }
        Hint::LogInAsMember => "run `cgs login` with --member-key and --member-cert".into(),
        Hint::CreateProfile { name } => {
            format!("To create it, run `cgs login {} --url … --service-cert …`", word(name))
        }
        Hint::RemoveProfile { name } => {
            format!("If that service has ended, run `cgs profile remove {}`", word(name))
        }
        Hint::JoinRecovery => {
            "Members can run `cgs member recover` to see who still needs to act, and to submit their recovery share \
             if they have not yet done so"
                .into()
        }
        Hint::AcceptRollback => "pass --accept-rollback to discard the pinned receipt".into(),
        Hint::ConfirmUnchecked => "run `cgs member confirm-restart --accept-rollback` to sign without the check".into(),
        Hint::ReviewUpgrade => {
            "Obtain or build their image yourself, and run `cgs review --image MANIFEST`. For nodes on Azure, pass \
             `--expect-host-data` instead"
                .into()
        }
        Hint::Verify => "Run `cgs service verify`".into(),
        Hint::VerifyAgain => "Resolve the mismatch and run `cgs service verify` again".into(),
        Hint::VerifyAndActivate => "Run `cgs service verify`, and then `cgs member activate`".into(),
        Hint::NameImageOrValue => {
            "Pass the node image's manifest to `cgs login` with --image, or the expected value with \
             --expect-host-data or --expect-measurement"
                .into()
        }
        Hint::NameBootedImage => {
            "If the node boots a cgs image, pass the image's manifest to `cgs login` with --image".into()
        }
        Hint::NameProgram => "Pass --image or --expect-host-data to `cgs login`".into(),
        Hint::AuditNodes => {
            "To check every node that this ledger records, run `cgs audit report` with the same --image or \
             --expect-host-data"
                .into()
        }
        Hint::RestrictAudience { issuer } => {
            format!("To restrict the audience, run `cgs jwt-issuer set-audiences {} AUDIENCE --vote`", word(issuer))
        }
        Hint::RestrictReading => {
            "To restrict this to members and users, run `cgs option enable members-only-governance --vote`".into()
        }
        Hint::DisableOption { option } => format!("Propose `cgs option disable {}`", word(option)),
        Hint::AdoptConstitution => "To adopt it, run `cgs constitution propose --vote`".into(),
        Hint::ReviewConstitution => "Review it with `cgs proposal list` and `cgs constitution show`".into(),
        Hint::ReviewProposals => "Review it with `cgs proposal list`".into(),
        Hint::CreateRecoveryKey => "To generate one, run `cgs member keygen`".into(),
        Hint::ConfirmRecoveryKey => {
            "To confirm it, run `cgs service acknowledge` with the private key available".into()
        }
        Hint::VerifyAndConfirmKey => {
            "Verify the service, and then run `cgs service acknowledge`. Add `--encryption-key FILE` if the private \
             key has a passphrase or is not next to your signing key"
                .into()
        }
        Hint::RequireShares { count } => {
            format!("To require a majority of the shares, run `cgs service set recovery-threshold {count} --vote`")
        }
        Hint::TestShare => "To test a share, run `cgs member rehearse`".into(),
        Hint::ReplaceTokenKey => {
            "Propose `cgs oidc rotate --compromised`, run `cgs oidc generate-key` after the vote, and update every \
             copy of the key set"
                .into()
        }
        Hint::ReplaceSigningKey => {
            "Propose `cgs signing rotate`, and run `cgs signing generate-key` after the vote".into()
        }
        Hint::ReplaceContractCa { contract } => {
            format!(
                "Propose `cgs ca rotate {0} --compromised`, and run `cgs ca generate-key {0}` after the vote",
                word(contract)
            )
        }
        Hint::ReplacePodCa => {
            "Propose `cgs service rotate-pod-authority`, run `cgs service pod-authority` after the vote, and put the \
             new certificate in the pods' init data"
                .into()
        }
        Hint::UpdateTokenKeys => {
            "Repeat `cgs data setup` with the same options, run its script, and publish the new key set if you host \
             one"
            .into()
        }
        Hint::HostTokenKeys => {
            "`cgs data setup --host-keys DIR` writes a key set for an issuer URL that you control".into()
        }
        Hint::AcceptRisks { risks } => {
            format!("To proceed anyway, pass --accept {}", risks.iter().join(" --accept "))
        }
        Hint::ReviewContract { contract } => format!("Review it with `cgs contract show {}`", word(contract)),
        Hint::ReviewPolicy { contract } => format!("Review it with `cgs policy show {}`", word(contract)),
        Hint::IdentifyCleanRoom { contract } => {
            format!("Run `cgs deployment check {}` with your own --image or release", word(contract))
        }
        Hint::ProvideData => "To provide data, run `cgs data provide`".into(),
        Hint::ReplaceDeposit => {
            "If the contract no longer needs it, delete it with `cgs secret delete`. If it is a password or similar \
             secret, store a new one with `cgs secret put --replace`, and revoke the old one. If it is a data key, \
             provide the data again with `cgs data provide --replace`, and delete every copy of the old encrypted \
             file"
                .into()
        }
        Hint::RejectResult { contract, id } => {
            format!("To reject it, run `cgs review {} {} --reject`", word(contract), word(id))
        }
        Hint::Countersign { contract } => {
            format!("To protect newer data, run `cgs data provide {} PATH`", word(contract))
        }
        Hint::UseOtherProfile => {
            "Check the status there. If it is lost, run `cgs consent successor --spare-key FILE`".into()
        }
        Hint::ResumeAfterRestore { contract } => {
            format!("Repeat your withdrawals since the backup, and then run `cgs consent give {}`", word(contract))
        }
        Hint::ApproveChange { contract } => format!("If you agreed to that, run `cgs consent give {}`", word(contract)),
        Hint::GiveConsent => "run `cgs consent give`".into(),
        Hint::ReviewLoss => "Run `cgs review`".into(),
        Hint::AcceptLoss => "If you accept that, run `cgs review --accept-rollback`".into(),
    }
}
