//! Joins a running service: attests this node, waits until it is trusted, and receives the service keys.

mod client;
mod follow;
pub(crate) mod handover_protocol;
mod member;
pub(crate) mod protocol;
mod start;
mod successor;

pub(crate) use client::find_running_node;
pub use client::published_addresses;
pub(crate) use member::{announce_move, check_still_trusted, generate_key, renew_record, send_record};
pub(super) use start::start;

use std::{sync::Arc, time::Duration};

use ::protocol::{codes, custody::AttestedOrigin};
use base64::prelude::*;
use crypto::{
    AesKey, Certificate, SigningKey,
    issue::{self, Validity},
};
use disk::Disk;
use governance::genesis::ResumeMode;
use http::Method;
use kv::TxId;
use ledger::secrets::LedgerSecrets;
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::{
    NodeError, Result,
    config::{Config, CoseSignatures, Join},
    info::Quote,
    keys::{certificates, encryption_key::EncryptionKey, keystore::Identity},
    readiness,
    startup::{
        attestation::{AttestedNodeKey, Guest},
        files, node_record,
    },
};
use client::{Client, Failure};
use handover_protocol::ApprovedJoin;
use protocol::{
    Addresses, CoseClaims, JOIN_PATH, JoinRequest, JoinResponse, LedgerSecret, NONCE_PATH, NetworkInfo, NonceResponse,
    Peer,
};

/// Interval at which an unchanged status is logged again.
const LOG_INTERVAL: Duration = Duration::from_secs(60);
/// Path of the endpoint that lists the service's nodes and their addresses.
const NODES_PATH: &str = "/node/network/nodes";

/// The result of being admitted to the service as a trusted node.
pub(crate) struct Admission {
    /// The node's attested key and evidence, on SEV-SNP.
    pub(crate) attested: Option<AttestedNodeKey>,
    pub(crate) keys: Keys,
}

/// The keys that a newly trusted node has received, and the information that it needs to fetch the ledger.
pub(crate) struct Keys {
    pub(crate) identity: Identity,
    pub(crate) encryption_key: Arc<EncryptionKey>,
    pub(crate) secrets: LedgerSecrets,
    pub(crate) settings: ServiceSettings,
    /// The other nodes, from which the ledger can be fetched.
    pub(crate) peers: Vec<Peer>,
    /// A committed transaction whose resulting state contains this node's record.
    pub(crate) since: TxId,
}

/// The service settings that a joining node needs before it has the ledger.
pub(crate) struct ServiceSettings {
    /// How the service resumes after a restart.
    pub(crate) resume: ResumeMode,
    /// The `iss` and `sub` claims of the ledger's COSE signatures.
    pub(crate) claims: CoseSignatures,
}

/// A node that is requesting to join a service.
pub(crate) struct Applicant<'a> {
    config: &'a Config,
    command: &'a Join,
    /// The service certificate that the operator has pinned.
    service: Certificate,
    /// Whether the configured ledger and state directories belong to a previous node of the same service, which this
    /// node replaces.
    is_replacement: bool,
    names: Vec<String>,
    guest: Option<Guest>,
    now: i64,
}

/// The key, evidence, certificate and request for one join attempt.
struct Candidate {
    key: SigningKey,
    self_signed: Certificate,
    attested: Option<AttestedNodeKey>,
    encryption_key: Arc<EncryptionKey>,
    request: JoinRequest,
}

impl<'a> Applicant<'a> {
    /// Reads the configured files, and checks that the directories are either empty or belong to a previous node of the
    /// same service.
    ///
    /// # Errors
    /// Returns [`NodeError::File`] or [`NodeError::JoinOver`].
    pub(crate) fn read(
        disk: &Arc<dyn Disk>,
        config: &'a Config,
        command: &'a Join,
        guest: Option<Guest>,
        now: i64,
    ) -> Result<Self> {
        const SETTING: &str = "command.service_certificate_file";
        let file = &config.command.service_certificate_file;
        let service =
            Certificate::from_pem(&files::text(SETTING, file)?).map_err(|why| files::file_error(SETTING, file, why))?;
        let is_replacement = member::has_previous_node(disk, config, guest.as_ref(), &service)?;
        Ok(Self { config, command, service, is_replacement, names: node_record::names(config), guest, now })
    }

    /// Requests to join until the service trusts this node. Each request uses a fresh key and fresh evidence, because a
    /// nonce is valid only once. `living` is the address of a node that is known to be responding, if any. Returns `None`
    /// if the service key is bound to another program.
    ///
    /// `approved` replaces the fresh keys. This process must have generated it, because a nonce states that the key has
    /// never been stored (D83).
    ///
    /// # Errors
    /// Returns [`NodeError::Join`] if the service rejects the node.
    pub(crate) async fn join(
        &self,
        living: Option<String>,
        approved: Option<&SigningKey>,
    ) -> Result<Option<Admission>> {
        let command = self.command;
        let mut log = ProgressLog::default();
        let mut targets = Targets::new(command, living);
        let mut address = targets.first().to_owned();
        tracing::info!(address, "requesting to join the service");
        loop {
            let mut anonymous = Client::new(&address, command.follow_redirect, &self.service, None)?;
            let nonce = match anonymous.send::<NonceResponse>(Method::GET, NONCE_PATH, None).await {
                Ok(response) => response.bytes(),
                Err(failure) => {
                    self.wait(&anonymous, failure, &mut log).await?;
                    targets.after(anonymous.address()).clone_into(&mut address);
                    continue;
                }
            };
            targets.refresh(&mut anonymous).await;
            let candidate = self.candidate(approved, nonce).await?;
            let identity = Some((&candidate.key, &candidate.self_signed));
            let mut client = Client::new(&address, command.follow_redirect, &self.service, identity)?;
            let answer = client.send(Method::POST, JOIN_PATH, Some(&json!(candidate.request))).await;
            if let Err(Failure::Refused { code, why }) = &answer
                && code == codes::OTHER_PROGRAM
            {
                tracing::info!("{why}");
                return Ok(None);
            }
            if let Some(info) = self.poll_until_trusted(&mut client, answer, &mut targets, &mut log).await? {
                return self.admission(candidate, info, &client).map(Some);
            }
            if client.address() == address {
                tokio::time::sleep(command.retry_timeout).await;
            }
            client.address().clone_into(&mut address);
        }
    }

    /// Joins the successor, with the node key that the members have approved.
    async fn join_successor(&self, successor: ApprovedJoin, key: &SigningKey) -> Result<Admission> {
        let ApprovedJoin { address, service_key } = successor;
        let mut log = ProgressLog::default();
        let service = loop {
            if let Some(service) = client::fetch_certificate(&address, &service_key).await? {
                break service;
            }
            log.note(&format!("waiting for the successor at {address} to open the service"));
            tokio::time::sleep(self.command.retry_timeout).await;
        };
        let command = Join { target_rpc_address: address.clone(), ..self.command.clone() };
        let applicant = Applicant {
            command: &command,
            service,
            names: self.names.clone(),
            guest: self.guest.clone(),
            now: crate::clock::now(),
            ..*self
        };
        let why = "the successor's key does not admit this node".into();
        applicant.join(None, Some(key)).await?.ok_or(NodeError::Join { address, why })
    }

    /// Obtains evidence for a node key, which is generated unless one is `approved`.
    async fn candidate(&self, approved: Option<&SigningKey>, nonce: Option<[u8; 32]>) -> Result<Candidate> {
        let config = self.config;
        let attested = match &self.guest {
            None => None,
            Some(guest) => Some(guest.attest(config, approved, nonce.as_ref()).await?),
        };
        let key = match &attested {
            None => SigningKey::generate(config.node_certificate.curve)?,
            Some(attested) => attested.node_key()?,
        };
        let quote = attested
            .as_ref()
            .map_or_else(|| Quote::for_virtual_platform(key.public()), |attested| attested.quote.clone());
        let validity =
            Validity { from: certificates::valid_from(self.now), days: config.node_certificate.initial_validity_days };
        let subject = &config.node_certificate.subject_name;
        let self_signed = issue::self_signed(&key, subject, &self.names, validity)?;
        let encryption_key = Arc::<EncryptionKey>::default();
        let generated = encryption_key.clone();
        let pair = tokio::task::spawn_blocking(move || generated.pair()).await;
        let pair = pair??;
        let node_data = config.node_data_json_file.as_deref();
        let request = JoinRequest {
            code_transparent_statement: files::statement(config)?,
            certificate_signing_request: issue::signing_request(&key, subject, &self.names)?,
            format_level: replication::FORMAT_LEVEL,
            keeps_encryption_key: true,
            node_data: node_data.map(|file| files::lossless_json("node_data_json_file", file)).transpose()?,
            node_info_network: Addresses::from_network(&config.network),
            nonce: attested.as_ref().and_then(|attested| attested.nonce).map(|nonce| BASE64_STANDARD.encode(nonce)),
            public_encryption_key: pair.public.clone(),
            quote_info: quote.record(),
        };
        Ok(Candidate { key, self_signed, attested, encryption_key, request })
    }

    /// Polls the status of a join request until the node is trusted. Returns `None` if the request never reached the
    /// service.
    async fn poll_until_trusted(
        &self,
        client: &mut Client,
        mut answer: client::Result<JoinResponse>,
        targets: &mut Targets,
        log: &mut ProgressLog,
    ) -> Result<Option<NetworkInfo>> {
        let mut is_waiting = false;
        loop {
            match answer {
                Ok(JoinResponse { network_info: Some(info), .. }) => return Ok(Some(info)),
                Ok(JoinResponse { node_id, .. }) => {
                    let status = format!(
                        "node {node_id} waits until the members or an operator admit it (see \"High availability\" in \
                         the manual)"
                    );
                    is_waiting = true;
                    log.note(&status);
                    targets.refresh(client).await;
                    tokio::time::sleep(self.command.retry_timeout).await;
                }
                Err(Failure::Refused { code, .. })
                    if code == codes::NONCE_UNKNOWN || (code == codes::NODE_UNKNOWN && !is_waiting) =>
                {
                    return Ok(None);
                }
                Err(failure) => {
                    self.wait(client, failure, log).await?;
                    client.set_address(targets.after(client.address()));
                }
            }
            answer = client.send(Method::GET, JOIN_PATH, None).await;
        }
    }

    /// Waits before the next attempt after a temporary failure, or returns an error if the service has rejected this
    /// node.
    async fn wait(&self, client: &Client, failure: Failure, log: &mut ProgressLog) -> Result {
        match failure {
            Failure::Refused { why, .. } => Err(NodeError::Join { address: client.address().to_owned(), why }),
            Failure::Unavailable(why) => {
                log.note(&format!("{} is not responding and will be retried: {why}", client.address()));
                tokio::time::sleep(self.command.retry_timeout).await;
                Ok(())
            }
        }
    }

    /// Validates the keys and certificates that the service has sent.
    fn admission(&self, candidate: Candidate, info: NetworkInfo, client: &Client) -> Result<Admission> {
        let Candidate { key, self_signed, attested, encryption_key, .. } = candidate;
        let wrong = |why: &str| NodeError::Join { address: client.address().to_owned(), why: why.to_owned() };
        let service_key = SigningKey::from_pem(&info.identity.priv_key)?;
        let service_certificate = Certificate::from_pem(&info.identity.cert)?;
        let certified = service_certificate.public_key()?;
        if certified != self.service.public_key()? || certified != *service_key.public() {
            return Err(wrong("the service sent keys that do not match command.service_certificate_file"));
        }
        let origin = info.identity.origin;
        if let Some(origin) = &origin {
            check_origin(origin, &certified.id(), attested.as_ref())
                .map_err(|why| wrong(&format!("the origin of the service key is invalid, because {why}")))?;
        }
        let node_certificate = Certificate::from_pem(&info.endorsed_certificate)?;
        if node_certificate.public_key()? != *key.public() {
            return Err(wrong("the service sent the certificate of a different node"));
        }
        let secret = |LedgerSecret { version, key }: &LedgerSecret| {
            let bytes = hex::decode(key).ok().and_then(|bytes| bytes.try_into().ok());
            Ok((
                *version,
                AesKey::from_bytes(bytes.ok_or_else(|| wrong("the service sent an invalid ledger secret"))?)?,
            ))
        };
        let secrets: Result<Vec<_>> = info.ledger_secrets.iter().map(secret).collect();
        let since = info.transaction_id.parse().map_err(|_| wrong("the service sent an invalid transaction ID"))?;
        let identity = Identity {
            service_key,
            service_certificate,
            node_key: key,
            node_certificate,
            self_signed,
            mac_key: crypto::random_bytes()?,
            origin,
        };
        let secrets = LedgerSecrets::from_keys(secrets?)?;
        let CoseClaims { issuer, subject } = info.cose_signatures_config;
        let settings = ServiceSettings { resume: info.resume, claims: CoseSignatures { issuer, subject } };
        tracing::info!(node = identity.node_key.public().id(), %since, "the service has admitted this node");
        let keys = Keys { identity, encryption_key, secrets, settings, peers: info.nodes, since };
        Ok(Admission { attested, keys })
    }
}

/// Checks that `origin` belongs to the received key, and that a bound key was generated by this node's own program.
pub(super) fn check_origin(origin: &AttestedOrigin, key: &str, node: Option<&AttestedNodeKey>) -> Result<(), String> {
    key_origin::verify(origin)?;
    if origin.origin.service_key != key {
        return Err("it describes another key".into());
    }
    let Some(binding) = &origin.origin.binding else {
        return Ok(());
    };
    let own = node.and_then(|node| node.binding.as_ref()).ok_or("this node has no TEE")?;
    binding.admits(own).map_err(|why| format!("it does not admit this node: {why}"))
}

/// The nodes that a joining node can contact: the configured node and, because that node may stop in the meantime, the
/// service's other nodes.
struct Targets {
    configured: String,
    others: Vec<String>,
    /// Whether the configuration allows contacting nodes other than the configured node.
    may_change: bool,
    /// When the list of other nodes was last requested from the service.
    learned: Option<Instant>,
}

impl Targets {
    fn new(command: &Join, living: Option<String>) -> Self {
        let configured = command.target_rpc_address.clone();
        let may_change = command.follow_redirect;
        let others = living.filter(|address| may_change && *address != configured);
        Self { configured, others: others.into_iter().collect(), may_change, learned: None }
    }

    /// Returns the address to try first: another node that is known to be responding, or else the configured node.
    fn first(&self) -> &str {
        self.others.first().unwrap_or(&self.configured)
    }

    /// Refreshes the list of node addresses from the service, at most once a minute. If the request fails, the known
    /// addresses are kept.
    async fn refresh(&mut self, client: &mut Client) {
        let is_due = self.learned.is_none_or(|at| at.elapsed() >= LOG_INTERVAL);
        if !self.may_change || !is_due {
            return;
        }
        self.learned = Some(Instant::now());
        if let Ok(answer) = client.send::<Value>(Method::GET, NODES_PATH, None).await {
            let nodes = answer.get("nodes").and_then(Value::as_array);
            self.others = nodes.into_iter().flatten().flat_map(client::published_in).collect();
            self.others.retain(|address| *address != self.configured);
        }
    }

    /// Returns the next address to try after `address` has failed to respond.
    fn after(&self, address: &str) -> &str {
        let next = match self.others.iter().position(|other| other == address) {
            Some(at) => self.others.get(at + 1),
            None if address == self.configured => self.others.first(),
            None => None,
        };
        next.unwrap_or(&self.configured)
    }
}

/// Logs each new join status immediately, and repeats an unchanged status once a minute.
#[derive(Default)]
struct ProgressLog {
    last: Option<(String, Instant)>,
}

impl ProgressLog {
    fn note(&mut self, text: &str) {
        let is_known = |(last, at): &(String, Instant)| last == text && at.elapsed() < LOG_INTERVAL;
        if !self.last.as_ref().is_some_and(is_known) {
            tracing::info!("{text}");
            // Report readiness, so that the service manager does not block on a node that may wait for days.
            readiness::announce(text);
            self.last = Some((text.to_owned(), Instant::now()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn known_nodes_are_tried_in_turn() {
        let targets = |others: &[&str]| Targets {
            configured: "a:1".into(),
            others: others.iter().map(|&other| other.into()).collect(),
            may_change: true,
            learned: None,
        };
        let known = targets(&["b:1", "c:1"]);
        let asked = ["a:1", "b:1", "c:1", "gone:1"].map(|address| known.after(address));
        assert_eq!(asked, ["b:1", "c:1", "a:1", "a:1"]);
        assert_eq!(targets(&[]).after("a:1"), "a:1");
    }
}
