//! Jobs: scripts that read raw rows, and that the owners of their inputs approve. The command line, the web UI and the
//! member agent all use this implementation.
//!
//! 1. [`PreparedJob`] checks a [`Script`] and its options, and [`NewJob`] proposes them as the job's next version.
//! 2. The [`Catalogue`] finds a [`JobVersion`], and [`ApprovalFacts`] explains what an approval of it allows.
//! 3. Each owner of an input signs the digest that it was shown, with [`JobVersion::vote`].
//! 4. [`JobVersion::run`] starts a [`Run`], whose output the owners review.

mod binding;
mod carry_over;
mod catalogue;
pub mod check;
mod contract_inputs;
mod definition;
mod encoding;
mod engine;
mod environment;
pub mod execution;
mod facts;
mod inbox;
mod inputs;
mod notebook;
mod obstacle;
mod outdated;
pub mod output;
mod placement;
mod private_outputs;
mod project;
mod proposal;
mod references;
mod refusal;
pub mod runner;
mod runner_events;
mod runs;
mod script;
mod sources;
mod spark_sql;
mod sql_tokens;
pub mod statement;
pub mod synthetic_tables;
mod target;
#[cfg(test)]
mod tests;
mod version;
mod warnings;

pub use carry_over::CarriedJob;
pub use catalogue::{Baseline, Catalogue, JobSummary};
pub use contract_inputs::{ContractInput, ContractInputs, InferredInputs};
pub use definition::{JobDefinition, error_output, is_job};
pub use engine::Engine;
pub use environment::{EnvironmentChoice, Lock, STANDARD_LOCK, environment_label, environment_name};
pub(crate) use facts::join;
pub use facts::{Fact, FactKind, changed_facts, format_label, list_members, name_members};
pub use inbox::describe_runs;
pub use inputs::{InputName, StoreChoice, format_of, identifiers};
pub use obstacle::{RunConditions, RunObstacle};
pub use outdated::{AffectedJob, JobEffect, NextColumns, NextGrant, affected_by, visible_grants};
pub use private_outputs::{PrivateOutputOption, unresolved_private_outputs};
pub use project::FileSelection;
pub use proposal::{InputColumns, JobOptions, NewJob, PreparedJob, ProposedJob};
pub use refusal::{JobRefusal, JobRemedy};
pub(crate) use runner_events::runner_events;
pub(crate) use runs::next_reviewers;
pub use runs::{
    Blocker, RUNNERS_STARTING, RUNNERS_UNAVAILABLE, Run, RunStage, explain_start_failure, is_run, repetition_note,
};
pub use script::{HiddenCharacter, Script, visible_script};
pub use sources::{FileChange, FileChangeKind, SourceFile, changed_files};
pub use target::unpacking_note;
pub use version::{JobVersion, VersionState};
pub use warnings::{ApprovalFacts, Warning, WarningKind};
