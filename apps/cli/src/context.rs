mod explanations;

mod withdrawals;

use std::{fmt::Display, ops::Deref, path::PathBuf, sync::Arc, time::Duration};

use clap::Args;
use client::{
    ClientError, ContractState, LiveService, PinPolicy, ProfileSource, Profiles, Service, SpareKey, recovery::Recovered,
};
use hosting::{ActiveProfile, recovery::rollback_notice};
use process::environment::{unless_empty, variable};
use serde::Serialize;
use tasks::{
    agreement::versions::Versions,
    data::Owner,
    error::{Result, TaskError, usage},
    hint::Note,
    members::{
        directory::MemberDirectory,
        key_store,
        restart::{self, RestartOutcome},
    },
    reporter::Reporter,
};

use crate::{
    hints::FollowUp,
    output::{Format, Printer, confirmation, one_line},
    support::{contract_name::ContractName, countersigning, known_names::NameCache},
};

/// Timeout for updating the pinned receipt after Ctrl-C.
const PIN_TIMEOUT: Duration = Duration::from_secs(2);

/// Global options.
#[derive(Debug, Args)]
#[command(next_help_heading = "Global options")]
pub(crate) struct Global {
    /// Profile to use [default: the last one selected]
    #[arg(long, global = true, env = unless_empty("CGS_PROFILE"), value_name = "NAME")]
    pub(crate) profile: Option<String>,
    /// Directory in which profiles are stored [default: $XDG_CONFIG_HOME/cgs or ~/.config/cgs]
    #[arg(long, global = true, env = unless_empty("CGS_PROFILE_DIR"), value_name = "DIR")]
    pub(crate) profile_dir: Option<PathBuf>,
    /// Output format: table or json
    #[arg(long, global = true, value_enum, default_value_t = Format::Table, hide_possible_values = true)]
    pub(crate) output: Format,
    /// Show details, such as the full actions of a proposal and every check that passed
    #[arg(long, global = true)]
    verbose: bool,
    /// Discard the pinned receipt and accept a deliberate rollback that all members have agreed to
    #[arg(long, global = true)]
    accept_rollback: bool,
}

impl Global {
    /// Returns the global options that suggested follow-up commands must repeat.
    pub(crate) fn follow_up(&self) -> FollowUp {
        FollowUp::new(self.profile_dir.as_deref(), self.profile.as_deref())
    }
}

/// State shared by all commands: profiles, output format and pinned receipt policy.
#[derive(Debug)]
pub(crate) struct Context {
    /// The profile store, or `None` if its directory cannot be determined. Commands that need no profile, such as
    /// running a node, still work.
    profiles: Option<Profiles>,
    pub(crate) output: Printer,
    /// Whether text output includes details. JSON output always does.
    pub(crate) verbose: bool,
    profile: Option<String>,
    /// Whether the service must still contain the last transaction that the profile has seen.
    pub(crate) pin: PinPolicy,
    /// Whether connecting confirms a restart that has lost nothing.
    confirms_restarts: bool,
    follow_up: FollowUp,
    reporter: Reporter,
    /// Returns the command-line arguments that are neither subcommands nor options.
    typed: fn() -> Vec<String>,
    results: Results,
    /// The contract that the command line specifies.
    pub(crate) contract: Option<ContractName>,
}

/// Where a command's result goes. A command that runs others as its steps prints only its own result.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Results {
    Printed,
    /// The text goes to standard error.
    AsNotes,
    Hidden,
}

/// An open connection to a service, and the name of the profile that it uses.
#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) service: Arc<Service>,
    pub(crate) profile: String,
}

impl Context {
    /// Creates the context. `typed` returns the command-line arguments that are neither subcommands nor options.
    pub(crate) fn new(global: Global, typed: fn() -> Vec<String>) -> Self {
        let output = Printer::new(global.output);
        let follow_up = global.follow_up();
        Self {
            profiles: global.profile_dir.or_else(default_directory).map(Profiles::in_directory),
            output,
            verbose: global.verbose,
            profile: global.profile,
            pin: if global.accept_rollback { PinPolicy::Forget } else { PinPolicy::Enforce },
            confirms_restarts: !global.accept_rollback,
            reporter: reporter(follow_up.clone(), output),
            follow_up,
            typed,
            results: Results::Printed,
            contract: None,
        }
    }

    /// Returns the context in which another command runs as a step of this one.
    pub(crate) fn for_step(&self, profile: &str, results: Results) -> Self {
        Self {
            profiles: self.profiles.clone(),
            profile: Some(profile.to_owned()),
            follow_up: self.follow_up.clone(),
            reporter: reporter(self.follow_up.clone(), self.output),
            results,
            contract: None,
            ..*self
        }
    }

    /// Like [`Self::for_step`], for a step that prints text even if this command prints JSON.
    pub(crate) fn for_text(&self, profile: &str, results: Results) -> Self {
        Self { output: Printer::new(Format::Table), ..self.for_step(profile, results) }
    }

    /// Returns the context for a command that confirms a restart itself.
    pub(crate) fn without_automatic_confirmation(&self) -> Result<Self> {
        Ok(Self { confirms_restarts: false, ..self.for_step(&self.profile()?, self.results) })
    }

    pub(crate) fn profiles(&self) -> Result<&Profiles> {
        let nowhere =
            || usage!("cannot locate the profile directory. Set XDG_CONFIG_HOME or HOME, or pass --profile-dir");
        self.profiles.as_ref().ok_or_else(nowhere)
    }

    /// Returns the name of the explicitly selected profile, or otherwise the profile from the last login.
    pub(crate) fn profile(&self) -> Result<String> {
        if let Some(name) = &self.profile {
            return Ok(name.clone());
        }
        let profiles = self.profiles()?;
        if let Some(current) = profiles.current()? {
            return Ok(current);
        }
        let directory = profiles.directory().display();
        Err(TaskError::usage(match profiles.names()?.as_slice() {
            [] if key_store::directory(self.profiles()?)?.exists() => {
                "you have keys, but no profile yet. Once you are invited, run `cgs join INVITATION`".into()
            }
            [] => {
                format!("no profiles found in {directory}. To create one, see `cgs join --help` or `cgs login --help`")
            }
            names => {
                format!("no profile is selected. Run `cgs profile use NAME` to select one of: {}", names.join(", "))
            }
        }))
    }

    /// Returns the name of the explicitly selected profile, or `None` if the profile from the last login applies.
    pub(crate) fn chosen_profile(&self) -> Option<&str> {
        self.profile.as_deref()
    }

    /// Returns whether the command can ask questions, which needs a terminal and text output.
    pub(crate) fn is_interactive(&self) -> bool {
        confirmation::has_terminal() && !self.output.is_json()
    }

    /// Returns the caller's global options, for use in suggested follow-up commands.
    pub(crate) fn follow_up(&self) -> &FollowUp {
        &self.follow_up
    }

    pub(crate) fn reporter(&self) -> &Reporter {
        &self.reporter
    }

    /// Returns the selected profile in the form that the tasks of [`hosting`] take.
    pub(crate) fn active_profile(&self) -> Result<ActiveProfile<'_>> {
        self.active_profile_named(self.profile()?)
    }

    /// Like [`Self::active_profile`], for a profile that the command has already resolved.
    pub(crate) fn active_profile_named(&self, name: String) -> Result<ActiveProfile<'_>> {
        Ok(ActiveProfile { profiles: self.profiles()?, name, pin: self.pin, reporter: &self.reporter })
    }

    /// Returns the session's caller as an owner of data.
    pub(crate) fn owner<'a>(&'a self, session: &'a Session) -> Result<Owner<'a>> {
        Ok(Owner {
            service: session,
            profile: Some((self.profiles()?, &session.profile)),
            agent: None,
            reporter: &self.reporter,
        })
    }

    /// Formats a suggested follow-up command that selects the same profile.
    pub(crate) fn command(&self, words: &str) -> String {
        self.follow_up.command(words)
    }

    /// Formats a follow-up command, which selects the caller's profile only if the caller is one of those who must run
    /// it. The caller's profile options would be wrong in another member's command.
    pub(crate) fn own_or_other_command(&self, words: &str, is_own: bool) -> String {
        if is_own { self.command(words) } else { format!("cgs {words}") }
    }

    /// Adds the profile options to the follow-up commands in `text`. See [`FollowUp::complete`].
    pub(crate) fn complete(&self, text: &str) -> String {
        self.follow_up.complete(text)
    }

    /// Returns a note's text with a command for each of its hints.
    pub(crate) fn word(&self, note: &Note) -> String {
        self.follow_up.word(note)
    }

    /// Prints a command's result: `value` in JSON mode, and the output of `text` otherwise.
    pub(crate) fn show<T: Serialize>(&self, value: &T, text: impl FnOnce() -> String) -> Result {
        match self.results {
            Results::Printed => self.output.show(value, text)?,
            Results::AsNotes => self.note(text().trim_end()),
            Results::Hidden => {}
        }
        Ok(())
    }

    /// Prints a note to standard error.
    pub(crate) fn note(&self, text: impl Display) {
        self.output.remark(text);
    }

    /// Prints a note to standard error, adding the profile options to any follow-up commands in it.
    pub(crate) fn remark(&self, text: &str) {
        self.output.remark(self.complete(text));
    }

    /// Prints each of `notes` with [`Self::note`].
    pub(crate) fn note_each(&self, notes: impl IntoIterator<Item: Display>) {
        notes.into_iter().for_each(|note| self.note(note));
    }

    /// Prints each of `warnings` with [`Self::note`], after the prefix `warning:`.
    pub(crate) fn warn_each(&self, warnings: impl IntoIterator<Item: Display>) {
        self.note_each(warnings.into_iter().map(|warning| format!("warning: {warning}")));
    }

    /// Prints each of `notes` to standard error, with the commands for its hints.
    pub(crate) fn advise_each(&self, notes: impl IntoIterator<Item = Note>) {
        notes.into_iter().for_each(|note| self.reporter.advise(&note));
    }

    /// Prints each of `remarks` with [`Self::remark`].
    pub(crate) fn remark_each(&self, remarks: impl IntoIterator<Item = String>) {
        remarks.into_iter().for_each(|remark| self.remark(&remark));
    }

    /// Connects to the profile's service, runs `work`, and saves the pinned receipt whether or not `work` succeeded.
    /// The profile's pending withdrawals are sent first, and any that remain pending are reported last.
    pub(crate) async fn online<T>(&self, work: impl AsyncFnOnce(&Session) -> Result<T>) -> Result<T> {
        let profile = self.profile()?;
        let source = ProfileSource::new(self.profiles()?, &profile, self.pin);
        let outcome = self.run(source, profile.clone(), true, work).await;
        self.warn_of_pending_withdrawals(&profile);
        countersigning::keep_running(self);
        outcome
    }

    /// Returns the versions of the contract that the command line specifies, unless they could not be read or the
    /// command has already moved to a later one.
    pub(crate) async fn versions(&self, service: &Service) -> Option<&Versions> {
        self.contract.as_ref()?.versions(service).await.first()
    }

    /// Like [`Self::online`], but with a spare key instead of the member's key, which may be lost.
    pub(crate) async fn online_with_spare_key<T>(
        &self,
        spare: &SpareKey,
        work: impl AsyncFnOnce(&Session) -> Result<T>,
    ) -> Result<T> {
        let profile = self.profile()?;
        let source = ProfileSource::new(self.profiles()?, &profile, self.pin).with_spare_key(spare);
        self.run(source, profile, false, work).await
    }

    async fn run<T>(
        &self,
        source: ProfileSource,
        profile: String,
        resends_withdrawals: bool,
        work: impl AsyncFnOnce(&Session) -> Result<T>,
    ) -> Result<T> {
        let live = LiveService::new(source);
        let service = live.service().await;
        let service = service.map_err(|why| self.explain_moved_key(why.into(), &profile))?;
        self.report_recoveries(service.recovered());
        match service.report_rollback().await {
            Ok(report) => rollback_notice::print_report(report, &self.active_profile_named(profile.clone())?),
            // If an accepted rollback cannot be reported, only warn, so that withdrawing consent still works. Any
            // request that would confirm the service's state retries the report first, and fails if it cannot be
            // delivered.
            Err(why) => self.note(format!("warning: could not report the accepted rollback to the service yet: {why}")),
        }
        if resends_withdrawals {
            self.confirm_restart(&service).await?;
            self.resend_withdrawals(&service, &[]).await;
        }
        let session = Session { service, profile };
        let (_, outcome) = tokio::join!(self.versions(&session), Box::pin(work(&session)));
        if let Some(ClientError::Unreachable { .. }) = outcome.as_ref().err().and_then(TaskError::client_error) {
            self.warn_of_partial_change(&session);
        }
        let outcome = match outcome {
            Ok(value) => {
                self.report_author(&session).await?;
                Ok(value)
            }
            Err(error) if error.is_unknown_caller() => Err(self.explain_unknown(error, &session).await),
            Err(error) if error.is_refused_with(protocol::codes::RESULT_TERMS_MISSING) => {
                Err(Box::pin(self.explain_missing_terms(error, &session)).await)
            }
            Err(error) if error.is_contract_not_found() => Err(self.suggest(error, &session).await),
            // In JSON mode, do not replace member IDs in the error message with names, because programs read the full
            // IDs from it.
            Err(error) if self.output.is_json() => Err(error),
            Err(error) => Err(explanations::name_members(error, &session).await),
        };
        let kept = live.keep_pin();
        let kept = match &outcome {
            // After Ctrl-C, limit the wait for updating the pinned receipt, because the user may have interrupted the
            // command when the service was unresponsive.
            Err(TaskError::Interrupted) => tokio::time::timeout(PIN_TIMEOUT, kept).await.unwrap_or(Ok(())),
            _ => kept.await,
        };
        match kept {
            Err(error @ ClientError::Forked { .. }) => Err(error.into()),
            kept => {
                let value = outcome?;
                kept.map_err(|why| receipt_not_saved(&why.into()))?;
                Ok(value)
            }
        }
    }
}

impl Context {
    /// Confirms a restart that has lost nothing, or says why the member must decide. Only a rollback stops the command.
    pub(crate) async fn confirm_restart(&self, service: &Service) -> Result {
        if !self.confirms_restarts {
            return Ok(());
        }
        match Box::pin(restart::confirm_automatically(service, |_| Ok(()))).await {
            Ok(RestartOutcome::NotAwaited) => {}
            Ok(RestartOutcome::Confirmed) => {
                self.note("note: confirmed the service's restart, which lost nothing that you had seen")
            }
            Ok(RestartOutcome::Doubtful(doubt)) => self.remark(&format!(
                "note: the service has restarted, and {doubt}. Check your consents with `cgs member review`, and then \
                 run `cgs member confirm-restart`"
            )),
            Err(why @ ClientError::Forked { .. }) => return Err(why.into()),
            // A request that needs the confirmation fails with the command that explains this error.
            Err(why) => tracing::debug!(%why, "could not check for a restart"),
        }
        Ok(())
    }

    /// Warns that the command had already changed something before its last request went unanswered.
    fn warn_of_partial_change(&self, session: &Session) {
        if session.service.connection().has_written() {
            let text = "the service had already accepted a change from this command. Check the current state \
                        before you retry";
            self.output.remark(text);
        }
    }

    /// After a change, prints who made it and on which service, unless the only profile is named after its member.
    async fn report_author(&self, session: &Session) -> Result {
        let connection = session.service.connection();
        if self.output.is_json() || self.results != Results::Printed || !connection.has_written() {
            return Ok(());
        }
        let profiles = self.profiles()?;
        let name = &session.profile;
        let mut names = NameCache::read(profiles, name, &profiles.load(name)?);
        let before = names.clone();
        let stranger = if connection.has_token() { "the token's user" } else { "the spare key's owner" };
        let who = names.caller(session).await.unwrap_or_else(|| stranger.into());
        names.expire();
        if names != before {
            names.save(profiles, name);
        }
        if who == *name && profiles.names()?.len() == 1 {
            return Ok(());
        }
        let profile = if who == *name { String::new() } else { format!(" (profile {name})") };
        self.output.remark(format!("acting as {} on {}{profile}", one_line(&who), connection.url()));
        Ok(())
    }

    /// Prints a one-time notice that the profile now trusts a recovered service.
    pub(crate) fn report_recoveries(&self, recoveries: &[Recovered]) {
        for Recovered { last_transaction_id, opened_by, is_handover, .. } in recoveries {
            let change = if *is_handover {
                "handed over to a successor".to_owned()
            } else {
                format!("recovered up to transaction {last_transaction_id}")
            };
            self.output.remark(format!(
                "the service was {change}, with the approval of {}. This profile now trusts the new service certificate.",
                one_line(&opened_by.join(", "))
            ));
        }
    }
}

/// Exposes the service's methods directly on the session.
impl Deref for Session {
    type Target = Service;

    fn deref(&self) -> &Service {
        &self.service
    }
}

impl Session {
    /// Returns the session for another handle of its service.
    pub(crate) fn with_service(&self, service: Service) -> Self {
        Self { service: Arc::new(service), profile: self.profile.clone() }
    }

    /// See [`Service::sharing_reads`].
    pub(crate) fn sharing_reads(&self) -> Self {
        self.with_service(self.service.sharing_reads())
    }

    /// Returns the caller's member ID, or `None` if the caller has no member key.
    pub(crate) fn me(&self) -> Option<&str> {
        self.service.connection().identity().ok().map(client::Identity::id)
    }

    /// Returns the caller's member ID, and fails if the caller has no member key.
    pub(crate) fn require_me(&self) -> client::Result<&str> {
        self.me().ok_or(ClientError::NoIdentity)
    }

    /// Fetches the members.
    pub(crate) async fn people(&self) -> client::Result<MemberDirectory> {
        self.members().await.map(MemberDirectory::new)
    }

    /// Like [`Self::people`], but the directory is empty if the request fails.
    pub(crate) async fn people_if_readable(&self) -> MemberDirectory {
        MemberDirectory::new(self.members().await.unwrap_or_default())
    }

    /// Fails unless the contract is accepted. The error suggests the next step.
    pub(crate) async fn require_accepted(&self, contract: &str) -> Result {
        match self.service.contract(contract).await?.state {
            ContractState::Accepted => Ok(()),
            state => Err(not_accepted(contract, state)),
        }
    }
}

pub(crate) fn not_accepted(contract: &str, state: ContractState) -> TaskError {
    let next = match state {
        ContractState::Draft => format!("cgs contract propose {contract}"),
        _ => format!("cgs status {contract}, which shows whose vote is missing"),
    };
    usage!("{contract} is {state}, but this command requires an accepted contract. First run: {next}")
}

fn reporter(follow_up: FollowUp, output: Printer) -> Reporter {
    Reporter::new(move |note| output.remark(follow_up.word(note)))
}

/// Builds the error for a command that succeeded, but whose latest receipt could not be fetched or saved.
fn receipt_not_saved(why: &TaskError) -> TaskError {
    let text = format!(
        "the command succeeded, so do not run it again. However, the latest receipt could not be saved to your \
         profile, so later commands cannot detect a rollback of this change: {why}"
    );
    TaskError::done(text, why)
}

fn default_directory() -> Option<PathBuf> {
    let own = variable("XDG_CONFIG_HOME").map(PathBuf::from);
    let base = own.or_else(|| Some(PathBuf::from(variable("HOME")?).join(".config")));
    base.map(|base| base.join("cgs"))
}
