//! `cgs jwt-issuer`: trusted issuers of JSON Web Tokens.

#![allow(rustdoc::bare_urls, reason = "the help shows examples as they are typed")]

use std::{collections::BTreeMap, path::PathBuf};

use client::{Action, IssuerTrust, TokenIssuers};
use governance::jwt::{is_entra, is_github};
use serde_json::json;
use tasks::{
    error::{Result, bail},
    members::{issuer_entry::IssuerEntry, key_set},
};

use crate::{
    context::Context,
    output::Table,
    support::voting::{self, ProposeOptions},
};

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum JwtIssuerCommand {
    /// List the trusted token issuers, their keys and how the keys are refreshed
    ///
    ///   cgs jwt-issuer list
    #[command(verbatim_doc_comment)]
    List,
    Add(AddArgs),
    /// Propose replacing an issuer's keys
    ///
    ///   cgs jwt-issuer set-keys https://login.example --jwks keys.json --vote
    #[command(verbatim_doc_comment)]
    SetKeys {
        /// The issuer, as shown by `cgs jwt-issuer list`
        issuer: String,
        /// A file containing a JSON Web Key Set: {"keys": [...]}
        #[arg(long, value_name = "FILE")]
        jwks: PathBuf,
        #[command(flatten)]
        proposing: ProposeOptions,
    },
    /// Propose the list of accepted audiences for an issuer's tokens
    ///
    /// A token's `aud` claim identifies the service it is intended for. Without a list of audiences, cgs
    /// also accepts tokens that were issued for other services. The operator of any such service could then
    /// replay its users' tokens against this service.
    ///
    ///   cgs jwt-issuer set-audiences https://login.example api://cgs --vote
    ///   cgs jwt-issuer set-audiences https://login.example --any --vote
    #[command(verbatim_doc_comment)]
    SetAudiences {
        /// The issuer, as shown by `cgs jwt-issuer list`
        issuer: String,
        /// The audiences to accept. A token must contain at least one of them
        #[arg(required_unless_present = "any", value_name = "AUDIENCE")]
        audiences: Vec<String>,
        /// Accept tokens for any audience
        #[arg(long, conflicts_with = "audiences")]
        any: bool,
        #[command(flatten)]
        proposing: ProposeOptions,
    },
    /// Propose removing a trusted token issuer
    ///
    ///   cgs jwt-issuer remove https://login.example --vote
    #[command(verbatim_doc_comment)]
    Remove {
        /// The issuer, as shown by `cgs jwt-issuer list`
        issuer: String,
        #[command(flatten)]
        proposing: ProposeOptions,
    },
}

/// Propose trusting a token issuer
///
/// You can provide the issuer's keys in a file, or let the service fetch them over TLS. In the latter
/// case, the issuer's server certificate must chain to a CA bundle (see `cgs ca-bundle set`). Any keys
/// in the file that cannot verify tokens are skipped with a warning.
///
///   cgs jwt-issuer add https://login.example --jwks keys.json --audience api://cgs --vote
///   cgs jwt-issuer add https://login.example --auto-refresh --ca-bundle example \
///       --audience api://cgs --vote
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct AddArgs {
    /// The issuer, as it appears in the `iss` claim of its tokens
    issuer: String,
    #[command(flatten)]
    entry: IssuerEntry,
    #[command(flatten)]
    proposing: ProposeOptions,
}

pub(crate) async fn run(verb: &JwtIssuerCommand, context: &Context) -> Result {
    match verb {
        JwtIssuerCommand::List => list(context).await,
        JwtIssuerCommand::Add(args) => add(args, context).await,
        JwtIssuerCommand::SetKeys { issuer, jwks, proposing } => {
            let keys = key_set::read(jwks, issuer, context.reporter())?;
            let action = Action::set_jwt_public_signing_keys(issuer, &keys);
            change(action, issuer, *proposing, context).await
        }
        JwtIssuerCommand::SetAudiences { issuer, audiences, proposing, .. } => {
            change(Action::set_jwt_issuer_audiences(issuer, audiences), issuer, *proposing, context).await
        }
        JwtIssuerCommand::Remove { issuer, proposing } => {
            let action = Action::remove_jwt_issuer(issuer);
            change(action, issuer, *proposing, context).await
        }
    }
}

async fn add(args: &AddArgs, context: &Context) -> Result {
    let AddArgs { issuer, entry, proposing } = args;
    let mut actions = vec![trust_action(issuer, entry, context)?];
    context
        .online(async |session| {
            let known = session.token_issuers().await?;
            let is_known = known.issuers.contains_key(issuer);
            if !is_known && entry.audiences.is_empty() && !entry.any_audience {
                bail!(
                    "no audience was specified for {issuer}. Pass --audience with the `aud` claim that identifies this \
                     service, or --any-audience to also accept tokens issued for other services"
                );
            }
            // Add the `set_jwt_issuer_audiences` action only when needed: a new issuer has no audiences to clear, and
            // other services' constitutions do not define this action.
            if !entry.audiences.is_empty() || (is_known && entry.any_audience) {
                actions.push(Action::set_jwt_issuer_audiences(issuer, &entry.audiences));
            }
            if let Some(bundle) = &entry.ca_bundle
                && !known.ca_cert_bundles.contains_key(bundle)
            {
                bail!("CA bundle {bundle:?} not found. To create it, run `cgs ca-bundle set {bundle} --file PEM`");
            }
            voting::propose(session, context, &actions, *proposing).await?;
            let fetched_with = entry.ca_bundle.as_deref().filter(|_| entry.auto_refresh);
            context.remark(&requirements(issuer, fetched_with, &entry.audiences));
            Ok(())
        })
        .await
}

fn trust_action(issuer: &str, entry: &IssuerEntry, context: &Context) -> Result<Action> {
    entry.check(issuer)?;
    let keys = entry.jwks.as_deref();
    let keys = keys.map(|file| key_set::read(file, issuer, context.reporter())).transpose()?;
    Ok(Action::set_jwt_issuer(IssuerTrust {
        issuer,
        auto_refresh: entry.auto_refresh,
        ca_bundle: entry.ca_bundle.as_deref(),
        keys: keys.as_ref(),
        any_audience: entry.any_audience,
    }))
}

/// Proposes a change to an issuer that is already trusted.
async fn change(action: Action, issuer: &str, proposing: ProposeOptions, context: &Context) -> Result {
    context
        .online(async |session| {
            if !session.token_issuers().await?.issuers.contains_key(issuer) {
                bail!("issuer {issuer:?} not found. See `cgs jwt-issuer list`");
            }
            voting::propose(session, context, &[action], proposing).await
        })
        .await
}

async fn list(context: &Context) -> Result {
    context
        .online(async |session| {
            let known = session.token_issuers().await?;
            let audiences = session.token_audiences().await?;
            let value = json!({ "issuers": known.issuers, "keys": known.keys, "audiences": audiences });
            context.show(&value, || table(&known, &audiences, context))
        })
        .await
}

fn table(known: &TokenIssuers, audiences: &BTreeMap<String, Vec<String>>, context: &Context) -> String {
    if known.issuers.is_empty() {
        return context.complete(
            "no token issuers are trusted. To propose one, run `cgs jwt-issuer add ISSUER --jwks FILE --audience \
             AUDIENCE`",
        );
    }
    let mut table = Table::new(["ISSUER", "KEYS", "REFRESHED", "AUDIENCE"]);
    for (issuer, how) in &known.issuers {
        let of_issuer = |key: &&client::TokenKey| key.issuer.as_deref() == Some(issuer);
        let ids = known.keys.iter().filter(|(_, keys)| keys.iter().any(|key| of_issuer(&key)));
        let ids: Vec<&str> = ids.map(|(id, _)| id.as_str()).collect();
        let refreshed = match (&how.ca_cert_bundle_name, how.auto_refresh) {
            (Some(bundle), true) => format!("automatically, with CA bundle {bundle}"),
            (None, true) => "automatically".into(),
            (_, false) => "by vote".into(),
        };
        let ids = if ids.is_empty() { "none yet".into() } else { ids.join(", ") };
        let audience = audiences.get(issuer).filter(|voted| !voted.is_empty());
        table.row([issuer.clone(), ids, refreshed, audience.map_or_else(|| "any".into(), |voted| voted.join(", "))]);
    }
    table.to_string()
}

// Requirements for a token issuer. They are printed with the proposal, because otherwise they would only come to light
// when the first user is rejected.

/// Describes the requirements that an issuer and its tokens must meet. `bundle` is the CA bundle's name if the service
/// fetches the keys automatically.
fn requirements(issuer: &str, bundle: Option<&str>, audiences: &[String]) -> String {
    let mut lines = vec![
        format!(
            "tokens from {issuer} must be signed with RS256 or ES256, and must include a key ID (kid) and an \
             expiration time (exp)"
        ),
        format!(
            "users are identified by the oid and tid claims, or by the sub claim if there is no oid. To add a user, \
             run `cgs user identity add --id OID --tenant TID` or `cgs user identity add --subject {} --issuer \
             {issuer}`",
            if is_github(issuer) { "repo:OWNER@ID/REPOSITORY@ID:ref:refs/heads/BRANCH" } else { "SUB" }
        ),
    ];
    if let Some(other) = audiences
        .iter()
        .filter(|_| is_entra(issuer))
        .find_map(|audience| alternative_entra_audience(audience, audiences))
    {
        lines.push(format!(
            "a Microsoft Entra token can use either the application's ID or its URI as the audience. To also accept \
             {other}, run `cgs jwt-issuer set-audiences {issuer} {} {other} --vote`",
            audiences.join(" ")
        ));
    }
    if let Some(bundle) = bundle {
        let document = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        lines.push(format!(
            "the service fetches the issuer's keys through {document}. The server certificate must be issued by a CA \
             in the bundle {bundle}"
        ));
    }
    if audiences.is_empty() {
        lines.push(format!(
            "to restrict the token audience (aud), run `cgs jwt-issuer set-audiences {issuer} AUDIENCE --vote`"
        ));
    }
    lines.join("\n")
}

/// Returns the alternative form of an Entra application's audience (`ID` or its default URI, `api://ID`), or `None` if
/// that form is already in `voted`.
fn alternative_entra_audience(audience: &str, voted: &[String]) -> Option<String> {
    let other = audience.strip_prefix("api://").map_or_else(|| format!("api://{audience}"), str::to_owned);
    (!audience.contains("://") || audience.starts_with("api://"))
        .then_some(other)
        .filter(|other| !voted.contains(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requirements_depend_on_issuer_settings() {
        let given = requirements("https://i.example/", None, &["api://cgs".into()]);
        assert!(given.contains("RS256 or ES256") && !given.contains("openid-configuration"), "{given}");
        assert!(!given.contains("warning"), "{given}");
        let fetched = requirements("https://i.example/", Some("roots"), &[]);
        assert!(fetched.contains("https://i.example/.well-known/openid-configuration. ") && fetched.contains("roots"));
        assert!(fetched.contains("cgs jwt-issuer set-audiences https://i.example/ AUDIENCE --vote"), "{fetched}");
    }

    #[test]
    fn entra_issuer_suggests_both_audience_forms() {
        let entra = "https://login.microsoftonline.com/t/v2.0";
        let both = "cgs jwt-issuer set-audiences https://login.microsoftonline.com/t/v2.0";
        assert!(requirements(entra, None, &["api://4711".into()]).contains(&format!("{both} api://4711 4711 --vote")));
        assert!(requirements(entra, None, &["4711".into()]).contains(&format!("{both} 4711 api://4711 --vote")));
        for (issuer, audiences) in
            [(entra, "4711 api://4711"), (entra, "https://cgs.example"), ("https://i.example", "4711")]
        {
            let audiences: Vec<String> = audiences.split(' ').map(str::to_owned).collect();
            assert!(!requirements(issuer, None, &audiences).contains("can use either"), "{issuer} {audiences:?}");
        }
    }
}
