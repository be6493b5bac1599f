//! The first run: a key, and a service, which an invitation leads to or the member founds.

mod invitation;

use agent::{Failure, MemberKey, Session};
use askama::Template;
use axum::{extract::State, response::Response};
use client::Invitation;
use crypto::Zeroizing;
use http::StatusCode;
use serde::Deserialize;

use crate::{
    Act,
    error_page::{Refusal, Result},
    form::{Files, Form},
    page::{Frame, download, lead_to, page, page_with},
    routes::Routes,
    state::Site,
};

/// Held while a service is started.
static FOUNDING: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

pub(crate) fn routes() -> Routes {
    Routes::new()
        .page("/ui/start", start)
        .form("/ui/start/key", Act::MemberKey, make_key)
        .form("/ui/start/own-key", Act::MemberKey, take_key)
        .form("/ui/start/unlock", Act::MemberKey, unlock)
        .form("/ui/start/service/new", Act::MemberKey, found)
        .page("/ui/start/certificate", certificate)
        .page("/ui/start/invitation", invitation::judged)
        .form("/ui/start/invitation", Act::MemberKey, invitation::judge)
        .form("/ui/start/service", Act::MemberKey, invitation::judge_service)
        .form("/ui/start/accept", Act::MemberKey, invitation::accept)
        .page("/ui/static/locked", async || locked())
        .sharing(invitation::Cases::default())
}

/// A new member makes a key, or chooses one.
#[derive(Template)]
#[template(path = "start/key.html")]
struct KeyPage<'a> {
    frame: Frame,
    signer: Option<&'a MemberKey>,
    name: &'a str,
    /// Whether the reader has typed a passphrase, which no page repeats: the fields for it stay open, and must be filled again.
    is_protected: bool,
    problem: Option<String>,
}

/// The key is there, and its passphrase is missing.
#[derive(Template)]
#[template(path = "start/unlock.html")]
struct UnlockPage {
    frame: Frame,
    signer: Option<MemberKey>,
    /// File of the key.
    file: std::path::PathBuf,
    problem: Option<String>,
}

/// An invitation is dropped here.
#[derive(Template)]
#[template(path = "start/drop.html")]
struct DropPage<'a> {
    frame: Frame,
    signer: Option<&'a MemberKey>,
    key: &'a MemberKey,
    /// Name of the file with the certificate.
    file: String,
    /// Whether there is no service yet.
    is_new: bool,
    is_member: bool,
    /// Whether the page can start a service.
    may_found: bool,
    /// Address that was not taken for a new service, with the reason.
    refused: Option<(String, String)>,
}

/// For browsers that are not known.
#[derive(Template)]
#[template(path = "start/locked.html")]
struct LockedPage {
    frame: Frame,
}

fn locked() -> Response {
    page_with(StatusCode::UNAUTHORIZED, &LockedPage { frame: Frame::bare("") })
}

fn frame(site: &Site, signer: Option<&MemberKey>) -> Frame {
    let frame = Frame::bare(site.form_token());
    match signer {
        Some(key) => Frame {
            me: key.name.clone(),
            ..frame
        },
        None => frame,
    }
}

/// Returns the key of the member.
///
/// # Errors
/// 404 before there is one.
fn key(site: &Site) -> Result<MemberKey> {
    let missing = || {
        Refusal::new(
            StatusCode::NOT_FOUND,
            "You do not have a signing key yet.",
            "Create one on the start page.",
        )
    };
    site.agent().member_key().ok_or_else(missing)
}

/// An address for a new service.
#[derive(Deserialize)]
struct NewService {
    address: String,
}

/// Starts a service of which the reader is the first member, and shows what comes next.
async fn found(State(site): State<Site>, Form(new): Form<NewService>) -> Result {
    let key = key(&site)?;
    // Who presses twice waits for the service of the first time.
    let _one = FOUNDING.lock().await;
    let Some(founder) = site.founder().filter(|_| site.agent().is_newcomer()) else {
        return Ok(lead_to("/ui"));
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
    let application = client::AppVersion {
        name: String::new(),
        version: String::new(),
        build: String::new(),
    };
    // Only address and certificate are used: nobody has promised the founder anything.
    let own = Invitation {
        url: founded.url,
        service_certificate: founded.service_certificate,
        constitution_digest: String::new(),
        application,
        resume: String::new(),
        member_id,
        nodes: None,
    };
    site.agent().join(&own).await?;
    Ok(lead_to("/ui"))
}

async fn start(State(site): State<Site>) -> Result {
    first_page(&site, None).await
}

/// Shows the page for the present step. `refused` is an address that was not taken for a new service, with the reason.
async fn first_page(site: &Site, refused: Option<(String, String)>) -> Result {
    let agent = site.agent();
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
        return Ok(lead_to("/ui"));
    };
    let is_member = !is_new && is_active(&session(site).await?.service().members().await?, &key);
    let file = format!("{}.pem", crate::text::file_name(&key.name));
    Ok(page(&DropPage {
        frame: frame(site, Some(&key)),
        signer: Some(&key),
        key: &key,
        file,
        is_new,
        is_member,
        may_found: site.founder().is_some(),
        refused,
    }))
}

/// Opens the service of an agent that a program configures.
///
/// # Errors
/// 409 without a service. The error of the agent would lead back here.
async fn session(site: &Site) -> Result<Session> {
    site.session().await.map_err(|why| match Refusal::from(why) {
        why if why.is_for_start => {
            let detail =
                "The application that uses this member agent must first configure a key and a service. Your inbox \
                 will then appear here.";
            Refusal::new(StatusCode::CONFLICT, "This member agent is not configured yet.", detail)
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
        is_protected,
        problem,
    };
    page_with(status, &key)
}

fn unlock_page(site: &Site, file: std::path::PathBuf, problem: Option<String>) -> Response {
    let status = status_of(problem.as_ref());
    let unlock = UnlockPage {
        frame: frame(site, None),
        signer: None,
        file,
        problem,
    };
    page_with(status, &unlock)
}

fn status_of(problem: Option<&String>) -> StatusCode {
    if problem.is_some() {
        StatusCode::BAD_REQUEST
    } else {
        StatusCode::OK
    }
}

#[derive(Deserialize)]
struct Passphrase {
    passphrase: String,
}

async fn unlock(State(site): State<Site>, Form(given): Form<Passphrase>) -> Response {
    let Some(file) = site.agent().locked_key() else {
        return lead_to("/ui/start");
    };
    match site.agent().unlock(Zeroizing::new(given.passphrase)).await {
        Ok(()) => lead_to("/ui/start"),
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
        return key_page(
            &site,
            (&new.name, is_protected),
            Some("The passphrases do not match.".into()),
        );
    }
    let made = site.agent().make_key(&new.name, Zeroizing::new(new.passphrase)).await;
    with_key(&site, (&new.name, is_protected), made)
}

/// Shows the next step, or the form again.
fn with_key(site: &Site, typed: (&str, bool), made: Result<(), Failure>) -> Response {
    match made {
        // With 409, the form was sent twice, and there is the key of the first time.
        Err(why) if why.status() != 409 => key_page(site, typed, Some(why.message())),
        _ => lead_to("/ui/start"),
    }
}

async fn take_key(State(site): State<Site>, form: Files) -> Response {
    let Some(key) = form.file("key") else {
        return key_page(
            &site,
            ("", false),
            Some("Choose the file that contains your private key.".into()),
        );
    };
    let certificate = form.file("certificate").unwrap_or(key);
    let passphrase = Zeroizing::new(form.text("passphrase").to_owned());
    let taken = site.agent().take_key(&certificate.content, &key.content, passphrase);
    with_key(&site, ("", false), taken.await)
}

async fn certificate(State(site): State<Site>) -> Result {
    let key = key(&site)?;
    let name = format!("attachment; filename=\"{}.pem\"", crate::text::file_name(&key.name));
    Ok(download("application/x-pem-file", name, key.public))
}
