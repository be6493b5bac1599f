//! Table access rules for scripts, following the "read/write restrictions" in CCF's documentation. Both the script
//! hosts and the service enforce them.

use crate::call::Context;

const INTERNAL_PREFIX: &str = "public:ccf.internal.";

const GOVERNANCE_PREFIX: &str = "public:ccf.gov.";

/// Table name prefixes reserved for CCF's tables and for the service's own records.
const RESERVED_PREFIXES: [&str; 3] = ["ccf.", "public:ccf.", "public:cgs."];

const PUBLIC_PREFIX: &str = "public:";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Access {
    Nothing,
    Read,
    Write,
    ReadWrite,
}

impl Access {
    pub(crate) fn can_read(self) -> bool {
        matches!(self, Self::Read | Self::ReadWrite)
    }

    pub(crate) fn can_write(self) -> bool {
        matches!(self, Self::Write | Self::ReadWrite)
    }

    /// Returns the name of this access level for error messages.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Nothing => "inaccessible",
            Self::Read => "read-only",
            Self::Write => "write-only",
            Self::ReadWrite => "read-write",
        }
    }
}

/// Returns the reserved prefix that `table` starts with, if any. Returns `None` for internal and governance tables.
pub(crate) fn reserved_prefix(table: &str) -> Option<&'static str> {
    let known = table.starts_with(INTERNAL_PREFIX) || table.starts_with(GOVERNANCE_PREFIX);
    RESERVED_PREFIXES.into_iter().find(|prefix| !known && table.starts_with(prefix))
}

/// Returns the access that a script has to `table` in `context`.
pub(crate) fn access(context: Context, table: &str) -> Access {
    let apply = context == Context::Apply;
    if reserved_prefix(table).is_some() {
        Access::Nothing
    } else if table.starts_with(INTERNAL_PREFIX) {
        Access::Read
    } else if table.starts_with(GOVERNANCE_PREFIX) {
        if apply { Access::ReadWrite } else { Access::Read }
    } else if table.starts_with(PUBLIC_PREFIX) && apply {
        Access::Write
    } else {
        Access::Nothing
    }
}

/// Returns the name of an execution context for error messages.
pub(crate) fn context_name(context: Context) -> &'static str {
    match context {
        Context::ReadOnly => "read-only governance",
        Context::Apply => "read-write governance",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn access_depends_on_table_and_context() {
        for (table, read_only, apply) in [
            ("public:ccf.gov.members.info", Access::Read, Access::ReadWrite),
            ("public:ccf.internal.tree", Access::Read, Access::Read),
            ("public:ccf.internal.cgs_open_proposals", Access::Read, Access::Read),
            ("public:contracts", Access::Nothing, Access::Write),
            ("public:cgs.resume_mode", Access::Nothing, Access::Nothing),
            ("public:cgs.releases", Access::Nothing, Access::Nothing),
            ("secrets", Access::Nothing, Access::Nothing),
            ("public:ccf.gov", Access::Nothing, Access::Nothing),
            ("public:ccf.other", Access::Nothing, Access::Nothing),
            ("ccf.gov.x", Access::Nothing, Access::Nothing),
        ] {
            assert_eq!(access(Context::ReadOnly, table), read_only, "{table}");
            assert_eq!(access(Context::Apply, table), apply, "{table}");
        }
    }

    #[test]
    fn tables_with_reserved_prefixes_are_recognised() {
        assert_eq!(reserved_prefix("ccf.foo"), Some("ccf."));
        assert_eq!(reserved_prefix("public:ccf.foo"), Some("public:ccf."));
        assert_eq!(reserved_prefix("public:cgs.foo"), Some("public:cgs."));
        assert_eq!(reserved_prefix("public:cgsx"), None);
        assert_eq!(reserved_prefix("public:ccf.gov.foo"), None);
        assert_eq!(reserved_prefix("public:ccfx"), None);
    }
}
