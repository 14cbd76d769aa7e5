//! The monitoring routes of nats-server that probes and exporters use: `/healthz`, `/varz` and `/connz`.

mod connz;

use std::{sync::atomic::Ordering::Relaxed, time::Duration};

use rumormill_identity::Timestamp;
use rumormill_tcp_socket::Connected;
use rumormill_transport_api::HostPort;
use rumormill_web_listener::http::is_loopback_host;
use serde_json::{Value, json};
use tokio::time::timeout;

pub(super) use self::connz::Query;
use super::{
    client_error::ClientError,
    handshake,
    http::{Request, Response},
    op::MAX_CONTROL_LINE,
    session::{Context, is_on_loopback},
    settings::SCHEME,
};

/// Answers one request, and closes the conn.
pub(super) async fn serve(context: Context, connected: Connected) {
    let Connected { stream: tcp, local, peer, .. } = connected;
    let answer = async {
        let Some(mut stream) = handshake::secure(tcp, context.tls.as_ref()).await? else {
            return Ok(());
        };
        match Request::read(&mut stream).await? {
            Ok(request) => {
                let is_forwarded =
                    FORWARDING_HEADERS.iter().any(|name| request.headers(name).next().is_some());
                // A page whose domain resolves to the loopback sends that domain as the host.
                let is_local = is_on_loopback(local, peer)
                    && !is_forwarded
                    && request.headers("Host").all(|it| is_loopback_host(it) || !it.contains('.'));
                let is_trusted = is_local || !stream.certificate.is_empty();
                respond(&context, &request, is_trusted).send(&request.method, stream).await?;
            }
            Err(refusal) => refusal.send("", stream).await?,
        }
        Ok::<_, ClientError>(())
    };
    if let Ok(Err(error)) = timeout(context.server.inner.limits().handshake, answer).await {
        tracing::debug!(%error, "a request for a monitoring route has failed");
    }
}

fn respond(context: &Context, request: &Request, is_trusted: bool) -> Response {
    if !matches!(&*request.method, "GET" | "HEAD") {
        let refusal = Response::text("405 Method Not Allowed", "These routes take GET and HEAD.");
        return refusal.with_headers("Allow: GET, HEAD\r\n");
    }
    match &*request.path {
        "/healthz" if context.server.state.borrow().is_lame_duck => {
            let status = json!({ "status": "unavailable", "error": "the broker is about to stop" });
            Response::json("503 Service Unavailable", &status)
        }
        "/healthz" => Response::json(OK, &json!({ "status": "ok" })),
        "/varz" => Response::json(OK, &varz(context)),
        "/connz" if !is_trusted && !context.settings.is_open => {
            Response::text("403 Forbidden", PRIVATE_CONNZ)
        }
        "/connz" => match Query::of(request) {
            Ok(query) => Response::json(OK, &query.answer(context)),
            Err(problem) => Response::text("400 Bad Request", &problem),
        },
        "/" => Response::text(OK, ROUTES),
        _ => Response::text("404 Not Found", ROUTES),
    }
}

fn varz(Context { server, clients, settings, .. }: &Context) -> Value {
    let limits = server.inner.limits();
    let state = server.state.borrow().clone();
    let open = clients.open();
    let totals = clients.totals();
    let listener = server.inner.addresses().values().find(|it| it.scheme() == SCHEME).cloned();
    let socket = match listener.as_ref().map(HostPort::parse) {
        Some(Ok(HostPort::Socket(socket))) => Some(socket),
        _ => None,
    };
    let uptime = server.started.elapsed();
    json!({
        "server_id": server.id,
        "server_name": settings.server_name,
        "version": state.version(),
        "proto": 1,
        "host": socket.map(|socket| socket.ip().to_string()).unwrap_or_default(),
        "port": socket.map_or(0, |socket| socket.port()),
        "connect_urls": state.connect_urls,
        "max_connections": limits.max_conns,
        "max_subscriptions": limits.max_subscriptions,
        "max_control_line": MAX_CONTROL_LINE,
        "max_payload": state.announced_max_payload(),
        "start": time_before(uptime),
        "now": time_before(Duration::ZERO),
        "uptime": duration(uptime),
        "connections": open.len(),
        "total_connections": totals.conns,
        "routes": 0,
        "remotes": 0,
        "leafnodes": u8::from(server.is_attached.load(Relaxed)),
        "in_msgs": totals.received[0],
        "in_bytes": totals.received[1],
        "out_msgs": totals.sent[0],
        "out_bytes": totals.sent[1],
        "slow_consumers": totals.slow_consumers,
        "subscriptions": open.iter().map(|conn| conn.subscriptions().len()).sum::<usize>(),
    })
}

/// Returns the time that was so long ago, in the form of RFC 3339.
fn time_before(age: Duration) -> String {
    Timestamp(Timestamp::now().0.saturating_sub(age.as_secs())).to_string()
}

/// Formats a duration as nats-server does: `1d0h3m4s`.
fn duration(duration: Duration) -> String {
    let all = duration.as_secs();
    let parts = [(all / 86_400, 'd'), (all / 3_600 % 24, 'h'), (all / 60 % 60, 'm')];
    let parts = parts.into_iter().skip_while(|(count, _)| *count == 0).chain([(all % 60, 's')]);
    parts.map(|(count, unit)| format!("{count}{unit}")).collect()
}

/// Each shows that a proxy has passed a request on. Their absence shows nothing.
const FORWARDING_HEADERS: [&str; 3] = ["Forwarded", "X-Forwarded-For", "X-Real-IP"];
const OK: &str = "200 OK";
const PRIVATE_CONNZ: &str = "/connz shows the addresses and subjects of clients. Request it at \
    localhost or with a certificate, or give the listener the option open=true.";
const ROUTES: &str = "The routes are /healthz, /varz and /connz.";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_duration_begins_with_its_largest_unit() {
        let texts = [0, 61, 86_584].map(|seconds| duration(Duration::from_secs(seconds)));
        assert_eq!(texts, ["0s", "1m1s", "1d0h3m4s"]);
    }
}
