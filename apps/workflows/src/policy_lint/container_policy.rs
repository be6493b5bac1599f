//! Reads Azure container (CCE) policies in their common forms. Host data is the SHA-256 digest of the policy text, not
//! of its base64 encoding or the enclosing template.

use std::{collections::BTreeSet, sync::LazyLock};

use base64::{
    Engine as _, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use regex::Regex;
use serde_json::Value;

const BYTE_ORDER_MARK: char = '\u{feff}';
/// The prefix and suffix of every policy that `az confcom` generates.
const GENERATED: (&str, &str) = ("package policy\n", "reason := {\"errors\": data.framework.errors}");
/// Number of line breaks that `az confcom` prints after a policy. They are not part of the policy.
const TRAILING_NEWLINES: usize = 3;

/// A base64 decoder that accepts input with or without padding.
const BASE64: GeneralPurpose = GeneralPurpose::new(
    &alphabet::STANDARD,
    GeneralPurposeConfig::new().with_decode_padding_mode(DecodePaddingMode::Indifferent),
);

/// Matches the policy in templates that are not plain JSON: Bicep, Terraform, Kubernetes pod specs and JSON with
/// comments.
static IN_TEMPLATE: LazyLock<Option<Regex>> = LazyLock::new(|| {
    let names = r"(?:cce_?policy|agent\.policy|lcow\.securitypolicy)";
    Regex::new(&format!(
        r#"(?i){names}["']?\s*[:=]\s*(?:["']([^"']*)["']|([A-Za-z0-9+/=]+))"#
    ))
    .ok()
});

/// A container policy found in a file.
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ContainerPolicy {
    /// The policy's hex SHA-256 digest, which appears as host data in attestation evidence.
    pub host_data: String,
    /// A description of the form in which the file contained the policy.
    pub form: &'static str,
    /// Whether the policy allows every container.
    pub is_open: bool,
    /// The SHA-256 digest of the whole file, if the file is not exactly the policy. A machine that is given the file
    /// unmodified reports this as its host data.
    pub of_file: Option<String>,
}

impl ContainerPolicy {
    /// Finds the container policy in a file, whether it is plain text, base64 or embedded in a template.
    ///
    /// # Errors
    /// Returns a message if the file contains no policy or several policies.
    pub fn find(bytes: &[u8]) -> Result<Self, String> {
        let (text, form) = decode_text(bytes)?;
        if is_policy(&text) {
            return match restore_printed_policies(&text).as_slice() {
                [] => Ok(Self::from_policy_text(text.as_bytes(), form)),
                [policy] => {
                    let of_file = std::str::from_utf8(bytes)
                        .ok()
                        .map(|text| hex::encode(crypto::sha256(text.as_bytes())));
                    Ok(Self {
                        of_file,
                        ..Self::from_policy_text(
                            policy.as_bytes(),
                            "in the form that az generated, not the form that it printed",
                        )
                    })
                }
                several => Err(multiple_policies_message(
                    several
                        .iter()
                        .map(|policy| Self::from_policy_text(policy.as_bytes(), form)),
                )),
            };
        }
        if let Some(policy) = decode_base64_policy(&text) {
            return Ok(Self::from_policy_text(&policy, "decoded from base64"));
        }
        let found = policies_in_template(&text);
        let policies: BTreeSet<Vec<u8>> = found.iter().filter_map(|value| decode_base64_policy(value)).collect();
        let policies: Vec<Self> = policies
            .iter()
            .map(|policy| Self::from_policy_text(policy, "decoded from base64 in a template"))
            .collect();
        match <[Self; 1]>::try_from(policies) {
            Ok([one]) => Ok(one),
            Err(none) if none.is_empty() => Err(missing_policy_message(&found)),
            Err(several) => Err(multiple_policies_message(several)),
        }
    }

    fn from_policy_text(policy: &[u8], form: &'static str) -> Self {
        let is_open = deployment::allows_all(&String::from_utf8_lossy(policy));
        Self {
            host_data: hex::encode(crypto::sha256(policy)),
            form,
            is_open,
            of_file: None,
        }
    }
}

/// Builds the error message for a file with several policies, listing the `--host-data` option that selects each.
fn multiple_policies_message(policies: impl IntoIterator<Item = ContainerPolicy>) -> String {
    let digests: Vec<_> = policies
        .into_iter()
        .map(|policy| format!("\n  --host-data {}", policy.host_data))
        .collect();
    format!(
        "it contains several container policies. Select one:{}",
        digests.concat()
    )
}

/// Converts the printed output of `az confcom` back into the policies that machines receive.
///
/// This removes the line breaks after each policy, converts to Unix line endings, and puts the container list back on
/// one line, which `--outraw-pretty-print` spreads over many. Returns an empty list if the text did not come from
/// `az confcom` or is already in its exact form.
#[must_use]
pub fn restore_printed_policies(text: &str) -> Vec<String> {
    let lines = text.replace("\r\n", "\n");
    let (start, end) = GENERATED;
    let whole = lines.trim_end_matches('\n');
    let policies: Vec<String> = if whole.starts_with(start) && whole.ends_with(end) {
        let parts = whole
            .split(end)
            .map(|part| part.trim_start_matches('\n'))
            .filter(|part| !part.is_empty());
        parts.map(|part| with_containers_on_one_line(part) + end).collect()
    } else if lines.len() - whole.len() >= TRAILING_NEWLINES {
        vec![whole.to_owned()]
    } else {
        Vec::new()
    };
    if policies.as_slice() == [text] {
        Vec::new()
    } else {
        policies
    }
}

/// Removes the whitespace from a policy's container list, which is a JSON array.
fn with_containers_on_one_line(policy: &str) -> String {
    const LIST: &str = "\ncontainers := ";
    let Some((before, rest)) = policy.split_once(LIST).filter(|(_, rest)| rest.starts_with("[\n")) else {
        return policy.to_owned();
    };
    let mut text = format!("{before}{LIST}");
    let mut in_string = false;
    let mut is_escaped = false;
    let mut depth = 0_usize;
    for (at, character) in rest.char_indices() {
        if in_string {
            in_string = is_escaped || character != '"';
            is_escaped = !is_escaped && character == '\\';
            text.push(character);
            continue;
        }
        match character {
            '"' => in_string = true,
            '[' | '{' => depth += 1,
            ']' | '}' => depth = depth.saturating_sub(1),
            _ => {}
        }
        if !character.is_ascii_whitespace() {
            text.push(character);
        }
        if depth == 0 {
            return text + rest.get(at + 1..).unwrap_or_default();
        }
    }
    policy.to_owned()
}

/// Explains why no policy was found in a file. `found` holds any `ccePolicy` values in it.
fn missing_policy_message(found: &[String]) -> String {
    match found.first().map(|value| value.trim()) {
        None => {
            "it does not contain a container policy as plain text (`package policy` …), as base64 or in a template's \
             ccePolicy"
                .into()
        }
        Some("") => "its ccePolicy is empty. Generate it with `az confcom acipolicygen -a TEMPLATE`".into(),
        Some(value) if value.starts_with('[') || value.contains("${") => {
            format!("its ccePolicy is the expression {value:?}. Pass the file that contains the value instead")
        }
        Some(_) => "its ccePolicy is not a base64-encoded container policy".into(),
    }
}

/// Decodes a text file and describes its form. The digest depends on every byte, so the text is altered only to undo an
/// encoding change made by an editor or shell.
fn decode_text(bytes: &[u8]) -> Result<(String, &'static str), String> {
    match std::str::from_utf8(bytes) {
        Ok(text) if !text.starts_with(BYTE_ORDER_MARK) && !text.contains('\0') => {
            let form = if text.contains('\r') {
                "unmodified, with Windows line endings"
            } else {
                "unmodified"
            };
            Ok((text.to_owned(), form))
        }
        _ => Ok((
            strict_input::text::decode(bytes.to_vec()).map_err(|why| why.to_string())?,
            "converted to plain UTF-8",
        )),
    }
}

/// Returns whether `text` is a container policy, either a Rego module or the older JSON format.
fn is_policy(text: &str) -> bool {
    let is_rego = text
        .trim_start_matches(BYTE_ORDER_MARK)
        .lines()
        .any(|line| line.trim_start().starts_with("package "));
    let is_json = || serde_json::from_str::<Value>(text).is_ok_and(|value| value.get("allow_all").is_some());
    is_rego || (text.contains("allow_all") && is_json())
}

/// Decodes a base64-encoded policy, ignoring line breaks and surrounding quotation marks.
#[must_use]
pub fn decode_base64_policy(text: &str) -> Option<Vec<u8>> {
    let digits: String = text.trim().trim_matches(['"', '\'']).split_ascii_whitespace().collect();
    let policy = BASE64.decode(digits).ok()?;
    std::str::from_utf8(&policy).is_ok_and(is_policy).then_some(policy)
}

/// Returns every container policy value in a deployment template.
fn policies_in_template(text: &str) -> Vec<String> {
    if let Ok(template) = serde_json::from_str::<Value>(text) {
        let mut found = Vec::new();
        collect_cce_policies(&template, &mut found);
        return found;
    }
    let Some(pattern) = IN_TEMPLATE.as_ref() else {
        return Vec::new();
    };
    let value = |found: regex::Captures<'_>| {
        found
            .get(1)
            .or_else(|| found.get(2))
            .map(|value| value.as_str().to_owned())
    };
    pattern.captures_iter(text).filter_map(value).collect()
}

/// Recursively collects the values of all `ccePolicy` fields. For a template parameter, the value is nested under
/// `value` or `defaultValue`.
fn collect_cce_policies(value: &Value, found: &mut Vec<String>) {
    match value {
        Value::Object(members) => {
            for (name, value) in members {
                let parameter = ["value", "defaultValue"].iter().find_map(|name| value.get(name));
                match parameter.unwrap_or(value) {
                    Value::String(text) if name.to_ascii_lowercase().ends_with("ccepolicy") => found.push(text.clone()),
                    _ => collect_cce_policies(value, found),
                }
            }
        }
        Value::Array(items) => items.iter().for_each(|item| collect_cce_policies(item, found)),
        _ => {}
    }
}

#[cfg(test)]
mod tests {
    use base64::engine::general_purpose::STANDARD;
    use serde_json::json;

    use super::*;

    const POLICY: &str =
        "package policy\n\napi_version := \"0.10.0\"\n\ncreate_container := data.framework.create_container\n";

    fn host_data(bytes: impl AsRef<[u8]>) -> Result<String, String> {
        ContainerPolicy::find(bytes.as_ref()).map(|policy| policy.host_data)
    }

    fn digest(policy: &str) -> Result<String, String> {
        Ok(hex::encode(crypto::sha256(policy.as_bytes())))
    }

    #[test]
    fn host_data_is_independent_of_policy_encoding() {
        let base64 = STANDARD.encode(POLICY);
        let lines: Vec<&str> = base64
            .as_bytes()
            .chunks(76)
            .map(|line| std::str::from_utf8(line).unwrap())
            .collect();
        let template = |value: Value| json!({"resources": [{"properties": {"confidentialComputeProperties": value}}]});
        let utf16 = |text: &str| {
            [
                vec![0xff, 0xfe],
                text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            ]
            .concat()
        };
        for (form, bytes) in [
            ("text", POLICY.as_bytes().to_vec()),
            ("text with a byte order mark", format!("\u{feff}{POLICY}").into()),
            ("text in UTF-16", utf16(POLICY)),
            ("text from a shell of Windows", utf16(&POLICY.replace('\n', "\r\n"))),
            ("base64", base64.clone().into()),
            ("base64 with line breaks", (lines.join("\r\n") + "\r\n").into()),
            ("base64 without padding", base64.trim_end_matches('=').into()),
            ("base64 in quotation marks", format!("\"{base64}\"\n").into()),
            ("base64 in UTF-16", utf16(&base64)),
            (
                "template",
                template(json!({"ccePolicy": base64, "isolationType": "SevSnp"}))
                    .to_string()
                    .into(),
            ),
            (
                "template with a byte order mark",
                format!("\u{feff}{}", template(json!({"ccePolicy": base64}))).into(),
            ),
            (
                "template with comments",
                format!("// ours\n{}", template(json!({"ccePolicy": base64}))).into(),
            ),
            (
                "parameters",
                json!({"parameters": {"ccePolicy": {"value": base64}}})
                    .to_string()
                    .into(),
            ),
            (
                "twice the same",
                json!([{"ccePolicy": base64}, {"ccePolicy": base64}]).to_string().into(),
            ),
            (
                "Bicep",
                format!("  confidentialComputeProperties: {{\n    ccePolicy: '{base64}'\n  }}").into(),
            ),
            (
                "pod",
                format!("annotations:\n  microsoft.containerinstance.virtualnode.ccepolicy: {base64}\n").into(),
            ),
        ] {
            assert_eq!(host_data(bytes), digest(POLICY), "{form}");
        }
    }

    /// Builds a policy in the form that `az confcom` generates, with the given container list.
    fn generated(containers: &str) -> String {
        let (start, end) = GENERATED;
        format!(
            "{start}\napi_version := \"0.10.0\"\n\ncontainers := {containers}\n\nallow_dump_stacks := false\n\n{end}"
        )
    }

    #[test]
    fn printed_policy_is_restored_to_deployed_form() {
        let machine = generated(r#"[{"command":["/app","a \" b: [c, d]\\"],"env":[]},{"layers":["ab"]}]"#);
        let pretty = generated(
            "[\n  {\n    \"command\": [\n      \"/app\",\n      \"a \\\" b: [c, d]\\\\\"\n    ],\n    \"env\": []\n  },\n  {\n    \"layers\": [\n      \"ab\"\n    ]\n  }\n]",
        );
        let windows = |text: &str| text.replace('\n', "\r\n");
        let utf16 = |text: &str| {
            [
                vec![0xff, 0xfe],
                text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
            ]
            .concat()
        };
        for (form, bytes) in [
            ("unmodified", machine.clone().into_bytes()),
            ("--outraw", format!("{machine}\n\n\n").into()),
            ("without empty lines", format!("{machine}\n").into()),
            ("--outraw on Windows", windows(&format!("{machine}\n\n\n")).into()),
            ("--outraw in PowerShell", utf16(&windows(&format!("{machine}\n\n\n")))),
            (
                "with a byte order mark",
                format!("\u{feff}{}", windows(&format!("{machine}\n\n\n"))).into(),
            ),
            ("--outraw-pretty-print", format!("{pretty}\n\n\n").into()),
            (
                "--outraw-pretty-print in PowerShell",
                utf16(&windows(&format!("{pretty}\n\n\n"))),
            ),
        ] {
            assert_eq!(host_data(&bytes), digest(&machine), "{form}");
            let of_file = ContainerPolicy::find(&bytes).unwrap().of_file;
            assert_eq!(
                of_file.is_some(),
                bytes != machine.as_bytes() && !bytes.starts_with(&[0xff]),
                "{form}"
            );
        }
        let two = format!("{machine}\n\n\n{}\n\n\n", generated("[]"));
        let error = host_data(&two).unwrap_err();
        assert!(
            error.contains(&digest(&machine).unwrap()) && error.contains(&digest(&generated("[]")).unwrap()),
            "{error}"
        );
        assert_eq!(host_data(format!("{POLICY}\n\n\n")), digest(POLICY.trim_end()));
        assert_eq!(
            host_data(format!("\n{pretty}\n")),
            digest(&format!("\n{pretty}\n")),
            "as az confcom radius inserts it"
        );
    }

    #[test]
    #[ignore = "needs ../shared/testdata/deployment/aci-minimal"]
    fn published_azure_sample_is_parsed() {
        let printed = std::fs::read("../../../shared/testdata/deployment/aci-minimal/policy.rego").unwrap();
        let machine = String::from_utf8(printed.clone()).unwrap();
        assert_eq!(host_data(&printed), digest(machine.trim_end()));
    }

    #[test]
    fn base64_is_decoded_exactly() {
        let windows = format!("\u{feff}{}", POLICY.replace('\n', "\r\n"));
        assert_eq!(
            host_data(STANDARD.encode(&windows)),
            digest(&windows),
            "what a machine gets"
        );
        let old = r#"{"allow_all":true,"containers":{"length":0,"elements":null}}"#;
        assert_eq!(host_data(old), digest(old));
        assert_eq!(host_data(STANDARD.encode(old)), digest(old));
    }

    #[test]
    fn allow_all_policy_is_recognised() {
        let is_open = |policy: &str| ContainerPolicy::find(policy.as_bytes()).unwrap().is_open;
        assert!(is_open(
            "package policy\n\ncreate_container := {\"allowed\": true, \"env_list\": null}\n"
        ));
        assert!(is_open(
            "# for tests\npackage policy\r\n\r\ndefault create_container := {`allowed`: true}\r\n"
        ));
        assert!(is_open(&STANDARD.encode("{\"allow_all\": true}")));
        assert!(!is_open(POLICY));
    }

    #[test]
    fn missing_policy_error_explains_cause() {
        let other = STANDARD.encode("package other\n");
        for (text, says) in [
            (String::new(), "does not contain a container policy"),
            ("hello".into(), "does not contain a container policy"),
            (STANDARD.encode("hello, world"), "does not contain a container policy"),
            (
                STANDARD.encode(STANDARD.encode(POLICY)),
                "does not contain a container policy",
            ),
            (
                json!({"x-ms-sevsnpvm-hostdata": ["ab"]}).to_string(),
                "does not contain a container policy",
            ),
            (json!({"ccePolicy": ""}).to_string(), "az confcom acipolicygen"),
            (
                json!({"ccePolicy": "[parameters('policy')]"}).to_string(),
                "parameters('policy')",
            ),
            (json!({"ccePolicy": "aGVsbG8="}).to_string(), "not a base64-encoded"),
            (
                json!([{"ccePolicy": STANDARD.encode(POLICY)}, {"ccePolicy": other}]).to_string(),
                "\n  --host-data ",
            ),
        ] {
            let error = host_data(&text).unwrap_err();
            assert!(error.contains(says), "{text}: {error}");
        }
        assert!(host_data([0xc3, 0x28]).unwrap_err().contains("not valid UTF-8"));
    }
}
