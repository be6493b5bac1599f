//! Arithmetic modulo the prime 2^31 - 1.

pub(super) const P: u32 = (1 << 31) - 1;

pub(super) fn is_field_element(a: u32) -> bool {
    a < P
}

/// Reduces `a` modulo `P`.
pub(super) fn reduce(a: u64) -> u32 {
    // The remainder is below 2^31, so the cast is lossless.
    (a % u64::from(P)) as u32
}

pub(super) fn add(a: u32, b: u32) -> u32 {
    reduce(u64::from(a) + u64::from(b))
}

pub(super) fn sub(a: u32, b: u32) -> u32 {
    reduce(u64::from(a) + u64::from(P) - u64::from(b))
}

pub(super) fn mul(a: u32, b: u32) -> u32 {
    reduce(u64::from(a) * u64::from(b))
}

/// Returns the multiplicative inverse of a field element. Zero has no inverse and maps to zero.
pub(super) fn invert(a: u32) -> u32 {
    // By Fermat's little theorem, the inverse is a^(p - 2).
    let mut power = 1;
    let mut square = a;
    let mut exponent = P - 2;
    while exponent > 0 {
        if exponent & 1 == 1 {
            power = mul(power, square);
        }
        square = mul(square, square);
        exponent >>= 1;
    }
    power
}
