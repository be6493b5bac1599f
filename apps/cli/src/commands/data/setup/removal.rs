//! `cgs data setup --remove`, which prints the script that undoes a setup.

use owner_services::{Kek, Store};
use tasks::{
    data::{key_services, owner_store::ProfileStore, setups::SetupRecord},
    error::{Result, argument},
};

use super::{SetupArgs, accepted_tokens::AcceptedTokens, aws, azure, minio, pins::Pins, script, vault};
use crate::context::Context;

/// Prints the script. The options override what the profile has saved. The service is contacted only if the profile has
/// no record of the setup.
pub(super) async fn print(args: &SetupArgs, context: &Context) -> Result {
    let contract = args.contract.as_str();
    let profiles = context.profiles()?;
    let profile = context.profile()?;
    let record = match SetupRecord::load(profiles, &profile, contract)? {
        Some(record) => record,
        None => ask_service(contract, context).await?,
    };
    let kek = match args.kek.read_for_setup(Some(&record.identity))? {
        None => key_services::remembered(profiles, &profile, contract)?.or(record.kek),
        given => given,
    };
    let store = match (record.store, ProfileStore::load(profiles, &profile)?) {
        (Some(store), _) | (None, Some(ProfileStore::Remote(store))) if !args.no_store => Some(store),
        _ => None,
    };
    let issuer = record.identity.issuer.as_ref().filter(|_| kek.is_some() || store.is_some());
    let issuer = issuer.ok_or_else(|| {
        argument!(
            "this profile knows of no setup for {contract}. Repeat the setup's --vault or --key-vault options, or \
                 set its store with `cgs data store`"
        )
    })?;
    let tokens = AcceptedTokens::new(issuer, &record.identity, Pins::default(), true)?;

    let mut sections = Vec::new();
    if let Some(Kek::Vault(key)) = &kek {
        sections.push(vault::removal(key, &tokens));
    }
    sections.extend(azure::removal(kek.as_ref(), store.as_ref(), &tokens)?);
    // This part comes last, because it can fail once the issuer URL has gone.
    if let Some(Store::S3(bucket)) = &store {
        sections.push(match bucket.is_minio() {
            true => minio::removal(args.minio_alias.as_deref().or(record.minio_alias.as_deref()), &tokens),
            false => aws::removal(bucket, &tokens)?,
        });
    }
    context.show(&script::to_json(&sections, &tokens), || script::join(&sections))?;
    match &kek {
        Some(kek) => key_services::forget(profiles, &profile, contract, kek)?,
        None => context.note("The script covers only your store. To include a key service, repeat its options"),
    }
    Ok(())
}

async fn ask_service(contract: &str, context: &Context) -> Result<SetupRecord> {
    let asking = context.online(async |session| {
        session.require_accepted(contract).await?;
        Ok(session.owner_identity(contract).await?)
    });
    Ok(SetupRecord { identity: asking.await?, kek: None, store: None, minio_alias: None })
}
