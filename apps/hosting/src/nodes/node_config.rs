//! Generates the configuration file of a new node.

use std::net::IpAddr;

use serde_json::{Value, json};
use tasks::files::extend;

pub const DEFAULT_FOUNDER: &str = "member0";

pub(super) const CLIENT_INTERFACE: &str = "/network/rpc_interfaces/primary_rpc_interface";
pub(super) const NAMES_SETTING: &str = "/node_certificate/subject_alt_names";

/// Offset of the node-to-node port from the client port.
const NODE_PORT_OFFSET: u16 = 10;

/// Returns the configuration for a node whose published address is the same as its bind address.
pub fn configuration(address: &str) -> Value {
    with_founder(published_at(address, address), DEFAULT_FOUNDER)
}

/// Sets `command.start.strict`, which gives a new service every protection (D230).
pub fn make_strict(configuration: &mut Value) {
    extend(configuration, "/command/start", json!({ "strict": true, "members_only_governance": true }));
}

/// Sets the founding member's file names in the configuration, matching those that `cgs member keygen` writes.
pub fn with_founder(mut configuration: Value, founder: &str) -> Value {
    let files = json!({
        "certificate_file": certificate_file(founder),
        "encryption_public_key_file": encryption_key_file(founder),
        "data_json_file": data_file(founder),
    });
    extend(&mut configuration, "/command/start/members/0", files);
    configuration
}

pub(super) fn certificate_file(founder: &str) -> String {
    format!("{founder}_cert.pem")
}

pub(super) fn encryption_key_file(founder: &str) -> String {
    format!("{founder}_enc_pubk.pem")
}

pub fn data_file(founder: &str) -> String {
    format!("{founder}_data.json")
}

pub fn published_at(address: &str, published: &str) -> Value {
    // Omit wildcard addresses such as 0.0.0.0 from the node's subject alternative names, because clients cannot connect
    // to them.
    let hosts = [host(address), host(published)].into_iter().filter(|host| !is_unspecified(host));
    let mut names: Vec<String> = hosts.map(certificate_name).collect();
    names.extend(["iPAddress:127.0.0.1", "dNSName:localhost"].map(str::to_owned));
    names.sort_unstable();
    names.dedup();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    let mut configuration = node::config::example(address, &names);
    extend(&mut configuration, CLIENT_INTERFACE, json!({ "published_address": published }));
    let port = node_port(address);
    let at = |address: &str| format!("{}:{port}", host(address));
    // A DNS name may be the service's, and later lead to other nodes (D192).
    let is_bind_safer = is_dns_name(host(published)) && !is_unspecified(host(address));
    let published = if port == 0 || is_bind_safer { address } else { published };
    let addresses = json!({ "bind_address": at(address), "published_address": at(published) });
    extend(&mut configuration, "/network", json!({ "node_to_node_interface": addresses }));
    if let Some(start) = configuration.pointer_mut("/command/start").and_then(Value::as_object_mut) {
        // Without `constitution_files`, the node uses the default constitution.
        start.remove("constitution_files");
    }
    extend(&mut configuration, "", json!({ "admin": { "bind_address": admin_address(address) } }));
    configuration
}

/// Makes the node's certificate valid for `host`.
pub(super) fn add_name(configuration: &mut Value, host: &str) {
    let name = Value::from(certificate_name(host));
    if let Some(Value::Array(names)) = configuration.pointer_mut(NAMES_SETTING)
        && !names.contains(&name)
    {
        names.push(name);
    }
}

/// Makes the other nodes connect to the host of `address`, unless the operating system picks the port.
pub(super) fn replicate_at(configuration: &mut Value, address: &str) {
    if let Some(Value::String(published)) =
        configuration.pointer_mut("/network/node_to_node_interface/published_address")
        && !published.ends_with(":0")
    {
        *published = with_host(published, host(address));
    }
}

/// Returns the host in `HOST:PORT`, with the brackets of an IPv6 address.
pub(super) fn host(address: &str) -> &str {
    address.rsplit_once(':').map_or(address, |(host, _)| host)
}

pub(super) fn with_host(address: &str, new_host: &str) -> String {
    address.replacen(host(address), new_host, 1)
}

/// Returns whether `host` is a DNS name that can lead to another machine.
pub(super) fn is_dns_name(host: &str) -> bool {
    ip_address(host).is_none() && host != "localhost"
}

/// Returns whether `address` (`HOST:PORT`) can be reached only from its own machine.
pub fn is_loopback(address: &str) -> bool {
    host(address) == "localhost" || ip_address(host(address)).is_some_and(|ip| ip.is_loopback())
}

/// Returns the subject alternative name for `host`.
pub(super) fn certificate_name(host: &str) -> String {
    ip_address(host).map_or_else(|| format!("dNSName:{host}"), |ip| format!("iPAddress:{ip}"))
}

fn ip_address(host: &str) -> Option<IpAddr> {
    host.trim_matches(['[', ']']).parse().ok()
}

/// Returns the node-to-node port. On the loopback interface this is 0, so that the operating system picks a port,
/// because several services may run on one machine.
fn node_port(address: &str) -> u16 {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, "0"));
    let is_local = ip_address(host).is_some_and(|ip| ip.is_loopback()) || host == "localhost";
    let port = port.parse::<u16>().ok().filter(|port| *port > 0 && !is_local);
    port.map_or(0, |port| port.checked_add(NODE_PORT_OFFSET).unwrap_or_else(|| port - NODE_PORT_OFFSET))
}

fn is_unspecified(host: &str) -> bool {
    ip_address(host).is_some_and(|ip| ip.is_unspecified())
}

/// Returns the admin address: the loopback interface, on the port after the client port.
pub(super) fn admin_address(address: &str) -> String {
    let port = address.rsplit_once(':').and_then(|(_, port)| port.parse::<u16>().ok()).unwrap_or_default();
    let next = if port == 0 { 0 } else { port.checked_add(1).unwrap_or(port - 1) };
    format!("127.0.0.1:{next}")
}

#[cfg(test)]
mod tests {
    use node::config::CommandKind;

    use super::*;

    #[test]
    fn node_certificate_includes_address_in_sans() {
        let names = |address| configuration(address)["node_certificate"]["subject_alt_names"].clone();
        assert_eq!(names("10.0.0.5:1"), json!(["dNSName:localhost", "iPAddress:10.0.0.5", "iPAddress:127.0.0.1"]));
        assert_eq!(names("127.0.0.1:1"), json!(["dNSName:localhost", "iPAddress:127.0.0.1"]));
        assert_eq!(
            names("node.example:1"),
            json!(["dNSName:localhost", "dNSName:node.example", "iPAddress:127.0.0.1"])
        );
        assert_eq!(names("[::1]:1"), json!(["dNSName:localhost", "iPAddress:127.0.0.1", "iPAddress:::1"]));
    }

    #[test]
    fn node_to_node_interface_uses_separate_port() {
        let of = |address, published| published_at(address, published)["network"]["node_to_node_interface"].clone();
        let addresses = |bind: &str, published: &str| json!({ "bind_address": bind, "published_address": published });
        assert_eq!(of("0.0.0.0:8080", "cgs.example.com:443"), addresses("0.0.0.0:8090", "cgs.example.com:8090"));
        assert_eq!(of("10.0.0.5:65535", "10.0.0.5:65535"), addresses("10.0.0.5:65525", "10.0.0.5:65525"));
        assert_eq!(of("127.0.0.1:8080", "cgs.example.com:443"), addresses("127.0.0.1:0", "127.0.0.1:0"));
    }

    #[test]
    fn d192_dns_name_is_not_published_for_replication() {
        let of = |published| published_at("10.0.0.5:8080", published)["network"]["node_to_node_interface"].clone();
        assert_eq!(of("cgs.example:8080")["published_address"], "10.0.0.5:8090");
        assert_eq!(of("192.0.2.5:8080")["published_address"], "192.0.2.5:8090");
    }

    #[test]
    fn published_address_is_included_in_certificate() {
        let configuration = published_at("0.0.0.0:8080", "cgs.example.com:443");
        let names = &configuration["node_certificate"]["subject_alt_names"];
        assert_eq!(*names, json!(["dNSName:cgs.example.com", "dNSName:localhost", "iPAddress:127.0.0.1"]));
        let warnings = |configuration: &Value| {
            node::config::Config::parse(&configuration.to_string()).unwrap().unverifiable_addresses()
        };
        assert!(warnings(&configuration).is_empty());
        assert!(warnings(&published_at("0.0.0.0:8080", "0.0.0.0:8080"))[0].contains("wildcard address"));
    }

    #[test]
    fn d38_generated_config_has_long_validity_periods() {
        let text = configuration("127.0.0.1:8080").to_string();
        let config = node::config::Config::parse(&text).unwrap();
        assert!(config.warnings.is_empty(), "{:?}", config.warnings);
        assert_eq!(config.node_certificate.initial_validity_days, 90);
        assert_eq!(config.admin_address.as_deref(), Some("127.0.0.1:8081"));
        let CommandKind::Start(start) = config.command.kind else { panic!("not a start") };
        assert_eq!(start.initial_service_certificate_validity_days, 365);
        assert_eq!(admin_address("[::]:0"), "127.0.0.1:0");
        assert_eq!(admin_address("h:65535"), "127.0.0.1:65534");
    }
}
