//! `cgs data remove`.

use client::AccessWithdrawal;
use crypto::shell_word;
use serde_json::json;
use tasks::{
    data::{
        provide::{Deleted, Removal},
        tables,
    },
    error::Result,
};

use crate::{
    context::{Context, Session},
    support::{
        known_names::NameCache,
        removal::{RemovalDecision, RemovalOptions},
    },
};

/// Arguments of `cgs data remove`.
#[derive(Debug, clap::Args)]
pub(crate) struct RemoveArgs {
    /// Contract ID
    contract: String,

    /// Name of the data set or table
    name: String,

    #[command(flatten)]
    options: RemovalOptions,
}

pub(super) async fn run(args: &RemoveArgs, context: &Context) -> Result {
    let command = format!("data remove {} {}", shell_word(&args.contract), shell_word(&args.name));
    let decision = RemovalDecision::new(&args.options, command, true, context);
    let asking = async |session: &Session| {
        let name = args.own_name(session).await?;
        let owner = context.owner(session)?;
        let removal = Removal::plan(&args.contract, name, &owner).await?;
        if decision.confirm(&removal.contract, &removal.key, name, session).await? {
            remove(&removal, name, context).await?;
        }
        Ok(())
    };
    decision.run(asking, Box::pin(remove_unasked(args, context))).await
}

impl RemoveArgs {
    /// Returns the data's name without the owner's name in front.
    async fn own_name(&self, session: &Session) -> Result<&str> {
        let own = format!("{}/", session.people().await?.name(session.me().unwrap_or_default()));
        Ok(self.name.strip_prefix(&own).unwrap_or(&self.name))
    }
}

/// Removes the data, or leaves the removal pending if the service does not respond.
async fn remove_unasked(args: &RemoveArgs, context: &Context) -> Result {
    let RemoveArgs { contract, name, .. } = args;
    let profiles = context.profiles()?;
    let profile = context.profile()?;
    let stored = profiles.load(&profile).ok();
    let me = stored.and_then(|stored| NameCache::read(profiles, &profile, &stored).me);
    let own_name = me.as_ref().map_or(&profile, |me| &me.name);
    // Only the service knows whether the data is a table, so the profile keeps both requests until it responds.
    let assumed_name = name.strip_prefix(&format!("{own_name}/")).unwrap_or(name);
    let assumed = tables::withdrawals(contract, assumed_name, assumed_name);
    let earlier = profiles.pending_withdrawals(&profile).unwrap_or_default();
    let work = async |session: &Session| {
        let name = args.own_name(session).await?;
        let owner = context.owner(session)?;
        let removal = Removal::plan(contract, name, &owner).await?;
        for withdrawal in &assumed {
            // The key's deletion stays as typed, because the host can show a replacement that the real service lacks.
            let is_key = *withdrawal == AccessWithdrawal::secret(contract, assumed_name);
            let later = is_key.then(|| AccessWithdrawal::secret(&removal.contract, assumed_name));
            let is_planned = removal.withdrawals.contains(later.as_ref().unwrap_or(withdrawal));
            if !is_planned && !earlier.contains(withdrawal) {
                // A profile that cannot be written must not stop the removal.
                let _ = profiles.discard_withdrawal(&profile, withdrawal);
            }
        }
        context.confirm_restart(session).await?;
        remove(&removal, name, context).await
    };
    context.withdrawing(&assumed, work).await
}

async fn remove(removal: &Removal<'_>, name: &str, context: &Context) -> Result {
    let contract = &removal.contract;
    let deleted = removal.run().await?;
    show_removal(contract, name, removal.is_table, deleted, context)?;
    context.note(format!("note: {}", tables::REMOVAL_EFFECT));
    Ok(())
}

fn show_removal(contract: &str, name: &str, is_table: bool, deleted: Deleted, context: &Context) -> Result {
    let Deleted { count, earlier_versions } = deleted;
    let done = match is_table {
        true if count == 0 => format!(
            "withdrew the table {name} from {contract} and deleted its key, but not any files that were encrypted \
             elsewhere"
        ),
        true => format!("withdrew the table {name} from {contract} (encrypted files deleted: {count})"),
        false => format!("removed {name} from {contract} (encrypted files deleted: {count})"),
    };
    let shown =
        json!({ "contractId": contract, "name": name, "deletedObjects": count, "earlierVersions": earlier_versions });
    let warning = deleted.warning().map(|warning| format!("\n{warning}")).unwrap_or_default();
    context.show(&shown, || {
        format!(
            "{done}\nclean rooms keep what they have already read, and copies that you sent to others remain{warning}"
        )
    })
}
