use std::io::Read;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use crypto::{Curve, Digest, sha256};
use flate2::read::GzDecoder;
use saphyr_parser::{Event, Parser};

use crate::machines::{Error, Result};

/// Kata Containers pod annotation that holds the policy inside a compressed, base64-encoded TOML document.
const KATA_INIT_DATA_ANNOTATION: &str = "io.katacontainers.config.hypervisor.cc_init_data";
/// Kata Containers pod annotation that adds parameters to the guest's kernel command line, which is measured.
const KERNEL_PARAMETERS: &str = "io.katacontainers.config.hypervisor.kernel_params";
/// Azure virtual node pod annotation that holds a base64-encoded container policy.
const VIRTUAL_NODE_ANNOTATION: &str = "microsoft.containerinstance.virtualnode.ccepolicy";
/// Maximum size of a decompressed policy, in bytes. Kubernetes limits annotations to 256 KiB.
const MAX_BYTES: u64 = 16 << 20;

/// The properties of a Kubernetes pod that its confidential VM attests to.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Pod {
    pub platform: Platform,
    /// The host data claim that the pod's evidence will contain.
    pub host_data: Digest,
    /// The document whose digest is the host data. It contains the policy.
    pub text: String,
    /// Parameters that the pod adds to its guest's kernel command line.
    pub kernel_parameters: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub enum Platform {
    /// Kata Containers on SEV-SNP hosts.
    Kata,
    /// Azure virtual nodes, which run pods as confidential container groups.
    VirtualNode,
}

impl Pod {
    /// Parses the YAML or JSON manifest of a pod, or of a resource with a pod template.
    ///
    /// # Errors
    /// Returns [`Error::Pod`] if the manifest has no policy annotation, or has several that differ.
    pub fn read(manifest: &str) -> Result<Self> {
        let (mut parameters, mut policies): (Vec<_>, Vec<_>) =
            annotations(manifest)?.into_iter().partition(|(name, _)| *name == KERNEL_PARAMETERS);
        parameters.dedup();
        policies.dedup();
        let pod = match policies.as_slice() {
            [(KATA_INIT_DATA_ANNOTATION, value)] => parse_kata_annotation(value)?,
            [(_, value)] => parse_virtual_node_annotation(value)?,
            [] => {
                return Err(Error::Pod(format!(
                    "the pod has neither a {KATA_INIT_DATA_ANNOTATION} nor a {VIRTUAL_NODE_ANNOTATION} annotation"
                )));
            }
            _ => {
                return Err(Error::Pod("the pods have different policies. Process each pod separately".into()));
            }
        };
        let kernel_parameters = match parameters.as_slice() {
            [] => Vec::new(),
            [(_, value)] => value.split_ascii_whitespace().map(str::to_owned).collect(),
            _ => {
                return Err(Error::Pod(format!(
                    "the pods have different values for {KERNEL_PARAMETERS}. Process each pod separately"
                )));
            }
        };
        Ok(Self { kernel_parameters, ..pod })
    }

    /// Returns the policy that controls which programs can run, or `None` if the guest uses only the policy built into
    /// its image.
    pub fn policy(&self) -> Option<&str> {
        match self.platform {
            Platform::VirtualNode => Some(&self.text),
            Platform::Kata => self.text.match_indices("policy.rego").find_map(|(at, name)| {
                let rest = self.text.get(at + name.len()..)?.trim_start_matches(['"', '\'']).trim_start();
                let value = rest.strip_prefix('=')?.trim_start();
                let quote = ["'''", "\"\"\"", "'", "\""].into_iter().find(|quote| value.starts_with(quote))?;
                value.strip_prefix(quote)?.split_once(quote).map(|(policy, _)| policy)
            }),
        }
    }
}

/// Returns the names and values of the policy and kernel parameter annotations in a manifest.
fn annotations(manifest: &str) -> Result<Vec<(&'static str, String)>> {
    const KNOWN: [&str; 3] = [KATA_INIT_DATA_ANNOTATION, VIRTUAL_NODE_ANNOTATION, KERNEL_PARAMETERS];
    let mut found = Vec::new();
    let mut wanted = None;
    let mut parser = Parser::new_from_str(manifest);
    while let Some(event) = parser.next_event() {
        let (event, _) = event.map_err(|why| Error::Pod(format!("invalid YAML: {why}")))?;
        let Event::Scalar(text, ..) = event else {
            wanted = None;
            continue;
        };
        wanted = if let Some(name) = wanted {
            found.push((name, text.into_owned()));
            None
        } else {
            KNOWN.into_iter().find(|name| *name == text)
        };
    }
    Ok(found)
}

fn decode(name: &str, value: &str) -> Result<Vec<u8>> {
    let digits: String = value.split_ascii_whitespace().collect();
    STANDARD.decode(digits).map_err(|why| Error::Pod(format!("the annotation {name} is not valid base64: {why}")))
}

fn parse_virtual_node_annotation(value: &str) -> Result<Pod> {
    let policy = decode(VIRTUAL_NODE_ANNOTATION, value)?;
    let host_data = sha256(&policy);
    let text = String::from_utf8(policy)
        .map_err(|_| Error::Pod(format!("the annotation {VIRTUAL_NODE_ANNOTATION} is not valid UTF-8")))?;
    Ok(Pod { platform: Platform::VirtualNode, host_data, text, kernel_parameters: Vec::new() })
}

fn parse_kata_annotation(value: &str) -> Result<Pod> {
    let odd = |why: &str| Error::Pod(format!("the annotation {KATA_INIT_DATA_ANNOTATION} {why}"));
    let packed = decode(KATA_INIT_DATA_ANNOTATION, value)?;
    let mut text = String::new();
    let read = GzDecoder::new(&*packed).take(MAX_BYTES + 1).read_to_string(&mut text);
    read.map_err(|why| odd(&format!("could not be decompressed as text: {why}")))?;
    if text.len() as u64 > MAX_BYTES {
        return Err(odd("is larger than 16 MiB"));
    }
    if top_level_string(&text, "version").as_deref() != Some("0.1.0") {
        return Err(odd("does not start with version = \"0.1.0\" and an algorithm"));
    }
    let digest = match top_level_string(&text, "algorithm").as_deref() {
        Some("sha256") => sha256(text.as_bytes()).to_vec(),
        Some("sha384") => Curve::P384.hash(text.as_bytes()),
        Some("sha512") => Curve::P521.hash(text.as_bytes()),
        Some(other) => {
            return Err(odd(&format!("uses the unsupported algorithm {other:?}. Use sha256, sha384 or sha512")));
        }
        None => return Err(odd("does not specify an algorithm")),
    };
    // The host data field holds 32 bytes, so Kata truncates longer digests.
    let host_data = digest.first_chunk().copied().ok_or_else(|| odd("has no digest"))?;
    Ok(Pod { platform: Platform::Kata, host_data, text, kernel_parameters: Vec::new() })
}

/// Returns the value of a top-level string key in a TOML document, that is, a key before the first table header.
fn top_level_string(toml: &str, name: &str) -> Option<String> {
    let lines = toml.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with('#'));
    let mut pairs = lines.take_while(|line| !line.starts_with('[')).map_while(|line| line.split_once('='));
    let (_, value) = pairs.find(|(key, _)| key.trim().trim_matches('"') == name)?;
    let value = value.trim();
    let quote = value.chars().next().filter(|quote| matches!(quote, '"' | '\''))?;
    let (text, _) = value.strip_prefix(quote)?.split_once(quote)?;
    Some(text.to_owned())
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use flate2::{Compression, write::GzEncoder};

    use super::*;

    const TOML: &str =
        "version = \"0.1.0\"\nalgorithm = 'sha256'\n\n[data]\n\"policy.rego\" = '''\npackage agent_policy\n'''\n";

    fn annotation(toml: &str) -> String {
        let mut packed = GzEncoder::new(Vec::new(), Compression::default());
        packed.write_all(toml.as_bytes()).unwrap();
        STANDARD.encode(packed.finish().unwrap())
    }

    fn manifest(name: &str, value: &str) -> String {
        format!("kind: Pod\nmetadata:\n  name: x\n  annotations:\n    {name}: {value}\nspec: {{}}\n")
    }

    #[test]
    fn kata_host_data_is_digest_of_init_data() {
        let value = annotation(TOML);
        let (start, end) = value.split_at(40);
        let folded = manifest(KATA_INIT_DATA_ANNOTATION, &format!(">-\n      {start}\n      {end}"));
        let json = format!("{{\"metadata\": {{\"annotations\": {{\"{KATA_INIT_DATA_ANNOTATION}\": \"{value}\"}}}}}}");
        let twice = format!(
            "{}---\n{}",
            manifest(KATA_INIT_DATA_ANNOTATION, &value),
            manifest(KATA_INIT_DATA_ANNOTATION, &value)
        );
        for text in [manifest(KATA_INIT_DATA_ANNOTATION, &value), folded, json, twice] {
            let pod = Pod::read(&text).unwrap();
            assert_eq!((pod.platform, pod.host_data, &*pod.text), (Platform::Kata, sha256(TOML.as_bytes()), TOML));
            assert_eq!(pod.policy().map(str::trim), Some("package agent_policy"));
        }
    }

    #[test]
    fn kernel_parameters_are_read_alongside_policy() {
        let value = annotation("version = \"0.1.0\"\nalgorithm = \"sha256\"\n");
        let parameters = format!("{KERNEL_PARAMETERS}: agent.guest_components_rest_api=all  quiet");
        let text = manifest(KATA_INIT_DATA_ANNOTATION, &format!("{value}\n    {parameters}"));
        let pod = Pod::read(&format!("{text}---\n{text}")).unwrap();
        assert_eq!(pod.kernel_parameters, ["agent.guest_components_rest_api=all", "quiet"]);
        assert_eq!(pod.policy(), None, "the guest has that of its image");
        let other = text.replace("quiet", "debug");
        assert!(Pod::read(&format!("{text}---\n{other}")).unwrap_err().to_string().contains("kernel_params"));
    }

    #[test]
    fn virtual_node_host_data_is_digest_of_policy() {
        let pod = Pod::read(&manifest(VIRTUAL_NODE_ANNOTATION, &STANDARD.encode("package policy"))).unwrap();
        assert_eq!((pod.platform, pod.host_data), (Platform::VirtualNode, sha256(b"package policy")));
    }

    #[test]
    fn longer_digests_are_truncated_to_host_data() {
        for (algorithm, curve) in [("sha384", Curve::P384), ("sha512", Curve::P521)] {
            let text = TOML.replace("sha256", algorithm);
            let pod = Pod::read(&manifest(KATA_INIT_DATA_ANNOTATION, &annotation(&text))).unwrap();
            assert_eq!(pod.host_data.as_slice(), &curve.hash(text.as_bytes())[..32], "{algorithm}");
        }
    }

    #[test]
    fn invalid_pods_are_rejected_with_reason() {
        let kata = |toml: &str| manifest(KATA_INIT_DATA_ANNOTATION, &annotation(toml));
        for (text, part) in [
            (manifest("other", "x"), "the pod has neither"),
            (manifest(KATA_INIT_DATA_ANNOTATION, "'*'"), "not valid base64"),
            (manifest(KATA_INIT_DATA_ANNOTATION, "eHh4eA=="), "could not be decompressed as text"),
            (kata(&TOML.replace("sha256", "md5")), "\"md5\""),
            (kata(&TOML.replace("0.1.0", "9")), "version"),
            (kata("[data]\nversion = \"0.1.0\"\n"), "version"),
            (kata(&TOML.replace("algorithm = 'sha256'\n", "")), "does not specify an algorithm"),
            (kata(&" ".repeat(17 << 20)), "larger than 16 MiB"),
            (format!("{}---\n{}", kata(TOML), kata(&format!("{TOML}#"))), "have different policies"),
            ("a: [".to_owned(), "invalid YAML"),
        ] {
            let error = Pod::read(&text).unwrap_err().to_string();
            assert!(error.contains(part), "{error:?}, not {part:?}");
        }
    }
}
