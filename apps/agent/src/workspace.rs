//! The agent's current identity and the services that it connects to.

use std::{collections::BTreeMap, path::PathBuf, sync::Arc};

use client::{Connection, Profile, Profiles};
use crypto::Certificate;
use parking_lot::Mutex;

use crate::{
    AgentError,
    caller::{Caller, Member, TokenSource},
    discovery::Discovery,
    home::service_name,
    link::{Owner, ServiceLink},
    reply::Failure,
    upstream::Upstream,
};

/// Maximum number of services for which an agent stores a profile.
const MAX_SERVICES: usize = 256;

/// A service as specified by request headers or by the settings.
#[derive(Debug)]
pub(crate) struct Target {
    pub(crate) url: String,
    pub(crate) certificate: Option<Certificate>,
    pub(crate) discovery: Option<Discovery>,
}

/// The agent's configuration since startup or the last `POST /configure`.
#[derive(Debug, Default)]
pub(crate) struct Workspace {
    pub(crate) caller: Option<Arc<Caller>>,
    pub(crate) service: Option<Arc<ServiceLink>>,
    /// The vault certificate URL exactly as submitted, if the key is in a vault.
    pub(crate) signing_cert_id: Option<String>,
    /// Additional services that requests have specified in their headers.
    others: Mutex<BTreeMap<String, Arc<ServiceLink>>>,
}

impl Workspace {
    pub(crate) fn new(caller: Arc<Caller>, service: Option<Arc<ServiceLink>>, signing_cert_id: Option<String>) -> Self {
        Self { caller: Some(caller), service, signing_cert_id, others: Mutex::default() }
    }

    /// Loads a workspace from a profile created by `cgs login`.
    pub(crate) async fn from_profile(profiles: &Profiles, name: &str) -> crate::Result<Self> {
        let profile = profiles.load(name)?;
        let caller = match (profile.token_file, profile.member_certificate_file, profile.member_key_file) {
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

    /// Creates a workspace without a service, from a key that the user manages outside the agent's directory.
    pub(crate) async fn from_own_key(certificate: PathBuf, key: PathBuf) -> client::Result<Self> {
        let member = Member::read(certificate, key).await?;
        Ok(Self::new(Arc::new(Caller::Member(member)), None, None))
    }

    /// Returns the member, or `None` if the agent acts for a user or has no identity.
    pub(crate) fn member(&self) -> Option<&Member> {
        self.caller.as_deref()?.member()
    }

    /// Returns the configured service, to be called with the configured identity.
    pub(crate) fn upstream(&self) -> Upstream {
        Upstream::new(self.service.clone(), self.caller.clone(), None)
    }

    /// Returns the configured service and every other service that requests have used.
    pub(crate) fn links(&self) -> Vec<Arc<ServiceLink>> {
        let others = self.others.lock();
        self.service.iter().chain(others.values()).cloned().collect()
    }

    /// Returns the link to the service specified in request headers, creating it on first use.
    ///
    /// # Errors
    /// Returns 400 if the URL is invalid or the certificate is missing.
    pub(crate) async fn link_to(&self, services: &Profiles, target: Target) -> Result<Arc<ServiceLink>, Failure> {
        if target.certificate.is_none()
            && target.discovery.is_none()
            && let Some(link) = self.service.as_ref().filter(|link| target.has_url_of(link))
        {
            return Ok(link.clone());
        }
        let name = target.name()?;
        let known = self.others.lock().get(&name).cloned();
        if let Some(link) = known {
            return Ok(link);
        }
        target.ensure_profile(services).await?;
        set_identity(services, &name, self.caller.as_deref())?;
        let link = Arc::new(ServiceLink::new(services, &name, Owner::Agent, target.discovery)?);
        let mut others = self.others.lock();
        // A concurrent request may already have inserted a link.
        Ok(others.entry(name).or_insert(link).clone())
    }
}

impl Target {
    fn has_url_of(&self, link: &ServiceLink) -> bool {
        link.url().trim_end_matches('/') == self.url.trim_end_matches('/')
    }

    /// Returns whether this is the service of `link`, as it was first specified or with its current certificate.
    pub(crate) fn is_service_of(&self, link: &ServiceLink) -> Result<bool, Failure> {
        let is_same = match &self.certificate {
            Some(given) => self.name()? == link.name() || given.spki_der() == link.profile()?.service()?.spki_der(),
            None => self.discovery.as_ref() == link.discovery(),
        };
        Ok(is_same && self.has_url_of(link))
    }

    /// Returns the profile name for this service.
    ///
    /// # Errors
    /// Returns 400 if neither a certificate nor discovery settings were given.
    pub(crate) fn name(&self) -> Result<String, Failure> {
        if let Some(certificate) = &self.certificate {
            return Ok(service_name(&self.url, certificate.spki_der()));
        }
        let Some(discovery) = &self.discovery else {
            let message = "The service certificate is missing, so the service cannot be authenticated.";
            return Err(Failure::invalid("ServiceCertMissing", message));
        };
        Ok(service_name(&self.url, discovery.to_show_json().to_string().as_bytes()))
    }

    /// Creates a profile for this service, without an identity. An existing profile keeps its current certificate and
    /// pinned receipt.
    ///
    /// # Errors
    /// Returns 400 for an invalid URL and 500 for file errors. Also fails if certificate discovery fails.
    pub(crate) async fn ensure_profile(&self, services: &Profiles) -> Result<(), Failure> {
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
        // The connection is created only to validate the URL.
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

/// Writes the agent's identity into a service's profile.
pub(crate) fn set_identity(services: &Profiles, name: &str, caller: Option<&Caller>) -> client::Result<()> {
    let known = services.load(name)?;
    let member = caller.and_then(Caller::member);
    let profile = Profile {
        member_certificate_file: member.map(|member| member.certificate_file.clone()),
        member_key_file: member.map(|member| member.key_file.clone()),
        ..known.clone()
    };
    if profile == known { Ok(()) } else { services.save(name, &profile) }
}
