//! Per-contract certificate authorities (CAs). The consortium enables a CA by vote, and the CA then issues certificates
//! to clean rooms.

mod authority;

use authority::Authority;
use crypto::{
    Certificate, SigningKey, Zeroizing,
    issue::{self, Leaf, Period, serial_from},
};
use handler::{ApiError, Caller, Input, Output, Request, Result, Table, to_js_text};
use kv::Tx;
use protocol::{action_names, api::AuthorityStatus, codes};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::{Value, json};

use crate::{
    attested::hold::Hold,
    attested::{
        AttestedContext, AttestedRequest, AttestedResult, ReleasedItem, authorise_or_verify, bodies::WithSignedData,
        matching::DelegateName, release,
    },
    authorisation::{authorise, require_active_member},
    drafts,
    key_age::KeyInUse,
    proposals::proposals_for,
    records::{self, JsonFields, invalid},
    terms,
    trusted_host::require_hardware,
};

/// Table of voted CA settings. Maps a contract ID to `{enabled, requestId, compromisedBefore}`, all strings.
/// `compromisedBefore` is a key request ID: the keys of CAs generated for earlier requests are compromised.
const SETTINGS: Table = Table::new("public:ccf.gov.ca");
const CA_COMMON_NAME: &str = "Azure Clean Room CA";
const DAY: i64 = 86_400;
/// Validity period of a CA certificate, in days (D25).
const AUTHORITY_DAYS: i64 = 5 * 365;
/// Default validity period of a leaf certificate, in days. This is the maximum that web browsers accept.
const DEFAULT_LEAF_DAYS: i64 = 398;
/// Maximum validity period that can be requested for a leaf certificate, in days. A leaf never outlives its CA.
const MAX_LEAF_DAYS: u64 = 10 * 365;
const MAX_NAMES: usize = 64;

/// The generated key of a certificate authority.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct AuthorityKey {
    /// The approved request for which the key was generated.
    request_id: String,
}

/// `POST /app/contracts/{contractId}/ca/generateSigningKey`: generates the CA key and certificate that the members
/// voted for, once per vote.
///
/// # Errors
/// 403 `CallerNotAuthorized` (D17), 405 `CANotEnabled`.
pub fn generate_key(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    context: &mut AttestedContext,
) -> AttestedResult<AuthorityKey> {
    require_active_member(tx, caller)?;
    let contract = input.param("contractId");
    let Some(request) = voted_request(tx, contract)? else {
        let message = "CA support has not been enabled for this contract.";
        return Err(ApiError::new(405, codes::CA_NOT_ENABLED, message).into());
    };
    let response = Output::from_body(&AuthorityKey { request_id: request.clone() })?;
    let replaced = Authority::read(tx, contract)?;
    if replaced.as_ref().is_some_and(|authority| authority.request == request) {
        return Ok(response.into());
    }
    let key = context.ec_key()?;
    let certificate = new_certificate(&key, context);
    let authority = certificate
        .and_then(|certificate| Authority::new(&key, &certificate, &request, replaced, seconds(context)))
        .map_err(ApiError::internal)?;
    authority.write(tx, contract);
    Ok(response.into())
}

/// `POST /app/contracts/{contractId}/ca/status`: returns whether the contract's CA is enabled, and its certificate
/// (D11).
///
/// # Errors
/// Any error from [`authorise`].
pub fn get_status(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<AuthorityStatus>> {
    authorise(tx, caller)?;
    read_status(tx, input)
}

/// `POST /app/contracts/{contractId}/ca/info`: like [`get_status`], but also admits the contract's clean rooms.
///
/// # Errors
/// Any error from [`authorise`]; evidence errors for a caller without credentials.
pub fn get_info(
    tx: &mut Tx,
    caller: &Caller,
    input: &Input,
    context: &mut AttestedContext,
) -> AttestedResult<AuthorityStatus> {
    authorise_or_verify(tx, caller, input, input.param("contractId"), context)?;
    Ok(read_status(tx, input)?.into())
}

fn read_status(tx: &mut Tx, input: &Input) -> Result<Output<AuthorityStatus>> {
    let contract = input.param("contractId");
    let enabled = voted_request(tx, contract)?.is_some();
    let proposal_ids = proposals_for(tx, action_names::ENABLE_CA, contract)?;
    let mut status = AuthorityStatus { enabled, proposal_ids, certificate: None, public_key: None };
    if let Some(authority) = Authority::read(tx, contract)?.filter(|_| enabled) {
        status.certificate = Some(authority.bundle(to_seconds(input.now)));
        status.public_key = Some(authority.public_pem);
    }
    Output::from_body(&status)
}

/// `POST /app/contracts/{contractId}/ca/generateEndorsedCert`: issues a certificate to a clean room that meets the
/// contract's policy or the policy of the `ca/endorsed-cert` delegate. The response includes `caCert`, with which the
/// clean room can verify the certificates of other clean rooms.
///
/// # Errors
/// Evidence and signature errors; 400 `EncryptionMissing`; 400 `InvalidInput`, identifying the field (D4); 404
/// `NoCASigningKey`; 405 `CACertificateExpired` (D25); 403 `ContractDisabled` or `TrustedHostNotAllowed`.
pub fn endorse(
    tx: &mut Tx,
    caller: &Caller,
    input: Request<'_, WithSignedData>,
    context: &mut AttestedContext,
) -> AttestedResult {
    let request = AttestedRequest::read(caller, &input)?;
    request.require_encryption_key()?;
    let contract = input.param("contractId");
    let delegate = DelegateName { kind: "ca", id: "endorsed-cert" };
    let verified = request.verify(tx, context, contract, Some(delegate))?;
    require_hardware(&verified, "obtain a certificate from the contract's certificate authority")?;
    let data = request.signed_data()?;
    let Some(mut authority) = Authority::read(tx, contract)? else {
        let message = "Cannot generate endorsed certificate as there is no CA signing key for this contract.";
        return Err(ApiError::not_found(codes::NO_CA_SIGNING_KEY, message).into());
    };
    let LeafRequest { subject, names, leaf, days } = LeafRequest::parse(&data)?;
    let issuer = authority.certificate()?;
    let period = leaf_period(context, days, &issuer)?;
    authority.record_issued_until(tx, contract, period.until)?;
    let bundle = authority.bundle(seconds(context));
    let statements = [("subject", subject), ("names", &names)];
    let statements = if names.is_empty() { &statements[..1] } else { &statements };
    let content = to_js_text(&data);
    let item = ReleasedItem { kind: release::CERTIFICATE, id: "", statements, content: &content };
    let mut serial = serial_from(&context.random("serial of a leaf"));
    if let Some(recorded) = Hold::recorded_item(tx, &verified, &item.identity())? {
        hex::decode_to_slice(recorded, &mut serial).map_err(ApiError::internal)?;
    }
    let item = ReleasedItem { id: &hex::encode(serial), ..item };
    release(tx, context, &verified, item, move || {
        let certificate = leaf.endorse(period, &serial, &authority.key()?, &issuer);
        let certificate = certificate.map_err(ApiError::internal)?;
        Ok(Zeroizing::new(to_js_text(&json!({ "cert": certificate.to_pem(), "caCert": bundle })).into_bytes()))
    })
}

/// Returns the keys of the CAs in a contract's bundle at `now`, in milliseconds since the Unix epoch.
pub(crate) fn trusted_keys(tx: &mut Tx, contract: &str, now: u64) -> Result<Vec<KeyInUse>> {
    let authority = Authority::read(tx, contract)?;
    Ok(authority.map_or_else(Vec::new, |authority| authority.trusted_keys(to_seconds(now))))
}

/// Returns the contracts, apart from replaced ones, for which the members have voted a key that nobody has generated.
pub(crate) fn missing_keys(tx: &mut Tx) -> Result<Vec<String>> {
    let mut missing = Vec::new();
    for contract in drafts::ids(tx, SETTINGS.name) {
        if let Some(request) = voted_request(tx, &contract)?
            && terms::latest(tx, &contract)? == contract
            && Authority::read(tx, &contract)?.is_none_or(|authority| authority.request != request)
        {
            missing.push(contract);
        }
    }
    Ok(missing)
}

/// Returns the ID of the CA key request that the members voted for, or `None` if the CA is not enabled.
fn voted_request(tx: &mut Tx, contract: &str) -> Result<Option<String>> {
    let Some(record) = SETTINGS.get(tx, contract)? else {
        return Ok(None);
    };
    let text = |name: &str| record.text(name);
    Ok(text("requestId").filter(|_| text("enabled") == Some("true")).map(str::to_owned))
}

fn new_certificate(key: &SigningKey, context: &AttestedContext) -> crypto::Result<Certificate> {
    let from = seconds(context) - DAY;
    let period = Period { from, until: from + (AUTHORITY_DAYS + 1) * DAY - 1 };
    let serial = serial_from(&context.random("serial of an authority"));
    issue::authority(key, CA_COMMON_NAME, period, &serial)
}

struct LeafRequest<'a> {
    subject: &'a str,
    /// Subject alternative names, separated by commas.
    names: String,
    leaf: Leaf,
    days: i64,
}

impl<'a> LeafRequest<'a> {
    fn parse(data: &'a Value) -> Result<Self> {
        let text = |name: &str| {
            let value = data.get(name).ok_or_else(|| invalid(format!("data is missing the field {name}.")))?;
            records::text(value, name)
        };
        let names = match data.get("subjectAlternateNames") {
            None | Some(Value::Null) => Vec::new(),
            Some(names) => names
                .as_array()
                .and_then(|names| names.iter().map(|name| name.as_str().map(str::to_owned)).collect())
                .filter(|names: &Vec<String>| names.len() <= MAX_NAMES)
                .ok_or_else(|| {
                    invalid(format!("subjectAlternateNames must be a list of at most {MAX_NAMES} strings."))
                })?,
        };
        let days = match data.get("validityPeriodDays") {
            None | Some(Value::Null) => Some(DEFAULT_LEAF_DAYS),
            Some(days) => {
                let days = days.as_u64().filter(|days| (1..=MAX_LEAF_DAYS).contains(days));
                days.and_then(|days| i64::try_from(days).ok())
            }
        };
        let days =
            days.ok_or_else(|| invalid(format!("validityPeriodDays must be a number from 1 to {MAX_LEAF_DAYS}.")))?;
        let subject = text("subjectName")?;
        let leaf = Leaf::new(text("publicKey")?, subject, &names);
        let leaf = leaf.map_err(|why| {
            invalid(format!(
                "Cannot issue a certificate for this publicKey, subjectName and subjectAlternateNames: {why}."
            ))
        })?;
        Ok(Self { subject, names: names.join(", "), leaf, days })
    }
}

/// Returns a leaf certificate's validity period, capped at the expiry of its CA (D25).
fn leaf_period(context: &AttestedContext, days: i64, authority: &Certificate) -> Result<Period> {
    let now = seconds(context);
    if now > authority.not_after() {
        let message = "The CA certificate has expired. Propose ca_enable_rotate_signing_key, then generate a new key.";
        return Err(ApiError::new(405, codes::CA_CERTIFICATE_EXPIRED, message));
    }
    let from = now - DAY;
    let until = from.saturating_add((days + 1) * DAY - 1).min(authority.not_after());
    Ok(Period { from: from.max(authority.not_before()), until })
}

fn seconds(context: &AttestedContext) -> i64 {
    to_seconds(context.now())
}

fn to_seconds(milliseconds: u64) -> i64 {
    i64::try_from(milliseconds / 1000).unwrap_or(i64::MAX / 2)
}

#[cfg(test)]
mod tests;
