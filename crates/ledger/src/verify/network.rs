use std::{collections::BTreeMap, sync::Arc};

use crypto::{Certificate, PublicKey};
use kv::{MapWrites, TxId, UNIT_KEY, WriteSet};
use serde::Deserialize;

use super::{checks::SignatureCheck, issued_by_any};
use crate::{LedgerError, Result, error::parse_record, signature::NodeSignature, tables};

/// A service certificate and status recorded in the ledger.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServiceSeen {
    /// The transaction that recorded this certificate and status.
    pub since: TxId,
    /// The service status: `Opening`, `Open`, `Recovering` or `WaitingForRecoveryShares`.
    pub status: String,
    /// The service certificate.
    pub certificate: Certificate,
}

/// The reason why a certificate does not match the service identity at the end of a ledger.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum WrongService {
    /// The certificate belongs to the service from before a recovery, so it proves nothing about transactions after the
    /// recovery.
    #[error(
        "this certificate predates the recovery at {recovered}, so it cannot verify later transactions. Get the \
         current certificate ({present}) from a member. Only the members can confirm that the service was recovered"
    )]
    Earlier {
        /// The first transaction of the next service identity.
        recovered: TxId,
        /// ID of the current service certificate.
        present: String,
    },
    /// The certificate matches none of the service's past or current identities.
    #[error(
        "this certificate does not belong to the service. The service identity at the last signature in the ledger \
         is {present}. Either you have the wrong certificate or ledger, or this copy of the ledger was made before a \
         recovery"
    )]
    Unknown {
        /// ID of the service certificate at the end of the ledger, or `none` if nothing has been signed.
        present: String,
    },
}

/// Checks that `expected` matches the last of `services`, which are in ledger order. Certificates are compared by key,
/// so a renewed certificate matches.
pub(super) fn check_service(services: &[ServiceSeen], expected: &Certificate) -> Result<(), WrongService> {
    let is_expected = |seen: &ServiceSeen| seen.certificate.spki_der() == expected.spki_der();
    let present = services.last().map_or_else(|| "none".to_owned(), |last| last.certificate.id());
    let Some(last) = services.iter().rposition(is_expected) else {
        return Err(WrongService::Unknown { present });
    };
    match services.get(last + 1) {
        None => Ok(()),
        Some(next) => Err(WrongService::Earlier { recovered: next.since, present }),
    }
}

/// Tracks the nodes and service identities that may sign, as the ledger is read.
#[derive(Debug, Clone, Default)]
pub(super) struct LedgerSigners {
    statuses: BTreeMap<String, String>,
    certificates: BTreeMap<String, NodeCertificates>,
    services: Vec<ServiceSeen>,
    /// The current service's public key, parsed on first use.
    service_key: Option<Arc<PublicKey>>,
    /// Each service identity's public key (SPKI DER) and first transaction.
    begins: Vec<(Vec<u8>, TxId)>,
}

/// A node's certificates, all of which are for the same key.
#[derive(Debug, Clone)]
struct NodeCertificates {
    /// The certificates recorded in the ledger, oldest first.
    certificates: Vec<Certificate>,
    /// The newest certificate's public key, parsed on first use.
    key: Option<Arc<PublicKey>>,
    /// The PEM certificate embedded in the node's last signature. It has already been checked to have the same key as
    /// the node's certificates in the ledger.
    own: Option<String>,
    /// Caches the last issuer check: the service certificate, and whether it issued the node's newest certificate.
    issuer: Option<(Certificate, bool)>,
}

#[derive(Deserialize)]
struct NodeInfo {
    status: String,
    /// The node's certificate. Only CCF 1 ledgers store it in the node info record.
    cert: Option<String>,
}

#[derive(Deserialize)]
struct ServiceInfo {
    cert: String,
    status: String,
    /// The service's first transaction. Present since CCF 2.
    current_service_create_txid: Option<String>,
}

impl LedgerSigners {
    /// Applies a transaction's writes to the node tables. Must be called before checking a signature in the same
    /// transaction.
    ///
    /// Removing a node deletes all its records, so a transaction can remove a certificate that was never issued.
    pub(super) fn update_nodes(&mut self, writes: &WriteSet) -> Result {
        let infos = writes.map(tables::NODES_INFO);
        let endorsed = writes.map(tables::NODES_ENDORSED_CERTIFICATES);
        for (node, info) in infos.into_iter().flatten() {
            match info {
                Some(info) => self.update_info(parse_node_id(node), info, endorsed)?,
                None => drop(self.statuses.remove(&parse_node_id(node))),
            }
        }
        for (node, pem) in endorsed.into_iter().flatten() {
            match pem {
                Some(pem) => self.set_certificate(parse_node_id(node), pem)?,
                None => drop(self.certificates.remove(&parse_node_id(node))),
            }
        }
        Ok(())
    }

    fn update_info(&mut self, node: String, info: &[u8], endorsed: Option<&MapWrites>) -> Result {
        let info: NodeInfo = parse_record(tables::NODES_INFO, info)?;
        if let Some(pem) = info.cert {
            if endorsed.is_some_and(|endorsed| endorsed.contains_key(node.as_bytes())) {
                let got = format!("both, for node {node}");
                return Err(LedgerError::differs(
                    "node certificate",
                    "either a self-signed or an endorsed certificate",
                    got,
                ));
            }
            self.set_certificate(node.clone(), pem.as_bytes())?;
        }
        self.statuses.insert(node, info.status);
        Ok(())
    }

    fn set_certificate(&mut self, node: String, pem: &[u8]) -> Result {
        let certificate = parse_certificate(tables::NODES_ENDORSED_CERTIFICATES, pem)?;
        let known = self.certificates.entry(node).or_insert_with(NodeCertificates::none);
        known.certificates.push(certificate);
        known.key = None;
        known.own = None;
        known.issuer = None;
        Ok(())
    }

    /// Applies the service info written by the transaction `since`, if any.
    pub(super) fn update_service(&mut self, since: TxId, writes: &WriteSet) -> Result {
        let Some(writes) = writes.map(tables::SERVICE_INFO) else {
            return Ok(());
        };
        let info = writes.get(UNIT_KEY.as_slice()).and_then(Option::as_ref);
        let info = info.ok_or_else(|| LedgerError::malformed(tables::SERVICE_INFO, "the value is missing"))?;
        let info: ServiceInfo = parse_record(tables::SERVICE_INFO, info)?;
        let certificate = parse_certificate(tables::SERVICE_INFO, info.cert.as_bytes())?;
        let before = self.services.last().filter(|seen| seen.certificate.spki_der() == certificate.spki_der());
        if let Some(before) = before.filter(|before| is_status_regression(&before.status, &info.status)) {
            let expected = format!("a status that can follow {}", before.status);
            return Err(LedgerError::differs("service status", expected, info.status));
        }
        if before.is_none() && self.begin_of(certificate.spki_der()).is_none() {
            let begin = info.current_service_create_txid.and_then(|created| created.parse().ok());
            self.begins.push((certificate.spki_der().to_vec(), begin.unwrap_or(since)));
        }
        self.service_key = None;
        self.services.push(ServiceSeen { since, status: info.status, certificate });
        Ok(())
    }

    /// Returns the current service certificate.
    pub(super) fn service(&self) -> Option<&Certificate> {
        self.services.last().map(|service| &service.certificate)
    }

    pub(super) fn service_key(&mut self) -> Result<Arc<PublicKey>> {
        if let Some(key) = &self.service_key {
            return Ok(key.clone());
        }
        let missing = || LedgerError::malformed(tables::SERVICE_INFO, "no service identity has been recorded yet");
        let key = Arc::new(self.service().ok_or_else(missing)?.public_key()?);
        Ok(self.service_key.insert(key).clone())
    }

    /// Returns the service records that are covered by a signature at `seqno`.
    pub(super) fn services_before(&self, seqno: u64) -> Vec<ServiceSeen> {
        self.services.iter().take_while(|seen| seen.since.seqno < seqno).cloned().collect()
    }

    /// Returns whether the current service issued the node's certificate. A certificate's presence in the ledger proves
    /// nothing, because the ledger's writer can record any certificate.
    pub(super) fn is_issued(&mut self, node: &str) -> bool {
        let known = self.services.last().zip(self.certificates.get_mut(node));
        known.is_some_and(|(service, endorsed)| endorsed.is_issued_by(&service.certificate))
    }

    /// Returns the current service's first transaction, or `0.0` if no service has been recorded.
    pub(super) fn current_begin(&self) -> TxId {
        self.service().and_then(|service| self.begin_of(service.spki_der())).unwrap_or_default()
    }

    /// Returns the first transaction of the service whose public key is `key` (SPKI DER).
    pub(super) fn begin_of(&self, key: &[u8]) -> Option<TxId> {
        self.begins.iter().find(|(known, _)| known == key).map(|(_, begin)| *begin)
    }

    /// Returns whether a service identity starts at `seqno`.
    pub(super) fn begins_at(&self, seqno: u64) -> bool {
        self.begins.iter().any(|(_, begin)| begin.seqno == seqno)
    }

    /// Checks that the node is allowed to sign, and appends its signature to `checks` for later verification.
    pub(super) fn check_signer(&mut self, signature: &NodeSignature, checks: &mut Vec<SignatureCheck>) -> Result {
        let node = &signature.node;
        let known = self.certificates.get_mut(node).zip(self.statuses.get(node));
        let (endorsed, status) = known.ok_or_else(|| {
            LedgerError::differs("signing node", "a node with an endorsed certificate and a status", node)
        })?;
        // A retired node can sign until its retirement is committed. `Learner` is a CCF 2 status for nodes that do not
        // yet take part in consensus.
        if ["Pending", "Learner"].contains(&status.as_str()) {
            return Err(LedgerError::differs("status of the signing node", "Trusted or Retired", status));
        }
        let key = endorsed.key()?;
        if let Some(own) = signature.cert.as_ref().filter(|own| endorsed.own.as_ref() != Some(own)) {
            let own_key = Certificate::from_pem(own)?.public_key()?;
            if own_key != *key {
                return Err(LedgerError::differs("key in the signature certificate", key.id(), own_key.id()));
            }
            endorsed.own = Some(own.clone());
        }
        checks.push(SignatureCheck::Node { signature: Box::new(signature.clone()), key });
        Ok(())
    }

    /// Checks the certificate embedded in a ledger's last signature, which no other signature covers.
    ///
    /// The certificate must be recorded in the ledger, issued by the service, or self-signed. Nodes of some CCF
    /// versions start with a self-signed certificate.
    pub(super) fn check_own_certificate(&self, signature: &NodeSignature) -> Result {
        let Some(own) = &signature.cert else { return Ok(()) };
        let certificate = Certificate::from_pem(own)?;
        if certificate.to_pem() != *own {
            return Err(LedgerError::malformed(
                "signature certificate",
                "the certificate is not in OpenSSL's PEM format",
            ));
        }
        let named = self.certificates.get(&signature.node);
        if named.is_some_and(|named| named.certificates.contains(&certificate)) {
            return Ok(());
        }
        let issuers: Vec<_> = certificates(&self.services).into_iter().chain([certificate.clone()]).collect();
        issued_by_any(&certificate, &issuers)
    }
}

impl NodeCertificates {
    fn none() -> Self {
        Self { certificates: Vec::new(), key: None, own: None, issuer: None }
    }

    /// Returns whether `service` issued the node's newest certificate, whose key is used to verify signatures.
    fn is_issued_by(&mut self, service: &Certificate) -> bool {
        if let Some((asked, issued)) = &self.issuer
            && asked == service
        {
            return *issued;
        }
        let issued = self.certificates.last().is_some_and(|newest| newest.verify_issued_by(service).is_ok());
        self.issuer = Some((service.clone(), issued));
        issued
    }

    fn key(&mut self) -> Result<Arc<PublicKey>> {
        if let Some(key) = &self.key {
            return Ok(key.clone());
        }
        let missing = || LedgerError::malformed(tables::NODES_ENDORSED_CERTIFICATES, "the certificate is missing");
        let key = Arc::new(self.certificates.last().ok_or_else(missing)?.public_key()?);
        Ok(self.key.insert(key).clone())
    }
}

/// Returns the service certificates in order, without consecutive duplicates.
pub(super) fn certificates(services: &[ServiceSeen]) -> Vec<Certificate> {
    let mut certificates: Vec<Certificate> = services.iter().map(|seen| seen.certificate.clone()).collect();
    certificates.dedup();
    certificates
}

/// Converts a table key to a node ID. IDs are hex, so any invalid UTF-8 is simply replaced.
fn parse_node_id(key: &[u8]) -> String {
    String::from_utf8_lossy(key).into_owned()
}

fn parse_certificate(table: &'static str, pem: &[u8]) -> Result<Certificate> {
    let text = std::str::from_utf8(pem).map_err(|error| LedgerError::malformed(table, error))?;
    Certificate::from_pem(text).map_err(|error| LedgerError::malformed(table, error))
}

/// Returns whether a status change moves a service backwards, which is invalid.
///
/// A recovery can happen at any time, but it creates a new service. That service starts as `Opening` in CCF 1 and as
/// `Recovering` in later versions.
fn is_status_regression(before: &str, status: &str) -> bool {
    let order = ["Recovering", "WaitingForRecoveryShares", "Open"];
    let at = |status| order.iter().position(|known| *known == status);
    at(before).zip(at(status)).is_some_and(|(before, now)| now < before)
}
