//! `POST /configure`, which sets the agent's identity and service using the same form as cgs-client. As in cgs-client,
//! errors are plain text. A rejected request changes nothing.

use std::{path::Path, sync::Arc};

use axum::{
    body::Body,
    extract::{FromRequest as _, Multipart},
};
use bytes::Bytes;
use crypto::{Certificate, SigningKey, Zeroizing};
use http::{Request, header};
use signer::KeyReference;

use crate::{
    AgentError,
    agent::Inner,
    call::Form,
    caller::{AuthMode, Caller, Member, parse_identity},
    discovery::Discovery,
    home::{StoredCaller, StoredWorkspace, passphrase_for_new_key, passphrase_of_upload},
    link::{Owner, ServiceLink},
    private_files,
    reply::Failure,
    workspace::{Target, Workspace, set_identity},
};

/// Fields of the `POST /configure` form. Field names are case-insensitive.
#[derive(Default)]
struct ConfigureFields {
    endpoint: Option<String>,
    certificate: Option<Bytes>,
    key: Option<Zeroizing<Vec<u8>>>,
    certificate_id: Option<String>,
    auth_mode: Option<String>,
    service_certificate: Option<String>,
    discovery: Option<String>,
}

impl ConfigureFields {
    async fn read(form: &Form) -> Result<Self, Failure> {
        let request = Request::builder().header(header::CONTENT_TYPE, form.content_type.clone());
        let request = request.body(Body::from(form.bytes.clone())).map_err(|why| Failure::text(why.to_string()))?;
        let invalid = |why: &dyn std::fmt::Display| Failure::text(format!("The form is invalid: {why}"));
        let mut parts = Multipart::from_request(request, &()).await.map_err(|why| invalid(&why))?;
        let mut fields = Self::default();
        while let Some(part) = parts.next_field().await.map_err(|why| invalid(&why))? {
            let name = part.name().unwrap_or_default().to_ascii_lowercase();
            let content = part.bytes().await.map_err(|why| invalid(&why))?;
            let text = || {
                let text = std::str::from_utf8(&content).map_err(|_| invalid(&format!("{name} is not valid UTF-8")))?;
                Ok::<_, Failure>(Some(text.trim().to_owned()).filter(|text| !text.is_empty()))
            };
            match name.as_str() {
                "ccfendpoint" => fields.endpoint = text()?,
                "signingcertpemfile" => fields.certificate = Some(content),
                "signingkeypemfile" => fields.key = Some(Zeroizing::new(content.to_vec())),
                "signingcertid" => fields.certificate_id = text()?,
                "authmode" => fields.auth_mode = text()?,
                "servicecertpemfile" => fields.service_certificate = text()?,
                "servicecertdiscovery" => fields.discovery = text()?,
                // Azure CGS also ignores unknown fields.
                _ => {}
            }
        }
        Ok(fields)
    }

    /// Returns the identity given in the form. Exactly one kind of identity must be specified.
    fn identity(&mut self) -> Result<GivenIdentity, Failure> {
        let has_certificate = self.certificate.is_some();
        match (has_certificate, self.certificate_id.take(), self.auth_mode.take()) {
            (false, None, None) => {
                Err(Failure::text("Either SigningCertPemFile/SigningCertId/AuthMode must be specified"))
            }
            (true, Some(_), _) => {
                Err(Failure::text("Only one of SigningCertPemFile or SigningCertId must be specified"))
            }
            (true, _, Some(_)) | (_, Some(_), Some(_)) => {
                Err(Failure::text("Only one of AuthMode/SigningCertPemFile/SigningCertId must be specified"))
            }
            (false, Some(id), None) if is_in_vault(&id) => Ok(GivenIdentity::InVault(id)),
            (false, Some(_), None) => Err(Failure::text(
                "SigningCertId must be a certificate in Azure Key Vault: https://NAME.vault.azure.net/certificates/CERTIFICATE",
            )),
            (false, None, Some(mode)) => match serde_json::from_value(mode.as_str().into()) {
                Ok(mode) => Ok(GivenIdentity::User(mode)),
                Err(_) => Err(Failure::text(format!("Invalid AuthMode value '{mode}'."))),
            },
            (true, None, None) => {
                let given = |file: Option<Zeroizing<Vec<u8>>>, what: &str| {
                    let file = file.filter(|bytes| !bytes.trim_ascii().is_empty());
                    file.ok_or_else(|| Failure::text(format!("No signing {what} file was uploaded.")))
                };
                let certificate = self.certificate.take().map(|bytes| Zeroizing::new(bytes.to_vec()));
                Ok(GivenIdentity::Files(given(certificate, "cert")?, given(self.key.take(), "key")?))
            }
        }
    }

    /// Returns the service given in the form, or `None` if each request will specify the service in its headers.
    fn target(&self) -> Result<Option<Target>, Failure> {
        if self.service_certificate.is_some() && self.discovery.is_some() {
            return Err(Failure::text("A service cert PEM cannot be specified along with serviceCertDiscovery."));
        }
        let discovery = self.discovery.as_deref().map(Discovery::parse).transpose().map_err(Failure::text)?;
        let certificate = self.service_certificate.as_deref().map(Certificate::from_pem).transpose();
        let certificate = certificate
            .map_err(|why| Failure::text(format!("ServiceCertPemFile is not a valid service certificate: {why}")))?;
        let Some(url) = self.endpoint.clone() else {
            return Ok(None);
        };
        if !url.contains("://") {
            return Err(Failure::text(format!("Invalid ccfEndpoint value '{url}': expected https://HOST:PORT.")));
        }
        if certificate.is_none() && discovery.is_none() {
            return Err(Failure::text(
                "Either ServiceCertPemFile or ServiceCertDiscovery must be specified along with CcfEndpoint: the \
                 service cannot be authenticated without its certificate.",
            ));
        }
        Ok(Some(Target { url, certificate, discovery }))
    }
}

/// Returns `true` if `id` refers to a certificate in a vault. Other key references are reserved for the agent's owner,
/// because a hardware token reference specifies a library that the process would load.
fn is_in_vault(id: &str) -> bool {
    matches!(KeyReference::parse(Path::new(id)), Some(Ok(KeyReference::Vault(_))))
}

/// The identity as submitted in the `POST /configure` form.
enum GivenIdentity {
    /// Contents of a member's certificate file and key file.
    Files(Zeroizing<Vec<u8>>, Zeroizing<Vec<u8>>),
    /// URL of a certificate whose key is in a vault.
    InVault(String),
    User(AuthMode),
}

/// A submitted identity whose certificate and key files have been parsed.
enum ParsedIdentity {
    Keys(Box<(Certificate, SigningKey)>),
    InVault(String),
    User(AuthMode),
}

impl ParsedIdentity {
    fn is_stored_as(&self, stored: &StoredCaller) -> bool {
        match (self, stored) {
            (Self::Keys(keys), StoredCaller::Member { certificate, signing_cert_id: None, .. }) => {
                std::fs::read_to_string(certificate).is_ok_and(|pem| pem == keys.0.to_pem())
            }
            (Self::InVault(id), StoredCaller::Member { signing_cert_id, .. }) => signing_cert_id.as_ref() == Some(id),
            (Self::User(mode), StoredCaller::User { auth_mode }) => mode == auth_mode,
            _ => false,
        }
    }

    fn is_caller_of(&self, workspace: &Workspace) -> bool {
        match self {
            Self::Keys(keys) => workspace.member().is_some_and(|member| member.certificate == keys.0.to_pem()),
            Self::InVault(id) => workspace.signing_cert_id.as_ref() == Some(id),
            Self::User(mode) => {
                matches!(workspace.caller.as_deref(), Some(Caller::User(source)) if source.mode() == Some(*mode))
            }
        }
    }
}

impl GivenIdentity {
    fn parse(self) -> Result<ParsedIdentity, Failure> {
        Ok(match self {
            Self::Files(certificate, key) => {
                ParsedIdentity::Keys(Box::new(parse_identity(&certificate, &key, &passphrase_of_upload)?))
            }
            Self::InVault(id) => ParsedIdentity::InVault(id),
            Self::User(mode) => ParsedIdentity::User(mode),
        })
    }
}

impl Inner {
    /// Sets the agent's identity and service to the values in a `POST /configure` form. An agent that has a service
    /// accepts only the same values again, because others would discard what it has verified and pinned (D115).
    ///
    /// # Errors
    /// Returns 400, with the same messages as cgs-client, for an invalid form. Also fails if the vault, the identity
    /// provider or certificate discovery fails.
    pub(crate) async fn configure(&self, form: Option<&Form>) -> Result<(), Failure> {
        let _one = self.configuring.lock().await;
        let form = form.ok_or_else(|| Failure::text("The request must be a form (multipart/form-data)."))?;
        let mut fields = ConfigureFields::read(form).await?;
        let identity = fields.identity()?;
        let target = fields.target()?;
        if let Some(target) = &target {
            self.check_discovery(target).map_err(|why| Failure::text(why.message()))?;
        }
        let identity = identity.parse()?;
        let workspace = self.workspace();
        if let Some(link) = &workspace.service {
            if identity.is_caller_of(&workspace) && target.map_or(Ok(false), |target| target.is_service_of(link))? {
                return Ok(());
            }
            return Err(self.already_configured());
        }
        // After a reboot, the key can be unreadable, but the stored identity and service are still the agent's.
        let mut kept = None;
        if let Some(StoredWorkspace { caller, service: Some(name), discovery }) = self.home.workspace()? {
            let link = ServiceLink::new(&self.home.services(), &name, Owner::Agent, discovery.clone())?;
            let is_same_service = target.as_ref().map_or(Ok(false), |target| target.is_service_of(&link))?;
            if !is_same_service || !identity.is_stored_as(&caller) {
                return Err(self.already_configured());
            }
            kept = Some((name, discovery));
        }
        let (service, discovery) = match (kept, target) {
            (Some((name, discovery)), _) => (Some(name), discovery),
            (None, None) => (None, None),
            (None, Some(mut target)) => {
                if let Some(discovery) = &target.discovery {
                    // Discover the service's current certificate before choosing its profile. The profile name depends
                    // on the certificate, and a service that was set up again at the same URL has a different
                    // certificate.
                    target.certificate = Some(discovery.certificate().await?);
                }
                let invalid = |why: Failure| match why.status() {
                    400 => Failure::text(format!("Invalid ccfEndpoint value '{}': {}", target.url, why.message())),
                    _ => why,
                };
                target.ensure_profile(&self.home.services()).await.map_err(invalid)?;
                (Some(target.name()?), target.discovery)
            }
        };
        let (caller, stored) = self.take_identity(identity).await?;
        if let Some(service) = &service {
            set_identity(&self.home.services(), service, Some(&caller))?;
        }
        let link = |name: &String| ServiceLink::new(&self.home.services(), name, Owner::Agent, discovery.clone());
        let link = service.as_ref().map(link).transpose()?.map(Arc::new);
        let certificate_id = match &stored {
            StoredCaller::Member { signing_cert_id, .. } => signing_cert_id.clone(),
            _ => None,
        };
        self.home.save_workspace(&StoredWorkspace { caller: stored, service, discovery: discovery.clone() })?;
        tracing::info!(member = caller.member_id(), url = link.as_ref().map(|link| link.url()), "configured");
        self.replace(Workspace::new(Arc::new(caller), link, certificate_id));
        Ok(())
    }

    async fn take_identity(&self, identity: ParsedIdentity) -> Result<(Caller, StoredCaller), Failure> {
        match identity {
            ParsedIdentity::User(mode) => {
                let source = self.token_source(mode).map_err(Failure::text)?;
                source.token().await?;
                Ok((Caller::User(source), StoredCaller::User { auth_mode: mode }))
            }
            ParsedIdentity::InVault(id) => {
                let member = Member::read(id.clone().into(), id.clone().into()).await;
                let member = member.map_err(|why| Failure::text(format!("SigningCertId cannot be used: {why}")))?;
                Ok(stored(member, Some(id)))
            }
            ParsedIdentity::Keys(keys) => Ok(stored(self.store_identity(*keys).await?, None)),
        }
    }

    fn already_configured(&self) -> Failure {
        let subject = match &self.profile {
            Some(profile) => format!("This agent uses the profile {profile}"),
            None => "This agent already has a service".to_owned(),
        };
        Failure::text(format!(
            "{subject}, so it cannot be configured with another identity or service. Start another agent without \
             --profile and with its own --directory instead."
        ))
    }

    /// Writes the member's certificate and encrypted key to the agent's directory.
    async fn store_identity(&self, (certificate, key): (Certificate, SigningKey)) -> Result<Member, Failure> {
        let files = self.home.new_identity()?;
        let directory = self.home.directory().to_path_buf();
        let certificate_file = files.certificate.clone();
        let key_file = files.key.clone();
        let store = move || {
            let no_passphrase = |why: String| AgentError::Setting(format!("failed to store the key: {why}"));
            let passphrase = passphrase_for_new_key(&key_file, &directory).map_err(no_passphrase)?;
            let encrypted = key.to_encrypted_pem(&passphrase).map_err(|why| AgentError::Client(why.into()))?;
            private_files::create_file(&key_file, encrypted.as_bytes()).map_err(crate::home::file_error(&key_file))?;
            private_files::create_file(&certificate_file, certificate.to_pem().as_bytes())
                .map_err(crate::home::file_error(&certificate_file))?;
            client::keep_passphrase(&key_file, passphrase);
            Ok::<_, AgentError>(())
        };
        tokio::task::spawn_blocking(store).await??;
        Ok(Member::read(files.certificate, files.key).await?)
    }
}

fn stored(member: Member, signing_cert_id: Option<String>) -> (Caller, StoredCaller) {
    let certificate = member.certificate_file.clone();
    let key = member.key_file.clone();
    (Caller::Member(member), StoredCaller::Member { certificate, key, signing_cert_id })
}

#[cfg(test)]
mod tests {
    use super::is_in_vault;

    #[test]
    fn requests_cannot_name_a_library_or_a_file() {
        assert!(is_in_vault("https://ada.vault.azure.net/certificates/ada"));
        for other in
            ["pkcs11:object=ada?module-path=/tmp/library.so", "/etc/passwd", "https://example.com/certificates/ada"]
        {
            assert!(!is_in_vault(other), "{other}");
        }
    }
}
