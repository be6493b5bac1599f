//! Builds the guest images for SEV-SNP with measured direct boot. Each image consists of firmware, a kernel, an
//! initramfs and a manifest with their digests.

mod firmware;
mod kernel;

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    process::Command,
    rc::Rc,
};

use super::{
    Release, command_output, digest,
    image::{Image, python},
    json::Json,
    notices,
    pins::{self, Pin},
    sbom, set_mode,
    system::{PinnedSystem, System},
};
use crate::{Result, binaries::Binary};
use kernel::Module;

/// The metapackage that the pinned kernel follows. Debian's cloud kernel supports SEV-SNP guests, and has far fewer
/// drivers than the standard kernel.
const KERNEL_METAPACKAGE: &str = "linux-image-cloud-amd64";

/// The package that provides `/etc/os-release` and the common licence texts.
const BASE_PACKAGE: &str = "base-files";

/// The version of the manifest's format, which `measurement::machines::GuestImage` reads.
const MANIFEST_FORMAT: u64 = 1;

const MANIFEST_SUFFIX: &str = ".guest.json";

/// The lock file of the `ml` environment. Changing a guest's libraries takes a vote, so it has the larger set.
pub(super) const DEFAULT_JOB_LOCK: &str = "packages/jobs/requirements-ml.txt";

/// What a guest runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Role {
    Node,
    CleanRoom,
    Jobs,
}

impl Role {
    pub(super) const ALL: [Self; 3] = [Self::Node, Self::CleanRoom, Self::Jobs];

    fn name(self) -> &'static str {
        match self {
            Self::Node => "node",
            Self::CleanRoom => "clean-room",
            Self::Jobs => "jobs",
        }
    }

    /// Returns the program that `cgs-init` starts.
    pub(super) fn program(self) -> Binary {
        match self {
            Self::Node => Binary::Node,
            Self::CleanRoom | Self::Jobs => Binary::Sidecar,
        }
    }

    fn program_path(self) -> String {
        format!("/usr/bin/{}", self.program().name())
    }
}

/// Writes the images for `roles` to `directory`, and returns the written files. `binaries` is the directory that
/// contains `cgs-init` and each role's program, and `job_lock` lists the job runner's libraries.
pub(super) fn write(
    roles: &[Role],
    binaries: &Path,
    job_lock: &Path,
    directory: &Path,
    release: &Release,
) -> Result<Vec<PathBuf>> {
    // Concurrent builds share the unpacked packages.
    fs::create_dir_all(pins::directory())?;
    let lock = File::create(pins::directory().join("lock"))?;
    lock.lock()?;
    let pinned = Rc::new(PinnedSystem::unpack()?);
    let system = System::Pinned(Rc::clone(&pinned));
    let is_kernel = |pin: &&Pin| pin.follows.as_deref() == Some(KERNEL_METAPACKAGE);
    let kernel = pinned.pins().find(is_kernel).ok_or("guest-packages.lock pins no kernel")?;
    let kernel = system.package_with(&kernel.name, |_| true)?;
    let modules = kernel::modules(&system, &kernel)?;

    let output = |name: &str, end: &str| directory.join(release.file(name, end));
    let firmware_file = output("guest", ".ovmf.fd");
    let kernel_file = output("guest", ".vmlinuz");
    let [init, init_notices, materials] = ["", ".notices.txt", ".cdx.json"].map(|end| output(Binary::Init.name(), end));
    firmware::write(&system, &firmware_file)?;
    copy(&kernel::executable(&system, &kernel)?, &kernel_file, 0o644)?;
    copy(&binaries.join(Binary::Init.name()), &init, 0o755)?;
    let init_licences = notices::notices(Binary::Init)?;
    fs::write(&init_notices, &init_licences)?;

    let mut written = Vec::new();
    let mut images = Vec::new();
    for &role in roles {
        let mut image = assemble(role, &system, binaries, job_lock, &modules)?;
        image.add_notices(&notices::notices(role.program())?);
        image.add_file("/usr/share/doc/cgs-init/notices.txt", init_licences.as_str());
        // The kernel and the firmware are distributed with the initramfs, which therefore contains their licences.
        image.record(kernel.clone())?;
        for name in [firmware::PACKAGE, BASE_PACKAGE] {
            image.record(system.package_with(name, |_| false)?)?;
        }
        let [initrd, manifest_file] = [".initrd.gz", MANIFEST_SUFFIX].map(|end| output(role.name(), end));
        image.write_initramfs(&initrd)?;
        let files = [&firmware_file, &kernel_file, &initrd].map(PathBuf::as_path);
        let is_used = |pin: &&Pin| image.packages.iter().any(|package| package.name == pin.name);
        let manifest = manifest(role, files, &image, pinned.pins().filter(is_used), release)?;
        fs::write(&manifest_file, format!("{manifest}\n"))?;
        written.extend([initrd, manifest_file]);
        images.push(image);
    }
    sbom::write(Binary::Init, &init, &images, &materials, release)?;
    written.extend([firmware_file, kernel_file, init, init_notices, materials]);
    Ok(written)
}

/// Returns a JSON list of the launch measurements of the node image that [`write()`] has put in `directory`.
pub(super) fn node_measurements(cgs: &Path, directory: &Path, release: &Release) -> Result<String> {
    let manifest = directory.join(release.file(Role::Node.name(), MANIFEST_SUFFIX));
    let arguments = ["deployment", "guest", "--release-measurements", "--output", "json"];
    command_output(Command::new(cgs).args(arguments).arg(manifest))
}

/// Returns the content of a role's initramfs.
fn assemble(role: Role, system: &System, binaries: &Path, job_lock: &Path, modules: &[Module]) -> Result<Image> {
    let mut image = match role {
        Role::Node => Image::new("node-guest", "Runs a node in a confidential VM", system)?,
        Role::CleanRoom => {
            let mut image = Image::new("clean-room-guest", "Runs queries in a confidential VM", system)?;
            let engine = &python::QUERY_ENGINE;
            engine.for_guest(system, &engine.requirements())?.add_to(&mut image)?;
            image
        }
        Role::Jobs => {
            let mut image = Image::new("jobs-guest", "Runs approved scripts in a confidential VM", system)?;
            python::JOB_RUNNER.for_guest(system, job_lock)?.add_to(&mut image)?;
            if image.environment.is_none() {
                return Err("--requirements: use only name==version entries with hashes, and no markers".into());
            }
            image
        }
    };
    for (binary, path) in [(Binary::Init, "/init"), (role.program(), &role.program_path())] {
        image.add_program(binary, &binaries.join(binary.name()), path)?;
    }
    image.add_ca_certificates()?;
    let mut module_paths = Vec::new();
    for module in modules {
        let path = format!("/usr/lib/modules/{}.ko", module.name);
        image.add_file(&path, module.content.as_slice());
        module_paths.push(path);
    }
    let mut settings = vec![
        ("role", role.name().into()),
        ("modules", module_paths.into_iter().collect()),
        ("program", role.program_path().into()),
    ];
    if role != Role::Node {
        settings.push(("workload", image.entrypoint.iter().map(String::as_str).collect()));
    }
    image.add_file("/etc/cgs/guest.json", format!("{}\n", Json::object(settings)));
    Ok(image)
}

fn manifest<'a>(
    role: Role,
    [firmware, kernel, initrd]: [&Path; 3],
    image: &Image,
    pins: impl Iterator<Item = &'a Pin>,
    release: &Release,
) -> Result<Json> {
    let describe = |file: &Path| -> Result<Json> {
        let name = file.file_name().unwrap_or_default().display().to_string();
        Ok(Json::object([("file", name.into()), ("sha256", digest(file)?.into())]))
    };
    let programs = image.programs.iter();
    let programs = programs.map(|(binary, digest)| (binary.name(), digest.as_str().into()));
    let packages = pins.map(|pin| [&pin.name, &pin.version, &pin.sha256]);
    let wheels = image.wheels.iter().map(|wheel| [&wheel.name, &wheel.version, &wheel.digest]);
    let package = |values: [&String; 3]| {
        let values = values.map(|value| Json::from(value.as_str()));
        Json::object(["name", "version", "sha256"].into_iter().zip(values))
    };
    let mut fields = vec![
        ("format", MANIFEST_FORMAT.into()),
        ("role", role.name().into()),
        ("version", release.version.as_str().into()),
        ("firmware", describe(firmware)?),
        ("kernel", describe(kernel)?),
        ("initrd", describe(initrd)?),
        ("commandLine", kernel::COMMAND_LINE.join(" ").into()),
        ("programs", Json::object(programs)),
        ("packages", Json::List(packages.map(package).chain(wheels.map(package)).collect())),
    ];
    if let Some(environment) = &image.environment {
        fields.push(("environment", environment.as_str().into()));
        fields.push(("unpackedMiB", image.unpacked_mib()?.into()));
    }
    Ok(Json::object(fields))
}

fn copy(from: &Path, to: &Path, mode: u32) -> Result<()> {
    fs::copy(from, to).map_err(|why| format!("cannot copy {} to {}: {why}", from.display(), to.display()))?;
    set_mode(to, mode)
}

/// Returns the output of `xz` for a file.
fn xz(options: &[&str], file: &Path) -> Result<Vec<u8>> {
    let mut xz = Command::new("xz");
    xz.env_remove("XZ_DEFAULTS").env_remove("XZ_OPT").args(options);
    let output = xz.stdin(File::open(file)?).output();
    let output = output.map_err(|why| format!("xz: {why}: install the package xz-utils"))?;
    if output.status.success() {
        Ok(output.stdout)
    } else {
        Err(format!("{}: {}", file.display(), String::from_utf8_lossy(&output.stderr).trim()).into())
    }
}

#[cfg(test)]
mod tests;
