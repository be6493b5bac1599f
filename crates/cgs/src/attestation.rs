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

use crate::{
    context::Context,
    data,
    error::{CliError, Result, usage},
    software,
};
pub(crate) use files::{Beside, read};
use files::{Named, policies};
pub(crate) use text::policy;
use verdict::Verdict;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum AttestationCommand {
    Verify(VerifyArgs),
}

/// Verify attestation evidence and show its claims
///
/// Works offline, with the root keys of the makers of processors built in. Evidence is judged as of
/// its own time, so it does not expire. FILE is an attestation.json, the `attestation` member of a
/// request, the response of an attestation agent, or what the machine itself or a tool of its maker
/// wrote: a report of AMD SEV-SNP, a quote of Intel TDX, a document of AWS Nitro, a list of NVIDIA's
/// evidence, or the token of a verifier, as bytes, in hexadecimal digits or in base64. The output has
/// the outcome of each check, what is not checked, the claims, their comparison with the policy, and
/// whether the evidence binds the key.
/// A policy is a JSON object of lists, alone or as the member `policy` or `claims` of another
/// object. Of several policies, the evidence must meet one.
///
///   cgs attestation verify attestation.json
///   cgs attestation verify attestation.json --policy policy.json --key pub_key.pem
///   cgs attestation verify report.bin --chain vcek.pem --output json
///   cgs attestation verify quote.dat --collateral collateral.json
///   cgs attestation verify quote.dat --collateral https://api.trustedservices.intel.com
///   cgs attestation verify attestation.json --statement room.cose --ledger ledger.example=keys.cbor
///
/// Exit codes: 0 verified, and policy and key match; 13 verified, but the policy is not met or the
/// key is not bound; 14 not verified; 1 a file cannot be read; 2 invalid arguments.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct VerifyArgs {
    /// Evidence file; `-` reads standard input
    file: PathBuf,
    #[command(flatten)]
    beside: Beside,
    /// Policy that the evidence must meet; repeatable
    #[arg(long, value_name = "FILE")]
    policy: Vec<PathBuf>,
    /// Public key that the evidence must bind, PEM, byte for byte as it is sent
    #[arg(long, value_name = "PEM")]
    key: Option<PathBuf>,
    #[command(flatten)]
    software: SignedSoftware,
}

/// What others have signed about the software and the machine.
#[derive(Debug, Clone, Default, clap::Args)]
pub(crate) struct SignedSoftware {
    /// Signed release of the software, with the receipt of a ledger
    #[arg(long, value_name = "FILE", requires = "ledger")]
    statement: Option<PathBuf>,
    /// Transparency ledger to trust, by the name in its receipts, with the file of its keys; repeatable
    #[arg(long, value_name = "NAME=KEYS", value_parser = software::ledger)]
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
    /// Arguments for evidence with policies.
    pub(crate) fn with_policies(file: PathBuf, beside: Beside, policy: Vec<PathBuf>, software: SignedSoftware) -> Self {
        Self {
            file,
            beside,
            policy,
            key: None,
            software,
        }
    }
}

pub(crate) fn verify(args: &VerifyArgs, context: &Context) -> Result {
    let document = read(&args.file, &args.beside)?;
    let policies = args
        .policy
        .iter()
        .map(|file| policies(file))
        .collect::<Result<Vec<_>, _>>()?
        .concat();
    let key = args.key.as_deref().map(data::bytes).transpose()?;
    let endorsement = document.as_ref().ok().and_then(|one| endorsement_in(&one.to_json()));
    let mut verdict = Verdict::of(document);
    let ledgers = args.software.ledgers()?;
    if let Some(endorsement) = endorsement.filter(|_| !ledgers.is_empty()) {
        verdict.add_registration(&endorsement, &ledgers);
    }
    if let Some(file) = &args.software.statement {
        verdict.add_release(&data::bytes(file)?, &ledgers);
    }
    if let Some(proven) = &verdict.proven {
        verdict.policy = explain(&policies, proven.platform.kind(), &proven.claims)?;
        verdict.key = key.map(|pem| proven.bound.check_key(&pem));
    }
    context.show(&verdict.to_json(), || text::of(&verdict, &args.file))?;
    verdict.exit().map_or(Ok(()), |exit| Err(CliError::Verdict(exit)))
}

/// Compares claims with the policies for this kind of evidence. Policy claims that only other kinds have belong to another
/// alternative (D10). Unknown claim names stay, so that a typing error is reported.
fn explain(policies: &[Named], kind: &EvidenceKind, claims: &::attestation::Claims) -> Result<Option<Explanation>> {
    let others = |name: &str| EvidenceKind::of_policies().any(|other| other != kind && other.has(name));
    let wanted = |(name, all): &Named| {
        let own = all
            .iter()
            .filter(|(claim, _)| !others(claim))
            .map(|(claim, values)| (claim.clone(), values.clone()));
        Policy::from_json(&policy::with_defaults(own.collect())).map_err(|why| usage!("{name}: {why}"))
    };
    let wanted = policies.iter().map(wanted).collect::<Result<Vec<_>, _>>()?;
    let named: Vec<(&str, &Policy)> = policies.iter().map(|(name, _)| name.as_str()).zip(&wanted).collect();
    let claims = kind.claims_at(claims, client::now());
    Ok((!named.is_empty()).then(|| policy::explain(&named, &claims)))
}
