//! Formats budget amounts for people.

use strict_input::amount::Amount;

/// Formats an amount exactly, such as `8` or `0.02`. Many countries write eight thousand as `8.000`, so trailing zeros
/// are dropped, and an amount such as `1.234` is written as `1.2340`.
pub fn format_amount(amount: Amount) -> String {
    let text = amount.to_string();
    let (whole, decimals) = text.split_once('.').unwrap_or((&text, ""));
    match decimals.trim_end_matches('0') {
        "" => whole.to_owned(),
        decimals if decimals.len() == 3 && whole != "0" => format!("{whole}.{decimals}0"),
        decimals => format!("{whole}.{decimals}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn amounts_do_not_look_like_thousands() {
        for shown in ["8", "100", "1.5", "0.125", "1.2340", "0.000001", "0"] {
            assert_eq!(format_amount(Amount::parse(shown).unwrap()), shown);
        }
    }
}
