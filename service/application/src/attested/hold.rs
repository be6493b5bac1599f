//! Withholds responses and results until every countersigner has signed the link that records them.
//!
//! A request is counted and recorded once, and leaves a ticket. Its response goes to a later run of the whole handler, which
//! therefore checks all consents again. That run is either the node's own, after a checkpoint, or the client's retry.

use std::collections::BTreeSet;

use handler::{ApiError, Output, Result, Table};
use kv::{Tx, TxId};
use protocol::{
    countersigning::{COUNTERSIGNERS, Link, Position},
    custody,
    locks::{LockKey, LockedTicket},
};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::{AdmittedRequest, AttestedContext};
use crate::{
    countersigning::{
        chain::{Chain, awaiting_owners},
        unlocking::SentKey,
    },
    format_level::has_level,
    results, secrets, terms,
    uptime::{LEVEL, MAX_SKEW},
};

/// With the ID of a lineage's first contract, the private table that maps a request's digest to its [`Ticket`].
const TICKETS: &str = "held_requests-";

/// Maximum number of tickets for a lineage. The oldest belongs to a clean room that has given up.
const MAX_TICKETS: usize = 1024;

/// Age at which a [dated](Validity::FromDelivery) response needs a new countersignature, in milliseconds.
const TICKET_LIFETIME: u64 = 300_000;

/// After a request has waited for this many milliseconds, new requests are refused without being counted.
const OFFLINE_AFTER: u64 = 5_000;

/// Minimum time between two links that ask an owner for the same lock key, in milliseconds.
const RENEWAL_PAUSE: u64 = 1_000;

#[derive(Debug, Serialize, Deserialize)]
struct Ticket {
    /// The count of the link for which the request waits, or `None` if the ticket is void and needs a new link.
    count: Option<u64>,
    /// The [`date`] at which that link was appended.
    since: u64,
    /// The ID of the item in the request's record.
    item: String,
    /// The transaction with the record, unless that is the one which wrote this ticket.
    recorded: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    lock: Option<TicketLock>,
}

/// The lock on a requested secret.
#[derive(Debug, Serialize, Deserialize)]
struct TicketLock {
    /// The countersigner that holds the key.
    signer: String,
    id: String,
}

/// The lock key that an owner has sent for one request.
#[derive(Debug)]
pub(crate) struct TicketKey {
    pub(crate) ticket: String,
    pub(crate) key: LockKey,
}

/// When the contents of a response are valid.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Validity {
    Fixed,
    /// From the time of delivery, which a copy could postpone at will.
    FromDelivery,
}

/// What a handler must do with a request.
#[derive(Debug)]
pub(crate) enum Hold {
    /// Nobody countersigns, so the request is recorded and answered.
    Free,
    /// The request must be recorded, and then [withheld](NewHold::withhold).
    New(NewHold),
    /// The request has been recorded, but must wait again. The transaction must be committed.
    Renewed(ApiError),
    /// The request has been countersigned, and must now be answered without another record.
    Signed { recorded: TxId, item: String, key: Option<TicketKey> },
}

#[derive(Debug)]
pub(crate) struct NewHold {
    chain: Chain,
    key: String,
    lock: Option<TicketLock>,
}

impl Hold {
    /// Finds the state of a request. `identity` must determine the whole response, and stay the same in a retry.
    ///
    /// # Errors
    /// 503 `AwaitingOwner` if the request, or an older one, is still waiting.
    pub(crate) fn take(
        tx: &mut Tx,
        context: &AttestedContext,
        request: &AdmittedRequest,
        identity: &Value,
        validity: Validity,
    ) -> Result<Self> {
        Self::take_locked(tx, context, request, (identity, validity), None)
    }

    /// Like [`Self::take`], for a request that needs the key of `lock`, which is the ID of a secret and that of its lock. If
    /// the key is not in memory, as after an election, a new link asks the owner again, without another count.
    ///
    /// # Errors
    /// Also 403 `PolicyNotApproved` if the owner's profile no longer has the key.
    pub(crate) fn take_locked(
        tx: &mut Tx,
        context: &AttestedContext,
        request: &AdmittedRequest,
        (identity, validity): (&Value, Validity),
        lock: Option<(&str, &str)>,
    ) -> Result<Self> {
        let Some(chain) = Chain::read(tx, request.contract())? else {
            return lock.map_or(Ok(Self::Free), |(secret, _)| Err(secrets::lost_lock(secret)));
        };
        let mut hold = NewHold::new(chain, request, identity);
        if let Some((secret, id)) = lock {
            let owner = hold.chain.current_id(tx, secrets::grants::owner_of(secret))?;
            let signer = hold.chain.signer_id(tx, &owner)?.ok_or_else(|| secrets::lost_lock(secret))?;
            hold.lock = Some(TicketLock { signer, id: id.to_owned() });
        }
        let table = tickets(&hold.chain);
        let now = date(tx, &hold.chain, context.now())?;
        let Some(ticket) = table.get(tx, &hold.key)? else {
            hold.check_owners_are_online(tx, now)?;
            return Ok(Self::New(hold));
        };
        if let Some(count) = ticket.count.filter(|count| *count > hold.chain.signed_by_all()) {
            return Err(hold.chain.awaiting(count));
        }
        let recorded = ticket.recorded.and_then(|recorded| recorded.parse().ok());
        let recorded = recorded.or_else(|| table.written(tx, &hold.key));
        if ticket.count.is_none()
            || (validity == Validity::FromDelivery && now.abs_diff(ticket.since) > TICKET_LIFETIME)
        {
            return hold.issue(tx, context, ticket.item, recorded).map(Self::Renewed);
        }
        let mut key = None;
        if let Some(((secret, _), own)) = lock.zip(hold.lock.as_ref()) {
            let keys = &context.caches().lock_keys;
            let is_valid = |sent: &SentKey| {
                sent.key.is_none() || custody::has_same_constitution_since(tx, sent.custody) == Ok(true)
            };
            match keys.get(&hold.key).filter(is_valid).map(|sent| sent.key) {
                Some(Some(sent)) => key = Some(TicketKey { ticket: hold.key.clone(), key: sent }),
                Some(None) => {
                    keys.remove(&hold.key);
                    return Err(secrets::lost_lock(secret));
                }
                None if now.abs_diff(ticket.since) < RENEWAL_PAUSE => {
                    return Err(awaiting_owners([&own.signer].into_iter()));
                }
                None => return hold.issue(tx, context, ticket.item, recorded).map(Self::Renewed),
            }
        }
        table.remove(tx, &hold.key);
        Ok(Self::Signed { recorded: recorded.unwrap_or_default(), item: ticket.item, key })
    }

    /// Returns the item ID in the record of a request that is being withheld, for an item whose ID is random.
    pub(crate) fn recorded_item(tx: &mut Tx, request: &AdmittedRequest, identity: &Value) -> Result<Option<String>> {
        let Some(chain) = Chain::read(tx, request.contract())? else {
            return Ok(None);
        };
        let hold = NewHold::new(chain, request, identity);
        Ok(tickets(&hold.chain).get(tx, &hold.key)?.map(|ticket| ticket.item))
    }
}

impl NewHold {
    fn new(chain: Chain, request: &AdmittedRequest, identity: &Value) -> Self {
        let identity = json!([request.contract(), request.key_digest(), identity]).to_string();
        Self { chain, key: crypto::sha256_hex(identity), lock: None }
    }

    /// Adds the link and the ticket to the transaction that records `item`, and returns the response.
    ///
    /// # Errors
    /// 503 `AwaitingOwner` if too many links are unsigned.
    pub(crate) fn withhold(self, tx: &mut Tx, context: &AttestedContext, item: &str) -> Result<ApiError> {
        let table = tickets(&self.chain).name;
        if tx.len(&table) >= MAX_TICKETS {
            let keys = tx.keys_after(&table, None, usize::MAX);
            if let Some(oldest) = keys.into_iter().min_by_key(|key| tx.written(&table, key)) {
                tx.remove(&table, oldest);
            }
        }
        self.issue(tx, context, item.to_owned(), None)
    }

    fn issue(
        mut self,
        tx: &mut Tx,
        context: &AttestedContext,
        item: String,
        recorded: Option<TxId>,
    ) -> Result<ApiError> {
        let since = date(tx, &self.chain, context.now())?;
        let link = Link { held_since: Some(since), ..Link::default() };
        let event = unique_event(tx, context);
        let count = self.chain.append_disclosure(tx, &*event, link)?.count;
        let ticket = Ticket {
            count: Some(count),
            since,
            item,
            recorded: recorded.map(|recorded| recorded.to_string()),
            lock: self.lock,
        };
        tickets(&self.chain).put(tx, &self.key, &ticket);
        Ok(self.chain.awaiting(count))
    }

    /// Keeps clients that cannot repeat a request exactly from using up the limits while an owner is offline.
    fn check_owners_are_online(&self, tx: &mut Tx, now: u64) -> Result {
        let unsigned = self.chain.links_from(tx, self.chain.signed_by_all() + 1)?;
        let late = unsigned.iter().find(|link| link.held_since.is_some_and(|since| since + OFFLINE_AFTER <= now));
        late.map_or(Ok(()), |link| Err(self.chain.awaiting(link.position.count)))
    }
}

fn tickets(chain: &Chain) -> Table<Ticket, String> {
    Table::plain(format!("{TICKETS}{}", chain.contract()))
}

fn waiting_tickets(tx: &mut Tx, chain: &Chain) -> Result<Vec<(String, Ticket)>> {
    let signed = chain.signed_by_all();
    let mut all: Vec<(String, Ticket)> = if signed < chain.length() { tickets(chain).all(tx)? } else { Vec::new() };
    all.retain(|(_, ticket)| ticket.count > Some(signed));
    Ok(all)
}

/// Lists the requests that need a countersigner's lock keys, among the links that it has not signed.
pub(crate) fn locked_tickets(tx: &mut Tx, chain: &Chain, signer: &str) -> Result<Vec<LockedTicket>> {
    let signed = Some(chain.signed_by(signer));
    let own = waiting_tickets(tx, chain)?.into_iter().filter_map(|(ticket, Ticket { count, lock, .. })| {
        lock.filter(|lock| lock.signer == signer && count > signed).map(|lock| LockedTicket { ticket, lock: lock.id })
    });
    Ok(own.collect())
}

/// Returns the countersigner whose lock key a ticket needs.
pub(crate) fn lock_holder(tx: &mut Tx, chain: &Chain, ticket: &str) -> Result<Option<String>> {
    Ok(tickets(chain).get(tx, ticket)?.and_then(|ticket| ticket.lock).map(|lock| lock.signer))
}

/// Returns the time at which limits are evaluated, in milliseconds. A party can advance it, as well as the host.
fn date(tx: &mut Tx, chain: &Chain, clock: u64) -> Result<u64> {
    let contract = terms::latest(tx, chain.contract())?;
    let seconds = u64::try_from(terms::time(tx, &contract, clock)?.0).unwrap_or_default();
    Ok(clock.max(seconds.saturating_mul(1000)))
}

/// Voids the unsigned tickets from a clock that has since been set back, for which no owner would sign. The new link keeps
/// a checkpoint from applying to a copy in which they are still valid.
///
/// # Errors
/// 500 if a record is invalid.
pub fn void_postdated(tx: &mut Tx, clock: u64) -> Result<Output> {
    for contract in tx.text_keys(COUNTERSIGNERS) {
        let Some(mut chain) = Chain::read(tx, &contract)?.filter(|_| has_level(tx, LEVEL)) else { continue };
        let table = tickets(&chain);
        let latest = date(tx, &chain, clock)? + u64::from(MAX_SKEW) * 1000;
        let mut event = String::new();
        for (key, ticket) in waiting_tickets(tx, &chain)?.into_iter().filter(|(_, ticket)| ticket.since > latest) {
            let recorded = ticket.recorded.or_else(|| Some(table.written(tx, &key)?.to_string()));
            table.put(tx, &key, &Ticket { count: None, recorded, ..ticket });
            event.push_str(&key);
        }
        if !event.is_empty() {
            chain.append(tx, event.as_bytes(), Link::default())?;
        }
    }
    Ok(Output::empty())
}

/// Removes the date from each link for which no request waits any more.
pub(crate) fn without_void_dates(tx: &mut Tx, chain: &Chain, mut links: Vec<Link>) -> Result<Vec<Link>> {
    let waiting: BTreeSet<u64> = waiting_tickets(tx, chain)?.iter().filter_map(|(_, ticket)| ticket.count).collect();
    for link in &mut links {
        link.held_since = link.held_since.filter(|_| waiting.contains(&link.position.count));
    }
    Ok(links)
}

/// Returns an event that no other copy can contain. The node reruns a request with the same random bytes if its transaction
/// is lost, so the event also depends on the state that the request has read.
pub(crate) fn unique_event(tx: &Tx, context: &AttestedContext) -> crypto::Zeroizing<[u8; 32]> {
    context.random(&format!("link after {}", tx.base().tx_id()))
}

/// Appends the link for a result that `tx` stores. A checkpoint that covered only the charge would let a host copy the
/// service after it, and collect several noisy answers.
///
/// # Errors
/// 503 `AwaitingOwner` if too many links are unsigned.
pub(crate) fn withhold_result(
    tx: &mut Tx,
    context: &AttestedContext,
    contract: &str,
    id: &str,
) -> Result<Option<Position>> {
    let Some(mut chain) = Chain::read(tx, contract)? else {
        return Ok(None);
    };
    let link = Link { result: Some(vec![contract.to_owned(), id.to_owned()]), ..Link::default() };
    let event = unique_event(tx, context);
    chain.append_disclosure(tx, &*event, link).map(Some)
}

/// Returns the 503 `AwaitingOwner` error if a countersigner has not signed the link that stored a result, or has not
/// unlocked the result.
pub(crate) fn result_obstacle(tx: &mut Tx, contract: &str, id: &str) -> Result<Option<ApiError>> {
    let locked = results::lock::obstacle(tx, contract, id)?;
    let Some(chain) = Chain::read(tx, contract)? else {
        return Ok(locked);
    };
    let unsigned = chain.links_from(tx, chain.signed_by_all() + 1)?;
    let mut own = unsigned.iter().rev();
    let link = own.find(|link| link.result.as_ref().is_some_and(|result| *result == [contract, id]));
    Ok(link.map(|link| chain.awaiting(link.position.count)).or(locked))
}

/// Returns the item's ID and the record's transaction ID for each request that has not been answered.
pub(crate) fn undelivered(tx: &mut Tx, contract: &str) -> Result<Vec<(String, String)>> {
    let Some(chain) = Chain::read(tx, contract)? else {
        return Ok(Vec::new());
    };
    let table = tickets(&chain);
    let all: Vec<(String, Ticket)> = table.all(tx)?;
    let describe = |(key, ticket): (String, Ticket)| {
        (ticket.item, ticket.recorded.unwrap_or_else(|| table.written(tx, &key).unwrap_or_default().to_string()))
    };
    Ok(all.into_iter().map(describe).collect())
}

/// Returns whether the contract has countersigners.
pub(crate) fn is_countersigned(tx: &mut Tx, contract: &str) -> Result<bool> {
    Ok(Chain::read(tx, contract)?.is_some())
}

/// Like [`result_obstacle`], but returns the obstacle as an error.
pub(crate) fn require_signed_result(tx: &mut Tx, contract: &str, id: &str) -> Result {
    result_obstacle(tx, contract, id)?.map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests;
