//! `cgs secret`: stores secrets for clean rooms.

use std::{
    io::{self, IsTerminal},
    path::{Path, PathBuf},
};

use base64::{
    Engine as _,
    engine::general_purpose::{STANDARD, STANDARD_NO_PAD, URL_SAFE_NO_PAD},
};
use client::{AccessWithdrawal, ChangeKind, SecretOptions};
use crypto::{Zeroizing, shell_word};
use protocol::consent::DepositState;
use serde_json::{Value, json};
use tasks::{
    agreement::versions::Versions,
    data::{
        guarantee,
        secret::{SecretArgument, store_with},
        trusted_hosts::{TrustedHosts, warn_if_replaced},
    },
    error::{Result, TaskError, bail},
    files,
};

use crate::{
    context::{Context, Session},
    output::one_line,
    support::{
        dates::ChangeDates,
        gate::AcceptArgs,
        history::note_missing_contract,
        removal::{RemovalDecision, RemovalOptions},
    },
};

/// Length of the shortest commonly used key, in bytes.
const MIN_KEY_BYTES: usize = 16;
const TRAILING_NEWLINE_NOTE: &str = "note: the value ends with a newline, which is stored as part of the secret";

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum SecretCommand {
    Put(PutArgs),
    /// List a contract's secret IDs, most recently changed first
    ///
    /// Clean rooms use these IDs to request secrets.
    ///
    ///   cgs secret list trial
    #[command(verbatim_doc_comment)]
    List {
        /// Contract ID
        contract: String,
    },
    /// Delete one of your secrets
    ///
    /// The service stops releasing the secret, even under a contract that replaces this one.
    /// The encrypted value remains in the ledger, and a hidden copy of the service could still release it.
    ///
    /// Deleting a data key also closes the results that were computed from the data, and storing the key
    /// again does not reopen them. Like `cgs data remove`, the command therefore pauses the secret, lists
    /// what would close, and asks. If nothing would close, it deletes the secret at once.
    ///
    /// If the service is unreachable or its restart is unconfirmed, the command fails. With --yes, your
    /// profile keeps the deletion and sends it again. `cgs status` shows it as pending until it is final.
    ///
    ///   cgs secret delete trial key
    #[command(verbatim_doc_comment)]
    Delete {
        /// Contract ID
        contract: String,
        /// Secret name or ID
        name: String,
        #[command(flatten)]
        options: RemovalOptions,
    },
}

/// Store a secret for a contract's clean rooms
///
/// The secret is released only to clean rooms that meet the contract's attestation policy. The service
/// never returns it to a member or user, including you, so keep a copy of any key that you will need
/// again. The host of a node without a TEE (the `virtual` platform) can read the secret. So can a group
/// of members with enough recovery shares and a copy of the ledger. `cgs service verify` lists them.
///
/// Before it sends anything, the command checks who else could obtain the secret. It refuses with exit
/// code 12 or 13 unless you have accepted each risk. The secret is released only under the current
/// policy, or one that you vote for.
///
/// The value is read from a file, standard input or a hidden prompt. It is stored exactly as given,
/// including any trailing newline.
///
/// If the secret already exists with a different value, the command stores nothing and exits with
/// code 5 unless you pass --replace. Storing the same value again is allowed.
///
/// A trusted host, which has no TEE, receives the secret only if you pass --allow-trusted-host. Its
/// operator can then read the secret. To withdraw this permission, store the secret again without the
/// flag.
///
///   cgs secret put trial password                    # prompts for the value
///   cgs secret put trial key --file key.bin --base64
///   cgs secret put trial key --file new.bin --base64 --replace
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct PutArgs {
    /// Contract ID
    contract: String,
    /// Secret name, which is prefixed with your member ID to form the secret ID
    name: String,
    /// Read the value from this file; use `-` for standard input [default: standard input]
    #[arg(long, short, value_name = "FILE")]
    file: Option<PathBuf>,
    /// Pass the value on the command line. Use this only for testing, because it is visible in shell history and
    /// process listings
    #[arg(long, value_name = "TEXT", conflicts_with = "file")]
    value: Option<SecretArgument>,
    /// Encode the value as base64 before storing it; required for binary values
    #[arg(long)]
    base64: bool,
    /// Replace the existing value. Clean rooms will no longer be able to decrypt data that needs the old value, and
    /// replacing a data key with another kind of secret closes its results
    #[arg(long)]
    replace: bool,
    /// Also release the secret to the trusted hosts in the contract's policy, where no hardware protects it
    #[arg(long)]
    allow_trusted_host: bool,
    #[command(flatten)]
    risks: AcceptArgs,
}

impl PutArgs {
    /// Whether the value will be read from a hidden prompt.
    fn is_typed(&self) -> bool {
        self.value.is_none() && self.file.is_none() && io::stdin().is_terminal()
    }
}

pub(crate) async fn run(verb: &SecretCommand, context: &Context) -> Result {
    match verb {
        SecretCommand::Put(args) => {
            context
                .online(async |session| {
                    args.risks.deposit(session, context, async |session| put(args, session, context).await).await
                })
                .await
        }
        SecretCommand::List { contract } => {
            context.online(async |session| list(contract, session, context).await).await
        }
        SecretCommand::Delete { contract, name, options } => {
            let name = own_name(name, context)?;
            let command = format!("secret delete {} {}", shell_word(contract), shell_word(name));
            let decision = RemovalDecision::new(options, command, false, context);
            let asking = async |session: &Session| {
                let versions = Versions::read(session, contract).await?;
                if decision.confirm(versions.latest(), name, name, session).await? {
                    crate::support::countersigning::destroy_salts(contract, Some(name), context);
                    delete(contract, name, session, context).await?;
                }
                Ok(())
            };
            let work = async |session: &Session| {
                context.confirm_restart(session).await?;
                delete(contract, name, session, context).await
            };
            let withdrawals = [AccessWithdrawal::secret(contract, name)];
            decision.run(asking, Box::pin(context.withdrawing(&withdrawals, work))).await
        }
    }
}

async fn put(args: &PutArgs, session: &Session, context: &Context) -> Result {
    let contract = &args.contract;
    // Check that the contract exists. The service accepts secrets for unknown contracts, but no clean room would ever
    // receive them.
    session.contract(contract).await?;
    let before = session.secrets(contract).await?;
    let is_there = session.me().is_some_and(|me| before.contains(&format!("{me}_{}", args.name)));
    if is_there && args.is_typed() {
        let name = one_line(&args.name);
        let effect =
            if args.replace { "this value will replace it" } else { "storing a different value requires --replace" };
        context.note(format!("note: you already have a secret named {name} in {contract}; {effect}"));
    }
    if args.is_typed() {
        // Refuse before the owner has typed the value.
        session.check_secret_deposit(contract).await?;
    }
    let value = value(args, context)?;
    let allowed_before = session.trusted_host_secrets(contract).await?;
    let options =
        SecretOptions::default().replace(args.replace).base64(args.base64).allow_trusted_host(args.allow_trusted_host);
    let first_stored_before = first_stored(args, session).await;
    let id = store_with(contract, &args.name, &value, options, session).await?;
    if args.allow_trusted_host {
        context.note(format!(
            "warning: no hardware protects the data on a trusted host. This secret can be read by {}",
            TrustedHosts::read(session, contract).await?.describe()
        ));
    } else if allowed_before.contains(&id) {
        context.note(format!(
            "note: the trusted hosts of {contract} can no longer receive this secret, because --allow-trusted-host \
             was omitted"
        ));
        warn_if_replaced(contract, session, context.reporter()).await?;
    }
    let was_there = before.contains(&id);
    let is_replaced = was_there && args.replace;
    if first_stored_before.is_some() && first_stored_before == first_stored(args, session).await {
        context.note("note: this secret already had the same value, or contained the same data key");
    } else if is_replaced && !(is_there && args.is_typed()) {
        context.note("note: the previous value of this secret was replaced");
    }
    let printed = with_permission(json!({ "secretId": id, "replaced": is_replaced }), args.allow_trusted_host);
    context.show(&printed, || {
        let again = if was_there && !is_replaced { " (value unchanged)" } else { "" };
        context.complete(&format!(
            "stored in {contract} as the secret {id}{again}\nclean rooms can request it by this ID if they meet the \
             attestation policy (see `cgs policy show {contract}`)"
        ))
    })?;
    guarantee::report_deposit(contract, session, context.reporter()).await;
    if let Some(note) = tasks::policies::pods::note_for_pods(session, contract, &id).await {
        context.note(format!("note: {}", one_line(&note)));
    }
    Ok(())
}

/// With `--replace`, returns the sequence number at which the secret's current value was first stored. Storing the same
/// value again keeps that number. It only selects a note, so a failure to read it does not stop the command.
async fn first_stored(args: &PutArgs, session: &Session) -> Option<u64> {
    if !args.replace {
        return None;
    }
    let mut deposits = session.deposits().await.ok()?.into_iter();
    let stored = deposits.find(|deposit| {
        deposit.state == DepositState::Stored && deposit.contract == args.contract && deposit.name == args.name
    });
    stored.map(|deposit| deposit.seqno)
}

fn with_permission(mut secret: Value, allows_trusted_host: bool) -> Value {
    if allows_trusted_host {
        files::extend(&mut secret, "", json!({ "allowTrustedHost": true }));
    }
    secret
}

/// Returns the name in one of the caller's secret IDs, without contacting the service. A name is returned unchanged.
fn own_name<'a>(given: &'a str, context: &Context) -> Result<&'a str> {
    let Some((owner, name)) = given.split_once('_').filter(|(owner, _)| crypto::is_sha256(owner)) else {
        return Ok(given);
    };
    let me = context.profiles()?.load(&context.profile()?)?.identity()?;
    Ok(if me.is_some_and(|me| me.id() == owner) { name } else { given })
}

async fn delete(contract: &str, name: &str, session: &Session, context: &Context) -> Result {
    let id = session.delete_secret(contract, name).await?;
    let contract = context.versions(session).await.map_or(contract, Versions::latest);
    context.show(&json!({ "secretId": id, "deleted": true }), || {
        format!("deleted the secret {id} from {contract}; this service has stopped releasing it to clean rooms")
    })?;
    guarantee::report_withdrawals(contract, &[AccessWithdrawal::secret(contract, name)], session, context.reporter())
        .await;
    Ok(())
}

async fn list(contract: &str, session: &Session, context: &Context) -> Result {
    let mut ids = session.secrets(contract).await?;
    if ids.is_empty() {
        note_missing_contract(contract, session, context).await?;
    }
    let dates = ChangeDates::fetch(session, ChangeKind::Secrets(contract.to_owned())).await?;
    dates.sort(&mut ids, |id| id);
    let people = session.people().await?;
    let allowed = session.trusted_host_secrets(contract).await?;
    let value: Vec<Value> = ids
        .iter()
        .map(|id| dates.with_change(&with_permission(json!({ "secretId": id }), allowed.contains(id)), id))
        .collect();
    context.show(&value, || match ids.as_slice() {
        [] => context.complete(&format!(
            "{contract} has no secrets. To store one, run: cgs secret put {contract} NAME --file FILE"
        )),
        ids => dates.format_ids("SECRET", ids, people.names()),
    })?;
    for id in &allowed {
        context.note(format!("note: trusted hosts can receive {}", one_line(id)));
    }
    Ok(())
}

fn value(args: &PutArgs, context: &Context) -> Result<Zeroizing<String>> {
    let bytes = match (&args.value, &args.file) {
        (Some(value), _) => {
            context.note(
                "warning: the value is now in your shell history and may have been visible in process listings. Use \
                 --file or standard input instead",
            );
            Zeroizing::new(value.0.as_bytes().to_vec())
        }
        (None, Some(file)) => Zeroizing::new(files::bytes(file)?),
        (None, None) if args.is_typed() => prompt_for_value(&args.name)?,
        (None, None) => Zeroizing::new(files::bytes(Path::new("-"))?),
    };
    if bytes.is_empty() {
        bail!("nothing was stored, because the value is empty");
    }
    context.note_each(double_encoding_warning(&bytes, args.base64));
    if args.base64 {
        let is_one_line = std::str::from_utf8(&bytes).is_ok_and(|text| text.lines().count() == 1);
        if is_one_line && bytes.ends_with(b"\n") {
            context.note(TRAILING_NEWLINE_NOTE);
        }
        return Ok(Zeroizing::new(STANDARD.encode(&bytes)));
    }
    let text = std::str::from_utf8(&bytes).map_err(|_| TaskError::usage(explain_invalid_text(&bytes)))?;
    if text.starts_with('\u{feff}') {
        context.note(
            "warning: the value starts with a byte order mark, which is stored as part of the secret. Some editors \
             add one automatically. If this is not intended, save the file as UTF-8 without a byte order mark and \
             store the secret again",
        );
    }
    // Point out a trailing newline in the secret, except in an age key file, where it is harmless.
    if text.ends_with('\n') && !crypto::age::is_key_file(text) {
        context.note(TRAILING_NEWLINE_NOTE);
    }
    Ok(Zeroizing::new(text.to_owned()))
}

/// Returns a warning if a value appears to be encoded twice: once by the caller, and again by the caller or by
/// `--base64`.
fn double_encoding_warning(value: &[u8], is_encoded_here: bool) -> Option<String> {
    let (form, content) = detect_and_decode(value)?;
    if is_encoded_here {
        return Some(format!(
            "warning: the value is already encoded ({form} of {} bytes), and --base64 encodes it again. A clean room \
             that decodes it will get {} characters instead of the {0} bytes. If it needs the bytes, store the value \
             again with --replace and without --base64",
            content.len(),
            value.len()
        ));
    }
    let (inner, content) = detect_and_decode(&content)?;
    Some(format!(
        "warning: the value appears to be encoded twice ({form} of {inner} of {} bytes). If the clean room decodes \
         it only once, encode it once and store it again with --replace",
        content.len()
    ))
}

/// Decodes a value that looks like a text encoding of a key or other binary data. Returns the encoding's name and the
/// decoded bytes.
fn detect_and_decode(value: &[u8]) -> Option<(&'static str, Zeroizing<Vec<u8>>)> {
    let text = std::str::from_utf8(value).ok()?.trim_end();
    let mut lines = text.lines().rev().skip(1);
    // Common tools wrap base64 at 64 or 76 characters.
    if !lines.all(|line| matches!(line.len(), 64 | 76)) {
        return None;
    }
    let text = Zeroizing::new(text.replace(['\r', '\n'], ""));
    if text.len() >= 2 * MIN_KEY_BYTES && text.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Some(("hexadecimal digits", Zeroizing::new(hex::decode(&*text).ok()?)));
    }
    let plain = text.trim_end_matches('=');
    let is_url = plain.contains(['-', '_']);
    let (form, engine) = if is_url { ("base64url", URL_SAFE_NO_PAD) } else { ("base64", STANDARD_NO_PAD) };
    let bytes = Zeroizing::new(engine.decode(plain).ok()?);
    // Some passwords also happen to be valid base64. Filter them out: they are short, rarely mix upper and lower case,
    // and rarely decode to a key's length.
    let has_both_cases =
        plain.contains(|c: char| c.is_ascii_uppercase()) && plain.contains(|c: char| c.is_ascii_lowercase());
    let is_padded = plain.len() < text.len() && text.len().is_multiple_of(4);
    let is_likely = is_padded || plain.len() >= 60 || bytes.len().is_multiple_of(8);
    (bytes.len() >= MIN_KEY_BYTES && has_both_cases && is_likely).then_some((form, bytes))
}

/// Explains why a value is not accepted as text.
fn explain_invalid_text(bytes: &[u8]) -> &'static str {
    if bytes.starts_with(b"\xff\xfe") || bytes.starts_with(b"\xfe\xff") {
        return "the value is UTF-16 text. Save the file as UTF-8 without a byte order mark, or pass --base64 if it is \
             binary";
    }
    "the value is not valid UTF-8 text. Pass --base64 to store binary data"
}

/// Reads the value from a hidden prompt.
fn prompt_for_value(name: &str) -> Result<Zeroizing<Vec<u8>>> {
    let value = Zeroizing::new(rpassword::prompt_password(format!("Value for {name} (input is hidden): "))?);
    Ok(Zeroizing::new(value.as_bytes().to_vec()))
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::args::Cli;

    #[test]
    fn double_encoded_values_are_detected() {
        let key: Vec<u8> = (0..32).map(|at| 255 - at * 3).collect();
        let url = URL_SAFE_NO_PAD.encode(&key);
        let long = STANDARD.encode([&key[..30]; 5].concat());
        let wrapped = format!("{}\n{}\n{}\n", &long[..76], &long[76..152], &long[152..]);
        for (text, form) in [
            (STANDARD.encode(&key), "(base64 of 32 bytes)"),
            (format!("{}\n", STANDARD.encode(&key)), "instead of the 32 bytes"),
            (STANDARD.encode(&key[..16]), "(base64 of 16 bytes)"),
            (url.clone(), "(base64url of 32 bytes)"),
            (hex::encode(&key) + "\n", "(hexadecimal digits of 32 bytes)"),
            (hex::encode_upper(&key[..16]), "(hexadecimal digits of 16 bytes)"),
            (wrapped, "(base64 of 150 bytes)"),
        ] {
            let said = double_encoding_warning(text.as_bytes(), true).unwrap_or_default();
            assert!(said.contains(form) && !said.contains(&text), "{text}: {said}");
            // A key that is encoded only once gets no warning, since the application may expect that encoding.
            assert_eq!(double_encoding_warning(text.as_bytes(), false), None, "{text}");
            let twice = double_encoding_warning(STANDARD.encode(&text).as_bytes(), false).unwrap_or_default();
            assert!(twice.contains("appears to be encoded twice"), "{text}: {twice}");
        }
        for plain in
            ["hunter2", "CorrectHorseBatteryStaple24", "correct horse battery staple", "a\nb\n", "", "{\"a\": 1}"]
        {
            assert_eq!(double_encoding_warning(plain.as_bytes(), true), None, "{plain}");
        }
        assert_eq!(double_encoding_warning(&key, true), None);
    }

    #[test]
    fn secret_arguments_are_omitted_from_debug_output() {
        let cli = Cli::try_parse_from(["cgs", "secret", "put", "trial", "key", "--value", "hunter2"]).unwrap();
        assert!(!format!("{cli:?}").contains("hunter2"));
    }
}
