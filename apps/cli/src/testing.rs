//! Fixtures that the unit tests of this crate share.

use serde_json::json;
use tasks::members::directory::MemberDirectory;

pub(crate) fn people() -> MemberDirectory {
    let member = |id: &str, name: &str| {
        let data = json!({ "identifier": name });
        let member = json!({
            "memberId": id, "certificate": "", "memberData": data, "recoveryRole": "Participant", "status": "Active",
        });
        serde_json::from_value(member).unwrap()
    };
    MemberDirectory::new(vec![member("aaaa1111", "ada"), member("aaaa2222", "birch"), member("bbbb", "birch")])
}
