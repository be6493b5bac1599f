use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

use serde_json::json;
use test_support::azure::entra::{self, CLIENT, claims};

use crate::azure::*;

const SCOPE: &str = "https://vault.azure.net/.default";

fn source(variables: &[(&str, &str)]) -> Result<TokenSource> {
    TokenSource::from(|name| Some(variables.iter().find(|(known, _)| *known == name)?.1.to_owned()))
}

fn token_of(source: TokenSource) -> Result<String> {
    http::wait(async move { Ok(source.token(SCOPE, None).await?.text.to_string()) })
}

/// Requests a token for `scope` from `source` and returns the token's audience.
fn audience(source: TokenSource, scope: &'static str) -> String {
    let token = http::wait(async move { source.token(scope, None).await }).unwrap();
    assert!(token.expires > now() + 3000 && token.expires <= now() + 3600);
    claims(&token.text).unwrap()["aud"].as_str().unwrap().to_owned()
}

#[test]
fn managed_identity_requires_platform_endpoint() {
    let server = entra::start_app_service("mine.example", "s3cret");
    let url = format!("{}/token", server.url);
    let offered = source(&[("IDENTITY_ENDPOINT", &url), ("IDENTITY_HEADER", "s3cret"), ("AZURE_CLIENT_ID", "c 1")]);
    assert_eq!(audience(offered.unwrap(), SCOPE), "https://vault.azure.net");
    let request = server.requests().pop().unwrap();
    let wanted = "GET /token?api-version=2019-08-01&resource=https%3A%2F%2Fvault%2Eazure%2Enet&client_id=c%201";
    assert_eq!(request.line, wanted);
    let stale = source(&[("IDENTITY_ENDPOINT", &url), ("IDENTITY_HEADER", "earlier")]).unwrap();
    let error = token_of(stale).unwrap_err().to_string();
    assert!(error.contains("was refused: 400"), "{error}");
}

#[test]
fn unsupported_platforms_use_azure_cli() {
    let endpoint = ("IDENTITY_ENDPOINT", "http://127.0.0.1:1/token");
    let arc = [endpoint, ("IMDS_ENDPOINT", "http://127.0.0.1:1")];
    let fabric = [endpoint, ("IDENTITY_HEADER", "s3cret"), ("IDENTITY_SERVER_THUMBPRINT", "ab")];
    for (variables, platform) in
        [(&[][..], None), (&[endpoint], None), (&arc, Some("Azure Arc")), (&fabric, Some("Service Fabric"))]
    {
        let found = source(variables).unwrap();
        assert_eq!(found, TokenSource::CommandLine { program: "az".into(), unused: platform });
    }
    let nothing = TokenSource::CommandLine { program: "/nothing/az".into(), unused: Some("Azure Arc") };
    let error = token_of(nothing).unwrap_err().to_string();
    assert!(
        error.contains("az login") && error.ends_with("managed identity from Azure Arc, which is not supported"),
        "{error}"
    );
}

#[test]
fn only_tenant_is_parsed_from_challenge() {
    let tenant = "72f988bf-86f1-41af-91ab-2d7cd011db47";
    for challenge in [
        format!(
            "Bearer authorization=\"https://login.microsoftonline.com/{tenant}\", resource=\"https://vault.azure.net\""
        ),
        format!(
            "Bearer authorization_uri=https://login.microsoftonline.com/{tenant}, resource=https://vault.azure.net"
        ),
    ] {
        assert_eq!(tenant_from_challenge(&challenge), Some(tenant), "{challenge}");
    }
    for challenge in
        ["Bearer", "Bearer authorization=\"https://login.example\"", "Bearer authorization=\"https://a.example/--x\""]
    {
        assert_eq!(tenant_from_challenge(challenge), None, "{challenge}");
    }
}

#[test]
fn workload_identity_exchanges_token_from_file() {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), "e30.e30.c2ln\n").unwrap();
    let server = entra::start();
    let identity = |client: &str| {
        let file = file.path().to_str().unwrap();
        let variables = [("AZURE_FEDERATED_TOKEN_FILE", file), ("AZURE_TENANT_ID", "t"), ("AZURE_CLIENT_ID", client)];
        source(&[&variables[..], &[("AZURE_AUTHORITY_HOST", &server.url)]].concat()).unwrap()
    };
    assert_eq!(audience(identity(CLIENT), SCOPE), "https://vault.azure.net");
    assert_eq!(
        audience(identity(CLIENT), "https://batch.core.windows.net//.default"),
        "https://batch.core.windows.net/"
    );
    let request = server.requests().pop().unwrap();
    assert_eq!(request.line, "POST /t/oauth2/v2.0/token");
    assert!(request.body.ends_with("&client_assertion=e30%2Ee30%2Ec2ln"), "{}", request.body);
    let error = token_of(identity("other")).unwrap_err().to_string();
    let said = "AADSTS70021: No matching federated identity record found for presented assertion.";
    assert_eq!(error, format!("Azure sign-in was refused: 401 invalid_client: {said}"));
}

#[test]
fn incomplete_or_insecure_settings_are_reported() {
    let file = ("AZURE_FEDERATED_TOKEN_FILE", "/token");
    assert!(source(&[file]).unwrap_err().to_string().contains("AZURE_TENANT_ID"));
    let unsafe_host = [file, ("AZURE_AUTHORITY_HOST", "http://login.example.com")];
    assert!(source(&unsafe_host).unwrap_err().to_string().contains("https://"));
}

#[test]
fn azure_cli_login_provides_token() {
    let directory = tempfile::tempdir().unwrap();
    let script = |name: &str, text: &str| {
        let file = directory.path().join(name);
        fs::write(&file, format!("#!/bin/sh\n{text}\n")).unwrap();
        fs::set_permissions(&file, fs::Permissions::from_mode(0o700)).unwrap();
        file
    };
    let run = |program: &Path| token_of(TokenSource::CommandLine { program: program.into(), unused: None });
    let good = r#"[ "$*" = "account get-access-token --output json --scope https://vault.azure.net/.default" ] &&
        echo '{"accessToken": "abc", "expires_on": 1999999999}'"#;
    assert_eq!(run(&script("good", good)).unwrap(), "abc");
    let error = run(&script("bad", "echo 'ERROR: Please run az login' >&2; exit 1")).unwrap_err().to_string();
    assert_eq!(error, "Azure sign-in was refused: az reported: ERROR: Please run az login");
    let error = run(Path::new("/nothing/az")).unwrap_err();
    assert!(matches!(&error, SignerError::NotFound(why) if why.contains("az login")), "{error:?}");
}

#[test]
fn responses_without_usable_token_are_rejected() {
    for answer in [json!({}), json!({ "access_token": "" }), json!({ "access_token": "a\nb" })] {
        assert!(token_from_json(SIGN_IN, &answer).is_err(), "{answer}");
    }
    assert!(
        token_from_json(SIGN_IN, &json!({ "accessToken": "a", "expiresOn": "2026-01-01" })).unwrap().expires > now()
    );
}
