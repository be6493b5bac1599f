//! Tests that scripts exceeding their limits are killed without affecting other scripts. Uses real child processes.

use std::{
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, kill_process, waitid};
use sandbox::{Budget, Call, Context, Engine, Pool, PoolOptions, ScriptError, Tables};
use serde_json::json;

use crate::common::{MemoryTables, body, options, pool, threw};

/// Runs an abusive script, and checks that the pool still works afterwards.
fn abuse(text: &str) -> Result<sandbox::ScriptOutcome, ScriptError> {
    let pool = pool();
    let mut budget = Budget::new(Duration::from_millis(300));
    let result = pool.run("m", &body(text), &mut MemoryTables::default(), &mut budget);
    let normal = pool.run("m", &body("return 1"), &mut MemoryTables::default(), &mut Budget::default());
    assert_eq!(normal.unwrap().value, json!(1), "the pool must still work after {text}");
    result
}

/// Runs a script as member `m`, with a budget that is large enough even on a busy machine.
fn run_with_ample_time(pool: &Pool, call: &Call) -> Result<sandbox::ScriptOutcome, ScriptError> {
    pool.run("m", call, &mut MemoryTables::default(), &mut Budget::new(Duration::from_secs(20)))
}

#[test]
fn endless_scripts_hit_time_limit() {
    for text in [
        "while (true) {}",
        "for (;;) { try { (() => { for (;;); })() } catch {} finally { continue } }",
        "return new Array(1e9) + ''",
        "return [].reverse.call({length: 1e10})",
        "return 'x'.repeat(1e6).replace(/(x+x+)+y/, '')",
        "const a = []; a.toString = () => { for (;;); }; throw a",
        "return { toJSON() { for (;;); } }",
    ] {
        assert_eq!(abuse(text), Err(ScriptError::TimeLimit), "{text}");
    }
}

fn assert_memory_limit(pool: &Pool, text: &str) {
    let error = run_with_ample_time(pool, &body(text)).unwrap_err();
    assert!(error.is_limit() && error.to_string() == "InternalError: out of memory", "{text}: {error:?}");
}

#[test]
fn memory_is_limited() {
    let pool = pool();
    for text in [
        "const a = []; for (;;) a.push(new Array(1e5).fill(1))",
        "return new ArrayBuffer(1e9).byteLength",
        "let o = {}; for (let i = 0; ; i++) o['k' + i] = i",
        "return 'x'.repeat(5e8).length",
        "return /^(?:a|b)*$/.test('a'.repeat(2e7))",
    ] {
        assert_memory_limit(&pool, text);
    }
    let doubled = "let s = 'x'; for (;;) s += s";
    assert_eq!(threw(run_with_ample_time(&pool, &body(doubled))), "InternalError: string too long");
    let caught = "try { new ArrayBuffer(1e9) } catch (e) { return String(e) }";
    assert_eq!(run_with_ample_time(&pool, &body(caught)).unwrap().value, json!("InternalError: out of memory"));
}

/// What the engine throws depends on which allocation fails, so each script starts with various amounts of free memory.
#[test]
fn d199_every_failed_allocation_is_a_limit() {
    let pool = pool();
    for text in [
        "let l; for (;;) l = { l }",
        "const o = {}; for (let i = 0; ; i++) o['k' + i] = i",
        "let l; for (let i = 0; ; i++) l = [l, Symbol.for('k' + i)]",
        "let l; for (let i = 0; ; i++) l = [l, new RegExp('(a|[b-z]{2,9})+'.repeat(20) + i)]",
    ] {
        for step in 0..100 {
            let taken = (99 << 20) + 700_000 + step * 1056;
            assert_memory_limit(&pool, &format!("const taken = new ArrayBuffer({taken}); {text}"));
        }
    }
    assert_eq!(threw(run_with_ample_time(&pool, &body("throw new SyntaxError()"))), "SyntaxError");
}

#[test]
fn deep_recursion_throws_exception() {
    let pool = pool();
    for text in [
        "const f = () => f() + 1; return f()",
        "let a = []; for (let i = 0; i < 1e5; i++) a = [a]; return a",
        "return JSON.parse('['.repeat(1e5) + ']'.repeat(1e5))",
        "return eval('('.repeat(1e5) + ')'.repeat(1e5))",
        "return new RegExp('('.repeat(1e5) + ')'.repeat(1e5)).test('x')",
        "let a = []; for (let i = 0; i < 200; i++) a = [a]; return a",
    ] {
        let result = run_with_ample_time(&pool, &body(text));
        assert!(matches!(result, Err(ScriptError::Threw { .. })), "{text}: {result:?}");
    }
}

#[test]
fn results_reads_and_writes_are_limited() {
    let pool = pool();
    let threw = |call: &Call| threw(run_with_ample_time(&pool, call));
    let huge = body("return 'x'.repeat(2e6)");
    assert_eq!(threw(&huge), "RangeError: f returned 2000002 bytes, at most 1048576 are allowed");
    let reads = "const t = ccf.kv['public:ccf.gov.x']; for (let i = 0; ; i++) t.getVersionOfPreviousWrite(ccf.strToBuf('k' + i))";
    assert_eq!(threw(&body(reads)), "Error: a script may read tables at most 20000 times");
    let mut writes = body(
        "const v = new ArrayBuffer(1e6), t = ccf.kv['public:ccf.gov.x']; for (let i = 0; i < 9; i++) t.set(ccf.strToBuf('k' + i), v)",
    );
    writes.context = Context::Apply;
    assert_eq!(threw(&writes), "Error: a script may write at most 8388608 bytes");
}

#[test]
fn d41_scripts_of_one_request_share_budget() {
    let pool = pool();
    let mut budget = Budget::new(Duration::from_millis(300));
    let result = pool.run("m", &body("for (;;);"), &mut MemoryTables::default(), &mut budget);
    assert_eq!(result, Err(ScriptError::TimeLimit));
    assert!(budget.remaining().is_zero());
    assert_eq!(
        pool.run("m", &body("return 1"), &mut MemoryTables::default(), &mut budget),
        Err(ScriptError::TimeLimit)
    );
}

#[test]
fn abusive_calls_of_one_member_do_not_delay_another() {
    let pool = pool();
    thread::scope(|scope| {
        let abusive: Vec<_> = (0..50)
            .map(|number| {
                let pool = &pool;
                let text = if number % 2 == 0 { "for (;;);" } else { "return [].reverse.call({length: 1e10})" };
                scope.spawn(move || {
                    let mut budget = Budget::new(Duration::from_millis(60));
                    pool.run("abuser", &body(text), &mut MemoryTables::default(), &mut budget)
                })
            })
            .collect();
        thread::sleep(Duration::from_millis(300));
        for _ in 0..5 {
            let result = run_with_ample_time(&pool, &body("return true"));
            assert_eq!(result.unwrap().value, json!(true));
        }
        let waiting = abusive.iter().filter(|call| !call.is_finished()).count();
        assert!(waiting > 10, "the voter waited for all but {waiting} calls of the abuser");
        for call in abusive {
            assert_eq!(call.join().unwrap(), Err(ScriptError::TimeLimit));
        }
    });
}

/// Empty tables that block a script in its first read. They signal the test when the read starts, and wait for the test
/// before returning.
struct BlockingTables(mpsc::SyncSender<()>);

impl Tables for BlockingTables {
    fn get(&mut self, _: &str, _: &[u8]) -> Option<Vec<u8>> {
        self.0.send(()).unwrap();
        self.0.send(()).unwrap();
        None
    }

    fn entries(&mut self, _: &str) -> Vec<(Vec<u8>, Vec<u8>)> {
        Vec::new()
    }

    fn written(&mut self, _: &str, _: &[u8]) -> Option<u64> {
        None
    }
}

#[test]
fn full_queue_rejects_scripts() {
    let mut options = options();
    (options.size, options.max_queued, options.queue_timeout) = (1, 1, Duration::from_millis(50));
    let pool = Pool::new(options).unwrap();
    let slow = |who: &'static str, pool: &Pool| {
        pool.run(who, &body("for (;;);"), &mut MemoryTables::default(), &mut Budget::new(Duration::from_millis(400)))
    };
    thread::scope(|scope| {
        let (sender, rendezvous) = mpsc::sync_channel(0);
        let running = scope.spawn(|| {
            let script = body("ccf.kv['public:ccf.gov.x'].get(ccf.strToBuf('k')); for (;;);");
            let mut budget = Budget::new(Duration::from_millis(400));
            pool.run("a", &script, &mut BlockingTables(sender), &mut budget)
        });
        rendezvous.recv().unwrap();
        let refused: Vec<_> =
            ["b", "c"].map(|who| scope.spawn(|| slow(who, &pool))).into_iter().map(|t| t.join().unwrap()).collect();
        rendezvous.recv().unwrap();
        assert!(refused.iter().all(|result| *result == Err(ScriptError::Busy { limit: 1 })), "{refused:?}");
        assert_eq!(running.join().unwrap(), Err(ScriptError::TimeLimit));
    });
}

#[test]
fn pool_rejects_program_that_is_not_script_host() {
    for (program, text) in [("/nonexistent", "failed to start"), ("/bin/true", "did not start as a script host")] {
        let error = Pool::new(PoolOptions::new(program, [])).err().unwrap();
        assert!(error.to_string().contains(text), "{error}");
        assert!(!error.is_scripts_fault());
    }
}

/// Starts a script host in the same way as the service, and reads its limits from `/proc`.
#[test]
fn host_has_no_privileges_and_low_limits() {
    let mut host = std::process::Command::new(env!("CARGO_BIN_EXE_script-host"))
        .stdin(std::process::Stdio::piped())
        .stdout(std::process::Stdio::piped())
        .spawn()
        .unwrap();
    let mut greeting = [0; 4];
    std::io::Read::read_exact(host.stdout.as_mut().unwrap(), &mut greeting).unwrap();
    let of = |file: &str| std::fs::read_to_string(format!("/proc/{}/{file}", host.id())).unwrap();
    let limits = of("limits");
    let status = of("status");
    let stat = of("stat");
    for (name, value) in [
        ("Max cpu time", "600"),
        ("Max file size", "0"),
        ("Max open files", "0"),
        ("Max core file size", "0"),
        ("Max processes", "0"),
        ("Max address space", "1073741824"),
        ("Max data size", "603979776"),
    ] {
        let line = limits.lines().find(|line| line.starts_with(name)).unwrap();
        let words: Vec<&str> = line[name.len()..].split_whitespace().take(2).collect();
        assert_eq!(words, [value, value], "{name}");
    }
    assert!(status.lines().any(|line| line == "NoNewPrivs:\t1"));
    let nice = stat.rsplit_once(')').unwrap().1.split_whitespace().nth(16).unwrap();
    assert_eq!(nice, "10");
    drop(host.stdin.take());
    assert!(host.wait().unwrap().success(), "a host exits at the end of its input");
}

#[test]
fn hosts_are_killed_with_their_pool() {
    let pool = pool();
    let endless =
        pool.run("m", &body("for (;;);"), &mut MemoryTables::default(), &mut Budget::new(Duration::from_millis(50)));
    assert_eq!(endless, Err(ScriptError::TimeLimit));
    drop(pool);
    assert_eq!(own_children(), "", "child processes are left");
}

#[test]
fn ballots_do_not_evict_constitution_host() {
    let pool = pool();
    let value = |script: &Call| run_with_ample_time(&pool, script).unwrap().value;
    let comment = "x".repeat(100_000);
    assert_eq!(value(&body(&format!("return 'long' /* {comment} */"))), json!("long"));
    let constitution = own_children();
    for number in 0..10 {
        assert_eq!(value(&body(&format!("return {number}"))), json!(number));
    }
    let children = own_children();
    let is_kept = children.split_whitespace().any(|child| child == constitution.trim());
    assert!(is_kept, "{constitution} is none of {children}");
}

/// In production, log rotation may send SIGHUP to all of a service's processes. This test uses SIGTERM instead, because
/// a process started with `nohup` ignores SIGHUP.
#[test]
fn killed_idle_hosts_are_replaced() {
    let pool = pool();
    run_with_ample_time(&pool, &body("return 1")).unwrap();
    let host = own_host();
    kill_process(host, Signal::TERM).unwrap();
    // Wait until all of the host's threads have exited, but leave its exit status for the pool to collect.
    waitid(WaitId::Pid(host), WaitIdOptions::EXITED | WaitIdOptions::NOWAIT).unwrap();
    assert_eq!(run_with_ample_time(&pool, &body("return 1")).unwrap().value, json!(1));
}

/// Returns the PID of this thread's only child process.
fn own_host() -> Pid {
    own_children().trim().parse().ok().and_then(Pid::from_raw).unwrap()
}

/// Returns the PIDs of this thread's child processes.
fn own_children() -> String {
    std::fs::read_to_string(format!("/proc/self/task/{}/children", thread_id())).unwrap()
}

fn thread_id() -> String {
    let link = std::fs::read_link("/proc/thread-self").unwrap();
    link.file_name().unwrap().to_str().unwrap().to_owned()
}

#[test]
fn external_signals_are_not_script_failures() {
    // The list omits signals that background processes ignore, because the mock script host is a shell that may have
    // inherited that setting.
    for (signal, is_scripts_fault) in [("KILL", false), ("TERM", false), ("USR1", false), ("SEGV", true)] {
        let mut options = options();
        // A mock script host that sends the greeting, reads the start of the call and kills itself.
        let script = format!(
            r#"printf '\0\0\0\030{{"Hello":{{"protocol":4}}}}'; head -c 4 >/dev/null; kill -{signal} $$; sleep 1"#
        );
        options.program = "/bin/sh".into();
        options.args = vec!["-c".into(), script.into()];
        let result =
            Pool::new(options).unwrap().run("m", &body(""), &mut MemoryTables::default(), &mut Budget::default());
        assert_eq!(result.err().unwrap().is_scripts_fault(), is_scripts_fault, "{signal}");
    }
}

/// Ctrl-C signals the node's whole process group, and must not reach the script hosts.
#[test]
fn host_runs_in_own_process_group() {
    let mut options = options();
    let script = r#"test "$(cut -d' ' -f5 /proc/$$/stat)" = $$ && exit 3"#;
    options.program = "/bin/sh".into();
    options.args = vec!["-c".into(), script.into()];
    let why = Pool::new(options).err().unwrap().to_string();
    assert!(why.contains("exit status: 3"), "{why}");
}

#[test]
fn exit_during_call_is_script_failure() {
    let mut options = options();
    let script = r#"printf '\0\0\0\030{"Hello":{"protocol":4}}'; head -c 4 >/dev/null; exit 3"#;
    options.program = "/bin/sh".into();
    options.args = vec!["-c".into(), script.into()];
    let result = Pool::new(options).unwrap().run("m", &body(""), &mut MemoryTables::default(), &mut Budget::default());
    assert_eq!(result, Err(ScriptError::Crashed { how: "exit status: 3".to_owned() }));
}

#[test]
fn d41_stopped_host_does_not_consume_budget() {
    let pool = pool();
    let host = own_host();
    kill_process(host, Signal::STOP).unwrap();
    // On a busy machine, the host's other threads run on until one of them has handled the signal.
    while !std::fs::read_to_string(format!("/proc/{}/status", host.as_raw_nonzero())).unwrap().contains("(stopped)") {
        thread::sleep(Duration::from_millis(1));
    }
    let limit = Duration::from_millis(200);
    let mut budget = Budget::new(limit);
    let started = Instant::now();
    thread::scope(|scope| {
        scope.spawn(|| {
            thread::sleep(limit * 2);
            kill_process(host, Signal::CONT).unwrap();
        });
        let result = pool.run("m", &body("return 7;"), &mut MemoryTables::default(), &mut budget);
        assert_eq!(result.unwrap().value, 7);
        assert!(started.elapsed() > limit, "the host was not stopped");
    });
    assert!(!budget.remaining().is_zero(), "the budget covers CPU time only");
}

#[test]
fn host_without_cpu_time_reports_starvation() {
    let mut options = options();
    let script = r#"printf '\0\0\0\030{"Hello":{"protocol":4}}'; exec sleep 60"#;
    options.program = "/bin/sh".into();
    options.args = vec!["-c".into(), script.into()];
    options.patience = Duration::from_millis(100);
    let mut budget = Budget::new(Duration::from_millis(10));
    let result = Pool::new(options).unwrap().run("m", &body(""), &mut MemoryTables::default(), &mut budget);
    assert_eq!(result, Err(ScriptError::Starved));
    assert!(!ScriptError::Starved.is_scripts_fault() && !ScriptError::Starved.is_limit());
}
