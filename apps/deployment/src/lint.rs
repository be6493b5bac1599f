//! Detects mistakes that would prevent a contract from being deployed.

use serde_json::Value;

use crate::{
    composition::{self, DeploymentSettings},
    limits::ResourceRequests,
    specification::{Specification, SpecificationError},
    standalone,
};

/// Returns the reason why a contract cannot be deployed, or `None` if it can be deployed or does not describe a clean
/// room. Mistakes must be found before the vote, because an accepted contract cannot change.
pub fn mistake(data: &Value) -> Option<String> {
    let specification = match Specification::read(data) {
        Ok(specification) => specification,
        Err(SpecificationError::Other) => return None,
        Err(SpecificationError::Mistake(why)) => return Some(why),
    };
    let setting = DeploymentSettings { contract: "", endpoint: "", certificate: "", governance_bundle: "" };
    match composition::parts(&specification, &setting) {
        Ok(parts) => standalone::mistake(&specification).or_else(|| {
            let others = (!standalone::is_supported(&specification)).then_some(parts.len());
            ResourceRequests::from_contract(&specification, others).exceeded().into_iter().next()
        }),
        Err(why) => Some(why),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::synthetic::SMALL_CONTRACT;

    #[test]
    fn undeployable_contracts_are_detected() {
        let text = SMALL_CONTRACT.to_owned();
        assert_eq!(mistake(&text.clone().into()), None);
        let text = text + "\nnetwork: { http: { outbound: { enabled: true } } }\n";
        assert_eq!(mistake(&text.clone().into()), None);
        let changed = |old: &str, new: &str| {
            assert!(text.contains(old), "{old}");
            mistake(&text.replacen(old, new, 1).into()).unwrap_or_default()
        };
        assert!(changed("command: []", "command: [/app, --port, 8080]").contains("applications[0].command[2]"));
        assert!(changed("name: hello\n    startType", "name: Hello World\n    startType").contains("Hello World"));
        assert!(changed("hello@sha256:2cf2", "hello:latest#").contains("must be pinned by digest"));
        assert!(changed("cpu: 0.5", "cpu: 32").contains("at most 31"), "a limit of Azure");
        for prose in [json!("The parties agree."), json!({"purpose": "x"}), json!({"sealed": "ab"})] {
            assert_eq!(mistake(&prose), None, "{prose}");
        }
    }
}
