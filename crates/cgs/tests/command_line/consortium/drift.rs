//! Makes random decisions outside `consortium.yaml`, and compares `cgs plan --check` with the files that `cgs export`
//! writes. `SEEDS` and `FROM` select the seeds.

use std::{collections::BTreeMap, ffi::OsString, fs, path::Path};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use client::{Action, Ballot, ProposalState, Result, Service, Switch};
use crypto::{
    Certificate, Curve, SigningKey,
    issue::{Validity, self_signed},
};
use serde_json::{Value, json};

use self::Decision::{
    AddContract, AddDocument, AddIssuer, AddMember, AddOperator, AddPolicyValue, AddRefreshedIssuer, AddSealedContract,
    AddUser, ChangeRole, DraftContract, DraftDocument, ExtendContract, RemoveIssuer, RemoveMember, RenameMember,
    ReplacePolicy, ScheduleOrCancelPolicy, SetAudiences, SetBundle, SetDeployment, SetKeys, SetThreshold, ToggleOption,
};
use crate::support::{TestUser, free_port, open_service};

const HOST_DATA: &str = "x-ms-sevsnpvm-hostdata";

#[derive(Debug, Clone, Copy)]
enum Decision {
    AddMember,
    AddOperator,
    RenameMember,
    ChangeRole,
    RemoveMember,
    AddUser,
    AddContract,
    AddSealedContract,
    DraftContract,
    ExtendContract,
    AddPolicyValue,
    ReplacePolicy,
    ScheduleOrCancelPolicy,
    ToggleOption,
    SetDeployment,
    AddDocument,
    DraftDocument,
    AddIssuer,
    AddRefreshedIssuer,
    SetKeys,
    SetAudiences,
    SetBundle,
    RemoveIssuer,
    SetThreshold,
}

/// The decisions that each seed makes, in random order. Those that can undo themselves appear more than once.
const DECISIONS: [Decision; 28] = [
    AddMember,
    AddOperator,
    RenameMember,
    ChangeRole,
    RemoveMember,
    AddUser,
    AddContract,
    AddSealedContract,
    DraftContract,
    ExtendContract,
    AddPolicyValue,
    ReplacePolicy,
    ScheduleOrCancelPolicy,
    ScheduleOrCancelPolicy,
    ScheduleOrCancelPolicy,
    ToggleOption,
    ToggleOption,
    SetDeployment,
    AddDocument,
    DraftDocument,
    AddIssuer,
    AddRefreshedIssuer,
    SetKeys,
    SetKeys,
    SetAudiences,
    SetBundle,
    RemoveIssuer,
    SetThreshold,
];

/// A consortium in which the founder decides alone, because the other members never become active.
struct Consortium {
    seed: u64,
    /// Increases with every random number, and makes new names unique.
    counter: u64,
    /// The IDs and names of the members other than the founder.
    members: Vec<(String, String)>,
    contracts: Vec<String>,
    /// The issuers whose keys the members vote on.
    issuers: Vec<String>,
    issuer_keys: [Certificate; 2],
}

#[test]
#[ignore = "slow"]
fn check_fails_exactly_when_export_would_differ() {
    let number = |name: &str, usual: u64| std::env::var(name).map_or(usual, |text| text.parse().unwrap());
    let first = number("FROM", 0);
    (first..first + number("SEEDS", 1)).for_each(run_seed);
}

fn run_seed(seed: u64) {
    let (_scratch, _node, founder) = open_service();
    let mut consortium = Consortium::found(seed, &founder);
    let mut remaining = DECISIONS.to_vec();
    let mut recorded = export(&founder, "recorded");
    let mut is_recorded = true;
    let mut history = Vec::new();
    while !remaining.is_empty() {
        let decision = remaining.swap_remove(consortium.below(remaining.len()));
        let subject = founder.online("me", async |service| consortium.decide(decision, service).await);
        history.push(decision);
        let differs = export(&founder, "current") != recorded;
        let checked = founder.run_line("plan recorded --check --output json");
        let case = format!("seed {seed}, after {history:?}: {checked:#?}");
        // An outdated entry can also be blocked, which has exit code 5.
        let expected: &[i32] = if differs { &[5, 13] } else { &[0] };
        assert!(expected.contains(&checked.code), "{case}");
        let plan: Value = serde_json::from_str(&checked.out).unwrap();
        let drift = plan["drift"].as_array().unwrap();
        assert_eq!(!drift.is_empty(), differs, "{case}");
        if is_recorded {
            let names_subject = |drift: &Value| drift["name"].as_str().unwrap().starts_with(&subject);
            assert!(drift.iter().all(names_subject), "{subject}, {case}");
        }
        // Sometimes leave the file outdated, so that the next decision adds to the drift or undoes it.
        is_recorded = !differs || consortium.below(4) > 0;
        if differs && is_recorded {
            let [old, new] = ["recorded", "current"].map(|name| founder.directory.join(name));
            fs::remove_dir_all(&old).unwrap();
            fs::rename(new, &old).unwrap();
            recorded = read_files(&old);
        }
    }
}

/// Exports the consortium to an empty directory, and returns the files.
fn export(founder: &TestUser, name: &str) -> BTreeMap<OsString, Vec<u8>> {
    let directory = founder.directory.join(name);
    if directory.exists() {
        fs::remove_dir_all(&directory).unwrap();
    }
    founder.run_line(&format!("export {name}")).expect_exit(0);
    read_files(&directory)
}

fn read_files(directory: &Path) -> BTreeMap<OsString, Vec<u8>> {
    let files = fs::read_dir(directory).unwrap().map(|file| file.unwrap());
    files.map(|file| (file.file_name(), fs::read(file.path()).unwrap())).collect()
}

fn certificate(name: &str) -> Certificate {
    let validity = Validity { from: client::now() - 60, days: 30 };
    self_signed(&SigningKey::generate(Curve::P256).unwrap(), name, &[], validity).unwrap()
}

async fn accept(service: &Service, name: &str, arguments: Value) -> Result<()> {
    let mut proposal = service.propose(&[Action::new(name, arguments)]).await?;
    if proposal.is_open() {
        proposal = service.vote(&proposal.id, &Ballot::Accept).await?;
    }
    assert_eq!(proposal.state, ProposalState::Accepted, "{name}: {proposal:?}");
    Ok(())
}

impl Consortium {
    /// Makes the decisions that give every other decision something to change.
    fn found(seed: u64, founder: &TestUser) -> Self {
        let mut consortium = Self {
            seed,
            counter: 0,
            members: Vec::new(),
            contracts: Vec::new(),
            issuers: Vec::new(),
            issuer_keys: ["one", "two"].map(certificate),
        };
        founder.online("me", async |service| {
            for decision in [AddMember, AddMember, AddContract, AddIssuer, AddIssuer, SetBundle] {
                consortium.decide(decision, service).await?;
            }
            Ok(())
        });
        consortium
    }

    fn below(&mut self, limit: usize) -> usize {
        self.counter += 1;
        let digest = crypto::sha256(format!("{} {}", self.seed, self.counter).as_bytes());
        usize::from(u16::from_le_bytes([digest[0], digest[1]])) % limit
    }

    fn new_name(&mut self, prefix: &str) -> String {
        self.counter += 1;
        format!("{prefix}-{}", self.counter)
    }

    /// Makes a decision, and returns the start of the name under which it can be reported as drift.
    async fn decide(&mut self, decision: Decision, service: &Service) -> Result<String> {
        match decision {
            AddMember | AddOperator | RenameMember | ChangeRole | RemoveMember | AddUser => {
                self.change_members(decision, service).await
            }
            AddContract | AddSealedContract | DraftContract => self.add_contract(decision, service).await,
            AddIssuer | AddRefreshedIssuer | SetKeys | SetAudiences | SetBundle | RemoveIssuer => {
                self.change_issuers(decision, service).await
            }
            SetThreshold => {
                accept(service, "set_recovery_threshold", json!({ "recovery_threshold": 1 })).await?;
                Ok("recovery-threshold".into())
            }
            _ => self.change_contract(decision, service).await,
        }
    }

    async fn change_members(&mut self, decision: Decision, service: &Service) -> Result<String> {
        let mut name = self.new_name("member");
        let new = certificate(&name);
        let at = self.below(self.members.len().max(1));
        let (action, arguments) = match decision {
            AddUser => ("set_user", json!({ "cert": new.to_pem() })),
            RemoveMember => {
                let (id, removed) = self.members.remove(at);
                name = removed;
                ("remove_member", json!({ "member_id": id }))
            }
            RenameMember | ChangeRole => {
                let is_renamed = matches!(decision, RenameMember);
                let (id, known) = &mut self.members[at];
                if is_renamed {
                    known.clone_from(&name);
                }
                let data = json!({ "identifier": known, "isOperator": !is_renamed });
                ("set_member_data", json!({ "member_id": id, "member_data": data }))
            }
            _ => {
                self.members.push((new.member_id(), name.clone()));
                let data = json!({ "identifier": name, "isOperator": matches!(decision, AddOperator) });
                ("set_member", json!({ "cert": new.to_pem(), "member_data": data }))
            }
        };
        accept(service, action, arguments).await.map(|()| name)
    }

    async fn add_contract(&mut self, decision: Decision, service: &Service) -> Result<String> {
        let id = self.new_name("contract");
        let text = json!(format!("# {id}\n"));
        let founder = service.connection().identity()?.id();
        let mut terms = json!({ "parties": [founder], "validUntil": "2099-01-01T00:00:00Z" });
        if matches!(decision, AddSealedContract) {
            terms["sealed"] = true.into();
            service.put_sealed_contract(&id, &text, &terms, None).await?;
        } else {
            service.put_contract_with_terms(&id, &text, Some(&terms), None).await?;
        }
        if !matches!(decision, DraftContract) {
            let contract = service.contract_json(&id).await?;
            accept(service, "set_contract", json!({ "contractId": id, "contract": contract })).await?;
        }
        if matches!(decision, AddContract) {
            self.contracts.push(id.clone());
        }
        Ok(id)
    }

    async fn change_contract(&mut self, decision: Decision, service: &Service) -> Result<String> {
        let at = self.below(self.contracts.len());
        let id = self.contracts[at].clone();
        let claims = json!({ HOST_DATA: [format!("{:064x}", self.counter)] });
        let policy = |change: &str| ("set_clean_room_policy".to_owned(), json!({ "type": change, "claims": claims }));
        let (action, mut arguments) = match decision {
            ExtendContract => ("extend_contract".into(), json!({ "validUntil": "2099-06-30T00:00:00Z" })),
            AddPolicyValue => policy("add"),
            ReplacePolicy => policy("replace"),
            ScheduleOrCancelPolicy if service.policy_status(&id).await?.next.is_some() => {
                ("keep_clean_room_policy".into(), json!({}))
            }
            ScheduleOrCancelPolicy => {
                let (action, mut arguments) = policy("replace");
                arguments["from"] = "2098-01-01T00:00:00Z".into();
                (action, arguments)
            }
            ToggleOption => {
                let option = ["logging", "telemetry"][self.below(2)];
                let is_enabled = service.contract_option(&id, option).await?.status == Switch::Enabled;
                let verb = if is_enabled { "disable" } else { "enable" };
                (format!("set_contract_runtime_options_{verb}_{option}"), json!({}))
            }
            SetDeployment => ("set_deployment_info".into(), json!({ "info": { "data": 1 } })),
            _ => return self.add_document(decision, &id, service).await,
        };
        arguments["contractId"] = id.as_str().into();
        accept(service, &action, arguments).await.map(|()| id)
    }

    async fn add_document(&mut self, decision: Decision, contract: &str, service: &Service) -> Result<String> {
        let id = self.new_name("document");
        let data = json!({ "title": id });
        service.put_member_document(contract, &id, &data, None).await?;
        if matches!(decision, AddDocument) {
            let arguments = json!({ "documentId": id, "document": { "contractId": contract, "data": data } });
            accept(service, "set_member_document", arguments).await?;
        }
        Ok(id)
    }

    async fn change_issuers(&mut self, decision: Decision, service: &Service) -> Result<String> {
        let at = self.below(self.issuers.len().max(1));
        let url = match decision {
            SetBundle => {
                let bundle = json!({ "name": "roots", "cert_bundle": certificate("root").to_pem() });
                return accept(service, "set_ca_cert_bundle", bundle).await.map(|()| "https://".into());
            }
            // Nothing listens on this port, so the issuer never has keys.
            AddRefreshedIssuer => format!("https://127.0.0.1:{}", free_port()),
            AddIssuer => {
                let url = format!("https://{}.example", self.new_name("issuer"));
                self.issuers.push(url.clone());
                url
            }
            RemoveIssuer => self.issuers.remove(at),
            _ => self.issuers[at].clone(),
        };
        let (which, is_constrained) = (self.below(2), self.below(2) == 1);
        let mut key = json!({ "kty": "EC", "kid": "k", "x5c": [STANDARD.encode(self.issuer_keys[which].der())] });
        if is_constrained {
            key["issuer"] = url.as_str().into();
        }
        let (action, mut arguments) = match decision {
            AddIssuer => ("set_jwt_issuer", json!({ "jwks": { "keys": [key] } })),
            AddRefreshedIssuer => ("set_jwt_issuer", json!({ "auto_refresh": true, "ca_cert_bundle_name": "roots" })),
            SetKeys => ("set_jwt_public_signing_keys", json!({ "jwks": { "keys": [key] } })),
            SetAudiences => ("set_jwt_issuer_audiences", json!({ "audiences": ["api://cgs"] })),
            _ => ("remove_jwt_issuer", json!({})),
        };
        arguments["issuer"] = url.as_str().into();
        if action == "set_jwt_issuer" {
            arguments["any_audience"] = true.into();
        }
        accept(service, action, arguments).await.map(|()| url)
    }
}
