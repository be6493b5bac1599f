//! The `api-version` query parameter of `/gov` requests.

use handler::{ApiError, Query};
use protocol::codes;

const NAMES: [(&str, ApiVersion); 2] = [("2023-06-01-preview", ApiVersion::Preview), ("2024-07-01", ApiVersion::V1)];
/// Alias for the newest API version, which is also the default when a request specifies no version.
pub const LATEST: &str = "latest";

/// Versions of the governance API, oldest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ApiVersion {
    /// `2023-06-01-preview`, which lacks the `javascript-app` and `javascript-modules` endpoints.
    Preview,
    /// `2024-07-01`
    V1,
}

impl ApiVersion {
    /// Returns the names of this version and all later versions.
    pub fn and_later(self) -> impl Iterator<Item = &'static str> {
        NAMES.into_iter().filter(move |(_, version)| *version >= self).map(|(name, _)| name)
    }
}

/// Returns the API version that a request asks for, or the newest version if the request specifies none or [`LATEST`].
/// `oldest` is the first version that has the endpoint.
///
/// # Errors
/// Returns 400 `UnsupportedApiVersionValue`, listing the supported versions.
pub fn check(query: &Query, oldest: ApiVersion) -> Result<ApiVersion, ApiError> {
    let asked = query.get("api-version").unwrap_or(LATEST);
    if asked == LATEST {
        return Ok(ApiVersion::V1);
    }
    let found = NAMES.into_iter().find(|(name, version)| *name == asked && *version >= oldest);
    found.map(|(_, version)| version).ok_or_else(|| {
        let names: Vec<&str> = oldest.and_later().collect();
        let message =
            format!("Unsupported api-version '{asked}'. The supported api-versions are: {}", names.join(", "));
        ApiError::bad_request(codes::UNSUPPORTED_API_VERSION_VALUE, message)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ask(raw: &str, oldest: ApiVersion) -> Result<ApiVersion, ApiError> {
        check(&Query::parse(raw), oldest)
    }

    #[test]
    fn known_api_versions_are_accepted() {
        assert_eq!(ask("api-version=2024-07-01", ApiVersion::Preview), Ok(ApiVersion::V1));
        assert_eq!(ask("api-version=2023-06-01-preview", ApiVersion::Preview), Ok(ApiVersion::Preview));
        let error = ask("api-version=2023-06-01-preview", ApiVersion::V1).unwrap_err();
        assert!(error.message.ends_with("are: 2024-07-01"), "{error}");
    }

    #[test]
    fn missing_api_version_defaults_to_latest() {
        for raw in ["", "other=1", "api-version=latest"] {
            assert_eq!(ask(raw, ApiVersion::Preview), Ok(ApiVersion::V1), "{raw}");
        }
    }

    #[test]
    fn unknown_api_versions_are_refused() {
        for asked in ["1999-01-01", ""] {
            let unknown = ask(&format!("api-version={asked}"), ApiVersion::Preview).unwrap_err();
            assert_eq!(unknown.code, "UnsupportedApiVersionValue");
            assert_eq!(
                unknown.message,
                format!(
                    "Unsupported api-version '{asked}'. The supported api-versions are: 2023-06-01-preview, 2024-07-01"
                )
            );
        }
    }
}
