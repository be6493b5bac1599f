//! The `cgs` binary. Its commands are in the `cli` library.

/// The Python packages. They are embedded here, so that editing them recompiles no library.
static PYTHON_SOURCES: &[(&str, &str)] = include!(concat!(env!("OUT_DIR"), "/python_sources.rs"));

fn main() -> std::process::ExitCode {
    process::main(|| cli::dispatch(PYTHON_SOURCES))
}
