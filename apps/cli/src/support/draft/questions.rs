//! Answers a draft's questions, from the options or at the terminal.

use itertools::Itertools;
use tasks::{
    agreement::{
        drafting::{DraftAnswers, DraftPlan, DraftQuestion},
        readers::NewReaders,
    },
    error::{Result, argument, bail},
    hint::Hint,
};

use super::TextTarget;
use crate::output::{confirmation, one_line};

impl TextTarget<'_> {
    pub(super) async fn answer(&self, plan: &DraftPlan<'_>) -> Result<DraftAnswers> {
        let answers = DraftAnswers { allows_unreviewed: self.allows_unreviewed, allows_disclosure: false };
        match plan.question(answers) {
            None => Ok(answers),
            Some(DraftQuestion::Unreviewed) => {
                let why = argument!(
                    "the terms list no reviewers, so the workload alone would decide what leaves the clean room"
                );
                Err(why.then(Hint::NameReviewers))
            }
            Some(DraftQuestion::Disclosure { readers, .. }) => {
                self.confirm_disclosure(&readers).await?;
                Ok(DraftAnswers { allows_disclosure: true, ..answers })
            }
        }
    }

    /// Warns, and asks on a terminal.
    async fn confirm_disclosure(&self, readers: &NewReaders) -> Result {
        let readers = match readers {
            NewReaders::All => "every member".to_owned(),
            NewReaders::Parties(added) => {
                let people = self.session.people().await?;
                added.iter().map(|id| one_line(people.name(id))).join(", ")
            }
        };
        self.context
            .note(format!("warning: {readers} can read the sealed text as soon as the draft exists, before any vote"));
        if self.context.is_interactive() && confirmation::ask("disclose the text?")? != Some(true) {
            bail!("nothing was saved");
        }
        Ok(())
    }
}
