use std::path::{Path, PathBuf};

use clap::builder::BoolishValueParser;
use connection::{NodePolicy, SignedWitnesses, pin::Pin, recovery::Anchor};
use crypto::{Certificate, KeyFile};
use process::{
    arguments::hex,
    environment::variable,
    input::{self, key_files},
};
use serde::{Deserialize, Serialize};
use sidecar::{Credentials, Digests, Discovery, Link, LocalIdp, Trust};

use super::EvidenceArgs;
use crate::error::{CommandError, Result, argument, usage};

/// Settings of the sidecar. The variables are those of ccr-governance.
#[derive(Debug, clap::Args)]
pub(super) struct Settings {
    /// Service URL, as https://HOST:PORT. For multiple nodes, repeat the option or separate the URLs with commas
    #[arg(long, env = "ccrgovEndpoint", value_name = "URL", value_delimiter = ',')]
    endpoint: Vec<String>,
    /// Contract that this clean room runs under
    #[arg(long, value_name = "ID", conflicts_with = "api_path_prefix")]
    contract: Option<String>,
    /// Specify the contract as an API path, such as app/contracts/ID
    #[arg(long, env = "ccrgovApiPathPrefix", value_name = "PATH")]
    api_path_prefix: Option<String>,
    /// Service certificate, as a PEM file. With an anchor (`cgs service certificate --anchor`), it outlives upgrades
    #[arg(long, env = "serviceCertPath", value_name = "FILE")]
    service_cert: Option<PathBuf>,
    /// Service certificate, as base64-encoded PEM
    #[arg(long, env = "serviceCert", value_name = "BASE64", hide_env_values = true)]
    service_cert_base64: Option<String>,
    /// Refuse certificate discovery even with --allow-discovery, and a service certificate that is set twice
    #[arg(long, env = "ccrgovStrict", value_parser = BoolishValueParser::new())]
    strict: bool,
    #[command(flatten)]
    discovery: DiscoverySettings,
    /// Require nodes to attest to this launch measurement, as in `cgs login`. Separate alternatives with commas
    #[arg(long, env = "ccrgovNodeMeasurement", value_name = "HEX", value_parser = hex::<96>, value_delimiter = ',')]
    expect_measurement: Vec<String>,
    /// Require nodes to attest to this host data, as in `cgs login`. Separate alternatives with commas
    #[arg(long, env = "ccrgovNodeHostData", value_name = "HEX", value_parser = hex::<64>, value_delimiter = ',')]
    expect_host_data: Vec<String>,
    /// How the clean room authenticates: SnpAttestation or LocalIdp
    #[arg(long, env = "ccrgovAuthMode", default_value = "SnpAttestation", value_name = "MODE")]
    auth_mode: String,
    /// URL of the token issuer for LocalIdp authentication
    #[arg(long, env = "LOCAL_IDP_ENDPOINT", value_name = "URL")]
    local_idp: Option<String>,
    /// File that contains the pinned receipt printed by the previous clean room
    #[arg(long, env = "ccrgovPinPath", value_name = "FILE", conflicts_with = "pin_json")]
    pin: Option<PathBuf>,
    /// Pinned receipt, as a JSON string
    #[arg(long, env = "ccrgovPin", value_name = "JSON", hide_env_values = true)]
    pin_json: Option<String>,
    #[command(flatten)]
    evidence: EvidenceArgs,
}

/// The pinned receipt and related state that a sidecar prints on exit, for the next clean room to load.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct PinHandover {
    #[serde(flatten)]
    pub(super) pin: Pin,
    /// The service's members, which the next clean room uses to recognise the service after a recovery.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) witnesses: Option<SignedWitnesses>,
    /// The nodes' current addresses, since the nodes in the sidecar's settings may have been replaced.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) addresses: Vec<String>,
}

/// Settings for discovering the certificate of the service from an attested node.
#[derive(Debug, clap::Args)]
struct DiscoverySettings {
    /// Allow certificate discovery, with which a host can substitute its own service
    #[arg(long, env = "ccrgovAllowDiscovery", value_parser = BoolishValueParser::new())]
    allow_discovery: bool,
    /// Discover the service certificate from the attested node at this URL. This needs --allow-discovery
    #[arg(long, env = "serviceCertDiscoveryEndpoint", value_name = "URL")]
    discovery_endpoint: Option<String>,
    /// Require the node at --discovery-endpoint to attest to this host data (64 hexadecimal digits)
    #[arg(long, env = "serviceCertDiscoverySnpHostData", value_name = "HEX")]
    discovery_host_data: Option<String>,
    /// Require this constitution digest, as sha256:HEX
    #[arg(long, env = "serviceCertDiscoveryConstitutionDigest", value_name = "DIGEST")]
    discovery_constitution_digest: Option<String>,
    /// Require this application digest, as sha256:HEX
    #[arg(long, env = "serviceCertDiscoveryJsappBundleDigest", value_name = "DIGEST")]
    discovery_app_digest: Option<String>,
    /// Accept any constitution and application, even if digests are specified
    #[arg(long, env = "serviceCertDiscoverySkipDigestCheck", value_parser = BoolishValueParser::new())]
    discovery_skip_digests: bool,
}

impl Settings {
    /// Builds the link to the service. No request is sent yet.
    pub(super) fn link(&self) -> Result<Link> {
        let [url, others @ ..] = self.endpoint.as_slice() else {
            return Err(missing_setting_error("the service URL", "--endpoint (ccrgovEndpoint)"));
        };
        let handed = self.pin()?;
        let pin = handed.as_ref().map(|handed| handed.pin.clone());
        let (trust, anchor) = self.trust()?;
        let mut link = Link::new(url, trust, pin)?.also_at(others)?;
        if let Some(anchor) = anchor {
            link = link.with_anchor(anchor);
        }
        if let Some(policy) = self.nodes() {
            link = link.requiring(policy);
        }
        let Some(PinHandover { witnesses, addresses, .. }) = handed else {
            return Ok(link);
        };
        link = link.with_addresses(addresses);
        Ok(match witnesses {
            Some(witnesses) => link.with_witnesses(witnesses),
            None => link,
        })
    }

    /// Returns the contract's API path prefix, or `None` if each request specifies its own contract.
    ///
    /// ccr-governance, which is configured through environment variables, can be started without a contract. On a
    /// command line, a missing contract is treated as a mistake.
    pub(super) fn prefix(&self) -> Result<Option<String>> {
        if let Some(id) = &self.contract {
            return Ok(Some(format!("app/contracts/{id}")));
        }
        match &self.api_path_prefix {
            Some(path) => Ok(Some(path.clone()).filter(|path| !path.is_empty())),
            None if variable("ccrgovEndpoint").is_some() => Ok(None),
            None => Err(missing_setting_error(
                "the clean room's contract",
                "--contract NAME, or --api-path-prefix '' if each request specifies its contract in a header",
            )),
        }
    }

    /// Returns the contract ID given with `--contract`, if any.
    pub(super) fn contract(&self) -> Option<&str> {
        self.contract.as_deref()
    }

    fn trust(&self) -> Result<(Trust, Option<Anchor>)> {
        if self.strict {
            self.check_strict()?;
        }
        let certificate = match (&self.service_cert, &self.service_cert_base64) {
            (Some(file), None) => Some(key_files::of_clean_room(file, connection::passphrase_for)?),
            (file, Some(text)) => {
                if let Some(file) = file {
                    tracing::warn!(file = %file.display(), "the service certificate is set twice; serviceCert takes \
                        precedence");
                }
                let certificate = parse_certificate(text)?;
                let anchor = Anchor::read(&certificate, text.as_bytes())
                    .map_err(|why| usage!("the anchor in serviceCert is invalid: {why}"))?;
                Some((certificate, anchor))
            }
            (None, None) => None,
        };
        match (certificate, self.discovery.read()?) {
            (Some((certificate, anchor)), None) => Ok((Trust::Certificate(certificate), anchor)),
            (None, Some(discovery)) if self.discovery.allow_discovery => Ok((Trust::Discovery(discovery), None)),
            (None, Some(_)) => Err(argument!(
                "certificate discovery lets a host substitute its own service. Replace --discovery-endpoint \
                 (serviceCertDiscoveryEndpoint) with --service-cert, or accept that risk with --allow-discovery \
                 (ccrgovAllowDiscovery=true)"
            )),
            (None, None) => {
                Err(missing_setting_error("the service certificate", "--service-cert (serviceCertPath, serviceCert)"))
            }
            _ => Err(argument!("a service certificate cannot be used together with certificate discovery",)),
        }
    }

    /// Refuses the settings that leave open which service the sidecar trusts (D115).
    fn check_strict(&self) -> Result<()> {
        if self.discovery.discovery_endpoint.is_some() {
            return Err(argument!(
                "--strict refuses certificate discovery, because a host could substitute its own service. Replace \
                 --discovery-endpoint (serviceCertDiscoveryEndpoint) with --service-cert"
            ));
        }
        if self.service_cert.is_some() == self.service_cert_base64.is_some() {
            return Err(argument!(
                "--strict requires exactly one of --service-cert (serviceCertPath) and --service-cert-base64 \
                 (serviceCert)"
            ));
        }
        Ok(())
    }

    fn pin(&self) -> Result<Option<PinHandover>> {
        let (text, from) = match (&self.pin, &self.pin_json) {
            (Some(file), _) => (input::text(file)?, file.display().to_string()),
            (None, Some(text)) => (text.clone(), "ccrgovPin".into()),
            (None, None) => return Ok(None),
        };
        let malformed = |why: String| usage!("{from} is not a pinned receipt that a sidecar has printed: {why}");
        let handed: PinHandover = serde_json::from_str(&text).map_err(|why| malformed(why.to_string()))?;
        match handed.pin.tx_id() {
            Some(_) => Ok(Some(handed)),
            None => Err(malformed(format!("transaction_id is {:?}", handed.pin.transaction_id))),
        }
    }

    /// Returns the attestation policy that the service's nodes must meet, if one is configured.
    fn nodes(&self) -> Option<NodePolicy> {
        NodePolicy::promised_any(
            self.expect_measurement.iter().map(String::as_str),
            self.expect_host_data.iter().map(String::as_str),
        )
    }

    pub(super) fn credentials(&self) -> Result<Credentials> {
        match (self.auth_mode.as_str(), &self.local_idp) {
            ("SnpAttestation", _) => self.evidence.credentials(),
            (mode, _) if self.evidence.trusted_host_key.is_some() => {
                Err(argument!("--trusted-host-key cannot be used with --auth-mode {mode}"))
            }
            ("LocalIdp", Some(url)) => self.evidence.complete(|| Credentials::with_tokens(LocalIdp::at(url)?)),
            ("LocalIdp", None) => Err(missing_setting_error("the token issuer", "--local-idp (LOCAL_IDP_ENDPOINT)")),
            ("AzureLogin", ..) => Err(CommandError::Argument(
                "AzureLogin is not supported. Use LocalIdp with a local URL that returns {\"accessToken\": …}, such \
                 as a proxy for Azure"
                    .into(),
            )),
            (other, ..) => Err(argument!("unknown authentication mode {other:?}: expected SnpAttestation or LocalIdp")),
        }
    }
}

impl DiscoverySettings {
    fn read(&self) -> Result<Option<Discovery>> {
        let Some(url) = &self.discovery_endpoint else {
            return Ok(None);
        };
        let host_data = self.discovery_host_data.as_deref().unwrap_or_default().to_lowercase();
        if !crypto::is_sha256(&host_data) {
            return Err(missing_setting_error(
                "the discovery node's host data",
                "--discovery-host-data with 64 hexadecimal digits",
            ));
        }
        let digests = match (&self.discovery_constitution_digest, &self.discovery_app_digest) {
            // Ignore both digests if digest checks are skipped, because deployment templates then set them to
            // placeholders.
            _ if self.discovery_skip_digests => None,
            (Some(constitution), Some(application)) => {
                Some(Digests { constitution: constitution.clone(), application: application.clone() })
            }
            _ => {
                let setting = "the constitution and application digests";
                return Err(missing_setting_error(
                    setting,
                    "both --discovery-constitution-digest and --discovery-app-digest, or --discovery-skip-digests",
                ));
            }
        };
        Ok(Some(Discovery { url: url.clone(), host_data, digests }))
    }
}

fn missing_setting_error(setting: &str, how: &str) -> CommandError {
    argument!("{setting} must be set. Use {how}")
}

/// Parses a certificate from base64-encoded PEM (as ccr-governance takes it, with or without line breaks) or from plain
/// PEM.
fn parse_certificate(text: &str) -> Result<Certificate> {
    let malformed = |why: String| usage!("serviceCert is not a base64-encoded PEM certificate: {why}");
    let keys = KeyFile::read(Path::new("serviceCert"), text.as_bytes(), &|| {
        Err("certificates do not have a passphrase".to_owned())
    });
    let keys = keys.map_err(|why| malformed(why.to_string()))?;
    keys.certificates().first().cloned().ok_or_else(|| malformed("no certificate was found".to_owned()))
}

#[cfg(test)]
mod tests {
    use base64::{Engine as _, engine::general_purpose::STANDARD};
    use crypto::{
        Curve, SigningKey,
        issue::{Validity, self_signed},
    };

    use super::*;

    #[test]
    fn d115_strict_sidecar_needs_exactly_one_certificate() {
        #[derive(clap::Parser)]
        struct Arguments {
            #[command(flatten)]
            settings: Settings,
        }
        let trust = |line: &str| <Arguments as clap::Parser>::parse_from(line.split(' ')).settings.trust();
        let key = SigningKey::generate(Curve::P384).unwrap();
        let service = self_signed(&key, "service", &[], Validity { from: 0, days: 1 }).unwrap();
        let given = format!("sidecar --service-cert-base64 {}", STANDARD.encode(service.to_pem()));
        assert_eq!(trust(&format!("{given} --strict")).unwrap(), (Trust::Certificate(service), None));

        let discovery = format!(
            "sidecar --discovery-endpoint https://node.example --discovery-skip-digests --discovery-host-data {}",
            "0".repeat(64)
        );
        let unrequested = trust(&discovery).unwrap_err().to_string();
        assert!(unrequested.contains("--allow-discovery"), "{unrequested}");
        let discovery = format!("{discovery} --allow-discovery");
        for (line, reason) in
            [(discovery, "refuses certificate discovery"), (format!("{given} --service-cert other.pem"), "exactly one")]
        {
            trust(&line).unwrap();
            let refusal = trust(&format!("{line} --strict")).unwrap_err().to_string();
            assert!(refusal.contains(reason), "{refusal}");
        }
    }

    #[test]
    fn certificate_is_accepted_in_common_encodings() {
        let key = SigningKey::generate(Curve::P384).unwrap();
        let service = self_signed(&key, "service", &[], Validity { from: 0, days: 1 }).unwrap();
        let line = STANDARD.encode(service.to_pem());
        let cut = 76;
        let lines = format!("{}\n{}\n", &line[..cut], &line[cut..]);
        for text in [line, lines, service.to_pem()] {
            assert_eq!(parse_certificate(&text).unwrap(), service);
        }
        let why = parse_certificate("xx").unwrap_err().to_string();
        assert!(why.contains("is not a base64-encoded PEM"), "{why}");
    }
}
