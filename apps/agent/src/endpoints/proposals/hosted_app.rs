//! Installs an application through proposals, as `az cleanroom governance service deploy` and `service upgrade-js-app`
//! do. A service whose application is built into its nodes has nothing to install (D2).

use std::time::{Duration, Instant};

use client::{Answer, Body};
use http::Method;
use parking_lot::Mutex;
use protocol::JsonFields as _;
use serde_json::{Value, json};

use crate::{call::Call, endpoints::relay::parse, reply::Failure};

/// Actions that change a JavaScript application installed by the members.
const JS_APP_ACTIONS: [&str; 3] = ["set_js_app", "remove_js_app", "refresh_js_app_bytecode_cache"];

/// Maximum time between the first proposal that `az cleanroom governance service deploy` submits and its attempt to
/// install the JavaScript application. Within this time, both count as part of the same run of the command.
const MAX_DEPLOYMENT_DURATION: Duration = Duration::from_secs(600);

const ADVICE: &str = "This service has no JavaScript application to install or upgrade. The application is built into \
     the nodes and is ready once the members have opened the service (`cgs service open`). The only step of `service \
     deploy` that you still need is enabling the ID token issuer: run `oidc-issuer propose-enable`, vote on the \
     proposal, then run `oidc-issuer generate-signing-key`. To change the application version, admit a node that runs \
     the new version (`cgs node trust`).";

/// Tracks the two proposals that `service deploy` submits first: the constitution, then the JavaScript runtime limits.
static DEPLOYMENT: Mutex<Option<Deployment>> = Mutex::new(None);

#[derive(Debug, Clone)]
struct Deployment {
    /// ID of the service certificate.
    service: String,
    constitution: String,
    limits: Option<String>,
    started: Instant,
}

/// Submits the proposal in the request body. If it installs an application that the service does not support, the
/// proposals that `service deploy` submitted just before are withdrawn so that none stays open.
///
/// # Errors
/// Returns 400 `ProposalFailedToValidate` for an unsupported application. Also fails if the service rejects the
/// request.
pub(crate) async fn propose(call: &Call) -> Result<Answer, Failure> {
    let service = call.upstream.service().await?.connection().service().id();
    let names: Vec<&str> = call.body.list("actions").iter().filter_map(|action| action.text("name")).collect();
    // Only a service with a built-in application responds to the `version` endpoint.
    if names.iter().any(|name| JS_APP_ACTIONS.contains(name))
        && call.upstream.app(Method::GET, "version", Body::Empty).await.is_ok()
    {
        let begun = take(&service);
        let left = match begun {
            Some(begun) => clean_up(call, &begun).await,
            None => String::new(),
        };
        return Err(Failure::invalid("ProposalFailedToValidate", format!("{ADVICE}{left}")));
    }
    let answer = call.upstream.propose(&super::audiences::complete(call).await?).await?;
    if let (Some(action), Some(id)) = (single_action(&call.body), proposal_id(&answer)) {
        remember(service, action, id);
    }
    Ok(answer)
}

/// Returns what to do after a refused vote, if `service deploy` may have submitted the proposal. The command stops at
/// that vote, so [`propose`] never withdraws the proposal.
pub(super) fn withdrawal_advice(proposal: &str) -> Option<String> {
    let is_first_step = DEPLOYMENT.lock().as_ref().is_some_and(|begun| begun.constitution == proposal);
    is_first_step.then(|| {
        format!(
            " If you ran `service deploy`, withdraw the proposal instead, with `proposal withdraw --proposal-id \
             {proposal}`. {ADVICE}"
        )
    })
}

fn single_action(proposal: &Value) -> Option<&Value> {
    match proposal.get("actions")?.as_array()?.as_slice() {
        [action] => Some(action),
        _ => None,
    }
}

fn proposal_id(answer: &Answer) -> Option<String> {
    Some(parse(answer).ok()?.text("proposalId")?.to_owned())
}

/// Records a proposal if it continues the `service deploy` sequence. Any other proposal resets the sequence.
fn remember(service: String, action: &Value, id: String) {
    let mut deployment = DEPLOYMENT.lock();
    *deployment = advance_deployment(deployment.take(), service, action, id);
}

fn advance_deployment(begun: Option<Deployment>, service: String, action: &Value, id: String) -> Option<Deployment> {
    match action.text("name")? {
        "set_constitution" => Some(Deployment { service, constitution: id, limits: None, started: Instant::now() }),
        "set_js_runtime_options" if action.get("args") == Some(&limits()) => {
            let begun = begun.filter(|begun| begun.service == service && begun.limits.is_none())?;
            Some(Deployment { limits: Some(id), ..begun })
        }
        _ => None,
    }
}

/// The `set_js_runtime_options` arguments that every version of `service deploy` sends.
fn limits() -> Value {
    json!({
        "max_heap_bytes": 104_857_600,
        "max_stack_bytes": 1_048_576,
        "max_execution_time_ms": 1000,
        "log_exception_details": true,
        "return_exception_details": true,
    })
}

/// Removes the record of the proposals that `az cleanroom governance service deploy` has submitted. Returns the record
/// only if it holds both the constitution and the runtime limits proposal, is recent, and belongs to `service`.
fn take(service: &str) -> Option<Deployment> {
    let begun = DEPLOYMENT.lock().take()?;
    let is_complete =
        begun.limits.is_some() && begun.service == service && begun.started.elapsed() < MAX_DEPLOYMENT_DURATION;
    is_complete.then_some(begun)
}

/// Withdraws a deployment's open proposals, and returns a message that describes the outcome.
async fn clean_up(call: &Call, begun: &Deployment) -> String {
    let mut withdrawn = Vec::new();
    for id in [Some(&begun.constitution), begun.limits.as_ref()].into_iter().flatten() {
        // Only Open proposals can be withdrawn.
        if call.upstream.withdraw(id).await.is_ok() {
            withdrawn.push(id.as_str());
        }
    }
    let mut text = String::new();
    if !withdrawn.is_empty() {
        text += &format!(
            " The proposals that the deployment had already submitted were withdrawn: {}.",
            withdrawn.join(", ")
        );
    }
    if !withdrawn.contains(&begun.constitution.as_str()) {
        text += " The deployment's constitution may already be in force. To restore this service's default \
             constitution, run `cgs constitution show --shipped --to shipped.js` and then `cgs constitution propose \
             shipped.js`.";
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_deploy_proposal_sequence_is_recognised() {
        let constitution = json!({"name": "set_constitution", "args": {"constitution": "text"}});
        let options = json!({"name": "set_js_runtime_options", "args": limits()});
        let next = |begun: Option<Deployment>, service: &str, action: &Value| {
            advance_deployment(begun, service.into(), action, action["name"].as_str().unwrap().into())
        };
        let begun = next(None, "a", &constitution);
        assert_eq!(begun.as_ref().unwrap().constitution, "set_constitution");
        let complete = next(begun.clone(), "a", &options).unwrap();
        assert_eq!(complete.limits.as_deref(), Some("set_js_runtime_options"));

        let other_limits = json!({"name": "set_js_runtime_options", "args": {"max_heap_bytes": 1}});
        assert!(next(None, "a", &options).is_none());
        assert!(next(begun.clone(), "b", &options).is_none());
        assert!(next(begun.clone(), "a", &other_limits).is_none());
        assert!(next(begun, "a", &json!({"name": "set_member", "args": {}})).is_none());
    }
}
