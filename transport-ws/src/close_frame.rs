//! What the close frame of a peer says (RFC 6455, sections 5.5.1 and 7.4).

use std::io;

use rumormill_transport_api::{Error, excerpt};
use tungstenite::protocol::frame::coding::CloseCode;

use crate::frame::Violation;

/// Returns the error with which a reader ends: [`Error::Closed`] after a normal end, and else
/// [`Error::Cut`] with the code and the reason.
pub(crate) fn end_of(payload: &[u8]) -> Result<Error, Violation> {
    let (code, reason) = match payload.split_first_chunk() {
        Some((code, reason)) => (u16::from_be_bytes(*code), reason),
        None if payload.is_empty() => return Ok(Error::Closed),
        None => return Err(Violation::protocol("a close code has two bytes")),
    };
    let meaning = match code {
        // Browsers send 1001 when their page is closed.
        1000 | 1001 => None,
        1002 => Some("it has found an error in the protocol"),
        1003 | 1007 => Some("it does not accept such a message"),
        1008 => Some("its policy forbids the connection"),
        1009 => Some("a message is too long for it; raise its max_message"),
        1010 => Some("it needs an extension"),
        1011 => Some("it has an internal error"),
        1012..=1014 => Some("it is not available at the moment"),
        3000..=4999 => Some("its application has ended the connection"),
        _ => return Err(Violation::protocol("a close code is one that may be sent")),
    };
    let Ok(reason) = str::from_utf8(reason) else {
        let error = Error::protocol("the reason in a close frame is UTF-8");
        return Err(Violation { code: CloseCode::Invalid, error });
    };
    let Some(meaning) = meaning else { return Ok(Error::Closed) };
    let reason =
        if reason.is_empty() { String::new() } else { format!(" ('{}')", excerpt(reason)) };
    let problem = format!("the peer closed it with code {code}: {meaning}{reason}");
    Ok(Error::Cut { source: Some(io::Error::new(io::ErrorKind::ConnectionAborted, problem)) })
}

#[cfg(test)]
mod tests {
    use rumormill_transport_api::with_causes;

    use super::*;

    fn end(code: u16, reason: &[u8]) -> Result<Error, CloseCode> {
        end_of(&[&code.to_be_bytes()[..], reason].concat()).map_err(|violation| violation.code)
    }

    #[test]
    fn only_normal_codes_are_a_clean_end() {
        assert!(matches!(end_of(b""), Ok(Error::Closed)));
        assert!([1000, 1001].iter().all(|code| matches!(end(*code, b"bye"), Ok(Error::Closed))));
        for code in [1002, 1009, 1011, 1014, 3000, 4999] {
            let text = with_causes(&end(code, b"a\nb").unwrap());
            assert!(
                text.contains(&format!("code {code}")) && text.ends_with(r"('a\nb')"),
                "{text}"
            );
        }
    }

    #[test]
    fn malformed_frames_are_violations() {
        assert!(end_of(&[3]).is_err());
        for code in [0, 999, 1004, 1005, 1006, 1015, 2999, 5000] {
            assert_eq!(end(code, b"").unwrap_err(), CloseCode::Protocol, "{code}");
        }
        assert_eq!(end(1000, b"\xff").unwrap_err(), CloseCode::Invalid);
    }
}
