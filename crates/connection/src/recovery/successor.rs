//! Verifies that a recovered service with a new identity is the successor to the service that a client knows.

use std::collections::BTreeSet;

use base64::prelude::*;
use crypto::{Certificate, cose::Sign1, sha256, sha256_parts};
use protocol::{JsonFields, api::Network};
use serde::Deserialize;
use serde_json::Value;

use super::{Recovered, Recoveries, Recovery, SignedRequest};
use crate::{
    ClientError, Connection, NodePolicy, Result, Witness, Witnesses,
    concurrent::first_success,
    endpoint::{AttestationGate, Endpoint},
    error::combine_failures,
    witnesses::key_id,
};

const NO_WITNESSES_MESSAGE: &str = "the service has a new key, and this client cannot verify a recovery because it has not stored \
     the members' certificates";

/// Maximum number of consecutive handovers whose referrals are followed.
const MAX_REFERRALS: usize = 8;

const OPEN_SERVICE_ACTION: &str = "transition_service_to_open";

/// A recovered service whose new identity the previous service's members have vouched for with their signatures.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Successor {
    /// The recovered service's certificate.
    pub certificate: Certificate,
    /// The recoveries that lead from the known identity to the new identity, oldest first.
    pub recoveries: Vec<Recovered>,
    /// The members of the previous service, as stored by the client, now associated with the recovered service's key.
    pub witnesses: Witnesses,
    /// The URL to which a node that has handed over referred the client, if any.
    pub moved_to: Option<String>,
}

/// A service whose identity has not been verified yet.
#[derive(Debug)]
pub struct CandidateService {
    pub url: String,
    pub certificate: Certificate,
    network: Network,
    /// Whether `url` came from a node that has handed over.
    pub has_moved: bool,
}

impl CandidateService {
    /// Fetches the certificate of the service at `url`, or of its successor. If `policy` is set, the node is attested first.
    pub async fn fetch(url: &str, policy: Option<&NodePolicy>) -> Result<Self> {
        let mut found = Self::fetch_at(url, policy).await;
        for _ in 0..MAX_REFERRALS {
            let Err(ClientError::ServiceChanged { url, .. }) = &found else {
                break;
            };
            let Some(next) = Endpoint::for_unknown_service(url, None)?.successor_url().await else {
                break;
            };
            found = match Self::fetch_at(&next, policy).await {
                Err(ClientError::Unreachable { url, why }) => Err(ClientError::Unreachable {
                    url,
                    why: format!("the service has handed over to this successor, which does not respond: {why}"),
                }),
                found => found.map(|found| Self { has_moved: true, ..found }),
            };
        }
        found
    }

    async fn fetch_at(url: &str, policy: Option<&NodePolicy>) -> Result<Self> {
        let mut endpoint = Endpoint::for_unknown_service(url, None)?;
        if let Some(policy) = policy {
            let gate = AttestationGate::new(endpoint, policy.clone());
            gate.attest().await?;
            endpoint = Endpoint::for_unknown_service(url, Some(gate.attested_keys()))?;
        }
        let network: Network = endpoint.get_unattested_json("/node/network").await?;
        let url = endpoint.url().to_owned();
        let certificate = Certificate::from_pem(&network.service_certificate).map_err(|why| {
            service_changed_error(&url, &format!("the node did not report a valid service certificate: {why}"))
        })?;
        Ok(Self { url, certificate, network, has_moved: false })
    }

    pub fn connection(&self, policy: Option<&NodePolicy>) -> Result<Connection> {
        Connection::new(&self.url, self.certificate.clone(), None)?.requiring_if_given(policy)
    }

    /// Returns whether this service claims to have been recovered from the ledger of the service `earlier`.
    pub async fn claims_to_replace(&self, earlier: &Certificate, policy: Option<&NodePolicy>) -> Result<bool> {
        let key = key_id(earlier)?;
        let recoveries = fetch_recoveries(&self.connection(policy)?).await?.recoveries;
        Ok(recoveries.iter().any(|recovery| has_key(&recovery.previous_service_identity, &key)))
    }

    /// Fetches the recoveries that lead from the key with the ID `known` up to this service, oldest first. Their
    /// signatures are not verified yet.
    pub async fn recovery_chain(&self, policy: Option<&NodePolicy>, known: Option<&str>) -> Result<Vec<Recovery>> {
        if self.network.is_recovering() {
            return Err(ClientError::Recovering { url: self.url.clone(), status: self.network.service_status });
        }
        let recoveries = fetch_recoveries(&self.connection(policy)?).await?;
        let known = known.ok_or_else(|| service_changed_error(&self.url, NO_WITNESSES_MESSAGE))?;
        link_recoveries(recoveries, known, &self.certificate).map_err(|why| service_changed_error(&self.url, &why))
    }

    /// Fetches and verifies the proof that this service is the successor to the service that `witnesses` belong to.
    async fn verify_succession(self, policy: Option<&NodePolicy>, witnesses: Option<&Witnesses>) -> Result<Successor> {
        let chain = self.recovery_chain(policy, witnesses.map(|known| known.service_key.as_str())).await?;
        let witnesses = witnesses.ok_or_else(|| service_changed_error(&self.url, NO_WITNESSES_MESSAGE))?;
        let mut witnesses = witnesses.clone();
        let recoveries = chain.iter().map(|recovery| self.verify_recovery(recovery, &mut witnesses));
        let recoveries = recoveries.collect::<Result<_>>()?;
        self.into_successor(recoveries, witnesses)
    }

    /// Verifies a recovery, and advances `witnesses` to the binding of its key.
    pub fn verify_recovery(&self, recovery: &Recovery, witnesses: &mut Witnesses) -> Result<Recovered> {
        let openers = verify_openers(recovery, witnesses)
            .map_err(|why| service_changed_error(&self.url, &format!("the service was recovered, but {why}")))?;
        let recovered = Recovered::new(recovery, &openers);
        witnesses.binding = recovery.binding().cloned();
        Ok(recovered)
    }

    pub fn into_successor(self, recoveries: Vec<Recovered>, witnesses: Witnesses) -> Result<Successor> {
        Ok(Successor {
            witnesses: witnesses.for_successor(&self.certificate)?,
            certificate: self.certificate,
            recoveries,
            moved_to: self.has_moved.then_some(self.url),
        })
    }
}

/// Finds the recovered successor to a known service, using the first of `urls` that provides a valid proof.
///
/// For each recovery between the key in `witnesses` and the current service key, a proposal specifying both identities
/// must have been signed by a known operator, by as many known members as the recovery threshold, or by all voting
/// members. A bound key or a handover instead needs the approval of a majority of the voting members. Check the pinned
/// receipt before relying on the result, because the members do not vouch for how much of the ledger was recovered.
///
/// # Errors
/// [`ClientError::ServiceChanged`] describing the missing part of the proof, [`ClientError::Recovering`] if the service
/// is not open yet, [`ClientError::NotProven`] if a node does not satisfy the policy, or a connection error.
pub async fn successor<T: AsRef<str> + Sync>(
    urls: &[T],
    policy: Option<&NodePolicy>,
    witnesses: Option<&Witnesses>,
) -> Result<Successor> {
    // Try all URLs concurrently. Lost nodes may never respond, and waiting for each in turn would exceed callers'
    // timeouts.
    let attempts = urls.iter().map(|url| async move {
        let candidate = CandidateService::fetch(url.as_ref(), policy).await?;
        candidate.verify_succession(policy, witnesses).await
    });
    first_success(attempts.collect()).await.map_err(combine_failures)
}

/// Returns the recoveries that a service has recorded. The list is empty if the service is too old to record them.
pub async fn fetch_recoveries(connection: &Connection) -> Result<Recoveries> {
    let path = "/node/service/recoveries";
    match connection.get(path).await {
        Err(ClientError::Refused { status: 404, .. }) => Ok(Recoveries::default()),
        answer => answer?.json(path),
    }
}

/// Selects the recoveries that lead from the service with the key ID `known` to the `current` service.
///
/// # Errors
/// A description of the missing link.
pub fn link_recoveries(recoveries: Recoveries, known: &str, current: &Certificate) -> Result<Vec<Recovery>, String> {
    let current = key_id(current).map_err(|why| why.to_string())?;
    let mut key = known.to_owned();
    let mut followed = Vec::new();
    let mut later = recoveries.recoveries.into_iter();
    while key != current {
        let next = later.find(|next| has_key(&next.previous_service_identity, &key));
        let next = next.ok_or("the service has a new key, but no recovery links that key to the pinned key")?;
        key = Certificate::from_pem(&next.service_identity)
            .map_err(ClientError::from)
            .and_then(|certificate| key_id(&certificate))
            .map_err(|why| format!("the service identity after recovery {} is invalid: {why}", next.recovery))?;
        followed.push(next);
    }
    Ok(followed)
}

fn has_key(certificate: &str, key: &str) -> bool {
    pem_key_id(certificate).as_deref() == Some(key)
}

pub fn service_changed_error(url: &str, why: &str) -> ClientError {
    ClientError::ServiceChanged { url: url.to_owned(), why: why.to_owned() }
}

impl Recovered {
    fn new(recovery: &Recovery, openers: &[&Witness]) -> Self {
        Self {
            recovery: recovery.recovery,
            last_transaction_id: recovery.last_transaction_id.clone(),
            is_handover: recovery.key.as_ref().is_some_and(|key| key.origin.is_handover()),
            binding: recovery.binding().cloned(),
            admission: recovery.key.as_ref().and_then(key_origin::Admission::from_origin),
            opened_by: openers.iter().map(|witness| witness.label().to_owned()).collect(),
        }
    }
}

// Verifying the signatures of the members that opened the recovered service.

/// Returns the known members that opened a recovered service. They must include an operator, as many other members as
/// the recovery threshold, or all voting members. A key with an origin needs a majority of the voters instead.
///
/// # Errors
/// A description of the missing part of the proof.
pub fn verify_openers<'a>(recovery: &Recovery, witnesses: &'a Witnesses) -> Result<Vec<&'a Witness>, String> {
    if witnesses.binding.is_some() || recovery.key.is_some() {
        return recovery.verify_approvals(witnesses);
    }
    let mut why = "it did not provide a member's signed proposal to open it".to_owned();
    let of_kind = |kind: &'static str| recovery.requests.iter().filter(move |request| request.kind == kind);
    // Verify each signature only once, however many requests the service returns.
    let votes = of_kind("ballot").filter_map(|ballot| Some((&ballot.proposal_id, supporter(ballot, witnesses)?)));
    let votes: Vec<_> = votes.collect();
    for proposal in of_kind("proposal") {
        match supporters(proposal, &votes, recovery, witnesses) {
            Ok(openers) => return Ok(openers),
            Err(reason) => why = reason,
        }
    }
    Err(why)
}

fn supporters<'a>(
    proposal: &SignedRequest,
    votes: &[(&String, &'a Witness)],
    recovery: &Recovery,
    witnesses: &'a Witnesses,
) -> Result<Vec<&'a Witness>, String> {
    let (proposer, message) = verify_member_signature(proposal, witnesses)?;
    check_identities(message.payload().unwrap_or_default(), recovery)?;
    if proposer.is_operator {
        return Ok(vec![proposer]);
    }
    let mut ids = BTreeSet::from([proposer.id.as_str()]);
    if has_valid_proposal_id(proposal, &message) {
        let votes = votes.iter().filter(|(id, _)| **id == proposal.proposal_id);
        ids.extend(votes.map(|(_, witness)| witness.id.as_str()));
    }
    let supporters: Vec<_> = witnesses.members.iter().filter(|witness| ids.contains(witness.id.as_str())).collect();
    let needed = witnesses.recovery_threshold.max(1);
    // Signatures from all voting members are enough even below the recovery threshold. Some recovery share holders
    // cannot vote, so there may be fewer voting members than the threshold.
    let mut voters = witnesses.members.iter().filter(|witness| witness.is_counted).peekable();
    let is_unanimous = voters.peek().is_some() && voters.all(|voter| ids.contains(voter.id.as_str()));
    if supporters.len() as u64 >= needed || is_unanimous {
        return Ok(supporters);
    }
    let names: Vec<_> = supporters.iter().map(|witness| witness.label()).collect();
    Err(format!(
        "the proposal to open it was signed only by {}, and it requires {needed} known members or all voting members",
        names.join(", ")
    ))
}

/// Returns the ballot's signer if the ballot is a valid yes vote from a known member that is not an operator.
fn supporter<'a>(ballot: &SignedRequest, witnesses: &'a Witnesses) -> Option<&'a Witness> {
    #[derive(Deserialize)]
    struct BallotPayload {
        ballot: String,
    }
    let (witness, message) = verify_member_signature(ballot, witnesses).ok()?;
    let is_for_proposal = message.text_header("ccf.gov.msg.proposal_id") == Some(&ballot.proposal_id);
    let payload: BallotPayload = serde_json::from_slice(message.payload()?).ok()?;
    let is_accept = payload.ballot.split_whitespace().eq(ledger::ballots::ACCEPT.split_whitespace());
    (is_for_proposal && is_accept && !witness.is_operator).then_some(witness)
}

/// Verifies that a request was signed by a known member.
fn verify_member_signature<'a>(
    request: &SignedRequest,
    witnesses: &'a Witnesses,
) -> Result<(&'a Witness, Sign1), String> {
    let kind = &request.kind;
    let member = &request.member_id;
    let witness = witnesses.find(member).ok_or_else(|| {
        format!("a {kind} was signed by {member}, who was not an active member when this client last connected")
    })?;
    let invalid = |why: String| format!("the signature of {} on a {kind} is invalid: {why}", witness.label());
    let bytes = BASE64_STANDARD.decode(&request.request).map_err(|why| invalid(why.to_string()))?;
    let message = Sign1::from_bytes(&bytes).map_err(|why| invalid(why.to_string()))?;
    let key = Certificate::from_pem(&witness.certificate).and_then(|certificate| certificate.public_key());
    key.and_then(|key| message.verify(&key)).map_err(|why| invalid(why.to_string()))?;
    match message.text_header("ccf.gov.msg.type") {
        Some(found) if found == kind => Ok((witness, message)),
        found => Err(invalid(format!("the message has type {found:?}"))),
    }
}

/// Checks that a proposal opens the service and specifies this recovery's previous and next identities.
fn check_identities(payload: &[u8], recovery: &Recovery) -> Result<(), String> {
    let proposal: Value =
        serde_json::from_slice(payload).map_err(|why| format!("the proposal is not valid JSON: {why}"))?;
    let actions = proposal.list("actions").iter();
    let mut opening = actions.filter(|action| action.text("name") == Some(OPEN_SERVICE_ACTION));
    let args = opening.next().and_then(|action| action.get("args"));
    let args =
        args.filter(|_| opening.next().is_none()).ok_or("the signed proposal is not a proposal to open the service")?;
    for (argument, expected) in [
        ("previous_service_identity", &recovery.previous_service_identity),
        ("next_service_identity", &recovery.service_identity),
    ] {
        let named = args.text(argument).and_then(pem_key_id);
        if named.is_none() || named != pem_key_id(expected) {
            return Err(format!("the signed proposal to open the service specifies a different {argument}"));
        }
    }
    Ok(())
}

fn pem_key_id(certificate: &str) -> Option<String> {
    key_id(&Certificate::from_pem(certificate).ok()?).ok()
}

/// Returns whether a proposal's claimed ID is genuine, which ties ballots with that ID to this proposal. CCF derives
/// the ID from the Merkle root before the proposal and from the proposal's signature.
fn has_valid_proposal_id(proposal: &SignedRequest, message: &Sign1) -> bool {
    let root = proposal.root.as_deref().and_then(|root| hex::decode(root).ok()).filter(|root| root.len() == 32);
    root.is_some_and(|root| hex::encode(sha256_parts(&[&root, &sha256(message.signature())])) == proposal.proposal_id)
}
