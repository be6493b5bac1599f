//! Checks of single settings, for `#[serde(deserialize_with)]`, and the settings of CCF that are ignored or refused.

use std::{
    fmt,
    marker::PhantomData,
    path::{Path, PathBuf},
};

use serde::{
    Deserialize, Deserializer,
    de::{Error, MapAccess, Visitor},
};

use super::{ConfigError, Duration, lies_in};

/// An integer from `MIN` to `MAX`.
pub(super) fn integer<'de, D, T, const MIN: u64, const MAX: u64>(value: D) -> Result<T, D::Error>
where
    D: Deserializer<'de>,
    T: TryFrom<u64>,
{
    let number = u64::deserialize(value)
        .ok()
        .filter(|number| (MIN..=MAX).contains(number));
    let number = number.and_then(|number| T::try_from(number).ok());
    number.ok_or_else(|| D::Error::custom(format_args!("must be an integer from {MIN} to {MAX}")))
}

/// An optional integer from `MIN` to `MAX`.
pub(super) fn optional_integer<'de, D, const MIN: u64, const MAX: u64>(value: D) -> Result<Option<u64>, D::Error>
where
    D: Deserializer<'de>,
{
    integer::<D, u64, MIN, MAX>(value).map(Some)
}

/// A path, relative to the working directory.
pub(super) fn file<'de, D: Deserializer<'de>>(value: D) -> Result<PathBuf, D::Error> {
    let text = String::deserialize(value)?;
    if text.is_empty() {
        Err(D::Error::custom("must not be empty"))
    } else {
        Ok(text.into())
    }
}

/// An optional path.
pub(super) fn optional_file<'de, D: Deserializer<'de>>(value: D) -> Result<Option<PathBuf>, D::Error> {
    file(value).map(Some)
}

/// An address like `host:port`.
pub(super) fn address<'de, D: Deserializer<'de>>(value: D) -> Result<String, D::Error> {
    let text = String::deserialize(value)?;
    let is_valid = |(host, port): (&str, &str)| !host.is_empty() && port.parse::<u16>().is_ok();
    if text.rsplit_once(':').is_some_and(is_valid) {
        return Ok(text);
    }
    Err(D::Error::custom(format_args!(
        "is {text:?}, but must have the form host:port"
    )))
}

/// An optional address like `host:port`.
pub(super) fn optional_address<'de, D: Deserializer<'de>>(value: D) -> Result<Option<String>, D::Error> {
    address(value).map(Some)
}

/// A duration such as `1000ms`.
pub(super) fn duration<'de, D: Deserializer<'de>>(value: D) -> Result<Duration, D::Error> {
    parse_duration(&String::deserialize(value)?).map_err(D::Error::custom)
}

/// A duration from a second to a day.
pub(super) fn interval<'de, D: Deserializer<'de>>(value: D) -> Result<Duration, D::Error> {
    let interval = duration(value)?;
    if (Duration::from_secs(1)..=Duration::from_secs(86_400)).contains(&interval) {
        return Ok(interval);
    }
    Err(D::Error::custom("must be between 1s and 24h"))
}

/// A size from 1 to `MAX` bytes.
pub(super) fn size<'de, D: Deserializer<'de>, const MAX: u64>(value: D) -> Result<Size, D::Error> {
    let size = Size::deserialize(value)?;
    if (1..=MAX).contains(&size.bytes) {
        return Ok(size);
    }
    Err(D::Error::custom(format_args!(
        "is {}, but must be between 1B and {}",
        size.text,
        format_size(MAX)
    )))
}

/// The members of an object, in their order.
pub(super) fn named<'de, D, T>(value: D) -> Result<Vec<(String, T)>, D::Error>
where
    D: Deserializer<'de>,
    T: Deserialize<'de>,
{
    struct Named<T>(PhantomData<T>);

    impl<'de, T: Deserialize<'de>> Visitor<'de> for Named<T> {
        type Value = Vec<(String, T)>;

        fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
            f.write_str("an object")
        }

        fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Self::Value, A::Error> {
            let mut list = Vec::new();
            while let Some(member) = members.next_entry()? {
                list.push(member);
            }
            Ok(list)
        }
    }

    value.deserialize_map(Named(PhantomData))
}

// Units.

/// A number of bytes, with its text in the configuration, which error messages repeat.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Size {
    /// The number of bytes.
    pub bytes: u64,
    /// The text in the configuration, for example `1MB`.
    pub text: String,
}

const SIZES: [(&str, u64); 6] = [
    ("TB", 1 << 40),
    ("GB", 1 << 30),
    ("MB", 1 << 20),
    ("KB", 1 << 10),
    ("B", 1),
    ("", 1),
];

const MICROSECONDS: [(&str, u64); 5] = [
    ("us", 1),
    ("ms", 1_000),
    ("min", 60_000_000),
    ("s", 1_000_000),
    ("h", 3_600_000_000),
];

impl Size {
    /// Parses a size such as `5MB`; units are powers of 1024, as in CCF.
    ///
    /// # Errors
    /// The expected format.
    pub fn parse(text: &str) -> Result<Self, String> {
        Ok(Self {
            bytes: scaled(text, &SIZES).ok_or("must be a size such as 512KB, 5MB or 1GB")?,
            text: text.to_owned(),
        })
    }
}

impl<'de> Deserialize<'de> for Size {
    fn deserialize<D: Deserializer<'de>>(value: D) -> Result<Self, D::Error> {
        Self::parse(&String::deserialize(value)?).map_err(D::Error::custom)
    }
}

/// Formats a number of bytes in the largest unit that divides it.
fn format_size(bytes: u64) -> String {
    let unit = SIZES.iter().find(|(_, factor)| bytes.is_multiple_of(*factor));
    unit.map(|(name, factor)| format!("{}{name}", bytes / factor))
        .unwrap_or_default()
}

/// Parses a duration such as `1000ms`.
fn parse_duration(text: &str) -> Result<Duration, String> {
    let wrong = || "must be a duration such as 100ms, 10s, 30min or 1h".to_owned();
    scaled(text, &MICROSECONDS).map(Duration::from_micros).ok_or_else(wrong)
}

fn scaled(text: &str, units: &[(&str, u64)]) -> Option<u64> {
    let end = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(end);
    let factor = units
        .iter()
        .find(|(name, _)| *name == unit.trim_start())
        .map(|(_, factor)| *factor)?;
    number.parse::<u64>().ok()?.checked_mul(factor)
}

// The section `snapshots`.

/// `snapshots`
#[derive(Debug, Clone, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Snapshots {
    /// Where snapshots are written, and where a start looks for one.
    #[serde(deserialize_with = "file")]
    pub directory: PathBuf,
    /// Another directory where a start looks for a snapshot.
    #[serde(deserialize_with = "optional_file")]
    pub read_only_directory: Option<PathBuf>,
    /// The minimum number of transactions between two snapshots (D34).
    #[serde(deserialize_with = "integer::<_, _, 1, 18446744073709551615>")]
    pub tx_count: u64,
    /// Whether snapshots end with a receipt in COSE, as CCF 8 demands it, and not in JSON.
    pub cose_receipts: bool,
}

impl Default for Snapshots {
    /// CCF's defaults.
    fn default() -> Self {
        Self {
            directory: "snapshots".into(),
            read_only_directory: None,
            tx_count: 10_000,
            cose_receipts: false,
        }
    }
}

impl Snapshots {
    /// Checks that the snapshots are not in `reserved` directories, which are given with the settings that name them.
    pub(super) fn check(&self, reserved: &[(&str, &Path)]) -> Result<(), ConfigError> {
        let read_only = self.read_only_directory.as_ref();
        let both = [
            Some(("snapshots.directory", &self.directory)),
            read_only.map(|directory| ("snapshots.read_only_directory", directory)),
        ];
        for (setting, directory) in both.into_iter().flatten() {
            if let Some((other, _)) = reserved.iter().find(|(_, other)| lies_in(directory, other)) {
                let why =
                    format!("is inside {other}, which must not contain anything else. Choose a different directory");
                return Err(ConfigError::wrong(setting, &why));
            }
        }
        Ok(())
    }
}

// Settings of CCF without a counterpart. `*` stands for the name of an interface or an index.

const EVERY_BATCH: &str = "every batch is signed";

const TIMING: &str = "election timing is fixed, and responses are always sent after the commit";

const NO_RING_BUFFER: &str = "cgs does not use a ring buffer";

const NO_COUNTERPART: &str = "cgs has no equivalent setting";

const BY_COUNT: &str = "snapshots are triggered by transaction count (snapshots.tx_count), and that many transactions \
     replay quickly at startup";

const ONE_DIRECTORY: &str = "all chunk files must be in ledger.directory";

const SEALED: &str = "sealed secrets are stored in the state directory (node_state.directory)";

const SHARES: &str = "recovery uses the members' recovery shares and needs no secret from the previous node";

/// Settings that are accepted with a warning, since they only tune something that does not exist here.
const IGNORED: &[(&str, &str)] = &[
    ("ledger_signatures.tx_count", EVERY_BATCH),
    ("ledger_signatures.delay", EVERY_BATCH),
    ("consensus.message_timeout", TIMING),
    ("consensus.election_timeout", TIMING),
    ("consensus.max_uncommitted_tx_count", TIMING),
    ("memory.circuit_size", NO_RING_BUFFER),
    ("memory.max_msg_size", NO_RING_BUFFER),
    ("memory.max_fragment_size", NO_RING_BUFFER),
    ("ledger.max_transaction_size", "the transaction size limit is fixed"),
    ("snapshots.min_tx_count", BY_COUNT),
    ("snapshots.time_interval", BY_COUNT),
    ("snapshots.backup_fetch", "every node writes its own snapshots"),
    (
        "files_cleanup.interval",
        "old snapshots are removed at startup and whenever a new snapshot is complete",
    ),
    ("ledger.max_read_size", "entries are read one at a time"),
    (
        "ledger.max_pending_append_bytes",
        "the size of the transaction queue is fixed",
    ),
    (
        "jwt.key_refresh_max_response_size",
        "the size limit for token issuer responses is fixed",
    ),
    (
        "network.rpc_interfaces.*.http_configuration.max_request_target_size",
        "max_header_size limits the request line and headers together",
    ),
    ("node_to_node", "the size limit for node-to-node messages is fixed"),
    (
        "pending_node_timeout",
        "pending nodes remain until an operator removes them (cgs node remove)",
    ),
    ("observability", "consensus is reported in the log and the metrics"),
    ("identity_history_fetch", NO_COUNTERPART),
    ("node_client_interface", NO_COUNTERPART),
    ("tick_interval", NO_COUNTERPART),
    ("slow_io_logging_threshold", NO_COUNTERPART),
    ("client_connection_timeout", NO_COUNTERPART),
    ("node_to_node_message_limit", NO_COUNTERPART),
    ("historical_cache_soft_limit", NO_COUNTERPART),
    ("logging.host_level", "the log level is set on the command line"),
    (
        "attestation.snp_endorsements_servers.*.max_client_response_size",
        "valid responses are small, and larger ones are always rejected",
    ),
];

/// Settings that are refused, since ignoring them would change the meaning of the configuration. An empty list is
/// accepted.
const REFUSED: &[(&str, &str)] = &[
    ("ledger.read_only_directories", ONE_DIRECTORY),
    ("files_cleanup.max_committed_ledger_chunks", ONE_DIRECTORY),
    (
        "sealing_recovery",
        "command.start.resume determines how the service resumes after a restart",
    ),
    ("output_files.sealed_ledger_secret_location", SEALED),
    ("command.recover.previous_sealed_ledger_secret_location", SHARES),
    (
        "network.rpc_interfaces.*.accepted_endpoints",
        "every interface serves all paths",
    ),
];

/// Returns why a setting has no effect, if it is ignored.
pub(super) fn why_ignored(pattern: &str) -> Option<&'static str> {
    find_reason(IGNORED, pattern)
}

/// Returns why a setting is refused, if it is.
pub(super) fn why_refused(pattern: &str) -> Option<&'static str> {
    find_reason(REFUSED, pattern)
}

fn find_reason(table: &[(&str, &'static str)], pattern: &str) -> Option<&'static str> {
    table
        .iter()
        .find(|(setting, _)| *setting == pattern)
        .map(|(_, why)| *why)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_units_of_1024() {
        let bytes = |text: &str| Size::parse(text).ok().map(|size| size.bytes);
        assert_eq!(bytes("5MB"), Some(5 << 20));
        assert_eq!(bytes("16 KB"), Some(16 << 10));
        assert_eq!(bytes("10"), Some(10));
        for bad in ["", "MB", "-1MB", "1.5MB", "1mb", "1XB", "99999999999TB"] {
            assert_eq!(bytes(bad), None, "{bad}");
        }
    }

    #[test]
    fn durations_need_a_unit() {
        assert_eq!(parse_duration("1000ms"), Ok(Duration::from_secs(1)));
        assert_eq!(parse_duration("30min"), Ok(Duration::from_secs(1800)));
        assert_eq!(parse_duration("2h"), Ok(Duration::from_secs(7200)));
        for bad in ["", "10", "s", "1day", "-1s"] {
            assert!(parse_duration(bad).is_err(), "{bad}");
        }
    }
}
