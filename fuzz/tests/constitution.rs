//! Fuzzes proposal validation by the built-in constitution. It uses real script hosts, and so runs fewer executions
//! than the other targets.

use std::{process::ExitCode, sync::OnceLock};

use fuzz::{drive_with_executions, proposal};
use sandbox::{Pool, PoolOptions};

const SCRIPT_HOST: &str = "script-host";
const TEST: &str = "proposals_are_judged";
const EXECUTIONS: u64 = 300;

fn main() -> ExitCode {
    if std::env::args().nth(1).as_deref() == Some(SCRIPT_HOST) {
        return sandbox::script_host_main();
    }
    // As in libtest, `--bench` lists the tests as ignored, and other words select tests by name.
    if std::env::args().any(|argument| argument == "--bench") {
        println!("test {TEST} ... ignored");
        return ExitCode::SUCCESS;
    }
    let filters: Vec<String> = std::env::args().skip(1).filter(|word| !word.starts_with('-')).collect();
    if !filters.is_empty() && !filters.iter().any(|filter| TEST.contains(filter)) {
        return ExitCode::SUCCESS;
    }
    drive_with_executions("proposal", validate_proposal, EXECUTIONS);
    println!("test {TEST} ... ok");
    println!("test result: ok. 1 passed; 0 failed");
    ExitCode::SUCCESS
}

/// Checks that any proposal is either valid or rejected with a reason.
fn validate_proposal(data: &[u8]) {
    let _ = proposal::create(pool(), data);
}

fn pool() -> &'static Pool {
    static POOL: OnceLock<Pool> = OnceLock::new();
    POOL.get_or_init(|| {
        let program = std::env::current_exe().expect("a program");
        Pool::new(PoolOptions::new(program, [SCRIPT_HOST.into()])).expect("a pool")
    })
}
