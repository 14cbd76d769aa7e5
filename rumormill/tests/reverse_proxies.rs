//! Nodes that reach each other only through HAProxy or nginx, which choose the site by its name and end TLS.
#![cfg(all(feature = "node", feature = "ws", feature = "wss", unix))]

use std::{
    env, fs,
    io::ErrorKind,
    net::{SocketAddr, TcpListener},
    path::Path,
    process::{Child, Command, Stdio},
    time::Duration,
};

use rumormill::{Admission, Node, NodeBuilder, Preset, Protocol, Stream};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    runtime::Runtime,
    sync::mpsc,
    time::{interval, timeout},
};

#[test]
fn a_cluster_forms_behind_nginx_whose_authority_is_an_option() {
    let folder = tempfile::tempdir().unwrap();
    certify(folder.path());
    let ca = folder.path().join("cert.pem");
    let node = |builder: NodeBuilder, name: &str| {
        builder.listen(format!("ws://127.0.0.1:0/{name}")).set("transports.wss.ca", ca.display())
    };
    Runtime::new().unwrap().block_on(check_cluster(folder.path(), node, nginx));
}

/// Runs itself again, since the authorities of the system are chosen by the environment.
#[test]
fn a_cluster_forms_behind_haproxy_whose_authority_the_system_trusts() {
    if let Some(folder) = env::var_os(FOLDER) {
        let node = |builder: NodeBuilder, name: &str| {
            builder.listen(format!("ws://127.0.0.1:0/{name}?proxy_protocol=127.0.0.1"))
        };
        return Runtime::new().unwrap().block_on(check_cluster(Path::new(&folder), node, haproxy));
    }
    let folder = tempfile::tempdir().unwrap();
    certify(folder.path());
    let mut test = Command::new(env::current_exe().unwrap());
    test.arg("reverse_proxies::a_cluster_forms_behind_haproxy").env(FOLDER, folder.path());
    let output = test.env("SSL_CERT_FILE", folder.path().join("cert.pem")).output().unwrap();
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.contains(" 1 passed"), "{printed}{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn a_check_of_the_configuration_reads_the_files_of_addresses() {
    let builder = || Node::builder("proxied", Admission::Open);
    for (builder, option) in [
        (builder().listen("wss://127.0.0.1:0?cert=/missing.pem&key=/missing.key"), "cert"),
        (builder().join("wss://a.example").set("transports.wss.ca", "/missing.pem"), "ca"),
        #[cfg(feature = "wt")]
        (builder().listen("wt://127.0.0.1:0?cert=/missing.pem&key=/missing.key"), "cert"),
    ] {
        let error = builder.load().map(drop).unwrap_err().to_string();
        assert!(error.contains(&format!("option '{option}' reading /missing.pem")), "{error}");
    }
}

/// `proxy` gets its folder, its address, and the name and the address of each node.
async fn check_cluster(
    folder: &Path,
    node: impl Fn(NodeBuilder, &str) -> NodeBuilder,
    proxy: fn(&Path, SocketAddr, &[(&str, String)]) -> Command,
) {
    // A proxy cannot choose its port, so this one is held until the proxy starts.
    let reserved = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let front = reserved.local_addr().expect("bound");
    let url = |name| format!("wss://localhost:{}/{name}", front.port());
    let (mut nodes, mut backends) = (Vec::new(), Vec::new());
    for name in ["a", "b", "c"] {
        let builder =
            Node::builder("proxied", Admission::Open).preset(Preset::Lan).advertise(url(name));
        let builder = builder.set("reach.names", true).set("gossip.relay", false);
        let node = node(builder, name).start().await.expect("a node");
        backends.push((name, node.addresses()[0].rest().replace(&format!("/{name}"), "")));
        nodes.push(node);
    }
    drop(reserved);
    let Some(_proxy) = Proxy::start(proxy(folder, front, &backends)) else { return };
    let Ok([_a, b, c]) = <[_; 3]>::try_from(nodes) else { unreachable!() };
    let first = url("a").parse().expect("an address");
    let mut ticks = interval(Duration::from_millis(100));
    let join = async {
        while b.operator().join(&first).await.is_err() || c.operator().join(&first).await.is_err() {
            ticks.tick().await;
        }
        while !b.gossip().live_members().iter().any(|member| member.node == c.id()) {
            ticks.tick().await;
        }
    };
    timeout(TIMEOUT, join).await.expect("a cluster");
    timeout(TIMEOUT, transfer(&b, &c)).await.expect("100 MB");
}

/// Uses a stream, since messages keep their order only on one connection. Two members that have just met
/// may dial each other at once, and then change to the other connection.
async fn transfer(from: &Node, to: &Node) {
    let (sender, mut accepted) = mpsc::channel(1);
    let accept =
        async |sender: mpsc::Sender<Stream>, stream| sender.send(stream).await.expect("it waits");
    to.serve(Protocol::streams("blocks/1", sender, accept)).expect("a new name");
    let send = async {
        let mut stream = from.open(to.id(), "blocks/1").timeout(TIMEOUT).await.expect("a stream");
        for number in 0..BLOCKS {
            stream.write_all(&vec![number as u8; BLOCK_LEN]).await.expect("writing");
        }
        stream
    };
    let receive = async {
        let (mut stream, mut block) =
            (accepted.recv().await.expect("a stream"), vec![0; BLOCK_LEN]);
        for number in 0..BLOCKS {
            stream.read_exact(&mut block).await.expect("reading");
            assert!(block == vec![number as u8; BLOCK_LEN], "block {number}");
        }
    };
    tokio::join!(send, receive);
}

/// Writes a certificate for `localhost` that is its own authority, and its key.
fn certify(folder: &Path) {
    let certified = rumormill_testkit::Certificate::self_signed("localhost");
    fs::write(folder.join("cert.pem"), certified.pem).expect("a file");
    fs::write(folder.join("cert.pem.key"), certified.key_pem).expect("a file");
}

fn nginx(folder: &Path, front: SocketAddr, nodes: &[(&str, String)]) -> Command {
    let files = folder.display();
    let temporary = ["client_body", "proxy", "fastcgi", "uwsgi", "scgi"]
        .map(|name| format!("{name}_temp_path {files}/{name};"))
        .concat();
    let location =
        |(name, at): &(&str, String)| format!("location /{name} {{ proxy_pass http://{at}; }}");
    let locations = nodes.iter().map(location).collect::<String>();
    let configuration = format!(
        "daemon off; master_process off; pid {files}/pid; error_log stderr crit; events {{}}
         http {{
           access_log off; {temporary} ssl_protocols TLSv1.3;
           server {{ listen {front} ssl default_server; ssl_reject_handshake on; }}
           server {{
             listen {front} ssl; server_name localhost;
             ssl_certificate {files}/cert.pem; ssl_certificate_key {files}/cert.pem.key;
             proxy_http_version 1.1; proxy_read_timeout 10s;
             proxy_set_header Upgrade $http_upgrade; proxy_set_header Connection upgrade;
             {locations}
           }}
         }}"
    );
    fs::write(folder.join("nginx.conf"), configuration).expect("a file");
    let mut command = Command::new("nginx");
    command.args(["-e", "stderr", "-p"]).arg(folder).arg("-c").arg(folder.join("nginx.conf"));
    command
}

fn haproxy(folder: &Path, front: SocketAddr, nodes: &[(&str, String)]) -> Command {
    let mut configuration = format!(
        "global\n maxconn 100\n nbthread 1\ndefaults\n mode http\n timeout connect 30s\n timeout client 30s\n \
         timeout server 30s\n timeout tunnel 10s\n\
         frontend web\n bind {front} ssl crt {}/cert.pem strict-sni\n \
         use_backend %[path,field(2,/)] if {{ hdr(host) -i localhost:{} }}\n",
        folder.display(),
        front.port(),
    );
    // A node that fails its health check gets no requests.
    for (name, at) in nodes {
        configuration += &format!(
            "backend {name}\n option httpchk GET /health\n timeout check 30s\n server {name} {at} check send-proxy-v2\n"
        );
    }
    fs::write(folder.join("haproxy.cfg"), configuration).expect("a file");
    let mut command = Command::new("haproxy");
    command.args(["-db", "-f"]).arg(folder.join("haproxy.cfg"));
    command
}

/// A running proxy, which is killed when this is dropped.
struct Proxy(Child);

impl Proxy {
    /// Returns `None` where the program is not installed.
    fn start(mut command: Command) -> Option<Self> {
        match command.stdin(Stdio::null()).spawn() {
            Ok(child) => Some(Self(child)),
            Err(error) if error.kind() == ErrorKind::NotFound => {
                rumormill_testkit::skip(format_args!(
                    "{} is not installed",
                    command.get_program().display()
                ));
                None
            }
            Err(error) => panic!("starting {command:?}: {error}"),
        }
    }
}

impl Drop for Proxy {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

const FOLDER: &str = "FOLDER_OF_PROXY";
const BLOCKS: usize = 2000;
const BLOCK_LEN: usize = 50_000;
const TIMEOUT: Duration = Duration::from_secs(120);
