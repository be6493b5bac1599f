//! The service: which program runs there and what proves it, the rules, the machines, issuers of tokens, and settings.

mod machines;
pub(crate) mod rules;
mod verifiers;
mod warnings;

use std::collections::BTreeSet;

use askama::{Template, filters::Safe};
use axum::Extension;
use client::{
    ClientError, Service, ServiceInfo, Switch,
    assessment::{Assessment, Expectations, Judged, Verdict, assess_state},
};
use crypto::Certificate;
use futures_util::future::join_all;
use http::StatusCode;
use serde::Deserialize;
use text_diff::sentence;

use crate::{
    Act,
    assessment::{self, Alone, Check, Judgement},
    context::PageContext,
    document_view,
    error_page::{Refusal, Result},
    form::{Form, check_seen, seen},
    page::{self, Frame, Section, lead_to},
    proposals::create::{self, Fields},
    read_marks::shown,
    routes::Routes,
    text::short,
    user::{ApprovalPage, FormAction, approval_page},
};
use machines::{Admitted, Issuers, Machine, MachineState};
use rules::Rules;
use verifiers::Verifiers;

const CONFIRMATION_URL: &str = "/ui/service/confirmation";

pub(crate) fn routes() -> Routes {
    Routes::new()
        .page("/ui/service", service)
        .page("/ui/service/rules", text_of_rules)
        .form(CONFIRMATION_URL, Act::Confirmations, sign)
        .sharing(Verifiers::default())
}

#[derive(Template)]
#[template(path = "service.html")]
struct ServicePage {
    frame: Frame,
    /// Address of the node that answers.
    address: String,
    /// End of the certificate of the service.
    ends: Option<i64>,
    judgement: Judgement,
    /// What needs a member, as items of a list.
    warnings: Safe<String>,
    /// What has changed since the reader has looked at the service last.
    changes: Option<Safe<String>>,
    checks: Vec<Check>,
    alone: Vec<Alone>,
    /// Number of members who decide together.
    deciders: usize,
    /// Number of members who hold a recovery share.
    holders: usize,
    rules: Rules,
    machines: Vec<Machine>,
    admitted: Admitted,
    issuers: Issuers,
    settings: Settings,
    may_propose: bool,
    /// Empty fields of the forms.
    fields: Fields,
    confirmation: Confirmation,
}

impl ApprovalPage for ServicePage {
    fn plain_headline(&self) -> String {
        format!("{} {}", self.judgement.begin, self.judgement.end)
    }

    fn actions(&self) -> Vec<FormAction> {
        if !self.confirmation.is_possible {
            return Vec::new();
        }
        let confirm = FormAction::new(CONFIRMATION_URL, "confirm the state of the service");
        vec![confirm.with_digest(&self.confirmation.seen)]
    }
}

async fn service(visit: PageContext, Extension(verifiers): Extension<Verifiers>) -> Result {
    let service = visit.service();
    let (assessment, verifiers, machines, admitted, issuers, settings) = tokio::join!(
        present_state(service),
        verifiers.of(service),
        Machine::all(service),
        Admitted::of(service),
        Issuers::of(service),
        Settings::of(service),
    );
    let mut assessment = assessment?;
    assessment.findings.extend(verifiers?);
    let machines = machines?;
    let issuers = issuers?;
    let settings = settings?;
    let warnings = warnings::html(&visit, &assessment, &machines, &issuers, &settings)?;
    let present = present(&assessment, &machines, &issuers, &settings);
    Ok(approval_page(
        StatusCode::OK,
        &ServicePage {
            frame: visit.frame(Section::Service),
            address: service.connection().url().trim_start_matches("https://").to_owned(),
            ends: Certificate::from_pem(&settings.info.certificate)
                .ok()
                .map(|certificate| certificate.not_after()),
            judgement: assessment::of_service(&assessment),
            warnings,
            changes: changes(&present, &visit),
            checks: assessment::checks(&assessment),
            alone: assessment::alone(&assessment.powers),
            deciders: assessment::deciders(&visit.members),
            holders: visit
                .members
                .iter()
                .filter(|member| member.holds_share() || member.holds_recovery_secret())
                .count(),
            rules: Rules::new(&assessment.constitution),
            may_propose: create::require_membership(&visit).is_ok(),
            fields: Fields::default(),
            confirmation: Confirmation::new(&visit, &assessment),
            machines,
            admitted: admitted?,
            issuers,
            settings,
        },
    ))
}

/// Returns what the members or operators can change, a sentence each. Nodes answer with their machines in different orders.
fn present(assessment: &Assessment, machines: &[Machine], issuers: &Issuers, settings: &Settings) -> BTreeSet<String> {
    let rules = hex::encode(crypto::sha256(assessment.constitution.as_bytes()));
    let shares = settings.info.configuration.recovery_threshold;
    let mut all = BTreeSet::from([
        format!("Rules with digest {}…", short(&rules)),
        format!("Recovery shares required: {shares}"),
    ]);
    all.extend(settings.delegations.iter().map(|one| one.text.to_owned()));
    let running = machines.iter().filter(|machine| machine.state != MachineState::Retired);
    all.extend(running.map(|machine| format!("Node {}", machine.name)));
    all.extend(
        issuers
            .trusted
            .iter()
            .map(|issuer| format!("Users from {} can sign in", issuer.name)),
    );
    all
}

/// Marks what has changed since the reader has looked at the service last; `None` if nothing has.
fn changes(now: &BTreeSet<String>, visit: &PageContext) -> Option<Safe<String>> {
    let before = shown::lately(visit.site.agent(), visit.service(), "service", now)?;
    let gone: Vec<String> = before.difference(now).cloned().collect();
    let new: Vec<String> = now.difference(&before).cloned().collect();
    (gone.len() + new.len() > 0).then(|| document_view::changed_list(&gone, &new))
}

/// Assesses the service as a member does who knows it already.
async fn present_state(service: &Service) -> client::Result<Assessment> {
    let constitution = sandbox::DEFAULT_CONSTITUTION;
    assess_state(
        service,
        Expectations {
            constitution,
            invitation: None,
            build: None,
        },
    )
    .await
}

/// Returns the constitution as a text to read and to keep.
async fn text_of_rules(visit: PageContext) -> Result {
    let text = visit.service().constitution().await?;
    let name = "attachment; filename=\"constitution.js\"".to_owned();
    Ok(page::download("text/plain; charset=utf-8", name, text))
}

/// Returns `None` for an answer that the service refuses: to this caller, or until it is open.
fn if_allowed<T>(answer: client::Result<T>) -> client::Result<Option<T>> {
    match answer {
        Err(ClientError::Refused { .. }) => Ok(None),
        answer => answer.map(Some),
    }
}

// The member's signature of the present state of the service.

/// What a page shows of it.
#[derive(Debug)]
struct Confirmation {
    /// Digest of the state on the page.
    seen: String,
    /// Time of the last signature, in seconds since 1970.
    at: Option<i64>,
    /// Whether the caller is a member, and the state is one to sign.
    is_possible: bool,
    /// Whether the member joins with it.
    is_first: bool,
}

impl Confirmation {
    fn new(visit: &PageContext, assessment: &Assessment) -> Self {
        let me = visit.my_record();
        Self {
            seen: seen(&state(&assessment.judged)),
            at: visit.site.confirmed(),
            is_possible: me.is_some() && assessment.verdict() != Verdict::NotAsExpected,
            is_first: me.is_some_and(|me| !me.is_active()),
        }
    }
}

/// Returns the assessed state without the transaction in which it was read.
fn state(judged: &Judged) -> Judged {
    Judged {
        transaction_id: String::new(),
        ..judged.clone()
    }
}

#[derive(Debug, Deserialize)]
struct StateForm {
    seen: String,
}

/// Signs the state that the page showed.
async fn sign(visit: PageContext, Form(form): Form<StateForm>) -> Result {
    let assessment = present_state(visit.service()).await?;
    check_seen("The service", &form.seen, &state(&assessment.judged))?;
    if assessment.verdict() == Verdict::NotAsExpected {
        return Err(Refusal::changed(
            "The service does not match what was agreed, so nothing was sent.",
        ));
    }
    let judged = assessment.judged;
    let signed = visit.session.signed(|service| async move {
        let signed = service.activate(&judged).await?;
        // An error, so that nobody takes it for a signature.
        signed.map_err(|changes| ClientError::Refused {
            status: 409,
            code: "StateChanged".into(),
            message: sentence(&changes.join("; ")),
        })
    });
    match signed.await {
        Err(why) if why.status() == 409 => return Err(Refusal::changed(why.message())),
        signed => signed?,
    };
    visit.site.remember_confirmation();
    Ok(lead_to("/ui/service#confirmation"))
}

// Settings that the members vote on.

/// Settings of the service.
#[derive(Debug)]
struct Settings {
    info: ServiceInfo,
    /// What operators may decide alone.
    delegations: Vec<Delegation>,
}

/// An option that lets members with a role decide alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Delegation {
    /// Name of the option.
    pub(crate) option: &'static str,
    /// Role of the members, and what they may do.
    pub(crate) text: &'static str,
}

/// All options with an effect.
pub(crate) const DELEGATIONS: [Delegation; 4] = [
    Delegation {
        option: "autoapprove-constitution-proposal",
        text: "Rules maintainers can replace the rules without a vote, which lets them change anything.",
    },
    Delegation {
        option: "autoapprove-cleanroompolicy-proposal",
        text: "Contract operators can decide which software receives secrets without a vote.",
    },
    Delegation {
        option: "autoapprove-deploymentspec-proposal",
        text: "Contract operators can change the deployment of an accepted contract without a vote.",
    },
    Delegation {
        option: "autoapprove-deploymentinfo-proposal",
        text: "Contract operators can change the details of a running deployment without a vote.",
    },
];

impl Settings {
    /// Requests the settings.
    async fn of(service: &Service) -> client::Result<Self> {
        let delegations = join_all(DELEGATIONS.map(|one| if_enabled(service, one)));
        let (info, delegations) = tokio::join!(service.service_info(), delegations);
        let enabled = delegations.into_iter().filter_map(Result::transpose);
        Ok(Self {
            info: info?,
            delegations: enabled.collect::<client::Result<_>>()?,
        })
    }
}

async fn if_enabled(service: &Service, one: Delegation) -> client::Result<Option<Delegation>> {
    let status = if_allowed(service.service_option(one.option).await)?;
    Ok(status.filter(|status| status.status == Switch::Enabled).map(|_| one))
}
