//! Checks the anchor with which a template's clean rooms follow later service keys.

use client::{Member, custody::Custody, recovery::Anchor};
use crypto::Certificate;
use serde_json::Value;

use crate::{
    finding::{Findings, quote},
    template::ContainerGroup,
    text::from_base64,
};

const SUPERSEDED_KEY: &str = "the anchor lets a key sign for a member that no longer uses it";

/// What the caller has verified about its service.
#[derive(Debug, Clone, PartialEq)]
pub struct Consortium {
    custody: Custody,
    members: Vec<Member>,
}

impl Consortium {
    /// Reads the custody chain and the members.
    pub async fn read(service: &client::Service) -> client::Result<Self> {
        Ok(Self { custody: service.custody().await?, members: service.members().await? })
    }
}

/// Checks the anchor that follows `certificate` in the template's `serviceCert`. Returns whether there is a valid one.
/// Only a deployment that `is_accepted` can have an anchor from before a signer's renewal.
pub(crate) fn check(
    certificate: &Certificate,
    setting: &str,
    known: Option<&Consortium>,
    is_accepted: bool,
    place: &str,
    findings: &mut Findings,
) -> bool {
    let Some(anchor) = Anchor::read(certificate, setting.as_bytes()).transpose() else {
        return false;
    };
    let checked = anchor.and_then(|anchor| {
        let Consortium { custody, members } = known.ok_or("the custody chain is not known")?;
        anchor.check(&custody.chain)?;
        Ok(anchor.signers().iter().all(|(id, listed)| {
            members.iter().any(|member| {
                member.id == *id && Certificate::from_pem(&member.certificate).is_ok_and(|own| own == *listed)
            })
        }))
    });
    match &checked {
        Ok(true) => {
            findings.fits(place, "clean rooms follow each service key that all of the anchor's signers approve")
        }
        Ok(false) if is_accepted => findings.open(place, SUPERSEDED_KEY),
        Ok(false) => findings.wrong(place, SUPERSEDED_KEY),
        Err(why) => findings.wrong(place, format!("the clean rooms' anchor is invalid: {}", quote(why))),
    }
    checked.is_ok()
}

/// Returns whether a template's clean rooms cannot start, because they have no anchor and trust another key.
#[must_use]
pub fn trusts_other_key(template: &Value, service: &Certificate) -> bool {
    let is_other = |setting: &str| {
        let certificate = from_base64(setting).and_then(|pem| Certificate::from_pem(&pem).ok());
        certificate.is_some_and(|told| {
            told.spki_der() != service.spki_der() && Anchor::read(&told, setting.as_bytes()) == Ok(None)
        })
    };
    ContainerGroup::find(template).is_some_and(|group| {
        group.containers.iter().filter_map(|container| container.variable("serviceCert")).any(is_other)
    })
}

#[cfg(test)]
mod tests {
    use crypto::{Curve, SigningKey, issue};
    use serde_json::json;

    use super::*;
    use crate::{Level, text::to_base64};

    fn certificate() -> Certificate {
        let key = SigningKey::generate(Curve::P384).unwrap();
        issue::self_signed(&key, "test", &[], issue::Validity { from: 0, days: 1 }).unwrap()
    }

    /// Returns a service whose only epoch has `voter`, and whose only member has the certificate `member`.
    fn consortium(service: &Certificate, voter: &str, member: &Certificate) -> Consortium {
        let binding = json!({"program": {"kind": "image", "measurement": "", "hostData": ""}, "minimumTcb": {}});
        let origin = json!({"serviceKey": service.public_key().unwrap().id(), "node": "", "binding": binding});
        let mut custody = Custody::default();
        for event in [
            json!({"kind": "origin", "origin": origin}),
            json!({"kind": "epoch", "threshold": 1, "holders": [], "voters": [voter]}),
        ] {
            let record = json!({"event": event, "nonce": ""}).to_string();
            let entry = json!({"digest": crypto::sha256_hex(&record), "seqno": 1, "record": record});
            custody.chain.push(&serde_json::from_value(entry).unwrap()).unwrap();
        }
        let member = json!({"memberId": voter, "status": "Active", "certificate": member.to_pem(), "memberData": null, "recoveryRole": "Participant"});
        Consortium { custody, members: vec![serde_json::from_value(member).unwrap()] }
    }

    #[test]
    fn d149_anchor_must_match_the_voters_own_chain_and_members() {
        let [service, ada, other] = [(); 3].map(|()| certificate());
        let setting = |known: &Consortium| {
            let anchor = Anchor::new(service.clone(), &known.custody.chain, [(ada.id(), ada.to_pem())].into());
            to_base64(&anchor.unwrap().to_pem())
        };
        let (own, earlier) = (consortium(&service, &ada.id(), &ada), consortium(&service, "founder", &other));
        for (made_at, known, expected) in [
            (&own, &own, Level::Fits),
            (&own, &consortium(&service, &ada.id(), &other), Level::Wrong),
            (&own, &consortium(&other, &ada.id(), &ada), Level::Wrong),
            (&earlier, &own, Level::Wrong),
            (&earlier, &earlier, Level::Wrong),
        ] {
            let mut findings = Findings::default();
            check(&service, &setting(made_at), Some(known), false, "sidecar", &mut findings);
            assert_eq!(findings.finish()[0].level, expected);
        }

        let plain = to_base64(&service.to_pem());
        for (setting, current, expected) in
            [(&plain, &service, false), (&plain, &other, true), (&setting(&own), &other, false)]
        {
            let properties = json!({"environmentVariables": [{"name": "serviceCert", "value": setting}]});
            let properties = json!({"containers": [{"name": "sidecar", "properties": properties}]});
            let group = json!({"type": "Microsoft.ContainerInstance/containerGroups", "properties": properties});
            assert_eq!(trusts_other_key(&json!({"resources": [group]}), current), expected);
        }
    }
}
