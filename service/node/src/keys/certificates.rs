//! The service and node certificates, as recorded in the ledger and as presented to clients.
//!
//! The ledger is authoritative. Members can vote for new certificates, and the node issues itself a new certificate
//! when most of the current validity period has passed. In both cases, the new certificate is presented once it is
//! committed. Keys never change, so a certificate for a different key is rejected.

use std::sync::Arc;

use arc_swap::ArcSwap;
use crypto::{
    Certificate,
    issue::{self, Validity},
};
use governance::{GovernanceError, service};
use kv::{State, Tx, lossy};
use ledger::tables;

use crate::{config::Config, keys::keystore::Identity};

pub(crate) const DAY: i64 = 86_400;
/// Number of seconds by which a new certificate is backdated, so that clients with slow clocks accept it. Members'
/// clocks may be ahead by the same amount.
const MAX_SECONDS_BEHIND: i64 = 300;

/// Returns the start of the validity period for a certificate issued at `now`.
pub(crate) fn valid_from(now: i64) -> i64 {
    now.saturating_sub(MAX_SECONDS_BEHIND)
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertificateSet {
    /// The service certificate in `service.info`.
    pub service: Certificate,
    /// The node certificate endorsed by the service.
    pub endorsed: Certificate,
    /// The self-signed node certificate.
    pub self_signed: Certificate,
}

/// Holds the current certificates, which can be replaced while the node is running.
#[derive(Debug)]
pub struct Certificates {
    current: ArcSwap<CertificateSet>,
}

impl Certificates {
    pub fn new(set: CertificateSet) -> Arc<Self> {
        Arc::new(Self { current: ArcSwap::from_pointee(set) })
    }

    pub fn current(&self) -> Arc<CertificateSet> {
        self.current.load_full()
    }

    pub(crate) fn replace(&self, set: CertificateSet) {
        self.current.store(Arc::new(set));
    }
}

impl CertificateSet {
    pub(crate) fn from_identity(identity: &Identity) -> Self {
        Self {
            service: identity.service_certificate.clone(),
            endorsed: identity.node_certificate.clone(),
            self_signed: identity.self_signed.clone(),
        }
    }

    /// Returns operator warnings about certificates that clients reject now or will reject soon. `now` is Unix time in
    /// seconds.
    pub(crate) fn warnings(&self, now: i64) -> Vec<String> {
        let service = "Members can renew it with set_service_certificate_validity";
        let node = "The node should have renewed it automatically. Check the errors above, or ask the members to \
             renew it with set_node_certificate_validity";
        [("the service", &self.service, service), ("this node", &self.endorsed, node)]
            .into_iter()
            .filter(|(_, certificate, _)| needs_renewal(certificate, now))
            .map(|(whose, certificate, advice)| {
                let (period, rejected) = rejection(certificate, now);
                format!("{whose}'s certificate {period}, and clients reject {whose} {rejected}. {advice}")
            })
            .collect()
    }
}

/// Returns whether a certificate needs renewal, because it expires soon or is not yet valid. The latter happens if the
/// clock was ahead when the certificate was issued.
pub(crate) fn needs_renewal(certificate: &Certificate, now: i64) -> bool {
    now < certificate.not_before() || now >= certificate.expiry_warning_from()
}

/// Returns two fragments of a warning about a certificate that clients reject or will reject: the cause, such as
/// "expired on …", and the period, such as "from then on".
fn rejection(certificate: &Certificate, now: i64) -> (String, &'static str) {
    let begin = certificate.not_before();
    let end = certificate.not_after();
    let time = |at| time::OffsetDateTime::from_unix_timestamp(at).unwrap_or(time::OffsetDateTime::UNIX_EPOCH);
    let date = |at| time(at).date().to_string();
    if now < begin {
        let (hour, minute, _) = time(begin).to_hms();
        return (format!("is not valid before {} {hour:02}:{minute:02} UTC", date(begin)), "until then");
    }
    let period = match (end - now).div_euclid(DAY) {
        ..0 => format!("expired on {}", date(end)),
        0 => format!("expires on {} (in less than a day)", date(end)),
        days => format!("expires on {} (in {days} days)", date(end)),
    };
    (period, "from then on")
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum CertificateError {
    #[error("invalid certificate in {table}: {why}")]
    Unreadable { table: &'static str, why: String },
    #[error("the certificate in {table} does not match this {whose}'s key")]
    OtherKey { table: &'static str, whose: &'static str },
    #[error("this node's certificate in {table} is not signed by the service")]
    NotEndorsed { table: &'static str },
}

/// Reads the service certificate from the ledger, and checks that it matches the service key.
pub(crate) fn read_service_certificate(state: &State, identity: &Identity) -> Result<Certificate, CertificateError> {
    let table = tables::SERVICE_INFO;
    let unreadable = |why: &dyn ToString| CertificateError::Unreadable { table, why: why.to_string() };
    let record = service::record(&mut Tx::new(state.clone())).map_err(|why| unreadable(&why))?;
    let certificate = Certificate::from_pem(&record.cert).map_err(|why| unreadable(&why))?;
    match certificate.public_key() {
        Ok(key) if key == *identity.service_key.public() => Ok(certificate),
        _ => Err(CertificateError::OtherKey { table, whose: "service" }),
    }
}

/// Reads this node's certificate from the ledger, and checks that it matches the node key and is endorsed by the
/// service.
pub(crate) fn read_node_certificate(
    state: &State,
    identity: &Identity,
    service: &Certificate,
) -> Result<Certificate, CertificateError> {
    let table = tables::NODES_ENDORSED_CERTIFICATES;
    let id = identity.node_key.public().id();
    let stored = state.get(table, id.as_bytes()).map(|stored| lossy(&stored.value));
    let certificate = Certificate::from_pem(&stored.unwrap_or_default())
        .map_err(|why| CertificateError::Unreadable { table, why: why.to_string() })?;
    if certificate.public_key().ok().as_ref() != Some(identity.node_key.public()) {
        return Err(CertificateError::OtherKey { table, whose: "node" });
    }
    certificate.verify_issued_by(service).map_err(|_| CertificateError::NotEndorsed { table })?;
    Ok(certificate)
}

/// Returns whether the node should renew its certificate now, because the certificate is in the last third of its
/// validity period or is not yet valid. The latter happens if the clock was ahead at issuance, and clients reject such
/// a certificate.
pub(crate) fn is_due_for_renewal(certificate: &Certificate, now: i64) -> bool {
    let last_third = certificate.not_after() - certificate.not_after().saturating_sub(certificate.not_before()) / 3;
    now < certificate.not_before() || now >= last_third
}

/// Returns the node certificate from the ledger if the node can keep using it instead of the newly `issued`
/// certificate. The certificate must have the same key, subject and alternative names as `issued`, be within the
/// maximum validity period and not be due for renewal. This prevents a start with a wrong clock from replacing a good
/// certificate.
pub(crate) fn reusable_node_certificate(
    state: &State,
    identity: &Identity,
    issued: &Certificate,
    now: i64,
) -> Option<Certificate> {
    let current = read_node_certificate(state, identity, &identity.service_certificate).ok()?;
    let days = (current.not_after() - current.not_before()) / DAY;
    let is_allowed = u64::try_from(days).is_ok_and(|days| maximum_days(state).is_ok_and(|most| days < most));
    let is_good = is_allowed && !is_due_for_renewal(&current, now) && current.has_same_owner(issued).unwrap_or(false);
    is_good.then_some(current)
}

/// Returns the validity period for a certificate that the node issues to itself: the configured period, capped at the
/// maximum that the members allow.
pub(crate) fn validity(config: &Config, state: &State, now: i64) -> Result<Validity, GovernanceError> {
    let most = maximum_days(state)?;
    let wanted = config.node_certificate.initial_validity_days;
    Ok(Validity { from: valid_from(now), days: wanted.min(u32::try_from(most).unwrap_or(u32::MAX)).max(1) })
}

/// Returns the maximum validity period that the members allow for a node certificate, in days.
pub(crate) fn maximum_days(state: &State) -> Result<u64, GovernanceError> {
    let settings = service::configuration(&mut Tx::new(state.clone()))?;
    Ok(settings.maximum_node_certificate_validity_days.unwrap_or(service::DEFAULT_MAXIMUM_VALIDITY_DAYS))
}

/// Issues a node certificate endorsed by the service.
pub(crate) fn endorse(
    identity: &Identity,
    service: &Certificate,
    config: &Config,
    names: &[String],
    validity: Validity,
) -> crypto::Result<Certificate> {
    let key = identity.node_key.public();
    let subject = &config.node_certificate.subject_name;
    issue::node_certificate(key, subject, names, validity, &identity.service_key, service)
}

/// Issues a self-signed node certificate with the same validity period as `endorsed`.
pub(crate) fn self_signed(
    identity: &Identity,
    config: &Config,
    names: &[String],
    endorsed: &Certificate,
) -> crypto::Result<Certificate> {
    let days = (endorsed.not_after() - endorsed.not_before() + 1) / DAY;
    let validity = Validity { from: endorsed.not_before(), days: u32::try_from(days).unwrap_or(1).max(1) };
    issue::self_signed(&identity.node_key, &config.node_certificate.subject_name, names, validity)
}
