//! The route `/connz`, which lists the NATS clients.

use std::{cmp::Reverse, time::Duration};

use rumormill_transport_api::PeerIdentity;
use serde_json::{Value, json};
use tokio::time::Instant;

use super::{duration, time_before};
use crate::nats::{conn::NatsConn, http::Request, session::Context, settings::Protocol};

/// The parameters of a request.
pub(in crate::nats) struct Query {
    cid: Option<u64>,
    offset: usize,
    limit: usize,
    sort: SortKey,
    subscriptions: Listing,
    shows_users: bool,
}

/// Clients with a higher number come first.
type SortKey = fn(&NatsConn) -> u64;

/// What is shown of each subscription.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Listing {
    Nothing,
    Subject,
    Detail,
}

impl Query {
    pub(in crate::nats) fn of(request: &Request) -> Result<Self, String> {
        let number = |name| {
            let parsed = request.parameter(name).map(str::parse::<u64>).transpose();
            parsed.map_err(|_| format!("{name} is no whole number."))
        };
        let count = |name| number(name).map(|it| it.map(|it| it.try_into().unwrap_or(usize::MAX)));
        let is_set = |name| matches!(request.parameter(name), Some("1" | "true"));
        if request.parameter("state").is_some_and(|state| state != "open") {
            return Err("Only open connections are listed; leave out state.".into());
        }
        let sort = request.parameter("sort").unwrap_or("cid");
        let sort = SORT_KEYS.iter().find(|(name, _)| *name == sort).ok_or_else(|| {
            format!("sort is none of {}.", SORT_KEYS.map(|(name, _)| name).join(", "))
        })?;
        let subscriptions = match request.parameter("subs") {
            Some("detail") => Listing::Detail,
            _ if is_set("subs") => Listing::Subject,
            _ => Listing::Nothing,
        };
        Ok(Self {
            cid: number("cid")?,
            offset: count("offset")?.unwrap_or(0),
            limit: count("limit")?.filter(|it| *it != 0).unwrap_or(MAX_CONNS).min(MAX_CONNS),
            sort: sort.1,
            subscriptions,
            shows_users: is_set("auth"),
        })
    }

    pub(super) fn answer(&self, context: &Context) -> Value {
        let mut conns = context.clients.open();
        conns.retain(|conn| self.cid.is_none_or(|cid| cid == conn.client.id.0));
        conns.sort_by_cached_key(|conn| Reverse((self.sort)(conn)));
        let mut room = MAX_LISTED_LEN;
        let page = conns.iter().skip(self.offset).take(self.limit);
        let page: Vec<_> = page.map(|conn| self.describe(conn, &mut room)).collect();
        json!({
            "server_id": context.server.id,
            "now": time_before(Duration::ZERO),
            "num_connections": page.len(),
            "total": conns.len(),
            "offset": self.offset,
            "limit": self.limit,
            "connections": page,
        })
    }

    /// `room` is how many more bytes the lists of subscriptions may take.
    fn describe(&self, conn: &NatsConn, room: &mut usize) -> Value {
        let stats = conn.client.stats(Instant::now());
        let received = conn.received.get();
        let sent = conn.outbox.sent.get();
        let mut value = json!({
            "cid": conn.client.id.0,
            "kind": "Client",
            "type": if conn.protocol == Protocol::WebSocket { "websocket" } else { "nats" },
            "ip": conn.peer.ip().to_string(),
            "port": conn.peer.port(),
            "start": time_before(stats.age),
            "last_activity": time_before(stats.silent),
            "uptime": duration(stats.age),
            "idle": duration(stats.silent),
            "pending_bytes": stats.waiting,
            "in_msgs": received[0],
            "in_bytes": received[1],
            "out_msgs": sent[0],
            "out_bytes": sent[1],
            "subscriptions": conn.subscriptions().len(),
        });
        for (key, text) in conn.description.get().into_iter().flatten() {
            value[*key] = (**text).into();
        }
        if let (true, [PeerIdentity::Name(user), ..]) =
            (self.shows_users, &*conn.client.identity().proofs)
        {
            value["authorized_user"] = (**user).into();
        }
        let listed = self.list_subscriptions(conn, room);
        if !listed.is_empty() {
            let detail = if self.subscriptions == Listing::Detail { "_detail" } else { "" };
            value[format!("subscriptions_list{detail}")] = listed.into();
        }
        value
    }

    fn list_subscriptions(&self, conn: &NatsConn, room: &mut usize) -> Vec<Value> {
        if self.subscriptions == Listing::Nothing {
            return Vec::new();
        }
        let subscriptions = conn.subscriptions();
        let mut listed = Vec::new();
        for subscription in subscriptions.all() {
            let is_complete = subscription.visit_sids(|sid, delivered, max| {
                *room = room.checked_sub(ENTRY_LEN + subscription.name.len() + sid.len())?;
                let mut entry = json!(subscription.subject());
                if self.subscriptions == Listing::Detail {
                    let sid = String::from_utf8_lossy(sid);
                    let cid = conn.client.id.0;
                    entry = json!({ "subject": entry, "sid": sid, "msgs": delivered, "cid": cid });
                    subscription.group().into_iter().for_each(|it| entry["qgroup"] = it.into());
                    max.into_iter().for_each(|max| entry["max"] = max.into());
                }
                listed.push(entry);
                Some(())
            });
            if is_complete.is_none() {
                break;
            }
        }
        listed
    }
}

const SORT_KEYS: [(&str, SortKey); 7] = [
    ("cid", |_| 0),
    ("subs", |conn| conn.subscriptions().len() as u64),
    ("pending", |conn| conn.client.backlog.bytes() as u64),
    ("msgs_to", |conn| conn.outbox.sent.get()[0]),
    ("bytes_to", |conn| conn.outbox.sent.get()[1]),
    ("msgs_from", |conn| conn.received.get()[0]),
    ("bytes_from", |conn| conn.received.get()[1]),
];
/// The number of clients in one answer. `offset` selects further ones.
const MAX_CONNS: usize = 1_024;
/// The bytes of the subscriptions in one answer. Further ones are counted and not listed.
const MAX_LISTED_LEN: usize = 1 << 20;
/// What an entry of that list takes beyond its names.
const ENTRY_LEN: usize = 64;
