//! Finds what each party has yet to sign again under a contract that has replaced another.

use std::collections::BTreeMap;

use client::{ClientError, Service, UserDocument};
use futures_util::future::try_join_all;

use crate::{
    data::tables::{CarryOver, accepted_documents},
    jobs::CarriedJob,
    voting::decisions::CarriedKind,
};

/// The members that can carry over each table, analysis and job.
pub(super) type CarryOvers = BTreeMap<(CarriedKind, String), Vec<String>>;

/// Finds nothing while the service rebuilds the index of its log, so that the other tasks are still listed.
pub(super) async fn read(service: &Service, contract: &str, parties: &[String]) -> client::Result<CarryOvers> {
    match find(service, contract, parties).await {
        Err(ClientError::NotYet { .. }) => Ok(CarryOvers::new()),
        found => found,
    }
}

async fn find(service: &Service, contract: &str, parties: &[String]) -> client::Result<CarryOvers> {
    let (accepted, jobs) =
        tokio::try_join!(accepted_documents(service), Box::pin(CarriedJob::read_all(service, contract)))?;
    let accepted: Vec<&UserDocument> = accepted.iter().collect();
    let plans = parties.iter().map(|party| Box::pin(CarryOver::read(service, contract, party, &accepted)));
    let plans = try_join_all(plans.collect::<Vec<_>>()).await?;
    let mut found = CarryOvers::new();
    for (party, plan) in parties.iter().zip(plans) {
        let tables = plan.tables.into_iter().map(|table| (CarriedKind::Table, table.name));
        let analyses = plan.analyses.into_iter().map(|analysis| (CarriedKind::Analysis, analysis.name));
        for item in tables.chain(analyses) {
            found.entry(item).or_default().push(party.clone());
        }
    }
    for CarriedJob { job, .. } in jobs {
        let owners = job.definition.job.owners().into_iter().map(str::to_owned).collect();
        found.insert((CarriedKind::Job, job.name), owners);
    }
    Ok(found)
}
