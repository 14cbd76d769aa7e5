//! Checks which token a request shows, and what that allows.

use std::hint::black_box;

use hyper::{
    StatusCode,
    header::{AUTHORIZATION, HeaderMap, HeaderValue},
};
use tokio::sync::watch;

use super::response::HttpError;
use crate::config::{AdminTokens, Token};

/// What a client may do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Access {
    /// Health checks, and the files of the page.
    None,
    /// Requests that change nothing. Events come without their payloads.
    Read,
    /// Also payloads, and the requests with which a service does its work.
    Service,
    Full,
}

/// The access of one request, which lasts until its token is replaced.
#[derive(Clone, Debug)]
pub(crate) struct Grant {
    pub(crate) access: Access,
    /// The header that the client has shown, and the tokens in force. `None` if it needs no token.
    shown: Option<(HeaderValue, watch::Receiver<AdminTokens>)>,
}

impl Grant {
    /// The access of the user of the process.
    pub(crate) const OWNER: Self = Self { access: Access::Full, shown: None };
    /// The access of its group, at `admin.service_socket`.
    pub(crate) const SERVICE: Self = Self { access: Access::Service, shown: None };
    pub(crate) const NONE: Self = Self { access: Access::None, shown: None };

    /// Returns the access of a request over TCP.
    pub(crate) fn of(headers: &HeaderMap, tokens: watch::Receiver<AdminTokens>) -> Self {
        let Some(header) = headers.get(AUTHORIZATION) else { return Self::NONE };
        let access = access(header, &tokens.borrow());
        Self { access, shown: Some((header.clone(), tokens)) }
    }

    /// Checks that the client has the access that a request needs.
    pub(crate) fn check(&self, needed: Access) -> Result<(), HttpError> {
        let keys = match needed {
            Access::None | Access::Read => "admin.read_token, admin.service_token or admin.token",
            Access::Service => "admin.service_token or admin.token",
            Access::Full => "admin.token",
        };
        let limit = match self.access {
            access if access >= needed => return Ok(()),
            Access::None => return Err(HttpError::unauthorized(keys)),
            _ if self.shown.is_none() => {
                let text =
                    "this socket is for services, which cannot operate the node; use admin.socket";
                return Err(HttpError::new(StatusCode::FORBIDDEN, text));
            }
            Access::Read => "can only read",
            Access::Service | Access::Full => "is for services, which cannot operate the node",
        };
        let text = format!("this token {limit}; use the one in the file that {keys} names");
        Err(HttpError::new(StatusCode::FORBIDDEN, text))
    }

    /// Waits until the token no longer gives this access. Cancel-safe.
    pub(crate) async fn revoked(&mut self) {
        let granted = self.access;
        if let Some((header, tokens)) = &mut self.shown
            && tokens.wait_for(|tokens| access(header, tokens) != granted).await.is_ok()
        {
            return;
        }
        std::future::pending().await
    }
}

/// Returns what this value of the header `Authorization` allows. The time that the check takes reveals
/// only the lengths of the tokens.
fn access(header: &HeaderValue, tokens: &AdminTokens) -> Access {
    let (scheme, shown) = header.as_bytes().split_at_checked(BEARER.len()).unwrap_or_default();
    let is_shown = |token: Option<&Token>| {
        scheme.eq_ignore_ascii_case(BEARER)
            && token.is_some_and(|token| are_equal(shown, token.reveal().as_bytes()))
    };
    match [&tokens.full, &tokens.service, &tokens.read].map(Option::as_ref).map(is_shown) {
        [true, ..] => Access::Full,
        [_, true, _] => Access::Service,
        [.., true] => Access::Read,
        _ => Access::None,
    }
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
        let empty = HeaderValue::from_static("Bearer ");
        assert_eq!(access(&empty, &AdminTokens::default()), Access::None);
    }
}
