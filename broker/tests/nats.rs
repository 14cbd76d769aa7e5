//! Tests of the listener for NATS clients, together with our own clients. `dev/compat/nats` compares its
//! replies with those of nats-server.

#[cfg(unix)]
mod accounts;
mod direct;
mod limits;
mod losses;
mod mixed;
mod monitor;
mod order;
mod queues;
mod raw_client;
mod reload_and_stop;
mod subscriptions;
#[cfg(all(unix, feature = "nats-tls"))]
mod tls;
#[cfg(target_os = "linux")]
mod uplink;
mod websocket;
