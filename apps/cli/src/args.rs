use clap::{Parser, Subcommand};

use crate::{
    commands::{
        attestation, audit, ca, ca_bundle, completions, consent, consortium, constitution, contract, data, demo,
        deployment, document, event, job, join, jwt_issuer, key_release, ledger, log, login, member, node, oidc,
        option, policy, profile, proposal, query, receipt, reference, result, review, room, secret, service, signing,
        software, statement, status, user, user_document,
    },
    context::Global,
    subcommands::Noun,
};

#[cfg(feature = "web")]
use crate::commands::{agent, dev, ui};

pub(crate) const FOOTER: &str = include_str!("args/footer.txt");

/// Clean Room Governance Service: multi-party contracts and key release for data clean rooms
#[derive(Debug, Parser)]
#[command(name = "cgs", version, max_term_width = 100, after_help = FOOTER)]
pub(crate) struct Cli {
    #[command(flatten)]
    pub(crate) global: Global,
    #[command(subcommand)]
    pub(crate) command: Command,
}

/// The top-level commands. Those without a text here have it at their arguments.
#[derive(Debug, Subcommand)]
pub(crate) enum Command {
    Demo(demo::DemoArgs),
    #[cfg(feature = "web")]
    Dev(dev::DevArgs),
    Join(join::JoinArgs),
    Login(login::LoginArgs),
    Status(status::StatusArgs),
    Review(review::ReviewArgs),
    #[cfg(feature = "web")]
    Ui(ui::UiArgs),
    /// List, select and remove profiles
    #[command(subcommand)]
    Profile(Noun<profile::ProfileCommand>),
    Node(node::NodeArgs),
    /// Manage members and their keys, invitations and roles
    #[command(subcommand)]
    Member(Noun<member::MemberCommand>),
    /// Create, start, stop, verify, back up and recover the service
    #[command(subcommand)]
    Service(Noun<service::ServiceCommand>),
    /// Propose, amend and show contracts
    #[command(subcommand)]
    Contract(Noun<contract::ContractCommand>),
    Plan(consortium::plan::PlanArgs),
    Apply(consortium::apply::ApplyArgs),
    Export(consortium::export::ExportArgs),
    /// Propose and inspect deployments for accepted contracts
    #[command(subcommand)]
    Deployment(Noun<deployment::DeploymentCommand>),
    /// Propose, inspect and test attestation policies
    #[command(subcommand)]
    Policy(Noun<policy::PolicyCommand>),
    /// Sign, register and withdraw software versions for clean rooms
    #[command(subcommand)]
    Software(Noun<software::SoftwareCommand>),
    /// Provide your data to a contract's clean rooms
    #[command(subcommand)]
    Data(Noun<data::DataCommand>),
    /// Describe and publish tables for queries
    #[command(subcommand)]
    Table(Noun<data::TableCommand>),
    /// Store secrets for clean rooms
    #[command(subcommand)]
    Secret(Noun<secret::SecretCommand>),
    /// Give or withdraw consent to execute a contract
    #[command(subcommand)]
    Consent(Noun<consent::ConsentCommand>),
    Log(log::LogArgs),
    /// List and follow audit events from clean rooms
    #[command(subcommand)]
    Event(Noun<event::EventCommand>),
    /// List and follow key releases to clean rooms
    #[command(subcommand)]
    KeyRelease(Noun<key_release::ReleaseCommand>),
    /// Propose and run private queries, whose answers have noise and a budget
    #[command(subcommand)]
    Query(Noun<query::QueryCommand>),
    /// Propose and run scripts that read the parties' data
    #[command(subcommand)]
    Job(Noun<job::JobCommand>),
    /// List, open and verify the results of clean rooms
    #[command(subcommand)]
    Result(Noun<result::ResultCommand>),
    /// Manage the OIDC issuer that provides ID tokens to clean rooms
    #[command(subcommand)]
    Oidc(Noun<oidc::OidcCommand>),
    /// Manage a contract's certificate authority
    #[command(subcommand)]
    Ca(Noun<ca::CaCommand>),
    /// Manage the key that signs payloads for clean rooms
    #[command(subcommand)]
    Signing(Noun<signing::SigningCommand>),
    /// Show and change contract and service options
    #[command(subcommand)]
    Option(Noun<option::OptionCommand>),
    /// Draft, propose and vote on member documents
    #[command(subcommand)]
    Document(Noun<document::DocumentCommand>),
    /// Draft, propose and approve user documents
    #[command(subcommand)]
    UserDocument(Noun<user_document::UserDocumentCommand>),
    /// Manage users and their invitations
    #[command(subcommand)]
    User(Noun<user::UserCommand>),
    /// Manage trusted token issuers
    #[command(subcommand)]
    JwtIssuer(Noun<jwt_issuer::JwtIssuerCommand>),
    /// Manage the CA certificates used to connect to token issuers
    #[command(subcommand)]
    CaBundle(Noun<ca_bundle::CaBundleCommand>),
    /// Show, compare and replace the constitution
    #[command(subcommand)]
    Constitution(Noun<constitution::ConstitutionCommand>),
    /// Create, inspect, vote on and withdraw proposals
    #[command(subcommand)]
    Proposal(Noun<proposal::ProposalCommand>),
    /// Fetch and verify transaction receipts
    #[command(subcommand)]
    Receipt(Noun<receipt::ReceiptCommand>),
    /// List and fetch the signed statements registered in the ledger
    #[command(subcommand)]
    Statement(Noun<statement::StatementCommand>),
    /// Back up, verify and inspect the ledger
    #[command(subcommand)]
    Ledger(Noun<ledger::LedgerCommand>),
    /// Audit a contract or the consortium offline, from ledger files
    #[command(subcommand)]
    Audit(Noun<audit::AuditCommand>),
    /// Verify attestation evidence offline
    #[command(subcommand)]
    Attestation(Noun<attestation::AttestationCommand>),
    /// Run a member agent or portal
    #[command(subcommand)]
    #[cfg(feature = "web")]
    Agent(Noun<agent::AgentCommand>),
    /// Run a clean room for an accepted contract
    #[command(subcommand)]
    Room(Noun<room::RoomCommand>),
    Sidecar(Box<cgs_sidecar::SidecarArgs>),
    Completions(completions::CompletionsArgs),
    Man(reference::ManArgs),
    /// Print the manual's reference pages
    #[command(hide = true)]
    Reference(reference::ReferenceArgs),
    /// Complete a command line (called by the shell completion scripts)
    #[command(hide = true)]
    Complete(completions::CompleteArgs),
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::Format;
    use clap::CommandFactory;

    #[test]
    fn cli_definition_is_consistent() {
        Cli::command().debug_assert();
    }

    /// Collects every visible leaf command and its help text.
    fn leaves(command: &clap::Command, path: &str, found: &mut Vec<(String, String)>) {
        let shown = |subcommand: &&clap::Command| !subcommand.is_hide_set() && subcommand.get_name() != "help";
        for inner in command.get_subcommands().filter(shown) {
            leaves(inner, &format!("{path} {}", inner.get_name()), found);
        }
        if !command.has_subcommands() {
            let about = command.get_long_about().or(command.get_about()).map(ToString::to_string);
            found.push((path.to_owned(), about.unwrap_or_default()));
        }
    }

    #[test]
    fn every_command_has_example_that_parses() {
        let mut found = Vec::new();
        let mut root = Cli::command();
        root.build();
        leaves(&root, "cgs", &mut found);
        let without: Vec<&str> = found
            .iter()
            .filter(|(path, about)| !about.lines().any(|line| line.trim_start().starts_with(path.as_str())))
            .map(|(path, _)| path.as_str())
            .collect();
        assert!(without.is_empty(), "no examples: {without:#?}");
        // Longer lines would be wrapped twice: by the help formatter, and again by a terminal of typical width.
        let long = found.iter().flat_map(|(_, about)| about.lines()).find(|line| line.chars().count() > 103);
        assert_eq!(long, None);
        let mut wrong = Vec::new();
        for (_, about) in &found {
            let joined = about.replace("\\\n", " ");
            let examples = joined.lines().filter_map(|line| line.strip_prefix("  cgs "));
            for example in examples.filter(|example| !example.contains("...")) {
                // Treat text in double quotes as a single argument, as a shell would.
                let typed = example
                    .split('"')
                    .enumerate()
                    .flat_map(|(at, part)| if at % 2 == 1 { vec![part] } else { part.split_whitespace().collect() });
                let words = typed.take_while(|word| !["#", ">", ">>", "|", "&&"].contains(word));
                let words: Vec<&str> = std::iter::once("cgs").chain(words).collect();
                wrong.extend(Cli::try_parse_from(&words).err().map(|error| format!("{words:?}: {error}")));
            }
        }
        assert!(wrong.is_empty(), "{wrong:#?}");
    }

    #[test]
    fn global_options_may_follow_the_subcommand() {
        let cli = Cli::try_parse_from(["cgs", "contract", "list", "--output", "json", "--profile", "a"]).unwrap();
        assert_eq!((cli.global.output, cli.global.profile.as_deref()), (Format::Json, Some("a")));
    }

    #[test]
    fn running_node_requires_config() {
        assert!(Cli::try_parse_from(["cgs", "node"]).is_err());
        assert!(Cli::try_parse_from(["cgs", "node", "--config", "x"]).is_ok());
        assert!(Cli::try_parse_from(["cgs", "node", "init"]).is_ok());
    }
}
