//! The source `srv`, against a name server in the test.

use std::{
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    time::Duration,
};

use rumormill_discovery::testing::check;
use simple_dns::{
    CLASS, Name, Packet, PacketFlag, RCODE, ResourceRecord, TYPE,
    rdata::{RData, SRV},
};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, UdpSocket},
    time::{Instant, sleep_until},
};

use crate::{ask, assert_fails};

/// Starts a server that replies with `reply`, and truncates long datagrams.
async fn serve(reply: fn(&[u8]) -> Vec<u8>) -> SocketAddr {
    let (tcp, udp) = loop {
        let tcp = TcpListener::bind("127.0.0.1:0").await.unwrap();
        if let Ok(udp) = UdpSocket::bind(tcp.local_addr().unwrap()).await {
            break (tcp, udp);
        }
    };
    let addr = tcp.local_addr().unwrap();
    tokio::spawn(async move {
        let mut query = [0; 512];
        while let Ok((len, from)) = udp.recv_from(&mut query).await {
            let mut reply = reply(&query[..len]);
            if reply.len() > 512 {
                reply.truncate(512);
                reply[2] |= 2;
            }
            for datagram in [&b"noise"[..], &reply] {
                udp.send_to(datagram, from).await.unwrap();
            }
        }
    });
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = tcp.accept().await {
            let mut query = vec![0; stream.read_u16().await.unwrap().into()];
            stream.read_exact(&mut query).await.unwrap();
            let reply = reply(&query);
            stream.write_u16(reply.len().try_into().unwrap()).await.unwrap();
            stream.write_all(&reply).await.unwrap();
        }
    });
    addr
}

/// `_one.test` has one target, `_two.test` three and `_many.test` 200, of which only `late.test` has an A record.
/// The target of `_dual.test` has an A and an AAAA record.
fn zone(query: &[u8]) -> Vec<u8> {
    let mut packet = Packet::parse(query).unwrap().into_reply();
    packet.set_flags(PacketFlag::RESPONSE);
    let name = packet.questions[0].qname.clone();
    let record = |name, data| ResourceRecord::new(name, CLASS::IN, 0, data);
    let srv = |target, port| {
        let target = Name::new_unchecked(target);
        record(name.clone(), RData::SRV(SRV { priority: 0, weight: 0, port, target }))
    };
    let a = |host, last| {
        record(Name::new_unchecked(host), RData::A(Ipv4Addr::new(10, 0, 0, last).into()))
    };
    packet.additional_records.push(a("GLUE.test", 1));
    match &*name.to_string() {
        "_one.test" => packet.answers = vec![srv("glue.test", 1)],
        "_two.test" => {
            packet.answers = vec![srv("glue.test", 1), srv("late.test", 2), srv("other.test", 3)];
        }
        "_many.test" => packet.answers = (1..=200).map(|port| srv("glue.test", port)).collect(),
        "_dual.test" => packet.answers = vec![srv("dual.test", 1)],
        "dual.test" => {
            let aaaa = record(name.clone(), RData::AAAA(Ipv6Addr::LOCALHOST.into()));
            packet.answers = vec![if asks_for(query, TYPE::A) { a("dual.test", 3) } else { aaaa }];
            packet.additional_records.clear();
        }
        "late.test" => {
            (packet.answers, packet.additional_records) = (vec![a("late.test", 2)], vec![])
        }
        _ => (*packet.rcode_mut(), packet.additional_records) = (RCODE::NameError, vec![]),
    }
    packet.build_bytes_vec().unwrap()
}

fn asks_for(query: &[u8], kind: TYPE) -> bool {
    Packet::parse(query).unwrap().questions[0].qtype == kind.into()
}

fn failing(query: &[u8]) -> Vec<u8> {
    [&query[..2], &[0x81, 2], &query[4..]].concat()
}

#[tokio::test]
async fn records_keep_the_contract() {
    let source = format!("srv://_two.test.?scheme=tls&timeout=1m&nameserver={}", serve(zone).await);
    check(&source, &["tls://10.0.0.1:1", "tls://10.0.0.2:2", "tls://other.test.:3"]).await;
}

#[tokio::test]
async fn a_target_has_the_addresses_of_each_family_for_which_the_server_replies() {
    let find =
        async |server| ask(&format!("srv://_dual.test.?timeout=20s&nameserver={server}")).await;
    assert_eq!(find(serve(zone).await).await.unwrap(), ["tcp://10.0.0.3:1", "tcp://[::1]:1"]);
    let fails = serve(|query| if asks_for(query, TYPE::A) { failing(query) } else { zone(query) });
    assert_eq!(find(fails.await).await.unwrap(), ["tcp://[::1]:1"]);
    let silent = serve(|query| if asks_for(query, TYPE::AAAA) { Vec::new() } else { zone(query) });
    assert_eq!(find(silent.await).await.unwrap(), ["tcp://10.0.0.3:1"]);
}

#[tokio::test]
async fn a_truncated_reply_is_fetched_over_tcp_from_the_server_that_works() {
    let (first, second) = (serve(failing).await, serve(zone).await);
    let found = ask(&format!("srv://_many.test?timeout=1m&nameserver={first},{second}")).await;
    assert_eq!(found.unwrap().len(), 200);
}

#[tokio::test]
async fn a_slow_server_is_heard_although_another_one_is_silent() {
    let silent = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let slow = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let servers = format!("{},{}", slow.local_addr().unwrap(), silent.local_addr().unwrap());
    // It replies to the first query alone, and only after the other server has been asked.
    tokio::spawn(async move {
        let mut query = [0; 512];
        let (len, from) = slow.recv_from(&mut query).await.unwrap();
        silent.recv(&mut [0; 512]).await.unwrap();
        sleep_until(Instant::now() + Duration::from_millis(1500)).await;
        slow.send_to(&zone(&query[..len]), from).await.unwrap();
        std::future::pending::<()>().await;
    });
    let found = ask(&format!("srv://_one.test?timeout=1m&nameserver={servers}")).await;
    assert_eq!(found.unwrap(), ["tcp://10.0.0.1:1"]);
}

#[tokio::test]
async fn failures_name_their_cause() {
    let source = |server| format!("srv://_none.test?timeout=1m&nameserver={server}");
    assert_fails(&source(serve(zone).await), "_none.test has no SRV records").await;
    assert_fails(&source(serve(failing).await), "has replied with ServerFailure").await;
    let garbage = serve(|query| [&query[..2], &[0x81, 0], &[0xff; 20]].concat()).await;
    assert_fails(&source(garbage), "has sent a malformed reply").await;
    assert_fails("srv://a.test:53", "is no DNS name").await;
    assert_fails("srv://a.test?nameserver=dns.test", "write IP or IP:PORT").await;
}

#[tokio::test]
async fn a_name_server_that_may_end_with_a_port_needs_brackets() {
    assert_fails("srv://_a._tcp.test?nameserver=::1:53", "brackets").await;
}
