//! `cgs ca-bundle`, which manages the CA certificates used to verify token issuers' servers.

use std::path::PathBuf;

use client::Action;
use tasks::{
    error::{Result, bail},
    members::key_files,
};

use crate::{
    context::Context,
    output::Table,
    support::voting::{self, ProposeOptions},
};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum CaBundleCommand {
    /// List the CA bundles
    ///
    ///   cgs ca-bundle list
    #[command(verbatim_doc_comment)]
    List,
    /// Propose adding or updating a CA bundle
    ///
    /// When the service fetches a token issuer's keys, it requires the server's TLS certificate to be
    /// issued by a CA in that issuer's bundle.
    ///
    ///   cgs ca-bundle set example --file roots.pem --vote
    #[command(verbatim_doc_comment)]
    Set {
        /// The bundle name
        name: String,
        /// The CA certificates, as concatenated PEM or PKCS#7. Anything else in the file is ignored
        #[arg(long, short, value_name = "FILE")]
        file: PathBuf,
        #[command(flatten)]
        proposing: ProposeOptions,
    },
    /// Propose removing a CA bundle
    ///
    ///   cgs ca-bundle remove example --vote
    #[command(verbatim_doc_comment)]
    Remove {
        /// The bundle name
        name: String,
        #[command(flatten)]
        proposing: ProposeOptions,
    },
}

pub(crate) async fn run(verb: &CaBundleCommand, context: &Context) -> Result {
    match verb {
        CaBundleCommand::List => list(context).await,
        CaBundleCommand::Set { name, file, proposing } => {
            let bundle = key_files::read_bundle(file, context.reporter())?;
            let action = Action::set_ca_cert_bundle(name, &bundle);
            voting::propose_action(context, action, *proposing).await
        }
        CaBundleCommand::Remove { name, proposing } => remove(name, *proposing, context).await,
    }
}

async fn remove(name: &str, proposing: ProposeOptions, context: &Context) -> Result {
    let action = Action::remove_ca_cert_bundle(name);
    context
        .online(async |session| {
            let known = session.token_issuers().await?;
            if !known.ca_cert_bundles.contains_key(name) {
                bail!("CA bundle {name:?} not found. See `cgs ca-bundle list`");
            }
            voting::propose(session, context, &[action], proposing).await
        })
        .await
}

async fn list(context: &Context) -> Result {
    context
        .online(async |session| {
            let bundles = session.token_issuers().await?.ca_cert_bundles;
            context.show(&bundles, || {
                let rows = bundles.iter().map(|(name, pem)| {
                    let count = pem.matches("-----BEGIN CERTIFICATE-----").count();
                    let digest = crypto::sha256_hex(pem);
                    [name.clone(), count.to_string(), digest]
                });
                let none =
                    context.complete("no CA bundles found. To propose one, run `cgs ca-bundle set NAME --file PEM`");
                Table::list(["BUNDLE", "CERTIFICATES", "SHA-256"], rows, &none)
            })
        })
        .await
}
