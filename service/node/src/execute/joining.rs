//! Admits nodes to the service: verifies their evidence, records them, and gives the service keys to trusted nodes.

use ::attestation::{Caci, EvidenceKind, Virtual};
use base64::prelude::*;
use crypto::PublicKey;
use governance::join::{self, Claims, JoinResponder, Platform};
use handler::{ApiError, Result};
use kv::{State, Tx, TxId, lossy};
use ledger::{secrets::Secret, tables};
use protocol::{
    codes,
    nodes::{NodeRecord, NodeStatus},
};
use serde_json::{Value, json};

use crate::{
    clock,
    cluster::directory,
    config::CoseSignatures,
    error::retry_later,
    execute::{attested::invalid_quote, service::NodeService},
    keys::certificates,
    startup::{
        attestation::claims,
        join::protocol::{
            CoseClaims, JoinRequest, JoinResponse, LedgerSecret, NetworkInfo, Peer, QuoteInfo, ServiceIdentity, invalid,
        },
        node_record,
    },
};

impl NodeService {
    /// Verifies a joining node's evidence and records the node. `key` is the public key with which the node
    /// authenticated.
    ///
    /// # Errors
    /// Returns 401 `InvalidQuote` for invalid evidence, 409 `OtherProgram`, or any error from [`join::join`].
    pub(crate) async fn register_node(&self, key: &PublicKey, request: JoinRequest) -> Result {
        let claims = self.verify_applicant(key, &request).await?;
        if let Err(why) = self.check_binding(key.id(), request.quote_info.clone()).await {
            // Only a node that meets the join policy can go on to offer itself as a successor.
            self.check_join_policy(&claims)?;
            return Err(why);
        }
        // A restarted node attests its stored key, which old firmware may have exposed. Only a new key is attested with a nonce.
        let is_new = directory::record(&self.state(), &key.id()).is_none();
        if is_new && self.identity().binding().is_some() && request.nonce.is_none() {
            return Err(invalid_quote(
                "a bound key needs evidence with the service's nonce, which an attestation agent cannot provide",
            ));
        }
        let flawless_key = self.admitted_machines().is_some_and(|admission| admission.shortfalls().is_empty());
        let claims = Claims { flawless_key, ..claims };
        let own = self.node().clone();
        let pair = tokio::task::spawn_blocking(move || own.encryption_key.pair()).await;
        let pair = pair.map_err(ApiError::internal)?.map_err(ApiError::internal)?;
        let validity = certificates::validity(&self.node().config, &self.committed().state, clock::now());
        let request = join::JoinRequest { key: key.clone(), info: record(key, &request, &claims), claims };
        let host = JoinResponder {
            node_id: &self.node().node_id,
            encryption_key: &pair.public,
            issuer: self.identity(),
            validity: validity?,
            secret_version: self.replica().secrets().latest().map(Secret::version).unwrap_or_default(),
        };
        let mut status = NodeStatus::Pending;
        let write = |tx: &mut Tx| {
            status = join::join(tx, &request, &host)?;
            Ok(handler::Output::no_content())
        };
        self.write(write).await?;
        tracing::info!(node = key.id(), status = status.name(), "received a join request");
        Ok(())
    }

    /// Checks the format level and the evidence of a node that wants to join or take over, and returns its claims.
    pub(super) async fn verify_applicant(&self, key: &PublicKey, request: &JoinRequest) -> Result<Claims> {
        let used = replication::format_level(&self.committed().state);
        if request.format_level < used {
            let why = format!("format_level: the service uses level {used}. Install a newer cgs version on the node");
            return Err(invalid(why));
        }
        let mut claims = self.verify_node_evidence(key, request).await?;
        if let (Some(statement), Platform::Snp) = (request.host_data_statement()?, claims.platform) {
            self.add_host_data_statement(&mut claims, &statement).await?;
        }
        Ok(claims)
    }

    pub(super) fn check_join_policy(&self, claims: &Claims) -> Result {
        let checked = claims.check(&mut Tx::new(self.state()));
        checked.map_err(|why| ApiError::new(401, codes::INVALID_QUOTE, why))
    }

    /// Checks a node's evidence against the origin that is sealed with the service key, and not against the ledger, which
    /// the host can roll back.
    async fn check_binding(&self, node: String, evidence: QuoteInfo) -> Result {
        let Some(admission) = self.admitted_machines().cloned() else {
            return Ok(());
        };
        let check = move || admission.check_node(&node, &evidence.into());
        let checked = tokio::task::spawn_blocking(check).await;
        checked.map_err(ApiError::internal)?.map_err(|why| {
            let text = format!("This node cannot receive the service key, because {why}. It can only be a successor.");
            ApiError::new(409, codes::OTHER_PROGRAM, text)
        })
    }

    /// Returns a joining node's status, together with the service keys if the node is trusted. The read is
    /// linearisable, so a node that has been removed receives nothing.
    ///
    /// # Errors
    /// - 404 `NodeUnknown` or 403 `NodeRetired`.
    /// - 503 if this node is not the primary.
    /// - 503 `NodeVotes` if the node has been removed but is still a voter. A node exits when it learns of its removal,
    ///   and without it there may be no quorum to remove its vote.
    pub(crate) async fn admission(&self, key: &PublicKey) -> Result<(JoinResponse, TxId)> {
        let committed = self.replica().read_linearizable().await.map_err(|_| not_primary())?;
        let state = &committed.state;
        let id = key.id();
        let status = join::status(&mut Tx::new(state.clone()), &id)?;
        let network_info = match status {
            None => {
                let text = format!("Node {id} has not requested to join, or the members rejected its request.");
                return Err(ApiError::not_found(codes::NODE_UNKNOWN, text));
            }
            Some(NodeStatus::Retired | NodeStatus::Left) if self.is_voter(&id) => {
                let text = format!(
                    "Node {id} was removed from the service, but remains a voter until the other nodes no longer \
                     need it."
                );
                return Err(retry_later(codes::NODE_VOTES, text, 1));
            }
            Some(NodeStatus::Retired | NodeStatus::Left) => return Err(join::retired(&id)),
            Some(NodeStatus::Pending) => None,
            Some(NodeStatus::Trusted) => {
                if self.identity().binding().is_some() {
                    let record = directory::record(state, &id).unwrap_or_default();
                    let evidence = serde_json::from_value(NodeRecord::new(&record).quote_info.clone());
                    self.check_binding(id.clone(), evidence.map_err(ApiError::internal)?).await?;
                }
                Some(self.network_info(state, &id)?)
            }
        };
        let node_status = status.map(NodeStatus::name).unwrap_or_default().to_owned();
        Ok((JoinResponse { network_info, node_id: id, node_status }, state.tx_id()))
    }

    fn is_voter(&self, node_id: &str) -> bool {
        let members = self.replica().group().members;
        members.get(node_id).is_some_and(|member| member.is_voter)
    }

    /// Collects the keys, certificates and peers that the trusted node `id` needs in order to join.
    fn network_info(&self, state: &State, id: &str) -> Result<NetworkInfo> {
        let certificate = state.get(tables::NODES_ENDORSED_CERTIFICATES, id.as_bytes());
        let certificate =
            certificate.ok_or_else(|| ApiError::internal(format!("node {id} is trusted but has no certificate")))?;
        let service = certificates::read_service_certificate(state, self.identity()).map_err(ApiError::internal)?;
        let key = self.identity().service_key.to_pem().map_err(ApiError::internal)?;
        // Send only the ledger secrets that are in use as of this state. If a rekey is not committed yet, the joining
        // node receives its secret later through ledger replication.
        let secrets = self.replica().secrets();
        let secrets =
            secrets.up_to(replication::current_secret(state, &secrets).map_err(ApiError::internal)?.version());
        let secret =
            |secret: &Secret| LedgerSecret { version: secret.version(), key: hex::encode(secret.key().as_bytes()) };
        let CoseSignatures { issuer, subject } = node_record::claims(state);
        Ok(NetworkInfo {
            cose_signatures_config: CoseClaims { issuer, subject },
            endorsed_certificate: lossy(&certificate.value),
            identity: ServiceIdentity {
                cert: service.to_pem(),
                priv_key: key.to_string(),
                origin: self.identity().origin.clone(),
            },
            ledger_secrets: secrets.iter().map(secret).collect(),
            nodes: peers(state, id),
            resume: self.node().resume,
            transaction_id: state.tx_id().to_string(),
        })
    }

    /// Verifies a joining node's evidence and returns its claims.
    async fn verify_node_evidence(&self, key: &PublicKey, request: &JoinRequest) -> Result<Claims> {
        let QuoteInfo { format, quote, endorsements, uvm_endorsements, endorsed_tcb } = &request.quote_info;
        let decode = |name: &str, text: &str| {
            BASE64_STANDARD.decode(text).map_err(|why| invalid(format!("quote_info.{name}: invalid base64: {why}")))
        };
        let quote = decode("quote", quote)?;
        match format.as_str() {
            "Insecure_Virtual" => virtual_claims(key, &quote),
            "AMD_SEV_SNP_v1" => {
                let chain = String::from_utf8(decode("endorsements", endorsements)?);
                let document = Caci {
                    report: quote,
                    chain: chain.map_err(|_| invalid("quote_info.endorsements: not valid UTF-8"))?,
                    uvm_endorsements: uvm_endorsements
                        .as_ref()
                        .map(|text| decode("uvm_endorsements", text))
                        .transpose()?,
                    endorsed_tcb: endorsed_tcb.clone(),
                };
                // Unless the service key is bound, the nonce is optional, because a container's attestation agent cannot
                // bind one. The report binds the key that the node has just proved in its TLS handshake.
                let proven = self.verify_evidence(document, key.spki_der(), request.nonce()?).await?;
                claims(&proven).ok_or_else(|| invalid_quote("it does not contain a hardware attestation report"))
            }
            other => {
                Err(invalid_quote(format!("its format is {other:?}, but must be AMD_SEV_SNP_v1 or Insecure_Virtual")))
            }
        }
    }
}

/// Reads the claims of a node on the virtual platform. These claims prove nothing.
fn virtual_claims(key: &PublicKey, quote: &[u8]) -> Result<Claims> {
    let Some(evidence) = EvidenceKind::parse_any(quote).map_err(invalid_quote)?.downcast::<Virtual>() else {
        return Err(invalid_quote("its format is not Insecure_Virtual"));
    };
    if evidence.report_data != crypto::sha256(key.spki_der()) {
        return Err(invalid_quote("its report_data is not the SHA-256 hash of the node's key"));
    }
    Ok(Claims {
        cpuid: None,
        host_data: hex::encode(evidence.host_data),
        host_data_statement: None,
        flawless_key: false,
        measurement: evidence.measurement,
        platform: Platform::Virtual,
        tcb_version: None,
        uvm_endorsement: None,
    })
}

fn not_primary() -> ApiError {
    let text = "This node is not the primary or cannot reach enough other nodes. Use another node or try again later.";
    retry_later(codes::PRIMARY_NOT_FOUND, text, 1)
}

/// Builds a joining node's `nodes.info` record, without the status field.
fn record(key: &PublicKey, request: &JoinRequest, claims: &Claims) -> Value {
    let measurement = match claims.platform {
        Platform::Virtual => hex::encode(&claims.measurement),
        Platform::Snp => claims.measurement.clone(),
    };
    let mut record = json!({
        "certificate_signing_request": request.certificate_signing_request,
        "code_digest": measurement,
        "encryption_pub_key": request.public_encryption_key,
        "node_to_node_interface": request.node_info_network.node_to_node_interface,
        "public_key": key.to_pem(),
        "quote_info": request.quote_info,
        "rpc_interfaces": request.node_info_network.rpc_interfaces,
    });
    if let (Some(data), Some(members)) = (&request.node_data, record.as_object_mut()) {
        members.insert("node_data".into(), data.clone());
    }
    if request.keeps_encryption_key {
        node_record::keep_encryption_key(&mut record);
    }
    node_record::add_format_level(&mut record, request.format_level);
    record
}

/// Returns the ID and address of each other node that holds the ledger: the trusted nodes, and retired nodes that have
/// not left yet. The only remaining node may be a retired one that is waiting for the joining node to replace it.
fn peers(state: &State, id: &str) -> Vec<Peer> {
    let others = directory::others(state, id).filter(|(_, address)| !address.is_empty());
    others.map(|(node_id, address)| Peer { node_id, address }).collect()
}

#[cfg(test)]
mod tests {
    use kv::WriteSet;

    use super::*;

    #[test]
    fn joining_node_learns_of_all_nodes_holding_ledger() {
        let mut state = State::default();
        let mut writes = WriteSet::default();
        let interface = json!({ "published_address": "10.0.0.5:8090" });
        for (id, status, has_left) in [
            ("joining", "Trusted", false),
            ("leaving", "Retired", false),
            ("left", "Retired", true),
            ("pending", "Pending", false),
            ("trusted", "Trusted", false),
        ] {
            let record =
                json!({ "node_to_node_interface": interface, "retired_committed": has_left, "status": status });
            writes.put(tables::NODES_INFO, id.to_owned(), record.to_string());
        }
        state.apply(TxId::new(2, 1), &writes);
        let mut found: Vec<_> = peers(&state, "joining").into_iter().map(|peer| peer.node_id).collect();
        found.sort();
        assert_eq!(found, ["leaving", "trusted"]);
    }
}
