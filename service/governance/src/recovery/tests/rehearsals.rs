use ledger::shares::Share;

use super::*;
use crate::testing::body;

/// Runs a recovery drill as `member`, using the proof derived from `share`.
fn rehearse_with(consortium: &Consortium, member: &str, share: &[u8]) -> (Tx, Result<Output, ApiError>) {
    let proof = hex::encode(Share::from_bytes(share).unwrap().proof());
    let signed = SignedRequest {
        msg_type: MessageType::Rehearsal,
        payload: json!({ "proof": proof }).to_string().into(),
        ..testing::signed(member)
    };
    let seed = crypto::random_bytes().unwrap();
    let context = ServiceContext { share_seed: &seed, ..testing::context() };
    let mut tx = consortium.tx();
    let answer = rehearse(&mut tx, &signed, member, &context);
    (tx, answer)
}

fn first_two(consortium: &Consortium) -> [String; 2] {
    let ids: Vec<String> = consortium.by_id().iter().map(|member| member.id.clone()).collect();
    [ids[0].clone(), ids[1].clone()]
}

#[test]
fn drill_proof_requires_own_share_and_is_single_use() {
    let mut consortium = open();
    let [ada, bob] = first_two(&consortium);
    let share = share_of(&mut consortium.tx(), &ada);
    let (tx, other) = rehearse_with(&consortium, &bob, &share);
    let why = other.unwrap_err();
    assert_eq!((why.status, why.code, tx.is_read_only()), (409, "SharesRenewed", true));

    let (tx, rehearsed) = rehearse_with(&consortium, &ada, &share);
    assert_eq!(body(&rehearsed.unwrap()), json!({ "state": "Rehearsed" }));
    commit(&mut consortium, tx, 2);
    let rehearsal = valid_rehearsal(&mut consortium.tx(), &ada).unwrap().unwrap();
    assert_eq!(rehearsal.at, 1_700_000_000);
    assert_eq!(valid_rehearsal(&mut consortium.tx(), &bob).unwrap(), None);

    let (_, again) = rehearse_with(&consortium, &ada, &share);
    assert_eq!(again.unwrap_err().code, "SharesRenewed", "the shares are new ones");
    let renewed = share_of(&mut consortium.tx(), &ada);
    assert_ne!(renewed, share);
}

#[test]
fn changing_recovery_key_invalidates_drill() {
    let mut consortium = open();
    let [ada, _] = first_two(&consortium);
    let share = share_of(&mut consortium.tx(), &ada);
    let (mut tx, _) = rehearse_with(&consortium, &ada, &share);
    tx.put(tables::MEMBERS_ENCRYPTION_PUBLIC_KEYS, ada.clone(), "another key");
    commit(&mut consortium, tx, 2);
    assert_eq!(valid_rehearsal(&mut consortium.tx(), &ada).unwrap(), None);
}

#[test]
fn drill_first_reissues_shares_that_lack_proofs() {
    let mut consortium = open();
    let [ada, _] = first_two(&consortium);
    let mut tx = consortium.tx();
    tx.remove(SHARE_PROOFS, UNIT_KEY.to_vec());
    commit(&mut consortium, tx, 2);
    let share = share_of(&mut consortium.tx(), &ada);
    let (tx, renewed) = rehearse_with(&consortium, &ada, &share);
    assert_eq!(body(&renewed.unwrap()), json!({ "state": "SharesRenewed" }));
    commit(&mut consortium, tx, 2);
    let share = share_of(&mut consortium.tx(), &ada);
    let (_, rehearsed) = rehearse_with(&consortium, &ada, &share);
    assert_eq!(body(&rehearsed.unwrap()), json!({ "state": "Rehearsed" }));
}
