//! A reader and a writer for DER (X.690): definite lengths and single-byte tags only.

// ASN.1 tags.
pub(crate) const INTEGER: u8 = 0x02;
pub(crate) const OCTET_STRING: u8 = 0x04;
pub(crate) const OID: u8 = 0x06;
pub(crate) const SEQUENCE: u8 = 0x30;

/// A cursor over consecutive DER values.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Der<'a>(pub(crate) &'a [u8]);

impl<'a> Der<'a> {
    /// Returns a cursor over the contents of `bytes`, which must be exactly one SEQUENCE with no trailing data.
    pub(crate) fn only_sequence(bytes: &'a [u8]) -> Option<Self> {
        let mut outer = Self(bytes);
        outer.sequence().filter(|_| outer.0.is_empty())
    }

    /// Reads the next value and returns its tag and contents.
    pub(crate) fn any(&mut self) -> Option<(u8, &'a [u8])> {
        let (&tag, rest) = self.0.split_first()?;
        let (&first, rest) = rest.split_first()?;
        let (length, rest) = match first {
            0..=0x7f => (usize::from(first), rest),
            0x81..=0x84 => {
                let (bytes, rest) = rest.split_at_checked(usize::from(first & 0x7f))?;
                (bytes.iter().fold(0, |length, byte| length << 8 | usize::from(*byte)), rest)
            }
            _ => return None,
        };
        let (contents, rest) = rest.split_at_checked(length)?;
        self.0 = rest;
        Some((tag, contents))
    }

    /// Reads the next value if it has this tag.
    pub(crate) fn take(&mut self, tag: u8) -> Option<&'a [u8]> {
        let mut next = *self;
        let contents = next.any().and_then(|(found, contents)| (found == tag).then_some(contents))?;
        *self = next;
        Some(contents)
    }

    /// Reads the next value if it is a sequence.
    pub(crate) fn sequence(&mut self) -> Option<Self> {
        self.take(SEQUENCE).map(Self)
    }

    /// Reads the next value if it is a non-negative integer below 2^32.
    pub(crate) fn number(&mut self) -> Option<u32> {
        let bytes = self.take(INTEGER)?;
        let number = bytes.iter().try_fold(0_u32, |number, byte| number.checked_mul(256)?.checked_add((*byte).into()));
        number.filter(|_| bytes.first().is_some_and(|first| *first < 0x80))
    }
}

/// Encodes a DER value whose contents are the concatenated `parts`, which must total less than 64 KiB.
pub(crate) fn encode<T: AsRef<[u8]>>(tag: u8, parts: &[T]) -> Vec<u8> {
    let length: usize = parts.iter().map(|part| part.as_ref().len()).sum();
    let [.., high, low] = length.to_be_bytes();
    let mut value = match length {
        0..=0x7f => vec![tag, low],
        0x80..=0xff => vec![tag, 0x81, low],
        _ => vec![tag, 0x82, high, low],
    };
    value.extend(parts.iter().flat_map(|part| part.as_ref().iter().copied()));
    value
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reader_consumes_values_in_order() {
        let mut inside = Der::only_sequence(&[0x30, 0x81, 7, 2, 1, 5, 4, 2, 7, 8]).unwrap();
        assert_eq!((inside.take(OCTET_STRING), inside.number()), (None, Some(5)));
        assert_eq!((inside.take(OCTET_STRING), inside.any()), (Some([7, 8].as_slice()), None));
    }

    #[test]
    fn invalid_lengths_and_integers_are_rejected() {
        for bytes in [
            &[0x30][..],
            &[0x30, 1],
            &[0x30, 0x80, 0, 0],
            &[0x30, 0x82, 1],
            &[0x30, 0, 0],
            &[0x30, 0x84, 255, 255, 255, 255],
        ] {
            assert!(Der::only_sequence(bytes).is_none(), "{bytes:x?}");
        }
        assert_eq!(Der(&[2, 5, 1, 0, 0, 0, 0]).number(), None, "too large");
        assert_eq!(Der(&[2, 1, 0xff]).number(), None, "negative");
    }
}
