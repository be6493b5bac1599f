//! Deployments of clean rooms: generates the template and the policies that a contract gives, and checks proposed ones.
//!
//! A contract describes a clean room: programs, data, network. From that, tools generate a deployment template with a
//! container policy, and an attestation policy that admits only machines with this container policy. Members vote on
//! the results, which have 100 KB; [`check()`] tells them in sentences what fits the contract, what contradicts it, and what
//! stays open; [`compare()`] does so with the container policy of another tool. [`mistake()`] tells before the vote what would
//! keep a contract from being deployed. [`generate()`] makes the same files as Azure's tools, so that members can compare.
//!
//! Formats are those of Azure Container Instances and release 8.0.0 of Azure's clean rooms. Functions are pure,
//! but for [`plans`] and [`plans_of`], which ask a service.

pub mod answers;
mod check;
mod composition;
mod container_policy;
mod finding;
mod generate;
mod image_references;
mod limits;
mod lint;
mod placeholders;
mod plan;
mod release;
mod request;
#[cfg(test)]
mod samples;
mod sidecars;
mod specification;
pub mod standalone;
#[cfg(test)]
mod synthetic;
mod template;
mod text;
pub mod yaml;

pub use check::{CheckInput, Service, check, compare};
pub use container_policy::{INFRASTRUCTURE_VERSION, allows_all};
pub use finding::{Finding, Level};
pub use generate::generate;
pub use image_references::references_in;
pub use lint::mistake;
pub use plan::{Plan, change_policy, plans, plans_of};
pub use release::{Artifact, Files, REGISTRY, Release, ReleaseError};
pub use request::{Generated, Order};
