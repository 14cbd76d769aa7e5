//! A value that nests too deeply is an error at its sender and at its receiver, however it travels.
#![cfg(all(feature = "testing", feature = "typed"))]
#![expect(clippy::unwrap_used, reason = "a test that cannot go on has failed")]

use rumormill::{
    Call, Codec, ItemSender, Node, Protocol, StreamCall,
    gossip::{GapCause, TopicError, TopicEvent},
    protocol::{CallError, ErrorKind},
    state::{Merge, SharedError},
    testing::Cluster,
};
use rumormill_testkit::soon;
use serde::{Deserialize, Serialize};

use crate::seeds::shifted;

/// A chain whose protocols allow `MAX` levels.
#[derive(Clone, Debug, Default, PartialEq, PartialOrd, Serialize, Deserialize)]
enum Filter<const MAX: u16> {
    #[default]
    All,
    Not(Box<Self>),
}

type Usual = Filter<128>;
type Raised = Filter<200>;

impl<const MAX: u16> Filter<MAX> {
    fn of_depth(depth: u16) -> Self {
        (0..depth).fold(Self::All, |filter, _| filter.deeper())
    }

    fn deeper(self) -> Self {
        Self::Not(self.into())
    }
}

impl<const MAX: u16> Call for Filter<MAX> {
    const NAME: &str = "filter/1";
    const MAX_CODEC_DEPTH: u16 = MAX;
    type Reply = Self;
    type Error = Self;
}

impl<const MAX: u16> StreamCall for Filter<MAX> {
    const NAME: &str = "filters/1";
    const MAX_CODEC_DEPTH: u16 = MAX;
    type Item = Self;
    type Error = Self;
}

impl<const MAX: u16> Merge for Filter<MAX> {
    const MAX_CODEC_DEPTH: u16 = MAX;

    fn merge(&mut self, other: Self) -> bool {
        let is_deeper = other > *self;
        if is_deeper {
            *self = other;
        }
        is_deeper
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_would_overflow_the_stack_leaves_its_server_running() {
    #[derive(Serialize, Deserialize)]
    struct Find(Usual);

    impl Call for Find {
        const NAME: &str = "find/1";
        type Reply = ();
        type Error = ();
    }

    let (_cluster, a, b) = start().await;
    b.serve(Protocol::calls((), async |(), _, _: Find| Ok(()))).unwrap();
    let call = a.call(b.id(), Find(Usual::of_depth(1000)));
    assert_refused(call.await, ErrorKind::InvalidRequest, 128);
    // As a sender without a limit writes it.
    let leaf = Codec::default().encode(&Usual::All, Vec::new()).unwrap();
    let (mark, all) = leaf.split_at(leaf.len() - b"\xa3All".len());
    let request = [mark, &b"\x81\xa3Not".repeat(100_000), all].concat();
    let call = a.protocols().call_bytes(b.id(), Find::NAME, request);
    assert_refused(call.await, ErrorKind::InvalidRequest, 128);
    a.call(b.id(), Find(Usual::of_depth(127))).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn replies_and_errors_have_the_limit_of_their_call() {
    let (_cluster, a, b) = start().await;
    a.serve(Protocol::calls((), async |(), _, filter: Raised| Ok(filter.deeper()))).unwrap();
    b.serve(Protocol::calls((), async |(), _, filter: Raised| Err(filter.deeper()))).unwrap();
    let deepest = Raised::of_depth(200);
    assert_eq!(b.call(a.id(), Raised::of_depth(199)).await, Ok(deepest.clone()));
    assert_eq!(a.call(b.id(), Raised::of_depth(199)).await, Err(CallError::Failed(deepest)));
    for (from, to) in [(&a, b.id()), (&b, a.id())] {
        assert_refused(from.call(to, Raised::of_depth(200)).await, ErrorKind::InvalidReply, 200);
        assert_refused(from.call(to, Usual::of_depth(128)).await, ErrorKind::InvalidReply, 128);
    }
}

#[tokio::test(start_paused = true)]
async fn items_have_the_limit_of_their_call() {
    async fn first<C: StreamCall>(
        from: &Node,
        to: &Node,
        request: C,
    ) -> Result<C::Item, CallError<C::Error>> {
        from.protocols().call_stream(to.id(), request).await?.next().await.unwrap()
    }

    let (_cluster, a, b) = start().await;
    let deeper = async |(), filter: Raised, items: ItemSender<Raised>| {
        Ok(items.send(&filter.deeper()).await?)
    };
    b.serve(Protocol::stream_calls((), deeper)).unwrap();
    assert_eq!(first(&a, &b, Raised::of_depth(199)).await, Ok(Raised::of_depth(200)));
    assert_refused(first(&a, &b, Raised::of_depth(200)).await, ErrorKind::InvalidReply, 200);
    assert_refused(first(&a, &b, Usual::of_depth(128)).await, ErrorKind::InvalidReply, 128);
    assert_refused(first(&a, &b, Usual::of_depth(129)).await, ErrorKind::InvalidRequest, 128);
    assert_refused(
        first(&a, &b, Filter::<201>::of_depth(201)).await,
        ErrorKind::InvalidRequest,
        200,
    );
}

#[tokio::test(start_paused = true)]
async fn a_deep_message_is_not_published_or_is_a_gap() {
    let (_cluster, a, b) = start().await;
    let topic = |node: &Node| node.topic("filters").unwrap().typed::<Usual>();
    let mut usual = topic(&b).subscribe();
    let mut raised = topic(&b).max_depth(129).subscribe();
    let deep = Usual::of_depth(129);
    assert!(matches!(topic(&a).publish(&deep).await, Err(TopicError::Encode { .. })));
    topic(&a).max_depth(129).publish(&deep).await.unwrap();
    let event = soon(usual.recv()).await.unwrap();
    assert!(matches!(event, TopicEvent::Gap(gap) if gap.cause == GapCause::Undecodable));
    let event = soon(raised.recv()).await.unwrap();
    assert!(matches!(event, TopicEvent::Message(message) if message.value == deep));
}

#[tokio::test(start_paused = true)]
async fn a_deep_shared_value_is_not_merged() {
    let (mut cluster, a, _) = start().await;
    let value = a.state().shared::<Raised>("filter").unwrap();
    let error = value.merge(Raised::of_depth(201)).unwrap_err();
    assert!(matches!(error, SharedError::Undecodable { reason } if reason.is_too_deep()));
    value.merge(Raised::of_depth(200)).unwrap();

    let raised = cluster.start("raised").await.unwrap().state().shared::<Raised>("filter").unwrap();
    raised.try_synced().await.unwrap();
    assert_eq!(raised.read(Clone::clone), Raised::of_depth(200));
    let usual = cluster.start("usual").await.unwrap().state().shared::<Usual>("filter").unwrap();
    assert!(matches!(usual.try_synced().await, Err(SharedError::Incompatible { .. })));
}

async fn start() -> (Cluster, Node, Node) {
    let mut cluster = Cluster::new(shifted(1));
    let a = cluster.start("a").await.unwrap();
    let b = cluster.start("b").await.unwrap();
    cluster.converged().await;
    (cluster, a, b)
}

#[track_caller]
fn assert_refused<T, E>(result: Result<T, CallError<E>>, kind: ErrorKind, max_depth: u16) {
    let Err(CallError::Other(error)) = result else { panic!("the value has arrived") };
    assert_eq!(error.kind(), kind, "{error}");
    assert!(error.to_string().contains(&format!("more than {max_depth} levels")), "{error}");
}
