//! Defines subcommands lazily, adds their global options, and shortens their help.

use std::ops::Deref;

use clap::{Arg, ArgMatches, Command, FromArgMatches, Subcommand, builder::Resettable};
use tasks::manual;

use crate::tree;

/// Footer of the help for every command except `cgs` itself.
pub(crate) const GLOBAL_OPTIONS: &str = "\
Global options: --profile NAME, --profile-dir DIR, --output json, --verbose, --accept-rollback
Run `cgs --help` for details, and `cgs help exit-codes` for the exit codes.";

/// Precedes the footer of a help that leaves something out.
const MORE: &str = "For the specialist options and subcommands, pass --help-all.";

/// Lazily defined subcommands of a top-level command (a noun). They are defined only when the noun is typed or by
/// [`Command::build`], because defining them all takes longer than running most commands.
#[derive(Debug)]
pub(crate) struct Noun<V>(pub(crate) V);

impl<V> Deref for Noun<V> {
    type Target = V;

    fn deref(&self) -> &V {
        &self.0
    }
}

impl<V: Subcommand> Subcommand for Noun<V> {
    fn augment_subcommands(noun: Command) -> Command {
        noun.defer(define::<V>)
    }

    fn augment_subcommands_for_update(noun: Command) -> Command {
        V::augment_subcommands_for_update(noun)
    }

    fn has_subcommand(name: &str) -> bool {
        V::has_subcommand(name)
    }
}

impl<V: FromArgMatches> FromArgMatches for Noun<V> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        V::from_arg_matches(matches).map(Self)
    }

    fn from_arg_matches_mut(matches: &mut ArgMatches) -> Result<Self, clap::Error> {
        V::from_arg_matches_mut(matches).map(Self)
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.update_from_arg_matches(matches)
    }
}

/// Defines a noun's subcommands, when the noun is typed or the manual is generated.
fn define<V: Subcommand>(noun: Command) -> Command {
    let about = Resettable::from(noun.get_about().cloned());
    let long_about = Resettable::from(noun.get_long_about().cloned());
    // `augment_subcommands` overwrites the help with the enum's doc comment, which is meant for programmers, so restore
    // it.
    let noun = V::augment_subcommands(noun).about(about).long_about(long_about);
    // If `refine` was applied to this command, apply it to the newly defined subcommands too. The help footer shows
    // this, because `refine` sets it. The manual uses the unrefined definition, with all options.
    let is_refined = noun.get_after_help().is_some();
    let path = noun.get_name().to_owned();
    if is_refined { refine_subcommands(noun, &path) } else { noun }
}

pub(crate) fn global_arguments(command: &Command) -> Vec<Arg> {
    let arguments = command.get_arguments();
    arguments.filter(|argument| argument.is_global_set()).cloned().collect()
}

/// `parent` is the path of the command's parent, which is empty at the top level.
pub(crate) fn refine(command: Command, parent: &str, global: &[Arg]) -> Command {
    let path = format!("{parent} {}", command.get_name());
    let path = path.trim_start();
    let is_specialist = |name: &str| tree::shown_options(path).is_some_and(|shown| !shown.contains(&name));
    let has_own = command.get_arguments().any(|argument| argument.get_short() == Some('o'));
    let command = command.mut_args(|argument| match argument.get_long() {
        Some(name) if is_specialist(name) => argument.hide(true),
        _ => argument,
    });
    let global_here = global.iter().cloned().map(|argument| {
        let argument = argument.hide(true);
        if has_own { argument.short(None::<char>) } else { argument }
    });
    let mut more = if tree::has_more(path) { format!("{MORE}\n") } else { String::new() };
    if command.get_long_about().is_some_and(|about| about.to_string().contains("manual")) {
        more = format!("{more}{}\n", manual::location());
    }
    refine_subcommands(command.args(global_here), path).after_help(more + GLOBAL_OPTIONS)
}

fn refine_subcommands(command: Command, path: &str) -> Command {
    let global = global_arguments(&command);
    command.mut_subcommands(|inner| {
        let is_hidden = inner.is_hide_set() || !tree::lists_verb(path, inner.get_name());
        refine(inner.hide(is_hidden), path, &global)
    })
}
