//! The implementations that are compared, and the functions that run them.

mod bare;
mod buffered;
mod datagram;
pub(crate) mod endpoint;
pub(crate) mod ours;
mod send_to;
mod web_socket;

use std::{fmt::Display, path::Path, time::Duration};

use bytes::Bytes;
use rumormill_benches::{Outcome, meter::Measurement};
use rumormill_transport_api::{Addr, AnyConn, Listener};
use tokio::net::TcpListener;

use crate::{
    bare_transport::{BareTransport, Quic, Tcp, Tls, Unix, WebTransport},
    case::{CONCURRENT_HANDSHAKES, Case, Payloads, Rival, Transport, Work},
    own_message::{MessageCheck, MessageSource},
};

/// Whether this program can run the case with this rival.
pub(crate) fn is_supported(case: Case, rival: Rival) -> Outcome<bool> {
    Ok(rival != Rival::Ours || ours::registry()?.contains(case.transport.scheme()))
}

/// Runs the side of the peer. Calls `ready` with the address once it listens.
pub(crate) async fn serve(
    case: Case,
    rival: Rival,
    dir: &Path,
    ready: impl Fn(&dyn Display),
) -> Outcome<Measurement> {
    match (rival, case.transport) {
        (Rival::Ours, _) => serve_ours(case, dir, ready).await,
        (Rival::SendTo, _) => send_to::receive(&listen_addr(case, dir)?, ready).await,
        (rival, _) if rival.is_endpoint() => serve_endpoint(case, rival, dir, ready).await,
        (_, Transport::Tcp) => serve_stream::<Tcp>(case, rival, dir, ready).await,
        (_, Transport::Tls) => serve_stream::<Tls>(case, rival, dir, ready).await,
        (_, Transport::Unix) => serve_stream::<Unix>(case, rival, dir, ready).await,
        (_, Transport::Quic) => serve_stream::<Quic>(case, rival, dir, ready).await,
        (_, Transport::Udp) => serve_datagrams(case, ready),
        (_, Transport::Ws) => serve_web_socket(case, ready).await,
        (_, Transport::Wt) => serve_stream::<WebTransport>(case, rival, dir, ready).await,
    }
}

/// Runs the side of the client, which ends the run after `span`.
pub(crate) async fn run_client(
    case: Case,
    rival: Rival,
    to: &str,
    span: Duration,
) -> Outcome<Measurement> {
    match (rival, case.transport) {
        (Rival::Ours, _) => run_ours(case, to, span).await,
        (Rival::SendTo, _) => send_to::send(&to.parse()?, case.size(), span).await,
        (rival, _) if rival.is_endpoint() => run_endpoint(case, rival, to, span).await,
        (_, Transport::Tcp) => run_stream::<Tcp>(case, rival, to, span).await,
        (_, Transport::Tls) => run_stream::<Tls>(case, rival, to, span).await,
        (_, Transport::Unix) => run_stream::<Unix>(case, rival, to, span).await,
        (_, Transport::Quic) => run_stream::<Quic>(case, rival, to, span).await,
        (_, Transport::Udp) => run_datagrams(case, to, span),
        (_, Transport::Ws) => run_web_socket(case, to, span).await,
        (_, Transport::Wt) => run_stream::<WebTransport>(case, rival, to, span).await,
    }
}

async fn serve_ours(case: Case, dir: &Path, ready: impl Fn(&dyn Display)) -> Outcome<Measurement> {
    let registry = ours::registry()?;
    let mut listener = registry.listen(&listen_addr(case, dir)?).await?;
    ready(listener.addr());
    match case.work {
        Work::Stream(_) => receive_ours(listener.accept().await?, case).await,
        Work::RoundTrip => ours::echo(listener.accept().await?).await,
        Work::Another => {
            let (_first, measurement) =
                (listener.accept().await?, ours::accept(listener, 1).await?);
            Ok(measurement)
        }
        _ => ours::accept(listener, concurrency(case)).await,
    }
}

async fn receive_ours(conn: AnyConn, case: Case) -> Outcome<Measurement> {
    let mut check = MessageCheck::default();
    match case.payloads {
        Payloads::Own => ours::receive(conn, |message| check.is_next(message)).await,
        Payloads::Shared => ours::receive(conn, |_| true).await,
    }
}

/// Returns the address to listen at on a transport.
pub(crate) fn listen_addr_on(scheme: &str, dir: &Path) -> Outcome<Addr> {
    let rest = match scheme {
        "unix" => dir.join(format!("{}.ours", std::process::id())).display().to_string(),
        _ => "127.0.0.1:0".into(),
    };
    Ok(Addr::new(scheme, &rest)?)
}

/// Returns the address to listen at for a case. Only the case that measures resumption allows it.
fn listen_addr(case: Case, dir: &Path) -> Outcome<Addr> {
    let addr = listen_addr_on(case.transport.scheme(), dir)?;
    let has_handshake = matches!(case.transport, Transport::Tls | Transport::Quic);
    if has_handshake && case.work != Work::Resume {
        Ok(format!("{addr}?resumption=false").parse()?)
    } else {
        Ok(addr)
    }
}

async fn run_ours(case: Case, to: &str, span: Duration) -> Outcome<Measurement> {
    let registry = ours::registry()?;
    let to: Addr = to.parse()?;
    let target = to.into();
    match case.work {
        Work::Stream(size) => {
            send_ours(registry.dial(&target).await?, case.payloads, size, span).await
        }
        Work::RoundTrip => ours::ping(registry.dial(&target).await?, span).await,
        Work::Another => {
            // The first conn must have carried a message, so that the listener has accepted it.
            let mut first = registry.dial(&target).await?;
            ours::send_first(&mut first).await?;
            ours::connect(&registry, &target, span, 1).await
        }
        _ => ours::connect(&registry, &target, span, concurrency(case)).await,
    }
}

async fn send_ours(
    conn: AnyConn,
    payloads: Payloads,
    size: usize,
    span: Duration,
) -> Outcome<Measurement> {
    let mut source = MessageSource::new(size);
    match payloads {
        Payloads::Own => ours::send(conn, size, span, |batch| source.push_to(batch)).await,
        Payloads::Shared => {
            let message = Bytes::from(source.next());
            ours::send(conn, size, span, |batch| batch.push(message.clone())).await
        }
    }
}

async fn serve_endpoint(
    case: Case,
    rival: Rival,
    dir: &Path,
    ready: impl Fn(&dyn Display),
) -> Outcome<Measurement> {
    let (endpoint, inboxes) = endpoint::start(rival)?;
    ready(&endpoint.listen(&listen_addr(case, dir)?).await?);
    endpoint::receive(endpoint, inboxes, case.payloads).await
}

async fn run_endpoint(case: Case, rival: Rival, to: &str, span: Duration) -> Outcome<Measurement> {
    let ((endpoint, _inboxes), to) = (endpoint::start(rival)?, to.parse()?);
    match case.work {
        Work::Stream(_) => endpoint::send(endpoint, &to, case, span).await,
        Work::Connect => endpoint::connect(rival, &to, span).await,
        _ => endpoint::ping(endpoint, &to, span).await,
    }
}

async fn serve_stream<T: BareTransport>(
    case: Case,
    rival: Rival,
    dir: &Path,
    ready: impl Fn(&dyn Display),
) -> Outcome<Measurement> {
    let transport = T::new(case)?;
    let (listener, addr) = transport.listen(dir).await?;
    ready(&addr);
    let measurement = serve_streams(&transport, &listener, case, rival).await?;
    transport.shutdown(Some(listener)).await;
    Ok(measurement)
}

async fn serve_streams<T: BareTransport>(
    transport: &T,
    listener: &T::Listener,
    case: Case,
    rival: Rival,
) -> Outcome<Measurement> {
    if !matches!(case.work, Work::Stream(_) | Work::RoundTrip) {
        return Ok(bare::accept(transport, listener, concurrency(case)).await?);
    }
    let accepted = transport.accept(listener).await?;
    let stream = transport.handshake(accepted).await?;
    match (case.work, rival) {
        (Work::Stream(_), Rival::Buffered) => buffered::receive(stream).await,
        (Work::Stream(size), _) => Ok(T::receive(stream, size).await?),
        _ => Ok(bare::echo(stream).await?),
    }
}

async fn run_stream<T: BareTransport>(
    case: Case,
    rival: Rival,
    to: &str,
    span: Duration,
) -> Outcome<Measurement> {
    let transport = T::new(case)?;
    let measurement = run_streams(&transport, case, rival, to, span).await?;
    transport.shutdown(None).await;
    Ok(measurement)
}

async fn run_streams<T: BareTransport>(
    transport: &T,
    case: Case,
    rival: Rival,
    to: &str,
    span: Duration,
) -> Outcome<Measurement> {
    if !matches!(case.work, Work::Stream(_) | Work::RoundTrip) {
        return Ok(bare::connect(transport, to, span, concurrency(case)).await?);
    }
    let stream = transport.connect(to).await?;
    match (case.work, rival) {
        (Work::Stream(size), Rival::Buffered) => Ok(buffered::send(stream, size, span).await?),
        (Work::Stream(size), _) => Ok(T::send(stream, size, span).await?),
        _ => Ok(bare::ping(stream, span).await?),
    }
}

fn serve_datagrams(case: Case, ready: impl Fn(&dyn Display)) -> Outcome<Measurement> {
    let (socket, addr) = datagram::bind()?;
    ready(&addr);
    match case.work {
        Work::Stream(_) => Ok(datagram::receive(&socket)?),
        _ => Ok(datagram::echo(&socket)?),
    }
}

fn run_datagrams(case: Case, to: &str, span: Duration) -> Outcome<Measurement> {
    let to = to.parse()?;
    match case.work {
        Work::Stream(size) => Ok(datagram::send(to, size, span)?),
        _ => Ok(datagram::ping(to, span)?),
    }
}

async fn serve_web_socket(case: Case, ready: impl Fn(&dyn Display)) -> Outcome<Measurement> {
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    ready(&listener.local_addr()?);
    let socket = web_socket::accept(&listener).await?;
    web_socket::receive(socket, case.work == Work::RoundTrip).await
}

async fn run_web_socket(case: Case, to: &str, span: Duration) -> Outcome<Measurement> {
    let socket = web_socket::connect(to).await?;
    match case.work {
        Work::Stream(size) => web_socket::send(socket, size, span).await,
        _ => web_socket::ping(socket, span).await,
    }
}

/// Returns the number of conns that are opened at the same time.
fn concurrency(case: Case) -> usize {
    if case.work == Work::Handshakes { CONCURRENT_HANDSHAKES } else { 1 }
}

/// The first byte of a message after which the peer continues.
const MORE: u8 = 0;
/// The first byte of the last message.
const LAST: u8 = 1;
/// How often the end of datagrams is sent, because the kernel may drop it. Before each, the sender
/// pauses so that the peer can catch up.
const ENDS: usize = 5;
const PAUSE: Duration = Duration::from_millis(2);
