//! The pause and the question before a command deletes a key, which can close results for good (D211).

use std::cell::Cell;

use serde_json::json;
use tasks::error::{Result, TaskError, bail};
use text_diff::one_line;

use crate::{
    context::{Context, Session},
    output::confirmation,
};

#[derive(Debug, clap::Args)]
pub(crate) struct RemovalOptions {
    /// Continue without asking, even if that closes results or ends the approval of jobs
    #[arg(long)]
    yes: bool,

    /// Keep it, and lift the pause that an unfinished removal has left
    #[arg(long, conflicts_with = "yes")]
    keep: bool,
}

/// The owner's decision about one key.
pub(crate) struct RemovalDecision<'a> {
    options: &'a RemovalOptions,
    /// The command's words, without `cgs` and the options.
    command: String,
    /// Whether a terminal asks even if the removal closes nothing.
    always_asks: bool,
    is_paused: Cell<bool>,
    context: &'a Context,
}

impl<'a> RemovalDecision<'a> {
    pub(crate) fn new(options: &'a RemovalOptions, command: String, always_asks: bool, context: &'a Context) -> Self {
        Self { options, command, always_asks, is_paused: Cell::new(false), context }
    }

    /// Runs `asking`, which calls [`Self::confirm`] before it removes anything. With `--yes`, or if the owner insists
    /// although the pause has failed, runs `unasked`, which must not depend on a response from the service.
    pub(crate) async fn run(
        &self,
        asking: impl AsyncFnOnce(&Session) -> Result,
        unasked: impl Future<Output = Result>,
    ) -> Result {
        let Self { options, context, .. } = *self;
        if options.yes {
            return unasked.await;
        }
        let why = match context.online(asking).await {
            // A host that blocks the pause, or an older node, must not prevent the removal.
            Err(why @ TaskError::Client(_))
                if !self.is_paused.get() && !options.keep && !why.is_contract_not_found() =>
            {
                why
            }
            outcome => return outcome,
        };
        if !context.is_interactive() {
            context.note("note: nothing was removed. With --yes, the removal needs no response from the service");
            return Err(why);
        }
        context.note(format!("warning: could not pause it or list its results: {}", one_line(&why.to_string())));
        if confirmation::ask("Remove it anyway, and close its results for good?")? != Some(true) {
            bail!("nothing was removed. If the pause did take effect, lift it with: {}", self.again("keep"));
        }
        unasked.await
    }

    /// Pauses the secret `key` of the data `name`, and returns whether to remove it. Otherwise it lifts the pause. A
    /// script continues only if the removal closes nothing.
    pub(crate) async fn confirm(&self, contract: &str, key: &str, name: &str, session: &Session) -> Result<bool> {
        let context = self.context;
        if self.options.keep {
            let id = format!("{}_{key}", session.me().unwrap_or_default());
            if session.secrets(contract).await?.iter().all(|stored| *stored != id) {
                bail!("you have no data or secret named {name:?} in {contract}, so no pause was lifted");
            }
        } else {
            let closing = session.pause_secret(contract, key).await?;
            self.is_paused.set(true);
            if closing.is_empty() && !(self.always_asks && context.is_interactive()) {
                return Ok(true);
            }
            let listed =
                if closing.is_empty() { "closes no result and ends no job." } else { "closes these for good:" };
            context.note(format!("{name} is paused. Removing it {listed}"));
            context.note_each(closing.iter().map(|item| format!("  {}", one_line(&item.to_string()))));
            if !context.is_interactive() {
                let [confirm, keep] = ["yes", "keep"].map(|option| self.again(option));
                bail!("{name} stays paused. To remove it, run: {confirm}\nTo lift the pause, run: {keep}");
            }
            if confirmation::ask(&format!("Remove {name} from {contract}?"))? == Some(true) {
                return Ok(true);
            }
        }
        session.resume_secret(contract, key).await?;
        context.show(&json!({ "contractId": contract, "name": name, "kept": true }), || {
            format!("kept {name} in {contract}, which no longer waits for a removal")
        })?;
        Ok(false)
    }

    fn again(&self, option: &str) -> String {
        self.context.command(&format!("{} --{option}", self.command))
    }
}
