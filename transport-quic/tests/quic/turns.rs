//! Tests of which task sends the packets of a write.

use std::{sync::mpsc, thread, time::Duration};

use rumormill_transport_api::{Limits, serve};
use tokio::{runtime::Builder, sync::oneshot};

use crate::{
    quic::harness::{dial, echo, listen, recv, send},
    support::quic,
};

#[tokio::test]
async fn a_request_after_a_reply_leaves_before_its_task_yields() {
    let (report, requests) = mpsc::sync_channel(ATTEMPTS);
    let (announce, addr) = oneshot::channel();
    let (stop, stopped) = oneshot::channel::<()>();
    let run_server = async move {
        let server = serve(listen(&quic(), "").await, Limits::default(), move |_, message| {
            if message == "request" {
                report.try_send(()).unwrap();
            }
            std::future::ready(Some(message))
        });
        announce.send(server.addr().clone()).unwrap();
        let _ = stopped.await;
    };
    let server = thread::spawn(|| {
        Builder::new_current_thread().enable_all().build().unwrap().block_on(run_server);
    });
    let mut conn = dial(&quic(), &addr.await.unwrap()).await;
    echo(&mut conn, "hello").await;

    // A request is left to the driver's task if that is due anyway, and a busy server may be late.
    let mut has_arrived = false;
    for _ in 0..ATTEMPTS {
        send(&mut conn.writer, ["request"]).await;
        // This blocks the only thread of the runtime.
        has_arrived = requests.recv_timeout(Duration::from_millis(200)).is_ok();
        if has_arrived {
            break;
        }
        assert_eq!(recv(&mut conn.reader, 1).await, ["request"]);
        requests.try_recv().unwrap();
    }
    drop(stop);
    server.join().unwrap();
    assert!(has_arrived);
}

const ATTEMPTS: usize = 50;
