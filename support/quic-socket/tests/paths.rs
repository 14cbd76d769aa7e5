//! Tests of a stream over a path that reorders or loses packets, in virtual time.

use std::{
    collections::BTreeMap,
    net::{Ipv4Addr, SocketAddr, SocketAddrV4},
    sync::Arc,
    time::{Duration, Instant},
};

use quinn_proto::{
    ClientConfig, Connection, ConnectionHandle, DatagramEvent, Dir, Endpoint, PathStats,
    ServerConfig, TransportConfig, VarInt,
    crypto::rustls::{QuicClientConfig, QuicServerConfig},
};
use rumormill_identity::{
    SecretKey,
    tls::{Sessions, Tls},
};
use rumormill_quic_socket::{CongestionControl, transport_config};
use rumormill_transport_api::{Context, Target};

#[test]
fn late_packets_do_not_count_as_lost() {
    let with_quinns_defaults = send_stream(TransportConfig::default(), Fault::Late);
    assert!(with_quinns_defaults.stats.lost_packets > 0);

    let transfer = send_stream(transport_config(CongestionControl::default()), Fault::Late);
    assert_eq!(transfer.stats.lost_packets, 0);
}

#[test]
fn bbr_is_faster_than_cubic_if_packets_are_lost() {
    let cubic = send_stream(transport_config(CongestionControl::Cubic), Fault::Lost).duration;
    let bbr = send_stream(transport_config(CongestionControl::Bbr), Fault::Lost).duration;
    assert!(bbr * 2 < cubic, "BBR took {bbr:?}, and CUBIC {cubic:?}");
}

/// What happens to every 50th packet.
#[derive(Clone, Copy)]
enum Fault {
    Late,
    Lost,
}

struct Transfer {
    duration: Duration,
    stats: PathStats,
}

/// Sends a stream until the receiver has acknowledged all of it.
fn send_stream(config: TransportConfig, fault: Fault) -> Transfer {
    #[expect(clippy::disallowed_methods, reason = "virtual time needs an origin")]
    let start = Instant::now();
    let mut sender = Host::new();
    let mut receiver = Host::new();
    sender.dial(config, start);
    let mut has_written = false;
    for duration in (0..60_000).map(Duration::from_millis) {
        sender.step(&mut receiver, fault, start + duration);
        receiver.step(&mut sender, fault, start + duration);
        let (_, connection) = sender.connection.as_mut().expect("it has dialled");
        if !has_written && let Some(id) = connection.streams().open(Dir::Uni) {
            let mut stream = connection.send_stream(id);
            assert_eq!(stream.write(&vec![0; STREAM_LEN]), Ok(STREAM_LEN));
            stream.finish().expect("an open stream");
            has_written = true;
        }
        if has_written && connection.streams().send_streams() == 0 {
            return Transfer { duration, stats: connection.stats().path };
        }
    }
    panic!("the stream has not arrived");
}

struct Host {
    tls: Tls,
    endpoint: Endpoint,
    connection: Option<(ConnectionHandle, Connection)>,
    /// The packets on their way to this host, by arrival and number.
    incoming: BTreeMap<(Instant, u64), Vec<u8>>,
    sent_packets: u64,
}

impl Host {
    fn new() -> Self {
        let credentials = Some(Arc::new(SecretKey::generate().credentials()));
        let context = Context { credentials, ..Context::default() };
        let tls = Tls::new(&context, b"test", Sessions::Never).expect("credentials");
        let crypto = QuicServerConfig::try_from(tls.server().clone()).expect("a suite");
        let mut transport = TransportConfig::default();
        transport.stream_receive_window(VarInt::MAX);
        let mut server = ServerConfig::with_crypto(Arc::new(crypto));
        server.transport_config(Arc::new(transport));
        let endpoint = Endpoint::new(Arc::default(), Some(Arc::new(server)), false, Some([0; 32]));
        Self { tls, endpoint, connection: None, incoming: BTreeMap::new(), sent_packets: 0 }
    }

    fn dial(&mut self, transport: TransportConfig, now: Instant) {
        let target = Target::new(format!("quic://{PEER}").parse().expect("an address"));
        let name = self.tls.server_name(&target, "", PEER).expect("a name");
        let crypto = QuicClientConfig::try_from(self.tls.client().clone()).expect("a suite");
        let mut config = ClientConfig::new(Arc::new(crypto));
        config.transport_config(Arc::new(transport));
        self.connection = Some(self.endpoint.connect(now, config, PEER, &name).expect("a dial"));
    }

    fn step(&mut self, peer: &mut Self, fault: Fault, now: Instant) {
        while let Some(packet) = self.incoming.first_entry().filter(|packet| packet.key().0 <= now)
        {
            let packet = packet.remove();
            self.receive(&packet, now);
        }
        let Some((_, connection)) = &mut self.connection else { return };
        connection.handle_timeout(now);
        let mut buffer = Vec::new();
        while connection.poll_transmit(now, 1, &mut buffer).is_some() {
            let packet = std::mem::take(&mut buffer);
            self.sent_packets += 1;
            let delay = match self.sent_packets.is_multiple_of(50).then_some(fault) {
                None => DELAY,
                Some(Fault::Late) => DELAY + LATENESS,
                Some(Fault::Lost) => continue,
            };
            peer.incoming.insert((now + delay, self.sent_packets), packet);
        }
    }

    fn receive(&mut self, packet: &[u8], now: Instant) {
        let event = self.endpoint.handle(now, PEER, None, None, packet.into(), &mut Vec::new());
        match (event, &mut self.connection) {
            (Some(DatagramEvent::NewConnection(incoming)), None) => {
                self.connection = self.endpoint.accept(incoming, now, &mut Vec::new(), None).ok();
            }
            (Some(DatagramEvent::ConnectionEvent(_, event)), Some((_, connection))) => {
                connection.handle_event(event);
            }
            _ => (),
        }
    }
}

/// The address at which each host sees the other. No socket is opened.
const PEER: SocketAddr = SocketAddr::V4(SocketAddrV4::new(Ipv4Addr::LOCALHOST, 1));
const STREAM_LEN: usize = 1_000_000;
/// The delay of each direction.
const DELAY: Duration = Duration::from_millis(20);
const LATENESS: Duration = Duration::from_millis(8);
