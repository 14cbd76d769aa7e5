//! Runs the program as its users do, with the default features.

pub(crate) mod process;

mod authority;
mod bench;
mod cluster;
mod discover;
mod install_docs;
mod keys;
mod ping;
mod secure;
mod stdio;
mod ticket;
mod transports;
mod usage;

#[cfg(unix)]
mod admin;
#[cfg(unix)]
mod admin_untrusted_clients;
#[cfg(unix)]
mod config;
#[cfg(unix)]
mod dashboard;
#[cfg(unix)]
mod demo;
#[cfg(unix)]
mod leave_hooks;
#[cfg(unix)]
mod saved_files;
#[cfg(unix)]
mod serve;
#[cfg(unix)]
mod unix_sockets;

#[cfg(target_os = "linux")]
mod admission;
#[cfg(target_os = "linux")]
mod agent;
#[cfg(target_os = "linux")]
mod broker;
#[cfg(target_os = "linux")]
mod credentials;
#[cfg(target_os = "linux")]
mod deploy;
#[cfg(target_os = "linux")]
mod descriptors;
#[cfg(target_os = "linux")]
pub(crate) mod node;
#[cfg(target_os = "linux")]
mod output;
#[cfg(target_os = "linux")]
mod three_nodes;
