//! Builds the Python wheel that installs the `cgs` binary, its list of images and the manual.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use super::{Release, ReleaseImages, elf::ElfRequirements, shell::command};
use crate::{
    Result,
    places::{command_output, repository},
};

/// Writes the wheel to `directory`, and returns its path. The file `notices` has the licences of the binary's libraries.
pub(super) fn write(
    binary: &Path,
    notices: &Path,
    images: &ReleaseImages,
    manual: Option<&Path>,
    directory: &Path,
    release: &Release,
) -> Result<PathBuf> {
    let list = tempfile::NamedTempFile::new()?;
    fs::write(&list, images.text())?;
    command_output(&mut build_command(binary, notices, list.path(), manual, directory, release)?).map(PathBuf::from)
}

fn build_command(
    binary: &Path,
    notices: &Path,
    images: &Path,
    manual: Option<&Path>,
    directory: &Path,
    release: &Release,
) -> Result<Command> {
    let platform = ElfRequirements::from_binary(binary)?.wheel_platform()?;
    let (script, version) = (repository().join("packages/build_packages.py"), &release.version);
    let mut build = command!(
        "python3 {script} --version {version} --platform {platform} --binary {binary} --notices {notices}
         --images {images} --to {directory}"
    )?;
    if let Some(manual) = manual {
        build.arg("--manual").arg(manual);
    }
    Ok(build)
}

#[cfg(test)]
mod tests {
    use std::{
        fs::File,
        time::{Duration, SystemTime},
    };

    use super::*;
    use crate::dist::{
        output, set_mode,
        testing::{
            assert_has_sample_images, assert_same_content, program, sample_images, sample_manual, sample_release,
        },
    };

    /// pip does not verify a wheel's `RECORD`, but other installers do.
    const VERIFY: &str = "\
import base64, hashlib, importlib.metadata, sys, zipfile
wheel = zipfile.ZipFile(sys.argv[1])
(package,) = importlib.metadata.distributions(path=[sys.argv[1]])
assert [str(file) for file in package.files] == wheel.namelist()
for file in package.files[:-1]:
    content = file.read_binary()
    assert base64.urlsafe_b64decode(file.hash.value + '=') == hashlib.new(file.hash.mode, content).digest(), file
    assert file.size == len(content), file
assert {entry.date_time for entry in wheel.infolist()} == {(1980, 1, 1, 0, 0, 0)}
assert 'Private :: Do Not Upload' in package.metadata.get_all('Classifier')
print(*(package.read_text(f'licenses/{name}') for name in package.metadata.get_all('License-File')))
";

    #[test]
    #[ignore = "needs Python"]
    fn wheel_is_reproducible_and_lists_its_files_and_licences() {
        let directory = tempfile::tempdir().unwrap();
        let [one, other] = [("one", 0o755, 0), ("other", 0o600, 1000)].map(|(name, mode, age)| {
            let [binary, notices, output] =
                ["bin", "txt", "out"].map(|end| directory.path().join(name).with_extension(end));
            fs::copy("/bin/true", &binary).unwrap();
            set_mode(&binary, mode).unwrap();
            let time = SystemTime::now() - Duration::from_secs(age);
            File::open(&binary).unwrap().set_modified(time).unwrap();
            fs::write(&notices, "Other authors").unwrap();
            write(&binary, &notices, &sample_images(), Some(sample_manual().path()), &output, &sample_release())
                .unwrap()
        });
        assert_same_content(&one, &other);
        let licences = output!("python3 -c {VERIFY} {one}").unwrap();
        assert!(licences.starts_with("MIT License") && licences.ends_with("Other authors"), "{licences}");
    }

    #[test]
    #[ignore = "needs CGS_PYTHON"]
    fn wheel_installs_the_release_images_where_cgs_finds_them() {
        let (python, temporary) = (program("CGS_PYTHON"), tempfile::tempdir().unwrap());
        let (directory, notices) = (temporary.path(), repository().join("LICENSE"));
        let wheel = write(Path::new("/bin/true"), &notices, &sample_images(), None, directory, &sample_release());
        let (wheel, environment) = (wheel.unwrap(), directory.join("venv"));
        output!("{python} -m venv --without-pip {environment}").unwrap();
        output!("{python} -m pip --isolated --python {environment} install --no-index {wheel}").unwrap();
        assert_has_sample_images(&environment.join("bin/cgs"));
    }

    #[test]
    #[ignore = "needs CGS_BIN, CGS_PYTHON"]
    fn installed_wheel_runs_the_demo_without_rust() {
        let [binary, python] = ["CGS_BIN", "CGS_PYTHON"].map(program);
        let temporary = tempfile::tempdir().unwrap();
        let directory = temporary.path();
        let (notices, manual) = (repository().join("LICENSE"), sample_manual());
        let images = directory.join("images.json");
        fs::write(&images, sample_images().text()).unwrap();
        let mut build =
            build_command(&binary, &notices, &images, Some(manual.path()), directory, &sample_release()).unwrap();
        let wheel = command_output(build.arg("--compression=0")).unwrap();
        let environment = directory.join("venv");
        output!("{python} -m venv --without-pip {environment}").unwrap();
        output!("{python} -m pip --isolated --python {environment} install --no-index {wheel}").unwrap();
        assert_same_content(&environment.join("bin/cgs"), &binary);

        let run = |words: &[&str]| {
            output!("env -i --chdir={directory} PATH={environment}/bin HOME={directory} TMPDIR={directory} {words...}")
        };
        let demo = run(&["cgs", "demo", "--fast"]).unwrap();
        assert!(demo.contains("transactions"), "{demo}");

        // pipx and uv install a link to the environment's binary.
        let link = directory.join("cgs");
        std::os::unix::fs::symlink(environment.join("bin/cgs"), &link).unwrap();
        let index = environment.canonicalize().unwrap().join("share/doc/cgs/html/index.html");
        let help = output!("{link} --help").unwrap();
        assert!(help.contains(index.to_str().unwrap()), "{help}");

        // The SDK owns the module `cgs`, and takes a distribution called `cgs` for an outdated copy of itself.
        let list = "import os, sysconfig; print(*os.listdir(sysconfig.get_path('purelib')))";
        assert_eq!(run(&["python", "-c", list]).unwrap(), format!("cgs_cli-{}.dist-info", sample_release().version));
    }
}
