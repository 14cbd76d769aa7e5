//! Scenarios about options of a conn, credentials, and servers that stop.

use std::time::Duration;

use async_nats::{ConnectOptions, Event};

use crate::{
    Result,
    conn::{Conn, texts},
    control::{self, file},
};

pub(crate) async fn no_echo(port: u16) -> Result {
    let a = Conn::dial_with(port, ConnectOptions::new().no_echo()).await?;
    let b = Conn::dial(port).await?;
    let (mut own, mut other) = (a.subscribe("echo").await?, b.subscribe("echo").await?);
    a.publish("echo", "1").await?;
    println!("other conn: {:?}", texts(&b.received(&mut other, 1).await?));
    b.publish("echo", "2").await?;
    println!("conn without echo: {:?}", texts(&a.received(&mut own, 1).await?));
    Ok(())
}

pub(crate) async fn lame_duck(port: u16) -> Result {
    let mut conn = Conn::dial(port).await?;
    conn.round_trip().await?;
    control::request("lame-duck")?;
    conn.wait_for(Event::LameDuckMode).await?;
    println!("notified");
    Ok(())
}

pub(crate) async fn reconnection() -> Result {
    let port = control::request("start restartable")?;
    let options = ConnectOptions::new().max_reconnects(None);
    let options = options.reconnect_delay_callback(|_| Duration::from_millis(20));
    let mut a = Conn::dial_with(port, options).await?;
    let (mut plain, mut member) = (a.subscribe("again.*").await?, a.join("again.*", "q").await?);
    control::request("kill")?;
    a.wait_for(Event::Disconnected).await?;
    println!("disconnected");
    a.publish("again.buffered", "1").await?;
    control::request("restart")?;
    a.wait_for(Event::Connected).await?;
    println!("reconnected");
    a.round_trip().await?;
    let b = Conn::dial(port).await?;
    b.publish("again.new", "2").await?;
    println!("subscription: {:?}", texts(&a.received(&mut plain, 2).await?));
    println!("queue group: {:?}", texts(&a.received(&mut member, 2).await?));
    Ok(())
}

pub(crate) async fn token() -> Result {
    let port = control::request("start token")?;
    println!("right: {}", attempt(port, ConnectOptions::with_token("test-token".into())).await?);
    println!("wrong: {}", attempt(port, ConnectOptions::with_token("wrong".into())).await?);
    println!("none: {}", attempt(port, ConnectOptions::new()).await?);
    Ok(())
}

pub(crate) async fn user_and_password() -> Result {
    let port = control::request("start user")?;
    for (name, user, password) in [
        ("right", "alice", "test-password"),
        ("wrong password", "alice", "wrong"),
        ("unknown user", "bob", "test-password"),
    ] {
        let options = ConnectOptions::with_user_and_password(user.into(), password.into());
        println!("{name}: {}", attempt(port, options).await?);
    }
    Ok(())
}

pub(crate) async fn nkey() -> Result {
    let port = control::request("start nkey")?;
    println!("right: {}", attempt(port, ConnectOptions::with_nkey(SEED.into())).await?);
    println!("unknown: {}", attempt(port, ConnectOptions::with_nkey(UNKNOWN_SEED.into())).await?);
    println!("none: {}", attempt(port, ConnectOptions::new()).await?);
    Ok(())
}

pub(crate) async fn tls() -> Result {
    let port = control::request("start tls")?;
    println!("trusted: {}", attempt(port, trusting("ca.pem")).await?);
    println!("not trusted: {}", attempt(port, trusting("other-ca.pem")).await?);
    Ok(())
}

pub(crate) async fn mutual_tls() -> Result {
    let port = control::request("start mutual-tls")?;
    let options = trusting("ca.pem").add_client_certificate(file("client.pem"), file("client.key"));
    println!("with a certificate: {}", attempt(port, options).await?);
    // The error depends on whether the client sees the alert or the reset first.
    println!("refused without one: {}", attempt(port, trusting("ca.pem")).await? != "works");
    Ok(())
}

/// Connects and makes a request. Returns "works", or the kind of the error.
async fn attempt(port: u16, options: ConnectOptions) -> Result<String> {
    let conn = match Conn::dial_with(port, options.max_reconnects(1)).await {
        Ok(conn) => conn,
        Err(error) => return Ok(format!("{:?}", error.kind())),
    };
    conn.respond("check", "").await?;
    let reply = conn.request("check", "works").await;
    conn.client.drain().await?;
    Ok(reply)
}

fn trusting(authority: &str) -> ConnectOptions {
    ConnectOptions::new().require_tls(true).add_root_certificates(file(authority))
}

const SEED: &str = "SUAACAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAN7EY";
const UNKNOWN_SEED: &str = "SUAAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAT6EE";
