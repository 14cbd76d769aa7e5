//! The keys of a broker's limits, which the configurations of brokers and of nodes share.

macro_rules! server_limits {
    ($kind:ty, $section:literal, |$c:ident| $limits:expr, $window:expr) => {
        $crate::config::key::keys! {
            $kind:
            concat!($section, ".max_connections"), Live integer(1, 1_000_000), |$c| $limits.max_conns,
                "Open conns. A further client is told that the broker is full.";
            concat!($section, ".connection_timeout_ms"), Live $crate::config::rule::MillisRange { min: 100, max: 86_400_000 }, |$c| $limits.idle,
                "How long a client may send nothing, or read nothing, before its conn is closed. Clients of this library send something three times as often.";
            concat!($section, ".handshake_timeout"), Live duration(std::time::Duration::from_millis(10), $crate::config::table::HOUR), |$c| $limits.handshake,
                "How long the handshake of a new conn may take.";
            concat!($section, ".max_subscriptions"), Live integer(1, 100_000_000), |$c| $limits.max_subscriptions,
                "Subscriptions of one conn. A further one is refused.";
            concat!($section, ".memory"), Live size(64 << 10, 1 << 40), |$c| $limits.memory,
                "Bytes of all queued messages. A message counts once, however many subscribers it waits for. Beyond that, new ones are refused. Subscriptions may take three quarters as much again, and at least 1.25GiB unless this is set below its default.";
            concat!($section, ".publish_window"), Restart $crate::config::rule::NoDefault(size(1 << 10, 1 << 30)), |$c| $window,
                "Bytes that a conn may publish to a topic before the broker grants more; at least the max_message_size of every topic. Unless set: 1MiB, or the longest of those if that is more.";
        }
    };
}
pub(super) use server_limits;

macro_rules! performance {
    ($kind:ty, $section:literal, |$c:ident| $limits:expr) => {
        $crate::config::key::keys! {
            $kind:
            concat!($section, ".channel_capacity"), Live integer(16, 1_000_000), |$c| $limits.channel_capacity,
                "Receipts, refusals and other replies that may wait for one conn. While there are more, the conn is not read.";
            concat!($section, ".batch_size"), Live integer(1, 1_000_000), |$c| $limits.batch_size,
                "Messages that are gathered for one write.";
            concat!($section, ".flush_interval_ms"), Live $crate::config::rule::MillisRange { min: 0, max: 1_000 }, |$c| $limits.flush_interval,
                "How long a write waits for its batch to fill. 0: not at all. Messages that arrive while a write is running go out together in the next one.";
        }
    };
}
pub(super) use performance;
