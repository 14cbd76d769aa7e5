//! Finds the passwords of URLs, so that errors, logs and statuses can leave them out.
//!
//! A text with a password is often one that could not be parsed, since the password has a character that needs
//! encoding. So this follows no grammar, and hides too much rather than too little.

use std::{borrow::Cow, net::Ipv4Addr, ops::Range};

/// Returns one value with `(hidden)` in place of each password, as in `http://bob:(hidden)@proxy:3128`. The URL may
/// be an option of another one, and may be percent-encoded.
#[doc(hidden)]
pub fn hide_password(value: &str) -> Cow<'_, str> {
    if !may_have_password(value) {
        return value.into();
    }
    // The offsets in both texts are the same.
    let lower = value.to_ascii_lowercase();
    let mut shown = String::new();
    let mut copied = 0;
    let mut start = 0;
    let mut scheme = None;
    loop {
        let rest = &lower[start..];
        let separator = find_first(rest, SCHEME_ENDS);
        let part = &rest[..separator.as_ref().map_or(rest.len(), |it| it.start)];
        if let Some(password) = find_password(scheme, part) {
            shown.extend([&value[copied..start + password.start], "(hidden)"]);
            copied = start + password.end;
        }
        let Some(separator) = separator else { break };
        scheme = part.rsplit(|c: char| !c.is_ascii_alphanumeric() && !"+-".contains(c)).next();
        start += separator.end;
    }
    if shown.is_empty() { value.into() } else { (shown + &value[copied..]).into() }
}

/// As [`hide_password`], for each word of a message or each string of a line of JSON.
#[doc(hidden)]
pub fn hide_passwords(text: &str) -> Cow<'_, str> {
    if !may_have_password(text) {
        return text.into();
    }
    let mut is_escaped = false;
    let ends_word = |c: char| {
        let is_end = c.is_whitespace() || (c == '"' && !is_escaped);
        is_escaped = c == '\\' && !is_escaped;
        is_end
    };
    text.split_inclusive(ends_word).map(hide_password).collect::<String>().into()
}

/// Whether a password in an address has a `?` or `&` at which the parser would split it. No later error could tell
/// that the host or the options that it quotes are parts of a password.
pub(crate) fn has_split_password(addr: &str) -> bool {
    let Some((_, tail)) = addr.split_once("://") else { return false };
    let Some((rest, mut options)) = tail.split_once('?') else { return false };
    // `hub:7422?name=edge@site` is an ordinary address, so a password that begins like a port needs the real one.
    let (_, port) = rest.split('/').next().and_then(|it| it.split_once(':')).unwrap_or_default();
    if host_of_login(rest, options)
        .is_some_and(|host| has_port(host) || port.parse::<u16>().is_err())
    {
        return true;
    }
    while let Some((option, later)) = options.split_once('&') {
        let value = option.split_once('=').map_or(option, |(_, value)| value);
        let is_split = match value.rsplit_once("://") {
            // The `@` may be in the path of a later option, as in `ca=/etc/ops@corp/ca.pem`.
            Some((_, login)) => host_of_login(login, later)
                .is_some_and(|host| has_port(host) || !later.contains("=/")),
            // Without a scheme, only a port shows that the value is an address.
            None => host_of_login(value, later).is_some_and(has_port),
        };
        if is_split {
            return true;
        }
        options = later;
    }
    false
}

/// Returns the host behind the password, if `begin` can be a user with the beginning of one that ends in `later`.
fn host_of_login<'a>(begin: &str, later: &'a str) -> Option<&'a str> {
    let (user, password) = begin.split_once(':')?;
    let is_drive = user.len() == 1 && password.starts_with(['/', '\\']);
    let is_complete = begin.rsplit_once('@').is_some_and(|(_, host)| has_port(host));
    if is_drive || is_complete || user.contains(['/', '[']) || is_surely_host(user) {
        return None;
    }
    // An `@` behind a further scheme belongs to that URL.
    let (_, after) = later.split("://").next()?.rsplit_once('@')?;
    after.split(['/', '?', '&']).next()
}

fn may_have_password(text: &str) -> bool {
    AT_SIGNS.iter().any(|sign| text.contains(sign))
}

/// Returns the password in what follows a scheme, or in a text without one.
fn find_password(scheme: Option<&str>, part: &str) -> Option<Range<usize>> {
    let at = find_last(part, AT_SIGNS)?;
    let (user, host) = (&part[..at.start], &part[at.end..]);
    let skipped = scheme.and_then(|_| end_of_host(user, host)).unwrap_or(0);
    let colon = find_first(&user[skipped..], COLONS);
    let start = match (scheme, colon) {
        (Some(_), Some(colon)) => skipped + colon.end,
        (Some(scheme), None)
            if skipped == 0
                && takes_token(scheme)
                && (has_port(host) || !user.contains(['?', '/'])) =>
        {
            0
        }
        // Without the port, it may be the name in a certificate, as in `name:bob@example.com`.
        (None, Some(colon)) if has_port(host) && !user.contains(char::is_whitespace) => colon.end,
        _ => return None,
    };
    (start < at.start).then_some(start..at.start)
}

/// Returns the end of a host and its port in the text before an `@`. That sign is then in a path or an option, as
/// in `ws://host:80/@team`, or is the scope 40 of an IPv6 address.
fn end_of_host(before: &str, after: &str) -> Option<usize> {
    let end = before.find(|c: char| "/?,".contains(c) || c.is_whitespace());
    if before.starts_with('[') {
        return end.or(Some(before.len()));
    }
    let (host_port, rest) = before.split_at(end?);
    let (host, port) = host_port.split_once(':')?;
    // A password may begin like a port, so the rest has to show that this is none.
    let is_no_password = match rest.split_at_checked(1) {
        Some(("/", path)) => path.is_empty() || is_surely_host(host) || host.contains('.'),
        Some(("?", options)) => {
            let has_file_or_login = options
                .split_once('=')
                .is_some_and(|(_, it)| it.starts_with('/') || it.contains(':'));
            has_file_or_login
                || is_surely_host(host)
                || (host.contains('.') && options.contains('='))
        }
        _ => true,
    };
    end.filter(|_| port.parse::<u16>().is_ok() && !has_port(after) && is_no_password)
}

/// Whether no user would have this name.
fn is_surely_host(name: &str) -> bool {
    name == "localhost" || name.parse::<Ipv4Addr>().is_ok()
}

/// Whether a user without a password is a token. For other schemes it is a name or a public key.
fn takes_token(scheme: &str) -> bool {
    ["http", "nats", "socks", "tls", "ws"].iter().any(|known| scheme.contains(known))
}

fn has_port(host: &str) -> bool {
    let is_port = |colon: Range<usize>| host[colon.end..].starts_with(|c: char| c.is_ascii_digit());
    find_last(host, COLONS).is_some_and(is_port)
}

fn find_first(text: &str, forms: [&str; 3]) -> Option<Range<usize>> {
    let find = |form: &str| text.find(form).map(|start| start..start + form.len());
    forms.into_iter().filter_map(find).min_by_key(|found| found.start)
}

fn find_last(text: &str, forms: [&str; 3]) -> Option<Range<usize>> {
    let find = |form: &str| text.rfind(form).map(|start| start..start + form.len());
    forms.into_iter().filter_map(find).max_by_key(|found| found.start)
}

// Each as it is, encoded, and encoded again as the option of an address.
const AT_SIGNS: [&str; 3] = ["@", "%40", "%2540"];
const COLONS: [&str; 3] = [":", "%3a", "%253a"];
const SCHEME_ENDS: [&str; 3] = ["://", "%3a%2f%2f", "%253a%252f%252f"];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Addr, HostPort, excerpt};

    #[test]
    fn passwords_are_hidden_in_any_form() {
        for pattern in [
            "nats://bob:*@hub:7422",
            "nats://*@hub",
            "nats://a:*@one,nats://b:*@two",
            "ws://a:1?proxy=http://bob:*@proxy:3128&b=c",
            "ws://a:1?proxy=http%3A%2F%2Fbob%3A*%40proxy",
            "ws://a:1?proxy=http://bob%253A*%2540proxy",
            "ws://a:1?proxy=bob:*@proxy",
            "ws://[::1]:1?proxy=bob:*@proxy",
            "bob:*@proxy:3128",
        ] {
            for password in ["hunter2", "hü%40nter", "hun@ter"] {
                let text = pattern.replace('*', password);
                assert_eq!(hide_password(&text), pattern.replace('*', "(hidden)"));
            }
        }
        assert_eq!(hide_password("x://bob:a b\"/?#:c@host"), "x://bob:(hidden)@host");
        assert_eq!(hide_password("nats://to?k/en@hub:7422"), "nats://(hidden)@hub:7422");
        assert_eq!(hide_password("x://bob:12/ab@host:1"), "x://bob:(hidden)@host:1");
    }

    #[test]
    fn a_password_that_begins_like_a_port_is_hidden() {
        for password in ["12/hunter2", "12/a:hunter2", "12/hunter2/", "12?hunter2", "12?a=hunter2"]
        {
            for host in ["localhost", "hub.example", "hub:1"] {
                let text = format!("nats://bob:{password}@{host}");
                assert_eq!(hide_password(&text), format!("nats://bob:(hidden)@{host}"));
            }
        }
    }

    #[test]
    fn an_address_is_refused_if_its_password_would_be_split() {
        for pattern in [
            "nats://bob:*@hub:7422",
            "nats://bob:*@hub?a=b",
            "ws://127.0.0.1:1?proxy=http://bob:*@proxy:3128",
            "ws://a:1?b=c&proxy=http://bob:*@proxy&d=e",
            "ws://127.0.0.1:1?proxy=bob:*@proxy:3128",
        ] {
            for password in
                ["xk3?mq=9z&yw=7v", "xk3/?yw=7v&mq=9z", "xk3@7v?yw=&mq=9z", "?xk3=&mq=9z"]
            {
                let text = pattern.replace('*', password);
                let error = format!("{:?}", text.parse::<Addr>().expect_err(&text));
                for part in ["xk3", "mq", "9z", "yw", "7v"] {
                    assert!(!error.contains(part), "{text}: {error}");
                }
            }
        }
    }

    #[test]
    fn no_option_is_named_that_may_be_a_part_of_a_password() {
        let nested = "ws://a:1?proxy=http://bob:12&mq=9z@proxy".parse::<Addr>().unwrap_err();
        let addr: Addr = "ws://bob:12?mq=9z@host".parse().unwrap();
        let shown = format!("{nested:?} {addr:?} {:?}", addr.options().check(&[]));
        assert!(!shown.contains("mq") && !shown.contains("9z"), "{shown}");
    }

    #[test]
    fn options_may_have_an_at_sign() {
        for text in [
            "stdio://ssh?args=bob@host:22",
            "stdio://C:/bin/ssh.exe?args=bob@host",
            "unix:///run/a:b?owner=bob@host",
            "nats://hub:7422?name=edge@site",
            "own://10.0.0.1:1?via=bob@jump:22",
            "own://[::1]:1?via=bob@jump:22",
            "own://a:1?a=b:c&name=bob@example.com",
            "own://a:b?name=bob%40example.com",
            "wss://gw.example:443?proxy=http://p:3128&ca=/etc/ops@corp/ca.pem",
            "own://a?name=bob@example.com&a=http://b:c",
        ] {
            let addr: Addr = text.parse().expect(text);
            assert_eq!(addr.to_string().parse::<Addr>().expect(text), addr);
        }
    }

    #[test]
    fn other_texts_stay() {
        for text in [
            "own://key@host:1",
            "unix://@name",
            "name:bob@example.com",
            "stdio://ssh?args=bob@host",
            "ws://example.com/@team",
            "ws://example.com:80/@team",
            "ws://example.com:80/team/@ops",
            "nats://hub:7422?auth=/run/credentials/broker@a.service/hub",
            "tcp://[fe80::1%40]:1",
            "ws://[fe80::1%2540]:1",
            "tcp://a:1,node1abc@tcp://b:1",
            "tcp://a:1 refuses bob@example.com",
            r#"{"address":"tcp://a:1","name":"a@b"}"#,
        ] {
            assert_eq!(hide_passwords(text), text);
        }
        let sentence = "see http://a:1 or ask bob@example.com";
        assert_eq!(excerpt(sentence), sentence);
    }

    #[test]
    fn errors_and_debug_forms_of_addresses_show_no_password() {
        let long = format!("tcp://bob:{}@host:1", "hunter2".repeat(20));
        assert_eq!(excerpt(&long), "tcp://bob:(hidden)@host:1");
        for password in ["hunter2", "a?hunter2", "a hunter2", "%hunter2", "a/hunter2"] {
            for host in ["host", "host:1", "[::1]:1"] {
                let parsed = format!("tcp://bob:{password}@{host}").parse::<Addr>();
                let error = parsed.as_ref().ok().map(HostPort::parse);
                let shown = format!("{parsed:?} {error:?}");
                assert!(!shown.contains("hunter2"), "{shown}");
            }
        }
        let addr: Addr = "ws://a:1?proxy=http://bob:hunter2@proxy".parse().unwrap();
        assert!(!format!("{addr:?} {:?}", addr.options()).contains("hunter2"));
        assert_eq!(addr.to_string().parse::<Addr>().unwrap(), addr);
    }
}
