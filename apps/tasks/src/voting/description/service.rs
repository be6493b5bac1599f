//! Plain-language descriptions of proposals about the service.

use crypto::certificates_from_pem;
use protocol::{JsonFields as _, nodes::NodeStatus};
use serde_json::Value;
use time::{PrimitiveDateTime, macros::format_description};

use super::{CurrentRecords, ProposalDescription, SignedValue, string_argument};
use crate::voting::delegations::DELEGATIONS;

impl ProposalDescription {
    /// For an action about the service, adds the details that depend on its arguments or on the current state. Returns
    /// `false` for an option that can only be shown verbatim.
    pub(super) fn describe_service_action(
        &mut self,
        name: &str,
        arguments: &Value,
        records: &CurrentRecords<'_>,
    ) -> bool {
        match name {
            "set_service_certificate_validity" | "set_all_nodes_certificate_validity" => self.validity(arguments),
            "transition_node_to_trusted" => self.describe_node(string_argument(arguments, "node_id"), records),
            "remove_node" => {
                self.describe_node(string_argument(arguments, "node_id"), records);
                if records.nodes.iter().filter(|node| node.status == NodeStatus::Trusted).count() < 2 {
                    self.warn("This is the only node. The service cannot run without it.");
                }
            }
            "set_recovery_threshold" => {
                let needed = arguments.number("recovery_threshold").unwrap_or_default();
                self.threshold(needed, records);
            }
            "set_cgs_runtime_options" => return self.delegation(arguments),
            "set_ca_cert_bundle" => {
                for certificate in certificates_from_pem(string_argument(arguments, "cert_bundle")).unwrap_or_default()
                {
                    self.text("Certificate authority", certificate.subject());
                    self.digest("Certificate digest", certificate.id());
                }
            }
            "set_jwt_issuer" => self.add_consequence(if arguments.get("auto_refresh") == Some(&Value::Bool(true)) {
                "The service fetches the issuer's keys automatically."
            } else if arguments.get("jwks").is_some_and(|keys| !keys.is_null()) {
                "The issuer's keys are listed in this proposal and remain in use until the members vote to replace \
                 them."
            } else {
                "The issuer will have no keys until the members vote to add them."
            }),
            "set_jwt_issuer_audiences" => self.audiences(arguments),
            _ => {}
        }
        true
    }

    /// Describes which decisions operators can, or can no longer, make without a vote. Returns `false` for an unknown
    /// option.
    fn delegation(&mut self, arguments: &Value) -> bool {
        let option = string_argument(arguments, "option");
        let Some(known) = DELEGATIONS.iter().find(|candidate| candidate.option == option) else {
            return false;
        };
        match string_argument(arguments, "status") {
            "enabled" => {
                self.add_consequence("You will no longer be asked to vote on these changes.");
                self.warn(known.text);
            }
            "disabled" => self.add_consequence("These changes will require a vote by the members again."),
            _ => return false,
        }
        true
    }

    fn audiences(&mut self, arguments: &Value) {
        let issuer = ("Issuer", SignedValue::Text(string_argument(arguments, "issuer").to_owned()));
        if !self.facts.contains(&issuer) {
            self.facts.push(issuer);
        }
        let audiences: Vec<&str> = arguments.list("audiences").iter().filter_map(Value::as_str).collect();
        if audiences.is_empty() {
            self.text("Token audience", "any audience");
            return;
        }
        self.text("Token audience", audiences.join(" or "));
        self.add_consequence("Tokens issued for other services will be rejected.");
    }

    /// Describes the validity period of the new certificates.
    fn validity(&mut self, arguments: &Value) {
        let lasts = match arguments.number("validity_period_days") {
            None => "The period agreed when the service was created".to_owned(),
            Some(days) => crate::pluralise(days, "day"),
        };
        self.text("Valid for", lasts);
        let from = parse_short_time(string_argument(arguments, "valid_from"));
        let later = from.filter(|from| from.assume_utc().unix_timestamp() > client::now());
        let in_full = format_description!("[day padding:none] [month repr:long] [year], [hour]:[minute] UTC");
        if let Some(begins) = later.and_then(|from| from.format(in_full).ok()) {
            self.warn(format!(
                "The certificates are not valid until {begins}. Clients will be unable to connect before then."
            ));
        }
    }

    fn describe_node(&mut self, id: &str, records: &CurrentRecords<'_>) {
        self.digest("Key", id);
        let Some(node) = records.nodes.iter().find(|node| node.id == id) else {
            return;
        };
        let interfaces = node.rpc_interfaces.iter();
        for address in interfaces.filter_map(|(_, interface)| interface.text("publishedAddress")) {
            self.text("Address", address);
        }
        if node.status == NodeStatus::Pending
            && node.quote_info.get("format").is_some_and(|format| format == "Insecure_Virtual")
        {
            self.warn("This node's software cannot be verified. Its host can read everything that the node receives.");
        }
    }

    fn threshold(&mut self, needed: u64, records: &CurrentRecords<'_>) {
        let holders = u64::try_from(records.holders().count()).unwrap_or(u64::MAX);
        self.text("Current threshold", format!("{} of {holders} shares", records.recovery_threshold));
        self.text("Proposed threshold", format!("{needed} of {holders} shares"));
        if needed > holders {
            self.warn(format!(
                "The service will reject this change, because the number of members with a recovery share is only \
                 {holders}."
            ));
        } else if needed == holders {
            self.warn("If any holder loses its key, the service cannot be restored.");
        } else if needed == 1 {
            self.warn("Any single holder could read all secrets.");
        }
    }
}

/// Parses `YYMMDDhhmmssZ`. As in POSIX, two digits stand for a year from 1969 to 2068.
fn parse_short_time(text: &str) -> Option<PrimitiveDateTime> {
    let century = if text < "69" { 20 } else { 19 };
    let format = format_description!("[year][month][day][hour][minute][second]Z");
    PrimitiveDateTime::parse(&format!("{century}{text}"), format).ok()
}

#[cfg(test)]
mod tests {
    use client::Member;
    use serde_json::json;

    use super::{super::tests::words, *};

    #[test]
    fn enabling_and_disabling_delegation_read_differently() {
        let of = |status: &str, option: &str| {
            words("set_cgs_runtime_options", &json!({"option": option, "status": status}), &[])
        };
        let rules = "autoapprove-constitution-proposal";
        assert!(of("enabled", rules).warnings[0].contains("can replace the rules without a vote"));
        assert!(!of("enabled", rules).follows[0].contains("require a vote"));
        assert!(
            of("disabled", rules).follows[0].contains("require a vote") && of("disabled", rules).warnings.is_empty()
        );
        assert_eq!(of("enabled", "of-tomorrow").untold, ["set_cgs_runtime_options"]);
    }

    #[test]
    fn warns_about_risky_recovery_threshold() {
        let member = json!({"memberId": "a", "certificate": "", "recoveryRole": "Participant", "status": "Active"});
        let members: Vec<Member> = vec![serde_json::from_value(member).unwrap(); 3];
        let warning = |needed: u64| {
            let records = CurrentRecords { members: &members, recovery_threshold: 2, ..CurrentRecords::default() };
            let mut words = ProposalDescription::default();
            words.describe_service_action("set_recovery_threshold", &json!({"recovery_threshold": needed}), &records);
            words.warnings.concat()
        };
        assert!(
            warning(1).contains("Any single holder")
                && warning(3).contains("loses its key")
                && warning(4).contains("reject")
        );
        assert_eq!(warning(2), "");
    }

    #[test]
    fn warns_before_removing_last_node() {
        let node = |id: &str| {
            let node = json!({"nodeId": id, "status": "Trusted", "rpcInterfaces": {"a": {"publishedAddress": "x:1"}}});
            serde_json::from_value(node).unwrap()
        };
        let warnings = |nodes| {
            let mut words = ProposalDescription::default();
            let records = CurrentRecords { nodes, ..CurrentRecords::default() };
            words.describe_service_action("remove_node", &json!({"node_id": "a"}), &records);
            words.warnings.len()
        };
        assert_eq!((warnings(vec![node("a")]), warnings(vec![node("a"), node("b")])), (1, 0));
    }
}
