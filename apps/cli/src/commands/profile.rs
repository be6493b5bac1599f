use clap::Subcommand;
use process::environment::variable;
use serde::Serialize;
use serde_json::json;
use tasks::error::{Result, TaskError};

use crate::{
    context::Context,
    output::{Table, confirmation, one_line},
    support::known_names::NameCache,
};

/// Subcommands.
#[derive(Debug, Subcommand)]
pub(crate) enum ProfileCommand {
    /// List profiles, marking the selected profile with *
    ///
    ///   cgs profile list
    #[command(verbatim_doc_comment)]
    List,
    /// Show a profile's service and identity
    ///
    ///   cgs profile show
    #[command(verbatim_doc_comment)]
    Show {
        /// Profile name [default: the selected profile]
        name: Option<String>,
    },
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
    /// key or token files, and does not affect your membership. If the profile countersigns, its
    /// countersigning keys, state and receipt are deleted only if you confirm that at a terminal.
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
        ProfileCommand::Show { name } => show(&name.clone().map_or_else(|| context.profile(), Ok)?, context),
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
        context.note(format!("note: this terminal still uses {own}, because CGS_PROFILE is set"));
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
    let pending = profiles.pending_withdrawals(name).unwrap_or_default();
    let countersigned = profiles.countersigned_contracts(name).unwrap_or_default().join(", ");
    let question = format!(
        "This profile countersigns {}. Without its keys, your data there is lost, and a successor needs your spare key. Delete them too?",
        one_line(&countersigned)
    );
    let directory = profiles.directory().join(name);
    let asks = !countersigned.is_empty() && context.is_interactive();
    let deletes = asks && confirmation::ask(&question)? == Some(true);
    profiles.remove(name)?;
    if deletes {
        std::fs::remove_dir_all(&directory).map_err(TaskError::file(&directory))?;
    } else if directory.exists() {
        context.note(format!(
            "warning: the countersigning keys and state stay in {}. Clean rooms wait until you log in as {name} again",
            directory.display()
        ));
    }
    for withdrawal in pending {
        context.note(format!("warning: your {withdrawal} was pending, so repeat it with another profile"));
    }
    let value = json!({ "removed": name, "memberKey": keys });
    context.show(&value, || match &keys {
        Some(file) => format!("removed profile {name}; the key in {} was not deleted", file.display()),
        None => format!("removed profile {name}"),
    })?;
    let left = profiles.names()?;
    if let (None, Some(other)) = (profiles.current()?, left.first()) {
        context.note(format!("no profile is selected now. To select one, run: cgs profile use {other}"));
    }
    Ok(())
}

/// A profile as `list` and `show` describe it.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct ProfileSummary {
    name: String,
    url: String,
    member_certificate: Option<String>,
    member_name: Option<String>,
    current: bool,
}

impl ProfileSummary {
    const HEAD: [&str; 5] = ["", "NAME", "SERVICE", "MEMBER", "CERTIFICATE"];

    fn read(name: &str, context: &Context) -> Result<Self> {
        let profiles = context.profiles()?;
        let profile = profiles.load(name)?;
        Ok(Self {
            name: name.to_owned(),
            member_name: NameCache::read(profiles, name, &profile).me.map(|me| me.name),
            member_certificate: profile.member_certificate_file.map(|file| file.display().to_string()),
            url: profile.url,
            current: context.profile().is_ok_and(|current| current == name),
        })
    }

    fn row(&self) -> [String; 5] {
        [
            if self.current { "*" } else { "" },
            &self.name,
            &self.url,
            self.member_name.as_deref().unwrap_or("-"),
            self.member_certificate.as_deref().unwrap_or("-"),
        ]
        .map(str::to_owned)
    }
}

fn show(name: &str, context: &Context) -> Result {
    let summary = ProfileSummary::read(name, context)?;
    context.show(&summary, || {
        let mut table = Table::pairs();
        for (head, value) in ProfileSummary::HEAD.iter().zip(summary.row()).skip(1) {
            table.pair(&head.to_lowercase(), value);
        }
        table.to_string()
    })
}

fn list(context: &Context) -> Result {
    let mut table = Table::new(ProfileSummary::HEAD);
    let mut summaries = Vec::new();
    for name in context.profiles()?.names()? {
        let summary = ProfileSummary::read(&name, context)?;
        table.row(summary.row());
        summaries.push(summary);
    }
    if summaries.is_empty() {
        context.note("no profiles found. To create one, run `cgs login`");
    }
    context.show(&summaries, || table.to_string())
}
