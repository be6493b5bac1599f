//! The configuration of a desk: `desk.json`. Unknown settings are errors. Relative paths start at the directory of the file.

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
use serde::{Deserialize, de::DeserializeOwned};
use web_ui::Act;

use crate::{DeskError, Result};

/// Longest configuration, and longest file that it names, in bytes.
const MAX_FILE_BYTES: u64 = 1 << 20;

/// A configuration to begin with. All values are to be replaced.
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
    "sign": ["legal"]
  },
  "two_people": ["votes", "proposals"],
  "directory": "desk"
}
"#;

/// The settings of a desk.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Config {
    /// Name of the member's profile, which `cgs login` has made.
    pub profile: String,
    /// Address at which browsers reach the desk, `https://HOST` or `https://HOST:PORT`.
    pub public_url: String,
    /// The socket.
    pub listen: Listen,
    /// Where people sign in.
    pub provider: ProviderSettings,
    /// Who may do what.
    pub roles: RoleSettings,
    /// Acts that need two people.
    #[serde(default)]
    pub two_people: Vec<Act>,
    /// How long somebody stays signed in.
    #[serde(default)]
    pub sessions: SessionSettings,
    /// Who is told what awaits the member, and by when to answer.
    #[serde(default)]
    pub reminders: Reminders,
    /// Directory of the record, and of signatures that wait for a second person.
    #[serde(default = "default_directory")]
    pub directory: PathBuf,
}

fn default_directory() -> PathBuf {
    "desk".into()
}

/// `listen`
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Listen {
    /// IP address and port.
    pub address: SocketAddr,
    /// Certificate chain, PEM. It is read again when it changes, as the key is.
    pub certificate_file: Option<PathBuf>,
    /// Private key of the certificate, PEM.
    pub key_file: Option<PathBuf>,
    /// Whether a reverse proxy ends TLS. Then the desk speaks HTTP, and only the proxy may reach it.
    #[serde(default)]
    pub behind_proxy: bool,
}

/// `provider`: an OpenID Connect provider.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ProviderSettings {
    /// Issuer URL, from which the rest is discovered.
    pub issuer: String,
    /// Address of the discovery document, if it is not below the issuer: applications of Entra ID with keys of their own have
    /// `?appid=ID` there.
    pub discovery_url: Option<String>,
    /// Id of the desk at the provider.
    pub client_id: String,
    /// File with the client secret.
    pub client_secret_file: Option<PathBuf>,
    /// Environment variable with the client secret.
    pub client_secret_variable: Option<String>,
    /// Requested scopes. `offline_access` gives a refresh token at many providers.
    #[serde(default = "default_scopes")]
    pub scopes: Vec<String>,
    /// The parameter `prompt` of sign-ins, for example `consent`.
    pub prompt: Option<String>,
    /// Certificates of a company's own authority, PEM, which count beside those of the system.
    pub ca_file: Option<PathBuf>,
}

/// Whether a setting is wrong, its name, and the reason.
type SettingCheck = (bool, &'static str, &'static str);

impl ProviderSettings {
    fn faults(&self) -> [SettingCheck; 5] {
        let discovery = self.discovery_url.as_deref();
        [
            (
                !is_trusted_url(&self.issuer) || self.issuer.contains(['?', '#']),
                "provider.issuer",
                "must be the identity provider's HTTPS issuer URL, without a query or fragment",
            ),
            (
                discovery.is_some_and(|url| !is_trusted_url(url)),
                "provider.discovery_url",
                "must be an HTTPS URL",
            ),
            (
                self.client_id.is_empty(),
                "provider.client_id",
                "is empty: register the team portal with your identity provider to get a client ID",
            ),
            (
                self.client_secret_file.is_some() && self.client_secret_variable.is_some(),
                "provider.client_secret_variable",
                "cannot be used together with client_secret_file: remove one of them",
            ),
            (
                !self.scopes.iter().any(|scope| scope == "openid"),
                "provider.scopes",
                "must contain openid",
            ),
        ]
    }

    /// Returns issuer and client id in one text. The subjects of people have a meaning only for these.
    pub(crate) fn registration(&self) -> String {
        format!("{} {}", self.client_id, self.issuer)
    }
}

fn default_scopes() -> Vec<String> {
    ["openid", "profile", "email"].map(str::to_owned).to_vec()
}

/// `roles`: the groups whose people have a role. Everybody with a role may read.
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct RoleSettings {
    /// Claim with the groups, by name or as a JSON pointer: `groups`, `/realm_access/roles`.
    #[serde(default = "default_claim")]
    pub claim: String,
    /// Groups that read.
    #[serde(default)]
    pub read: Vec<String>,
    /// Groups that write drafts and comments.
    #[serde(default)]
    pub draft: Vec<String>,
    /// Groups that sign for the member.
    #[serde(default)]
    pub sign: Vec<String>,
    /// Groups that store keys of data for clean rooms. Those that sign may do so, too.
    #[serde(default)]
    pub keys: Vec<String>,
    /// Groups that ask questions which approved analyses allow, and open the answers. Those that sign may do so, too.
    #[serde(default)]
    pub ask: Vec<String>,
    /// Groups of which one of two people has to be, where a signature takes two. Without any, all who sign can be both.
    #[serde(default)]
    pub signatory: Vec<String>,
}

fn default_claim() -> String {
    "groups".into()
}

/// `sessions`
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct SessionSettings {
    /// Minutes without a request after which a session ends.
    pub idle_minutes: u32,
    /// Hours after which a session ends in any case.
    pub hours: u32,
    /// Seconds after which the provider is asked again whether somebody is still a colleague, and in which groups. Before a
    /// signature it always is.
    pub check_seconds: u32,
    /// Minutes after which somebody proves who they are again before a signature. The provider has to say when they have (`auth_time`).
    pub sign_minutes: Option<u32>,
}

impl Default for SessionSettings {
    fn default() -> Self {
        Self {
            idle_minutes: 30,
            hours: 10,
            check_seconds: 60,
            sign_minutes: None,
        }
    }
}

impl SessionSettings {
    pub(crate) fn idle(self) -> Duration {
        Duration::from_secs(u64::from(self.idle_minutes) * 60)
    }

    pub(crate) fn longest(self) -> Duration {
        Duration::from_secs(u64::from(self.hours) * 3600)
    }

    /// Returns the seconds for which somebody can sign without a new sign-in, if that has an end.
    pub(crate) fn signing_seconds(self) -> Option<i64> {
        self.sign_minutes.map(|minutes| i64::from(minutes) * 60)
    }

    pub(crate) fn check(self) -> Duration {
        Duration::from_secs(self.check_seconds.into())
    }
}

impl Config {
    /// Reads a configuration, and checks all values. Nothing is sent.
    ///
    /// # Errors
    /// [`DeskError::Config`] with the setting at fault.
    pub fn read(file: &Path) -> Result<Self> {
        let bytes = read_file(file, MAX_FILE_BYTES).map_err(|why| DeskError::file(file, why))?;
        let base = file.parent().unwrap_or(Path::new(""));
        Self::parse(&bytes, base).map_err(|(field, why)| DeskError::Config {
            file: file.to_path_buf(),
            field,
            why,
        })
    }

    /// Parses a configuration whose relative paths start at `base`. The error has the name of a setting, and the reason.
    fn parse(json: &[u8], base: &Path) -> std::result::Result<Self, (String, String)> {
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
        config.reminders.start_at(base);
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

    /// Returns the first setting at fault, and the reason.
    fn check(&self) -> std::result::Result<(), (&'static str, &'static str)> {
        let provider = self.provider.faults();
        let mut faults = self.faults().into_iter().chain(provider).chain(self.faults_of_people());
        match faults.find(|(is_wrong, ..)| *is_wrong) {
            Some((_, field, why)) => Err((field, why)),
            None => Ok(()),
        }
    }

    fn faults(&self) -> [SettingCheck; 4] {
        let listen = &self.listen;
        let has_files = listen.certificate_file.is_some() && listen.key_file.is_some();
        let has_file = listen.certificate_file.is_some() || listen.key_file.is_some();
        [
            (
                self.profile.is_empty(),
                "profile",
                "is empty: specify the member's profile, as shown by `cgs profile list`",
            ),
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

    fn faults_of_people(&self) -> [SettingCheck; 9] {
        let roles = &self.roles;
        let sessions = self.sessions;
        let out_of_range = "is out of range: idle_minutes and sign_minutes must be 1 to 1440, hours 1 to 168, and \
             check_seconds 1 to 3600";
        [
            (
                [&roles.read, &roles.draft, &roles.ask, &roles.sign]
                    .iter()
                    .all(|groups| groups.is_empty()),
                "roles",
                "lists no groups, so no one could use the portal: add at least one group to read, draft, ask or sign",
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
            (
                !self.two_people.iter().copied().all(can_wait),
                "two_people",
                "can only contain votes, proposals, consent, results and confirmations. The portal does not store \
                 data keys, so it cannot hold them for a second person to confirm",
            ),
            (
                !(1..=24 * 60).contains(&sessions.idle_minutes),
                "sessions.idle_minutes",
                out_of_range,
            ),
            (!(1..=7 * 24).contains(&sessions.hours), "sessions.hours", out_of_range),
            (
                !(1..=3600).contains(&sessions.check_seconds),
                "sessions.check_seconds",
                out_of_range,
            ),
            (
                !(1..=24 * 60).contains(&sessions.sign_minutes.unwrap_or(1)),
                "sessions.sign_minutes",
                out_of_range,
            ),
        ]
    }

    /// Returns whether a second person confirms an act. A proposal casts the member's vote for it as well.
    pub(crate) fn needs_two_people(&self, act: Act) -> bool {
        let has_vote = act == Act::Proposals && self.two_people.contains(&Act::Votes);
        has_vote || self.two_people.contains(&act)
    }

    /// Returns the name of the desk in the browsers.
    pub(crate) fn host(&self) -> String {
        let url: Option<Uri> = self.public_url.parse().ok();
        url.and_then(|url| url.host().map(str::to_owned)).unwrap_or_default()
    }

    /// Returns the origin of the desk as browsers send it: `https://HOST`, with the port if it is another than 443.
    pub(crate) fn origin(&self) -> String {
        origin(&self.public_url).unwrap_or_default()
    }
}

/// Acts that can wait for a second person. The others bind nobody, or their form has a key, which is not stored.
const FOR_TWO: [Act; 5] = [
    Act::Votes,
    Act::Proposals,
    Act::Consent,
    Act::Results,
    Act::Confirmations,
];

/// Returns whether an act can wait for a second person.
pub(crate) fn can_wait(act: Act) -> bool {
    FOR_TWO.contains(&act)
}

/// A text that is never printed.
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
    /// Reads the client secret; `None` for a public client.
    ///
    /// # Errors
    /// The secret is missing where the settings say that it is.
    pub(crate) fn client_secret(&self) -> Result<Option<Secret>> {
        let (field, secret) = if let Some(name) = &self.client_secret_variable {
            let field = "provider.client_secret_variable";
            let secret = env::var(name).map_err(|_| DeskError::setting(field, format!("{name} is not set")))?;
            (field, Zeroizing::new(secret))
        } else if let Some(file) = &self.client_secret_file {
            let field = "provider.client_secret_file";
            let bytes = Zeroizing::new(read_named(field, file)?);
            let text = std::str::from_utf8(&bytes)
                .map_err(|_| DeskError::setting(field, format!("{} is not a text file", file.display())))?;
            (field, Zeroizing::new(text.to_owned()))
        } else {
            return Ok(None);
        };
        let secret = secret.trim();
        if secret.is_empty() {
            return Err(DeskError::setting(field, "the secret is empty"));
        }
        Ok(Some(secret.to_owned().into()))
    }

    /// Reads the certificates of the company's own authority.
    ///
    /// # Errors
    /// The file cannot be read, or has no certificate.
    pub(crate) fn authorities(&self) -> Result<Vec<Certificate>> {
        let Some(file) = &self.ca_file else {
            return Ok(Vec::new());
        };
        let field = "provider.ca_file";
        let bytes = read_named(field, file)?;
        let certificates = crypto::certificates_from_pem(&String::from_utf8_lossy(&bytes));
        certificates.map_err(|why| DeskError::setting(field, format!("{}: {why}", file.display())))
    }
}

/// Reads the file that a setting names.
///
/// # Errors
/// The name of the setting, and the reason.
pub(crate) fn read_named(field: &str, path: &Path) -> Result<Vec<u8>> {
    read_file(path, MAX_FILE_BYTES).map_err(|why| DeskError::setting(field, format!("{}: {why}", path.display())))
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

/// Reads a list that the desk keeps in a file of at most `max_bytes`. Without the file it is empty.
pub(crate) fn read_list<T: DeserializeOwned>(path: &Path, max_bytes: u64) -> Result<Vec<T>> {
    let text = match read_file(path, max_bytes) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => return Ok(Vec::new()),
        text => text.map_err(|why| DeskError::file(path, why))?,
    };
    serde_json::from_slice(&text).map_err(|why| DeskError::file(path, why.into()))
}

/// Returns the origin of an address without a path; `None` for others.
fn origin(url: &str) -> Option<String> {
    let uri: Uri = url.parse().ok()?;
    let authority = uri.authority().filter(|authority| !authority.as_str().contains('@'))?;
    let is_origin = uri.scheme_str() == Some("https") && uri.path() == "/" && uri.query().is_none();
    let host = authority.as_str().strip_suffix(":443").unwrap_or(authority.as_str());
    is_origin.then(|| format!("https://{}", host.to_ascii_lowercase()))
}

/// Returns whether secrets may be sent to a URL: over TLS, or to this machine.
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

    fn with(change: impl FnOnce(&mut Value)) -> std::result::Result<Config, String> {
        let mut document: Value = serde_json::from_str(EXAMPLE).unwrap();
        change(&mut document);
        Config::parse(document.to_string().as_bytes(), Path::new("/etc/cgs"))
            .map_err(|(field, why)| format!("{field} {why}"))
    }

    #[test]
    fn the_example_is_valid_and_its_paths_start_at_the_file() {
        let config = with(|_| {}).unwrap();
        assert_eq!(config.origin(), "https://desk.ada.example");
        assert_eq!(config.directory, Path::new("/etc/cgs/desk"));
        assert_eq!(
            config.listen.key_file.as_deref(),
            Some(Path::new("/etc/cgs/desk_privk.pem"))
        );
        assert_eq!(config.two_people, [Act::Votes, Act::Proposals]);
    }

    #[test]
    fn a_proposal_needs_two_people_where_votes_do() {
        let needing = |acts: &[&str]| {
            let config = with(|it| it["two_people"] = json!(acts)).unwrap();
            [Act::Votes, Act::Proposals, Act::Consent].map(|act| config.needs_two_people(act))
        };
        assert_eq!(needing(&["votes"]), [true, true, false]);
        assert_eq!(needing(&["proposals"]), [false, true, false]);
        assert_eq!(needing(&[]), [false; 3]);
    }

    #[test]
    fn the_manual_shows_the_example() {
        assert!(include_str!("../../../docs/reference/configuration.md").contains(EXAMPLE));
    }

    #[test]
    fn a_mistake_is_named_by_its_setting() {
        let wrong = |change: fn(&mut Value), expected: &str| {
            let why = with(change).unwrap_err();
            assert!(why.contains(expected), "{why}");
        };
        wrong(|it| it["provider"]["isuer"] = json!("x"), "provider");
        wrong(|it| it["provider"]["isuer"] = json!("x"), "unknown field `isuer`");
        wrong(|it| it["sessions"]["hours"] = json!("ten"), "sessions.hours is invalid");
        wrong(
            |it| it["public_url"] = json!("http://desk.ada.example"),
            "public_url must be",
        );
        wrong(
            |it| it["public_url"] = json!("https://desk.ada.example/cgs"),
            "without a path",
        );
        wrong(
            |it| it["provider"]["issuer"] = json!("http://login.ada.example"),
            "provider.issuer must be",
        );
        wrong(|it| it["listen"]["key_file"] = Value::Null, "set behind_proxy to true");
        wrong(
            |it| it["listen"]["behind_proxy"] = json!(true),
            "remove either this setting or certificate_file",
        );
        wrong(
            |it| it["two_people"] = json!(["keys"]),
            "two_people can only contain votes",
        );
        let mail = json!({"server": "mail.ada.example", "from": "cgs@ada.example", "to": ["legal@ada.example"]});
        let wrong_mail = |field: &str, value: Value, expected: &str| {
            let mut mail = mail.clone();
            mail[field] = value;
            let why = with(|it| it["reminders"] = json!({ "mail": mail })).unwrap_err();
            assert!(why.contains(expected), "{why}");
        };
        let injected = json!(["legal@ada.example\nBcc: all@ada.example"]);
        wrong_mail(
            "to",
            injected,
            "reminders.mail.to must contain only valid email addresses",
        );
        wrong_mail("security", json!("none"), "reminders.mail.security can be none only if");
        wrong(|it| it["roles"] = json!({"claim": "groups"}), "roles lists no groups");
        wrong(
            |it| it["sessions"]["idle_minutes"] = json!(0),
            "idle_minutes is out of range",
        );
        let twice = EXAMPLE.replacen("\"profile\"", "\"profile\": \"birch\", \"profile\"", 1);
        assert!(Config::parse(twice.as_bytes(), Path::new("")).is_err());
    }
}
