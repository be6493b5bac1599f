//! Recognises phone numbers and region codes.

#[cfg(feature = "formats")]
mod plans;

/// The range of digits in a value that can be a phone number. E.164 allows 15, to which an international prefix can
/// add.
const DIGITS: std::ops::RangeInclusive<usize> = 6..=19;

/// The regions that have a numbering plan. They are listed here so that a build without the plans accepts exactly the
/// same table descriptions.
const REGIONS: &str = "\
    AC AD AE AF AG AI AL AM AO AR AS AT AU AW AX AZ BA BB BD BE BF BG BH BI BJ BL BM BN BO BQ BR BS BT BW BY BZ CA \
    CC CD CF CG CH CI CK CL CM CN CO CR CU CV CW CX CY CZ DE DJ DK DM DO DZ EC EE EG EH ER ES ET FI FJ FK FM FO FR \
    GA GB GD GE GF GG GH GI GL GM GN GP GQ GR GT GU GW GY HK HN HR HT HU ID IE IL IM IN IO IQ IR IS IT JE JM JO JP \
    KE KG KH KI KM KN KP KR KW KY KZ LA LB LC LI LK LR LS LT LU LV LY MA MC MD ME MF MG MH MK ML MM MN MO MP MQ MR \
    MS MT MU MV MW MX MY MZ NA NC NE NF NG NI NL NO NP NR NU NZ OM PA PE PF PG PH PK PL PM PR PS PT PW PY QA RE RO \
    RS RU RW SA SB SC SD SE SG SH SI SJ SK SL SM SN SO SR SS ST SV SX SY SZ TA TC TD TG TH TJ TK TL TM TN TO TR TT \
    TV TW TZ UA UG US UY UZ VA VC VE VG VI VN VU WF WS XK YE YT ZA ZM ZW";

/// The digits of a value that is written like a phone number.
pub(crate) struct PhoneShape {
    digits: String,
    /// Whether the number starts with a plus sign.
    pub(crate) is_international: bool,
}

impl PhoneShape {
    /// Reads a value that consists only of digits and the punctuation of phone numbers.
    pub(crate) fn read(text: &str) -> Option<Self> {
        // Spreadsheets keep a plus sign from starting a formula by putting an apostrophe before it.
        let text = text.strip_prefix("tel:").unwrap_or(text).trim_start_matches(['\'', '(']);
        let rest = text.strip_prefix('+');
        let is_punctuation =
            |c: char| c.is_whitespace() || matches!(c, '-' | '.' | '/' | '(' | ')' | '~' | '\u{2010}'..='\u{2015}');
        let number = rest.unwrap_or(text);
        if !number.chars().all(|c| c.is_ascii_digit() || is_punctuation(c)) {
            return None;
        }
        let digits: String = number.chars().filter(char::is_ascii_digit).collect();
        DIGITS.contains(&digits.len()).then_some(Self { digits, is_international: rest.is_some() })
    }
}

// `PersonKind::check_supported` refuses a column of phone numbers before any value reaches these methods.
#[cfg(not(feature = "formats"))]
#[expect(clippy::unused_self, reason = "the signatures match `plans`")]
impl PhoneShape {
    pub(crate) fn region(&self) -> Option<&'static str> {
        None
    }

    pub(crate) fn to_e164(&self, _region: Option<&str>) -> Result<String, crate::Reason> {
        Err(crate::Reason::NoPhone)
    }
}

pub(super) fn is_region(code: &str) -> bool {
    REGIONS.split(' ').any(|region| region == code)
}
