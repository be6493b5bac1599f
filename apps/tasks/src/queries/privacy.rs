//! Describes budget amounts for people, including what an amount of rho permits an attacker to learn.

use std::{f64::consts::PI, fmt};

use client::BudgetStatus;
use protocol::terms::BudgetUnit;
pub use protocol::terms::format_amount;
use strict_input::amount::Amount;

/// The delta at which an amount of rho is converted to epsilon.
const DELTA: f64 = 1e-6;

/// A budget's total or a charge, in words. `Display` writes the amount with its epsilon.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct AmountDescription {
    /// The amount with its unit, such as `rho 1`, or `8` if the budget has no unit. An unknown unit is text from the
    /// service, so callers must escape it.
    pub amount: String,
    /// For rho, the equivalent guarantee, such as `epsilon 7.8 at delta 10⁻⁶`.
    pub epsilon: Option<String>,
    /// For rho, a sentence without a capital or a full stop that says how well an attacker can guess with this amount.
    pub risk: Option<String>,
}

impl fmt::Display for AmountDescription {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.epsilon {
            Some(epsilon) => write!(f, "{} ({epsilon})", self.amount),
            None => f.write_str(&self.amount),
        }
    }
}

/// Describes a budget's total or a charge. A budget without a unit need not measure privacy, so its description is only
/// the number.
pub fn describe(amount: Amount, unit: Option<&BudgetUnit>) -> AmountDescription {
    let number = format_amount(amount);
    let rho = number.parse::<f64>().ok().filter(|_| unit == Some(&BudgetUnit::Rho));
    AmountDescription {
        amount: unit.map_or_else(|| number.clone(), |unit| format!("{} {number}", unit.name())),
        epsilon: rho.map(|rho| format!("epsilon {} at delta 10⁻⁶", format_epsilon(epsilon_of(rho)))),
        risk: rho.map(describe_risk),
    }
}

pub fn unit_of(budget: &BudgetStatus) -> Option<BudgetUnit> {
    budget.unit.as_deref().map(BudgetUnit::from_name)
}

/// Returns the smallest epsilon at [`DELTA`] that rho-zCDP implies by Corollary 13 of Canonne, Kamath and Steinke, "The
/// Discrete Gaussian for Differential Privacy" (2020). OpenDP's `make_zCDP_to_approxDP` uses the same bound.
fn epsilon_of(rho: f64) -> f64 {
    // The bound holds for every Rényi order above 1. Its derivative with respect to the order increases, and changes
    // sign below 1 / delta.
    let slack = |order: f64| -(DELTA * order).ln();
    let mut low = 1.0;
    let mut high = 1.0 / DELTA;
    for _ in 0..100 {
        let order = f64::midpoint(low, high);
        if rho * (order - 1.0).powi(2) < slack(order) {
            low = order;
        } else {
            high = order;
        }
    }
    (high * rho + slack(high) / (high - 1.0) + (-1.0 / high).ln_1p()).max(0.0)
}

/// Rounds to one decimal place, or to two significant digits below 1.
fn format_epsilon(epsilon: f64) -> String {
    let thresholds = [1.0, 0.1, 0.01, 1e-3, 1e-4, 1e-5];
    let places = 1 + thresholds.iter().filter(|threshold| epsilon < **threshold).count();
    let text = format!("{epsilon:.places$}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

fn describe_risk(rho: f64) -> String {
    let percent = (100.0 * guessing_probability(rho)).round();
    let share = if percent > 99.0 { "more than 99%".to_owned() } else { format!("{percent}%") };
    format!(
        "an attacker who spends all of it on one yes-or-no fact about one person, starting from even odds, guesses \
         right {share} of the time"
    )
}

/// Returns how often the best test tells two equally likely neighbouring inputs apart under Gaussian noise. Their
/// outputs are √(2 rho) standard deviations apart, so the probability is Φ(√(rho / 2)).
fn guessing_probability(rho: f64) -> f64 {
    // Beyond six standard deviations, Φ differs from 1 by less than 10⁻⁹.
    let x = (rho / 2.0).sqrt().min(6.0);
    // Abramowitz and Stegun, 26.2.11.
    let mut term = x;
    let mut sum = 0.0;
    for n in 1..=100 {
        sum += term;
        term *= x * x / f64::from(2 * n + 1);
    }
    0.5 + sum * (-x * x / 2.0).exp() / (2.0 * PI).sqrt()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rho(amount: &str) -> AmountDescription {
        describe(Amount::parse(amount).unwrap(), Some(&BudgetUnit::Rho))
    }

    /// The values are `make_zCDP_to_approxDP(gaussian).map(1.0).epsilon(1e-6)` in OpenDP 0.16.
    #[test]
    fn epsilon_matches_opendp() {
        for (rho, expected) in [
            (1e-9, 8.953_361_886_779_921e-5),
            (1e-6, 0.004_496_493_980_648_612),
            (0.001, 0.182_895_377_190_076_26),
            (0.02, 0.899_935_267_660_642),
            (0.1, 2.141_938_928_385_474),
            (0.5, 5.221_534_444_530_17),
            (1.0, 7.766_216_625_311_721),
            (2.0, 11.688_596_249_354_896),
            (8.0, 27.811_968_501_910_776),
            (100.0, 172.177_551_475_899_46),
            (10_000.0, 10_739.073_156_563_854),
        ] {
            let epsilon = epsilon_of(rho);
            assert!((epsilon / expected - 1.0).abs() < 1e-9, "{rho}: {epsilon}");
        }
    }

    #[test]
    fn guessing_probability_is_the_normal_distribution() {
        for (rho, expected) in [(0.0, 0.5), (2.0, 0.841_344_746), (8.0, 0.977_249_868), (1e9, 1.0)] {
            assert!((guessing_probability(rho) - expected).abs() < 1e-8, "{rho}");
        }
    }

    #[test]
    fn rho_is_described_with_epsilon_and_risk() {
        for (amount, shown, share) in [
            ("1", "rho 1 (epsilon 7.8 at delta 10⁻⁶)", "right 76% of"),
            ("0.02", "rho 0.02 (epsilon 0.9 at delta 10⁻⁶)", "right 54% of"),
            ("0.000001", "rho 0.000001 (epsilon 0.0045 at delta 10⁻⁶)", "right 50% of"),
            ("0", "rho 0 (epsilon 0 at delta 10⁻⁶)", "right 50% of"),
            ("100", "rho 100 (epsilon 172.2 at delta 10⁻⁶)", "right more than 99% of"),
        ] {
            assert_eq!(rho(amount).to_string(), shown);
            assert!(rho(amount).risk.unwrap().contains(share), "{amount}");
        }
        let eight = Amount::from_thousandths(8000);
        assert_eq!(describe(eight, None).to_string(), "8");
        let unknown = describe(eight, Some(&BudgetUnit::from_name("mu")));
        assert_eq!((unknown.to_string().as_str(), unknown.risk), ("mu 8", None));
    }
}
