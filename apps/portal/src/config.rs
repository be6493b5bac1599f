//! The team portal's configuration file, `desk.json`. Unknown settings are errors. Relative paths are resolved against
//! the file's directory.

use std::{
    env, fmt, fs, io,
    net::SocketAddr,
    ops::Deref,
    path::{Path, PathBuf},
    time::Duration,
};

use agent::Reminders;
use crypto::{Certificate, Zeroizing};
use http::Uri;
use serde::{
    Deserialize, Deserializer,
    de::{DeserializeOwned, Error as _, value::StrDeserializer},
};
use web_ui::FormPermission;

use crate::{PortalError, Result};

/// Maximum size of the configuration file and of each file that it refers to.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// An example configuration. Every value is a placeholder.
pub const EXAMPLE: &str = r#"{
  "profile": "ada",
  "public_url": "https://desk.ada.example",
  "listen": {
    "address": "0.0.0.0:443",
    "certificate_file": "desk_cert.pem",
    "key_file": "desk_privk.pem"
  },
  "provider": {
    "issuer": "https://login.ada.example",
    "client_id": "cgs-desk",
    "client_secret_file": "client_secret",
    "scopes": ["openid", "profile", "email", "offline_access"]
  },
  "roles": {
    "claim": "groups",
    "read": ["staff"],
    "draft": ["engineering", "legal"],
    "keys": ["data"],
    "ask": ["analysts"],
    "sign": ["legal"]
  },
  "two_people": ["votes", "proposals"],
  "directory": "desk"
}
"#;

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// Name of the member's profile, as created by `cgs login`.
    pub profile: String,
    /// The portal's public URL: `https://HOST` or `https://HOST:PORT`.
    pub public_url: String,
    /// The listening address and TLS settings.
    pub listen: ListenSettings,
    /// The identity provider with which users sign in.
    pub provider: ProviderSettings,
    /// The mapping from groups to roles.
    pub roles: RoleSettings,
    /// Actions that require dual approval.
    #[serde(default, deserialize_with = "dual_approval_actions")]
    pub two_people: Vec<FormPermission>,
    #[serde(default)]
    pub sessions: SessionSettings,
    /// Recipients and deadlines for reminders about the member's pending decisions.
    #[serde(default)]
    pub reminders: Reminders,
    /// Directory for the audit log and pending approvals.
    #[serde(default = "default_directory")]
    pub directory: PathBuf,
}

fn default_directory() -> PathBuf {
    "desk".into()
}

#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ListenSettings {
    pub address: SocketAddr,
    /// PEM certificate chain. The chain and its key are reloaded when they change.
    pub certificate_file: Option<PathBuf>,
    /// PEM private key for the TLS certificate.
    pub key_file: Option<PathBuf>,
    /// Whether a reverse proxy terminates TLS. If so, the portal serves plain HTTP and must be reachable only from the
    /// proxy.
    #[serde(default)]
    pub behind_proxy: bool,
}

/// The `provider` section of the configuration: the OpenID Connect provider.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProviderSettings {
    /// Issuer URL, used to discover the provider's endpoints and keys.
    pub issuer: String,
    /// URL of the discovery document, if it differs from the issuer's default. Entra ID applications with custom
    /// signing keys need `?appid=ID` here.
    pub discovery_url: Option<String>,
    pub client_id: String,
    pub client_secret_file: Option<PathBuf>,
    pub client_secret_variable: Option<String>,
    /// Scopes to request. Many providers issue a refresh token for `offline_access`.
    #[serde(default = "default_scopes")]
    pub scopes: Vec<String>,
    /// The `prompt` parameter for sign-in requests, such as `consent`.
    pub prompt: Option<String>,
    /// PEM file of private CA certificates to trust in addition to the system roots.
    pub ca_file: Option<PathBuf>,
}

/// The result of validating one setting: `(is_invalid, setting name, reason)`.
type SettingCheck = (bool, &'static str, &'static str);

impl ProviderSettings {
    fn setting_checks(&self) -> [SettingCheck; 5] {
        let discovery = self.discovery_url.as_deref();
        [
            (
                !is_trusted_url(&self.issuer) || self.issuer.contains(['?', '#']),
                "provider.issuer",
                "must be the identity provider's HTTPS issuer URL, without a query or fragment",
            ),
            (discovery.is_some_and(|url| !is_trusted_url(url)), "provider.discovery_url", "must be an HTTPS URL"),
            (
                self.client_id.is_empty(),
                "provider.client_id",
                "is empty: register the portal with your identity provider to get a client ID",
            ),
            (
                self.client_secret_file.is_some() && self.client_secret_variable.is_some(),
                "provider.client_secret_variable",
                "cannot be used together with client_secret_file: remove one of them",
            ),
            (!self.scopes.iter().any(|scope| scope == "openid"), "provider.scopes", "must contain openid"),
        ]
    }

    /// Returns the client ID and issuer as a single string. Users' subject identifiers are only meaningful for this
    /// pair.
    pub(crate) fn registration(&self) -> String {
        format!("{} {}", self.client_id, self.issuer)
    }
}

fn default_scopes() -> Vec<String> {
    ["openid", "profile", "email"].map(str::to_owned).to_vec()
}

/// The `roles` section of the configuration: the groups that hold each role. Every role includes read access.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoleSettings {
    /// The claim that lists a user's groups, given by name (`groups`) or as a JSON pointer (`/realm_access/roles`).
    #[serde(default = "default_claim")]
    pub claim: String,
    #[serde(default)]
    pub read: Vec<String>,
    /// Groups that can write drafts and comments.
    #[serde(default)]
    pub draft: Vec<String>,
    /// Groups that can sign on behalf of the member.
    #[serde(default)]
    pub sign: Vec<String>,
    /// Groups that can store data keys for clean rooms. The `sign` groups can also do this.
    #[serde(default)]
    pub keys: Vec<String>,
    /// Groups that can run approved analyses and open the answers. The `sign` groups can also do this.
    #[serde(default)]
    pub ask: Vec<String>,
    /// Groups to which at least one of the two users in a dual approval must belong. If empty, any two users who can
    /// sign are enough.
    #[serde(default)]
    pub signatory: Vec<String>,
}

fn default_claim() -> String {
    "groups".into()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct SessionSettings {
    /// Minutes of inactivity after which a session expires.
    pub idle_minutes: u32,
    /// Maximum session lifetime in hours, regardless of activity.
    pub hours: u32,
    /// Interval in seconds at which the user's account and groups are rechecked with the identity provider. They are
    /// also rechecked before every signature.
    pub check_seconds: u32,
    /// Minutes after authenticating beyond which a user must reauthenticate in order to sign. The identity provider
    /// must report `auth_time`.
    pub sign_minutes: Option<u32>,
}

impl Default for SessionSettings {
    fn default() -> Self {
        Self { idle_minutes: 30, hours: 10, check_seconds: 60, sign_minutes: None }
    }
}

impl SessionSettings {
    pub(crate) fn idle_timeout(self) -> Duration {
        Duration::from_secs(u64::from(self.idle_minutes) * 60)
    }

    pub(crate) fn max_lifetime(self) -> Duration {
        Duration::from_secs(u64::from(self.hours) * 3600)
    }

    /// Returns how many seconds after authenticating a user can still sign, or `None` if there is no limit.
    pub(crate) fn signing_seconds(self) -> Option<i64> {
        self.sign_minutes.map(|minutes| i64::from(minutes) * 60)
    }

    pub(crate) fn check_interval(self) -> Duration {
        Duration::from_secs(self.check_seconds.into())
    }
}

impl Config {
    /// Reads and validates a configuration file, without any network access.
    ///
    /// # Errors
    /// Returns [`PortalError::Config`], identifying the invalid setting.
    pub fn read(file: &Path) -> Result<Self> {
        let bytes = read_file(file, MAX_FILE_BYTES).map_err(|why| PortalError::file(file, why))?;
        let base = file.parent().unwrap_or(Path::new(""));
        Self::parse(&bytes, base).map_err(|(field, why)| PortalError::Config { file: file.to_path_buf(), field, why })
    }

    /// Parses a configuration, resolving relative paths against `base`. Errors are `(setting name, reason)`.
    fn parse(json: &[u8], base: &Path) -> Result<Self, (String, String)> {
        let document = strict_input::json::from_unique_json(json)
            .map_err(|why| ("the file".to_owned(), format!("is not valid JSON: {why}")))?;
        let mut config: Self = serde_path_to_error::deserialize(document).map_err(|why| {
            let field = match why.path().to_string().as_str() {
                "." => "the file".to_owned(),
                path => path.to_owned(),
            };
            (field, format!("is invalid: {}", why.into_inner()))
        })?;
        config.check().map_err(|(field, why)| (field.to_owned(), why.into()))?;
        let reminders = config.reminders.check();
        reminders.map_err(|(field, why)| (format!("reminders.{field}"), why))?;
        config.reminders.resolve_paths(base);
        let files = [
            &mut config.listen.certificate_file,
            &mut config.listen.key_file,
            &mut config.provider.client_secret_file,
            &mut config.provider.ca_file,
        ];
        for path in files.into_iter().flatten().chain([&mut config.directory]) {
            *path = base.join(&path);
        }
        Ok(config)
    }

    /// Validates the settings, returning the name of the first invalid setting and the reason.
    fn check(&self) -> Result<(), (&'static str, &'static str)> {
        let provider = self.provider.setting_checks();
        let mut faults = self.server_checks().into_iter().chain(provider).chain(self.user_checks());
        match faults.find(|(is_wrong, ..)| *is_wrong) {
            Some((_, field, why)) => Err((field, why)),
            None => Ok(()),
        }
    }

    fn server_checks(&self) -> [SettingCheck; 4] {
        let listen = &self.listen;
        let has_files = listen.certificate_file.is_some() && listen.key_file.is_some();
        let has_file = listen.certificate_file.is_some() || listen.key_file.is_some();
        [
            (self.profile.is_empty(), "profile", "is empty: specify the name of the member's profile"),
            (
                origin(&self.public_url).is_none(),
                "public_url",
                "must be a URL without a path, such as https://desk.ada.example",
            ),
            (
                listen.behind_proxy && has_file,
                "listen.behind_proxy",
                "is true, which means that a proxy terminates TLS: remove either this setting or certificate_file \
                 and key_file",
            ),
            (
                !listen.behind_proxy && !has_files,
                "listen",
                "requires certificate_file and key_file; if a reverse proxy terminates TLS, set behind_proxy to true \
                 instead",
            ),
        ]
    }

    fn user_checks(&self) -> [SettingCheck; 8] {
        let roles = &self.roles;
        let sessions = self.sessions;
        let out_of_range = "is out of range: idle_minutes and sign_minutes must be 1 to 1440, hours 1 to 168, and \
             check_seconds 1 to 3600";
        [
            (
                [&roles.read, &roles.draft, &roles.keys, &roles.ask, &roles.sign].into_iter().all(Vec::is_empty),
                "roles",
                "lists no groups, so no one could use the portal: add a group to read, draft, keys, ask or sign",
            ),
            (
                roles.signatory.iter().any(|group| !roles.sign.contains(group)),
                "roles.signatory",
                "lists a group that is not allowed to sign: add the group to roles.sign as well",
            ),
            (
                !roles.signatory.is_empty() && self.two_people.is_empty(),
                "roles.signatory",
                "has no effect, because no action requires two people: list those actions in two_people",
            ),
            (
                roles.claim.is_empty(),
                "roles.claim",
                "is empty: specify the claim that lists a user's groups, such as groups",
            ),
            (!(1..=24 * 60).contains(&sessions.idle_minutes), "sessions.idle_minutes", out_of_range),
            (!(1..=7 * 24).contains(&sessions.hours), "sessions.hours", out_of_range),
            (!(1..=3600).contains(&sessions.check_seconds), "sessions.check_seconds", out_of_range),
            (!(1..=24 * 60).contains(&sessions.sign_minutes.unwrap_or(1)), "sessions.sign_minutes", out_of_range),
        ]
    }

    /// Returns whether an action requires dual approval. Proposals also require it if votes do, because proposing casts
    /// the member's vote.
    pub(crate) fn needs_dual_approval(&self, act: FormPermission) -> bool {
        let has_vote = act == FormPermission::Proposals && self.two_people.contains(&FormPermission::Votes);
        has_vote || self.two_people.contains(&act)
    }

    /// Returns the host name from the portal's public URL.
    pub(crate) fn host(&self) -> String {
        let url: Option<Uri> = self.public_url.parse().ok();
        url.and_then(|url| url.host().map(str::to_owned)).unwrap_or_default()
    }

    /// Returns the portal's origin as browsers send it: `https://HOST`, plus the port unless it is 443.
    pub(crate) fn origin(&self) -> String {
        origin(&self.public_url).unwrap_or_default()
    }
}

/// The kinds of form that can be configured to require dual approval. The other kinds either do not bind the member, or
/// contain a key, which must not be stored while the form waits for approval.
const DUAL_APPROVAL_PERMISSIONS: [FormPermission; 5] = [
    FormPermission::Votes,
    FormPermission::Proposals,
    FormPermission::Consent,
    FormPermission::Results,
    FormPermission::Confirmations,
];

pub(crate) fn supports_dual_approval(act: FormPermission) -> bool {
    DUAL_APPROVAL_PERMISSIONS.contains(&act)
}

/// Parses `two_people`. The error of [`FormPermission`] itself would offer every permission as a valid value.
fn dual_approval_actions<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<FormPermission>, D::Error> {
    let parse = |name: &String| {
        let reason = match FormPermission::deserialize(StrDeserializer::<D::Error>::new(name)) {
            Ok(act) if supports_dual_approval(act) => return Ok(act),
            Ok(FormPermission::Keys) => ". The portal does not store data keys, so it cannot hold them for approval",
            _ => "",
        };
        let allowed = "votes, proposals, consent, results and confirmations";
        Err(D::Error::custom(format!("it can only contain {allowed}, not {name:?}{reason}")))
    };
    Vec::<String>::deserialize(deserializer)?.iter().map(parse).collect()
}

/// A string that is redacted from debug output and zeroed on drop.
pub(crate) struct Secret(pub(crate) Zeroizing<String>);

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self(Zeroizing::new(text))
    }
}

impl Deref for Secret {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("…")
    }
}

impl ProviderSettings {
    /// Reads the client secret. Returns `None` for a public client.
    ///
    /// # Errors
    /// Fails if the configured file or environment variable does not provide a secret.
    pub(crate) fn client_secret(&self) -> Result<Option<Secret>> {
        let (field, secret) = if let Some(name) = &self.client_secret_variable {
            let field = "provider.client_secret_variable";
            let secret = env::var(name).map_err(|_| PortalError::setting(field, format!("{name} is not set")))?;
            (field, Zeroizing::new(secret))
        } else if let Some(file) = &self.client_secret_file {
            let field = "provider.client_secret_file";
            let bytes = Zeroizing::new(read_setting_file(field, file)?);
            let text = std::str::from_utf8(&bytes)
                .map_err(|_| PortalError::setting(field, format!("{} is not a text file", file.display())))?;
            (field, Zeroizing::new(text.to_owned()))
        } else {
            return Ok(None);
        };
        let secret = secret.trim();
        if secret.is_empty() {
            return Err(PortalError::setting(field, "the secret is empty"));
        }
        Ok(Some(secret.to_owned().into()))
    }

    /// Reads the private CA certificates from `ca_file`.
    ///
    /// # Errors
    /// Fails if the file is unreadable or contains no certificate.
    pub(crate) fn ca_certificates(&self) -> Result<Vec<Certificate>> {
        let Some(file) = &self.ca_file else {
            return Ok(Vec::new());
        };
        let field = "provider.ca_file";
        let bytes = read_setting_file(field, file)?;
        let certificates = crypto::certificates_from_pem(&String::from_utf8_lossy(&bytes));
        certificates.map_err(|why| PortalError::setting(field, format!("{}: {why}", file.display())))
    }
}

/// Reads the file specified by the setting `field`.
///
/// # Errors
/// Fails if the file is unreadable or too large. The error includes the setting's name.
pub(crate) fn read_setting_file(field: &str, path: &Path) -> Result<Vec<u8>> {
    read_file(path, MAX_FILE_BYTES).map_err(|why| PortalError::setting(field, format!("{}: {why}", path.display())))
}

/// Reads a file of at most `max_bytes`.
pub(crate) fn read_file(path: &Path, max_bytes: u64) -> io::Result<Vec<u8>> {
    let length = fs::metadata(path)?.len();
    if length > max_bytes {
        let why = format!("the file is {length} bytes, but the limit is {max_bytes} bytes");
        return Err(io::Error::other(why));
    }
    fs::read(path)
}

/// Reads a JSON list from a state file of at most `max_bytes`. A missing file yields an empty list.
pub(crate) fn read_list<T: DeserializeOwned>(path: &Path, max_bytes: u64) -> Result<Vec<T>> {
    let text = match read_file(path, max_bytes) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        text => text.map_err(|why| PortalError::file(path, why))?,
    };
    serde_json::from_slice(&text).map_err(|why| PortalError::file(path, why.into()))
}

/// Returns the normalised origin of an HTTPS URL, or `None` if the URL is anything more than an origin.
fn origin(url: &str) -> Option<String> {
    let uri: Uri = url.parse().ok()?;
    let authority = uri.authority().filter(|authority| !authority.as_str().contains('@'))?;
    let is_origin = uri.scheme_str() == Some("https") && uri.path() == "/" && uri.query().is_none();
    let host = authority.as_str().strip_suffix(":443").unwrap_or(authority.as_str());
    is_origin.then(|| format!("https://{}", host.to_ascii_lowercase()))
}

/// Returns whether it is safe to send secrets to a URL, which must use HTTPS or a loopback host.
pub(crate) fn is_trusted_url(url: &str) -> bool {
    let Ok(uri) = url.parse::<Uri>() else { return false };
    let host = uri.host().unwrap_or_default();
    match uri.scheme_str() {
        Some("https") => !host.is_empty(),
        Some("http") => ["127.0.0.1", "[::1]", "localhost"].contains(&host),
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn parse_modified_example(change: impl FnOnce(&mut Value)) -> Result<Config, String> {
        let mut document: Value = serde_json::from_str(EXAMPLE).unwrap();
        change(&mut document);
        Config::parse(document.to_string().as_bytes(), Path::new("/etc/cgs"))
            .map_err(|(field, why)| format!("{field} {why}"))
    }

    #[test]
    fn example_is_valid_and_paths_resolve_against_config_dir() {
        let config = parse_modified_example(|_| {}).unwrap();
        assert_eq!(config.origin(), "https://desk.ada.example");
        assert_eq!(config.directory, Path::new("/etc/cgs/desk"));
        assert_eq!(config.listen.key_file.as_deref(), Some(Path::new("/etc/cgs/desk_privk.pem")));
        assert_eq!(config.two_people, [FormPermission::Votes, FormPermission::Proposals]);
    }

    #[test]
    fn dual_approval_for_votes_also_applies_to_proposals() {
        let needing = |acts: &[&str]| {
            let config = parse_modified_example(|it| it["two_people"] = json!(acts)).unwrap();
            [FormPermission::Votes, FormPermission::Proposals, FormPermission::Consent]
                .map(|act| config.needs_dual_approval(act))
        };
        assert_eq!(needing(&["votes"]), [true, true, false]);
        assert_eq!(needing(&["proposals"]), [false, true, false]);
        assert_eq!(needing(&[]), [false; 3]);
    }

    #[test]
    fn any_one_role_is_enough_and_the_example_shows_each() {
        for role in ["read", "draft", "keys", "ask", "sign"] {
            let only = |it: &mut Value| it["roles"] = json!({ role: it["roles"][role].as_array().unwrap() });
            parse_modified_example(only).unwrap();
        }
    }

    #[test]
    fn manual_contains_example_config() {
        assert!(include_str!("../../../docs/reference/configuration.md").contains(EXAMPLE));
    }

    #[test]
    fn errors_identify_invalid_setting() {
        let wrong = |change: fn(&mut Value), expected: &str| {
            let why = parse_modified_example(change).unwrap_err();
            assert!(why.contains(expected), "{why}");
        };
        wrong(|it| it["provider"]["isuer"] = json!("x"), "provider");
        wrong(|it| it["provider"]["isuer"] = json!("x"), "unknown field `isuer`");
        wrong(|it| it["sessions"]["hours"] = json!("ten"), "sessions.hours is invalid");
        wrong(|it| it["public_url"] = json!("http://desk.ada.example"), "public_url must be");
        wrong(|it| it["public_url"] = json!("https://desk.ada.example/cgs"), "without a path");
        wrong(|it| it["provider"]["issuer"] = json!("http://login.ada.example"), "provider.issuer must be");
        wrong(|it| it["listen"]["key_file"] = Value::Null, "set behind_proxy to true");
        wrong(|it| it["listen"]["behind_proxy"] = json!(true), "remove either this setting or certificate_file");
        wrong(|it| it["two_people"] = json!(["keys"]), "two_people is invalid: it can only contain votes");
        wrong(|it| it["two_people"] = json!(["vote"]), "results and confirmations, not \"vote\"");
        let mail = json!({"server": "mail.ada.example", "from": "cgs@ada.example", "to": ["legal@ada.example"]});
        let wrong_mail = |field: &str, value: Value, expected: &str| {
            let mut mail = mail.clone();
            mail[field] = value;
            let why = parse_modified_example(|it| it["reminders"] = json!({ "mail": mail })).unwrap_err();
            assert!(why.contains(expected), "{why}");
        };
        let injected = json!(["legal@ada.example\nBcc: all@ada.example"]);
        wrong_mail("to", injected, "reminders.mail.to must contain only valid email addresses");
        wrong_mail("security", json!("none"), "reminders.mail.security can be none only if");
        wrong(|it| it["roles"] = json!({"claim": "groups"}), "roles lists no groups");
        wrong(|it| it["sessions"]["idle_minutes"] = json!(0), "idle_minutes is out of range");
        let twice = EXAMPLE.replacen("\"profile\"", "\"profile\": \"birch\", \"profile\"", 1);
        assert!(Config::parse(twice.as_bytes(), Path::new("")).is_err());
    }
}
