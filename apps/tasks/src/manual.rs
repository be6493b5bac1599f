//! Tells users where the manual is.

use std::{env, path::Path, sync::OnceLock};

/// Returns a sentence with the manual's location. It has no full stop after a path, which users copy.
pub fn location() -> &'static str {
    static LOCATION: OnceLock<String> = OnceLock::new();
    // On Linux, this is the binary itself, and not a link to it such as pipx and uv install.
    LOCATION.get_or_init(|| location_for(&env::current_exe().unwrap_or_default()))
}

fn location_for(program: &Path) -> String {
    // The Debian package and the wheel install both `bin` and `share` below one directory.
    match program.ancestors().nth(2).map(|prefix| prefix.join("share/doc/cgs/html/index.html")) {
        Some(index) if index.is_file() => format!("The manual is at {}", index.display()),
        _ => "The manual is in docs/ in the source code, and in the release's manual-VERSION.tar.gz.".into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d198_path_is_given_only_if_the_manual_is_installed() {
        let prefix = tempfile::tempdir().unwrap();
        let [program, index] = ["bin/cgs", "share/doc/cgs/html/index.html"].map(|file| prefix.path().join(file));
        std::fs::create_dir_all(index.parent().unwrap()).unwrap();
        for program in [program.as_path(), Path::new("/cgs"), Path::new("")] {
            assert!(location_for(program).contains("docs/ in the source code"), "{}", program.display());
        }
        std::fs::write(&index, "").unwrap();
        assert_eq!(location_for(&program), format!("The manual is at {}", index.display()));
    }
}
