//! Decides which requests come from the browser of the operator.

use hyper::{
    Method,
    header::{COOKIE, HOST, HeaderMap, HeaderName, ORIGIN},
};
use rand::{RngExt, rng};
use rumormill_primitives::sync::Mutex;

use crate::admin::auth::are_equal;

/// The secrets of a live page, and the checks of its requests.
///
/// Cookies are sent to all ports of a host, so a server of another user on this machine could get
/// them. This one belongs to a path that no other server knows.
#[derive(Debug)]
pub(super) struct Gate {
    port: u16,
    /// The first part of all paths of the page.
    folder: String,
    cookie: String,
    /// Opens the page, and is taken by the first request that has it.
    token: Mutex<Option<String>>,
}

/// What a request may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Admitted<'a> {
    /// The cookie, since the request has the token.
    Cookie,
    /// What is at this path below the folder.
    Path(&'a str),
}

/// Why a request is refused. The text tells the operator what to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum Refused {
    #[error("this server has only the names 127.0.0.1 and localhost; use the address as printed")]
    Host,
    #[error("the page may be used only by itself, not by other sites")]
    Origin,
    #[error(
        "this address does not open the page, or has opened it before; start `rumormill dashboard` \
         again, and use the address that it prints"
    )]
    Secret,
}

impl Gate {
    pub(super) fn new(port: u16) -> Self {
        let [folder, cookie, token] = [(); 3].map(|()| format!("{:032x}", rng().random::<u128>()));
        Self { port, folder, cookie, token: Mutex::new(Some(token)) }
    }

    /// The address that opens the page. It must be read before that.
    pub(super) fn url(&self) -> String {
        let token = self.token.lock();
        let token = token.as_deref().unwrap_or_default();
        format!("http://127.0.0.1:{}{OPEN}?token={token}", self.port)
    }

    /// The path of the page, with a slash at both ends.
    pub(super) fn path(&self) -> String {
        format!("/{}/", self.folder)
    }

    /// The value of `Set-Cookie`.
    pub(super) fn set_cookie(&self) -> String {
        let path = self.path();
        format!("{COOKIE_NAME}={}; Path={path}; HttpOnly; SameSite=Strict", self.cookie)
    }

    /// Checks a request.
    pub(super) fn admit<'a>(
        &self,
        method: &Method,
        path: &'a str,
        query: &str,
        headers: &HeaderMap,
    ) -> Result<Admitted<'a>, Refused> {
        let header = |name: HeaderName| headers.get(name).map(|value| value.as_bytes());
        // Another name could be one of a site that lets it resolve to this machine.
        let names = ["127.0.0.1", "localhost"].map(|name| format!("{name}:{}", self.port));
        let host = names.iter().find(|name| header(HOST) == Some(name.as_bytes()));
        let own_origin = format!("http://{}", host.ok_or(Refused::Host)?);
        match header(ORIGIN) {
            Some(origin) if origin == own_origin.as_bytes() => (),
            // Browsers name the origin of all requests that change something.
            None if method == Method::GET => (),
            _ => return Err(Refused::Origin),
        }
        if path == OPEN {
            return self.take_token(query).then_some(Admitted::Cookie).ok_or(Refused::Secret);
        }
        let folder =
            path.strip_prefix('/').and_then(|path| path.split_at_checked(self.folder.len()));
        let below =
            folder.filter(|(folder, _)| are_equal(folder.as_bytes(), self.folder.as_bytes()));
        let below = below.map(|(_, below)| below).filter(|below| below.starts_with('/'));
        below.filter(|_| self.has_cookie(headers)).map(Admitted::Path).ok_or(Refused::Secret)
    }

    fn take_token(&self, query: &str) -> bool {
        let shown = query.strip_prefix("token=").unwrap_or_default();
        let mut token = self.token.lock();
        token.take_if(|token| are_equal(shown.as_bytes(), token.as_bytes())).is_some()
    }

    fn has_cookie(&self, headers: &HeaderMap) -> bool {
        let cookies = headers.get_all(COOKIE).iter().filter_map(|value| value.to_str().ok());
        let mut pairs = cookies.flat_map(|all| all.split(';')).filter_map(|it| it.split_once('='));
        pairs.any(|(name, value)| {
            name.trim() == COOKIE_NAME && are_equal(value.trim().as_bytes(), self.cookie.as_bytes())
        })
    }
}

const OPEN: &str = "/open";
const COOKIE_NAME: &str = "rumormill";

#[cfg(test)]
mod tests {
    use std::slice::from_ref;

    use hyper::header::HeaderValue;

    use super::*;

    fn headers(pairs: &[(HeaderName, &str)]) -> HeaderMap {
        let pairs = pairs.iter();
        pairs.map(|(name, value)| (name.clone(), HeaderValue::from_str(value).unwrap())).collect()
    }

    #[test]
    fn the_token_opens_the_page_once() {
        let gate = Gate::new(80);
        let url = gate.url();
        let (_, query) = url.split_once('?').unwrap();
        let host = headers(&[(HOST, "127.0.0.1:80")]);
        let open = |query| gate.admit(&Method::GET, "/open", query, &host);
        assert_eq!(open("token="), Err(Refused::Secret));
        assert_eq!(open(query), Ok(Admitted::Cookie));
        assert_eq!(open(query), Err(Refused::Secret));
        assert_eq!(open("token="), Err(Refused::Secret));
    }

    #[test]
    fn a_request_needs_the_cookie_the_folder_the_host_and_the_origin() {
        let gate = Gate::new(80);
        let cookie = gate.set_cookie();
        let (cookie, rest) = cookie.split_once(';').unwrap();
        assert!(rest.contains("HttpOnly") && rest.contains("SameSite=Strict"));
        assert!(rest.contains(&format!("Path={};", gate.path())), "{rest}");
        let cookie = format!("other=1; {cookie}");
        let path = gate.path() + "members";
        let (host, own) = ((HOST, "localhost:80"), (ORIGIN, "http://localhost:80"));
        let admit =
            |method, path, pairs: &[_]| gate.admit(&method, path, "", &headers(pairs)).err();
        let cookie = (COOKIE, &*cookie);
        assert_eq!(admit(Method::GET, &path, &[host.clone(), cookie.clone()]), None);
        assert_eq!(admit(Method::POST, &path, &[host.clone(), cookie.clone(), own.clone()]), None);
        assert_eq!(admit(Method::GET, &path, from_ref(&host)), Some(Refused::Secret));
        let wrong = (COOKIE, "rumormill=0");
        assert_eq!(admit(Method::GET, &path, &[host.clone(), wrong]), Some(Refused::Secret));
        let elsewhere = Gate::new(80).path() + "members";
        for path in ["/members", "/", "", "/x/members", &elsewhere] {
            let refused = admit(Method::GET, path, &[host.clone(), cookie.clone()]);
            assert_eq!(refused, Some(Refused::Secret), "{path}");
        }
        for host in ["evil.example:80", "127.0.0.1", "127.0.0.1:81", "0.0.0.0:80"] {
            let refused = admit(Method::GET, &path, &[(HOST, host), cookie.clone()]);
            assert_eq!(refused, Some(Refused::Host), "{host}");
        }
        assert_eq!(admit(Method::GET, &path, from_ref(&cookie)), Some(Refused::Host));
        for origin in ["http://evil.example", "null", "http://127.0.0.1:80", "https://localhost:80"]
        {
            let refused =
                admit(Method::GET, &path, &[host.clone(), cookie.clone(), (ORIGIN, origin)]);
            assert_eq!(refused, Some(Refused::Origin), "{origin}");
        }
        let refused = admit(Method::POST, &path, &[host, cookie]);
        assert_eq!(refused, Some(Refused::Origin), "a change without an origin");
    }
}
