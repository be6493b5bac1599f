//! `cgs deployment generate --image`: writes the files of a clean room on KVM, and proposes its policy.

use std::path::{Path, PathBuf};

use crypto::{shell_path, shell_word};
use deployment::GenerateInput;
use measurement::machines::{GuestImage, QemuLaunch};
use serde_json::json;
use tasks::{
    error::{Result, usage},
    files,
    new_file::make_directory,
    policies::{
        change::PolicyChange,
        plan::{ClaimOrigin, PolicyPlan},
    },
};

use super::guest::{checked_memory, policy, shell_script};
use crate::{
    context::{Context, Session},
    support::{
        expected_programs::open_clean_room_image,
        voting::{self, ProposeOptions},
    },
};

/// Options for a clean room in a guest image.
#[derive(Debug, clap::Args)]
pub(super) struct GuestRoomArgs {
    /// Generate a clean room for KVM from this manifest of the job runner's or the query engine's guest image
    #[arg(long, value_name = "MANIFEST", requires = "to", conflicts_with_all = ["images", "sidecars", "answers", "jobs"])]
    image: Option<PathBuf>,
    /// Number of the guest's vCPUs, which is part of the measurement [default: 2]
    #[arg(long, value_name = "N", requires = "image")]
    processors: Option<u32>,
    /// Memory of the guest, in MiB [default: 4096, or 4096 more than the job runner's minimum]
    #[arg(long, value_name = "MIB", requires = "image")]
    memory: Option<u32>,
}

/// A guest image with the size of its virtual machine.
pub(super) struct GuestRoom {
    image: GuestImage,
    processors: u32,
    memory: u32,
}

/// A clean room whose files have been written.
pub(super) struct WrittenRoom {
    directory: PathBuf,
    files: Vec<PathBuf>,
    measurement: String,
    host_data: String,
}

impl GuestRoomArgs {
    /// Opens the image, or returns `None` if `--image` was not given.
    pub(super) fn read(&self) -> Result<Option<GuestRoom>> {
        let Some(manifest) = &self.image else {
            return Ok(None);
        };
        let image = open_clean_room_image(manifest)?;
        Ok(Some(GuestRoom {
            processors: self.processors.unwrap_or(GuestImage::DEFAULT_PROCESSORS),
            memory: checked_memory(&image, self.memory)?,
            image,
        }))
    }
}

impl GuestRoom {
    /// Writes the start script, the policy and the data disk's settings. Existing data files are kept.
    pub(super) fn write(
        &self,
        order: &GenerateInput<'_>,
        host_data: [u8; 32],
        directory: &Path,
    ) -> Result<WrittenRoom> {
        let failed = |why: measurement::machines::Error| usage!("{why}");
        let launch = QemuLaunch {
            processors: self.processors,
            memory: self.memory,
            disk: directory.join("disk.img"),
            forwards: Vec::new(),
            host_data: Some(host_data),
        };
        let options = launch.options(&self.image).map_err(failed)?;
        let measurement = self.image.measurement(self.processors).map_err(failed)?;
        let host_data = hex::encode(host_data);
        let policy = policy(self.image.role(), &measurement, &host_data);
        let settings = json!({"endpoints": [order.endpoint], "contract": order.contract});
        let texts = [
            ("start.sh", shell_script(&self.image, &options, &policy)),
            ("policy.json", format!("{policy:#}\n")),
            ("disk/service_cert.pem", order.certificate.to_owned()),
            ("disk/clean-room.json", format!("{settings:#}\n")),
        ];
        let data = directory.join("disk/data");
        make_directory(&data)?;
        Ok(WrittenRoom {
            files: files::save_all(directory, texts.iter().map(|(name, text)| (*name, text)))?,
            directory: directory.to_owned(),
            measurement,
            host_data,
        })
    }
}

impl WrittenRoom {
    /// Proposes the policy if `proposing` is given, and otherwise lists the files.
    pub(super) async fn finish(
        &self,
        contract: &str,
        proposing: Option<ProposeOptions>,
        session: &Session,
        context: &Context,
    ) -> Result {
        session.trust_clean_rooms(None, vec![self.measurement.clone(), self.host_data.clone()])?;
        let path = |name: &str| shell_path(&self.directory.join(name));
        context.note(format!(
            "to start the clean room, put the encrypted data in {}, and run: /sbin/mke2fs -t ext4 -d {} {} 1G && sh {}",
            path("disk/data"),
            path("disk"),
            path("disk.img"),
            path("start.sh")
        ));
        if let Some(proposing) = proposing {
            let voted = session.policy(contract).await?.claims;
            let change = PolicyChange::for_guest(&self.measurement, &self.host_data);
            let plan = PolicyPlan::new(contract, [(change, ClaimOrigin::Derived)], voted);
            context.warn_each(plan.warnings);
            return voting::propose(session, context, &plan.actions, proposing).await;
        }
        let value = json!({
            "contractId": contract,
            "hostData": self.host_data,
            "measurement": self.measurement,
            "files": self.files,
        });
        context.show(&value, || {
            let files = self.files.iter().map(|file| format!("written: {}\n", file.display()));
            let next = format!("policy propose {} --file {}", shell_word(contract), path("policy.json"));
            format!("{}next: {}", Vec::from_iter(files).concat(), context.command(&next))
        })
    }
}
