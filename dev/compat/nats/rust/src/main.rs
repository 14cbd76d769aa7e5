//! Uses a server through async-nats, and prints what happens. `compare.py` runs it.

mod conn;
mod control;
mod messaging;
mod sessions;

use std::time::Duration;

use conn::Conn;

type Result<T = ()> = std::result::Result<T, async_nats::Error>;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result {
    let port = control::request("start plain")?;
    run_with_conns("publish and subscribe", port, messaging::publish_and_subscribe).await;
    run_with_conns("wildcards", port, messaging::wildcards).await;
    run_with_conns("order across subjects", port, messaging::order_across_subjects).await;
    run_with_conns("queue groups", port, messaging::queue_groups).await;
    run_with_conns("shares of subscriptions", port, messaging::shares_of_subscriptions).await;
    run_with_conns("many open requests", port, messaging::many_open_requests).await;
    run_with_conns("other white space", port, messaging::other_white_space).await;
    run_with_conns("request with one reply", port, messaging::one_reply).await;
    run_with_conns("request with many replies", port, messaging::many_replies).await;
    run_with_conns("request without responders", port, messaging::no_responders).await;
    run_with_conns("headers", port, messaging::headers).await;
    run_with_conns("unsubscribe", port, messaging::unsubscribe).await;
    run_with_conns("drain a subscription", port, messaging::drain_a_subscription).await;
    run_with_conns("drain a conn", port, messaging::drain_a_conn).await;
    run_with_conns("max payload", port, messaging::max_payload).await;
    run_with_conns("jetstream", port, messaging::jetstream).await;
    run("no echo", sessions::no_echo(port)).await;
    run("signals", sessions::signals(port)).await;
    run("reconnection", sessions::reconnection()).await;
    run("monitoring", sessions::monitoring()).await;
    run("websocket", sessions::websocket()).await;
    run("token", sessions::token()).await;
    run("user and password", sessions::user_and_password()).await;
    run("bcrypt", sessions::bcrypt()).await;
    run("anonymous user", sessions::anonymous_user()).await;
    run("nkey", sessions::nkey()).await;
    run("tls", sessions::tls()).await;
    run("tls 1.2", sessions::tls_1_2()).await;
    run("tls first", sessions::tls_first()).await;
    run("mutual tls", sessions::mutual_tls()).await;
    run("users by certificate", sessions::users_by_certificate()).await;
    Ok(())
}

async fn run_with_conns(name: &str, port: u16, scenario: impl AsyncFn(Conn, Conn) -> Result) {
    run(name, async { scenario(Conn::dial(port).await?, Conn::dial(port).await?).await }).await;
}

/// Prints the name of a scenario, and its error if it fails or exceeds its deadline.
async fn run(name: &str, scenario: impl Future<Output = Result>) {
    println!("# {name}");
    let result = tokio::time::timeout(SCENARIO_TIMEOUT, scenario).await;
    if let Err(error) = result.unwrap_or_else(|elapsed| Err(elapsed.into())) {
        println!("failed: {error}");
    }
}

const SCENARIO_TIMEOUT: Duration = Duration::from_secs(20);
