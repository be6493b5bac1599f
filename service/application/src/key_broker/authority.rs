//! The certificate authority (CA) that pods trust.
//!
//! A pod's init data contains the CA of its key broker, and contract policies pin the digest of the init data. The
//! service certificate is unsuitable for this, because it expires every year and a recovered service has a different
//! key. The pod CA has a longer lifetime, and its key is in a private table, which disaster recovery restores. Nodes
//! present a certificate that this CA has issued for the current service key ([`PodAuthority::certify`]).

use crypto::{
    Certificate, SigningKey, Zeroizing,
    issue::{Period, authority_of_services, certify_service, serial_from},
};
use handler::{ApiError, Caller, Input, Output, Result, to_js_text};
use kv::{Tx, UNIT_KEY};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::json;

use crate::{
    attested::{AttestedContext, AttestedResult},
    authorisation::{authorise, require_active_member},
    records,
};

/// Private table that holds the pod CA as `{privateKey, caCert}`, both in PEM.
pub const AUTHORITY: &str = "key_broker_authority";

const CA_COMMON_NAME: &str = "Clean Room Pods CA";

const DAY: i64 = 86_400;

/// Validity period of the pod CA, in days. It must outlast contracts and their pods, because a new CA requires new init
/// data.
const VALIDITY_DAYS: i64 = 20 * 365;

pub struct PodAuthority {
    key: SigningKey,
    certificate: Certificate,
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
    match PodAuthority::read(tx)? {
        Some(authority) => authority.to_response(),
        None => Err(ApiError::not_found(
            "PodAuthorityMissing",
            "The service does not have a certificate authority for pods yet. A member can create one with `cgs \
             service pod-authority`.",
        )),
    }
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
    let key = context.ec_key()?;
    let from = i64::try_from(context.now() / 1000).unwrap_or_default() - DAY;
    let period = Period {
        from,
        until: from + (VALIDITY_DAYS + 1) * DAY - 1,
    };
    let serial = serial_from(&context.random("serial of the authority of pods"));
    let certificate = authority_of_services(&key, CA_COMMON_NAME, period, &serial).map_err(ApiError::internal)?;
    let record = json!({ "privateKey": *key.to_pem().map_err(ApiError::internal)?, "caCert": certificate.to_pem() });
    tx.put(AUTHORITY, UNIT_KEY.to_vec(), to_js_text(&record));
    Ok(Output::from_body(&AuthorityOfPods {
        certificate: certificate.to_pem(),
    })?
    .into())
}

impl PodAuthority {
    /// Reads the pod CA, or returns `None` if no member has created it yet.
    ///
    /// # Errors
    /// 500 if the record is invalid.
    pub fn read(tx: &mut Tx) -> Result<Option<Self>> {
        let Some(mut record) = records::get(tx, AUTHORITY, &UNIT_KEY)? else {
            return Ok(None);
        };
        let invalid = |why: crypto::CryptoError| records::invalid_record(AUTHORITY, why);
        let private = Zeroizing::new(records::take_text(&mut record, AUTHORITY, "privateKey")?);
        let certificate = records::take_text(&mut record, AUTHORITY, "caCert")?;
        Ok(Some(Self {
            key: SigningKey::from_pem(&private).map_err(invalid)?,
            certificate: Certificate::from_pem(&certificate).map_err(invalid)?,
        }))
    }

    #[must_use]
    pub fn certificate(&self) -> &Certificate {
        &self.certificate
    }

    /// Issues a certificate for the service key. It has the same validity period as `node`, a node certificate issued
    /// by that key.
    ///
    /// # Errors
    /// [`crypto::CryptoError::Certificate`] if the service certificate's subject cannot be re-encoded.
    pub fn certify(&self, service: &Certificate, node: &Certificate) -> crypto::Result<Certificate> {
        let period = Period {
            from: node.not_before(),
            until: node.not_after(),
        };
        certify_service(service, period, &self.key, &self.certificate)
    }

    fn to_response(&self) -> Result<Output<AuthorityOfPods>> {
        Output::from_body(&AuthorityOfPods {
            certificate: self.certificate.to_pem(),
        })
    }
}
