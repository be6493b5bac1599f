//! Builds the guest images for SEV-SNP with measured direct boot. Each image consists of firmware, a kernel, an
//! initramfs and a manifest with their digests.

mod firmware;
mod kernel;

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
    rc::Rc,
};

use serde_json::{Value, json};
use xshell::{Shell, cmd};

use super::{
    Release, digest,
    image::{Image, python},
    notices, output,
    pins::{self, Pin},
    sbom, set_mode,
    system::{PinnedSystem, System},
    write_binary, write_json,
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
    firmware::write(&system, &firmware_file)?;
    fs::copy(kernel::executable(&system, &kernel)?, &kernel_file)?;
    set_mode(&kernel_file, 0o644)?;
    let [init, init_notices] = write_binary(Binary::Init, &binaries.join(Binary::Init.name()), directory, release)?;

    let mut written = Vec::new();
    let mut images = Vec::new();
    for &role in roles {
        let mut image = assemble(role, &system, binaries, job_lock, &modules)?;
        image.add_notices(&notices::notices(role.program())?);
        image.add_file("/usr/share/doc/cgs-init/notices.txt", fs::read(&init_notices)?);
        // The kernel and the firmware are distributed with the initramfs, which therefore contains their licences.
        image.record(kernel.clone())?;
        for name in [firmware::PACKAGE, BASE_PACKAGE] {
            image.record(system.package_with(name, |_| false)?)?;
        }
        let [initrd, manifest_file] = [".initrd.gz", MANIFEST_SUFFIX].map(|end| output(role.name(), end));
        image.write_initramfs(&initrd)?;
        let files = [&firmware_file, &kernel_file, &initrd].map(PathBuf::as_path);
        let is_used = |pin: &&Pin| image.packages.iter().any(|package| package.name == pin.name);
        write_json(&manifest_file, &manifest(role, files, &image, pinned.pins().filter(is_used), release)?)?;
        written.extend([initrd, manifest_file]);
        images.push(image);
    }
    let materials = output(Binary::Init.name(), ".cdx.json");
    sbom::write(Binary::Init, &init, &images, &materials, release)?;
    written.extend([firmware_file, kernel_file, init, init_notices, materials]);
    Ok(written)
}

/// Returns the launch measurements of the images that [`write()`] has put in `directory` for these roles.
pub(super) fn measurements(roles: &[Role], cgs: &Path, directory: &Path, release: &Release) -> Result<Vec<Value>> {
    let mut all = Vec::new();
    for role in roles {
        let manifest = directory.join(release.file(role.name(), MANIFEST_SUFFIX));
        let listed: Value =
            output!("{cgs} deployment guest --release-measurements --output json {manifest}")?.parse()?;
        let listed = listed.as_array().filter(|listed| !listed.is_empty());
        all.extend_from_slice(listed.ok_or_else(|| format!("cgs reports no measurement for {}", manifest.display()))?);
    }
    Ok(all)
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
    let workload = (role != Role::Node).then_some(&image.entrypoint);
    let settings =
        json!({ "role": role.name(), "modules": module_paths, "program": role.program_path(), "workload": workload });
    image.add_file("/etc/cgs/guest.json", format!("{}\n", without_nulls(settings)));
    Ok(image)
}

fn manifest<'a>(
    role: Role,
    [firmware, kernel, initrd]: [&Path; 3],
    image: &Image,
    pins: impl Iterator<Item = &'a Pin>,
    release: &Release,
) -> Result<Value> {
    let describe = |file: &Path| -> Result<Value> {
        Ok(json!({ "file": file.file_name().unwrap_or_default().to_str(), "sha256": digest(file)? }))
    };
    let packages = pins.map(|pin| json!({ "name": pin.name, "version": pin.version, "sha256": pin.sha256 }));
    let wheels = image.wheels.iter().map(|wheel| json!(wheel));
    Ok(without_nulls(json!({
        "format": MANIFEST_FORMAT,
        "role": role.name(),
        "version": release.version,
        "firmware": describe(firmware)?,
        "kernel": describe(kernel)?,
        "initrd": describe(initrd)?,
        "commandLine": kernel::COMMAND_LINE.join(" "),
        "programs": Value::from_iter(image.programs.iter().map(|(binary, digest)| (binary.name(), digest.as_str()))),
        "packages": Value::from_iter(packages.chain(wheels)),
        "environment": image.environment,
        "unpackedMiB": image.environment.as_ref().map(|_| image.unpacked_mib()).transpose()?,
    })))
}

fn without_nulls(mut document: Value) -> Value {
    if let Value::Object(fields) = &mut document {
        fields.retain(|_, value| !value.is_null());
    }
    document
}

/// Passes `input` through `xz`.
fn xz(options: &[&str], input: &[u8]) -> Result<Vec<u8>> {
    let shell = Shell::new()?;
    let xz = cmd!(shell, "xz {options...}").env_remove("XZ_DEFAULTS").env_remove("XZ_OPT").stdin(input);
    Ok(xz.output().map_err(|why| format!("{why} (xz is in the package xz-utils)"))?.stdout)
}

#[cfg(test)]
mod tests;
