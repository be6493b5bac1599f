//! Reads the service's status and members, on which the checks of its history and of a successor depend.

use kv::TxId;
use protocol::api::{Member, Network, ServiceInfo, Transaction, TransactionStatus};

use crate::{Answer, Connection, Result};

/// Query parameter that selects the governance API version.
pub const API_VERSION: &str = "api-version=2024-07-01";

impl Connection {
    /// Returns the service status (`GET /node/network`).
    pub async fn network(&self) -> Result<Network> {
        self.get("/node/network").await?.json("/node/network")
    }

    /// Returns a transaction's status (`GET /node/tx`).
    pub async fn transaction_status(&self, tx_id: TxId) -> Result<TransactionStatus> {
        let path = format!("/node/tx?transaction_id={tx_id}");
        let answer: Transaction = self.get(&path).await?.json("/node/tx")?;
        Ok(answer.status)
    }

    /// Returns the service's certificate, status and settings (`GET /gov/service/info`).
    pub async fn service_info(&self) -> Result<ServiceInfo> {
        self.get_governance("service/info").await?.json("/gov/service/info")
    }

    /// Returns the members, sorted by ID (`GET /gov/service/members`).
    pub async fn members(&self) -> Result<Vec<Member>> {
        let mut members: Vec<Member> = self.get_governance("service/members").await?.list("/gov/service/members")?;
        members.sort_by(|a, b| a.id.cmp(&b.id));
        Ok(members)
    }

    pub async fn get_governance(&self, path: &str) -> Result<Answer> {
        self.get(&format!("/gov/{path}?{API_VERSION}")).await
    }
}
