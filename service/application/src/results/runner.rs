//! What a result's description says about a run of a job. A statement about the run's output discloses these fields.
//!
//! The runner's evidence must stay private (D48), and the public records contain only its digest. The service therefore
//! copies the claims that identify the software into the result's description, which the commitment covers.

use std::collections::BTreeMap;

use attestation::claims::LAUNCH_MEASUREMENT;
use crypto::Digest;
use protocol::jobs::RunnerGroup;
use serde_json::{Map, Value, json};

use crate::{
    attested::{AdmittedRequest, accepts_simulated},
    groups::{Assurance, Group},
};

/// The SHA-256 digests that tie a result to its run.
#[derive(Debug, Clone)]
pub(crate) struct RunDigests {
    pub(crate) manifest: Digest,
    /// The digest of the answered question's record. The run's ID would not be enough, because it can be used again
    /// with other parameters after a recovery has lost the run.
    pub(crate) question: Digest,
    /// The group that executed the script, with the digest of its roster.
    pub(crate) group: Option<Group>,
}

impl RunDigests {
    pub(super) fn add_to_description(self, description: &mut Map<String, Value>, runner: &AdmittedRequest) {
        description.insert("manifest".into(), hex::encode(self.manifest).into());
        description.insert("question".into(), hex::encode(self.question).into());
        description.insert("runner".into(), describe(runner, self.group));
    }
}

/// Returns what a statement would say about the clean room that sent `request`.
pub(crate) fn assurance_of(request: &AdmittedRequest) -> Assurance {
    let software = json!([request.kind().name, disclosed_claims(request)]);
    Assurance {
        software: crypto::sha256_hex(software.to_string()),
        fresh: request.kind().with_nonce(request.claims()) == *request.claims(),
        simulated: accepts_simulated(),
    }
}

/// Returns `{platform, claims, fresh, simulated, group?}`, which holds for the clean room that sent `request` and for
/// every member of its group.
fn describe(request: &AdmittedRequest, group: Option<Group>) -> Value {
    let own = assurance_of(request);
    let members = group.as_ref().map_or(&own, |group| &group.assurance);
    let mut runner = json!({
        "platform": request.kind().name,
        "claims": disclosed_claims(request),
        "fresh": own.fresh && members.fresh,
        "simulated": own.simulated || members.simulated,
    });
    if let (Some(fields), Some(group)) = (runner.as_object_mut(), group) {
        let group = RunnerGroup { members: group.size, roster: group.digest };
        fields.insert("group".into(), json!(group));
    }
    runner
}

/// Returns the claims that identify a clean room's software, but not its machine.
fn disclosed_claims(request: &AdmittedRequest) -> BTreeMap<&String, &Value> {
    let kind = request.kind();
    let claims = request.claims();
    let identifying = kind.admitting(claims);
    let is_disclosed = |name: &str| {
        // A policy can omit the measurement if it lists the utility VM's endorser, which an outsider may not know.
        identifying.contains_key(name) || kind.required_claims().contains(&name) || name == LAUNCH_MEASUREMENT
    };
    claims.iter().filter(|(name, _)| is_disclosed(name)).collect()
}
