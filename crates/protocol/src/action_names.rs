//! The names of the proposal actions that the service treats specially.

/// The only action of a user proposal. The service decides on it without the constitution.
pub const SET_USER_DOCUMENT: &str = "set_user_document";

/// Declares a constant for each action, and a list with which a test checks the names against the constitution.
macro_rules! constitution_actions {
    ($($constant:ident = $name:literal,)+) => {
        $(pub const $constant: &str = $name;)+

        #[cfg(test)]
        const CONSTITUTION_ACTIONS: &[&str] = &[$($constant),+];
    };
}

constitution_actions! {
    ADD_SNP_HOST_DATA = "add_snp_host_data",
    ADD_SNP_MEASUREMENT = "add_snp_measurement",
    ASSERT_SERVICE_IDENTITY = "assert_service_identity",
    ENABLE_CA = "enable_ca",
    EXTEND_CONTRACT = "extend_contract",
    KEEP_CLEAN_ROOM_POLICY = "keep_clean_room_policy",
    REMOVE_MEMBER = "remove_member",
    SET_CGS_RUNTIME_OPTIONS = "set_cgs_runtime_options",
    SET_CLEAN_ROOM_POLICY = "set_clean_room_policy",
    SET_CONSTITUTION = "set_constitution",
    SET_CONTRACT = "set_contract",
    SET_DEPLOYMENT_INFO = "set_deployment_info",
    SET_DEPLOYMENT_SPEC = "set_deployment_spec",
    SET_MEMBER = "set_member",
    SET_MEMBER_DATA = "set_member_data",
    SET_MEMBER_DOCUMENT = "set_member_document",
    SET_RECOVERY_THRESHOLD = "set_recovery_threshold",
    SET_SERVICE_CONFIGURATION = "set_service_configuration",
    SET_USER = "set_user",
    SET_USER_IDENTITY = "set_user_identity",
    SET_USER_INVITATION_BY_JWT_CLAIMS = "set_user_invitation_by_jwt_claims",
    TRANSITION_SERVICE_TO_OPEN = "transition_service_to_open",
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shipped_action;

    #[test]
    fn built_in_constitution_defines_every_named_action() {
        for name in CONSTITUTION_ACTIONS {
            assert!(shipped_action(name).is_some(), "{name}");
        }
    }
}
