//! Tracks the service's identity: its certificate, and the members who can vouch that a recovered service is its
//! successor.

use connection::{
    ClientError, Connection, LiveService, SignedWitnesses, Witnesses,
    recovery::{Anchor, AnchoredSuccessor, Successor, anchored_successor, check_ended, successor},
};
use crypto::Certificate;
use protocol::custody::Binding;

use super::{Link, PinnedSource, Trust};
use crate::Result;

/// The clean room's current knowledge of the service's identity.
#[derive(Debug, Default)]
pub(super) struct KnownIdentity {
    /// The certificate used for the last successful connection. After a recovery, it differs from the configured
    /// certificate.
    certificate: Option<Certificate>,
    /// The members of the service that `certificate` identifies. They can vouch for its successor after a recovery.
    witnesses: Option<Witnesses>,
    /// The member list signed by the service with the configured certificate, to pass on to the next clean room.
    signed: Option<SignedWitnesses>,
    /// Whether the service has presented a different certificate since the last successful connection.
    is_outdated: bool,
    /// The URL of the successor to which the service last handed over.
    moved_to: Option<String>,
}

/// The service certificate to trust for the next connection.
#[derive(Debug, Clone)]
pub(super) struct TrustedIdentity {
    pub(super) certificate: Certificate,
    /// The successor's URL, if the service has just handed over.
    pub(super) moved_to: Option<String>,
    /// The proof that the anchor's signers have just recovered the service, if they have.
    pub(super) recovered: Option<AnchoredSuccessor>,
    /// The service's members, if known.
    witnesses: Option<Witnesses>,
}

impl KnownIdentity {
    /// Adopts `trusted` as the service identity, once its history has been checked against the pinned receipt.
    pub(super) fn confirm(&mut self, trusted: TrustedIdentity) {
        self.certificate = Some(trusted.certificate);
        self.witnesses = trusted.witnesses;
        self.is_outdated = false;
        self.moved_to = trusted.moved_to.or(self.moved_to.take());
    }

    /// Adopts the certificate of a profile that has followed the service.
    pub(super) fn adopt(&mut self, certificate: Certificate) {
        let is_new = self.certificate.as_ref().is_none_or(|known| known.spki_der() != certificate.spki_der());
        if is_new {
            *self = Self { certificate: Some(certificate), ..Self::default() };
        }
    }

    pub(super) fn move_to(&mut self, url: String) {
        self.moved_to = Some(url);
    }

    pub(super) fn moved_to(&self) -> Option<String> {
        self.moved_to.clone()
    }
}

impl Link {
    /// Trusts the anchor's certificate, and each later key that all of the anchor's signers have approved. The clean
    /// room's evidence then declares the anchor to the service.
    #[must_use]
    pub fn with_anchor(self, anchor: Anchor) -> Self {
        let source = self.live.into_source();
        source.chain.restart(Some(anchor.custody()));
        let trust = Trust::Certificate(anchor.certificate().clone());
        Self { live: LiveService::new(PinnedSource { trust, anchor: Some(anchor), ..source }) }
    }

    pub(crate) fn anchor(&self) -> Option<&Anchor> {
        self.source().anchor.as_ref()
    }

    /// Sets the signed member list that a previous clean room obtained from [`Self::witnesses`].
    ///
    /// The list lets this clean room recognise the service after a recovery. It is ignored unless it verifies against
    /// the configured certificate.
    #[must_use]
    pub fn with_witnesses(self, signed: SignedWitnesses) -> Self {
        let Trust::Certificate(service) = self.trust() else {
            return self;
        };
        match signed.verify(service) {
            Ok(witnesses) => {
                let mut state = self.source().state.lock();
                state.identity.witnesses = Some(witnesses);
                state.identity.signed = Some(signed);
            }
            Err(why) => {
                tracing::warn!(
                    %why,
                    "ignoring the pinned member list, which cannot be verified with the given certificate"
                )
            }
        }
        self
    }

    /// Returns the service-signed member list to pass on to the next clean room, or `None` if it is not known.
    pub fn witnesses(&self) -> Option<SignedWitnesses> {
        self.source().state.lock().identity.signed.clone()
    }
}

impl PinnedSource {
    /// Returns the service certificate to trust: the configured or discovered certificate or, after a recovery, the
    /// successor's certificate.
    pub(super) async fn identity_to_trust(&self) -> Result<TrustedIdentity> {
        let (known, witnesses, is_outdated) = {
            let state = self.state.lock();
            let KnownIdentity { certificate, witnesses, is_outdated, .. } = &state.identity;
            (certificate.clone(), witnesses.clone(), *is_outdated)
        };
        match &self.trust {
            Trust::Certificate(given) => {
                let certificate = known.unwrap_or_else(|| given.clone());
                let known = TrustedIdentity { certificate, moved_to: None, recovered: None, witnesses };
                if is_outdated { self.successor(known).await } else { Ok(known) }
            }
            Trust::Discovery(discovery) => {
                let certificate = discovery.certificate().await?;
                let is_other = |known: &Certificate| known.spki_der() != certificate.spki_der();
                let Some(known) = known.filter(|known| witnesses.is_some() && is_other(known)) else {
                    return Ok(TrustedIdentity { certificate, moved_to: None, recovered: None, witnesses });
                };
                let trusted = self
                    .successor(TrustedIdentity {
                        certificate: known.clone(),
                        moved_to: None,
                        recovered: None,
                        witnesses,
                    })
                    .await?;
                if !is_other(&trusted.certificate) || trusted.certificate == known {
                    return Ok(trusted);
                }
                let why = "its certificate does not match the one attested by the discovery endpoint".into();
                Err(ClientError::ServiceChanged { url: self.url.clone(), why }.into())
            }
        }
    }

    /// Finds the recovered service that succeeds the `known` service.
    ///
    /// Returns `known` instead if that service still responds at any URL, because the recovered copy would then be a
    /// second, competing service.
    async fn successor(&self, known: TrustedIdentity) -> Result<TrustedIdentity> {
        let configured = std::iter::once(&self.url).chain(&self.others);
        let mut urls: Vec<String> = configured.chain(&self.state.lock().addresses).cloned().collect();
        urls.extend(self.state.lock().identity.moved_to());
        let finding = async {
            match &self.anchor {
                Some(anchor) => Box::pin(self.follow_signers(anchor, &known, &urls)).await,
                None => Box::pin(self.follow_members(&known, &urls)).await,
            }
        };
        let (ended, found) = tokio::join!(check_ended(&known.certificate, &urls), finding);
        if let Err(ClientError::ServiceLives { url }) = ended {
            tracing::warn!(
                url,
                "a different service responded at one of this service's addresses, but the original service is still \
                 running"
            );
            return Ok(known);
        }
        found
    }

    async fn follow_signers(
        &self,
        anchor: &Anchor,
        known: &TrustedIdentity,
        urls: &[String],
    ) -> Result<TrustedIdentity> {
        let found = anchored_successor(urls, self.nodes().as_ref(), anchor, &known.certificate).await?;
        tracing::info!(
            recovered = found.was_recovered(),
            "the service has a new certificate, which the anchor's signers have approved"
        );
        Ok(TrustedIdentity {
            certificate: found.certificate.clone(),
            moved_to: found.moved_to.clone(),
            recovered: Some(found).filter(AnchoredSuccessor::was_recovered),
            witnesses: None,
        })
    }

    async fn follow_members(&self, known: &TrustedIdentity, urls: &[String]) -> Result<TrustedIdentity> {
        let found = successor(urls, self.nodes().as_ref(), known.witnesses.as_ref()).await?;
        if let Some(witnesses) = &known.witnesses
            && let Err(why) = self.check_successor(witnesses, &found)
        {
            return Err(ClientError::ServiceChanged { url: self.url.clone(), why }.into());
        }
        for recovered in &found.recoveries {
            tracing::warn!(
                last_transaction = recovered.last_transaction_id,
                handover = recovered.is_handover,
                opened_by = recovered.opened_by.join(", "),
                "the service was recovered or handed over, and has a new certificate"
            );
        }
        Ok(TrustedIdentity {
            certificate: found.certificate,
            moved_to: found.moved_to,
            recovered: None,
            witnesses: Some(found.witnesses),
        })
    }

    /// Marks the certificate as outdated after the service has presented a different certificate. Returns whether a
    /// replacement can be obtained, through the anchor, discovery or the known members.
    pub(super) fn mark_outdated(&self) -> bool {
        let mut state = self.state.lock();
        state.identity.is_outdated =
            self.anchor.is_some() || matches!(self.trust, Trust::Discovery(_)) || state.identity.witnesses.is_some();
        state.identity.is_outdated
    }

    /// Checks that the members `known` can vouch for the key of `found`.
    ///
    /// The host can boot a clean room against an old disk, on which the founder alone approves a successor, and it
    /// writes the node policy too. In a TEE, neither can therefore admit another program, which could relay the clean
    /// room's evidence to the real service (D122).
    fn check_successor(&self, known: &Witnesses, found: &Successor) -> Result<(), String> {
        if !self.is_of_known_copy(known) {
            return Err(
                "the service has a new key, but this clean room's list of the members may be out of date".into()
            );
        }
        let has_current_members = self.chain.head().length > 0;
        if !self.is_attested && (has_current_members || self.nodes().is_some()) {
            return Ok(());
        }
        let later = found.recoveries.iter().map(|recovered| recovered.binding.as_ref());
        let mut recoveries = found.recoveries.iter();
        let flaws = recoveries.find_map(|recovered| recovered.added_flaws(known.binding.as_ref()?));
        let flaws = flaws.map_or(Ok(()), |flaws| Err(format!("its machine is exposed to {flaws}")));
        check_bindings(known.binding.as_ref(), later).and(flaws).map_err(|why| {
            format!(
                "this clean room cannot follow the service to its successor, because {why}. Start a clean room with \
                 a new anchor, and have the members replace the policy to approve it"
            )
        })
    }

    /// Returns whether a bound service's members are those of the copy that this clean room has used. The host can supply
    /// the list from an old disk, on which the founder alone approves a successor.
    fn is_of_known_copy(&self, witnesses: &Witnesses) -> bool {
        let head = self.chain.head();
        witnesses.binding.is_none() || head.length == 0 || witnesses.custody == Some(head)
    }

    /// Refreshes the member list if the custody chain has moved past it.
    pub(super) async fn keep_members_current(&self, service: &Connection) {
        let is_current =
            self.state.lock().identity.witnesses.as_ref().is_none_or(|witnesses| self.is_of_known_copy(witnesses));
        if !is_current {
            // After a failure, the next response causes another attempt.
            let _ = tokio::time::timeout(super::MAX_LAG, self.renew_identity(service)).await;
        }
    }

    /// Refreshes the service's member list and node URLs. On failure, the previous values are kept.
    pub(super) async fn renew_identity(&self, service: &Connection) {
        // The result of `addresses` is unused, because the connection stores the URLs itself.
        let (signed, witnesses, _) =
            tokio::join!(SignedWitnesses::of(service), Witnesses::of(service), service.addresses());
        let mut state = self.state.lock();
        if let (Trust::Certificate(given), Ok(signed)) = (&self.trust, signed)
            && signed.verify(given).is_ok()
        {
            state.identity.signed = Some(signed);
        }
        let is_current = state.identity.certificate.as_ref() == Some(service.service());
        if let Some(witnesses) =
            witnesses.ok().filter(|witnesses| is_current && self.is_of_known_copy(witnesses) && !service.is_doubtful())
        {
            state.identity.witnesses = Some(witnesses);
        }
    }
}

/// Checks that each bound key admits the next key. The last key alone proves too little, because another program could
/// forge the state and then hand it back to the original program.
fn check_bindings<'a>(
    mut previous: Option<&'a Binding>,
    later: impl IntoIterator<Item = Option<&'a Binding>>,
) -> Result<(), String> {
    for next in later {
        if let Some(previous) = previous {
            previous.admits(next.ok_or("its key is not bound to a program")?)?;
        }
        previous = next;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use protocol::custody::Program;

    use super::*;

    fn binding(measurement: &str, model: &str, microcode: u8) -> Option<Binding> {
        Some(Binding {
            program: Program::Image { measurement: measurement.into(), host_data: String::new() },
            minimum_tcb: [(model.into(), format!("{microcode:02x}17000000000000"))].into(),
        })
    }

    #[test]
    fn d122_every_key_must_be_admitted_by_the_bound_key_before_it() {
        let known = &binding("aa", "00a10f11", 85);
        let other_program = &binding("bb", "00a10f11", 85);
        let milan = &binding("aa", "00a00f11", 219);
        let [older, newer] = &[84, 86].map(|microcode| binding("aa", "00a10f11", microcode));
        for (first, later, is_followed) in [
            (known, &[known, newer][..], true),
            (known, &[other_program], false),
            (known, &[other_program, known], false),
            (known, &[older, known], false),
            (known, &[milan], false),
            (known, &[&None, known], false),
            (&None, &[&None, known], true),
            (&None, &[known, other_program], false),
        ] {
            let checked = check_bindings(first.as_ref(), later.iter().map(|binding| binding.as_ref()));
            assert_eq!(checked.is_ok(), is_followed, "{first:?} to {later:?}");
        }
    }
}
