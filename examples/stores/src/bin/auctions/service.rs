//! The service: rooms that are saved, close at their deadlines, and can be watched from any node.

use std::time::{Duration, SystemTime};

use rumormill::{
    Call, CallError, ItemSender, Never, Node, Placement, StreamCall,
    protocol::ErrorKind,
    shards::{Entry, ShardClient, Store},
};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use crate::Result;

#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Room {
    closes_at: Option<SystemTime>,
    pub(crate) events: Vec<Event>,
    /// The events as they were last saved, so that no watcher sees one that is rolled back.
    #[serde(skip)]
    saved: watch::Sender<Vec<Event>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) enum Event {
    Bid(u64),
    Closed,
}

/// Sets the time at which an auction ends. The first such call begins it, and a closed room stays closed.
#[derive(Serialize, Deserialize)]
pub(crate) struct Open(pub(crate) SystemTime);

impl Call for Open {
    const NAME: &str = "open/1";
    const IDEMPOTENT: bool = true;
    type Reply = ();
    type Error = Never;
}

/// Makes a bid, and returns whether the room has accepted it. A room takes each price once, so the call can be repeated
/// if its holder fails.
#[derive(Serialize, Deserialize)]
pub(crate) struct Bid(pub(crate) u64);

impl Call for Bid {
    const NAME: &str = "bid/1";
    const IDEMPOTENT: bool = true;
    type Reply = bool;
    type Error = Never;
}

/// Asks for the events of a room that follow so many, until it has closed.
#[derive(Serialize, Deserialize)]
struct Watch {
    after: usize,
}

impl StreamCall for Watch {
    const NAME: &str = "watch/1";
    type Item = Event;
    type Error = Never;
}

pub(crate) fn placement() -> Placement {
    Placement::new("rooms")
}

/// Makes a node a holder of rooms.
pub(crate) fn hold(node: &Node, store: impl Store<Room>) -> Result<()> {
    let rooms = node.stored_shards::<Room>(placement(), store)?;
    rooms.evict_after(Duration::from_mins(10));
    rooms.on_saved(|_key, room| {
        room.saved.send_replace(room.events.clone());
    });
    let close = async |mut room: Entry<Room>| {
        room.closes_at = None;
        room.events.push(Event::Closed);
    };
    rooms.timer(|room| room.closes_at, close)?;

    rooms.serve(async |room: &mut Room, Open(closes_at)| {
        if room.events.last() != Some(&Event::Closed) {
            room.closes_at = Some(closes_at);
        }
        Ok(())
    })?;
    rooms.serve(async |room: &mut Room, Bid(price)| {
        let bid = Event::Bid(price);
        if room.closes_at.is_some() && !room.events.contains(&bid) {
            room.events.push(bid);
        }
        Ok(room.events.contains(&bid))
    })?;
    rooms.serve_stream(send_events)?;
    Ok(())
}

async fn send_events(
    room: Entry<Room>,
    Watch { mut after }: Watch,
    items: ItemSender<Event>,
) -> std::result::Result<(), CallError<Never>> {
    let mut saved = room.saved.subscribe();
    let mut events = room.events.clone();
    drop(room);
    loop {
        for event in events.iter().skip(after) {
            items.send(event).await?;
            after += 1;
        }
        // The channel closes when the room moves, and the watcher then gets `Moved`.
        if events.last() == Some(&Event::Closed) || saved.changed().await.is_err() {
            return Ok(());
        }
        events.clone_from(&saved.borrow_and_update());
    }
}

/// Returns all events of a room once it has closed, however often it moves meanwhile. The timeout is for each
/// opening of the stream.
pub(crate) async fn watch(rooms: &ShardClient, key: &str, timeout: Duration) -> Result<Vec<Event>> {
    let mut seen = Vec::new();
    loop {
        let mut events =
            rooms.call_stream(key, Watch { after: seen.len() }).timeout(timeout).await?;
        loop {
            match events.next().await {
                Some(Ok(event)) => seen.push(event),
                Some(Err(error)) if error.kind() == Some(ErrorKind::Moved) => break,
                Some(Err(error)) => return Err(error.into()),
                None => return Ok(seen),
            }
        }
    }
}
