//! `cgs signing`: manages the key with which the service signs payloads for clean rooms.

use client::Signing;
use tasks::{error::Result, voting::service_keys::SharedKey};

use crate::{
    context::Context,
    output::show_file,
    support::{service_key, voting::ProposeOptions},
};

const KEY: SharedKey = SharedKey::Signing;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum SigningCommand {
    /// Propose enabling payload signing for clean rooms
    ///
    /// If the proposal is accepted immediately, this command also generates the payload signing key.
    ///
    ///   cgs signing enable --vote
    #[command(verbatim_doc_comment)]
    Enable(ProposeOptions),
    /// Propose a new payload signing key
    ///
    /// Keep a copy of the old public key, because you need it to verify existing signatures.
    ///
    ///   cgs signing rotate --vote
    #[command(verbatim_doc_comment)]
    Rotate(ProposeOptions),
    /// Generate the payload signing key once the proposal has been accepted
    ///
    ///   cgs signing generate-key
    #[command(verbatim_doc_comment)]
    GenerateKey,
    /// Print the public key for verifying payload signatures (RSASSA-PSS with SHA-256)
    ///
    ///   cgs signing show > signing.pem
    #[command(verbatim_doc_comment)]
    Show,
}

pub(crate) async fn run(verb: &SigningCommand, context: &Context) -> Result {
    context
        .online(async |session| match verb {
            SigningCommand::Enable(how) => service_key::enable(KEY, *how, session, context).await,
            SigningCommand::Rotate(how) => service_key::rotate(KEY, None, *how, session, context).await,
            SigningCommand::GenerateKey => service_key::generate(KEY, session, context).await,
            SigningCommand::Show => {
                let signing = session.signing().await?;
                show_file(context.output, &signing, public_key(&signing).map_err(|why| context.complete(&why)))
            }
        })
        .await
}

/// Returns the public key, or a message explaining the step needed to create it.
fn public_key(signing: &Signing) -> Result<&str, String> {
    match (signing.enabled, signing.public_key_pem.as_str()) {
        (false, _) => Err("signing is not enabled. To propose enabling it, run `cgs signing enable`".into()),
        (true, "") => {
            Err("signing is enabled, but the key has not been generated yet\nnext: cgs signing generate-key".into())
        }
        (true, key) => Ok(key),
    }
}
