//! `cgs ca`, which manages a contract's certificate authority.

use client::{Action, AuthorityStatus};
use serde_json::json;
use tasks::error::{Result, bail};

use crate::{
    context::{Context, Session},
    hints,
    output::{short, show_file},
    support::{service_key, voting::ProposeOptions},
};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum CaCommand {
    /// Propose a certificate authority (CA) for a contract's clean rooms
    ///
    /// If the proposal is accepted immediately, this command also generates the CA's key.
    ///
    ///   cgs ca enable trial --vote
    #[command(verbatim_doc_comment)]
    Enable(CaChange),
    /// Propose a new key and certificate for a contract's CA
    ///
    /// Certificates issued with the old key remain valid until they expire, and `cgs ca show` prints both
    /// CA certificates until then. After the vote, distribute both certificates to all verifiers.
    ///
    ///   cgs ca rotate trial --vote
    #[command(verbatim_doc_comment)]
    Rotate(CaRotation),
    /// Generate the CA's key and certificate once the proposal has been accepted
    ///
    ///   cgs ca generate-key trial
    #[command(verbatim_doc_comment)]
    GenerateKey {
        /// The contract ID
        contract: String,
    },
    /// Print the CA certificates that verifiers need to authenticate a contract's clean rooms
    ///
    /// After a rotation, several certificates are printed, newest first.
    ///
    ///   cgs ca show trial > ca.pem
    #[command(verbatim_doc_comment)]
    Show {
        /// The contract ID
        contract: String,
    },
}

/// Selects a contract for a proposal.
#[derive(Debug, clap::Args)]
pub(crate) struct CaChange {
    /// The ID of an accepted contract
    contract: String,
    #[command(flatten)]
    proposing: ProposeOptions,
}

/// Selects a contract whose authority gets a new key.
#[derive(Debug, clap::Args)]
pub(crate) struct CaRotation {
    #[command(flatten)]
    change: CaChange,
    /// Treat the old key as compromised, and stop trusting its certificates as soon as the vote passes
    #[arg(long)]
    compromised: bool,
}

pub(crate) async fn run(verb: &CaCommand, context: &Context) -> Result {
    context
        .online(async |session| match verb {
            CaCommand::Enable(change) => propose("enable_ca", change, session, context).await,
            CaCommand::Rotate(rotation) => rotate(rotation, session, context).await,
            CaCommand::GenerateKey { contract } => {
                let made = session.generate_authority_key(contract).await;
                let key = json!({ "requestId": made.map_err(hints::for_object("ca enable", contract))? });
                context.show(&key, || {
                    context.complete(&format!("{contract} has a certificate authority\nnext: cgs ca show {contract}"))
                })
            }
            CaCommand::Show { contract } => {
                let authority = session.authority(contract).await?;
                context.remark_each(key_usage_warning(contract, &authority));
                show_file(
                    context.output,
                    &authority,
                    certificate(contract, &authority).map_err(|why| context.complete(&why)),
                )
            }
        })
        .await
}

async fn rotate(rotation: &CaRotation, session: &Session, context: &Context) -> Result {
    let CaRotation { change, compromised } = rotation;
    let contract = &change.contract;
    session.require_accepted(contract).await?;
    if !session.authority(contract).await?.enabled {
        bail!("{contract} has no certificate authority to rotate. To propose one, run `cgs ca enable {contract}`");
    }
    let action = if *compromised { "ca_replace_compromised_signing_key" } else { "ca_enable_rotate_signing_key" };
    propose(action, change, session, context).await
}

async fn propose(action: &str, change: &CaChange, session: &Session, context: &Context) -> Result {
    let contract = &change.contract;
    session.require_accepted(contract).await?;
    let action = Action::new(action, json!({ "contractId": contract }));
    service_key::propose(action, change.proposing, session, context).await
}

/// Returns a warning if the CA certificate is an older one without the keyUsage extension, which strict verifiers
/// require.
fn key_usage_warning(contract: &str, authority: &AuthorityStatus) -> Option<String> {
    let bundle = crypto::certificates_from_pem(authority.certificate.as_deref()?).ok()?;
    let certificate = bundle.first()?;
    let text = || {
        format!(
            "warning: this certificate has no keyUsage extension, so strict verifiers such as Python 3.13 and later \
             reject it\nnext: cgs ca rotate {contract} --vote, then give the new certificate to all verifiers"
        )
    };
    (!certificate.may_sign_certificates()).then(text)
}

/// Returns the CA certificates, or a message that explains which setup step is missing.
fn certificate<'a>(contract: &str, authority: &'a AuthorityStatus) -> Result<&'a str, String> {
    match (&authority.certificate, authority.enabled, authority.proposal_ids.first()) {
        (Some(certificate), ..) => Ok(certificate),
        (None, true, _) => Err(format!(
            "the certificate authority for {contract} is enabled, but its key has not been generated yet\nnext: cgs \
             ca generate-key {contract}"
        )),
        (None, false, Some(id)) => Err(format!(
            "a certificate authority has been proposed but not yet accepted. See `cgs proposal show {}`",
            short(id)
        )),
        (None, false, None) => {
            Err(format!("{contract} has no certificate authority. To propose one, run `cgs ca enable {contract}`"))
        }
    }
}

#[cfg(test)]
mod tests {
    use crypto::{
        Curve, SigningKey,
        issue::{self, Period, Validity},
    };

    use super::*;

    #[test]
    fn certificate_without_key_usage_triggers_warning() {
        let of = |certificate: Option<String>| {
            key_usage_warning(
                "trial",
                &AuthorityStatus { enabled: true, certificate, public_key: None, proposal_ids: Vec::new() },
            )
        };
        let key = SigningKey::generate(Curve::P384).unwrap();
        let period = Period { from: 1_700_000_000, until: 1_800_000_000 };
        let current = issue::authority(&key, "CA", period, &[1; 16]).unwrap();
        assert_eq!(of(Some(current.to_pem())), None);
        assert_eq!(of(None), None);
        let old = issue::self_signed(&key, "CA", &[], Validity { from: 1_700_000_000, days: 9 }).unwrap();
        assert!(of(Some(old.to_pem())).unwrap().contains("cgs ca rotate trial --vote"));
    }
}
