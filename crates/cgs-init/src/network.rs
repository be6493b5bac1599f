//! The guest's IPv4 configuration, from `network.json`.

mod netlink;

use std::{fs, net::Ipv4Addr, path::Path};

use serde::Deserialize;

use crate::{
    error::{During, Result},
    settings, system,
};
use netlink::{Request, RouteSocket};

const INTERFACE: &str = "eth0";

/// Linux always gives the loopback interface this index.
const LOOPBACK_INDEX: u32 = 1;

#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct NetworkSettings {
    address: InterfaceAddress,
    gateway: Option<Ipv4Addr>,
    #[serde(default)]
    name_servers: Vec<Ipv4Addr>,
}

/// An address with its prefix length, such as `10.0.2.15/24`.
#[derive(Debug, PartialEq, Eq, Deserialize)]
#[serde(try_from = "String")]
struct InterfaceAddress {
    ip: Ipv4Addr,
    prefix_length: u8,
}

impl NetworkSettings {
    /// Reads the settings. If the file does not exist, returns the settings for QEMU's user network.
    pub(crate) fn read(file: &Path) -> Result<Self> {
        Ok(settings::optional(file, settings::json)?.unwrap_or_else(|| Self {
            address: InterfaceAddress { ip: Ipv4Addr::new(10, 0, 2, 15), prefix_length: 24 },
            gateway: Some(Ipv4Addr::new(10, 0, 2, 2)),
            name_servers: vec![Ipv4Addr::new(10, 0, 2, 3)],
        }))
    }

    /// Configures the interfaces and name resolution.
    pub(crate) fn apply(&self) -> Result {
        let socket = RouteSocket::open().during("open a netlink socket")?;
        let index = system::wait_for_device(INTERFACE, "a virtio network interface", || socket.index_of(INTERFACE))?;
        let InterfaceAddress { ip, prefix_length } = self.address;
        socket.send(&Request::link_up(LOOPBACK_INDEX)).during("enable lo")?;
        socket.send(&Request::link_up(index)).during(format!("enable {INTERFACE}"))?;
        socket
            .send(&Request::add_address(index, ip, prefix_length))
            .during(format!("assign the address {ip}/{prefix_length}"))?;
        if let Some(gateway) = self.gateway {
            socket.send(&Request::add_default_route(index, gateway)).during(format!("use the gateway {gateway}"))?;
        }
        // The host answers DNS queries, so `localhost` must be resolved without one.
        for (file, content) in [
            ("/etc/hosts", "127.0.0.1 localhost\n"),
            ("/etc/nsswitch.conf", "hosts: files dns\n"),
            ("/etc/resolv.conf", &self.resolver_configuration()),
        ] {
            fs::write(file, content).during(format!("write {file}"))?;
        }
        Ok(())
    }

    fn resolver_configuration(&self) -> String {
        let lines = self.name_servers.iter().map(|server| format!("nameserver {server}\n"));
        lines.collect()
    }
}

impl TryFrom<String> for InterfaceAddress {
    type Error = String;

    fn try_from(text: String) -> std::result::Result<Self, String> {
        let parsed = text.split_once('/').and_then(|(ip, length)| {
            Some(Self {
                ip: ip.parse().ok()?,
                prefix_length: length.parse().ok().filter(|length| (1..=32).contains(length))?,
            })
        });
        // The sidecar's port is protected only by its loopback address, which must stay off the host's network.
        let is_unicast = |ip: Ipv4Addr| !(ip.is_loopback() || ip.is_unspecified() || ip.is_multicast());
        parsed.filter(|address| is_unicast(address.ip)).ok_or_else(|| {
            format!("expected a unicast IPv4 address with its prefix length, such as 10.0.2.15/24, but found {text:?}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_file_selects_qemu_user_network() {
        let directory = tempfile::tempdir().unwrap();
        let defaults = NetworkSettings::read(&directory.path().join("network.json")).unwrap();
        let written = r#"{"address": "10.0.2.15/24", "gateway": "10.0.2.2", "name_servers": ["10.0.2.3"]}"#;
        assert_eq!(defaults, settings::json(written).unwrap());
        assert_eq!(defaults.resolver_configuration(), "nameserver 10.0.2.3\n");
    }

    #[test]
    fn invalid_network_settings_are_refused_by_name() {
        for (text, setting) in [
            (r#"{"address": "192.0.2.5"}"#, "address"),
            (r#"{"address": "192.0.2.5/33"}"#, "address"),
            (r#"{"address": "127.0.0.1/8"}"#, "address"),
            (r#"{"address": "192.0.2.5/24", "name_servers": ["192.0.2.1\noptions x"]}"#, "name_servers[0]"),
            (r#"{"address": "192.0.2.5/24", "hosts": []}"#, "hosts"),
        ] {
            let why = settings::json::<NetworkSettings>(text).unwrap_err();
            assert!(why.starts_with(&format!("{setting}: ")), "{why}");
        }
    }
}
