//! Collects everything that an owner must be shown before approving a job, including the risks.

use client::{Names, Service};
use itertools::Itertools;
use protocol::jobs::{ErrorOutput, GrantedInput, Job, JobInput, ScriptKind};
use serde::Serialize;

use super::{
    definition::{JobDefinition, error_output},
    encoding::declared_encoding,
    environment::environment_name,
    facts::{Fact, FactKind, facts_of, input_name},
    outdated::{outdated_note, visible_grants},
    placement::Admission,
    script::{HiddenCharacter, hidden_characters, non_ascii_characters, right_to_left_lines},
    sources::SourceFile,
    version::JobVersion,
};
use crate::{data::tables::read_terms, status::caller};

/// Maximum number of places in the script that one warning lists.
const MAX_PLACES_SHOWN: usize = 8;

/// The risks of every job.
const GENERAL_WARNINGS: [(WarningKind, &str); 5] = [
    (
        WarningKind::RawRows,
        "The script reads raw rows and is outside the privacy guarantee. No noise is added, and no budget is charged.",
    ),
    (
        WarningKind::Irreversible,
        "Reviewing means reading. Whatever the script writes or prints reaches the first reviewer, even if you reject \
         the output.",
    ),
    (
        WarningKind::PublicCode,
        "The job's files and each run's parameter values can be read for ever by everyone who has the ledger.",
    ),
    (
        WarningKind::SideChannels,
        "A malicious script can signal rows without any review: to every party through how long it runs, and to the \
         clean room's host through its use of resources. The host can also repeat an execution, because the number of \
         runs limits only the results. Your defence is to read the whole script before you approve it.",
    ),
    (
        WarningKind::Sandbox,
        "The script runs in a sandbox without network access. The sandbox needs Linux with user namespaces, and the \
         runner refuses to start if its self-test fails. Your approval also holds on any machine that the parties \
         admit later.",
    ),
];

/// Replaces the general warning about the sandbox, because the processes of a Spark job do communicate.
const SPARK_SANDBOX: &str = "The script runs in a sandbox on each runner. The sandboxes of one run exchange rows over \
     encrypted connections, and have no other network access. A runner refuses to start if its sandbox fails a \
     self-test. Your approval also holds on any machine that the parties admit later.";

/// Everything that an owner must be shown besides the script.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct ApprovalFacts {
    pub facts: Vec<Fact>,
    /// The warnings about this job, followed by the [general](WarningKind::is_general) ones.
    pub warnings: Vec<Warning>,
    /// The hidden characters in the script. Each [`SourceFile`] lists its own.
    pub hidden_characters: Vec<HiddenCharacter>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct Warning {
    pub kind: WarningKind,
    pub text: String,
    /// The [path](SourceFile::path) of the file that the warning is about, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// Whether the viewer has already accepted this risk, or is its only cause. Only detailed output repeats it (D169).
    #[serde(skip)]
    pub is_implied: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum WarningKind {
    /// The script may look different from what it does.
    HiddenCharacters,
    /// The script has visible characters outside ASCII, which can imitate other characters.
    NonAsciiCharacters,
    /// A Python script declares an encoding other than UTF-8.
    SourceEncoding,
    /// An input is code or a model.
    UnreadCode,
    /// An input is not pinned.
    LaterVersions,
    /// A failed run shows the error's message.
    ErrorDetails,
    /// An input's pinned version is no longer granted.
    InputReplaced,
    /// The job's reviewers or recipients are not those of the contract.
    TermsChanged,
    /// The environment is not one that this version of cgs ships.
    CustomEnvironment,
    /// An output file is not shown to every reviewer.
    PrivateOutput,
    /// Code that the other owners have not read can write a private output.
    PrivateOutputWithCode,
    /// Hosts and storage providers can observe a Spark job's reads and traffic (D67).
    SparkTraffic,
    /// Spark SQL can do whatever a program can.
    SparkSqlCode,
    /// The operator of a trusted host can read the inputs.
    TrustedHost,
    /// The policy lets somebody other than an attested runner or a trusted host obtain the inputs.
    UnprotectedRunner,
    /// The policy admits no clean room yet, or the viewer cannot read it.
    UnknownRunner,
    RawRows,
    Irreversible,
    PublicCode,
    SideChannels,
    Sandbox,
}

/// The state of a contract that bears on an approval.
pub(super) struct Surroundings {
    /// The viewer's member ID.
    pub(super) me: Option<String>,
    /// `None` if the viewer is not allowed to list the grants.
    pub(super) granted: Option<Vec<GrantedInput>>,
    pub(super) has_same_result_terms: bool,
    /// `None` if the viewer is not allowed to read the policy.
    pub(super) admission: Option<Admission>,
}

impl WarningKind {
    /// Returns whether the warning says that somebody can obtain rows without a review.
    pub fn is_prominent(self) -> bool {
        matches!(
            self,
            Self::PrivateOutput
                | Self::PrivateOutputWithCode
                | Self::SparkTraffic
                | Self::TrustedHost
                | Self::UnprotectedRunner
        )
    }

    /// Returns whether every job has this warning.
    pub fn is_general(self) -> bool {
        GENERAL_WARNINGS.iter().any(|(kind, _)| *kind == self)
    }
}

impl ApprovalFacts {
    /// Stands for the [general](WarningKind::is_general) warnings where they are not listed.
    pub const GENERAL_RISK: &str = "A job can leak raw rows to its first reviewer or through timing, even if you \
        reject the output. Its code and parameters stay public.";

    /// Returns the facts without those that only repeat a default, the contract's terms or a warning.
    pub fn essentials(&self, definition: &JobDefinition) -> Vec<Fact> {
        let job = &definition.job;
        let warns = |kind| self.warnings.iter().any(|warning| warning.kind == kind);
        let machines = self.facts.iter().filter(|fact| fact.kind == FactKind::Placement).count();
        let trusted_hosts = self
            .warnings
            .iter()
            .filter(|warning| warning.kind == WarningKind::TrustedHost && !warning.is_implied)
            .count();
        let is_essential = |fact: &&Fact| match fact.kind {
            FactKind::Environment | FactKind::Packages => {
                job.environment.is_none() || warns(WarningKind::CustomEnvironment)
            }
            FactKind::Limits => job.limits != protocol::jobs::JobLimits::default(),
            FactKind::Errors => job.errors.is_none(),
            FactKind::Store => !matches!(job.store, protocol::jobs::OutputStore::Service {}),
            FactKind::Reviewers | FactKind::ReadingOrder => warns(WarningKind::TermsChanged),
            // A machine without a warning appears only here.
            FactKind::Placement => machines > trusted_hosts,
            _ => true,
        };
        self.facts.iter().filter(is_essential).cloned().collect()
    }
    /// Describes a version of a job.
    pub async fn read(service: &Service, version: &JobVersion, names: &Names) -> client::Result<Self> {
        Self::of_definition(service, &version.contract, &version.definition, names).await
    }

    /// Describes a job that need not have been proposed.
    pub async fn of_definition(
        service: &Service,
        contract: &str,
        definition: &JobDefinition,
        names: &Names,
    ) -> client::Result<Self> {
        let terms = read_terms(service, contract).await?;
        let surroundings = Surroundings {
            me: caller(service).map(str::to_owned),
            granted: visible_grants(service, contract).await?,
            has_same_result_terms: terms.results.as_ref() == Some(&definition.job.results),
            admission: Admission::read(service, contract).await?,
        };
        Ok(Self::new(definition, &surroundings, names))
    }

    pub(super) fn new(definition: &JobDefinition, surroundings: &Surroundings, names: &Names) -> Self {
        let mut approval = Self {
            facts: facts_of(definition, names),
            warnings: Vec::new(),
            hidden_characters: hidden_characters(&definition.script),
        };
        for file in definition.source_files() {
            let subject =
                if definition.job.main.is_some() { format!("The file {}", file.path) } else { "The script".to_owned() };
            approval.warn_about_file(&file, &subject);
        }
        if definition.job.environment.as_ref().is_some_and(|environment| environment_name(environment).is_none()) {
            let text = "This version of cgs does not ship the job's environment. Its packages can run code outside the \
                        sandbox, so you must trust them as you trust the runner. Ask for the lock file, and compare \
                        its SHA-256 digest.";
            approval.warn(WarningKind::CustomEnvironment, text);
        }
        let granted = surroundings.granted.as_deref();
        if let Some(text) = granted.and_then(|granted| outdated_note(&definition.job, granted, names)) {
            approval.warn(WarningKind::InputReplaced, text);
        }
        for input in definition.job.inputs.values() {
            approval.warn_about_input(input, surroundings, names);
        }
        if error_output(&definition.job) == Some(ErrorOutput::Details) {
            let text = "The job shows error messages, which can quote any owner's rows. The first reviewer reads them \
                        even if you reject the output.";
            approval.warn(WarningKind::ErrorDetails, text);
        }
        if !surroundings.has_same_result_terms {
            let text = "The contract's reviewers or recipients differ from those in this job. Unless only a party's \
                        member ID has changed, the job cannot run and must be proposed again.";
            approval.warn(WarningKind::TermsChanged, text);
        }
        approval.add_placement(&definition.job, surroundings, names);
        approval.warn_about_private_outputs(&definition.job, names);
        approval.warn_about_spark(definition.job.kind);
        for (kind, text) in GENERAL_WARNINGS {
            let text = match kind {
                WarningKind::Sandbox if definition.job.kind.is_spark() => SPARK_SANDBOX,
                _ => text,
            };
            approval.warn(kind, text);
        }
        approval
    }

    fn warn_about_file(&mut self, file: &SourceFile, subject: &str) {
        let mut warn = |kind, text| {
            let file = Some(file.path.clone());
            self.warnings.push(Warning { kind, text, file, is_implied: false });
        };
        let place = |found: &HiddenCharacter| format!("U+{:04X} on line {}", u32::from(found.character), found.line);
        if let Some(places) = list_places(file.hidden_characters.iter().map(place)) {
            let text = format!(
                "{subject} contains invisible or direction-changing characters, which can disguise what it does: \
                 {places}. They are shown as escapes such as \\u{{202e}}."
            );
            warn(WarningKind::HiddenCharacters, text);
        }
        let lines = right_to_left_lines(&file.text);
        if let Some(places) = list_places(lines.iter().map(|line| format!("line {line}"))) {
            let text = format!(
                "{subject} contains right-to-left letters, around which the code can appear in another order than it \
                 runs: {places}."
            );
            warn(WarningKind::HiddenCharacters, text);
        }
        let characters = non_ascii_characters(&file.text);
        let lines = characters.iter().map(|(line, _)| line).dedup().join(", ");
        // Every line is listed, because harmless accents in comments could otherwise crowd out the one that matters.
        if let Some((_, example)) = characters.first() {
            let text = format!(
                "{subject} contains characters outside ASCII, such as U+{:04X}. They can make two different names \
                 look the same, or imitate a quotation mark. Check these lines: {lines}.",
                u32::from(*example)
            );
            warn(WarningKind::NonAsciiCharacters, text);
        }
        let encoding = declared_encoding(&file.text).filter(|_| file.path.ends_with(".py"));
        if let Some(encoding) = encoding {
            let text = format!(
                "{subject} declares the encoding {encoding}, although it is stored as UTF-8. Such a declaration can \
                 make Python read a comment as code. Ask the author to remove it."
            );
            warn(WarningKind::SourceEncoding, text);
        }
    }

    fn add_placement(&mut self, job: &Job, surroundings: &Surroundings, names: &Names) {
        let Some(admission) = &surroundings.admission else {
            let text = "You cannot read the contract's attestation policy, which decides where the job runs and who \
                        can read its inputs there.";
            return self.warn(WarningKind::UnknownRunner, text);
        };
        if !admission.admits_clean_rooms() {
            let text = "The contract's attestation policy admits no clean room yet. The vote on that policy decides \
                        where the job runs and who can read its inputs there.";
            self.warn(WarningKind::UnknownRunner, text);
        }
        let placement = admission.describe(job, names);
        for text in placement.machines {
            self.facts.push(Fact::new(FactKind::Placement, text));
        }
        // An owner allows trusted hosts for each input separately, and has then been told what they can do.
        let mut own = job.inputs.values().filter(|input| surroundings.me.as_ref() == Some(&input.owner)).peekable();
        let is_implied =
            own.peek().is_some() && own.all(|input| admission.on_trusted_hosts.contains(&input.secret_id()));
        for text in placement.trusted_hosts {
            self.warnings.push(Warning { kind: WarningKind::TrustedHost, text, file: None, is_implied });
        }
        for text in placement.unprotected {
            self.warn(WarningKind::UnprotectedRunner, text);
        }
    }

    fn warn_about_spark(&mut self, kind: ScriptKind) {
        if kind.is_spark() {
            let text = "The runners' hosts and the storage providers see which ranges of each input Spark reads, and \
                        anyone on the network sees how much traffic flows. A malicious script can use this to signal \
                        rows to them quickly, without any review. Even an honest query reveals roughly how many rows \
                        match its filters, and how unevenly its keys are distributed.";
            self.warn(WarningKind::SparkTraffic, text);
        }
        if kind == ScriptKind::SparkSql {
            let text = "Spark SQL can run arbitrary code in the sandbox, for example with TRANSFORM, java_method or \
                        reflect. Read the script as carefully as a program.";
            self.warn(WarningKind::SparkSqlCode, text);
        }
    }

    fn warn_about_private_outputs(&mut self, job: &Job, names: &Names) {
        for (name, output) in &job.private_outputs {
            let recipient = names.of(&output.recipient);
            let mut text = format!(
                "Only {recipient} can read the output {name}. It can contain any owner's rows, up to {} KiB in each \
                 run, and no other reviewer will see it. Reading the code is the only check.",
                output.size_kib
            );
            if job.results.reviewers.len() > 2 {
                text += " A reviewer that reads first could pass the encrypted file on before the others approve.";
            }
            self.warn(WarningKind::PrivateOutput, text);
        }
        for input in job.inputs.values().filter(|input| input.is_code && !job.private_outputs.is_empty()) {
            let text = format!(
                "The job has both a private output and the code input {}. If the script executes that input, it can \
                 copy rows into the private output, and neither the code that you read nor the review will show it.",
                input_name(input, names)
            );
            self.warn(WarningKind::PrivateOutputWithCode, text);
        }
    }

    fn warn_about_input(&mut self, input: &JobInput, surroundings: &Surroundings, names: &Names) {
        let name = input_name(input, names);
        let owner = names.of(&input.owner);
        if input.is_code {
            let text = format!(
                "The input {name} is code or a model that the other owners have not read. If the script executes it, \
                 for example by loading a pickle file, {owner} decides what happens to every input."
            );
            self.warn(WarningKind::UnreadCode, text);
        }
        if input.later_versions {
            let text = format!(
                "The input {name} is not pinned. Without another approval, {owner} can replace it with any file, \
                 even one that singles out a person in another input."
            );
            let is_implied = surroundings.me.as_ref() == Some(&input.owner);
            self.warnings.push(Warning { kind: WarningKind::LaterVersions, text, file: None, is_implied });
        }
    }

    fn warn(&mut self, kind: WarningKind, text: impl Into<String>) {
        self.warnings.push(Warning { kind, text: text.into(), file: None, is_implied: false });
    }
}

fn list_places(places: impl Iterator<Item = String>) -> Option<String> {
    let places = crate::abridge(places.dedup(), MAX_PLACES_SHOWN);
    (!places.is_empty()).then(|| places.join(", "))
}
