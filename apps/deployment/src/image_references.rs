//! Reads the image references from the template of a standalone clean room.

use serde_json::Value;

use crate::{
    built_in::Layout,
    standalone::{EVIDENCE, SIDECAR},
    template::ContainerGroup,
};

/// Returns the sidecar and attestation agent image references in a template. Returns `None` unless the template is for
/// a small clean room, which runs the contract's workloads with only those two extra containers.
pub fn references_in(template: &Value) -> Option<[String; 2]> {
    let group = ContainerGroup::find(template).filter(|group| Layout::from_group(group).is_none())?;
    let image = |name: &str| group.container(name);
    Some([image(SIDECAR)?.image().to_owned(), image(EVIDENCE)?.image().to_owned()])
}
