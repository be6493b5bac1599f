//! Looks up a service's members by ID and by name, and handles the data that the consortium stores about them.

use client::{Member, Names};
use itertools::Itertools;
use serde_json::{Map, Value, json};
use text_diff::one_line;

use crate::{
    error::{Result, TaskError, argument, did_you_mean, usage},
    hint::Hint,
    note, short,
};

const MIN_ID_PREFIX: usize = 4;

/// A service's members, searchable by ID and by name.
#[derive(Debug)]
pub struct MemberDirectory {
    members: Vec<Member>,
    names: Names,
}

impl MemberDirectory {
    pub fn new(members: Vec<Member>) -> Self {
        Self { names: Names::new(&members), members }
    }

    pub fn iter(&self) -> impl Iterator<Item = &Member> {
        self.members.iter()
    }

    pub fn members(&self) -> &[Member] {
        &self.members
    }

    pub fn names(&self) -> &Names {
        &self.names
    }

    pub fn name<'a>(&'a self, id: &'a str) -> &'a str {
        self.names.of(id)
    }

    /// Replaces member IDs in `text` with names, even where an ID is part of a longer one such as `ID_data-key`. Names
    /// are escaped so that they cannot close a quotation or start a new line.
    pub fn replace_ids_with_names(&self, text: &str) -> String {
        self.members.iter().filter(|member| text.contains(&member.id)).fold(text.to_owned(), |text, member| {
            let name = one_line(self.name(&member.id)).replace('"', "\\\"");
            text.replace(&format!("m[{}]", member.id), &member.id).replace(&member.id, &name)
        })
    }

    /// Replaces each `m[ID]` in a service error message with the member's name and short ID.
    pub fn replace_ids_in_refusal(&self, text: &str) -> String {
        self.members.iter().fold(text.to_owned(), |text, member| {
            let (name, id) = (one_line(self.name(&member.id)), short(&member.id));
            // Append the short ID only if the display name does not already include it, as it does if the member has no
            // name or shares its name with another member.
            let shown =
                if name.contains(id.get(..8).unwrap_or(id)) { name.into_owned() } else { format!("{name} ({id})") };
            text.replace(&format!("m[{}]", member.id), &shown)
        })
    }

    pub fn id(&self, who: &str) -> Result<String> {
        self.find(who).map(|member| member.id.clone())
    }

    pub fn ids(&self, who: &[String]) -> Result<Vec<String>> {
        who.iter().map(|who| self.id(who)).collect()
    }

    /// Finds a member by name, ID or ID prefix.
    pub fn find(&self, who: &str) -> Result<&Member> {
        if let Some(member) = self.members.iter().find(|member| member.id == who) {
            return Ok(member);
        }
        // Members choose their own names, so a name that is a prefix of another member's ID must not take precedence
        // over that ID.
        let is_meant = |member: &&Member| {
            member.name() == Some(who) || self.name(&member.id) == who || (who.len() >= 4 && member.id.starts_with(who))
        };
        match self.members.iter().filter(is_meant).at_most_one() {
            Ok(Some(member)) => Ok(member),
            Err(_) => Err(argument!("{who:?} matches more than one member. Use the full ID")),
            Ok(None) => {
                let names = self.members.iter().map(|member| self.name(&member.id));
                let question = did_you_mean(who, names);
                let note = note!("member {who:?} not found").then(Hint::ListMembers).text(question);
                Err(TaskError::noted(TaskError::Usage, note))
            }
        }
    }
}

/// Returns a member's roles as a comma-separated list. A member without an operator role can vote.
pub fn roles(member: &Member) -> String {
    let flags = [("isOperator", "operator"), ("isRecoveryOperator", "recovery operator")];
    let mut roles: Vec<&str> = flags.into_iter().filter(|(flag, _)| member.flag(flag)).map(|(_, name)| name).collect();
    roles.extend(["cgsOperator", "contractOperator"].into_iter().filter(|role| member.has_role(role)));
    if member.is_counted() {
        roles.push("votes");
    }
    roles.join(", ")
}

/// Finds an ID by a unique prefix. `list` says where to see all IDs.
pub fn find_id<'a>(noun: &str, list: Hint, ids: impl Iterator<Item = &'a str>, who: &str) -> Result<&'a str> {
    let meant = |id: &&str| *id == who || (who.len() >= MIN_ID_PREFIX && id.starts_with(&who.to_ascii_lowercase()));
    match ids.filter(meant).at_most_one() {
        Ok(Some(id)) => Ok(id),
        Err(_) => Err(argument!("{who:?} matches more than one {noun}. Use the full ID")),
        Ok(None) => Err(usage!("{noun} {who:?} not found").then(list)),
    }
}

// Member data and user data, which a proposal replaces as a whole.

/// Returns a warning that lists the stored fields missing from the new data, or `None` if no field would be removed.
pub fn removed_fields(now: &Value, new: &Map<String, Value>) -> Option<String> {
    let names = now.as_object()?.keys().filter(|name| !new.contains_key(*name));
    let names: Vec<String> = names.map(|name| Value::from(name.as_str()).to_string()).collect();
    (!names.is_empty()).then(|| {
        format!(
            "warning: this proposal replaces all stored data and would remove {}. To keep these fields, add them to \
             the --data file and propose again",
            names.join(", ")
        )
    })
}

/// Converts a member's name to a file name that `cgs member keygen` accepts.
pub fn file_name(name: &str) -> String {
    let allowed = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let plain: String = name.chars().map(|c| if allowed(c) { c } else { '-' }).collect();
    match plain.trim_matches(['.', '-']) {
        "" => "member".into(),
        plain => plain.chars().take(64).collect(),
    }
}

/// Returns a member as commands print it in JSON, with the empty fields that the service omits.
pub fn member_json(member: &Member) -> Value {
    let mut shown = json!(member);
    let fields = json!({ "certificate": member.certificate, "publicEncryptionKey": member.public_encryption_key });
    crate::files::extend(&mut shown, "", fields);
    shown
}

#[cfg(test)]
mod tests {

    use super::*;

    #[test]
    fn members_are_found_by_name_id_or_id_prefix() {
        let people = people();
        assert_eq!(people.find("ada").unwrap().id, "aaaa1111");
        assert_eq!(people.find("aaaa2").unwrap().id, "aaaa2222");
        assert_eq!(people.find("bbbb").unwrap().id, "bbbb");
        for (who, says) in
            [("birch", "more than one"), ("aaaa", "more than one"), ("bbb", "not found"), ("x", "not found")]
        {
            assert!(people.find(who).unwrap_err().to_string().contains(says), "{who}");
        }
        let mut hostile = people.members.clone();
        hostile[2].member_data = json!({"identifier": "aaaa1"});
        let hostile = MemberDirectory::new(hostile);
        assert!(hostile.find("aaaa1").unwrap_err().to_string().contains("more than one"));
        assert_eq!(hostile.find("aaaa1111").unwrap().name(), Some("ada"));
        assert_eq!(
            people.replace_ids_with_names("m[aaaa2222], bbbb_key, cccc"),
            "birch (aaaa2222), birch (bbbb)_key, cccc"
        );
        assert_eq!(
            people.replace_ids_in_refusal("m[aaaa1111], m[aaaa2222], m[cccc], aaaa1111_key"),
            "ada (aaaa1111), birch (aaaa2222), m[cccc], aaaa1111_key"
        );
        assert_eq!((people.name("aaaa1111"), people.name("0123456789abcdef")), ("ada", "0123456789ab"));
    }

    #[test]
    fn ids_are_found_by_a_unique_prefix() {
        let of = |who| find_id("user", Hint::ListUsers, ["aaaa11", "aaaa22", "bbbb"].into_iter(), who);
        assert_eq!((of("aaaa1").unwrap(), of("BBBB").unwrap()), ("aaaa11", "bbbb"));
        for (who, says) in [("aaaa", "more than one"), ("bbb", "list of users"), ("", "not found")] {
            assert!(of(who).unwrap_err().to_string().contains(says), "{who}");
        }
    }

    #[test]
    fn warning_lists_removed_fields() {
        let of = |now: Value, new: Value| removed_fields(&now, new.as_object().unwrap());
        let now = json!({"identifier": "ada", "isOperator": true, "tenantId": "t"});
        let warning = of(now.clone(), json!({"tenantId": "u"})).unwrap();
        assert!(warning.contains("would remove \"identifier\", \"isOperator\""), "{warning}");
        assert_eq!(of(now.clone(), now), None);
        assert_eq!(of(Value::Null, json!({"a": 1})), None);
    }

    fn people() -> MemberDirectory {
        let member = |id: &str, name: &str| {
            let data = json!({ "identifier": name });
            let member = json!({
                "memberId": id, "certificate": "", "memberData": data, "recoveryRole": "Participant", "status": "Active",
            });
            serde_json::from_value(member).unwrap()
        };
        MemberDirectory::new(vec![member("aaaa1111", "ada"), member("aaaa2222", "birch"), member("bbbb", "birch")])
    }

    #[test]
    fn json_has_the_fields_that_a_member_lacks() {
        let shown = member_json(&Member::newcomer("m".into(), Value::Null));
        assert_eq!(
            (shown.get("certificate"), shown.get("publicEncryptionKey")),
            (Some(&json!("")), Some(&Value::Null))
        );
    }
}
