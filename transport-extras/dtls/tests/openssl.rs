//! Conns with the client and the server of OpenSSL, which speak DTLS 1.2.

use std::{io::ErrorKind, path::Path, process::Stdio};

use rumormill_testkit::{Authority, KeyType, soon};
use rumormill_transport_api::{Listener, PeerIdentity, Target, Transport};
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader, Lines},
    process::{Child, ChildStdin, ChildStdout, Command},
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
        command.args(arguments).args(["-dtls1_2", "-cert", "cert.pem", "-key", "key.pem"]);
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

    /// Starts its server, and returns it with its port once that is bound.
    ///
    /// The server chooses the port. One that the test had found free could be taken before the server has started.
    async fn serve(directory: &Path, options: &[&str]) -> Option<(Self, u16)> {
        let arguments = [&["s_server", "-accept", "127.0.0.1:0", "-listen"], options].concat();
        let mut server = Self::start(directory, &arguments)?;
        let port = server.recv_after("ACCEPT 127.0.0.1:").await.parse().expect("a port");
        Some((server, port))
    }

    async fn send(&mut self, line: &str) {
        self.stdin.write_all(line.as_bytes()).await.expect("it runs");
        self.stdin.flush().await.expect("it runs");
    }

    async fn recv(&mut self) -> Option<String> {
        soon(self.stdout.next_line()).await.expect("text")
    }

    /// Skips the server's reports up to a line with this prefix, and returns the rest of that line.
    async fn recv_after(&mut self, prefix: &str) -> String {
        loop {
            if let Some(rest) = self.recv().await.expect("it runs").strip_prefix(prefix) {
                return rest.to_owned();
            }
        }
    }
}

#[tokio::test]
async fn its_client_exchanges_messages() {
    let (authority, directory) = (Authority::generate(), tempfile::tempdir().unwrap());
    authority.write(directory.path(), "client.example");
    let mut listener = listen(&certified(&authority, "localhost", KeyType::P256).unwrap()).await;
    let to = listener.addr().rest().to_owned();
    let arguments = ["s_client", "-quiet", "-connect", &to, "-verify_hostname", "localhost"];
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
    let Some((_server, port)) = OpenSsl::serve(directory.path(), &[]).await else { return };
    let target = Target::new(format!("dtls://127.0.0.1:{port}").parse().unwrap());
    let error = soon(dialer.dial(&target)).await.unwrap_err();
    assert!(error.to_string().contains("add the option version=1.2"), "{error}");
}

#[tokio::test]
async fn its_server_exchanges_messages() {
    let (authority, directory) = (Authority::generate(), tempfile::tempdir().unwrap());
    authority.write(directory.path(), "localhost");
    let Some((mut server, port)) = OpenSsl::serve(directory.path(), &["-Verify", "1"]).await else {
        return;
    };
    let dialer = certified(&authority, "dialer.example", KeyType::P256).unwrap();
    let addr = format!("dtls://localhost:{port}?version=1.2");
    let target = Target::new(addr.parse().unwrap());
    let mut dialled = soon(dialer.dial(&target)).await.unwrap();
    assert_eq!(dialled.info.proof, Some(PeerIdentity::Name("localhost".into())));
    send(&mut dialled.writer, "hello server\n").await;
    assert_eq!(server.recv_after("hello ").await, "server");
    server.send("hello to you\n").await;
    assert_eq!(recv(&mut dialled.reader).await.unwrap(), ["hello to you\n"]);
}
