//! A contract's Data tab: the parties' tables and data sets, and the one way to add data that suits the contract.

use askama::{Template, filters::Safe};
use client::ContractState;
use serde::Deserialize;
use tasks::{CurrentText, agreement::purpose::is_for_queries, data::provide::data_name};

use super::{data_sets, header, in_force, policy_notice, secrets::SecretRow};
use crate::{
    context::PageContext,
    contract_tabs::Tab,
    drafts,
    error_page::Result,
    host_permission::HostPermission,
    page::{PageLayout, Section},
    provide::{
        self,
        delivery::{is_undecided, offered},
    },
    risks::deposit_notice,
    tables::{self, TableSections},
    terms,
    text_pages::TextPage as _,
    user::{ApprovalPage, FormAction, FormSection, approval_page},
};

#[derive(Template)]
#[template(path = "contracts/data.html")]
struct DataPage<'a> {
    frame: PageLayout,
    header: Safe<String>,
    now: &'a CurrentText,
    /// URL of the contract, on which the forms' URLs are based.
    address: String,
    tables: TableSections,
    data_sets: Safe<String>,
    own: FormSection,
    /// Whether data is usually added as a table for queries, rather than as a file.
    is_for_tables: bool,
    is_member: bool,
    is_replaced: bool,
    /// Whether the attestation policy admits any clean room.
    has_policy: bool,
    policy_notice: Safe<String>,
    /// The risks that apply to a new key.
    risks: Safe<String>,
    host: HostPermission,
    asks_delivery: bool,
    secrets: Vec<SecretRow>,
    /// Total number of secrets, including those not shown.
    all_secrets: usize,
    /// The data set that has just been provided.
    provided: Option<&'a str>,
    /// The data set that has just been removed.
    removed: Option<&'a str>,
    /// The key that has just been stored.
    stored: Option<&'a str>,
    /// Advice for the owner of that key on using it in pods.
    note_for_pods: Option<String>,
}

/// Names what a form has just added or removed. Anyone can craft the URL, so a name is shown only if the member's
/// secrets agree with it.
#[derive(Debug, Deserialize)]
pub(super) struct DataNotice {
    provided: Option<String>,
    removed: Option<String>,
    stored: Option<String>,
}

pub(super) async fn page(visit: &PageContext, now: &CurrentText, notice: &DataNotice) -> Result {
    let service = visit.service();
    let id = &now.id;
    let (status, policy, secrets, offer) =
        tokio::join!(terms::status(service, id), service.policy_status(id), service.secrets(id), offered(visit, id));
    let (status, policy, secrets) = (status?, policy?, secrets?);
    // The page must still let an owner remove its data if the offer cannot be read.
    let offer = offer.ok().flatten().filter(|_| visit.session.member_id().is_some());
    let asks_delivery = is_undecided(offer.as_ref());
    let (tables, data_sets, own, risks, host, outputs) = tokio::join!(
        tables::sections(visit, id, status.as_ref(), asks_delivery),
        data_sets::section(visit, now),
        provide::own_data(visit, id, &secrets, offer.as_ref()),
        deposit_notice(visit, id),
        HostPermission::for_page(service, id, now.state, &policy),
        async {
            match now.state {
                ContractState::Accepted => in_force::outputs(service, now).await.ok(),
                _ => Some(Vec::new()),
            }
        }
    );
    // The page must still let an owner remove its other data.
    let tables = tables.unwrap_or_else(|_| TableSections::unavailable());
    let secret_id = |name: &str| format!("{}_{name}", visit.session.member_id().unwrap_or_default());
    let is_stored = |name: &&str| secrets.contains(&secret_id(name));
    let stored = notice.stored.as_deref().filter(is_stored);
    let page = DataPage {
        frame: visit.frame(Section::Contracts),
        header: header::html(now, Tab::Data)?,
        now,
        address: now.address(),
        is_for_tables: is_for_queries(now.purpose, &now.known_terms()) || (now.purpose.is_none() && tables.has_any),
        tables,
        data_sets: data_sets?,
        own: own?,
        is_member: visit.has_joined(),
        is_replaced: status.is_some_and(|status| status.replaced_by.is_some()),
        has_policy: !policy.present.claims.is_empty(),
        policy_notice: policy_notice::html(visit, id, &policy, outputs.as_deref(), usize::MAX)?,
        risks: risks?,
        host: host?,
        asks_delivery,
        secrets: SecretRow::first_rows(&secrets, &visit.names),
        all_secrets: secrets.len(),
        provided: notice.provided.as_deref().filter(is_stored),
        removed: notice.removed.as_deref().filter(|name| data_name("", Some(name)).is_ok() && !is_stored(name)),
        stored,
        note_for_pods: match stored {
            Some(name) => tasks::policies::pods::note_for_pods(service, id, &secret_id(name)).await,
            None => None,
        },
    };
    Ok(approval_page(&page))
}

impl ApprovalPage for DataPage<'_> {
    fn plain_headline(&self) -> String {
        drafts::headline(self.now).plain().to_owned()
    }

    fn actions(&self) -> Vec<FormAction> {
        let store_key = FormAction::new(format!("{}/secrets", self.address), "store key");
        let provide = FormAction::new(format!("{}/data", self.address), "provide this data");
        let sections = [&self.tables.list, &self.tables.upload, &self.own];
        let actions = sections.into_iter().flat_map(|section| section.actions.clone());
        actions.chain([store_key, provide].into_iter().filter(|_| self.is_member)).collect()
    }
}
