//! The PROXY protocol, by which a load balancer passes on the address of its client.

pub(crate) mod header;

use std::{
    io,
    net::{IpAddr, SocketAddr},
    str::FromStr,
    sync::Arc,
};

use rumormill_transport_api::{Error, IpNetwork, OptionSpec, Options, Result, canonical};
use tokio::{io::AsyncReadExt, net::TcpStream};

use self::header::{Parsed, parse};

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
    let (mut bytes, mut piece) = (Vec::new(), [0; 256]);
    loop {
        let (before, peeked) = (bytes.len(), stream.peek(&mut piece).await?);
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
