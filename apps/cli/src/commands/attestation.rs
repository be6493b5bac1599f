//! `cgs attestation`: verifies evidence offline.

mod files;
mod text;
mod verdict;

use std::path::PathBuf;

use ::attestation::{
    EvidenceKind,
    claims::endorsement_in,
    policy::{self, Explanation, Policy},
    statement::Ledgers,
};
use tasks::error::{Result, TaskError, usage};

use crate::{commands::software, context::Context};
use files::{NamedPolicy, policies};
pub(crate) use files::{SupportingFiles, read};
pub(crate) use text::{format_claim, policy};
use verdict::Verdict;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum AttestationCommand {
    Verify(VerifyArgs),
}

/// Verify attestation evidence and show its claims
///
/// Verification works offline, using the hardware vendors' built-in root keys. Evidence is checked as
/// of the time it was produced, so it does not expire.
///
/// FILE can be an attestation.json file, the `attestation` field of a request, or the response from an
/// attestation agent. It can also be raw evidence in binary, hex or base64: an AMD SEV-SNP report, an
/// Intel TDX quote, an AWS Nitro document, an NVIDIA evidence list, or a verifier's token.
///
/// The output shows the verdict, any failed check, the claims and anything that was not checked. It
/// also shows whether the evidence meets --policy and binds --key. Use --verbose to see every check and
/// the processor details.
///
/// A policy is a JSON object that maps each claim to a list of accepted values. The policy can also be
/// nested in the `policy` or `claims` field of another object. If you pass several policies, the
/// evidence must meet at least one.
///
///   cgs attestation verify attestation.json
///   cgs attestation verify attestation.json --policy policy.json --key pub_key.pem
///   cgs attestation verify report.bin --chain vcek.pem --output json
///   cgs attestation verify quote.dat --collateral collateral.json
///   cgs attestation verify quote.dat --collateral https://api.trustedservices.intel.com
///   cgs attestation verify attestation.json --statement room.cose --ledger ledger.example=keys.cbor
///
/// Exit codes:
///    0  The evidence is valid, and it matches the policy and key
///    1  A file could not be read
///    2  The arguments are invalid
///   13  The evidence is valid, but it does not meet the policy or bind the key
///   14  The evidence could not be verified
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct VerifyArgs {
    /// The evidence file, or `-` to read from standard input
    file: PathBuf,
    #[command(flatten)]
    beside: SupportingFiles,
    /// An attestation policy to check the evidence against (can be repeated)
    #[arg(long, value_name = "FILE")]
    policy: Vec<PathBuf>,
    /// A PEM public key that the evidence must bind. The file must match the key that the workload sends, byte for byte
    #[arg(long, value_name = "PEM")]
    key: Option<PathBuf>,
    #[command(flatten)]
    software: SignedSoftware,
}

/// What others have signed about the software and the machine.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct SignedSoftware {
    /// A signed statement for the software version, including a transparency ledger's receipt
    #[arg(long, value_name = "FILE", requires = "ledger")]
    statement: Option<PathBuf>,
    /// Trust a transparency ledger, given as the name in its receipts and its key file (can be repeated)
    #[arg(long, value_name = "NAME=KEYS", value_parser = software::parse_ledger_argument)]
    ledger: Vec<(String, PathBuf)>,
}

impl SignedSoftware {
    fn ledgers(&self) -> Result<Ledgers> {
        let mut ledgers = Ledgers::default();
        for (name, file) in &self.ledger {
            ledgers.trust(name, software::read_keys(file)?);
        }
        Ok(ledgers)
    }
}

pub(crate) fn run(verb: &AttestationCommand, context: &Context) -> Result {
    let AttestationCommand::Verify(args) = verb;
    verify(args, context)
}

impl VerifyArgs {
    /// Creates the arguments for verifying evidence against the given policies.
    pub(crate) fn with_policies(
        file: PathBuf,
        beside: SupportingFiles,
        policy: Vec<PathBuf>,
        software: SignedSoftware,
    ) -> Self {
        Self { file, beside, policy, key: None, software }
    }
}

pub(crate) fn verify(args: &VerifyArgs, context: &Context) -> Result {
    let document = read(&args.file, &args.beside)?;
    let policies = args.policy.iter().map(|file| policies(file)).collect::<Result<Vec<_>, _>>()?.concat();
    let key = args.key.as_deref().map(tasks::files::bytes).transpose()?;
    let endorsement = document.as_ref().ok().and_then(|evidence| endorsement_in(&evidence.to_json()));
    let mut verdict = Verdict::from_evidence(document);
    let ledgers = args.software.ledgers()?;
    if let Some(endorsement) = endorsement.filter(|_| !ledgers.is_empty()) {
        verdict.add_registration(&endorsement, &ledgers);
    }
    if let Some(file) = &args.software.statement {
        verdict.add_release(&tasks::files::bytes(file)?, &ledgers);
    }
    if let Some(proven) = &verdict.proven {
        verdict.policy = explain(&policies, proven.platform.kind(), &proven.claims)?;
        verdict.key = key.map(|pem| proven.bound.check_key(&pem));
    }
    context.show(&verdict.to_json(), || text::format_verdict(&verdict, &args.file, context.verbose))?;
    verdict.exit().map_or(Ok(()), |exit| Err(TaskError::Verdict(exit)))
}

/// Compares claims with the policies for this kind of evidence. Policy claims that exist only for other kinds of
/// evidence belong to a different alternative and are ignored (D10). Unknown claim names are retained, so that a typo
/// is reported.
fn explain(
    policies: &[NamedPolicy],
    kind: &EvidenceKind,
    claims: &::attestation::Claims,
) -> Result<Option<Explanation>> {
    let others = |name: &str| EvidenceKind::of_policies().any(|other| other != kind && other.has(name));
    let wanted = |(name, all): &NamedPolicy| {
        let own = all.iter().filter(|(claim, _)| !others(claim)).map(|(claim, values)| (claim.clone(), values.clone()));
        Policy::from_json(&policy::with_defaults(own.collect())).map_err(|why| usage!("{name}: {why}"))
    };
    let wanted = policies.iter().map(wanted).collect::<Result<Vec<_>, _>>()?;
    let named: Vec<(&str, &Policy)> = policies.iter().map(|(name, _)| name.as_str()).zip(&wanted).collect();
    let claims = kind.claims_at(claims, client::now());
    Ok((!named.is_empty()).then(|| policy::explain(&named, &claims)))
}
