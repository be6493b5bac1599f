//! Warnings about conditions that need a decision before they become problems.

use askama::{Template, filters::Safe};
use client::{
    Member, Names, ServiceStatus,
    assessment::{Assessment, Finding, Level, PRIVATE_KEYS, expiry},
};
use crypto::Certificate;
use tasks::voting::delegations::Delegation;
use text_diff::sentence;

use super::{
    Settings,
    machines::{Issuers, Machine, MachineState},
};
use crate::context::PageContext;

/// Warnings that need a member's attention, most urgent first. Each warning explains the consequence of ignoring it,
/// and links to the page or section where it can be fixed.
#[derive(Template)]
#[template(path = "service/warnings.html")]
struct Warnings<'a> {
    /// A problem with the service that the member agent has detected.
    problem: Option<String>,
    is_open: bool,
    /// Description of when the service certificate expires, set only if it expires soon.
    ending: Option<String>,
    members: &'a [Member],
    names: &'a Names,
    /// Recovery threshold: the number of shares needed for a recovery.
    needed: u64,
    machines: &'a [Machine],
    issuers: &'a Issuers,
    delegations: &'a [Delegation],
    has_public_keys: bool,
}

/// Renders all warnings as HTML list items.
pub(super) fn render(
    visit: &PageContext,
    assessment: &Assessment,
    machines: &[Machine],
    issuers: &Issuers,
    settings: &Settings,
) -> askama::Result<Safe<String>> {
    let is_public = |finding: &Finding| finding.what == PRIVATE_KEYS && finding.level == Level::Warning;
    let warnings = Warnings {
        problem: visit.site.agent.problem().map(|problem| sentence(&problem)),
        is_open: settings.info.status == ServiceStatus::Open,
        ending: expiry(visit.service().connection().service(), client::now()),
        members: &visit.members,
        names: &visit.names,
        needed: settings.info.configuration.recovery_threshold,
        machines,
        issuers,
        delegations: &settings.delegations,
        has_public_keys: assessment.findings.iter().any(is_public),
    };
    warnings.render().map(Safe)
}

impl Warnings<'_> {
    /// Returns the number of members who can recover the service alone.
    fn owners(&self) -> usize {
        self.members.iter().filter(|member| member.holds_recovery_secret()).count()
    }

    /// Returns the number of members with a recovery share.
    fn holders(&self) -> u64 {
        self.members.iter().map(|member| u64::from(member.holds_share())).sum()
    }
}

/// Describes when the certificate expires, or returns `None` if it does not expire soon.
fn expiry_warning(pem: &str) -> Option<String> {
    expiry(&Certificate::from_pem(pem).ok()?, client::now())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{super::machines::TrustedIssuer, *};

    fn warnings(members: &[Member], needed: u64, issuers: &Issuers) -> String {
        let warnings = Warnings {
            problem: None,
            is_open: true,
            ending: None,
            members,
            names: &Names::default(),
            needed,
            machines: &[],
            issuers,
            delegations: &[],
            has_public_keys: false,
        };
        warnings.render().unwrap()
    }

    fn issuers(trusted: Vec<TrustedIssuer>) -> Issuers {
        Issuers { trusted, own: None }
    }

    #[test]
    fn warns_about_too_few_recovery_shares() {
        let member = |status: &str| {
            let member = json!({
                "memberId": "a", "certificate": "", "memberData": null, "recoveryRole": "Participant", "status": status,
            });
            serde_json::from_value::<Member>(member).unwrap()
        };
        let active = |count| vec![member("Active"); count];
        let text = |members: &[Member], needed| warnings(members, needed, &issuers(Vec::new()));
        assert!(text(&[member("Accepted")], 1).contains("No member holds"));
        assert!(text(&active(1), 1).contains("Only one"));
        assert!(text(&active(3), 1).contains("is enough"));
        assert!(text(&active(3), 3).contains("All recovery shares"));
        assert_eq!(text(&active(3), 2), "");
    }

    #[test]
    fn warns_about_issuers_without_keys_or_audiences() {
        let issuer = |keys: &[&str], audiences: &[&str]| TrustedIssuer {
            name: "https://a".into(),
            keys: keys.iter().map(|key| (*key).to_owned()).collect(),
            is_fetched: true,
            audiences: audiences.iter().map(|audience| (*audience).to_owned()).collect(),
        };
        let warnings = |issuer| warnings(&[], 2, &issuers(vec![issuer])).matches("#issuers").count();
        assert_eq!(
            (warnings(issuer(&[], &[])), warnings(issuer(&["1"], &[])), warnings(issuer(&["1"], &["x"]))),
            (2, 1, 0)
        );
    }
}
