//! The content of a verified statement, and its description for people.

use std::collections::BTreeMap;

use client::TxId;
use itertools::Itertools;
use protocol::jobs::{JobEnvironment, RunnerGroup, ScriptKind};
use serde::{Serialize, Serializer};
use serde_json::{Map, Value, json};
use text_diff::{one_line, visible};

use super::{runner::StatedRunner, signatures::MemberApproval};
use crate::jobs::{environment_name, output::Outcome};

/// The sentences that state what every statement depends on.
const RELIANCE: &str = "The service verified the runner's evidence and the approvals, so this statement is only as \
    trustworthy as the service.\nThe statement does not show whether a TEE protects the service. To check that, verify \
    the service.";

const PACKAGES_PER_LINE: usize = 4;

/// What a statement proves, given an honest service. Members appear only by ID, because nothing in a statement proves
/// a member's name.
#[derive(Debug, Clone, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct VerifiedStatement {
    pub contract_id: String,
    pub run_id: String,
    pub job: StatedJob,
    pub parameters: Map<String, Value>,
    /// The inputs, keyed by the identifiers under which the script read them.
    pub inputs: BTreeMap<String, StatedInput>,
    pub outcome: Outcome,
    pub output: StatedOutput,
    pub runner: StatedRunner,
    /// The ID of the member that requested the run.
    pub requested_by: String,
    /// The inputs' owners, who approved the job.
    pub approvals: Vec<MemberApproval>,
    /// The reviewers that the job lists.
    pub reviews: Vec<MemberApproval>,
    /// The time at which the runner answered, by the service's clock.
    pub answered_at: String,
    #[serde(serialize_with = "serialize_transaction")]
    pub answer_transaction_id: TxId,
    /// The time at which the last reviewer approved the result, by the service's clock.
    pub released_at: String,
    #[serde(serialize_with = "serialize_transaction")]
    pub release_transaction_id: TxId,
}

/// The job that was run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct StatedJob {
    pub document_id: String,
    /// The hex-encoded SHA-256 hash of the document's data, which the owners signed.
    pub digest: String,
    pub kind: ScriptKind,
    pub script: String,
    pub script_sha256: String,
    /// The script's file name, if the job specifies one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub main: Option<String>,
    /// The text of the other source files, by path.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub environment: Option<JobEnvironment>,
}

/// An input, in the version that the run read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
#[serde(rename_all = "camelCase")]
pub struct StatedInput {
    /// The owner's member ID.
    pub owner: String,
    /// The name under which the owner granted the data set.
    pub data: String,
    /// The hex-encoded root digest of the encrypted file.
    pub version: String,
    /// Whether this is the version in the approval, as opposed to a later version that the approval allows.
    pub is_approved_version: bool,
    /// Whether the input is code or a model, which the statement does not contain.
    pub is_code: bool,
}

/// The output file that a statement is about.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct StatedOutput {
    pub name: String,
    pub size: u64,
    pub sha256: String,
    /// For a private output, the ID of the only member that could read the file.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recipient: Option<String>,
}

impl VerifiedStatement {
    /// Describes the statement as labelled texts. A text can have several lines, but line breaks and terminal escapes
    /// that a member or the script chose are escaped.
    pub fn facts(&self) -> Vec<(&'static str, String)> {
        let job = &self.job;
        let output = &self.output;
        let reviewed = match output.recipient {
            Some(_) => "approved the release",
            None => "approved the output",
        };
        let at = |time: &str, transaction: TxId| vec![format!("{time}, in transaction {transaction}")];
        let mut facts = vec![
            ("contract", vec![self.contract_id.clone()]),
            ("job", vec![job.document_id.clone()]),
            ("run", vec![self.run_id.clone()]),
        ];
        facts.extend(job.facts());
        facts.push(("parameters", list_values(&self.parameters)));
        facts.extend(self.inputs.iter().map(|(name, input)| ("input", input.describe(name))));
        facts.extend([
            ("outcome", vec![describe_outcome(self.outcome)]),
            ("output", output.describe()),
            ("requested by", vec![format!("member {}", self.requested_by)]),
            ("owners", list_members(&self.approvals, "approved the job")),
            ("reviewers", list_members(&self.reviews, reviewed)),
            ("answered", at(&self.answered_at, self.answer_transaction_id)),
            ("released", at(&self.released_at, self.release_transaction_id)),
            ("runner", self.runner.explanation.clone()),
            ("platform", vec![self.runner.describe_platform()]),
            ("claims", list_values(&self.runner.claims)),
        ]);
        facts.extend(self.runner.group.iter().map(|group| ("group", describe_group(group))));
        facts.push(("relies on", RELIANCE.lines().map(str::to_owned).collect()));
        let escape = |line: &String| visible(&one_line(line)).into_owned();
        let join = |lines: Vec<String>| lines.iter().map(escape).join("\n");
        facts.into_iter().map(|(label, lines)| (label, join(lines))).collect()
    }
}

impl StatedJob {
    fn facts(&self) -> Vec<(&'static str, Vec<String>)> {
        let language = self.kind.title();
        let name = self.main.as_ref().map(|main| format!("{main}, ")).unwrap_or_default();
        let mut facts = vec![("script", vec![format!("{name}{language}, SHA-256 {}", self.script_sha256)])];
        if !self.files.is_empty() {
            let files = self.files.iter().map(|(path, text)| format!("{path}, SHA-256 {}", crypto::sha256_hex(text)));
            facts.push(("other files", files.collect()));
        }
        if let Some(environment @ JobEnvironment { digest, packages }) = &self.environment {
            let name = environment_name(environment).unwrap_or("custom");
            facts.push(("environment", vec![format!("{name}, lock file with SHA-256 {digest}")]));
            let pins: Vec<String> = packages.iter().map(|(name, version)| format!("{name} {version}")).collect();
            facts.push(("packages", pins.chunks(PACKAGES_PER_LINE).map(|line| line.join(", ")).collect()));
        }
        facts
    }
}

impl StatedOutput {
    fn describe(&self) -> Vec<String> {
        let mut lines = vec![format!("{:?}", self.name), format!("SHA-256 {}, size {}", self.sha256, self.size)];
        if let Some(recipient) = &self.recipient {
            lines.push(format!("This is a private output for member {recipient}."));
            lines.push("The other reviewers DID NOT READ this file.".to_owned());
        }
        lines
    }
}

impl StatedInput {
    fn describe(&self, identifier: &str) -> Vec<String> {
        let mut lines = vec![
            format!("{identifier}, the data set {:?} of member {}", self.data, self.owner),
            format!("version {}", self.version),
        ];
        if !self.is_approved_version {
            lines.push("The owner granted this version after the job was proposed, as the job allows.".to_owned());
        }
        if self.is_code {
            lines.push("This input is code or a model, which the statement does not contain.".to_owned());
        }
        lines
    }
}

fn describe_group(group: &RunnerGroup) -> Vec<String> {
    vec![
        format!("{} runners, all with this platform and these claims", group.members),
        format!("roster {}", group.roster),
    ]
}

fn describe_outcome(outcome: Outcome) -> String {
    let name = json!(outcome);
    let name = name.as_str().unwrap_or_default();
    if outcome == Outcome::Succeeded {
        return name.to_owned();
    }
    format!("{name}. The script DID NOT SUCCEED, so the output may be incomplete")
}

fn list_values(values: &Map<String, Value>) -> Vec<String> {
    if values.is_empty() {
        return vec!["none".to_owned()];
    }
    values.iter().map(|(name, value)| format!("{name} = {value}")).collect()
}

fn list_members(members: &[MemberApproval], approved: &str) -> Vec<String> {
    let describe = |MemberApproval { member_id, signed }: &MemberApproval| {
        if *signed {
            format!("member {member_id} {approved} (signature verified)")
        } else {
            format!("member {member_id}: no signature included, so only the service vouches for the approval")
        }
    };
    members.iter().map(describe).collect()
}

fn serialize_transaction<S: Serializer>(transaction: &TxId, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.collect_str(transaction)
}
