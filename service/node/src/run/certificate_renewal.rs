//! Renews the service and node certificates before they expire, and presents the certificates that are recorded in the
//! ledger.

use std::{sync::Arc, time::Duration};

use application::key_broker::{self, PodAuthority};
use crypto::{Certificate, issue::Validity};
use governance::{Issuer as _, nodes, service};
use handler::{ApiError, Output, Result};
use kv::{State, Tx, TxId};
use ledger::tables;
use protocol::nodes::NodeRecord;
use replication::SigningCertificate;
use serde_json::Value;
use tokio::{
    sync::watch,
    time::{Instant, MissedTickBehavior, interval, sleep},
};

use crate::{
    NodeError,
    cluster::{clocks::ClockMonitor, directory, primary},
    config::Config,
    execute::executor::Executor,
    info::NodeInfo,
    keys::{
        certificates::{
            CertificateSet, Certificates, DAY, endorse, is_due_for_renewal, maximum_days, read_node_certificate,
            read_service_certificate, self_signed, valid_from, validity,
        },
        keystore::Identity,
    },
    server::{http::stopped, tls},
    startup::files,
};

/// Interval between checks for certificates that are due for renewal. It is short because a clock that was wrong at
/// startup is usually corrected soon after, and clients reject certificates that are not yet valid.
const DUE_POLL_INTERVAL: Duration = Duration::from_secs(5);

/// Minimum delay between checks of the ledger for new certificates.
const APPLY_PAUSE: Duration = Duration::from_millis(50);

/// Interval between full certificate checks, which also retry previous failures.
const CHECK_INTERVAL: Duration = Duration::from_secs(600);

/// Minimum delay between attempts to renew a certificate.
const RETRY_PAUSE: Duration = Duration::from_secs(60);

/// Background task that presents the certificates recorded in the ledger. On the primary, it also renews every node's
/// certificate.
#[derive(Clone)]
pub(crate) struct CertificateRenewer {
    pub(crate) executor: Executor,
    pub(crate) node: NodeInfo,
    /// The node's keys, and its certificates as they were at startup.
    pub(crate) identity: Arc<Identity>,
    pub(crate) config: Arc<Config>,
    /// The node's subject alternative names.
    pub(crate) names: Vec<String>,
    /// The node certificate that is embedded in ledger signatures.
    pub(crate) signing_certificate: SigningCertificate,
    /// Provides the certificate for interfaces whose `endorsement.authority` is `Service`.
    pub(crate) endorsed: Arc<tls::CertificateResolver>,
    /// Provides the certificate for interfaces whose `endorsement.authority` is `Node`.
    pub(crate) own: Arc<tls::CertificateResolver>,
    pub(crate) clocks: ClockMonitor,
    pub(crate) progress: Progress,
}

/// The state that the certificate renewer carries between checks.
#[derive(Clone, Default)]
pub(crate) struct Progress {
    /// For each table that holds certificates, the ID of the last transaction whose write this node has applied to the
    /// certificates that it presents.
    applied: [TxId; 3],
    /// The service certificate issued for Confidential Containers pods, which follows the node certificate in the TLS
    /// chain.
    for_pods: Option<PodServiceCertificate>,
    /// The certificates last written to the output files, or `None` if the files still hold the startup certificates.
    written: Option<CertificateSet>,
    /// Unix time in seconds of the last expiry warning.
    warned: Option<i64>,
    /// The time of the last certificate check, and whether any certificate was still due for renewal afterwards.
    checked: Option<(Instant, bool)>,
}

/// A certificate for the service, issued by the certificate authority that pods trust.
#[derive(Clone)]
struct PodServiceCertificate {
    certificate: Certificate,
    /// The certificates of the pods' certificate authority, the service and this node when this certificate was issued.
    issued_for: [Certificate; 3],
}

impl CertificateRenewer {
    /// Runs until `stop` becomes `true`. `now` must return Unix time in seconds.
    pub(crate) async fn run(mut self, mut stop: watch::Receiver<bool>, now: fn() -> i64) {
        let mut publications = self.executor.replica().watch_committed();
        let mut clock = interval(DUE_POLL_INTERVAL);
        clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                () = stopped(&mut stop) => break,
                _ = clock.tick() => self.check_if_due(now).await,
                changed = publications.changed() => match changed {
                    Ok(()) => {
                        self.apply_ledger();
                        // Throttle the loop, because under load there is a commit every millisecond.
                        sleep(APPLY_PAUSE).await;
                    }
                    Err(_) => break,
                },
            }
        }
    }

    /// Runs a full check if a certificate is due or `CHECK_INTERVAL` has passed. The clock is first compared with the
    /// other nodes, because a clock jump would make every certificate appear due.
    async fn check_if_due(&mut self, now: impl Fn() -> i64) {
        let is_time = match self.progress.checked {
            None => true,
            Some((at, _)) if at.elapsed() >= CHECK_INTERVAL => true,
            Some((at, has_failed)) => self.has_due(now()) && (!has_failed || at.elapsed() >= RETRY_PAUSE),
        };
        if is_time {
            self.clocks.compare().await;
            self.check(now()).await;
        }
    }

    /// Applies certificate changes from the ledger, renews the node certificate if it is due, and warns about
    /// certificates that are about to expire.
    pub(crate) async fn check(&mut self, now: i64) {
        // Forget which ledger writes have been applied, so that `apply_ledger` retries any certificate that it failed
        // to apply in the previous check.
        self.progress.applied = Default::default();
        self.apply_ledger();
        if let Err(why) = self.renew(now).await {
            tracing::error!(error = %why, "failed to renew this node's certificate; retrying later");
        }
        self.apply_ledger();
        self.progress.checked = Some((Instant::now(), self.has_due(now)));
        self.warn(now);
    }

    /// Starts presenting the certificates recorded in the ledger, if they have changed.
    pub(crate) fn apply_ledger(&mut self) {
        let state = self.executor.state();
        let changed = [tables::SERVICE_INFO, tables::NODES_ENDORSED_CERTIFICATES, key_broker::AUTHORITY]
            .map(|table| state.changed(table));
        if changed == self.progress.applied {
            return;
        }
        self.progress.applied = changed;
        let named = read_service_certificate(&state, &self.identity)
            .and_then(|service| Ok((read_node_certificate(&state, &self.identity, &service)?, service)));
        let shown = match named {
            Ok((endorsed, service)) => {
                let is_new = self.certify_for_pods(&state, &service, &endorsed);
                self.present(service, endorsed, is_new)
            }
            Err(why) => Err(why.into()),
        };
        if let Err(why) = shown {
            tracing::error!(
                error = %why,
                "rejected a certificate in the ledger; continuing with the previous certificate"
            );
        }
    }

    /// Issues a certificate for the service from the pod certificate authority, if there is one. Returns whether the
    /// certificate that follows the node certificate in the TLS chain has changed. Only pods need this certificate in
    /// order to connect.
    fn certify_for_pods(&mut self, state: &State, service: &Certificate, endorsed: &Certificate) -> bool {
        let authority = match PodAuthority::read(&mut Tx::new(state.clone())) {
            Ok(Some(authority)) => authority,
            Ok(None) => return self.progress.for_pods.take().is_some(),
            Err(why) => {
                tracing::error!(error = %why, "failed to read the certificate authority for pods");
                return false;
            }
        };
        let issued_for = [authority.certificate(), service, endorsed].map(Clone::clone);
        if self.progress.for_pods.as_ref().is_some_and(|last| last.issued_for == issued_for) {
            return false;
        }
        match authority.certify(service, endorsed) {
            Ok(certificate) => {
                self.progress.for_pods = Some(PodServiceCertificate { certificate, issued_for });
                true
            }
            Err(why) => {
                tracing::error!(error = %why, "failed to issue the server certificate for pods");
                false
            }
        }
    }

    /// Starts presenting the given certificates. `is_chain_new` indicates that the certificate following the node
    /// certificate in the TLS chain has changed.
    fn present(&mut self, service: Certificate, endorsed: Certificate, is_chain_new: bool) -> Result<(), NodeError> {
        let before = self.certificates().current();
        if service != before.service {
            tracing::info!(not_after = service.not_after(), "the service certificate has changed");
        }
        let mut shown = CertificateSet { service, endorsed, self_signed: before.self_signed.clone() };
        let key = &self.identity.node_key;
        let is_endorsed_new = shown.endorsed != before.endorsed;
        if is_endorsed_new || is_chain_new {
            let mut chain = vec![&shown.endorsed];
            chain.extend(self.progress.for_pods.as_ref().map(|issued| &issued.certificate));
            self.endorsed.replace_chain(&chain, key)?;
        }
        if is_endorsed_new {
            shown.self_signed = self_signed(&self.identity, &self.config, &self.names, &shown.endorsed)?;
            self.own.replace(&shown.self_signed, key)?;
            self.signing_certificate.replace(shown.endorsed.to_pem());
            tracing::info!(not_after = shown.endorsed.not_after(), "this node's certificate has changed");
        }
        self.certificates().replace(shown.clone());
        self.write_files(shown)
    }

    /// Updates the certificate files. Called after the change has taken effect for clients.
    fn write_files(&mut self, shown: CertificateSet) -> Result<(), NodeError> {
        let written = self.progress.written.get_or_insert_with(|| CertificateSet::from_identity(&self.identity));
        if *written != shown {
            files::write_service_certificate(&self.config, &shown.service)?;
            files::replace_output(
                &self.config,
                "output_files.node_certificate_file",
                &self.config.output_files.node_certificate_file,
                shown.self_signed.to_pem(),
            )?;
            *written = shown;
        }
        Ok(())
    }

    /// Commits new certificates for all nodes whose certificates are due for renewal. Only the primary does this.
    async fn renew(&self, now: i64) -> Result {
        if !self.has_due(now) {
            return Ok(());
        }
        self.executor.write(|tx| self.renewal(tx, now)).await.map(|_| ())
    }

    /// Returns whether this node is the primary and any node's certificate is due for renewal.
    fn has_due(&self, now: i64) -> bool {
        primary::is_leader(self.executor.replica())
            && (is_due_for_renewal(&self.certificates().current().endorsed, now)
                || !due_certificates(&self.executor.committed().state, &self.node.node_id, now).is_empty())
    }

    fn renewal(&self, tx: &mut Tx, now: i64) -> Result<Output> {
        let state = tx.base().clone();
        let service = read_service_certificate(&state, &self.identity).map_err(ApiError::internal)?;
        // Add the service record and configuration to the transaction's read set, so that the renewal conflicts with
        // any concurrent change to them.
        for table in [tables::SERVICE_INFO, tables::SERVICE_CONFIG] {
            tx.get(table, &kv::UNIT_KEY);
        }
        for due in due_certificates(&state, &self.node.node_id, now) {
            match self.identity.endorse(&due.request, due.validity, &service) {
                Ok(renewed) => put_certificate(tx, &due.node, &renewed)?,
                Err(why) => {
                    tracing::error!(node = due.node, error = %why, "failed to renew a node's certificate")
                }
            }
        }
        // Check again whether this node's certificate is due, because the members may have renewed it concurrently.
        if !read_node_certificate(&state, &self.identity, &service)
            .is_ok_and(|current| !is_due_for_renewal(&current, now))
        {
            let validity = validity(&self.config, &state, now).map_err(ApiError::internal)?;
            let renewed = endorse(&self.identity, &service, &self.config, &self.names, validity);
            put_certificate(tx, &self.node.node_id, &renewed.map_err(ApiError::internal)?)?;
        }
        Ok(Output::no_content())
    }

    fn warn(&mut self, now: i64) {
        // A last warning time in the future means that the clock has since been corrected, so it is ignored.
        if self.progress.warned.is_some_and(|last| (last..last.saturating_add(DAY)).contains(&now)) {
            return;
        }
        self.progress.warned = Some(now);
        for warning in self.certificates().current().warnings(now) {
            tracing::warn!("{warning}");
        }
    }

    fn certificates(&self) -> &Certificates {
        &self.node.certificates
    }
}

/// Writes a node's certificate, unless the node is no longer trusted.
fn put_certificate(tx: &mut Tx, node: &str, certificate: &Certificate) -> Result {
    tx.get(tables::NODES_ENDORSED_CERTIFICATES, node);
    if nodes::is_trusted(tx, node)? {
        tx.put(tables::NODES_ENDORSED_CERTIFICATES, node.to_owned(), certificate.to_pem());
    }
    Ok(())
}

// Renewal of other nodes' certificates.

/// Another node's certificate that is due for renewal by the primary.
struct DueNodeCertificate {
    node: String,
    /// The node's certificate signing request, in PEM format.
    request: String,
    /// The new validity period: the same length as before, capped at the maximum that the members allow.
    validity: Validity,
}

/// Returns the certificates that are due for renewal among the trusted nodes other than `own`.
fn due_certificates(state: &State, own: &str, now: i64) -> Vec<DueNodeCertificate> {
    let maximum = maximum_days(state).unwrap_or(service::DEFAULT_MAXIMUM_VALIDITY_DAYS);
    let of = |(node, record): (String, Value)| {
        let current = state.get(tables::NODES_ENDORSED_CERTIFICATES, node.as_bytes())?;
        let current = Certificate::from_pem(&String::from_utf8_lossy(&current.value)).ok()?;
        if !is_due_for_renewal(&current, now) {
            return None;
        }
        let days = u64::try_from((current.not_after() - current.not_before() + 1) / DAY).unwrap_or(1);
        let validity =
            Validity { from: valid_from(now), days: u32::try_from(days.min(maximum).max(1)).unwrap_or(u32::MAX) };
        Some(DueNodeCertificate { request: NodeRecord::new(&record).signing_request?.to_owned(), node, validity })
    };
    let others = directory::trusted(state).filter(|(node, _)| node != own);
    others.filter_map(of).collect()
}

#[cfg(test)]
mod tests;
