//! What a drain refuses, and what it waits for.

use rumormill_protocol::{ErrorKind, Protocol, Protocols, Stream};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    time::Instant,
};

use crate::peer::{MS, SECOND, echo, network, pair, pause};

#[tokio::test(start_paused = true)]
async fn accepted_calls_finish_and_only_new_ones_of_the_program_are_refused() {
    let (a, b) = pair(&network(), "stream").await;
    let id = b.id;
    let outer = move |protocols: Protocols, _, _| async move {
        pause(SECOND).await;
        Ok(protocols.call_bytes(id, "inner/1", "").await.unwrap())
    };
    b.serve(Protocol::bytes("outer/1", b.protocols.clone(), outer).concurrency(1));
    b.serve(echo("inner/1", MS));
    b.serve(echo("rumormill/own/1", 100 * SECOND).reserved());
    let call = |name| a.protocols.call_bytes(b.id, name, "").timeout(600 * SECOND);
    let accepted = [(); 2].map(|()| tokio::spawn(call("outer/1").into_future()));
    pause(100 * MS).await;
    b.protocols.stop_serving("outer/1");
    let start = Instant::now();
    let drain = async {
        b.protocols.drain().await;
        start.elapsed()
    };
    let (took, refused, own) = tokio::join!(biased; drain, call("inner/1").into_future(), call("rumormill/own/1").into_future());
    assert!((1900 * MS..2000 * MS).contains(&took), "{took:?}");
    assert_eq!(refused.unwrap_err().kind(), Some(ErrorKind::Busy));
    own.unwrap();
    for call in accepted {
        call.await.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn streams_of_both_directions_finish_and_new_ones_are_refused() {
    let (a, b) = pair(&network(), "stream").await;
    for (peer, time) in [(&a, 2 * SECOND), (&b, SECOND)] {
        peer.serve(Protocol::streams("slow/1", time, async |time, mut stream: Stream| {
            pause(time).await;
            stream.shutdown().await.unwrap();
        }));
    }
    for (from, to) in [(&a, &b), (&b, &a)] {
        let mut stream = from.protocols.open(to.id, "slow/1").await.unwrap();
        tokio::spawn(async move { stream.read_to_end(&mut Vec::new()).await });
    }
    let start = Instant::now();
    let open = a.protocols.open(b.id, "slow/1").into_future();
    let ((), refused) = tokio::join!(biased; b.protocols.drain(), open);
    assert_eq!(refused.unwrap_err().kind(), ErrorKind::Busy);
    assert!((1900 * MS..2100 * MS).contains(&start.elapsed()), "{:?}", start.elapsed());
}
