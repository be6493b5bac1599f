//! Tests script access to tables: reads, writes and permissions.

use sandbox::{Context, TableWrite};
use serde_json::json;

use crate::common::{MemoryTables, body, pool, run, run_in, threw};

const GOV: &str = "public:ccf.gov.x";

#[test]
fn scripts_read_their_own_writes() {
    let mut tables = MemoryTables::default();
    tables.put(GOV, b"a", b"1");
    tables.put(GOV, b"b", b"2");
    let text = "
        const t = ccf.kv['public:ccf.gov.x'], k = ccf.strToBuf, s = (v) => v === undefined ? v : ccf.bufToStr(v);
        const seen = [];
        seen.push(t.has(k('a')), s(t.get(k('a'))), t.get(k('z')) === undefined, t.size);
        t.set(k('c'), k('3')).set(k('a'), k('one'));
        seen.push(s(t.get(k('a'))), t.has(k('c')), t.size);
        t.forEach((v, key, map) => { seen.push(s(key) + s(v)); map.delete(key); map.set(k('d'), k('4')); });
        seen.push(t.size, t.has(k('b')), t.getVersionOfPreviousWrite(k('a')), t.getVersionOfPreviousWrite(k('d')) === undefined);
        return seen;";
    let mut call = body(text);
    call.context = Context::Apply;
    let outcome = run_in(&pool(), &call, &mut tables).unwrap();
    assert_eq!(outcome.value, json!([true, "1", true, 2, "one", true, 3, "aone", "b2", "c3", 1, false, 7, true]));
    let write = |key: &[u8], value: Option<&[u8]>| TableWrite {
        table: GOV.to_owned(),
        key: key.to_vec(),
        value: value.map(<[u8]>::to_vec),
    };
    let expected = [write(b"a", None), write(b"b", None), write(b"c", None), write(b"d", Some(b"4"))];
    assert_eq!(outcome.writes, expected);
}

#[test]
fn clear_removes_all_entries() {
    let mut tables = MemoryTables::default();
    tables.put(GOV, b"a", b"1");
    let mut call = body(
        "const t = ccf.kv['public:ccf.gov.x']; t.set(ccf.strToBuf('b'), ccf.strToBuf('')); t.clear(); return t.size",
    );
    call.context = Context::Apply;
    let outcome = run_in(&pool(), &call, &mut tables).unwrap();
    assert_eq!(outcome.value, json!(0));
    assert!(outcome.writes.iter().all(|write| write.value.is_none()));
    assert_eq!(outcome.writes.len(), 2);
}

#[test]
fn arbitrary_bytes_round_trip_through_tables() {
    let mut tables = MemoryTables::default();
    let bytes: Vec<u8> = (0..=255).cycle().take(100_000).collect();
    tables.put(GOV, &bytes[..300], &bytes);
    let mut call = body(
        "const t = ccf.kv['public:ccf.gov.x']; t.forEach((v, k) => { t.set(v, k); }); return ccf.bufToStr(ccf.strToBuf('é\\u0000'))",
    );
    call.context = Context::Apply;
    let outcome = run_in(&pool(), &call, &mut tables).unwrap();
    assert_eq!(outcome.value, json!("é\u{0}"));
    let expected = TableWrite { table: GOV.to_owned(), key: bytes.clone(), value: Some(bytes[..300].to_vec()) };
    assert_eq!(outcome.writes, [expected]);
}

#[test]
fn large_tables_are_sent_in_pages() {
    let mut tables = MemoryTables::default();
    for number in 0..60_u32 {
        tables.put(GOV, &number.to_be_bytes(), &vec![7; 100_000]);
    }
    let mut call = body("let n = 0; ccf.kv['public:ccf.gov.x'].forEach((v) => { n += v.byteLength }); return n");
    assert_eq!(run_in(&pool(), &call, &mut tables).unwrap().value, json!(6_000_000));
    for number in 60..400_u32 {
        tables.put(GOV, &number.to_be_bytes(), &vec![7; 100_000]);
    }
    call.module_text = format!("{} ", call.module_text).into();
    let error = threw(run_in(&pool(), &call, &mut tables));
    assert_eq!(error, "Error: a script may read at most 33554432 bytes of tables");
}

/// A call arrives with prefetched copies of the records that the previous call on the same proposal read. These copies
/// must be up to date.
#[test]
fn prefetched_records_reflect_current_tables() {
    let pool = pool();
    let call = body(
        "const t = ccf.kv['public:ccf.gov.x'], k = ccf.strToBuf; const a = t.get(k('a')); \
         return [a && ccf.bufToStr(a), t.size, t.has(k('b'))]",
    );
    let mut tables = MemoryTables::default();
    let ask = |tables: &MemoryTables| run_in(&pool, &call, &mut tables.clone());
    assert_eq!(ask(&tables).unwrap().value, json!([null, 0, false]));
    tables.put(GOV, b"a", b"1");
    assert_eq!(ask(&tables).unwrap().value, json!(["1", 1, false]));
    tables.put(GOV, b"b", b"2");
    assert_eq!(ask(&tables).unwrap().value, json!(["1", 2, true]));
    assert_eq!(ask(&MemoryTables::default()).unwrap().value, json!([null, 0, false]));
}

#[test]
fn table_access_depends_on_context() {
    let denied = |method: &str, table: &str, access: &str, context: &str| {
        format!(
            "TypeError: Cannot call \"{method}\" on table named {table}. This table is {access} in current ({context}) \
             execution context. See https://microsoft.github.io/CCF/main/audit/read_write_restrictions.html for more detail."
        )
    };
    let read = "read-only governance";
    let write = "read-write governance";
    for (context, table, action, expected) in [
        (Context::ReadOnly, GOV, "set(k, k)", Some(denied("set", GOV, "read-only", read))),
        (Context::ReadOnly, GOV, "delete(k)", Some(denied("delete", GOV, "read-only", read))),
        (Context::ReadOnly, GOV, "clear()", Some(denied("clear", GOV, "read-only", read))),
        (Context::ReadOnly, GOV, "get(k)", None),
        (Context::ReadOnly, "public:ccf.internal.tree", "get(k)", None),
        (Context::ReadOnly, "public:app", "get(k)", Some(denied("get", "public:app", "inaccessible", read))),
        (Context::ReadOnly, "private", "size", Some(denied("size", "private", "inaccessible", read))),
        (Context::Apply, "private", "set(k, k)", Some(denied("set", "private", "inaccessible", write))),
        (Context::Apply, "public:app", "set(k, k)", None),
        (Context::Apply, "public:app", "has(k)", Some(denied("has", "public:app", "write-only", write))),
        (Context::Apply, "public:app", "clear()", Some(denied("clear", "public:app", "write-only", write))),
        (
            Context::Apply,
            "public:ccf.internal.tree",
            "set(k, k)",
            Some(denied("set", "public:ccf.internal.tree", "read-only", write)),
        ),
        (
            Context::Apply,
            "ccf.foo",
            "x",
            Some("Error: Map name 'ccf.foo' includes disallowed reserved prefix 'ccf.'".to_owned()),
        ),
        (
            Context::Apply,
            "public:cgs.resume_mode",
            "set(k, k)",
            Some(
                "Error: Map name 'public:cgs.resume_mode' includes disallowed reserved prefix 'public:cgs.'".to_owned(),
            ),
        ),
    ] {
        let mut call = body(&format!("const k = ccf.strToBuf('k'); ccf.kv['{table}'].{action};"));
        call.context = context;
        let result = run(&call);
        match expected {
            Some(text) => assert_eq!(threw(result), text),
            None => assert!(result.is_ok(), "{action} on {table}: {result:?}"),
        }
    }
}

#[test]
fn keys_and_values_must_be_buffers() {
    for action in ["get('a')", "get(new Uint8Array(1))", "has()", "getVersionOfPreviousWrite({})"] {
        assert_eq!(
            threw(run(&body(&format!("ccf.kv['{GOV}'].{action}")))),
            "TypeError: Argument must be an ArrayBuffer"
        );
    }
}
