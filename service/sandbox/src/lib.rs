//! The JavaScript sandbox for the constitution and ballots, and the host API that these scripts use.
//!
//! A constitution is an ES module that exports `validate`, `resolve` and `apply` ([`DEFAULT_CONSTITUTION`] is the
//! shipped one); a ballot exports `vote`. They are scripts so that members can read, vote on and replace their rules.
//!
//! The authors of scripts distrust each other. Scripts therefore run in child processes ([`script_host_main`]) that can
//! use two pipes and no other resource. A [`Pool`] starts these processes, serves their reads of tables, and kills them
//! at their time limit: the engine does not poll its interrupt inside native builtins, so only a kill is certain to
//! work. A process is reused only for the module that it has already run, and each call gets a new interpreter, so members'
//! ballots are isolated from each other. Only the shipped constitution keeps its interpreters, since calls leave nothing
//! behind in them.
//!
//! Invariant: output of a host process is untrusted. The pool checks each read and write against the same rules
//! (`permissions`) from which the script gets its error texts.

mod call;
mod default;
mod engine;
mod host;
mod limits;
mod pool;
mod table_access;
mod wire;

pub use call::{Call, CertificateRequest, Context, Effect, ScriptOutcome, TableWrite};
pub use default::{DEFAULT_CONSTITUTION, DEFAULT_CONSTITUTION_FILES, is_earlier_constitution};
pub use engine::{Budget, Engine, ScriptError, Tables, check_constitution};
pub use host::script_host_main;
pub use limits::RuntimeLimits;
pub use pool::{Pool, PoolOptions, run_recorded};
