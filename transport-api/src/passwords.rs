//! Finds the passwords of URLs, so that errors, logs and statuses can leave them out.
//!
//! A text with a password is often one that could not be parsed, since the password has a character that needs
//! encoding. So this follows no grammar: it hides all between the scheme and the last `@`.

use std::{borrow::Cow, net::Ipv4Addr, ops::Range};

/// Returns a text that was meant as an address with `(hidden)` in place of all that may be a login, as in
/// `http://(hidden)@proxy:3128`. The login may be in an option, and may be percent-encoded.
#[doc(hidden)]
pub fn hide_login(addr: &str) -> Cow<'_, str> {
    let Some(at) = find_last(addr, AT_SIGNS) else { return addr.into() };
    let scheme = addr[..at.start].split_once(':');
    // After an encoded scheme, the first colon is a part of the login.
    let scheme = scheme.filter(|(scheme, rest)| rest.starts_with("//") && !scheme.contains('%'));
    let quote = usize::from(addr.starts_with('"'));
    let start = scheme.map_or(quote, |(scheme, _)| scheme.len() + "://".len());
    if start == at.start {
        return addr.into();
    }
    format!("{}(hidden){}", &addr[..start], &addr[at.start..]).into()
}

/// Does the same for a value that may be anything. Without a colon before the `@`, it is a name or a path, and stays.
#[doc(hidden)]
pub fn hide_password(value: &str) -> Cow<'_, str> {
    let before = find_last(value, AT_SIGNS).map_or("", |at| &value[..at.start]);
    if COLONS.iter().any(|colon| before.contains(colon)) { hide_login(value) } else { value.into() }
}

/// As [`hide_password`], for each word of a message or each string of a line of JSON.
#[doc(hidden)]
pub fn hide_passwords(text: &str) -> Cow<'_, str> {
    if find_last(text, AT_SIGNS).is_none() {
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

/// Whether no user would have this name.
fn is_surely_host(name: &str) -> bool {
    name == "localhost" || name.parse::<Ipv4Addr>().is_ok()
}

fn has_port(host: &str) -> bool {
    let is_port = |colon: Range<usize>| host[colon.end..].starts_with(|c: char| c.is_ascii_digit());
    find_last(host, COLONS).is_some_and(is_port)
}

fn find_last(text: &str, forms: &[&str]) -> Option<Range<usize>> {
    let find = |form: &str| text.rfind(form).map(|start| start..start + form.len());
    forms.iter().copied().filter_map(find).max_by_key(|found| found.start)
}

// Each as it is, encoded, and encoded again as the option of an address.
const AT_SIGNS: &[&str] = &["@", "%40", "%2540"];
const COLONS: &[&str] = &[":", "%3a", "%3A", "%253a", "%253A"];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Addr, HostPort, excerpt};

    #[test]
    fn all_up_to_the_last_at_sign_is_hidden() {
        for (pattern, shown) in [
            ("nats://bob:*@hub:7422", "nats://(hidden)@hub:7422"),
            ("nats://*@hub", "nats://(hidden)@hub"),
            ("own://*@hub", "own://(hidden)@hub"),
            ("nats://a:*@one,nats://b:*@two", "nats://(hidden)@two"),
            ("ws://a:1?proxy=http://bob:*@proxy:3128&b=c", "ws://(hidden)@proxy:3128&b=c"),
            ("ws://a:1?proxy=http%3A%2F%2Fbob%3A*%40proxy", "ws://(hidden)%40proxy"),
            ("ws://a:1?proxy=http://bob%253A*%2540proxy", "ws://(hidden)%2540proxy"),
            ("http%3A%2F%2F*%40proxy", "(hidden)%40proxy"),
            ("bob:*@proxy", "(hidden)@proxy"),
        ] {
            for password in ["hunter2", "hü%40nter", "hun@ter", "12/ab", "12?a=b", "a b\"#://c"] {
                assert_eq!(hide_password(&pattern.replace('*', password)), shown);
            }
        }
        assert_eq!(hide_login("token@hub"), "(hidden)@hub");
        assert_eq!(hide_login(r#""token@hub""#), r#""(hidden)@hub""#);
    }

    #[test]
    fn no_error_of_an_address_shows_its_token() {
        for token in ["Xk3vT8", "Xk3vT8/mq9z", "Xk3vT8?mq9z", "bob:Xk3vT8", "bob:12?a=Xk3vT8"] {
            for scheme in ["tcp://", ""] {
                let parsed = format!("{scheme}{token}@localhost").parse::<Addr>();
                let shown = format!("{parsed:?} {:?}", parsed.as_ref().map(HostPort::parse));
                assert!(!shown.contains("Xk3vT8") && !shown.contains("mq9z"), "{shown}");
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
            "unix://@name",
            "app@host:1",
            "/run/credentials/broker@a.service/hub",
            "tcp://a:1 refuses bob@example.com",
            r#"{"address":"tcp://a:1","name":"a@b"}"#,
        ] {
            assert_eq!(hide_passwords(text), text);
        }
    }

    #[test]
    fn errors_and_debug_forms_of_addresses_show_no_password() {
        let long = format!("tcp://bob:{}@host:1", "hunter2".repeat(20));
        assert_eq!(excerpt(&long), "tcp://(hidden)@host:1");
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
