//! Names of the tables that CCF defines. Key and value formats follow CCF's documentation ("Key-Value Store") and the
//! ledgers that CCF writes.
//!
//! A single-value table stores its value under [`kv::UNIT_KEY`].

/// The node's signature over the Merkle root. A single JSON value.
pub const SIGNATURES: &str = "public:ccf.internal.signatures";
/// The service's COSE signature over the Merkle root, as a single base64 JSON string. Key 1 holds the equivalent
/// signature made with the service's ML-DSA key.
pub const COSE_SIGNATURES: &str = "public:ccf.internal.cose_signatures";
/// The serialised part of the Merkle tree since a previous signature. A single binary value.
pub const TREE: &str = "public:ccf.internal.tree";
/// The digest and seqno of a snapshot. A single JSON value.
pub const SNAPSHOT_EVIDENCE: &str = "public:ccf.internal.snapshot_evidence";
/// The recovery shares and the wrapped ledger secret that they unlock. A single JSON value.
pub const RECOVERY_SHARES: &str = "public:ccf.internal.recovery_shares";
/// Maps a member ID to the recovery share that the member submitted, encrypted with the ledger secret. Values are
/// base64 JSON strings.
pub const ENCRYPTED_SUBMITTED_SHARES: &str = "public:ccf.internal.encrypted_submitted_shares";
/// The previous ledger secret, encrypted with the current secret. A single JSON value.
pub const HISTORICAL_ENCRYPTED_LEDGER_SECRET: &str = "public:ccf.internal.historical_encrypted_ledger_secret";
/// Ledger secrets by node ID, encrypted to each node's key. A single JSON value.
pub const ENCRYPTED_LEDGER_SECRETS: &str = "public:ccf.internal.encrypted_ledger_secrets";
/// The current service identity's endorsement of the previous identity. A single JSON value.
pub const PREVIOUS_SERVICE_IDENTITY_ENDORSEMENT: &str = "public:ccf.internal.previous_service_identity_endorsement";
/// The last Merkle root that the previous service signed. A single hex JSON string.
pub const PREVIOUS_SERVICE_LAST_SIGNED_ROOT: &str = "public:ccf.internal.previous_service_last_signed_root";
/// The method by which the ledger secrets were last recovered. A single JSON string.
pub const LAST_RECOVERY_TYPE: &str = "public:ccf.internal.last_recovery_type";

/// Maps a member ID to the member's PEM certificate, stored raw.
pub const MEMBERS_CERTS: &str = "public:ccf.gov.members.certs";
/// Maps a member ID to the member's status, data and recovery role, as JSON.
pub const MEMBERS_INFO: &str = "public:ccf.gov.members.info";
/// Maps a member ID to the RSA public key to which the member's recovery share is encrypted, as raw PEM.
pub const MEMBERS_ENCRYPTION_PUBLIC_KEYS: &str = "public:ccf.gov.members.encryption_public_keys";
/// Maps a member ID to the state digest that the member must sign and the member's signed request, as JSON.
pub const MEMBERS_ACKS: &str = "public:ccf.gov.members.acks";
/// Maps a user ID to the user's PEM certificate, stored raw.
pub const USERS_CERTS: &str = "public:ccf.gov.users.certs";
/// Maps a user ID to the user's data, as JSON.
pub const USERS_INFO: &str = "public:ccf.gov.users.info";

/// Maps a node ID to the node's addresses, public key, attestation quote and status, as JSON.
pub const NODES_INFO: &str = "public:ccf.gov.nodes.info";
/// Maps a node ID to the node's service-issued PEM certificate, stored raw.
pub const NODES_ENDORSED_CERTIFICATES: &str = "public:ccf.gov.nodes.endorsed_certificates";
/// Permitted code IDs for SGX nodes. Only read from old ledgers.
pub const NODES_CODE_IDS: &str = "public:ccf.gov.nodes.code_ids";
/// Permitted launch measurements for SEV-SNP nodes.
pub const NODES_SNP_MEASUREMENTS: &str = "public:ccf.gov.nodes.snp.measurements";
/// Permitted host data (security policy digests) for SEV-SNP nodes.
pub const NODES_SNP_HOST_DATA: &str = "public:ccf.gov.nodes.snp.host_data";
/// Trusted issuers of UVM endorsements. Maps an issuer's DID to the minimum SVN for each feed, as JSON.
pub const NODES_SNP_UVM_ENDORSEMENTS: &str = "public:ccf.gov.nodes.snp.uvm_endorsements";
/// Minimum firmware versions for each CPU model, as JSON.
pub const NODES_SNP_TCB_VERSIONS: &str = "public:ccf.gov.nodes.snp.tcb_versions";
/// Permitted measurements for nodes on the virtual platform.
pub const NODES_VIRTUAL_MEASUREMENTS: &str = "public:ccf.gov.nodes.virtual.measurements";
/// The set of permitted host data for nodes on the virtual platform.
pub const NODES_VIRTUAL_HOST_DATA: &str = "public:ccf.gov.nodes.virtual.host_data";

/// Maps a proposal ID to the proposal's raw text.
pub const PROPOSALS: &str = "public:ccf.gov.proposals";
/// Maps a proposal ID to its proposer, state, ballots and outcome, as JSON.
pub const PROPOSALS_INFO: &str = "public:ccf.gov.proposals_info";
/// Maps a member ID to the member's last signed governance request, as a base64 JSON string.
pub const COSE_HISTORY: &str = "public:ccf.gov.cose_history";
/// Maps a recent proposal's creation time and digest to its ID, for replay protection.
pub const COSE_RECENT_PROPOSALS: &str = "public:ccf.gov.cose_recent_proposals";
/// The constitution's JavaScript source. A single JSON string.
pub const CONSTITUTION: &str = "public:ccf.gov.constitution";

/// Maps a module path to its raw JavaScript source.
pub const MODULES: &str = "public:ccf.gov.modules";
/// Maps a module path to its QuickJS bytecode.
pub const MODULES_QUICKJS_BYTECODE: &str = "public:ccf.gov.modules_quickjs_bytecode";
/// The QuickJS version that compiled the bytecode. A single value.
pub const MODULES_QUICKJS_VERSION: &str = "public:ccf.gov.modules_quickjs_version";
/// Writing to this single-value table restarts the JavaScript interpreters.
pub const INTERPRETER_FLUSH: &str = "public:ccf.gov.interpreter.flush";
/// JavaScript runtime limits. A single JSON value.
pub const JS_RUNTIME_OPTIONS: &str = "public:ccf.gov.js_runtime_options";
/// Maps `VERB /path` to the endpoint's metadata, as JSON.
pub const ENDPOINTS: &str = "public:ccf.gov.endpoints";

/// Maps a name to a bundle of CA certificates, as raw PEM.
pub const TLS_CA_CERT_BUNDLES: &str = "public:ccf.gov.tls.ca_cert_bundles";
/// Maps a JWT issuer to its metadata, as JSON.
pub const JWT_ISSUERS: &str = "public:ccf.gov.jwt.issuers";
/// Maps a JWT key ID to a JSON list of public signing keys.
pub const JWT_PUBLIC_SIGNING_KEYS_METADATA: &str = "public:ccf.gov.jwt.public_signing_keys_metadata_v2";

/// The service certificate and status. A single JSON value.
pub const SERVICE_INFO: &str = "public:ccf.gov.service.info";
/// The service's ledger signing keys, as JSON, indexed by type: 0 for elliptic curve and 1 for ML-DSA. Present since
/// CCF 8.0.
pub const SERVICE_SIGNING_IDENTITIES: &str = "public:ccf.gov.service.signing_identities";
/// The recovery threshold, validity limits and other service settings. A single JSON value.
pub const SERVICE_CONFIG: &str = "public:ccf.gov.service.config";
/// The service certificate from before a recovery. A single JSON string containing PEM.
pub const SERVICE_PREVIOUS_SERVICE_IDENTITY: &str = "public:ccf.gov.service.previous_service_identity";
