//! Terms that follow from a list of data owners (D141).

use client::Service;
use protocol::{Principal, ResultTerms, terms::Terms};

/// Why no terms follow from the owners.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum PresetError {
    #[error("every owner hosts the service's nodes, so none of them can read a result first")]
    NoFirstReviewer,
    #[error("the contract does not list its parties and its reviewers, so it has no owners to add to")]
    NoRoles,
}

/// Returns the terms under which `proposer` and the `owners` are parties and recipients, and every owner reviews each
/// result. The `node_hosts` read last, because a host could keep what it has read in a copy of the service.
///
/// # Errors
/// [`PresetError::NoFirstReviewer`]
pub fn for_owners(proposer: &str, owners: &[String], node_hosts: &[String]) -> Result<Terms, PresetError> {
    let mut terms = Terms {
        parties: Some(vec![proposer.to_owned()]),
        results: Some(ResultTerms { recipients: vec![Principal::member(proposer)], ..ResultTerms::default() }),
        ..Terms::default()
    };
    for owner in owners {
        add_owner(&mut terms, owner, node_hosts)?;
    }
    match terms.results.as_ref().is_some_and(ResultTerms::is_reviewable) {
        true => Ok(terms),
        false => Err(PresetError::NoFirstReviewer),
    }
}

/// Makes a member a party, a reviewer and a recipient, and lets each budget that lists its owners protect it too. If all
/// reviewers had to approve a result, that remains so. Otherwise, the number of approvals stays the same.
///
/// # Errors
/// [`PresetError::NoRoles`]
pub fn add_owner(terms: &mut Terms, owner: &str, node_hosts: &[String]) -> Result<(), PresetError> {
    let (Some(parties), Some(results)) = (&mut terms.parties, &mut terms.results) else {
        return Err(PresetError::NoRoles);
    };
    let needs_all = results.needed() >= results.reviewers.len();
    add(parties, owner.to_owned());
    add(&mut results.reviewers, owner.to_owned());
    add(&mut results.recipients, Principal::member(owner));
    if needs_all {
        results.needs = results.reviewers.len() as u64;
    }
    if node_hosts.iter().all(|host| host != owner) {
        add(results.first_reviewers.get_or_insert_default(), owner.to_owned());
    }
    for owners in terms.budgets.iter_mut().filter_map(|budget| budget.owners.as_mut()) {
        add(owners, owner.to_owned());
    }
    Ok(())
}

/// Returns the members that held the first recovery shares, who are assumed to host the nodes. Returns `None` if the
/// service has not recorded them.
///
/// # Errors
/// See [`Service::custody`].
pub async fn founders(service: &Service) -> client::Result<Option<Vec<String>>> {
    let chain = service.custody().await?.chain;
    let mut epochs = chain.epochs().filter(|(_, epoch)| !epoch.holders.is_empty());
    let first = epochs.next().filter(|_| chain.is_complete());
    Ok(first.map(|(_, epoch)| epoch.holders.iter().map(|holder| holder.member.clone()).collect()))
}

fn add<T: PartialEq>(list: &mut Vec<T>, item: T) {
    if !list.contains(&item) {
        list.push(item);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn ids(names: &[&str]) -> Vec<String> {
        names.iter().map(|name| (*name).to_owned()).collect()
    }

    #[test]
    fn host_of_the_nodes_never_reads_first() {
        for (owners, first) in [(&["ada", "birch"][..], &["ada", "birch"][..]), (&["helio", "ada"], &["ada"])] {
            let terms = for_owners("helio", &ids(owners), &ids(&["helio"])).unwrap();
            let results = terms.results.unwrap();
            assert_eq!(results.first_reviewers, Some(ids(first)));
            assert_eq!((results.needed(), &results.reviewers), (2, &ids(owners)));
            assert!(!results.looks_early(&Principal::member("helio")));
            assert_eq!(results.recipients.len(), terms.parties.unwrap().len());
        }
        let hosts = ids(&["ada", "birch"]);
        assert_eq!(for_owners("ada", &hosts, &hosts), Err(PresetError::NoFirstReviewer));
    }

    #[test]
    fn added_owner_changes_nothing_but_the_roles() {
        let terms = |owners: &[&str], needs: u64| -> Value {
            let recipients: Vec<Value> = owners.iter().map(|id| json!({"id": id, "idType": "member"})).collect();
            json!({
                "parties": owners, "validUntil": "2099-01-01T00:00:00Z",
                "budgets": [{"name": "privacy", "most": 1000, "owners": owners}],
                "results": {"reviewers": owners, "needs": needs, "recipients": recipients, "firstReviewers": owners},
            })
        };
        for (before, after) in [(2, 3), (1, 1)] {
            let mut amended = Terms::from_json_lossy(&terms(&["ada", "birch"], before));
            add_owner(&mut amended, "cedar", &[]).unwrap();
            assert_eq!(amended, Terms::from_json_lossy(&terms(&["ada", "birch", "cedar"], after)));
        }
        assert_eq!(add_owner(&mut Terms::default(), "cedar", &[]), Err(PresetError::NoRoles));
    }
}
