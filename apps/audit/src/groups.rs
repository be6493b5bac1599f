//! Describes and checks the groups of runners that execute Spark jobs.

use std::collections::BTreeSet;

use application::{GROUPS, RELEASES, SEATS, runs::audit::group_inconsistency};
use ledger::entry::Entry;

use crate::{
    compare::key_text,
    decision::ReplayBase,
    formatting::quoted,
    records::{AuditScope, json, text},
    report::Kind,
    timeline::Description,
};

/// Checks a transaction's changes to groups. Only a group's completion or an inconsistency is described.
pub(crate) fn describe(base: ReplayBase<'_>, entry: &Entry<'_>, scope: AuditScope<'_>) -> Vec<Description> {
    let mut contracts = BTreeSet::new();
    for (table, _) in entry.public.maps() {
        contracts.extend(table.strip_prefix(GROUPS).or(table.strip_prefix(SEATS)));
    }
    for (contract, record) in entry.public.map(RELEASES).into_iter().flatten() {
        if record.as_ref().is_some_and(|record| json(record).get("group").is_some()) {
            contracts.extend(std::str::from_utf8(contract).ok());
        }
    }
    let contracts = contracts.into_iter().filter(|contract| scope.has(contract));
    contracts.filter_map(|contract| describe_step(base, entry, contract)).collect()
}

fn describe_step(base: ReplayBase<'_>, entry: &Entry<'_>, contract: &str) -> Option<Description> {
    let name = format!("group of runners under contract {}", quoted(contract));
    if let Some(why) = group_inconsistency(&mut base.tx(), contract, &entry.public) {
        let mut description = Description::new(Kind::Question, format!("A {name} is inconsistent."));
        description.contradict(name, "a join or key release that the group allows", why);
        return Some(description);
    }
    let mut groups = entry.public.map(&format!("{GROUPS}{contract}"))?.iter();
    let (id, group) = groups.find_map(|(id, group)| Some((key_text(id), json(group.as_ref()?))))?;
    let size = group.get("size").filter(|size| group.get("joined") == Some(size))?;
    let mut description = Description::new(Kind::Question, format!("A {name} formed for run {}.", quoted(&id)));
    description.fact("Runners", size.to_string());
    description.fact("Digest of the roster", text(&group, "digest"));
    description.confirm("The group has the approved size, and the service recorded the same software for each runner.");
    Some(description)
}

#[cfg(test)]
mod tests {
    use kv::WriteSet;

    use super::*;
    use crate::testing::{MockConstitution, TestConsortium};

    #[test]
    fn group_record_without_a_join_is_reported() {
        for (table, key) in [(GROUPS, "r"), (SEATS, "r/seat/key/ab")] {
            let mut world = TestConsortium::active();
            let mut forged = WriteSet::default();
            forged.put(&format!("{table}c"), key, "1");
            world.write_application(&forged);
            let found = world.audit(&MockConstitution::default()).contradictions;
            assert!(found.iter().any(|one| one.what.starts_with("group of runners")), "{table}");
        }
    }
}
