//! Tests for budgets across contract renewals and disaster recoveries.

use proptest::prelude::*;

use super::*;
use crate::terms::{CONFIRMATIONS, RECOVERIES};

/// An event in the generated history of a service with one budget.
#[derive(Debug, Clone)]
enum Step {
    /// A clean room charges an amount under one of a few request ids.
    Charge { amount: u64, request: u8 },
    /// The service stops before it commits a charge.
    Lost { amount: u64 },
    /// The parties agree to increase the budget.
    Raise { by: u64 },
    /// The parties replace the contract with a new contract.
    Renew,
    /// The service goes through disaster recovery and loses its last `lost` transactions.
    Recovery { lost: usize },
    /// One of the two parties confirms a disaster recovery by signing the recovered service's state.
    Confirm { party: bool },
    /// Time passes, or the host sets the clock back.
    Clock { minutes: u64 },
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (1u64..900, 0u8..6).prop_map(|(amount, request)| Step::Charge { amount, request }),
        1 => (1u64..900).prop_map(|amount| Step::Lost { amount }),
        1 => (1u64..900).prop_map(|by| Step::Raise { by }),
        1 => Just(Step::Renew),
        1 => (0usize..4).prop_map(|lost| Step::Recovery { lost }),
        2 => any::<bool>().prop_map(|party| Step::Confirm { party }),
        1 => (0u64..30).prop_map(|minutes| Step::Clock { minutes }),
    ]
}

/// A renewal proposal can be open during a recovery that loses charges, and be accepted afterwards.
#[test]
fn contract_renewed_after_recovery_requires_party_confirmation() {
    let mut tx = with_budgets(&json!([{"name": "privacy", "most": 1000}]));
    let created = format!("9.{}", tx.base().tx_id().seqno + 1);
    let recovery = json!({ "createTransactionId": created }).to_string();
    tx.put(RECOVERIES, "1", recovery.clone());
    let mut tx = commit(tx);
    renew(&mut tx, 1, 1000);
    let data = json!({"amounts": {"privacy": 1}});
    let charge = |tx: &mut Tx| send_to(tx, &renewed_contract_id(1), NOW, None, &data, None);
    assert_eq!(refused(charge(&mut tx)), (503, "RecoveryNotConfirmed"));
    for party in ["active", OTHER] {
        tx.put(CONFIRMATIONS, party, recovery.clone());
    }
    assert_eq!(charge(&mut tx).unwrap()["left"], json!({"privacy": 999}));
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]

    /// A recovery can roll back charges and so lower the recorded total. Nothing is therefore charged until both
    /// parties have signed the recovered state, which their clients do only if it contains everything that they have
    /// seen.
    #[test]
    #[ignore = "slow"]
    fn budget_is_never_exceeded_in_any_history(steps in proptest::collection::vec(step(), 1..24)) {
        let mut most = 3000;
        let mut renewals = 0;
        let mut tx = with_budgets(&json!([{"name": "privacy", "most": most}]));
        let mut now = NOW;
        let mut recoveries = 0;
        let mut created = String::new();
        let mut confirmed = [true; 2];
        // The states that a recovery can roll back to, each with the total charged up to that point.
        let mut states = vec![(tx.base().clone(), 0, most, renewals)];
        for step in steps {
            let spent = states.last().unwrap().1;
            let before = tx.base().clone();
            let mut sum = spent;
            match step {
                Step::Charge { amount, request } => {
                    let id = format!("{request:02x}").repeat(16);
                    let data = json!({"amounts": {"privacy": amount}});
                    match send_to(&mut tx, &renewed_contract_id(renewals), now, None, &data, Some(&id)) {
                        Ok(answer) => {
                            prop_assert!(confirmed.iter().all(|is| *is), "it waits for the parties");
                            let repeated = answer.get("transactionId").is_some();
                            sum += if repeated { 0 } else { amount };
                            prop_assert!(sum <= most);
                            prop_assert_eq!(&answer["left"]["privacy"], &json!(most - sum));
                        }
                        Err(why) if why.code == "RecoveryNotConfirmed" => prop_assert!(!confirmed.iter().all(|is| *is)),
                        Err(why) => {
                            prop_assert_eq!(why.code, "BudgetExhausted");
                            prop_assert!(spent + amount > most);
                        }
                    }
                }
                Step::Lost { amount } => {
                    let data = json!({"amounts": {"privacy": amount}});
                    drop(send_to(&mut tx, &renewed_contract_id(renewals), now, None, &data, None));
                    tx = Tx::new(before);
                }
                Step::Raise { by } => {
                    most += by;
                    put_renewed_terms(&mut tx, renewals, most);
                }
                Step::Renew => {
                    renewals += 1;
                    renew(&mut tx, renewals, most);
                }
                Step::Recovery { lost } => {
                    states.truncate(states.len().saturating_sub(lost).max(1));
                    let (state, charged, agreed, renewed) = states.last().unwrap().clone();
                    (sum, most, renewals) = (charged, agreed, renewed);
                    tx = Tx::new(state);
                    recoveries += 1;
                    created = format!("{}.{}", 9 + recoveries, tx.base().tx_id().seqno + 1);
                    tx.put(RECOVERIES, recoveries.to_string(), json!({"createTransactionId": created}).to_string());
                    confirmed = [false; 2];
                }
                Step::Confirm { party } => {
                    let id = if party { "active" } else { OTHER };
                    tx.put(CONFIRMATIONS, id, json!({"createTransactionId": created}).to_string());
                    confirmed[usize::from(party)] = true;
                }
                Step::Clock { minutes } => now = NOW + minutes * 60_000,
            }
            tx = commit(tx);
            states.push((tx.base().clone(), sum, most, renewals));
        }
    }
}
