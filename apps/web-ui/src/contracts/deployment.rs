//! A contract's deployment: its container images, and the checks of it against the contract text.

use askama::{Template, filters::Safe};
use axum::{
    extract::Path,
    response::{Html, IntoResponse},
};
use client::{ContractState, Deployment, Service};
use deployment::Plan;
use protocol::JsonFields as _;
use serde_json::Value;
use tasks::TextKind;

use crate::{
    context::PageContext,
    error_page::Result,
    findings,
    page::{PageLayout, Section, page, render},
    state::Site,
    text_pages::TextPages as _,
};

/// Maximum number of open proposals that one section of a page links to.
pub(super) const MAX_PROPOSALS: usize = 5;

const MAX_IMAGES: usize = 20;

/// The container images in the accepted deployment.
pub(super) struct AgreedImages {
    pub(super) images: Vec<String>,
    /// Number of images omitted from the list.
    pub(super) more_images: usize,
    pub(super) proposals: Vec<String>,
}

impl AgreedImages {
    pub(super) fn from_deployment(deployment: Deployment) -> Self {
        let mut images = Vec::new();
        find_images(&deployment.data, &mut images);
        images.sort();
        images.dedup();
        let more_images = images.len().saturating_sub(MAX_IMAGES);
        images.truncate(MAX_IMAGES);
        Self { images, more_images, proposals: deployment.proposal_ids }
    }
}

/// Collects the container images in a deployment template.
fn find_images(value: &Value, images: &mut Vec<String>) {
    match value {
        Value::Object(members) => {
            images.extend(members.text("image").map(str::to_owned));
            members.values().for_each(|value| find_images(value, images));
        }
        Value::Array(items) => items.iter().for_each(|value| find_images(value, images)),
        _ => {}
    }
}

#[derive(Template)]
#[template(path = "contracts/deployment.html")]
struct DeploymentPage<'a> {
    frame: PageLayout,
    id: &'a str,
    judged: DeploymentChecks,
    may_propose: bool,
}

/// The page fragment that shows the check results for a contract's deployments.
#[derive(Template)]
#[template(path = "contracts/judged.html")]
struct DeploymentChecks {
    plans: Vec<CheckedPlan>,
}

struct CheckedPlan {
    is_scheduled: bool,
    /// The proposals that would create this deployment. Empty for the accepted deployment.
    proposals: Vec<String>,
    verdict: String,
    findings: Safe<String>,
}

impl DeploymentChecks {
    async fn for_contract(service: &Service, contract: &str) -> Result<Self> {
        let shown = |plan: Plan| {
            let found = plan.check(None);
            Ok(CheckedPlan {
                verdict: findings::verdict(&found),
                findings: findings::html(&found)?,
                is_scheduled: plan.is_scheduled,
                proposals: plan.proposals,
            })
        };
        let plans = deployment::plans(service, contract).await?;
        let plans = plans.into_iter().filter(|plan| !plan.is_empty()).map(shown).collect::<Result<_>>()?;
        Ok(Self { plans })
    }
}

/// Shows the deployment check results on a separate page.
pub(super) async fn show(visit: PageContext, Path(id): Path<String>) -> Result {
    let service = visit.service();
    let (now, judged) =
        tokio::join!(TextKind::Contract.read(service, &id), DeploymentChecks::for_contract(service, &id));
    let now = now?;
    Ok(page(&DeploymentPage {
        may_propose: now.state == ContractState::Accepted && visit.has_joined(),
        frame: visit.frame(Section::Contracts),
        id: &now.id,
        judged: judged?,
    }))
}

/// Serves the deployment check results as a fragment. The Agreement tab loads it lazily, because the checks take as
/// long as the rest of the page.
pub(super) async fn fragment(site: axum::extract::State<Site>, Path(id): Path<String>) -> Result {
    let session = site.session().await?;
    Ok(Html(render(&DeploymentChecks::for_contract(session.service(), &id).await?)?).into_response())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn finds_images_in_deployment_template() {
        let template = json!({"resources": [{"properties": {"containers": [
            {"properties": {"image": "b@sha256:1"}}, {"properties": {"image": "a"}}, {"properties": {"image": "a"}},
        ]}}]});
        let images = AgreedImages::from_deployment(serde_json::from_value(json!({ "data": template })).unwrap());
        assert_eq!(images.images, ["a", "b@sha256:1"]);
    }
}
