//! Mocks of Azure's services. [`entra`] and [`vault`] serve a member's signing key. The others extend them for a clean
//! room that unwraps a data key.

pub mod entra;
pub mod federation;
pub mod key_vault;
pub mod skr;
pub mod vault;
