//! Cargo unifies features, so the generated program still compiles if a crate drops a default feature that another
//! crate of the workspace enables.

#[test]
fn released_default_features_are_kept() {
    for (manifest, feature) in [
        (include_str!("../../../crates/attestation/Cargo.toml"), "\"simulated-roots\""),
        (include_str!("../../../crates/ledger/Cargo.toml"), "\"verify\""),
    ] {
        assert!(manifest.lines().any(|line| line.starts_with("default = ") && line.contains(feature)), "{feature}");
    }
}
