//! Whose word a statement is: that of attested software, of a trusted host's operator, or of nobody.

use attestation::Platform;
use protocol::jobs::RunnerGroup;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use crate::policies::lint::{self, HOST_DATA};

/// The evidence kind of pods without a TEE, which anyone can forge.
const SAMPLE_PLATFORM: &str = "sample";

/// The debug status in a verifier's token. Hardware evidence from a debuggable machine is never accepted, but a policy
/// can accept such a token.
const DEBUG_STATUS: &str = "dbgstat";

/// What the runner's evidence proves about the software that produced an output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Assurance {
    /// The evidence is simulated or identifies no software, so any program could have produced the output.
    None,
    /// The runner had no TEE, and the output is its operator's word.
    TrustedHost,
    /// The service verified the evidence of a TEE, which identifies the runner's software.
    Attested,
}

/// The clean room that answered a run, as the service described it.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct StatedRunner {
    pub assurance: Assurance,
    /// The kind of evidence, named as in policies.
    pub platform: String,
    /// The name that the members voted for a trusted host's operator.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub operator: Option<String>,
    /// The claims that identify the software, such as its measurement or host data.
    pub claims: Map<String, Value>,
    /// Whether the service accepted evidence from simulated processors, so that no real TEE is proven.
    pub simulated: bool,
    /// For a Spark job, the runners that executed it together. The other fields apply to all of them.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<RunnerGroup>,
    /// The conclusion and its conditions, as sentences.
    pub explanation: Vec<String>,
}

/// The `runner` field of a result's description.
#[derive(Deserialize)]
pub(super) struct RunnerRecord {
    platform: String,
    claims: Map<String, Value>,
    /// Whether the evidence bound a nonce from the service.
    fresh: bool,
    /// Whether the service accepted evidence from simulated hardware.
    simulated: bool,
    pub(super) group: Option<RunnerGroup>,
}

impl StatedRunner {
    pub(super) fn new(record: RunnerRecord, operator: Option<String>) -> Self {
        let (assurance, explanation) = match (&operator, record.reason_for_distrust()) {
            (Some(operator), _) => (Assurance::TrustedHost, explain_trusted_host(operator)),
            (None, Some(reason)) => (Assurance::None, explain_distrust(reason)),
            (None, None) => (Assurance::Attested, record.explain_attestation()),
        };
        Self {
            assurance,
            platform: record.platform,
            operator,
            claims: record.claims,
            simulated: record.simulated,
            group: record.group,
            explanation,
        }
    }

    pub(super) fn describe_platform(&self) -> String {
        if self.simulated && self.operator.is_none() {
            return format!("{}, on a SIMULATED processor as far as this statement shows", self.platform);
        }
        self.platform.clone()
    }
}

impl RunnerRecord {
    /// Returns a clause that says why the evidence identifies no software, if that is so.
    fn reason_for_distrust(&self) -> Option<&'static str> {
        let without_tee = [SAMPLE_PLATFORM, Platform::Virtual.name(), Platform::TrustedHost.name()];
        if without_tee.contains(&self.platform.as_str()) {
            Some("it does not come from a TEE")
        } else if self.claims.get(HOST_DATA).is_some_and(lint::allows_everything) {
            Some("its container policy allows any program, as does that of the published sample evidence")
        } else if self.claims.get(DEBUG_STATUS).is_some_and(allows_debugging) {
            Some("the host could debug the machine")
        } else if self.simulated {
            Some("the service accepted evidence from simulated hardware, which anyone can forge")
        } else if self.claims.is_empty() {
            Some("it identifies no software")
        } else {
            None
        }
    }

    fn explain_attestation(&self) -> Vec<String> {
        let mut sentences = vec![
            "This is the word of an attested runner.".to_owned(),
            "Compare its claims with the values that you compute for a runner image that you trust.".to_owned(),
        ];
        if !self.fresh {
            sentences.push(
                "Its evidence bound no nonce. It may have been recorded earlier, and proves nothing if its key has \
                 been published."
                    .to_owned(),
            );
        }
        let third_parties = lint::describe_trusted_parties(&self.claims);
        sentences.extend(third_parties.as_deref().map(text_diff::sentence));
        sentences
    }
}

/// Every status without debugging starts with `disabled`, such as `disabled-since-boot`.
fn allows_debugging(status: &Value) -> bool {
    !status.as_str().is_some_and(|status| status.starts_with("disabled"))
}

fn explain_trusted_host(operator: &str) -> Vec<String> {
    vec![
        format!("This is the word of the operator {operator:?}, whose trusted host ran the job."),
        "No hardware protected the run and the software was not attested, so the operator could have chosen any output."
            .to_owned(),
    ]
}

fn explain_distrust(reason: &str) -> Vec<String> {
    vec![
        format!("The runner's evidence PROVES NOTHING, because {reason}."),
        "Any program could have produced this output.".to_owned(),
    ]
}
