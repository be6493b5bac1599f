//! Metrics of backups and recovery drills, in files for the textfile collector of the Prometheus node exporter.
//!
//! A node cannot report these metrics. It sees downloads, but not whether a backup was verified and stored, and it
//! takes no part in a drill.

use std::path::Path;

use crypto::Certificate;
use tasks::{
    error::{Result, TaskError},
    files,
};

use crate::context::Context;

/// A scheduled command whose last success Prometheus monitors.
#[derive(Debug, Clone, Copy)]
pub(crate) enum MonitoredJob {
    Backup,
    Drill,
}

impl MonitoredJob {
    /// Replaces `file` with the time at which a successful run started. `service` is the identity that signed the
    /// backup in `directory`. The alert rules match its key with the key that the nodes report, so the backup of
    /// another service, or from before a recovery, does not count.
    pub(crate) fn record_success(
        self,
        file: &Path,
        service: &Certificate,
        directory: &Path,
        started: i64,
        context: &Context,
    ) -> Result {
        if file.extension().is_none_or(|extension| extension != "prom") {
            context.note(format!(
                "warning: the node exporter will ignore {}, because its name does not end in .prom",
                file.display()
            ));
        }
        let directory = std::path::absolute(directory).map_err(TaskError::file(directory))?;
        files::save(file, &self.page(&service.public_key()?.id(), &directory, started))
    }

    fn page(self, service_key: &str, directory: &Path, started: i64) -> String {
        let (name, help) = match self {
            Self::Backup => (
                "cgs_backup_last_success_timestamp_seconds",
                "Start time of the last complete ledger backup, in Unix seconds",
            ),
            Self::Drill => (
                "cgs_rehearsal_last_success_timestamp_seconds",
                "Start time of the last recovery drill that a backup passed, in Unix seconds",
            ),
        };
        let directory = directory.to_string_lossy();
        let directory = directory.replace('\\', r"\\").replace('"', "\\\"").replace('\n', r"\n");
        format!(
            "# HELP {name} {help}.\n# TYPE {name} gauge\n\
             {name}{{service_key=\"{service_key}\",directory=\"{directory}\"}} {started}\n"
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_label_is_escaped() {
        let page = MonitoredJob::Backup.page("ab", Path::new("/a\"b\\c\nd"), 7);
        assert_eq!(
            page.lines().last(),
            Some(r#"cgs_backup_last_success_timestamp_seconds{service_key="ab",directory="/a\"b\\c\nd"} 7"#)
        );
    }
}
