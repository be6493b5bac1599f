//! `cgs policy propose`: reads claims from a file or from host data, and builds the actions that add or remove them.

use std::path::Path;

use ::attestation::{EvidenceKind, Rejection, Trail, TrustedOperator, Verifier};
use crypto::PublicKey;
use tasks::{
    error::{Result, argument, bail, usage},
    files,
    hint::Hint,
    policies::{
        change::{Operation, PolicyChange},
        input::{container_policy_host_data, parse_host_data, read_claims_file},
        plan::PolicyPlan,
    },
};

use super::claim_args::{Claims, evidence_kind_parser};
use crate::{
    commands::attestation::{self, SupportingFiles},
    context::{Context, Session},
    support::{
        gate::AcceptArgs,
        voting::{self, ProposeOptions},
    },
};

/// Propose changes to a contract's attestation policy
///
/// An attestation policy is a JSON object that lists the allowed values for each claim. Evidence must
/// match every claim. Proposed values are added to the existing values, or removed if you pass
/// --remove. cgs proposes the whole resulting policy, and the proposal fails if the policy
/// changes first.
///
/// A policy usually specifies the container group's host data, which is the SHA-256 hash of its
/// container policy (CCE policy). However, a machine's owner can run any software with any host data.
/// For this reason, --host-data and --container-policy also require that Microsoft has endorsed the
/// utility VM and that debugging is disabled. Because a policy without host data would allow any
/// container, removing a host data value with --remove also adds the placeholder value `none`, which
/// matches no machine.
///
/// --container-policy accepts the policy text, the base64 output of `az confcom`, or a complete
/// template that contains a ccePolicy. The command warns about values that can never match, such as a
/// digest in the wrong encoding or an empty list.
///
/// --evidence takes evidence from a clean room that you have reviewed, on any supported platform. The
/// command verifies the evidence, then proposes allowing the attested software and GPUs. Evidence only
/// needs to match the policy for its own platform, so a contract's clean rooms can run on several
/// platforms.
///
/// --statement allows software signed by a publisher, so that you do not need to vote on every patch.
/// The policy then allows the version that the statement identifies. It also allows later versions in
/// the same product line, provided that they are registered in the same transparency ledger. Members
/// must trust that ledger with `cgs software trust`. Any party can withdraw a version.
///
/// --trusted-host admits a machine without a TEE, whose operator all parties trust. No hardware
/// protects the data there: the operator can run any program and read whatever the clean room receives.
/// A trusted host receives only the data and secrets that their owners store with --allow-trusted-host.
/// The operator creates its key pair with `cgs room keygen`.
///
/// A new policy from --evidence requires fresh evidence, except for containers
/// on Azure, whose sidecar usually cannot supply it. Other policies that do not require it get a
/// warning.
///
///   cgs policy propose trial \
///       --host-data 2c7b0a1d3f5e4c6b8a9d0e1f2a3b4c5d6e7f8091a2b3c4d5e6f708192a3b4c5d
///   cgs policy propose trial --container-policy template.json --vote
///   cgs policy propose trial --file policy.json --kind snp-cvm
///   cgs policy propose trial --evidence attestation.json
///   cgs policy propose trial --evidence quote.dat --collateral collateral.json
///   cgs policy propose trial --statement room.cose
///   cgs policy propose trial --trusted-host operator.key.pub --operator "Elm University"
///   cgs policy propose trial --file old.json --remove
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ProposeArgs {
    /// ID of an accepted contract
    contract: String,
    #[command(flatten)]
    claims: Claims,
    /// Propose removing these values instead of adding them
    #[arg(long)]
    remove: bool,
    /// Type of evidence that the claims in --file apply to
    #[arg(long, value_parser = evidence_kind_parser(), default_value = EvidenceKind::of_unnamed().name, requires = "file")]
    kind: String,
    #[command(flatten)]
    proposing: ProposeOptions,
    #[command(flatten)]
    accept: AcceptArgs,
}

pub(super) async fn run(args: &ProposeArgs, session: &Session, context: &Context) -> Result {
    let operation = if args.remove { Operation::Remove } else { Operation::Add };
    let wanted = ProposedClaims::read(&args.claims, &args.kind, operation)?;
    wanted.trust(&args.contract, session)?;
    context.note_each(wanted.note);
    session.require_accepted(&args.contract).await?;
    let voted = session.policy(&args.contract).await?.claims;
    let plan = PolicyPlan::new(&args.contract, [(wanted.change, args.claims.origin())], voted);
    if plan.replaces_instead {
        let why =
            "the policy would specify both a software digest and a publisher, and clean rooms would have to match both";
        return Err(usage!("{why}").then(Hint::ChooseDigestOrPublisher));
    }
    context.warn_each(plan.warnings);
    voting::propose_accepting(session, context, &plan.actions, args.proposing, &args.accept).await
}

/// The claims to propose, as read from the command-line arguments.
pub(super) struct ProposedClaims {
    pub(super) change: PolicyChange,
    /// Whether the change identifies containers by host data alone.
    is_host_data: bool,
    /// A note for the user about where the claims came from.
    pub(super) note: Option<String>,
}

impl ProposedClaims {
    /// Trusts host data that the caller has supplied itself, as `--expect-host-data` does for nodes (D179).
    pub(super) fn trust(&self, contract: &str, session: &Session) -> Result {
        let digest = self.change.claims.values().find_map(|values| values.get(0)?.as_str());
        let digest = digest.filter(|_| self.is_host_data && self.change.operation != Operation::Remove);
        Ok(session.trust_clean_rooms(Some(contract), Vec::from_iter(digest.map(str::to_owned)))?)
    }

    /// Reads the claims. `kind` is the evidence kind to assume if a claims file does not specify one.
    pub(super) fn read(from: &Claims, kind: &str, operation: Operation) -> Result<Self> {
        if from.operator.is_some() && from.source.trusted_host.is_none() {
            return Err(argument!("--operator can only be used with --trusted-host"));
        }
        if let Some(file) = &from.source.evidence {
            return claims_from_evidence(file, &from.beside, operation);
        }
        if from.beside.is_given() {
            return Err(argument!("--chain and --collateral can only be used with --evidence"));
        }
        let source = &from.source;
        let complete = |change: PolicyChange| Self {
            change: PolicyChange { operation, ..change },
            is_host_data: false,
            note: None,
        };
        if let (Some(file), Some(name)) = (&source.trusted_host, &from.operator) {
            return Ok(complete(PolicyChange::for_trusted_host(&read_operator(file, name)?)));
        }
        if let Some(file) = &source.statement {
            let change = PolicyChange::from_statement(&files::bytes(file)?);
            return change.map(complete).map_err(|why| usage!("{} {why}", file.display()));
        }
        let (host_data, note) = match (&source.file, &source.host_data, &source.container_policy) {
            (Some(file), ..) => return read_claims_file(file, kind, operation).map(complete),
            (None, Some(digest), _) => (parse_host_data(digest)?, None),
            (None, None, Some(file)) => container_policy_host_data(file)?,
            (None, None, None) => {
                return Err(argument!(
                    "one of --file, --host-data, --container-policy, --evidence, --statement or --trusted-host is required"
                ));
            }
        };
        let change = PolicyChange { operation, ..PolicyChange::for_host_data(&host_data) };
        Ok(Self { change, is_host_data: true, note })
    }
}

pub(crate) fn read_operator(file: &Path, name: &str) -> Result<TrustedOperator> {
    let key = PublicKey::from_pem(&files::text(file)?).map_err(|why| {
        usage!(
            "--trusted-host: cannot use {}: {why}. Use the operator's public key, which `cgs room keygen` writes to a \
             file that ends in .pub",
            file.display()
        )
    })?;
    Ok(TrustedOperator::new(&key, name.trim()))
}

/// Verifies an evidence file and returns the claims that identify its software.
fn claims_from_evidence(file: &Path, beside: &SupportingFiles, operation: Operation) -> Result<ProposedClaims> {
    let shown = file.display();
    let failed = |why: Rejection| usage!("{shown}: {why}");
    let evidence = attestation::read(file, beside)?.map_err(failed)?;
    let proven = evidence.verify(&mut Verifier::new(0), &mut Trail::new()).map_err(failed)?;
    let kind = proven.platform.kind();
    let claims = kind.admitting(&proven.claims);
    if claims.is_empty() {
        bail!("{shown} contains evidence from {}, which attestation policies do not support", kind.holders);
    }
    let note = format!("derived a policy for {} from {shown}", kind.holders);
    Ok(ProposedClaims {
        change: PolicyChange { operation, kind: kind.name.to_owned(), claims },
        is_host_data: false,
        note: Some(note),
    })
}

#[cfg(test)]
mod tests {
    use ::attestation::{EvidenceKind, policy::Policy};
    use serde_json::json;
    use tasks::{
        error::TaskError,
        policies::{change::container_policy_warning, lint::HOST_DATA},
    };

    use super::*;
    use crate::commands::policy::claim_args::ClaimSource;

    #[test]
    fn unendorsed_guest_is_admitted_by_measurement() {
        let recording = std::fs::read("../../tests/data/attestation/caci/encryption/attestation.json").unwrap();
        let recording: serde_json::Value = serde_json::from_slice(&recording).unwrap();
        let parts = &recording["report"]["snpCACI"];
        let evidence = json!({"evidence": parts["attestation"], "endorsements": parts["platformCertificates"]});
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), evidence.to_string()).unwrap();
        let claims =
            claims_from_evidence(file.path(), &SupportingFiles::default(), Operation::Add).unwrap().change.claims;
        assert!(claims[::attestation::claims::LAUNCH_MEASUREMENT].is_array());
        assert_eq!(container_policy_warning(&claims), None);
    }

    #[test]
    fn host_data_is_the_digest_of_the_container_policy() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "package policy").unwrap();
        let of = |host_data: Option<&str>, file: Option<&Path>| {
            let source = ClaimSource {
                host_data: host_data.map(str::to_owned),
                container_policy: file.map(Path::to_owned),
                ..ClaimSource::default()
            };
            let from = Claims { source, operator: None, beside: SupportingFiles::default() };
            let wanted = ProposedClaims::read(&from, "snp-caci", Operation::Add)?;
            Ok::<_, TaskError>(wanted.change.with_default_claims().claims)
        };
        let genuine = std::fs::read("../../tests/data/attestation/caci/encryption/attestation.json").unwrap();
        let genuine = EvidenceKind::parse_any(&genuine).unwrap();
        let genuine = Verifier::new(0).verify(&*genuine, &mut Trail::new()).unwrap().claims;
        let proposed = of(genuine[HOST_DATA].as_str(), None).unwrap();
        assert_eq!(container_policy_warning(&proposed), None);
        assert!(Policy::from_json(&proposed).unwrap().is_met(&genuine));
        let digest = crypto::sha256_hex(b"package policy");
        let expected = json!([digest]);
        assert_eq!(of(None, Some(file.path())).unwrap()[HOST_DATA], expected);
        assert_eq!(of(Some(&digest.to_uppercase()), None).unwrap()[HOST_DATA], expected);
        assert_eq!(of(Some(&format!("sha256:{digest}")), None).unwrap()[HOST_DATA], expected);
        assert!(of(Some("73973b"), None).unwrap_err().to_string().contains("64"));
        let policy = of(Some("cGFja2FnZSBwb2xpY3k="), None).unwrap_err().to_string();
        assert!(policy.contains("--container-policy"), "{policy}");
    }
}
