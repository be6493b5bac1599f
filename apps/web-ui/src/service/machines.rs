//! The service's nodes, their attestation evidence, and token issuers, as shown on the service page.

use std::collections::BTreeMap;

use client::{
    Issuer, IssuerSettings, NodeRecord, Quote, Service, TokenIssuers,
    assessment::expiry,
    protection::{NodeProtection, Protection, TrustedPrograms},
};
use crypto::Certificate;
use protocol::{JsonFields as _, nodes::NodeStatus};
use serde::Deserialize;
use tasks::pluralise;

use super::if_allowed;

/// A node as shown on the service page.
#[derive(Debug)]
pub(super) struct Machine {
    pub(super) id: String,
    /// The node's address, or a prefix of its ID if it has no address.
    pub(super) name: String,
    pub(super) state: MachineState,
    /// Whether the web UI is connected to this node.
    pub(super) is_here: bool,
    pub(super) protection: Protection,
    /// Hex-encoded launch measurement.
    pub(super) measurement: Option<String>,
    /// Expiry time of the node certificate, in seconds since the Unix epoch.
    pub(super) ends: Option<i64>,
    /// Warning text, set if the node certificate expires soon.
    pub(super) ending: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum MachineState {
    /// The node is waiting for the members to approve it.
    Pending,
    /// The node has been admitted and holds the service keys.
    Trusted,
    /// The node has been removed from the service.
    Retired,
}

/// Response body of `GET /node/quotes`.
#[derive(Default, Deserialize)]
struct Quotes {
    #[serde(default)]
    quotes: Vec<Quote>,
}

impl Machine {
    pub(super) async fn fetch_all(service: &Service) -> client::Result<Vec<Self>> {
        let (nodes, quotes) = tokio::join!(service.nodes(), fetch_quotes(service));
        let quotes = if_allowed(quotes)?.unwrap_or_default().quotes;
        let here = service.connection().peer().and_then(|peer| Some(peer.public_key().ok()?.id()));
        let trusted = service.trusted_programs()?;
        let mut machines: Vec<Self> = nodes?
            .into_iter()
            .map(|node| {
                let quote = quotes.iter().find(|quote| quote.node_id == node.id);
                let measurement = quote.filter(|quote| !quote.is_virtual()).and_then(|quote| quote.measurement.clone());
                Self { is_here: here.as_ref() == Some(&node.id), measurement, ..Self::new(node, &trusted) }
            })
            .collect();
        machines.sort_by_key(|machine| (machine.state == MachineState::Retired, !machine.is_here));
        Ok(machines)
    }
}

async fn fetch_quotes(service: &Service) -> client::Result<Quotes> {
    let path = "/node/quotes";
    service.connection().get(path).await?.json(path)
}

impl Machine {
    /// Returns the CSS class that highlights the node's protection level.
    pub(super) fn protection_class(&self) -> &'static str {
        match self.protection {
            Protection::ProgramAttested => "ok",
            Protection::MemoryEncrypted | Protection::None => "unsure",
        }
    }

    fn new(node: NodeRecord, trusted: &TrustedPrograms) -> Self {
        let mut interfaces = node.rpc_interfaces.iter();
        let address = interfaces.find_map(|(_, interface)| interface.text("publishedAddress"));
        let certificate = node.certificate.as_deref().and_then(|pem| Certificate::from_pem(pem).ok());
        Self {
            name: address.unwrap_or_else(|| crate::text::short(&node.id)).to_owned(),
            state: match node.status.known() {
                Some(NodeStatus::Pending) => MachineState::Pending,
                Some(NodeStatus::Trusted) => MachineState::Trusted,
                _ => MachineState::Retired,
            },
            is_here: false,
            protection: NodeProtection::from_record(&node, trusted).level,
            measurement: None,
            ends: certificate.as_ref().map(Certificate::not_after),
            ending: certificate.and_then(|certificate| expiry(&certificate, client::now())),
            id: node.id,
        }
    }
}

// Token issuers: external issuers that identify users, and the service itself, which issues tokens to clean rooms.

/// The trusted issuers of user tokens, and the service's own token issuer.
#[derive(Debug)]
pub(super) struct Issuers {
    /// External issuers whose tokens users can sign in with.
    pub(super) trusted: Vec<TrustedIssuer>,
    /// The service's own token issuer, or `None` if the service issues no tokens.
    pub(super) own: Option<ServiceIssuer>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct TrustedIssuer {
    pub(super) name: String,
    /// IDs of the issuer's signing keys.
    pub(super) keys: Vec<String>,
    /// Whether the service fetches the issuer's keys automatically.
    pub(super) is_fetched: bool,
    /// Accepted audiences. An empty list accepts any audience.
    pub(super) audiences: Vec<String>,
}

impl TrustedIssuer {
    /// Returns `true` if the service is configured to fetch the issuer's keys but has none.
    pub(super) fn is_missing_keys(&self) -> bool {
        self.is_fetched && self.keys.is_empty()
    }
}

/// The service in its role as a token issuer for clean rooms.
#[derive(Debug)]
pub(super) struct ServiceIssuer {
    /// URL at which verifiers can find the issuer's public keys.
    pub(super) url: Option<String>,
    pub(super) algorithm: Option<String>,
    /// Maximum token lifetime.
    pub(super) lifetime: Option<String>,
    /// Time at which the next signing key takes over.
    pub(super) next_key: Option<i64>,
}

impl Issuers {
    pub(super) async fn fetch(service: &Service) -> client::Result<Self> {
        let (known, audiences, own, settings) = tokio::join!(
            service.token_issuers(),
            service.token_audiences(),
            service.issuer(),
            service.issuer_settings()
        );
        let own = if_allowed(own)?.filter(|own| own.enabled);
        let settings = if_allowed(settings)?.unwrap_or_default();
        Ok(Self {
            trusted: trusted_issuers(&known?, &audiences?),
            own: own.map(|own| ServiceIssuer::new(own, settings)),
        })
    }
}

fn trusted_issuers(known: &TokenIssuers, audiences: &BTreeMap<String, Vec<String>>) -> Vec<TrustedIssuer> {
    let keys = |issuer: &String| {
        let has_key = |keys: &Vec<client::TokenKey>| keys.iter().any(|key| key.issuer.as_ref() == Some(issuer));
        known.keys.iter().filter(|(_, keys)| has_key(keys)).map(|(id, _)| id.clone()).collect()
    };
    let issuers = known.issuers.iter().map(|(issuer, how)| TrustedIssuer {
        name: issuer.clone(),
        keys: keys(issuer),
        is_fetched: how.auto_refresh,
        audiences: audiences.get(issuer).cloned().unwrap_or_default(),
    });
    issuers.collect()
}

impl ServiceIssuer {
    fn new(issuer: Issuer, settings: IssuerSettings) -> Self {
        Self {
            url: issuer.tenant_data.map(|tenant| tenant.issuer_url).or(issuer.issuer_url),
            algorithm: settings.token_algorithm,
            lifetime: settings.token_lifetime_seconds.map(format_duration),
            next_key: settings.next_key.and_then(|key| key.signs_from).map(u64::cast_signed),
        }
    }
}

/// Formats a number of seconds using the largest unit that divides it exactly.
fn format_duration(seconds: u64) -> String {
    const UNITS: [(u64, &str); 3] = [(86_400, "day"), (3600, "hour"), (60, "minute")];
    let unit = UNITS.into_iter().find(|(length, _)| seconds >= *length && seconds.is_multiple_of(*length));
    let (length, name) = unit.unwrap_or((1, "second"));
    pluralise(seconds / length, name)
}

#[cfg(test)]
mod tests {
    use protocol::api::SnpPolicy;
    use serde_json::json;

    use super::*;

    #[test]
    fn admitted_software_is_parsed_from_join_policy() {
        let policy = json!({"hostData": {"ab": "program"}, "measurements": [], "tcbVersions": {}});
        let policy: SnpPolicy = serde_json::from_value(policy).unwrap();
        assert_eq!((policy.host_data.keys().next().unwrap().as_str(), policy.is_empty()), ("ab", false));
        assert!(SnpPolicy::default().is_empty());
    }

    #[test]
    fn node_name_is_its_published_address() {
        let node = |interfaces: serde_json::Value, format: &str| {
            let node = json!({
                "nodeId": "ab".repeat(32), "status": "Pending", "quoteInfo": {"format": format}, "rpcInterfaces": interfaces,
            });
            Machine::new(serde_json::from_value(node).unwrap(), &TrustedPrograms::default())
        };
        let plain = node(json!({"a": {"publishedAddress": "cgs.example:443"}}), "Insecure_Virtual");
        assert_eq!(
            (plain.name.as_str(), plain.state, plain.protection),
            ("cgs.example:443", MachineState::Pending, Protection::None)
        );
        let without_report = node(json!({}), "AMD_SEV_SNP_v1");
        assert_eq!((without_report.name.as_str(), without_report.protection), ("abababababab", Protection::None));
    }

    #[test]
    fn keys_and_audiences_are_grouped_by_issuer() {
        let known = json!({
            "issuers": {"https://a": {"autoRefresh": true}, "https://b": {"autoRefresh": true}},
            "keys": {"1": [{"issuer": "https://a"}], "2": [{"issuer": "https://x"}]},
        });
        let audiences = [("https://a".to_owned(), vec!["api://cgs".to_owned()])].into();
        let found = trusted_issuers(&serde_json::from_value(known).unwrap(), &audiences);
        assert_eq!((found[0].keys.as_slice(), found[0].audiences.len()), (["1".to_owned()].as_slice(), 1));
        assert!(found[1].is_missing_keys() && found[1].audiences.is_empty() && !found[0].is_missing_keys());
    }

    #[test]
    fn durations_use_largest_whole_unit() {
        let shown = [60, 90, 3600, 172_800].map(format_duration);
        assert_eq!(shown, ["1 minute", "90 seconds", "1 hour", "2 days"]);
    }
}
