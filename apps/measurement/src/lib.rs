//! Computes what machines will prove before any of them runs, so that members can vote for it.
//!
//! - [`machines`]: a [`machines::Guest`] has the launch measurement of a virtual machine on SEV-SNP, and a [`machines::Pod`] the host
//!   data of a Kubernetes pod.
//! - [`images`]: an [`images::Image`] has the hash of each layer, by which container policies name programs.
//!
//! Begin with `machines`, whose files stand alone. `images` is a chain: `image` finds the layers in a file, `layer` decompresses one,
//! `tar` reads its entries, and `ext4` computes the hash of the file system that a guest would mount, without storing it.

pub mod images;
pub mod machines;
