//! Service settings that the members vote on.

use client::{Service, ServiceInfo, Switch};
use futures_util::future::join_all;

use super::if_allowed;
use crate::error_page::Result;

#[derive(Debug)]
pub(super) struct Settings {
    pub(super) info: ServiceInfo,
    /// Enabled options that let an operator role act without a vote.
    pub(super) delegations: Vec<Delegation>,
}

/// A service option that lets members with a particular role act without a vote.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Delegation {
    pub(crate) option: &'static str,
    /// Sentence for the UI that describes the role and what it is allowed to do.
    pub(crate) text: &'static str,
}

/// All delegation options that have an effect.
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
    pub(super) async fn fetch(service: &Service) -> client::Result<Self> {
        let delegations = join_all(DELEGATIONS.map(|delegation| if_enabled(service, delegation)));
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
