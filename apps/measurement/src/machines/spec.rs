//! Derives the properties of a Kubernetes pod's virtual machine from the pod spec.

use saphyr_parser::{Event, Parser};
use serde_json::{Map, Value};

use crate::machines::{Error, Result};

/// Runtime class of the Kata Containers Go runtime on SEV-SNP.
const GO_RUNTIME_CLASS: &str = "kata-qemu-snp";
/// Suffix of the runtime classes that use the Kata Containers Rust runtime.
const RUST_RUNTIME_SUFFIX: &str = "-runtime-rs";
/// Annotation that sets the number of vCPUs a guest receives in addition to its pod's CPU limits.
const DEFAULT_VCPUS_ANNOTATION: &str = "io.katacontainers.config.hypervisor.default_vcpus";
const MAX_DEPTH: usize = 64;

const MILLICORES_PER_CPU: u64 = 1000;
/// CPU overhead that Kata's Rust runtime adds to the limits of a confidential guest (`overhead_vcpus`), in millicores.
const OVERHEAD_MILLICORES: u64 = 400;

/// A pod's spec together with its annotations.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PodSpec {
    annotations: Map<String, Value>,
    spec: Map<String, Value>,
}

impl PodSpec {
    /// Parses all pod specs in a YAML or JSON manifest, including those in pod templates.
    ///
    /// # Errors
    /// Returns [`Error::Pod`] if the manifest is not valid YAML.
    pub fn read_all(manifest: &str) -> Result<Vec<Self>> {
        let mut reader = YamlReader(Parser::new_from_str(manifest));
        let mut found = Vec::new();
        while let Some(event) = reader.next()? {
            if matches!(event, Event::MappingStart(..) | Event::SequenceStart(..)) {
                collect_pod_specs(&reader.node(&event, 0)?, &mut found);
            }
        }
        Ok(found)
    }

    /// Returns the number of vCPUs in the pod's confidential guest, assuming the settings that Kata Containers ships
    /// with.
    ///
    /// # Errors
    /// Returns [`Error::Pod`] if the number cannot be determined from the spec.
    pub fn vcpu_count(&self) -> Result<u32> {
        let class = self.spec.get("runtimeClassName").and_then(Value::as_str);
        let class = class.ok_or_else(|| Error::Pod("the pod has no runtimeClassName".into()))?;
        let default = match self.annotations.get(DEFAULT_VCPUS_ANNOTATION) {
            Some(value) => parse_millicores(value)?,
            None => MILLICORES_PER_CPU,
        };
        let limits = self.limit("cpu", parse_millicores)?;
        let all = match class {
            GO_RUNTIME_CLASS => default + limits,
            _ if !class.ends_with(RUST_RUNTIME_SUFFIX) => {
                return Err(Error::Pod(format!(
                    "the number of processors added by the runtime class {class} is unknown"
                )));
            }
            // If the pod sets no limits at all, the Rust runtime uses the default vCPU count. Only the presence of a
            // memory limit matters here, not its value.
            _ if limits == 0 && self.limit("memory", |_| Ok(1))? == 0 => default,
            _ => OVERHEAD_MILLICORES + limits,
        };
        u32::try_from(all.div_ceil(MILLICORES_PER_CPU).max(1))
            .map_err(|_| Error::Pod("the pod's resource limits are too high".into()))
    }

    /// Returns whether any container runs `cgs sidecar`, which needs attestation evidence from the guest.
    pub fn has_sidecar(&self) -> bool {
        let mut containers = self.containers("initContainers").chain(self.containers("containers"));
        containers.any(|container| {
            let lists = ["command", "args"].map(|name| container.get(name).and_then(Value::as_array));
            let texts = lists.into_iter().flatten().flatten().filter_map(Value::as_str);
            // Split the arguments into words, because a shell receives its whole command as one string.
            let mut words = texts.flat_map(str::split_ascii_whitespace);
            words.any(|word| word == "sidecar")
        })
    }

    /// Returns the pod-wide limit for a resource, as the kubelet reports it to the runtime (Kubernetes' `PodLimits`,
    /// without the runtime class overhead).
    ///
    /// This is the pod-level limit if one is set. Otherwise it is the sum of the container limits, or the peak needed
    /// by an init container if that is higher.
    fn limit(&self, resource: &str, read: impl Fn(&Value) -> Result<u64>) -> Result<u64> {
        let of = |owner: &Map<String, Value>| match owner
            .get("resources")
            .and_then(|all| all.get("limits")?.get(resource))
        {
            Some(limit) => read(limit).map(Some),
            None => Ok(None),
        };
        if let Some(limit) = of(&self.spec)? {
            return Ok(limit);
        }
        let mut sum = 0;
        for container in self.containers("containers") {
            sum += of(container)?.unwrap_or_default();
        }
        let mut sidecars = 0;
        let mut most_before = 0;
        for container in self.containers("initContainers") {
            let own = of(container)?.unwrap_or_default();
            let is_sidecar = container.get("restartPolicy").and_then(Value::as_str) == Some("Always");
            most_before = most_before.max(sidecars + own);
            if is_sidecar {
                sidecars += own;
            }
        }
        Ok(most_before.max(sum + sidecars))
    }

    fn containers(&self, name: &str) -> impl Iterator<Item = &Map<String, Value>> {
        let list = self.spec.get(name).and_then(Value::as_array);
        list.into_iter().flatten().filter_map(Value::as_object)
    }
}

/// Recursively collects the specs of pods and pod templates.
fn collect_pod_specs(value: &Value, found: &mut Vec<PodSpec>) {
    let children: Vec<&Value> = match value {
        Value::Object(members) => members.values().collect(),
        Value::Array(items) => items.iter().collect(),
        _ => return,
    };
    let spec = value.get("spec").and_then(Value::as_object);
    if let Some(spec) = spec.filter(|spec| spec.contains_key("containers")) {
        let annotations = value.get("metadata").and_then(|metadata| metadata.get("annotations"));
        found.push(PodSpec {
            annotations: annotations.and_then(Value::as_object).cloned().unwrap_or_default(),
            spec: spec.clone(),
        });
        return;
    }
    for child in children {
        collect_pod_specs(child, found);
    }
}

/// Parses a CPU quantity such as `2`, `1.5` or `200m` into millicores. Fractions of a millicore are rounded up, as in
/// Kubernetes.
fn parse_millicores(value: &Value) -> Result<u64> {
    let text = value.as_str().unwrap_or_default();
    let odd = || Error::Pod(format!("{text:?} is not a valid processor count"));
    if let Some(digits) = text.strip_suffix('m') {
        return digits.parse().map_err(|_| odd());
    }
    let (whole, part) = text.split_once('.').unwrap_or((text, ""));
    let is_number = |digits: &str| digits.bytes().all(|digit| digit.is_ascii_digit());
    if whole.is_empty() && part.is_empty() || !is_number(whole) || !is_number(part) {
        return Err(odd());
    }
    let whole: u64 = if whole.is_empty() { 0 } else { whole.parse().map_err(|_| odd())? };
    let kept: String = part.chars().chain("000".chars()).take(3).collect();
    let rest = part.get(3..).unwrap_or_default();
    let more = u64::from(rest.bytes().any(|digit| digit != b'0'));
    let part = kept.parse::<u64>().map_err(|_| odd())? + more;
    whole.checked_mul(MILLICORES_PER_CPU).and_then(|whole| whole.checked_add(part)).ok_or_else(odd)
}

/// A YAML reader that keeps every scalar as a string, because `"1"` and `1` are the same Kubernetes quantity.
struct YamlReader<'a>(Parser<'a, saphyr_parser::StrInput<'a>>);

impl<'a> YamlReader<'a> {
    fn next(&mut self) -> Result<Option<Event<'a>>> {
        let event = self.0.next_event().transpose();
        let event = event.map_err(|why| Error::Pod(format!("invalid YAML: {why}")))?;
        Ok(event.map(|(event, _)| event))
    }

    fn node(&mut self, event: &Event<'a>, depth: usize) -> Result<Value> {
        if depth > MAX_DEPTH {
            return Err(Error::Pod("the document is nested too deeply".into()));
        }
        match event {
            Event::Scalar(text, ..) => Ok(text.as_ref().into()),
            Event::SequenceStart(..) => {
                let mut items = Vec::new();
                while let Some(event) = self.next()?.filter(|event| !matches!(event, Event::SequenceEnd)) {
                    items.push(self.node(&event, depth + 1)?);
                }
                Ok(items.into())
            }
            Event::MappingStart(..) => {
                let mut members = Map::new();
                while let Some(event) = self.next()?.filter(|event| !matches!(event, Event::MappingEnd)) {
                    let name = self.node(&event, depth + 1)?;
                    let Some(event) = self.next()? else { break };
                    let value = self.node(&event, depth + 1)?;
                    members.insert(name.as_str().unwrap_or_default().to_owned(), value);
                }
                Ok(members.into())
            }
            // YAML aliases are read as null, since pod specs do not need them.
            _ => Ok(Value::Null),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn processors(class: &str, rest: &str) -> String {
        let text = format!("kind: Pod\nspec:\n  runtimeClassName: {class}\n{rest}");
        match PodSpec::read_all(&text).unwrap().as_slice() {
            [pod] => pod.vcpu_count().map_or_else(|why| why.to_string(), |count| count.to_string()),
            other => panic!("{other:?}"),
        }
    }

    fn container(limit: &str) -> String {
        format!("    - resources: {{limits: {{cpu: {limit}}}}}\n")
    }

    /// The expected values are derived from `SandboxConfig` and `InitialSizeManager` in Kata 4.1.0.
    #[test]
    fn vcpu_count_follows_limits_as_in_kata() {
        for (limits, go, rust) in [
            (&["\"1\""][..], "2", "2"),
            (&["1", "200m"], "3", "2"),
            (&["600m"], "2", "1"),
            (&["0.6", "0.0001"], "2", "2"),
            (&["2.5"], "4", "3"),
            (&["4", "4"], "9", "9"),
        ] {
            let containers: String = limits.iter().map(|limit| container(limit)).collect();
            let spec = format!("  containers:\n{containers}");
            assert_eq!(processors("kata-qemu-snp", &spec), go, "{limits:?}");
            assert_eq!(processors("kata-qemu-snp-runtime-rs", &spec), rust, "{limits:?}");
        }
        let without = "  containers:\n    - name: x\n";
        assert_eq!(processors("kata-qemu-snp", without), "1");
        assert_eq!(processors("kata-qemu-snp-runtime-rs", without), "1");
        assert!(processors("other", without).contains("other"));
        assert!(processors("kata-qemu-snp", &format!("  containers:\n{}", container("many"))).contains("many"));
    }

    #[test]
    fn init_containers_count_as_in_kubernetes() {
        let sidecar = container("200m").replace("- ", "- restartPolicy: Always\n      ");
        let spec = |before: &str, limit: &str| {
            format!("  initContainers:\n{before}{}  containers:\n{}", container(limit), container("1"))
        };
        assert_eq!(processors("kata-qemu-snp", &spec(&sidecar, "100m")), "3", "1 + 1 + 0.2");
        assert_eq!(processors("kata-qemu-snp", &spec(&sidecar, "3")), "5", "1 + 3 + 0.2");
        let whole = format!("  resources: {{limits: {{cpu: 2}}}}\n{}", spec(&sidecar, "3"));
        assert_eq!(processors("kata-qemu-snp", &whole), "3", "the limit of the pod comes first");
    }

    #[test]
    fn pod_template_provides_annotations_and_containers() {
        let text = r#"{"kind": "List", "items": [{"kind": "Job", "spec": {"template": {
            "metadata": {"annotations": {"io.katacontainers.config.hypervisor.default_vcpus": "2"}},
            "spec": {"runtimeClassName": "kata-qemu-snp", "containers": [{"command": ["cgs", "sidecar"]}]}}}}]}"#;
        let pods = PodSpec::read_all(text).unwrap();
        assert_eq!((pods.len(), pods[0].vcpu_count().unwrap()), (1, 2));
        assert!(pods[0].has_sidecar());
        let pods = PodSpec::read_all(&text.replace("sidecar", "run")).unwrap();
        assert!(!pods[0].has_sidecar());
    }
}
