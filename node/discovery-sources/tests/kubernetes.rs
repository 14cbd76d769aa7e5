//! The source `kubernetes`, against an API server in the test.

use std::{
    fs,
    sync::atomic::{AtomicUsize, Ordering::Relaxed},
    time::Duration,
};

use rumormill_discovery::{Context, testing::check};
use rumormill_identity::tls::NamedServer;
use rumormill_testkit::{Authority, Certificate};
use serde_json::json;
use tokio::{
    io::{AsyncBufReadExt, AsyncWriteExt, BufReader},
    net::TcpListener,
};
use tokio_rustls::TlsAcceptor;

use crate::{ask, assert_fails};

/// Starts a server that returns a status and a body for each request line. Returns the options for it.
async fn serve(respond: fn(&str) -> (u16, String)) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let options =
        format!("timeout=1m&namespace=a-b&server=http://{}", listener.local_addr().unwrap());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let (mut stream, mut head) = (BufReader::new(stream), String::new());
            while stream.read_line(&mut head).await.is_ok_and(|len| len > 2) {}
            let (status, body) = respond(head.lines().next().unwrap_or_default());
            let retry = if status == 429 { "retry-after: 300\r\n" } else { "" };
            let len = body.len();
            let response =
                format!("HTTP/1.1 {status} X\r\n{retry}content-length: {len}\r\n\r\n{body}");
            // The client may have gone.
            stream.write_all(response.as_bytes()).await.unwrap_or_default();
        }
    });
    options
}

fn pods(request: &str) -> (u16, String) {
    let pod = |ip: &str, phase: &str| {
        let spec =
            json!({ "containers": [{}, { "ports": [{ "name": "gossip", "containerPort": 9 }] }] });
        json!({ "metadata": { "name": "pod" }, "spec": spec, "status": { "podIP": ip, "phase": phase } })
    };
    let mut ending = pod("10.0.0.4", "Running");
    ending["metadata"]["deletionTimestamp"] = json!("2026-01-01T00:00:00Z");
    let query = "GET /api/v1/namespaces/a-b/pods?labelSelector=app%3Dorders&limit=100";
    let page = match request.strip_prefix(query) {
        Some(" HTTP/1.1") => {
            let items = [pod("10.0.0.1", "Running"), pod("10.0.0.3", "Failed"), json!({})];
            json!({ "metadata": { "continue": "a+b" }, "items": items })
        }
        Some("&continue=a%2Bb HTTP/1.1") => {
            json!({ "metadata": { "continue": "" }, "items": [pod("fd00::2", "Pending"), ending] })
        }
        _ => return (403, String::new()),
    };
    (200, page.to_string())
}

#[tokio::test]
async fn all_pages_of_pods_that_are_not_ending_keep_the_contract() {
    let source = format!("kubernetes://app=orders?{}", serve(pods).await);
    check(&format!("{source}&port=gossip"), &["tcp://10.0.0.1:9", "tcp://[fd00::2]:9"]).await;
    assert_fails(&format!("{source}&port=other"), "pod has no port 'other'").await;
}

#[tokio::test]
async fn a_named_port_is_found_in_a_native_sidecar() {
    let options = serve(|_| {
        let ports = |number: u16| json!([{ "name": "gossip", "containerPort": number }]);
        let init = json!([{ "ports": ports(8) }, { "restartPolicy": "Always", "ports": ports(9) }]);
        let spec = json!({ "containers": [{}], "initContainers": init });
        let pod = json!({ "spec": spec, "status": { "podIP": "10.0.0.1", "phase": "Running" } });
        (200, json!({ "metadata": {}, "items": [pod] }).to_string())
    });
    let source = format!("kubernetes://app=orders?{}&port=gossip", options.await);
    check(&source, &["tcp://10.0.0.1:9"]).await;
}

#[tokio::test]
async fn the_slices_of_a_service_are_merged() {
    let options = serve(|request| {
        assert!(request.contains("/endpointslices?labelSelector=kubernetes%2Eio%2Fservice%2Dname"));
        let endpoint = |ip: &str, ending: bool| json!({ "addresses": [ip], "conditions": { "ready": false, "terminating": ending } });
        let items = [
            json!({ "endpoints": [endpoint("10.0.0.1", false), endpoint("10.0.0.2", true)] }),
            json!({ "endpoints": [{ "addresses": ["10.0.0.3"] }, endpoint("10.0.0.1", false)] }),
            json!({ "endpoints": null, "ports": null }),
        ];
        (200, json!({ "metadata": {}, "items": items }).to_string())
    });
    let found = ask(&format!("kubernetes://?service=orders&{}", options.await)).await;
    assert_eq!(found.unwrap(), ["tcp://10.0.0.1:7946", "tcp://10.0.0.3:7946"]);
}

#[tokio::test]
async fn a_port_that_is_named_tls_is_dialled_by_tls() {
    let options = serve(|_| {
        let ports = json!([{ "name": "tls", "port": 7946 }, { "name": "plain", "port": 9 }]);
        let slice = json!({ "endpoints": [{ "addresses": ["10.0.0.1"] }], "ports": ports });
        (200, json!({ "metadata": {}, "items": [slice] }).to_string())
    });
    let source = format!("kubernetes://?service=orders&{}", options.await);
    for (option, expected) in [
        ("", "tls://10.0.0.1:7946"),
        ("&port=tls", "tls://10.0.0.1:7946"),
        ("&port=plain", "tcp://10.0.0.1:9"),
        ("&scheme=tcp", "tcp://10.0.0.1:7946"),
    ] {
        assert_eq!(ask(&format!("{source}{option}")).await.unwrap(), [expected], "{option}");
    }
}

#[tokio::test]
async fn failures_name_their_cause() {
    let source = async |respond| format!("kubernetes://?service=orders&{}", serve(respond).await);
    let rule =
        r#"{apiGroups: ["discovery.k8s.io"], resources: ["endpointslices"], verbs: ["list"]}"#;
    assert_fails(&source(pods).await, rule).await;
    assert_fails(&source(|_| (200, "<html>".into())).await, "is no list").await;
    assert_fails(&source(|_| (410, r#"{"message":"too old"}"#.into())).await, "410, 'too old'")
        .await;
    assert_fails(&source(|_| (200, " ".repeat(17 << 20))).await, "longer than 16 MiB").await;
    let endless = source(|_| (200, r#"{"metadata":{"continue":"x"},"items":[]}"#.into())).await;
    assert_fails(&endless, "the list is too long").await;
    assert_fails("kubernetes://", "write either").await;
    assert_fails("kubernetes://a=b?namespace=../x", "lower-case letters").await;
}

#[tokio::test]
async fn an_overloaded_server_is_not_asked_before_the_time_that_it_names() {
    static REQUESTS: AtomicUsize = AtomicUsize::new(0);
    let options = serve(|_| {
        REQUESTS.fetch_add(1, Relaxed);
        (429, String::new())
    });
    let source = format!("kubernetes://?service=orders&{}", options.await);
    let source = Context::new(&source).unwrap().build().unwrap();
    for (seconds, requests) in [(0, 1), (0, 1), (200, 1), (100, 2)] {
        tokio::time::pause();
        tokio::time::advance(Duration::from_secs(seconds)).await;
        tokio::time::resume();
        let error = source.candidates().await.unwrap_err().to_string();
        assert!(error.contains("overloaded (429)"), "{error}");
        assert_eq!(REQUESTS.load(Relaxed), requests);
    }
}

#[tokio::test]
async fn the_server_may_show_the_certificate_of_the_account() {
    let folder = tempfile::tempdir().unwrap();
    let path = |name| folder.path().join(name);
    let [own, other] =
        [(); 2].map(|()| Certificate::of_openssl(&["127.0.0.1"], Authority::FAR_FUTURE));
    own.write(folder.path());
    fs::write(path("token"), "token").unwrap();
    let server = NamedServer::load(&path("cert.pem"), &path("key.pem"), None).unwrap();
    let acceptor = TlsAcceptor::from(server.config().clone());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let source = format!(
        "kubernetes://app=a?timeout=1m&namespace=a&server=https://{}&account={}",
        listener.local_addr().unwrap(),
        folder.path().display()
    );
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let Ok(stream) = acceptor.accept(stream).await else { continue };
            let mut stream = BufReader::new(stream);
            while stream.read_line(&mut String::new()).await.is_ok_and(|len| len > 2) {}
            let body = json!({ "metadata": {}, "items": [] }).to_string();
            let response =
                format!("HTTP/1.1 200 OK\r\ncontent-length: {}\r\n\r\n{body}", body.len());
            stream.write_all(response.as_bytes()).await.unwrap();
            stream.flush().await.unwrap();
        }
    });
    fs::write(path("ca.crt"), &own.pem).unwrap();
    assert_eq!(ask(&source).await.unwrap(), [""; 0]);
    fs::write(path("ca.crt"), &other.pem).unwrap();
    assert_fails(&source, "UnknownIssuer").await;
}
