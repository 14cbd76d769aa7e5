//! Clients verify a broker that is not on the loopback. Its name resolves to the loopback here.

use rumormill::{
    broker::{ClientError, ConnectAttemptError, ConnectError, connect},
    identity::SecretKey,
    transport::Error,
};
use rumormill_testkit::{Authority, in_namespaces, soon};

use super::{Folder, publish, stop};
use crate::program::{
    node::daemon::DaemonCommand,
    process::{Process, run},
};

const SET_UP: &str = "ip link set lo up
mount -t tmpfs none /mnt
echo '127.0.0.1 localhost broker.example' >/mnt/hosts
mount --bind /mnt/hosts /etc/hosts";

const LISTENERS: [&str; 4] =
    ["tls://127.0.0.1:4323", "quic://127.0.0.1:4324", "wss://127.0.0.1:443", "wt://127.0.0.1:4326"];

fn by_name(addr: &str) -> String {
    addr.replace("127.0.0.1", "broker.example")
}

fn assert_published(addr: &str, options: &[&str]) {
    let published = publish(addr, &[&["orders", "card", "--ack"], options].concat());
    assert_eq!(published.code, Some(0), "{addr}: {published:?}");
}

fn assert_refused(addr: &str, options: &[&str], reason: &str) {
    let refused = publish(addr, &[&["orders", "card", "--ack"], options].concat());
    assert!(refused.code != Some(0) && refused.stderr.contains(reason), "{addr}: {refused:?}");
}

#[test]
fn a_client_needs_the_id_of_a_broker_beyond_the_loopback() {
    in_namespaces(SET_UP, || {
        let folder = Folder::new();
        let listen = LISTENERS.map(|addr| ["--listen", addr]).concat();
        let (broker, _) = folder.broker(&[&listen[..], &["--topic", "orders", "--open"]].concat());
        let note = broker.wait_for_stderr(|line| line.contains("a fresh key"));
        let id = note.split(' ').nth(1).expect("an id");
        let other = SecretKey::generate().node().to_string();
        let runtime = tokio::runtime::Runtime::new().expect("a runtime");
        for addr in LISTENERS {
            assert_published(addr, &[]);
            assert_published(&addr.replace("127.0.0.1", "localhost"), &[]);
        }
        for addr in LISTENERS.map(by_name).iter().chain([&"wss://broker.example".into()]) {
            assert_refused(addr, &[], "cannot verify the server; name its id with --expect NODEID");
            assert_refused(addr, &["--expect", &other], "the broker is not proven to be");
            assert_published(addr, &["--expect", id]);

            let refused = runtime.block_on(async { soon(connect(addr)).await });
            let Err(ClientError::Connect(ConnectError::Nobody(tried))) = refused else {
                panic!("{addr}: {refused:?}");
            };
            let ConnectAttemptError::Dial(rumormill::RegistryError::Transport(error)) = &tried[0].1
            else {
                panic!("{tried:?}");
            };
            assert!(matches!(error, Error::Unverified { .. }), "{error:?}");
            runtime.block_on(async {
                let client = soon(connect(format!("{addr}?expect={id}"))).await.expect(addr);
                client.publish_to("orders", "card").await.expect("a receipt");
            });
        }
        assert_eq!(stop(broker).code, Some(0));
    });
}

#[test]
fn each_address_that_a_broker_prints_works_on_its_machine() {
    in_namespaces("ip link set lo up\nip addr add 10.0.0.1/32 dev lo\nip -6 route get ::1", || {
        for host in ["0.0.0.0", "[::]", "10.0.0.1"] {
            for scheme in ["tcp", "tls", "quic", "ws", "wss", "wt"] {
                let folder = Folder::new();
                let listen = format!("{scheme}://{host}:0");
                let (_broker, addr) =
                    folder.broker(&["--listen", &listen, "--topic", "orders", "--open"]);
                assert_published(&addr, &[]);
            }
        }
        let host = DaemonCommand::new()
            .args(&["--cluster", "c", "--open", "--listen", "tcp://127.0.0.1:0", "--admin", "off"])
            .args(&["--set", "broker.listen=tls://10.0.0.1:0", "--set", "broker.open=true"])
            .args(&["--set", "topics=orders"])
            .start();
        let line = host.wait_for_stderr(|line| line.starts_with("its broker listens on"));
        assert_published(line.rsplit(' ').next().unwrap(), &[]);
    });
}

#[test]
fn a_hash_or_an_authority_verifies_a_broker() {
    in_namespaces(SET_UP, || {
        let folder = Folder::new();
        Authority::generate().write(folder.0.path(), "broker.example");
        let [ca, cert, key] = ["ca.pem", "cert.pem", "key.pem"].map(|name| folder.path(name));
        let web = ["wss://127.0.0.1:8443", "wt://127.0.0.1:8443"];
        let [wss, wt] = web.map(|addr| format!("{addr}?cert={cert}&key={key}"));
        let listen = ["--listen", LISTENERS[3], "--listen", &wss, "--listen", &wt];
        let (broker, with_hash) =
            folder.broker(&[&listen[..], &["--topic", "orders", "--open"]].concat());
        assert_published(&by_name(&with_hash), &[]);
        for addr in web.map(by_name) {
            assert_refused(&addr, &[], "?ca=FILE");
            assert_published(&format!("{addr}?ca={ca}"), &[]);
        }
        // The certificate of an authority does not prove an id.
        let any_id = SecretKey::generate().node().to_string();
        assert_refused(&by_name(web[1]), &["--expect", &any_id], "use the option cert_hash or ca");

        let public = DaemonCommand::command("pub").env("SSL_CERT_FILE", &ca);
        let public = public.args(&["orders", "card", "--ack", "--broker", &by_name(web[0])]);
        assert_eq!(public.start().finish().code, Some(0));
        assert_eq!(stop(broker).code, Some(0));

        let files = ["--ca", &ca, "--cert", &cert, "--key", &key];
        let listen = ["--listen", LISTENERS[0], "--listen", LISTENERS[1], "--topic", "orders"];
        let (broker, _) = folder.broker(&[&listen[..], &files].concat());
        LISTENERS[..2].iter().for_each(|addr| assert_published(&by_name(addr), &files));
        assert_eq!(stop(broker).code, Some(0));
    });
}

#[test]
fn pub_acts_for_a_node_whose_broker_has_the_certificate_of_an_authority() {
    in_namespaces("ip link set lo up\nip addr add 10.0.0.1/32 dev lo", || {
        let [folder, other] = [(); 2].map(|()| Folder::new());
        Authority::generate().write(folder.0.path(), "10.0.0.1");
        Authority::generate().write(other.0.path(), "10.0.0.1");
        let [cert, key, admin] = ["cert.pem", "key.pem", "admin"].map(|name| folder.path(name));
        let listen = format!("broker.listen=wt://10.0.0.1:4400?cert={cert}&key={key}");
        let node = DaemonCommand::new()
            .args(&["--cluster", "c", "--open", "--listen", "10.0.0.1:7001", "--admin", &admin])
            .args(&["--set", &listen, "--set", "topics=orders"])
            .start();
        node.wait_for_line("ready");
        let [trusted, untrusted] = [&folder, &other].map(|authority| {
            let command =
                DaemonCommand::command("pub").env("SSL_CERT_FILE", &authority.path("ca.pem"));
            command.args(&["orders", "card", "--admin", &admin]).start().finish()
        });
        assert_eq!(trusted.code, Some(0), "{trusted:?}");
        assert!(
            untrusted.code != Some(0) && untrusted.stderr.contains("SSL_CERT_FILE"),
            "{untrusted:?}"
        );
    });
}

#[test]
fn bench_needs_the_id_that_ping_prints() {
    in_namespaces(SET_UP, || {
        let (_server, addrs) = Process::serve(&[LISTENERS[0]]);
        let addr = by_name(&addrs[0]);
        let bench = ["bench", &addr, "--seconds", "0.1"];
        assert!(run(&bench).stderr.contains("cannot verify the server"));
        let pinged = run(&["ping", &addr, "--count", "1"]).stderr;
        let id =
            pinged.lines().find_map(|line| line.split_once(" proved to be ")).expect("an id").1;
        let measured = run(&[&bench[..], &["--expect", id]].concat());
        assert_eq!(measured.code, Some(0), "{measured:?}");
    });
}
