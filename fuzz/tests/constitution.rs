//! Fuzzes proposal validation by the built-in constitution. It uses real script hosts, and so runs fewer executions
//! than the other targets.

use std::{process::ExitCode, sync::OnceLock};

use fuzz::{drive_with_executions, proposal};
use sandbox::{Pool, PoolOptions};

const SCRIPT_HOST: &str = "script-host";
const EXECUTIONS: u64 = 300;

fn main() -> ExitCode {
    if std::env::args().nth(1).as_deref() == Some(SCRIPT_HOST) {
        return sandbox::script_host_main();
    }
    // As in libtest, `--bench` runs no tests. `cargo xtask test` uses the option to list prerequisites.
    if std::env::args().any(|argument| argument == "--bench") {
        return ExitCode::SUCCESS;
    }
    drive_with_executions("proposal", validate_proposal, EXECUTIONS);
    println!("test proposals_are_judged ... ok");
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
