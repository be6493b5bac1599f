//! The constitutions that have shipped with cgs.

use std::sync::LazyLock;

/// The SHA-256 digests of the default constitutions of the previous releases, oldest first.
pub(super) const RELEASED: [&str; 7] = [
    "35458b64d628e48a09e7ec0f6081c8bd7759e9ef2bf24cca536f301e6a09556a",
    "8a122c2bdef1c2d52bcb020639081b06bc60a35d8c0c67452bcec0728322104f",
    "b2d55fb8ea574c243680fdfe3923126d32a956b2889ea20ce28fbc4b5c47ce88",
    "15391202d99b47c9cade3010569c8061b3b1473e071c6cd53392f3586ac84781",
    "a3dc6239502b79f55f15282e9097c6cd5e0dbd7e5354c81006c93bcd09f99c53",
    "d5ccd750f7f056a270fa8179e7963a89552fbdbbc4ba979fe9cd409ca45552b6",
    "80f35ebc363251422ed295a93d83dcd587d40d4cea9e15dd4d1b2ab63446d8c9",
];

macro_rules! concatenate {
    ($($name:literal)*) => {
        concat!($(include_str!(concat!("../../../../constitution/", $name, ".js")), "\n"),*)
    };
}

/// The digest of this version's default constitution. The client does not depend on the script engine's crate, which
/// defines that constitution, so a test of the command line compares the two.
static CURRENT: LazyLock<String> = LazyLock::new(|| {
    crypto::sha256_hex(concatenate!(
        "about" "checks" "records" "roles" "claims" "members" "users" "invitations" "recovery" "service" "rules" "nodes"
        "certificates" "attestation" "tokens" "publishers" "terms" "parties" "removals" "contracts" "policy" "software"
        "keys" "actions" "validate" "operators" "resolve" "apply"
    ))
});

/// Returns whether a hex-encoded SHA-256 digest identifies the default constitution of this or a previous cgs release.
pub fn is_released_constitution(digest: &str) -> bool {
    release_number(digest).is_some()
}

/// Takes digests in the order in which they take effect, and returns the released constitutions that follow a newer one.
pub(super) fn downgrades<'a>(history: impl IntoIterator<Item = &'a str>) -> Vec<&'a str> {
    let mut newest = None;
    let is_downgrade = |digest: &&str| {
        let release = release_number(digest);
        newest = release.max(newest);
        release.is_some() && release < newest
    };
    history.into_iter().filter(is_downgrade).collect()
}

fn release_number(digest: &str) -> Option<usize> {
    RELEASED.into_iter().chain([CURRENT.as_str()]).position(|released| released == digest)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_return_to_an_older_release_is_a_downgrade() {
        let [first, second, ..] = RELEASED;
        let current = CURRENT.as_str();
        assert!(downgrades([first, "custom", second, second, current]).is_empty());
        assert_eq!(downgrades([current, "custom", first, second, current]), [first, second]);
    }
}
