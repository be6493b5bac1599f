//! Says where a job can run and who can read its inputs there, according to the contract's attestation policy.

use attestation::{EvidenceKind, TrustedOperator};
use client::{ClientError, Names, NextPolicy, Service};
use itertools::Itertools;
use protocol::jobs::Job;
use serde_json::{Map, Value};
use strict_input::json::as_list;

use super::facts::{input_name, join};
use crate::policies::lint::{self, HOST_DATA};

/// The state of a contract that determines which machines can obtain its data.
#[derive(Default)]
pub(super) struct Admission {
    pub(super) policy: Map<String, Value>,
    pub(super) next: Option<NextPolicy>,
    /// The IDs of the secrets that their owners allow trusted hosts to receive.
    pub(super) on_trusted_hosts: Vec<String>,
    /// The IDs of the secrets that have a delegate.
    pub(super) delegated: Vec<String>,
    pub(super) accepts_simulated: bool,
}

/// Sentences about the machines that can run a job.
#[derive(Default)]
pub(super) struct Placement {
    pub(super) machines: Vec<String>,
    pub(super) trusted_hosts: Vec<String>,
    /// Ways in which somebody other than an admitted TEE or a trusted host can read the inputs.
    pub(super) unprotected: Vec<String>,
}

impl Admission {
    /// Returns `None` if the viewer is not allowed to read the policy.
    pub(super) async fn read(service: &Service, contract: &str) -> client::Result<Option<Self>> {
        let found = tokio::try_join!(
            service.policy_status(contract),
            service.trusted_host_secrets(contract),
            service.delegates(contract),
            service.accepts_simulated_evidence(),
        );
        let (status, on_trusted_hosts, delegates, simulated) = match found {
            Err(ClientError::Refused { status: 403..=405, .. }) => return Ok(None),
            found => found?,
        };
        let of_secrets = delegates.into_iter().filter(|delegate| delegate.kind == "secrets");
        Ok(Some(Self {
            policy: status.present.claims,
            next: status.next,
            on_trusted_hosts,
            delegated: of_secrets.map(|delegate| delegate.id).collect(),
            accepts_simulated: simulated,
        }))
    }

    pub(super) fn admits_clean_rooms(&self) -> bool {
        EvidenceKind::of_policies().any(|kind| can_obtain_data(kind) && !kind.part(&self.policy).is_empty())
    }

    pub(super) fn describe(&self, job: &Job, names: &Names) -> Placement {
        let inputs_in = |secrets: &[String]| -> Vec<String> {
            let inputs = job.inputs.values().filter(|input| secrets.contains(&input.secret_id()));
            inputs.map(|input| input_name(input, names)).collect()
        };
        let mut placement = Placement::default();
        let next = self.next.iter();
        let next = next.map(|next| (format!("From {}: ", crate::format_moment(&next.from)), &next.claims));
        for (when, policy) in [(String::new(), &self.policy)].into_iter().chain(next) {
            for kind in EvidenceKind::of_policies().filter(|kind| can_obtain_data(kind)) {
                let part = kind.part(policy);
                if kind.has(TrustedOperator::CLAIM) {
                    placement.add_trusted_hosts(&when, &part, &inputs_in(&self.on_trusted_hosts), job);
                } else if !part.is_empty() {
                    placement.add_attested(&when, kind, &part, self.accepts_simulated);
                }
            }
        }
        placement.unprotected.extend(inputs_in(&self.delegated).iter().map(|input| {
            format!(
                "A clean room has delegated the key of {input}, so software on which the parties have not voted may \
                 also obtain it."
            )
        }));
        placement
    }
}

impl Placement {
    fn add_trusted_hosts(&mut self, when: &str, part: &Map<String, Value>, allowed: &[String], job: &Job) {
        let access = match allowed.len() {
            0 => "can read each input once its owner allows trusted hosts, which none does yet".to_owned(),
            count if count < job.inputs.len() => format!(
                "can read {}, and the other inputs once their owners allow trusted hosts",
                join(allowed.to_vec())
            ),
            _ => format!("can read {}", join(allowed.to_vec())),
        };
        for operator in TrustedOperator::listed_in(part) {
            let machine = format!("{when}The trusted host {operator}, without a TEE.");
            self.machines.push(machine);
            self.trusted_hosts.push(format!(
                "{when}The job can run on a trusted host, where no hardware protects the data. Its operator, {:?}, \
                 {access}. The operator can also read all output, and run other code than this job.",
                operator.name
            ));
        }
    }

    fn add_attested(&mut self, when: &str, kind: &EvidenceKind, part: &Map<String, Value>, accepts_simulated: bool) {
        let weaknesses = weaknesses(part, accepts_simulated);
        let software = part.iter().filter(|(claim, _)| lint::identifies_software(kind, claim));
        let software = software.map(|(claim, values)| {
            let values = as_list(values).iter().join(" or ");
            format!("{claim} {values}")
        });
        let software = match software.collect::<Vec<_>>() {
            claims if claims.is_empty() => "any software".to_owned(),
            claims => join(claims),
        };
        let mut sentences = vec![text_diff::sentence(&format!("{} with {software}", kind.holders))];
        sentences.push(match weaknesses.is_empty() {
            true => "The TEE hides the inputs from its host, but this software can read them, so compare the values \
                     with a runner image that you trust."
                .to_owned(),
            false => "This policy does not protect the inputs.".to_owned(),
        });
        let third_parties = lint::describe_trusted_parties(part);
        sentences.extend(third_parties.as_deref().map(text_diff::sentence));
        self.machines.push(format!("{when}{}", sentences.join(" ")));
        let warn = |weakness| format!("{when}The inputs are not protected: {weakness}.");
        self.unprotected.extend(weaknesses.iter().map(warn));
    }
}

/// Returns a clause for each way in which a policy for one kind of evidence fails to confine the data to a TEE.
fn weaknesses(part: &Map<String, Value>, accepts_simulated: bool) -> Vec<String> {
    let accepts = |is_weak: fn(&str, &Value) -> bool| {
        let mut claims = part.iter();
        claims.any(|(claim, values)| as_list(values).iter().any(|value| is_weak(claim, value)))
    };
    let allows_any_program = accepts(|claim, value| claim == HOST_DATA && lint::allows_everything(value));
    let allows_debugging = accepts(|claim, value| match value {
        Value::String(status) => claim == "dbgstat" && !status.starts_with("disabled"),
        value => claim.ends_with("debuggable") && *value == true,
    });
    let reasons = [
        allows_any_program.then_some(
            "the policy accepts a container policy that allows any program, as the published sample evidence has. Use \
             only synthetic data",
        ),
        allows_debugging.then_some("the policy accepts machines in debug mode, whose memory the host can read"),
        accepts_simulated.then_some("the service accepts evidence from simulated hardware, which anyone can forge"),
        lint::unproven_registers(part),
        lint::unproven_token_claims(part),
    ];
    let mut weaknesses = lint::permissiveness_warnings(part);
    weaknesses.extend(client::protection::external_verifier_warnings(part));
    weaknesses.extend(reasons.into_iter().flatten().map(str::to_owned));
    weaknesses
}

/// Holders of bearer tokens, which have an `oid` claim, can only record events.
fn can_obtain_data(kind: &EvidenceKind) -> bool {
    !kind.has("oid")
}
