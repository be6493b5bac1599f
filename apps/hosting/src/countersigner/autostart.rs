//! The systemd user unit that starts a profile's countersigner again after a reboot.

use std::{
    env, fs,
    os::unix::fs::symlink,
    path::{self, Path, PathBuf},
};

use tasks::{
    error::{Result, TaskError},
    new_file,
};

/// The directory whose existence means that systemd runs this machine, as in `sd_booted(3)`.
const SYSTEMD: &str = "/run/systemd/system";

/// Returns the unit's file and the link that enables it, or `None` without systemd or a home directory.
fn files(directory: &Path) -> Option<[PathBuf; 2]> {
    let variable = |name| env::var_os(name).filter(|value| !value.is_empty()).map(PathBuf::from);
    let config = variable("XDG_CONFIG_HOME").or_else(|| Some(variable("HOME")?.join(".config")));
    let units = config.filter(|_| Path::new(SYSTEMD).is_dir())?.join("systemd/user");
    let id = crypto::sha256_hex(path::absolute(directory).ok()?.as_os_str().as_encoded_bytes());
    let name = format!("cgs-countersigner-{id:.12}.service");
    Some([units.join(&name), units.join("default.target.wants").join(name)])
}

/// Enables a unit that runs this program with `arguments`, for the countersigner whose files are in `directory`.
pub(super) fn install(directory: &Path, arguments: &[PathBuf]) -> Result {
    let Some([file, link]) = files(directory) else {
        return Ok(());
    };
    let passphrase_file = env::var_os(client::PASSPHRASE_FILE).filter(|file| !file.is_empty());
    let passphrase_file = passphrase_file.map(path::absolute).transpose()?;
    let wanted = new_file::directory(&link);
    fs::create_dir_all(wanted).map_err(TaskError::file(wanted))?;
    new_file::replace(&file, unit(&env::current_exe()?, arguments, passphrase_file.as_deref()).as_bytes())?;
    if link.is_symlink() { Ok(()) } else { symlink(&file, &link).map_err(TaskError::file(&link)) }
}

pub(super) fn remove(directory: &Path) -> Result {
    for file in files(directory).into_iter().flatten().rev().filter(|file| file.symlink_metadata().is_ok()) {
        fs::remove_file(&file).map_err(TaskError::file(&file))?;
    }
    Ok(())
}

fn unit(program: &Path, arguments: &[PathBuf], passphrase_file: Option<&Path>) -> String {
    let arguments: String = arguments.iter().map(|word| format!(" \"{}\"", escape(word).replace('$', "$$"))).collect();
    let setting = |file| format!("Environment=\"{}={}\"\n", client::PASSPHRASE_FILE, escape(file));
    format!(
        "[Unit]\nDescription=cgs countersigner\n\n[Service]\nExecStart=\"{}\"{arguments}\n{}\n[Install]\nWantedBy=default.target\n",
        escape(program),
        passphrase_file.map(setting).unwrap_or_default()
    )
}

/// Escapes a word for double quotes, as in `systemd.syntax(7)`, and its specifiers, as in `systemd.unit(5)`.
fn escape(word: &Path) -> String {
    word.as_os_str().as_encoded_bytes().escape_ascii().to_string().replace('%', "%%")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d244_paths_stay_single_words_of_the_unit() {
        let arguments = ["--profile-dir".into(), "/srv/zoë/a \"b\" 100%\n$HOME".into()];
        let unit = unit(Path::new("/opt/my cgs"), &arguments, Some(Path::new("/run/p%")));
        let expected = r#"ExecStart="/opt/my cgs" "--profile-dir" "/srv/zo\xc3\xab/a \"b\" 100%%\n$$HOME""#;
        assert!(unit.lines().any(|line| line == expected), "{unit}");
        assert!(unit.contains("\nEnvironment=\"CGS_PASSPHRASE_FILE=/run/p%%\"\n"), "{unit}");
    }
}
