//! Service settings that the members vote on.

use client::{Service, ServiceInfo, Switch};
use futures_util::future::join_all;
use tasks::voting::delegations::{DELEGATIONS, Delegation};

use super::if_allowed;
use crate::error_page::Result;

#[derive(Debug)]
pub(super) struct Settings {
    pub(super) info: ServiceInfo,
    /// Enabled options that let an operator role act without a vote.
    pub(super) delegations: Vec<Delegation>,
}

impl Settings {
    pub(super) async fn fetch(service: &Service) -> client::Result<Self> {
        let delegations = join_all(DELEGATIONS.map(|delegation| if_enabled(service, delegation)));
        let (info, delegations) = tokio::join!(service.service_info(), delegations);
        let enabled = delegations.into_iter().filter_map(Result::transpose);
        Ok(Self { info: info?, delegations: enabled.collect::<client::Result<_>>()? })
    }
}

async fn if_enabled(service: &Service, one: Delegation) -> client::Result<Option<Delegation>> {
    let status = if_allowed(service.service_option(one.option).await)?;
    Ok(status.filter(|status| status.status == Switch::Enabled).map(|_| one))
}
