//! Which commands and options the help shows, and where it lists the others (D143). Every command stays available, and
//! keeps its completions and its man page.

/// The commands that `cgs --help` lists, each with the subcommands that its own help lists.
pub(crate) const EVERYDAY: [(&str, &[&str]); 17] = [
    ("demo", &[]),
    ("join", &[]),
    ("status", &[]),
    ("review", &[]),
    ("ui", &[]),
    ("log", &[]),
    ("audit", &["report"]),
    ("contract", &["propose", "amend", "list", "show"]),
    ("data", &["provide", "deliver", "list", "remove", "store", "setup"]),
    ("job", &["try", "propose", "run", "list", "show", "cancel"]),
    ("query", &["try", "propose", "run", "list", "show"]),
    ("result", &["list", "open", "verify"]),
    ("consent", &["give", "withdraw"]),
    ("room", &["start", "stop", "run"]),
    ("member", &["invite", "list", "remove"]),
    ("service", &["create", "start", "stop", "verify", "backup", "recover"]),
    ("profile", &["list", "use"]),
];

/// The options that the help shows for an everyday command that has more than ten. `--help-all` shows the others.
#[rustfmt::skip]
const EVERYDAY_OPTIONS: [(&str, &[&str]); 9] = [
    ("review", &["approve", "reject", "digest", "reason", "file", "to", "accept", "image", "expect-host-data", "retire-anchors"]),
    ("contract propose", &["file", "for", "owner", "countersigner", "until", "budget", "host-here", "container-policy", "vote"]),
    ("contract amend", &["add-owner", "file", "until", "limit", "budget", "new-id", "first-reviewer", "as", "vote"]),
    ("data provide", &["name", "raw", "countersign", "to", "accept", "allow-trusted-host", "share-columns", "column", "person", "widen"]),
    ("data setup", &["remove", "allow-trusted-host", "no-store", "job-outputs", "vault", "transit-key", "key-vault", "accept"]),
    ("job try", &["contract", "input", "table", "parameter", "set", "to", "main", "environment", "engine"]),
    ("job propose", &["input", "later-versions", "parameter", "runs", "name", "title", "main", "environment", "engine", "vote"]),
    ("room run", &["answers", "jobs", "environment", "work-dir", "data-dir", "data-url", "skip-check", "trusted-host-key"]),
    ("audit report", &["service-cert", "contract", "evidence", "image", "expect-host-data", "for", "record", "full", "time-zone", "file"]),
];

/// A list of specialist commands, which `cgs help NAME` prints.
pub(crate) struct Topic {
    pub(crate) name: &'static str,
    pub(crate) heading: &'static str,
    pub(crate) commands: &'static [&'static str],
}

#[rustfmt::skip]
pub(crate) const TOPICS: [Topic; 3] = [
    Topic {
        name: "govern",
        heading: "Drafts, proposals, members and proofs",
        commands: &[
            "contract create", "contract edit", "contract update", "contract delete", "contract versions",
            "contract diff", "contract text", "contract verify-text", "contract spending", "contract evidence",
            "consent show", "consent countersign", "consent successor", "consent move", "consent leave",
            "proposal", "document", "user-document", "plan", "apply", "export", "constitution",
            "option", "login", "profile show", "profile remove", "member keygen", "member show",
            "member add", "member activate", "member set-data", "member renew", "member spare-key",
            "member contest-removal", "user", "jwt-issuer", "ca-bundle", "event", "key-release", "receipt",
            "statement", "ledger", "attestation",
        ],
    },
    Topic {
        name: "operate",
        heading: "Running the service",
        commands: &[
            "node", "service info", "service certificate", "service open", "service acknowledge", "service set",
            "service rehearse", "service rekey", "service refresh-shares", "service pod-authority",
            "service rotate-pod-authority", "member confirm-restart", "member recover", "member rehearse",
            "member review", "member confirm", "agent", "completions", "man",
        ],
    },
    Topic {
        name: "workloads",
        heading: "Clean rooms, their data and their results",
        commands: &[
            "dev", "policy", "deployment", "software", "sidecar", "room keygen", "secret", "table", "data grant",
            "data open", "job key", "job statement",
            "result show", "result follow", "result submit", "oidc", "ca", "signing",
        ],
    },
];

/// Returns whether a command is in [`EVERYDAY`].
pub(crate) fn is_everyday(path: &str) -> bool {
    let (noun, verb) = path.split_once(' ').unwrap_or((path, ""));
    EVERYDAY.iter().any(|(name, verbs)| *name == noun && (verb.is_empty() || verbs.contains(&verb)))
}

/// Returns whether the help of `noun` lists its subcommand `verb`.
pub(crate) fn lists_verb(noun: &str, verb: &str) -> bool {
    EVERYDAY.iter().find(|(name, _)| *name == noun).is_none_or(|(_, verbs)| verbs.contains(&verb))
}

/// Returns the options that a command's help shows, or `None` if it shows all of them.
pub(crate) fn shown_options(path: &str) -> Option<&'static [&'static str]> {
    let found = EVERYDAY_OPTIONS.iter().find(|(command, _)| *command == path);
    found.map(|(_, options)| *options)
}

/// Returns whether a command's help leaves out specialist options or subcommands.
pub(crate) fn has_more(path: &str) -> bool {
    let mut specialist = TOPICS.iter().flat_map(|topic| topic.commands);
    shown_options(path).is_some()
        || specialist.any(|command| command.split_once(' ').is_some_and(|(noun, _)| noun == path))
}
