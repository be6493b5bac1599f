//! Describes what an approval of a job allows, in plain sentences.

use client::{Names, Principal, ResultTerms};
use protocol::{
    PrincipalKind,
    imported_tables::{FILE_FORMAT, PARTS_FORMAT},
    jobs::{ErrorOutput, Job, JobInput, JobLimits, OutputStore, ScriptKind},
};
use serde::Serialize;

use super::{
    definition::{JobDefinition, error_output},
    environment::environment_name,
};
use crate::pluralise;

/// Number of hex digits with which a version is shown: 128 bits, so that nobody can craft a file that looks the same.
const SHOWN_VERSION_DIGITS: usize = 32;

/// One thing that an approval covers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Fact {
    pub kind: FactKind,
    pub label: &'static str,
    pub text: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum FactKind {
    Language,
    Engine,
    Input,
    CodeInput,
    Parameter,
    Limits,
    Runs,
    Errors,
    Askers,
    Expiry,
    Store,
    Reviewers,
    Recipients,
    ReadingOrder,
    Files,
    Environment,
    Packages,
    PrivateOutput,
    /// Where the job can run. This follows the contract's policy, which the approval does not freeze.
    Placement,
}

impl Fact {
    pub(super) fn new(kind: FactKind, text: String) -> Self {
        let label = match kind {
            FactKind::Language => "Language",
            FactKind::Engine => "Engine",
            FactKind::Input => "Input",
            FactKind::CodeInput => "Code input",
            FactKind::Parameter => "Parameter",
            FactKind::Limits => "Limits",
            FactKind::Runs => "Runs",
            FactKind::Errors => "Errors",
            FactKind::Askers => "Started by",
            FactKind::Expiry => "Expires",
            FactKind::Store => "Output store",
            FactKind::Reviewers => "Reviewers",
            FactKind::Recipients => "Recipients",
            FactKind::ReadingOrder => "Reading order",
            FactKind::Files => "Files",
            FactKind::Environment => "Environment",
            FactKind::Packages => "Packages",
            FactKind::PrivateOutput => "Private output",
            FactKind::Placement => "Runs on",
        };
        Self { kind, label, text }
    }
}

/// Returns the facts that only `old` has, and the facts that only `new` has.
pub fn changed_facts(old: &JobDefinition, new: &JobDefinition, names: &Names) -> (Vec<Fact>, Vec<Fact>) {
    let only_in = |this: &JobDefinition, other: &JobDefinition| -> Vec<Fact> {
        let others = facts_of(other, names);
        let changed = facts_of(this, names).into_iter().filter(|fact| !others.contains(fact));
        let shorten = |fact: Fact| match fact.kind {
            FactKind::Packages => packages_fact(&this.job, Some(&other.job)),
            _ => Some(fact),
        };
        changed.filter_map(shorten).collect()
    };
    (only_in(old, new), only_in(new, old))
}

pub(super) fn facts_of(definition: &JobDefinition, names: &Names) -> Vec<Fact> {
    let job = &definition.job;
    let language = match job.kind {
        ScriptKind::Python => "Python.",
        ScriptKind::Sql => "SQL, in DuckDB.",
        ScriptKind::PySpark => "Python, with PySpark.",
        ScriptKind::SparkSql => "Spark SQL.",
    };
    let mut facts = vec![Fact::new(FactKind::Language, language.to_owned())];
    facts.extend(job.workers.map(engine_fact));
    facts.extend(code_facts(job));
    facts.extend(job.inputs.iter().map(|(name, input)| input_fact(name, input, names)));
    let mut add = |kind, text: String| facts.push(Fact::new(kind, text));
    for (name, parameter) in &definition.parameters {
        add(FactKind::Parameter, format!("{name} is {parameter}."));
    }
    add(FactKind::Limits, describe_limits(job));
    add(FactKind::Runs, format!("At most {}, including failures.", pluralise(job.runs, "run")));
    if let Some(output) = error_output(job) {
        let text = match output {
            // Only the field makes an older runner refuse the job.
            ErrorOutput::Summary if job.errors.is_none() => {
                "A failed run shows the error's class, file and line, but not its message, unless the runner is from \
                 cgs 0.2.0 or earlier."
            }
            ErrorOutput::Summary => "A failed run shows the error's class, file and line, but not its message.",
            ErrorOutput::Details => "A failed run shows the error's whole message.",
        };
        add(FactKind::Errors, text.to_owned());
    }
    add(
        FactKind::Askers,
        match &definition.askers {
            Some(askers) => format!("Only {} can start a run.", list_members(askers, names)),
            None => "Any party to the contract can start a run.".to_owned(),
        },
    );
    if let Some(until) = &definition.until {
        let end = crate::format_moment(until);
        add(FactKind::Expiry, format!("The job cannot run from {end} onwards."));
    }
    add(FactKind::Store, describe_store(definition, names));
    for (name, output) in &job.private_outputs {
        let text = format!(
            "{name}, of at most {} KiB, is encrypted for {} alone, with the key {}.",
            output.size_kib,
            names.of(&output.recipient),
            output.key
        );
        add(FactKind::PrivateOutput, text);
    }
    let reviewers = list_members(&job.results.reviewers, names);
    add(
        FactKind::Reviewers,
        format!("{reviewers} must approve the output files and the log of each run before they are released."),
    );
    let recipients = job.results.recipients.iter().map(|recipient| match recipient.kind {
        PrincipalKind::Member => names.of(&recipient.id).to_owned(),
        PrincipalKind::User => format!("the user {:?}", recipient.id),
    });
    let recipients = join(recipients.collect());
    add(FactKind::Recipients, format!("{recipients}."));
    add(FactKind::ReadingOrder, describe_reading_order(&job.results, names));
    facts
}

fn engine_fact(workers: u32) -> Fact {
    let team = pluralise(workers.into(), "worker");
    let text = format!(
        "Apache Spark, on {} runners: a driver and {team}. Each runner can decrypt every input.",
        u64::from(workers) + 1
    );
    Fact::new(FactKind::Engine, text)
}

fn code_facts(job: &Job) -> Vec<Fact> {
    let mut facts = Vec::new();
    if let Some(main) = &job.main {
        let text = match job.files.is_empty() {
            true => format!("The script is {main}."),
            false => format!(
                "The script {main} comes with {}. A file can run even if no other file imports it.",
                join(job.files.keys().cloned().collect())
            ),
        };
        facts.push(Fact::new(FactKind::Files, text));
    }
    let environment = match &job.environment {
        Some(environment) => format!(
            "{}, from the lock file with the digest {}.",
            environment_name(environment).unwrap_or("custom"),
            environment.digest
        ),
        None => "Not locked. The script can import whichever libraries the runner has.".to_owned(),
    };
    facts.push(Fact::new(FactKind::Environment, environment));
    facts.extend(packages_fact(job, None));
    facts
}

/// Lists a job's packages, without those that `except` has in the same version.
fn packages_fact(job: &Job, except: Option<&Job>) -> Option<Fact> {
    let shared = |name: &str| except?.environment.as_ref()?.packages.get(name);
    let packages = job.environment.as_ref()?.packages.iter();
    let packages = packages.filter(|(name, version)| shared(name) != Some(*version));
    let pins: Vec<String> = packages.map(|(name, version)| format!("{name} {version}")).collect();
    (!pins.is_empty()).then(|| Fact::new(FactKind::Packages, pins.join(", ")))
}

fn input_fact(identifier: &str, input: &JobInput, names: &Names) -> Fact {
    let name = input_name(input, names);
    let version = input.version.get(..SHOWN_VERSION_DIGITS).unwrap_or(&input.version);
    let format = match input.format.as_str() {
        "" => String::new(),
        format if input.unpack => format!(" ({format}, unpacked)"),
        format => format!(" ({})", format_label(format)),
    };
    let source = format!("{identifier} is {name}{format}");
    if input.is_code {
        let text = format!("{source}, pinned to version {version}. It is code that the other owners have not read.");
        Fact::new(FactKind::CodeInput, text)
    } else if input.later_versions {
        let text = format!("{source}, version {version} or later.");
        Fact::new(FactKind::Input, text)
    } else {
        Fact::new(FactKind::Input, format!("{source}, pinned to version {version}."))
    }
}

/// Describes the format of a granted data set, such as `csv` or `imported table`.
pub fn format_label(format: &str) -> &str {
    match format {
        FILE_FORMAT => "imported table",
        PARTS_FORMAT => "imported table, in parts",
        raw => raw,
    }
}

fn describe_limits(job: &Job) -> String {
    let JobLimits { seconds, memory_mib, processes, scratch_mib, output_kib } = &job.limits;
    let time = pluralise(*seconds, "second");
    if job.kind.is_spark() {
        return format!(
            "Each run can use {time}, and {output_kib} KiB for its output and log. On each runner, it can \
             use {memory_mib} MiB of memory, {processes} processes and threads, and {scratch_mib} MiB of scratch \
             space, which includes shuffle files."
        );
    }
    format!(
        "Each run can use {time}, {memory_mib} MiB of memory, {processes} processes and threads, \
         {scratch_mib} MiB of scratch space, and {output_kib} KiB for its output and log."
    )
}

fn describe_store(definition: &JobDefinition, names: &Names) -> String {
    match &definition.job.store {
        OutputStore::Service {} => "The service stores the encrypted output.".to_owned(),
        OutputStore::Host {} => {
            "The encrypted output is a file on the clean room's host, whose operator passes it on, directly or through \
             the service's machine."
                .to_owned()
        }
        OutputStore::Owner { input, location } => {
            let owner = definition.job.inputs.get(input);
            let owner = owner.map_or("an owner", |input| names.of(&input.owner));
            format!("The encrypted output is written to the storage of {owner}, at {location}.")
        }
    }
}

/// Reviewing is reading, so the order decides who can see an output that another owner would have rejected.
fn describe_reading_order(results: &ResultTerms, names: &Names) -> String {
    let reads_early = |id: &&String| results.looks_early(&Principal::member(id.as_str()));
    let (early, late): (Vec<&String>, Vec<&String>) = results.reviewers.iter().partition(reads_early);
    let order = match (early.as_slice(), late.as_slice()) {
        ([only], []) | ([], [only]) => format!("{} reads each output before deciding on it.", names.of(only)),
        (_, []) => {
            "The requester of a run reads its output last. Every other reviewer can read it immediately.".to_owned()
        }
        _ if !results.is_reviewable() => {
            "No output can be released, because the contract lets too few reviewers read it first.".to_owned()
        }
        _ => format!(
            "{} can read each output first, before anyone has approved it. {} can read it only after all other \
             reviewers have approved it.",
            list_members(&early, names),
            list_members(&late, names)
        ),
    };
    format!("{order} A rejection stops the release, but cannot undo what a reviewer has already read.")
}

pub(super) fn input_name(input: &JobInput, names: &Names) -> String {
    format!("{}/{}", names.of(&input.owner), input.data)
}

/// Lists members by name, such as `ada, birch and cedar`.
pub fn list_members(ids: &[impl AsRef<str>], names: &Names) -> String {
    join(ids.iter().map(|id| names.of(id.as_ref()).to_owned()).collect())
}

/// Replaces each `m[ID]` in a message from the service with the member's name.
pub fn name_members(message: &str, names: &Names) -> String {
    let mut parts = message.split("m[");
    let start = parts.next().unwrap_or_default().to_owned();
    parts.fold(start, |text, part| match part.split_once(']') {
        Some((ids, rest)) if ids.split(',').all(crypto::is_sha256) => {
            text + &list_members(&Vec::from_iter(ids.split(',')), names) + rest
        }
        _ => text + "m[" + part,
    })
}

pub(crate) fn join(mut items: Vec<String>) -> String {
    items.sort();
    if items.is_empty() { "nobody".to_owned() } else { crate::format_list(&items) }
}
