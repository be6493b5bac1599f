//! CCF settings that this node ignores or rejects. `*` matches an interface name or an index.

const EVERY_BATCH: &str = "every batch is signed";

const TIMING: &str = "election timing is fixed, and responses are always sent after the commit";

const NO_RING_BUFFER: &str = "cgs does not use a ring buffer";

const NO_COUNTERPART: &str = "cgs has no equivalent setting";

const BY_COUNT: &str = "snapshots are triggered by transaction count (snapshots.tx_count), and that many transactions \
     replay quickly at startup";

const ONE_DIRECTORY: &str = "all chunk files must be in ledger.directory";

const SEALED: &str = "sealed secrets are stored in the state directory (node_state.directory)";

const SHARES: &str = "recovery uses the members' recovery shares and needs no secret from the previous node";

/// CCF settings that are accepted with a warning, because they only tune features that cgs does not have.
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
    ("files_cleanup.interval", "old snapshots are removed at startup and whenever a new snapshot is complete"),
    ("ledger.max_read_size", "entries are read one at a time"),
    ("ledger.max_pending_append_bytes", "the size of the transaction queue is fixed"),
    ("jwt.key_refresh_max_response_size", "the size limit for token issuer responses is fixed"),
    (
        "network.rpc_interfaces.*.http_configuration.max_request_target_size",
        "max_header_size limits the request line and headers together",
    ),
    ("node_to_node", "the size limit for node-to-node messages is fixed"),
    ("pending_node_timeout", "pending nodes remain until an operator removes them"),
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

/// CCF settings that are rejected, because ignoring them would change the meaning of the configuration. An empty list
/// is still accepted as the value.
const REFUSED: &[(&str, &str)] = &[
    ("ledger.read_only_directories", ONE_DIRECTORY),
    ("files_cleanup.max_committed_ledger_chunks", ONE_DIRECTORY),
    ("sealing_recovery", "command.start.resume determines how the service resumes after a restart"),
    ("output_files.sealed_ledger_secret_location", SEALED),
    ("command.recover.previous_sealed_ledger_secret_location", SHARES),
    ("network.rpc_interfaces.*.accepted_endpoints", "every interface serves all paths"),
];

/// Returns the reason why a setting has no effect, or `None` if it is not an ignored setting.
pub(super) fn why_ignored(pattern: &str) -> Option<&'static str> {
    find_reason(IGNORED, pattern)
}

/// Returns the pattern of every ignored setting.
pub(super) fn ignored() -> impl Iterator<Item = &'static str> {
    IGNORED.iter().map(|(setting, _)| *setting)
}

/// Returns the reason why a setting is rejected, or `None` if it is not a rejected setting.
pub(super) fn why_refused(pattern: &str) -> Option<&'static str> {
    find_reason(REFUSED, pattern)
}

fn find_reason(table: &[(&str, &'static str)], pattern: &str) -> Option<&'static str> {
    table.iter().find(|(setting, _)| *setting == pattern).map(|(_, why)| *why)
}
