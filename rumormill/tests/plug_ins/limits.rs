//! Dialers that never finish their handshake hold only their share of a plug-in's listener.

use std::time::Duration;

use rumormill::{
    endpoint::{Admission, Endpoint},
    transport::{Batch, Caps, Reader, Target, Transport, Writer},
};
use tokio::time::timeout;

use super::{key_with_hosts, transport::PlugIn};

#[tokio::test(start_paused = true)]
async fn conns_without_a_cookie_give_way_to_newer_ones() {
    let plug_in = PlugIn::new(Caps::DATAGRAM, key_with_hosts);
    let (_listener, target) = listen(&plug_in).await;
    start(&plug_in).await.connect(&target.addr).await.unwrap();
    let hello = plug_in.first_message();
    let mut conns = Vec::new();
    for _ in 0..2 * MAX_ACCEPTED {
        let mut conn = plug_in.dial(&target).await.unwrap();
        conn.writer.send(&mut Batch::from_iter([hello.clone()])).await.unwrap();
        conn.reader.recv(&mut Vec::new()).await.unwrap();
        conns.push(conn);
    }
    assert_eq!(count_open(conns.iter_mut().map(|conn| &mut conn.reader)).await, MAX_ACCEPTED / 8);
    start(&plug_in).await.connect(&target.addr).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_ip_address_behind_a_key_counts_as_the_source() {
    let plug_in = PlugIn::new(Caps::STREAM, key_with_hosts).with_source("key@192.0.2.9:9");
    let (_listener, target) = listen(&plug_in).await;
    let mut conns = Vec::new();
    for _ in 0..MAX_ACCEPTED {
        conns.push(plug_in.dial(&target).await.unwrap());
    }
    assert_eq!(count_open(conns.iter_mut().map(|conn| &mut conn.reader)).await, MAX_ACCEPTED / 4);
}

async fn start(plug_in: &PlugIn) -> Endpoint {
    let builder = Endpoint::builder("c", Admission::Open).registry(plug_in.registry());
    builder.config(|config| config.max_accepted = MAX_ACCEPTED).start().await.unwrap().0
}

async fn listen(plug_in: &PlugIn) -> (Endpoint, Target) {
    let endpoint = start(plug_in).await;
    let addr = endpoint.listen(&"own://listener".parse().unwrap()).await.unwrap();
    (endpoint, addr.into())
}

async fn count_open(readers: impl Iterator<Item = &mut impl Reader>) -> usize {
    let mut open = 0;
    for reader in readers {
        let ended = timeout(Duration::from_millis(1), reader.recv(&mut Vec::new())).await;
        open += usize::from(ended.is_err());
    }
    open
}

const MAX_ACCEPTED: usize = 80;
