//! The guide's way to push state delivers all of it in order, or returns an error.

use std::{net::Ipv4Addr, ops::Range, time::Duration};

use rumormill_endpoint::{AddressedInbox, Class, Endpoint, SendError, TransferError};
use rumormill_identity::SecretKey;
use rumormill_testkit::{Warnings, quick_or_full, soon, until};
use rumormill_transport_api::{Addr, NodeId};
use rumormill_transport_mem::Network;
use tokio::time::{Instant, timeout};

use super::{
    addr, builder,
    healthy::{MS, QUICK, network},
    links::{RECEIVER, SECOND, on, pass},
    recv, start,
};

async fn push_state(
    endpoint: &Endpoint,
    to: NodeId,
    listener: &Addr,
    chunks: impl IntoIterator<Item = Vec<u8>>,
) -> Result<(), TransferError> {
    endpoint.transfer(to, Some(listener), chunks, Duration::from_secs(600)).await
}

#[test]
fn the_guide_has_the_recipe_that_runs_here() {
    let recipe = |text: &'static str| {
        let lines = text.lines().skip_while(|line| !line.starts_with("async fn push_state"));
        lines.take_while(|line| *line != "}").collect::<Vec<_>>()
    };
    let guide = include_str!("../../../../docs/guide/own-gossip.md");
    assert_eq!(recipe(guide), recipe(include_str!("transfers.rs")));
}

#[tokio::test(start_paused = true)]
async fn a_quiet_peer_has_all_chunks_when_the_push_returns() {
    for quiet in [0, 100, 1000] {
        let Pair { sender, receiver, mut inbox } = Pair::on(&network(2, QUICK)).await;
        pass(quiet * SECOND).await;
        let since = Instant::now();
        push(&sender, &receiver, 10, &[100]).await.unwrap();
        assert!(since.elapsed() < 50 * MS, "{:?}", since.elapsed());
        assert_eq!(receiver.snapshot().class(Class::Bulk).delivered, 10);
        read(&mut inbox, 0..10, Duration::ZERO).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_push_outlasts_an_outage() {
    for (round_trip, begin, length) in [(2, 0, 6), (2, 100, 3), (2, 150, 10), (150, 1500, 6)] {
        for lens in [EVEN, MIXED] {
            let network = network(round_trip, QUICK);
            let Pair { sender, receiver, mut inbox } = Pair::on(&network).await;
            tokio::join!(
                async { push(&sender, &receiver, 60, lens).await.unwrap() },
                outage(&network, begin * MS, length * SECOND),
                read(&mut inbox, 0..60, Duration::ZERO),
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn short_chunks_do_not_pass_long_ones_on_a_slow_link() {
    let Pair { sender, receiver, mut inbox } = Pair::on(&network(20, QUICK / 100)).await;
    push(&sender, &receiver, 8, MIXED).await.unwrap();
    read(&mut inbox, 0..8, Duration::ZERO).await;
}

#[tokio::test(start_paused = true)]
async fn small_chunks_of_one_sender_do_not_starve_large_ones_at_a_full_inbox() {
    let network = network(2, QUICK);
    let Pair { sender, receiver, mut inbox } = Pair::on(&network).await;
    let (steady, _inbox) = start(on(&network, "steady", "stream")).await;
    let (to, listener) = (receiver.node(), receiver.addresses().remove(0));
    let push = async |from: &Endpoint, len, count| {
        from.transfer(to, Some(&listener), vec![vec![0; len]; count], 30 * SECOND).await.unwrap();
    };
    let reading = async {
        while let Some(message) = inbox.recv().await {
            pass(Duration::from_micros(message.bytes.len() as u64 / 3)).await;
        }
    };
    let pushing = async {
        loop {
            push(&steady, 1_000_000, 10).await;
        }
    };
    let late = async {
        pass(8 * SECOND).await;
        push(&sender, 5_000_000, 3).await;
    };
    tokio::select! {
        biased;
        () = reading => panic!("the receiver has closed"),
        never = pushing => never,
        () = late => (),
    }
}

#[tokio::test(start_paused = true)]
async fn chunks_keep_their_order_when_another_stream_takes_over() {
    let Pair { sender, receiver, mut inbox } = Pair::on(&network(150, QUICK)).await;
    receiver.connect(&sender.addresses()[0]).await.unwrap();
    push(&sender, &receiver, 2000, &[1000]).await.unwrap();
    read(&mut inbox, 0..2000, Duration::ZERO).await;
}

#[tokio::test(start_paused = true)]
async fn a_second_stream_does_not_make_an_outage_fail_the_push() {
    // That stream carries the first chunks, until the one for bulk messages is dialled.
    for begin in (0..200).step_by(10) {
        let network = network(40, QUICK);
        let Pair { sender, receiver, mut inbox } = Pair::on(&network).await;
        sender.connect(&addr(RECEIVER)).await.unwrap();
        tokio::join!(
            async { push(&sender, &receiver, 200, &[3000]).await.unwrap() },
            outage(&network, begin * MS, 5 * SECOND),
            read(&mut inbox, 0..200, Duration::ZERO),
        );
    }
}

#[tokio::test(start_paused = true)]
async fn chunks_keep_their_order_through_an_outage_while_the_reader_has_stopped() {
    for round_trip in [2, 40] {
        for (begin, length) in [(50, 3), (300, 3), (700, 6), (1500, 3), (3000, 8)] {
            let network = network(round_trip, QUICK / 20);
            let (sender, _inbox) = start(on(&network, "sender", "stream")).await;
            let receiver = on(&network, "receiver", "stream");
            let (receiver, mut inbox) =
                start(receiver.config(|config| config.inbox.messages = 4)).await;
            tokio::join!(
                async { push(&sender, &receiver, 120, &[3000]).await.unwrap() },
                outage(&network, begin * MS, length * SECOND),
                async {
                    pass(30 * SECOND).await;
                    read(&mut inbox, 0..120, Duration::ZERO).await;
                },
            );
        }
    }
}

#[tokio::test]
async fn a_push_outlasts_conns_that_are_cut_while_the_inbox_is_full() {
    for scheme in ["tcp", "tls", "ws"] {
        let host = || builder(&Network::new(1)).listen(format!("{scheme}://127.0.0.1:0"));
        let (sender, _inbox) = start(host()).await;
        let (receiver, mut inbox) = start(host().config(|config| config.inbox.messages = 4)).await;
        let cut_and_read = async {
            for (side, first) in [(&receiver, 0), (&sender, 1500)] {
                let delivered = || receiver.snapshot().class(Class::Bulk).delivered;
                until(|| delivered() == u64::from(first) + 4).await;
                side.internals().close_conns_at(&[Ipv4Addr::LOCALHOST.into()]);
                soon(read(&mut inbox, first..first + 1500, Duration::ZERO)).await;
            }
        };
        tokio::join!(
            async { push(&sender, &receiver, 3000, &[1000]).await.unwrap() },
            cut_and_read
        );
        assert!(sender.snapshot().links.dialled > 1, "{scheme}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_reader_gets_200_megabytes_through_an_outage() {
    // Even the smaller number fills the inbox before the outage.
    let count = quick_or_full(1700, 3400);
    let network = network(2, 10 * QUICK);
    let Pair { sender, receiver, mut inbox } = Pair::on(&network).await;
    let push_and_end = async {
        push(&sender, &receiver, count, EVEN).await.unwrap();
        drop(sender);
    };
    tokio::join!(
        push_and_end,
        outage(&network, 10 * SECOND, 6 * SECOND),
        read(&mut inbox, 0..count, 100 * MS),
    );
}

#[tokio::test(start_paused = true)]
async fn a_restart_of_the_receiver_fails_the_push_and_the_next_one_succeeds() {
    for key in [receiver_key(), SecretKey::generate()] {
        for deadline in [Duration::ZERO, SECOND] {
            let network = network(2, QUICK);
            let Pair { sender, receiver, mut inbox } = Pair::on(&network).await;
            let restart = async {
                read(&mut inbox, 0..5, Duration::ZERO).await;
                receiver.close(deadline).await;
                start(on(&network, "receiver", "stream").key(key.clone())).await
            };
            let (pushed, (next, _inbox)) =
                tokio::join!(push(&sender, &receiver, 100, EVEN), restart);
            pushed.unwrap_err();
            push(&sender, &next, 3, EVEN).await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_push_without_acks_fails() {
    let network = network(2, QUICK);
    let Pair { sender, receiver, inbox: _inbox } = Pair::on(&network).await;
    push(&sender, &receiver, 1, EVEN).await.unwrap();
    network.partition_both("sender", "receiver");
    for last in ["", "unacked"] {
        let lost =
            sender.transfer(receiver.node(), Some(&addr(RECEIVER)), [last], 60 * SECOND).await;
        assert!(matches!(lost, Err(TransferError::Unreachable)), "{lost:?}");
    }
    let late = sender.transfer(receiver.node(), None, ["late"], SECOND).await;
    assert!(matches!(late, Err(TransferError::Timeout)), "{late:?}");
    let (closed, _) = tokio::join!(biased; push(&sender, &receiver, 1, EVEN), sender.close(SECOND));
    assert!(matches!(closed, Err(TransferError::NotSent(SendError::Closed))), "{closed:?}");
}

#[tokio::test(start_paused = true)]
async fn a_transfer_without_an_address_needs_the_conn_of_the_peer() {
    let Pair { sender, receiver, mut inbox } = Pair::on(&network(2, QUICK)).await;
    sender.transfer(receiver.node(), None, ["state"], SECOND).await.unwrap();
    assert_eq!(recv(&mut inbox).await.bytes, "state");
    pass(100 * SECOND).await;
    let lost = sender.transfer(receiver.node(), None, ["state"], 60 * SECOND).await;
    assert!(matches!(lost, Err(TransferError::Unreachable)), "{lost:?}");
}

#[tokio::test(start_paused = true)]
async fn a_transfer_to_a_peer_without_an_inbox_fails() {
    for quiet in [0, 1000] {
        for count in [1, 2, 100, usize::MAX] {
            let Pair { sender, receiver, inbox } = Pair::on(&network(2, QUICK)).await;
            drop(inbox);
            pass(quiet * SECOND).await;
            let chunks = std::iter::repeat_n(vec![7; 10_000], count);
            let sent =
                sender.transfer(receiver.node(), Some(&addr(RECEIVER)), chunks, SECOND).await;
            assert!(matches!(sent, Err(TransferError::NoInbox)), "{count}: {sent:?}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_receiver_may_drop_its_inbox_only_after_the_last_chunk() {
    for (count, wanted) in [(1, 1), (60, 60), (600, 3)] {
        let Pair { sender, receiver, mut inbox } = Pair::on(&network(20, QUICK)).await;
        let reading = async move { read(&mut inbox, 0..wanted, Duration::ZERO).await };
        let (pushed, ()) = tokio::join!(push(&sender, &receiver, count, EVEN), reading);
        match pushed {
            Ok(()) => assert_eq!(count, wanted),
            Err(error) => assert!(count > wanted && matches!(error, TransferError::NoInbox)),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn datagrams_carry_no_transfer() {
    let network = network(2, QUICK);
    let (sender, _inbox) = start(on(&network, "sender", "datagram")).await;
    let (_receiver, _inbox) = start(on(&network, "receiver", "datagram")).await;
    let node = sender.connect(&addr(RECEIVER)).await.unwrap();
    for addr in [Some(&addr(RECEIVER)), None] {
        let refused = sender.transfer(node, addr, ["state"], SECOND).await;
        assert!(matches!(refused, Err(TransferError::NoStream)), "{refused:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn dropped_bulk_messages_are_logged_once() {
    let warnings = Warnings::capture();
    let Pair { sender, receiver, inbox: _inbox } = Pair::on(&network(2, QUICK)).await;
    pass(100 * SECOND).await;
    for _ in 0..3 {
        sender.send(receiver.node(), Class::Bulk, "dropped").unwrap();
        until(|| sender.snapshot().class(Class::Bulk).in_flight() == 0).await;
    }
    let expected =
        format!(" message=dropped bulk messages node={} why=Unreachable", receiver.node());
    assert_eq!(warnings.all(), [expected]);
}

/// The receiver has dialled the sender, as a joiner does.
struct Pair {
    sender: Endpoint,
    receiver: Endpoint,
    inbox: AddressedInbox,
}

impl Pair {
    async fn on(network: &Network) -> Self {
        let (sender, mut requests) = start(on(network, "sender", "stream")).await;
        let (receiver, inbox) = start(on(network, "receiver", "stream").key(receiver_key())).await;
        receiver.send_to(&sender.addresses()[0], "hello").expect("it is queued");
        recv(&mut requests).await;
        Self { sender, receiver, inbox }
    }
}

fn receiver_key() -> SecretKey {
    SecretKey::from_bytes(&[7; 32])
}

/// Pushes numbered chunks whose lengths repeat `lens`.
pub(super) fn push<'a>(
    from: &'a Endpoint,
    to: &Endpoint,
    count: u32,
    lens: &'a [usize],
) -> impl Future<Output = Result<(), TransferError>> + Send + use<'a> {
    let chunks = (0..count).map(|number| {
        let mut chunk = vec![0; lens[number as usize % lens.len()]];
        chunk[..4].copy_from_slice(&number.to_be_bytes());
        chunk
    });
    let node = to.node();
    let listener = to.addresses().remove(0);
    async move { push_state(from, node, &listener, chunks).await }
}

async fn read(inbox: &mut AddressedInbox, numbers: Range<u32>, work: Duration) {
    for number in numbers {
        let chunk =
            timeout(60 * SECOND, inbox.recv()).await.ok().flatten().expect("a chunk arrives");
        assert_eq!(chunk.bytes[..4], number.to_be_bytes());
        if !work.is_zero() {
            pass(work).await;
        }
    }
}

async fn outage(network: &Network, begin: Duration, length: Duration) {
    pass(begin).await;
    network.partition_both("sender", "receiver");
    pass(length).await;
    network.heal_both("sender", "receiver");
}

const EVEN: &[usize] = &[60_000];
const MIXED: &[usize] = &[300_000, 10, 60_000, 2000];
