use serde_json::{Value, json};

use super::*;

fn base() -> Value {
    example("127.0.0.1:8080", &["iPAddress:127.0.0.1", "dNSName:localhost"])
}

/// Parses the example configuration after setting `value` at a path such as `/network/x`.
fn parse_with(path: &str, value: Value) -> Result<Config, ConfigError> {
    let mut config = base();
    let (parent, name) = path.rsplit_once('/').unwrap();
    let mut at = &mut config;
    for part in parent.split('/').skip(1) {
        at = at.as_object_mut().unwrap().entry(part).or_insert_with(|| json!({}));
    }
    at.as_object_mut().unwrap().insert(name.to_owned(), value);
    Config::parse(&config.to_string())
}

fn error_with(path: &str, value: Value) -> String {
    parse_with(path, value).unwrap_err().to_string()
}

#[test]
fn d38_example_config_has_long_lived_certificates() {
    let config = Config::parse(&base().to_string()).unwrap();
    assert_eq!(config.node_certificate.initial_validity_days, 90);
    let CommandKind::Start(start) = &config.command.kind else { panic!("the example starts a service") };
    assert_eq!(start.initial_service_certificate_validity_days, 365);
    assert_eq!(start.members.len(), 1);
    assert_eq!(config.warnings, Vec::<String>::new());
}

#[test]
fn defaults_match_ccf() {
    let config = Config::parse(&base().to_string()).unwrap();
    let interface = &config.network.rpc_interfaces[0];
    assert_eq!(interface.http, HttpLimits::default());
    assert_eq!((interface.max_open_sessions_soft, interface.max_open_sessions_hard), (1000, 1010));
    assert_eq!((interface.authority, interface.protocol), (Authority::Service, AppProtocol::Http1));
    assert_eq!(config.ledger.chunk_size.bytes, 5 << 20);
    assert_eq!(config.idle_connection_timeout, Duration::from_secs(60));
    assert_eq!(config.node_certificate.curve, Curve::P384);
}

#[test]
fn d35_state_directory_defaults_to_sibling_of_ledger() {
    let mut config = base();
    config.as_object_mut().unwrap().remove("node_state");
    config["ledger"]["directory"] = json!("/data/l");
    assert_eq!(Config::parse(&config.to_string()).unwrap().state_directory, PathBuf::from("/data/l.state"));
    assert_eq!(parse_with("/node_state/directory", json!("s")).unwrap().state_directory, PathBuf::from("s"));
}

#[test]
fn d35_state_directory_inside_ledger_directory_is_rejected() {
    for directory in ["ledger", "./ledger/", "ledger/state"] {
        assert_eq!(
            error_with("/node_state/directory", json!(directory)),
            "node_state.directory is inside ledger.directory, which must contain only chunk files. Choose a \
             different location"
        );
    }
}

#[test]
fn d185_file_store_is_optional_and_outside_the_ledger_and_the_state() {
    assert_eq!(Config::parse(&base().to_string()).unwrap().file_store, None);
    let store = parse_with("/file_store/contract_quota", json!("1GB")).unwrap().file_store.unwrap();
    assert_eq!((store.contract_quota.bytes, store.disk_reserve.bytes), (1 << 30, 2 << 30));
    for (directory, setting) in [("ledger/files", "ledger"), ("ledger.state", "node_state")] {
        let error = error_with("/file_store/directory", json!(directory));
        assert!(error.starts_with(&format!("file_store.directory is inside {setting}.directory")), "{error}");
    }
}

#[test]
fn d31_resume_mode_is_read_from_start_section() {
    let config = parse_with("/command/start/resume", json!("witnessed")).unwrap();
    let CommandKind::Start(start) = &config.command.kind else { panic!("not a start") };
    assert_eq!(start.resume, Some(governance::genesis::ResumeMode::Witnessed));
    assert_eq!(
        error_with("/command/start/resume", json!("never")),
        "command.start.resume is \"never\", must be one of: auto, witnessed, recovery"
    );
}

#[test]
fn admin_listener_is_optional() {
    assert_eq!(Config::parse(&base().to_string()).unwrap().admin_address, None);
    let config = parse_with("/admin/bind_address", json!("127.0.0.1:9100")).unwrap();
    assert_eq!(config.admin_address.as_deref(), Some("127.0.0.1:9100"));
    assert_eq!(
        error_with("/admin/bind_address", json!("9100")),
        "admin.bind_address is \"9100\", but must have the form host:port"
    );
    assert_eq!(error_with("/admin", json!({})), "admin.bind_address is missing");
    assert!(error_with("/admin/port", json!(1)).starts_with("admin.bind_address is missing"));
    let both = json!({"bind_address": "localhost:0", "port": 1});
    assert!(error_with("/admin", both).starts_with("admin.port is not a known setting"));
}

#[test]
fn unknown_settings_are_reported_with_full_path() {
    assert!(error_with("/colour", json!(1)).starts_with("colour is not a known setting"));
    let interface = "/network/rpc_interfaces/primary_rpc_interface";
    assert!(
        error_with(&format!("{interface}/http_configuration/max_body"), json!("1MB"))
            .starts_with("network.rpc_interfaces.primary_rpc_interface.http_configuration.max_body is not a known")
    );
    assert!(error_with("/command/start/member", json!([])).starts_with("command.start.member is not"));
    let member = json!([{"certificate_file": "a.pem", "certficate": "b.pem"}]);
    assert!(error_with("/command/start/members", member).starts_with("command.start.members[0].certficate is not"));
}

#[test]
fn misspelt_section_is_reported_as_missing() {
    for (section, name) in [("", "network"), ("", "command"), ("/network", "rpc_interfaces")] {
        let mut config = base();
        let parent = config.pointer_mut(section).unwrap().as_object_mut().unwrap();
        let value = parent.remove(name).unwrap();
        parent.insert(format!("{name}s"), value);
        let full = format!("{section}/{name}").trim_start_matches('/').replace('/', ".");
        assert_eq!(Config::parse(&config.to_string()).unwrap_err().to_string(), format!("{full} is missing"));
    }
}

#[test]
fn invalid_values_are_reported_with_full_path() {
    let interface = "/network/rpc_interfaces/primary_rpc_interface";
    let name = "network.rpc_interfaces.primary_rpc_interface";
    for (path, value, text) in [
        (format!("{interface}/bind_address"), json!("nowhere"), format!("{name}.bind_address is \"nowhere\"")),
        (format!("{interface}/max_open_sessions_hard"), json!(5), format!("{name}.max_open_sessions_hard is 5")),
        (format!("{interface}/http_configuration/max_body_size"), json!("much"), "max_body_size must be a size".into()),
        (format!("{interface}/endorsement/authority"), json!("ACME"), "endorsement.authority is \"ACME\"".into()),
        ("/command/type".into(), json!("Stop"), "command.type is \"Stop\"".into()),
        ("/command/start/members".into(), json!([]), "command.start.members is missing".into()),
        ("/command/start/members".into(), json!([{}]), "command.start.members[0].certificate_file is missing".into()),
        ("/ledger/chunk_size".into(), json!(5), "ledger.chunk_size must be a string".into()),
        (
            "/node_certificate/subject_alt_names".into(),
            json!(["localhost"]),
            "subject_alt_names[0] is \"localhost\"".into(),
        ),
        ("/idle_connection_timeout".into(), json!("0s"), "idle_connection_timeout must be".into()),
        ("/network/rpc_interfaces".into(), json!({}), "network.rpc_interfaces.NAME is missing".into()),
        ("/ledger".into(), json!(["ledger"]), "ledger must be an object".into()),
        (format!("{interface}/endorsement/authority"), json!({"Unsecured": null}), "authority must be a string".into()),
        ("/worker_threads".into(), json!(-1), "worker_threads must be an integer".into()),
    ] {
        let error = error_with(&path, value);
        assert!(error.contains(&text), "{error} / {text}");
    }
}

#[test]
fn operator_features_use_ccf_names() {
    let path = "/network/rpc_interfaces/primary_rpc_interface/enabled_operator_features";
    let features =
        parse_with(path, json!(["LedgerChunkRead"])).unwrap().network.rpc_interfaces[0].operator_features.clone();
    assert_eq!(features, [OperatorFeature::LedgerChunkRead]);
    assert!(error_with(path, json!(["Everything"])).contains("enabled_operator_features[0] is \"Everything\""));
}

#[test]
fn unsupported_settings_that_change_behaviour_are_rejected() {
    for (path, value) in [
        ("/ledger/read_only_directories", json!(["old"])),
        ("/files_cleanup/max_committed_ledger_chunks", json!(5)),
        ("/sealing_recovery", json!({"location": {"name": "a", "address": "a:1"}})),
        ("/output_files/sealed_ledger_secret_location", json!("x")),
        ("/command/recover/previous_sealed_ledger_secret_location", json!("x")),
        ("/network/rpc_interfaces/primary_rpc_interface/accepted_endpoints", json!(["/node/.*"])),
    ] {
        let error = error_with(path, value);
        let name = path.trim_start_matches('/').replace('/', ".");
        assert!(error.starts_with(&format!("{name} is not supported: ")), "{error}");
    }
    assert!(parse_with("/ledger/read_only_directories", json!([])).is_ok());
}

#[test]
fn d40_unsupported_tuning_settings_are_accepted_with_warning() {
    let config = parse_with("/ledger_signatures", json!({"tx_count": 10, "delay": "100ms"})).unwrap();
    assert_eq!(config.warnings.len(), 2);
    assert!(config.warnings[0].starts_with("ledger_signatures.tx_count has no effect: every batch"));
    for section in ["consensus", "snapshots", "memory", "jwt"] {
        assert!(error_with(&format!("/{section}/nope"), json!(1)).starts_with(&format!("{section}.nope is not")));
    }
    assert_eq!(parse_with("/tick_interval", json!("10ms")).unwrap().warnings.len(), 1);
    let target_size = "/network/rpc_interfaces/primary_rpc_interface/http_configuration/max_request_target_size";
    for (setting, value) in [
        (target_size, json!("16KB")),
        ("/ledger/max_read_size", json!("64MB")),
        ("/ledger/max_pending_append_bytes", json!("16MB")),
        ("/pending_node_timeout", json!("1h")),
        ("/jwt/key_refresh_max_response_size", json!("1MB")),
        ("/node_to_node/max_message_size", json!("64MB")),
        ("/observability/fluentd", json!({"host": "collector.example", "port": "24224"})),
    ] {
        assert_eq!(parse_with(setting, value).unwrap().warnings.len(), 1, "{setting}");
    }
}

#[test]
fn snapshot_interval_defaults_to_10000_transactions() {
    let config = Config::parse(&base().to_string()).unwrap();
    assert_eq!((config.snapshots.tx_count, config.warnings.len()), (10_000, 0));
    let told = json!({"directory": "s", "tx_count": 5, "read_only_directory": "old"});
    let snapshots = parse_with("/snapshots", told).unwrap().snapshots;
    let directories = (Path::new("s").into(), Some(Path::new("old").into()));
    assert_eq!((snapshots.directory, snapshots.read_only_directory), directories);
    assert_eq!(snapshots.tx_count, 5);
    assert!(error_with("/snapshots/tx_count", json!(0)).starts_with("snapshots.tx_count "));
    for (setting, directory) in [("ledger", "ledger"), ("ledger", "./ledger/x"), ("node_state", "ledger.state")] {
        for field in ["directory", "read_only_directory"] {
            let error = error_with(&format!("/snapshots/{field}"), json!(directory));
            assert!(error.starts_with(&format!("snapshots.{field} is inside {setting}.directory")), "{error}");
        }
    }
}

/// Covers the settings that CCF has added since version 7.0.0-dev5, as described in its schema.
#[test]
fn newer_ccf_settings_are_accepted() {
    let mut config = base();
    config["ledger"]["max_transaction_size"] = json!("100MB");
    config["snapshots"] =
        json!({"min_tx_count": 2, "time_interval": "0s", "backup_fetch": {"enabled": true, "max_attempts": 3}});
    config["files_cleanup"] = json!({"max_snapshots": 5, "max_committed_ledger_chunks": null, "interval": "30s"});
    config["identity_history_fetch"] = json!({"max_attempts": 100, "retry_interval": "100ms"});
    config["command"] = json!({
        "type": "Join",
        "join": {"target_rpc_address": "10.0.0.1:8080", "host_data_transparent_statement_path": "statement.cose"},
    });
    let config = Config::parse(&config.to_string()).unwrap();
    assert_eq!(config.max_snapshots, NonZeroUsize::new(5));
    assert_eq!(config.warnings.len(), 6, "{:?}", config.warnings);
    let CommandKind::Join(join) = config.command.kind else { panic!("not a join") };
    assert_eq!(join.code_transparent_statement_path, Some("statement.cose".into()));
    assert!(error_with("/files_cleanup/max_snapshots", json!(0)).starts_with("files_cleanup.max_snapshots must be"));
}

#[test]
fn issuer_key_refresh_defaults_to_30_minutes() {
    assert_eq!(Config::parse(&base().to_string()).unwrap().jwt_key_refresh_interval, Duration::from_secs(1800));
    let config = parse_with("/jwt/key_refresh_interval", json!("2s")).unwrap();
    assert_eq!((config.jwt_key_refresh_interval, config.warnings.len()), (Duration::from_secs(2), 0));
    for interval in ["0s", "500ms", "25h"] {
        assert!(
            error_with("/jwt/key_refresh_interval", json!(interval)).starts_with("jwt.key_refresh_interval must be")
        );
    }
}

#[test]
fn commands_other_than_start_are_parsed() {
    let mut config = base();
    config["command"]["type"] = json!("Join");
    assert_eq!(Config::parse(&config.to_string()).unwrap_err().to_string(), "command.join is missing");
    config["command"]["join"] = json!({"target_rpc_address": "10.0.0.1:8080", "retry_timeout": "2s"});
    let joined = Config::parse(&config.to_string()).unwrap();
    let CommandKind::Join(join) = joined.command.kind else { panic!("not a join") };
    assert_eq!((join.retry_timeout, join.fetch_snapshot_max_attempts), (Duration::from_secs(2), 3));
    config["command"] = json!({"type": "Recover", "recover": {"previous_service_identity_file": "old.pem"}});
    let recovered = Config::parse(&config.to_string()).unwrap();
    assert!(matches!(recovered.command.kind, CommandKind::Recover(_)));
}

#[test]
fn recovery_cannot_overwrite_previous_service_certificate() {
    let mut config = base();
    config["command"] = json!({"type": "Recover", "service_certificate_file": "service.pem"});
    assert!(Config::parse(&config.to_string()).is_ok());
    config["command"]["recover"] = json!({"previous_service_identity_file": "service.pem"});
    let error = Config::parse(&config.to_string()).unwrap_err().to_string();
    assert!(error.starts_with("command.recover.previous_service_identity_file refers to the same file"), "{error}");
}

#[test]
fn unreadable_or_invalid_config_files_are_reported() {
    let error = Config::load(Path::new("/nonexistent/node.json")).unwrap_err().to_string();
    assert!(error.starts_with("/nonexistent/node.json: "), "{error}");
    assert!(Config::parse("{").unwrap_err().to_string().starts_with("the configuration is not valid JSON: "));
    assert_eq!(Config::parse("[]").unwrap_err().to_string(), "(the whole file) must be an object");
}

#[test]
fn oversized_or_malformed_config_files_are_rejected() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("node.json");
    let deep = "[".repeat(200);
    for (content, says) in [
        (&br#"{"network":{},"network":{}}"#[..], "the configuration is not valid JSON: duplicate member \"network\""),
        (&vec![b' '; (8 << 20) + 1], "node.json: the file is larger than 8388608 bytes"),
        (deep.as_bytes(), "the configuration is not valid JSON: recursion limit exceeded"),
        (b"{\"network\":\"\xff\"}", "node.json: line 1 is not valid UTF-8 (byte 0xff). Save the file"),
        (b"PK\x03\x04", "node.json: the file is a Word"),
    ] {
        std::fs::write(&file, content).unwrap();
        let error = Config::load(&file).unwrap_err().to_string();
        assert!(error.contains(says), "{says}: {error}");
    }
}

/// Editors on Windows add a byte order mark, or save files as UTF-16.
#[test]
fn utf8_bom_and_utf16_config_files_are_accepted() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("node.json");
    let text = serde_json::to_string_pretty(&base()).unwrap();
    let expected = Config { file: Some(file.clone()), ..Config::parse(&text).unwrap() };
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let utf16: Vec<u8> = windows.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for content in [windows.into_bytes(), utf16] {
        std::fs::write(&file, content).unwrap();
        assert_eq!(Config::load(&file).unwrap(), expected);
    }
}

const INTERFACE: &str = "/network/rpc_interfaces/primary_rpc_interface";

#[test]
fn requests_are_forwarded_unless_redirections_are_configured() {
    let interface = |config: Config| config.network.rpc_interfaces[0].clone();
    let plain = interface(Config::parse(&base().to_string()).unwrap());
    assert_eq!((plain.redirection, plain.forwarding_timeout), (None, None));
    let config = parse_with(&format!("{INTERFACE}/forwarding_timeout_ms"), json!(1500)).unwrap();
    assert_eq!(config.warnings, Vec::<String>::new());
    assert_eq!(interface(config).forwarding_timeout, Some(Duration::from_millis(1500)));

    let redirections = format!("{INTERFACE}/redirections");
    let node = |role, interface: Option<&str>| RedirectTarget::Node { role, interface: interface.map(str::to_owned) };
    for (to_primary, target) in [
        (json!(null), node(RedirectRole::Primary, None)),
        (json!({"kind": "NodeByRole"}), node(RedirectRole::Primary, None)),
        (json!({"kind": "NodeByRole", "target": {"role": "primary"}}), node(RedirectRole::Primary, None)),
        (
            json!({"kind": "NodeByRole", "target": {"role": "backup", "interface": "x"}}),
            node(RedirectRole::Backup, Some("x")),
        ),
        (json!({"kind": "StaticAddress", "target": {"address": "h:443"}}), RedirectTarget::Address("h:443".into())),
    ] {
        let config = parse_with(&redirections, json!({ "to_primary": to_primary })).unwrap();
        assert_eq!(config.warnings, Vec::<String>::new());
        assert_eq!(interface(config).redirection, Some(target));
    }
    let to_backup = json!({"to_backup": {"kind": "NodeByRole", "target": {"role": "backup"}}});
    let warnings = parse_with(&redirections, to_backup).unwrap().warnings;
    assert_eq!(
        warnings,
        [format!(
            "{}.to_backup has no effect because no request has to be served by a backup",
            dotted_path(&redirections)
        )]
    );
}

/// Converts a path such as `/network/x` to the dotted form used in error messages.
fn dotted_path(path: &str) -> String {
    path.trim_start_matches('/').replace('/', ".")
}

#[test]
fn invalid_redirections_are_reported_with_full_path() {
    for (direction, resolver, why) in [
        ("to_primary", json!({"target": {"role": "primary"}}), ".kind is missing"),
        ("to_primary", json!({"kind": "Nowhere"}), ".kind is \"Nowhere\", must be one of"),
        (
            "to_primary",
            json!({"kind": "NodeByRole", "target": {"role": "leader"}}),
            ".target.role is \"leader\", must be",
        ),
        (
            "to_backup",
            json!({"kind": "NodeByRole", "target": {"address": "h:1"}}),
            ".target.address is only valid when kind",
        ),
        ("to_backup", json!({"kind": "StaticAddress"}), ".target.address is missing"),
        (
            "to_primary",
            json!({"kind": "StaticAddress", "target": {"address": "h"}}),
            ".target.address is \"h\", but must have the form",
        ),
        (
            "to_primary",
            json!({"kind": "StaticAddress", "target": {"address": "h:1", "role": "primary"}}),
            ".target.role is only valid when kind",
        ),
    ] {
        let path = format!("{INTERFACE}/redirections/{direction}");
        let error = error_with(&path, resolver);
        assert!(error.starts_with(&format!("{}{why}", dotted_path(&path))), "{error}");
    }
    let error = error_with(&format!("{INTERFACE}/redirections/to_leader"), json!({}));
    assert!(error.contains("redirections.to_leader is not a known setting"), "{error}");
    for milliseconds in [json!(0), json!("3s"), json!(3_600_001)] {
        let error = error_with(&format!("{INTERFACE}/forwarding_timeout_ms"), milliseconds);
        assert!(error.contains("forwarding_timeout_ms must be an integer from 1 to 3600000"), "{error}");
    }
}
