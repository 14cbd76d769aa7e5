//! What the listeners of this project that open a WebSocket share of HTTP/1. It may change in any release.

use std::net::IpAddr;

/// Whether the values of a header list `token`, in any case (RFC 9110, section 5.6.1).
pub fn lists<'a>(values: impl Iterator<Item = &'a str>, token: &str) -> bool {
    values.flat_map(|value| value.split(',')).any(|item| item.trim().eq_ignore_ascii_case(token))
}

/// Whether a host, with or without a port, is `localhost` or a loopback address.
pub fn is_loopback_host(host_port: &str) -> bool {
    let with_port = host_port.rsplit_once(':').filter(|(_, port)| !port.ends_with(']'));
    let host = with_port.map_or(host_port, |(host, _)| host).trim_matches(['[', ']']);
    host.eq_ignore_ascii_case("localhost")
        || host.parse().is_ok_and(|ip: IpAddr| ip.to_canonical().is_loopback())
}

/// Returns the head of a response with a body of `len` bytes. `headers` are lines with their ends.
pub fn response_head(status: &str, headers: &str, content_type: &str, len: usize) -> String {
    format!(
        "HTTP/1.1 {status}\r\n{headers}Content-Type: {content_type}\r\nContent-Length: {len}\r\n\
         X-Content-Type-Options: nosniff\r\n\r\n"
    )
}

/// The content type of a text that explains a refusal.
pub const PLAIN_TEXT: &str = "text/plain; charset=utf-8";
/// The length at which a head is too long. Browsers send the cookies of the same host, whatever the port.
pub const MAX_HEAD_LEN: usize = 16 << 10;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_token_is_found_in_any_header_and_in_any_case() {
        let values = ["keep-alive", "TE, Upgrade"];
        assert!(lists(values.into_iter(), "upgrade"));
        assert!(!lists(values.into_iter(), "grade"));
    }

    #[test]
    fn a_head_forbids_browsers_to_guess_the_type() {
        assert_eq!(
            response_head("404 Not Found", "Connection: close\r\n", PLAIN_TEXT, 7),
            "HTTP/1.1 404 Not Found\r\nConnection: close\r\nContent-Type: text/plain; charset=utf-8\r\n\
             Content-Length: 7\r\nX-Content-Type-Options: nosniff\r\n\r\n"
        );
    }
}
