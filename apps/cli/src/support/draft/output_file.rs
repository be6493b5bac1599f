//! Saves a contract or document to a file, without overwriting local edits.

use std::path::{Path, PathBuf};

use serde_json::Value;
use tasks::{
    CurrentText,
    error::{Exit, Result, bail},
    files,
};

use super::{TextTarget, fetch_version};

/// Paths that refer to a stream, even if the shell has redirected the stream to a regular file.
const STREAMS: [&str; 3] = ["/dev/stdout", "/dev/stderr", "/dev/fd"];

/// Options of the `show` commands that save the content to a file.
#[derive(Debug, Default, clap::Args)]
pub(crate) struct OutputFile {
    /// Save the content to this file. An existing file is overwritten only if it has no local edits
    #[arg(long, value_name = "FILE")]
    to: Option<PathBuf>,
    /// Overwrite the file even if it has local edits
    #[arg(long, requires = "to")]
    force: bool,
}

impl OutputFile {
    pub(crate) fn path(&self) -> Option<&Path> {
        self.to.as_deref()
    }
}

impl TextTarget<'_> {
    /// Writes `content` to the output file, if one was given. For a sealed text, only the current user can read the
    /// file.
    pub(crate) async fn save(&self, output: &OutputFile, content: &Value, is_sealed: bool) -> Result {
        let Some(file) = output.path() else { return Ok(()) };
        // --force does not replace a private key, so it must not be suggested for one.
        files::refuse_key(file)?;
        if !output.force && self.has_local_edits(file, content).await? {
            bail!(
                "refusing to overwrite {}, because it does not match any available version of {} and may contain your \
                 edits. Use --force to overwrite it, or choose another file name",
                file.display(),
                self.id
            );
        }
        if is_sealed { files::write_private(file, content) } else { files::write(file, content) }
    }

    /// Whether replacing the file with `content` would lose something that the service cannot return.
    async fn has_local_edits(&self, file: &Path, content: &Value) -> Result<bool> {
        // An empty file holds no edits. Scripts often pass one that `mktemp` created.
        let has_content = file.metadata().is_ok_and(|found| found.is_file() && found.len() > 0);
        if !has_content || STREAMS.iter().any(|stream| file.starts_with(stream)) {
            return Ok(false);
        }
        let Ok(text) = files::text(file) else { return Ok(true) };
        let json = files::parse(file, &text).ok();
        let local = [Some(Value::from(text)), json].map(|data| data.map(|data| self.text_of(data)));
        let is_same = |version: &Value| local.iter().flatten().any(|local| local == version);
        if is_same(content) {
            return Ok(false);
        }
        let current = tasks::if_found(self.fetch_current().await)?;
        if current.as_ref().is_some_and(|current| is_same(&current.data)) {
            return Ok(false);
        }
        let draft = || current.as_ref().map_or(self.kind.draft(None, self.id), CurrentText::draft);
        let versions = tasks::if_found(self.session.draft_versions(draft())?.all().await)?.unwrap_or_default();
        for version in versions.iter().rev() {
            match fetch_version(draft(), &version.version, self.session).await {
                Ok(previous) if is_same(&self.text_of(previous.data.clone())) => return Ok(false),
                // Keep looking after a refusal, which rules out only this version: the service does not keep previous
                // versions of a sealed text. Return any other error.
                Err(why) if !matches!(why.exit(), Exit::Failed | Exit::Refused) => return Err(why),
                _ => {}
            }
        }
        Ok(true)
    }
}
