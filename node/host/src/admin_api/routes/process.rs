//! The routes that nodes and brokers share: health, metrics, reloads and the end.

use std::time::Duration;

use hyper::StatusCode;
use tokio::{
    sync::oneshot,
    time::{Instant, timeout_at},
};

use super::{Reply, Request};
use crate::{
    admin::{
        Reload,
        auth::Access,
        response::{HttpError, bytes_response, json_response},
        server::ReloadRecord,
    },
    admin_api::Target,
    json::{self, LastReload, ReloadOutcome},
    metrics::Process,
    node::{NotReady, ShutdownReport},
};

pub(super) fn health(request: &Request<'_>) -> Reply {
    request.target()?;
    Ok(bytes_response(StatusCode::OK, TEXT, "ok\n"))
}

pub(super) fn ready(request: &Request<'_>) -> Reply {
    let target = request.target()?;
    let reason = match target.node() {
        Some(node) => node.operator().why_not_ready(),
        None => (!target.is_ready()).then_some(NotReady::Leaving),
    };
    Ok(match reason {
        None => bytes_response(StatusCode::OK, TEXT, "ready\n"),
        Some(reason @ NotReady::Joining) => {
            let text = format!("not ready: {reason}, and is looking for its cluster\n");
            bytes_response(StatusCode::SERVICE_UNAVAILABLE, TEXT, text)
        }
        Some(reason) => {
            bytes_response(StatusCode::SERVICE_UNAVAILABLE, TEXT, format!("not ready: {reason}\n"))
        }
    })
}

pub(super) async fn metrics(request: Request<'_>) -> Reply {
    let target = request.target()?;
    let handler = request.handler;
    let page = || target.prometheus() + &handler.counters.prometheus(target.is_ready());
    handler.page(|| bytes_response(StatusCode::OK, PROMETHEUS, page())).await
}

/// Describes the process. What the system does not report is null.
pub(super) fn describe(request: &Request<'_>) -> Reply {
    let target = request.target()?;
    let process = Process::current();
    let reload = request.handler.hooks.last_reload();
    Ok(json_response(&json::Process {
        kind: if target.node().is_some() { "node" } else { "broker" }.into(),
        version: env!("CARGO_PKG_VERSION").into(),
        ready: target.is_ready(),
        pid: std::process::id(),
        config_file: request.handler.hooks.config_file().map(Into::into),
        uptime_seconds: process.uptime.map(|time| time.as_secs_f64()),
        cpu_seconds: process.cpu.map(|time| time.as_secs_f64()),
        resident_memory_bytes: process.resident_memory,
        open_descriptors: process.open_descriptors,
        max_descriptors: process.max_descriptors,
        threads: process.threads,
        last_reload: reload.as_ref().map(recorded).or_else(|| unrecorded(&process)),
        #[cfg(feature = "nats")]
        uplink: target
            .broker()
            .and_then(|broker| broker.uplink())
            .map(crate::admin_api::broker_json::uplink),
        #[cfg(not(feature = "nats"))]
        uplink: None,
        read_only: (request.grant.access == Access::Read).then_some(true),
    }))
}

/// Has the node leave, or stops the broker, even if the client disconnects meanwhile.
pub(super) async fn leave(request: Request<'_>) -> Reply {
    let target = request.target()?;
    request.conn.set_timeout(None);
    let leaving = tokio::spawn(async move {
        match target {
            Target::Node(node) => json_response(&leave_report(&node.leave().await, &node)),
            #[cfg(feature = "broker")]
            Target::Broker(server) => json_response(&json::StopReport::from(&server.stop().await)),
        }
    });
    leaving.await.map_err(|_| HttpError::node_ended())
}

pub(super) async fn reload(mut request: Request<'_>) -> Reply {
    let is_dry_run = request.query.boolean("dry_run")?;
    request.target()?;
    let text = "this program does not read its configuration again; restart the node";
    let no_reloader = || HttpError::new(StatusCode::NOT_IMPLEMENTED, text);
    let reloader = request.handler.hooks.reloader().ok_or_else(no_reloader)?;
    request.conn.set_timeout(None);
    let deadline = Instant::now() + RELOAD_TIMEOUT;
    let slow = |_| HttpError::new(StatusCode::GATEWAY_TIMEOUT, "the program takes too long");
    let (answer, receiver) = oneshot::channel();
    let sent = reloader.send(Reload { is_dry_run, answer });
    timeout_at(deadline, sent).await.map_err(slow)?.map_err(|_| no_reloader())?;
    let changed = timeout_at(deadline, receiver).await.map_err(slow)?.map_err(|_| no_reloader())?;
    let changed = changed.map_err(|text| HttpError::new(StatusCode::CONFLICT, text))?;
    let changed = changed.iter().map(Into::into).collect();
    Ok(json_response(&json::Reloaded { dry_run: is_dry_run, changed }))
}

fn leave_report(report: &ShutdownReport, node: &crate::node::Node) -> json::LeaveReport {
    let drained = node.operator().drain_report().unwrap_or_default();
    let failed_hooks = drained.failed_hooks.into_iter();
    json::LeaveReport {
        leave: report.leave.as_ref().map(|leave| json::Confirmations {
            asked: leave.asked as u64,
            confirmed: leave.confirmed as u64,
            live: leave.live as u64,
        }),
        unsent: report.report.unsent,
        unsent_broadcasts: Some(drained.unsent_broadcasts).filter(|count| *count > 0),
        failed_hooks: failed_hooks
            .map(|hook| json::FailedHook { name: hook.name, reason: hook.reason })
            .collect(),
        cut_protocols: drained.cut_protocols,
        #[cfg(feature = "broker")]
        broker: report.broker.as_ref().map(Into::into),
        #[cfg(not(feature = "broker"))]
        broker: None,
    }
}

/// What a reload has changed, or why it was refused.
fn recorded(ReloadRecord { at, result }: &ReloadRecord) -> LastReload {
    LastReload {
        outcome: ReloadOutcome { applied: result.is_ok(), at: (*at).into() },
        changed: result.as_ref().ok().map(|changed| changed.iter().map(Into::into).collect()),
        problem: result.as_ref().err().cloned(),
    }
}

/// The last reload of a program that records none.
fn unrecorded(process: &Process) -> Option<LastReload> {
    let last = process.last_reload?;
    let outcome = ReloadOutcome { applied: last.is_applied, at: last.at.into() };
    Some(LastReload { outcome, changed: None, problem: None })
}

const RELOAD_TIMEOUT: Duration = Duration::from_secs(60);

const TEXT: &str = "text/plain; charset=utf-8";
const PROMETHEUS: &str = "text/plain; version=0.0.4; charset=utf-8";
