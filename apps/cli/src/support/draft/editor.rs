//! Opens a temporary file in the user's editor.

use std::{
    fs::Permissions,
    io::{self, BufRead, IsTerminal, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use rustix::fs::{Access, access};
use tasks::{
    error::{Result, TaskError, bail, usage},
    files,
};
use tempfile::TempDir;
use tokio::signal::unix::{SignalKind, signal};

use crate::output::{confirmation::has_terminal, visible};

/// Memory-backed directories, in order of preference.
const MEMORY_BACKED_DIRS: [&str; 1] = ["/dev/shm"];
/// Maximum number of characters of an ID to use in a file name.
const MAX_NAME_CHARS: usize = 64;

/// A private temporary file for editing. Unless it is [kept](Self::keep), the file is removed along with its directory,
/// which also holds the editor's backup files.
pub(super) struct EditedFile {
    directory: TempDir,
    path: PathBuf,
    /// The content that cgs last wrote to the file.
    written: String,
    /// Whether the editor last exited without changes but may still have the file open in a window.
    is_perhaps_open: bool,
}

/// GUI editors that exit immediately by default, each with the option that makes it wait.
const GUI_EDITORS: [(&[&str], &str); 6] = [
    (
        &[
            "zed",
            "zeditor",
            "atom",
            "pulsar",
            "code",
            "code-insiders",
            "code-oss",
            "codium",
            "vscodium",
            "cursor",
            "windsurf",
            "subl",
            "sublime_text",
            "gedit",
            "pluma",
            "xed",
            "mate",
            "bbedit",
            "idea",
            "pycharm",
            "webstorm",
            "rustrover",
        ],
        "--wait",
    ),
    (&["gvim", "mvim"], "--nofork"),
    (&["kate"], "--block"),
    (&["mousepad"], "--disable-server"),
    (&["geany"], "--new-instance"),
    (&["gnome-text-editor"], "--standalone"),
];
/// Short forms of the wait options in `GUI_EDITORS`.
const SHORT_WAIT_FLAGS: [&str; 5] = ["-w", "-f", "-b", "-i", "-s"];
/// Terminal editors, which exit only when the user has finished.
const TERMINAL_EDITORS: [&str; 16] = [
    "vi",
    "vim",
    "nvim",
    "view",
    "nano",
    "pico",
    "emacs",
    "emacsclient",
    "ed",
    "ex",
    "micro",
    "hx",
    "helix",
    "kak",
    "joe",
    "mcedit",
];

/// Adds a wait option to an editor's command line where one is needed. Also returns whether the editor is known to wait
/// until the file is closed.
fn blocking_command(editor: &str) -> (String, bool) {
    let words: Vec<&str> = editor.split_whitespace().collect();
    // Skip any environment variable assignments to find the program name.
    let program = words.iter().find(|word| !word.contains('=') && **word != "env").copied().unwrap_or_default();
    let program = program.trim_matches(['"', '\'']).rsplit('/').next().unwrap_or_default();
    if TERMINAL_EDITORS.contains(&program) {
        return (editor.to_owned(), true);
    }
    match GUI_EDITORS.iter().find(|(names, _)| names.contains(&program)) {
        Some((_, option)) if words.iter().any(|word| word == option || SHORT_WAIT_FLAGS.contains(word)) => {
            (editor.to_owned(), true)
        }
        Some((_, option)) => (format!("{editor} {option}"), true),
        None => (editor.to_owned(), false),
    }
}

impl EditedFile {
    /// Writes `text` to a new temporary file. A sealed text goes in a memory-backed directory if the system has one.
    pub(super) fn create(id: &str, extension: &str, text: &str, is_sealed: bool) -> Result<Self> {
        let base = is_sealed.then(memory_backed_dir).flatten().unwrap_or_else(std::env::temp_dir);
        let directory =
            tempfile::Builder::new().prefix("cgs-").permissions(Permissions::from_mode(0o700)).tempdir_in(&base);
        let directory = directory.map_err(TaskError::file(base.as_path()))?;
        let name: String = id.chars().take(MAX_NAME_CHARS).collect();
        let path = directory.path().join(format!("{name}.{extension}"));
        let mut file = Self { directory, path, written: String::new(), is_perhaps_open: false };
        file.write(text)?;
        Ok(file)
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    pub(super) fn write(&mut self, text: &str) -> Result {
        files::save_private(&self.path, text)?;
        text.clone_into(&mut self.written);
        Ok(())
    }

    /// Opens the editor, waits for it to exit and returns the text. A trailing newline does not count as a change,
    /// because editors add it automatically.
    pub(super) async fn edit(&mut self) -> Result<String> {
        let has_waited = open(&self.path).await?;
        if !has_waited && !self.is_changed() {
            wait_for_window().await?;
        }
        self.is_perhaps_open = !has_waited && !self.is_changed();
        let mut text = files::text(&self.path)?;
        if !self.written.ends_with('\n') && text.ends_with('\n') {
            text.pop();
        }
        Ok(text)
    }

    /// Whether an editor window may still have the file open, in which case the file must be kept.
    pub(super) fn is_perhaps_open(&self) -> bool {
        self.is_perhaps_open
    }

    /// Whether the file's content differs from what cgs last wrote.
    pub(super) fn is_changed(&self) -> bool {
        std::fs::read(&self.path).map_or(true, |bytes| bytes != self.written.as_bytes())
    }

    /// Prevents the file from being removed, and returns its path.
    pub(super) fn keep(self) -> PathBuf {
        // `keep` only cancels the removal of the temporary directory, so the file's path stays valid.
        let _ = self.directory.keep();
        self.path
    }
}

/// Returns a memory-backed directory that the user can write to.
fn memory_backed_dir() -> Option<PathBuf> {
    let own = std::env::var_os("XDG_RUNTIME_DIR").map(PathBuf::from).filter(|path| path.is_absolute());
    let mut all = own.into_iter().chain(MEMORY_BACKED_DIRS.map(PathBuf::from));
    all.find(|path| path.is_dir() && access(path, Access::WRITE_OK | Access::EXEC_OK).is_ok())
}

/// Prompts the user to press Enter after saving the file in a GUI editor. Returns immediately if there is no terminal
/// to prompt on.
async fn wait_for_window() -> Result {
    if !has_terminal() {
        return Ok(());
    }
    eprint!(
        "The editor exited without making any changes. If the file is still open in a window, save it there, then \
         press Enter "
    );
    let answered = tokio::task::spawn_blocking(|| io::stdin().lock().read_line(&mut String::new()));
    answered.await.map_err(io::Error::other)??;
    Ok(())
}

/// Runs the editor given by `$VISUAL` or `$EDITOR`, which may include arguments. Returns whether the editor is known to
/// wait for the user.
async fn open(file: &Path) -> Result<bool> {
    let named = ["VISUAL", "EDITOR"]
        .into_iter()
        .find_map(|name| std::env::var(name).ok().filter(|text| !text.trim().is_empty()));
    let editor = match named {
        Some(editor) => editor,
        None if io::stdin().is_terminal() => "vi".to_owned(),
        None => {
            bail!("no editor is configured. Set the EDITOR environment variable, for example EDITOR=nano");
        }
    };
    let (editor, waits) = blocking_command(&editor);
    let mut command = tasks::program::tool("sh");
    command.arg("-c").arg(format!("{editor} \"$@\"")).arg("sh").arg(file);
    // Ignore Ctrl-C in this process while the editor runs, since it is meant for the editor.
    let _interrupts = signal(SignalKind::interrupt())?;
    let status = tokio::task::spawn_blocking(move || command.status()).await.map_err(io::Error::other)??;
    if status.success() {
        return Ok(waits);
    }
    Err(usage!("nothing was written, because the editor ({editor}) failed ({status})"))
}

/// Asks the user whether to edit the text again. Returns `false` if there is no terminal.
pub(super) fn confirm_edit_again(why: &str) -> Result<bool> {
    if !has_terminal() {
        return Ok(false);
    }
    let mut terminal = io::stderr().lock();
    write!(terminal, "{}\nedit it again? [Y/n] ", visible(why))?;
    terminal.flush()?;
    let mut answer = String::new();
    let is_answered = io::stdin().lock().read_line(&mut answer)? > 0;
    Ok(is_answered && matches!(answer.trim().to_lowercase().as_str(), "" | "y" | "yes"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn gui_editors_get_wait_option() {
        for (editor, command) in [
            ("zed", "zed --wait"),
            ("/usr/bin/code -n", "/usr/bin/code -n --wait"),
            ("LANG=C subl -w", "LANG=C subl -w"),
            ("gvim", "gvim --nofork"),
            ("vim", "vim"),
        ] {
            assert_eq!(blocking_command(editor), (command.to_owned(), true));
        }
        assert_eq!(blocking_command("./my-editor"), ("./my-editor".to_owned(), false));
    }

    #[test]
    fn files_are_private_and_removed_unless_kept() {
        let id = format!("{}:x", "a".repeat(200));
        for is_sealed in [false, true] {
            let file = EditedFile::create(&id, "json", "{}\n", is_sealed).unwrap();
            let directory = file.path().parent().unwrap().to_path_buf();
            assert_eq!(directory.metadata().unwrap().permissions().mode() & 0o777, 0o700);
            assert!(!file.is_changed());
            std::fs::write(directory.join("backup~"), "{}").unwrap();
            drop(file);
            assert!(!directory.exists());
        }
        let file = EditedFile::create("c", "txt", "a", false).unwrap();
        std::fs::write(file.path(), "b").unwrap();
        assert!(file.is_changed());
        let kept = file.keep();
        assert_eq!(std::fs::read_to_string(&kept).unwrap(), "b");
        std::fs::remove_dir_all(kept.parent().unwrap()).unwrap();
    }
}
