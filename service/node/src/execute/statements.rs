//! Registers signed statements in the service's transparency ledger, both from other issuers and from the service
//! itself.

use ::attestation::did;
use application::statements::{self, DECISION_TYPE, Decision, Registration};
use crypto::{CryptoError, cose::StatementHeader, issue::statement_certificate};
use governance::resume;
use handler::{ApiError, Caller, Input, Output, Result};
use kv::{State, Tx, TxId};

use crate::{
    clock,
    execute::{admission, service::NodeService},
    keys::certificates::{read_node_certificate, read_service_certificate},
    startup::node_record,
};

impl NodeService {
    /// Registers a statement from another issuer, and returns the ID of the transaction that contains it.
    ///
    /// # Errors
    /// Returns any error from [`statements::register`], or 503 `TooManyRequests` if the publisher has exceeded its rate
    /// limit.
    pub(crate) async fn register_statement(&self, caller: &Caller, input: &Input) -> Result<TxId> {
        admission::check_public(&input.body)?;
        self.commit_registration(|tx| statements::register(tx, caller, input)).await
    }

    /// Registers the service's own statement about an accepted proposal, unless it is already registered. Returns the
    /// ID of the transaction that contains the statement.
    ///
    /// # Errors
    /// Returns any error from [`statements::register_decision`].
    pub(crate) async fn register_decision_statement(&self, caller: &Caller, proposal: &str) -> Result<TxId> {
        let sign = |state: &State, decision: &Decision| self.sign_statement(state, decision);
        self.commit_registration(|tx| statements::register_decision(tx, caller, proposal, sign)).await
    }

    /// Returns the issuer name that the service puts in its receipts.
    pub(crate) fn receipt_issuer(&self) -> String {
        node_record::claims(&self.committed().state).issuer
    }

    async fn commit_registration(
        &self,
        mut register: impl FnMut(&mut Tx) -> Result<Registration> + Send,
    ) -> Result<TxId> {
        let mut known = None;
        let mut is_counted = false;
        let write = |tx: &mut Tx| {
            resume::check(tx)?;
            let mut output = Output::empty();
            known = match register(tx)? {
                Registration::Known(transaction) => Some(transaction),
                Registration::New { claims, publisher } => {
                    if let Some(publisher) = publisher.filter(|_| !is_counted) {
                        self.admit_publisher(publisher)?;
                        is_counted = true;
                    }
                    output.claims_digest = claims;
                    None
                }
            };
            Ok(output)
        };
        let written = self.write(write).await?;
        Ok(known.unwrap_or(written.tx_id))
    }

    /// Signs a decision statement with this node's key, which the service has certified. The service key itself signs
    /// only Merkle roots.
    fn sign_statement(&self, state: &State, decision: &Decision) -> Result<Vec<u8>> {
        let identity = self.identity();
        let service = read_service_certificate(state, identity).map_err(ApiError::internal)?;
        let node = read_node_certificate(state, identity, &service).map_err(ApiError::internal)?;
        let signer = statement_certificate(&node, &identity.service_key, &service).map_err(ApiError::internal)?;
        let chain = [signer, service];
        let nameless = "this node's certificate has no common name. Set node_certificate.subject_name to CN=…";
        let issuer = did::of_signer(&chain).ok_or_else(|| ApiError::internal(nameless))?;
        let header = StatementHeader {
            issuer: &issuer,
            subject: &decision.subject,
            issued_at: clock::now(),
            svn: None,
            content_type: DECISION_TYPE,
            hash: None,
            chain: &chain,
        };
        let key = &identity.node_key;
        let signed = header.sign(key.curve(), &decision.payload, |data| key.sign(data));
        signed.map_err(|why: CryptoError| ApiError::internal(why))
    }
}
