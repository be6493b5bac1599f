//! Certificate policy processing (RFC 5280 section 6.1). This verifier accepts any policy, so policies only matter when
//! a CA requires the certificates below it to carry a policy that the CA recognises.

use std::collections::{BTreeMap, BTreeSet};

use x509_parser::{
    certificate::X509Certificate,
    extensions::{ParsedExtension, PolicyConstraints},
};

use super::Reason;

/// OID of `anyPolicy`, which matches every policy.
const ANY_POLICY: &str = "2.5.29.32.0";

/// Maps each valid policy of a certificate to the policy OIDs that match it in the next certificate.
type ValidPolicies = BTreeMap<String, BTreeSet<String>>;

/// Checks the certificate policies along a path that is ordered from the signer to the trust anchor. The trust anchor's
/// own extensions are ignored (RFC 5280 section 6.1.1).
pub(super) fn check(path: &[X509Certificate<'_>]) -> Result<(), Reason> {
    let below = path.split_last().map_or(path, |(_, below)| below);
    let is_required = |certificate: &X509Certificate<'_>| {
        constraints(certificate).is_some_and(|constraints| constraints.require_explicit_policy.is_some())
    };
    if !below.iter().any(is_required) {
        return Ok(());
    }
    let mut state = PolicyVariables::new(below.len());
    for (above_signer, certificate) in below.iter().enumerate().rev() {
        state
            .process_certificate(certificate, above_signer == 0)
            .map_err(|why| format!("{}: {why}", certificate.subject()))?;
    }
    Ok(())
}

/// State variables of the policy algorithm, named as in RFC 5280 section 6.1.2. Each counter holds the number of
/// certificates left before its rule takes effect.
struct PolicyVariables {
    /// The deepest level of the `valid_policy_tree` of RFC 5280. The other levels are not kept, because they only
    /// determine which policies the caller accepts, and this verifier accepts any policy.
    valid: ValidPolicies,
    explicit_policy: usize,
    inhibit_any_policy: usize,
    policy_mapping: usize,
}

impl PolicyVariables {
    fn new(certificates: usize) -> Self {
        Self {
            valid: ValidPolicies::from([(ANY_POLICY.to_owned(), BTreeSet::from([ANY_POLICY.to_owned()]))]),
            explicit_policy: certificates + 1,
            inhibit_any_policy: certificates + 1,
            policy_mapping: certificates + 1,
        }
    }

    fn process_certificate(&mut self, certificate: &X509Certificate<'_>, is_signer: bool) -> Result<(), Reason> {
        let is_self_issued = certificate.issuer().as_raw() == certificate.subject().as_raw();
        let may_be_any = self.inhibit_any_policy > 0 || (!is_signer && is_self_issued);
        self.valid = self.allowed_policies(&policies(certificate), may_be_any);
        self.require_policy()?;
        if !is_signer {
            return self.prepare_next(certificate, is_self_issued);
        }
        let own = constraints(certificate).and_then(|constraints| constraints.require_explicit_policy);
        self.explicit_policy = if own == Some(0) { 0 } else { self.explicit_policy.saturating_sub(1) };
        self.require_policy()
    }

    fn require_policy(&self) -> Result<(), Reason> {
        if self.explicit_policy > 0 || !self.valid.is_empty() {
            return Ok(());
        }
        Err("a CA in the chain requires an explicit certificate policy, but the certificate has none that the CAs \
             accept"
            .into())
    }

    /// Returns the subset of a certificate's policies that its issuer's certificate allows (RFC 5280 section 6.1.3 d).
    fn allowed_policies(&self, policies: &BTreeSet<String>, may_be_any: bool) -> ValidPolicies {
        let alone = |policy: &String| (policy.clone(), BTreeSet::from([policy.clone()]));
        let is_expected = |policy: &&String| {
            self.valid.contains_key(ANY_POLICY) || self.valid.values().any(|expected| expected.contains(*policy))
        };
        let named = policies.iter().filter(|policy| *policy != ANY_POLICY);
        let mut valid: ValidPolicies = named.filter(is_expected).map(alone).collect();
        if policies.contains(ANY_POLICY) && may_be_any {
            for policy in self.valid.values().flatten() {
                valid.entry(policy.clone()).or_insert_with(|| BTreeSet::from([policy.clone()]));
            }
        }
        valid
    }

    /// Applies a CA certificate's policy mappings and constraints to the certificates below it (RFC 5280 section
    /// 6.1.4).
    fn prepare_next(&mut self, certificate: &X509Certificate<'_>, is_self_issued: bool) -> Result<(), Reason> {
        let mappings = mappings(certificate);
        if mappings.iter().any(|(from, to)| from == ANY_POLICY || to.contains(ANY_POLICY)) {
            return Err("the certificate has a policy mapping to or from anyPolicy".into());
        }
        for (policy, mapped) in mappings {
            if self.policy_mapping == 0 {
                self.valid.remove(&policy);
            } else if self.valid.contains_key(&policy) || self.valid.contains_key(ANY_POLICY) {
                self.valid.insert(policy, mapped);
            }
        }
        if !is_self_issued {
            for number in [&mut self.explicit_policy, &mut self.policy_mapping, &mut self.inhibit_any_policy] {
                *number = number.saturating_sub(1);
            }
        }
        let constraints = constraints(certificate);
        let limit = |number: &mut usize, skipped: Option<u32>| {
            let skipped = skipped.and_then(|skipped| usize::try_from(skipped).ok());
            *number = skipped.map_or(*number, |skipped| skipped.min(*number));
        };
        limit(&mut self.explicit_policy, constraints.and_then(|found| found.require_explicit_policy));
        limit(&mut self.policy_mapping, constraints.and_then(|found| found.inhibit_policy_mapping));
        limit(&mut self.inhibit_any_policy, inhibit_any_policy_skip_certs(certificate));
        Ok(())
    }
}

fn find_extension<'a, T>(
    certificate: &'a X509Certificate<'a>,
    read: impl Fn(&'a ParsedExtension<'a>) -> Option<T>,
) -> Option<T> {
    certificate.extensions().iter().find_map(|extension| read(extension.parsed_extension()))
}

fn policies(certificate: &X509Certificate<'_>) -> BTreeSet<String> {
    let found = find_extension(certificate, |extension| match extension {
        ParsedExtension::CertificatePolicies(found) => {
            Some(found.iter().map(|policy| policy.policy_id.to_id_string()).collect())
        }
        _ => None,
    });
    found.unwrap_or_default()
}

fn constraints<'a>(certificate: &'a X509Certificate<'a>) -> Option<&'a PolicyConstraints> {
    find_extension(certificate, |extension| match extension {
        ParsedExtension::PolicyConstraints(found) => Some(found),
        _ => None,
    })
}

fn inhibit_any_policy_skip_certs(certificate: &X509Certificate<'_>) -> Option<u32> {
    find_extension(certificate, |extension| match extension {
        ParsedExtension::InhibitAnyPolicy(found) => Some(found.skip_certs),
        _ => None,
    })
}

/// Maps each issuer-domain policy in the certificate to its equivalent subject-domain policies.
fn mappings(certificate: &X509Certificate<'_>) -> ValidPolicies {
    let mut all = ValidPolicies::new();
    let found = find_extension(certificate, |extension| match extension {
        ParsedExtension::PolicyMappings(found) => Some(&found.mappings),
        _ => None,
    });
    for mapping in found.into_iter().flatten() {
        let policy = mapping.issuer_domain_policy.to_id_string();
        let mapped = mapping.subject_domain_policy.to_id_string();
        all.entry(policy).or_default().insert(mapped);
    }
    all
}
