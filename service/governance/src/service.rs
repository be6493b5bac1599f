//! The service's status, configuration and constitution, and the API responses that describe them.

use crypto::Certificate;
use handler::{ApiError, Body, Output, Query, paging::invalid_query_value};
use kv::{Tx, TxId, UNIT_KEY};
use ledger::tables;
use protocol::{
    api::{self, ServiceLimits, ServiceStatus, TransactionStatus},
    codes,
};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::{
    Result,
    stored::{SERVICE, Table, json_response},
};

/// Default maximum validity of node and service certificates, in days, as in CCF.
pub const DEFAULT_MAXIMUM_VALIDITY_DAYS: u64 = 365;
/// Default number of recent proposals remembered for replay protection, as in CCF.
pub const DEFAULT_RECENT_PROPOSALS: u64 = 100;

/// The service's record in `service.info`.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct ServiceInfo {
    /// The service certificate, in PEM.
    pub cert: String,
    /// The transaction that created the service or began its most recent recovery.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub current_service_create_txid: Option<String>,
    /// Seqno of the transaction that wrote the previous service identity's record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub previous_service_identity_version: Option<u64>,
    /// Number of times that the service has been recovered.
    #[serde(default)]
    pub recovery_count: u64,
    /// Arbitrary data that the operator has attached to the service.
    #[serde(default, skip_serializing_if = "Value::is_null")]
    pub service_data: Value,
    pub status: ServiceStatus,
}

/// The service configuration, as stored in `service.config`. Missing settings take their default values.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ServiceConfiguration {
    #[serde(skip_serializing_if = "Option::is_none")]
    pub maximum_node_certificate_validity_days: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub maximum_service_certificate_validity_days: Option<u64>,
    /// Number of recent proposals remembered for replay protection.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recent_cose_proposals_window_size: Option<u64>,
    /// Unused by cgs, but preserved for compatibility with CCF.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reconfiguration_type: Option<String>,
    /// Number of recovery shares needed for a recovery.
    #[serde(default)]
    pub recovery_threshold: u64,
}

/// Reads the service's record from `service.info`.
///
/// # Errors
/// Returns [`GovernanceError::Stored`](crate::GovernanceError::Stored) if the record is missing or invalid.
pub fn record(tx: &mut Tx) -> Result<ServiceInfo> {
    SERVICE.required(tx)
}

/// Returns the seqno of the transaction that last wrote the service record, which a new record stores as
/// `previous_service_identity_version`, as in CCF.
pub(crate) fn record_seqno(tx: &mut Tx) -> Option<u64> {
    SERVICE.written(tx, &UNIT_KEY).map(|written| written.seqno)
}

pub fn status(tx: &mut Tx) -> Result<ServiceStatus> {
    record(tx).map(|record| record.status)
}

pub fn configuration(tx: &mut Tx) -> Result<ServiceConfiguration> {
    Ok(Table::new(tables::SERVICE_CONFIG).single(tx)?.unwrap_or_default())
}

pub(crate) fn recovery_threshold(tx: &mut Tx) -> Result<u64> {
    configuration(tx).map(|configuration| configuration.recovery_threshold)
}

/// Table that contains a record for as long as the recovery threshold tracks the number of share holders, that is,
/// until the founding members or a vote set the threshold explicitly. The bundled constitution removes the record when
/// a vote sets the threshold.
pub const THRESHOLD_FOLLOWS: &str = "public:ccf.gov.recovery_threshold_follows";

/// Raises the recovery threshold to a majority of `holders`, if the threshold tracks the number of share holders.
pub(crate) fn raise_threshold(tx: &mut Tx, holders: usize) -> Result {
    if !tx.has(THRESHOLD_FOLLOWS, &UNIT_KEY) {
        return Ok(());
    }
    raise_threshold_to(tx, holders / 2 + 1)
}

/// Raises the recovery threshold to at least `shares`. Other fields of the configuration are preserved.
pub(crate) fn raise_threshold_to(tx: &mut Tx, shares: usize) -> Result {
    let shares = shares as u64;
    if shares <= recovery_threshold(tx)? {
        return Ok(());
    }
    let table = Table::<Map<String, Value>>::plain(tables::SERVICE_CONFIG);
    let mut record = table.single(tx)?.unwrap_or_default();
    record.insert("recovery_threshold".into(), shares.into());
    table.put_single(tx, &record);
    Ok(())
}

/// Returns whether a service option is enabled after the writes of `tx`.
pub(crate) fn has_option(tx: &mut Tx, name: &str) -> Result<bool> {
    let option = tx.get(protocol::tables::SERVICE_OPTIONS, name);
    option.map_or(Ok(false), |option| is_enabled(&option))
}

/// Returns whether the record of a service option enables the option.
pub(crate) fn is_enabled(option: &bytes::Bytes) -> Result<bool> {
    #[derive(Deserialize)]
    struct OptionRecord {
        status: String,
    }
    let option: OptionRecord = Table::new(protocol::tables::SERVICE_OPTIONS).parse(option)?;
    Ok(option.status == "enabled")
}

/// Reads the constitution's source code.
///
/// # Errors
/// Returns [`GovernanceError::Stored`](crate::GovernanceError::Stored) if the record is missing or invalid.
pub fn constitution_text(tx: &mut Tx) -> Result<String> {
    Table::new(tables::CONSTITUTION).required(tx)
}

/// Checks that a rewritten service record still has a certificate for the service key. Otherwise, the service could not
/// restart.
pub(crate) fn check(tx: &mut Tx) -> Result {
    let before = record(&mut Tx::new(tx.base().clone()))?;
    let key =
        |record: &ServiceInfo| Certificate::from_pem(&record.cert).and_then(|certificate| certificate.public_key());
    let why = match (key(&before), key(&record(tx)?)) {
        (Ok(before), Ok(after)) if before == after => return Ok(()),
        (_, Ok(_)) => "the certificate is for another key than that of the service".to_owned(),
        (_, Err(why)) => why.to_string(),
    };
    Err(SERVICE.invalid(why))
}

/// Handles `GET /gov/service/info`. `view_of` returns the view of the transaction with a given seqno.
pub fn info(tx: &mut Tx, view_of: &dyn Fn(u64) -> Option<u64>) -> Result<Output<api::ServiceInfo>, ApiError> {
    let info = record(tx)?;
    let previous = info.previous_service_identity_version;
    let previous = previous.map(|seqno| TxId::new(view_of(seqno).unwrap_or_default(), seqno));
    Ok(json_response(&api::ServiceInfo {
        certificate: info.cert,
        configuration: with_defaults(&configuration(tx)?),
        creation_transaction_id: info.current_service_create_txid,
        previous_service_creation_transaction_id: previous.map(|id| id.to_string()),
        recovery_count: info.recovery_count,
        service_data: info.service_data,
        status: info.status,
    }))
}

fn with_defaults(configuration: &ServiceConfiguration) -> ServiceLimits {
    let validity = |days: Option<u64>| days.or(Some(DEFAULT_MAXIMUM_VALIDITY_DAYS));
    let recent = configuration.recent_cose_proposals_window_size;
    ServiceLimits {
        maximum_node_certificate_validity_days: validity(configuration.maximum_node_certificate_validity_days),
        maximum_service_certificate_validity_days: validity(configuration.maximum_service_certificate_validity_days),
        recent_cose_proposals_window_size: recent.or(Some(DEFAULT_RECENT_PROPOSALS)),
        recovery_threshold: configuration.recovery_threshold,
    }
}

/// Handles `GET /gov/service/constitution`.
///
/// # Errors
/// Returns 404 `ResourceNotFound` if there is no constitution.
pub fn constitution(tx: &mut Tx) -> Result<Output, ApiError> {
    let text =
        constitution_text(tx).map_err(|_| ApiError::not_found(codes::RESOURCE_NOT_FOUND, "Constitution not found"))?;
    Ok(Output::new(200, Body::JavaScript(text)))
}

/// Handles `GET /gov/service/javascript-app`. The response is always empty, because applications cannot be installed by
/// vote (D2).
///
/// # Errors
/// Returns 400 `InvalidQueryParameterValue` if the `case` parameter has any value other than `original`.
pub fn javascript_app(query: &Query) -> Result<Output<Map<String, Value>>, ApiError> {
    if query.get("case").is_some_and(|case| case != "original") {
        let message = "Accepted values for the 'case' query parameter are: original";
        return Err(invalid_query_value(message));
    }
    Ok(json_response(&Map::from_iter([("endpoints".to_owned(), json!({}))])))
}

/// Handles `GET /gov/service/javascript-modules`. The list is always empty (D2).
#[must_use]
pub fn javascript_modules() -> Output<Map<String, Value>> {
    json_response(&Map::from_iter([("value".to_owned(), json!([]))]))
}

/// Handles `GET /gov/service/javascript-modules/{moduleName}`. `name` must already be percent-decoded.
///
/// # Errors
/// Always returns 404 `ResourceNotFound` (D2).
pub fn javascript_module(name: &str) -> Result<Output, ApiError> {
    Err(ApiError::not_found(codes::RESOURCE_NOT_FOUND, format!("Module {name} does not exist.")))
}

/// A transaction.
#[derive(Debug, Serialize, JsonSchema)]
#[serde(rename_all = "camelCase")]
pub struct GovernedTransaction {
    status: TransactionStatus,
    #[schemars(extend("pattern" = "^[0-9]+\\.[0-9]+$"))]
    transaction_id: String,
}

/// Handles `GET /gov/service/transactions/{transactionId}`. `status` looks up a transaction's status.
///
/// # Errors
/// Returns 400 `InvalidQueryParameterValue` for an invalid transaction ID.
pub fn transaction(
    text: &str,
    status: &dyn Fn(TxId) -> TransactionStatus,
) -> Result<Output<GovernedTransaction>, ApiError> {
    let Ok(id) = text.parse::<TxId>() else {
        let message = format!(
            "The value '{text}' passed as parameter 'transactionId' could not be converted to a valid Transaction ID."
        );
        return Err(invalid_query_value(message));
    };
    Ok(json_response(&GovernedTransaction { status: status(id), transaction_id: id.to_string() }))
}

/// Handles `GET /gov/service/transactions/commit`.
#[must_use]
pub fn transaction_commit(committed: TxId) -> Output<GovernedTransaction> {
    json_response(&GovernedTransaction { status: TransactionStatus::Committed, transaction_id: committed.to_string() })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::{Consortium, body};

    #[test]
    fn service_info_matches_azure_cgs() {
        let consortium = Consortium::accepted(3);
        let info = body(&info(&mut consortium.tx(), &|_| None).unwrap());
        let names: Vec<&str> = info.as_object().unwrap().keys().map(String::as_str).collect();
        assert_eq!(
            names,
            ["certificate", "configuration", "creationTransactionId", "recoveryCount", "serviceData", "status"]
        );
        assert_eq!(info["configuration"]["recentCoseProposalsWindowSize"], 100);
        assert_eq!(info["configuration"]["maximumNodeCertificateValidityDays"], 365);
        assert_eq!(info["configuration"]["recoveryThreshold"], 1);
        assert_eq!((&info["status"], &info["serviceData"]), (&json!("Opening"), &Value::Null));
        assert_eq!(info["creationTransactionId"], "2.1");
    }

    #[test]
    fn constitution_is_returned_verbatim() {
        let consortium = Consortium::accepted(1);
        let read = constitution(&mut consortium.tx()).unwrap();
        assert_eq!(read.body, Body::JavaScript(crate::testing::CONSTITUTION.into()));
        let error = constitution(&mut Tx::new(kv::State::default())).unwrap_err();
        assert_eq!((error.status, error.code), (404, "ResourceNotFound"));
    }

    #[test]
    fn d02_javascript_app_endpoints_are_empty() {
        assert_eq!(body(&javascript_app(&Query::parse("case=original")).unwrap()), json!({"endpoints": {}}));
        assert_eq!(javascript_app(&Query::parse("case=x")).unwrap_err().code, "InvalidQueryParameterValue");
        assert_eq!(body(&javascript_modules()), json!({"value": []}));
        assert_eq!(javascript_module("nope.js").unwrap_err().message, "Module nope.js does not exist.");
    }

    #[test]
    fn transaction_status_is_reported() {
        let known =
            |id: TxId| if id == TxId::new(2, 5) { TransactionStatus::Committed } else { TransactionStatus::Unknown };
        assert_eq!(body(&transaction("2.5", &known).unwrap()), json!({"status": "Committed", "transactionId": "2.5"}));
        assert_eq!(body(&transaction("2.999999", &known).unwrap())["status"], "Unknown");
        let error = transaction("abc", &known).unwrap_err();
        assert_eq!(
            error.message,
            "The value 'abc' passed as parameter 'transactionId' could not be converted to a valid Transaction ID."
        );
        assert_eq!(body(&transaction_commit(TxId::new(2, 7)))["transactionId"], "2.7");
    }

    #[test]
    fn d78_unreadable_option_does_not_count_as_disabled() {
        for record in ["{", "1", "{}"] {
            let mut writes = kv::WriteSet::default();
            writes.put(crate::OPTIONS_OF_SERVICE, crate::MEMBERS_ONLY, record);
            let mut state = kv::State::default();
            state.apply(kv::TxId::new(2, 1), &writes);
            assert!(crate::is_for_members_only(&state), "{record}");
            assert!(has_option(&mut Tx::new(state), crate::MEMBERS_ONLY).is_err(), "{record}");
        }
    }
}
