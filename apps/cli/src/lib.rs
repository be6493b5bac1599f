//! The command-line interface of the Clean Room Governance Service. A command parses its arguments, calls a task in
//! [`tasks`] or [`hosting`], and prints the result.
//!
//! A command passes through these modules, which is also a good order in which to read them:
//!
//! 1. [`args`] defines a [`Command`] variant for each command group. [`command_line`] parses the arguments, and
//!    [`tree`] says which commands the help shows.
//! 2. `run`, below, dispatches to the group's module, such as [`commands::contract`]. That module's doc comments are
//!    the help text for its commands.
//! 3. [`context`] opens the profile and connects to its service as a [`context::Session`].
//! 4. [`crate::output`] prints the result as text or JSON. [`tasks::error`] defines the exit codes, and
//!    [`hints`] turns the libraries' hints into commands.
//!
//! Commands share [`support::voting`] for proposals and ballots, [`support::draft`] for texts that several members
//! edit, and [`support::review`] to ensure that texts are read before they are signed.
//!
//! # Invariants
//!
//! - A command parses, prompts and prints. A rule that another front end could need belongs in [`tasks`].
//! - `support` never imports `commands`.
//! - A command that fails on a replaced contract can run a second time, on a later version
//!   ([`support::contract_name`]). It must therefore fail before it reads standard input or changes anything.
//! - A combined command, such as `cgs join`, runs the existing commands through `Context::for_step`.

// The shared modules also contain code that only the commands of the `web` feature use.
#![cfg_attr(not(feature = "web"), allow(dead_code, unused_imports))]

mod args;
mod command_line;
mod commands;
mod context;
mod hints;
mod output;
mod passphrase;
mod runtime;
mod subcommands;
mod support;
#[cfg(test)]
mod testing;
mod tree;

use std::process::ExitCode;

use clap::CommandFactory;
use process::logging;
use tasks::{error::Result, program, python};

use args::{Cli, Command};
use context::Context;
use output::Printer;
use runtime::async_runtime;
use support::contract_name::ContractName;

/// Runs the command in this process's arguments, prints any error and returns the exit code.
#[must_use]
pub fn dispatch(python_sources: python::Sources) -> ExitCode {
    python::set_sources(python_sources);
    if let Some(exit) = cgs_node::run_if_script_host() {
        return exit;
    }
    let mut arguments = std::env::args_os().skip(1);
    if arguments.next().is_some_and(|first| first == program::WITH_PARENT) {
        return program::run_with_parent(arguments);
    }
    let (cli, contract) = command_line::parse();
    let follow_up = cli.global.follow_up();
    match run(cli, contract) {
        Ok(()) => ExitCode::SUCCESS,
        // A closed pipe is not an error: readers such as `head` and `grep -m1` already have what they need.
        Err(error) if error.is_broken_pipe() => ExitCode::SUCCESS,
        Err(error) => {
            if let Some(text) = follow_up.final_message(&error) {
                process::report::print_error(&text);
            }
            if let Some(text) = error.with_script_trace().filter(|_| logging::is_detailed()) {
                logging::line(&output::visible(text));
            }
            error.exit_code()
        }
    }
}

fn run(cli: Cli, contract: Option<ContractName>) -> Result {
    if let Command::Sidecar(args) = &cli.command {
        // Run the sidecar without a `Context`, because clean rooms have no profiles.
        let running = cgs_sidecar::run(args, Printer::new(cli.global.output));
        return async_runtime()?.block_on(running).map_err(support::sidecar::sidecar_error);
    }
    if let Command::Complete(args) = &cli.command {
        // Handle shell completion before the passphrase prompt is installed, because completion must never prompt.
        return async_runtime()?.block_on(commands::completions::complete(
            args,
            Cli::command(),
            &Context::new(cli.global, command_line::values),
        ));
    }
    client::ask_passphrases_with(passphrase::ask_passphrase);
    let mut context = Context::new(cli.global, command_line::values);
    context.contract = contract;
    match cli.command {
        Command::Node(args) => commands::node::run(&args, &context),
        Command::Ledger(verb) => commands::ledger::run(&verb, &context),
        Command::Attestation(verb) => commands::attestation::run(&verb, &context),
        Command::Audit(verb) => commands::audit::run(&verb, &context),
        Command::Completions(args) => commands::completions::run(&args, Cli::command(), &context),
        Command::Man(args) => commands::reference::write_manual(&args, Cli::command(), &context),
        Command::Reference(args) => commands::reference::run(&args, Cli::command(), &context),
        Command::Profile(verb) => commands::profile::run(&verb, &context),
        command => run_on_current_version(command, context),
    }
}

/// Runs a command, and runs it again on a later version of its contract if [`ContractName::follow`] says so.
fn run_on_current_version(command: Command, mut context: Context) -> Result {
    let runtime = async_runtime()?;
    let run = |command: Command, context: &Context| runtime.block_on(run_online(command, context));
    let outcome = run(command, &context);
    let repeated = context.contract.take().and_then(|name| {
        command_line::parse_for_successor(&name.id, &name.follow(outcome.as_ref().err(), context.reporter())?)
    });
    repeated.map_or(outcome, |cli| run(cli.command, &context))
}

async fn run_online(command: Command, context: &Context) -> Result {
    match command {
        Command::Join(args) => Box::pin(commands::join::run(&args, context)).await,
        Command::Login(args) => commands::login::run(&args, context).await,
        Command::Status(args) => commands::status::run(&args, context).await,
        Command::Review(args) => commands::review::run(&args, context).await,
        #[cfg(feature = "web")]
        Command::Ui(args) => commands::ui::run(&args, context).await,
        Command::Member(verb) => commands::member::run(&verb, context).await,
        Command::Contract(verb) => commands::contract::run(&verb, context).await,
        Command::Plan(args) => commands::consortium::plan::run(&args, context).await,
        Command::Apply(args) => commands::consortium::apply::run(&args, context).await,
        Command::Export(args) => commands::consortium::export::run(&args, context).await,
        Command::Proposal(verb) => commands::proposal::run(&verb, context).await,
        Command::Service(verb) => commands::service::run(&verb, context).await,
        Command::Receipt(verb) => commands::receipt::run(&verb, context).await,
        Command::Software(verb) => commands::software::run(&verb, context).await,
        Command::Statement(verb) => commands::statement::run(&verb, context).await,
        Command::Deployment(verb) => commands::deployment::run(&verb, context).await,
        Command::Policy(verb) => commands::policy::run(&verb, context).await,
        Command::Secret(verb) => commands::secret::run(&verb, context).await,
        Command::Data(verb) => commands::data::run(verb.0, context).await,
        Command::Table(verb) => commands::data::run_table(verb.0, context).await,
        Command::Consent(verb) => commands::consent::run(&verb, context).await,
        Command::Log(args) => commands::log::run(&args, context).await,
        Command::Event(verb) => commands::event::run(&verb, context).await,
        Command::KeyRelease(verb) => commands::key_release::run(&verb, context).await,
        Command::Query(verb) => commands::query::run(&verb, context).await,
        Command::Job(verb) => commands::job::run(&verb, context).await,
        Command::Result(verb) => commands::result::run(&verb, context).await,
        Command::Oidc(verb) => commands::oidc::run(&verb, context).await,
        Command::Ca(verb) => commands::ca::run(&verb, context).await,
        Command::Signing(verb) => commands::signing::run(&verb, context).await,
        Command::Option(verb) => commands::option::run(&verb, context).await,
        Command::Document(verb) => commands::document::run(&verb, context).await,
        Command::UserDocument(verb) => commands::user_document::run(&verb, context).await,
        Command::User(verb) => commands::user::run(&verb, context).await,
        Command::JwtIssuer(verb) => commands::jwt_issuer::run(&verb, context).await,
        Command::CaBundle(verb) => commands::ca_bundle::run(&verb, context).await,
        Command::Constitution(verb) => commands::constitution::run(&verb, context).await,
        Command::Room(verb) => commands::room::run(&verb, context).await,
        Command::Demo(args) => commands::demo::run(&args, context).await,
        #[cfg(feature = "web")]
        Command::Dev(args) => commands::dev::run(&args, context).await,
        #[cfg(feature = "web")]
        Command::Agent(verb) => commands::agent::run(&verb, context).await,
        Command::Complete(_)
        | Command::Sidecar(_)
        | Command::Node(_)
        | Command::Ledger(_)
        | Command::Attestation(_)
        | Command::Audit(_)
        | Command::Completions(_)
        | Command::Man(_)
        | Command::Reference(_)
        | Command::Profile(_) => Ok(()),
    }
}
