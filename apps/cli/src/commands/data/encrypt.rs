//! Encrypts files and folders.

use std::{
    fs::File,
    io::{self, IsTerminal, Write},
    path::{Path, PathBuf},
    sync::Arc,
};

use crypto::{
    age::{Encryptor, Identity, Recipient},
    dataset::{DataLabel, DataVersion, InputVersion, VersionHasher, format_of},
    shell_path,
};
use operations::data::{
    column_check,
    copy::{IoLocation, Progress},
    folder::{self, Folder},
    input_version::LabelledFile,
    record::{KeyRecord, file_time, version_now},
    table::{to_cli_error, write as write_table},
};
use serde_json::json;
use tabular::{ConversionSummary, HiddenChoice, PUBLICATION_NOTICE, PartFolder, Table};
use toolkit::{
    error::{Result, bail, usage},
    files,
    new_file::{InterruptibleWork, directory, refuse_existing},
};

use super::{key_option::KeyOption, store, table};
use crate::context::Context;

/// Arguments of `cgs data encrypt`.
#[derive(Debug, clap::Args)]
pub(crate) struct EncryptArgs {
    /// File or directory to encrypt; use `-` to read from standard input
    #[arg(value_name = "PATH")]
    source: PathBuf,
    #[command(flatten)]
    pub(super) key: KeyOption,
    /// Encrypt to this public key (age1...) instead of using a key file; can be repeated. Use this option on machines
    /// that never need to decrypt the data
    #[arg(long, value_name = "AGE1...", conflicts_with = "key")]
    recipient: Vec<Recipient>,
    /// Output file, which must not already exist; use `-` for standard output [default: next to the input]
    #[arg(long, value_name = "FILE")]
    pub(super) to: Option<PathBuf>,
    /// Validate the file, or the folder of parts, against this description from `cgs table describe`, and name the
    /// output after the table
    #[arg(long, value_name = "FILE", conflicts_with = "follow_links")]
    table: Option<PathBuf>,
    /// Bind the table to this contract. The contract's clean rooms accept the file without a new grant, and all other
    /// clean rooms reject it
    #[arg(long, value_name = "CONTRACT", requires = "table")]
    contract: Option<String>,
    /// Omit values that do not match the description instead of rejecting the file. Also accept a file in which many
    /// values are out of range or not listed in the description
    #[arg(long, requires = "table")]
    leave_out: bool,
    /// Read quotation marks as ordinary characters, for a text file that never quotes its values
    #[arg(long, requires = "table")]
    unquoted: bool,
    /// Whether to omit or include a workbook's hidden rows and columns
    #[arg(long, value_name = "omit|include", requires = "table")]
    hidden_cells: Option<HiddenChoice>,
    /// Follow symbolic links and include their targets
    #[arg(long)]
    follow_links: bool,
}

enum Source {
    File(File),
    Folder(Folder),
    /// A folder that is read as one table.
    Parts(PartFolder),
}

pub(super) async fn run(args: EncryptArgs, context: &Context) -> Result {
    let keys: Arc<[Identity]> = if args.recipient.is_empty() { args.key.read(context)?.into() } else { Arc::default() };
    let recipients: Vec<_> = keys.iter().map(Identity::recipient).chain(args.recipient.clone()).collect();
    let table = args.table.as_deref().map(table::read).transpose()?;
    let from = IoLocation::from_path(&args.source, "standard input");
    let source = match &from {
        IoLocation::File(path) if path.is_dir() && table.is_some() => {
            Some(Source::Parts(table::open_folder(path, &from)?))
        }
        IoLocation::Stream(_) => None,
        IoLocation::File(path) if path.is_dir() => Some(Source::Folder(Folder::new(path, args.follow_links)?)),
        IoLocation::File(path) => Some(Source::File(File::open(path).map_err(from.error_mapper())?)),
    };
    let to = IoLocation::from_path(&target(&args, source.as_ref(), table.as_ref())?, "standard output");
    if let Some(Source::Folder(folder)) = &source {
        folder.check_outside(&args.key.key, "the key")?;
        if let IoLocation::File(file) = &to {
            folder.check_outside(directory(file), "the encrypted file")?;
        }
    }
    if let (IoLocation::File(path), None) = (&from, &table) {
        column_check::warn(path, context.reporter());
    }
    let target = to.clone();
    let mut label = build_label(&to, &args.source, source.as_ref(), table.as_ref());
    let record = if args.recipient.is_empty() { KeyRecord::load(&args.key.key) } else { KeyRecord::default() };
    if let Some(table) = &table {
        bind(&mut label, table, args.contract.as_deref(), &record, context)?;
    }
    let label = record.next_label(label);
    let marked = label.clone();
    let (leaves_out, has_quotes) = (args.leave_out, !args.unquoted);
    let hidden = args.hidden_cells;
    let (encrypted, version) = InterruptibleWork::run(move |work| {
        let recipients = (recipients.as_slice(), &marked);
        let content = Content { source, from: &from, table: table.as_ref(), leaves_out, has_quotes, hidden };
        match &target {
            IoLocation::Stream(_) => encrypt(recipients, content, (io::stdout().lock(), &target), work),
            // The output file holds only ciphertext, so it can be world-readable.
            IoLocation::File(file) => {
                work.write_new(file, 0o666, |output| encrypt(recipients, content, (output, &target), work))
            }
        }
    })
    .await?;
    if args.recipient.is_empty() {
        record_version(&label, version, keys, &to, &args.key, context).await?;
    }
    if let EncryptionSummary::Table(converted) = &encrypted {
        table::print_report(converted, context);
    }
    let IoLocation::File(file) = to else { return Ok(()) };
    let shown = file.display();
    let (mut value, size) = match &encrypted {
        EncryptionSummary::Bytes(size) => (json!({ "size": size }), format!("{size} bytes of data")),
        EncryptionSummary::Table(converted) => {
            let size = format!("{}, at {}", table::summarise_counts(converted), file_time(label.number));
            (table::as_json(converted), size)
        }
    };
    files::extend(&mut value, "", json!({ "file": file }));
    context.show(&value, || {
        // Encrypting needs no profile, so a missing or unreadable profile is not an error.
        let upload = match store::current(context) {
            Ok(Some(store)) => format!("\nto upload it to {store}, run: cgs data upload {}", shell_path(&file)),
            _ => ". Store it where the clean room can fetch it".to_owned(),
        };
        context.complete(&format!("encrypted {shown} ({size}){upload}\n{}", next_step(&args, &file, &label, &record)))
    })
}

/// Adds the table description's digest and the intended contract to the label that is embedded in a table's encrypted
/// file.
///
/// If no `contract` is given, it is inferred only for the first file of a table that was already signed for exactly one
/// contract. Any other file could equally be meant for a different contract.
fn bind(label: &mut DataLabel, table: &Table, contract: Option<&str>, record: &KeyRecord, context: &Context) -> Result {
    let name = workflows::tables::data_name(table);
    let description = operations::data::key_file::description_digest(table);
    let granted = record.contracts(name);
    let contract = match (contract, record.awaiting_file(name, &description).as_slice()) {
        (Some(contract), _) => Some(contract),
        (None, []) => None,
        (None, [only]) if granted.len() == 1 => {
            context.note(format!(
                "encrypting this file for the contract {only}, where you published {name} without a file"
            ));
            Some(*only)
        }
        (None, _) => {
            bail!(
                "{name} has been granted to several contracts ({}). Use --contract to specify which one this file is \
                 for",
                granted.join(", ")
            );
        }
    };
    label.contract = contract.map(str::to_owned);
    label.description = Some(description);
    Ok(())
}

/// Returns the command that the data owner should run next.
fn next_step(args: &EncryptArgs, file: &Path, label: &DataLabel, record: &KeyRecord) -> String {
    let key = if args.recipient.is_empty() { format!(" --key {}", shell_path(&args.key.key)) } else { String::new() };
    let Some(description) = args.table.as_deref().map(shell_path) else {
        return format!("next: cgs data grant CONTRACT NAME{key}");
    };
    let name = &label.name;
    let granted = record.contracts(name);
    match label.contract.as_deref() {
        Some(contract) if granted.contains(&contract) => {
            format!("next, to make clean rooms reject older files: cgs data grant {contract} {name}{key}")
        }
        None if granted.len() > 1 => format!(
            "next, to let a contract's clean rooms read this file: cgs data grant CONTRACT {name} --since \
             {0}{key}\nor, for a new contract: cgs table publish CONTRACT {description} --since {0}{key}\n--since is \
             required because {name} is granted to {1}, and this file was encrypted without --contract",
            shell_path(file),
            granted.join(", ")
        ),
        None if !granted.is_empty() => format!(
            "next, to let clean rooms read this file: cgs data grant CONTRACT {name}{key}\nor, for a new contract: \
             cgs table publish CONTRACT {description}{key}"
        ),
        contract => format!(
            "next: cgs table publish {} {description}{key}\n{PUBLICATION_NOTICE}",
            contract.unwrap_or("CONTRACT")
        ),
    }
}

/// Builds the label embedded in the encrypted file. It contains the time and a name, taken from the table, the output
/// file or the source.
fn build_label(to: &IoLocation, source_path: &Path, source: Option<&Source>, table: Option<&Table>) -> DataLabel {
    let name_of = |path: &Path| path.file_name().map(|name| name.to_string_lossy().into_owned());
    let name = match (table, to, source) {
        // Label a table's file with the table name rather than the file name, because grants identify a table's
        // versions by that name wherever the file is stored.
        (Some(table), ..) => Some(workflows::tables::data_name(table).to_owned()),
        (_, IoLocation::File(file), _) => name_of(file),
        (_, _, Some(Source::Folder(folder))) => Some(format!("{}.tar", folder.name())),
        (_, _, Some(Source::File(_) | Source::Parts(_))) => name_of(source_path),
        (_, _, None) => None,
    };
    let name = name.unwrap_or_default();
    let mut label = DataLabel::new(name.strip_suffix(".age").unwrap_or(&name), version_now());
    let format = match (table, source) {
        (None, Some(Source::Folder(_))) => Some("tar".to_owned()),
        (None, Some(Source::File(_))) => name_of(source_path).map(|name| format_of(&name)),
        _ => None,
    };
    label.extension = format.filter(|format| !format.is_empty() && *format != label.format());
    label
}

/// Notes the newly encrypted file version in the [`KeyRecord`] next to the key file, so that the next `cgs data grant`
/// can select it. `version` is absent if the file's length was too far from the estimate, and the file is then read again.
async fn record_version(
    label: &DataLabel,
    version: Option<DataVersion>,
    keys: Arc<[Identity]>,
    to: &IoLocation,
    key: &KeyOption,
    context: &Context,
) -> Result {
    let input = match (version, to.clone()) {
        (Some(version), _) => Ok(Some(InputVersion { version: Arc::new(version), format: label.format() })),
        (None, IoLocation::File(path)) => {
            let keys = keys.clone();
            let label = label.clone();
            InterruptibleWork::run(move |work| {
                let file = LabelledFile::open(&keys, &path)?;
                Ok(file.version_if_possible(work)?.filter(|_| file.label == Some(label)))
            })
            .await
        }
        (None, IoLocation::Stream(_)) => Ok(None),
    };
    // The file exists, so record it even if reading it again has failed or was interrupted.
    let recorded = KeyRecord::update(&key.key, |record| {
        record.add(label);
        if let Ok(Some(input)) = &input {
            record.add_input(label, &keys, input);
        }
    });
    if let Err(why) = recorded {
        context.remark(&format!(
            "warning: could not record this version next to the key file, so pass --since FILE when you grant the \
             data: {why}"
        ));
    }
    input.map(drop)
}

/// Returns the output path for the encrypted file, which must not exist yet.
fn target(args: &EncryptArgs, source: Option<&Source>, table: Option<&Table>) -> Result<PathBuf> {
    let to = match (&args.to, source) {
        (Some(to), _) => to.clone(),
        (None, Some(Source::File(_))) if table.is_some() => {
            let name = table.map(workflows::tables::data_name).unwrap_or_default();
            args.source.with_file_name(format!("{name}.age"))
        }
        (None, Some(Source::Parts(_))) => {
            let name = table.map(workflows::tables::data_name).unwrap_or_default();
            match args.source.file_name() {
                Some(_) => args.source.with_file_name(format!("{name}.age")),
                None => args.source.join(format!("../{name}.age")),
            }
        }
        (None, None) => PathBuf::from("-"),
        (None, Some(Source::Folder(folder))) => {
            // `.` and `..` have no file name, so use the canonical path for them.
            let shown = args.source.file_name().map_or(folder.path(), |_| &args.source);
            shown.with_file_name(format!("{}.tar.age", folder.name()))
        }
        (None, Some(Source::File(_))) => {
            let mut name = args.source.clone().into_os_string();
            name.push(".age");
            name.into()
        }
    };
    if to != Path::new("-") {
        // The file's name is part of its label, so another directory is a better fix than another name.
        refuse_existing(&to).map_err(|_| {
            usage!(
                "{} already exists. Move it away, or use --to FILE to write a file of the same name to another \
                 directory",
                to.display()
            )
        })?;
    } else if io::stdout().is_terminal() {
        bail!("refusing to write encrypted data to a terminal. Use --to FILE to write it to a file");
    }
    Ok(to)
}

/// The data to encrypt: a source or standard input, optionally converted as a table.
struct Content<'a> {
    source: Option<Source>,
    from: &'a IoLocation,
    table: Option<&'a Table>,
    /// Whether to omit values that do not match the description. Otherwise, such values fail the conversion.
    leaves_out: bool,
    has_quotes: bool,
    hidden: Option<HiddenChoice>,
}

enum EncryptionSummary {
    Bytes(u64),
    Table(ConversionSummary),
}

/// Encrypts the content to `output`, and returns a summary of what was encrypted and the encrypted file's version.
fn encrypt(
    (recipients, label): (&[Recipient], &DataLabel),
    content: Content<'_>,
    (output, to): (impl Write, &IoLocation),
    work: &InterruptibleWork,
) -> Result<(EncryptionSummary, Option<DataVersion>)> {
    let source_length = match &content.source {
        Some(Source::File(file)) => file.metadata().map_or(0, |metadata| metadata.len()),
        Some(Source::Parts(folder)) => folder.size(),
        _ => 0,
    };
    // age adds 16 bytes to every 64 KiB.
    let output = VersionHasher::new(output, source_length.saturating_add(source_length >> 12));
    let mut output =
        Encryptor::labelled(recipients, &label.to_bytes(), output).map_err(|why| to.error_mapper()(why.into()))?;
    let Content { source, from, table, leaves_out, has_quotes, hidden } = content;
    let encrypted = match (source, table) {
        (source, Some(table)) => {
            let rows = match source {
                Some(Source::File(file)) => tabular::Source::file(file),
                Some(Source::Parts(folder)) => tabular::Source::folder(folder),
                _ => io::stdin().lock().into(),
            };
            let converted =
                write_table(table, leaves_out, rows.with_quotes(has_quotes).with_hidden(hidden), &mut output, work);
            EncryptionSummary::Table(converted.map_err(|why| to_cli_error(why, from, to))?)
        }
        (Some(Source::Parts(_)), None) => bail!("reading {from} as a table requires --table"),
        (None, None) => EncryptionSummary::Bytes(
            Progress::new(None, work).copy((&mut io::stdin().lock(), from), (&mut output, to))?,
        ),
        (Some(Source::Folder(folder)), None) => {
            EncryptionSummary::Bytes(folder::pack(&folder, (&mut output, to), work)?)
        }
        (Some(Source::File(file)), None) => {
            EncryptionSummary::Bytes(folder::copy_file(file, from, (&mut output, to), work)?)
        }
    };
    let version = output.finish().map_err(to.error_mapper())?.finish();
    Ok((encrypted, version))
}
