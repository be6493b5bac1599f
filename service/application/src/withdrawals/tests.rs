//! Tests for delayed and retried requests that would undo a withdrawal.

use handler::{Caller, Output, Query};

use super::*;
use crate::{
    drafts::USER_DOCUMENT,
    key_broker::put_resource,
    records::ACCEPTED_CONTRACTS,
    runtime_options::{disable_contract, disable_document, enable_contract, enable_document},
    secrets::{delete_secret, put_secret},
    terms::CONTRACT_TERMS,
    testing::{commit, member, refused, run_attested, world},
};

type Switch = fn(&mut Tx, &Caller, &Input) -> Result<Output>;

const STALE: (u16, &str) = (412, "PreconditionFailed");

/// A service with the members `active` and `other`, who have both approved document `d` under contract `c`.
struct Service {
    tx: Tx,
    contract: &'static str,
    option: &'static str,
}

impl Service {
    fn new() -> Self {
        let mut tx = world();
        tx.put("public:ccf.gov.members.info", "other", r#"{"status":"Active"}"#);
        tx.put(ACCEPTED_CONTRACTS, "c", "{}");
        let approvers = ["active", "other"].map(|id| json!({"approverId": id, "approverIdType": "member"}));
        let document = json!({"contractId": "c", "approvers": approvers});
        tx.put(USER_DOCUMENT.accepted.name, "d", document.to_string());
        Self { tx: commit(tx), contract: "c", option: "execution" }
    }

    /// Returns a query string with a precondition at the current transaction.
    fn current_precondition(&self) -> String {
        format!("{PARAMETER}={}", self.tx.base().tx_id())
    }

    /// Replaces the contract `c` with `next`.
    fn renew(&mut self) {
        self.tx.put(ACCEPTED_CONTRACTS, "next", "{}");
        self.tx.put(CONTRACT_TERMS, "next", r#"{"terms":{"replaces":"c"}}"#);
        self.tx = commit(self.tx.clone());
        self.contract = "next";
    }

    fn run<T>(&mut self, query: &str, body: &str, handler: impl FnOnce(&mut Tx, &Input) -> Result<T>) -> Result {
        let params = [
            ("contractId", self.contract),
            ("documentId", "d"),
            ("option", self.option),
            ("secretName", "key.1"),
            ("type", "key"),
            ("tag", "1"),
        ];
        let input = Input {
            params: params.map(|(name, value)| (name, value.to_owned())).into(),
            query: Query::parse(query),
            body: body.to_owned().into(),
            ..Input::default()
        };
        let mut tx = self.tx.clone();
        handler(&mut tx, &input)?;
        self.tx = commit(tx);
        Ok(())
    }

    fn switch(&mut self, handler: Switch, by: &str, query: &str) -> Result {
        self.run(query, "", |tx, input| handler(tx, &member(by), input))
    }

    fn put(&mut self, query: &str, field: &str, value: &str) -> Result {
        self.run(query, &json!({ field: value }).to_string(), |tx, input| {
            run_attested(tx, |tx, context| put_secret(tx, &member("active"), input.into(), context))
        })
    }

    fn delete(&mut self) {
        self.run("", "", |tx, input| delete_secret(tx, &member("active"), input)).unwrap();
    }
}

const SWITCHES: [(Switch, Switch, &str); 3] = [
    (enable_contract, disable_contract, "execution"),
    (enable_document, disable_document, "execution"),
    (enable_document, disable_document, "telemetry"),
];

#[test]
fn d56_delayed_consent_does_not_undo_a_withdrawal() {
    for (give, withdraw, option) in SWITCHES {
        let mut service = Service { option, ..Service::new() };
        let before_any = service.current_precondition();
        service.switch(withdraw, "active", "").unwrap();
        assert_eq!(refused(service.switch(give, "active", &before_any)), STALE);

        let delayed = service.current_precondition();
        service.switch(give, "active", &delayed).unwrap();
        // The response was lost, and the client repeats the request.
        service.switch(give, "active", &delayed).unwrap();
        service.switch(withdraw, "active", &before_any).unwrap();
        assert_eq!(refused(service.switch(give, "active", &delayed)), STALE);

        // The consent is already withdrawn, and the member withdraws it again to cancel a request that is still in
        // transit.
        let delayed = service.current_precondition();
        service.switch(withdraw, "active", "").unwrap();
        assert_eq!(refused(service.switch(give, "active", &delayed)), STALE);
        // Below format level 9, the precondition is optional.
        service.switch(give, "active", "").unwrap();
    }
}

#[test]
fn d56_changes_by_other_parties_do_not_fail_the_precondition() {
    for (give, withdraw, option) in SWITCHES {
        let mut service = Service { option, ..Service::new() };
        service.switch(withdraw, "active", "").unwrap();
        let read = service.current_precondition();
        service.switch(withdraw, "other", "").unwrap();
        service.switch(give, "active", &read).unwrap();
    }
}

#[test]
fn d56_withdrawal_under_a_replaced_contract_counts() {
    let mut service = Service::new();
    let read = service.current_precondition();
    service.switch(disable_contract, "active", "").unwrap();
    service.renew();
    assert_eq!(refused(service.switch(enable_contract, "active", &read)), STALE);
}

#[test]
fn d56_delayed_put_does_not_restore_a_deleted_secret() {
    for field in ["value", "valueIfAbsent"] {
        let mut service = Service::new();
        let absent = service.current_precondition();
        service.put(&absent, field, "one").unwrap();
        // The response was lost, and the client repeats the request.
        service.put(&absent, field, "one").unwrap();
        service.delete();
        assert_eq!(refused(service.put(&absent, field, "one")), STALE);
        let as_resource = service.run(&absent, "one", |tx, input| {
            run_attested(tx, |tx, context| put_resource(tx, &member("active"), input, context))
        });
        assert_eq!(refused(as_resource), STALE);
        service.put(&service.current_precondition(), field, "one").unwrap();
        service.delete();
        service.put("", field, "one").unwrap();
    }
}

#[test]
fn d56_delayed_put_does_not_restore_a_replaced_value() {
    let mut service = Service::new();
    let delayed = service.current_precondition();
    service.put(&delayed, "value", "all files").unwrap();
    service.put(&service.current_precondition(), "value", "one file").unwrap();
    assert_eq!(refused(service.put(&delayed, "value", "all files")), STALE);
    let stored = service.tx.get("secrets-c", b"active_key.1").unwrap();
    assert_eq!(stored, r#"{"value":"one file"}"#);
}

/// A contract's clean rooms also receive the secrets of the contracts that it replaced, so a delayed request must not
/// be able to store a deleted secret again under a replaced contract.
#[test]
fn d56_deleted_secret_does_not_return_through_a_replaced_contract() {
    let mut service = Service::new();
    let delayed = service.current_precondition();
    service.renew();
    service.put(&service.current_precondition(), "value", "one").unwrap();
    service.delete();
    service.contract = "c";
    assert_eq!(refused(service.put(&delayed, "value", "one")), STALE);
}

#[test]
fn d56_malformed_precondition_is_refused() {
    for query in ["if_unchanged_since=", "if_unchanged_since=17"] {
        let why = Service::new().switch(enable_contract, "active", query).unwrap_err();
        assert_eq!((why.status, why.code), (400, "InvalidInput"));
        assert!(why.message.contains("such as 2.17"), "{why}");
    }
}

#[test]
fn d217_request_without_a_precondition_does_not_undo_a_withdrawal() {
    for (mode, expected) in [("witnessed", Err(STALE)), ("recovery", Err(STALE)), ("auto", Ok(()))] {
        let outcome = |result: Result| result.map_err(|why| (why.status, why.code));
        let at_level_9 = |option| {
            let mut service = Service { option, ..Service::new() };
            service.tx.put(protocol::tables::FORMAT, UNIT_KEY.to_vec(), "9");
            service.tx.put(RESUME_MODE, UNIT_KEY.to_vec(), json!(mode).to_string());
            service
        };
        for (give, withdraw, option) in SWITCHES {
            let mut service = at_level_9(option);
            service.switch(withdraw, "other", "").unwrap();
            service.switch(give, "active", "").unwrap();
            service.switch(withdraw, "active", "").unwrap();
            assert_eq!(outcome(service.switch(give, "active", "")), expected);
            service.switch(give, "active", &service.current_precondition()).unwrap();
        }
        let mut service = at_level_9("execution");
        service.put("", "value", "one").unwrap();
        service.put("", "value", "two").unwrap();
        service.delete();
        for field in ["value", "valueIfAbsent"] {
            assert_eq!(outcome(service.put("", field, "one")), expected);
        }
        service.put(&service.current_precondition(), "value", "one").unwrap();
    }
}
