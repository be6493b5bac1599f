//! Tests a client whose HTTP/2 session the node closes between two requests.

use std::{thread, time::Duration};

use serde_json::json;

use crate::support::open_service_with;

#[test]
fn write_succeeds_after_a_prompt_that_outlasts_the_session() {
    let (_scratch, _node, founder) = open_service_with(|node| node["idle_connection_timeout"] = json!("1s"));
    founder.online("me", async |service| {
        service.contracts(None).await?;
        tokio::time::sleep(Duration::from_millis(20)).await;
        // A prompt blocks the runtime in the same way.
        thread::sleep(Duration::from_secs(2));
        service.put_contract("late", &json!("text"), None).await?;
        assert_eq!(service.contracts(None).await?, ["late"]);
        Ok(())
    });
}
