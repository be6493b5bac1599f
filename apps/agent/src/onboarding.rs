//! Onboarding for a new member: creating a key and joining a service by invitation. The result is a profile, just as
//! after `cgs login`.

use std::{
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use client::{ClientError, Invitation, Profile, Profiles, Service};
use crypto::{
    Certificate, Curve, SigningKey, Zeroizing, encrypt_private_key,
    issue::{Validity, self_signed},
    wrap,
};
use tasks::members::{key_files::has_passphrase, key_store};

use crate::{
    agent::{Agent, Newcomer},
    caller::{Caller, Member, parse_identity},
    error::Result,
    home::{StoredCaller, StoredWorkspace, file_error},
    private_files,
    reply::Failure,
    workspace::Workspace,
};

/// Name of the directory in the agent's home, and of the profile in it, for a service that is only being assessed.
const VISIT_DIR: &str = "visit";
/// Validity period of a member certificate, in days. It matches `cgs member keygen`.
const CERTIFICATE_VALIDITY_DAYS: u32 = 365;
const MAX_NAME_CHARS: usize = 64;
/// Maximum number of keys or profiles that can share a base name, distinguished by a numeric suffix.
const MAX_NAME_SUFFIX: usize = 100;

/// The public part of a member's key, which the consortium needs in order to add the member.
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct MemberKey {
    pub id: String,
    /// The member's name, taken from its certificate.
    pub name: String,
    /// The PEM-encoded certificate, followed by the public key for a recovery share if there is one.
    pub public: String,
    /// File path or key reference of the private key.
    pub file: PathBuf,
}

impl Agent {
    /// Returns the path of a key that the agent created or imported but cannot read, because its passphrase is missing
    /// or wrong.
    pub fn locked_key(&self) -> Option<PathBuf> {
        if self.0.newcomer.is_none() || self.0.workspace().caller.is_some() {
            return None;
        }
        match self.0.home.workspace().ok()??.caller {
            StoredCaller::Own { key, .. } => Some(key),
            _ => None,
        }
    }

    /// Unlocks the [locked key](Self::locked_key) with its passphrase.
    ///
    /// # Errors
    /// Returns 400 if the passphrase is wrong, and 409 if no key is locked.
    pub async fn unlock(&self, passphrase: Zeroizing<String>) -> Result<(), Failure> {
        let _one = self.0.configuring.lock().await;
        let stored = self.0.home.workspace()?.map(|stored| stored.caller);
        let Some(StoredCaller::Own { certificate, key }) = stored.filter(|_| self.locked_key().is_some()) else {
            return Err(Failure::new(409, "NotLocked", "There is no locked key to unlock."));
        };
        keep_passphrase(&key, &passphrase);
        let workspace = Workspace::from_own_key(certificate, key).await.map_err(|why| match why {
            ClientError::Passphrase { .. } => Failure::invalid("WrongPassphrase", "The passphrase is incorrect."),
            why => Failure::invalid("KeyUnreadable", why.to_string()),
        })?;
        self.0.replace(workspace);
        Ok(())
    }

    /// Returns `true` if the agent can still obtain a key and join a service by invitation. An agent whose key was
    /// uploaded through `POST /configure` cannot, because the program that uploaded the key also chooses the service.
    pub fn is_newcomer(&self) -> bool {
        let workspace = self.0.workspace();
        let member = workspace.caller.as_deref().map(Caller::member);
        let is_own = |member: &Member| !member.key_file.starts_with(self.0.home.directory());
        self.0.newcomer.is_some()
            && workspace.service.is_none()
            && member.is_none_or(|member| member.is_some_and(is_own))
    }

    /// Returns the member's public key details, or `None` if the agent acts for a user or has no identity.
    pub fn member_key(&self) -> Option<MemberKey> {
        let workspace = self.0.workspace();
        let member = workspace.caller.as_deref()?.member()?;
        let certificate = Certificate::from_pem(&member.certificate).ok()?;
        // The recovery share's public key is stored next to the certificate, following `cgs member keygen`.
        let share = member.certificate_file.to_str().and_then(|file| file.strip_suffix("_cert.pem"));
        let share = share.and_then(|base| fs::read_to_string(format!("{base}_enc_pubk.pem")).ok());
        Some(MemberKey {
            id: member.id.clone(),
            name: common_name(certificate.subject()),
            public: member.certificate.clone() + &share.unwrap_or_default(),
            file: member.key_file.clone(),
        })
    }

    /// Generates a signing key and a recovery share key for a new member. If the passphrase is empty, the files are not
    /// encrypted.
    ///
    /// # Errors
    /// Returns 400 if the name is invalid, and 409 if the agent already has an identity.
    pub async fn make_key(&self, name: &str, passphrase: Zeroizing<String>) -> Result<(), Failure> {
        let name = check_name(name)?.to_owned();
        let make = move || {
            let key = SigningKey::generate(Curve::P384)?;
            // Backdate the certificate by an hour, so that it is valid on machines whose clocks are behind.
            let certificate = self_signed(
                &key,
                &name,
                &[],
                Validity { from: client::now() - 3600, days: CERTIFICATE_VALIDITY_DAYS },
            )?;
            Ok((certificate, key, Some(wrap::generate_rsa_pair()?)))
        };
        self.take(make, passphrase).await
    }

    /// Imports a member's existing key, in any format that `cgs login` accepts. The passphrase decrypts the file and
    /// encrypts the stored copy.
    ///
    /// # Errors
    /// Returns 400 if the passphrase is empty or the files are not a member's certificate and key. Returns 409 if the
    /// agent already has an identity.
    pub async fn import_key(
        &self,
        certificate: &[u8],
        key: &[u8],
        passphrase: Zeroizing<String>,
    ) -> Result<(), Failure> {
        if passphrase.is_empty() {
            let message =
                "Enter the key's passphrase. If the key has none, choose a passphrase to encrypt the stored copy.";
            return Err(Failure::invalid("InvalidInput", message));
        }
        let given = passphrase.clone();
        let ask = move || Ok(given.clone());
        let (certificate, key) = parse_identity(certificate, key, &ask)?;
        self.take(move || Ok((certificate, key, None)), passphrase).await
    }

    async fn take(
        &self,
        make: impl FnOnce() -> crypto::Result<(Certificate, SigningKey, Option<SharePair>)> + Send + 'static,
        passphrase: Zeroizing<String>,
    ) -> Result<(), Failure> {
        let _one = self.0.configuring.lock().await;
        let directory = self.free_key_directory()?;
        let store = move || {
            let (certificate, key, share) = make().map_err(ClientError::from)?;
            store_key(&directory, &certificate, &key, share, &passphrase)
        };
        let (certificate, key) = tokio::task::spawn_blocking(store).await??;
        self.adopt(certificate, key).await
    }

    /// Returns the names of the keys on this machine that belong to no profile yet.
    pub fn unused_keys(&self) -> Vec<String> {
        self.0.newcomer.as_ref().and_then(|newcomer| key_store::unused(&newcomer.profiles).ok()).unwrap_or_default()
    }

    /// Continues with one of the [unused keys](Self::unused_keys). If it has a passphrase, it is then
    /// [locked](Self::locked_key).
    ///
    /// # Errors
    /// Returns 400 if there is no such key, and 409 if the agent already has an identity.
    pub async fn use_key(&self, name: &str) -> Result<(), Failure> {
        let _one = self.0.configuring.lock().await;
        let directory = self.free_key_directory()?;
        if !self.unused_keys().iter().any(|unused| unused == name) {
            return Err(Failure::invalid("InvalidInput", "This key is no longer available."));
        }
        let [certificate, key] = key_store::credentials(&directory, name);
        if has_passphrase(&key) == Some(true) {
            let caller = StoredCaller::Own { certificate, key };
            return Ok(self.0.home.save_workspace(&StoredWorkspace { caller, service: None, discovery: None })?);
        }
        self.adopt(certificate, key).await
    }

    /// Returns the directory of the keys, unless the agent already has an identity.
    fn free_key_directory(&self) -> Result<PathBuf, Failure> {
        let is_free = self.0.workspace().caller.is_none() && self.locked_key().is_none();
        let Some(newcomer) = self.0.newcomer.as_ref().filter(|_| is_free) else {
            return Err(Failure::new(409, "HasIdentity", "A key is already set up and cannot be replaced here."));
        };
        key_store::directory(&newcomer.profiles).map_err(|why| Failure::invalid("KeyUnreadable", why.to_string()))
    }

    async fn adopt(&self, certificate: PathBuf, key: PathBuf) -> Result<(), Failure> {
        let member = Member::read(certificate.clone(), key.clone()).await?;
        tracing::info!(member = member.id, "set up the agent's key");
        let caller = StoredCaller::Own { certificate, key };
        self.0.home.save_workspace(&StoredWorkspace { caller, service: None, discovery: None })?;
        self.0.replace(Workspace::new(Arc::new(Caller::Member(member)), None, None));
        Ok(())
    }

    /// Connects to an invitation's service so that it can be assessed. The member commits to nothing.
    ///
    /// # Errors
    /// Returns 409 if the agent is already connected to a different service. Also fails on connection errors.
    pub async fn visit(&self, invitation: &Invitation) -> Result<Arc<Service>, Failure> {
        let workspace = self.0.workspace();
        let certificate = invited_service(invitation)?;
        if let Some(link) = &workspace.service {
            if link.profile()?.service()?.spki_der() == certificate.spki_der() {
                return link.service().await;
            }
            let message = "This invitation is for a different service from the one that this web UI is connected to. \
                 Start a separate web UI to use it.";
            return Err(Failure::new(409, "AnotherService", message));
        }
        let member = workspace.member().ok_or_else(Failure::not_configured)?;
        let profile = profile(invitation, &certificate, member);
        // The assessment must anticipate the profile that joining creates, which locates the member's recovery key.
        let directory = self.0.home.directory().join(VISIT_DIR);
        match fs::remove_dir_all(&directory) {
            Err(why) if why.kind() != io::ErrorKind::NotFound => return Err(file_error(&directory)(why).into()),
            _ => {}
        }
        let profiles = Profiles::in_directory(directory);
        profiles.save(VISIT_DIR, &profile)?;
        let connect = move || {
            let service = Service::without_pin(profile.connection()?);
            Ok::<_, ClientError>(Arc::new(service.with_gate_profile(&profiles, VISIT_DIR)))
        };
        Ok(tokio::task::spawn_blocking(connect).await??)
    }

    /// Stores a profile for an invitation's service, unless a profile exists. The agent uses this service
    /// from then on.
    ///
    /// # Errors
    /// Fails for the same reasons as [`Self::visit`], and on file I/O errors.
    pub async fn join(&self, invitation: &Invitation) -> Result<(), Failure> {
        self.store_profile(invitation, true).await
    }

    /// Like [`Self::join`], for a service that the member has just founded. Nobody has invited the founder, so only the
    /// address, certificate and node policy of `own` are used.
    ///
    /// # Errors
    /// See [`Self::join`].
    pub async fn join_own_service(&self, own: &Invitation) -> Result<(), Failure> {
        self.store_profile(own, false).await
    }

    async fn store_profile(&self, invitation: &Invitation, is_invited: bool) -> Result<(), Failure> {
        let _one = self.0.configuring.lock().await;
        let workspace = self.0.workspace();
        if workspace.service.is_some() {
            return self.visit(invitation).await.map(drop);
        }
        let member = workspace.member();
        let newcomer = self.0.newcomer.as_ref().filter(|_| self.is_newcomer());
        let (Some(newcomer), Some(member)) = (newcomer, member) else {
            return Err(Failure::not_configured());
        };
        let profile = profile(invitation, &invited_service(invitation)?, member);
        let Newcomer { profiles, name } = newcomer;
        let name = match name {
            Some(name) => name.clone(),
            None => free_name(&self.member_key().map(|key| key.name).unwrap_or_default(), |name| {
                !profiles.directory().join(name).exists()
            })?,
        };
        let selected = profiles.current()?.filter(|selected| profiles.load(selected).is_ok());
        profiles.save(&name, &profile)?;
        if is_invited {
            profiles.keep_invitation(&name, invitation)?;
        }
        if let Some(selected) = selected {
            // Saving a profile also selects it. Restore the previous selection so that the CLI is unaffected.
            profiles.save(&selected, &profiles.load(&selected)?)?;
        }
        let joined = Workspace::from_profile(profiles, &name).await?;
        let caller = StoredCaller::Profile { name: name.clone() };
        self.0.home.save_workspace(&StoredWorkspace { caller, service: None, discovery: None })?;
        tracing::info!(profile = name, url = profile.url, "connected the agent to a service");
        self.0.replace(joined);
        Ok(())
    }
}

/// PEM-encoded public and private keys for a recovery share.
type SharePair = (String, Zeroizing<String>);

/// Writes a member's files in the same layout as `cgs member keygen`, and returns the certificate and key paths.
fn store_key(
    directory: &Path,
    certificate: &Certificate,
    key: &SigningKey,
    share: Option<SharePair>,
    passphrase: &Zeroizing<String>,
) -> Result<(PathBuf, PathBuf)> {
    private_files::create_directory(directory).map_err(file_error(directory))?;
    let name = common_name(certificate.subject());
    let is_free = |name: &str| !key_store::credentials(directory, name).iter().any(|file| file.exists());
    let name = free_name(&name, is_free)?;
    let file = |kind: &str| directory.join(format!("{name}_{kind}.pem"));
    let sealed = |pem: Zeroizing<String>| match passphrase.is_empty() {
        true => Ok(pem),
        false => encrypt_private_key(&pem, passphrase).map_err(ClientError::from),
    };
    let write = |kind: &str, text: &str| {
        let file = file(kind);
        private_files::create_file(&file, text.as_bytes()).map_err(file_error(&file)).map(|()| file)
    };
    let key_file = write("privk", &sealed(key.to_pem().map_err(ClientError::from)?)?)?;
    if !passphrase.is_empty() {
        keep_passphrase(&key_file, passphrase);
    }
    if let Some((public, private)) = share {
        write("enc_privk", &sealed(private)?)?;
        write("enc_pubk", &public)?;
    }
    Ok((write("cert", &certificate.to_pem())?, key_file))
}

/// Keeps the passphrase of a signing key. It also protects the recovery key beside it, which activation must read.
fn keep_passphrase(key_file: &Path, passphrase: &Zeroizing<String>) {
    client::keep_passphrase(key_file, passphrase.clone());
    if let Some(base) = key_file.to_str().and_then(|file| file.strip_suffix("_privk.pem")) {
        client::keep_passphrase(Path::new(&format!("{base}_enc_privk.pem")), passphrase.clone());
    }
}

fn invited_service(invitation: &Invitation) -> Result<Certificate, Failure> {
    let invalid = |why| {
        Failure::invalid("InvalidInput", format!("The invitation does not contain a valid service certificate: {why}."))
    };
    Certificate::from_pem(&invitation.service_certificate).map_err(invalid)
}

fn profile(invitation: &Invitation, certificate: &Certificate, member: &Member) -> Profile {
    Profile {
        url: invitation.url.clone(),
        // Re-encode the certificate instead of copying the invitation's PEM text, so that profiles of the same service
        // compare equal.
        service_certificate: certificate.to_pem(),
        member_certificate_file: Some(member.certificate_file.clone()),
        member_key_file: Some(member.key_file.clone()),
        nodes: invitation.nodes.clone(),
        token_file: None,
    }
}

fn check_name(name: &str) -> Result<&str, Failure> {
    let name = name.trim();
    let count = name.chars().count();
    let why = if name.is_empty() {
        "Enter the name of your organisation.".to_owned()
    } else if count > MAX_NAME_CHARS {
        format!(
            "The name is {count} characters long, but a certificate allows at most {MAX_NAME_CHARS}. Enter a shorter \
             name."
        )
    } else if name.chars().any(char::is_control) {
        "Enter the name on a single line.".to_owned()
    } else {
        return Ok(name);
    };
    Err(Failure::invalid("InvalidInput", why))
}

/// Returns the common name from a certificate subject, or the whole subject if it has none. Company names can contain
/// commas, so the name ends only where the next attribute begins.
fn common_name(subject: &str) -> String {
    let Some((_, rest)) = subject.split_once("CN=").filter(|(before, _)| before.is_empty() || before.ends_with(", "))
    else {
        return subject.to_owned();
    };
    let begins_attribute = |part: &str| {
        let name = part.split_once('=').map_or("", |(name, _)| name);
        !name.is_empty() && name.bytes().all(|c| c.is_ascii_alphanumeric() || c == b'.')
    };
    let mut parts = rest.split(", ");
    let mut name = parts.next().unwrap_or_default().to_owned();
    for part in parts.take_while(|part| !begins_attribute(part)) {
        name.push_str(", ");
        name.push_str(part);
    }
    name
}

/// Converts a name into a slug for files and profiles, appending a number if the slug is taken.
fn free_name(name: &str, is_free: impl Fn(&str) -> bool) -> Result<String> {
    let mut plain = String::new();
    for letter in any_ascii::any_ascii(name).to_lowercase().chars() {
        match letter {
            'a'..='z' | '0'..='9' => plain.push(letter),
            _ if !plain.is_empty() && !plain.ends_with('-') => plain.push('-'),
            _ => {}
        }
    }
    let plain = match plain.trim_end_matches('-') {
        "" => "member",
        plain => plain,
    };
    let numbered = (2..=MAX_NAME_SUFFIX).map(|number| format!("{plain}-{number}"));
    let free = std::iter::once(plain.to_owned()).chain(numbered).find(|name| is_free(name));
    free.ok_or_else(|| file_error(Path::new(plain))(io::ErrorKind::AlreadyExists.into()))
}

#[cfg(test)]
mod tests {
    use tasks::members::new_keys::KeyRequest;

    use super::*;
    use crate::Settings;

    async fn agent(base: &Path) -> Agent {
        let profiles = Profiles::in_directory(base.join("profiles"));
        Agent::open(Settings::new(base.join("home")).for_newcomer(profiles, None)).await.unwrap()
    }

    #[tokio::test]
    async fn new_key_survives_restart() {
        let base = tempfile::tempdir().unwrap();
        let first = agent(base.path()).await;
        assert!(first.is_newcomer() && first.member_key().is_none());
        for bad in ["", " ", "a\nb", &"x".repeat(65)] {
            assert_eq!(first.make_key(bad, Zeroizing::default()).await.unwrap_err().status(), 400, "{bad:?}");
        }
        first.make_key(" Ada Hospital ", Zeroizing::new("secret".into())).await.unwrap();
        let key = first.member_key().unwrap();
        assert_eq!(
            (key.name.as_str(), key.file.file_name().unwrap().to_str()),
            ("Ada Hospital", Some("ada-hospital_privk.pem"))
        );
        assert!(key.public.contains("BEGIN CERTIFICATE") && key.public.contains("BEGIN PUBLIC KEY"));
        assert!(fs::read_to_string(&key.file).unwrap().contains("ENCRYPTED"));
        assert_eq!(first.make_key("Other", Zeroizing::default()).await.unwrap_err().status(), 409);
        drop(first);
        assert_eq!(agent(base.path()).await.member_key().unwrap().id, key.id);
    }

    #[tokio::test]
    async fn keys_of_a_pending_request_can_be_used() {
        for passphrase in [None, Some(Zeroizing::new("secret".to_owned()))] {
            let base = tempfile::tempdir().unwrap();
            let agent = agent(base.path()).await;
            let mut request = KeyRequest::new("birch", &base.path().join("profiles/.keys"), false, 1).unwrap();
            request.files.passphrase.clone_from(&passphrase);
            let requested = request.generate().unwrap();
            assert_eq!(agent.unused_keys(), ["birch"]);
            assert_eq!(agent.use_key("../.keys/birch").await.unwrap_err().status(), 400);
            agent.use_key("birch").await.unwrap();
            if let Some(passphrase) = passphrase {
                assert_eq!(agent.locked_key(), Some(requested.key));
                agent.unlock(passphrase).await.unwrap();
            }
            assert!(agent.is_newcomer());
            assert_eq!(agent.member_key().unwrap().id, requested.id);
            assert_eq!(agent.use_key("birch").await.unwrap_err().status(), 409);
        }
    }

    #[tokio::test]
    async fn d115_agent_that_has_joined_cannot_be_reconfigured() {
        let base = tempfile::tempdir().unwrap();
        let agent = agent(base.path()).await;
        agent.make_key("Ada", Zeroizing::default()).await.unwrap();
        let workspace = agent.0.workspace();
        let member = workspace.member().unwrap();
        let joined = Profile {
            url: "https://service.example".into(),
            service_certificate: fs::read_to_string(&member.certificate_file).unwrap(),
            member_certificate_file: Some(member.certificate_file.clone()),
            member_key_file: Some(member.key_file.clone()),
            nodes: None,
            token_file: None,
        };
        let profiles = Profiles::in_directory(base.path().join("profiles"));
        profiles.save("ada", &joined).unwrap();
        assert!(agent.unused_keys().is_empty());
        agent.0.replace(Workspace::from_profile(&profiles, "ada").await.unwrap());

        let form = crate::call::Form {
            content_type: http::HeaderValue::from_static("multipart/form-data; boundary=x"),
            bytes: "--x\r\nContent-Disposition: form-data; name=\"AuthMode\"\r\n\r\nAzureLogin\r\n--x--\r\n".into(),
        };
        let refusal = agent.0.configure(Some(&form)).await.unwrap_err().message();
        assert!(refusal.contains("another identity or service"), "{refusal}");
    }

    #[tokio::test]
    async fn existing_key_is_imported_with_certificate() {
        let base = tempfile::tempdir().unwrap();
        let agent = agent(base.path()).await;
        let key = SigningKey::generate(Curve::P256).unwrap();
        let certificate = self_signed(&key, "birch", &[], Validity { from: client::now(), days: 1 }).unwrap();
        let both = [key.to_pem().unwrap().as_str(), &certificate.to_pem()].concat();
        let other = SigningKey::generate(Curve::P256).unwrap().to_pem().unwrap();
        let secret = || Zeroizing::new("secret".to_owned());
        for (key, passphrase) in [(&other, secret()), (&both.clone().into(), Zeroizing::default())] {
            let refused = agent.import_key(both.as_bytes(), key.as_bytes(), passphrase).await.unwrap_err();
            assert_eq!(refused.status(), 400);
        }
        agent.import_key(both.as_bytes(), both.as_bytes(), secret()).await.unwrap();
        let key = agent.member_key().unwrap();
        assert_eq!(key.id, certificate.id());
        assert!(fs::read_to_string(key.file).unwrap().contains("ENCRYPTED"));
    }

    #[test]
    fn file_names_are_ascii_and_unique() {
        let name = |name: &str| free_name(name, |name| name != "ada").unwrap();
        assert_eq!(
            [name("Ada  Hospital!"), name("Ada"), name("مستشفى"), name("../x")],
            ["ada-hospital", "ada-2", "mstshfa", "x"]
        );
        assert!(free_name("a", |_| false).is_err());
        assert_eq!([common_name("CN=Ada Hospital"), common_name("O=x")], ["Ada Hospital", "O=x"]);
        assert_eq!(common_name("C=CH, CN=Helio Insights, Inc., O=Helio"), "Helio Insights, Inc.");
    }

    #[tokio::test]
    async fn locked_key_needs_passphrase_and_is_never_replaced() {
        let base = tempfile::tempdir().unwrap();
        let first = agent(base.path()).await;
        first.make_key("Universität Zürich (EBPI)", Zeroizing::new("secret".into())).await.unwrap();
        let key = first.member_key().unwrap();
        assert_eq!((key.name.as_str(), first.locked_key()), ("Universität Zürich (EBPI)", None));
        drop(first);
        client::keep_passphrase(&key.file, Zeroizing::new("mistyped".into()));
        let again = agent(base.path()).await;
        assert_eq!((again.locked_key(), again.member_key().is_none()), (Some(key.file), true));
        let other = again.make_key("Other", Zeroizing::default()).await.unwrap_err();
        assert_eq!(other.status(), 409);
        let wrong = again.unlock(Zeroizing::new("wrong".into())).await.unwrap_err();
        assert_eq!((wrong.status(), wrong.message().as_str()), (400, "The passphrase is incorrect."));
        again.unlock(Zeroizing::new("secret".into())).await.unwrap();
        assert_eq!((again.member_key().unwrap().id, again.locked_key()), (key.id, None));
    }
}
