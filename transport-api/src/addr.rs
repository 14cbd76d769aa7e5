//! Addresses of transports: `scheme://rest?option=value`.

use std::{
    borrow::Cow,
    fmt,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    str::FromStr,
    sync::Arc,
};

use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use rumormill_primitives::passwords::{has_split_password, hide_login};

use crate::{AddrSyntax, Error, NodeId, Options, Result, excerpt};

/// An address of any transport: `scheme://rest?option=value&option=value`.
///
/// The scheme is the name of the transport in the registry. Only that transport interprets `rest`
/// and the options. A transport whose `rest` begins with a host parses it with its
/// [`AddrSyntax`].
///
/// # Text form
/// - `scheme`: a lower-case letter, then lower-case letters, digits, `+`, `-` or `.`; at most
///   [`Addr::MAX_SCHEME`] bytes.
/// - `rest`: anything up to the first `?`, perhaps empty. `?`, `%` and white space in it are
///   percent-encoded (`unix:///run/a%3Fb.sock`). [`rest`](Self::rest) returns it decoded, and
///   `Display` encodes it again. Only the `%` before the network interface of an IPv6 address may
///   stay as other programs print it: `tcp://[fe80::1%eth0]:7946`.
/// - options: `key=value` joined by `&`, each key once. Values are percent-encoded in the same way, and so is an `@`
///   that would look like the end of a password, as in `own://user:a?b=c%40host`.
/// - The whole address is at most [`Addr::MAX_LEN`] bytes of UTF-8 without control characters,
///   encoded or not, because peers send addresses and they end up in logs.
///
/// A transport may allow a [`path`](Self::path), and may have a default port, as in `wss://example.com/events`.
///
/// Two addresses are equal if their decoded parts and their [`name`](Self::name)s are equal.
/// The order of options does not matter.
///
/// ```
/// # mod rumormill { pub use rumormill_transport_api::Addr; }
/// use rumormill::Addr;
///
/// let addr: Addr = "unix:///run/app.sock?mode=0660".parse()?;
/// assert_eq!((addr.scheme(), addr.rest()), ("unix", "/run/app.sock"));
/// assert_eq!(addr.options().get("mode"), Some("0660"));
///
/// let error = "127.0.0.1:7946".parse::<Addr>().unwrap_err().to_string();
/// assert!(error.contains("tcp://127.0.0.1:7946"), "{error}");
/// # Ok::<(), rumormill_transport_api::Error>(())
/// ```
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Addr {
    scheme: Arc<str>,
    rest: Arc<str>,
    /// `None` if it would be empty. Most addresses have none, and errors that hold an address stay small.
    extra: Option<Box<Extra>>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct Extra {
    options: Options,
    name: Option<ResolvedName>,
}

/// The name that was resolved to the socket address in `rest`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct ResolvedName {
    /// With its port if it had one.
    host: Box<str>,
    is_pinned: bool,
}

/// The purpose of an address. A transport may take an address for one purpose only: port 0 can be
/// listened on, but not dialled.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
#[non_exhaustive]
pub enum AddrUse {
    /// To dial a peer.
    Dial,
    /// To dial a peer at an address that another program has sent: in a member's record, for example, or
    /// in a request to an API. An attacker may have chosen it, so a transport refuses those whose dial does
    /// more than to connect, such as starting a program.
    DialReceived,
    /// To listen for peers.
    Listen,
}

impl Addr {
    /// The maximum length of an address in its text form, in bytes.
    pub const MAX_LEN: usize = 1024;
    /// The maximum length of a scheme, in bytes.
    pub const MAX_SCHEME: usize = 32;

    /// Creates an address without options from its decoded parts.
    ///
    /// # Errors
    /// [`Error::Address`] if the scheme is malformed, `rest` holds a control character, or the
    /// text form would exceed [`Addr::MAX_LEN`].
    pub fn new(scheme: &str, rest: &str) -> Result<Self> {
        let addr = Self { scheme: scheme.into(), rest: rest.into(), extra: None };
        addr.check().map_err(|problem| Error::address(format!("{scheme}://{rest}"), problem))?;
        Ok(addr)
    }

    /// Returns the scheme, which is the name of the transport.
    pub fn scheme(&self) -> &str {
        &self.scheme
    }

    /// Returns the part between `://` and `?`, decoded.
    pub fn rest(&self) -> &str {
        &self.rest
    }

    /// Returns the options behind `?`.
    pub fn options(&self) -> &Options {
        static NONE: Options = Options::new();
        self.extra.as_ref().map_or(&NONE, |extra| &extra.options)
    }

    /// Returns this address without its options.
    ///
    /// Addresses that peers advertise are used in this form: only the local operator chooses
    /// options.
    #[must_use]
    pub fn without_options(mut self) -> Self {
        self.extra = Extra::of(Options::new(), self.extra.and_then(|extra| extra.name));
        self
    }

    /// Returns this address with the option `expect`, by which a pool or a broker's client knows the id of its
    /// server. A listener and a plain [dial](crate::Transport::dial) do not take that option.
    ///
    /// ```
    /// # mod rumormill { pub use rumormill_transport_api::{Addr, NodeId}; }
    /// # let id = rumormill::NodeId([1; 32]);
    /// let addr: rumormill::Addr = "tls://broker.example:4323".parse()?;
    /// assert_eq!(addr.expecting(id)?.to_string(), format!("tls://broker.example:4323?expect={id}"));
    /// # Ok::<(), rumormill_transport_api::Error>(())
    /// ```
    ///
    /// # Errors
    /// [`Error::Address`] if the text form would exceed [`Addr::MAX_LEN`].
    pub fn expecting(&self, node: NodeId) -> Result<Self> {
        let mut options = self.options().clone();
        options.insert(EXPECT, node.to_string());
        let addr = self.with_options(options);
        addr.check().map_err(|problem| addr.malformed(problem))?;
        Ok(addr)
    }

    /// Splits the option `expect` off, if the address has it.
    pub(crate) fn split_expected(&self) -> Result<Option<(Self, NodeId)>> {
        let Some(node) = self.options().get(EXPECT) else { return Ok(None) };
        let malformed = |error| Error::option(EXPECT, format!("needs the server's id: {error}"));
        let node = node.parse().map_err(malformed)?;
        let others = self.options().iter().filter(|(key, _)| *key != EXPECT).collect();
        Ok(Some((self.with_options(others), node)))
    }

    pub(crate) fn with_options(&self, options: Options) -> Self {
        Self { extra: Extra::of(options, self.resolved_name().cloned()), ..self.clone() }
    }

    /// Returns the text form for errors, logs and statuses: with `(hidden)` in place of all that may be a login.
    /// `Display` keeps the password, so that its text can be parsed again.
    pub fn redacted(&self) -> String {
        hide_login(&self.to_string()).into_owned()
    }

    /// Returns an [`Error::Address`] about this address, for the transport that interprets `rest`.
    pub fn malformed(&self, problem: impl Into<String>) -> Error {
        Error::address(self.to_string(), problem)
    }

    fn parse(text: &str) -> std::result::Result<Self, String> {
        if Self::MAX_LEN < text.len() {
            return Err(format!("is {} bytes long; the limit is {}", text.len(), Self::MAX_LEN));
        }
        let Some((scheme, tail)) = text.split_once("://") else {
            return Err(missing_scheme(text));
        };
        let (rest, options) = match tail.split_once('?') {
            Some((rest, options)) => (rest, parse_options(options)?),
            None => (tail, Options::default()),
        };
        let rest = decode(&encode_interface(rest))?.into();
        let addr = Self { scheme: scheme.into(), rest, extra: Extra::of(options, None) };
        addr.check()?;
        Ok(addr)
    }

    fn check(&self) -> std::result::Result<(), String> {
        check_scheme(&self.scheme)?;
        check_printable(&self.rest)?;
        for (key, value) in self.options().iter() {
            check_key(key)?;
            check_printable(value)?;
        }
        match self.to_string().len() {
            len if Self::MAX_LEN < len => {
                Err(format!("is {len} bytes long when encoded; the limit is {}", Self::MAX_LEN))
            }
            _ => Ok(()),
        }
    }

    /// Returns the path: what follows the host in `wss://example.com/events`. For `ws`, `wss` and `wt`, and
    /// wrappers such as `x+ws`, it may be in the option `path` instead.
    ///
    /// This does not ask the transport. A transport itself calls [`AddrSyntax::path`].
    pub fn path(&self) -> Option<&str> {
        self.path_of(self.split_path().1, self.has_path_option())
    }

    /// Chooses between the path behind the host and that in the option `path`.
    pub(crate) fn path_of<'a>(&'a self, behind_host: &'a str, has_option: bool) -> Option<&'a str> {
        match (behind_host, self.options().get("path").filter(|_| has_option)) {
            ("", option) | ("/", option @ Some(_)) => option,
            (path, _) => Some(path),
        }
    }

    /// Returns this address with another scheme, for a transport that wraps another one.
    ///
    /// Unlike the text form, this keeps the [`name`](Self::name) of a resolved host, which the inner transport may
    /// need for a certificate or a proxy.
    ///
    /// ```
    /// # mod rumormill { pub use rumormill_transport_api::Addr; }
    /// use rumormill::Addr;
    ///
    /// let addr: Addr = "logged+wss://example.com:443/events".parse()?;
    /// let inner = addr.resolved_to(([192, 0, 2, 7], 443).into())?.with_scheme("wss")?;
    /// assert_eq!(inner.to_string(), "wss://192.0.2.7:443/events");
    /// assert_eq!(inner.name(), Some("example.com"));
    /// # Ok::<(), rumormill_transport_api::Error>(())
    /// ```
    ///
    /// # Errors
    /// As [`Addr::new`].
    pub fn with_scheme(&self, scheme: &str) -> Result<Self> {
        let mut addr = Self { scheme: scheme.into(), ..self.clone() };
        if self.path().is_some() && addr.path().is_none() {
            // It was in the option `path`, which means nothing for the new scheme.
            addr.rest = self.for_peers().rest;
        }
        addr.check().map_err(|problem| addr.malformed(problem))?;
        Ok(addr)
    }

    /// Returns this address with another `host:port`, and the same path and options.
    ///
    /// # Errors
    /// As [`Addr::new`].
    pub fn with_host(&self, host_port: &str) -> Result<Self> {
        let rest = format!("{host_port}{}", self.split_path().1).into();
        let addr = Self {
            scheme: self.scheme.clone(),
            rest,
            extra: Extra::of(self.options().clone(), None),
        };
        addr.check().map_err(|problem| addr.malformed(problem))?;
        Ok(addr)
    }

    /// Returns the address that dials `socket`, one of those to which the host name of this address
    /// resolves.
    ///
    /// The result has `socket` as its host, and keeps the name as its [`name`](Self::name). So a
    /// transport connects to that socket, but requests and verifies the name.
    ///
    /// ```
    /// # mod rumormill { pub use rumormill_transport_api::Addr; }
    /// use rumormill::Addr;
    ///
    /// let addr: Addr = "wss://example.com/events".parse()?;
    /// let resolved = addr.resolved_to(([192, 0, 2, 7], 443).into())?;
    /// assert_eq!(resolved.to_string(), "wss://192.0.2.7:443/events");
    /// assert_eq!(resolved.name(), Some("example.com"));
    /// # Ok::<(), rumormill_transport_api::Error>(())
    /// ```
    ///
    /// # Errors
    /// As [`Addr::new`].
    pub fn resolved_to(&self, socket: SocketAddr) -> Result<Self> {
        let host_port = self.split_path().0;
        let host = host_port.split(':').next().unwrap_or_default();
        let is_valid = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        let is_name =
            !host.is_empty() && host.chars().all(is_valid) && host.parse::<Ipv4Addr>().is_err();
        let name = is_name.then(|| ResolvedName { host: host_port.into(), is_pinned: false });
        let name = name.or_else(|| self.resolved_name().cloned());
        let extra = Extra::of(self.options().clone(), name);
        Ok(Self { extra, ..self.with_host(&socket.to_string())? })
    }

    /// Returns the host name that [`resolved_to`](Self::resolved_to) has replaced. It is not part of
    /// the text form.
    pub fn name(&self) -> Option<&str> {
        self.resolved_host()?.split(':').next()
    }

    /// Marks a [resolved](Self::resolved_to) address whose IP address a dial policy has checked.
    #[must_use]
    pub fn pinned(mut self) -> Self {
        if let Some(name) = self.extra.as_mut().and_then(|extra| extra.name.as_mut()) {
            name.is_pinned = true;
        }
        self
    }

    /// Whether a dial policy has checked the IP address, and its [`name`](Self::name) is not trusted. A transport
    /// still verifies that name, but asks a proxy for the IP address, since a second look-up may yield another.
    pub fn is_pinned(&self) -> bool {
        self.resolved_name().is_some_and(|name| name.is_pinned)
    }

    /// Returns the form of a listener's address to advertise. It has no options, since only the local
    /// operator chooses them. The option `path` moves behind the host.
    #[must_use]
    pub fn for_peers(&self) -> Self {
        let plain = self.clone().without_options();
        // For a plug-in, even a final slash may have a meaning.
        let is_default = |path: &str| path == "/" && AddrSyntax::assumed(self).is_url();
        let path = self.path().filter(|path| path.starts_with('/') && !is_default(path));
        let rest = format!("{}{}", self.split_path().0, path.unwrap_or_default());
        Self::new(&self.scheme, &rest).unwrap_or(plain)
    }

    pub(crate) fn resolved_host(&self) -> Option<&str> {
        Some(&self.resolved_name()?.host)
    }

    fn resolved_name(&self) -> Option<&ResolvedName> {
        self.extra.as_ref()?.name.as_ref()
    }

    /// Splits the rest into the host with its port, and the path, which may be empty.
    pub(crate) fn split_path(&self) -> (&str, &str) {
        AddrSyntax::assumed(self).split(self)
    }

    /// Returns this address with `path` behind its host, and the same options.
    pub(crate) fn with_path(&self, path: &str) -> Option<Self> {
        let addr = Self { rest: format!("{}{path}", self.split_path().0).into(), ..self.clone() };
        (path.starts_with('/') && addr.check().is_ok()).then_some(addr)
    }
}

impl Extra {
    fn of(options: Options, name: Option<ResolvedName>) -> Option<Box<Self>> {
        (!options.is_empty() || name.is_some()).then(|| Box::new(Self { options, name }))
    }
}

impl FromStr for Addr {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        if has_split_password(text) {
            let problem = "has a password with a character to percent-encode, or an '@' in an option; write '?' as %3F, '&' as %26 and '@' as %40";
            return Err(Error::address(text, problem));
        }
        Self::parse(text).map_err(|problem| {
            // A problem quotes parts of the text, which may be parts of a password.
            let problem = match hide_login(text) {
                Cow::Borrowed(_) => problem,
                Cow::Owned(hidden) => Self::parse(&hidden).err().unwrap_or_else(|| {
                    "has a password that is too long, or has a character to percent-encode".into()
                }),
            };
            Error::address(text, problem)
        })
    }
}

impl fmt::Display for Addr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.options().is_empty() {
            return write!(f, "{}://{}", self.scheme, encode(&self.rest));
        }
        let pair = |(key, value)| format!("{key}={}", utf8_percent_encode(value, RESERVED));
        let options = self.options().iter().map(pair).collect::<Vec<_>>().join("&");
        let base = format!("{}://{}", self.scheme, encode(&self.rest));
        let text = format!("{base}?{options}");
        // The parser would take the `@` for the end of a password, and refuse the address.
        if has_split_password(&text) {
            return write!(f, "{base}?{}", options.replace('@', "%40"));
        }
        f.write_str(&text)
    }
}

impl fmt::Debug for Addr {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Addr({})", self.redacted())
    }
}

/// Says what is wrong with a text without `://`, and what to write instead.
fn missing_scheme(text: &str) -> String {
    let shown = excerpt(text);
    let scheme = text.split(|c: char| !is_scheme_char(c)).next().unwrap_or_default();
    let is_valid_scheme = check_scheme(scheme).is_ok();
    let tail = text.get(scheme.len()..).unwrap_or_default();
    if text.is_empty() {
        return "is empty; write scheme://…, for example tcp://127.0.0.1:7946".into();
    }
    if text.contains(|c: char| c.is_whitespace() || c.is_control()) {
        return "is no address; write scheme://…, without white space".into();
    }
    if is_valid_scheme && tail.starts_with(":/") {
        return "has one slash too few; write scheme://…, as in tcp://127.0.0.1:7946 or unix:///run/app.sock".into();
    }
    if is_valid_scheme && (tail.starts_with("//") || tail.starts_with(";//")) {
        return format!("has no ':' behind its scheme; write {scheme}://…");
    }
    if text.starts_with('/') {
        return format!("has no scheme; for a socket file write unix://{shown}");
    }
    if text.contains('/') || text.ends_with(".sock") {
        return "has no scheme; for a socket file write unix:///absolute/path".into();
    }
    match text.matches(':').count() {
        0 => "has no scheme; write scheme://host:port, for example tcp://127.0.0.1:7946".into(),
        1 if tail.starts_with(':') && tail.ends_with(|c: char| !c.is_ascii_digit()) => {
            format!("has no '//' behind its scheme; write {scheme}://…")
        }
        1 if !text.starts_with(':') => {
            format!("has no scheme; write scheme://…, for example tcp://{shown}")
        }
        _ if text.starts_with('[') => {
            format!("has no scheme; write scheme://…, for example tcp://{shown}")
        }
        _ if looks_like_ipv6(text) => {
            "has no scheme, and an IPv6 address without brackets; write tcp://[…]:PORT".into()
        }
        _ if is_valid_scheme => format!("has no '//' behind its scheme; write {scheme}://…"),
        _ => "has no scheme; write scheme://host:port, for example tcp://127.0.0.1:7946".into(),
    }
}

/// Whether `text` has more than one colon and only characters that occur in IPv6 addresses.
pub(crate) fn looks_like_ipv6(text: &str) -> bool {
    let digit = |c: char| c.is_ascii_hexdigit() || ":.%".contains(c);
    1 < text.matches(':').count() && text.chars().all(digit)
}

fn is_scheme_char(c: char) -> bool {
    c.is_ascii_lowercase() || c.is_ascii_digit() || "+-.".contains(c)
}

fn check_scheme(scheme: &str) -> std::result::Result<(), String> {
    if Addr::MAX_SCHEME < scheme.len() {
        return Err(format!(
            "has a scheme of {} bytes; the limit is {}",
            scheme.len(),
            Addr::MAX_SCHEME
        ));
    }
    if scheme.starts_with(|c: char| c.is_ascii_lowercase()) && scheme.chars().all(is_scheme_char) {
        return Ok(());
    }
    let lower = scheme.to_ascii_lowercase();
    if lower != scheme && check_scheme(&lower).is_ok() {
        Err(format!("has an upper-case scheme; write {lower}://"))
    } else {
        Err("has a malformed scheme: it begins with a lower-case letter and goes on with \
                  lower-case letters, digits, '+', '-' or '.'"
            .into())
    }
}

fn check_printable(text: &str) -> std::result::Result<(), String> {
    match text.chars().find(|c| c.is_control()) {
        Some(c) => {
            Err(format!("holds the control character {c:?}, which no address may; remove it"))
        }
        None => Ok(()),
    }
}

fn check_key(key: &str) -> std::result::Result<(), String> {
    let valid = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_' || c == '-';
    if !key.is_empty() && key.chars().all(valid) {
        Ok(())
    } else {
        Err(format!(
            "has an option called '{}'; names consist of lower-case letters, digits, '_' and '-'",
            excerpt(key)
        ))
    }
}

fn parse_options(text: &str) -> std::result::Result<Options, String> {
    let mut options = Options::default();
    for pair in text.split('&') {
        let Some((key, value)) = pair.split_once('=') else {
            let pair = excerpt(pair);
            return Err(format!(
                "has the option '{pair}' without a value; write key=value, joined by '&'"
            ));
        };
        if options.insert(key, decode(value)?).is_some() {
            return Err(format!("sets the option '{}' twice; keep one of them", excerpt(key)));
        }
    }
    Ok(options)
}

/// Encodes `rest`. Its first bracket is encoded, too, if the parser would otherwise take the code of a
/// character behind an IPv6 address for a network interface, as in `[::1%C3%A9]`.
fn encode(rest: &str) -> Cow<'_, str> {
    let encoded = Cow::from(utf8_percent_encode(rest, RESERVED));
    let is_ambiguous = matches!(encode_interface(&encoded), Cow::Owned(_));
    if is_ambiguous { encoded.replacen('[', "%5B", 1).into() } else { encoded }
}

/// Encodes the `%` before the interface of an IPv6 address in brackets (RFC 4007, section 11), unless
/// it is encoded already (RFC 6874).
fn encode_interface(rest: &str) -> Cow<'_, str> {
    let inside = rest.strip_prefix('[').and_then(|rest| rest.split_once('%'));
    match inside {
        Some((ip, interface)) if ip.parse::<Ipv6Addr>().is_ok() => {
            let is_encoded =
                interface.strip_prefix("25").is_some_and(|interface| !interface.starts_with(']'));
            if is_encoded { rest.into() } else { format!("[{ip}%25{interface}").into() }
        }
        _ => rest.into(),
    }
}

fn decode(text: &str) -> std::result::Result<String, String> {
    match text.chars().find(|c| c.is_whitespace()) {
        Some(' ') => return Err("holds white space; write a space as %20".into()),
        Some(c) => return Err(format!("holds white space ({c:?}); remove it")),
        None => (),
    }
    for (at, _) in text.match_indices('%') {
        let digits = text.as_bytes().get(at + 1..at + 3);
        if !digits.is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit)) {
            return Err(
                "holds a '%' that two hexadecimal digits do not follow; write it as %25".into()
            );
        }
    }
    match percent_decode_str(text).decode_utf8() {
        Ok(text) => Ok(text.into_owned()),
        Err(_) => Err("does not decode to UTF-8; percent-encode the bytes of UTF-8 text".into()),
    }
}

/// The characters that are percent-encoded in the text form.
const RESERVED: &AsciiSet = &CONTROLS.add(b' ').add(b'%').add(b'&').add(b'?');

/// The option with the id of a server.
const EXPECT: &str = "expect";

#[cfg(test)]
mod tests {
    use super::*;
    use crate::HostPort;

    #[test]
    fn text_and_parts_agree() {
        for text in [
            "tcp://[::1]:7946",
            "unix:///run/a%3Fb%20c.sock?mode=0660",
            "mem://",
            "x+y-z.1://rest?a=1&b=%26%25",
            "tcp://[fe80::1%251]:80",
            "tcp://[fe80::1%eth0]:80",
            "mem://größe",
        ] {
            let addr: Addr = text.parse().unwrap();
            assert_eq!(addr.to_string().parse::<Addr>().unwrap(), addr, "{text}");
        }
        let addr: Addr = "unix:///a%3Fb%20c?mode=0660".parse().unwrap();
        assert_eq!(addr.rest(), "/a?b c");
        assert_eq!(addr.to_string(), "unix:///a%3Fb%20c?mode=0660");
    }

    #[test]
    fn options_compare_without_order() {
        let addr = |text: &str| text.parse::<Addr>().unwrap();
        assert_eq!(addr("tcp://h:1?a=1&b=2"), addr("tcp://h:1?b=2&a=1"));
        assert_eq!(addr("tcp://h:1?a=1").without_options(), addr("tcp://h:1"));
    }

    #[test]
    fn built_addresses_are_checked_like_parsed_ones() {
        assert_eq!(Addr::new("unix", "/a b").unwrap().to_string(), "unix:///a%20b");
        for rest in ["[::1é]:1", "[::1 ]", "[fe80::1%]", "[fe80::1%25]", "[fe80::1%eth0]:1"] {
            let addr = Addr::new("tcp", rest).unwrap();
            assert_eq!(addr.to_string().parse::<Addr>().unwrap(), addr, "{addr}");
        }
        for (scheme, rest) in [("Tcp", "x"), ("", "x"), ("tcp", "a\nb"), ("tcp", &"x".repeat(2000))]
        {
            assert!(
                matches!(Addr::new(scheme, rest), Err(Error::Address { .. })),
                "{scheme} {rest}"
            );
        }
    }

    fn addr(text: &str) -> Addr {
        text.parse().unwrap()
    }

    #[test]
    fn urls_have_default_ports_and_paths() {
        for (url, host_port, path) in [
            ("wss://example.com/events", "tcp://example.com:443", Some("/events")),
            ("ws://example.com", "tcp://example.com:80", None),
            ("wt://[::1]/a/b:c", "tcp://[::1]:443", Some("/a/b:c")),
            ("ws://10.0.0.1:81/", "tcp://10.0.0.1:81", Some("/")),
            ("ws://10.0.0.1?path=/old", "tcp://10.0.0.1:80", Some("/old")),
            ("ws://[fe80::1%eth0]/x", "tcp://[fe80::1%eth0]:80", Some("/x")),
        ] {
            let expected = HostPort::parse(&addr(host_port)).unwrap();
            assert_eq!((HostPort::parse(&addr(url)).unwrap(), addr(url).path()), (expected, path));
        }
        assert_eq!(addr("unix:///run/a?path=/b").path(), None);
        for wrong in ["tcp://a:1/b", "tcp://a", "ws://", "ws:///a", "ws://::1", "ws://a:/b"] {
            assert!(HostPort::parse(&addr(wrong)).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_resolved_address_keeps_its_name_path_and_options() {
        let socket = "[::1]:8443".parse().unwrap();
        let resolved = addr("wss://a.example:8443/x?ca=f").resolved_to(socket).unwrap();
        assert_eq!(resolved.to_string(), "wss://[::1]:8443/x?ca=f");
        assert_eq!(HostPort::parse(&resolved).unwrap(), HostPort::Socket(socket));
        let named = HostPort::parse_named(&resolved.without_options()).unwrap();
        assert_eq!(named, HostPort::Name { host: "a.example".into(), port: 8443 });
        let url = AddrSyntax::Url { default_port: 443 };
        let is_default = |text| url.has_default_port(&addr(text).resolved_to(socket).unwrap());
        assert!(is_default("wss://a.example/x") && !is_default("wss://a.example:443/x"));
        for literal in ["tls://127.0.0.1:8443", "tls://[::1]:8443"] {
            assert_eq!(addr(literal).resolved_to(socket).unwrap(), addr("tls://[::1]:8443"));
        }
    }

    #[test]
    fn the_address_of_a_plug_in_keeps_its_path() {
        let socket = "10.0.0.1:80".parse().unwrap();
        for (text, path) in [("x+ws://a.example:80/b/c", "/b/c"), ("x+ws://a.example/", "/")] {
            let resolved = addr(text).resolved_to(socket).unwrap();
            assert_eq!((resolved.path(), resolved.name()), (Some(path), Some("a.example")));
            assert_eq!(resolved.for_peers().to_string(), format!("x+ws://10.0.0.1:80{path}"));
            assert_eq!(HostPort::parse(&resolved).unwrap(), HostPort::Socket(socket));
        }
        for text in ["own://a/b@host:1", "own:///run/a", "own://a:1?path=/b", "unix://run/a"] {
            assert_eq!(addr(text).path(), None, "{text}");
            assert_eq!(addr(text).with_host("h:2").unwrap().rest(), "h:2");
        }
        assert_eq!(addr("ws://a:1?path=/b").with_scheme("own").unwrap().path(), Some("/b"));
        assert!(crate::AddrInfo::from_host_port(&addr("own://a:1/gossip")).is_ok());
        assert!(crate::AddrInfo::from_host_port(&addr("via://proxy:1/10.0.0.1:22")).is_err());
        assert!(addr("ws://a").with_scheme("X").is_err());
    }

    #[test]
    fn peers_get_the_path_but_no_options() {
        for (bound, advertised) in [
            ("ws://10.0.0.1:80?path=/gossip&origins=*", "ws://10.0.0.1:80/gossip"),
            ("wss://a.example/events?ca=f", "wss://a.example/events"),
            ("ws://10.0.0.1:80/", "ws://10.0.0.1:80"),
            ("x+ws://10.0.0.1:80?path=/gossip", "x+ws://10.0.0.1:80/gossip"),
            ("unix:///run/a?mode=0600", "unix:///run/a"),
        ] {
            assert_eq!(addr(bound).for_peers(), addr(advertised));
        }
    }

    #[test]
    fn a_pinned_address_stays_so_and_keeps_its_name() {
        let resolved =
            addr("wss://a.example?ca=f").resolved_to(([192, 0, 2, 1], 443).into()).unwrap();
        assert!(!resolved.is_pinned());
        let changed = resolved.pinned().expecting(NodeId([1; 32])).unwrap();
        let changed = changed.with_scheme("x+wss").unwrap().without_options();
        assert_eq!((changed.is_pinned(), changed.name()), (true, Some("a.example")));
    }
}
