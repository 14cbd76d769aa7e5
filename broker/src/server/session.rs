//! Runs a conn from the handshake to its end.

use std::time::Duration;

use bytes::Bytes;
use rumormill_transport_api::{AnyReader, AnyWriter, Batch, Info, Reader, Writer};
use tokio::{task::JoinSet, time::timeout};

use super::{
    close_reason::CloseReason,
    conn_guard::ConnGuard,
    deferred::Deferred,
    handshake::{Established, HandshakeError, handshake},
    read_loop::ReadLoop,
    trust::Trust,
    write_loop::WriteLoop,
};
use crate::{
    CutReason,
    handover::Handover,
    wire::{BrokerFrame, RefusedWhy, Succession},
};

/// Runs a conn to its end, and counts how it ended.
pub(crate) async fn run(guard: ConnGuard, info: Info, reader: AnyReader, writer: AnyWriter) {
    guard.count_end(run_conn(&guard, info, reader, writer).await);
}

async fn run_conn(
    guard: &ConnGuard,
    info: Info,
    mut reader: AnyReader,
    mut writer: AnyWriter,
) -> CloseReason {
    let ConnGuard { inner, conn } = guard;
    let mut stopping = inner.stopping.subscribe();
    let deadline = inner.limits().handshake;
    let result = tokio::select! {
        biased;
        _ = stopping.wait_for(|is_stopping| *is_stopping) => {
            Ok(Err(HandshakeError::Refused(RefusedWhy::Stopping, "")))
        }
        // Another conn has taken the place of this one.
        () = conn.outbox.woken() => return CloseReason::Cut(CutReason::Handshake),
        result = timeout(deadline, handshake(inner, &info, &mut reader, &mut writer)) => result,
    };
    let established = match result {
        Ok(Ok(established)) => established,
        Ok(Err(HandshakeError::Refused(why, text))) => {
            drop(timeout(LINGER_TIMEOUT, refuse(why, text, reader, writer)).await);
            return CloseReason::after_refusal(why);
        }
        Ok(Err(HandshakeError::Disconnected)) => return CloseReason::Cut(CutReason::Broken),
        Err(_) => return CloseReason::Cut(CutReason::Handshake),
    };
    let Established {
        identities, standing, idle, wants_headers, wants_pulls, early_frames, ..
    } = established;
    let (_movable, mut reader, writer) = match established.succession {
        None => (None, reader, writer),
        Some((Succession::First, id)) => {
            let (handover, reader, writer) = Handover::new(reader, writer, idle);
            (Some(inner.movable.add((id, identities.clone()), handover)), reader, writer)
        }
        Some((Succession::Later, id)) => {
            let Some(client) = inner.movable.get(&(id, identities)) else {
                let text = "no client with this identity has that conn";
                drop(
                    timeout(LINGER_TIMEOUT, refuse(RefusedWhy::Unexpected, text, reader, writer))
                        .await,
                );
                return CloseReason::Cut(CutReason::Handshake);
            };
            let has_moved = Box::pin(client.follow(reader, writer)).await.is_some();
            tracing::debug!(conn = %conn.label(), has_moved, "a client has asked to move to a conn");
            return if has_moved {
                CloseReason::Closed
            } else {
                CloseReason::Cut(CutReason::Handshake)
            };
        }
    };
    let mut trust = Trust::new(inner, conn, identities, standing);
    if inner.conns.get(conn.id).is_none() {
        return CloseReason::Cut(CutReason::Handshake);
    }
    tracing::debug!(conn = %conn.label(), "a conn has been let in");
    let mut tasks = JoinSet::new();
    tasks.spawn(WriteLoop::new(inner, conn, &info, idle, wants_headers).run(writer));
    let mut read_loop = ReadLoop::new(inner, conn, trust.clone(), &info, idle, wants_pulls);
    let reason = tokio::select! {
        biased;
        () = trust.lost() => CloseReason::Cut(CutReason::Unproven),
        Some(result) = tasks.join_next() => result.unwrap_or(CloseReason::Cut(CutReason::Panicked)),
        reason = read_loop.run(&mut reader, early_frames) => reason,
    };
    drop(read_loop);
    // The client has closed the conn. What it has published may still wait for room.
    if reason == CloseReason::Closed && !tasks.is_empty() {
        drop(timeout(idle, guard.wait_for_parked()).await);
    }
    guard.remove_from_topics();
    tracing::debug!(conn = %conn.label(), ending = ?reason, "a conn ends");
    if !matches!(reason, CloseReason::Cut(_)) {
        flush_and_close(guard, tasks, reader).await;
    }
    reason
}

/// Lets the write loop finish, and goes on reading in the meantime: with several transports, unread
/// input destroys data that is in transit to the peer.
async fn flush_and_close(
    guard: &ConnGuard,
    mut tasks: JoinSet<CloseReason>,
    mut reader: AnyReader,
) {
    Deferred::new(&guard.inner).close(&guard.conn, CloseReason::Closed);
    let finish = async {
        let count = |frame: &Bytes| guard.inner.counters.ignore_while_closing(frame);
        tokio::join!(read_to_end(&mut reader, count), async { drop(tasks.join_next().await) });
    };
    drop(timeout(LINGER_TIMEOUT, finish).await);
}

/// Refuses a conn and closes it. The caller sets a deadline.
pub(crate) async fn refuse(
    why: RefusedWhy,
    text: &str,
    mut reader: AnyReader,
    mut writer: AnyWriter,
) {
    let refused =
        BrokerFrame::Refused { why, topic: "", receipt: None, messages: 0, text: text.into() };
    let send = async {
        writer.send(&mut Batch::from_iter([refused.encode()])).await?;
        writer.close().await
    };
    if send.await.is_ok() {
        read_to_end(&mut reader, |_| ()).await;
    }
}

async fn read_to_end(reader: &mut AnyReader, on_frame: impl Fn(&Bytes)) {
    let mut ignored = Vec::new();
    while reader.recv(&mut ignored).await.is_ok() {
        ignored.drain(..).for_each(|frame| on_frame(&frame));
        tokio::task::yield_now().await;
    }
}

/// How long a conn that is being closed may take to write what waits, and to end.
pub(crate) const LINGER_TIMEOUT: Duration = Duration::from_secs(2);
