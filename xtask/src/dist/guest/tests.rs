use super::*;
use crate::dist::testing::sample_release;

/// A temporary directory with stand-alone executables in place of the cgs binaries. It is removed on drop.
struct Binaries(PathBuf);

impl Binaries {
    fn new(name: &str) -> Self {
        let directory = std::env::temp_dir().join(format!("xtask-{name}-{}", std::process::id()));
        fs::create_dir_all(&directory).unwrap();
        fs::copy("/bin/true", directory.join("cgs-init")).unwrap();
        fs::copy("/bin/false", directory.join("cgs-node")).unwrap();
        Self(directory)
    }

    /// Assembles a node image from the build machine's packages, which needs no download.
    fn node_image(&self) -> Image {
        let modules = ["ring", "disk"].map(|name| Module { name: name.to_owned(), content: b"module".to_vec() });
        assemble(Role::Node, &System::Installed, &self.0, Path::new(DEFAULT_JOB_LOCK), &modules).unwrap()
    }

    fn initramfs(&self, image: &Image) -> Result<Vec<u8>> {
        let file = self.0.join("initrd.gz");
        image.write_initramfs(&file)?;
        Ok(fs::read(file)?)
    }
}

impl Drop for Binaries {
    fn drop(&mut self) {
        // Ignore errors, because the test has finished and nothing depends on the files.
        let _ = fs::remove_dir_all(&self.0);
    }
}

#[test]
#[ignore = "needs ca-certificates"]
fn initramfs_depends_only_on_file_contents() {
    let [one, other] = ["guest-one", "guest-other"].map(Binaries::new);
    let node = other.0.join("cgs-node");
    set_mode(&node, 0o700).unwrap();
    File::open(&node).unwrap().set_modified(std::time::UNIX_EPOCH).unwrap();
    let image = other.node_image();
    let original = one.initramfs(&one.node_image()).unwrap();
    assert!(original == other.initramfs(&image).unwrap());
    let mut content = fs::read(&node).unwrap();
    *content.last_mut().unwrap() ^= 1;
    fs::write(&node, content).unwrap();
    assert!(original != other.initramfs(&image).unwrap());

    let mut gzip = Command::new("gzip");
    let archive = gzip.arg("-dc").arg(other.0.join("initrd.gz")).output().unwrap().stdout;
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
    let binaries = Binaries::new("guest-programs");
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
    let binaries = Binaries::new("guest-manifest");
    let files = ["firmware", "kernel", "initrd"].map(|name| {
        fs::write(binaries.0.join(name), name).unwrap();
        binaries.0.join(name)
    });
    let mut image = Image::new("guest", "", &System::Installed).unwrap();
    image.programs = vec![(Binary::Init, "11".into()), (Binary::Sidecar, "22".into())];
    let pins = pins::read().unwrap();
    let pin = pins.iter().find(|pin| pin.name == firmware::PACKAGE).unwrap();
    let release = sample_release();
    let paths = files.each_ref().map(PathBuf::as_path);
    let written = manifest(Role::CleanRoom, paths, &image, [pin].into_iter(), &release).unwrap();
    let [firmware, kernel, initrd] = files.map(|file| digest(&file).unwrap());
    let expected = format!(
        r#"{{"format":1,"role":"clean-room","version":"{}",
        "firmware":{{"file":"firmware","sha256":"{firmware}"}},"kernel":{{"file":"kernel","sha256":"{kernel}"}},
        "initrd":{{"file":"initrd","sha256":"{initrd}"}},"commandLine":"{}",
        "programs":{{"cgs-init":"11","cgs-sidecar":"22"}},
        "packages":[{{"name":"ovmf-amdsev","version":"{}","sha256":"{}"}}]}}"#,
        release.version,
        kernel::COMMAND_LINE.join(" "),
        pin.version,
        pin.sha256
    );
    assert_eq!(written.to_string(), expected.lines().map(str::trim).collect::<String>());
}
