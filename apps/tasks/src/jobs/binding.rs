//! Repeats the check of an approved job's SQL when an input has changed, so that no run is spent on a certain failure.

use client::Service;
use protocol::{
    codes,
    imported_tables::{DescribedInput, SharedColumn},
    jobs::JobInput,
};
use serde_json::{Map, Value};

use super::{
    JobDefinition, Script,
    check::{Bindings, binding_faults},
    outdated::visible_inputs,
    refusal::refusal,
};
use crate::{parameters::ParameterText, reporter::Reporter};

/// What the check has found.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Fit {
    Fits,
    /// Holds the first fault.
    Broken(String),
    /// The job is not SQL, a statement cannot be checked, or this machine lacks Python.
    Unknown,
}

/// Returns the grant that a run would read for an input.
pub(super) fn grant_of<'a>(input: &JobInput, granted: &'a [DescribedInput]) -> Option<&'a DescribedInput> {
    granted.iter().find(|grant| grant.input.owner == input.owner && grant.input.data == input.data)
}

impl JobDefinition {
    /// Returns a value for each parameter.
    pub(super) fn examples(&self) -> Map<String, Value> {
        self.parameters.iter().map(|(name, range)| (name.clone(), range.default_value(false))).collect()
    }

    /// Binds the SQL to the columns that `columns_of` returns for each input.
    pub(super) async fn fit(
        &self,
        values: Map<String, Value>,
        columns_of: impl Fn(&JobInput) -> Option<Vec<SharedColumn>>,
        reporter: &Reporter,
    ) -> Fit {
        let inputs = self.job.inputs.iter().map(|(identifier, input)| (identifier.clone(), columns_of(input)));
        let bindings = Bindings { columns: &inputs.collect(), values, environment: self.job.environment.as_ref() };
        if !self.job.kind.is_sql() || bindings.columns.values().all(Option::is_none) {
            return Fit::Unknown;
        }
        match Box::pin(binding_faults(&Script::of_definition(self), &bindings, reporter)).await {
            Ok(found) => match found.faults.into_iter().next() {
                Some(fault) => Fit::Broken(fault),
                None if found.is_complete => Fit::Fits,
                None => Fit::Unknown,
            },
            Err(_) => Fit::Unknown,
        }
    }

    /// Refuses a run whose SQL does not fit the later version of an input.
    pub(super) async fn check_fit(
        &self,
        contract: &str,
        values: &Map<String, Value>,
        service: &Service,
    ) -> client::Result<()> {
        let following: Vec<&JobInput> = self.job.inputs.values().filter(|input| input.later_versions).collect();
        if !self.job.kind.is_sql() || following.is_empty() {
            return Ok(());
        }
        let granted = visible_inputs(service, contract).await?.unwrap_or_default();
        let version_of = |input: &JobInput| grant_of(input, &granted)?.input.version.clone();
        if following.into_iter().all(|input| version_of(input).as_ref() == Some(&input.version)) {
            return Ok(());
        }
        let columns_of = |input: &JobInput| grant_of(input, &granted)?.columns.clone();
        match self.fit(values.clone(), columns_of, &Reporter::silent()).await {
            Fit::Broken(fault) => Err(refusal(
                409,
                codes::INPUT_REPLACED,
                &format!("the job no longer fits its inputs, so no run was spent. {fault}"),
            )),
            Fit::Fits | Fit::Unknown => Ok(()),
        }
    }
}
