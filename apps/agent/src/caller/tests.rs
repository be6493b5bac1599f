use base64::prelude::*;
use serde_json::{Value, json};

use super::*;

#[test]
fn only_identity_claims_are_shown() {
    let payload = json!({"oid": "o", "tid": "t", "nonce": "hidden"}).to_string();
    let token = format!("e30.{}.c2ln", BASE64_URL_SAFE_NO_PAD.encode(payload));
    let shown = claims(&token, Some(AuthMode::MsLogin));
    assert_eq!(shown, json!({"oid": "o", "preferred_username": null, "name": null, "sub": null, "tid": "t"}));
    assert_eq!(claims("no token", None)["upn"], Value::Null);
}
