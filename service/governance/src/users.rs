//! API responses that describe users.

use handler::{ApiError, Output, Result};
use kv::{Tx, lossy};
use ledger::tables;
use protocol::{api::User, codes};
use schemars::JsonSchema;
use serde::Serialize;
use serde_json::Value;

use crate::{
    key_leak_scan::without_private_keys,
    stored::{self, Table, json_response},
};

/// The users who authenticate with certificates.
#[derive(Debug, Serialize, JsonSchema)]
pub struct Users {
    value: Vec<User>,
}

/// Handles `GET /gov/service/users`.
pub fn list_users(tx: &mut Tx) -> Result<Output<Users>> {
    let mut value = Vec::new();
    for (id, certificate) in tx.entries(tables::USERS_CERTS) {
        value.push(describe_user(tx, lossy(&id), lossy(&certificate))?);
    }
    Ok(json_response(&Users { value }))
}

/// Handles `GET /gov/service/users/{userId}`.
///
/// # Errors
/// 400 `InvalidResourceName`, 404 `ResourceNotFound`.
pub fn read_user(tx: &mut Tx, user_id: &str) -> Result<Output<User>> {
    stored::check("user", user_id)?;
    let Some(certificate) = tx.text(tables::USERS_CERTS, user_id) else {
        return Err(ApiError::not_found(codes::RESOURCE_NOT_FOUND, format!("User u[{user_id}] does not exist.")));
    };
    Ok(json_response(&describe_user(tx, user_id.to_owned(), certificate)?))
}

fn describe_user(tx: &mut Tx, user_id: String, certificate: String) -> Result<User> {
    let data: Option<Value> = Table::new(tables::USERS_INFO).get(tx, &user_id)?;
    Ok(User { certificate: without_private_keys(certificate), user_data: data.unwrap_or_default(), id: user_id })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::testing::{Consortium, body};

    #[test]
    fn user_response_includes_user_data() {
        let mut tx = Consortium::accepted(1).tx();
        let id = "ab".repeat(32);
        tx.put(tables::USERS_CERTS, id.clone(), "PEM");
        assert_eq!(
            body(&read_user(&mut tx, &id).unwrap()),
            json!({"certificate": "PEM", "userData": null, "userId": id})
        );
        tx.put(tables::USERS_INFO, id.clone(), r#"{"user_data":{"a":1}}"#);
        assert_eq!(body(&list_users(&mut tx).unwrap())["value"][0]["userData"], json!({"user_data": {"a": 1}}));
        assert_eq!(read_user(&mut tx, &"0".repeat(64)).unwrap_err().status, 404);
        assert_eq!(read_user(&mut tx, "x").unwrap_err().message, "'x' is not a valid hex-encoded user ID");
    }
}
