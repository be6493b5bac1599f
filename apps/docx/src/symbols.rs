//! Maps characters of symbol fonts, such as Symbol and Wingdings, to Unicode.

/// Unicode equivalents of `A` to `Z` in the Symbol font.
const CAPITALS: &str = "ΑΒΧΔΕΦΓΗΙϑΚΛΜΝΟΠΘΡΣΤΥςΩΞΨΖ";

/// Unicode equivalents of `a` to `z` in the Symbol font.
const SMALL: &str = "αβχδεφγηιϕκλμνοπθρστυϖωξψζ";

/// Returns the Unicode character that resembles a symbol-font character, or `None` if there is no equivalent.
pub(super) fn character(font: &str, code: u32) -> Option<char> {
    let place = code & 0xff;
    let letter = |letters: &str, first: u32| letters.chars().nth(usize::try_from(place.checked_sub(first)?).ok()?);
    match (font, place) {
        ("Wingdings", 0xa8 | 0x6f) => Some('☐'),
        ("Wingdings", 0xfe) => Some('☑'),
        ("Wingdings", 0xfd | 0x78) => Some('☒'),
        ("Wingdings", 0xfc) => Some('✓'),
        ("Wingdings", 0xfb) => Some('✗'),
        ("Wingdings", 0xe0) => Some('→'),
        ("Symbol", 0x41..=0x5a) => letter(CAPITALS, 0x41),
        ("Symbol", 0x61..=0x7a) => letter(SMALL, 0x61),
        ("Symbol", 0x28..=0x3e) => char::from_u32(place),
        ("Symbol", 0xa0) => Some('€'),
        ("Symbol", 0xa3) => Some('≤'),
        ("Symbol", 0xa5) => Some('∞'),
        ("Symbol", 0xae) => Some('→'),
        ("Symbol", 0xb0) => Some('°'),
        ("Symbol", 0xb1) => Some('±'),
        ("Symbol", 0xb3) => Some('≥'),
        ("Symbol", 0xb4) => Some('×'),
        ("Symbol", 0xb7) => Some('•'),
        ("Symbol", 0xb8) => Some('÷'),
        ("Symbol", 0xb9) => Some('≠'),
        ("Symbol", 0xbb) => Some('≈'),
        _ => char::from_u32(code).filter(|c| c.is_alphanumeric()),
    }
}
