//! Finds the passwords of URLs, so that errors, logs and statuses can leave them out.
//!
//! A text with a password is often one that could not be parsed, since the password has a character that needs
//! encoding. So this follows no grammar: it hides all between the scheme and the last `@`.

use std::{borrow::Cow, net::Ipv4Addr, ops::Range};

/// Returns a text that was meant as an address with `(hidden)` in place of all that may be a login, as in
/// `http://(hidden)@proxy:3128`. The login may be in an option, and may be percent-encoded.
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
pub fn hide_password(value: &str) -> Cow<'_, str> {
    let before = find_last(value, AT_SIGNS).map_or("", |at| &value[..at.start]);
    if COLONS.iter().any(|colon| before.contains(colon)) { hide_login(value) } else { value.into() }
}

/// As [`hide_password`], for each word of a message or each string of a line of JSON.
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
pub fn has_split_password(addr: &str) -> bool {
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
