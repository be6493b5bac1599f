//! Terms that follow from a list of data owners (D141).

use client::Service;
use protocol::{Principal, ResultTerms, terms::Terms};

/// The contract's terms lack the roles that an owner would get.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the contract does not list its parties and its reviewers, so it has no owners to add to")]
pub struct NoRoles;

/// Returns the terms under which `proposer` and the `owners` are parties and recipients, and every owner reviews each
/// result. Every owner is a first reviewer, so that any of them can request a run and read its result last.
///
/// # Errors
/// See [`add_owner`].
pub fn for_owners(proposer: &str, owners: &[String]) -> Result<Terms, NoRoles> {
    let mut terms = Terms {
        parties: Some(vec![proposer.to_owned()]),
        results: Some(ResultTerms { recipients: vec![Principal::member(proposer)], ..ResultTerms::default() }),
        ..Terms::default()
    };
    owners.iter().try_for_each(|owner| add_owner(&mut terms, owner))?;
    Ok(terms)
}

/// Makes a member a party, a reviewer and a recipient, and lets each budget that lists its owners protect it too. If all
/// reviewers had to approve a result, that remains so. Otherwise, the number of approvals stays the same. All reviewers
/// become first reviewers, except that the recipient of private outputs stays last.
///
/// # Errors
/// [`NoRoles`]
pub fn add_owner(terms: &mut Terms, owner: &str) -> Result<(), NoRoles> {
    let (Some(parties), Some(results)) = (&mut terms.parties, &mut terms.results) else {
        return Err(NoRoles);
    };
    let needs_all = results.needed() >= results.reviewers.len();
    add(parties, owner.to_owned());
    add(&mut results.reviewers, owner.to_owned());
    add(&mut results.recipients, Principal::member(owner));
    if needs_all {
        results.needs = results.reviewers.len() as u64;
    }
    match terms.private_outputs {
        true => add(results.first_reviewers.get_or_insert_default(), owner.to_owned()),
        false => results.first_reviewers = Some(results.reviewers.clone()),
    }
    for owners in terms.budgets.iter_mut().filter_map(|budget| budget.owners.as_mut()) {
        add(owners, owner.to_owned());
    }
    Ok(())
}

/// Makes the reviewers, who own the data, the owners of each budget that lists none. Such a budget would otherwise
/// belong to all parties, so that an analyst or a host would have to approve every query.
pub fn give_budgets_to_reviewers(terms: &mut Terms) {
    let reviewers = terms.results.as_ref().map(|results| &results.reviewers);
    for budget in terms.budgets.iter_mut().filter(|budget| budget.owners.is_none()) {
        budget.owners = reviewers.cloned();
    }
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
    fn d202_any_owner_can_request_a_run_and_read_it_last() {
        for owners in [ids(&["ada", "birch"]), ids(&["helio", "ada"]), ids(&["helio"])] {
            let terms = for_owners("helio", &owners).unwrap();
            let results = terms.results.unwrap();
            assert_eq!((results.needed(), &results.reviewers), (owners.len(), &owners));
            assert!(owners.iter().all(|owner| results.with_last_reader(Some(owner)).is_reviewable()));
            assert_eq!(results.recipients.len(), terms.parties.unwrap().len());
        }
    }

    #[test]
    fn d202_after_an_amendment_only_the_recipient_of_private_outputs_stays_last() {
        for (private_outputs, first) in [(false, &["ada", "birch", "cedar"][..]), (true, &["ada", "cedar"])] {
            let mut terms = Terms { private_outputs, ..for_owners("ada", &ids(&["ada", "birch"])).unwrap() };
            terms.results.as_mut().unwrap().first_reviewers = Some(ids(&["ada"]));
            add_owner(&mut terms, "cedar").unwrap();
            assert_eq!(terms.results.unwrap().first_reviewers, Some(ids(first)));
        }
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
            add_owner(&mut amended, "cedar").unwrap();
            assert_eq!(amended, Terms::from_json_lossy(&terms(&["ada", "birch", "cedar"], after)));
        }
        assert_eq!(add_owner(&mut Terms::default(), "cedar"), Err(NoRoles));
    }
}
