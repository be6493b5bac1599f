//! Changes a node's names and addresses, so that its operator need not edit the configuration file (D192).

use std::{net::IpAddr, path::Path};

use node::config::Config;
use serde_json::json;
use tasks::{
    error::{Result, argument},
    files::extend,
};

use super::{
    first_node::{check_reachable, read_configuration},
    init::CONFIG_FILE,
    node_config::{CLIENT_INTERFACE, NAMES_SETTING, add_name, host, replicate_at, with_host},
};
use crate::{address::parse_address, local_service::write};

/// The options of every command that writes a node's configuration.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct NodeSettings {
    /// A DNS name that leads to any node of the service. The node's certificate is valid for it
    #[arg(long, value_name = "NAME", value_parser = parse_dns_name)]
    service_name: Option<String>,
    /// The address for metrics and probes, as HOST:PORT. A new node otherwise serves them only on 127.0.0.1
    #[arg(long, value_name = "ADDRESS", value_parser = parse_address)]
    metrics_address: Option<String>,
}

impl NodeSettings {
    /// Applies the settings to the node in `directory`, and makes it publish `own_address` for clients and the other
    /// nodes. The certificate keeps its previous names. Returns whether this has changed the configuration.
    pub fn apply(&self, directory: &Path, own_address: Option<&str>) -> Result<bool> {
        let file = directory.join(CONFIG_FILE);
        let before = read_configuration(directory)?;
        if self.service_name.is_none() && self.metrics_address.is_none() && own_address.is_none() {
            return Ok(false);
        }
        if before.pointer(CLIENT_INTERFACE).is_none() || before.pointer(&format!("{NAMES_SETTING}/0")).is_none() {
            return Err(argument!("cgs has not generated {}, so edit that file instead", file.display()));
        }
        let mut configuration = before.clone();
        if let Some(name) = &self.service_name {
            add_name(&mut configuration, name);
        }
        if let Some(address) = &self.metrics_address {
            extend(&mut configuration, "", json!({ "admin": { "bind_address": address } }));
        }
        if let Some(address) = own_address {
            check_reachable(address)?;
            extend(&mut configuration, CLIENT_INTERFACE, json!({ "published_address": address }));
            add_name(&mut configuration, host(address));
            replicate_at(&mut configuration, address);
        }
        if configuration == before {
            return Ok(false);
        }
        let text = format!("{configuration:#}\n");
        Config::parse(&text).map_err(|why| argument!("{} was not changed: {why}", file.display()))?;
        write(&file, text)?;
        Ok(true)
    }

    /// Returns whether the service has a DNS name, through which other machines can reach it.
    pub fn has_name(&self) -> bool {
        self.service_name.is_some()
    }

    /// Returns the URL for members of a service whose node publishes `address`.
    pub fn url(&self, address: &str) -> String {
        format!(
            "https://{}",
            self.service_name.as_ref().map_or_else(|| address.to_owned(), |name| with_host(address, name))
        )
    }
}

fn parse_dns_name(text: &str) -> Result<String, &'static str> {
    let is_label = |label: &str| !label.is_empty() && label.chars().all(|c| c.is_ascii_alphanumeric() || c == '-');
    if text.split('.').all(is_label) && text.parse::<IpAddr>().is_err() {
        Ok(text.to_ascii_lowercase())
    } else {
        Err("expected a DNS name without a port, such as cgs.example")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::nodes::node_config::published_at;

    fn named() -> NodeSettings {
        NodeSettings { service_name: Some("cgs.example".into()), metrics_address: Some("10.0.0.5:8081".into()) }
    }

    #[test]
    fn d192_settings_cure_a_node_that_publishes_the_service_name() {
        let scratch = tempfile::tempdir().unwrap();
        let directory = scratch.path();
        let file = scratch.path().join(CONFIG_FILE);
        let mut earlier = published_at("0.0.0.0:8080", "cgs.example:8080");
        write(&file, earlier.to_string()).unwrap();
        assert!(!NodeSettings::default().apply(directory, None).unwrap());
        assert!(named().apply(directory, Some("0.0.0.0:8080")).is_err());
        assert_eq!(read_configuration(directory).unwrap(), earlier);

        assert!(named().apply(directory, Some("10.0.0.5:8080")).unwrap());
        assert!(!named().apply(directory, Some("10.0.0.5:8080")).unwrap());
        let config = Config::parse(&std::fs::read_to_string(&file).unwrap()).unwrap();
        assert_eq!(config.network.node_to_node.published, "10.0.0.5:8090");
        assert_eq!(config.network.rpc_interfaces[0].address.published, "10.0.0.5:8080");
        assert_eq!(config.admin_address.as_deref(), Some("10.0.0.5:8081"));
        assert_eq!(
            config.node_certificate.subject_alt_names,
            ["dNSName:cgs.example", "dNSName:localhost", "iPAddress:127.0.0.1", "iPAddress:10.0.0.5"]
        );

        // An empty list stands for the published hosts, which an added name would displace.
        earlier["node_certificate"]["subject_alt_names"] = json!([]);
        write(&file, earlier.to_string()).unwrap();
        assert!(named().apply(directory, None).is_err());
    }

    #[test]
    fn d192_service_name_replaces_only_the_host_in_the_url() {
        assert_eq!(named().url("[2001:db8::5]:8080"), "https://cgs.example:8080");
        assert_eq!(NodeSettings::default().url("10.0.0.5:8080"), "https://10.0.0.5:8080");
        for bad in ["", "cgs.example:8080", "10.0.0.5", "a..example", "*.example"] {
            assert!(parse_dns_name(bad).is_err(), "{bad}");
        }
    }
}
