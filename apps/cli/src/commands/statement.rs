//! `cgs statement`: signed statements about software, which the service registers in its role as a transparency ledger.

use std::{
    io::{self, IsTerminal as _, Write as _},
    path::{Path, PathBuf},
};

use attestation::{Check, did, statement::MAX_VERSION};
use clap::builder::NonEmptyStringValueParser;
use client::{
    ClientError, KeyReference, StatementEntry, TxId,
    receipts::{self, Proven, VerifyError},
};
use crypto::{
    Certificate, Curve, KeyFile, SigningKey,
    cose::{Sign1, StatementHeader, digest_algorithm},
    issue::{self, Period},
    random_bytes, sha256_of, shell_path,
};
use serde_json::json;
use tasks::{
    error::{Result, TaskError, argument, bail, usage},
    files,
    members::{
        key_files::{self, write_new},
        new_keys::check_name,
    },
    new_file::make_directory,
};

use crate::{
    context::{Context, Session},
    output::{Table, one_line},
    passphrase,
    support::{
        history::{Entry, ListPrinter},
        sidecar::sidecar_error,
    },
};

/// Validity of a publisher's CA certificate in days. The period is long because the publisher's statements identify it
/// by this certificate.
const AUTHORITY_DAYS: i64 = 3650;

const SECONDS_PER_DAY: i64 = 86_400;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum StatementCommand {
    List(ListArgs),
    Get(GetArgs),
}

/// Generate a publisher's key and certificates for signing software
///
/// Attestation policies identify the publisher by NAME and its certificate authority, NAME_ca_cert.pem.
/// Keep the authority's key, NAME_ca_privk.pem, in a safe place. When NAME_cert.pem expires, move it
/// and NAME_privk.pem elsewhere, then run the command again to renew them for the same publisher.
///
///   cgs software keygen helio-releases --dir keys
///
/// Use --passphrase to encrypt both private keys. The command prompts for the passphrase, or reads it
/// from the file specified by CGS_PASSPHRASE_FILE.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct KeygenArgs {
    /// Publisher name, used in the file names and certificates
    name: String,
    /// Output directory
    #[arg(long, default_value = ".")]
    dir: PathBuf,
    /// Number of days for which the signing certificate is valid
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(i64).range(1..=AUTHORITY_DAYS))]
    days: i64,
    /// Encrypt the private keys with a passphrase
    #[arg(long)]
    passphrase: bool,
}

/// Sign a statement that identifies a software version
///
/// The statement links a digest to a product line (--subject) and a version number (--svn). Version
/// numbers must always increase, so that policies can require a minimum version.
///
///   cgs software sign model.tar --subject helio/model --svn 7 \
///       --key helio-releases_privk.pem --cert helio-releases_cert.pem --file model.cose
///
/// For clean room or node software, sign the digest that appears in its evidence, such as the host
/// data:
///
///   cgs software sign --digest 73973b78d70cc68353426de188db5dfc57e5b766e399935fb73a61127ea26d20 \
///       --subject helio/room --svn 7 --key helio-releases_privk.pem --cert helio-releases_cert.pem \
///       --file room.cose
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct SignArgs {
    /// Artifact whose SHA-256 digest is signed
    #[arg(required_unless_present = "digest", conflicts_with = "digest")]
    artifact: Option<PathBuf>,
    /// Sign this hexadecimal SHA-256, SHA-384 or SHA-512 digest instead of a file
    #[arg(long, value_name = "HEX")]
    digest: Option<String>,
    /// Product line that the version belongs to
    #[arg(long, value_parser = NonEmptyStringValueParser::new())]
    subject: String,
    /// Security version number
    #[arg(long, value_parser = clap::value_parser!(u64).range(..=MAX_VERSION))]
    svn: u64,
    /// Private key to sign with: a file, a hardware token key (pkcs11:…) or an Azure Key Vault key (https://…)
    #[arg(long, value_name = "KEY")]
    key: PathBuf,
    /// PEM certificate chain, with the signing certificate first and the certificate authority last
    #[arg(long, value_name = "PEM")]
    cert: PathBuf,
    /// Content type of the artifact
    #[arg(long, default_value = "application/octet-stream", value_name = "TYPE")]
    content_type: String,
    /// Write the signed statement to this file
    #[arg(long, short)]
    file: PathBuf,
}

/// Register a signed statement and add the receipt to its file
///
/// Members can register statements from any publisher, and other members can see them with
/// `cgs statement list`. A publisher that the members have admitted can also submit statements directly
/// to the service's /entries endpoint with other tools.
///
///   cgs software register model.cose
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct RegisterArgs {
    /// Signed statement in COSE_Sign1 format
    statement: PathBuf,
    /// Write the statement and its receipt to this file instead of updating the original
    #[arg(long, short)]
    file: Option<PathBuf>,
}

/// List registered statements, newest first
///
///   cgs statement list
///   cgs statement list --subject helio/model
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ListArgs {
    /// Only list statements about this subject
    #[arg(long)]
    subject: Option<String>,
}

/// Download a registered statement with its receipt
///
///   cgs statement get 2.41 --file model.cose
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct GetArgs {
    /// Transaction ID (VIEW.SEQNO), as shown by `cgs statement list`
    transaction: TxId,
    /// Output file [default: standard output]
    #[arg(long, short)]
    file: Option<PathBuf>,
}

pub(crate) async fn run(verb: &StatementCommand, context: &Context) -> Result {
    match verb {
        StatementCommand::List(args) => context.online(async |session| list(args, session, context).await).await,
        StatementCommand::Get(args) => {
            context
                .online(async |session| {
                    let statement = session.registered_statement(args.transaction).await?;
                    save(args.file.as_deref(), &statement, session, context)
                })
                .await
        }
    }
}

pub(crate) fn keygen(args: &KeygenArgs, context: &Context) -> Result {
    let KeygenArgs { name, dir, days, .. } = args;
    check_name(name)?;
    let file = |suffix: &str| dir.join(format!("{name}_{suffix}.pem"));
    if let Some(earlier) = ["privk", "cert"].map(file).into_iter().find(|file| file.exists()) {
        bail!(
            "{} already exists. To generate a new key for {name}, first move the existing key and certificate \
             elsewhere",
            earlier.display()
        );
    }
    let passphrase = args.passphrase.then(|| passphrase::new_passphrase(&file("privk")));
    let passphrase = passphrase.transpose()?;
    let passphrase = passphrase.as_ref().map(|passphrase| passphrase.as_str());
    make_directory(dir)?;
    let now = client::now() - 3600;
    let period = |days: i64| Period { from: now, until: now + days * SECONDS_PER_DAY - 1 };
    let (authority_key, authority) = if file("ca_cert").exists() {
        let key = key_files::read_signing_key(&file("ca_privk"))?;
        (key, key_files::read_service_certificate(&file("ca_cert"))?)
    } else {
        let key = SigningKey::generate(Curve::P384)?;
        let serial = issue::serial_from(&random_bytes()?);
        let certificate = issue::authority(&key, &format!("{name} CA"), period(AUTHORITY_DAYS), &serial)?;
        key_files::write_private(&file("ca_privk"), &key.to_pem()?, passphrase)?;
        write_new(&file("ca_cert"), certificate.to_pem().as_bytes(), 0o644)?;
        (key, certificate)
    };
    let key = SigningKey::generate(Curve::P384)?;
    let certificate = issue::signer(key.public(), name, period(*days), &authority_key, &authority)?;
    let chain = [certificate, authority];
    let issuer = did::of_signer(&chain).ok_or_else(|| argument!("{name:?} is not a valid publisher name"))?;
    key_files::write_private(&file("privk"), &key.to_pem()?, passphrase)?;
    write_new(&file("cert"), chain.each_ref().map(Certificate::to_pem).concat().as_bytes(), 0o644)?;
    let value = json!({ "issuer": issuer, "key": file("privk"), "certificates": file("cert"), "authorityKey": file("ca_privk") });
    context.show(&value, || {
        let mut table = Table::pairs();
        table.pair("issuer", &issuer);
        table.pair("private key", file("privk").display());
        table.pair("certificates", file("cert").display());
        table.pair("authority key", format!("{} (keep this in a safe place)", file("ca_privk").display()));
        table.to_string()
    })
}

pub(crate) fn sign(args: &SignArgs, context: &Context) -> Result {
    let digest = match (&args.digest, &args.artifact) {
        (Some(digest), _) => hex::decode(digest).map_err(|why| argument!("--digest: {why}"))?,
        (None, Some(file)) => sha256_of_file(file)?,
        (None, None) => return Err(argument!("specify a file to sign, or pass --digest")),
    };
    let hash = digest_algorithm(digest.len()).ok_or_else(|| {
        argument!("--digest is {} bytes long, but must be a SHA-256, SHA-384 or SHA-512 digest", digest.len())
    })?;
    let unusable = |why: String| usage!("{}: {why}", args.cert.display());
    let chain = KeyFile::read(&args.cert, &files::bytes(&args.cert)?, &|| client::passphrase_for(&args.cert));
    let chain = chain.map_err(|why| unusable(why.to_string()))?.certificates().to_vec();
    let issuer = did::of_signer(&chain).ok_or_else(|| {
        unusable("expected a signing certificate with a common name, followed by its certificate authority".into())
    })?;
    let header = StatementHeader {
        issuer: &issuer,
        subject: &args.subject,
        issued_at: client::now(),
        svn: Some(args.svn),
        content_type: &args.content_type,
        hash: Some(hash),
        chain: &chain,
    };
    let signed = sign_with(&args.key, &header, &digest)?;
    let statement = attestation::statement::Statement::from_bytes(&signed);
    let checked = statement.and_then(|statement| statement.check_issued(Some(header.issued_at)));
    checked.map_err(|why| match why.check {
        Check::StatementSignature => unusable("the first certificate does not match --key".into()),
        _ => unusable(why.to_string()),
    })?;
    files::save_bytes(&args.file, &signed)?;
    let value = json!({ "issuer": issuer, "subject": args.subject, "svn": args.svn, "digest": hex::encode(&digest), "file": args.file });
    context.show(&value, || {
        format!(
            "wrote {}, which declares {} to be version {} of {}, signed by {issuer}\nnext: {}",
            args.file.display(),
            hex::encode(&digest),
            args.svn,
            one_line(&args.subject),
            context.command(&format!("software register {}", shell_path(&args.file)))
        )
    })
}

fn sha256_of_file(path: &Path) -> Result<Vec<u8>> {
    let digest = std::fs::File::open(path).and_then(sha256_of);
    Ok(digest.map_err(TaskError::file(path))?.to_vec())
}

/// Signs a statement with a key from a file, a hardware token or a vault.
fn sign_with(place: &Path, header: &StatementHeader<'_>, payload: &[u8]) -> Result<Vec<u8>> {
    let Some(reference) = KeyReference::parse(place) else {
        let key = key_files::read_signing_key(place)?;
        return Ok(header.sign(key.curve(), payload, |data| key.sign(data))?);
    };
    let reference = reference.map_err(ClientError::from)?;
    let opened = signer::open(&reference, &|| client::passphrase_for(place)).map_err(ClientError::from)?;
    let mut failure = None;
    let signed = header.sign(opened.key.public().curve(), payload, |data| {
        opened.key.sign(data).map_err(|why| {
            failure = Some(why);
            crypto::CryptoError::Signing
        })
    });
    failure.map_or_else(|| Ok(signed?), |why| Err(ClientError::from(why).into()))
}

pub(crate) async fn register(args: &RegisterArgs, session: &Session, context: &Context) -> Result {
    let statement = cgs_sidecar::statement::read(&args.statement).map_err(sidecar_error)?;
    let transaction = session.register_statement(statement.clone()).await?;
    let registered = match session.registered_statement(transaction).await {
        // If only members can read the service's governance data, a publisher that has not signed in cannot fetch the
        // registered statement. Fetch just the receipt, and attach it locally.
        Err(ClientError::Refused { status: 401, .. }) => {
            let receipt = session.cose_receipt(transaction).await?;
            Sign1::from_bytes(&statement)?.with_receipts(&[receipt])?
        }
        registered => registered?,
    };
    let registered = with_other_receipts(registered, &statement)?;
    save(Some(args.file.as_ref().unwrap_or(&args.statement)), &registered, session, context)
}

/// Restores the receipts from other ledgers that a statement carried before registration, since this service does not
/// keep them.
fn with_other_receipts(registered: Vec<u8>, before: &[u8]) -> Result<Vec<u8>> {
    let message = Sign1::from_bytes(&registered)?;
    let before = Sign1::from_bytes(before)?;
    let own = message.receipts();
    let keys: Vec<Vec<u8>> = own.iter().filter_map(|receipt| key_id(receipt)).collect();
    let mut receipts: Vec<Vec<u8>> = Vec::new();
    for receipt in before.receipts() {
        let is_own = own.contains(&receipt) || key_id(receipt).is_some_and(|key| keys.contains(&key));
        let is_known = receipts.iter().any(|known| known == receipt);
        if !receipt.is_empty() && !is_own && !is_known {
            receipts.push(receipt.to_vec());
        }
    }
    if receipts.is_empty() {
        return Ok(registered);
    }
    receipts.extend(own.into_iter().map(<[u8]>::to_vec));
    Ok(message.with_receipts(&receipts)?)
}

/// Returns the signing key's ID (`kid`) from a receipt's header.
fn key_id(receipt: &[u8]) -> Option<Vec<u8>> {
    let receipt = Sign1::from_bytes(receipt).ok()?;
    receipt.kid().map(<[u8]>::to_vec)
}

async fn list(args: &ListArgs, session: &Session, context: &Context) -> Result {
    let mut pages = session.statements(args.subject.as_deref())?;
    let mut listing = ListPrinter::new(context.output);
    while let Some(page) = pages.next().await? {
        listing.page(&page)?;
    }
    Ok(listing.end("no statements have been registered")?)
}

impl Entry for StatementEntry {
    const HEAD: [&'static str; 4] = ["TRANSACTION", "SUBJECT", "VERSION", "ISSUER"];

    fn row(&self) -> [String; 4] {
        let version = self.svn.map_or_else(|| "-".into(), |svn| svn.to_string());
        [self.transaction_id.clone(), self.subject.clone(), version, self.issuer.clone()]
    }
}

fn verify(statement: &[u8], service: &Certificate) -> Result<Proven> {
    receipts::verify(statement.to_vec(), service).map_err(|why| match why {
        VerifyError::Receipt(source) => TaskError::Statement(source),
        other => usage!("the service's response is not a signed statement: {other}"),
    })
}

/// Verifies a statement with its receipt, and writes it to a file or to standard output.
pub(crate) fn save(file: Option<&Path>, statement: &[u8], session: &Session, context: &Context) -> Result {
    let proven = verify(statement, session.connection().service())?;
    let Some(file) = file else {
        if io::stdout().is_terminal() {
            bail!("refusing to write a binary statement to a terminal. Use --file FILE to write it to a file");
        }
        return Ok(io::stdout().write_all(statement)?);
    };
    files::save_bytes(file, statement)?;
    let transaction = proven.tx_id.map(|id| id.to_string()).unwrap_or_default();
    let value = json!({
        "transactionId": transaction,
        "digest": hex::encode(proven.claims_digest.unwrap_or_default()),
        "file": file,
    });
    context.show(&value, || {
        format!(
            "saved the statement and its receipt for transaction {transaction} to {}\nto verify it again, run: {}",
            file.display(),
            context.command(&format!("receipt verify {}", shell_path(file)))
        )
    })
}

#[cfg(test)]
mod tests {
    use crypto::cose::{sign_governance, sign_ledger_root};
    use tasks::error::Exit;

    use super::*;

    fn receipt(key: &SigningKey, time: i64) -> Vec<u8> {
        sign_ledger_root(key, &[1; 32], "2.2", time, "ledger.example", "ledger.signature").unwrap()
    }

    #[test]
    fn receipts_from_other_ledgers_are_preserved() {
        let [own, other] = [Curve::P384; 2].map(|curve| SigningKey::generate(curve).unwrap());
        let statement = sign_governance(&own, "k", "any", 1, None, b"digest").unwrap();
        let with = |receipts: &[Vec<u8>]| {
            let statement = Sign1::from_bytes(&statement).unwrap();
            statement.with_receipts(receipts).unwrap()
        };
        let theirs = receipt(&other, 1);
        let present = receipt(&own, 3);
        let registered = with(std::slice::from_ref(&present));
        let before = with(&[receipt(&own, 2), theirs.clone(), theirs.clone()]);
        let joined = with_other_receipts(registered.clone(), &before).unwrap();
        assert_eq!(joined, with(&[theirs, present]));
        assert_eq!(with_other_receipts(registered.clone(), &statement).unwrap(), registered);
    }

    #[test]
    fn invalid_statement_exits_with_proof_failed() {
        let key = SigningKey::generate(Curve::P384).unwrap();
        let period = Period { from: 0, until: SECONDS_PER_DAY };
        let service = issue::authority(&key, "service", period, &issue::serial_from(&[1; 32])).unwrap();
        let statement = sign_governance(&key, "k", "any", 1, None, b"digest").unwrap();
        assert_eq!(verify(&statement, &service).unwrap_err().exit(), Exit::ProofFailed);
    }
}
