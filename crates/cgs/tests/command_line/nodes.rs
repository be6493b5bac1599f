//! Tests changes to a service's set of nodes.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a panic is the failure report of a test"
)]

use serde_json::json;

use crate::support::{Node, open_service};

#[test]
fn replacing_only_node_loses_no_data() {
    let (scratch, mut node, founder) = open_service();
    founder.write("trial.json", &json!({"purpose": "a trial"}));
    founder
        .run_line("contract create trial --file trial.json")
        .expect_exit(0);
    let old = founder.run_json("node list")[0]["nodeId"].as_str().unwrap().to_owned();
    let _second = Node::join(scratch.path(), "second", &node);
    let replaced = founder.run_json(&format!("node replace {}", &old[..8]));
    assert_eq!(replaced["replaced"], old.as_str());
    assert_eq!(node.exit_code(), Some(0), "{}", node.log());
    let nodes = founder.run_json("node list");
    assert_eq!(
        (nodes.as_array().unwrap().len(), &nodes[0]["role"]),
        (1, &json!("primary")),
        "{nodes:#}"
    );
    assert_eq!(nodes[0]["nodeId"], replaced["by"]);
    assert_eq!(founder.run_json("contract show trial")["data"]["purpose"], "a trial");
    founder
        .run_line("contract create second --file trial.json")
        .expect_exit(0);
}
