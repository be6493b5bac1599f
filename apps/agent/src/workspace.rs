//! The identity of the agent, and the services that it speaks to.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use client::{Connection, Profile, Profiles};
use crypto::Certificate;
use supervisor::Mutex;

use crate::{
    AgentError,
    caller::{Caller, Member, TokenSource},
    discovery::Discovery,
    home::service_name,
    link::{Owner, ServiceLink},
    reply::Failure,
};

/// Most services that an agent remembers.
const MAX_SERVICES: usize = 256;

/// A service, as a request or the settings name it.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) url: String,
    pub(crate) certificate: Option<Certificate>,
    pub(crate) discovery: Option<Discovery>,
}

/// The configuration since the start or the last `POST /configure`.
#[derive(Debug, Default)]
pub(crate) struct Workspace {
    pub(crate) caller: Option<Arc<Caller>>,
    /// The configured service.
    pub(crate) service: Option<Arc<ServiceLink>>,
    /// Certificate in a vault, as it was given.
    pub(crate) signing_cert_id: Option<String>,
    /// Services that headers of requests have named.
    others: Mutex<BTreeMap<String, Arc<ServiceLink>>>,
}

impl Workspace {
    pub(crate) fn new(caller: Arc<Caller>, service: Option<Arc<ServiceLink>>, signing_cert_id: Option<String>) -> Self {
        Self {
            caller: Some(caller),
            service,
            signing_cert_id,
            others: Mutex::default(),
        }
    }

    /// Reads the workspace of a user's profile.
    pub(crate) async fn of_profile(profiles: &Profiles, name: &str) -> crate::Result<Self> {
        let profile = profiles.load(name)?;
        let caller = match (
            profile.token_file,
            profile.member_certificate_file,
            profile.member_key_file,
        ) {
            (Some(file), ..) => Caller::User(TokenSource::File(file)),
            (None, Some(certificate), Some(key)) => Caller::Member(Member::read(certificate, key).await?),
            _ => {
                let why =
                    format!("the profile {name} has no credentials: run `cgs login {name}` with a key or a token");
                return Err(AgentError::Setting(why));
            }
        };
        let service = ServiceLink::new(profiles, name, Owner::User, None)?;
        Ok(Self::new(Arc::new(caller), Some(Arc::new(service)), None))
    }

    /// Reads an identity that belongs to the user, and not to the agent. There is no service yet.
    pub(crate) async fn of_own_key(certificate: PathBuf, key: PathBuf) -> client::Result<Self> {
        let member = Member::read(certificate, key).await?;
        Ok(Self::new(Arc::new(Caller::Member(member)), None, None))
    }

    /// Returns the member; `None` for a user, and without an identity.
    pub(crate) fn member(&self) -> Option<&Member> {
        self.caller.as_deref()?.member()
    }

    /// Returns all services that requests have used.
    pub(crate) fn links(&self) -> Vec<Arc<ServiceLink>> {
        let others = self.others.lock();
        self.service.iter().chain(others.values()).cloned().collect()
    }

    /// Returns the service that headers name.
    ///
    /// # Errors
    /// 400 for an invalid address, or without a certificate.
    pub(crate) async fn link_to(&self, services: &Profiles, target: Target) -> Result<Arc<ServiceLink>, Failure> {
        let is_configured =
            |link: &&Arc<ServiceLink>| link.url().trim_end_matches('/') == target.url.trim_end_matches('/');
        if target.certificate.is_none()
            && target.discovery.is_none()
            && let Some(link) = self.service.as_ref().filter(is_configured)
        {
            return Ok(link.clone());
        }
        let name = target.name()?;
        if let Some(link) = self.others.lock().get(&name) {
            return Ok(link.clone());
        }
        target.remember(services).await?;
        set_identity(services, &name, self.caller.as_deref())?;
        let link = Arc::new(ServiceLink::new(services, &name, Owner::Agent, target.discovery)?);
        let mut others = self.others.lock();
        // Another request may have been faster.
        Ok(others.entry(name).or_insert(link).clone())
    }
}

impl Target {
    /// Returns the name of the service's profile.
    ///
    /// # Errors
    /// 400 without a certificate and its discovery.
    pub(crate) fn name(&self) -> Result<String, Failure> {
        if let Some(certificate) = &self.certificate {
            return Ok(service_name(&self.url, certificate.spki_der()));
        }
        let Some(discovery) = &self.discovery else {
            let message = "The service certificate is missing, so the service cannot be authenticated.";
            return Err(Failure::invalid("ServiceCertMissing", message));
        };
        Ok(service_name(&self.url, discovery.shown().to_string().as_bytes()))
    }

    /// Creates the profile of the service, without an identity. If the service is known, its present certificate and its pin
    /// stay.
    ///
    /// # Errors
    /// 400 for an invalid address, errors of the discovery, and 500 for files.
    pub(crate) async fn remember(&self, services: &Profiles) -> Result<(), Failure> {
        let name = self.name()?;
        match services.load(&name) {
            Err(client::ClientError::NoProfile { .. }) => Ok(services.save(&name, &self.new_profile(services).await?)?),
            known => Ok(known.map(drop)?),
        }
    }

    async fn new_profile(&self, services: &Profiles) -> Result<Profile, Failure> {
        if services.names()?.len() >= MAX_SERVICES {
            let message = format!(
                "The agent has reached its limit of {MAX_SERVICES} services. Remove any that you no longer use from \
                 {}.",
                services.directory().display()
            );
            return Err(Failure::new(503, "TooManyServices", message));
        }
        let certificate = match (&self.certificate, &self.discovery) {
            (Some(certificate), _) => certificate.clone(),
            (None, Some(discovery)) => discovery.certificate().await?,
            (None, None) => return Err(self.name().err().unwrap_or_else(Failure::not_configured)),
        };
        // Checks the address.
        Connection::new(&self.url, certificate.clone(), None)?;
        Ok(Profile {
            url: self.url.clone(),
            service_certificate: certificate.to_pem(),
            member_certificate_file: None,
            member_key_file: None,
            nodes: None,
            token_file: None,
        })
    }
}

/// Sets the identity of the agent in the profile of a service.
pub(crate) fn set_identity(services: &Profiles, name: &str, caller: Option<&Caller>) -> client::Result<()> {
    let known = services.load(name)?;
    let member = caller.and_then(Caller::member);
    let profile = Profile {
        member_certificate_file: member.map(|member| member.certificate_file.clone()),
        member_key_file: member.map(|member| member.key_file.clone()),
        ..known.clone()
    };
    if profile == known {
        Ok(())
    } else {
        services.save(name, &profile)
    }
}
