//! Describes which tests a task runs.

use crate::suites::{SUITES, Suite};

/// The tests that a task runs.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Selection {
    /// The packages whose unit and integration tests are considered. `None` stands for the whole workspace.
    pub(crate) packages: Option<Vec<String>>,
    pub(crate) unit_tests: Filter,
    /// The suites whose tests are considered.
    pub(crate) suites: Vec<&'static Suite>,
    /// Applies to names that start with the suite's name, such as `crash::…` and `command_line::help::…`.
    pub(crate) suite_tests: Filter,
}

impl Selection {
    pub(crate) fn everything() -> Self {
        Self { packages: None, unit_tests: Filter::All, suites: SUITES.iter().collect(), suite_tests: Filter::All }
    }

    pub(crate) fn has_unit_tests(&self) -> bool {
        self.packages.as_ref().is_none_or(|packages| !packages.is_empty())
    }
}

/// Selects tests by name.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Filter {
    All,
    Containing(Vec<String>),
    NotContaining(Vec<String>),
    StartingWith(Vec<String>),
}

impl Filter {
    pub(crate) fn matches(&self, test: &str) -> bool {
        match self {
            Self::All => true,
            Self::Containing(parts) => parts.iter().any(|part| test.contains(part)),
            Self::NotContaining(parts) => !parts.iter().any(|part| test.contains(part)),
            Self::StartingWith(prefixes) => prefixes.iter().any(|prefix| test.starts_with(prefix)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Filter;

    #[test]
    fn prefix_does_not_select_module_of_another_suite() {
        let nodes = || vec!["nodes::".to_owned()];
        let test = "command_line::nodes::replace";
        assert!(Filter::Containing(nodes()).matches(test));
        assert!(!Filter::NotContaining(nodes()).matches(test));
        assert!(!Filter::StartingWith(nodes()).matches(test));
        assert!(Filter::StartingWith(nodes()).matches("nodes::restarts"));
    }
}
