//! A nack without `AckPolicy::Manual` has no effect, and the client logs that.

use rumormill_broker::AckPolicy;
use rumormill_testkit::Warnings;

use super::{scripted_broker::message, test_broker::TestBroker};

#[tokio::test(start_paused = true)]
async fn a_nack_without_effect_is_logged_once() {
    for (policy, expected) in [(AckPolicy::Auto, 1), (AckPolicy::Manual, 0)] {
        let server = TestBroker::new("mem").await;
        let client = server.client().await;
        let mut queue = client.subscribe_to("queue").ack_policy(policy).await.unwrap();
        let warnings = Warnings::capture();
        for _ in 0..3 {
            client.publish_to("queue", "job").await.unwrap();
            let job = message(&mut queue).await;
            queue.nack(&job);
        }
        assert_eq!(warnings.all().len(), expected);
    }
}
