//! The keys of a broker. A node has them in `[broker]`, and a broker that is no node in `[server]` and
//! `[performance]`. The rows that both have are macros, which take the section.

use std::time::Duration;

use super::{DAY, HOUR, MS, OFF, duration, integer, list, size};
#[cfg(feature = "nats")]
use crate::rule::hub_address;
use crate::{
    broker::Draft,
    draft::Draft as NodeDraft,
    hosted::BrokerKeys,
    key::{Key, keys},
    rule::{Boolean, MillisRange, NoDefault, OrKeyword, SizeRange, address, broker_socket, file},
};

/// The row of the uplink.
#[cfg(feature = "nats")]
macro_rules! uplink {
    ($kind:ty, $section:literal) => {
        keys! {
            $kind:
            concat!($section, ".uplink"), Restart list(hub_address()), |c| c.hosted.broker.uplink,
                "The ports for leaf nodes of a NATS server or cluster, as in \"nats://hub:7422\". The broker shares messages with it, and its clients can use JetStream there. Empty: all messages stay local.";
        }
    };
}

/// The rows of the certificates and the limits.
macro_rules! hosted {
    ($kind:ty, $section:literal) => {
        keys! {
            $kind:
            concat!($section, ".open"), Live Boolean, |c| c.hosted.broker.open,
                "Whether topics without publish or subscribe admit all clients. Otherwise they admit local clients unless the broker has accounts, holders of an account or a certificate, members of the hosting cluster, and the hub.";
            concat!($section, ".ca"), Restart OrKeyword(OFF, file("the path of a file of certificates", "/etc/rumormill/ca.pem")), |c| c.hosted.certificates.ca,
                "Certificates of the authorities that certify the names of clients, in PEM. With these three files, the broker and its clients prove names in place of node ids over tls and quic, and topics can admit \"name:NAME\". They are read again when they change, and at every reload.";
            concat!($section, ".cert"), Restart OrKeyword(OFF, file("the path of a certificate's file", "/etc/rumormill/broker.pem")), |c| c.hosted.certificates.cert,
                "The certificate of the broker, and those between it and an authority, in PEM. Clients look in it for the name that they dial.";
            concat!($section, ".key"), Restart OrKeyword(OFF, file("the path of a certificate's secret key", "/etc/rumormill/broker-key.pem")), |c| c.hosted.certificates.key,
                "The secret key of that certificate, in PEM; only the owner of the file may read it.";
            concat!($section, ".max_connections"), Live integer(1, 1_000_000), |c| c.hosted.broker.config.limits.max_conns,
                "Open conns. A further client is told that the broker is full.";
            concat!($section, ".connection_timeout_ms"), Live MillisRange { min: 100, max: 86_400_000 }, |c| c.hosted.broker.config.limits.idle,
                "How long a client may send nothing, or read nothing, before its conn is closed. Clients of this library send something three times as often.";
            concat!($section, ".handshake_timeout"), Live duration(Duration::from_millis(10), HOUR), |c| c.hosted.broker.config.limits.handshake,
                "How long the handshake of a new conn may take.";
            concat!($section, ".max_subscriptions"), Live integer(1, 100_000_000), |c| c.hosted.broker.config.limits.max_subscriptions,
                "Subscriptions of one conn. A further one is refused.";
            concat!($section, ".memory"), Live SizeRange::saturating(64 << 10, 1 << 40), |c| c.hosted.broker.config.limits.memory,
                "Bytes of all queued messages. A message counts once, however many subscribers it waits for. Beyond that, new ones are refused. Subscriptions may take three quarters as much again, and at least 1.25GiB unless this is set below its default.";
            concat!($section, ".publish_window"), Restart NoDefault(size(1 << 10, 1 << 30)), |c| c.hosted.publish_window,
                "Bytes that a conn may publish to a topic before the broker grants more; at least the max_message_size of every topic. Unless set: 1MiB, or the longest of those if that is more.";
        }
    };
}

/// The rows that tune writes.
macro_rules! performance {
    ($kind:ty, $section:literal) => {
        keys! {
            $kind:
            concat!($section, ".channel_capacity"), Live integer(16, 1_000_000), |c| c.hosted.broker.config.limits.channel_capacity,
                "Receipts, refusals and other replies that may wait for one conn. While there are more, the conn is not read.";
            concat!($section, ".batch_size"), Live integer(1, 1_000_000), |c| c.hosted.broker.config.limits.batch_size,
                "Messages that are gathered for one write.";
            concat!($section, ".flush_interval_ms"), Live MillisRange { min: 0, max: 1_000 }, |c| c.hosted.broker.config.limits.flush_interval,
                "How long a write waits for its batch to fill. 0: not at all. Messages that arrive while a write is running go out together in the next one.";
        }
    };
}

/// The paths of the rows that checks name.
macro_rules! paths {
    ($section:literal) => {
        BrokerKeys {
            listen: concat!($section, ".listen"),
            #[cfg(feature = "nats")]
            uplink: concat!($section, ".uplink"),
            certificates: [
                concat!($section, ".ca"),
                concat!($section, ".cert"),
                concat!($section, ".key"),
            ],
            memory: concat!($section, ".memory"),
            publish_window: concat!($section, ".publish_window"),
        }
    };
}

/// All keys of a broker that is no node, except for those of topics.
pub(crate) const OF_BROKER: &[&[Key<Draft>]] = &[
    SERVER,
    #[cfg(feature = "nats")]
    uplink!(Draft, "server"),
    hosted!(Draft, "server"),
    STOP,
    THREADS,
    performance!(Draft, "performance"),
    super::COMMON_OF_BROKER,
];
pub(crate) const PATHS_OF_BROKER: BrokerKeys = paths!("server");
pub(crate) const PATHS_OF_NODE: BrokerKeys = paths!("broker");

pub(super) const LISTEN: &[Key<NodeDraft>] = keys! {
    NodeDraft:
    "broker.listen", Restart list(address()), |c| c.hosted.broker.listen,
        "The addresses at which the node hosts a broker, whose topics are tables [[topics]]. Empty: it hosts none.";
};

#[cfg(feature = "nats")]
pub(super) const UPLINK: &[Key<NodeDraft>] = uplink!(NodeDraft, "broker");
pub(super) const HOSTED: &[Key<NodeDraft>] = hosted!(NodeDraft, "broker");
pub(super) const PERFORMANCE: &[Key<NodeDraft>] = performance!(NodeDraft, "broker");

const SERVER: &[Key<Draft>] = keys! {
    Draft:
    "server.bind_address", Restart OrKeyword(OFF, broker_socket()), |c| c.server.bind_address,
        "An address at which the broker listens over TCP, by default with the port 4322. If this, server.socket_path and server.listen are all unset: 127.0.0.1:4322.";
    "server.socket_path", Restart OrKeyword(OFF, file("the path of a socket", "/run/rumormill/broker.sock")), |c| c.server.socket_path,
        "A Unix socket at which the broker listens. Users who may write to its file can connect (mode 0660; unix:///PATH?mode=0600 in server.listen sets another one). Its directory has to belong to this user or root, and no other user may write to it, unless it is sticky as /tmp is.";
    "server.listen", Restart list(address()), |c| c.server.listen,
        "Further addresses at which the broker listens, over any transport that delivers a stream, as in \"quic://0.0.0.0:4322\", or for NATS clients, as in \"nats://127.0.0.1:4222\".";
    "server.identity", Restart OrKeyword(OFF, file("the path of a key's file", "/etc/rumormill/broker.key")), |c| c.server.identity,
        "The file of the broker's key, which `rumormill keygen` makes. Clients can require this key. \"off\": a fresh key at each start, if a transport needs one.";
};

const STOP: &[Key<Draft>] = keys! {
    Draft:
    "server.stop_deadline", Live duration(MS, DAY), |c| c.server.stop_deadline,
        "How long the broker may take to deliver queued messages when it stops. It reports what is left.";
};

const THREADS: &[Key<Draft>] = keys! {
    Draft:
    "performance.worker_threads", Restart OrKeyword("auto", integer(1, 1_024)), |c| c.worker_threads,
        "Threads that do the work. \"auto\": one for each processor.";
};
