//! Brokers as leaf nodes of a real nats-server, and of a scripted one.

mod access;
mod claims;
mod hub;
mod messages;
mod outages;
mod random_clients;
mod refusals;
mod scripted_hub;
mod slow_links;
mod streams;
