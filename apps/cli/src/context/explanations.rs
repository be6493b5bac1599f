//! Adds to an error what the profile, or a further request, can tell about its cause.

use client::{ClientError, ContractState};
use tasks::{
    error::{TaskError, did_you_mean},
    members::directory::MemberDirectory,
};

use super::{Context, Session};
use crate::{hints, support::renewed_certificates};

impl Context {
    /// Says how to repair a profile if the error is about its missing key or certificate file.
    pub(super) fn explain_moved_key(&self, error: TaskError, name: &str) -> TaskError {
        let profile = self.profiles.as_ref().and_then(|profiles| profiles.load(name).ok());
        let (TaskError::Client(ClientError::File { path, .. }), Some(profile)) = (&error, profile) else {
            return error;
        };
        if path.exists() || ![profile.member_key_file, profile.member_certificate_file].contains(&Some(path.clone())) {
            return error;
        }
        TaskError::Named {
            text: format!(
                "{error}. Profile {name} needs this file. If you moved it, run `cgs login {name} --url {} \
                 --member-cert FILE --member-key FILE`",
                profile.url
            ),
            source: Box::new(error),
        }
    }

    /// If the service rejected the caller as unknown because its certificate was renewed, adds that explanation to the
    /// error.
    pub(super) async fn explain_unknown(&self, error: TaskError, session: &Session) -> TaskError {
        let profile = self.profiles().and_then(|profiles| Ok(profiles.load(&session.profile)?));
        let (Ok(profile), Ok(members)) = (profile, session.service.members().await) else {
            return error;
        };
        let renewed = match renewed_certificates::explain_renewed_files(&session.profile, &profile, &members) {
            None => renewed_certificates::explain_vault_renewal(&session.profile, profile, members).await,
            renewed => renewed,
        };
        match renewed {
            Some(why) => TaskError::Unknown { source: Box::new(error), why },
            None => error,
        }
    }

    /// The service also says that terms are missing if the whole contract is, or is not accepted yet.
    pub(super) async fn explain_missing_terms(&self, error: TaskError, session: &Session) -> TaskError {
        let Some(name) = &self.contract else { return error };
        match session.contract(&name.id).await.map_err(TaskError::from) {
            Err(missing) if missing.is_contract_not_found() => self.suggest(missing, session).await,
            Ok(contract) if contract.state != ContractState::Accepted => TaskError::Named {
                text: format!("{} is {}, so it has no results yet", name.id, contract.state),
                source: Box::new(error),
            },
            _ => error,
        }
    }

    /// Adds a "did you mean" suggestion to an error about a contract that does not exist.
    pub(super) async fn suggest(&self, error: TaskError, session: &Session) -> TaskError {
        let Ok(contracts) = session.service.contracts(None).await else {
            return error;
        };
        let words = (self.typed)();
        let meant = words.iter().filter(|word| !contracts.contains(word)).find_map(|word| {
            let question = did_you_mean(word, contracts.iter().map(String::as_str));
            Some(question).filter(|question| !question.is_empty())
        });
        match meant {
            Some(question) => {
                let why = format!("{}{question}", hints::message(&error).trim_end_matches('.'));
                TaskError::Unknown { source: Box::new(error), why }
            }
            None => error,
        }
    }
}

/// Adds member names to a service error that refers to members as `m[ID]`.
pub(super) async fn name_members(error: TaskError, session: &Session) -> TaskError {
    let text = hints::message(&error);
    if error.code().is_none() || !text.contains("m[") {
        return error;
    }
    let Ok(members) = session.members().await else {
        return error;
    };
    TaskError::Named { source: Box::new(error), text: MemberDirectory::new(members).replace_ids_in_refusal(&text) }
}
