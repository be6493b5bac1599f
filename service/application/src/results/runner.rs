//! What a result's description says about a run of a job. A statement about the run's output discloses these fields.
//!
//! The runner's evidence must stay private (D48), and the public records contain only its digest. The service therefore
//! copies the claims that identify the software into the result's description, which the commitment covers.

use crypto::Digest;
use serde_json::{Map, Value, json};

use crate::attested::{AdmittedRequest, accepts_simulated};

/// A policy can omit this claim if it lists the utility VM's endorser, but an outsider may know only the measurement.
const LAUNCH_MEASUREMENT: &str = "x-ms-sevsnpvm-launchmeasurement";

/// The SHA-256 digests that tie a result to its run.
#[derive(Debug, Clone, Copy)]
pub(crate) struct RunDigests {
    pub(crate) manifest: Digest,
    /// The digest of the answered question's record. The run's ID would not be enough, because it can be used again
    /// with other parameters after a recovery has lost the run.
    pub(crate) question: Digest,
}

impl RunDigests {
    pub(super) fn add_to_description(self, description: &mut Map<String, Value>, runner: &AdmittedRequest) {
        description.insert("manifest".into(), hex::encode(self.manifest).into());
        description.insert("question".into(), hex::encode(self.question).into());
        description.insert("runner".into(), describe(runner));
    }
}

/// Returns `{platform, claims, fresh, simulated}` for the clean room that sent `request`. The claims identify its
/// software, but not its machine.
fn describe(request: &AdmittedRequest) -> Value {
    let kind = request.kind();
    let claims = request.claims();
    let identifying = kind.admitting(claims);
    let is_disclosed = |name: &str| {
        identifying.contains_key(name) || kind.required_claims().contains(&name) || name == LAUNCH_MEASUREMENT
    };
    let disclosed: Map<String, Value> = claims
        .iter()
        .filter(|(name, _)| is_disclosed(name))
        .map(|(name, value)| (name.clone(), value.clone()))
        .collect();
    json!({
        "platform": kind.name,
        "claims": disclosed,
        "fresh": kind.with_nonce(claims) == *claims,
        "simulated": accepts_simulated(),
    })
}
