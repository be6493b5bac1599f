use super::*;

fn fields(form: &[(&str, &str)]) -> TermFields {
    let form: Vec<_> = form.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    TermFields::from_form(&form)
}

#[test]
fn terms_round_trip_through_form() {
    let terms = json!({
        "parties": ["ada", "birch"],
        "validUntil": "2027-06-30T12:00:00Z",
        "limits": [{"kind": "token", "most": 5, "perSeconds": 60}, {"kind": "secret", "most": 20}],
        "moon": 1,
        "budgets": [{"name": "money", "most": 5}, {"name": "privacy of people", "most": 8000, "warnAt": 50}],
        "sealed": true,
        "privateOutputs": true,
        "spark": true,
        "results": {
            "reviewers": ["ada", "birch"], "needs": 1,
            "recipients": [{"id": "birch", "idType": "member"}, {"id": "u", "idType": "user"}],
            "firstReviewers": ["birch"],
        },
    });
    let read = TermFields::from_terms("2.1", Some(&terms));
    assert_eq!((read.until.as_str(), read.limits[0].most.as_str(), read.needs.as_str()), ("2027-06-30", "20", "1"));
    assert_eq!((read.limits[1].most.as_str(), read.limits[1].per.as_str()), ("5", "60"));
    assert_eq!(read.limits[1].windows().last().unwrap().1, "per 60 seconds");
    assert_eq!(read.apply(Some(&terms)).unwrap(), terms);
}

#[test]
fn empty_fields_remove_terms() {
    let old = json!({"validUntil": "2027-06-30T00:00:00Z", "limits": [{"kind": "secret", "most": 1}], "sealed": true});
    assert_eq!(fields(&[("version", "2.1")]).apply(Some(&old)).unwrap(), json!({}));
    let new = fields(&[("until", "2028-01-31"), ("party", "ada"), ("party", "birch"), ("most", "7")]).apply(Some(&old));
    let expected = json!({
        "validUntil": "2028-02-01T00:00:00Z", "limits": [{"kind": "secret", "most": 7}], "parties": ["ada", "birch"],
    });
    assert_eq!(new.unwrap(), expected);
}

#[test]
fn contract_for_questions_gets_budget_reviewers_and_recipients() {
    let form = [("party", "ada"), ("party", "birch"), ("purpose", "queries"), ("budget", "1")];
    let terms = fields(&form).apply(None).unwrap();
    assert_eq!(terms["budgets"], json!([{"name": "privacy of people", "most": 1000, "unit": "rho"}]));
    let results = Terms::parse(&terms).unwrap().results.unwrap();
    assert_eq!((results.needs, results.recipients.len()), (2, 2));
    assert!(results.is_reviewable());
    assert_eq!(TermFields::from_terms("2.1", Some(&terms)).apply(Some(&terms)).unwrap(), terms);

    assert_eq!(fields(&form).apply(Some(&terms)).unwrap(), terms);

    // A budget without reviewers stays as it is until the choice is made.
    let incomplete = json!({"parties": ["ada", "birch"], "budgets": terms["budgets"]});
    let unchanged = TermFields::from_terms("2.1", Some(&incomplete));
    assert_eq!(unchanged.apply(Some(&incomplete)).unwrap(), incomplete);
    assert_eq!(fields(&form).apply(Some(&incomplete)).unwrap(), terms);

    let chosen = fields(&[&form[..], &[("reviewer", "ada"), ("recipient", "birch")]].concat());
    assert_eq!(
        chosen.apply(None).unwrap()["results"],
        json!({"reviewers": ["ada"], "needs": 1, "recipients": [{"id": "birch", "idType": "member"}]})
    );
    assert!(fields(&form[2..]).apply(None).unwrap_err().contains("Select the parties"));
}

#[test]
fn contract_for_jobs_gets_reviewers_but_no_budget() {
    let form = [("purpose", "jobs"), ("budget", "1"), ("party", "ada")];
    let terms = Terms::parse(&fields(&form).apply(None).unwrap()).unwrap();
    assert_eq!(fields(&form).purpose, Some(Purpose::Jobs));
    assert!(terms.budgets.is_empty() && terms.results.unwrap().reviewers == ["ada"]);
    assert!(fields(&form[..2]).apply(None).unwrap_err().contains("Select the parties"));
}

#[test]
fn unchanged_form_keeps_its_budgets_which_jobs_cannot_have() {
    let save = |purpose, budget: &str| {
        let terms = json!({
            "parties": ["ada"], "budgets": [{"name": budget, "most": 2000, "unit": "rho"}],
            "results": {"reviewers": ["ada"], "needs": 1, "recipients": [{"id": "ada", "idType": "member"}]},
        });
        TermFields::from_draft("2.1", Some(&terms), Some(purpose)).apply(Some(&terms)).map(|saved| saved == terms)
    };
    assert_eq!(save(Purpose::Queries, "patients"), Ok(true));
    for budget in ["privacy of people", "patients"] {
        assert!(save(Purpose::Jobs, budget).unwrap_err().contains("cannot have a budget"));
    }
}

fn query_terms(more: &[(&str, &str)]) -> Result<ResultTerms, String> {
    let parties = ["ada", "birch", "cedar"].map(|name| ("party", name));
    let terms = fields(&[&parties[..], &[("purpose", "queries")], more].concat()).apply(None)?;
    Ok(Terms::parse(&terms).unwrap().results.unwrap())
}

#[test]
fn d202_default_terms_let_any_party_request_a_run() {
    let results = query_terms(&[]).unwrap();
    assert_eq!(results.needs, 3);
    assert!(results.reviewers.iter().all(|id| results.with_last_reader(Some(id)).is_reviewable()));
}

#[test]
fn d202_recipient_of_private_outputs_must_be_chosen() {
    let private = ("private-outputs", "yes");
    assert!(query_terms(&[private]).unwrap_err().contains("except their recipient"));
    let results = query_terms(&[private, ("first", "ada"), ("first", "cedar")]).unwrap();
    assert!(!results.looks_early(&Principal::member("birch")));
}

#[test]
fn added_party_becomes_an_owner_unless_the_roles_change_too() {
    let old = fields(&[("purpose", "queries"), ("party", "ada"), ("party", "birch")]).apply(None).unwrap();
    let mut form = TermFields::from_draft("", Some(&old), Some(Purpose::Queries));
    form.parties.insert("cedar".into());
    let mut expected = Terms::parse(&old).unwrap();
    add_owner(&mut expected, "cedar").unwrap();
    assert_eq!(Terms::parse(&form.apply(Some(&old)).unwrap()).unwrap(), expected);

    form.recipients.insert("cedar".into());
    assert_eq!(form.apply(Some(&old)).unwrap()["results"]["reviewers"], json!(["ada", "birch"]));
}

#[test]
fn budget_owners_follow_the_parties_and_reviewers() {
    let parties = ["ada", "birch", "cedar"].map(|name| ("party", name));
    let mut old = fields(&[&parties[..], &[("purpose", "queries")]].concat()).apply(None).unwrap();
    old["budgets"][0]["owners"] = old["parties"].clone();
    let other = json!({"name": "other", "most": 5, "unit": "rho", "owners": ["ada", "cedar"]});
    old["budgets"].as_array_mut().unwrap().push(other);
    let owners = |parties: &str, reviewers: &str| {
        let mut form = TermFields::from_draft("2.1", Some(&old), Some(Purpose::Queries));
        [form.parties, form.reviewers] = [parties, reviewers].map(|ids| ids.split(' ').map(Into::into).collect());
        (form.recipients, form.first, form.needs) = (form.reviewers.clone(), form.reviewers.clone(), String::new());
        let terms = Terms::parse(&form.apply(Some(&old)).unwrap()).unwrap();
        terms.budgets.into_iter().map(|budget| budget.owners.unwrap().join(" ")).collect::<Vec<_>>()
    };
    assert_eq!(owners("ada birch cedar", "ada"), ["ada birch cedar", "ada cedar"]);
    assert_eq!(owners("ada birch", "ada birch"), ["ada birch", "ada"]);
    assert_eq!(owners("ada birch dana host", "ada dana"), ["ada birch dana", "ada"]);
}

#[test]
fn private_outputs_and_spark_need_reviewers() {
    for (field, term) in [("private-outputs", "privateOutputs"), ("spark", "spark")] {
        let form = [("party", "ada"), (field, "yes"), ("reviewer", "ada"), ("recipient", "ada")];
        assert_eq!(fields(&form).apply(None).unwrap()[term], true);
        assert!(fields(&form[..2]).apply(None).unwrap_err().starts_with("To allow"));
    }
}

#[test]
fn last_day_round_trips_through_expiry() {
    for end in ["2100-03-01T00:00:00Z", "2100-12-31T12:30:00Z"] {
        let terms = json!({ "validUntil": end });
        let read = TermFields::from_terms("2.1", Some(&terms));
        assert_eq!(read.apply(Some(&terms)).unwrap(), terms);
        let new = TermFields::from_terms("2.1", Some(&read.apply(None).unwrap()));
        assert_eq!(new.until, read.until);
    }
    assert_eq!(last_day("2100-03-01T00:00:00Z"), "2100-02-28");
}

#[test]
fn each_release_kind_has_separate_limit() {
    let limits = |form: &[(&str, &str)]| fields(form).apply(None).map(|terms| terms["limits"].clone());
    assert_eq!(
        limits(&[("most-token", "3"), ("per-token", "3600"), ("most", "9"), ("per", ""), ("until", "2100-01-31")]),
        Ok(json!([{"kind": "secret", "most": 9}, {"kind": "token", "most": 3, "perSeconds": 3600}]))
    );
    assert!(limits(&[("most-token", "3"), ("per-token", "3600")]).unwrap_err().contains("last day"));
    assert!(limits(&[("most", "0")]).unwrap_err().contains("at least 1"));
}

#[test]
fn errors_describe_invalid_field() {
    assert!(fields(&[("most", "many")]).apply(None).unwrap_err().contains("\"many\""));
    assert!(
        fields(&[("party", "ada"), ("reviewer", "ada")])
            .apply(None)
            .unwrap_err()
            .contains("who approves results and who receives them")
    );
    let two = [("party", "ada"), ("reviewer", "ada"), ("recipient", "ada"), ("needs", "2")];
    assert!(fields(&two).apply(None).unwrap_err().contains("cannot require 2 approvals"));
    assert_eq!(fields(&[("replaces", "Lease 2026")]).replaces, "Lease-2026");
    assert!(fields(&[("until", "2020-01-31")]).apply(None).unwrap_err().contains("has already passed"));
    assert!(fields(&[("sealed", "yes")]).apply(None).unwrap_err().contains("Select the parties"));
}

#[test]
fn d44_first_reviewer_required_if_all_reviewers_are_recipients() {
    let both = [
        ("party", "ada"),
        ("party", "birch"),
        ("party", "cedar"),
        ("reviewer", "ada"),
        ("reviewer", "birch"),
        ("recipient", "ada"),
        ("recipient", "birch"),
    ];
    let said = |more: &[(&str, &str)]| fields(&[&both[..], more].concat()).apply(None);
    assert!(said(&[]).unwrap_err().contains("Select who reviews first"));
    assert_eq!(said(&[("first", "ada")]).unwrap()["results"]["firstReviewers"], json!(["ada"]));
    assert!(said(&[("first", "cedar")]).unwrap_err().contains("must also be an approver"));
}
