//! Jobs: scripts that read raw rows, and that the owners of their inputs approve. The command line, the web UI and the
//! member agent all use this implementation.
//!
//! 1. [`NewJob`] checks a script and its options, and proposes them as the job's next version.
//! 2. The [`Catalogue`] finds a [`JobVersion`], and [`ApprovalFacts`] explains what an approval of it allows.
//! 3. Each owner of an input signs the digest that it was shown, with [`JobVersion::decide`].
//! 4. [`JobVersion::run`] starts a [`Run`], whose output the owners review.

mod catalogue;
mod definition;
mod facts;
mod inbox;
mod inputs;
pub mod output;
mod parameters;
mod proposal;
mod refusal;
mod runs;
mod script;
pub mod statement;
#[cfg(test)]
mod tests;
mod version;
mod warnings;

pub use catalogue::{Baseline, Catalogue, JobSummary};
pub use definition::{JobDefinition, is_job};
pub use facts::{Fact, FactKind, changed_facts, list_members};
pub use inbox::describe_runs;
pub use inputs::{InputName, StoreChoice, format_of, identifiers};
pub use parameters::{Parameter, guess_value, parse_parameters, split_assignment};
pub use proposal::{JobOptions, NewJob, ProposedJob};
pub use runs::{Run, RunStage, explain_start_failure, is_run};
pub use script::{HiddenCharacter, Script, visible_script};
pub use version::{JobVersion, VersionState};
pub use warnings::{ApprovalFacts, TouchedBudget, Warning, WarningKind};
