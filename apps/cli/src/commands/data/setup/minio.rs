//! The configuration of MinIO: a policy, and an OpenID provider whose role has that policy.

use crypto::shell_word;
use owner_services::S3Store;
use protocol::owner_access::AWS_AUDIENCE;
use serde_json::{Value, json};
use tasks::error::Result;

use super::{
    accepted_tokens::AcceptedTokens,
    s3::{OUTPUTS_COMMENT, POLICY_VERSION, access_statements},
    script::{Section, branch, fail, with_input, words},
};

const DEFAULT_ALIAS: &str = "minio";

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
    alias: Option<&str>,
    allows_outputs: bool,
    tokens: &AcceptedTokens,
) -> Result<Section> {
    let alias = alias.unwrap_or(DEFAULT_ALIAS);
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
    for mut statement in access_statements(store, "aws", allows_outputs)? {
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
         It must be able to fetch the issuer URL, so put any private CA into its certs/CAs directory.\n\
         MinIO needs that URL at every start, and recent versions refuse all users except root without it.\n\
         Before the URL goes away, undo this setup with cgs data setup --remove.",
    );
    let config_url = format!("{}/.well-known/openid-configuration", tokens.issuer);
    let target = read_settings(&mut section, alias, name);
    let fix = "Use another MinIO server, or remove this check if the address belongs to the same service.";
    section.keep_other_key_source(&setting("config_url"), &config_url, fix);
    section.command(format!(
        "mc admin config set {target} {} \\\n    client_id={AWS_AUDIENCE} client_secret=unused \
         \"role_policy=${{others}}{name}\"",
        shell_word(&format!("config_url={config_url}"))
    ));
    section.comment("Restart MinIO, which applies the OpenID configuration only at startup.");
    section.command(restart(alias));

    let openid =
        json!({ "config_url": config_url, "client_id": AWS_AUDIENCE, "client_secret": "unused", "role_policy": name });
    section.add_fields(json!({
        "policyName": name,
        "policy": policy,
        "openid": openid,
        "roleArn": store.role,
    }));
    Ok(section)
}

pub(super) fn removal(alias: Option<&str>, tokens: &AcceptedTokens) -> Section {
    let alias = alias.unwrap_or(DEFAULT_ALIAS);
    let name = &tokens.name;
    let mut section = Section::new("minio");
    section.comment("MinIO: delete the policy of this contract. Your files are kept.");
    section.command(words(&["mc", "admin", "policy", "remove", alias, name]));
    section.comment("Stop trusting the issuer unless another contract needs it, and restart MinIO.");
    let target = read_settings(&mut section, alias, name);
    // A previous removal can have deleted a policy, and then failed to update the list.
    section.command(format!("policies=$(mc admin policy list {})", shell_word(alias)));
    section.command(r#"others=$(echo "$others" | tr , '\n' | grep -xF -e "$policies" | tr '\n' ,)"#.into());
    let reset = format!("mc admin config reset {target}");
    // MinIO fetches the issuer's documents before it accepts any change other than a reset.
    let advice = fail("Other contracts still use the issuer URL. If it is gone, remove their setups too.");
    let keep_others = format!("mc admin config set {target} \"role_policy=${{others%,}}\" ||\n    {advice}");
    let commands = [branch("[ -z \"$others\" ]", &[reset], &[keep_others]), restart(alias)];
    let is_listed = format!("{} |\n    tr , '\\n' | grep -qxF {name}", setting("role_policy"));
    section.command(branch(&is_listed, &commands, &[]));
    section
}

/// Adds commands that set `settings` to the OpenID configuration, and `others` to its policies other than `policy`,
/// each followed by a comma. Returns the arguments with which `mc` selects that configuration.
fn read_settings(section: &mut Section, alias: &str, policy: &str) -> String {
    let target = words(&[alias, "identity_openid:cgs"]);
    // Asking for all providers succeeds even if there are none, so a failure need not be ignored.
    section.command(format!("settings=$(mc admin config get {} identity_openid)", shell_word(alias)));
    section.command(format!(
        "others=$({} |\n    tr , '\\n' | grep -vxF -e '' -e {policy} | tr '\\n' ,)",
        setting("role_policy")
    ));
    target
}

fn setting(key: &str) -> String {
    format!("printf '%s\\n' \"$settings\" | sed -n '/identity_openid:cgs /s/.* {key}=\\([^ ]*\\).*/\\1/p'")
}

/// MinIO sometimes stops before it has answered, which `mc` reports like a refusal. A second attempt distinguishes the
/// two.
fn restart(alias: &str) -> String {
    let restart = words(&["mc", "admin", "service", "restart", "--json", "--wait", alias]);
    let ready = words(&["mc", "ready", alias]);
    format!("{restart} ||\n    {{ {ready}; {restart}; }}")
}
