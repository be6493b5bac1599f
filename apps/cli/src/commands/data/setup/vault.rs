//! The configuration of Vault or OpenBao: a transit key, a JWT auth method, a policy and a role.

use client::TokenKeys;
use crypto::shell_word;
use owner_services::{Kek, TransitKey};
use protocol::owner_access::{TOKEN_SECONDS, claim};
use serde_json::{Map, Value, json};

use super::{
    accepted_tokens::AcceptedTokens,
    script::{Section, branch, contains, with_input, words},
};

/// The source of Vault's token signing keys.
pub(super) struct KeySource {
    pub(super) url: String,
    /// The service certificate, in PEM.
    pub(super) certificate: String,
    /// The keys to store in Vault, which otherwise uses the issuer's discovery document.
    pub(super) pinned: Option<TokenKeys>,
}

impl KeySource {
    fn served_issuer(&self) -> String {
        format!("{}/app/oidc", self.url.trim_end_matches('/'))
    }
}

pub(super) fn section(key: &TransitKey, service: &KeySource, tokens: &AcceptedTokens) -> Section {
    let TransitKey { auth_mount, role, transit_mount, .. } = key;
    let mut section = select_server(key);

    section.comment("Create the key-encryption key. An existing key is kept.");
    section.command(enable("secrets", transit_mount, "transit"));
    section.command(words(&["vault", "write", "-f", &format!("{transit_mount}/keys/{}", key.key)]));

    section.comment("Trust the tokens of the service. Each service needs its own auth method.");
    section.command(enable("auth", auth_mount, "jwt"));
    let config = auth_config(service, &tokens.issuer);
    let path = format!("auth/{auth_mount}/config");
    let served_keys = format!("{}/keys", service.served_issuer());
    let source = if service.pinned.is_some() { &served_keys } else { &tokens.issuer };
    let read_config = format!(
        "vault read -format=json {} 2>/dev/null |\n    sed -nE -e 's/.*_url\": \"(http[^\"]*)\".*/\\1/p'",
        shell_word(&path)
    );
    // Stored keys do not show which service they belong to, so the auth method's description records their source.
    let find_source = match &service.pinned {
        Some(_) => format!(
            "{read_config} -e 's/.*BEGIN PUBLIC KEY.*/stored/p' | uniq |\n    while read -r source; do\n        \
             [ \"$source\" = stored ] && vault read -field=description {} | grep . || echo \"$source\"\n    done",
            shell_word(&format!("sys/auth/{auth_mount}/tune"))
        ),
        None => format!("{read_config} -e '/BEGIN PUBLIC KEY/p'"),
    };
    section.keep_other_key_source(
        &find_source,
        source,
        "Use another --vault-auth-mount, or remove this check if the address belongs to the same service.",
    );
    if let Some(keys) = &service.pinned {
        section.comment("Store the verified token signing keys. Repeat this setup after every key rotation.");
        let description = format!("-description={source}");
        section.command(words(&["vault", "auth", "tune", &description, &format!("{auth_mount}/")]));
        section.add_fields(json!({ "keyIds": keys.ids }));
    }
    section.command(write(&path, &config));

    section.comment("Let the clean rooms of this contract unwrap data keys, with a token that lasts five minutes.");
    let policy_name = policy_name(key, tokens);
    let policy = json!({ "path": {
        decrypt_path(key): { "capabilities": ["update"] },
        "auth/token/revoke-self": { "capabilities": ["update"] },
    }});
    section.command(with_input(&words(&["vault", "policy", "write", &policy_name, "-"]), &policy));
    let settings = role_settings(key, &policy_name, tokens);
    section.command(write(&format!("auth/{auth_mount}/role/{role}"), &settings));

    section.add_fields(json!({
        "address": key.vault.base(),
        "namespace": key.namespace,
        "transitMount": transit_mount,
        "transitKey": key.key,
        "authMount": auth_mount,
        "authConfig": config,
        "policyName": policy_name,
        "policy": format!("{policy:#}"),
        "roleName": role,
        "role": settings,
    }));
    section
}

pub(super) fn removal(key: &TransitKey, tokens: &AcceptedTokens) -> Section {
    let mut section = select_server(key);
    section.comment(
        "Delete the policy and the role of this contract, and the auth method if it has no other role.\n\
         The key-encryption key is kept, because other data can depend on it.",
    );
    section.command(words(&["vault", "policy", "delete", &policy_name(key, tokens)]));
    let mount = &key.auth_mount;
    let roles = shell_word(&format!("auth/{mount}/role"));
    let role = words(&[&format!("auth/{mount}/role/{}", key.role)]);
    let list = format!("roles=$(vault list -format=json {roles}) || [ \"$roles\" = '{{}}' ]");
    let [subject, _] = &tokens.possible_subjects;
    // A later setup with the same --vault-role can have given the role to another contract.
    let delete_own_role = [
        format!("role=$(vault read -format=json {role})"),
        branch(&contains("role", &format!("\"{subject}\"")), &[format!("vault delete {role}"), list.clone()], &[]),
    ];
    let commands = [
        list,
        branch(&contains("roles", &format!("\"{}\"", key.role)), &delete_own_role, &[]),
        format!("[ \"$roles\" != '{{}}' ] || vault auth disable {}", shell_word(mount)),
    ];
    section.command("methods=$(vault auth list -format=json)".into());
    section.command(branch(&contains("methods", &format!("\"{mount}/\"")), &commands, &[]));
    section
}

fn select_server(key: &TransitKey) -> Section {
    let mut section = Section::new("vault");
    section.comment("Vault: select the server. Set VAULT_TOKEN first, and VAULT_CACERT if it has a private CA.");
    section.command(format!("export VAULT_ADDR={}", shell_word(key.vault.base())));
    if let Some(namespace) = &key.namespace {
        section.command(format!("export VAULT_NAMESPACE={}", shell_word(namespace)));
    }
    section
}

fn decrypt_path(key: &TransitKey) -> String {
    format!("{}/decrypt/{}", key.transit_mount, key.key)
}

/// The name depends on the key, so that a setup for another key and role gives an existing role no new access.
fn policy_name(key: &TransitKey, tokens: &AcceptedTokens) -> String {
    let digest = crypto::sha256_hex(decrypt_path(key));
    format!("{}-{digest:.8}", tokens.name)
}

/// Returns a command that enables an engine or auth method unless its path is already in use.
fn enable(what: &str, mount: &str, kind: &str) -> String {
    let listed = shell_word(&format!("\"{mount}/\""));
    let path = shell_word(&format!("-path={mount}"));
    format!("vault {what} list -format=json | grep -qF {listed} || vault {what} enable {path} {kind}")
}

fn write(path: &str, body: &Value) -> String {
    with_input(&words(&["vault", "write", path, "-"]), body)
}

fn auth_config(service: &KeySource, issuer: &str) -> Value {
    let served = service.served_issuer();
    let mut config = Map::from_iter([
        ("bound_issuer".to_owned(), json!(issuer)),
        ("jwt_supported_algs".to_owned(), json!(["RS256"])),
    ]);
    if let Some(keys) = &service.pinned {
        config.insert("jwt_validation_pubkeys".into(), json!(keys.public_keys));
    } else {
        config.insert("oidc_discovery_url".into(), json!(issuer));
        if issuer == served {
            config.insert("oidc_discovery_ca_pem".into(), json!(service.certificate));
        }
    }
    config.into()
}

/// The subjects are in `bound_claims`, because `bound_subject` takes only one.
fn role_settings(key: &TransitKey, policy: &str, tokens: &AcceptedTokens) -> Value {
    let mut claims = Map::from_iter([("sub".to_owned(), json!(tokens.subjects))]);
    claims.extend(tokens.pins.claims().map(|(claim, values)| (claim.to_owned(), json!(values))));
    json!({
        "role_type": "jwt",
        "user_claim": "sub",
        "bound_audiences": [Kek::Vault(key.clone()).audience()],
        "bound_claims_type": "string",
        "bound_claims": claims,
        // Vault copies these claims to its audit log, where they identify the ledger's record of the access.
        "claim_mappings": { claim::TRANSACTION: claim::TRANSACTION, claim::CONTRACT: claim::CONTRACT },
        "token_policies": [policy],
        "token_no_default_policy": true,
        "token_ttl": TOKEN_SECONDS,
        "token_max_ttl": TOKEN_SECONDS,
    })
}
