//! The built-in constitution, which is used when a service is created without a custom one.

/// Defines both the list of constitution files and their concatenation from a single list of file names.
macro_rules! constitution {
    ($($name:literal),* $(,)?) => {
        /// The built-in constitution. It is a single ES module without imports, formed by concatenating
        /// [`DEFAULT_CONSTITUTION_FILES`] in order.
        pub const DEFAULT_CONSTITUTION: &str =
            concat!($(include_str!(concat!("../../../constitution/", $name)), "\n"),*);

        /// Name and source of each file of the built-in constitution, in concatenation order. In the concatenated
        /// module, a blank line follows each file.
        pub const DEFAULT_CONSTITUTION_FILES: &[(&str, &str)] =
            &[$(($name, include_str!(concat!("../../../constitution/", $name)))),*];
    };
}

constitution![
    "about.js",
    "checks.js",
    "records.js",
    "roles.js",
    "claims.js",
    "members.js",
    "users.js",
    "invitations.js",
    "recovery.js",
    "service.js",
    "rules.js",
    "nodes.js",
    "certificates.js",
    "attestation.js",
    "tokens.js",
    "publishers.js",
    "terms.js",
    "parties.js",
    "removals.js",
    "contracts.js",
    "policy.js",
    "software.js",
    "keys.js",
    "actions.js",
    "validate.js",
    "operators.js",
    "resolve.js",
    "apply.js",
];

/// SHA-256 hashes of the previous built-in constitutions that have the current recovery rules.
const RECENT_CONSTITUTION_HASHES: [&str; 5] = [
    "15391202d99b47c9cade3010569c8061b3b1473e071c6cd53392f3586ac84781",
    "b85127431b4706c40d1b5dbcb34538cd4a66c57bd929beb41e81410cbd94b984",
    "a3dc6239502b79f55f15282e9097c6cd5e0dbd7e5354c81006c93bcd09f99c53",
    "d5ccd750f7f056a270fa8179e7963a89552fbdbbc4ba979fe9cd409ca45552b6",
    "80f35ebc363251422ed295a93d83dcd587d40d4cea9e15dd4d1b2ab63446d8c9",
];

/// SHA-256 hashes of the previous built-in constitutions under which every member must vote to open a recovered
/// service.
const UNANIMOUS_RECOVERY_HASHES: [&str; 4] = [
    "35458b64d628e48a09e7ec0f6081c8bd7759e9ef2bf24cca536f301e6a09556a",
    "8a122c2bdef1c2d52bcb020639081b06bc60a35d8c0c67452bcec0728322104f",
    "b2d55fb8ea574c243680fdfe3923126d32a956b2889ea20ce28fbc4b5c47ce88",
    "264c9e740a659ca00d875ae561b674e9a5d931238d8d33dfe32e2843a52449c4",
];

/// Returns whether `text` is the built-in constitution of a previous software version.
pub fn is_previous_constitution(text: &str) -> bool {
    is_listed(text, &RECENT_CONSTITUTION_HASHES) || requires_unanimous_recovery(text)
}

/// Returns whether `text` is a previous built-in constitution under which every member must vote to open a recovered
/// service.
pub fn requires_unanimous_recovery(text: &str) -> bool {
    is_listed(text, &UNANIMOUS_RECOVERY_HASHES)
}

fn is_listed(text: &str, hashes: &[&str]) -> bool {
    hashes.contains(&crypto::sha256_hex(text).as_str())
}
