use std::collections::BTreeSet;

use serde::Deserialize as _;
use serde_json::json;

use super::*;
use crate::config::{
    ConfigFile, example,
    setting::{SettingError, Strict},
};

/// Returns a harmless configuration in which every section is present.
fn harmless() -> Value {
    let mut config = example("127.0.0.1:8080", &["dNSName:localhost"]);
    let resolver = json!({ "kind": "NodeByRole", "target": {} });
    let interface = &mut config["network"]["rpc_interfaces"]["primary_rpc_interface"];
    interface["endorsement"] = json!({ "authority": "Node" });
    interface["http_configuration"] = json!({});
    interface["redirections"] = json!({ "to_primary": resolver, "to_backup": resolver });
    config["network"]["node_to_node_interface"] = json!({});
    config["command"]["start"]["constitution_files"] = Value::Null;
    config["command"]["start"]["cose_signatures"] = json!({});
    config["command"]["join"] = json!({ "target_rpc_address": "node.example:8080" });
    config["command"]["recover"] = json!({ "previous_service_identity_file": "./previous/service_cert.pem" });
    config["attestation"] = json!({ "snp_endorsements_servers": [{ "type": "AMD", "url": "kds.example:443" }] });
    config["admin"] = json!({ "bind_address": "0.0.0.0:9090" });
    for section in ["jwt", "clean_rooms", "ledger_signatures", "memory"] {
        config[section] = json!({});
    }
    config["consensus"] = json!({ "election_timeout": "5s" });
    config
}

/// Sets the setting that `pattern` describes, and returns the path of the refused setting with the reason.
fn refusal(pattern: &str, value: Value) -> (String, String) {
    let mut config = harmless();
    let mut at = &mut config;
    for part in pattern.split('.') {
        at = match part {
            "*" if at.is_array() => &mut at[0],
            "*" => &mut at["primary_rpc_interface"],
            name => &mut at[name],
        };
    }
    *at = value;
    match parse(&config.to_string()) {
        Err(ConfigError::Field { field, why }) if why.contains("--untrusted-config") => {
            (field.replace("[0]", ".*").replace("primary_rpc_interface", "*"), why)
        }
        other => panic!("{pattern} was not refused: {other:?}"),
    }
}

/// Returns the pattern of every setting and section that the sections of [`harmless`] below `pointer` can contain. A section
/// reveals them when it is given a value that is not an object.
fn known_settings(setting: &Setting<'_>, pointer: &str) -> Vec<String> {
    let mut known = Vec::new();
    if let Some(members) = setting.value.as_object() {
        let mut config = harmless();
        *config.pointer_mut(pointer).unwrap() = json!(true);
        if let Err(SettingError::NotAnObject { fields }) = ConfigFile::deserialize(Strict(&config)) {
            known.extend(fields.iter().map(|field| join(&setting.pattern, field)));
        }
        known.extend(
            members.keys().flat_map(|name| known_settings(&setting.member(name), &format!("{pointer}/{name}"))),
        );
    }
    for index in 0..setting.value.as_array().map_or(0, Vec::len) {
        known.extend(known_settings(&setting.element(index), &format!("{pointer}/{index}")));
    }
    known
}

#[test]
fn harmless_settings_keep_their_meaning() {
    for command in ["Start", "Join", "Recover"] {
        let mut config = harmless();
        config["command"]["type"] = json!(command);
        let text = config.to_string();
        assert_eq!(parse(&text).unwrap(), Config::parse(&text).unwrap());
    }
}

#[test]
fn settings_that_supply_code_or_evidence_are_refused_by_name() {
    for (setting, value) in [
        ("command.start.constitution_files", json!(["constitution.js"])),
        ("attestation.insecure_evidence_file", json!("evidence.json")),
        ("attestation.snp_agent_url", json!("http://127.0.0.1:8284")),
        ("attestation.snp_security_policy_file", json!("policy")),
        ("attestation.snp_uvm_endorsements_file", json!("endorsement")),
        ("attestation.require_tee", json!(false)),
        ("attestation.tdx_collateral_url", json!("$SECRET")),
        ("attestation.snp_endorsements_servers.*.url", json!("$SECRET.example:443")),
        ("network.rpc_interfaces.*.endorsement.authority", json!("Unsecured")),
    ] {
        assert_eq!(refusal(setting, value).0, setting);
    }
}

#[test]
fn paths_cannot_leave_configuration_directory() {
    let is_path = |setting: &String| ["_file", "_path", "directory"].iter().any(|end| setting.ends_with(end));
    for setting in allowed().map(|(setting, _)| setting).filter(is_path) {
        for path in ["/proc/self/mem", "../other", "a/../../other", "$HOME/file"] {
            let (field, why) = refusal(&setting, json!(path));
            assert_eq!(field, setting);
            assert!(why.contains(path), "{why}");
        }
    }
    assert!(!is_below(".") && !is_below("./"));
}

#[test]
fn unlisted_setting_is_refused_even_if_parser_accepts_it() {
    for config in [json!({ "ledger": { "hook": "sh" } }), json!({ "ledger": { "hook": {} } })] {
        let why = check(&Setting::root(&config)).unwrap_err();
        assert!(matches!(&why, ConfigError::Field { field, .. } if field == "ledger.hook"), "{why}");
    }
}

#[test]
fn every_setting_is_either_allowed_or_refused() {
    let known = known_settings(&Setting::root(&harmless()), "");
    for section in known.iter().filter(|setting| is_section(setting)) {
        let is_read = known.iter().any(|setting| setting.starts_with(&join(section, "")));
        let is_ignored = ["ledger_signatures", "consensus", "memory"].contains(&section.as_str());
        assert!(is_read || is_ignored, "add {section} to the test's configuration");
    }
    let settings: BTreeSet<String> = known.into_iter().filter(|setting| !is_section(setting)).collect();
    let refused = REFUSED.iter().map(|(setting, _)| (*setting).to_owned());
    let decided: BTreeSet<String> = allowed().map(|(setting, _)| setting).chain(refused).collect();
    let differing: Vec<_> = settings.symmetric_difference(&decided).collect();
    assert!(differing.is_empty(), "{differing:?}");
}

#[test]
fn manual_lists_allowed_and_refused_settings() {
    let page = include_str!("../../../../../docs/reference/configuration.md");
    let (_, section) = page.split_once("\n### Untrusted configuration\n").unwrap();
    let (section, _) = section.split_once("\n### ").unwrap();
    let (allowed_part, refused_part) = section.split_once("\n#### Refused settings\n").unwrap();
    let rows = |part: &'static str| {
        let rows = part.lines().filter_map(|line| line.strip_prefix("| ")).skip(1);
        rows.map(|row| row.split(" | ").collect::<Vec<_>>())
    };
    let names = |cell: &'static str| cell.split('`').skip(1).step_by(2);
    let mut documented = Vec::new();
    for row in rows(allowed_part) {
        let section = names(row[0]).next().unwrap_or_default();
        documented.extend(names(row[1]).map(|name| (join(section, name), row[2].trim_end_matches(" |").to_owned())));
    }
    let describe = |rule| match rule {
        Rule::Any => "Any".to_owned(),
        Rule::Path => "Relative path".to_owned(),
        Rule::Literal => "No environment variable".to_owned(),
        Rule::Except(value) => format!("Any except `{value}`"),
    };
    let expected: Vec<_> = allowed().map(|(setting, rule)| (setting, describe(rule))).collect();
    assert_eq!(documented, expected);
    let refused: Vec<_> = rows(refused_part).flat_map(|row| names(row[0])).collect();
    assert_eq!(refused, REFUSED.iter().map(|(setting, _)| *setting).collect::<Vec<_>>());
}
