//! Conns with the client and the server of OpenSSL, which speak DTLS 1.2.

use std::{io::ErrorKind, path::Path, process::Stdio, time::Duration};

use rumormill_testkit::{Authority, KeyType, soon};
use rumormill_transport_api::{Error, Listener, PeerIdentity, Target, Transport};
use rumormill_transport_dtls::{Dtls, DtlsConn};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines},
    process::{Child, ChildStdin, ChildStdout, Command},
    time::interval,
};

use crate::support::{accept, certified, listen, recv, send};

/// A running `openssl`.
struct OpenSsl {
    stdin: ChildStdin,
    stdout: Lines<BufReader<ChildStdout>>,
    _child: Child,
}

impl OpenSsl {
    /// Starts it with the files in `directory`. Returns `None` where it is not installed.
    fn start(directory: &Path, arguments: &[&str]) -> Option<Self> {
        let mut command = Command::new("openssl");
        command
            .args(arguments)
            .args(["-dtls1_2", "-quiet", "-cert", "cert.pem", "-key", "key.pem"]);
        command.args(["-CAfile", "ca.pem", "-verify_return_error"]).current_dir(directory);
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::null());
        let mut child = match command.kill_on_drop(true).spawn() {
            Ok(child) => child,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                rumormill_testkit::skip("openssl is not installed");
                return None;
            }
            Err(error) => panic!("starting openssl: {error}"),
        };
        let (stdin, stdout) = (child.stdin.take(), child.stdout.take());
        let stdout = BufReader::new(stdout.expect("a pipe")).lines();
        Some(Self { stdin: stdin.expect("a pipe"), stdout, _child: child })
    }

    async fn send(&mut self, line: &str) {
        self.stdin.write_all(line.as_bytes()).await.expect("it runs");
        self.stdin.flush().await.expect("it runs");
    }

    async fn recv(&mut self) -> Option<String> {
        soon(self.stdout.next_line()).await.expect("text")
    }
}

#[tokio::test]
async fn its_client_exchanges_messages() {
    let (authority, directory) = (Authority::generate(), tempfile::tempdir().unwrap());
    authority.write(directory.path(), "client.example");
    let mut listener = listen(&certified(&authority, "localhost", KeyType::P256).unwrap()).await;
    let to = listener.addr().rest().to_owned();
    let arguments = ["s_client", "-connect", &to, "-verify_hostname", "localhost"];
    let Some(mut client) = OpenSsl::start(directory.path(), &arguments) else { return };
    let mut accepted = accept(&mut listener).await;
    assert_eq!(accepted.info.proof, Some(PeerIdentity::Name("client.example".into())));
    client.send("hello\n").await;
    assert_eq!(recv(&mut accepted.reader).await.unwrap(), ["hello\n"]);
    send(&mut accepted.writer, "hello to you\n").await;
    assert_eq!(client.recv().await.as_deref(), Some("hello to you"));
    drop(accepted);
    assert_eq!(client.recv().await, None, "it ends when the conn is closed");
}

#[tokio::test]
async fn a_dial_with_version_1_3_to_its_server_names_the_option() {
    let (authority, directory) = (Authority::generate(), tempfile::tempdir().unwrap());
    authority.write(directory.path(), "localhost");
    let dialer = certified(&authority, "dialer.example", KeyType::P256).unwrap();
    let free = std::net::UdpSocket::bind("127.0.0.1:0").and_then(|it| it.local_addr()).unwrap();
    let arguments = ["s_server", "-accept", &free.to_string(), "-listen"];
    let Some(_server) = OpenSsl::start(directory.path(), &arguments) else { return };
    let target = Target::new(format!("dtls://{free}").parse().unwrap());
    let error = dial_when_up(&dialer, &target).await.unwrap_err();
    assert!(error.to_string().contains("add the option version=1.2"), "{error}");
}

async fn dial_when_up(dialer: &Dtls, target: &Target) -> Result<DtlsConn, Error> {
    let mut ticks = interval(Duration::from_millis(20));
    let dialling = async {
        loop {
            ticks.tick().await;
            match dialer.dial(target).await {
                Err(Error::Unreachable { .. }) => (),
                dialled => return dialled,
            }
        }
    };
    soon(dialling).await
}

#[tokio::test]
async fn its_server_exchanges_messages() {
    let (authority, directory) = (Authority::generate(), tempfile::tempdir().unwrap());
    authority.write(directory.path(), "localhost");
    // It cannot choose a port, and another program may take this one in the meantime.
    let free = std::net::UdpSocket::bind("127.0.0.1:0").and_then(|it| it.local_addr()).unwrap();
    let arguments = ["s_server", "-accept", &free.to_string(), "-Verify", "1", "-listen"];
    let Some(mut server) = OpenSsl::start(directory.path(), &arguments) else { return };
    let dialer = certified(&authority, "dialer.example", KeyType::P256).unwrap();
    let addr = format!("dtls://localhost:{}?version=1.2", free.port());
    let target = Target::new(addr.parse().unwrap());
    let mut dialled = dial_when_up(&dialer, &target).await.unwrap();
    assert_eq!(dialled.info.proof, Some(PeerIdentity::Name("localhost".into())));
    send(&mut dialled.writer, "hello\n").await;
    assert_eq!(server.recv().await.as_deref(), Some("hello"));
    server.send("hello to you\n").await;
    assert_eq!(recv(&mut dialled.reader).await.unwrap(), ["hello to you\n"]);
}
