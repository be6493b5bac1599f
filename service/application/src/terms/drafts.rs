//! Validation of terms in drafts and proposals: who may write and propose them, and whether the service enforces them.

use std::collections::BTreeSet;

use handler::{ApiError, Caller, Result, to_js_text};
use kv::{Tx, UNIT_KEY};
use protocol::{
    action_names, actions_in, codes,
    terms::{BUDGET_UNITS, EXACT_BUDGETS, FIRST_REVIEWERS, FIRST_REVIEWERS_POINTER, InvalidTerms, key},
};
use serde_json::Value;

use super::{ENFORCED, Terms, replaced_contracts, spending};
use crate::{
    drafts::CONTRACT,
    format_level::{require_level, require_level_2, require_level_5},
    principal::is_voting_member,
    records::{CONSTITUTION, CONTRACTS, DocumentRecord, JsonFields, RawObject},
};

const NO_FEATURES: &str = "this service's constitution has no features() function, so it would accept the contract \
     without enforcing its terms. Propose the constitution that ships with this cgs version";

const NOT_IN_RULES: &str = "this service's constitution does not enforce this term. Propose the constitution that \
     ships with this cgs version";

/// Returns the terms from a stored draft or a request, or `None` if they are absent, null or an empty object.
pub(crate) fn non_empty_terms(terms: Option<&Value>) -> Option<&Value> {
    terms.filter(|terms| !terms.is_null() && terms.as_object().is_none_or(|terms| !terms.is_empty()))
}

/// Validates a new draft's terms and checks that the caller may write the draft. Once a draft lists parties, only they
/// can change it. Parties cannot be added to a draft that had none, because other members may have stored secrets for
/// it on the assumption that they would get a vote.
///
/// # Errors
/// 400 `InvalidTerms`, `TermsNotSupported` or `UpgradeIncomplete`, 403 `NotParty`.
pub(crate) fn check_author(tx: &mut Tx, caller: &Caller, id: &str, terms: Option<&Value>) -> Result {
    let stored = tx.get(CONTRACTS, id);
    let before = stored.as_ref().map(|draft| terms_of(draft)).transpose()?;
    if before.as_ref().is_some_and(|before| before.has_party(&caller.id) == Some(false)) {
        return Err(not_party(&caller.id, id, "change the draft"));
    }
    let Some(terms) = terms else { return Ok(()) };
    check_enforced(tx, terms)?;
    let terms = Terms::parse(terms)?;
    terms.check_reviewable()?;
    check_units_kept(tx, &terms)?;
    if before.is_some_and(|before| before.parties.is_none()) && terms.parties.is_some() {
        let text = "parties cannot be added to a draft that had none, because other members may be relying on having a \
             vote. Create the contract with a different ID.";
        return Err(invalid(format!("terms.parties: {text}")));
    }
    for party in terms.parties.iter().flatten() {
        if !is_voting_member(tx, party)? {
            return Err(invalid(format!("terms.parties: {party} is not a voting member.")));
        }
    }
    Ok(())
}

/// Rejects a budget whose unit differs from its unit in any contract that `terms` replace, directly or indirectly,
/// unless it moves from epsilon to rho.
fn check_units_kept(tx: &mut Tx, terms: &Terms) -> Result {
    let replaced = replaced_contracts(tx, terms)?;
    // A constitution without this function would refuse the proposal, and suggest a budget that starts at zero.
    let rules = tx.get(CONSTITUTION, &UNIT_KEY).unwrap_or_default();
    let is_in_rules = std::str::from_utf8(&rules).is_ok_and(|rules| rules.contains("movesToRho"));
    let may_move = is_in_rules && crate::format_level::has_level(tx, protocol::LEVEL_9);
    for (at, budget) in terms.budgets.iter().enumerate() {
        if let Some(why) = spending::unit_change(budget, &replaced, may_move) {
            return Err(invalid(format!("terms.budgets[{at}].unit: {why}")));
        }
    }
    Ok(())
}

pub(crate) fn not_party(caller: &str, contract: &str, action: &str) -> ApiError {
    let message =
        format!("m[{caller}] cannot {action} because it is not a party to contract '{contract}' (terms.parties).");
    ApiError::forbidden(codes::NOT_PARTY, message)
}

fn terms_of(draft: &[u8]) -> Result<Terms> {
    let terms = RawObject::read(CONTRACTS, draft)?.get("terms");
    let terms = non_empty_terms(terms.as_ref()).map(Terms::parse).transpose()?;
    Ok(terms.unwrap_or_default())
}

/// Rejects terms that this version of cgs does not enforce, and rejects all terms if the constitution has no
/// `features()` function. Whether `features()` lists each term is checked only when the contract is proposed, because
/// the constitution is not run before that.
fn check_enforced(tx: &mut Tx, terms: &Value) -> Result {
    let names = terms.as_object().into_iter().flatten().map(|(name, _)| name.as_str());
    // Check only the term names that this version of cgs knows. The terms parser reports unknown names with a better
    // error.
    let known = |name: &&str| Terms::is_known(name);
    if let Some(name) = names.filter(known).find(|name| !ENFORCED.contains(name)) {
        return Err(not_supported(name, "this cgs version does not enforce this term"));
    }
    let rules = tx.get(CONSTITUTION, &UNIT_KEY).unwrap_or_default();
    let mentions = |word: &str| std::str::from_utf8(&rules).is_ok_and(|rules| rules.contains(word));
    let require_in_rules = |name: &str| if mentions(name) { Ok(()) } else { Err(not_supported(name, NOT_IN_RULES)) };
    if !mentions("features") {
        return Err(not_supported("*", NO_FEATURES));
    }
    if terms.pointer(FIRST_REVIEWERS_POINTER).is_some() && !mentions(key::FIRST_REVIEWERS) {
        return Err(not_supported(FIRST_REVIEWERS, NOT_IN_RULES));
    }
    if terms.get(key::BUDGETS).is_some_and(|budgets| !budgets.is_null()) {
        require_in_rules(key::BUDGETS)?;
    }
    let mut budgets = terms.list(key::BUDGETS).iter();
    if budgets.any(|budget| budget.get(key::EXACT_MOST).is_some()) && !mentions(key::EXACT_MOST) {
        return Err(not_supported(EXACT_BUDGETS, NOT_IN_RULES));
    }
    let mut budgets = terms.list(key::BUDGETS).iter();
    if budgets.any(|budget| budget.get(key::UNIT).is_some()) {
        require_in_rules(BUDGET_UNITS)?;
        require_level_2(tx, "budgets with a unit")?;
    }
    if terms.get(key::PRIVATE_OUTPUTS).is_some() {
        require_in_rules(key::PRIVATE_OUTPUTS)?;
        require_level_5(tx, "private outputs")?;
    }
    if terms.get(key::SPARK).is_some() {
        require_in_rules(key::SPARK)?;
        require_level(tx, protocol::jobs::SPARK_LEVEL, "jobs on Spark")?;
    }
    Ok(())
}

// Checks on proposals for contracts with terms. Audits do not repeat these checks, so they can be tightened later.

/// Checks the contracts in a proposal against their drafts. A contract with terms must match its stored draft and be
/// proposed by a party. Returns the names of all terms used, which the constitution must support ([`check_features`]).
///
/// # Errors
/// 400 `InvalidTerms` or `ProposalFailedToValidate`, 403 `NotParty`.
pub fn check_proposal(tx: &mut Tx, proposer: &str, proposal: &Value) -> Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for (at, action) in actions_in(proposal).enumerate() {
        let Some(id) = action.text("contractId").filter(|_| action.name == action_names::SET_CONTRACT) else {
            continue;
        };
        let contract = action.arguments.get("contract").unwrap_or(&Value::Null);
        let stored = CONTRACT.drafts.get_or_default(tx, id)?;
        let given = non_empty_terms(DocumentRecord::new(contract).terms);
        let kept = non_empty_terms(DocumentRecord::new(&stored).terms);
        if given.is_none() && kept.is_none() {
            continue;
        }
        for field in ["terms", "data"] {
            if text(contract, field) != text(&stored, field) {
                return Err(draft_mismatch(at, field, id));
            }
        }
        let Some(given) = given else { continue };
        let terms = Terms::parse(given)?;
        terms.check_reviewable()?;
        check_units_kept(tx, &terms)?;
        if terms.has_party(proposer) == Some(false) {
            return Err(not_party(proposer, id, "propose the contract"));
        }
        names.extend(given.as_object().into_iter().flatten().map(|(name, _)| name.clone()));
        names.extend(terms.required_features().map(str::to_owned));
    }
    Ok(names)
}

/// Rejects terms that the constitution does not support. `features` is the result of the constitution's `features()`
/// function, or `None` if it has no such function.
///
/// # Errors
/// 400 `TermsNotSupported`, identifying the first unsupported term.
pub fn check_features(names: &BTreeSet<String>, features: Option<&Value>) -> Result {
    let known = features.and_then(|features| features.get("terms")?.as_array());
    let is_known =
        |name: &String| known.is_some_and(|known| known.iter().any(|feature| feature.as_str() == Some(name)));
    match names.iter().find(|name| !is_known(name)) {
        None => Ok(()),
        Some(name) if known.is_some() => Err(not_supported(name, NOT_IN_RULES)),
        Some(_) => Err(not_supported("*", NO_FEATURES)),
    }
}

fn invalid(message: String) -> ApiError {
    InvalidTerms(message).into()
}

fn not_supported(name: &str, why: &str) -> ApiError {
    ApiError::bad_request(codes::TERMS_NOT_SUPPORTED, format!("terms.{name}: {why}."))
}

fn text(contract: &Value, field: &str) -> String {
    to_js_text(non_empty_terms(contract.get(field)).unwrap_or(&Value::Null))
}

fn draft_mismatch(at: usize, field: &str, id: &str) -> ApiError {
    let message = format!(
        "Proposal failed to validate: actions[{at}].args.contract.{field} does not match the draft of contract \
         '{id}'. A contract with terms must be proposed exactly as drafted, so fetch the current draft and propose \
         that."
    );
    ApiError::bad_request(codes::PROPOSAL_FAILED_TO_VALIDATE, message)
}

#[cfg(test)]
mod tests;
