//! Completes a profile's attestation policy for nodes where the login's options leave it open.

use client::{ClientError, NodePolicy, Profile};
use protocol::custody::meets_tcb;
use tasks::error::{Result, argument};

use super::{LoginArgs, is_unusable};
use crate::{context::Context, output::one_line};

/// Returns an existing profile's policy after a login. It keeps what `given` omits, because a host could otherwise make
/// the client require less than the member was promised (D110).
pub(super) fn updated_node_policy(
    given: Option<NodePolicy>,
    earlier: Option<NodePolicy>,
    context: &Context,
) -> Option<NodePolicy> {
    let (given, earlier) = match (given, earlier) {
        (Some(given), Some(earlier)) if !earlier.minimum_tcb.is_empty() => (given, earlier),
        (given, earlier) => return given.or(earlier),
    };
    if given.minimum_tcb.is_empty() {
        return Some(given.with_firmware_of(&earlier));
    }
    warn_of_lower_firmware(&given, &earlier, context);
    Some(given)
}

/// Returns the policy of the profile that `--replace` discards. A host can make this option necessary, for example by
/// recovering from an old backup.
pub(super) fn policy_before_replacement(args: &LoginArgs, context: &Context) -> Result<Option<NodePolicy>> {
    match context.profiles()?.load(&args.name) {
        Ok(profile) => Ok(profile.nodes.filter(|_| args.replace)),
        Err(ClientError::NoProfile { .. }) => Ok(None),
        Err(error) => Err(error.into()),
    }
}

/// Returns the policy of a profile that has replaced another and was given no policy. `fetched` is only the service's
/// word, so it can raise the profile's minimum firmware versions, but not lower or remove them (D110).
pub(super) fn replacement_node_policy(
    args: &LoginArgs,
    fetched: Option<NodePolicy>,
    replaced: Option<NodePolicy>,
) -> Result<Option<NodePolicy>> {
    let Some(replaced) = replaced.filter(|replaced| !replaced.minimum_tcb.is_empty()) else {
        return Ok(fetched);
    };
    let Some(fetched) = fetched else {
        return Err(argument!(
            "profile {} requires a minimum firmware, but this service provided no attestation policy for \
             its nodes. Pass the nodes' --image, or use a new profile name for a service without a TEE",
            args.name
        ));
    };
    let mut policy = fetched.clone().with_firmware_of(&replaced);
    for (model, kept) in &mut policy.minimum_tcb {
        if let Some(higher) = fetched.minimum_tcb.get(model).filter(|voted| meets_tcb(voted, kept)) {
            kept.clone_from(higher);
        }
    }
    Ok(Some(policy))
}

fn warn_of_lower_firmware(invited: &NodePolicy, earlier: &NodePolicy, context: &Context) {
    // This compares a model that the invitation adds with the built-in minimum.
    let accepted = invited.clone().with_firmware_of(earlier).minimum_tcb;
    for (model, after) in &invited.minimum_tcb {
        let change = match accepted.get(model) {
            Some(before) if meets_tcb(after, before) => continue,
            Some(before) => format!("lowers the minimum firmware of processor model {model} from {before} to {after}"),
            None => format!("adds processor model {model}, which this profile did not accept"),
        };
        context.note(one_line(&format!(
            "warning: the invitation {change}. Unless the members voted for this, log in again with an invitation from \
             another member"
        )));
    }
}

/// Trust on first use: if the member was given no attestation policy for nodes, fetches the policy that the members
/// voted for from the service, whose nodes must then satisfy it.
pub(super) async fn fetch_initial_node_policy(
    profile: &Profile,
    context: &Context,
) -> Result<Option<NodePolicy>, ClientError> {
    match client::trust_on_first_use(&profile.url, &profile.service()?).await {
        Err(error) if is_unusable(&error) => Err(error),
        Err(why) => {
            context.note(format!(
                "warning: could not fetch the nodes' attestation policy ({why}). Log in again to enable attestation \
                 checks"
            ));
            Ok(None)
        }
        Ok(policy) => {
            if policy.is_some() {
                context.note(
                    "the nodes' attestation policy came from the service itself, not from an invitation. Review the \
                     policy before you rely on it",
                );
            }
            Ok(policy)
        }
    }
}
