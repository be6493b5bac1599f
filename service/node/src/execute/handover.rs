//! Hands the service over to a successor that every voting member has approved (D81). The successor receives the ledger and
//! its last secret, but never the service key.

use std::{
    fs::File,
    io::{self, Read, Seek, SeekFrom},
    path::Path,
};

use base64::prelude::*;
use crypto::PublicKey;
use governance::{
    handover::{self, refused},
    join::Platform,
};
use handler::{ApiError, Result};
use kv::{State, Tx, UNIT_KEY};
use ledger::chunk::ChunkName;
use protocol::{
    codes,
    custody::AttestedOrigin,
    handover::{ListedSuccessor, Offer, SUCCESSOR_HEADER, Successors, WaitingSuccessor, has_handed_over},
    tables::HANDOVER,
};
use replication::PendingTransaction;

use super::{
    attested::invalid_quote,
    executor::{DecisionBase, DecisionResult, Retries, StateDecision},
    offers::Listing,
    service::NodeService,
};
use crate::startup::join::{
    handover_protocol::{ApprovedJoin, LedgerPart, OfferRequest, OfferResponse},
    protocol::{JoinRequest, invalid},
};

/// Maximum number of ledger bytes in one response.
const PART_BYTES: u64 = 2 << 20;

impl NodeService {
    /// Handles the offer of the node that authenticated with `key`.
    ///
    /// # Errors
    /// 401 `InvalidQuote`, 409 `HandoverRefused`, 410 `ServiceHandedOver` if another successor has taken over, or 503.
    pub(crate) async fn consider_offer(&self, key: &PublicKey, request: OfferRequest) -> Result<OfferResponse> {
        if has_handed_over(&self.state()) {
            return self.release_secret(key);
        }
        let node = JoinRequest::parse(request.node.to_string().as_bytes())?;
        let (offer, is_admitted) = self.verify_offer(key, node, request.key).await?;
        let mut tx = Tx::new(self.state());
        let waiting = |why: &str| Ok(OfferResponse::Waiting { why: why.to_owned() });
        let is_listed = self.offers().renew(&offer, is_admitted);
        if !is_admitted || handover::approved(&mut tx)?.as_ref() != Some(&offer.key.origin) {
            return waiting(if is_listed {
                "not every voting member has approved it"
            } else {
                "too many other successors are waiting"
            });
        }
        if let Some(why) = handover::obstacle(&mut tx, &offer.key.origin)? {
            return waiting(&why);
        }
        if !request.ready {
            return Ok(OfferResponse::Approved);
        }
        self.executor().execute(Retries::HANDLER, FinalTransaction(&offer)).await?;
        tracing::info!(
            successor = offer.url,
            "handed over the service; this node now only refers clients to the successor"
        );
        self.release_secret(key)
    }

    /// Checks that the node meets the join policy, and that it generated the key that it offers. Also returns
    /// whether its program is admitted, which the members can still do with the terms of their approvals.
    async fn verify_offer(
        &self,
        key: &PublicKey,
        node: JoinRequest,
        attested: AttestedOrigin,
    ) -> Result<(Offer, bool)> {
        let claims = self.verify_applicant(key, &node).await?;
        let origin = &attested.origin;
        let mut tx = Tx::new(self.state());
        let checked = self.check_join_policy(&claims);
        let status = handover::upgrade_status(&mut tx, origin, checked.is_ok())?;
        match origin.binding.as_ref().filter(|_| status.is_some()) {
            Some(binding) => claims
                .check_apart_from(&mut tx, &binding.program)
                .map_err(|why| ApiError::new(401, codes::INVALID_QUOTE, why))?,
            None => checked?,
        }
        let is_admitted = status.is_none_or(|status| status.is_admitted);
        let is_for_this_service =
            origin.is_handover() && origin.previous_key == Some(self.identity().service_key.public().id());
        let is_own = origin.node == key.id() && origin.binding.is_some() == (claims.platform == Platform::Snp);
        if !is_for_this_service || !is_own || !crypto::is_sha256(&origin.service_key) {
            return Err(invalid("key: the origin does not describe this node and this service"));
        }
        let interfaces = &node.node_info_network.rpc_interfaces;
        let interface = interfaces.get("primary_rpc_interface").or(interfaces.values().next());
        let interface = interface.ok_or_else(|| invalid("rpc_interfaces: a successor needs one"))?;
        let url = format!("https://{}", interface.published_address);
        let verify = move || {
            let proven = key_origin::verify(&attested)?;
            if let Some(binding) = &attested.origin.binding {
                let admission = key_origin::Admission::new(binding, proven.as_ref(), Some(&key_origin::BASELINE.date));
                admission.check_node(&attested.origin.node, &node.quote_info.into())?;
            }
            Ok::<_, String>((Offer { key: attested, url }, is_admitted))
        };
        tokio::task::spawn_blocking(verify).await.map_err(ApiError::internal)?.map_err(invalid_quote)
    }

    /// Returns the last ledger secret to the successor that the committed final transaction specifies, and refers the
    /// nodes that were approved with it to that successor. Any node can do so.
    fn release_secret(&self, key: &PublicKey) -> Result<OfferResponse> {
        let mut tx = Tx::new(self.state());
        let accepted = handover::accepted_offer(&mut tx)?;
        if let Some((offer, service_key)) = accepted.as_ref().zip(handover::approved_key_of(&mut tx, &key.id()))
            && offer.key.origin.node != key.id()
        {
            let address = offer.url.trim_start_matches("https://").to_owned();
            return Ok(OfferResponse::Join(ApprovedJoin { address, service_key }));
        }
        let is_successor = accepted.is_some_and(|offer| offer.key.origin.node == key.id());
        let Some(written) = tx.written(HANDOVER, &UNIT_KEY).filter(|_| is_successor) else {
            return Err(handed_over(tx.base()));
        };
        let secrets = self.replica().secrets();
        let secret = replication::current_secret(tx.base(), &secrets).map_err(ApiError::internal)?;
        Ok(OfferResponse::HandedOver { seqno: written.seqno, secret: hex::encode(secret.key().as_bytes()) })
    }

    /// Lists the waiting successors.
    ///
    /// # Errors
    /// 410 `ServiceHandedOver` if the final transaction has overtaken the request. It ends every approval, which would
    /// otherwise appear to have lapsed.
    pub(crate) fn successors(&self, tx: &mut Tx) -> Result<Successors> {
        if has_handed_over(tx.base()) {
            return Err(handed_over(tx.base()));
        }
        let describe = |Listing { offer, is_admitted, .. }| {
            let upgrade = handover::upgrade_status(tx, &offer.key.origin, is_admitted)?;
            let waiting = WaitingSuccessor {
                awaited: handover::awaited(tx, &offer.key.origin)?,
                obstacle: handover::obstacle(tx, &offer.key.origin)?,
                offer,
            };
            Ok(ListedSuccessor { waiting, upgrade })
        };
        Ok(Successors { successors: self.offers().list().into_iter().map(describe).collect::<Result<_>>()? })
    }

    /// Returns part of the complete chunk that starts at seqno `first` to the approved successor.
    ///
    /// # Errors
    /// 409 `HandoverRefused` for any other caller.
    pub(crate) async fn ledger_part(&self, key: &PublicKey, first: u64, offset: u64) -> Result<LedgerPart> {
        if handover::approved(&mut Tx::new(self.state()))?.is_none_or(|origin| origin.node != key.id()) {
            return Err(refused("the members have not approved this node since the service last restarted or changed"));
        }
        self.offers().touch(&key.id());
        let directory = self.node().config.ledger.directory.clone();
        let read = self.read_files(move || read_part(&directory, first, offset)).await?;
        read.map_err(|why| {
            tracing::error!(%why, "failed to read the ledger for the successor");
            ApiError::internal("The node cannot read its own files. See the node's log for details.")
        })
    }
}

/// Returns the 410 `ServiceHandedOver` error with which a node refers its callers to the successor.
pub(crate) fn handed_over(state: &State) -> ApiError {
    match handover::accepted_offer(&mut Tx::new(state.clone())) {
        Ok(Some(Offer { url, .. })) => {
            let text = format!(
                "The service has handed over to {url}, which has a new service certificate. If that node stopped before \
                 it opened the service, see \"If a handover fails\" in the manual."
            );
            ApiError::new(410, codes::SERVICE_HANDED_OVER, text).with_header(SUCCESSOR_HEADER, url)
        }
        Ok(None) => ApiError::internal("the service has not handed over"),
        Err(why) => why.into(),
    }
}

fn read_part(directory: &Path, first: u64, offset: u64) -> io::Result<LedgerPart> {
    let names = ledger::files::names(directory).map_err(io::Error::other)?;
    let mut names = names.iter().filter_map(|name| name.parse::<ChunkName>().ok());
    let Some(name) = names.find(|name| name.end.is_some_and(|last| *name == ChunkName::committed(first, last))) else {
        return Ok(LedgerPart::default());
    };
    let mut file = File::open(directory.join(name.to_string()))?;
    let size = file.metadata()?.len();
    file.seek(SeekFrom::Start(offset.min(size)))?;
    let mut bytes = Vec::new();
    file.take(PART_BYTES).read_to_end(&mut bytes)?;
    Ok(LedgerPart { last: name.end, size, bytes: BASE64_STANDARD.encode(bytes) })
}

struct FinalTransaction<'a>(&'a Offer);

impl StateDecision for FinalTransaction<'_> {
    type Value = ();

    async fn decide(&mut self, base: &DecisionBase) -> Result<DecisionResult<()>> {
        let mut tx = Tx::new(base.state.clone());
        Ok(match handover::conclude(&mut tx, self.0) {
            Ok(()) => {
                DecisionResult::Write(PendingTransaction::new(tx, [0; 32]).with_precedence().with_chunk_after(), ())
            }
            Err(why) => DecisionResult::Refused(why, base.state.tx_id()),
        })
    }
}
