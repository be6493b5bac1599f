//! The cgs-client API endpoints, with one module per topic.

mod contracts;
mod documents;
mod drafts;
mod events;
mod governance_reads;
mod jobs;
mod members;
mod proposals;
mod query_runs;
mod relay;
mod results;
mod runs;
mod runtime_options;
mod secrets;
mod service;
mod users;
mod workspace;

use client::{Names, Service};
use http::Method;

use crate::routes::{self, Route, RouteMatch};

fn all() -> impl Iterator<Item = &'static Route> {
    let files = [
        workspace::ROUTES,
        service::ROUTES,
        service::MEMBER_ROUTES,
        proposals::ROUTES,
        contracts::ROUTES,
        secrets::SECRET_ROUTES,
        events::ROUTES,
        query_runs::ROUTES,
        results::ROUTES,
        jobs::ROUTES,
        runs::ROUTES,
        documents::ROUTES,
        runtime_options::OPTION_ROUTES,
        service::ISSUER_ROUTES,
        users::ROUTES,
    ];
    files.into_iter().flatten()
}

/// Finds the route for a request. On failure, returns the methods that the path allows, which is an empty list for an
/// unknown path.
pub(crate) fn find<'a>(method: &Method, path: &'a str) -> Result<RouteMatch<'a>, Vec<&'static str>> {
    routes::find(all(), method, path)
}

/// Fetches the members' display names.
async fn member_names(service: &Service) -> client::Result<Names> {
    Ok(Names::new(&service.members().await?))
}

/// Like [`member_names`], for a list of a contract's items. If the list is empty, it also fetches the contract, so that
/// an unknown contract produces the service's error.
async fn names_for_list<T>(service: &Service, contract: &str, items: &[T]) -> client::Result<Names> {
    if items.is_empty() {
        service.contract(contract).await?;
    }
    member_names(service).await
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// The `agent` test suite replays these recorded requests against an agent connected to a live service.
    #[test]
    fn every_route_has_recorded_exchange() {
        let file = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/data/agent-api.txt");
        let text = std::fs::read_to_string(file).unwrap();
        let mut recorded = BTreeSet::new();
        for request in text.lines().filter(|line| !line.starts_with([' ', '#']) && !line.starts_with("az ")) {
            if let [_, method, target, ..] = request.split(' ').collect::<Vec<_>>()[..] {
                let method = Method::from_bytes(method.as_bytes()).unwrap();
                let path = target.split('?').next().unwrap();
                recorded.extend(find(&method, path).map(|found| (found.route.method.as_str(), found.route.path)));
            }
        }
        let routes = all().map(|route| (route.method.as_str(), route.path));
        let missing: Vec<_> = routes.filter(|route| !recorded.contains(route)).collect();
        assert!(missing.is_empty(), "routes without an exchange in tests/data/agent-api.txt: {missing:?}");
    }
}
