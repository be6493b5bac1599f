//! The first path segment, which selects one of the three APIs.

/// The API that a request is addressed to. "Actor" is CCF's term for the first path segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Actor {
    /// The application API, which also serves paths that have no actor prefix.
    App,
    Gov,
    /// The node API, which describes and operates this node.
    Node,
}

impl Actor {
    pub const ALL: [Self; 3] = [Self::App, Self::Gov, Self::Node];

    /// Returns the actor's path segment, such as `gov`.
    pub fn name(self) -> &'static str {
        match self {
            Self::App => "app",
            Self::Gov => "gov",
            Self::Node => "node",
        }
    }

    /// Splits a path into its actor and the remainder. A path without an actor prefix is returned whole, with
    /// [`Actor::App`].
    pub fn split_path(path: &str) -> (Self, &str) {
        let rest = |actor: Self| Some((actor, path.strip_prefix('/')?.strip_prefix(actor.name())?));
        let named = Self::ALL.into_iter().filter_map(rest).find(|(_, rest)| rest.starts_with('/'));
        named.unwrap_or((Self::App, path))
    }
}
