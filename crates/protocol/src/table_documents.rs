//! The IDs of the user documents that describe a contract's data tables: `CONTRACT.NAME` for the first description,
//! and `CONTRACT.NAME.v2`, `CONTRACT.NAME.v3` and so on for wider versions.

/// Maximum number of descriptions of one table. Clean rooms apply the same limit (`agreed.py`).
pub const MAX_VERSIONS: u32 = 100;

/// Returns the ID of the document for a table's description. Versions are numbered from 1.
pub fn document_id(contract: &str, name: &str, version: u32) -> String {
    match version {
        1 => format!("{contract}.{name}"),
        _ => format!("{contract}.{name}.v{version}"),
    }
}

/// Returns the contracts for which a document with this ID would describe a table. There can be two, because contract
/// IDs can contain dots.
pub fn contracts_of(id: &str) -> impl Iterator<Item = &str> {
    let is_version = |text: &str| text.parse().is_ok_and(|number| (2..=MAX_VERSIONS).contains(&number));
    let first = id.rsplit_once(".v").filter(|(_, version)| is_version(version));
    let ids = [Some(id), first.map(|(first, _)| first)].into_iter().flatten();
    ids.filter_map(|id| {
        let (contract, name) = id.rsplit_once('.')?;
        let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_');
        (is_name && name.starts_with(|first: char| !first.is_ascii_digit())).then_some(contract)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn contract_is_found_in_the_id_of_every_version() {
        let contracts = |id: &str| contracts_of(id).collect::<Vec<_>>().join(" ");
        assert_eq!(contracts(&document_id("study.2026", "claims", 1)), "study.2026");
        assert_eq!(contracts(&document_id("study", "claims", 2)), "study.claims study");
        for other in ["claims", "study.", "study.annex-1", "study.2026"] {
            assert_eq!(contracts(other), "", "{other}");
        }
    }
}
