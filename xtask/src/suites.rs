//! The list of end-to-end suites, which run real processes.

/// A module of the `suites` test binary, the `command_line` test binary of `cgs`, or a group of pytest runs.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Suite {
    /// The name of the suite's module or binary, which is also the argument to `--only`.
    pub(crate) name: &'static str,
    /// A description of the suite, shown in the summary.
    pub(crate) about: &'static str,
}

/// The only suite that has its own test binary.
pub(crate) const COMMAND_LINE: &str = "command_line";

/// Suites that run `cgs-node` and `cgs-sidecar` with the features that ship. The other suites use the binaries of the
/// workspace build, which accept simulated evidence.
pub(crate) const SHIPPED: [&str; 4] = ["cli", "conformance", "nodes", "sidecar"];

/// Suites that must run on their own. `load` measures timings. `conformance` expects an endless ballot script to use up
/// its CPU budget, but on a busy machine the node gives up first and responds with 503.
pub(crate) const EXCLUSIVE: [&str; 2] = ["conformance", "load"];

/// Suites whose tests share a process, because they share an expensive fixture.
pub(crate) const IN_ONE_PROCESS: [&str; 1] = ["drill"];

pub(crate) const SUITES: &[Suite] = &[
    Suite { name: "conformance", about: "recorded answers of the reference, against a fresh node" },
    Suite { name: "openapi", about: "requests generated from the OpenAPI description" },
    Suite { name: "interop", about: "CCF's Python package, curl and openssl as clients" },
    Suite { name: "decisions", about: "decisions on compatibility, seen from outside" },
    Suite { name: "membership", about: "connections and proposals when the membership changes" },
    Suite { name: "years", about: "certificates and keys that end, over two years" },
    Suite { name: "admin", about: "metrics, and renewal of certificates" },
    Suite { name: "machine", about: "logs without readers, signals and addresses that come late" },
    Suite { name: "access", about: "every route, called by every kind of caller" },
    Suite { name: "secrecy", about: "secrets in logs, files, answers and errors" },
    Suite { name: "jwt", about: "token issuers and tokens" },
    Suite { name: "load", about: "many clients at once, and hostile scripts" },
    Suite { name: "nodes", about: "machines and networks that fail under load" },
    Suite { name: "log", about: "dates, authors, reasons and the log" },
    Suite { name: "attested", about: "nodes that prove their software to members" },
    Suite { name: "platforms", about: "nodes and sidecars in a simulated guest of each SEV-SNP platform" },
    Suite { name: "cli", about: "the command line, as members use it" },
    Suite { name: "keys", about: "keys in tokens, vaults and files with a passphrase" },
    Suite { name: "results", about: "results that leave by approval, and sealed texts" },
    Suite { name: "drill", about: "services that are recovered after the loss of their machine" },
    Suite { name: "fork", about: "copies and rewound copies of the disk" },
    Suite { name: "agent", about: "the agent, with the requests of the clients of cgs-client" },
    Suite { name: "agent_server", about: "identity, guards and watch of an agent" },
    Suite { name: "desk", about: "the people of a company at the desk of their member" },
    Suite { name: "statements", about: "statements of decisions and releases, verified by other programs" },
    Suite { name: "values", about: "values that pass through scripts unchanged" },
    Suite { name: "audit", about: "the audit report, and forgeries that it names" },
    Suite { name: "releases", about: "secrets, tokens and certificates for clean rooms" },
    Suite { name: "sidecar", about: "the sidecar, called by curl" },
    Suite { name: "owners", about: "keys and data that stay with their owners, in Vault, MinIO and Azurite" },
    Suite { name: "packages", about: "programs of clean rooms in Python and TypeScript" },
    Suite { name: "pods", about: "pods of Confidential Containers, dstack and the libraries of Azure" },
    Suite { name: "rekey", about: "rekeys and recovery shares" },
    Suite { name: "browser", about: "the web page in Chromium, as its readers use it" },
    Suite { name: "command_line", about: "each command, and the manual as its readers type it" },
    Suite { name: "recompute", about: "decisions repeated by tools/audit" },
    Suite { name: "crash", about: "SIGKILL at random moments" },
];

#[cfg(test)]
mod tests {
    use super::SUITES;
    use crate::places::repository;

    /// A module that is missing from `SUITES` would never run.
    #[test]
    fn every_suite_module_is_listed() {
        let program = std::fs::read_to_string(repository().join("tests/suites/tests/main.rs")).unwrap();
        let mut modules: Vec<&str> =
            program.lines().filter_map(|line| line.strip_prefix("mod ")?.strip_suffix(';')).collect();
        modules.push("command_line");
        modules.extend(crate::pytest::RUNS.iter().map(|run| run.name.split("::").next().unwrap()));
        modules.sort_unstable();
        modules.dedup();
        let mut names: Vec<&str> = SUITES.iter().map(|suite| suite.name).collect();
        names.sort_unstable();
        assert_eq!(names, modules);
    }
}
