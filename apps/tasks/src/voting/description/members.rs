//! Plain-language descriptions of proposals about members, users and invitations.

use client::{Action, Member, assessment::expiry};
use crypto::Certificate;
use itertools::Itertools;
use protocol::JsonFields as _;
use serde_json::Value;
use strict_input::json::{as_list, unquoted};

use super::{CurrentRecords, ProposalDescription, SignedValue, string_argument};
use crate::{members::join_request::RequestCode, voting::check::arguments_of};

/// Returns a member's roles in the consortium as a comma-separated list.
pub fn duties(member: &Member) -> String {
    let named = [
        (member.is_counted(), "Voting member"),
        (member.flag("isOperator"), "Node operator"),
        (member.flag("isRecoveryOperator"), "Recovery operator"),
        (member.has_role("cgsOperator"), "Rules maintainer"),
        (member.has_role("contractOperator"), "Contract operator"),
    ];
    named.into_iter().filter(|(is_so, _)| *is_so).map(|(_, name)| name).join(", ")
}

/// Describes the recovery share of each member that `actions` admit.
pub fn recovery_shares(actions: &[Action]) -> Vec<String> {
    arguments_of(actions, "set_member").map(recovery_share).collect()
}

impl ProposalDescription {
    /// Describes each member that `actions` admit. `members` are the current members.
    pub fn of_newcomers(actions: &[Action], members: &[Member]) -> Vec<Self> {
        let describe = |arguments| {
            let mut description = Self::default();
            description.new_member(arguments, members);
            description
        };
        arguments_of(actions, "set_member").map(describe).collect()
    }

    /// For an action about a member or user, adds the details that depend on its arguments or on the current state.
    pub(super) fn describe_member_action(&mut self, name: &str, arguments: &Value, records: &CurrentRecords<'_>) {
        match name {
            "set_member" => self.new_member(arguments, records.members),
            "remove_member" => {
                self.removed_member(string_argument(arguments, "member_id"), records);
                self.new_holders(arguments, records);
            }
            "set_member_data" => self.member_data(arguments, records),
            "set_user" => {
                self.certificate(string_argument(arguments, "cert"));
                self.data("Data", arguments.get("user_data"), &[]);
            }
            "set_user_identity" => {
                let name = string_argument(arguments.get("data").unwrap_or(&Value::Null), "identifier");
                if !name.is_empty() {
                    self.text("Name", name);
                }
            }
            "remove_user_identity" => {
                let id = string_argument(arguments, "id");
                let user = records.identities.iter().find(|user| user.id == id);
                if let Some(name) = user.and_then(|user| user.data.identifier.as_ref()) {
                    self.text("Name", name);
                }
            }
            "set_user_invitation_by_jwt_claims" => self.invitation(arguments),
            _ => {}
        }
    }

    /// Describes a certificate contained in the proposal.
    fn certificate(&mut self, pem: &str) -> Option<Certificate> {
        let certificate = Certificate::from_pem(pem).ok()?;
        self.digest("Key", certificate.id());
        self.text("Certificate", certificate.subject());
        self.facts.push(("Valid until", SignedValue::Until(certificate.not_after())));
        if let Some(ends) = expiry(&certificate, client::now()) {
            self.warn(format!("The certificate {ends}. Ask for a new one."));
        }
        Some(certificate)
    }

    fn new_member(&mut self, arguments: &Value, members: &[Member]) {
        let member = as_member(arguments);
        self.text("Name", member.name().unwrap_or_default());
        let certificate = self.certificate(string_argument(arguments, "cert"));
        self.text("Recovery", recovery_share(arguments));
        if string_argument(arguments, "recovery_role") == "Owner" {
            self.warn("This member could restore the service and read all secrets on its own.");
        }
        if !member.is_counted() {
            self.text("Role", duties(&member));
        }
        let data = arguments.get("member_data");
        let named = if data.is_some_and(|data| data.get("identifier").is_some()) { "identifier" } else { "name" };
        self.data("Other data", data, &[named, "isOperator"]);
        self.add_consequence(if member.is_counted() {
            "Once this member has joined, nothing is accepted without its vote."
        } else {
            "This member can maintain nodes and certificates on its own, but cannot vote."
        });
        let share_key = arguments.text("encryption_pub_key").filter(|key| !key.is_empty());
        if let Some(Ok(code)) = certificate.as_ref().map(|certificate| RequestCode::new(certificate, share_key)) {
            self.facts.push(("Code", SignedValue::Code(code.to_string())));
            self.add_consequence("Before you sign, compare the code with the new member by telephone.");
        } else {
            self.warn("The proposed keys cannot be read, so there is no code to compare. Do not sign.");
        }
        let Some(certificate) = certificate else { return };
        // A member keeps its original ID after renewing its certificate, so compare the proposed certificate with both
        // the member's ID and its current certificate.
        let is_known = |known: &Member| {
            let renewed = Certificate::from_pem(&known.certificate);
            known.id == certificate.id() || renewed.is_ok_and(|renewed| renewed.id() == certificate.id())
        };
        if members.iter().any(is_known) {
            self.warn(
                "This organisation is already a member. Its record will be replaced, and it will have to join again.",
            );
        }
    }

    fn removed_member(&mut self, id: &str, records: &CurrentRecords<'_>) {
        self.text("Member", records.names.of(id));
        self.digest("Key", id);
        if records.me == Some(id) {
            self.warn("This is you.");
        }
        let left = records.holders().filter(|member| member.id != id).count();
        let has_share = records.holders().any(|member| member.id == id);
        if has_share && u64::try_from(left).is_ok_and(|left| left < records.recovery_threshold) {
            self.warn(format!(
                "Recovery requires {} shares, but only {left} would remain. Lower the number of required shares \
                 first.",
                records.recovery_threshold
            ));
        }
    }

    /// Lists the members that receive recovery shares as part of a removal.
    fn new_holders(&mut self, arguments: &Value, records: &CurrentRecords<'_>) {
        let holders = arguments.list("recovery_keys").iter().map(|key| string_argument(key, "member_id"));
        for holder in holders {
            self.text("Receives a recovery share", records.names.of(holder));
        }
    }

    /// Adds the fields of a JSON object that are not described elsewhere.
    fn data(&mut self, label: &'static str, data: Option<&Value>, told: &[&str]) {
        let mut rest = data.and_then(Value::as_object).cloned().unwrap_or_default();
        rest.retain(|name, _| !told.contains(&name.as_str()));
        if !rest.is_empty() {
            self.text(label, Value::from(rest).to_string());
        }
    }

    /// Describes who can accept an invitation, or who no longer can.
    fn invitation(&mut self, arguments: &Value) {
        let claims = arguments.get("claims").and_then(Value::as_object);
        let is_removal = string_argument(arguments, "type") == "remove";
        let names_one = |claim: &String| claim != "tid";
        let is_for_all = claims.is_some_and(|claims| !claims.keys().any(names_one));
        for (claim, values) in claims.into_iter().flatten() {
            let label = match claim.as_str() {
                "tid" => "Organisation",
                "appid" => "Application",
                _ => "Signs in as",
            };
            for value in as_list(values) {
                self.text(label, unquoted(value));
            }
        }
        if is_removal {
            self.add_consequence(
                "The invitation will no longer apply to this user. Anyone who has already accepted it is unaffected.",
            );
            return;
        }
        self.add_consequence(
            "The user accepts the invitation with a Microsoft account. The members then hold a second vote to admit \
             the user.",
        );
        if is_for_all {
            self.warn("Anyone in this organisation can accept the invitation.");
        }
    }

    fn member_data(&mut self, arguments: &Value, records: &CurrentRecords<'_>) {
        let id = string_argument(arguments, "member_id");
        let Some(before) = records.members.iter().find(|member| member.id == id) else {
            return;
        };
        let data = arguments.get("member_data").cloned().unwrap_or_default();
        self.add_consequence("This information is public and is recorded permanently in the ledger.");
        match (before.is_counted(), protocol::is_counted(&data)) {
            (true, false) => self.warn("This member will lose its vote."),
            (false, true) => {
                self.warn("This member will gain a vote, and nothing will be accepted without its approval.")
            }
            _ => {}
        }
        self.change = Some((before.member_data.clone(), data));
    }
}

fn recovery_share(arguments: &Value) -> String {
    let name = arguments.get("member_data").and_then(protocol::given_name);
    let name = text_diff::one_line(name.unwrap_or("the new member"));
    let has_key = arguments.get("encryption_pub_key").is_some_and(Value::is_string);
    match arguments.text("recovery_role") {
        Some("Owner") if has_key => format!(
            "{name} receives the whole recovery secret when it becomes active, and can then decrypt all stored \
                 secrets alone"
        ),
        None | Some("Participant") if has_key => format!(
            "{name} receives a recovery share when it becomes active. A quorum of the shares can decrypt all \
                 stored secrets, including earlier ones"
        ),
        _ => format!("{name} receives no recovery share"),
    }
}

fn as_member(arguments: &Value) -> Member {
    Member::newcomer(String::new(), arguments.get("member_data").cloned().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use crypto::{
        Curve, SigningKey,
        issue::{Validity, self_signed},
    };
    use serde_json::json;

    use super::{
        super::tests::{member, words},
        *,
    };

    #[test]
    fn each_recovery_role_is_described() {
        for (key, role, expected) in [
            (Some("key"), None, "birch receives a recovery share"),
            (Some("key"), Some("Participant"), "birch receives a recovery share"),
            (Some("key"), Some("Owner"), "birch receives the whole recovery secret"),
            (Some("key"), Some("NonParticipant"), "birch receives no recovery share"),
            (None, None, "birch receives no recovery share"),
        ] {
            let args =
                json!({ "member_data": { "identifier": "birch" }, "encryption_pub_key": key, "recovery_role": role });
            let lines = recovery_shares(&[Action::new("set_member", args)]);
            assert!(lines.len() == 1 && lines[0].starts_with(expected), "{lines:?}");
        }
    }

    #[test]
    fn newcomer_without_data_or_readable_keys_is_not_described_as_harmless() {
        let described = words("set_member", &json!({"cert": ""}), &[]);
        assert!(described.follows[0].contains("without its vote"), "{described:?}");
        assert!(described.warnings[0].contains("no code to compare"), "{described:?}");
    }

    #[test]
    fn all_signed_member_fields_are_described() {
        let data = json!({"identifier": "x", "cgsRoles": {"cgsOperator": "true"}});
        let arguments =
            json!({"cert": "", "member_data": data, "encryption_pub_key": "k", "recovery_role": "Owner", "moon": 1});
        let words = words("set_member", &arguments, &[]);
        let said = format!("{:?}", words.facts);
        for part in ["Rules maintainer", "cgsOperator", "receives the whole recovery secret", "moon: 1"] {
            assert!(said.contains(part), "{part}: {said}");
        }
        assert!(words.warnings[0].contains("read all secrets"), "{:?}", words.warnings);
    }

    #[test]
    fn only_same_certificate_replaces_member_record() {
        let key = SigningKey::generate(Curve::P256).unwrap();
        let now = client::now();
        let certificate = |from| self_signed(&key, "uni", &[], Validity { from, days: 365 }).unwrap();
        let known = certificate(now - 86_400);
        let renewed = certificate(now);
        let members = [member(&known.id(), "uni", &known.to_pem())];
        let set = |certificate: &Certificate, name: &str| {
            words("set_member", &json!({"cert": certificate.to_pem(), "member_data": {"identifier": name}}), &members)
        };
        assert!(set(&known, "uni").warnings[0].contains("have to join again"));
        assert_eq!(set(&renewed, "university").warnings, [""; 0]);
        let new = words("set_member", &json!({"cert": renewed.to_pem(), "member_data": {"identifier": "x"}}), &[]);
        assert_eq!((new.warnings.len(), new.follows[0].contains("nothing is accepted without its vote")), (0, true));
        assert!(new.facts.contains(&("Key", SignedValue::Digest(renewed.id()))));
    }

    #[test]
    fn warns_if_removal_leaves_too_few_shares() {
        let members = [member("a", "ada", ""), member("b", "birch", ""), member("c", "cedar", "")];
        let remove = |id: &str, members: &[Member]| words("remove_member", &json!({"member_id": id}), members).warnings;
        assert_eq!(remove("b", &members), Vec::<String>::new());
        assert_eq!(remove("a", &members), ["This is you."]);
        assert!(remove("b", &members[..2])[0].contains("only 1 would remain"));
    }

    #[test]
    fn warns_if_member_loses_vote() {
        let members = [member("a", "ada", "")];
        let data = json!({"identifier": "ada", "isOperator": true});
        let changed = words("set_member_data", &json!({"member_id": "a", "member_data": data}), &members);
        assert_eq!(changed.warnings, ["This member will lose its vote."]);
        assert_eq!(changed.change, Some((json!({"identifier": "ada"}), data)));
    }
}
