//! First-run setup: creating a signing key, then joining a service by invitation or founding a new service.

mod invitation;

use agent::{Failure, MemberKey, Session};
use askama::Template;
use axum::{extract::State, response::Response};
use client::Invitation;
use crypto::Zeroizing;
use http::StatusCode;
use serde::Deserialize;
use tasks::members::join_request::RequestCode;

use crate::{
    FormPermission,
    error_page::{Refusal, Result},
    form::{Form, MultipartForm},
    page::{PageLayout, download, page, page_with, redirect_to},
    routes::Routes,
    state::Site,
};

/// Lock held while a new service is being started.
static FOUNDING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

pub(crate) fn routes() -> Routes {
    Routes::new()
        .page("/ui/start", start)
        .form("/ui/start/key", FormPermission::MemberKey, make_key)
        .form("/ui/start/own-key", FormPermission::MemberKey, import_key)
        .form("/ui/start/unused-key", FormPermission::MemberKey, use_key)
        .form("/ui/start/unlock", FormPermission::MemberKey, unlock)
        .form("/ui/start/service/new", FormPermission::MemberKey, found_service)
        .page("/ui/start/certificate", certificate)
        .page("/ui/start/invitation", invitation::show_assessment)
        .form("/ui/start/invitation", FormPermission::MemberKey, invitation::assess_invitation)
        .form("/ui/start/service", FormPermission::MemberKey, invitation::judge_service)
        .form("/ui/start/spare-key", FormPermission::MemberKey, invitation::download_spare_key)
        .form("/ui/start/accept", FormPermission::MemberKey, invitation::accept)
        .page("/ui/static/locked", async || locked())
        .with_extension(invitation::AssessmentSlot::default())
}

/// Page on which a new member creates or imports a signing key.
#[derive(Template)]
#[template(path = "start/key.html")]
struct KeyPage<'a> {
    frame: PageLayout,
    signer: Option<&'a MemberKey>,
    name: &'a str,
    /// The keys on this machine that belong to no profile yet.
    unused: Vec<String>,
    /// Whether the user entered a passphrase. Passphrases are never echoed back, so the passphrase fields stay expanded
    /// and must be filled in again.
    is_protected: bool,
    problem: Option<String>,
}

/// Page that asks for the passphrase of an existing signing key.
#[derive(Template)]
#[template(path = "start/unlock.html")]
struct UnlockPage {
    frame: PageLayout,
    signer: Option<MemberKey>,
    file: std::path::PathBuf,
    problem: Option<String>,
}

#[derive(Template)]
#[template(path = "start/drop.html")]
struct InvitationUploadPage<'a> {
    frame: PageLayout,
    signer: Option<&'a MemberKey>,
    key: &'a MemberKey,
    /// File name of the member's certificate.
    file: String,
    /// The code that the member reads to its inviter.
    code: Option<RequestCode>,
    /// Whether the member agent has no service yet.
    is_new: bool,
    is_member: bool,
    /// Whether the page offers to start a new service.
    may_found: bool,
    /// An address that was rejected for a new service, and the reason.
    refused: Option<(String, String)>,
}

/// Page shown to browsers that are not signed in.
#[derive(Template)]
#[template(path = "start/locked.html")]
struct LockedPage {
    frame: PageLayout,
}

fn locked() -> Response {
    page_with(StatusCode::UNAUTHORIZED, &LockedPage { frame: PageLayout::bare("") })
}

fn frame(site: &Site, signer: Option<&MemberKey>) -> PageLayout {
    let frame = PageLayout::bare(site.form_token());
    match signer {
        Some(key) => PageLayout { me: key.name.clone(), ..frame },
        None => frame,
    }
}

/// Returns the member's signing key.
///
/// # Errors
/// Returns 404 if no key has been created yet.
fn key(site: &Site) -> Result<MemberKey> {
    let missing = || Refusal::not_found("You do not have a signing key yet.", "Create one on the start page.");
    site.agent.member_key().ok_or_else(missing)
}

#[derive(Deserialize)]
struct NewServiceForm {
    address: String,
}

/// Starts a new service with the user as its first member, then shows the next step.
async fn found_service(State(site): State<Site>, Form(new): Form<NewServiceForm>) -> Result {
    let key = key(&site)?;
    // A duplicate submission waits here until the first submission has started the service.
    let _one = FOUNDING.lock().await;
    let Some(founder) = site.tools.founder.clone().filter(|_| site.agent.is_newcomer()) else {
        return Ok(redirect_to("/ui"));
    };
    let address = new.address.clone();
    let founding = tokio::task::spawn_blocking(move || founder.found(&key, &address));
    let founded = match founding.await {
        Ok(Ok(founded)) => founded,
        Ok(Err(why)) => return first_page(&site, Some((new.address, why))).await,
        Err(why) => return first_page(&site, Some((new.address, why.to_string()))).await,
    };
    tracing::info!(directory = %founded.directory.display(), "started a new service");
    let member_id = self::key(&site)?.id;
    let application = client::AppVersion { name: String::new(), version: String::new(), build: String::new() };
    // Build an invitation from the new service's URL and certificate alone. Nobody invited the founder, so there are no
    // expected values, such as a constitution digest, to check.
    let own = Invitation {
        url: founded.url,
        service_certificate: founded.service_certificate,
        constitution_digest: String::new(),
        application,
        resume: String::new(),
        member_id,
        nodes: None,
    };
    site.agent.join_own_service(&own).await?;
    Ok(redirect_to("/ui"))
}

async fn start(State(site): State<Site>) -> Result {
    first_page(&site, None).await
}

/// Renders the page for the current setup step. `refused` holds an address that was rejected for a new service, and the
/// reason.
async fn first_page(site: &Site, refused: Option<(String, String)>) -> Result {
    let agent = &site.agent;
    if let Some(file) = agent.locked_key() {
        return Ok(unlock_page(site, file, None));
    }
    let key = agent.member_key();
    let is_new = agent.is_newcomer();
    let Some(key) = key else {
        if is_new {
            return Ok(key_page(site, ("", false), None));
        }
        session(site).await?;
        return Ok(redirect_to("/ui"));
    };
    let is_member = !is_new && is_active(&session(site).await?.service().members().await?, &key);
    let file = format!("{}.pem", crate::text::file_name(&key.name));
    Ok(page(&InvitationUploadPage {
        frame: frame(site, Some(&key)),
        signer: Some(&key),
        key: &key,
        file,
        code: RequestCode::from_pem(&key.public).ok(),
        is_new,
        is_member,
        may_found: site.tools.founder.is_some(),
        refused,
    }))
}

/// Opens a service session for a member agent whose key and service are configured by another program rather than
/// through these setup pages.
///
/// # Errors
/// Returns 409 if no service is configured. The agent's own error is not passed on, because it would redirect to the
/// start page and cause a loop.
async fn session(site: &Site) -> Result<Session> {
    site.session().await.map_err(|why| match Refusal::from(why) {
        why if why.is_for_start => {
            let detail =
                "The application that uses this member agent must first configure a key and a service. Your inbox \
                 will then appear here.";
            Refusal::conflict("This member agent is not configured yet.", detail)
        }
        why => why,
    })
}

fn is_active(members: &[client::Member], key: &MemberKey) -> bool {
    members.iter().any(|member| member.id == key.id && member.is_active())
}

fn key_page(site: &Site, (name, is_protected): (&str, bool), problem: Option<String>) -> Response {
    let status = status_of(problem.as_ref());
    let key = KeyPage {
        frame: frame(site, None),
        signer: None,
        name,
        unused: site.agent.unused_keys(),
        is_protected,
        problem,
    };
    page_with(status, &key)
}

fn unlock_page(site: &Site, file: std::path::PathBuf, problem: Option<String>) -> Response {
    let status = status_of(problem.as_ref());
    let unlock = UnlockPage { frame: frame(site, None), signer: None, file, problem };
    page_with(status, &unlock)
}

fn status_of(problem: Option<&String>) -> StatusCode {
    if problem.is_some() { StatusCode::BAD_REQUEST } else { StatusCode::OK }
}

#[derive(Deserialize)]
struct Passphrase {
    passphrase: String,
}

async fn unlock(State(site): State<Site>, Form(given): Form<Passphrase>) -> Response {
    let Some(file) = site.agent.locked_key() else {
        return redirect_to("/ui/start");
    };
    match site.agent.unlock(Zeroizing::new(given.passphrase)).await {
        Ok(()) => redirect_to("/ui/start"),
        Err(why) => unlock_page(&site, file, Some(why.message())),
    }
}

#[derive(Deserialize)]
struct NewKey {
    name: String,
    #[serde(default)]
    passphrase: String,
    #[serde(default)]
    again: String,
}

async fn make_key(State(site): State<Site>, Form(new): Form<NewKey>) -> Response {
    let is_protected = !(new.passphrase.is_empty() && new.again.is_empty());
    if new.passphrase != new.again {
        return key_page(&site, (&new.name, is_protected), Some("The passphrases do not match.".into()));
    }
    let made = site.agent.make_key(&new.name, Zeroizing::new(new.passphrase)).await;
    with_key(&site, (&new.name, is_protected), made)
}

#[derive(Deserialize)]
struct UnusedKey {
    name: String,
}

async fn use_key(State(site): State<Site>, Form(chosen): Form<UnusedKey>) -> Response {
    with_key(&site, ("", false), site.agent.use_key(&chosen.name).await)
}

/// Redirects to the next setup step if the key was created, or shows the form again with the error.
fn with_key(site: &Site, typed: (&str, bool), made: Result<(), Failure>) -> Response {
    match made {
        // A 409 means that the form was submitted twice and the first submission already created the key.
        Err(why) if why.status() != 409 => key_page(site, typed, Some(why.message())),
        _ => redirect_to("/ui/start"),
    }
}

async fn import_key(State(site): State<Site>, form: MultipartForm) -> Response {
    let Some(key) = form.file("key") else {
        return key_page(&site, ("", false), Some("Choose the file that contains your private key.".into()));
    };
    let certificate = form.file("certificate").unwrap_or(key);
    let passphrase = Zeroizing::new(form.text("passphrase").to_owned());
    let taken = site.agent.import_key(&certificate.content, &key.content, passphrase);
    with_key(&site, ("", false), taken.await)
}

async fn certificate(State(site): State<Site>) -> Result {
    let key = key(&site)?;
    let name = format!("attachment; filename=\"{}.pem\"", crate::text::file_name(&key.name));
    Ok(download("application/x-pem-file", name, key.public))
}
