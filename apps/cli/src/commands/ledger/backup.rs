use std::path::{Path, PathBuf};

use client::backup::{Backup, Damage, Update};
use crypto::{shell_path, shell_word};
use itertools::Itertools;
use serde_json::json;
use tasks::{
    error::{Exit, Result, TaskError},
    format_size,
    progress::ProgressLine,
};

use crate::{context::Context, support::job_metrics::MonitoredJob};

const MAX_LISTED_FILES: usize = 5;

/// Create or update a backup of the service's ledger and latest snapshot
///
/// Each run downloads only what is new, from the most up-to-date node, and resumes any interrupted
/// download. A file is added to the backup only if it extends the existing ledger and was signed by the
/// service that your profile trusts. If the node's ledger conflicts with the backup, the command fails
/// and leaves the backup unchanged.
///
/// Each run also checks the backup's integrity and downloads any missing or corrupted files again. The
/// command exits with code 3 if no primary confirms that the node it downloaded from is up to date,
/// because the backup may then lack recent transactions.
///
/// Any member can create a backup. You can recover a lost service from it with `cgs service recover`,
/// or inspect it with `cgs ledger verify` and `cgs audit report`. Private tables remain encrypted, but
/// a group of members with enough recovery shares could decrypt them. Protect the backup as you would
/// other consortium documents.
///
///   cgs service backup /backups/cgs
#[derive(Debug, clap::Args)]
#[command(verbatim_doc_comment)]
pub(crate) struct BackupArgs {
    /// The backup directory. On the first run, it must be empty or not yet exist
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// After a complete backup, write its time to this file for the Prometheus node exporter
    #[arg(long, value_name = "FILE")]
    metrics_file: Option<PathBuf>,
}

pub(crate) async fn run(args: &BackupArgs, context: &Context) -> Result {
    let directory = std::path::absolute(&args.dir).map_err(TaskError::file(&args.dir))?;
    let started = client::now();
    let service = context
        .online(async |session| {
            let mut backup = Backup::open(&directory).await?;
            let is_new = backup.last().is_none();
            let mut shown: Option<(String, ProgressLine)> = None;
            let updated = backup
                .update(session, &mut |progress| {
                    if shown.as_ref().is_none_or(|(file, _)| *file != progress.file) {
                        let line = ProgressLine::for_bytes(progress.total);
                        if let Some((_, before)) = shown.replace((progress.file.clone(), line)) {
                            before.end();
                        }
                    }
                    if let Some((file, line)) = &shown {
                        line.show(progress.done, format_args!("of {file} downloaded"));
                    }
                })
                .await;
            if let Some((_, line)) = shown {
                line.end();
            }
            let update = updated?;
            let value = json!({
                "directory": directory, "files": update.files, "bytes": update.bytes, "verified": update.verified,
                "restored": update.restored, "confirmed": update.is_confirmed,
            });
            context.show(&value, || text(&update, &directory.display().to_string()))?;
            if !update.restored.is_empty() {
                context.note(repair_warning(&update.restored));
            }
            if !update.is_confirmed {
                let url = session.connection().url();
                context.remark(&format!(
                    "the backup may be missing recent transactions: no primary confirmed that the node at {url} is \
                     up to date, and no other known node has a longer ledger. See `cgs node list`"
                ));
                return Err(TaskError::Verdict(Exit::Unreachable));
            }
            // Without a terminal, the backup is probably scheduled already.
            if is_new && context.is_interactive() {
                let program = std::env::current_exe()?;
                let profiles = std::path::absolute(context.profiles()?.directory())?;
                let metrics = args.metrics_file.as_ref().map(std::path::absolute).transpose()?;
                let line = crontab_line(&program, &profiles, &session.profile, &directory, metrics.as_deref());
                context.note(format!(
                    "next: schedule an hourly backup, for example by adding this line with `crontab -e`:\n  {line}"
                ));
            }
            Ok(session.connection().service().clone())
        })
        .await?;
    args.metrics_file
        .as_deref()
        .map_or(Ok(()), |file| MonitoredJob::Backup.record_success(file, &service, &directory, started, context))
}

/// Returns a crontab line that runs the backup every hour. Cron does not have the shell's `PATH` or settings, so both
/// are spelled out, and `%` is escaped because cron treats it as the end of the command.
fn crontab_line(program: &Path, profiles: &Path, profile: &str, directory: &Path, metrics: Option<&Path>) -> String {
    let [program, profiles, directory] = [program, profiles, directory].map(shell_path);
    let profile = shell_word(profile);
    let metrics = metrics.map(|file| format!(" --metrics-file {}", shell_path(file)));
    let metrics = metrics.unwrap_or_default();
    let command = format!("{program} --profile-dir {profiles} --profile={profile} service backup {directory}{metrics}");
    format!("0 * * * * {} > /dev/null", command.replace('%', "\\%"))
}

fn text(update: &Update, directory: &str) -> String {
    let new = match update.files.len() {
        0 => "no new files".to_owned(),
        1 => format!("1 new file, {}", format_size(update.bytes)),
        files => format!("{files} new files, {}", format_size(update.bytes)),
    };
    let last = update.verified.as_deref().unwrap_or("-");
    format!("{new}; the backup in {directory} is complete up to transaction {last}")
}

/// Returns a warning about backup files that were lost or corrupted on disk and have been downloaded again.
fn repair_warning(restored: &[Damage]) -> String {
    let mut named = restored.iter().take(MAX_LISTED_FILES).map(|damage| format!("{}: {}", damage.file, damage.fault));
    let named = named.join("; ");
    let others = match restored.len().saturating_sub(MAX_LISTED_FILES) {
        0 => String::new(),
        others => format!("; and {others} more"),
    };
    format!(
        "warning: the backup was damaged on disk: {named}{others}. The affected files were downloaded again, and the \
         backup is now intact"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn crontab_line_does_not_depend_on_shell_settings() {
        let line = crontab_line(
            Path::new("/usr/local/bin/cgs"),
            Path::new("/srv/ada/cgs"),
            "ada",
            Path::new("/backups/100%"),
            Some(Path::new("/metrics/backup.prom")),
        );
        let command = "/usr/local/bin/cgs --profile-dir /srv/ada/cgs --profile=ada service backup";
        assert!(line.starts_with(&format!("0 * * * * {command} ")), "{line}");
        let end = " --metrics-file /metrics/backup.prom > /dev/null";
        assert!(line.contains("100\\%") && line.ends_with(end), "{line}");
    }

    #[test]
    fn sizes_have_one_decimal() {
        assert_eq!([950, 5_300_000, 2_040_000_000].map(format_size), ["0.9 kB", "5.3 MB", "2.0 GB"]);
    }
}
