//! The number formats that word processors use for clause numbers (`ST_NumberFormat` in ISO/IEC 29500-1).

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct NumberFormat {
    /// The format's name in the standard, such as `lowerRoman`.
    pub(super) name: String,
    /// The example sequence that defines a custom format, such as `001, 002, 003, ...`.
    pub(super) pattern: String,
}

impl Default for NumberFormat {
    fn default() -> Self {
        Self::named("decimal")
    }
}

impl NumberFormat {
    pub(super) fn named(name: &str) -> Self {
        Self { name: name.to_owned(), pattern: String::new() }
    }

    /// Returns `true` if this format is already decimal, so that legal numbering, which converts other formats to
    /// digits, leaves it unchanged.
    pub(super) fn is_decimal(&self) -> bool {
        matches!(self.name.as_str(), "decimal" | "decimalZero")
    }

    /// Formats a number for a document in the given language. Returns `None` if the format is unsupported.
    pub(super) fn write(&self, number: u32, language: &str) -> Option<String> {
        let from = |first: char, most: u32| enclosed(number, first, most);
        Some(match self.name.as_str() {
            "decimal" | "decimalHalfWidth" => number.to_string(),
            "decimalZero" => format!("{number:02}"),
            "lowerLetter" => alphabetic_number(number, LATIN),
            "upperLetter" => alphabetic_number(number, LATIN).to_uppercase(),
            "lowerRoman" => roman(number),
            "upperRoman" => roman(number).to_uppercase(),
            "none" | "bullet" => String::new(),
            "numberInDash" => format!("- {number} -"),
            "hex" => format!("{number:X}"),
            "chicago" => alphabetic_number(number, "*†‡§"),
            "russianLower" => alphabetic_number(number, CYRILLIC),
            "russianUpper" => alphabetic_number(number, CYRILLIC).to_uppercase(),
            "hebrew2" => alphabetic_number(number, HEBREW),
            "arabicAlpha" => alphabetic_number(number, ARABIC),
            "arabicAbjad" => alphabetic_number(number, ABJAD),
            "ganada" => alphabetic_number(number, "가나다라마바사아자차카타파하"),
            "chosung" => alphabetic_number(number, "ㄱㄴㄷㄹㅁㅂㅅㅇㅈㅊㅋㅌㅍㅎ"),
            "ideographTraditional" => alphabetic_number(number, "甲乙丙丁戊己庚辛壬癸"),
            "decimalEnclosedCircle" | "decimalEnclosedCircleChinese" => from('①', 20)?,
            "decimalEnclosedParen" => from('⑴', 20)?,
            "decimalEnclosedFullstop" => from('⒈', 20)?,
            "decimalFullWidth" | "decimalFullWidth2" => in_digits(number, '０')?,
            "hindiNumbers" => in_digits(number, '०')?,
            "thaiNumbers" => in_digits(number, '๐')?,
            "chineseCounting"
            | "chineseCountingThousand"
            | "taiwaneseCounting"
            | "taiwaneseCountingThousand"
            | "japaneseCounting" => chinese_numeral(number)?,
            "ordinal" => ordinal(number, language)?,
            "cardinalText" if language.starts_with("en") => capitalized(&words(number)?),
            "ordinalText" if language.starts_with("en") => capitalized(&ordinal_words(number)?),
            "custom" => padded(number, &self.pattern)?,
            _ => return None,
        })
    }
}

const LATIN: &str = "abcdefghijklmnopqrstuvwxyz";

/// The Cyrillic alphabet, without the letters that are rare or never start a word.
const CYRILLIC: &str = "абвгдежзиклмнопрстуфхцчшщыэюя";

const HEBREW: &str = "אבגדהוזחטיכלמנסעפצקרשת";

const ARABIC: &str = "أبتثجحخدذرزسشصضطظعغفقكلمنهوي";

const ABJAD: &str = "أبجدهوزحطيكلمنسعفصقرشتثخذضظغ";

/// Formats a number as a letter of `alphabet`. After the last letter, the sequence restarts with doubled letters.
fn alphabetic_number(number: u32, alphabet: &str) -> String {
    let letters = alphabet.chars().count();
    let at = usize::try_from(number.saturating_sub(1)).unwrap_or_default();
    let times = (at / letters).min(8) + 1;
    let letter = alphabet.chars().nth(at % letters);
    letter.into_iter().flat_map(|letter| std::iter::repeat_n(letter, times)).collect()
}

fn roman(mut number: u32) -> String {
    const PARTS: [(u32, &str); 13] = [
        (1000, "m"),
        (900, "cm"),
        (500, "d"),
        (400, "cd"),
        (100, "c"),
        (90, "xc"),
        (50, "l"),
        (40, "xl"),
        (10, "x"),
        (9, "ix"),
        (5, "v"),
        (4, "iv"),
        (1, "i"),
    ];
    if number > 4000 {
        return number.to_string();
    }
    let mut text = String::new();
    for (value, part) in PARTS {
        while number >= value {
            text.push_str(part);
            number -= value;
        }
    }
    text
}

/// Formats a number from 1 to `most` as one of the consecutive characters starting at `first`. Other numbers use plain
/// digits.
fn enclosed(number: u32, first: char, most: u32) -> Option<String> {
    if !(1..=most).contains(&number) {
        return Some(number.to_string());
    }
    char::from_u32(u32::from(first) + number - 1).map(String::from)
}

/// Formats a number using the digits of the script whose zero digit is `zero`.
fn in_digits(number: u32, zero: char) -> Option<String> {
    let digits = number.to_string();
    let digits = digits.chars().map(|digit| char::from_u32(u32::from(zero) + digit.to_digit(10)?));
    digits.collect()
}

/// Formats a number up to 99 in Chinese numerals. Conventions for larger numbers differ between countries.
fn chinese_numeral(number: u32) -> Option<String> {
    const DIGITS: [&str; 10] = ["", "一", "二", "三", "四", "五", "六", "七", "八", "九"];
    let digit = |digit: u32| DIGITS.get(usize::try_from(digit).ok()?).copied();
    Some(match number {
        0 => "〇".into(),
        1..=9 => digit(number)?.into(),
        10..=19 => format!("十{}", digit(number % 10)?),
        20..=99 => format!("{}十{}", digit(number / 10)?, digit(number % 10)?),
        _ => return None,
    })
}

fn ordinal(number: u32, language: &str) -> Option<String> {
    let ending = match (language.get(..2)?, number % 100, number % 10) {
        ("de" | "da" | "nb" | "nn" | "fi" | "pl" | "cs", _, _) => ".",
        ("en", 11..=13, _) => "th",
        ("en", _, 1) => "st",
        ("en", _, 2) => "nd",
        ("en", _, 3) => "rd",
        ("en", _, _) => "th",
        ("es" | "it" | "pt", _, _) => "º",
        ("fr", _, _) if number == 1 => "er",
        ("fr" | "nl", _, _) => "e",
        _ => return None,
    };
    Some(format!("{number}{ending}"))
}

const ONES: [(&str, &str); 20] = [
    ("zero", "zeroth"),
    ("one", "first"),
    ("two", "second"),
    ("three", "third"),
    ("four", "fourth"),
    ("five", "fifth"),
    ("six", "sixth"),
    ("seven", "seventh"),
    ("eight", "eighth"),
    ("nine", "ninth"),
    ("ten", "tenth"),
    ("eleven", "eleventh"),
    ("twelve", "twelfth"),
    ("thirteen", "thirteenth"),
    ("fourteen", "fourteenth"),
    ("fifteen", "fifteenth"),
    ("sixteen", "sixteenth"),
    ("seventeen", "seventeenth"),
    ("eighteen", "eighteenth"),
    ("nineteen", "nineteenth"),
];

const TENS: [&str; 10] = ["", "", "twenty", "thirty", "forty", "fifty", "sixty", "seventy", "eighty", "ninety"];

/// Returns the English words for a number below 100: the tens, the ones, and the ones as an ordinal.
fn parts(number: u32) -> Option<(&'static str, &'static str, &'static str)> {
    let number = usize::try_from(number).ok()?;
    let (one, ordinal) = *ONES.get(number).or_else(|| ONES.get(number % 10))?;
    let ten = if number < ONES.len() { "" } else { *TENS.get(number / 10)? };
    Some((ten, one, ordinal))
}

fn words(number: u32) -> Option<String> {
    Some(match parts(number)? {
        ("", one, _) => one.to_owned(),
        (ten, "zero", _) => ten.to_owned(),
        (ten, one, _) => format!("{ten}-{one}"),
    })
}

fn ordinal_words(number: u32) -> Option<String> {
    Some(match parts(number)? {
        ("", _, ordinal) => ordinal.to_owned(),
        (ten, "zero", _) => format!("{}ieth", ten.trim_end_matches('y')),
        (ten, _, ordinal) => format!("{ten}-{ordinal}"),
    })
}

fn capitalized(words: &str) -> String {
    let mut letters = words.chars();
    let first = letters.next().map(|letter| letter.to_ascii_uppercase());
    first.into_iter().chain(letters).collect()
}

/// Pads a number with zeros to the width of the numbers in `pattern`.
fn padded(number: u32, pattern: &str) -> Option<String> {
    let first = pattern.split(',').next()?.trim();
    let is_padded = !first.is_empty() && first.len() < 10 && first.chars().all(|c| c.is_ascii_digit());
    is_padded.then(|| format!("{number:0width$}", width = first.len()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_are_written_in_each_format() {
        for (number, form, expected) in [
            (4, "lowerRoman", "iv"),
            (27, "upperLetter", "AA"),
            (3, "decimal", "3"),
            (3, "decimalZero", "03"),
            (12, "decimalZero", "12"),
            (22, "ordinal", "22nd"),
            (11, "ordinal", "11th"),
            (21, "ordinalText", "Twenty-first"),
            (30, "ordinalText", "Thirtieth"),
            (12, "ordinalText", "Twelfth"),
            (40, "cardinalText", "Forty"),
            (21, "russianLower", "х"),
            (21, "chineseCountingThousand", "二十一"),
            (10, "japaneseCounting", "十"),
            (3, "decimalEnclosedCircle", "③"),
            (21, "thaiNumbers", "๒๑"),
            (5, "none", ""),
        ] {
            let written = NumberFormat::named(form).write(number, "en-GB");
            assert_eq!(written.as_deref(), Some(expected), "{form}");
        }
        assert_eq!(NumberFormat::named("ordinalText").write(2, "de-CH"), None);
        assert_eq!(NumberFormat::named("vietnameseCounting").write(2, "vi"), None);
        let custom = NumberFormat { name: "custom".into(), pattern: "001, 002, 003, ...".into() };
        assert_eq!(custom.write(7, "en").as_deref(), Some("007"));
    }
}
