//! Authenticates callers by client certificate or JSON Web Token.
//!
//! A route's policies are tried in order, and the first that succeeds determines the [`Caller`]. Authorisation is left
//! to the handlers. Signed requests are authenticated by `governance::envelope`.

pub mod jwt;

use bytes::Bytes;
use governance::member_keys;
use handler::{ApiError, Caller, CallerPolicy, ErrorDetail};
use http::HeaderMap;
use kv::{State, Tx};
use ledger::tables;
use protocol::codes;

use crate::{clock::now, server::tls::ClientCertificate};

/// A way in which a route allows callers to authenticate.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AuthnPolicy {
    /// A member's client certificate. The member can have any status, and the certificate's validity period is not
    /// checked.
    MemberCert,
    /// A user's client certificate, which must be within its validity period.
    UserCert,
    /// A bearer token from a trusted issuer.
    Jwt,
    /// Anonymous access; always succeeds.
    NoAuth,
}

#[derive(Debug, Clone, Copy)]
pub struct RequestCredentials<'a> {
    /// The TLS client certificate, for which the client has proved possession of the private key.
    pub certificate: Option<&'a ClientCertificate>,
    pub headers: &'a HeaderMap,
}

/// Read access to the key-value tables that list members, users and token issuers' keys.
pub trait Registry {
    /// Returns whether `table` contains `key`.
    fn has(&mut self, table: &'static str, key: &str) -> bool;
    /// Returns the value stored under `key` in `table`.
    fn get(&mut self, table: &'static str, key: &[u8]) -> Option<Bytes>;
}

impl Registry for Tx {
    fn has(&mut self, table: &'static str, key: &str) -> bool {
        Self::has(self, table, key.as_bytes())
    }

    fn get(&mut self, table: &'static str, key: &[u8]) -> Option<Bytes> {
        Self::get(self, table, key)
    }
}

impl Registry for &State {
    fn has(&mut self, table: &'static str, key: &str) -> bool {
        State::get(self, table, key.as_bytes()).is_some()
    }

    fn get(&mut self, table: &'static str, key: &[u8]) -> Option<Bytes> {
        State::get(self, table, key).map(|versioned| versioned.value.clone())
    }
}

/// Authenticates the caller with the first policy that succeeds. A route without policies accepts every caller as
/// anonymous.
///
/// # Errors
/// Returns 401 `InvalidAuthenticationInfo`, listing the reason why each policy failed.
pub fn authenticate(
    policies: &[AuthnPolicy],
    credentials: &RequestCredentials<'_>,
    registry: &mut impl Registry,
) -> Result<Caller, ApiError> {
    if policies.is_empty() {
        return Ok(Caller::anonymous());
    }
    let mut reasons: Vec<(AuthnPolicy, String)> = Vec::new();
    for policy in policies {
        match policy.check(credentials, registry) {
            Ok(mut caller) => {
                if *policy == AuthnPolicy::NoAuth && reasons.iter().any(|(tried, _)| tried.has_credentials(credentials))
                {
                    caller.refused = Some(Box::new(unauthenticated(reasons)));
                }
                return Ok(caller);
            }
            Err(reason) => reasons.push((*policy, reason)),
        }
    }
    Err(unauthenticated(reasons))
}

fn unauthenticated(reasons: Vec<(AuthnPolicy, String)>) -> ApiError {
    let mut error = ApiError::new(401, codes::INVALID_AUTHENTICATION_INFO, "Invalid authentication credentials.");
    for (policy, message) in reasons {
        if policy == AuthnPolicy::Jwt {
            let challenge = "Bearer realm=\"JWT bearer token access\", error=\"invalid_token\"";
            error = error.with_header("www-authenticate", challenge);
        }
        error = error.with_detail(ErrorDetail {
            auth_policy: Some(policy.name().to_owned()),
            code: codes::INVALID_AUTHENTICATION_INFO.into(),
            message,
        });
    }
    error
}

impl AuthnPolicy {
    /// Returns CCF's name for the policy, which appears in error responses and OpenAPI documents.
    pub fn name(self) -> &'static str {
        match self {
            Self::MemberCert => "member_cert",
            Self::UserCert => "user_cert",
            Self::Jwt => "jwt",
            Self::NoAuth => "no_auth",
        }
    }

    /// Returns whether the request presents the kind of credentials that this policy checks.
    fn has_credentials(self, credentials: &RequestCredentials<'_>) -> bool {
        match self {
            Self::NoAuth => false,
            Self::Jwt => credentials.headers.contains_key(http::header::AUTHORIZATION),
            Self::MemberCert | Self::UserCert => credentials.certificate.is_some(),
        }
    }

    fn check(self, credentials: &RequestCredentials<'_>, registry: &mut impl Registry) -> Result<Caller, String> {
        match self {
            Self::NoAuth => Ok(Caller::anonymous()),
            Self::Jwt => jwt::check(credentials.headers, registry, now()),
            Self::MemberCert => match credentials.certificate {
                None => Err("No caller member certificate".into()),
                Some(certificate) => member_for_certificate(certificate, registry)
                    .map(|member| Caller::identified(CallerPolicy::MemberCert, member)),
            },
            Self::UserCert => match credentials.certificate {
                None => Err("No caller user certificate".into()),
                Some(certificate) if registry.has(tables::USERS_CERTS, &certificate.id) => {
                    check_dates(certificate, now())?;
                    Ok(Caller::identified(CallerPolicy::UserCert, certificate.id.as_str()))
                }
                Some(_) => Err("Could not find matching user certificate".into()),
            },
        }
    }
}

/// Returns the ID of the member whose current certificate is `certificate`.
fn member_for_certificate(certificate: &ClientCertificate, registry: &mut impl Registry) -> Result<String, String> {
    let member = member_keys::member_for_fingerprint(&certificate.id, |table, key| registry.get(table, key));
    member.ok_or_else(|| {
        if registry.has(member_keys::MEMBER_CERTIFICATES, &certificate.id) {
            "The member has replaced this certificate. If an attacker replaced it, regain control with the member's \
             spare key"
                .into()
        } else {
            "Could not find matching member certificate".into()
        }
    })
}

fn check_dates(certificate: &ClientCertificate, now: i64) -> Result<(), String> {
    let from = certificate.not_before;
    let to = certificate.not_after;
    if now < from {
        return Err(format!("Current time {now} is before certificate's Not Before validity period {from}"));
    }
    if now > to {
        return Err(format!("Current time {now} is after certificate's Not After validity period {to}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests;
