//! `cgs oidc`: manages the service as the issuer of ID tokens for clean rooms.

#![allow(rustdoc::bare_urls, reason = "the help shows examples as they are typed")]

use std::path::{Path, PathBuf};

use client::{Action, ClientError, Issuer};
use serde_json::{Value, json};
use tasks::{
    error::{Result, usage},
    files, format_minute,
    new_file::make_directory,
    voting::service_keys::SharedKey,
};

use crate::{
    context::{Context, Session},
    output::Table,
    support::{
        service_key,
        voting::{self, ProposeOptions},
    },
};

const KEY: SharedKey = SharedKey::Token;

/// Path of the discovery document (OpenID Connect Discovery 1.0, section 4).
const DISCOVERY_PATH: &str = ".well-known/openid-configuration";

/// Path of the JWKS that the discovery document links to.
const JWKS_PATH: &str = "keys";

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum OidcCommand {
    /// Propose enabling ID tokens for clean rooms
    ///
    /// If the proposal is accepted immediately, this command also generates the token signing key.
    ///
    ///   cgs oidc enable --vote
    #[command(verbatim_doc_comment)]
    Enable(ProposeOptions),
    /// Propose a new token signing key
    ///
    /// The old key remains published until its last token expires. After the rotation, run `cgs oidc
    /// export` and publish its output again. The new key is used immediately, unless the members have set a
    /// delay with `cgs oidc set key-waiting-time`.
    ///
    ///   cgs oidc rotate --vote
    #[command(verbatim_doc_comment)]
    Rotate(RotateArgs),
    /// Generate the token signing key once the proposal has been accepted
    ///
    ///   cgs oidc generate-key
    #[command(verbatim_doc_comment)]
    GenerateKey,
    /// Manage the issuer URL where the discovery document and keys are published
    #[command(subcommand)]
    Issuer(IssuerVerb),
    #[command(subcommand)]
    Set(OidcSettingCommand),
    /// Show the issuer's status and settings
    ///
    ///   cgs oidc show
    #[command(verbatim_doc_comment)]
    Show,
    Export(ExportArgs),
}

/// Subcommands for the issuer URL.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum IssuerVerb {
    Set(SetArgs),
    /// Show the issuer URLs
    ///
    ///   cgs oidc issuer show
    #[command(verbatim_doc_comment)]
    Show,
}

/// Propose an issuer URL for the service, or set one for your tenant
///
/// Verifiers fetch the token signing keys from this URL, so publish the output of `cgs oidc export`
/// there. The members vote on one URL for the whole service. Any member or user can override it for
/// their own tenant without a vote.
///
///   cgs oidc issuer set https://tokens.example/cgs --vote
///   cgs oidc issuer set https://tokens.ada.example --my-tenant
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct SetArgs {
    /// The issuer URL
    url: String,
    /// Set the URL for your tenant immediately, without a vote
    #[arg(long, conflicts_with = "vote")]
    my_tenant: bool,
    #[command(flatten)]
    proposing: ProposeOptions,
}

/// Propose changing a token issuer setting
///
///   cgs oidc set token-algorithm RS256 --vote
///   cgs oidc set key-waiting-time 86400 --vote
#[derive(Debug, clap::Subcommand)]
#[command(verbatim_doc_comment)]
pub(crate) enum OidcSettingCommand {
    /// Set the default signature algorithm for tokens
    ///
    /// The default is RS256, which is the only algorithm that works with AWS and Google and is also
    /// supported by Microsoft. A clean room can request either RS256 or PS256 for an individual token.
    ///
    ///   cgs oidc set token-algorithm PS256 --vote
    #[command(verbatim_doc_comment)]
    TokenAlgorithm {
        /// The signature algorithm
        #[arg(value_parser = ["PS256", "RS256"])]
        algorithm: String,
        #[command(flatten)]
        proposing: ProposeOptions,
    },
    /// Set the maximum token lifetime
    ///
    ///   cgs oidc set token-lifetime 3600 --vote
    #[command(verbatim_doc_comment)]
    TokenLifetime {
        /// The lifetime in seconds, from 60 to 86400
        #[arg(value_parser = clap::value_parser!(u32).range(60..=86_400))]
        seconds: u32,
        #[command(flatten)]
        proposing: ProposeOptions,
    },
    /// Set the delay between publishing a new key and signing tokens with it
    ///
    /// To rotate keys without interruption, allow enough time for the documents to be published and for
    /// verifiers' cached keys to expire. The setting also applies to a key that is already waiting, so a
    /// value of 0 activates that key immediately.
    ///
    ///   cgs oidc set key-waiting-time 86400 --vote
    #[command(verbatim_doc_comment)]
    KeyWaitingTime {
        /// The delay in seconds, from 0 to 2592000 (30 days)
        #[arg(value_parser = clap::value_parser!(u32).range(0..=2_592_000))]
        seconds: u32,
        #[command(flatten)]
        proposing: ProposeOptions,
    },
}

/// Export the discovery document and public keys as a static site
///
/// Publish the directory at the issuer URL, so that cloud providers and other verifiers can check clean
/// room tokens without access to this service. Serve both files with the content type application/json.
/// Export and publish them again after running `cgs oidc rotate`.
///
///   cgs oidc export site
///   cgs oidc export site --issuer https://tokens.ada.example
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ExportArgs {
    /// The output directory, which is created if it does not exist
    directory: PathBuf,
    /// The issuer URL [default: your tenant's URL if set, otherwise the service's]
    #[arg(long, value_name = "URL")]
    issuer: Option<String>,
}

/// Selects how the key is replaced.
#[derive(Debug, clap::Args)]
pub(crate) struct RotateArgs {
    /// Treat the old key as compromised: unpublish it and invalidate its tokens immediately, skipping the delay
    #[arg(long)]
    compromised: bool,
    #[command(flatten)]
    proposing: ProposeOptions,
}

pub(crate) async fn run(verb: &OidcCommand, context: &Context) -> Result {
    context
        .online(async |session| match verb {
            OidcCommand::Enable(how) => service_key::enable(KEY, *how, session, context).await,
            OidcCommand::Rotate(args) if args.compromised => {
                let action = "oidc_issuer_replace_compromised_signing_key";
                service_key::rotate(KEY, Some(action), args.proposing, session, context).await?;
                context.remark(
                    "as soon as the new key has been generated, run `cgs oidc export DIR` and publish the result. \
                     Cloud providers will accept tokens signed with the old keys until they fetch the update. If you \
                     cannot wait, remove the issuer from their trust configuration",
                );
                Ok(())
            }
            OidcCommand::Rotate(args) => service_key::rotate(KEY, None, args.proposing, session, context).await,
            OidcCommand::GenerateKey => service_key::generate(KEY, session, context).await,
            OidcCommand::Issuer(IssuerVerb::Set(args)) => set(args, session, context).await,
            OidcCommand::Set(setting) => propose_setting(setting, session, context).await,
            OidcCommand::Issuer(IssuerVerb::Show) | OidcCommand::Show => show(session, context).await,
            OidcCommand::Export(args) => export(args, session, context).await,
        })
        .await
}

async fn set(args: &SetArgs, session: &Session, context: &Context) -> Result {
    check_issuer_url(&args.url).map_err(|why| usage!("{:?} is not a valid issuer URL: {why}", args.url))?;
    if !args.my_tenant {
        let action = Action::set_oidc_issuer_url(&args.url);
        return voting::propose(session, context, &[action], args.proposing).await;
    }
    session.set_tenant_issuer(&args.url).await?;
    show(session, context).await
}

async fn show(session: &Session, context: &Context) -> Result {
    let issuer = session.issuer().await?;
    let settings = session.issuer_settings().await?;
    let has_key = match session.issuer_keys().await {
        Err(ClientError::Refused { code, .. }) if code == "SigningKeyNotAvailable" => false,
        keys => keys.map(|_| true)?,
    };
    let mut value = json!(issuer);
    files::extend(&mut value, "", json!(settings));
    let seconds = |seconds: u64| format!("{seconds} seconds");
    let next = settings.next_key.map(|next| {
        let from = next.signs_from.map(|from| format_minute(from.cast_signed())).unwrap_or_default();
        format!("{}, active from {from} UTC", next.kid)
    });
    let algorithm = settings.token_algorithm.unwrap_or_else(|| "RS256, or PS256 on request".into());
    let voted = [
        ("algorithm", Some(algorithm)),
        ("maximum lifetime", settings.token_lifetime_seconds.map(seconds)),
        ("new key delay", settings.key_waiting_seconds.map(seconds)),
        ("next key", next),
    ];
    context.show(&value, || context.complete(&text(&issuer, &voted, has_key)))
}

/// Validates an issuer URL (OpenID Connect Discovery 1.0, section 2). The paths of the discovery document and JWKS are
/// appended to this URL.
fn check_issuer_url(url: &str) -> Result<(), &'static str> {
    if !url.starts_with("https://") {
        Err("it must start with https://")
    } else if url.contains(['?', '#', ' ']) {
        Err("it must not contain a query or fragment")
    } else if url.ends_with('/') {
        Err("it must not end with a slash")
    } else {
        Ok(())
    }
}

/// Formats the issuer's status. `voted` holds the name and value of each setting.
fn text(issuer: &Issuer, voted: &[(&str, Option<String>)], has_key: bool) -> String {
    if !issuer.enabled {
        return "ID tokens are not enabled. To propose enabling them, run `cgs oidc enable`".into();
    }
    let mut table = Table::pairs();
    table.pair("issuer URL", issuer.issuer_url.as_deref().unwrap_or("not set"));
    if let Some(tenant) = &issuer.tenant_data {
        table.pair(&format!("for tenant {}", tenant.tenant_id), &tenant.issuer_url);
    }
    for (name, value) in voted {
        if let Some(value) = value {
            table.pair(name, value);
        }
    }
    if !has_key {
        return format!("{table}the token signing key has not been generated yet\nnext: cgs oidc generate-key");
    }
    match (&issuer.issuer_url, &issuer.tenant_data) {
        (None, None) => format!("{table}next: cgs oidc issuer set URL"),
        _ => format!("{table}next: cgs oidc export DIR, then publish the directory at the issuer URL"),
    }
}

async fn export(args: &ExportArgs, session: &Session, context: &Context) -> Result {
    let issuer = match &args.issuer {
        Some(issuer) => issuer.clone(),
        None => configured_issuer_url(session.issuer().await?)?,
    };
    check_issuer_url(&issuer).map_err(|why| usage!("{issuer:?} is not a valid issuer URL: {why}"))?;
    write_site(&args.directory, &issuer, &session.issuer_keys().await?, session).await?;
    let directory = args.directory.display();
    let value = json!({ "issuer": issuer, "directory": args.directory, "files": [DISCOVERY_PATH, JWKS_PATH] });
    context.show(&value, || {
        format!(
            "written: {directory}/{DISCOVERY_PATH}\n         {directory}/{JWKS_PATH}\nnext: publish {directory} so that the \
             first file is served at {issuer}/{DISCOVERY_PATH}"
        )
    })
}

/// Writes the discovery document for `issuer` and the key set `keys` to `directory`.
pub(crate) async fn write_site(directory: &Path, issuer: &str, keys: &Value, session: &Session) -> Result {
    let discovery = for_issuer(session.issuer_discovery().await?, issuer);
    make_directory(&directory.join(".well-known"))?;
    files::write(&directory.join(DISCOVERY_PATH), &discovery)?;
    files::write(&directory.join(JWKS_PATH), keys)?;
    // GitHub Pages omits paths that start with a dot, such as `.well-known`, unless `.nojekyll` exists.
    files::save(&directory.join(".nojekyll"), "")?;
    Ok(())
}

fn configured_issuer_url(issuer: Issuer) -> Result<String> {
    let url = issuer.tenant_data.map(|tenant| tenant.issuer_url).or(issuer.issuer_url);
    url.ok_or_else(|| usage!("no issuer URL is set. Run `cgs oidc issuer set URL`, or pass --issuer"))
}

/// Rewrites the discovery document for a different issuer URL that serves the same keys.
fn for_issuer(mut discovery: Value, issuer: &str) -> Value {
    let own = json!({ "issuer": issuer, "jwks_uri": format!("{issuer}/{JWKS_PATH}") });
    files::extend(&mut discovery, "", own);
    discovery
}

async fn propose_setting(setting: &OidcSettingCommand, session: &Session, context: &Context) -> Result {
    let (name, arguments, proposing) = match setting {
        OidcSettingCommand::TokenAlgorithm { algorithm, proposing } => {
            ("set_oidc_token_algorithm", json!({ "algorithm": algorithm }), proposing)
        }
        OidcSettingCommand::TokenLifetime { seconds, proposing } => {
            ("set_oidc_token_lifetime", json!({ "maximum_seconds": seconds }), proposing)
        }
        OidcSettingCommand::KeyWaitingTime { seconds, proposing } => {
            ("set_oidc_key_waiting_time", json!({ "seconds": seconds }), proposing)
        }
    };
    voting::propose(session, context, &[Action::new(name, arguments)], *proposing).await
}

#[cfg(test)]
mod tests {
    use super::check_issuer_url;

    #[test]
    fn issuer_urls_are_validated() {
        assert_eq!(check_issuer_url("https://tokens.example/cgs"), Ok(()));
        for bad in ["http://x", "tokens.example", "https://x/", "https://x?a", "https://x y"] {
            assert!(check_issuer_url(bad).is_err(), "{bad}");
        }
    }
}
