//! Changes some terms, and keeps the others (D223).

use protocol::terms::Terms;
use serde_json::Value;

/// Returns the terms of a draft with `changes` applied. A term that `changes` omit stays exactly as it was written.
pub fn changed_draft(before: Option<&Value>, changes: &Value) -> Value {
    let Some(before) = before else { return changes.clone() };
    let after = changed(Terms::from_json_lossy(before), Terms::from_json_lossy(changes)).to_json();
    let mut terms = before.as_object().cloned().unwrap_or_default();
    terms.extend(after.into_iter().filter(|(name, _)| changes.get(name).is_some()));
    terms.into()
}

/// The terms in `changes` take the place of their counterparts. A changed budget keeps whatever the change does not
/// specify.
pub(crate) fn changed(before: Terms, changes: Terms) -> Terms {
    let mut terms = Terms {
        parties: changes.parties.or(before.parties),
        results: changes.results.or(before.results),
        valid_until: changes.valid_until.or(before.valid_until),
        sealed: changes.sealed || before.sealed,
        private_outputs: changes.private_outputs || before.private_outputs,
        spark: changes.spark || before.spark,
        ..before
    };
    for limit in changes.limits {
        match terms.limits.iter_mut().find(|known| known.identity() == limit.identity()) {
            Some(known) => *known = limit,
            None => terms.limits.push(limit),
        }
    }
    for mut budget in changes.budgets {
        match terms.budgets.iter_mut().find(|known| known.name == budget.name) {
            Some(known) => {
                budget.unit = budget.unit.or(known.unit.take());
                budget.owners = budget.owners.or(known.owners.take());
                budget.warn_at = budget.warn_at.or(known.warn_at);
                budget.only_approved |= known.only_approved;
                *known = budget;
            }
            None => terms.budgets.push(budget),
        }
    }
    terms
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn d223_draft_keeps_every_term_that_is_not_changed() {
        let [token, secret] = ["token", "secret"].map(|kind| json!({"kind": kind, "most": 5}));
        let before = json!({"parties": ["ada"], "limits": [token], "moon": 1});
        let changes = json!({"validUntil": "2099-01-01T00:00:00Z", "limits": [secret]});
        assert_eq!(
            changed_draft(Some(&before), &changes),
            json!({"parties": ["ada"], "limits": [token, secret], "moon": 1, "validUntil": "2099-01-01T00:00:00Z"})
        );
        assert_eq!(changed_draft(None, &changes), changes);
    }
}
