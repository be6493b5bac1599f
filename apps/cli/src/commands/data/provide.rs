//! `cgs data provide` and `cgs data remove`.

use std::path::{Path, PathBuf};

use operations::data::{
    column_check,
    provide::{self, Provided, Removal, Request, Source},
    setups,
};
use process::signals::stop_requested;
use serde_json::json;
use toolkit::{
    error::{CliError, Result, argument, bail},
    files,
    members::MemberDirectory,
    output::{confirmation, one_line},
};
use workflows::{owner_store::ProfileStore, tables};

use super::services::{KeyOptions, OutputOptions};
use crate::{
    context::{Context, Session},
    support::{gate::AcceptArgs, known_names::NameCache},
};

/// Arguments of `cgs data provide`.
#[derive(Debug, clap::Args)]
pub(crate) struct ProvideArgs {
    /// Contract ID
    contract: String,

    /// File or directory with the unencrypted data
    path: PathBuf,

    /// Name that clean rooms use to request the data [default: the file's name without its extensions]
    #[arg(long)]
    name: Option<String>,

    /// Write the encrypted files to this directory [default: where the previous version is, or else your profile's
    /// store, or the current directory]
    #[arg(long, value_name = "DIR")]
    to: Option<PathBuf>,

    /// Replace any other data or secret with this name, and upload all files again to your profile's store
    #[arg(long)]
    replace: bool,

    /// Follow symbolic links and include their targets
    #[arg(long)]
    follow_links: bool,

    #[command(flatten)]
    outputs: OutputOptions,

    #[command(flatten)]
    risks: AcceptArgs,

    #[command(flatten)]
    key: KeyOptions,
}

/// Arguments of `cgs data remove`.
#[derive(Debug, clap::Args)]
pub(crate) struct RemoveArgs {
    /// Contract ID
    contract: String,

    /// Name of the data set or table
    name: String,
}

pub(super) async fn run(args: &ProvideArgs, context: &Context) -> Result {
    let source = Source::open(&args.path, args.follow_links)?;
    let name = source
        .data_name(args.name.as_deref())
        .map_err(|why| argument!("{why}, and pass it with --name"))?;
    if column_check::warn(&args.path, context.reporter())
        && confirmation::ask("provide the data anyway?")? == Some(false)
    {
        bail!("nothing was provided");
    }
    context
        .online(async |session| {
            args.risks
                .deposit(context, send(args, &name, source, session, context))
                .await
        })
        .await
}

async fn send(args: &ProvideArgs, name: &str, source: Source, session: &Session, context: &Context) -> Result {
    let contract = &args.contract;
    let owner = context.owner(session)?;
    let folder = |path: &Path| {
        std::path::absolute(path)
            .map(ProfileStore::Folder)
            .map_err(CliError::file(path))
    };
    let store = match &args.to {
        Some(to) => folder(to)?,
        None => provide::default_store(contract, name, args.replace, &owner)
            .await?
            .map_or_else(|| folder(Path::new(".")), Ok)?,
    };
    let people = MemberDirectory::new(session.members().await?);
    let request = Request {
        contract,
        name,
        is_named: args.name.is_some(),
        store: store.clone(),
        key: args.key.choices(contract, session, context).await?,
        job_outputs: args.outputs.choice(),
        is_replacing: args.replace,
    };
    let provided = tokio::select! {
        provided = provide::provide(request, source, &owner) => provided,
        () = interrupted() => Err(CliError::Interrupted),
    };
    let provided = provided.map_err(|why| match why.code() {
        Some(provide::NAME_TAKEN) => CliError::Conflict(format!(
            "you already have other data or a secret named {name} in {contract}. Pass --name or --replace"
        )),
        _ => why,
    })?;
    if let ProfileStore::Remote(store) = &store
        && !setups::includes(store, contract, &owner).await?
    {
        context.remark(&format!(
            "warning: this profile has not set up {store} for {contract}, so clean rooms may be unable to sign in \
             there. To fix this, run: cgs data setup {contract}"
        ));
    }
    let mut value = json!({
        "secretId": provided.secret_id,
        "contractId": contract,
        "name": name,
        "store": store.to_string(),
        "object": provided.object,
        "version": provided.input.as_ref().map(|input| input.root()),
        "parts": provided.parts,
        "missing": provided.missing,
    });
    files::extend(&mut value, "", provided.services.to_json());
    let me = one_line(people.name(session.me().unwrap_or_default()));
    context.show(&value, || {
        context.complete(&format!(
            "provided {me}/{name} to {contract}{}",
            describe(&provided, &store)
        ))
    })
}

/// Waits for a signal, and then leaves the encrypting thread a moment to delete its incomplete file.
async fn interrupted() {
    if stop_requested().await.is_err() {
        std::future::pending::<()>().await;
    }
    tokio::time::sleep(std::time::Duration::from_millis(500)).await;
}

fn describe(provided: &Provided, store: &ProfileStore) -> String {
    let mut text = String::new();
    if let Some(parts) = &provided.parts {
        text += &format!(" ({} of {} files were new or changed)", parts.uploaded, parts.total);
    }
    text += &provided.services.describe();
    if let ProfileStore::Folder(folder) = store {
        text += "\nthe clean room's operator needs this encrypted data in its --data-dir:";
        for name in [&provided.object]
            .into_iter()
            .chain(provided.parts.as_ref().map(|parts| &parts.folder))
        {
            text += &format!("\n  {}", folder.join(name).display());
        }
    }
    if !provided.missing.is_empty() {
        text += &format!("\nclean rooms cannot use it yet:\n  {}", provided.missing.join("\n  "));
    }
    text
}

pub(super) async fn remove(args: &RemoveArgs, context: &Context) -> Result {
    let RemoveArgs { contract, name } = args;
    let (profiles, profile) = (context.profiles()?, context.profile()?);
    let stored = profiles.load(&profile).ok();
    let me = stored.and_then(|stored| NameCache::read(profiles, &profile, &stored).me);
    let own_name = me.as_ref().map_or(&profile, |me| &me.name);
    // Only the service knows whether the data is a table, so the profile keeps both requests until it responds.
    let assumed_name = name.strip_prefix(&format!("{own_name}/")).unwrap_or(name);
    let assumed = tables::withdrawals(contract, assumed_name, assumed_name);
    let earlier = profiles.pending_withdrawals(&profile).unwrap_or_default();
    let work = async |session: &Session| {
        let people = MemberDirectory::new(session.members().await?);
        let own = format!("{}/", people.name(session.me().unwrap_or_default()));
        let name = name.strip_prefix(&own).unwrap_or(name);
        let owner = context.owner(session)?;
        let removal = Removal::plan(contract, name, &owner).await?;
        for withdrawal in &assumed {
            if !removal.withdrawals.contains(withdrawal) && !earlier.contains(withdrawal) {
                // A profile that cannot be written must not stop the removal.
                let _ = profiles.discard_withdrawal(&profile, withdrawal);
            }
        }
        show_removal(contract, name, removal.is_table, removal.run().await?, context)
    };
    context.withdrawing(&assumed, work).await
}

fn show_removal(contract: &str, name: &str, is_table: bool, deleted: usize, context: &Context) -> Result {
    context.note(crate::commands::consent::COPY_LIMITS);
    let done = match is_table {
        true => format!("withdrew the table {name} from {contract} and deleted its key, but not its encrypted files"),
        false => format!("removed {name} from {contract} (encrypted files deleted: {deleted})"),
    };
    context.show(
        &json!({ "contractId": contract, "name": name, "deletedObjects": deleted }),
        || format!("{done}\nclean rooms keep what they have already read, and copies that you sent to others remain"),
    )
}
