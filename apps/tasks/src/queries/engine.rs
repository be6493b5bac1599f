//! The query engine (`packages/answers`).

use std::borrow::Cow;

use crate::python::{EmbeddedPackage, Libraries};

pub static QUERY_ENGINE: EmbeddedPackage = EmbeddedPackage {
    title: "the query engine",
    module: "answers",
    libraries: Libraries {
        requirements: Cow::Borrowed(include_str!("../../../../packages/answers/requirements.txt")),
        beside: None,
        names: &["duckdb", "opendp"],
        oldest_python: 10,
        download_mb: Some(100),
        is_exact: false,
    },
};

#[cfg(test)]
mod tests {
    #[test]
    fn binary_embeds_engine_sources_and_pinned_requirements() {
        super::QUERY_ENGINE.assert_complete();
    }
}
