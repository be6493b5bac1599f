use std::sync::Arc;

use crypto::{Certificate, SigningKey};
use disk::{Disk, RealDisk};
use governance::genesis::ResumeMode;
use kv::TxId;
use replication::{Background, PendingTransaction, Signer, SnapshotOptions, log::DEFAULT_SEGMENT_BYTES};

use crate::{
    Result, clock,
    cluster::links::Links,
    config::{Config, CoseSignatures},
    info::{NodeInfo, Quote},
    keys::{
        certificates::{CertificateSet, Certificates},
        keystore::{Identity, Keystore, KeystoreError},
    },
    startup::{
        attestation::{self, AttestedNodeKey, Guest, JoinPolicy},
        directories, existing,
        new_key::{Attester, NewKey},
        node_record,
    },
};

/// The disk and CPU that a node runs on. Tests simulate both.
#[derive(Clone)]
pub(crate) struct Machine {
    pub(crate) disk: Arc<dyn Disk>,
    /// Size of a Raft log segment, in bytes.
    pub(crate) segment_bytes: u64,
    /// Whether snapshots and index files are written on a background thread or inline.
    pub(crate) background: Background,
    /// The SEV-SNP guest in which the node runs, or `None` on the virtual platform.
    pub(crate) guest: Option<Guest>,
}

impl Machine {
    /// Returns the real machine that this process runs on.
    ///
    /// # Errors
    /// Returns [`NodeError::Evidence`](crate::NodeError::Evidence) if the configured evidence source cannot be used.
    pub(crate) fn real(config: &Config) -> Result<Self> {
        let guest = Guest::find_for_start(config)?;
        attestation::warn_if_unprotected(guest.as_ref(), &config.attestation);
        Ok(Self {
            disk: Arc::new(RealDisk),
            segment_bytes: DEFAULT_SEGMENT_BYTES,
            background: Background::Thread,
            guest,
        })
    }
}

/// A callback that validates a constitution's source code.
pub(crate) type ConstitutionCheck<'a> = &'a (dyn Fn(&str) -> Result + Sync);

/// The validated inputs to a node's startup.
pub(crate) struct Plan<'a> {
    pub(crate) config: &'a Arc<Config>,
    pub(crate) check_constitution: ConstitutionCheck<'a>,
    /// The SEV-SNP guest in which the node runs, if any.
    pub(crate) guest: Option<Guest>,
    /// The SEV-SNP node's key and evidence, set by [`Self::attest`].
    pub(crate) attested: Option<AttestedNodeKey>,
    /// The bound key of a service that is about to be created.
    pub(crate) founding_key: Option<NewKey>,
    pub(crate) links: Links,
    /// The node's subject alternative names.
    pub(crate) names: Vec<String>,
    /// The current Unix time in seconds.
    pub(crate) now: i64,
}

/// The result of [`create`](super::create), [`restart`](super::restart) or [`recover`](super::recover), ready to be
/// written to disk.
pub(crate) struct PreparedStartup {
    pub(crate) identity: Identity,
    /// Whether the keystore already contains `identity`.
    pub(crate) is_stored: bool,
    pub(crate) node: NodeInfo,
    /// The `iss` and `sub` claims of the ledger's COSE signatures.
    pub(crate) claims: CoseSignatures,
    /// Builds the first transaction, given the view in which it will be ordered.
    pub(crate) transaction: Box<dyn FnOnce(u64) -> Result<PendingTransaction> + Send>,
}

impl<'a> Plan<'a> {
    /// Checks the working directory and the configured directories, and collects the startup inputs.
    pub(crate) fn read(
        machine: &Machine,
        config: &'a Arc<Config>,
        check_constitution: ConstitutionCheck<'a>,
        links: Links,
        now: i64,
    ) -> Result<Self> {
        let disk = &*machine.disk;
        if let Ok(here) = std::env::current_dir() {
            existing::check_working_directory(disk, config, &here)?;
        }
        directories::check(disk, config)?;
        attestation::check_processor_is_reachable(machine.guest.as_ref(), &machine.disk, config)?;
        directories::log_strays(disk, config);
        let guest = machine.guest.clone();
        let names = node_record::names(config);
        Ok(Self { config, check_constitution, guest, attested: None, founding_key: None, links, names, now })
    }

    /// Obtains evidence for the `stored` node key, or for a new key if there is none. Does nothing on the virtual
    /// platform.
    pub(crate) async fn attest(&mut self, stored: Option<&SigningKey>) -> Result {
        if let Some(guest) = &self.guest {
            self.attested = Some(guest.attest(self.config, stored, None).await?);
        }
        Ok(())
    }

    /// Attests a node that has unsealed its keys. Sealing depends on the TCB version, but not on the other fields that
    /// the baseline checks, so the machine may have become weaker.
    pub(crate) async fn attest_again(&mut self, identity: &Identity) -> Result {
        self.attest(Some(&identity.node_key)).await?;
        let admission = identity.origin.as_ref().and_then(key_origin::Admission::from_origin);
        let checked = admission.zip(self.attested.as_ref()).map(|(key, node)| key.check(&node.shortfalls));
        checked.unwrap_or(Ok(())).map_err(|found| {
            crate::NodeError::evidence(format!(
                "this machine is now exposed to {found}. Restore its firmware and BIOS settings, and start the node again"
            ))
        })
    }

    /// Returns the TEE that can attest an origin, once [`Self::attest`] has run. Recorded evidence cannot.
    pub(crate) fn attester(&self) -> Option<Attester<'_>> {
        Some(Attester {
            guest: self.guest.as_ref().filter(|guest| !guest.is_canned())?,
            node: self.attested.as_ref()?,
            config: self.config,
        })
    }

    pub(crate) fn open_keystore(&self, disk: &Arc<dyn Disk>) -> Result<Keystore, KeystoreError> {
        attestation::open_keystore(self.guest.as_ref(), disk, &self.config.state_directory)
    }

    /// Reseals the keystore from a previous start for the current firmware version.
    pub(crate) fn reseal_keystore(&self, keystore: &mut Keystore) -> Result<(), KeystoreError> {
        let attested = self.attested.as_ref();
        keystore.renew(attested.and_then(|attested| attested.wrapping_key.as_ref()))
    }

    /// Stores the certificate chain of this start's evidence, so that the next start needs no certificate server.
    pub(crate) fn cache_certificate_chain(&self) {
        if let (Some(guest), Some(attested)) = (&self.guest, &self.attested) {
            guest.cache_chain(&attested.quote.endorsements);
        }
    }

    /// Creates a keystore with the strongest sealing that the machine supports. Any previous keystore becomes
    /// unreadable.
    pub(crate) fn new_keystore(&self, disk: &Arc<dyn Disk>) -> Result<Keystore, KeystoreError> {
        let disk = disk.clone();
        let directory = self.config.state_directory.clone();
        match self.attested.as_ref().map(|attested| &attested.wrapping_key) {
            None => Keystore::replace(disk, directory),
            Some(None) => Keystore::in_memory(disk, directory),
            Some(Some(wrapping)) => Keystore::sealed(disk, directory, wrapping),
        }
    }

    /// Returns the attested node key on SEV-SNP, and otherwise generates a new key.
    pub(crate) fn node_key(&self) -> Result<SigningKey> {
        match &self.attested {
            None => Ok(SigningKey::generate(self.config.node_certificate.curve)?),
            Some(attested) => attested.node_key(),
        }
    }

    /// Returns the join policy for a new service key, which accepts this node's claims.
    pub(crate) fn join_policy(&self, identity: &Identity) -> JoinPolicy {
        self.attested.as_ref().map_or_else(node_record::join_policy, |node| node.join_policy_for(identity.binding()))
    }

    /// Builds this node's `NodeInfo`. `last` is the last transaction from before this start.
    pub(crate) fn describe(
        &self,
        identity: &Identity,
        resume: ResumeMode,
        build_digest: String,
        last: TxId,
    ) -> NodeInfo {
        NodeInfo {
            node_id: identity.node_key.public().id(),
            certificates: Certificates::new(CertificateSet::from_identity(identity)),
            quote: match &self.attested {
                None => Quote::for_virtual_platform(identity.node_key.public()),
                Some(attested) => attested.quote.clone(),
            },
            resume,
            build_digest,
            startup_seqno: last.seqno,
            config: self.config.clone(),
            encryption_key: Arc::default(),
            stop_notice: Arc::default(),
            reachability: Arc::default(),
        }
    }

    /// Returns the options for opening the ledger.
    pub(crate) fn options(
        &self,
        machine: Machine,
        mac_key: [u8; 32],
        service_certificate: Certificate,
    ) -> replication::Options {
        let Machine { disk, segment_bytes, background, guest: _ } = machine;
        replication::Options {
            disk,
            ledger_directory: self.config.ledger.directory.clone(),
            state_directory: self.config.state_directory.clone(),
            mac_key,
            chunk_size: self.config.ledger.chunk_size.bytes,
            segment_bytes,
            background,
            snapshots: Some(SnapshotOptions {
                directory: self.config.snapshots.directory.clone(),
                read_only_directory: self.config.snapshots.read_only_directory.clone(),
                tx_count: self.config.snapshots.tx_count,
                max_files: self.config.max_snapshots,
                cose_receipts: self.config.snapshots.cose_receipts,
                service_certificate,
            }),
        }
    }
}

pub(crate) fn signer(identity: &Identity, claims: CoseSignatures) -> Result<Signer> {
    Ok(Signer {
        service_key: identity.service_key.try_clone()?,
        node_key: identity.node_key.try_clone()?,
        node_certificate: identity.node_certificate.to_pem().into(),
        issuer: claims.issuer,
        subject: claims.subject,
        now: clock::now,
    })
}
