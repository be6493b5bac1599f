//! The errors of Azure Key Vault and Managed HSM, and how the owner can fix them.

use reqwest::StatusCode;
use serde_json::Value;

/// The body of an error response: `{"error": {"code", "message", "innererror": {"code"}}}`.
pub(super) struct VaultError {
    /// The first line of the message. Further lines only identify the request.
    pub(super) message: String,
    inner_code: String,
}

impl VaultError {
    pub(super) fn from_json(body: &Value) -> Self {
        let text = |pointer| body.pointer(pointer).and_then(Value::as_str).unwrap_or_default();
        Self {
            message: text("/error/message").lines().next().unwrap_or_default().to_owned(),
            inner_code: text("/error/innererror/code").to_owned(),
        }
    }

    /// Returns the fix for a refused request, which `caller` can make if it has `role`.
    pub(super) fn fix(&self, status: StatusCode, caller: &str, role: &str) -> String {
        self.specific_fix(status).unwrap_or_else(|| match status {
            StatusCode::FORBIDDEN => format!("Give {caller} the role {role}."),
            _ => "Check the vault's address, and the name of the key.".to_owned(),
        })
    }

    /// Returns the fix if the response identifies a cause other than the caller's roles.
    pub(super) fn specific_fix(&self, status: StatusCode) -> Option<String> {
        let fix = match self.inner_code.as_str() {
            _ if status == StatusCode::UNAUTHORIZED => "Specify the tenant that the vault belongs to.",
            "KeyDisabled" | "KeyExpired" | "KeyNotYetValid" => {
                "To allow access, enable the key or change its dates with `az keyvault key set-attributes`."
            }
            "SecretDisabled" => "To allow access, enable the secret with `az keyvault secret set-attributes`.",
            "ObjectIsDeletedButRecoverable" => "Recover the deleted secret with `az keyvault secret recover`.",
            "ForbiddenByFirewall" | "ForbiddenByConnection" => "Allow the caller's address in the vault's firewall.",
            _ => return None,
        };
        Some(fix.to_owned())
    }
}
