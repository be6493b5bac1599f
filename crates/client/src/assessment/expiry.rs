use crypto::Certificate;

const DAY_SECONDS: i64 = 86_400;

/// Returns a warning if a certificate has expired or will expire soon (D38). `now` is Unix time in seconds.
pub fn expiry(certificate: &Certificate, now: i64) -> Option<String> {
    let left = certificate.not_after() - now;
    if left <= 0 {
        Some("has expired".into())
    } else if now >= certificate.expiry_warning_from() {
        Some(match left / DAY_SECONDS {
            0 if left / 3600 == 1 => "expires in 1 hour".into(),
            0 => format!("expires in {} hours", left / 3600),
            1 => "expires in 1 day".into(),
            days => format!("expires in {days} days"),
        })
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn d38_certificates_near_expiry_produce_warning() {
        let key = crypto::SigningKey::generate(crypto::Curve::P256).unwrap();
        let ends = |days| {
            let validity = crypto::issue::Validity { from: 1_700_000_000, days };
            crypto::issue::self_signed(&key, "x", &[], validity).unwrap()
        };
        let of = |days: u32, hours: i64| expiry(&ends(days), 1_700_000_000 + hours * 3600);
        assert_eq!((of(30, 24), of(365, 334 * 24)), (None, None));
        assert_eq!(of(30, 20 * 24 + 1).as_deref(), Some("expires in 9 days"));
        assert_eq!(of(365, 336 * 24).as_deref(), Some("expires in 28 days"));
        assert_eq!(of(30, 29 * 24 - 1).as_deref(), Some("expires in 1 day"));
        assert_eq!((of(1, 15), of(1, 20).as_deref()), (None, Some("expires in 3 hours")));
        assert_eq!(of(30, 30 * 24).as_deref(), Some("has expired"));
    }
}
