//! An in-memory consortium that uses the built-in constitution.

use sandbox::{
    Budget, Call, CertificateRequest, Context, DEFAULT_CONSTITUTION, Engine, Pool, RuntimeLimits, ScriptError,
    ScriptOutcome, Tables,
};
use serde_json::{Value, json};

use super::{MemoryTables, pool};

pub const SINGLETON_KEY: [u8; 8] = [0; 8];

pub struct Consortium {
    pool: Pool,
    pub tables: MemoryTables,
}

impl Consortium {
    /// Creates an open service with a recovery threshold of 1 and no members.
    pub fn new() -> Self {
        let mut new = Self { pool: pool(), tables: MemoryTables::default() };
        new.put_singleton("service.config", &json!({"recovery_threshold": 1}));
        new
    }

    /// Creates a consortium whose voting members have the given names.
    pub fn with_members(names: &[&str]) -> Self {
        let mut new = Self::new();
        for name in names {
            new.member(name, "Active", json!({}));
        }
        new
    }

    pub fn member(&mut self, id: &str, status: &str, data: Value) {
        self.put("members.info", id, &json!({"member_data": data, "status": status}));
    }

    /// Adds a node on the virtual platform that has requested to join.
    pub fn node(&mut self, id: &str, status: &str, measurement: &str, host_data: &str) {
        let claims = json!({"host_data": host_data, "measurement": measurement, "platform": "virtual"});
        self.put("nodes.claims", id, &claims);
        self.put("nodes.info", id, &json!({"status": status}));
    }

    /// Sets a join policy for the virtual platform.
    pub fn join_policy(&mut self, measurement: &str, host_data: &str) {
        self.put("nodes.virtual.measurements", measurement, &json!("AllowedToJoin"));
        self.tables.put("public:ccf.gov.nodes.virtual.host_data", host_data.as_bytes(), &SINGLETON_KEY);
    }

    pub fn service(&mut self, status: &str, cert: &str) {
        self.put_singleton("service.info", &json!({"status": status, "cert": cert}));
    }

    pub fn enable(&mut self, option: &str) {
        self.put("cgs_runtime_options", option, &json!({"status": "enabled"}));
    }

    /// Records a proposal as the service does before calling `resolve` or `apply`. Any member that the proposal removes
    /// is recorded as having voted for it.
    pub fn record(&mut self, id: &str, actions: &Value, state: &str) {
        self.put("proposals", id, &json!({"actions": actions}));
        let mut votes = json!({"a": true});
        for removed in
            actions.as_array().into_iter().flatten().filter_map(|action| action["args"]["member_id"].as_str())
        {
            votes[removed] = json!(true);
        }
        let info = json!({"ballots": {}, "proposer_id": "p", "state": state, "final_votes": votes});
        self.put("proposals_info", id, &info);
        if state == "Open" {
            self.index(id);
        }
    }

    /// Adds a proposal to the service's index of open proposals.
    pub fn index(&mut self, id: &str) {
        self.tables.put("public:ccf.internal.cgs_open_proposals", id.as_bytes(), &SINGLETON_KEY);
    }

    pub fn put(&mut self, table: &str, id: &str, record: &Value) {
        self.tables.put(&format!("public:ccf.gov.{table}"), id.as_bytes(), record.to_string().as_bytes());
    }

    pub fn put_singleton(&mut self, table: &str, record: &Value) {
        self.tables.put(&format!("public:ccf.gov.{table}"), &SINGLETON_KEY, record.to_string().as_bytes());
    }

    pub fn raw(&self, table: &str, id: &[u8]) -> Option<String> {
        let bytes = self.tables.0.get(&format!("public:ccf.gov.{table}"))?.get(id)?;
        Some(String::from_utf8(bytes.clone()).unwrap())
    }

    pub fn get(&self, table: &str, id: &str) -> Value {
        self.raw(table, id.as_bytes()).map_or(Value::Null, |text| serde_json::from_str(&text).unwrap())
    }

    pub fn get_singleton(&self, table: &str) -> Value {
        self.raw(table, &SINGLETON_KEY).map_or(Value::Null, |text| serde_json::from_str(&text).unwrap())
    }

    /// Runs `validate` on a serialised proposal. Returns the error description, or `None` if the proposal is valid.
    pub fn validate_text(&mut self, proposal: &str) -> Option<String> {
        let answer = self.run("validate", vec![json!(proposal)], Context::ReadOnly).unwrap().value;
        let description = answer["description"].as_str().unwrap().to_owned();
        (answer["valid"] != json!(true)).then_some(description)
    }

    pub fn validate(&mut self, actions: &Value) -> Option<String> {
        self.validate_text(&json!({"actions": actions}).to_string())
    }

    /// Validates a single action and returns its error message, without the prefix and stack trace.
    pub fn validation_error(&mut self, name: &str, args: Value) -> Option<String> {
        let description = self.validate(&json!([{"name": name, "args": args}]))?;
        let text = description.strip_prefix(&format!("{name} at position 0 failed validation: ")).expect(&description);
        Some(text.split('\n').next().unwrap().to_owned())
    }

    /// Records proposal `P` as open and resolves it. `votes` has the form `"a+ b-"`, meaning that `a` votes yes and `b`
    /// votes no.
    pub fn resolve(&mut self, proposer: &str, actions: &Value, votes: &str) -> String {
        self.record("P", actions, "Open");
        let votes: Vec<Value> = votes
            .split_whitespace()
            .map(|vote| json!({"member_id": &vote[..vote.len() - 1], "vote": vote.ends_with('+')}))
            .collect();
        let text = json!({"actions": actions}).to_string();
        let arguments = vec![json!(text), json!(proposer), json!(votes), json!("P")];
        let outcome = self.run("resolve", arguments, Context::ReadOnly).unwrap();
        outcome.value.as_str().unwrap().to_owned()
    }

    /// Records proposal `P` as accepted, applies it and stores its writes.
    pub fn apply(&mut self, actions: &Value) -> Result<ScriptOutcome, ScriptError> {
        self.record("P", actions, "Accepted");
        let text = json!({"actions": actions}).to_string();
        let outcome = self.run("apply", vec![json!(text), json!("P")], Context::Apply)?;
        self.tables.apply(&outcome);
        Ok(outcome)
    }

    fn run(&mut self, function: &str, arguments: Vec<Value>, context: Context) -> Result<ScriptOutcome, ScriptError> {
        let call = Call {
            module_name: "public:ccf.gov.constitution[0]".to_owned(),
            module_text: DEFAULT_CONSTITUTION.into(),
            function: function.to_owned(),
            arguments,
            context,
            created_at_ms: 0,
            seed: [1; 32],
            limits: RuntimeLimits::BASE,
        };
        self.pool.run("test", &call, &mut CertificateEchoTables(&mut self.tables), &mut Budget::default())
    }
}

/// Mock tables that respond to a certificate request by echoing the request.
struct CertificateEchoTables<'a>(&'a mut MemoryTables);

impl Tables for CertificateEchoTables<'_> {
    fn get(&mut self, table: &str, key: &[u8]) -> Option<Vec<u8>> {
        self.0.get(table, key)
    }

    fn entries(&mut self, table: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
        self.0.entries(table)
    }

    fn written(&mut self, table: &str, key: &[u8]) -> Option<u64> {
        self.0.written(table, key)
    }

    fn certificate(&mut self, wanted: &CertificateRequest) -> Result<String, String> {
        Ok(serde_json::to_string(wanted).unwrap())
    }
}

pub fn action(name: &str, args: Value) -> Value {
    json!({"name": name, "args": args})
}

pub fn single_action(name: &str, args: Value) -> Value {
    json!([action(name, args)])
}

pub fn contract(id: &str) -> Value {
    action("set_contract", json!({"contractId": id, "contract": {"data": 1}}))
}

pub fn document(id: &str) -> Value {
    action("set_member_document", json!({"documentId": id, "document": {"data": 1, "contractId": "c"}}))
}

/// Creates a self-signed certificate and returns its PEM encoding and ID.
pub fn certificate() -> (String, String) {
    let key = crypto::SigningKey::generate(crypto::Curve::P384).unwrap();
    let validity = crypto::issue::Validity { from: 1_700_000_000, days: 90 };
    let certificate = crypto::issue::self_signed(&key, "x", &[], validity).unwrap();
    (certificate.to_pem(), certificate.id())
}

/// Returns a consortium with one accepted contract, together with its service certificate.
pub fn consortium() -> (Consortium, String) {
    let mut consortium = Consortium::with_members(&["a"]);
    let (pem, _) = certificate();
    consortium.put("accepted_contracts", "1234", &json!({}));
    consortium.service("Open", &pem);
    (consortium, pem)
}
