//! The project's development tasks, run as `cargo xtask TASK`.

mod bench;
mod binaries;
mod book;
mod bubblewrap;
mod changes;
mod check;
mod chromium;
mod cluster;
mod compiler;
mod cpu_time;
mod debian;
mod dist;
mod docs;
mod gate;
mod install_test;
mod line_count;
mod lint;
mod outcome;
mod packages;
mod pages;
mod places;
mod prerequisites;
mod pytest;
mod python;
mod queue;
mod report;
mod seeds;
mod selection;
mod suites;
mod test;
mod test_build;
mod test_jobs;
mod test_plan;
mod test_programs;
mod test_run;
mod test_times;
mod test_tools;
mod tidy;
mod tools;

use std::process::ExitCode;

const USAGE: &str = "usage: cargo xtask check [PACKAGE|PATH]...
       cargo xtask test [--only STEP]... [--jobs N] [--keep-files] [--rest] [--since COMMIT] [--no-run] [NAME]...
       cargo xtask test --print-env
       cargo xtask seeds [--count N] [--from SEED] [--only TEST]
       cargo xtask cluster [--for TIME] [--seed SEED] [--nodes N] [--each TIME] [--once FAULTS]
       cargo xtask lint [--no-build]
       cargo xtask binaries
       cargo xtask docs
       cargo xtask book
       cargo xtask bench [--quick] [--only STEP,...] [--rounds N] [--seconds S] [--transactions N]
                         [--jemalloc | --dist] [--write]
       cargo xtask dist [--only wheel|kubernetes|guests|node-guest|clean-room-guest|jobs-guest [--requirements FILE]]
                        [--check [--against SHA256SUMS] [--in DIR] | [--binary FILE] [--to DIR]] [--strict]
       cargo xtask dist --only answers | --only jobs|spark [--requirements FILE] | --update-pins
       cargo xtask install-test

check         Compile all crates with clippy, and run rustfmt, the project's rules, the demo and the tests that cover
              the given packages and paths. The default is the files that differ from the upstream branch (from HEAD
              if there is none)
test          Build the binaries and run all tests: unit and property tests, and the end-to-end suites. NAME selects
              the tests whose names contain it. --only selects one step; an unknown step lists them all.
              --jobs limits how many tests run at once, and --keep-files keeps the files of tests that pass.
              --rest leaves out what plain `cargo test` runs. --since defers the tests of Spark, machine learning, extra
              JavaScript runtimes and accessibility, unless their files differ from COMMIT. --no-run only builds the
              tests and installs their tools. --print-env prints the variables with which Cargo shares this build
seeds         Run the full-length simulations of power loss, failing disks and bad networks, boot the guest images,
              run Spark jobs and deploy the manifests on Kubernetes. Prints each failing seed and how to reproduce it
cluster       Inject machine and network faults into a cluster under load. --for 2h tries seeds for two hours, and
              --seed repeats one
lint          Run rustfmt, clippy, rustdoc, the project's rules and the book's link check. Warnings are errors.
              --no-build leaves out clippy and rustdoc
binaries      Regenerate the dependency lists of the attested binaries, and report each binary's lines and crates
docs          Regenerate the reference pages, the sample audit checklist and the screenshots
book          Build the manual with mdBook in target/book, and check its links
bench         Compare a release build with a minimal server on the same stack. --dist measures the binaries that dist
              has built, and --write updates bench/README.md
dist          Build reproducible binaries and their packages in target/dist/packages. --check builds the last commit
              twice, and keeps the packages if they match. With --against, it builds once and compares the packages
              with that list. --binary packages an existing cgs with the cgs-node, cgs-sidecar and cgs-init beside it.
              --only builds only cgs and its wheel (in target/dist/wheel), the guest images (in target/dist/guests),
              the images of the Kubernetes manifests (in target/dist/kubernetes) or a workload's image.
              --requirements replaces the lock file of the job runner's libraries. --strict fails instead of skipping
              a package or including locally modified files.
              --update-pins pins the current versions of the guest images' Debian packages
install-test  Install the Debian package in a fresh system and run nodes under systemd. Needs root, and downloads
              100 MB once";

/// A result whose error is only ever printed to the terminal.
type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let words: Vec<&str> = arguments.iter().map(String::as_str).collect();
    let done = match words.as_slice() {
        [.., "--help" | "-h"] => {
            println!("{USAGE}");
            Ok(true)
        }
        ["check", packages @ ..] => check::run(packages),
        ["test", options @ ..] => test::run(options),
        ["seeds", options @ ..] => seeds::run(options),
        ["cluster", options @ ..] => cluster::run(options),
        ["lint"] => lint::run(true),
        ["lint", "--no-build"] => lint::run(false),
        ["binaries"] => binaries::run(),
        ["book"] => book::run(),
        ["docs"] => docs::run(),
        ["bench", options @ ..] => bench::run(options),
        ["dist", options @ ..] => dist::run(options),
        ["install-test"] => install_test::run(),
        _ => Err(USAGE.into()),
    };
    match done {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(why) => {
            eprintln!("{why}");
            ExitCode::from(2)
        }
    }
}
