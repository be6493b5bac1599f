//! The permissions on an S3 store, in the policy language that AWS and MinIO share.

use owner_services::{OUTPUT_FOLDER, S3Store};
use serde_json::{Map, Value, json};
use tasks::error::{Result, bail};

pub(super) const POLICY_VERSION: &str = "2012-10-17";

pub(super) const OUTPUTS_COMMENT: &str = "The policy also allows writing, but only to the folder for job outputs.";

/// Returns the statements that let a session read the store's objects, and write job outputs if that is allowed.
pub(super) fn access_statements(
    store: &S3Store,
    partition: &str,
    allows_outputs: bool,
) -> Result<Vec<Map<String, Value>>> {
    // Policies treat these characters as wildcards or variables.
    if store.key("").contains(['*', '?', '$']) {
        bail!("a policy cannot be limited to the prefix {:?}. Set a store whose prefix has no *, ? or $", store.prefix);
    }
    let allow = |actions: &[&str], pattern: &str| {
        let objects = format!("arn:{partition}:s3:::{}/{}", store.bucket, store.key(pattern));
        Map::from_iter([
            ("Effect".to_owned(), json!("Allow")),
            ("Action".to_owned(), json!(actions)),
            ("Resource".to_owned(), json!([objects])),
        ])
    };
    let mut statements = vec![allow(&["s3:GetObject"], "*")];
    if allows_outputs {
        statements.push(allow(&["s3:PutObject", "s3:AbortMultipartUpload"], &format!("{OUTPUT_FOLDER}/*")));
    }
    Ok(statements)
}
