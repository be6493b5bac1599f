//! The steps of the demo, in the order in which they run.

use std::time::Duration;

use client::{
    Action, ClientError, Contract, ContractState, Invitation, Proposal, ProposalState, Service, SpareKey, Switch, TxId,
    assessment::{Assessment, Expectations, Level, Verdict, assess},
    custody::{Acknowledge, Risk},
    protection::TrustedPrograms,
};
use crypto::{Curve, SigningKey};
use protocol::{JsonFields as _, terms::key};
use serde_json::{Value, json};
use tasks::{
    error::{Result, TaskError},
    files,
    members::{directory::file_name, key_files, new_keys::MemberFiles},
    short,
    voting::decisions::ProposalBallot,
};

use super::{
    Timeline,
    clean_room::{self, CleanRoom, ProtectedInput},
    cluster,
    contract::{self, CONTRACT, in_years, with_privacy, with_sealed_weights},
    environment::{Environment, expect},
    parties::{ADA, BIRCH, HELIO, Organisation, Party},
    state::Scenario,
};
use crate::local_service::{Founder, run_cgs, vote_for, wait_until_open};

/// Runs every step of the demo. If the service is to keep running, also leaves proposals for the other parties to vote
/// on. With several nodes, one node is killed along the way.
pub async fn play(environment: &mut Environment, timeline: Timeline<'_>, has_several_nodes: bool) -> Result {
    introduce(timeline)?;
    timeline.heading("1. Set up the service")?;
    let mut scenario = Scenario::begin(environment, timeline).await?;
    scenario.open().await?;
    if has_several_nodes {
        cluster::grow(&mut scenario).await?;
    }
    timeline.heading("2. Agree on a contract")?;
    scenario.write_contract().await?;
    let accepted = scenario.agree(has_several_nodes).await?;
    scenario.deploy().await?;
    timeline.heading("3. Train the model in a clean room")?;
    let inputs = clean_room::protect_inputs(&scenario).await?;
    clean_room::run(&scenario, &inputs).await?;
    clean_room::report(&scenario).await?;
    timeline.heading("4. Withdraw consent")?;
    scenario.withdraw(&inputs).await?;
    timeline.heading("5. Verify the ledger")?;
    scenario.verify_offline(&accepted).await?;
    if scenario.environment.stays {
        timeline.heading("6. Your turn")?;
        scenario.leave_open_proposals().await?;
        timeline
            .summarise("Helio proposes a new workload version and a contract extension. Ada and Birch need to vote.")
            .await?;
    }
    for party in scenario.parties() {
        party.keep_pin().await?;
    }
    Ok(())
}

fn introduce(timeline: Timeline<'_>) -> Result {
    timeline
        .print_text("Three organisations want to train a sepsis early-warning model, but do not trust each other:\n")?;
    for party in [HELIO, ADA, BIRCH] {
        timeline.print_text(format!("  {:17}  {}", party.name, party.role))?;
    }
    timeline.print_text(
        "\nWARNING: This demo runs without a trusted execution environment (TEE) and uses test evidence, so\nthe \
         host can read and change everything. See \"Security model\" in the manual.",
    )
}

impl<'a> Scenario<'a> {
    /// Creates the service and has the other parties join it.
    async fn begin(environment: &'a mut Environment, timeline: Timeline<'a>) -> Result<Self> {
        let keys = environment.directory().join("keys");
        let of_helio = HELIO.generate_keys(&keys)?;
        let of_ada = ADA.generate_keys(&keys)?;
        let of_birch = BIRCH.generate_keys(&keys)?;
        let founder = Founder { name: HELIO.name, files: &of_helio };
        let certificate = environment.start_node(founder).await?;
        let url = environment.node()?.url();
        timeline.print_step("node", format!("is listening on {url}; the service is Opening")).await?;
        let profiles = &environment.profiles;
        let helio = HELIO.log_in(&of_helio, (&url, &certificate), profiles, timeline).await?;
        accept_state(&helio, &of_helio, &assess_service(&helio, None).await?).await?;
        helio.print_step("verifies and acknowledges the new service, becoming its first active member").await?;
        let members = [ADA.set_member_action(&of_ada)?, BIRCH.set_member_action(&of_birch)?];
        let proposal = helio.propose(&members).await?;
        let proposal = ProposalBallot::for_own_actions(&proposal.id, &members, None).sign(&helio).await?.proposal;
        expect(proposal.state, ProposalState::Accepted, "the proposal to add two members")?;
        let [ada, birch] = [ADA.name, BIRCH.name];
        helio.print_step(format!("adds {ada} and {birch} as members and sends them invitations")).await?;
        timeline.summarise(format!("Helio starts a service at {url} and invites Ada and Birch.")).await?;
        let ada = join(&ADA, &of_ada, &helio, environment, timeline).await?;
        let birch = join(&BIRCH, &of_birch, &helio, environment, timeline).await?;
        Ok(Self { environment, timeline, helio, ada, birch })
    }

    pub(super) fn parties(&self) -> [&Party<'a>; 3] {
        [&self.helio, &self.ada, &self.birch]
    }

    /// Casts every party's vote for a proposal, and fails unless the proposal is accepted.
    pub(super) async fn accept(&self, proposal: Proposal, subject: &str) -> Result {
        let parties = self.parties().map(|party| &**party);
        expect(vote_for(proposal, &parties).await?, ProposalState::Accepted, subject)
    }

    async fn open(&self) -> Result {
        let helio = &self.helio;
        let certificate = helio.connection().service().to_pem();
        let actions = [Action::set_recovery_threshold(2), Action::transition_service_to_open(None, &certificate)];
        self.accept(helio.propose(&actions).await?, "the proposal to open the service").await?;
        wait_until_open(helio, TaskError::Demo).await?;
        helio.print_step("proposes to open the service with a recovery threshold of 2; all vote yes").await?;
        self.timeline.summarise("Ada and Birch inspect the service and join. All three vote to open it.").await
    }

    /// Drafts the contract jointly. One party submits an edit based on an outdated version.
    async fn write_contract(&self) -> Result {
        let Self { helio, ada, birch, .. } = self;
        let terms = self.terms();
        let expiry = terms.valid_until.unwrap_or_default();
        let terms = Value::from(terms.to_json());
        let put = async |party: &Party<'_>, data: &Value, base: Option<&str>| {
            party.put_contract_with_terms(CONTRACT, data, Some(&terms), base).await
        };
        let first = put(helio, &contract::draft()?, None).await?;
        helio
            .print_step(format!(
                "drafts contract {CONTRACT} (version {first}) with terms that the service enforces:\nexpiry       \
                 {}\nresults      must be approved by {} and {}",
                expiry, ada.name, birch.name
            ))
            .await?;
        let seen_by_ada = ada.contract(CONTRACT).await?;
        let seen_by_birch = birch.contract(CONTRACT).await?;
        self.timeline.print_step("Ada, Birch", format!("both read version {first}")).await?;
        let sealed = with_sealed_weights(seen_by_birch.data);
        let second = put(birch, &sealed, Some(&seen_by_birch.version)).await?;
        birch.print_step(format!("amends the draft to keep the base model private (version {second})")).await?;
        match put(ada, &with_privacy(seen_by_ada.data), Some(&seen_by_ada.version)).await {
            Err(ClientError::Refused { status: 412, .. }) => {}
            taken => {
                let version = taken?;
                return Err(TaskError::Demo(format!("a stale update was accepted as version {version}")));
            }
        }
        ada.print_step(format!(
            "also amends version {first} and is refused (412 PreconditionFailed), so the edit by {} is not lost",
            birch.name
        ))
        .await?;
        let newest = ada.contract(CONTRACT).await?;
        let third = put(ada, &with_privacy(newest.data), Some(&newest.version)).await?;
        ada.print_step(format!("reads version {second} and adds privacy and deletion clauses (version {third})"))
            .await?;
        self.timeline.summarise(format!("Helio drafts the contract {CONTRACT}, and Birch and Ada amend it.")).await
    }

    /// Proposes the contract, casts the parties' votes and returns the accepted contract.
    async fn agree(&mut self, has_several_nodes: bool) -> Result<Contract> {
        let contract = self.helio.contract_json(CONTRACT).await?;
        let action = Action::set_contract(CONTRACT, &contract);
        let proposal = self.helio.propose(&[action]).await?;
        self.helio.print_step(format!("proposes the contract (proposal {})", short(&proposal.id))).await?;
        let vote = async |party: &Party<'_>| {
            let read = party.contract(CONTRACT).await?;
            let after = ProposalBallot::for_own_actions(&read.proposal_id, &[], None).sign(party).await?.proposal;
            party.print_step(format!("reads the proposed contract and votes yes: {}", after.state)).await
        };
        vote(&self.helio).await?;
        if has_several_nodes {
            cluster::kill_primary(self).await?;
        }
        vote(&self.ada).await?;
        vote(&self.birch).await?;
        let accepted = self.birch.contract(CONTRACT).await?;
        if accepted.state != ContractState::Accepted {
            return Err(TaskError::Demo(format!("the contract is {}", accepted.state)));
        }
        let states = self.birch.proposal_history(&proposal.id).await?;
        let last = states.last().map(|state| state.proposal_state);
        expect(last, Some(ProposalState::Accepted), "the final state in the proposal history")?;
        let text =
            format!("have accepted the contract in transaction {}, so it can no longer be changed", accepted.version);
        self.timeline.print_step("all", text).await?;
        self.timeline
            .summarise("Contract accepted: all three vote yes, and the text can no longer be changed.")
            .await?;
        Ok(accepted)
    }

    /// Withdraws one party's consent, then checks that a new clean room is refused that party's data key.
    async fn withdraw(&self, [vitals, _]: &[ProtectedInput; 2]) -> Result {
        self.ada.set_consent(CONTRACT, Switch::Disabled).await?;
        self.ada.print_step("withdraws consent, which takes effect immediately and needs no vote").await?;
        self.timeline
            .summarise("Consent withdrawn: Ada opts out. This takes effect immediately and needs no vote.")
            .await?;
        let mut room = CleanRoom::start(self).await?;
        room.expect_consent("disabled").await?;
        let refused = room.try_post(&format!("/secrets/{}", vitals.secret), None).await?;
        let code = refused.text("/error/code");
        expect(code, "ContractDisabled", "the response to the next clean room")?;
        let parties = self.parties();
        let who = parties.iter().find(|party| refused.text("/error/message").contains(&party.id));
        room.record_event("key request refused").await?;
        room.print_step(format!(
            "restarts, requests the key and is refused: {} {code}, withdrawn by {}",
            refused.status,
            who.map_or("an unknown member", |party| party.name)
        ))
        .await?;
        let status = refused.status;
        self.timeline
            .summarise(format!("Request refused: the next clean room does not get Ada's key ({status} {code})."))
            .await?;
        room.stop().await;
        Ok(())
    }

    /// Verifies the contract offline, in subprocesses that are given nothing but files.
    async fn verify_offline(&self, accepted: &Contract) -> Result {
        let transaction = parse_transaction_id(&accepted.version)?;
        let file = self.environment.directory().join("receipt.json");
        files::save_receipt(&file, &client::receipts::fetch(&self.ada, transaction).await?)?;
        self.ada.print_step(format!("fetches and verifies the receipt for transaction {transaction}")).await?;
        let node = self.environment.node()?;
        let service = node.certificate();
        let text = |report: &Value, name: &str| report.text(name).unwrap_or_default().to_owned();

        let report = run_cgs(&["receipt", "verify", "--service-cert"], &[&service, &file])?;
        expect(&text(&report, "transactionId"), &accepted.version, "the receipt's transaction ID")?;
        let said = format!("the contract is in the ledger under signed root {}…", short(&text(&report, "root")));
        self.timeline.print_offline_check("receipt verify", said).await?;
        self.timeline.summarise("A signed receipt proves that the contract was accepted.").await?;

        let ledger = node.directory.join("ledger");
        let report = run_cgs(&["ledger", "verify", "--service-cert"], &[&service, &ledger])?;
        let verified = self::parse_transaction_id(&text(&report, "verified"))?;
        if verified < transaction {
            return Err(TaskError::Demo(format!("the ledger could only be verified up to {verified}")));
        }
        let said = format!(
            "all {} transactions and {} signatures are valid",
            verified.seqno,
            report.number("signatures").unwrap_or_default()
        );
        self.timeline.print_offline_check("ledger verify", said).await?;
        let count = verified.seqno;
        self.timeline
            .summarise(format!(
                "Ledger verified: all {count} transactions pass an offline check against the service certificate."
            ))
            .await
    }

    /// Leaves two proposals open for the other parties to vote on: the next workload version, and a later expiry date.
    async fn leave_open_proposals(&self) -> Result {
        let helio = &self.helio;
        let ask = async |action: &str, arguments: Value, reason: &str, wish: &str| {
            let actions = [Action::new(action, arguments)];
            let proposal = helio.propose(&actions).await?;
            ProposalBallot::for_own_actions(&proposal.id, &actions, Some(reason)).sign(helio).await?;
            helio.keep_pin().await?;
            helio.print_step(format!("proposes {wish}, which the other parties have yet to vote on")).await
        };
        let spec = contract::with_next_version(helio.deployment_spec(CONTRACT).await?.data);
        ask(
            "set_deployment_spec",
            json!({ "contractId": CONTRACT, "spec": { "data": spec } }),
            "1.5 leaves out rows without a lactate value. 1.4 guessed them.",
            "to upgrade to sepsis-trainer 1.5",
        )
        .await?;
        // Wait so that the contract extension, which has no warnings, appears at the top of the inbox. The inbox lists
        // the newest proposal first, and its times have a resolution of one second.
        tokio::time::sleep(Duration::from_millis(1100)).await;
        ask(
            "extend_contract",
            json!({ "contractId": CONTRACT, key::VALID_UNTIL: in_years(2) }),
            "The study is funded for a second year.",
            "to extend the contract by a year",
        )
        .await
    }
}

fn parse_transaction_id(id: &str) -> Result<TxId> {
    let malformed = |why: client::ParseTxIdError| TaskError::Demo(format!("invalid contract version: {why}"));
    id.parse().map_err(malformed)
}

// Assessment of the service before a party becomes an active member.

/// Logs in an invited party, assesses the service against its invitation and activates its membership.
async fn join<'a>(
    party: &Organisation,
    files: &MemberFiles,
    helio: &Service,
    environment: &Environment,
    timeline: Timeline<'a>,
) -> Result<Party<'a>> {
    let file = environment.directory().join(format!("{}-invitation.json", party.login));
    Invitation::of(helio, &files.id).await?.write(&file)?;
    let invitation = Invitation::read(&file)?;
    let service = (invitation.url.as_str(), invitation.service_certificate.as_str());
    let joined = party.log_in(files, service, &environment.profiles, timeline).await?;
    environment.profiles.keep_invitation(party.login, &invitation)?;
    let assessment = assess_service(&joined, Some(&invitation)).await?;
    let judged = if party.login == ADA.login {
        format!("verifies the service before joining:\n{}", findings(&assessment))
    } else {
        "also verifies the service, with the same result".into()
    };
    joined.print_step(judged).await?;
    let digest = accept_state(&joined, files, &assessment).await?;
    joined.print_step(format!("joins by acknowledging the verified state {}…", short(&digest))).await?;
    Ok(joined)
}

/// Verifies the service like `cgs service verify --accept virtual-platform`.
async fn assess_service(service: &Service, invitation: Option<&Invitation>) -> Result<Assessment> {
    let expectations = Expectations { constitution: sandbox::DEFAULT_CONSTITUTION, invitation, build: None };
    let (assessment, _, report) = assess(service, expectations, &TrustedPrograms::default()).await?;
    let verdict = service.record_verification(&assessment, &report, invitation, &[Risk::VirtualPlatform]);
    if verdict.await? != Verdict::Verified {
        return Err(TaskError::Demo(format!("the service does not match the invitation: {:?}", assessment.findings)));
    }
    Ok(assessment)
}

/// Summarises an assessment, one line per topic.
fn findings(assessment: &Assessment) -> String {
    let rules = match assessment.constitution == sandbox::DEFAULT_CONSTITUTION {
        true => "identical to the default constitution",
        false => "differs from the default constitution",
    };
    let is_kept =
        |finding: &&client::assessment::Finding| finding.what.starts_with("invitation") && finding.level == Level::Good;
    let kept = assessment.findings.iter().filter(is_kept).count();
    let mut lines = vec![
        format!("constitution {rules}"),
        format!("invitation   {kept} checks passed: service, constitution, version, build, resume mode, member"),
    ];
    for (at, power) in assessment.powers.iter().enumerate() {
        let label = if at == 0 { "acting alone" } else { "" };
        let what = power.what.split(['(', ';']).next().unwrap_or_default().trim_end();
        lines.push(format!("{label:12} {}: {what}", power.who));
    }
    lines.push(format!("result       {}", assessment.verdict()));
    lines.join("\n")
}

/// Activates a member and registers its spare key, like `cgs member activate`. Returns the acknowledged state's digest.
async fn accept_state(service: &Party<'_>, files: &MemberFiles, assessment: &Assessment) -> Result<String> {
    let activated = service.activate_with(&assessment.judged, &Acknowledge::default()).await?;
    let acknowledged = activated.map_err(|changes| {
        TaskError::Demo(format!("the service state changed after it was verified: {}", changes.join("; ")))
    })?;
    let spare = SigningKey::generate(Curve::P384)?;
    let file = files.key.with_file_name(format!("{}_spare_privk.pem", file_name(service.name)));
    key_files::write_private(&file, &spare.to_pem()?, None)?;
    service.name_spare_key(&files.id, &SpareKey::new(spare), None).await?;
    Ok(acknowledged.state_digest)
}
