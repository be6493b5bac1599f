//! `cgs data grant`, which grants the owner's own key to a contract's clean rooms.

use std::path::PathBuf;

use crypto::dataset::{GrantedFiles, TableGrant};
use serde_json::{Value, json};
use tasks::{
    data::{
        key_file::{self, FileChoice, GrantedKey, KeyRequest},
        record::file_time,
    },
    error::Result,
    files,
};

use super::{key_option::KeyOption, services::ServiceOptions};
use crate::{
    context::{Context, Session},
    hints,
    support::gate::AcceptArgs,
};

/// Arguments of `cgs data grant`.
#[derive(Debug, clap::Args)]
pub(crate) struct GrantArgs {
    /// Contract ID
    contract: String,
    /// Name that clean rooms use to request the data
    name: String,
    #[command(flatten)]
    key: KeyOption,
    #[command(flatten)]
    files: FilesOption,
    /// Replace an existing key with this name. Clean rooms will no longer be able to decrypt data that needs the old
    /// key
    #[arg(long)]
    replace: bool,
    #[command(flatten)]
    services: ServiceOptions,
    #[command(flatten)]
    risks: AcceptArgs,
}

/// The files that the key opens.
#[derive(Debug, clap::Args)]
#[group(required = true, multiple = false)]
struct FilesOption {
    /// Allow only this encrypted file, so that clean rooms reject all others
    #[arg(long, value_name = "FILE")]
    only: Option<PathBuf>,
    /// Allow this stored file, which must have a version label, and later versions with the same name and key
    #[arg(long, value_name = "FILE")]
    since: Option<PathBuf>,
    /// Allow any file encrypted to this key, even one that someone else created
    #[arg(long)]
    any: bool,
}

impl FilesOption {
    fn choice(&self) -> FileChoice {
        match (&self.only, &self.since) {
            (Some(only), _) => FileChoice::Only(only.clone()),
            (_, Some(since)) => FileChoice::Since(since.clone()),
            (None, None) => {
                debug_assert!(self.any, "the group is required");
                FileChoice::Any
            }
        }
    }
}

pub(super) async fn run(args: &GrantArgs, session: &Session, context: &Context) -> Result {
    args.risks.deposit(session, context, async |session| grant(args, session, context).await).await
}

async fn grant(args: &GrantArgs, session: &Session, context: &Context) -> Result {
    let GrantArgs { contract, name, .. } = args;
    let (keys, key_file) = args.key.read(context)?;
    let request = KeyRequest {
        contract,
        name,
        key_path: &args.key.key,
        keys: keys.into(),
        key_file,
        files: args.files.choice(),
        is_replacing: args.replace,
    };
    let choices = args.services.choices(contract, session, context).await?;
    let GrantedKey { secret_id: id, files: granted, services, missing } =
        Box::pin(key_file::grant(request, choices, &context.owner(session)?)).await?;
    tasks::data::guarantee::report_deposit(contract, session, context.reporter()).await;
    let missing = missing.iter().map(hints::note).collect::<Vec<_>>().join("\n  ");
    let file = args.key.key.display();
    let described = describe_files(&granted);
    let mut value = json!({ "secretId": id, "contractId": contract, "name": name, "files": described.0 });
    files::extend(&mut value, "", services.to_json());
    context.show(&value, || {
        let result = if missing.is_empty() {
            format!("clean rooms that meet the attestation policy of {contract} can now decrypt data with {file}")
        } else {
            format!("stored {file} for {contract}, but clean rooms cannot use it yet:\n  {missing}")
        };
        let exposure = if services.grant.key.is_some() {
            ""
        } else {
            ". The host of a node without a TEE can read it (check the nodes with `cgs service verify`)"
        };
        let read = if services.grant.key.is_some() || services.grant.stored.is_some() {
            format!("request /data/{id} from the sidecar")
        } else {
            format!("run: cgs data open {id} ENCRYPTED_FILE --to FOLDER")
        };
        context.complete(&format!(
            "{result}\nallowed files: {}{}\n\
             Keep {file}, because the service never returns it to any member, including you{exposure}\n\
             in the clean room, {read}",
            described.1,
            hints::note(&services.describe())
        ))
    })
}

/// Describes the granted files as JSON and as human-readable text.
fn describe_files(files: &GrantedFiles) -> (Value, String) {
    match files {
        GrantedFiles::Only(version) => {
            let root = hex::encode(version.root());
            let text = format!("only version {root}. To grant a new version, use --only FILE --replace");
            (json!({ "only": root }), text)
        }
        GrantedFiles::Since { first, .. } => {
            let text =
                format!("the version of {:?} encrypted at {}, and later versions", first.name, file_time(first.number));
            (json!({ "name": first.name, "since": first.number }), text)
        }
        GrantedFiles::Table(TableGrant { name, since, contract, description }) => {
            let text = format!(
                "the version of the table {name:?} encrypted at {}, and later versions for {contract}",
                file_time(*since)
            );
            (json!({ "name": name, "since": since, "contract": contract, "description": description }), text)
        }
        _ => {
            let text = "any file encrypted with this key. The storage provider could swap one file for another; use \
                --only FILE to prevent this";
            (json!("any"), text.to_owned())
        }
    }
}
