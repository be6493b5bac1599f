//! `cgs job key`: prints the caller's public key for private outputs.

use serde_json::json;
use tasks::error::Result;

use crate::context::Context;

/// Print your public key for private outputs
///
/// Another party needs this key to propose a job with a file that only you can read. It appends the key
/// to --private-output. You do not need this command to propose such a job yourself.
///
///   cgs job key study
///
/// The key is derived from your signing key and the contract ID, so there is nothing else to back up.
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct KeyArgs {
    /// Contract ID
    contract: String,
}

pub(super) async fn run(KeyArgs { contract }: &KeyArgs, context: &Context) -> Result {
    context
        .online(async |session| {
            // A mistyped contract ID would give another key.
            session.contract(contract).await?;
            let key = session.output_public_key(contract).await?.to_string();
            context.show(&json!({ "contractId": contract, "key": key }), || key.clone())
        })
        .await
}
