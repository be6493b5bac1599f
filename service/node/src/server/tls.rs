//! Server-side TLS 1.2 and 1.3. Clients may present any well-formed certificate, or none.
//!
//! This layer checks only that the client holds the certificate's private key. The certificate's owner is looked up for
//! each request. A TLS 1.3 session can be resumed, with the same certificate, only within the one-hour period in which
//! the client proved its key (see [`Sessions`]). Early data (0-RTT) is disabled, so handshakes cannot be replayed.

use std::{
    collections::{BTreeMap, HashMap},
    sync::Arc,
    time::{Duration, Instant},
};

use arc_swap::ArcSwapOption;
use crypto::{Certificate, SigningKey, Zeroizing};
use net::tls_verifier::PeerVerifier;
use parking_lot::Mutex;
use rustls::{
    Error, ServerConfig,
    crypto::aws_lc_rs,
    server::{ClientHello, ParsedCertificate, ResolvesServerCert, StoresServerSessions},
    sign::CertifiedKey,
};
use rustls_pki_types::{CertificateDer, PrivateKeyDer};

/// Maximum number of stored TLS sessions. The oldest sessions are evicted first.
const MAX_SESSIONS: usize = 4096;

/// Maximum size of one stored session in bytes, most of which is the client's certificate chain.
const MAX_SESSION_BYTES: usize = 16 << 10;

/// Maximum total size of all stored sessions, in bytes.
const MAX_BYTES: usize = 8 << 20;

/// Length of a resumption period. All stored sessions are dropped at the end of each period.
const PERIOD: Duration = Duration::from_secs(3600);

/// Time at the start of each resumption period during which no TLS session is stored. It is several times the duration
/// of a handshake, so a session resumed at the end of one period cannot obtain a ticket for the next.
const PAUSE: Duration = Duration::from_secs(60);

#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TlsError {
    /// The key cannot be used, or does not match the certificate.
    #[error("the node's key and certificate cannot be used for TLS: {0}")]
    Identity(String),
    /// The crypto provider does not support the configuration.
    #[error("failed to set up TLS: {0}")]
    Setup(#[from] Error),
}

/// Provides the certificate that the node presents. The certificate can be replaced while connections are open.
/// Handshakes fail until a certificate is set.
#[derive(Debug, Default)]
pub struct CertificateResolver {
    current: ArcSwapOption<CertifiedKey>,
}

impl CertificateResolver {
    pub fn empty() -> Arc<Self> {
        Arc::default()
    }

    /// Returns the current certificate in DER format.
    #[cfg(test)]
    pub(crate) fn current(&self) -> Option<Vec<u8>> {
        self.chain().into_iter().next()
    }

    /// Returns the current certificate chain in DER format, leaf first.
    #[cfg(test)]
    pub(crate) fn chain(&self) -> Vec<Vec<u8>> {
        let current = self.current.load();
        let chain = current.iter().flat_map(|key| &key.cert);
        chain.map(|certificate| certificate.to_vec()).collect()
    }

    /// Sets the certificate to present on new connections.
    ///
    /// # Errors
    /// Returns [`TlsError::Identity`] if the key does not match the certificate.
    pub fn replace(&self, certificate: &Certificate, key: &SigningKey) -> Result<(), TlsError> {
        self.replace_chain(&[certificate], key)
    }

    /// Sets the certificate chain to present on new connections, leaf first.
    ///
    /// # Errors
    /// Returns the same errors as [`Self::replace`].
    pub fn replace_chain(&self, chain: &[&Certificate], key: &SigningKey) -> Result<(), TlsError> {
        fn wrong(why: impl ToString) -> TlsError {
            TlsError::Identity(why.to_string())
        }

        let der = key.to_pkcs8_der().map_err(wrong)?;
        let der = PrivateKeyDer::try_from(der.as_slice()).map_err(wrong)?;
        let key = aws_lc_rs::sign::any_ecdsa_type(&der).map_err(wrong)?;
        let chain = chain.iter().map(|certificate| CertificateDer::from(certificate.der().to_vec()));
        let certified = CertifiedKey::new(chain.collect(), key);
        certified.keys_match().map_err(wrong)?;
        self.current.store(Some(Arc::new(certified)));
        Ok(())
    }
}

impl ResolvesServerCert for CertificateResolver {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        self.current.load_full()
    }
}

/// Creates the TLS server configuration. `protocols` lists the ALPN protocols in order of preference.
///
/// # Errors
/// Returns [`TlsError::Setup`] if the crypto provider does not support the configuration.
pub fn server_config(identity: Arc<CertificateResolver>, protocols: &[&[u8]]) -> Result<Arc<ServerConfig>, TlsError> {
    let provider = Arc::new(aws_lc_rs::default_provider());
    // Accept any client certificate that can be parsed, from any issuer.
    let is_well_formed = |client: &CertificateDer<'_>| ParsedCertificate::try_from(client).map(drop);
    let verifier = Arc::new(PeerVerifier::for_client_certs(&provider, is_well_formed).optional());
    let mut config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()?
        .with_client_cert_verifier(verifier)
        .with_cert_resolver(identity);
    config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
    config.session_storage = Arc::new(Sessions::default());
    // One ticket is enough, because tickets are single-use and each resumed session receives a new ticket.
    config.send_tls13_tickets = 1;
    config.max_early_data_size = 0;
    Ok(Arc::new(config))
}

/// Checks that a client could authenticate with `certificate`. TLS rejects some well-formed certificates, such as X.509
/// version 1 certificates.
///
/// # Errors
/// Returns a message with the reason and the command that creates a usable certificate for the same key.
pub(crate) fn check_client_certificate(certificate: &Certificate) -> Result<(), String> {
    let der = CertificateDer::from(certificate.der());
    let Err(why) = ParsedCertificate::try_from(&der) else {
        return Ok(());
    };
    let why = match why.to_string() {
        why if why.contains("UnsupportedCertVersion") => {
            "the certificate is X.509 version 1, but TLS requires version 3".into()
        }
        why => format!("the certificate cannot be used for TLS ({why})"),
    };
    Err(format!(
        "{why}. To create a new certificate for the same key, run: openssl req -x509 -new -key KEY -days 365 -subj \
         /CN=NAME -out CERT"
    ))
}

/// A client certificate whose private key the client proved to hold in the TLS handshake. The owner is not stored here,
/// because it may change between requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientCertificate {
    /// The hex-encoded SHA-256 hash of the DER certificate, which is the member or user ID.
    pub id: String,
    /// Start of the validity period, as Unix time in seconds.
    pub not_before: i64,
    /// End of the validity period, as Unix time in seconds.
    pub not_after: i64,
    pub der: Vec<u8>,
}

impl ClientCertificate {
    /// Parses a DER-encoded certificate.
    ///
    /// # Errors
    /// Returns [`crypto::CryptoError::Certificate`] if the certificate cannot be parsed.
    pub fn from_der(der: &[u8]) -> crypto::Result<Self> {
        let certificate = Certificate::from_der(der)?;
        Ok(Self {
            id: certificate.id(),
            not_before: certificate.not_before(),
            not_after: certificate.not_after(),
            der: der.to_vec(),
        })
    }
}

/// Stores the TLS 1.3 sessions that clients may resume.
///
/// A resuming client signs nothing. It only shows that it knows a secret from the handshake in which it proved
/// possession of its key. That proof must not be extended indefinitely from one session to the next, so time is divided
/// into periods (`PERIOD`), and all sessions expire at the end of each period. A session that resumes just before the
/// end receives its new ticket within the duration of a handshake. That ticket is unusable, because no sessions are
/// stored at the start of a period (`PAUSE`).
///
/// Sessions exist only in memory. Each ticket is valid once, and only on the interface and in the process that issued
/// it. There is no ticket key that could be stolen. TLS 1.2 sessions are never resumed.
#[derive(derive_more::Debug)]
#[debug("Sessions")]
struct Sessions {
    began: Instant,
    kept: Mutex<StoredTlsSessions>,
}

#[derive(Default)]
struct StoredTlsSessions {
    period: u64,
    bytes: usize,
    next: u64,
    by_ticket: HashMap<Vec<u8>, u64>,
    by_age: BTreeMap<u64, Session>,
}

struct Session {
    ticket: Vec<u8>,
    value: Zeroizing<Vec<u8>>,
}

impl Default for Sessions {
    fn default() -> Self {
        Self { began: Instant::now(), kept: Mutex::default() }
    }
}

impl Sessions {
    fn with<T>(&self, now: Duration, run: impl FnOnce(&mut StoredTlsSessions) -> T) -> T {
        let mut kept = self.kept.lock();
        let period = now.as_secs() / PERIOD.as_secs();
        if kept.period != period {
            *kept = StoredTlsSessions { period, ..StoredTlsSessions::default() };
        }
        run(&mut kept)
    }

    fn keep(&self, now: Duration, ticket: Vec<u8>, value: Vec<u8>) -> bool {
        let value = Zeroizing::new(value);
        let pauses = now >= PERIOD && now.as_secs() % PERIOD.as_secs() < PAUSE.as_secs();
        if pauses || value.len() > MAX_SESSION_BYTES {
            return false;
        }
        self.with(now, |kept| kept.add(ticket, value));
        true
    }
}

impl StoredTlsSessions {
    fn add(&mut self, ticket: Vec<u8>, value: Zeroizing<Vec<u8>>) {
        self.bytes += value.len();
        self.by_ticket.insert(ticket.clone(), self.next);
        self.by_age.insert(self.next, Session { ticket, value });
        self.next += 1;
        while self.by_age.len() > MAX_SESSIONS || self.bytes > MAX_BYTES {
            let Some((_, oldest)) = self.by_age.pop_first() else {
                return;
            };
            self.by_ticket.remove(&oldest.ticket);
            self.bytes -= oldest.value.len();
        }
    }

    fn take(&mut self, ticket: &[u8]) -> Option<Vec<u8>> {
        let number = self.by_ticket.remove(ticket)?;
        let mut session = self.by_age.remove(&number)?;
        self.bytes -= session.value.len();
        Some(std::mem::take(&mut *session.value))
    }
}

impl StoresServerSessions for Sessions {
    fn put(&self, key: Vec<u8>, value: Vec<u8>) -> bool {
        self.keep(self.began.elapsed(), key, value)
    }

    /// Always returns `None`, because only TLS 1.2 resumption calls this method.
    fn get(&self, _: &[u8]) -> Option<Vec<u8>> {
        None
    }

    fn take(&self, key: &[u8]) -> Option<Vec<u8>> {
        self.with(self.began.elapsed(), |kept| kept.take(key))
    }

    /// Returns `false`, so that TLS 1.2, the only caller, does not offer resumption.
    fn can_cache(&self) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use crypto::{Curve, issue};

    use super::*;

    #[test]
    fn key_must_match_certificate() {
        let key = SigningKey::generate(Curve::P384).unwrap();
        let validity = issue::Validity { from: 1_700_000_000, days: 1 };
        let certificate = issue::self_signed(&key, "CN=x", &[], validity).unwrap();
        let identity = CertificateResolver::empty();
        identity.replace(&certificate, &key).unwrap();
        let other = SigningKey::generate(Curve::P384).unwrap();
        assert!(matches!(identity.replace(&certificate, &other), Err(TlsError::Identity(_))));
        let known = ClientCertificate::from_der(certificate.der()).unwrap();
        assert_eq!((known.id, known.not_before), (certificate.id(), 1_700_000_000));
    }

    const START: Duration = Duration::ZERO;

    fn ticket(number: usize) -> Vec<u8> {
        number.to_le_bytes().to_vec()
    }

    fn take(sessions: &Sessions, now: Duration, number: usize) -> Option<Vec<u8>> {
        sessions.with(now, |kept| kept.take(&ticket(number)))
    }

    #[test]
    fn ticket_is_single_use() {
        let sessions = Sessions::default();
        assert!(sessions.keep(START, ticket(1), vec![7]));
        assert_eq!(take(&sessions, START, 2), None);
        assert_eq!(take(&sessions, START, 1), Some(vec![7]));
        assert_eq!(take(&sessions, START, 1), None);
        assert_eq!(sessions.get(&ticket(1)), None);
    }

    #[test]
    fn sessions_cannot_be_resumed_after_period_ends() {
        let sessions = Sessions::default();
        let last = PERIOD - Duration::from_secs(1);
        for number in 0..3 {
            assert!(sessions.keep(last, ticket(number), vec![7]));
        }
        assert!(take(&sessions, last, 0).is_some());
        // A session resumed at the last moment receives its next ticket after the period has ended, and that ticket
        // must be invalid.
        for late in [PERIOD, PERIOD + PAUSE - Duration::from_secs(1)] {
            assert_eq!(take(&sessions, late, 1), None);
            assert!(!sessions.keep(late, ticket(3), vec![7]));
        }
        assert!(sessions.keep(PERIOD + PAUSE, ticket(4), vec![7]));
        assert!(take(&sessions, 2 * PERIOD - Duration::from_secs(1), 4).is_some());
    }

    #[test]
    fn session_store_is_bounded_by_count_and_size() {
        let sessions = Sessions::default();
        for number in 0..2 * MAX_SESSIONS {
            assert!(sessions.keep(START, ticket(number), vec![7; 100]));
        }
        assert_eq!(
            sessions.with(START, |kept| (kept.by_age.len(), kept.by_ticket.len())),
            (MAX_SESSIONS, MAX_SESSIONS)
        );
        assert_eq!(take(&sessions, START, 0), None, "the oldest are gone");
        assert!(!sessions.keep(START, ticket(1), vec![7; MAX_SESSION_BYTES + 1]));
        for number in 0..MAX_SESSIONS {
            sessions.keep(START, ticket(number), vec![7; MAX_SESSION_BYTES]);
        }
        sessions.with(START, |kept| {
            let bytes: usize = kept.by_age.values().map(|session| session.value.len()).sum();
            assert!(bytes == kept.bytes && bytes <= MAX_BYTES, "{bytes} and {}", kept.bytes);
            assert_eq!(kept.by_age.len(), kept.by_ticket.len());
        });
    }
}
