//! Jobs: scripts that read raw rows, and that the owners of their inputs approve.
//!
//! A job is an analysis in one of the [`LANGUAGES`]. Its `text` is the script, and its `job` field is a [`Job`]. Each
//! run is a question, and the run's output is the result with the same ID.

mod private_outputs;
mod project;
mod spark;
mod validation;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize, Serializer};

use crate::{ResultTerms, SecretId};
pub use private_outputs::{MAX_PRIVATE_OUTPUTS, PRIVATE_HEADER_BYTES, PrivateOutput};
pub use project::{JobEnvironment, MAX_FILES, MAX_PACKAGES, MAX_PROJECT_BYTES, check_files};
pub use spark::{GroupProgress, MAX_WORKERS, RunnerGroup, SPARK_PACKAGE, check_workers, release_code};
pub use validation::check_script;

/// The analysis language of jobs that consist of one script, and that use whichever libraries the runner has.
pub const LANGUAGE: &str = "job_1";

/// Why a contract with a budget, such as every contract for queries, refuses jobs.
pub const BUDGET_BYPASSED: &str =
    "A job would bypass this contract's budget. Jobs need a separate contract without a budget (--for jobs).";

/// The analysis language of jobs with a locked environment, which can also have several files and private outputs.
pub const PROJECT_LANGUAGE: &str = "job_2";

/// The analysis language of jobs that run on Spark. It extends [`PROJECT_LANGUAGE`] with two kinds of script.
pub const SPARK_LANGUAGE: &str = "job_3";

/// All analysis languages of jobs.
pub const LANGUAGES: [&str; 3] = [LANGUAGE, PROJECT_LANGUAGE, SPARK_LANGUAGE];

/// The format level that introduces [`PROJECT_LANGUAGE`], leases and cancellation.
pub const LEVEL: u64 = 5;

/// The format level that introduces [`SPARK_LANGUAGE`] and groups of runners.
pub const SPARK_LEVEL: u64 = 6;

/// The format level that introduces [`Job::errors`].
pub const ERRORS_LEVEL: u64 = 7;

/// Maximum size of a script, in bytes. Every owner has to read all of it.
pub const MAX_SCRIPT_BYTES: usize = 64 << 10;

/// Maximum number of inputs.
pub const MAX_INPUTS: usize = 16;

/// Maximum number of runs that one approval can allow.
pub const MAX_RUNS: u64 = 10_000;

/// Maximum number of versions of one job.
pub const MAX_VERSIONS: u32 = 1000;

/// Maximum size of an output archive that the service stores, in KiB. The archive must fit into an answer as base64.
pub const MAX_SERVICE_OUTPUT_KIB: u64 = 352;

/// Everything that the owners approve besides the script and its parameter ranges.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Job {
    pub kind: ScriptKind,
    /// The inputs, keyed by the identifier under which the script reads them.
    pub inputs: BTreeMap<String, JobInput>,
    pub limits: JobLimits,
    /// The number of runs that the service starts at most.
    pub runs: u64,
    /// A copy of the contract's result terms, so that each owner's signature covers the reviewers and recipients.
    #[serde(serialize_with = "serialize_result_terms")]
    pub results: ResultTerms,
    pub store: OutputStore,
    /// The libraries that the script runs with. Absent exactly in [`LANGUAGE`], which also lacks the fields below.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub environment: Option<JobEnvironment>,
    /// The file name of the script, which is required if the job has other files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub main: Option<String>,
    /// The text of the job's other files, keyed by their paths relative to the script.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<String, String>,
    /// The output files that only one party can read, keyed by file name.
    #[serde(rename = "privateOutputs", default, skip_serializing_if = "BTreeMap::is_empty")]
    pub private_outputs: BTreeMap<String, PrivateOutput>,
    /// The number of runners that each run one Spark executor. Present exactly in [`SPARK_LANGUAGE`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub workers: Option<u32>,
    /// What a failed run shows. A runner that cannot withhold messages refuses a job with this field, which needs
    /// [`ERRORS_LEVEL`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub errors: Option<ErrorOutput>,
}

/// What a run's output says about an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ErrorOutput {
    /// The error's class, file and line.
    Summary,
    /// The whole message, which can quote the inputs.
    Details,
}

/// The language of a job's script.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ScriptKind {
    Python,
    Sql,
    #[serde(rename = "spark-sql")]
    SparkSql,
    PySpark,
}

/// A granted data set that a job reads.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields)]
pub struct JobInput {
    /// The owner's member ID.
    pub owner: String,
    /// The name under which the owner granted the data set.
    pub data: String,
    /// The file's extension without the leading dot, such as `csv.gz`, which tells the script how to read the file. It
    /// is empty if the file has none.
    pub format: String,
    /// The version that the owner had granted when the job was proposed: the hex-encoded root digest of the encrypted
    /// file (`crypto::dataset::DataVersion`).
    pub version: String,
    /// Whether the job can also read any version that the owner grants later.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub later_versions: bool,
    /// Whether the input is code or a model, which the other owners cannot read before they approve the job.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_code: bool,
    /// Whether a tar archive arrives as a directory in [`LANGUAGE`], as it always does in [`PROJECT_LANGUAGE`]. This
    /// field needs [`SPARK_LEVEL`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub unpack: bool,
}

/// The resources that one run can use on each of its runners.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct JobLimits {
    /// Elapsed time from the start of the script.
    pub seconds: u64,
    /// Memory of all the script's processes together.
    #[serde(rename = "memoryMiB")]
    pub memory_mib: u64,
    /// Number of processes and threads.
    pub processes: u64,
    /// Space for the files that the script writes. The inputs do not count.
    #[serde(rename = "scratchMiB")]
    pub scratch_mib: u64,
    /// Size of the archive that holds the output files and the logs. Every archive is padded to this size.
    #[serde(rename = "outputKiB")]
    pub output_kib: u64,
}

/// Where the runner puts a run's output archive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase", deny_unknown_fields)]
pub enum OutputStore {
    /// In the run's answer, which the service encrypts and stores.
    Service {},
    /// In an encrypted file on the clean room's host, whose operator passes it on.
    Host {},
    /// In an encrypted file in the storage that holds one of the inputs.
    Owner {
        /// The input's identifier.
        input: String,
        /// The storage's address, as [`GrantedInput::store`] reports it.
        location: String,
    },
}

/// A data set that a member has granted to a contract, as the contract's parties see it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
pub struct GrantedInput {
    /// The owner's member ID.
    pub owner: String,
    /// The name under which the owner granted the data set.
    pub data: String,
    /// The granted file's extension without the leading dot.
    pub format: String,
    /// The hex-encoded root digest of the granted encrypted file. Absent if the grant does not identify a file, in
    /// which case no job can read it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub version: Option<String>,
    /// The size of the encrypted file in bytes, if the grant identifies a file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub size: Option<u64>,
    /// The address of the owner's storage, if the owner allows jobs to write their outputs there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub store: Option<String>,
}

impl Job {
    /// Returns the analysis language in which this job must be stored.
    pub fn language(&self) -> &'static str {
        match self.environment {
            _ if self.kind.is_spark() => SPARK_LANGUAGE,
            Some(_) => PROJECT_LANGUAGE,
            None => LANGUAGE,
        }
    }

    /// Returns the member IDs of the inputs' owners, who must all sign the job and review each result.
    pub fn owners(&self) -> BTreeSet<&str> {
        self.inputs.values().map(|input| input.owner.as_str()).collect()
    }
}

impl ScriptKind {
    pub fn is_spark(self) -> bool {
        matches!(self, Self::SparkSql | Self::PySpark)
    }

    pub fn is_sql(self) -> bool {
        matches!(self, Self::Sql | Self::SparkSql)
    }

    /// Returns the kind that runs a script of this language on Spark.
    #[must_use]
    pub fn on_spark(self) -> Self {
        if self.is_sql() { Self::SparkSql } else { Self::PySpark }
    }

    /// Returns the language's name for display.
    pub fn title(self) -> &'static str {
        match self {
            Self::Python => "Python",
            Self::Sql => "SQL",
            Self::SparkSql => "Spark SQL",
            Self::PySpark => "PySpark",
        }
    }
}

impl JobInput {
    /// Returns the ID of the secret that holds the input's grant.
    pub fn secret_id(&self) -> String {
        SecretId::new(&self.owner, &self.data).to_string()
    }

    /// Returns whether the approval covers the file version that the owner currently grants.
    #[must_use]
    pub fn admits(&self, granted_version: &str) -> bool {
        self.later_versions || self.version == granted_version
    }
}

impl Default for JobLimits {
    fn default() -> Self {
        Self { seconds: 600, memory_mib: 2048, processes: 64, scratch_mib: 512, output_kib: 128 }
    }
}

/// Returns whether an analysis in `language` is a job.
pub fn is_job_language(language: &str) -> bool {
    LANGUAGES.contains(&language)
}

/// Returns the ID of the user document for a version of a job. Versions are numbered from 1.
pub fn document_id(contract: &str, name: &str, version: u32) -> String {
    format!("{contract}.{name}.job-{version}")
}

/// Returns the job name and version in a document ID, if [`document_id`] could have produced it for `contract`.
pub fn parse_document_id<'a>(contract: &str, id: &'a str) -> Option<(&'a str, u32)> {
    let (name, version) = id.strip_prefix(contract)?.strip_prefix('.')?.rsplit_once(".job-")?;
    let version = version.parse().ok().filter(|number| (1..=MAX_VERSIONS).contains(number))?;
    (is_job_name(name) && document_id(contract, name, version) == id).then_some((name, version))
}

/// Returns the contract for which a document with this ID would be a job.
pub fn contract_of(id: &str) -> Option<&str> {
    let (contract, _) = id.rsplit_once(".job-")?.0.rsplit_once('.')?;
    parse_document_id(contract, id).map(|_| contract)
}

/// Returns whether `name` consists of 1 to 40 ASCII letters, digits, `_` and `-`, and does not start with `-`.
pub fn is_job_name(name: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'-');
    (1..=40).contains(&name.len()) && name.bytes().all(is_allowed) && !name.starts_with('-')
}

fn serialize_result_terms<S: Serializer>(terms: &ResultTerms, serializer: S) -> Result<S::Ok, S::Error> {
    terms.to_json().serialize(serializer)
}

#[cfg(test)]
mod tests;
