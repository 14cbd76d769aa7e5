//! A nack without `AckPolicy::Manual` has no effect, and the client logs that.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::Relaxed},
};

use rumormill_broker::AckPolicy;
use tracing::{Event, Level, Metadata, Subscriber, span, subscriber::with_default};

use super::{scripted_broker::message, test_broker::TestBroker};

#[tokio::test(start_paused = true)]
async fn a_nack_without_effect_is_logged_once() {
    for (policy, expected) in [(AckPolicy::Auto, 1), (AckPolicy::Manual, 0)] {
        let server = TestBroker::new("mem").await;
        let client = server.client().await;
        let mut queue = client.subscribe_to("queue").ack_policy(policy).await.unwrap();
        let warnings = Arc::new(WarningCounter::default());
        for _ in 0..3 {
            client.publish_to("queue", "job").await.unwrap();
            let job = message(&mut queue).await;
            with_default(warnings.clone(), || queue.nack(&job));
        }
        assert_eq!(warnings.0.load(Relaxed), expected);
    }
}

#[derive(Default)]
struct WarningCounter(AtomicUsize);

impl Subscriber for WarningCounter {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() == Level::WARN
    }

    fn event(&self, _: &Event<'_>) {
        self.0.fetch_add(1, Relaxed);
    }

    fn new_span(&self, _: &span::Attributes<'_>) -> span::Id {
        span::Id::from_u64(1)
    }

    fn record(&self, _: &span::Id, _: &span::Record<'_>) {}

    fn record_follows_from(&self, _: &span::Id, _: &span::Id) {}

    fn enter(&self, _: &span::Id) {}

    fn exit(&self, _: &span::Id) {}
}
