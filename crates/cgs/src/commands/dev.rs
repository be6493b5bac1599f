//! `cgs dev`: runs everything that a clean room workload needs on a single machine.

mod options;
mod room;

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::PathBuf,
    time::Duration,
};

use ::agent::{Agent, Settings};
use client::{Action, Profiles, Service};
use crypto::{age::Identity, shell_path};
use futures_util::future::select_all;
use serde_json::{Value, json};
use tokio::{
    net::TcpListener,
    signal::unix::{SignalKind, signal},
};

use options::OwnedArgument;

use crate::{
    commands::{
        agent::{agent_directory, agent_error, serve_with_test_runs},
        member::{MemberFiles, generate_files},
    },
    context::Context,
    error::{CliError, Result, usage},
    signals::stop_requested,
    support::{
        local_api,
        local_service::{self, Founder, ISSUER, LocalNode, Process, Sidecar, SidecarSetup, WorkingDirectory},
        members::MemberDirectory,
        new_file::make_directory,
        program::Program,
        query_engine::{AnalysisTestRunner, QueryEngine},
        terms,
    },
};

/// ID of the contract that the simulated clean room runs under.
const CONTRACT: &str = "trial";
/// The party to create if the command line specifies none.
const DEFAULT_PARTY: &str = "ada";
/// Default port of `cgs agent serve`. Client programs try this port first, just as they try the default port of
/// `cgs sidecar`.
const AGENT_PORT: u16 = 8290;
const CERTIFICATE_VALIDITY_DAYS: u32 = 30;
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const WARNING: &str =
    "For testing only: the attestation evidence is simulated, and anyone on this machine can read the data.";

/// Run a workload locally in a simulated clean room
///
/// Starts a local service with an accepted contract, and a sidecar that uses simulated evidence. The
/// sidecar API is the same as in a real clean room, so your workload needs no changes when you deploy
/// it. Use --data and --secret to provide the parties' inputs. The service and sidecar listen only on
/// 127.0.0.1, and their files are removed on exit.
///
/// The simulated clean room provides no protection. Use it for testing, never with confidential data.
///
///   cgs dev
///   cgs dev --data ada/patients=patients.csv --secret birch/password=hunter2
///   cgs dev --data ada/patients=patients.csv --budget "privacy of patients: 2"
///
/// If you pass a command after `--`, cgs picks free ports, runs the command and returns its exit code:
///
///   cgs dev --data ada/patients=patients.csv -- python3 train.py
///
/// To try private queries without writing a workload, use --answers. The parties then describe tables,
/// approve an analysis and ask questions in the web UI. This requires Python 3.10 or later. DuckDB and
/// OpenDP are installed automatically if they are missing.
///
///   cgs dev --answers
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct DevArgs {
    /// File or directory that a party provides, which the workload opens as OWNER/NAME; can be repeated
    #[arg(long, value_name = "OWNER/NAME=PATH")]
    data: Vec<OwnedArgument<PathBuf>>,
    /// Secret that a party provides; can be repeated
    #[arg(long, value_name = "OWNER/NAME=VALUE")]
    secret: Vec<OwnedArgument<options::Value>>,
    /// Budget for the workload, in the same format as for `cgs contract create`; can be repeated
    #[arg(long, value_name = "BUDGET")]
    budget: Vec<String>,
    /// Run the built-in query engine instead of your own workload
    #[arg(long)]
    answers: bool,
    /// Port for the sidecar API [default: 8300, or a free port when running a command]
    #[arg(long, env = "GOVERNANCE_PORT", value_name = "PORT")]
    port: Option<u16>,
    /// Keep all files in this directory, which must be empty or not yet exist
    #[arg(long, value_name = "DIR")]
    dir: Option<PathBuf>,
    /// Workload command to run, followed by its arguments
    #[arg(last = true, value_name = "PROGRAM")]
    program: Vec<std::ffi::OsString>,
}

pub(crate) async fn run(args: &DevArgs, context: &Context) -> Result {
    let mut parties = options::parties(&args.data, &args.secret, DEFAULT_PARTY)?;
    if args.answers {
        parties = room::with_default_parties(parties);
    }
    let mut machine = DevEnvironment {
        place: WorkingDirectory::new(args.dir.as_deref(), "cgs-dev-")?,
        node: None,
        sidecar: None,
        answers: None,
        program: None,
    };
    // SIGHUP arrives when the terminal is closed.
    let mut hangup = signal(SignalKind::hangup())?;
    let ended = tokio::select! {
        ended = machine.serve(args, &parties, context) => ended,
        stopped = stop_requested() => stopped.map_err(Into::into),
        _ = hangup.recv() => Ok(()),
    };
    machine.stop().await;
    ended
}

/// The working directory and child processes of a `cgs dev` run.
struct DevEnvironment {
    place: WorkingDirectory,
    node: Option<LocalNode>,
    sidecar: Option<Sidecar>,
    /// The query engine's process.
    answers: Option<Process>,
    program: Option<Program>,
}

struct Party {
    name: String,
    service: Service,
}

struct BoundAgent {
    party: String,
    address: SocketAddr,
    listener: TcpListener,
    agent: Agent,
}

impl DevEnvironment {
    /// Starts all components, and returns once one of them or the workload exits.
    async fn serve(&mut self, args: &DevArgs, parties: &[String], context: &Context) -> Result {
        let is_for_program = !args.program.is_empty();
        let port = match args.port {
            Some(port) => port,
            None if is_for_program => local_service::free_port()?,
            None => local_api::PORT,
        };
        // Bind the sidecar's port briefly, to detect a port conflict before starting the service.
        drop(listen(port).await.map_err(|why| {
            usage!(
                "cannot listen on port {port}: {why}. Check whether another clean room is running, or choose a \
                 different --port"
            )
        })?);
        let answers = match args.answers {
            true => Some(QueryEngine::install(&self.place.path.join("python"), context).await?),
            false => None,
        };
        let service = self.start_service(parties, args).await?;
        let data = self.provision_data(args, &service).await?;
        if let Some(node) = &self.node {
            let room = SidecarSetup {
                directory: &self.place.path.join("clean-room"),
                node,
                contract: CONTRACT,
                port,
                evidence: local_service::EVIDENCE,
            };
            self.sidecar = Some(Sidecar::start(room, &["--data-dir", local_service::utf8(&data)?]).await?);
        }
        if let Some(answers) = &answers {
            self.answers = Some(room::start(answers, &self.room_directory(), port)?);
        }
        let agents = self.open_agents(&service, is_for_program).await?;
        if is_for_program {
            context.note(WARNING);
            self.program = Some(Program::start(
                &args.program,
                &self.environment_variables(port, &agents),
            )?);
        } else {
            self.print_instructions(port, &agents, context)?;
        }
        let serving = agents.into_iter().map(|listening| {
            let trials = answers
                .clone()
                .map_or_else(AnalysisTestRunner::default, AnalysisTestRunner::from_engine);
            Box::pin(serve_with_test_runs(listening.listener, listening.agent, None, trials))
        });
        tokio::select! {
            (served, ..) = select_all(serving) => served,
            ended = self.wait_for_exit() => ended,
        }
    }

    /// Starts a node with the parties as founding members, and has them accept the contract.
    async fn start_service(&mut self, parties: &[String], args: &DevArgs) -> Result<DevConsortium> {
        let keys = self.place.path.join("keys");
        let mut files = Vec::new();
        for (number, party) in parties.iter().enumerate() {
            // Only the first party gets an encryption key for a recovery share. One share is enough, and this key is
            // the slowest to generate.
            files.push(generate_files(party, &keys, number == 0, CERTIFICATE_VALIDITY_DAYS)?);
        }
        let founders: Vec<Founder<'_>> = parties
            .iter()
            .zip(&files)
            .map(|(name, files)| Founder { name, files })
            .collect();
        let node = LocalNode::start_new_service(
            self.place.path.join("node"),
            &founders,
            &local_service::NODE_ARGS,
            false,
        )?;
        let node = self.node.insert(node);
        let url = node.url();
        let certificate = match node.wait_until_ready().await {
            Ok(certificate) => certificate,
            Err(why) => return Err(self.with_node_log(&why)),
        };
        let profiles = Profiles::in_directory(self.place.path.join("profiles"));
        let mut joined = Vec::new();
        for Founder { name, files } in founders {
            let service = local_service::log_in(name, files, (&url, &certificate), &profiles).await?;
            service.acknowledge(&service.update_state_digest().await?).await?;
            joined.push(Party {
                name: name.to_owned(),
                service,
            });
        }
        let agreed = DevConsortium {
            parties: joined,
            profiles,
        };
        agreed.open(&certificate).await?;
        agreed.agree(&files, args).await?;
        Ok(agreed)
    }

    /// Encrypts the data, and stores the data keys and secrets in the service. Returns the directory containing the
    /// encrypted files.
    async fn provision_data(&self, args: &DevArgs, agreed: &DevConsortium) -> Result<PathBuf> {
        let folder = self.data_directory();
        make_directory(&folder)?;
        for data in &args.data {
            let key = Identity::generate()?;
            let end = if data.value.is_dir() { "tar.age" } else { "age" };
            let is_shared = args.data.iter().filter(|other| other.name == data.name).count() > 1;
            let name = if is_shared {
                // Several owners use this data name, so add the owner to the file name. The clean room distinguishes
                // the files by their encryption keys.
                format!("{}.{}", data.name, data.owner)
            } else {
                data.name.clone()
            };
            let file = folder.join(format!("{name}.{end}"));
            let recipient = key.recipient().to_string();
            let encrypt = ["data", "encrypt", "--recipient", &recipient, "--to"];
            local_service::run_cgs(&encrypt, &[&file, &data.value])?;
            let service = agreed.service_for(&data.owner)?;
            service.put_secret(CONTRACT, &data.name, &key.to_key_file()?).await?;
        }
        for secret in &args.secret {
            let service = agreed.service_for(&secret.owner)?;
            service.put_secret(CONTRACT, &secret.name, &secret.value.0).await?;
        }
        Ok(folder)
    }

    /// Opens a member agent for each party, on consecutive ports from the default port if they are free.
    async fn open_agents(&self, agreed: &DevConsortium, is_for_program: bool) -> Result<Vec<BoundAgent>> {
        let mut agents = Vec::new();
        for (party, usual) in agreed.parties.iter().zip(AGENT_PORT..) {
            let name = &party.name;
            let directory = agent_directory(&agreed.profiles, Some(name));
            let settings = Settings::new(directory)
                .for_profile(agreed.profiles.clone(), name.clone())
                .with_data_store(self.data_directory());
            let agent = Agent::open(settings).await.map_err(agent_error)?;
            let listener = match listen(if is_for_program { 0 } else { usual }).await {
                Ok(listener) => listener,
                Err(_) => listen(0).await?,
            };
            agents.push(BoundAgent {
                party: name.clone(),
                address: listener.local_addr()?,
                listener,
                agent,
            });
        }
        Ok(agents)
    }

    /// Returns the directory of encrypted data, which the clean room reads and the web UI writes to.
    fn data_directory(&self) -> PathBuf {
        self.place.path.join("data")
    }

    /// Returns the query engine's working directory.
    fn room_directory(&self) -> PathBuf {
        self.place.path.join("answers")
    }

    /// Returns the environment variables that a workload uses to find the sidecar, profiles, data and member agent.
    fn environment_variables(&self, port: u16, agents: &[BoundAgent]) -> Vec<(&'static str, String)> {
        let profiles = self.place.path.join("profiles").display().to_string();
        let mut settings = vec![
            ("GOVERNANCE_PORT", port.to_string()),
            ("CGS_PROFILE_DIR", profiles),
            ("CGS_DATA_DIR", self.data_directory().display().to_string()),
        ];
        settings.extend(
            agents
                .first()
                .map(|agent| ("CGS_AGENT_URL", format!("http://{}", agent.address))),
        );
        settings
    }

    /// Prints code snippets to paste and where to find further details.
    fn print_instructions(&self, port: u16, agents: &[BoundAgent], context: &Context) -> Result {
        let profiles = self.place.path.join("profiles");
        let sidecar = format!("http://127.0.0.1:{port}");
        let members: Vec<Value> = agents
            .iter()
            .map(|agent| json!({ "name": agent.party, "agent": format!("http://{}", agent.address) }))
            .collect();
        let value = json!({
            "sidecar": sidecar, "contract": CONTRACT, "members": members, "profiles": profiles, "data": self.data_directory(),
            "warning": WARNING,
        });
        if context.output.is_json() {
            // Print the JSON on a single line, because other programs read it while this process keeps running.
            return Ok(context.output.line(value)?);
        }
        let room = if port == local_api::PORT {
            "CleanRoom()".to_owned()
        } else {
            format!("CleanRoom(\"{sidecar}\")")
        };
        let mut text = format!("{WARNING}\n\n");
        if self.answers.is_some() {
            text += "Open each party's web UI to describe tables, approve an analysis and ask questions:\n\n";
            for BoundAgent { party, address, .. } in agents {
                text += &format!("    {party}: http://{address}/ui/contracts/{CONTRACT}\n");
            }
            let data = shell_path(&self.data_directory());
            text += &format!("\nEncrypted tables are stored in {data}\n");
        } else {
            text += &format!("    from cgs import CleanRoom\n    room = {room}\n\n");
            for BoundAgent { party, address, .. } in agents {
                text += &format!("{party}: member agent at http://{address}, web UI at http://{address}/ui\n");
            }
        }
        if let Some(first) = agents.first() {
            let profiles = shell_path(&profiles);
            let party = &first.party;
            text += &format!(
                "To follow events in another terminal: cgs --profile-dir {profiles} --profile {party} event follow \
                 {CONTRACT}\n"
            );
        }
        text += "Press Ctrl-C to stop. Unless you passed --dir, this also deletes all files.";
        Ok(context.output.line(text)?)
    }

    /// Waits for the workload to exit. Fails if the node, the sidecar or the query engine exits first.
    async fn wait_for_exit(&mut self) -> Result {
        loop {
            if let Some(program) = &mut self.program
                && let Some(status) = program.child.try_wait()?
            {
                return program.outcome(status);
            }
            if let Some(answers) = &mut self.answers
                && let Some(status) = answers.exit_status()?
            {
                return Err(room::exit_error(&self.room_directory(), status));
            }
            let node = self.node.as_mut().map(|node| ("the node", &mut node.process));
            let sidecar = self
                .sidecar
                .as_mut()
                .map(|sidecar| ("the sidecar", &mut sidecar.process));
            for (what, process) in node.into_iter().chain(sidecar) {
                if let Some(status) = process.exit_status()? {
                    return Err(self.with_node_log(&CliError::Node(format!("{what} exited unexpectedly ({status})"))));
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// Adds the last lines of the node's log to an error.
    fn with_node_log(&self, error: &CliError) -> CliError {
        let log = self.node.as_ref().map(LocalNode::log_tail).unwrap_or_default();
        CliError::Node(format!("{error}\nlast lines of the node log:\n{log}"))
    }

    async fn stop(&mut self) {
        if let Some(program) = self.program.take() {
            program.stop().await;
        }
        if let Some(answers) = &mut self.answers {
            answers.stop().await;
        }
        if let Some(sidecar) = &mut self.sidecar {
            sidecar.process.stop().await;
        }
        if let Some(node) = &mut self.node {
            node.process.stop().await;
        }
    }
}

async fn listen(port: u16) -> std::io::Result<TcpListener> {
    TcpListener::bind((Ipv4Addr::LOCALHOST, port)).await
}

// Setting up the parties' contract.

/// The parties of the local service, with their connections and profiles.
struct DevConsortium {
    parties: Vec<Party>,
    profiles: Profiles,
}

impl DevConsortium {
    fn service_for(&self, owner: &str) -> Result<&Service> {
        let party = self.parties.iter().find(|party| party.name == owner);
        let missing = || usage!("unknown party {owner:?}");
        Ok(&party.ok_or_else(missing)?.service)
    }

    fn first(&self) -> Result<&Service> {
        let party = self
            .parties
            .first()
            .ok_or_else(|| CliError::usage("the contract has no parties"))?;
        Ok(&party.service)
    }

    /// Proposes `actions` and casts every party's vote for them. Fails unless the proposal is accepted.
    async fn pass(&self, actions: &[Action]) -> Result {
        let proposal = self.first()?.propose(actions).await?;
        let parties: Vec<&Service> = self.parties.iter().map(|party| &party.service).collect();
        let state = local_service::vote_for(proposal, &parties).await?;
        if state == "Accepted" {
            return Ok(());
        }
        Err(CliError::Node(format!("the test contract was not accepted: {state}")))
    }

    async fn open(&self, certificate: &str) -> Result {
        let identity = json!({ "next_service_identity": certificate });
        self.pass(&[Action::new("transition_service_to_open", identity)])
            .await?;
        local_service::wait_until_open(self.first()?, CliError::Node).await
    }

    /// Accepts the contract and enables everything that a clean room can request. Results need one party's approval and
    /// go to all parties.
    async fn agree(&self, files: &[MemberFiles], args: &DevArgs) -> Result {
        let first = self.first()?;
        let people = MemberDirectory::new(first.members().await?);
        let budgets = match args.answers {
            true => room::with_default_budget(&args.budget),
            false => args.budget.clone(),
        };
        let budgets = budgets
            .iter()
            .map(|budget| terms::parse_budget(budget, &people).map(|budget| budget.to_json()));
        let budgets = budgets.collect::<Result<Vec<_>, _>>()?;
        let ids: Vec<&str> = files.iter().map(|files| files.id.as_str()).collect();
        let recipients: Vec<Value> = ids.iter().map(|id| json!({ "id": id, "idType": "member" })).collect();
        let (text, results) = if args.answers {
            room::contract(&recipients, ids.first())
        } else {
            let results = json!({ "reviewers": ids, "needs": 1, "recipients": recipients });
            (json!({ "purpose": "local testing" }), results)
        };
        let terms = json!({ "parties": ids, "budgets": budgets, "results": results });
        first
            .put_contract_with_terms(CONTRACT, &text, Some(&terms), None)
            .await?;
        let contract = first.contract_json(CONTRACT).await?;
        let policy = json!({ "contractId": CONTRACT, "type": "add", "claims": local_service::policy() });
        let contract = Action::new("set_contract", json!({ "contractId": CONTRACT, "contract": contract }));
        self.pass(&[contract, Action::new("set_clean_room_policy", policy)])
            .await?;
        self.pass(&[
            Action::new("enable_ca", json!({ "contractId": CONTRACT })),
            Action::new("enable_signing", json!({ "kid": "signing" })),
            Action::new("enable_oidc_issuer", json!({ "kid": "tokens" })),
            Action::new("set_oidc_issuer_url", json!({ "issuer_url": ISSUER })),
        ])
        .await?;
        tokio::try_join!(
            async { first.generate_issuer_key().await.map(drop) },
            async { first.generate_signing_key().await.map(drop) },
            async { first.generate_authority_key(CONTRACT).await.map(drop) },
        )?;
        Ok(())
    }
}
