//! The only path by which a secret, a grant or a sealed text is sent. It passes the deposit gate first, and attaches
//! what the gate checked as the deposit's conditions.

use std::time::Duration;

use http::Method;
use kv::TxId;
use protocol::{
    add_some,
    consent::{ConsentAction, ConsentItem, DepositConditions, code},
    terms::Terms,
};
use serde_json::{Map, Value, json};

use crate::{Answer, Body, ClientError, Result, Service, custody::Condition};

/// Maximum number of times that a deposit passes the gate while the custody chain is changing.
const MAX_ATTEMPTS: u32 = 6;

/// The pause before another attempt while the service replaces its ledger secret.
const REKEY_PAUSE: Duration = Duration::from_secs(1);

/// A deposit that has not been sent. It has no `Debug`, because it contains the secret.
pub(super) struct DepositRequest<'a> {
    pub(super) contract: &'a str,
    pub(super) item: ConsentItem,
    pub(super) path: String,
    /// The route's ordinary body.
    pub(super) body: Map<String, Value>,
    /// The transaction that the caller last read.
    pub(super) read_at: TxId,
}

impl DepositRequest<'_> {
    fn allows_trusted_host(&self) -> bool {
        self.body.get("allowTrustedHost") == Some(&Value::Bool(true))
    }
}

impl Service {
    /// Sends a deposit, and returns the response whatever its status.
    pub(super) async fn send_deposit(&self, deposit: DepositRequest<'_>) -> Result<Answer> {
        let (conditions, is_term) = self.deposit_conditions(&deposit).await?;
        let nomination = match deposit.item {
            ConsentItem::SealedText => None,
            _ => Box::pin(self.prepare_nomination(deposit.contract, is_term)).await?,
        };
        if nomination.is_none() && deposit.item != ConsentItem::SealedText {
            self.note_exposure(deposit.contract, Condition::Countersigning)?;
        }
        let countersigner = nomination.as_ref().map(|nomination| nomination.request.as_str());
        let answer = self.retry_deposit(&deposit, conditions, countersigner).await?;
        match nomination {
            Some(nomination) if (400..500).contains(&answer.status) => nomination.withdraw()?,
            // The first checkpoint settles which copy the profile follows. Otherwise, its agent signs it.
            Some(_) => drop(Box::pin(self.countersign(None)).await),
            None => {}
        }
        Ok(answer)
    }

    async fn retry_deposit(
        &self,
        deposit: &DepositRequest<'_>,
        mut conditions: DepositConditions,
        countersigner: Option<&str>,
    ) -> Result<Answer> {
        for _ in 1..MAX_ATTEMPTS {
            let answer = self.attempt_deposit(deposit, &conditions, countersigner).await?;
            if !matches!(answer.status, 412 | 503) {
                return Ok(answer);
            }
            match answer.refusal().code() {
                Some(code::CUSTODY_CHANGED) => {}
                Some(code::REKEY_PENDING) => tokio::time::sleep(REKEY_PAUSE).await,
                _ => return Ok(answer),
            }
            // Keep the first policy, so that an acceptance of that policy cannot pass for a later one.
            let (next, _) = self.deposit_conditions(deposit).await?;
            conditions = DepositConditions {
                custody: next.custody.or(conditions.custody),
                policy: conditions.policy.or(next.policy),
            };
        }
        self.attempt_deposit(deposit, &conditions, countersigner).await
    }

    /// Runs the gate, and also returns whether the terms require the caller to countersign.
    async fn deposit_conditions(&self, deposit: &DepositRequest<'_>) -> Result<(DepositConditions, bool)> {
        let clearance = self.check_deposit(deposit.contract).await?;
        let is_tied = deposit.item != ConsentItem::SealedText;
        let policy = clearance.release_policy().filter(|_| is_tied);
        if clearance.head().is_none() || (is_tied && policy.is_none()) {
            return Err(ClientError::Refused {
                status: 400,
                code: "UpgradeIncomplete".into(),
                message: "Nothing was sent, because a node runs a cgs version that would ignore the conditions of a \
                     deposit. Upgrade all nodes, then try again."
                    .into(),
            });
        }
        if is_tied {
            let loose = deposit.allows_trusted_host().then_some(Condition::Policy);
            for condition in clearance.broken.iter().copied().chain(loose) {
                self.note_exposure(deposit.contract, condition)?;
            }
        }
        let terms = clearance.release_policy().and_then(|policy| policy.terms.as_ref());
        let is_term =
            terms.is_some_and(|terms| Terms::from_json_lossy(terms).lists_countersigner(self.calling_member()));
        let conditions = DepositConditions {
            custody: clearance.head(),
            policy: policy.map(protocol::consent::ReleasePolicy::digest),
        };
        Ok((conditions, is_term))
    }

    async fn attempt_deposit(
        &self,
        deposit: &DepositRequest<'_>,
        conditions: &DepositConditions,
        countersigner: Option<&str>,
    ) -> Result<Answer> {
        let action = ConsentAction::Deposit {
            conditions: conditions.clone(),
            allow_trusted_host: deposit.allows_trusted_host(),
        };
        let signed = self.sign_consent(deposit.contract, (deposit.item.clone(), action), deposit.read_at).await?;
        let mut body =
            Map::from_iter([("deposit".into(), deposit.body.clone().into()), ("conditions".into(), json!(conditions))]);
        add_some(&mut body, "request", signed);
        add_some(&mut body, "countersigner", countersigner);
        let connection = self.connection();
        let body = Body::Json(body.into());
        // Writing a draft twice fails on the draft's version.
        if deposit.item == ConsentItem::SealedText {
            connection.send(Method::PUT, &deposit.path, body).await
        } else {
            connection.send_repeatable(Method::PUT, &deposit.path, body).await
        }
    }
}
