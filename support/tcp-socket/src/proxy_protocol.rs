//! The PROXY protocol, by which a load balancer passes on the address of its client.

use std::{
    io,
    net::{IpAddr, SocketAddr},
    str::FromStr,
    sync::Arc,
};

use rumormill_transport_api::{Error, IpNetwork, OptionSpec, Options, Result, canonical};
use tokio::{io::AsyncReadExt, net::TcpStream};

/// The addresses of the proxies that begin each connection with a header of the PROXY protocol, in
/// version 1 or 2. The default has none.
///
/// A connection from such an address has to begin with the header, and its remote address is the one in
/// the header. No header is read from any other address, since a dialer could claim what it likes.
///
/// The text form lists addresses and networks: `10.0.0.7,10.1.0.0/16`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ProxyProtocol(Arc<[IpNetwork]>);

impl ProxyProtocol {
    /// The option that lists the proxies.
    pub const OPTION: OptionSpec = OptionSpec::new(
        "proxy_protocol",
        "",
        "addresses of proxies that send the PROXY protocol to a listener, as 10.1.0.0/16; commas separate several",
    );

    /// Returns the proxies that the [option](Self::OPTION) lists, or else these.
    ///
    /// # Errors
    /// [`Error::Option`] if it is no list of addresses and networks.
    pub fn overridden(&self, options: &Options) -> Result<Self> {
        options.get(Self::OPTION.name).map_or_else(|| Ok(self.clone()), str::parse)
    }

    pub(crate) fn lists(&self, peer: IpAddr) -> bool {
        self.0.iter().any(|network| network.contains(peer.to_canonical()))
    }
}

impl FromStr for ProxyProtocol {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self> {
        let network = |item: &str| match item.parse::<IpAddr>() {
            Ok(ip) => IpNetwork::new(ip, if ip.is_ipv4() { 32 } else { 128 }),
            Err(_) => item.parse(),
        };
        let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
        let networks = items.map(network).collect::<std::result::Result<_, _>>();
        let wrong = |error| Error::option(Self::OPTION.name, format!("lists no proxy: {error}"));
        networks.map(Self).map_err(wrong)
    }
}

/// Reads the header and nothing behind it. Returns the address of the client, unless the proxy connects
/// for itself, as for a health check.
pub(crate) async fn read_client(stream: &mut TcpStream) -> io::Result<Option<SocketAddr>> {
    let mut bytes = Vec::new();
    let mut piece = [0; 256];
    loop {
        let before = bytes.len();
        let peeked = stream.peek(&mut piece).await?;
        if peeked == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        bytes.extend_from_slice(&piece[..peeked]);
        match parse(&bytes) {
            Parsed::Header { len, client } => {
                stream.read_exact(&mut piece[..len - before]).await?;
                return Ok(client.map(canonical));
            }
            Parsed::Incomplete => stream.read_exact(&mut piece[..peeked]).await?,
            Parsed::Malformed => return Err(io::ErrorKind::InvalidData.into()),
        };
    }
}

/// What the first bytes of a stream are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Parsed {
    /// A whole header.
    Header {
        /// Its length in bytes.
        len: usize,
        /// `None` if the proxy has no client over TCP.
        client: Option<SocketAddr>,
    },
    /// The beginning of a header.
    Incomplete,
    /// No header.
    Malformed,
}

/// Parses the header at the beginning of `bytes`: a line of text in version 1, and binary in version 2.
pub fn parse(bytes: &[u8]) -> Parsed {
    let may_begin_with = |start: &[u8]| bytes.iter().zip(start).all(|(byte, ours)| byte == ours);
    if may_begin_with(b"PROXY ") {
        text(&bytes[..bytes.len().min(MAX_TEXT_LEN)])
    } else if may_begin_with(SIGNATURE) {
        binary(bytes)
    } else {
        Parsed::Malformed
    }
}

fn text(bytes: &[u8]) -> Parsed {
    let Some(end) = bytes.windows(2).position(|pair| pair == b"\r\n") else {
        return if bytes.len() < MAX_TEXT_LEN { Parsed::Incomplete } else { Parsed::Malformed };
    };
    let line = String::from_utf8_lossy(&bytes[..end]);
    let client = match line.split(' ').collect::<Vec<_>>()[..] {
        [_, "UNKNOWN", ..] => None,
        [_, "TCP4" | "TCP6", from, _, port, _] => match (from.parse::<IpAddr>(), port.parse()) {
            (Ok(ip), Ok(port)) => Some(SocketAddr::new(ip, port)),
            _ => return Parsed::Malformed,
        },
        _ => return Parsed::Malformed,
    };
    Parsed::Header { len: end + 2, client }
}

fn binary(bytes: &[u8]) -> Parsed {
    let Some((&[.., command, family, high, low], rest)) = bytes.split_first_chunk::<16>() else {
        return Parsed::Incomplete;
    };
    let len = usize::from(u16::from_be_bytes([high, low]));
    if !matches!(command, LOCAL | PROXY) || len > MAX_BINARY_LEN {
        return Parsed::Malformed;
    }
    let Some(body) = rest.get(..len) else { return Parsed::Incomplete };
    let client = match (command, family) {
        (PROXY, TCP_V4) => source::<4>(body),
        (PROXY, TCP_V6) => source::<16>(body),
        _ => return Parsed::Header { len: 16 + len, client: None },
    };
    client.map_or(Parsed::Malformed, |_| Parsed::Header { len: 16 + len, client })
}

/// Returns the source from two addresses of `N` bytes and their two ports.
fn source<const N: usize>(body: &[u8]) -> Option<SocketAddr>
where
    IpAddr: From<[u8; N]>,
{
    let &[high, low, _, _] = body.get(2 * N..)?.first_chunk()?;
    Some(SocketAddr::new(IpAddr::from(*body.first_chunk::<N>()?), u16::from_be_bytes([high, low])))
}

const SIGNATURE: &[u8] = b"\r\n\r\n\0\r\nQUIT\n";
/// The commands, each with the version in its upper half.
const LOCAL: u8 = 0x20;
const PROXY: u8 = 0x21;
const TCP_V4: u8 = 0x11;
const TCP_V6: u8 = 0x21;
/// The limit of the specification.
const MAX_TEXT_LEN: usize = 107;
/// Room for the addresses and for the extensions of load balancers, which are skipped.
const MAX_BINARY_LEN: usize = 4096;

#[cfg(test)]
mod tests {
    use super::*;

    fn binary(rest: &[u8]) -> Vec<u8> {
        [SIGNATURE, rest].concat()
    }

    #[test]
    fn a_header_is_found_once_it_is_whole() {
        let v6 =
            [&b"\x21\x21\0\x24"[..], &1_u128.to_be_bytes(), &[9; 16], b"\0\x07\0\x50"].concat();
        for (header, client) in [
            (b"PROXY TCP4 192.0.2.1 10.0.0.1 7 80\r\n".to_vec(), Some("192.0.2.1:7")),
            (b"PROXY TCP6 2001:db8::1 ::1 7 80\r\n".to_vec(), Some("[2001:db8::1]:7")),
            (b"PROXY UNKNOWN\r\n".to_vec(), None),
            (
                binary(b"\x21\x11\0\x0f\xc0\0\x02\x01\x0a\0\0\x01\0\x07\0\x50\x04\0\0"),
                Some("192.0.2.1:7"),
            ),
            (binary(&v6), Some("[::1]:7")),
            (binary(b"\x20\0\0\0"), None),
        ] {
            let (len, client) = (header.len(), client.map(|text| text.parse().unwrap()));
            assert_eq!(
                parse(&[&header[..], b"GET /\r\n"].concat()),
                Parsed::Header { len, client }
            );
            assert!((0..len).all(|len| parse(&header[..len]) == Parsed::Incomplete), "{header:?}");
        }
    }

    #[test]
    fn other_bytes_are_malformed() {
        for bytes in [
            b"G".to_vec(),
            b"PROXY TCP4 name 10.0.0.1 7 80\r\n".to_vec(),
            b"PROXY TCP4 192.0.2.1 10.0.0.1 70000 80\r\n".to_vec(),
            [&b"PROXY "[..], &[b'x'; 101]].concat(),
            binary(b"\x11\x11\0\0"),
            binary(b"\x21\x11\0\x01\0"),
            binary(b"\x21\x11\xff\xff"),
        ] {
            assert_eq!(parse(&bytes), Parsed::Malformed, "{bytes:?}");
        }
    }
}
