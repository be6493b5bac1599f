//! A clean room's sign-in to an owner's Microsoft Entra tenant, with a federated credential.

use std::time::Duration;

use crypto::Zeroizing;
use protocol::JsonFields;
use reqwest::StatusCode;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use signer::{AccessToken, FederatedApplication, SignerError};

use crate::{Cause, Endpoint, Network, OwnerError, Result, Step, request, retry::Outlook};

/// An application in the owner's tenant that trusts the service's ID tokens.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub struct EntraApplication {
    /// The tenant's ID or domain.
    pub tenant: String,
    /// The client ID of the application or managed identity.
    pub client_id: String,
    /// The sign-in server of the tenant's cloud.
    pub authority: Endpoint,
}

/// An access token for one of the owner's Azure resources.
pub(crate) struct EntraToken {
    pub(crate) text: Zeroizing<String>,
    /// The tenant decides the lifetime. A client cannot ask for a shorter one.
    pub(crate) lifetime: Duration,
}

impl EntraApplication {
    /// Creates an application in Azure's public cloud, or at `authority`. `ca` applies only if `authority` is given.
    ///
    /// # Errors
    /// Fails if a value is malformed.
    pub fn new(tenant: &str, client_id: &str, authority: Option<&str>, ca: Option<&str>) -> Result<Self> {
        for (what, id) in [("tenant", tenant), ("client ID", client_id)] {
            let is_id = id.starts_with(|c: char| c.is_ascii_alphanumeric())
                && id.chars().all(|c| c.is_ascii_alphanumeric() || "-.".contains(c));
            if !is_id {
                let fix = "Copy the ID from the application's overview in Microsoft Entra.";
                return Err(OwnerError::invalid(format!("{id:?} is not a valid {what}"), fix));
            }
        }
        Ok(Self {
            tenant: tenant.to_owned(),
            client_id: client_id.to_owned(),
            authority: Endpoint::new(authority.unwrap_or(signer::DEFAULT_AUTHORITY), authority.and(ca))?,
        })
    }

    /// Exchanges an ID token for an access token with a scope such as `https://storage.azure.com/.default`. Errors are
    /// reported as failures of `step`.
    pub(crate) async fn access_token(
        &self,
        network: &Network,
        step: Step,
        id_token: &str,
        scope: &str,
    ) -> Result<EntraToken> {
        let http = network.client(&self.authority)?;
        let application = FederatedApplication::new(self.authority.base(), &self.tenant, &self.client_id);
        let build = || Ok(application.exchange_request(&http, id_token, scope));
        let (status, body) = request::exchange(step, &self.authority, build).await?;
        let outlook = Outlook::from_response(status, &body);
        let body: Value = serde_json::from_slice(&body).unwrap_or_default();
        match AccessToken::from_json(&body).filter(|_| status.is_success()) {
            Some(token) => Ok(EntraToken { lifetime: token.remaining(), text: token.text }),
            None => Err(self.refusal(step, status, outlook, &body, id_token)),
        }
    }

    /// Returns the owner's own access token for the application's tenant, from this machine's Azure sign-in.
    pub(crate) async fn owner_token(&self, step: Step, scope: &str) -> Result<Zeroizing<String>> {
        let tenant = &self.tenant;
        signer::azure_token_in_tenant(scope, tenant).await.map_err(|why| {
            let cause = match why {
                SignerError::Unreachable { .. } | SignerError::Overloaded { .. } => Cause::Unavailable,
                _ => Cause::Refused,
            };
            let fix = format!("Your Azure sign-in must be valid in the tenant {tenant}.");
            OwnerError::new(step, cause, why.to_string(), fix)
        })
    }

    fn refusal(&self, step: Step, status: StatusCode, outlook: Outlook, body: &Value, id_token: &str) -> OwnerError {
        let Self { tenant, client_id, authority } = self;
        let text = |name| body.text(name);
        // The description's other lines hold only trace IDs.
        let message = text("error_description").or_else(|| text("error"));
        let message = message.and_then(|message| message.lines().next());
        let message = request::redact(message.unwrap_or("the response contains no access token"), &[id_token]);
        let (cause, fix) = if outlook == Outlook::Temporary {
            let fix = "Try again later. If the error persists, check that the issuer URL is publicly reachable.";
            (Cause::Unavailable, fix.to_owned())
        } else {
            let fix = format!(
                "Check that the application {client_id} exists in the tenant {tenant}, and that it has the federated \
                 credential from the contract's setup script. A new credential can take a few minutes to apply."
            );
            (Cause::Refused, fix)
        };
        OwnerError::new(step, cause, format!("{authority} responded with {status}: {message}"), fix)
    }
}
