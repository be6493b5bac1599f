//! The request with which runners form a group for a Spark job's run, and learn each other's endpoints.

use std::net::SocketAddr;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use handler::{Caller, Output, Request, Result};
use kv::Tx;
use protocol::{api::RunState, jobs::Job};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use super::{
    check_allowed,
    leases::{RunRequest, parse_attempt},
    require_open_to, seating,
};
use crate::{
    attested::{AttestedContext, AttestedResult, bodies::WithSignedData, record_attestation},
    charges::verify_signed_request,
    evidence::EvidenceQueue,
    groups::{Group, RunnerEndpoint, Seat, SeatLookup},
    jobs,
    records::{JsonFields, invalid},
    results::assurance_of,
    secrets,
    terms::Lineage,
};

/// Maximum length of a runner's address, in bytes.
const MAX_ADDRESS_BYTES: usize = 64;

/// Maximum size of a runner's TLS certificate, in bytes.
const MAX_CERTIFICATE_BYTES: usize = 1024;

/// A runner's view of its group.
#[derive(Debug, Serialize, JsonSchema)]
pub struct GroupMembership {
    /// The runner's number. The leader has number 0.
    member: u32,
    /// The number of runners that the job needs, including the leader.
    size: u32,
    /// The number of runners that have joined.
    joined: u32,
    /// The leader's endpoint.
    leader: RunnerEndpoint,
    /// Whether the leader has started this attempt.
    begun: bool,
    /// The hex-encoded hash chain over the roster, once the group is full.
    #[serde(skip_serializing_if = "Option::is_none")]
    digest: Option<String>,
    /// All members' endpoints in the order of their numbers. Only the leader of a full group receives them.
    #[serde(skip_serializing_if = "Option::is_none")]
    roster: Option<Vec<RunnerEndpoint>>,
}

/// `POST /app/contracts/{contractId}/questions/{questionId}/join`: gives a runner a seat in an attempt's group, which the
/// lease holder's request opens. The runner signs `{runner, attempt, address, certificate}`. A repeated request writes
/// nothing, and checks consent as [`super::renew`] does.
///
/// # Errors
/// The errors of [`super::begin`], and of a request for an input's key; 403 `GroupMismatch`; 409 `GroupForming` or
/// `GroupFull`.
pub fn join(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, WithSignedData>,
    context: &mut AttestedContext,
) -> AttestedResult<GroupMembership> {
    let (request, data) = verify_signed_request(tx, caller, &input, context)?;
    let run = RunRequest::read(tx, &request, input.param("questionId"), context)?;
    let (holder, attempt) = parse_attempt(&data)?;
    let endpoint = parse_endpoint(&data)?;
    run.require_permitted(tx)?;
    let id = run.full_id();
    let seated = Group::of_attempt(tx, id, attempt)?.zip(SeatLookup::Holder(&holder).find(tx, id)?);
    if let Some((group, member)) = seated {
        check_repeat(tx, &run, &group, member, &endpoint)?;
        return respond(tx, &run, group, member);
    }
    let job = seating::require_spark_job(tx, &run.question)?;
    let seat = Seat {
        holder,
        key: request.key_digest(),
        endpoint,
        assurance: assurance_of(&request),
        room: record_attestation(tx, context, &request, run.now.date, Some(EvidenceQueue::Routine))?.into(),
    };
    let group = seating::group_to_join(tx, id, (&run.question, &job), attempt, &seat)?;
    let member = group.joined;
    let group = group.add(tx, id, &seat)?;
    check_entitled(tx, &run, &job)?;
    respond(tx, &run, group, member)
}

/// Checks that the runner could start the run and receive its keys, because members send each other the inputs' rows.
fn check_entitled(tx: &mut Tx, run: &RunRequest<'_>, job: &Job) -> Result {
    let contract = run.request.contract();
    if run.question.state == RunState::Asked {
        let lineage = Lineage::read(tx, contract)?;
        check_allowed(tx, &lineage, &run.question, &run.now)?;
        jobs::inputs::require_approved_versions(tx, contract, job)?;
    }
    require_open_to(tx, run.request, &run.question, run.context)?;
    for input in job.inputs.values() {
        secrets::find(tx, run.request, &input.secret_id())?;
    }
    Ok(())
}

fn check_repeat(tx: &mut Tx, run: &RunRequest<'_>, group: &Group, member: u32, endpoint: &RunnerEndpoint) -> Result {
    let lease = run.lease(tx)?;
    lease.require_current(&lease.holder, group.attempt, &run.question)?;
    // A new primary keeps a full group for as long as it keeps the lease.
    if !(group.is_full() && lease.is_held(run.clock())) {
        seating::require_live(tx, run.full_id(), group, &run.now)?;
    }
    group.require_match(&assurance_of(run.request))?;
    if Seat::read(tx, run.full_id(), member)?.endpoint != *endpoint {
        return Err(invalid("The runner has already joined with another address or certificate."));
    }
    Ok(())
}

fn respond(tx: &mut Tx, run: &RunRequest<'_>, group: Group, member: u32) -> AttestedResult<GroupMembership> {
    let begun = run.lease(tx)?.has_begun;
    let mut endpoint = |number| Seat::read(tx, run.full_id(), number).map(|seat| seat.endpoint);
    let leader = endpoint(0)?;
    let is_full = group.is_full();
    let roster = (is_full && member == 0).then(|| (0..group.size).map(endpoint).collect::<Result<_>>());
    let membership = GroupMembership {
        member,
        size: group.size,
        joined: group.joined,
        leader,
        begun,
        digest: is_full.then_some(group.digest),
        roster: roster.transpose()?,
    };
    Ok(Output::from_body(&membership)?.into())
}

fn parse_endpoint(data: &Value) -> Result<RunnerEndpoint> {
    let address = data.text("address").unwrap_or_default();
    let is_reachable = |parsed: SocketAddr| parsed.port() != 0 && !parsed.ip().is_unspecified();
    if address.len() > MAX_ADDRESS_BYTES || !address.parse().is_ok_and(is_reachable) {
        return Err(invalid(
            "address must be the IP address and port at which other runners can connect, such as 10.0.0.5:7077.",
        ));
    }
    let certificate = data.text("certificate").unwrap_or_default();
    let length = STANDARD.decode(certificate).map_or(0, |der| der.len());
    if !(1..=MAX_CERTIFICATE_BYTES).contains(&length) {
        return Err(invalid(format!("certificate must be 1 to {MAX_CERTIFICATE_BYTES} bytes of DER in base64.")));
    }
    Ok(RunnerEndpoint { address: address.to_owned(), certificate: certificate.to_owned() })
}
