/// The Microsoft Entra clouds. Entra signs all tenants' tokens with the same keys, and identifies the tenant in `tid`
/// and in the first path segment of `iss`.
///
/// Each tenant has two `iss` values: `https://LOGIN/TENANT/v2.0` in version 2.0 tokens and `https://STS/TENANT/` in
/// version 1.0 tokens. Applications receive version 1.0 tokens unless they request version 2.0.
const ENTRA_CLOUDS: [EntraCloud; 3] = [
    EntraCloud { login: "login.microsoftonline.com", sts: "sts.windows.net" },
    EntraCloud { login: "login.microsoftonline.us", sts: "sts.windows.net" },
    EntraCloud { login: "login.partner.microsoftonline.cn", sts: "sts.chinacloudapi.cn" },
];

/// The issuer host names of one Microsoft Entra cloud.
struct EntraCloud {
    login: &'static str,
    sts: &'static str,
}

impl EntraCloud {
    fn has(&self, host: &str) -> bool {
        [self.login, self.sts].contains(&host)
    }

    /// Returns the Entra clouds that use `host`. There can be more than one, because two clouds share their version 1.0
    /// host.
    fn for_host(host: &str) -> impl Iterator<Item = &'static Self> {
        ENTRA_CLOUDS.iter().filter(move |cloud| cloud.has(host))
    }
}

/// Placeholder for the tenant ID in a key constraint.
const TENANT: &str = "{tenantid}";

/// Returns whether a key with this constraint may sign a token with these `iss` and `tid` claims.
///
/// For issuers other than Entra, `iss` must equal the constraint and `tid` must be absent, because only Entra may
/// assert a tenant. In an Entra constraint, `{tenantid}` is replaced by `tid`, which must also be the first path
/// segment. `iss` can then be either of that tenant's issuer URLs in the same cloud.
pub(super) fn admits(constraint: &str, iss: &str, tid: Option<&str>) -> bool {
    if !is_entra(constraint) {
        return iss == constraint && tid.is_none();
    }
    let Some(tid) = tid else { return false };
    let issuer = constraint.replace(TENANT, tid);
    first_segment(&issuer) == Some(tid) && (iss == issuer || is_tenant_issuer_url(&issuer, iss, tid))
}

/// Returns whether `iss` is one of the issuer URLs of `tenant` in the same Entra cloud as `issuer`.
fn is_tenant_issuer_url(issuer: &str, iss: &str, tenant: &str) -> bool {
    let names = |cloud: &EntraCloud| {
        [format!("https://{}/{tenant}/v2.0", cloud.login), format!("https://{}/{tenant}/", cloud.sts)]
    };
    host(issuer).is_some_and(|host| EntraCloud::for_host(&host).flat_map(names).any(|name| name == iss))
}

/// Returns whether a key from this issuer's discovery document may sign a token with these claims. The rules are the
/// same as for [`admits`], except that issuers other than Entra may set any `tid`.
pub(super) fn admits_discovered(issuer: &str, iss: &str, tid: Option<&str>) -> bool {
    if is_entra(issuer) { admits(issuer, iss, tid) } else { iss == issuer }
}

/// Returns whether the keys of `issuer` may carry `constraint`. The constraint's host must be the issuer's host, a
/// parent domain of it, or a host in the same Entra cloud.
#[must_use]
pub fn may_constrain(issuer: &str, constraint: &str) -> bool {
    let (Some(issuer), Some(parent)) = (host(issuer), host(constraint)) else {
        return false;
    };
    is_within_domain(&issuer, &parent) || share_entra_cloud(&issuer, &parent)
}

fn share_entra_cloud(host: &str, other: &str) -> bool {
    EntraCloud::for_host(host).any(|cloud| cloud.has(other))
}

/// Returns whether `host` is `domain` or one of its subdomains. Both arguments must be lower case.
fn is_within_domain(host: &str, domain: &str) -> bool {
    host == domain || host.strip_suffix(domain).is_some_and(|below| below.ends_with('.'))
}

/// Returns whether a discovery document whose `issuer` field is `published` belongs to `issuer`. The two URLs must be
/// equal apart from trailing slashes, or be in the same Entra cloud, where one document serves many tenants.
#[must_use]
pub fn is_published_by(issuer: &str, published: &str) -> bool {
    let is_of_same_cloud =
        || host(issuer).zip(host(published)).is_some_and(|(asked, named)| share_entra_cloud(&asked, &named));
    issuer.trim_end_matches('/') == published.trim_end_matches('/') || is_of_same_cloud()
}

/// Returns whether `url` belongs to Microsoft Entra, in any of its clouds.
pub fn is_entra(url: &str) -> bool {
    host(url).is_some_and(|host| EntraCloud::for_host(&host).next().is_some())
}

/// Returns the URL at which an Entra tenant publishes the keys for its other token version (1.0 or 2.0). Returns `None`
/// for issuers other than Entra, and for issuer URLs on the version 1.0 host.
pub fn other_version(issuer: &str) -> Option<String> {
    let host = host(issuer)?;
    EntraCloud::for_host(&host).find(|cloud| cloud.login == host)?;
    let url = issuer.trim_end_matches('/');
    Some(url.strip_suffix("/v2.0").map_or_else(|| format!("{url}/v2.0"), str::to_owned))
}

/// Returns the host of an http(s) URL in lower case.
pub(super) fn host(url: &str) -> Option<String> {
    let authority = authority(url)?;
    let host = match authority.strip_prefix('[') {
        Some(address) => address.split_once(']')?.0,
        None => authority.split(':').next()?,
    };
    let plain = !host.is_empty() && host.chars().all(|c| c.is_ascii_graphic() && !"@\\%".contains(c));
    plain.then(|| host.to_ascii_lowercase())
}

fn authority(url: &str) -> Option<&str> {
    let rest = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"))?;
    rest.split(['/', '?', '#']).next()
}

fn first_segment(url: &str) -> Option<&str> {
    let (_, rest) = url.split_once("://")?;
    let path = rest.split(['?', '#']).next()?;
    path.split('/').skip(1).find(|segment| !segment.is_empty())
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const ANY_TENANT: &str = "https://login.microsoftonline.com/{tenantid}/v2.0";

    #[test]
    fn non_entra_issuer_cannot_assert_tenant() {
        let own = "https://idp.example.com/x";
        assert!(admits(own, own, None));
        assert!(!admits(own, own, Some("x")));
        assert!(!admits(own, "https://idp.example.com/", None));
        assert!(!admits("https://idp.example.com/{tenantid}", "https://idp.example.com/t", Some("t")));
    }

    #[test]
    fn discovered_key_signs_only_for_its_issuer() {
        let own = "https://idp.example.com/x";
        assert!(admits_discovered(own, own, None));
        assert!(admits_discovered(own, own, Some("t")));
        assert!(!admits_discovered(own, "https://idp.example.com/y", None));
        assert!(admits_discovered("https://sts.windows.net/t1/", "https://sts.windows.net/t1/", Some("t1")));
        assert!(!admits_discovered("https://sts.windows.net/t1/", "https://sts.windows.net/t1/", Some("t2")));
    }

    #[test]
    fn entra_tokens_are_constrained_to_tenant() {
        let of = |tenant: &str| format!("https://login.microsoftonline.com/{tenant}/v2.0");
        assert!(admits(ANY_TENANT, &of("t1"), Some("t1")));
        assert!(!admits(ANY_TENANT, &of("t1"), Some("t2")));
        assert!(!admits(ANY_TENANT, &of("t1"), None));
        assert!(!admits(ANY_TENANT, ANY_TENANT, None));
        assert!(admits(&of("t1"), &of("t1"), Some("t1")));
        assert!(!admits(&of("t1"), &of("t1"), Some("t2")), "the tenant of the path is the one that signs");
        assert!(!admits(ANY_TENANT, &of("a/b"), Some("a/b")));
        assert!(!admits(ANY_TENANT, "https://login.microsoftonline.com//v2.0", Some("")));
        assert!(admits("https://sts.windows.net/t1/", "https://sts.windows.net/t1/", Some("t1")));
        assert!(!admits("https://login.microsoftonline.com.example.com/{tenantid}", "x", Some("x")));
    }

    /// Applications receive version 1.0 tokens unless they set `requestedAccessTokenVersion` (MicrosoftDocs/entra-docs,
    /// `docs/identity-platform/access-tokens.md`).
    #[test]
    fn both_entra_token_versions_match_their_tenant() {
        let first = "https://sts.windows.net/t1/";
        let second = "https://login.microsoftonline.com/t1/v2.0";
        for constraint in [ANY_TENANT, first, second, "https://sts.windows.net/{tenantid}/"] {
            for iss in [first, second] {
                assert!(admits(constraint, iss, Some("t1")), "{constraint} {iss}");
                assert!(!admits(constraint, iss, Some("t2")), "{constraint} {iss}");
                assert!(!admits(constraint, iss, None), "{constraint} {iss}");
            }
            for iss in ["https://sts.windows.net/t1", "https://sts.chinacloudapi.cn/t1/", "https://sts.windows.net/t2/"]
            {
                assert!(!admits(constraint, iss, Some("t1")), "{constraint} {iss}");
            }
        }
        assert!(admits(
            "https://login.partner.microsoftonline.cn/t1/v2.0",
            "https://sts.chinacloudapi.cn/t1/",
            Some("t1")
        ));
    }

    #[test]
    fn other_entra_version_url_is_derived() {
        let base = "https://login.microsoftonline.com/t1";
        assert_eq!(other_version(&format!("{base}/v2.0")).unwrap(), base);
        assert_eq!(other_version(&format!("{base}/")).unwrap(), format!("{base}/v2.0"));
        for other in ["https://sts.windows.net/t1/", "https://idp.example.com/x/v2.0", "x"] {
            assert_eq!(other_version(other), None, "{other}");
        }
    }

    #[test]
    fn constraint_must_be_issuer_domain_or_parent() {
        for (issuer, constraint, may) in [
            ("https://idp.example.com/x", "https://idp.example.com/y", true),
            ("https://IDP.example.com:8443", "https://idp.Example.com", true),
            ("https://limited.facebook.com", "https://facebook.com/a", true),
            ("https://facebook.com", "https://limited.facebook.com", false),
            ("https://notfacebook.com", "https://facebook.com", false),
            ("https://idp.example.com", "https://other.example.com", false),
            ("https://idp.example.com", "idp.example.com", false),
            ("https://idp.example.com", "https://", false),
            ("https://idp.example.com", "https://idp.example.com@other.com/", false),
            ("https://other.com/idp.example.com", "https://idp.example.com", false),
            ("x", "https://idp.example.com", false),
            ("https://[::1]:1/", "https://[::1]/", true),
            ("https://sts.windows.net/t1/", ANY_TENANT, true),
            ("https://sts.chinacloudapi.cn/t1/", ANY_TENANT, false),
        ] {
            assert_eq!(may_constrain(issuer, constraint), may, "{issuer} {constraint}");
        }
    }

    #[test]
    fn discovery_document_must_match_issuer() {
        for (issuer, published, is) in [
            ("https://idp.example.com/x/", "https://idp.example.com/x", true),
            ("https://idp.example.com/x", "https://idp.example.com/y", false),
            ("https://idp.example.com", "https://example.com", false),
            ("https://login.microsoftonline.com/common/v2.0", ANY_TENANT, true),
            ("https://sts.windows.net/t1/", "https://sts.windows.net/t1/", true),
            ("https://idp.example.com", ANY_TENANT, false),
            ("https://login.microsoftonline.com/t1", "https://sts.windows.net/t1/", true),
            ("https://login.microsoftonline.com/common", "https://sts.windows.net/{tenantid}/", true),
            ("https://login.partner.microsoftonline.cn/t1", "https://sts.windows.net/t1/", false),
        ] {
            assert_eq!(is_published_by(issuer, published), is, "{issuer} {published}");
        }
    }

    proptest! {
        #[test]
        fn only_entra_can_assert_tenant(host in "[a-z.]{1,12}", path in "[a-z/{}]{0,12}", tid in "[a-z{}/]{0,8}") {
            let constraint = format!("https://{host}/{path}");
            prop_assert!(!admits(&constraint, &constraint, Some(&tid)) || is_entra(&constraint));
        }

        #[test]
        fn tenant_must_be_single_path_segment(tid in ".{0,12}") {
            let iss = ANY_TENANT.replace(TENANT, &tid);
            if admits(ANY_TENANT, &iss, Some(&tid)) {
                prop_assert!(!tid.is_empty() && !tid.contains(['/', '?', '#']));
            }
        }
    }
}
