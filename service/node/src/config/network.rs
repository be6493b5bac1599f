//! The `network` section of the configuration: addresses, interfaces and their limits, and redirects. Also checks that
//! clients can verify the published addresses.

use std::net::IpAddr;

use serde::{Deserialize, Deserializer, de::Error};

use super::{
    Config, ConfigError, Duration, Size,
    values::{address, integer, named, optional_address, optional_integer, size},
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Network {
    /// The address to which other nodes connect. A node with no peers closes every such connection immediately.
    pub node_to_node: Address,
    /// Whether the operating system chooses the node-to-node port. After a restart, the node reuses the port that the
    /// other nodes know.
    pub node_to_node_is_dynamic: bool,
    /// Current addresses of the other nodes, if they differ from the addresses in the ledger. Used when all of a
    /// service's machines have moved.
    pub other_nodes: Vec<String>,
    /// The client-facing interfaces. At least one is required.
    pub rpc_interfaces: Vec<RpcInterface>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    /// The `host:port` to listen on. Port 0 lets the operating system choose.
    pub bind: String,
    /// The `host:port` that clients connect to. Defaults to `bind`.
    pub published: String,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RpcInterface {
    pub name: String,
    pub address: Address,
    /// The HTTP versions offered through ALPN.
    pub protocol: AppProtocol,
    /// Number of open sessions at which new sessions receive a 503 response.
    pub max_open_sessions_soft: usize,
    /// Number of open sessions at which new connections are dropped.
    pub max_open_sessions_hard: usize,
    pub http: HttpLimits,
    /// Selects the certificate that the node presents on this interface.
    pub authority: Authority,
    /// The operator endpoints that non-members can use on this interface.
    pub operator_features: Vec<OperatorFeature>,
    /// Timeout for the primary's response to a forwarded request, if configured.
    pub forwarding_timeout: Option<Duration>,
    /// Where to redirect requests that need the primary, or `None` to forward them instead.
    pub redirection: Option<RedirectTarget>,
}

/// An interface's `app_protocol` setting.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
pub enum AppProtocol {
    /// HTTP/1.1, and HTTP/2 for clients that prefer it.
    #[default]
    #[serde(rename = "HTTP1")]
    Http1,
    /// HTTP/2 only.
    #[serde(rename = "HTTP2")]
    Http2,
}

/// An interface's `endorsement.authority` setting, which selects its TLS certificate.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Deserialize)]
pub enum Authority {
    /// The node certificate that the service endorsed.
    #[default]
    Service,
    /// The node's self-signed certificate.
    Node,
    /// No TLS. Only for addresses that cannot be reached remotely.
    Unsecured,
}

/// An element of an interface's `enabled_operator_features` setting.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
pub enum OperatorFeature {
    /// Snapshots are readable without authentication.
    SnapshotRead,
    /// Ledger chunks are readable without authentication.
    LedgerChunkRead,
    /// Snapshots can be requested without authentication.
    SnapshotCreate,
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct HttpLimits {
    #[serde(deserialize_with = "size::<_, { 64 << 20 }>")]
    pub max_body_size: Size,
    /// Maximum size of a header name or value.
    #[serde(deserialize_with = "size::<_, { 64 << 10 }>")]
    pub max_header_size: Size,
    #[serde(deserialize_with = "integer::<_, _, 1, 1024>")]
    pub max_headers_count: usize,
    /// Maximum number of concurrent streams per HTTP/2 connection.
    #[serde(rename = "max_concurrent_streams_count", deserialize_with = "integer::<_, _, 1, 1000>")]
    pub max_concurrent_streams: u32,
    /// Initial window size of an HTTP/2 stream, in bytes.
    #[serde(deserialize_with = "window::<_, { (1 << 31) - 1 }>")]
    pub initial_window_size: u32,
    /// Maximum HTTP/2 frame size, in bytes.
    #[serde(deserialize_with = "frame_size")]
    pub max_frame_size: u32,
}

/// The raw `network` section, before validation.
#[derive(Deserialize)]
pub(super) struct NetworkSection {
    #[serde(default)]
    node_to_node_interface: NodeToNodeSection,
    #[serde(default)]
    other_nodes: Vec<OtherNode>,
    #[serde(deserialize_with = "named")]
    rpc_interfaces: Vec<(String, InterfaceSection)>,
}

/// An address in `other_nodes`.
#[derive(Deserialize)]
#[serde(transparent)]
struct OtherNode {
    #[serde(deserialize_with = "address")]
    address: String,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct NodeToNodeSection {
    #[serde(deserialize_with = "optional_address")]
    bind_address: Option<String>,
    #[serde(deserialize_with = "optional_address")]
    published_address: Option<String>,
}

#[derive(Deserialize)]
struct InterfaceSection {
    #[serde(deserialize_with = "address")]
    bind_address: String,
    #[serde(default, deserialize_with = "optional_address")]
    published_address: Option<String>,
    #[serde(default, rename = "protocol")]
    _protocol: Transport,
    #[serde(default)]
    app_protocol: AppProtocol,
    #[serde(default, deserialize_with = "optional_integer::<_, 1, 1048576>")]
    max_open_sessions_soft: Option<u64>,
    #[serde(default, deserialize_with = "optional_integer::<_, 1, 1048576>")]
    max_open_sessions_hard: Option<u64>,
    #[serde(default)]
    http_configuration: HttpLimits,
    #[serde(default)]
    endorsement: Endorsement,
    #[serde(default)]
    enabled_operator_features: Vec<OperatorFeature>,
    #[serde(default, deserialize_with = "optional_integer::<_, 1, 3600000>")]
    forwarding_timeout_ms: Option<u64>,
    redirections: Option<RedirectionsSection>,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "lowercase")]
enum Transport {
    #[default]
    Tcp,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Endorsement {
    authority: Authority,
}

impl NetworkSection {
    /// Validates the section, and appends a warning for each setting that has no effect.
    pub(super) fn resolve(self, warnings: &mut Vec<String>) -> Result<Network, ConfigError> {
        let NodeToNodeSection { bind_address, published_address } = self.node_to_node_interface;
        let node_to_node = Address::new(bind_address.unwrap_or_else(|| "127.0.0.1:0".into()), published_address);
        let rpc_interfaces: Vec<_> = self
            .rpc_interfaces
            .into_iter()
            .map(|(name, section)| section.resolve(name, warnings))
            .collect::<Result<_, _>>()?;
        if rpc_interfaces.is_empty() {
            let why = "is missing: at least one interface is required";
            return Err(ConfigError::invalid_setting("network.rpc_interfaces.NAME", why));
        }
        let node_to_node_is_dynamic = node_to_node.bind.ends_with(":0");
        Ok(Network {
            node_to_node,
            node_to_node_is_dynamic,
            other_nodes: self.other_nodes.into_iter().map(|other| other.address).collect(),
            rpc_interfaces,
        })
    }
}

impl InterfaceSection {
    fn resolve(self, name: String, warnings: &mut Vec<String>) -> Result<RpcInterface, ConfigError> {
        let soft = self.max_open_sessions_soft.unwrap_or(1000);
        let hard = self.max_open_sessions_hard.unwrap_or(soft + 10);
        if hard < soft {
            let setting = format!("network.rpc_interfaces.{name}.max_open_sessions_hard");
            return Err(ConfigError::invalid_setting(
                &setting,
                &format!("is {hard}, which is less than the soft limit of {soft}"),
            ));
        }
        let sessions = |limit| usize::try_from(limit).unwrap_or(usize::MAX);
        let redirection = self.redirections.map(|section| section.resolve(&name, warnings)).transpose()?;
        Ok(RpcInterface {
            name,
            address: Address::new(self.bind_address, self.published_address),
            protocol: self.app_protocol,
            max_open_sessions_soft: sessions(soft),
            max_open_sessions_hard: sessions(hard),
            http: self.http_configuration,
            authority: self.endorsement.authority,
            operator_features: self.enabled_operator_features,
            forwarding_timeout: self.forwarding_timeout_ms.map(Duration::from_millis),
            redirection,
        })
    }
}

impl Address {
    fn new(bind: String, published: Option<String>) -> Self {
        Self { published: published.unwrap_or_else(|| bind.clone()), bind }
    }
}

/// Deserialises a size from 1 to `MAX` bytes as the `u32` that HTTP/2 settings require.
fn window<'de, D: Deserializer<'de>, const MAX: u64>(value: D) -> Result<u32, D::Error> {
    Ok(u32::try_from(size::<D, MAX>(value)?.bytes).unwrap_or(u32::MAX))
}

/// Deserialises `max_frame_size`, enforcing the minimum for `SETTINGS_MAX_FRAME_SIZE` (RFC 9113 section 6.5.2).
fn frame_size<'de, D: Deserializer<'de>>(value: D) -> Result<u32, D::Error> {
    let bytes = window::<D, { (1 << 24) - 1 }>(value)?;
    if bytes < 16 << 10 { Err(D::Error::custom("must be at least 16KB (RFC 9113)")) } else { Ok(bytes) }
}

impl Default for HttpLimits {
    /// Returns CCF's default limits.
    fn default() -> Self {
        Self {
            max_body_size: Size { bytes: 1 << 20, text: "1MB".into() },
            max_header_size: Size { bytes: 16 << 10, text: "16KB".into() },
            max_headers_count: 256,
            max_concurrent_streams: 100,
            initial_window_size: 64 << 10,
            max_frame_size: 16 << 10,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RedirectTarget {
    /// The published address of a node.
    Node {
        role: RedirectRole,
        /// The interface name on the target node. Defaults to the interface on which the request arrived.
        interface: Option<String>,
    },
    /// A fixed `host:port`, such as a load balancer's address.
    Address(String),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum RedirectRole {
    Primary,
    /// Any trusted node other than the primary.
    Backup,
}

/// An interface's raw `redirections` section, before validation.
#[derive(Deserialize)]
pub(super) struct RedirectionsSection {
    to_primary: Option<Resolver>,
    to_backup: Option<Resolver>,
}

#[derive(Deserialize)]
struct Resolver {
    kind: TargetKind,
    #[serde(default)]
    target: Target,
}

#[derive(Clone, Copy, PartialEq, Eq, Deserialize)]
enum TargetKind {
    NodeByRole,
    StaticAddress,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Target {
    role: Option<RedirectRole>,
    interface: Option<String>,
    #[serde(deserialize_with = "optional_address")]
    address: Option<String>,
}

impl RedirectionsSection {
    /// Validates the redirections of the interface `name`, and returns the target for requests that need the primary.
    /// Appends a warning for a setting that has no effect.
    pub(super) fn resolve(self, name: &str, warnings: &mut Vec<String>) -> Result<RedirectTarget, ConfigError> {
        let setting = |direction: &str| format!("network.rpc_interfaces.{name}.redirections.{direction}");
        if let Some(resolver) = self.to_backup {
            resolver.resolve(&setting("to_backup"))?;
            warnings.push(format!(
                "{} has no effect because no request has to be served by a backup",
                setting("to_backup")
            ));
        }
        match self.to_primary {
            Some(resolver) => resolver.resolve(&setting("to_primary")),
            None => Ok(RedirectTarget::Node { role: RedirectRole::Primary, interface: None }),
        }
    }
}

impl Resolver {
    fn resolve(self, setting: &str) -> Result<RedirectTarget, ConfigError> {
        let wrong =
            |member: &str, why: &str| Err(ConfigError::invalid_setting(&format!("{setting}.target.{member}"), why));
        let Target { role, interface, address } = self.target;
        match (self.kind, address) {
            (TargetKind::NodeByRole, None) if interface.as_deref() == Some("") => {
                wrong("interface", "must be the name of an interface")
            }
            // The role defaults to the primary, as in CCF.
            (TargetKind::NodeByRole, None) => {
                Ok(RedirectTarget::Node { role: role.unwrap_or(RedirectRole::Primary), interface })
            }
            (TargetKind::NodeByRole, Some(_)) => wrong("address", "is only valid when kind is StaticAddress"),
            (TargetKind::StaticAddress, None) => wrong("address", "is missing"),
            (TargetKind::StaticAddress, Some(_)) if role.is_some() => {
                wrong("role", "is only valid when kind is NodeByRole")
            }
            (TargetKind::StaticAddress, Some(_)) if interface.is_some() => {
                wrong("interface", "is only valid when kind is NodeByRole")
            }
            (TargetKind::StaticAddress, Some(address)) => Ok(RedirectTarget::Address(address)),
        }
    }
}

// Checks of published addresses.

impl Config {
    /// Returns a message for each published address that clients cannot verify, because it is a wildcard address or is
    /// not listed in the node certificate.
    pub fn unverifiable_addresses(&self) -> Vec<String> {
        let names = &self.node_certificate.subject_alt_names;
        let interfaces =
            self.network.rpc_interfaces.iter().filter(|interface| interface.authority != Authority::Unsecured);
        let explain = |published: &str| explain(published, names);
        interfaces
            .filter_map(|interface| {
                let why = explain(&interface.address.published)?;
                let setting = format!("network.rpc_interfaces.{}.published_address", interface.name);
                Some(format!("{setting}: clients cannot verify {} because {why}", interface.address.published))
            })
            .collect()
    }
}

/// Returns the reason why the node certificate would not be valid for a published address, or `None` if it would be. If
/// `names` is empty, the certificate lists the published addresses themselves.
fn explain(published: &str, names: &[String]) -> Option<String> {
    let host = published.rsplit_once(':').map_or(published, |(host, _)| host).trim_matches(['[', ']']);
    if let Ok(ip) = host.parse::<IpAddr>() {
        let is_named = |name: &String| name.strip_prefix("iPAddress:").and_then(|name| name.parse().ok()) == Some(ip);
        return match ip.is_unspecified() {
            true => Some("it is a wildcard address. Publish the host name or IP address that clients use".into()),
            false if names.is_empty() || names.iter().any(is_named) => None,
            false => Some(format!("node_certificate.subject_alt_names does not contain iPAddress:{ip}")),
        };
    }
    if !host.chars().all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c)) {
        return Some(
            "the host is not a valid DNS name. Write internationalised names in their ASCII form (xn--…)".into(),
        );
    }
    if names.is_empty()
        || names.iter().filter_map(|name| name.strip_prefix("dNSName:")).any(|name| dns_name_matches(name, host))
    {
        return None;
    }
    Some(format!("node_certificate.subject_alt_names does not contain dNSName:{host}"))
}

/// Returns whether a certificate's DNS name, which may start with `*.`, matches `host` (RFC 6125).
fn dns_name_matches(name: &str, host: &str) -> bool {
    let parent = host.split_once('.').map(|(_, parent)| parent);
    name.eq_ignore_ascii_case(host)
        || name.strip_prefix("*.").is_some_and(|name| parent.is_some_and(|parent| name.eq_ignore_ascii_case(parent)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn published_address_must_be_in_certificate() {
        let names = ["iPAddress:10.0.0.5", "dNSName:localhost", "dNSName:*.example.com"].map(str::to_owned);
        for good in ["10.0.0.5:1", "localhost:1", "LOCALHOST:1", "a.example.com:1"] {
            assert_eq!(explain(good, &names), None, "{good}");
        }
        for (bad, why) in [
            ("0.0.0.0:1", "wildcard address"),
            ("[::]:1", "wildcard address"),
            ("10.0.0.6:1", "iPAddress:10.0.0.6"),
            ("example.com:1", "dNSName:example.com"),
            ("a.b.example.com:1", "dNSName:a.b.example.com"),
            ("größe.example.com:1", "xn--"),
        ] {
            assert!(explain(bad, &names).is_some_and(|text| text.contains(why)), "{bad}");
        }
        assert_eq!(explain("example.com:1", &[]), None);
        assert!(explain("0.0.0.0:1", &[]).is_some());
    }
}
