//! Conns through nginx, which many installations have before a WebSocket.

use std::{io::ErrorKind, path::Path, process::Stdio, time::Duration};

use rumormill_testkit::soon;
use rumormill_transport_api::{Addr, Conn, Error, Listener, Transport, Writer, bytes::Bytes};
use rumormill_transport_ws::Ws;
use tokio::{
    net::TcpStream,
    process::{Child, Command},
    time::interval,
};

use crate::support::{accept, echo, listen, recv, send};

/// Starts nginx as this user, with a configuration and files of its own. Returns `None` where it is
/// not installed.
fn nginx(directory: &Path, port: u16, upstream: &str, tls: &str) -> Option<Child> {
    let files = directory.display();
    let ssl = if tls.is_empty() { "" } else { " ssl" };
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|name| format!("{name}_temp_path {files}/{name};\n"))
        .concat();
    let configuration = format!(
        "daemon off;\nmaster_process off;\npid {files}/pid;\nerror_log stderr;\nevents {{}}\n\
         http {{\naccess_log off;\n{temporary}\
         server {{\nlisten 127.0.0.1:{port}{ssl};\n{tls}\
         location /gossip {{\nproxy_pass http://{upstream}/;\nproxy_http_version 1.1;\n\
         proxy_set_header Upgrade $http_upgrade;\nproxy_set_header Connection upgrade;\n}}\n\
         location /plain {{\nproxy_pass http://{upstream}/;\n}}\n\
         location /down {{\nreturn 502;\n}}\n}}\n}}\n"
    );
    std::fs::write(directory.join("nginx.conf"), configuration).expect("a temporary file");
    let mut command = Command::new("nginx");
    command.args(["-e", "stderr", "-p"]).arg(directory).arg("-c").arg(directory.join("nginx.conf"));
    match command.stdin(Stdio::null()).kill_on_drop(true).spawn() {
        Ok(child) => Some(child),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            rumormill_testkit::skip("nginx is not installed");
            None
        }
        Err(error) => panic!("starting nginx: {error}"),
    }
}

/// Starts nginx on a free port, and waits until it listens. `tls` are its directives for TLS, if it
/// decrypts. Returns the port.
pub(crate) async fn start(directory: &Path, upstream: &str, tls: &str) -> Option<(Child, u16)> {
    for _ in 0..10 {
        // nginx cannot choose a port, and another program may take this one in the meantime.
        let free = std::net::TcpListener::bind("127.0.0.1:0").and_then(|it| it.local_addr());
        let free = free.expect("a free port");
        let mut child = nginx(directory, free.port(), upstream, tls)?;
        let mut ticks = interval(Duration::from_millis(10));
        let listening = async {
            loop {
                ticks.tick().await;
                if child.try_wait().expect("its state").is_some() {
                    return false;
                }
                if TcpStream::connect(free).await.is_ok() {
                    return true;
                }
            }
        };
        if soon(listening).await {
            return Some((child, free.port()));
        }
    }
    panic!("nginx found no free port ten times");
}

fn addr(port: u16, path: &str) -> Addr {
    format!("ws://127.0.0.1:{port}?path={path}").parse().expect("an address")
}

#[tokio::test]
async fn conns_work_through_a_reverse_proxy() {
    let directory = tempfile::tempdir().unwrap();
    let mut listener = listen("").await;
    let upstream = listener.addr().rest().to_string();
    let Some((_nginx, port)) = start(directory.path(), &upstream, "").await else { return };
    let (ws, through_nginx) = (Ws::default(), addr(port, "/gossip").into());
    let (dialled, accepted) = tokio::join!(soon(ws.dial(&through_nginx)), accept(&mut listener));
    let (mut dialled, mut accepted) = (dialled.unwrap(), accepted);
    assert!(accepted.info.forwarded);
    for len in [0, 7, 70_000, 3 << 20] {
        let message = Bytes::from(vec![7; len]);
        let ((), arrived) =
            tokio::join!(send(&mut dialled.writer, message.clone()), recv(&mut accepted.reader));
        assert_eq!(arrived.unwrap(), std::slice::from_ref(&message));
        let ((), arrived) =
            tokio::join!(send(&mut accepted.writer, message.clone()), recv(&mut dialled.reader));
        assert_eq!(arrived.unwrap(), [message]);
    }
    // What is in flight in the other direction survives the close.
    send(&mut accepted.writer, "in flight").await;
    soon(dialled.writer.close()).await.unwrap();
    assert!(matches!(recv(&mut accepted.reader).await, Err(Error::Closed)));
    assert_eq!(recv(&mut dialled.reader).await.unwrap(), ["in flight"]);
    assert!(matches!(recv(&mut dialled.reader).await, Err(Error::Closed)));

    let (dialled, accepted) = tokio::join!(soon(ws.dial(&through_nginx)), accept(&mut listener));
    drop(dialled);
    let Conn { mut reader, .. } = accepted;
    assert!(matches!(recv(&mut reader).await, Err(Error::Cut { .. })));
}

#[tokio::test]
async fn a_wrong_configuration_of_the_proxy_is_explained() {
    let directory = tempfile::tempdir().unwrap();
    let listener = listen("").await;
    let upstream = listener.addr().rest().to_string();
    let Some((_nginx, port)) = start(directory.path(), &upstream, "").await else { return };
    tokio::spawn(echo(listener));
    for (path, is_retryable, expected) in [
        ("/plain", false, "a proxy before the listener may not pass the upgrade on"),
        ("/nowhere", false, "set the option 'path'"),
        ("/down", true, "no peer answers"),
    ] {
        let error = soon(Ws::default().dial(&addr(port, path).into())).await.map(drop).unwrap_err();
        assert_eq!(error.is_retryable(), is_retryable, "{path}: {error:?}");
        assert!(error.to_string().contains(expected), "{path}: {error}");
    }
}
