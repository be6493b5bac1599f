//! Keeps a clean room with one copy of the service.
//!
//! A host can restart an old disk, which has the same service certificate but does not know of later members, rekeys or
//! withdrawals. Every copy has its own custody chain, so a response is used only if its chain extends the chain that the
//! clean room knew when it sent the request.

use parking_lot::Mutex;
use protocol::custody::{CustodyHead, CustodyPage};

use crate::Result;

/// Maximum number of entries by which a chain can grow between two responses. Real chains grow by one entry for each
/// restart, membership change or new countersigner.
const MAX_NEW_ENTRIES: u64 = 65_536;

/// How the chain of a response relates to the known chain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Continuity {
    /// The response's chain contains the known chain.
    Extends,
    /// The response, or the node that lists its entries, lacks entries. The node may only be lagging.
    Behind,
    /// The response's chain has other entries.
    Diverges,
}

/// The custody chain that a clean room has seen. Without an anchor, the first head is taken on trust, like the history
/// of a service without a pinned receipt.
#[derive(Debug, Default)]
pub(super) struct KnownChain {
    /// The head after each entry since the first response, oldest first.
    heads: Mutex<Vec<CustodyHead>>,
    /// Held while the chain is extended, so that concurrent responses cannot adopt different continuations.
    extending: tokio::sync::Mutex<()>,
}

impl KnownChain {
    /// Returns the latest known head, which is the empty chain until the service reports one.
    pub(super) fn head(&self) -> CustodyHead {
        self.heads.lock().last().copied().unwrap_or_default()
    }

    /// Returns whether the known chain extends the chain that ends at `head`, or is that chain.
    pub(super) fn contains(&self, head: CustodyHead) -> bool {
        head.length == 0 || self.heads.lock().contains(&head)
    }

    /// Forgets every head but `first`.
    pub(super) fn restart(&self, first: Option<CustodyHead>) {
        *self.heads.lock() = Vec::from_iter(first);
    }

    /// Checks the head that a response `reported`, and adopts it if it is new. `known` is the head at the time of the
    /// request, because the response to a concurrent request may have overtaken this response. `page` fetches the
    /// entries from a number onwards.
    ///
    /// # Errors
    /// Any error from `page`.
    pub(super) async fn check<F: Future<Output = Result<CustodyPage>>>(
        &self,
        known: CustodyHead,
        reported: CustodyHead,
        page: impl Fn(u64) -> F,
    ) -> Result<Continuity> {
        if let Some(continuity) = self.compare(known, reported) {
            return Ok(continuity);
        }
        let _extending = self.extending.lock().await;
        if let Some(continuity) = self.compare(known, reported) {
            return Ok(continuity);
        }
        let first = self.head();
        let mut head = first;
        if reported.length.saturating_sub(head.length) > MAX_NEW_ENTRIES {
            return Ok(Continuity::Diverges);
        }
        let mut new = Vec::new();
        while head.length < reported.length {
            let entries = page(head.length).await?.entries;
            if entries.is_empty() {
                return Ok(Continuity::Behind);
            }
            for entry in &entries {
                let Ok(next) = entry.link(&head) else {
                    return Ok(Continuity::Diverges);
                };
                head = next;
                new.push(next);
                if head.length == reported.length {
                    break;
                }
            }
        }
        if head != reported {
            return Ok(Continuity::Diverges);
        }
        let mut heads = self.heads.lock();
        if heads.last() != Some(&first) {
            // The chain was restarted while the entries were fetched.
            return Ok(Continuity::Behind);
        }
        heads.extend(new);
        Ok(Continuity::Extends)
    }

    /// Compares `reported` with the known heads. Returns `None` if its chain is longer than the known chain.
    fn compare(&self, known: CustodyHead, reported: CustodyHead) -> Option<Continuity> {
        let mut heads = self.heads.lock();
        let Some(last) = heads.last() else {
            heads.extend(Some(reported).filter(|head| head.length > 0));
            return Some(Continuity::Extends);
        };
        if reported.length > last.length {
            return None;
        }
        Some(match heads.iter().rfind(|head| head.length == reported.length) {
            Some(head) if *head != reported => Continuity::Diverges,
            Some(_) if reported.length >= known.length => Continuity::Extends,
            _ => Continuity::Behind,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{Continuity::*, *};

    /// Returns the head of the chain whose entries are the characters of `chain`.
    fn head(chain: &str) -> CustodyHead {
        let extend = |head: CustodyHead, entry: u8| head.extended(&crypto::sha256(&[entry]));
        chain.bytes().fold(CustodyHead::default(), extend)
    }

    /// Checks a response from the copy `reported`, while the copy `listing` returns pages of two entries.
    async fn check(chain: &KnownChain, known: &str, reported: &str, listing: &str) -> Continuity {
        let page = async |from: u64| {
            tokio::task::yield_now().await;
            let entries = listing.bytes().skip(usize::try_from(from).unwrap()).take(2);
            let entries = entries.map(|entry| json!({ "digest": crypto::sha256_hex([entry]), "seqno": 1 }));
            let page = json!({ "head": head(listing), "entries": entries.collect::<Vec<_>>() });
            Ok(serde_json::from_value(page).unwrap())
        };
        chain.check(head(known), head(reported), page).await.unwrap()
    }

    async fn knowing(start: &str) -> KnownChain {
        let chain = KnownChain::default();
        assert_eq!(check(&chain, "", start, "").await, Extends);
        chain
    }

    #[tokio::test]
    async fn only_extension_of_known_chain_is_adopted() {
        for (reported, listing, expected) in [
            ("ab", "", Extends),
            ("abcdefg", "abcdefgh", Extends),
            ("", "", Behind),
            ("a", "a", Behind),
            ("abcd", "abc", Behind),
            ("ax", "ax", Diverges),
            ("axy", "axy", Diverges),
            ("axy", "abc", Diverges),
        ] {
            let chain = knowing("ab").await;
            assert_eq!(check(&chain, "ab", reported, listing).await, expected, "{reported}");
            let adopted = if expected == Extends { reported } else { "ab" };
            assert_eq!(chain.head(), head(adopted), "{reported}");
        }
    }

    #[tokio::test]
    async fn overtaken_response_is_used_only_from_same_chain() {
        let chain = knowing("ab").await;
        assert_eq!(check(&chain, "ab", "abcd", "abcd").await, Extends);
        assert_eq!(check(&chain, "ab", "abc", "").await, Extends);
        assert_eq!(check(&chain, "ab", "abx", "").await, Diverges);
        assert_eq!(check(&chain, "abcd", "abc", "").await, Behind);
    }

    #[tokio::test]
    async fn concurrent_responses_cannot_adopt_two_copies() {
        let chain = knowing("ab").await;
        let both = tokio::join!(check(&chain, "ab", "abc", "abc"), check(&chain, "ab", "abxy", "abxy"));
        assert_eq!((both, chain.head()), ((Extends, Diverges), head("abc")));
    }

    #[tokio::test]
    async fn service_without_chain_is_used_until_it_reports_one() {
        let chain = knowing("").await;
        assert_eq!(check(&chain, "", "", "").await, Extends);
        assert_eq!(check(&chain, "", "a", "").await, Extends);
        assert_eq!(check(&chain, "", "", "").await, Behind);
    }
}
