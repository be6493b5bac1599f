//! The choice with which an owner allows a contract's trusted hosts to receive a key. A trusted host has no TEE, so
//! the service withholds every key from it unless the key's owner has allowed it.

use askama::filters::Safe;
use client::{ContractState, PolicyStatus, Service};
use itertools::Itertools;
use tasks::data::trusted_hosts::TrustedHosts;

use crate::{
    form::seen,
    text::{escape, list},
    user::current_user,
};

/// Name of the field. The value that gives the permission is a digest of the operators that the form listed.
pub(crate) const FIELD: &str = "allow-trusted-host";

/// The value with which an owner refuses the permission explicitly.
pub(crate) const REFUSED: &str = "no";

const CHOICE_NEEDED: &str = "This contract admits only trusted hosts. Choose whether their operators may read the \
     data, and try again.";

const OPERATORS_CHANGED: &str = "The contract's trusted hosts have changed since you loaded the form. Check which \
     operators it lists now, and try again.";

const PERMISSION_NEEDED: &str = "This contract admits only trusted hosts, so no clean room could read the data. If you \
     accept that their operators can read it, choose Yes and try again.";

/// The trusted hosts that a contract's policy admits, and whether the owner allows them to receive a key.
#[derive(Debug, Clone, Default)]
pub(crate) struct HostPermission {
    /// Each operator's name and key ID.
    operators: Vec<(String, String)>,
    /// Whether the contract admits no other clean room.
    is_needed: bool,
    pub(crate) is_allowed: bool,
    /// Whether the owner has answered No.
    is_refused: bool,
}

impl HostPermission {
    /// Reads a contract's trusted hosts. The permission is not given.
    pub(crate) async fn read(service: &Service, contract: &str) -> client::Result<Self> {
        TrustedHosts::read(service, contract).await.map(Self::new)
    }

    /// Like [`Self::read`], for a page that already has the policy. Only a proposed contract needs more requests.
    pub(crate) async fn for_page(
        service: &Service,
        contract: &str,
        state: ContractState,
        policy: &PolicyStatus,
    ) -> client::Result<Self> {
        match state {
            ContractState::Proposed => Self::read(service, contract).await,
            _ => Ok(Self::new(TrustedHosts::from_policy(policy))),
        }
    }

    pub(crate) fn new(hosts: TrustedHosts) -> Self {
        let is_needed = hosts.is_permission_needed();
        let operators: Vec<_> =
            hosts.operators.into_iter().map(|operator| (operator.name, operator.key)).sorted().dedup().collect();
        Self { operators, is_needed, is_allowed: false, is_refused: false }
    }

    /// Returns whether the contract admits a trusted host, so that the owner has a choice to make.
    pub(crate) fn is_offered(&self) -> bool {
        !self.operators.is_empty()
    }

    /// Returns a digest of the operators.
    pub(crate) fn digest(&self) -> String {
        seen(&self.operators)
    }

    /// Like [`Self::choose`], for data that is uploaded with its key.
    ///
    /// # Errors
    /// Also returns an explanation if no clean room could read the data.
    pub(crate) fn choose_for_upload(&mut self, submitted: &str) -> Result<(), &'static str> {
        self.choose(submitted)?;
        if self.is_needed && !self.is_allowed {
            return Err(PERMISSION_NEEDED);
        }
        Ok(())
    }

    /// Like [`Self::choose`], for a new table, where an overlooked question would leave the data unusable.
    ///
    /// # Errors
    /// Also returns an explanation if the contract admits only trusted hosts, and the owner has not answered.
    pub(crate) fn choose_explicitly(&mut self, submitted: &str) -> Result<(), &'static str> {
        self.choose(submitted)?;
        if self.is_needed && submitted.is_empty() {
            return Err(CHOICE_NEEDED);
        }
        Ok(())
    }

    /// Applies the submitted value, which is empty if nothing was selected.
    ///
    /// # Errors
    /// Returns an explanation, and does not give the permission, if the form listed other operators.
    pub(crate) fn choose(&mut self, submitted: &str) -> Result<(), &'static str> {
        self.is_allowed = self.is_offered() && submitted == self.digest();
        self.is_refused = submitted == REFUSED;
        if self.is_allowed || self.is_refused || submitted.is_empty() { Ok(()) } else { Err(OPERATORS_CHANGED) }
    }

    /// Without an answer, takes over the permission of the member's data `name`, so that the signature states it.
    pub(crate) async fn keep_earlier(&mut self, service: &Service, contract: &str, name: &str) -> client::Result<()> {
        if self.is_offered() && !self.is_allowed && !self.is_refused {
            let secret = format!("{}_{name}", service.connection().identity()?.id());
            self.is_allowed = service.trusted_host_secrets(contract).await?.contains(&secret);
        }
        Ok(())
    }

    /// Returns the answer, or `None` if the contract admits no trusted host and so nothing was asked.
    pub(crate) fn choice(&self) -> Option<bool> {
        self.is_offered().then_some(self.is_allowed)
    }

    /// Returns whether a form can be sent without an answer.
    pub(crate) fn is_optional(&self) -> bool {
        self.is_offered() && !self.is_needed
    }

    /// Tells a portal if the next signature gives the permission to the member's secret `name`, which needs more than
    /// the `keys` role. Keeping the permission for a new version of the data does not.
    pub(crate) async fn declare(&self, service: &Service, contract: &str, name: &str) -> client::Result<()> {
        if let Some(person) = current_user().filter(|_| self.is_allowed) {
            let secret = format!("{}_{name}", service.connection().identity()?.id());
            if !service.trusted_host_secrets(contract).await?.contains(&secret) {
                person.guard.allow_trusted_host();
            }
        }
        Ok(())
    }

    /// Returns the operators' names as plain text.
    pub(crate) fn operators(&self) -> String {
        let mut names: Vec<String> = self.operators.iter().map(|(name, _)| name.clone()).collect();
        names.dedup();
        list(&names)
    }

    /// Returns the words that extend a description of a signature, such as `store the key`, with the permission.
    pub(crate) fn intent_suffix(&self) -> String {
        if self.is_allowed {
            format!(", and allow the trusted host of {} to read the data", self.operators())
        } else {
            String::new()
        }
    }

    /// Returns the warning that accompanies the permission, as plain text.
    pub(crate) fn warning(&self) -> String {
        format!("No hardware protects the data there, so {} can read all of it.", self.operators())
    }

    /// Renders the choice, or nothing if the contract admits no trusted host.
    pub(crate) fn fields(&self) -> Safe<String> {
        self.render("")
    }

    /// Like [`Self::fields`], but the browser demands an answer if the contract admits only trusted hosts. A form with a
    /// live preview cannot use this, because an invalid form is not previewed.
    pub(crate) fn required_fields(&self) -> Safe<String> {
        self.render(" required")
    }

    fn render(&self, required: &str) -> Safe<String> {
        if !self.is_offered() {
            return Safe(String::new());
        }
        let checked = |is_checked| if is_checked { " checked" } else { "" };
        let yes = format!("name=\"{FIELD}\" value=\"{}\"{}", self.digest(), checked(self.is_allowed));
        let host = format!("the trusted host of <bdi>{}</bdi>", escape(&self.operators()));
        let risk = format!(
            "<b class=\"unsure\">{}</b> This also applies to trusted hosts that the parties admit later.",
            escape(&self.warning())
        );
        let (required, refusal) = match self.is_needed {
            true => (required, " The contract admits no other clean room, so nothing can use the data."),
            false => ("", ""),
        };
        Safe(format!(
            "<fieldset class=\"whole choice\"><legend>May clean rooms on {host} receive the key?</legend>\
             <label><input type=\"radio\" {yes}{required}> Yes. {risk}</label>\
             <label><input type=\"radio\" name=\"{FIELD}\" value=\"{REFUSED}\"{}> No.{refusal}</label></fieldset>",
            checked(self.is_refused)
        ))
    }
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    pub(crate) fn trusted_host_of(operator: &str) -> HostPermission {
        HostPermission {
            operators: vec![(operator.into(), "ab".repeat(32))],
            is_needed: false,
            is_allowed: false,
            is_refused: false,
        }
    }

    #[test]
    fn question_is_unanswered_and_states_operator_and_risk() {
        let html = trusted_host_of("Uni <Lab>").fields().0;
        assert!(html.contains("<bdi>Uni &#60;Lab&#62;</bdi>"), "{html}");
        assert!(html.contains("No hardware protects the data"), "{html}");
        assert!(!html.contains("checked") && !html.contains("<Lab>"), "{html}");
        assert_eq!(HostPermission::default().fields().0, "");
    }

    #[test]
    fn contract_with_only_trusted_hosts_needs_yes_or_no() {
        let mut host = HostPermission { is_needed: true, ..trusted_host_of("Uni Lab") };
        let html = host.required_fields().0;
        assert_eq!(html.matches("type=\"radio\"").count(), 2);
        assert!(html.contains(" required") && !html.contains("checked"), "{html}");
        assert_eq!(host.choose_explicitly(""), Err(CHOICE_NEEDED));
        assert_eq!((host.choose_explicitly(REFUSED), host.is_allowed), (Ok(()), false));
        assert_eq!(host.choose_for_upload(REFUSED), Err(PERMISSION_NEEDED));
        let yes = host.digest();
        assert_eq!((host.choose_explicitly(&yes), host.is_allowed), (Ok(()), true));
    }

    #[test]
    fn permission_applies_only_to_the_operators_that_the_form_listed() {
        let mut host = trusted_host_of("Uni Lab");
        let ticked = host.digest();
        assert!(host.fields().0.contains(&ticked));
        assert_eq!((host.choose(&ticked), host.is_allowed), (Ok(()), true));
        assert_eq!((host.choose(""), host.choice()), (Ok(()), Some(false)));
        assert_eq!(HostPermission::default().choice(), None);
        for mut changed in [trusted_host_of("Birch"), HostPermission::default()] {
            assert_eq!((changed.choose(&ticked), changed.is_allowed), (Err(OPERATORS_CHANGED), false));
        }
    }
}
