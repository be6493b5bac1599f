//! The `cgs` binary. Its commands are in the `cli` library.

fn main() -> std::process::ExitCode {
    process::main(cli::dispatch)
}
