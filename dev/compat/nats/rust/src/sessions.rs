//! Scenarios about options of a conn, credentials, and servers that stop.

use std::time::Duration;

use async_nats::{ConnectOptions, Event};
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, pem::PemObject},
    version::TLS12,
};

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

pub(crate) async fn signals(port: u16) -> Result {
    let mut conn = Conn::dial(port).await?;
    conn.round_trip().await?;
    control::request("signal SIGUSR1")?;
    println!("after SIGUSR1: {}", attempt(port, ConnectOptions::new()).await?);
    control::request("signal SIGUSR2")?;
    conn.wait_for(Event::LameDuckMode).await?;
    println!("lame duck after SIGUSR2");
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

pub(crate) async fn monitoring() -> Result {
    let options = ConnectOptions::new().name("watched").max_reconnects(1);
    let conn = Conn::dial_with(control::request("start plain")?, options).await?;
    let mut member = conn.join("counted", "workers").await?;
    conn.publish("counted", "four").await?;
    conn.received(&mut member, 1).await?;
    control::request("monitor").map(drop)
}

pub(crate) async fn websocket() -> Result {
    let payload = "x".repeat(500_000);
    for (setup, scheme, options) in
        [("plain", "ws", ConnectOptions::new()), ("tls", "wss", trusting("ca.pem"))]
    {
        let port = control::request(&format!("start {setup} websocket"))?;
        let conn = Conn::dial_over(scheme, port, options.max_reconnects(1)).await?;
        conn.respond("echo", "").await?;
        println!(
            "a long message arrives over {scheme}: {}",
            conn.request("echo", &payload).await == payload
        );
        conn.client.drain().await?;
    }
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
        println!("{name}: {}", attempt(port, login(user, password)).await?);
    }
    Ok(())
}

pub(crate) async fn bcrypt() -> Result {
    let port = control::request("start bcrypt")?;
    println!("right: {}", attempt(port, login("alice", "U*U")).await?);
    println!("wrong: {}", attempt(port, login("alice", "U*V")).await?);
    Ok(())
}

pub(crate) async fn anonymous_user() -> Result {
    let port = control::request("start anonymous")?;
    println!("no credentials: {}", attempt(port, ConnectOptions::new()).await?);
    println!("its subscription: {}", secret_subscription(port, ConnectOptions::new()).await?);
    println!(
        "that of a user: {}",
        secret_subscription(port, login("alice", "test-password")).await?
    );
    println!("wrong password: {}", attempt(port, login("alice", "wrong")).await?);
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
    control::request("health-check")?;
    println!("trusted: {}", attempt(port, trusting("ca.pem")).await?);
    println!("not trusted: {}", attempt(port, trusting("other-ca.pem")).await?);
    Ok(())
}

#[expect(
    deprecated,
    reason = "its successor needs a provider, and that of ring is deprecated, too"
)]
pub(crate) async fn tls_1_2() -> Result {
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(file("ca.pem"))?)?;
    let config = ClientConfig::builder_with_protocol_versions(&[&TLS12]);
    let config = config.with_root_certificates(roots).with_no_client_auth();
    let options = ConnectOptions::new().require_tls(true).tls_client_config(config);
    println!("{}", attempt(control::request("start tls-1.2")?, options).await?);
    Ok(())
}

pub(crate) async fn tls_first() -> Result {
    match control::request("start tls-first")? {
        0 => println!("not in this version"),
        port => println!("{}", attempt(port, trusting("ca.pem").tls_first()).await?),
    }
    Ok(())
}

pub(crate) async fn users_by_certificate() -> Result {
    let port = control::request("start certificate-users")?;
    println!("by its subject: {}", secret_subscription(port, showing("client")).await?);
    println!("by its email address: {}", secret_subscription(port, showing("guest")).await?);
    println!("not listed: {}", attempt(port, showing("stranger")).await?);
    Ok(())
}

pub(crate) async fn mutual_tls() -> Result {
    let port = control::request("start mutual-tls")?;
    println!("with a certificate: {}", attempt(port, showing("client")).await?);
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

/// Joins a group at the subject that not all users may have. Returns "allowed", or the error.
async fn secret_subscription(port: u16, options: ConnectOptions) -> Result<String> {
    let mut conn = Conn::dial_with(port, options.max_reconnects(1)).await?;
    let mut member = conn.join("secret", "workers").await?;
    conn.publish("secret", "").await?;
    if conn.received(&mut member, 0).await?.is_empty() {
        conn.server_error().await
    } else {
        Ok("allowed".into())
    }
}

fn login(user: &str, password: &str) -> ConnectOptions {
    ConnectOptions::with_user_and_password(user.into(), password.into())
}

fn showing(name: &str) -> ConnectOptions {
    trusting("ca.pem")
        .add_client_certificate(file(&format!("{name}.pem")), file(&format!("{name}.key")))
}

fn trusting(authority: &str) -> ConnectOptions {
    ConnectOptions::new().require_tls(true).add_root_certificates(file(authority))
}

const SEED: &str = "SUAACAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAN7EY";
const UNKNOWN_SEED: &str = "SUAAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAQCAIBAEAT6EE";
