//! The configuration of an S3 store: an identity provider and a role in AWS IAM, or their equivalents in MinIO.

use owner_services::{OUTPUT_FOLDER, S3Store};
use protocol::owner_access::AWS_AUDIENCE;
use serde_json::{Map, Value, json};
use toolkit::error::{Result, usage};

use super::{
    accepted_tokens::AcceptedTokens,
    script::{Section, with_input, words},
};

const POLICY_VERSION: &str = "2012-10-17";

const OUTPUTS_COMMENT: &str = "The policy also allows writing, but only to the folder for job outputs.";

/// MinIO names an OpenID provider's role after the base64url SHA-1 digest of its client ID, which is [`AWS_AUDIENCE`].
const MINIO_ROLE_ID: &str = "oxnUw3DAuQF1uggjXGxI2AmW8IA";

/// The longest MinIO session if trusted hosts are allowed, which is also the default maximum of an AWS role. An
/// operator can sign in without the sidecar, and MinIO would otherwise let it choose a session of up to a year.
const MAX_SESSION_SECONDS: &str = "3600";

/// Returns the role that a MinIO server in `region`, which can be empty, creates for the printed configuration.
pub(in crate::commands::data) fn minio_role(region: &str) -> String {
    format!("arn:minio:iam:{region}::role/{MINIO_ROLE_ID}")
}

pub(super) fn section(
    store: &S3Store,
    minio_alias: &str,
    allows_outputs: bool,
    tokens: &AcceptedTokens,
) -> Result<Section> {
    // Policies treat these characters as wildcards or variables.
    if store.key("").contains(['*', '?', '$']) {
        return Err(usage!(
            "a policy cannot be limited to the prefix {:?}. Set a store whose prefix has no *, ? or $",
            store.prefix
        ));
    }
    if store.role.starts_with("arn:minio:") {
        Ok(minio(store, minio_alias, allows_outputs, tokens))
    } else {
        aws(store, allows_outputs, tokens)
    }
}

/// Returns the statements that let a session read the store's objects, and write job outputs if that is allowed.
fn access_statements(store: &S3Store, partition: &str, allows_outputs: bool) -> Vec<Map<String, Value>> {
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
        statements.push(allow(
            &["s3:PutObject", "s3:AbortMultipartUpload"],
            &format!("{OUTPUT_FOLDER}/*"),
        ));
    }
    statements
}

fn minio(store: &S3Store, alias: &str, allows_outputs: bool, tokens: &AcceptedTokens) -> Section {
    let name = &tokens.name;
    let mut section = Section::new("minio");
    section.ignores_pins = Some("MinIO");
    section.comment(
        "MinIO: let the clean rooms of this contract read your encrypted files.\n\
         MinIO gives its role to every token from the issuer, so the policy must test the subject.\n\
         Keep both conditions, because a request header can satisfy the plain test on its own.",
    );
    if allows_outputs {
        section.comment(OUTPUTS_COMMENT);
    }
    // A request header or query parameter named `Sub` overrides the condition key `jwt:sub`, but not the variable of
    // the same name. The second condition therefore ties the key to the token.
    let condition = json!({
        "StringEquals": { "jwt:sub": tokens.subjects },
        "ForAllValues:StringEquals": { "jwt:sub": ["${jwt:sub}"] },
    });
    let mut statements = Vec::new();
    for mut statement in access_statements(store, "aws", allows_outputs) {
        statement.insert("Condition".into(), condition.clone());
        statements.push(Value::from(statement));
    }
    if tokens.allows_trusted_host {
        section.comment("Limit sessions to an hour. MinIO applies this limit to every token from the issuer.");
        statements.push(json!({
            "Effect": "Deny",
            "Action": ["sts:AssumeRoleWithWebIdentity"],
            "Condition": { "NumericGreaterThan": { "sts:DurationSeconds": MAX_SESSION_SECONDS } },
        }));
    }
    // By default, any session can create an access key for itself that never expires.
    statements.push(json!({ "Effect": "Deny", "Action": ["admin:CreateServiceAccount"] }));
    let policy = json!({ "Version": POLICY_VERSION, "Statement": statements });
    let create = words(&["mc", "admin", "policy", "create", alias, name, "/dev/stdin"]);
    section.command(with_input(&create, &policy));

    section.comment(
        "Trust the issuer, and keep the policies of other contracts. MinIO can trust only one cgs service.\n\
         It must be able to fetch the issuer URL, so put any private CA into its certs/CAs directory.",
    );
    let config_url = format!("{}/.well-known/openid-configuration", tokens.issuer);
    let target = words(&[alias, "identity_openid:cgs"]);
    section.command(format!("settings=$(mc admin config get {target} 2>/dev/null || true)"));
    let setting = |key: &str| format!("printf '%s\\n' \"$settings\" | sed -n 's/.* {key}=\\([^ ]*\\).*/\\1/p'");
    let fix = "Use another MinIO server, or remove this check if the address belongs to the same service.";
    section.keep_other_key_source(&setting("config_url"), &config_url, fix);
    section.command(format!(
        "others=$({} |\n    tr , '\\n' | grep -vxF -e '' -e {name} | tr '\\n' ,)",
        setting("role_policy")
    ));
    section.command(format!(
        "mc admin config set {target} {} \\\n    client_id={AWS_AUDIENCE} client_secret=unused \
         \"role_policy=${{others}}{name}\"",
        words(&[&format!("config_url={config_url}")])
    ));
    section.comment("Restart MinIO, which applies the OpenID configuration only at startup.");
    // MinIO sometimes stops before it has answered, which `mc` reports like a refusal. A second attempt
    // distinguishes the two.
    let restart = words(&["mc", "admin", "service", "restart", "--json", "--wait", alias]);
    let ready = words(&["mc", "ready", alias]);
    section.command(format!("{restart} ||\n    {{ {ready}; {restart}; }}"));

    section.field("policyName", name.as_str());
    section.field("policy", policy);
    let openid =
        json!({ "config_url": config_url, "client_id": AWS_AUDIENCE, "client_secret": "unused", "role_policy": name });
    section.field("openid", openid);
    section.field("roleArn", store.role.as_str());
    section
}

fn aws(store: &S3Store, allows_outputs: bool, tokens: &AcceptedTokens) -> Result<Section> {
    let invalid = || {
        usage!(
            "the store's role {:?} does not have the form arn:aws:iam::ACCOUNT:role/NAME. Correct it with `cgs data \
             store`",
            store.role
        )
    };
    let parts: Vec<&str> = store.role.splitn(6, ':').collect();
    let ["arn", partition, "iam", _, account, resource] = parts.as_slice() else {
        return Err(invalid());
    };
    let (path, role) = resource
        .strip_prefix("role")
        .and_then(|path| path.rsplit_once('/'))
        .ok_or_else(invalid)?;
    let provider = tokens.issuer.trim_start_matches("https://");
    let provider_arn = format!("arn:{partition}:iam::{account}:oidc-provider/{provider}");

    let mut required = Map::from_iter([
        (format!("{provider}:aud"), json!(AWS_AUDIENCE)),
        (format!("{provider}:sub"), json!(tokens.subjects)),
    ]);
    let pins = tokens.pins.claims();
    required.extend(pins.map(|(claim, values)| (format!("aws:RequestTag/{claim}"), json!(values))));
    // AWS refuses a token that has session tags unless the trust policy allows `sts:TagSession`.
    let trust = json!({ "Version": POLICY_VERSION, "Statement": [{
        "Effect": "Allow",
        "Principal": { "Federated": provider_arn },
        "Action": ["sts:AssumeRoleWithWebIdentity", "sts:TagSession"],
        "Condition": { "StringEquals": required },
    }]});
    let statements = access_statements(store, partition, allows_outputs);
    let permissions = json!({ "Version": POLICY_VERSION, "Statement": statements });

    let mut section = Section::new("aws");
    section.comment("AWS: trust the issuer. Publish the token signing keys at the issuer URL first.");
    section.command(format!(
        "aws iam get-open-id-connect-provider --open-id-connect-provider-arn {} >/dev/null 2>&1 ||\n    aws iam \
         create-open-id-connect-provider --url {} --client-id-list {AWS_AUDIENCE}",
        words(&[&provider_arn]),
        words(&[&tokens.issuer])
    ));
    section.comment(
        "Let the clean rooms of this contract assume the role.\n\
         If the role already exists, this command fails. Add the statement to its trust policy instead.",
    );
    section.command(format!(
        "aws iam create-role {} --assume-role-policy-document {}",
        words(&["--role-name", role, "--path", &format!("{path}/")]),
        words(&[&format!("{trust:#}")])
    ));
    section.comment("Let the role read your encrypted files.");
    if allows_outputs {
        section.comment(OUTPUTS_COMMENT);
    }
    section.command(format!(
        "aws iam put-role-policy {} --policy-document {}",
        words(&["--role-name", role, "--policy-name", &tokens.name]),
        words(&[&format!("{permissions:#}")])
    ));
    section.field("providerArn", provider_arn);
    section.field("roleArn", store.role.as_str());
    section.field("trustPolicy", trust);
    section.field("policyName", tokens.name.as_str());
    section.field("policy", permissions);
    Ok(section)
}
