//! Code that several commands share.

pub(crate) mod dates;
pub(crate) mod draft;
pub(crate) mod expected_programs;
pub(crate) mod files;
pub(crate) mod gate;
pub(crate) mod history;
pub(crate) mod job_metrics;
pub(crate) mod job_runner;
pub(crate) mod key_files;
pub(crate) mod key_set;
pub(crate) mod known_names;
pub(crate) mod ledger_copy;
pub(crate) mod local_api;
pub(crate) mod local_service;
pub(crate) mod members;
pub(crate) mod new_file;
pub(crate) mod personal_data;
pub(crate) mod program;
pub(crate) mod python;
pub(crate) mod query_engine;
pub(crate) mod recovery;
pub(crate) mod recovery_drills;
pub(crate) mod renewed_keys;
pub(crate) mod restart;
pub(crate) mod review;
pub(crate) mod service_key;
pub(crate) mod suggested_commands;
pub(crate) mod terms;
pub(crate) mod time_format;
pub(crate) mod voting;

pub(crate) use process::environment;
