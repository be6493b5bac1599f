//! The certificate authority (CA) that pods trust.
//!
//! A pod's init data contains the CA of its key broker, and contract policies pin the digest of the init data. The
//! service certificate is unsuitable for this, because it expires every year and a recovered service has a different
//! key. The pod CA has a longer lifetime, and its key is in a private table, which disaster recovery restores. Nodes
//! present a certificate that this CA has issued for the current service key ([`PodAuthority::certify`]).
//!
//! To rotate the CA, a member has the service prepare a successor, and the members vote for its certificate as the CA
//! bundle [`POD_AUTHORITY_BUNDLE`]. They therefore know the certificate in advance and can admit the new init data
//! first. Every released constitution supports this vote.

use std::sync::Arc;

use crypto::{
    Certificate, SigningKey, Zeroizing, certificates_from_pem,
    issue::{Period, authority_of_services, certify_service, serial_from},
};
use handler::{ApiError, Caller, Input, Output, Result, Table};
use kv::{Tx, UNIT_KEY};
use ledger::tables::TLS_CA_CERT_BUNDLES;
use protocol::{codes, stale_keys::POD_AUTHORITY_BUNDLE};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};

use crate::{
    attested::{AttestedContext, AttestedResult, HandlerError},
    authorisation::{authorise, require_active_member},
    format_level::require_level_3,
    key_age::{self, KeyInUse, Written},
    records,
};

/// Private table that holds the pod CA as `{privateKey, caCert, writtenAt?}`, with the first two in PEM.
pub const AUTHORITY: &str = "key_broker_authority";

const AUTHORITIES: Table = Table::new(AUTHORITY);

/// The table key of the successor that awaits the members' vote.
const NEXT: &[u8] = b"next";

const CA_COMMON_NAME: &str = "Clean Room Pods CA";

const DAY: i64 = 86_400;

/// Validity period of the pod CA, in days. It must outlast contracts and their pods, because a new CA requires new init
/// data.
const VALIDITY_DAYS: i64 = 20 * 365;

pub struct PodAuthority {
    key: Arc<SigningKey>,
    certificate: Certificate,
    written: Written,
}

/// The certificate authority that pods trust.
#[derive(Debug, Serialize, JsonSchema)]
#[schemars(rename = "PodAuthority")]
pub struct AuthorityOfPods {
    /// The PEM-encoded CA certificate.
    certificate: String,
}

/// `GET /app/pods/authority`: returns the CA certificate to include in a pod's init data.
///
/// # Errors
/// Any error from [`authorise`]; 404 `PodAuthorityMissing`.
pub fn get_authority(tx: &mut Tx, caller: &Caller, _: &Input) -> Result<Output<AuthorityOfPods>> {
    authorise(tx, caller)?;
    PodAuthority::require(tx)?.to_response()
}

/// `POST /app/pods/authority`: creates the pod CA if it does not exist yet, and returns its certificate.
///
/// # Errors
/// 403 `CallerNotAuthorized` (D17).
pub fn create_authority(
    tx: &mut Tx,
    caller: &Caller,
    _: &Input,
    context: &mut AttestedContext,
) -> AttestedResult<AuthorityOfPods> {
    require_active_member(tx, caller)?;
    if let Some(authority) = PodAuthority::read(tx)? {
        return Ok(authority.to_response()?.into());
    }
    let authority = PodAuthority::generate(context)?;
    authority.write(tx, &UNIT_KEY)?;
    Ok(authority.to_response()?.into())
}

/// `POST /app/pods/authority/next`: returns the certificate of the CA that a vote can make the pod CA. The service
/// generates it unless one is already prepared and not stale.
///
/// # Errors
/// 403 `CallerNotAuthorized` (D17), 400 `UpgradeIncomplete`, 404 `PodAuthorityMissing`.
pub fn prepare_authority(
    tx: &mut Tx,
    caller: &Caller,
    _: &Input,
    context: &mut AttestedContext,
) -> AttestedResult<AuthorityOfPods> {
    require_active_member(tx, caller)?;
    require_level_3(tx, "rotating the certificate authority for pods")?;
    PodAuthority::require(tx)?;
    adopt_voted_authority(tx)?;
    if let Some(next) = PodAuthority::read_entry(tx, NEXT)?
        && !key_age::is_stale(tx, next.written)?
    {
        return Ok(next.to_response()?.into());
    }
    let next = PodAuthority::generate(context)?;
    next.write(tx, NEXT)?;
    Ok(next.to_response()?.into())
}

/// Stores the successor as the pod CA once the members have voted for it, so that a later change of the bundle does not
/// bring back the previous CA.
pub(crate) fn adopt_voted_authority(tx: &mut Tx) -> Result {
    if let Some(voted) = PodAuthority::voted(tx)? {
        voted.write(tx, &UNIT_KEY)?;
        AUTHORITIES.remove(tx, NEXT);
    }
    Ok(())
}

pub(crate) fn trusted_keys(tx: &mut Tx) -> Result<Vec<KeyInUse>> {
    let authority = PodAuthority::read(tx)?;
    Ok(Vec::from_iter(authority.map(|authority| KeyInUse::unnamed(authority.written))))
}

impl PodAuthority {
    /// Reads the pod CA, or returns `None` if no member has created it yet.
    pub fn read(tx: &mut Tx) -> Result<Option<Self>> {
        match Self::voted(tx)? {
            Some(voted) => Ok(Some(voted)),
            None => Self::read_entry(tx, &UNIT_KEY),
        }
    }

    fn require(tx: &mut Tx) -> Result<Self> {
        Self::read(tx)?.ok_or_else(|| {
            ApiError::not_found(
                codes::POD_AUTHORITY_MISSING,
                "The service does not have a certificate authority for pods yet. A member must create one.",
            )
        })
    }

    /// Returns the prepared successor if the members have voted for it.
    fn voted(tx: &mut Tx) -> Result<Option<Self>> {
        let Some(next) = Self::read_entry(tx, NEXT)? else {
            return Ok(None);
        };
        let bundle = Table::<Value>::new(TLS_CA_CERT_BUNDLES).get(tx, POD_AUTHORITY_BUNDLE)?;
        let voted = bundle.and_then(|bundle| certificates_from_pem(bundle.as_str()?).ok());
        Ok(voted.is_some_and(|voted| voted.contains(&next.certificate)).then_some(next))
    }

    fn read_entry(tx: &mut Tx, entry: &[u8]) -> Result<Option<Self>> {
        let Some(mut record) = AUTHORITIES.get(tx, entry)? else {
            return Ok(None);
        };
        let invalid = |why: crypto::CryptoError| AUTHORITIES.invalid(why);
        let private = Zeroizing::new(records::take_text(&mut record, AUTHORITY, "privateKey")?);
        let certificate = records::take_text(&mut record, AUTHORITY, "caCert")?;
        Ok(Some(Self {
            key: Arc::new(SigningKey::from_pem(&private).map_err(invalid)?),
            certificate: Certificate::from_pem(&certificate).map_err(invalid)?,
            written: key_age::from_record(tx, AUTHORITY, entry, &record)?,
        }))
    }

    fn generate(context: &AttestedContext) -> Result<Self, HandlerError> {
        let key = context.ec_key()?;
        let from = i64::try_from(context.now() / 1000).unwrap_or_default() - DAY;
        let period = Period { from, until: from + (VALIDITY_DAYS + 1) * DAY - 1 };
        let serial = serial_from(&context.random("serial of the authority of pods"));
        let certificate = authority_of_services(&key, CA_COMMON_NAME, period, &serial).map_err(ApiError::internal)?;
        Ok(Self { key, certificate, written: None })
    }

    fn write(&self, tx: &mut Tx, entry: &[u8]) -> Result {
        let private = self.key.to_pem().map_err(ApiError::internal)?;
        let mut record = json!({ "privateKey": *private, "caCert": self.certificate.to_pem() });
        key_age::preserve(&mut record, self.written);
        AUTHORITIES.put(tx, entry, &record);
        Ok(())
    }

    pub fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Issues a certificate for the service key. It has the same validity period as `node`, a node certificate issued
    /// by that key.
    ///
    /// # Errors
    /// [`crypto::CryptoError::Certificate`] if the service certificate's subject cannot be re-encoded.
    pub fn certify(&self, service: &Certificate, node: &Certificate) -> crypto::Result<Certificate> {
        let period = Period { from: node.not_before(), until: node.not_after() };
        certify_service(service, period, &self.key, &self.certificate)
    }

    fn to_response(&self) -> Result<Output<AuthorityOfPods>> {
        Output::from_body(&AuthorityOfPods { certificate: self.certificate.to_pem() })
    }
}
