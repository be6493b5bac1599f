//! Access to a grant that names its owner's key service or storage. The clean room receives the grant together with the
//! ID tokens that those services accept.
//!
//! The clean room chooses none of a token's claims. The subject comes from the contract and the grant's owner, and the
//! audience comes from the grant. See [`protocol::owner_access`] for why the subject must identify the owner.

use std::collections::BTreeMap;

use crypto::{Zeroizing, sha256_hex};
use handler::{ApiError, Caller, Input, Output, Result, to_js_text};
use kv::{Tx, TxId, lossy};
use protocol::{
    SecretId, codes,
    locks::{RECEIPT_LINE, receipt_digest},
    owner_access::{
        AWS_AUDIENCE, AccessPurpose, OUTPUTS_ACCESS, OwnGrant, OwnerIdentity, RENEWAL_KIND, STORE_LINE, TOKEN_SECONDS,
        claim, code, grant_line, owner_subject,
    },
};
use serde_json::{Map, Value, json};

use super::{
    KEY, now_seconds, rotation,
    token::{Algorithm, max_lifetime, sign},
};
use crate::{
    attested::{
        AdmittedRequest, AttestedContext, AttestedRequest, AttestedResult, ReleasedItem, matching::DelegateName,
        release_secret,
    },
    authorisation::authorise,
    records::{ACCEPTED_CONTRACTS, JsonFields, add_some, invalid},
    secrets::{
        self, SecretValue,
        grants::{OwnerService, is_data_grant, key_service, output_location, owner_of, owner_service},
    },
    service_key::KeyPair,
    terms, trusted_host,
};

/// How far a token's dates are set back, because MinIO refuses a token from a clock that is even slightly ahead.
const BACKDATING_SECONDS: u64 = 60;

/// The claim in which AWS STS expects session tags. See "Pass session tags in AWS STS" in the IAM User Guide.
const AWS_TAGS: &str = "https://aws.amazon.com/tags";

/// `POST /app/contracts/{contractId}/secrets/{secretName}/access?purpose=&received=`: releases a grant and the tokens
/// for its owner's services, to a clean room that could obtain the grant as a secret.
///
/// The request counts as one release of the secret. A clean room that has already received the grant proves this with
/// the grant's SHA-256 in `received`, and is then not counted again, however long its read or the owner's outage lasts.
/// A request to store a job's output releases only the grant's storage line, so it is not counted either.
///
/// # Errors
/// The errors of [`secrets::get_secret`]; 404 `NotDataGrant` or `GrantHasNoService`; 403 `OutputsNotAllowed`;
/// 409 `GrantChanged`; 405 `OwnerTokensNotAvailable`, `IssuerUrlNotSet` or `SigningKeyNotAvailable`.
pub fn access_grant(tx: &mut Tx, caller: &Caller, input: &Input, context: &mut AttestedContext) -> AttestedResult {
    let request = AttestedRequest::read(caller, input)?;
    request.require_encryption_key()?;
    let contract = input.param("contractId");
    let id = input.param("secretName");
    let verified = request.verify(tx, context, contract, Some(DelegateName { kind: "secrets", id }))?;
    let purpose = parse_purpose(input)?;
    let (table, record) = secrets::find(tx, &verified, id)?;
    let value = SecretValue::read(&table, id, &record)?;
    let grant = value.lines();
    // Compare digests of the digests, so that timing reveals nothing about the grant.
    let expected = match value.lock() {
        Some(_) => grant_line(grant, RECEIPT_LINE).map(str::to_owned),
        None => Some(receipt_digest(&sha256_hex(grant))),
    };
    let is_received = input.query.get("received").is_some_and(|received| Some(receipt_digest(received)) == expected);
    if purpose == AccessPurpose::Renew && !is_received {
        let message = format!("The grant '{id}' was replaced after the data was opened. Open the data again.");
        return Err(ApiError::new(409, codes::GRANT_CHANGED, message).into());
    }
    let services = OwnerServices::needed_for(id, grant, purpose)?;
    let signer = match services.audiences().next() {
        Some(_) => Some(TokenSigner::new(tx, context, &verified, owner_of(id))?),
        None => None,
    };
    let is_output = purpose == AccessPurpose::Output;
    let access = if is_output { OUTPUTS_ACCESS.to_owned() } else { services.accessed() };
    let value = if purpose == AccessPurpose::Renew { SecretValue::default() } else { value };
    let subject = signer.as_ref().map(|signer| signer.subject.clone());
    let mut statements = vec![("access", access.as_str())];
    statements.extend(subject.as_deref().map(|subject| ("subject", subject)));
    let item = ReleasedItem {
        kind: if is_received || is_output { RENEWAL_KIND } else { "secret" },
        id,
        statements: &statements,
        content: &secrets::version_of(tx, &table, id),
    };
    let caches = context.caches().clone();
    release_secret(tx, context, &verified, (item, value), move |transaction, grant| {
        let mut response = Map::new();
        if let Some(signer) = &signer {
            let key = signer.pair.private_key(&caches.signing_keys)?;
            for (field, audience) in services.audiences() {
                let claims = signer.claims(field, audience, transaction);
                let token = sign(Algorithm::Rs256, &key, &signer.pair.kid, &claims)?;
                response.insert(field.into(), lossy(&token).into());
            }
        }
        let released = match purpose {
            AccessPurpose::Renew => None,
            AccessPurpose::Output => grant_line(grant, STORE_LINE).map(|line| format!("{STORE_LINE}{line}")),
            AccessPurpose::Store | AccessPurpose::Key => Some(grant.to_owned()),
        };
        add_some(&mut response, "grant", released);
        Ok(Zeroizing::new(to_js_text(&response.into()).into_bytes()))
    })
}

/// `GET /app/contracts/{contractId}/ownerIdentity`: returns the issuer and subjects of the tokens with which the
/// contract's clean rooms sign in to the caller's services, and the caller's grants that name such services.
///
/// # Errors
/// Any error from [`authorise`]; 403 `SecretOwnerNotSupported`; 404 `ContractNotFound`.
pub fn get_owner_identity(tx: &mut Tx, caller: &Caller, input: &Input) -> Result<Output<OwnerIdentity>> {
    authorise(tx, caller)?;
    let owner = secrets::owner(caller)?;
    let contract = input.param("contractId");
    // The subject depends on the contract that this one replaces, which is settled only by the vote.
    if !tx.has(ACCEPTED_CONTRACTS, contract) {
        let message = format!("Contract '{contract}' does not exist or has not been accepted yet.");
        return Err(ApiError::not_found(codes::CONTRACT_NOT_FOUND, message));
    }
    let first = terms::first_version(tx, contract)?;
    Output::from_body(&OwnerIdentity {
        issuer: voted_issuer(tx),
        subject: owner_subject(owner, &first, false),
        trusted_host_subject: owner_subject(owner, &first, true),
        has_signing_key: KEY.stored(tx)?.is_some(),
        is_reserved: is_prefix_reserved(tx),
        grants: own_grants(tx, contract, owner)?,
    })
}

/// Describes an owner's grants that name a key service or storage, including the grants that the contract inherits.
fn own_grants(tx: &mut Tx, contract: &str, owner: &str) -> Result<Vec<OwnGrant>> {
    let prefix = SecretId::prefix(owner);
    let mut own = BTreeMap::new();
    for contract in terms::lineage(tx, contract)?.iter().rev() {
        let table = secrets::table(contract);
        for (id, record) in tx.entries(&table.name) {
            if id.starts_with(prefix.as_bytes()) {
                own.insert(id, secrets::stored_value(&table.name, &table.parse(&record)?)?.to_owned());
            }
        }
    }
    let grants = own.iter().filter_map(|(id, grant)| {
        let id = lossy(id);
        let stored = grant_line(grant, STORE_LINE).and_then(|line| serde_json::from_str::<Value>(line).ok());
        Some(OwnGrant {
            name: id.strip_prefix(&prefix)?.to_owned(),
            has_key_service: key_service(&id, grant).is_some(),
            file: stored.and_then(|stored| stored.text("file").map(str::to_owned)),
        })
    });
    Ok(grants.filter(|grant| grant.has_key_service || grant.file.is_some()).collect())
}

fn parse_purpose(input: &Input) -> Result<AccessPurpose> {
    let name = input.query.get("purpose").unwrap_or(AccessPurpose::Store.name());
    let purpose = AccessPurpose::ALL.into_iter().find(|purpose| purpose.name() == name);
    purpose.ok_or_else(|| invalid(format!("Value for purpose '{name}' is invalid: use store, key, renew or output.")))
}

/// Returns the voted issuer URL. A tenant's URL is never used, because any member of that tenant can change it.
fn voted_issuer(tx: &mut Tx) -> Option<String> {
    KEY.setting(tx, b"issuerUrl").filter(|url| !url.is_empty())
}

/// Returns whether every node refuses the owner subjects on the ordinary token route.
fn is_prefix_reserved(tx: &mut Tx) -> bool {
    crate::format_level::has_level_2(tx)
}

/// The services that one request gives access to.
struct OwnerServices {
    key: Option<OwnerService>,
    store: Option<OwnerService>,
}

impl OwnerServices {
    fn needed_for(id: &str, grant: &str, purpose: AccessPurpose) -> Result<Self> {
        let key = key_service(id, grant);
        if !is_data_grant(id, grant) {
            let message = format!("The secret '{id}' is not a data grant.");
            return Err(ApiError::not_found(code::NOT_DATA_GRANT, message));
        }
        if purpose == AccessPurpose::Output && output_location(grant).is_none() {
            let message = format!(
                "The grant '{id}' does not allow job outputs in its owner's storage. To allow them, the owner must \
                 grant the data again, and allow job outputs."
            );
            return Err(ApiError::forbidden(code::OUTPUTS_NOT_ALLOWED, message));
        }
        match (purpose, key, owner_service(id, grant, STORE_LINE)) {
            (AccessPurpose::Store, key, store @ Some(_)) => Ok(Self { key, store }),
            (AccessPurpose::Renew | AccessPurpose::Output, _, store @ Some(_)) => Ok(Self { key: None, store }),
            (AccessPurpose::Key, key @ Some(_), _) => Ok(Self { key, store: None }),
            _ => {
                let needed = if purpose == AccessPurpose::Key { "key service" } else { "storage" };
                let message = format!("The grant '{id}' does not name its owner's {needed}.");
                Err(ApiError::not_found(code::NO_SERVICE, message))
            }
        }
    }

    /// Returns the response field and the audience of each token.
    fn audiences(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let services = [("keyToken", &self.key), ("storeToken", &self.store)];
        let services = services.into_iter();
        services.filter_map(|(field, service)| Some((field, service.as_ref()?.audience.as_deref()?)))
    }

    /// Lists what the clean room can access, for the public record. The list reveals no address.
    fn accessed(&self) -> String {
        let key = self.key.as_ref().map(|_| "wrapped-key kek");
        let store = self.store.as_ref().map(|_| "data");
        key.into_iter().chain(store).collect::<Vec<_>>().join(" ")
    }
}

/// The signing key and the claims that all tokens of one release share.
struct TokenSigner {
    pair: KeyPair,
    issuer: String,
    subject: String,
    issued_at: u64,
    expires_at: u64,
    /// Random hexadecimal digits, from which each token's ID is derived.
    id: String,
    /// The claims that describe the clean room.
    attested: Map<String, Value>,
}

impl TokenSigner {
    fn new(tx: &mut Tx, context: &AttestedContext, request: &AdmittedRequest, owner: &str) -> Result<Self> {
        if !is_prefix_reserved(tx) {
            let message = "Tokens for an owner's services are issued only after all nodes have been upgraded. Ask the \
                 operator to upgrade or remove the nodes that run an older cgs version.";
            return Err(ApiError::new(405, codes::OWNER_TOKENS_NOT_AVAILABLE, message));
        }
        let pair = rotation::signing_key(tx, context)?;
        let issuer = voted_issuer(tx).ok_or_else(|| {
            let message = "Tokens for an owner's services need an issuer URL that the members have voted for. A member \
                 must propose one.";
            ApiError::new(405, codes::ISSUER_URL_NOT_SET, message)
        })?;
        let issued_at = now_seconds(context);
        let expires_at = issued_at.saturating_add(TOKEN_SECONDS.min(max_lifetime(tx)?));
        rotation::record_expiry(tx, &pair.kid, expires_at)?;
        let operator = request.trusted_host_operator();
        let mut attested = Map::new();
        attested.insert(claim::CONTRACT.into(), request.contract().into());
        attested.insert(claim::PLATFORM.into(), request.kind().name.into());
        let measurement = attestation::pins::measurement(request.kind(), request.claims());
        add_some(&mut attested, claim::MEASUREMENT, measurement);
        let host_data = attestation::pins::host_data(request.kind(), request.claims());
        add_some(&mut attested, claim::HOST_DATA, host_data);
        attested.extend(trusted_host::token_claims(request));
        Ok(Self {
            pair,
            issuer,
            subject: owner_subject(owner, &terms::first_version(tx, request.contract())?, operator.is_some()),
            issued_at,
            expires_at,
            id: hex::encode(context.random("ID of an owner token").as_slice()),
            attested,
        })
    }

    fn claims(&self, field: &str, audience: &str, transaction: TxId) -> Value {
        let mut attested = self.attested.clone();
        attested.insert(claim::TRANSACTION.into(), transaction.to_string().into());
        let mut claims = Map::from_iter([
            ("iss".to_owned(), self.issuer.as_str().into()),
            ("sub".to_owned(), self.subject.as_str().into()),
            ("aud".to_owned(), audience.into()),
            ("iat".to_owned(), self.issued_at.saturating_sub(BACKDATING_SECONDS).into()),
            ("nbf".to_owned(), self.issued_at.saturating_sub(BACKDATING_SECONDS).into()),
            ("exp".to_owned(), self.expires_at.into()),
            ("jti".to_owned(), format!("{}-{field}", self.id).into()),
        ]);
        if audience == AWS_AUDIENCE {
            let tags = attested.iter().filter(|(_, value)| is_tag_value(value));
            let tags: Map<_, _> = tags.map(|(name, value)| (name.clone(), json!([value]))).collect();
            claims.insert(AWS_TAGS.into(), json!({ "principal_tags": tags }));
        }
        claims.extend(attested);
        claims.into()
    }
}

/// Returns whether AWS accepts a value in a session tag. STS would refuse the whole token for a single invalid tag.
fn is_tag_value(value: &Value) -> bool {
    const MAX_TAG_CHARS: usize = 256;
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || " _.:/=+-@".contains(c);
    value.as_str().is_some_and(|text| text.len() <= MAX_TAG_CHARS && text.chars().all(is_allowed))
}

#[cfg(test)]
mod tests;
