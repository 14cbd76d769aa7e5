//! Lets web pages of configured origins use the admin API over TCP (cross-origin resource sharing).
//! Browsers keep all other pages from reading responses, and from sending the token.

use hyper::{
    Response, StatusCode,
    header::{
        ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
        ACCESS_CONTROL_MAX_AGE, HeaderMap, HeaderValue, ORIGIN, VARY,
    },
};

use crate::admin::response::{Body, bytes_response};

/// Returns the origin of the page that has sent a request, if it is one of these.
pub(super) fn allowed_origin(
    headers: &HeaderMap,
    origins: impl FnOnce() -> Vec<Box<str>>,
) -> Option<HeaderValue> {
    let origin = headers.get(ORIGIN)?;
    let is_allowed = origins().iter().any(|allowed| allowed.as_bytes() == origin.as_bytes());
    is_allowed.then(|| origin.clone())
}

/// Returns the response to the question of a browser whether a page may send a request.
pub(super) fn preflight() -> Response<Body> {
    let mut response = bytes_response(StatusCode::NO_CONTENT, "text/plain", "");
    let headers = response.headers_mut();
    headers.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("GET, POST"));
    let allowed = HeaderValue::from_static("authorization, content-type");
    headers.insert(ACCESS_CONTROL_ALLOW_HEADERS, allowed);
    headers.insert(ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("600"));
    response
}

/// Lets the page of `origin` read a response.
pub(super) fn allow(response: &mut Response<Body>, origin: HeaderValue) {
    response.headers_mut().insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    response.headers_mut().insert(VARY, HeaderValue::from_static("origin"));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_listed_origins_are_allowed() {
        let allowed = |origin: &'static str| {
            let headers = [(ORIGIN, HeaderValue::from_static(origin))].into_iter().collect();
            allowed_origin(&headers, || vec!["https://a.example".into()]).is_some()
        };
        assert!(allowed("https://a.example"));
        for other in ["http://a.example", "https://a.example.com", "https://a.example:1", "null"] {
            assert!(!allowed(other), "{other}");
        }
        assert!(allowed_origin(&HeaderMap::new(), || vec!["https://a.example".into()]).is_none());
    }
}
