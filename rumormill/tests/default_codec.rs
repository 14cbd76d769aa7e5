//! The default codec in whole nodes: types that change, and members that name another codec.
#![cfg(all(feature = "testing", feature = "typed"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use std::time::Duration;

use rumormill::{
    Call, CallError, Codec, ItemSender, Never, Node, Protocol, StreamCall, TopicEvent,
    gossip::GapCause,
    protocol::ErrorKind,
    state::{Merge, SharedError},
    testing::Cluster,
};
use rumormill_testkit::{Warnings, soon};
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep_until, timeout};

const STEP: &str = "a new name";

/// Defines calls whose reply is a text.
macro_rules! calls {
    ($($call:ty: $name:literal),*) => {$(
        impl Call for $call {
            const NAME: &str = $name;
            type Reply = String;
            type Error = Never;
        }
    )*};
}

/// As postcard, its first field takes any mark. `IS_NAMED` gives it that codec.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Block<const IS_NAMED: bool>([u8; 32], Vec<u8>);

const fn codec(is_named: bool) -> Codec {
    if is_named { Codec::Postcard } else { Codec::MarkedMessagePack }
}

impl<const IS_NAMED: bool> Call for Block<IS_NAMED> {
    const NAME: &str = "block/1";
    const CODEC: Codec = codec(IS_NAMED);
    type Reply = ();
    type Error = Never;
}

impl<const IS_NAMED: bool> StreamCall for Block<IS_NAMED> {
    const NAME: &str = "blocks/1";
    const CODEC: Codec = codec(IS_NAMED);
    type Item = ();
    type Error = Never;
}

impl<const IS_NAMED: bool> Merge for Block<IS_NAMED> {
    const CODEC: Codec = codec(IS_NAMED);

    fn merge(&mut self, other: Self) -> bool {
        let is_newer = other.0 > self.0;
        if is_newer {
            *self = other;
        }
        is_newer
    }
}

async fn pair(cluster: &mut Cluster) -> (Node, Node) {
    let default = cluster.start("default").await.unwrap();
    let named = cluster.start("named").await.unwrap();
    cluster.converged().await;
    (default, named)
}

#[tokio::test(start_paused = true)]
async fn an_old_server_gets_the_value_that_a_new_caller_has_sent() {
    mod old {
        #[derive(Debug, serde::Serialize, serde::Deserialize)]
        pub(super) enum Account {
            Create(u64),
            Delete(u64),
        }
        #[derive(Debug, serde::Serialize, serde::Deserialize)]
        pub(super) struct Transfer {
            to: u64,
            from: u64,
            cents: u64,
        }
    }
    #[derive(Serialize, Deserialize)]
    enum Account {
        Audit(u64),
        Create(u64),
    }
    #[derive(Serialize, Deserialize)]
    struct Transfer {
        from: u64,
        to: u64,
        cents: i64,
    }
    calls!(old::Account: "account/1", Account: "account/1");
    calls!(old::Transfer: "transfer/1", Transfer: "transfer/1");

    let mut cluster = Cluster::new(1);
    let server = cluster.start("old").await.unwrap();
    let caller = cluster.start("new").await.unwrap();
    let account = async |(), _, request: old::Account| Ok(format!("{request:?}"));
    let transfer = async |(), _, request: old::Transfer| Ok(format!("{request:?}"));
    server.serve(Protocol::calls((), account)).unwrap();
    server.serve(Protocol::calls((), transfer)).unwrap();
    cluster.converged().await;

    let to = server.id();
    assert_eq!(caller.call(to, Account::Create(42)).await.unwrap(), "Create(42)");
    let handled = caller.call(to, Transfer { from: 1, to: 2, cents: 250 }).await.unwrap();
    assert_eq!(handled, "Transfer { to: 2, from: 1, cents: 250 }");
    let unknown = caller.call(to, Account::Audit(42)).await;
    let negative = caller.call(to, Transfer { from: 1, to: 2, cents: -1 }).await;
    for refused in [unknown, negative] {
        assert_eq!(refused.unwrap_err().kind(), Some(ErrorKind::InvalidRequest));
    }
}

#[tokio::test(start_paused = true)]
async fn no_handler_runs_for_a_request_with_another_codec() {
    fn serve<const IS_NAMED: bool>(node: &Node) {
        let items = async |(), _: Block<IS_NAMED>, _: ItemSender<()>| Ok(());
        node.serve(Protocol::calls((), async |(), _, _: Block<IS_NAMED>| Ok(()))).unwrap();
        node.serve(Protocol::stream_calls((), items)).unwrap();
    }

    async fn check<const IS_NAMED: bool>(from: &Node, to: &Node) {
        let request = Block::<IS_NAMED>::default();
        let of_call = from.call(to.id(), request.clone()).await.unwrap_err();
        let of_items = match from.call_stream(to.id(), request).await {
            Ok(mut items) => items.next().await.unwrap().unwrap_err(),
            Err(error) => CallError::Other(error),
        };
        for error in [of_call, of_items] {
            assert!(!error.may_have_run() && error.to_string().contains(STEP), "{error}");
        }
    }

    let mut cluster = Cluster::new(1);
    let (default, named) = pair(&mut cluster).await;
    serve::<false>(&default);
    serve::<true>(&named);
    check::<false>(&default, &named).await;
    check::<true>(&named, &default).await;
}

#[tokio::test(start_paused = true)]
async fn a_shared_value_is_not_synced_while_its_holder_has_another_codec() {
    let warnings = Warnings::capture();
    let mut cluster = Cluster::new(1);
    let (default, named) = pair(&mut cluster).await;
    let theirs = named.state().shared::<Block<true>>("block/1").unwrap();
    theirs.merge(Block([1; 32], Vec::new())).unwrap();
    soon(theirs.synced()).await;
    sleep_until(Instant::now() + Duration::from_secs(5)).await;

    let ours = default.state().shared::<Block<false>>("block/1").unwrap();
    let error = soon(ours.try_synced()).await.unwrap_err();
    assert_eq!(error, SharedError::Incompatible { node: named.id() });
    assert!(error.to_string().contains(STEP), "{error}");
    ours.merge(Block([2; 32], Vec::new())).unwrap();
    timeout(Duration::from_secs(600), ours.synced()).await.unwrap_err();
    assert_eq!((ours.read(|block| block.0[0]), theirs.read(|block| block.0[0])), (2, 1));
    assert!(!warnings.find(&["another codec", STEP]).is_empty());

    named.leave().await;
    soon(ours.synced()).await;
}

#[tokio::test(start_paused = true)]
async fn a_message_with_another_codec_is_a_gap_whose_warning_names_the_step() {
    let warnings = Warnings::capture();
    let mut cluster = Cluster::new(1);
    let (default, named) = pair(&mut cluster).await;
    // postcard's 21 is the 42 of MessagePack.
    let ours = default.topic("numbers").unwrap().typed::<i32>();
    let theirs = named.topic("numbers").unwrap().typed::<i32>().codec(Codec::Postcard);
    for (from, to) in [(&theirs, &ours), (&ours, &theirs)] {
        let mut subscription = to.subscribe();
        from.publish(&21).await.unwrap();
        let event = soon(subscription.recv()).await.unwrap();
        assert!(matches!(event, TopicEvent::Gap(gap) if gap.cause == GapCause::Undecodable));
    }
    assert_eq!(warnings.find(&["a topic has a gap", "is not of the default codec", STEP]).len(), 1);
}
