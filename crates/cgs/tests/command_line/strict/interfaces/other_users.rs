//! Checks which users of a machine can use an agent's key.

use std::{os::unix::process::CommandExt, process::Command};

use super::{Consortium, Interface, Server};
use crate::support::http::Response;

/// Sends a request as the user `nobody`, with further `options` for curl.
fn send_as_other_user(server: &Server, path: &str, options: &[&str]) -> Response {
    let mut curl = Command::new("curl");
    curl.uid(65_534)
        .args(["--silent", "--include", "--noproxy", "*", "--max-time", "120"])
        .args(["--header", "content-type: application/json"])
        .args(options)
        .arg(format!("{}{path}", server.origin));
    Response::parse(&curl.output().unwrap().stdout).unwrap()
}

#[test]
#[ignore = "needs root, curl"]
fn d79_agent_refuses_other_users() {
    let consortium = Consortium::found();
    let agent = Server::start(Interface::Agent, &consortium.founder, "me");
    let draft = r#"{"data": "Counts of people."}"#;
    let put = |path| send_as_other_user(&agent, path, &["--request", "PUT", "--data", draft]);
    let get = |path| send_as_other_user(&agent, path, &[]);
    let own = serde_json::from_str(draft).unwrap();
    assert_eq!(agent.client("owner").call("PUT", "/contracts/earlier-study", &own, &[]).status, 200);

    let refused = put("/contracts/later-study");
    assert!(refused.status == 401 && refused.text.contains("AgentTokenMissing"), "{refused:?}");
    assert_eq!(get("/ui/contracts").status, 401);
    for path in ["/contracts", "/ui/contracts"] {
        let listed = agent.client("owner").get(path).text;
        assert!(listed.contains("earlier-study") && !listed.contains("later-study"), "{listed}");
    }
}
