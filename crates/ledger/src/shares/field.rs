//! Arithmetic modulo the prime 2^31 - 1.

pub(super) const P: u32 = (1 << 31) - 1;

/// Returns whether a number is an element of the field.
pub(super) fn contains(a: u32) -> bool {
    a < P
}

/// Reduces a number.
pub(super) fn reduce(a: u64) -> u32 {
    // The remainder is below 2^31.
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

/// Returns the inverse of an element; 0 for 0, which has none.
pub(super) fn invert(a: u32) -> u32 {
    // Fermat's little theorem: a^(p - 2).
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
