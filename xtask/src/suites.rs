//! The list of end-to-end suites, which run real processes.

/// A test suite that `cargo test` runs only when it is selected explicitly. Each suite is a module of the `suites` test
/// binary, or the `command_line` test binary of `cgs`.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Suite {
    /// The name of the suite's module or binary, which is also the argument to `--only`.
    pub(crate) name: &'static str,
    /// A description of the suite, shown in its heading.
    pub(crate) about: &'static str,
    /// Number of tests to run concurrently. Some suites limit this because they depend on timing.
    pub(crate) threads: &'static str,
}

/// The only suite that has its own test binary.
pub(crate) const COMMAND_LINE: &str = "command_line";

/// Suites that run `cgs-node` and `cgs-sidecar` with the features that ship. The other suites use the binaries of the
/// workspace build, which accept simulated evidence.
pub(crate) const SHIPPED: [&str; 4] = ["cli", "conformance", "nodes", "sidecar"];

/// Suites that run beside the unit tests, before the attested binaries are built. They fill the processors that the unit
/// tests leave idle, and must not be in [`SHIPPED`].
pub(crate) const EARLY: [&str; 7] = ["years", "admin", "audit", "drill", "fork", "platforms", "recompute"];

/// Suites that must run on their own. `load` measures timings. `conformance` expects an endless ballot script to use up
/// its CPU budget, but on a busy machine the node gives up first and responds with 503.
pub(crate) const EXCLUSIVE: [&str; 2] = ["conformance", "load"];

/// Suites that leave the CPU mostly idle, because they wait for nodes to start, elect a leader or detect a lost node,
/// or for a clock or an alert. They start in this order, so the longest come first.
pub(crate) const WAITING: [&str; 8] = [
    "nodes", "packages", "owners", "years", "admin", "audit", "drill", "fork",
];

/// All end-to-end suites. The lanes take suites from opposite ends of this list and run them concurrently, so the
/// shorter suites are in the middle.
pub(crate) const SUITES: &[Suite] = &[
    Suite {
        name: "conformance",
        about: "recorded answers of the reference, against a fresh node",
        threads: "1",
    },
    Suite {
        name: "openapi",
        about: "requests generated from the OpenAPI description",
        threads: "1",
    },
    Suite {
        name: "interop",
        about: "CCF's Python package, curl and openssl as clients",
        threads: "2",
    },
    Suite {
        name: "decisions",
        about: "decisions on compatibility, seen from outside",
        threads: "2",
    },
    Suite {
        name: "membership",
        about: "connections and proposals when the membership changes",
        threads: "2",
    },
    Suite {
        name: "years",
        about: "certificates and keys that end, over two years",
        threads: "1",
    },
    Suite {
        name: "admin",
        about: "metrics, and renewal of certificates",
        threads: "2",
    },
    Suite {
        name: "machine",
        about: "logs without readers, signals and addresses that come late",
        threads: "2",
    },
    Suite {
        name: "access",
        about: "every route, called by every kind of caller",
        threads: "2",
    },
    Suite {
        name: "secrecy",
        about: "secrets in logs, files, answers and errors",
        threads: "2",
    },
    Suite {
        name: "jwt",
        about: "token issuers and tokens",
        threads: "2",
    },
    Suite {
        name: "load",
        about: "many clients at once, and hostile scripts",
        threads: "1",
    },
    Suite {
        name: "nodes",
        about: "machines and networks that fail under load",
        threads: "1",
    },
    Suite {
        name: "log",
        about: "dates, authors, reasons and the log",
        threads: "2",
    },
    Suite {
        name: "attested",
        about: "nodes that prove their software to members",
        threads: "2",
    },
    Suite {
        name: "platforms",
        about: "nodes and sidecars in a simulated guest of each SEV-SNP platform",
        threads: "2",
    },
    Suite {
        name: "cli",
        about: "the command line, as members use it",
        threads: "1",
    },
    Suite {
        name: "keys",
        about: "keys in tokens, vaults and files with a passphrase",
        threads: "3",
    },
    Suite {
        name: "results",
        about: "results that leave by approval, and sealed texts",
        threads: "2",
    },
    Suite {
        name: "drill",
        about: "services that are recovered after the loss of their machine",
        threads: "2",
    },
    Suite {
        name: "fork",
        about: "copies and rewound copies of the disk",
        threads: "2",
    },
    Suite {
        name: "agent",
        about: "the agent, with the requests of the clients of cgs-client",
        threads: "2",
    },
    Suite {
        name: "agent_server",
        about: "identity, guards and watch of an agent",
        threads: "2",
    },
    Suite {
        name: "desk",
        about: "the people of a company at the desk of their member",
        threads: "1",
    },
    Suite {
        name: "statements",
        about: "statements of decisions and releases, verified by other programs",
        threads: "2",
    },
    Suite {
        name: "values",
        about: "values that pass through scripts unchanged",
        threads: "1",
    },
    Suite {
        name: "audit",
        about: "the audit report, and forgeries that it names",
        threads: "1",
    },
    Suite {
        name: "releases",
        about: "secrets, tokens and certificates for clean rooms",
        threads: "2",
    },
    Suite {
        name: "sidecar",
        about: "the sidecar, called by curl",
        threads: "2",
    },
    Suite {
        name: "owners",
        about: "keys and data that stay with their owners, in Vault, MinIO and Azurite",
        threads: "2",
    },
    Suite {
        name: "packages",
        about: "programs of clean rooms in Python and TypeScript",
        threads: "2",
    },
    Suite {
        name: "pods",
        about: "pods of Confidential Containers, dstack and the libraries of Azure",
        threads: "2",
    },
    Suite {
        name: "rekey",
        about: "rekeys and recovery shares",
        threads: "2",
    },
    Suite {
        name: "browser",
        about: "the web page in Chromium, as its readers use it",
        threads: "2",
    },
    Suite {
        name: "command_line",
        about: "each command, and the manual as its readers type it",
        threads: "4",
    },
    Suite {
        name: "recompute",
        about: "decisions repeated by tools/audit",
        threads: "1",
    },
    Suite {
        name: "crash",
        about: "SIGKILL at random moments",
        threads: "1",
    },
];

#[cfg(test)]
mod tests {
    use super::SUITES;
    use crate::places::repository;

    /// A module that is missing from `SUITES` would never run.
    #[test]
    fn every_suite_module_is_listed() {
        let program = std::fs::read_to_string(repository().join("tests/suites/tests/main.rs")).unwrap();
        let mut modules: Vec<&str> = program
            .lines()
            .filter_map(|line| line.strip_prefix("mod ")?.strip_suffix(';'))
            .collect();
        modules.push("command_line");
        modules.sort_unstable();
        let mut names: Vec<&str> = SUITES.iter().map(|suite| suite.name).collect();
        names.sort_unstable();
        assert_eq!(names, modules);
    }

    /// Test filters match substrings, so the filter `nodes::` would also run the tests in `pods::nodes`.
    #[test]
    fn no_submodule_name_ends_with_suite_name() {
        let tests = repository().join("tests/suites/tests");
        let directories = std::fs::read_dir(tests).unwrap().map(|entry| entry.unwrap().path());
        for directory in directories.filter(|path| path.is_dir()) {
            for file in std::fs::read_dir(&directory).unwrap() {
                let path = file.unwrap().path();
                let part = path.file_stem().unwrap().to_str().unwrap();
                let other = SUITES.iter().find(|suite| part.ends_with(suite.name));
                assert!(other.is_none(), "{} would also run with {}", path.display(), part);
            }
        }
    }
}
