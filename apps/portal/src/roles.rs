//! Maps the groups reported by the identity provider to user roles and permissions.

use serde_json::{Map, Value};
use web_ui::FormPermission;

use crate::config::RoleSettings;

pub(crate) type Claims = Map<String, Value>;

/// A user's roles. Every role includes read access.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(crate) struct Roles {
    pub(crate) read: bool,
    pub(crate) draft: bool,
    pub(crate) sign: bool,
    pub(crate) keys: bool,
    pub(crate) ask: bool,
    /// Whether the user can act as the signatory that a dual approval requires.
    pub(crate) signatory: bool,
}

impl Roles {
    /// Returns the roles granted by the groups in `claims`.
    pub(crate) fn from_claims(claims: &Claims, settings: &RoleSettings) -> Self {
        let groups = groups(claims, settings);
        let is_in = |named: &[String]| named.iter().any(|name| groups.contains(&name.as_str()));
        let draft = is_in(&settings.draft);
        let sign = is_in(&settings.sign);
        let keys = sign || is_in(&settings.keys);
        let ask = sign || is_in(&settings.ask);
        Self {
            read: draft || keys || ask || is_in(&settings.read),
            draft,
            sign,
            keys,
            ask,
            signatory: settings.signatory.is_empty() || is_in(&settings.signatory),
        }
    }

    /// Returns every role, for rendering a page with all of its signing forms.
    pub(crate) fn all() -> Self {
        Self { read: true, draft: true, sign: true, keys: true, ask: true, signatory: true }
    }

    /// Returns the names of the roles that `current` lacks.
    pub(crate) fn lost_in(self, current: Self) -> Vec<&'static str> {
        let roles = [
            ("draft", self.draft && !current.draft),
            ("sign", self.sign && !current.sign),
            ("keys", self.keys && !current.keys),
            ("ask", self.ask && !current.ask),
            ("signatory", self.signatory && !current.signatory),
        ];
        roles.into_iter().filter_map(|(name, is_lost)| is_lost.then_some(name)).collect()
    }

    /// Returns the form actions that these roles permit.
    pub(crate) fn permissions(self) -> Vec<FormPermission> {
        let mut acts = Vec::new();
        if self.read {
            acts.push(FormPermission::Look);
        }
        // Users who can ask questions must also be able to open the answers.
        if self.draft || self.ask {
            acts.push(FormPermission::Prepare);
        }
        if self.draft {
            acts.push(FormPermission::Draft);
        }
        if self.keys {
            acts.push(FormPermission::Keys);
        }
        if self.ask {
            acts.push(FormPermission::Ask);
        }
        if self.sign {
            acts.extend([
                FormPermission::Votes,
                FormPermission::Proposals,
                FormPermission::Consent,
                FormPermission::Results,
                FormPermission::Disclosures,
                FormPermission::Confirmations,
            ]);
        }
        acts
    }
}

/// Returns the user's groups from the groups claim, which may be a list or a single string.
fn groups<'a>(claims: &'a Claims, settings: &RoleSettings) -> Vec<&'a str> {
    match claim(claims, &settings.claim) {
        Some(Value::Array(groups)) => groups.iter().filter_map(Value::as_str).collect(),
        Some(Value::String(group)) => vec![group.as_str()],
        _ => Vec::new(),
    }
}

/// Maximum number of groups that some providers report. Okta silently omits the rest.
const MAX_REPORTED_GROUPS: usize = 100;

/// Returns warnings for the portal's administrators about likely problems with a user's groups.
pub(crate) fn group_warnings(claims: &Claims, settings: &RoleSettings) -> Vec<String> {
    let groups = groups(claims, settings);
    let mut doubts = Vec::new();
    if groups.len() >= MAX_REPORTED_GROUPS {
        doubts.push(format!(
            "the identity provider sent {} groups and may have omitted others: configure it to send only the groups \
             that the portal uses",
            groups.len()
        ));
    }
    let named = [&settings.read, &settings.draft, &settings.sign, &settings.keys, &settings.ask, &settings.signatory];
    for named in named.into_iter().flatten() {
        let is_like = |group: &&&str| group.to_lowercase() == named.to_lowercase() && *group != named;
        if let Some(group) = groups.iter().find(is_like) {
            doubts.push(format!(
                "the group {group:?} differs from {named:?} only in case: use the identity provider's spelling in \
                 the configuration"
            ));
        }
    }
    doubts.dedup();
    doubts
}

/// Returns an explanation if the groups claim is missing, which indicates a misconfigured identity provider.
pub(crate) fn missing_groups(claims: &Claims, settings: &RoleSettings) -> Option<String> {
    let name = &settings.claim;
    if claim(claims, name).is_some() {
        return None;
    }
    // Microsoft Entra ID omits the groups claim for users in more than 200 groups.
    let has_too_many =
        claims.contains_key("hasgroups") || claims.get("_claim_names").and_then(|names| names.get(name)).is_some();
    Some(if has_too_many {
        format!(
            "the identity provider omitted the {name} claim because the user is in too many groups: configure it to \
             send application roles instead"
        )
    } else {
        format!("the identity provider did not send the {name} claim (roles.claim)")
    })
}

/// Returns whether an action is binding on the member.
pub(crate) fn is_signature(act: FormPermission) -> bool {
    !matches!(act, FormPermission::Look | FormPermission::Prepare | FormPermission::Draft)
}

/// Looks up a claim by name or by JSON pointer.
pub(crate) fn claim<'a>(claims: &'a Claims, name: &str) -> Option<&'a Value> {
    let Some(pointer) = name.strip_prefix('/') else {
        return claims.get(name);
    };
    let (first, rest) = pointer.split_once('/').unwrap_or((pointer, ""));
    let value = claims.get(&first.replace("~1", "/").replace("~0", "~"))?;
    if rest.is_empty() { Some(value) } else { value.pointer(&format!("/{rest}")) }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn settings(claim: &str) -> RoleSettings {
        let group = |name: &str| vec![name.to_owned()];
        RoleSettings {
            claim: claim.into(),
            read: group("staff"),
            draft: group("engineering"),
            sign: group("legal"),
            keys: group("data"),
            ask: group("analysts"),
            signatory: group("board"),
        }
    }

    fn roles(claims: Value, claim: &str) -> [bool; 3] {
        let Value::Object(claims) = claims else { panic!("no claims") };
        let Roles { read, draft, sign, .. } = Roles::from_claims(&claims, &settings(claim));
        [read, draft, sign]
    }

    #[test]
    fn groups_grant_roles_and_every_role_can_read() {
        assert_eq!(roles(json!({"groups": ["legal", "x"]}), "groups"), [true, false, true]);
        assert_eq!(roles(json!({"groups": "engineering"}), "groups"), [true, true, false]);
        assert_eq!(roles(json!({"groups": ["Legal", 7]}), "groups"), [false; 3]);
        assert_eq!(roles(json!({}), "groups"), [false; 3]);
        let nested = json!({"realm_access": {"roles": ["staff"]}});
        assert_eq!(roles(nested, "/realm_access/roles"), [true, false, false]);
    }

    #[test]
    fn data_keys_have_separate_role() {
        let claims = json!({"groups": ["data"]});
        let roles = Roles::from_claims(claims.as_object().unwrap(), &settings("groups"));
        assert!(roles.read && !roles.signatory);
        assert_eq!(roles.permissions(), [FormPermission::Look, FormPermission::Keys]);
    }

    #[test]
    fn ask_role_grants_no_other_signing_permission() {
        let claims = json!({"groups": ["analysts"]});
        let roles = Roles::from_claims(claims.as_object().unwrap(), &settings("groups"));
        assert_eq!(roles.permissions(), [FormPermission::Look, FormPermission::Prepare, FormPermission::Ask]);
    }

    #[test]
    fn warns_about_case_mismatch_and_truncated_groups() {
        let doubts = |groups: Value| {
            let claims = json!({ "groups": groups });
            super::group_warnings(claims.as_object().unwrap(), &settings("groups"))
        };
        assert_eq!(doubts(json!(["legal", "x"])), [""; 0]);
        assert!(doubts(json!("Legal"))[0].starts_with("the group \"Legal\" differs from \"legal\""));
        let many: Vec<String> = (0..100).map(|number| format!("group-{number}")).collect();
        assert!(doubts(json!(many))[0].contains("sent 100 groups"));
    }

    #[test]
    fn missing_groups_are_explained() {
        let why = |claims: Value| missing_groups(claims.as_object().unwrap(), &settings("groups"));
        assert_eq!(why(json!({"groups": []})), None);
        assert!(why(json!({"sub": "1"})).unwrap().contains("did not send the groups claim"));
        for many in [json!({"_claim_names": {"groups": "src1"}}), json!({"hasgroups": true})] {
            assert!(why(many).unwrap().contains("too many groups"));
        }
    }

    #[test]
    fn no_role_permits_member_key_actions() {
        assert!(!Roles::all().permissions().contains(&FormPermission::MemberKey));
        assert_eq!(Roles::default().permissions(), []);
    }
}
