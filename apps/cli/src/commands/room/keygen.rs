//! `cgs room keygen`: creates the key pair of a trusted host's operator.

use std::path::PathBuf;

use crypto::{Curve, SigningKey};
use serde_json::json;
use tasks::{error::Result, members::key_files, new_file::refuse_existing};

use crate::context::Context;

/// Create an operator's key pair, to run clean rooms on a machine without a TEE
///
/// Writes the private key to FILE and the public key to FILE.pub. Give the public key to the parties,
/// who can then vote to admit your machine as a trusted host. No hardware protects the data on a
/// trusted host. Anyone who has the private key can obtain everything that data owners allow trusted
/// hosts to receive, so keep the file on that machine only.
///
///   cgs room keygen operator.key
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct KeygenArgs {
    /// New file for the private key
    file: PathBuf,
}

pub(super) fn run(args: &KeygenArgs, context: &Context) -> Result {
    let mut public = args.file.clone();
    public.as_mut_os_string().push(".pub");
    refuse_existing(&args.file)?;
    refuse_existing(&public)?;
    let key = SigningKey::generate(Curve::P256)?;
    key_files::write_private(&args.file, &key.to_pem()?, None)?;
    key_files::write_new(&public, key.public().to_pem().as_bytes(), 0o644)?;
    let [private, public] = [&args.file, &public].map(|file| file.display().to_string());
    let id = key.public().id();
    context.show(&json!({ "keyFile": private, "publicKeyFile": public, "key": id }), || {
        format!(
            "wrote the private key to {private} and the public key to {public}\nkey: {id}\nthe parties should compare \
             this value with the key in the proposal\nnext: cgs contract propose CONTRACT --trusted-host {0} \
             --operator NAME\nor, for an accepted contract: cgs policy propose CONTRACT --trusted-host {0} --operator \
             NAME",
            crypto::shell_word(&public)
        )
    })
}
