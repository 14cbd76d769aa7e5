//! One table of all transports, alone and under `send_to`.
//!
//! Both sides run in one thread, and times are processor time. Only the ratio to the library beneath a transport
//! comes from two processes.

use std::time::Duration;

use bytes::Bytes;
use rumormill_benches::{
    Outcome,
    meter::Meter,
    report::{grouped, print_head, print_row, two_digits},
    rounds::Rounds,
    temp_dir::TempDir,
    usage::loopback_traffic,
};
use rumormill_endpoint::{AddressedInbox, Endpoint, Secret};
use rumormill_registry::Registry;
use rumormill_transport_api::{
    Addr, AnyConn, AnyListener, Batch, Delivery, End, Idempotent, Listener, Reader, ReceivedBatch,
    Target, Transport, Writer,
};
use rumormill_transport_dtls as _;
use tokio::time::{Instant, sleep_until, timeout};

use crate::{
    case::{Case, PING_LEN, Rival},
    options::Options,
    rivals::{listen_addr_on, ours::registry},
};

pub(crate) async fn print(args: &[String]) -> Outcome {
    let options = Options { rivals: vec![Rival::Bare, Rival::Ours], ..Options::parse(args)? };
    let temp_dir = TempDir::create()?;
    print_head(
        "transport | round trip, µs | a message of 1 KiB, µs | ÷ the layer beneath | connect, µs | with 0-RTT | bytes for a probe",
    )?;
    for scheme in ["udp", "dtls", "tcp", "tls", "quic", "unix", "ws", "wss", "wt"] {
        let at = listen_addr_on(scheme, temp_dir.path())?;
        let mut rounds = Rounds::default();
        for _ in 0..options.rounds {
            let limit = ROUND_TIMEOUT + 10 * options.span;
            rounds.add(Rival::Ours, timeout(limit, Box::pin(bare(&at, options.span))).await??);
            rounds.add(Rival::SendTo, timeout(limit, Box::pin(send_to(&at, options.span))).await??);
        }
        let mut to_library = "-".to_owned();
        let mut to_transport = "-".to_owned();
        // The cases `own-1KiB` compare the layers of these two.
        if !matches!(scheme, "tcp" | "unix") {
            to_transport = rounds.ratio_cell(Rival::SendTo, Rival::Ours, |row| row.message);
            if let Some(case) = Case::named(&format!("{scheme}/1KiB")) {
                let rounds = crate::measure(case, &options, &temp_dir).await?;
                to_library = rounds.ratio_cell(Rival::Ours, Rival::Bare, |sample| sample.cpu);
            }
        }
        for (rival, layer, ratio) in
            [(Rival::Ours, "", to_library), (Rival::SendTo, ", `send_to`", to_transport)]
        {
            let cell = |figure: fn(&Row) -> f64| two_digits(rounds.median(rival, figure));
            let cells = [
                cell(|row| row.round_trip),
                cell(|row| row.message),
                ratio,
                cell(|row| row.connect),
                cell(|row| row.early),
                grouped(rounds.median(rival, |row| row.probe)),
            ];
            print_row(&format!("`{scheme}`{layer} | {}", cells.join(" | ")))?;
        }
    }
    Ok(())
}

/// The figures of one round. Times are in microseconds.
struct Row {
    round_trip: f64,
    /// To send and receive one of many messages.
    message: f64,
    /// From the dial to the first reply.
    connect: f64,
    early: f64,
    probe: f64,
}

async fn bare(at: &Addr, span: Duration) -> Outcome<Row> {
    let server = registry()?;
    let mut listener = server.listen(at).await?;
    let target = Target::new(listener.addr().clone());
    let client = registry()?;
    let (mut here, mut there, _) = open(&client, &target, &mut listener).await?;
    let mut received = ReceivedBatch::default();
    let mut batch = Batch::default();
    let mut ping = async || {
        carry(&mut here, &mut there, &PING, 1, &mut batch, &mut received).await?;
        carry(&mut there, &mut here, &PING, 1, &mut batch, &mut received).await
    };
    let round_trip = time(span, &mut ping).await?;
    let probe = traffic(at, span, &mut ping).await?;
    let count = burst(here.info.caps.delivery);
    let send =
        async || carry(&mut here, &mut there, &MESSAGE, count, &mut batch, &mut received).await;
    let message = time(span, send).await? / count as f64;
    let connect = connect_and_close(&registry()?, &target, &mut listener).await?;

    let mut early = f64::NAN;
    if at.scheme() == "quic" {
        let mut listener = server.listen(&format!("{at}?early=1MiB").parse()?).await?;
        let target = Target { early: true, ..listener.addr().clone().into() };
        // The first conn begins the session.
        connect_and_close(&client, &target, &mut listener).await?;
        sleep_until(Instant::now() + span).await;
        early = connect_and_close(&client, &target, &mut listener).await?;
    }
    Ok(Row { round_trip, message, connect, early, probe })
}

/// Returns both ends of a new conn, and the time until its first reply.
async fn open(
    client: &Registry,
    target: &Target,
    listener: &mut AnyListener,
) -> Outcome<(AnyConn, AnyConn, f64)> {
    let transport = client.transport(target.addr.scheme())?;
    let meter = Meter::start();
    let dial = async {
        let mut conn = transport.dial_with_request(target, Idempotent::new(&PING[..])).await?;
        conn.reader.recv(&mut Vec::new()).await.map(|()| conn)
    };
    let accept = async {
        let mut conn = listener.accept().await?;
        conn.reader.recv(&mut Vec::new()).await?;
        conn.writer.send(&mut Batch::from_iter([&PING[..]])).await.map(|()| conn)
    };
    let (here, there) = tokio::try_join!(dial, accept)?;
    Ok((here, there, micros(&meter)))
}

async fn connect_and_close(
    client: &Registry,
    target: &Target,
    listener: &mut AnyListener,
) -> Outcome<f64> {
    let (here, there, time) = open(client, target, listener).await?;
    let close = async |mut conn: AnyConn| {
        // The other end may have closed first.
        conn.writer.close().await.ok();
        while conn.info.caps.end == End::Half && conn.reader.recv(&mut Vec::new()).await.is_ok() {}
    };
    tokio::join!(close(here), close(there));
    Ok(time)
}

async fn carry(
    from: &mut AnyConn,
    to: &mut AnyConn,
    message: &[u8],
    mut count: usize,
    batch: &mut Batch,
    received: &mut ReceivedBatch,
) -> Outcome {
    (0..count).for_each(|_| _ = batch.push_slice(message));
    let receive = async {
        while count > 0 {
            to.reader.recv_batch(received).await?;
            count -= received.len();
            received.clear();
        }
        Ok(())
    };
    tokio::try_join!(from.writer.send(batch), receive)?;
    Ok(())
}

async fn send_to(at: &Addr, span: Duration) -> Outcome<Row> {
    let secret = Secret::generate();
    let (server, mut requests) =
        Endpoint::builder("table", secret.clone()).listen(at).start().await?;
    let (client, mut replies) = Endpoint::builder("table", secret).start().await?;
    let to = server.addresses().remove(0);
    let recv =
        async |inbox: &mut AddressedInbox| inbox.recv().await.ok_or("the endpoint is closed");
    let mut ping = async || {
        client.send_to(&to, &PING[..])?;
        server.send_to(&recv(&mut requests).await?.reply_to, &PING[..])?;
        recv(&mut replies).await?;
        Ok(())
    };
    let connect = time(Duration::ZERO, &mut ping).await?;
    let round_trip = time(span, &mut ping).await?;
    let probe = traffic(at, span, &mut ping).await?;
    let count = burst(registry()?.transport(at.scheme())?.caps().delivery);
    let send = async || {
        (0..count).try_for_each(|_| client.send_to(&to, Bytes::copy_from_slice(&MESSAGE)))?;
        for _ in 0..count {
            recv(&mut requests).await?;
        }
        Ok(())
    };
    let message = time(span, send).await? / count as f64;
    client.close(span).await;
    server.close(span).await;
    Ok(Row { round_trip, message, connect, early: f64::NAN, probe })
}

/// Repeats an operation for `span`, and returns its mean time.
async fn time(span: Duration, mut operation: impl AsyncFnMut() -> Outcome) -> Outcome<f64> {
    let meter = Meter::start();
    let mut count = 0.0;
    loop {
        operation().await?;
        count += 1.0;
        if meter.elapsed() >= span {
            return Ok(micros(&meter) / count);
        }
    }
}

/// Returns the bytes on the loopback for one probe on a quiet conn, with the acks that follow within `span`.
async fn traffic(
    at: &Addr,
    span: Duration,
    mut ping: impl AsyncFnMut() -> Outcome,
) -> Outcome<f64> {
    sleep_until(Instant::now() + span).await;
    let (before, _) = loopback_traffic()?;
    ping().await?;
    sleep_until(Instant::now() + span).await;
    Ok(if at.scheme() == "unix" { f64::NAN } else { (loopback_traffic()?.0 - before) as f64 })
}

fn micros(meter: &Meter) -> f64 {
    meter.stop(1).cpu.as_secs_f64() * 1e6
}

/// Returns the number of messages that are sent at once. More datagrams could overflow the kernel's buffer.
fn burst(delivery: Delivery) -> usize {
    if delivery == Delivery::Datagram { 50 } else { 500 }
}

static PING: [u8; PING_LEN] = [1; PING_LEN];
static MESSAGE: [u8; 1024] = [1; 1024];
/// A lost datagram would make a round wait for ever.
const ROUND_TIMEOUT: Duration = Duration::from_secs(30);
