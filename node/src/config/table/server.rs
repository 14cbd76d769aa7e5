//! The keys of a broker's configuration.

use std::collections::BTreeMap;

use rumormill_transport_api::Options;

use super::{
    DAY, MS,
    certificates::certificates,
    duration, integer,
    limits::{performance, server_limits},
    list,
    node::{FORMATS, LEVELS},
    size,
};
use crate::config::{
    broker::Draft,
    key::{Key, keys},
    kind::ConfigKind,
    page_origins::page_origin,
    rule::{OneOf, OrKeyword, address, file, socket},
    topic_keys,
};

impl ConfigKind for Draft {
    type Other = crate::config::draft::Draft;
    const COMMAND: &'static str = "broker";
    const SECTIONS: &'static [&'static [Key<Self>]] = &[
        SERVER,
        #[cfg(feature = "nats")]
        UPLINK,
        CERTIFICATES,
        LIMITS,
        STOP,
        THREADS,
        PERFORMANCE,
        ADMIN_AND_LOG,
    ];

    fn transports(&mut self) -> &mut BTreeMap<Box<str>, Options> {
        &mut self.config.transports
    }

    fn topics(&mut self) -> &mut Vec<topic_keys::Draft> {
        &mut self.topics
    }
}

const SERVER: &[Key<Draft>] = keys! {
    Draft:
    "server.bind_address", Restart OrKeyword(OFF, socket()), |c| c.config.server.bind_address,
        "An address and port at which the broker listens over TCP. If this, server.socket_path and server.listen are all unset: 127.0.0.1:4322.";
    "server.socket_path", Restart OrKeyword(OFF, file("the path of a socket", "/run/rumormill/broker.sock")), |c| c.config.server.socket_path,
        "A Unix socket at which the broker listens. Users who may write to its file can connect (mode 0660; unix:///PATH?mode=0600 in server.listen sets another one). Its directory has to belong to this user or root, and no other user may write to it, unless it is sticky as /tmp is.";
    "server.listen", Restart list(address()), |c| c.config.server.listen,
        "Further addresses at which the broker listens, over any transport that delivers a stream, as in \"quic://0.0.0.0:4322\", or for NATS clients, as in \"nats://127.0.0.1:4222\".";
    "server.identity", Restart OrKeyword(OFF, file("the path of a key's file", "/etc/rumormill/broker.key")), |c| c.config.server.identity,
        "The file of the broker's key, which `rumormill keygen` makes. Clients can require this key. \"off\": a fresh key at each start, if a transport needs one.";
};

#[cfg(feature = "nats")]
const UPLINK: &[Key<Draft>] = keys! {
    Draft:
    "server.uplink", Restart list(crate::config::rule::hub_address()), |c| c.settings.broker.uplink,
        "The ports for leaf nodes of a NATS server or cluster, as in \"nats://hub:7422\". The broker shares messages with it, and its clients can use JetStream there. Empty: all messages stay local.";
};

const CERTIFICATES: &[Key<Draft>] = certificates!(Draft, "server", |c| c.certificates);

const LIMITS: &[Key<Draft>] =
    server_limits!(Draft, "server", |c| c.config.broker.limits, c.publish_window);

const STOP: &[Key<Draft>] = keys! {
    Draft:
    "server.stop_deadline", Live duration(MS, DAY), |c| c.config.server.stop_deadline,
        "How long the broker may take to deliver queued messages when it stops. It reports what is left.";
};

const THREADS: &[Key<Draft>] = keys! {
    Draft:
    "performance.worker_threads", Restart OrKeyword("auto", integer(1, 1_024)), |c| c.config.worker_threads,
        "Threads that do the work. \"auto\": one for each processor.";
};

const PERFORMANCE: &[Key<Draft>] = performance!(Draft, "performance", |c| c.config.broker.limits);

const ADMIN_AND_LOG: &[Key<Draft>] = keys! {
    Draft:
    "admin.socket", Restart OrKeyword(OFF, file("the path of a socket", "/run/rumormill/admin.sock")), |c| c.config.admin.socket,
        "The Unix socket of the admin API. Only the user of the process can open it.";
    "admin.tcp", Restart OrKeyword(OFF, socket()), |c| c.config.admin.tcp,
        "The address and port at which the admin API listens over TCP, for clients with the token.";
    "admin.token", Restart OrKeyword(OFF, file("the path of a token's file", "/etc/rumormill/admin.token")), |c| c.config.admin.token,
        "The file of that token: 16 to 256 letters, digits and signs. Only the user of the process may read it.";
    "admin.read_token", Live OrKeyword(OFF, file("the path of a token's file", "/etc/rumormill/read.token")), |c| c.settings.admin_read_token,
        "The file of a second token, for Prometheus for example. It allows only requests that change nothing, and shows no payloads.";
    "admin.origins", Live list(page_origin()), |c| c.settings.admin_origins,
        "Web pages of other origins that may use the admin API over TCP, with the token. Empty: only the page that it serves itself.";
    "log.level", Live OneOf(LEVELS), |c| c.config.log.level,
        "The lowest level of messages that are logged.";
    "log.format", Restart OneOf(FORMATS), |c| c.config.log.format,
        "The format of messages: lines of text, or a JSON object in each line.";
};

const OFF: &str = "off";
