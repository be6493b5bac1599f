//! The configuration of AWS IAM: an identity provider, and a role that several contracts can share.

use crypto::shell_word;
use owner_services::S3Store;
use protocol::owner_access::AWS_AUDIENCE;
use serde_json::{Map, Value, json};
use tasks::error::{Result, usage};

use super::{
    accepted_tokens::AcceptedTokens,
    s3::{OUTPUTS_COMMENT, POLICY_VERSION, access_statements},
    script::{Section, branch, contains, fail, query, words},
};

/// Version 2 of the AWS CLI would otherwise wait for a key after long output.
const NO_PAGER: &str = "export AWS_PAGER=";

pub(super) fn section(store: &S3Store, allows_outputs: bool, tokens: &AcceptedTokens) -> Result<Section> {
    let IamNames { partition, path, role, provider, provider_arn } = IamNames::parse(store, tokens)?;

    let mut required = Map::from_iter([
        (format!("{provider}:aud"), json!(AWS_AUDIENCE)),
        (format!("{provider}:sub"), json!(tokens.subjects)),
    ]);
    let pins = tokens.pins.claims();
    required.extend(pins.map(|(claim, values)| (format!("aws:RequestTag/{claim}"), json!(values))));
    // AWS refuses a token that has session tags unless the trust policy allows `sts:TagSession`.
    let statement = json!({
        "Effect": "Allow",
        "Principal": { "Federated": provider_arn },
        "Action": ["sts:AssumeRoleWithWebIdentity", "sts:TagSession"],
        "Condition": { "StringEquals": required },
    });
    let mut statements: Vec<Value> =
        access_statements(store, partition, allows_outputs)?.into_iter().map(Value::from).collect();
    statements.extend(kms_statement(store, allows_outputs));
    let permissions = json!({ "Version": POLICY_VERSION, "Statement": statements });

    let mut section = Section::new("aws");
    section.comment("AWS: trust the issuer. Publish the token signing keys at the issuer URL first.");
    section.command(NO_PAGER.into());
    section.command(format!(
        "aws iam get-open-id-connect-provider --open-id-connect-provider-arn {} >/dev/null 2>&1 ||\n    aws iam \
         create-open-id-connect-provider --url {} --client-id-list {AWS_AUDIENCE}",
        shell_word(&provider_arn),
        shell_word(&tokens.issuer)
    ));
    section.command(format!(
        "aws iam add-client-id-to-open-id-connect-provider --client-id {AWS_AUDIENCE} \\\n    \
         --open-id-connect-provider-arn {}",
        shell_word(&provider_arn)
    ));
    section.comment(
        "Let the clean rooms of this contract assume the role, and keep the statements of other contracts.\n\
         A role that has another purpose is not changed, because clean rooms would gain its permissions.",
    );
    section.command(format!("statement={}", shell_word(&format!("{statement:#}"))));
    let role_name = words(&["--role-name", role]);
    let foreign = "The role exists, but is not for clean rooms. Choose a new role with cgs data store --role.";
    let update = [
        format!("{} ||\n    {}", contains("role", "\"urn:cgs:"), fail(foreign)),
        find_other_statements(&role_name, tokens),
        refuse_edited_statement(tokens),
        update_trust(&role_name, "${others:+$others,}$statement"),
    ];
    let create = format!(
        "aws iam create-role {role_name} --path {} \\\n    --assume-role-policy-document {}",
        shell_word(&format!("{path}/")),
        trust_policy("$statement")
    );
    let exists = format!("role=$(aws iam get-role {role_name} --output json 2>/dev/null)");
    section.command(branch(&exists, &update, &[create]));
    section.comment("Let the role read your encrypted files.");
    if allows_outputs {
        section.comment(OUTPUTS_COMMENT);
    }
    section.command(format!(
        "aws iam put-role-policy {} --policy-document {}",
        words(&["--role-name", role, "--policy-name", &tokens.name]),
        shell_word(&format!("{permissions:#}"))
    ));
    section.add_fields(json!({
        "providerArn": provider_arn,
        "roleArn": store.role,
        "trustPolicy": { "Version": POLICY_VERSION, "Statement": [statement] },
        "policyName": tokens.name,
        "policy": permissions,
    }));
    Ok(section)
}

pub(super) fn removal(store: &S3Store, tokens: &AcceptedTokens) -> Result<Section> {
    let IamNames { role, provider_arn, .. } = IamNames::parse(store, tokens)?;
    let role_name = words(&["--role-name", role]);
    let name = &tokens.name;

    // Unlike a request for one item, a list distinguishes a missing item from a failure.
    let find =
        |command: &str, filter: &str| format!("found=$(aws iam {command} --output text \\\n    {})", query(filter));
    let mut section = Section::new("aws");
    section.comment("AWS: remove this contract from the role, and delete the role if nothing else can assume it.");
    section.command(NO_PAGER.into());
    section.command(find("list-roles", &format!("Roles[?RoleName=='{role}'].Arn")));
    let commands = [
        find(&format!("list-role-policies {role_name}"), &format!("PolicyNames[?@=='{name}']")),
        format!("[ -z \"$found\" ] || aws iam delete-role-policy {role_name} --policy-name {name}"),
        find_other_statements(&role_name, tokens),
        branch(
            "[ -z \"$others\" ]",
            &[format!("aws iam delete-role {role_name}")],
            &[update_trust(&role_name, "$others")],
        ),
        refuse_edited_statement(tokens),
    ];
    section.command(branch("[ -n \"$found\" ]", &commands, &[]));

    section.comment("Stop trusting the issuer, unless a role still refers to it. Your files are kept.");
    let users = format!("Roles[?contains(to_string(AssumeRolePolicyDocument), '{provider_arn}')].Arn");
    section.command(find("list-roles", &users));
    let commands = [
        find("list-open-id-connect-providers", &format!("OpenIDConnectProviderList[?Arn=='{provider_arn}'].Arn")),
        "[ -z \"$found\" ] || aws iam delete-open-id-connect-provider --open-id-connect-provider-arn \"$found\"".into(),
    ];
    section.command(branch("[ -z \"$found\" ]", &commands, &[]));
    Ok(section)
}

/// The names of the role and the identity provider.
struct IamNames<'a> {
    partition: &'a str,
    path: &'a str,
    role: &'a str,
    provider: &'a str,
    provider_arn: String,
}

impl<'a> IamNames<'a> {
    fn parse(store: &'a S3Store, tokens: &'a AcceptedTokens) -> Result<Self> {
        let invalid = || {
            usage!(
                "the store's role {:?} does not have the form arn:aws:iam::ACCOUNT:role/NAME. Correct it with `cgs \
                 data store`",
                store.role
            )
        };
        let parts: Vec<&str> = store.role.splitn(6, ':').collect();
        let ["arn", partition, "iam", _, account, resource] = parts.as_slice() else {
            return Err(invalid());
        };
        let (path, role) = resource.strip_prefix("role").and_then(|path| path.rsplit_once('/')).ok_or_else(invalid)?;
        let provider = tokens.issuer.trim_start_matches("https://");
        let provider_arn = format!("arn:{partition}:iam::{account}:oidc-provider/{provider}");
        Ok(Self { partition, path, role, provider, provider_arn })
    }
}

/// Returns the statement that lets S3 use the store's KMS key for the role. The role cannot use the key directly.
fn kms_statement(store: &S3Store, allows_outputs: bool) -> Option<Value> {
    let mut actions = vec!["kms:Decrypt"];
    actions.extend(allows_outputs.then_some("kms:GenerateDataKey"));
    Some(json!({
        "Effect": "Allow",
        "Action": actions,
        "Resource": [store.kms_key()?],
        "Condition": { "StringEquals": { "kms:ViaService": format!("s3.{}.amazonaws.com", store.region) } },
    }))
}

/// Returns a command that sets `others` to the role's trust statements, separated by commas, except for the statements
/// that admit only this contract. IAM can return a list of one value as that value.
fn find_other_statements(role_name: &str, tokens: &AcceptedTokens) -> String {
    let [subject, trusted_host] = &tokens.possible_subjects;
    let own = [json!(subject), json!([subject]), json!([subject, trusted_host]), json!([trusted_host, subject])];
    let is_own = own.map(|value| format!("@ == `{value}`")).join(" ||\n        ");
    let others = format!(
        "[Role.AssumeRolePolicyDocument.Statement][] |\n    [?Effect == `\"Deny\"` || !(values(Condition.StringEquals \
         || `{{}}`)[?\n        {is_own}])] |\n    join(`\",\"`, map(&to_string(@), @))"
    );
    format!("others=$(aws iam get-role {role_name} --output text {})", query(&others))
}

/// Returns a command that fails if a statement in `others` also applies to this contract. Such a statement would defeat
/// a pin or a removal.
fn refuse_edited_statement(tokens: &AcceptedTokens) -> String {
    let [subject, _] = &tokens.possible_subjects;
    let problem = format!("An edited statement in the trust policy lists {subject}. Remove that subject.");
    format!("! {} ||\n    {}", contains("others", &format!("\"{subject}\"")), fail(&problem))
}

fn update_trust(role_name: &str, statements: &str) -> String {
    format!("aws iam update-assume-role-policy {role_name} \\\n    --policy-document {}", trust_policy(statements))
}

/// Returns a shell word for a trust policy, in which the shell expands `statements`.
fn trust_policy(statements: &str) -> String {
    format!(r#"'{{"Version": "{POLICY_VERSION}", "Statement": ['"{statements}"']}}'"#)
}
