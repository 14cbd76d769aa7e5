//! The service: rooms that are saved, close at their deadlines, and can be watched from any node.

use std::time::{Duration, SystemTime};

use rumormill::{
    Call, CallError, ItemSender, Never, Node, Placement, StreamCall,
    protocol::ErrorKind,
    shards::{Entry, ShardClient, Stop},
};
use serde::{Deserialize, Serialize};
use tokio::{sync::watch, time::interval};

use crate::{
    Result,
    store::{Event, Row, Store},
};

#[derive(Serialize, Deserialize)]
struct Room {
    row: Row,
    /// The events as they were last saved, so that no watcher sees one that is rolled back.
    #[serde(skip)]
    saved: watch::Sender<Vec<Event>>,
}

/// Begins an auction that ends at this time.
#[derive(Serialize, Deserialize)]
pub(crate) struct Open(pub(crate) SystemTime);

impl Call for Open {
    const NAME: &str = "open/1";
    type Reply = ();
    type Error = Never;
}

/// Makes a bid, and returns whether the room was still open.
#[derive(Serialize, Deserialize)]
pub(crate) struct Bid(pub(crate) u64);

impl Call for Bid {
    const NAME: &str = "bid/1";
    type Reply = bool;
    type Error = Never;
}

/// Only loads a room, which starts its timer.
#[derive(Serialize, Deserialize)]
struct Wake;

impl Call for Wake {
    const NAME: &str = "wake/1";
    const IDEMPOTENT: bool = true;
    type Reply = ();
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
pub(crate) fn hold(node: &Node, store: Store) -> Result<()> {
    let reader = store.clone();
    let rooms = node.shards(placement(), async move |key| {
        Ok(Room { row: reader.get(key).await?, saved: watch::Sender::default() })
    })?;
    let writer = store.clone();
    rooms.save(async move |key, room| {
        let room = room.ok_or("rooms are never removed")?;
        writer.put(key, &mut room.row).await?;
        room.saved.send_replace(room.row.events.clone());
        Ok(())
    });
    rooms.evict_after(Duration::from_mins(10));

    rooms.serve(async |room: &mut Room, Open(closes_at)| {
        room.row.closes_at = Some(closes_at);
        Ok(())
    })?;
    rooms.serve(async |room: &mut Room, Bid(price)| {
        let is_open = room.row.closes_at.is_some();
        if is_open {
            room.row.events.push(Event::Bid(price));
        }
        Ok(is_open)
    })?;
    rooms.serve_entry(async |_room, Wake| Ok(()))?;
    rooms.serve_stream(send_events)?;
    let close = async |mut room: Entry<Room>| {
        room.row.closes_at = None;
        room.row.events.push(Event::Closed);
    };
    rooms.timer(|room| room.row.closes_at, close)?;

    let client = node.shard_client(placement())?;
    node.singleton("janitor", async move |stop| wake_overdue(&client, &store, stop).await)?;
    Ok(())
}

async fn send_events(
    room: Entry<Room>,
    Watch { mut after }: Watch,
    items: ItemSender<Event>,
) -> std::result::Result<(), CallError<Never>> {
    let mut saved = room.saved.subscribe();
    let mut events = room.row.events.clone();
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

/// Returns all events of a room once it has closed, however often it moves meanwhile.
pub(crate) async fn watch(rooms: &ShardClient, key: &str) -> Result<Vec<Event>> {
    let mut seen = Vec::new();
    loop {
        let mut events = rooms.call_stream(key, Watch { after: seen.len() }).await?;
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

/// The rooms of a holder that has crashed are in no member's memory, so their timers wait for a call.
async fn wake_overdue(rooms: &ShardClient, store: &Store, stop: Stop) -> Result<()> {
    let sweep = async {
        let mut ticks = interval(Duration::from_secs(1));
        loop {
            ticks.tick().await;
            for key in store.overdue().await? {
                // One room that cannot be loaded must not hold up the others.
                if let Err(error) = rooms.call(&key, Wake).await {
                    eprintln!("the room {key} was not woken: {error}");
                }
            }
        }
    };
    tokio::select! {
        () = stop => Ok(()),
        failed = sweep => failed,
    }
}
