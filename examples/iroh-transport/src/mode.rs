//! What differs between streams and datagrams.

use iroh::endpoint::{Connection, QuicTransportConfig};
use rumormill_transport_api::{Caps, Framing, OptionSpec, Reader, Result, Writer};

use crate::socket::SocketRef;

/// A QUIC connection that is ready to carry messages in one mode.
pub(crate) trait Mode: Send + Sync + Sized + 'static {
    type Reader: Reader;
    type Writer: Writer;

    const SCHEME: &str;
    /// The name of the protocol in the TLS handshake, which keeps the modes apart.
    const ALPN: &[u8];
    const CAPS: Caps;
    const OPTIONS: &[OptionSpec];

    fn caps(framing: Framing) -> Caps;

    /// Returns limits that keep a peer from filling buffers which this mode never reads.
    fn quic_config() -> QuicTransportConfig;

    /// Prepares a connection that was dialled or accepted. It may wait for the first message.
    fn open(quic: Connection) -> impl Future<Output = Result<Self>> + Send;

    /// Returns the halves, each of which keeps the socket open.
    fn split(self, socket: SocketRef, framing: Framing) -> (Self::Reader, Self::Writer);
}
