//! The first path segment, which selects one of the three APIs.

/// The addressee of a request (CCF's term for the first path segment).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Actor {
    /// The application; also the target of paths without an actor.
    App,
    /// Governance.
    Gov,
    /// The node itself.
    Node,
}

impl Actor {
    /// All actors.
    pub const ALL: [Self; 3] = [Self::App, Self::Gov, Self::Node];

    /// Returns the path segment.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::App => "app",
            Self::Gov => "gov",
            Self::Node => "node",
        }
    }

    /// Splits a path into actor and rest. A path without an actor belongs to the application as a whole.
    #[must_use]
    pub fn of(path: &str) -> (Self, &str) {
        let rest = |actor: Self| Some((actor, path.strip_prefix('/')?.strip_prefix(actor.name())?));
        let named = Self::ALL
            .into_iter()
            .filter_map(rest)
            .find(|(_, rest)| rest.starts_with('/'));
        named.unwrap_or((Self::App, path))
    }
}
