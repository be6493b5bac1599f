//! Tests the script environment and its restrictions, using real child processes.

use std::{thread, time::Duration};

use sandbox::{Call, Context, Effect, ScriptError};
use serde_json::{Value, json};

use crate::common::{MemoryTables, body, call, pool, run, run_in, threw};

fn value(text: &str) -> Value {
    run(&body(text)).unwrap().value
}

#[test]
fn arguments_and_results_round_trip() {
    let mut call = call("export function f(a, b, c) { return [c, b, a, undefined, () => 1] }");
    call.arguments = vec![json!({"__proto__": 1, "k\u{0}é": [1.5, null, true]}), json!("x"), json!(-3)];
    let value = run(&call).unwrap().value;
    assert_eq!(value, json!([-3, "x", {"__proto__": 1, "k\u{0}é": [1.5, null, true]}, null, null]));
    assert_eq!(run(&body("")).unwrap().value, Value::Null);
}

#[test]
fn exceptions_carry_reason_and_trace() {
    let result = run(&call("export function f() { throw new Error('boom') }"));
    let Err(ScriptError::Threw { reason, trace }) = result else { panic!("{result:?}") };
    assert_eq!(reason, "Error: boom");
    assert!(trace.unwrap().starts_with("    at f (test[0]:1:"));
    assert_eq!(threw(run(&body("throw 'plain'"))), "plain");
    assert_eq!(threw(run(&body("null.x"))), "TypeError: cannot read property 'x' of null");
    assert_eq!(threw(run(&body("return 1n"))), "TypeError: BigInt are forbidden in JSON.stringify");
    assert!(threw(run(&body("throw {toString() { throw 1 }}"))).contains("without a text"));
    assert_eq!(threw(run(&body("throw 'é'.repeat(1e6)"))).chars().count(), 2049);
}

/// The ledger records stack traces, so the line numbers in `prelude.js` must not change.
#[test]
fn prelude_line_numbers_in_traces_are_stable() {
    let trace = |text: &str| match run(&body(text)) {
        Err(ScriptError::Threw { trace, .. }) => trace.unwrap(),
        other => panic!("{other:?}"),
    };
    for (text, expected) in [
        ("ccf.bufToStr('x')", "    at bytes (ccf:20:17)\n    at bufToStr (ccf:152:47)\n"),
        (
            "const b = new ArrayBuffer(8); b.transfer(); ccf.bufToStr(b)",
            "    at Uint8Array (native)\n    at bytes (ccf:22:28)\n    at bufToStr (ccf:152:47)\n",
        ),
        ("ccf.kv['secret'].get(ccf.strToBuf('a'))", "    at get (ccf:63:41)\n"),
        ("ccf.strToBuf(1)", "    at text (ccf:32:17)\n"),
    ] {
        let trace = trace(text);
        assert!(trace.starts_with(expected), "{text}: {trace}");
    }
}

/// A script host compiles its module once, and every call loads the cached bytecode.
#[test]
fn repeated_calls_behave_like_first_call() {
    let pool = pool();
    let text = "let calls = 0; const word = /^[a-z]+$/u;\n\
                export function f(text) { calls += 1; if (text === '!') throw new Error(`${calls}`); \
                return [calls, word.test(text), f.toString().length] }";
    let mut call = call(text);
    let ask = |call: &Call| run_in(&pool, call, &mut MemoryTables::default());
    for name in ["test[0]", "test[0]", "another name", "test[0]"] {
        name.clone_into(&mut call.module_name);
        call.arguments = vec![json!("word")];
        assert_eq!(
            ask(&call).unwrap().value,
            json!([1, true, text.split('\n').nth(1).unwrap().len() - "export ".len()])
        );
        call.arguments = vec![json!("!")];
        let result = ask(&call);
        let Err(ScriptError::Threw { reason, trace }) = result else { panic!("{result:?}") };
        assert_eq!(reason, "Error: 1");
        assert!(trace.as_ref().unwrap().starts_with(&format!("    at f ({name}:2:")), "{trace:?}");
    }
}

#[test]
fn promises_are_refused_as_results() {
    for text in ["export async function f() { return false }", "export function f() { return Promise.resolve(false) }"]
    {
        assert_eq!(threw(run(&call(text))), "TypeError: f returned a promise, and nobody waits for it here");
    }
}

#[test]
fn unusable_modules_are_refused() {
    let compile = |text: &str| match run(&call(text)) {
        Err(ScriptError::Compile { reason }) => reason,
        other => panic!("{other:?}"),
    };
    assert!(compile("this is not js").starts_with("SyntaxError"));
    assert!(compile("import x from 'y'; export function f() {}").contains("y"));
    for text in ["", "function f() {}", "export const f = 1;", "export function g() {}"] {
        assert_eq!(run(&call(text)), Err(ScriptError::MissingExport { name: "f".to_owned() }), "{text}");
    }
    assert_eq!(threw(run(&call("throw new Error('top'); export function f() {}"))), "Error: top");
    let early = "ccf.kv['public:ccf.gov.x'].size; export function f() {}";
    assert_eq!(threw(run(&call(early))), "Error: ccf.kv cannot be used while the module is evaluated");
    assert!(threw(run(&call("await new Promise(() => {}); export function f() {}"))).contains("promise"));
}

#[test]
fn calls_share_no_state() {
    let pool = pool();
    let call = call("let n = 0; export function f() { globalThis.m = (globalThis.m ?? 0) + 1; return ++n + m }");
    for _ in 0..3 {
        assert_eq!(run_in(&pool, &call, &mut MemoryTables::default()).unwrap().value, json!(2));
    }
}

#[test]
fn node_functions_require_apply() {
    let text = "ccf.node.triggerLedgerChunk(); ccf.node.triggerSnapshot(); ccf.node.triggerLedgerRekey(); ccf.node.triggerRecoverySharesRefresh();
        ccf.node.transitionServiceToOpen(undefined, 'B'); ccf.node.transitionServiceToOpen('A', ccf.strToBuf('B')); return ccf.network.getLatestLedgerSecretSeqno()";
    let mut call = body(text);
    assert_eq!(threw(run(&call)), "TypeError: cannot read property 'triggerLedgerChunk' of undefined");
    call.context = Context::Apply;
    let outcome = run(&call).unwrap();
    let open = |previous: Option<&str>| Effect::TransitionServiceToOpen {
        previous: previous.map(str::to_owned),
        next: "B".to_owned(),
    };
    assert_eq!(outcome.value, json!(1));
    assert_eq!(
        outcome.effects,
        [
            Effect::ChunkLedger,
            Effect::Snapshot,
            Effect::RekeyLedger,
            Effect::RefreshRecoveryShares,
            open(None),
            open(Some("A"))
        ]
    );
    call.module_text = "export function f() { for (let i = 0; i < 100; i++) ccf.node.triggerSnapshot() }".into();
    assert_eq!(threw(run(&call)), "Error: a script may trigger at most 64 things");
}

#[test]
fn crypto_functions_return_expected_values() {
    let key = crypto::SigningKey::generate(crypto::Curve::P384).unwrap();
    let validity = crypto::issue::Validity { from: 1_700_000_000, days: 90 };
    let certificate = crypto::issue::service_certificate(&key, "x", validity).unwrap();
    let mut call = call(
        "export function f(pem, bad) { const c = ccf.crypto; return [ccf.pemToId(pem), c.isValidX509CertBundle(pem), c.isValidX509CertBundle(pem + pem), c.isValidX509CertBundle(bad),
            c.isValidX509CertBundle(5), c.isValidX509CertChain(pem, pem), c.isValidX509CertChain(pem, bad), Array.from(new Uint8Array(c.digest('SHA-256', ccf.strToBuf('abc')))).slice(0, 3)] }",
    );
    call.arguments = vec![json!(certificate.to_pem()), json!("no")];
    let expected = json!([certificate.id(), true, true, false, false, true, false, [0xba, 0x78, 0x16]]);
    assert_eq!(run(&call).unwrap().value, expected);
}

#[test]
fn d03_constitution_must_load_and_export_three_functions() {
    let good = "export function validate(p) {} export function resolve(p, i, v) {} export function apply(p, i) {}";
    let judge = |text: &str| {
        let mut call = call("export function f(t) { ccf.gov.validateConstitution(t); return true }");
        call.arguments = vec![json!(text)];
        run(&call)
    };
    assert_eq!(judge(good).unwrap().value, json!(true));
    assert_eq!(judge(sandbox::DEFAULT_CONSTITUTION).unwrap().value, json!(true));
    for (text, expected) in [
        ("not js".to_owned(), "SyntaxError"),
        (String::new(), "does not export a function 'validate'"),
        (good.replace("apply", "enact"), "does not export a function 'apply'"),
        (good.replace("validate(p)", "validate()"), "'validate' must take 1 arguments but takes 0"),
        (good.replace("resolve(p, i, v)", "resolve(p)"), "'resolve' must take 3 to 4 arguments but takes 1"),
        (format!("{good} ccf.kv['public:ccf.gov.x'].size"), "ccf.kv cannot be used"),
        (format!("{good} throw new Error('no')"), "Error: no"),
        (format!("globalThis.stolen = 1; {good} ccf.gov.validateConstitution('')"), "ccf.gov cannot be used"),
    ] {
        let reason = threw(judge(&text));
        assert!(reason.starts_with("Error: the constitution is not valid: ") && reason.contains(expected), "{reason}");
    }
    let endless = format!("{good} while (true) {{}}");
    assert_eq!(judge(&endless), Err(ScriptError::TimeLimit));
}

#[test]
fn d39_time_and_random_numbers_come_from_request() {
    let text = "const d = new Date();
        return [Date.now(), d.getTime(), Date(), d.toISOString(), d.getTimezoneOffset(), new d.constructor().getTime(), new (Object.getPrototypeOf(d).constructor)().getTime(),
            new Date(5).getTime(), new Date(2020, 0, 1).toISOString(), Date.UTC(1970, 0, 2), Date.parse('1970-01-01'), d instanceof Date, Date.name, Date.length,
            Math.random(), Math.random(), typeof performance, typeof WeakRef, typeof FinalizationRegistry, typeof SharedArrayBuffer]";
    let mut call = body(text);
    call.created_at_ms = 1_764_000_000_123;
    call.seed = [9; 32];
    let first = run(&call).unwrap().value;
    thread::sleep(Duration::from_millis(5));
    assert_eq!(run(&call).unwrap().value, first);
    let now = 1_764_000_000_123_i64;
    let expected = json!([
        now,
        now,
        "Mon Nov 24 2025 16:00:00 GMT+0000",
        "2025-11-24T16:00:00.123Z",
        0,
        now,
        now,
        5,
        "2020-01-01T00:00:00.000Z",
        86_400_000,
        0,
        true,
        "Date",
        7
    ]);
    assert_eq!(first.as_array().unwrap()[..14], expected.as_array().unwrap()[..]);
    assert_eq!(
        first.as_array().unwrap()[16..],
        [json!("undefined"), json!("undefined"), json!("undefined"), json!("undefined")]
    );
    assert_ne!(first[14], first[15]);
    call.seed = [8; 32];
    assert_ne!(run(&call).unwrap().value[14], first[14]);
}

#[test]
fn scripts_cannot_access_the_system() {
    for name in ["process", "require", "std", "os", "print", "setTimeout", "fetch", "Deno", "navigator"] {
        assert_eq!(value(&format!("return typeof {name}")), json!("undefined"), "{name}");
    }
    assert_eq!(value("console.log('x'); console.error('y'); return 1"), json!(1));
    assert!(threw(run(&call("const m = await import('/etc/passwd'); export function f() {}"))).contains("/etc/passwd"));
}

/// The built-in constitution's interpreter is reused by the next call with the same table access. For comparison, the
/// test also runs a copy with a comment appended. That copy is not recognised as the built-in constitution, so each of
/// its calls gets a new interpreter.
#[test]
fn reused_interpreters_give_same_results_as_new_ones() {
    let mut tables = MemoryTables::default();
    let member = json!({"member_data": {}, "status": "Active"}).to_string();
    tables.put("public:ccf.gov.members.info", b"a", member.as_bytes());
    let next = json!({"from": "2026-01-01T00:00:00Z", "claims": {}, "proposalId": "p"}).to_string();
    tables.put("public:ccf.gov.next_policies", b"c", next.as_bytes());
    let accepted = json!({"final_votes": {"a": true}, "state": "Accepted"}).to_string();
    tables.put("public:ccf.gov.proposals_info", b"p", accepted.as_bytes());
    let answers = |text: &str| {
        let pool = pool();
        let answer = |function: &str, arguments: Vec<Value>, seconds: i64| {
            let call = Call {
                function: function.to_owned(),
                arguments,
                created_at_ms: seconds * 1000,
                context: if function == "apply" { Context::Apply } else { Context::ReadOnly },
                ..call(text)
            };
            run_in(&pool, &call, &mut tables.clone())
        };
        let keep = json!({"actions": [{"name": "keep_clean_room_policy", "args": {"contractId": "c"}}]}).to_string();
        let snapshot = json!({"actions": [{"name": "trigger_snapshot"}]}).to_string();
        let votes = |vote: bool| json!([{"member_id": "a", "vote": vote}]);
        let contract = json!({"contractId": "d", "contract": {"data": 1}});
        let contract = json!({"actions": [{"name": "set_contract", "args": contract}]}).to_string();
        vec![
            answer("validate", vec![json!(keep)], 1_700_000_000),
            answer("validate", vec![json!(keep)], 1_800_000_000),
            answer("validate", vec![json!("{")], 0),
            answer("resolve", vec![json!(snapshot), json!("a"), votes(false), json!("p")], 0),
            answer("resolve", vec![json!(snapshot), json!("a"), votes(true), json!("p")], 0),
            answer("resolve", vec![json!("{"), json!("a"), votes(true), json!("p")], 0),
            answer("resolve", vec![json!(snapshot), json!("a"), votes(true), json!("p")], 0),
            answer("of_tomorrow", Vec::new(), 0),
            answer("validate", vec![json!(snapshot)], 0),
            answer("apply", vec![json!(contract), json!("p")], 0),
            answer("apply", vec![json!(contract), json!("unknown")], 0),
            answer("apply", vec![json!(contract), json!("p")], 0),
            answer("apply", vec![json!(snapshot), json!("p")], 0),
            answer("apply", vec![json!(contract), json!("p")], 0),
            answer("resolve", vec![json!(snapshot), json!("a"), votes(true), json!("p")], 0),
        ]
    };
    let kept = answers(sandbox::DEFAULT_CONSTITUTION);
    assert_eq!(kept, answers(&format!("{}// Another text.\n", sandbox::DEFAULT_CONSTITUTION)));
    let valid = |at: usize| kept[at].as_ref().unwrap().value["valid"].clone();
    assert_eq!((valid(0), valid(1)), (json!(true), json!(false)), "the time is that of the call");
    assert_eq!(kept[3].as_ref().unwrap().value, json!("Open"));
    assert_eq!(kept[4].as_ref().unwrap().value, json!("Accepted"));
    assert!(kept[5].is_err() && kept[7].is_err() && kept[10].is_err());
    let applied = |at: usize| kept[at].as_ref().unwrap();
    assert_eq!(applied(12).effects, [Effect::Snapshot]);
    assert!(!applied(9).writes.is_empty() && [applied(11), applied(13)] == [applied(9); 2]);
}

/// Mutable top-level state would leak from one call to the next, because the built-in constitution's interpreter is
/// reused.
#[test]
fn built_in_constitution_has_no_mutable_globals() {
    let is_variable = |line: &&str| line.starts_with("let ") || line.starts_with("var ");
    let text = sandbox::DEFAULT_CONSTITUTION;
    assert_eq!(text.lines().find(is_variable), None);
    let constant = |line: &'static str| Some(line.strip_prefix("const ")?.split_once(" = ")?.0);
    for name in text.lines().filter_map(constant) {
        for method in "set add delete clear push pop shift unshift splice sort reverse".split(' ') {
            let change = format!("{name}.{method}(");
            assert!(!text.contains(&change), "{change} changes a constant");
        }
    }
}
