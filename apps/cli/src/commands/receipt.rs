//! `cgs receipt`: fetches and verifies receipts.

pub(crate) mod job_statement;

use std::{
    fs::File,
    io::{self, IsTerminal as _, Read, Write as _},
    path::{Path, PathBuf},
};

use client::{
    ClientError, ContractState, TxId,
    receipts::{Content, Fact, Proven, ProvenStatement, VerifyError, fetch},
};
use crypto::{Certificate, shell_path};
use ledger::receipt::ReceiptError;
use serde_json::json;
use tasks::{
    error::{Result, TaskError, argument, bail, usage},
    files,
    jobs::statement::{StatementError, VerifiedStatement, is_statement},
    members::key_files,
};

use crate::{
    commands::statement,
    context::{Context, Session},
    output::{Table, one_line},
};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum ReceiptCommand {
    Get(GetArgs),
    Verify(VerifyArgs),
}

/// Fetch and verify the receipt for a transaction
///
/// If you are a member, the receipt file also includes the transaction's public writes, such as the
/// text of an accepted contract and its votes. The writes are omitted if the transaction also wrote
/// secrets.
///
///   cgs receipt get trial --file receipt.json                 # for the contract named trial
///   cgs receipt get 2.41 --file receipt.json
///   cgs receipt get 2.41 --format cose --file receipt.cose    # for other tools
///
/// COSE receipts follow RFC 9942 with the CCF profile. To verify one with another tool, extract the
/// service's public key:
///
///   openssl x509 -in service_cert.pem -pubkey -noout > service_key.pem
///
/// Use --format statement to prove a decision to someone who does not have cgs. The service signs a
/// statement that the members accepted the proposal or contract, and attaches a receipt that SCITT
/// tools can verify.
///
///   cgs receipt get trial --format statement --file trial.cose
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct GetArgs {
    /// A transaction ID (VIEW.SEQNO), or a contract ID to select the contract's current version. With --format
    /// statement, you can also use a proposal ID
    #[arg(value_name = "TRANSACTION")]
    transaction: String,
    /// The file to write the receipt to [default: standard output]
    #[arg(long, short, value_name = "FILE")]
    file: Option<PathBuf>,
    /// The receipt format
    #[arg(long, value_enum, default_value_t = Form::Json)]
    format: Form,
}

/// Formats of a receipt.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum Form {
    /// JSON, as returned by CCF nodes
    Json,
    /// A binary COSE receipt
    Cose,
    /// A binary SCITT statement signed by the service, including its receipt
    Statement,
}

/// Verify a receipt offline and show the transaction that it proves
///
/// Only the service certificate is required. This command verifies the leaf, the Merkle path to the
/// signed root, the node's signature, and the service's endorsement of the node. Certificate validity
/// dates are ignored, because a ledger outlives its certificates. If the file includes the
/// transaction's writes, they are checked against the receipt and displayed.
///
///   cgs receipt verify receipt.json --service-cert service_cert.pem
///   cgs receipt verify receipt.cose --service-cert service_cert.pem
///   cgs receipt verify trial.cose --service-cert service_cert.pem     # a transparent statement
///
/// For a statement about a job's output, see `cgs result verify --help`.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct VerifyArgs {
    /// The receipt, transparent statement or job statement, in any supported format
    file: PathBuf,
    /// The service certificate (PEM) [default: the certificate in your profile]
    #[arg(long, value_name = "PEM")]
    service_cert: Option<PathBuf>,
    #[command(flatten)]
    compared: job_statement::ComparedFiles,
}

pub(crate) async fn run(verb: &ReceiptCommand, context: &Context) -> Result {
    match verb {
        ReceiptCommand::Get(args) => context.online(async |session| get(args, session, context).await).await,
        ReceiptCommand::Verify(args) => verify_file(args, context),
    }
}

async fn get(args: &GetArgs, session: &Session, context: &Context) -> Result {
    if args.format == Form::Statement {
        let proposal = resolve_proposal(&args.transaction, session).await?;
        let statement = session.decision_statement(&proposal).await?;
        return statement::save(args.file.as_deref(), &statement, session, context);
    }
    let transaction = resolve_transaction(&args.transaction, session).await?;
    let proof = fetch(session, transaction).await?;
    if args.format == Form::Cose && proof.receipt.leaf_components.is_none() {
        bail!(
            "{transaction} is a signature transaction, which has no COSE receipt. Request the preceding transaction \
             instead"
        );
    }
    let missing = proof.missing.clone();
    if let Some(why) = &missing {
        context.note(format!("note: the receipt does not include the transaction's writes: {why}"));
    }
    let cose = match args.format {
        Form::Json | Form::Statement => None,
        Form::Cose => Some(proof.to_cose(&session.cose_receipt(transaction).await?)?),
    };
    let Some(file) = &args.file else {
        return match cose {
            None => Ok(context.output.json(&proof.to_json())?),
            Some(_) if io::stdout().is_terminal() => {
                Err(usage!("cannot print a binary COSE receipt to the terminal. Pass --file FILE"))
            }
            Some(bytes) => Ok(io::stdout().write_all(&bytes)?),
        };
    };
    match cose {
        None => files::save_receipt(file, &proof)?,
        Some(bytes) => files::save_bytes(file, &bytes)?,
    }
    let value = json!({ "transactionId": transaction.to_string(), "file": file, "content": missing.is_none() });
    context.show(&value, || {
        format!(
            "verified the receipt for {transaction} and saved it to {}\nto verify it again: {}\nIf you have no \
             profile, pass the service certificate with --service-cert.",
            file.display(),
            context.command(&format!("receipt verify {}", shell_path(file)))
        )
    })
}

/// Parses `named` as a transaction ID or, if it is a contract ID, returns the transaction of the contract's current
/// version.
async fn resolve_transaction(named: &str, session: &Session) -> Result<TxId> {
    if let Ok(id) = named.parse() {
        return Ok(id);
    }
    let version = match session.contract(named).await {
        Ok(contract) => contract.version,
        Err(ClientError::Refused { status: 404, .. } | ClientError::Name { .. }) => {
            bail!("{named:?} is neither a transaction ID (VIEW.SEQNO) nor a contract ID. See `cgs contract list`");
        }
        Err(other) => return Err(other.into()),
    };
    version.parse().map_err(|_| usage!("version {version:?} of {named} is not a transaction ID"))
}

/// Minimum length of a proposal ID prefix, which matches the abbreviated IDs that cgs prints.
const MIN_PROPOSAL_ID_PREFIX: usize = 12;

/// Resolves `named` to a proposal ID. It can be a transaction in which a proposal was decided, a contract whose current
/// version was accepted, or a full or abbreviated proposal ID.
async fn resolve_proposal(named: &str, session: &Session) -> Result<String> {
    if let Ok(transaction) = named.parse::<TxId>() {
        let entries = session.transaction_log(transaction).await?;
        let decided = entries.into_iter().find(|entry| entry.kind == "decision");
        let none = || usage!("no proposal was decided in transaction {transaction}. See `cgs log`");
        return decided.and_then(|entry| entry.proposal).ok_or_else(none);
    }
    match session.contract(named).await {
        Ok(contract) if contract.state == ContractState::Accepted && !contract.proposal_id.is_empty() => {
            return Ok(contract.proposal_id);
        }
        Ok(_) | Err(ClientError::Refused { status: 404, .. } | ClientError::Name { .. }) => {}
        Err(other) => return Err(other.into()),
    }
    let id = named.to_ascii_lowercase();
    let proposals = session.proposals().await?;
    let mut matching = proposals.into_iter().filter(|proposal| proposal.id.starts_with(&id));
    let found = matching.next().filter(|_| id.len() >= MIN_PROPOSAL_ID_PREFIX);
    found.map(|proposal| proposal.id).ok_or_else(|| {
        usage!(
            "{named:?} is neither an accepted contract nor a proposal ID. See `cgs contract list` and `cgs proposal \
             list`"
        )
    })
}

pub(crate) fn verify_file(args: &VerifyArgs, context: &Context) -> Result {
    let service = match &args.service_cert {
        Some(file) => key_files::read_service_certificate(file)?,
        None => profile_service_certificate(context)?,
    };
    let whose = args
        .service_cert
        .as_ref()
        .map_or_else(|| "the certificate in your profile".into(), |file| file.display().to_string());
    let path = &args.file;
    let file = read(path)?;
    if is_statement(&file) {
        let statement = verify_job_statement(&file, path, &service, &whose)?;
        return job_statement::compare_and_print(&statement, &args.compared, &service, context);
    }
    let proven = client::receipts::verify(file, &service).map_err(|why| explain(why, path, &whose))?;
    if !args.compared.is_empty() {
        return Err(argument!(
            "--output-file and --script require a statement from `cgs job statement`, but {} is a receipt",
            path.display()
        ));
    }
    print(&proven, &service, context)
}

fn profile_service_certificate(context: &Context) -> Result<Certificate> {
    let missing = |why: TaskError| usage!("pass the service certificate with --service-cert ({why})");
    let profile = context.profile().map_err(missing)?;
    Ok(context.profiles()?.load(&profile)?.service()?)
}

fn print(proven: &Proven, service: &Certificate, context: &Context) -> Result {
    let key = service.public_key().map(|key| key.id()).ok();
    let key = key.as_ref();
    let service = service.id();
    let claims = proven.claims_digest.map(hex::encode);
    let value = json!({
        "verified": true,
        "transactionId": proven.tx_id.map(|tx_id| tx_id.to_string()),
        "root": hex::encode(proven.root),
        "claimsDigest": claims,
        "nodeId": proven.node_id,
        "service": service,
        "content": proven.content.as_ref().map(Content::value),
        "statement": proven.statement.as_ref().map(ProvenStatement::value),
    });
    context.show(&value, || {
        let tx_id = proven.tx_id.map_or_else(|| "a signature transaction".into(), |tx_id| tx_id.to_string());
        let mut table = Table::pairs();
        table.pair("verified", "the transaction is in this service's ledger");
        table.pair("transaction", &tx_id);
        table.pair("signed root", hex::encode(proven.root));
        table.pair("claims", claims.as_deref().unwrap_or("none"));
        if let Some(node) = &proven.node_id {
            table.pair("node", node);
        }
        table.pair("service", &service);
        if let Some(statement) = &proven.statement {
            let who = if statement.is_decision {
                "the service, confirming a decision by its members"
            } else {
                "its issuer. The receipt proves that the statement was registered, not that it is true"
            };
            if key != Some(&statement.signed_by) {
                table.pair(
                    "signed by",
                    format!("a previous identity of this service (key {})", one_line(&statement.signed_by)),
                );
            }
            table.pair("registered", tasks::format_minute(statement.registered_at));
            table.pair("stated by", who);
            describe(&statement.facts(), &mut table);
            return table.to_string();
        }
        match (&proven.content, proven.tx_id) {
            (Some(content), _) => describe(&content.facts(), &mut table),
            (None, None) => table.pair("content", "none (this transaction only signs the preceding ones)"),
            (None, Some(_)) => table.pair(
                "content",
                format!(
                    "NOT included. This file proves that transaction {tx_id} exists, but not what it wrote.\nA \
                     member can fetch a receipt with the content: cgs receipt get {tx_id} --file receipt.json"
                ),
            ),
        }
        table.to_string()
    })
}

/// Adds rows describing a transaction's or statement's content to `table`.
fn describe(facts: &[Fact], table: &mut Table) {
    for fact in facts {
        let more = fact.cut.map(|length| format!("… ({length} bytes in total; use --output json to see everything)"));
        table.pair(fact.name, format!("{}{}", fact.text, more.unwrap_or_default()));
    }
}

// Reading and verifying receipt files.

/// Maximum size of a receipt file. The client accepts ledger entries of up to 16 MB, and a file contains the entry
/// twice.
const MAX_FILE_BYTES: u64 = 64 << 20;

fn verify_job_statement(file: &[u8], path: &Path, service: &Certificate, whose: &str) -> Result<VerifiedStatement> {
    tasks::jobs::statement::verify(file, service).map_err(|why| match why {
        StatementError::Receipt(why) => explain(why, path, whose),
        StatementError::UnknownFormat(_) => usage!("{}: {why}", path.display()),
        other => TaskError::Receipt { path: path.to_path_buf(), source: ReceiptError::Content(other.to_string()) },
    })
}

/// Explains why the receipt in `path` failed verification. `whose` describes the certificate's source.
fn explain(why: VerifyError, path: &Path, whose: &str) -> TaskError {
    match why {
        VerifyError::Receipt(source) if source.is_of_other_service() => TaskError::OtherService(format!(
            "{}: the receipt is internally consistent, but its signer does not match {whose}. Either the receipt is \
             from a different service, or the certificate belongs to a member or is from before or after a recovery. \
             For a receipt fetched after a recovery, use the current service certificate; the previous one works only \
             with the JSON format ({source})",
            path.display()
        )),
        VerifyError::Certificate(owner) => {
            argument!("{whose} belongs to {owner}, not to the service, so {} was not checked", path.display())
        }
        VerifyError::Receipt(source) => TaskError::Receipt { path: path.to_path_buf(), source },
        VerifyError::Other(_) if key_files::read_service_certificate(path).is_ok() => {
            usage!("{} is a certificate, not a receipt. Pass it with --service-cert", path.display())
        }
        VerifyError::Other(why) => usage!("{} is not a receipt: {why}", path.display()),
        other => usage!("{}: {other}", path.display()),
    }
}

fn read(path: &Path) -> Result<Vec<u8>> {
    let too_long = || usage!("{} is larger than {MAX_FILE_BYTES} bytes", path.display());
    let read = if path == Path::new("-") {
        read_at_most(io::stdin().lock())
    } else {
        let file = File::open(path).map_err(TaskError::file(path))?;
        if path.is_dir() {
            let why = "is a directory, not a receipt file. To verify a ledger, run `cgs ledger verify`";
            bail!("{} {why}", path.display());
        }
        if file.metadata().is_ok_and(|metadata| metadata.len() > MAX_FILE_BYTES) {
            return Err(too_long());
        }
        read_at_most(file)
    };
    read.map_err(TaskError::file(path))?.ok_or_else(too_long)
}

/// Reads all of `input`, or returns `None` if it is longer than [`MAX_FILE_BYTES`] bytes.
fn read_at_most(input: impl Read) -> io::Result<Option<Vec<u8>>> {
    // Allocate up front, because a growing vector could use up to three times the memory. Unused capacity costs no
    // physical memory.
    let mut bytes = Vec::with_capacity(usize::try_from(MAX_FILE_BYTES + 1).unwrap_or_default());
    let length = input.take(MAX_FILE_BYTES + 1).read_to_end(&mut bytes)?;
    Ok((length as u64 <= MAX_FILE_BYTES).then_some(bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_is_read_up_to_limit_without_reallocation() {
        let whole = read_at_most(io::repeat(0).take(MAX_FILE_BYTES)).unwrap().unwrap();
        assert_eq!((whole.len() as u64, whole.capacity() as u64), (MAX_FILE_BYTES, MAX_FILE_BYTES + 1));
        assert_eq!(read_at_most(io::repeat(0)).unwrap(), None);
        let place = tempfile::tempdir().unwrap();
        let large = place.path().join("large");
        File::create(&large).unwrap().set_len(MAX_FILE_BYTES + 1).unwrap();
        assert!(read(&large).unwrap_err().to_string().ends_with("is larger than 67108864 bytes"));
    }
}
