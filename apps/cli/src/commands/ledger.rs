//! `cgs ledger`: verifies and shows ledger files offline.

pub(crate) mod backup;
mod checkpoint;
mod directory;
mod expected_service;

use std::{
    ops::RangeInclusive,
    path::{Path, PathBuf},
};

use ::audit::AcknowledgedHistory;
use ::ledger::{
    chunk::{ChunkName, Selection},
    exposure::{ExposedRecord, private_keys},
    files,
    show::{Filter, Record, Shown, seqnos as seqnos_of, show_directory},
    verify::{Options, Progress, Report, ServiceSeen, Voucher, verify_and_read_with},
};
use crypto::Certificate;
use hosting::recovery::service_identity::{check_service, missing_certificate};
use itertools::Itertools;
use regex::Regex;
use serde_json::{Value, json};
use tasks::{
    error::{Result, TaskError, usage},
    files::extend,
    progress::ProgressLine,
};

use crate::{
    context::Context,
    output::{Table, one_line, pluralise, visible, visible_in_json},
};
use checkpoint::SignedRoots;
use directory::resolve_directories;
pub(crate) use directory::resolve_ledger_directory;
pub(crate) use expected_service::ExpectedService;

/// Maximum number of unrelated file names to print.
const MAX_LISTED_FILES: usize = 10;

/// Subcommands.
#[derive(Debug, clap::Subcommand)]
pub(crate) enum LedgerCommand {
    Verify(VerifyArgs),
    Show(ShowArgs),
}

/// Verify every transaction in a ledger offline
///
/// This command checks the structure and order of the entries, every signature, the chain of service
/// identities, and any snapshots in the ledger directory or in --snapshots. Errors include the file
/// name and sequence number. Ledgers written by CCF 1 to 8 are also supported.
///
/// The ledger must belong to the service in --service-cert, or else in your profile. If you have
/// neither, or pass a member certificate or a service certificate from before a recovery, the command
/// exits with code 2. To use a certificate from before a recovery, pass the ID of the current service
/// certificate with --successor.
///
/// If a node joined an existing service, its ledger starts from a snapshot. That snapshot is required
/// for verification (see --snapshots).
///
/// Anyone who holds the service keys could rewrite the transactions that follow the latest member
/// acknowledgement. The output shows the position of that acknowledgement. To detect a rewritten or
/// truncated ledger, pass an older backup or a receipt with --earlier. The command exits with code 11
/// if the ledger conflicts with that backup or receipt.
///
///   cgs ledger verify my-service/ledger --service-cert service_cert.pem
///   cgs ledger verify copy --service-cert service_cert.pem --earlier copy-of-june
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct VerifyArgs {
    /// The ledger directory, a node's directory, or a backup created by `cgs service backup`
    dir: PathBuf,
    /// The certificate that must be the ledger's latest service certificate [default: the certificate in your profile]
    #[arg(long, value_name = "PEM")]
    service_cert: Option<PathBuf>,
    /// The ID of the certificate that replaced --service-cert in a recovery (64 hex digits). Obtain it from a member
    #[arg(long, value_name = "ID", requires = "service_cert", value_parser = process::arguments::hex::<64>)]
    successor: Option<String>,
    /// Check only that the ledger is internally consistent, which a forged ledger can be. CCF 1 ledgers need this
    #[arg(long, conflicts_with = "service_cert")]
    any_service: bool,
    /// An additional directory to search for snapshots (can be repeated)
    #[arg(long, value_name = "DIR")]
    snapshots: Vec<PathBuf>,
    /// Read only committed files, which no longer change
    #[arg(long)]
    committed_only: bool,
    /// Include files from an unfinished recovery
    #[arg(long)]
    recovery: bool,
    /// Check that the ledger extends an older backup, a receipt or a profile's pinned receipt (can be repeated)
    #[arg(long, value_name = "DIR|FILE")]
    earlier: Vec<PathBuf>,
    /// Fail if the last transaction is incomplete, which can happen if the node is running or was killed
    #[arg(long)]
    strict: bool,
}

/// Show what each transaction in a ledger wrote
///
/// Private tables remain encrypted. This command checks the ledger's structure but does not verify
/// signatures. With --output json, each transaction is printed on its own line.
///
///   cgs ledger show my-service/ledger --table 'proposals|members' --seqno 1..100
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct ShowArgs {
    /// The ledger directory, a node's directory, or a backup created by `cgs service backup`
    dir: PathBuf,
    /// Show only tables whose names match this regular expression
    #[arg(long, value_name = "RE")]
    table: Option<Regex>,
    /// Show only this inclusive range of sequence numbers: A..B, A.., ..B or A
    #[arg(long, value_name = "A..B", value_parser = parse_seqno_range, default_value = "1..")]
    seqno: RangeInclusive<u64>,
}

fn parse_seqno_range(text: &str) -> Result<RangeInclusive<u64>, String> {
    let number = |part: &str, default| match part {
        "" => Ok(default),
        part => part.parse::<u64>().map_err(|_| format!("{part:?} is not a sequence number")),
    };
    let (first, last) = match text.split_once("..") {
        Some((first, last)) => (number(first, 1)?, number(last.strip_prefix('=').unwrap_or(last), u64::MAX)?),
        None => (number(text, 1)?, number(text, 1)?),
    };
    if first <= last {
        Ok(first..=last)
    } else {
        Err(format!("the start of the range ({first}) is greater than the end ({last})"))
    }
}

pub(crate) fn run(verb: &LedgerCommand, context: &Context) -> Result {
    match verb {
        LedgerCommand::Verify(args) => verify(args, context),
        LedgerCommand::Show(args) => show(args, context),
    }
}

fn verify(args: &VerifyArgs, context: &Context) -> Result {
    let (directory, beside) = resolve_directories(&args.dir)?;
    let expected = if args.any_service { None } else { ExpectedService::read(args.service_cert.as_deref(), context)? };
    let options = Options {
        selection: Selection { committed_only: args.committed_only, recovery: args.recovery },
        service: None,
        secrets: None,
        incomplete_tail: !args.strict,
    };
    let others: Vec<&Path> = args.snapshots.iter().chain(&beside).map(PathBuf::as_path).collect();
    let line = ProgressLine::for_directory(&directory);
    let mut show = |progress: Progress| {
        let at = format_args!("verified (transaction {} in {})", progress.seqno, progress.file);
        line.show(progress.bytes, at);
    };
    let (mut members, mut roots) = (AcknowledgedHistory::default(), SignedRoots::default());
    let report = verify_and_read_with(&directory, &others, options, &mut show, &mut |entries| {
        members.take(entries);
        if !args.earlier.is_empty() {
            roots.record_entries(entries);
        }
    });
    line.end();
    note_strays(&directory, context);
    let report = report?;
    let mut succession = None;
    if let Some((file, service)) = expected.as_ref().map(ExpectedService::parts) {
        succession = describe_recoveries(&report, service, args.successor.as_deref());
        if succession.is_none() {
            check_service(&report, file, service, &directory)?;
        }
    } else if !args.any_service {
        return Err(missing_certificate());
    }
    let mut earlier = Vec::new();
    for kept in &args.earlier {
        earlier.push((kept, roots.check(kept, &report)?));
    }
    let exposed = private_keys(&directory, options.selection)?;
    let (signed, last) = members.extent();
    let mut shown = with_exposed_keys(value(&report), &exposed);
    extend(&mut shown, "", json!({ "signedByMembers": signed }));
    context.show(&shown, || {
        let mut table = text(&report, context.verbose);
        table.pair("acknowledged", describe_acknowledged_range(signed, last));
        if let Some(count) = succession {
            table.pair("successor", format!("matches --successor, {count} after --service-cert"));
        }
        for (kept, at) in &earlier {
            let at = at.map(|at| format!(" (transaction {at})")).unwrap_or_default();
            table.pair("extends", format!("{}{at}", kept.display()));
        }
        table.to_string() + &exposed_keys_text(&exposed)
    })?;
    let left_out = count_excluded_recovery_files(&directory, options.selection)?;
    if left_out > 0 {
        context.note(format!(
            "warning: skipped {} from an unfinished recovery. Use --recovery to verify the recovery as well",
            pluralise(left_out as u64, "file")
        ));
    }
    Ok(())
}

/// Describes how many recoveries have happened since the service used the certificate `earlier`, for example "2
/// recoveries". Returns `None` if there were none, or unless `successor` is the ID of the current service certificate.
fn describe_recoveries(report: &Report, earlier: &Certificate, successor: Option<&str>) -> Option<String> {
    let present = report.services.last().map(|seen| seen.certificate.id());
    if present.as_deref() != Some(successor?) {
        return None;
    }
    let keys = report.services.iter().map(|seen| seen.certificate.spki_der());
    let mut later: Vec<&[u8]> = keys.skip_while(|key| *key != earlier.spki_der()).collect();
    later.dedup();
    match later.len() {
        0 | 1 => None,
        2 => Some("one recovery".into()),
        more => Some(format!("{} recoveries", more - 1)),
    }
}

/// Prints a note about files in a ledger directory that were ignored because they are not part of the ledger.
pub(crate) fn note_strays(directory: &Path, context: &Context) {
    // Ignore a failure to list the directory, because the command itself reports an unreadable directory.
    let others = files::others(directory).unwrap_or_default();
    if others.is_empty() {
        return;
    }
    let names = others.iter().take(MAX_LISTED_FILES).map(|name| format!("{name:?}")).join(", ");
    let more = match others.len().saturating_sub(MAX_LISTED_FILES) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    context.note(format!("note: ignored files that are not part of this ledger: {names}{more}"));
}

/// Counts the recovery files that `selection` excludes.
fn count_excluded_recovery_files(directory: &Path, selection: Selection) -> Result<usize> {
    let names = if selection.recovery { Vec::new() } else { files::names(directory)? };
    let chunks = names.iter().filter_map(|name| name.parse::<ChunkName>().ok());
    Ok(chunks.filter(|name| name.recovery && !name.ignored).count())
}

fn value(report: &Report) -> serde_json::Value {
    let id = |tx_id: Option<client::TxId>| tx_id.map(|tx_id| tx_id.to_string());
    let services = report.services.iter().map(
        |seen| json!({ "since": seen.since.to_string(), "status": seen.status, "certificate": seen.certificate.id() }),
    );
    let snapshots = report.snapshots.iter().map(
        |seen| json!({ "file": seen.name.to_string(), "seqno": seen.name.seqno, "by": voucher_label(seen.voucher) }),
    );
    json!({
        "verified": id(report.verified),
        "first": id(report.first),
        "last": id(report.last),
        "files": report.chunks,
        "signatures": report.signatures,
        "coseSignatures": report.cose_signatures,
        "endorsements": report.endorsements,
        "privateTransactions": report.private,
        "unverifiedTail": report.unverified_tail(),
        "incompleteTailBytes": report.incomplete_tail,
        "services": services.collect::<Vec<_>>(),
        "snapshots": snapshots.collect::<Vec<_>>(),
    })
}

/// Returns the JSON label for the source that vouches for a snapshot.
fn voucher_label(voucher: Voucher) -> Option<&'static str> {
    match voucher {
        Voucher::Ledger => Some("ledger"),
        Voucher::Receipt => Some("receipt"),
        Voucher::Nothing => None,
    }
}

/// Describes which part of a ledger members have acknowledged. An audit also verifies votes, so it may confirm a longer
/// part.
fn describe_acknowledged_range(signed: u64, last: u64) -> String {
    let (part, rest) = match signed {
        0 => ("no transactions".into(), "This result relies"),
        _ => (format!("transactions 1 to {signed} of {last}, by at least one member"), "Later transactions rely"),
    };
    format!("{part}\n{rest} on the service's signature alone. To also check members' votes, run `cgs audit report`")
}

fn text(report: &Report, verbose: bool) -> Table {
    let id = |tx_id: Option<client::TxId>| tx_id.map_or_else(|| "-".into(), |tx_id| tx_id.to_string());
    let mut table = Table::pairs();
    table.pair("verified", format!("transactions {} to {}", id(report.first), id(report.verified)));
    if verbose {
        table.pair("files", report.chunks);
        table.pair("signatures", format!("{} ({} by the service)", report.signatures, report.cose_signatures));
        table.pair("private", format!("{} with encrypted writes", pluralise(report.private, "transaction")));
    }
    for (number, identity) in identities(&report.services).into_iter().enumerate() {
        table.pair(if number == 0 { "service" } else { "recovered as" }, identity);
    }
    for seen in &report.snapshots {
        let name = seen.name;
        match voucher_label(seen.voucher) {
            Some(by) if verbose => table.pair("snapshot", format!("{name}, verified against the {by}")),
            Some(_) => {}
            None => table.pair("WARNING", format!("{name} is not yet covered by a signature")),
        }
    }
    if report.unverified_tail() > 0 {
        let tail = pluralise(report.unverified_tail(), "transaction");
        table.pair("WARNING", format!("{tail} after the last signature could not be verified"));
    }
    if report.incomplete_tail > 0 {
        let bytes = pluralise(report.incomplete_tail, "byte");
        table.pair(
            "note",
            format!("the last transaction is incomplete ({bytes}), because the node is running or was killed"),
        );
    }
    table
}

/// Describes each service identity by its certificate, its first transaction and its last status.
fn identities(services: &[ServiceSeen]) -> Vec<String> {
    let same = |a: &ServiceSeen, b: &ServiceSeen| a.certificate.spki_der() == b.certificate.spki_der();
    let describe = |seen: &[ServiceSeen]| {
        let first = seen.first()?;
        let last = seen.last()?;
        // Find the transaction that set the identity's last status. The last entry may only be a certificate renewal,
        // which does not change the status.
        let since = seen.iter().rev().take_while(|seen| seen.status == last.status).last()?.since;
        Some(format!("{} (from transaction {}, {} since {since})", last.certificate.id(), first.since, last.status))
    };
    services.chunk_by(same).filter_map(describe).collect()
}

fn show(args: &ShowArgs, context: &Context) -> Result {
    let wanted = |name: &str| args.table.as_ref().is_none_or(|table| table.is_match(name));
    let filter = Filter {
        seqnos: args.seqno.clone(),
        table: args.table.is_some().then_some(&wanted as &dyn Fn(&str) -> bool),
        ..Filter::default()
    };
    let directory = resolve_ledger_directory(&args.dir)?;
    files::check_ledger(&directory)?;
    note_strays(&directory, context);
    // Once printing fails, for example because `head` closed the pipe, the remaining records are read but not printed.
    let mut printed = Ok(());
    let mut is_empty = true;
    show_directory(&directory, &filter, |record| {
        is_empty = false;
        if printed.is_ok() {
            printed = print(&record, context);
        }
    })?;
    if is_empty {
        return Err(nothing_to_show(args)?);
    }
    Ok(printed?)
}

/// Returns an error that explains an empty result: the sequence numbers are out of range, or no table matches.
fn nothing_to_show(args: &ShowArgs) -> Result<TaskError> {
    let Some(there) = seqnos_of(&resolve_ledger_directory(&args.dir)?, Selection::default())? else {
        return Ok(usage!("{}: this ledger has no transactions yet", args.dir.display()));
    };
    let first = *args.seqno.start().max(there.start());
    let last = *args.seqno.end().min(there.end());
    let dir = args.dir.display();
    Ok(TaskError::usage(match &args.table {
        Some(table) if first <= last => {
            format!("{dir}: transactions {first} to {last} did not write to any table matching {:?}", table.as_str())
        }
        _ => format!(
            "{dir}: --seqno is out of range. This ledger contains transactions {} to {}",
            there.start(),
            there.end()
        ),
    }))
}

fn print(record: &Record, context: &Context) -> std::io::Result<()> {
    if context.output.is_json() {
        return context.output.row(visible_in_json(&json!(record).to_string()));
    }
    let private = match record.private_bytes {
        0 => String::new(),
        bytes => format!(", {bytes} bytes encrypted"),
    };
    let line = |text: String| context.output.row(visible(&text));
    line(format!("{}.{} ({} bytes{private})", record.view, record.seqno, record.size))?;
    for table in &record.tables {
        line(format!("  {}", table.name))?;
        for write in &table.writes {
            let value = write.value.as_ref().map_or_else(|| "(removed)".into(), readable_value);
            let value = value.trim_end().replace('\n', "\n      ");
            line(format!("    {} = {value}", write.key))?;
        }
    }
    Ok(())
}

/// Formats a value. Multi-line text inside JSON, such as a contract, starts on the line below its key.
fn readable_value(value: &Shown) -> String {
    let text = value.to_string();
    let json = Some(&text).filter(|text| text.contains("\\n"));
    match json.and_then(|json| strict_input::json::from_storable_json(json.as_bytes()).ok()) {
        Some(json) => format!("\n{}", text_diff::lines(&json)),
        None => text,
    }
}

// Reports private keys found in the public part of a ledger. Only their locations are shown, never their values.

/// Maximum number of exposed keys to list in text output. JSON output lists all of them.
const MAX_LISTED_EXPOSED_KEYS: usize = 20;

/// Adds the locations of exposed private keys to a JSON report as `privateKeys`.
pub(crate) fn with_exposed_keys(mut report: Value, exposed: &[ExposedRecord]) -> Value {
    let record = |record: &ExposedRecord| {
        json!({
            "transactionId": record.tx_id.to_string(),
            "table": record.table,
            "key": record.key,
            "place": record.found.place,
            "form": record.found.form,
        })
    };
    let exposed: Vec<Value> = exposed.iter().map(record).collect();
    extend(&mut report, "", json!({ "privateKeys": exposed }));
    report
}

/// Returns a warning about exposed private keys to append to a report, or an empty string if there are none.
pub(crate) fn exposed_keys_text(exposed: &[ExposedRecord]) -> String {
    if exposed.is_empty() {
        return String::new();
    }
    let mut text = String::from(
        "\nWARNING: the public part of this ledger contains private keys. They cannot be removed, and anyone with a \
         copy of the ledger can read them. Their owners must replace these keys.\n",
    );
    for ExposedRecord { tx_id, table, key, found, .. } in exposed.iter().take(MAX_LISTED_EXPOSED_KEYS) {
        text += &format!("  {tx_id}: {found}, record {} of {table}\n", one_line(&key.to_string()));
    }
    if exposed.len() > MAX_LISTED_EXPOSED_KEYS {
        text +=
            &format!("  and {} more (use --output json to list them all)\n", exposed.len() - MAX_LISTED_EXPOSED_KEYS);
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_inside_json_is_shown_as_text() {
        let shown = |value: &str| readable_value(&Shown::from(value.as_bytes()));
        assert_eq!(shown(r#""§ 1\n§ 2""#), "\n§ 1\n§ 2");
        assert_eq!(shown(r#"{"data":"§ 1\n§ 2\n"}"#), "\n{\n  \"data\": |\n    | § 1\n    | § 2\n}");
        assert_eq!(shown(r#"{"state":"Open"}"#), r#"{"state":"Open"}"#);
        assert_eq!(shown("-----BEGIN A-----\nAA==\n"), "-----BEGIN A-----\nAA==\n");
    }

    #[test]
    fn seqno_ranges_are_parsed() {
        assert_eq!(parse_seqno_range("3..7"), Ok(3..=7));
        assert_eq!(parse_seqno_range("3..=7"), Ok(3..=7));
        assert_eq!(parse_seqno_range("3.."), Ok(3..=u64::MAX));
        assert_eq!(parse_seqno_range("..7"), Ok(1..=7));
        assert_eq!(parse_seqno_range("5"), Ok(5..=5));
        for bad in ["x", "7..3", "1..x", "-1"] {
            assert!(parse_seqno_range(bad).is_err(), "{bad}");
        }
    }
}
