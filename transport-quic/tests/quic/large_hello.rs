//! Tests of handshakes whose hellos take two packets, as those of the hybrid key exchange do.

use std::{
    sync::atomic::{AtomicUsize, Ordering::SeqCst},
    time::Duration,
};

use rumormill_transport_api::Addr;
use rumormill_transport_quic::{Quic, Settings};
use tokio::{net::UdpSocket, task::JoinSet};

use crate::{
    quic::harness::{WAIT, addr, dial, echo, echo_server, try_dial},
    support::{context, quic},
};

/// What a path does with the packet of this number. It counts those of both directions together.
#[derive(Clone, Copy, Debug)]
enum Fault {
    Lose(usize),
    /// The packet arrives after the next one.
    Delay(usize),
}

/// With `retry=0`, each dialer has to validate its address, and sends its hello twice.
#[tokio::test]
async fn a_handshake_survives_the_loss_or_delay_of_any_packet() {
    let mut dials = JoinSet::new();
    for options in ["?handshake=30s", "?handshake=30s&retry=0"] {
        for fault in (0..9).flat_map(|number| [Fault::Lose(number), Fault::Delay(number)]) {
            dials.spawn(async move {
                let server = echo_server(&quic(), options).await;
                let (front, to) = bind().await;
                let settings = Settings { handshake: TIMEOUT, ..Settings::default() };
                let dialer = Quic::new(settings, &context()).unwrap();
                tokio::select! {
                    () = forward(front, server.addr(), fault) => (),
                    () = async { echo(&mut dial(&dialer, &to).await, "served").await } => (),
                }
            });
        }
    }
    dials.join_all().await;
}

#[tokio::test]
async fn half_of_a_hello_gets_fewer_bytes_than_it_has_and_expires() {
    let (front, to) = bind().await;
    let mut packet = [0; 2048];
    let dialer = quic();
    let len = tokio::select! {
        len = WAIT.soon(front.recv(&mut packet)) => len.unwrap(),
        dialled = try_dial(&dialer, &to) => panic!("{dialled:?}"),
    };
    let context = context();
    let server = Quic::new(Settings::default(), &context).unwrap();
    let server = echo_server(&server, "?handshake=2s").await;
    let (stranger, _) = bind().await;
    stranger.send_to(&packet[..len], server.addr().rest()).await.unwrap();
    let replied = AtomicUsize::new(0);
    let count = async {
        loop {
            replied.fetch_add(stranger.recv(&mut packet).await.unwrap(), SeqCst);
        }
    };
    let has_expired = || context.counters.conns_vanished.get() == 1 && replied.load(SeqCst) > 0;
    tokio::select! {
        () = count => (),
        () = WAIT.until(has_expired) => (),
    }
    assert!(replied.load(SeqCst) < len, "{replied:?} bytes for {len}");
}

async fn bind() -> (UdpSocket, Addr) {
    let socket = UdpSocket::bind("127.0.0.1:0").await.expect("a socket");
    let addr = addr(format!("quic://{}", socket.local_addr().expect("an address")));
    (socket, addr)
}

/// Forwards the packets of one dialer to a listener and back, and never returns.
async fn forward(socket: UdpSocket, listener: &Addr, fault: Fault) {
    let listener = listener.rest().parse().expect("a socket's address");
    let (mut dialer, mut delayed) = (listener, None);
    let mut buffer = vec![0; 1 << 16];
    for number in 0..=usize::MAX {
        let (len, from) = socket.recv_from(&mut buffer).await.expect("a packet");
        let to = if from == listener { dialer } else { listener };
        if from != listener {
            dialer = from;
        }
        let packet = (buffer[..len].to_vec(), to);
        match fault {
            Fault::Lose(lost) if lost == number => (),
            Fault::Delay(late) if late == number => delayed = Some(packet),
            _ => {
                for (packet, to) in [Some(packet), delayed.take()].into_iter().flatten() {
                    socket.send_to(&packet, to).await.expect("sending");
                }
            }
        }
    }
}

const TIMEOUT: Duration = Duration::from_secs(30);
