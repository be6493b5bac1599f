//! Takes over a running service with a new key (D81).
//!
//! The key stays in memory until the ledger is complete. If it were stored earlier, the host could start the successor
//! again at any time, and would obtain an open service without the later withdrawals or a confirmed restart.

use std::{fs, path::PathBuf, sync::Arc, time::Duration};

use base64::prelude::*;
use crypto::{AesKey, Zeroizing};
use disk::{Disk, DiskError};
use http::Method;
use kv::Tx;
use ledger::{chunk::ChunkName, secrets::LedgerSecrets};
use protocol::codes;
use replication::Options;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};
use tokio::{task::JoinHandle, time::sleep};

use super::{
    Admission, Applicant, Candidate, ProgressLog, Targets,
    client::{Client, Failure},
    follow::follow,
    handover_protocol::{ApprovedJoin, LEDGER_PATH, LedgerPart, OFFER_PATH, OfferRequest, OfferResponse},
};
use crate::{
    NodeError, Result, clock,
    config::Recover,
    startup::{
        ReadLedger, StartedNode, create, directories, files,
        new_key::{NewKey, Predecessor},
        plan::{Machine, Plan},
        recover::{self, NewKeys},
        write,
    },
};

/// Interval at which the offer is repeated. The service forgets an offer that is not.
const OFFER_INTERVAL: Duration = Duration::from_millis(500);
/// The subdirectory of the ledger directory that holds the copy until it is complete.
const STAGING: &str = "handover.tmp";
/// Validity of the new service certificate, unless the members allow less.
const CERTIFICATE_DAYS: u32 = 365;

/// Offers to take over the service, and returns once this node has committed the first transaction under its own key, or
/// has joined the successor with which the members approved it.
pub(super) async fn start(
    mut plan: Plan<'_>,
    applicant: &Applicant<'_>,
    machine: Machine,
    build_digest: JoinHandle<String>,
) -> Result<StartedNode> {
    let config = plan.config;
    let disk = machine.disk.clone();
    if applicant.is_replacement {
        return Err(NodeError::JoinOver { found: config.state_directory.clone() });
    }
    directories::create_private(&*disk, &config.state_directory)?;
    let lock = disk.lock(&config.state_directory.join("lock"))?;
    let Candidate { key, self_signed, attested, request, .. } = applicant.candidate(None, None).await?;
    plan.attested = attested;
    let previous = Predecessor { key: applicant.service.public_key()?.id(), root: None, binding: None };
    let service_key = NewKey::generate()?.with_origin(plan.attester(), key.public(), Some(previous)).await?;
    let targets = Targets::new(applicant.command, None);
    let mut session = Session {
        applicant,
        client: Client::new(
            targets.first(),
            applicant.command.follow_redirect,
            &applicant.service,
            Some((&key, &self_signed)),
        )?,
        targets,
        log: ProgressLog::default(),
        copy: LedgerCopy::create(&disk, config.ledger.directory.clone())?,
    };
    let origin = service_key.origin.clone().ok_or_else(|| session.failure("the new key has no origin"))?;
    // Everything that can fail without the final ledger is tried while the service is still running.
    let build_digest = build_digest.await.unwrap_or_default();
    directories::create_parents(&*disk, &config.snapshots.directory)?;
    create::service_data(config)?;
    let keystore = plan.new_keystore(&disk)?;
    let outcome = session.negotiate(OfferRequest { node: json!(request), key: origin, ready: false }).await?;
    let secret = match outcome {
        Outcome::TakeOver(secret) => secret,
        Outcome::Join(successor) => {
            session.copy.discard()?;
            let Admission { attested, keys } = applicant.join_successor(successor, &key).await?;
            drop((lock, keystore));
            return follow(Plan { attested, ..plan }, machine, keys, build_digest).await;
        }
    };
    session.copy.install()?;
    tracing::info!("stored the complete ledger");

    plan.now = clock::now();
    let keys = NewKeys::new(service_key, key)?;
    let ledger = recover::read_ledger(&plan, machine, &keys)?;
    let limits = governance::service::configuration(&mut Tx::new(ledger.committed().state))?;
    let allowed = limits.maximum_service_certificate_validity_days.and_then(|days| u32::try_from(days).ok());
    let command = Recover {
        previous_service_identity_file: None,
        initial_service_certificate_validity_days: allowed.unwrap_or(CERTIFICATE_DAYS).min(CERTIFICATE_DAYS),
    };
    let prepared = recover::prepare(&plan, &command, &ledger, keys, build_digest)?;
    let secrets = LedgerSecrets::from_keys([(ledger.last().seqno + 1, AesKey::generate()?)])?;
    if let Err(why) = files::write_outputs(config, &prepared.identity) {
        tracing::warn!(%why, "failed to write an output file; continuing, because the previous nodes have stopped");
    }
    let started = write(&plan, prepared, ReadLedger::Recovered(Box::new(ledger)), secrets, keystore, lock).await?;
    tracing::info!(
        service = started.identity.service_certificate.id(),
        "continued the ledger with a new service certificate"
    );
    Ok(StartedNode { inherited_secret: Some(secret), ..started })
}

/// How a node's wait ends.
enum Outcome {
    /// The copy is complete, and this is its last ledger secret.
    TakeOver(AesKey),
    Join(ApprovedJoin),
}

/// A successor's connection to the service.
struct Session<'a> {
    applicant: &'a Applicant<'a>,
    client: Client,
    targets: Targets,
    log: ProgressLog,
    copy: LedgerCopy,
}

impl Session<'_> {
    /// Repeats the offer until the service has handed over.
    async fn negotiate(&mut self, mut offer: OfferRequest) -> Result<Outcome> {
        loop {
            self.targets.refresh(&mut self.client).await;
            match self.send(Method::POST, OFFER_PATH, Some(&json!(offer))).await? {
                None => sleep(OFFER_INTERVAL).await,
                Some(OfferResponse::Waiting { why }) => {
                    offer.ready = false;
                    let node = &offer.key.origin.node;
                    self.log.note(&format!("node {node} waits as a successor, because {why}"));
                    sleep(OFFER_INTERVAL).await;
                }
                Some(OfferResponse::Join(successor)) => return Ok(Outcome::Join(successor)),
                Some(OfferResponse::Approved) => {
                    tracing::info!("the members have approved this successor; copying the ledger");
                    while self.copy_chunk().await? {}
                    if self.copy.names.is_empty() {
                        sleep(OFFER_INTERVAL).await;
                        continue;
                    }
                    let options =
                        Options { ledger_directory: self.copy.staging(), ..recover::options(self.applicant.config) };
                    replication::recover(options, None)?;
                    tracing::info!("verified the copy; asking the service for its final transaction");
                    offer.ready = true;
                }
                Some(OfferResponse::HandedOver { seqno, secret }) => {
                    tracing::info!(seqno, "the service has committed its final transaction");
                    let mut bytes = Zeroizing::new([0; 32]);
                    hex::decode_to_slice(Zeroizing::new(secret), &mut *bytes)
                        .map_err(|_| self.failure("the service sent an invalid ledger secret"))?;
                    while self.copy.next <= seqno {
                        if !self.copy_chunk().await? {
                            self.log.note("waiting for a node that has the last ledger chunk");
                            self.client.set_address(self.targets.after(self.client.address()));
                            sleep(OFFER_INTERVAL).await;
                        }
                    }
                    return Ok(Outcome::TakeOver(AesKey::from_bytes(*bytes)?));
                }
            }
        }
    }

    /// Copies the next complete chunk. Returns `false` if the node does not provide one.
    async fn copy_chunk(&mut self) -> Result<bool> {
        let first = self.copy.next;
        let partial = self.copy.staging().join("chunk.tmp");
        let disk = self.copy.disk.clone();
        disk::remove_if_present(&*disk, &partial)?;
        let mut file = disk.create_new(&partial)?;
        loop {
            let path = format!("{LEDGER_PATH}?since={first}&offset={}", file.len()?);
            let part: LedgerPart = self.send(Method::GET, &path, None).await?.unwrap_or_default();
            let Some(last) = part.last else { return Ok(false) };
            let bytes = BASE64_STANDARD.decode(part.bytes).ok().filter(|bytes| !bytes.is_empty() && last >= first);
            file.append(&bytes.ok_or_else(|| self.failure("the service sent an invalid ledger chunk"))?)?;
            if file.len()? >= part.size {
                file.sync_all("copied ledger chunk")?;
                drop(file);
                let name = ChunkName::committed(first, last).to_string();
                disk.rename(&partial, &self.copy.staging().join(&name))?;
                self.copy.names.push(name);
                self.copy.next = last.saturating_add(1);
                return Ok(true);
            }
        }
    }

    /// Sends a request, and tries the service's nodes in turn until one responds. Returns `None` if the members' approval
    /// has lapsed.
    async fn send<T: DeserializeOwned>(
        &mut self,
        method: Method,
        path: &str,
        body: Option<&Value>,
    ) -> Result<Option<T>> {
        loop {
            match self.client.send(method.clone(), path, body).await {
                Ok(response) => return Ok(Some(response)),
                Err(Failure::Refused { code, .. }) if code == codes::HANDOVER_REFUSED => return Ok(None),
                Err(failure) => self.applicant.wait(&self.client, failure, &mut self.log).await?,
            }
            self.client.set_address(self.targets.after(self.client.address()));
        }
    }

    fn failure(&self, why: &str) -> NodeError {
        NodeError::Join { address: self.client.address().to_owned(), why: why.to_owned() }
    }
}

/// The chunks that have been copied. They are staged, so that an interrupted successor can start again in the same
/// directories.
struct LedgerCopy {
    disk: Arc<dyn Disk>,
    directory: PathBuf,
    names: Vec<String>,
    /// The first seqno that is missing.
    next: u64,
}

impl LedgerCopy {
    fn create(disk: &Arc<dyn Disk>, directory: PathBuf) -> Result<Self> {
        let copy = Self { disk: disk.clone(), directory, names: Vec::new(), next: 1 };
        directories::create_private(&**disk, &copy.staging())?;
        copy.clear_staging()?;
        Ok(copy)
    }

    fn staging(&self) -> PathBuf {
        self.directory.join(STAGING)
    }

    fn clear_staging(&self) -> Result {
        for name in self.disk.list(&self.staging())? {
            self.disk.remove(&self.staging().join(name))?;
        }
        Ok(())
    }

    /// Moves the chunks into the ledger directory. The first chunk moves last, so that an interruption cannot leave a
    /// shorter ledger from which somebody might recover.
    fn install(&self) -> Result {
        for name in self.names.iter().rev() {
            // `Disk` renames only within a directory.
            let path = self.staging().join(name);
            fs::rename(&path, self.directory.join(name)).map_err(|source| DiskError::Io {
                action: "move",
                path,
                source,
            })?;
        }
        self.disk.sync_dir(&self.directory, "names of the copied ledger chunks")?;
        self.discard()
    }

    fn discard(&self) -> Result {
        self.clear_staging()?;
        // An empty directory that stays behind is harmless.
        let _ = fs::remove_dir(self.staging());
        Ok(())
    }
}
