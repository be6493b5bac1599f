//! Reads the invitation that a command is given.

use std::path::Path;

use client::{ClientError, Invitation};
use tasks::error::{Result, usage};

pub(crate) fn read(file: &Path) -> Result<Invitation> {
    Invitation::read(file).map_err(|why| match why {
        ClientError::Content { .. } => usage!("{why}. A member writes one with `cgs member invite`"),
        why => why.into(),
    })
}
