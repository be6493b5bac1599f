use super::*;

#[test]
fn proposal_is_created_voted_on_and_accepted() {
    let mut consortium = Consortium::active(2);
    let engine = ClosureEngine::unanimous();
    let created = propose_as(&mut consortium, &engine, 0, 100).unwrap();
    let id = created["proposalId"].as_str().unwrap().to_owned();
    assert_eq!(
        created,
        json!({"ballotCount": 0, "ballotSubmitters": [], "proposalId": id, "proposalState": "Open",
               "proposerId": consortium.member(0).id})
    );
    let expected = crypto::sha256_parts(&[&[100; 32], &crypto::sha256(&[7; 96])]);
    assert_eq!(id, hex::encode(expected));
    let first = vote(&mut consortium, &engine, &id, 0, "yes").unwrap();
    assert_eq!((&first["ballotCount"], &first["proposalState"]), (&json!(1), &json!("Open")));
    assert!(first.get("finalVotes").is_none());
    let second = vote(&mut consortium, &engine, &id, 1, "yes").unwrap();
    let m0 = &consortium.member(0).id;
    let m1 = &consortium.member(1).id;
    let mut submitters = [m0, m1];
    submitters.sort();
    assert_eq!(
        second,
        json!({"ballotCount": 2, "ballotSubmitters": submitters, "finalVotes": {m0: true, m1: true}, "proposalId": id,
               "proposalState": "Accepted", "proposerId": m0, "voteFailures": {}})
    );
    assert_eq!(
        engine.take_executed_scripts(),
        ["validate", "resolve", "yes", "resolve", "yes", "yes", "resolve", "apply"]
    );
    let mut tx = consortium.tx();
    assert_eq!(actions(&mut tx, &id).unwrap().body, Body::Raw(PROPOSAL.into()));
    assert_eq!(ballot(&mut tx, &id, m1).unwrap().body, Body::JavaScript("yes".into()));
    assert_eq!(tx.get(tables::COSE_HISTORY, m1.as_bytes()).unwrap(), r#""cmF3""#);
}

#[test]
fn proposal_creation_requires_exact_base_state() {
    let consortium = Consortium::active(1);
    let engine = ClosureEngine::unanimous();
    let signed = consortium.signed(0, MessageType::Proposal, None, PROPOSAL);
    let mut tx = consortium.tx();
    with_scripts(&engine, |scripts| {
        let validated = validate(&mut consortium.tx(), &signed, scripts).unwrap();
        create(&mut tx, &signed, &validated, &[1; 32], scripts, &context()).unwrap();
    });
    assert!(tx.into_parts().0.is_exact());
}

#[test]
fn validation_cannot_be_reused_for_other_proposal() {
    let consortium = Consortium::active(1);
    let engine = ClosureEngine::unanimous();
    let signed = consortium.signed(0, MessageType::Proposal, None, PROPOSAL);
    let other = consortium.signed(0, MessageType::Proposal, None, "{}");
    with_scripts(&engine, |scripts| {
        let validated = validate(&mut consortium.tx(), &other, scripts).unwrap();
        let result = create(&mut consortium.tx(), &signed, &validated, &[1; 32], scripts, &context());
        assert_eq!(result.unwrap_err().status, 500);
    });
}

#[test]
fn invalid_proposals_are_refused() {
    let invalid = json!({"valid": false, "description": "no_such_action: no such action"});
    let cases: [(Result<ScriptOutcome, ScriptError>, u16, &str); 5] = [
        (value(invalid), 400, "Proposal failed to validate: no_such_action: no such action"),
        (value(json!({"valid": 1})), 400, "Proposal failed to validate: "),
        (value(json!("yes")), 500, "Validation failed to return an object"),
        (Err(ScriptError::Busy { limit: 3 }), 503, "the script queue is full (limit: 3); try again later"),
        (Err(ScriptError::Starved), 503, "the machine is too busy to run scripts; try again later"),
    ];
    for (outcome, status, message) in cases {
        let mut consortium = Consortium::active(1);
        let engine = ClosureEngine::unanimous().with("validate", move |_, _| outcome.clone());
        let error = propose_as(&mut consortium, &engine, 0, 100).unwrap_err();
        assert_eq!((error.status, error.message.as_str()), (status, message));
    }
}

#[test]
fn d04_validate_exceptions_are_bad_requests() {
    for outcome in [Err(threw("TypeError: value is not iterable")), Err(ScriptError::TimeLimit)] {
        let mut consortium = Consortium::active(1);
        let engine = ClosureEngine::unanimous().with("validate", move |_, _| outcome.clone());
        let error = propose_as(&mut consortium, &engine, 0, 100).unwrap_err();
        assert_eq!((error.status, error.code), (400, "ProposalFailedToValidate"));
        assert!(error.message.starts_with("Failed to execute validation: "), "{error}");
    }
    let consortium = Consortium::active(1);
    let signed = consortium.signed(0, MessageType::Proposal, None, vec![0xff, 0xfe]);
    let engine = ClosureEngine::unanimous();
    let error = with_scripts(&engine, |scripts| validate(&mut consortium.tx(), &signed, scripts)).unwrap_err();
    assert_eq!((error.status, error.code), (400, "InvalidInput"));
}

/// JavaScript accepts JSON that other parsers reject, and a single unreadable proposal would break every proposal
/// listing.
#[test]
fn d04_proposals_must_be_portable_json() {
    let consortium = Consortium::active(1);
    let engine = ClosureEngine::unanimous();
    let deep = format!("{}{}", "[".repeat(200), "]".repeat(200));
    for (value, says) in [
        (deep.as_str(), "line 1 column"),
        ("1e400", "actions[0].args: the number 1e400"),
        (r#""\ud800""#, "line 1 column"),
    ] {
        let payload = format!(r#"{{"actions":[{{"name":"x","args":{value}}}]}}"#);
        let signed = consortium.signed(0, MessageType::Proposal, None, payload);
        let error = with_scripts(&engine, |scripts| validate(&mut consortium.tx(), &signed, scripts)).unwrap_err();
        assert_eq!((error.status, error.code), (400, "ProposalFailedToValidate"), "{error}");
        assert!(error.message.contains(says), "{error}");
    }
}

/// All JSON parsers must interpret the text that members vote on in the same way.
#[test]
fn ambiguous_proposals_are_refused() {
    let consortium = Consortium::active(1);
    let engine = ClosureEngine::unanimous();
    let refusal = |value: &str| {
        let payload = format!(r#"{{"actions":[{{"name":"x","args":{value}}}]}}"#);
        let signed = consortium.signed(0, MessageType::Proposal, None, payload);
        with_scripts(&engine, |scripts| validate(&mut consortium.tx(), &signed, scripts)).err().map(|why| why.message)
    };
    for value in ["9007199254740993", "18446744073709551615", "-9007199254740993", r#"{"a":[{"b":9007199254740993}]}"#]
    {
        let refusal = refusal(value).unwrap();
        assert!(
            refusal.contains("actions[0].args") && refusal.contains("write it as a string: "),
            "{value}: {refusal}"
        );
    }
    for value in [r#"{"data":1,"data":2}"#, r#"{"a":1,"\u0061":1}"#, r#"{"__proto__":1,"__proto__":2}"#] {
        assert!(refusal(value).unwrap().contains("duplicate member"), "{value}");
    }
    for value in [
        "9007199254740992",
        "-9007199254740992",
        "1000000000000000000",
        "0.1",
        "1e300",
        r#""9007199254740993""#,
        r#"{"__proto__":1}"#,
    ] {
        assert_eq!(refusal(value), None, "{value}");
    }
}

/// Existing ledgers contain fractions that JavaScript rounds. Those proposals must remain valid, while new proposals
/// with such fractions are rejected.
#[test]
fn inexact_fractions_are_refused_on_submission() {
    let consortium = Consortium::active(1);
    let engine = ClosureEngine::unanimous();
    for (value, is_kept) in [("9007199254740993.0", false), ("12345678901234567.89", false), ("1.50", true)] {
        let payload = format!(r#"{{"actions":[{{"name":"x","args":{{"price":{value}}}}}]}}"#);
        let signed = consortium.signed(0, MessageType::Proposal, None, payload);
        with_scripts(&engine, |scripts| validate(&mut consortium.tx(), &signed, scripts)).unwrap();
        let refusal = check_numbers(&signed).err().map(|error| (error.code, error.message));
        assert_eq!(refusal.is_none(), is_kept, "{value}");
        assert!(refusal.is_none_or(|(_, message)| message.contains("actions[0].args.price: the number")));
    }
}

#[test]
fn resubmitted_proposal_is_rejected_as_replay() {
    let mut consortium = Consortium::active(1);
    let engine = ClosureEngine::unanimous();
    let id = propose(&mut consortium, &engine);
    let error = propose_as(&mut consortium, &engine, 0, 100).unwrap_err();
    assert_eq!(error.message, format!("Proposal submission replay, already exists as proposal {id}"));
}

#[test]
fn scripts_receive_ccf_arguments() {
    // In addition to CCF's arguments, `resolve` receives the progress of the decision's waiting period.
    let mut consortium = Consortium::active(1);
    let engine = ClosureEngine::unanimous();
    let id = propose(&mut consortium, &engine);
    vote(&mut consortium, &engine, &id, 0, "yes").unwrap();
    let calls = engine.calls.lock().unwrap();
    let member = &consortium.member(0).id;
    let ballot = &calls[2];
    let resolve = &calls[3];
    let apply = &calls[4];
    assert_eq!(calls[0].arguments, [json!(PROPOSAL)]);
    assert_eq!(ballot.module_name, format!("public:ccf.gov.proposals_info[{id}].ballots[m[{member}]]"));
    assert_eq!(ballot.arguments, [json!(PROPOSAL), json!(member)]);
    assert_eq!(resolve.module_name, "public:ccf.gov.constitution[0]");
    assert_eq!(
        resolve.arguments,
        [json!(PROPOSAL), json!(member), json!([{"member_id": member, "vote": true}]), json!(id), json!("before")]
    );
    assert_eq!(apply.arguments, [json!(PROPOSAL), json!(id)]);
}

#[test]
fn d39_script_time_comes_from_request_and_seed_from_proposal() {
    let mut consortium = Consortium::active(1);
    let engine = ClosureEngine::unanimous();
    let id = propose(&mut consortium, &engine);
    vote(&mut consortium, &engine, &id, 0, "yes").unwrap();
    let calls = engine.calls.lock().unwrap();
    let seed = hex::decode(&id).unwrap();
    assert_eq!((calls[0].created_at_ms, &calls[0].seed), (100_000, &crypto::sha256(&[7; 96])));
    assert_eq!((calls[1].created_at_ms, &calls[1].seed[..]), (100_000, &seed[..]));
    for call in &calls[2..] {
        assert_eq!((call.created_at_ms, &call.seed[..]), (1_700_000_000_000, &seed[..]), "{}", call.function);
    }
}

#[test]
fn accepted_proposal_is_applied_with_its_effects() {
    let mut consortium = Consortium::active(1);
    let engine = ClosureEngine::unanimous().with("apply", |call, tables| {
        let id = call.arguments[1].as_str().unwrap();
        let info = tables.get(tables::PROPOSALS_INFO, id.as_bytes()).unwrap();
        let info: ProposalInfo = serde_json::from_slice(&info).unwrap();
        assert_eq!((info.state, info.final_votes.unwrap().len()), (ProposalState::Accepted, 1));
        let write = TableWrite { table: "public:ccf.gov.x".into(), key: b"k".to_vec(), value: Some(b"v".to_vec()) };
        Ok(ScriptOutcome { value: Value::Null, writes: vec![write], effects: vec![Effect::ChunkLedger] })
    });
    let id = propose(&mut consortium, &engine);
    let signed = consortium.signed(0, MessageType::Ballot, Some(&id), r#"{"ballot":"yes"}"#);
    let mut tx = consortium.tx();
    let decided = with_scripts(&engine, |scripts| {
        submit_ballot(&mut tx, &signed, &id, &signed.member_id, scripts, &context()).unwrap()
    });
    assert_eq!(decided.effects, [NodeEffect::ChunkLedger]);
    assert_eq!(tx.get("public:ccf.gov.x", b"k").unwrap(), "v");
}
