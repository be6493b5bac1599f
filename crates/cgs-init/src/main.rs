//! The binary that a guest image's kernel starts as `/init`.

fn main() -> std::process::ExitCode {
    cgs_init::run()
}
