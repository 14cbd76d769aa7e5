//! Scenarios of two conns with default options.

use async_nats::{Event, HeaderMap, Message};
use tokio_stream::StreamExt;

use crate::{
    Result,
    conn::{Conn, text, texts},
};

pub(crate) async fn publish_and_subscribe(a: Conn, b: Conn) -> Result {
    let (mut own, mut other) = (a.subscribe("greeting").await?, b.subscribe("greeting").await?);
    for payload in [&b"hello"[..], b"", b"\x00\xff\r\n"] {
        a.publish("greeting", payload).await?;
    }
    println!("same conn: {}", texts(&a.received(&mut own, 3).await?).join(", "));
    println!("other conn: {}", texts(&b.received(&mut other, 3).await?).join(", "));
    Ok(())
}

pub(crate) async fn wildcards(a: Conn, b: Conn) -> Result {
    let mut subscribers = Vec::new();
    for (pattern, count) in [("w.*", 2), ("w.>", 4), ("w.*.c", 1), ("*.b.>", 2), ("w.b", 1)] {
        subscribers.push((pattern, count, b.subscribe(pattern).await?));
    }
    for subject in ["w", "w.a", "w.b", "w.b.c", "w.b.c.d", "x.a"] {
        a.publish(subject, "").await?;
    }
    a.round_trip().await?;
    for (pattern, count, mut subscriber) in subscribers {
        let messages = b.received(&mut subscriber, count).await?;
        let subjects: Vec<_> = messages.iter().map(|message| message.subject.as_str()).collect();
        println!("{pattern}: {}", subjects.join(" "));
    }
    Ok(())
}

pub(crate) async fn order_across_subjects(a: Conn, b: Conn) -> Result {
    let mut subscriber = b.subscribe("order.>").await?;
    for number in 0..1000 {
        a.publish(&format!("order.{}", number % 7), number.to_string()).await?;
    }
    let numbers = numbers(&b.received(&mut subscriber, 1000).await?)?;
    println!("in order: {}", numbers.into_iter().eq(0..1000));
    Ok(())
}

pub(crate) async fn queue_groups(a: Conn, b: Conn) -> Result {
    let mut members = Vec::new();
    for conn in [&a, &b, &b] {
        members.push((conn, conn.join("jobs", "workers").await?));
    }
    let (mut auditor, mut plain) = (b.join("jobs", "auditors").await?, b.subscribe("jobs").await?);
    a.publish_numbers("jobs", 300).await?;
    a.round_trip().await?;
    println!("other group: {}", b.received(&mut auditor, 300).await?.len());
    println!("no group: {}", b.received(&mut plain, 300).await?.len());
    let mut shares = Vec::new();
    for (conn, mut member) in members {
        shares.push(numbers(&conn.received(&mut member, 0).await?)?);
    }
    let mut jobs = shares.concat();
    jobs.sort_unstable();
    println!("each job once: {}", jobs.into_iter().eq(0..300));
    println!("members with jobs: {}", shares.iter().filter(|share| !share.is_empty()).count());
    Ok(())
}

pub(crate) async fn shares_of_subscriptions(a: Conn, b: Conn) -> Result {
    let (mut many, mut single) = (Vec::new(), b.join("shared", "workers").await?);
    for _ in 0..9 {
        many.push(a.join("shared", "workers").await?);
    }
    a.publish_numbers("shared", 1_000).await?;
    a.round_trip().await?;
    let share = b.received(&mut single, 0).await?.len();
    let mut all = share;
    for member in &mut many {
        all += a.received(member, 0).await?.len();
    }
    println!("all: {all}");
    println!("about a tenth for the single one: {}", (41..200).contains(&share));
    Ok(())
}

pub(crate) async fn many_open_requests(a: Conn, b: Conn) -> Result {
    let mut inboxes = Vec::new();
    for number in 0..1_500 {
        inboxes.push(a.client.subscribe(format!("_INBOX.{number}")).await?);
    }
    a.round_trip().await?;
    for number in 0..inboxes.len() {
        b.publish(&format!("_INBOX.{number}"), "").await?;
    }
    let mut replies = 0;
    for inbox in &mut inboxes {
        replies += tokio_stream::StreamExt::next(inbox).await.iter().count();
    }
    println!("replies: {replies}");
    Ok(())
}

pub(crate) async fn other_white_space(a: Conn, b: Conn) -> Result {
    b.respond("no\u{a0}break.\u{3000}", "").await?;
    println!("{}", a.request("no\u{a0}break.\u{3000}", "delivered").await);
    Ok(())
}

pub(crate) async fn one_reply(a: Conn, b: Conn) -> Result {
    b.respond("service", "reply to ").await?;
    for payload in ["one", "two"] {
        println!("{}", a.request("service", payload).await);
    }
    Ok(())
}

pub(crate) async fn many_replies(a: Conn, b: Conn) -> Result {
    for (conn, name) in [(&a, "first "), (&b, "second "), (&b, "third ")] {
        conn.respond("survey", name).await?;
    }
    let inbox = a.client.new_inbox();
    let mut subscriber = a.subscribe(&inbox).await?;
    a.client.publish_with_reply("survey", inbox, "reply".into()).await?;
    let mut replies = texts(&a.received(&mut subscriber, 3).await?);
    replies.sort();
    println!("{}", replies.join(", "));
    Ok(())
}

pub(crate) async fn no_responders(a: Conn, _: Conn) -> Result {
    println!("{}", a.request("absent", "").await);
    Ok(())
}

pub(crate) async fn headers(a: Conn, b: Conn) -> Result {
    let mut subscriber = b.subscribe("headers").await?;
    let mut headers = HeaderMap::new();
    for (name, value) in [("Trace-Id", "a: b"), ("repeated", "1"), ("repeated", "2")] {
        headers.append(name, value);
    }
    for payload in ["body", ""] {
        a.client.publish_with_headers("headers", headers.clone(), payload.into()).await?;
    }
    a.publish("headers", "only a body").await?;
    for message in b.received(&mut subscriber, 3).await? {
        println!("{:?} {:?}", message.headers.as_ref().map(sorted), text(&message));
    }
    Ok(())
}

pub(crate) async fn unsubscribe(a: Conn, b: Conn) -> Result {
    let (mut ended, mut limited) = (b.subscribe("ended").await?, b.subscribe("limited").await?);
    ended.unsubscribe().await?;
    limited.unsubscribe_after(3).await?;
    b.round_trip().await?;
    println!("at once: {}", a.request("ended", "").await);
    a.publish_numbers("limited", 5).await?;
    println!("with a maximum: {:?}", numbers(&b.received(&mut limited, 3).await?)?);
    // The client counts, too. Only a request shows that the server has ended the subscription.
    println!("after the maximum: {}", a.request("limited", "").await);
    Ok(())
}

pub(crate) async fn drain_a_subscription(a: Conn, b: Conn) -> Result {
    let mut subscriber = b.subscribe("drained").await?;
    a.publish_numbers("drained", 100).await?;
    a.round_trip().await?;
    // This client's drain does not wait for its PONG, and would drop messages that are in flight.
    b.round_trip().await?;
    subscriber.drain().await?;
    println!("received: {}", (&mut subscriber).collect::<Vec<_>>().await.len());
    b.round_trip().await?;
    println!("afterwards: {}", a.request("drained", "").await);
    Ok(())
}

pub(crate) async fn drain_a_conn(mut a: Conn, b: Conn) -> Result {
    let (mut own, mut other) = (a.subscribe("leaving").await?, b.subscribe("last").await?);
    a.publish_numbers("last", 100).await?;
    a.client.drain().await?;
    a.wait_for(Event::Closed).await?;
    println!("closed: {}", own.next().await.is_none());
    println!("received: {}", b.received(&mut other, 100).await?.len());
    Ok(())
}

pub(crate) async fn max_payload(a: Conn, b: Conn) -> Result {
    let mut subscriber = b.subscribe("large").await?;
    let payload = "x".repeat(a.client.server_info().max_payload);
    a.publish("large", &*payload).await?;
    let received = texts(&b.received(&mut subscriber, 1).await?);
    println!("the maximum arrives: {}", received == [&*payload]);
    println!("one byte more: {}", a.request("large", &(payload + "x")).await);
    Ok(())
}

/// Makes the requests of the feature `jetstream`, which takes long to compile.
pub(crate) async fn jetstream(a: Conn, _: Conn) -> Result {
    println!("advertised: {}", a.client.server_info().jetstream);
    println!("account info: {}", a.request("$JS.API.INFO", "").await);
    let stream = r#"{"name":"orders"}"#;
    println!("add a stream: {}", a.request("$JS.API.STREAM.CREATE.orders", stream).await);
    Ok(())
}

fn numbers(messages: &[Message]) -> Result<Vec<usize>> {
    messages.iter().map(|message| Ok(text(message).parse()?)).collect()
}

fn sorted(headers: &HeaderMap) -> Vec<(String, Vec<&str>)> {
    let mut sorted = Vec::new();
    for (name, values) in headers.iter() {
        sorted.push((name.to_string(), values.iter().map(|value| value.as_str()).collect()));
    }
    sorted.sort();
    sorted
}
