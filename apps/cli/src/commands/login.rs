#![allow(rustdoc::bare_urls, reason = "the help shows examples as they are typed")]

mod node_policy;
mod warnings;

use std::path::{Path, PathBuf};

use client::{
    ClientError, Connection, Identity, Invitation, Names, NodePolicy, Profile, Profiles, Service,
    protection::{TrustedPrograms, attested_service_certificate, reported_software},
};
use crypto::Certificate;
use process::arguments::hex;
use serde_json::json;
use signer::KeyReference;
use tasks::{
    error::{Result, TaskError, argument, usage},
    members::key_files,
};

use crate::{
    commands::profile::note_default_profile_change,
    context::Context,
    hints,
    support::expected_programs::{ExpectedPrograms, ProgramArgs},
};
use node_policy::{fetch_initial_node_policy, policy_before_replacement, replacement_node_policy, updated_node_policy};
use warnings::{warn_if_anonymous, warn_if_secrets_readable};

/// Save a service's URL and your identity as a profile
///
/// The profile trusts only the service certificate that you provide, so get the certificate from an
/// invitation or over a trusted channel. The profile stores the path to your key, not the key itself.
///
/// Nodes on SEV-SNP must present attestation evidence before cgs sends them any data. The evidence must
/// match --image, the --expect-* options or the invitation. If you provide none of them, cgs asks the
/// service on first use which policy the members voted for, and checks the evidence against it.
///
/// cgs refuses to join a service that you have not verified, or to send a key that others could obtain,
/// until you accept the risk. The profile keeps the invitation, and `cgs service verify` compares the
/// service with it.
///
///   cgs login ada --url https://10.0.0.5:8080 --service-cert service_cert.pem \
///       --member-cert ada_cert.pem --member-key ada_privk.pem
///   cgs login ada --invitation invitation.json \
///       --member-cert ada_cert.pem --member-key ada_privk.pem
///
/// With --image, cgs computes the expected launch measurement from a node image that you trust, and
/// `cgs service verify` can then confirm that the nodes run it. On Azure, pass the digest of the
/// container policy with --expect-host-data instead. In both cases, you can omit --service-cert for a
/// new profile, and cgs obtains the certificate from the attested node. Further --image options with
/// clean room images replace the ones that the profile trusts.
///
///   cgs login ada --url https://10.0.0.5:8080 --image node-0.4.0-amd64.guest.json \
///       --member-cert ada_cert.pem --member-key ada_privk.pem
///
/// If the key is protected by a passphrase, each command prompts for it. In scripts, set
/// CGS_PASSPHRASE_FILE to a file that contains the passphrase, or set CGS_PASSPHRASE.
///
/// To use a key in a PKCS#11 token or Azure Key Vault, pass its URI. The certificate is read from the
/// same place unless you pass --member-cert.
///
///   cgs login ada --url https://10.0.0.5:8080 --service-cert service_cert.pem \
///       --member-cert ada_cert.pem --member-key 'pkcs11:token=cgs;object=ada'
///   cgs login ada --invitation invitation.json \
///       --member-key https://ada.vault.azure.net/certificates/ada
///
/// When you update an existing profile, any settings that you omit are kept. If the service has moved,
/// for example after a recovery, pass only the new URL. The service at that URL must be the original
/// service or one that was recovered from it. You do not need to log in again when the service
/// certificate is renewed. If the nodes' software has changed, pass the new image or expected value.
///
///   cgs login ada --url https://10.0.0.6:8080
///   cgs login ada --url https://10.0.0.6:8080 --image node-0.4.0-amd64.guest.json
///
/// Users with a certificate log in the same way as members. Users with a token pass a file that
/// contains a valid token. Every command rereads that file.
///
///   cgs login ana --url https://10.0.0.5:8080 --service-cert service_cert.pem --token-file token.jwt
#[derive(Debug, Default, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct LoginArgs {
    /// Profile name
    name: String,
    /// Service URL
    #[arg(long, required_unless_present_any = ["invitation", "service_cert"])]
    url: Option<String>,
    /// Service certificate in PEM format [default: the certificate in the existing profile]
    #[arg(long, value_name = "PEM")]
    service_cert: Option<PathBuf>,
    /// Invitation file that contains the service URL and certificate
    #[arg(long, value_name = "FILE", conflicts_with_all = ["url", "service_cert"])]
    invitation: Option<PathBuf>,
    /// Your member certificate in PEM, DER or PKCS#12 format
    #[arg(long, value_name = "FILE", requires = "member_key")]
    member_cert: Option<PathBuf>,
    /// Your private key: a file (which can also contain the certificate), a PKCS#11 URI (pkcs11:…) or an Azure Key
    /// Vault URL (https://…)
    #[arg(long, value_name = "FILE")]
    member_key: Option<PathBuf>,
    #[command(flatten)]
    programs: ProgramArgs,
    /// Require this SEV-SNP launch measurement from the nodes (96 hex digits); can be repeated. Unlike --image, this
    /// does not prove that the nodes run cgs. For containers, also pass --expect-host-data
    #[arg(long, value_name = "HEX", value_parser = hex::<96>, conflicts_with_all = ["invitation", "image"])]
    expect_measurement: Vec<String>,
    /// File containing a user's JSON Web Token
    #[arg(long, value_name = "FILE", conflicts_with_all = ["member_cert", "member_key"])]
    token_file: Option<PathBuf>,
    /// Replace an existing profile even if it is for a different service. This discards the profile's credentials
    /// and node attestation requirements, except for the minimum firmware
    #[arg(long)]
    replace: bool,
}

impl LoginArgs {
    /// Returns the arguments for a member's profile. Without `service_cert`, the node must be attested.
    pub(crate) fn for_member(name: &str, member: [PathBuf; 2], url: &str, service_cert: Option<PathBuf>) -> Self {
        let [member_cert, member_key] = member.map(Some);
        Self {
            name: name.to_owned(),
            url: Some(url.to_owned()),
            service_cert,
            member_cert,
            member_key,
            ..Self::default()
        }
    }

    /// Returns the node policy that the options specify, if any. `given` holds the programs that they identify.
    fn node_policy(&self, given: &TrustedPrograms) -> Option<NodePolicy> {
        if self.expect_measurement.is_empty() {
            return given.node_policy();
        }
        let measurements = self.expect_measurement.iter().map(String::as_str);
        NodePolicy::promised_any(measurements, given.host_data.iter().map(String::as_str))
    }

    /// Returns the programs that the profile trusts after this login. A new image or container policy is added to the
    /// earlier ones, because the service's history includes their nodes. An expectation of another kind drops them.
    fn trusted_programs(&self, given: &TrustedPrograms, mut earlier: TrustedPrograms) -> TrustedPrograms {
        if self.invitation.is_some() || self.node_policy(given).is_some() {
            earlier.images.retain(|_| !given.images.is_empty());
            earlier.host_data.retain(|_| !given.host_data.is_empty());
        }
        earlier.union(given)
    }

    /// Returns the member's certificate and key, each as an absolute path or a key reference.
    fn member_credentials(&self) -> Result<(Option<PathBuf>, Option<PathBuf>)> {
        let key = self.member_key.as_deref();
        let certificate = match (&self.member_cert, key) {
            (None, Some(key)) if KeyReference::parse(key).is_none() => {
                return Err(argument!(
                    "--member-cert is required when --member-key is a file. If one file contains both the \
                            key and the certificate, pass it to both options"
                ));
            }
            (certificate, key) => certificate.as_deref().or(key),
        };
        Ok((absolute(certificate)?, absolute(key)?))
    }

    /// Loads a profile's identity. If the key was given on this command line, the returned profile pins its vault
    /// version. A vault creates new versions of keys and certificates automatically, and each version is a different
    /// identity.
    fn identity(&self, profile: Profile) -> Result<(Option<Identity>, Profile)> {
        let identity = profile.identity()?;
        if self.member_key.is_none() {
            return Ok((identity, profile));
        }
        let reference = identity.as_ref().and_then(Identity::key_reference);
        let key = reference.map(|reference| reference.to_string().into()).or(profile.member_key_file.clone());
        let is_one = profile.member_certificate_file == profile.member_key_file;
        let certificate = match profile.member_certificate_file.as_deref() {
            Some(certificate) if !is_one => Some(key_files::with_version(certificate)?),
            _ => key.clone(),
        };
        Ok((identity, Profile { member_certificate_file: certificate, member_key_file: key, ..profile }))
    }
}

pub(crate) async fn run(args: &LoginArgs, context: &Context) -> Result {
    let expected = args.programs.load_with_clean_rooms()?;
    let invitation = args.invitation.as_deref().map(crate::support::invitation::read).transpose()?;
    run_with(args, invitation.as_ref(), &expected, context).await
}

pub(crate) async fn run_with(
    args: &LoginArgs,
    invitation: Option<&Invitation>,
    expected: &ExpectedPrograms,
    context: &Context,
) -> Result {
    let outcome = log_in(args, invitation, &expected.trusted, context).await;
    if let Err(TaskError::Client(ClientError::NotProven { url, .. })) = &outcome
        && !expected.trusted.images.is_empty()
        && let Ok(reported) = reported_software(url).await
        && let Some(measurement) = &reported.measurement
        && let Some(text) = expected.explain_mismatch(measurement, &reported.application)
    {
        context.note(format!("note: {text}"));
    }
    if outcome.is_ok() && !expected.clean_rooms.is_empty() {
        context.profiles()?.set_clean_room_images(&args.name, expected.clean_rooms.clone())?;
    }
    outcome
}

async fn log_in(args: &LoginArgs, invited: Option<&Invitation>, given: &TrustedPrograms, context: &Context) -> Result {
    let (Some(url), None, None) = (&args.url, &args.service_cert, invited) else {
        let profile = profile(args, given, invited.cloned(), None, context)?;
        return create_profile(args, profile, invited, given, context).await;
    };
    let is_new = matches!(context.profiles()?.load(&args.name), Err(ClientError::NoProfile { .. }));
    let starts_afresh = (is_new && !given.is_empty()) || (args.replace && !given.images.is_empty());
    if !starts_afresh {
        return update_profile(args, url, given, context).await;
    }
    let certificate = attested_service_certificate(url, given).await?;
    let profile = profile(args, given, None, Some(&certificate), context)?;
    create_profile(args, profile, None, given, context).await?;
    context.note(format!(
        "note: the service certificate {} came from the attested node. Anyone can create a service with the same \
         program, so compare this fingerprint with the other members",
        certificate.id()
    ));
    Ok(())
}

/// Saves a profile whose service certificate was given or attested, after checking that the service is usable.
async fn create_profile(
    args: &LoginArgs,
    mut profile: Profile,
    invitation: Option<&Invitation>,
    given: &TrustedPrograms,
    context: &Context,
) -> Result {
    let mut earlier_programs = TrustedPrograms::default();
    let before = existing_profile(args, context, &profile)?;
    let is_new = before.is_none();
    let replaced_policy = policy_before_replacement(args, context)?;
    if let Some(before) = before {
        earlier_programs = context.profiles()?.trusted_programs(&args.name)?;
        profile.nodes = updated_node_policy(profile.nodes, before.nodes, context);
        if profile.member_key_file.is_none() && profile.token_file.is_none() {
            profile.member_certificate_file = before.member_certificate_file;
            profile.member_key_file = before.member_key_file;
            profile.token_file = before.token_file;
        }
    }
    warn_if_secrets_readable(&profile, context);
    // Do not save a profile for a service that is currently unusable. Every later command would fail, and the currently
    // selected profile may still work.
    let refused = |error: ClientError| {
        context.note(format!("could not log in to {}, so no profile was saved or selected", profile.url));
        if let (ClientError::ServiceChanged { .. }, Some(file)) = (&error, &args.service_cert)
            && profile.service().is_ok_and(|given| !given.may_sign_certificates())
        {
            context.note(format!(
                "note: {} does not look like a service certificate. Check that you did not pass a member or user \
                 certificate to --service-cert",
                file.display()
            ));
        }
        TaskError::from(error)
    };
    let nodes = match &profile.nodes {
        None => {
            let fetched = fetch_initial_node_policy(&profile, context).await.map_err(refused)?;
            replacement_node_policy(args, fetched, replaced_policy)?
        }
        known => updated_node_policy(known.clone(), replaced_policy, context),
    };
    let profile = Profile { nodes, ..profile.clone() };
    let (identity, profile) = args.identity(profile)?;
    let member = identity.as_ref().map(Identity::id);
    let service = Service::without_pin(profile.connection()?);
    let may_be_unchecked = is_new && member.is_some();
    let confirmation =
        async { Ok::<_, ClientError>(may_be_unchecked && service.awaits_recovery_confirmation().await?) };
    let (answer, awaits_confirmation, members, is_supported) =
        tokio::join!(service.network(), confirmation, service.members(), service.check_version());
    let answer = match answer {
        Err(error) if is_unusable(&error) => return Err(refused(error)),
        answer => answer,
    };
    warn_if_anonymous(member, &profile, context);
    let profiles = context.profiles()?;
    let selected = profiles.current()?;
    // A new profile has seen nothing, so it cannot confirm that a recovery lost nothing (D88).
    let is_unchecked = answer.is_ok() && awaits_confirmation?;
    profiles.save(&args.name, &profile)?;
    // Otherwise, the next command repeats the check and reports its outcome.
    if matches!(is_supported, Ok(true)) {
        service.remember_version_check(profiles, &args.name)?;
    }
    if is_unchecked {
        profiles.record_unchecked_recovery(&args.name)?;
    }
    if let Some(invitation) = invitation {
        profiles.keep_invitation(&args.name, invitation)?;
    }
    // The service refuses a member that is not active yet, such as an invited one, whose next commands try again.
    if member.is_some() && answer.is_ok() && invitation.is_none() {
        register(&service, profiles, &args.name, context).await;
    }
    profiles.set_trusted_programs(&args.name, &args.trusted_programs(given, earlier_programs))?;
    note_default_profile_change(context, selected.as_deref(), &args.name);
    let members = members.unwrap_or_default();
    let status = answer.map_or_else(|error| error.to_string(), |network| network.service_status.to_string());
    let value = json!({ "profile": args.name, "url": profile.url, "memberId": member, "service": status });
    context.show(&value, || {
        let who = match (member, &profile.token_file) {
            (Some(id), _) => Names::new(&members).of(id).to_owned(),
            (None, Some(_)) => "the token's user".into(),
            (None, None) => "an anonymous caller".into(),
        };
        let verify = match &args.invitation {
            Some(file) => format!("service verify --invitation {}", crypto::shell_path(file)),
            None => "service verify".to_owned(),
        };
        format!(
            "saved profile {}: {} as {who}\nservice: {status}\nnext: {}",
            args.name,
            profile.url,
            context.follow_up().command_as(&args.name, &verify)
        )
    })
}

/// Tells the service about a member's new profile (D216).
async fn register(service: &Service, profiles: &Profiles, name: &str, context: &Context) {
    match service.register_profile(profiles, name, false).await {
        Ok(true) => {}
        Ok(false) => context.note(
            "note: if you still use another profile, run `cgs status` there now. Until then, it could confirm a restart \
             that undoes a withdrawal from this one",
        ),
        Err(why) => tracing::debug!(%why, "the profile is not registered yet"),
    }
}

/// Updates an existing profile's URL and any other given settings. The service at the new URL must be a continuation of
/// the service that the profile already trusts.
async fn update_profile(args: &LoginArgs, url: &str, given: &TrustedPrograms, context: &Context) -> Result {
    let profiles = context.profiles()?;
    let name = &args.name;
    let before = match profiles.load(name) {
        Err(ClientError::NoProfile { .. }) => {
            return Err(argument!(
                "profile {name} does not exist yet. To create it, also pass --service-cert or --image"
            ));
        }
        before => before?,
    };
    let url = Connection::new(url, before.service()?, None)?.url().to_owned();
    let programs = args.trusted_programs(given, profiles.trusted_programs(name)?);
    let (certificate, key) = args.member_credentials()?;
    let profile = Profile {
        url,
        service_certificate: before.service_certificate.clone(),
        member_certificate_file: certificate.or(before.member_certificate_file.clone()),
        member_key_file: key.or(before.member_key_file.clone()),
        nodes: updated_node_policy(args.node_policy(given), before.nodes.clone(), context),
        token_file: absolute(args.token_file.as_deref())?.or(before.token_file.clone()),
    };
    if args.member_key.is_some() || args.token_file.is_some() {
        warn_if_secrets_readable(&profile, context);
    }
    let (identity, profile) = args.identity(profile)?;
    let member = identity.as_ref().map(Identity::id);
    let selected = profiles.current()?;
    client::recovery::check_address(profiles, name, &profile.url).await?;
    profiles.save(name, &profile)?;
    let opened = match Service::open(profiles, name, context.pin).await {
        Err(ClientError::ServiceChanged { .. }) if revert_after_recovery_drill(name, &profile, context).await? => {
            Service::open(profiles, name, context.pin).await
        }
        opened => opened,
    };
    let (status, next) = match opened {
        Ok(service) => {
            context.report_recoveries(service.recovered());
            service.keep_pin().await?;
            (service.network().await?.service_status.to_string(), "service info")
        }
        Err(error @ ClientError::Recovering { .. }) => (hints::client_message(&error), "member recover"),
        // Keep the new URL even if its node is unreachable, because the node may be started later.
        Err(error @ ClientError::Unreachable { .. }) => (hints::client_message(&error), "service info"),
        Err(error) => {
            profiles.save(name, &before)?;
            if let Some(selected) = selected.filter(|selected| selected != name) {
                profiles.save(&selected, &profiles.load(&selected)?)?;
            }
            return Err(error.into());
        }
    };
    profiles.set_trusted_programs(name, &programs)?;
    note_default_profile_change(context, selected.as_deref(), name);
    let value = json!({ "profile": name, "url": profile.url, "memberId": member, "service": status });
    context.show(&value, || {
        let next = context.follow_up().command_as(name, next);
        format!("profile {name} now uses {}\nservice: {status}\nnext: {next}", profile.url)
    })
}

/// Makes a profile trust its pre-recovery service identity again if that service responds at the new URL. This is
/// needed after a recovery drill in which the profile followed the recovered copy.
async fn revert_after_recovery_drill(name: &str, profile: &Profile, context: &Context) -> Result<bool> {
    let profiles = context.profiles()?;
    for earlier in profiles.earlier_services(name)? {
        let candidate = Profile { service_certificate: earlier.service_certificate.clone(), ..profile.clone() };
        if Service::without_pin(candidate.connection()?).network().await.is_err() {
            continue;
        }
        profiles.return_to(name, &candidate, &earlier)?;
        context.note(format!(
            "warning: {} is the original service from before the recovery, and profile {name} now trusts it again. \
             This is expected after a recovery drill. If the recovery was real, this is an outdated copy, and you \
             should log in with the recovered service's URL",
            profile.url
        ));
        return Ok(true);
    }
    Ok(false)
}

/// Whether an error means that the URL is wrong, or that the service at the URL is a different service or is
/// unreachable.
fn is_unusable(error: &ClientError) -> bool {
    matches!(
        error,
        ClientError::Url { .. }
            | ClientError::ServiceChanged { .. }
            | ClientError::NotProven { .. }
            | ClientError::TlsCertificate { .. }
            | ClientError::Unreachable { .. }
    )
}

/// Builds the profile that the options describe. `attested` is the certificate that the node at `--url` reported.
fn profile(
    args: &LoginArgs,
    given: &TrustedPrograms,
    invitation: Option<Invitation>,
    attested: Option<&Certificate>,
    context: &Context,
) -> Result<Profile> {
    let promised = args.node_policy(given);
    let (url, service_certificate, nodes) = match (invitation, &args.url, &args.service_cert, attested) {
        (Some(invitation), ..) => {
            // The member's own expectation replaces the invitation's values, but not its minimum firmware versions.
            let nodes = match (promised, invitation.nodes) {
                (Some(own), Some(NodePolicy { minimum_tcb, .. })) => Some(NodePolicy { minimum_tcb, ..own }),
                (own, invited) => own.or(invited),
            };
            // Normalise the certificate's PEM encoding, so that profiles of the same service compare equal.
            (invitation.url, Certificate::from_pem(&invitation.service_certificate)?.to_pem(), nodes)
        }
        (None, Some(url), None, Some(certificate)) => (url.clone(), certificate.to_pem(), promised),
        (None, url, Some(file), _) => {
            let url = match (url, context.profiles()?.load(&args.name)) {
                (Some(url), _) => url.clone(),
                (None, Ok(before)) => before.url,
                (None, Err(_)) => return Err(argument!("--url is required to create a profile")),
            };
            (url, service_certificate(file, args)?.to_pem(), promised)
        }
        _ => return Err(argument!("pass either --invitation, or both --url and --service-cert")),
    };
    let (member_certificate_file, member_key_file) = args.member_credentials()?;
    Ok(Profile {
        url,
        service_certificate,
        member_certificate_file,
        member_key_file,
        nodes,
        token_file: absolute(args.token_file.as_deref())?,
    })
}

/// Reads the `--service-cert` file, and rejects it if it is the member's own certificate.
fn service_certificate(file: &Path, args: &LoginArgs) -> Result<Certificate> {
    let certificate = key_files::read_service_certificate(file)?;
    // Compare with the member's certificate only if it is in a plain PEM file. Other formats may need a passphrase, and
    // the path may be a reference to a hardware token or vault.
    let own = args.member_cert.as_deref().filter(|own| own.is_file());
    let own = own.and_then(|own| std::fs::read_to_string(own).ok());
    if own.is_some_and(|own| Certificate::from_pem(&own).is_ok_and(|own| own == certificate)) {
        return Err(argument!(
            "{} is your member certificate, not the service certificate. Pass the service certificate (usually \
             service_cert.pem) to --service-cert",
            file.display()
        ));
    }
    Ok(certificate)
}

/// Makes a path absolute. Key references are validated and returned unchanged.
fn absolute(path: Option<&Path>) -> Result<Option<PathBuf>> {
    let absolute = |path: &Path| match KeyReference::parse(path) {
        Some(reference) => reference.map(|_| path.to_path_buf()).map_err(|why| ClientError::from(why).into()),
        None => std::path::absolute(path).map_err(TaskError::file(path)),
    };
    path.map(absolute).transpose()
}

/// Returns the existing profile with this name, or `None` if there is none or `--replace` was given. Fails if the
/// profile is for a different service, because replacing it silently would lose its pinned receipt.
fn existing_profile(args: &LoginArgs, context: &Context, profile: &Profile) -> Result<Option<Profile>> {
    let before = match context.profiles()?.load(&args.name) {
        Err(ClientError::NoProfile { .. }) => return Ok(None),
        before => before?,
    };
    if args.replace {
        return Ok(None);
    }
    if before.has_service_of(profile)? {
        return Ok(Some(before));
    }
    Err(usage!(
        "profile {0} belongs to a different service (certificate {1}). If the service was recovered, the profile \
         follows it automatically; if its address also changed, run `cgs login {0} --url URL`. To switch to a \
         different service, pass --replace, which discards the pinned receipt",
        args.name,
        before.service()?.id()
    ))
}
