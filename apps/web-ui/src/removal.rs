//! The step before a data set or a table is removed, in which the data is paused and its owner decides.

use std::sync::Arc;

use askama::Template;
use axum::extract::{Path, State};
use client::{Precondition, Service};
use protocol::results::Dependent;
use serde::Deserialize;
use tasks::data::provide::Removal;

use crate::{
    FormPermission,
    contract_tabs::Tab,
    error_page::{Result, user_message},
    form::{EmptyForm, Form},
    owner::{AgentOwner, failed},
    page::{PageLayout, page, redirect_to},
    routes::Routes,
    state::Site,
    tables::table_url,
    text::segment,
    user::describe_signature,
};

pub(crate) fn routes() -> Routes {
    Routes::new()
        .form("/ui/contracts/{id}/data/{name}/pause-data", FormPermission::Keys, pause_data)
        .form("/ui/contracts/{id}/tables/{name}/pause-table", FormPermission::Keys, pause_table)
        .form("/ui/contracts/{id}/data/{name}/keep-data", FormPermission::Keys, keep)
}

#[derive(Template)]
#[template(path = "contracts/removal.html")]
struct RemovalPage<'a> {
    frame: PageLayout,
    form_token: &'a str,
    name: &'a str,
    /// What the removal would close and the position after the pause, or why the data could not be paused.
    paused: Result<(Vec<Dependent>, Precondition), String>,
    remove_form: &'a str,
    keep_form: String,
    /// The name of a table's key.
    key: Option<String>,
}

#[derive(Debug, Deserialize)]
struct TableFields {
    /// The name of the table's key. It comes from the table's page, because the host can block any later read.
    key: Option<String>,
}

#[derive(Debug, Deserialize)]
struct KeepFields {
    read_at: Precondition,
}

fn data_url(contract: &str, name: &str) -> String {
    format!("{}/{}", Tab::Data.url(contract), segment(name))
}

async fn pause_data(
    State(site): State<Site>,
    Path((contract, name)): Path<(String, String)>,
    _: Form<EmptyForm>,
) -> Result {
    pause(&site, &contract, &name, None, &format!("{}/remove-data", data_url(&contract, &name))).await
}

async fn pause_table(
    State(site): State<Site>,
    Path((contract, name)): Path<(String, String)>,
    Form(fields): Form<TableFields>,
) -> Result {
    pause(&site, &contract, &name, fields.key, &format!("{}/take-back", table_url(&contract, &name))).await
}

async fn pause(site: &Site, contract: &str, name: &str, key: Option<String>, remove_form: &str) -> Result {
    let owner = AgentOwner::new(&site.agent);
    describe_signature(&format!("pause {name} in {contract}"));
    let pausing = |service: Arc<Service>| async move {
        let owner = owner.on(&service);
        let removal = Removal::plan(contract, name, &owner).await.map_err(failed)?;
        let closing = removal.pause().await.map_err(failed)?;
        Ok((closing, service.precondition(contract).await?))
    };
    // A host that blocks the pause, or an older node, must not prevent the removal.
    let paused = async { site.session().await?.signed(pausing).await }.await.map_err(|why| user_message(&why));
    let keep_form = format!("{}/keep-data", data_url(contract, name));
    let form_token = site.form_token();
    Ok(page(&RemovalPage {
        frame: PageLayout::with_navigation(),
        form_token,
        name,
        paused,
        remove_form,
        keep_form,
        key,
    }))
}

async fn keep(
    State(site): State<Site>,
    Path((contract, name)): Path<(String, String)>,
    Form(fields): Form<KeepFields>,
) -> Result {
    let (contract, name) = (contract.as_str(), name.as_str());
    let owner = AgentOwner::new(&site.agent);
    describe_signature(&format!("keep {name} in {contract}, and lift its pause"));
    let keeping = |service: Arc<Service>| async move {
        let service = service.unchanged_since(fields.read_at);
        let owner = owner.on(&service);
        let kept = async { Removal::plan(contract, name, &owner).await?.keep().await };
        kept.await.map_err(failed)
    };
    site.session().await?.signed(keeping).await?;
    Ok(redirect_to(&Tab::Data.url(contract)))
}
