//! Tests for budget units, and for the analysis features that older nodes do not support.

use protocol::tables::FORMAT;

use super::*;
use crate::{contracts::put_contract, documents::put_user_document, records::CONSTITUTION, testing::stored_record};

const MISMATCH: &str = "BudgetUnitMismatch";

impl World {
    fn in_language(language: &str) -> Self {
        let mut world = Self::with_query(|_| json!({ "language": language }));
        world.tx.put(records::CONTRACTS, "c", r#"{"data":1}"#);
        world.set_level("2");
        world
    }

    fn set_level(&mut self, level: &str) {
        self.tx.put(FORMAT, kv::UNIT_KEY.to_vec(), level.to_owned());
        self.tx = commit(self.tx.clone());
    }

    fn change_terms(&mut self, change: impl FnOnce(&mut Value)) {
        let mut record = stored_record(&mut self.tx, CONTRACT_TERMS, b"c").unwrap().unwrap();
        change(&mut record["terms"]);
        self.tx.put(CONTRACT_TERMS, "c", record.to_string());
        self.tx = commit(self.tx.clone());
    }

    pub(super) fn set_unit(&mut self, unit: Option<&str>) {
        self.change_terms(|terms| terms["budgets"][0]["unit"] = unit.into());
    }

    /// Drafts an analysis that charges the budget `privacy`, with additional fields.
    fn draft(&self, fields: &Value) -> Result<()> {
        let mut analysis = json!({"language": "sql", "text": "people", "amounts": {"privacy": 20}});
        analysis.as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
        let draft = json!({"contractId": "c", "data": {"analysis": analysis}}).to_string();
        let request = input("documentId", "new", "", draft.as_bytes());
        put_user_document(&mut self.tx.clone(), &member(&self.ada.id), (&request).into()).map(drop)
    }

    /// Drafts a contract that replaces `c` and has the given budget.
    fn draft_successor(&self, rules: &str, budget: &Value) -> Result<()> {
        let mut tx = self.tx.clone();
        tx.put(CONSTITUTION, kv::UNIT_KEY.to_vec(), rules.to_owned());
        let draft = json!({"data": 1, "terms": {"replaces": "c", "budgets": [budget]}}).to_string();
        let request = input("contractId", "next", "", draft.as_bytes());
        put_contract(&mut tx, &member(&self.ada.id), (&request).into()).map(drop)
    }
}

#[test]
fn each_language_charges_only_its_own_unit() {
    for (language, right, wrong) in
        [("people_1", None, Some("rho")), ("people_2", Some("rho"), None), ("people_3", Some("rho"), None)]
    {
        let mut world = World::in_language(language);
        world.set_level("5");
        world.set_unit(right);
        world.draft(&json!({ "language": language })).unwrap();
        world.ask("q", 60).unwrap();

        world.set_unit(wrong);
        world.draft(&json!({"language": "sql"})).unwrap();
        assert_eq!(refused(world.draft(&json!({ "language": language }))), (400, MISMATCH));
        assert_eq!(refused(world.ask("other", 60)), (403, MISMATCH));
        assert_eq!(refused(world.begin("q")), (403, MISMATCH));
        let run = container().signed_request(r#"{"parameters":{"youngest":60}}"#).to_string();
        let run = Input {
            params: vec![("contractId", "c".to_owned()), ("documentId", "counts".to_owned())],
            ..input("", "", "", run.as_bytes())
        };
        let charged = run_attested_at(NOW, &mut world.tx.clone(), |tx, context| {
            charges::run_query(tx, &Caller::anonymous(), &run, context)
        });
        assert_eq!(refused(charged), (403, MISMATCH));

        world.set_unit(right);
        assert_eq!(world.begin("q").unwrap()["left"], json!({"privacy": 700}));
    }
}

#[test]
fn d225_retired_languages_are_refused_before_any_charge() {
    const ENDED: (u16, &str) = (403, "AnalysisEnded");
    for (language, unit) in [("people_1", None), ("people_2", Some("rho"))] {
        let mut world = World::in_language(language);
        world.set_unit(unit);
        world.ask("waiting", 60).unwrap();
        world.set_level("9");
        assert_eq!(refused(world.draft(&json!({ "language": language }))), (400, "InvalidAnalysis"));
        assert_eq!(refused(world.begin("waiting")), ENDED);
        assert_eq!(refused(world.ask("new", 60)), ENDED);
        let totals = charges::budget_totals(&mut world.tx, "c").unwrap();
        assert!(totals[0].1.is_zero());
    }
}

#[test]
fn d226_budget_that_moves_to_rho_counts_the_spent_epsilon() {
    let in_rho = json!({"name": "privacy", "most": 10_000, "unit": "rho"});
    // Half the square is the smaller bound below epsilon 2.
    for (epsilon, left) in [(1000, 9000), (8000, 1500)] {
        let mut world = World::in_language("people_3");
        world.set_level("9");
        world.draft_successor("features budgets.unit movesToRho", &in_rho).unwrap();
        assert_eq!(refused(world.draft_successor("features budgets.unit", &in_rho)), (400, "InvalidTerms"));

        let first = json!({"terms": {"budgets": [{"name": "privacy", "most": 8000}]}, "replacedBy": "c"});
        world.tx.put(CONTRACT_TERMS, "first", first.to_string());
        let key = records::composite_key("first", r#"["budget","privacy"]"#);
        records::USAGE.put(&mut world.tx, &key, &json!({ "spent": epsilon }));
        world.change_terms(|terms| {
            terms["replaces"] = "first".into();
            terms["budgets"] = json!([in_rho]);
        });
        for (id, left) in [("q", left), ("r", left - 500)] {
            world.ask(id, 60).unwrap();
            assert_eq!(world.begin(id).unwrap()["left"], json!({ "privacy": left }));
        }
    }
}

#[test]
fn people_3_needs_upgraded_nodes_and_a_clean_room_that_asks_for_it() {
    let mut world = World::in_language("sql");
    world.set_level("4");
    let draft = world.draft(&json!({"language": "people_3", "amounts": {}}));
    assert_eq!(refused(draft), (400, "UpgradeIncomplete"));
    let rooms: [&[&str]; 3] = [&[], &["people_1", "people_2"], &["people_3"]];
    let offered = rooms.map(|understood| crate::languages::is_offered("people_3", understood));
    assert_eq!(offered, [false, false, true]);
}

#[test]
fn budget_keeps_its_unit_across_a_version_that_omits_it() {
    const RULES: &str = "features budgets.unit";
    let mut world = World::in_language("sql");
    let first = json!({"terms": {"budgets": [{"name": "old", "most": 1, "unit": "rho"}]}, "replacedBy": "c"});
    world.tx.put(CONTRACT_TERMS, "first", first.to_string());
    world.change_terms(|terms| terms["replaces"] = "first".into());
    let in_rho = |name: &str| json!({"name": name, "most": 1000, "unit": "rho"});
    world.draft_successor(RULES, &in_rho("old")).unwrap();
    world.draft_successor(RULES, &in_rho("new")).unwrap();
    for changed in [in_rho("privacy"), json!({"name": "old", "most": 1000})] {
        assert_eq!(refused(world.draft_successor(RULES, &changed)), (400, "InvalidTerms"));
    }
    let under_older_rules = world.draft_successor("features budgets", &in_rho("new"));
    assert_eq!(refused(under_older_rules), (400, "TermsNotSupported"));
    world.set_level("1");
    assert_eq!(refused(world.draft_successor(RULES, &in_rho("new"))), (400, "UpgradeIncomplete"));

    // Another constitution has accepted the change of unit.
    world.ask("q", 60).unwrap();
    let first = json!({"terms": {"budgets": [in_rho("privacy")]}, "replacedBy": "c"});
    world.tx.put(CONTRACT_TERMS, "first", first.to_string());
    assert_eq!(refused(world.begin("q")), (403, MISMATCH));
}

#[test]
fn title_and_tables_are_validated_and_need_upgraded_nodes() {
    let mut world = World::in_language("sql");
    let valid = [
        json!({"title": "é".repeat(100)}),
        json!({"tables": {"patients": "ab".repeat(32)}}),
        json!({"title": null}),
        json!({"language": "people_2", "amounts": {}}),
    ];
    for fields in &valid {
        world.draft(fields).unwrap();
    }
    for fields in [
        json!({"title": "é".repeat(101)}),
        json!({"title": " "}),
        json!({"title": "two\nlines"}),
        json!({"tables": {"patients": "AB".repeat(32)}}),
        json!({"tables": {"patients": "ab"}}),
        json!({"tables": {"c.patients": "ab".repeat(32)}}),
    ] {
        assert_eq!(refused(world.draft(&fields)), (400, "InvalidAnalysis"), "{fields}");
    }
    world.set_level("1");
    world.draft(&json!({"language": "people_1"})).unwrap();
    for fields in &valid {
        assert_eq!(refused(world.draft(fields)), (400, "UpgradeIncomplete"), "{fields}");
    }
}
