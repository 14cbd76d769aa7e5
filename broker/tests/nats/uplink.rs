//! Brokers as leaf nodes of a real nats-server, and of a scripted one.

mod access;
mod hub;
mod messages;
mod outages;
mod streams;
