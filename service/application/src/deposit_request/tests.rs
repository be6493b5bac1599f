use handler::Result;
use protocol::custody::{self, CustodyTip};
use serde_json::{Value, json};

use crate::{
    key_broker::put_resource,
    records::CONSTITUTION,
    sealed_text::put_text,
    testing::{
        deposits::{DepositWorld, request},
        member, refused, run_attested, user,
    },
};

fn conditional(conditions: &Value) -> Value {
    json!({ "deposit": { "value": "secret" }, "conditions": conditions })
}

fn sealed() -> Value {
    json!({ "data": "text", "terms": { "parties": ["active"], "sealed": true } })
}

fn put_sealed(world: &mut DepositWorld, body: &Value) -> Result<Vec<String>> {
    let constitution = r#""export function features () {}""#;
    world.tx.put(CONSTITUTION, kv::UNIT_KEY.to_vec(), constitution);
    world.commit();
    let input = request("new", "", body);
    world.run(|tx| run_attested(tx, |tx, context| put_text(tx, &member("active"), (&input).into(), context)))
}

#[test]
fn deposit_is_refused_if_the_custody_chain_differs() {
    let mut world = DepositWorld::new();
    let stale = json!({ "custody": world.conditions("c")["custody"] });
    world.put(&conditional(&stale)).unwrap();
    world.rekey();
    let changed = (412, "CustodyChanged");
    assert_eq!(refused(world.put(&conditional(&stale))), changed);
    assert_eq!(refused(world.put_as(&user("u"), "c", "k", &conditional(&stale))), changed);
    let repeated = json!({ "deposit": { "valueIfAbsent": "secret" }, "conditions": stale });
    assert_eq!(refused(world.put(&repeated)), changed);
    let text = json!({ "deposit": sealed(), "conditions": stale });
    assert_eq!(refused(put_sealed(&mut world, &text)), changed);
    let current = json!({ "custody": world.conditions("c")["custody"] });
    let written = put_sealed(&mut world, &json!({ "deposit": sealed(), "conditions": current }));
    assert!(written.unwrap().contains(&"sealed_texts".to_owned()));
}

#[test]
fn deposit_conflicts_with_a_concurrent_rekey() {
    let mut world = DepositWorld::new();
    let mut deposit = world.tx.clone();
    crate::secrets::store(&mut deposit, &request("c", "k", &json!({})), "active_k", &json!({"value": "v"})).unwrap();
    world.rekey();
    assert!(deposit.into_parts().0.check(world.tx.base()).is_err());
}

#[test]
fn deposits_wait_for_the_rekey_after_an_upgrade_or_recovery() {
    let mut upgraded = DepositWorld::before_upgrade();
    upgraded.raise_level();
    let mut recovered = DepositWorld::new();
    let tip = custody::tip(&mut recovered.tx).unwrap();
    CustodyTip { rekey_due: true, ..tip }.put(&mut recovered.tx);
    recovered.commit();
    for mut world in [upgraded, recovered] {
        let pending = (503, "RekeyPending");
        assert_eq!(refused(world.put(&json!({ "value": "secret" }))), pending);
        assert_eq!(refused(put_sealed(&mut world, &sealed())), pending);
        let resource = request("c", "", &json!("secret"));
        let stored = run_attested(&mut world.tx, |tx, context| put_resource(tx, &member("active"), &resource, context));
        assert_eq!(refused(stored), pending);
        world.rekey();
        world.put(&json!({ "value": "secret" })).unwrap();
    }
}

#[test]
fn conditions_are_refused_below_level_3_and_nothing_new_is_written() {
    let mut world = DepositWorld::before_upgrade();
    let conditions = world.conditions("c");
    let incomplete = (400, "UpgradeIncomplete");
    assert_eq!(refused(world.put(&conditional(&conditions))), incomplete);
    let text = json!({ "deposit": sealed(), "conditions": {} });
    assert_eq!(refused(put_sealed(&mut world, &text)), incomplete);
    assert_eq!(world.put(&json!({ "value": "secret" })).unwrap(), ["secrets-c"]);
    let deletion = world.payload(&json!({"kind": "secret", "name": "k"}), &json!({"kind": "delete"}));
    let written = world.delete("c", &json!({ "request": world.sign(&deletion) })).unwrap();
    assert_eq!(written, ["public:cgs.deleted_secrets", "secrets-c", "withdrawals"]);
}

#[test]
fn conditions_are_never_ignored() {
    let mut world = DepositWorld::new();
    let conditions = world.conditions("c");
    for body in [
        json!({ "value": "secret", "conditions": conditions }),
        json!({ "deposit": { "value": "secret" }, "condition": conditions }),
        json!({ "deposit": "secret", "conditions": conditions }),
        conditional(&json!({ "polcy": conditions["policy"] })),
        conditional(&json!({ "custody": "1" })),
    ] {
        assert_eq!(refused(world.put(&body)), (400, "InvalidInput"), "{body}");
    }
    let text = json!({ "deposit": sealed(), "conditions": conditions });
    assert_eq!(refused(put_sealed(&mut world, &text)), (400, "InvalidInput"));
}
