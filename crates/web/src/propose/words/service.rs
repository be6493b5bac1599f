//! Proposals about the service in words.

use crypto::certificates_from_pem;
use jiff::{civil::DateTime, tz::TimeZone};
use records::JsonFields as _;
use serde_json::Value;

use super::{Records, SignedValue, Words, text};
use crate::{judgement, service::DELEGATIONS};

impl Words {
    /// Adds what depends on the arguments of an action about the service, or on the present records. Returns `false` for an option that
    /// is only shown word for word.
    pub(super) fn of_service(&mut self, name: &str, arguments: &Value, records: &Records<'_>) -> bool {
        match name {
            "set_service_certificate_validity" | "set_all_nodes_certificate_validity" => self.validity(arguments),
            "transition_node_to_trusted" => self.machine(text(arguments, "node_id"), records),
            "remove_node" => {
                self.machine(text(arguments, "node_id"), records);
                if records.nodes.iter().filter(|node| node.status == "Trusted").count() < 2 {
                    self.warn("It is the only machine. Without it there is no service.");
                }
            }
            "set_recovery_threshold" => {
                let needed = arguments.number("recovery_threshold").unwrap_or_default();
                self.threshold(needed, records);
            }
            "set_cgs_runtime_options" => return self.delegation(arguments),
            "set_ca_cert_bundle" => {
                for certificate in certificates_from_pem(text(arguments, "cert_bundle")).unwrap_or_default() {
                    self.text("Authority", certificate.subject());
                    self.digest("Its digest", certificate.id());
                }
            }
            "set_jwt_issuer" => self.follows(if arguments.get("auto_refresh") == Some(&Value::Bool(true)) {
                "The service fetches its keys."
            } else if arguments.get("jwks").is_some_and(|keys| !keys.is_null()) {
                "Its keys are those in this proposal, and stay until the members agree on others."
            } else {
                "It has no keys before the members agree on some."
            }),
            "set_jwt_issuer_audiences" => self.audiences(arguments),
            _ => {}
        }
        true
    }

    /// Describes what operators may decide alone from then on, or may no longer; returns `false` for an unknown option.
    fn delegation(&mut self, arguments: &Value) -> bool {
        let option = text(arguments, "option");
        let Some(known) = DELEGATIONS.iter().find(|one| one.option == option) else {
            return false;
        };
        match text(arguments, "status") {
            "enabled" => {
                self.follows("From then on nobody asks for your vote on it.");
                self.warn(known.text);
            }
            "disabled" => self.follows("Then this takes the votes of the members again."),
            _ => return false,
        }
        true
    }

    fn audiences(&mut self, arguments: &Value) {
        let issuer = ("Issuer", SignedValue::Text(text(arguments, "issuer").to_owned()));
        if !self.facts.contains(&issuer) {
            self.facts.push(issuer);
        }
        let audiences = arguments.get("audiences").and_then(Value::as_array);
        let audiences: Vec<&str> = audiences.into_iter().flatten().filter_map(Value::as_str).collect();
        if audiences.is_empty() {
            self.text("Tokens for", "any audience");
            return;
        }
        self.text("Tokens for", audiences.join(" or "));
        self.follows("Tokens that were made for another service are refused.");
    }

    /// Describes how long new certificates are valid.
    fn validity(&mut self, arguments: &Value) {
        let days = arguments.number("validity_period_days");
        let lasts = match days {
            None => "As long as was agreed when the service was founded".to_owned(),
            Some(1) => "1 day".to_owned(),
            Some(days) => format!("{days} days"),
        };
        self.text("Valid for", lasts);
        let from = DateTime::strptime("%y%m%d%H%M%SZ", text(arguments, "valid_from"));
        let from = from.and_then(|from| from.to_zoned_datetime(TimeZone::UTC)).ok();
        let from = from.map(|from| from.timestamp().as_second());
        if let Some(from) = from.filter(|from| *from > client::now()) {
            let begins = crate::text::in_full(from);
            self.warn(format!(
                "They are not valid before {begins}. Until then nobody reaches the service."
            ));
        }
    }

    fn machine(&mut self, id: &str, records: &Records<'_>) {
        self.digest("Key", id);
        let Some(node) = records.nodes.iter().find(|node| node.id == id) else {
            return;
        };
        let interfaces = node.rpc_interfaces.as_object().into_iter().flatten();
        for address in interfaces.filter_map(|(_, interface)| interface.text("publishedAddress")) {
            self.text("Address", address);
        }
        if node.status == "Pending"
            && node
                .quote_info
                .get("format")
                .is_some_and(|format| format == judgement::VIRTUAL)
        {
            self.warn("Nothing proves its program. Its operator can read everything that it gets.");
        }
    }

    fn threshold(&mut self, needed: u64, records: &Records<'_>) {
        let holders = u64::try_from(records.holders().count()).unwrap_or(u64::MAX);
        self.text("Now", format!("{} of {holders}", records.recovery_threshold));
        self.text("Then", format!("{needed} of {holders}"));
        if needed > holders {
            self.warn(format!(
                "Only {holders} members hold a recovery share, so the service will refuse this."
            ));
        } else if needed == holders {
            self.warn("If one of them loses its key, nobody can restore the service.");
        } else if needed == 1 {
            self.warn("Each holder could read all secrets alone.");
        }
    }
}

#[cfg(test)]
mod tests {
    use client::Member;
    use serde_json::json;

    use super::{super::tests::words, *};

    #[test]
    fn a_delegation_is_told_from_its_end() {
        let of = |status: &str, option: &str| {
            words(
                "set_cgs_runtime_options",
                &json!({"option": option, "status": status}),
                &[],
            )
        };
        let rules = "autoapprove-constitution-proposal";
        assert!(of("enabled", rules).warnings[0].contains("may replace them alone"));
        assert!(!of("enabled", rules).follows[0].contains("takes the votes"));
        assert!(
            of("disabled", rules).follows[0].contains("takes the votes") && of("disabled", rules).warnings.is_empty()
        );
        assert_eq!(of("enabled", "of-tomorrow").untold, ["set_cgs_runtime_options"]);
    }

    #[test]
    fn a_risky_threshold_gets_a_warning() {
        let member = json!({"memberId": "a", "certificate": "", "recoveryRole": "Participant", "status": "Active"});
        let members: Vec<Member> = vec![serde_json::from_value(member).unwrap(); 3];
        let warning = |needed: u64| {
            let records = Records {
                members: &members,
                recovery_threshold: 2,
                ..Records::default()
            };
            let mut words = Words::default();
            words.of_service(
                "set_recovery_threshold",
                &json!({"recovery_threshold": needed}),
                &records,
            );
            words.warnings.concat()
        };
        assert!(warning(1).contains("alone") && warning(3).contains("loses its key") && warning(4).contains("refuse"));
        assert_eq!(warning(2), "");
    }

    #[test]
    fn the_last_machine_is_not_removed_by_mistake() {
        let node = |id: &str| {
            let node = json!({"nodeId": id, "status": "Trusted", "rpcInterfaces": {"a": {"publishedAddress": "x:1"}}});
            serde_json::from_value(node).unwrap()
        };
        let warnings = |nodes| {
            let mut words = Words::default();
            let records = Records {
                nodes,
                ..Records::default()
            };
            words.of_service("remove_node", &json!({"node_id": "a"}), &records);
            words.warnings.len()
        };
        assert_eq!(
            (warnings(vec![node("a")]), warnings(vec![node("a"), node("b")])),
            (1, 0)
        );
    }
}
