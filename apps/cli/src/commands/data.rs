//! `cgs data`, which encrypts a data owner's files for clean rooms, and grants their keys.
//!
//! Files use the age format, so other tools can read and write them.

mod catalog;
mod deliver;
mod grant;
mod join_key;
mod kek_options;
mod key_option;
mod list;
mod open;
mod provide;
mod remove;
mod services;
mod setup;
mod store;
mod table;

use tasks::error::Result;

use crate::context::Context;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum DataCommand {
    /// Provide a table, a file or a directory to one or more contracts
    ///
    /// Creates a key for this version, encrypts the data, checks that it arrives in your profile's store,
    /// and grants the key to the contract's clean rooms. Without a store, the command offers to deliver
    /// the file through the service's machine. Otherwise, the encrypted data is written to a directory, and
    /// you send it to the clean room's operator. The key is not saved, so keep your original.
    ///
    /// Repeat the command to refresh the data, or to continue after an interruption. Only the changed files
    /// of a directory are uploaded again. The key service from `cgs data setup` and your earlier choices
    /// apply until you change them.
    ///
    /// Several contracts are checked first, and then receive the data in turn, each with its own key and
    /// choices. The command stops at the first failure, and says which contracts remain.
    ///
    /// Under a contract for jobs or queries, or with --table, a CSV file, a workbook, a Parquet file or a
    /// directory of such parts is imported as a table, and the command shows what it found before anything
    /// is signed. A table for jobs is stored as typed Parquet, and a refresh keeps its types. A table for
    /// queries is described and published. Any other data is stored as it is, with a warning about columns
    /// of numbers that contain text.
    ///
    ///   cgs data provide trial patients.csv --share-columns
    ///   cgs data provide study claims.csv --person email
    ///   cgs data provide trial,study patients.csv
    ///   cgs data provide trial exports/claims --allow-trusted-host --to /mnt/share
    #[command(verbatim_doc_comment)]
    Provide(Box<provide::ProvideArgs>),
    /// Upload your encrypted files that the service's machine lacks
    ///
    /// Resumes an interrupted upload, or sends a file again that was lost with its node. The grant does not
    /// change, so approved jobs stay valid. The command also lists the files that you send yourself.
    ///
    ///   cgs data deliver trial
    #[command(verbatim_doc_comment)]
    Deliver {
        /// Contract ID, or several separated by commas
        contract: String,
    },
    /// List the data that a contract's parties have provided, with its columns
    ///
    /// Shows each data set's owner, name and kind, the size of its encrypted file, and when it was granted.
    /// For tables, it also shows the column names and types that the owner shares, but never values. Only
    /// the contract's parties can run this command.
    ///
    ///   cgs data list trial
    #[command(verbatim_doc_comment)]
    List {
        /// Contract ID
        contract: String,
    },
    /// Withdraw a data set or a table, and delete its key
    ///
    /// Deletes the grant and the files that `cgs data provide` uploaded. For a table for queries, the
    /// command also withdraws your consent. Delete any other encrypted files yourself.
    ///
    /// The results that were computed from the data can never be opened again, and the jobs that read it
    /// need a new approval. The command therefore pauses the data, lists them, and asks. Declining lifts
    /// the pause. If anything would close, a script must pass --yes.
    ///
    /// Clean rooms keep what they have already read. To undo the configuration of your key service and
    /// storage as well, run `cgs data setup CONTRACT --remove`.
    ///
    ///   cgs data remove trial patients
    #[command(verbatim_doc_comment)]
    Remove(remove::RemoveArgs),
    /// Set or show the storage that you upload encrypted files to
    ///
    /// The store is saved in your profile, without any credentials. Your grants then name it, and clean
    /// rooms read your files there with a token from the service. A directory is only an upload target,
    /// and is not named in grants.
    ///
    ///   cgs data store s3://ada-data/cgs --region eu-west-1 --role arn:aws:iam::111122223333:role/cgs
    ///   cgs data store s3://ada-data --endpoint https://minio.example:9000 --minio
    ///   cgs data store https://ada.blob.core.windows.net/data --tenant TENANT --client-id APPLICATION
    ///   cgs data store /mnt/share
    #[command(verbatim_doc_comment)]
    #[allow(rustdoc::bare_urls, reason = "the help shows examples as they are typed")]
    Store(Box<store::StoreArgs>),
    /// Print the configuration that lets a contract's clean rooms use your key service and storage
    ///
    /// Prints a shell script for your profile's store, and for the key service that you select with the
    /// same options as for `cgs data provide`. The command changes no service. Review the script, and run
    /// it as an administrator of those services. With --output json, the policies are also given as fields.
    ///
    /// The command runs the same checks as for a deposit, and stores the verified token signing keys
    /// in Vault. Repeat the setup after the keys are rotated. AWS, Azure and MinIO fetch the keys from the
    /// issuer URL, so they need either --host-keys, if you control that URL, or --accept
    /// unlocked-key.
    ///
    ///   cgs data setup trial > setup.sh
    ///   cgs data setup trial --vault https://vault.example:8200 --transit-key trial --pin-software
    ///   cgs data setup trial --remove > remove.sh
    #[command(verbatim_doc_comment)]
    #[allow(rustdoc::bare_urls, reason = "the help shows examples as they are typed")]
    Setup(Box<setup::SetupArgs>),
    /// Grant a contract's clean rooms access to a file that is already encrypted
    ///
    /// Use this command only if you manage an age key yourself. `cgs data provide` does all steps at once,
    /// with a new key for each version.
    ///
    /// Stores a copy of the key as a secret, which is released only to clean rooms that meet the contract's
    /// attestation policy. To remove the copy, use `cgs secret delete`. The checks that
    /// `cgs secret put --help` describes also apply to a grant. With --only, clean rooms accept exactly one
    /// file, so that the storage provider cannot swap it.
    ///
    /// With --vault or --key-vault, your own key service wraps the key, and the service never receives the
    /// key itself. If your profile has a store, copy the file there, and the grant names it. Run
    /// `cgs data setup` first in both cases. Later grants of the same data keep these choices until you
    /// change them.
    ///
    ///   cgs data grant trial patients --key data.key --only patients.csv.age
    ///   cgs data grant trial visits --only visits.age --vault https://vault.example --transit-key trial
    #[command(verbatim_doc_comment)]
    #[allow(rustdoc::bare_urls, reason = "the help shows examples as they are typed")]
    Grant(Box<grant::GrantArgs>),
    /// Decrypt data inside a clean room, using a key from the sidecar
    ///
    /// Specify the data as OWNER/NAME, where OWNER is the member that granted access and NAME is the name
    /// of the data set. The key is never written to disk, and the data goes only to a tmpfs,
    /// into $CGS_WORK_DIR or to standard output. Without FILE, or if the owner's key service holds the
    /// key, the sidecar finds the file in the owner's storage or in its own --data-dir.
    ///
    ///   cgs data open hospital/patients --to /run/patients
    ///   cgs data open hospital/patients patients.tar.age --to /run/patients
    ///   curl -s "$URL" | cgs data open hospital/patients - --to - | /app/train
    #[command(verbatim_doc_comment)]
    Open(open::OpenArgs),
}

/// Subcommands of `cgs table`.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum TableCommand {
    /// Generate a table description from a CSV, Excel or Parquet file
    ///
    /// The table description tells the query engine which column identifies a person and which values the
    /// other columns can contain. A text value is listed only if at least 20 people have it. A column's
    /// range is computed without the 20 people who have the lowest values and the 20 who have the highest.
    /// Columns that are not in the description are left out when the table is encrypted.
    ///
    /// Review and correct the description before you publish it. Once published, it is permanently visible
    /// to anyone with a copy of the ledger.
    ///
    ///   cgs table describe claims.csv > claims.json
    ///   cgs table describe visits.csv --person patient_id > visits.json
    ///   cgs table describe orders.xlsx --sheet Orders --contract study > orders.json
    ///   cgs table describe claims.csv --data birch/claims --budget "privacy of people" > claims.json
    #[command(verbatim_doc_comment)]
    Describe(table::DescribeArgs),
    /// List a contract's tables, with the digest of each version of their descriptions
    ///
    /// An analysis reads the first version of a table, unless its `tables` field maps the table's name to
    /// the digest of another version.
    ///
    /// A paused table cannot be queried. To delete its key too, run `cgs data remove`.
    ///
    ///   cgs table list study
    #[command(verbatim_doc_comment)]
    List {
        /// Contract ID
        contract: String,
    },
}

pub(crate) async fn run_table(verb: TableCommand, context: &Context) -> Result {
    match verb {
        TableCommand::Describe(args) => table::describe(args, context).await,
        TableCommand::List { contract } => {
            context.online(async |session| catalog::list(&contract, session, context).await).await
        }
    }
}

pub(crate) async fn run(verb: DataCommand, context: &Context) -> Result {
    match verb {
        DataCommand::Provide(args) => provide::run(&args, context).await,
        DataCommand::Deliver { contract } => {
            context.online(async |session| deliver::run(&contract, session, context).await).await
        }
        DataCommand::Remove(args) => remove::run(&args, context).await,
        DataCommand::List { contract } => {
            context.online(async |session| list::run(&contract, session, context).await).await
        }
        DataCommand::Store(args) => store::run(&args, context),
        DataCommand::Setup(args) => setup::run(&args, context).await,
        DataCommand::Grant(args) => context.online(async |session| grant::run(&args, session, context).await).await,
        DataCommand::Open(args) => open::run(args, context).await,
    }
}
