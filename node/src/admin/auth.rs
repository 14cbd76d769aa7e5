//! Checks whether a request shows the token.

use std::hint::black_box;

use crate::config::Token;

/// Whether this value of the header `Authorization` has the token. The time that the check takes
/// reveals only the length of the token.
pub(super) fn is_authorized(header: Option<&[u8]>, token: Option<&Token>) -> bool {
    let (Some(header), Some(token)) = (header, token) else { return false };
    let (scheme, shown) = header.split_at_checked(BEARER.len()).unwrap_or_default();
    scheme.eq_ignore_ascii_case(BEARER) && are_equal(shown, token.reveal().as_bytes())
}

/// Whether both are equal. The time that this takes reveals only their lengths.
pub(super) fn are_equal(one: &[u8], other: &[u8]) -> bool {
    let differences = one.iter().zip(other).fold(0, |all, (a, b)| black_box(all | (a ^ b)));
    one.len() == other.len() && differences == 0
}

const BEARER: &[u8] = b"Bearer ";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_whole_token_matches() {
        assert!(are_equal(b"0123456789abcdef", b"0123456789abcdef"));
        for wrong in
            [&b""[..], b"0", b"0123456789abcdeF", b"0123456789abcdef0", b"1123456789abcdef"]
        {
            assert!(!are_equal(wrong, b"0123456789abcdef"));
        }
        assert!(!is_authorized(None, None) && !is_authorized(Some(b"Bearer x"), None));
    }
}
