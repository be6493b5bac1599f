//! Service certificate discovery, configured in the same format as cgs-client.

use crypto::Certificate;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sidecar::{Digests, SidecarError};

use crate::reply::Failure;

/// Maximum number of accepted host data values.
const MAX_HOST_DATA: usize = 64;

/// The endpoint that attests the service certificate, and the evidence to expect from it. Field names match Azure CGS.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub(crate) struct Discovery {
    certificate_discovery_endpoint: Option<String>,
    host_data: Option<Vec<String>>,
    skip_digest_check: bool,
    constitution_digest: Option<String>,
    js_app_bundle_digest: Option<String>,
}

impl Discovery {
    /// Parses and validates the discovery settings.
    ///
    /// # Errors
    /// Returns a message that identifies the invalid field.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let discovery: Self =
            serde_json::from_str(text).map_err(|why| format!("Invalid serviceCertDiscovery value: {why}"))?;
        discovery.check()?;
        Ok(discovery)
    }

    fn check(&self) -> Result<(), String> {
        let endpoint = self.certificate_discovery_endpoint.as_deref().unwrap_or_default();
        if !["https://", "http://"].iter().any(|scheme| endpoint.len() > scheme.len() && endpoint.starts_with(scheme)) {
            return Err(format!("Invalid serviceCertDiscovery.certificateDiscoveryEndpoint value '{endpoint}'."));
        }
        let host_data = self.host_data.as_deref().unwrap_or_default();
        if host_data.is_empty() || host_data.iter().any(String::is_empty) {
            return Err("serviceCertDiscovery.hostData must be specified.".into());
        }
        if host_data.len() > MAX_HOST_DATA {
            return Err(format!("serviceCertDiscovery.hostData has more than {MAX_HOST_DATA} values."));
        }
        let digests = [
            ("constitutionDigest", non_empty(self.constitution_digest.as_ref())),
            ("jsAppBundleDigest", non_empty(self.js_app_bundle_digest.as_ref())),
        ];
        for (name, digest) in digests {
            match (self.skip_digest_check, digest) {
                (true, Some(_)) => {
                    return Err(format!(
                        "serviceCertDiscovery.{name} cannot be specified along with serviceCertDiscovery.skipDigestCheck as \
                         true."
                    ));
                }
                // The Azure CLI sends both digests as empty strings if neither is given, meaning that any digest is
                // accepted.
                (false, None) if digests.iter().any(|(_, digest)| digest.is_some()) => {
                    return Err(format!("serviceCertDiscovery.{name} must be specified."));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// Fetches the service certificate and verifies its attestation evidence.
    ///
    /// # Errors
    /// Returns 502, identifying the check that failed.
    pub(crate) async fn certificate(&self) -> Result<Certificate, Failure> {
        let digests = non_empty(self.constitution_digest.as_ref()).zip(non_empty(self.js_app_bundle_digest.as_ref()));
        let discovery = sidecar::Discovery {
            url: self.certificate_discovery_endpoint.clone().unwrap_or_default(),
            host_data: String::new(),
            digests: digests.map(|(constitution, application)| Digests {
                constitution: constitution.clone(),
                application: application.clone(),
            }),
        };
        let found = discovery.certificate_among(self.host_data.as_deref().unwrap_or_default()).await;
        found.map_err(|why| match why {
            SidecarError::Service(why) => why.into(),
            why => Failure::new(502, "ServiceNotProven", why.to_string()),
        })
    }

    /// Returns the settings in the JSON format of `GET /show`.
    pub(crate) fn to_show_json(&self) -> Value {
        json!({
            "certificateDiscoveryEndpoint": self.certificate_discovery_endpoint,
            "hostData": self.host_data,
            "skipDigestCheck": self.skip_digest_check,
            "constitutionDigest": self.constitution_digest,
            "jsAppBundleDigest": self.js_app_bundle_digest,
        })
    }
}

fn non_empty(text: Option<&String>) -> Option<&String> {
    text.filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn invalid_discovery_settings_identify_field() {
        let refused = |value: Value| Discovery::parse(&value.to_string()).unwrap_err();
        let with = |more: Value| {
            let mut value = json!({"CertificateDiscoveryEndpoint": "https://127.0.0.1:1/d", "HostData": ["73"]});
            value.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            value
        };
        assert!(
            refused(with(json!({"CertificateDiscoveryEndpoint": "d"}))).contains("EndPoint".replace('P', "p").as_str())
        );
        assert!(refused(with(json!({"HostData": []}))).contains("hostData must be specified."));
        assert!(refused(with(json!({"HostData": null}))).contains("hostData must be specified."));
        assert!(refused(with(json!({"ConstitutionDigest": "a"}))).contains("jsAppBundleDigest must be specified."));
        assert!(refused(with(json!({"JsAppBundleDigest": "a"}))).contains("constitutionDigest must be specified."));
        let both = with(json!({"SkipDigestCheck": true, "ConstitutionDigest": "a"}));
        assert!(refused(both).contains("cannot be specified along with"));
        let of_azure = json!({"SkipDigestCheck": false, "ConstitutionDigest": "", "JsAppBundleDigest": ""});
        assert!(Discovery::parse(&with(of_azure).to_string()).is_ok());
    }
}
