//! Chooses a new job's language and environment, from what the service and the contract's runner support.

use client::Service;
use protocol::{codes, jobs::JobEnvironment};

use super::{
    environment::{EnvironmentChoice, Lock, environment_label, shipped_modules},
    refusal::{invalid_job, refusal},
    runner_events::{Announcement, announcements},
};

/// What can run a contract's jobs.
pub(super) struct Target {
    pub(super) supports_projects: bool,
    /// The latest announcement, which reflects an upgrade or a downgrade of the runner.
    pub(super) runner: Option<Announcement>,
}

impl Target {
    pub(super) async fn read(service: &Service, contract: &str) -> client::Result<Self> {
        Ok(Self {
            supports_projects: service.supports_job_projects().await?,
            runner: announcements(service, contract).await.pop(),
        })
    }

    /// Returns the job's environment, or `None` for `job_1`, with a sentence that explains the choice.
    /// `needs_project` says whether the job has several files or private outputs.
    pub(super) fn choose(
        &self,
        choice: &EnvironmentChoice,
        needs_project: bool,
    ) -> client::Result<(Option<JobEnvironment>, String)> {
        let announced = self.runner.as_ref().map(|runner| runner.environment.as_ref());
        let can_be_unlocked = !needs_project && *choice == EnvironmentChoice::Announced;
        if can_be_unlocked && (!self.supports_projects || announced == Some(None)) {
            let older = if self.supports_projects {
                "contract's runner"
            } else {
                "service"
            };
            let note = format!(
                "The {older} does not support locked environments, so the job uses whichever libraries the runner \
                 has. Its imports were not checked."
            );
            return Ok((None, note));
        }
        if !self.supports_projects {
            let why = "the service does not support several files, environments or private outputs in a job until all \
                       of its nodes are upgraded. Propose a single script without these options";
            return Err(refusal(400, codes::UPGRADE_INCOMPLETE, why));
        }
        let environment = match (choice, announced.flatten()) {
            (EnvironmentChoice::Lock(lock), _) => lock.environment().clone(),
            (EnvironmentChoice::Same(environment), _) | (_, Some(environment)) => environment.clone(),
            (_, None) => Lock::select(None)
                .map_err(|why| invalid_job(&why))?
                .environment()
                .clone(),
        };
        let remark = match announced {
            None => ". No announcement from a runner was found, so ask the operator to start one with it".to_owned(),
            Some(Some(announced)) if *announced == environment => ", which the contract's runner announced".to_owned(),
            Some(other) => format!(
                ", but the contract's latest runner announced {}. Runs will wait for a runner with the job's \
                 environment",
                other.map_or_else(|| "no environment".to_owned(), environment_label)
            ),
        };
        let note = format!(
            "The job uses the environment {}{remark}.",
            environment_label(&environment)
        );
        Ok((Some(environment), note))
    }

    /// Returns the importable top-level modules of a shipped or announced environment.
    pub(super) fn modules_of(self, environment: &JobEnvironment) -> Option<Vec<String>> {
        let is_same = |runner: &Announcement| runner.environment.as_ref() == Some(environment);
        shipped_modules(environment).or_else(|| self.runner.filter(is_same)?.modules)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn environment_follows_the_author_then_the_runner_and_older_versions_get_job_1() {
        let old = json!({"languages": ["job_1"]});
        let ml = json!({"languages": ["job_2"], "environment": Lock::named("ml").unwrap().environment()});
        for (supports_projects, runner, chosen, needs_project, expected) in [
            (true, &Value::Null, "", false, "standard"),
            (true, &ml, "", false, "ml"),
            (true, &ml, "standard", false, "standard"),
            (true, &old, "", false, "job_1"),
            (true, &old, "", true, "standard"),
            (true, &old, "ml", false, "ml"),
            (false, &ml, "", false, "job_1"),
            (false, &ml, "", true, codes::UPGRADE_INCOMPLETE),
            (false, &ml, "ml", false, codes::UPGRADE_INCOMPLETE),
        ] {
            let target = Target {
                supports_projects,
                runner: serde_json::from_value(runner.clone()).unwrap(),
            };
            let choice = Lock::named(chosen).map(EnvironmentChoice::Lock).unwrap_or_default();
            let found = match target.choose(&choice, needs_project) {
                Ok((environment, _)) => environment.as_ref().map_or("job_1".into(), environment_label),
                Err(why) => why.code().unwrap().to_owned(),
            };
            assert_eq!(found, expected, "{supports_projects} {chosen} {needs_project}");
        }
    }
}
