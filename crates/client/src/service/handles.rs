//! Derives handles of a service that carry the caller's safeguards, so that they hold wherever a handle is used.

use std::{sync::Arc, time::Duration};

use super::Service;
use crate::{
    CopyWatch, Precondition, RequestFilter, WriteLog,
    custody::{Acceptance, RiskOwner},
};

/// The caller's choices for its deposits, votes and consents. The default accepts no risk.
#[derive(Debug, Clone, Default)]
pub(crate) struct Safeguards {
    pub(crate) read_at: Option<Precondition>,
    pub(crate) acceptance: Acceptance,
    pub(crate) risk_owner: Option<Arc<dyn RiskOwner>>,
}

impl Service {
    /// Returns a handle that gives consent and stores secrets only if the caller has withdrawn nothing since `read_at`,
    /// for example since a form was rendered. With `None`, each request fetches its own precondition.
    #[must_use]
    pub fn unchanged_since(&self, read_at: impl Into<Option<Precondition>>) -> Self {
        self.with_safeguards(Safeguards { read_at: read_at.into(), ..self.safeguards.clone() })
    }

    /// Returns a handle whose deposits and votes pass the gate with these risks accepted.
    #[must_use]
    pub fn accepting(&self, acceptance: Acceptance) -> Self {
        self.with_safeguards(Safeguards { acceptance, ..self.safeguards.clone() })
    }

    /// Returns a handle that asks `owner` before the gate refuses a request, and gives it the gate's warnings, which are
    /// otherwise only logged.
    #[must_use]
    pub fn asking(&self, owner: Arc<dyn RiskOwner>) -> Self {
        self.with_safeguards(Safeguards { risk_owner: Some(owner), ..self.safeguards.clone() })
    }

    /// See [`Connection::filtered`](crate::Connection::filtered).
    #[must_use]
    pub fn filtered(&self, filter: Arc<dyn RequestFilter>) -> Self {
        Self { connection: self.connection.filtered(filter), ..self.clone() }
    }

    /// See [`Connection::logging_writes`](crate::Connection::logging_writes).
    #[must_use]
    pub fn logging_writes(&self, log: &WriteLog) -> Self {
        Self { connection: self.connection.logging_writes(log), ..self.clone() }
    }

    /// See [`Connection::sharing_reads`](crate::Connection::sharing_reads). The checks before a deposit always read the
    /// service.
    #[must_use]
    pub fn sharing_reads(&self) -> Self {
        Self { connection: self.connection.sharing_reads(), ..self.clone() }
    }

    /// See [`Connection::watched`](crate::Connection::watched).
    pub(crate) fn watched(&self, watch: &CopyWatch) -> Self {
        Self { connection: self.connection.watched(watch), ..self.clone() }
    }

    /// See [`Connection::with_max_lag`](crate::Connection::with_max_lag).
    #[must_use]
    pub fn with_max_lag(self, max_lag: Duration) -> Self {
        Self { connection: self.connection.with_max_lag(max_lag), ..self }
    }

    pub(crate) fn safeguards(&self) -> &Safeguards {
        &self.safeguards
    }

    fn with_safeguards(&self, safeguards: Safeguards) -> Self {
        Self { safeguards, ..self.clone() }
    }
}
