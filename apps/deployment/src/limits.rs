//! Azure's hard limits for confidential container groups, which a support request cannot raise (see Microsoft's
//! "Resource availability & quota limits for ACI"). Azure only rejects a template that exceeds them at deployment time,
//! which is after the vote.

use std::collections::BTreeSet;

use protocol::JsonFields as _;
use serde_json::Value;

use crate::{
    composition::{LAUNCHER_PORT, open_ports},
    specification::Specification,
    template::ContainerGroup,
};

const MAX_CONTAINERS: usize = 60;
const MAX_VOLUMES: usize = 20;
const MAX_PORTS: usize = 5;
const MAX_CPUS: f64 = 31.0;
const MAX_MEMORY_IN_GB: f64 = 180.0;

#[derive(Debug, Default)]
pub(crate) struct ResourceRequests {
    containers: usize,
    volumes: usize,
    ports: BTreeSet<u64>,
    processors: f64,
    memory: f64,
}

impl ResourceRequests {
    /// Totals the resources that a template requests. Values that are not known until deployment count as zero.
    pub(crate) fn from_group(group: &ContainerGroup<'_>) -> Self {
        let ports = group.public_ports().iter().filter_map(|port| number(port.get("port")?));
        let mut needs = Self {
            containers: group.containers.len(),
            volumes: group.properties.list("volumes").len(),
            ports: ports.map(|port| port as u64).collect(),
            ..Self::default()
        };
        for container in &group.containers {
            let requests = container.properties.get("resources").and_then(|resources| resources.get("requests"));
            needs.add(requests);
        }
        needs
    }

    /// Totals the resource requests that can be determined from a contract. `azure_containers` is the container count
    /// for an Azure Clean Room deployment, or `None` for a small clean room, where only the contract's workloads are
    /// counted.
    pub(crate) fn from_contract(specification: &Specification, azure_containers: Option<usize>) -> Self {
        let launcher = azure_containers.map(|_| LAUNCHER_PORT);
        let mut needs = Self {
            containers: azure_containers.unwrap_or(specification.applications.len()),
            ports: open_ports(specification).chain(launcher).collect(),
            ..Self::default()
        };
        for application in &specification.applications {
            needs.add(application.pointer("/runtimeSettings/resource/requests"));
        }
        needs
    }

    fn add(&mut self, requests: Option<&Value>) {
        for (name, value) in requests.and_then(Value::as_object).into_iter().flatten() {
            let value = number(value).unwrap_or_default();
            // Azure treats field names as case-insensitive.
            match name.to_ascii_lowercase().as_str() {
                "cpu" => self.processors += value,
                "memoryingb" => self.memory += value,
                _ => {}
            }
        }
    }

    /// Returns a message for each of Azure's container group limits that these resource requests exceed.
    pub(crate) fn exceeded(&self) -> Vec<String> {
        let count = |number: usize| number as f64;
        let limits = [
            (count(self.containers), count(MAX_CONTAINERS), "containers"),
            (count(self.volumes), count(MAX_VOLUMES), "volumes"),
            (count(self.ports.len()), count(MAX_PORTS), "open ports"),
            (self.processors, MAX_CPUS, "processors"),
            (self.memory, MAX_MEMORY_IN_GB, "GB of memory"),
        ];
        let rounded = |number: f64| (number * 100.0).round() / 100.0;
        let over = limits.into_iter().filter(|(needed, limit, _)| rounded(*needed) > *limit);
        over.map(|(needed, limit, what)| {
            format!(
                "the clean room needs {} {what}, but an Azure confidential container group allows at most {limit}",
                rounded(needed)
            )
        })
        .collect()
    }
}

/// Rejects a template that exceeds Azure's limits.
pub(crate) fn check(template: &Value) -> Result<(), String> {
    let exceeded =
        ContainerGroup::find(template).map(|group| ResourceRequests::from_group(&group).exceeded()).unwrap_or_default();
    if exceeded.is_empty() { Ok(()) } else { Err(exceeded.join("; ")) }
}

/// Reads a number, which templates can also write as a string.
fn number(value: &Value) -> Option<f64> {
    value.as_f64().or_else(|| value.as_str()?.trim().parse().ok())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn template(containers: usize, ports: u64, cpu: Value) -> Value {
        let container = |number: usize| {
            let resources = json!({"requests": {"cpu": cpu, "memoryInGb": "2"}});
            json!({"name": format!("c{number}"), "properties": {"image": "x", "resources": resources}})
        };
        let ports: Vec<Value> = (1..=ports).map(|port| json!({"port": port.to_string(), "protocol": "TCP"})).collect();
        json!({"resources": [{"type": "Microsoft.ContainerInstance/containerGroups", "properties": {
            "containers": (0..containers).map(container).collect::<Vec<_>>(), "ipAddress": {"ports": ports},
        }}]})
    }

    #[test]
    fn template_over_azure_limit_is_rejected_with_that_limit() {
        assert_eq!(check(&template(60, 5, json!(0.5))), Ok(()));
        assert_eq!(check(&template(1, 0, json!("[parameters('cpu')]"))), Ok(()));
        for (template, says) in [
            (template(61, 0, json!(0.1)), "61 containers, but an Azure confidential container group allows at most 60"),
            (template(1, 6, json!(1)), "6 open ports"),
            (template(2, 0, json!("15.6")), "31.2 processors"),
            (template(91, 0, json!(0.1)), "182 GB of memory"),
        ] {
            let why = check(&template).unwrap_err();
            assert!(why.contains(says), "{why}");
        }
    }
}
