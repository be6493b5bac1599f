//! `cgs software`: manages the software versions that clean rooms run, and the transparency ledgers that vouch for
//! them.

use std::path::{Path, PathBuf};

use ::attestation::{EvidenceKind, did, statement::LedgerKey};
use client::{Action, SoftwareRelease, SoftwareStatus, Withdrawal};
use protocol::{JsonFields as _, without_nulls};
use serde_json::{Value, json};
use tasks::{
    agreement::versions::Versions,
    error::{Result, TaskError, argument, bail, usage},
    files,
};

use crate::{
    commands::statement,
    context::{Context, Session},
    output::{Table, date, one_line, short},
    support::voting::{self, ProposeOptions},
};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum SoftwareCommand {
    Keygen(statement::KeygenArgs),
    Sign(statement::SignArgs),
    Register(statement::RegisterArgs),
    #[command(flatten)]
    Trust(TrustCommand),
}

/// Subcommands with which members decide which software to trust.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum TrustCommand {
    /// List the signed software versions that a contract's clean rooms have run, newest first
    ///
    /// Applies to attestation policies that allow software by publisher (`cgs policy propose --statement`).
    /// Also shows which versions have been withdrawn, and whether new versions require a vote.
    ///
    ///   cgs software list trial
    #[command(verbatim_doc_comment)]
    List {
        /// ID of an accepted contract
        contract: String,
    },
    /// Withdraw a software version, so that clean rooms running it lose access
    ///
    /// Any party can do this alone. If the contract lists no parties, any voting member can do it. The
    /// withdrawal takes effect immediately and applies to keys, tokens, secrets and events. If you withdraw
    /// a version by its digest, the software is blocked no matter which part of the attestation policy
    /// allows it. Clean rooms keep what they have already received, and issued tokens remain valid until
    /// they expire.
    ///
    ///   cgs software withdraw trial --version 7
    ///   cgs software withdraw trial --version 7 --and-earlier
    ///   cgs software withdraw trial \
    ///       --digest 2c7b0a1d3f5e4c6b8a9d0e1f2a3b4c5d6e7f8091a2b3c4d5e6f708192a3b4c5d
    #[command(verbatim_doc_comment)]
    Withdraw(WithdrawArgs),
    /// Propose restoring a withdrawn software version
    ///
    /// All parties must vote in favour.
    ///
    ///   cgs software restore trial --version 7 --vote
    #[command(verbatim_doc_comment)]
    Restore(RestoreArgs),
    /// Require a vote before new software versions can run
    ///
    /// Any party can do this alone, and it takes effect immediately. Versions that the contract's clean
    /// rooms have already run are unaffected. Newer versions are denied access until all parties vote to
    /// admit them.
    ///
    ///   cgs software hold trial
    #[command(verbatim_doc_comment)]
    Hold {
        /// ID of an accepted contract
        contract: String,
    },
    /// Propose allowing new software versions again after `cgs software hold`
    ///
    ///   cgs software admit trial --vote
    #[command(verbatim_doc_comment)]
    Admit {
        /// Contract ID
        contract: String,
        #[command(flatten)]
        proposing: ProposeOptions,
    },
    /// List the trusted transparency ledgers
    ///
    ///   cgs software ledgers
    #[command(verbatim_doc_comment)]
    Ledgers,
    /// Propose trusting a transparency ledger or replacing its keys
    ///
    /// A receipt from the ledger proves that a publisher has registered a software version. Receipts are
    /// verified offline with these keys, so the ledger is never contacted. When the ledger rotates its key,
    /// propose the new key with --keep, so that both keys are trusted. Later, propose the new key without
    /// --keep to remove the old key.
    ///
    ///   cgs software trust ledger.example --keys scitt-keys.cbor --vote
    ///   cgs software trust ledger.example --keys new.cbor --keep --vote
    #[command(verbatim_doc_comment)]
    Trust(TrustArgs),
    /// Propose removing a trusted transparency ledger
    ///
    /// Clean rooms that depend on its receipts will lose access.
    ///
    ///   cgs software distrust ledger.example --vote
    #[command(verbatim_doc_comment)]
    Distrust {
        /// Ledger name
        name: String,
        #[command(flatten)]
        proposing: ProposeOptions,
    },
}

/// Selects a release.
#[derive(Debug, Clone, clap::Args)]
#[group(required = true, multiple = true)]
struct SoftwareVersionArgs {
    /// Security version number, as shown by `cgs software list`
    #[arg(long, value_name = "SVN")]
    version: Option<u64>,
    /// Digest that identifies the software in a clean room's evidence, such as the host data claim
    #[arg(long, value_name = "HEX")]
    digest: Option<String>,
}

/// Arguments of `cgs software withdraw`.
#[derive(Debug, Clone, clap::Args)]
pub(crate) struct WithdrawArgs {
    /// ID of an accepted contract
    contract: String,
    #[command(flatten)]
    which: SoftwareVersionArgs,
    /// Product line; required if the contract uses several, or if none of its clean rooms has run this software
    #[arg(long, requires = "version")]
    feed: Option<String>,
    /// Publisher's did:x509 identifier; required if none of the contract's clean rooms has run this software
    #[arg(long, value_name = "DID", requires = "feed")]
    issuer: Option<String>,
    /// Also withdraw all earlier versions
    #[arg(long, requires = "version")]
    and_earlier: bool,
}

/// Arguments of `cgs software restore`.
#[derive(Debug, clap::Args)]
pub(crate) struct RestoreArgs {
    /// Contract ID
    contract: String,
    #[command(flatten)]
    which: SoftwareVersionArgs,
    #[command(flatten)]
    proposing: ProposeOptions,
}

/// Arguments of `cgs software trust`.
#[derive(Debug, clap::Args)]
pub(crate) struct TrustArgs {
    /// Ledger name, which must match the issuer in its receipts
    name: String,
    /// File that contains the ledger's keys: its /.well-known/scitt-keys response, a JSON Web Key Set, certificates or
    /// PEM keys
    #[arg(long, value_name = "FILE")]
    keys: PathBuf,
    /// Keep the currently trusted keys as well, for use during key rotation
    #[arg(long)]
    keep: bool,
    #[command(flatten)]
    proposing: ProposeOptions,
}

/// Parses `NAME=FILE`: a transparency ledger's name and the file containing its keys.
pub(crate) fn parse_ledger_argument(text: &str) -> Result<(String, PathBuf), String> {
    match text.split_once('=') {
        Some((name, file)) if !name.is_empty() && !file.is_empty() => Ok((name.to_owned(), file.into())),
        _ => Err("expected NAME=FILE, for example ledger.example=keys.cbor".into()),
    }
}

pub(crate) fn read_keys(file: &Path) -> Result<Vec<LedgerKey>> {
    LedgerKey::read_all(&files::bytes(file)?).map_err(|why| usage!("{}: {why}", file.display()))
}

pub(crate) async fn run(verb: &SoftwareCommand, context: &Context) -> Result {
    match verb {
        SoftwareCommand::Keygen(args) => statement::keygen(args, context),
        SoftwareCommand::Sign(args) => statement::sign(args, context),
        SoftwareCommand::Register(args) => {
            context.online(async |session| statement::register(args, session, context).await).await
        }
        SoftwareCommand::Trust(verb) => run_trust(verb, context).await,
    }
}

async fn run_trust(verb: &TrustCommand, context: &Context) -> Result {
    context
        .online(async |session| {
            let alone = ProposeOptions::default();
            let (name, arguments, proposing) = match verb {
                TrustCommand::List { contract } => return list(contract, session, context).await,
                TrustCommand::Restore(args) => return restore(args, session, context).await,
                TrustCommand::Ledgers => return ledgers(session, context).await,
                TrustCommand::Withdraw(args) => {
                    let versions = Versions::read(session, &args.contract).await?;
                    let args = WithdrawArgs { contract: versions.latest().to_owned(), ..args.clone() };
                    ("withdraw_software", withdrawal_arguments(&args, session, context).await?, alone)
                }
                TrustCommand::Hold { contract } => {
                    let versions = Versions::read(session, contract).await?;
                    ("hold_software", json!({ "contractId": versions.latest() }), alone)
                }
                TrustCommand::Admit { contract, proposing } => {
                    ("admit_software", json!({ "contractId": contract }), *proposing)
                }
                TrustCommand::Trust(args) => {
                    ("set_transparency_ledger", trust_arguments(args, session).await?, args.proposing)
                }
                TrustCommand::Distrust { name, proposing } => {
                    ("remove_transparency_ledger", json!({ "name": name }), *proposing)
                }
            };
            voting::propose(session, context, &[Action::new(name, arguments)], proposing).await
        })
        .await
}

async fn list(contract: &str, session: &Session, context: &Context) -> Result {
    let status = session.software(contract).await?;
    // The service omits empty fields, which the command's output always has.
    let mut shown = json!(status);
    for (at, release) in status.releases.iter().enumerate() {
        let fields = json!({ "since": release.since.unwrap_or_default(), "withdrawn": release.withdrawn });
        files::extend(&mut shown, &format!("/value/{at}"), fields);
    }
    context.show(&shown, || context.complete(&text(contract, &status)))
}

fn text(contract: &str, status: &SoftwareStatus) -> String {
    let rows = status.releases.iter().map(|release| {
        let state = if release.withdrawn { " (withdrawn)" } else { "" };
        [
            date(release.since.unwrap_or_default()),
            release.feed.clone(),
            format!("{}{state}", release.svn),
            short(&release.digest).to_owned(),
            release.issuer.clone(),
        ]
    });
    let none = format!("no clean room has run signed software under {contract}");
    let mut text = Table::list(["SINCE", "SOFTWARE", "VERSION", "DIGEST", "PUBLISHER"], rows, &none) + "\n";
    for one in &status.withdrawn {
        text += &format!(
            "withdrawn: {}. For details, run: cgs proposal show {}\n",
            describe_withdrawal(one),
            short(&one.proposal_id)
        );
    }
    text + &match &status.held_by {
        Some(proposal) => format!(
            "new versions require a vote. For details, run: cgs proposal show {}\nto admit them, run: cgs software \
             admit {contract}\n",
            short(proposal)
        ),
        None => format!("to require a vote on new versions, run: cgs software hold {contract}\n"),
    }
}

fn describe_withdrawal(one: &Withdrawal) -> String {
    let earlier = if one.and_earlier == Some(true) { " and earlier" } else { "" };
    let named = match (&one.feed, one.svn) {
        (Some(feed), Some(svn)) => {
            let digest = one.digest.as_deref().map(|digest| format!(" ({})", short(digest)));
            format!("version {svn}{earlier} of {feed}{}", digest.unwrap_or_default())
        }
        _ => format!("software {}", one.digest.as_deref().unwrap_or_default()),
    };
    one_line(&named).into_owned()
}

impl SoftwareVersionArgs {
    fn digest(&self) -> Result<Option<String>> {
        let Some(text) = &self.digest else { return Ok(None) };
        match tasks::policies::lint::digest(text).filter(|digest| (32..=64).contains(&digest.len())) {
            Some(digest) => Ok(Some(hex::encode(digest))),
            None => {
                Err(argument!("invalid --digest {text:?}: expected a hexadecimal digest, such as 64-digit host data"))
            }
        }
    }
}

/// Returns the action arguments that identify the software version to withdraw.
async fn withdrawal_arguments(args: &WithdrawArgs, session: &Session, context: &Context) -> Result<Value> {
    let mut digest = args.which.digest()?;
    let mut line = None;
    if let Some(version) = args.which.version {
        let status = session.software(&args.contract).await?;
        let (issuer, feed, known) = resolve_version(args, version, &status)?;
        digest = digest.or(known);
        check_digests(args, version, digest.is_some(), session, context).await?;
        line = Some((issuer, feed));
    }
    let (issuer, feed) = line.unzip();
    Ok(without_nulls(json!({
        "contractId": args.contract,
        "issuer": issuer,
        "feed": feed,
        "svn": args.which.version,
        "andEarlier": args.and_earlier.then_some(true),
        "digest": digest,
    })))
}

/// Rejects a withdrawal by version number alone if the attestation policy admits software by digest, because clean
/// rooms need not report their version under such a policy.
async fn check_digests(
    args: &WithdrawArgs,
    version: u64,
    has_digest: bool,
    session: &Session,
    context: &Context,
) -> Result {
    if has_digest && !args.and_earlier {
        return Ok(());
    }
    let policy = session.policy(&args.contract).await?.claims;
    let names_digest = |kind: &EvidenceKind| {
        let is_by_maker = kind.release_claim("issuer").is_some_and(|claim| policy.contains_key(&claim));
        !is_by_maker && policy.keys().any(|claim| kind.identifies_software(claim))
    };
    if !EvidenceKind::of_policies().any(names_digest) {
        return Ok(());
    }
    if !has_digest {
        bail!(
            "the policy for {} identifies software by digest, and no clean room has reported the digest of version \
             {version}. Specify it with --digest",
            args.contract
        );
    }
    context.note(
        "warning: the policy identifies software by digest, so earlier versions that are not shown by `cgs software \
         list` remain allowed. Withdraw each of them with --digest",
    );
    Ok(())
}

/// Returns the publisher and product line of a software version, plus its digest if the contract's clean rooms have run
/// that version.
fn resolve_version(
    args: &WithdrawArgs,
    version: u64,
    status: &SoftwareStatus,
) -> Result<(String, String, Option<String>)> {
    let wanted = args.issuer.as_deref().map(did::canonical);
    let is_wanted = |release: &&SoftwareRelease| {
        args.feed.as_ref().is_none_or(|feed| *feed == release.feed)
            && wanted.as_ref().is_none_or(|issuer| *issuer == release.issuer)
    };
    let lines: Vec<&SoftwareRelease> = status.releases.iter().filter(is_wanted).collect();
    let same = lines.iter().find(|release| release.svn == version);
    let digest = same.map(|release| release.digest.clone());
    if let (Some(issuer), Some(feed)) = (&wanted, &args.feed) {
        return Ok((issuer.clone(), feed.clone(), digest));
    }
    let Some(first) = lines.first() else {
        bail!(
            "no clean room has run this software under the contract. Specify its publisher with --issuer and its \
             product line with --feed"
        );
    };
    if let Some(other) = lines.iter().find(|release| (&release.issuer, &release.feed) != (&first.issuer, &first.feed)) {
        return Err(TaskError::usage(one_line(&format!(
            "the contract's clean rooms run both {} and {}. Select a product line with --feed, and its publisher \
             with --issuer",
            first.feed, other.feed
        ))));
    }
    Ok((first.issuer.clone(), first.feed.clone(), digest))
}

async fn restore(args: &RestoreArgs, session: &Session, context: &Context) -> Result {
    let digest = args.which.digest()?;
    let is_meant = |withdrawal: &&Withdrawal| {
        args.which.version.is_none_or(|version| withdrawal.svn == Some(version))
            && digest.as_ref().is_none_or(|digest| withdrawal.digest.as_ref() == Some(digest))
    };
    let status = session.software(&args.contract).await?;
    let meant: Vec<&Withdrawal> = status.withdrawn.iter().filter(is_meant).collect();
    if meant.is_empty() {
        let list = context.command(&format!("software list {}", args.contract));
        bail!(
            "no matching version has been withdrawn from {}. To see the withdrawn versions, run: {list}",
            args.contract
        );
    }
    let action = |withdrawal: &Withdrawal| {
        let mut release = json!(withdrawal);
        if let Some(release) = release.as_object_mut() {
            release.remove("proposalId");
        }
        files::extend(&mut release, "", json!({ "contractId": args.contract }));
        Action::new("restore_software", release)
    };
    let actions: Vec<Action> = meant.into_iter().map(action).collect();
    voting::propose(session, context, &actions, args.proposing).await
}

async fn ledgers(session: &Session, context: &Context) -> Result {
    let ledgers = session.trusted_ledgers().await?;
    context.show(&ledgers, || {
        let keys = ledgers.iter().flat_map(|ledger| ledger.keys.iter().map(move |key| (&ledger.name, key)));
        let rows = keys.map(|(name, key)| {
            let id = key.text("kid").unwrap_or_default();
            [name.clone(), id.to_owned()]
        });
        let none = "no ledgers are trusted\nnext: cgs software trust NAME --keys FILE";
        Table::list(["LEDGER", "KEY"], rows, none)
    })
}

/// Rejects trusting this service's own keys under a different ledger name. The service's receipts carry its configured
/// issuer name, so none of them would be accepted.
async fn check_name(name: &str, keys: &[Value], session: &Session) -> Result {
    let connection = session.connection();
    let read = async |path: &str| connection.get(path).await.ok()?.json::<Value>("the response").ok();
    let own = read("/app/jwks").await.unwrap_or_default();
    let configuration = read("/app/.well-known/transparency-configuration").await.unwrap_or_default();
    let number = |key: &Value| key.get("x").or(key.get("n")).cloned();
    let own = own.list("keys").iter();
    let own: Vec<Value> = own.filter_map(number).collect();
    let is_own = keys.iter().filter_map(number).any(|key| own.contains(&key));
    match configuration.text("issuer") {
        Some(issuer) if is_own && issuer != name => Err(usage!(
            "these keys belong to this service, whose receipts use the issuer {issuer:?}. Use that as the ledger name"
        )),
        _ => Ok(()),
    }
}

async fn trust_arguments(args: &TrustArgs, session: &Session) -> Result<Value> {
    let mut keys: Vec<Value> = read_keys(&args.keys)?.iter().map(LedgerKey::to_jwk).collect();
    if args.keep {
        let known = session.trusted_ledgers().await?;
        let known = known.into_iter().filter(|trusted_ledger| trusted_ledger.name == args.name);
        let known = known.flat_map(|trusted_ledger| trusted_ledger.keys).map(Value::from);
        let earlier: Vec<Value> = known.filter(|key| !keys.contains(key)).collect();
        keys.extend(earlier);
    }
    check_name(&args.name, &keys, session).await?;
    Ok(json!({ "name": args.name, "keys": keys }))
}
