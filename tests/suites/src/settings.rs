//! Node configuration for the test suites.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

/// The settings of a test node. The defaults match the conformance kit.
#[derive(Clone)]
pub struct Settings {
    /// The TCP port on 127.0.0.1.
    pub port: u16,
    /// The host name or address that clients use.
    pub host: String,
    /// `ledger.chunk_size`. A chunk is closed at the first signature after it exceeds this size.
    pub chunk_size: String,
    /// `admin.bind_address`, if enabled.
    pub admin: Option<String>,
    /// The `node_certificate.initial_validity_days` setting.
    pub node_certificate_days: u32,
    /// `jwt.key_refresh_interval`, if not the default.
    pub jwt_key_refresh_interval: Option<String>,
    /// `clean_rooms.releases_per_second`, if not the default.
    pub releases_per_second: Option<u32>,
    /// The `attestation` section, if configured.
    pub attestation: Option<Value>,
    /// The `command.start.service_configuration.recovery_threshold` setting.
    pub recovery_threshold: u64,
    /// `command.start.resume`. Most suites restart nodes without testing confirmations, so a node without
    /// `attestation` settings defaults to `auto`.
    pub resume: Option<&'static str>,
    /// The `command.recover` section. If set, the node recovers a service instead of creating one.
    pub recover: Option<Value>,
    /// `command.join.target_rpc_address`. If set, the node joins a service instead of creating one.
    pub join: Option<String>,
    /// `command.join.code_transparent_statement_path`, if the joining node presents a transparent statement.
    pub join_statement: Option<PathBuf>,
    /// The `command.join.successor` setting.
    pub successor: bool,
    /// Log filter (`CGS_LOG`), if not the default.
    pub log: Option<String>,
}

impl Settings {
    /// Returns the default settings with a free port.
    ///
    /// # Errors
    /// If there is no free port.
    pub fn on_free_port() -> crate::Result<Self> {
        Ok(Self {
            port: crate::reserve_port()?,
            host: "127.0.0.1".to_owned(),
            chunk_size: "5MB".to_owned(),
            admin: None,
            node_certificate_days: 30,
            jwt_key_refresh_interval: None,
            releases_per_second: None,
            attestation: None,
            recovery_threshold: 1,
            resume: None,
            recover: None,
            join: None,
            join_statement: None,
            successor: false,
            log: None,
        })
    }

    /// Returns the node configuration in CCF's format. Relative paths are resolved against the node's directory.
    #[must_use]
    pub fn node_json(&self, keys: &Path) -> Value {
        let address = format!("127.0.0.1:{}", self.port);
        let mut settings = json!({
            "network": {
                "node_to_node_interface": {"bind_address": "127.0.0.1:0"},
                "rpc_interfaces": {
                    "primary_rpc_interface": {"bind_address": address, "published_address": address},
                },
            },
            "node_certificate": {
                "subject_alt_names": ["iPAddress:127.0.0.1", "dNSName:localhost"],
                "initial_validity_days": self.node_certificate_days,
            },
            "command": {
                "type": "Start",
                "service_certificate_file": "service_cert.pem",
                "start": {
                    "members": members(keys),
                    "service_configuration": {
                        "recovery_threshold": self.recovery_threshold,
                        "maximum_node_certificate_validity_days": 365,
                        "maximum_service_certificate_validity_days": 365,
                    },
                    "initial_service_certificate_validity_days": 90,
                },
            },
            "ledger": {"directory": "ledger", "chunk_size": self.chunk_size},
        });
        if let Some(resume) = self.resume.or(self.attestation.is_none().then_some("auto")) {
            settings["command"]["start"]["resume"] = resume.into();
        }
        if let Some(recover) = &self.recover {
            settings["command"] = json!({
                "type": "Recover",
                "service_certificate_file": "service_cert.pem",
                "recover": recover,
            });
        }
        if let Some(target) = &self.join {
            settings["command"] = json!({
                "type": "Join",
                "service_certificate_file": "service_cert.pem",
                "join": {"target_rpc_address": target},
            });
            if self.successor {
                settings["command"]["join"]["successor"] = true.into();
            }
            if let Some(statement) = &self.join_statement {
                settings["command"]["join"]["code_transparent_statement_path"] = json!(statement);
            }
        }
        if let Some(admin) = &self.admin {
            settings["admin"] = json!({"bind_address": admin});
        }
        if let Some(interval) = &self.jwt_key_refresh_interval {
            settings["jwt"] = json!({"key_refresh_interval": interval});
        }
        if let Some(attestation) = &self.attestation {
            settings["attestation"] = attestation.clone();
        }
        if let Some(releases) = self.releases_per_second {
            settings["clean_rooms"] = json!({"releases_per_second": releases});
        }
        settings
    }
}

/// Returns the initial members' configuration for a key folder. Members with an encryption key hold recovery shares.
fn members(keys: &Path) -> Value {
    let member = |number: usize| {
        let mut member = json!({
            "certificate_file": keys.join(format!("member{number}_cert.pem")),
            "data_json_file": keys.join(format!("member{number}_data.json")),
        });
        let encryption_key = keys.join(format!("member{number}_enc_pubk.pem"));
        if encryption_key.exists() {
            member["encryption_public_key_file"] = json!(encryption_key);
        }
        member
    };
    (0..3).map(member).collect()
}
