//! The demo's parties and their connections to the service.

use std::{ops::Deref, path::Path};

use client::{Action, PinPolicy, Profiles, Service};
use serde_json::json;
use tasks::{
    error::{Result, TaskError},
    members::new_keys::{self, MemberFiles},
};

use super::Timeline;
use crate::local_service;

/// One of the three organisations in the demo.
#[derive(Debug)]
pub struct Organisation {
    /// Name used for the organisation's profile and key files.
    pub login: &'static str,
    /// Name in the organisation's member record.
    pub name: &'static str,
    /// Description of the organisation's role in the contract.
    pub(super) role: &'static str,
}

pub const HELIO: Organisation = Organisation {
    login: "helio",
    name: "Helio Insights",
    role: "provides the training workload and sets up the service",
};
pub const ADA: Organisation =
    Organisation { login: "ada-hospital", name: "Ada Hospital", role: "provides the patient records (synthetic)" };
pub const BIRCH: Organisation = Organisation { login: "birch", name: "Birch Models", role: "provides the base model" };

impl Organisation {
    pub(super) fn generate_keys(&self, directory: &Path) -> Result<MemberFiles> {
        new_keys::for_simulation(self.login, directory, true)
    }

    /// Returns the action that adds this organisation as a member, as `cgs member add` would write it.
    pub(super) fn set_member_action(&self, files: &MemberFiles) -> Result<Action> {
        let text = |file: &Path| std::fs::read_to_string(file).map_err(TaskError::file(file));
        let key = files.encryption_certificate.as_deref().map(text).transpose()?;
        let data = json!({ "identifier": self.name });
        Ok(Action::set_member(&text(&files.certificate)?, &data, key.as_deref(), None))
    }

    /// Saves the organisation's profile and connects to the service, as `cgs login` does.
    pub(super) async fn log_in<'a>(
        &self,
        files: &MemberFiles,
        service: (&str, &str),
        profiles: &Profiles,
        timeline: Timeline<'a>,
    ) -> Result<Party<'a>> {
        let service = local_service::log_in(self.login, files, service, profiles).await?;
        Ok(Party { login: self.login, name: self.name, id: files.id.clone(), service, timeline })
    }
}

/// An organisation that is logged in to the demo service. Dereferences to its service connection.
pub(super) struct Party<'a> {
    pub(super) login: &'static str,
    pub(super) name: &'static str,
    pub(super) id: String,
    service: Service,
    timeline: Timeline<'a>,
}

impl Deref for Party<'_> {
    type Target = Service;

    fn deref(&self) -> &Service {
        &self.service
    }
}

impl Party<'_> {
    /// Prints a step performed by this party.
    pub(super) async fn print_step(&self, what: impl Into<String>) -> Result {
        self.timeline.print_step(self.name, what).await
    }

    /// Saves the addresses of all nodes in the profile, as every command does on exit, and reconnects using those
    /// addresses.
    pub(super) async fn reconnect(&mut self, profiles: &Profiles) -> Result {
        self.network().await?;
        self.keep_pin().await?;
        self.service = Service::open(profiles, self.login, PinPolicy::Enforce).await?;
        Ok(())
    }
}
