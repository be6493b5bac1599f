//! Issuing ID tokens: their claims and signature.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use crypto::{RsaKey, Zeroizing};
use handler::{ApiError, Caller, Input, Query, Result, to_js_text};
use kv::Tx;
use protocol::{codes, owner_access::trusted_host_subject};
use serde_json::{Map, Value, json};

use super::{FEDERATION, KEY, MEMBER_ISSUERS, USER_ISSUERS, now_seconds, rotation, subjects};
use crate::{
    attested::{AttestedContext, AttestedRequest, AttestedResult, ReleasedItem, matching::DelegateName, release},
    records::{self, add_some, invalid},
    trusted_host, unconfirmed_members,
};

/// Default maximum lifetime of a token, in seconds (D24).
const DEFAULT_LIFETIME: u64 = 3600;

/// Tolerance for a clean room's clock being ahead of the node's clock, in seconds.
const CLOCK_SKEW: u64 = 3600;

/// Maximum accepted timestamp, in seconds since the Unix epoch: the last second of the year 9999.
const MAX_TIME: u64 = 253_402_300_799;

struct TokenRequest {
    exp: u64,
    iat: u64,
    nbf: Option<u64>,
    jti: String,
    sub: String,
    tid: String,
    aud: String,
    algorithm: Option<Algorithm>,
}

/// `POST /app/contracts/{contractId}/oauth/token?exp=&iat=&jti=&sub=&tid=&aud=[&nbf=][&iss=][&alg=]`: issues an ID
/// token to a clean room that meets the contract's policy or the policy of the `oauth-federation-subjects/{sub}`
/// delegate. Delegating a subject does not take it away from the contract's own clean rooms (D55). `alg` (`PS256` or
/// `RS256`) overrides the voted algorithm (D45). A trusted host receives a different subject, so that no relying party
/// mistakes it for an attested clean room.
///
/// # Errors
/// Evidence errors; 400 `EncryptionMissing`; 400 `InvalidInput`, identifying the parameter; 403 `SubjectNotAllowed`
/// (D36); 405 `SigningKeyNotAvailable` or `IssuerUrlNotSet`; 403 `ContractDisabled`.
pub fn issue_token(tx: &mut Tx, caller: &Caller, input: &Input, context: &mut AttestedContext) -> AttestedResult {
    let request = AttestedRequest::read(caller, input)?;
    request.require_encryption_key()?;
    // Like Azure CGS, report a missing parameter before invalid evidence, and a malformed parameter after it.
    for name in ["exp", "iat", "jti", "sub", "tid", "aud"] {
        required_parameter(&input.query, name)?;
    }
    let contract = input.param("contractId");
    let delegate = DelegateName { kind: FEDERATION, id: required_parameter(&input.query, "sub")? };
    let verified = request.verify(tx, context, contract, Some(delegate))?;
    let mut token = TokenRequest::parse(&input.query)?;
    subjects::claim_subject(tx, contract, &token.sub)?;
    unconfirmed_members::check_contract_identity(tx, contract)?;
    if verified.trusted_host_operator().is_some() {
        token.sub = trusted_host_subject(&token.sub);
    }
    let pair = rotation::signing_key(tx, context)?;
    let algorithm = token.algorithm.map_or_else(|| Algorithm::voted(tx), Ok)?;
    let issuer = issuer(tx, &input.query, &token.tid)?;
    token.check_times(max_lifetime(tx)?, now_seconds(context))?;
    rotation::record_expiry(tx, &pair.kid, token.exp)?;
    let kid = pair.kid.clone();
    let claims = token.claims(&issuer, trusted_host::token_claims(&verified));
    let statements = [("subject", &*token.sub), ("issuer", &issuer), ("audience", &token.aud)];
    let content = format!("{} {}", algorithm.name(), to_js_text(&claims));
    let item = ReleasedItem { kind: "token", id: &kid, statements: &statements, content: &content };
    let caches = context.caches().clone();
    release(tx, context, &verified, item, move || {
        sign(algorithm, &*pair.private_key(&caches.signing_keys)?, &pair.kid, &claims)
    })
}

impl TokenRequest {
    /// Parses the query parameters, validating them in the same order as Azure CGS.
    fn parse(query: &Query) -> Result<Self> {
        let text = |name: &str| required_parameter(query, name).map(str::to_owned);
        let time = |name: &str| {
            let digits = text(name)?;
            let plain = digits.bytes().all(|digit| digit.is_ascii_digit());
            digits.parse().ok().filter(|time| plain && *time <= MAX_TIME).ok_or_else(|| invalid_parameter(query, name))
        };
        let exp = time("exp")?;
        let iat = time("iat")?;
        let jti = text("jti")?;
        let sub = text("sub")?;
        let tid = text("tid")?;
        let aud = text("aud")?;
        let nbf = query.get("nbf").filter(|text| !text.is_empty()).map(|_| time("nbf")).transpose()?;
        let algorithm = Algorithm::requested(query)?;
        Ok(Self { exp, iat, nbf, jti, sub, tid, aud, algorithm })
    }

    /// Limits the token's lifetime and how far past the node's clock it may expire, so that a clean room cannot choose
    /// an arbitrary validity period (D24).
    fn check_times(&self, max_lifetime: u64, now: u64) -> Result {
        let Self { exp, iat, .. } = self;
        if exp < iat || exp - iat > max_lifetime {
            return Err(invalid(format!(
                "Value for exp '{exp}' is invalid: a token must expire at most {max_lifetime} seconds after iat \
                 '{iat}'."
            )));
        }
        if *exp > now.saturating_add(max_lifetime + CLOCK_SKEW) {
            return Err(invalid(format!(
                "Value for exp '{exp}' is invalid: it is too far in the future. The current time is {now}."
            )));
        }
        Ok(())
    }

    /// Returns the token's claims in the same order as Azure CGS. Times are JSON numbers (D23).
    fn claims(&self, issuer: &str, further: Map<String, Value>) -> Value {
        let mut claims = Map::from_iter([
            ("aud".to_owned(), Value::from(self.aud.as_str())),
            ("exp".to_owned(), self.exp.into()),
            ("iss".to_owned(), issuer.into()),
            ("jti".to_owned(), self.jti.as_str().into()),
        ]);
        add_some(&mut claims, "nbf", self.nbf);
        claims.insert("sub".into(), self.sub.as_str().into());
        claims.insert("iat".into(), self.iat.into());
        claims.extend(further);
        claims.into()
    }
}

fn required_parameter<'a>(query: &'a Query, name: &str) -> Result<&'a str> {
    let value = query.get(name).filter(|text| !text.is_empty());
    value.ok_or_else(|| invalid_parameter(query, name))
}

fn invalid_parameter(query: &Query, name: &str) -> ApiError {
    let value = query.get(name).unwrap_or("undefined");
    invalid(format!("Value for {name} '{value}' is invalid."))
}

/// Returns the voted maximum token lifetime, in seconds.
pub(super) fn max_lifetime(tx: &mut Tx) -> Result<u64> {
    let Some(text) = KEY.setting(tx, b"maximumTokenLifetime") else {
        return Ok(DEFAULT_LIFETIME);
    };
    text.parse().map_err(|why| records::invalid_record(KEY.settings, why))
}

/// Returns the issuer URL from the request, falling back to the tenant's URL and then the service's URL. An empty URL
/// counts as missing.
fn issuer(tx: &mut Tx, query: &Query, tenant: &str) -> Result<String> {
    let mut of_tenant = |table: &str| tx.text(table, tenant);
    let found = query.get("iss").map(str::to_owned);
    let found = found.or_else(|| of_tenant(MEMBER_ISSUERS)).or_else(|| of_tenant(USER_ISSUERS));
    let found = found.or_else(|| KEY.setting(tx, b"issuerUrl")).filter(|url| !url.is_empty());
    let message = format!(
        "Issuer url has not been supplied nor configured for tenant {tenant}. Either pass in the 'iss' value or propose \
         set_oidc_issuer_url or set the issuer at the tenant level."
    );
    found.ok_or_else(|| ApiError::new(405, codes::ISSUER_URL_NOT_SET, message))
}

/// Signs the claims and returns a compact JWS (RFC 7515).
pub(super) fn sign(algorithm: Algorithm, key: &RsaKey, kid: &str, claims: &Value) -> Result<Zeroizing<Vec<u8>>> {
    let part = |value: &Value| URL_SAFE_NO_PAD.encode(to_js_text(value));
    let header = json!({ "alg": algorithm.name(), "typ": "JWT", "kid": kid });
    let signed = format!("{}.{}", part(&header), part(claims));
    let signature = algorithm.sign(key, signed.as_bytes()).map_err(ApiError::internal)?;
    Ok(Zeroizing::new(format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signature)).into_bytes()))
}

/// The signature algorithm for ID tokens (RFC 7518). The same key is used with both algorithms, so the published key
/// set does not specify one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Algorithm {
    /// RSASSA-PSS (RFC 7518 section 3.5).
    Ps256,
    /// RSASSA-PKCS1-v1_5 (RFC 7518 section 3.3). This is the only algorithm that AWS and Google accept and that
    /// Microsoft supports.
    Rs256,
}

impl Algorithm {
    const ALL: [Self; 2] = [Self::Ps256, Self::Rs256];

    /// Returns the value of the token's `alg` header.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Ps256 => "PS256",
            Self::Rs256 => "RS256",
        }
    }

    fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|algorithm| algorithm.name() == name)
    }

    /// Parses the `alg` query parameter. Returns `None` if it is absent or empty.
    ///
    /// # Errors
    /// 400 `InvalidInput` for an unsupported algorithm.
    pub(super) fn requested(query: &Query) -> Result<Option<Self>> {
        let Some(name) = query.get("alg").filter(|name| !name.is_empty()) else {
            return Ok(None);
        };
        let wrong = || invalid(format!("Value for alg '{name}' is invalid: use PS256 or RS256."));
        Self::from_name(name).map(Some).ok_or_else(wrong)
    }

    /// Returns the voted algorithm, by default RS256 (D45).
    ///
    /// # Errors
    /// 500 if the setting is invalid.
    pub(super) fn voted(tx: &mut Tx) -> Result<Self> {
        let Some(name) = KEY.setting(tx, b"tokenAlgorithm") else {
            return Ok(Self::Rs256);
        };
        Self::from_name(&name)
            .ok_or_else(|| records::invalid_record(KEY.settings, format!("tokenAlgorithm is {name:?}")))
    }

    pub(super) fn sign(self, key: &RsaKey, message: &[u8]) -> crypto::Result<Vec<u8>> {
        match self {
            Self::Ps256 => key.sign_pss(message),
            Self::Rs256 => key.sign_pkcs1(message),
        }
    }
}
