//! Tests of the client: with a scripted broker, and with a real one.

mod automatic_acks;
mod batches;
mod publishing;
mod queue_consumer;
pub(crate) mod scripted_broker;
mod subscription_limits;
mod subscriptions;

mod ack_policy;
mod close_report;
mod conservation;
mod end_to_end;
mod eviction;
mod failures;
mod full_queue;
mod late_verdicts;
mod logged_losses;
mod parked_jobs;
mod patterns;
mod permissions;
mod polling;
mod random_patterns;
mod redelivery;
mod removed_queues;
mod requests;
mod retention;
mod scenario;
pub(crate) mod test_broker;
mod text_calls;
mod timeline;
mod two_queues;
mod work_queue;
mod workers;
