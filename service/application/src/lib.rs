//! Handlers of the application: contracts and documents, users, consent, and releases to clean rooms.
//!
//! A handler is a plain function on a transaction, a caller and a request, such as [`contracts::put_contract`]. Its only effects are
//! its writes and its answer, since it may run again on a newer state. [`authorise`] and [`authorise_write`] decide who may call it.
//!
//! Handlers of clean rooms also take an [`AttestedContext`]. They return [`HandlerError::Needs`] to have evidence verified or a key
//! generated, and are run again with the result. An [`AttestedOutput`] may have a [`PendingRelease`]: data that the node encrypts for
//! the clean room once the record of the release is committed.
//!
//! To read the modules in order:
//!
//! 1. `records` names the tables, and reads and writes their records. Governance writes those under `public:ccf.gov.`, which are only
//!    read here; the others belong to the application.
//! 2. [`contracts`] and [`documents`] are texts that members write together ([`drafts`]) and accept by vote. [`terms`] has what the
//!    service enforces beside the text of a contract.
//! 3. [`attested`] is the path of every request of a clean room. [`signing`] is the shortest example of a release; [`secrets`],
//!    [`oidc`], [`ca`] and [`results`] have others. [`key_broker`] and [`dstack`] serve machines that speak the protocols of others.
//! 4. [`questions`] puts these together: members ask approved analyses with values, and the answer of a clean room is a result.
//! 5. [`inbox`], [`log`] and [`history`] tell people what awaits them and what happened.

mod analyses;
pub mod attested;
mod authorisation;
pub mod ca;
pub mod changes;
pub mod charges;
pub mod contracts;
pub mod delegates;
pub mod documents;
pub mod drafts;
pub mod dstack;
pub mod events;
pub mod evidence;
pub mod history;
mod idempotency;
pub mod inbox;
pub mod invitations;
pub mod key_broker;
pub mod log;
pub mod oidc;
mod option_status;
pub mod permissions;
pub mod personal_data;
mod principal;
pub mod proposals;
mod question_consent;
mod question_record;
pub mod questions;
mod records;
mod rehearsals;
mod result_record;
pub mod results;
pub mod runtime_options;
pub mod schemas;
pub mod sealed_text;
pub mod secrets;
mod service_key;
mod signed_message;
mod signed_question;
pub mod signing;
pub mod software;
pub mod statements;
pub mod terms;
mod unconfirmed_members;
pub mod uptime;
pub mod user_proposals;
mod withdrawals;

pub use attested::{
    AttestedContext, AttestedOutput, AttestedResult, Caches, Dependency, HandlerError, PendingRelease, ReleaseRecord,
    Resolved, VerifiedEvidence,
};
pub use authorisation::{authorise, authorise_write, require_active_member};
pub use option_status::OptionStatus;
pub use records::{
    ACCEPTED_CONTRACTS, Application, CHARGES, CONTRACTS, DELETED_SECRETS, QUESTIONS, RELEASES, RESULT_STEPS, RESULTS,
    USER_IDENTITIES, app_version,
};
pub use service_key::GeneratedKey;

#[cfg(test)]
mod testing;
