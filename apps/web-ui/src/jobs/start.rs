//! The page for running an approved version of a job, on which each owner can also withdraw or restore its consent.

use std::collections::BTreeMap;

use askama::{Template, filters::Safe};
use axum::extract::{Path, Query, State};
use client::Precondition;
use http::StatusCode;
use tasks::{
    jobs::{ApprovalFacts, Catalogue, Fact, FactKind, JobVersion, RunConditions, VersionState, name_members},
    parameters::Parameter,
};

use super::{
    approval::find_version,
    runs,
    summary::{self, JobStep, VersionRow, label},
    urls,
};
use crate::{
    context::{ContractContext, PageContext},
    document_consent::ConsentFields,
    error_page::{Result, user_message},
    form::{Form, PARAMETER_PREFIX, check_seen, seen, value_of},
    page::{PageLayout, Section, redirect_to},
    rich_text::RichText,
    state::Site,
    user::{ApprovalPage, FormAction, approval_page, approval_page_with},
};

#[derive(Template)]
#[template(path = "jobs/start.html")]
struct StartPage<'a> {
    frame: PageLayout,
    version: &'a JobVersion,
    address: String,
    fields: Vec<ParameterField<'a>>,
    /// What the job reads, and who sees its output.
    facts: Vec<Fact>,
    /// Digest of the job as the page shows it.
    seen: String,
    /// A pre-generated run ID, so that resubmitting the form starts only one run.
    id: String,
    /// Why the viewer cannot start a run.
    obstacle: Option<String>,
    problem: Option<String>,
    /// The job's most recent runs, as a live fragment.
    runs: Safe<String>,
    /// The job's other versions, newest first.
    versions: Vec<VersionRow>,
    /// Whether the viewer currently consents to this version, or `None` if the viewer owns none of its inputs.
    mine: Option<bool>,
    /// The ledger position at which the page was loaded. The page cannot restore consent that is withdrawn later (D56).
    read_at: Precondition,
}

struct ParameterField<'a> {
    name: &'a str,
    range: &'a Parameter,
    /// The value that the viewer has entered, or an empty string.
    value: String,
}

/// Shows the form for starting a run. The query string can prefill parameter values.
pub(super) async fn show(
    visit: PageContext,
    Path((contract, document)): Path<(String, String)>,
    Query(values): Query<BTreeMap<String, String>>,
) -> Result {
    let read_at = visit.service().precondition(&contract).await?;
    let version = find_version(&visit, &contract, &document).await?;
    if version.state != VersionState::Approved {
        return Ok(redirect_to(&urls::approval(&document)));
    }
    let page = StartPage::load(&visit, &version, &values, read_at).await?;
    Ok(approval_page(&page))
}

/// Signs and submits a run.
pub(super) async fn run(
    visit: PageContext,
    Path((contract, document)): Path<(String, String)>,
    Form(fields): Form<Vec<(String, String)>>,
) -> Result {
    let read_at = visit.service().precondition(&contract).await?;
    let version = find_version(&visit, &contract, &document).await?;
    check_seen("The job", value_of(&fields, "seen").unwrap_or_default(), &version.digest)?;
    let typed = fields.iter().filter_map(|(name, value)| {
        let name = name.strip_prefix(PARAMETER_PREFIX)?;
        Some((name.to_owned(), value.clone()))
    });
    let typed: Vec<(String, String)> = typed.collect();
    let problem = match version.definition.values_from_text(&typed) {
        Ok(values) => {
            let id = value_of(&fields, "id");
            let version = &version;
            let starting = visit.session.signed(|service| async move { version.run(&service, id, &values).await });
            match starting.await {
                Ok(run) => return Ok(redirect_to(&urls::progress(&run))),
                // The run may have been stored, so a new form with a new ID could start a second run.
                Err(why) if why.status() >= 500 || why.code().is_none() => return Err(why.into()),
                Err(why) => name_members(&user_message(&why), &visit.names),
            }
        }
        Err(why) => text_diff::sentence(&why),
    };
    let page = StartPage {
        problem: Some(problem),
        ..StartPage::load(&visit, &version, &typed.into_iter().collect(), read_at).await?
    };
    Ok(approval_page_with(StatusCode::CONFLICT, &page))
}

/// Withdraws or restores the member's consent to one version of a job.
pub(super) async fn consent(
    State(site): State<Site>,
    Path((contract, document)): Path<(String, String)>,
    Form(fields): Form<ConsentFields>,
) -> Result {
    fields.submit(&site, &contract, &document).await?;
    Ok(redirect_to(&urls::start(&contract, &document)))
}

impl<'a> StartPage<'a> {
    async fn load(
        visit: &PageContext,
        version: &'a JobVersion,
        values: &BTreeMap<String, String>,
        read_at: Precondition,
    ) -> Result<Self> {
        let service = visit.service();
        let catalogue = Catalogue::read(service, &version.contract).await?;
        let (facts, versions, runs, conditions) = tokio::join!(
            ApprovalFacts::read(service, version, &visit.names),
            catalogue.versions(&version.name),
            runs::recent(ContractContext::new(visit, &version.contract), Some(&version.name)),
            RunConditions::read(service, &version.contract)
        );
        let conditions = conditions?;
        let mut facts = facts?.facts;
        facts.retain(|fact| {
            matches!(
                fact.kind,
                FactKind::Input
                    | FactKind::CodeInput
                    | FactKind::Expiry
                    | FactKind::Reviewers
                    | FactKind::Recipients
                    | FactKind::PrivateOutput
            )
        });
        let versions = versions?;
        let others = versions.iter().rev().filter(|other| other.number != version.number);
        let fields = version.definition.parameters.iter().map(|(name, range)| ParameterField {
            name,
            range,
            value: values.get(name).cloned().unwrap_or_default(),
        });
        let owners = version.definition.job.owners();
        let me = visit.session.member_id().filter(|me| owners.contains(me));
        Ok(Self {
            frame: visit.frame(Section::Contracts),
            version,
            address: urls::start(&version.contract, &version.document.id),
            fields: fields.collect(),
            facts,
            seen: seen(&version.digest),
            id: format!("{}-{}", version.name, agent::random_id::<4>()?),
            obstacle: conditions.obstacle(version, &visit.names).map(|obstacle| obstacle.describe(&visit.names)),
            problem: None,
            runs: runs?,
            versions: others.map(|other| VersionRow::new(visit, other, &conditions)).collect(),
            mine: me.map(|me| !version.paused_by.iter().any(|id| id == me)),
            read_at,
        })
    }

    fn label(&self) -> RichText {
        label(&self.version.name, self.version.number)
    }

    fn headline(&self) -> RichText {
        self.label().add_title(self.version.definition.title.as_deref())
    }
}

impl ApprovalPage for StartPage<'_> {
    fn plain_headline(&self) -> String {
        self.headline().plain().to_owned()
    }

    fn actions(&self) -> Vec<FormAction> {
        let action = |step: &str, verb: &str| {
            let wants = format!("{verb} the job {}", self.label().plain());
            FormAction::new(format!("{}/{step}", self.address), &wants)
        };
        let run = self.obstacle.is_none().then(|| action("ask", "run").with_digest(&self.seen));
        let consent = self.mine.map(|is_on| match is_on {
            true => action("consent", "pause").with_button("to", "off"),
            false => action("consent", "resume").with_button("to", "on"),
        });
        run.into_iter().chain(consent).collect()
    }
}
