//! The paths by which users reach what crates define.

use std::collections::BTreeMap;

use serde_json::Value;

use crate::{
    crates::NOT_IN_FACADE,
    docs::{Docs, kind, list, text},
};

/// The public path of each item, by the path of its definition.
#[derive(Default)]
pub(crate) struct Paths(BTreeMap<String, String>);

/// An item of a crate, and where users find it.
pub(crate) struct Public<'a> {
    /// The shortest path to it.
    pub(crate) path: String,
    /// What is there.
    pub(crate) item: Found<'a>,
    /// The other paths to it.
    pub(crate) others: Vec<String>,
}

/// What a path leads to.
#[derive(Clone, Copy)]
pub(crate) enum Found<'a> {
    /// Another crate, whole.
    Crate,
    /// An item of another crate, with the id by which this crate knows it.
    Elsewhere(&'a Value),
    /// An item of the crate itself.
    Here(&'a Value),
}

impl Paths {
    /// Adds the items of a crate that have no path yet.
    pub(crate) fn add(&mut self, docs: &Docs) {
        for public in publics(docs) {
            let Found::Here(item) = public.item else { continue };
            if let Some(definition) = docs.definition(&item["id"]) {
                self.0.entry(definition).or_insert(public.path);
            }
        }
    }

    /// Adds the items of the crate `inner` that other crates export, under the first such path.
    pub(crate) fn add_reexports<'a>(
        &mut self,
        inner: &Docs,
        others: impl Iterator<Item = &'a Docs>,
    ) {
        let prefix = format!("{}::", inner.name);
        for docs in others {
            for public in publics(docs) {
                let Found::Elsewhere(id) = public.item else { continue };
                if let Some(definition) = docs.definition(id).filter(|it| it.starts_with(&prefix)) {
                    self.0.entry(definition).or_insert(public.path);
                }
            }
        }
    }

    /// Returns the public path of the item that is defined at this path, if it has one.
    pub(crate) fn get(&self, definition: &str) -> Option<&str> {
        self.0.get(definition).map(String::as_str)
    }

    /// What a user writes for an item that is defined at this path.
    pub(crate) fn spell(&self, definition: &str) -> String {
        self.0.get(definition).map_or_else(|| foreign(definition), |path| format!("::{path}"))
    }
}

/// Everything that a crate offers, sorted by path.
pub(crate) fn publics(docs: &Docs) -> Vec<Public<'_>> {
    let mut found = Vec::new();
    walk(docs, docs.root(), &docs.name, &mut found);
    found.retain(|(path, _)| !format!("{path}::").starts_with(&format!("{NOT_IN_FACADE}::")));
    found.sort_by_key(|(path, _)| (path.matches("::").count(), path.clone()));
    let mut publics: Vec<Public<'_>> = Vec::new();
    for (path, item) in found {
        let is_same = |known: &&mut Public<'_>| match (known.item, item) {
            (Found::Here(known), Found::Here(item)) => known["id"] == item["id"],
            _ => false,
        };
        match publics.iter_mut().find(is_same) {
            Some(known) => known.others.push(path),
            None => publics.push(Public { path, item, others: Vec::new() }),
        }
    }
    publics.sort_by(|a, b| a.path.cmp(&b.path));
    publics
}

/// Returns the paths of all that is in the root of a crate, if the root is called `root`.
pub(crate) fn root_paths(docs: &Docs, root: &str) -> Vec<String> {
    let mut found = Vec::new();
    walk(docs, docs.root(), root, &mut found);
    let paths = found.into_iter().map(|(path, _)| path);
    paths.filter(|path| path.matches("::").count() == 1).collect()
}

fn walk<'a>(docs: &'a Docs, module: &'a Value, path: &str, found: &mut Vec<(String, Found<'a>)>) {
    for item in list(&module["inner"]["module"]["items"]).iter().filter_map(|id| docs.item(id)) {
        let (name, target) = match kind(&item["inner"]) {
            ("use", import) if import["is_glob"] == true => ("*", import_of(docs, &import["id"])),
            ("use", import) => (text(&import["name"]), import_of(docs, &import["id"])),
            _ => (text(&item["name"]), Found::Here(item)),
        };
        let path = if name == "*" { path.into() } else { format!("{path}::{name}") };
        if name != "*" || matches!(target, Found::Elsewhere(_)) {
            found.push((path.clone(), target));
        }
        if let Found::Here(module) = target {
            walk(docs, module, &path, found);
        }
    }
}

fn import_of<'a>(docs: &'a Docs, id: &'a Value) -> Found<'a> {
    match (docs.item(id), docs.definition(id)) {
        (Some(item), _) => Found::Here(item),
        (None, Some(path)) if !path.contains("::") => Found::Crate,
        (None, _) => Found::Elsewhere(id),
    }
}

/// What a user writes for an item of a crate that is not recorded here.
fn foreign(definition: &str) -> String {
    let (module, name) = definition.rsplit_once("::").unwrap_or(("", definition));
    let row = FOREIGN.iter().find(|row| row.0 == definition);
    let row = row.or_else(|| FOREIGN.iter().find(|row| row.0 == module));
    let module = row.map_or(module, |row| row.1);
    let module = match module.split_once("::") {
        Some(("core" | "alloc", rest)) => format!("std::{rest}"),
        _ => module.into(),
    };
    if PRELUDE.contains(&&*format!("{module}::{name}")) {
        name.into()
    } else {
        format!("::{module}::{name}")
    }
}

/// Private modules of other crates, or single items in them, and the public modules that have them.
const FOREIGN: &[(&str, &str)] = &[
    ("alloc::collections::btree::map", "std::collections"),
    ("alloc::collections::btree::set", "std::collections"),
    ("alloc::collections::vec_deque", "std::collections"),
    ("bytes::bytes", "bytes"),
    ("bytes::bytes_mut", "bytes"),
    ("core::future::future", "std::future"),
    ("core::future::into_future", "std::future"),
    ("core::iter::traits::collect", "std::iter"),
    ("core::iter::traits::exact_size", "std::iter"),
    ("core::iter::traits::iterator", "std::iter"),
    ("core::net::ip_addr", "std::net"),
    ("core::net::socket_addr", "std::net"),
    ("core::num::nonzero", "std::num"),
    ("core::ops::arith", "std::ops"),
    ("core::ops::deref", "std::ops"),
    ("core::ops::function", "std::ops"),
    ("core::ops::range", "std::ops"),
    ("core::slice::iter", "std::slice"),
    ("core::str::traits", "std::str"),
    ("core::task::poll", "std::task"),
    ("core::task::wake", "std::task"),
    ("hyper::error", "hyper"),
    ("inventory", "rumormill_transport_api::inventory"),
    ("quinn::endpoint", "quinn"),
    ("quinn_proto::config::transport", "quinn"),
    ("rand_core", "rand"),
    ("rumormill_endpoint::admission::text", "rumormill_endpoint"),
    ("rumormill_gossip::signed::signer", "rumormill_gossip"),
    ("rumormill_transport_api::parts::dial_ports", "rumormill_transport_api::dial_ports"),
    ("rustls::client::client_conn", "rustls"),
    ("rustls::enums", "rustls"),
    ("rustls::error", "rustls"),
    ("rustls::server::server_conn", "rustls"),
    ("rustls::server::server_conn::ResolvesServerCert", "rustls::server"),
    ("rustls::verify", "rustls::client::danger"),
    ("rustls::verify::ClientCertVerifier", "rustls::server::danger"),
    ("rustls::versions", "rustls"),
    ("rustls_pki_types", "rustls::pki_types"),
    ("serde_core::de", "serde"),
    ("serde_core::de::DeserializeOwned", "serde::de"),
    ("serde_core::ser", "serde"),
    ("serde_core::ser::Error", "serde::ser"),
    ("serde_json::value", "serde_json"),
    ("socket2::socket", "socket2"),
    ("std::collections::hash::map", "std::collections"),
    ("std::collections::hash::set", "std::collections"),
    ("std::ffi::os_str", "std::ffi"),
    ("std::io::error", "std::io"),
    ("std::net::udp", "std::net"),
    ("std::os::unix::net::listener", "std::os::unix::net"),
    ("tokio::io::async_read", "tokio::io"),
    ("tokio::io::async_write", "tokio::io"),
    ("tokio::io::read_buf", "tokio::io"),
    ("tokio::net::tcp::split_owned", "tokio::net::tcp"),
    ("tokio::net::tcp::stream", "tokio::net"),
    ("tokio::net::unix::split_owned", "tokio::net::unix"),
    ("tokio::runtime::handle", "tokio::runtime"),
    ("tokio::sync::mpsc::bounded", "tokio::sync::mpsc"),
    ("tokio::time::instant", "tokio::time"),
];

/// What needs no path.
const PRELUDE: &[&str] = &[
    "std::boxed::Box",
    "std::clone::Clone",
    "std::cmp::Eq",
    "std::cmp::Ord",
    "std::cmp::PartialEq",
    "std::cmp::PartialOrd",
    "std::convert::AsRef",
    "std::convert::From",
    "std::convert::Into",
    "std::default::Default",
    "std::future::Future",
    "std::iter::Extend",
    "std::iter::FromIterator",
    "std::iter::IntoIterator",
    "std::iter::Iterator",
    "std::marker::Copy",
    "std::marker::Send",
    "std::marker::Sized",
    "std::marker::Sync",
    "std::marker::Unpin",
    "std::ops::Fn",
    "std::ops::FnMut",
    "std::ops::FnOnce",
    "std::option::Option",
    "std::result::Result",
    "std::string::String",
    "std::vec::Vec",
];
