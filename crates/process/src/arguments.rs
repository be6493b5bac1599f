//! Parsers for option values.

pub fn hex<const DIGITS: usize>(text: &str) -> Result<String, String> {
    let valid = text.len() == DIGITS && text.chars().all(|c| c.is_ascii_hexdigit());
    if valid { Ok(text.to_ascii_lowercase()) } else { Err(format!("expected {DIGITS} hex digits")) }
}
