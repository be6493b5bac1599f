//! A standalone script host for tests and benchmarks. The product runs `cgs script-host` instead.

use std::process::ExitCode;

fn main() -> ExitCode {
    sandbox::script_host_main()
}
