//! Fuzzes proposal validation by the built-in constitution. It uses real script hosts, and so runs fewer executions
//! than the other targets.

use std::{process::ExitCode, sync::OnceLock};

use fuzz::{drive_with_executions, proposal};
use libtest_mimic::{Arguments, Trial};
use sandbox::{Pool, PoolOptions};

const SCRIPT_HOST: &str = "script-host";
const EXECUTIONS: u64 = 300;

fn main() -> ExitCode {
    if std::env::args().nth(1).as_deref() == Some(SCRIPT_HOST) {
        return sandbox::script_host_main();
    }
    let test = Trial::test("proposals_are_judged", || {
        drive_with_executions("proposal", validate_proposal, EXECUTIONS);
        Ok(())
    });
    libtest_mimic::run(&Arguments::from_args(), vec![test]).exit_code()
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
