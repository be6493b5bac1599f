use clap::Subcommand;
use serde_json::json;

use crate::{
    context::Context,
    error::Result,
    output::Table,
    support::{environment::variable, known_names::NameCache},
};

/// Subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum ProfileCommand {
    /// List profiles, marking the selected profile with *
    ///
    ///   cgs profile list
    #[command(verbatim_doc_comment)]
    List,
    /// Select the default profile for all terminals
    ///
    /// To use a different profile in one terminal, set CGS_PROFILE, which takes precedence.
    ///
    ///   cgs profile use ada
    ///   export CGS_PROFILE=ada
    #[command(verbatim_doc_comment)]
    Use {
        /// Profile name
        name: String,
    },
    /// Remove a profile and its pinned receipt
    ///
    /// The pinned receipt is your proof of the service's history. Removing a profile does not delete your
    /// key or token files, and does not affect your membership.
    ///
    ///   cgs profile remove ada
    #[command(verbatim_doc_comment)]
    Remove {
        /// Profile name
        name: String,
    },
}

pub(crate) fn run(verb: &ProfileCommand, context: &Context) -> Result {
    match verb {
        ProfileCommand::List => list(context),
        ProfileCommand::Use { name } => select(name, context),
        ProfileCommand::Remove { name } => remove(name, context),
    }
}

fn select(name: &str, context: &Context) -> Result {
    let profiles = context.profiles()?;
    let profile = profiles.load(name)?;
    let before = profiles.current()?;
    profiles.save(name, &profile)?;
    note_default_profile_change(context, before.as_deref(), name);
    if let Some(own) = variable("CGS_PROFILE").filter(|own| own != name) {
        let own = own.display();
        context.note(format!(
            "note: this terminal still uses {own}, because CGS_PROFILE is set"
        ));
    }
    Ok(())
}

/// Prints a note if the default profile has changed from `before`, because other terminals use the default too.
pub(crate) fn note_default_profile_change(context: &Context, before: Option<&str>, now: &str) {
    if let Some(before) = before.filter(|before| *before != now) {
        context.note(format!(
            "note: the default profile for all terminals changed from {before} to {now}. To keep using {before} in a \
             terminal, run: export CGS_PROFILE={before}"
        ));
    }
}

fn remove(name: &str, context: &Context) -> Result {
    let profiles = context.profiles()?;
    let keys = profiles.load(name).ok().and_then(|profile| profile.member_key_file);
    profiles.remove(name)?;
    let value = json!({ "removed": name, "memberKey": keys });
    context.show(&value, || match &keys {
        Some(file) => format!("removed profile {name}; the key in {} was not deleted", file.display()),
        None => format!("removed profile {name}"),
    })?;
    let left = profiles.names()?;
    if let (None, Some(other)) = (profiles.current()?, left.first()) {
        context.note(format!(
            "no profile is selected now. To select one, run: cgs profile use {other}"
        ));
    }
    Ok(())
}

fn list(context: &Context) -> Result {
    let profiles = context.profiles()?;
    let current = context.profile().ok();
    let mut table = Table::new(["", "NAME", "SERVICE", "MEMBER", "CERTIFICATE"]);
    let mut values = Vec::new();
    for name in profiles.names()? {
        let profile = profiles.load(&name)?;
        let is_current = current.as_deref() == Some(name.as_str());
        let file = profile
            .member_certificate_file
            .as_ref()
            .map(|file| file.display().to_string());
        let member = NameCache::read(profiles, &name, &profile).me.map(|me| me.name);
        values.push(json!({
            "name": name, "url": profile.url, "memberCertificate": file, "memberName": member, "current": is_current,
        }));
        let mark = if is_current { "*" } else { "" };
        let dash = |text: Option<String>| text.unwrap_or_else(|| "-".into());
        table.row([mark.into(), name, profile.url, dash(member), dash(file)]);
    }
    if values.is_empty() {
        context.note("no profiles found. To create one, run `cgs login`");
    }
    context.show(&values, || table.to_string())
}
