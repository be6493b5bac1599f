//! `cgs data setup`, which prints what an owner must configure so that a contract's clean rooms can sign in to its key
//! service and storage.

mod accepted_tokens;
mod aws;
mod azure;
mod azure_roles;
mod entra;
mod keys;
mod minio;
mod pins;
mod release_policy;
mod removal;
mod s3;
mod script;
mod vault;
mod warnings;

use client::custody::Risk;
use owner_services::{Kek, Store};
use serde_json::json;
use tasks::{
    data::{
        key_services,
        owner_store::{OwnerTokenError, ProfileStore, list_steps, owner_tokens},
        setups::SetupRecord,
    },
    error::{Result, argument},
    hint::Note,
};

use super::kek_options::KekOptions;
use crate::{
    context::{Context, Session},
    support::gate::AcceptArgs,
};
use accepted_tokens::AcceptedTokens;
use keys::{KeyOptions, Verifiers};
pub(super) use minio::minio_role;
use pins::PinOptions;
use release_policy::Firmware;

/// Arguments of `cgs data setup`.
#[derive(Debug, clap::Args)]
pub(crate) struct SetupArgs {
    /// Contract ID
    contract: String,
    /// Print the script that undoes the setup, and forget the contract's key service. Keys and files are kept
    #[arg(long, conflicts_with_all = ["PinOptions", "KeyOptions", "allow_trusted_host", "job_outputs"])]
    remove: bool,
    #[command(flatten)]
    pins: PinOptions,
    /// Also accept the contract's trusted hosts. No hardware protects your data from the operator of such a host
    #[arg(long, conflicts_with_all = ["pin_software", "pin_measurement", "pin_host_data", "key_vault"])]
    allow_trusted_host: bool,
    /// Omit the configuration of your profile's store
    #[arg(long)]
    no_store: bool,
    /// Also let clean rooms write to the folder job-outputs of your store, as `cgs data grant --job-outputs` requires
    #[arg(long, conflicts_with = "no_store")]
    job_outputs: bool,
    /// The name under which `mc` knows your MinIO server [default: minio]
    #[arg(long, value_name = "ALIAS")]
    minio_alias: Option<String>,
    #[command(flatten)]
    keys: KeyOptions,
    #[command(flatten)]
    accept: AcceptArgs,
    #[command(flatten)]
    kek: KekOptions,
}

pub(super) async fn run(args: &SetupArgs, context: &Context) -> Result {
    if args.remove {
        return removal::print(args, context).await;
    }
    context.online(async |session| print_setup(args, session, context).await).await
}

async fn print_setup(args: &SetupArgs, session: &Session, context: &Context) -> Result {
    let contract = &args.contract;
    session.require_accepted(contract).await?;
    let (identity, missing) = owner_tokens(session, contract).await?;
    let kek = args.kek.read_for_setup(identity.as_ref())?;
    let store = match ProfileStore::load(context.profiles()?, &session.profile)? {
        Some(ProfileStore::Remote(store)) if !args.no_store => Some(store),
        _ => None,
    };
    if args.job_outputs && store.is_none() {
        return Err(argument!("--job-outputs needs an S3 or Azure Blob store. Set one with `cgs data store`"));
    }
    if kek.is_none() && store.is_none() {
        return Err(argument!(
            "there is nothing to set up. Select a key service with --vault or --key-vault, or set an S3 or Azure Blob \
             store with `cgs data store`"
        ));
    }
    let Some((identity, issuer)) = identity.as_ref().and_then(|identity| Some((identity, identity.issuer.as_ref()?)))
    else {
        return Err(OwnerTokenError::NotReady(missing).into());
    };
    let policy = session.policy(contract).await?.claims;
    let tokens = AcceptedTokens::new(issuer, identity, args.pins.read(&policy)?, args.allow_trusted_host)?;
    let verifiers = Verifiers {
        has_vault: matches!(kek, Some(Kek::Vault(_))),
        has_cloud: matches!(kek, Some(Kek::Azure(_))) || matches!(store, Some(Store::S3(_) | Store::AzureBlob(_))),
    };
    if !identity.has_signing_key {
        return Err(OwnerTokenError::NotReady(missing).into());
    }
    let prepare = async |session: &Session| args.keys.prepare(contract, issuer, verifiers, session, context).await;
    let pinned = args.accept.deposit(session, context, prepare).await?;

    let mut sections = Vec::new();
    let mut azure = azure::AzureSetup::new(&tokens);
    match &kek {
        Some(Kek::Vault(key)) => {
            let profile = context.profiles()?.load(&session.profile)?;
            let service = vault::KeySource { url: profile.url, certificate: profile.service_certificate, pinned };
            sections.push(vault::section(key, &service, &tokens));
        }
        Some(Kek::Azure(key)) => {
            azure.add_key(key, &tokens.pins.for_release_policy(&policy)?, choose_firmware(&args.accept, context))?;
        }
        None => {}
    }
    match &store {
        Some(Store::S3(bucket)) if bucket.is_minio() => {
            sections.push(minio::section(bucket, args.minio_alias.as_deref(), args.job_outputs, &tokens)?)
        }
        Some(Store::S3(bucket)) => sections.push(aws::section(bucket, args.job_outputs, &tokens)?),
        Some(Store::AzureBlob(container)) => {
            azure.add_store(container);
            if args.job_outputs {
                azure.add_output_folder(container)?;
            }
        }
        _ => {}
    }
    sections.extend(azure.finish());

    for section in sections.iter().filter(|_| !tokens.pins.is_empty()) {
        if let Some(service) = section.ignores_pins {
            context.note(format!(
                "warning: {service} cannot pin software, so every clean room of {contract} can read your encrypted \
                 files"
            ));
        }
    }
    if !missing.is_empty() {
        context.note(format!("warning: {}", context.word(&list_steps(&missing))));
    }
    for warning in warnings::about_issuer(issuer, contract, kek.as_ref(), store.as_ref()) {
        context.remark(&format!("warning: {warning}"));
    }
    if let Some(kek) = &kek {
        key_services::remember(context.profiles()?, &session.profile, contract, kek)?;
    }
    let record = SetupRecord { identity: identity.clone(), kek, store, minio_alias: args.minio_alias.clone() };
    record.save(context.profiles()?, &session.profile, contract)?;
    let mut value = script::to_json(&sections, &tokens);
    let missing = missing
        .into_iter()
        .map(|step| json!({ "problem": step.problem, "fix": context.word(&Note::default().hint(step.fix)) }));
    value.insert("missing".to_owned(), missing.collect());
    context.show(&value, || script::join(&sections))
}

/// Returns the firmware that a release policy requires, and states the choice. What the profile has accepted about the
/// service does not count, because the policy is the owner's protection against the service.
fn choose_firmware(accept: &AcceptArgs, context: &Context) -> Firmware {
    if accept.names(Risk::ForgeableEvidence) {
        context.remark("warning: Azure will release your key on any firmware, even to a host that can forge evidence");
        return Firmware::Any;
    }
    context.note(
        "Azure will release your key only on processors with the firmware baseline's minimum versions. If the clean \
         room's hosts are older, repeat this command with --accept forgeable-evidence",
    );
    Firmware::Baseline
}
