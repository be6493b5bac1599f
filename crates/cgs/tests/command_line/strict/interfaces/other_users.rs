//! Checks which users of a machine can use an agent's key.

use serde_json::json;

use super::{Consortium, Interface, Server, succeed};

#[test]
#[ignore = "needs root"]
fn d79_strict_agent_refuses_other_users() {
    let consortium = Consortium::found();
    let agent = Server::start(Interface::Agent, &consortium.founder, "me");
    let other = agent.other_user();
    let draft = json!({ "data": "Counts of people." });
    assert_eq!(other.call("PUT", "/contracts/earlier-study", &draft, &[]).status, 200);
    assert!(other.get("/ui/contracts").text.contains("earlier-study"));

    succeed(&consortium.founder, &["profile strict"]);
    let refused = other.call("PUT", "/contracts/later-study", &draft, &[]);
    assert!(
        refused.status == 401 && refused.text.contains("AgentTokenMissing"),
        "{refused:?}"
    );
    assert_eq!(other.get("/ui/contracts").status, 401);
    for path in ["/contracts", "/ui/contracts"] {
        let listed = agent.client("owner").get(path).text;
        assert!(
            listed.contains("earlier-study") && !listed.contains("later-study"),
            "{listed}"
        );
    }
}
