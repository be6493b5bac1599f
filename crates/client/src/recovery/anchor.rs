//! Creates a clean room's anchor (D149).

use std::collections::BTreeMap;

use protocol::{anchor::Anchor, continuity};

use crate::{Result, Service};

impl Service {
    /// Creates an anchor whose signers are the given members, or else all voting members. Every member obtains the same
    /// anchor until the members or their keys change. The inner error explains why the service can have none.
    ///
    /// # Errors
    /// See [`Self::custody`].
    pub async fn anchor(&self, signers: Option<&[String]>) -> Result<Result<Anchor, String>> {
        let (custody, members, is_supported) =
            tokio::try_join!(self.custody(), self.members(), self.has_format_level(continuity::LEVEL))?;
        if !is_supported {
            return Ok(Err("the service has not finished its upgrade".into()));
        }
        let voters =
            members.into_iter().filter(|member| member.decides() && signers.is_none_or(|ids| ids.contains(&member.id)));
        let certificates: BTreeMap<_, _> = voters.map(|member| (member.id, member.certificate)).collect();
        Ok(match signers.into_iter().flatten().find(|id| !certificates.contains_key(*id)) {
            Some(id) => Err(format!("{id} is not a voting member")),
            None => Anchor::new(self.connection().service().clone(), &custody.chain, certificates),
        })
    }
}
