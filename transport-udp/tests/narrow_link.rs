//! Tests over a link with an MTU of 1,500 bytes, and beyond a router. They need network namespaces,
//! which are not allowed everywhere.

#![cfg(target_os = "linux")]

use std::{
    env, fs,
    io::{self, BufRead, BufReader, Write},
    iter::repeat_n,
    process::{Child, Command, Stdio},
};

use crate::support::{UdpConn, addr, counted, dial, poll_once, recv, send};
use bytes::Bytes;
use rumormill_testkit::{in_namespaces, soon, until};
use rumormill_transport_api::{Addr, Batch, Conn, Context, Listener, Reader, Transport, Writer};
use rumormill_transport_udp::{FACTORY, Settings, Udp, UdpListener};
use tokio::{runtime::Runtime, task::JoinSet};

/// Starts this program again inside of the namespaces, once on each side of the link.
#[test]
fn messages_of_any_length_pass_a_narrow_link() {
    in_namespaces(LINK, || match env::var(SIDE).as_deref() {
        Ok("far") => runtime().block_on(far()),
        _ => runtime().block_on(near()),
    });
}

async fn near() {
    let far = Far::start();
    if env::var_os(crate::fallback::FALLBACK).is_some() {
        for to in [&far.v4, &far.v6] {
            let mut conn = dial(&Udp::default(), to).await.expect("there is a way");
            // The fallback does not know the MTU.
            check_packet(&mut conn, 1200).await;
            assert_eq!(conn.writer.packet_range(), None);
            check_lengths(&mut conn, 1500).await;
            check_batches(&mut conn).await;
        }
        return;
    }
    for offload in [true, false] {
        let settings = Settings { offload, ..Settings::default() };
        for (to, packet) in [(&far.v4, 1500 - 28), (&far.v6, 1500 - 48)] {
            let udp = Udp::new(settings);
            let mut conn = dial(&udp, to).await.expect("there is a way");
            check_packet(&mut conn, packet).await;
            assert_eq!(conn.writer.packet_range(), Some(1200..=packet));
            check_lengths(&mut conn, packet).await;
            check_batches(&mut conn).await;
            check_lengths(&mut conn, packet).await;
        }
    }
    check_configured_packet().await;
    check_range_beyond_router().await;
    check_unreachable(&far.v4).await;
    check_mtu_changes(&far).await;
}

/// Checks that each side knows the MTU of the link.
async fn check_packet(conn: &mut UdpConn, packet: usize) {
    assert_eq!(conn.info.caps.packet, packet);
    send(&mut conn.writer, b"packet?").await;
    assert_eq!(recv(&mut conn.reader).await, packet.to_string());
}

/// Checks that the option raises the packet size beyond a router, up to the MTU of the link.
async fn check_configured_packet() {
    for (option, expected) in [("auto", 1200), ("1400", 1400), ("8972", 1472)] {
        let mut context = Context::default();
        context.options.insert("packet", option);
        let udp = (FACTORY.build)(&context).expect("a valid option");
        let conn = udp.dial(&addr("udp://10.8.0.1:9").into()).await.expect("there is a route");
        assert_eq!(conn.info.caps.packet, expected);
        assert_eq!(conn.writer.packet_range(), (option == "auto").then_some(1200..=1472));
    }
}

/// Checks that no size is probed that this system or the router would fragment.
async fn check_range_beyond_router() {
    let udp = Udp::default();
    // A datagram alone, with a shorter one, in a group, and alone again. Each has a new destination.
    for (host, (full, short)) in (1..).zip([(1, 0), (1, 1), (3, 0), (1, 0)]) {
        for (ip, headers) in [(format!("10.8.2.{host}"), 28), (format!("[fd08::{host}]"), 48)] {
            let to = addr(&format!("udp://{ip}:9"));
            let mut conn = dial(&udp, &to).await.expect("there is a route");
            assert_eq!(conn.writer.packet_range(), Some(1200..=1500 - headers));
            let lens = repeat_n(1500 - headers, full).chain(repeat_n(50, short));
            let mut batch: Batch = lens.map(|len| vec![0; len]).collect();
            soon(conn.writer.send(&mut batch)).await.expect("sending");
            // The router reports that its next link is narrower, unless it may fragment the packets.
            until(|| conn.writer.packet_range() == Some(1200..=1400 - headers)).await;
        }
    }
    let setting = "/proc/sys/net/ipv4/ip_no_pmtu_disc";
    fs::write(setting, "1").expect("the namespace is this test's own");
    let conn = dial(&udp, &addr("udp://10.8.0.1:9")).await.expect("there is a route");
    assert_eq!(conn.writer.packet_range(), Some(1200..=1200));
    fs::write(setting, "0").expect("it was written before");
}

async fn check_lengths(conn: &mut UdpConn, packet: usize) {
    for len in [0, 1, packet, packet + 1, 9000, 65_507] {
        let message: Vec<u8> = (0..len).map(|at| (at % 251) as u8).collect();
        send(&mut conn.writer, &message).await;
        assert!(recv(&mut conn.reader).await == message, "{len}");
    }
}

/// Checks batches of messages that are sent together, and of others that are not.
async fn check_batches(conn: &mut UdpConn) {
    for len in [64, 1200, 1452, 1460, 1500] {
        let expected: Vec<Bytes> =
            (0..20_u8).map(|n| vec![n; len - usize::from(n % 7 / 5)].into()).collect();
        soon(conn.writer.send(&mut Batch::from_iter(expected.clone()))).await.expect("sending");
        let mut echoed = Vec::new();
        while echoed.len() < expected.len() {
            soon(conn.reader.recv(&mut echoed)).await.expect("receiving");
        }
        assert!(echoed == expected, "{len}");
    }
}

/// Checks that an unreachable host is counted and ends nothing, and that the same holds for a missing
/// route.
async fn check_unreachable(far: &Addr) {
    let (udp, counters) = counted(Settings::default());
    let mut lost = dial(&udp, &addr("udp://10.8.1.1:9")).await.expect("there is a way");
    assert_eq!(lost.info.caps.packet, 1200, "there is a router");
    let mut reachable = dial(&udp, far).await.expect("there is a way");
    send(&mut lost.writer, b"anybody?").await;
    until(|| counters.messages_unsent.get() == 1).await;
    check_lengths(&mut reachable, 1472).await;
    assert!(poll_once(lost.reader.recv(&mut Vec::new())).await.is_none());
    ip(&["route", "delete", "10.8.0.0/16"]);
    send(&mut lost.writer, b"any way?").await;
    assert_eq!(counters.messages_unsent.get(), 2);
    assert!(poll_once(lost.reader.recv(&mut Vec::new())).await.is_none());
    check_lengths(&mut reachable, 1472).await;
}

/// Checks that messages that can no longer be sent together are sent one by one and fragmented.
async fn check_mtu_changes(far: &Far) {
    for to in [&far.v4, &far.v6] {
        let mut conn = dial(&Udp::default(), to).await.expect("there is a way");
        for mtu in ["1400", "1500"] {
            ip(&["link", "set", "here", "mtu", mtu]);
            ip(&["-n", "there", "link", "set", "there", "mtu", mtu]);
            check_batches(&mut conn).await;
        }
    }
}

/// The process on the other side of the link. Dropping it ends the process.
struct Far {
    process: Child,
    v4: Addr,
    v6: Addr,
}

impl Far {
    fn start() -> Self {
        let exe = env::current_exe().expect("this program has a path");
        let mut command = Command::new("ip");
        command.args(["netns", "exec", "there"]).arg(exe).args([
            "--exact",
            THIS_TEST,
            "--nocapture",
        ]);
        let mut process =
            command.env(SIDE, "far").stdout(Stdio::piped()).spawn().expect("the other side");
        let output = BufReader::new(process.stdout.take().expect("its output is piped"));
        let mut addrs = output.lines().map_while(Result::ok).filter_map(|line| {
            line.split_whitespace().find(|word| word.starts_with("udp://")).map(addr)
        });
        let mut next = || addrs.next().expect("the other side listens");
        Self { v4: next(), v6: next(), process }
    }
}

impl Drop for Far {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

async fn far() {
    let (udp, mut servers) = (Udp::default(), JoinSet::new());
    for host in ["10.9.0.2", "[fd09::2]"] {
        let listener = udp.listen(&addr(&format!("udp://{host}:0"))).await.expect("listening");
        writeln!(io::stdout(), " {} ", listener.addr()).expect("this side reads");
        servers.spawn(serve(listener));
    }
    servers.join_all().await;
}

async fn serve(mut listener: UdpListener) {
    let mut conns = JoinSet::new();
    while let Ok(conn) = listener.accept().await {
        conns.spawn(echo(conn));
    }
}

async fn echo(conn: UdpConn) {
    let Conn { info, mut reader, mut writer } = conn;
    let (mut arrived, mut batch) = (Vec::new(), Batch::default());
    while reader.recv(&mut arrived).await.is_ok() {
        for message in arrived.drain(..) {
            match &*message {
                b"packet?" => batch.push(info.caps.packet.to_string()),
                _ => batch.push(message),
            }
        }
        writer.send(&mut batch).await.expect("sending");
    }
}

fn runtime() -> Runtime {
    Runtime::new().expect("a runtime")
}

fn ip(args: &[&str]) {
    assert!(Command::new("ip").args(args).status().expect("ip was there before").success());
}

const THIS_TEST: &str = "narrow_link::messages_of_any_length_pass_a_narrow_link";
const SIDE: &str = "RUMORMILL_SIDE_OF_LINK";
/// Creates the interface `here` with a link to the namespace `there`, and routes through `there`
/// to an unreachable network and to a narrower link.
const LINK: &str = r#"
mount -t tmpfs none /run
ip netns add there
ip link add here mtu 1500 type veth peer name there netns there
ip link set lo up
ip addr add 10.9.0.1/24 dev here
ip addr add fd09::1/64 dev here nodad
ip -n there addr add 10.9.0.2/24 dev there
ip -n there addr add fd09::2/64 dev there nodad
ip -n there link set there up
ip link set here up
ip netns exec there sh -c 'echo 1 > /proc/sys/net/ipv4/ip_forward'
ip -n there route add unreachable 10.8.1.0/24
ip route add 10.8.0.0/16 via 10.9.0.2
ip -n there link add narrow mtu 1400 type veth peer name beyond
ip -n there link set narrow up
ip -n there link set beyond up
ip -n there route add 10.8.2.0/24 dev narrow
ip netns exec there sh -c 'echo 1 > /proc/sys/net/ipv6/conf/all/forwarding'
ip -n there route add fd08::/64 dev narrow
ip route add fd08::/64 via fd09::2
"#;
