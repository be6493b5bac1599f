use tempfile::{TempDir, tempdir};

use super::*;
use crate::dist::{shell::command, testing::sample_release};

/// A temporary directory with stand-alone executables in place of the cgs binaries.
struct Binaries(TempDir);

impl Binaries {
    fn new() -> Self {
        let binaries = Self(tempdir().unwrap());
        fs::copy("/bin/true", binaries.file("cgs-init")).unwrap();
        fs::copy("/bin/false", binaries.file("cgs-node")).unwrap();
        binaries
    }

    fn file(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    /// Assembles a node image from the build machine's packages, which needs no download.
    fn node_image(&self) -> Image {
        let modules = ["ring", "disk"].map(|name| Module { name: name.to_owned(), content: b"module".to_vec() });
        assemble(Role::Node, &System::Installed, self.0.path(), Path::new(DEFAULT_JOB_LOCK), &modules).unwrap()
    }

    fn initramfs(&self, image: &Image) -> Result<Vec<u8>> {
        let file = self.file("initrd.gz");
        image.write_initramfs(&file)?;
        Ok(fs::read(file)?)
    }
}

#[test]
#[ignore = "needs ca-certificates"]
fn initramfs_depends_only_on_file_contents() {
    let [one, other] = [Binaries::new(), Binaries::new()];
    let node = other.file("cgs-node");
    set_mode(&node, 0o700).unwrap();
    File::open(&node).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    let image = other.node_image();
    let original = one.initramfs(&one.node_image()).unwrap();
    assert!(original == other.initramfs(&image).unwrap());
    let mut content = fs::read(&node).unwrap();
    *content.last_mut().unwrap() ^= 1;
    fs::write(&node, content).unwrap();
    assert!(original != other.initramfs(&image).unwrap());

    let initrd = other.file("initrd.gz");
    let archive = command!("gzip -dc {initrd}").unwrap().output().unwrap().stdout;
    let settings = concat!(
        r#"{"role":"node","modules":["/usr/lib/modules/ring.ko","/usr/lib/modules/disk.ko"],"#,
        r#""program":"/usr/bin/cgs-node"}"#
    );
    let archive = String::from_utf8_lossy(&archive);
    for expected in [settings, "dev/console\0", "usr/bin/cgs-node\0", "usr/lib/modules/ring.ko\0"] {
        assert!(archive.contains(expected), "{expected}");
    }
}

#[test]
fn initramfs_rejects_shells_and_login_programs() {
    let binaries = Binaries::new();
    let mut image = Image::new("guest", "", &System::Installed).unwrap();
    image.add_file("/usr/share/doc/bash", "");
    binaries.initramfs(&image).unwrap();
    for program in ["/bin/sh", "/usr/sbin/sshd", "/sbin/agetty", "/usr/libexec/helper"] {
        let mut image = Image::new("guest", "", &System::Installed).unwrap();
        image.add_file(program, "");
        let refused = binaries.initramfs(&image).unwrap_err().to_string();
        assert!(refused.contains(program), "{refused}");
    }
}

#[test]
fn manifest_lists_the_digest_of_every_part() {
    let binaries = Binaries::new();
    let files = ["firmware", "kernel", "initrd"].map(|name| {
        fs::write(binaries.file(name), name).unwrap();
        binaries.file(name)
    });
    let mut image = Image::new("guest", "", &System::Installed).unwrap();
    image.programs = vec![(Binary::Init, "11".into()), (Binary::Sidecar, "22".into())];
    let pins = pins::read().unwrap();
    let pin = pins.iter().find(|pin| pin.name == firmware::PACKAGE).unwrap();
    let release = sample_release();
    let paths = files.each_ref().map(PathBuf::as_path);
    let written = manifest(Role::CleanRoom, paths, &image, [pin].into_iter(), &release).unwrap();
    let [firmware, kernel, initrd] = files.map(|file| digest(&file).unwrap());
    let expected = json!({
        "format": 1,
        "role": "clean-room",
        "version": release.version,
        "firmware": { "file": "firmware", "sha256": firmware },
        "kernel": { "file": "kernel", "sha256": kernel },
        "initrd": { "file": "initrd", "sha256": initrd },
        "commandLine": kernel::COMMAND_LINE.join(" "),
        "programs": { "cgs-init": "11", "cgs-sidecar": "22" },
        "packages": [{ "name": "ovmf-amdsev", "version": pin.version, "sha256": pin.sha256 }],
    });
    assert_eq!(written.to_string(), expected.to_string());
}
