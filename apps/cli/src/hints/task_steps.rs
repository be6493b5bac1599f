//! The terminal's wording of the tasks' hints.

use std::path::PathBuf;

use crypto::shell_path;
use hosting::nodes::init::CONFIG_FILE;
use process::environment;
use tabular::Setting;
use tasks::hint::Hint;

use super::{FollowUp, client_steps, word};

#[allow(clippy::too_many_lines, reason = "one arm for each hint")]
pub(super) fn sentence(hint: &Hint, follow_up: &FollowUp) -> String {
    match hint {
        Hint::Client(hint) => client_steps::sentence(hint),
        Hint::Join => "Create one with `cgs join`".into(),
        Hint::ListMembers => "Run `cgs member list` to see all members".into(),
        Hint::ListUsers => "Run `cgs user list` to see what is available".into(),
        Hint::AskForRequest { file } => {
            format!(
                "Ask for the file that `cgs join --name NAME` writes. To add a member from separate files, run `cgs member add NAME --cert {}`",
                shell_path(file)
            )
        }
        Hint::ReplaceMemberKeys => "To replace them, see `cgs member add --help`".into(),
        Hint::FreeName { name } => {
            format!("Rename the request file, or first run `cgs member remove {}`", word(name))
        }
        Hint::RemoveOldEntry { member } => format!("{hint}: cgs member remove {}", word(member)),
        Hint::ShowProposal { id } => format!("For details, run: cgs proposal show {}", word(id)),
        Hint::NameReviewers => {
            "Add --party, --reviewer and --recipient, or use `cgs contract propose --owner`. To do without a review, \
             pass --allow-unreviewed"
                .into()
        }
        Hint::ProposeContract { contract } => format!("To propose it, run: cgs contract propose {}", word(contract)),
        Hint::ShowContract { contract } => format!("To review it, run: cgs contract show {}", word(contract)),
        Hint::ProposePolicy { contract } => {
            format!("To propose one, run: cgs policy propose {} --host-data HEX", word(contract))
        }
        Hint::StateWholePolicy => "To avoid that, state the whole policy with `cgs policy replace`".into(),
        Hint::ChooseDigestOrPublisher => {
            "Replace the whole policy with one that specifies only the digest or only the publisher: cgs policy \
             replace CONTRACT --statement FILE"
                .into()
        }
        Hint::ListResults { contract } => format!("To list them all, run `cgs result list {}`", word(contract)),
        Hint::Import { setting } => import(*setting).into(),
        Hint::CorrectFile { has_changes: true } => {
            format!("{hint}. To accept these changes and omit any invalid values, pass --leave-out")
        }
        Hint::CorrectFile { has_changes: false } => format!("{hint}, or pass --leave-out to omit these values"),
        Hint::RefreshTable { contract, name } => {
            format!("To refresh the table {}, run `cgs data provide {} PATH`", word(name), word(contract))
        }
        Hint::RemoveFirst => "To change that, first remove it with `cgs data remove`".into(),
        Hint::Deliver { contract } => format!("To continue, run: cgs data deliver {}", word(contract)),
        Hint::DeleteSecret => "To delete any other grant, use `cgs secret delete`".into(),
        Hint::ListSecrets { contract } => format!("To check, run: cgs secret list {}", word(contract)),
        Hint::GrantAgain => "To overwrite it, run `cgs data grant` with --replace".into(),
        Hint::AllowTrustedHost => "To accept this, pass --allow-trusted-host".into(),
        Hint::RepeatKeyService => {
            "Repeat --vault or --key-vault, or pass --key-in-service to store the key in the service".into()
        }
        Hint::ChooseCustody => {
            "To keep it out of the service, pass --vault or --key-vault. To store it in the service, which cannot be undone, pass \
             --key-in-service".into()
        }
        Hint::RefuseTrustedHost => {
            "Pass --no-trusted-host, or use another key service".into()
        }
        Hint::RepeatUrl => {
            "Pass --url again, or pass --object or --no-store".into()
        }
        Hint::SetStore => "Set one with `cgs data store`".into(),
        Hint::RepeatStore => {
            "Set it with `cgs data store` or --url, or pass --no-store to remove it from the grant".into()
        }
        Hint::SetUpKeyService { contract } => {
            format!(
                "Run `cgs data setup {}` with its options. To store this key in the service instead, run `cgs data \
             provide` with --key-in-service",
                word(contract)
            )
        }
        Hint::ProvideWithNewKey => "run `cgs data provide` with --replace".into(),
        Hint::AllowJobOutputs => "the permissions that `cgs data setup CONTRACT --job-outputs` prints".into(),
        Hint::ChooseStoreAgain => "Set it again with `cgs data store`".into(),
        Hint::SetUpStore { contract } => format!("To fix this, run: cgs data setup {}", word(contract)),
        Hint::AddColumn => "To add one, pass a --description that has it".into(),
        Hint::CarryTableOver { contract } => format!("To keep its description and its analyses, first run `cgs review {}`. To describe it anew, pass --person COLUMN", word(contract)),
        Hint::StopRooms => "To stop them, run `cgs room stop`".into(),
        Hint::UpgradeNodes => hint.to_string(),
        Hint::EnableTokens => follow_up.command("oidc enable --vote"),
        Hint::GenerateTokenKey => follow_up.command("oidc generate-key"),
        Hint::SetIssuer => follow_up.command("oidc issuer set URL --vote"),
        Hint::ListNodes => "See `cgs node list`".into(),
        Hint::ChooseNode { address, id } => follow_up.repeat(&with_node_id(environment::arguments(), address, id)),
        Hint::FollowChange => "To follow it, run `cgs node list`".into(),
        Hint::NameNodeDirectory => "Pass the directory that `cgs service create` has written".into(),
        Hint::PublishOwnAddress => {
            "On its machine, run `cgs node configure DIR --published-address HOST:PORT` with its own address, and \
             restart it"
                .into()
        }
        Hint::ReplaceNode => "If the node is permanently lost, run `cgs node replace`".into(),
        Hint::UseOtherNode { address } => {
            format!("To use the other node, run `cgs login NAME --url {}`", word(&format!("https://{address}")))
        }
        Hint::NameBackup => "Use --from to pass a copy, such as one created by `cgs service backup`".into(),
        Hint::NameServiceCertificate => {
            "Select a profile, or pass --service-cert with the certificate that a member prints with `cgs service \
             certificate`"
                .into()
        }
        Hint::CheckSuccessors => {
            "With this certificate, `cgs audit report` can check that the members voted for each new identity, and \
             `cgs ledger verify` needs the current certificate's ID in --successor"
                .into()
        }
        Hint::StartNode { directory } => {
            format!("Start it with `cd {} && cgs node --config {CONFIG_FILE}`", shell_path(directory))
        }
        Hint::RecoverElsewhere { from } => {
            format!(
                "recover the service in a new directory with `cgs service recover NEW_DIRECTORY --from {}`",
                shell_path(from)
            )
        }
        Hint::RecoverFromOldNode => {
            "If it has failed, recover the service from an old node's directory (see `cgs service recover --help`)"
                .into()
        }
        Hint::ProposeOpening => "next: cgs service recover".into(),
        Hint::AwaitShares { url } => format!("they should run: cgs member recover --url {}", word(url)),
        Hint::AcceptRollbackAgain { url } => {
            format!(
                "if that includes you, pass the flag again: cgs member recover --url {} --accept-rollback",
                word(url)
            )
        }
        Hint::UsePreviousKeys { profile, url, files } => use_previous_keys(profile, url, files.as_ref()),
        Hint::ReviewConsents => "Run `cgs review`".into(),
        Hint::ReviewOnceOpen => "Once the service is open, run `cgs review`".into(),
        Hint::CheckConsents => "Check your consents with `cgs member review`".into(),
    }
}

/// Returns a sentence, without its full stop, that says how to apply a setting.
pub(crate) fn import(setting: Setting) -> &'static str {
    match setting {
        Setting::Column => "Pass a column choice with --column NAME=CHOICE",
        Setting::Header => "Pass the column names with --header NAME,NAME",
        Setting::Sheet => "Pass the sheet with --sheet NAME",
        Setting::Encoding => "Pass the encoding with --encoding NAME",
        Setting::HiddenCells => "Pass --hidden-cells omit or --hidden-cells include",
        Setting::Unquoted => "If the file never quotes its values, use --unquoted",
        Setting::AllowEmpty => "For that, pass --allow-empty",
        Setting::Raw => "To store the data without importing it, use --raw",
        Setting::Region => {
            r#"Pass it as in `cgs table describe --region DE`, or set "matching": {"region": "DE"} under "person""#
        }
        Setting::LetterCase => r#"In a description, the rule is "matching": {"case": "keep"} under "person""#,
        Setting::Gmail => r#"In a description, the rule is "matching": {"gmail": true} under "person""#,
    }
}

/// Replaces the first occurrence of `address` after the `node` subcommand with `id`.
fn with_node_id(mut arguments: Vec<String>, address: &str, id: &str) -> Vec<String> {
    let noun = arguments.iter().position(|word| word == "node").unwrap_or_default();
    if let Some(name) = arguments.iter_mut().skip(noun + 1).find(|word| *word == address) {
        id.clone_into(name);
    }
    arguments
}

fn use_previous_keys(profile: &str, url: &str, files: Option<&(PathBuf, PathBuf)>) -> String {
    let (certificate, key) = match files {
        Some((certificate, key)) => (shell_path(certificate), shell_path(key)),
        None => ("PREVIOUS_CERT".to_owned(), "PREVIOUS_KEY".to_owned()),
    };
    format!(
        "Repeat any --image or --expect-host-data that you logged in with:\n  cgs login {profile} --url {url} \
         --service-cert service_cert.pem --replace --member-cert {certificate} --member-key {key}\n  cgs member recover \
         --accept-rollback\nonce the service is open, run `cgs member renew` again"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chosen_node_replaces_only_the_ambiguous_address() {
        let typed = "node replace h --with h".split(' ').map(str::to_owned).collect();
        assert_eq!(with_node_id(typed, "h", "aaaa1").join(" "), "node replace aaaa1 --with h");
    }
}
