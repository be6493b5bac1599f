//! Converts phone numbers to their E.164 form.
//!
//! Only the numbering plans come from the `phonenumber` crate. Its parser removes the default region's trunk prefix
//! from foreign numbers too, so it reads `+49 151…` as `+49 51…` in the United States.

use std::{collections::HashMap, sync::LazyLock};

use phonenumber::{
    Metadata,
    metadata::{DATABASE, Descriptor},
};

use super::{PhoneShape, is_region};
use crate::Reason;

/// The numbering plan of each calling code.
static PLANS: LazyLock<HashMap<u16, Plan>> = LazyLock::new(|| {
    let mut plans: HashMap<u16, Plan> = HashMap::new();
    for region in DATABASE.iter() {
        let plan = plans.entry(region.country_code()).or_insert_with(|| Plan {
            main: region,
            lengths: Vec::new(),
            longest_mobile: 0,
        });
        if region.is_main_country_for_code() {
            plan.main = region;
        }
        let kinds = region.descriptors();
        let mobile = kinds.mobile().map(Descriptor::possible_length).unwrap_or_default();
        plan.longest_mobile = mobile.iter().copied().map(usize::from).fold(plan.longest_mobile, usize::max);
        let kinds =
            [kinds.fixed_line(), kinds.mobile(), kinds.voip(), kinds.personal_number(), kinds.toll_free(), kinds.uan()];
        // Canada has service numbers of seven digits, which would let local numbers without an area code pass.
        let kinds = kinds.into_iter().flatten().flat_map(Descriptor::possible_length);
        let is_whole = |length: &&u16| region.country_code() != 1 || **length == 10;
        plan.lengths.extend(kinds.filter(is_whole).map(|length| usize::from(*length)));
    }
    plans
});

struct Plan {
    /// The main region among those that share the calling code.
    main: &'static Metadata,
    /// The possible numbers of digits after the calling code.
    lengths: Vec<usize>,
    /// The largest number of digits in a mobile number. A longer number that starts like a prefix has that prefix.
    longest_mobile: usize,
}

impl Plan {
    fn allows(&self, national: &str) -> bool {
        self.lengths.contains(&national.len())
    }

    /// Returns the E.164 form of a national number, which can start with the trunk prefix.
    fn format(&self, national: &str) -> Result<String, Reason> {
        let without_prefix = self.main.national_prefix().and_then(|prefix| national.strip_prefix(prefix));
        // Belarus has the prefix 8, but writes 80.
        let national = match without_prefix.map(|rest| rest.strip_prefix('0').unwrap_or(rest)) {
            // A prefix such as Russia's 8 can also be the first digit of the number itself.
            Some(rest) if self.allows(rest) && (national.starts_with('0') || national.len() > self.longest_mobile) => {
                rest
            }
            Some(_) if national.starts_with('0') => return Err(Reason::NoPhone),
            _ => national,
        };
        if !self.allows(national) {
            return Err(Reason::NoPhone);
        }
        Ok(format!("+{}{national}", self.main.country_code()))
    }
}

impl PhoneShape {
    /// Returns the main region of an international number's calling code.
    pub(crate) fn region(&self) -> Option<&'static str> {
        let (plan, _) = split_calling_code(&self.digits).filter(|_| self.is_international)?;
        Some(plan.main.id()).filter(|region| is_region(region))
    }

    /// Returns the number in its E.164 form. `region` is the country of numbers without a calling code.
    pub(crate) fn to_e164(&self, region: Option<&str>) -> Result<String, Reason> {
        let digits = self.digits.as_str();
        if self.is_international {
            return international(digits);
        }
        let Some(region) = region.and_then(|region| DATABASE.by_id(region)) else {
            return Err(Reason::NoRegion);
        };
        let prefix = region.international_prefix().and_then(|prefix| prefix.find(digits));
        let abroad = prefix.filter(|prefix| prefix.start() == 0).and_then(|prefix| digits.get(prefix.end()..));
        match abroad.or_else(|| digits.strip_prefix("00")).map(international) {
            Some(Err(_)) if !digits.starts_with("00") => {}
            Some(number) => return number,
            None => {}
        }
        let plan = PLANS.get(&region.country_code()).ok_or(Reason::NoRegion)?;
        // A program that stores phone numbers as integers drops the plus sign.
        let is_long = digits.len() > plan.longest_mobile;
        let without_code = digits.strip_prefix(&region.country_code().to_string());
        plan.format(without_code.filter(|rest| is_long && plan.allows(rest)).unwrap_or(digits))
    }
}

/// Splits the digits of an international number into the plan of its calling code and the national number.
fn split_calling_code(digits: &str) -> Option<(&'static Plan, &str)> {
    (1..=3).filter(|_| !digits.starts_with('0')).find_map(|length| {
        let (code, national) = digits.split_at_checked(length)?;
        Some((PLANS.get(&code.parse().ok()?)?, national))
    })
}

fn international(digits: &str) -> Result<String, Reason> {
    let (plan, national) = split_calling_code(digits).ok_or(Reason::NoPhone)?;
    plan.format(national)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str, region: Option<&str>) -> Result<String, Reason> {
        PhoneShape::read(text).ok_or(Reason::NoPhone)?.to_e164(region)
    }

    #[test]
    fn region_codes_match_the_numbering_plans() {
        for code in ('A'..='Z').flat_map(|first| ('A'..='Z').map(move |second| format!("{first}{second}"))) {
            assert_eq!(is_region(&code), code.parse::<phonenumber::country::Id>().is_ok(), "{code}");
        }
    }

    #[test]
    fn numbers_are_converted_to_e164() {
        for (text, region, expected) in [
            ("0151 1234-5678", "DE", "+4915112345678"),
            ("+49 (0)151 12345678", "DE", "+4915112345678"),
            ("004915112345678", "DE", "+4915112345678"),
            ("4915112345678", "DE", "+4915112345678"),
            ("15112345678", "DE", "+4915112345678"),
            ("+49 151 12345678", "US", "+4915112345678"),
            ("011 49 151 12345678", "US", "+4915112345678"),
            ("(555) 010-0001", "US", "+15550100001"),
            ("1-555-010-0001", "CA", "+15550100001"),
            ("+39 06 1234 5678", "DE", "+390612345678"),
            ("393 123 4567", "IT", "+393931234567"),
            ("8 812 123-45-67", "RU", "+78121234567"),
            ("8 029 491-19-11", "BY", "+375294911911"),
            ("812 123-45-67", "RU", "+78121234567"),
        ] {
            assert_eq!(read(text, Some(region)).as_deref(), Ok(expected), "{text}");
        }
        assert_eq!(read("0151 12345678", None), Err(Reason::NoRegion));
        for text in ["010-0001", "+1 555 010 0001 x2", "+999 1234567", "555 010 0001 / 555 010 0002"] {
            assert_eq!(read(text, Some("US")), Err(Reason::NoPhone), "{text}");
        }
    }

    #[test]
    fn example_mobile_number_of_every_region_is_kept() {
        for region in DATABASE.iter().filter(|region| is_region(region.id())) {
            let Some(example) = region.descriptors().mobile().and_then(Descriptor::example) else {
                continue;
            };
            let expected = format!("+{}{example}", region.country_code());
            assert_eq!(read(&expected, None), Ok(expected));
        }
    }
}
