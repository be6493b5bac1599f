//! Generates the deployment of a cgs node in an Azure confidential container group.
//!
//! The join policy and each node's sealing key depend on the host data, so the container policy is derived from the
//! `cgs-node` image alone. Everything that differs between nodes is a template parameter or a file on the node's share.

use serde_json::{Value, json};

use crate::{
    INFRASTRUCTURE_VERSION,
    built_in::images::{MeasuredImage, installed_images_file, parse_images_file},
    container_policy, limits,
    placeholders::{Values, render_template},
    standalone::{Container, Image, entry, require_digest},
    text::{to_base64, to_indented_json},
};

/// Name of the node's container and image.
const NODE: &str = "cgs-node";

/// Where the container mounts the file share that holds the node's directory.
const MOUNT_PATH: &str = "/data";

/// The node runs as root instead of the image's user, because Azure supports file shares only for root, and because
/// other users would lose [`CAPABILITY`] when the container starts.
const USER: u32 = 0;

/// The host serves the share, so it could redirect the node's writes with symbolic links. The node needs this
/// capability to remount the share with `nosymfollow`, and then drops it. `/dev/sev-guest` needs no capability, because
/// hcsshim adds the device to every confidential container.
const CAPABILITY: &str = "CAP_SYS_ADMIN";

/// The `cgs-node` image of a cgs version.
#[derive(Debug, Clone)]
pub struct NodeImage {
    pub version: String,
    image: MeasuredImage,
}

/// The generated files for deploying a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeDeployment {
    /// The image's name and digest, without a registry.
    pub image: String,
    /// The Azure Resource Manager template for the file share. It is separate from [`Self::node_template`] because the
    /// node's directory must be uploaded before the node starts.
    pub storage_template: String,
    /// The Azure Resource Manager template for the container group.
    pub node_template: String,
    pub container_policy: String,
    /// The container policy's SHA-256 hash, which nodes present in their attestation evidence.
    pub host_data: String,
    /// The proposal that adds the host data to the join policy of an existing service.
    pub proposal: String,
}

impl NodeImage {
    /// Reads the image from the contents of `images.json`.
    ///
    /// # Errors
    /// Returns a message that says what is missing or invalid.
    pub fn read(text: &str) -> Result<Self, String> {
        let (version, document) = parse_images_file(text)?;
        let image = MeasuredImage::from_images_file(&document, NODE)?;
        Ok(Self { version, image })
    }

    /// Returns the image for the installed cgs version. Packaged builds include this information, but development
    /// builds do not.
    pub fn installed() -> Option<Self> {
        Self::read(&installed_images_file()?).ok()
    }

    /// Generates the templates and the container policy for nodes that run this image.
    ///
    /// # Errors
    /// Returns a message that explains why the image is unsuitable.
    pub fn generate(&self) -> Result<NodeDeployment, String> {
        let image = Image { user: USER.to_string(), ..self.image.named(NODE) };
        let reference = require_digest(&format!("the image {NODE}"), &image.reference)?;
        if image.command.is_empty() {
            return Err(format!("the image {NODE} has no command"));
        }
        let config = format!("{MOUNT_PATH}/node.json");
        let arguments = ["node", "--config", &config, "--untrusted-config"].map(str::to_owned);
        let container = Container {
            name: NODE.into(),
            image: reference.clone(),
            command: image.command.iter().cloned().chain(arguments).collect(),
            // The node's log contains no secrets, and is the operator's only way to learn why a node does not start.
            // The node never reads its standard input.
            is_readable: true,
            ..Container::default()
        };
        let policy = container_policy::write(&[policy_entry(&container, &image)?], INFRASTRUCTURE_VERSION);
        let host_data = crypto::sha256_hex(&policy);
        let security_context = json!({"runAsUser": USER, "runAsGroup": USER, "capabilities": {"add": [CAPABILITY]}});
        let template = render_template(
            include_str!("node/node_template.json"),
            &Values::from([("image", reference.clone()), ("mount", MOUNT_PATH.to_owned())]),
            [
                ("containers/0/properties/command", container.command.into()),
                ("containers/0/properties/securityContext", security_context),
                ("confidentialComputeProperties/ccePolicy", to_base64(&policy).into()),
            ],
        )?;
        limits::check(&template)?;
        let admit = json!({"name": "add_snp_host_data", "args": {"host_data": host_data, "security_policy": policy}});
        Ok(NodeDeployment {
            image: reference,
            storage_template: include_str!("node/storage_template.json").to_owned(),
            node_template: to_indented_json(&template) + "\n",
            proposal: to_indented_json(&json!({"actions": [admit]})) + "\n",
            container_policy: policy,
            host_data,
        })
    }
}

/// Builds the node's policy entry from a clean room's entry, which already excludes additional processes and every
/// environment variable that the image does not set. `UVM_SECURITY_CONTEXT_DIR` needs no rule, because the guest sets
/// it after enforcing the policy. A rule would let the host choose its value.
fn policy_entry(container: &Container, image: &Image) -> Result<Value, String> {
    let mut entry = entry(container, image)?;
    let fields = entry.as_object_mut().ok_or("the policy entry is not an object")?;
    // The guest identifies an image by its layers. The reference is left out so that any registry can serve the image.
    fields.remove("id");
    // The guest drops the other capabilities, which Azure requests by default.
    let kept = [CAPABILITY];
    fields.insert(
        "capabilities".into(),
        json!({"ambient": [], "bounding": kept, "effective": kept, "inheritable": [], "permitted": kept}),
    );
    let mounts = fields.get_mut("mounts").and_then(Value::as_array_mut);
    mounts.ok_or("the policy entry has no mounts")?.push(json!({
        "destination": MOUNT_PATH,
        "options": ["rbind", "rshared", "rw"],
        "source": "sandbox:///tmp/atlas/azureFileVolume/.+",
        "type": "bind",
    }));
    Ok(entry)
}

#[cfg(test)]
mod tests;
